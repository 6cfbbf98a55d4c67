#!/usr/bin/python3 -B
"""The slow network of tests delays what it is told to delay, and can be cut like the fast one."""

import time

import cluster_test as c
import lockfs_test as t

ROUND_TRIP_MS = 200


def test():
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
    t.ok(isinstance(c.tries(agent, far.unlimited("x")), int), "a far learner gets a lock")
    t.ok(time.monotonic() - began >= ROUND_TRIP_MS / 1000, "a far learner's lock takes at least one round trip")
    cluster.isolate(far)
    t.ok(not isinstance(c.tries(agent, far.unlimited("y")), int), "a far learner gets no lock while it is cut off")
    cluster.heal()
    agent.kill()
    cluster.wait_ready(far)


t.main(test)
