#!/usr/bin/python3 -B
"""Tests `lockfs run` when the network is cut, or when a daemon or the keeper processes are frozen. A fault shorter
than half the TTL stops no command. After a longer one, each command that has lost its lock must have exited before
anybody else acquires it.
"""

import os
import random
import signal
import time

import cluster_test as c
import lockfs_test as t

TTL_S = 5  # the smallest that the default election timeout allows, and so the hardest case
COMMANDS = 4  # on each node
ROUNDS = 2


class Command:
    """lockfs run on a node, with a command that never ends by itself."""

    def __init__(self, node, name):
        self.path = node.path(name)
        self.log_path = "%s/%s.log" % (t.base(), name)
        self.process = c.Process(node.init, [t.BUILD + "/lockfs", "run", self.path, "--",
                                             "sleep", "1000"], self.log_path, {})
        self.pids = {}

    def begun(self):
        """Returns whether the command runs. If so, `pids` has the pids of command and keeper, by name."""
        def children(pid):
            return dict(reversed(line.split()[:2]) for line in t.run(["ps", "--ppid", pid, "-o", "pid=,comm="]).stdout.splitlines())

        self.pids = children(str(self.process.pid))
        if "lockfs-keeper" in self.pids:
            self.pids.update(children(self.pids["lockfs-keeper"]))
        return "sleep" in self.pids

    def is_alive(self):
        stat = t.outcome(t.cat, "/proc/%s/stat" % self.pids["sleep"])
        return ") " in stat and ") Z" not in stat  # the keeper leaves the command a zombie

    def said(self):
        with open(self.log_path) as file:
            return file.read().strip()


def begin(cluster, rng):
    """Starts the commands at random intervals, so that their keepers check their leases at different times."""
    commands = []
    for i in range(COMMANDS):
        for node in cluster:
            commands.append(Command(node, "run-%d-%d" % (node.number, i)))
            time.sleep(rng.uniform(0, 0.1))
    t.ok(t.comes_true(lambda: all(command.begun() for command in commands)),
         "%d commands run" % len(commands))
    return commands


def lasts(seconds, start, stop):
    """Calls start(), and stop() after `seconds`. Returns how long that really took."""
    began = time.monotonic()
    start()
    time.sleep(max(0, seconds - (time.monotonic() - began)))
    stop()
    return time.monotonic() - began


def shortly(cluster, commands, rng):
    def send(number):
        for command in commands:
            os.kill(int(command.pids["lockfs-keeper"]), number)

    troubles = {
        "a follower is cut off": lambda node: (lambda: cluster.isolate(node), cluster.heal),
        "a leader is cut off": lambda node: (lambda: cluster.isolate(node), cluster.heal),
        "a follower's daemon is stopped": lambda node: (node.freeze, node.thaw),
        "a leader's daemon is stopped": lambda node: (node.freeze, node.thaw),
        "the keepers are stopped": lambda _: (lambda: send(signal.SIGSTOP),
                                              lambda: send(signal.SIGCONT)),
    }
    for what, trouble in troubles.items():
        done = 0
        while done < ROUNDS:
            time.sleep(TTL_S / 4 + rng.uniform(0, TTL_S / 10))  # at any time between two renewals
            node = cluster.leader() if "leader" in what else rng.choice(cluster.followers())
            lasted = lasts(TTL_S * 0.48, *trouble(node))
            if lasted < TTL_S / 2:
                done += 1
            else:
                t.note("%s for %.2f s, which does not count" % (what, lasted))
        time.sleep(TTL_S / 4)
        ended = [command for command in commands if not command.is_alive()]
        for command in ended:
            t.note("%s: %s" % (command.path, command.said()))
        if not t.same(len(ended), 0, "%s for less than half the TTL: no command ends" % what):
            return


def for_long(cluster, commands):
    """After a long cut, each command has ended before another node gets its lock."""
    node = cluster.followers()[0]
    other = cluster.others(node)[0]
    cluster.isolate(node)
    early = 0
    mine = [command for command in commands if command.path.startswith(node.mount)]
    waiting = []
    for command in mine:
        agent = other.agent()
        agent.begin("flock_file", other.path(os.path.basename(command.path)), t.EXCLUSIVE)
        waiting.append((agent, command))
    for agent, command in waiting:
        agent.finish()
        early += command.is_alive()
    t.same(early, 0, "cut off for longer: %d commands have ended when others get their locks" %
           len(mine))
    cluster.heal()
    for agent, _ in waiting:
        agent.kill()


def test():
    rng = random.Random(c.seed())
    cluster = c.Cluster("--ttl", str(TTL_S), *t.unfenced("the keeper has to end its command by itself; see run_fenced.t")).start()
    commands = begin(cluster, rng)
    shortly(cluster, commands, rng)
    for_long(cluster, commands)
    for command in commands:
        command.process.terminate()
    t.ok(t.comes_true(lambda: all(command.process.poll() is not None for command in commands)),
         "each lockfs run ends after SIGTERM")


t.main(test)
