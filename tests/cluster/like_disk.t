#!/usr/bin/python3 -B
"""
A file directory behaves like a local disk (rule A6). Four processes make the same random system
calls on ext4 and on lockfs, there on two nodes, and must get the same answers. A run that fails is
shortened, and printed. Two runs have fixed seeds. RUNS=n adds random ones, SEED=n repeats them.

Permitted differences, and why:
- open(2) of a directory without O_DIRECTORY or O_NOFOLLOW fails: the kernel would flock it locally.
- flock and fcntl of a directory hold on one node only: the kernel does not tell the daemon of them.
- Other nodes see a lock end a moment after close(2) or EINTR: nobody waits for that commit (B6, C8).
- F_GETLK may name another one of several conflicting locks, and pid 0: POSIX leaves the choice open.
- The position after an O_APPEND write may be too small: the kernel counts from the size that it saw.
- A directory has the size 0, and another order of names: each filesystem has its own.
- The times of two changes may be equal on one side only: the clocks tick differently. Compared are
  the times that utimensat(2) has set, and which calls replace them by the present time.
- stat(2) of the top directory may be 10 ms old: else each path would cost one more round trip.
- atime is always mtime: otherwise each read would be an entry of the log.
"""

import collections
import ctypes
import fcntl
import itertools
import os
import random
import signal
import stat
import struct

import cluster_test as c
import lockfs_test as t

RUNS = int(os.environ.get("RUNS") or 2)
CALLS = 500
NOBODY = 65534
FDS = (100, 101, 102)
RANGE = "hhqqi4x"
LONG_AGO_NS = 10 ** 15

_libc = ctypes.CDLL(None, use_errno=True)
_numbers = itertools.count()

# ---- what a process does

Status = collections.namedtuple("Status", "ino mode links uid gid size mtime")


def _status(found):
    return Status(found.st_ino, oct(found.st_mode), found.st_nlink, found.st_uid, found.st_gid,
                  0 if stat.S_ISDIR(found.st_mode) else found.st_size,
                  found.st_mtime_ns if found.st_mtime_ns < LONG_AGO_NS else "recent")


def _is_directory(fd):
    return stat.S_ISDIR(os.fstat(fd).st_mode)


def _open(fd, path, flags, mode):
    opened = os.open(path, flags, mode)
    refused = _is_directory(opened) and not flags & (os.O_DIRECTORY | os.O_NOFOLLOW)
    if not refused:
        os.dup2(opened, fd)
        # Closing the first descriptor would end the process's fcntl locks each time.
        _close_twin(fd)
        _twins[fd] = opened
        return None
    os.close(opened)
    return "EOPNOTSUPP"


_twins = {}


def _close_twin(fd):
    if fd in _twins:
        os.close(_twins.pop(fd))


def _close(fd):
    _close_twin(fd)
    os.close(fd)


def _write(fd, size, salt):
    written = os.write(fd, random.Random(salt).randbytes(size))
    if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_APPEND:
        os.lseek(fd, 0, os.SEEK_END)
    if os.fstat(fd).st_size > 40000:  # the limit of 64 KiB is not compared
        os.ftruncate(fd, 10)
        os.lseek(fd, 0, os.SEEK_SET)
    return written


def _fcntl(fd, command, kind, start, length):
    if _is_directory(fd):
        return None
    asked = ctypes.create_string_buffer(struct.pack(RANGE, kind, os.SEEK_SET, start, length, 0))
    t.check(_libc.fcntl(fd, command, asked))
    return struct.unpack_from(RANGE, asked)[0] == fcntl.F_UNLCK


def _in_child(name, *args):
    """The child of a fork shares open files, but no fcntl locks."""
    read_end, write_end = os.pipe()
    pid = os.fork()
    if pid == 0:
        os.write(write_end, repr(t.outcome(CALL[name], *args)).encode())
        os._exit(0)
    os.close(write_end)
    os.waitpid(pid, 0)
    with os.fdopen(read_end) as file:
        return file.read()


CALL = {
    "open": _open, "close": _close, "dup2": os.dup2, "write": _write, "read": os.read,
    "pread": os.pread, "ftruncate": os.ftruncate, "truncate": os.truncate,
    "lseek": lambda fd, *to: None if _is_directory(fd) else os.lseek(fd, *to),
    "link": lambda old, new: os.link(old, new, follow_symlinks=False),
    "symlink": os.symlink, "readlink": os.readlink, "unlink": os.unlink, "mknod": os.mknod,
    "rename": lambda old, new, flags: t.check(
        _libc.renameat2(-100, old.encode(), -100, new.encode(), flags)),
    "mkdir": os.mkdir, "rmdir": os.rmdir, "chmod": os.chmod, "chown": os.lchown,
    "mkdirat": lambda fd, name: os.mkdir(name, dir_fd=fd),
    "utime": lambda path, ns: os.utime(path, ns=(ns, ns)) if ns >= 0 else os.utime(path),
    "stat": lambda path: _status(os.lstat(path)), "fstat": lambda fd: _status(os.fstat(fd)),
    "list": lambda path: sorted((one.name, one.is_dir(follow_symlinks=False), one.is_symlink())
                                for one in os.scandir(path)),
    "flock": lambda fd, how: None if _is_directory(fd) else t.flock(fd, how),
    "fcntl": _fcntl, "fork": _in_child,
}


