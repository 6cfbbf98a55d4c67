#!/usr/bin/python3 -B
"""Tests the errors that need a second node, such as those for a lock that is held elsewhere."""

import collections
import errno
import fcntl
import os
import select
import signal
import struct

import cluster_test as c
import lockfs_test as t

WAIT_MAX_S = 7


def _in_the_way(fd):
    """Asks F_GETLK about a write lock on the whole file. Returns the type and PID of the conflicting lock."""
    asked = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
    kind, _, _, _, pid = struct.unpack("hhqqi4x", fcntl.fcntl(fd, fcntl.F_GETLK, asked))
    return kind, pid


def _take_in_turn(take, give_back):
    """Acquires and releases a name forever. Both arguments are the name of a function in `os`, and its arguments."""
    while True:
        taken = t.outcome(getattr(os, take[0]), *take[1:])
        if isinstance(taken, str):
            continue
        t.outcome(getattr(os, give_back[0]), taken if taken is not None else give_back[1])


def _outcomes(count, name, *args):
    """Makes a call `count` times, and returns how often each errno occurred."""
    found = collections.Counter()
    for _ in range(count):
        result = t.outcome(getattr(os, name), *args)
        found[result if isinstance(result, str) and result in errno.errorcode.values() else ""] += 1
        if name == "open" and isinstance(result, int):
            found["read " + str(t.outcome(os.read, result, 1))] += 1
            os.close(result)
    return found


t.AGENT_CALLS.update(in_the_way=_in_the_way, take_in_turn=_take_in_turn, outcomes=_outcomes)


def held(one, two):
    """Calls on a lock that another node holds fail with EEXIST, EAGAIN, EBUSY or EPERM."""
    a, b = one.agent(), two.agent()
    a.mkdir(one.path("job"))
    here, there = one.path("job", "x"), two.path("job", "x")
    fd, other = a.plain(here), b.plain(there)
    a.lock_range(fd, fcntl.F_SETLK, fcntl.F_WRLCK)
    t.same(b.in_the_way(other), (fcntl.F_WRLCK, 0), "F_GETLK names no process of another node")
    t.same(a.child().in_the_way(fd), (fcntl.F_WRLCK, a.pid), "F_GETLK names a holder of its own node")
    t.fails(("EAGAIN", "EACCES"), "F_SETLK of a file that another node has locked",
            b.lock_range, other, fcntl.F_SETLK, fcntl.F_RDLCK)
    t.fails("EAGAIN", "flock of a file that another node has locked", b.flock, other, t.SHARED | t.NONBLOCK)
    t.fails("EEXIST", "O_EXCL of a file that another node has locked", b.acquire, there)
    t.fails("ENOTEMPTY", "rmdir of a lock that another node holds", b.rmdir, two.path("job"))
    t.same(t.outcome(b.unlink, there), None, "unlink of a file that another node holds by fcntl succeeds")
    t.same(a.token_of(fd), int(two.cat("job", "token")), "the fcntl lock outlasts another node's unlink")
    a.close(fd)
    fd = a.acquire(here)
    t.fails("EBUSY", "unlink of another node's O_EXCL claim", b.unlink, there)
    t.fails("EBUSY", "rename of another node's claim", b.rename, there, two.path("job", "y"))
    t.fails("EPERM", "a write to another node's claim", b.write, other, b"x")
    t.fails("EPERM", "utime of another node's claim", b.utime, there)
    t.fails("EPERM", "ftruncate of another node's claim", b.ftruncate, other, 0)
    t.fails("EINVAL", "making a held lock unlimited", b.put,
            two.path("job", ".limit"), "unlimited\n")
    t.same(a.token_of(fd), int(two.cat("job", "token")), "the claim outlasts the refused calls of another node")
    a.kill()
    b.kill()


