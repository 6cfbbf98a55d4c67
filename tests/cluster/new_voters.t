#!/usr/bin/python3 -B
"""A learner connects to the voters only, and finds new ones, even if all that it knew are gone."""

import cluster_test as c
import lockfs_test as t


def states(node):
    return {name: row[2] for name, row in node.members().items()}


def test():
    cluster = c.Cluster(*c.QUICK, count=5)
    first, second, present, cut_off, down = cluster
    cluster.start(first)
    # Like a service's DNS name, this name always resolves to the current voter.
    hosts = down.data + ".hosts"
    t.put(hosts, "%s locks.example\n" % first.address(), t.PLAIN)
    down.init.run("mount", "--bind", hosts, "/etc/hosts")
    join_token = cluster.join_token("--learner", "--uses", "3")
    for node in (present, cut_off):
        node.start("--join", join_token)
    down.start("--join", "locks.example:%d/%s" % (c.PORT, join_token.split("/", 1)[1]))
    cluster.wait_ready(present, cut_off, down)
    down.stop()

    second.start("--join", cluster.join_token())
    cluster.wait_ready(second)
    t.ok(t.comes_true(lambda: states(cut_off).get(second.name) == "-" and states(second).get(cut_off.name) == "-"),
         "a learner and a spare do not connect, and neither lists the other as down")
    cluster.isolate(cut_off)
    t.same(first.member("remove", first.name)[0], 0, "the only voter leaves its vote to the spare")
    t.same(first.wait(60), t.EXIT_REMOVED, "the removed only voter exits as removed")
    t.ok(t.comes_true(present.serves, 60), "a learner follows the vote")
    cluster.heal()
    t.ok(t.comes_true(cut_off.serves, 60), "a learner that was cut off finds the former spare")

    t.put(hosts, "%s locks.example\n" % second.address())
    down.start()
    t.ok(t.comes_true(down.serves, 60),
         "a learner that knows no present member finds one by the name in its join token")


t.main(test)
