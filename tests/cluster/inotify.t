#!/usr/bin/python3 -B
"""An inotify watch gets an event when its file is removed without a system call on the watcher's machine, and
producing that event has no side effects (rule C32).
"""

import ctypes
import os
import select
import signal
import struct
import time

import cluster_test as c
import supervised_test as s
from cluster_test import t

EVENTS = {0x4: "ATTRIB", 0x400: "DELETE_SELF", 0x800: "MOVE_SELF"}
IN_DONT_FOLLOW = 0x2000000
NOBODY = 65534
REMOVED = ["ATTRIB", "DELETE_SELF"]
LOG_BYTES = 131072


def _watch(*paths):
    libc = ctypes.CDLL(None, use_errno=True)
    fd = libc.inotify_init()
    for path in paths:
        if libc.inotify_add_watch(fd, os.fsencode(path), sum(EVENTS) | IN_DONT_FOLLOW) < 0:
            raise OSError(ctypes.get_errno(), path)
    return fd


def _heard(fd, last, count=1, timeout_s=20):
    """Reads events until `last` has occurred `count` times. Closes the watch, and returns the events."""
    events = []
    while events.count(last) < count and select.select([fd], [], [], timeout_s * t.SLOW)[0]:
        events += [EVENTS[mask & 0xfff] for _, mask, _, _ in struct.iter_unpack("iIII", os.read(fd, 1 << 16))
                   if mask & 0xfff]
    os.close(fd)
    return events


def _is_silent(fd):
    return not select.select([fd], [], [], 0)[0]


def _has_changed(mountinfo):
    return bool(select.select([], [], [mountinfo], 0)[2])


def _cycle(path, count):
    for _ in range(count):
        os.close(t.acquire(path))


def _write_often(fd, count):
    for _ in range(count):
        os.pwrite(fd, b"x" * 4000, 0)


t.AGENT_CALLS.update(break_lockfile=t.break_lockfile, watch=_watch, heard=_heard, is_silent=_is_silent, cycle=_cycle,
                     write_often=_write_often, has_changed=_has_changed)


class Pair:
    """A process that watches on one machine, and one that makes and removes files on another."""

    def __init__(self, here, there):
        self.here, self.there = here, there
        self.watcher, self.other = here.agent(), there.agent()

    def make(self, *names):
        self.other.put(self.there.path(*names), "", t.PLAIN)
        return self.watcher.watch(self.here.path(*names))

    def hears(self, watch, events, name):
        t.same(sorted(set(self.watcher.heard(watch, events[-1]))), events, name)

    def settle(self):
        """Waits until all earlier removals have been announced. That happens in order, so it waits for one more."""
        watch = self.make("files", "final")
        self.other.unlink(self.there.path("files", "final"))
        assert "DELETE_SELF" in self.watcher.heard(watch, "DELETE_SELF")


def announcers(node):
    proc = "/proc/%d/root/proc/" % node.init.outer_pid
    return [int(name) for name in os.listdir(proc) if name.isdigit() and
            t.outcome(t.cat, proc + name + "/cmdline").startswith("lockfsd: announcer")]


