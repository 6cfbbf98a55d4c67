#!/usr/bin/python3 -B
"""Kills or stops one daemon or all of them, and checks that the old and new holder of a lock never overlap."""

import random
import time

import cluster_test as c
import lockfs_test as t

ROUNDS = 3


def holder_killed(cluster):
    """The daemon of a holder dies, and is not started again: its lease runs out."""
    leader = cluster.leader()
    victim, other = cluster.followers()
    a, b, waiter = victim.agent(), other.agent(), leader.agent()
    fd = a.acquire(victim.path("job", "x"))
    fa = a.flock_file(victim.path("job2", "x"), t.EXCLUSIVE)
    number, number2 = a.token_of(fd), a.token_of(fa)
    fw = waiter.plain(leader.path("job2", "x"))
    waiter.begin("flock", fw, t.EXCLUSIVE)
    t.wait_until(lambda: other.rows("job2", "waiters"))
    a.lease_of(fd)  # returns when the holder is recorded on disk, where the next daemon finds it
    victim.kill()
    got, took = c.acquires_within(b, other.path("job", "x"), c.FAILOVER_S)
    t.ok(isinstance(got, int), "the holder's daemon is killed: another node gets the lock")
    t.ok(took <= c.FAILOVER_S * t.SLOW,
         "the lock of a killed daemon is free after %.2f s, at most %g" % (took, c.FAILOVER_S))
    # A lease is renewed ten times per TTL, so more than half of it was left at the kill.
    t.ok(took >= c.TTL_S / 2, "the lock of a killed daemon is not granted before its lease has run out")
    t.ok(b.token_of(got) > number, "the holder after a killed daemon gets a larger token")
    t.same(t.outcome(waiter.finish), None, "a flock waiter gets the lock of a killed daemon")
    t.ok(waiter.token_of(fw) > number2, "the flock waiter after a killed daemon gets a larger token")
    t.ok(c.token_or_errno(a, fd) in ("ENOTCONN", "ECONNABORTED"), "a handle of a killed daemon fails")
    victim.start()
    cluster.wait_ready()
    t.same([row.node for row in victim.rows("job", "holders")], [other.name],
           "the restarted daemon lists the new holder")
    t.ok(a.is_killed(), "the restarted daemon kills the old holder")
    for agent in (a, b, waiter):
        agent.kill()


def leader_killed(cluster):
    leader = cluster.leader()
    nodes = cluster.others(leader)
    agents = [node.agent() for node in nodes]
    fds = [agent.acquire(node.unlimited("kept-%d" % node.number)) for agent, node in zip(agents, nodes)]
    numbers = [agent.token_of(fd) for agent, fd in zip(agents, fds)]
    waiters = [node.agent() for node in nodes]
    fw = [waiter.plain(node.path("queue")) for waiter, node in zip(waiters, nodes)]
    waiters[0].flock(fw[0], t.EXCLUSIVE)
    waiters[1].begin("flock", fw[1], t.EXCLUSIVE)
    t.wait_until(lambda: nodes[0].rows("waiters"))
    leader.kill()
    began = time.monotonic()
    probe = nodes[0].agent()
    fd, took = c.acquires_within(probe, nodes[0].unlimited("probe"), c.FAILOVER_S)
    t.ok(isinstance(fd, int), "the leader is killed: locks are granted again")
    t.note("after %.2f s" % took)
    last = probe.token_of(fd)
    t.ok(last > max(numbers), "the new leader grants larger tokens")
    new = cluster.leader(*nodes)
    t.ok(new in nodes, "another node becomes the leader")
    # Wait until any lease that was not renewed after the leader's death would have expired.
    t.wait_until(lambda: time.monotonic() > began + 2 * c.TTL_S)
    t.same([c.token_or_errno(agent, fd) for agent, fd in zip(agents, fds)], numbers,
           "no claim is lost two TTLs after the leader's death")
    for node in nodes:
        t.same(sorted(int(row.token) for row in node.rows(t.UNLIMITED, "holders")
                      if row.file.startswith("kept-")), sorted(numbers),
               "node %d lists all claims after the leader's death" % node.number)
    t.ok(not waiters[1].ready(), "a waiter keeps waiting through the election")
    waiters[0].flock(fw[0], t.UNLOCK)
    t.same(t.outcome(waiters[1].finish), None, "the new leader grants the lock to the old waiter")
    leader.start()
    cluster.wait_ready()
    t.same([c.token_or_errno(agent, fd) for agent, fd in zip(agents, fds)], numbers,
           "no claim is lost when the old leader returns")
    for agent in agents + waiters + [probe]:
        agent.kill()


