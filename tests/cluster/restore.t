#!/usr/bin/python3 -B
"""Recovery and restore begin a new cluster, whose tokens are above all old ones (rule C14)."""

import os
import re
import shutil
import subprocess
import time

import cluster_test as c
import virtual_machines as v
import lockfs_test as t

numbers = []

HOUR_S = 3600


def grows(node, what):
    """Takes a lock, and checks that its token is larger than all earlier ones."""
    fd = node.shared_agent().flock_file(node.path("db", "job"), t.EXCLUSIVE)
    number = node.shared_agent().token_of(fd)
    node.shared_agent().close(fd)
    t.ok(number > max(numbers, default=0), "%s: the token grows, to %d" % (what, number))
    numbers.append(number)


def is_refused(node, why, what, *options):
    code, said = node.start_refused(*options)
    t.same((code, why in said), (t.EXIT_REFUSED, True), what)
    return said


def quarantine(node):
    t.same(node.state()["state"], "quarantined", "the new cluster is in quarantine")
    t.same(c.try_acquire(node.shared_agent(), node.unlimited("free")), "EEXIST", "every lock counts as held in the quarantine")
    code, said = node.shared_agent().code_and_output([t.BUILD + "/lockfs", "run", "--try", node.path("free"), "true"])
    t.same((code, "restored" in said), (69, True), "lockfs run --try names the quarantine, and exits with 69")
    node.stop()
    node.start("--recover", "--others-stopped")
    t.ok(node.wait_for_log("--recover does nothing"), "--recover does nothing a second time")
    t.ok(3000000 < int(node.state()["quarantine_ms"]) <= 3600000, "the quarantine of an hour outlasts a restart")
    waiter = node.agent()
    call = waiter.begin("flock_file", node.path("free"), t.EXCLUSIVE)
    t.ok(t.comes_true(lambda: node.state()["waiters"] == "1"), "a request can wait in the quarantine")
    said = t.base() + "/run.log"
    run = c.Process(node.init, [t.BUILD + "/lockfs", "run", node.path("other"), "true"], said, {})
    why = "lockfs: waiting for %s: the cluster was restored, and is in quarantine for now\n" % node.path("other")
    t.ok(t.comes_true(lambda: why in t.cat(said)), "lockfs run says why it waits, without a terminal too")
    node.put("quarantine 0\n", ".lockfs", "settings")
    t.ok(waiter.token_of(call.finish(30)) > max(numbers), "a waiter is granted when the operator ends the quarantine")
    t.same((run.wait(), t.cat(said)), (0, why), "lockfs run runs its command after the quarantine, and prints no more")
    waiter.kill()


def recovery(cluster):
    one, two, three = cluster
    three.shared_agent().mkdir(three.path("after-backup"))
    three.kill()
    cluster.wait_ready(one)
    grows(one, "while node 3 is away")
    one.kill()
    two.kill()

    said = is_refused(three, "nothing was changed", "--recover is refused without a confirmation", "--recover")
    t.same(re.findall(r"the member (\w+)\.", said), ["node1", "node2"],
           "--recover names the members that would be lost")
    three.answer_prompt_with("yes")
    is_refused(three, "nothing was changed", "--recover is refused with a wrong confirmation", "--recover")
    three.answer_prompt_with(re.search(r"abandon-\w+", said)[0])
    three.start("--recover")
    t.same(("after-backup" in three.ls(), three.cat("db", ".limit")), (True, "3\n"),
           "a recovered node has all locks and their settings")
    quarantine(three)
    grows(three, "recovered")

    cluster.isolate(three)
    one.start()
    t.same(c.try_acquire(one.shared_agent(), one.path("old")), "ETIMEDOUT", "an old node that returns grants nothing")
    t.same(len(three.cat(".lockfs", "members").splitlines()), 1, "an old node is not a member of the recovered cluster")
    one.kill()
    three.stop()


