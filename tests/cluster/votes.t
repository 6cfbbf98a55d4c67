#!/usr/bin/python3 -B
"""Votes move automatically when voters stop or die, and between zones. A lock is held throughout, and nobody removes
a member."""

import shutil
import signal

import cluster_test as c
import lockfs_test as t

# A lock must outlast elections on a busy machine, and a stop waits for twelve election timeouts.
OPTIONS = ("--ttl", "15", "--election-ms", "400", "--heartbeat-ms", "80")


def names(*nodes):
    return sorted(node.name for node in nodes)


def vote(observer, *nodes):
    return t.wait_until(lambda: observer.voters() == names(*nodes), 60)


def start(cluster, *nodes):
    for node in nodes:
        node.start()
    cluster.wait_ready(*nodes)


def stop(*nodes):
    for node in nodes:
        node.process.terminate()
    codes = [node.wait() for node in nodes]
    if any(codes):
        raise RuntimeError("the daemons end with %s" % codes)


def hold(node):
    holder = node.agent()
    fd = t.eventually(holder.flock_file, node.path("held"), t.EXCLUSIVE)
    return holder, fd, holder.token_of(fd)


def zone_loss(node):
    metrics = dict(line.rsplit(" ", 1) for line in node.cat(".lockfs", "metrics").splitlines())
    return metrics.get("lockfs_zone_loss_survived")


def oldest_are_stopped(cluster):
    oldest, others = cluster.nodes[:4], cluster.nodes[4:]
    last = others[-1]
    for node in cluster:
        start(cluster, node)
    t.ok(vote(last, *cluster.nodes[:7]), "of ten machines the seven oldest vote")
    t.same((last.members()[last.name][0], zone_loss(last)), ("spare", None),
           "the eighth and later machines are spares, and there is no metric of zones")
    t.same(last.member("add", "--print-only")[0], 0, "root on a spare may invite")
    holder, fd, token = hold(last)
    stop(*oldest)
    t.ok(t.comes_true(lambda: set(names(*others)) < set(last.voters()), 60),
         "the four oldest are stopped at once, and the six others vote")
    cluster.wait_ready(*others)
    t.same(c.token_or_errno(holder, fd), token, "a lock stays held when the four oldest voters stop")
    t.ok(any("has handed its vote over" in node.log() for node in oldest), "a daemon says what became of its vote")
    t.ok(t.comes_true(lambda: "lockfs member remove node" in last.member()[1]),
         "`lockfs member` says how to remove the spares that are down")
    t.same(last.member("rekey")[0], 0, "spares that are down do not prevent a new key")
    gone = next(node.name for node in oldest if node.name not in last.voters())
    t.eventually(last.put, "remove %s\n" % gone, ".lockfs", "members")
    t.ok(last.wait_for_log("node %s is no longer a member" % gone), "the log names a member that has left")
    holder.close(fd)
    stop(*others)


def voter_reboots(cluster):
    one, two, three, four = cluster
    t.wait_until(lambda: one.member("lead", one.name)[0] == 0, 60)
    stop(one)
    t.ok(vote(four, two, three, four), "a leader that stops hands its vote to the spare")
    start(cluster, one)
    t.ok(vote(one, two, three, four) and not t.comes_true(lambda: one.name in one.voters(), 1.5),
         "a voter that has handed its vote over returns as a spare, and stays one")


def voter_dies(cluster):
    one, two, three, four = cluster
    before = len(three.log())
    two.kill()
    t.ok(t.comes_true(lambda: "A spare will take over the vote of node2" in one.member()[1], 30),
         "`lockfs member` says that an unreachable voter need not be replaced")
    t.ok(vote(four, one, three, four), "a voter that has died loses its vote, long before it counts as away")
    t.ok(t.comes_true(lambda: "the voters are now node1 " in three.log_since(before), 30), "the log says who votes now")
    start(cluster, two)
    t.ok(vote(two, one, three, four), "a voter that was down learns at its return that it has lost its vote")


