#!/usr/bin/python3 -B
"""A node's kernel may still cache attributes that another node has just changed. No call may succeed because of such
stale attributes."""

import os
import time

import cluster_test as c
import lockfs_test as t

LOCKS = 8

NOBODY, DAEMON = 65534, 1


def _race(there, here, again, name, *args):
    """Removes a lock on the other node, and makes the call within the 10 ms for which this kernel caches it."""
    os.listdir(here)
    os.stat(here)
    os.rmdir(there)
    if again:
        os.mkdir(there)
    return t.outcome(getattr(os, name), *args)


def removed_lock():
    """
    Calls in a lock that another node has just removed, or removed and made again, while this node's kernel still
    trusts the name of the old one.
    """
    cluster = c.Cluster()
    cluster.start()
    leader, follower = cluster.leader(), cluster.followers()[0]
    there, here = ("/proc/%d/root%s/" % (node.init.outer_pid, node.mount) for node in (follower, leader))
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
    time.sleep(1.1)  # the kernel caches a lock's name only once the lock is a second old
    for what, (again, call, args, wanted) in cases.items():
        got = {_race(there + name, here + name, again, call, *args, here + name + "/x")
               for name in names[what]}
        t.same(got, {wanted}, what)
    # The follower may learn of a commit before the leader does.
    got = [_race(there + name, here + name, True, "stat", here + name + "/last") for name in owners]
    t.same({error for error in got if isinstance(error, str)}, set(), "`last` of a lock that was recreated is found")
    os.close(claim)


def former_owner():
    """A descriptor from before a chown on another node gives the former owner no rights."""
    cluster = c.Cluster(count=2).start()
    one, two = cluster.nodes
    one.make_unlimited()
    root, user = one.agent(), two.agent()
    user.setgroups([NOBODY, DAEMON])
    user.setgid(NOBODY)
    user.setuid(NOBODY)

    def handed_over(fd, *names):
        user.fstat(fd)  # the user's kernel now caches the old owner
        root.chown(one.path(*names), 0, 0)
        root.chmod(one.path(*names), 0o755)
        return fd

    def lock(name):
        user.mkdir(two.path(name))
        return user.open(two.path(name), os.O_RDONLY | os.O_DIRECTORY)

    def top(name):
        fd = lock(name)
        user.put(two.path(name, ".release"), "never")
        return fd

    def created(name):
        return user.acquire(two.path(name))

    for kind, make, folder in (("lock", lock, ""), ("directory for files", top, ""),
                               ("claim", created, t.UNLIMITED + "/"), ("file", created, "files/"),
                               ("file in the root", created, "")):
        for call, arguments in (("fchmod", (0o777,)), ("fchown", (NOBODY, DAEMON))):
            name = folder + call + " " + kind
            fd = make(name)
            t.same(t.outcome(getattr(user, call), fd, *arguments), None, "the owner may %s a %s" % (call, kind))
            t.fails("EPERM", "the former owner may not %s a %s" % (call, kind), getattr(user, call),
                    handed_over(fd, name), *arguments)
            status = root.stat(one.path(name))
            t.same((status.st_mode & 0o777, status.st_uid, status.st_gid), (0o755, 0, 0),
                   "the %s is unchanged after the refused %s" % (kind, call))
            user.close(fd)

    fd = created("files/times")
    t.same(t.outcome(user.utime, fd, (1, 1)), None, "the owner may choose the times of a file")
    t.fails("EPERM", "the former owner may not choose the times of a file", user.utime,
            handed_over(fd, "files/times"), (2, 2))
    user.close(fd)

    for setting, value in ((".limit", "9"), (".ttl", "1h"), (".delay", "1d"), (".release", "never")):
        name = "set" + setting
        user.mkdir(two.path(name))
        before = one.cat(name, setting)
        fd = handed_over(user.open(two.path(name, setting), os.O_WRONLY), name)
        t.same((t.outcome(user.write, fd, value.encode()), one.cat(name, setting)), ("EPERM", before),
               "the former owner may not write " + setting)
        user.close(fd)

    root.chown(one.mount, NOBODY, NOBODY)
    fd = handed_over(user.open(two.mount, os.O_RDONLY | os.O_DIRECTORY))
    t.fails("EPERM", "the former owner may not fchmod the root of the mount", user.fchmod, fd, 0o777)
    user.close(fd)


def test():
    t.separately(removed_lock, former_owner)


t.main(test)
