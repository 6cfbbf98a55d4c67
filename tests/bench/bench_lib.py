"""Shared code of the benchmarks: starting servers and clients, repeating measurements, and printing tables and
targets.

The benchmarks need root. Each run starts fresh servers, with their data below BENCH_DIR (/var/tmp), which must be on a
disk. The alternatives are measured alternately, in several rounds called turns. A reported ratio is the median of the
turns' ratios, so that other load on the machine affects both sides equally.

Environment: SECONDS (of each measurement, all turns together; 1.5), TURNS (5), BENCH_DIR, LOCKFSD
(the daemon) and BUILD (where the programs of tests/bench are built), both as `make bench` sets them. An argument
--smoke runs everything once, briefly, only to check that it works.
"""

import contextlib
import ctypes
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

REPOSITORY = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
LOCKFSD = os.path.abspath(os.environ.get("LOCKFSD") or REPOSITORY + "/build/gcc-lto/lockfsd")
BUILD = os.path.abspath(os.environ.get("BUILD") or os.path.dirname(LOCKFSD))
sys.path.append(REPOSITORY + "/tests/cluster")  # for slow_network.py, everyday_commands.py and revisions.py
import revisions

SMOKE = sys.argv[1:] == ["--smoke"]
TURNS = 1 if SMOKE else int(os.environ.get("TURNS") or 5)
SECONDS = 0.03 if SMOKE else float(os.environ.get("SECONDS") or 1.5)
CLIENTS = (1, 2) if SMOKE else (1, 8, 64)
MOST = CLIENTS[-1]
HANDOFF_CLIENTS = min(8, MOST)
KILLS = 2 if SMOKE else 20

MODES = {
    "flock-kept": "flock, file kept open",
    "flock-open": "open, flock, close",
    # The kernel locks the directory during an open with O_CREAT, which serializes clients that share one.
    "flock-dirs": "the same, own directories",
    "excl": "O_EXCL create, close",
}

troubles = []


def sized(full, smoke):
    return smoke if SMOKE else full


def trouble(text):
    troubles.append(text)
    print("bench: " + text, file=sys.stderr, flush=True)


def progress(text):
    if not SMOKE:
        print("  ... " + text, file=sys.stderr, flush=True)


@contextlib.contextmanager
def attempting(part):
    """Runs one part of a benchmark. If it fails, the error is reported and the other parts still run."""
    progress(part)
    began = time.monotonic()
    try:
        yield
    except (RuntimeError, OSError) as error:
        trouble("%s: %s" % (part, error))
    progress("%s took %.0f s" % (part, time.monotonic() - began))


def program(name):
    return "%s/tests/bench/%s" % (BUILD, name)


# ---- programs and servers

_libc = ctypes.CDLL(None)


def end_with_parent():
    _libc.prctl(1, signal.SIGTERM)  # PR_SET_PDEATHSIG


def wait_until(condition, timeout_s):
    end = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > end:
            return False
        time.sleep(0.01)
    return True


def run(argv, timeout_s=600):
    """Runs a program, and returns the name=value pairs that it printed as a dictionary, or None if it failed."""
    result = subprocess.run(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE, text=True, timeout=timeout_s, check=False)
    if result.returncode != 0:
        trouble("%s: status %d: %s" % (" ".join(argv), result.returncode, result.stderr.strip()))
        return None
    pairs = dict(pair.split("=") for pair in result.stdout.split())
    values = {name: float(value) for name, value in pairs.items()}
    values["stderr"] = result.stderr
    if values.get("errors") or values.get("overlaps"):
        trouble("%s: %s" % (" ".join(argv), result.stdout.strip()))
    return values


def clients(where, mode, count=1, seconds=SECONDS / TURNS, cycles=0, threads=False):
    """Runs bench_clients. `where` is a directory, or a list of paths to the same directory on several mounts."""
    where = [where] if isinstance(where, str) else where
    return run([program("bench_clients"), *(["--threads"] if threads else []), mode, str(count),
                str(seconds), str(cycles), *where])


