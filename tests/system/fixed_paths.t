#!/usr/bin/python3 -B
"""Runs the recipe "Programs with a fixed lock path" of docs/recipes.md under systemd, across restarts and reboots."""

import system_test as s
from system_test import t

PATHS = (("/locks/files/app/x", "/var/lock/app/x"), ("/locks/tool.lock", "/var/lock/tool.lock"))
SHARED = "; ".join("flock -n {1} true; flock {0} sh -c '! flock -n {1} true'".format(*pair) for pair in PATHS)
REFUSED = "; ".join("mkdir -p /var/lock/app || :; rm -f {1} || :; if flock -n {1} true; then exit 1; fi".format(*pair)
                    for pair in PATHS)


def reboot(box):
    box.shut_down()
    box.boot()


def test():
    box, = s.containers(1)
    box.check("apt-get install ./build/*.deb; lockfs init")
    box.check(s.example("Programs with a fixed lock path"), "the recipe succeeds")
    box.check(SHARED, "the fixed paths lead into lockfs")
    box.check("systemctl restart lockfsd; " + SHARED, "the fixed paths lead into lockfs right after a restart of lockfsd")
    box.check("systemctl stop lockfsd; " + REFUSED, "locking fails while lockfsd is stopped")
    box.check("systemctl start lockfsd")
    box.soon(SHARED, "the fixed paths lead into lockfs after a stop and a start")
    reboot(box)
    box.soon(SHARED, "the fixed paths lead into lockfs after a reboot")
    box.check("systemctl disable lockfsd")
    reboot(box)
    box.check(REFUSED, "locking fails after a boot without lockfsd")
    box.check("mv /etc/lockfs/fixed-paths list; sed s/tool.lock/later/ list >/etc/lockfs/fixed-paths;"
              "systemctl start lockfsd; until journalctl -u lockfs-bind | grep later; do sleep 0.1; done;"
              "mv list /etc/lockfs/fixed-paths", "the first attempt to bind fails")
    box.soon(SHARED, "lockfs-bind is repeated until it succeeds")


t.main(test, 900)
