#!/usr/bin/python3 -B
"""Checks how many round trips to the leader everyday commands need, on a follower and on a learner.

A command waits for reads and for log entries, and both are counted. A busy machine can raise the counts, through an
election or a read lease that expires during a command. So the lowest count of several attempts is checked.

The test also checks that back-to-back commands on a distant learner stay fast, and do not delay nearby nodes.
"""

import concurrent.futures
import fcntl
import os
import re
import threading
import time

import cluster_test as c
import everyday_commands as everyday
import lockfs_test as t

# Longer than the kernel may cache the attributes of a lock, as between distant machines.
ROUND_TRIP_MS = 20
# A read lease lasts 60 % of this, so none outlasts the pause between two commands.
ELECTION_MS = 1500
TRYING_S = 120
# Where round trips are derived from elapsed time, they must be much longer than everything else that a command does.
LONG_ROUND_TRIP_S = 0.2

# The limits for each command: round trips for reads, and log entries. The entry that releases a lock counts too,
# although the command does not wait for it.
MOST = {
    everyday.FLOCK: (1, 2),
    everyday.FLOCK_IN_ROOT: (1, 2),
    everyday.NOCLOBBER: (1, 2),
    everyday.RUN: (1, 2),
    # Recording a run's start takes one more round trip. Its end is sent together with the release; see recording().
    everyday.ONCE_PER: (1, 4),
    everyday.RECORD: (1, 4),
    everyday.CAT_TOKEN: (1, 0),
    everyday.LS: (1, 0),
    everyday.LOCKFS_LS: (1, 0),
}


def shell(node, line, place=""):
    code, said = node.shared_agent().code_and_output(
        ["env", "M=" + node.mount, "LOCKFS=" + os.path.join(t.BUILD, "lockfs"), "PLACE=" + place,
         "bash", "-c", line])
    if code != 0:
        raise RuntimeError("%s: status %r: %s" % (line, code, said))


def counter(node, name):
    """A function that reads a metric. Its file stays open, since opening it takes a round trip."""
    agent = node.agent()
    fd = agent.open(node.path(".lockfs", "metrics"), os.O_RDONLY)
    return lambda: int(re.search(rb"^%s (\d+)$" % name, agent.pread(fd, 1 << 16, 0), re.M)[1])


def start():
    """Starts the cluster. Returns it, the leader, the two followers and the learner."""
    cluster = c.Cluster("--election-ms", str(ELECTION_MS), "--ttl", "120", count=4, slow=True,
                        always=("--op-timeout", "60"))
    *voters, learner = cluster
    cluster.start(*voters)
    leader = cluster.leader(*voters)
    learner.start("--join", leader.member("add", "--learner", "--print-only")[1].strip())
    cluster.wait_ready(learner)
    return cluster, leader, *cluster.others(leader)


def recording(cluster, nodes):
    """Checks that recording a run adds only one round trip. Counters cannot show which entries are sent together, so
    this measures time on a slow network. Load only adds time, so the fastest of several runs counts."""
    cluster.set_round_trip(LONG_ROUND_TRIP_S * 1000)

    def seconds(name, place):
        if name == everyday.ONCE_PER:
            shell(nodes["leader"], everyday.RESETS[name] + " || true", place)
        began = time.monotonic()
        shell(nodes[place], everyday.LINES[name], place)
        return time.monotonic() - began

    for place in nodes:
        seconds(everyday.ONCE_PER, place)  # makes its file
        least = dict.fromkeys((everyday.RUN, everyday.ONCE_PER, everyday.RECORD), float("inf"))

        def is_cheap():
            for name in least:
                least[name] = min(least[name], seconds(name, place) / LONG_ROUND_TRIP_S)
            return max(least.values()) < least[everyday.RUN] + 1.5
        t.ok(t.comes_true(is_cheap, TRYING_S), "on a %s, recording costs one more round trip" % place)
        t.note("round trips on a %s: %s" % (place, {name: round(count, 1) for name, count in least.items()}))


