"""
What the tests of clusters share: real daemons, each on what looks like a machine of its own.

Each node has its own network, process numbers, host name and mounts. A switch, a bridge in a
network of its own, joins them; nftables cuts there what goes from one node to another. All of it
hangs on one process for each node, number 1 in there: when that ends, all that runs there and all
that is mounted or connected is gone. It ends with the test, whatever ends that.

Programs "on a node" are agents (lockfs_test), which the node makes. What a test looks at itself, it
looks at through such agents: their answers are what the node says.
"""

import contextlib
import ctypes
import functools
import os
import random
import signal
import socket
import subprocess
import sys
import time
import traceback

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "mount"))
import lockfs_test as t  # noqa: E402
import slow_network  # noqa: E402

PORT = 7101
# What tests use where time matters: losses after 3 s, elections after 0.2 s.
QUICK = ("--ttl", "3", "--election-ms", "200", "--heartbeat-ms", "40")
TTL_S = 3
# What nobody waits for longer than: the promise is twice the TTL, the rest is for a busy machine.
FAILOVER_S = 2 * TTL_S + 10

# A machine's uptime passes 2^32 ms when it has run for so long, where clusters are old: they have
# begun by then.
OLD_UPTIME_S = 6

CLONE_NEWNS, CLONE_NEWUTS = 0x00020000, 0x04000000
CLONE_NEWPID, CLONE_NEWNET = 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1

_libc = ctypes.CDLL(None, use_errno=True)


def seed():
    """The seed of this run, which is printed; SEED=n gives it back."""
    number = int(os.environ.get("SEED") or random.randrange(1 << 30))
    t.note("SEED=%d" % number)
    return number


# ---- machines


@functools.lru_cache(maxsize=None)
def _ahead_s():
    """The clocks of all machines of a test show the same, so that what they saw can be compared."""
    return t.old_uptime(OLD_UPTIME_S)


class Init(t.Agent):
    """Process number 1 of namespaces of its own. It starts what runs there."""

    def __init__(self, name):
        mine, theirs = socket.socketpair()
        read_end, write_end = os.pipe()
        ahead_s = _ahead_s()
        self.pid = os.fork()
        if self.pid == 0:
            _live(theirs, write_end, name, ahead_s)
        theirs.close()
        os.close(write_end)
        self._become(mine, None)
        t.forget_agent(self)  # it ends after all others
        t.list_process(self.pid)
        with os.fdopen(read_end) as file:
            self.pid_here = int(file.read())
        t.list_process(self.pid_here)
        self.getpid()

    def run(self, *argv):
        error = self.run_program(list(argv))
        if error:
            raise RuntimeError("%s: %s" % (" ".join(argv), error))


def _live(sock, write_end, name, ahead_s):
    """The life of the process outside the namespaces, and of the one inside."""
    try:
        t.check(_libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL))
        t.check(_libc.unshare(CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWPID | CLONE_NEWNET))
        t.enter_uptime(ahead_s)
        inner = os.fork()
        if inner != 0:
            os.write(write_end, b"%d" % inner)
            os.closerange(3, 1024)
            os.waitpid(inner, 0)
            os._exit(0)
        os.close(write_end)
        socket.sethostname(name)
        for argv in (["mount", "--make-rprivate", "/"], ["mount", "-t", "proc", "proc", "/proc"],
                     ["ip", "link", "set", "lo", "up"]):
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


t.ACTS.update(spawn=_spawn, poll_child=_poll_child, run_program=_run_program,
              code_and_output=t.code_and_output)


