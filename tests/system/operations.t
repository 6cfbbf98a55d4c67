#!/usr/bin/python3 -B
"""Runs the procedures of docs/operations.md under systemd, with the commands exactly as printed. It fails if the
page has a section or command that no test covers. Arguments select the parts to run."""

import itertools
import os
import re
import shutil
import sys
import time

import system_test as s
from procedures import Procedure, join_token, sections
from system_test import c, t

TESTED_ELSEWHERE = {
    "Upgrade from 0.10": "upgrade.t",
    "Two machines and a third vote": "recipes.t",
    "Autoscaling": "recipes.t",
    "A machine image": "recipes.t",
    "cloud-init": "recipes.t",
}
ONLY_A_HEADING = "Other layouts"
PAGE = {title: Procedure(title) for title in sections()}
SNAPSHOTS = PAGE["Snapshots, clones and golden images"]
BACKUP = "/var/backups/lockfs.backup"
DATA = "/var/lib/lockfs"


class Site:
    """A network to which the test adds machines. It tracks the highest token that any of them has granted."""

    image = None

    def __init__(self, count, slow=False):
        Site.image = Site.image or s.image_with_package("curl make")
        self.network = c.Cluster(count=count, slow=slow)
        self.unused = list(self.network)
        self.token = 0

    def machine(self, name, installed=True):
        box = s.named_container(self.unused.pop(0), self.image, name)
        if installed:
            box.check("apt install ./build/*.deb")
        return box

    def cluster(self, options=""):
        """Returns three voters, whose cluster has a manual lock and the record of a job."""
        first, *others = boxes = [self.machine(name) for name in ("web1", "web2", "web3")]
        for box in boxes:
            configure(box, options)
        first.check("lockfs init")
        for box in others:
            add(first, box)
        lists(PAGE["Add a node"], first, voter="web1 web2 web3")
        first.check("lockfs lock --reason kept /locks/manual; lockfs run --once-per day /locks/nightly -- true")
        self.grants(*boxes)
        return boxes

    def grants(self, *boxes):
        for box in boxes:
            t.comes_true(lambda: box.run("lockfs run -w 5s /locks/probe -- true").returncode == 0, 60)
            said = box.output("lockfs run -w 5s /locks/probe -- printenv LOCKFS_TOKEN")
            token = max(map(int, re.findall(r"^\d+$", said, re.M)), default=0)
            if not t.ok(token > self.token, "%s grants a lock with a token above all earlier ones" % box.node.name):
                t.note("after %d: %s" % (self.token, said))
            self.token = max(token, self.token)
            box.check("systemctl is-active lockfsd; "
                      "grep lockfsd.service /proc/$(awk '$1 == \"pid\" { print $2 }' /locks/.lockfs/status)/cgroup",
                      "the daemon runs in its unit")


def configure(box, lines):
    with open(box.path("/etc/lockfs/lockfsd.conf"), "a") as file:
        print(lines, file=file)


def lists(procedure, box, **roles):
    """Checks that `lockfs member` eventually lists exactly these nodes in each role, and all of them as up."""
    command = procedure.quote("lockfs member")
    wanted = sorted((name, role, "up") for role, names in roles.items() for name in names.split())

    def rows():
        return sorted(re.findall(r"^(\S+) +(voter|spare|learner|leaving)  +(\S+)",
                                 box.output(command).replace("leads", "up"), re.M))

    t.comes_true(lambda: rows() == wanted, 60)
    t.same(rows(), wanted, "%s: %s lists the expected nodes as up" % (procedure.title, box.node.name))


def has_no_fault(procedure, box):
    box.soon(procedure.quote("lockfs doctor") + " || [ $? = 1 ]", procedure.title + ": the doctor reports no fault")


def grants_nothing(box, label):
    box.check("lockfs run -w 2s /locks/probe -- touch granted || true; test ! -e granted", label)


def is_retired(box, cause, advice):
    box.soon("grep -x 'cause %s' /locks/.lockfs/status" % cause, "the node is retired as " + cause)
    box.soon("systemctl status lockfsd | grep 'Status:.*Retired'", "systemd shows that the node is retired")
    for command in map(SNAPSHOTS.quote, ("lockfs status", "lockfs doctor")):
        t.ok(re.search("is retired.*" + advice, " ".join(box.output(command).split())),
             "%s explains the retirement and gives advice" % command)
    grants_nothing(box, "a retired node grants no locks")


