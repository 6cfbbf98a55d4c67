"""Runs a three-member etcd for comparison, on loopback or on the first hosts of a slow network."""

import contextlib
import http.client
import json
import os
import random
import shutil
import subprocess
import time

from bench_lib import base, end_with_parent, wait_until
from bench_nodes import make_network, NODES, own_address
from bench_places import time_line
from slow_network import address, inside

CLIENT_HOST = NODES[-1] + 1
LOCK = "etcdctl lock x true"
# etcd does not repeat a request that a follower has sent to a dead leader. A client that simply waited would measure
# etcd's request timeout instead of its election.
ATTEMPT_S = 0.1


def is_installed():
    return bool(shutil.which("etcd") and shutil.which("etcdctl"))


class Etcd:
    """Three etcd members and a client host. etcd's learners do not grant locks, so the counterpart of a lockfs learner
    is a fourth host on which etcdctl connects to the leader."""

    def __init__(self, name, loopback=False, prefix=lambda number: ()):
        self.network = None if loopback else make_network(CLIENT_HOST)
        self.name = name
        self.prefix = prefix
        self.processes = {}
        for number in NODES:
            self.launch(number)
        if not wait_until(self.leader, 60):
            self.stop()
            raise RuntimeError("etcd elects no leader")
        leader = self.leader()
        self.at = {"leader": leader, "learner": CLIENT_HOST,
                   "follower": next(number for number in NODES if number != leader)}

    def launch(self, number):
        members = ",".join("%d=%s" % (member, self.peer_url(member)) for member in NODES)
        with self.on_host(number):
            self.processes[number] = subprocess.Popen(
                [*self.prefix(number), "etcd", "--name", str(number), "--initial-cluster", members,
                 "--data-dir", "%s/%s-%d.data" % (base(), self.name, number),
                 "--listen-peer-urls", self.peer_url(number),
                 "--initial-advertise-peer-urls", self.peer_url(number),
                 "--listen-client-urls", self.client_url(number),
                 "--advertise-client-urls", self.client_url(number)],
                stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                preexec_fn=end_with_parent, start_new_session=True)

    def on_host(self, number):
        return inside(self.network.hosts[number]) if self.network else contextlib.nullcontext()

    def address(self, number, port=2370):
        return "%s:%d" % (address(number) if self.network else own_address(), port + number)

    def client_url(self, number):
        return "http://" + self.address(number)

    def peer_url(self, number):
        return "http://" + self.address(number, 2380)

    def ask(self, *words):
        """What etcdctl prints, or None if it fails."""
        with self.on_host(CLIENT_HOST):
            result = subprocess.run(["etcdctl", "--endpoints", ",".join(map(self.client_url, NODES)), *words],
                                    capture_output=True, text=True, check=False)
        return result.stdout if result.returncode == 0 else None

    def move_leader(self, number):
        members = json.loads(self.ask("member", "list", "--write-out", "json"))["members"]
        self.ask("move-leader", next("%x" % one["ID"] for one in members if self.peer_url(number) in one["peerURLs"]))
        if not wait_until(lambda: self.leader() == number, 30):
            raise RuntimeError("etcd does not move its leader")

    def leader(self):
        """Returns the number of the leader if all members agree on it, and otherwise None."""
        answer = self.ask("endpoint", "status", "--write-out", "json")
        if answer is None:
            return None
        states = [one["Status"] for one in json.loads(answer)]
        return next((number for number, state in zip(NODES, states)
                     if all(one.get("leader") == state["header"]["member_id"] for one in states)),
                    None)

    def time_lock(self, place):
        """Takes a lock on the host of that place, and returns the seconds that it took."""
        member = self.at["leader" if place == "learner" else place]
        with self.on_host(self.at[place]):
            return time_line("etcdctl --endpoints %s lock x true" % self.client_url(member))

    def grants_lock(self, number, lease):
        """Whether this member grants a new lock within ATTEMPT_S."""
        with contextlib.suppress(OSError), \
                contextlib.closing(http.client.HTTPConnection(self.address(number), timeout=ATTEMPT_S)) as connection:
            # Any 16 hexadecimal digits are valid base64.
            connection.request("POST", "/v3/lock/lock", json.dumps({"name": os.urandom(8).hex(), "lease": lease}))
            return connection.getresponse().status == 200
        return False

    def kill_leader(self):
        """Kills the leader, and later restarts it. Returns the milliseconds until a follower grants a lock again."""
        lease, leader = self.ask("lease", "grant", "600", "--write-out", "json"), self.leader()
        if not lease or not leader:
            raise RuntimeError("etcd has lost its leader too early")
        follower = next(number for number in NODES if number != leader)
        time.sleep(random.random() * 0.2)
        killed = time.monotonic()
        self.processes[leader].kill()
        self.processes[leader].wait()
        granted = wait_until(lambda: self.grants_lock(follower, json.loads(lease)["ID"]), 60)
        stall_ms = (time.monotonic() - killed) * 1000
        self.launch(leader)
        if not granted or not wait_until(self.leader, 60):
            raise RuntimeError("etcd does not recover from the death of its leader")
        return stall_ms

    def stop(self):
        for process in self.processes.values():
            process.kill()
            process.wait()
        if self.network:
            self.network.stop()
