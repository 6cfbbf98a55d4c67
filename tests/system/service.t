#!/usr/bin/python3 -B
"""Tests lockfsd.service in containers with systemd.

A holder and a waiter must survive restarts, reloads, crashes and a package upgrade. Fencing must reach the
processes of other users and units, despite the unit's sandbox.
"""

import json

import system_test as s
from system_test import t

WORKER = "$(cat /var/lib/lockfs/lock | xargs)"
SUPERVISOR = "$(systemctl show --value -p MainPID lockfsd)"
SIGNAL = "kill -%%s %s %s" % (SUPERVISOR, WORKER)
CONF = "/etc/lockfs/lockfsd.conf"
# A shell function that builds new.deb, with the program $1 as its daemon and with the version $2.
REPACK = """repack() {
    rm -rf new; dpkg-deb -R build/*.deb new; cp "$1" new/usr/sbin/lockfsd
    sed -i "s/^Version:.*/Version: $2/" new/DEBIAN/control; dpkg-deb -Znone -b new new.deb
}
"""
# The states of the two processes of start_job(): S runs, and t is paused.
JOB_IS = '[ "$(ps -o state= -u nobody | grep -v Z | xargs)" = "%s" ]'
RUNS, IS_PAUSED, HAS_ENDED = (JOB_IS % states for states in ("S S", "t t", ""))
JOURNAL = "journalctl -u lockfsd | grep '/locks/%s: %s processes .*(flock).*(sleep)'"
NO_LEFTOVERS = "journalctl --sync; ! journalctl | grep -E 'unclean termination|lockfsd.service.*remains running'"
IN_UNIT = "systemd-run --collect --uid nobody -p PrivateTmp=yes -p NoNewPrivileges=yes -p KillMode=process"


def hold(box):
    box.run("mkdir -p /locks/job; systemctl stop holder waiter")
    box.run("systemd-run --collect -u holder lockfs run /locks/job -- sleep infinity")
    box.soon("grep . /locks/job/holders", "a job holds the lock")
    box.run("systemd-run --collect -u waiter flock /locks/job/waiter touch /root/granted")
    box.soon("grep . /locks/job/waiters", "a second job waits for the lock")
    return state(box)


def state(box):
    return box.output("awk '{ print $1, $4 }' /locks/job/{holders,waiters}; systemctl is-active holder waiter")


def survives(box, before, script, name=None):
    """Checks that the script replaces the worker, and leaves the holder and the waiter unchanged."""
    worker = box.output("echo " + WORKER)
    box.check(script, name)
    box.soon("systemctl is-active lockfsd; [ %s != %s ]; [ $(pgrep -c lockfsd) = 3 ]" % (WORKER, worker),
             "another worker runs")
    t.same(state(box), before, "the holder and the waiter are the same")


def restarts(box):
    before = hold(box)
    box.run("""systemd-run -u reader python3 -c 'import os, signal; os.open("/locks", os.O_DIRECTORY); signal.pause()'""")
    box.soon("pgrep lockfs-block", "an open directory keeps the flock blocker running")
    for script in ("systemctl restart lockfsd", "systemctl try-restart lockfsd", "systemctl reload lockfsd",
                   "kill -9 " + WORKER, "kill -9 " + SUPERVISOR, "kill -9 %s %s" % (SUPERVISOR, WORKER),
                   "systemctl daemon-reexec; systemctl restart lockfsd"):
        survives(box, before, script)
    box.check("systemctl stop reader; " + NO_LEFTOVERS, "systemd reports no left-over process at a restart or crash")

    wakes = "awk '/^voluntary/ { print $2 }' /proc/1/status"
    box.check("a=$(%s); for i in {1..100}; do flock /locks/x true; done; (($(%s) - a < 50))" % (wakes, wakes),
              "systemd does not wake up for requests")

    box.check("echo nonsense >>%s; ! systemctl reload lockfsd" % CONF, "a reload with a wrong option fails")
    box.soon("journalctl -p err -u lockfsd | grep nonsense", "the journal has the reason, as an error")
    box.check("! systemctl restart lockfsd", "a restart with a wrong option fails")
    t.same(state(box), before, "the old worker goes on after a failed restart")
    survives(box, before, "sed -i 's/nonsense/drain-timeout 1s/' " + CONF, "the option is corrected")

    said = box.check(REPACK + """cp /usr/sbin/lockfsd good
        printf '#!/bin/sh\\n[ $1 = --reload ] && exec /root/good "$@"' >bad; repack bad 8; dpkg -i new.deb""",
                     "dpkg installs a daemon that cannot take over")
    t.same(("has not taken over" in said, state(box)), (True, before),
           "an upgrade that cannot take over says so, and ends no lock")
    survives(box, before, REPACK + "repack good 9; dpkg -i new.deb", "an upgrade of the package succeeds")
    box.check("for pid in %s %s; do [ /proc/$pid/exe -ef /usr/sbin/lockfsd ]; done" % (SUPERVISOR, WORKER),
              "both processes run the new program")
    box.run("systemctl stop holder")
    box.soon("test -e granted", "the waiter gets the lock after all restarts and upgrades")


