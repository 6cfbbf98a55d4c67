#!/usr/bin/python3 -B
"""Learners work behind a masquerading router. A node that could become a voter is refused there, and is told why."""

import cluster_test as c
import lockfs_test as t
import supervised_test as s

# The TTL is long enough for a busy machine. A dead connection is closed after one second.
SETTINGS = ("--ttl", "20", "--election-ms", "500", "--heartbeat-ms", "100")


def listens(node):
    return any(" 0A " in t.cat("/proc/%d/net/%s" % (node.init.outer_pid, name)) for name in ("tcp", "tcp6"))


def test():
    cluster = c.Cluster(*SETTINGS, count=6)
    hidden = cluster.nodes.pop()
    *voters, one, two = cluster
    nat = c.Nat(cluster, one, two, hidden)
    cluster.start(*voters)
    for_voter = cluster.join_token()
    hidden.spawn("--join", for_voter)

    join_token = cluster.join_token("--learner", "--uses", "2")
    for node in (one, two):
        node.start("--join", join_token)
    cluster.wait_ready(one, two)
    t.ok(not listens(one), "a learner listens on no port")
    t.same([cluster.leader().members()[node.name][2:4] for node in (one, two)], [["up", nat.address()]] * 2,
           "the leader lists both as up, with the address of the router")
    cluster.leader().make_unlimited()
    holder = one.agent()
    fd = t.eventually(holder.acquire, one.unlimited("job"))
    token = holder.token_of(fd)
    t.same(c.try_acquire(two.shared_agent(), two.unlimited("job")), "EEXIST", "two learners behind one address exclude each other")

    since = len(one.log())
    nat.forget()
    t.ok(t.comes_true(lambda: "is lost" in one.log_since(since)), "a learner notices that the router has forgotten it")
    cluster.wait_ready(one, two)
    t.same(c.token_or_errno(holder, fd), token, "a learner behind NAT connects again before its claim is lost")
    s.crash(one)
    cluster.wait_ready(one)
    t.same(c.token_or_errno(holder, fd), token, "a claim behind NAT survives a live restart")
    holder.kill()

    t.same((hidden.wait(60), "cannot connect to this machine at %s:%d" % (nat.address(), c.PORT) in hidden.log()),
           (t.EXIT_REFUSED, True), "a machine that may vote and cannot be reached is refused, and told why")
    t.same(len(cluster.leader().members()), 5, "a machine that was refused behind NAT has not become a member")
    # A container may advertise its host's address, where a different lockfsd may be listening.
    code, said = hidden.start_refused("--join", for_voter, "--address", "%s:%d" % (voters[0].address(), c.PORT), timeout_s=60)
    t.same((code, "cannot connect to this machine" in said), (t.EXIT_REFUSED, True),
           "another daemon at the given address does not pass for the joining machine")


t.main(test)
