#!/usr/bin/python3 -B
"""The network is cut: the smaller side loses what it holds, and knows before anybody else has it."""

import os
import re
import select
import signal
import time

import cluster_test as c
import lockfs_test as t

OP_TIMEOUT_S = 1
# LIMIT_PEER_PATIENCE_MS, and a cut that is much shorter.
PATIENCE_S, BLINK_S = 1, 0.25


class Holder:
    """Holds a lock, in each way that it can be told of a loss."""

    def __init__(self, node, *names):
        self.node, self.names = node, names
        self.agent = node.agent()
        self.fd = self.agent.open(node.path(*names), os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o666)
        # Without a majority it cannot be opened.
        self.token = self.agent.open(node.path(*names[:-1], "token"), os.O_RDONLY)
        self.number = self.agent.token_of(self.fd)
        self.agent.on_loss(self.fd, signal.SIGUSR1)
        self.poller = self.agent.child()
        self.poller.begin("poll_loss", self.fd, 60000 * t.SLOW)

    def says(self):
        return c.held(self.agent, self.fd)

    def check_loss(self, name):
        """Each of these is asked after somebody else was granted the lock."""
        agent, fd = self.agent, self.fd
        t.same(self.says(), "ESTALE", name + ": the handle says that it was lost")
        t.ok(signal.SIGUSR1 in agent.signals_seen(), name + ": the signal was sent")
        t.ok(self.poller.ready(1), name + ": poll returns")
        events = self.poller.finish()
        t.same(events & (select.POLLERR | select.POLLHUP), select.POLLERR | select.POLLHUP,
               name + ": with POLLERR and POLLHUP")
        t.fails("ESTALE", name + ": a read of it", agent.pread, fd, 10, 0)
        t.fails("ESTALE", name + ": a write to it", agent.write, fd, b"x")
        t.fails("ESTALE", name + ": flock of it", agent.flock, fd, t.EXCLUSIVE | t.NONBLOCK)
        t.fails("ESTALE", name + ": its lease", agent.lease_of, fd)
        t.fails("ESTALE", name + ": `token`", agent.pread, self.token, 100, 0)

    def end(self):
        self.poller.kill()
        self.agent.kill()


def _locks(agent, path):
    fd = t.outcome(agent.flock_file, path, t.EXCLUSIVE | t.NONBLOCK)
    return fd if isinstance(fd, int) else None


def misses(node, other):
    """Whether its log says so last. A node misses one that it has something to say to."""
    said = re.findall(r"node (?:node)?%d \(.*?\) (is lost|cannot be reached|is reached)" % other.number,
                      node.log())
    return said[-1:] not in ([], ["is reached"])