class Server:
    """Runs a FUSE daemon, lockfsd or noop_fuse, in the foreground, and measures its use of resources."""

    def __init__(self, argv, mount, wrapper=()):
        try:
            os.mkdir(mount)
        except FileExistsError:
            pass  # makedirs(exist_ok=True) would fail on a dead mount
        self.mount = mount
        self.log = tempfile.TemporaryFile(dir=base())
        self.wrapped = bool(wrapper)
        # Give each daemon its own session, like a service. The kernel divides CPU time among sessions, so sharing the
        # clients' session would distort comparisons.
        self.process = subprocess.Popen([*wrapper, *argv], stdin=subprocess.DEVNULL,
                                        stdout=self.log, stderr=self.log,
                                        preexec_fn=end_with_parent, start_new_session=True)
        servers.append(self)

    def wait_mounted(self, timeout_s=20):
        if not wait_until(lambda: self.is_mounted() or self.process.poll() is not None, timeout_s):
            raise RuntimeError("%s does not mount: %s" % (self.process.args, self.messages()))
        if self.process.poll() is not None:
            raise RuntimeError("%s ended at its start: %s" % (self.process.args, self.messages()))
        return self

    def is_mounted(self):
        with open("/proc/self/mountinfo") as file:
            devices = [line.split()[2] for line in file if line.split()[4] == self.mount]
        try:
            device = os.stat(self.mount).st_dev
        except OSError:
            return False
        # Compare the devices, because a dead mount may have been removed between reading mountinfo and the stat.
        return devices[-1:] == ["%d:%d" % (os.major(device), os.minor(device))]

    def messages(self):
        self.log.seek(0)
        return self.log.read().decode(errors="replace").strip()

    def pid(self):
        """Returns the PID of the process that serves requests. Under a supervisor or strace, that is the child."""
        pid = self.process.pid
        with open("/proc/%d/task/%d/children" % (pid, pid)) as file:
            children = file.read().split()
        return int(children[0]) if children else pid

    def pids(self):
        """Returns the PIDs of the daemon, its fencer and all their descendants."""
        found = [self.process.pid, *self.fencers()]
        for pid in found:
            with contextlib.suppress(OSError), open("/proc/%d/task/%d/children" % (pid, pid)) as file:
                found += map(int, file.read().split())
        return list(dict.fromkeys(found))

    def fencers(self):
        """Finds the daemon's fencers by their log file, since they need not be its descendants."""
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError), open("/proc/%s/cmdline" % pid, "rb") as file:
                if file.read().startswith(b"lockfsd: fencer") and \
                        os.path.samestat(os.stat("/proc/%s/fd/2" % pid), os.fstat(self.log.fileno())):
                    found.append(int(pid))
        return found

    def cpu_ns(self):
        """Returns the CPU time of the main thread, and the total of all other threads."""
        first = others = 0
        for task in os.listdir("/proc/%d/task" % self.pid()):
            with open("/proc/%d/task/%s/schedstat" % (self.pid(), task)) as file:
                spent = int(file.read().split()[0])
            if int(task) == self.pid():
                first = spent
            else:
                others += spent
        return first, others

    def must_serve(self):
        """Fails if the daemon is gone, since the clients would then have locked plain files."""
        if self.process.poll() is not None or not self.is_mounted():
            raise RuntimeError("a server ended early: " + self.messages())

    def resident_kib(self):
        with open("/proc/%d/status" % self.pid()) as file:
            return int(re.search(r"VmRSS:\s*(\d+)", file.read())[1])

    def owned_kib(self):
        """Returns the anonymous and shared memory of all the daemon's processes, with each page counted once."""
        total = 0
        for pid in self.pids():
            # A child that writes a snapshot may exit at any moment.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError), open("/proc/%d/smaps_rollup" % pid) as file:
                total += sum(map(int, re.findall(r"^Pss_(?:Anon|Shmem): *(\d+)", file.read(), re.M)))
        return total

    def measure(self, *args, **named):
        """As clients(), with the processor time of this server per cycle."""
        before = self.cpu_ns()
        values = clients(self.mount, *args, **named)
        after = self.cpu_ns()
        self.must_serve()
        if values and values["cycles"]:
            values["cpu_us"] = (after[0] - before[0]) / 1000 / values["cycles"]
            values["pool_us"] = (after[1] - before[1]) / 1000 / values["cycles"]
        return values

    def kill(self):
        """Kills the daemon, and leaves its dead mount behind."""
        servers.remove(self)
        self.process.send_signal(signal.SIGSTOP)  # or the supervisor would start another worker
        os.kill(self.pid(), signal.SIGKILL)
        self.process.kill()
        self.process.wait()

    def stop(self):
        servers.remove(self)
        if self.process.poll() is None:
            os.kill(self.pid(), signal.SIGTERM)
            try:
                self.process.wait(30)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
                trouble("a server did not end when told to")
        # Ignore the exit status under strace or valgrind, where sanitizers report spurious errors.
        if not self.wrapped and self.process.returncode != 0:
            trouble("a server ended with %d: %s" % (self.process.returncode, self.messages()))
        if self.is_mounted() or os.path.ismount(self.mount):
            subprocess.run(["umount", "-l", self.mount], check=False)
        return self.messages()


servers = []
_base = None
_first_ticks = None


def base():
    """A directory of this run, on the disk that is measured."""
    return _base


def fence_options(daemon=LOCKFSD):
    """Fencing is on unless FENCE says otherwise, also for older versions with another default.
    Release 0.9.0 has no such option."""
    with open(daemon, "rb") as file:
        return ["--fence", os.environ.get("FENCE", "on")] if b"--fence" in file.read() else []


