#!/usr/bin/python3 -B
"""A daemon that gets no more memory says so and ends; what was granted is known afterwards."""

import os
import resource

import lockfs_test as t

SPARE_BYTES = 2 << 20
# Each takes a name of 255 bytes, and more.
LOCKS_MAX = 50000


def make_locks(node):
    """How many were made before the daemon had no room for another one."""
    for count in range(LOCKS_MAX):
        if isinstance(t.outcome(os.mkdir, node.path("locks", "%0255d" % count)), str):
            return count
    return None


def test():
    node = t.Node().start()
    os.mkdir(node.path("locks"))
    # As little as if the machine had no more: what it may write is counted, used or not.
    allowed = int(node.status("VmData").split()[0]) * 1024 + SPARE_BYTES
    resource.prlimit(node.server_pid(), resource.RLIMIT_DATA, (allowed, allowed))
    count = make_locks(node)
    t.ok(count, "%s locks find room in %d KiB" % (count, SPARE_BYTES >> 10))
    code = node.wait()
    # A sanitizer needs memory of its own. If it is the first that gets none, it exits by itself.
    by_sanitizer = t.SLOW > 1 and "Failed to mmap" in node.log()
    t.same(code, 1 if by_sanitizer else t.EXIT_FAILED, "a daemon without memory exits as failed")
    t.ok(by_sanitizer or "stopping: out of memory" in node.log(), "a daemon without memory logs why it stops")
    node.start()
    t.ok(count and len(os.listdir(node.path("locks"))) >= count,
         "all locks are there again after the daemon ran out of memory")


t.main(test)