def stops(box):
    for script in ("systemctl stop lockfsd", "kill -9 %s; sleep 0.5; systemctl stop lockfsd" % SUPERVISOR):
        hold(box)
        box.check(script)
        box.soon("! pgrep lockfsd && ! systemctl is-active holder waiter && ! flock -n /locks/x true",
                 "no process is left, both jobs have ended, and the guard refuses locks")
        box.check("systemctl start lockfsd")


def without_store(box):
    box.check("""systemctl stop lockfsd; mkdir /etc/systemd/system/lockfsd.service.d
        printf '[Service]\\nFileDescriptorStoreMax=0\\n' >/etc/systemd/system/lockfsd.service.d/no.conf
        systemctl daemon-reload; systemctl start lockfsd""", "a unit without a store starts")
    box.soon("journalctl -p warning -u lockfsd | grep 'lacks FileDescriptorStoreMax'",
             "the journal warns of a unit without a store")
    survives(box, hold(box), "systemctl reload lockfsd")
    box.check("systemctl restart lockfsd")
    box.soon("! systemctl is-active holder && flock -n /locks/job/x true",
             "a restart without a store ends the job, and frees its lock")


def private_mounts(box):
    box.check("""systemctl stop lockfsd
        printf '[Service]\\nPrivateTmp=yes\\n' >/etc/systemd/system/lockfsd.service.d/no.conf
        systemctl daemon-reload; ! systemctl start lockfsd""", "a unit with PrivateTmp= does not start")
    box.soon("journalctl -u lockfsd | grep PrivateTmp=", "the journal says that the mount would be invisible")


def start_job(box, name, starter=IN_UNIT):
    box.run("%s flock /locks/%s sleep infinity &>/dev/null" % (starter, name))
    box.soon(RUNS, "an ordinary user's job holds /locks/" + name)


def fencing(voter, box):
    """A single voter cannot lose contact with its cluster, so the holders run on a learner."""
    box.check("apt install ./build/*.deb; echo drain-timeout 1s >>%s; lockfs join %s"
              % (CONF, voter.output("lockfs member add --learner --print-only")), "a learner joins")
    box.check("lockfs doctor | grep -E 'fence +ok +fencing is on'", "the doctor says that fencing works under the unit")
    for name, starter in (("plain", "setsid -f setpriv --reuid nobody"), ("unit", IN_UNIT)):
        start_job(box, name, starter)
        voter.check("lockfs break /locks/" + name)
        box.soon(HAS_ENDED + "; " + JOURNAL % (name, "killed"), "a break kills the job, and the journal names it")

    start_job(box, "kept")
    box.run("systemd-run --collect -u guarded lockfs run /locks/guarded.lock -- tail -f /dev/null")
    box.soon("pgrep -x tail", "a command runs under lockfs run")
    box.check("systemctl restart lockfsd; systemctl reload lockfsd; " + RUNS, "a restart and a reload end no job")
    voter.run(SIGNAL % "STOP")
    box.soon(IS_PAUSED, "an outage pauses the job")
    for verb in ("restart", "reload"):
        box.check("systemctl %s lockfsd; %s" % (verb, IS_PAUSED), "the pause outlasts a " + verb)
    box.check(NO_LEFTOVERS, "systemd does not report the fencer as a left-over process")
    voter.run(SIGNAL % "CONT")
    box.soon("ps -o state= -C tail | grep S", "lockfs run recognizes the fencer of the unit, so its command goes on")
    box.soon(RUNS + "; " + JOURNAL % ("kept", "resumed"), "the job goes on after the outage")
    box.check("systemctl stop lockfsd; " + HAS_ENDED, "a stop kills the job before it returns")
    box.soon(JOURNAL % ("kept", "killed") + "; ! pgrep lockfsd", "a stop names the job, and leaves no fencer")

    box.check("systemctl start lockfsd")
    start_job(box, "paused")
    voter.run(SIGNAL % "STOP")
    box.soon(IS_PAUSED, "a second outage pauses the next job")
    box.check("systemctl stop lockfsd; " + HAS_ENDED, "a stop kills a paused job")
    box.soon("! pgrep lockfsd", "a stop during a pause leaves no fencer")
    voter.run(SIGNAL % "CONT")

    box.check("""mkdir /etc/systemd/system/lockfsd.service.d
        printf '[Service]\\nCapabilityBoundingSet=~CAP_KILL\\n' >/etc/systemd/system/lockfsd.service.d/no.conf
        systemctl daemon-reload; systemctl start lockfsd; lockfs doctor | grep lacks:CAP_KILL""",
              "the doctor warns of a unit without CAP_KILL")
    start_job(box, "spared")
    box.check("lockfs status /locks/spared | grep 'would stop nobody; it spares flock'",
              "status says that a daemon without CAP_KILL spares another user's job")
    box.check("flock /locks/own lockfs status /locks/own | grep 'would stop flock'",
              "status says that a daemon without CAP_KILL stops root's job")
    box.shut_down()