def all_are_stopped(cluster):
    one, two, three, four = cluster
    stop(one)
    vote(four, two, three, four)
    for node in (two, three, four):
        stop(node)
    before = len(one.log())
    one.start()
    two.start()
    t.ok(t.comes_true(lambda: "no lock is granted until 2 of these voters" in one.log_since(before), 30) and
         four.address() in one.log_since(before), "the machines that were stopped first name the voters that they need")
    start(cluster, four)
    start(cluster, three)
    stop(*cluster)
    for node in reversed(cluster.nodes):
        node.start()
    t.ok(cluster.wait_ready(), "all are stopped in turn or at once, and start again in any order")


def four_machines(cluster):
    one, two, three, four = cluster
    cluster.start(one, two, three)
    start(cluster, four)
    holder, fd, token = hold(four)
    voter_reboots(cluster)
    voter_dies(cluster)
    t.same(c.token_or_errno(holder, fd), token, "a lock stays held while votes move")
    holder.close(fd)
    all_are_stopped(cluster)
    stop(*cluster)


def zones(cluster):
    zone_a, (in_b, in_c) = cluster.nodes[:3], cluster.nodes[3:]
    for node, zone in zip(cluster, "aaabc"):
        if node is in_c:
            t.ok(t.comes_true(lambda: in_b.name in in_b.voters() and len(in_b.voters()) == 3, 60),
                 "a vote moves to a second zone")
            t.ok(t.comes_true(lambda: "The loss of zone a stops" in in_b.member()[1]) and zone_loss(in_b) == "0",
                 "`lockfs member` and the metrics say that two zones are too few")
        node.start(*node.first_options(), *OPTIONS, "--zone", zone)
        cluster.wait_ready(node)
    t.ok(t.comes_true(lambda: "survives the loss of any one zone" in in_c.member()[1] and
                      len(in_c.voters()) == 3 and zone_loss(in_c) == "1", 60),
         "`lockfs member` and the metrics say that three zones are enough")
    t.note(in_c.member()[1])
    holder, fd, token = hold(in_c)
    for node in zone_a:
        node.kill()
    cluster.wait_ready(in_b, in_c)
    t.same(c.token_or_errno(holder, fd), token, "three of five machines die with their zone, and the others go on")
    holder.close(fd)
    stop(in_b, in_c)


def third_without_mount(cluster):
    one, two, third = cluster
    start(cluster, one)
    start(cluster, two)
    t.ok(t.comes_true(lambda: "Only node1 votes" in one.member()[1]), "`lockfs member` says that two are too few")
    program = shutil.copy(t.LOCKFSD, t.base())
    shutil.chown(third.data, "nobody")
    third.argv = lambda *options: ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", program,
                                   "-f", "--no-mount", "--data", third.data, *options]
    third.is_responsive = lambda: False
    code, said = third.start_refused("--ttl", "15")
    t.same((code, "cannot start a cluster" in said), (t.EXIT_REFUSED, True), "without a mount, a node needs a join token")
    third.spawn("--join", cluster.join_token())
    t.ok(vote(one, one, two, third), "a node without a mount becomes the third voter, as an ordinary user")
    third.wait_for_log("without a mount, data in")
    worker = third.worker()
    t.same(third.shared_agent().code_and_output([program, "--reload", str(worker)])[0], 0,
           "a node without a mount can be reloaded")
    t.ok(third.worker() != worker and "stopping" not in third.log(),
         "a reload of a node without a mount replaces the worker without a stop")
    third.shared_agent().code_and_output(["kill", "-%d" % signal.SIGKILL, str(third.worker())])
    t.ok(t.comes_true(lambda: "without a mount, data in" in third.log().partition("has died")[2], 30),
         "the supervisor of a node without a mount replaces a dead worker")
    one.kill()
    t.ok(cluster.wait_ready(two), "one of the two machines fails, and the other grants locks")


def test():
    oldest_are_stopped(c.Cluster(*OPTIONS, count=10))
    four_machines(c.Cluster(*OPTIONS, count=4))
    zones(c.Cluster(count=5))
    third_without_mount(c.Cluster(*OPTIONS, count=3))


t.main(test)
