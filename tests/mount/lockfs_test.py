"""Shared code of the tests on a real mount: TAP output, nodes and agents.

A node is a lockfsd with its own mount point and data directory. An agent is a process that makes system calls
on behalf of the test, so that one test can act as several programs and users.

main() runs the test in new PID and mount namespaces, so a daemon can see every process of the test, and no
others. PID 1 in that namespace is called the janitor. It kills the remaining processes and removes the test's
files afterwards, even if the test crashes or hangs.

Environment variables: LOCKFSD is the daemon (default: build/gcc/lockfsd), and BUILD is the directory with the
other programs. OLD starts clusters with large counters, as if they had run for years (see tests/README.md).
SLOW multiplies all timeouts. FULL=1 selects the long versions of the tests.
"""

import ctypes
import errno
import fcntl
import functools
import glob
import ipaddress
import math
import os
import pickle
import pwd
import re
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import traceback

REPOSITORY = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
LOCKFSD = os.path.abspath(os.environ.get("LOCKFSD", REPOSITORY + "/build/gcc/lockfsd"))
BUILD = os.path.abspath(os.environ.get("BUILD", os.path.dirname(LOCKFSD)))

EXCLUSIVE, SHARED, UNLOCK, NONBLOCK = fcntl.LOCK_EX, fcntl.LOCK_SH, fcntl.LOCK_UN, fcntl.LOCK_NB
CLAIM = os.O_CREAT | os.O_EXCL | os.O_WRONLY
PLAIN = os.O_CREAT | os.O_RDWR

# The name of the lock that Node.make_unlimited() creates.
UNLIMITED = "unlimited"

# These must match fs/lockfs.h.
IOC_TOKEN = 2 << 30 | 8 << 16 | ord("L") << 8 | 1
IOC_LEASE = 2 << 30 | 8 << 16 | ord("L") << 8 | 2
IOC_ON_LOSS = 1 << 30 | 4 << 16 | ord("L") << 8 | 3
IOC_FORCE = 1 << 30 | 8 << 16 | ord("L") << 8 | 4
IOC_LABEL = 1 << 30 | 320 << 16 | ord("L") << 8 | 7
IOC_BEGIN_RUN = 1 << 30 | 112 << 16 | ord("L") << 8 | 8
IOC_END_RUN = 1 << 30 | 4 << 16 | ord("L") << 8 | 9
IOC_KEEP = 3 << 30 | 400 << 16 | ord("L") << 8 | 10
IOC_GIVE_BACK = 3 << 30 | 400 << 16 | ord("L") << 8 | 11
LOCKFILE = 1 << 63

# tests/lib/run_test kills a test after this many seconds.
TIMEOUT_S = int(os.environ.get("TEST_TIMEOUT", 600))

# Whether to run the long versions of the tests, which are too slow to run for every change.
FULL = bool(os.environ.get("FULL"))

# The filesystem type that mounts() reports for the guard, which covers the mount point while no daemon runs.
GUARD = "fuse"

EXIT_USAGE = 64
EXIT_REFUSED = 69
EXIT_FAILED = 70
EXIT_REMOVED = 78

# The simulated age of new clusters, as defined in tests/lib/old_age.h. With 0 they are not aged.
_old = 0

CLONE_NEWTIME, CLONE_NEWNS, CLONE_NEWPID = 0x00000080, 0x00020000, 0x20000000
PR_SET_PDEATHSIG = 1


def without_fencing(reason):
    """
    A decorator that turns fencing off while a test function runs. The function's first argument must be a
    running node or cluster.
    """
    def decorate(part):
        @functools.wraps(part)
        def unfenced_part(where, *args):
            note("fencing is off in %s(): %s" % (part.__name__, reason))
            where.set_fence("off")
            result = part(where, *args)
            where.set_fence("on")
            return result
        return unfenced_part
    return decorate


def unfenced(reason):
    """Returns the options that create a cluster with fencing off, and prints the reason."""
    note("fencing is off: " + reason)
    return ["--fence", "off"]


def unsupervised(reason):
    """Returns the options that run a daemon without a supervisor, and prints the reason."""
    note("there is no supervisor: " + reason)
    return ["--alone"]


def _sanitized():
    with open(LOCKFSD, "rb") as file:
        return b"__asan_init" in file.read()


# ---- TAP

_count = 0
_failed = 0


def _call_sites():
    """Returns the call stack of the current check, innermost first, without the frames of this module."""
    return ["%s:%d, in %s()" % (os.path.relpath(frame.filename, REPOSITORY), frame.lineno, frame.name)
            for frame in reversed(traceback.extract_stack())
            if frame.filename != __file__ and frame.name != "<module>"]


def _is_errno_name(value):
    return isinstance(value, str) and value.startswith("E") and value in vars(errno)


def _refuse_errno_name(condition):
    """Rejects an errno name as a condition. outcome() returns one for a failed call, and it would count as true."""
    if _is_errno_name(condition):
        raise TypeError("the condition is the error %s, which is neither true nor false" % condition)


