#!/usr/bin/python3 -B
"""Tests fencing when the daemon cannot start any process or is frozen, and checks that a late pause is reported."""

import os
import signal

import cluster_test as c
import fenced_test as f
import supervised_test as s
from cluster_test import t


def only_fencer(node):
    return t.wait_until(lambda: len(found := f.fencers(node)) == 1 and found)[0]


def late_pauses(node):
    lines = t.eventually(node.shared_agent().cat, node.path(".lockfs", "metrics")).splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("lockfs_fence_late_total "))


def can_lock(node):
    return node.shared_agent().shell("flock -n %s true" % node.path("probe")).returncode == 0


def lockfs(node, command):
    return node.shared_agent().code_and_output([t.BUILD + "/lockfs", command, node.mount])


def check_without_processes(cluster, node, other, flag):
    c.touch(flag)
    job = f.Job(node, "full")
    cluster.isolate(node)
    f.Job(other, "full")
    t.same(job.state(), "paused", "a holder is paused although its daemon can start no process")
    cluster.heal()
    t.ok(f.reach_state("ended", job), "a holder is killed although its daemon can start no process")
    t.wait_until(lambda: can_lock(node))

    s.send(node, only_fencer(node), signal.SIGKILL)
    t.ok(t.comes_true(lambda: not can_lock(node)), "locks are refused while the fencer cannot be restarted")
    t.ok(t.comes_true(lambda: "the fencer cannot be started" in node.log()), "the log says why locks are refused")
    t.ok(node.shared_agent().shell("set -C; echo $$ >%s" % node.path("job.lock")).returncode != 0, "a lockfile is refused too")
    t.same(node.state()["fencer"], "none", "the status shows that the fencer is missing")
    for command in ("status", "doctor"):
        code, said = lockfs(node, command)
        t.same((code, "cannot start its fencer" in said), (69, True), "`lockfs %s` fails without a fencer, and says why" % command)
    os.unlink(flag)
    t.ok(t.comes_true(lambda: lockfs(node, "status")[0] == 0), "`lockfs status` succeeds again before anybody tries to lock")
    t.ok(t.comes_true(lambda: can_lock(node)), "locks are granted again once the fencer is back")


def check_reload(node):
    old = only_fencer(node)
    t.same(s.reload(node), 0, "the daemon reloads")
    t.ok(t.comes_true(lambda: only_fencer(node) != old), "a reload replaces the idle fencer")


def check_frozen(cluster, node, other, with_fencer):
    """Freezes the daemon, and returns the state of its holder at the time when another node gets the lock."""
    job = f.Job(node, "late" if with_fencer else "frozen")
    frozen = [node.process.number, node.worker()] + [only_fencer(node)] * with_fencer
    for pid in frozen:
        s.send(node, pid, signal.SIGSTOP)
    f.Job(other, job.name)
    state = job.state()
    for pid in frozen:
        s.send(node, pid, signal.SIGCONT)
    t.ok(f.reach_state("ended", job), "the holder of `%s` is killed when its daemon continues" % job.name)
    cluster.wait_ready(node)
    return state


def test():
    flag = t.base() + "/no_processes"
    environment = dict(t.preload("no_processes"), NO_PROCESSES=flag)
    cluster = c.Cluster(environment=lambda number: environment if number == 3 else {}).start()
    other, _, node = cluster.nodes
    check_without_processes(cluster, node, other, flag)
    check_reload(node)
    t.same(check_frozen(cluster, node, other, False), "paused", "a holder is paused while supervisor and worker are frozen")
    t.same(late_pauses(node), 0, "a pause in time is not counted as late")

    t.same(check_frozen(cluster, node, other, True), "runs", "a frozen fencer pauses nobody")
    t.ok(t.comes_true(lambda: late_pauses(node) == 1), "the metric counts the late pause")
    t.ok(t.comes_true(lambda: "TOO LATE" in other.shared_agent().shell("%s/lockfs log %s" % (t.BUILD, other.mount)).stdout),
         "lockfs log shows the late pause on another node")
    t.ok(t.comes_true(lambda: "after the end of its lease" in node.log()), "the daemon logs the late pause")

    job = f.Job(node, "deserted")
    node.kill(spares_fencer=True)
    t.ok(f.reach_state("ended", job), "the fencer kills a holder after supervisor and worker have been killed")
    t.ok(t.comes_true(lambda: not f.fencers(node)), "the fencer exits after its daemon")


t.main(test, limit_s=300)
