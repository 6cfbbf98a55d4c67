#!/usr/bin/python3 -B
"""No holder is killed by an outage of all nodes for 12 s or 70 s. Lockfiles stay fenced when their daemon exits."""

import time

import cluster_test as c
import fenced_test as f
from cluster_test import t

SCRIPTS = {"flock-%d": f.FLOCK, "signed-%d.lock": f.LOCKFILE, "run-%d": "$LOCKFS run $F -- $WORK"}
# Only the process that has locked by fcntl is paused. The loop shares its descriptor, and keeps asking for the token.
MONITORED = """exec 9>$F
while sleep 0.5; do $LOCKFS token 9 2>>$N.errors; done &
python3 -c 'import fcntl, os, sys; fcntl.lockf(9, fcntl.LOCK_EX); os.execv(sys.argv[1], sys.argv[1:])' $WORK
kill $!"""


def hold(node):
    """An agent with a claim by O_EXCL and one by flock, and a function that returns their tokens."""
    agent = node.agent()
    fds = [agent.acquire(node.unlimited(node.name)), agent.flock_file(node.path(node.name), t.EXCLUSIVE)]
    return agent, lambda: [c.token_or_errno(agent, fd) for fd in fds]


def abort(node):
    node.init.run_program(["umount", "-f", node.mount])
    node.wait()


def check_outages(cluster):
    first, second = cluster.nodes[:2]
    first.make_unlimited()
    jobs = [f.Job(node, name % node.number, script) for node in cluster for name, script in SCRIPTS.items()]
    monitored = f.Job(first, "monitored", MONITORED)
    jobs.append(monitored)
    agents, tokens = zip(*map(hold, cluster))
    before = [read() for read in tokens]
    for outage_s in 12, 70:
        wanted = "wanted-%d" % outage_s
        fd = agents[2].flock_file(cluster.nodes[2].path(wanted), t.EXCLUSIVE)
        agents[0].begin("flock", agents[0].plain(first.path(wanted)), t.EXCLUSIVE)
        t.wait_until(lambda: first.state()["waiters"] == "1")
        for node in cluster:
            cluster.isolate(node)
        agents[1].begin("mkdir", second.path("files", wanted))
        time.sleep(outage_s)
        t.same({job.state() for job in jobs if outage_s > 20 or ".lock" not in job.name}, {"paused"},
               "%d s: the holders are paused" % outage_s)
        cluster.heal()
        t.ok(f.reach_state("runs", *jobs), "%d s: all holders go on" % outage_s)
        agents[2].close(fd)
        t.same(t.outcome(agents[0].finish), None, "%d s: a paused waiter gets its second lock" % outage_s)
        t.ok(t.outcome(agents[1].finish) != "EINTR", "%d s: the pause interrupts no call on the mount" % outage_s)
        t.same([read() for read in tokens], before, "%d s: the tokens stay" % outage_s)
        cluster.wait_ready()
    t.ok("no quorum" in t.cat(monitored.notes + ".errors"), "a monitor is told that the cluster does not answer")
    t.ok(jobs[0].is_reported("resumed"), "the journal names the resumed process and its lock")
    return [job for job in jobs if ".lock" in job.name]


def check_lockfiles(cluster, restarted, cut, ended):
    abort(restarted.node)
    restarted.node.start()
    cluster.wait_ready(restarted.node)
    abort(ended.node)
    cluster.isolate(cut.node)
    cut.node.kill()
    cut.node.start()
    t.ok(f.reach_state("paused", cut, timeout_s=60), "a daemon that starts during a cut pauses the holder of a lockfile")
    worked = cut.worked_at()
    f.give_up_mount(cut.node)
    t.same((cut.state(), cut.worked_at()), ("paused", worked), "the holder of a lockfile stays paused when a worker starts over")
    t.ok(f.reach_state("ended", ended), "the holder of a lockfile is killed if no daemon comes back")
    t.same(restarted.state(), "runs", "the holder of a lockfile runs on if the next daemon comes in time")
    t.ok(t.comes_true(lambda: not f.fencers(ended.node) and len(f.fencers(restarted.node)) == 1),
         "no fencer of an earlier daemon is left behind")


def test():
    cluster = f.cluster("--ttl", "6", "--election-ms", "400", learners=1)
    check_lockfiles(cluster, *check_outages(cluster)[1:])


t.main(test, limit_s=400)
