#!/usr/bin/python3 -B
"""Tests that the daemon logs the reason for a fatal error, and loses nothing that it has committed.

A preloaded library makes fdatasync fail, and RLIMIT_DATA makes the daemon run out of memory.
"""

import os
import resource

import lockfs_test as t

SPARE_BYTES = 2 << 20
# More locks than fit into SPARE_BYTES, since each has a name of 255 bytes.
LOCKS_MAX = 50000


def failed_sync():
    """A failed fdatasync is fatal. The requests that waited for it fail, and the daemon exits."""
    flag = t.base() + "/flag"
    node = t.Node(environment=dict(t.preload("fail_fdatasync"), LOCKFS_TEST_FLAG=flag)).start()
    os.mkdir(node.path("lock"))
    node.make_unlimited()
    a, b, c, d = t.Agent(), t.Agent(), t.Agent(), t.Agent()
    a.acquire(node.unlimited("held"))
    fd = t.acquire(node.path("lock", "x"))
    first = t.token_of(fd)
    os.close(fd)
    t.same(t.cat(node.path("lock", "holders")), "", "a lock is acquired and released while fdatasync works")

    with open(flag, "w"):
        pass
    b.begin("acquire", node.path("lock", "x"))
    c.begin("flock_file", node.path("flocked"), t.EXCLUSIVE)
    d.begin("mkdir", node.path("new"))
    for name, agent in (("O_EXCL", b), ("flock", c), ("mkdir", d)):
        got = t.outcome(agent.finish)
        t.note("%s: %s" % (name, got))
        t.ok(isinstance(got, str), name + " fails after a failed fdatasync")
    t.same(node.wait(), t.EXIT_FAILED, "the daemon exits as failed after a failed fdatasync")
    t.ok("Input/output error" in node.log(), "the log has the error of fdatasync")
    t.ok(node.data in node.log(), "the log names the file whose fdatasync has failed")
    t.note("it says: " + [line for line in node.log().splitlines() if "Input/output" in line][-1])
    t.fails(("EROFS", "ENOTCONN"), "creating a file after the daemon has failed", t.plain, node.path("x"))
    t.ok(a.is_killed(), "a holder is killed when the daemon fails")

    os.unlink(flag)
    node.start()
    t.ok(os.path.isdir(node.path("lock")), "a lock that was created before the failure exists after a restart")
    t.same([t.cat(node.path(lock, "holders")) for lock in ("lock", t.UNLIMITED, ".")], [""] * 3,
           "no claim is left after a failed fdatasync and a restart")
    fd = t.acquire(node.path("lock", "x"))
    t.ok(t.token_of(fd) > first, "tokens grow across a failed fdatasync")
    os.close(fd)

    with open(flag, "w"):
        pass
    node.stop()
    result = t.start_refused(node)
    t.ok(result.returncode not in (0, None), "a start that cannot sync is refused")
    t.ok("Input/output error" in result.stderr and node.data in result.stderr,
         "a start that cannot sync names the error and the file")


def make_locks(node):
    """Creates locks until mkdir fails, and returns how many were created."""
    for count in range(LOCKS_MAX):
        if isinstance(t.outcome(os.mkdir, node.path("locks", "%0255d" % count)), str):
            return count
    return None


def out_of_memory():
    """A daemon that runs out of memory logs that and exits. A restart recovers all locks that it had created."""
    node = t.Node().start()
    os.mkdir(node.path("locks"))
    # Simulate a machine that is almost out of memory. RLIMIT_DATA counts writable memory, even if it is untouched.
    allowed = int(node.status("VmData").split()[0]) * 1024 + SPARE_BYTES
    resource.prlimit(node.worker_pid(), resource.RLIMIT_DATA, (allowed, allowed))
    count = make_locks(node)
    t.ok(count, "%s locks fit into %d KiB" % (count, SPARE_BYTES >> 10))
    code = node.wait()
    # A sanitizer allocates memory too. If its allocation is the first to fail, it ends the process itself.
    by_sanitizer = t.SLOW > 1 and "Failed to mmap" in node.log()
    t.same(code, 1 if by_sanitizer else t.EXIT_FAILED, "a daemon without memory exits as failed")
    t.ok(by_sanitizer or "stopping: out of memory" in node.log(), "a daemon without memory logs why it stops")
    node.start()
    t.ok(count and len(os.listdir(node.path("locks"))) >= count,
         "all locks are there again after the daemon ran out of memory")


def test():
    t.separately(failed_sync, out_of_memory)


t.main(test)
