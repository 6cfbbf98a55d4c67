#!/usr/bin/python3 -B
"""No two commands in a pool have the same LOCKFS_SLOT at the same time (rule C31)."""

import os

import cluster_test as c
import lockfs_test as t
import supervised_test as s

LOCKFS = t.BUILD + "/lockfs"
# Each slot stands for a device, modelled by a local flock. The script prints its slot, and "shared" if that is in use.
USE = 'exec 9>"$BASE/device-$LOCKFS_SLOT"; flock -n 9 || echo shared; echo "slot $LOCKFS_SLOT"; exec sleep %s'


class Holder:
    count = 0

    def __init__(self, node, *options, seconds=1000):
        Holder.count += 1
        self.log_path = "%s/holder-%d.log" % (t.base(), Holder.count)
        self.process = c.Process(node.init, [LOCKFS, "run", *options, node.path("pool"), "-c", USE % seconds],
                                 self.log_path, {"BASE": t.base()})

    def slot(self):
        """Waits for the command to start. Returns its slot number, or its whole output if the slot was in use."""
        t.wait_until(lambda: "slot" in t.cat(self.log_path), 60)
        said = t.cat(self.log_path)
        return int(said.split()[1]) if said.startswith("slot ") else said

    def end(self):
        self.process.terminate()
        self.process.wait()


def crowd(cluster):
    holders = [Holder(node, "--slots", "3", seconds=0.05) for _ in range(6) for node in cluster]
    t.same({holder.slot() for holder in holders} - {1, 2, 3}, set(), "18 commands on three machines share no slot of three")
    for holder in holders:
        holder.process.wait()


def made_and_removed(cluster):
    """Renewing a lock that is not held creates the pool, fails, and removes it again. All nodes do that at once."""
    script = "for i in $(seq 40); do %s lock --slots 2 --renew --reason x %s 2>&1; done"
    agents = [node.agent() for node in cluster]
    for agent, node in zip(agents, cluster):
        agent.begin("shell", script % (LOCKFS, node.path("brief")))
    said = [line for agent in agents for line in agent.finish(120).stdout.splitlines()]
    t.same(([line for line in said if "not renewed" not in line], len(said)), ([], 120),
           "--slots does not fail because another caller has just removed the pool that it had created")


def environment(node):
    def slot(*words):
        return node.shared_agent().shell("LOCKFS_SLOT=7 %s run %s -c 'echo ${LOCKFS_SLOT-none}'" % (LOCKFS, " ".join(words))).stdout
    t.same([slot(node.path("pool")), slot(node.path("file.lock")), slot("--shared", node.path("pool"))],
           ["1\n", "none\n", "none\n"], "a plain run gets its own number or none, and never an inherited one")


@t.without_fencing("a paused command would keep the flock that stands for its device")
def failures(cluster):
    first, second = cluster.followers()
    third = cluster.leader()
    holders = []
    for node in (first, second, third):
        holders.append(Holder(node, "--slots", "3"))
        holders[-1].slot()
    t.same([holder.slot() for holder in holders], [1, 2, 3], "each holder gets the lowest free number")

    waiter = Holder(third, "--slots", "3")
    t.wait_until(lambda: len(third.rows("pool", "waiters")) == 1)
    third.put("4", "pool", ".limit")
    t.same(waiter.process.wait(), 64, "a command that waited for one of three slots is not given a fourth")
    third.put("3", "pool", ".limit")

    s.reload(second)
    waiter = Holder(second)
    cluster.isolate(first)
    t.same(waiter.slot(), 1, "after a live restart, the number of a holder that is cut off passes on when its command has ended")
    cluster.heal()
    cluster.wait_ready(*cluster)

    successor = Holder(first)
    token = [row.token for row in third.rows("pool", "holders") if row.node == second.name][0]
    third.shared_agent().shell("%s break --token %s %s" % (LOCKFS, token, third.path("pool")))
    t.same(successor.slot(), 2, "the number of a holder that is broken passes on when its command has ended")
    for holder in (holders[2], waiter, successor):
        holder.end()


def test():
    cluster = s.cluster("--ttl", "5")
    crowd(cluster)
    made_and_removed(cluster)
    environment(cluster.leader())
    failures(cluster)


t.main(test)
