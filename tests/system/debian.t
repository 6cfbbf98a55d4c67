#!/usr/bin/python3 -B
"""In clean roots of other releases of Debian, lockfs builds without a warning and passes some tests.

debian.t [RELEASE...]. Debian 11 has the oldest libraries that are supported, and testing the newest.
"""

import os
import sys

import system_test as s
from system_test import t

ENTER = 'mount --rbind /dev "$0/dev" && mount -t proc proc "$0/proc" && exec chroot "$0" sh -ec "$1"'
MAKE = "make -j$(nproc) WERROR=1 "
PACKAGES = ("apt-get update; apt-get -y dist-upgrade; make packages; "
            "apt-get -y install --no-install-recommends e2fsprogs iproute2 nftables perl")
# No systemd starts the daemon here, so nobody may get a lock.
INSTALL = "rm -rf /locks; apt-get -y install --reinstall ./build/lockfs_*.deb; ! flock /locks/x true"
# These rely on how libfuse treats requests, and on the C library's system calls.
TESTS = (" check-mount TESTS='tests/mount/flock.t tests/mount/kernel.t tests/mount/monitoring.t "
         "tests/mount/refused_calls.t tests/cluster/live_restart_requests.t'")

RELEASES = {
    "bullseye": [PACKAGES, MAKE + "QUICK=1" + TESTS],
    "trixie": [MAKE + "QUICK=1 demo", PACKAGES, MAKE + "QUICK=1" + TESTS, MAKE + "deb", INSTALL,
               "LOCKFSD=build/deb/lockfs/build/gcc/lockfsd BUILD=build/gcc-quick OLD=0 tests/mount/footprint.t"],
    "testing": [PACKAGES + " clang", MAKE + TESTS, MAKE + "CC=clang CFLAGS=-O0"],
}


def test():
    for release in sys.argv[1:] or RELEASES:
        root = s.debian(release, "make")
        # The root reaches Debian's archive as this machine does.
        t.put(root + "/etc/apt/apt.conf.d/host", s.must("apt-config", "dump", "Acquire::http", "Acquire::Check-Date",
                                                        "Acquire::Check-Valid-Until"), t.PLAIN | os.O_TRUNC)
        # The root keeps its last build. Changed files get the current time, because their own may be older than that.
        s.must("rsync", "-a", "--checksum", "--no-times", "--delete", "--exclude=/build", "--exclude=/.git",
               t.REPOSITORY + "/", root + "/src")
        for script in RELEASES[release]:
            result = t.run(["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$0" && ' + ENTER, root,
                            "cd /src; exec 2>&1; " + script], 1500, env=s.ENVIRONMENT)
            if not t.same(result.returncode, 0, "%s: %s" % (release, script)):
                t.note(result.stdout[-6000:])


t.main(test, limit_s=1700)
