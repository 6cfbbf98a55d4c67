"""Shared code of the cluster tests. It runs real daemons, each on what appears to be a separate machine.

Each node has its own network, pid, host name and mount namespaces. A bridge in a further network
namespace is the switch between them, and its nftables rules drop packets from one node to another.
The namespaces of a node belong to its process 1. When that process ends, the node's processes, mounts
and connections are gone. It always ends with the test.

Programs on a node are agents (lockfs_test), which the node starts. The test process does not see a
node's mount, so it reads that through agents too.
"""

import contextlib
import ctypes
import functools
import os
import random
import signal
import socket
import struct
import subprocess
import sys
import time
import traceback

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "mount"))
import lockfs_test as t  # noqa: E402
import slow_network  # noqa: E402

PORT = 7101
# Options for tests that wait for timeouts: a lease lasts 3 s, and an election starts after 0.2 s.
QUICK = ("--ttl", "3", "--election-ms", "200", "--heartbeat-ms", "40")
TTL_S = 3
# The longest wait for a failover: twice the TTL is promised, and the rest allows for a busy machine.
FAILOVER_S = 2 * TTL_S + 10

# In an old cluster (see OLD in tests/README.md), the machines' uptime passes 2^32 ms this many seconds into the test,
# when the cluster is already running.
OLD_UPTIME_S = 6

CLONE_NEWUTS, CLONE_NEWNET = 0x04000000, 0x40000000

_libc = ctypes.CDLL(None, use_errno=True)


def seed():
    """Chooses, prints and returns the random seed of this run. SEED=n repeats a run."""
    number = int(os.environ.get("SEED") or random.randrange(1 << 30))
    t.note("SEED=%d" % number)
    return number


# ---- machines


@functools.lru_cache(maxsize=None)
def _ahead_s():
    """Returns the offset of the machines' uptime. All use the same offset, so that their times can be compared."""
    return t.old_uptime(OLD_UPTIME_S)


class Init(t.Agent):
    """Process 1 of a machine's namespaces. It starts all other processes of the machine."""

    def __init__(self, name):
        mine, theirs = socket.socketpair()
        read_end, write_end = os.pipe()
        ahead_s = _ahead_s()
        self.pid = os.fork()
        if self.pid == 0:
            _run_init(theirs, write_end, name, ahead_s)
        theirs.close()
        os.close(write_end)
        self._attach(mine, None)
        t.forget_agent(self)  # an init must outlive its daemons
        with os.fdopen(read_end) as file:
            self.outer_pid = int(file.read())
        self.getpid()

    def run(self, *argv):
        error = self.run_program(list(argv))
        if error:
            raise RuntimeError("%s: %s" % (" ".join(argv), error))


def _run_init(sock, write_end, name, ahead_s):
    """Makes the namespaces and forks their process 1, which serves as an agent. The parent waits for it."""
    try:
        t.check_libc(_libc.prctl(t.PR_SET_PDEATHSIG, signal.SIGKILL))
        t.check_libc(_libc.unshare(t.CLONE_NEWNS | CLONE_NEWUTS | t.CLONE_NEWPID | CLONE_NEWNET))
        t.enter_uptime(ahead_s)
        inner = os.fork()
        if inner != 0:
            os.write(write_end, b"%d" % inner)
            os.closerange(3, 1024)
            os.waitpid(inner, 0)
            os._exit(0)
        os.close(write_end)
        socket.sethostname(name)
        for argv in (["mount", "-t", "proc", "proc", "/proc"], ["ip", "link", "set", "lo", "up"]):
            subprocess.run(argv, check=True)
        t.serve(sock, None, None)
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(1)


_children = {}


def _spawn(argv, log_path, environment):
    with open(log_path, "a") as log:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                   env=dict(os.environ, **environment))
    _children[process.pid] = process
    return process.pid


def _poll_child(pid):
    return _children[pid].poll()


def _run_program(argv, text=None):
    result = subprocess.run(argv, input=text, text=True, capture_output=True, check=False)
    return result.stderr.strip() or "failed" if result.returncode != 0 else None


def _flush_connection_tracking():
    """As `conntrack -F` does."""
    netlink_netfilter, delete, request_with_answer = 12, 0x102, 5
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, netlink_netfilter) as sock:
        sock.send(struct.pack("=IHHIII", 20, delete, request_with_answer, 0, 0, 0))
        return struct.unpack_from("=i", sock.recv(4096), 16)[0]