@t.without_fencing("the old holder must live to report the answers that it gets")
def holder_stopped(cluster):
    """A daemon that was suspended for longer than its lease never reports the lock as held afterwards (B3)."""
    victim, other = cluster.followers()
    a, b = victim.agent(), other.agent()
    path = ("job", "x")
    fd = a.acquire(victim.path(*path))
    number = a.token_of(fd)
    # The children inherit the descriptor. Each makes a different call while the daemon is suspended.
    asking = [(a.child(), "token_of", fd), (a.child(), "lease_of", fd), (a.child(), "fstat", fd),
              (a.child(), "write", fd, b"x"), (a.child(), "cat", victim.path("job", "token"))]
    victim.freeze()
    for agent, *call in asking:
        agent.begin(*call)
    got, took = c.acquires_within(b, other.path(*path), c.FAILOVER_S)
    t.ok(isinstance(got, int), "another node gets the lock of a stopped daemon")
    t.ok(took >= c.TTL_S / 2, "the lock of a stopped daemon is not granted before its lease has run out: %.2f s" % took)
    t.ok(b.token_of(got) > number, "the holder after a stopped daemon gets a larger token")
    t.ok(not any(agent.ready() for agent, *_ in asking), "no call returns while the daemon is stopped")
    victim.thaw()
    answers = [t.outcome(agent.finish) for agent, *_ in asking]
    t.same([answers[i] for i in (0, 1, 3, 4)], ["ESTALE"] * 4,
           "calls that waited for a stopped daemon get ESTALE when it resumes")
    t.same(c.token_or_errno(a, fd), "ESTALE", "the claim of a resumed daemon stays lost")
    t.ok(a.poll_loss(fd, 0) & 0x18 == 0x18, "poll of the lost claim reports POLLERR and POLLHUP")
    t.same([row.node for row in victim.rows("job", "holders")], [other.name],
           "the resumed daemon lists the new holder")
    for agent in [one[0] for one in asking] + [a, b]:
        agent.kill()
    cluster.wait_ready()


@t.without_fencing("the old holder must live to report the answers that it gets")
def leader_stopped(cluster):
    """A read that reaches the old leader while it is stopped is not answered from its old state."""
    leader = cluster.leader()
    nodes = cluster.others(leader)
    a, other_holder = leader.agent(), nodes[1].agent()
    fd = a.acquire(leader.path("job", "x"))
    number = a.token_of(fd)
    kept = other_holder.acquire(nodes[1].unlimited("kept"))
    kept_number = other_holder.token_of(kept)
    lists, asks = leader.agent(), a.child()
    began = time.monotonic()
    leader.freeze()
    new = cluster.leader(*nodes)
    t.ok(new is not leader, "another leader is elected while the leader is stopped")
    b = nodes[0].agent()
    t.ok(isinstance(c.acquires_within(b, nodes[0].unlimited("fresh"), c.FAILOVER_S)[0], int),
         "the successor of a stopped leader grants locks")
    lists.begin("listdir", leader.unlimited())
    asks.begin("token_of", fd)
    got, _ = c.acquires_within(b, nodes[0].path("job", "x"), c.FAILOVER_S)
    took = time.monotonic() - began
    t.ok(isinstance(got, int), "the lock of a stopped leader is granted to another node")
    t.ok(took >= c.TTL_S / 2, "the lock of a stopped leader is not granted before its lease has run out: %.2f s" % took)
    t.same(c.token_or_errno(other_holder, kept), kept_number, "other nodes lose no claim while the leader is stopped")
    leader.thaw()
    t.same(t.outcome(asks.finish), "ESTALE", "the holder on a resumed leader gets ESTALE")
    seen = t.outcome(lists.finish)
    t.ok(seen == "ETIMEDOUT" or "fresh" in seen, "a listing on a resumed leader is up to date, or times out")
    t.ok(b.token_of(got) > number, "the holder after a stopped leader gets a larger token")
    cluster.wait_ready()
    t.ok("fresh" in leader.ls(t.UNLIMITED), "the resumed leader lists what was claimed meanwhile")
    for agent in (a, b, other_holder, lists, asks):
        agent.kill()


