#!/usr/bin/python3 -B
"""On a network with high latency, nodes can join and take locks, and voters warn if the election timeout is too
short."""

import re
import time

import cluster_test as c
import lockfs_test as t

ROUND_TRIP_MS = 200

WARNING = "more than half of --election-ms"


def delays_and_cuts():
    """Checks the test harness: its slow network applies the requested delay, and can be cut like the normal one."""
    cluster = c.Cluster("--election-ms", "2000", "--ttl", "60", "--op-timeout", "2", count=2,
                        slow=True)
    near, far = cluster
    cluster.start(near)
    near.make_unlimited()
    far.start("--join", near.member("add", "--learner", "--print-only")[1].strip())
    cluster.wait_ready(far)
    cluster.set_round_trip(ROUND_TRIP_MS, far)
    agent = far.agent()
    began = time.monotonic()
    t.ok(isinstance(c.try_acquire(agent, far.unlimited("x")), int), "a far learner gets a lock")
    t.ok(time.monotonic() - began >= ROUND_TRIP_MS / 1000, "a far learner's lock takes at least one round trip")
    cluster.isolate(far)
    t.ok(not isinstance(c.try_acquire(agent, far.unlimited("y")), int), "a far learner gets no lock while it is cut off")
    cluster.heal()
    agent.kill()
    cluster.wait_ready(far)


def test_join():
    cluster = c.Cluster("--election-ms", "3000", "--ttl", "60", count=2, slow=True)
    near, far = cluster
    cluster.start(near)
    cluster.set_round_trip(800, far)
    far.spawn("--join", near.member("add", "--learner", "--print-only")[1].strip())
    t.ok(t.comes_true(lambda: "joins the cluster" in near.log_since(), 60),
         "a node can join although its round trip is longer than the default election timeout")
    t.comes_true(lambda: "has joined" in far.log_since(), 90)
    t.ok("has joined. " in far.log_since() and "NAT" not in far.log_since(),
         "a far machine waits until it has caught up, and does not blame NAT for the delay")
    far.die()


def test_warning():
    cluster = c.Cluster("--election-ms", "1000", "--ttl", "60", slow=True)
    cluster.start()
    one, _, far = cluster
    far.kill()
    cluster.set_round_trip(550, far)
    far.spawn()
    t.ok(t.comes_true(lambda: WARNING in one.log_since(), 60),
         "a voter warns when a round trip takes more than half of the election timeout")
    found = re.findall(r"to node (\S+) takes (\d+) ms.* needs --election-ms (\d+) --ttl (\d+)",
                       one.log_since())
    t.same([row[0] for row in found], [far.name], "the warning comes once, and names the far voter only")
    round_trip_ms, election_ms, ttl_s = map(int, found[0][1:])
    t.ok(round_trip_ms >= 549 and election_ms >= 7 * round_trip_ms and ttl_s * 50 == election_ms,
         "the warning names the round trip, and settings that fit it")
    t.ok(f"--op-timeout {election_ms // 100} " in one.log_since(),
         "the warning advises an --op-timeout of ten election timeouts")
    far.die()


def test():
    t.separately(delays_and_cuts, test_join, test_warning)


t.main(test)