def ok(condition, name):
    """
    Reports one check, and returns whether it passed. A failure is read without the checks around it, so
    `name` should be a complete statement. The call stack is printed below a failure.
    """
    global _count, _failed
    _refuse_errno_name(condition)
    _count += 1
    if not condition:
        _failed += 1
    name = name.replace("#", "").replace("\n", " ")
    print("%sok %d - %s" % ("" if condition else "not ", _count, name), flush=True)
    if not condition:
        for depth, site in enumerate(_call_sites()):
            note(("called from " if depth else "failed at ") + site)
    return bool(condition)


def has_linux(major, minor):
    """Whether the kernel has at least this version."""
    return [int(number) for number in os.uname().release.replace("-", ".").split(".")[:2]] >= [major, minor]


def skip(reason):
    """Reports a skipped check. With CI=true, a skip counts as a failure."""
    global _count
    _count += 1
    print("ok %d # SKIP %s" % (_count, reason), flush=True)


def same(got, wanted, name):
    if not ok(got == wanted, name):
        note("got:    %r" % (got,))
        note("wanted: %r" % (wanted,))
    return got == wanted


def note(text):
    for line in str(text).splitlines():
        print("# " + line, flush=True)


# These errnos have two names. Tests use the one that the manual uses.
_ALIASES = {errno.EOPNOTSUPP: "EOPNOTSUPP", errno.EDEADLK: "EDEADLK"}


def outcome(call, *args, **named):
    """Returns the result of a call, or the name of its errno if it fails."""
    try:
        return call(*args, **named)
    except OSError as error:
        return _ALIASES.get(error.errno, errno.errorcode[error.errno])


def eventually(call, *args, timeout_s=30):
    """Repeats a call until it succeeds, and returns its result. Raises WaitTimeout at the timeout."""
    last = None

    def succeeds():
        nonlocal last
        last = outcome(call, *args)
        return not _is_errno_name(last)
    if not comes_true(succeeds, timeout_s):
        raise WaitTimeout("the call still fails with " + last)
    return last


def fails(errnos, name, call, *args, **named):
    """
    Checks that the call fails with one of `errnos`, which is a name or a tuple of names. `name` describes the
    call.
    """
    errnos = (errnos,) if isinstance(errnos, str) else errnos
    got = outcome(call, *args, **named)
    if not ok(got in errnos, "%s: must fail with %s" % (name, " or ".join(errnos))):
        note("got: %r" % (got,))


class WaitTimeout(Exception):
    """A wait has timed out. TimeoutError would not do, because it is an OSError and outcome() would catch it."""


def comes_true(condition, timeout_s=30):
    """
    Polls condition() until it is true or the timeout expires, and returns its last value. Use this if you
    check the result or expect a timeout. Otherwise use wait_until().
    """
    end = time.monotonic() + timeout_s * SLOW
    while True:
        value = condition()
        _refuse_errno_name(value)
        if value or time.monotonic() > end:
            return value
        time.sleep(0.01 * SLOW)


def wait_until(condition, timeout_s=30):
    """Polls condition() until it is true, and returns that value. Raises WaitTimeout at the timeout."""
    value = comes_true(condition, timeout_s)
    if not value:
        raise WaitTimeout("the condition is still %r after %g seconds" % (value, timeout_s * SLOW))
    return value


# ---- programs

with open(REPOSITORY + "/tests/lib/crash_patterns") as _file:
    _CRASH = re.compile("|".join(_file.read().splitlines()))


def _report_crash(source, text):
    """Copies the first crash report in the text to stderr, where run_test looks for it."""
    found = _CRASH.search(text)
    if found:
        lines = text[text.rfind("\n", 0, found.start()) + 1:].splitlines()
        print("%s: %s" % (source, "\n".join(lines[:40])), file=sys.stderr, flush=True)


def report_fatal_signal(source, returncode):
    """Reports a crash that shows only in the exit status. A program without a supervisor may print nothing."""
    if returncode is not None and returncode < 0:
        _report_crash(source, "the process has died (%s)" % signal.strsignal(-returncode))


def run(argv, timeout_s=60, **named):
    """Runs a program and captures its output. At the timeout the program is killed, and `returncode` is None."""
    named.setdefault("stdin", subprocess.DEVNULL)
    named.setdefault("stdout", subprocess.PIPE)
    named.setdefault("stderr", subprocess.PIPE)
    process = subprocess.Popen(argv, text=True, errors="replace", **named)
    try:
        out, err = process.communicate(timeout=timeout_s * SLOW)
        code = process.returncode
    except subprocess.TimeoutExpired:
        process.kill()
        out, err = process.communicate()
        code = None
    _report_crash(argv[0], (out or "") + (err or ""))
    if os.path.basename(argv[0]).startswith("lockfs"):
        report_fatal_signal(argv[0], code)
    return subprocess.CompletedProcess(argv, code, out, err)


def shell(script, program="bash", timeout_s=60, **variables):
    return run([program, "-c", script], timeout_s, env=dict(os.environ, **variables))


def helper(name):
    """Returns the path of the program that is built from tests/mount/helpers/NAME.c."""
    return "%s/tests/mount/helpers/%s" % (BUILD, name)


def zone_at_noon():
    """Returns a value of TZ in which it is about noon now, so that midnight cannot pass during the test."""
    return "NOON%d" % (time.gmtime().tm_hour - 12)


