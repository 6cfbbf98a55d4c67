#!/usr/bin/python3 -B
"""A new cluster from a survivor, and from a backup: its numbers are above all old ones, it waits for
the old claims, and old nodes take no part in it (rule C14)."""

import os
import re
import shutil
import time

import cluster_test as c
import lockfs_test as t

numbers = []


def grows(node, what):
    """Takes a lock, whose number must be above all before."""
    fd = node.eye().flock_file(node.path("db", "job"), t.EXCLUSIVE)
    number = node.eye().token_of(fd)
    node.eye().close(fd)
    t.ok(number > max(numbers, default=0), "%s: the number grows, to %d" % (what, number))
    numbers.append(number)


def answers(node, word):
    """From now on the daemon finds this word on its standard input."""
    node.program = node.data + ".answers"
    with open(node.program, "w") as file:
        file.write('#!/bin/sh\nexec "%s" "$@" <<END\n%s\nEND\n' % (t.LOCKFSD, word))
    os.chmod(node.program, 0o700)


def is_refused(node, why, what, *options):
    code, said = node.refused(*options)
    t.same((code, why in said), (t.EXIT_REFUSED, True), what)
    return said


def quarantine(node):
    t.same(node.state()["state"], "quarantined", "the new cluster is in quarantine")
    t.same(c.tries(node.eye(), node.unlimited("free")), "EEXIST", "every lock counts as held")
    code, said = node.eye().code_and_output([t.BUILD + "/lockfs", "run", "--try", node.path("free"), "true"])
    t.same((code, "restored" in said), (69, True), "but lockfs run --try names the reason, and exits with 69")
    node.stop()
    node.start("--recover", "--others-stopped")
    t.ok(node.says("--recover does nothing"), "the options do nothing a second time")
    t.ok(3000000 < int(node.state()["quarantine_ms"]) <= 3600000, "and the hour outlasts a restart")
    waiter = node.agent()
    call = waiter.begin("flock_file", node.path("free"), t.EXCLUSIVE)
    t.ok(t.wait_until(lambda: node.state()["waiters"] == "1"), "a request can wait")
    said = t.base() + "/run.log"
    run = c.Process(node.init, [t.BUILD + "/lockfs", "run", node.path("other"), "true"], said, {})
    why = "lockfs: waiting for %s: the cluster was restored, and waits: see lockfs(7)\n" % node.path("other")
    t.ok(t.wait_until(lambda: why in t.cat(said)), "lockfs run says why it waits, without a terminal too")
    node.put("quarantine 0\n", ".lockfs", "settings")
    t.ok(waiter.token_of(call.finish(30)) > max(numbers), "the request is granted when the operator says so")
    t.same((run.wait(), t.cat(said)), (0, why), "and lockfs run runs its command, and says no more")
    waiter.kill()


def recovery(cluster):
    one, two, three = cluster
    three.eye().mkdir(three.path("after-backup"))
    three.kill()
    cluster.wait_ready(one)
    grows(one, "while node 3 is away")
    one.kill()
    two.kill()

    said = is_refused(three, "nothing was changed", "--recover needs a word", "--recover")
    t.same(re.findall(r"the member (\w+)\.", said), ["node1", "node2"], "and says who would be lost")
    answers(three, "yes")
    is_refused(three, "nothing was changed", "not any word will do", "--recover")
    answers(three, re.search(r"abandon-\w+", said)[0])
    three.start("--recover")
    t.same(("after-backup" in three.ls(), three.cat("db", ".limit")), (True, "3\n"),
           "one of three goes on, with all locks and their settings")
    quarantine(three)
    grows(three, "recovered")

    one.start()
    t.same(c.tries(one.eye(), one.path("old")), "ETIMEDOUT", "an old node that returns grants nothing")
    t.same(len(three.cat(".lockfs", "members").splitlines()), 1, "and is no member")
    one.kill()
    three.stop()


def copy_data(node):
    """Puts a copy in the place of the data directory, as moving it to another disk does."""
    shutil.copytree(node.data, node.data + ".copy")
    put_back(node)


def put_back(node):
    shutil.rmtree(node.data)
    shutil.move(node.data + ".copy", node.data)


