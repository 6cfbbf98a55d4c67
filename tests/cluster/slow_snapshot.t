#!/usr/bin/python3 -B
"""A follower keeps replying and keeps its locks while it loads a snapshot. A preloaded library slows its reads."""

import os
import re
import time

import cluster_test as c
import lockfs_test as t

CONTENT = b"c" * 4096
FILES = 400  # so that the snapshot is read in some 25 chunks


def hold(directory, count):
    """Creates `count` claims with 4 KiB of contents each, which last as long as this agent."""
    for i in range(count):
        os.pwrite(t.acquire("%s/%d" % (directory, i)), CONTENT, 0)


def write_until_cut(path, data, last):
    """Writes to a claim until compaction has removed all log files up to `last` from the directory `data`."""
    fd = t.acquire(path)
    while min(name for name in os.listdir(data) if name.startswith("log-")) <= last:
        for _ in range(100):
            os.pwrite(fd, CONTENT, 0)
    os.close(fd)


def watch(fd, index):
    """Polls the status until `index` is applied. Returns the longest wait for a reply, and the total time."""
    times = [time.monotonic()]
    applied = 0
    while applied < index:
        applied = int(re.search(rb"^applied_index (\d+)", os.pread(fd, 4096, 0), re.M)[1])
        times.append(time.monotonic())
    return max(b - a for a, b in zip(times, times[1:])), times[-1] - times[0]


def open_to_read(path):
    return os.open(path, os.O_RDONLY)


t.AGENT_CALLS.update(hold=hold, write_until_cut=write_until_cut, watch=watch,
                     open_to_read=open_to_read)


def test():
    def flag(number):
        return os.path.join(t.base(), "slow-%d" % number)

    cluster = c.Cluster("--ttl", "300", always=("--snapshot-log-bytes", str(256 << 10)),
                        environment=lambda number: dict(t.preload("slow_pread"),
                                                        LOCKFS_TEST_FLAG=flag(number))).start()
    leader = cluster.leader().make_unlimited()
    follower = cluster.followers()[0]
    leader.shared_agent().mkdir(leader.path("many"))
    leader.put("unlimited", "many", ".limit")
    holder, worker, mine = leader.agent(), leader.agent(), follower.agent()
    fd = mine.acquire(follower.unlimited("mine"))
    watcher = follower.agent()
    # Open the file now, because a later lookup would wait for the leader.
    status = watcher.open_to_read(follower.path(".lockfs", "status"))
    holder.hold(leader.path("many"), FILES)
    cluster.isolate(follower)
    worker.write_until_cut(leader.unlimited("busy"), leader.data,
                           max(name for name in os.listdir(follower.data) if name.startswith("log-")))
    index = int(leader.state()["applied_index"])
    c.touch(flag(follower.number))
    watcher.begin("watch", status, index)
    before = len(follower.log())
    cluster.heal()
    longest, whole = watcher.finish(60)
    os.unlink(flag(follower.number))
    t.ok(t.comes_true(lambda: "a snapshot up to entry" in follower.log_since(before)),
         "a follower is sent a snapshot")
    t.ok(longest < whole / 4, "a follower answers while it reads a snapshot: the longest wait took %.2f of %.2f s" %
         (longest, whole))
    t.ok(isinstance(c.token_or_errno(mine, fd), int), "a follower keeps its claim while it reads a snapshot")
    c.check_equal(cluster)
    for agent in (holder, worker, mine, watcher):
        agent.kill()


t.main(test)
