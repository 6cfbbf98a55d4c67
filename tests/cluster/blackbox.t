#!/usr/bin/python3 -B
"""
Clients use locks and files on real daemons with their supervisors, under random faults, and all that
they are told is linearizable. blackbox/README.md describes the test, and its environment variables.

With the directory of a round that has failed as its argument, it judges that round again.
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
from blackbox import clients, faults, judge, lies, machines

FAULTS_S = 60 * float(os.environ.get("MINUTES") or 1)
FAULTS = (os.environ.get("FAULTS") or "network,process,members").split(",")
VOTERS = int(os.environ.get("VOTERS") or 3)
ROUND_S = 60
TTL_S = 5
# Clients go on for at most so long after the time of a round, while the last faults are undone.
OVERTIME_S = 20
# A round without faults lasts until each client has made so many calls.
STEADY_CALLS = 20
STEADY_MAX_S = 90
TAKEOVERS = 8
OPTIONS = ("--snapshot-log-bytes", "131072")


class Rounds:
    """Each round has keys of its own, and is judged and removed before the next one begins. So a
    long run needs no more memory than a short one."""

    def __init__(self, fleet, seed, steady):
        self.fleet, self.seed, self.steady = fleet, seed, steady
        self.token, self.counts, self.granted = 0, collections.Counter(), set()
        self.everywhere = {m.number: m.outside(m.node.mount) for m in fleet.machines}
        self.clients = []
        for work in clients.FILE_WORK + clients.LOCK_WORK:
            self.clients += [(m.node.agent(), {m.number: m.node.mount}, work) for m in fleet.machines]
            if work not in clients.RESIDENT_WORK:
                self.clients.append((t.Agent(), self.everywhere, work))
        self.reader = t.Agent()

    def shell(self, script):
        """Runs the script in the root of a mount, again and again until it succeeds."""
        machine = self.fleet.members[0]
        if not machines.patiently(lambda: machine.shell(60, script)[0] == 0, 60):
            raise RuntimeError("%s: %r" % (script, machine.shell(60, script)))

    def record(self, directory, name, seconds, injector, is_enough):
        """Runs the clients and the faults, and reads all files once more."""
        made = clients.directories(name, seconds)
        self.shell("for d in %s; do test -d $d || mkdir $d; done; " % " ".join(made) +
                   "".join("echo %s >|%s/.limit; " % (limit, path) for path, limit in made.items() if limit))
        began = clients.clock()()
        plan = dict(name=name, directory=directory, seed=self.seed, steady=self.steady, began=began,
                    end=began + int(seconds) * clients.SECOND, long_s=0.1 if self.steady else TTL_S,
                    token_before=self.token)
        with open(directory + "/round.json", "w") as file:
            json.dump(plan, file)
        for number, (agent, paths, work) in enumerate(self.clients, 1):
            agent.begin("run_client", number, paths, plan, work)
        try:
            injector.run(directory + "/faults.log", lambda: is_enough(directory) or clients.clock()() > plan["end"])
            self.fleet.settle()
        finally:
            c.touch(directory + "/stop")
        for agent, _, _ in self.clients:
            agent.finish(machines.SETTLE_S)
        keys = {(r["model"], key) for r in judge.load(directory)[1] for key in r["keys"] if r["model"] != "lock"}
        paths = {m.number: self.everywhere[m.number] for m in self.fleet.members}
        unread = self.reader.begin("read_back", len(self.clients) + 1, paths, plan, sorted(keys)).finish(300)
        if unread:
            raise RuntimeError("%s cannot be read after the faults" % unread[0][1])

    def check(self, name, description, records):
        findings, counts = judge.judge(description, records)
        t.note("%s: %s" % (name, dict(counts)))
        self.counts += counts
        self.token = max([self.token] + [r["token"] for r in records if "token" in r])
        self.granted |= {(r["node"], r["kind"]) for r in records if "token" in r}
        held = [report(name, findings),
                t.same(self.fleet.complaints(), [], name + ": no daemon has crashed or given up")]
        nodes = [machine.node for machine in self.fleet.members]

        def left():
            return {what: count for what in ("claims", "waiters") if (count := nodes[0].state()[what]) != "0"}
        machines.patiently(lambda: not left(), machines.SETTLE_S)
        held.append(t.same(left(), {}, name + ": no claim and no waiter is left"))
        held.append(c.check_equal(nodes))
        return all(held)

    def play(self, name, seconds, injector, is_enough):
        """Returns the history of a round, or None if the round has failed."""
        directory = "%s/%s" % (t.base(), name)
        os.mkdir(directory)
        history = None
        try:
            self.record(directory, name, seconds, injector, is_enough)
            loaded = judge.load(directory)
            history = loaded if self.check(name, *loaded) else None
        finally:
            if history is None:
                self.keep(directory, name)
        shutil.rmtree(directory)
        self.shell("%s; rm -rf files/%s; for f in %s.*; do if test -d $f; then rmdir $f; else rm -f $f; fi; done" %
                   (faults.DROP_BALLAST, name, name))
        return history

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


def steady(seed):
    """Nothing may fail here, so no timeout is short enough for a busy machine to reach it."""
    fleet = machines.Fleet(3, 0, ("--ttl", "120s"), (*OPTIONS, "--op-timeout", "120s"))
    rounds = Rounds(fleet, seed, steady=True)
    calm = rounds.play("calm", STEADY_MAX_S, faults.Faults(fleet, [], seed, 0), all_have_called)
    takeovers = faults.Faults(fleet, ["takeovers"], seed, 0.5)
    rounds.play("takeovers", STEADY_MAX_S, takeovers, lambda _: takeovers.counts.total() >= TAKEOVERS)
    rounds.finish("without faults")
    if calm:
        check_lies(*calm)


def stormy(seed):
    fleet = machines.Fleet(VOTERS, 2, ("--ttl", str(TTL_S)), (*OPTIONS, "--op-timeout", "2"))
    rounds, injector = Rounds(fleet, seed, steady=False), faults.Faults(fleet, FAULTS, seed, TTL_S)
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
    steady(seed)
    stormy(seed)


t.main(test, limit_s=900 + FAULTS_S, old=62)
