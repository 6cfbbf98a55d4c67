#!/usr/bin/python3 -B
"""Tests that commands which retry during an outage fail at once on a permanent error, such as a read-only mount."""

import os
import socket
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
RETRY = ("--retry-every", "100ms")
ONCE = ("--once-per", "3650d")
LOCK = ("lock", "--reason", "test", *RETRY)


def must(*argv):
    t.run(argv).check_returncode()


def directory(name):
    os.mkdir(t.base() + "/" + name)
    return t.base() + "/" + name


def lockfs(*words, setup="true", **variables):
    """Runs the tool in a mount namespace that the script `setup` has prepared."""
    return t.run(["unshare", "--mount", "sh", "-ec", setup + '; exec "$@"', "sh",
                  "timeout", str(10 * t.SLOW), LOCKFS, *words], env=dict(os.environ, **variables))


def check_result(result, code, text, label):
    if not t.same((result.returncode, text in result.stderr), (code, True), label):
        t.note(result.stderr)


def read_only(node, view):
    def is_refused(label, *words, **named):
        check_result(lockfs(*words, **named), 77, "ReadWritePaths=" + view, label + " fails on a read-only view")

    os.mkdir(node.path("directory"))
    must(LOCKFS, "run", *ONCE, node.path("done"), "true")
    for name in ("new", "done", "directory", "files/new"):
        for options in ((), ("--try",), ("--standby",), ("--shared", *RETRY), ("--slots", "1", *RETRY), ONCE,
                        ("--once-per", "0 3 * * *"), ("--by-hand",), ("--record",)):
            is_refused(" ".join(("run", *options, name)), "run", *options, view + "/" + name, "true")
        is_refused("lock " + name, *LOCK, view + "/" + name)
    is_refused("a job that is done, with --also,", "run", *ONCE, "--also", view + "/new", node.path("done"), "true")
    is_refused("log --follow", "log", "--follow", "--mount", view)
    t.same(lockfs("wait", view + "/done").returncode, 0, "wait works on a read-only view")
    check_result(lockfs("create", view + "/new"), 69, "ReadWritePaths=", "create names the remedy for a read-only view")
    os.mkdir(node.path("files", "app"))
    check_result(lockfs("run", "--standby", node.path("files", "app", "x"), "true", M=node.mount,
                        setup="mount --bind $M/files/app $M/files/app; mount -o remount,bind,ro $M"),
                 77, "ReadWritePaths=%s\n" % node.mount, "a standby asks for the whole mount if only an ordinary directory is writable")

    systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    systemd.bind(t.base() + "/notify")
    node.pause()
    is_refused("a standby whose daemon hangs", "run", "--standby", view + "/new", "true", NOTIFY_SOCKET=t.base() + "/notify")
    node.resume()
    t.same(t.outcome(systemd.recv, 999), "EAGAIN", "a standby on a read-only view does not report that it is ready")


def mounted_later(node, view):
    for form, options in (("standby", ("--standby",)), ("job", ONCE)):
        for kind, source, code in (("writable", node.mount, 0), ("read-only", view, 77)):
            point = directory(form + kind)
            must("mount", "-t", "tmpfs", "-o", "ro", "guard", point)
            waiter = subprocess.Popen([LOCKFS, "run", "--verbose", *options, *RETRY, point + "/" + form + kind, "true"],
                                      stderr=subprocess.PIPE, text=True)
            t.ok(any("retrying" in line for line in waiter.stderr), "a %s waits on a read-only guard for a %s mount" % (form, kind))
            must("mount", "--bind", source, point)
            t.same(waiter.wait(30), code, "a %s exits with %d when a %s mount appears" % (form, code, kind))


def other_errors(node, view):
    for options in (("--standby",), (*ONCE, *RETRY)):
        check_result(lockfs("run", *options, t.base() + "/local", "true"), 69, "not on a lockfs",
                     "run %s does not wait in a local directory that has files" % options[0])
    job = ("run", "--once-per", "day", *RETRY)
    must(LOCKFS, *job, "--time-zone", "Asia/Tokyo", node.path("zone"), "true")
    check_result(lockfs(*job, node.path("zone"), "true", TZDIR=t.base()), 69, "tzdata", "a job does not wait for its time zone")
    check_result(lockfs(*LOCK, node.path("files", "manual")), 69, "manual", "lock does not wait where manual locks are impossible")
    names = dict(M=node.mount, V=view, P=directory("part"))
    check_result(lockfs("run", "--standby", names["P"] + "/file", "true", **names,
                        setup="touch $P/file; mount --bind $M/done $P/file; umount -lci $M $V"),
                 69, "only this one file", "a standby does not wait on a single bound file")
    check_result(lockfs(*LOCK, names["P"], setup="mount --bind $M/directory $P; umount -lci $M $V", **names),
                 69, "only part of this lockfs", "lock does not wait for control files that are not mounted")


def test():
    node = t.Node().start()
    view = directory("view")
    must("mount", "--bind", "-o", "ro", node.mount, view)
    for part in (read_only, other_errors, mounted_later):
        part(node, view)


t.main(test)
