#!/usr/bin/python3 -B
"""Tests the linearizability checker of blackbox.t without daemons. Its search must agree with trying every order,
allow exactly the effects that an unanswered call may have had, and report when it gives up.
"""

import functools
import itertools
import random

import cluster_test as c
import lockfs_test as t
from blackbox import judge, lasting, models
from blackbox.search import NEVER, Verdict, search

CASES = 1500


def by_every_order(operations, first):
    def is_legal(order):
        state = first
        for at, operation in enumerate(order):
            state = operation.step(state)
            if state is None or any(later.t1 < operation.t0 for later in order[at:]):
                return False
        return True
    optional = [one for one in operations if one.t1 == NEVER]
    required = [one for one in operations if one.t1 != NEVER]
    return any(is_legal(order) for count in range(len(optional) + 1)
               for chosen in itertools.combinations(optional, count)
               for order in itertools.permutations(required + list(chosen)))


def call(model, op, t0, t1, result="ok", node=1, **more):
    return dict(model=model, keys=["key"], op=op, t0=t0, t1=t1, result=result, node=node, client=node, **more)


def random_call(rng):
    op, t0 = rng.choice(["symlink", "symlink", "readlink", "unlink", "rename"]), rng.randrange(8)
    result = rng.choice(["ok", "ok", "EEXIST" if op == "symlink" else "ENOENT", "ETIMEDOUT"])
    name, to = rng.sample("ab", 2)
    return call("names", op, t0, t0 + rng.randrange(5), result, name=name, to=to, value=rng.choice("xy"),
                seen=rng.choice("xy"))


def test_search(rng):
    verdicts, wrong = [], []
    while len(verdicts) < CASES:
        records = [random_call(rng) for _ in range(rng.randint(2, 5))]
        operations, first = models.names(records)
        if len(operations) <= 5:
            verdicts.append(by_every_order(operations, first))
            if search(operations, first)[0] != (Verdict.LINEARIZABLE if verdicts[-1] else Verdict.NOT_LINEARIZABLE):
                wrong.append(records)
    t.same(wrong[:1], [], "the search agrees with trying every order")
    t.ok(CASES / 5 < sum(verdicts) < CASES * 4 / 5, "many random histories are legal, and many are not")


def broken(*records, steady=False, idle=False, **limits):
    description = {"steady": steady, "token_before": 0, "ttl_s": 5, "idle": idle}
    return {finding.rule for finding in judge.judge(description, sorted(records, key=lambda r: r["t0"]), **limits)[0]}


def accepts(name, *records, **named):
    t.same(broken(*records, **named), set(), "accepted: " + name)


def rejects(name, *records, rule=judge.LINEARIZABLE, **named):
    t.same(broken(*records, **named), {rule}, "rejected: " + name)


def test_files():
    def read(t0, seen):
        return call("contents", "read", t0, t0 + 1, seen=seen)
    unknown = call("contents", "write", 10, 11, "ETIMEDOUT", value="x")
    accepts("a write that timed out has no effect", unknown, read(20, ""))
    accepts("a write that timed out takes effect later", unknown, read(20, ""), read(30, "x"))
    rejects("a write that timed out comes and goes", unknown, read(20, "x"), read(30, ""))
    rejects("a write is read before it was made", read(0, "x"), unknown)
    rejects("a write without an answer overwrites a later holder's",
            call("contents", "swap", 0, 1, "ESTALE", value="x", old=""),
            call("contents", "swap", 2, 3, value="y", old=""), read(4, "x"))

    def listed(t0, *seen):
        return call("names", "list", t0, t0 + 1, seen=list(seen))
    link = call("names", "symlink", 0, 1, name="a", value="x")
    accepts("a symlink that timed out is undone", dict(link, result="ETIMEDOUT"), listed(2, "a"), listed(4))
    rejects("a symlink that succeeded is undone", link, listed(2, "a"), listed(4))


def hold(t0, result, node, mode="ex", **more):
    return call("lock", "hold", t0, t0 + 1, result, node, kind="flock", mode=mode, waits=False, limit=1, mount=1,
                t2=t0 + 3, **more)


def claim(t0, token, node, release="unlock", **more):
    return hold(t0, "ok", node, token=token, valid=t0 + 2, promised=t0 + 100, release=release, released="ok", **more)


