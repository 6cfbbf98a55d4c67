#!/usr/bin/python3 -B
"""
A file directory behaves like a local disk (rule A6). Four processes make the same random system calls on ext4 and on
two lockfs nodes, and must get the same results. A failing sequence is minimized and printed. The first two runs have
fixed seeds. RUNS=n adds random ones, and SEED=n repeats those.

Permitted differences, and why:
- flock of a directory is never granted, and fcntl holds on one node only: the kernel does not tell the daemon.
- Other nodes see a lock end a moment after close(2) or EINTR: nobody waits for that commit (B6, C8).
- F_GETLK may report any of several conflicting locks, and PID 0: POSIX leaves the choice open.
- The position after an O_APPEND write may be too small: the kernel counts from the size that it saw.
- A directory has size 0, and lists its names in a different order: both depend on the file system.
- The times of two changes may be equal on one side only: the clocks tick differently. The test compares
  the times that utimensat(2) has set, and which calls replace them by the present time.
- stat(2) of the top directory may be 10 ms old: otherwise each path lookup would cost one more round trip.
- atime is always mtime: otherwise each read would be an entry of the log.
"""

import collections
import fcntl
import itertools
import os
import random
import signal

import cluster_test as c
import disk_test as d
import lockfs_test as t

RUNS = int(os.environ.get("RUNS") or 2)
CALLS = 500

_numbers = itertools.count()

# ---- random calls


def draw(rng):
    pick = rng.choice

    def path():
        return pick(["a", "a", "a", "b", "b", "d", "e", "d/a", "d/e", "e/a", "d/e/a", "d/token"])

    def directory():
        return pick(["d", "d", "e", "d/e", path()])

    def flags():
        chosen = pick([os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR, os.O_RDWR])
        for flag, percent in ((os.O_CREAT, 70), (os.O_EXCL, 15), (os.O_TRUNC, 15),
                              (os.O_APPEND, 20), (os.O_NOFOLLOW, 10)):
            chosen |= flag if rng.randrange(100) < percent else 0
        return chosen

    def flock(*waits):
        return "flock", fd, pick([fcntl.LOCK_EX, fcntl.LOCK_SH, fcntl.LOCK_UN]) | pick(waits)

    def lock_range(*commands):
        return ("fcntl", fd, pick(commands),
                pick([fcntl.F_WRLCK, fcntl.F_WRLCK, fcntl.F_RDLCK, fcntl.F_UNLCK]),
                rng.randrange(4), rng.randrange(3))

    fd = pick(d.FDS)
    size = pick([0, 1, 7, 100, 4096, 4097, 9000])
    mode = pick([0o777, 0o777, 0o777, 0o666, 0o755, 0o700, 0o1777, 0o2777])
    weights, calls = zip(
        (20, ("open", fd, path(), flags(), mode & 0o777)),
        (1, ("open", fd, directory(), os.O_DIRECTORY, 0)),
        (2, ("close", fd)), (1, ("dup2", fd, pick(d.FDS))),
        (6, ("write", fd, size, rng.randrange(1000))), (3, ("read", fd, size)),
        (4, ("pread", fd, 65536, 0)), (1, ("lseek", fd, size, pick([os.SEEK_SET, os.SEEK_END]))),
        (1, ("ftruncate", fd, size)), (1, ("truncate", path(), size)),
        (3, ("link", path(), path())), (1, ("symlink", path(), path())), (1, ("readlink", path())),
        (3, ("unlink", path())), (2, ("unlink", directory())), (1, ("mknod", path(), 0o100666)),
        (4, ("rename", path(), path(), pick([0, 0, 1]))),
        (2, ("rename", directory(), directory(), 0)),
        (5, ("mkdir", directory(), mode)), (2, ("rmdir", directory())), (1, ("mkdirat", fd, "e")),
        (1, ("chmod", directory(), mode)), (1, ("chown", path(), pick([0, d.NOBODY]), pick([-1, 7]))),
        (4, ("utime", pick([path(), "."]), pick([-1, 0, rng.randrange(d.LONG_AGO_NS)]))),
        (8, ("stat", path())), (1, ("stat", ".")), (5, ("fstat", fd)),
        (2, ("list", pick([".", directory()]))),
        (12, flock(fcntl.LOCK_NB, fcntl.LOCK_NB, 0)),
        (14, lock_range(fcntl.F_SETLK, fcntl.F_SETLK, fcntl.F_SETLKW, fcntl.F_GETLK)),
        (1, ("fork", *flock(fcntl.LOCK_NB))), (1, ("fork", *lock_range(fcntl.F_SETLK))))
    return (rng.randrange(4), *rng.choices(calls, weights)[0])


