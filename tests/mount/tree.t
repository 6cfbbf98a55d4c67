#!/usr/bin/python3 -B
"""Tests locks and claims as directories and files: creating, listing, inspecting and writing them, and which calls
are refused."""

import fcntl
import os
import stat
import time

import lockfs_test as t

PLAIN_TRUNC = os.O_CREAT | os.O_RDWR | os.O_TRUNC
RESERVED = ("token", "last", "holders", "waiters", ".limit", ".ttl", ".release", ".delay", ".fence")
LISTED = RESERVED[1:]  # in a free lock


def directories(node):
    os.makedirs(node.path("db", "shard-1"))
    t.ok(stat.S_ISDIR(os.stat(node.path("db", "shard-1")).st_mode), "locks nest")
    t.fails("EEXIST", "mkdir of an existing lock", os.mkdir, node.path("db"))
    t.fails("ENOTEMPTY", "rmdir with a lock in it", os.rmdir, node.path("db"))
    parent = t.acquire(node.path("db", "x"))
    child = t.acquire(node.path("db", "shard-1", "x"))
    t.ok(True, "a lock and its parent are independent")
    os.close(parent)
    t.fails("ENOTEMPTY", "rmdir with a claim", os.rmdir, node.path("db", "shard-1"))
    t.fails("EEXIST", "mkdir on the name of a claim", os.mkdir, node.path("db", "shard-1", "x"))
    t.fails("EEXIST", "a claim on the name of a lock", t.acquire, node.path("db", "shard-1"))
    t.fails(("EISDIR", "ENOTDIR"), "O_CREAT on the name of a lock", t.plain,
            node.path("db", "shard-1"))
    t.fails("ENOTDIR", "rmdir of a claim", os.rmdir, node.path("db", "shard-1", "x"))
    t.fails("EISDIR", "unlink of a lock", os.unlink, node.path("db", "shard-1"))
    os.close(child)
    os.rmdir(node.path("db", "shard-1"))
    t.same(os.path.exists(node.path("db", "shard-1")), False, "rmdir removes a lock")
    t.fails("ENOENT", "rmdir of a removed lock", os.rmdir, node.path("db", "shard-1"))
    os.rmdir(node.path("db"))

    path = node.path()
    for level in range(1, 17):
        path = os.path.join(path, "level%d" % level)
        got = t.outcome(os.mkdir, path)
        if got is not None:
            break
    t.same((level, got), (16, None), "locks nest 16 levels deep")
    t.fails("ENAMETOOLONG", "mkdir at level 17", os.mkdir, path + "/level17")
    os.close(t.acquire(path + "/x"))
    for level in range(16):
        os.rmdir(path)
        path = os.path.dirname(path)
    t.same(path, node.path().rstrip("/"), "16 levels of locks can be removed")
    os.mkdir(node.path("n" * 255))
    t.fails("ENAMETOOLONG", "mkdir of a name of 256 bytes", os.mkdir, node.path("n" * 256))
    t.fails("ENAMETOOLONG", "create of a name of 256 bytes", t.acquire, node.path("n" * 256))
    os.close(t.acquire(node.path("n" * 255, "m" * 255)))
    os.rmdir(node.path("n" * 255))
    os.mkdir(node.path("a b\nc\u00e9"))
    t.ok("a b\nc\u00e9" in os.listdir(node.mount), "a name may contain spaces, newlines and non-ASCII characters")
    os.rmdir(node.path("a b\nc\u00e9"))


