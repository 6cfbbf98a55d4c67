#!/usr/bin/python3 -B
"""Tests unlink and rm of locks, claims and files in the root directory, while they are free and while they are
held.

Removing a name must never give a lock a second holder.
"""

import os
import select

import lockfs_test as t

LOSS = select.POLLERR | select.POLLHUP

NOBODY, DAEMON = 65534, 1
TRY = t.EXCLUSIVE | t.NONBLOCK


def free(node):
    os.makedirs(node.path("free", "inner", "most"))
    result = t.run(["rm", "-rf", node.path("free")])
    t.same((result.returncode, result.stderr), (0, ""), "rm -rf of a free lock succeeds")
    t.ok(not os.path.exists(node.path("free")), "a free lock is gone after rm -rf")


def held(node):
    os.mkdir(node.path("held"))
    a, waiter, poller = t.Agent(), t.Agent(), t.Agent()
    fd = a.open(node.path("held", "x"), os.O_CREAT | os.O_EXCL | os.O_RDWR)
    child = a.child()
    reader = waiter.open(node.path("held", "x"), os.O_RDONLY)
    child.begin("poll_loss", fd, 60000)
    t.wait_until(lambda: _sleeps_in_poll(child.pid))
    t.ok(not child.ready(), "poll waits while the claim is held")

    result = t.run(["rm", "-rf", node.path("held")])
    t.ok(result.returncode == 1 and "busy" in result.stderr, "rm -rf of a lock that another process holds fails")
    result = a.shell("rm -rf " + node.path("held"))
    t.same((result.returncode, result.stderr), (0, ""), "rm -rf of a lock by its holder succeeds")
    t.ok(not os.path.exists(node.path("held")), "a lock held by O_EXCL is gone after rm -rf")
    t.same(child.finish() & LOSS, LOSS, "a waiting poll wakes with POLLERR and POLLHUP")
    t.same(a.poll_loss(fd, 20000) & LOSS, LOSS, "a later poll reports POLLERR and POLLHUP at once")
    t.fails("ESTALE", "the holder's write after rm -rf", a.write, fd, b"x")
    t.fails("ESTALE", "the holder's read after rm -rf", a.read, fd, 10)
    t.fails("ESTALE", "the holder's ftruncate after rm -rf", a.ftruncate, fd, 0)
    t.fails("ESTALE", "the holder's flock after rm -rf", a.flock, fd, t.EXCLUSIVE | t.NONBLOCK)
    t.fails("ESTALE", "the ioctl for the token after rm -rf", a.token_of, fd)
    t.same(t.outcome(waiter.close, reader), None, "a reader's handle can be closed after rm -rf")
    for agent in (child, a, waiter, poller):
        agent.kill()


def _sleeps_in_poll(pid):
    with open("/proc/%d/syscall" % pid) as file:
        return file.read().split()[0] in ("7", "271", "73")  # poll, ppoll: x86-64, arm64


def claim(node):
    os.mkdir(node.path("claim"))
    path = node.path("claim", "x")
    a, b = t.Agent(), t.Agent()
    fd = a.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR)
    a.write(fd, b"content")
    fb = b.plain(path)
    b.begin("flock", fb, t.EXCLUSIVE)
    t.wait_until(lambda: t.cat(node.path("claim", "waiters")))
    t.same(a.shell("rm " + path).returncode, 0, "rm of a claim by its holder succeeds")
    b.finish()
    t.same(t.pids(node.path("claim", "holders")), [b.pid], "rm of a claim grants the waiter")
    t.fails("ESTALE", "the former holder's read after rm", a.read, fd, 10)
    t.fails("ESTALE", "the former holder's write after rm", a.write, fd, b"x")
    t.same(b.pread(fb, 10, 0), b"", "the content of a removed claim is gone")
    t.fails("ESTALE", "the former holder's flock", a.flock, fd, t.SHARED | t.NONBLOCK)
    a.close(fd)
    t.same(t.pids(node.path("claim", "holders")), [b.pid], "the former holder's close leaves the next holder alone")

    t.same(t.run(["rm", path]).returncode, 0, "rm of a file held by flock returns 0")
    t.same(t.pids(node.path("claim", "holders")), [b.pid], "rm of a file held by flock leaves the holder")
    t.same(os.path.exists(path), True, "a file held by flock is still there after rm")
    result = t.run(["rm", "-rf", node.path("claim")])
    t.ok(result.returncode == 1 and "not empty" in result.stderr,
         "rm -rf of a lock held by flock: Directory not empty")
    t.ok(b.token_of(fb) > 0, "a flock outlasts rm -rf of its lock")
    b.close(fb)
    fb = b.plain(path)
    b.lockf(fb, os.F_TLOCK, 0)
    b.write(fb, b"mine")
    token = b.token_of(fb)
    t.same(t.outcome(a.unlink, path), None, "unlink of a file held by fcntl returns 0")
    t.same(t.outcome(b.unlink, path), None, "the holder's unlink of a file held by fcntl returns 0")
    t.same((t.pids(node.path("claim", "holders")), b.token_of(fb), t.cat(path)),
           ([b.pid], token, "mine"), "unlink of a file held by fcntl changes nothing")
    b.close(fb)
    os.rmdir(node.path("claim"))
    a.kill()
    b.kill()


def own(node):
    """The owner unlinks its own claim, as pidfile programs do."""
    os.mkdir(node.path("own"))
    path = node.path("own", "x")
    a, b = t.Agent(), t.Agent()
    fd = a.acquire(path)
    a.unlink(path)
    t.fails("ESTALE", "the ioctl for the token after unlink of one's own claim", a.token_of, fd)
    fb = b.acquire(path)
    t.same(t.pids(node.path("own", "holders")), [b.pid],
           "another process can create the name after the holder's unlink")
    a.close(fd)
    t.same(t.pids(node.path("own", "holders")), [b.pid], "the former holder's late close leaves the next holder alone")
    t.ok(b.token_of(fb) > 0, "the second claim is still valid")
    b.close(fb)
    fd = a.acquire(path)
    a.flock(fd, t.EXCLUSIVE)
    a.shell("rm " + path)
    t.same(t.cat(node.path("own", "holders")), "", "unlink of a claim that is flocked ends both")
    t.fails("ESTALE", "flock after rm of a claim that was flocked", a.flock, fd, t.EXCLUSIVE | t.NONBLOCK)
    a.kill()
    b.kill()


def of_locks():
    """unlink and rm -rf of locks that are free, claimed by O_EXCL, or held by flock."""
    node = t.Node().start()
    for part in (free, held, claim, own):
        t.note(part.__name__)
        part(node)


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
    t.same(names, ["bash", "bash.lock", "dash", "dash.lock", "files", "holders", "made.lock"],
           "ls shows files and locks")
    node.kill()
    node.start()
    t.same((sorted(os.listdir(node.mount)), t.cat(node.path("bash"))), (names, "1\n"),
           "files and locks in the root outlive kill -9")


def removed_while_locked(node):
    """On a local disk, `exec 9>F; flock 9; rm -f F` would admit a second holder."""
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


def in_the_root():
    """The root directory has both files and locks. Removing a locked file there admits no second holder (rule A6)."""
    node = t.Node().start()
    for part in (files_and_locks, removed_while_locked, closed_beside_fcntl, two_users, removed_while_listed):
        t.note(part.__name__)
        part(node)


def test():
    t.separately(of_locks, in_the_root)


t.main(test)
