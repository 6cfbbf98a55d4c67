#!/usr/bin/python3 -B
"""Tests that the daemon uses little memory, sleeps while idle, and does not grow under load. The figures come
from /proc.
"""

import os
import time

import lockfs_test as t

RESIDENT_KIB = 10 << 10
# ASan needs shadow memory and bookkeeping.
RESIDENT_SANITIZED_KIB = 200 << 10
# The limit on committed memory, which the kernel must reserve under strict overcommit.
CHARGED_KIB = 35 << 10
CHARGED_SANITIZED_KIB = 400 << 10
# From version 1.45 on, libuv gives the four threads of its pool stacks of 8 MiB, where the daemon asks for 1.
CHARGED_NEW_POOL_KIB = 4 * 7 << 10
# From version 3.17 on, libfuse has a static buffer of 8 MiB, in both processes.
CHARGED_NEW_FUSE_KIB = 2 * 8 << 10
SECONDS = 3
WAKEUPS = 5

CYCLES, PROCESSES = 20000, 8
# Large, sparse tables become resident page by page, so the first rounds are not measured.
WARM_UP, MEASURED = 3, 5 if t.FULL else 2
GROWTH_KIB = 4096
PROCESSES_KNOWN = 128  # fs/base/limits.h


def wakeups(node):
    """How often the worker has gone to sleep. Preemptions do not count."""
    return sum(int(node.status("voluntary_ctxt_switches", task))
               for task in os.listdir("/proc/%d/task" % node.worker_pid()))


def charged_kib(pid):
    """
    Returns the size of the process's private writable mappings, which strict overcommit counts (see proc(5)).
    A sanitizer's huge MAP_NORESERVE mappings ("nr") are left out.
    """
    total = size = 0
    with open("/proc/%d/smaps" % pid) as file:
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
    for _ in range(3):  # retry, in case work from the start-up was still pending
        before = wakeups(node)
        time.sleep(SECONDS)  # the measuring interval
        count = wakeups(node) - before
        if count <= WAKEUPS:
            break
    t.note("%s: %d wake-ups in %d s, %d KiB resident" % (name, count, SECONDS, node.rss_kib()))
    t.ok(count <= WAKEUPS, name + ": no wake-ups beyond its timers")


def _settled(node):
    before = wakeups(node)
    time.sleep(0.2)
    return wakeups(node) == before


def idle():
    """A daemon that has nothing to do is small and sleeps."""
    node = t.Node().start()
    measure(node, "after the start")
    limit = RESIDENT_SANITIZED_KIB if t.SLOW > 1 else RESIDENT_KIB
    if t.SLOW > 1:
        t.note("built with ASan: %d KiB are allowed" % limit)
    t.ok(node.rss_kib() < limit, "resident memory is below %d KiB" % limit)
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


def charge():
    """The supervisor and the worker together commit little memory, in each role and after a reload."""
    limit = CHARGED_SANITIZED_KIB if t.SLOW > 1 else CHARGED_KIB
    for library, more in ("libuv >= 1.45", CHARGED_NEW_POOL_KIB), ("fuse3 >= 3.17", CHARGED_NEW_FUSE_KIB):
        if t.run(["pkg-config", "--exists", library]).returncode == 0:
            limit += more

    def check(node, name):
        t.eventually(t.cat, node.path("last"))
        charged = charged_kib(node.process.pid) + charged_kib(node.worker_pid())
        t.ok(charged <= limit, "%s is charged with %d KiB, at most %d" % (name, charged, limit))

    leader, *followers, learner = (t.Node("--listen", "%s:%d" % (t.own_address(), 7101 + i)) for i in range(4))
    leader.start()
    for node in followers:
        node.start("--join", leader.new_join_token())
    learner.start("--join", leader.new_join_token("add", "--learner"))
    t.wait_until(lambda: t.cat(leader.path(".lockfs", "members")).count(" voter ") == 3)
    check(leader, "the leader")
    check(followers[0], "a follower")
    check(learner, "a learner")
    t.same(t.run([t.LOCKFSD, "--reload", str(learner.process.pid)]).returncode, 0, "the learner reloads")
    check(learner, "a learner after a reload")


def churn(node):
    result = t.run([t.helper("churn"), node.path("all"), str(PROCESSES), str(CYCLES)], 120)
    if result.returncode != 0:
        t.note(result.stderr)
    return result.returncode == 0


def no_growth():
    """Memory stays the same over 40,000 operations, and with FULL=1 over 100,000."""
    # ASan's quarantine of freed memory would look like a leak.
    options = os.environ.get("ASAN_OPTIONS", "") + ":quarantine_size_mb=1"
    node = t.Node(environment={"ASAN_OPTIONS": options}).start()
    os.mkdir(node.path("all"))
    sizes = [node.rss_kib()]
    for _ in range(WARM_UP + MEASURED):
        t.ok(churn(node), "%d cycles of churn succeed" % CYCLES)
        sizes.append(node.rss_kib())
    t.note("resident: %s KiB" % sizes)
    t.ok(sizes[-1] - sizes[WARM_UP] < GROWTH_KIB, "the last %d cycles take less than %d KiB"
         % (MEASURED * CYCLES, GROWTH_KIB))
    descriptors = len(os.listdir("/proc/%d/fd" % node.worker_pid()))
    t.ok(descriptors < 64 + PROCESSES_KNOWN, "the daemon has few descriptors open: %d" % descriptors)
    t.same(t.cat(node.path("all", "holders")), "", "no holder is left after the churn")
    t.same([name for name in os.listdir(node.path("all")) if name.startswith("churn")], [],
           "no file is left after the churn")


def test():
    t.separately(idle, charge, no_growth)


t.main(test, limit_s=570)