class Process:
    """A child of an init, with what tests use of subprocess.Popen."""

    def __init__(self, init, argv, log_path, environment):
        self.init = init
        self.number = init.spawn(argv, log_path, environment)
        self.pid = t.pid_here(init.pid_here, self.number)
        self.returncode = None
        self.terminated = False

    def poll(self):
        if self.returncode is None:
            self.returncode = self.init.poll_child(self.number)
        return self.returncode

    def wait(self, timeout_s=None):
        if not t.wait_until(lambda: self.poll() is not None, (timeout_s or 60) / t.SLOW):
            raise subprocess.TimeoutExpired("lockfsd", timeout_s)
        return self.returncode

    def send_signal(self, number):
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self):
        """SIGTERM, once: a second one means something else."""
        if not self.terminated:
            self.terminated = True
            self.send_signal(signal.SIGTERM)

    def kill(self):
        self.send_signal(signal.SIGKILL)


# ---- nodes


class ClusterNode(t.Node):
    """Its mount is to be seen on its own machine only: by agent(), cat() and the like."""

    # Tests of clusters stop and kill `process` in the place of a machine. supervised_test.py and
    # blackbox/machines.py add the supervisor.
    alone = ["--alone"]

    def __init__(self, cluster, number, options, **named):
        super().__init__(*options, **named)
        self.cluster = cluster
        self.number = number
        self.stopped = False
        self.begun = False
        self.host = slow_network.address(number)
        self.name = "node%d" % number
        self.init = Init(self.name)
        self.program = t.LOCKFSD
        self.foreground = ["-f"]
        self._eye = None

    # programs here

    def agent(self):
        return self.init.child()

    def eye(self):
        """An agent that only looks. One that hangs is left to itself."""
        if self._eye is None or self._eye.busy or not self._eye.lives:
            self._eye = self.agent()
        return self._eye

    def cat(self, *names):
        return self.eye().cat(self.path(*names))

    def put(self, text, *names):
        return self.eye().put(self.path(*names), text)

    def ls(self, *names):
        return sorted(self.eye().listdir(self.path(*names)))

    def rows(self, *names):
        return [t.Row(line) for line in self.cat(*names).splitlines()]

    def make_unlimited(self):
        self.eye().make_unlimited(self.unlimited())
        return self

    def state(self):
        """`.lockfs/status`, by its names."""
        lines = self.cat(".lockfs", "status").splitlines()
        return dict(line.split(None, 1) for line in lines if " " in line)

    def member(self, *words):
        return tuple(self.eye().code_and_output(self.member_argv(*words)))

    def members(self):
        """The other columns of `.lockfs/members`, by the names."""
        lines = self.cat(".lockfs", "members").splitlines()
        return {line.split()[0]: line.split()[1:] for line in lines}

    def voters(self):
        return sorted(name for name, row in self.members().items() if row[0] == "voter")

    # its daemon

    def address(self):
        return self.host

    def move(self, host):
        """Gives the machine another address."""
        self.init.run("ip", "address", "del", self.host + "/24", "dev", "wire")
        self.init.run("ip", "address", "add", host + "/24", "dev", "wire")
        self.host = host

    def first_options(self):
        """Node 1 begins the cluster, and the others are invited by its leader."""
        return [] if self.number == 1 else ["--join", self.cluster.invitation()]

    def argv(self, *options):
        return [self.program, *self.foreground, *self.alone, "--data", self.data,
                "--drain-timeout", "3", *options, self.mount]

    @contextlib.contextmanager
    def without_f(self):
        """Meanwhile its process is the one that waits for the daemon to go to the background."""
        self.foreground = []
        yield
        self.foreground = ["-f"]

    def spawn(self, *options):
        """Without options: as a new member the first time, and with nothing said later."""
        if not options and not self.begun:
            options = (*self.first_options(), *self.options)
            if t.is_old() and self.number == 1:
                t.make_old(self.argv(*options))
        self.begun = True
        self.process = Process(self.init, self.argv(*options, *self.cluster.always), self.log_path,
                               self.environment)
        t.list_process(self.process.pid)

    def is_up(self):
        # A program of the node would wait for a daemon that does not answer.
        with open("/proc/%d/mountinfo" % self.init.pid_here) as file:
            found = [line.partition(" - ") for line in file if line.split()[4] == self.mount]
        return bool(found) and found[-1][2].startswith("fuse.lockfs")

    def start(self, *options):
        self.unmount()
        return super().start(*options)

    def unmount(self):
        """Takes away what a killed daemon has left."""
        while self.is_up():
            self.init.run("umount", "-l", self.mount)

    def said(self, since=0):
        """The log from that length on."""
        return self.log()[since:]

    def refused(self, *options, timeout_s=30):
        """Starts the daemon where it should refuse: its exit code, and what it said."""
        before = len(self.log())
        self.unmount()
        self.spawn(*options)
        code = self.wait(timeout_s)
        if code is None:
            self.kill()
        said = self.said(before).strip()
        t.note("lockfsd said: " + said)
        return code, said

    def server(self):
        """The process that serves, or did so last, by its number on the node's machine."""
        return int(t.cat(self.data + "/lock"))

    def server_pid(self):
        return self.process.pid if self.alone else t.pid_here(self.process.pid, self.server())

    def stop_clock(self):
        """SIGSTOP, until go_on()."""
        self.stopped = True
        t.suspend(self.process.pid)

    def go_on(self):
        self.stopped = False
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.stopped = False
        self.process.kill()
        self.process.wait()

    def die(self):
        """The machine goes down, and all that runs on it. It does not come back."""
        self.init.kill()
        self.process = None

    def lives(self):
        return self.process is not None and self.process.poll() is None

    def answers(self):
        return self.lives() and not self.stopped

    def serves(self):
        """Whether a lock can be taken here, and the cluster knows the node's name."""
        name = self.path("serves-%d" % self.number)
        fd = t.outcome(self.eye().flock_file, name, t.EXCLUSIVE | t.NONBLOCK)
        if isinstance(fd, int):
            self.eye().close(fd)
        return isinstance(fd, int) and self.state()["node"] == self.name


