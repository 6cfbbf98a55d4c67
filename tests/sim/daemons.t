#!/usr/bin/python3 -B
"""Simulated daemons join, move, are removed, change their key and start on old disks without a violation.

SEED=n is the first seed; without it, one from the clock."""

import os
import re
import time

from sim_test import done, ok, run, SIM

COUNTERS = ("machines_joined", "machines_removed", "machines_moved", "keys_changed", "key_changes_overlapping",
            "clones_accepted", "clones_refused", "learners_started_over", "stores_failed", "stores_lost", "lies",
            "recoveries")

# Seeds on which a soak run has failed, and the behaviour that each one checks.
SOAK_SEEDS = {
    "1798663754000593": "a daemon may stop while it stores the switch to a new key",
    "1798667231001197": "`member move` reunites voters whose addresses have all changed",
    "1798742583002875": "a spare that has met a failed clone of the leader grants locks again",
    "1798755337000356": "a learner notices that a snapshot lacks its commands",
    "1798755337001502": "a learner stays with the clone that has replaced the only voter",
    "1798755337001552": "a voter keeps offered keys while a member has sent a hello but no ping",
    "1798760906001452": "an idle voter stores the log position of a peer that stops responding",
    "1798777159001735": "a promoted spare accepts a learner whose clone the voters have refused",
    "1798796040000106": "a key change that a slow disk has delayed ends before the next one is checked",
    "1798796490000062": "a clone does not wait for voters that were removed after its data was copied",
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
   "daemons meet copies, liars and overlapping changes of the key, and recover", result.stdout)
result = simulate("--seed", "318")
ok(result.returncode == 0, "a daemon that stops accepts no copy while it hears the original", result.stdout)
for seed, behaviour in SOAK_SEEDS.items():
    result = simulate("--seed", seed, "--all-profiles")
    ok(result.returncode == 0, behaviour, result.stdout)
done()
