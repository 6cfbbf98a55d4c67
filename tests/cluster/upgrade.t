#!/usr/bin/python3 -B
"""Upgrades three nodes in turn to a build with a newer format, while a lockfile is held and locks are taken. The
cluster switches to that format when the last node is upgraded, and then refuses older versions."""

import cluster_test as c
import lockfs_test as t
from supervised_test import LOCKFSD_AHEAD


def test():
    cluster = c.Cluster(*c.QUICK, count=4)
    one, two, three, four = cluster
    nodes = [one, two, three]
    cluster.start(*nodes)
    t.ok(t.comes_true(lambda: one.state()["format"] != "0"), "a new cluster has a format")
    old = int(one.state()["format"])
    holder = one.agent()
    holder.put(one.path("job.lock"), "", t.CLAIM)  # without a PID, or the stop of its node would kill the holder

    for node in nodes:
        t.same([each.state()["format"] for each in nodes], [str(old)] * 3,
               "before node %d is upgraded, all use the old format" % node.number)
        node.stop()
        node.program = LOCKFSD_AHEAD
        node.start()
        cluster.wait_ready(*nodes)
        t.same([t.outcome(each.shared_agent().acquire, each.path("job.lock")) for each in nodes],
               ["EEXIST"] * 3, "node %d is new, and the lockfile is there" % node.number)
    t.ok(t.comes_true(lambda: [int(each.state()["format"]) for each in nodes] == [old + 1] * 3),
         "when the last one is new, all use the new format")
    t.same([(row.node, row.pid) for row in two.rows("holders") if row.file == "job.lock"],
           [(one.name, holder.pid)], "the lockfile still belongs to its creator")
    c.check_equal(nodes)

    four.unmount()
    four.spawn()
    t.ok(t.comes_true(lambda: "lockfsd is too old" in four.log()),
         "an older version cannot join: it is told why")
    four.kill()

    two.stop()
    two.program = t.LOCKFSD
    code, said = two.start_refused()
    t.same((code, "install a newer version" in said), (t.EXIT_REFUSED, True),
           "a node cannot go back to the older version, and says why")
    two.program = LOCKFSD_AHEAD
    two.start()
    cluster.wait_ready(two)


t.main(test)
