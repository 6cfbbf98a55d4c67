#!/usr/bin/python3 -B
"""
One cycle of each kind of lock takes no more FUSE requests, log entries and syncs than the table below allows.

Each count is the mean over a series of cycles, rounded up from .75 and otherwise down. Periodic work and expired caches
can only increase a count, so a series that exceeds a limit is repeated. A change that makes every cycle more expensive
fails in every series.
"""

import fcntl
import itertools
import os
import pathlib
import re
import time
from collections import Counter

from cluster_test import t

CYCLES = 8
ATTEMPTS = 20
# Without a pause, a release would share its sync with the next grant.
PAUSE_S = 0.005
OPCODES = re.search(r"enum fuse_opcode {[^}]*", t.cat("/usr/include/linux/fuse.h"))[0]
# note_costs.c records one byte per event: a FUSE opcode, or 0 for a sync.
NAMES = {0: "syncs", **{int(code): name for name, code in re.findall(r"FUSE_(\w+)\s*= (\d+)", OPCODES)}}


def kept_flock(fd):
    t.flock(fd, t.EXCLUSIVE)
    t.flock(fd, t.UNLOCK)


def kept_fcntl(fd):
    t.lock_range(fd, fcntl.F_SETLKW, fcntl.F_WRLCK)
    t.lock_range(fd, fcntl.F_SETLK, fcntl.F_UNLCK)


def open_flock(path):
    os.close(t.flock_file(path, t.EXCLUSIVE))


def open_shared_flock(path):
    os.close(t.flock_file(path, t.SHARED))


def open_fcntl(path):
    fd = t.plain(path)
    t.lock_range(fd, fcntl.F_SETLKW, fcntl.F_WRLCK)
    os.close(fd)


def claim(path):
    os.close(t.acquire(path))


def excl_lockfile(path):
    t.put(path, "%d\n" % os.getpid(), t.CLAIM)
    os.unlink(path)


def link_lockfile(path):
    t.put(path + ".tmp", "%d\n" % os.getpid(), t.CLAIM)
    os.link(path + ".tmp", path)
    os.unlink(path + ".tmp")
    os.unlink(path)


def symlink_lockfile(path):
    os.symlink(str(os.getpid()), path)
    os.unlink(path)


def mkdir_lockfile(path):
    os.mkdir(path)
    os.rmdir(path)


def flock_command(path):
    t.run(["flock", path, "true"]).check_returncode()


def flock_directory(path):
    flock_command(path)
    time.sleep(0.05)  # the daemon announces the removal of the file to inotify after a delay, by further requests


def lockfs_run(path):
    t.run([t.BUILD + "/lockfs", "run", path, "true"]).check_returncode()


# Requests are those of the caller's node, without FORGET. Syncs are those of the voter that makes the most. The limits
# hold on the leader and on a follower. A name with {} is new in each cycle. The test prints what it has counted.
LIMITS = (
    # cycle, path, requests, entries, syncs
    (kept_flock, "kept.lock", 2, 2, 2),
    (kept_fcntl, "ranges.lock", 2, 2, 2),
    (open_flock, "open.lock", 6, 2, 2),
    (open_flock, "new{}.lock", 6, 3, 3),
    (open_flock, "files/open.lock", 6, 2, 2),
    (open_flock, "job/new{}", 6, 2, 2),
    (open_shared_flock, "shared.lock", 6, 2, 2),
    (open_fcntl, "fcntl.lock", 6, 2, 2),
    (claim, "job/claim", 5, 2, 2),
    (excl_lockfile, "excl.lock", 8, 3, 3),
    (excl_lockfile, "files/excl.lock", 8, 3, 3),
    (link_lockfile, "files/link.lock", 14, 5, 5),
    (symlink_lockfile, "files/symlink.lock", 4, 2, 2),
    (mkdir_lockfile, "files/mkdir.lock", 4, 2, 2),
    (flock_command, "command.lock", 7, 2, 2),
    (flock_directory, "directory", 19, 2, 2),
    (lockfs_run, "run.lock", 24, 2, 2),
)

_numbers = itertools.count()