def one_at_a_time(cluster):
    """
    Daemons are killed and stopped. A holder either keeps its lock, or learns of the loss before the next grant.
    """
    cluster.nodes[0].shared_agent().mkdir(cluster.nodes[0].path("job"))
    cluster.nodes[0].shared_agent().mkdir(cluster.nodes[0].path("job2"))
    cluster.nodes[0].make_unlimited()
    holder_killed(cluster)
    leader_killed(cluster)
    holder_stopped(cluster)
    leader_stopped(cluster)
    c.check_equal(cluster)


def all_at_once(cluster):
    """Kills and restarts all daemons at once. Claims end, lockfiles remain, and no token is granted twice."""
    rng = random.Random(c.seed())
    one = cluster.nodes[0]
    one.make_unlimited()
    highest = 0
    for turn in range(1, ROUNDS + 1):
        name = "time %d" % turn
        agents = [node.agent() for node in cluster]
        numbers = []
        for agent, node in zip(agents, cluster):
            numbers.append(agent.token_of(agent.acquire(node.unlimited("of-%d" % node.number))))
            # Let another process create the lockfile. The next daemon kills the claim's holder, which would remove that
            # process's lockfiles.
            node.shared_agent().put(node.path(node.name + ".lock"), str(node.shared_agent().pid), t.CLAIM)
        waiter = one.agent()
        waiter.begin("flock_file", one.unlimited("of-2"), t.EXCLUSIVE)
        t.ok(t.comes_true(lambda: one.rows(t.UNLIMITED, "waiters")),
             name + ": a waiter is queued before the daemons are killed")
        t.ok(min(numbers) > highest, name + ": tokens are larger than all before")
        highest = max(numbers)
        order = list(cluster)
        rng.shuffle(order)
        for node in order:
            node.freeze()
        for node in order:
            node.kill()
        t.ok(t.outcome(waiter.finish) in ("ENOTCONN", "ECONNABORTED"),
             name + ": the waiter gets an error when all daemons are killed")
        for node in order:
            node.unmount()
            node.spawn()
        cluster.wait_ready()
        three = cluster.nodes[2]
        t.ok(t.comes_true(lambda: not three.rows(t.UNLIMITED, "holders"), 3 * c.TTL_S),
             name + ": the claims have ended after the restart")
        t.same([sorted((row.node, row.file) for row in node.rows("holders") if row.mode == "lockfile")
                for node in cluster], [[(node.name, node.name + ".lock") for node in cluster]] * 3,
               name + ": all nodes list the lockfiles after the restart")
        fd, _ = c.acquires_within(waiter, one.unlimited("of-2"), 3 * c.TTL_S)
        t.ok(isinstance(fd, int) and waiter.token_of(fd) > highest,
             name + ": the first token after the restart is larger")
        highest = waiter.token_of(fd)
        for node in cluster:
            node.shared_agent().unlink(node.path(node.name + ".lock"))
        for agent in agents:
            agent.kill()
        waiter.kill()
        t.ok(t.comes_true(lambda: not three.rows("holders") + three.rows(t.UNLIMITED, "holders")),
             name + ": all claims and lockfiles can be released")
    c.check_equal(cluster)


def test():
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2")).start()
    all_at_once(cluster)
    one_at_a_time(cluster)


t.main(test)
