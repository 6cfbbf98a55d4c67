#!/usr/bin/python3 -B
"""Clients use locks, files, lockfiles, jobs and backups on real daemons under random faults. All results must be
linearizable, and a lock that is no longer held must become free. blackbox/README.md describes the test and its
environment variables.

Given the directory of a failed round as its argument, it only checks that round's history again.
"""

import collections
import glob
import json
import os
import shutil
import sys
import time

import cluster_test as c
import lockfs_test as t
from blackbox import backups, clients, faults, judge, lasting, lies, machines, models

FAULTS_S = 60 * float(os.environ.get("MINUTES") or 1)
FAULTS = (os.environ.get("FAULTS") or "network,process,members").split(",")
VOTERS = int(os.environ.get("VOTERS") or 3)
ROUND_S = 60
TTL_S = 5
# Clients may run this much longer than their round, while the last faults are undone.
OVERTIME_S = 20
# A round without faults lasts until each client has made this many calls.
STEADY_CALLS = 20
STEADY_MAX_S = 90
LIVE_RESTARTS = 8
OPTIONS = ("--snapshot-log-bytes", "131072")
# With this TTL, a lockfile expires after a minute without heartbeats. Load alone cannot cause such a long gap.
IDLE_TTL_S = 45
WORK = clients.FILE_WORK + clients.LOCK_WORK + clients.LASTING_WORK

now = clients.clock()


