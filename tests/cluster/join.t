#!/usr/bin/python3 -B
"""Tests creating a cluster, adding nodes with join tokens, restarting it, and moving it to other addresses."""

import contextlib
import os
import shutil
import signal

import cluster_test as c
import lockfs_test as t


def stop_all(cluster):
    for node in cluster:
        node.process.terminate()
    return [node.wait() for node in cluster]


def listens(node):
    """Whether the port is in the state LISTEN. Connections of an earlier daemon stay listed for a minute."""
    return ":%04X 00000000:0000 0A " % c.PORT in t.cat("/proc/%d/net/tcp" % node.init.outer_pid)


def refused(node, what, words, *options):
    code, said = node.start_refused(*options)
    t.same((code, words in said), (t.EXIT_REFUSED, True), what + " is refused")


@contextlib.contextmanager
def standard_input(node, line):
    argv = node.argv
    node.argv = lambda *options: ["bash", "-c", 'exec "$@" <<<$0', line, *argv(*options)]
    yield
    node.argv = argv


def given_up(node, join_token, number):
    before = len(node.log())
    with node.in_background():
        node.spawn("--join", join_token)
    t.wait_until(lambda: "cannot be reached" in node.log_since(before))
    node.process.send_signal(number)
    t.same((node.wait(), listens(node)), (-number, False),
           "%s to a waiting lockfsd also ends its background process" % number.name)


def second_node(cluster):
    one, two, _ = cluster
    one.start()
    t.ok(not listens(one), "a node that is alone opens no port")
    code, said = one.member("add")
    t.note(said)
    program, option, join_token, mount = said.splitlines()[3].split()
    t.same((code, program, option, join_token.split("/")[0], mount, listens(one)),
           (0, "lockfsd", "--join", "%s:%d" % (one.address(), c.PORT), one.mount, True),
           "lockfs member add opens the port, and prints the command to join")
    t.same(said.splitlines()[1].split(), ["lockfs", "join", join_token],
           "lockfs member add also prints the command for the service")
    one.stop()
    given_up(two, join_token, signal.SIGTERM)
    given_up(two, join_token, signal.SIGINT)
    before = len(two.log())
    two.spawn("--join", join_token)
    t.ok(t.comes_true(lambda: "cannot be reached" in two.log_since(before)),
         "a new node waits for the first")
    t.ok(join_token[-12:] not in t.cat("/proc/%d/cmdline" % two.process.pid),
         "the secret of a join token is not in the daemon's command line")
    one.start()
    t.ok(t.comes_true(lambda: two.is_up() and "has joined" in two.log(), 60),
         "a waiting node joins when the first one is back")
    cluster.wait_ready(two)
    t.same((one.voters(), two.state()["ttl_ms"]), (["node1"], "3000"),
           "the second node gets the settings of the cluster, and no vote")
    t.same(two.member("add")[0], 0, "a spare may invite others")
    two.stop()
    two.start("--join", join_token)
    cluster.wait_ready(two)
    t.same(len(one.members()), 2, "--join does nothing on a node that has joined")
    return join_token


def third_node(cluster, used):
    one, _, three = cluster
    three.start(*c.QUICK)
    foreign = used.split("/")[0] + "/" + three.new_join_token().split("/", 1)[1]
    three.stop()
    good = one.new_join_token()
    files = sorted(os.listdir(three.data))
    refused(three, "a data directory of another cluster", "another cluster", "--join", good)
    t.same(sorted(os.listdir(three.data)), files, "a refused data directory is left unchanged")
    shutil.rmtree(three.data)
    refused(three, "a join token that was used", "used up", "--join", used)
    t.ok(t.comes_true(lambda: three.address() + " is refused" in one.log()),
         "the inviting node logs a refused join token")
    refused(three, "a join token of another cluster", "is for another cluster", "--join", foreign)
    t.same(len(one.members()), 2, "no refused join token has made a member")
    with standard_input(three, good):
        three.start("--join", "-")
    t.ok(t.comes_true(lambda: all(len(node.voters()) == 3 for node in cluster)),
         "a join token from standard input is accepted, and three nodes vote")
    three.stop()
    with standard_input(three, foreign):
        refused(three, "a join token of another cluster on standard input", "another cluster", "--join", "-")
    three.start()
    cluster.wait_ready()