def ordinary(pair):
    here, there, watcher, other = pair.here, pair.there, pair.watcher, pair.other
    other.put(there.path("files", "unknown"), "", t.PLAIN)
    other.unlink(there.path("files", "unknown"))
    watcher.cycle(here.unlimited("own"), 50)
    here.ls("files")
    time.sleep(0.1)
    t.same(announcers(here), [], "files that were never looked up here need no announcer")

    watch = pair.make("a.lock")
    other.unlink(there.path("a.lock"))
    pair.hears(watch, REMOVED, "unlink")

    watch = pair.make("files", "moved")
    other.rename(there.path("files", "moved"), there.path("files", "away"))
    pair.hears(watch, ["MOVE_SELF"], "rename away")

    watch = watcher.watch(here.path("files", "away"))
    other.put(there.path("files", "new"), "", t.PLAIN)
    other.rename(there.path("files", "new"), there.path("files", "away"))
    pair.hears(watch, REMOVED, "rename over it")

    other.link(there.path("files", "away"), there.path("files", "link"))
    watch, later = (watcher.watch(here.path("files", "link")) for _ in range(2))
    other.unlink(there.path("files", "link"))
    pair.settle()
    pair.hears(watch, ["ATTRIB"], "unlink of one of two names")
    other.unlink(there.path("files", "away"))
    pair.hears(later, REMOVED, "unlink of the second of two names")

    watch = pair.make("files", "local")
    watcher.rename(here.path("files", "local"), here.path("files", "renamed"))
    pair.settle()
    t.same(watcher.heard(watch, "MOVE_SELF"), ["MOVE_SELF"], "a local rename is heard")

    other.symlink("nowhere", there.path("files", "symlink"))
    watch = watcher.watch(here.path("files", "symlink"))
    other.unlink(there.path("files", "symlink"))
    pair.hears(watch, REMOVED, "unlink of a symbolic link")

    for name, names in (("a directory", ("files", "b.lock")), ("a lock", ("job",))):
        other.mkdir(there.path(*names))
        watch = watcher.watch(here.path(*names))
        t.outcome(watcher.stat, here.path(*names, "last"))
        other.rmdir(there.path(*names))
        pair.hears(watch, ["DELETE_SELF"], "rmdir of " + name)


def claims(pair):
    here, watcher = pair.here, pair.watcher
    for where, node, holder in (("another", pair.there, pair.other), ("this", here, here.agent())):
        for how, take, more in (("O_EXCL", holder.acquire, ()), ("flock", holder.flock_file, (t.EXCLUSIVE,))):
            fd = take(node.unlimited(where + how), *more)
            watch = watcher.watch(here.unlimited(where + how))
            holder.close(fd)
            pair.hears(watch, REMOVED, "the end of a claim by %s on %s machine" % (how, where))
    pair.there.agent().acquire(pair.there.unlimited("broken"))
    watch = watcher.watch(here.unlimited("broken"))
    watcher.force(here.unlimited("broken"))
    pair.hears(watch, REMOVED, "the end of a claim that is broken")


def undisturbed(pair):
    here, there, watcher, other = pair.here, pair.there, pair.watcher, pair.other
    path = here.path("files", "again")
    old = pair.make("files", "again")
    send_to_announcer(here, signal.SIGSTOP)
    other.unlink(there.path("files", "again"))
    new = pair.make("files", "again")
    fd = watcher.plain(path)
    send_to_announcer(here, signal.SIGCONT)
    pair.hears(old, REMOVED, "a removal is heard although the name was looked up and made again")
    t.same((watcher.is_silent(new), watcher.readlink("/proc/self/fd/%d" % fd)), (True, path),
           "the new file of that name is not touched")

    watcher.pwrite(fd, b"kept", 0)
    other.unlink(there.path("files", "again"))
    pair.settle()
    t.same((watcher.is_silent(new), watcher.pread(fd, 9, 0), watcher.fstat(fd).st_nlink), (False, b"kept", 0),
           "a removed file that is open is heard of, and can still be read")
    watcher.close(fd)
    pair.hears(new, REMOVED, "the end of an open file is heard after the close at the latest")

    watch = pair.make("files", "forgotten")
    here.init.run("mount", "-i", "-o", "remount,nosuid,nodev,noatime", here.mount)
    other.unlink(there.path("files", "forgotten"))
    pair.hears(watch, REMOVED, "a removal is heard although the kernel has dropped the name")

    user = here.agent()
    user.setuid(NOBODY)
    t.fails("EACCES", "users cannot enter the announcer's directory", user.stat, here.path(".lockfs", "announcer", "r1"))
    t.fails("EPERM", "root cannot create anything in the announcer's directory",
            watcher.mkdir, here.path(".lockfs", "announcer", "x"))


