#!/usr/bin/python3 -B
"""Members are removed by a command on any node, or automatically if they are ephemeral. A learner whose disk was
rolled back catches up."""

import json
import os
import shutil

import cluster_test as c
import lockfs_test as t

# These timeouts are long enough that a busy machine causes neither lost claims nor elections.
OPTIONS = ("--ttl", "10", "--election-ms", "300", "--heartbeat-ms", "50")


def has_left(voter, node):
    return t.comes_true(lambda: node.name not in voter.members(), 60)


def metric(node, name):
    return float(dict(line.rsplit(" ", 1) for line in node.cat(".lockfs", "metrics").splitlines())[name])


def starts_over(node, why):
    """Returns whether the daemon logs `why`, and then grants locks."""
    return (t.comes_true(lambda: why in node.log(), 60) and
            t.comes_true(lambda: t.outcome(node.serves) is True, 60))


def ephemeral(cluster, voter, node):
    join = ("--join", cluster.join_token("--ephemeral", "--uses", "9"))
    node.start(*join)
    cluster.wait_ready(node)
    listed = {row["name"]: row for row in json.loads(voter.member("--json")[1])}
    t.same((listed[node.name]["role"], listed[node.name]["claims"] in (0, 1), listed[voter.name]["leads"],
            listed[voter.name]["refusal"]), ("ephemeral", True, True, None), "--json lists an ephemeral member")
    t.same(metric(voter, 'lockfs_used{what="members"}'), len(listed), "the metrics count the members")
    received = metric(voter, "lockfs_peer_bytes_received_total")
    node.stop()
    t.ok(has_left(voter, node), "an ephemeral member leaves when it stops")
    t.ok(metric(voter, "lockfs_peer_bytes_received_total") >= received,
         "no counter of bytes goes back when a member leaves")
    node.start(*join)
    cluster.wait_ready(node)
    t.same(voter.members()[node.name][0], "ephemeral",
           "an ephemeral member rejoins at its next start, under its name")

    voter.put("away 3\n", ".lockfs", "settings")
    cluster.isolate(node)
    t.ok(has_left(voter, node), "an ephemeral member leaves when it is silent")
    voter.put("away 300\n", ".lockfs", "settings")
    cluster.heal()
    t.ok(starts_over(node, "to join again"), "an ephemeral member joins again by itself when the network is back")
    code, said = node.member("leave")
    t.same((code, said.strip(), node.wait()), (0, node.name + " is removed.", t.EXIT_REMOVED),
           "an ephemeral member ends for good after 'member leave'")


def revert(node):
    """Restores the saved data as a disk snapshot would: the file `identity` keeps its inode and times."""
    for name in os.listdir(node.data):
        if name != "identity":
            os.unlink(os.path.join(node.data, name))
    for name in os.listdir(node.data + ".saved"):
        if name != "identity":
            shutil.copy2(os.path.join(node.data + ".saved", name), node.data)


def rolled_back(cluster, voter, node, clone):
    node.stop()
    shutil.copytree(node.data, node.data + ".saved")
    node.start()
    before = c.token_at(node)
    node.stop()
    revert(node)
    node.unmount()
    node.spawn()
    t.ok(t.comes_true(lambda: t.outcome(node.serves) is True, 60), "a learner whose disk was rolled back catches up")
    t.ok(c.token_at(node) > before, "tokens grow on a learner whose disk was rolled back")

    holder = node.agent()
    fd = holder.acquire(node.unlimited("held"))
    number = c.token_or_errno(holder, fd)
    t.wait_until(lambda: voter.members()[node.name][2] == "up")
    shutil.copytree(node.data + ".saved", clone.data, dirs_exist_ok=True)
    os.unlink(clone.data + "/original")
    clone.has_started = True
    code, said = clone.start_refused(timeout_s=60)
    t.same((code, "still running on another machine" in said), (t.EXIT_REMOVED, True),
           "an old clone of a learner that runs is stopped, even with the same boot ID")
    t.same(c.token_or_errno(holder, fd), number, "a learner keeps its claim when its clone is refused")
    holder.close(fd)
    shutil.rmtree(clone.data)


def by_command(cluster, one, two, three, learner):
    code, said = one.member("remove", learner.name, "nobody")
    t.same((code, "named nobody" in said, one.members()[learner.name][0]), (66, True, "learner"),
           "no member is removed if one of the names is unknown")
    code, said = one.member("remove", one.name, two.name, three.name)
    t.same((code, "last voter" in said, len(one.voters())), (t.EXIT_REFUSED, True, 3),
           "no member is removed if the names include the last voter")
    leader = cluster.leader(one, two, three)
    code, said = leader.member("leave")
    t.same((code, said.startswith(leader.name + " is removed"), leader.wait()), (0, True, t.EXIT_REMOVED),
           "the leader leaves")
    last, other = [node for node in (one, two, three) if node is not leader]
    cluster.wait_ready(last, other)
    t.ok(has_left(last, leader), "the other nodes no longer list a leader that has left")
    code, said = last.member("remove", other.name, learner.name)
    t.same((code, said.count("is removed"), other.wait(), learner.wait()), (0, 2, t.EXIT_REMOVED, t.EXIT_REMOVED),
           "a voter and a learner are removed together")
    code, said = last.member("leave")
    t.same((code, "cannot be removed" in said), (t.EXIT_REFUSED, True), "the last member cannot leave")


def test():
    cluster = c.Cluster(*OPTIONS, count=5)
    one, two, three, learner, spare = cluster.nodes
    cluster.start(one, two, three)
    one.make_unlimited()
    learner.start("--join", cluster.join_token("--learner"))
    cluster.wait_ready(learner)
    rolled_back(cluster, one, learner, spare)
    ephemeral(cluster, cluster.leader(), spare)
    by_command(cluster, one, two, three, learner)


t.main(test)
