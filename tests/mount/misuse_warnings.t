#!/usr/bin/python3 -B
"""Tests that the daemon warns about programs that use a lock directory as an ordinary directory."""

import os

import lockfs_test as t


def warnings(node, lock):
    return [line for line in node.log().splitlines()
            if " %s/" % lock in line and "an ordinary directory to %s/files" % node.mount in line]


def warns(node, lock, words, act):
    """Some warnings need a quick close, so `act` is repeated on a busy machine."""
    os.mkdir(node.path(lock))

    def warned():
        act(node.path(lock))
        return any(words in line for line in warnings(node, lock))
    t.ok(t.comes_true(warned), "%s: the log says '%s', and names files" % (lock, words))


def holding(act):
    def held(lock):
        fd = t.acquire(lock + "/x")
        t.outcome(act, lock)
        os.close(fd)
    return held


def session_file(lock):
    fd = t.plain(lock + "/x")
    t.flock(fd, t.EXCLUSIVE)
    os.write(fd, b"data")
    os.close(fd)


def proper_use(node):
    for lock in ("proper", "files/folder"):
        os.mkdir(node.path(lock))
        os.close(t.flock_file(node.path(lock, "x"), t.EXCLUSIVE))
    session_file(node.mount)
    session_file(node.path("files/folder"))
    os.rename(node.path("x"), node.path("y"))
    holder = t.Agent()
    holder.acquire(node.path("proper", "x"))
    t.fails("EEXIST", "another process's O_EXCL in a lock that is used properly", t.acquire, node.path("proper", "y"))
    holder.kill()


def test():
    """Makes each mistake once. The log must describe it, and suggest the directory `files`."""
    for lock, words, act in (
            ("written", "discarded its content", lambda lock: t.shell("set -C; echo data >%s/x" % lock)),
            ("subshell", "discarded its content", lambda lock: t.shell("(set -C; echo $$ >%s/job.lock)" % lock)),
            ("flocked", "discarded its content", session_file),
            ("closed", "closed this file at once", lambda lock: os.close(t.acquire(lock + "/x"))),
            ("second", "second file", holding(lambda lock: t.acquire(lock + "/y"))),
            ("unclaimed", "has not locked", lambda lock: t.shell("echo data >%s/x" % lock)),
            ("symlinked", "link or rename", lambda lock: t.outcome(os.symlink, "1", lock + "/x")),
            ("linked", "link or rename", lambda lock: t.outcome(os.link, lock + "/../y", lock + "/x")),
            ("moved", "link or rename", lambda lock: t.outcome(os.rename, lock + "/../y", lock + "/x")),
            ("renamed", "link or rename", holding(lambda lock: os.rename(lock + "/x", lock + "/y")))):
        # Each case has a daemon of its own, since warnings are rate-limited.
        node = t.Node().start()
        proper_use(node)
        warns(node, lock, words, act)
        t.same([line for line in node.log().splitlines()
                if "expect an ordinary directory" in line and line not in warnings(node, lock)], [],
               lock + ": the proper use of other locks has caused no warning")
        node.stop()


t.main(test)
