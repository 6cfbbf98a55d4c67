#!/usr/bin/python3 -B
"""A failed fdatasync is final: nothing that waited for it is granted, and the daemon ends."""

import os

import lockfs_test as t


def test():
    flag = t.base() + "/flag"
    node = t.Node(environment=dict(t.preload("fail_fdatasync"), LOCKFS_TEST_FLAG=flag)).start()
    os.mkdir(node.path("lock"))
    node.make_unlimited()
    a, b, c, d = t.Agent(), t.Agent(), t.Agent(), t.Agent()
    held = a.acquire(node.unlimited("held"))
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
    t.fails("ENOTCONN", "the ioctl for the token after the daemon has failed", a.token_of, held)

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
    result = t.attempt(node)
    t.ok(result.returncode not in (0, None), "a start that cannot sync is refused")
    t.ok("Input/output error" in result.stderr and node.data in result.stderr,
         "a start that cannot sync names the error and the file")


t.main(test)
