"""Measures how soon locks are granted again after a process, a node or the leader is killed."""

import fcntl
import os
import random
import struct
import subprocess
import threading
import time

from bench_lib import KILLS, progress, SMOKE, trouble, wait_until
from bench_nodes import NODES

IOC_TOKEN = 2 << 30 | 8 << 16 | ord("L") << 8 | 1  # lockfs.h
# The settings of the cluster whose nodes are killed.
TTL_S = 2 if SMOKE else 10
OPTIONS = ("--ttl", "2", "--election-ms", "200", "--heartbeat-ms", "40") if SMOKE else ()
SETTLE_S = 0.1
GAP_S = 0.05  # a longer gap between two grants counts as a stall
AFTER = 20    # how many grants to wait for, before and after a kill


def open_file(cluster, number, name):
    return os.open(cluster.path(number, name), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)


class Waiter(threading.Thread):
    """A thread that waits for a flock, records the time of the grant, and holds the lock until close()."""

    def __init__(self, cluster, number, name):
        super().__init__(daemon=True)
        self.fd = open_file(cluster, number, name)
        self.granted = None
        self.start()

    def run(self):
        fcntl.flock(self.fd, fcntl.LOCK_EX)
        self.granted = time.monotonic()

    def close(self):
        os.close(self.fd)


class Worker(threading.Thread):
    """Locks and unlocks a file of its own, and notes each grant."""

    def __init__(self, cluster, number):
        super().__init__(daemon=True)
        self.fd = open_file(cluster, number, "worker-%d" % number)
        self.grants = []
        self.stopped = False
        self.start()

    def run(self):
        while not self.stopped:
            fcntl.flock(self.fd, fcntl.LOCK_EX)
            self.grants.append(time.monotonic())
            fcntl.flock(self.fd, fcntl.LOCK_UN)
            time.sleep(0.002)

    def stop(self):
        self.stopped = True
        self.join(30)
        os.close(self.fd)

    def grants_since(self, when):
        return [grant for grant in list(self.grants) if grant > when]

    def end_of_gap(self, killed):
        """Returns when the longest stall since the time `killed` ended, or `killed` if there was no stall."""
        times = [killed - SETTLE_S, *self.grants_since(killed - SETTLE_S)]
        gaps = [(after - before, after) for before, after in zip(times, times[1:])]
        length, end = max(gaps)
        return end if length > GAP_S else killed


def is_held(fd):
    try:
        fcntl.ioctl(fd, IOC_TOKEN, struct.pack("Q", 0))
    except OSError:
        return False
    return True


def kill_leader(cluster):
    """Kills and restarts the leader. Returns how many milliseconds a client on each of the other nodes stalled."""
    leader, others = cluster.leader(), cluster.followers()
    held = [open_file(cluster, number, "held-%d" % number) for number in others]
    for fd in held:
        fcntl.flock(fd, fcntl.LOCK_EX)
    workers = [Worker(cluster, number) for number in others]
    wait_until(lambda: all(len(worker.grants) > AFTER for worker in workers), 10)
    time.sleep(random.random() * 0.2)
    killed = time.monotonic()
    cluster.kill(leader)
    if not wait_until(lambda: all(len(worker.grants_since(killed + SETTLE_S)) > AFTER
                                  for worker in workers), 30):
        trouble("no grants within 30 s after the leader was killed")
    for worker in workers:
        worker.stop()
    if not all(is_held(fd) for fd in held):
        trouble("a claim was lost with the leader, on another node")
    for fd in held:
        os.close(fd)
    cluster.start([leader])
    return [(worker.end_of_gap(killed) - killed) * 1000 for worker in workers]


def kill_node(cluster, victim):
    """Kills and restarts a holder's node. Returns the seconds until a waiter on another node got the lock."""
    other = random.choice([number for number in NODES if number != victim])
    # The holder is a separate process, because the fencer of the killed node kills it.
    holder = subprocess.Popen(["flock", "--no-fork", cluster.path(victim, "node-killed"), "sh", "-c", "echo; read _"],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    if not holder.stdout.readline():
        raise RuntimeError("the holder did not get its lock: " + cluster.messages())
    waiter = Waiter(cluster, other, "node-killed")
    # Kill the node at a random point between two renewals of its session.
    time.sleep(SETTLE_S + random.random() * TTL_S / 3)
    if waiter.granted:
        trouble("two processes hold the same lock")
    killed = time.monotonic()
    cluster.kill(victim)
    wait_until(lambda: waiter.granted, 4 * TTL_S)
    holder.kill()
    holder.communicate()
    if not waiter.granted:
        trouble("no grant within %d s after a holder's node was killed" % (4 * TTL_S))
        return None
    waiter.close()
    cluster.start([victim])
    return waiter.granted - killed


def measure(cluster):
    """Runs each kind of kill repeatedly, and returns a list of samples for each."""
    found = {"leader": [], "follower's node": [], "leader's node": []}
    for i in range(KILLS):
        progress("kill -9 of the leader, %d of %d" % (i + 1, KILLS))
        found["leader"].append(max(kill_leader(cluster)))
    for i in range(KILLS):
        which = "follower's node" if i % 2 else "leader's node"
        progress("kill -9 of a holder's node, %d of %d" % (i + 1, KILLS))
        victim = cluster.followers()[0] if i % 2 else cluster.leader()
        found[which].append(kill_node(cluster, victim))
    return found
