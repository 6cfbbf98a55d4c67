#!/usr/bin/python3 -B
"""Fencing stops the process trees that have lost a lock or lockfile, and no others. Real scripts lose their locks
through `lockfs break`, a partition, or a stop of the daemon. The test also checks that `lockfs status` shows in advance
which processes would be stopped."""

import json
import os
import re
import shutil
import signal
import sys
import time

import cluster_test as c
import fenced_test as f
from cluster_test import t

LOCKFS = t.BUILD + "/lockfs"
NOBODY = 65534
FCNTL = """python3 -c 'import fcntl, os
file = open(os.environ["F"], "w")
fcntl.lockf(file, fcntl.LOCK_EX)
os.system(os.environ["WORK"])'"""
# Takes more claims than fit into one page of the daemon's reply.
MANY = """python3 -c 'import fcntl, os
files = [open(os.environ["F"], "w") for _ in range(300)]
[fcntl.flock(file, fcntl.LOCK_SH) for file in files]
os.system(os.environ["WORK"])'"""

USER = 65534
OPTIONS = ("--ttl", str(4 * t.SLOW), *c.QUICK[2:])
# After PTRACE_TRACEME, no other process can trace this one.
TRACED = """flock $F python3 -c 'import ctypes, sys; ctypes.CDLL(None).ptrace(0, 0, 0, 0); exec(open(sys.argv[-1]).read())' $WORK"""
# The process takes a lock, forks, and closes its own descriptor. Then either the parent or the child runs $WORK.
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

PRESUMED = ("mkdir $F", "ln $F.tmp $F", "ln -s mine $F", "(set -C; : >$F)", "lockfile $F", "dotlockfile $F",
            "lockfile-create -l $F", "mkdir $F && echo $$ | tee $F/pid", "mkdir $F && touch -d '1 hour' $F $F/info",
            "(set -C; date >$F; :)", "(mkdir $F; :)")
COPIES = ("mkdir $F.1; echo one >$F.1/file; cp -r $F.1 $F", "mkdir $F.1; cp -a $F.1 $F",
          "mkdir $F; tar cPf $F.tar $F; rmdir $F; tar xPf $F.tar", "ln -s v2 $F; tar cPf $F.tar $F; rm $F; tar xPf $F.tar")


def tool(node, *args, prefix=()):
    """Runs `lockfs` in the node's PID namespace, and returns its output."""
    said = node.shared_agent().code_and_output([*prefix, t.base() + "/tool", *args])[1]
    t.note(said[:1500])
    return said


def as_user(uid):
    return ["setpriv", "--reuid", str(uid)]


def forecast(node, name, prefix=()):
    return json.loads(tool(node, "status", "--json", node.path(name), prefix=prefix))["holders"][-1]["fencing"]


def names(job, prefix=()):
    return any(name.endswith("(%d)" % job.pid) for name in forecast(job.node, job.name, prefix)["stops"])


def stopped(node, other):
    job = f.Job(node, "flock", "(flock 9; $WORK &) 9>$F; flock $F true", uid=NOBODY)
    t.wait_until(lambda: "waiters: none" not in tool(node, "status", node.path(job.name)))
    t.ok(re.search(r"fencing would stop python\S* \(%d\)\n" % job.pid, tool(node, "status", node.path(job.name))),
         "status names a detached holder, but neither its script nor a waiter")
    t.ok(names(job, as_user(NOBODY)), "the holder's user sees the process tree")
    t.same(forecast(node, job.name, as_user(4001)), {"count": 0, "stops": [], "why": "private"},
           "another user does not see the holder")
    t.same(forecast(other, job.name)["why"], "elsewhere", "status on another node says that the holder is elsewhere")
    t.same(forecast(node, job.name, ["unshare", "-mpf", "--mount-proc"])["why"], "container",
           "status in another PID namespace says that it runs in a container")
    for what, name, script in (("fcntl", "files/fcntl", FCNTL), ("the last of many claims", "many", MANY),
                               ("a lockfile with a PID", "files/deep/signed.lock", "mkdir ${F%/*}; " + f.LOCKFILE),
                               ("O_EXCL in a lock", "lock/mine", "mkdir ${F%/*}; set -C; $WORK 9>$F")):
        t.ok(names(f.Job(node, name, script)), "status names the holder of " + what)


