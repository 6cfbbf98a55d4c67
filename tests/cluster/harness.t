#!/usr/bin/python3 -B
"""The daemons that tests start have the defaults that users get: they fence, and they have a supervisor."""

import os
import signal

import cluster_test as c
import lockfs_test as t
import supervised_test as s

OUTER_NAMESPACE = os.readlink("/proc/self/ns/pid")


def lose_lock(node, new_agent):
    """Returns an agent whose lock has been broken, and its descriptor."""
    holder = new_agent()
    path = node.path("lock-%d" % holder.pid)
    fd = holder.flock_file(path, t.EXCLUSIVE)
    new_agent().force(path)
    return holder, fd


@t.without_fencing("this checks the decorator")
def check_exception(node, new_agent, kind):
    t.same(c.token_or_errno(*lose_lock(node, new_agent)), "ESTALE", kind + ": a holder outlives its lock under without_fencing()")


def check_defaults(node, new_agent, kind):
    t.ok(lose_lock(node, new_agent)[0].is_killed(), kind + ": the holder of a broken lock is killed")
    check_exception(node, new_agent, kind)
    t.ok(lose_lock(node, new_agent)[0].is_killed(), kind + ": fencing is on again after without_fencing()")

    holder = new_agent()
    fd = holder.flock_file(node.path("kept"), t.EXCLUSIVE)
    token = holder.token_of(fd)
    os.kill(node.worker_pid(), signal.SIGKILL)
    t.same(c.token_or_errno(holder, fd), token, kind + ": a lock outlasts the death of the worker")
    holder.kill()
    t.wait_until(lambda: s.worker_starts(node) == 2)
    node.kill()
    t.same(t.daemon_pids(node.data), [], kind + ": kill() ends the supervisor and the worker")


def test():
    t.ok(os.readlink("/proc/self/ns/pid") != OUTER_NAMESPACE, "a test has a PID namespace of its own")
    t.same(os.readlink("/proc/1/ns/pid"), os.readlink("/proc/self/ns/pid"), "/proc shows that namespace")
    check_defaults(t.Node().start(), t.Agent, "Node")
    lone = s.SingleNode().start()
    check_defaults(lone, lone.agent, "SingleNode")
    follower = c.Cluster().start().followers()[0]
    check_defaults(follower, follower.agent, "Cluster")


t.main(test)
