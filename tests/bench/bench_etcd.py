"""Three members of etcd on the first hosts of a slow network, to compare lockfs with."""

import json
import shutil
import subprocess

from bench_lib import base, end_with_parent, wait_until
from bench_nodes import make_network, NODES
from bench_places import time_line
from slow_network import address, inside

CLIENT_HOST = NODES[-1] + 1
LOCK = "etcdctl lock x true"


def is_installed():
    return bool(shutil.which("etcd") and shutil.which("etcdctl"))


def client_url(number):
    return "http://%s:2379" % address(number)


def peer_url(number):
    return "http://%s:2380" % address(number)


class Etcd:
    """A learner of etcd grants no locks. What takes the place of a learner of lockfs is therefore a
    fourth host, whose etcdctl connects to the leader."""

    def __init__(self, name):
        self.network = make_network(CLIENT_HOST)
        self.processes = []
        members = ",".join("%d=%s" % (number, peer_url(number)) for number in NODES)
        for number in NODES:
            with inside(self.network.hosts[number]):
                self.processes.append(subprocess.Popen(
                    ["etcd", "--name", str(number), "--initial-cluster", members,
                     "--data-dir", "%s/%s-%d.data" % (base(), name, number),
                     "--listen-peer-urls", peer_url(number),
                     "--initial-advertise-peer-urls", peer_url(number),
                     "--listen-client-urls", client_url(number),
                     "--advertise-client-urls", client_url(number)],
                    stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                    preexec_fn=end_with_parent, start_new_session=True))
        if not wait_until(self.leader, 60):
            self.stop()
            raise RuntimeError("etcd elects no leader")
        leader = self.leader()
        self.at = {"leader": leader, "learner": CLIENT_HOST,
                   "follower": next(number for number in NODES if number != leader)}

    def leader(self):
        """The number of the member that all members take for the leader, or None."""
        with inside(self.network.hosts[CLIENT_HOST]):
            result = subprocess.run(
                ["etcdctl", "--endpoints", ",".join(map(client_url, NODES)), "endpoint", "status",
                 "--write-out", "json"], capture_output=True, check=False)
        if result.returncode != 0:
            return None
        states = [one["Status"] for one in json.loads(result.stdout)]
        return next((number for number, state in zip(NODES, states)
                     if all(one.get("leader") == state["header"]["member_id"] for one in states)),
                    None)

    def time_lock(self, place):
        """Takes a lock on the host of that place, and returns the seconds that it took."""
        member = self.at["leader" if place == "learner" else place]
        with inside(self.network.hosts[self.at[place]]):
            return time_line("etcdctl --endpoints %s lock x true" % client_url(member))

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.network.stop()
