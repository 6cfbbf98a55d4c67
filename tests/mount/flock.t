#!/usr/bin/python3 -B
"""Tests flock(2): queues, shared locks, conversion, inheritance, and its interaction with O_EXCL.

Agents play the competing processes, and the test follows them in the files `holders` and `waiters`.
"""

import json
import os
import random
import signal
import time

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
ROUNDS = 100


class Lock:
    """A new lock directory, and the path of a file in it."""

    def __init__(self, node, name):
        self.path = node.path(name)
        os.mkdir(self.path)
        self.file = self.path + "/x"

    def holders(self):
        return t.pids(self.path + "/holders")

    def waiters(self):
        return t.pids(self.path + "/waiters")

    def enqueue(self, agent, fd, operation):
        """Starts a blocking flock in the agent, and waits until it is in the queue."""
        agent.begin("flock", fd, operation)
        if not t.comes_true(lambda: agent.pid in self.waiters()):
            t.ok(False, "an agent gets into the queue")


def marks(path):
    """Returns the pid and the marks of each waiter."""
    return [(row.pid, row.marks) for row in t.rows(path + "/waiters")]


def close_all(*agents):
    for agent in agents:
        agent.kill()


def fifo(node):
    lock = Lock(node, "fifo")
    agents = [t.Agent() for _ in range(6)]
    fds = [agent.plain(lock.file) for agent in agents]
    agents[0].flock(fds[0], t.EXCLUSIVE)
    for agent, fd in zip(agents[1:], fds[1:]):
        lock.enqueue(agent, fd, t.EXCLUSIVE)
    t.same(lock.waiters(), [agent.pid for agent in agents[1:]], "`waiters` lists the waiters in their order")
    t.fails("ENOTEMPTY", "rmdir of a lock with waiters", os.rmdir, lock.path)
    order, tokens = [], [agents[0].token_of(fds[0])]
    for agent, fd, following in zip(agents, fds, agents[1:]):
        agent.flock(fd, t.UNLOCK)
        following.finish()
        order.append(lock.holders())
        tokens.append(following.token_of(fds[agents.index(following)]))
        rest = agents[agents.index(following) + 1:]
        if any(other.ready() for other in rest):
            order.append("somebody else was granted, too")
    t.same(order, [[agent.pid] for agent in agents[1:]], "waiters are granted in their order")
    t.same(tokens, sorted(set(tokens)), "the tokens of the waiters increase")
    close_all(*agents)
    t.same(t.cat(lock.path + "/holders"), "", "the end of a process releases its flock")


def sharing(node):
    lock = Lock(node, "sharing")
    a, b, c, d, e = agents = [t.Agent() for _ in range(5)]
    fa, fb, fc, fd, fe = [agent.plain(lock.file) for agent in agents]
    a.flock(fa, t.SHARED)
    b.flock(fb, t.SHARED)
    t.same(sorted(lock.holders()), sorted([a.pid, b.pid]), "two processes hold shared flocks at once")
    t.fails("EAGAIN", "an exclusive flock beside shared ones", c.flock, fc,
            t.EXCLUSIVE | t.NONBLOCK)
    b.flock(fb, t.UNLOCK)
    lock.enqueue(c, fc, t.EXCLUSIVE)
    t.fails("EAGAIN", "a shared flock behind a waiting exclusive one",
            b.flock, fb, t.SHARED | t.NONBLOCK)
    lock.enqueue(d, fd, t.SHARED)
    lock.enqueue(e, fe, t.SHARED)
    lock.enqueue(b, fb, t.EXCLUSIVE)
    t.ok(not d.ready() and not e.ready(), "blocking shared flocks wait behind a waiting exclusive one")
    a.flock(fa, t.UNLOCK)
    c.finish()
    t.same(lock.holders(), [c.pid], "the exclusive waiter is granted first, alone")
    t.same(lock.waiters(), [d.pid, e.pid, b.pid], "the later waiters stay queued while the exclusive one holds")
    c.flock(fc, t.UNLOCK)
    d.finish()
    e.finish()
    t.same(sorted(lock.holders()), sorted([d.pid, e.pid]), "adjacent shared waiters are granted together")
    t.same(lock.waiters(), [b.pid], "an exclusive waiter waits for the shared holders")
    d.flock(fd, t.UNLOCK)
    e.flock(fe, t.UNLOCK)
    b.finish()
    t.same(lock.holders(), [b.pid], "an exclusive waiter is granted after the shared holders")
    close_all(*agents)

    a, b, c, d = agents = [t.Agent() for _ in range(4)]
    fa, fb, fc, fd = [agent.plain(lock.file) for agent in agents]
    a.flock(fa, t.SHARED)
    lock.enqueue(b, fb, t.EXCLUSIVE)
    lock.enqueue(c, fc, t.SHARED)
    b.kill()
    c.finish()
    t.same(sorted(lock.holders()), sorted([a.pid, c.pid]),
           "the death of an exclusive waiter lets the shared ones behind it in")
    close_all(*agents)


