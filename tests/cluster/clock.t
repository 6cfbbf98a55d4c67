#!/usr/bin/python3 -B
"""
The wall clock of a node leaps to and fro: nothing is lost by it, and nothing held longer. While the
system clocks are slewed, as chrony does it, a node still knows first that it has lost a claim.
"""

import os
import random
import sys
import time

import cluster_test as c
import lockfs_test as t

HOUR = 3600
STEPS = (HOUR, -HOUR, 400 * 24 * HOUR, -24 * HOUR, 0)
SLEWED_PPM = 83333  # as fast as chrony does it, if not told otherwise


def clock_file(number):
    return "%s/clock-%d" % (t.base(), number)


def set_clock(number, shift_s, slewed_ppm=0):
    path = clock_file(number)
    with open(path + ".new", "w") as file:
        file.write("%d %d %d\n" % (shift_s, slewed_ppm, time.clock_gettime(time.CLOCK_MONOTONIC_RAW)))
    os.rename(path + ".new", path)


def environment(number):
    return dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=clock_file(number))


def seen_shift(node):
    """How far ahead the daemon's clock is, by what it shows as a claim's mtime."""
    return node.eye().stat(node.unlimited("kept-%d" % node.number)).st_mtime - time.time()


def boottime_ahead(node):
    """How far CLOCK_BOOTTIME is ahead for the node's daemon."""
    script = "import time; print(time.clock_gettime(time.CLOCK_BOOTTIME))"
    seen = t.run([sys.executable, "-c", script], env=dict(os.environ, **environment(node.number)))
    return float(seen.stdout) - time.clock_gettime(time.CLOCK_BOOTTIME)


def leaps(cluster, rng):
    agents = [node.agent() for node in cluster]
    fds = [agent.acquire(node.unlimited("kept-%d" % node.number))
           for agent, node in zip(agents, cluster)]
    numbers = [agent.token_of(fd) for agent, fd in zip(agents, fds)]
    worker = cluster.nodes[0].agent()
    for step in STEPS:
        for node in cluster:
            shift = step + rng.randrange(-600, 600) if step else 0
            set_clock(node.number, shift)
            t.ok(abs(seen_shift(node) - shift) < 30,
                 "the wall clock of node %d is moved by %d s" % (node.number, shift))
        end, done = time.monotonic() + c.TTL_S, 0
        while time.monotonic() < end:
            node = cluster.nodes[0]
            fd = c.tries(worker, node.unlimited("busy"))
            if not isinstance(fd, int):
                break
            worker.close(fd)
            done += 1
        t.ok(time.monotonic() >= end, "for a TTL, every claim is granted: %d" % done)
        t.same([c.held(agent, fd) for agent, fd in zip(agents, fds)], numbers,
               "no claim is lost when the wall clocks leap")
    victim = cluster.followers()[0]
    set_clock(victim.number, HOUR)
    other = cluster.others(victim)[0]
    b = other.agent()
    cluster.isolate(victim)
    set_clock(other.number, -HOUR)
    name = "kept-%d" % victim.number
    got, took = c.acquires_within(b, other.unlimited(name), c.FAILOVER_S)
    said = c.held(agents[victim.number - 1], fds[victim.number - 1])
    t.ok(isinstance(got, int) and took >= c.TTL_S / 2,
         "a lease runs out as ever while clocks leap: %.2f s" % took)
    t.same(said, "ESTALE", "the cut-off holder gets ESTALE before the next grant, although clocks leap")
    cluster.heal()


def slewed(cluster):
    """The clock of one node is slowed, those of the others are sped up, and it is cut off."""
    cluster.wait_ready()
    victim = cluster.followers()[0]
    for node in cluster:
        set_clock(node.number, 0, -SLEWED_PPM if node is victim else SLEWED_PPM)
    a, b = victim.agent(), cluster.others(victim)[0].agent()
    fd = a.acquire(victim.unlimited("slewed"))
    number = a.token_of(fd)
    time.sleep(c.TTL_S)
    t.same(c.held(a, fd), number, "a claim is renewed while clocks are slewed")
    ahead_s = boottime_ahead(victim)
    t.ok(ahead_s < -0.1, "the clock of node %d is slow: %.3f s" % (victim.number, ahead_s))
    cluster.isolate(victim)
    got, took = c.acquires_within(b, cluster.others(victim)[0].unlimited("slewed"), c.FAILOVER_S)
    said = c.held(a, fd)
    t.ok(isinstance(got, int), "another node gets a cut-off holder's lock under slewed clocks, after %.2f s" % took)
    t.same(said, "ESTALE", "the cut-off holder gets ESTALE before the next grant, although its clock is slow")


def test():
    rng = random.Random(c.seed())
    cluster = c.Cluster(*c.QUICK, environment=environment).start()
    cluster.leader().make_unlimited()
    leaps(cluster, rng)
    slewed(cluster)


t.main(test)
