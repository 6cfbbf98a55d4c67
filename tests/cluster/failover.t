#!/usr/bin/python3 -B
"""Daemons are killed and stopped: who holds goes on holding, or knows first that it does not."""

import time

import cluster_test as c
import lockfs_test as t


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
    victim.kill()
    got, took = c.acquires_within(b, other.path("job", "x"), c.FAILOVER_S)
    t.ok(isinstance(got, int), "the holder's daemon is killed: another node gets the lock")
    t.ok(took <= c.FAILOVER_S * t.SLOW, "after %.2f s, at most %g" % (took, c.FAILOVER_S))
    # A lease is renewed at a third of it.
    t.ok(took >= c.TTL_S / 2, "and not before the lease ran out")
    t.ok(b.token_of(got) > number, "with a larger number")
    t.same(t.outcome(waiter.finish), None, "who waits by flock gets it, too")
    t.ok(waiter.token_of(fw) > number2, "with a larger number")
    t.ok(c.held(a, fd) in ("ENOTCONN", "ECONNABORTED"), "the old handle says nothing any more")
    victim.start()
    cluster.wait_ready()
    t.same([row.node for row in victim.rows("job", "holders")], [other.name],
           "the daemon comes back, and knows who holds")
    t.ok(c.held(a, fd) in ("ENOTCONN", "ECONNABORTED"), "the old handle says no more than before")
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
    t.ok(last > max(numbers), "with larger numbers")
    new = cluster.leader(*nodes)
    t.ok(new in nodes, "somebody else leads")
    # Whoever was to lose its lease by this has lost it then.
    t.wait_until(lambda: time.monotonic() > began + 2 * c.TTL_S)
    t.same([c.held(agent, fd) for agent, fd in zip(agents, fds)], numbers,
           "two TTLs later nobody has lost a lock")
    for node in nodes:
        t.same(sorted(int(row.token) for row in node.rows(t.UNLIMITED, "holders")
                      if row.file.startswith("kept-")), sorted(numbers),
               "node %d says so" % node.number)
    t.ok(not waiters[1].ready(), "who waits, waits")
    waiters[0].flock(fw[0], t.UNLOCK)
    t.same(t.outcome(waiters[1].finish), None, "and is granted by the new leader")
    leader.start()
    cluster.wait_ready()
    t.same([c.held(agent, fd) for agent, fd in zip(agents, fds)], numbers,
           "the old leader comes back, and nobody has lost one")
    for agent in agents + waiters + [probe]:
        agent.kill()


def holder_stopped(cluster):
    """B3: whatever the daemon slept through, no answer says "held" afterwards."""
    victim, other = cluster.followers()
    a, b = victim.agent(), other.agent()
    path = ("job", "x")
    fd = a.acquire(victim.path(*path))
    number = a.token_of(fd)
    # Children have the handle, too: each asks in its own way while the daemon sleeps.
    asking = [(a.child(), "token_of", fd), (a.child(), "lease_of", fd), (a.child(), "fstat", fd),
              (a.child(), "write", fd, b"x"), (a.child(), "cat", victim.path("job", "token"))]
    victim.stop_clock()
    for agent, *call in asking:
        agent.begin(*call)
    got, took = c.acquires_within(b, other.path(*path), c.FAILOVER_S)
    t.ok(isinstance(got, int), "the holder's daemon sleeps: another node gets it")
    t.ok(took >= c.TTL_S / 2, "not before the lease ran out: %.2f s" % took)
    t.ok(b.token_of(got) > number, "with a larger number")
    t.ok(not any(agent.ready() for agent, *_ in asking), "nobody has an answer from who sleeps")
    victim.go_on()
    answers = [t.outcome(agent.finish) for agent, *_ in asking]
    t.same([answers[i] for i in (0, 1, 3, 4)], ["ESTALE"] * 4,
           "it wakes: number, lease, write and `token` say that it was lost, asked before or not")
    t.same(c.held(a, fd), "ESTALE", "and for good")
    t.ok(a.poll_loss(fd, 0) & 0x18 == 0x18, "poll says POLLERR and POLLHUP")
    t.same([row.node for row in victim.rows("job", "holders")], [other.name],
           "its node knows who holds")
    for agent in [one[0] for one in asking] + [a, b]:
        agent.kill()
    cluster.wait_ready()


def leader_stopped(cluster):
    """A look that the old leader was asked for in its sleep is not answered from its sleep."""
    leader = cluster.leader()
    nodes = cluster.others(leader)
    a, keeper = leader.agent(), nodes[1].agent()
    fd = a.acquire(leader.path("job", "x"))
    number = a.token_of(fd)
    kept = keeper.acquire(nodes[1].unlimited("kept"))
    kept_number = keeper.token_of(kept)
    lists, asks = leader.agent(), a.child()
    began = time.monotonic()
    leader.stop_clock()
    new = cluster.leader(*nodes)
    t.ok(new is not leader, "the leader sleeps: another one is elected")
    b = nodes[0].agent()
    t.ok(isinstance(c.acquires_within(b, nodes[0].unlimited("fresh"), c.FAILOVER_S)[0], int),
         "and grants")
    lists.begin("listdir", leader.unlimited())
    asks.begin("token_of", fd)
    got, _ = c.acquires_within(b, nodes[0].path("job", "x"), c.FAILOVER_S)
    took = time.monotonic() - began
    t.ok(isinstance(got, int), "what the sleeper's node held is granted after its lease")
    t.ok(took >= c.TTL_S / 2, "not before: %.2f s" % took)
    t.same(c.held(keeper, kept), kept_number, "others have lost nothing")
    leader.go_on()
    t.same(t.outcome(asks.finish), "ESTALE", "it wakes: its holder is told")
    seen = t.outcome(lists.finish)
    t.ok(seen == "ETIMEDOUT" or "fresh" in seen, "a look shows what happened since, if anything")
    t.ok(b.token_of(got) > number, "numbers grow")
    cluster.wait_ready()
    t.ok("fresh" in leader.ls(t.UNLIMITED), "it follows, and knows")
    for agent in (a, b, keeper, lists, asks):
        agent.kill()


def test():
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2")).start()
    cluster.nodes[0].eye().mkdir(cluster.nodes[0].path("job"))
    cluster.nodes[0].eye().mkdir(cluster.nodes[0].path("job2"))
    cluster.nodes[0].make_unlimited()
    holder_killed(cluster)
    leader_killed(cluster)
    holder_stopped(cluster)
    leader_stopped(cluster)
    c.check_equal(cluster)


t.main(test)
