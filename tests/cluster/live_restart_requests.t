#!/usr/bin/python3 -B
"""Each request takes effect exactly once and gets a reply, wherever the worker dies. A preloaded library kills the
worker at each point in turn. Waiting calls complete under the new worker. If that cannot take over, it logs why (rule
C18)."""

import fcntl
import os
import re
import select
import signal

import cluster_test as c
import supervised_test as s
from cluster_test import t

# The offset of a word in the first checkpoint image that the worker never writes.
UNUSED_WORD = (1 << 34) + 17300


def work(lock):
    """Makes calls that would fail, or give a different result, if any took effect twice or not at all."""
    os.mkdir(lock)
    fd = os.open(lock + "/a", os.O_CREAT | os.O_EXCL | os.O_RDWR | os.O_APPEND)
    os.write(fd, b"once")
    text, first = os.pread(fd, 100, 0), t.token_of(fd)
    os.close(fd)
    fd = t.plain(lock + "/b")
    fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    grants = t.token_of(fd) - first
    os.close(fd)
    os.rmdir(lock)
    return text, grants


t.AGENT_CALLS.update(work=work)


def every_point():
    points = t.base() + "/points"
    node = s.SingleNode("--op-timeout", "60s", environment=dict(t.preload("die_at"), LOCKFS_TEST_POINTS=points)).start()
    node.make_unlimited()
    agent = node.agent()
    held = agent.acquire(node.unlimited("held"))
    token = agent.token_of(held)
    results = []
    while not results or os.path.getsize(points) == 0:
        t.put(points, "x" * (len(results) + 1), t.PLAIN | os.O_TRUNC)
        results.append(t.outcome(agent.work, node.path("lock")))
        if os.path.getsize(points) == 0:
            agent.write(held, b"x")  # a reply resets the supervisor's count of failed workers
    os.unlink(points)
    t.ok(s.worker_starts(node) > 40, "workers have died at %d points" % (len(results) - 1))
    t.same(set(results), {(b"once", 1)}, "each call takes effect once, wherever its worker dies")

    agent.write(held, b"x")
    t.fails("EIO", "a request that crashes two workers fails", agent.stat, node.path("poison"))
    t.ok(node.wait_for_log("two workers crashed on the same request"), "the log says that two workers have died of one request")
    t.same(agent.token_of(held), token, "a claim outlives the deaths of workers at all points")


def is_in(agent, function):
    return t.wait_until(lambda: function in t.cat("/proc/%d/wchan" % agent.outer_pid))


def together(node, calls, points=None, count=0):
    """Makes the calls while the worker is suspended, so that it reads them as one group, and returns their results.
    With `points`, the worker dies at crash point number `count`."""
    worker = node.worker()
    s.send(node, worker, signal.SIGSTOP)
    for agent, *call in calls:
        agent.begin(*call)
        t.wait_until(lambda: re.search("fuse|request", t.cat("/proc/%d/wchan" % agent.outer_pid)))
    if points:
        t.put(points, "x" * count, t.PLAIN | os.O_TRUNC)
    s.send(node, worker, signal.SIGCONT)
    return [t.outcome(agent.finish) for agent, *_ in calls]


def groups():
    points = t.base() + "/group_points"
    node = s.SingleNode("--op-timeout", "60s", "--ttl", "600s",
                        environment=dict(t.preload("die_at"), LOCKFS_TEST_POINTS=points)).start()
    node.make_unlimited()
    agents = [node.agent() for _ in range(4)]
    flags = os.O_CREAT | os.O_EXCL | os.O_RDWR | os.O_APPEND
    fds = [agent.open(node.unlimited("held-%d" % i), flags) for i, agent in enumerate(agents)]
    appends = [(agent, "write", fd, b"x") for agent, fd in zip(agents, fds)]
    rounds = []
    while not rounds or os.path.getsize(points) == 0:
        if rounds:
            agents[0].token_of(fds[0])  # wait until the next worker replies
        rounds.append(together(node, appends, points, len(rounds) + 1))
    os.unlink(points)
    t.ok(s.worker_starts(node) > 3 * len(agents), "workers have died at %d points of a group" % (len(rounds) - 1))
    t.same({result for results in rounds for result in results}, {1}, "each call of a group gets its answer")
    t.same({len(node.cat(t.UNLIMITED, "held-%d" % i)) for i in range(len(agents))}, {len(rounds)},
           "each call of a group takes effect once")

    appends[2] = (agents[2], "write", fds[2], b"poison")
    t.same(together(node, appends), [1, 1, "EIO", 1], "of a group, only the request that makes workers die fails")


