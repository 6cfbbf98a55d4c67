#!/usr/bin/python3 -B
"""Tests that `holders` attributes a thread's locks to the right process when thread IDs are reused.

A preloaded library imitates Linux before 6.9, which has no pidfds for threads. ns_last_pid forces the reuse.
"""

import os
import threading

import lockfs_test as t

REUSED_ID = 300
# After LIMIT_BUSY_REQUESTS requests of a thread, the daemon opens a pidfd to recognize it.
OFTEN = 40


def lock_often(path):
    """Takes many locks, and keeps the first and the last one."""
    t.acquire(path + "-first")
    for _ in range(OFTEN):
        os.close(t.acquire(path))
    t.acquire(path + "-last")
    return True


def lock_if_reused_id(path):
    return threading.get_native_id() == REUSED_ID and lock_often(path)


def request_reused_id():
    """Makes the next thread or process get REUSED_ID, provided that the kernel has freed it."""
    t.put("/proc/sys/kernel/ns_last_pid", str(REUSED_ID - 1))


def lock_in_thread(agent, path):
    """Takes locks in a short-lived thread of the agent that has the ID REUSED_ID."""
    def attempt():
        request_reused_id()
        return agent.in_thread("lock_if_reused_id", [path])
    if not t.comes_true(attempt):
        raise TimeoutError("no thread gets the reused ID")


def agent_with_reused_id():
    def attempt():
        request_reused_id()
        agent = t.Agent()
        return agent if agent.pid == REUSED_ID else agent.kill()
    return t.wait_until(attempt)


def test():
    t.AGENT_CALLS.update(lock_often=lock_often, lock_if_reused_id=lock_if_reused_id)
    refused = t.base() + "/refused"
    node = t.Node(environment=dict(t.preload("no_thread_pidfd"), LOCKFS_TEST_FLAG=refused)).start()
    node.make_unlimited()
    a, b, c = t.Agent(), t.Agent(), t.Agent()

    def holders():
        return sorted((row.file, row.pid) for row in t.rows(node.unlimited("holders")))

    def held_by(**pids):
        return [(name + end, pid) for name, pid in pids.items() for end in ("-first", "-last")]

    lock_in_thread(a, node.unlimited("a"))
    t.ok(os.path.exists(refused), "the daemon has asked in vain for a pidfd of a thread")
    t.same(holders(), held_by(a=a.pid), "the locks of an ended thread are those of its process")
    lock_in_thread(b, node.unlimited("b"))
    t.same(holders(), held_by(a=a.pid, b=b.pid), "a reused thread id is attributed to its new process")
    b.kill()
    t.wait_until(lambda: holders() == held_by(a=a.pid))
    lock_in_thread(c, node.unlimited("c"))
    t.same(holders(), held_by(a=a.pid, c=c.pid),
           "a thread id is attributed to a third process after the second has ended")
    agent_with_reused_id().lock_often(node.unlimited("d"))
    t.same(holders(), held_by(a=a.pid, c=c.pid, d=REUSED_ID),
           "a thread id that becomes a pid is attributed to that process")


t.main(test)
