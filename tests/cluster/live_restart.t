#!/usr/bin/python3 -B
"""Tests live restarts under load: 1,000 held locks, 200 waiters and 50 contended locks. The worker is killed at
random moments, reloaded and asked to exit, on a single node, a follower and the leader. No claim may be lost, no
queue reordered, and no call may fail. blackbox.t checks the history of such a run.

KILLS=n kills the worker n times in each role, and restarts n/50 times in each of the other ways.
"""

import fcntl
import os
import random
import resource
import signal
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import cluster_test as c
import supervised_test as s
from cluster_test import t

HELD, QUEUES, QUEUE_LENGTH, CONTENDED, CONTENDERS = 1000, 20, 10, 50, 4
KILLS = int(os.environ.get("KILLS") or 5)


def take(directory, name, number):
    """Takes a lock by flock, O_EXCL or fcntl, depending on `number`, and asks for SIGUSR1 if it is lost."""
    path = os.path.join(directory, name)
    if number % 3 == 0:
        fd = t.flock_file(path, t.EXCLUSIVE)
    elif number % 3 == 1:
        fd = t.acquire(os.path.join(directory, t.UNLIMITED, name))
    else:
        fd = t.plain(path)
        fcntl.fcntl(fd, fcntl.F_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, number, 10, 0))
    t.on_loss(fd, signal.SIGUSR1)
    return fd


class Programs:
    """The load: holders, waiters and contenders, which all run as threads of one agent."""

    def begin(self, mount):
        resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
        self.mount = mount
        self.stops = False
        self.cycles = 0
        self.insides = [threading.Lock() for _ in range(CONTENDED)]
        self.pool = ThreadPoolExecutor(QUEUES * QUEUE_LENGTH + CONTENDERS)
        held = [take(mount, "held%d" % number, number) for number in range(HELD - QUEUES)]
        self.queues = []
        for number in range(QUEUES):
            lock = "%s/queue%d" % (mount, number)
            os.mkdir(lock)
            held.append(take(lock, "first", 0))
            self.queues.append([self.enqueue(lock, place) for place in range(QUEUE_LENGTH)])
        self.tokens = {fd: t.token_of(fd) for fd in held}
        self.contenders = [self.pool.submit(self.contend) for _ in range(CONTENDERS)]

    def enqueue(self, lock, place):
        def wait():
            fd = t.flock_file("%s/waiter%d" % (lock, place), t.EXCLUSIVE)
            token = t.token_of(fd)
            os.close(fd)
            return token
        waiter = self.pool.submit(wait)
        t.wait_until(lambda: len(t.rows(lock + "/waiters")) > place)
        return waiter

    def contend(self):
        while not self.stops:
            number = random.randrange(CONTENDED)
            fd = t.flock_file("%s/contended%d" % (self.mount, number), t.EXCLUSIVE)
            assert self.insides[number].acquire(blocking=False), "two holders"
            t.token_of(fd)
            self.insides[number].release()
            os.close(fd)
            self.cycles += 1

    def changed(self):
        """How many claims are lost or have another token, and how many waits have ended."""
        return (sum(t.outcome(t.token_of, fd) != token for fd, token in self.tokens.items()),
                sum(waiter.done() for queue in self.queues for waiter in queue))

    def end(self):
        """Ends the load. Returns the contenders' cycle count and each queue's tokens, or raises a thread's
        exception."""
        self.stops = True
        for contender in self.contenders:
            contender.result()
        for fd in self.tokens:
            os.close(fd)
        return self.cycles, [[waiter.result() for waiter in queue] for queue in self.queues]


programs = Programs()
t.AGENT_CALLS.update(begin_programs=programs.begin, changed=programs.changed, end_programs=programs.end)


def leave(node):
    before = s.worker_starts(node)
    s.send(node, node.worker(), signal.SIGUSR1)
    return t.comes_true(lambda: s.worker_starts(node) > before)


def restarts(node, agent, role, take_role):
    ways = {"kill -9": (s.crash, KILLS), "reload": (lambda node: s.reload(node) == 0, KILLS // 50 or 1),
            "leaving": (leave, KILLS // 50 or 1)}
    for name, (restart, count) in ways.items():
        for _ in range(count):
            take_role()
            node.state()  # a reply resets the supervisor's count of failed workers
            time.sleep(random.random() / 20)  # restart at a random moment
            if not restart(node):
                raise RuntimeError("no worker follows after " + name)
        t.same(agent.changed(), (0, 0), "%s, %d times %s: no claim is lost and no wait ends" % (role, count, name))


def upgrade(node, agent):
    s.install(node, s.LOCKFSD_AHEAD)
    t.same((s.reload(node), agent.changed()), (0, (0, 0)), "a build with another layout takes over")
    t.ok(s.crash(node) and agent.changed() == (0, 0), "a build with another layout survives its own crash")
    s.install(node, t.LOCKFSD)
    t.same((s.reload(node), agent.changed()), (t.EXIT_REFUSED, (0, 0)), "a reload back to the older layout is refused")
    t.ok(t.comes_true(lambda: "cannot read the state of the worker" in node.log()),
         "the log says that the older build cannot read the state")


def under_load(node, roles, then=lambda node, agent: None):
    agent = node.make_unlimited().agent()
    agent.begin("begin_programs", node.mount).finish(120)
    for role, take_role in roles.items():
        restarts(node, agent, role, take_role)
    then(node, agent)
    t.same(agent.signals_seen(), [], "nobody was told of a loss")
    cycles, queues = agent.end_programs()
    t.ok(cycles > 0, "%d grants during the live restarts, without an error or a second holder" % cycles)
    t.same(queues, [sorted(queue) for queue in queues], "the waiters are granted in their order")
    t.ok(t.comes_true(lambda: node.state()["claims"] == "0"), "no claim is left over")


def test():
    random.seed(c.seed())
    under_load(s.SingleNode().start(), {"alone": lambda: None})

    cluster = s.cluster("--ttl", "60s", "--election-ms", str(200 * t.SLOW), "--heartbeat-ms", "40")
    node, other, _ = cluster.nodes

    def lead(leader):
        command = "%s/lockfs member --mount %s lead %s" % (t.BUILD, other.mount, leader.name)
        if not t.comes_true(lambda: leader.state()["role"] == "leader" or
                            other.shared_agent().shell(command).returncode == 0, 60):
            raise RuntimeError(leader.name + " does not become the leader")
    under_load(node, {"follower": lambda: lead(other), "leader": lambda: lead(node)}, upgrade)
    c.check_equal(cluster)


t.main(test, limit_s=240 + 5 * KILLS)