def lockfiles(one, two):
    """Changing a lockfile that contains the PID of a process on another node fails with EBUSY."""
    a, b = one.agent(), two.agent()
    a.mkdir(one.path("files", "errors"))
    a.chdir(one.path("files", "errors"))
    b.chdir(two.path("files", "errors"))
    make = "set -Ce; mkdir directory.lock; echo $PPID >directory.lock/pid; ln -s $PPID link.lock"
    a.shell(make + "; echo $PPID >file.lock")
    for name in ("directory.lock/pid", "link.lock", "file.lock"):
        t.fails("EBUSY", "unlink of another node's " + name, b.unlink, name)
    t.fails("EBUSY", "rename of another node's directory", b.rename, "directory.lock", "moved")
    t.fails("EEXIST", "a symlink in the place of another node's file", b.symlink, "you", "file.lock")
    t.fails("EBUSY", "a write to another node's lockfile", b.put, "file.lock", "x")
    t.same(sorted(b.listdir(".")), ["directory.lock", "file.lock", "link.lock"],
           "the lockfiles outlast the refused calls of another node")
    for name in ("directory.lock", "link.lock"):
        t.note(b.shell("'%s/lockfs' release --force %s" % (t.BUILD, name)).stderr)
    t.ok(a.is_killed(), "lockfs release --force kills the process whose PID is in another node's lockfiles")
    a = one.agent()
    a.chdir(one.path("files", "errors"))
    t.ok(t.comes_true(lambda: not a.listdir(".")), "all lockfiles of that process are removed")
    t.same((a.shell(make + "; rm -r ./*").returncode, b.listdir(".")), (0, []),
           "the node that made the lockfiles can remove them")
    a.kill()
    b.kill()


def changes_hands(one, two):
    """A process that looks a name up or opens it never gets ESTALE while others take the name in turn."""
    file, directory = ("job", "x"), ("files", "d.lock")
    lock, in_root = ("made",), lambda path: ("mkdir", path)
    looker = one.agent()
    for name, take, give_back, looks in (
            (file, lambda path: ("open", path, t.CLAIM), ("close",),
             (("open", os.O_RDONLY), ("open", os.O_RDWR | os.O_CREAT), ("stat",))),
            (directory, lambda path: ("mkdir", path), ("rmdir",),
             (("open", os.O_RDONLY | os.O_DIRECTORY), ("stat",), ("listdir",),
              ("open", os.O_RDONLY | os.O_CREAT))),
            (lock, in_root, ("rmdir",), (("listdir",), ("open", os.O_RDONLY | os.O_DIRECTORY)))):
        takers = [node.agent() for node in (one, two)]
        for node, taker in zip((one, two), takers):
            path = node.path(*name)
            taker.begin("take_in_turn", take(path), (*give_back, path))
        for call, *args in looks:
            found = looker.outcomes(500, call, one.path(*name), *args)
            t.note(dict(found))
            t.ok(found and not any("ESTALE" in result for result in found),
                 "%s of %s never gets ESTALE while the name changes hands" %
                 (" ".join(map(str, (call, *args))), name[-1]))
        for taker in takers:
            taker.kill()
    looker.kill()


def lost(one, two):
    """A holder's calls fail with ESTALE after another node has revoked its claim."""
    a, b = one.agent(), two.agent()
    fd = a.acquire(one.path("job", "x"))
    a.on_loss(fd, signal.SIGUSR1)
    t.same(t.outcome(b.force, two.path("job", "x")), None, "another node revokes a claim")
    t.ok(t.comes_true(lambda: "process %d (errors.t) on %s revoked" % (b.pid, two.name)
                      in one.log()), "the log of the holder's node names who revoked the claim")
    t.same([t.outcome(a.token_of, fd), t.outcome(a.lease_of, fd), t.outcome(a.write, fd, b"x"),
            t.outcome(a.flock, fd, t.EXCLUSIVE | t.NONBLOCK),
            t.outcome(a.cat, one.path("job", "token"))],
           ["ESTALE"] * 5, "every call of a revoked holder gets ESTALE")
    t.same(a.poll_loss(fd, 10000) & select.POLLERR, select.POLLERR, "poll of a revoked claim reports POLLERR")
    t.same(a.signals_seen(), [signal.SIGUSR1], "a revoked holder gets its signal")
    t.ok(isinstance(c.try_acquire(b, two.path("job", "x")), int), "another node gets the revoked lock")
    a.kill()
    b.kill()


