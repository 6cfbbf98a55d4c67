#!/usr/bin/python3 -B
"""
The last release is built from the history, and three voters and a learner of it are upgraded to this tree one
after another, while locks of every kind are held and waited for. No lock is lost, and no program is stopped.
The checkpoint, the messages, the data directory and the backups of a release must stay readable.

If this tree refuses the format of the release, the test shows that the refusals do no harm and that the release's
backup restores. The upgrades then run from this tree to itself.

REV=commit upgrades from that commit instead.
"""

import fcntl
import os
import re
import signal
import struct

import cluster_test as c
import fenced_test as f
import peaks
import revisions
import supervised_test as s
import virtual_machines as v
from cluster_test import t

NEW_TOOL = t.BUILD + "/lockfs"


def build(revision):
    """Returns the tool and the daemon of that commit."""
    if not revision:
        t.note("an archive has no history, so this tree is upgraded to itself")
        return NEW_TOOL, t.LOCKFSD
    return revisions.build(revision, t.base() + "/release")


def lock_bytes(path):
    fd = t.plain(path)
    fcntl.fcntl(fd, fcntl.F_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 5, 10, 0))
    return fd


t.AGENT_CALLS.update(lock_bytes=lock_bytes)


def tool(node, program, *arguments):
    """Runs the tool on a node and returns its output. Raises an error if it fails."""
    code, output = node.shared_agent().code_and_output([program, *arguments])
    if code != 0:
        raise RuntimeError("lockfs %s exits with %d: %s" % (arguments[0], code, output))
    return output


class Programs:
    """What a node must keep through the upgrade: a lock of each kind, a waiter, a file, a job's record and running scripts."""

    def __init__(self, node, old_tool):
        self.node = node
        self.path = lambda name: node.path("%s-%s" % (node.name, name))
        self.holder = holder = node.agent()
        holder.mkdir(self.path("directory"))
        fds = [holder.flock_file(self.path("flock"), t.EXCLUSIVE), holder.lock_bytes(self.path("range")),
               holder.acquire(self.path("directory/mine"))]
        for fd in fds:
            holder.on_loss(fd, signal.SIGUSR1)
        self.tokens = {fd: holder.token_of(fd) for fd in fds}
        self.inodes = {fd: holder.fstat(fd).st_ino for fd in fds}
        holder.put(self.path("made.lock"), str(holder.pid), t.CLAIM)
        holder.put(self.path("text"), "content", t.PLAIN)
        tool(node, old_tool, "lock", self.path("by-hand"), "--reason", "freeze")
        tool(node, old_tool, "run", "--once-per", "day", self.path("job.lock"), "true")
        self.waiter = node.agent().begin("flock_file", self.path("directory/next"), t.EXCLUSIVE)
        t.wait_until(lambda: node.rows(node.name + "-directory", "waiters"))
        scripts = {"script": f.FLOCK, "script.lock": f.LOCKFILE, "run": old_tool + " run $F -- $WORK",
                   "nightly": "TZ=%s %s run --once-per day --attempts 1 $F -- sh -c '$WORK; true'" %
                              (t.zone_at_noon(), old_tool)}
        self.scripts = {name: f.Job(node, "%s-%s" % (node.name, name), script) for name, script in scripts.items()}

    def are_undisturbed(self):
        return (all(c.token_or_errno(self.holder, fd) == token for fd, token in self.tokens.items()) and
                all(self.holder.fstat(fd).st_ino == inode for fd, inode in self.inodes.items()) and
                not self.holder.signals_seen() and not self.waiter.ready() and
                all(script.state() == "runs" for script in self.scripts.values()) and
                not re.search(r": (paused|killed) process", self.node.log()))

    def end_scripts(self):
        for script in self.scripts.values():
            s.send(self.node, script.pid, signal.SIGKILL)
        self.node.shared_agent().unlink(self.path("script.lock"))
        jobs = [NEW_TOOL, "jobs", "--mount", self.node.mount, self.node.name + "-nightly"]
        t.ok(t.comes_true(lambda: re.search(r"^1 run .*\nLast success: \d", self.node.shared_agent().code_and_output(jobs)[1], re.M)),
             "the job that has run on node %d all through the upgrade is recorded as one success" % self.node.number)

    def release(self):
        self.end_scripts()
        self.holder.kill()
        t.ok(self.waiter.token_of(self.waiter.finish()) > max(self.tokens.values()),
             "the waiter of node %d gets its lock after the upgrade, with a larger token" % self.node.number)
        self.waiter.kill()


