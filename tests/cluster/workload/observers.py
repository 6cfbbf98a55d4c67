"""Watches the machines from outside, so that the judge need not rely on anything that lockfs reports."""

import collections
import glob
import os
import threading
import time

import lockfs_test as t


def processes(machine):
    return [int(pid) for pid in os.listdir(machine.outside("/proc")) if pid.isdigit()]


def state(machine, pid):
    """The letter that ps(1) shows. A process that is gone counts as a zombie."""
    return t.outcome(t.cat, machine.outside("/proc/%s/stat" % pid)).partition(") ")[2][:1] or "Z"


class Troubles:
    """When each machine was in trouble. The kinds of trouble are:

    cut          its network was faulty
    stalled      a fault of a disk or daemon, on any machine, may have held up its requests
    worker_down  its worker was dead or frozen
    daemon_down  all processes of its daemon were dead or frozen
    ended        its daemon or its supervisor had exited, or had given up the mount
    """

    def __init__(self):
        self.periods = collections.defaultdict(list)

    def add(self, kind, machine, since=None):
        """Records a period of trouble that began at `since` and ends now."""
        self.periods[kind, str(machine)].append((since or time.time(), time.time()))

    def had(self, host, kinds, since, until):
        return any(begin <= until and since <= end for kind in kinds.split() for begin, end in self.periods[kind, host])


class Observer(threading.Thread):
    """Watches the jobs, bystanders and daemons of one round in /proc."""

    def __init__(self, fleet, this_round, troubles):
        super().__init__(daemon=True)
        self.fleet, self.round, self.troubles, self.ended = fleet, this_round, troubles, threading.Event()
        self.paused_since = {}
        self.pauses = []  # the host, the beginning and the end of each pause that is over
        self.stopped_bystanders = set()

    def run(self):
        while not self.ended.wait(0.2):
            for machine in self.fleet.machines:
                self.watch_daemon(machine)
                for path in glob.glob("%s/%s.*.pid" % (self.round.directory, machine)):
                    if state(machine, pid := t.cat(path).strip()) == "t":
                        self.paused_since.setdefault((machine, pid), time.time())
            for machine, pid in list(self.paused_since):
                if state(machine, pid) != "t":
                    self.pauses.append((str(machine), self.paused_since.pop((machine, pid)), time.time()))
            self.stopped_bystanders |= {one for one in self.round.bystanders if state(*one[:2]) in "tTZ"}

    def watch_daemon(self, machine):
        pids = machine.pids()
        if not pids:
            self.troubles.add("ended", machine)
        if all(state(machine, pid) in "TZ" for pid in pids):
            self.troubles.add("daemon_down", machine)
        if all(state(machine, pid) in "TZ" for pid in machine.worker()):
            self.troubles.add("worker_down", machine)


class Prober(threading.Thread):
    """Records when a machine can reach a quorum, by repeating a read that needs the leader."""

    def __init__(self, machine, ended):
        super().__init__(daemon=True)
        self.machine, self.ended, self.answers = machine, ended, []

    def run(self):
        while not self.ended.wait(0.3):
            began = time.time()
            if self.machine.run(4, "cat", self.machine.node.path(".lockfs", "holders"))[0] == 0:
                self.answers.append((began, time.time()))
