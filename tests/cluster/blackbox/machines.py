"""Extends the nodes of cluster_test.py to resemble production: each has a supervisor and an ext4 disk that can lose
power, and can join or leave the cluster. Several threads may use a machine at once.
"""

import fcntl
import os
import re
import signal
import struct
import subprocess
import tempfile
import threading
import time
import uuid

import cluster_test as c
import lockfs_test as t
import supervised_test

DISK_MIB = 128
EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2
# A cluster must recover within this time after the faults have ended. Most of it allows for a busy machine.
SETTLE_S = 150

# These messages in a daemon's log always fail the test.
_CRASH = re.compile(r"Assertion|Sanitizer|runtime error|has died \((?!Killed|cause unknown)|bug in lockfs")
# This message is acceptable only after disk damage or a failed join.
_GAVE_UP = re.compile(r"error: stopping: ")


def _daemon_pids(program):
    """Returns the PIDs that run `program`. This executes in a machine's process 1, so it also reaps orphans."""
    while t.outcome(os.waitpid, -1, os.WNOHANG) not in ("ECHILD", (0, 0)):
        pass
    return [int(name) for name in os.listdir("/proc")
            if name.isdigit() and t.outcome(os.readlink, "/proc/%s/exe" % name).startswith(program)]


t.AGENT_CALLS.update(daemon_pids=_daemon_pids)


