#!/usr/bin/python3 -B
"""Tests POSIX and OFD fcntl locks: byte ranges, ownership, release, and their interaction with flock and O_EXCL.

Agents play the competing processes. rare_forms() and like_local() compare the results with those of a local
disk.
"""

import ctypes
import fcntl
import os
import random
import signal
import struct
import subprocess
import sys
import threading
import time

import lockfs_test as t

READ, WRITE, FREE = fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK
TRY, WAIT, GET = fcntl.F_SETLK, fcntl.F_SETLKW, fcntl.F_GETLK
OFD_GET, OFD_TRY, OFD_WAIT = 36, 37, 38

_libc = ctypes.CDLL(None, use_errno=True)


def lock(fd, command, kind, start=0, length=0, whence=os.SEEK_SET):
    """Calls fcntl(2) through the C library, because Python retries after EINTR. Returns (type, PID, start, length)."""
    buffer = ctypes.create_string_buffer(struct.pack("hhqqi4x", kind, whence, start, length, 0))
    if _libc.fcntl(fd, command, buffer) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    kind, _, start, length, pid = struct.unpack("hhqqi4x", buffer.raw[:32])
    return (kind, pid, start, length)


def lock_file(path, *args):
    return lock(os.open(path, os.O_RDWR | os.O_CREAT), *args)


class Lock:
    """A new lock directory, and the path of a file in it."""

    def __init__(self, node, name):
        self.path = node.path(name)
        os.mkdir(self.path)
        self.file = self.path + "/x"

    def holders(self):
        return t.pids(self.path + "/holders")

    def modes(self):
        return sorted(row.mode for row in t.rows(self.path + "/holders"))

    def waiters(self):
        return t.pids(self.path + "/waiters")

    def enqueue(self, agent, name, *args):
        before = len(self.waiters())
        agent.begin(name, *args)
        if not t.comes_true(lambda: len(self.waiters()) > before and agent.pid in self.waiters()):
            t.ok(False, "an agent gets into the queue")


def close_all(*agents):
    for agent in agents:
        agent.kill()


