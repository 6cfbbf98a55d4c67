#!/usr/bin/python3 -B
"""Upgrades three machines from the package of the last release to this one, one at a time, under systemd and at the
default TTL. tests/cluster/last_release.t checks in more detail what the daemons do meanwhile."""

import glob
import shutil

import system_test as s
import revisions
from procedures import Procedure
from system_test import t

UNITS = "by-flock by-run by-lockfile by-job"
START = r"""
    run() { systemd-run -E TZ=%s -u "$@"; }
    run by-flock flock /locks/$HOSTNAME.flock sleep infinity
    mkdir /locks/$HOSTNAME.lock; run by-run lockfs run /locks/$HOSTNAME.lock -- sleep infinity
    echo "set -C; echo \$\$ >/locks/$HOSTNAME.pid && exec sleep infinity" >lockfile; run by-lockfile sh /root/lockfile
    run by-job lockfs run --once-per day /locks/$HOSTNAME.job -- sh -c 'until test -e /root/end; do sleep 0.2; done'
    lockfs lock --reason freeze /locks/$HOSTNAME.manual
"""
HOLDERS = r"lockfs ls --json | grep -o '\"token\": *[0-9]*' | sort; cat /locks/*.pid"
TOKEN = "lockfs run /locks/probe -- printenv LOCKFS_TOKEN"


def package_of(revision):
    tree = t.base() + "/release-" + revision
    revisions.unpack(revision, tree)
    revisions.make(tree, "deb", "DEB_BUILD_OPTIONS=noopt noautodbgsym")
    return glob.glob(tree + "/build/lockfs_*.deb")[0]


def state(box):
    """Returns the tokens and lockfiles of the cluster, and the state of the units that hold them on this machine."""
    return box.output("%s; systemctl show -p MainPID -p SubState %s" % (HOLDERS, UNITS))


def refusal(box):
    """Checks that the package refuses to install over old data. Returns the commands that it suggests."""
    installed = "dpkg-query -W lockfs; cksum /usr/sbin/lockfsd; cat /var/lib/lockfs/lock"
    before = box.output(installed)
    box.check("if apt install ./build/*.deb >steps 2>&1; then false; fi; grep 'nothing has changed' steps",
              "the package refuses the data of the release")
    t.same(box.output(installed), before, "the old package is still installed, and its daemon still runs")
    return set(box.output(r"sed -n '/^1\./,/^6\./s/^       //p' steps | tr -d '\r'").splitlines())


def by_backup(boxes, old):
    procedure = Procedure("Upgrade from 0.10")
    first, second = boxes
    for box in boxes:
        shutil.copy(old, box.path("/root/old.deb"))
        box.check("apt install ./old.deb")
    first.check("lockfs init; lockfs lock --reason kept /locks/manual")
    second.check("lockfs join " + first.output("lockfs member add --print-only"), "a second node joins the release")
    printed = refusal(first)

    procedure.type(first, "lockfs backup")
    token = int(first.output(TOKEN))
    for box in boxes:
        procedure.type(box, "systemctl stop")
        procedure.type(box, "mv")
    for box in boxes:
        box.check("apt install ./build/*.deb")
    procedure.type(first, "lockfs restore", answer="yes")
    t.same(printed, procedure.used, "the package prints the same commands as the guide")
    second.check("lockfs join " + first.output("lockfs member add --print-only"), "the second node joins again")
    for box in boxes:
        box.soon("systemctl is-active lockfsd; lockfs ls | grep kept", "the new version has the locks of the release")
    t.ok(int(second.output(TOKEN)) > token, "tokens keep growing")
    procedure.quote("make install")  # The page only mentions it.
    procedure.check_complete()


def test():
    revision = revisions.last_release()
    if not revision:
        t.skip("the last release cannot be built without the git history")
    old = package_of(revision)
    machines = s.containers(5)
    boxes = machines[:3]
    if not revisions.can_upgrade_from(revision):
        by_backup(machines[3:], old)
        t.note("the format of the last release is refused, so the package of the last commit is upgraded")
        old = package_of("HEAD~")
    first, *others = boxes
    for box in boxes:
        shutil.copy(old, "/proc/%d/root/root/old.deb" % box.systemd)
        box.check("apt install ./old.deb")
    join_token = first.output("lockfs init >/dev/null 2>&1; lockfs member add --uses 2 --print-only")
    for box in others:
        box.check("lockfs join " + join_token, "a node of the last release joins")
    first.soon("[ $(lockfs member | grep -c voter) = 3 ]", "three nodes vote")
    for box in boxes:
        box.check(START % t.zone_at_noon(), "programs take locks of each kind")
    first.soon("[ $(wc -l </locks/holders) = 15 ]", "all hold their locks")
    before = [state(box) for box in boxes]
    t.note(before[0])

    for box in boxes:
        box.check("apt install ./build/*.deb")
        box.soon(s.RUNS_INSTALLED_PROGRAM, "the supervisor and the worker run the new program")
        t.same([state(each) for each in boxes], before, "after that upgrade, the same programs have the same locks")
    first.soon("echo fence on >/locks/.lockfs/settings", "fencing can be turned on")
    for box in boxes:
        box.check("systemctl restart lockfsd")
    t.same([state(box) for box in boxes], before, "a restart by the new unit changes nothing either")
    for box in boxes:
        box.soon("touch end; lockfs jobs $HOSTNAME.job | grep '^1 run'; lockfs jobs $HOSTNAME.job | grep '^Last success: [0-9]'",
                 "the job that has run all through the upgrade succeeds")
        box.check("lockfs unlock /locks/$HOSTNAME.manual; systemctl stop by-flock by-run by-lockfile")


t.main(test, limit_s=1500)