def far_learner(cluster, near, far):
    """Derives round trips from time: a call that takes less than n + 1 of them has waited for at most n. Load only adds
    time, so the runs continue until enough in a row are fast. The first few do not count, because they may benefit from
    earlier activity."""
    first, in_a_row, most = 3, 5, 4
    cluster.set_round_trip(0)
    cluster.set_round_trip(LONG_ROUND_TRIP_S * 1000, far)
    locker, over = near.agent(), threading.Event()
    runs, grants = [], []  # for each run: its round trips, and those of the slowest nearby grant

    def round_trips(call):
        began = time.monotonic()
        call()
        return int((time.monotonic() - began) / LONG_ROUND_TRIP_S)

    def keep_locking():
        found = []
        while not over.wait(0.05) or not found:
            found.append(round_trips(lambda: locker.close(locker.flock_file(near.path("y"), fcntl.LOCK_EX))))
        return max(found)

    def stays_at(counts, limit):
        return any(max(counts[end - in_a_row:end]) <= limit
                   for end in range(first + in_a_row, len(counts) + 1))

    def run_once_more():
        over.clear()
        locking = pool.submit(keep_locking)
        try:
            runs.append(round_trips(lambda: shell(far, everyday.LINES[everyday.RUN])))
        finally:
            over.set()
        grants.append(locking.result())
        return stays_at(runs, most) and stays_at(grants, 0)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        t.comes_true(run_once_more, TRYING_S)
    t.note("round trips of the runs on a far learner: %s; of near grants: %s" % (runs, grants))
    t.ok(stays_at(runs, most),
         "without pauses, while a near node locks, lockfs run on a far learner: round trips <= %d" % most)
    t.ok(stays_at(grants, 0), "meanwhile, near grants of another name do not wait for the far learner")


def polling(holder, held_on, nodes, entries):
    """Polls a held lock through a descriptor that stays open, so that no lookup precedes the attempts."""
    holder.flock_file(held_on.path("polled"), fcntl.LOCK_EX)
    tries = 10
    for place, node in nodes.items():
        poller = node.agent()
        fd = poller.open(node.path("polled"), os.O_RDWR)
        before = entries()
        outcomes = {t.outcome(poller.lock_range, fd, fcntl.F_SETLK, fcntl.F_WRLCK) for _ in range(tries)}
        outcomes |= {t.outcome(poller.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB) for _ in range(tries)}
        t.same(outcomes, {"EAGAIN"}, "on a %s, tries by fcntl and flock for a held file are refused" % place)
        t.ok(entries() - before <= 2 * tries / 10, "on a %s, ten refused tries take one entry at most" % place)


def test():
    cluster, leader, follower, other, learner = start()
    shell(leader, everyday.PREPARE)
    holder = other.agent()
    for name in everyday.HELD:
        holder.flock_file(other.path(name), fcntl.LOCK_EX)
    cluster.set_round_trip(ROUND_TRIP_MS)
    nodes = {"follower": follower, "learner": learner}
    reads = {place: counter(node, b"lockfs_read_round_trips_total") for place, node in nodes.items()}
    entries = counter(leader, b"lockfs_last_index")

    def count(name, place):
        if name in everyday.RESETS:
            shell(leader, everyday.RESETS[name], place)
        before = reads[place](), entries()
        shell(nodes[place], everyday.LINES[name], place)
        # The two nodes take turns, so each of them has the whole pause.
        time.sleep(everyday.PAUSE_S / 2)
        return reads[place]() - before[0], entries() - before[1]

    time.sleep(everyday.PAUSE_S)
    deadline = time.monotonic() + TRYING_S * t.SLOW
    for name, most in MOST.items():
        least = {place: count(name, place) for place in nodes}
        while time.monotonic() < deadline and any(
                found > limit for counts in least.values() for found, limit in zip(counts, most)):
            least = {place: tuple(map(min, least[place], count(name, place))) for place in nodes}
        for place, (read, logged) in least.items():
            t.note("%s on a %s: %d reads, %d entries" % (name, place, read, logged))
            t.ok(read <= most[0], "%s on a %s: round trips for reads <= %d" % (name, place, most[0]))
            t.ok(logged <= most[1], "%s on a %s: log entries <= %d" % (name, place, most[1]))
    time.sleep(everyday.PAUSE_S / 2)
    t.ok(count(everyday.CAT_TOKEN, "learner")[0] > 0,
         "after a pause a read takes a round trip, and that is counted")
    polling(holder, other, {"leader": leader, **nodes}, entries)
    holder.kill()
    recording(cluster, {"leader": leader, "follower": follower})
    far_learner(cluster, other, learner)


t.main(test)
