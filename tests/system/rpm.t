#!/usr/bin/python3 -B
"""Tests the package of `make rpm` in a container with systemd. It must guard /locks, keep a held lock through an
upgrade, and leave the data when it is removed.

Debian's rpm builds and installs it, so its dependencies are not checked.
"""

import glob
import re
import shutil

import system_test as s
from system_test import c, t

LIBRARIES = "rpm libfuse3-3 libisal2 libjson-c5 libmicrohttpd12 libncursesw6 libssl3 libuv1"
# The findings of rpmlint that are accepted.
EXPECTED = [
    # The project has no URL and no licence, CHANGELOG.md is the changelog, and lockfs.h needs no library.
    "no-url-tag", "invalid-url", "invalid-license", "no-changelogname-tag", "devel-file-in-non-devel-package",
    # The macros of an RPM-based distribution take care of these, but Debian's rpm lacks them.
    "no-group-tag", "no-signature", "no-packager-tag", "no-buildroot-tag", "unstripped-binary-or-object",
    "manpage-not-compressed", "no-manual-page-for-binary",
    # Both programs share their completions, and the dots in mount.fuse.lockfs.8 mislead rpmlint.
    "files-duplicate", "bad-manual-page-folder",
    # The check for old data only prints an mv command, for the operator to run.
    "dangerous-command-in-%pre",
]
WORKER = "awk '/^pid / { print $2 }' /locks/.lockfs/status"


def build():
    s.must("make", "-C", t.REPOSITORY, "rpm", "WERROR=1", "ARGS=--nodeps --define 'optflags -O1 -g1'")
    package, = glob.glob(t.REPOSITORY + "/build/lockfs-[0-9]*.rpm")
    said = t.run(["rpmlint", package, t.REPOSITORY + "/packaging/rpm/lockfs.spec"], 300).stdout
    findings = [line for line in re.findall(r"^.*: [EW]: .*", said, re.M) if not set(line.split()) & set(EXPECTED)]
    t.same(("1 packages and 1 specfiles checked" in said, findings), (True, []), "rpmlint finds nothing new")
    return package


def test():
    package = build()
    image = s.image_with_systemd()
    s.must("chroot", image, "sh", "-c", "apt-get -y install --download-only --no-install-recommends " + LIBRARIES)
    shutil.copy(package, image + "/root/lockfs.rpm")
    box, = [s.Container(node, image) for node in c.Cluster(count=1)]
    box.check("apt-get -y install --no-install-recommends " + LIBRARIES, "rpm and the libraries are installed")

    t.ok("lockfs init" in box.check("rpm -i --nodeps lockfs.rpm"), "the installation says what to do next")
    s.check_lto(box.path("/usr/sbin/lockfsd"), "the daemon of the RPM")
    box.check("systemctl is-enabled lockfsd; test -d /locks; ! flock -n /locks/x true",
              "/locks refuses locks after the installation")
    box.check("lockfs init; echo '# mine' >>/etc/lockfs/lockfsd.conf; systemd-run -u holder lockfs run /locks/job sleep 9999")
    box.soon("! flock -n /locks/job true", "a job holds its lock")

    held = "systemctl is-active holder; ! flock -n /locks/job true && flock -n /locks/free true"
    before = box.output(WORKER)
    box.check("rpm --reinstall --nodeps lockfs.rpm")
    box.soon("readlink /proc/$(%s)/exe | grep -x /usr/sbin/lockfsd" % WORKER, "an upgrade runs the new program")
    t.ok(box.output(WORKER) != before, "another worker has taken over")
    box.check("grep mine /etc/lockfs/lockfsd.conf; " + held, "an upgrade keeps the lock and the options")
    said = box.check("echo no-such-option >/etc/lockfs/conf.d/bad.conf; rpm --reinstall --nodeps lockfs.rpm; " + held,
                     "an upgrade that cannot take over keeps the lock")
    t.ok("has not taken over" in said, "an upgrade that cannot take over says so")

    box.check("rm /etc/lockfs/conf.d/bad.conf; systemctl stop holder; rpm -e lockfs")
    box.check("""! pgrep lockfsd && test ! -e /locks -a -e /var/lib/lockfs &&
        ! find /etc/systemd -name 'lockfsd*' | grep .""", "a removal takes service and guard away, and keeps the data")
    box.check("rpm -i --nodeps lockfs.rpm; flock /locks/x true", "a package that is installed again is the same node")


t.main(test, limit_s=1700)
