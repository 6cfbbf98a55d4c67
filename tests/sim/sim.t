#!/usr/bin/python3 -B
"""Runs the simulator on the Raft core and on whole nodes, with various fault profiles, and expects no violation.
The simulator's counters must show that the runs reached the situations that they are meant to test.

SEED=n sets the first seed, which by default comes from the clock and is printed. OLD=n sets the simulated age
of the clusters. By default, both new and old clusters are run.
"""

import os
import re
import time

from sim_test import done, ok, run, SIM

EVENTS = 1000000
NODE_EVENTS = 400000
AGES = [os.environ["OLD"]] if os.environ.get("OLD") else ["0", "33", "62"]


def digest(output):
    return re.search("^digest (.*)$", output, re.M).group(1)


def has_reached(result, counters):
    return all(re.search(counter + " +[1-9]", result.stdout) for counter in counters)


def explore(*options, events, seed=1, counters=()):
    """
    Simulates consecutive seeds, in three batches of about `events` in total, and returns the combined result.
    Without FULL=1 it stops as soon as a batch ends with all `counters` above zero.
    """
    output = ""
    for _ in range(3):
        result = run(SIM, *options, "--seed", str(seed), "--total-events", str(events // 3))
        output = result.stdout = output + result.stdout
        if result.returncode != 0 or (has_reached(result, counters) and not os.environ.get("FULL")):
            break
        seed = int(seed) + int(re.findall(r"^(\d+) runs, ", output, re.M)[-1])
    return result


def test_usage():
    for args in (["--servers", "8"], ["--profile", "none"], ["--seed", "x"], ["--mutant", "X"],
                 ["--kind", "x"], ["--old", "1"], ["--kind", "daemon", "--profile", "calm"], ["more"]):
        ok(run(SIM, *args).returncode == 2, "the simulator refuses the options: " + " ".join(args))
    result = run(SIM, "--help")
    ok(result.returncode == 0 and "--seed" in result.stdout, "the simulator's --help lists its options")


def test_all_profiles():
    named = re.search(r"--profile NAME(.*?)\(", run(SIM, "--help").stdout, re.S).group(1)
    wanted = set(re.findall(r"[\w-]+", named)) - {"of", "nodes", "also"}
    for first, parity in enumerate(("even", "odd")):
        outputs = [run(SIM, "--kind", "node", "--all-profiles", "--seed", str(seed), "--events", "1").stdout
                   for seed in range(first, 4 * len(wanted), 2)]
        ok(set(re.findall(r"--profile ([\w-]+)", "".join(outputs))) == wanted,
           "--all-profiles leaves none out among the %s seeds" % parity)


def test_seeds(kind, first, events):
    for age in AGES:
        result = run(SIM, "--kind", kind, "--seed", first, "--old", age, "--total-events",
                     str(events // len(AGES)), "--jobs", "2")
        print("# %s, seeds from %s, --old %s" % (kind, first, age))
        print("# " + result.stdout.splitlines()[-1])
        ok(result.returncode == 0, "no violation: %s, age %s" % (kind, age), result.stdout)


def test_runs():
    first = str(int(os.environ.get("SEED") or time.time() * 1000))
    test_seeds("raft", first, EVENTS)

    one = run(SIM, "--seed", first, "--events", "20000")
    two = run(SIM, "--seed", first, "--events", "20000")
    ok(digest(one.stdout) == digest(two.stdout), "the same seed gives the same digest")
    other = run(SIM, "--seed", first + "1", "--events", "20000")
    ok(digest(one.stdout) != digest(other.stdout), "another seed gives another digest")

    # These fixed seeds are known to reach every counter.
    result = run(SIM, "--seed", "1", "--total-events", str(EVENTS), "--jobs", "2", "--want-all")
    ok(result.returncode == 0, "the runs of the Raft core reach every counter", result.stdout)


def test_nodes():
    first = str(int(os.environ.get("SEED") or time.time() * 1000))
    test_seeds("node", first, NODE_EVENTS)
    result = explore("--kind", "node", "--profile", "files", "--servers", "3", seed=first, events=NODE_EVENTS // 2)
    ok(result.returncode == 0, "no violation in a file directory", result.stdout)
    one = run(SIM, "--kind", "node", "--seed", first, "--events", "10000")
    two = run(SIM, "--kind", "node", "--seed", first, "--events", "10000")
    ok(digest(one.stdout) == digest(two.stdout), "the same seed gives the same digest for nodes")
    result = run(SIM, "--kind", "node", "--seed", "7", "--total-events", str(NODE_EVENTS), "--jobs",
                 "2", "--want-all")
    ok(result.returncode == 0, "the runs of whole nodes reach every counter", result.stdout)
    result = run(SIM, "--kind", "node", "--profile", "restore", "--seed", "1", "--total-events", "100000")
    ok(result.returncode == 0, "no violation in a restored cluster beside the survivors of the old one", result.stdout)


def test_root():
    counters = ("lockfiles_locked", "lockfiles_expired", "expired_asked_for",
                "commands_collected", "creates_restarted", "unlinks_restarted", "flock_files_locked",
                "flock_files_evicted", "removals_deferred")
    for live_restarts, events in (([], 300000), (["--live-restarts"], 100000)):
        result = explore("--kind", "node", "--profile", "root", *live_restarts, events=events,
                         counters=() if live_restarts else counters)
        tried = has_reached(result, counters)
        ok(result.returncode == 0 and (tried or live_restarts),
           " ".join(["lockfiles expire with their nodes, and flock files have one holder", *live_restarts]), result.stdout)


def test_holders():
    counters = ("with_pid_expired", "without_pid_set_aside", "with_pid_protected", "with_pid_broken", "holders_reported",
                "losers_refused", "losers_reported", "containers_ended", "processes_ended")
    for live_restarts, events, more in (
            ([], 300000, ("empty_expired", "data_kept", "creators_invisible", "snapshots_installed", "reboots")),
            (["--live-restarts"], 100000, ("live_restarts",))):
        result = explore("--kind", "node", "--profile", "holders", *live_restarts, events=events,
                         counters=counters + more)
        tried = has_reached(result, counters + more)
        ok(result.returncode == 0 and tried,
           " ".join(["holders are watched, and only lockfiles with a PID expire with their node", *live_restarts]), result.stdout)


def test_fences():
    counters = ("workers_resumed", "killed_at_loss", "killed_at_break", "killed_at_stop", "leases_promised", "outages")
    for live_restarts, events in (([], 300000), (["--live-restarts"], 50000)):
        result = explore("--kind", "node", "--profile", "fences", *live_restarts, events=events,
                         counters=() if live_restarts else counters)
        tried = has_reached(result, counters)
        ok(result.returncode == 0 and (tried or live_restarts),
           " ".join(["two process trees never run under one lock", *live_restarts]), result.stdout)
    result = run(SIM, "--kind", "node", "--profile", "fences", "--seed", "3533")
    ok(result.returncode == 0, "a cancelled conversion gives no fence to a process that has unlocked", result.stdout)
    result = run(SIM, "--kind", "node", "--profile", "fences", "--seed", "185")
    ok(result.returncode == 0, "a process that has upgraded its flock is not killed when its session ends", result.stdout)
    result = run(SIM, "--kind", "node", "--profile", "fences", "--seed", "9107")
    ok(result.returncode == 0, "nobody starts to work under a lockfile that was broken during the write of its PID", result.stdout)
    for seed in "7462", "8058":
        result = run(SIM, "--kind", "node", "--profile", "fences", "--seed", seed)
        ok(result.returncode == 0, "no holder keeps running after a snapshot has hidden the expiry of some of its byte ranges", result.stdout)
    result = run(SIM, "--kind", "node", "--fence", "--profile", "leases", "--seed", "1", "--total-events", "100000")
    ok(result.returncode == 0, "claims exclude each other although the fencer stops nobody", result.stdout)


def test_pid_files():
    counters = ("pid_files_renamed", "pid_files_taken_over", "pid_files_labelled", "pid_files_by_pattern",
                "pid_files_locked", "pid_files_expired", "pid_files_in_old_format", "pid_writes_refused",
                "pid_data_written", "pid_owners_killed", "pid_files_in_directory")
    for live_restarts, events in (([], 450000), (["--live-restarts"], 50000)):
        result = explore("--kind", "node", "--profile", "pid-files", *live_restarts, events=events,
                         counters=() if live_restarts else counters)
        ok(result.returncode == 0 and (has_reached(result, counters) or live_restarts),
           " ".join(["a PID file admits one script however it is written, and data are left alone", *live_restarts]),
           result.stdout)
    result = run(SIM, "--kind", "node", "--profile", "pid-files", "--servers", "3", "--seed", "82")
    ok(result.returncode == 0, "a stat is not stale when another node locks a file whose removal is deferred", result.stdout)
    result = run(SIM, "--kind", "node", "--profile", "pid-files", "--seed", "5183")
    ok(result.returncode == 0, "the fence of an earlier holder does not pass to a script whose write has failed", result.stdout)


def test_manual():
    counters = ("manual_renewed", "manual_renewed_by_token", "manual_expired", "manual_given_back", "manual_forced")
    for live_restarts, events in (([], 150000), (["--live-restarts"], 50000)):
        result = explore("--kind", "node", "--profile", "manual", *live_restarts, events=events,
                         counters=() if live_restarts else counters)
        tried = has_reached(result, counters)
        ok(result.returncode == 0 and (tried or live_restarts),
           " ".join(["manual claims exclude, and last for their time", *live_restarts]), result.stdout)


def test_jobs():
    counters = ("runs_tried_again", "runs_acknowledged", "runs_found_done", "runs_used_up", "runs_given_up",
                "labels_checked", "own_ttls_checked")
    for live_restarts, events in (([], 150000), (["--live-restarts"], 50000)):
        result = explore("--kind", "node", "--profile", "jobs", *live_restarts, events=events,
                         counters=() if live_restarts else counters)
        tried = has_reached(result, counters)
        ok(result.returncode == 0 and (tried or live_restarts),
           " ".join(["jobs do not exceed their attempts, and their records are correct", *live_restarts]), result.stdout)


def test_operator():
    counters = ("members_replaced", "members_expired")
    result = explore("--kind", "node", "--profile", "operator", events=300000, counters=counters)
    ok(result.returncode == 0 and has_reached(result, counters),
       "members are invited, replaced and removed, and ephemeral ones expire", result.stdout)


def test_votes():
    counters = ("stops_completed", "votes_handed_over", "votes_of_absent", "votes_spread", "dead_for_good")
    result = explore("--kind", "node", "--profile", "votes", events=300000, counters=counters)
    ok(result.returncode == 0 and has_reached(result, counters),
       "votes move when nodes stop, die or are away, and between zones", result.stdout)


def test_busy():
    for live_restarts in ([], ["--live-restarts"]):
        result = explore("--kind", "node", "--profile", "busy", *live_restarts, events=150000,
                         counters=["turns_behind_batch"])
        ok(result.returncode == 0 and re.search(r"turns_behind_batch +[1-9]", result.stdout),
           " ".join(["busy nodes send their commands in batches", *live_restarts]), result.stdout)


def test_damage():
    counters = ("writes_damaged", "writes_lost", "writes_misdirected", "summaries_ahead")
    for kind, events in (("raft", 300000), ("node", 250000)):
        result = explore("--kind", kind, "--profile", "damage", events=events, counters=counters)
        tried = has_reached(result, counters)
        ok(result.returncode == 0 and tried, kind + ": no violation when disks lose the ends of their logs",
           result.stdout)


def test_read_leases():
    """mutants.t checks that this profile detects deliberate bugs in read leases."""
    for options, events, counters in (
            ([], 400000, ("reads_by_read_lease", "keyed_read_leases", "leaseholders_passed", "commits_held", "grantors_deposed",
                            "clocks_stopped")),
            (["--kind", "node"], 150000, ("read_leases_checked", "questions_of_changes", "answers_from_behind",
                                           "answers_compared")),
            (["--kind", "node", "--live-restarts"], 60000, ("read_leases_checked", "live_restarts"))):
        result = explore(*options, "--profile", "read-leases", events=events, counters=counters)
        tried = has_reached(result, counters)
        ok(result.returncode == 0 and tried,
           " ".join(["reads by read lease miss nothing, and delay commits by one read lease at most", *options]), result.stdout)


def test_far():
    """Far nodes read by keyed read leases."""
    for profile in "read-leases", "read-leases --live-restarts", "names", "files", "root", "holders", "manual", "jobs", "operator":
        has_learners = profile == "read-leases"
        result = run(SIM, "--kind", "node", "--far", "--profile", *profile.split(), "--seed", "1", "--events", "6000",
                     *(["--runs", "6"] if has_learners else ["--runs", "2", "--servers", "3"]), "--jobs", "2")
        counters = ["write_sets_checked", "keyed_answers_of_voters"] + ["keyed_answers_of_learners"] * has_learners
        ok(result.returncode == 0 and has_reached(result, counters),
           "far nodes give no stale answer: " + profile, result.stdout)


def test_live_restarts():
    """In the profile `calm`, a claim that is lost is a violation."""
    for profile in ([], ["--profile", "calm"]):
        result = explore("--kind", "node", "--live-restarts", *profile, events=100000, counters=["deaths_in_request"])
        ok(result.returncode == 0 and re.search(r"deaths_in_request +[1-9]", result.stdout),
           " ".join(["workers die in their commits, and others take over", *profile]), result.stdout)


test_usage()
test_all_profiles()
test_runs()
test_nodes()
test_root()
test_holders()
test_fences()
test_pid_files()
test_manual()
test_jobs()
test_operator()
test_votes()
test_busy()
test_damage()
test_read_leases()
test_far()
test_live_restarts()
done()
