#!/usr/bin/python3 -B
"""A lease that LOCKFS_IOC_LEASE has promised outlasts the death of both processes of the daemon. Other claims end at once."""

import os
import signal
import time

import supervised_test as s
from cluster_test import t

LISTED = 128  # LIMIT_PROMISED_HANDLES


def die_and_start(node):
    pids = sorted({node.server(), node.process.number})
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            s.send(node, pid, number)
    node.wait()
    node.start()
    t.wait_until(node.serves)


def hold(node, *names):
    agent = node.agent()
    return agent, agent.flock_file(node.path(*names), t.EXCLUSIVE)


def is_free(node, *names):
    return node.eye().shell("flock -n %s true" % node.path(*names)).returncode == 0


def test():
    cluster = s.cluster("--ttl", "600s")
    node, other = cluster.followers()
    node.eye().mkdir(node.path("short"))
    node.put("%ds\n" % (6 * t.SLOW), "short", ".ttl")
    (short, short_fd), (asker, fd), (dead, dead_fd), _ = (
        hold(node, *names) for names in (("short", "a"), ("promised",), ("dead",), ("silent",)))
    asker.close(asker.acquire(node.path("lockfiles", "kept")))
    asker.lease_of(fd)
    dead.lease_of(dead_fd)
    promised_until = time.monotonic() + short.lease_of(short_fd) / 1000
    s.send(node, node.process.number, signal.SIGSTOP)
    s.send(node, node.server(), signal.SIGSTOP)
    dead.signal(signal.SIGKILL)
    die_and_start(node)
    t.ok(not is_free(other, "promised"), "a claim whose lease was promised outlasts the restart")
    t.ok(is_free(other, "silent"), "a claim whose holder has not asked ends at once")
    t.ok(is_free(other, "dead"), "a promised claim whose holder has died ends at once")
    t.ok(t.wait_until(lambda: is_free(other, "short", "b")) and time.monotonic() > promised_until,
         "a promised claim ends when its lease has run out, and not before")
    die_and_start(node)
    t.ok(not is_free(other, "promised"), "a promised claim outlasts a second restart")
    t.same(node.eye().unlink(node.path("lockfiles", "kept")), None, "a lockfile survives beside promised claims")

    asker = node.agent()
    asker.lease_of(asker.acquire(node.path("lockfiles", "twice")))
    die_and_start(node)
    os.unlink(node.data + "/resume")  # as when the daemon has told anybody of a loss
    die_and_start(node)
    t.ok("twice" in other.ls("lockfiles"), "a promised lockfile outlasts a second restart that no claim survives")

    hold(node, "many")
    for number in range(LISTED + 1):
        asker = asker if number else node.agent()
        asker.lease_of(asker.flock_file(node.path("many-%d" % number), t.EXCLUSIVE))
    die_and_start(node)
    t.ok(not any(is_free(other, name) for name in ("many", "many-0", "many-%d" % LISTED)),
         "with more promises than a restart can list, all claims stay")

    hold(node, "unknown")
    os.unlink(node.data + "/promises")
    die_and_start(node)
    t.ok(not is_free(other, "unknown"), "without the file of promises, all claims stay")


t.main(test)
