#!/usr/bin/python3 -B
"""A follower that was down while the others kept writing catches up, from the log or from a snapshot. Memory and disk
use must stay bounded on the way."""

import os
import random
import re

import cluster_test as c
import lockfs_test as t

LOG_BYTES = 256 << 10
LOCKS = 200
# Each round writes enough to compact the log several times.
ROUNDS, WRITES = 6, 1500
CONTENT = b"c" * 4096
# How much a daemon's memory may grow after it has warmed up.
GROWTH_KIB = 24 << 10

WRITERS = 8
RESERVE_MAX = 24 << 20


def churn(path, count):
    """Makes `count` writes of 4 KiB to short-lived claims."""
    for i in range(0, count, 10):
        fd = t.acquire("%s-%d" % (path, i % 7))
        for _ in range(10):
            os.pwrite(fd, CONTENT, 0)
        os.close(fd)


def churn_until(path, stop):
    """Calls churn() until the file `stop` exists. Returns the number of writes."""
    count = 0
    while not os.path.exists(stop):
        churn(path, 10)
        count += 10
    return count


def segments(node):
    return sorted(name for name in os.listdir(node.data) if name.startswith("log-"))


def log_bytes(node):
    found = [t.outcome(os.stat, os.path.join(node.data, name)) for name in segments(node)]
    return sum(status.st_blocks * 512 for status in found if status != "ENOENT")


def snapshot_index(node):
    found = [re.match(r"snapshot-(\d+)", name) for name in os.listdir(node.data)]
    return max((int(one[1]) for one in found if one), default=0)


def work_on(cluster, dead):
    """The other nodes work while one is dead."""
    nodes = cluster.others(dead)
    workers = [node.agent() for node in nodes]
    before, sizes = None, []
    for turn in range(ROUNDS):
        for worker, node in zip(workers, nodes):
            worker.begin("churn", node.path("busy", "of-%d" % node.number), WRITES)
        for worker in workers:
            t.same(t.outcome(worker.finish, 120), None, "round %d of work is done" % turn)
        if turn == 1:
            before = [node.rss_kib() for node in nodes]
        sizes.append([log_bytes(node) >> 20 for node in nodes])
    after = [node.rss_kib() for node in nodes]
    t.note("resident, KiB: %r, then %r; logs on disk, MiB: %r" % (before, after, sizes))
    t.ok(all(b - a < GROWTH_KIB * t.SLOW for a, b in zip(before, after)),
         "memory stays bounded while a follower is dead")
    # The log should stay at a few segments of 4 MiB, however much is written.
    t.ok(all(size <= 24 for some in sizes for size in some), "the log stays bounded while a follower is dead")
    t.ok(all(segments(node)[0] > "log-0000000000000001" for node in nodes),
         "the first segment of the log is removed while a follower is dead")
    for worker in workers:
        worker.kill()


def write_often(fd, count):
    for _ in range(count):
        os.pwrite(fd, CONTENT, 0)


def quiet(cluster, dead, node):
    """A snapshot keeps the last token, even if the claim that got it has ended."""
    worker = node.agent()
    fd = worker.acquire(node.path("kept", "old"))
    dead.kill()
    worker.churn(node.path("busy", "last"), 100)
    before = snapshot_index(node)
    while snapshot_index(node) == before or segments(node)[0] <= segments(dead)[-1]:
        worker.write_often(fd, 500)
    behind = snapshot_index(dead)
    dead.start()
    cluster.wait_ready(dead)
    t.ok(snapshot_index(dead) > behind, "the follower catches up by a snapshot a second time")
    c.check_equal(cluster)
    worker.kill()


t.AGENT_CALLS.update(churn=churn, churn_until=churn_until, write_often=write_often)


def make_state(one, rng):
    """Creates locks with random limits, for a snapshot to transfer. Returns the limits."""
    state = {}
    for i in range(LOCKS):
        name = "lock-%03d" % i
        one.shared_agent().mkdir(one.path(name))
        if rng.random() < 0.3:
            state[name] = rng.randrange(2, 100)
            one.put(str(state[name]), name, ".limit")
    return state


def same_view(cluster, state):
    """Returns the locks, limits and holders that all nodes show, or a list of them if the nodes differ."""
    def view(node):
        names = [name for name in node.ls() if name.startswith("lock-")]
        limits = {name: int(node.cat(name, ".limit")) for name in state if name in names}
        rows = sorted((row.token, row.node, row.file) for row in node.rows("kept", "holders"))
        return names, limits, rows
    views = [view(node) for node in cluster]
    return views[0] if all(one == views[0] for one in views) else views


