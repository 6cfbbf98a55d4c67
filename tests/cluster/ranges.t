#!/usr/bin/python3 -B
"""Tests fcntl locks across nodes: byte ranges, and their release by close(2)."""

import fcntl
import subprocess

import cluster_test as c
import lockfs_test as t

ROUNDS = 40
LOCK = fcntl.F_SETLK, fcntl.F_WRLCK

AT_ONCE = 8  # concurrent runs share the syncs of the log
STEPS = 12500 if t.FULL else 2500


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
    stat = t.outcome(t.cat, "/proc/%d/stat" % agent.outer_pid)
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
           "without a quorum close(2) returns, and does not fail")
    cluster.heal()
    t.ok(t.comes_true(lambda: not cluster.leader().rows("holders")),
         "the locks that were closed without a quorum end when it is back")
    holder.kill()


def after_close(cluster):
    """When close(2) has returned, no other node sees the fcntl locks that it has ended."""
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    for name in ("closed", "files/closed"):
        free_after_close(follower, leader, name, "a follower")
        free_after_close(leader, follower, name, "the leader")
    without_majority(cluster, follower)
    c.check_equal(cluster)


def seen_from_here(node, name):
    """Returns the path of a node's file for use outside its namespaces. The daemon then cannot see the caller's PID."""
    return "/proc/%d/root%s" % (node.init.outer_pid, node.path(name))


def like_local(cluster):
    """Random fcntl range locks from two nodes must get the same results as on a local file."""
    seed = c.seed()
    leader = cluster.leader()
    nodes = (leader, cluster.others(leader)[0])
    running = [subprocess.Popen([t.helper("like_local"), str(seed + i), str(STEPS), t.base(),
                                 *(seen_from_here(node, "like_local-%d" % i) for node in nodes)],
                                stdout=subprocess.PIPE, text=True) for i in range(AT_ONCE)]
    for process in running:
        said, _ = process.communicate(timeout=400)
        t.same(process.returncode, 0, "random range locks get the same answers as on %s: %s" % (t.base(), said.strip()))
    c.check_equal(cluster)


def test():
    cluster = c.Cluster().start()
    like_local(cluster)
    after_close(cluster)


t.main(test, 450)
