#!/usr/bin/python3 -B
"""Tests the role in examples/ansible, by running Debian's Ansible over SSH against containers with systemd."""

import re
import shutil

import system_test as s
from system_test import c, t

PACKAGES = "--no-install-recommends ansible-core openssh-server python3-apt sudo xz-utils"
PLAYBOOK = s.example("An Ansible role", "examples/ansible/README.md").strip()
JOIN_TOKEN = re.compile(r":7101\\*/[\w+/]{40}")
# The containers cannot reach a Debian mirror, so their package lists must look up to date.
PREPARE = r"""apt install %s; touch /var/lib/apt/lists
    ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cp .ssh/id_ed25519.pub .ssh/authorized_keys
    echo 'StrictHostKeyChecking accept-new' >.ssh/config
    printf '[defaults]\ninterpreter_python=/usr/bin/python3\n[connection]\npipelining=true\n' >.ansible.cfg
""" % PACKAGES
VERSION = "dpkg-query --show --showformat '${Version}' lockfs"
HAS_NO_CLUSTER = "test ! -e /var/lib/lockfs/cluster"


class Site:
    def __init__(self):
        image = s.image_with_package(PACKAGES)
        first, *nodes = c.Cluster(count=7)
        names = ("control", "web1", "web2", "web3", "app1", "app2")
        template = s.Container(first, image)
        template.check(PREPARE + "".join("echo %s %s >>/etc/hosts\n" % (node.address(), name)
                                         for node, name in zip(nodes, names)), "Ansible and SSH are installed")
        template.shut_down()
        first.init.run("umount", template.root)
        self.control, *self.hosts = (s.named_container(node, "%s.upper:%s" % (template.root, image), name)
                                     for node, name in zip(nodes, names))
        self.webs, self.apps = self.hosts[:3], self.hosts[3:]
        shutil.copytree(t.REPOSITORY + "/examples/ansible", self.control.path("/root/ansible"))
        self.offer(s.package())
        self.log = ""

    def offer(self, package):
        shutil.copy(package, self.control.path("/root/ansible/lockfs.deb"))

    def list_first(self, line):
        self.control.run("sed -i '1a %s' ansible/inventory" % line)

    def play(self, label, options="", error=None):
        """Runs the playbook, which must succeed, or fail with this error. Returns the number of changes."""
        result = self.control.run("cd ansible; LC_ALL=C.UTF-8 %s %s" % (PLAYBOOK, options))
        self.log += result.stdout
        if not t.ok(result.returncode and error in result.stdout if error else result.returncode == 0, label):
            t.note(result.stdout[-6000:])
        return sum(map(int, re.findall(r" changed=(\d+) ", result.stdout)))

    def set_ssh(self, action, *boxes):
        for box in boxes:
            box.run("systemctl %s ssh" % action)
        self.control.run("for socket in .ansible/cp/*; do ssh -S $socket -O exit host || true; done")

    def has_roles(self, roles, label):
        self.webs[0].soon("cut -d ' ' -f 2 /locks/.lockfs/members | sort | xargs | grep -x '%s'" % roles, label)


def with_settings(text):
    return "-e '{lockfs_settings: {%s}}'" % text


def creation(site):
    web1, _, web3 = site.webs
    site.play("check mode works on new hosts", "--check " + with_settings("ttl: 20"))
    web1.check("test ! -e /usr/sbin/lockfsd", "check mode installs nothing")
    site.play("a first run with --limit is refused", "--limit web1", "none is created")
    site.set_ssh("stop", web3)
    site.play("a first run with an unreachable host is refused", error="because web3 may belong")
    site.set_ssh("start", web3)
    for box in site.webs:
        box.check(HAS_NO_CLUSTER, "the refused runs have created no cluster")
    t.ok(site.play("the playbook succeeds on all hosts", "-vvvv") > 0, "the first full run reports changes")
    site.has_roles("voter voter voter", "the three hosts vote in one cluster")
    before = web1.output("cat /var/lib/lockfs/lock; lockfs member join-tokens")
    t.same(site.play("a second run succeeds"), 0, "the second run reports no change")
    t.same(web1.output("cat /var/lib/lockfs/lock; lockfs member join-tokens"), before,
           "the second run neither reloads the daemon nor issues a join token")


