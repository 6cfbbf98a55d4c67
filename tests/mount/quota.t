#!/usr/bin/python3 -B
"""Tests per-user quotas. One user takes as much of a node's capacity as possible, and others must still be able
to work.
"""

import errno
import os
import re

import lockfs_test as t

GREEDY, OTHER = 65534, 1
HANDLES = 65534
FILE_RANGES = 4096
CONTROL_READERS = 1024
# Each name takes two inodes. This many names make lockfsd ask the kernel to forget some.
REMEMBERED = 36000


def open_many(path, count, flags):
    """
    Opens the file up to `count` times without locking it. Returns the descriptors, and the error that ended
    the loop.
    """
    fds = []
    try:
        for _ in range(count):
            fds.append(os.open(path, flags, 0o666))
    except OSError as error:
        return fds, errno.errorcode[error.errno]
    return fds, None


def quota(limit):
    """Returns one user's quota: half of what is left after root's reserve of 1/16."""
    return (limit - limit // 16 + 1) // 2


def metric(node, name, what):
    return int(re.search(r'^%s\{what="%s"\} (\d+)$' % (name, what),
                         t.cat(node.path(".lockfs", "metrics")), re.M)[1])


def used(node, what):
    return metric(node, "lockfs_used", what)


def works(node, agent, who):
    """A user within the quota can still lock, read the status and list the mount."""
    path = node.path("of-%s" % who)
    fd = agent.flock_file(path, t.EXCLUSIVE)
    t.ok(agent.token_of(fd) > 0, "%s can flock while a user is over quota" % who)
    claim = agent.acquire(node.unlimited("of-%s" % who))
    agent.close(claim)
    agent.close(fd)
    t.ok("state serving" in agent.cat(node.path(".lockfs", "status")),
         "%s can read the status while a user is over quota" % who)
    t.ok("holders" in agent.listdir(node.mount), "%s can list the mount while a user is over quota" % who)


def files(node, root, other):
    """Two processes of one user share the quota of open files."""
    path = node.path("file")
    greedy = [t.Agent(uid=GREEDY) for _ in range(2)]
    mine = quota(HANDLES)
    first, error = greedy[0].begin("open_many", path, mine // 2, t.PLAIN).finish(200)
    t.same(error, None, "a user can open half of their quota of files")
    second, error = greedy[1].begin("open_many", path, HANDLES, t.PLAIN).finish(200)
    t.same((len(first) + len(second), error), (mine, "ENOLCK"),
           "a user gets %d open files of %d, then ENOLCK" % (mine, HANDLES))
    works(node, root, "root")
    works(node, other, "another user")
    t.ok("state serving" in greedy[0].cat(node.path(".lockfs", "status")),
         "a user at the quota of open files can still read the status")
    greedy[0].flock(first[0], t.EXCLUSIVE)
    greedy[0].flock(first[0], t.UNLOCK)
    greedy[0].close(first[0])
    t.ok(isinstance(t.eventually(greedy[0].acquire, node.unlimited("one")), int),
         "a user at the quota can open a file after closing one")
    t.ok(metric(node, "lockfs_quota_refusals_total", "open_handles") > 0, "a metric counts the refusals of open files")
    for agent in greedy:
        agent.kill()
    t.ok(t.comes_true(lambda: used(node, "open_handles") == 1),
         "the greedy user's handles are closed when the processes end")


def control_files(node, root, other):
    path = node.path("holders")
    greedy = t.Agent(uid=GREEDY)
    fds, error = greedy.open_many(path, CONTROL_READERS, os.O_RDONLY)
    t.same((len(fds), error), (quota(CONTROL_READERS), "ENOLCK"),
           "a user gets a quota of the control files, then ENOLCK")
    works(node, root, "root")
    works(node, other, "another user")
    t.fails("ENOLCK", "another read of a control file beyond the user's quota", greedy.cat, path)
    said = greedy.shell("'%s' status '%s'" % (t.for_all_users(t.BUILD + "/lockfs"), node.mount))
    t.same((said.returncode, "quota" in said.stderr, "lockfs status" in said.stderr), (69, True, False),
           "lockfs status names the user's quota, and does not refer to itself")
    line = "user %d has %d open control files" % (GREEDY, quota(CONTROL_READERS))
    t.same(node.wait_for_log(line) and node.log().count(line), 1, "the log reports the user's control files once a minute")
    greedy.kill()
    t.ok(t.comes_true(lambda: used(node, "control_readers") == 1),
         "the greedy user's control files are closed when the process ends")


def names(node, root, other):
    """Left alone, the kernel would cache every name that was ever opened, until memory runs short."""
    greedy = t.Agent(uid=GREEDY)
    t.same(greedy.begin("open_names", node.unlimited("name"), REMEMBERED).finish(200), None,
           "%d names are opened, and closed" % REMEMBERED)
    t.ok(t.comes_true(lambda: used(node, "inodes") < REMEMBERED, 120),
         "the kernel forgets names that were opened and closed")
    greedy.kill()


def open_names(prefix, count):
    for i in range(count):
        os.close(os.open("%s%d" % (prefix, i), t.PLAIN, 0o666))


def byte_ranges(node, root, other):
    """Byte-range locks would let a user take any number of claims with only a few open files."""
    greedy = t.Agent(uid=GREEDY)
    fds = [greedy.plain(node.path("ranges%d" % i)) for i in range(1 + HANDLES // FILE_RANGES)]
    count, error = greedy.begin("lock_bytes", fds, HANDLES).finish(200)
    t.same(error, "ETIMEDOUT", "byte locks beyond the quota get ETIMEDOUT, which stands for ENOLCK in fcntl")
    t.ok(HANDLES // 4 < count < HANDLES // 2, "a user gets a fair share of byte locks: %d" % count)
    works(node, root, "root")
    works(node, other, "another user")
    greedy.kill()
    t.ok(t.comes_true(lambda: used(node, "commands") == 0),
         "the greedy user's byte locks are freed when the process ends")


def lock_bytes(fds, count):
    """Locks every other byte. Returns the number of locks, and the error that ended the loop."""
    for i in range(count):
        try:
            t.fcntl.lockf(fds[i // FILE_RANGES], t.EXCLUSIVE | t.NONBLOCK, 1, 2 * i)
        except OSError as error:
            return i, errno.errorcode[error.errno]
    return count, None


def test():
    t.AGENT_CALLS.update(open_many=open_many, open_names=open_names, lock_bytes=lock_bytes)
    node = t.Node("--drain-timeout", "5").start().make_unlimited()
    root, other = t.Agent(), t.Agent(uid=OTHER)
    for part in (control_files, names, files, byte_ranges):
        t.note(part.__name__)
        part(node, root, other)


t.main(test, limit_s=500)