def stopped_as_it_starts(node):
    """The daemon gets SIGTERM while it waits for the other nodes at startup, or just after that wait."""
    before = len(node.log())
    with node.in_background():
        node.spawn()
    t.wait_until(lambda: listens(node))
    node.init.run("sh", "-c", "kill %d" % node.worker())
    code = node.wait()
    t.ok(code == t.EXIT_REFUSED or " serves " in node.log_since(before), "a start that never served does not exit with 0")
    t.wait_until(lambda: not listens(node))


def starts_again(cluster):
    """No node needs an option to start again, and the locks are still there."""
    one, two, three = cluster
    one.shared_agent().mkdir(one.path("kept"))
    a = two.agent()
    number = a.token_of(a.acquire(two.path("kept", "x")))
    a.kill()
    t.same(stop_all(cluster), [0, 0, 0], "all three daemons stop with 0")
    stopped_as_it_starts(one)
    for node in cluster:
        node.start()
    cluster.wait_ready()
    t.ok(all("kept" in node.ls() for node in cluster), "nodes that restart without options keep their locks")
    b = three.agent()
    fd, _ = c.acquires_within(b, three.path("kept", "x"), 20)
    t.ok(isinstance(fd, int) and b.token_of(fd) > number, "tokens grow across a restart of all nodes")
    b.kill()


def other_settings(cluster):
    two = cluster.nodes[1]
    two.stop()
    for option, value in (("--ttl", "6"), ("--election-ms", "100"), ("--max-drift", "4")):
        refused(two, "a restart with another " + option, option, option, value)
    two.start(*two.options)
    t.ok(t.comes_true(two.serves), "a restart may repeat the options that the cluster began with")


def all_connected(cluster):
    expected = [(True, "%s:%d" % (node.address(), c.PORT)) for node in cluster]
    return t.comes_true(lambda: all(
        [(row[2] in ("self", "up"), row[3]) for row in node.members().values()] == expected
        for node in cluster), 60)


def moves(cluster):
    one = cluster.nodes[0]
    stop_all(cluster)
    for node in cluster:
        node.move("10.77.0.%d" % (100 + node.number))
        node.start()
    for node in cluster.others(one):
        t.same(one.member("move", node.name, "%s:%d" % (node.address(), c.PORT)), (0, ""),
               "after all have moved, lockfs member move sets the address of node %d" % node.number)
    t.ok(all_connected(cluster), "all nodes find each other once one knows the new addresses")


def was_away():
    """A voter returns after an absence, and the only other running voter has joined in the meantime."""
    cluster = c.Cluster(*c.QUICK, count=4)
    one, two, three, four = cluster
    cluster.start(one, two, three)
    three.stop()
    cluster.wait_ready(one, two)
    four.name = two.name
    refused(four, "a wrong option, after the join token is used,", "has joined the cluster anyway",
            "--join", one.new_join_token("replace", two.name), "--ttl", "20")
    four.start()
    t.same(two.wait(), t.EXIT_REMOVED, "a voter is replaced while another one is away")
    cluster.wait_ready(four)
    one.kill()
    three.start()
    t.ok(t.comes_true(three.serves, 60), "a voter that was away elects a leader of which it has no record")


def test():
    cluster = c.Cluster(*c.QUICK)
    third_node(cluster, second_node(cluster))
    other_settings(cluster)
    moves(cluster)
    cluster.wait_ready()
    starts_again(cluster)
    stop_all(cluster)
    was_away()


t.main(test)
