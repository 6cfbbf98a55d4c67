#!/usr/bin/python3 -B
"""No holder stays paused, or keeps running without its lock, when processes of lockfsd hang, die or are replaced."""

import signal
import subprocess
import time

import cluster_test as c
import fenced_test as f
import supervised_test as s
from cluster_test import t

TTL_S = 4 * t.SLOW
OPTIONS = ("--ttl", str(TTL_S), *c.QUICK[2:])


def is_logged(job):
    def lines():
        return job.node.shared_agent().shell("%s/lockfs log %s" % (t.BUILD, job.node.mount)).stdout.splitlines()
    return t.comes_true(lambda: any("KILLED" in line and job.name in line for line in lines()))


def check_during_pause(cluster):
    """Kills, suspends and replaces daemon processes while holders are paused. The first node's job keeps its lock,
    because the cluster has no quorum during that time."""
    replaced, killed, stopped, deserted = jobs = [f.Job(node, "on-" + node.name) for node in cluster]
    node = replaced.node
    for one in cluster:
        cluster.isolate(one)
    s.send(node, node.worker(), signal.SIGSTOP)
    t.suspend(deserted.node.process.pid)
    t.ok(f.reach_state("paused", *jobs), "holders are paused, even if their worker or their supervisor hangs")
    t.wait_until(lambda: all(job.is_reported("paused") for job in jobs))
    s.send(killed.node, *f.fencers(killed.node), signal.SIGKILL)
    s.send(stopped.node, *f.fencers(stopped.node), signal.SIGSTOP)
    deserted.node.kill(spares_fencer=True)

    t.wait_until(lambda: s.worker_starts(node) > 1)
    s.crash(node)
    t.same(s.reload(node), 0, "a reload during a pause succeeds")
    node.process.kill()
    node.process.wait()
    node.wait_for_log("takes its place")
    t.same(replaced.state(), "paused", "a holder stays paused through a crash, a reload and the supervisor's death")
    t.ok(f.reach_state("ended", killed) and killed.is_reported("killed", "fencer"), "a holder dies with its fencer")
    t.ok(f.reach_state("ended", stopped) and stopped.is_reported("killed", "fencer"), "a stopped fencer is killed")
    t.ok(f.reach_state("ended", deserted) and t.comes_true(lambda: not f.fencers(deserted.node)),
         "a fencer without a daemon kills the holder, and exits")
    cluster.heal()
    t.ok(f.reach_state("runs", replaced), "the holder goes on under the new worker")
    t.ok(is_logged(killed), "lockfs log shows the holder that has died with its fencer")
    deserted.node.start()
    cluster.wait_ready()


def check_next_daemon(cluster):
    node = cluster.nodes[3]
    unlocked = f.Job(node, "unlocked", "exec 9>>$F; flock 9; sleep 0.3; flock -u 9; $WORK")
    job = f.Job(node, "outlives")
    f.wait_until_saved(job)
    node.kill()
    node.start()
    t.ok(f.reach_state("ended", job) and job.is_reported("killed", "ended with lockfsd"),
         "the next daemon kills the holder of one that was killed")
    t.ok(is_logged(job), "lockfs log shows the holder that the next daemon has killed")
    t.same(unlocked.state(), "runs", "the next daemon spares a process that has unlocked")

    cluster.wait_ready(node)
    job = f.Job(node, "unmounted")
    node.init.run_program(["umount", "-f", node.mount])
    t.ok(f.reach_state("ended", job), "a holder is killed when its mount is aborted")
    node.wait()


def check_full_disk():
    node = s.SingleNode(*OPTIONS)
    node.init.run("mount", "-t", "tmpfs", "-o", "mode=700,size=40m", "none", node.data)
    job = f.Job(node.start(), "full")
    node.init.run("sh", "-c", "until grep -q full %s/holders; do sleep 0.1; done" % node.data)
    node.init.run("sh", "-c", "cat /dev/zero >%s/filler 2>/dev/null || :" % node.data)
    agent = node.agent()
    for _ in range(40):
        agent.plain(node.path("full"))
    agent.lease_of(agent.flock_file(node.path("other"), t.EXCLUSIVE))  # this waits for a save
    node.kill()
    node.init.run("rm", node.data + "/filler")
    node.start()
    t.ok(f.reach_state("ended", job, timeout_s=10 * t.SLOW), "the next daemon kills a holder although the disk of the last one was full")
    node.die()


def test():
    check_full_disk()
    lone = s.SingleNode(*OPTIONS).start()
    job = f.Job(lone, "alone")
    f.wait_until_saved(job)
    subprocess.run(["cp", "-a", lone.data, lone.data + ".copy"], check=True)
    said = lone.shared_agent().shell("mkdir {1}.copy; {0} -f --unguarded --data {2}.copy {1}.copy".format(
        t.LOCKFSD, lone.mount, lone.data)).stderr
    t.ok("is a copy" in said and job.state() == "runs", "a daemon on a copy of the data kills no holder of the original")
    lone.freeze()

    cluster = f.cluster(*OPTIONS, learners=1)
    check_during_pause(cluster)
    lone.thaw()
    check_next_daemon(cluster)
    now = time.monotonic()
    t.ok(t.comes_true(lambda: job.worked_at() > now), "the holder on a single node survives a suspension of its daemon")
    s.send(lone, lone.worker(), signal.SIGSTOP)
    f.give_up_mount(lone)
    t.ok(f.reach_state("ended", job), "a holder is killed when the supervisor gives the mount up")
    lone.die()
    cluster.nodes[0].die()


t.main(test)
