#!/usr/bin/python3 -B
"""The package on clean machines: README's commands, a boot, a line in fstab, removal and purge."""

import re

import system_test as s
from system_test import t


def readme():
    """The commands of the block that installs the package, without their comments."""
    block = re.search(r"^```sh\n(make deb.*?)^```", t.cat(t.REPOSITORY + "/README.md"), re.M | re.S)[1]
    return [line.partition("#")[0].strip() for line in block.splitlines()]


def refuses(box, when, mount="/locks"):
    box.soon("! flock -n %s/x true && lockfs status %s 2>&1 | grep 'lockfs init'" % (mount, mount),
             "%s: %s refuses locks, and says why" % (when, mount))


def three_nodes(boxes):
    _, install, init, first_lock, invite, join = readme()
    first, second, third = boxes
    for box in boxes:
        t.ok("lockfs init" in box.check(install), "the installation says what to do next")
        refuses(box, "after the installation")
    first.check(init)
    first.check(first_lock)
    first.run("mkdir /locks/job; systemd-run -u holder lockfs run /locks/job -- sleep infinity")
    printed = first.check(invite)
    t.note(printed)
    invitation = re.search(r"lockfs join (\S+)", printed)[1]
    join = join.replace("INVITATION", invitation)

    second.check(init + "; mkdir /locks/mine")
    t.note(second.check("! flock -o /locks/busy " + join, "a machine that holds a lock does not join"))
    for box in (second, third):
        t.note(box.check("! lockfs join -w 1s 127.0.0.1:1/" + "B" * 64, "a wrong invitation fails"))
        refuses(box, "after a failed join")
        box.shut_down()
        box.boot()
        refuses(box, "and after a boot")
    second.check(init + "; test -d /locks/mine", "lockfs init goes on with the old data")
    third.check("dpkg -i build/*.deb; systemctl restart lockfsd", "an upgrade and a restart without a cluster")
    refuses(third, "after those")
    for box in (second, third):
        t.note(box.check(join, "lockfs join"))
        box.check("systemctl is-active lockfsd; lockfs run -n /locks/job -- false || [ $? = 75 ]",
                  "the lock of the first machine is held here, too")
    first.soon("[ $(lockfs member | grep -c voter) = 3 ]", "three nodes vote")
    t.note(second.check(join + " 2>&1 | grep already", "a member of a cluster does not join another one"))
    for box in boxes:
        box.check("systemctl restart lockfsd; flock /locks/x true")
    first.check("lockfs member remove " + third.output("awk '/^node / { print $2 }' /locks/.lockfs/status"))
    third.soon("systemctl is-failed lockfsd", "the service of a removed machine ends")
    third.check("lockfs join " + first.output("lockfs member add --print-only"), "and it joins again")
    first.check("systemctl is-active holder; systemctl stop holder", "the job has run through all this")


def boot(box):
    box.check("cd /usr/share/doc/lockfs/examples; test -x lockfs-trace -a -e monitoring/alerts.yml")
    box.check("systemd-analyze verify --man=no lockfsd.service 2>&1 | { ! grep .; }", "the unit is clean")
    box.check("""mkdir /mnt/locks; echo '/srv/lockfs /mnt/locks fuse.lockfs _netdev 0 0' >>/etc/fstab
        echo '@reboot root flock /locks/boot touch /root/locked' >/etc/cron.d/boot""", "fstab and crontab")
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
    box.check("! pgrep lockfsd && test ! -e /locks -a -e /var/lib/lockfs", "the guard is gone, the data stay")
    box.check("""cp /etc/lockfs/lockfsd.conf good.conf; echo no-such-option >>/etc/lockfs/lockfsd.conf
        apt install ./build/*.deb; ! flock /locks/x true""", "a daemon that cannot start leaves no place for local locks")
    box.check("mv good.conf /etc/lockfs/lockfsd.conf; systemctl start lockfsd; test -d /locks/job",
              "installed again, it is the same node")
    box.check("apt purge lockfs; test -e /var/lib/lockfs -a ! -e /etc/lockfs",
              "a purge that cannot ask keeps the data")
    box.check("apt install ./build/*.deb; apt remove lockfs")
    said = box.check("echo yes | DEBIAN_FRONTEND=teletype dpkg --purge lockfs; ! ls -d /var/lib/lockfs*",
                     "one that is answered with yes deletes them")
    t.ok("Delete the data" in said, "after a question")
    box.check("apt install ./build/*.deb; apt purge lockfs; ! pgrep lockfsd && test ! -e /locks",
              "a package that never had a cluster leaves nothing")


def test():
    result = t.run(["lintian", "--allow-root", "--fail-on", "error,warning", s.package()], 300)
    t.same((result.returncode, result.stdout), (0, ""), "lintian finds nothing")
    boxes = s.containers(3)
    three_nodes(boxes)
    boot(boxes[1])
    removal(boxes[2])


t.main(test, limit_s=1500)