def reserved(node):
    os.mkdir(node.path("names"))
    t.same([t.outcome(os.mkdir, node.path("names", name)) for name in RESERVED],
           ["EEXIST"] * len(RESERVED), "mkdir of a control file fails with EEXIST")
    t.same([t.outcome(t.acquire, node.path("names", name)) for name in RESERVED],
           ["EEXIST"] * len(RESERVED), "O_EXCL of a control file fails with EEXIST")
    names = RESERVED + (".lockfs",)
    t.same([t.outcome(os.mkdir, node.path(name)) for name in names], ["EEXIST"] * len(names),
           "mkdir of a reserved name in the root fails with EEXIST")
    t.same([t.outcome(t.acquire, node.path(name)) for name in names], ["EEXIST"] * len(names),
           "O_EXCL of a reserved name in the root fails with EEXIST")
    t.same(sorted(os.listdir(node.path("names"))), sorted(LISTED),
           "control files are listed where the limit is a number")
    t.same(set(os.listdir(node.mount)) & set(RESERVED), {"holders"}, "the root lists only `holders` of its control files")
    fd = t.acquire(node.path("names", "x"))  # only a held lock has a `token`
    modes = {name: stat.S_IMODE(os.stat(node.path("names", name)).st_mode) for name in RESERVED}
    t.same({name: mode & 0o7777 for name, mode in modes.items() if name in (".limit", ".ttl",
            ".release", ".delay")}, dict.fromkeys((".limit", ".ttl", ".release", ".delay"), 0o644),
           "settings have mode 0644")
    t.same([oct(modes[name]) for name in ("last", "holders", "waiters")], ["0o444"] * 3,
           "last, holders and waiters have mode 0444")
    t.same(oct(modes["token"] & 0o222), "0o222", "`token` may be written by whoever may read it")
    t.same([t.outcome(os.unlink, node.path("names", name)) for name in RESERVED],
           [None] * len(RESERVED), "unlink of a control file does nothing")
    os.close(fd)
    t.same(sorted(os.listdir(node.path("names"))), sorted(LISTED), "control files are still there after unlink")
    t.fails("EPERM", "O_EXCL of an editor's swap file in a lock", t.acquire, node.path("names", ".foo.swp"))
    fd = t.plain(node.path("names", ".foo.swp"))
    t.fails("EPERM", "a write to a dot file that was opened without O_EXCL", os.write, fd, b"x")
    os.close(fd)
    fd = t.flock_file(node.path("names", ".certbot.lock"), t.EXCLUSIVE)
    t.fails("EEXIST", "O_EXCL beside the flock of a dot file", t.acquire, node.path("names", "x"))
    t.same(len(t.rows(node.path("names", "holders"))), 1, "`holders` lists the flock of a dot file")
    os.close(fd)
    t.fails("EPERM", "mkdir of a name with a dot in a lock", os.mkdir, node.path("names", ".git"))
    fd = t.acquire(node.unlimited(".foo.swp"))
    t.ok(".foo.swp" in os.listdir(node.unlimited()), "a dot file can be claimed in an unlimited lock")
    os.close(fd)
    os.rmdir(node.path("names"))