def minority(cluster, alone, name):
    """One node is cut off from the others, which go on."""
    others = cluster.others(alone)
    holder = Holder(alone, "job", "x")
    far = Holder(others[0], t.UNLIMITED, "far")
    waiter = alone.agent()
    fw = waiter.plain(alone.path("queue"))
    blocker = others[1].agent()
    fb = blocker.flock_file(others[1].path("queue"), t.EXCLUSIVE)
    waiter.begin("flock", fw, t.EXCLUSIVE)
    t.ok(t.wait_until(lambda: others[0].rows("waiters")), name + ": one waits there")
    b = others[1].agent()
    # Nothing but renewals must be what keeps it: the grant is longer ago than a TTL.
    granted = time.monotonic()
    t.wait_until(lambda: time.monotonic() > granted + 1.5 * c.TTL_S)
    ghost = alone.agent()
    fg = ghost.plain(alone.path("ghost"))
    cluster.isolate(alone)
    ghost.begin("flock", fg, t.EXCLUSIVE | t.NONBLOCK)
    t.same(holder.says(), holder.number, name + ": it holds for the rest of its lease")
    got, took = c.acquires_within(b, others[1].path("job", "x"), c.FAILOVER_S)
    said = holder.says()  # asked when the other had its answer
    t.ok(isinstance(got, int), name + ": the others get the lock")
    t.same(said, "ESTALE", name + ": and by then the one that was cut off knows")
    t.ok(took >= c.TTL_S / 2, name + ": after its lease: %.2f s" % took)
    holder.check_loss(name)
    t.ok(b.token_of(got) > holder.number, name + ": numbers grow")
    t.same(far.says(), far.number, name + ": the others have lost nothing")

    t.fails("ETIMEDOUT", name + ": what was asked for at once", ghost.finish)
    t.wait_until(lambda: c.tries(alone.eye(), alone.unlimited("y")) == "ETIMEDOUT")
    began = time.monotonic()
    t.same([c.tries(alone.eye(), alone.unlimited("y")) for _ in range(5)], ["ETIMEDOUT"] * 5,
           name + ": without a majority: ETIMEDOUT")
    t.ok(time.monotonic() - began < OP_TIMEOUT_S * t.SLOW,
         name + ": after the first one at once: five in %.3f s" % (time.monotonic() - began))
    t.ok(alone.says("no majority"), name + ": and the log says that it is missing")
    t.fails("ETIMEDOUT", name + ": mkdir", alone.eye().mkdir, alone.path("new"))
    t.fails("ESTALE", name + ": who lost reads so from `token`, by its path",
            holder.agent.cat, alone.path("job", "token"))
    t.fails("ESTALE", name + ": and so do others", alone.eye().cat, alone.path("job", "token"))
    t.fails("ETIMEDOUT", name + ": who holds by now is not known here",
            alone.eye().cat, alone.path("job", "holders"))
    t.ok(alone.state()["role"] != "leader", name + ": it does not lead")
    t.ok("index" in alone.cat(".lockfs", "locks"), name + ": .lockfs/locks can be read")
    t.ok("lockfs_leader 0" in alone.cat(".lockfs", "metrics"), name + ": and the metrics")
    t.ok(not waiter.ready(), name + ": who waits by flock, waits")

    t.ok(t.wait_until(lambda: all(misses(alone, other) for other in others)),
         name + ": it misses the others")
    cluster.heal()
    t.ok(t.wait_until(alone.serves, 30), name + ": when it is healed, it serves again")
    t.ok(t.wait_until(lambda: "answered again" in alone.log().rpartition("no majority")[2]),
         name + ": and the log says so")
    t.ok(t.wait_until(lambda: not any(misses(a, b) for a in cluster for b in cluster)),
         name + ": as all do of each that they missed")
    t.same(holder.says(), "ESTALE", name + ": what was lost stays lost")
    t.fails("ESTALE", name + ": for `token`, too", holder.agent.cat, alone.path("job", "token"))
    t.same([row.node for row in alone.rows("job", "holders")], [others[1].name],
           name + ": it knows who holds")
    fd = t.wait_until(lambda: _locks(b, others[1].path("ghost")))
    t.ok(fd, name + ": what was given up is free, though it may have been granted")
    t.same(c.held(ghost, fg), "ENODATA", name + ": and its handle holds nothing")
    ghost.kill()
    blocker.flock(fb, t.UNLOCK)
    t.same(t.outcome(waiter.finish, 30), None, name + ": and who waited is granted")
    t.ok(waiter.token_of(fw) > holder.number, name + ": with its number")
    for one in (holder, far):
        one.end()
    for agent in (waiter, blocker, b):
        agent.kill()
    cluster.wait_ready()


def short(cluster):
    """A cut that is over before a lease is: what was given up does not come back with the network."""
    alone, other = cluster.followers()
    holder = Holder(alone, "job", "x")
    ghost, b = alone.agent(), other.agent()
    fg = ghost.plain(alone.path("ghost"))
    for _ in range(10):
        cluster.isolate(alone)
        got = t.outcome(ghost.flock, fg, t.EXCLUSIVE | t.NONBLOCK)
        cluster.heal()
        kept = holder.says() == holder.number
        t.wait_until(alone.serves)
        if kept and holder.says() == holder.number:
            break
        # The machine was busy, and the lease has run out.
        holder.end()
        holder = Holder(alone, "job", "x")
    t.ok(kept, "a short cut: the lease is kept")
    t.same(got, "ETIMEDOUT", "what was asked for meanwhile, is given up")
    fd = t.wait_until(lambda: _locks(b, other.path("ghost")), 10)
    t.ok(fd, "and is free afterwards")
    t.same(c.held(ghost, fg), "ENODATA", "its handle holds nothing")
    for agent in (ghost, b):
        agent.kill()
    holder.end()
    cluster.wait_ready()