def exclusion(node):
    lock_ = Lock(node, "exclusion")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock_.file), b.plain(lock_.file)
    a.lock(fa, TRY, WRITE)
    t.same((lock_.holders(), lock_.modes()), ([a.pid], ["exclusive"]), "`holders` lists a lock of F_SETLK")
    t.ok("x" in os.listdir(lock_.path), "a file that fcntl has locked is listed")
    token = a.token_of(fa)
    t.same(int(a.cat(lock_.path + "/token")), token, "the handle and `token` have the same token")
    t.same(t.run(["grep", ":%d " % os.stat(lock_.file).st_ino, "/proc/locks"]).returncode, 1,
           "the kernel holds no lock of its own")
    t.fails("EAGAIN", "F_WRLCK beside another process's write lock", b.lock, fb, TRY, WRITE)
    t.fails("EAGAIN", "F_RDLCK beside another process's write lock", b.lock, fb, TRY, READ)
    t.fails("EAGAIN", "lockf beside another process's write lock", b.lockf, fb, os.F_TLOCK, 0)
    t.fails("EAGAIN", "F_OFD_SETLK beside another process's write lock", b.lock, fb, OFD_TRY, WRITE)
    t.fails("EAGAIN", "flock beside another process's write lock", b.flock, fb, t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EEXIST", "O_EXCL beside another process's write lock", b.acquire, lock_.path + "/y")
    second = a.plain(lock_.file)
    t.same(t.outcome(a.lock, second, TRY, WRITE), (WRITE, 0, 0, 0),
           "the same process through another descriptor is not blocked")
    t.same((len(lock_.holders()), a.token_of(fa)), (1, token),
           "locking again through another descriptor makes no new claim")
    t.fails("EAGAIN", "the holder's flock through another descriptor", a.flock, second,
            t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EAGAIN", "the holder's OFD lock through another descriptor", a.lock, second, OFD_TRY, READ)
    t.same(t.outcome(a.in_thread, "lock", (fa, TRY, WRITE)), (WRITE, 0, 0, 0),
           "another thread of the process is not blocked")
    t.same(lock_.holders(), [a.pid], "the end of a thread releases nothing")
    a.lock(fa, TRY, FREE)
    t.same((lock_.holders(), os.listdir(lock_.path).count("x")), ([], 0), "F_UNLCK releases")
    t.same(t.outcome(a.lock, fa, TRY, FREE), (FREE, 0, 0, 0), "a second F_UNLCK succeeds")
    t.fails("ENODATA", "the ioctl for the token after F_UNLCK", a.token_of, fa)
    a.close(second)

    a.lock(fa, TRY, READ)
    b.lock(fb, TRY, READ)
    t.same((sorted(lock_.holders()), lock_.modes()), (sorted([a.pid, b.pid]), ["shared"] * 2),
           "two processes hold read locks at once")
    third = t.Agent()
    t.fails("EAGAIN", "a write lock beside read locks", third.lock, third.plain(lock_.file), TRY, WRITE)
    t.same(type(t.outcome(third.flock_file, lock_.file, t.SHARED | t.NONBLOCK)), int,
           "a shared flock is granted beside read locks")
    close_all(a, b, third)
    t.same(lock_.holders(), [], "kill -9 releases all fcntl locks")

    a = t.Agent()
    reader = a.open(lock_.file, os.O_RDONLY | os.O_CREAT)
    t.fails("EBADF", "a write lock through a read-only descriptor", a.lock, reader, TRY, WRITE)
    writer = a.open(lock_.file, os.O_WRONLY | os.O_CREAT)
    t.fails("EBADF", "a read lock through a write-only descriptor", a.lock, writer, TRY, READ)
    t.same(t.outcome(a.lockf, writer, os.F_LOCK, 0), None, "lockf with F_LOCK succeeds on a free file")
    t.same(lock_.holders(), [a.pid], "`holders` lists a lock of lockf")
    t.same(t.outcome(a.lockf, writer, os.F_TEST, 0), None, "F_TEST by the holder succeeds")
    b = t.Agent()
    fb = b.plain(lock_.file)
    t.fails(("EAGAIN", "EACCES"), "F_TEST by another process", b.lockf, fb, os.F_TEST, 0)
    a.lockf(writer, os.F_ULOCK, 0)
    t.same(lock_.holders(), [], "F_ULOCK releases")
    close_all(a, b)


def places(node, name):
    """Returns a file in each kind of directory, with the lock whose `waiters` lists its waiters."""
    mutex, semaphore = Lock(node, name + "-mutex"), Lock(node, name + "-semaphore")
    t.put(semaphore.path + "/.limit", "2")
    root, files = Lock(node, name + "-root"), Lock(node, name + "-files")
    root.path, root.file = node.mount, node.path(name)
    files.path, files.file = node.path("files"), node.path("files/" + name)
    unlimited = Lock(node, name + "-unlimited")
    t.put(unlimited.path + "/.limit", "unlimited")
    return {"a mutex": mutex, "a semaphore": semaphore, "an unlimited lock": unlimited, "the root": root,
            "`files`": files}


def reader_tries(node):
    """F_SETLK grants a lock that F_GETLK reports as free, even if others are waiting."""
    for where, lock_ in places(node, "tries").items():
        agents = reader, other, writer, late = [t.Agent() for _ in range(4)]
        fr, fo, fw, fl = [agent.plain(lock_.file) for agent in agents]
        reader.lock(fr, TRY, READ)
        other.lock(fo, TRY, WRITE if where == "a semaphore" else READ)
        lock_.enqueue(writer, "lock", fw, WAIT, WRITE)
        t.same((late.lock(fl, GET, READ)[0], t.outcome(late.lock, fl, TRY, READ)),
               (FREE, (READ, 0, 0, 0)), "in %s F_SETLK for reading passes a waiting writer" % where)
        close_all(*agents)


def descendants(node):
    """This process holds a shared lock. Its children may overtake a writer that waits for it."""
    requests = {"flock": lambda fd: ("flock", fd, t.SHARED),
                "flock with LOCK_NB": lambda fd: ("flock", fd, t.SHARED | t.NONBLOCK),
                "F_SETLKW": lambda fd: ("lock", fd, WAIT, READ)}
    for number, (name, request) in enumerate(requests.items()):
        for where, lock_ in places(node, "descendants-%d" % number).items():
            agents = other, writer, child = [t.Agent() for _ in range(3)]
            fo, fw, fc = [agent.plain(lock_.file) for agent in agents]
            own = t.plain(lock_.file)
            if name == "F_SETLKW":
                lock(own, TRY, READ)
                write = "lock", fw, WAIT, WRITE
            else:
                fcntl.flock(own, fcntl.LOCK_SH)
                write = "flock", fw, t.EXCLUSIVE
            if where == "a semaphore":
                other.flock(fo, t.EXCLUSIVE)
            lock_.enqueue(writer, *write)
            child.begin(*request(fc))
            t.wait_until(lambda agent=child, at=lock_: agent.ready() or agent.pid in at.waiters())
            t.ok(child.pid in lock_.holders(),
                 "in %s a reader's child passes a waiting writer by %s" % (where, name))
            close_all(*agents)
            os.close(own)

    lock_ = Lock(node, "nested")
    outer = subprocess.Popen(["flock", "-s", lock_.file, "sh", "-c",
                              'echo; read go; flock -s -w 10 "$0" true', lock_.file],
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    outer.stdout.readline()
    writer, unrelated = t.Agent(), t.Agent()
    lock_.enqueue(writer, "flock", writer.plain(lock_.file), t.EXCLUSIVE)
    t.fails("EAGAIN", "a shared flock behind a waiting writer, by a process that does not descend from the reader",
            unrelated.flock, unrelated.plain(lock_.file), t.SHARED | t.NONBLOCK)
    outer.communicate(b"\n")
    t.same(outer.returncode, 0, "`flock -s` inside `flock -s` passes the writer")
    close_all(writer, unrelated)


def second_description(node):
    lock_ = Lock(node, "descriptions")
    reader, writer = t.Agent(), t.Agent()
    first, second = reader.plain(lock_.file), reader.plain(lock_.file)
    reader.lock(first, OFD_WAIT, READ)
    lock_.enqueue(writer, "lock", writer.plain(lock_.file), WAIT, WRITE)
    reader.begin("lock", second, OFD_WAIT, READ)
    t.wait_until(lambda: reader.ready() or reader.pid in lock_.waiters())
    t.same(lock_.holders(), [reader.pid] * 2,
           "a second open file of a reader passes the writer who waits for the first")
    close_all(reader, writer)


def two_files(node):
    """A lock's limit applies even if one process locks all the files."""
    for limit in (1, 3):
        lock_ = Lock(node, "several-%d" % limit)
        t.put(lock_.path + "/.limit", str(limit))
        a = t.Agent()
        fds = [a.plain("%s/%d" % (lock_.path, n)) for n in range(5)]
        how = "limit %d, one process: " % limit
        t.same([t.outcome(a.lock, fd, TRY, WRITE) for fd in fds],
               [(WRITE, 0, 0, 0)] * limit + ["EAGAIN"] * (5 - limit),
               how + "as many files can be locked as the limit allows")
        t.same(a.lock(fds[4], GET, WRITE)[:2], (WRITE, a.pid), how + "F_GETLK names the process")
        t.fails("EDEADLK", how + "F_SETLKW that would wait for its own process", a.lock, fds[4], WAIT, WRITE)
        a.close(fds[0])
        t.same([t.outcome(a.lock, fd, TRY, READ) for fd in fds[3:]], [(READ, 0, 0, 0)] * 2,
               how + "a close makes room, and shared locks count as one")
        a.close(fds[3])
        t.same(len(lock_.holders()), limit, how + "closing one file leaves the others locked")
        a.kill()

    for where, path in (("the root", node.path), ("an unlimited lock", node.unlimited)):
        a, b = t.Agent(), t.Agent()
        a.lock(a.plain(path("range-x")), TRY, WRITE)
        t.same(t.outcome(b.lock, b.plain(path("range-y")), TRY, WRITE), (WRITE, 0, 0, 0),
               "in %s two names are two locks" % where)
        fb = b.plain(path("range-x"))
        t.fails("EAGAIN", "in %s one name is one lock" % where, b.lock, fb, TRY, WRITE)
        t.fails("EAGAIN", "in %s fcntl keeps flock out" % where, b.flock, fb, t.SHARED | t.NONBLOCK)
        close_all(a, b)


def closing(node):
    """As POSIX requires, closing any descriptor of a file releases all of the process's locks on that file."""
    lock_ = Lock(node, "closing")
    a, b = t.Agent(), t.Agent()
    fb = b.plain(lock_.file)
    for name, other in (("another open file", lambda fd: a.plain(lock_.file)),
                        ("one opened to read", lambda fd: a.open(lock_.file, os.O_RDONLY)),
                        ("a duplicate", a.dup)):
        fd = a.plain(lock_.file)
        a.lock(fd, TRY, WRITE)
        second = other(fd)
        t.fails("EAGAIN", "F_SETLK while the holder has both descriptors open", b.lock, fb, TRY, WRITE)
        a.close(second)
        t.same(t.outcome(b.lock, fb, TRY, WRITE), (WRITE, 0, 0, 0),
               "close of %s releases at once" % name)
        t.fails("ENODATA", "the ioctl for the token after the close of another descriptor", a.token_of, fd)
        b.lock(fb, TRY, FREE)
        a.close(fd)
    fd = a.plain(lock_.file)
    a.lock(fd, TRY, WRITE)
    a.cat(lock_.file)
    t.same(lock_.holders(), [], "the holder's open, read and close of the file releases its POSIX lock")
    a.lock(fd, TRY, WRITE)
    b.cat(lock_.file)
    t.same(lock_.holders(), [a.pid], "another process's open, read and close releases nothing")
    a.kill()
    b.kill()

    # A lock must be free as soon as close() returns.
    agents = [t.Agent(), t.Agent()]
    wrong = []
    for turn in range(100):
        agent = agents[turn % 2]
        fd = agent.plain(lock_.file)
        got = t.outcome(agent.lock, fd, TRY, WRITE)
        if got != (WRITE, 0, 0, 0):
            wrong.append((turn, got))
        agent.close(fd)
    t.same(wrong, [], "two processes take turns to open, lock and close 100 times, and are never refused")
    close_all(*agents)


def close_while_waiting(fd, path):
    """Closes the descriptor through which another thread waits. Returns the outcome of that wait."""
    answers = []
    thread = threading.Thread(target=lambda: answers.append(t.outcome(lock, fd, WAIT, WRITE)))
    thread.start()
    t.wait_until(lambda: os.getpid() in t.pids(path + "/waiters"))
    os.close(fd)
    thread.join()
    return answers[0]


def closed_while_waiting(node):
    """A wait through a descriptor that is closed meanwhile gets no lock."""
    lock_ = Lock(node, "closed")
    a, b = t.Agent(), t.Agent()
    fb = b.plain(lock_.file)
    b.lock(fb, TRY, WRITE)
    fd = a.plain(lock_.file)
    child = a.child()
    child.begin("close_while_waiting", fd, lock_.path)
    t.ok(child.ready(5), "a thread's wait ends when another thread closes its descriptor")
    b.lock(fb, TRY, FREE)
    t.same(child.finish(), "EBADF", "a wait whose descriptor is closed fails with EBADF")
    t.same(lock_.holders(), [], "a wait whose descriptor is closed holds nothing, although a parent has the file open")
    t.same(t.outcome(b.lock, fb, TRY, WRITE), (WRITE, 0, 0, 0), "another process gets the lock after a wait was closed")
    close_all(child, a, b)


def conversion(node):
    lock_ = Lock(node, "conversion")
    a, b, c, d = agents = [t.Agent() for _ in range(4)]
    fa, fb, fc, fd = [agent.plain(lock_.file) for agent in agents]
    a.lock(fa, TRY, WRITE)
    first = a.token_of(fa)
    a.write(fa, b"4711\n")
    a.lock(fa, TRY, READ)
    t.same((lock_.modes(), t.cat(lock_.file)), (["shared"], "4711\n"),
           "a downgrade keeps what the holder wrote")
    t.ok(a.token_of(fa) > first, "a downgrade by fcntl has a new token")
    b.lock(fb, TRY, READ)
    t.same(len(lock_.holders()), 2, "a downgrade lets a reader in")
    second = a.token_of(fa)
    t.fails("EAGAIN", "an upgrade beside another reader", a.lock, fa, TRY, WRITE)
    t.same((lock_.modes(), a.token_of(fa)), (["shared"] * 2, second),
           "a refused upgrade keeps the old lock and its token")
    t.same(t.cat(lock_.file), "4711\n", "a refused upgrade keeps the content")
    lock_.enqueue(c, "lock", fc, WAIT, WRITE)
    lock_.enqueue(a, "lock", fa, WAIT, WRITE)
    t.same(sorted(lock_.holders()), sorted([a.pid, b.pid]),
           "a waiting upgrade keeps the old lock")
    t.same(lock_.waiters(), [c.pid, a.pid], "a waiting upgrade is listed in `waiters`")
    a.signal(signal.SIGINT)
    t.same(t.outcome(a.finish), "EINTR", "a signal interrupts a waiting upgrade")
    t.same((sorted(lock_.holders()), a.token_of(fa)), (sorted([a.pid, b.pid]), second),
           "an interrupted upgrade keeps the old lock")
    lock_.enqueue(a, "lock", fa, WAIT, WRITE)
    b.lock(fb, TRY, FREE)
    a.finish()
    t.same((lock_.holders(), lock_.modes(), lock_.waiters()), ([a.pid], ["exclusive"], [c.pid]),
           "an upgrade passes the waiters that wait for its own lock")
    t.same(t.cat(lock_.file), "4711\n", "an upgrade keeps the content")
    lock_.enqueue(d, "lock", fd, WAIT, READ)
    a.lock(fa, TRY, READ)
    t.same((lock_.holders(), lock_.waiters()), ([a.pid], [c.pid, d.pid]),
           "a downgrade lets nobody pass a writer that waits")
    c.kill()
    d.finish()
    t.same(sorted(lock_.holders()), sorted([a.pid, d.pid]),
           "the death of a waiting writer lets the reader behind it in")
    a.lock(fa, TRY, FREE)
    d.lock(fd, TRY, WRITE)
    t.same((lock_.holders(), t.cat(lock_.file)), ([d.pid], "4711\n"),
           "content lives while anybody holds the file")
    d.lock(fd, TRY, FREE)
    d.lock(fd, TRY, WRITE)
    t.same(t.cat(lock_.file), "", "the content is gone after the last unlock")
    d.lock(fd, TRY, READ)
    b.lock(fb, WAIT, READ)
    d.lock(fd, TRY, FREE)
    b.lock(fb, WAIT, WRITE)
    t.same(lock_.modes(), ["exclusive"], "an upgrade of the only reader is granted at once")
    close_all(*agents)


def never_free(node):
    """No other process gets the lock between a downgrade and an upgrade."""
    lock_ = Lock(node, "atomic")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock_.file), b.plain(lock_.file)
    a.lock(fa, TRY, WRITE)
    b.begin("try_often", fb, 300)
    turns = 0
    while not b.ready():
        a.lock(fa, TRY, READ)
        a.lock(fa, TRY, WRITE)
        turns += 1
    t.same(b.finish(), 0, "no write lock gets between %d downgrades and upgrades" % turns)
    close_all(a, b)


def try_often(fd, times):
    return sum(t.outcome(lock, fd, TRY, WRITE) != "EAGAIN" for _ in range(times))


def queue(node):
    lock_ = Lock(node, "queue")
    agents = [t.Agent() for _ in range(5)]
    fds = [agent.plain(lock_.file) for agent in agents]
    a, b, c, d, e = agents
    a.lock(fds[0], TRY, WRITE)
    lock_.enqueue(b, "lock", fds[1], WAIT, WRITE)
    lock_.enqueue(c, "flock", fds[2], t.EXCLUSIVE)
    lock_.enqueue(d, "lockf", fds[3], os.F_LOCK, 0)
    lock_.enqueue(e, "lock", fds[4], OFD_WAIT, WRITE)
    t.same(lock_.waiters(), [agent.pid for agent in agents[1:]],
           "F_SETLKW, flock, lockf and OFD wait in one queue")
    a.close(fds[0])
    b.finish()
    t.same((lock_.holders(), lock_.waiters()), ([b.pid], [c.pid, d.pid, e.pid]),
           "a close grants the first waiter")
    t.fails("EAGAIN", "F_SETLK beside the waiter that was granted", a.lock, a.plain(lock_.file), TRY, READ)
    b.lock(fds[1], TRY, FREE)
    c.finish()
    t.same(lock_.holders(), [c.pid], "an unlock grants the next waiter, which uses flock")
    c.kill()
    d.finish()
    t.same(lock_.holders(), [d.pid], "kill -9 grants the next waiter, which uses lockf")
    d.kill()
    e.finish()
    t.same(lock_.holders(), [e.pid], "kill -9 grants the last waiter, which uses an OFD lock")
    e.close(fds[4])
    t.same(lock_.holders(), [], "no holder is left after the last waiter has released")
    close_all(*agents)

    a, b, c = agents = [t.Agent() for _ in range(3)]
    fa, fb, fc = [agent.plain(lock_.file) for agent in agents]
    a.lock(fa, TRY, WRITE)
    lock_.enqueue(b, "lock", fb, WAIT, WRITE)
    lock_.enqueue(c, "lock", fc, OFD_WAIT, WRITE)
    b.signal(signal.SIGINT)
    t.same(t.outcome(b.finish), "EINTR", "a signal interrupts F_SETLKW")
    c.signal(signal.SIGINT)
    t.same(t.outcome(c.finish), "EINTR", "a signal interrupts F_OFD_SETLKW")
    t.ok(t.comes_true(lambda: not lock_.waiters()), "interrupted waiters leave the queue")
    lock_.enqueue(b, "lock", fb, WAIT, WRITE)
    b.kill()
    t.ok(t.comes_true(lambda: not lock_.waiters()), "a killed waiter leaves the queue")
    a.lock(fa, TRY, FREE)
    t.same(lock_.holders(), [], "no interrupted or killed waiter gets the lock later")
    t.same(t.outcome(c.lock, fc, TRY, WRITE), (WRITE, 0, 0, 0), "an interrupted waiter can lock again")
    close_all(*agents)


def turns(node):
    """Waiters in the queue neither keep F_SETLK from locking free bytes nor cause a deadlock."""
    for command, name in ((TRY, "F_SETLK"), (WAIT, "F_SETLKW")):
        lock_ = Lock(node, "turns-" + name)
        agents = p, q, r, unrelated = [t.Agent() for _ in range(4)]
        fp, fq, fr, fs = [agent.plain(lock_.file) for agent in agents]
        p.lock(fp, TRY, WRITE, 0, 1)
        lock_.enqueue(q, "lock", fq, WAIT, WRITE)
        lock_.enqueue(r, "lock", fr, WAIT, WRITE, 5, 1)
        t.same(t.outcome(p.lock, fp, command, WRITE, 5, 1), (WRITE, 0, 5, 1),
               name + " passes a waiter that waits for its own process, and the waiters behind it")
        t.same(t.outcome(unrelated.lock, fs, GET, WRITE, 7, 1), (FREE, 0, 7, 1),
               "F_GETLK reports free bytes as free, although they are waited for")
        t.same(t.outcome(unrelated.lock, fs, TRY, WRITE, 7, 1), (WRITE, 0, 7, 1),
               "F_SETLK gets free bytes, although they are waited for")
        unrelated.close(fs)
        p.close(fp)
        q.finish()
        t.same((lock_.holders(), lock_.waiters()), ([q.pid], [r.pid]), "waiters that were passed keep their order")
        close_all(*agents)


def interrupted_often(node):
    """
    Races a signal against the grant. If fcntl fails with EINTR, the process must hold exactly what it held
    before.
    """
    lock_ = Lock(node, "often")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock_.file), b.plain(lock_.file)
    wrong, counts = [], {}
    for turn in range(60):
        upgrade = turn % 2
        if upgrade:
            b.lock(fb, WAIT, READ)
        a.lock(fa, WAIT, READ if upgrade else WRITE)
        lock_.enqueue(b, "lock", fb, WAIT, WRITE)
        a.begin("lock", fa, TRY, FREE)
        time.sleep(turn % 7 * 0.0003)  # vary the timing, so that either side can win the race
        b.signal(signal.SIGINT)
        a.finish()
        got = t.outcome(b.finish)
        counts[got] = counts.get(got, 0) + 1
        wanted = ["exclusive"] if got != "EINTR" else ["shared"] if upgrade else []
        if not t.comes_true(lambda: (lock_.modes(), lock_.waiters()) == (wanted, []), 5):
            wrong.append((turn, got, lock_.modes(), lock_.waiters()))
        b.lock(fb, TRY, FREE)
    t.same(wrong, [], "60 signals at the moment of the grant leave the lock as fcntl has reported")
    t.note(counts)
    close_all(a, b)


def get(node):
    lock_ = Lock(node, "get")
    a, b, c = agents = [t.Agent() for _ in range(3)]
    fa, fb, fc = [agent.plain(lock_.file) for agent in agents]
    t.same(a.lock(fa, GET, WRITE)[0], FREE, "F_GETLK of a free file reports F_UNLCK")
    a.lock(fa, TRY, WRITE)
    t.same(b.lock(fb, GET, WRITE), (WRITE, a.pid, 0, 0),
           "F_GETLK of a held file reports the type, the holder's pid and the whole file")
    t.same(b.lock(fb, GET, READ), (WRITE, a.pid, 0, 0), "F_GETLK for reading reports a write lock")
    t.same(a.lock(fa, GET, WRITE)[0], FREE, "F_GETLK does not report the caller's own lock")
    t.same(a.lock(a.plain(lock_.file), GET, WRITE)[0], FREE,
           "F_GETLK does not report the caller's own lock through another descriptor")
    a.lock(fa, TRY, READ)
    t.same(b.lock(fb, GET, READ)[0], FREE, "F_GETLK for reading does not report a read lock")
    t.same(b.lock(fb, GET, WRITE), (READ, a.pid, 0, 0), "F_GETLK for writing reports a read lock")
    a.lock(fa, TRY, FREE)
    a.flock(fa, t.EXCLUSIVE)
    t.same(b.lock(fb, GET, WRITE)[:2], (WRITE, a.pid), "F_GETLK reports a flock holder")
    t.same(b.lock(fb, OFD_GET, WRITE)[0], WRITE, "F_OFD_GETLK reports a flock holder")
    t.same(a.lock(fa, GET, WRITE)[0], FREE, "F_GETLK does not report the flock of its own handle")
    a.flock(fa, t.UNLOCK)
    claim = a.acquire(lock_.path + "/y")
    t.same(b.lock(fb, GET, WRITE)[:2], (WRITE, a.pid),
           "F_GETLK reports an O_EXCL claim on another file of the lock")
    t.same(a.lock(a.dup(claim), GET, WRITE)[0], FREE, "F_GETLK does not report the O_EXCL claim of its own handle")
    a.kill()
    b.lock(fb, OFD_TRY, READ)
    t.same(c.lock(fc, GET, WRITE)[0], READ, "F_GETLK reports an OFD lock")
    t.same(b.lock(fb, OFD_GET, WRITE)[0], FREE, "F_OFD_GETLK does not report the lock of its own open file")
    t.same(b.lock(fb, GET, WRITE)[0], READ, "F_GETLK reports the OFD lock of its own open file, as fcntl(2) says")
    t.same(t.status(node)["waiters"], "0", "F_GETLK leaves nothing behind")
    close_all(*agents)


def rare_forms(node):
    """Calls that few programs make get the answers of a local disk."""
    last = (1 << 63) - 1
    # Linux ignores LOCK_MAND since 5.16. Before that a disk accepts it, and lockfs refuses it.
    mandatory = 32 if t.has_linux(5, 16) else t.SHARED | t.EXCLUSIVE

    def answers(path):
        own, other = t.plain(path), t.plain(path)
        os.write(own, b"0123456789" if path.endswith("data") else b"")
        reader, neither = (os.open(path, os.O_CREAT | flags) for flags in (os.O_RDONLY, os.O_ACCMODE))
        named = os.open("/proc/self/fd/%d" % own, os.O_PATH)
        calls = []
        for bytes_ in ((0, 0), (5, -3), (2, -3), (-1, 1), (last, 1), (last, 2), (last, 0), (1, last), (0, last),
                       (-4, 2, os.SEEK_CUR), (-3, 0, os.SEEK_END), (3, -5, os.SEEK_END), (0, 1, 7)):
            for kind in (READ, WRITE):
                calls += [(lock, own, OFD_WAIT, kind, *bytes_), (lock, other, OFD_GET, WRITE), (lock, own, OFD_GET, FREE),
                          (lock, other, OFD_GET, FREE), (lock, own, OFD_GET, FREE, 3, 1), (lock, own, GET, FREE),
                          (lock, own, OFD_WAIT, FREE, 3, 1), (lock, own, OFD_GET, FREE, 3, 0), (lock, own, OFD_TRY, FREE)]
        calls += [(lock, own, TRY, WRITE), (lock, own, OFD_GET, FREE), (lock, own, WAIT, FREE),
                  (t.flock, own, t.SHARED), (lock, own, OFD_GET, FREE), (t.flock, own, t.UNLOCK)]
        for fd in (reader, neither, named):
            calls += [(lock, fd, command, kind) for command in (TRY, GET, OFD_TRY, OFD_GET) for kind in (READ, WRITE, FREE, 9)]
            calls += [(t.flock, fd, how) for how in (t.EXCLUSIVE, t.UNLOCK | t.NONBLOCK, 0, t.SHARED | t.EXCLUSIVE,
                                                     t.NONBLOCK, mandatory | t.SHARED, t.UNLOCK)]
        found = [(call[2:], t.outcome(*call)) for call in calls]
        for fd in (own, other, reader, neither, named):
            os.close(fd)
        return found

    for path in (node.path("rare-data"), node.path("files", "rare-data"), Lock(node, "rare").file, node.unlimited("rare")):
        local = answers(t.base() + "/" + os.path.basename(path))
        t.same([pair for pair in zip(answers(path), local) if pair[0] != pair[1]][:5], [],
               "rare forms of fcntl and flock are answered as on a disk in " + path[len(node.mount):])


def inheritance(node):
    lock_ = Lock(node, "inheritance")
    a, b = t.Agent(), t.Agent()
    fd, fb = a.plain(lock_.file), b.plain(lock_.file)
    a.lock(fd, TRY, WRITE)
    child = a.child()
    t.fails("EAGAIN", "a child's F_SETLK of what its parent has locked", child.lock, fd, TRY, WRITE)
    t.same(child.lock(fd, GET, WRITE)[:2], (WRITE, a.pid), "a child's F_GETLK reports its parent's lock")
    child.close(fd)
    t.same(lock_.holders(), [a.pid], "a child's close does not release its parent's POSIX lock")
    child.kill()
    t.same(lock_.holders(), [a.pid], "a child's death does not release its parent's POSIX lock")
    child = a.child()
    child.begin("lock", fd, WAIT, WRITE)
    t.ok(t.comes_true(lambda: lock_.waiters() == [child.pid] or child.ready()) and
         not child.ready(), "a child waits for its parent's lock through an inherited descriptor")
    a.lock(fd, TRY, FREE)
    child.finish()
    t.same(lock_.holders(), [child.pid], "a waiting child is granted after its parent's unlock")
    t.fails("EAGAIN", "the parent's F_SETLK while its child holds", a.lock, fd, TRY, WRITE)
    a.kill()
    t.fails("EAGAIN", "F_SETLK while a child holds whose parent has died", b.lock, fb, TRY, WRITE)
    child.kill()
    t.ok(t.comes_true(lambda: lock_.holders() == []), "a child's POSIX lock ends with the child")

    a = t.Agent()
    fd = a.plain(lock_.file)
    a.lock(fd, TRY, WRITE)
    child = a.child()
    a.kill()
    t.ok(t.comes_true(lambda: lock_.holders() == []),
         "a POSIX lock ends with its process, although a child has the descriptor")
    child.kill()

    a = t.Agent()
    fd = a.plain(lock_.file)
    a.lock(fd, OFD_TRY, WRITE)
    child = a.child()
    t.same(t.outcome(child.lock, fd, OFD_TRY, WRITE), (WRITE, 0, 0, 0), "a child inherits an OFD lock")
    a.close(fd)
    t.fails("EAGAIN", "F_SETLK beside an inherited OFD lock after the parent's close", b.lock, fb, TRY, WRITE)
    a.kill()
    t.fails("EAGAIN", "F_OFD_SETLK beside an inherited OFD lock after the parent's death", b.lock, fb, OFD_TRY, READ)
    child.lock(fd, OFD_TRY, READ)
    t.same(t.outcome(b.lock, fb, OFD_TRY, READ), (READ, 0, 0, 0), "a child can downgrade an inherited OFD lock")
    b.lock(fb, OFD_TRY, FREE)
    child.kill()
    t.ok(t.comes_true(lambda: lock_.holders() == []), "an OFD lock ends with the last process that has its file open")
    close_all(b)


def forked_before(node):
    """POSIX locks belong to processes, so children exclude each other even through one inherited descriptor."""
    lock_ = Lock(node, "forked")
    parent = t.Agent()
    fd = parent.plain(lock_.file)
    children = [parent.child() for _ in range(4)]
    inside = t.base() + "/forked"
    os.mkdir(inside)
    for number, child in enumerate(children):
        child.begin("take_turns", fd, inside, number, 25)
    t.same([child.finish() for child in children], [1] * 4,
           "four children lock 25 times each, and never hold the lock together")
    close_all(*children, parent)


def take_turns(fd, inside, number, times):
    """Returns the most processes that held the lock at once."""
    most, mine = 0, "%s/%d" % (inside, number)
    for _ in range(times):
        lock(fd, WAIT, WRITE)
        os.close(os.open(mine, os.O_CREAT | os.O_WRONLY))
        most = max(most, len(os.listdir(inside)))
        os.unlink(mine)
        lock(fd, TRY, FREE)
    return most


def inherited_claim(node):
    """A daemon that makes its pid file, locks it, forks, and locks it again in the child."""
    lock_ = Lock(node, "daemon")
    a = t.Agent()
    fd = a.acquire(lock_.file)
    a.lock(fd, TRY, WRITE)
    child = a.child()
    t.fails("EAGAIN", "a child's F_SETLK of its parent's pid file", child.lock, fd, TRY, WRITE)
    a.kill()
    t.ok(t.comes_true(lambda: len(lock_.holders()) == 1, 5), "the POSIX lock of a pid file ends with the parent")
    t.same(t.outcome(child.lock, fd, TRY, WRITE), (WRITE, 0, 0, 0),
           "the child locks the pid file after its parent's death")
    child.unlink(lock_.file)
    child.kill()
    t.same(lock_.holders(), [], "no holder is left after the child has removed its pid file")


def across_exec(node):
    lock_ = Lock(node, "exec")
    code = ("import fcntl,os,sys\n"
            "fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)\n"
            "fcntl.lockf(fd, fcntl.LOCK_EX)\n"
            "os.set_inheritable(fd, sys.argv[2] == 'kept')\n"
            "os.execlp('sh', 'sh', '-c', 'echo on; read line')\n")
    for how, wanted in (("kept", 1), ("closed", 0)):
        process = subprocess.Popen([sys.executable, "-c", code, lock_.file, how],
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        process.stdout.readline()
        t.same(lock_.holders(), [process.pid] * wanted,
               "exec with the descriptor %s treats the lock as POSIX says" % how)
        process.communicate(b"\n")
        t.same(lock_.holders(), [], "the lock ends with the program that was executed")


def ofd(node):
    lock_ = Lock(node, "ofd")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock_.file), b.plain(lock_.file)
    a.lock(fa, OFD_TRY, WRITE)
    t.same((lock_.holders(), lock_.modes()), ([a.pid], ["exclusive"]), "`holders` lists a lock of F_OFD_SETLK")
    other = a.plain(lock_.file)
    t.fails("EAGAIN", "the OFD holder's second OFD lock through another open file", a.lock, other, OFD_TRY, WRITE)
    t.fails("EAGAIN", "the OFD holder's POSIX lock through another open file", a.lock, other, TRY, READ)
    t.fails("EAGAIN", "another process's lock beside an OFD lock", b.lock, fb, OFD_TRY, READ)
    a.close(other)
    t.same(lock_.holders(), [a.pid], "the close of another open file does not release an OFD lock")
    t.fails("EAGAIN", "a POSIX lock through the open file that has an OFD lock", a.lock, fa,
            TRY, WRITE)
    a.close(a.plain(lock_.file))
    t.fails("EAGAIN", "F_SETLK beside an OFD lock after a close that drops POSIX locks", b.lock, fb, TRY, WRITE)
    duplicate = a.dup(fa)
    a.close(fa)
    t.fails("EAGAIN", "F_SETLK beside an OFD lock that only a duplicate keeps", b.lock, fb, TRY, WRITE)
    a.lock(duplicate, OFD_TRY, READ)
    t.same(t.outcome(b.lock, fb, OFD_TRY, READ), (READ, 0, 0, 0), "a duplicate can downgrade an OFD lock")
    b.lock(fb, OFD_TRY, FREE)
    a.close(duplicate)
    t.same(lock_.holders(), [], "the last close releases an OFD lock")
    t.same(t.outcome(b.lock, fb, OFD_TRY, WRITE), (WRITE, 0, 0, 0),
           "another process gets the lock after the last close of an OFD lock")
    close_all(a, b)


def mixed(node):
    """Locks of different kinds do not conflict if they are taken through the same handle."""
    lock_ = Lock(node, "mixed")
    a, b = t.Agent(), t.Agent()
    fb = b.plain(lock_.file)
    for name, begin in (("created", lambda: a.acquire(lock_.file)),
                        ("flocked", lambda: a.flock_file(lock_.file, t.EXCLUSIVE))):
        fd = begin()
        first = a.token_of(fd)
        kind = WRITE if name == "created" else READ
        t.same(t.outcome(a.lock, fd, TRY, kind), (kind, 0, 0, 0),
               "F_SETLK succeeds on a handle that has %s the file" % name)
        t.ok(a.token_of(fd) > first, "F_SETLK on a handle that holds already gets a new token")
        t.fails("EAGAIN", "another process's F_SETLK beside a handle with two claims", b.lock, fb, TRY, READ)
        a.lock(fd, TRY, FREE)
        t.fails("EAGAIN", "another process's F_SETLK after F_UNLCK of a handle with two claims", b.lock, fb, TRY, READ)
        t.same(lock_.holders(), [a.pid], "F_UNLCK leaves the handle's other claim")
        a.close(fd)
        t.same(lock_.holders(), [], "the close ends the handle's other claim")
    fd = a.plain(lock_.file)
    a.lock(fd, TRY, WRITE)
    t.same(t.outcome(a.flock, fd, t.EXCLUSIVE | t.NONBLOCK), None, "flock succeeds on a handle that fcntl has locked")
    a.lock(fd, TRY, FREE)
    t.fails("EAGAIN", "F_SETLK beside a flock that has outlasted F_UNLCK", b.lock, fb, TRY, READ)
    t.fails("EEXIST", "O_EXCL beside a flock that has outlasted F_UNLCK", b.acquire, lock_.path + "/z")
    a.lock(fd, TRY, WRITE)
    a.flock(fd, t.UNLOCK)
    t.fails("EAGAIN", "flock beside an fcntl lock that has outlasted LOCK_UN", b.flock, fb, t.SHARED | t.NONBLOCK)
    a.close(fd)
    fd = b.acquire(lock_.file)
    b.lock(fd, TRY, WRITE)
    b.close(fd)
    t.same(lock_.holders(), [], "one close ends both an O_EXCL claim and an fcntl lock of the same handle")
    close_all(a, b)


PENDING, RESERVED, SHARED_FIRST = 1 << 30, (1 << 30) + 1, (1 << 30) + 2  # the offsets of SQLite's lock bytes


def ranges(node):
    """Ranges that do not overlap do not conflict."""
    lock_ = Lock(node, "ranges")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock_.file), b.plain(lock_.file)
    a.lock(fa, TRY, WRITE, 0, 10)
    t.same(t.outcome(b.lock, fb, TRY, WRITE, 10, 10), (WRITE, 0, 10, 10), "two processes lock adjacent ranges")
    t.same((sorted(lock_.holders()), lock_.modes()), (sorted([a.pid, b.pid]), ["exclusive"] * 2),
           "`holders` lists both ranges")
    t.fails("EAGAIN", "F_SETLK of a range with one held byte", b.lock, fb, TRY, READ, 9, 2)
    t.fails("EAGAIN", "flock of a file with a held range", b.flock, fb, t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EEXIST", "O_EXCL in a lock with a held range", t.Agent().acquire, lock_.path + "/y")
    t.same(b.lock(fb, GET, WRITE, 5, 100), (WRITE, a.pid, 0, 10), "F_GETLK reports the holder and the range")
    t.same(a.lock(fa, GET, READ, 0, 0), (WRITE, b.pid, 10, 10),
           "F_GETLK of the whole file reports the other process's range")

    a.lock(fa, TRY, FREE, 3, 4)
    t.same(t.outcome(b.lock, fb, TRY, WRITE, 3, 4), (WRITE, 0, 3, 4), "an unlocked hole in a range is free")
    t.same(b.lock(fb, GET, WRITE, 2, 1)[2:], (0, 3), "the bytes before a hole stay locked")
    t.same(b.lock(fb, GET, WRITE, 7, 1)[2:], (7, 3), "the bytes behind a hole stay locked")
    a.lock(fa, TRY, READ, 0, 3)
    c = t.Agent()
    fc = c.plain(lock_.file)
    t.same(t.outcome(c.lock, fc, TRY, READ, 0, 3), (READ, 0, 0, 3), "a part of a range can be downgraded")
    t.fails("EAGAIN", "a read lock on the part that was not downgraded", c.lock, fc, TRY, READ, 7, 1)

    lock_.enqueue(c, "lock", fc, WAIT, WRITE, 7, 3)
    d = t.Agent()
    fd = d.plain(lock_.file)
    t.same(t.outcome(d.lock, fd, TRY, WRITE, 100, 0), (WRITE, 0, 100, 0),
           "a waiter for other bytes does not hold up F_SETLK")
    t.fails("EAGAIN", "F_SETLK of bytes that are held and waited for", d.lock, fd, TRY, READ, 0, 0)
    a.lock(fa, TRY, FREE, 7, 3)
    t.same(c.finish()[0], WRITE, "F_SETLKW is granted when its bytes are free")
    close_all(b, c, d)
    t.same(lock_.holders(), [a.pid], "the ranges of killed processes are free")
    a.close(a.plain(lock_.file))
    t.same(lock_.holders(), [], "closing any descriptor gives up all ranges")
    a.lock(fa, OFD_TRY, WRITE, 0, 1)
    a.lock(fa, OFD_TRY, WRITE, 5, 1)
    a.close(a.plain(lock_.file))
    t.same(len(lock_.holders()), 2, "the close of another descriptor leaves OFD ranges")
    a.close(fa)
    t.same(lock_.holders(), [], "OFD ranges end with their open file")

    fa = a.plain(lock_.file)
    a.lock(fa, TRY, WRITE, 0, 1)
    t.fails("EINVAL", "making a semaphore of a lock with a held range", t.put,
            lock_.path + "/.limit", "2")
    a.lock(fa, TRY, FREE)
    t.put(lock_.path + "/.limit", "2")
    t.fails("EINVAL", "F_SETLK of a range in a semaphore", a.lock, fa, TRY, WRITE, 0, 1)
    t.fails("EINVAL", "F_GETLK of a range in a semaphore", a.lock, fa, GET, WRITE, 0, 1)
    t.same(t.outcome(a.lock, fa, TRY, WRITE), (WRITE, 0, 0, 0), "F_SETLK of a whole file succeeds in a semaphore")
    close_all(a)


def databases(node):
    """Follows SQLite's locking protocol with two readers, one of which becomes a writer."""
    lock_ = Lock(node, "databases")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock_.file), b.plain(lock_.file)

    def read(agent, fd):
        agent.lock(fd, TRY, READ, PENDING, 1)
        agent.lock(fd, TRY, READ, SHARED_FIRST, 510)
        agent.lock(fd, TRY, FREE, PENDING, 1)

    read(a, fa)
    read(b, fb)
    a.lock(fa, TRY, WRITE, RESERVED, 1)
    t.fails("EAGAIN", "SQLite's order: a second RESERVED lock", b.lock, fb, TRY, WRITE, RESERVED, 1)
    a.lock(fa, TRY, WRITE, PENDING, 1)
    t.fails("EAGAIN", "SQLite's order: the EXCLUSIVE lock beside a reader", a.lock, fa, TRY, WRITE, SHARED_FIRST, 510)
    t.fails("EAGAIN", "SQLite's order: a new reader during PENDING", t.Agent().lock_file, lock_.file, TRY, READ,
            PENDING, 1)
    b.lock(fb, TRY, FREE)
    t.same(t.outcome(a.lock, fa, TRY, WRITE, SHARED_FIRST, 510)[0], WRITE,
           "SQLite's order: the writer gets EXCLUSIVE when the reader has left")
    t.fails("EAGAIN", "SQLite's order: a reader during EXCLUSIVE", b.lock, fb, TRY, READ, SHARED_FIRST, 510)
    a.lock(fa, TRY, READ, SHARED_FIRST, 510)
    a.lock(fa, TRY, FREE, PENDING, 2)
    t.same(t.outcome(read, b, fb), None, "SQLite's order: both read after the writer's downgrade")
    close_all(a, b)
    t.same(lock_.holders(), [], "SQLite's order: no holder is left")


