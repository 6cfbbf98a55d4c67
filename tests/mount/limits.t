#!/usr/bin/python3 -B
"""Tests the errors that programs get at the daemon's limits, and that calls succeed again once there is room."""

import errno
import os
import resource

import lockfs_test as t

HANDLES = 65534
CONTROL_READERS = 1024
CONTENT = 4096
ANCESTORS = 64


def open_many(path, count):
    """
    Opens the file up to `count` times without locking it. Returns the descriptors, and the errno that ended
    the loop or 0.
    """
    fds = []
    try:
        for _ in range(count):
            fds.append(os.open(path, os.O_RDONLY | os.O_CREAT, 0o666))
    except OSError as error:
        return fds, error.errno
    return fds, 0


def fill_many(prefix, count):
    """Claims up to `count` files and fills each. Returns the descriptors, and the errno that ended the loop or 0."""
    fds = []
    try:
        for i in range(count):
            fds.append(t.acquire("%s%d" % (prefix, i)))
            os.write(fds[-1], b"x" * CONTENT)
    except OSError as error:
        return fds, error.errno
    return fds, 0


def handles(node):
    """Four processes together open as many files as a node allows."""
    path = node.path("file")
    agents = [t.Agent() for _ in range(4)]
    share = HANDLES // len(agents)
    for agent in agents[1:]:
        agent.begin("open_many", path, share)
    results = [agent.finish(200) for agent in agents[1:]]
    t.same([error for _, error in results], [0] * 3, "three programs open %d files each" % share)
    fds, error = agents[0].open_many(path, HANDLES)
    t.same(t.errno.errorcode[error], "ENOLCK", "the open beyond the limit of handles fails with ENOLCK")
    t.same(len(fds) + 3 * share, HANDLES, "a node allows %d handles" % HANDLES)
    t.fails("ENOLCK", "O_EXCL at the limit of handles", t.acquire, node.unlimited("claim"))
    t.fails("ENOLCK", "opening a control file at the limit of handles", t.cat, node.path("holders"))
    t.fails("ENOLCK", "a listing at the limit of handles", os.listdir, node.mount)
    t.same(os.path.isdir(node.mount), True, "stat works at the limit of handles")
    agents[0].flock(fds[0], t.EXCLUSIVE)
    t.ok(agents[0].token_of(fds[0]) > 0, "an open file can be locked at the limit of handles")
    t.fails("EAGAIN", "flock of a held file at the limit of handles", agents[1].flock, results[0][0][0],
            t.EXCLUSIVE | t.NONBLOCK)
    agents[1].begin("flock", results[0][0][0], t.EXCLUSIVE)
    t.ok(not agents[1].ready(0.1), "a blocking flock waits at the limit of handles")
    agents[0].flock(fds[0], t.UNLOCK)
    t.same(agents[1].finish(), None, "an unlock grants the waiter at the limit of handles")
    agents[0].close(fds[1])
    fd = t.eventually(t.acquire, node.unlimited("claim"))
    t.ok(isinstance(fd, int), "O_EXCL succeeds after one handle is closed")
    os.close(fd)
    for agent in agents:
        agent.kill()
    t.ok(t.comes_true(lambda: t.outcome(lambda: t.status(node)["open_handles"]) == "1"),
         "all handles of killed programs are closed")


def control_files(node):
    path = node.path("holders")
    fds, error = open_many(path, CONTROL_READERS + 1)
    t.same((len(fds), t.errno.errorcode.get(error)), (CONTROL_READERS, "ENOLCK"),
           "%d open control files, then ENOLCK" % CONTROL_READERS)
    fd = t.acquire(node.unlimited("claim"))
    t.ok(t.token_of(fd) > 0, "claims work at the limit of open control files")
    os.close(fd)
    os.close(fds.pop())
    fd = t.eventually(os.open, path, os.O_RDONLY)
    t.ok(isinstance(fd, int), "a control file can be opened after another is closed")
    for fd in [fd] + fds:
        os.close(fd)


def one_content(node):
    fd = t.acquire(node.unlimited("claim"))
    os.write(fd, b"before")
    for size in (CONTENT + 1, 1 << 17, (1 << 17) + 1, 1 << 20):
        t.fails("EFBIG", "a write of %d bytes" % size, os.pwrite, fd, b"x" * size, 0)
    t.same(t.cat(node.unlimited("claim")), "before", "a write that is refused with EFBIG writes nothing")
    t.same(os.write(fd, b"x" * (CONTENT - 6)), CONTENT - 6, "a claim takes up to %d bytes" % CONTENT)
    t.fails("EFBIG", "a write beyond the largest content of a claim", os.write, fd, b"x")
    os.close(fd)


