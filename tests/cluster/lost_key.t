#!/usr/bin/python3 -B
"""A learner that has missed `lockfs member rekey` rejoins if it has a valid join token. Otherwise it tells the
operator what to do, and keeps its data."""

import os
import signal

from cluster_test import t

LOCKFS = t.BUILD + "/lockfs"
ADVICE = "lacks the key"


def grants(node):
    return t.wait_until(lambda: t.run([LOCKFS, "run", "-n", node.path("x"), "true"]).returncode == 0, 30)


def join(node, join_token):
    return t.code_and_output([LOCKFS, "join", "--mount", node.mount, join_token])


def identity(node):
    return t.cat(node.data + "/identity")


def end(node):
    """Stops the daemon that `lockfs join` has started in the background."""
    for pid in t.daemon_pids(node.data):
        t.outcome(os.kill, pid, signal.SIGTERM)
    t.wait_until(lambda: not t.daemon_pids(node.data), 60)


def by_command(voter, node, void, good):
    t.ok(node.wait_for_log(ADVICE), "a learner without a join token says that it has missed the key")
    code, said = join(node, void)
    t.same((code, "rekey" in said), (t.EXIT_REFUSED, True), "lockfs join fails with an invalid join token")
    code, said = join(node, good)
    t.same((code, "has joined" in said, grants(node)), (0, True, True), "lockfs join rejoins with a good join token")
    before = identity(node)
    t.same((join(node, good)[0], identity(node)), (0, before), "a second lockfs join keeps the new identity")
    end(node)


def test():
    voter = t.Node("--listen", t.own_address() + ":7101", "--ttl", "5", "--election-ms", "500").start()
    void = voter.new_join_token("add", "--learner", "--uses", "9")
    invited, uninvited = nodes = [t.Node().start("--join", void) for _ in range(2)]
    for node in nodes:
        grants(node)
    grants(uninvited.restart())
    uninvited.pause()
    invited.stop()
    voter.restart()  # closes the connection, so the paused node misses what follows
    grants(voter)
    t.ok(any(voter.member("rekey")[0] == 0 for _ in range(3)), "the cluster gets a new key")
    good = voter.new_join_token("add", "--learner", "--uses", "9")
    invited.spawn("--join", good)
    uninvited.resume()
    t.ok(grants(invited), "a learner that starts with a good join token rejoins")
    t.ok(invited.wait_for_log("member remove"), "a learner that has rejoined says how its former record is removed")
    by_command(voter, uninvited, void, good)


t.main(test)