def handles_without_claim(node):
    os.mkdir(node.path("plain"))
    os.chmod(node.path("plain"), 0o777)
    path = node.path("plain", "x")
    t.fails("ENOENT", "open without O_CREAT of what nobody claims", os.open, path, os.O_RDONLY)
    fd = os.open(path, PLAIN_TRUNC, 0o600)
    t.same(os.read(fd, 10), b"", "a file without a claim is empty")
    t.same(t.cat(node.path("plain", "holders")), "", "open without O_EXCL acquires nothing")
    t.fails("EPERM", "write without a claim", os.write, fd, b"x")
    t.fails("EPERM", "ftruncate without a claim", os.ftruncate, fd, 0)
    t.fails("EPERM", "futimens without a claim", os.utime, fd)
    t.ok("x" not in os.listdir(node.path("plain")), "a file without a claim is not listed")
    t.fails("ENOENT", "stat of an open file without a claim", os.stat, path)
    t.fails("ENOENT", "unlink of an open file without a claim", os.unlink, path)
    t.fails("ENOENT", "truncate of an open file without a claim", os.truncate, path, 0)
    t.fails("ENOENT", "rename of an open file without a claim", os.rename, path, path + "2")
    other = t.Agent()
    fo = other.plain(path)
    t.same(other.fstat(fo).st_ino, os.fstat(fd).st_ino, "O_CREAT joins the open inode")
    t.same(oct(os.fstat(fd).st_mode), "0o100666", "a file without a claim has mode 0666")
    other.flock(fo, t.EXCLUSIVE)
    t.same(os.stat(path).st_ino, os.fstat(fd).st_ino, "a file keeps its inode when it is flocked")
    t.same(oct(os.stat(path).st_mode), "0o100666", "a flocked file has mode 0666")
    t.fails("EPERM", "write where another handle holds", os.write, fd, b"x")
    t.same(other.write(fo, b"me"), 2, "a flock holder can write")
    t.same(t.cat(path), "me", "others read what a flock holder wrote")
    third = t.outcome(t.plain, path)
    t.ok(isinstance(third, int), "open with O_CREAT waits for nobody")
    t.same((t.pids(node.path("plain", "holders")), t.cat(node.path("plain", "waiters"))),
           ([other.pid], ""), "open with O_CREAT makes no holder and no waiter")
    os.close(third)
    os.close(os.open(path, os.O_WRONLY | os.O_TRUNC))
    t.same(t.cat(path), "me", "O_TRUNC of another handle's claim is ignored")
    os.close(os.open(path, PLAIN_TRUNC, 0o666))
    t.same(t.cat(path), "me", "O_CREAT with O_TRUNC of another handle's claim is ignored")
    t.fails("EPERM", "truncate by path without a claim", t.Agent().truncate, path, 0)
    other.flock(fo, t.UNLOCK)
    t.same(os.read(fd, 10), b"", "the content is discarded when the claim ends")
    t.fails("ENOENT", "stat of a file after its unlock", os.stat, path)
    os.close(fd)
    other.kill()
    os.rmdir(node.path("plain"))


def content(node):
    os.mkdir(node.path("content"))
    path = node.path("content", "x")
    fd = os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o640)
    t.same(oct(os.stat(path).st_mode), "0o100640", "a claim shows its creator's mode")
    t.same(os.fstat(fd).st_ino, os.stat(path).st_ino, "fstat and stat agree")
    os.write(fd, b"hello\n")
    t.same((t.cat(path), os.stat(path).st_size), ("hello\n", 6), "a claim shows its content and size")
    os.pwrite(fd, b"J", 0)
    t.same(t.cat(path), "Jello\n", "a claim can be overwritten")
    os.pwrite(fd, b"z", 9)
    t.same(t.cat(path), "Jello\n\0\0\0z", "a hole is zeros")
    os.ftruncate(fd, 3)
    t.same((t.cat(path), os.fstat(fd).st_size), ("Jel", 3), "ftruncate shortens a claim")
    os.ftruncate(fd, 5)
    t.same(t.cat(path), "Jel\0\0", "ftruncate extends a claim with zeros")
    os.ftruncate(fd, 0)
    t.same(os.pwrite(fd, b"a" * 4096, 0), 4096, "4096 bytes can be written to a claim")
    t.same(len(t.cat(path)), 4096, "4096 bytes can be read from a claim")
    other = os.open(path, os.O_RDWR)
    t.fails("EPERM", "write to a claim through another handle", os.write, other, b"x")
    t.fails("EPERM", "ftruncate of a claim through another handle", os.ftruncate, other, 0)
    os.close(other)
    t.fails("EFBIG", "a write of the 4097th byte of a claim", os.pwrite, fd, b"a", 4096)
    t.fails("EFBIG", "ftruncate to 4097", os.ftruncate, fd, 4097)
    t.fails("EFBIG", "a write at a huge offset", os.pwrite, fd, b"a", 1 << 40)
    t.same(len(t.cat(path)), 4096, "refused writes leave a claim unchanged")
    os.ftruncate(fd, 0)
    os.close(fd)
    t.fails("ENOENT", "a read of a claim after its release", t.cat, path)

    fd = os.open(path, t.CLAIM | os.O_APPEND, 0o644)
    os.write(fd, b"one\n")
    os.write(fd, b"two\n")
    t.same(t.cat(path), "one\ntwo\n", "O_APPEND appends to a claim")
    t.same(t.outcome(os.utime, fd), None, "futimens succeeds with a claim")
    t.same(t.outcome(os.utime, path, (0, 0)), None, "utimes by path succeeds with a claim on this node")
    first = os.stat(path).st_mtime
    t.ok(abs(time.time() - first) < 60, "the mtime of a claim is fresh")
    t.ok(t.comes_true(lambda: os.stat(path).st_mtime > first + 1),
         "the mtime of a claim stays fresh although nobody touches it")
    t.same(t.outcome(os.fsync, fd), None, "fsync of a claim succeeds")
    os.chmod(path, 0o600)
    t.same(oct(os.stat(path).st_mode), "0o100600", "chmod changes the mode of a claim")
    os.close(fd)
    fd = t.acquire(path)
    t.same(t.cat(path), "", "a new claim begins empty")
    os.close(fd)
    os.rmdir(node.path("content"))


