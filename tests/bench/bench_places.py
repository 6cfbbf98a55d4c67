"""Starts a cluster on a slow network, and runs commands on a node that is chosen by its place, such as "follower"."""

import concurrent.futures
import contextlib
import fcntl
import os
import subprocess
import threading
import time

from bench_lib import base, LOCKFSD, SMOKE, trouble
from bench_nodes import Cluster, make_network, metrics_in, NODES
import everyday_commands as everyday

NEAR_MS = 1  # the round trip between machines that are near each other


# ---- clusters

class Distant(Cluster):
    """Three voters and a learner on a slow network."""

    def __init__(self, name, daemon=LOCKFSD):
        super().__init__(name, daemon=daemon, network=make_network(len(NODES) + 1))
        learner, = self.add_learners(1)
        follower, other = self.followers()
        self.at = {"leader": self.leader(), "follower": follower, "other": other,
                   "learner": learner}
        self.term = self.status(learner)["term"]
        self.held = []

    def path_at(self, place, *names):
        return self.path(self.at[place], *names)

    def lockfs(self):
        return os.path.dirname(self.daemon) + "/lockfs"

    def shell(self, place, line, on=None):
        return time_line(line, M=self.path_at(on or place), LOCKFS=self.lockfs(), PLACE=place)

    def prepare(self):
        self.shell("leader", everyday.PREPARE)
        self.held = [take(self.path_at("other", name)) for name in everyday.HELD]

    def stop(self):
        had_election = self.status(self.at["leader"])["term"] != self.term
        for fd in self.held:
            os.close(fd)
        super().stop()
        if had_election and not SMOKE:
            trouble("%s had an election, so its figures may be of the wrong nodes" % self.name)


@contextlib.contextmanager
def running(cluster):
    try:
        yield cluster
    finally:
        cluster.stop()


def move_away(cluster, place, round_trip_ms):
    """Sets the round-trip time from the node at `place` to the others, and NEAR_MS among those."""
    cluster.network.set_round_trip(NEAR_MS)
    cluster.network.set_round_trip(round_trip_ms, cluster.at[place])


class Counters:
    """Reads a node's metrics. The file is kept open, because opening it would take a round trip."""

    def __init__(self, cluster, node):
        self.file = open(cluster.path(node, ".lockfs", "metrics"), "rb", buffering=0)

    def sum_of(self, *names):
        values = metrics_in(os.pread(self.file.fileno(), 1 << 16, 0).decode())
        return sum(values["lockfs_" + name] for name in names)

    def close(self):
        self.file.close()


# ---- clients

def timed(call, *args):
    began = time.monotonic()
    call(*args)
    return time.monotonic() - began


def time_line(line, **variables):
    """Runs a line of bash, and returns the seconds that it took."""
    began = time.monotonic()
    result = subprocess.run(["bash", "-c", line], cwd="/", stdin=subprocess.DEVNULL, text=True,
                            capture_output=True, env=dict(os.environ, HOME=base(), **variables),
                            check=False)
    if result.returncode != 0:
        raise RuntimeError("%s: status %d: %s" % (line, result.returncode, result.stderr.strip()))
    return time.monotonic() - began


def take(path):
    fd = os.open(path, os.O_RDWR | os.O_CREAT)
    fcntl.flock(fd, fcntl.LOCK_EX)
    return fd


@contextlib.contextmanager
def repeating(call, interval_s):
    """Repeats a call in a background thread every `interval_s`, or back to back if the call takes longer."""
    over = threading.Event()

    def repeat():
        while not over.wait(max(0, interval_s - timed(call))):
            pass

    with concurrent.futures.ThreadPoolExecutor() as pool:
        thread = pool.submit(repeat)
        try:
            yield
        finally:
            over.set()
        thread.result()
