#!/usr/bin/python3 -B
"""Fencing finds a holder even if stat(2) has reported a fake inode number for its file. The kernel remembers that
number, and shows it to the fencer in /proc."""

import os
import time

import cluster_test as c
import fenced_test as f
from cluster_test import t

# The script has opened $F as descriptor 9, and locks it when lock_now() says so.
LOCKS_LATER = "$WORK & until [ -e $N.go ]; do sleep 0.1; done; flock 9; touch $N.locked; wait"
# Only a memory mapping keeps the file open. Python's own mmap would keep a descriptor too.
MAPS = """python3 -c 'import ctypes, fcntl, mmap, os
fd = os.open(os.environ["F"], os.O_RDWR | os.O_CREAT | os.O_EXCL)
fcntl.flock(fd, fcntl.LOCK_EX)
assert ctypes.CDLL(None).mmap(None, ctypes.c_size_t(1), mmap.PROT_READ, mmap.MAP_PRIVATE, fd, ctypes.c_long(0)) != -1
os.close(fd)
os.system(os.environ["WORK"])'"""


def lock_now(job):
    t.put(job.notes + ".go", "", t.PLAIN)
    t.wait_until(lambda: os.path.exists(job.notes + ".locked"))


def is_killed_by_break(job, other):
    t.note(other.shared_agent().shell("%s/lockfs break %s" % (t.BUILD, other.path(job.name))).stderr)
    return f.reach_state("ended", job)


def check_replaced(node, other):
    """A script opens the file of one O_EXCL claim, and locks it after the next claim has come and gone."""
    path = node.path("job/file")
    agent = node.agent()
    agent.mkdir(node.path("job"))
    first = agent.acquire(path)
    job = f.Job(node, "job/file", "exec 9<$F; " + LOCKS_LATER)
    agent.unlink(path)
    agent.close(first)
    time.sleep(2)  # A late inotify event for the first file would restore its true number.
    second = agent.acquire(path)
    t.ok(agent.stat("/proc/%d/fd/9" % job.pid).st_ino != agent.stat(path).st_ino,
         "a replaced file has a fake inode number")
    agent.close(second)
    lock_now(job)
    t.ok(is_killed_by_break(job, other), "the holder of a replaced file is found")


def check_cut(cluster, node, other):
    jobs = {"had its lock in the cut": f.Job(node, "files/held.lock", "set -C; exec 9>$F; flock 9; $WORK"),
            "has mapped the file": f.Job(node, "files/mapped.lock", MAPS),
            "locks after the cut": f.Job(node, "files/later.lock", "set -C; exec 9>$F; " + LOCKS_LATER)}

    def inode_numbers():
        return [node.shared_agent().stat(node.path(job.name)).st_ino for job in jobs.values()]

    true_numbers = inode_numbers()
    cluster.isolate_from_reads(node)
    t.ok(t.comes_true(lambda: [a == b for a, b in zip(inode_numbers(), true_numbers)] == [True, True, False]),
         "a lockfile has a fake inode number in a cut, unless it is locked")
    cluster.heal()
    cluster.wait_ready()
    lock_now(jobs["locks after the cut"])
    for what, job in jobs.items():
        t.ok(is_killed_by_break(job, other), "a holder that %s is found" % what)


def test():
    cluster = c.Cluster("--ttl", "60", *c.QUICK[2:], always=("--op-timeout", str(2 * t.SLOW))).start()
    node, other = cluster.followers()[0], cluster.leader()
    check_replaced(node, other)
    check_cut(cluster, node, other)


t.main(test)
