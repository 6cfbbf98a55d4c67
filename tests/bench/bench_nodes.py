"""Starts a cluster for a benchmark, on loopback or on a slow network, and reads its counters."""

import contextlib
import glob
import ipaddress
import os
import re
import signal
import subprocess
import time

from bench_lib import base, clients, fence_options, LOCKFSD, Server, SMOKE, wait_until
import slow_network

NODES = (1, 2, 3)
JOINING_MAX = 10  # learners that are started at a time


def own_address():
    """Returns a loopback address unique to this process. On 127.0.0.1, another test could take a daemon's port."""
    return str(ipaddress.ip_address(0x7f800000 + os.getpid()))  # tests use the lower half


def make_network(count):
    """Creates a slow network with `count` new hosts."""
    switch = slow_network.new_namespace()
    slow_network.make_bridge(switch)
    return slow_network.SlowNetwork(switch, [slow_network.new_namespace() for _ in range(count)])


def pairs_in(text):
    lines = [line.split() for line in text.splitlines() if not line.startswith("#")]
    return {line[0]: line[1] for line in lines if len(line) == 2}


def pairs_of(path):
    with open(path) as file:
        return pairs_in(file.read())


def metrics_in(text):
    return {name: int(value) for name, value in pairs_in(text).items() if value.isdigit()}


