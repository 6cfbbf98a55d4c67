#!/usr/bin/python3 -B
"""
The checker of blackbox.t by itself, without daemons. Its search agrees with trying every order, it
allows what a call without an answer may have done and no more, and it says when it gives up.
"""

import itertools
import random

import cluster_test as c
import lockfs_test as t
from blackbox import judge, models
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


def broken(*records, steady=False, **limits):
    description = {"steady": steady, "token_before": 0}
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


def test_giving_up():
    writes = [call("contents", "write", 0, 1, value=str(i)) for i in range(8)]
    history = [*writes, call("contents", "read", 2, 3, seen="never written")]
    rejects("a value that nobody has written", *history)
    t.same(broken(*history, configurations_max=100), {judge.DECIDED}, "a search that gives up is a finding")


def test():
    test_search(random.Random(c.seed()))
    test_files()
    test_locks()
    test_giving_up()


t.main(test)
