"""Adapts the faults of the black-box test to machines that run jobs, and notes which machines each fault affects."""

import collections
import glob
import os
import signal
import threading
import time

import cluster_test as c
from blackbox import faults
from blackbox.machines import SETTLE_S, patiently

from .locks import LOCKFILE_S, TTL_S
from .observers import Troubles, processes

GROUPS = {
    "network": faults.GROUPS["network"] + ["outage", "short_cut", "long_cut"] * 2,
    "process": faults.GROUPS["process"] + ["reboot", "reboot", "reload_all", "slow_disks", "hanging_disks"],
    "members": ["lead", "change_ttl"],
}
# These faults can hold up the requests of every node, for example if they hit the leader.
STALLING = {"pause_worker", "pause_both", "kill_worker_often", "freeze_disk", "fill_disks", "slow_disks", "hanging_disks"}
# Longer than a request waits for a quorum, but too short to lose a lock.
SHORT_CUT_S = 7


class Faults(faults.Faults):
    def __init__(self, fleet, names, seed):
        super().__init__(fleet, names, seed, TTL_S, GROUPS)
        self.troubles, self.round = Troubles(), None
        self.affected = collections.defaultdict(list)  # for each thread, the effects of its current fault

    def allow_simultaneous(self, allowed):
        shared = threading.Lock()
        self.locks = {group: threading.Lock() if allowed else shared for group in GROUPS}

    def affect(self, kind, machines):
        """Records that the current fault affects these machines from now until it ends."""
        self.affected[threading.get_ident()] += [(kind, machine, time.time()) for machine in machines]

    def inject(self, group, fault, *arguments):
        if fault in STALLING:
            self.affect("stalled", self.fleet.machines)
        super().inject(group, fault, *arguments)
        for trouble in self.affected.pop(threading.get_ident(), []):
            self.troubles.add(*trouble)

    # ---- the network

    def cut(self, senders, receivers, one_way=False, percent=100):
        self.affect("cut", {*senders, *receivers})
        super().cut(senders, receivers, one_way, percent)

    def cut_off(self, machines, seconds):
        """Isolates each of these machines, which must not disturb the others. Wakes the scripts in `await_cut`."""
        self.affect("cut", machines)
        super().cut(machines, self.fleet.machines)
        time.sleep(1)  # until the read leases have expired
        for machine in machines:
            c.touch("%s/cut.%s" % (self.round.directory, machine))
        self.ended.wait(seconds - 1)
        for path in glob.glob(self.round.directory + "/cut.*"):
            os.unlink(path)

    def isolate(self, machine=None):
        self.cut_off([machine or self.anyone()], self.duration_s())

    def short_cut(self):
        self.cut_off([self.victim()], SHORT_CUT_S)

    def long_cut(self, machine=None):
        self.cut_off([machine or self.victim()], LOCKFILE_S + TTL_S / 2)

    def outage(self, seconds=None):
        self.cut_off(self.fleet.machines, seconds or self.rng.choice([SHORT_CUT_S, 12, 20, 40]))

    # ---- processes

    def doomed(self):
        machine = self.victim()
        self.affect("ended", [machine])
        return machine

    def reload_all(self):
        for machine in self.fleet.machines:
            machine.signal(signal.SIGUSR2, machine.worker())

    def kill_worker_often(self):
        """If several workers die before they serve, the supervisor gives up the mount and starts anew."""
        machine = self.victim()
        since, log_length = time.time(), len(machine.node.log())
        super().kill_worker_often(machine)
        patiently(lambda: machine.run(10, "cat", machine.node.path(".lockfs", "status"))[0] == 0, SETTLE_S)
        if "the workers keep dying" in machine.node.log_since(log_length):
            self.troubles.add("ended", machine, since)

    def kill_supervisor(self):
        """Kills the supervisor. It contains the fencer, so the jobs that are paused die with it."""
        machine = self.doomed()
        machine.signal(signal.SIGKILL, set(machine.pids()) - set(machine.worker()))

    def kill_both(self):
        self.doomed().kill()
        self.last()

    def kill_everything(self):
        self.affect("ended", self.fleet.machines)
        super().kill_everything()

    def stop(self):
        machine = self.doomed()
        if not machine.stop():
            machine.kill()
        self.last()

    def power(self, machines=None):
        """The jobs end with their machine. Only process 1, the test's agent and the bystanders are spared."""
        machines = machines or [self.victim()]
        self.affect("ended", machines)
        for machine in machines:
            machine.signal(signal.SIGSTOP)
        for machine in machines:
            machine.lose_power()
            with machine.init_lock:
                spared = {1, machine.node.shared_agent().pid, *(pid for at, pid, _ in self.round.bystanders if at is machine)}
            for _ in range(3):  # a process may fork before its signal comes
                machine.signal(signal.SIGKILL, set(processes(machine)) - spared)
        self.last()
        for machine in machines:
            machine.get_power()

    def some(self, fewest):
        chosen = self.rng.sample(self.fleet.machines, self.rng.randint(fewest, len(self.fleet.machines)))
        self.say("  victims", chosen)
        return chosen

    def reboot(self):
        """Reboots a majority of the voters at the same time."""
        self.power(self.some(len(self.fleet.machines) // 2 + 1))

    # ---- disks

    def freeze_disks(self, each_s, times):
        def freeze(machine):
            for _ in range(times):
                machine.while_frozen("sleep", each_s)
        threads = [threading.Thread(target=freeze, args=(machine,)) for machine in self.some(1)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def slow_disks(self):
        self.freeze_disks(1.2, 10)

    def hanging_disks(self):
        self.freeze_disks(3 * TTL_S, 1)
