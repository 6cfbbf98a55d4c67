#!/usr/bin/python3 -B
"""Tests that the size and times that stat(2) reports for a control file agree with its contents.

Scripts rely on this when they examine a lock with test(1). So do rsync, tar and borg, which are run on a tree
that contains the mount.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
LISTS = ("holders", "waiters")
OTHERS = ("last", ".limit", ".ttl", ".release", ".delay", ".fence")


def has_exact_size(path):
    """A line grows when its age gets another digit, so the size is taken before and after the read."""
    return os.stat(path).st_size <= len(t.cat(path)) <= os.stat(path).st_size


def read_by_sendfile(fd):
    """Reads with sendfile(2), and falls back to read(2) after EINVAL, as programs do."""
    with open(t.base() + "/sent", "w+b", buffering=0) as copy:
        if t.outcome(os.sendfile, copy.fileno(), fd, 0, 4096) == "EINVAL":
            return t.outcome(os.pread, fd, 4096, 0)
        return os.pread(copy.fileno(), 4096, 0)


def sizes(node):
    lock, holder, waiter = node.path("job"), t.Agent(), t.Agent()
    os.mkdir(lock)

    def tests():
        return [t.run(["test", option, lock + "/" + name]).returncode == 0 for option, name in
                (("-e", "token"), ("-r", "token"), ("-s", "holders"), ("-s", "../holders"), ("-s", "waiters"))]

    t.same(tests(), [False] * 5, "test(1) finds no token, holder or waiter in a new lock")
    opened_empty = os.open(lock + "/holders", os.O_RDONLY)
    t.same(os.fstat(opened_empty).st_size, 0, "an empty `holders` has the size 0 while it is open")
    fd = holder.flock_file(lock + "/a", t.EXCLUSIVE)
    t.ok(b" exclusive " in read_by_sendfile(opened_empty), "sendfile does not miss a holder that came after the open")
    os.close(opened_empty)
    t.same(tests(), [True] * 4 + [False], "test(1) finds the token and the holder of a held lock")
    waiter.begin("flock_file", lock + "/b", t.EXCLUSIVE)
    t.wait_until(lambda: t.rows(lock + "/waiters"))
    t.same([name for name in ("token", "../holders", *LISTS, *OTHERS) if not has_exact_size(lock + "/" + name)], [],
           "each control file has the size of its text")
    waiter.kill()
    token = t.cat(lock + "/token").strip()
    opened_held = os.open(lock + "/token", os.O_RDONLY)
    holder.flock(fd, t.UNLOCK)
    t.same(tests(), [False] * 5, "test(1) finds no token, holder or waiter after the release")
    t.fails("ENODATA", "a read of `token` that was opened before the release", os.read, opened_held, 100)
    os.close(opened_held)
    t.fails("ESTALE", "writing a token to a free lock", t.put, lock + "/token", token, t.PLAIN | os.O_TRUNC)
    t.same(t.run([LOCKFS, "check", lock, token]).returncode, 1, "lockfs check of a free lock says that it is not held")
    os.chmod(lock, 0o711)
    t.same(t.run(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "cat", lock + "/holders"]).returncode,
           1, "a chmod of the lock protects its empty `holders` at once")


def reserved_name(node):
    """The kernel finds no `token` in a free lock, so the daemon itself has to keep the name from being taken."""
    for directory in ("job", "files", "."):
        path, other = node.path(directory, "token"), node.path("files" if directory == "job" else directory, "other")
        t.put(other, "text", t.PLAIN)
        t.same({t.outcome(*call) for call in ((t.acquire, path), (os.mkdir, path), (os.symlink, "x", path),
                                              (os.link, other, path), (os.mknod, path))}, {"EEXIST"},
               "no call creates the name `token` in " + directory)
        t.fails("EBUSY", "a rename to `token` in " + directory, os.rename, other, path)


def times(node):
    lock = node.path("timed")
    os.mkdir(lock)

    def changed_by(action):
        def all_times():
            return {(name, status.st_mtime_ns, status.st_ctime_ns)
                    for name in (*LISTS, *OTHERS) for status in [os.stat(lock + "/" + name)]}
        before = all_times()
        time.sleep(0.01)  # times are kept in milliseconds
        action()
        return {name for name, *_ in all_times() - before}

    t.same(changed_by(lambda: None), set(), "the times of control files stay the same while nothing happens")
    t.ok(".ttl" in changed_by(lambda: t.put(lock + "/.ttl", "77")), "a new setting changes the time of its file")
    t.same(changed_by(lambda: t.Agent().acquire(lock + "/x")), {*LISTS, "last"},
           "a grant changes the times of the files that show it")

    def mtime_is_stable():
        with open(lock + "/x") as claim:
            before = os.fstat(claim.fileno()).st_mtime_ns
            time.sleep(0.01)
            t.cat(lock + "/x")  # a second reader must not disturb the first
            return os.fstat(claim.fileno()).st_mtime_ns == before

    t.ok(t.comes_true(mtime_is_stable), "the mtime of a claim does not change while the file is copied")
    with open(lock + "/x") as claim:
        opened = os.fstat(claim.fileno()).st_mtime_ns
        t.ok(t.comes_true(lambda: os.stat(lock + "/x").st_mtime_ns > opened),
             "a reader that keeps a claim open does not make it look old")


def seek_end(path):
    with open(path) as file:
        return t.outcome(os.lseek, file.fileno(), 0, os.SEEK_END)


def views(node):
    """The kernel stores one size for all callers, so a seek to the end could stop where another caller's text ends."""
    lock, holder = node.path("pool"), t.Agent()
    os.mkdir(lock)
    t.put(lock + "/.limit", "2")
    holder.acquire(lock + "/x")
    t.same([seek_end(lock + "/token"), seek_end(node.path("holders"))], ["ESPIPE"] * 2,
           "a list that depends on the caller refuses SEEK_END")
    t.same(holder.seek_end(lock + "/token"), len(holder.cat(lock + "/token")), "a holder can seek to its token's end")


