#!/usr/bin/python3 -B
"""After a fatal error the daemon logs the reason, and loses nothing that it has granted."""

import os
import resource

import lockfs_test as t

SPARE_BYTES = 2 << 20
# Each takes a name of 255 bytes, and more.
LOCKS_MAX = 50000


def failed_sync():
    """A failed fdatasync is final: nothing that waited for it is granted, and the daemon ends."""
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
    t.ok(os.path.isdir(node.path("lock")), "after a restart what was durable is there")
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
    """How many were made before the daemon had no room for another one."""
    for count in range(LOCKS_MAX):
        if isinstance(t.outcome(os.mkdir, node.path("locks", "%0255d" % count)), str):
            return count
    return None


def out_of_memory():
    """A daemon that gets no more memory says so and ends; what was granted is known afterwards."""
    node = t.Node().start()
    os.mkdir(node.path("locks"))
    # As little as if the machine had no more: what it may write is counted, used or not.
    allowed = int(node.status("VmData").split()[0]) * 1024 + SPARE_BYTES
    resource.prlimit(node.worker_pid(), resource.RLIMIT_DATA, (allowed, allowed))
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


def test():
    t.separately(failed_sync, out_of_memory)


t.main(test)
