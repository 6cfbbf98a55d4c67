#!/usr/bin/python3 -B
"""Tests how wrong clocks affect leases and the cluster's wall-clock time. A preloaded library shifts or slews the
clocks of each daemon."""

import os
import random
import re
import sys
import time

import cluster_test as c
import lockfs_test as t

HOUR = 3600
STEPS = (HOUR, -HOUR, 400 * 24 * HOUR, -24 * HOUR, 0)
SLEWED_PPM = 83333  # chrony's default maximum slew rate

DAY_S = 86400


def clock_file(number):
    return "%s/clock-%d" % (t.base(), number)


def set_clock(number, shift_s, slewed_ppm=0):
    path = clock_file(number)
    with open(path + ".new", "w") as file:
        file.write("%d %d %d\n" % (shift_s, slewed_ppm, time.clock_gettime(time.CLOCK_MONOTONIC_RAW)))
    os.rename(path + ".new", path)


def environment(number):
    return dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=clock_file(number))


def seen_shift(node):
    """Returns how far ahead the daemon's clock is, judging by the mtime that it reports for a claim."""
    return node.shared_agent().stat(node.unlimited("kept-%d" % node.number)).st_mtime - time.time()


def boottime_ahead(node):
    """How far CLOCK_BOOTTIME is ahead for the node's daemon."""
    script = "import time; print(time.clock_gettime(time.CLOCK_BOOTTIME))"
    seen = t.run([sys.executable, "-c", script], env=dict(os.environ, **environment(node.number)))
    return float(seen.stdout) - time.clock_gettime(time.CLOCK_BOOTTIME)


def leaps(cluster, rng):
    agents = [node.agent() for node in cluster]
    fds = [agent.acquire(node.unlimited("kept-%d" % node.number))
           for agent, node in zip(agents, cluster)]
    numbers = [agent.token_of(fd) for agent, fd in zip(agents, fds)]
    worker = cluster.nodes[0].agent()
    for step in STEPS:
        for node in cluster:
            shift = step + rng.randrange(-600, 600) if step else 0
            set_clock(node.number, shift)
            t.ok(abs(seen_shift(node) - shift) < 30,
                 "the wall clock of node %d is moved by %d s" % (node.number, shift))
        end, done = time.monotonic() + c.TTL_S, 0
        while time.monotonic() < end:
            node = cluster.nodes[0]
            fd = c.try_acquire(worker, node.unlimited("busy"))
            if not isinstance(fd, int):
                break
            worker.close(fd)
            done += 1
        t.ok(time.monotonic() >= end, "for a TTL, every claim is granted: %d" % done)
        t.same([c.token_or_errno(agent, fd) for agent, fd in zip(agents, fds)], numbers,
               "no claim is lost when the wall clocks jump")
    victim = cluster.followers()[0]
    set_clock(victim.number, HOUR)
    other = cluster.others(victim)[0]
    b = other.agent()
    cluster.isolate(victim)
    set_clock(other.number, -HOUR)
    name = "kept-%d" % victim.number
    got, took = c.acquires_within(b, other.unlimited(name), c.FAILOVER_S)
    was_paused = agents[victim.number - 1].is_paused()
    t.ok(isinstance(got, int) and took >= c.TTL_S / 2,
         "a lease expires normally while clocks jump: %.2f s" % took)
    t.ok(was_paused, "the cut-off holder is paused before the next grant, although clocks jump")
    cluster.heal()


def slewed(cluster):
    """Cuts off a node whose clock runs slow, while the clocks of the others run fast."""
    cluster.wait_ready()
    victim = cluster.followers()[0]
    for node in cluster:
        set_clock(node.number, 0, -SLEWED_PPM if node is victim else SLEWED_PPM)
    a, b = victim.agent(), cluster.others(victim)[0].agent()
    fd = a.acquire(victim.unlimited("slewed"))
    number = a.token_of(fd)
    time.sleep(c.TTL_S)
    t.same(c.token_or_errno(a, fd), number, "a claim is renewed while clocks are slewed")
    ahead_s = boottime_ahead(victim)
    t.ok(ahead_s < -0.1, "the clock of node %d is slow: %.3f s" % (victim.number, ahead_s))
    cluster.isolate(victim)
    got, took = c.acquires_within(b, cluster.others(victim)[0].unlimited("slewed"), c.FAILOVER_S)
    was_paused = a.is_paused()
    t.ok(isinstance(got, int), "another node gets a cut-off holder's lock under slewed clocks, after %.2f s" % took)
    t.ok(was_paused, "the cut-off holder is paused before the next grant, although its clock is slow")


def leases():
    """Jumps of the wall clock neither shorten nor extend a lease. While the clocks are slewed, as by chrony, a cut-off
    holder is still paused before another node gets its lock."""
    rng = random.Random(c.seed())
    cluster = c.Cluster(*c.QUICK, environment=environment).start()
    cluster.leader().make_unlimited()
    leaps(cluster, rng)
    slewed(cluster)


def one_clock_ahead(number):
    """The clock of node 2 is two days ahead."""
    if number != 2:
        return None
    with open(t.base() + "/clock", "w") as file:
        file.write("%d 0 0\n" % (2 * DAY_S))
    return dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=t.base() + "/clock")


def backup_by_wrong_clock(node):
    t.wait_until(lambda: node.state()["date"] == "wrong")
    backup = node.shared_agent().code_and_output([t.BUILD + "/lockfs", "backup", "--mount", node.mount, "-"])[1]
    backup_s = int(re.search(r"^time (\d+)", backup, re.M)[1]) / 1000
    t.ok(abs(backup_s - time.time()) < DAY_S, "a backup has the cluster's time, even if the clock of its node is wrong")


def job_before_clock_check(cluster, leader, learner):
    """A node that can reach only the leader serves requests for a while before it trusts the leader's clock."""
    part = t.base() + "/part"
    os.mkdir(part)
    learner.stop()
    t.wait_until(lambda: cluster.leader() is leader or leader.member("lead", leader.name)[0] == 0)
    for voter in cluster.others(leader, learner):
        cluster.cut(learner, voter)
    cluster.start(learner)
    script = ("mount --bind {0}/files {1} && umount -l {0} && TZ={3} {2}/lockfs run --once-per day {1}/job true"
              .format(learner.mount, part, t.BUILD, t.zone_at_noon()))
    t.same(tuple(learner.shared_agent().code_and_output(["unshare", "--mount", "sh", "-c", script])), (0, ""),
           "a job waits until its node has checked its clock, even where `.lockfs` is not mounted")
    cluster.heal()


def cluster_time():
    """Tests the cluster's wall-clock time (rule C29) in a backup, and on a node that has not learnt it yet."""
    cluster = c.Cluster(count=4, environment=one_clock_ahead)
    first, wrong, third, learner = cluster
    cluster.start(first, wrong, third)
    learner.first_options = lambda: ["--join", cluster.join_token("--learner")]
    cluster.start(learner)
    backup_by_wrong_clock(wrong)
    job_before_clock_check(cluster, first, learner)


def test():
    t.separately(leases, cluster_time)


t.main(test)
