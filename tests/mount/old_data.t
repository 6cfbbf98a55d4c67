#!/usr/bin/python3 -B
"""Tests that the installers and the daemon refuse data from releases before 0.11.0, and leave it unchanged.

The test fakes old data by changing the format number in the file `cluster`. tests/cluster/last_release.t uses
the real programs of the last release.
"""

import os
import shutil

import lockfs_test as t

PREINST = t.REPOSITORY + "/debian/lockfs.preinst"
DEFAULT = "/var/lib/lockfs"


def set_format(data, number):
    with open(data + "/cluster", "r+b") as file:
        file.seek(8)
        file.write(number.to_bytes(4, "little"))


def contents(data):
    found = {}
    for name in os.listdir(data):
        with open(data + "/" + name, "rb") as file:
            found[name] = (os.fstat(file.fileno()).st_mtime_ns, file.read(4096))
    return found


def preinst(data, formats, files, action="upgrade"):
    """Runs the script on a system that has these data directories, and these files in /etc/lockfs."""
    root = t.base() + "/root"
    shutil.rmtree(root, ignore_errors=True)
    os.makedirs(root + "/etc/lockfs/conf.d")
    for name, text in files.items():
        t.put(root + "/etc/lockfs/" + name, text, t.PLAIN)
    for path, number in formats.items():
        os.makedirs(root + path)
        shutil.copy(data + "/cluster", root + path)
        if number:
            set_format(root + path, number)
    return t.run(["sh", PREINST, action], env=dict(os.environ, DPKG_ROOT=root))


def installers(data):
    for number in (13, 14):
        result = preinst(data, {DEFAULT: number}, {})
        t.ok(result.returncode == 1 and "lockfs backup" in result.stderr and "lockfs restore" in result.stderr,
             "data of format %d stop an installation, which prints the steps" % number)
    for what, formats, files in (
            ("without data", {}, {}),
            ("with the data of this version", {DEFAULT: None}, {}),
            ("when the old data were moved aside", {DEFAULT + ".old": 14}, {}),
            ("if the old data are not the configured ones", {DEFAULT: 14}, {"lockfsd.conf": "data /srv/d\n"}),
            ("if only a comment names the old data", {"/srv/d": 14}, {"lockfsd.conf": "#data /srv/d\n"})):
        result = preinst(data, formats, files)
        t.same((result.returncode, result.stderr), (0, ""), "an installation goes on " + what)
    for files in ({"lockfsd.conf": "data /srv/d\n"},
                  {"lockfsd.conf": " --data = /srv/d/ # a fast disk\r\n"},
                  {"lockfsd.conf": "data /srv/other", "conf.d/a.conf": "data=/srv/d", "conf.d/b.conf": "name x\n"}):
        t.ok("mv /srv/d /srv/d.old" in preinst(data, {"/srv/d": 14}, files).stderr,
             "the configured data directory is examined: %r" % files)
    t.same(preinst(data, {DEFAULT: 14}, {}, "abort-upgrade").returncode, 0, "dpkg can always undo a failed upgrade")
    t.ok("%" not in t.cat(PREINST), "the script has nothing that rpmbuild would take for a macro")


def daemon(node):
    t.put(t.base() + "/backup", node.cat(".lockfs/backup"), t.PLAIN)
    node.stop()
    set_format(node.data, 14)
    before = contents(node.data)
    for options in ((), ("--recover", "--others-stopped"), ("--restore", t.base() + "/backup", "--others-stopped")):
        result = t.run(node.argv(*options))
        t.ok(result.returncode == t.EXIT_REFUSED and "lockfs backup FILE" in result.stderr,
             "the daemon refuses old data, and says how to move them: %r" % (options,))
        t.same(contents(node.data), before, "the refused data are unchanged: %r" % (options,))


def test():
    node = t.Node().start()
    installers(node.data)
    daemon(node)


t.main(test)
