#!/usr/bin/python3 -B
"""Tests `.delay`, which keeps a lock from being granted for a while after a claim has ended uncleanly.

Most parts cause the unclean end by killing and restarting the daemon while an agent holds the lock.
"""

import os
import time

import lockfs_test as t

# Delays in seconds. LONG never expires during the test, and SHORT can be waited for.
LONG, SHORT = "3600", "2"


def make(node, name, delay, limit="1"):
    path = node.path(name)
    os.mkdir(path)
    t.put(path + "/.delay", delay + "\n")
    t.put(path + "/.limit", limit + "\n")
    return path


def delays(path):
    """Returns the lines of `holders` that describe delays, split into fields."""
    lines = [line.split() for line in t.cat(path + "/holders").splitlines()]
    return [line for line in lines if line[1] == "delay"]


def crash(node):
    """Kills and restarts the daemon. Returns a time by which it had started."""
    node.kill()
    node.start()
    return time.monotonic()


def clean(node):
    """A clean end causes no delay."""
    path = make(node, "clean", LONG)
    a = t.Agent()
    a.close(a.acquire(path + "/x"))
    a.close(a.flock_file(path + "/x", t.EXCLUSIVE))
    fd = a.plain(path + "/x")
    a.lockf(fd, os.F_TLOCK, 0)
    a.close(fd)
    fd = a.acquire(path + "/x")
    a.unlink(path + "/x")
    a.close(fd)
    fd = a.acquire(path + "/x")
    a.kill()
    t.same((t.cat(path + "/holders"), delays(path)), ("", []),
           "close, unlock, unlink and kill -9 of the holder leave no delay")
    fd = t.outcome(t.acquire, path + "/x")
    t.ok(isinstance(fd, int), "the next claim after a clean end is granted at once")
    os.close(fd)
    node.restart()
    t.same(delays(path), [], "a stop of the daemon while nothing is held leaves no delay")
    crash(node)
    t.same(delays(path), [], "kill -9 of the daemon while nothing is held leaves no delay")
    fd = t.outcome(t.acquire, path + "/x")
    t.ok(isinstance(fd, int), "a lock that was free at a crash is free after it")
    os.unlink(path + "/x")
    os.close(fd)
    os.rmdir(path)


