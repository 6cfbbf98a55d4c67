"""Injects random faults from three threads: one for the network, one for processes and disks, and one for
membership."""

import collections
import glob
import os
import random
import signal
import threading
import time
import traceback

import lockfs_test as t
import supervised_test

from .clients import clock, note_of_operator
from .machines import patiently

GROUPS = {
    "network": ["isolate", "isolate_leader", "halves", "bridge", "one_way", "deaf_leader", "lossy", "flap"],
    "process": ["pause_worker", "pause_both", "kill_worker", "kill_worker_often", "kill_all_workers",
                "kill_supervisor", "kill_both", "kill_everything", "stop", "reload", "freeze_disk",
                "fill_disks", "power", "power_all"],
    "members": ["add", "add_learner", "remove", "drain", "replace", "lead", "rekey", "change_ttl", "damage_log",
                "damage_snapshot"],
    # These faults must be invisible to the clients.
    "live_restarts": ["take_over"],
}
# Truncate rather than unlink. An unlinked file's contents are kept for an hour, and would fill the disks of a long run.
DROP_BALLAST = "truncate -c -s0 files/ballast*"


class Faults:
    def __init__(self, fleet, names, seed, ttl_s, groups=GROUPS):
        """`names` selects the faults to inject. Each is the name of a fault or of a group."""
        chosen = {fault for name in names for fault in groups.get(name, [name])}
        if unknown := chosen.difference(*groups.values()):
            raise ValueError("no such fault: " + ", ".join(unknown))
        self.groups = {group: [fault for fault in faults if fault in chosen] for group, faults in groups.items()}
        self.fleet, self.cluster, self.ttl_s = fleet, fleet.cluster, ttl_s
        self.locks = {group: threading.Lock() for group in GROUPS}
        self.decks = {group: [] for group in GROUPS}
        self.all_rngs = {group: random.Random("%d.%s" % (seed, group)) for group in GROUPS}
        self.counts, self.errors = collections.Counter(), []
        self.ended, self.now, self.log, self.directory = threading.Event(), clock(), None, None

    def run(self, directory, is_enough):
        """Injects random faults until is_enough() returns true, and then undoes those that are still active."""
        threads = [threading.Thread(target=self._inject, name=group, args=(group,), daemon=True)
                   for group, faults in self.groups.items() if faults]
        self._run_threads(directory, threads, is_enough)

    def run_one(self, directory, group, fault, *arguments):
        """Injects one fault, lets it last for its full duration, and undoes it."""
        thread = threading.Thread(target=self.inject, name=group, args=(group, fault, *arguments), daemon=True)
        self._run_threads(directory, [thread], lambda: not thread.is_alive())

    def _run_threads(self, directory, threads, is_enough):
        self.ended.clear()
        self.directory = directory
        with open(directory + "/faults.log", "a", buffering=1) as self.log:
            for thread in threads:
                thread.start()
            while not is_enough() and not self.errors:
                time.sleep(0.5)
            self.ended.set()
            for thread in threads:
                thread.join()
        if self.errors:
            raise RuntimeError("a fault has failed:\n" + "\n".join(self.errors))

    def _inject(self, group):
        deck = self.decks[group]
        while not self.ended.wait(self.rng.uniform(0.2, 1.4) * self.ttl_s):
            if not deck:
                deck += self.rng.sample(self.groups[group], len(self.groups[group]))
            with self.locks[group]:
                if self.ended.is_set():
                    return
                self.inject(group, deck.pop())

    def inject(self, group, fault, *arguments):
        self.say("begin", fault)
        try:
            # A fault returns False if it is not applicable in the cluster's current state.
            if getattr(self, fault)(*arguments) is not False:
                self.counts[fault] += 1
            if group == "network":
                self.cluster.heal()
            if group == "process":
                self.fleet.restart_all()
        except Exception:
            self.errors.append(traceback.format_exc())
        self.say("end", fault)

    @property
    def rng(self):
        return self.all_rngs[threading.current_thread().name]

    def say(self, *words):
        self.log.write(" ".join(map(str, (self.now(), time.strftime("%T"), *words))) + "\n")

    def duration_s(self):
        """Returns a random duration: below or above an election timeout, about one lease, or longer than a lease."""
        return self.rng.choice([0.3, 1.5, 0.85 * self.ttl_s, 1.5 * self.ttl_s]) * self.rng.uniform(0.7, 1.3)

    def last(self):
        """Lets the current fault last for a random time."""
        self.ended.wait(self.duration_s())

    def established(self):
        return [machine for machine in self.fleet.members if not machine.may_refuse]

    def anyone(self):
        return self.rng.choice(self.established())

    def leader(self):
        leader = self.fleet.view()[0]
        return leader if leader in self.established() else self.anyone()

    def victim(self):
        machine = self.leader() if self.rng.random() < 0.5 else self.anyone()
        self.say("  victim", machine)
        return machine

    def others(self, *machines):
        return [machine for machine in self.fleet.machines if machine not in machines]

    # ---- the network

    def cut(self, senders, receivers, one_way=False, percent=100):
        self.say("  cut", senders, "->" if one_way else "<->", receivers, percent, "%")
        pairs = [(a.node, b.node) for a in senders for b in receivers]
        self.cluster.drop(pairs + [(b, a) for a, b in pairs if not one_way], percent)

    def isolate(self, machine=None):
        machine = machine or self.anyone()
        self.cut([machine], self.others(machine))
        self.last()

    def isolate_leader(self):
        self.isolate(self.leader())

    def halves(self):
        members = self.fleet.members
        half = self.rng.sample(members, len(members) // 2)
        self.cut(half, self.others(*half))
        self.last()

    def bridge(self):
        """Splits the cluster in two, except for one node that can still reach both halves."""
        members = self.fleet.members
        _, *rest = self.rng.sample(members, len(members))
        self.cut(rest[::2], rest[1::2])
        self.last()

    def one_way(self):
        machine = self.victim()
        self.cut([machine], self.others(machine), one_way=True)
        self.last()

    def deaf_leader(self):
        machine = self.leader()
        self.cut(self.others(machine), [machine], one_way=True)
        self.last()

    def lossy(self):
        machine = self.victim()
        self.cut([machine], self.others(machine), percent=self.rng.choice([3, 10, 25]))
        self.ended.wait(2 * self.ttl_s)

    def flap(self):
        for _ in range(5):
            machine = self.leader()
            self.cluster.heal()
            self.cut([machine], self.others(machine))
            self.ended.wait(self.rng.uniform(0.4, 1.3))

    # ---- processes and disks

    def pause(self, machine, pids):
        machine.signal(signal.SIGSTOP, pids)
        self.last()
        machine.signal(signal.SIGCONT)

    def pause_worker(self):
        machine = self.victim()
        self.pause(machine, machine.worker())

    def pause_both(self):
        self.pause(self.victim(), None)

    def kill_worker(self):
        machine = self.victim()
        machine.signal(signal.SIGKILL, machine.worker())

    def kill_worker_often(self, machine=None):
        machine = machine or self.victim()
        for _ in range(8):
            machine.signal(signal.SIGKILL, machine.worker())
            time.sleep(self.rng.uniform(0.05, 0.6))

    def kill_all_workers(self):
        for machine, pids in [(machine, machine.worker()) for machine in self.established()]:
            machine.signal(signal.SIGKILL, pids)

    def kill_supervisor(self):
        machine = self.victim()
        machine.signal(signal.SIGKILL, set(machine.pids()) - set(machine.worker()))

    def kill_both(self):
        self.victim().kill()
        self.last()

    def kill_everything(self):
        for machine in self.established():
            machine.kill()

    def stop(self):
        machine = self.victim()
        if not machine.stop():
            machine.kill()
        self.last()

    def reload(self, machine=None):
        machine = machine or self.victim()
        for pid in machine.worker():
            self.say("  ", *machine.run(40, t.for_all_users(t.LOCKFSD), "--reload", pid))

    def take_over(self):
        machine = self.victim()
        before = supervised_test.worker_starts(machine.node)
        if self.rng.random() < 0.25:
            self.reload(machine)
        else:
            machine.signal(signal.SIGKILL, machine.worker())
        if not patiently(lambda: supervised_test.worker_starts(machine.node) > before and machine.serves(), 60):
            raise RuntimeError("%s: no worker takes over" % machine)

    def freeze_disk(self):
        self.victim().while_frozen("sleep", "%.2f" % self.duration_s())

    def fill_disks(self):
        members = self.established()
        full = self.rng.sample(members, self.rng.randint(1, len(members)))
        self.say("  full", full)
        for machine in full:
            machine.fill_disk()
        # The daemons have preallocated disk space. Enlarge the state until that is used up too.
        writer = self.anyone()
        writer.shell(2 * self.ttl_s, "for i in $(seq 200); do head -c 65536 /dev/zero >files/ballast$i; done")
        self.last()
        for machine in full:
            machine.free_disk()
        writer.shell(2 * self.ttl_s, DROP_BALLAST)

    def power(self, machines=None):
        machines = machines or [self.victim()]
        for machine in machines:
            machine.signal(signal.SIGSTOP)
        for machine in machines:
            machine.lose_power()
        self.last()
        for machine in machines:
            machine.get_power()

    def power_all(self):
        self.power(self.established())

    # ---- members

    def settle(self):
        with self.locks["network"], self.locks["process"]:
            self.fleet.settle()

    def change_members(self, change):
        """Starts a membership change while other faults are active. Then suspends those until it is complete."""
        leader, rows = self.fleet.view()
        done = bool(leader) and change(leader, rows)
        self.say("  accepted:", done)
        if leader:
            self.ended.wait(self.ttl_s if done else 0)
            self.settle()
        return done

    def join(self, words):
        def change(leader, rows):
            spare = self.fleet.spare(rows)
            return bool(spare) and self.fleet.join(leader, spare, *words(rows))
        return self.change_members(change)

    def add(self):
        return self.join(lambda rows: ["add"])

    def add_learner(self):
        return self.join(lambda rows: ["add", "--learner"])

    def replace(self):
        return self.join(lambda rows: ["replace", self.rng.choice([r[0] for r in rows if r[1] == "voter"])])

    def remove(self):
        def change(leader, rows):
            has_enough = len(self.fleet.may_vote()) > self.fleet.voters
            names = [row[0] for row in rows if has_enough or self.fleet.machine_of(row).is_learner]
            force = ["--force"] * self.rng.randrange(2)
            return bool(names) and leader.member("remove", self.rng.choice(names), *force)[0] == 0
        return self.change_members(change)

    def lead(self):
        leader, rows = self.fleet.view()
        names = [row[0] for row in rows if row[1:3] == ["voter", "follower"]]
        return bool(names) and leader.member("lead", self.rng.choice(names))[0] == 0

    def change_ttl(self):
        machine, ttl_s = self.anyone(), self.ttl_s + self.rng.choice([0, 2])
        return not machine.is_learner and machine.shell(8, "echo ttl %d >|.lockfs/settings" % ttl_s)[0] == 0

    def alone(self, fault):
        """Injects a fault while no other is active. lockfs tolerates it only if all other nodes are healthy."""
        with self.locks["network"], self.locks["process"]:
            self.fleet.settle()
            done = fault()
            self.fleet.settle()
        return done

    def rekey(self):
        """Rotates the cluster key. No other fault may be active, since a member that misses the key is locked out."""
        return self.alone(lambda: self.leader().member("rekey")[0] == 0)

    def drain(self):
        """Removes a member that is healthy, so that the removal must wait for its lockfiles."""
        def remove():
            leader, rows = self.fleet.view()
            if not (term := leader and leader.term_as_leader()):
                return False
            row, since = self.rng.choice([row for row in rows if row[3] != "self"]), self.now()
            # Let the member complete a call in this term, which proves to the checker that it is alive.
            time.sleep(1)
            t0, code, t1 = self.now(), leader.member("remove", row[0])[0], self.now()
            if code == 0 and leader.term_as_leader() == term:
                note_of_operator(self.directory, "drain", t0, t1=t1, leads_since=since,
                                 boot=self.fleet.machine_of(row).boot)
            return True
        return self.alone(remove)

    def flip_bit(self, pattern):
        machine = self.victim()
        machine.kill()
        used = {}
        for path in sorted(glob.glob(machine.outside("%s/%s" % (machine.node.data, pattern)))):
            with open(path, "rb") as file:
                used[path] = len(file.read().rstrip(b"\0"))
        if not any(used.values()):
            return False
        path, = self.rng.choices(list(used), used.values())
        at = self.rng.choice([self.rng.randrange(used[path]), max(0, used[path] - self.rng.randrange(1, 50))])
        self.say("  byte", at, "of", used[path], "in", os.path.basename(path))
        with open(path, "r+b", buffering=0) as file:
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1 << self.rng.randrange(8)]), at)
            os.fsync(file.fileno())
        machine.excuse(True)
        machine.start()
        return True

    def damage_log(self):
        return self.alone(lambda: self.flip_bit("log-*"))

    def damage_snapshot(self):
        return self.alone(lambda: self.flip_bit("snapshot-*"))
