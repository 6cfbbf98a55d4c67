#!/usr/bin/python3 -B
"""As on a local disk, a signal that does not kill the process interrupts a call only if that is waiting for another
holder. The test also sends a second signal, since the kernel reports only the first during a request (rule C8)."""

import collections
import ctypes
import errno
import os
import signal

import cluster_test as c
import supervised_test as s
from cluster_test import t

ROUNDS = 60
_libc = ctypes.CDLL(None, use_errno=True)


def _raw(name, *args):
    """Calls libc directly, because Python retries many calls after EINTR. Returns the result or the errno."""
    result = getattr(_libc, name)(*(arg.encode() if isinstance(arg, str) else arg for arg in args))
    return errno.errorcode[ctypes.get_errno()] if result < 0 else result


def _under_timer(mount):
    """Makes calls while a signal arrives every 200 microseconds, and returns how often each has failed."""
    failures = collections.Counter()

    def call(name, *args):
        result = _raw(name, *args)
        if isinstance(result, str):
            failures[name + " " + result] += 1
            return -1
        return result

    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
    for number in range(ROUNDS):
        lock = "%s/lock%d" % (mount, number)
        call("access", mount + "/held", os.F_OK)
        call("mkdir", lock, 0o755)
        fd = call("open", lock + "/claim", t.CLAIM, 0o644)
        call("write", fd, "x", 1)
        call("unlink", lock + "/claim")
        call("close", fd)
        fd = call("open", lock + "/free", t.PLAIN, 0o644)
        call("flock", fd, t.EXCLUSIVE)
        call("flock", fd, t.UNLOCK)
        call("lockf", fd, os.F_LOCK, ctypes.c_long(0))
        call("close", fd)
        call("rmdir", lock)
    signal.setitimer(signal.ITIMER_REAL, 0)
    return dict(failures)


t.AGENT_CALLS.update(raw=_raw, under_timer=_under_timer,
                     default_action=lambda number: signal.signal(number, signal.SIG_DFL) and None)


def status(agent):
    return dict(line.split(":\t", 1) for line in t.cat("/proc/%d/status" % agent.outer_pid).splitlines()
                if ":\t" in line)


def signal_in_call(agent):
    """Sends a handled signal to an agent when it sleeps in the mount, and waits until the kernel has
    reported that to the daemon."""
    t.wait_until(lambda: "request_wait" in t.cat("/proc/%d/wchan" % agent.outer_pid) or
                 "fuse" in t.cat("/proc/%d/wchan" % agent.outer_pid))
    agent.signal(signal.SIGUSR1)
    t.wait_until(lambda: agent.ready() or status(agent)["State"].startswith("D"))


def has_ended(agent):
    state = t.outcome(status, agent)
    return isinstance(state, str) or state["State"].startswith("Z")


def without_answers(cluster, node):
    """Signals callers while their node is cut off, so that their requests are still pending."""
    waiter, lucky, creator, looker, terminated, writer = (node.agent() for _ in range(6))
    held, free = waiter.plain(node.path("held")), lucky.plain(node.path("free"))
    file = writer.plain(node.path("files", "file"))
    terminated.default_action(signal.SIGTERM)
    cluster.isolate_from_reads(node)
    waiter.begin("flock", held, t.EXCLUSIVE)
    lucky.begin("flock", free, t.EXCLUSIVE)
    creator.begin("raw", "mkdir", node.path("made"), 0o755)
    looker.begin("raw", "access", node.path("held"), os.F_OK)
    terminated.begin("raw", "access", node.path("held"), os.F_OK)
    writer.begin("write", file, b"x")
    for agent in (waiter, lucky, creator, looker, terminated, writer):
        signal_in_call(agent)

    for agent, number, what in ((looker, signal.SIGKILL, "a look-up"),
                                (terminated, signal.SIGTERM, "a look-up"),
                                (writer, signal.SIGKILL, "a write")):
        t.ok(not agent.ready(), "a handled signal does not end " + what)
        agent.signal(number)
        t.ok(t.comes_true(lambda: has_ended(agent), 15),
             "%s after a handled signal ends %s" % (number.name, what))
    s.send(node, node.worker(), signal.SIGKILL)
    cluster.heal()
    t.same(creator.finish(), 0, "a mkdir that had a signal succeeds")
    t.same(t.outcome(lucky.finish), None, "a blocking flock of a free lock that had a signal succeeds")
    t.fails("EINTR", "a signal before a flock is known to wait ends the wait, even after a live restart",
            waiter.finish)


def without_majority():
    """A blocking request has no deadline, but `flock -w` must end."""
    cluster = c.Cluster(count=3, always=("--op-timeout", "2s")).start()
    node = cluster.followers()[0]
    agent = node.agent()
    fd = agent.plain(node.path("free"))
    cluster.isolate(node)
    signal_in_call(agent.begin("flock", fd, t.EXCLUSIVE))
    t.fails("EINTR", "without a quorum a signal ends a blocking flock", agent.finish)
    cluster.heal()


def test():
    cluster = s.cluster("--ttl", "60s")
    leader, node = cluster.leader(), cluster.followers()[0]
    holder = leader.agent()
    holder.flock_file(leader.path("held"), t.EXCLUSIVE)
    t.same(node.agent().under_timer(node.mount), {}, "no call on a follower fails under a timer")
    without_answers(cluster, node)
    without_majority()


t.main(test)
