#!/usr/bin/python3 -B
"""All daemons are killed at once, and start again: what ends, what goes on, and nothing twice."""

import random

import cluster_test as c
import lockfs_test as t

ROUNDS = 3


def test():
    rng = random.Random(c.seed())
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2")).start()
    one = cluster.nodes[0]
    one.make_unlimited()
    highest = 0
    for turn in range(1, ROUNDS + 1):
        name = "time %d" % turn
        agents = [node.agent() for node in cluster]
        numbers = []
        for agent, node in zip(agents, cluster):
            numbers.append(agent.token_of(agent.acquire(node.unlimited("of-%d" % node.number))))
            agent.put(node.path(node.name + ".lock"), str(agent.pid), t.CLAIM)
        waiter = one.agent()
        waiter.begin("flock_file", one.unlimited("of-2"), t.EXCLUSIVE)
        t.ok(t.comes_true(lambda: one.rows(t.UNLIMITED, "waiters")),
             name + ": a waiter is queued before the daemons are killed")
        t.ok(min(numbers) > highest, name + ": tokens are larger than all before")
        highest = max(numbers)
        order = list(cluster)
        rng.shuffle(order)
        for node in order:
            node.process.kill()
        for node in order:
            node.wait()
        t.ok(t.outcome(waiter.finish) in ("ENOTCONN", "ECONNABORTED"),
             name + ": the waiter gets an error when all daemons are killed")
        for node in order:
            node.unmount()
            node.spawn()
        cluster.wait_ready()
        three = cluster.nodes[2]
        t.ok(t.comes_true(lambda: not three.rows(t.UNLIMITED, "holders"), 3 * c.TTL_S),
             name + ": the claims have ended after the restart")
        t.same([sorted((row.node, row.file) for row in node.rows("holders") if row.mode == "lockfile")
                for node in cluster], [[(node.name, node.name + ".lock") for node in cluster]] * 3,
               name + ": all nodes list the lockfiles after the restart")
        fd, _ = c.acquires_within(waiter, one.unlimited("of-2"), 3 * c.TTL_S)
        t.ok(isinstance(fd, int) and waiter.token_of(fd) > highest,
             name + ": the first token after the restart is larger")
        highest = waiter.token_of(fd)
        for node in cluster:
            node.eye().unlink(node.path(node.name + ".lock"))
        for agent in agents:
            agent.kill()
        waiter.kill()
        t.ok(t.comes_true(lambda: not three.rows("holders") + three.rows(t.UNLIMITED, "holders")),
             name + ": all claims and lockfiles can be released")
    c.check_equal(cluster)


t.main(test)