def old_copies(cluster):
    """Of all nodes, so that none of them knows better."""
    one, two, _ = cluster
    for node in cluster:
        node.stop()
        copy_data(node)
        cluster.start(node)
    t.ok(all(node.says("is a copy") for node in cluster), "all nodes are moved, one at a time")
    for node in cluster:
        node.kill()
    for node in cluster:
        shutil.copytree(node.data, node.data + ".copy")
    cluster.start()
    grows(one, "after copies were made")
    for node in cluster:
        node.kill()
        put_back(node)
    for node in cluster:
        node.start()
    t.ok(t.wait_until(lambda: all("both copies" in node.log() for node in cluster)),
         "old copies of all nodes refuse each other")
    t.same(c.tries(two.eye(), two.path("x")), "ETIMEDOUT", "and grant nothing")
    for node in cluster:
        node.kill()
    ended = time.time()
    is_refused(two, "Wait until", "a recovery so soon after a restore needs --ignore-clock", "--recover")
    answers(two, re.search(r"abandon-\w+", two.refused("--recover", "--ignore-clock")[1])[0])
    time.sleep(1)
    age_us = (time.time() - ended - 0.01) * 1e6
    two.start("--recover", "--others-stopped", "--ignore-clock")
    grows(two, "recovered from an old copy")
    t.ok(numbers[-1] > numbers[-2] + 10**9 + age_us,
         "also by the age of the data, so a second recovery of them would repeat no number")
    two.stop()
    copy_data(two)
    is_refused(two, "is a copy", "the only voter does not start on a copy")
    is_refused(two, "abandon-", "which can be recovered, although a recovery has made its original",
               "--recover", "--ignore-clock")
    os.unlink(two.data + "/original")
    two.start()
    grows(two, "unless the operator vouches for it")
    join_again(one, two)
    cluster.wait_ready(one)
    two.stop()
    two.start("--recover")
    grows(two, "--recover may stay when the cluster has grown")


def join_again(node, member):
    shutil.rmtree(node.data)
    node.start("--join", member.invite())


def wrong_backups(node, backup):
    with open(backup) as file:
        text = file.read()
    for wrong, why in ((text[:-22], "ends too early"), (text.replace("/db", "/dc"), "damaged"),
                       ("root:x:0:0\n", "is not a file that")):
        with open(backup + ".wrong", "w") as file:
            file.write(wrong)
        is_refused(node, why, "a backup is refused: " + why, "--restore", backup + ".wrong")
    is_refused(node, "No such file", "and one that is missing", "--restore", backup + ".none")
    t.ok(not os.path.exists(node.data), "none of them has left a data directory")


def interrupted(node, backup):
    """The disk fails when the log of the new cluster is made."""
    shutil.rmtree(node.data)
    environment = node.environment
    node.environment = dict(environment, **t.preload("fail_fdatasync"),
                            LOCKFS_TEST_FLAG=node.data + "/restoring")
    is_refused(node, "cannot be written", "a restore fails halfway", "--restore", backup)
    node.environment = environment
    node.start()
    t.same((node.state()["state"], "db" in node.ls()), ("quarantined", True),
           "the next start completes it, even without the option")
    node.stop()


def restore(cluster, backup):
    one, two, _ = cluster
    options = ("--restore", backup, "--others-stopped")
    is_refused(one, "has the data of a cluster", "--restore replaces no data", *options)
    shutil.rmtree(one.data)
    wrong_backups(one, backup)
    interrupted(two, backup)
    began_us = time.time() * 1e6
    one.start(*options)
    t.same(("after-backup" in one.ls(), one.cat("db", ".limit"), one.state()["ttl_ms"]),
           (False, "3\n", "3000"), "a restored cluster has the locks and settings of the backup")
    grows(one, "restored")
    t.ok(numbers[-1] > max(began_us, numbers[0] + 10**9), "beyond the clock, and by 10^9 at least")
    one.eye().mkdir(one.path("after-restore"))
    one.stop()
    one.start(*options)
    t.ok("after-restore" in one.ls(), "--restore does nothing on a directory that it has made")
    one.stop()
    shutil.rmtree(one.data)
    one.start("--restore", backup)
    for node in cluster.others(one):
        join_again(node, one)
    t.ok(t.wait_until(lambda: len(two.voters()) == 3, 60), "machines can join during the quarantine")
    t.same(c.tries(two.eye(), two.unlimited("free")), "EEXIST", "and are in it, too")
    two.put("quarantine 0\n", ".lockfs", "settings")
    cluster.wait_ready()
    grows(two, "restored a second time from one file")


def test():
    backup = t.base() + "/backup"
    cluster = c.Cluster(*c.QUICK, always=("--snapshot-log-bytes", "1024")).start()
    one = cluster.nodes[0].make_unlimited()
    one.eye().mkdir(one.path("db"))
    one.put("3\n", "db", ".limit")
    grows(one, "at first")
    one.init.run(t.BUILD + "/lockfs", "backup", "--mount", one.mount, backup)
    recovery(cluster)
    restore(cluster, backup)
    old_copies(cluster)


# Numbers near 2^62 are ahead of any clock.
if os.environ.get("OLD") == "62":
    os.environ["OLD"] = "33"
t.main(test)
