#!/usr/bin/python3 -B
"""A break and a stop kill the jobs of lockfiles first, and the other lockfiles of a killed job go too."""

import shutil
import signal
import sys

import cluster_test as c
import fenced_test as f
from cluster_test import t

PRESUMED = ("mkdir $F", "ln $F.tmp $F", "ln -s mine $F", "(set -C; : >$F)", "lockfile $F", "dotlockfile $F",
            "lockfile-create -l $F")


def break_lock(node, name, options=""):
    return node.eye().shell("%s/lockfs break %s %s" % (t.BUILD, options, node.path(name)))


def exists(node, name):
    return name in ("files/" + found for found in node.ls("files"))


def check_break(node, other):
    job = f.Job(node, "files/a.lock", "mkdir $F.lck; set -C; echo $$ >$F.pid; " + f.LOCKFILE, uid=65534)
    t.same((break_lock(other, job.name).returncode, exists(other, job.name)), (0, False),
           "lockfs break returns when the lockfile is gone")
    t.ok(f.become("ended", job), "a break kills the job of a signed lockfile")
    t.ok(t.comes_true(lambda: not other.ls("files")), "the other lockfiles of the killed job go too")
    log = other.eye().shell("%s/lockfs log %s" % (t.BUILD, other.mount)).stdout
    t.ok("its job was killed" in log, "lockfs log says why those have gone")


def check_presumed(node, other):
    node.put("fence all\n", ".lockfs", "settings")
    for number, maker in enumerate(PRESUMED):
        if maker[0] == "(" or shutil.which(maker.split()[0]):
            job = f.Job(node, "files/%d.lock" % number, "touch $F.tmp; %s && $WORK; true" % maker)
            break_lock(other, job.name)
            t.ok(f.become("ended", job), "with fence all, a break kills the script of `%s`" % maker)
    program = sys.executable + " -Sc 'import os, time; os.mkdir(os.environ[\"F\"]); time.sleep(600)'"
    for number, holder in enumerate((program, "sh -c 'set -C; echo $$ >$F; sleep 600'", "sh -c 'mkdir $F; sleep 600'")):
        caller = f.Job(node, "files/called-%d.lock" % number, holder + " & $WORK; true")
        t.wait_until(lambda: exists(other, caller.name))
        t.same((break_lock(other, caller.name).returncode, caller.state()), (0, "runs"),
               "the script that has called holder %d is spared" % number)


def check_silent(cluster, node, other):
    job = f.Job(node, "files/silent.lock", f.LOCKFILE)
    cluster.isolate(node)
    result = break_lock(other, job.name, "-w 0.2")
    t.ok(result.returncode == 75 and "has not confirmed" in result.stderr and exists(other, job.name),
         "the lockfile of a silent machine outlasts a break")
    t.same((break_lock(other, job.name, "--dead").returncode, exists(other, job.name)), (0, False),
           "--dead removes that lockfile")
    cluster.heal()
    t.ok(f.become("ended", job), "the job is killed when its machine is back")


def check_stop(node, other):
    job = f.Job(node, "files/stop.lock", f.LOCKFILE)
    node.process.send_signal(signal.SIGTERM)
    node.wait()
    t.ok(f.become("ended", job) and not exists(other, job.name), "a stop kills the job, and frees its lockfile")


def check_stop_without_majority(cluster, stopped, node):
    jobs = [f.Job(node, "files/last.lock", f.LOCKFILE),
            f.Job(node, "files/last", "exec 9>$F; flock 9; mkdir $F.lck; $WORK; true")]
    for each in (stopped, node):
        each.process.send_signal(signal.SIGTERM)
        each.wait()
    t.ok(f.become("ended", *jobs), "a stop without a majority kills the jobs")
    cluster.start(stopped, node)
    t.ok(t.comes_true(lambda: not exists(node, "files/last.lock") and not exists(node, "files/last.lck")),
         "the next daemon frees the lockfiles of those jobs")


def test():
    cluster = f.cluster("--drain-timeout", "0.5", *c.QUICK[2:])
    other = cluster.leader()
    node = cluster.others(other)[0]
    check_break(node, other)
    check_presumed(node, other)
    check_silent(cluster, node, other)
    check_stop(node, other)
    check_stop_without_majority(cluster, cluster.others(other)[1], other)


t.main(test)