def what_callers_wait_for():
    node = s.SingleNode(*t.unfenced("a holder learns of its loss from poll(2)")).start().make_unlimited()
    holder, interrupted, killed, patient, reader = (node.agent() for _ in range(5))
    holder.mkdir(node.path("lock"))
    fd = holder.acquire(node.path("lock", "held"))
    for waiter in (interrupted, killed, patient):
        waiter.begin("flock_file", node.path("lock", "waits"), t.EXCLUSIVE)
    t.wait_until(lambda: len(node.rows("lock", "waiters")) == 3)
    signalled = reader.acquire(node.unlimited("signalled"))
    reader.on_loss(signalled, signal.SIGUSR1)
    holder.begin("poll_loss", fd, -1)
    is_in(holder, "poll")
    history = node.cat(".lockfs", "events")
    events, backup = (reader.open(node.path(".lockfs", name), os.O_RDONLY) for name in ("events", "backup"))
    begun = reader.read(events, 10)
    reader.read(backup, 10)

    t.ok(s.crash(node) and node.state() and s.crash(node), "two workers in a row are killed and replaced")
    t.ok((begun + reader.read(events, 65536)).decode().startswith(history),
         "a reader of `events` goes on at its place after a live restart")
    t.fails("ESTALE", "a backup that might miss locks fails", reader.read, backup, 10)
    interrupted.signal(signal.SIGINT)
    t.fails("EINTR", "a signal interrupts a wait", interrupted.finish)
    killed.kill()
    t.ok(t.comes_true(lambda: len(node.rows("lock", "waiters")) == 1), "a killed waiter leaves the queue")
    node.shared_agent().force(node.path("lock", "held"))
    t.same(holder.finish(), select.POLLERR | select.POLLHUP, "a poll(2) from before is woken by a loss")
    t.ok(patient.token_of(patient.finish()), "a waiter from before the live restarts gets the lock")
    t.same(reader.signals_seen(), [], "a live restart sends no signal of a loss")
    node.shared_agent().force(node.unlimited("signalled"))
    t.ok(t.comes_true(reader.signals_seen), "a signal that was asked for before a live restart comes with the loss")
    s.crash(node)
    t.fails("ESTALE", "the ioctl for the token of a lost claim after a live restart", holder.token_of, fd)


def open_shared(node):
    files = "/proc/%d/root/proc/%d/fd/" % (node.init.outer_pid, node.worker())
    name = next(name for name in os.listdir(files) if "lockfs-shared" in t.outcome(os.readlink, files + name))
    return open(files + name, "r+b")


def spoil(node, offset):
    with open_shared(node) as file:
        file.seek(offset)
        file.write(b"\xee")


def starts_over(node, agent, why):
    t.ok(s.crash(node) and node.wait_for_log(why), "the next worker starts over, and the log says: " + why)
    t.ok(agent.is_killed(), "the holder is killed when the next worker starts over")
    t.ok(node.agent().acquire(node.unlimited("held")), "locks are granted after the worker has started over")


def cannot_take_over():
    node = s.SingleNode().start().make_unlimited()
    agent = node.agent()
    agent.acquire(node.unlimited("other"))
    spoil(node, UNUSED_WORD)
    starts_over(node, agent, "is damaged")

    agent = node.agent()
    fd = agent.acquire(node.unlimited("other"))
    spoil(node, 0)
    t.ok(s.reload(node) != 0 and agent.token_of(fd), "a build that cannot read the state is not started")
    starts_over(node, agent, "this version cannot read")

    node = s.SingleNode(environment=dict(t.preload("die_at"), LOCKFS_TEST_ACCEPTS_TWICE="1")).start()
    node.make_unlimited()
    agent = node.agent()
    agent.acquire(node.unlimited("other"))
    starts_over(node, agent, "this kernel does not refuse a repeated reply")


def shared_file_in_use():
    node = s.SingleNode(environment=s.stallable("in_use")).start().make_unlimited()
    agent = node.agent()
    agent.acquire(node.unlimited("held"))
    with open_shared(node) as file:
        s.stall(node)()
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.unlink(node.environment["LOCKFS_TEST_FLAG"])
        t.ok(agent.is_killed(), "no worker takes over while another process has locked the shared file, so the holder is killed")
    t.ok(node.wait_for_log("the previous worker is still running") and t.comes_true(lambda: s.worker_starts(node) == 2),
         "a worker starts over if the shared file stays locked")


def without_majority():
    cluster = c.Cluster("--ttl", "120s", always=("--op-timeout", "2s"))
    node = cluster.start().followers()[0]
    agent = node.agent()
    t.eventually(node.make_unlimited)
    fd, _ = c.acquires_within(agent, node.unlimited("held"), 60)
    token = agent.token_of(fd)
    cluster.isolate(node)
    node.state()
    left = agent.lease_of(fd)
    t.ok(s.crash(node) and node.state(), "a worker takes over without a quorum, and `.lockfs` can be read")
    t.ok(agent.token_of(fd) == token and agent.lease_of(fd) < left,
         "a claim outlasts a live restart without a quorum, and its lease runs on")
    agent.close(fd)
    s.crash(node)
    cluster.heal()
    other = cluster.others(node)[0]
    fd, _ = c.acquires_within(other.agent(), other.unlimited("held"), 60)
    t.ok(isinstance(fd, int), "a release that the last worker could not send reaches the cluster")


def test():
    for part in (every_point, groups, what_callers_wait_for, cannot_take_over, shared_file_in_use,
                 without_majority):
        t.note(part.__name__)
        part()


t.main(test)