class Cluster:
    """`servers` maps each node's number to its Server, or to None after a kill. With a `network`, each node runs on the
    host with the same number, and stop() also stops the network. prefix(number) returns words to put before a daemon's
    command line."""

    port = 7100  # the last port that was assigned

    def __init__(self, name, *options, daemon=LOCKFSD, voters=len(NODES), network=None, prefix=lambda number: ()):
        self.prefix = prefix
        self.name = name
        self.daemon = daemon
        self.options = options
        self.network = network
        self.servers = {}
        self.addresses = {}
        self.voters = self.add_nodes(voters)
        usage = subprocess.check_output([daemon, "--help"], text=True)
        self.has_ids = "--bootstrap" in usage
        if self.has_ids:
            self.begin_older_version("--key FILE" in usage)
        else:
            self.begin()

    def add_nodes(self, count):
        """Assigns numbers and addresses to `count` new nodes, and returns the numbers."""
        numbers = range(len(self.servers) + 1, len(self.servers) + 1 + count)
        for number in numbers:
            Cluster.port += 1
            host = slow_network.address(number) if self.network else own_address()
            self.servers[number] = None
            self.addresses[number] = "%s:%d" % (host, Cluster.port)
        return numbers

    def invite(self, request):
        with open(self.path(self.voters[0], ".lockfs", "members"), "r+b", buffering=0) as file:
            file.write(request.encode())
            while (answer := file.read(4096)) is None:  # EAGAIN until the join token is on the disk
                time.sleep(0.01)
            return answer.decode().split()[1]

    def begin(self):
        first, *others = self.voters
        self.launch([first])
        if others:
            self.start(others, "--join", self.invite("add uses %d" % len(others)))
        if not wait_until(lambda: all(self.metrics(number)["lockfs_voters"] == len(self.voters)
                                      for number in self.voters), 60):
            raise RuntimeError("not all nodes vote: " + self.messages())

    def add_learners(self, count):
        """Adds `count` learners, waits until all of them serve reads, and returns their numbers."""
        def answers(number):
            with contextlib.suppress(OSError):
                return bool(os.listdir(self.mount(number)))
            self.servers[number].must_serve()
            return False

        join_token = self.invite("add learner uses %d" % count)
        numbers = self.add_nodes(count)
        for first in range(0, count, JOINING_MAX):
            group = numbers[first:first + JOINING_MAX]
            self.launch(group, "--join", join_token, timeout_s=600)
            if not wait_until(lambda: all(map(answers, group)), 600):
                raise RuntimeError("not all learners answer: " + self.messages())
        return numbers

    def begin_older_version(self, has_keys):
        """Starts a cluster of a version that predates join tokens, and perhaps keys. bench_against needs that."""
        self.options += ("--peers", ",".join("%d=%s" % pair for pair in self.addresses.items()))
        if has_keys:
            key = "%s/%s.key" % (base(), self.name)
            subprocess.run([self.daemon, "--make-key", key], check=True)
            self.options += ("--key", key)
        self.start(self.voters, "--bootstrap")

    def launch(self, numbers, *options, timeout_s=60):
        """Starts these daemons, and waits until they are mounted. It does not wait for a quorum."""
        for number in numbers:
            data = "%s/%s-%d.data" % (base(), self.name, number)
            os.makedirs(data, exist_ok=True)
            mount = self.mount(number)
            argv = [self.daemon, "-f", "--unguarded", "--drain-timeout", "1", "--data", data,
                    *(("--id", str(number)) if self.has_ids else ()), *fence_options(self.daemon),
                    "--listen", self.addresses[number], *self.options, *options, mount]
            with (slow_network.inside(self.network.hosts[number]) if self.network
                  else contextlib.nullcontext()):
                self.servers[number] = Server([*self.prefix(number), *argv], mount)
        for number in numbers:
            self.servers[number].wait_mounted(timeout_s)

    def start(self, numbers, *options):
        self.launch(numbers, *options)
        if not wait_until(self.is_whole, 60):
            raise RuntimeError("the cluster is not whole: " + self.messages())

    def messages(self):
        return "\n".join(server.messages() for server in self.servers.values() if server)

    def mount(self, number):
        return "%s/%s-%d.mnt" % (base(), self.name, number)

    def mounts(self):
        return [self.mount(number) for number in self.voters]

    def path(self, number, *names):
        return os.path.join(self.mount(number), *names)

    def status(self, number):
        return pairs_of(self.path(number, ".lockfs", "status"))

    def is_whole(self):
        """Whether all voters are connected, agree on the leader, and have applied all committed entries."""
        states = [self.status(number) for number in self.voters]
        metrics = [self.metrics(number) for number in self.voters]
        leaders = {state["leader"] for state in states}
        committed = max(int(state["commit_index"]) for state in states)
        return (len(leaders) == 1 and leaders != {"-"} and
                all(state["term"] == states[0]["term"] for state in states) and
                all(int(state["applied_index"]) >= committed for state in states) and
                all(one["lockfs_peers_up"] == len(self.voters) - 1 for one in metrics))

    def leader(self):
        """The number of the node that leads."""
        found = []

        def ask():
            states = {number: self.status(number) for number in self.voters if self.servers[number]}
            leaders = {state["leader"] for state in states.values()}
            found[:] = [number for number, state in states.items() if {state["node"]} == leaders]
            return len(found) == 1

        if not wait_until(ask, 30):
            raise RuntimeError("there is no leader: " + self.messages())
        return found[0]

    def followers(self):
        leader = self.leader()
        return [number for number in self.voters if number != leader]

    def metrics(self, number):
        with open(self.path(number, ".lockfs", "metrics")) as file:
            return metrics_in(file.read())

    def all_metrics(self):
        return {number: self.metrics(number) for number in self.voters}

    def cpu_ns(self):
        """Returns the total CPU time of the daemons' event loops, and that of their other threads."""
        spent = [server.cpu_ns() for server in self.servers.values()]
        return sum(first for first, _ in spent), sum(others for _, others in spent)

    def resident_kib(self):
        return sum(server.resident_kib() for server in self.servers.values())

    def must_serve(self):
        for server in self.servers.values():
            server.must_serve()

    def measure(self, where, mode, count=1, **named):
        """Runs clients() on the mount of node `where`, or on those of all voters if that is None. Adds the daemons' CPU
        time and memory to the result."""
        before, resident = self.cpu_ns(), self.resident_kib()
        values = clients(self.mounts() if where is None else self.mount(where), mode, count,
                         **named)
        after = self.cpu_ns()
        self.must_serve()
        if values and values["cycles"]:
            values["cpu_us"] = (after[0] - before[0]) / 1000 / values["cycles"]
            values["pool_us"] = (after[1] - before[1]) / 1000 / values["cycles"]
            values["resident_mib"] = self.resident_kib() / 1024
            values["grown_kib"] = (self.resident_kib() - resident) * 1000 / values["cycles"]
        return values

    def kill(self, number):
        self.servers[number].kill()
        self.servers[number] = None

    def stop(self):
        """Stops all daemons. The learners stop first, while there is still a quorum to record that."""
        if self.network:
            self.network.set_round_trip(0)
        for server in reversed(self.servers.values()):
            if server:
                server.stop()
        if self.network:
            self.network.stop()


