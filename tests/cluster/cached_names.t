#!/usr/bin/python3 -B
"""
The kernel caches the names of free locks that programs open repeatedly. A stale cache entry must never grant a lock,
refuse one, or prevent the name from being reused.

Each call is made right after an open(2) has shown that the name is cached. If the entry expires in between on a slow
machine, the expected results are the same.
"""

import os

import cluster_test as c
import lockfs_test as t

NOBODY = 65534
NO_LINKS = "EOPNOTSUPP"
CYCLES = 200
# OPEN, SETLKW, FLUSH, RELEASE; a name that is not cached takes seven.
REQUESTS_MAX = 5


def _cycle(path, count):
    """Makes the system calls of `flock FILE true` `count` times."""
    for _ in range(count):
        fd = os.open(path, os.O_CREAT | os.O_RDONLY | os.O_CLOEXEC, 0o666)
        t.flock(fd, t.EXCLUSIVE)
        os.close(fd)


def _cached_then(path, call, *args):
    """Gets the name cached, and makes the call. Returns whether the name was cached, and the outcome."""
    def is_cached():
        _cycle(path, 5)
        fd = t.outcome(os.open, path, os.O_RDONLY)
        if isinstance(fd, int):
            os.close(fd)
        return isinstance(fd, int)
    cached = t.comes_true(is_cached, 10)
    return cached, t.outcome(t.AGENT_CALLS.get(call) or getattr(os, call), *args)


t.AGENT_CALLS.update(cycle=_cycle, cached_then=_cached_then)


def check(agent, name, wanted, path, call, *args):
    cached, got = agent.cached_then(path, call, *args)
    got = "an fd" if call in ("acquire", "plain") and isinstance(got, int) else got
    t.same((cached, got), (True, wanted), name)


def requests(one):
    """The cache saves requests, unless the machine is busy."""
    agent = one.agent()
    count = []

    def is_cheap():
        lines = one.cat(".lockfs", "metrics").splitlines()
        before = next(int(line.split()[1]) for line in lines if line.startswith("lockfs_requests"))
        agent.cycle(one.unlimited("cheap"), CYCLES)
        lines = one.cat(".lockfs", "metrics").splitlines()
        after = next(int(line.split()[1]) for line in lines if line.startswith("lockfs_requests"))
        count.append((after - before) / CYCLES)
        return count[-1] <= REQUESTS_MAX
    t.ok(t.comes_true(is_cheap), "open, flock, close: at most %d requests" % REQUESTS_MAX)
    t.note("requests per cycle: %s" % count)
    agent.kill()


def free(one, two):
    """Calls on a cached free name get the same answers as without the cache."""
    a, b = one.agent(), two.agent()
    path = one.unlimited("free")
    check(a, "stat of a cached free name fails with ENOENT", "ENOENT", path, "stat", path)
    for call, args in (("unlink", ()), ("chmod", (0o600,)), ("truncate", (0,)), ("utime", ((1, 1),)),
                       ("rename", (path + "-2",))):
        check(a, call + " of a cached free name fails with ENOENT", "ENOENT", path, call, path, *args)
    t.ok("free" not in one.ls(t.UNLIMITED), "a cached free name is not listed")
    a.cached_then(path, "getpid")
    result = a.shell("set -C; exec 9>'%s' && cat '%s'" % (path, one.unlimited("holders")))
    t.ok(result.returncode == 0 and "free" in result.stdout, "set -C acquires a cached free name")
    t.note(result.stderr)
    check(a, "O_EXCL acquires a cached free name", "an fd", path, "acquire", path)
    a.kill()
    a = one.agent()
    a.cached_then(path, "getpid")
    fd, _ = c.acquires_within(b, two.unlimited("free"), 10)
    t.ok(isinstance(fd, int), "O_EXCL on another node acquires a cached free name: %s" % fd)
    b.kill()
    a.kill()


def held(one, two):
    """One node has cached a name as free, and another node claims it."""
    a, b = one.agent(), two.agent()
    path, there = one.unlimited("held"), two.unlimited("held")
    a.cached_then(path, "getpid")
    fd, _ = c.acquires_within(b, there, 10)
    b.write(fd, b"42")
    t.fails("EAGAIN", "flock of what another node holds", a.flock, a.plain(path),
            t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EEXIST", "O_EXCL of a cached name that another node holds", a.acquire, path)
    t.same(a.cat(path), "42", "a cached name shows the content of another node's claim")
    t.fails("EBUSY", "unlink of a cached name that another node holds", a.unlink, path)
    b.close(fd)
    a.kill()
    b.kill()


def others(one, two):
    """Creates links and directories under a cached name, on the node that caches it and on another one."""
    for node, name in ((one, "here"), (two, "there")):
        a, b = one.agent(), node.agent()
        path = one.unlimited(name)
        target = node.unlimited(name)
        check(a, "link onto a cached name in a lock is not supported", NO_LINKS, path, "link", one.unlimited("holders"),
              path)
        check(a, "symlink onto a cached name in a lock is not supported", NO_LINKS, path, "symlink", "x", path)
        fd = b.acquire(node.unlimited("renamed"))
        a.cached_then(path, "getpid")
        t.fails("EBUSY", "rename of a claim onto a cached name", b.rename, node.unlimited("renamed"), target)
        b.close(fd)
        a.cached_then(path, "getpid")
        # Another node may see the last release some milliseconds later.
        t.ok(t.comes_true(lambda: t.outcome(b.mkdir, target) is None),
             "mkdir makes a lock of a cached name, " + name)
        fd = t.outcome(a.open, path, os.O_RDWR | os.O_CREAT)
        got = t.outcome(a.flock, fd, t.EXCLUSIVE | t.NONBLOCK) if isinstance(fd, int) else fd
        t.ok(got in ("EISDIR", "ESTALE"), "flock of a cached name that has become a lock is refused: %s" % got)
        t.fails("EEXIST", "mkdir of a cached name that has become a lock", a.mkdir, path)
        t.same(t.outcome(b.rmdir, target), None, "a lock that has replaced a cached name can be removed")
        a.kill()
        b.kill()


def permissions(one, two):
    """
    A user who may not create a name may not open it from the cache, nor read another user's private
    claim of it.
    """
    owner = one.agent()
    owner.mkdir(one.path("private"), 0o755)
    path = one.path("private", "file")
    other_user = owner.child()
    other_user.setresgid(NOBODY, NOBODY, NOBODY)
    other_user.setresuid(NOBODY, NOBODY, NOBODY)
    owner.cached_then(path, "getpid")
    t.fails("EACCES", "open with O_CREAT by another user", other_user.plain, path)
    there = two.agent()
    there.umask(0o077)
    owner.cached_then(path, "getpid")
    fd, _ = c.acquires_within(there, two.path("private", "file"), 10)
    there.write(fd, b"secret")
    t.fails("EACCES", "open of another node's claim by another user", other_user.cat, path)
    t.same(owner.cat(path), "secret", "the owner reads another node's claim through a cached name")
    there.kill()
    owner.kill()


def test():
    cluster = c.Cluster()
    cluster.start()
    one, two, _ = cluster
    one.make_unlimited()
    requests(one)
    for part in (free, held, others):
        t.note(part.__name__)
        part(one, two)
    permissions(one, two)
    c.check_equal(cluster)


t.main(test)
