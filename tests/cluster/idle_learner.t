#!/usr/bin/python3 -B
"""An idle learner causes little network traffic, as counted by its interface, and still serves up-to-date reads."""

import time

import cluster_test as c
import lockfs_test as t

SECONDS = 5
# The limit at the default TTL and heartbeat, including all headers. A heartbeat and its reply take 340 bytes.
BYTES_A_SECOND = 1400
TRIES = 10


def wire_bytes(node):
    with open("/proc/%d/net/dev" % node.init.outer_pid) as file:
        fields = file.read().split("wire:")[1].split()
    return int(fields[0]) + int(fields[8])


def measure(node):
    before, began = wire_bytes(node), time.monotonic()
    time.sleep(SECONDS)  # the measurement interval
    rate = (wire_bytes(node) - before) / (time.monotonic() - began)
    t.note("%d bytes a second" % rate)
    return rate


def all_are_up(cluster):
    return all({row[2] for row in node.members().values()} == {"self", "up"} for node in cluster)


def test():
    cluster = c.Cluster("--election-ms", "1000", "--heartbeat-ms", "100", "--ttl", "10", count=4)
    *voters, learner = cluster
    cluster.start(*voters)
    voters[0].make_unlimited()
    learner.start("--join", cluster.join_token("--learner"))
    cluster.wait_ready(learner)
    # Try several times, since the first seconds cause more traffic, and so does an election on a busy machine.
    t.ok(any(measure(learner) <= BYTES_A_SECOND for _ in range(TRIES)),
         "an idle learner sends and receives at most %d bytes a second" % BYTES_A_SECOND)
    t.ok(t.comes_true(lambda: all_are_up(cluster), 30), "no member considers another one down")
    holder = voters[0].agent()
    t.eventually(holder.acquire, voters[0].unlimited("x"))
    t.ok("x" in t.eventually(learner.ls, t.UNLIMITED), "the learner lists a new claim at the first read")


t.main(test)
