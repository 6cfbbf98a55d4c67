#!/usr/bin/python3 -B
"""After a server was killed as hung at an entry, the next one gets the time to apply it (rule C28)."""

import os

import supervised_test as s
from cluster_test import t


def test():
    slow_while = t.base() + "/slow"
    cluster = s.cluster("--ttl", "5", environment=lambda number: {
        **t.preload("slow_name"), "SLOW_NAME": "slow-%d" % number, "SLOW_WHILE": slow_while})
    leader, node = cluster.leader(), cluster.followers()[0]
    name = "slow-%d" % node.number
    leader.eye().shell("touch " + leader.path(name))
    open(slow_while, "x").close()
    leader.eye().shell("mv %s %s" % (leader.path(name), leader.path("moved")))

    t.wait_until(lambda: "takes long to apply" in node.log() or node.log().count("has hung") > 1, 60)
    os.unlink(slow_while)
    t.same(node.log().count("has hung"), 1, "one server is killed at the entry, and the next one is not")
    t.ok(t.wait_until(lambda: node.eye().shell("test -e " + node.path("moved")).returncode == 0, 60),
         "the node applies the entry, and serves again")


t.main(test)
