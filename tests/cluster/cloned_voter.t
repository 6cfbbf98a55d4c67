#!/usr/bin/python3 -B
"""Tests a voter that starts from a copy of its data directory. Such a clone is dangerous, because it lacks the votes
and acknowledgements that the voter has given since the copy was made."""

import os
import shutil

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


def clone_of_running(cluster, victim):
    copy = victim.data + ".copy"
    victim.stop_clock()
    shutil.copytree(victim.data, copy)
    victim.go_on()
    cluster.wait_ready(victim)
    return copy


def with_later_entries(cluster, leader, victim):
    """If a ping has reported the entry, a peer has recorded it, and the clone catches up. Otherwise it is refused."""
    copy = clone_of_running(cluster, victim)
    leader.eye().mkdir(leader.path("later"))
    t.ok(t.comes_true(lambda: "later" in victim.ls()), "the voter has applied an entry since the copy was made")
    victim.stop()
    shutil.rmtree(victim.data)
    shutil.move(copy, victim.data)
    before = len(victim.log())
    victim.spawn()
    t.ok(t.comes_true(lambda: any(words in victim.said(before) for words in ("was rolled back", "must not vote again")), 60),
         "a copy of the last start says that it lacks entries")
    if "was rolled back" in victim.said(before):
        t.ok(t.comes_true(lambda: t.outcome(victim.serves) is True and "later" in victim.ls(), 60),
             "a copy that lacks entries serves once it has them again")
    else:
        t.same((victim.wait(), victim.refused()[0]), (t.EXIT_REFUSED,) * 2, "a copy that lacks entries stops for good")


def start_clone(machine, copy):
    """On the machine of a node, beside whatever runs there."""
    os.makedirs(copy + ".mnt", exist_ok=True)
    argv = [t.LOCKFSD, "-f", "--data", copy,
            "--listen", "%s:%d" % (machine.address(), c.PORT + 1), copy + ".mnt"]
    return c.Process(machine.init, argv, copy + ".log", machine.environment)


def remove_copy(machine, copy):
    machine.init.run_program(["umount", "-l", copy + ".mnt"])
    shutil.rmtree(copy)


def beside_the_node(cluster, victim):
    """Somebody tries a backup, and it reaches the others."""
    copy = clone_of_running(cluster, victim)
    t.same((start_clone(victim, copy).wait(), "is still running" in t.cat(copy + ".log")), (t.EXIT_REFUSED, True),
           "a clone of a node that runs is refused, and stops")
    t.ok(t.comes_true(lambda: any("is still running" in node.log() for node in cluster.others(victim))),
         "another node logs that it has refused the clone")
    t.ok(victim.lives(), "a refused clone does not end the original")
    remove_copy(victim, copy)


def with_a_stale_voter(cluster, victim, away, witness):
    """The clone and a voter that was away are a majority, and neither has the last grants."""
    away.kill()
    cluster.wait_ready(victim, witness)
    copy = clone_of_running(cluster, victim)
    last = [c.token_at(witness) for _ in range(20)][-1]
    victim.kill()
    witness.kill()
    shutil.rmtree(victim.data)
    shutil.move(copy, victim.data)
    away.start()
    victim.start()
    t.wait_until(lambda: away.members()[victim.name][2] == "up")
    t.same(c.tries(away.eye(), away.path("x")), "ETIMEDOUT", "a clone helps nobody to a majority")
    witness.start()
    cluster.wait_ready()
    t.ok(c.token_at(victim) > last, "tokens grow when a voter returns that has all grants")
    witness.kill()
    cluster.wait_ready(victim, away)
    witness.start()
    cluster.wait_ready()
    t.ok(True, "a clone counts for a majority once it has caught up")


def test():
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2")).start()
    cluster.leader().make_unlimited()
    beside_the_node(cluster, cluster.followers()[0])
    with_a_stale_voter(cluster, *cluster)
    with_a_later_start(cluster, cluster.followers()[0])
    # Until a peer records it, only the leader knows which entries a node has confirmed, so load must not cause an election.
    cluster = c.Cluster("--ttl", "30", "--election-ms", "3000").start()
    leader = cluster.leader()
    with_later_entries(cluster, leader, cluster.others(leader)[0])


t.main(test)