class Rounds:
    """Each round has keys of its own, and is judged and removed before the next one begins. So a
    long run needs no more memory than a short one."""

    def __init__(self, fleet, seed):
        self.fleet, self.seed = fleet, seed
        self.token, self.counts, self.granted = 0, collections.Counter(), set()
        self.everywhere = {m.number: m.outside(m.node.mount) for m in fleet.machines}
        self.clients = []
        for work in WORK:
            if work not in clients.ROAMING_WORK:
                self.clients += [(m.node.agent(), {m.number: m.node.mount}, work) for m in fleet.machines]
            if work not in clients.RESIDENT_WORK:
                self.clients.append((t.Agent(), self.everywhere, work))
        self.reader = t.Agent()

    def shell(self, script):
        """Runs the script in the root of a mount until it succeeds, and returns its output. It avoids learners, which
        may not remove the locks of other nodes."""
        machine, tries = self.fleet.may_vote()[0], []
        if not machines.patiently(lambda: tries.append(machine.shell(60, script)) or tries[-1][0] == 0, 60):
            raise RuntimeError("%s: %r" % (script, tries[-1]))
        return tries[-1][1]

    def prepare(self, name, seconds, steady, **more):
        directory = "%s/%s" % (t.base(), name)
        os.mkdir(directory)
        self.shell(clients.preparation(name, seconds))
        began = now()
        plan = dict(name=name, directory=directory, seed=self.seed, steady=steady, began=began,
                    end=began + int(seconds) * clients.SECOND, long_s=0.1 if steady else TTL_S,
                    token_before=self.token, ttl_s=TTL_S, **more)
        with open(directory + "/round.json", "w") as file:
            json.dump(plan, file)
        return plan

    def record(self, plan, injector, is_enough, works):
        """Runs the clients and the faults, and reads all files once more."""
        directory = plan["directory"]
        running = [agent.begin("run_client", number, paths, plan, work)
                   for number, (agent, paths, work) in enumerate(self.clients, 1) if work in works]
        try:
            injector.run(directory, lambda: is_enough(directory) or now() > plan["end"])
            self.fleet.settle()
        finally:
            c.touch(directory + "/stop")
        for agent in running:
            agent.finish(machines.SETTLE_S)
        keys = {(r["model"], key) for r in judge.load(directory)[1] for key in r["keys"]
                if r["model"] in models.FILE_MODELS}
        paths = {m.number: self.everywhere[m.number] for m in self.fleet.members}
        unread = self.reader.begin("read_back", len(self.clients) + 1, paths, plan, sorted(keys)).finish(300)
        if unread:
            raise RuntimeError("%s cannot be read after the faults" % unread[0][1])
        if os.path.exists(directory + "/backup"):
            clients.note_of_operator(directory, "restore", now(), differences=backups.restore(directory + "/backup"))

    def left(self):
        """Returns what is still held. The write brings the node up to date. Claims are counted from `status`, because
        `locks` omits those that this node has already given up."""
        text = self.shell("echo >|files/probe; cat .lockfs/status .lockfs/locks")
        rows = [line.split() for line in text.splitlines()]
        held = {mode: [os.path.join(row[1], row[8])[1:] for row in rows if row[0] == "holder" and row[3] == mode]
                for mode in ("lockfile", "manual")}
        counts = {row[0]: int(row[1]) for row in rows if row[0] in ("claims", "waiters")}
        return dict(held, **counts, boots=[machine.boot for machine in self.fleet.members])

    def await_freeing(self, directory):
        history = lasting.History(*judge.load(directory))
        machines.patiently(
            lambda: not history.overdue(clients.note_of_operator(directory, "left", now(), **self.left())),
            machines.SETTLE_S)

    def check(self, name, description, records):
        findings, counts = judge.judge(description, records)
        t.note("%s, after %d s: %s" % (name, (now() - description["began"]) // clients.SECOND, dict(counts)))
        self.counts += counts
        self.token = max([self.token] + [r["token"] for r in records if "token" in r])
        self.granted |= {(r["node"], r["kind"]) for r in records if "token" in r}
        return all([report(name, findings),
                    t.same(self.fleet.complaints(), [], name + ": no daemon has crashed or given up"),
                    c.check_equal([machine.node for machine in self.fleet.members])])

    def clean_up(self, name):
        left, lockfs = self.left(), t.for_all_users(t.BUILD + "/lockfs")
        held = " ".join(left["lockfile"] + left["manual"])
        # The script may be repeated, and a job may never have run.
        self.shell("for f in %s; do %s break $PWD/$f || true; done; " % (held, lockfs) +
                   "for f in %s.job.*; do echo forget /$f >|.lockfs/jobs || true; done; " % name +
                   "%s; rm -rf files/%s; for f in %s.*; do if test -d $f; then rmdir $f; else rm -f $f; fi; done" %
                   (faults.DROP_BALLAST, name, name))

    def conclude(self, plan, record):
        """Calls record() and judges the round. Returns its history, or None if it has failed."""
        name, directory, history = plan["name"], plan["directory"], None
        try:
            record()
            self.await_freeing(directory)
            loaded = judge.load(directory)
            history = loaded if self.check(name, *loaded) else None
        finally:
            if history is None:
                self.keep(directory, name)
        shutil.rmtree(directory)
        self.clean_up(name)
        return history

    def play(self, name, seconds, injector, is_enough, steady=False, works=WORK):
        plan = self.prepare(name, seconds, steady)
        return self.conclude(plan, lambda: self.record(plan, injector, is_enough, works))

    def idle(self, meanwhile):
        """Each machine takes a lockfile and a manual claim, and one loses power. No client makes a call after that, so
        only the daemons' heartbeats keep the lockfiles alive."""
        plan = self.prepare("idle", 0, steady=True, idle=True)
        victim = self.fleet.members[-1]
        for machine in self.fleet.members:
            machine.node.shared_agent().take_and_keep(machine.number, {machine.number: machine.node.mount}, plan,
                                                      machine is victim)
        # Each election restarts the expiry timer, so give a short TTL to the lockfile that must expire.
        self.shell("echo %d >|.ttl" % TTL_S)
        victim.lose_power()
        victim.get_power()
        self.fleet.settle()
        return self.conclude(plan, meanwhile)

    def keep(self, directory, name):
        kept = "%s/blackbox/%d-%s" % (t.BUILD, self.seed, name)
        shutil.rmtree(kept, ignore_errors=True)
        shutil.copytree(directory, kept)
        for machine in self.fleet.machines:
            t.put("%s/%s.log" % (kept, machine), machine.node.log(), t.PLAIN)
        t.note("the history, the faults and the logs are in " + kept)

    def finish(self, name):
        t.ok(len({node for node, _ in self.granted}) >= 3 and len({kind for _, kind in self.granted}) == 4,
             name + ": locks were granted in every way, and on three nodes or more")
        for agent, _, _ in self.clients:
            agent.kill()
        t.same(self.fleet.stop(), [], name + ": SIGTERM ends all daemons")


def report(name, findings):
    for rule in judge.RULES:
        broken = [finding for finding in findings if finding.rule == rule]
        if not t.ok(not broken, "%s: %s" % (name, rule)):
            t.note("\n".join(["%d findings" % len(broken), *map(judge.describe, broken[:3])]))
    return not findings


def check_lies(description, records):
    for lie, model, rules in lies.LIES:
        histories = lies.falsified(records, lie, model)[:3]
        noticed = [{finding.rule for finding in judge.judge(description, false)[0]} for false in histories]
        if not t.ok(noticed and all(found >= set(rules) for found in noticed),
                    "a falsified history is rejected: " + lie.__name__.replace("_", " ")):
            t.note("noticed in each history: %r" % noticed)


def all_have_called(directory):
    journals = glob.glob(directory + "/client*.jsonl")
    return journals and all(t.cat(path).count("\n") >= STEADY_CALLS for path in journals)


def steady(seed, meanwhile):
    """Runs the rounds in which no call may fail. The timeouts are too long to be reached even on a busy machine."""
    fleet = machines.Fleet(3, 0, ("--ttl", "1h"), (*OPTIONS, "--op-timeout", "120s"))
    rounds = Rounds(fleet, seed)
    calm = rounds.play("calm", STEADY_MAX_S, faults.Faults(fleet, [], seed, 0), all_have_called, steady=True)
    if calm:
        check_lies(*calm)
    live_restarts = faults.Faults(fleet, ["live_restarts"], seed, 0.5)
    rounds.play("live_restarts", STEADY_MAX_S, live_restarts, lambda _: live_restarts.counts.total() >= LIVE_RESTARTS, steady=True)
    rounds.shell("for f in .ttl files/.ttl; do echo %d >|$f; done" % IDLE_TTL_S)
    drain = faults.Faults(fleet, ["drain"], seed, 0.5)
    # With fencing, the clients' lockfiles without a PID would stay, and would not delay the removal.
    rounds.shell("echo off >|files/.fence")
    rounds.play("removal", STEADY_MAX_S, drain, lambda directory: "begin" in t.cat(directory + "/faults.log"),
                works=["lockfiles"])
    rounds.shell("echo on >|files/.fence")
    rounds.idle(meanwhile)
    rounds.finish("without faults")


def stormy(seed):
    unfenced = t.unfenced("the clients record what their calls return after a loss; see fenced_scripts")
    fleet = machines.Fleet(VOTERS, 2, ("--ttl", str(TTL_S), *unfenced), (*OPTIONS, "--op-timeout", "2"))
    rounds, injector = Rounds(fleet, seed), faults.Faults(fleet, FAULTS, seed, TTL_S)
    end, number = time.monotonic() + FAULTS_S, 0
    while time.monotonic() < end:
        number += 1
        seconds = min(ROUND_S, FAULTS_S)
        round_ends = time.monotonic() + seconds
        rounds.play("round%d" % number, seconds + OVERTIME_S, injector,
                    lambda _, at=round_ends: time.monotonic() > at)
    t.note("in %d rounds: %s" % (number, dict(rounds.counts)))
    t.note("%d faults: %s" % (injector.counts.total(), dict(sorted(injector.counts.items()))))
    t.ok(injector.counts, "faults were injected")
    rounds.finish("with faults")


def test():
    if sys.argv[1:]:
        report(sys.argv[1], judge.judge(*judge.load(sys.argv[1]))[0])
        return
    seed = c.seed()
    steady(seed, meanwhile=lambda: stormy(seed))


t.main(test, limit_s=900 + FAULTS_S, old=62)