t.AGENT_CALLS.update(spawn=_spawn, poll_child=_poll_child, run_program=_run_program,
                     code_and_output=t.code_and_output, flush_connection_tracking=_flush_connection_tracking)


class Process:
    """A process that an Init has started. It has the methods of subprocess.Popen that the tests need."""

    def __init__(self, init, argv, log_path, environment):
        self.init = init
        self.program = argv[0]
        self.number = init.spawn(argv, log_path, environment)
        self.pid = t.outer_pid(init.outer_pid, self.number)
        self.returncode = None
        self.terminated = False

    def poll(self):
        if self.returncode is None:
            self.returncode = self.init.poll_child(self.number)
            t.report_fatal_signal(self.program, self.returncode)
        return self.returncode

    def wait(self, timeout_s=None):
        if not t.comes_true(lambda: self.poll() is not None, (timeout_s or 60) / t.SLOW):
            raise subprocess.TimeoutExpired("lockfsd", timeout_s)
        return self.returncode

    def send_signal(self, number):
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self):
        """Sends SIGTERM only once, since a second one would cut the drain short."""
        if not self.terminated:
            self.terminated = True
            self.send_signal(signal.SIGTERM)

    def kill(self):
        self.send_signal(signal.SIGKILL)


# ---- nodes


class ClusterNode(t.Node):
    """A node whose mount is visible only on its own machine: through agent(), cat() and the like."""

    def __init__(self, cluster, number, options, **named):
        super().__init__(*options, **named)
        self.cluster = cluster
        self.number = number
        self.stopped = False
        self.has_started = False
        self.host = slow_network.address(number)
        self.name = "node%d" % number
        self.init = Init(self.name)
        self.program = t.LOCKFSD
        self.foreground = ["-f"]
        self._shared_agent = None

    # ---- programs on the node

    def agent(self):
        return self.init.child()

    def shared_agent(self):
        """A shared agent for short calls. If it hangs in a call or has ended, a new one replaces it."""
        if self._shared_agent is None or self._shared_agent.busy or not self._shared_agent.is_alive or self._shared_agent.is_dead():
            self._shared_agent = self.agent()
        return self._shared_agent

    def cat(self, *names):
        return self.shared_agent().cat(self.path(*names))

    def put(self, text, *names):
        return self.shared_agent().put(self.path(*names), text)

    def ls(self, *names):
        return sorted(self.shared_agent().listdir(self.path(*names)))

    def rows(self, *names):
        return [t.Row(line) for line in self.cat(*names).splitlines()]

    def make_unlimited(self):
        self.shared_agent().make_unlimited(self.unlimited())
        return self

    def state(self):
        """`.lockfs/status` as a dictionary."""
        lines = self.cat(".lockfs", "status").splitlines()
        return dict(line.split(None, 1) for line in lines if " " in line)

    def member(self, *words):
        return tuple(self.shared_agent().code_and_output(self.member_argv(*words)))

    def members(self):
        """`.lockfs/members` as a dictionary from each name to the other columns."""
        lines = self.cat(".lockfs", "members").splitlines()
        return {line.split()[0]: line.split()[1:] for line in lines}

    def voters(self):
        return sorted(name for name, row in self.members().items() if row[0] == "voter")

    # ---- the daemon

    def address(self):
        return self.host

    def move(self, host):
        """Gives the machine another address."""
        self.init.run("ip", "address", "del", self.host + "/24", "dev", "wire")
        self.init.run("ip", "address", "add", host + "/24", "dev", "wire")
        self.host = host

    def first_options(self):
        """Returns the options for the first start. Node 1 creates the cluster, and the others get a join token."""
        return [] if self.number == 1 else ["--join", self.cluster.join_token()]

    def argv(self, *options):
        return [self.program, *self.foreground, *self.alone, "--data", self.data,
                "--drain-timeout", "3", *options, self.mount]

    @contextlib.contextmanager
    def in_background(self):
        """Starts daemons without -f. `process` then ends when the daemon has gone to the background."""
        self.foreground = []
        yield
        self.foreground = ["-f"]

    def spawn(self, *options):
        """Starts the daemon without waiting for it. If no options are given, the first start creates or joins the
        cluster, and later starts rely on the data directory."""
        if not options and not self.has_started:
            options = (*self.first_options(), *self.options)
            if t.is_old() and self.number == 1:
                t.make_old(self.argv(*options))
        self.has_started = True
        self.process = Process(self.init, self.argv(*options, *self.cluster.always), self.log_path,
                               self.environment)

    def is_up(self):
        # Read mountinfo from outside, because an access to the mount would block if the daemon hangs.
        with open("/proc/%d/mountinfo" % self.init.outer_pid) as file:
            found = [line.partition(" - ") for line in file if line.split()[4] == self.mount]
        return bool(found) and found[-1][2].startswith("fuse.lockfs")

    def start(self, *options):
        self.unmount()
        return super().start(*options)

    def unmount(self):
        """Removes the dead mount that a killed daemon has left."""
        while self.is_up():
            self.init.run("umount", "-l", self.mount)

    def log_since(self, since=0):
        """Returns the daemon's log, starting at the offset `since`."""
        return self.log()[since:]

    def answer_prompt_with(self, word):
        """Passes `word` on standard input at each later start of the daemon, as the answer to its prompt."""
        self.program = self.data + ".answers"
        with open(self.program, "w") as file:
            file.write('#!/bin/sh\nexec "%s" "$@" <<END\n%s\nEND\n' % (t.LOCKFSD, word))
        os.chmod(self.program, 0o700)

    def start_refused(self, *options, timeout_s=30):
        """Starts a daemon that should refuse to start. Returns its exit code and its output."""
        before = len(self.log())
        self.unmount()
        self.spawn(*options)
        code = self.wait(timeout_s)
        if code is None:
            self.kill()
        output = self.log_since(before).strip()
        t.note("lockfsd said: " + output)
        return code, output

    def worker(self):
        """Returns the PID of the current or most recent worker, in the node's PID namespace."""
        return int(t.cat("/proc/%d/root%s/lock" % (self.init.outer_pid, self.data)))

    def worker_pid(self):
        return self.process.pid if self.alone else t.outer_pid(self.process.pid, self.worker())

    def freeze(self):
        """Stops the supervisor and the worker by SIGSTOP, until thaw()."""
        self.stopped = True
        self.pause()

    def thaw(self):
        self.stopped = False
        self.resume()

    def kill(self, spares_fencer=False):
        self.stopped = False
        super().kill(spares_fencer)

    def die(self):
        """Kills the machine with all its processes."""
        self.init.kill()
        self.process = None

    def boot(self):
        """Boots the machine again after die(). It keeps its disk. The daemon is not started yet."""
        self.init = Init(self.name)
        self._shared_agent = None
        # The kernel removes the old veth pair asynchronously, so it may still exist.
        self.cluster.switch.run_program(["ip", "link", "delete", "port%d" % self.number])
        self.cluster._connect(self)

    def is_alive(self):
        return self.process is not None and self.process.poll() is None

    def is_responsive(self):
        return self.is_alive() and not self.stopped

    def serves(self):
        """Whether a lock can be taken here, and the cluster knows the node's name."""
        name = self.path("serves-%d" % self.number)
        fd = t.outcome(self.shared_agent().flock_file, name, t.EXCLUSIVE | t.NONBLOCK)
        if isinstance(fd, int):
            # Unlock explicitly. After only a close, other nodes might still list the claim (rule B6).
            t.outcome(self.shared_agent().flock, fd, t.UNLOCK)
            self.shared_agent().close(fd)
        return isinstance(fd, int) and self.state()["node"] == self.name


