"""Cuts off a node that holds as many locks as it can, and measures when its holders stop and when their locks pass on.
The daemons have the shipped defaults. The node also runs a crowd of idle processes, and a busy loop for each processor.

Every holder has a child. The locks are distributed in one of two shapes:

    few    32 holders have all the locks
    many   thousands of holders have one lock each, and 24 more have the rest

Environment: SHAPES ("few many"), LOCKS (in all; by default until the node refuses more), HOLDERS (those with one lock;
5,000), LOCKFILES (how many of the locks of `few` are lockfiles; 4,000) and CROWD (5,000).
"""

import collections
import concurrent.futures
import errno
import fcntl
import itertools
import math
import os
import time

import cluster_test as c
import fenced_test as f
from cluster_test import t

SHAPES = (os.environ.get("SHAPES") or "few many").split()
LOCKS = int(os.environ.get("LOCKS") or 0)
HOLDERS = int(os.environ.get("HOLDERS") or min(5000, LOCKS // 2 or math.inf))
LOCKFILES = int(os.environ.get("LOCKFILES") or min(4000, LOCKS // 4 or math.inf))
CROWD = int(os.environ.get("CROWD") or 5000)

CLAIM_KINDS = ("flock", "fcntl", "excl")
# A lockfile passes on 15 seconds later than a claim, so each of the two has its own margin.
CLASSES = {"claims": CLAIM_KINDS, "lockfiles": ("lockfile",)}
LARGE_HOLDERS = 8  # of each kind
SAMPLE_S = 0.05

# `first` is the path of its first lock below the mount, and `pids` are the holder and its child.
Holder = collections.namedtuple("Holder", "kind number first pids locks refusal")
# The times count from the cut. `unpaused` is the number of processes that were not paused in the end.
Timing = collections.namedtuple("Timing", "last_pause_s first_grant_s margin_s unpaused")


# ---- what agents do


def _watch(groups, end_flag):
    """Samples the processes until the file `end_flag` appears. Returns, for each group, when one of them last ran.

    The processes are asleep, but must run briefly in order to stop. So a paused process has been paused since its CPU
    clock last advanced. Reading that clock is much cheaper than reading its state in /proc."""
    def clocks(pids):
        return [t.outcome(time.clock_gettime_ns, ~pid << 3 | 2) for pid in pids]  # as in clock_getcpuclockid(3)

    seen, ran_at, is_last = {}, {}, False
    while not is_last:
        time.sleep(SAMPLE_S)
        is_last = os.path.exists(end_flag)
        for name, pids in groups.items():
            if (now := clocks(pids)) != seen.get(name):
                seen[name], ran_at[name] = now, time.monotonic()
    return ran_at


def _take(kind, path):
    if kind in ("flock", "fcntl"):
        (fcntl.flock if kind == "flock" else fcntl.lockf)(t.plain(path), fcntl.LOCK_EX)
    else:
        while not isinstance(t.outcome(t.acquire, path), int):
            time.sleep(SAMPLE_S)
    return time.monotonic()


def _take_all(kinds, paths):
    """Waits for all these locks at once, and returns the times of the grants."""
    with concurrent.futures.ThreadPoolExecutor(len(paths)) as pool:
        return list(pool.map(_take, kinds, paths))


t.AGENT_CALLS.update(watch=_watch, take_all=_take_all)


# ---- the scenario


def pids_of(holders):
    return [pid for holder in holders for pid in holder.pids]


class BusyNode:
    """A follower with its lock holders. Another node will wait for the first lock of each holder in `wanted`."""

    def __init__(self, shape):
        self.cluster = c.Cluster().start()
        self.node, self.other = self.cluster.followers()
        self.observer, self.successor = self.node.agent(), self.other.agent()
        # The kernel divides CPU time among sessions. Give these two their own, so that the daemons do not delay them.
        self.observer.setsid()
        self.successor.setsid()
        self._numbers = itertools.count()

        # Lockfiles come first, since creating one needs room for an open file.
        if shape == "few":
            self.holders = self._start(["lockfile"], LARGE_HOLDERS, LOCKFILES // LARGE_HOLDERS)
        else:
            self.holders = self._start(["lockfile", *CLAIM_KINDS], HOLDERS // 4, 1)
        rest = LOCKS - self.locks() if LOCKS else 1 << 30
        self.holders += self._start(CLAIM_KINDS, LARGE_HOLDERS, math.ceil(rest / LARGE_HOLDERS / len(CLAIM_KINDS)))
        self.wanted = [holder for holder in self.holders if holder.number < 2]
        # Start the idle processes last. The fencer must then assume that any of them may have inherited a lock.
        self.crowd = self._start(["none"], CROWD // 2, 0)

    def _start(self, kinds, count, locks):
        """Starts `count` holders of each kind, and returns them when they have their locks."""
        started, holders = [], []
        for kind in kinds:
            name = "%s%d" % (kind, next(self._numbers))
            folder, output = name if kind == "excl" else "files/" + name, "%s.%s" % (self.node.data, name)
            self.other.shared_agent().mkdir(self.other.path(folder))
            self.node.init.spawn(["setsid", t.helper("holders"), kind, self.node.path(folder) if locks else "/",
                                  str(count), str(locks)], output, {})
            started.append((kind, folder, output))
        for kind, folder, output in started:
            t.wait_until(lambda: (text := t.cat(output)).count("\n") == count or "holders:" in text, 240)
            if "holders:" in t.cat(output):
                raise RuntimeError(t.cat(output).partition("holders:")[2].splitlines()[0])
            for line in t.cat(output).splitlines():
                number, pid, child, held, refusal = map(int, line.split())
                holders.append(Holder(kind, number, "%s/%d/0.lock" % (folder, number), (pid, child), held,
                                      errno.errorcode.get(refusal)))
        return holders

    def locks(self):
        return sum(holder.locks for holder in self.holders)

    def states(self, holders):
        """How many of these holders and their children have each state of fenced_test.state()."""
        return collections.Counter(f.state(self.node, pid) for pid in pids_of(holders))

    def cut_off(self):
        """Isolates the node until all wanted locks have passed on. Returns a Timing for each of CLASSES."""
        classes = {name: [holder for holder in self.holders if holder.kind in kinds] for name, kinds in CLASSES.items()}
        end_flag = self.node.data + ".watched"
        for _ in os.sched_getaffinity(0):
            self.node.init.spawn(["setsid", "sh", "-c", 'until [ -e "$0" ]; do :; done', end_flag], os.devnull, {})
        self.successor.begin("take_all", [holder.kind for holder in self.wanted],
                             [self.other.path(holder.first) for holder in self.wanted])
        self.observer.begin("watch", {name: pids_of(holders) for name, holders in classes.items()}, end_flag)
        self.cluster.isolate(self.node)
        cut_at = time.monotonic()
        granted_at = dict(zip(self.wanted, self.successor.finish(90)))
        unpaused = {name: len(pids_of(holders)) - self.states(holders)["paused"] for name, holders in classes.items()}
        c.touch(end_flag)
        timings = {}
        for name, ran_at in self.observer.finish().items():
            pause_s = math.inf if unpaused[name] else ran_at - cut_at
            grant_s = min(at for holder, at in granted_at.items() if holder.kind in CLASSES[name]) - cut_at
            timings[name] = Timing(pause_s, grant_s, grant_s - pause_s, unpaused[name])
        return timings


def for_each_shape(use):
    """Calls use(shape, busy_node) with a new cluster for each of SHAPES."""
    for shape in SHAPES:
        def busy_node():
            busy = BusyNode(shape)
            use(shape, busy)
            busy.node.die()  # This is much faster than releasing every lock.
        t.separately(busy_node)