def not_stopped(node, other):
    f.Job(node, "files/no_pid.lock", "mkdir $F && $WORK")
    t.same([forecast(asked, "files/no_pid.lock")["why"] for asked in (node, other)], ["no_pid"] * 2,
           "each machine says that a lockfile without a PID stops nobody")
    f.Job(node, "ctdb", "%s/examples/ctdb-mutex-helper $F | { head -c 1; $WORK; }" % t.REPOSITORY)
    t.same(forecast(node, "ctdb").get("why"), "on_loss", "the helper of CTDB is not paused before it can tell CTDB")
    f.Job(node, "files/data.lock", "echo fence all >${F%/*}/../.lockfs/settings; mkdir $F; seq 0 1 >$F/list; $WORK")
    t.same(forecast(node, "files/data.lock")["why"], "data", "status says that a lockfile with data stops nobody")
    for why, script in (("manual", "$LOCKFS lock $F --reason test && $WORK"),
                        ("rights", "exec 9>$F; setpriv --reuid %d flock 9; $WORK" % NOBODY),
                        ("off", "mkdir $F; echo fence off >$F/../.lockfs/settings; flock $F/x $WORK"),
                        ("earlier", "mkdir $F; echo fence off >$F/../.lockfs/settings; exec 9>$F/x; flock 9; "
                                    "echo fence on >$F/../.lockfs/settings; $WORK")):
        shown = forecast(node, f.Job(node, why, script).name)
        t.same((shown["count"], shown["why"]), (0, why), "status gives the reason '%s' for stopping nobody" % why)
    job = f.Job(node, "was-fenced", "exec 9>$F; flock 9; echo fence off >${F%/*}/.lockfs/settings; exec $WORK")
    t.ok("[%d]" % job.pid in tool(other, "break", other.path(job.name)),
         "lockfs break names a killed holder although fencing was turned off after the grant")
    node.shared_agent().shell("echo fence on >" + node.path(".lockfs/settings"))
    t.ok("would stop nobody; it spares sh" in tool(node, "status", node.path("rights")),
         "status names the holder that is spared")
    t.ok(re.search(r"rights: spared sh\[\d+\] on .*may not signal", tool(other, "break", other.path("rights"))),
         "lockfs break names a holder that is spared")
    t.ok(re.search(r"SPARED +rights.*sh.*was not killed", tool(other, "log", other.mount)),
         "lockfs log names a holder that is spared")
    t.ok(t.comes_true(lambda: re.search(r"rights: spared process \d+ \(sh\).*may not signal", node.log())),
         "the log names a holder that runs on without its lock")


def forecasts():
    """`lockfs status` says beforehand whom fencing would stop, and `lockfs doctor` whether it can."""
    os.symlink(t.for_all_users(LOCKFS), t.base() + "/tool")
    node, other, _ = f.cluster()
    stopped(node, other)
    not_stopped(node, other)
    t.ok(re.search("fence +ok +fencing is on.*only in this PID namespace", tool(node, "doctor", node.mount)),
         "the doctor says that fencing is on, and how far it reaches")


def is_stopped_before(job, node):
    """Takes the job's lock on another node, and returns whether the job was already stopped by then."""
    node.agent().flock_file(node.path(job.name), t.EXCLUSIVE)
    return job.state() != "runs"


