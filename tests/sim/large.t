#!/usr/bin/python3 -B
"""Simulates large clusters: 1,024 members with only the Raft core, and 64 whole nodes that join one by one.

tests/README.md has the command for 1,024 whole nodes, which takes minutes.
"""

import re

from sim_test import done, ok, run, SIM

LARGE = SIM + "-large"


def count(name, result):
    found = re.search(name + r" +(\d+)", result.stdout)
    return int(found[1]) if found else 0


ok(run(LARGE, "--members", "1025").returncode == 2, "the simulator refuses 1,025 members")
result = run(LARGE, "--members", "1024", "--servers", "3", "--profile", "crashy", "--seed", "1",
             "--events", "200000")
ok(result.returncode == 0 and count("restarts", result) > 1024,
   "1,024 members agree although they crash", result.stdout)
result = run(LARGE, "--kind", "node", "--members", "64", "--servers", "3", "--profile", "leases",
             "--seed", "1", "--events", "50000")
ok(result.returncode == 0 and count("learners_added", result) == 61 and count("claims_reported", result) > 0,
   "61 learners join three voters, and lock under faults", result.stdout)
done()
