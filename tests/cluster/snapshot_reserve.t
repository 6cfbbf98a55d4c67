#!/usr/bin/python3 -B
"""A node that catches up reserves room for the most that its entries could add to a snapshot. It gives
that room back when they are applied, or a small disk would stay full."""

import os

import cluster_test as c
import lockfs_test as t

WRITERS, WRITES = 8, 1500
RESERVE_MAX = 24 << 20


def write_often(path):
    fd = t.acquire(path)
    for _ in range(WRITES):
        os.pwrite(fd, b"x", 0)
    os.close(fd)


t.ACTS.update(write_often=write_often)


def test():
    cluster = c.Cluster().start()
    leader = cluster.leader().make_unlimited()
    away = cluster.others(leader)[0]
    away.kill()
    for call in [leader.agent().begin("write_often", leader.unlimited("w%d" % i)) for i in range(WRITERS)]:
        call.finish(200)
    away.start()
    cluster.wait_ready(away)

    def size():
        return os.stat(away.data + "/reserve").st_size

    t.ok(t.comes_true(lambda: size() < RESERVE_MAX), "the reserve is small again after a node has caught up")
    t.note("the reserve has %d bytes" % size())


t.main(test)