def is_removed(box, label):
    box.soon("systemctl is-failed lockfsd; systemctl show lockfsd | grep -x ExecMainStatus=78", label)
    grants_nothing(box, "a removed node grants no locks")


def identity(box):
    return box.output("cksum %s/identity" % DATA)


def hold(box):
    box.check("systemd-run -u holder lockfs run /locks/$HOSTNAME.job -- sleep infinity")
    t.wait_until(lambda: box.node.name + ".job" in box.output("cat /locks/holders"))


def release(box, label):
    box.check("systemctl is-active holder; grep $HOSTNAME.job /locks/holders; systemctl stop holder", label)


def add(voter, box, command="lockfs member add"):
    procedure = PAGE["Add a node"]
    procedure.type(box, "lockfs join", join_token(procedure.type(voter, command)))


# ---- routine work

def reboot(web1, web2):
    procedure = PAGE["Reboot a node"]
    lists(procedure, web2, voter="web1 web2 web3")
    t.ok(re.search(r"web1\.job: .*on node web1", procedure.type(web2, "lockfs ls")), "lockfs ls names the node of a holder")
    web2.shut_down()
    web2.boot()
    lists(procedure, web1, voter="web1 web2 web3")


def back_up(box):
    PAGE["Back up"].type(box, "lockfs backup")
    box.soon("grep '^%s [1-9]' /locks/.lockfs/metrics" % PAGE["Back up"].quote("lockfs_backup"),
             "the metric has the time of the backup")
    return shutil.copy(box.path(BACKUP), t.base())


def upgrade(boxes):
    back_up(boxes[0])
    package = s.later_package(1)
    for box in boxes:
        shutil.copy(package, box.path("/root/new.deb"))
        box.check("apt install ./new.deb")
        box.soon(s.RUNS_INSTALLED_PROGRAM, "the package has reloaded the daemon")
        lists(PAGE["Upgrade"], box, voter="web1 web2 web3")


def change_settings(web1, web2):
    procedure = PAGE["Change the settings"]
    procedure.type(web1, "lockfs set --cluster ttl")
    t.ok(re.search(r"^ttl=20$", procedure.type(web2, "lockfs set --cluster"), re.M), "another node shows the new TTL")
    web1.check("mkdir /locks/backup")
    procedure.type(web1, "lockfs set /locks")
    web2.check("lockfs status /locks/backup | grep -iE 'ttl.*(60|1m)'", "the lock directory has its own TTL")


def zones(boxes):
    procedure = PAGE["Racks and sites"]
    for number, box in enumerate(boxes, 1):
        configure(box, procedure.quote("zone ").replace("1", str(number)))
        PAGE["Change the settings"].type(box, "systemctl reload")
    boxes[0].soon(procedure.quote("lockfs member") + " | grep 'survives the loss of any one zone'",
                  "three zones survive the loss of one")


def monitor(boxes):
    """The alert rules are tested separately, by tests/cluster/prometheus.t."""
    procedure, web1 = PAGE["Monitor"], boxes[0]
    web1.check("apt install curl")
    for box in boxes:
        configure(box, procedure.quote("metrics-listen ").replace("192.0.2.1", box.node.address()))
        procedure.type(box, "systemctl reload")
        web1.soon(procedure.quote("curl").replace("192.0.2.1", box.node.address()), box.node.name + " is healthy")
    web1.soon("curl %s | grep -x '%s 1'" % (" ".join(box.node.address() + ":7102/metrics" for box in boxes),
                                           procedure.quote("lockfs_failures")), "one failure is tolerated")
    has_no_fault(procedure, web1)
    procedure.type(web1, "lockfs jobs")


