#!/usr/bin/python3 -B
"""Real programs can remove their lockfiles while their node has no quorum, and the removals survive a restart of its
daemon."""

import os
import pathlib
import tempfile

import cluster_test as c
import lockfs_test as t
import programs_test as p

AS_USER = "setpriv --reuid 1000 --regid 1000 --clear-groups "
PYTHON = "/usr/bin/python3 -c 'import os, sys; from %s as L; l = L(sys.argv[1]); l.acquire(); " \
    "os.system(sys.argv[2]); l.release()' $F \"$WORK\""
# Each script takes the lockfile $F, works until the machine is cut off, and removes it.
SCRIPTS = {
    "read.lock": 'echo $$ >$F; eval "$WORK"; [ "$(cat $F)" = $$ ]; rm $F',
    "user.lock": AS_USER + """sh -Cec 'echo $$ >$F; eval "$WORK"; rm $F'""",
    "files/a/b/empty.lock": 'mkdir -p files/a/b; : >$F; eval "$WORK"; test -e $F; rm $F',
    "hard.lock": 'echo $$ >temporary; ln temporary $F; eval "$WORK"; rm $F temporary',
    "soft.lock": 'ln -s $$ $F; eval "$WORK"; [ $(readlink $F) = $$ ]; rm $F',
    "files/rmdir.lock": 'mkdir $F; eval "$WORK"; rmdir $F',
    "files/pid.lock": 'mkdir $F; echo $$ >$F/pid; eval "$WORK"; rm -rf $F',
    "files/host.lock": 'mkdir $F; echo a >$F/host; echo b >$F/user; eval "$WORK"; rm -r $F',
    "locked.lock": 'exec 9>$F; echo $$ >&9; flock 9; eval "$WORK"; [ "$(cat $F)" = $$ ]; rm $F',
    "files/locked.lock": 'exec 9>$F; flock 9; eval "$WORK"; rm $F',
    "claim/mine": 'mkdir claim; exec 9>$F; eval "$WORK"; rm $F',
    "dot.lock": 'dotlockfile -p -l $F; eval "$WORK"; dotlockfile -u $F',
    "filelock.lock": PYTHON % "filelock import SoftFileLock",
    "python.pid": PYTHON % "lockfile.pidlockfile import PIDLockFile",
}


def run_scripts(cluster, node, signs):
    for number, (name, script) in enumerate(SCRIPTS.items()):
        p.run(node, 'cd "$D"; (bash -Cec "$SCRIPT"; echo status $?) >$S.out 2>&1 </dev/null &',
              D=node.path(), F=name, SCRIPT=script, S="%s/%d" % (signs, number),
              WORK="touch $S.works; until [ -e %s/cut ]; do sleep 0.2; done" % signs)
    t.wait_until(lambda: len(list(signs.glob("*.works"))) == len(SCRIPTS), 60)
    cluster.isolate_from_reads(node)
    (signs / "cut").touch()
    for number, name in enumerate(SCRIPTS):
        output = signs / ("%d.out" % number)
        t.wait_until(lambda: "status" in output.read_text(), 60)
        t.same(output.read_text(), "status 0\n", name + " is removed without a quorum")


def check_comparison(cluster, node, other, signs):
    """A script checks the contents of its lockfile, which has no PID, before it removes it."""
    script = 'echo me >$F; touch $S/works; until [ -e $S/cut ]; do sleep 0.2; done; ' \
        'exec <$F; touch $S/reads; read -r text; [ $text = me ]; rm $F'
    p.run(node, 'sh -Cec "$SCRIPT" >/dev/null 2>&1 </dev/null &', F=node.path("text.lock"), SCRIPT=script, S=str(signs))
    t.wait_until((signs / "works").exists, 60)
    cluster.isolate_from_reads(node)
    (signs / "cut").touch()
    t.wait_until((signs / "reads").exists, 60)
    t.same(p.run(node, 'timeout 3 cat "$F"', F=node.path("text.lock")).returncode, 124,
           "a read of a lockfile without a PID waits for a quorum, and a signal ends it")
    cluster.heal()
    t.ok(t.comes_true(lambda: "text.lock" not in other.ls()),
         "the script compares and removes its lockfile after the cut")


def body():
    cluster = c.Cluster("--ttl", "60", *c.QUICK[2:], always=("--op-timeout", "2")).start()
    node, other = cluster.followers()[0], cluster.leader()
    with tempfile.TemporaryDirectory() as signs:
        os.chmod(signs, 0o777)
        run_scripts(cluster, node, pathlib.Path(signs))

    def left():
        return p.run(other, 'cd "$D"; ls -d ' + " ".join(SCRIPTS), D=other.path()).stdout.split()

    t.same(sorted(left()), sorted(SCRIPTS), "other machines see the lockfiles during the cut")
    node.kill()
    cluster.heal()
    node.start()
    t.comes_true(lambda: not left())
    t.same(left(), [], "the next daemon completes the removals")
    with tempfile.TemporaryDirectory() as signs:
        check_comparison(cluster, node, other, pathlib.Path(signs))


t.main(body)