def holders(node):
    """Returns the holders of the files in the root directory, the only ones that the release lists in /holders."""
    return sorted((row.node, row.pid, row.file) for row in node.rows("holders") if "/" not in row.file)


def renew_by_token(cluster, node):
    """Takes a manual lock on the learner, and renews it on `node`. Returns the exit code, the output, and for each
    node whether it has applied the renewal."""
    learner = cluster.nodes[-1]
    token = tool(learner, NEW_TOOL, "lock", "--holder", "pipeline", "--reason", "taken", learner.path("deploy")).strip()
    code, output = node.shared_agent().code_and_output([NEW_TOOL, "lock", "--renew", "--token", token, "--reason", "renewed",
                                                        node.path("deploy")])
    applied = ["reason=renewed" in each.cat("holders") for each in cluster]
    tool(node, NEW_TOOL, "unlock", "--token", token, node.path("deploy"))
    return code, output, applied


def overwrite_pid_file(node, other):
    """Returns the error of a write on `other` into a PID file that a process on `node` has written without O_EXCL."""
    holder = node.agent()
    holder.put(node.path("plain.pid"), str(holder.pid), t.PLAIN)
    error = t.outcome(other.put, "x", "plain.pid")
    holder.unlink(node.path("plain.pid"))
    holder.kill()
    return error if isinstance(error, str) else None


def upgrade(cluster, programs, old_tool):
    leader = cluster.leader()
    before = holders(leader)
    follower, last, learner = cluster.others(leader)
    for node in (follower, leader, learner, last):
        if node.state()["format"] == "15":
            code, output, applied = renew_by_token(cluster, follower)
            t.same((code, "still held" in output, any(applied)), (69, True, False),
                   "no node renews by a token alone while node %d runs 0.11, and the tool says why" % node.number)
            t.same(overwrite_pid_file(follower, leader), None,
                   "a plain PID file is an ordinary file while node %d runs 0.11" % node.number)
        s.install(node, t.LOCKFSD)
        t.same(s.reload(node), 0, "this tree takes over from the release on node %d" % node.number)
        cluster.wait_ready(*cluster)
        after = "after the upgrade of node %d, " % node.number
        t.ok(all(each.are_undisturbed() for each in programs), after + "all holders hold and all waiters wait")
        t.same([holders(each) for each in cluster], [before] * 4, after + "all nodes list the same holders")
        t.same([c.try_acquire(each.shared_agent(), each.path(node.name + "-directory", "other")) for each in cluster],
               ["EEXIST"] * 4, after + "the lock that is held there excludes callers on all nodes")
        tokens = [int(tool(each, program, "run", each.path("turns"), "-c", "echo $LOCKFS_TOKEN"))
                  for each in cluster for program in (old_tool, NEW_TOOL)]
        t.same(tokens, sorted(set(tokens)), after + "both tools get growing tokens on all nodes")
    t.ok(t.comes_true(lambda: all(node.state()["format"] == revisions.own_format() for node in cluster)),
         "the cluster changes to the format of this tree without a restart")
    code, _, applied = renew_by_token(cluster, follower)
    t.same((code, all(applied)), (0, True), "all nodes renew a manual lock by its token after the upgrade")
    t.same(overwrite_pid_file(follower, leader), "EBUSY", "a plain PID file is protected after the upgrade")


def fencing(cluster, programs):
    """The supervisors are still those that the release has started. The wait for the pause also shows that the
    leases of the other nodes are renewed."""
    *others, learner = cluster
    programs.pop().release()
    job = f.Job(learner, "fenced")
    cluster.isolate(learner)
    t.ok(f.reach_state("paused", job), "a holder that has begun after the upgrade is paused when its machine is cut off")
    tool(others[0], NEW_TOOL, "run", others[0].path("fenced"), "true")
    cluster.heal()
    t.ok(f.reach_state("ended", job), "the paused holder is killed, since its lock is gone")
    t.ok(all(each.are_undisturbed() for each in programs), "the holders of the release outlast a lease after the upgrade")