def never_queued(node):
    """O_EXCL and LOCK_NB try once: a refused request is not queued."""
    lock = Lock(node, "never-queued")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock.file), b.plain(lock.file)
    for mode in (t.EXCLUSIVE, t.SHARED):
        a.flock(fa, mode)
        refusals = [t.outcome(b.acquire, lock.file), t.outcome(b.acquire, lock.path + "/y"),
                    t.outcome(b.flock, fb, t.EXCLUSIVE | t.NONBLOCK)]
        t.same(refusals, ["EEXIST", "EEXIST", "EAGAIN"], "O_EXCL and LOCK_NB are refused in a held lock")
        t.same(lock.waiters(), [], "a refused request is not queued")
        a.flock(fa, t.UNLOCK)
        t.same((lock.holders(), "y" in os.listdir(lock.path)), ([], False),
               "a refused request is not granted when the lock is free")
        t.fails("ENODATA", "the ioctl for the token of a refused handle", b.token_of, fb)
    close_all(a, b)


def ends(node):
    """Holders and waiters that die or are interrupted."""
    lock = Lock(node, "ends")
    a, b, c, d = agents = [t.Agent() for _ in range(4)]
    fa, fb, fc, fd = [agent.plain(lock.file) for agent in agents]
    a.flock(fa, t.EXCLUSIVE)
    for agent, fd_ in ((b, fb), (c, fc), (d, fd)):
        lock.enqueue(agent, fd_, t.EXCLUSIVE)
    c.kill()
    t.ok(t.comes_true(lambda: lock.waiters() == [b.pid, d.pid]),
         "kill -9 of a waiter takes it out of the queue")
    a.kill()
    b.finish()
    t.same(lock.holders(), [b.pid], "kill -9 of the holder grants the next")
    d.signal(signal.SIGINT)
    t.same(t.outcome(d.finish), "EINTR", "a signal interrupts a wait")
    t.ok(t.comes_true(lambda: lock.waiters() == []), "an interrupted waiter leaves the queue")
    t.same(lock.holders(), [b.pid], "an interrupted wait leaves the holder alone")
    b.flock(fb, t.UNLOCK)
    t.same(lock.holders(), [], "an interrupted waiter is not granted later")
    d.flock(fd, t.EXCLUSIVE | t.NONBLOCK)
    t.same(lock.holders(), [d.pid], "an interrupted waiter can lock again")
    close_all(*agents)


def interrupted_often(node):
    """Races a signal against the grant. If flock fails with EINTR, the process must not hold the lock."""
    lock = Lock(node, "often")
    a, b = t.Agent(), t.Agent()
    fa, fb = a.plain(lock.file), b.plain(lock.file)
    rng, wrong = random.Random(1), []
    granted = 0
    for _ in range(ROUNDS):
        a.flock(fa, t.EXCLUSIVE)
        lock.enqueue(b, fb, t.EXCLUSIVE)
        a.begin("flock", fa, t.UNLOCK)
        time.sleep(rng.random() * 0.002)  # vary the timing, so that either side can win the race
        b.signal(signal.SIGINT)
        a.finish()
        got = t.outcome(b.finish)
        if got not in (None, "EINTR"):
            wrong.append(got)
        if got is None:
            granted += 1
            wrong += [] if lock.holders() == [b.pid] else ["granted, and not held"]
            b.flock(fb, t.UNLOCK)
        if not t.comes_true(lambda: lock.holders() == [] and lock.waiters() == []):
            wrong.append("%s, and something is left" % got)
            break
    t.same(wrong, [], "%d signals at the moment of the grant leave the lock as flock has reported" % ROUNDS)
    t.note("%d were granted, the others interrupted" % granted)
    close_all(a, b)