def times(node):
    """
    The ctime of a claim is the time of its grant. A file that only flock holds has that time as its
    mtime too.
    """
    path = node.unlimited()
    fd = t.acquire(path + "/x")
    other = t.flock_file(path + "/y", t.EXCLUSIVE)
    first = os.stat(path + "/x"), os.stat(path + "/y"), os.fstat(other)
    t.ok(t.comes_true(lambda: os.stat(path + "/x").st_mtime > first[0].st_mtime + 1),
         "a claim looks fresh")
    t.same(os.stat(path + "/x").st_ctime_ns, first[0].st_ctime_ns, "the ctime of a claim does not change")
    t.ok(abs(first[0].st_ctime - time.time()) < 3600, "the ctime of a claim is the time of its grant")
    again = os.stat(path + "/y"), os.fstat(other)
    t.same([(one.st_mtime_ns, one.st_ctime_ns) for one in again],
           [(first[1].st_mtime_ns, first[1].st_ctime_ns)] * 2,
           "the mtime and ctime of a file that only flock holds do not change")
    t.same([os.fstat(one).st_nlink for one in (fd, other)], [1, 1], "a created and a flocked file both have one link")
    os.unlink(path + "/x")
    os.unlink(path + "/y")
    t.same([os.fstat(one).st_nlink for one in (fd, other)], [0, 1],
           "unlink takes the link of a created file, and leaves that of a flocked one")
    os.close(fd)
    os.close(other)


def refusals(node):
    """Links, special files and renames are refused in a lock directory."""
    os.mkdir(node.path("no"))
    os.mkdir(node.path("no", "sub"))
    path = node.path("no", "x")
    fd = t.acquire(path)
    for where in ("no", t.UNLIMITED):
        if where == t.UNLIMITED:
            os.close(fd)
            path = node.unlimited("x")
            fd = t.acquire(path)
        t.fails("EOPNOTSUPP", "hard link of a claim (%s)" % where, os.link, path, node.path(where, "y"))
        t.fails("EOPNOTSUPP", "symlink (%s)" % where, os.symlink, "target", node.path(where, "y"))
        t.fails("EOPNOTSUPP", "mkfifo (%s)" % where, os.mkfifo, node.path(where, "y"))
        t.fails("EOPNOTSUPP", "mknod (%s)" % where, os.mknod, node.path(where, "y"))
        t.fails("EBUSY", "rename of a claim (%s)" % where, os.rename, path, node.path(where, "y"))
    t.fails("EBUSY", "rename of a claim into another lock", os.rename, path, node.path("no", "y"))
    outside = t.base() + "/outside"
    with open(outside, "w"):
        pass
    t.fails("EXDEV", "rename from another filesystem, which never reaches us", os.rename, outside,
            node.path("y"))
    t.fails("EPERM", "rename of a lock", os.rename, node.path("no", "sub"),
            node.path("no", "other"))
    t.fails("EPERM", "rename of a lock, higher up", os.rename, node.path("no", "sub"),
            node.path("moved"))
    os.close(fd)
    os.rmdir(node.path("no", "sub"))
    os.rmdir(node.path("no"))