def like_local(node):
    """Makes the same random requests on lockfs and on a local filesystem, and compares the results."""
    seed = int(os.environ.get("SEED") or random.randrange(1 << 30))
    t.note("SEED=%d" % seed)
    at_once = 4  # parallel runs share the cost of syncing the log
    steps = "25000" if t.FULL else "5000"
    running = [subprocess.Popen([t.helper("like_local"), str(seed + i), steps, t.base(),
                                 (node.path, node.unlimited)[i % 2]("like_local-%d" % i)],
                                stdout=subprocess.PIPE, text=True)
               for i in range(at_once)]
    for process in running:
        said, _ = process.communicate(timeout=300)
        t.same(process.returncode, 0, "random range locks get the same answers as on %s: %s" % (t.base(), said.strip()))


def as_programs_do(node):
    """Imitates dpkg (O_TRUNC, then F_SETLK) and a daemon with a PID file (O_EXCL, F_SETLK, write, unlink)."""
    lock_ = Lock(node, "programs")
    a, b = t.Agent(), t.Agent()
    flags = os.O_RDWR | os.O_CREAT | os.O_TRUNC
    fa = a.open(lock_.path + "/lock-frontend", flags, 0o640)
    a.lock(fa, TRY, WRITE)
    fb = b.open(lock_.path + "/lock-frontend", flags, 0o640)
    t.fails("EAGAIN", "as dpkg: the lock of a second process", b.lock, fb, TRY, WRITE)
    t.same(b.lock(fb, GET, WRITE)[1], a.pid, "as dpkg: F_GETLK names the holder")
    b.close(fb)
    t.same(lock_.holders(), [a.pid], "as dpkg: the first process still holds after the second has closed")
    a.kill()
    fb = b.open(lock_.path + "/lock-frontend", flags, 0o640)
    t.same(t.outcome(b.lock, fb, TRY, WRITE), (WRITE, 0, 0, 0), "as dpkg: the lock is free after its holder was killed")
    b.close(fb)

    a = t.Agent()
    pidfile = lock_.path + "/daemon.pid"
    fd = a.open(pidfile, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o644)
    a.lock(fd, TRY, WRITE)
    a.write(fd, b"%d\n" % a.pid)
    a.fsync(fd)
    t.fails("EEXIST", "as a daemon: O_EXCL of a held pid file", b.open, pidfile,
            os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o644)
    t.same(int(b.cat(pidfile)), a.pid, "as a daemon: a second process reads the pid of the first")
    fb = b.open(pidfile, os.O_RDWR)
    t.fails("EAGAIN", "as a daemon: F_SETLK of a held pid file", b.lock, fb, TRY, WRITE)
    child = a.child()
    a.kill()
    t.same(t.cat(pidfile), "%d\n" % a.pid, "as a daemon: the child has inherited the O_EXCL claim")
    child.unlink(pidfile)
    t.same(lock_.holders(), [], "as a daemon: unlink of the pid file releases the lock")
    t.same(t.outcome(b.close, b.acquire(pidfile)), None, "as a daemon: the next process can make the pid file")
    close_all(child, b)