# ---- the two sides


class Side:
    """Four processes that work in a new directory. The last one is an ordinary user."""

    def __init__(self, agents, paths):
        self.agents = agents
        agents[0].umask(0)
        agents[0].mkdir(paths[0], 0o777)
        for agent, path in zip(agents, paths):
            agent.umask(0)
            agent.chdir(path)
        d.become_nobody(agents[-1])

    def call(self, who, name, *args):
        agent = self.agents[who].begin("call", name, args)
        while name in ("flock", "fcntl") and not agent.ready(0.005):
            if self.waits(who):
                agent.signal(signal.SIGUSR1)
                return "blocks, " + str(agent.finish())
        return agent.finish()

    def end(self):
        for agent in self.agents:
            agent.kill()


class Disk(Side):
    def __init__(self, top):
        super().__init__([t.Agent() for _ in range(4)], ["%s/%d" % (top, next(_numbers))] * 4)

    def waits(self, who):
        with open("/proc/locks") as file:
            return any("->" in line and " %d " % self.agents[who].pid in line for line in file)


class Lockfs(Side):
    def __init__(self, nodes):
        name = str(next(_numbers))
        self.nodes = nodes * 2
        super().__init__([node.agent() for node in self.nodes],
                         [node.path("files", name) for node in self.nodes])

    def waits(self, who):
        return self.nodes[who].cat("files", "waiters") != ""

    def call(self, who, name, *args):
        answer = super().call(who, name, *args)
        if name in ("open", "close", "dup2", "fork") or answer == "blocks, EINTR":
            d.await_releases(self.nodes[who])
        return answer


def compare(top, nodes, calls, seen):
    """Makes the calls on both sides. Returns None, or the number of the first call that differs and both results."""
    sides = Disk(top), Lockfs(nodes)
    try:
        for count, call in enumerate(calls, 1):
            answers = [side.call(*call) for side in sides]
            if answers[0] != answers[1]:
                return count, answers
            seen[answers[0] if isinstance(answers[0], str) and call[1] != "fork" else call[1]] += 1
        return None
    finally:
        for side in sides:
            side.end()


def body():
    top = d.mount_ext4(32 + RUNS // 2)
    cluster = c.Cluster("--ttl", "30").start()
    nodes = [cluster.leader(), cluster.followers()[0]]
    first = c.seed()
    seen = collections.Counter()
    # Seeds 1 and 2 are known to produce all the outcomes below.
    for seed in (1, 2, *range(first, first + RUNS - 2)):
        rng = random.Random(seed)
        calls = [draw(rng) for _ in range(CALLS)]
        differs = compare(top, nodes, calls, seen)
        if not t.ok(not differs, "%d calls of seed %d have the same answers" % (CALLS, seed)):
            t.note("%r\next4: %.200r\nlockfs: %.200r" % (calls[differs[0] - 1], *differs[1]))
            for call in d.shorten(calls[:differs[0]], lambda rest: compare(top, nodes, rest, seen)):
                t.note(repr(call))
            return
    t.note(repr(dict(seen)))
    t.same({"blocks, EINTR", "EAGAIN", "EEXIST", "EACCES", "ENOTEMPTY", "EISDIR", "ENOTDIR",
            "link", "rename", "write", "pread"} - set(seen), set(), "the random calls reach all the expected outcomes")
    c.check_equal(cluster)


t.main(body, limit_s=240 + 5 * RUNS)
