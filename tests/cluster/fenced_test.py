"""Scripts that hold locks in a cluster, for tests of fencing. Each node has its own PID namespace, so its fencer
cannot see the test or any other outside process. An agent that holds a lock is fenced too, and answers no call while
it is paused.
"""

import itertools
import os
import signal
import sys

import supervised_test as s
from cluster_test import t

# The program $WORK writes its PID and the time to the file $N, twenty times a second.
WORK = """import os, time
file = os.open(os.environ["N"], os.O_WRONLY | os.O_CREAT)
while True:
    os.pwrite(file, b"%10d %20.3f" % (os.getpid(), time.monotonic()), 0)
    time.sleep(0.05)
"""
# Scripts that work under the lock $F.
FLOCK = "flock $F $WORK"
LOCKFILE = "set -C; echo $$ >$F && $WORK"

_numbers = itertools.count()


cluster = s.cluster


def proc(node, *names):
    return os.path.join("/proc/%d/root/proc" % node.init.outer_pid, *map(str, names))


def state(node, pid):
    """Returns "runs", "paused" or "ended"."""
    letter = t.outcome(t.cat, proc(node, pid, "stat")).rpartition(") ")[2][:1]
    return "paused" if letter == "t" else "runs" if letter in ("R", "S", "D") else "ended"


def fencers(node):
    return [int(pid) for pid in os.listdir(proc(node))
            if pid.isdigit() and t.outcome(t.cat, proc(node, pid, "cmdline")) == "lockfsd: fencer\0"]


def give_up_mount(node):
    """Makes the supervisor start over with a new mount, by simulating the expiry of its shutdown timeout."""
    before = s.worker_starts(node)
    node.process.send_signal(signal.SIGALRM)
    t.wait_until(lambda: s.worker_starts(node) > before)


class Job:
    """Runs a script in a new session. The constructor returns once the script's $WORK is running."""

    def __init__(self, node, name, script=FLOCK, uid=0):
        folder = t.base() + "/jobs"
        if not os.path.exists(folder):
            os.mkdir(folder)
            os.chmod(folder, 0o777)
            t.put(folder + "/work", WORK, t.PLAIN)
        self.node = node
        self.name = name
        self.notes = "%s/%d" % (folder, next(_numbers))
        node.init.spawn(["setpriv", "--reuid", str(uid), "setsid", "sh", "-c", script], self.notes + ".log",
                        {"F": node.path(name), "N": self.notes, "LOCKFS": t.BUILD + "/lockfs",
                         "WORK": "%s -S %s/work" % (sys.executable, folder)})
        t.wait_until(lambda: os.path.exists(self.notes) and t.cat(self.notes))
        self.pid = int(t.cat(self.notes).split()[0])

    def worked_at(self):
        return float(t.cat(self.notes).split()[1])

    def state(self):
        return state(self.node, self.pid)

    def is_reported(self, verb, cause=""):
        words = ("%s: %s process" % (self.node.path(self.name), verb), " %d (python" % self.pid, cause)
        return t.comes_true(lambda: any(all(word in line for word in words) for line in self.node.log().splitlines()))


def is_saved(job):
    with open(job.node.data + "/holders", "rb") as file:
        content = file.read()
    return any(content[:8]) and job.name.encode() in content


def wait_until_saved(job):
    t.wait_until(lambda: t.outcome(is_saved, job) is True)


def reach_state(wanted, *jobs, timeout_s=30):
    """Waits until all jobs are in the state `wanted`. Returns False on a timeout."""
    if t.comes_true(lambda: all(job.state() == wanted for job in jobs), timeout_s):
        return True
    t.note(", ".join("%s %s" % (job.name, job.state()) for job in jobs))
    return False
