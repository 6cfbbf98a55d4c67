#!/usr/bin/python3 -B
"""Runs the benchmarks briefly, and checks that they print their tables and refuse to measure a tmpfs.

The figures are not checked. Without FULL=1, only bench_node and bench_workloads run.
"""

import os

import lockfs_test as t

TABLES = {
    "node": ("Acquire and release", "Hand-offs", "Per cycle", "The lock table", "A snapshot",
             "Turns of the loop", "Targets"),
    "cluster": ("One client", "Where the time goes", "Floors", "Per cycle", "Clients on the three",
                "What the three daemons use", "Hand-offs", "kill -9 of a daemon", "System calls",
                "Targets"),
    "files": ("open, flock, close", "Targets"),
    "restart": ("Restarts under", "Targets", "Restarts with", "A holder with a short TTL"),
    "memory": ("Memory that a node owns",),
    "against": ("Three nodes beside", "Processor time"),
    "workloads": ("Workloads beside", "Cycles a second", "The stall after"),
    "pause": ("The last pause",),
    "distance": ("Round trips of", "The same, while", "Whole commands", "A grant on the leader",
                 "Grants on the leader when", "Beside the older version"),
    "far": ("Round trips of a far learner", "Whole commands", "What a far learner costs",
            "Counts on a learner"),
    "fleet": ("All learners try", "The median grant", "The idle leader", "Targets"),
}


def bench(part, *args, **environment):
    program = "%s/tests/bench/bench_%s" % (t.REPOSITORY, part)
    return t.run([program, *args], 180, env=dict(os.environ, BUILD=t.BUILD, LOCKFSD=t.LOCKFSD,
                                                 **environment))


def smoke(part):
    result = bench(part, "--smoke", BENCH_DIR=t.base(), REV="")
    if not t.same(result.returncode, 0, "every measurement succeeds"):
        t.note(result.stderr)
    for title in TABLES[part]:
        t.ok("\n" + title in result.stdout, "the benchmark prints the table: " + title)
    t.same(os.listdir(t.base()), [], "the benchmark leaves no file behind")


def test():
    for part in TABLES if os.environ.get("FULL") else ("node", "workloads"):
        t.note(part)
        smoke(part)

    for name in ("/dev/shm", "/run"):
        with open("/proc/self/mountinfo") as file:
            is_tmpfs = any(line.split()[4] == name and " - tmpfs " in line for line in file)
        if is_tmpfs:
            result = bench("node", BENCH_DIR=name)
            t.ok(result.returncode == 1 and "tmpfs" in result.stderr, "the benchmark refuses to measure a tmpfs")
            break


t.main(test, limit_s=480)
