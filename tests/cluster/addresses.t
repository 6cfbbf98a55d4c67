#!/usr/bin/python3 -B
"""A cluster keeps working when the addresses of its nodes change. The test moves machines to new addresses, edits their
/etc/hosts, and makes their name server hang."""

import os
import socket
import urllib.request

import cluster_test as c
import supervised_test as s
from cluster_test import t

METRICS_PORT = 7102


def silent_name_server():
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    return server.detach()


def get_metrics(host):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            "http://%s:%d/metrics" % (host, METRICS_PORT), timeout=30) as answer:
        return answer.read().decode()


t.AGENT_CALLS.update(silent_name_server=silent_name_server, get_metrics=get_metrics,
                     listen=lambda host, port: socket.create_server((host, port)).detach())


class Names:
    """A private /etc/hosts for these nodes. All other names are looked up at a name server on their own loopback."""

    def __init__(self, *nodes):
        self.prefix = nodes[0].data + "."
        self.addresses = {}
        for name, text in (("hosts", ""), ("host.conf", "multi on\n"), ("nsswitch.conf", "hosts: files dns\n"),
                           ("resolv.conf", "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n")):
            t.put(self.prefix + name, text, t.PLAIN)
            for node in nodes:
                node.init.run("mount", "--bind", self.prefix + name, "/etc/" + name)

    def set(self, name, *addresses):
        self.addresses[name] = addresses
        text = "".join("%s %s\n" % (one, host) for host, some in self.addresses.items() for one in some)
        t.put(self.prefix + "hosts", text, t.PLAIN | os.O_TRUNC)


def listens_on(node, host):
    """Waits until the machine listens on the peer and metrics ports of this address, and on nothing else."""
    def sockets():
        return sorted(line.split()[3] for line in node.init.code_and_output(["ss", "-Hltn"])[1].splitlines())
    return t.comes_true(lambda: sockets() == ["%s:%d" % (host, port) for port in (c.PORT, METRICS_PORT)], 30)


def by_name(name):
    return "--listen", "%s:%d" % (name, c.PORT), "--metrics-listen", "%s:%d" % (name, METRICS_PORT)


def hold(node):
    """Takes a lock. Returns a function that tells whether it is still held."""
    agent = node.make_unlimited().agent()
    fd = agent.acquire(node.unlimited("held-" + node.name))
    token = agent.token_of(fd)
    return lambda: c.token_or_errno(agent, fd) == token


def voters_follow_their_names():
    cluster = c.Cluster(count=4)
    *voters, learner = cluster
    names = Names(*cluster)
    for node in voters:
        names.set(node.name, node.address())
        node.options = ("--ttl", "120s", "--election-ms", "300", "--heartbeat-ms", "50", *by_name(node.name))
    cluster.start(*voters)
    learner.start("--join", cluster.join_token("--learner"))
    holders = [hold(node) for node in cluster.wait_ready()]
    leader = cluster.leader()
    first, second = cluster.others(leader, learner)

    first.move("10.77.0.51")
    first.wait_for_log("this machine does not have that address")
    names.set(first.name, first.address())
    t.ok(listens_on(first, first.address()), "a follower moves its ports if the name changes after the address")
    t.ok(t.comes_true(first.serves, 60), "the follower serves at its new address")

    names.set(leader.name, "10.77.0.52")
    leader.wait_for_log("this machine does not have that address")
    t.ok(listens_on(leader, leader.address()), "the ports stay while the machine lacks the name's new address")
    leader.move("10.77.0.52")
    t.ok(listens_on(leader, leader.address()), "the leader moves its ports if the name changes before the address")
    t.ok(t.comes_true(leader.serves, 60), "the former leader serves at its new address")

    names.set(second.name, second.address(), "10.77.0.53")
    second.move("10.77.0.53")
    t.ok(listens_on(second, second.address()), "the ports move although the name still has the old address too")
    t.ok("lockfs_" in learner.shared_agent().get_metrics(second.address()), "metrics are served at the new address")
    t.ok(all(t.comes_true(node.serves, 60) for node in cluster), "all nodes serve after all voters have moved")
    t.ok(all(holds() for holds in holders), "no node has lost its lock")