def test_locks():
    def elsewhere(t0, token):
        return dict(claim(t0, token, 1), keys=["other"])
    timed_out = hold(0, "ETIMEDOUT", 1)
    accepts("a request that timed out keeps others out", timed_out, elsewhere(10, 1), hold(20, "EAGAIN", 2))
    rejects("a request that timed out keeps others out after a later grant",
            timed_out, elsewhere(10, 1), claim(20, 2, 1), elsewhere(30, 3), hold(40, "EAGAIN", 2))
    accepts("a lost claim keeps others out", claim(0, 1, 1, lost="ESTALE"), elsewhere(10, 2), hold(20, "EAGAIN", 2))
    rejects("an unlocked claim keeps others out", claim(0, 1, 1), hold(5, "EAGAIN", 2), steady=True)
    accepts("an unlock takes effect late under faults", claim(0, 1, 1), hold(5, "EAGAIN", 2), elsewhere(10, 2))
    rejects("an unlock takes effect after a later grant", claim(0, 1, 1), elsewhere(10, 2), hold(20, "EAGAIN", 2))
    closed = claim(0, 1, 1, "close")
    accepts("a closed claim is gone for its own node first",
            closed, call("lock", "stat", 5, 6, "ENOENT", 1), hold(10, "EAGAIN", 2), steady=True)
    rejects("a closed claim keeps its own node out", closed, hold(10, "EAGAIN", 1), steady=True)
    rejects("a closed claim comes back", closed, call("lock", "stat", 5, 6, "ENOENT", 3), hold(10, "EAGAIN", 2))
    accepts("two shared claims", claim(0, 1, 1, mode="sh"), claim(0, 2, 2, mode="sh"))
    rejects("a claim is lost without a fault", claim(0, 1, 1, lost="ESTALE"), rule=judge.NO_FAILURES, steady=True)


def at(second, model, op, result="ok", node=1, seconds=0.1, **more):
    return call(model, op, second * lasting.SECOND, (second + seconds) * lasting.SECOND, result, node,
                holder=node, boot=node) | more


def lockfile(second, op, *args, **more):
    return at(second, "lockfile", op, *args, **more)


def pulse(second, *args, **more):
    return lockfile(second, "pulse", *args, keys=["pulse"], **more)


def by_hand(second, ms, *args, **more):
    return at(second, "manual", "take", *args, ms=ms, **more)


def left(second, **more):
    return at(second, "operator", "left", keys=[], lockfile=[], manual=[], claims=0, waiters=0, boots=[1]) | more


def backup(second, **more):
    return at(second, "backup", "backup", seconds=5, keys=[], files={}, manual=[], last_token=0) | more


def test_lockfiles():
    wrong = functools.partial(rejects, rule=lasting.LOCKFILES)
    take, rival = lockfile(0, "take"), lockfile(30, "take", node=2)
    wrong("two machines make one lockfile at once", take, lockfile(0, "take", node=2))
    wrong("a lockfile expires early", take, lockfile(19, "take", node=2))
    accepts("the lockfile of an unreachable machine expires", take, pulse(15, "ETIMEDOUT"), rival)
    wrong("the lockfile of a living machine expires", take, pulse(15), rival)
    accepts("a sign of life is answered too late", take, pulse(15, seconds=6), rival)
    accepts("a lockfile expires after a reboot", take, pulse(15, boot=3), rival)
    accepts("a removal that timed out takes effect", take, pulse(15), lockfile(16, "release", "ETIMEDOUT"), rival)
    accepts("a slow call gets a lockfile after its removal",
            take, lockfile(1, "take", node=2, seconds=3), lockfile(2, "release"))
    wrong("another machine removes a lockfile", take, lockfile(1, "release", node=2))
    wrong("the creator of a lockfile does not find it", take, lockfile(1, "release", "ENOENT"))
    wrong("an idle machine loses its lockfile", take, left(100), idle=True)
    accepts("an idle machine dies and loses its lockfile", take, left(100, boots=[]), idle=True)


def test_manual_claims():
    wrong = functools.partial(rejects, rule=lasting.MANUAL)
    wrong("a manual claim ends early", by_hand(0, 3000), by_hand(2, 3000, node=2))
    accepts("a manual claim ends in time", by_hand(0, 3000), by_hand(3, 3000, node=2))
    accepts("a manual claim has ended before its answer", by_hand(0, 1000, seconds=3), by_hand(2, 3000, node=2))
    accepts("a manual claim is released", by_hand(0, 0), at(1, "manual", "release"), by_hand(2, 0, node=2))
    wrong("a manual claim ends with its machine", by_hand(0, 0), left(100, boots=[]))
    wrong("a backup lacks a manual claim", by_hand(0, 0), backup(1))


