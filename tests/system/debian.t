#!/usr/bin/python3 -B
"""Builds lockfs without warnings, and runs some tests, in clean chroots of other Debian releases.

Usage: debian.t [RELEASE...]. Debian 11 has the oldest supported libraries, and testing has the newest.
"""

import os
import sys

import system_test as s
from system_test import t

ENTER = 'mount --rbind /dev "$0/dev" && mount -t proc proc "$0/proc" && exec chroot "$0" sh -ec "$1"'
MAKE = "make -j$(nproc) WERROR=1 "
PACKAGES = ("apt-get update; apt-get -y dist-upgrade; make packages; "
            "apt-get -y install --no-install-recommends e2fsprogs iproute2 nftables perl")
# The chroot has no systemd to start the daemon, so locking must fail after the installation.
INSTALL = "rm -rf /locks; apt-get -y install --reinstall ./build/lockfs_*.deb; ! flock /locks/x true"
# These rely on how libfuse treats requests, and on the C library's system calls.
TESTS = (" check-mount TESTS='tests/mount/flock.t tests/mount/kernel.t tests/mount/monitoring.t "
         "tests/mount/refused_calls.t tests/cluster/live_restart_requests.t'")

RELEASES = {
    "bullseye": [PACKAGES, MAKE + "QUICK=1" + TESTS],
    "trixie": [MAKE + "QUICK=1 demo", PACKAGES, MAKE + "QUICK=1" + TESTS, MAKE + "deb", INSTALL,
               "LOCKFSD=build/deb/lockfs/build/gcc-lto/lockfsd BUILD=build/gcc-quick OLD=0 tests/mount/footprint.t"],
    "testing": [PACKAGES + " clang", MAKE + TESTS, MAKE + "CC=clang CFLAGS=-O0"],
}


def test():
    for release in sys.argv[1:] or RELEASES:
        root = s.debian(release, "make")
        # Copy the host's apt settings, such as its proxy, into the chroot.
        t.put(root + "/etc/apt/apt.conf.d/host", s.must("apt-config", "dump", "Acquire::http", "Acquire::Check-Date",
                                                        "Acquire::Check-Valid-Until"), t.PLAIN | os.O_TRUNC)
        # The chroot keeps its last build. Changed files get the current time, so that make sees them as newer.
        s.must("rsync", "-a", "--checksum", "--no-times", "--delete", "--exclude=/build", "--exclude=/.git",
               t.REPOSITORY + "/", root + "/src")
        for script in RELEASES[release]:
            result = t.run(["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$0" && ' + ENTER, root,
                            "cd /src; exec 2>&1; " + script], 1500, env=s.ENVIRONMENT)
            if not t.same(result.returncode, 0, "%s: %s" % (release, script)):
                t.note(result.stdout[-6000:])


t.main(test, limit_s=1700)
