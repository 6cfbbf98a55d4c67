#!/usr/bin/python3 -B
"""`lockfs restore`, `lockfs recover` and `lockfs join --force` replace the data of a running daemon.
tests/system/operations.t uses them under systemd."""

import glob
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys

from cluster_test import QUICK, t

LOCKFS = t.BUILD + "/lockfs"
ports = iter(range(7110, 7200))


def new_node(*options):
    return t.Node(*QUICK, "--op-timeout", "2s", "--listen", "%s:%d" % (t.own_address(), next(ports)), *options)


def lockfs(node, *words, answer=""):
    result = subprocess.run([LOCKFS, *words, "--mount", node.mount], input=answer, text=True, check=False,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120 * t.SLOW)
    t.note(result.stdout)
    return result.returncode, result.stdout


def is_refused(node, why, what, *words, answer=""):
    """Checks that the command fails without touching the worker or the data directory. Returns its output."""
    before = t.status(node)["pid"]
    code, said = lockfs(node, *words, answer=answer)
    t.same((code, why in said, t.status(node)["pid"], os.path.exists(node.data + "/replacing")),
           (t.EXIT_REFUSED, True, before, False), what)
    return said


def token(node):
    return int(t.run([LOCKFS, "run", node.path("token.lock"), "printenv", "LOCKFS_TOKEN"]).stdout)


def holder(node):
    """Starts a program that holds a lock until it is killed."""
    process = subprocess.Popen(["flock", "--no-fork", node.path("held"), "sh", "-c", "echo; exec sleep 600"],
                               stdout=subprocess.PIPE, start_new_session=True)
    t.at_end(process.kill)
    process.stdout.readline()
    return process


def lost_quorum():
    """Two of three voters die. The voters keep the old cluster's join token in their options."""
    first = new_node().start()
    lost = new_node("--join", first.new_join_token()).start()
    voter = new_node("--join", first.new_join_token()).start()
    learner = new_node("--name", "learner").start("--join", first.new_join_token("add", "--learner")).restart()
    t.wait_until(lambda: voter.cat(".lockfs", "members").count(" voter ") == 3)
    os.mkdir(voter.path("db"))
    before = token(learner)
    is_refused(learner, "has a quorum", "a cluster that works is not recovered", "recover", "--yes")
    held = holder(voter)
    first.kill()
    lost.kill()
    t.wait_until(lambda: t.status(voter).get("leader", "-") == "-")

    for answer in ("", "no\n"):
        said = is_refused(voter, "--yes", "the answer %r changes nothing" % answer, "recover", answer=answer)
    t.ok(re.search(r"term \d+ with entry \d+", said) and "Lost: the member learner" in said,
         "lockfs recover says where the log ends, and what will be lost")
    is_refused(learner, "ends in term", "a learner without a quorum says where its log ends", "recover", answer="no\n")
    is_refused(voter, "running on learner", "--others-stopped is refused while another node is connected",
               "recover", "--yes", "--others-stopped")
    t.same(held.poll(), None, "a refused recovery kills no holder")
    learner.pause()
    code, said = lockfs(voter, "recover", answer="y\n")
    t.same((code, "join --force" in said, voter.process.poll()), (0, True, None),
           "lockfs recover keeps the daemon, and says what to do on the other nodes")
    t.same((held.wait(30), t.status(voter)["state"]), (-signal.SIGKILL, "quarantined"),
           "the old holder is killed, and the new cluster is in quarantine")
    t.run([LOCKFS, *re.search(r"lockfs (set .*)", said)[1].split()])
    t.ok(token(voter) > before and os.path.isdir(voter.path("db")), "the recovered node has its locks, and larger tokens")
    worker = t.status(voter)["pid"]
    t.same((lockfs(voter, "recover", "--yes")[0], t.status(voter)["pid"]), (0, worker), "a repeated recovery changes nothing")
    t.same(t.run([t.LOCKFSD, "--reload", worker]).returncode, 0, "the old join token does not prevent a reload")
    t.ok(token(voter.restart()) > before, "the old join token does not prevent a start")
    t.same(voter.member("rekey")[0], 0, "a recovered node can change its key, after which old nodes do not reach it")
    learner.resume()
    forced_joins(voter, learner, lost)
    t.run(["umount", first.mount])