def growth(site):
    """The new hosts come first both in the inventory and in the alphabet."""
    app1, app2 = site.apps
    site.list_first("app1")
    site.set_ssh("stop", *site.webs)
    site.play("a new host is refused while no node is reachable", error="none is created")
    site.set_ssh("start", *site.webs)
    for box in site.webs:
        box.run("systemctl stop lockfsd")
    site.play("a new host is refused while all daemons are stopped", error="none is created")
    app1.check(HAS_NO_CLUSTER, "the new host has not created a second cluster")
    for box in site.webs:
        box.check("if systemctl is-active lockfsd; then false; fi; systemctl start lockfsd",
                  "the role has not started a stopped daemon")
    site.has_roles("voter voter voter", "the cluster is back")

    app1.run("ip rule add dport 7101 prohibit")
    site.play("a failed join shows the message of lockfs", "--limit app1 -vvvv", "this machine has not joined")
    app1.run("ip rule del dport 7101 prohibit")
    site.set_ssh("stop", site.webs[0])
    site.play("a new host joins with --limit, although one node is unreachable", "--limit app1")
    site.set_ssh("start", site.webs[0])
    site.has_roles("spare voter voter voter", "the new host is a spare of the same cluster")

    site.list_first("app2 lockfs_learner=true")
    app2.check("apt install --no-install-recommends ./build/*.deb; lockfs init")
    site.play("a host that has a cluster of its own is reported", error="The cluster of app2 does not include")
    app2.check("apt purge lockfs; rm -r /var/lib/lockfs")
    site.play("a new host that is listed first joins")
    site.has_roles("learner spare voter voter voter", "the new host is a learner of the same cluster")
    site.webs[0].check("lockfs member remove app1")
    site.control.run("sed -i /^app1/d ansible/inventory")


def settings(site):
    """The first host of the inventory is a learner, which may not change the settings."""
    def shown():
        return site.webs[1].output("lockfs set --cluster | grep -v _").splitlines()

    before = shown()
    site.control.run("mkdir ansible/group_vars; cat >ansible/group_vars/lockfs.yml <<'END'\n%sEND" %
                     s.example("Change the settings", "examples/ansible/README.md"))
    t.same((site.play("check mode compares the settings", "--check"), shown()), (1, before),
           "check mode reports a change of the settings, and does not make it")
    t.same((site.play("a run that is limited to a learner succeeds", "--limit app2"), shown()),
           (1, ["ttl=20", "away=600", "fence=on", "lockfiles=*.NFSLock 00LOCK*"]), "the role applies the settings")
    t.same([site.play("a run with the same settings succeeds", options) for options in ("", "--check")], [0, 0],
           "neither a second run nor check mode reports a change of the settings")
    site.control.run("rm -r ansible/group_vars")
    for text, error in (("ttl: 1", "5s to 1h"), ("quarantine: 0", "has no setting quarantine")):
        site.play("the role refuses '%s'" % text, "--limit web1 " + with_settings(text), error)
    site.play("the role accepts numbers and an empty list", "--limit web1 " + with_settings("ttl: 10, away: 300, lockfiles: []"))
    t.same(shown(), before, "the role has restored the first settings")


def upgrades(site):
    web1, _, web3 = site.webs
    nodes = [site.apps[1], *site.webs]
    original = web1.output(VERSION)

    def suffixes():
        return [box.output(VERSION).removeprefix(original) for box in nodes]

    site.offer(s.later_package(1, r"printf '#!/bin/sh\nexit 1\n' >usr/sbin/lockfsd"))
    web3.crash()
    site.play("an upgrade is refused while a voter is down", error='"stdout": "web3 voter')
    web3.boot()
    t.same(suffixes(), [""] * 4, "no node was upgraded while a voter was down")

    for box in nodes:
        box.soon("flock -n /locks/x true", "the node grants locks")
        box.check("systemd-run -u holder lockfs run /locks/$HOSTNAME -- sleep infinity")
    web1.soon("[ $(wc -l </locks/holders) = 4 ]", "each node holds a lock")
    for run in ("first", "second"):
        site.play("the %s run with a broken package fails" % run, error="Job for lockfsd.service failed")
        t.same(suffixes(), [".1", "", "", ""], "the %s run has stopped at the first node" % run)

    site.offer(s.later_package(2, r"sed -i '2a date +%s%N >>/root/times' DEBIAN/preinst; "
                                  r"echo 'date +%s%N >>/root/times' >>DEBIAN/postinst"))
    site.play("an upgrade to a good package succeeds")
    t.same(suffixes(), [".2"] * 4, "all nodes have the new package")
    times = [int(time) for box in nodes for time in box.output("cat times").split()]
    t.same((len(times), times), (8, sorted(times)), "each installation has ended before the next one began")
    for box in nodes:
        box.check(s.RUNS_INSTALLED_PROGRAM, "the daemon runs the new program")
        box.check("systemctl is-active holder; systemctl stop holder", "the holder has kept its lock")
    t.same(site.play("a run after the upgrade succeeds"), 0, "the run after the upgrade reports no change")


def reinstallation(site):
    site.apps[1].check("apt purge lockfs; rm -r /var/lib/lockfs")
    site.play("a reinstalled host does not join as another node", "--limit app2", "lockfs member replace app2")


def secrecy(site):
    t.ok(JOIN_TOKEN.search(site.webs[0].output("lockfs member add --print-only")), "the test recognizes a join token")
    t.same(JOIN_TOKEN.findall(site.log), [], "Ansible has printed no join token, even with -vvvv")
    journals = "".join(box.output("journalctl --all --output=export") for box in site.hosts)
    t.ok("Invoked with" in journals, "Ansible logs the arguments of its modules in the journals")
    t.same(JOIN_TOKEN.findall(journals), [], "no journal has a join token")


def test():
    site = Site()
    for part in (creation, growth, settings, upgrades, reinstallation, secrecy):
        part(site)


t.main(test, limit_s=1700)
