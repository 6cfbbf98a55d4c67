#!/usr/bin/python3 -B
"""Tests which holders the supervisor signals while no worker is serving, and when it gives up the mount."""

import glob
import os
import shutil
import signal
import time

import cluster_test as c
import supervised_test as s
from cluster_test import t

USER = 4242

SHORT_S = 5 * t.SLOW


def holder(node, name, asks_as, then):
    """Starts a holder that requests the loss signal with the setresuid(2) IDs `asks_as`, and then changes to `then`."""
    agent = node.agent()
    fd = agent.acquire(node.unlimited(name))
    agent.setresuid(*asks_as)
    agent.on_loss(fd, signal.SIGUSR1)
    agent.setresuid(*then)
    return agent


def check(node, sender, lose):
    names = [sender + str(number) for number in range(3)]
    # The first holder becomes root, as if it ran su. The signals are sent in this order.
    became_root = holder(node, names[0], (USER, USER, 0), (0, 0, 0))
    user = holder(node, names[1], (USER, USER, USER), (USER, USER, USER))
    root = holder(node, names[2], (0, USER, 0), (0, 0, 0))
    lose(names)
    t.ok(t.comes_true(user.signals_seen), "the %s signals an ordinary user's process" % sender)
    t.ok(t.comes_true(root.signals_seen), "the %s signals root's process that asked under another effective user" % sender)
    t.ok(t.comes_true(lambda: "process %d gets no signal" % became_root.getpid() in node.log(), 5) and
         not became_root.signals_seen(), "the %s does not signal a process that has become root, and says so" % sender)


def signal_rights():
    """The worker and the supervisor send the loss signal only if the user who requested it could send it too."""
    node = s.SingleNode(environment=s.stallable("rights")).start().make_unlimited()

    def force(names):
        for name in names:
            node.shared_agent().force(node.unlimited(name))

    def kill_workers(_):
        kill = s.stall(node)
        for _ in range(3):
            kill()
    check(node, "worker", force)
    check(node, "supervisor", kill_workers)
    node.die()


def environment(name):
    return dict(s.stallable(name, "die_at"), LOCKFS_TEST_POINTS="%s/%s.points" % (t.base(), name))


def hold(node, *names):
    agent = node.agent()
    fd = agent.acquire(node.path(*names))
    agent.on_loss(fd, signal.SIGUSR1)
    return agent, fd


def make_short_lock(node, name):
    node.shared_agent().mkdir(node.path(name))
    node.put("%ds\n" % SHORT_S, name, ".ttl")


def stopped_worker(node):
    make_short_lock(node, "short")
    (long, long_fd), (short, short_fd) = hold(node, t.UNLIMITED, "long"), hold(node, "short", "a")
    s.stall(node)
    s.send(node, node.worker(), signal.SIGSTOP)
    t.ok(t.comes_true(short.signals_seen), "a holder gets its signal while no worker makes a step")
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    t.fails("ESTALE", "the next worker's answer to a holder that the supervisor has signalled",
            short.token_of, short_fd)
    t.same(len(short.signals_seen()), 1, "the next worker does not repeat the supervisor's signal")
    t.ok(isinstance(c.token_or_errno(long, long_fd), int) and not long.signals_seen(), "a claim with a longer lease is still held")


def death_before_the_signal(node, other):
    agent, fd = hold(node, t.UNLIMITED, "forced")
    flag, worker = node.environment["LOCKFS_TEST_FLAG"], str(node.worker())
    kill = s.stall(node)
    agent.poll_loss(fd, 100)  # the worker will die when it wakes this poller, just before it would send the signal
    t.put(node.environment["LOCKFS_TEST_POINTS"], "x", t.PLAIN)
    other.agent().begin("force", other.unlimited("forced"))
    t.wait_until(lambda: t.cat(flag) not in ("", worker))
    kill()
    kill()
    t.ok(t.comes_true(agent.signals_seen), "a signal that the worker was about to send comes from the supervisor")


def new_key(node, other):
    agent = node.agent()
    fd = agent.open(node.path(".lockfs", "members"), os.O_RDWR)
    worker = other.worker()
    s.send(other, worker, signal.SIGSTOP)  # the key change will wait for this node's confirmation
    agent.write(fd, b"rekey\n")
    s.crash(node)
    s.send(other, worker, signal.SIGCONT)
    t.ok(isinstance(t.outcome(agent.read, fd, 1000), bytes),
         "a process that waits for a new key gets an answer after a crash")