# ---- counts

COUNTED = {
    "messages": "lockfs_peer_messages_sent_total",
    "writes": "lockfs_peer_writes_total",
    "bytes": "lockfs_peer_bytes_sent_total",
    "syncs": "lockfs_log_syncs_total",
    "entries": "lockfs_log_entries_total",
    "requests": "lockfs_requests_total",
}
SETTLE_S = 0.1  # the time for the last cycle's release to reach all logs


class Counter:
    """Measures how much the nodes' counters grow during a call, minus their growth in an idle cluster."""

    def __init__(self, cluster):
        self.cluster = cluster
        idle = self.look(), time.sleep(0.2 if SMOKE else 2), self.look()
        begin, end = idle[0], idle[2]
        seconds = end["time"] - begin["time"]
        # Reading the metrics causes FUSE requests itself. Each interval includes those of one reading.
        self.look_requests = {number: end[number]["requests"] - begin[number]["requests"]
                              for number in NODES}
        self.idle = {number: {name: (end[number][name] - begin[number][name]) / seconds
                              for name in COUNTED if name != "requests"} for number in NODES}

    def look(self):
        time.sleep(SETTLE_S)
        found = {number: {name: values[metric] for name, metric in COUNTED.items()}
                 for number, values in self.cluster.all_metrics().items()}
        found["time"] = time.monotonic()
        return found

    def during(self, call):
        """Runs call(). Returns the counts, indexed by node and name, and the result of the call."""
        begin = self.look()
        result = call()
        end = self.look()
        seconds = end["time"] - begin["time"]
        counts = {}
        for number in NODES:
            counts[number] = {}
            for name in COUNTED:
                idle = (self.look_requests[number] if name == "requests"
                        else self.idle[number][name] * seconds)
                counts[number][name] = end[number][name] - begin[number][name] - idle
        return counts, result


# ---- system calls

KINDS = {
    "read of /dev/fuse": r"read\(\d+</dev/fuse>.* = \d",
    "read of /dev/fuse, empty": r"read\(\d+</dev/fuse>.* = -1 EAGAIN",
    "reply to /dev/fuse": r"writev\(\d+</dev/fuse>",
    "read from a peer": r"(read|recvmsg)\(\d+<(TCP|socket):.* = \d",
    "read from a peer, empty": r"(read|recvmsg)\(\d+<(TCP|socket):.* = -1 EAGAIN",
    "send to a peer": r"(write|sendto|sendmsg)\(\d+<(TCP|socket):",
    "write of the log": r"pwrite64\(\d+<[^>]*/log-",
    "fdatasync (on the pool)": r"fdatasync\(",
    "wake-up by or of the pool": r"(read|write)\(\d+<anon_inode:\[eventfd\]|futex\(.*FUTEX_WAKE",
    "wait of the pool for work": r"futex\(.*FUTEX_WAIT",
    "timer": r"timerfd_settime|read\(\d+<anon_inode:\[timerfd\]",
    "wait for events": r"epoll_p?wait",
}


def trace_calls(cluster, call):
    """Traces the daemons while call() runs. Returns {node: {kind: (calls, seconds)}} and the result of the call."""
    tracers = []
    for number in NODES:
        path = "%s/calls-%d" % (base(), number)
        tracers.append(subprocess.Popen(
            ["strace", "-ff", "-qq", "-T", "-y", "-o", path, "-p",
             str(cluster.servers[number].pid())], stdin=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL))
    wait_until(lambda: all(glob.glob("%s/calls-%d.*" % (base(), number)) for number in NODES), 10)
    time.sleep(0.1)
    result = call()
    for tracer in tracers:
        tracer.send_signal(signal.SIGINT)
        tracer.wait()
    found = {}
    for number in NODES:
        found[number] = {}
        for path in glob.glob("%s/calls-%d.*" % (base(), number)):
            with open(path, errors="replace") as file:
                sort_calls(file, found[number])
            os.unlink(path)
    return found, result


def sort_calls(lines, found):
    for line in lines:
        duration = re.search(r"<(\d+\.\d+)>$", line)
        if not duration:
            continue
        kind = next((kind for kind, pattern in KINDS.items() if re.match(pattern, line)), "others")
        calls, seconds = found.get(kind, (0, 0))
        found[kind] = calls + 1, seconds + float(duration[1])