NOBODY = 65534
GROUP = 1234


def permissions(node):
    """flock and fcntl need write permission on the lock's directory, as O_EXCL does."""
    path = node.path("permissions")
    os.mkdir(path)
    os.chmod(path, 0o755)
    root, nobody = t.Agent(), t.Agent(uid=NOBODY)
    tries = [lambda agent, fd: agent.flock(fd, t.EXCLUSIVE | t.NONBLOCK),
             lambda agent, fd: agent.flock(fd, t.SHARED | t.NONBLOCK),
             lambda agent, fd: agent.flock(fd, t.SHARED),
             lambda agent, fd: agent.lock(fd, TRY, READ),
             lambda agent, fd: agent.lock(fd, WAIT, READ),
             lambda agent, fd: agent.lock(fd, OFD_TRY, READ)]

    def refused(agent, name):
        """The agent gets EACCES when it opens the file, or at each attempt to lock it."""
        fd = t.outcome(agent.open, path + "/x", os.O_RDONLY)
        if fd == "EACCES":
            return t.ok(True, name + ": open fails with EACCES")
        got = [t.outcome(attempt, agent, fd) for attempt in tries]
        agent.close(fd)
        return t.same(got, ["EACCES"] * len(tries), name + ": each call that locks fails with EACCES")

    for kind, begin in (("an O_EXCL claim", lambda: root.acquire(path + "/x")),
                        ("a flock", lambda: root.flock_file(path + "/x", t.SHARED)),
                        ("an fcntl lock", lambda: _fcntl_file(root, path + "/x"))):
        fd = begin()
        refused(nobody, "0755, %s of root's on it" % kind)
        t.same(t.pids(path + "/holders"), [root.pid], "root is the only holder after a user was refused")
        root.close(fd)
    t.fails("EACCES", "flock of a free file without write permission on the lock",
            nobody.flock_file, path + "/x", t.SHARED)

    # Test the permission bits for the group, including supplementary groups, and for others.
    os.chown(path, 0, GROUP)
    members = [t.Agent(), t.Agent()]
    for agent, groups, group in zip(members, ([GROUP], [7, 8]), (NOBODY, GROUP)):
        agent.setgroups(groups)
        agent.setgid(group)
        agent.setuid(NOBODY)
    many = t.Agent()
    many.setgroups(list(range(2000, 2100)) + [GROUP])
    many.setgid(NOBODY)
    many.setuid(NOBODY)
    members.append(many)
    names = ("a supplementary member", "a member", "one of 101 groups")
    for mode, wanted in ((0o755, False), (0o775, True), (0o757, False), (0o2775, True)):
        os.chmod(path, mode)
        for agent, name in zip(members, names):
            fd = root.flock_file(path + "/x", t.SHARED)
            if not wanted:
                refused(agent, "%o, %s of the group" % (mode, name))
            else:
                mine = agent.open(path + "/x", os.O_RDONLY | os.O_CREAT)
                t.same([t.outcome(agent.flock, mine, t.SHARED | t.NONBLOCK),
                        t.outcome(agent.in_thread, "lock", (mine, TRY, READ))],
                       [None, (READ, 0, 0, 0)], "%o, %s of the group locks" % (mode, name))
                agent.close(mine)
            root.close(fd)
        fd = root.flock_file(path + "/x", t.SHARED)
        if mode == 0o757:
            mine = nobody.plain(path + "/x")
            t.same(t.outcome(nobody.flock, mine, t.SHARED), None, "another user can lock in a lock of mode 757")
            nobody.close(mine)
        else:
            refused(nobody, "%o: somebody else" % mode)
        root.close(fd)

    # Permission is checked when the file is opened, as on any filesystem.
    os.chmod(path, 0o777)
    fd = nobody.plain(path + "/x")
    nobody.flock(fd, t.SHARED)
    os.chmod(path, 0o755)
    t.same(t.pids(path + "/holders"), [nobody.pid], "chmod takes away nothing that is held")
    t.same(t.outcome(nobody.flock, fd, t.UNLOCK), None,
           "a flock can be unlocked after a chmod has taken the permission away")
    t.same(t.outcome(nobody.flock, fd, t.SHARED), None, "a descriptor from before a chmod can lock again")
    refused(nobody, "a file that is opened after the chmod")
    t.same(t.outcome(nobody.lock, fd, TRY, FREE), (FREE, 0, 0, 0),
           "F_UNLCK succeeds after a chmod has taken the permission away")
    nobody.close(fd)
    os.chown(path, NOBODY, GROUP)
    fd = nobody.plain(path + "/x")
    t.same(t.outcome(nobody.lock, fd, TRY, WRITE), (WRITE, 0, 0, 0), "the owner of a lock can lock in it")
    nobody.close(fd)
    os.chmod(path, 0o575)
    t.fails("EACCES", "the owner's open in a lock without write permission", nobody.plain, path + "/x")
    fd = root.plain(path + "/x")
    t.same(t.outcome(root.flock, fd, t.EXCLUSIVE), None, "root can lock without write permission")
    close_all(root, nobody, *members)
    os.rmdir(path)


