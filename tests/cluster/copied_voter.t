#!/usr/bin/python3 -B
"""A restored backup of a voter's data lacks the votes and acknowledgements that the voter has given since."""

import os
import shutil
import struct

import cluster_test as c
import lockfs_test as t


def refused(cluster, victim, copy, what, why):
    victim.kill()
    shutil.rmtree(victim.data)
    shutil.move(copy, victim.data)
    cluster.isolate(victim)
    for _ in range(3):  # which nobody hears of, and so do not make it a later one
        victim.start()
        victim.kill()
    cluster.heal()
    for turn in ("first", "second"):
        code, said = victim.refused()
        t.same((code, why in said, "must not vote again" in said), (t.EXIT_REFUSED, True, True),
               "%s: refused, the %s time" % (what, turn))


def with_a_later_start(cluster, victim):
    copy = victim.data + ".copy"
    last = victim.data + ".last"
    victim.stop()
    shutil.copytree(victim.data, copy)
    victim.start()
    cluster.wait_ready(victim)
    victim.stop()
    shutil.move(victim.data, last)
    shutil.copytree(copy, victim.data)
    with victim.without_f():
        code, said = victim.refused()
    t.same((code, "older copy" in said), (t.EXIT_REFUSED, True),
           "a start without -f is told of a refusal before it goes to the background")
    refused(cluster, victim, copy, "a copy from before the last start", "older copy")
    t.ok(t.comes_true(lambda: any("older copy" in node.log() for node in cluster.others(victim))),
         "another node logs that it has refused an older copy")
    shutil.rmtree(victim.data)
    shutil.move(last, victim.data)
    victim.start()
    cluster.wait_ready(victim)
    t.ok(True, "the last data directory is taken back")


def copy_of_running(cluster, victim):
    copy = victim.data + ".copy"
    victim.stop_clock()
    shutil.copytree(victim.data, copy)
    victim.go_on()
    cluster.wait_ready(victim)
    return copy


def with_later_entries(cluster, leader, victim):
    copy = copy_of_running(cluster, victim)
    last = victim.data + ".last"
    leader.eye().mkdir(leader.path("later"))
    t.ok(t.comes_true(lambda: "later" in victim.ls()), "the voter has applied an entry since the copy was made")
    victim.stop()
    shutil.copytree(victim.data, last)
    refused(cluster, victim, copy, "a copy of the last start's", "older copy")
    outdated = victim.data + ".outdated"
    shutil.move(victim.data, outdated)
    shutil.move(last, victim.data)
    victim.start()
    cluster.wait_ready(victim)
    t.ok(True, "the last data directory is accepted after a copy of the same start was refused")
    victim.kill()
    leader.kill()
    shutil.rmtree(victim.data)
    shutil.move(outdated, victim.data)
    t.same(victim.refused()[0], t.EXIT_REFUSED, "the copy is refused also when that leader is gone")
    leader.start()


def start_copy(machine, copy):
    """On the machine of a node, beside whatever runs there."""
    os.makedirs(copy + ".mnt", exist_ok=True)
    argv = [t.LOCKFSD, "-f", "--alone", "--data", copy,
            "--listen", "%s:%d" % (machine.address(), c.PORT + 1), copy + ".mnt"]
    process = c.Process(machine.init, argv, copy + ".log", machine.environment)
    t.list_process(process.pid)
    return process


def remove_copy(machine, copy):
    machine.init.run_program(["umount", "-l", copy + ".mnt"])
    shutil.rmtree(copy)


def beside_the_node(cluster, victim):
    """Somebody tries a backup, and it reaches the others."""
    copy = copy_of_running(cluster, victim)
    t.same((start_copy(victim, copy).wait(), "still runs" in t.cat(copy + ".log")), (t.EXIT_REFUSED, True),
           "a copy of a node that runs is refused, and stops")
    t.ok(t.comes_true(lambda: any("still runs" in node.log() for node in cluster.others(victim))),
         "another node logs that it has refused the copy")
    t.ok(victim.lives(), "a refused copy does not end the original")
    victim.stop()
    t.same(start_copy(victim, copy).wait(), t.EXIT_REFUSED,
           "a refused copy does not start while the original is down")
    remove_copy(victim, copy)
    victim.start()
    cluster.wait_ready(victim)
    t.ok(True, "a refused copy does not keep the original from starting again")


def on_one_side_of_a_cut(cluster, machine, near, victim, far):
    """The copy and `near` would be one majority, and the original and `far` another."""
    victim.stop()
    copy = victim.data + ".copy"
    shutil.copytree(victim.data, copy)
    t.wait_until(lambda: near.member("lead", near.name)[0] == 0)
    cluster.cut(machine, far)
    process = start_copy(machine, copy)
    t.wait_until(lambda: "has moved" in near.log())
    cluster.cut(near, far)
    t.same(c.acquires_within(near.eye(), near.path("split"), c.TTL_S)[0], "ETIMEDOUT",
           "a copy that only one of the other voters knows gives that one no majority")
    process.kill()
    process.wait()
    remove_copy(machine, copy)
    cluster.heal()
    victim.start()
    cluster.wait_ready()
    t.ok(True, "the original comes back after a copy that was not accepted")