class Nat:
    """A masquerading router with `nodes` behind it. To cut these nodes off, pass the router to Cluster.cut() or
    isolate(). It silently drops the packets of connections that it does not know."""

    RULES = """table ip nat {
        chain leaving { type nat hook postrouting priority 100; oifname "wire" masquerade random; }
        chain passing { type filter hook forward priority 0; ct state invalid drop; iifname "wire" ct state new drop; }
        chain arriving { type filter hook input priority 0; meta l4proto tcp drop; }
    }
    """

    def __init__(self, cluster, *nodes, number=200):
        self.number = number
        self.init = Init("nat")
        cluster._connect(self)
        slow_network.make_bridge(slow_network.namespace_of(self.init.outer_pid))
        self.init.run("ip", "address", "add", "192.168.0.254/24", "dev", "bridge")
        error = self.init.run_program(["nft", "-f", "-"], self.RULES)
        if error:
            raise RuntimeError("nft: " + error)
        self.init.run("sh", "-ec", "cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 0 >netfilter/nf_conntrack_tcp_loose")
        for node in nodes:
            port = "port%d" % node.number
            subprocess.run(["nsenter", "--net=/proc/%d/ns/net" % cluster.switch.outer_pid,
                            "ip", "link", "set", port, "netns", str(self.init.outer_pid)], check=True)
            self.init.run("ip", "link", "set", port, "master", "bridge", "up")
            node.move("192.168.0.%d" % node.number)
            node.init.run("ip", "route", "add", "default", "via", "192.168.0.254")

    def address(self):
        return slow_network.address(self.number)

    def forget(self):
        """Makes the router forget all connections. Neither end is notified."""
        if self.init.flush_connection_tracking() != 0:
            raise RuntimeError("the connection tracking cannot be flushed")