def long_absence():
    """While a follower is down, the others keep working, compact their logs, and use bounded memory. The follower then
    catches up from a snapshot under load, and must return correct results."""
    rng = random.Random(c.seed())
    cluster = c.Cluster("--ttl", "10", always=("--op-timeout", "20", "--snapshot-log-bytes",
                                               str(LOG_BYTES))).start()
    one = cluster.nodes[0]
    for name in ("busy", "kept", "gone"):
        one.shared_agent().mkdir(one.path(name))
        one.put("unlimited", name, ".limit")
    dead = cluster.followers()[0]
    alive = cluster.others(dead)
    dead.kill()
    state = make_state(alive[0], rng)
    alive[0].shared_agent().rmdir(alive[0].path("gone"))
    holders = [node.agent() for node in alive]
    fds = [holder.acquire(node.path("kept", "of-%d" % node.number))
           for holder, node in zip(holders, alive)]
    numbers = [holder.token_of(fd) for holder, fd in zip(holders, fds)]
    work_on(cluster, dead)

    stop = t.base() + "/stop"
    workers = [node.agent().begin("churn_until", node.path("busy", "of-%d" % node.number), stop)
               for node in alive]
    behind = snapshot_index(dead)
    dead.start()
    cluster.wait_ready(dead)
    t.ok(snapshot_index(dead) > behind, "the restarted follower catches up by a snapshot")
    t.ok("gone" not in dead.ls(), "the restarted follower does not list a lock that was removed meanwhile")
    t.same(c.try_acquire(dead.shared_agent(), dead.path("kept", "of-%d" % alive[0].number)), "EEXIST",
           "the restarted follower refuses a lock that was claimed meanwhile")
    mine = dead.agent()
    fd = mine.acquire(dead.path("kept", "mine"))
    first = int(dead.cat("busy", "last"))
    t.ok(t.comes_true(lambda: int(dead.cat("busy", "last")) > first + 100),
         "the other nodes keep granting after the follower's return")
    t.ok(mine.token_of(fd) > max(numbers), "the restarted follower grants a larger token")
    c.touch(stop)
    done = [worker.finish(60) for worker in workers]
    t.ok(min(done) > 0, "both workers have made progress during the catch-up: %r" % done)
    names, limits, rows = same_view(cluster, state)
    t.same(len(names), LOCKS, "all nodes show every lock")
    t.same(limits, state, "all nodes show the limit of every lock")
    t.same(sorted(file for _, _, file in rows),
           sorted(["mine"] + ["of-%d" % node.number for node in alive]), "all nodes show the holders")
    t.same([c.token_or_errno(holder, fd) for holder, fd in zip(holders, fds)], numbers,
           "nobody has lost a lock meanwhile")
    indexes = [int(node.state()["applied_index"]) for node in cluster]
    t.ok(t.comes_true(lambda: int(dead.state()["applied_index"]) >= max(indexes)),
         "the restarted follower has applied all that the others have")
    c.check_equal(cluster)
    # Kill one of the other nodes, so that the quorum depends on the restarted follower.
    alive[0].kill()
    cluster.wait_ready(dead, alive[1])
    t.ok(True, "the restarted follower and one other node make a quorum")
    t.same([row.file for row in dead.rows("kept", "holders") if row.file == "mine"], ["mine"],
           "the restarted follower keeps its claim when another node dies")
    alive[0].start()
    cluster.wait_ready()
    quiet(cluster, dead, alive[1])
    for agent in holders + workers + [mine]:
        agent.kill()


def write_bytes(path):
    fd = t.acquire(path)
    for _ in range(WRITES):
        os.pwrite(fd, b"x", 0)
    os.close(fd)


t.AGENT_CALLS.update(write_bytes=write_bytes)


def reserve():
    """
    A node that catches up reserves room for the most that its entries could add to a snapshot. It gives that room
    back when they are applied, or a small disk would stay full.
    """
    cluster = c.Cluster().start()
    leader = cluster.leader().make_unlimited()
    away = cluster.others(leader)[0]
    away.kill()
    for call in [leader.agent().begin("write_bytes", leader.unlimited("w%d" % i)) for i in range(WRITERS)]:
        call.finish(200)
    away.start()
    cluster.wait_ready(away)

    def size():
        return os.stat(away.data + "/reserve").st_size

    t.ok(t.comes_true(lambda: size() < RESERVE_MAX), "the reserve is small again after a node has caught up")
    t.note("the reserve has %d bytes" % size())


def test():
    t.separately(long_absence, reserve)


t.main(test)
