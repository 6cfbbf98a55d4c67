#!/usr/bin/python3 -B
"""Tests long, short and one-way network partitions, and a network that drops large packets. A holder that is cut off
must learn of its loss before another node gets the lock."""

import os
import re
import select
import signal
import time

import cluster_test as c
import lockfs_test as t

OP_TIMEOUT_S = 1
# The value of LIMIT_PEER_TIMEOUT_MS in seconds, and the length of a cut that is too short to reach it.
TIMEOUT_S, BLINK_S = 1, 0.25


class Holder:
    """Holds a lock, and watches for its loss in every supported way."""

    def __init__(self, node, *names):
        self.node, self.names = node, names
        self.agent = node.agent()
        self.fd = self.agent.open(node.path(*names), os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o666)
        # Open `token` now, because that is impossible without a quorum.
        self.token = self.agent.open(node.path(*names[:-1], "token"), os.O_RDONLY)
        self.number = self.agent.token_of(self.fd)
        self.agent.on_loss(self.fd, signal.SIGUSR1)
        self.poller = self.agent.child()
        self.poller.begin("poll_loss", self.fd, 60000 * t.SLOW)

    def says(self):
        return c.token_or_errno(self.agent, self.fd)

    def check_loss(self, name):
        """Checks that every method reports the loss. Call this after the lock was granted to another process."""
        agent, fd = self.agent, self.fd
        t.same(self.says(), "ESTALE", name + ": the ioctl for the token of a lost claim fails with ESTALE")
        t.ok(signal.SIGUSR1 in agent.signals_seen(), name + ": the holder of a lost claim gets its signal")
        t.ok(self.poller.ready(1), name + ": poll of a lost claim returns")
        events = self.poller.finish()
        t.same(events & (select.POLLERR | select.POLLHUP), select.POLLERR | select.POLLHUP,
               name + ": poll of a lost claim reports POLLERR and POLLHUP")
        t.fails("ESTALE", name + ": a read of a lost claim", agent.pread, fd, 10, 0)
        t.fails("ESTALE", name + ": a write to a lost claim", agent.write, fd, b"x")
        t.fails("ESTALE", name + ": flock of a lost claim", agent.flock, fd, t.EXCLUSIVE | t.NONBLOCK)
        t.fails("ESTALE", name + ": the ioctl for the lease of a lost claim", agent.lease_of, fd)
        t.fails("ESTALE", name + ": a read of `token` that was opened before the loss", agent.pread, self.token, 100, 0)

    def end(self):
        self.poller.kill()
        self.agent.kill()


def _locks(agent, path):
    fd = t.outcome(agent.flock_file, path, t.EXCLUSIVE | t.NONBLOCK)
    return fd if isinstance(fd, int) else None


def misses(node, other):
    """
    Returns whether the node's last log line about `other` says that it is unreachable. A node
    notices that only if it has something to send.
    """
    said = re.findall(r"node (?:node)?%d \(.*?\) (is lost|cannot be reached|is reachable)" % other.number,
                      node.log())
    return said[-1:] not in ([], ["is reachable"])