def lockfsd(name, *wrapper, **named):
    """Starts a daemon with a new data directory. It runs without the guard, which has no effect on speed."""
    data = "%s/%s.data" % (base(), name)
    os.makedirs(data)
    argv = [LOCKFSD, "-f", "--unguarded", "--drain-timeout", "1", "--data", data, *fence_options()]
    mount = "%s/%s.mnt" % (base(), name)
    # A wrapper, such as strace or valgrind, is meant to measure the worker and not its supervisor.
    return Server([*argv, *(["--alone"] if wrapper else []), mount], mount, wrapper).wait_mounted(**named)


def build_folder(tree):
    """Returns the folder of that tree in which `make LTO=1` builds. Up to release 0.12.0, make ignores LTO=1, and
    always optimises the daemon at link time."""
    with open(tree + "/Makefile") as file:
        return "build/gcc-lto" if "$(LTO)" in file.read() else "build/gcc"


def older_daemon(revision):
    """Returns the path of an older lockfsd. `revision` is a commit to build, or a tree that is built with LTO=1."""
    if os.path.isdir(revision):
        tree = os.path.abspath(revision)
    else:
        tree = base() + "/old"
        revisions.unpack(revision, tree)
        revisions.make(tree, "LTO=1", "all")
    daemon = "%s/%s/lockfsd" % (tree, build_folder(tree))
    if not os.path.exists(daemon):
        raise RuntimeError("there is no %s: run `make LTO=1` in that tree" % daemon)
    return daemon


def noop_server(syncs=False):
    mount = base() + "/noop.mnt"
    log = [base() + "/noop.log"] if syncs else []
    return Server([program("noop_fuse"), mount, *log], mount).wait_mounted()


def start_redis(*prefix):
    """Starts Redis, and returns its process and socket path, or (None, None) if it is not installed."""
    if not shutil.which("redis-server"):
        return None, None
    directory = tempfile.mkdtemp(dir=base())
    socket = directory + "/socket"
    process = subprocess.Popen(
        [*prefix, "redis-server", "--port", "0", "--unixsocket", socket, "--dir", directory, "--save", "",
         "--appendonly", "yes", "--appendfsync", "always"], stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, preexec_fn=end_with_parent,
        start_new_session=True)
    if not wait_until(lambda: os.path.exists(socket), 20):
        trouble("redis-server does not start")
    return process, socket


def filesystem_of(path):
    best, kind = "", "?"
    with open("/proc/self/mountinfo") as file:
        for line in file:
            fields, _, rest = line.partition(" - ")
            point = fields.split()[4]
            if len(point) >= len(best) and (path + "/").startswith(point.rstrip("/") + "/"):
                best, kind = point, rest.split()[0]
    return kind


# ---- collecting

class Series:
    """Collects measurements. For each key, it keeps one dictionary of values per turn."""

    def __init__(self):
        self.turns = {}

    def add(self, key, values):
        self.turns.setdefault(key, []).append(values or {})

    def each(self, key, name):
        return [values.get(name) for values in self.turns.get(key, [])]

    def get(self, key, name):
        values = [value for value in self.each(key, name) if value is not None]
        return statistics.median(values) if values else None


def ratios(above, below):
    return sorted(a / b for a, b in zip(above, below) if a is not None and b)


def ratio(above, below):
    """The median of the ratios of the turns."""
    found = ratios(above, below)
    return statistics.median(found) if found else None


def spread(above, below):
    """Returns the interquartile range of the turns' ratios, as text."""
    found = ratios(above, below)
    outer = len(found) // 4
    return "%s to %s" % (number(found[outer]), number(found[-1 - outer])) if found else ""


def plus(left, right):
    return [a + b if a is not None and b is not None else None for a, b in zip(left, right)]


def measure_sync(series, when):
    for how in ("pool", "direct"):
        values = run([program("bench_sync"), how, str(SECONDS / TURNS), base() + "/sync"])
        series.add((how, when), values)
        series.add((how, "all"), values)


class Trace:
    """Reads the output of strace incrementally. lines() returns what was added since its last call."""

    def __init__(self, path):
        self.path = path
        self.offset = 0

    def lines(self):
        # The last cycle's release may still be in flight, so wait until the file stops growing.
        sizes = []
        looks = 3 if SMOKE else 20
        wait_until(lambda: sizes.append(os.path.getsize(self.path)) or
                   (len(sizes) >= looks and sizes[-1] == sizes[-looks]), 10)
        with open(self.path, errors="replace") as file:
            file.seek(self.offset)
            text = file.read()
            self.offset = file.tell()
        return text.splitlines()


# ---- tables

NOTHING = "not measured"