class Machine:
    def __init__(self, node, program):
        self.node, self.number = node, node.number
        self.init_lock = threading.RLock()
        # Run a copy of lockfsd, so that a rebuild does not disturb a long run.
        supervised_test.install(node, program)
        self.disk, node.data = node.data, node.data + "/data"
        self.image = self.disk + ".img"
        self.device = t.loop_device(self.image, DISK_MIB)
        self.options = ()
        self.is_learner = False
        # Whether the daemon may refuse to start, because the node is joining or its disk was damaged.
        self.may_refuse = False
        self.log_begins = self.log_checked = 0
        self.complaints = []
        self.must("mkfs.ext4", "-q", "-m0", "-b4096", "-I256", self.device)
        self.boot_id = self.disk + ".boot_id"
        self.get_power()
        self.must("mount", "--bind", self.boot_id, "/proc/sys/kernel/random/boot_id")

    def __repr__(self):
        return self.node.name

    def outside(self, path):
        """The path by which a process of the test reaches a file of this machine."""
        return "/proc/%d/root%s" % (self.node.init.outer_pid, path)

    # ---- programs

    def run(self, seconds, *argv):
        """Runs a program on the machine, and returns its exit code and output. A program that is blocked on a stopped
        daemon cannot be killed. It is abandoned after the timeout, and the code is None."""
        seconds *= t.SLOW
        with tempfile.TemporaryFile(dir=t.base()) as out:
            child = subprocess.Popen(["nsenter", "-t", str(self.node.init.outer_pid), "-m", "-n", "-p", "-u",
                                      "timeout", "-s", "KILL", str(seconds), *map(str, argv)],
                                     stdin=subprocess.DEVNULL, stdout=out, stderr=out)
            try:
                child.wait(seconds + 1)
            except subprocess.TimeoutExpired:
                pass
            out.seek(0)
            return child.returncode, out.read().decode(errors="replace").strip()

    def must(self, *argv):
        code, said = self.run(120, *argv)
        if code != 0:
            raise RuntimeError("%s: %s: %s" % (self, argv, said))

    def shell(self, seconds, script):
        """Runs the script in the root of the mount. Fails if lockfs is not mounted."""
        return self.run(seconds, "sh", "-ec", 'cd "$0"; test -d .lockfs; ' + script, self.node.mount)

    def member(self, *words):
        return self.run(20, t.for_all_users(t.BUILD + "/lockfs"), "member", "--mount", self.node.mount, *words)

    def members(self):
        """The lines of `.lockfs/members`, as lists of words."""
        code, text = self.run(3, "cat", self.node.path(".lockfs", "members"))
        return [line.split() for line in text.splitlines()] if code == 0 else []

    def term_as_leader(self):
        """Returns the current term if this node is the leader, and otherwise None."""
        status = self.run(10, "cat", self.node.path(".lockfs", "status"))[1]
        return re.search(r"(?m)^role leader$", status) and re.search(r"(?m)^term (\d+)$", status)[1]

    def serves(self):
        return self.shell(10, "flock -n probe.%s true" % self)[0] == 0

    # ---- the daemon

    def pids(self):
        """Returns the PIDs of the supervisor, the worker and any snapshot writer, in the machine's PID namespace."""
        with self.init_lock:
            return self.node.init.daemon_pids(self.node.program)

    def worker(self):
        text = t.outcome(t.cat, self.outside(self.node.data + "/lock")).strip()
        return [pid for pid in self.pids() if str(pid) == text]

    def signal(self, number, pids=None):
        with self.init_lock:
            for pid in self.pids() if pids is None else pids:
                t.outcome(supervised_test.send, self.node, pid, number)

    def start(self):
        """Starts the daemon unless it runs, as a service manager would."""
        with self.init_lock:
            if not self.pids():
                argv = self.node.argv(*self.options, *self.node.cluster.always)
                self.node.init.spawn(argv, self.node.log_path, {})

    def kill(self):
        """Kills the supervisor and the worker. Both are stopped first, since each would restart the other."""
        while self.pids():
            self.signal(signal.SIGSTOP)
            self.signal(signal.SIGKILL)
            time.sleep(0.01)

    def stop(self):
        """Sends SIGTERM, and returns whether the daemon has exited."""
        self.signal(signal.SIGTERM, self.worker())
        return patiently(lambda: not self.pids(), 30)

    def was_removed(self):
        return "this node was removed" in self.node.log_since(self.log_begins)

    def check_log(self):
        """Adds to `complaints` the crashes and unexpected fatal errors that were logged since the last call."""
        text = self.node.log_since(self.log_checked)
        text = text[:text.rfind("\n") + 1]
        self.log_checked += len(text)
        self.complaints += ["%s: %s" % (self, line) for line in text.splitlines()
                            if _CRASH.search(line) or (_GAVE_UP.search(line) and not self.may_refuse)]

    def excuse(self, may_refuse):
        self.check_log()
        self.may_refuse = may_refuse

    # ---- the disk

    def wipe(self):
        self.must("rm", "-rf", self.node.data)
        self.must("mkdir", "-m700", self.node.data)
        self.log_begins = len(self.node.log())
        self.new_boot()

    def new_boot(self):
        self.boot = str(uuid.uuid4())
        t.put(self.boot_id, self.boot + "\n", t.PLAIN)

    def lose_power(self):
        """Simulates a power failure, which loses all data that was not synced."""
        self.signal(signal.SIGSTOP)
        fd = os.open(self.outside(self.disk), os.O_RDONLY)
        fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        os.close(fd)
        self.kill()
        if not patiently(lambda: self.run(60, "umount", self.disk)[0] == 0, 60):
            raise RuntimeError("%s: the disk stays busy" % self)

    def get_power(self):
        """Mounts the disk. A new boot ID tells the daemon not to trust the files that it never syncs."""
        self.new_boot()
        self.must("mount", self.device, self.disk)

    def while_frozen(self, *argv):
        """Freezes the disk while a command runs. A process that writes to a frozen disk cannot be killed, so the disk
        must be thawed even if the test dies. The shell that does so therefore has its own session."""
        subprocess.run(["sh", "-c", 'fsfreeze -f . || exit; "$@"; fsfreeze -u .', "-", *map(str, argv)],
                       cwd=self.outside(self.disk), start_new_session=True, check=True)

    def fill_disk(self):
        fd = os.open(self.outside(self.disk + "/ballast"), os.O_WRONLY | os.O_CREAT)
        size, piece = 0, 16 << 20
        while piece >= 4096:
            if t.outcome(os.posix_fallocate, fd, size, piece):
                piece //= 2
            else:
                size += piece
        os.close(fd)

    def free_disk(self):
        """Undoes fill_disk(). Without the sync, a power failure could bring the file back and leave the disk full."""
        os.unlink(self.outside(self.disk + "/ballast"))
        fd = os.open(self.outside(self.disk), os.O_RDONLY)
        os.fsync(fd)
        os.close(fd)


