#!/usr/bin/python3 -B
"""Tests the release archive in a container with systemd. It is installed with the commands of docs/install.md,
upgraded while a lock is held, and removed.
"""

import glob
import shutil

import system_test as s
from system_test import c, t

HOLDS = "systemctl is-active holder; lockfs run -n /locks/job -- false || [ $? = 75 ]"
SUM_AGAIN = "cut -c 67- SHA256SUMS | xargs sha256sum >../sums; mv ../sums SHA256SUMS"


def test():
    node, = c.Cluster(count=1)
    box = s.Container(node, s.image_with_systemd())
    for path in glob.glob(t.REPOSITORY + "/build/lockfs-*-linux-amd64.tar.gz") + [t.REPOSITORY + "/build/SHA256SUMS"]:
        shutil.copy(path, "/proc/%d/root/root/" % box.systemd)

    def check(script, label):
        return box.check("PATH=/usr/local/sbin:/usr/local/bin:$PATH\n" + script, label)

    said = check(s.example("From the archive", "docs/install.md").replace("sudo ", "").replace("VERSION", "*"), "the archive is installed")
    t.ok("lockfs init" in said, "the installation says what to do next")
    check("! flock -n /locks/x true && systemctl is-enabled lockfsd", "the service is enabled, and grants no lock yet")
    check("lockfs init; systemd-run -u holder lockfs run /locks/job -- sleep infinity", "a cluster begins")
    t.wait_until(lambda: "job" in box.output("/usr/local/bin/lockfs ls"))
    check("""mkdir /mnt/locks; mount -t fuse.lockfs /srv/lockfs /mnt/locks; test -e /mnt/locks/NO-CLUSTER-YET
        umount /mnt/locks""", "mount(8) finds the helper")

    check("""cd lockfs-*/; echo '# mine' >>/etc/lockfs/lockfsd.conf; sed -i /lockfs.h$/d SHA256SUMS; ./install
        test /proc/$(xargs </var/lib/lockfs/lock)/exe -ef /usr/local/sbin/lockfsd -a ! -e /usr/local/include/lockfs.h
        grep mine /etc/lockfs/lockfsd.conf; """ + HOLDS,
          "an upgrade runs the new daemon, drops a former file, and keeps the options and the lock")
    check("""cp -r lockfs-*/ broken; cd broken; echo >>bin/lockfs; if ./install; then false; fi
        if cmp bin/lockfs /usr/local/bin/lockfs; then false; fi""", "a damaged archive is not installed")
    check(r"""cd broken; printf '#!/bin/sh\n[ "$1" = --version ]\n' >sbin/lockfsd; %s
        if ./install; then false; fi; %s; ../lockfs-*/install; %s""" % (SUM_AGAIN, HOLDS, HOLDS),
          "an upgrade that cannot take over fails, and ends no lock")

    box.shut_down()
    box.boot()
    check("flock /locks/x test -d /locks/.lockfs", "the service starts at a boot")
    check("""/usr/local/libexec/lockfs/install --remove
        test ! -e /locks -a -e /var/lib/lockfs/cluster -a -e /etc/lockfs/lockfsd.conf
        test -z "$(pgrep lockfsd; find /usr/local -type f; find /etc/systemd /sbin/ -name '*lockfs*')" """,
          "uninstalling removes the guard and all files, and keeps options and data")


t.main(test, limit_s=1700)