def locks_again(fd):
    """Repeats flock on a lock that is already held, until the process is killed."""
    while True:
        t.flock(fd, t.EXCLUSIVE)


def killed_often(node):
    """Killing a process in the middle of a call leaves no claim behind, and the counters return to zero."""
    lock = Lock(node, "killed")
    rng = random.Random(2)
    for _ in range(40):
        a = t.Agent()
        fd = a.flock_file(lock.file, t.EXCLUSIVE)
        a.begin("locks_again", fd)
        time.sleep(rng.random() * 0.01)  # kill at a random moment
        a.kill()
    wanted = {"claims": "0", "waiters": "0", "claims_of_this_node": "0"}
    if not t.ok(t.comes_true(lambda: wanted.items() <= t.status(node).items(), 10),
                "nothing is left after 40 processes were killed while they repeated their flock"):
        t.note(t.status(node))
    a = t.Agent()
    fd = a.flock_file(lock.file, t.EXCLUSIVE)
    t.same((os.path.exists(lock.file), lock.holders()), (True, [a.pid]), "a flock after the kills is listed")
    a.close(fd)
    fd = a.acquire(lock.file)
    t.same((os.path.exists(lock.file), lock.holders()), (True, [a.pid]),
           "an O_EXCL claim after the kills is listed")
    a.kill()


def crosswise(node):
    """flock(2) has no EDEADLK: two processes that wait for each other are reported, and go on waiting."""
    first, second = Lock(node, "cross a"), Lock(node, "cross b")
    a, b = agents = [t.Agent() for _ in range(2)]
    a.flock_file(first.file, t.EXCLUSIVE)
    b.flock_file(second.file, t.EXCLUSIVE)
    fa, fb = a.plain(second.file), b.plain(first.file)
    second.enqueue(a, fa, t.EXCLUSIVE)

    def deadlock_events():
        return [event for event in map(json.loads, t.cat(node.path(".lockfs/events")).splitlines())
                if event["event"] == "deadlock"]

    t.same((marks(second.path), deadlock_events(), "deadlock" in node.log()), ([(a.pid, [])], [], False),
           "a wait for a holder that does not wait is no deadlock")
    first.enqueue(b, fb, t.EXCLUSIVE)
    t.same(marks(first.path) + marks(second.path), [(b.pid, ["deadlock"]), (a.pid, ["deadlock"])],
           "both waiters of a cycle are marked as deadlocked")
    t.same([(row.pid, row.marks) for row in t.rows(first.path + "/holders")], [(a.pid, [])],
           "no holder is marked as deadlocked")
    lines = [line for line in t.cat(node.path(".lockfs/locks")).splitlines()
             if line.startswith("waiter /cross\\040a ")]
    t.same([line.split()[-1] for line in lines], ["deadlock"], ".lockfs/locks marks the deadlock")
    t.same([(event["lock"], event["file"], event["kind"], event["pid"]) for event in deadlock_events()],
           [("/cross\\040a", "x", "flock", b.pid)], "`events` has the deadlock")
    t.ok(t.comes_true(lambda: "cross a/x: process %d (" % b.pid in node.log()) and
         node.log().count("a deadlock") == 1, "the log reports the deadlock once")
    shown = t.run([LOCKFS, "status", first.path]).stdout
    t.same([line.split()[-1] for line in shown.splitlines() if " %d " % b.pid in line],
           ["deadlock"], "lockfs status shows the deadlock")
    shown = json.loads(t.run([LOCKFS, "status", "--json", first.path]).stdout)
    t.same([(row["pid"], row.get("deadlock")) for row in shown["waiters"] + shown["holders"]],
           [(b.pid, True), (a.pid, None)], "lockfs status --json shows the deadlock")
    t.ok(not a.ready(0.3) and not b.ready(), "both deadlocked flocks go on waiting")
    a.kill()
    b.finish()
    t.same((first.holders(), second.holders(), first.waiters(), second.waiters()),
           ([b.pid], [b.pid], [], []), "the survivor of a deadlock gets both locks")
    t.same((len(deadlock_events()), node.log().count("a deadlock")), (1, 1), "the deadlock was reported only once")
    close_all(*agents)