def preload(name):
    """Returns the environment variables that preload the library built from tests/mount/preload/NAME.c."""
    library = "%s/tests/mount/preload/%s.so" % (BUILD, name)
    if not os.path.exists(library):
        raise FileNotFoundError(library)
    options = os.environ.get("ASAN_OPTIONS", "")
    return {"LD_PRELOAD": library, "ASAN_OPTIONS": options + ":verify_asan_link_order=0"}


def _unescape(text):
    """Decodes the octal escapes that mountinfo uses for spaces, newlines and backslashes."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), text)


def _mount_lines(path):
    """Returns (device number, filesystem type) for each mount on `path`, the topmost last."""
    found = []
    with open("/proc/self/mountinfo") as file:
        for line in file:
            fields, _, rest = line.partition(" - ")
            words = fields.split()
            if _unescape(words[4]) == path:
                found.append((os.makedev(*map(int, words[2].split(":"))), rest.split()[0]))
    return found


def mounts(path):
    """Returns the filesystem type of each mount on `path`, the topmost last."""
    return [kind for _, kind in _mount_lines(path)]


def cat(path):
    """Reads to the end as cat(1) does, whatever size stat(2) reports."""
    fd = os.open(path, os.O_RDONLY)
    try:
        parts = []
        while True:
            part = os.read(fd, 65536)
            if not part:
                return b"".join(parts).decode(errors="replace")
            parts.append(part)
    finally:
        os.close(fd)


def put(path, text, flags=os.O_WRONLY | os.O_TRUNC):
    fd = os.open(path, flags)
    try:
        return os.write(fd, text.encode())
    finally:
        os.close(fd)


def user_name(uid):
    return pwd.getpwuid(uid).pw_name


class Row:
    """A line of `holders` or `waiters`; `marks` are the words after the fixed columns."""

    def __init__(self, line):
        self.line = line
        (self.token, self.mode, self.node, self.pid, self.user, self.seconds, self.file,
         self.command, *self.marks) = line.split()
        self.pid = 0 if self.pid == "-" else int(self.pid)


def rows(path):
    return [Row(line) for line in cat(path).splitlines()]


def pids(path):
    return [row.pid for row in rows(path)]


def status(node):
    """Returns the node's `.lockfs/status` as a dictionary."""
    lines = cat(node.path(".lockfs", "status")).splitlines()
    return dict(line.split(None, 1) for line in lines if " " in line)


# ---- simulated age


def is_old():
    return _old != 0


def code_and_output(argv):
    result = run(argv)
    return result.returncode, result.stdout + result.stderr


def make_old_argv(argv, age=None):
    return [BUILD + "/tests/mount/make_old", str(age or _old), *argv[1:]]


def make_old(argv, age=None):
    """
    Prepares the data directory of the daemon that `argv` will start, so that its cluster begins with large
    counters.
    """
    result = run(make_old_argv(argv, age))
    if result.returncode != 0:
        raise RuntimeError(result.stderr)


def old_uptime(passes_s):
    """
    Returns the seconds to add to the clocks so that the uptime passes 2^32 ms in `passes_s` seconds,
    or 0 if the clusters of this test are not old.
    """
    return int((1 << 32) / 1000 - time.clock_gettime(time.CLOCK_BOOTTIME)) + passes_s if _old else 0


def enter_uptime(ahead_s):
    """Puts this single-threaded process and its children into a time namespace that is `ahead_s` ahead."""
    if not ahead_s:
        return
    check_libc(_libc.unshare(CLONE_NEWTIME))
    with open("/proc/self/timens_offsets", "w") as file:
        file.write("monotonic %d 0\nboottime %d 0\n" % (ahead_s, ahead_s))
    fd = os.open("/proc/self/ns/time_for_children", os.O_RDONLY | os.O_CLOEXEC)
    check_libc(_libc.setns(fd, CLONE_NEWTIME))
    os.close(fd)


def check_libc(result):
    """Raises OSError if a call of the C library has failed."""
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


# ---- nodes

_nodes = []
_daemons = []
_base = None
_test_pid = None


def base():
    """Returns the test's temporary directory. It is on a disk, and every user may enter it."""
    return _base


def own_address():
    """Returns a loopback address that no other running test uses, so that tests do not compete for ports."""
    return str(ipaddress.ip_address(0x7f010000 + os.getpid()))


