#!/usr/bin/python3 -B
"""Tests what keeps working while disks hang, and what the nodes report. Preloaded libraries block the syncs."""

import glob
import os
import signal
import time
from pathlib import Path

import cluster_test as c
import fenced_test as f
import lockfs_test as t
import supervised_test as s


def slow_flag(number):
    return os.path.join(t.base(), "slow-%d" % number)


def known(node):
    """Returns the contents of the node's file `cluster`."""
    with open(node.data + "/cluster", "rb") as file:
        return file.read()


def slow_files():
    """The leader keeps serving while its fsync hangs, even if another node restarts or the TTL changes."""
    cluster = c.Cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("block_fsync"), LOCKFS_TEST_FLAG=slow_flag(number))).start()
    leader = cluster.leader().make_unlimited()
    other, third = cluster.others(leader)
    agent = leader.agent()
    fd = agent.acquire(leader.unlimited("held"))
    c.touch(slow_flag(leader.number))
    other.stop()
    other.start()
    cluster.wait_ready(other)
    t.ok(True, "another node restarts and serves while the leader's fsync hangs")
    leader.put("ttl 7\n", ".lockfs", "settings")
    t.ok(t.comes_true(lambda: "ttl 7" in third.cat(".lockfs", "settings")),
         "the TTL can be changed while the leader's fsync hangs")
    t.ok(isinstance(c.try_acquire(agent, leader.unlimited("x")), int), "the leader grants locks while its fsync hangs")
    t.ok(isinstance(c.token_or_errno(agent, fd), int), "the leader keeps its claim while its fsync hangs")
    t.same(cluster.leader().number, leader.number, "the leader stays the leader while its fsync hangs")
    before = known(leader)
    os.unlink(slow_flag(leader.number))
    t.ok(t.comes_true(lambda: known(leader) != before), "the leader writes its file `cluster` when fsync works again")
    agent.kill()


def hang_flag(number):
    return os.path.join(t.base(), "hangs-%d" % number)


def hung_log():
    """
    A voter tells the others that its disk hangs, and that it works again, whether or not anybody reads its metrics.
    """
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2"), environment=lambda number: dict(
        t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=hang_flag(number))).start()
    leader = cluster.leader()
    watched, unwatched = cluster.others(leader)

    def is_listed(node, state):
        return t.comes_true(lambda: leader.members()[node.name][2] == state, 10 * t.SLOW)

    for node in (watched, unwatched):
        c.touch(hang_flag(node.number))
    c.try_acquire(leader.agent(), leader.path("x"))
    t.ok(is_listed(unwatched, "disk-hangs"), "a disk that hangs is reported without a reading of the metrics")
    t.wait_until(lambda: "\nlockfs_serving 0\n" in watched.cat(".lockfs", "metrics"))
    t.ok(is_listed(watched, "disk-hangs") and t.comes_true(lambda: leader.state()["state"] == "stalled"),
         "the leader says stalled while the disks of both followers hang")
    for node in (watched, unwatched):
        os.unlink(hang_flag(node.number))
    t.ok(is_listed(watched, "up"), "a disk whose metrics were last read while it hung is reported to work again")
    t.ok(t.comes_true(lambda: leader.state()["state"] == "serving"), "the leader says serving when the disks work again")


def hung_holder():
    """A follower keeps its lock while its log hangs, also if it is reloaded meanwhile."""
    cluster = s.cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=hang_flag(number)))
    leader = cluster.leader().make_unlimited()
    node = cluster.others(leader)[0]
    holder, other = node.agent(), leader.agent()
    fd = holder.acquire(node.unlimited("held"))
    before = s.worker_starts(node)
    c.touch(hang_flag(node.number))
    s.send(node, node.worker(), signal.SIGUSR2)
    # Wait for longer than a TTL, and longer than a worker normally has to exit in a reload.
    work_for(other, leader, 1.5 * c.TTL_S)
    t.ok(isinstance(c.token_or_errno(holder, fd), int), "a follower keeps its lock while its log hangs")
    os.unlink(hang_flag(node.number))
    t.ok(t.comes_true(lambda: s.worker_starts(node) > before), "a reload completes when the disk works again")
    t.ok(isinstance(c.token_or_errno(holder, fd), int), "the lock outlasts that reload")


def work_for(agent, node, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        agent.close(agent.acquire(node.unlimited("busy%f" % time.monotonic())))
        time.sleep(0.05)


def restart_in_outage():
    """The worker dies while its state is ahead of its log, and its successor finds no leader for a long time."""
    cluster = s.cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=hang_flag(number)))
    leader = cluster.leader().make_unlimited()
    node = cluster.others(leader)[0]
    job = f.Job(node, "held")
    c.touch(hang_flag(node.number))
    work_for(leader.agent(), leader, 1)
    node.cat("holders")
    cluster.isolate(node)
    s.send(node, node.worker(), signal.SIGKILL)
    os.unlink(hang_flag(node.number))
    t.ok(f.reach_state("paused", job), "a holder is paused while the successor of its worker waits for a leader")
    time.sleep(32)  # a successor that makes no progress is given up after 30 s
    t.same((job.state(), s.worker_starts(node)), ("paused", 1), "the paused holder is not killed by a timer")
    cluster.heal()
    t.ok(f.reach_state("runs", job), "the paused holder resumes when the successor has caught up")