def routine():
    site = Site(3)
    web1, web2, _ = boxes = site.cluster()
    has_no_fault(PAGE["Operations"], web1)
    lists(PAGE["Operations"], web1, voter="web1 web2 web3")
    t.ok("lockfsd[" in PAGE["Operations"].type(web1, "journalctl"), "the journal has the daemon's messages")
    hold(web1)
    reboot(web1, web2)
    upgrade(boxes)
    web1.check(PAGE["Back up"].quote("tar") + " -cvf /dev/null / | grep ^/locks | xargs | grep -x /locks/",
               "tar skips the contents of /locks")
    change_settings(web1, web2)
    zones(boxes)
    monitor(boxes)
    release(web1, "a lock has stayed held through all routine work")
    for stop in (s.Container.shut_down, s.Container.crash):
        for action, box in itertools.product((stop, s.Container.boot), boxes):
            action(box)
        lists(PAGE["Reboot a node"], web1, voter="web1 web2 web3")
        site.grants(*boxes)


def far_apart():
    procedure = PAGE["Nodes that are far apart"]
    site = Site(3, slow=True)
    site.network.set_round_trip(150)
    procedure.quote("lockfs init")
    boxes = site.cluster("\n".join(map(procedure.quote, ("election-ms ", "ttl ", "op-timeout "))))
    for box in boxes:
        box.check("cd /locks/.lockfs; grep -w 1050 settings; grep 'ttl_ms *21000' status; "
                  "grep 'op_timeout_ms *11000' status", "the longer timeouts are in effect")


# ---- nodes come and go

def replace(site, voter, name):
    procedure, new = PAGE["Replace a node"], site.machine(name)
    procedure.type(new, "lockfs join", join_token(procedure.type(voter, "lockfs member replace")))
    voter.soon("lockfs member | grep '^web3 .* %s:'" % new.node.address(), "web3 has the new address")
    lists(procedure, voter, voter="web1 web2 web3")
    site.grants(new)
    return new


def remove(web1, web3):
    procedure = PAGE["Remove a node"]
    web3.check("systemd-run lockfs run /locks/busy -- sh -c "
               "'until grep -q leaving /locks/.lockfs/members; do sleep 0.2; done; sleep 2; touch /root/finished'")
    t.wait_until(lambda: "busy" in web1.output("cat /locks/holders"))
    procedure.type(web1, "lockfs member remove")
    web3.check("test -e finished", "the removal has waited for the holder")
    procedure.type(web1, "lockfs member rekey")
    lists(procedure, web1, voter="web1 web2 web4", learner="app1")


def is_uninstalled(box, keeps_data):
    box.soon("! pgrep lockfsd && test ! -e /locks && ! flock /locks/x true", "the daemon and /locks are gone")
    t.same(os.path.exists(box.path(DATA)), keeps_data, "the data are deleted only on request")


def purge(box, answer):
    t.ok("Delete the data" in PAGE["Uninstall"].type(box, "apt purge", answer=answer), "the purge asks about the data")
    is_uninstalled(box, keeps_data=answer != "yes")


def from_source(site, voter):
    """
    The container has no compiler, so the test copies built programs into the source tree and tells make not
    to rebuild.
    """
    procedure, box = PAGE["Uninstall"], site.machine("source", installed=False)
    shutil.copytree(t.REPOSITORY, box.path("/root"), dirs_exist_ok=True,
                    ignore=shutil.ignore_patterns("build", ".git", "tests"))
    box.check("""apt install make ./build/*.deb; mkdir build/gcc
        cp /usr/sbin/lockfsd /usr/bin/lockfs /usr/libexec/lockfs/lockfs-web build/gcc; apt purge lockfs""",
              "the machine has the libraries and a built tree")
    as_built = {"make": "make --old-file=all BUILD=build/gcc"}
    procedure.type(box, "make install", as_built)
    add(voter, box)
    hold(box)
    PAGE["Upgrade"].type(box, "make install", as_built)
    PAGE["Upgrade"].type(box, "systemctl reload")
    box.soon(s.RUNS_INSTALLED_PROGRAM.replace("/usr", "/usr/local"), "the reload has started the new program")
    release(box, "an upgrade from source has ended no lock")
    for command in ("lockfs member leave", "systemctl disable", "lockfsd --remove-guard", "rmdir", "make uninstall"):
        procedure.type(box, command)
    is_uninstalled(box, keeps_data=True)
    t.same(box.output("find /usr/local -type f"), "", "make uninstall has left no file")