def _call(name, args):
    """The answer, and for a status which of the process's open files are that inode."""
    answer = t.outcome(CALL[name], *args)
    if isinstance(answer, Status):
        same = [fd for fd in FDS if t.outcome(lambda: os.fstat(fd).st_ino) == answer.ino]
        return (*answer[1:], same)
    return answer


t.ACTS["call"] = _call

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

    fd = pick(FDS)
    size = pick([0, 1, 7, 100, 4096, 4097, 9000])
    mode = pick([0o777, 0o777, 0o777, 0o666, 0o755, 0o700, 0o1777, 0o2777])
    weights, calls = zip(
        (20, ("open", fd, path(), flags(), mode & 0o777)),
        (1, ("open", fd, directory(), os.O_DIRECTORY, 0)),
        (2, ("close", fd)), (1, ("dup2", fd, pick(FDS))),
        (6, ("write", fd, size, rng.randrange(1000))), (3, ("read", fd, size)),
        (4, ("pread", fd, 65536, 0)), (1, ("lseek", fd, size, pick([os.SEEK_SET, os.SEEK_END]))),
        (1, ("ftruncate", fd, size)), (1, ("truncate", path(), size)),
        (3, ("link", path(), path())), (1, ("symlink", path(), path())), (1, ("readlink", path())),
        (3, ("unlink", path())), (2, ("unlink", directory())), (1, ("mknod", path(), 0o100666)),
        (4, ("rename", path(), path(), pick([0, 0, 1]))),
        (2, ("rename", directory(), directory(), 0)),
        (5, ("mkdir", directory(), mode)), (2, ("rmdir", directory())), (1, ("mkdirat", fd, "e")),
        (1, ("chmod", directory(), mode)), (1, ("chown", path(), pick([0, NOBODY]), pick([-1, 7]))),
        (4, ("utime", pick([path(), "."]), pick([-1, 0, rng.randrange(LONG_AGO_NS)]))),
        (8, ("stat", path())), (1, ("stat", ".")), (5, ("fstat", fd)),
        (2, ("list", pick([".", directory()]))),
        (12, flock(fcntl.LOCK_NB, fcntl.LOCK_NB, 0)),
        (14, lock_range(fcntl.F_SETLK, fcntl.F_SETLK, fcntl.F_SETLKW, fcntl.F_GETLK)),
        (1, ("fork", *flock(fcntl.LOCK_NB))), (1, ("fork", *lock_range(fcntl.F_SETLK))))
    return (rng.randrange(4), *rng.choices(calls, weights)[0])


# ---- the two sides


class Side:
    """Four processes in a new directory. The last one is no root."""

    def __init__(self, agents, paths):
        self.agents = agents
        agents[0].umask(0)
        agents[0].mkdir(paths[0], 0o777)
        for agent, path in zip(agents, paths):
            agent.umask(0)
            agent.chdir(path)
        agents[-1].setgroups([])
        agents[-1].setgid(NOBODY)
        agents[-1].setuid(NOBODY)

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
            # Any change is ordered behind the releases of its node.
            self.nodes[who].eye().utime(self.nodes[who].path("files"))
        return answer


def compare(top, nodes, calls, seen):
    """How many calls it takes to get different answers, and these. None: they are all equal."""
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


def shorten(calls, fails):
    """Leaves out ever smaller parts, as long as the rest fails."""
    size = len(calls) // 2
    while size:
        for start in reversed(range(0, len(calls) - 1, size)):
            rest = calls[:start] + calls[min(start + size, len(calls) - 1):]
            if fails(rest):
                calls = rest
        size //= 2
    return calls


def body():
    top = t.base() + "/ext4"
    device = t.loop_device(top + ".image", 32 + RUNS // 2)
    os.mkdir(top)
    t.same(t.shell('mkfs.ext4 -q "$D" && mount "$D" "$M"', D=device, M=top).returncode, 0,
           "ext4 is made and mounted for the comparison")
    cluster = c.Cluster("--ttl", "30").start()
    nodes = [cluster.leader(), cluster.followers()[0]]
    first = c.seed()
    seen = collections.Counter()
    # Seeds 1 and 2 are known to meet the outcomes below.
    for seed in (1, 2, *range(first, first + RUNS - 2)):
        rng = random.Random(seed)
        calls = [draw(rng) for _ in range(CALLS)]
        differs = compare(top, nodes, calls, seen)
        if not t.ok(not differs, "%d calls of seed %d have the same answers" % (CALLS, seed)):
            t.note("%r\next4: %.200r\nlockfs: %.200r" % (calls[differs[0] - 1], *differs[1]))
            for call in shorten(calls[:differs[0]], lambda rest: compare(top, nodes, rest, seen)):
                t.note(repr(call))
            return
    t.note(repr(dict(seen)))
    t.same({"blocks, EINTR", "EAGAIN", "EEXIST", "EACCES", "ENOTEMPTY", "EISDIR", "ENOTDIR",
            "link", "rename", "write", "pread"} - set(seen), set(), "the random calls reach all the expected outcomes")
    c.check_equal(cluster)


t.main(body, limit_s=240 + 5 * RUNS)
