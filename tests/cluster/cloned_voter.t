#!/usr/bin/python3 -B
"""A copy of a data directory never serves under the ID of the original node. It replaces the original if that is gone,
and otherwise stops or joins as a new node (rule C15). The test copies both files and whole disk images."""

import glob
import os

import cluster_test as c
import fenced_test as f
import supervised_test as s
import virtual_machines as v
from cluster_test import t


def beside_the_original():
    cluster = v.cluster(learners=1, unused=3)
    _, _, voter, learner, of_voter, of_learner, backup = cluster
    jobs = [f.Job(node, node.name) for node in (voter, learner)]
    ids = [v.member_id(node) for node in (voter, learner)]
    v.revert(of_voter, v.snapshot(voter))
    v.revert(of_learner, v.snapshot(learner))
    v.copy_files(v.snapshot(voter), backup)
    of_voter.spawn()
    of_learner.spawn("--join", voter.new_join_token("add", "--learner"))
    with backup.in_background():
        code, said = backup.start_refused(timeout_s=60)
    t.same((code, "still running on another machine" in said), (t.EXIT_REMOVED, True),
           "a backup of a running voter is refused before it goes to the background")
    t.same(of_voter.wait(), t.EXIT_REMOVED, "a clone of a running voter's machine gives way")
    t.ok(v.serves(of_learner), "a clone of a running learner's machine joins as a new node with its join token")
    t.same([job.state() for job in jobs], ["runs"] * 2, "the jobs of the originals keep running")
    t.same([v.member_id(node) for node in (voter, learner)], ids, "the originals keep their ids")
    t.ok(v.has_members(voter, *cluster.nodes[:4], of_learner), "the refused clones leave no member behind")


def of_a_sole_voter():
    cluster = v.cluster(voters=2, unused=1)
    voter, spare, clone = cluster
    image = v.snapshot(voter)
    v.copy_files(image, clone)
    t.same(clone.start_refused(timeout_s=60)[0], t.EXIT_REMOVED, "a spare refuses the copy of a voter that it hears")
    v.revert(clone, image)
    clone.spawn()
    clone.wait_for_log("still connected from another machine")
    cluster.isolate(clone)
    t.ok(not t.comes_true(lambda: s.worker_starts(clone), 5), "a refused clone of the only voter does not serve when the spare falls silent")
    cluster.heal()
    t.same(clone.wait(), t.EXIT_REMOVED, "a clone of the only voter gives way")
    t.ok(v.serves(voter) and v.serves(spare), "the only voter outlasts its clones")


def behind_one_broken_link():
    """The clone can reach only one voter, and that voter is cut off from the original."""
    cluster = v.cluster(learners=1, unused=1)
    *voters, original, clone = cluster
    deaf = next(node for node in voters if node is not cluster.leader())
    job, before = f.Job(original, "job"), v.member_id(original)
    v.copy_files(v.snapshot(original), clone)
    cluster.isolate(clone)
    cluster.heal_link(clone, deaf)
    cluster.cut(original, deaf)
    clone.spawn()
    t.wait_until(lambda: original.name in deaf.member("join-tokens")[1] or v.member_id(clone) != before, 60)
    t.ok(not t.comes_true(lambda: v.member_id(clone) != before, 3), "a copy does not replace a node that the leader hears")
    cluster.heal()
    t.same((clone.wait(), job.state()), (t.EXIT_REMOVED, "runs"), "the copy gives way when the link is repaired")


def moved():
    cluster = v.cluster(unused=1)
    first, second, old, new = cluster
    old.stop()
    cluster.wait_ready(old.start("--listen", "0.0.0.0:7222"))
    v.lockfs(old, "lock", "--reason", "freeze", old.path("by-hand"))
    v.reboot(old)
    v.copy_files(old.data, new)
    new.name = old.name
    new.spawn()
    t.ok(v.serves(new) and v.has_members(first, first, second, new), "a moved voter serves and votes under its name")
    t.ok(v.member_id(new) > v.member_id(old), "a moved voter has a new id")
    t.same(first.members()[new.name][3], new.address() + ":7222", "a moved voter keeps its port")
    t.same(v.lockfs(new, "unlock", new.path("by-hand"))[0], 0, "a moved voter keeps its manual locks")
    t.same(old.start_refused()[0], t.EXIT_REMOVED, "the old machine stops when it is switched on again")

    job = f.Job(new, "job.lock", f.LOCKFILE)
    f.wait_until_saved(job)
    new.kill()
    for name in glob.glob(new.data + "/log-*"):
        os.unlink(name)
    new.unmount()
    new.spawn()
    t.ok(v.serves(new), "a voter whose log is gone replaces itself")
    t.wait_until(lambda: isinstance(c.try_acquire(first.shared_agent(), first.path("job.lock")), int), 90)
    t.ok(job.state() != "runs", "the holder of a lockfile of the old id does not work once the lockfile has ended")
    t.ok(f.reach_state("ended", job), "the holder of a lockfile of the old id is killed")
    first.shared_agent().unlink(first.path("job.lock"))


def with_a_stale_voter():
    """The copy and a voter that was down could form a quorum, although both lack the latest grants."""
    cluster = v.cluster()
    copied, away, informed = cluster
    away.kill()
    cluster.wait_ready(copied, informed)
    image = v.snapshot(copied)
    last = [c.token_at(informed) for _ in range(20)][-1]
    copied.kill()
    informed.kill()
    v.copy_files(image, copied)
    away.start()
    copied.start()
    t.ok(v.retires(copied, "copied"), "a copy that finds no quorum waits as retired")
    t.same([c.try_acquire(node.shared_agent(), node.path("x")) for node in (away, copied)], ["ETIMEDOUT", "ENONET"],
           "a copy helps nobody to a quorum, and refuses locks")
    informed.start()
    t.ok(v.serves(copied) and c.token_at(copied) > last, "the copy rejoins when a quorum returns, and tokens grow")


def all_copied():
    cluster = v.cluster()
    first, second, third = cluster
    last = c.token_at(first)
    for node in cluster:
        node.kill()
    for node in cluster:
        v.copy_files(node.data, node)
        node.start()
    t.ok(all(v.retires(node, "copied") for node in cluster), "three copies wait for the operator")
    for command in ("status", "doctor"):
        code, said = v.lockfs(first, command, first.mount)
        t.ok(code != 0 and all(words in said for words in ("retired", "lockfs recover", "'original'")) and
             "lockfs init" not in said, "lockfs %s explains a retired node" % command)
    t.ok("is a copy" in first.cat("RETIRED"), "a file in the mount explains a retired node")
    for node in (first, second):
        os.unlink(node.data + "/original")
    t.ok(all(v.serves(node) for node in cluster) and c.token_at(third) > last,
         "the cluster serves once the file 'original' is removed on a quorum")


def reloaded():
    """Touches the file `identity`, so that a running node looks like a copy. A new machine ID has the same effect."""
    cluster = v.cluster()
    node = cluster.followers()[0]
    job, before = f.Job(node, "job"), v.member_id(node)
    os.utime(node.data + "/identity")
    t.same(s.reload(node), 0, "a directory that has come to look like a copy can be reloaded")
    s.crash(node)
    t.ok(v.serves(node) and f.reach_state("runs", job) and v.member_id(node) == before,
         "neither that reload nor a crash of the worker costs the node its id or a lock")


t.main(lambda: t.separately(beside_the_original, of_a_sole_voter, behind_one_broken_link, moved,
                            with_a_stale_voter, all_copied, reloaded), limit_s=400)
