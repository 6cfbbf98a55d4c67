#!/usr/bin/python3 -B
"""The cluster's date (rule C29) in a backup, and on a node that has not learnt it yet."""

import os
import re
import time

import cluster_test as c
import lockfs_test as t

DAY_S = 86400


def environment(number):
    """The clock of node 2 is two days ahead."""
    if number != 2:
        return None
    with open(t.base() + "/clock", "w") as file:
        file.write("%d 0 0\n" % (2 * DAY_S))
    return dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=t.base() + "/clock")


def backup_by_wrong_clock(node):
    t.wait_until(lambda: node.state()["date"] == "wrong")
    backup = node.eye().code_and_output([t.BUILD + "/lockfs", "backup", "--mount", node.mount, "-"])[1]
    date_s = int(re.search(r"^time (\d+)", backup, re.M)[1]) / 1000
    t.ok(abs(date_s - time.time()) < DAY_S, "a backup has the cluster's date, whatever the clock of its node")


def job_before_dates(cluster, leader, learner):
    """A node that reaches only the leader serves for a while before it trusts that one's date."""
    part = t.base() + "/part"
    os.mkdir(part)
    learner.stop()
    t.wait_until(lambda: cluster.leader() is leader or leader.member("lead", leader.name)[0] == 0)
    for voter in cluster.others(leader, learner):
        cluster.cut(learner, voter)
    cluster.start(learner)
    script = ("mount --bind {0}/files {1} && umount -l {0} && TZ={3} {2}/lockfs run --once-per day {1}/job true"
              .format(learner.mount, part, t.BUILD, t.zone_at_noon()))
    t.same(tuple(learner.eye().code_and_output(["unshare", "--mount", "sh", "-c", script])), (0, ""),
           "a job waits until its node knows the date, also where `.lockfs` is not mounted")
    cluster.heal()


def test():
    cluster = c.Cluster(count=4, environment=environment)
    first, wrong, third, learner = cluster
    cluster.start(first, wrong, third)
    learner.first_options = lambda: ["--join", cluster.invitation("--learner")]
    cluster.start(learner)
    backup_by_wrong_clock(wrong)
    job_before_dates(cluster, first, learner)


t.main(test)