def varint(data, at):
    value = shift = 0
    while True:
        value, shift, at = value | (data[at] & 127) << shift, shift + 7, at + 1
        if data[at - 1] < 128:
            return value, at


def fields(message):
    """The number, the payload and all bytes of each field of a protobuf message."""
    at = 0
    while (begin := at) < len(message):
        tag, at = varint(message, at)
        value, behind = varint(message, at)
        at, end = (behind, behind + value) if tag & 7 == 2 else (at, behind if tag & 7 == 0 else at + 8)
        yield tag >> 3, message[at:end], message[begin:end]
        at = end


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def raise_starts_of_others(node):
    """In the file `cluster`: see message ClusterMember in lockfs.proto."""
    member, starts = 7, 4
    with open(node.data + "/cluster", "r+b") as file:
        old = file.read()
        own_id = next(payload for number, payload, _ in fields(old[20:]) if number == 1)
        body = b"".join(bytes([member << 3 | 2, len(payload) + 2]) + payload + bytes([starts << 3, 100])
                        if number == member and next(fields(payload))[1] != own_id else whole
                        for number, payload, whole in fields(old[20:]))
        file.seek(0)
        file.write(old[:12] + struct.pack("<II", len(body), crc32c(body)) + body)


def one_member_is_wrong(cluster, liar, what):
    """One member claims that all others run on older copies."""
    others = [node for node in cluster.others(liar) if node.lives()]
    liar.stop()
    cluster.wait_ready(*others)
    true = liar.data + "/cluster"
    with open(true, "rb") as file:
        content = file.read()
    raise_starts_of_others(liar)
    lengths = [len(node.log()) for node in others]
    liar.start()
    t.ok(t.comes_true(lambda: all("older copy" in node.said(since) for node, since in zip(others, lengths))),
         "the voters log that %s calls their data outdated" % what)
    t.ok(all(node.lives() and t.comes_true(node.serves) for node in others),
         "the voters go on serving although %s calls their data outdated" % what)
    liar.kill()
    for node in others:
        node.kill()
        node.start()
    cluster.wait_ready(*others)
    t.ok(True, "the voters start again after %s has called their data outdated" % what)
    with open(true, "wb") as file:
        file.write(content)


def rolled_back(cluster, victim):
    """Files that are written back over their originals do not look like a copy."""
    old = copy_of_running(cluster, victim)
    victim.stop()
    victim.start()
    cluster.wait_ready(victim)
    victim.stop()
    shutil.copyfile(old + "/cluster", victim.data + "/cluster")
    code, said = victim.refused()
    t.same((code, "must not vote again" in said), (t.EXIT_REFUSED, True),
           "an original stops when two voters know of a later start")


def with_a_stale_voter(cluster, victim, away, witness):
    """The copy and a voter that was away are a majority, and neither has the last grants."""
    away.kill()
    cluster.wait_ready(victim, witness)
    copy = copy_of_running(cluster, victim)
    last = [c.token_at(witness) for _ in range(20)][-1]
    victim.kill()
    witness.kill()
    shutil.rmtree(victim.data)
    shutil.move(copy, victim.data)
    away.start()
    victim.start()
    t.wait_until(lambda: away.members()[victim.name][2] == "up")
    t.same(c.tries(away.eye(), away.path("x")), "ETIMEDOUT", "a copy helps nobody to a majority")
    witness.start()
    cluster.wait_ready()
    t.ok(c.token_at(victim) > last, "tokens grow when a voter returns that has all grants")
    witness.kill()
    cluster.wait_ready(victim, away)
    witness.start()
    cluster.wait_ready()
    t.ok(True, "a copy counts for a majority once it has caught up")


def test():
    cluster = c.Cluster(*c.QUICK, count=4, always=("--op-timeout", "2"))
    learner = cluster.nodes.pop()
    cluster.start()
    learner.start("--join", cluster.leader().member("add", "--learner", "--print-only")[1].strip())
    cluster.wait_ready(learner)
    cluster.leader().make_unlimited()
    one_member_is_wrong(cluster, learner, "a learner")
    voter = cluster.followers()[0]
    one_member_is_wrong(cluster, voter, "one voter")
    cluster.start(voter)
    beside_the_node(cluster, cluster.followers()[0])
    on_one_side_of_a_cut(cluster, learner, *cluster)
    with_a_stale_voter(cluster, *cluster)
    with_a_later_start(cluster, cluster.followers()[0])
    # Only the leader knows which entries a node has confirmed, so load must not cause an election.
    cluster = c.Cluster("--ttl", "30", "--election-ms", "3000").start()
    leader = cluster.leader()
    with_later_entries(cluster, leader, cluster.others(leader)[0])
    cluster = c.Cluster(*c.QUICK).start()
    rolled_back(cluster, cluster.followers()[0])


t.main(test)
