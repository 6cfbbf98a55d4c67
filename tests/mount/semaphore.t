#!/usr/bin/python3 -B
"""Tests that a lock with `.limit` N admits N holders at once, whether they use O_EXCL, flock or fcntl, on any of
its files.
"""

import fcntl
import os
import random
import time

import lockfs_test as t

ROUNDS = 40


class Lock:
    """A new lock directory with the given limit."""

    def __init__(self, node, name, limit):
        self.path = node.path(name)
        os.mkdir(self.path)
        self.set_limit(limit)

    def set_limit(self, limit):
        t.put(self.path + "/.limit", "%s\n" % limit)

    def file(self, name):
        return "%s/%s" % (self.path, name)

    def holders(self):
        return t.pids(self.path + "/holders")

    def waiters(self):
        return t.pids(self.path + "/waiters")

    def enqueue(self, agent, fd, operation=t.EXCLUSIVE):
        agent.begin("flock", fd, operation)
        if not t.comes_true(lambda: agent.pid in self.waiters()):
            t.ok(False, "an agent gets into the queue")

    def idle(self):
        return t.comes_true(lambda: not self.holders() and not self.waiters())


def close_all(agents):
    for agent in agents:
        agent.kill()


def ready(agents):
    return [agent for agent in agents if agent.ready()]


def by_creating(node):
    lock = Lock(node, "creating", 3)
    agents = [t.Agent() for _ in range(4)]
    fds = [agent.acquire(lock.file(name)) for agent, name in zip(agents, "abc")]
    t.same(lock.holders(), [agent.pid for agent in agents[:3]], "a semaphore of three admits three O_EXCL claims")
    tokens = [agent.token_of(fd) for agent, fd in zip(agents, fds)]
    t.same(tokens, sorted(set(tokens)), "the holders of a semaphore have increasing tokens")
    t.fails("EEXIST", "O_EXCL of a free name in a full semaphore", agents[3].acquire, lock.file("d"))
    t.fails("EEXIST", "O_EXCL of a held name in a full semaphore", agents[3].acquire, lock.file("a"))
    t.fails("EEXIST", "a holder's second O_EXCL in a full semaphore", agents[0].acquire, lock.file("d"))
    t.fails("EAGAIN", "flock in a full semaphore", agents[3].flock_file, lock.file("d"), t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EAGAIN", "a shared flock in a full semaphore", agents[3].flock_file, lock.file("d"),
            t.SHARED | t.NONBLOCK)
    agents[1].close(fds[1])
    fd = agents[3].acquire(lock.file("d"))
    t.same(lock.holders(), [agents[i].pid for i in (0, 2, 3)], "a close frees one slot of a semaphore")
    agents[2].kill()
    t.wait_until(lambda: t.outcome(agents[1].acquire, lock.file("c")) != "EEXIST")
    t.same(len(lock.holders()), 3, "kill -9 of a holder frees one slot of a semaphore")
    agents[0].unlink(lock.file("a"))
    t.same(t.outcome(os.close, t.outcome(t.acquire, lock.file("e"))), None, "unlink frees one slot of a semaphore")
    close_all(agents)

    one = t.Agent()
    held = [one.acquire(lock.file(name)) for name in "abc"]
    t.fails("EEXIST", "a fourth O_EXCL by a process that has all three slots", one.acquire, lock.file("d"))
    t.fails("EEXIST", "a second O_EXCL of one name in a semaphore with room",
            _second_of_a_name, one, lock, held)
    one.kill()


def _second_of_a_name(agent, lock, held):
    agent.close(held.pop())
    agent.acquire(lock.file("a"))


