"""Helpers that run unmodified locking programs on several nodes."""

import os
import signal

import cluster_test as c
import lockfs_test as t

# A TTL that is long enough for a busy machine. These tests do not measure time.
TTL = ("--ttl", "5")


class LockMethod:
    """
    One way to call a locking program. If a program has several, `form` distinguishes them.

    `take` is a script that tries once to lock "$F", and runs $HOLD if it has the lock. `give` is a
    script that releases the lock afterwards, if `take` does not. `prepare` is a script that makes what
    the program expects to find at "$F". `suffix` ends the name of that file, as users would choose it.
    A program that would wait for the lock is called through $IMPATIENT, which ends it after a while.
    `atomic` is false if two simultaneous callers can both get the lock, even on a local file system.
    """

    def __init__(self, name, take, give="", form="", shell="sh", prepare=None, suffix=".lock",
                 atomic=True):
        self.name = name
        self.label = (name + " " + form).strip()
        self.take = take
        self.give = give
        self.shell = shell
        self.prepare = prepare
        self.atomic = atomic
        self.file = "".join(char if char.isalnum() else "-" for char in self.label) + suffix

    def start(self, node, path, holds_s=0):
        return _Run(self, node, path, holds_s)

    def gets(self, node, path):
        """Runs the program once, and returns whether it got the lock."""
        running = self.start(node, path)
        running.process.wait()
        return running.got()


class _Run:
    """A program that runs on a node."""

    def __init__(self, way, node, path, holds_s):
        self.way = way
        self.pid_path = "%s/says-%d" % (t.base(), next(_numbers))
        self.process = c.Process(node.init, ["setsid", way.shell, "-c", way.take],
                                 self.pid_path + ".log",
                                 {"F": path, "HOLD": _hold(), "SAYS": self.pid_path,
                                  "HOLDS_S": str(holds_s),
                                  "IMPATIENT": "" if holds_s else "timeout --foreground -s KILL 2"})

    def got(self):
        """Waits until the program has got the lock or exited, and returns whether it got the lock."""
        t.wait_until(lambda: os.path.exists(self.pid_path) or self.process.poll() is not None)
        return os.path.exists(self.pid_path)

    def works(self):
        """Whether the command under the lock is running, and neither paused nor killed."""
        path = "/proc/%d/root/proc/%d/stat" % (self.process.init.outer_pid, int(t.wait_until(lambda: t.cat(self.pid_path))))
        return t.outcome(t.cat, path).partition(") ")[2][:1] in ("R", "S", "D")

    def output(self):
        with open(self.pid_path + ".log", errors="replace") as file:
            return file.read().strip()

    def kill(self):
        """Sends SIGKILL to the program's process group."""
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


_numbers = iter(range(1 << 30))


def _hold():
    """The program that runs while the lock is held."""
    path = t.base() + "/hold"
    if not os.path.exists(path):
        with open(path, "w") as file:
            file.write('#!/bin/sh\necho $$ >"$SAYS"\nexec sleep "$HOLDS_S"\n')
        os.chmod(path, 0o755)
    return path


t.AGENT_CALLS["run_script"] = lambda script, variables: t.shell(script, **variables)


def run(node, script, **variables):
    """Runs a bash script on a node, and waits for it to exit."""
    return node.shared_agent().run_script(script, variables)