def minority(cluster, alone, name):
    """One node is cut off from the others, which go on."""
    others = cluster.others(alone)
    holder = Holder(alone, "job", "x")
    far = Holder(others[0], t.UNLIMITED, "far")
    waiter = alone.agent()
    fw = waiter.plain(alone.path("queue"))
    queue_holder = others[1].agent()
    fb = queue_holder.flock_file(others[1].path("queue"), t.EXCLUSIVE)
    waiter.begin("flock", fw, t.EXCLUSIVE)
    t.ok(t.comes_true(lambda: others[0].rows("waiters")), name + ": a waiter is queued before the cut")
    b = others[1].agent()
    # Wait longer than one TTL, so that only renewals keep the lock.
    granted = time.monotonic()
    t.wait_until(lambda: time.monotonic() > granted + 1.5 * c.TTL_S)
    ghost = alone.agent()
    fg = ghost.plain(alone.path("ghost"))
    cluster.isolate(alone)
    ghost.begin("flock", fg, t.EXCLUSIVE | t.NONBLOCK)
    t.same(holder.says(), holder.number, name + ": a cut-off holder holds for the rest of its lease")
    got, took = c.acquires_within(b, others[1].path("job", "x"), c.FAILOVER_S)
    said = holder.says()  # ask immediately after the other node's grant
    t.ok(isinstance(got, int), name + ": the majority gets the lock of a cut-off holder")
    t.same(said, "ESTALE", name + ": a cut-off holder gets ESTALE before the next grant")
    t.ok(took >= c.TTL_S / 2, name + ": the next grant waits for the cut-off holder's lease: %.2f s" % took)
    holder.check_loss(name)
    t.ok(b.token_of(got) > holder.number, name + ": the holder after a cut gets a larger token")
    t.same(far.says(), far.number, name + ": the majority loses no claim")

    t.fails("ETIMEDOUT", name + ": a non-blocking flock right after the cut", ghost.finish)
    t.wait_until(lambda: c.try_acquire(alone.shared_agent(), alone.unlimited("y")) == "ETIMEDOUT")
    began = time.monotonic()
    t.same([c.try_acquire(alone.shared_agent(), alone.unlimited("y")) for _ in range(5)], ["ETIMEDOUT"] * 5,
           name + ": O_EXCL without a quorum fails with ETIMEDOUT")
    t.ok(time.monotonic() - began < OP_TIMEOUT_S * t.SLOW,
         name + ": after the first timeout calls fail at once: five in %.3f s" % (time.monotonic() - began))
    t.ok(alone.wait_for_log("no quorum"), name + ": the log of the cut-off node says that there is no quorum")
    t.fails("ETIMEDOUT", name + ": mkdir without a quorum", alone.shared_agent().mkdir, alone.path("new"))
    t.fails("ESTALE", name + ": the former holder's read of `token` by its path",
            holder.agent.cat, alone.path("job", "token"))
    t.fails("ETIMEDOUT", name + ": another process's read of `token` on the cut-off node",
            alone.shared_agent().cat, alone.path("job", "token"))
    t.fails("ETIMEDOUT", name + ": a read of `holders` without a quorum",
            alone.shared_agent().cat, alone.path("job", "holders"))
    t.ok(alone.state()["role"] != "leader", name + ": the cut-off node is not the leader")
    t.ok("index" in alone.cat(".lockfs", "locks"), name + ": .lockfs/locks can be read without a quorum")
    t.ok("lockfs_leader 0" in alone.cat(".lockfs", "metrics"), name + ": the metrics can be read without a quorum")
    t.ok(not waiter.ready(), name + ": a flock waiter keeps waiting without a quorum")

    t.ok(t.comes_true(lambda: all(misses(alone, other) for other in others)),
         name + ": the cut-off node logs that it cannot reach the others")
    cluster.heal()
    t.ok(t.comes_true(alone.serves, 30), name + ": the node serves again after the cut")
    t.ok(t.comes_true(lambda: "answered again" in alone.log().rpartition("no quorum")[2]),
         name + ": the log says that the quorum has answered again")
    t.ok(t.comes_true(lambda: not any(misses(a, b) for a in cluster for b in cluster)),
         name + ": all nodes log that they reach each other again")
    t.same(holder.says(), "ESTALE", name + ": a lost claim stays lost after the cut")
    t.fails("ESTALE", name + ": the former holder's read of `token` after the cut",
            holder.agent.cat, alone.path("job", "token"))
    t.same([row.node for row in alone.rows("job", "holders")], [others[1].name],
           name + ": the node lists the new holder after the cut")
    fd = t.comes_true(lambda: _locks(b, others[1].path("ghost")))
    t.ok(fd, name + ": a lock whose request timed out is free after the cut")
    t.same(c.token_or_errno(ghost, fg), "ENODATA", name + ": the handle of a request that timed out holds nothing")
    ghost.kill()
    queue_holder.flock(fb, t.UNLOCK)
    t.same(t.outcome(waiter.finish, 30), None, name + ": a waiter from before the cut gets the lock")
    t.ok(waiter.token_of(fw) > holder.number, name + ": a waiter from before the cut gets a larger token")
    for one in (holder, far):
        one.end()
    for agent in (waiter, queue_holder, b):
        agent.kill()
    cluster.wait_ready()


def short(cluster):
    """A cut is shorter than a lease. A request that timed out during the cut holds nothing afterwards."""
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
    t.same(got, "ETIMEDOUT", "a non-blocking flock during a short cut times out")
    fd = t.comes_true(lambda: _locks(b, other.path("ghost")), 10)
    t.ok(fd, "a lock whose request timed out in a short cut is free afterwards")
    t.same(c.token_or_errno(ghost, fg), "ENODATA", "the handle of a request that timed out in a short cut holds nothing")
    for agent in (ghost, b):
        agent.kill()
    holder.end()
    cluster.wait_ready()


def nobody_left(cluster):
    """Each node is cut off from both others: nothing is granted, and nothing breaks."""
    one, two, three = cluster
    holders = [Holder(node, t.UNLIMITED, "hold-%d" % node.number) for node in cluster]
    waiter = one.agent()
    fw = waiter.plain(one.path("free"))
    cluster.isolate(one)
    cluster.cut(two, three)
    began = time.monotonic()
    t.ok(t.comes_true(lambda: [holder.says() for holder in holders] == ["ESTALE"] * 3),
         "all holders get ESTALE when all nodes are cut apart")
    t.note("after %.2f s" % (time.monotonic() - began))
    waiter.begin("flock", fw, t.EXCLUSIVE)
    t.same([c.try_acquire(node.shared_agent(), node.unlimited("y")) for node in cluster], ["ETIMEDOUT"] * 3,
           "no node grants a lock when all are cut apart")
    t.same([node.state()["role"] == "leader" for node in cluster], [False] * 3, "no node leads when all are cut apart")
    t.ok(not waiter.ready(), "a blocking flock waits while all nodes are cut apart")
    cluster.heal()
    t.same(t.outcome(waiter.finish, 30), None, "the waiting flock is granted when the nodes are joined again")
    cluster.wait_ready()
    t.ok(waiter.token_of(fw) > max(holder.number for holder in holders),
         "the token after a full partition is larger than all before")
    for holder in holders:
        holder.end()
    waiter.kill()
    t.ok(t.comes_true(lambda: not one.rows("holders") + one.rows(t.UNLIMITED, "holders")),
         "no holder is left after the full partition")


