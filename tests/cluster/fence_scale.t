#!/usr/bin/python3 -B
"""On a busy node that holds as many locks as it can, every holder is paused before its lock passes on.
busy_node.py describes the scenario, and the variables that change its size."""

import collections
import re

import busy_node as b
from cluster_test import t

# A node refuses no lock before it holds this many.
LOCKS_MIN = 65534
# With the defaults, a lease ends this long before the TTL, after which any lock can pass on.
DRIFT_MS = 500


def all_become(busy, holders, state, label):
    t.comes_true(lambda: set(busy.states(holders)) == {state}, 60)
    t.same(dict(busy.states(holders)), {state: len(b.pids_of(holders))}, label)


def check(shape, busy):
    refusals = collections.Counter("%s %s" % (holder.kind, holder.refusal) for holder in busy.holders if holder.refusal)
    t.note("%s: %d holders have %d locks; refused: %s" % (shape, len(busy.holders), busy.locks(), dict(refusals)))
    t.ok(busy.locks() >= (b.LOCKS or LOCKS_MIN), "%s: the node grants %d locks" % (shape, b.LOCKS or LOCKS_MIN))
    all_become(busy, busy.holders, "runs", "%s: all holders run before the cut" % shape)

    for name, timing in busy.cut_off().items():
        t.note("%s, %s: last pause after %.2f s, first grant after %.2f s, margin %.2f s, %d processes not paused" %
               (shape, name, *timing))
        if not t.ok(timing.margin_s > 0, "%s: all holders of %s and their children are paused before the first grant" %
                    (shape, name)):
            for kind in b.CLASSES[name]:
                t.note("%s: %s" % (kind, dict(busy.states(holder for holder in busy.holders if holder.kind == kind))))
    all_become(busy, busy.crowd, "runs", "%s: processes without a lock are not paused" % shape)

    # Lockfiles and claims by O_EXCL expire even if nobody wants them (rules C3 and C21).
    lost = {*busy.wanted, *(holder for holder in busy.holders if holder.kind in ("excl", "lockfile"))}
    busy.cluster.heal()
    all_become(busy, lost, "ended", "%s: holders that have lost a lock are killed with their children" % shape)
    all_become(busy, set(busy.holders) - lost, "runs", "%s: holders that have kept their locks resume" % shape)
    all_become(busy, busy.crowd, "runs", "%s: processes without a lock are not killed" % shape)

    # The wanted locks need not have been the first to expire.
    late_ms = max(map(int, re.findall(r"stopped (\d+) ms after the end of its lease", busy.node.log())), default=0)
    t.note("%s: the latest pause came %d ms after its lease" % (shape, late_ms))
    t.ok(late_ms < DRIFT_MS, "%s: no holder is paused after its TTL" % shape)


t.main(lambda: b.for_each_shape(check), limit_s=540)
