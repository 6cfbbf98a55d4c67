#!/usr/bin/python3 -B
"""Fills the small tmpfs that holds a node's data. The other nodes keep working as long as a quorum has free space, and
the node recovers when space is freed."""

import concurrent.futures
import itertools
import os
import signal
import time

import cluster_test as c
import lockfs_test as t

DISK_MIB = 40
CONTENT = b"c" * 4096
# Enough writes to overflow the existing and preallocated log files.
WRITES = 6000
# Write concurrently, because each write waits for two other processes, which is slow on a busy machine.
WRITERS = 20


def write_some(path, count):
    """Makes `count` writes of 4 KiB to a claim. Returns the first error or None, and the number of completed writes."""
    try:
        fd = os.open(path, t.CLAIM, 0o666)
    except OSError as error:
        return os.strerror(error.errno), 0
    try:
        for i in range(count):
            os.pwrite(fd, CONTENT, 0)
    except OSError as error:
        return os.strerror(error.errno), i
    finally:
        os.close(fd)
    return None, count


def write_all(path, count):
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        errors, done = zip(*pool.map(lambda i: write_some("%s-%d" % (path, i), count // WRITERS), range(WRITERS)))
    return next(filter(None, errors), None), sum(done)


def fill(path):
    """Keeps the disk full, even when the log frees space, until the file is removed."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    while os.fstat(fd).st_nlink:
        for size in (1 << 20, 4096):  # smaller writes would be too slow
            while t.outcome(os.write, fd, b"f" * size) != "ENOSPC":
                pass
        time.sleep(0.001)
    os.close(fd)


def is_full(directory):
    return os.statvfs(directory).f_bfree == 0


t.AGENT_CALLS.update(write_all=write_all, fill=fill, is_full=is_full)


def full(cluster, victim, name):
    others = cluster.others(victim)
    a, holder = others[0].agent(), others[1].agent()
    kept = holder.acquire(others[1].unlimited("kept"))
    number = holder.token_of(kept)
    own = victim.agent()
    own_fd = own.acquire(victim.unlimited("own"))
    own.on_loss(own_fd, signal.SIGUSR1)  # or it would be paused, and could not close the file
    filler = victim.agent()
    filling = filler.begin("fill", victim.data + "/filler")
    t.ok(t.comes_true(lambda: victim.shared_agent().is_full(victim.data)), name + ": the disk is filled")
    error, done = a.begin("write_all", others[0].unlimited("big"), WRITES).finish(200)
    t.same(error, None, name + ": the other nodes go on, with %d writes" % done)
    t.ok(t.comes_true(lambda: cluster.leader() in others), name + ": a node with room is the leader")
    b = others[1].agent()
    fd, took = c.acquires_within(b, others[1].unlimited("more"), c.FAILOVER_S)
    t.ok(isinstance(fd, int), name + ": a node with room grants a lock, after %.2f s" % took)
    t.same(c.token_or_errno(holder, kept), number, name + ": a node with room keeps its claim")
    t.ok(victim.is_alive(), name + ": the daemon survives its full disk")
    tool = "%s/lockfs " % t.BUILD
    result = victim.shared_agent().shell(tool + "run -n %s true" % victim.path("refused"))
    t.ok(result.returncode == 69 and "lockfs doctor" in result.stderr, name + ": " + result.stderr.strip())
    t.ok(t.comes_true(lambda: victim.state()["state"] == "disk_full"), name + ": the status says disk_full")
    t.ok(t.comes_true(lambda: "this node's disk is full: free up space" in
                      victim.shared_agent().shell(tool + "top --mount " + victim.mount).stdout),
         name + ": lockfs top says that the disk is full")
    t.ok(t.comes_true(lambda: "\nlockfs_failures_tolerated 0\n" in victim.cat(".lockfs", "metrics")),
         name + ": the metrics of the full node say that no failure is tolerated")
    t.note(name + ": it says: " + "; ".join(victim.log().splitlines()[-2:]))
    t.same(t.outcome(own.close, own_fd), None, name + ": a claim can be closed on the full node")
    t.ok(t.comes_true(lambda: "own" not in [row.file for row in others[0].rows(t.UNLIMITED, "holders")]),
         name + ": the other nodes see the release on the full node")
    victim.init.run("rm", victim.data + "/filler")
    filling.finish()
    t.ok(t.comes_true(victim.serves, 60), name + ": the node serves when its disk has room again")
    t.ok(t.comes_true(lambda: victim.state()["applied_index"] >= others[0].state()["commit_index"]
                      or victim.state()["applied_index"] == others[0].state()["applied_index"]),
         name + ": the node catches up when its disk has room again")
    for agent in (a, b, holder, own, filler):
        agent.kill()
    cluster.wait_ready()


def leads_with(node, state):
    said = node.state()
    return (said["role"], said["state"]) == ("leader", state)


def all_followers_full(cluster):
    """Fills the disks of both followers. A busy machine may cause an election, but a leader with a full disk hands over
    to the node that has space. tests/unit/node/test_node_full_disk.c shows, in simulated time, that the leader stays
    and no claim is lost."""
    leader = cluster.leader()
    followers = cluster.others(leader)
    fillings = [node.agent().begin("fill", node.data + "/filler") for node in followers]
    t.wait_until(lambda: all(node.shared_agent().is_full(node.data) for node in followers))
    writer = leader.agent()
    names = ("big%d" % i for i in itertools.count())

    def write():
        return writer.begin("write_all", leader.unlimited(next(names)), WRITES).finish(200)[0]

    def in_the_end(condition):
        """Writes until the condition holds. One failed write does not prove that the followers' logs are full, and they
        may get freed space before fill() does."""
        def attempt():
            if condition():
                return True
            write()
            return condition()
        return t.comes_true(attempt, 60)

    def metrics_say_so():
        metrics = leader.cat(".lockfs", "metrics")
        return "\nlockfs_failures_tolerated 0\n" in metrics and "\nlockfs_serving 0\n" in metrics

    t.ok(t.comes_true(write, 60), "writes fail when the disks of both followers are full")
    t.ok(in_the_end(lambda: leads_with(leader, "voters_full")),
         "the leader's status says that the voters' disks are full")
    t.ok(in_the_end(metrics_say_so),
         "the leader's metrics say that it does not serve, and tolerates no failure")
    t.ok(in_the_end(lambda: all(leader.members()[node.name][2] == "disk-full" for node in followers)),
         "the list of members names the full disks")
    for node in cluster:
        t.note("%(node)s: %(role)s, %(state)s, term %(term)s, commit %(commit_index)s of %(last_index)s" % node.state())
    for node, filling in zip(followers, fillings):
        node.init.run("rm", node.data + "/filler")
        filling.finish()
    cluster.wait_ready()
    t.ok(t.comes_true(lambda: all(node.state()["state"] == "serving" for node in cluster)),
         "with room again, all nodes say serving")


def test():
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2"))
    for node in cluster:
        node.init.run("mount", "-t", "tmpfs", "-o", "mode=700,size=%dm" % DISK_MIB, "none", node.data)
    cluster.start()
    cluster.leader().make_unlimited()
    full(cluster, cluster.followers()[0], "a follower")
    full(cluster, cluster.leader(), "the leader")
    all_followers_full(cluster)
    c.check_equal(cluster)


t.main(test)
