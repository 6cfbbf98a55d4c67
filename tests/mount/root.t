#!/usr/bin/python3 -B
"""The root holds files and locks, and rm of a file that is locked there lets nobody in (rule A6)."""

import os

import lockfs_test as t

NOBODY, DAEMON = 65534, 1
TRY = t.EXCLUSIVE | t.NONBLOCK


def files_and_locks(node):
    for program in ("bash", "dash"):
        result = t.shell('exec 9>>"$F"; flock 9; echo 1 >&9; exec 9>&-; cat "$F"', program, F=node.path(program))
        t.same(result.stdout, "1\n", program + ": what a holder writes outlasts its flock")
        result = t.shell('(set -C; echo $$ >"$F") && ! (set -C; echo $$ >"$F")', program,
                         F=node.path(program + ".lock"))
        t.same(result.returncode, 0, program + ": a lockfile keeps the next one out after its close")
    os.mkdir(node.path("made.lock"))
    t.same(t.cat(node.path("made.lock", ".limit")), "1\n", "mkdir makes a lock, also under a lockfile's name")
    t.fails("EEXIST", "mkdir on the name of a file", os.mkdir, node.path("bash"))
    t.fails("EEXIST", "O_EXCL on the name of a lock", t.acquire, node.path("made.lock"))
    t.fails("EEXIST", "symlink on the name of a lock", os.symlink, "x", node.path("made.lock"))
    t.fails("EISDIR", "rename of a file over a lock", os.rename, node.path("bash"), node.path("made.lock"))
    t.fails(("EPERM", "EBUSY"), "rename of a file over a control file", os.rename, node.path("bash"),
            node.path("holders"))
    t.fails(("EPERM", "EBUSY"), "rename of a file into a lock", os.rename, node.path("bash"),
            node.path("made.lock", "x"))
    names = sorted(os.listdir(node.mount))
    t.same(names, [".lockfs", "bash", "bash.lock", "dash", "dash.lock", "files", "holders", "made.lock"],
           "ls shows files and locks")
    node.kill()
    node.start()
    t.same((sorted(os.listdir(node.mount)), t.cat(node.path("bash"))), (names, "1\n"),
           "files and locks in the root outlive kill -9")


def removed_while_locked(node):
    """`exec 9>F; flock 9; rm -f F`, which lets two in on a disk."""
    path = node.path("removed")
    a, b, c = t.Agent(), t.Agent(), t.Agent()
    fa, fb = a.flock_file(path, t.EXCLUSIVE), b.plain(path)
    b.begin("flock", fb, t.EXCLUSIVE)
    t.wait_until(lambda: t.pids(node.path("waiters")) == [b.pid])
    a.unlink(path)
    t.same((os.path.exists(path), "removed" in os.listdir(node.mount), a.fstat(fa).st_nlink), (False, False, 0),
           "unlink of a locked file takes its name away")
    for what, call, *args in (("mkdir", c.mkdir), ("symlink", c.symlink, "x")):
        t.fails("EEXIST", what + " of the name of a removed file that is still locked", call, *args, path)
    fc = c.plain(path)
    t.fails("EAGAIN", "flock of a name that was created anew while the removed file is locked", c.flock, fc, TRY)
    a.close(fa)
    b.finish()
    t.fails("EAGAIN", "flock of the new file while the old file's waiter holds", c.flock, fc, TRY)
    b.unlink(path)
    b.flock(fb, t.UNLOCK)
    fa = a.flock_file(path, TRY)
    t.fails("EAGAIN", "flock by an old descriptor while a new one holds", c.flock, fc, TRY)
    a.unlink(path)
    a.flock(fa, t.UNLOCK)
    a.flock(a.acquire(path), TRY)
    t.fails("EAGAIN", "flock by an old descriptor while a file by O_EXCL is held", c.flock, fc, TRY)
    fb = b.plain(path + ".new")
    a.unlink(path)
    os.rename(path + ".new", path)
    t.fails("EAGAIN", "flock of an open file that was moved to the name of a held one", b.flock, fb, TRY)
    for agent in (a, b, c):
        agent.kill()


def closed_beside_fcntl(node):
    other = t.Agent()
    for locked, what in enumerate(("removed", "new")):
        path = node.path("fcntl-" + what)
        fds = [os.open(path, os.O_CREAT | os.O_RDWR)]
        os.write(fds[0], b"old")
        os.unlink(path)
        fds.append(os.open(path, os.O_CREAT | os.O_RDWR))
        t.same([os.pread(fd, 9, 0) for fd in fds], [b"old", b""], "each of two files of one name has its content")
        t.fcntl.lockf(fds[locked], TRY)
        os.close(fds[1 - locked])
        t.fails("EAGAIN", "flock while fcntl holds the %s file, and the other is closed" % what,
                other.flock_file, path, TRY)
        os.close(os.dup(fds[locked]))
        t.ok(isinstance(t.outcome(other.flock_file, path, TRY), int), "a close of the %s file itself unlocks" % what)
        os.close(fds[locked])
    other.kill()


def two_users(node):
    path = node.path("shared")
    first, second = t.Agent(uid=NOBODY), t.Agent(uid=DAEMON)
    with t.setting("fs.protected_regular", 0):
        fd = first.flock_file(path, t.EXCLUSIVE)
        t.fails("EAGAIN", "flock by a second user", second.flock_file, path, TRY)
        t.fails("EPERM", "unlink by a second user", second.unlink, path)
        first.unlink(path)
        t.fails("EAGAIN", "flock by a second user after the holder's unlink", second.flock_file, path, TRY)
        first.close(fd)
        t.ok(isinstance(t.outcome(second.flock_file, path, TRY), int), "the second user locks after the release")
    first.kill()
    second.kill()


def removed_while_listed(node):
    """The names are so long that the kernel asks for the listing in several parts."""
    names = {"%0200d" % number for number in range(200)}
    agent = t.Agent()
    for name in names:
        agent.close(agent.flock_file(node.path(name), t.EXCLUSIVE))
    agent.kill()
    for entry in os.scandir(node.mount):
        if entry.name in names:
            os.unlink(entry.path)
            names.remove(entry.name)
    t.same(len(names), 0, "a program that removes flock files while it lists the root misses none")


def test():
    node = t.Node().start()
    for part in (files_and_locks, removed_while_locked, closed_beside_fcntl, two_users, removed_while_listed):
        t.note(part.__name__)
        part(node)


t.main(test)