def successor_without_supervisor(cluster, node):
    """The supervisor dies while a new worker waits for entries that the old one had applied but not stored, as can
    happen on a leader. The node is cut off, so they never arrive."""
    node.put("ttl %d\n" % SHORT_S, ".lockfs", "settings")
    logs = {path: node.data + "." + os.path.basename(path) for path in glob.glob(node.data + "/log-*")}
    for path, copy in logs.items():
        shutil.copyfile(path, copy)
    agent, fd = hold(node, t.UNLIMITED, "orphan")
    lease_end = time.monotonic() + agent.lease_of(fd) / 1000
    t.wait_until(lambda: time.monotonic() + agent.lease_of(fd) / 1000 > lease_end + 0.1)  # renewed under the new TTL
    s.stall(node)()
    cluster.isolate(node)
    for path, copy in logs.items():
        shutil.copyfile(copy, path)
    node.process.kill()
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    t.ok(t.comes_true(agent.signals_seen),
         "the supervisor dies while a successor waits: the holder gets its signal")
    t.fails(("ENOTCONN", "ECONNABORTED"), "the holder's call after the supervisor has died", agent.token_of, fd)
    node.die()


def crash_loop():
    """Crashes workers until the supervisor gives up. Reading one holder's /proc/PID/stat hangs meanwhile, as it does on
    some kernels if the process is in an execve(2) that waits for this mount."""
    flag = t.base() + "/stalled-stat.flag"
    node = s.SingleNode(environment=dict(t.preload("stall_open"), LOCKFS_TEST_FLAG=flag)).start().make_unlimited()
    stalled, _ = hold(node, t.UNLIMITED, "stalled")
    agent, fd = hold(node, t.UNLIMITED, "held")
    t.put(flag, "/proc/%d/stat" % stalled.pid, t.PLAIN)
    while s.worker_starts(node) < 60 and node.is_alive():
        before = s.worker_starts(node)
        for _ in range(2):  # after the second reply, the supervisor is sure to know of the first
            agent.token_of(fd)
        s.send(node, node.worker(), signal.SIGALRM)  # like a failed assertion, without a core dump
        t.wait_until(lambda: s.worker_starts(node) > before or not node.is_alive())
    t.ok(not node.is_alive() and s.worker_starts(node) >= 20 and t.comes_true(agent.signals_seen),
         "workers that answer and then crash are not started for ever")
    t.ok(t.comes_true(stalled.signals_seen), "a holder whose /proc/PID/stat hangs gets its signal")


def wrong_options_and_no_worker():
    """Restarts the daemon with a bad option. A suspended supervisor stands in for systemd's file descriptor store."""
    node = s.SingleNode().start().make_unlimited()
    agent, fd = hold(node, t.UNLIMITED, "held")
    supervisor = min(node.processes())
    files = "/proc/%d/fd/" % node.process.pid
    record = next(name for name in os.listdir(files) if "supervision" in t.outcome(os.readlink, files + name))
    start = "LISTEN_PID=$$ LISTEN_FDNAMES=record exec %s --nonsense 3<>/proc/%d/fd/%s" % (t.LOCKFSD, supervisor, record)
    t.suspend(node.process.pid)
    node.shared_agent().shell(start)
    t.ok(agent.token_of(fd), "a restart with wrong options ends no lock while the worker lives")
    s.send(node, node.worker(), signal.SIGKILL)
    t.ok(t.comes_true(lambda: node.shared_agent().shell(start) and agent.signals_seen()),
         "a restart with wrong options and no worker signals the holder")
    t.same(node.is_up(), False, "a restart with wrong options and no worker gives the mount up")
    node.die()


def deadlines():
    """The supervisor signals the holders that no worker signals, and gives the mount up only when it must."""
    wrong_options_and_no_worker()
    crash_loop()
    cluster = s.cluster("--ttl", "120s", environment=environment)
    one, two, three = cluster
    one.make_unlimited()
    stopped_worker(two)
    death_before_the_signal(two, one)
    new_key(one, three)
    successor_without_supervisor(cluster, three)
    one.die()  # or its pending force() call would wait for the whole TTL


def test():
    t.separately(signal_rights, deadlines)


t.main(test)
