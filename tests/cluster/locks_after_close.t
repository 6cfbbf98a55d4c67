#!/usr/bin/python3 -B
"""When close(2) has returned, no other node sees the fcntl locks that it has ended."""

import fcntl

import cluster_test as c
import lockfs_test as t

ROUNDS = 40
LOCK = fcntl.F_SETLK, fcntl.F_WRLCK


def free_after_close(closing, looking, name, how):
    holder, other = closing.agent(), looking.agent()
    theirs = other.plain(looking.path(name))
    refused = 0
    for _ in range(ROUNDS):
        fd = holder.plain(closing.path(name))
        holder.lock_range(fd, *LOCK)
        holder.close(fd)
        refused += t.outcome(other.lock_range, theirs, *LOCK) is not None
        other.lock_range(theirs, fcntl.F_SETLK, fcntl.F_UNLCK)
    t.same(refused, 0, "%s, closed on %s: another node is never refused afterwards" % (name, how))
    holder.kill()
    other.kill()


def has_closed_all(agent):
    stat = t.outcome(t.cat, "/proc/%d/stat" % agent.pid_here)
    return stat in ("ENOENT", "ESRCH") or stat.rpartition(") ")[2].startswith("Z")


def without_majority(cluster, node):
    holder, victim = node.agent(), node.agent()
    victim.lock_range(victim.plain(node.path("killed")), *LOCK)
    fds = [holder.plain(node.path("cut-%d" % n)) for n in range(2)]
    for fd in fds:
        holder.lock_range(fd, *LOCK)
    cluster.isolate(node)
    holder.begin("close", fds.pop())
    victim.kill()
    t.ok(t.comes_true(lambda: has_closed_all(victim)) and not holder.ready(),
         "a killed process does not wait for the commit, while close(2) does")
    t.same([t.outcome(holder.finish), t.outcome(holder.close, fds.pop())], [None, None],
           "without a majority close(2) returns, and does not fail")
    cluster.heal()
    t.ok(t.comes_true(lambda: not cluster.leader().rows("holders")),
         "the locks that were closed without a majority end when it is back")
    holder.kill()


def test():
    cluster = c.Cluster().start()
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    for name in ("closed", "files/closed"):
        free_after_close(follower, leader, name, "a follower")
        free_after_close(leader, follower, name, "the leader")
    without_majority(cluster, follower)
    c.check_equal(cluster)


t.main(test)
