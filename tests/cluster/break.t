#!/usr/bin/python3 -B
"""Tests `lockfs break` and rm when the holder's node cannot confirm that it has notified the holder."""

import os

import cluster_test as c
import lockfs_test as t

NOBODY = 65534
LOCKFS = t.BUILD + "/lockfs"


def sh(agent, script):
    return agent.shell(script.replace("lockfs ", "'%s' " % t.for_all_users(LOCKFS), 1))


def hold(node, name, ttl, delay="0"):
    agent = node.agent()
    agent.mkdir(node.path(name))
    node.put(ttl, name, ".ttl")
    node.put(delay, name, ".delay")
    agent.flock_file(node.path(name, "x"), t.EXCLUSIVE)
    return agent


def boot_again(node):
    """Restarts the daemon so that it cannot prove that the previous one is dead, as after a reboot."""
    node.kill()
    lock = node.data + "/lock"
    os.link(lock, t.base() + "/old-lock")  # so that the new file has another inode
    os.unlink(lock)
    node.start()


def short_ttl(cluster, one, two):
    """The holder's node is cut off."""
    holder = hold(two, "short", "5", delay="1")
    cluster.isolate(two)
    result = sh(one.agent(), "lockfs break " + one.path("short"))
    t.same((result.returncode, one.cat("short", "holders")), (0, ""),
           "under a short TTL break waits until the claim and its delay have ended")
    t.ok("up to 6 s" in result.stderr, "break says how long it waits: " + result.stderr.strip())
    t.ok("the lock is now broken" in result.stderr, "break says that it has succeeded after the wait")
    t.ok(holder.is_paused(), "the holder that was cut off is paused by then")
    cluster.heal()
    cluster.wait_ready(two)


def rebooted(cluster, one, two, learner):
    hold(two, "long", "1h", delay="1h")
    boot_again(two)
    cluster.wait_ready(two)
    lock, root = one.path("long"), one.agent()
    one.put("5", "long", ".ttl")
    result = root.shell("rm -v %s/x" % lock)
    t.same((result.returncode, result.stdout, "busy" in result.stderr), (1, "", True),
           "rm -v does not say that it has removed the lock of a machine that has booted again")
    t.fails("EINPROGRESS", "LOCKFS_IOC_FORCE does not succeed while the claim stays", root.force,
            lock + "/x")
    result = sh(root, "lockfs break " + lock)
    t.same((result.returncode, len(one.rows("long", "holders"))), (75, 1),
           "under a TTL of 1 h break exits with 75")
    t.ok(all(word in result.stderr for word in ("up to 2 h", "node2", "--dead")),
         "break names the TTL of the grant plus the delay, the machine and --dead: " + result.stderr.strip())
    t.same(sh(root, "lockfs break -w 0 " + lock).returncode, 75, "break -w 0 exits with 75")

    root.chown(lock, NOBODY, NOBODY)
    result = sh(root, "setpriv --reuid=%d lockfs break --dead %s" % (NOBODY, lock))
    t.same((result.returncode, "root" in result.stderr), (77, True), "the lock's owner may not use --dead")
    result = sh(learner.agent(), "lockfs break --dead " + learner.path("long"))
    t.same((result.returncode, "voter" in result.stderr), (77, True), "root on a learner may not use --dead")
    t.same(len(one.rows("long", "holders")), 1, "a --dead that is refused ends nothing")

    token = one.rows("long", "holders")[0].token
    result = sh(two.agent(), "lockfs break --dead " + two.path("long"))
    t.same((result.returncode, one.cat("long", "holders")), (0, ""),
           "root on a voter frees the lock by --dead, without a delay")
    for node in (one, two, learner):
        t.ok(node.wait_for_log("on node2 declared node2 dead, which ended the claim " + token),
             "the log of %s says who declared which machine dead" % node.name)
    t.ok('"declared_dead"' in one.cat(".lockfs", "events"), "`events` has the declaration")


def living(one, two):
    holder = hold(two, "living", "1h")
    before = len(one.log())
    t.same(sh(one.agent(), "lockfs break --dead " + one.path("living")).returncode, 0,
           "--dead of a machine that answers succeeds")
    t.ok(holder.is_killed(), "the holder on a machine that answers is killed")
    t.ok("declared" not in one.log_since(before), "a machine that answers is not declared dead")


def wrongly_declared(cluster, one, two):
    holder = hold(two, "wrong", "1h")
    waiter = two.agent()
    waiter.begin("flock_file", two.path("wrong", "y"), t.EXCLUSIVE)
    t.wait_until(lambda: one.rows("wrong", "waiters"))
    cluster.isolate(two)
    t.same((sh(one.agent(), "lockfs break --dead " + one.path("wrong")).returncode,
            one.cat("wrong", "holders")), (0, ""),
           "--dead does not pass the lock to a waiter on the dead machine")
    cluster.heal()
    t.ok(holder.is_killed(), "a machine that was declared dead and comes back kills its holder")
    cluster.wait_ready(two)


def several_users(cluster, one, two):
    """Root's own claim ends at once, but another user's later one is on a node that is cut off."""
    root, other = one.agent(), two.agent()
    other.setresuid(NOBODY, NOBODY, NOBODY)
    root.mkdir(one.path("mixed"))
    root.chmod(one.path("mixed"), 0o777)
    one.put("1h", "mixed", ".ttl")
    root.flock_file(one.path("mixed", "x"), t.SHARED)
    other.flock_file(two.path("mixed", "x"), t.SHARED)
    cluster.isolate(two)
    t.same(sh(one.agent(), "lockfs break -w 1 " + one.path("mixed")).returncode, 75,
           "break does not succeed while the claim of another user stays")
    cluster.heal()
    cluster.wait_ready(two)


def test():
    cluster = c.Cluster(*c.QUICK, count=4, always=("--op-timeout", "2"))
    learner = cluster.nodes[3]
    cluster.start(*cluster.nodes[:3])
    learner.start("--join", cluster.leader().member("add", "--learner", "--print-only")[1].strip())
    cluster.wait_ready(learner)
    one, two = cluster.nodes[:2]
    short_ttl(cluster, one, two)
    rebooted(cluster, one, two, learner)
    living(one, two)
    wrongly_declared(cluster, one, two)
    several_users(cluster, one, two)
    c.check_equal(cluster)


t.main(test)
