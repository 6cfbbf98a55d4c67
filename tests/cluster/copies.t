#!/usr/bin/python3 -B
"""A backup of a voter's data, put back: it has forgotten how it voted, and what it confirmed."""

import os
import shutil
import time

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


def with_a_later_start(cluster, leader, victim):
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
    t.ok(t.wait_until(lambda: any("older copy" in node.log() for node in cluster.others(victim))),
         "the others tell, too")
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
    t.ok(t.wait_until(lambda: "later" in victim.ls()), "it has confirmed more since")
    victim.stop()
    shutil.copytree(victim.data, last)
    refused(cluster, victim, copy, "a copy of the last start's", "older copy")
    outdated = victim.data + ".outdated"
    shutil.move(victim.data, outdated)
    shutil.move(last, victim.data)
    victim.start()
    cluster.wait_ready(victim)
    t.ok(True, "the last data directory is taken back after that, too")
    victim.kill()
    leader.kill()
    shutil.rmtree(victim.data)
    shutil.move(outdated, victim.data)
    t.same(victim.refused()[0], t.EXIT_REFUSED, "the copy is refused also when that leader is gone")
    leader.start()


def beside_the_node(cluster, victim):
    """Somebody tries a backup, and it reaches the others."""
    copy = copy_of_running(cluster, victim)
    mount = victim.data + ".copy.mnt"
    os.mkdir(mount)
    argv = [t.LOCKFSD, "-f", "--data", copy,
            "--listen", "%s:%d" % (victim.address(), c.PORT + 1), mount]
    other = c.Process(victim.init, argv, copy + ".log", victim.environment)
    t.list_process(other.pid)
    t.ok(t.wait_until(lambda: "still runs" in t.cat(copy + ".log")), "a copy of a node that runs is refused")
    t.ok(t.wait_until(lambda: any("still runs" in node.log() for node in cluster.others(victim))),
         "as another node logs")
    time.sleep(2 * c.TTL_S)  # for any harm to show
    t.same(other.poll(), None, "but not for good, since a node that was moved may look the same for a moment")
    other.kill()
    other.wait()
    victim.init.run_program(["umount", "-l", mount])
    shutil.rmtree(copy)
    t.ok(victim.lives(), "it does not end the node")
    victim.stop()
    victim.start()
    cluster.wait_ready(victim)
    t.ok(True, "nor keep it from starting again")


def with_a_stale_voter(cluster, victim, away, witness):
    """The copy and a voter that was away are a majority, and neither has the last grants."""
    def number_from(node):
        fd, _ = c.acquires_within(node.eye(), node.path("job"), 30)
        number = node.eye().token_of(fd)
        node.eye().unlink(node.path("job"))
        node.eye().close(fd)
        return number

    away.kill()
    cluster.wait_ready(victim, witness)
    copy = copy_of_running(cluster, victim)
    last = [number_from(witness) for _ in range(20)][-1]
    victim.kill()
    witness.kill()
    shutil.rmtree(victim.data)
    shutil.move(copy, victim.data)
    away.start("--op-timeout", "2")
    victim.start("--op-timeout", "2")
    t.wait_until(lambda: away.members()[victim.name][2] == "up")
    t.same(c.tries(away.eye(), away.path("x")), "ETIMEDOUT", "a copy helps nobody to a majority")
    witness.start()
    cluster.wait_ready()
    t.ok(number_from(victim) > last, "so numbers grow when a voter returns that has them all")
    witness.kill()
    cluster.wait_ready(victim, away)
    witness.start()
    cluster.wait_ready()
    t.ok(True, "and once it has caught up, it counts")


def test():
    cluster = c.Cluster(*c.QUICK).start()
    beside_the_node(cluster, cluster.followers()[0])
    with_a_stale_voter(cluster, *cluster)
    leader = cluster.leader()
    victim = cluster.others(leader)[0]
    with_a_later_start(cluster, leader, victim)
    with_later_entries(cluster, cluster.leader(), victim)


t.main(test)