def check_break(node, other):
    job = f.Job(node, "broken")
    waiter = other.agent().begin("flock_file", other.path(job.name), t.EXCLUSIVE)
    breaker = other.shared_agent().begin("shell", "%s/lockfs break %s" % (t.BUILD, other.path(job.name)))
    waiter.finish()
    granted = time.monotonic()
    t.ok(re.search(r"broken: killed flock\[\d+\],python\S*\[%d\] on " % job.pid, breaker.finish().stderr),
         "lockfs break names the processes that it has killed")
    t.ok(f.reach_state("ended", job) and job.worked_at() < granted, "a break kills the holder before the waiter gets the lock")
    t.ok(job.is_reported("killed", "broken"), "the journal names the process, the lock and the break")


def make_bystanders(node):
    as_user = "setpriv --reuid %d " % USER
    return {
        "the calling script": f.Job(node, "called", "flock $F sleep 600 & exec $WORK"),
        "a waiter's script": f.Job(node, "flock", "exec 9>>$F; flock 9 & exec $WORK"),
        "a former holder that waits again": f.Job(node, "again", WAITS_AGAIN),
        "a script that has unlocked": f.Job(node, "unlocked", "exec 9>>$F; flock 9; flock -u 9; $WORK"),
        "root's child of a user's holder": f.Job(node, "files/rights", "$WORK & exec " + as_user + "flock $F sleep 600"),
    }


def check_cut(cluster):
    node, learner = cluster.leader(), cluster.nodes[3]
    other = cluster.others(node)[0]
    jobs = [f.Job(node, "flock"), f.Job(node, "files/of-user", uid=USER), f.Job(learner, "on-learner"),
            f.Job(node, "orphan", "exec 9>>$F; flock 9; setsid $WORK &")]
    ofd_child = f.Job(node, "files/ofd", INHERITS_OFD)
    traced = f.Job(node, "traced", TRACED)
    bystanders = make_bystanders(node)
    terminal = "SHELL=/bin/sh script -qc 'bash --norc -i' /dev/null"
    typed = f.Job(node, "typed", "(echo 'echo $$ >$N.shell; exec 9>>$F; flock 9; $WORK'; sleep 600) | " + terminal)
    shell = int(t.cat(typed.notes + ".shell"))
    cluster.isolate(node)
    cluster.isolate(learner)
    for job in jobs:
        t.ok(is_stopped_before(job, other), "%s: the holder is paused before another node gets the lock" % job.name)
    t.ok(jobs[0].is_reported("paused"), "the journal names the paused process and its lock")
    t.ok(f.reach_state("ended", traced) and traced.is_reported("killed", "ptrace"), "a holder that cannot be paused is killed")
    t.ok(f.reach_state("paused", ofd_child), "a child that has inherited an OFD lock is paused")
    during = {name: job.state() for name, job in bystanders.items()}
    worked = [job.worked_at() for job in jobs]
    cluster.heal()
    t.ok(f.reach_state("ended", *jobs), "holders whose locks are gone are killed after the cut")
    t.same([job.worked_at() for job in jobs], worked, "no holder works between its pause and its end")
    for name, job in bystanders.items():
        t.same((during[name], job.state()), ("runs", "runs"), "%s is neither paused nor killed" % name)
    t.same(f.state(node, shell), "runs", "an interactive shell that has held a lock is left alone")
    t.ok(t.comes_true(lambda: all(len(f.fencers(one)) == 1 for one in cluster)), "each node is left with one fencer")


