#!/usr/bin/python3 -B
"""The cluster's key is rotated while a lock is held. A node with the old key is refused and reported."""

import shutil

import cluster_test as c
from cluster_test import t


def logs(node, *words):
    """Whether one line of its log has all of these words."""
    return any(all(word in line for word in words) for line in node.log().splitlines())


def kept_out(cluster, odd):
    others = cluster.others(odd)
    words = "node %s (%s:%d) has another key" % (odd.name, odd.address(), c.PORT)
    t.ok(t.comes_true(lambda: all(logs(node, words) for node in others)), "the others say: " + words)
    t.ok(t.comes_true(lambda: words in others[0].member()[1]), "lockfs member says that a node has another key")
    t.ok(t.comes_true(lambda: logs(odd, "has another key")),
         "a node with the old key logs that the others have another key")
    t.same(c.try_acquire(odd.shared_agent(), odd.path("x")), "ETIMEDOUT", "a node with the old key grants nothing")


def not_while_one_leaves(one, two):
    """Starts to remove `two`, which remains a member for as long as it holds its lock."""
    one.put("remove %s\n" % two.name, ".lockfs", "members")
    code, said = one.member("rekey")
    t.same((code, "still leaving" in said), (t.EXIT_REFUSED, True),
           "a member that is being removed is not handed a new key")


def test():
    cluster = c.Cluster(always=("--op-timeout", "2")).start()
    one, two, odd = cluster
    one.make_unlimited()
    holder = two.agent()
    fd = holder.acquire(two.unlimited("held"))
    early = one.new_join_token()
    t.ok(any(one.member("add")[0] for _ in range(100)), "the number of open join tokens is limited")
    t.same(two.member("rekey")[0], 0, "any voter makes a new key")
    t.ok(t.comes_true(lambda: all(logs(node, "has a new key") for node in cluster)),
         "all nodes log that they use the new key")
    odd.kill()
    cluster.start(odd).wait_ready()

    odd.stop()
    code, said = one.member("rekey")
    t.same((code, odd.name in said), (0, True), "rekey succeeds, and names a member that is away")
    odd.start()
    kept_out(cluster, odd)
    odd.stop()
    shutil.rmtree(odd.data)
    code, said = odd.start_refused("--join", early)
    t.same((code, "rekey" in said), (t.EXIT_REFUSED, True), "a join token from before a rekey is refused")
    t.same(one.member("add")[0], 0, "a rekey frees the places of the open join tokens")
    odd.start("--join", one.new_join_token("replace", odd.name))
    t.ok(t.comes_true(odd.serves), "a node with the old key comes back by a new join token")
    t.ok(isinstance(c.token_or_errno(holder, fd), int), "a claim outlasts two changes of the key")
    t.wait_until(lambda: len(one.voters()) == len(one.members()) == 3, 60)
    t.wait_until(lambda: all(row[2] in ("self", "up") for row in one.members().values()), 60)
    not_while_one_leaves(one, two)
    holder.kill()


t.main(test)
