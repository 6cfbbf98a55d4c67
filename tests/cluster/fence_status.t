#!/usr/bin/python3 -B
"""`lockfs status` says beforehand whom fencing would stop, and `lockfs doctor` whether it can."""

import json
import os
import re

import fenced_test as f
from cluster_test import t

LOCKFS = t.BUILD + "/lockfs"
NOBODY = 65534
FCNTL = """python3 -c 'import fcntl, os
file = open(os.environ["F"], "w")
fcntl.lockf(file, fcntl.LOCK_EX)
os.system(os.environ["WORK"])'"""
# More claims than one page of the daemon's answer has.
MANY = """python3 -c 'import fcntl, os
files = [open(os.environ["F"], "w") for _ in range(300)]
[fcntl.flock(file, fcntl.LOCK_SH) for file in files]
os.system(os.environ["WORK"])'"""


def tool(node, *args, prefix=()):
    """Runs in the pid namespace of the node."""
    said = node.eye().code_and_output([*prefix, t.base() + "/tool", *args])[1]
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
    t.ok(names(job, as_user(NOBODY)), "the holder's user sees the job")
    t.same(forecast(node, job.name, as_user(4001)), {"count": 0, "stops": [], "why": "private"},
           "another user does not see the job")
    t.same(forecast(other, job.name)["why"], "elsewhere", "another machine refers to the holder's")
    t.same(forecast(node, job.name, ["unshare", "-mpf", "--mount-proc"])["why"], "container",
           "a container refers to the pid namespace of the daemon")
    for what, name, script in (("fcntl", "files/fcntl", FCNTL), ("the last of many claims", "many", MANY),
                               ("a signed lockfile", "files/deep/signed.lock", "mkdir ${F%/*}; " + f.LOCKFILE),
                               ("O_EXCL in a lock", "lock/mine", "mkdir ${F%/*}; set -C; $WORK 9>$F")):
        t.ok(names(f.Job(node, name, script)), "status names the job of " + what)


def not_stopped(node, other):
    f.Job(node, "files/unsigned.lock", "mkdir $F && $WORK")
    t.same([forecast(asked, "files/unsigned.lock")["why"] for asked in (node, other)], ["unsigned"] * 2,
           "each machine says that an unsigned lockfile stops nobody")
    f.Job(node, "ctdb", "%s/examples/ctdb-mutex-helper $F | { head -c 1; $WORK; }" % t.REPOSITORY)
    t.same(forecast(node, "ctdb").get("why"), "on_loss", "the helper of CTDB is not paused before it can tell CTDB")
    f.Job(node, "files/data.lock", "echo fence all >${F%/*}/../.lockfs/settings; mkdir $F; seq 0 1 >$F/list; $WORK")
    t.same(forecast(node, "files/data.lock")["why"], "data", "status says that a lockfile with data stops nobody")
    for why, script in (("manual", "$LOCKFS lock $F --reason test && $WORK"),
                        ("rights", "mkdir $F; chown %d $F; flock $F/x $WORK" % NOBODY),
                        ("off", "mkdir $F; echo fence off >$F/../.lockfs/settings; flock $F/x $WORK"),
                        ("earlier", "mkdir $F; echo fence off >$F/../.lockfs/settings; exec 9>$F/x; flock 9; "
                                    "echo fence on >$F/../.lockfs/settings; $WORK")):
        shown = forecast(node, f.Job(node, why, script).name)
        t.same((shown["count"], shown["why"]), (0, why), "status gives the reason '%s' for stopping nobody" % why)
    t.ok("would stop nobody; it spares flock" in tool(node, "status", node.path("rights")),
         "status names the holder that is spared")
    tool(node, "break", node.path("rights"))
    t.ok(t.comes_true(lambda: re.search(r"rights/x: spared process \d+ \(flock\).*may not signal", node.log())),
         "the log names a holder that runs on without its lock")


def test():
    os.symlink(t.for_all_users(LOCKFS), t.base() + "/tool")
    node, other, _ = f.cluster()
    stopped(node, other)
    not_stopped(node, other)
    t.ok(re.search("fence +ok +fencing is on.*only in this pid namespace", tool(node, "doctor", node.mount)),
         "the doctor says that fencing is on, and how far it reaches")


t.main(test)
