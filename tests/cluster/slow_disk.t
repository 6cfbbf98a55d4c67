#!/usr/bin/python3 -B
"""A node whose disk takes its time over files goes on serving while others start, and the TTL changes."""

import os

import cluster_test as c
import lockfs_test as t


def flag(number):
    return os.path.join(t.base(), "slow-%d" % number)


def known(node):
    """What its data directory has of the cluster."""
    with open(node.data + "/cluster", "rb") as file:
        return file.read()


def test():
    cluster = c.Cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("block_fsync"), LOCKFS_TEST_FLAG=flag(number))).start()
    leader = cluster.leader().make_unlimited()
    other, third = cluster.others(leader)
    agent = leader.agent()
    fd = agent.acquire(leader.unlimited("held"))
    c.touch(flag(leader.number))
    other.stop()
    other.start()
    cluster.wait_ready(other)
    t.ok(True, "another node restarts and serves while the leader's fsync hangs")
    leader.put("ttl 7\n", ".lockfs", "settings")
    t.ok(t.comes_true(lambda: "ttl 7" in third.cat(".lockfs", "settings")),
         "the TTL can be changed while the leader's fsync hangs")
    t.ok(isinstance(c.tries(agent, leader.unlimited("x")), int), "the leader grants locks while its fsync hangs")
    t.ok(isinstance(c.held(agent, fd), int), "the leader keeps its claim while its fsync hangs")
    t.same(cluster.leader().number, leader.number, "the leader stays the leader while its fsync hangs")
    before = known(leader)
    os.unlink(flag(leader.number))
    t.ok(t.comes_true(lambda: known(leader) != before), "the leader writes its file `cluster` when fsync works again")
    agent.kill()


t.main(test)