def test_freeing():
    wrong = functools.partial(rejects, rule=lasting.FREED)
    wrong("a closed claim stays", left(200, claims=1))
    wrong("a waiter stays", left(200, waiters=1))
    accepts("a closed claim becomes free late", left(100, claims=1), left(200))
    take, stays = lockfile(0, "take"), left(200, lockfile=["key"])
    accepts("the lockfile of a living machine stays", take, stays)
    wrong("the lockfile of a dead machine stays", take, lockfile(1, "take", "EEXIST", 2), dict(stays, boots=[2]))
    wrong("a removed lockfile stays", take, lockfile(1, "release"), stays)
    stays = left(200, manual=["key"], claims=1)
    accepts("a manual claim stays although its call timed out", by_hand(0, 0, "ETIMEDOUT"), stays)
    wrong("a manual claim outlasts its time", by_hand(0, 3000), stays)


def test_removals():
    removal = at(2, "operator", "drain", seconds=2, keys=[], leads_since=lasting.SECOND / 2)
    take, alive = lockfile(0, "take"), [pulse(1), pulse(2), pulse(3)]
    rejects("a living member is removed with its lockfile", take, *alive, removal, rule=lasting.REMOVALS)
    accepts("a member is removed after its lockfile", take, *alive, lockfile(3.5, "release"), removal)
    accepts("a member that may have been silent is removed with its lockfile", take, pulse(1), pulse(3), removal)


def test_jobs():
    def begin(second, result="ok"):
        return at(second, "job", "begin", result)

    def end(second, status, result="ok"):
        return at(second, "job", "end", result, status=status)
    wrong = functools.partial(rejects, rule=lasting.JOBS)
    accepts("a job uses up its attempts", begin(0), end(1, 1), begin(2), begin(3, "ECANCELED"))
    wrong("a job has one attempt too many", begin(0), begin(1), begin(2))
    wrong("a job runs after its success", begin(0), end(1, 0), begin(2))
    unknown = [begin(0), end(1, 0, "ETIMEDOUT")]
    accepts("a job runs after a success that timed out", *unknown, begin(2))
    wrong("a job runs after it was reported as done", *unknown, begin(2, "EALREADY"), begin(3))
    wrong("a job that has failed counts as done", begin(0), end(1, 1), begin(2, "EALREADY"))
    wrong("a job is refused its second attempt", begin(0), begin(1, "ECANCELED"))
    accepts("a beginning without an answer costs an attempt", begin(0), begin(1, "ENOTCONN"), begin(2, "ECANCELED"))


def test_backups():
    wrong = functools.partial(rejects, rule=lasting.BACKUPS)
    first = at(1, "contents", "append", keys=["first"], value="x")
    last = at(2, "contents", "append", keys=["last"], value="y")
    accepts("a backup has only the earlier of two changes", first, last, backup(0, files={"first": "x"}))
    torn = backup(0, files={"last": "y"})
    wrong("a backup has only the later of two changes", first, last, torn)
    accepts("a backup lacks a change that timed out", dict(first, result="ETIMEDOUT"), last, torn)
    wrong("a backup lacks what was written before it began", first, backup(2))
    wrong("a backup lacks an earlier token", claim(0, 1, 1), backup(2))
    wrong("a backup has a lockfile", lockfile(0, "take"), backup(1, files={"key": ""}))
    rejects("a restore loses a file", at(0, "operator", "restore", keys=[], differences=["file /a"]),
            rule=lasting.RESTORES)


def test_giving_up():
    writes = [call("contents", "write", 0, 1, value=str(i)) for i in range(8)]
    history = [*writes, call("contents", "read", 2, 3, seen="never written")]
    rejects("a value that nobody has written", *history)
    t.same(broken(*history, configurations_max=100), {judge.DECIDED}, "a search that gives up is a finding")


def test():
    test_search(random.Random(c.seed()))
    test_files()
    test_locks()
    test_lockfiles()
    test_manual_claims()
    test_freeing()
    test_removals()
    test_jobs()
    test_backups()
    test_giving_up()


t.main_without_daemons(test)
