#!/usr/bin/python3 -B
"""`holders` names the process of a thread also without pidfds for threads (Linux before 6.9)."""

import os
import threading

import lockfs_test as t

NUMBER = 300
# After LIMIT_BUSY_REQUESTS requests of a thread, the daemon opens a pidfd to recognize it.
OFTEN = 40


def lock_often(path):
    """Takes many locks, and keeps the first and the last one."""
    t.acquire(path + "-first")
    for _ in range(OFTEN):
        os.close(t.acquire(path))
    t.acquire(path + "-last")
    return True


def lock_as_number(path):
    return threading.get_native_id() == NUMBER and lock_often(path)


def offer_number():
    """The next thread or process gets NUMBER, unless the kernel has not freed it yet."""
    t.put("/proc/sys/kernel/ns_last_pid", str(NUMBER - 1))


def lock_in_thread(agent, path):
    """A thread with NUMBER takes locks for the agent, and ends."""
    def attempt():
        offer_number()
        return agent.in_thread("lock_as_number", [path])
    if not t.comes_true(attempt):
        raise TimeoutError("no thread gets the number")


def agent_with_number():
    def attempt():
        offer_number()
        agent = t.Agent()
        return agent if agent.pid == NUMBER else agent.kill()
    return t.wait_until(attempt)


def test():
    t.AGENT_CALLS.update(lock_often=lock_often, lock_as_number=lock_as_number)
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
    agent_with_number().lock_often(node.unlimited("d"))
    t.same(holders(), held_by(a=a.pid, c=c.pid, d=NUMBER),
           "a thread id that becomes a pid is attributed to that process")


t.main(test)