def forced_joins(recovered, learner, returned):
    join_token = recovered.new_join_token("add", "--learner")
    is_refused(learner, "lockfs join --force", "a plain join recommends --force", "join", join_token)
    is_refused(learner, "Lost:", "a forced join asks first", "join", "--force", join_token)
    is_refused(learner, "not a complete", "a malformed join token changes nothing", "join", "--force", "--yes", "nonsense")
    for which in ("a forced join", "a repeated forced join"):
        t.same((lockfs(learner, "join", "--force", "--yes", join_token)[0], len(glob.glob(learner.data + "/abandoned-*/cluster"))),
               (0, 1), which + " succeeds, and leaves one copy of the old data")
    t.ok(token(recovered) < token(learner.restart()) < token(recovered), "the learner is in the new cluster after a restart")

    expired = recovered.new_join_token("add", "--valid", "1ms")
    t.same(lockfs(returned.start(), "join", "--force", "--yes", expired)[0], t.EXIT_REFUSED, "an expired join token is refused")
    t.same(t.status(returned.restart())["join"], "replacing", "the node waits after a failed forced join and a restart")
    t.same((lockfs(returned, "init")[0], len(returned.cat(".lockfs", "members").splitlines())), (0, 4),
           "lockfs init returns the node to its old cluster")
    for name in ("cluster", "identity"):
        returned.stop()
        t.put(returned.data + "/" + name, "damaged")
        t.ok("lockfs join --force" in t.start_refused(returned).stderr, "a damaged file '%s' is reported with a way out" % name)
        t.start_refused(returned, "--prepare", "mark")  # as the command does before it starts the service
        t.same(lockfs(returned.start(), "join", "--force", "--yes", recovered.new_join_token("add", "--learner"))[0], 0,
               "a forced join replaces a damaged file '%s'" % name)
        t.ok(token(recovered) < token(returned), "the node grants locks after '%s' was damaged" % name)


def restore():
    old = new_node().start()
    os.mkdir(old.path("db"))
    backup = t.base() + "/backup"
    lockfs(old, "backup", backup)
    text = t.cat(backup)
    for wrong, why in ((text[:-22], "truncated"), (text.replace("/db", "/dc"), "damaged"), ("", "truncated")):
        t.put(backup + ".wrong", wrong, t.PLAIN | os.O_TRUNC)
        is_refused(old, why, "a %s backup of %d bytes changes nothing" % (why, len(wrong)), "restore", "--yes", backup + ".wrong")
    before = token(old)
    is_refused(old, "newer data", "lockfs restore asks first, and mentions newer data", "restore", backup)
    lockfs(old, "backup", old.data + "/backup")
    is_refused(old, "move it out", "a backup in the data directory is refused", "restore", "--yes", old.data + "/backup")
    os.rename(old.data, old.data + ".moved")
    is_refused(old, "cannot find the data", "data that are not where the options say are not replaced", "restore", "--yes", backup)
    shutil.copytree(old.data + ".moved", old.data)
    is_refused(old, "cannot find the data", "the PID in a data directory that is not locked is not trusted", "restore", backup)
    shutil.rmtree(old.data)
    os.rename(old.data + ".moved", old.data)
    os.mkdir(old.data + ".bin")
    result = t.run([shutil.copy(LOCKFS, old.data + ".bin"), "restore", "--yes", "--mount", old.mount, backup],
                   env=dict(os.environ, PATH=old.data + ".bin"))
    t.same((result.returncode, "cannot run lockfsd" in result.stderr, "relative" in result.stderr), (t.EXIT_REFUSED, True, False),
           "lockfs restore says so if it cannot find the program lockfsd")
    old.stop()

    node = new_node("--wait-for-cluster")
    node.is_new = False
    words = ("restore", "--yes", "--others-stopped", os.path.relpath(backup))
    t.same(lockfs(node.start(), *words)[0], 0, "a new machine is restored")
    t.ok(token(node) > before and os.path.isdir(node.path("db")), "the restored node has the locks, and larger tokens")
    lockfs(node, "recover", "--yes", "--others-stopped", "--ignore-clock")
    ahead = token(node)
    is_refused(node, "--ignore-clock", "a restore is refused while the node's own tokens are ahead of the clock", *words)
    lockfs(node, *words, "--ignore-clock")
    t.ok(token(node) > ahead, "with --ignore-clock, tokens stay above those of the replaced data")

    node = new_node(*t.unsupervised("such a daemon starts over with its own options"),
                    "--restore", backup, "--others-stopped")
    node.is_new = False
    t.same((lockfs(node.start(), "recover", "--yes", "--ignore-clock")[0], t.status(node)["state"]), (0, "quarantined"),
           "--restore and --others-stopped in the daemon's own options do not count for a later recovery")