def waits_for_long(one, two):
    """A long wait fails with ENOLCK before the kernel's request timeout would abort the mount."""
    a, b, c = two.agent(), one.agent(), one.agent()
    state = one.state()
    t.same((state["wait_max_ms"], state["wait_max_ms_follows_from"]),
           ("%d" % (WAIT_MAX_S * 1000), "fs.fuse.max_request_timeout"),
           "the status shows the longest wait and the sysctl that it follows from")
    t.ok(t.comes_true(lambda: "fs.fuse.max_request_timeout" in one.log()),
         "the log names fs.fuse.max_request_timeout at the start")
    t.ok("wait_max_ms" not in two.state(), "a node without that sysctl has no longest wait")
    fd = a.flock_file(two.path("job", "x"), t.EXCLUSIVE)
    c.begin("shell", "'%s/lockfs' run '%s' -- echo done" % (t.BUILD, one.path("job")))
    t.ok(t.comes_true(lambda: len(one.rows("job", "waiters")) == 1), "lockfs run waits")
    t.fails("ENOLCK", "a flock that waits longer than the kernel allows",
            b.flock_file, one.path("job", "y"), t.EXCLUSIVE)
    t.ok(t.comes_true(lambda: "(errors.t) has waited for too long" in one.log()),
         "the log names the process that has waited for too long")
    t.ok(t.comes_true(lambda: "(echo) has waited for too long" in one.log()),
         "the log names the command of lockfs run that has waited for too long")
    t.ok(t.comes_true(lambda: len(one.rows("job", "waiters")) == 1), "lockfs run queues again after ENOLCK")
    a.close(fd)
    t.same(c.finish().stdout, "done\n", "lockfs run gets the lock after it has queued again")
    for agent in (a, b, c):
        agent.kill()


def stops(one, two):
    """New locks fail with ENOLCK on a node that is draining, but not on other nodes."""
    a, b = one.agent(), one.agent()
    fd, _ = c.acquires_within(a, one.path("job", "x"), 10)  # the last holder died a moment ago
    one.begin_drain()
    t.same(c.try_acquire(b, one.unlimited("new")), "ENOLCK", "a node that drains: ENOLCK")
    t.ok(isinstance(c.try_acquire(two.shared_agent(), two.unlimited("new")), int), "other nodes grant locks while one drains")
    t.ok(a.token_of(fd) > 0, "a claim stays held while its node drains")
    a.kill()
    t.same(one.wait(), 0, "a draining daemon exits with 0 when its last claim ends")
    b.kill()


def unknown(cluster):
    """A cut-off leader logs a change, which may be committed when the leader is back."""
    leader = cluster.leader()
    agent = leader.agent()
    agent.mkdir(leader.path("changed"))
    cluster.isolate(leader)
    result = agent.shell("'%s/lockfs' set '%s' delay=1" % (t.BUILD, leader.path("changed")))
    cluster.heal()
    cluster.wait_ready()
    t.same(result.returncode, 69, "lockfs set without a quorum exits with 69")
    done = leader.cat("changed", ".delay") == "1\n"
    t.ok("may still" in result.stderr or not done,
         "lockfs set warns that a change which timed out may still take effect")
    agent.kill()


def test():
    cluster = c.Cluster(always=("--drain-timeout", "60"))
    one, two, _ = cluster
    # Fake the sysctl for one node, so that the real kernel setting stays unchanged.
    with open(t.base() + "/timeout", "w") as file:
        file.write("%d\n" % (2 * WAIT_MAX_S))
    one.init.run("mount", "--bind", file.name, "/proc/sys/fs/fuse/max_request_timeout")
    cluster.start()
    one.make_unlimited()
    for part in (held, lockfiles, changes_hands, lost, waits_for_long, stops):
        t.note(part.__name__)
        part(one, two)
    one.start()
    cluster.wait_ready()
    unknown(cluster)


t.main(test)