def downgrade(node):
    for name, flags in (("waiting", 0), ("LOCK_NB", t.NONBLOCK)):
        lock = Lock(node, "downgrade-" + name)
        holder, reader, writer = agents = [t.Agent() for _ in range(3)]
        fh, fr, fw = [agent.plain(lock.file) for agent in agents]
        holder.flock(fh, t.EXCLUSIVE)
        holder.write(fh, b"kept")
        token = holder.token_of(fh)
        lock.enqueue(reader, fr, t.SHARED)
        lock.enqueue(writer, fw, t.EXCLUSIVE)
        holder.begin("flock", fh, t.SHARED | flags)
        reader.finish()
        how = "a downgrade, %s, " % name
        if t.same((lock.holders(), lock.waiters()), ([holder.pid, reader.pid], [writer.pid]),
                  how + "lets the reader in, and not the writer"):
            holder.finish()
            t.same((holder.token_of(fh), t.cat(lock.file)), (token, "kept"),
                   how + "keeps the token and the content")
        events = map(json.loads, t.cat(node.path(".lockfs/events")).splitlines())
        t.same([event["event"] for event in events if event.get("token") == token],
               ["granted", "downgraded"], how + "is in `events`")
        close_all(*agents)


def conversion(node):
    lock = Lock(node, "conversion")
    a, b, c = agents = [t.Agent() for _ in range(3)]
    fa, fb, fc = [agent.plain(lock.file) for agent in agents]
    a.flock(fa, t.EXCLUSIVE)
    first = a.token_of(fa)
    a.flock(fa, t.EXCLUSIVE)
    t.same(a.token_of(fa), first, "locking again in the same mode changes nothing")
    a.flock(fa, t.SHARED)
    a.flock(fa, t.EXCLUSIVE)
    t.ok(a.token_of(fa) > first, "an upgrade has a new token")
    a.flock(fa, t.SHARED)
    b.flock(fb, t.SHARED | t.NONBLOCK)
    t.same(sorted(lock.holders()), sorted([a.pid, b.pid]), "exclusive to shared lets another in")
    t.fails("EAGAIN", "an upgrade with LOCK_NB beside another reader", a.flock, fa,
            t.EXCLUSIVE | t.NONBLOCK)
    t.same(lock.holders(), [b.pid], "a refused upgrade loses the shared lock, as flock(2) says")
    t.fails("ENODATA", "the ioctl for the token after a refused upgrade", a.token_of, fa)
    lock.enqueue(c, fc, t.EXCLUSIVE)
    lock.enqueue(a, fa, t.SHARED)
    b.begin("flock", fb, t.EXCLUSIVE)
    c.finish()
    t.same(lock.holders(), [c.pid], "a conversion that must wait releases the old lock, and the next waiter is granted")
    t.ok(t.comes_true(lambda: lock.waiters() == [a.pid, b.pid]), "a waiting conversion is at the tail of the queue")
    c.flock(fc, t.UNLOCK)
    a.finish()
    a.flock(fa, t.UNLOCK)
    b.finish()
    t.same(lock.holders(), [b.pid], "a waiting conversion is granted in its turn")
    close_all(*agents)


def inheritance(node):
    lock = Lock(node, "inheritance")
    a, other = t.Agent(), t.Agent()
    fd = a.plain(lock.file)
    a.flock(fd, t.EXCLUSIVE)
    child = a.child()
    a.close(fd)
    fo = other.plain(lock.file)
    t.fails("EAGAIN", "flock beside a child that has inherited what its parent closed", other.flock, fo,
            t.EXCLUSIVE | t.NONBLOCK)
    child.flock(fd, t.UNLOCK)
    t.same(t.outcome(other.flock, fo, t.EXCLUSIVE | t.NONBLOCK), None, "a child can unlock an inherited flock")
    other.flock(fo, t.UNLOCK)
    child.flock(fd, t.EXCLUSIVE)
    a.kill()
    t.same(len(lock.holders()), 1, "the death of the parent does not release its child's flock")
    child.kill()
    t.ok(t.comes_true(lambda: lock.holders() == []), "a flock ends with the last process that has its file open")

    a = t.Agent()
    fd = a.acquire(lock.file)
    duplicate = a.dup(fd)
    a.close(fd)
    t.same(lock.holders(), [a.pid], "a duplicate keeps an O_EXCL claim")
    a.close(duplicate)
    t.same(lock.holders(), [], "an O_EXCL claim ends with its last duplicate")
    close_all(a, other)


