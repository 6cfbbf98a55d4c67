#!/usr/bin/python3 -B
"""fcntl locks by byte range, from two nodes of three: the answers of a local file, at random."""

import subprocess

import cluster_test as c
import lockfs_test as t

AT_ONCE = 8  # they share what it takes to write the log
STEPS = 12500 if t.FULL else 2500


def seen_from_here(node, name):
    """The path of a file on a node's mount from outside. The node sees no pid for a process that opens it."""
    return "/proc/%d/root%s" % (node.init.pid_here, node.path(name))


def test():
    seed = c.seed()
    cluster = c.Cluster().start()
    leader = cluster.leader()
    nodes = (leader, cluster.others(leader)[0])
    running = [subprocess.Popen([t.helper("like_local"), str(seed + i), str(STEPS), t.base(),
                                 *(seen_from_here(node, "like_local-%d" % i) for node in nodes)],
                                stdout=subprocess.PIPE, text=True) for i in range(AT_ONCE)]
    for process in running:
        said, _ = process.communicate(timeout=400)
        t.same(process.returncode, 0, "random range locks get the same answers as on %s: %s" % (t.base(), said.strip()))
    c.check_equal(cluster)


t.main(test, 450)
