#!/usr/bin/python3 -B
"""SIGTERM drains: nobody new gets in, and the daemon waits for those that are."""

import fcntl
import os
import signal
import time

import lockfs_test as t


def begin(node):
    """A holder, a waiter, and a SIGTERM that has arrived."""
    os.makedirs(node.path("lock"), exist_ok=True)
    a, b, c = t.Agent(), t.Agent(), t.Agent()
    fd = a.acquire(node.path("lock", "x"))
    fb = b.plain(node.path("lock", "y"))
    b.begin("flock", fb, t.EXCLUSIVE)
    t.wait_until(lambda: t.cat(node.path("lock", "waiters")))
    node.process.terminate()
    return a, b, c, fd


def patient(node):
    node.start().make_unlimited()
    os.makedirs(node.path("apt", "partial"))
    a, b, c, fd = begin(node)
    t.same(t.outcome(b.finish), "ENOLCK", "who waits gets ENOLCK")
    t.fails("ENOLCK", "a new claim", c.acquire, node.unlimited("other"))
    t.fails("ENOLCK", "a new flock", c.flock_file, node.path("other"), t.SHARED)
    fc = c.plain(node.path("other"))
    t.fails("ETIMEDOUT", "a new lock by fcntl", c.lock_range, fc, fcntl.F_SETLK, fcntl.F_WRLCK)
    c.close(fc)
    result = t.run(["apt-get", "-o", "Dir::Cache::archives=" + node.path("apt"), "clean"])
    t.same((result.returncode, "Not using locking" in result.stderr), (100, False),
           "apt, which takes ENOLCK there for leave to go on without a lock, does not")
    t.ok(a.token_of(fd) > 0, "the claim stands")
    t.same(a.write(fd, b"still"), 5, "and can be written")
    t.same(c.cat(node.path("lock", "x")), "still", "others can look")
    t.same(node.process.poll(), None, "the daemon waits for it")
    a.close(fd)
    t.same(node.wait(), 0, "its release ends the daemon with 0")
    t.same(t.mounts(node.mount), [t.GUARD], "nothing but the guard is left")
    for agent in (a, b, c):
        agent.kill()


def impatient(node):
    node.start("--drain-timeout", "1")
    started = time.monotonic()
    a, b, c, fd = begin(node)
    t.same(node.wait(), 0, "--drain-timeout 1: the daemon ends although a claim is held")
    t.ok(0.9 <= time.monotonic() - started, "not before its time")
    t.fails(("ENOTCONN", "ESTALE"), "the claim is lost", a.token_of, fd)
    for agent in (a, b, c):
        agent.kill()


def twice(node):
    node.start("--drain-timeout", "3600")
    a, b, c, fd = begin(node)
    t.same(t.outcome(b.finish), "ENOLCK", "it drains")
    node.process.terminate()
    t.same(node.wait(30), 0, "a second SIGTERM ends it at once")
    t.fails(("ENOTCONN", "ESTALE"), "the claim is lost", a.token_of, fd)
    node.start()
    t.same(t.cat(node.path("lock", "holders")), "", "and not there after the next start")
    for agent in (a, b, c):
        agent.kill()
    started = time.monotonic()
    t.same(node.stop(), 0, "without claims SIGTERM ends it")
    t.ok("no claims are held" in node.log(), "which says that nothing is waited for")
    t.ok(time.monotonic() - started < 10 * t.SLOW, "at once")


def open_handles(node):
    """Handles that hold nothing do not keep the daemon."""
    node.start()
    a = t.Agent()
    a.plain(node.path("lock", "x"))
    a.open(node.path("lock"), os.O_RDONLY | os.O_DIRECTORY)
    a.chdir(node.path("lock"))
    t.same(node.stop(), 0, "open files and working directories do not keep the daemon")
    t.same(t.mounts(node.mount), [t.GUARD], "nor the mount")
    a.kill()


def to_the_end():
    """Signals until the very end change nothing."""
    codes = []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP) * 3:
        node = t.Node().start()
        while node.process.poll() is None:
            node.process.send_signal(number)
        codes.append(node.process.returncode)
    t.same(codes, [0] * len(codes), "however often a daemon is told to stop, it ends with 0")


def test():
    to_the_end()
    node = t.Node()
    for part in (patient, impatient, twice, open_handles):
        t.note(part.__name__)
        part(node)


t.main(test)
