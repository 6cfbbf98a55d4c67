#!/usr/bin/python3 -B
"""Disks that hang: what goes on meanwhile, and what the nodes report."""

import os

import cluster_test as c
import lockfs_test as t


def slow_flag(number):
    return os.path.join(t.base(), "slow-%d" % number)


def known(node):
    """What its data directory has of the cluster."""
    with open(node.data + "/cluster", "rb") as file:
        return file.read()


def slow_files():
    """A node whose disk takes its time over files goes on serving while others start, and the TTL changes."""
    cluster = c.Cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("block_fsync"), LOCKFS_TEST_FLAG=slow_flag(number))).start()
    leader = cluster.leader().make_unlimited()
    other, third = cluster.others(leader)
    agent = leader.agent()
    fd = agent.acquire(leader.unlimited("held"))
    c.touch(slow_flag(leader.number))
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
    os.unlink(slow_flag(leader.number))
    t.ok(t.comes_true(lambda: known(leader) != before), "the leader writes its file `cluster` when fsync works again")
    agent.kill()


def hang_flag(number):
    return os.path.join(t.base(), "hangs-%d" % number)


def hung_log():
    """
    A voter tells the others that its disk hangs, and that it works again, whether or not anybody reads its metrics.
    """
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2"), environment=lambda number: dict(
        t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=hang_flag(number))).start()
    leader = cluster.leader()
    watched, unwatched = cluster.others(leader)

    def is_listed(node, state):
        return t.comes_true(lambda: leader.members()[node.name][2] == state, 10 * t.SLOW)

    for node in (watched, unwatched):
        c.touch(hang_flag(node.number))
    c.tries(leader.agent(), leader.path("x"))
    t.ok(is_listed(unwatched, "disk-hangs"), "a disk that hangs is reported without a reading of the metrics")
    t.wait_until(lambda: "\nlockfs_serving 0\n" in watched.cat(".lockfs", "metrics"))
    t.ok(is_listed(watched, "disk-hangs") and t.comes_true(lambda: leader.state()["state"] == "stalled"),
         "the leader says stalled while the disks of both followers hang")
    for node in (watched, unwatched):
        os.unlink(hang_flag(node.number))
    t.ok(is_listed(watched, "up"), "a disk whose metrics were last read while it hung is reported to work again")
    t.ok(t.comes_true(lambda: leader.state()["state"] == "serving"), "the leader says serving when the disks work again")


def test():
    t.separately(slow_files, hung_log)


t.main(test)