def removed(node):
    """Descriptors that are still open when their lock is removed become stale."""
    os.mkdir(node.path("old"))
    fd = t.plain(node.path("old", "x"))
    os.rmdir(node.path("old"))
    a = t.Agent()
    t.fails("ESTALE", "flock on an idle handle in a removed lock", t.flock, fd,
            t.EXCLUSIVE | t.NONBLOCK)
    os.mkdir(node.path("old"))
    fa = a.flock_file(node.path("old", "x"), t.EXCLUSIVE | t.NONBLOCK)
    t.fails("ESTALE", "flock on a handle of a removed lock that was made anew", t.flock, fd, t.EXCLUSIVE | t.NONBLOCK)
    t.same([t.outcome(call) for call in
            (lambda: os.read(fd, 1), lambda: os.write(fd, b"x"), lambda: os.ftruncate(fd, 0),
             lambda: t.flock(fd, t.SHARED),
             lambda: t.lock_range(fd, fcntl.F_SETLK, fcntl.F_WRLCK),
             lambda: t.lock_range(fd, fcntl.F_GETLK, fcntl.F_WRLCK), lambda: t.token_of(fd))],
           ["ESTALE"] * 7, "every call but an unlock gets ESTALE on a handle of a removed lock")
    t.same(os.fstat(fd).st_nlink, 0, "a file of a removed lock has no link")
    os.close(fd)
    t.same(t.pids(node.path("old", "holders")), [a.pid],
           "a lock that was made anew is independent of the old one's handles")
    a.close(fa)
    a.chdir(node.path("old"))
    os.rmdir(node.path("old"))
    t.fails(("ENOENT", "ESTALE"), "create in a removed working directory", a.acquire, "x")
    a.kill()


def programs(node):
    """ls, find, du, grep and df work on the mount."""
    os.makedirs(node.path("top", "inner"))
    os.mkdir(node.path("other"))
    fd = t.acquire(node.path("top", "claim"))
    os.write(fd, b"needle in a claim\n")
    root = t.flock_file(node.path("root-claim"), t.EXCLUSIVE)

    result = t.run(["ls", "-la", node.path("top")])
    t.same(result.returncode, 0, "ls -la of a lock succeeds")
    t.ok(all(name in result.stdout for name in ("claim", "inner", "token", ".limit")),
         "ls -la shows claims, locks and control files")
    t.same(t.run(["ls", node.path()]).stdout.split(),
           ["files", "holders", "other", "root-claim", "top", t.UNLIMITED], "ls of the root lists its locks and files")
    t.same(t.run(["ls", "-laR", node.path()]).returncode, 0, "ls -laR of the mount succeeds")
    result = t.run(["find", node.path(), "-type", "d"])
    t.same(sorted(result.stdout.split()),
           sorted([node.path(), node.path("top"), node.path("top", "inner"), node.path("other"),
                   node.path("files"), node.unlimited()]),
           "find -type d lists all locks")
    t.same(result.returncode, 0, "find exits with 0")
    result = t.run(["find", node.path(), "-name", "claim", "-printf", "%y %s %m\n"])
    t.same(result.stdout, "f 18 644\n", "find shows the type, size and mode of a claim")
    result = t.run(["du", "-a", node.path()])
    t.same(result.returncode, 0, "du of the mount succeeds")
    result = t.run(["find", node.path("top"), "-type", "f", "-exec", "grep", "-H", "needle", "{}",
                    "+"])
    t.same(result.stdout, node.path("top", "claim") + ":needle in a claim\n",
           "find and grep find the content of a claim")
    result = t.run(["df", node.path()])
    t.ok(result.returncode == 0 and node.mount in result.stdout, "df shows the mount")
    t.ok("(df)" not in node.log(), "df causes no warning in the log")
    numbers = os.statvfs(node.mount)
    t.ok(numbers.f_bavail > 0 and numbers.f_ffree > 0 and numbers.f_namemax == 255,
         "statvfs reports free room and the longest name")
    numbers = os.stat(node.path("top"))
    t.ok(numbers.st_nlink >= 2 and abs(time.time() - numbers.st_mtime) < 3600,
         "stat of a lock reports plausible links and times")
    t.same(t.run(["test", "-e", node.path("nothing")]).returncode, 1, "test -e of a missing name fails")
    os.close(fd)
    os.close(root)
    os.unlink(node.path("root-claim"))
    for name in ("top/inner", "top", "other"):
        os.rmdir(node.path(name))


