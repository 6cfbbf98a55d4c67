"""
Clients that access the mounts only through system calls, and record each call as a line of JSON.

Each record has the `model` and the `keys` under which it is checked, its `op`, its `result` ("ok" or the name of an
errno), and the times `t0` before the call and `t1` after it. A "hold" record covers a lock from the request to the
release. If the lock was granted, it also has these fields:
  token     the token of the claim
  valid     the start of the last call in which the node confirmed the claim
  promised  the end of the longest lease that the node has promised
  lost      the errno of the first call that failed to confirm the claim
  relied    the time until which the client relied on its lease, because it got no loss signal
  release   how the client released the lock; `released` is the result of that call, and `t2` its end

A lockfile or a manual claim has the calls "take" and "release", with their `holder`. The calls of a
client that stays on one machine have the `boot` id of that machine.
"""

import ctypes
import errno
import fcntl
import json
import os
import random
import signal
import struct
import time

import lockfs_test as t

from . import backups
from .lasting import ATTEMPTS, SECOND
from .models import NAMES, REFUSALS, is_answered

# All clients wake up at multiples of this interval, so that their calls often race.
TICK_NS = SECOND // 8
# Clients switch to new keys at these intervals. That keeps the history of each key short enough to search.
FILE_PERIOD_S, LOCK_PERIOD_S = 3, 15
LIMITS = {"one": 1, "two": 2}
LOSS_SIGNAL = signal.SIGUSR2
JOB_PERIOD_S = 2
# When its node is being removed, a client keeps its lockfiles for this much longer.
LINGER_S = 2
# Clients abandon a backup above this size. It contains the files that the fault `fill_disks` has written.
BACKUP_MAX_BYTES = 4 << 20

FILE_WORK = ("register", "log", "names")
LOCK_WORK = ("short_lock", "root_lock", "claim", "directory_lock", "byte_range", "counter", "long_lock")
LASTING_WORK = ("lockfiles", "by_hand", "job", "backup")
# A resident client runs on one machine. A roaming client runs outside and uses the mounts of several nodes, so it
# cannot do the work that needs a PID on the node's machine.
RESIDENT_WORK = ("claim", "long_lock", "lockfiles", "by_hand")
ROAMING_WORK = ("backup",)

_FLOCK = {"ex": t.EXCLUSIVE, "sh": t.SHARED, "un": t.UNLOCK}
_FCNTL = {"ex": fcntl.F_WRLCK, "sh": fcntl.F_RDLCK, "un": fcntl.F_UNLCK}
_COMMANDS = {"ofd": (fcntl.F_OFD_SETLK, fcntl.F_OFD_SETLKW), "posix": (fcntl.F_SETLK, fcntl.F_SETLKW)}
_libc = ctypes.CDLL(None, use_errno=True)


def clock():
    """Returns a clock that is never slewed, and that shows the same time in all time namespaces."""
    offsets = t.outcome(t.cat, "/proc/self/timens_offsets").split()
    ahead = int(offsets[1]) * SECOND if offsets[0] == "monotonic" else 0
    return lambda: time.clock_gettime_ns(time.CLOCK_MONOTONIC_RAW) - ahead


