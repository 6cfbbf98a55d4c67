#!/usr/bin/python3 -B
"""Jobs that cron starts at once on a distant machine all run, however long they stand in line."""

import os
import time

import cluster_test as c
import lockfs_test as t

LOCKFS = os.path.join(t.BUILD, "lockfs")
ROUND_TRIP_MS = 400
# The kernel makes one file at a time, and each takes a round trip at least. So the last job
# waits for longer than the 15 seconds for which the tool lets a node be silent.
JOBS = 45


def start(node, *words):
    """Starts `lockfs run`, and returns a function that waits for its status and its output."""
    log = "%s.%d" % (node.log_path, time.monotonic_ns())
    process = c.Process(node.init, [LOCKFS, "run", *words, "--", "true"], log, {})
    return lambda: (process.wait(240), t.cat(log))


def other_processes(node):
    trace = node.log_path + ".strace"
    node.init.run("strace", "-o", trace, "-e", "trace=openat",
                  LOCKFS, "run", node.path("x"), "true")
    t.ok("openat(" in t.cat(trace) and '"/proc"' not in t.cat(trace),
         "a job that leaves no process behind does not look at all processes of the machine")


def first_entries(node):
    def count():
        before = int(node.state()["applied_index"])
        start(node, "--once-per", "month", node.path("first%d" % before))()
        return int(node.state()["applied_index"]) - before

    # The cluster may log something of its own meanwhile.
    t.ok(t.comes_true(lambda: count() == 6, 20),
         "a first job logs its file, the grant, the run's beginning, the file's name, the run's end and the release")


def crowd(node):
    began = time.monotonic()
    jobs = [start(node, "--try", "--once-per", "month", node.path("job%d" % number))
            for number in range(JOBS)]
    late = start(node, "--timeout", "15", "--once-per", "month", node.path("late"))
    t.same({job() for job in jobs}, {(0, "")}, "all jobs run, although their locks are new")
    t.ok(time.monotonic() - began > 15, "the last job has stood in line for more than 15 seconds")
    t.ok("no answer" not in late()[1], "a job whose --timeout ends in the line blames no daemon")


def test():
    cluster = c.Cluster("--election-ms", "5000", "--ttl", "120", slow=True,
                        always=("--op-timeout", "60")).start()
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    other_processes(leader)
    first_entries(leader)
    cluster.set_round_trip(ROUND_TRIP_MS)
    crowd(follower)


t.main(test)