def membership():
    site = Site(8)
    web1, web2, web3 = site.cluster()
    hold(web1)
    web3.crash()
    retired = replace(site, web1, "new1")
    web3 = replace(site, web2, "new2")
    grants_nothing(retired, "a node that was replaced while it was up grants no locks")
    web4, app1 = site.machine("web4"), site.machine("app1")
    add(web2, web4)
    add(web2, app1, "lockfs member add --learner")
    lists(PAGE["Add a node"], web1, voter="web1 web2 web3", spare="web4", learner="app1")
    remove(web1, web3)
    site.grants(web4, app1)
    from_source(site, web1)
    for box, answer in ((app1, "''"), (web4, "yes"), (web2, "yes")):
        PAGE["Uninstall"].type(box, "lockfs member leave")
        purge(box, answer)
    lists(PAGE["Remove a node"], web1, voter="web1")
    release(web1, "a lock has stayed held while all other nodes came and went")
    purge(web1, "yes")
    web1.check("apt install ./build/*.deb; lockfs init; lockfs run /locks/x -- printenv LOCKFS_TOKEN | grep -x 1",
               "a new cluster after a purge begins with token 1")
    t.ok(PAGE["Uninstall"].quote("/usr/local/libexec") in source_of("archive_service.t"),
         "archive_service.t removes the archive with the command of the page")


# ---- moves

def move_data(site, web1, web2, web3):
    procedure = PAGE["Move a node"]
    procedure.type(web2, "systemctl stop")
    web2.check("cp -a %s /srv/lockfs; rm -r %s" % (DATA, DATA))
    configure(web2, procedure.quote("data "))
    procedure.type(web2, "systemctl start")
    site.grants(web2)
    lists(procedure, web1, voter="web1 web2 web3")

    new = site.machine("new")
    for box in (web3, new):
        procedure.type(box, "systemctl stop")
    s.must("cp", "-a", web3.path(DATA), new.path("/var/lib"))
    site.network.isolate(new.node)
    procedure.type(new, "systemctl start")
    is_retired(new, "copied", "reaches a quorum")
    site.network.heal()
    site.grants(new)
    lists(procedure, web1, voter="web1 web2 web3")
    t.ok(identity(new) != identity(web3), "the moved node is a new member")
    web3.run("systemctl start lockfsd")
    is_removed(web3, "the original of a moved node learns that it was removed")
    web3.shut_down()
    return new


def move_all_data(site, places):
    procedure = PAGE["Move a node"]
    for box, data in places.items():
        procedure.type(box, "systemctl stop")
        box.check("cp -a {0} copy; rm -r {0}; mv copy {0}".format(data))
    for box in places:
        procedure.type(box, "systemctl start")
    for box in places:
        is_retired(box, "copied", "remove the file 'original'")
    for box, data in places.items():
        box.check("rm -f " + procedure.quote(DATA + "/original").replace(DATA, data))
    site.grants(*places)


def move_all_addresses(site, boxes):
    procedure, web1 = PAGE["Move a node"], boxes[0]
    for box in boxes:
        box.shut_down()
    for number, box in enumerate(boxes, 1):
        box.node.move("198.51.100.%d" % number)
        box.boot()
    grants_nothing(web1, "nodes that have all moved do not find each other")
    procedure.type(web1, "lockfs member move")
    procedure.type(web1, "lockfs member move", {"web2": "web3", "100.2": "100.3"})
    lists(procedure, web1, voter="web1 web2 web3")
    site.grants(*boxes)


def moves():
    site = Site(4)
    web1, web2, web3 = site.cluster()
    web3 = move_data(site, web1, web2, web3)
    move_all_data(site, {web1: DATA, web2: "/srv/lockfs", web3: DATA})
    web2.node.move(c.slow_network.address(102))
    web1.soon("lockfs member | grep '^web2 .* %s:'" % web2.node.address(), "the others learn a node's new address")
    move_all_addresses(site, (web1, web2, web3))


# ---- disasters

def replace_with_itself(site, web1, web3):
    procedure = PAGE["A node has lost its data"]
    procedure.type(web3, "lockfs join", join_token(procedure.type(web1, "lockfs member replace")), answer="yes")
    lists(procedure, web1, voter="web1 web2 web3")
    site.grants(web3)