def reload_without_syncs():
    """Every sync of the new worker hangs."""
    cluster = s.cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("block_new_syncs"), LOCKFS_TEST_FLAG=hang_flag(number)))
    leader = cluster.leader().make_unlimited()
    for role, node in (("follower", cluster.others(leader)[0]), ("leader", leader)):
        holder = node.agent()
        fd = holder.acquire(node.unlimited(role))
        t.put(hang_flag(node.number), str(node.worker()), t.PLAIN)
        t.same(s.reload(node), 0, "the reload of a %s waits for no sync of its new processes" % role)
        t.ok(isinstance(holder.acquire(node.unlimited(role + "2")), int) and isinstance(c.token_or_errno(holder, fd), int),
             "the %s keeps its lock and grants another one" % role)
        os.unlink(hang_flag(node.number))


def waits_for_disk(node, event, label):
    """Checks that `event` happens only after the node's flag is removed."""
    was_early = t.comes_true(event, 1.5)
    os.unlink(hang_flag(node.number))
    t.ok(not was_early and t.comes_true(event), label)


def lone_node(*options):
    return s.SingleNode(*options, environment=dict(t.preload("block_fsync"), LOCKFS_TEST_FLAG=hang_flag(1))).start()


def replace_worker(node, number):
    """Sends a signal to the worker. Returns a function that says whether the next one serves."""
    before = s.worker_starts(node)
    s.send(node, node.worker(), number)
    return lambda: s.worker_starts(node) > before


def unsynced_names():
    """A worker relies on the names in its data directory only if it has synced them, or the previous worker has."""
    node = lone_node()
    c.touch(hang_flag(1))
    waits_for_disk(node, replace_worker(node, signal.SIGKILL), "the worker after a crash syncs before it serves")

    c.touch(hang_flag(1))
    node.put("ttl 17\n", ".lockfs", "settings")
    waits_for_disk(node, replace_worker(node, signal.SIGUSR2), "a reload waits until the file `cluster` is durable")

    t.wait_until(lambda: t.outcome(os.mkdir, node.data + "/cluster.new") is None)
    node.put("ttl 18\n", ".lockfs", "settings")
    t.wait_until(lambda: "Is a directory" in node.log())
    c.touch(hang_flag(1))
    waits_for_disk(node, replace_worker(node, signal.SIGUSR2),
                   "the worker after a failed write of the file `cluster` syncs before it serves")


def reload_after_rename(kind, snapshot_log_bytes):
    """The worker has renamed a new file, and hangs in the sync of the directory."""
    def names():
        return glob.glob("%s/%s-*[0-9]" % (node.data, kind))

    def grows():
        agent.shell("head -c 500000 /dev/zero >" + node.path("data"))
        return names() != before

    node = lone_node("--snapshot-log-bytes", str(snapshot_log_bytes))
    agent, before = node.agent(), names()
    # Writes of the file `cluster` now fail at once. If one hung, it would delay the reload too.
    t.wait_until(lambda: t.outcome(os.mkdir, node.data + "/cluster.new") is None)
    c.touch(hang_flag(1))
    t.wait_until(grows, 60 * t.SLOW)
    replace_worker(node, signal.SIGUSR2)
    waits_for_disk(node, lambda: "leaving the mount" in node.log(), "a reload waits until a new %s file is durable" % kind)


def unsynced_snapshot():
    reload_after_rename("snapshot", 1 << 18)


def unsynced_segment():
    reload_after_rename("log", 1 << 30)


def reload_with_backlog():
    """A follower's disk is so slow that further entries arrive during each sync."""
    def commits_until_replaced():
        work_for(agent, leader, 0.1)
        return is_replaced()

    cluster = s.cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("delay_fdatasync"), LOCKFS_TEST_DELAY=slow_flag(number)))
    leader = cluster.leader().make_unlimited()
    node, agent = cluster.others(leader)[0], leader.agent()
    t.put(slow_flag(node.number), "x" * 500, t.PLAIN)
    work_for(agent, leader, 0.2)
    is_replaced = replace_worker(node, signal.SIGUSR2)
    t.ok(t.comes_true(commits_until_replaced), "a reload ends although the log is never idle")
    os.unlink(slow_flag(node.number))


def reload_before_outage():
    """A follower has applied entries that still wait for its disk, and no leader can resend them after the reload."""
    cluster = s.cluster(*c.QUICK, environment=lambda number: dict(
        t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=hang_flag(number)))
    leader = cluster.leader()
    node = cluster.others(leader)[0]
    c.touch(hang_flag(node.number))
    for name in ("first", "second", "queued-lock"):
        leader.shared_agent().mkdir(leader.path(name))
        node.ls(name)
    replace_worker(node, signal.SIGUSR2)
    time.sleep(0.5)  # the worker gets time to give up the entries
    cluster.isolate(node)
    os.unlink(hang_flag(node.number))
    t.ok(t.comes_true(lambda: any(b"queued-lock" in path.read_bytes() for path in Path(node.data).glob("log-*[0-9]"))),
         "a worker writes the entries that it has applied before it leaves")


def test():
    t.separately(restart_in_outage, slow_files, hung_log, hung_holder, reload_without_syncs, unsynced_names,
                 unsynced_snapshot, unsynced_segment, reload_with_backlog, reload_before_outage)


t.main(test)