def _hold_many(lock, count):
    return [t.flock_file("%s/%04d%s" % (lock, number, " " * 250), t.SHARED) for number in range(count)]


t.AGENT_CALLS.update(hold_many=_hold_many, has_exact_size=has_exact_size, seek_end=seek_end)


def long_lists(node):
    """These lists are so long that the daemon needs several steps to compute their size or to seek in them."""
    lock, holder = node.path("crowd"), t.Agent()
    os.mkdir(lock)
    t.put(lock + "/.limit", "1000")
    holder.hold_many(lock, 600)
    for name in ("crowd/token", "crowd/holders", "holders"):
        t.ok(has_exact_size(node.path(name)), name + " has its exact size with 600 holders")
    t.ok(holder.has_exact_size(lock + "/token"), "`token` shows a holder the size of its own token")
    text = t.cat(lock + "/token")
    for command, wanted in (("tail -n 1", text.splitlines(True)[-1]), ("tail -c 2000", text[-2000:]),
                            ("busybox tail -c 2000", text[-2000:]), ("wc -c <", "%d\n" % len(text))):
        t.ok(t.shell('%s "$F"' % command, F=lock + "/token").stdout == wanted, command + " is right about a long list")
    with open(lock + "/token") as file, ThreadPoolExecutor() as threads:
        offsets = [len(text) - 10, len(text) - 50000] * 20
        got = threads.map(lambda offset: t.outcome(os.pread, file.fileno(), 10, offset), offsets)
        t.ok(all(read in ("ESTALE", text[offset:offset + 10].encode()) for read, offset in zip(got, offsets)),
             "threads that share a descriptor get the right part of a long list, or an error")
    t.run([LOCKFS, "run", node.path("job"), "true"])
    for name in ("crowd/holders", "holders", *(".lockfs/" + name for name in os.listdir(node.path(".lockfs")))):
        result = t.run(["head", "-n", "1", node.path(name)])
        t.same((result.returncode, result.stderr), (0, ""), "head reads %s without an error" % name)
    holder.kill()
    t.wait_until(lambda: not os.path.exists(lock + "/token"))


def backups(node, home):
    holder, waiter = t.Agent(), t.Agent()
    for name in ("free", "created", "queued"):
        os.mkdir(node.path(name))
    holder.write(holder.acquire(node.path("created", "x")), b"content\n")
    holder.write(holder.acquire(node.path("files", "job.pid")), b"%d\n" % holder.pid)
    holder.flock_file(node.path("queued", "x"), t.EXCLUSIVE)
    holder.flock_file(node.path("report"), t.EXCLUSIVE)
    waiter.begin("flock_file", node.path("queued", "y"), t.EXCLUSIVE)
    t.wait_until(lambda: t.rows(node.path("queued", "waiters")))
    for name, script in (("rsync", 'rsync -aHAX "$TREE"/ .'),
                         ("tar", 'tar --xattrs --acls -cf ../all.tar -C "$TREE" . && tar -xf ../all.tar'),
                         ("borg", 'borg init -e none && (cd "$TREE" && borg create ::a .) && borg extract ::a')):
        copy = t.base() + "/" + name
        os.mkdir(copy)
        result = t.shell('cd "$COPY" && ' + script, COPY=copy, TREE=home, BORG_REPO=copy + ".repo",
                         BORG_BASE_DIR=copy + ".cache")
        if not t.same(result.returncode, 0, name + " backs up a tree that contains the mount"):
            t.note(result.stderr)
        names = ("created/x", "created/token", "free/holders", "free/.ttl", "files/job.pid")
        t.same([t.outcome(t.cat, copy + "/locks/" + name) for name in names], [node.cat(name) for name in names],
               "the copy by %s has the right contents" % name)
    waiter.kill()


def test():
    home = t.base() + "/home"
    os.mkdir(home)
    node = t.Node(mount=home + "/locks").start()
    t.ok(".lockfs" not in os.listdir(node.mount), "the root does not list `.lockfs`")
    sizes(node)
    reserved_name(node)
    times(node)
    views(node)
    long_lists(node)
    backups(node, home)


t.main(test)