def keeps_old_data(procedure, box):
    box.check("ls %s/cluster" % procedure.quote(DATA + "/abandoned"), procedure.title + ": the old data are kept")


def damaged_nodes():
    site = Site(3)
    web1, web2, web3 = site.cluster()
    hold(web1)

    def damage(script):
        web3.check("systemctl stop lockfsd; %s; ! systemctl start lockfsd" % script,
                   "the daemon refuses to start after: " + script)

    damage("mv {0} /srv/disk; mkdir {0}".format(DATA))
    web3.check("mount --bind /srv/disk %s; systemctl start lockfsd" % DATA, "the daemon starts once its disk is mounted")
    site.grants(web3)
    for script in ("rm -r %s/*", "truncate -s 20 %s/cluster"):
        damage(script % DATA)
        replace_with_itself(site, web1, web3)
    keeps_old_data(PAGE["A node has lost its data"], web3)
    web3.check("systemctl stop lockfsd; rm %s/log-*; systemctl start lockfsd" % DATA)
    site.grants(web3)
    lists(PAGE["A node has lost its data"], web1, voter="web1 web2 web3")
    release(web1, "a lock has stayed held through the repairs of another node")


def take_snapshot(site, box):
    box.check("systemctl stop lockfsd; cp -a %s snapshot; systemctl start lockfsd" % DATA)
    site.grants(box, box)
    time.sleep(2)  # the next ping reports the new log position


def revert(box):
    """Writes the older contents into the same files, as reverting the disk to a snapshot would."""
    box.check("""systemctl stop lockfsd
        for file in {0}/*; do [ -e snapshot/$(basename $file) ] || rm -r $file; done
        cp -a snapshot/. {0}; systemctl start lockfsd || true""".format(DATA))


def clone(site, original):
    box = site.machine("clone")
    box.check("systemctl stop lockfsd")
    s.must("cp", "-a", original.path(DATA), box.path("/var/lib"))
    box.run("systemctl start lockfsd")
    is_removed(box, "the clone of a running node gives way")
    add(original, box)
    lists(SNAPSHOTS, original, voter="web1 web2 web3", spare="clone")


def snapshots():
    site = Site(4)
    web1, web2, web3 = site.cluster()
    hold(web1)
    take_snapshot(site, web3)
    former = identity(web3)
    revert(web3)
    site.grants(web3)
    lists(SNAPSHOTS, web1, voter="web1 web2 web3")
    t.ok(identity(web3) != former, "the reverted node is a new member")

    revert(web3)
    is_removed(web3, "a node that returns to the same snapshot again learns that it was replaced")
    procedure = PAGE["Replace a node"]
    procedure.type(web3, "lockfs join", join_token(procedure.type(web1, "lockfs member replace")))
    lists(SNAPSHOTS, web1, voter="web1 web2 web3")
    clone(site, web1)
    release(web1, "a lock has stayed held while its node was cloned and another was reverted")


def quorum_reverted():
    procedure = PAGE["Recover from a lost quorum"]
    site = Site(3)
    web1, *reverted = site.cluster()
    for box in reverted:
        take_snapshot(site, box)
    for box in reverted:
        box.check("systemctl stop lockfsd")
    for box in reverted:
        revert(box)
        is_retired(box, "outdated", "lockfs recover")
        procedure.type(box, "systemctl stop")
    procedure.type(web1, "lockfs recover --others-stopped", answer="yes")
    for box in reverted:
        procedure.type(box, "lockfs join", join_token(procedure.type(web1, "lockfs member add")), answer="yes")
    lists(SNAPSHOTS, web1, voter="web1 web2 web3")
    site.grants(web1, *reverted)


def log_position(box):
    before = box.output("cat %s/lock; ls %s" % (DATA, DATA))
    said = box.output(PAGE["Recover from a lost quorum"].quote("echo no"))
    t.note(said)
    t.same(box.output("systemctl -q is-active lockfsd; cat %s/lock; ls %s" % (DATA, DATA)), before,
           "the answer no leaves the daemon and its data alone")
    return [int(re.search(word + r" (\d+)", said)[1]) for word in ("term", "entry")]