def old_majority_returns(cluster):
    """Row 30 of tests/unit/node/README.md: the operator has ignored the warning of --recover, and the old nodes
    cannot reach the recovered one."""
    one, _, three = cluster
    for node in cluster:
        node.start()
    for node in cluster:
        cluster.wait_ready(node)
    fd = one.shared_agent().flock_file(one.path("db", "job"), t.EXCLUSIVE)
    t.ok(one.shared_agent().token_of(fd) < numbers[-1],
         "a returned old quorum grants only tokens below the new cluster's")
    one.shared_agent().close(fd)
    t.same(len(three.cat(".lockfs", "members").splitlines()), 1, "a returned old quorum does not join the new cluster")
    grows(three, "beside a returned old quorum")
    for node in cluster:
        node.kill()
    cluster.heal()


def copy_data(node):
    """Replaces the data directory with a copy, as moving it to another disk would."""
    shutil.copytree(node.data, node.data + ".copy")
    put_back(node)


def put_back(node):
    shutil.rmtree(node.data)
    shutil.move(node.data + ".copy", node.data)


def old_copies(cluster):
    """All nodes get old copies of their data, so that none has the later state."""
    one, two, _ = cluster
    for node in cluster:
        node.stop()
        copy_data(node)
        t.ok(v.serves(node.start()) and v.has_members(node, *cluster), "node %d of a restored cluster is moved" % node.number)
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
    t.ok(all(v.retires(node, "copied") for node in cluster), "old copies of all nodes are retired")
    t.same(c.try_acquire(two.shared_agent(), two.path("x")), "ENONET", "old copies of all nodes grant nothing")
    for node in cluster:
        node.kill()
    ended = time.time()
    is_refused(two, "Wait until", "a recovery so soon after a restore needs --ignore-clock", "--recover")
    two.answer_prompt_with(re.search(r"abandon-\w+", two.start_refused("--recover", "--ignore-clock")[1])[0])
    time.sleep(1)
    age_us = (time.time() - ended - 0.01) * 1e6
    two.start("--recover", "--others-stopped", "--ignore-clock")
    grows(two, "recovered from an old copy")
    t.ok(numbers[-1] > numbers[-2] + 10**9 + age_us,
         "a recovery raises the tokens by the age of the data too, so that a second one repeats none")
    two.stop()
    copy_data(two)
    is_refused(two, "is a copy", "the only voter does not start on a copy")
    is_refused(two, "abandon-", "--recover offers to recover a copy of a node that a recovery has made",
               "--recover", "--ignore-clock")
    os.unlink(two.data + "/original")
    two.start()
    grows(two, "on a copy that the operator vouches for")
    join_again(one, two)
    cluster.wait_ready(one)
    two.stop()
    two.start("--recover")
    grows(two, "--recover may stay when the cluster has grown")


def join_again(node, member):
    shutil.rmtree(node.data)
    node.start("--join", member.new_join_token())


def wrong_backups(node, backup):
    with open(backup) as file:
        text = file.read()
    for wrong, why in ((text[:-22], "truncated"), (text.replace("/db", "/dc"), "damaged"),
                       ("root:x:0:0\n", "is not a backup")):
        with open(backup + ".wrong", "w") as file:
            file.write(wrong)
        is_refused(node, why, "a backup is refused: " + why, "--restore", backup + ".wrong")
    is_refused(node, "No such file", "a missing backup is refused", "--restore", backup + ".none")
    t.ok(not os.path.exists(node.data), "no refused backup has left a data directory")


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
           "the next start completes a failed restore, even without the option")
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
    t.ok(numbers[-1] > max(began_us, numbers[0] + 10**9),
         "tokens after a restore are beyond the clock, and larger by 10^9 at least")
    one.shared_agent().mkdir(one.path("after-restore"))
    one.stop()
    one.start(*options)
    t.ok("after-restore" in one.ls(), "--restore does nothing on a directory that it has made")
    one.stop()
    shutil.rmtree(one.data)
    one.start("--restore", backup)
    for node in cluster.others(one):
        join_again(node, one)
    t.ok(t.comes_true(lambda: len(two.voters()) == 3, 60), "machines can join during the quarantine")
    t.same(c.try_acquire(two.shared_agent(), two.unlimited("free")), "EEXIST", "a machine that has joined is in the quarantine too")
    two.put("quarantine 0\n", ".lockfs", "settings")
    cluster.wait_ready()
    grows(two, "restored a second time from one file")