def names(node):
    for size, wanted in ((255, None), (256, "ENAMETOOLONG"), (1025, "ENAMETOOLONG")):
        path = node.path("n" * size)
        t.same(t.outcome(os.mkdir, path), wanted, "mkdir of a name of %d bytes has the expected outcome" % size)
        if wanted is None:
            os.rmdir(path)
        else:
            t.fails(wanted, "O_EXCL of a name that is too long", t.acquire, path)
            t.fails(wanted, "open of a name that is too long", t.plain, path)
            t.fails(wanted, "stat of a name that is too long", os.stat, path)
            t.fails(wanted, "unlink of a name that is too long", os.unlink, path)
            t.fails(wanted, "symlink of a name that is too long", os.symlink, "x", path)
    umlauts = node.path("\u00e4" * 127)
    os.mkdir(umlauts)
    os.rmdir(umlauts)
    t.fails("ENAMETOOLONG", "mkdir of a name of 128 letters and 256 bytes", os.mkdir, node.path("\u00e4" * 128))


def settings(node):
    lock = node.path("set")
    os.mkdir(lock)
    for name, most, beyond in ((".limit", "1048576", "1048577"), (".ttl", "3600", "3600.001"),
                               (".delay", "86400", "86400.001")):
        t.fails("EINVAL", "%s of %s" % (name, beyond), t.put, os.path.join(lock, name), beyond)
        t.put(os.path.join(lock, name), most)
        t.same(t.cat(os.path.join(lock, name)).strip(), most, "%s may be %s" % (name, most))
    os.rmdir(lock)


def ancestors(node):
    """`token` examines a limited number of ancestors. Deeper descendants of a holder are bystanders."""
    lock = node.path("lock")
    os.mkdir(lock)
    holder, newest = t.Agent(), t.Agent()
    mine = holder.token_of(holder.flock_file(lock + "/x", t.SHARED))
    theirs = newest.token_of(newest.flock_file(lock + "/x", t.SHARED))
    # The search counts the reader itself, so the deepest process is one level too far from the holder.
    line = [holder]
    for _ in range(ANCESTORS):
        line.append(line[-1].child())
    seen = [int(agent.cat(lock + "/token")) for agent in line[-2:]]
    t.same(seen, [mine, theirs],
           "`token` finds a holder among %d processes of the caller's ancestry, and no further" % ANCESTORS)
    newest.kill()
    for agent in reversed(line):
        agent.kill()
    os.rmdir(lock)


def file_size():
    """The daemon treats reaching RLIMIT_FSIZE like a full disk."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, hard))
    node = t.Node()
    result = t.start_refused(node)
    t.same((result.returncode, "ulimit -f" in result.stderr), (t.EXIT_REFUSED, True),
           "a file size limit that is too low for the supervisor is named")
    resource.setrlimit(resource.RLIMIT_FSIZE, (8 << 20, hard))
    node.alone = t.unsupervised("the state that is kept for a live restart is larger than this limit")
    node.start().make_unlimited()
    resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    user = t.Agent()
    t.same(t.outcome(user.acquire, node.unlimited("size")), "ENOLCK",
           "a fenced lock is refused if the file size limit is too low for fencing")
    t.put(node.unlimited(".fence"), "off")
    fds, error = user.fill_many(node.unlimited("size"), 4000)
    t.same(error, errno.ENOSPC, "claims get ENOSPC when the file size limit keeps the reserve from growing")
    t.ok(len(fds) > 1000, "over a thousand claims fit under the file size limit")
    user.kill()
    t.ok(t.comes_true(lambda: t.status(node)["claims"] == "0", 10), "claims end under the file size limit")
    os.close(t.acquire(node.unlimited("size")))
    t.same(node.stop(), 0, "the daemon stops with 0 after it has reached the file size limit")


def test():
    t.AGENT_CALLS.update(open_many=open_many, fill_many=fill_many)
    file_size()
    node = t.Node("--drain-timeout", "5").start().make_unlimited()
    for part in (one_content, names, settings, control_files, ancestors, handles):
        t.note(part.__name__)
        part(node)


t.main(test, limit_s=500)
