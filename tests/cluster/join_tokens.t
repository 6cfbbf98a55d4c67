#!/usr/bin/python3 -B
"""A join token works as long as any member that it lists is up, including with host names and with IPv6 only."""

import cluster_test as c
import lockfs_test as t


def addresses(join_token):
    return join_token.split("/")[0].split(",")


def several_voters(cluster):
    one, two, three, spare, late = cluster
    cluster.start(one, two, three)
    join_token = three.new_join_token()
    t.same(addresses(join_token), ["%s:%d" % (node.address(), c.PORT) for node in (three, one, two)],
           "a join token names all voters")
    by_name = three.new_join_token("add", "--learner", "--address", "locks.test")
    t.same((addresses(by_name)[0], three.members()["node3"][3]), ("locks.test:%d" % c.PORT, addresses(join_token)[0]),
           "the name of --address comes first in a join token, and does not become the voter's address")
    three.kill()
    spare.start("--join", join_token)
    t.ok(t.comes_true(spare.serves, 60), "a machine joins although the voter that invited it is dead")

    hosts = t.base() + "/hosts"
    with open(hosts, "w") as file:
        file.writelines("%s locks.test\n" % node.address() for node in (three, spare))
    with open(hosts + ".conf", "w") as file:
        file.write("multi on\n")
    late.environment = {"RESOLV_HOST_CONF": hosts + ".conf"}
    late.init.run("mount", "--bind", hosts, "/etc/hosts")
    late.start("--join", addresses(by_name)[0] + "/" + by_name.split("/", 1)[1])
    t.ok(t.comes_true(late.serves, 60), "a name is enough, even if it leads only to a dead voter and a spare")


def ipv6_alone(cluster):
    for node in cluster:
        node.init.run("ip", "-4", "address", "flush", "dev", "wire")
        node.init.run("ip", "-4", "address", "flush", "dev", "lo")
        node.init.run("ip", "address", "add", "fd00::%d/64" % node.number, "dev", "wire", "nodad")
    cluster.start()
    one = cluster.nodes[0]
    t.same(addresses(one.new_join_token()), ["[fd00::%d]:%d" % (node.number, c.PORT) for node in cluster],
           "three machines without IPv4 vote, and invite to their IPv6 addresses")
    t.ok("lockfs join '[" in one.member("add")[1], "a join token with IPv6 addresses is quoted for the shell")


def test():
    several_voters(c.Cluster(*c.QUICK, count=5))
    ipv6_alone(c.Cluster(*c.QUICK))


t.main(test)
