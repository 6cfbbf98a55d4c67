#!/usr/bin/python3 -B
"""A cluster goes on when the addresses of its machines change."""

import cluster_test as c
from cluster_test import t


def names_without_quorum():
    cluster = c.Cluster(*c.QUICK, count=5)
    one, two, three, learner, other = cluster
    cluster.start(one, two, three)
    for node in learner, other:
        node.start("--join", cluster.invitation("--learner"))
    names = [node.name for node in cluster]
    t.wait_until(lambda: all(list(node.members()) == names for node in cluster), 60)
    for node in cluster:
        node.process.terminate()
    for node in cluster:
        node.wait()
        node.move("10.77.0.%d" % (100 + node.number))
    for node in one, learner:
        before = len(node.log())
        node.start()
        t.same(list(node.members()), names, "%s lists all names without a quorum" % node.name)
        t.same((node.state()["node"], node.state().get("unnamed")), (node.name, None),
               "%s knows its own name without a quorum" % node.name)
        t.ok(t.comes_true(lambda: "node node2 (10.77.0.2:7101) cannot be reached" in node.said(before)),
             "%s logs the name of a node that it cannot reach" % node.name)
    t.ok("there is no quorum" in one.member("remove", two.name)[1], "a removal by name fails for lack of a quorum")
    t.same(one.member("move", "node9", "10.77.0.9:7101")[0], 66, "an unknown name is still refused")
    for node, moved in (one, two), (one, three), (learner, one):
        t.same(node.member("move", moved.name, "%s:%d" % (moved.address(), c.PORT)), (0, ""),
               "%s accepts the new address of %s by name" % (node.name, moved.name))
    cluster.start(two, three)
    t.ok(t.comes_true(learner.serves, 60), "the learner serves again after all addresses have changed")


def test():
    t.separately(names_without_quorum)


t.main(test)
