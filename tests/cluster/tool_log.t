#!/usr/bin/python3 -B
"""Tests `lockfs log` on each node: what it shows, how far back it goes, and which faults --follow survives."""

import json
import os
import subprocess

import cluster_test as c
import lockfs_test as t
import supervised_test as s

NOBODY = 65534


def sh(node, script):
    return node.agent().shell(script.replace("lockfs ", "'%s/lockfs' " % t.BUILD))


def log(node, words):
    return sh(node, "lockfs log --mount %s %s" % (node.mount, words))


def story(one, two):
    sh(one, "lockfs create %s" % one.path("db"))
    holder = one.agent()
    holder.flock_file(one.path("db", "x"), t.EXCLUSIVE)
    sh(two, "lockfs break " + two.path("db"))
    t.wait_until(lambda: "KILLED" in log(two, "db").stdout)
    sh(two, "rmdir {0}; mkdir {0}2".format(two.path("db")))
    said = log(two, "db").stdout
    t.note(said)
    t.same([line.split()[3] for line in said.splitlines()],
           ["created", "granted", "BROKEN", "LOST", "KILLED", "removed"],
           "the log of a removed lock has its events, and no others")
    t.ok("db by root on %s, " % two.name in said.splitlines()[2],
         "the log says who broke it, and from which machine")
    t.same(log(one, one.path("db")).stdout, said, "another node reports the same, by an absolute path")
    t.ok("%s joined" % two.name in log(one, "--since 1d").stdout, "lockfs log shows changes of members")
    t.same(log(one, "db --since 2999-01-01").stdout, "", "--since leaves out what is older")
    t.same([log(one, words).returncode for words in ("bd", "--since soon", "a b")], [66, 64, 64],
           "an unknown lock gives 66, and wrong usage 64")


def following(cluster, one, two):
    out, err = t.base() + "/followed", t.base() + "/told"
    t.shell("touch %s %s" % (out, err))
    sh(two, "lockfs log -f --json --mount %s f 2>%s | cat >%s 2>&1 &" % (two.mount, err, out))
    made = []

    def make(name):
        t.wait_until(lambda: t.outcome(one.shared_agent().mkdir, one.path(name)) in (None, "EEXIST"))
        made.append("/" + name)

    def arrives(name):
        make(name)
        return t.comes_true(lambda: '"/%s"' % name in t.cat(out))

    t.ok(arrives("f") and arrives("f/1"), "--follow flushes each event into a pipe")
    t.ok(s.reload(two) == 0 and arrives("f/2"), "--follow survives a reload")
    two.stop()
    t.ok(t.comes_true(lambda: "waiting" in t.cat(err)), "--follow says that the daemon is gone")
    make("f/3")
    two.start("--op-timeout", "2")  # so that it is soon stalled in stale()
    t.ok(arrives("f/4"), "--follow survives a restart")
    t.same([json.loads(line)["path"] for line in t.cat(out).splitlines()], made,
           "--follow has missed nothing and repeated nothing")
    cluster.wait_ready(two)
    t.same(sh(two, "lockfs log -f --mount %s f | head -n 1" % two.mount).returncode, 0,
           "--follow ends when its pipe is closed, though nothing happens")


def stale(cluster, two):
    cluster.isolate(two)
    t.wait_until(lambda: t.outcome(lambda: two.state()["state"]) == "stalled")
    result = log(two, two.path("db"))
    t.same((result.returncode, "BROKEN" in result.stdout, "no quorum" in result.stderr),
           (69, True, True), "without a quorum the log is shown, and said to be stale")
    result = sh(two, "lockfs jobs --mount " + two.mount)
    t.same((result.returncode, "no quorum" in result.stderr), (69, True),
           "without a quorum lockfs jobs exits with 69, and says why")
    cluster.heal()


def on_a_cluster():
    """`lockfs log` tells what has happened on any node, and follows it across live restarts and restarts."""
    cluster = c.Cluster()
    one, two = cluster.nodes[:2]
    cluster.start()
    story(one, two)
    following(cluster, one, two)
    stale(cluster, two)


def lockfs(*args, **named):
    return t.run([t.BUILD + "/lockfs", *args], **named)


def reach():
    os.mkdir(t.base() + "/.lockfs")
    t.put(t.base() + "/.lockfs/history", '{"kind":"begin","plain":%d,"notable":%d}\n' % (20 * 86400000, 10 * 86400000)
          + '{"kind":"event","seq":9,"time":%d,"event":"mkdir","path":"/a"}\n' % (30 * 86400000), t.PLAIN)
    plain = "lockfs: the history of grants and releases is complete only since 1970-01-21 00:00:00 UTC\n"
    notable = "lockfs: the history of losses, breaks and changes is complete only since 1970-01-11 00:00:00 UTC\n"
    for since, told in (("1970-01-05", plain + notable), ("1970-01-15", plain), ("1970-01-25", "")):
        result = lockfs("log", "--mount", t.base(), "--since", since, env=dict(os.environ, TZ="UTC0"))
        t.same((result.returncode, "created" in result.stdout, result.stderr), (0, True, told),
               "--since %s warns of exactly what the history lacks for that time" % since)


class Follower:
    def __init__(self, mount, uid):
        self.uid = uid
        self.out, self.err = ("%s/%s-%d" % (t.base(), name, uid) for name in ("out", "err"))
        self.program = [t.for_all_users(t.BUILD + "/lockfs"), "log", "--json", "--mount", mount]
        with open(self.out, "w") as out, open(self.err, "w") as err:
            self.process = subprocess.Popen([*self.program, "-f"], stdout=out, stderr=err, user=uid)
        self.wanted = ""

    def shows_history(self, label):
        """Checks that --follow has printed the whole current history after its earlier output."""
        self.wanted += t.run(self.program, user=self.uid).stdout
        t.comes_true(lambda: len(t.cat(self.out)) >= len(self.wanted))
        t.same(t.cat(self.out), self.wanted, "--follow of user %d shows %s" % (self.uid, label))


def stop(node):
    """Stops the daemon and removes its guard, so that another cluster can use the mount point."""
    node.stop()
    t.wait_until(lambda: t.run([t.BUILD + "/lockfsd", "--remove-guard", node.mount]).returncode == 0)


def other_clusters():
    """Replaces the cluster under --follow. The events of `older` have the same sequence numbers, but earlier times."""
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
        t.same((events.count("restored"), t.cat(follower.err).count("history was replaced")), (1, 2),
               "user %d is told of each new history, and not of an event that has become hidden" % follower.uid)
        follower.process.terminate()
        follower.process.wait()
    stop(node)


def test():
    t.separately(on_a_cluster, reach, other_clusters)


t.main(test)
