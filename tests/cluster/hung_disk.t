#!/usr/bin/python3 -B
"""A voter tells the others that its disk hangs, and that it works again, whether or not anybody reads its metrics."""

import os

import cluster_test as c
import lockfs_test as t


def flag(number):
    return os.path.join(t.base(), "hangs-%d" % number)


def test():
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2"), environment=lambda number: dict(
        t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=flag(number))).start()
    leader = cluster.leader()
    watched, unwatched = cluster.others(leader)

    def is_listed(node, state):
        return t.comes_true(lambda: leader.members()[node.name][2] == state, 10 * t.SLOW)

    for node in (watched, unwatched):
        c.touch(flag(node.number))
    c.tries(leader.agent(), leader.path("x"))
    t.ok(is_listed(unwatched, "disk-hangs"), "a disk that hangs is reported without a reading of the metrics")
    t.wait_until(lambda: "\nlockfs_serving 0\n" in watched.cat(".lockfs", "metrics"))
    t.ok(is_listed(watched, "disk-hangs") and t.comes_true(lambda: leader.state()["state"] == "stalled"),
         "the leader says stalled while the disks of both followers hang")
    for node in (watched, unwatched):
        os.unlink(flag(node.number))
    t.ok(is_listed(watched, "up"), "a disk whose metrics were last read while it hung is reported to work again")
    t.ok(t.comes_true(lambda: leader.state()["state"] == "serving"), "the leader says serving when the disks work again")


t.main(test)