def new_clusters():
    """Creates new clusters from a surviving node and from a backup. Each must grant larger tokens than the old one,
    wait out the old claims in a quarantine, and keep the old nodes out (rule C14)."""
    backup = t.base() + "/backup"
    cluster = c.Cluster(*c.QUICK, always=("--snapshot-log-bytes", "1024")).start()
    one = cluster.nodes[0].make_unlimited()
    one.shared_agent().mkdir(one.path("db"))
    one.put("3\n", "db", ".limit")
    grows(one, "at first")
    one.init.run(t.BUILD + "/lockfs", "backup", "--mount", one.mount, backup)
    recovery(cluster)
    old_majority_returns(cluster)
    restore(cluster, backup)
    old_copies(cluster)


def machine():
    return t.Node(environment=dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=t.base() + "/clock"))


def set_clock(ahead_s):
    with open(t.base() + "/clock", "w") as file:
        file.write("%d" % ahead_s)


def live(node, *options):
    """Runs a cluster. Returns a backup, and a token that was granted after it."""
    node.start(*options)
    backup = node.data + ".backup"
    subprocess.run([t.BUILD + "/lockfs", "backup", "--mount", node.mount, backup], check=True)
    fd = t.flock_file(node.path("x"), t.EXCLUSIVE)
    number = t.token_of(fd)
    os.close(fd)
    node.stop()
    return backup, number


def restored(backup, *options, node=None):
    return live(node or machine(), "--restore", backup, "--others-stopped", *options)


def restore_is_refused(backup, why, what):
    result = t.start_refused(machine(), "--restore", backup)
    t.note(result.stderr)
    t.same((result.returncode, why in result.stderr, "--ignore-clock" in result.stderr),
           (t.EXIT_REFUSED, True, True), what + " is refused, with a way out")


def by_the_clock():
    """A restored cluster derives its first token from the wall clock and never starts ahead of it, so tokens grow
    whichever backup is restored next. Only --ignore-clock makes an exception (rule C14)."""
    node = machine().start()
    os.mkdir(node.path("lock"))
    node.stop()
    oldest, _ = live(node)
    node = machine()
    early, first = restored(oldest, node=node)
    t.ok(node.wait_for_log("with 2 locks of"), "a restore counts the locks")
    set_clock(HOUR_S)
    _, second = restored(early)
    early, third = restored(oldest)
    t.ok(first < second < third, "tokens grow, even if an older backup follows one of a young cluster")

    restore_is_refused(early, "Wait until", "a restore within 17 minutes of the last one")
    node = machine()
    _, fourth = restored(early, "--ignore-clock", node=node)
    t.ok(fourth >= third + 10**9 and node.wait_for_log("ahead of the clock"),
         "a restore with --ignore-clock raises the tokens by 10^9, and warns")

    set_clock(-HOUR_S)
    restore_is_refused(oldest, "set the clock", "a backup from the future")
    t.ok(restored(oldest, "--ignore-clock")[1] > 10**9, "--ignore-clock restores a backup from the future")


def test():
    t.separately(new_clusters, by_the_clock)


# A restore or recovery derives tokens from the clock, and refuses old tokens near 2^62, which are far ahead of it.
if os.environ.get("OLD") == "62":
    os.environ["OLD"] = "33"
t.main(test)