def number(value, unit=""):
    if value is None:
        return NOTHING
    if value >= 100:
        text = "{:,.0f}".format(value)
    elif value >= 10:
        text = "%.1f" % value
    else:
        text = "%.2f" % value
    return text + (" " + unit if unit else "")


def table(title, header, rows):
    rows = [[cell if isinstance(cell, str) else number(cell) for cell in row] +
            [""] * (len(header) - len(row)) for row in rows]
    widths = [max(len(row[i]) for row in [header, *rows]) for i in range(len(header))]
    print("\n" + title)
    for row in [header, *rows]:
        cells = [cell.ljust(width) if i == 0 else cell.rjust(width)
                 for i, (cell, width) in enumerate(zip(row, widths))]
        print("  " + "  ".join(cells).rstrip())


def markdown(title, header, rows):
    print("\n%s:\n" % title)
    for row in [header, ["---"] + ["--:"] * (len(header) - 1), *rows]:
        cells = [cell if isinstance(cell, str) else number(cell) for cell in row]
        print("| %s |" % " | ".join(cells + [""] * (len(header) - len(row))), flush=True)


def verdict(value, target, at_most=True):
    if value is None:
        return NOTHING
    return "met" if (value <= target if at_most else value >= target) else "MISSED"


class Verdicts:
    """Collects table rows that compare each result with its target."""

    def __init__(self):
        self.rows = []

    def add(self, name, value, target, at_most=True, unit=""):
        sign = "<=" if at_most else ">="
        result = verdict(value, target, at_most)
        if result == "MISSED":
            result += ", by a factor of %.2f" % (value / target if at_most else target / value)
        wanted = "%s %s" % (sign, ("%g %s" % (target, unit)).strip())
        self.rows.append([name, number(value, unit), wanted, result])


def load():
    return " ".join("%.1f" % value for value in os.getloadavg())


def processor_ticks():
    """Returns the CPU ticks since boot: the total, and those that a hypervisor used for other work (steal time)."""
    with open("/proc/stat") as file:
        ticks = [int(word) for word in file.readline().split()[1:9]]
    return sum(ticks), ticks[-1]


# ---- running a benchmark

def unmount_below(directory):
    """Removes the mounts that killed daemons have left behind."""
    with open("/proc/self/mountinfo") as file:
        mounts = [line.split()[4] for line in file]
    for mount in mounts:
        if mount.startswith(directory + "/"):
            subprocess.run(["umount", "-l", mount], check=False)


def machine():
    return "%d CPUs, Linux %s, data on %s" % (os.cpu_count(), os.uname().release,
                                              filesystem_of(base()))


def head(what):
    """Prints a heading that describes the benchmark and the machine."""
    print("%s, %s; %.2g s for each measurement, in %d turns" % (what, machine(), SECONDS, TURNS))
    total, stolen = (now - then for now, then in zip(processor_ticks(), _first_ticks))
    if stolen * 100 > total:
        print("The hypervisor kept the processors waiting for %d %% of the time (steal time)." %
              (100 * stolen // total))


def main(measure, parts=(), slow=()):
    """Runs measure() with a temporary directory, and returns the exit status. If the benchmark has `parts`, measure()
    receives those named on the command line, by default all but the `slow` ones. --smoke includes those."""
    global _base, _first_ticks
    if sys.argv[1:] in (["--help"], ["-h"]):
        print(sys.modules["__main__"].__doc__.strip())
        return 0
    chosen = [] if SMOKE else sys.argv[1:]
    if not set(chosen) <= set(parts):
        print("Usage: %s [--help | --smoke%s]" % (os.path.basename(sys.argv[0]),
                                                  "".join(" | " + part for part in parts)),
              file=sys.stderr)
        return 2
    where = os.path.realpath(os.environ.get("BENCH_DIR") or "/var/tmp")
    kind = filesystem_of(where)
    if kind in ("tmpfs", "ramfs") and not SMOKE:
        print("bench: %s is a %s: an fdatasync costs nothing there, so the figures would mean "
              "nothing. Set BENCH_DIR to a directory on a disk." % (where, kind), file=sys.stderr)
        return 1
    if os.geteuid() != 0:
        print("bench: mounting needs root", file=sys.stderr)
        return 1
    for number_of_signal in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number_of_signal, lambda *_: sys.exit(1))
    _base = tempfile.mkdtemp(prefix="lockfs-bench.", dir=where)
    _first_ticks = processor_ticks()
    try:
        if parts:
            measure(chosen or [part for part in parts if SMOKE or part not in slow])
        else:
            measure()
    except RuntimeError as error:
        trouble(str(error))
    finally:
        for server in list(servers):
            server.stop()
        unmount_below(_base)
        shutil.rmtree(_base, ignore_errors=True)
    return 1 if troubles else 0