def refusals(node):
    """What is refused during a delay."""
    path = make(node, "long", LONG)
    other = make(node, "none", "0")
    a, b, c = t.Agent(), t.Agent(), t.Agent()
    a.acquire(path + "/x")
    b.acquire(other + "/x")
    crash(node)
    found = delays(path)
    t.same([(line[1], line[0], line[2:5], len(line)) for line in found],
           [("delay", "-", ["-"] * 3, 8)], "`holders` has a line for the delay")
    t.ok(0 <= int(found[0][5]) <= 60, "the line of a delay has the seconds since it began")
    t.fails("EEXIST", "O_EXCL of the same name during a delay", c.acquire, path + "/x")
    t.fails("EEXIST", "O_EXCL of another name during a delay", c.acquire, path + "/y")
    t.fails("EAGAIN", "flock during a delay", c.flock_file, path + "/x", t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EAGAIN", "a shared flock during a delay", c.flock_file, path + "/y", t.SHARED | t.NONBLOCK)
    fd = c.plain(path + "/x")
    t.fails("EAGAIN", "lockf during a delay", c.lockf, fd, os.F_TLOCK, 0)
    t.ok("x" not in os.listdir(path), "the claim that has caused a delay is not listed")
    t.fails("ENOTEMPTY", "rmdir during a delay", os.rmdir, path)
    t.fails("EINVAL", "making a lock unlimited during a delay", t.put, path + "/.limit", "unlimited\n")
    t.same(t.outcome(t.put, path + "/.delay", "0\n"), 2, "`.delay` can be changed during a delay")
    t.fails("EEXIST", "O_EXCL in a running delay after `.delay` was set to 0", c.acquire, path + "/x")
    result = t.run([t.BUILD + "/lockfs", "release", "--force", path])
    t.same((result.returncode, "delay" in result.stderr), (66, True),
           "`lockfs release --force` does not end a delay, and names it")
    t.same(delays(other), [], "a lock with `.delay` 0 has no delay after a crash")
    fo = t.outcome(c.acquire, other + "/x")
    t.ok(isinstance(fo, int), "a lock with `.delay` 0 is granted at once after a crash")
    c.close(fo)
    c.begin("flock", fd, t.EXCLUSIVE)
    t.ok(t.comes_true(lambda: t.pids(path + "/waiters") == [c.pid]) and not c.ready(),
         "a blocking flock waits during a delay")
    c.signal(2)
    t.same(t.outcome(c.finish), "EINTR", "a signal interrupts the wait for a delay")
    c.close(fd)
    os.rmdir(other)
    for agent in (a, b, c):
        agent.kill()
    # This delay stays in effect through all later restarts in this file.
    crash(node)
    t.same(len(delays(path)), 1, "a delay outlasts a second restart, and is not duplicated")


def granted_when_over(node):
    path = make(node, "short", SHORT)
    a, b, c = t.Agent(), t.Agent(), t.Agent()
    a.flock_file(path + "/x", t.EXCLUSIVE)
    down = time.monotonic()
    up = crash(node)
    fb = b.plain(path + "/x")
    b.begin("flock", fb, t.EXCLUSIVE)
    fc = c.plain(path + "/y")
    t.wait_until(lambda: t.pids(path + "/waiters") == [b.pid])
    c.begin("lockf", fc, os.F_LOCK, 0)
    t.wait_until(lambda: t.pids(path + "/waiters") == [b.pid, c.pid])
    t.same(len(delays(path)), 1, "the delay is still listed while two processes wait")
    b.finish()
    took = time.monotonic()
    t.ok(took - down >= 2, "a waiter is not granted before the delay is over")
    t.ok(took - up < 2 + 1 * t.SLOW + 1, "a waiter is granted soon after the delay (%.2f s)" % (took - up))
    t.same((t.pids(path + "/holders"), t.pids(path + "/waiters")), ([b.pid], [c.pid]),
           "only the first waiter is granted after the delay")
    t.same(delays(path), [], "`holders` has no line for a delay that is over")
    b.flock(fb, t.UNLOCK)
    c.finish()
    t.same(t.pids(path + "/holders"), [c.pid], "the second waiter is granted without another delay")
    for agent in (a, b, c):
        agent.kill()
    fd = t.outcome(t.acquire, path + "/x")
    t.ok(isinstance(fd, int), "a killed holder causes no new delay")
    os.unlink(path + "/x")
    os.close(fd)
    t.same(t.outcome(os.rmdir, path), None, "rmdir succeeds after the delay")


def counted_anew(node):
    """A restart during a delay starts it over, because the new daemon cannot know how much of it has passed."""
    path = make(node, "anew", SHORT)
    a, b = t.Agent(), t.Agent()
    a.acquire(path + "/x")
    crash(node)
    time.sleep(1.2)  # more than half of the delay
    again = time.monotonic()
    crash(node)
    t.same(len(delays(path)), 1, "a delay outlasts a restart in its middle")
    fb = b.plain(path + "/x")
    b.begin("flock", fb, t.EXCLUSIVE)
    b.finish()
    t.ok(time.monotonic() - again >= 2, "a delay counts in full again after a restart")
    a.kill()
    b.kill()

    # The same with O_EXCL, which does not block and so has to be retried.
    a, b = t.Agent(), t.Agent()
    a.acquire(path + "/x")
    down = time.monotonic()
    crash(node)
    fd = t.eventually(b.acquire, path + "/x", timeout_s=20)
    t.ok(isinstance(fd, int) and time.monotonic() - down >= 2, "O_EXCL is granted when the delay is over")
    a.kill()
    b.kill()
    t.same(t.outcome(os.rmdir, path), None, "rmdir succeeds after a delay that was restarted")


def by_name(node):
    """In an unlimited lock, each file name has its own delay."""
    path = make(node, "names", LONG, "unlimited")
    a, b = t.Agent(), t.Agent()
    a.acquire(path + "/x")
    a.flock_file(path + "/y", t.SHARED)
    crash(node)
    t.same(sorted(line[6] for line in delays(path)), ["x", "y"], "each name has its delay")
    t.fails("EEXIST", "O_EXCL of a delayed name in an unlimited lock", b.acquire, path + "/x")
    t.fails("EAGAIN", "flock of a delayed name in an unlimited lock", b.flock_file, path + "/y", t.SHARED | t.NONBLOCK)
    t.same(os.listdir(path), [], "delayed names are not listed")
    fd = t.outcome(b.acquire, path + "/z")
    t.ok(isinstance(fd, int), "another name is free beside delayed names")
    t.fails("EINVAL", "limiting an unlimited lock with delayed names", t.put, path + "/.limit", "3\n")
    b.unlink(path + "/z")
    t.fails("ENOTEMPTY", "rmdir of an unlimited lock with delayed names", os.rmdir, path)
    crash(node)
    t.same(sorted(line[6] for line in delays(path)), ["x", "y"],
           "a restart keeps the delays of both names, and adds none")
    a.kill()
    b.kill()


def semaphore(node):
    """An unclean end of one claim delays the whole semaphore."""
    path = make(node, "semaphore", SHORT, "3")
    a, b = t.Agent(), t.Agent()
    a.acquire(path + "/x")
    crash(node)
    t.same(len(delays(path)), 1, "a semaphore has one delay")
    t.fails("EEXIST", "O_EXCL in a semaphore during its delay", b.acquire, path + "/y")
    t.same(t.outcome(t.put, path + "/.limit", "5\n"), 2, "the limit of a semaphore can be raised during its delay")
    t.fails("EEXIST", "O_EXCL in a delayed semaphore whose limit was raised", b.acquire, path + "/y")
    fd = t.eventually(b.acquire, path + "/y", timeout_s=20)
    t.ok(isinstance(fd, int), "a semaphore grants again after its delay")
    a.kill()
    b.kill()


def drained(node):
    """Claims that are still held when a drain times out end uncleanly."""
    path = make(node, "drained", LONG)
    a = t.Agent()
    a.acquire(path + "/x")
    node.process.terminate()
    t.same(node.wait(), 0, "the daemon exits with 0 when the drain times out")
    node.start()
    t.same(len(delays(path)), 1, "a claim that outlasts the drain leaves a delay")
    a.kill()


def released_before_unmount():
    """The daemon ends while one release waits for the disk, and another one for that release."""
    flag = t.base() + "/disk-hangs"
    node = t.Node(environment=dict(t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=flag)).start()
    path = make(node, "released", LONG, limit="2")
    a = t.Agent()
    fds = [a.acquire(path + name) for name in ("/x", "/y")]
    t.put(flag, "", t.PLAIN)
    for fd in fds:
        a.close(fd)
        time.sleep(0.3)  # so that the releases do not share a batch
    t.run(["umount", "-lc", node.mount])
    time.sleep(0.5)  # the daemon gets time to skip the second batch
    os.unlink(flag)
    node.wait()
    node.start()
    t.same(delays(path), [], "claims that were released just before an unmount leave no delay")


def test():
    node = t.Node("--drain-timeout", "1").start()
    for part in (clean, refusals, granted_when_over, counted_anew, by_name, semaphore, drained):
        t.note(part.__name__)
        part(node)
    released_before_unmount()


t.main(test)