def restart_all(cluster):
    for node in cluster:
        node.stop()
    cluster.start()
    reader = cluster.leader()
    for node in cluster:
        t.same(reader.cat(node.name + "-text"), "content",
               "a file that the release wrote on %s survives a restart" % node.name)
        t.ok(node.name + "-job.lock" in tool(reader, NEW_TOOL, "jobs", reader.path(node.name + "-job.lock")),
             "the record of a job that the release ran on %s survives a restart" % node.name)
        t.ok("freeze" in tool(reader, NEW_TOOL, "status", reader.path(node.name + "-by-hand")),
             "a lock that the release took by hand on %s survives a restart" % node.name)
        tool(node, NEW_TOOL, "unlock", node.path(node.name + "-by-hand"))
    c.check_equal(cluster)


def upgrade_while_stopped(old_daemon):
    node = s.SingleNode("--snapshot-log-bytes", "1024")
    s.install(node, old_daemon)
    node.start()
    names = ["lock%d" % number for number in range(100)]
    for name in names:
        node.shared_agent().mkdir(node.path(name))
    t.ok(t.comes_true(lambda: "lockfs_snapshots_total 0" not in node.cat(".lockfs", "metrics")),
         "the release makes a snapshot")
    node.shared_agent().mkdir(node.path("in-the-log"))
    node.stop()
    s.install(node, t.LOCKFSD)
    node.spawn()
    t.wait_until(lambda: s.worker_starts(node) == 2)
    t.same(set(names + ["in-the-log"]) - set(node.ls()), set(),
           "this tree reads the snapshot and the log of the release")


def unlink_after_upgrade(old_daemon):
    """Release 0.11.0 did not record who may unlink a claim, so its claims keep their old rule."""
    node = s.SingleNode()
    s.install(node, old_daemon)
    node.start()
    if node.state()["format"] != "15":
        return
    holder, other, path = node.agent(), node.agent(), node.path("lock", "mine")
    holder.mkdir(node.path("lock"))
    holder.acquire(path)
    s.install(node, t.LOCKFSD)
    s.reload(node)
    t.same(t.outcome(other.unlink, path), None, "any process can remove a claim from before the upgrade")
    t.ok(t.comes_true(lambda: "which has lost it" in node.log()), "the daemon logs that removal as a loss")
    holder.acquire(path)
    t.fails("EBUSY", "another process's unlink of a claim from after the upgrade", other.unlink, path)
    holder.kill()


def upgrade_after_peak(old_tool, old_daemon):
    """Release 0.12.0 leaves free lists in its checkpoint, and old fences in the free rows of its table."""
    node = s.SingleNode()
    s.install(node, old_daemon)
    node.start()
    before = peaks.pages(node)
    peak = peaks.Peak(node, 12000)
    programs = Programs(node, old_tool)
    at_peak = peaks.pages(node)
    peak.end()
    s.install(node, t.LOCKFSD)
    t.same(s.reload(node), 0, "this tree takes over from the release after a peak")
    peaks.check_shrinks(node, before, at_peak, "it returns the memory that the release has kept")
    peaks.Peak(node, 1000).end()
    s.crash(node)
    t.ok(programs.are_undisturbed(), "the locks that were taken at the peak outlast that, another peak and a crash")
    node.die()


def upgrade_with_stops(old_tool, old_daemon):
    """An upgraded voter must win an election with a voter of the release, whose log is shorter."""
    cluster = s.cluster("--ttl", "60s", program=old_daemon)
    first, (second, last) = cluster.leader(), cluster.followers()
    programs = Programs(last, old_tool)
    tokens = []

    def take_turns(*nodes):
        tokens.extend(int(tool(node, NEW_TOOL, "run", node.path("turns"), "-c", "echo $LOCKFS_TOKEN")) for node in nodes)

    cluster.isolate(last)
    take_turns(first, second)
    for node in (first, second):
        node.die()
        node.boot()
    cluster.heal()
    s.install(first, t.LOCKFSD)
    for node in (first, second):
        cluster.start(node)
        take_turns(node, last)
    second.stop()
    s.install(second, t.LOCKFSD)
    cluster.start(second)
    s.install(last, t.LOCKFSD)
    t.same(s.reload(last), 0, "the last machine is upgraded after the others were stopped for it")
    take_turns(*cluster)
    t.same(tokens, sorted(set(tokens)), "tokens grow while machines are stopped and upgraded")
    t.ok(programs.are_undisturbed(), "the holders of the machine that was never stopped keep their locks")
    programs.release()
    c.check_equal(cluster)