def reloads_and_bad_resolvers():
    node = s.SingleNode(*by_name("moving"), "--drain-timeout", "1")
    names = Names(node)
    names.set("moving", "192.0.2.1", "127.0.0.2")
    holds = hold(node.start())
    t.ok(listens_on(node, "127.0.0.2"), "a daemon whose name has several addresses listens on the local one")

    other_process = node.agent()
    taken = other_process.listen("127.0.0.3", c.PORT)
    names.set("moving", "127.0.0.3")
    node.wait_for_log("Address already in use; still trying")
    other_process.close(taken)
    t.ok(listens_on(node, "127.0.0.3"), "a port moves once it is free, and the supervisor gives the old one up")

    names.set("moving", "192.0.2.1")
    t.ok(s.reload(node) == 0 and holds(), "a reload keeps the lock while the name points to another machine")
    names.set("moving")
    t.ok(s.crash(node) and holds(), "a new worker keeps the lock while the name is unknown")
    t.ok(node.wait_for_log("cannot look up moving"), "the daemon reports that its name is unknown")
    t.fails("EADDRINUSE", "listening on the last address of an unknown name", other_process.listen, "127.0.0.3", c.PORT)
    names.set("moving", "::1")
    t.ok(listens_on(node, "[::1]"), "the ports follow a name that comes back, also to IPv6")

    other_process.silent_name_server()
    names.set("moving")
    t.ok(s.reload(node) == 0 and holds(), "a reload keeps the lock while the name server hangs")
    node.process.terminate()
    t.same(node.wait(20), 0, "the daemon ends while the name server hangs")
    node.die()


def names_without_quorum():
    cluster = c.Cluster(*c.QUICK, count=5)
    one, two, three, learner, other = cluster
    cluster.start(one, two, three)
    for node in learner, other:
        node.start("--join", cluster.join_token("--learner"))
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
        t.ok(t.comes_true(lambda: "node node2 (10.77.0.2:7101) cannot be reached" in node.log_since(before)),
             "%s logs the name of a node that it cannot reach" % node.name)
    t.ok("there is no quorum" in one.member("remove", two.name)[1], "a removal by name fails for lack of a quorum")
    t.same(one.member("move", "node9", "10.77.0.9:7101")[0], 66, "an unknown name is still refused")
    for node, moved in (one, two), (one, three), (learner, one):
        t.same(node.member("move", moved.name, "%s:%d" % (moved.address(), c.PORT)), (0, ""),
               "%s accepts the new address of %s by name" % (node.name, moved.name))
    cluster.start(two, three)
    t.ok(t.comes_true(learner.serves, 60), "the learner serves again after all addresses have changed")


def join_tokens_that_last():
    node = t.Node("--name", "first", "--listen", "%s:%d" % (t.own_address(), c.PORT)).start()
    t.wait_until(lambda: "unnamed" not in t.status(node))
    for words, warns in (("add", False), ("add --valid 1d --uses unlimited", False), ("add --valid 25h", True),
                         ("add --ephemeral --valid unlimited", True), ("replace first --valid 7d", True),
                         ("add --valid unlimited --address locks.example.com", False),
                         ("add --valid 7d --address [2001:db8::1]:7101", True)):
        result = t.run(node.member_argv(*words.split()))
        t.same((result.returncode, "may outlive" in result.stderr), (0, warns),
               "lockfs member %s %s" % (words, "warns of its addresses" if warns else "does not warn"))
    result = t.run(node.member_argv("add", "--valid", "unlimited", "--print-only"))
    t.same((len(result.stdout.split()), "may outlive" in result.stderr), (1, True),
           "with --print-only the warning stays out of standard output")


def test():
    t.separately(voters_follow_their_names, reloads_and_bad_resolvers, names_without_quorum, join_tokens_that_last)


t.main(test)
