"""
Clients that use the mounts by system calls alone, and write a line of JSON for each call.

Each record has the `model` and the `keys` that it is judged by, its `op`, its `result` ("ok" or the
name of an errno), and the times `t0` before the call and `t1` after it. The record of a hold covers
a lock from the request to the release, and has in addition, if the lock was granted:
  token     the token of the claim
  valid     after this time the node has still said that the claim is valid
  promised  the end of the longest lease that the node has promised
  lost      the errno with which the node has stopped saying so
  relied    until this time the client has relied on the promise, since nobody told it of the loss
  release   how the client has given the lock up, with the result in `released`, at the time `t2`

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

# Clients wake at the same instants, so that few calls make many races.
TICK_NS = SECOND // 8
# New keys are used so often, which keeps each search short.
FILE_PERIOD_S, LOCK_PERIOD_S = 3, 15
LIMITS = {"one": 1, "two": 2}
LOSS_SIGNAL = signal.SIGUSR2
JOB_PERIOD_S = 2
# A client keeps its lockfiles for so long after it has seen that its machine is to leave.
LINGER_S = 2
# A larger backup has the ballast of full disks, and is abandoned.
BACKUP_MAX_BYTES = 4 << 20

FILE_WORK = ("register", "log", "names")
LOCK_WORK = ("short_lock", "root_lock", "claim", "directory_lock", "byte_range", "counter", "long_lock")
LASTING_WORK = ("lockfiles", "by_hand", "job", "backup")
# A client that goes from node to node has neither a PID nor a machine, which these need.
RESIDENT_WORK = ("claim", "long_lock", "lockfiles", "by_hand")
ROAMING_WORK = ("backup",)

_FLOCK = {"ex": t.EXCLUSIVE, "sh": t.SHARED, "un": t.UNLOCK}
_FCNTL = {"ex": fcntl.F_WRLCK, "sh": fcntl.F_RDLCK, "un": fcntl.F_UNLCK}
_COMMANDS = {"ofd": (fcntl.F_OFD_SETLK, fcntl.F_OFD_SETLKW), "posix": (fcntl.F_SETLK, fcntl.F_SETLKW)}
_libc = ctypes.CDLL(None, use_errno=True)


def clock():
    """Returns a clock that nobody slews, and that shows the same in all time namespaces."""
    offsets = t.outcome(t.cat, "/proc/self/timens_offsets").split()
    ahead = int(offsets[1]) * SECOND if offsets[0] == "monotonic" else 0
    return lambda: time.clock_gettime_ns(time.CLOCK_MONOTONIC_RAW) - ahead


def _directories(name, seconds):
    """What must exist before a round of this length begins: paths, and the limits of the locks."""
    made = {"files/" + name: None, name + ".unlimited": "unlimited"}
    for period in range(int(seconds) // FILE_PERIOD_S + 1):
        made["files/%s/names.%d" % (name, period)] = None
    for period in range(int(seconds) // LOCK_PERIOD_S + 1):
        made.update({"%s.%s.%d" % (name, lock, period): limit for lock, limit in LIMITS.items()})
    return made


def preparation(name, seconds):
    """The script that prepares a round. The padding makes a backup take several reads from `first` to `last`."""
    made = _directories(name, seconds)
    return ("for d in %s; do test -d $d || mkdir $d; done; " % " ".join(made) +
            "".join("echo %s >|%s/.limit; " % (limit, path) for path, limit in made.items() if limit) +
            "cd files/%s; touch first; head -c 32768 /dev/zero >|padding; touch last" % name)


def note_of_operator(directory, op, t0, **more):
    """Adds to the history what the test itself has done or seen since `t0`, and returns that record."""
    record = dict(model="operator", keys=[], op=op, t0=t0, t1=clock()(), result="ok") | more
    with open(directory + "/client0.jsonl", "a") as journal:
        journal.write(json.dumps(record) + "\n")
    return record


def _attempt(action, *args):
    """("ok", what the action returned), or (the name of an errno, None)."""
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
    """One getdents64(2), since a listing that takes several calls is not of one moment."""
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
    """A mount that is held open, so that no call reaches what lies below it or comes after it."""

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
        """The lookup of an open(2) before each call would hide a stale read."""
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
    """
    `paths` has the mount point of each node that it uses. A client with several nodes goes from one
    to another, so that real time orders calls on different nodes within microseconds.
    """

    def __init__(self, number, paths, plan):
        self.number, self.paths, self.plan = number, paths, plan
        self.rng = random.Random("%s.%s.%d" % (plan["seed"], plan["name"], number))
        self.journal = open("%s/client%d.jsonl" % (plan["directory"], number), "w", buffering=1)
        self.now = clock()
        self.is_resident = len(paths) == 1
        self.mounts, self.avoided_until, self.count = {}, {}, 0
        self.node = self.mount = None
        # Each change without an answer doubles the search, so a client makes one for each key.
        self.spoiled = set()
        # What the client has taken to keep it, and all lockfiles that it has ever asked for.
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
        """Returns whether there is a node to use."""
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
        """A call that no model knows. Returns None if it fails."""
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
        # This generator is the same for all clients, which therefore often make one call at once.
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
        """Returns whether the calls were answered."""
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
        # A holder that did not ask again would know nothing of a daemon that has died.
        if result != "ESTALE" and self.is_resident and "token" in r:
            # A frozen client can get a signal that nobody has sent: findings/python-sigtimedwait-pause.sh.
            got = signal.sigtimedwait([LOSS_SIGNAL], max(0, r["promised"] - self.now()) / SECOND)
            if not got or got.si_signo != LOSS_SIGNAL:
                r["relied"] = r["promised"]

    def release(self, r, fd, name):
        def unlink():
            os.unlink(name, dir_fd=self.mount.fd)
        r["release"] = self.rng.choice(["unlock", "unlock", "close"])
        # A failed call of the work has closed the mount.
        can_unlink = r["kind"] == "excl" and self.node in self.mounts
        if r["release"] == "close":
            r["released"], _ = _attempt(os.close, fd)
        else:
            r["released"], _ = _attempt(unlink) if can_unlink else _attempt(_lock, fd, r["kind"], "un")
        r["t2"] = self.now()
        if r["release"] == "unlock":
            t.outcome(os.close, fd)
        elif can_unlink and self.rng.random() < 0.5:
            # Many programs remove their lockfile after the close. That must end no other claim.
            t.outcome(unlink)

    def hold_shortly(self, pattern, kinds):
        key = self.key(pattern, LOCK_PERIOD_S)
        for _ in range(1 if self.is_resident else 2):
            self.hold([key], key, kinds, self.rng.random() * 0.01, shared=self.rng.random() < 0.3)

    def short_lock(self):
        self.hold_shortly("%s.unlimited/short", ["flock", "ofd", "posix", "excl"])

    def root_lock(self):
        """Many scripts remove the file that they lock. In the root that must let no second holder in."""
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
        """Each byte is a key."""
        name = self.key("files/%s/bytes", LOCK_PERIOD_S)
        start, length = self.rng.randrange(2), self.rng.randint(1, 2)
        self.hold(["%s@%d" % (name, byte) for byte in range(start, start + length)], name, ["ofd", "posix"],
                  self.rng.random() * 0.02, shared=self.rng.random() < 0.3, span=(start, length))

    def counter(self):
        """Reads and writes under a lock, and does not ask in between whether it still has it."""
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
        """Returns whether the call has succeeded."""
        self.lockfile_keys.add(key)
        return self.choose_node() and self.call("lockfile", key, op, action, holder=self.number)["result"] == "ok"

    def remove_lockfile(self, key):
        """The lockfile has a PID or a unique name, so this never removes that of another node."""
        self.on_lockfile(key, "release", lambda: os.unlink(key, dir_fd=self.mount.fd))

    def keep_lockfile(self, in_root=False):
        """Each boot of a machine makes one lockfile, which it removes only to leave the cluster."""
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

    # ---- locks by hand

    def on_manual(self, key, op, holder, action, **more):
        """Returns whether the call has succeeded."""
        return self.choose_node() and self.call("manual", key, op, lambda: self.mount.use(key, t.PLAIN, action),
                                                holder=holder, **more)["result"] == "ok"

    def take_by_hand(self, key, holder, ms):
        def take(fd):
            _lock(fd, "flock", "ex")
            t.keep(fd, holder.encode(), b"test", ms)
        return self.on_manual(key, "take", holder, take, ms=ms)

    def keep_by_hand(self):
        """This lock has no time, so it outlasts all faults and its machine."""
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
        """Each period is a key. Some runs fail, and some end only with their claim."""
        name, status = self.key("%s.job", LOCK_PERIOD_S), self.rng.choice([0, 0, 1, 1, None])

        def end(fd):
            fcntl.ioctl(fd, t.IOC_END_RUN, struct.pack("I", status))
            # The end is not waited for, but it is committed before a later write (rule C6).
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
        """Reads a backup, and changes two files when it is between them."""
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
    # The removal of a member waits for its lockfiles, also after the time of the round.
    is_over = client.is_stopped if work == "lockfiles" else client.is_over
    while not is_over():
        getattr(client, work)()
        ticks = client.rng.choice((1, 1, 2, 3))
        time.sleep((ticks * TICK_NS - client.now() % TICK_NS) / SECOND)
    client.close()


def read_back(number, paths, plan, keys):
    """After the faults, all that was acknowledged must still be there. Returns the unread keys."""
    client = Client(number, paths, plan)
    unread = next((keys[i:] for i, key in enumerate(keys)
                   if not t.comes_true(lambda key=key: client.read_back(*key), 60)), [])
    client.close()
    return unread


def take_and_keep(number, paths, plan, in_root):
    """Takes a lockfile and a lock by hand."""
    client = Client(number, paths, plan)
    if client.choose_node():
        client.keep_lockfile(in_root)
        client.keep_by_hand()
    client.close()


t.AGENT_CALLS.update(run_client=run_client, take_and_keep=take_and_keep, read_back=read_back)
