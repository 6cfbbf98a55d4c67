#!/usr/bin/python3 -B
"""What is held on one node, and how the others are refused: each error that needs a second node."""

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
    """F_GETLK of a write lock of the whole file: the type and the pid that it names."""
    asked = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
    kind, _, _, _, pid = struct.unpack("hhqqi4x", fcntl.fcntl(fd, fcntl.F_GETLK, asked))
    return kind, pid


def _take_in_turn(take, give_back):
    """Takes and gives back for as long as the process lives. Each is a call of `os`: its name, arguments."""
    while True:
        taken = t.outcome(getattr(os, take[0]), *take[1:])
        if isinstance(taken, str):
            continue
        t.outcome(getattr(os, give_back[0]), taken if taken is not None else give_back[1])


def _outcomes(count, name, *args):
    """How often each errno came of a call, which is made that often."""
    found = collections.Counter()
    for _ in range(count):
        result = t.outcome(getattr(os, name), *args)
        found[result if isinstance(result, str) and result in errno.errorcode.values() else ""] += 1
        if name == "open" and isinstance(result, int):
            found["read " + str(t.outcome(os.read, result, 1))] += 1
            os.close(result)
    return found


t.ACTS.update(in_the_way=_in_the_way, take_in_turn=_take_in_turn, outcomes=_outcomes)


def held(one, two):
    """EEXIST, EWOULDBLOCK, EAGAIN, EBUSY, EPERM."""
    a, b = one.agent(), two.agent()
    a.mkdir(one.path("job"))
    here, there = one.path("job", "x"), two.path("job", "x")
    fd, other = a.plain(here), b.plain(there)
    a.lock_range(fd, fcntl.F_SETLK, fcntl.F_WRLCK)
    t.same(b.in_the_way(other), (fcntl.F_WRLCK, 0), "F_GETLK names no process of another node")
    t.same(a.child().in_the_way(fd), (fcntl.F_WRLCK, a.pid), "but those of its own")
    t.fails(("EAGAIN", "EACCES"), "fcntl", b.lock_range, other, fcntl.F_SETLK, fcntl.F_RDLCK)
    t.fails("EAGAIN", "flock", b.flock, other, t.SHARED | t.NONBLOCK)
    t.fails("EEXIST", "O_EXCL", b.acquire, there)
    t.fails("ENOTEMPTY", "rmdir of its lock", b.rmdir, two.path("job"))
    t.same(t.outcome(b.unlink, there), None, "unlink of what is held by fcntl: 0")
    t.same(a.token_of(fd), int(two.cat("job", "token")), "and it is held")
    a.close(fd)
    fd = a.acquire(here)
    t.fails("EBUSY", "unlink of what is held by creating", b.unlink, there)
    t.fails("EBUSY", "rename of it", b.rename, there, two.path("job", "y"))
    t.fails("EPERM", "a write", b.write, other, b"x")
    t.fails("EPERM", "a touch", b.utime, there)
    t.fails("EPERM", "ftruncate", b.ftruncate, other, 0)
    t.fails("EINVAL", "a setting that cannot be while it is held", b.put,
            two.path("job", ".limit"), "unlimited\n")
    t.same(a.token_of(fd), int(two.cat("job", "token")), "none of these did any harm")
    a.kill()
    b.kill()


def lockfiles(one, two):
    """EBUSY: lockfiles that hold the number of a process on another node."""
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
    t.fails("EBUSY", "a write to it", b.put, "file.lock", "x")
    t.same(sorted(b.listdir(".")), ["directory.lock", "file.lock", "link.lock"], "all is there still")
    for name in ("directory.lock", "link.lock"):
        t.note(b.shell("'%s/lockfs' release --force %s" % (t.BUILD, name)).stderr)
    t.same(a.listdir("."), ["file.lock"], "lockfs release --force takes them from anywhere")
    t.same((a.shell(make + "; rm -r ./*").returncode, b.listdir(".")), (0, []), "their own node removes them")
    a.kill()
    b.kill()


def changes_hands(one, two):
    """Who looks at a name, or opens it, while others take it in turn is never told ESTALE."""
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
                 "%s of %s that changes hands" % (" ".join(map(str, (call, *args))), name[-1]))
        for taker in takers:
            taker.kill()
    looker.kill()