class Node:
    """A daemon with the default settings, which include fencing. `process` is its supervisor."""

    # A test that needs a daemon without a supervisor sets this to unsupervised(reason).
    alone = []

    def __init__(self, *options, data=None, mount=None, environment=None):
        name = "node%d" % (len(_nodes) + 1)
        self.mount = mount or "%s/%s.mnt" % (_base, name)
        self.data = data or "%s/%s.data" % (_base, name)
        self.log_path = "%s/%s.log" % (_base, name)
        self.options = list(options)
        self.environment = environment or {}
        self.process = None
        self.is_new = not data
        self.is_finished = False
        self.ahead_s = old_uptime(3)
        os.makedirs(self.mount, exist_ok=True)
        os.makedirs(self.data, exist_ok=True)
        _nodes.append(self)

    def path(self, *names):
        return os.path.join(self.mount, *names)

    def cat(self, *names):
        return cat(self.path(*names))

    def put(self, text, *names):
        return put(self.path(*names), text)

    def set_fence(self, value):
        eventually(self.put, "fence %s\n" % value, ".lockfs", "settings")

    def unlimited(self, *names):
        return self.path(UNLIMITED, *names)

    def make_unlimited(self):
        """Creates the lock UNLIMITED if it does not exist. Each file name in it is an independent lock."""
        make_unlimited(self.unlimited())
        return self

    def log(self):
        if not os.path.exists(self.log_path):
            return ""
        with open(self.log_path, errors="replace") as file:
            return file.read()

    def wait_for_log(self, text, timeout_s=60):
        """
        Waits until the log contains the text, or raises WaitTimeout. A message can lag behind the call that
        caused it.
        """
        if not comes_true(lambda: text in self.log(), timeout_s):
            raise WaitTimeout("%s does not say %r" % (os.path.basename(self.log_path), text))
        return True

    def argv(self, *options):
        return [LOCKFSD, "-f", *self.alone, "--data", self.data, *self.options, *options, self.mount]

    def spawn(self, *options):
        """Starts the daemon without waiting for its mount."""
        if _old and self.is_new and "--join" not in self.argv(*options):
            make_old(self.argv(*options))
        self.is_new = False
        with open(self.log_path, "a") as log:
            self.process = subprocess.Popen(self.argv(*options), stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log,
                                            env=dict(os.environ, **self.environment),
                                            preexec_fn=lambda: enter_uptime(self.ahead_s))
        _daemons.append(self.process)

    def member_argv(self, *words):
        return [BUILD + "/lockfs", "member", "--mount", self.mount, *words]

    def member(self, *words):
        """Runs `lockfs member`. Returns its exit code and its output."""
        return code_and_output(self.member_argv(*words))

    def new_join_token(self, *words):
        """Runs `lockfs member` with these arguments, by default `add`, and returns the join token that it prints."""
        code, output = self.member(*(words or ["add"]), "--print-only")
        if code != 0:
            raise RuntimeError(output)
        return output.splitlines()[0]  # a warning may follow

    def is_up(self):
        lines = _mount_lines(self.mount)
        if not lines or not lines[-1][1].startswith("fuse."):
            return False
        # For a daemon that has died the kernel may still answer stat(2), but not statfs(2).
        if isinstance(outcome(os.statvfs, self.mount), str):
            return False
        # A dead mount may have been unmounted since mountinfo was read, so compare the device numbers.
        return outcome(lambda: os.stat(self.mount).st_dev) == lines[-1][0]

    def start(self, *options):
        self.spawn(*options)
        comes_true(lambda: self.is_up() or self.process.poll() is not None, 60)
        if self.process.poll() is not None:
            raise RuntimeError("lockfsd ended with %r at its start" % self.process.returncode)
        if not self.is_up():
            raise RuntimeError("lockfsd did not mount in time")
        return self

    def wait(self, timeout_s=60):
        """Returns the daemon's exit code, or None if it does not end in time."""
        try:
            return self.process.wait(timeout_s * SLOW)
        except subprocess.TimeoutExpired:
            return None

    def stop(self):
        """Sends SIGTERM, waits for the end of the drain, and returns the exit code."""
        self.process.terminate()
        return self.wait()

    def begin_drain(self):
        """Sends SIGTERM, and waits until the daemon is draining, which means that it refuses new claims."""
        self.process.terminate()
        if not comes_true(lambda: "\nstate draining\n" in self.cat(".lockfs", "status")):
            raise RuntimeError("lockfsd does not drain")

    def worker_pid(self):
        return int(cat(os.path.join(self.data, "lock")))

    def pause(self):
        """Suspends the worker until resume(). The supervisor is suspended too, or it would replace the worker."""
        suspend(self.process.pid)
        suspend(self.worker_pid())

    def resume(self):
        os.kill(self.worker_pid(), signal.SIGCONT)
        os.kill(self.process.pid, signal.SIGCONT)

    def kill(self, spares_fencer=False):
        """
        Kills the supervisor, the worker and, unless `spares_fencer` is set, the fencer. No new worker takes
        over. Without a fencer, the holders keep running until the next daemon starts.
        """
        def children(pid):
            return [int(word) for word in outcome(cat, "/proc/%d/task/%d/children" % (pid, pid)).split() if word.isdigit()]

        if self.process.poll() is None:
            suspend(self.process.pid)
            own = children(self.process.pid)
            fencers = [pid for parent in own for pid in [parent, *children(parent)]
                       if outcome(cat, "/proc/%d/cmdline" % pid) == "lockfsd: fencer\0"]
            for pid in [pid for pid in own if pid not in fencers] + fencers * (not spares_fencer):
                if isinstance(pidfd := outcome(os.pidfd_open, pid), int):
                    outcome(signal.pidfd_send_signal, pidfd, signal.SIGKILL)
                    select.select([pidfd], [], [], 60 * SLOW)
                    os.close(pidfd)
        self.process.kill()
        self.process.wait()

    def restart(self):
        self.stop()
        return self.start()

    def rss_kib(self):
        return int(self.status("VmRSS").split()[0])

    def status(self, field, task=None):
        """Returns a field of /proc/PID/status for the worker, or for its thread `task`."""
        where = "/proc/%d" % self.worker_pid()
        with open(where + ("/task/%s" % task if task else "") + "/status") as file:
            for line in file:
                name, _, value = line.partition(":")
                if name == field:
                    return value.strip()
        raise KeyError(field)


