#!/usr/bin/python3 -B
"""The cluster setting `lockfiles` adds name patterns for lockfiles. When their node dies, matching files without a PID
expire only under `fence all`."""

import os

import cluster_test as c
import lockfs_test as t
import programs_test as p

LOCKFS = os.path.join(os.path.dirname(t.LOCKFSD), "lockfs")
PATTERNS = "*.NFSLock 00LOCK* lockfile *.semaphore"


def hold(node, script, sign):
    """Runs a script in `files`, and keeps its shell alive."""
    p.run(node, 'cd "$D"; sh -Cec "$SCRIPT" >/dev/null 2>&1 </dev/null &', D=node.path("files"),
          SCRIPT="%s; touch ../%s; exec sleep 600" % (script, sign))
    t.wait_until(lambda: sign in node.ls(), 60)


def body():
    cluster = c.Cluster(*c.QUICK).start()
    node, other = cluster.followers()[0], cluster.leader()
    t.fails("EINVAL", "a pattern that matches every name is refused", node.put, "lockfiles ?*\n", ".lockfs", "settings")
    t.ok(t.comes_true(lambda: "needs a character other than" in node.log_since()), "the daemon's log explains the refusal")

    hold(node, "echo $$ >older.NFSLock", "first")
    node.put("lockfiles %s\n" % PATTERNS, ".lockfs", "settings")
    t.ok(t.comes_true(lambda: "\nlockfiles %s\n" % PATTERNS in other.cat(".lockfs", "settings")),
         "another node shows the patterns")
    hold(node, "echo $$ >pid.NFSLock; mkdir 00LOCK-pid 00LOCK-unfenced; echo $$ >00LOCK-pid/pid; : >lockfile", "second")
    node.put("fence all\n", ".lockfs", "settings")
    hold(node, "mkdir 00LOCK-fenced; ln -s nowhere 00LOCK-link; : >fenced.NFSLock", "third")
    node.put("lockfiles\n", ".lockfs", "settings")
    t.ok("lockfiles" not in node.cat(".lockfs", "settings"), "writing `lockfiles` without patterns clears the setting")
    log = p.run(node, '"$L" log "$D"', L=LOCKFS, D=node.path()).stdout
    t.ok("lockfiles=%s of" % PATTERNS in log and "lockfiles= of" in log, "`lockfs log` shows both changes")
    t.fails("EBUSY", "another node cannot overwrite a matching file with a PID", other.put, "2\n", "files", "pid.NFSLock")

    node.die()
    t.wait_until(lambda: "pid.NFSLock" not in other.ls("files"), 90)
    t.same(sorted(name for name in other.ls("files") if not name.startswith(".")),
           ["00LOCK-unfenced", "lockfile", "older.NFSLock"],
           "only the older file, and those with neither a PID nor a fenced holder, outlast their node")


t.main(body)
