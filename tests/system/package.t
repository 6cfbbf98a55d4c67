#!/usr/bin/python3 -B
"""Tests the Debian package in clean containers with systemd: README's commands, reboots, fstab, removal and purge."""

import re

import system_test as s
from system_test import t


def readme():
    """Returns the commands of README's section "Install", without their comments."""
    return [line.partition("#")[0].strip() for line in s.example("Install", "README.md").splitlines()]


def refuses(box, when, mount="/locks"):
    box.soon("! flock -n %s/x true && lockfs status %s 2>&1 | grep 'lockfs init'" % (mount, mount),
             "%s: %s refuses locks, and says why" % (when, mount))


def three_nodes(boxes):
    _, install, init, add_member, join, doctor = readme()
    first, second, third = boxes
    for box in boxes:
        t.ok("lockfs init" in box.check(install), "the installation says what to do next")
        refuses(box, "after the installation")
    s.check_lto(first.path("/usr/sbin/lockfsd"), "the daemon of the package")
    first.check(init)
    first.check("flock -n /locks/first.lock true")
    first.run("mkdir /locks/job; systemd-run -u holder lockfs run /locks/job -- sleep infinity")
    printed = first.check(add_member)
    t.note(printed)
    join_token = re.search(r"lockfs join (\S+)", printed)[1]
    join = join.replace("JOIN_TOKEN", join_token)

    second.check(init + "; mkdir /locks/mine")
    t.note(second.check("! flock -o /locks/busy " + join, "a machine that holds a lock does not join"))
    for box in (second, third):
        t.note(box.check("! lockfs join -w 1s 127.0.0.1:1/" + "B" * 64, "a wrong join token fails"))
        refuses(box, "after a failed join")
        box.shut_down()
        box.boot()
        refuses(box, "after a failed join and a boot")
    second.check(init + "; test -d /locks/mine", "lockfs init goes on with the old data")
    third.check("dpkg -i build/*.deb; systemctl restart lockfsd", "an upgrade and a restart succeed without a cluster")
    refuses(third, "after an upgrade and a restart")
    for box in (second, third):
        t.note(box.check(join, "lockfs join succeeds"))
        box.check("systemctl is-active lockfsd; lockfs run -n /locks/job -- false || [ $? = 75 ]",
                  "the lock of the first machine is held on a machine that has joined")
    first.soon("[ $(lockfs member | grep -c voter) = 3 ]", "three nodes vote")
    first.check("(%s || true) | grep votes" % doctor, "lockfs doctor examines the cluster")
    t.note(second.check("set -o pipefail; " + join + " | grep already", "a second join changes nothing"))
    for box in boxes:
        box.check("systemctl restart lockfsd; flock /locks/x true")
    first.check("lockfs member remove " + third.output("awk '/^node / { print $2 }' /locks/.lockfs/status"))
    third.soon("systemctl is-failed lockfsd", "the service of a removed machine ends")
    third.check("lockfs join " + first.output("lockfs member add --print-only"), "a removed machine joins again")
    first.check("systemctl is-active holder; systemctl stop holder",
                "the job has run through all joins, restarts and removals")


def first_boot(first, box):
    """The package is installed anew, and configured by files only, as in a machine image."""
    join_token = first.output("lockfs member add --ephemeral --print-only")
    box.check("""apt install ./build/*.deb; systemctl stop lockfsd; lockfsd --remove-guard /locks; rmdir /locks
        printf 'join %%s\\nname fresh\\nmount /srv/locks\\n' '%s' >/etc/lockfs/conf.d/image.conf""" % join_token,
              "conf.d takes a join token, a name and a mount point")
    box.shut_down()
    box.boot()
    box.soon("flock /srv/locks/x test ! -e /locks && lockfs member | grep fresh", "the machine joins as it boots")
    box.check("lockfs join | grep already", "lockfs join finds the join token and the mount point in conf.d")
    box.check("apt remove lockfs; ! grep /srv/locks /proc/self/mounts",
              "a removal of the package takes the guard of a configured mount point away")


