#!/usr/bin/python3 -B
"""What a process can still do after it has lost a lock."""

import fcntl
import os

import cluster_test as c
import lockfs_test as t
import programs_test as p

TRY = t.EXCLUSIVE | t.NONBLOCK
PLACES = (("the root", "."), ("files", "files"))


def _lock_byte(fd, byte, how=TRY):
    fcntl.lockf(fd, how, 1, byte)


def _with_library(name, path):
    """Loses a lock within the library's `with`. Returns whether its next `with` locks again."""
    lock = __import__(name).FileLock(path) if name == "filelock" else __import__(name).Lock(path)
    with lock:
        t.force(path)
    with lock:
        return t.run(["flock", "-n", path, "true"]).returncode == 1


t.ACTS.update(lock_byte=_lock_byte, with_library=_with_library)
WAYS = (("flock", lambda agent, fd, how: agent.flock(fd, how)),
        ("fcntl", lambda agent, fd, how: agent.lock_byte(fd, 0, how)))


def inside(node, place):
    agent = node.agent()
    agent.chdir(node.path(place))
    return agent


def succeeds(name, call, *args):
    t.same(t.outcome(call, *args), None, name)


def unlocks(one, two):
    for where, place in PLACES:
        a, b = inside(one, place), inside(two, place)
        for way, lock in WAYS:
            fd = a.plain(way)
            lock(a, fd, TRY)
            b.force(way)
            succeeds("%s, %s: unlocking a lost lock succeeds" % (where, way), lock, a, fd, t.UNLOCK)
            t.fails("ESTALE", "%s, %s: locking it again" % (where, way), lock, a, fd, TRY)
            a.close(fd)
            fd = a.acquire("unlinked")
            lock(a, fd, TRY)
            a.unlink("unlinked")
            succeeds("%s, %s: unlocking an unlinked file succeeds" % (where, way),
                     lock, a, fd, t.UNLOCK)
            a.close(fd)
    a = inside(one, ".")
    a.mkdir("removed")
    fd = a.plain("removed/file")
    a.rmdir("removed")
    succeeds("unlocking in a lock that was removed succeeds", a.flock, fd, t.UNLOCK)


def libraries(one):
    for name in ("filelock", "portalocker"):
        t.same(t.outcome(inside(one, "files").with_library, name, name), True,
               "%s locks again after a loss" % name)


def cut_off(cluster):
    victim, other = cluster.followers()
    a, b = inside(victim, "."), inside(other, ".")
    held = [(way, lock, a.plain("cut-" + way)) for way, lock in WAYS]
    for _, lock, fd in held:
        lock(a, fd, TRY)
    cluster.isolate(victim)
    for way, lock, fd in held:
        succeeds(way + ": unlocking without a majority succeeds", lock, a, fd, t.UNLOCK)
    cluster.heal()
    for way, lock, _ in held:
        succeeds(way + ": another node gets that lock", lock, b, b.plain("cut-" + way), t.EXCLUSIVE)
    cluster.wait_ready(victim)


def body():
    cluster = c.Cluster(*p.TTL).start()
    one, two = cluster.followers()[0], cluster.leader()
    unlocks(one, two)
    libraries(one)
    cut_off(cluster)


t.main(body)
