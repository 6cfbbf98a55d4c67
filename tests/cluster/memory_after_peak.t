#!/usr/bin/python3 -B
"""A node returns the memory of a peak to the kernel (rule C35). The locks that stay are unharmed, even if the worker is
killed or reloaded while it releases its tables, its checkpoint or its fence table."""

import os

import fenced_test as f
import peaks
import supervised_test as s
from cluster_test import t

LOCKS = 6000
WAITERS = 4000
# Where tests/mount/preload/die_at.c kills a worker.
STAGES = {"release_private": "its private tables", "release_image": "its checkpoint", "release_fences": "its fence table"}


def start():
    def environment(number):
        calls = "%s/calls%d" % (t.base(), number)
        os.makedirs(calls, exist_ok=True)
        return dict(t.preload("die_at"), LOCKFS_TEST_CALLS=calls)
    return s.cluster(environment=environment)


def survivors(node, name):
    """Returns a holder of each kind of fence. Started at a peak, they get the highest slots and rows."""
    scripts = {"flock": f.FLOCK, "file.lock": f.LOCKFILE, "run": "$LOCKFS run $F -- $WORK"}
    return [f.Job(node, "%s-%s" % (name, kind), script) for kind, script in scripts.items()]


def are_unharmed(other, jobs):
    listed = other.cat("holders")
    return all(job.state() == "runs" and job.name in listed and ": paused process" not in job.node.log() for job in jobs)


def shrinking():
    cluster = start()
    node, other = cluster.followers()
    before = {each: peaks.pages(each) for each in (node, other)}
    jobs = survivors(node, "first")
    peak = peaks.Peak(node, 4 * LOCKS)
    jobs += survivors(node, "last")
    at_peak = {each: peaks.pages(each) for each in before}
    peak.end()
    peaks.check_shrinks(node, before[node], at_peak[node], "a node shrinks after a peak, although its last locks stay")
    peaks.check_shrinks(other, before[other], at_peak[other], "another node shrinks too")
    t.ok(are_unharmed(other, jobs), "the locks that stay are unharmed")

    before = peaks.pages(node)
    waiters = node.agent()
    waiters.wait_in_threads(node.path(jobs[0].name), WAITERS)
    t.wait_until(lambda: node.cat("waiters").count("\n") == WAITERS, 60)
    jobs += survivors(node, "again")
    at_peak = peaks.pages(node)
    waiters.kill()
    peaks.check_shrinks(node, before, at_peak, "the node shrinks after a peak of waiters", spare=150)
    t.same(s.reload(node), 0, "the node reloads when it has shrunk")
    t.ok(are_unharmed(other, jobs), "the locks of both peaks are unharmed")

    jobs += survivors(node, "reused")
    cluster.isolate(node)
    t.ok(f.reach_state("paused", *(job for job in jobs if not job.name.endswith("lock"))),
         "the fencer finds the holders between erased rows, and those in rows that were erased before")
    cluster.heal()


def restarts(how, suffix):
    """Each node has a peak, and its worker is replaced in another stage. `suffix` tells die_at.c how."""
    cluster = start()
    before, at_peak, jobs, starts = {}, {}, [], {}
    for node, stage, kind in zip(cluster, STAGES, ("flock", "fcntl", "excl")):
        before[node] = peaks.pages(node)
        peak = peaks.Peak(node, LOCKS, kind)
        jobs += survivors(node, stage)
        t.same(s.reload(node), 0, "%s reloads at its peak" % node.name)
        at_peak[node], starts[node] = peaks.pages(node), s.worker_starts(node)
        t.put("%s/%s" % (node.environment["LOCKFS_TEST_CALLS"], stage + suffix), "", t.PLAIN)
        peak.end()
    for node, part in zip(cluster, STAGES.values()):
        t.ok(t.comes_true(lambda: s.worker_starts(node) > starts[node], 60),
             "a new worker takes over from one that is %s while it releases %s" % (how, part))
        t.same(s.reload(node), 0, "%s reloads before it has shrunk" % node.name)
    # The later peaks have filled the rings of the earlier nodes, so less of their private memory can go.
    for node in cluster:
        peaks.check_shrinks(node, before[node], at_peak[node], "%s shrinks under its new worker" % node.name,
                            peaks.PARTS_LEFT._replace(private=0.8))
    t.ok(are_unharmed(cluster.leader(), jobs), "no lock that stays is harmed by these restarts")


def kills():
    restarts("killed", "")


def reloads():
    restarts("reloaded", ".reload")


t.main(lambda: t.separately(shrinking, kills, reloads), limit_s=570)