def check_expired(cluster):
    node, other = cluster.nodes[3], cluster.nodes[0]
    kept = f.Job(node, "unwanted", "$LOCKFS run --once-per 1d $F -- $WORK")
    awaited = f.Job(node, "awaited")

    def lockfs(*words):
        return other.shared_agent().shell(" ".join((t.BUILD + "/lockfs", *words)))

    def line_of(*words):
        return next(line for line in lockfs(*words, other.mount).stdout.splitlines() if kept.name in line)

    cluster.isolate(node)
    t.ok(t.comes_true(lambda: "expired, was held by" in line_of("ls"), 60),
         "lockfs ls marks the claim of an unreachable node as expired")
    t.ok(" expired " in line_of("jobs") and "running" not in line_of("jobs"), "lockfs holders no longer calls its holder running")
    t.ok('"expired": true' in lockfs("ls", "--json", other.mount).stdout, "the JSON has the mark too")
    t.same(lockfs("wait", "-w", "30", other.path(awaited.name)).returncode, 0, "lockfs wait finds an expired lock free")
    cluster.heal()
    t.ok(f.reach_state("ended", awaited), "the holder of a lock that was reported as free does not resume")
    t.ok(f.reach_state("runs", kept), "the holder of an expired lock that nobody has asked for resumes")
    t.ok(t.comes_true(lambda: "running" in line_of("jobs") and "expired" not in line_of("ls")),
         "a claim that has resumed is no longer marked as expired")
    lockfs("break", other.path(kept.name))
    t.ok(f.reach_state("ended", kept), "a break ends the resumed holder")


def check_removal(cluster, node):
    jobs = [f.Job(node, "removed"), f.Job(node, "removed.lock", f.LOCKFILE)]
    t.note(cluster.leader().member("remove", "--force", node.name)[1])
    t.ok(f.reach_state("ended", *jobs), "the holders of a member that is removed are killed")
    node.wait()


def check_stop(cluster):
    other, node = cluster.nodes[1:3]
    learner = cluster.nodes[3]
    job, hurried = f.Job(node, "stopped"), f.Job(learner, "hurried")
    node.process.terminate()
    learner.process.terminate()
    learner.wait_for_log("stopping")
    learner.process.send_signal(signal.SIGTERM)
    other.agent().flock_file(other.path(job.name), t.EXCLUSIVE)
    granted = time.monotonic()
    t.ok(f.reach_state("ended", job) and job.worked_at() < granted, "a stop kills the holder before it frees the lock")
    t.ok(f.reach_state("ended", hurried) and hurried.is_reported("killed", "stopped"), "a second SIGTERM kills the holder")
    t.same([node.wait(), learner.wait()], [0, 0], "both daemons exit with 0")


def of_locks():
    """At a break, a cut and a stop, jobs are stopped before the next holder begins, and bystanders are not."""
    cluster = f.cluster(*OPTIONS, learners=2)
    check_break(*cluster.nodes[:2])
    check_cut(cluster)
    check_expired(cluster.wait_ready())
    check_removal(cluster.wait_ready(), cluster.nodes[4])
    check_stop(cluster)


def break_lock(node, name, options=""):
    return node.shared_agent().shell("%s/lockfs break %s %s" % (t.BUILD, options, node.path(name)))


def exists(node, name):
    return name in ("files/" + found for found in node.ls("files"))


def check_lockfile_break(node, other):
    job = f.Job(node, "files/a.lock", "mkdir $F.lck; set -C; echo $$ >$F.pid; " + f.LOCKFILE, uid=65534)
    t.same((break_lock(other, job.name).returncode, exists(other, job.name)), (0, False),
           "lockfs break returns when the lockfile is gone")
    t.ok(f.reach_state("ended", job), "a break kills the holder of a lockfile with a PID")
    t.ok(t.comes_true(lambda: not other.ls("files")), "the other lockfiles of the killed holder go too")
    log = other.shared_agent().shell("%s/lockfs log %s" % (t.BUILD, other.mount)).stdout
    t.ok("its processes were killed" in log, "lockfs log says why the other lockfiles were removed")


def check_background_job(node, other):
    """In a background job, $$ is the PID of the main script, which is therefore the holder."""
    script = "job() { (set -C; echo $$ >$F) && sleep 600; }; job & echo $! >$N.job; exec $WORK"
    main = f.Job(node, "files/background.lock", script)
    job = int(t.cat(main.notes + ".job"))
    t.wait_until(lambda: exists(other, main.name) and other.cat(main.name))
    result = break_lock(other, main.name)
    t.ok(re.match(r".*will kill .*PID %d on" % main.pid, result.stderr), "lockfs break first names the main script")
    t.ok(result.returncode == 0 and f.reach_state("ended", main) and t.comes_true(lambda: f.state(node, job) == "ended"),
         "the break of a background job's lockfile kills the main script and the job")


