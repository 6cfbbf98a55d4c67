#!/usr/bin/python3 -B
"""Three nodes show the same directory tree, and a lock that is acquired on one is held on all."""

import fcntl
import re

import cluster_test as c
import lockfs_test as t


def creating(cluster):
    one, two, three = cluster
    a, b = one.agent(), two.agent()
    a.mkdir(one.path("job"))
    t.same(["job" in node.ls() for node in cluster], [True] * 3, "a lock is seen everywhere")
    t.fails("EEXIST", "mkdir of an existing lock on another node", b.mkdir, two.path("job"))
    fd = a.acquire(one.path("job", "x"))
    number = a.token_of(fd)
    t.same([node.cat("job", "token") for node in cluster], ["%d\n" % number] * 3,
           "all nodes show the holder's token")
    for node in cluster:
        row = node.rows("job", "holders")[0]
        t.same((row.token, row.mode, row.node, row.pid, row.file),
               (str(number), "exclusive", "node1", a.pid, "x"), "node %d lists the holder" % node.number)
    t.same([node.ls("job") for node in cluster],
           [[name for name in one.ls("job")]] * 3, "the claim is listed everywhere")
    t.ok("x" in two.ls("job"), "another node lists the claim by its name")
    a.write(fd, b"mine")
    t.same([node.cat("job", "x") for node in cluster], ["mine"] * 3, "all nodes read the content of the claim")
    t.fails("EEXIST", "O_EXCL of a name that another node holds", b.acquire, two.path("job", "x"))
    t.fails("EEXIST", "O_EXCL of another name in a lock that another node holds", b.acquire, two.path("job", "y"))
    t.fails(("EWOULDBLOCK", "EAGAIN"), "flock in a lock that another node holds",
            b.flock_file, two.path("job", "y"), t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EBUSY", "unlink of another node's claim", b.unlink, two.path("job", "x"))
    a.close(fd)
    got, took = c.acquires_within(b, two.path("job", "x"), 10)
    t.ok(isinstance(got, int), "after the holder's close another node gets the lock")
    t.ok(took < c.TTL_S / 2, "a closed lock is free long before its lease would end: %.3f s" % took)
    t.ok(b.token_of(got) > number, "the next holder gets a larger token")
    t.same(three.rows("job", "holders")[0].node, "node2", "the third node lists the new holder")
    third = three.agent()
    b.kill()
    fd, took = c.acquires_within(third, three.path("job", "x"), 10)
    t.ok(isinstance(fd, int) and took < c.TTL_S / 2,
         "the lock of a killed holder is free at once: %.3f s" % took)
    third.kill()
    a.kill()


def waiting(cluster, name, lock, unlock):
    one, two, three = cluster
    a, b = one.agent(), three.agent()
    os_path = [node.path("job", name) for node in cluster]
    fa, fb = a.plain(os_path[0]), b.plain(os_path[2])
    t.same(lock(a, fa, True), None, name + ": a free lock is granted")
    first = a.token_of(fa)
    t.ok(lock(b, fb, False) in ("EWOULDBLOCK", "EAGAIN"), name + ": a held lock is refused on another node")
    b.begin(*lock(None, fb, True))
    t.ok(t.comes_true(lambda: [row.node for row in two.rows("job", "waiters")] == ["node3"]),
         name + ": a third node lists the waiter")
    t.ok(not b.ready(), name + ": the waiter blocks while the lock is held")
    unlock(a, fa)
    t.same(t.outcome(b.finish), None, name + ": the waiter gets the lock after the unlock")
    t.ok(b.token_of(fb) > first, name + ": the waiter gets a larger token")
    t.same([row.node for row in one.rows("job", "holders")], ["node3"], name + ": the first node lists the new holder")
    a.begin(*lock(None, fa, True))
    t.ok(t.comes_true(lambda: two.rows("job", "waiters")), name + ": the former holder is listed as a waiter")
    b.kill()
    t.same(t.outcome(a.finish, 10), None, name + ": the waiter gets the lock when the holder is killed")
    a.kill()
    t.ok(t.comes_true(lambda: two.cat("job", "holders") == ""), name + ": no holder is left after both are killed")


def by_flock(agent, fd, wait):
    operation = t.EXCLUSIVE | (0 if wait else t.NONBLOCK)
    return ("flock", fd, operation) if agent is None else t.outcome(agent.flock, fd, operation)


def by_fcntl(agent, fd, wait):
    command = fcntl.F_SETLKW if wait else fcntl.F_SETLK
    if agent is None:
        return ("lock_range", fd, command, fcntl.F_WRLCK)
    return t.outcome(agent.lock_range, fd, command, fcntl.F_WRLCK)


def settings(cluster):
    one, two, three = cluster
    a = one.agent()
    a.mkdir(one.path("pool"))
    for name, text in ((".limit", "2"), (".ttl", "7"), (".delay", "1")):
        a.put(one.path("pool", name), text + "\n")
        t.same([node.cat("pool", name) for node in cluster], [text + "\n"] * 3,
               name + " is the same everywhere")
    a.mkdir(one.path("folder"))
    a.put(one.path("folder", ".release"), "never\n")
    t.same([node.cat("folder", ".release") for node in cluster], ["never\n"] * 3, ".release is the same everywhere")
    three.put("0", "pool", ".delay")
    agents = [node.agent() for node in cluster]
    got = [c.try_acquire(agent, node.path("pool", "x%d" % node.number))
           for agent, node in zip(agents, cluster)]
    t.same([isinstance(one_of, int) for one_of in got], [True, True, False],
           "a semaphore of two admits two of three nodes")
    t.same(got[2], "EEXIST", "the third claim of a semaphore of two gets EEXIST")
    t.same(sorted(row.node for row in three.rows("pool", "holders")), ["node1", "node2"],
           "the refused node lists both holders of the semaphore")
    t.fails("EINVAL", "setting a limit below the number of holders", two.put, "1", "pool", ".limit")
    for agent in agents:
        agent.kill()
    t.ok(t.comes_true(lambda: three.cat("pool", "holders") == ""),
         "the semaphore is empty after its holders are killed")
    two.shared_agent().rmdir(two.path("pool"))
    t.same(["pool" in node.ls() for node in cluster], [False] * 3, "a removed lock is gone on all nodes")
    t.fails("ENOENT", "reading .limit of a removed lock", one.cat, "pool", ".limit")


def about(cluster):
    roles = [node.state()["role"] for node in cluster]
    t.same(sorted(roles), ["follower", "follower", "leader"], "exactly one node is the leader")
    t.same([node.state()["node"] for node in cluster], ["node1", "node2", "node3"], "each node reports its own name")
    for name in ("ttl_ms", "term"):
        t.same(len({node.state()[name] for node in cluster}), 1, "all nodes report the same " + name)
    t.same(cluster.nodes[0].state()["ttl_ms"], "3000", "the TTL is the one given by --ttl")


def counts(cluster):
    """The counters of the connections between nodes are summed up when the metrics are read."""
    def sent():
        said = cluster.nodes[0].cat(".lockfs", "metrics")
        return int(re.search(r"^lockfs_peer_messages_sent_total (\d+)$", said, re.M)[1])
    before = sent()
    t.ok(before > 0 and t.comes_true(lambda: sent() > before), "messages of peers are counted")


def members(cluster):
    leader = cluster.leader()
    for node in cluster:
        t.same([line.split()[:5] for line in node.cat(".lockfs", "members").splitlines()],
               [[other.name, "voter", "leader" if other is leader else "follower",
                 "self" if other is node else "up", "%s:%d" % (other.address(), c.PORT)]
                for other in cluster], "node %d knows the members" % node.number)
    leader.kill()
    new = cluster.leader(*cluster.others(leader))
    for node in cluster.others(leader):
        t.ok(t.comes_true(lambda: ["voter", "follower", "down"] ==
                          node.cat(".lockfs", "members").splitlines()[leader.number - 1]
                          .split()[1:4]), "node %d lists the killed leader as down" % node.number)
        t.same([line.split()[2] for line in node.cat(".lockfs", "members").splitlines()],
               ["leader" if other is new else "follower" for other in cluster],
               "a surviving node lists the new leader")
    leader.start()
    cluster.wait_ready()


def test():
    cluster = c.Cluster(*c.QUICK).start()
    about(cluster)
    creating(cluster)
    waiting(cluster, "flock", by_flock, lambda agent, fd: agent.flock(fd, t.UNLOCK))
    waiting(cluster, "fcntl", by_fcntl,
            lambda agent, fd: agent.lock_range(fd, fcntl.F_SETLK, fcntl.F_UNLCK))
    settings(cluster)
    members(cluster)
    counts(cluster)


t.main(test, old=33)