def many(node):
    """Long listings neither lose nor repeat an entry."""
    os.mkdir(node.path("many"))
    locks = {"lock-%03d-%s" % (i, "x" * 120) for i in range(300)}
    claims = {"claim-%03d-%s" % (i, "x" * 120) for i in range(200)}
    for name in locks:
        os.mkdir(node.path("many", name))
    listed = os.listdir(node.path("many"))
    t.same(sorted(listed), sorted(locks | set(LISTED)), "a listing has each of 300 locks once")
    a = t.Agent()
    for name in sorted(locks)[:100]:
        os.mkdir(node.unlimited(name))
    for name in claims:
        a.acquire(node.unlimited(name))
    t.same(sorted(os.listdir(node.unlimited())), sorted(list(claims) + sorted(locks)[:100]),
           "a listing has each of 100 locks and 200 claims once")
    seen = []
    with os.scandir(node.path("many")) as entries:
        for entry in entries:
            seen.append(entry.name)
            if entry.name in locks:
                os.rmdir(entry.path)
    t.same(sorted(seen), sorted(locks | set(LISTED)), "a listing misses no entry although entries are removed meanwhile")
    t.same(sorted(os.listdir(node.path("many"))), sorted(LISTED), "removing while listing removes all locks")
    with os.scandir(node.unlimited()) as entries:
        first = next(entries).name
        a.kill()
        rest = [entry.name for entry in entries]
    t.same(len(rest + [first]), len(set(rest + [first])), "a listing repeats no entry while claims end")
    t.ok(set(sorted(locks)[:100]) <= set(rest + [first]), "a listing loses no lock while claims end")
    t.same(set(os.listdir(node.unlimited())) & claims, set(), "the claims are gone")
    for name in sorted(locks)[:100]:
        os.rmdir(node.unlimited(name))


def durable(node):
    """Locks, their owners and modes are there after a restart; claims are not."""
    os.makedirs(node.path("keep", "sub"))
    os.chmod(node.path("keep", "sub"), 0o1770)
    os.chown(node.path("keep", "sub"), 65534, 65534)
    inode = os.stat(node.path("keep", "sub")).st_ino
    a = t.Agent()
    a.acquire(node.path("keep", "x"))
    node.kill()
    node.start()
    status = os.stat(node.path("keep", "sub"))
    t.same((oct(status.st_mode), status.st_uid, status.st_gid), ("0o41770", 65534, 65534),
           "owner and mode survive kill -9")
    t.same(status.st_ino, inode, "the inode number of a lock survives kill -9")
    t.ok("x" not in os.listdir(node.path("keep")), "claims have ended")
    t.ok("many" in os.listdir(node.mount), "every lock is there")
    a.kill()


def test():
    node = t.Node().start().make_unlimited()
    for part in (directories, reserved, content, times, handles_without_claim, refusals, removed,
                 programs, many, durable):
        t.note(part.__name__)
        part(node)


t.main(test)
