#!/usr/bin/python3 -B
"""Runs the simulator with whole daemons, which join, move, are removed, change their key and start from old
disks. No invariant may be violated.

SEED=n sets the first seed, which by default comes from the clock.
"""

import os
import re
import time

from sim_test import done, ok, run, SIM

COUNTERS = ("machines_joined", "machines_removed", "machines_moved", "keys_changed", "key_changes_overlapping",
            "nodes_retired", "self_replacements", "replacements_refused", "clone_hellos_refused", "moves_confirmed",
            "rejoins_by_hand", "clusters_recovered", "old_members_stopped", "learners_started_over", "stores_failed",
            "stores_lost", "lies", "runs_healed")

# Seeds on which a soak run has failed, and the behaviour that each one checks.
SOAK_SEEDS = {
    "1888": "a spare refuses the clone of a learner that has only just connected",
    "1798858878001024": "a reverted sole voter admits no node while it waits for its spares",
    "1798859546006760": "a clone whose replacement is interrupted remembers its own --listen",
}


def simulate(*options):
    return run(SIM, "--kind", "daemon", *options)


def digest(seed):
    return re.search("^digest (.*)$", simulate("--seed", seed, "--events", "3000").stdout, re.M)[1]


first = str(int(os.environ.get("SEED") or time.time() * 1000))
result = simulate("--seed", first, "--total-events", "300000", "--jobs", "2")
print("# seeds from " + first)
ok(result.returncode == 0, "no violation among daemons", result.stdout)
ok(digest(first) == digest(first), "the same seed gives the same digest for daemons")

result = simulate("--seed", "101", "--runs", "12", "--jobs", "2")
ok(result.returncode == 0 and all(re.search(counter + " +[1-9]", result.stdout) for counter in COUNTERS),
   "daemons recover from clones, lying peers and overlapping key changes", result.stdout)
for seed, behaviour in SOAK_SEEDS.items():
    result = simulate("--seed", seed, "--all-profiles")
    ok(result.returncode == 0, behaviour, result.stdout)
done()