def _fcntl_file(agent, path):
    fd = agent.plain(path)
    agent.lock(fd, TRY, READ)
    return fd


def limits(node):
    """Many locks by many owners on one file."""
    lock_ = Lock(node, "many")
    agents = [t.Agent() for _ in range(20)]
    fds = [agent.plain(lock_.file) for agent in agents]
    for agent, fd in zip(agents, fds):
        agent.lock(fd, TRY, READ)
    t.same(len(set(lock_.holders())), 20, "`holders` lists 20 readers")
    close_all(*agents)
    t.same(lock_.holders(), [], "no holder is left after 20 readers are killed")
    wanted = {"claims": "0", "waiters": "0", "claims_of_this_node": "0"}
    t.ok(t.comes_true(lambda: wanted.items() <= t.status(node).items(), 10),
         "no claim or waiter is left at the end of the test")


def test():
    t.AGENT_CALLS.update(lock=lock, lock_file=lock_file, try_often=try_often, take_turns=take_turns,
                         close_while_waiting=close_while_waiting)
    node = t.Node("--drain-timeout", "5").start().make_unlimited()
    for part in (exclusion, two_files, closing, closed_while_waiting, conversion, never_free, queue,
                 turns, reader_tries, descendants, second_description,
                 interrupted_often, get, rare_forms, inheritance, forked_before, inherited_claim, across_exec, ofd, mixed,
                 ranges, databases, like_local, as_programs_do, permissions, limits):
        t.note(part.__name__)
        part(node)


t.main(test)
