#!/usr/bin/python3 -B
"""`lockfs log` says how far the history reaches, and --follow notices when it is another one."""

import json
import os
import subprocess

import lockfs_test as t

NOBODY = 65534


def lockfs(*args, **named):
    return t.run([t.BUILD + "/lockfs", *args], **named)


def reach():
    os.mkdir(t.base() + "/.lockfs")
    t.put(t.base() + "/.lockfs/history", "kind=begin plain=%d notable=%d\n" % (20 * 86400000, 10 * 86400000)
          + "kind=event seq=9 time=%d event=mkdir path=/a\n" % (30 * 86400000), t.PLAIN)
    plain = "lockfs: the history has all grants and releases only since 1970-01-21 00:00:00 UTC\n"
    notable = "lockfs: the history has all losses, breaks and changes only since 1970-01-11 00:00:00 UTC\n"
    for since, told in (("1970-01-05", plain + notable), ("1970-01-15", plain), ("1970-01-25", "")):
        result = lockfs("log", "--mount", t.base(), "--since", since, env=dict(os.environ, TZ="UTC0"))
        t.same((result.returncode, "created" in result.stdout, result.stderr), (0, True, told),
               "--since %s is told just what the history lacks of that time" % since)


class Follower:
    def __init__(self, mount, uid):
        self.uid = uid
        self.out, self.err = ("%s/%s-%d" % (t.base(), name, uid) for name in ("out", "err"))
        self.program = [t.for_all_users(t.BUILD + "/lockfs"), "log", "--json", "--mount", mount]
        with open(self.out, "w") as out, open(self.err, "w") as err:
            self.process = subprocess.Popen([*self.program, "-f"], stdout=out, stderr=err, user=uid)
        t.list_process(self.process.pid)
        self.wanted = ""

    def shows_history(self, label):
        """Everything that the present history has follows what was shown before."""
        self.wanted += t.run(self.program, user=self.uid).stdout
        t.comes_true(lambda: len(t.cat(self.out)) >= len(self.wanted))
        t.same(t.cat(self.out), self.wanted, "--follow of user %d shows %s" % (self.uid, label))


def stop(node):
    """Without the guard another cluster may begin on the mount point."""
    node.stop()
    t.wait_until(lambda: t.run([t.BUILD + "/lockfsd", "--remove-guard", node.mount]).returncode == 0)


def other_clusters():
    """The events of `older` are earlier than those that were followed, and have the same numbers."""
    older = t.Node().start()
    for number in range(8):
        os.mkdir(older.path("older%d" % number))
    lockfs("backup", "--mount", older.mount, t.base() + "/backup")
    stop(older)
    node = t.Node(mount=older.mount).start()
    os.mkdir(node.path("first"))
    followers = [Follower(node.mount, uid) for uid in (0, NOBODY)]
    for follower in followers:
        follower.shows_history("the first cluster")
    for label, successor in (("an older cluster from its beginning", older),
                             ("a restored cluster", t.Node("--restore", t.base() + "/backup", "--others-stopped", mount=node.mount))):
        stop(node)
        node = successor.start()
        os.mkdir(node.path(label))
        for follower in followers:
            follower.shows_history(label)

    os.mkdir(node.path("hidden"))
    lockfs("run", node.path("hidden"), "true")
    t.wait_until(lambda: "released" in t.cat(followers[1].out))
    os.chmod(node.path("hidden"), 0o700)
    t.ok("released" not in t.run(followers[1].program, user=NOBODY).stdout, "chmod hides the latest event from a user")
    os.mkdir(node.path("newest"))
    for follower in followers:
        t.wait_until(lambda: t.cat(follower.out).endswith("\n") and "/newest" in t.cat(follower.out))
        events = [json.loads(line)["event"] for line in t.cat(follower.out).splitlines()]
        t.same((events.count("restored"), t.cat(follower.err).count("another history")), (1, 2),
               "user %d is told of each new history, and not of an event that has become hidden" % follower.uid)
        follower.process.terminate()
        follower.process.wait()
    stop(node)


def test():
    reach()
    other_clusters()


t.main(test)
