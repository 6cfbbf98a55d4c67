#!/usr/bin/python3 -B
"""Runs examples/reboot-fleet on three voters and two learners, with a fake systemctl and simulated reboots. At most two
machines, and only one voter, may be down at a time."""

import os
import shlex
import uuid

import cluster_test as c
import lockfs_test as t

EXAMPLE = t.REPOSITORY + "/examples/reboot-fleet/reboot-fleet"
SLOTS = 2
# A fake systemctl. It only records the request, and the test simulates the reboot.
SYSTEMCTL = """#!/bin/sh
case $1 in
reboot) touch "%(base)s/$(uname -n).down" ;;
is-system-running) echo >>"%(base)s/$(uname -n).checks"; ! test -e "%(base)s/$(uname -n).ill" ;;
*) exit 64 ;;
esac
"""


class Machine:
    def __init__(self, node):
        self.node, self.boots, self.service = node, 0, None
        self.new_boot()
        node.init.run("mount", "--bind", self.file("boot_id"), "/proc/sys/kernel/random/boot_id")

    def file(self, kind):
        return "%s/%s.%s" % (t.base(), self.node.name, kind)

    def has(self, kind):
        return os.path.exists(self.file(kind))

    def new_boot(self):
        t.put(self.file("boot_id"), "%s\n" % uuid.uuid4(), t.PLAIN)
        self.node.init.run("mount", "-t", "tmpfs", "tmpfs", "/run")

    def spawn(self, *argv):
        return self.node.init.spawn(list(argv), self.file("said"), {})

    def start_service(self):
        with open(EXAMPLE + ".service") as file:
            line = file.read().partition("\nExecStart=/usr/local/sbin/reboot-fleet ")[2].split("\n")[0]
        return self.spawn(EXAMPLE, *shlex.split(line.replace("/locks", self.node.mount)))

    def ends_well(self, pid):
        t.wait_until(lambda: self.node.init.poll_child(pid) is not None, 60)
        return self.node.init.poll_child(pid) == 0

    def reboot(self):
        """Simulates a reboot after which the service starts before lockfsd does."""
        self.node.kill()
        self.new_boot()
        self.service = self.start_service()
        t.wait_until(lambda: self.has("checks"))
        self.node.start()
        self.boots += 1

    def is_down(self):
        """A machine counts as down from its reboot request until it is running and healthy again."""
        return self.has("down") and (self.boots == 0 or self.has("ill"))


def unit():
    copy = t.base() + "/reboot-fleet.service"
    with open(EXAMPLE + ".service") as file:
        t.put(copy, file.read().replace("/usr/local/sbin/reboot-fleet", EXAMPLE), t.PLAIN)
    os.chmod(copy, 0o644)
    result = t.run(["systemd-analyze", "verify", "--man=no", copy])
    t.same((result.returncode, result.stderr), (0, ""), "systemd finds no fault with reboot-fleet.service")


def body():
    unit()
    t.put(t.base() + "/systemctl", SYSTEMCTL % {"base": t.base()}, t.PLAIN)
    os.chmod(t.base() + "/systemctl", 0o755)
    os.environ["PATH"] = ":".join((t.base(), t.BUILD, os.environ["PATH"]))
    cluster = c.Cluster(*c.QUICK, count=5)
    machines = [Machine(node) for node in cluster]
    voters, ill, other = machines[:3], machines[3], machines[4]
    cluster.start(*cluster.nodes[:3])
    for machine in (ill, other):
        machine.node.start("--join", cluster.join_token("--learner"), *c.QUICK)
    cluster.wait_ready()
    most = {"machines": 0, "voters": 0}

    def down():
        found = [machine for machine in machines if machine.is_down()]
        most["machines"] = max(most["machines"], len(found))
        most["voters"] = max(most["voters"], len(set(found) & set(voters)))
        return found

    def ask(machine):
        machine.spawn(EXAMPLE, "reboot", str(SLOTS), machine.node.mount)

    def lines(lock, name):
        return t.outcome(ill.node.cat, lock, name).count("\n")

    def reboot_next(among):
        due = t.comes_true(lambda: [machine for machine in down() if machine in among and machine.boots == 0], 60)
        if not due:
            raise RuntimeError("no machine reboots: " + "".join(t.outcome(t.cat, m.file("said")) for m in among))
        due[0].reboot()

    for machine in voters[:2]:
        ask(machine)
    t.ok(t.comes_true(lambda: lines("reboot-voter", "waiters") == 1 and down()), "two voters get the two slots")
    t.same(len(down()), 1, "the second voter waits for the first although it has a slot")
    first = down()[0]
    t.ok(first.ends_well(first.start_service()) and lines("reboot", "holders") == 2,
         "a service that runs before the reboot gives nothing back")
    os.unlink(first.file("checks"))

    t.put(ill.file("ill"), "", t.PLAIN)
    for count, machine in enumerate((ill, other, voters[2]), 1):
        ask(machine)
        t.ok(t.comes_true(lambda: lines("reboot", "waiters") == count), machine.node.name + " waits for a slot")
    reboot_next(voters)
    reboot_next([ill])
    for _ in range(3):
        reboot_next([*voters, other])
    t.ok(all(machine.ends_well(machine.service) for machine in (*voters, other)),
         "the others reboot and give their slots back while one machine is not healthy")
    rows = [line.split() for line in other.node.cat("reboot", "holders").splitlines()]
    t.same([row[1:3] for row in rows], [["manual", ill.node.name]], "the unhealthy machine has kept its slot across its boot")
    os.unlink(ill.file("ill"))
    t.ok(ill.ends_well(ill.service), "the service of a machine ends when the machine is healthy")
    t.same((other.node.cat("reboot", "holders"), other.node.cat("reboot-voter", "holders")), ("", ""),
           "nothing is held in the end")
    t.same(most, {"machines": SLOTS, "voters": 1}, "two machines were down at most, and one voter")
    t.ok(other.ends_well(other.start_service()), "the service succeeds after a boot without a slot")


t.main(body)