class Cluster:
    def __init__(self, *options, count=3, always=(), environment=None, slow=False):
        """Creates `count` machines. Node 1 creates the cluster, and each other node joins it at its first start.

        A daemon gets `options` at its first start, and `always` at every start. `environment` is a function from a
        node's number to the environment variables of its daemon. set_round_trip() requires `slow`."""
        self.always = always
        self.count = count
        self._cuts = {}
        self.switch = Init("switch")
        switch = slow_network.namespace_of(self.switch.outer_pid)
        slow_network.make_bridge(switch)
        self.nodes = [ClusterNode(self, i + 1, options,
                                  environment=environment(i + 1) if environment else None)
                      for i in range(count)]
        self.network = None
        if slow:
            self.network = slow_network.SlowNetwork(
                switch, [slow_network.namespace_of(node.init.outer_pid) for node in self.nodes])
        else:
            for node in self.nodes:
                self._connect(node)
        t.at_end(self._end)

    def _connect(self, node):
        port = "port%d" % node.number
        # Each end is made in its own namespace, so that its name cannot collide with another test's.
        subprocess.run(["ip", "link", "add", "wire", "netns", str(node.init.outer_pid),
                        "type", "veth", "peer", "name", port,
                        "netns", str(self.switch.outer_pid)], check=True)
        self.switch.run("ip", "link", "set", port, "master", "bridge", "up")
        node.init.run("ip", "address", "add", node.address() + "/24", "dev", "wire")
        node.init.run("ip", "link", "set", "wire", "up")

    def join_token(self, *options):
        def invite():
            code, output = self.leader().member("add", "--print-only", *options)
            return code == 0 and output.splitlines()[0]  # a warning may follow
        found = t.comes_true(invite, 60)
        if not found:
            raise RuntimeError("no join token can be created")
        return found

    def __iter__(self):
        return iter(self.nodes)

    def start(self, *nodes):
        """Starts these nodes, by default all. Waits until they serve requests and enough of them are voters."""
        nodes = nodes or self.nodes
        new = [node for node in nodes if not node.has_started]
        for node in nodes:
            node.start()
        self.wait_ready(*nodes)
        voters = min(7, len(new) - 1 + len(new) % 2)
        if not t.comes_true(lambda: all(len(node.voters()) >= voters for node in new), 60):
            raise RuntimeError("the nodes do not vote")
        return self

    def wait_ready(self, *nodes):
        """Waits until these nodes serve, by default all."""
        for node in nodes or self.nodes:
            if not t.comes_true(node.serves, 60):
                raise RuntimeError("node %d does not serve" % node.number)
        return self

    def leader(self, *nodes, timeout_s=30):
        """Returns the leader of the latest term among these nodes, by default among all that answer."""
        def find():
            states = [(node, node.state()) for node in nodes or self.nodes if node.is_responsive()]
            leading = [(int(state["term"]), node) for node, state in states
                       if state["role"] == "leader"]
            return max(leading, key=lambda one: one[0])[1] if leading else None
        found = t.comes_true(find, timeout_s)
        if not found:
            raise RuntimeError("there is no leader")
        return found

    def others(self, *nodes):
        return [node for node in self.nodes if node not in nodes]

    def followers(self):
        return self.others(self.leader())

    def set_fence(self, value):
        self.leader().set_fence(value)

    # ---- the network

    def set_round_trip(self, ms, *nodes):
        """Sets the round trip between these nodes, by default all, and any other node."""
        self.network.set_round_trip(ms, *(node.number for node in nodes))

    def cut(self, a, b, one_way=False):
        """Drops all packets from a to b, and from b to a unless `one_way`."""
        self.drop([(a, b)] if one_way else [(a, b), (b, a)])

    def isolate(self, node):
        self.drop([pair for other in self.others(node) for pair in ((node, other), (other, node))])

    def isolate_from_reads(self, node):
        """Isolates the node, and waits until its read lease has expired, which takes less than an election timeout."""
        settings = dict(line.split(None, 1) for line in node.cat(".lockfs", "settings").splitlines())
        self.isolate(node)
        time.sleep(int(settings["election_ms"]) / 1000)

    def drop(self, pairs, percent=100, longer_than=0):
        """For each pair (sender, receiver), drops `percent` percent of the packets that exceed `longer_than` bytes."""
        self._cuts.update({(a.number, b.number): (percent, longer_than) for a, b in pairs})
        self._apply()

    def heal_link(self, a, b):
        """Reconnects a and b. Other cuts remain."""
        for pair in ((a.number, b.number), (b.number, a.number)):
            self._cuts.pop(pair, None)
        self._apply()

    def heal(self):
        self._cuts.clear()
        self._apply()

    def _apply(self):
        rules = ['iifname "port%d" oifname "port%d" meta length > %d %s drop' %
                 (*ports, longer_than, "numgen random mod 100 < %d" % percent if percent < 100 else "")
                 for ports, (percent, longer_than) in sorted(self._cuts.items())]
        text = "\n".join(["table bridge cuts", "delete table bridge cuts", "table bridge cuts {",
                          "chain forward {",
                          "type filter hook forward priority 0; policy accept;",
                          *rules, "}", "}", ""])
        error = self.switch.run_program(["nft", "-f", "-"], text)
        if error:
            raise RuntimeError("nft: " + error)

    def _end(self):
        self.heal()
        if self.network:
            self.set_round_trip(0)
        for node in self.nodes:
            if node.stopped and node.is_alive():
                node.thaw()
        # Stop all daemons at once. If they stopped in turn, the last one would have no quorum.
        ending = [node for node in self.nodes if node.is_alive()]
        for node in ending:
            node.process.terminate()
        t.same([node.wait() for node in ending], [0] * len(ending), "all daemons exit with 0")
        if self.network:
            self.network.stop()


