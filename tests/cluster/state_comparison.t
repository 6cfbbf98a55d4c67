#!/usr/bin/python3 -B
"""The test corrupts a follower's lock table through /proc/PID/mem. The members must detect that when they compare their
states. The follower then loads the leader's snapshot, and a claim that is held on it survives (rule C16)."""

import os

import cluster_test as c
import lockfs_test as t

# The first comparison happens a minute into a leader's term, so an election delays it. The election timeout is
# therefore long, and the test allows time for a second term.
PATIENT = ("--ttl", "30", "--election-ms", "3000")
COMPARISON_S = 150
# The table keeps contents in small chunks. These fit into one, so that a search finds them.
RIGHT, WRONG = "as it was put", "as it was hit"
# Larger mappings are a sanitizer's shadow memory, which is too large to be searched.
MAPPING_BYTES = 1 << 30
DIFFERS = "differs from that of the quorum"
SNAPSHOT = "received a snapshot"


def overwrite(pid, old, new):
    """Replaces these bytes in the writable memory of a process, and returns how often."""
    with open("/proc/%d/maps" % pid) as file:
        mappings = [[int(address, 16) for address in line.split()[0].split("-")]
                    for line in file if line.split()[1] == "rw-p"]
    count = 0
    with open("/proc/%d/mem" % pid, "r+b", buffering=0) as memory:
        for start, end in mappings:
            if end - start > MAPPING_BYTES:
                continue
            try:
                data = os.pread(memory.fileno(), end - start, start)
            except OSError:
                continue  # The process has unmapped it meanwhile.
            at = data.find(old)
            while at >= 0:
                os.pwrite(memory.fileno(), new, start + at)
                count += 1
                at = data.find(old, at + len(old))
    return count


def contents(nodes):
    return [t.outcome(node.cat, "job", "mine") for node in nodes]


def differences(node):
    metrics = dict(line.rsplit(" ", 1) for line in node.cat(".lockfs", "metrics").splitlines())
    return int(metrics["lockfs_state_differences_total"])


def accusations(node):
    """Returns the lines of its log which say that some node differs."""
    return [line for line in node.log().splitlines() if DIFFERS in line]


def test():
    cluster = c.Cluster(*PATIENT).start()
    victim = cluster.followers()[0]
    healthy = cluster.others(victim)
    # The digest of a table of this size is taken by a child process.
    for number in range(8):
        victim.init.run("truncate", "-s", "1M", victim.path("files", "large-%d" % number))
    holder = victim.agent()
    holder.mkdir(victim.path("job"))
    fd = holder.acquire(victim.path("job", "mine"))
    token = holder.token_of(fd)
    # Write the text in two halves, so that no log entry contains all of it. overwrite() then hits only the table.
    half = len(RIGHT) // 2
    holder.pwrite(fd, RIGHT[:half].encode(), 0)
    holder.pwrite(fd, RIGHT[half:].encode(), half)
    t.same(contents(cluster), [RIGHT] * 3, "all nodes show what the holder has written")
    t.same([differences(node) for node in cluster], [0] * 3, "no difference is counted yet")

    before = {node: len(node.log()) for node in cluster}
    t.expected_crashes.append("node %s %s" % (victim.name, DIFFERS))
    count = overwrite(victim.worker_pid(), RIGHT.encode(), WRONG.encode())
    t.note("copies of the content that are overwritten in %s: %d" % (victim.name, count))
    if not t.same(contents([victim]), [WRONG], "the damaged follower returns wrong data"):
        return
    t.same(contents(healthy), [RIGHT] * 2, "the healthy nodes return the right data")

    if not t.ok(t.comes_true(lambda: any(accusations(node) for node in cluster), COMPARISON_S),
                "a comparison finds a difference"):
        return
    for node in cluster:
        t.ok(t.comes_true(lambda: "node %s %s" % (victim.name, DIFFERS) in node.log()),
             "the log of %s names the damaged node" % node.name)
        t.ok(differences(node) > 0, "a node that has logged the difference counts it in its metric")
    t.ok(contents([victim]) != [WRONG], "a node that knows of its damage shows it to nobody")
    t.ok(t.comes_true(lambda: SNAPSHOT in victim.log_since(before[victim])),
         "the damaged node gets a snapshot from the leader")
    t.ok(t.comes_true(lambda: "is repaired" in victim.log()), "the damaged node logs that it is repaired")
    t.same(contents(cluster), [RIGHT] * 3, "all nodes return the right data again")

    t.same(c.token_or_errno(holder, fd), token, "the claim is still held, with the same token")
    t.same([[(row.token, row.node) for row in node.rows("job", "holders")] for node in cluster],
           [[(str(token), victim.name)]] * 3, "all nodes list the claim after the repair")
    t.same([c.try_acquire(node.shared_agent(), node.path("job", "other")) for node in cluster], ["EEXIST"] * 3,
           "no node grants the held lock a second time after the repair")
    holder.close(fd)
    fd, _ = c.acquires_within(holder, victim.path("job", "next"), 30)
    t.ok(isinstance(fd, int) and holder.token_of(fd) > token,
         "after the release the repaired node grants the lock, with a higher token")
    c.check_equal(cluster)
    t.same([line for node in cluster for line in accusations(node)
            if "node %s " % victim.name not in line], [], "no log names a healthy node")
    t.same([node.name for node in healthy if SNAPSHOT in node.log_since(before[node])], [],
           "no healthy node has replaced its table")
    holder.kill()


t.main(test, limit_s=300)
