#!/usr/bin/python3 -B
"""At a break, a cut and a stop, jobs are stopped before the next holder begins, and bystanders are not."""

import signal
import time

import cluster_test as c
import fenced_test as f
from cluster_test import t

USER = 65534
OPTIONS = ("--ttl", str(4 * t.SLOW), *c.QUICK[2:])
# After PTRACE_TRACEME, no other process can trace this one.
TRACED = """flock $F python3 -c 'import ctypes, sys; ctypes.CDLL(None).ptrace(0, 0, 0, 0); exec(open(sys.argv[-1]).read())' $WORK"""
# The process leaves its lock to a child. Then one of the two works.
HANDS_ON = """python3 -c 'import fcntl, os, sys, time, _thread
def lock():
    file = open(os.environ["F"], "a+")
    fcntl.%s
    return file
held = lock()
if os.fork():
    held.close()
    %s
else:
    %s
exec(open(sys.argv[-1]).read())' $WORK"""
WAITS_AGAIN = HANDS_ON % ("flock(file, fcntl.LOCK_EX)", "_thread.start_new_thread(lock, ())", "time.sleep(600)")
INHERITS_OFD = HANDS_ON % ("fcntl(file, fcntl.F_OFD_SETLK, bytes(32))", "time.sleep(600)", "pass")


def is_stopped_before(job, node):
    """Waits for the job's lock on another node."""
    node.agent().flock_file(node.path(job.name), t.EXCLUSIVE)
    return job.state() != "runs"


def check_break(node, other):
    job = f.Job(node, "broken")
    waiter = other.agent().begin("flock_file", other.path(job.name), t.EXCLUSIVE)
    other.agent().begin("shell", "%s/lockfs break %s" % (t.BUILD, other.path(job.name)))
    waiter.finish()
    granted = time.monotonic()
    t.ok(f.become("ended", job) and job.worked_at() < granted, "a break kills the job before the waiter gets the lock")
    t.ok(job.is_reported("killed", "broken"), "the journal names the process, the lock and the break")


def make_bystanders(node):
    as_user = "setpriv --reuid %d " % USER
    node.eye().make_unlimited(node.path("users"))
    node.eye().chown(node.path("users"), USER, USER)
    return {
        "the calling script": f.Job(node, "called", "flock $F sleep 600 & exec $WORK"),
        "a waiter's script": f.Job(node, "flock", "exec 9>>$F; flock 9 & exec $WORK"),
        "a former holder that waits again": f.Job(node, "again", WAITS_AGAIN),
        "a script that has unlocked": f.Job(node, "unlocked", "exec 9>>$F; flock 9; flock -u 9; $WORK"),
        "root's child of a user's holder": f.Job(node, "files/rights", "$WORK & exec " + as_user + "flock $F sleep 600"),
        "root's job in a user's lock": f.Job(node, "users/job"),
    }


def check_cut(cluster):
    node, learner = cluster.leader(), cluster.nodes[3]
    other = cluster.others(node)[0]
    jobs = [f.Job(node, "flock"), f.Job(node, "files/of-user", uid=USER), f.Job(learner, "on-learner"),
            f.Job(node, "orphan", "exec 9>>$F; flock 9; setsid $WORK &")]
    heir = f.Job(node, "files/ofd", INHERITS_OFD)
    traced = f.Job(node, "traced", TRACED)
    bystanders = make_bystanders(node)
    terminal = "SHELL=/bin/sh script -qc 'bash --norc -i' /dev/null"
    typed = f.Job(node, "typed", "(echo 'echo $$ >$N.shell; exec 9>>$F; flock 9; $WORK'; sleep 600) | " + terminal)
    shell = int(t.cat(typed.notes + ".shell"))
    cluster.isolate(node)
    cluster.isolate(learner)
    for job in jobs:
        t.ok(is_stopped_before(job, other), "%s: the job is paused before another node gets the lock" % job.name)
    t.ok(jobs[0].is_reported("paused"), "the journal names the paused process and its lock")
    t.ok(f.become("ended", traced) and traced.is_reported("killed", "ptrace"), "a job that cannot be paused is killed")
    t.ok(f.become("paused", heir), "a child that has inherited an OFD lock is paused")
    during = {name: job.state() for name, job in bystanders.items()}
    worked = [job.worked_at() for job in jobs]
    cluster.heal()
    t.ok(f.become("ended", *jobs), "jobs whose locks are gone are killed after the cut")
    t.same([job.worked_at() for job in jobs], worked, "no job works between its pause and its end")
    for name, job in bystanders.items():
        t.same((during[name], job.state()), ("runs", "runs"), "%s is neither paused nor killed" % name)
    t.same(f.state(node, shell), "runs", "an interactive shell that has held a lock is left alone")
    t.ok(t.comes_true(lambda: not any(map(f.fencers, cluster))), "no fencer runs without a fault")


def check_removal(cluster, node):
    jobs = [f.Job(node, "removed"), f.Job(node, "removed.lock", f.LOCKFILE)]
    t.note(cluster.leader().member("remove", "--force", node.name)[1])
    t.ok(f.become("ended", *jobs), "the jobs of a member that is removed are killed")
    node.wait()


def check_stop(cluster):
    other, node = cluster.nodes[1:3]
    learner = cluster.nodes[3]
    job, hurried = f.Job(node, "stopped"), f.Job(learner, "hurried")
    node.process.terminate()
    learner.process.terminate()
    learner.says("stopping")
    learner.process.send_signal(signal.SIGTERM)
    other.agent().flock_file(other.path(job.name), t.EXCLUSIVE)
    granted = time.monotonic()
    t.ok(f.become("ended", job) and job.worked_at() < granted, "a stop kills the job before it frees the lock")
    t.ok(f.become("ended", hurried) and hurried.is_reported("killed", "stopped"), "a second SIGTERM kills the job")
    t.same([node.wait(), learner.wait()], [0, 0], "both daemons exit with 0")


def test():
    cluster = f.cluster(*OPTIONS, learners=2)
    check_break(*cluster.nodes[:2])
    check_cut(cluster)
    check_removal(cluster.wait_ready(), cluster.nodes[4])
    check_stop(cluster)


t.main(test)
