#!/usr/bin/python3 -B
"""Tests the drain: after SIGTERM, the daemon refuses new claims and waits for the existing ones to end.

The test sends SIGTERM while a lock is held, and ends the drain by a release, the timeout or a second signal.
"""

import fcntl
import os
import signal
import time

import lockfs_test as t


def begin(node):
    """
    Sets up a holder, a waiter and an idle agent, and sends SIGTERM. Returns the agents and the holder's
    descriptor.
    """
    os.makedirs(node.path("lock"), exist_ok=True)
    a, b, c = t.Agent(), t.Agent(), t.Agent()
    fd = a.acquire(node.path("lock", "x"))
    fb = b.plain(node.path("lock", "y"))
    b.begin("flock", fb, t.EXCLUSIVE)
    t.wait_until(lambda: t.cat(node.path("lock", "waiters")))
    node.process.terminate()
    return a, b, c, fd


def ended_by_release(node):
    node.start().make_unlimited()
    os.makedirs(node.path("apt", "partial"))
    a, b, c, fd = begin(node)
    t.same(t.outcome(b.finish), "ENOLCK", "a waiter gets ENOLCK when the drain begins")
    t.fails("ENOLCK", "O_EXCL during a drain", c.acquire, node.unlimited("other"))
    t.fails("ENOLCK", "flock during a drain", c.flock_file, node.path("other"), t.SHARED)
    fc = c.plain(node.path("other"))
    t.fails("ETIMEDOUT", "F_SETLK during a drain", c.lock_range, fc, fcntl.F_SETLK, fcntl.F_WRLCK)
    c.close(fc)
    result = t.run(["apt-get", "-o", "Dir::Cache::archives=" + node.path("apt"), "clean"])
    t.same((result.returncode, "Not using locking" in result.stderr), (100, False),
           "apt does not go on without its lock during a drain, as it would after ENOLCK")
    t.ok(a.token_of(fd) > 0, "a claim stays held during a drain")
    t.same(a.write(fd, b"still"), 5, "a claim can be written during a drain")
    t.same(c.cat(node.path("lock", "x")), "still", "a claim can be read during a drain")
    t.same(node.process.poll(), None, "a draining daemon waits for the claim")
    a.close(fd)
    t.same(node.wait(), 0, "the last release ends a draining daemon with 0")
    t.same(t.mounts(node.mount), [t.GUARD], "only the guard is mounted after a drain")
    for agent in (a, b, c):
        agent.kill()


def ended_by_timeout(node):
    node.start("--drain-timeout", "1")
    started = time.monotonic()
    a, b, c, fd = begin(node)
    t.same(node.wait(), 0, "--drain-timeout 1: the daemon ends although a claim is held")
    t.ok(0.9 <= time.monotonic() - started, "a draining daemon waits for the whole --drain-timeout")
    t.ok(a.is_killed(), "a holder is killed after --drain-timeout")
    for agent in (a, b, c):
        agent.kill()


def twice(node):
    node.start("--drain-timeout", "3600")
    a, b, c, fd = begin(node)
    t.same(t.outcome(b.finish), "ENOLCK", "the first SIGTERM begins a drain")
    node.process.terminate()
    t.same(node.wait(30), 0, "a second SIGTERM ends the daemon at once")
    t.ok(a.is_killed(), "a holder is killed after a second SIGTERM")
    node.start()
    t.same(t.cat(node.path("lock", "holders")), "",
           "a claim that a second SIGTERM has ended is gone after the next start")
    for agent in (a, b, c):
        agent.kill()
    started = time.monotonic()
    t.same(node.stop(), 0, "SIGTERM ends a daemon without claims with 0")
    t.ok("no claims are held" in node.log(), "a daemon without claims logs that it waits for nothing")
    t.ok(time.monotonic() - started < 10 * t.SLOW, "a daemon without claims ends at once")


def open_handles(node):
    """Open files that hold no lock do not delay the daemon's exit."""
    node.start()
    a = t.Agent()
    a.plain(node.path("lock", "x"))
    a.open(node.path("lock"), os.O_RDONLY | os.O_DIRECTORY)
    a.chdir(node.path("lock"))
    t.same(node.stop(), 0, "open files and working directories do not keep the daemon")
    t.same(t.mounts(node.mount), [t.GUARD], "open files and working directories do not keep the mount")
    a.kill()


def repeated_signals():
    """The daemon exits cleanly even if stop signals keep arriving until it is gone."""
    codes = []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP) * 3:
        node = t.Node().start()
        while node.process.poll() is None:
            node.process.send_signal(number)
        codes.append(node.process.returncode)
    t.same(codes, [0] * len(codes), "however often a daemon is told to stop, it ends with 0")


def test():
    repeated_signals()
    node = t.Node()
    for part in (ended_by_release, ended_by_timeout, twice, open_handles):
        t.note(part.__name__)
        part(node)


t.main(test)
