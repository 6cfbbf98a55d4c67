#!/usr/bin/python3 -B
"""A voter whose machine was reverted to a snapshot retires as soon as a peer reports that it once had a longer log, so
that no token is granted twice (rule C33)."""

import os

import cluster_test as c
import supervised_test as s
import virtual_machines as v
from cluster_test import t


def in_turn():
    cluster = v.cluster(learners=1)
    *voters, learner = cluster
    images = {node: v.snapshot(node) for node in cluster}
    tokens = [c.token_at(node) for node in cluster]
    before = v.member_id(learner)
    v.revert(learner, images[learner])
    t.ok(v.serves(learner.start()) and v.member_id(learner) == before, "a reverted learner catches up under its id")
    for node in voters:
        v.await_record(node, *cluster.others(node, learner))
        before = v.member_id(node)
        v.revert(node, images[node])
        node.spawn()
        t.ok(v.serves(node) and v.has_members(node, *cluster) and v.member_id(node) > before,
             "the reverted voter %d replaces itself" % node.number)
        tokens += [c.token_at(node), c.token_at(learner)]
    t.same(tokens, sorted(set(tokens)), "tokens grow while all voters are reverted in turn")
    v.revert(voters[0], images[voters[0]])
    t.same(voters[0].start_refused()[0], t.EXIT_REMOVED, "a voter that is reverted again stops, although all its peers have new ids")


def quorum_at_once():
    cluster = v.cluster()
    *reverted, survivor = cluster
    images = [v.snapshot(node) for node in reverted]
    last = [c.token_at(node) for node in cluster][-1]
    for node in reverted:
        v.await_record(node, survivor)
    for node, image in zip(reverted, images):
        v.revert(node, image)
    for node in reverted:
        node.spawn()
    t.ok(all(v.retires(node, "outdated") for node in reverted), "two voters that are reverted at once both retire")
    survivor.kill()
    for node in reverted:
        node.stop()
        os.unlink(node.data + "/original")
        node.start()
    t.ok(all(v.retires(node, "outdated") for node in reverted),
         "outdated voters stay retired without the peer that revealed it, and without the file 'original'")
    t.ok("lockfs recover" in v.lockfs(reverted[0], "doctor", reverted[0].mount)[1], "the doctor advises a recovery")
    t.ok(v.recover(survivor.start())[0] == 0 and c.token_at(survivor) > last, "the advised recovery works, and tokens grow")


def sole_voter():
    """Reverts the only voter before a ping has reported its last grant. It can elect itself without any peer."""
    cluster = v.cluster(voters=2)
    voter, spare = cluster
    image = v.snapshot(voter)
    last = c.token_at(spare)
    v.revert(voter, image)
    before = s.worker_starts(voter)
    voter.spawn()
    t.ok(v.retires(voter, "outdated"), "the reverted voter of two nodes retires")
    t.same(s.worker_starts(voter), before, "the reverted voter does not serve before it has heard its spare")

    v.revert(voter, image)
    cluster.isolate(voter)
    voter.start()
    for number in range(50):
        voter.shared_agent().mkdir(voter.path("d%d" % number))
    voter.kill()
    voter.start()
    cluster.heal()
    t.ok(v.retires(voter, "outdated"), "later terms and a longer log do not hide a rollback")
    t.ok("another one has newer data" in v.lockfs(voter, "recover", "--mount", voter.mount)[1],
         "a recovery on the retired node warns of its data")
    t.ok(spare.is_alive() and v.recover(spare)[0] == 0 and c.token_at(spare) > last, "the spare keeps the data for a recovery")
    t.same(voter.wait(), t.EXIT_REMOVED, "the recovery removes the retired voter")


def before_a_handover():
    """Reverts a node to before it handed over its vote. Each of the two then believes that it is the only voter."""
    cluster = v.cluster(voters=2)
    old, new = cluster
    image = v.snapshot(old)
    c.token_at(old)
    v.await_record(old, new)
    old.stop()
    t.wait_until(lambda: new.voters() == [new.name])
    holder = new.agent()
    fd = holder.acquire(new.unlimited("held"))
    token = holder.token_of(fd)
    v.revert(old, image)
    old.spawn()
    t.ok(v.serves(old) and c.token_at(old) > token, "a voter that is reverted to before it gave up its vote replaces itself")
    t.same(c.token_or_errno(holder, fd), token, "the present voter keeps its lock")


t.main(lambda: t.separately(in_turn, quorum_at_once, sole_voter, before_a_handover), limit_s=400)
