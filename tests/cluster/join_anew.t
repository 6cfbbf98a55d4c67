#!/usr/bin/python3 -B
"""An ephemeral node that was removed rejoins automatically. It discards its log, but keeps the operator's files and
remembers which processes have lost a lock."""

import os
import shutil
import signal

from cluster_test import t

OPTIONS = ("--ttl", "5", "--election-ms", "500", "--snapshot-log-bytes", "1024")


def grants(node):
    """Waits until the daemon grants a lock or exits. Returns whether it has granted one."""
    def has_ended():
        return node.process.poll() is not None

    return t.wait_until(lambda: has_ended() or (node.is_up() and t.run(
        [t.BUILD + "/lockfs", "run", "-n", node.path("x"), "true"]).returncode == 0), 60) and not has_ended()


def roles(voter):
    return dict(line.split()[:2] for line in voter.cat(".lockfs", "members").splitlines())


def ephemeral(voter, name, join_token):
    node = t.Node("--name", name, "--join", join_token)
    node.start()
    t.wait_until(lambda: grants(node) and name in roles(voter), 60)
    return node


def remove_in_absence(voter, node, name):
    node.pause()
    voter.restart()  # closes the connection, so the paused node misses what follows
    voter.member("remove", "--force", name)
    node.resume()


def removed(voter):
    node = ephemeral(voter, "job", voter.new_join_token("add", "--ephemeral", "--uses", "9"))
    t.put(node.data + "/snapshot-monday", "precious", t.PLAIN)
    remove_in_absence(voter, node, "job")
    t.ok(node.wait_for_log("starting over, to join again") and grants(node), "a machine that was removed rejoins")
    t.same(t.outcome(t.cat, node.data + "/snapshot-monday"), "precious", "a foreign file in the data directory stays")
    node.stop()


def snapshot(voter):
    """Makes the voter compact its log, so that everything up to now is only in a snapshot."""
    def snapshots():
        return {name for name in os.listdir(voter.data) if name.startswith("snapshot-")}

    for _ in range(2):  # the first one may have begun earlier
        before = snapshots()
        t.wait_until(lambda before=before: grants(voter) and snapshots() - before, 60)


def rolled_back(voter):
    """A clone of the node runs while the node itself is paused."""
    node = ephemeral(voter, "back", voter.new_join_token("add", "--learner"))
    clone = t.Node()
    node.pause()
    shutil.copytree(node.data, clone.data, dirs_exist_ok=True)
    os.unlink(clone.data + "/original")  # as in an image of the whole disk
    voter.restart()
    clone.is_new = False
    grants(clone.start())
    clone.stop()
    snapshot(voter)
    node.resume()
    t.ok(node.wait_for_log("is retired") and grants(node), "a learner that a clone has overtaken replaces itself")
    node.stop()


def unwritable(voter):
    node = ephemeral(voter, "stuck", voter.new_join_token("add", "--ephemeral", "--uses", "9"))
    node.stop()
    t.wait_until(lambda: "stuck" not in roles(voter))
    before = set(roles(voter))
    os.mkdir(node.data + "/cluster.new")  # keeps the daemon from creating this file
    result = t.start_refused(node)
    t.same((result.returncode, "cannot be written" in result.stderr, set(roles(voter)) - before),
           (t.EXIT_REFUSED, True, set()), "a machine that cannot write its file 'cluster' does not become a member")


def alone(voter):
    node = ephemeral(voter, "alone", voter.new_join_token("add", "--ephemeral", "--uses", "9"))
    node.stop()
    t.wait_until(lambda: "alone" not in roles(voter))
    node.alone = t.unsupervised("such a daemon has to start over by itself")
    t.run([os.path.basename(word) if word == node.data else word for word in node.argv() if word != "-f"],
          cwd=t.base())
    t.wait_until(lambda: "alone" in roles(voter))
    pid = node.worker_pid()
    t.suspend(pid)
    voter.restart()
    voter.member("remove", "--force", "alone")
    os.kill(pid, signal.SIGCONT)
    t.ok(t.comes_true(lambda: "alone" in roles(voter) and
                      t.run([t.BUILD + "/lockfs", "run", "-n", node.path("x"), "true"]).returncode == 0),
         "a daemon in the background rejoins without a supervisor, and with a relative path")
    t.outcome(os.kill, pid, signal.SIGTERM)
    t.wait_until(lambda: not node.is_up(), 60)


def leaves_late(voter):
    """The voter receives the node's request to leave only after the node has started again."""
    node = ephemeral(voter, "late", voter.new_join_token("add", "--ephemeral", "--uses", "9"))
    voter.pause()
    node.stop()
    node.start()
    voter.resume()
    t.ok(grants(node), "a node that is removed because of its previous stop joins again")
    node.stop()


def test():
    voter = t.Node("--listen", t.own_address() + ":7101", *OPTIONS).start()
    removed(voter)
    rolled_back(voter)
    unwritable(voter)
    alone(voter)
    leaves_late(voter)


t.main(test)
