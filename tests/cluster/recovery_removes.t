#!/usr/bin/python3 -B
"""`lockfs recover` removes the other members. One that comes back stops, instead of forming a second cluster (rule C15)."""

import glob
import os

import cluster_test as c
import fenced_test as f
import supervised_test as s
import virtual_machines as v
from cluster_test import t


def old_voter_returns():
    cluster = v.cluster(voters=2)
    voter, spare = cluster
    image = v.snapshot(voter)
    v.reboot(voter)
    code, said = v.recover(spare)
    t.same((code, "this recovery stops it" in said, "member rekey" in said), (0, True, True),
           "a recovery says that it stops the old quorum, and that it keeps the key")
    before = s.worker_starts(voter)
    t.same((voter.start_refused()[0], s.worker_starts(voter)), (t.EXIT_REMOVED, before), "the old voter stops before it serves")
    cluster.isolate(spare)
    t.same(voter.start_refused()[0], t.EXIT_REMOVED, "the old voter remembers its removal while the survivor is out of reach")
    cluster.heal()

    v.revert(voter, image)
    cluster.isolate(spare)
    voter.start()
    os.mkdir(voter.data + "/cluster.new")  # the file `cluster` cannot be replaced, as on a full disk
    cluster.heal()
    t.same(voter.wait(), t.EXIT_REMOVED, "an old voter that cannot store its removal stops")
    os.rmdir(voter.data + "/cluster.new")
    cluster.isolate(spare)
    t.ok(v.retires(voter.start(), "copied"), "an old voter that could not store its removal does not serve again")
    cluster.heal()
    voter.wait()

    t.ok(v.serves(voter.start("--join", spare.new_join_token())), "the old voter can join as a new node")
    t.ok(glob.glob(voter.data + "/abandoned-*/log-*"), "the old voter's data are kept")


def by_mistake():
    cluster = v.cluster(learners=1)
    survivor = cluster.followers()[0]
    others = cluster.others(survivor)
    cluster.isolate(survivor)
    jobs = [f.Job(node, node.name + name, script) for node in others for name, script in (("", f.FLOCK), (".lock", f.LOCKFILE))]
    t.same(v.recover(survivor)[0], 0, "a voter that is cut off is recovered beside a healthy quorum")
    cluster.heal()
    t.same([node.wait() for node in others], [t.EXIT_REMOVED] * 3, "the old voters and the learner stop when the cut ends")
    t.ok(f.reach_state("ended", *jobs), "the holders of the old cluster are killed")
    t.ok(v.serves(survivor), "the recovered node keeps serving")


def on_two_survivors():
    cluster = v.cluster()
    dead, first, second = cluster
    dead.die()
    cluster.cut(first, second)
    t.same([v.recover(node)[0] for node in (first, second)], [0, 0], "two survivors are both recovered")
    cluster.heal()
    v.lockfs(second, "join", "--force", "--yes", "--mount", second.mount, first.new_join_token())
    t.ok(v.has_members(first, first, second), "one of two recovered nodes can join the other")
    t.ok(c.token_at(first) < c.token_at(second), "both nodes then share their tokens")
    used = v.member_id(second)
    first.member("remove", second.name)
    second.wait()
    v.lockfs(first, "recover", "--mount", first.mount, "--yes", "--others-stopped", "--ignore-clock")
    t.ok(v.member_id(second.start("--join", first.new_join_token())) > used, "a second recovery does not reuse the id of a removed member")


t.main(lambda: t.separately(old_voter_returns, by_mistake, on_two_survivors))