# ---- common operations and checks


def token_or_errno(agent, fd):
    """Returns the token of the handle's claim, or the name of an errno."""
    return t.outcome(agent.token_of, fd)


def try_acquire(agent, path):
    """Tries once to acquire the lock. Returns a descriptor, or the name of an errno."""
    return t.outcome(agent.acquire, path)


def acquires_within(agent, path, timeout_s):
    """Tries to acquire until the timeout. Returns the descriptor or the last errno, and the time taken."""
    began = time.monotonic()
    while True:
        got = try_acquire(agent, path)
        took = time.monotonic() - began
        if isinstance(got, int) or took > timeout_s * t.SLOW:
            return got, took


def token_at(node):
    """Acquires and releases a lock on the node, and returns its token."""
    fd, _ = acquires_within(node.shared_agent(), node.unlimited("job"), 30)
    number = node.shared_agent().token_of(fd)
    node.shared_agent().unlink(node.unlimited("job"))
    node.shared_agent().close(fd)
    return number


def check_equal(cluster):
    """Checks that all nodes have applied the same entries, and report the same counts."""
    def differs():
        states = [node.state() for node in cluster]
        if len({state["applied_index"] for state in states}) > 1:
            return ["not applied everywhere"]
        return [name for name in ("token", "locks", "claims", "waiters", "contents_bytes")
                if len({state[name] for state in states}) > 1]
    equal = t.comes_true(lambda: differs() == [], 20)
    return t.same([] if equal else differs(), [], "all nodes have the same applied index and the same state")


def touch(path):
    with open(path, "w"):
        pass