def with_create(node):
    """O_EXCL and flock on one resource."""
    lock = Lock(node, "create")
    a, b = t.Agent(), t.Agent()
    fd = a.acquire(lock.file)
    first = a.token_of(fd)
    t.same(t.outcome(a.flock, fd, t.EXCLUSIVE | t.NONBLOCK), None,
           "flock succeeds on the handle that has an O_EXCL claim")
    second = a.token_of(fd)
    t.ok(second > first, "flock on a handle that has an O_EXCL claim gets a new token")
    a.flock(fd, t.UNLOCK)
    t.same(lock.holders(), [a.pid], "`flock -u` leaves the O_EXCL claim")
    t.same(a.token_of(fd), second, "the handle keeps the largest token that it has had")
    t.same(os.path.exists(lock.file), True, "a created file stays after `flock -u`")
    for name in ("x", "y"):
        fb = b.plain(lock.path + "/" + name)
        t.fails("EAGAIN", "flock beside an O_EXCL claim (x, %s)" % name, b.flock, fb,
                t.EXCLUSIVE | t.NONBLOCK)
        t.fails("EAGAIN", "a shared flock beside an O_EXCL claim (x, %s)" % name,
                b.flock, fb, t.SHARED | t.NONBLOCK)
        b.close(fb)
    fa = a.plain(lock.file)
    t.fails("EAGAIN", "the creator's flock through another handle", a.flock, fa,
            t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EEXIST", "the creator's second O_EXCL in the lock", a.acquire, lock.path + "/z")
    a.close(fa)
    fb = b.plain(lock.path + "/y")
    lock.enqueue(b, fb, t.SHARED)
    a.close(fd)
    b.finish()
    t.same(lock.holders(), [b.pid], "close of the claim grants the waiting flock")
    for name in ("x", "y"):
        t.fails("EEXIST", "O_EXCL beside a flock (y, %s)" % name, a.acquire,
                lock.path + "/" + name)
    b.flock(fb, t.UNLOCK)
    fd = a.acquire(lock.path + "/y")
    t.same(t.cat(lock.path + "/holders").count("\n"), 1, "O_EXCL acquires a free file that others have open")
    a.close(fd)
    close_all(a, b)


def unlimited(node):
    """Where the limit is unlimited, each name is a lock of its own."""
    node.make_unlimited()
    a, b = t.Agent(), t.Agent()
    fx = a.acquire(node.unlimited("x"))
    t.fails("EEXIST", "O_EXCL of a held name in an unlimited lock", b.acquire, node.unlimited("x"))
    fy = b.acquire(node.unlimited("y"))
    fz = b.flock_file(node.unlimited("z"), t.EXCLUSIVE | t.NONBLOCK)
    t.same(sorted(set("xyz") & set(os.listdir(node.unlimited()))), ["x", "y", "z"],
           "different names do not interfere")
    t.fails("EEXIST", "O_EXCL of a flocked name in an unlimited lock", a.acquire, node.unlimited("z"))
    other = a.plain(node.unlimited("y"))
    t.fails("EAGAIN", "flock of a created name in an unlimited lock", a.flock, other, t.EXCLUSIVE | t.NONBLOCK)
    b.close(fy)
    a.flock(other, t.EXCLUSIVE | t.NONBLOCK)
    a.close(other)
    a.close(fx)
    b.close(fz)
    t.same(set("xyz") & set(os.listdir(node.unlimited())), set(),
           "the names of an unlimited lock are gone after their release")
    close_all(a, b)


def test():
    t.AGENT_CALLS["locks_again"] = locks_again
    node = t.Node("--drain-timeout", "5").start()
    for part in (fifo, sharing, never_queued, ends, interrupted_often, killed_often, crosswise,
                 conversion, downgrade, inheritance, with_create, unlimited):
        t.note(part.__name__)
        part(node)


t.main(test)
