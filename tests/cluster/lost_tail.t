#!/usr/bin/python3 -B
"""Corrupts, erases or rolls back the end of a voter's log, and restarts it. The cluster must recover without forgetting
a grant. Where that is impossible, the nodes that have applied the lost entries must stop and say why."""

import glob
import os
import pathlib
import struct
import time

import cluster_test as c
import virtual_machines as v
import lockfs_test as t

HEADER_BYTES = 4096
LACKS = "the end of the log is damaged or missing"
HAS_AGAIN = "its vote counts as usual again"


def batches(node):
    """Returns the newest log file that has records, and the start and end offset of each batch (see wal_internal.h)."""
    for name in sorted(glob.glob(node.data + "/log-*[0-9]"), reverse=True):
        with open(name, "rb") as file:
            data = file.read()
        found, at = {}, HEADER_BYTES
        while length := struct.unpack_from("<I", data, at + 4)[0]:
            end = at + (32 + length + 7) // 8 * 8
            found.setdefault(struct.unpack_from("<Q", data, at + 16)[0], [at, end])[1] = end
            at = end
        if found:
            return name, list(found.values())
    raise AssertionError("no record in " + node.data)


def flip_bit(node):
    name, found = batches(node)
    with open(name, "r+b") as file:
        at = found[-1][1] - 1
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1]), at)


def lose_writes(node, first=-1):
    name, found = batches(node)
    begin, end = found[first][0], found[-1][1]
    with open(name, "r+b") as file:
        os.pwrite(file.fileno(), bytes(end - begin), begin)


def grant(node, name):
    """Returns a new holder of the lock, and its token."""
    holder = node.agent()
    fd, _ = c.acquires_within(holder, node.unlimited(name), 30)
    return holder, holder.token_of(fd)


def says(node, since, text):
    return t.comes_true(lambda: text in node.log()[since:])


def beside_a_lagging_voter(cluster):
    leader = cluster.leader()
    victim, lagging = cluster.others(leader)
    cluster.isolate(lagging)
    _, first = grant(leader, "job")
    victim.kill()
    cluster.isolate(leader)
    cluster.heal_link(victim, lagging)
    flip_bit(victim)
    for turn in ("first", "second"):
        since = len(victim.log())
        victim.start()
        t.ok(says(victim, since, LACKS), "a flipped bit is reported at the %s start" % turn)
        t.ok(not t.comes_true(lambda: any(node.state()["role"] == "leader" for node in (victim, lagging)), 3),
             "the voters that lack the grant elect nobody after the %s start" % turn)
        if turn == "first":
            victim.kill()
    cluster.heal()
    t.ok(says(victim, since, HAS_AGAIN), "the node gets the entries back when the third voter is reached")
    cluster.wait_ready()
    t.ok(grant(lagging, "next")[1] > first, "the token of the damaged grant is not given again")


def under_its_leader(cluster):
    leader = cluster.leader()
    victim, other = cluster.others(leader)
    other.freeze()  # so that the grant needs the victim
    grant(leader, "acknowledged")
    victim.kill()
    other.thaw()
    lose_writes(victim)
    since = len(victim.log())
    victim.start()
    t.ok(says(victim, since, LACKS), "a write that left no trace is reported")
    t.ok(says(victim, since, HAS_AGAIN), "the leader sends again what the node had acknowledged")
    cluster.wait_ready()


def everywhere(cluster):
    """Damages the last write on all voters, which looks the same as a power failure of the whole cluster."""
    for node in cluster:
        node.kill()
    for node in cluster:
        flip_bit(node)
    cluster.start()
    t.ok(grant(cluster.leader(), "afterwards")[1], "voters that all lack their last write elect a leader")


def save_disk(node):
    node.freeze()
    names = [*glob.glob(node.data + "/log-*[0-9]"), node.data + "/cluster"]
    saved = {name: pathlib.Path(name).read_bytes() for name in names}
    node.thaw()
    return saved


def boot(node, saved):
    """Restores the saved files in place, as a virtual machine's snapshot would, and starts the daemon."""
    for name, content in saved.items():
        pathlib.Path(name).write_bytes(content)
    v.new_boot_id(node)
    since = len(node.log())
    node.start()
    return since


def rolled_back(cluster):
    leader = cluster.leader()
    victim, peer = cluster.others(leader)
    saved = save_disk(victim)
    grant(victim, "seen")
    time.sleep(2.5)  # until the victim has reported its log position in a ping
    cluster.isolate(peer)
    holder, first = grant(leader, "unseen")
    victim.kill()
    cluster.isolate(leader)
    peer.stop()
    peer.start()
    cluster.heal_link(victim, peer)
    since = boot(victim, saved)
    t.ok(says(victim, since, "is out of date, and is retired"), "a peer reveals a rollback, even after its own restart")
    t.ok(not t.comes_true(lambda: peer.state()["leader"] != "-", 2),
         "the rolled-back voter and a peer that lacks a grant elect nobody")
    cluster.heal()
    t.ok(v.serves(victim) and v.has_members(victim, *cluster), "the rolled-back voter is replaced when the third one is reached")
    cluster.wait_ready()
    t.ok(grant(victim, "later")[1] > first, "the token of the hidden grant is not given again")
    holder.kill()


def rolled_back_undetected(cluster):
    leader = cluster.leader()
    victim, other = cluster.others(leader)
    cluster.isolate(other)
    # Wait until the connection is closed. A ping queued in it would reveal the later log position after the cut.
    t.wait_until(lambda: "down" in victim.members()[other.name])
    saved = save_disk(victim)
    grant(leader, "forgotten")
    victim.kill()
    cluster.isolate(leader)
    cluster.heal_link(victim, other)
    boot(victim, saved)
    t.ok(grant(other, "forgotten")[1] > 0, "two voters go on after the boot of one, if no peer has recorded a later log position")
    cluster.heal()
    t.ok(leader.wait() and "the voters have lost" in leader.log(),
         "the voter that has applied the forgotten grant stops, and says why")
    leader.start()
    cluster.wait_ready()
    c.check_equal(cluster)


def alone():
    cluster = c.Cluster(*c.QUICK, count=2)
    node, learner = cluster.nodes
    cluster.start(node)
    node.make_unlimited()
    learner.start("--join", node.member("add", "--learner", "--print-only")[1].strip())
    cluster.wait_ready()
    kept = len(batches(node)[1])
    holder, token = [grant(learner, "job%d" % i) for i in range(5)][-1]
    node.kill()
    lose_writes(node, kept)
    since = len(node.log())
    node.start()
    t.ok(says(node, since, "no other voter"), "the only voter reports what it may have lost")
    t.ok(grant(node, "job4")[1] > token, "the only voter comes back by itself, and repeats no token")
    t.ok(holder.is_killed(), "the holder of a grant that the only voter has forgotten is killed")
    t.ok(learner.wait() and "the voters have lost" in learner.log(),
         "a learner that has applied what the voters have lost stops, and says why")
    learner.start()
    cluster.wait_ready()
    c.check_equal(cluster)


def test():
    cluster = c.Cluster(*c.QUICK).start()
    cluster.leader().make_unlimited()
    beside_a_lagging_voter(cluster)
    under_its_leader(cluster)
    everywhere(cluster)
    rolled_back(cluster.wait_ready())
    rolled_back_undetected(cluster)
    alone()


t.main(test)
