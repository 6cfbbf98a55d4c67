#!/usr/bin/python3 -B
"""Tests examples/fixed-paths/lockfs-bind, which bind-mounts parts of lockfs over the lock paths that programs
hard-code.

Such a program must either lock in lockfs or fail, whether or not the daemon is running.
tests/system/fixed_paths.t tests the systemd units.
"""

import os

import lockfs_test as t

BIND = t.REPOSITORY + "/examples/fixed-paths/lockfs-bind"
DIRECTORY, FILE = "/var/lock/app", "/var/lock/tool.lock"
# Scripts that each try to take a lock in a different way.
TRIES = ("flock -n $D/x true", "flock -n $F true", "set -C; echo $$ >$D/x.lock && rm $D/x.lock",
         "mkdir -p $D && mkdir $D/y.lock && rmdir $D/y.lock", "rm -f $F; flock -n $F true")


def bind(action, lines):
    t.put(t.base() + "/list", lines, t.PLAIN | os.O_TRUNC)
    result = t.run([BIND, action, t.base() + "/list"])
    t.note(result.stderr)
    return result.returncode


def successes(*more):
    return [script for script in TRIES + more if t.shell(script, D=DIRECTORY, F=FILE).returncode == 0]


def is_shared(node):
    return [t.run(["flock", node.path(name), "flock", "-n", "-E", "75", path, "true"]).returncode
            for name, path in (("files/app/x", DIRECTORY + "/x"), ("tool.lock", FILE))] == [75, 75]


def by_bind_mounts(node):
    lines = "# a comment\n\n%s/ %s/\n%s %s" % (node.path("files/app"), DIRECTORY, node.path("tool.lock"), FILE)
    local = ("flock -n $D true", "rm -rf $D; mkdir -p $D; flock -n $D/x true", "[ -f $F ] || touch $F")
    t.same((bind("guard", lines), successes(*local)), (0, []), "nothing can be locked below the guards")
    t.same((bind("bind", lines), successes(*local)), (1, []), "the guards stay while lockfs is not mounted")
    node.start()
    os.mkdir(node.path("files/app"))
    t.put(node.path("tool.lock"), "\n", t.PLAIN)
    t.same((bind("bind", lines), successes()), (0, list(TRIES)), "programs lock on the bound paths")
    t.ok(is_shared(node), "a lock in lockfs excludes users of the bound paths, even after an attempt to remove the file")
    before = t.run(["findmnt", "-lo", "ID"]).stdout
    t.same((bind("bind", lines), t.run(["findmnt", "-lo", "ID"]).stdout), (0, before), "a second run changes no mount")
    os.unlink(node.path("tool.lock"))
    t.ok(t.run(["flock", node.path("tool.lock"), "flock", "-n", FILE, "true"]).returncode != 0,
         "a bound file that was replaced in the root gives no second holder")
    node.stop()
    t.same(successes(*local), [], "nothing can be locked after a stop of lockfsd")
    node.start()
    t.same((bind("bind", lines), successes(), is_shared(node)), (0, list(TRIES), True),
           "the dead mounts are replaced after a new start")
    for path in (DIRECTORY, FILE):
        t.run(["umount", "--lazy", path]).check_returncode()


def by_symbolic_link(node):
    link = "/var/lock/linked.lock"
    os.symlink(node.path("tool.lock"), link)
    said = t.run([t.BUILD + "/lockfs", "doctor", node.mount]).stdout
    t.ok("lock/linked.lock is a symbolic link into" in said, "doctor warns of a symbolic link into lockfs")
    t.same(bind("bind", "%s %s\n" % (node.path("tool.lock"), link)), 1, "lockfs-bind refuses a symbolic link")
    t.same(t.run(["flock", node.path("tool.lock"), "sh", "-c", 'rm "$0"; flock -n "$0" true', link]).returncode, 0,
           "a script that removes such a link then locks locally")


def mistakes(node):
    for what, line in (("a source outside lockfs", "%s/ /var/lock/local/" % t.base()),
                       ("a slash on one side only", "%s/ /var/lock/other" % node.path("files/app")),
                       ("a single path", "/var/lock/other")):
        t.same(bind("bind", line + "\n"), 1, "lockfs-bind refuses " + what)


def test():
    t.run(["mount", "-t", "tmpfs", "tmpfs", "/var/lock"]).check_returncode()
    node = t.Node()
    for part in (by_bind_mounts, by_symbolic_link, mistakes):
        part(node)


t.main(test)
