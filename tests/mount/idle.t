#!/usr/bin/python3 -B
"""A daemon that has nothing to do is small and sleeps."""

import os
import time

import lockfs_test as t

RESIDENT_KIB = 10 << 10
# ASan's shadow and its own bookkeeping.
RESIDENT_SANITIZED_KIB = 200 << 10
# What the kernel must be able to provide where it promises no more than it has.
CHARGED_KIB = 100 << 10
CHARGED_SANITIZED_KIB = 200 << 10
SECONDS = 3
WAKEUPS = 5


def wakeups(node):
    """How often the server has gone to sleep. Preemptions do not count."""
    return sum(int(node.status("voluntary_ctxt_switches", task))
               for task in os.listdir("/proc/%d/task" % node.server_pid()))


def charged_kib(node):
    """All private memory that it may write: what strict overcommit counts (proc(5)).
    A sanitizer reserves more than any machine has, without a charge ("nr")."""
    total = size = 0
    with open("/proc/%d/smaps" % node.server_pid()) as file:
        for line in file:
            if line.startswith("Size:"):
                size = int(line.split()[1])
            elif line.startswith("VmFlags:"):
                flags = line.split()[1:]
                uncounted = "wr" not in flags or "sh" in flags or (t.SLOW > 1 and "nr" in flags)
                total += 0 if uncounted else size
    return total


def measure(node, name):
    t.wait_until(lambda: _settled(node), 30)
    for _ in range(3):  # what a start has left to do is done once
        before = wakeups(node)
        time.sleep(SECONDS)  # this is what is measured
        count = wakeups(node) - before
        if count <= WAKEUPS:
            break
    t.note("%s: %d wake-ups in %d s, %d KiB resident" % (name, count, SECONDS, node.rss_kib()))
    t.ok(count <= WAKEUPS, name + ": no wake-ups beyond its timers")


def _settled(node):
    before = wakeups(node)
    time.sleep(0.2)
    return wakeups(node) == before


def test():
    node = t.Node().start()
    measure(node, "after the start")
    limit = RESIDENT_SANITIZED_KIB if t.SLOW > 1 else RESIDENT_KIB
    if t.SLOW > 1:
        t.note("built with ASan: %d KiB are allowed" % limit)
    t.ok(node.rss_kib() < limit, "resident memory is below %d KiB" % limit)
    charged = charged_kib(node)
    charged_max = CHARGED_SANITIZED_KIB if t.SLOW > 1 else CHARGED_KIB
    t.ok(charged < charged_max, "the server is charged with %d KiB, below %d" % (charged, charged_max))
    a, b = t.Agent(), t.Agent()
    os.mkdir(node.path("lock"))
    fd = a.flock_file(node.path("lock", "x"), t.EXCLUSIVE)
    b.begin("flock_file", node.path("lock", "x"), t.EXCLUSIVE)
    t.wait_until(lambda: t.cat(node.path("lock", "waiters")))
    measure(node, "with a holder and a waiter")
    t.ok(node.rss_kib() < limit, "resident memory is below %d KiB" % limit)
    a.close(fd)
    b.finish()
    b.kill()


t.main(test)