def late_answer():
    """One forced join waits for its user's answer while another one succeeds."""
    join_token = new_node().start().new_join_token("add", "--learner")
    node = new_node().start()
    late = subprocess.Popen([LOCKFS, "join", "--force", "--mount", node.mount, join_token],
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    said = b""
    while not said.endswith(b"[y/N] ") and late.poll() is None:
        said += late.stdout.read(1)
    lockfs(node, "join", "--force", "--yes", join_token)
    worker = t.status(node)["pid"]
    late.communicate(b"y\n")
    t.same((late.returncode, t.status(node)["pid"]), (0, worker), "a late answer does not undo a join that has succeeded")


def join_after_interruption():
    """The data directory is as a recovery leaves it that was killed after it had saved the state."""
    join_token = new_node().start().new_join_token("add", "--learner")
    node = new_node().start()
    lockfs(node, "backup", node.data + "/recovering")
    node.stop()
    t.start_refused(node, "--prepare", "mark")
    code, said = lockfs(node.start(), "join", join_token)
    t.same((code, "was interrupted" in said, os.path.exists(node.data + "/recovering")), (t.EXIT_REFUSED, True, True),
           "a plain join does not abandon an interrupted recovery")


def crashed_daemon():
    """The daemon is killed while a lock is held, and the data is replaced before the next daemon can read it."""
    node = new_node().start()
    held = holder(node)
    t.wait_until(lambda: os.path.exists(node.data + "/holders") and
                 held.pid.to_bytes(4, sys.byteorder) in pathlib.Path(node.data, "holders").read_bytes())
    node.kill()
    t.start_refused(node, "--prepare", "mark")
    t.same(lockfs(node.start(), "recover", "--yes", "--others-stopped")[0], 0, "a node is recovered after a crash")
    t.same(held.poll(), -signal.SIGKILL, "the holder of the crashed daemon is dead before the new cluster grants its lock")


def unfenced_run():
    node = new_node(*t.unfenced("the recovery would otherwise kill the command itself")).start()
    run = subprocess.Popen([LOCKFS, "run", node.path("job"), "sh", "-c", "trap '' TERM; echo $$; exec sleep 600"],
                           stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    command = int(run.stdout.readline())
    t.start_refused(node, "--prepare", "mark")
    t.ok("has not finished" in t.run([LOCKFS, "doctor", node.mount]).stdout, "doctor reports a command that was killed before it stopped the worker")
    node.kill()
    t.start_refused(node, "--prepare", "replace", "--recover", "--others-stopped")
    t.ok(not os.path.exists("/proc/%d" % command), "a recovery waits until lockfs run has ended a command that is not fenced")
    run.wait()
    node.start()


# A restore or recovery derives tokens from the clock, and refuses old tokens near 2^62, which are far ahead of it.
if os.environ.get("OLD") == "62":
    os.environ["OLD"] = "33"
t.main(lambda: t.separately(lost_quorum, restore, late_answer, join_after_interruption, crashed_daemon, unfenced_run))