def connects(cluster):
    return [re.search(r"^lockfs_peer_connects_total (\d+)$", node.cat(".lockfs", "metrics"), re.M)[1]
            for node in cluster]


def blinks(cluster):
    """Cuts that end before TCP gives up: the nodes go on with the same connections."""
    alone = cluster.followers()[0]
    holder, a = Holder(alone, "job", "x"), alone.agent()
    done = replaced = tries = 0
    while done < 3 and replaced < 3 and tries < 50:
        tries += 1
        before, began = connects(cluster), time.monotonic()
        cluster.isolate(alone)
        time.sleep(BLINK_S)
        cluster.heal()
        in_time = time.monotonic() - began < TIMEOUT_S / 2
        got, took = c.acquires_within(a, alone.unlimited("y"), c.FAILOVER_S)
        t.ok(isinstance(got, int), "a node grants locks again after a brief cut, in %.2f s" % took)
        a.close(got)
        # On a busy machine, TCP occasionally retransmits too late, and the connection is replaced.
        if in_time and connects(cluster) == before:
            done += 1
        elif in_time:
            replaced += 1
    t.ok(done == 3, "the connections survive three brief cuts; %d others replaced them" % replaced)
    t.same(holder.says(), holder.number, "no claim is lost by brief cuts")
    holder.end()
    a.kill()


def one_way(cluster, hears):
    """A follower that only receives from the other nodes, or only sends to them."""
    leader = cluster.leader()
    odd, other = cluster.others(leader)
    name = "a follower that is " + ("unable to send" if hears else "unable to receive")
    holder, far = Holder(odd, "job", "x"), Holder(other, t.UNLIMITED, "far")
    b = other.agent()
    for node in (leader, other):
        cluster.cut(*((odd, node) if hears else (node, odd)), one_way=True)
    got, took = c.acquires_within(b, other.path("job", "x"), c.FAILOVER_S)
    said = holder.says()
    t.ok(isinstance(got, int), name + ": another node gets its lock, after %.2f s" % took)
    t.same(said, "ESTALE", name + ": the holder there gets ESTALE before the next grant")
    holder.check_loss(name)
    t.same(far.says(), far.number, name + ": the other nodes lose no claim")
    cluster.heal()
    t.ok(t.comes_true(odd.serves, 30), name + ": the follower serves again after the cut")
    for one in (holder, far):
        one.end()
    b.kill()
    cluster.wait_ready()


def cuts():
    """The network is cut. The minority loses its claims, and its holders learn that before the next grant."""
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", str(OP_TIMEOUT_S))).start()
    cluster.nodes[0].shared_agent().mkdir(cluster.nodes[0].path("job"))
    cluster.nodes[0].make_unlimited()
    minority(cluster, cluster.leader(), "the leader")
    minority(cluster, cluster.followers()[0], "a follower")
    short(cluster)
    blinks(cluster)
    one_way(cluster, True)
    one_way(cluster, False)
    nobody_left(cluster)
    c.check_equal(cluster)


def wrong_mtu():
    """A voter that does not receive large packets is reported as stuck, and does not count towards fault tolerance."""
    cluster = c.Cluster().start()
    leader = cluster.leader()
    sound, deaf = cluster.others(leader)

    def all_tolerate(count):
        return all("\nlockfs_failures_tolerated %d\n" % count in node.cat(".lockfs", "metrics") for node in cluster)

    def is_known():
        return "stuck" in deaf.state() and all(node.members()[deaf.name][2] == "stuck" for node in (leader, sound))

    cluster.drop([(leader, deaf), (sound, deaf)], longer_than=1400)
    leader.init.run("sh", "-c", 'head -c 3000 /dev/zero >"$0"', leader.path("files", "data"))
    t.ok(t.comes_true(is_known, 40 * t.SLOW), "all nodes learn that a voter without large packets is stuck")
    t.ok(all_tolerate(0), "no node tolerates a failure beside a stuck voter")
    t.ok("would leave no quorum" in str(sound.member("remove", leader.name)),
         "a removal that would rely on a stuck voter is refused")
    cluster.heal()
    t.ok(t.comes_true(lambda: all_tolerate(1), 40 * t.SLOW), "a voter counts again when large packets reach it")


def test():
    t.separately(cuts, wrong_mtu)


t.main(test)
