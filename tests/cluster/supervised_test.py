"""Helpers that crash, stall and reload daemons. Each daemon has its own simulated machine, so that the supervisor and
the worker can be killed together. Killed one at a time, they would restart each other.
"""

import os
import shutil
import signal

import cluster_test as c
from cluster_test import t

LOCKFSD_AHEAD = t.BUILD + "/lockfsd-ahead"


def install(node, program):
    """Installs a private copy of `program` as the node's lockfsd. It is renamed into place, as by a package upgrade."""
    node.program = node.data + ".home/lockfsd"
    os.makedirs(os.path.dirname(node.program), exist_ok=True)
    replace_program(node, program)


def replace_program(node, program):
    """Replaces the copy that install() has made, without disturbing the processes that run it."""
    shutil.copy(program, node.program + ".new")
    os.rename(node.program + ".new", node.program)


class SingleNode(c.ClusterNode):
    """A single-node cluster whose executable and configuration file can be replaced."""

    def __init__(self, *options, prefix=(), **named):
        super().__init__(None, 1, options, **named)
        self.prefix = prefix
        install(self, t.LOCKFSD)
        self.home = os.path.dirname(self.program)
        self.configure("")

    def configure(self, text):
        t.put(self.home + "/conf", text, t.PLAIN | os.O_TRUNC)

    def argv(self, *options):
        return [*self.prefix, "env", "-C", self.home, self.program, "--config", "conf", "--data", self.data,
                *self.options, *options, self.mount]

    def spawn(self, *options):
        self.process = c.Process(self.init, self.argv("-f", *options), self.log_path, self.environment)

    def start(self, *options):
        self.spawn(*options)
        if not t.comes_true(lambda: worker_starts(self)):
            raise RuntimeError("lockfsd does not serve")
        return self

    def processes(self):
        """Returns the PIDs of the daemon's processes, in the node's PID namespace."""
        proc = "/proc/%d/root/proc/" % self.init.outer_pid
        return [int(name) for name in os.listdir(proc) if name.isdigit() and
                t.outcome(os.readlink, proc + name + "/exe").startswith(self.program)]


def cluster(*options, program=t.LOCKFSD, learners=0, **named):
    """Starts three voters and then the learners. The long timeout lets calls survive a slow restart of a worker."""
    made = c.Cluster(*options, count=3 + learners, always=("--op-timeout", "60s"), **named)
    for node in made:
        install(node, program)
    made.start(*made.nodes[:3])
    for node in made.nodes[3:]:
        node.start("--join", made.join_token("--learner"))
    return made.wait_ready()


def worker_starts(node):
    """How many workers have become ready."""
    return node.log().count(" serves ")


def send(node, pid, number):
    node.init.begin("kill", pid, number).finish()


def crash(node):
    """Kills the worker, and waits until another one serves."""
    before = worker_starts(node)
    send(node, node.worker(), signal.SIGKILL)
    return t.wait_until(lambda: worker_starts(node) > before)


def stall(node):
    """Makes every new worker of this node hang as soon as it starts. Returns a function that kills the current worker,
    and waits until the next one hangs."""
    flag = node.environment["LOCKFS_TEST_FLAG"]
    t.put(flag, str(node.worker()), t.PLAIN)

    def kill():
        pid = t.cat(flag)
        send(node, int(pid), signal.SIGKILL)
        t.wait_until(lambda: t.cat(flag) not in ("", pid) or not node.is_alive())
    return kill


def stallable(name, *libraries):
    """Returns the environment that stall() needs. It also preloads `libraries` from tests/mount/preload."""
    preloads = " ".join(t.preload(library)["LD_PRELOAD"] for library in ("stall_server", *libraries))
    return dict(t.preload("stall_server"), LD_PRELOAD=preloads, LOCKFS_TEST_FLAG="%s/%s.flag" % (t.base(), name))


def reload(node, pid=None):
    """Runs `lockfsd --reload` on `pid`, by default the worker, and returns its exit status."""
    before = worker_starts(node)
    result = node.shared_agent().shell("%s --reload %d" % (t.LOCKFSD, pid or node.worker()))
    t.note(result.stderr)
    t.wait_until(lambda: result.returncode != 0 or worker_starts(node) > before)
    return result.returncode
