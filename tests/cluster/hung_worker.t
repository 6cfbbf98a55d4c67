#!/usr/bin/python3 -B
"""The supervisor distinguishes a worker that hangs from one that is only slow or idle. The test makes workers hang with
SIGSTOP, and with preloaded libraries."""

import os
import re
import signal
import time

import cluster_test as c
import supervised_test as s
from cluster_test import t

TTL_S = 8 * t.SLOW
LEASE_S = TTL_S / 1.05


def hold(node):
    agent = node.agent()
    fd = agent.acquire(node.unlimited("held-%d" % node.number))
    agent.on_loss(fd, signal.SIGUSR1)
    token = agent.token_of(fd)
    return lambda: c.token_or_errno(agent, fd) == token and not agent.signals_seen()


def is_replaced(node):
    return t.comes_true(lambda: s.worker_starts(node) > 1, 20)


def hung_workers():
    """The supervisor replaces a hung worker before any lock is lost, and leaves healthy workers alone."""
    cluster = s.cluster("--ttl", str(TTL_S), environment=lambda _: t.preload("spin"))
    leader, (spinning, idle) = cluster.leader(), cluster.followers()
    leader.make_unlimited()
    empty, frozen = s.SingleNode("--ttl", str(TTL_S)).start(), s.SingleNode("--ttl", str(TTL_S)).start()
    holds = {node: hold(node) for node in cluster}

    frozen_pids = sorted(frozen.processes())
    for pid in frozen_pids:
        s.send(frozen, pid, signal.SIGSTOP)
    s.send(empty, empty.worker(), signal.SIGSTOP)
    df = empty.agent().begin("shell", "df " + empty.mount)
    s.send(leader, leader.worker(), signal.SIGSTOP)
    t.ok(is_replaced(leader) and holds[leader](), "the stopped worker of a leader is replaced, and its lock is held")
    t.ok(is_replaced(empty) and df.finish().returncode == 0,
         "a stopped worker without locks is replaced, and df returns")

    cluster.wait_ready()  # the time without a leader has used up a part of each lease
    s.send(spinning, spinning.worker(), signal.SIGURG)
    t.ok(is_replaced(spinning) and holds[spinning](), "a worker in an endless loop is replaced, and its lock is held")
    waited = re.search(r"has hung for ([\d.]+) s", spinning.log())
    t.ok(waited and float(waited[1]) > min(LEASE_S / 2, 10) - 0.1, "a busy worker is given half of the lease")

    for pid in frozen_pids:
        s.send(frozen, pid, signal.SIGCONT)
        time.sleep(0.3)  # let the supervisor run first, while the worker still looks hung
    t.ok(frozen.shared_agent().shell("df " + frozen.mount).returncode == 0 and s.worker_starts(frozen) == 1,
         "a worker that was stopped together with its supervisor is not killed")
    t.ok(s.worker_starts(idle) == 1 and holds[idle](), "an idle worker is not killed")


def slow_entry():
    """After a worker was killed for hanging on a log entry, the next one gets more time to apply it (rule C28)."""
    slow_while = t.base() + "/slow"
    cluster = s.cluster("--ttl", "5", environment=lambda number: {
        **t.preload("slow_name"), "SLOW_NAME": "slow-%d" % number, "SLOW_WHILE": slow_while})
    leader, node = cluster.leader(), cluster.followers()[0]
    name = "slow-%d" % node.number
    leader.shared_agent().shell("touch " + leader.path(name))
    open(slow_while, "x").close()
    leader.shared_agent().shell("mv %s %s" % (leader.path(name), leader.path("moved")))

    t.wait_until(lambda: "is slow to apply" in node.log() or node.log().count("has hung") > 1, 60)
    os.unlink(slow_while)
    t.same(node.log().count("has hung"), 1, "one worker is killed at the entry, and the next one is not")
    t.ok(t.wait_until(lambda: node.shared_agent().shell("test -e " + node.path("moved")).returncode == 0, 60),
         "the node applies the entry, and serves again")


def test():
    t.separately(hung_workers, slow_entry)


t.main(test)