def nobody_left(cluster):
    """Each is alone: nothing is granted, and nothing breaks."""
    one, two, three = cluster
    holders = [Holder(node, t.UNLIMITED, "hold-%d" % node.number) for node in cluster]
    waiter = one.agent()
    fw = waiter.plain(one.path("free"))
    cluster.isolate(one)
    cluster.cut(two, three)
    began = time.monotonic()
    t.ok(t.wait_until(lambda: [holder.says() for holder in holders] == ["ESTALE"] * 3),
         "all are alone: all know that they have lost what they held")
    t.note("after %.2f s" % (time.monotonic() - began))
    waiter.begin("flock", fw, t.EXCLUSIVE)
    t.same([c.tries(node.eye(), node.unlimited("y")) for node in cluster], ["ETIMEDOUT"] * 3,
           "nothing is granted anywhere")
    t.same([node.state()["role"] == "leader" for node in cluster], [False] * 3, "nobody leads")
    t.ok(not waiter.ready(), "a flock that was begun meanwhile waits")
    cluster.heal()
    t.same(t.outcome(waiter.finish, 30), None, "until it is healed: then it is granted")
    cluster.wait_ready()
    t.ok(waiter.token_of(fw) > max(holder.number for holder in holders),
         "with a larger number than those before")
    for holder in holders:
        holder.end()
    waiter.kill()
    t.ok(t.wait_until(lambda: not one.rows("holders") + one.rows(t.UNLIMITED, "holders")),
         "and nobody is left")


def connects(cluster):
    return [re.search(r"^lockfs_peer_connects_total (\d+)$", node.cat(".lockfs", "metrics"), re.M)[1]
            for node in cluster]


def blinks(cluster):
    """Cuts that are over before TCP gives a connection up: all goes on, on the same ones."""
    alone = cluster.followers()[0]
    holder, a = Holder(alone, "job", "x"), alone.agent()
    done = replaced = tries = 0
    while done < 3 and replaced < 3 and tries < 50:
        tries += 1
        before, began = connects(cluster), time.monotonic()
        cluster.isolate(alone)
        time.sleep(BLINK_S)
        cluster.heal()
        in_time = time.monotonic() - began < PATIENCE_S / 2
        got, took = c.acquires_within(a, alone.unlimited("y"), c.FAILOVER_S)
        t.ok(isinstance(got, int), "a short cut: it is granted claims again, after %.2f s" % took)
        a.close(got)
        # On a busy machine TCP repeats what was lost too late, now and then.
        if in_time and connects(cluster) == before:
            done += 1
        elif in_time:
            replaced += 1
    t.ok(done == 3, "three times on the connections that there were, %d times on others" % replaced)
    t.same(holder.says(), holder.number, "nothing is lost")
    holder.end()
    a.kill()


def one_way(cluster, hears):
    """A follower that only hears the leader, or is only heard by it."""
    leader = cluster.leader()
    odd, other = cluster.others(leader)
    name = "a follower that is " + ("not heard" if hears else "deaf")
    holder, far = Holder(odd, "job", "x"), Holder(other, t.UNLIMITED, "far")
    b = other.agent()
    for node in (leader, other):
        cluster.cut(*((odd, node) if hears else (node, odd)), one_way=True)
    got, took = c.acquires_within(b, other.path("job", "x"), c.FAILOVER_S)
    said = holder.says()
    t.ok(isinstance(got, int), name + ": the others get what it held, %.2f s" % took)
    t.same(said, "ESTALE", name + ": and it knows by then")
    holder.check_loss(name)
    t.same(far.says(), far.number, name + ": the others have lost nothing")
    cluster.heal()
    t.ok(t.wait_until(odd.serves, 30), name + ": and is back when it is healed")
    for one in (holder, far):
        one.end()
    b.kill()
    cluster.wait_ready()


def test():
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", str(OP_TIMEOUT_S))).start()
    cluster.nodes[0].eye().mkdir(cluster.nodes[0].path("job"))
    cluster.nodes[0].make_unlimited()
    minority(cluster, cluster.leader(), "the leader")
    minority(cluster, cluster.followers()[0], "a follower")
    short(cluster)
    blinks(cluster)
    one_way(cluster, True)
    one_way(cluster, False)
    nobody_left(cluster)
    c.check_equal(cluster)


t.main(test)
