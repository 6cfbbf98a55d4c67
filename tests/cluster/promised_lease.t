#!/usr/bin/python3 -B
"""Kills the supervisor and the worker, and restarts the daemon. A claim whose holder was promised a lease by
LOCKFS_IOC_LEASE must last until that lease ends. Other claims end at once."""

import fcntl
import os
import signal
import threading
import time

import supervised_test as s
from cluster_test import t

LISTED = 128  # LIMIT_PROMISED_HANDLES


def _convert_in_thread(fd):
    threading.Thread(target=t.outcome, args=(t.lock_range, fd, fcntl.F_SETLKW, fcntl.F_WRLCK), daemon=True).start()


t.AGENT_CALLS.update(convert_in_thread=_convert_in_thread)


def die_and_start(node):
    node.kill()
    node.start()
    t.wait_until(node.serves)


def hold(node, *names):
    agent = node.agent()
    return agent, agent.flock_file(node.path(*names), t.EXCLUSIVE)


def is_free(node, *names):
    return node.shared_agent().shell("flock -n %s true" % node.path(*names)).returncode == 0


def converted(node, other):
    """Upgrades read locks through a second descriptor, which moves the byte range to another claim."""
    def read_lock(agent, name):
        first, second = (agent.plain(node.path(name)) for _ in range(2))
        agent.lock_range(first, fcntl.F_SETLK, fcntl.F_RDLCK)
        return first, second

    def is_held(name):
        agent = other.agent()
        return t.outcome(agent.lock_range, agent.plain(other.path(name)), fcntl.F_SETLK, fcntl.F_RDLCK) == "EAGAIN"

    asker, reader = node.agent(), other.agent()
    for name in ("converted", "unasked"):
        first, second = read_lock(asker, name)
        if name == "converted":
            asker.lease_of(first)
        asker.lock_range(second, fcntl.F_SETLK, fcntl.F_WRLCK)
    obstacle = reader.plain(other.path("waited"))
    reader.lock_range(obstacle, fcntl.F_SETLK, fcntl.F_RDLCK)
    first, second = read_lock(asker, "waited")
    asker.convert_in_thread(second)
    t.wait_until(lambda: node.shared_agent().shell("grep -q waited " + node.path("waiters")).returncode == 0)
    asker.lease_of(first)
    reader.close(obstacle)
    t.wait_until(lambda: node.shared_agent().shell("grep -q waited " + node.path("waiters")).returncode == 1)
    die_and_start(node)
    t.ok(is_held("converted"), "a promise outlasts a conversion through another descriptor")
    t.ok(is_held("waited"), "a promise outlasts a conversion that was waiting when it was made")
    t.ok(not is_held("unasked"), "a converted claim without a promise ends at once")


def test():
    cluster = s.cluster("--ttl", "600s", *t.unfenced("the next daemon would kill the holders, which ends their promises"))
    node, other = cluster.followers()
    node.shared_agent().mkdir(node.path("short"))
    node.put("%ds\n" % (6 * t.SLOW), "short", ".ttl")
    (short, short_fd), (asker, fd), (dead, dead_fd), _ = (
        hold(node, *names) for names in (("short", "a"), ("promised",), ("dead",), ("silent",)))
    asker.close(asker.acquire(node.path("kept.lock")))
    asker.lease_of(fd)
    dead.lease_of(dead_fd)
    promised_until = time.monotonic() + short.lease_of(short_fd) / 1000
    node.pause()
    dead.signal(signal.SIGKILL)
    die_and_start(node)
    t.ok(not is_free(other, "promised"), "a claim whose lease was promised outlasts the restart")
    t.ok(is_free(other, "silent"), "a claim whose holder has not asked ends at once")
    t.ok(is_free(other, "dead"), "a promised claim whose holder has died ends at once")
    t.ok(t.comes_true(lambda: is_free(other, "short", "b")) and time.monotonic() > promised_until,
         "a promised claim ends when its lease has run out, and not before")
    die_and_start(node)
    t.ok(not is_free(other, "promised"), "a promised claim outlasts a second restart")
    t.same(node.shared_agent().unlink(node.path("kept.lock")), None, "a lockfile survives beside promised claims")

    converted(node, other)

    hold(node, "many")
    for number in range(LISTED + 1):
        asker = asker if number else node.agent()
        asker.lease_of(asker.flock_file(node.path("many-%d" % number), t.EXCLUSIVE))
    die_and_start(node)
    t.ok(not any(is_free(other, name) for name in ("many", "many-0", "many-%d" % LISTED)),
         "with more promises than a restart can list, all claims stay")

    hold(node, "unknown")
    os.unlink(node.data + "/holders")
    die_and_start(node)
    t.ok(not is_free(other, "unknown"), "without the file of holders, all claims stay")


t.main(test)
