#!/usr/bin/python3 -B
"""Both CTDB's own cluster lock helper and the one in examples/ exit when their lock is lost. The test plays the part of
ctdbd."""

import os
import select
import signal
import subprocess

import cluster_test as c
import lockfs_test as t
import programs_test as p

HELPER = t.REPOSITORY + "/examples/ctdb-mutex-helper"
OWN_HELPER = "/usr/libexec/ctdb/ctdb_mutex_fcntl_helper"
_helpers = []


def _start(*argv):
    """Starts a helper as ctdbd does, and returns its status code."""
    _helpers.append(subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
    return os.read(_helpers[-1].stdout.fileno(), 1).decode()


def _has_ended(timeout_s):
    """Whether the helper has closed its output, which is how ctdbd learns that the lock is lost."""
    pipe = _helpers[-1].stdout
    return bool(select.select([pipe], [], [], timeout_s)[0]) and pipe.read() == b""


def _terminate():
    _helpers[-1].send_signal(signal.SIGTERM)
    _helpers[-1].wait()


t.AGENT_CALLS.update(start=_start, has_ended=_has_ended, terminate=_terminate)


def protocol(one, two):
    a, b = one.agent(), two.agent()
    here, there = one.path("ctdb.lock"), two.path("ctdb.lock")
    t.same(a.start(HELPER, here), "0", "the helper says 0 when it holds the lock")
    t.same(b.start(HELPER, there), "1", "the helper says 1 while another node holds the lock")
    t.same(b.start(OWN_HELPER, there), "1", "CTDB's own helper says 1 while another node holds the lock")
    t.ok(not a.has_ended(1), "the helper keeps holding")
    a.terminate()
    t.ok(t.comes_true(lambda: b.start(HELPER, there) == "0"), "SIGTERM releases the lock")
    a.force(here)
    t.ok(b.has_ended(30), "the helper ends when its lock is broken")
    t.same(a.start(HELPER, here), "0", "another node takes the broken lock")
    a.kill()
    t.ok(t.comes_true(lambda: b.start(HELPER, there) == "0"), "the lock ends with the helper's parent")
    b.terminate()
    t.same(b.start(HELPER, t.base() + "/local"), "3", "the helper says 3 for a file on a local disk")
    t.same(b.start(HELPER, two.path("files", "ctdb")), "0", "the helper locks in files")
    b.unlink(two.path("files", "ctdb"))
    t.ok(b.has_ended(30), "the helper ends when its file is removed")


def own_helper(one, two):
    a = one.agent()
    t.same(a.start(OWN_HELPER, one.path("files", "own"), "1", "2"), "0", "CTDB's own helper locks")
    two.agent().force(two.path("files", "own"))
    t.ok(a.has_ended(30), "CTDB's own helper ends after a loss, since it cannot lock another byte")


def cut_off(cluster):
    victim, other = cluster.followers()
    a, b = victim.agent(), other.agent()
    t.same(a.start(HELPER, victim.path("cut")), "0", "a helper locks before its node is cut off")
    cluster.isolate(victim)
    b.lock_range(b.plain(other.path("cut")), t.fcntl.F_SETLKW, t.fcntl.F_WRLCK)
    t.ok(a.has_ended(0), "the cut-off helper has ended before another node gets the lock")
    cluster.heal()
    cluster.wait_ready(victim)


def body():
    cluster = c.Cluster(*p.TTL).start()
    one, two = cluster.followers()[0], cluster.leader()
    protocol(one, two)
    own_helper(one, two)
    cut_off(cluster)


t.main(body)