def repeat(cycle, target, times):
    for _ in range(times):
        cycle(target if isinstance(target, int) else target.format(next(_numbers)))
        time.sleep(PAUSE_S)


t.AGENT_CALLS.update(repeat=repeat)


class Meter:
    """Counts a node's entries, its syncs, and its requests by their operation, except for those of the meter itself."""

    def __init__(self, node):
        self.node = node
        self.notes = pathlib.Path(node.environment["LOCKFS_TEST_NOTES"])
        self.agent = t.Agent()
        self.fd = self.agent.open(node.path(".lockfs", "metrics"), os.O_RDONLY)
        self.reads = 0

    def read(self):
        entries = re.search(rb"\nlockfs_log_entries_total (\d+)", self.agent.pread(self.fd, 1 << 16, 0))[1]
        self.reads += 1
        counts = Counter({NAMES.get(code, code): times for code, times in Counter(self.notes.read_bytes()).items()})
        counts.update(entries=int(entries), READ=-self.reads)
        return counts


def at_rest(meters):
    """Waits until the counters stop changing, and returns them. close(2) returns before its release is done."""
    readings = [None]

    def rests():
        readings.append([meter.read() for meter in meters])
        return readings[-1] == readings[-2]
    t.wait_until(rests)
    return readings[-1]


def count(meters, agent, role, cycle, name):
    """Runs one series on a node with this role. Returns the counts, or None if the role has changed meanwhile."""
    node = t.wait_until(lambda: [meter.node for meter in meters if t.status(meter.node)["role"] == role])[0]
    is_kept = cycle in (kept_flock, kept_fcntl)
    target = agent.plain(node.path(name)) if is_kept else node.path(name)
    agent.repeat(cycle, target, 1)
    before = at_rest(meters)
    agent.repeat(cycle, target, CYCLES)
    most = Counter()
    for old, new in zip(before, at_rest(meters)):
        most |= new - old
    if is_kept:
        agent.close(target)
    return most if t.status(node)["role"] == role else None


def check(meters, agent, role, cycle, name, *limits):
    least = None
    for attempt in range(1, ATTEMPTS + 1):
        counts = t.wait_until(lambda: count(meters, agent, role, cycle, name))
        least = least & counts if least else counts
        entries, syncs = least["entries"], least["syncs"]
        means = [int(total / CYCLES + 0.25) for total in (sum(least.values()) - entries - syncs, entries, syncs)]
        is_within = all(0 < mean <= limit for mean, limit in zip(means, limits))
        if is_within:
            break
    t.ok(is_within, "%s of %s on a %s takes at most %d requests, %d entries and %d syncs" %
         (cycle.__name__, name, role, *limits))
    t.note("counted %d, %d, %d in %d series: " % (*means, attempt) +
           ", ".join("%.2g %s" % (total / CYCLES, what) for what, total in least.items()))


def start_node(number, *options):
    libraries = [t.preload(name)["LD_PRELOAD"] for name in ("lasting_attributes", "note_costs")]
    environment = dict(t.preload("note_costs"), LD_PRELOAD=" ".join([os.environ.get("LD_PRELOAD", ""), *libraries]),
                       LOCKFS_TEST_NOTES="%s/costs%d" % (t.base(), number))
    return t.Node("--drain-timeout", "1", "--listen", "%s:%d" % (t.own_address(), 7100 + number),
                  *options, environment=environment).start()


def test():
    first = start_node(1)
    nodes = [first, *(start_node(number, "--join", first.new_join_token()) for number in (2, 3))]
    t.wait_until(lambda: all(node.cat(".lockfs", "members").count(" voter ") == 3 for node in nodes))
    for name in ("job", "directory"):
        os.mkdir(first.path(name))
    for node, name in itertools.product(nodes, ("job", "directory", "files")):
        os.stat(node.path(name))
    time.sleep(1)  # a directory's name is cached only after its node has known it for a second
    meters = [Meter(node) for node in nodes]
    agent = t.Agent()
    for role, row in itertools.product(("leader", "follower"), LIMITS):
        check(meters, agent, role, *row)


t.main(test, limit_s=400)