def two_voters_lost():
    procedure = PAGE["Recover from a lost quorum"]
    site = Site(6)
    web1, web2, web3 = site.cluster()
    app1 = site.machine("app1")
    configure(app1, "join " + web1.output("lockfs member add --learner --print-only"))
    site.grants(app1)
    hold(web3)
    # The learner lags behind, and both survivors miss the last tokens.
    # web3 grants a lock itself, because the leader may be slow to send it the entries of the others.
    site.network.isolate(app1.node)
    site.grants(web3)
    site.network.isolate(web3.node)
    site.grants(web1, web2)
    web1.crash()
    web2.crash()
    site.network.heal()
    grants_nothing(web3, "one voter of three grants no locks")

    t.ok(log_position(web3) > log_position(app1), "the printed positions show which survivor has the newest data")
    procedure.type(app1, "systemctl stop")
    t.note(procedure.type(web3, "lockfs recover --others-stopped", answer="yes"))
    web3.check("! pgrep -x sleep", "the holder of the old cluster has ended")
    site.grants(web3)
    token = join_token(procedure.type(web3, "lockfs member add", {"add": "add " + procedure.quote("--learner")}))
    t.note(procedure.type(app1, "lockfs join", token, answer="yes"))
    web1.boot()
    is_removed(web1, "a lost voter that comes back learns that it was removed")
    web1.shut_down()
    for name in ("web1", "web2"):
        add(web3, site.machine(name))
    procedure.type(web3, "lockfs member rekey")
    lists(procedure, web3, voter="web1 web2 web3", learner="app1")
    for box in (web3, app1):
        keeps_old_data(procedure, box)
        has_no_fault(procedure, box)
        box.shut_down()
        box.boot()
        site.grants(box)
        box.check("lockfs ls | grep kept", "the manual lock has survived the recovery and a reboot")


def all_nodes_lost():
    procedure = PAGE["Restore a backup"]
    site = Site(6)
    web1, _, web3 = old = site.cluster()
    backup = back_up(web1)
    site.grants(web1, web3)
    for box in old:
        box.crash()

    new1 = site.machine("new1")
    shutil.copy(backup, new1.path(BACKUP))
    new1.check("truncate -s -10 %s; ! %s --yes && test -e /locks/NO-CLUSTER-YET" % (BACKUP, procedure.quote("lockfs restore")),
               "a truncated backup is refused")
    shutil.copy(backup, new1.path(BACKUP))
    t.note(procedure.type(new1, "lockfs restore", answer="yes"))
    site.grants(new1)
    new2 = site.machine("new2")
    add(new1, new2)
    web3.boot()
    procedure.type(web3, "lockfs join", join_token(new1.output("lockfs member add")), answer="yes")
    lists(PAGE["Add a node"], new1, voter="new1 new2 web3")
    t.ok("kept" in procedure.type(new2, "lockfs ls"), "the restored cluster has the manual lock")
    t.ok("nightly" in procedure.type(new2, "lockfs jobs"), "the restored cluster has the record of the job")
    has_no_fault(procedure, new1)
    site.grants(new2, web3)
    for box in (new1, new2, web3):
        box.crash()

    unsure = site.machine("unsure")
    shutil.copy(backup, unsure.path(BACKUP))
    procedure.type(unsure, "lockfs restore", {"--others-stopped": ""}, answer="yes")
    grants_nothing(unsure, "a cluster that was restored without --others-stopped is quarantined")
    PAGE["Recover from a lost quorum"].type(unsure, "lockfs set --cluster quarantine")
    site.grants(unsure)


# ---- coverage of the page

def source_of(name):
    return t.cat(t.REPOSITORY + "/tests/system/" + name)


def whole_page():
    for title, procedure in PAGE.items():
        if title in TESTED_ELSEWHERE:
            t.ok('"%s"' % title in source_of(TESTED_ELSEWHERE[title]), "%s tests '%s'" % (TESTED_ELSEWHERE[title], title))
        elif title != ONLY_A_HEADING or procedure.quotations:
            procedure.check_complete()


def test():
    parts = (routine, far_apart, membership, moves, damaged_nodes, snapshots, quorum_reverted, two_voters_lost,
             all_nodes_lost, whole_page)
    t.separately(*([globals()[name] for name in sys.argv[1:]] or parts))


t.main(test, limit_s=1700)