def check_presumed(node, other):
    node.put("fence all\n", ".lockfs", "settings")
    for number, creator in enumerate(PRESUMED):
        if creator[0] == "(" or shutil.which(creator.split()[0]):
            job = f.Job(node, "files/%d.lock" % number, "touch $F.tmp; %s && $WORK; true" % creator)
            break_lock(other, job.name)
            t.ok(f.reach_state("ended", job), "with fence all, a break kills the script of `%s`" % creator)
    program = sys.executable + " -Sc 'import os, time; os.mkdir(os.environ[\"F\"]); time.sleep(600)'"
    for number, holder in enumerate((program, "sh -c 'set -C; echo $$ >$F; sleep 600'", "sh -c 'mkdir $F; sleep 600'")):
        caller = f.Job(node, "files/called-%d.lock" % number, holder + " & $WORK; true")
        t.wait_until(lambda: exists(other, caller.name))
        t.same((break_lock(other, caller.name).returncode, caller.state()), (0, "runs"),
               "the script that has called holder %d is spared" % number)
    for number, copier in enumerate(COPIES):
        caller = f.Job(node, "files/copy-%d.lock" % number, copier + " && $WORK; true")
        t.same((break_lock(other, caller.name).returncode, caller.state()), (0, "runs"),
               "the script of `%s` is spared" % copier)


def check_silent(cluster, node, other):
    job = f.Job(node, "files/silent.lock", f.LOCKFILE)
    cluster.isolate(node)
    result = break_lock(other, job.name, "-w 0.2")
    t.ok(result.returncode == 75 and "has not confirmed" in result.stderr and exists(other, job.name),
         "the lockfile of an unreachable machine outlasts a break")
    t.same((break_lock(other, job.name, "--dead").returncode, exists(other, job.name)), (0, False),
           "--dead removes that lockfile")
    cluster.heal()
    t.ok(f.reach_state("ended", job), "the holder is killed when its machine is back")


def check_lockfile_stop(node, other):
    job = f.Job(node, "files/stop.lock", f.LOCKFILE)
    node.process.send_signal(signal.SIGTERM)
    node.wait()
    t.ok(f.reach_state("ended", job) and not exists(other, job.name), "a stop kills the holder, and frees its lockfile")


def check_stop_without_majority(cluster, stopped, node):
    jobs = [f.Job(node, "files/last.lock", f.LOCKFILE),
            f.Job(node, "files/last", "exec 9>$F; flock 9; mkdir $F.lck; $WORK; true")]
    for each in (stopped, node):
        each.process.send_signal(signal.SIGTERM)
        each.wait()
    t.ok(f.reach_state("ended", *jobs), "a stop without a quorum kills the holders")
    cluster.start(stopped, node)
    t.ok(t.comes_true(lambda: not exists(node, "files/last.lock") and not exists(node, "files/last.lck")),
         "the next daemon frees the lockfiles of those holders")


def of_lockfiles():
    """A break or a stop kills a lockfile's holder before it frees the lockfile. Its other lockfiles are removed too."""
    cluster = f.cluster("--drain-timeout", "0.5", *c.QUICK[2:])
    other = cluster.leader()
    node = cluster.others(other)[0]
    check_lockfile_break(node, other)
    check_background_job(node, other)
    check_presumed(node, other)
    check_silent(cluster, node, other)
    check_lockfile_stop(node, other)
    check_stop_without_majority(cluster, cluster.others(other)[1], other)


def test():
    t.separately(forecasts, of_locks, of_lockfiles)


t.main(test)