def send_to_announcer(node, number):
    s.send(node, t.wait_until(lambda: announcers(node))[0], number)


def many(pair):
    names = ["many%d" % number for number in range(100)]
    fds = [pair.other.acquire(pair.there.unlimited(name)) for name in names]
    watch = pair.watcher.watch(*(pair.here.unlimited(name) for name in names))
    send_to_announcer(pair.here, signal.SIGSTOP)
    pair.other.closerange(fds[0], fds[-1] + 1)
    t.wait_until(lambda: not any(name in names for name in pair.here.ls(t.UNLIMITED)))
    send_to_announcer(pair.here, signal.SIGKILL)
    t.same(pair.watcher.heard(watch, "DELETE_SELF", len(names)).count("DELETE_SELF"), len(names),
           "a hundred removals are heard although the announcer was killed")


def live_restart(pair):
    watch = pair.make("files", "meanwhile")
    first = announcers(pair.here)
    s.send(pair.here, pair.here.worker(), signal.SIGSTOP)
    pair.other.unlink(pair.there.path("files", "meanwhile"))
    s.crash(pair.here)
    pair.hears(watch, REMOVED, "a removal during a live restart")
    t.ok(t.comes_true(lambda: first[0] not in announcers(pair.here)), "the last worker's announcer has exited")


def snapshot(cluster, pair):
    def numbers(node, prefix):
        return sorted(name for name in os.listdir(node.data) if name.startswith(prefix))
    there, other = pair.there, pair.other
    removed, moved, kept = (pair.make("files", name) for name in ("skipped", "shifted", "stays"))
    fd = other.plain(there.path("files", "filler"))
    cluster.isolate(pair.here)
    other.unlink(there.path("files", "skipped"))
    other.rename(there.path("files", "shifted"), there.path("files", "elsewhere"))
    while numbers(there, "log-")[0] <= numbers(pair.here, "log-")[-1]:
        other.write_often(fd, 100)
    before = numbers(pair.here, "snapshot-")
    cluster.heal()
    pair.hears(removed, REMOVED, "a removal that a snapshot has skipped")
    pair.hears(moved, ["MOVE_SELF"], "a rename that a snapshot has skipped")
    t.ok(numbers(pair.here, "snapshot-") != before, "the node has caught up by a snapshot")
    pair.settle()
    t.ok(pair.watcher.is_silent(kept), "a file that has stayed is not announced")


def dead_machine(pair):
    pair.other.acquire(pair.there.path("dead.lock"))
    watch = pair.watcher.watch(pair.here.path("dead.lock"))
    pair.there.die()
    pair.watcher.break_lockfile(pair.here.mount, pair.here.path("dead.lock"))
    pair.hears(watch, REMOVED, "a lockfile of a dead machine is broken")


def test():
    cluster = c.Cluster(count=4, always=("--op-timeout", "60s", "--snapshot-log-bytes", str(LOG_BYTES)))
    cluster.start()
    leader = cluster.leader().make_unlimited()
    learner = next(node for node in cluster if node.name not in leader.voters())
    follower = cluster.others(leader, learner)[0]
    pair = Pair(follower, leader)
    mountinfo = pair.watcher.open("/proc/self/mountinfo", os.O_RDONLY)
    ordinary(pair)
    t.ok(not pair.watcher.has_changed(mountinfo), "announcements wake nobody who watches the table of mounts")
    for part in (claims, undisturbed, many, live_restart):
        part(pair)
    snapshot(cluster, Pair(learner, leader))
    dead_machine(Pair(leader, learner))
    t.same(t.outcome(follower.init.run, "umount", follower.mount), None, "the announcer does not keep the mount busy")
    t.ok(t.comes_true(lambda: not announcers(follower)), "the announcer exits with the daemon")


t.main(test)
