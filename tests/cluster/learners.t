#!/usr/bin/python3
"""Many learners join with one join token, use locks, and connect only to the voters. LEARNERS=100 starts a hundred,
which needs an otherwise idle machine."""
import os
import time

from cluster_test import t

VOTERS = 3
LEARNERS = int(os.environ.get("LEARNERS") or 12)
AT_A_TIME = 10
# Use long timeouts, because all daemons share the CPUs of one machine.
SETTINGS = ("--ttl", "60", "--election-ms", "3000", "--heartbeat-ms", "1000")


def roles(node):
    return [line.split()[1] for line in t.cat(node.path(".lockfs", "members")).splitlines()]


def peers_up(node):
    return int(t.cat(node.path(".lockfs", "metrics")).split("\nlockfs_peers_up ")[1].split()[0])


def join(nodes, join_token):
    for first in range(0, len(nodes), AT_A_TIME):
        group = nodes[first:first + AT_A_TIME]
        for node in group:
            node.spawn("--join", join_token)
        for node in group:
            if not t.comes_true(node.is_up, 120):
                raise RuntimeError(node.mount + " does not join")


def take_turns(nodes, what):
    tokens = []
    for node in nodes:
        fd = t.eventually(t.acquire, node.unlimited("x"), timeout_s=120)
        tokens.append(t.token_of(fd))
        os.unlink(node.unlimited("x"))
        os.close(fd)
    t.same(tokens, sorted(set(tokens)), "each learner takes the same lock, with growing tokens, " + what)


def test():
    nodes = [t.Node("--unguarded", "--listen", "%s:%d" % (t.own_address(), 7101 + n))
             for n in range(VOTERS + LEARNERS + 1)]
    voters, learners, late = nodes[:VOTERS], nodes[VOTERS:-1], nodes[-1]
    first = voters[0].start(*SETTINGS).make_unlimited()
    join_token = first.new_join_token("add", "--learner", "--uses", str(LEARNERS))
    began = time.monotonic()
    join(learners, join_token)
    t.note("%d learners have joined in %.1f s" % (LEARNERS, time.monotonic() - began))
    t.ok("used up" in t.start_refused(late, "--join", join_token).stderr, "a join token is refused after its last use")
    join(voters[1:], first.new_join_token("add", "--uses", "2"))
    expected = ["voter"] + ["learner"] * LEARNERS + ["voter"] * 2
    t.ok(t.comes_true(lambda: all(roles(node) == expected for node in nodes[:-1]), 120),
         "all members list %d learners, and the voters that came after them" % LEARNERS)
    t.ok(t.comes_true(lambda: {peers_up(node) for node in learners} == {VOTERS}, 120),
         "a learner is connected to the voters only")
    t.ok(t.comes_true(lambda: peers_up(voters[2]) == len(expected) - 1, 120), "a voter is connected to all members")
    take_turns(learners, "under the first leader")
    first.stop()
    take_turns(learners, "under the second leader")
    for node in learners + voters[1:]:
        node.process.terminate()
    t.same({node.wait() for node in learners + voters[1:]}, {0}, "all learners and voters exit with 0")


t.main(test)