def suspend(pid):
    """Sends SIGSTOP, and waits until it has taken effect."""
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: _state(pid) in "TZ")


def daemon_pids(directory):
    """Returns the PIDs of the supervisors and workers whose command line names this directory or a path in it."""
    found = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        program, *words = outcome(cat, "/proc/%s/cmdline" % name).split("\0")
        if os.path.basename(program).startswith("lockfsd") and \
                any((word + "/").startswith(directory + "/") for word in words):
            found.append(int(name))
    return found


def start_refused(node, *options, timeout_s=20):
    """Runs a daemon that should refuse to start. Returns the result of run()."""
    result = run(node.argv(*options), timeout_s, env=dict(os.environ, **node.environment))
    note("lockfsd said: " + result.stderr.strip())
    return result


def _unmount_all(path):
    for _ in range(20):
        if not mounts(path):
            break
        subprocess.run(["umount", "-l", path], stderr=subprocess.DEVNULL, check=False)
    subprocess.run(["chattr", "-i", path], stderr=subprocess.DEVNULL, check=False)


def _unmount_below(directory):
    """Unmounts everything below `directory`, the topmost mount first."""
    with open("/proc/self/mountinfo") as file:
        found = [_unescape(line.split()[4]) for line in file]
    for path in reversed([path for path in found if path.startswith(directory + "/")]):
        _unmount_all(path)
    for name in os.listdir(directory):
        if name.endswith(".mnt"):
            subprocess.run(["chattr", "-i", os.path.join(directory, name)],
                           stderr=subprocess.DEVNULL, check=False)


# ---- agents