class Cluster:
    def __init__(self, *options, count=3, always=(), environment=None, slow=False):
        """
        `options` for the first start of each node, `always` for each start; `environment` gives
        what a node's daemon has in its environment, from the number of the node. The
        cluster begins as node 1, and the others join it when they are started first. A `slow` network
        allows set_round_trip().
        """
        self.always = always
        self.count = count
        self._cuts = {}
        self.switch = Init("switch")
        switch = slow_network.namespace_of(self.switch.pid_here)
        slow_network.make_bridge(switch)
        self.nodes = [ClusterNode(self, i + 1, options,
                                  environment=environment(i + 1) if environment else None)
                      for i in range(count)]
        self.network = None
        if slow:
            self.network = slow_network.SlowNetwork(
                switch, [slow_network.namespace_of(node.init.pid_here) for node in self.nodes])
        else:
            for node in self.nodes:
                self._connect(node)
        t.at_end(self._end)

    def _connect(self, node):
        port = "port%d" % node.number
        # Each end is made where it belongs, so that tests beside this one do not meet it.
        subprocess.run(["ip", "link", "add", "wire", "netns", str(node.init.pid_here),
                        "type", "veth", "peer", "name", port,
                        "netns", str(self.switch.pid_here)], check=True)
        self.switch.run("ip", "link", "set", port, "master", "bridge", "up")
        node.init.run("ip", "address", "add", node.address() + "/24", "dev", "wire")
        node.init.run("ip", "link", "set", "wire", "up")

    def invitation(self, *options):
        def invite():
            code, said = self.leader().member("add", "--print-only", *options)
            return code == 0 and said.strip()
        found = t.wait_until(invite, 60)
        if not found:
            raise RuntimeError("nobody can be invited")
        return found

    def __iter__(self):
        return iter(self.nodes)

    def start(self, *nodes):
        """Starts them (all), and waits until they serve, and as many vote as will."""
        nodes = nodes or self.nodes
        new = [node for node in nodes if not node.begun]
        for node in nodes:
            node.start()
        self.wait_ready(*nodes)
        voters = min(7, len(new) - 1 + len(new) % 2)
        if not t.wait_until(lambda: all(len(node.voters()) >= voters for node in new), 60):
            raise RuntimeError("the nodes do not vote")
        return self

    def wait_ready(self, *nodes):
        """Until each of them (all) serves."""
        for node in nodes or self.nodes:
            if not t.wait_until(node.serves, 60):
                raise RuntimeError("node %d does not serve" % node.number)
        return self

    def leader(self, *nodes, timeout_s=30):
        """Which of them (of those that answer) leads, as of the latest term."""
        def find():
            states = [(node, node.state()) for node in nodes or self.nodes if node.answers()]
            leading = [(int(state["term"]), node) for node, state in states
                       if state["role"] == "leader"]
            return max(leading, key=lambda one: one[0])[1] if leading else None
        found = t.wait_until(find, timeout_s)
        if not found:
            raise RuntimeError("nobody leads")
        return found

    def others(self, *nodes):
        return [node for node in self.nodes if node not in nodes]

    def followers(self):
        return self.others(self.leader())

    # the network

    def set_round_trip(self, ms, *nodes):
        """From now on a round trip between each of them (all) and any other node takes so long."""
        self.network.set_round_trip(ms, *(node.number for node in nodes))

    def cut(self, a, b, one_way=False):
        """Nothing gets from a to b any more, nor back, if not one_way."""
        self.drop([(a, b)] if one_way else [(a, b), (b, a)])

    def isolate(self, node):
        self.drop([pair for other in self.others(node) for pair in ((node, other), (other, node))])

    def isolate_from_reads(self, node):
        """Returns when the node can read no more: a loan of the leader's lease is shorter than an
        election timeout."""
        settings = dict(line.split() for line in node.cat(".lockfs", "settings").splitlines())
        self.isolate(node)
        time.sleep(int(settings["election_ms"]) / 1000)

    def drop(self, pairs, percent=100):
        """Loses this share of the packets from the first node of each pair to the second."""
        self._cuts.update({(a.number, b.number): percent for a, b in pairs})
        self._apply()

    def mend(self, a, b):
        """Ends the cut between these two only."""
        for pair in ((a.number, b.number), (b.number, a.number)):
            self._cuts.pop(pair, None)
        self._apply()

    def heal(self):
        self._cuts.clear()
        self._apply()

    def _apply(self):
        rules = ['iifname "port%d" oifname "port%d" %s drop' %
                 (*ports, "numgen random mod 100 < %d" % percent if percent < 100 else "")
                 for ports, percent in sorted(self._cuts.items())]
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
            if node.stopped and node.lives():
                node.go_on()
        # At once: the last one alone would have nobody to agree with.
        ending = [node for node in self.nodes if node.lives()]
        for node in ending:
            node.process.terminate()
        t.same([node.wait() for node in ending], [0] * len(ending), "all daemons end with 0")
        if self.network:
            self.network.stop()


# ---- what tests ask again and again


def held(agent, fd):
    """What the handle says: its number, or the name of an errno."""
    return t.outcome(agent.token_of, fd)


def tries(agent, path):
    """One try to acquire: a descriptor, or the name of an errno."""
    return t.outcome(agent.acquire, path)


def acquires_within(agent, path, timeout_s):
    """Tries until it gets it. The descriptor, else the last errno; and after how long."""
    began = time.monotonic()
    while True:
        got = tries(agent, path)
        took = time.monotonic() - began
        if isinstance(got, int) or took > timeout_s * t.SLOW:
            return got, took


def check_equal(cluster):
    """All nodes have applied the same, and it has made the same of them."""
    def differs():
        states = [node.state() for node in cluster]
        if len({state["applied_index"] for state in states}) > 1:
            return ["not applied everywhere"]
        return [name for name in ("token", "locks", "claims", "waiters", "contents_bytes")
                if len({state[name] for state in states}) > 1]
    equal = t.wait_until(lambda: differs() == [], 20)
    return t.same([] if equal else differs(), [], "all nodes are equal")


def touch(path):
    with open(path, "w"):
        pass