def confinement(box):
    """Tests that the unit's sandbox allows the features that need privileges. fencing() covers fencing."""
    exposure = box.output("systemd-analyze security lockfsd | grep -Po 'Overall exposure.*: \\K[0-9.]+'")
    t.ok("exposure at %s out of" % exposure in t.cat(t.REPOSITORY + "/SECURITY.md"), "SECURITY.md has the exposure " + exposure)
    box.check("lockfs doctor | grep 'it refuses flock of a directory'", "the flock blocker works in the confined unit")
    box.check("""mkdir /locks/whole; mount --make-private /run; touch /run/kept; unshare --mount=/run/kept true
        flock /locks/whole grep . /locks/whole/holders; umount /run/kept""",
              "flock of a lock directory works, for which the daemon enters another mount namespace")
    box.check("mount --bind / /mnt; lsattr -dl /mnt/locks | grep Immutable; umount /mnt", "the mount point is immutable")
    box.check("printf 'snapshot-log-bytes 4096\\nmetrics-listen 900\\n' >>%s; systemctl reload lockfsd" % CONF)
    box.soon("ss -ltn | grep ':900 '", "the confined daemon listens on a port below 1024")
    box.soon("for i in {1..100}; do flock /locks/x true; done; grep '^lockfs_snapshots_total [1-9]' /locks/.lockfs/metrics",
             "the confined daemon writes a snapshot")
    box.check("lockfs backup saved", "the confined daemon writes a backup")


def advice_on_unit(box, prefix=""):
    found = json.loads(box.output(prefix + "lockfs doctor --json 2>/dev/null"))
    return [one["advice"].rpartition(": ")[2] for one in found if "outside lockfsd.service" in one["message"]]


def outside_unit(box):
    for option, then in (("", ""), ("", "systemctl start --no-block lockfsd"), ("no-mount", "lockfsd --remove-guard /locks")):
        box.check("systemctl stop lockfsd; echo %s >/etc/lockfs/conf.d/more.conf; lockfsd --config %s; %s" % (option, CONF, then))
        advice = advice_on_unit(box)
        t.same(len(advice), 1, "the doctor notices a daemon that was started by hand")
        if not option:
            t.same(advice_on_unit(box, "setpriv --reuid nobody "), advice, "an ordinary user gets the same advice")
        box.check("".join(advice), "the commands that the doctor advises succeed")
        box.check("systemctl is-active lockfsd; grep lockfsd.service /proc/%s/cgroup" % WORKER, "the daemon is back in its unit")
        t.same(advice_on_unit(box), [], "the doctor accepts a daemon in its unit")
    box.check("systemctl stop lockfsd; rm /etc/lockfs/conf.d/more.conf; systemctl start lockfsd")


def test():
    box, learner = s.containers(2)
    box.check("apt install ./build/*.deb; lockfs init")
    fencing(box, learner)
    confinement(box)
    restarts(box)
    stops(box)
    outside_unit(box)
    without_store(box)
    private_mounts(box)


t.main(test, limit_s=1500)