def patiently(condition, timeout_s):
    """Like t.comes_true(), but polls less often. Use it for conditions that are expensive to test."""
    return t.comes_true(lambda: condition() or time.sleep(0.2), timeout_s)


class Fleet:
    """A cluster of `voters` members, and `spares` unused machines that can join it later."""

    def __init__(self, voters, spares, settings, options, program=t.LOCKFSD):
        self.cluster = c.Cluster(count=voters + spares, always=options)
        self.machines = [Machine(node, program) for node in self.cluster]
        self.voters = voters
        t.for_all_users(t.BUILD + "/lockfs")
        t.for_all_users(t.LOCKFSD)
        first = self.machines[0]
        first.wipe()
        # A node that is alone and does not listen has no address in the list of members.
        first.options = (*settings, "--listen", "%s:%d" % (first.node.address(), c.PORT))
        if t.is_old():
            first.must(*t.make_old_argv(first.node.argv(*settings)))
        # Other threads iterate over this list, so replace it instead of modifying it.
        self.members = [first]
        self.settle()

    def machine_of(self, row):
        return next((m for m in self.machines if row[4].split(":")[0] == m.node.address()), None)

    def view(self):
        """The leader and its list of members, or (None, [])."""
        for machine in self.members:
            rows = machine.members()
            if any(row[2:4] == ["leader", "self"] for row in rows):
                return machine, rows
        return None, []

    def spare(self, rows):
        listed = [self.machine_of(row) for row in rows]
        return next((m for m in self.machines if m not in self.members and m not in listed), None)

    def join(self, leader, machine, *words):
        """Gets a join token from `lockfs member WORDS`, and starts the machine with it. Returns False if it gets
        none."""
        code, join_token = leader.member(*words, "--print-only")
        if code == 0:
            machine.wipe()
            machine.excuse(True)
            machine.options, machine.is_learner = ("--join", join_token), "--learner" in words
            machine.start()
            self.members = self.members + [machine]
        return code == 0

    def may_vote(self):
        return [m for m in self.members if not m.is_learner]

    def restart_all(self):
        for machine in self.members:
            if not machine.pids() and not machine.may_refuse and not machine.was_removed():
                machine.start()

    def _repair(self):
        """Takes one step to repair the cluster, as an operator would. Returns True if nothing is left to do."""
        self.restart_all()
        self.members = [m for m in self.members if m.pids() or not (m.may_refuse or m.was_removed())]
        all_serve = all(machine.serves() for machine in self.members)
        leader, rows = self.view()
        if not leader:
            return False
        dead = [row for row in rows if self.machine_of(row) not in self.members]
        for row in dead:
            leader.member("remove", row[0], "--force")
        if dead or not all_serve or len(rows) != len(self.members) or any(row[1] == "leaving" for row in rows):
            return False
        for machine in self.members:
            machine.excuse(False)
            machine.options = ()
        if len(self.may_vote()) < self.voters:
            self.join(leader, self.spare(rows), "add")
            return False
        return sum(row[1] == "voter" for row in rows) >= self.voters

    def settle(self):
        """Waits until all members serve requests and none is joining or leaving. No fault may be active."""
        if not patiently(self._repair, SETTLE_S):
            raise RuntimeError("the cluster does not recover: %r" % {m: m.members() for m in self.members})

    def complaints(self):
        for machine in self.machines:
            machine.check_log()
        return [line for machine in self.machines for line in machine.complaints]

    def stop(self):
        """Sends SIGTERM to all daemons, and returns the machines on which they have not exited."""
        for machine in self.members:
            machine.signal(signal.SIGTERM, machine.worker())
        patiently(lambda: not any(machine.pids() for machine in self.members), 60)
        return [machine for machine in self.members if machine.pids()]
