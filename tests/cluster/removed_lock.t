#!/usr/bin/python3 -B
"""
Calls in a lock that another node has just removed, or removed and made again, while this node's
kernel still trusts the name of the old one.
"""

import os
import time

import cluster_test as c
import lockfs_test as t

LOCKS = 8


def _race(there, here, again, name, *args):
    """Makes the call within the 10 ms for which the kernel trusts the attributes of the lock."""
    os.listdir(here)
    os.stat(here)
    os.rmdir(there)
    if again:
        os.mkdir(there)
    return t.outcome(getattr(os, name), *args)


def test():
    cluster = c.Cluster()
    cluster.start()
    leader, follower = cluster.leader(), cluster.followers()[0]
    there, here = ("/proc/%d/root%s/" % (node.init.pid_here, node.mount) for node in (follower, leader))
    leader.make_unlimited()
    claim = t.acquire(here + t.UNLIMITED + "/claim")
    cases = {
        "mkdir in a removed lock": (False, "mkdir", [], "ENOENT"),
        "symlink in a removed lock": (False, "symlink", ["target"], "ENOENT"),
        "link in a removed lock": (False, "link", [here + t.UNLIMITED + "/claim"], "ENOENT"),
        "mkdir in a lock that was made again": (True, "mkdir", [], None),
    }
    names = {what: ["%d-%d" % (case, n) for n in range(LOCKS)] for case, what in enumerate(cases)}
    owners = ["token-owner-%d" % n for n in range(40 * LOCKS)]
    for name in sum(names.values(), []) + owners:
        os.mkdir(here + name)
    time.sleep(1.1)  # the kernel may trust only the name of a lock that is a second old
    for what, (again, call, args, wanted) in cases.items():
        got = {_race(there + name, here + name, again, call, *args, here + name + "/x")
               for name in names[what]}
        t.same(got, {wanted}, what)
    # The follower may learn of a commit before the leader does.
    got = [_race(there + name, here + name, True, "stat", here + name + "/token") for name in owners]
    t.same({error for error in got if isinstance(error, str)}, set(), "`token` of a lock that was made again is found")
    os.close(claim)


t.main(test)