def _directories(name, seconds):
    """Returns the directories that a round of this length needs, each with its lock limit or None."""
    made = {"files/" + name: None, name + ".unlimited": "unlimited"}
    for period in range(int(seconds) // FILE_PERIOD_S + 1):
        made["files/%s/names.%d" % (name, period)] = None
    for period in range(int(seconds) // LOCK_PERIOD_S + 1):
        made.update({"%s.%s.%d" % (name, lock, period): limit for lock, limit in LIMITS.items()})
    return made


def preparation(name, seconds):
    """Returns the script that prepares a round. The file `padding` separates `first` and `last` in a backup, so that
    they are not returned by the same read."""
    made = _directories(name, seconds)
    return ("for d in %s; do test -d $d || mkdir $d; done; " % " ".join(made) +
            "".join("echo %s >|%s/.limit; " % (limit, path) for path, limit in made.items() if limit) +
            "cd files/%s; touch first; head -c 32768 /dev/zero >|padding; touch last" % name)


def note_of_operator(directory, op, t0, **more):
    """Records an action or observation of the test itself, which began at `t0`. Returns the record."""
    record = dict(model="operator", keys=[], op=op, t0=t0, t1=clock()(), result="ok") | more
    with open(directory + "/client0.jsonl", "a") as journal:
        journal.write(json.dumps(record) + "\n")
    return record


def _attempt(action, *args):
    """Calls the action. Returns ("ok", its result), or (the name of an errno, None)."""
    got = t.outcome(lambda: [action(*args)])
    return (got, None) if isinstance(got, str) else ("ok", got[0])


def _lock(fd, kind, mode, waits=False, start=0, length=0):
    if kind == "flock":
        t.flock(fd, _FLOCK[mode] | (0 if waits else t.NONBLOCK))
    else:
        fcntl.fcntl(fd, _COMMANDS[kind][waits], struct.pack("hhqqi4x", _FCNTL[mode], 0, start, length, 0))


def _read(fd):
    return os.pread(fd, 65536, 0).decode(errors="replace")


def _list(fd):
    """Lists a directory with a single getdents64(2), because a listing that takes several calls is not atomic."""
    os.lseek(fd, 0, os.SEEK_SET)
    buffer = ctypes.create_string_buffer(4096)
    size = _libc.getdents64(fd, buffer, len(buffer))
    t.check_libc(min(size, 0))
    names, at = [], 0
    while at < size:
        names.append(ctypes.string_at(ctypes.addressof(buffer) + at + 19).decode())
        at += struct.unpack_from("H", buffer, at + 16)[0]
    return sorted(set(names) - {".", ".."})


class Mount:
    """An open descriptor of a mount's root. Calls are relative to it, so after an unmount they cannot reach the
    underlying directory or a later mount."""

    def __init__(self, path, number):
        self.number, self.files = number, {}
        self.fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.stat(".lockfs", dir_fd=self.fd)
        except OSError:
            os.close(self.fd)
            raise
        # If the machine has booted since the open(2), no call on this mount succeeds.
        self.boot = t.cat("/proc/sys/kernel/random/boot_id").strip()

    def open(self, name, flags):
        return os.open(name, flags, 0o666, dir_fd=self.fd)

    def kept_open(self, name, flags):
        """Returns a cached descriptor. Reopening the file would cause a lookup, which could hide a stale read."""
        if name not in self.files:
            self._close_files()
            self.files[name] = self.open(name, flags)
        return self.files[name]

    def use(self, name, flags, action):
        fd = self.open(name, flags)
        try:
            return action(fd)
        finally:
            t.outcome(os.close, fd)

    def holders(self, lock):
        return [int(line.split()[0]) for line in self.use(lock + "/holders", os.O_RDONLY, _read).splitlines()]

    def is_leaving(self):
        rows = map(str.split, self.use(".lockfs/members", os.O_RDONLY, _read).splitlines())
        return any((row[1], row[3]) == ("leaving", "self") for row in rows)

    def _close_files(self):
        while self.files:
            t.outcome(os.close, self.files.popitem()[1])

    def close(self):
        self._close_files()
        t.outcome(os.close, self.fd)


class Client:
    """`paths` maps each node that the client uses to its mount point. A client with several nodes alternates between
    them, so that a call on one node begins only microseconds after a call on another has ended."""

    def __init__(self, number, paths, plan):
        self.number, self.paths, self.plan = number, paths, plan
        self.rng = random.Random("%s.%s.%d" % (plan["seed"], plan["name"], number))
        self.journal = open("%s/client%d.jsonl" % (plan["directory"], number), "w", buffering=1)
        self.now = clock()
        self.is_resident = len(paths) == 1
        self.mounts, self.avoided_until, self.count = {}, {}, 0
        self.node = self.mount = None
        # The keys on which a change has had an unknown outcome. Each such change doubles the checker's search, so the
        # client stops changing these keys.
        self.spoiled = set()
        # The locks that the client holds permanently, and all lockfiles that it has ever used.
        self.kept, self.lockfile_keys = set(), set()
        self.stays_until = 0

    def is_stopped(self):
        return os.path.exists(self.plan["directory"] + "/stop")

    def is_over(self):
        return self.now() >= self.plan["end"] or self.is_stopped()

    def close(self):
        for mount in self.mounts.values():
            mount.close()
        self.journal.close()

    def unique(self):
        self.count += 1
        return "%03d.%06d;" % (self.number, self.count)

    def key(self, pattern, period_s):
        elapsed = min(self.now(), self.plan["end"]) - self.plan["began"]
        return "%s.%d" % (pattern % self.plan["name"], elapsed // (period_s * SECOND))

    def choose_node(self):
        """Picks a random node for the next call. Returns False if it finds no usable one."""
        usable = [node for node in self.paths if self.avoided_until.get(node, 0) < self.now()]
        if not usable:
            return False
        self.node = self.rng.choice(usable)
        if self.node not in self.mounts:
            self.count += 1
            mount = self.prepare(Mount, self.paths[self.node], self.count)
            if mount is None:
                return False
            self.mounts[self.node] = mount
        self.mount = self.mounts[self.node]
        return True

    def back_off(self):
        self.avoided_until[self.node] = self.now() + (SECOND // 3 if self.is_resident else 2 * SECOND)
        if self.node in self.mounts:
            self.mounts.pop(self.node).close()

    def note(self, record):
        self.journal.write(json.dumps(dict(record, client=self.number, node=self.node)) + "\n")

    def prepare(self, action, *args):
        """Makes a preparatory call, such as an open, that no model checks. Returns None if it fails."""
        t0 = self.now()
        result, value = _attempt(action, *args)
        if result != "ok":
            if self.plan["steady"]:
                self.note(dict(keys=[], op="open", t0=t0, t1=self.now(), result=result))
            self.back_off()
        return value

    def call(self, model, key, op, action, **more):
        t0 = self.now()
        result, seen = _attempt(action)
        record = dict(model=model, keys=[key], op=op, t0=t0, t1=self.now(), result=result, **more)
        if isinstance(seen, (str, list)):
            record["seen"] = seen
        if self.is_resident:
            record["boot"] = self.mount.boot
        self.note(record)
        if not is_answered(record):
            self.back_off()
            if "value" in more:
                self.spoiled.add(key)
        return record

    # ---- ordinary files

    def read_and_write(self, key, change, flags):
        for i in range(self.rng.randint(1, 3)):
            if not self.choose_node():
                return
            fd, value = self.prepare(self.mount.kept_open, key, t.PLAIN | flags), self.unique()
            if fd is None:
                return
            if i == 0 and key not in self.spoiled and self.rng.random() < 0.7:
                self.call("contents", key, change, lambda: os.pwrite(fd, value.encode(), 0), value=value)
            else:
                self.call("contents", key, "read", lambda: _read(fd))

    def register(self):
        self.read_and_write(self.key("files/%s/register", FILE_PERIOD_S), "write", 0)

    def log(self):
        self.read_and_write(self.key("files/%s/log", FILE_PERIOD_S), "append", os.O_APPEND)

    def names(self):
        key = self.key("files/%s/names", FILE_PERIOD_S)
        # All clients use the same seed during a tick, so they often make the same call at the same time.
        common = random.Random(self.now() // TICK_NS)
        for rng in (common if self.rng.random() < 0.7 else self.rng, self.rng):
            changes = [] if key in self.spoiled else ["symlink", "symlink", "unlink", "rename", "rename"]
            if self.choose_node():
                self.use_name(key, rng.choice(["readlink", "list", *changes]), *rng.sample(NAMES, 2))
            # Any other call would bring the next node up to date before the listing.
            if not self.is_resident and self.choose_node():
                self.use_name(key, "list")

    def use_name(self, key, op, name=None, to=None):
        at, value = self.prepare(self.mount.kept_open, key, os.O_RDONLY | os.O_DIRECTORY), self.unique()
        if at is None:
            return None
        action, more = {
            "list": (lambda: _list(at), {}),
            "readlink": (lambda: os.readlink(name, dir_fd=at), {}),
            "symlink": (lambda: os.symlink(value, name, dir_fd=at), {"value": value}),
            "unlink": (lambda: os.unlink(name, dir_fd=at), {"value": None}),
            "rename": (lambda: os.rename(name, to, src_dir_fd=at, dst_dir_fd=at), {"value": None, "to": to}),
        }[op]
        return self.call("names", key, op, action, name=name, **more)

    def read_back(self, model, key):
        """Reads the current state of a key into the history. Returns whether all calls were answered."""
        if not self.choose_node():
            return False
        if model == "names":
            return all((record := self.use_name(key, *call)) and is_answered(record)
                       for call in [*(("readlink", name) for name in NAMES), ("list",)])
        fd = self.prepare(self.mount.kept_open, key, t.PLAIN)
        return fd is not None and is_answered(self.call(model, key, "read", lambda: _read(fd)))

    # ---- locks

    def hold(self, keys, name, kinds, seconds, *, limit=1, shared=False, waits=None, span=(), work=None):
        if not self.choose_node():
            return
        kind = self.rng.choice([kind for kind in kinds if kind != "excl" or self.is_resident])
        if waits is None:
            waits = kind != "excl" and self.is_resident and self.rng.random() < 0.3
        mode = "sh" if shared and kind != "excl" else "ex"
        r = dict(model="lock", keys=keys, op="hold", kind=kind, mode=mode, waits=waits, limit=limit,
                 mount=self.mount.number)
        if kind == "excl":
            r["t0"] = self.now()
            r["result"], fd = _attempt(self.mount.open, name, t.PLAIN | os.O_EXCL)
        else:
            fd = self.prepare(self.mount.open, name, t.PLAIN)
            if fd is None:
                return
            r["t0"] = self.now()
            r["result"], _ = _attempt(_lock, fd, kind, mode, waits, *span)
        r["t1"] = self.now()
        if r["result"] == "ok":
            self.keep(r, fd, seconds, work)
            self.release(r, fd, name)
        elif fd is not None:
            t.outcome(os.close, fd)
        r.setdefault("t2", self.now())
        self.note(r)
        if r["result"] not in ("ok", *REFUSALS) or "lost" in r or r.get("released", "ok") != "ok":
            self.back_off()

    def keep(self, r, fd, seconds, work):
        end = self.now() + seconds * SECOND
        while signal.sigtimedwait([LOSS_SIGNAL], 0):
            pass

        def ask_until_the_end():
            asked = self.now()
            r.update(token=t.token_of(fd), valid=asked, promised=asked)
            if self.is_resident:
                t.on_loss(fd, LOSS_SIGNAL)
            if work:
                work(fd)
            while True:
                asked = self.now()
                r.update(promised=max(r["promised"], asked + t.lease_of(fd) * 10**6), valid=asked)
                if asked >= end or self.is_over():
                    return
                time.sleep(min(0.05, (end - asked) / SECOND))
        result, _ = _attempt(ask_until_the_end)
        if result == "ok":
            return
        r["lost"] = result
        # A holder that does not poll would not notice that the daemon has died. Unless it got the loss signal, it would
        # rely on its lease until the end.
        if result != "ESTALE" and self.is_resident and "token" in r:
            # A frozen client can get a signal that nobody has sent: findings/python-sigtimedwait-pause.sh.
            got = signal.sigtimedwait([LOSS_SIGNAL], max(0, r["promised"] - self.now()) / SECOND)
            if not got or got.si_signo != LOSS_SIGNAL:
                r["relied"] = r["promised"]

    def release(self, r, fd, name):
        def unlink():
            os.unlink(name, dir_fd=self.mount.fd)
        r["release"] = self.rng.choice(["unlock", "unlock", "close"])
        # If a call in `work` has failed, back_off() has closed the mount.
        can_unlink = r["kind"] == "excl" and self.node in self.mounts
        if r["release"] == "close":
            r["released"], _ = _attempt(os.close, fd)
        else:
            r["released"], _ = _attempt(unlink) if can_unlink else _attempt(_lock, fd, r["kind"], "un")
        r["t2"] = self.now()
        if r["release"] == "unlock":
            t.outcome(os.close, fd)
        elif can_unlink and self.rng.random() < 0.5:
            # Many programs remove their lockfile after the close. That must not release another client's claim.
            t.outcome(unlink)

    def hold_shortly(self, pattern, kinds):
        key = self.key(pattern, LOCK_PERIOD_S)
        for _ in range(1 if self.is_resident else 2):
            self.hold([key], key, kinds, self.rng.random() * 0.01, shared=self.rng.random() < 0.3)

    def short_lock(self):
        self.hold_shortly("%s.unlimited/short", ["flock", "ofd", "posix", "excl"])

    def root_lock(self):
        """Many scripts remove the file that they lock. In the mount's root, that must not admit a second holder."""
        self.hold_shortly("%s.short", ["flock", "ofd", "posix"])
        if self.rng.random() < 0.3 and self.choose_node():
            t.outcome(os.unlink, self.key("%s.short", LOCK_PERIOD_S), dir_fd=self.mount.fd)

    def long_lock(self):
        key = self.key("%%s.long%d" % self.rng.randrange(2), 4 * LOCK_PERIOD_S)
        self.hold([key], key, ["flock", "ofd", "posix"], self.rng.random() * self.plan["long_s"], waits=True)

    def claim(self):
        key = self.key("%s.unlimited/claim", FILE_PERIOD_S)
        if self.rng.random() < 0.5:
            self.hold([key], key, ["excl"], self.rng.random() * 0.02)
        for _ in range(2):
            if self.choose_node():
                self.call("lock", key, "stat", lambda: os.stat(key, dir_fd=self.mount.fd))

    def directory_lock(self):
        lock = self.rng.choice(list(LIMITS))
        key = self.key("%s." + lock, LOCK_PERIOD_S)
        if self.rng.random() < 0.6:
            self.hold([key], "%s/%s" % (key, self.unique()), ["flock", "posix", "excl"],
                      self.rng.random() * 0.03, limit=LIMITS[lock])
        if self.choose_node():
            self.call("lock", key, "holders", lambda: self.mount.holders(key))

    def byte_range(self):
        """Locks a byte range. The checker treats each byte as a separate lock."""
        name = self.key("files/%s/bytes", LOCK_PERIOD_S)
        start, length = self.rng.randrange(2), self.rng.randint(1, 2)
        self.hold(["%s@%d" % (name, byte) for byte in range(start, start + length)], name, ["ofd", "posix"],
                  self.rng.random() * 0.02, shared=self.rng.random() < 0.3, span=(start, length))

    def counter(self):
        """Reads and then writes a file under a lock, without checking in between that the lock is still held."""
        kind = self.rng.choice(["flock", "ofd"])
        key = self.key("files/%s/counter." + kind, LOCK_PERIOD_S)
        pause_s = self.rng.random() * (1.6 * self.plan["long_s"] if self.rng.random() < 0.02 else 0.02)

        def update(fd):
            old, value = self.call("contents", key, "read", lambda: _read(fd)).get("seen"), self.unique()
            time.sleep(pause_s)
            if old is not None:
                self.call("contents", key, "swap", lambda: os.pwrite(fd, value.encode(), 0), value=value, old=old)
        self.hold([key], key, [kind], 0, work=update)

    # ---- lockfiles

    def on_lockfile(self, key, op, action):
        """Makes and records a call on a lockfile. Returns whether it succeeded."""
        self.lockfile_keys.add(key)
        return self.choose_node() and self.call("lockfile", key, op, action, holder=self.number)["result"] == "ok"

    def remove_lockfile(self, key):
        """Removes the client's lockfile. This cannot remove another node's, since each has a PID or a unique name."""
        self.on_lockfile(key, "release", lambda: os.unlink(key, dir_fd=self.mount.fd))

    def keep_lockfile(self, in_root=False):
        """Creates one lockfile per boot, or checks that it still exists. The client keeps it until its node leaves."""
        key = ("%s.%s.pid" if in_root else "files/%s/%s.pid") % (self.plan["name"], self.mount.boot)
        if key in self.kept:
            self.on_lockfile(key, "stat", lambda: os.lstat(key, dir_fd=self.mount.fd))
        elif self.on_lockfile(key, "take", lambda: self.mount.use(key, t.CLAIM, lambda fd: None)):
            self.kept.add(key)

    def lockfiles(self):
        if not self.choose_node():
            return
        # A write that is answered proves that the leader has heard from this machine.
        pulse = "files/%s/pulse%d" % (self.plan["name"], self.number)
        self.call("lockfile", pulse, "pulse", lambda: os.pwrite(self.mount.kept_open(pulse, t.PLAIN), b"x", 0))
        if not self.choose_node() or (is_leaving := self.prepare(self.mount.is_leaving)) is None:
            return
        if is_leaving:
            if self.now() > self.stays_until:
                for key in sorted(self.lockfile_keys):
                    self.remove_lockfile(key)
            return
        self.stays_until = self.now() + LINGER_S * SECOND
        self.keep_lockfile()
        key = self.key("%s.short", LOCK_PERIOD_S) + ".lock"
        if self.on_lockfile(key, "take", lambda: os.symlink(str(os.getpid()), key, dir_fd=self.mount.fd)):
            time.sleep(self.rng.random() * 0.1)
        self.remove_lockfile(key)

    # ---- manual claims

    def on_manual(self, key, op, holder, action, **more):
        """Makes and records a call on a manual claim. Returns whether it succeeded."""
        return self.choose_node() and self.call("manual", key, op, lambda: self.mount.use(key, t.PLAIN, action),
                                                holder=holder, **more)["result"] == "ok"

    def take_by_hand(self, key, holder, ms):
        def take(fd):
            _lock(fd, "flock", "ex")
            t.keep(fd, holder.encode(), b"test", ms)
        return self.on_manual(key, "take", holder, take, ms=ms)

    def keep_by_hand(self):
        """Takes a manual claim without a time limit. It must survive all faults, even the loss of this machine."""
        key = "%s.kept%d" % (self.plan["name"], self.number)
        if key not in self.kept and self.take_by_hand(key, self.unique(), 0):
            self.kept.add(key)

    def by_hand(self):
        self.keep_by_hand()
        key, holder = self.key("%s.manual", LOCK_PERIOD_S), self.unique()
        if self.take_by_hand(key, holder, self.rng.choice([200, 1000, 3000])) and self.rng.random() < 0.6:
            time.sleep(self.rng.random() * 0.3)
            self.on_manual(key, "release", holder, lambda fd: t.give_back(fd, holder.encode()))

    # ---- jobs

    def job(self):
        """Runs a periodic job, with one key per period. Some runs fail, and some release the lock without a result."""
        name, status = self.key("%s.job", LOCK_PERIOD_S), self.rng.choice([0, 0, 1, 1, None])

        def end(fd):
            fcntl.ioctl(fd, t.IOC_END_RUN, struct.pack("I", status))
            # The ioctl does not wait for its commit. This write does, and is committed after it (rule C6).
            os.pwrite(fd, b"x", 0)

        def run(fd):
            due = int(time.time())
            begin = due - due % JOB_PERIOD_S
            key = "%s@%d" % (name, begin)
            asked = struct.pack("qqqII16s64s", due, begin, begin + JOB_PERIOD_S, ATTEMPTS, 0,
                                b"%ds" % JOB_PERIOD_S, b"UTC")
            begun = self.call("job", key, "begin", lambda: fcntl.ioctl(fd, t.IOC_BEGIN_RUN, asked))
            if begun["result"] == "ok" and status is not None:
                time.sleep(self.rng.random() * 0.1)
                self.call("job", key, "end", lambda: end(fd), status=status)
        self.hold([name], name, ["flock"], 0, work=run)

    # ---- backups

    def mark(self):
        for name in ("first", "last"):
            key, value = "files/%s/%s" % (self.plan["name"], name), self.unique()
            if self.choose_node() and (fd := self.prepare(self.mount.kept_open, key, t.PLAIN | os.O_APPEND)):
                self.call("contents", key, "append", lambda: os.write(fd, value.encode()), value=value)

    def backup(self):
        """Reads a backup. Midway between the files `first` and `last`, appends to both of them."""
        def read(fd):
            text, is_marked = b"", False
            while len(text) < BACKUP_MAX_BYTES and (piece := os.read(fd, 65536 if is_marked else 4096)):
                text += piece
                if not is_marked and b"/padding " in text:
                    self.mark()
                    is_marked = True
            return text.decode()

        def catch_up_and_read():
            # As in `lockfs backup`, reading `jobs` brings the node up to date.
            if self.mount.use(".lockfs/jobs", os.O_RDONLY, lambda fd: os.read(fd, 64)).startswith(b'{"kind":"stale"'):
                raise OSError(errno.ETIMEDOUT, "no majority")
            return self.mount.use(".lockfs/backup", os.O_RDONLY, read)
        if not self.choose_node():
            return
        t0, node = self.now(), self.node
        result, text = _attempt(catch_up_and_read)
        record, self.node = dict(model="backup", keys=[], op="backup", t0=t0, t1=self.now(), result=result), node
        if result != "ok":
            self.note(record)
            self.back_off()
        elif len(text) < BACKUP_MAX_BYTES:
            self.note(record | backups.summary(text))
            t.put(self.plan["directory"] + "/backup", text, t.PLAIN | os.O_TRUNC)
        time.sleep(self.rng.random() * min(1, self.plan["long_s"]))


def run_client(number, paths, plan, work):
    signal.pthread_sigmask(signal.SIG_BLOCK, [LOSS_SIGNAL])
    client = Client(number, paths, plan)
    # Removing a member waits until its lockfiles are gone, so their clients keep running after the round's end.
    is_over = client.is_stopped if work == "lockfiles" else client.is_over
    while not is_over():
        getattr(client, work)()
        ticks = client.rng.choice((1, 1, 2, 3))
        time.sleep((ticks * TICK_NS - client.now() % TICK_NS) / SECOND)
    client.close()


def read_back(number, paths, plan, keys):
    """Reads all keys after the faults, so that the checker can detect lost changes. Returns the keys left unread."""
    client = Client(number, paths, plan)
    unread = next((keys[i:] for i, key in enumerate(keys)
                   if not t.comes_true(lambda key=key: client.read_back(*key), 60)), [])
    client.close()
    return unread


def take_and_keep(number, paths, plan, in_root):
    """Takes a lockfile and a manual claim, and releases neither."""
    client = Client(number, paths, plan)
    if client.choose_node():
        client.keep_lockfile(in_root)
        client.keep_by_hand()
    client.close()


t.AGENT_CALLS.update(run_client=run_client, take_and_keep=take_and_keep, read_back=read_back)