def lost(one, two):
    """ESTALE: revoked from another node."""
    a, b = one.agent(), two.agent()
    fd = a.acquire(one.path("job", "x"))
    a.on_loss(fd, signal.SIGUSR1)
    t.same(t.outcome(b.force, two.path("job", "x")), None, "another node revokes a claim")
    t.ok(t.wait_until(lambda: "process %d (errors.t) on %s revoked" % (b.pid, two.name)
                      in one.log()), "whose log names who did it")
    t.same([t.outcome(a.token_of, fd), t.outcome(a.lease_of, fd), t.outcome(a.write, fd, b"x"),
            t.outcome(a.flock, fd, t.EXCLUSIVE | t.NONBLOCK),
            t.outcome(a.cat, one.path("job", "token"))],
           ["ESTALE"] * 5, "its holder gets ESTALE for all that it does")
    t.same(a.poll_loss(fd, 10000) & select.POLLERR, select.POLLERR, "POLLERR")
    t.same(a.signals_seen(), [signal.SIGUSR1], "and the signal")
    t.ok(isinstance(c.tries(b, two.path("job", "x")), int), "the other node gets it")
    a.kill()
    b.kill()


def waits_for_long(one, two):
    """ENOLCK, where the kernel would end the mount for a request that is too old."""
    a, b, c = two.agent(), one.agent(), one.agent()
    state = one.state()
    t.same((state["wait_max_ms"], state["wait_max_ms_follows_from"]),
           ("%d" % (WAIT_MAX_S * 1000), "fs.fuse.max_request_timeout"), "status says how long, and why")
    t.ok(t.wait_until(lambda: "fs.fuse.max_request_timeout" in one.log()),
         "so does the log, at the start")
    t.ok("wait_max_ms" not in two.state(), "on that node alone")
    fd = a.flock_file(two.path("job", "x"), t.EXCLUSIVE)
    c.begin("shell", "'%s/lockfs' run '%s' -- echo done" % (t.BUILD, one.path("job")))
    t.ok(t.wait_until(lambda: len(one.rows("job", "waiters")) == 1), "lockfs run waits")
    t.fails("ENOLCK", "who waits too long", b.flock_file, one.path("job", "y"), t.EXCLUSIVE)
    t.ok(t.wait_until(lambda: "(errors.t) has waited for too long" in one.log()), "as the log says")
    t.ok(t.wait_until(lambda: "(lockfs) has waited for too long" in one.log()), "lockfs run, too")
    t.ok(t.wait_until(lambda: len(one.rows("job", "waiters")) == 1), "which queues again")
    a.close(fd)
    t.same(c.finish().stdout, "done\n", "and gets the lock")
    for agent in (a, b, c):
        agent.kill()


def stops(one, two):
    """ENOLCK on a node that drains, and on no other."""
    a, b = one.agent(), one.agent()
    fd, _ = c.acquires_within(a, one.path("job", "x"), 10)  # the last holder died a moment ago
    one.begin_drain()
    t.same(c.tries(b, one.unlimited("new")), "ENOLCK", "a node that drains: ENOLCK")
    t.ok(isinstance(c.tries(two.eye(), two.unlimited("new")), int), "the others grant")
    t.ok(a.token_of(fd) > 0, "and what is held is held")
    a.kill()
    t.same(one.wait(), 0, "until it is released, and it ends")
    b.kill()


def unknown(cluster):
    """A leader is cut off, and asked for a change that is logged by it, and done when it is back."""
    leader = cluster.leader()
    agent = leader.agent()
    agent.mkdir(leader.path("changed"))
    cluster.isolate(leader)
    result = agent.shell("'%s/lockfs' set '%s' delay=1" % (t.BUILD, leader.path("changed")))
    cluster.heal()
    cluster.wait_ready()
    t.same(result.returncode, 69, "lockfs set without a majority")
    done = leader.cat("changed", ".delay") == "1\n"
    t.ok("may still" in result.stderr or not done, "does not deny what is done later")
    agent.kill()


def test():
    cluster = c.Cluster(always=("--drain-timeout", "60"))
    one, two, _ = cluster
    # As if this were the setting of its kernel, which the test leaves alone.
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