def timer(boxes):
    """The first machine's job fails with 75, the second does the work, and the third finds it done."""
    for box, status, result in zip(boxes, (75, 0, 1), ("exit-code", "success", "success")):
        box.check("""cp /usr/share/doc/lockfs/examples/nightly.* /etc/systemd/system
            sed -i 's/lockfs run /&--attempts %d --pause 0 /' /etc/systemd/system/nightly.service; systemctl daemon-reload
            printf '#!/bin/sh\\nexit %d\\n' >/usr/local/bin/nightly.sh; chmod +x /usr/local/bin/nightly.sh
            systemctl set-environment TZ=%s; systemctl start nightly.timer; systemctl start nightly.service || true
            systemctl show --value -p Result nightly.service | grep -x %s
            systemctl stop nightly.timer; rm /etc/systemd/system/nightly.*; systemctl reset-failed"""
                  % (1 if status == 75 else 2, status, t.zone_at_noon(), result),
                  "nightly.service, whose job would exit with %d, has the result %s" % (status, result))


def boot(box):
    box.check("cd /usr/share/doc/lockfs/examples; test -x lockfs-trace -a -e monitoring/alerts.yml")
    box.check("cd /usr/share/doc/lockfs; ls README.md CHANGELOG.md docs/tutorial.md docs/images/architecture.svg")
    box.check("systemd-analyze verify --man=no lockfsd.service 2>&1 | { ! grep .; }", "the unit is clean")
    box.check("""mkdir /mnt/locks; echo '/srv/lockfs /mnt/locks fuse.lockfs _netdev 0 0' >>/etc/fstab
        echo '@reboot root flock /locks/boot touch /root/locked' >/etc/cron.d/boot""",
              "lines for fstab and crontab are added")
    for is_first in (True, False):
        box.shut_down()
        box.boot()
        if is_first:
            refuses(box, "a line in fstab begins no cluster", "/mnt/locks")
            box.check("lockfs init --mount /mnt/locks")
        box.check("findmnt -t fuse.lockfs /mnt/locks; flock /mnt/locks/x true", "a boot mounts what fstab says")
    box.soon("test -e locked", "the first job of cron gets its lock")
    box.check("systemctl restart mnt-locks.mount; flock /mnt/locks/x test -d /mnt/locks/.lockfs")
    box.check("systemctl start plocate-updatedb; plocate sbin/lockfsd; ! plocate locks/files",
              "updatedb leaves both mounts out")


def removal(box):
    box.check("apt remove lockfs")
    box.check("! pgrep lockfsd && test ! -e /locks -a -e /var/lib/lockfs",
              "apt remove takes the guard away, and keeps the data")
    box.check("""cp /etc/lockfs/lockfsd.conf good.conf; echo no-such-option >>/etc/lockfs/lockfsd.conf
        apt install ./build/*.deb; ! flock /locks/x true""", "a daemon that cannot start leaves no place for local locks")
    box.check("mv good.conf /etc/lockfs/lockfsd.conf; systemctl start lockfsd; test -d /locks/job",
              "a package that is installed again is the same node")
    box.check("apt purge lockfs; test -e /var/lib/lockfs -a ! -e /etc/lockfs",
              "a purge that cannot ask keeps the data")
    box.check("apt install ./build/*.deb; apt remove lockfs")
    said = box.check("echo yes | DEBIAN_FRONTEND=teletype dpkg --purge lockfs; ! ls -d /var/lib/lockfs*",
                     "a purge that is answered with yes deletes the data")
    t.ok("Delete the data" in said, "a purge asks before it deletes the data")
    box.check("apt install ./build/*.deb; apt purge lockfs; ! pgrep lockfsd && test ! -e /locks",
              "a package that never had a cluster leaves nothing")


def test():
    result = t.run(["lintian", "--allow-root", "--fail-on", "error,warning", s.package()], 300)
    t.same((result.returncode, result.stdout), (0, ""), "lintian finds nothing")
    boxes = s.containers(3)
    three_nodes(boxes)
    timer(boxes)
    boot(boxes[1])
    removal(boxes[2])
    first_boot(boxes[0], boxes[2])


t.main(test, limit_s=1500)
