#!/usr/bin/python3 -B
"""`lockfs doctor` finds real faults of one machine. tests/unit/tool/test_doctor.c has all verdicts."""

import os
import re
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
AREAS = ["kernel", "mount", "clocks", "disk", "ports", "votes", "fence", "layers"]


def doctor(*args, program=LOCKFS, **named):
    result = t.run([program, "doctor", *args], **named)
    t.note(result.stdout + result.stderr)
    return result


def finds(result, area, severity, text, when):
    t.ok(re.search(r"^%s +%s +.*%s" % (area, severity, re.escape(text)), result.stdout, re.M),
         "%s, the line of '%s' says '%s' and '%s'" % (when, area, severity, text))
    if severity == "FAULT":
        t.same(result.returncode, 69, when + ", the exit status is 69")


def directory(name):
    os.mkdir(os.path.join(t.base(), name))
    return os.path.join(t.base(), name)


def serving(node):
    t.wait_until(lambda: "\nlockfs_serving 1\n" in node.cat(".lockfs", "metrics"))
    result = doctor(node.path("no", "such.lock"))
    t.same(list(dict.fromkeys(re.findall(r"^\w+", result.stdout, re.M))), AREAS,
           "each area has a line")
    finds(result, "mount", "ok", node.mount, "with a node that serves")
    finds(result, "votes", "warning", "one voter", "with one node")
    finds(result, "disk", r"\w+", node.data, "for root")
    finds(doctor(cwd=node.mount), "mount", "ok", node.mount, "in the mount, without a path")
    result = doctor(node.mount, program=t.for_all_users(LOCKFS), user=65534, cwd="/")
    finds(result, "disk", "unchecked", "needs root", "for an ordinary user")
    finds(result, "votes", "warning", "one voter", "for an ordinary user")
    t.same(doctor("a", "b").returncode, 64, "two paths are wrong usage")


def layers(node):
    finds(doctor(directory("local")), "layers", "FAULT", "not on a lockfs", "in a local directory")
    above = directory("above")
    subprocess.run(["bindfs", os.path.dirname(node.mount), above], check=True)
    finds(doctor(above + "/locks/x.lock"), "layers", "FAULT", "reaches lockfs through fuse",
          "for a path through bindfs")
    finds(doctor(node.mount), "layers", "warning", above, "with bindfs above the mount")
    subprocess.run(["umount", "-l", above], check=True)


def without_daemon(node):
    node.pause()
    result = doctor(node.path("x.lock"))
    node.resume()
    finds(result, "mount", "FAULT", "does not answer", "with a daemon that hangs")
    finds(result, "votes", "unchecked", "", "with a daemon that hangs")
    bound = directory("bound")
    subprocess.run(["mount", "--bind", node.mount, bound], check=True)
    node.kill()
    finds(doctor(node.mount), "mount", "FAULT", "the mount is dead", "after a kill")
    node.start()
    finds(doctor(bound), "layers", "FAULT", "stale bind mount", "in a bind mount of the old mount")
    subprocess.run(["umount", "-l", bound], check=True)
    node.stop()
    finds(doctor(node.path("x.lock")), "mount", "FAULT", "its guard refuses", "after a stop")


def set_up_badly():
    node = t.Node("--wait-for-cluster").start()
    finds(doctor(node.mount), "mount", "FAULT", "no cluster", "before 'lockfs init'")
    memory = directory("memory")
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", memory], check=True)
    node = t.Node(data=memory + "/data").start()
    finds(doctor(node.mount), "disk", "FAULT", "is in memory", "with the data on tmpfs")


def not_joined():
    first = t.Node("--listen", t.own_address() + ":7101").start()
    expired = first.invite("add", "--valid", "1ms")
    valid = first.invite("add", "--learner")
    node = t.Node("--wait-for-cluster", "--join", expired).start()
    t.wait_until(lambda: t.status(node).get("join") == "refused")
    finds(doctor(node.mount), "mount", "FAULT", "its join was refused", "with an expired invitation")
    first.stop()
    node = t.Node("--wait-for-cluster", "--join", valid).start()
    finds(doctor(node.mount), "mount", "FAULT", "has not admitted", "with a cluster that is away")
    node = t.Node("--wait-for-cluster").start()
    t.run([LOCKFS, "join", "--mount", node.mount, "--timeout", "200ms", valid])
    finds(doctor(node.mount), "mount", "FAULT", "'lockfs join' has not succeeded", "after a failed join by hand")


def test():
    node = t.Node(mount=directory("parent") + "/locks").start()
    serving(node)
    layers(node)
    without_daemon(node)
    set_up_badly()
    not_joined()


t.main(test)