def copies_while_mixed(old_daemon):
    """Release 0.11.0 runs a worker on a copy while it waits for the voters' consent."""
    cluster = s.cluster(program=old_daemon)
    first, old, moved = cluster
    if first.state()["format"] != "15":
        return
    job = f.Job(first, "job")
    os.utime(first.data + "/identity")
    s.install(first, t.LOCKFSD)
    t.same(s.reload(first), 0, "a directory that has come to look like a copy under the release is upgraded")
    before = v.member_id(moved)
    moved.stop()
    v.copy_files(moved.data, moved)
    moved.start().wait_for_log("upgrade its lockfsd")
    s.install(moved, t.LOCKFSD)
    s.reload(moved)
    t.ok(v.serves(moved) and v.member_id(moved) > before and v.has_members(old, *cluster),
         "a copy that was waiting under the release gets a new id after a reload, beside a voter of the release")
    t.ok(f.reach_state("runs", job), "a holder keeps its lock through a move in a mixed cluster")
    old.kill()
    moved.kill()
    first.kill()
    cluster.always = ("--op-timeout", "2")
    v.recover(first.start())
    t.wait_until(lambda: first.state()["format"] != "15")
    t.same(old.start_refused()[0], t.EXIT_REMOVED, "a voter of the release stops when it returns after a recovery")


def refusals(old_daemon):
    old = s.SingleNode()
    s.install(old, old_daemon)
    old.start()
    holder = old.agent()
    fd = holder.flock_file(old.path("held"), t.EXCLUSIVE)
    token = holder.token_of(fd)
    s.install(old, t.LOCKFSD)
    t.ok(s.reload(old) != 0 and "lockfs backup FILE" in old.log(), "a reload from the release is refused, with advice")
    t.same(c.token_or_errno(holder, fd), token, "the release keeps its locks after the refused reload")
    holder.kill()
    old.stop()
    files = lambda: {name: os.stat(old.data + "/" + name).st_mtime_ns for name in os.listdir(old.data)}
    before, said = files(), len(old.log())
    old.spawn()
    t.ok(old.wait(30) != 0 and "lockfs backup FILE" in old.log()[said:], "the data of the release are refused, with advice")
    t.same(files(), before, "the refused data are unchanged")

    for first, second, words in ((old_daemon, t.LOCKFSD, "too new"), (t.LOCKFSD, old_daemon, "too old")):
        cluster = c.Cluster(count=2)
        member, newcomer = cluster
        s.install(member, first)
        s.install(newcomer, second)
        cluster.start(member)
        newcomer.spawn("--join", cluster.join_token())
        t.ok(t.comes_true(lambda: "lockfsd is " + words in newcomer.log()), "a node that is %s cannot join" % words)
        t.ok("by backup and restore" in newcomer.log(), "a node that is %s is told how to move" % words)
        newcomer.die()
        member.die()


def restore(old_tool, old_daemon):
    old = s.SingleNode()
    s.install(old, old_daemon)
    old.start("--fence", "on")
    Programs(old, old_tool)
    backup = t.base() + "/backup"
    tool(old, old_tool, "backup", "--mount", old.mount, backup)
    next_token = lambda node, program: int(tool(node, program, "run", node.path("turns"), "-c", "echo $LOCKFS_TOKEN"))
    last_token = next_token(old, old_tool)
    old.die()

    new = s.SingleNode().start("--restore", backup, "--others-stopped")
    t.ok(old.name + "-directory" in new.ls(), "this tree restores the locks of a backup that the release wrote")
    t.same(new.cat(old.name + "-text"), "content", "this tree restores the files of that backup")
    job = old.name + "-job.lock"
    t.ok(job in tool(new, NEW_TOOL, "jobs", new.path(job)), "this tree restores its jobs")
    t.ok(next_token(new, NEW_TOOL) > last_token, "tokens after that restore are larger than all before")


def test():
    revision = os.environ.get("REV") or revisions.last_release()
    old_tool, old_daemon = build(revision)
    restore(old_tool, old_daemon)
    if revision and not revisions.can_upgrade_from(revision):
        refusals(old_daemon)
        old_tool, old_daemon = NEW_TOOL, t.LOCKFSD
    upgrade_while_stopped(old_daemon)
    unlink_after_upgrade(old_daemon)
    upgrade_after_peak(old_tool, old_daemon)
    upgrade_with_stops(old_tool, old_daemon)
    copies_while_mixed(old_daemon)

    cluster = s.cluster("--fence", "on", program=old_daemon, learners=1)
    programs = [Programs(node, old_tool) for node in cluster]
    upgrade(cluster, programs, old_tool)
    fencing(cluster, programs)
    for each in programs:
        each.release()
    restart_all(cluster)


t.main(test, limit_s=500)