class Agent:
    """
    A separate process that makes calls for the test.

    agent.open(path, flags), agent.flock(fd, operation) and so on run the function of that name from
    AGENT_CALLS or `os` in the agent. They return its result or raise its error. For a call that may block,
    agent.begin("flock", ...) starts it, ready() tells whether it has returned, and finish() waits for the
    result.

    `pid` is the agent's PID in its own PID namespace, and `outer_pid` is its PID as the test sees it.
    """

    def __init__(self, uid=None, umask=None):
        mine, theirs = socket.socketpair()
        self.pid = self.outer_pid = os.fork()
        if self.pid == 0:
            serve(theirs, uid, umask)
        theirs.close()
        self._attach(mine, None)
        self.getpid()

    def _attach(self, sock, parent):
        self.socket = sock
        self.parent = parent
        self.busy = False
        self.is_alive = True
        _agents.append(self)

    def child(self):
        """Forks this agent, and returns the child as a new agent. The child inherits the open descriptors."""
        mine, theirs = socket.socketpair()
        self.begin("fork")
        socket.send_fds(self.socket, [b"x"], [theirs.fileno()])
        theirs.close()
        child = Agent.__new__(Agent)
        child.pid = self.finish()
        child.outer_pid = outer_pid(self.outer_pid, child.pid)
        child._attach(mine, self)
        return child

    def begin(self, name, *args):
        assert not self.busy
        self.busy = True
        data = pickle.dumps((name, args))
        self.socket.sendall(struct.pack("I", len(data)) + data)
        return self

    def ready(self, timeout_s=0):
        return bool(select.select([self.socket], [], [], timeout_s * SLOW)[0])

    def finish(self, timeout_s=60):
        if not self.ready(timeout_s):
            raise WaitTimeout("an agent does not answer" + (", since it is paused" if self.is_paused() else ""))
        self.busy = False
        kind, value = pickle.loads(_receive(self.socket))
        if kind == "errno":
            raise OSError(value, os.strerror(value))
        if kind == "error":
            raise RuntimeError("agent: " + value)
        return value

    def __getattr__(self, name):
        return lambda *args: self.begin(name, *args).finish()

    def signal(self, number):
        os.kill(self.outer_pid, number)

    def is_paused(self):
        """Whether the fencer has paused the agent by now. A paused agent answers no call."""
        return _state(self.outer_pid) == "t"

    def is_dead(self):
        return _state(self.outer_pid) == "Z"

    def is_killed(self):
        """Waits for somebody else, such as the fencer, to kill the agent. Returns whether that has happened."""
        return comes_true(self.is_dead)

    def kill(self):
        """Kills the agent by SIGKILL, and waits until it has ended."""
        if not self.is_alive:
            return
        self.is_alive = False
        if self in _agents:
            _agents.remove(self)
        try:
            os.kill(self.outer_pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        if self.parent is None:
            os.waitpid(self.pid, 0)
        elif self.parent.is_alive and not self.parent.busy:
            self.parent.waitpid(self.pid, 0)
        self.socket.close()


_agents = []


def forget_agent(agent):
    """Exempts an agent from being killed before the daemons at the end of the test."""
    _agents.remove(agent)


def outer_pid(parent, number):
    """
    Translates a PID into the test's PID namespace. `number` is the PID that a child of `parent` has in its
    own namespace.
    """
    for name in os.listdir("/proc"):
        if not name.isdigit():
            continue
        try:
            with open("/proc/%s/status" % name) as file:
                fields = dict(line.split(":", 1) for line in file)
        except (FileNotFoundError, ProcessLookupError):
            continue
        if int(fields["PPid"]) == parent and int(fields["NSpid"].split()[-1]) == number:
            return int(name)
    raise ProcessLookupError("no process %d below %d" % (number, parent))


def _receive(sock):
    def exactly(size):
        parts = b""
        while len(parts) < size:
            part = sock.recv(size - len(parts))
            if not part:
                raise EOFError("the other side is gone")
            parts += part
        return parts
    return exactly(struct.unpack("I", exactly(4))[0])


_signals_seen = []
_libc = ctypes.CDLL(None, use_errno=True)


def serve(sock, uid, umask):
    """The main loop of an agent."""
    try:
        for name in os.listdir("/proc/self/fd"):
            if int(name) > 2 and int(name) != sock.fileno():
                try:
                    os.close(int(name))
                except OSError:
                    pass
        if umask is not None:
            os.umask(umask)
        if uid is not None:
            os.setgroups([])
            os.setgid(pwd.getpwuid(uid).pw_gid)
            os.setuid(uid)
        _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        for number in (signal.SIGINT, signal.SIGUSR1):
            signal.signal(number, lambda number, _: _signals_seen.append(number))
        while True:
            name, args = pickle.loads(_receive(sock))
            if name == "fork":
                _, fds, _, _ = socket.recv_fds(sock, 1, 1)
                pid = os.fork()
                if pid == 0:
                    sock.close()
                    sock = socket.socket(fileno=fds[0])
                    continue
                os.close(fds[0])
                answer = ("value", pid)
            else:
                answer = _call_by_name(name, args)
            data = pickle.dumps(answer)
            sock.sendall(struct.pack("I", len(data)) + data)
    except (EOFError, ConnectionError):
        pass
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(0)


def _call_by_name(name, args):
    try:
        call = AGENT_CALLS[name] if name in AGENT_CALLS else getattr(os, name)
        return ("value", call(*args))
    except OSError as error:
        return ("errno", error.errno)
    except BaseException:
        return ("error", traceback.format_exc())


def _ioctl_number(fd, code):
    return struct.unpack("q", fcntl.ioctl(fd, code, b"\0" * 8))[0]


def token_of(fd):
    """Returns the token of the claim that is held through this descriptor."""
    return _ioctl_number(fd, IOC_TOKEN)


def lease_of(fd):
    return _ioctl_number(fd, IOC_LEASE)


def on_loss(fd, number):
    fcntl.ioctl(fd, IOC_ON_LOSS, struct.pack("i", number))


def label(fd, command, reason=b""):
    fcntl.ioctl(fd, IOC_LABEL, struct.pack("64s256s", command, reason))


def keep(fd, holder, reason=b"", duration_ms=0):
    """Turns the descriptor's claim into a manual claim, or renews the manual claim of `holder`. Returns the token."""
    asked = struct.pack("QQ128s256s", duration_ms, 0, holder, reason)
    return struct.unpack_from("QQ", fcntl.ioctl(fd, IOC_KEEP, asked))[1]


def give_back(fd, holder, token=0):
    asked = struct.pack("QQ128s256s", 0, token, holder, b"")
    return struct.unpack_from("QQ", fcntl.ioctl(fd, IOC_GIVE_BACK, asked))[1]


def unknown_ioctl(fd):
    return _ioctl_number(fd, 2 << 30 | 8 << 16 | ord("L") << 8 | 99)


def flock(fd, operation):
    """Calls flock(2) through the C library, because Python's wrapper retries after EINTR."""
    if _libc.flock(fd, operation) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


def lock_range(fd, command, kind):
    """Locks or unlocks the whole file by fcntl(2)."""
    fcntl.fcntl(fd, command, struct.pack("hhqqi4x", kind, os.SEEK_SET, 0, 0, 0))


def force(path, token=0, flags=os.O_RDONLY):
    """Revokes the file's claim with this token, or all of its claims if the token is 0."""
    fd = os.open(path, flags, 0o666)
    try:
        fcntl.ioctl(fd, IOC_FORCE, struct.pack("Q", token))
    finally:
        os.close(fd)


def break_lockfile(top, path):
    """Removes the lockfile `path`, even if it is protected. `top` is the directory whose `holders` lists it."""
    force(top + "/holders", os.lstat(path).st_ino | LOCKFILE)


def poll_loss(fd, timeout_ms):
    """Polls with an empty event mask, so that only the loss of the lock is reported. Returns the events, or 0."""
    poll = select.poll()
    poll.register(fd, 0)
    events = poll.poll(timeout_ms)
    return events[0][1] if events else 0


def in_thread(name, args):
    """Makes the call in a second thread of this process."""
    answers = []
    thread = threading.Thread(target=lambda: answers.append(_call_by_name(name, args)))
    thread.start()
    thread.join()
    if answers[0][0] == "errno":
        raise OSError(answers[0][1], os.strerror(answers[0][1]))
    return answers[0][1]


def acquire(path):
    return os.open(path, CLAIM, 0o666)


def plain(path):
    return os.open(path, PLAIN, 0o666)


def flock_file(path, operation):
    """Opens the file and flocks it. Returns the descriptor."""
    fd = os.open(path, os.O_RDONLY | os.O_CREAT, 0o666)
    try:
        flock(fd, operation)
    except OSError:
        os.close(fd)
        raise
    return fd


def make_unlimited(path):
    """Creates a world-writable lock without a limit, in which each file name is an independent lock."""
    if not os.path.isdir(path):
        os.mkdir(path)
        os.chmod(path, 0o1777)
        put(path + "/.limit", "unlimited\n")


# The functions that an agent can call in addition to those of `os`. A test may add more before it creates its agents.
AGENT_CALLS = {
    "acquire": acquire, "cat": cat, "flock": flock, "flock_file": flock_file, "force": force,
    "in_thread": in_thread, "lease_of": lease_of, "lock_range": lock_range,
    "make_unlimited": make_unlimited, "on_loss": on_loss, "plain": plain, "poll_loss": poll_loss,
    "put": put, "shell": shell, "signals_seen": lambda: list(_signals_seen), "token_of": token_of,
    "keep": keep, "give_back": give_back, "label": label, "unknown_ioctl": unknown_ioctl,
}


# ---- sysctls


class setting:
    """
    A context manager that changes a sysctl and restores it afterwards.

    run_test runs no other test of real daemons alongside a file that uses this class. A flock on the sysctl
    also keeps out the tests of other builds that want to change it.
    """

    def __init__(self, name, value):
        self.path = "/proc/sys/" + name.replace(".", "/")
        self.value = value

    def __enter__(self):
        self.lock = open(self.path)
        fcntl.flock(self.lock, fcntl.LOCK_EX)
        self.before = self.lock.read()
        with open(_base + "/.setting", "w") as file:
            file.write(self.path + "\n" + self.before)
        self._write(str(self.value))

    def _write(self, value):
        with open(self.path, "w") as file:
            file.write(value)

    def __exit__(self, *_):
        self._write(self.before)
        os.unlink(_base + "/.setting")
        self.lock.close()


# ---- running a test and cleaning up


def _end_processes():
    """
    Kills all processes except the janitor and the test. They are suspended first, because a supervisor and
    its worker would restart each other. A timeout is ignored, so that the rest of the clean-up still runs.
    """
    if _test_pid is None:
        raise RuntimeError("outside of main(), this would kill every process of the machine")

    def all_have_ended():
        others = {int(name) for name in os.listdir("/proc") if name.isdigit()} - {1, _test_pid}
        have_ended = all(_state(pid) == "Z" for pid in others)
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in others:
                outcome(os.kill, pid, number)
        return have_ended
    comes_true(all_have_ended, 10)


def _state(pid):
    """Returns the state letter that ps(1) shows. A process that no longer exists counts as a zombie."""
    try:
        with open("/proc/%d/stat" % pid) as file:
            return file.read().rpartition(")")[2].split()[0]
    except (FileNotFoundError, ProcessLookupError):
        return "Z"


def _remove_all():
    try:
        with open(_base + "/.setting") as file:
            path, value = file.read().split("\n", 1)
        with open(path, "w") as file:
            file.write(value)
    except FileNotFoundError:
        pass
    _unmount_below(_base)
    try:
        with open(_base + "/.loops") as file:
            for device in file.read().split():
                subprocess.run(["losetup", "-d", device], stderr=subprocess.DEVNULL, check=False)
    except FileNotFoundError:
        pass
    shutil.rmtree(_base, ignore_errors=True)


# A test that crashes a daemon on purpose adds part of the log message here, so that it does not count as a failure.
expected_crashes = []


def _report_daemon_crashes():
    for path in filter(os.path.isfile, glob.glob(_base + "/*.log")):
        lines = [line for line in cat(path).splitlines() if not any(text in line for text in expected_crashes)]
        _report_crash(os.path.basename(path), "\n".join(lines))
    for process in _daemons:
        report_fatal_signal("lockfsd", process.poll())


def _show_logs():
    for path in sorted(filter(os.path.isfile, glob.glob(_base + "/node*.log"))):
        lines = cat(path).splitlines()
        note("%s, %d lines:" % (os.path.basename(path), len(lines)))
        for line in lines[-60:]:
            note("    " + line)


def _wait_for_child(child, timeout_s):
    """
    Returns the child's exit code, or None at the timeout. While it waits, it reaps orphans, and forwards
    SIGINT, SIGTERM and SIGHUP to the child as SIGTERM.
    """
    signals = {signal.SIGCHLD, signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    end = time.monotonic() + timeout_s
    while time.monotonic() < end:
        pid, wait_status = os.waitpid(-1, os.WNOHANG)
        if pid == child:
            return os.waitstatus_to_exitcode(wait_status)
        if pid == 0:
            received = signal.sigtimedwait(signals, 1)
            if received and received.si_signo in signals - {signal.SIGCHLD}:
                os.kill(child, signal.SIGTERM)
    return None


def _enter_namespaces():
    """
    Forks into new PID and mount namespaces, and returns in the child, which is PID 1 there. The parent waits
    for the child and exits with the same status.
    """
    caller_pid = os.getpid()
    if _libc.unshare(CLONE_NEWPID) != 0:
        print("Bail out! cannot create a PID namespace, which needs root: " + os.strerror(ctypes.get_errno()))
        sys.exit(1)
    sys.stdout.flush()
    janitor = os.fork()
    if janitor != 0:
        os._exit(_wait_for_child(janitor, math.inf))
    # If somebody kills the caller or its whole process group, the janitor survives and cleans up.
    os.setsid()
    check_libc(_libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM))
    check_libc(_libc.unshare(CLONE_NEWNS))
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["mount", "-t", "proc", "proc", "/proc"], check=True)
    # The machine may run lockfs itself. Remove this namespace's copies of those mounts, so that the tool does
    # not find them and the test does not keep them alive.
    run(["umount", "-lci", "--all", "--types", "fuse.lockfs"])
    # The next process is the test. It gets the caller's PID, which no other running test has, so that
    # it can derive addresses and ports from it.
    put("/proc/sys/kernel/ns_last_pid", str(caller_pid - 1))


