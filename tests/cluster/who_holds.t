#!/usr/bin/python3 -B
"""`holders` in the root and `lockfs status` on three machines, and when the majority is lost."""

import cluster_test as c
import lockfs_test as t


def status(node):
    code, said = node.eye().code_and_output([t.BUILD + "/lockfs", "status", node.mount])
    return code, dict(line.split(None, 1) for line in said.splitlines())


def test():
    cluster = c.Cluster(always=("--op-timeout", "1"))
    cluster.start()
    leader = cluster.leader()
    follower, other = cluster.others(leader)
    holder = other.agent()
    t.eventually(holder.mkdir, other.path("db"))
    t.eventually(holder.flock_file, other.path("db", "x"), t.EXCLUSIVE)
    t.same([[(row.node, row.file) for row in t.eventually(node.rows, "holders")] for node in cluster],
           [[(other.name, "db/x")]] * 3, "each machine shows the holder of a lock in the root's `holders`")
    leader.kill()
    other.kill()
    t.ok(t.comes_true(lambda: status(follower)[1]["locking"].startswith("FAILS: no majority")),
         "status says that locking fails without a majority")
    code, lines = status(follower)
    t.same((code, lines["held"], lines["state"]), (0, "unknown", "stalled"),
           "status succeeds without a majority, and counts no holders")
    t.fails("ETIMEDOUT", "a read of the root's `holders` without a majority", follower.cat, "holders")


t.main(test)