def tokens(node):
    """Tests what holders and other processes read from `token`."""
    lock = Lock(node, "tokens", 3)
    t.fails("ENOENT", "a read of `token` of a free semaphore", t.cat, lock.file("token"))
    a, b, c, bystander = agents = [t.Agent() for _ in range(4)]
    fa, fb = a.acquire(lock.file("a")), b.acquire(lock.file("b c"))
    fc = c.flock_file(lock.file("c"), t.SHARED)
    numbers = [a.token_of(fa), b.token_of(fb), c.token_of(fc)]
    t.same([int(agent.cat(lock.file("token"))) for agent in (a, b, c)], numbers,
           "each holder of a semaphore reads its own token")
    lines = bystander.cat(lock.file("token")).splitlines()
    t.same([int(line.split(" ", 1)[0]) for line in lines], numbers,
           "a bystander reads a line for each holder of a semaphore")
    t.same((lines[0].split(" ", 1)[1], lines[2].split(" ", 1)[1]), ("a", "c"),
           "a line of `token` has the token and the name")
    t.same([row.file for row in t.rows(lock.file("holders"))],
           [line.split(" ", 1)[1] for line in lines], "`token` writes names as `holders` does")
    t.same([t.outcome(t.put, lock.file("token"), "%d\n" % number) is not None and
            isinstance(t.outcome(t.put, lock.file("token"), "%d\n" % number), int)
            for number in numbers], [True] * 3, "each holder's token can be written to `token`")
    a.close(fa)
    t.fails("ESTALE", "writing the token of an ended claim to `token`", t.put, lock.file("token"), "%d\n" % numbers[0])
    t.same([int(line.split()[0]) for line in bystander.cat(lock.file("token")).splitlines()],
           numbers[1:], "`token` no longer lists an ended claim")
    t.same(a.cat(lock.file("token")).count("\n"), 2, "a former holder reads `token` as a bystander")
    t.same(int(t.cat(lock.file("last"))), numbers[2], "`last` of a semaphore has the last token")
    close_all(agents)
    t.ok(lock.idle(), "the semaphore is idle after its holders are killed")