def _janitor(limit_s):
    """Waits for the test, ends it if it takes too long, and cleans up. Returns the exit code of the whole run."""
    try:
        code = _wait_for_child(_test_pid, limit_s)
        if code is None:
            note("the test has not ended within %d seconds; what it started is killed" % limit_s)
            _end_processes()
            _report_daemon_crashes()
            if _wait_for_child(_test_pid, 60) is None:
                os.kill(_test_pid, signal.SIGKILL)
        elif code < 0:
            note("the test was killed by signal %d; if it held a lock itself, it may have been fenced" % -code)
            _report_daemon_crashes()
        if code != 0:
            _show_logs()
    finally:
        _end_processes()
        _remove_all()
    return 0 if code == 0 else 1


def loop_device(path, size_mib):
    """Creates a file of this size, attaches it to a loop device, and returns the path of the device."""
    with open(path, "wb") as file:
        file.truncate(size_mib << 20)
    device = run(["losetup", "--find", "--show", path]).stdout.strip()
    with open(_base + "/.loops", "a") as file:
        file.write(device + "\n")
    return device


_at_end = []


def at_end(call):
    """Registers a function to be called at the end of the test or its current part, before the daemons are stopped."""
    _at_end.append(call)


def _finish(node):
    """Stops a node at the end of the test, checks that its daemon exits with 0, and removes its guard."""
    if node.process is not None and node.process.poll() is None:
        code = node.stop()
        if not ok(code == 0, "the daemon on %s ends with 0" % os.path.basename(node.mount)):
            note("it ended with %r" % code)
            node.kill()
    if mounts(node.mount):
        result = run([LOCKFSD, "--remove-guard", node.mount])
        if result.returncode != 0 or mounts(node.mount):
            note("--remove-guard: %r %s" % (result.returncode, result.stderr))
    _unmount_all(node.mount)


