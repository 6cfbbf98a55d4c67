#!/usr/bin/python3 -B
"""Runs the lockfs tool on bind mounts of the whole filesystem, of a directory and of a file.

The tool must treat all mounts of one daemon as one filesystem, and accept a path through any of them.
"""

import fcntl
import os

import lockfs_test as t

NOBODY = 65534
LOCKFS = t.BUILD + "/lockfs"


def must(*argv):
    t.run(argv).check_returncode()


def bind(source, name):
    target = t.base() + "/" + name
    must("mkdir" if os.path.isdir(source) else "touch", target)
    must("mount", "--bind", source, target)
    return target


def check_tool(words, text, when, codes=(0,), hidden=(), cwd="/"):
    """
    Runs the tool with the mounts in `hidden` unmounted. Checks that it prints `text` and exits with one of
    `codes`.
    """
    script = "".join("umount -lci '%s'; " % path for path in hidden) + 'exec "$@" 2>&1'
    result = t.run(["unshare", "--mount", "sh", "-ec", script, "sh", LOCKFS, *words], cwd=cwd)
    label = "%s, `%s` ends with %d and says '%s'" % (when, " ".join(words), codes[0], text)
    if not t.ok(result.returncode in codes and text in result.stdout, label.replace(t.base(), "")):
        t.note("%d: %s" % (result.returncode, result.stdout))


def through_binds(node, app, whole):
    when = "with bind mounts"
    check_tool(["run", "--once-per", "week", app + "/job", "echo", "ran"], "ran", when)
    for cwd, where in (("/", when), (app, "in a bound directory")):
        for command, text in (("member", "voter"), ("jobs", "files/app/job"), ("log", "files/app/job"),
                              ("ls", "files/app/held"), ("status", "1 voter"), ("top", "held")):
            check_tool([command], text, where, cwd=cwd)
        check_tool(["doctor"], "one voter", where, (1, 69), cwd=cwd)
    for words in (["jobs", app + "/job"], ["log", app + "/job"], ["jobs", "--mount", app],
                  ["jobs", "--mount", whole, app + "/job"]):
        check_tool(words + ["--json"], "files/app/job", when)
    check_tool(["jobs", "--json", "./job"], "files/app/job", "in a bound directory", cwd=app)
    check_tool(["doctor", app], "one voter", when, (1, 69))
    check_tool(["backup", "--mount", app, t.base() + "/backup"], "", when)
    check_tool(["member", "--mount", app], "voter", when)
    check_tool(["ls", app], "held", when)
    check_tool(["status", app + "/held"], str(os.getpid()), when)
    check_tool(["run", "--try", app + "/held", "true"], "", when, (75,))
    os.mkdir(node.path("db"))
    must("touch", node.path("file"))
    lock, file = bind(node.path("db"), "db"), bind(node.path("file"), "file")
    for path in (lock, file):
        for words in (["lock", "--reason", "test", path], ["unlock", path], ["wait", path], ["run", path, "true"]):
            check_tool(words, "", when)
    must("touch", node.path("new"))
    os.rename(node.path("new"), node.path("file"))
    check_tool(["run", file, "true"], "", "with a bound file that was replaced", (69,))
    must("umount", "-lc", lock, file)
    os.chown(app, NOBODY, NOBODY)
    check_tool(["run", app + "/x", "true"], "belongs to", "in a user's bound directory", (77,))
    os.chown(app, 0, 0)


def only_a_part(node, app, whole):
    when, hidden = "with only a part mounted", (node.mount, whole)
    check_tool(["run", "--once-per", "week", app + "/other", "echo", "ran"], "ran", when, hidden=hidden)
    check_tool(["run", "--try", app + "/held", "true"], "", when, (75,), hidden)
    for words in (["member"], ["jobs"], ["log", app + "/job"], ["ls"], ["status", app + "/held"],
                  ["wait", app + "/held"], ["check", app + "/held", "1"], ["break", app + "/held"]):
        check_tool(words, "only part of this lockfs", when, (69,), hidden)


def two_daemons(app):
    other = t.Node().start()
    check_tool(["member"], "2 lockfs filesystems are mounted", "with two daemons", (64,))
    check_tool(["jobs"], "files/app/job", "with two daemons, in a bound directory", cwd=app)
    check_tool(["jobs", "--mount", other.mount, app + "/job"], "not on the lockfs", "with two daemons", (64,))
    other.pause()
    check_tool(["member"], "2 lockfs filesystems are mounted", "while one of two daemons hangs", (64,))
    other.resume()
    must("mount", "-t", "tmpfs", "cover", other.mount)
    check_tool(["member"], "voter", "while one of two mounts is covered")
    must("umount", other.mount)
    other.stop()


def test():
    node = t.Node().start()
    os.mkdir(node.path("files", "app"))
    app, whole = bind(node.path("files", "app"), "my app"), bind(node.mount, "whole")
    holder = t.flock_file(app + "/held", fcntl.LOCK_EX)
    through_binds(node, app, whole)
    only_a_part(node, app, whole)
    two_daemons(app)
    os.close(holder)
    node.restart()
    check_tool(["member"], "voter", "with bind mounts that a restart has left dead")
    check_tool(["run", app + "/x", "true"], "not running", "in a dead bind mount", (69,))


t.main(test)