def sharing(node):
    """All shared claims together take one slot."""
    lock = Lock(node, "sharing", 2)
    agents = [t.Agent() for _ in range(6)]
    fds = [agent.plain(lock.file("f%d" % i)) for i, agent in enumerate(agents)]
    for i in range(3):
        agents[i].flock(fds[i], t.SHARED | t.NONBLOCK)
    agents[3].flock(fds[3], t.EXCLUSIVE | t.NONBLOCK)
    t.same(len(lock.holders()), 4, "a semaphore of two admits three shared claims and an exclusive one")
    t.fails("EAGAIN", "a second exclusive flock in a semaphore of two with shared claims",
            agents[4].flock, fds[4], t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EEXIST", "O_EXCL in a semaphore of two with shared claims and an exclusive one",
            agents[4].acquire, lock.file("x"))
    agents[4].flock(fds[4], t.SHARED | t.NONBLOCK)
    t.same(len(lock.holders()), 5, "a full semaphore admits a further shared claim")
    for i in (0, 1, 2):
        agents[i].flock(fds[i], t.UNLOCK)
    t.fails("EAGAIN", "an exclusive flock while the last shared claim keeps its slot", agents[5].flock,
            fds[5], t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EAGAIN", "an upgrade beside another shared claim in a full semaphore", _convert_full, agents, fds)
    t.same(t.outcome(agents[5].flock, fds[5], t.EXCLUSIVE | t.NONBLOCK), None,
           "an exclusive claim gets the slot after the last shared one")
    t.fails("EAGAIN", "a shared flock in a semaphore that exclusive claims fill",
            agents[0].flock, fds[0], t.SHARED | t.NONBLOCK)
    agents[3].flock(fds[3], t.SHARED | t.NONBLOCK)
    agents[0].flock(fds[0], t.SHARED | t.NONBLOCK)
    t.same(len(lock.holders()), 3, "a downgrade in a full semaphore lets others share its slot")
    close_all(agents)


def _convert_full(agents, fds):
    """Tries an upgrade beside another shared claim and an exclusive one, which a limit of 2 refuses."""
    agents[0].flock(fds[0], t.SHARED | t.NONBLOCK)
    try:
        agents[4].flock(fds[4], t.EXCLUSIVE | t.NONBLOCK)
    finally:
        agents[0].flock(fds[0], t.UNLOCK)


def waiting(node):
    lock = Lock(node, "waiting", 2)
    agents = [t.Agent() for _ in range(7)]
    fds = [agent.plain(lock.file("f%d" % i)) for i, agent in enumerate(agents)]
    for i in (0, 1):
        agents[i].flock(fds[i], t.EXCLUSIVE)
    for i in (2, 3, 4, 5, 6):
        lock.enqueue(agents[i], fds[i])
    t.same(lock.waiters(), [agent.pid for agent in agents[2:]], "five waiters of a semaphore are listed in their order")
    agents[1].flock(fds[1], t.UNLOCK)
    agents[2].finish()
    t.same((lock.holders(), ready(agents[3:])), ([agents[0].pid, agents[2].pid], []),
           "one release grants only the first waiter")
    lock.set_limit(4)
    agents[3].finish()
    agents[4].finish()
    t.same((lock.holders(), lock.waiters()),
           ([agents[i].pid for i in (0, 2, 3, 4)], [agents[5].pid, agents[6].pid]),
           "raising the limit by two grants the next two waiters")
    t.fails("EINVAL", "lowering the limit below the number of holders", lock.set_limit, 3)
    agents[0].flock(fds[0], t.UNLOCK)
    agents[5].finish()
    lock.set_limit(9)
    agents[6].finish()
    t.same(lock.waiters(), [], "raising the limit again grants the last waiter")
    for i in (2, 3, 4):
        agents[i].flock(fds[i], t.UNLOCK)
    lock.set_limit(2)
    lock.enqueue(agents[0], fds[0])
    t.same(lock.holders(), [agents[5].pid, agents[6].pid],
           "a new request waits after the limit is lowered to the number of holders")
    agents[5].kill()
    agents[0].finish()
    t.same(sorted(lock.holders()), sorted([agents[6].pid, agents[0].pid]),
           "the waiter is granted after a holder's death")
    close_all(agents)

    # Raise the limit of a mutex that has waiters. Adjacent shared waiters are granted together.
    lock.set_limit(1)
    agents = [t.Agent() for _ in range(5)]
    fds = [agent.plain(lock.file("g%d" % i)) for i, agent in enumerate(agents)]
    agents[0].flock(fds[0], t.EXCLUSIVE)
    for i, mode in ((1, t.SHARED), (2, t.SHARED), (3, t.EXCLUSIVE), (4, t.SHARED)):
        lock.enqueue(agents[i], fds[i], mode)
    lock.set_limit(2)
    agents[1].finish()
    agents[2].finish()
    t.same((lock.holders(), lock.waiters()),
           ([agents[i].pid for i in (0, 1, 2)], [agents[3].pid, agents[4].pid]),
           "raising the limit from 1 to 2 grants both shared waiters at the head, and none behind them")
    lock.set_limit(3)
    agents[3].finish()
    agents[4].finish()
    t.same(lock.waiters(), [], "raising the limit to 3 grants the exclusive waiter, and the shared one behind it")
    close_all(agents)


def ranges(node):
    """In a semaphore, fcntl can lock only whole files, and counts against the same limit as other claims."""
    lock = Lock(node, "ranges", 2)
    a, b, c = agents = [t.Agent() for _ in range(3)]
    fa, fb, fc = [agent.plain(lock.file("f")) for agent in agents]
    a.lock_range(fa, fcntl.F_SETLK, fcntl.F_WRLCK)
    b.lock_range(fb, fcntl.F_SETLK, fcntl.F_WRLCK)
    t.same(lock.holders(), [a.pid, b.pid], "two processes lock one file of a semaphore")
    t.fails("EAGAIN", "a third F_SETLK in a semaphore of two", c.lock_range, fc, fcntl.F_SETLK, fcntl.F_WRLCK)
    t.fails("EEXIST", "O_EXCL in a semaphore that fcntl locks fill", c.acquire, lock.file("g"))
    t.fails("EINVAL", "locking one byte of a held file in a semaphore", a.lockf, fa, os.F_TLOCK, 1)
    t.fails("EINVAL", "locking one byte of a free file in a semaphore", _lock_a_byte, lock)
    a.lock_range(fa, fcntl.F_SETLK, fcntl.F_UNLCK)
    t.same(t.outcome(c.lock_range, fc, fcntl.F_SETLK, fcntl.F_WRLCK), None,
           "F_UNLCK frees one slot of a semaphore")
    close_all(agents)


def _lock_a_byte(lock):
    fd = t.plain(lock.file("other"))
    try:
        os.lockf(fd, os.F_TLOCK, 1)
    finally:
        os.close(fd)


def refusals_write_nothing(node):
    """A refused request adds no entry to the log."""
    full = Lock(node, "full", 2)
    mutex = Lock(node, "mutex", 1)
    a, b = t.Agent(), t.Agent()
    a.acquire(full.file("a"))
    a.flock_file(full.file("b"), t.SHARED)
    a.flock_file(mutex.file("a"), t.EXCLUSIVE)
    a.acquire(node.unlimited("x"))
    fm, ff = b.plain(mutex.file("b")), b.plain(full.file("c"))
    for name, errno_name, call in (
            ("O_EXCL, another name", "EEXIST", lambda: b.acquire(mutex.file("y"))),
            ("O_EXCL, the same name", "EEXIST", lambda: b.acquire(mutex.file("a"))),
            ("O_EXCL, a full semaphore", "EEXIST", lambda: b.acquire(full.file("y"))),
            ("O_EXCL, an unlimited lock", "EEXIST", lambda: b.acquire(node.unlimited("x"))),
            ("flock LOCK_NB", "EAGAIN", lambda: b.flock(fm, t.EXCLUSIVE | t.NONBLOCK)),
            ("a shared flock", "EAGAIN", lambda: b.flock(fm, t.SHARED | t.NONBLOCK)),
            ("flock, a full semaphore", "EAGAIN", lambda: b.flock(ff, t.EXCLUSIVE | t.NONBLOCK)),
            ("mkdir of an existing lock", "EEXIST", lambda: b.mkdir(mutex.path))):
        before = t.status(node)["last_index"]
        got = {t.outcome(call) for _ in range(20)}
        t.same((got, int(t.status(node)["last_index"]) - int(before)), ({errno_name}, 0),
               "20 refusals add no entry to the log: " + name)
    close_all((a, b))


def never_more(node):
    """Many processes contend by O_EXCL and flock, and count the holders themselves."""
    lock = Lock(node, "storm", 3)
    agents = [t.Agent() for _ in range(8)]
    rng = random.Random(3)
    for number, agent in enumerate(agents):
        agent.begin("hold_often", lock.path, t.base() + "/inside", number, rng.random(), ROUNDS)
    most, holders = 0, 0
    while not all(agent.ready() for agent in agents):
        rows = t.rows(lock.file("holders"))
        holders = max(holders, len(rows))
        time.sleep(0.001)  # the sampling interval
    results = [agent.finish() for agent in agents]
    most = max(seen for seen, _ in results)
    t.ok(most <= 3, "the holders of a semaphore of three never count more than three")
    t.ok(holders <= 3, "`holders` of a semaphore of three never has more than three lines")
    t.ok(most > 1, "the semaphore had more than one holder at times (%d)" % most)
    t.ok(all(count > 0 for _, count in results), "each process got the semaphore: %r" % [n for _, n in results])
    t.ok(lock.idle(), "the semaphore is idle after the storm")
    close_all(agents)


def hold_often(path, inside, number, seed, rounds):
    """
    Takes the semaphore repeatedly. Holders count each other by creating files in the local directory
    `inside`. Returns the highest count and the number of grants.
    """
    rng = random.Random(seed)
    os.makedirs(inside, exist_ok=True)
    most = got = 0
    mine = "%s/%d" % (inside, number)
    for turn in range(rounds):
        try:
            name = "%s/n%d" % (path, number)
            if rng.random() < 0.4:
                fd = t.acquire(name)
            else:
                fd = t.flock_file(name, t.EXCLUSIVE | (t.NONBLOCK if rng.random() < 0.3 else 0))
        except OSError:
            continue
        got += 1
        os.close(os.open(mine, os.O_CREAT | os.O_WRONLY))
        most = max(most, len(os.listdir(inside)))
        time.sleep(rng.random() * 0.003)  # hold the slot long enough to overlap with others
        os.unlink(mine)
        os.close(fd)
    return most, got


def test():
    t.AGENT_CALLS["hold_often"] = hold_often
    node = t.Node("--drain-timeout", "5").start().make_unlimited()
    for part in (by_creating, tokens, sharing, waiting, ranges, refusals_write_nothing,
                 never_more):
        t.note(part.__name__)
        part(node)


t.main(test)