def _end_part():
    for agent in reversed(list(_agents)):
        agent.kill()
    while _at_end:
        _at_end.pop(0)()
    for node in _nodes:
        if not node.is_finished:
            node.is_finished = True
            _finish(node)


def separately(*parts):
    """Runs parts of a test that share no daemon. All processes of one part end before the next begins."""
    for part in parts:
        note(part.__name__)
        part()
        _end_part()
        _end_processes()


def for_all_users(program):
    """Returns a copy of the program that every user can run, since the repository may be in a private directory."""
    copy = os.path.join(_base, os.path.basename(program))
    if not os.path.exists(copy):
        shutil.copy(program, copy)
    return copy


def main_without_daemons(body):
    """Like main(), for a test that starts no daemon. `make check` runs such a test even where it cannot mount."""
    body()
    print("1..%d" % _count, flush=True)
    sys.exit(1 if _failed else 0)


def main(body, limit_s=240, old=0):
    """
    Runs the function `body` as a test, cleans up, and exits. The test fails if it takes more than `limit_s`
    seconds. `old` is the simulated age of its clusters, which the environment variable OLD overrides.
    """
    global SLOW, _base, _old, _test_pid
    if not os.path.exists(LOCKFSD):
        print("Bail out! there is no %s" % LOCKFSD)
        sys.exit(1)
    SLOW = int(os.environ.get("SLOW") or (4 if _sanitized() else 1))
    _enter_namespaces()
    _base = os.path.realpath(tempfile.mkdtemp(prefix="lockfs-test.",
                                              dir=os.environ.get("TMPDIR", "/var/tmp")))
    os.chmod(_base, 0o755)
    os.umask(0o022)
    _old = int(os.environ.get("OLD") or old)
    note("OLD=%d" % _old)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # These are ignored if a script has started the test with &.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGQUIT, signal.SIG_DFL)
    _test_pid = os.fork() or os.getpid()
    if os.getpid() != _test_pid:
        sys.exit(_janitor(min(limit_s * SLOW, TIMEOUT_S - 60)))
    os.setpgid(0, 0)
    try:
        try:
            body()
        except Exception:
            ok(False, "the test runs to its end")
            note(traceback.format_exc())
        _end_part()
        print("1..%d" % _count, flush=True)
    finally:
        if os.getpid() == _test_pid:
            _end_processes()
            _report_daemon_crashes()
    sys.exit(1 if _failed else 0)


SLOW = 1
