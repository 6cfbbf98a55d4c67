#!/usr/bin/python3 -B
"""Tests jobs and locks that several users touch, by running the lockfs tool under different UIDs.

A trial run by root must not block a user's job, and a user must not be able to suppress root's job. Root can
freeze any lock, which means holding it with `lockfs lock`. A group can share a lock.
"""

import grp
import json
import os
import pty
import re
import subprocess

import lockfs_test as t

ALICE, BOB, MALLORY = 1, 2, 65534
TEAM = grp.getgrnam("users").gr_gid
ONCE = ("--pause", "0", "--once-per", "3650d")
RAN, DONE = (0, "ran\n", ""), (75, "", "")


def argv(uid, *words, groups=(TEAM,)):
    become = ["setpriv", "--reuid=%d" % uid, "--regid=%d" % uid,
              "--groups=" + ",".join(map(str, (uid, *groups)))]
    return [*(become if uid else []), t.for_all_users(t.BUILD + "/lockfs"), *words]


def lockfs(uid, *words, groups=(TEAM,), **named):
    return t.run(argv(uid, *words, groups=groups), **named)


def job(uid, path, *options, **named):
    result = lockfs(uid, "run", *ONCE, *options, path, "--", "echo", "ran", **named)
    return result.returncode, result.stdout, result.stderr


def freeze(path, **named):
    return lockfs(0, "lock", "--reason", "audit", path, **named).returncode


def at_terminal(*words, **named):
    master, slave = pty.openpty()
    subprocess.run(argv(0, *words), stdin=slave, check=True, **named)
    os.close(master)
    os.close(slave)


def trial_runs(node):
    ways = {
        "job": lambda path, mask: job(0, path, umask=mask),
        "failed-job": lambda path, mask: lockfs(0, "run", *ONCE, "--attempts", "1", path, "false", umask=mask),
        "run": lambda path, mask: at_terminal("run", path, "true", umask=mask),
        "freeze": lambda path, mask: (freeze(path, umask=mask), lockfs(0, "unlock", path)),
        "flock": lambda path, mask: t.run(["flock", path, "true"], umask=mask),
    }
    for name, way in ways.items():
        for mask in (0o022, 0o077):
            path = node.path("%s-%o.lock" % (name, mask))
            way(path, mask)
            if (name, mask) == ("flock", 0o077):
                code, _, said = job(ALICE, path)
                t.same((code, "chmod" in said), (77, True), "root's private file stays private, and run names the remedy")
                continue
            t.same([job(ALICE, path), job(ALICE, path)], [RAN, DONE],
                   "a user's job runs once after root's %s with umask %03o" % (name, mask))
            path += "-later"
            job(ALICE, path)
            way(path, mask) if name != "run" else lockfs(0, "run", path, "true", umask=mask)
            t.same(job(ALICE, path), DONE, "a user's job outlasts root's later %s with umask %03o" % (name, mask))
    result = lockfs(0, "run", "--by-hand", node.path("flock-22.lock"), "true")
    t.same((result.returncode, "as that user" in result.stderr), (77, True), "root is told to catch up a user's job as that user")
    lockfs(0, "run", node.path("service"), "true", umask=0o077, stdin=subprocess.DEVNULL)
    t.same(os.stat(node.path("service")).st_mode & 0o777, 0o600, "the umask of root's service keeps its lock private")


def roots_job(node):
    for name, mode in (("readable", 0o644), ("writable", 0o666)):
        path = node.path(name)
        lockfs(0, "run", *ONCE, "--attempts", "1", path, "false")
        os.chmod(path, mode)
        for options in ((), ("--any-owner",)):
            job(MALLORY, path, "--time-zone", "Asia/Tokyo", *options)
        t.same(job(0, path, "--attempts", "9"), RAN, "a user's success under root's %s file does not count for root's job" % name)
        lockfs(MALLORY, "jobs", "--forget", path)
        t.same(job(0, path), DONE, "a user cannot forget root's job under a %s file" % name)
    for name, squat in (("file", lambda path: None), ("directory", lambda path: lockfs(MALLORY, "create", path))):
        path = node.path("silenced-" + name)
        job(0, path)
        os.unlink(path)
        squat(path)
        lockfs(MALLORY, "lock", "--reason", "mine", path).check_returncode()
        t.ok("Paused" not in lockfs(0, "jobs", path).stdout, "a user who takes its name as a %s does not pause root's job" % name)
    path = node.path("planted")
    t.run(["flock", path, "true"])
    job(MALLORY, path, "--time-zone", "Asia/Tokyo")
    t.same(job(0, path, env=dict(os.environ, TZ="UTC")), RAN, "a user's record does not keep root from beginning a job")
    t.ok('"zone":"UTC"' in os.getxattr(node.path(), "user.lockfs.own.planted").decode(), "root's job does not take a user's zone")
    t.same(job(ALICE, path)[0], 77, "two ordinary users do not share a job by accident")


def by_hand(node):
    for name in ("tried", "untried"):
        path = node.path("hand-" + name)
        job(0, path) if name == "tried" else t.run(["flock", path, "true"])
        lockfs(ALICE, "run", *ONCE, "--label", "x", "--attempts", "1", path, "false")
        result = lockfs(0, "run", "--by-hand", path, "echo", "ran")
        t.same((result.returncode, result.stdout, "--any-owner" in result.stderr), (77, "", True),
               "root's --by-hand is refused for a user's job (%s by root before)" % name)
        t.same([job(0, path, "--by-hand", "--any-owner"), job(ALICE, path, "--label", "x")], [RAN, DONE],
               "root's --by-hand --any-owner counts for a user's job (%s by root before)" % name)


def reports(node):
    def rows():
        return [line for line in lockfs(0, "jobs", "--mount", node.mount).stdout.splitlines() if line.startswith("short ")]

    def labels():
        return re.findall(r'^lockfs_job_runs_total{path="(/short[^"]*)"}', node.cat(".lockfs", "metrics"), re.M)
    path = node.path("short")
    t.run(["flock", path, "true"])
    for uid in (ALICE, 0):
        t.wait_until(lambda: lockfs(uid, "run", "--once-per", "1s", path, "true").returncode == 0)
    t.wait_until(lambda: "OVERDUE" in rows()[0])
    t.same((rows()[1].endswith(" tried by root"), labels()), (True, ["/short"]), "root's trial run raises no alarm")
    t.ok(t.user_name(ALICE) in lockfs(0, "jobs", path).stdout, "jobs NAME shows the user's job, and not root's trial run")
    t.wait_until(lambda: lockfs(0, "run", "--once-per", "1s", path, "true").returncode == 0)
    t.same([re.sub(r"\d+", "ID", label) for label in sorted(labels())], ["/short", "/short#ID"],
           "from its second period on, root's job has metrics beside the user's")


def alarms(node):
    def seen(name):
        page = json.loads(lockfs(0, "jobs", "--json", "--for-web", "--mount", node.mount).stdout)
        return ([lockfs(uid, "jobs", node.path(name)).returncode for uid in (0, ALICE, MALLORY)],
                [one["state"] for one in page if (one["path"], one["uid"]) == ("/" + name, 0)],
                re.findall(r'^lockfs_job_.*{path="/%s"}.*' % name, node.cat(".lockfs", "metrics"), re.M))

    for name, options, command in (("missed", ("--once-per", "1s"), "true"), ("used-up", (*ONCE, "--attempts", "1"), "false"),
                                   ("failed", ("--record",), "false")):
        t.wait_until(lambda: lockfs(0, "run", *options, node.path(name), command).returncode in (0, 1))
        t.wait_until(lambda: lockfs(0, "jobs", node.path(name)).returncode == 1)
        before = seen(name)
        t.same((job(MALLORY, node.path(name)), seen(name)), (RAN, before),
               "a user's run changes neither the exit status, nor the page, nor the metrics of root's %s job" % name)


def freezes(node):
    file, directory, new = node.path("frozen.lock"), node.path("frozen"), node.path("frozen-new.lock")
    lockfs(ALICE, "run", file, "true", umask=0o077)
    lockfs(ALICE, "create", "--mode", "700", directory)
    for name, path in (("file", file), ("directory", directory), ("missing file", new)):
        t.same(freeze(path, umask=0o077), 0, "root freezes a user's " + name)
        t.Agent(ALICE).shell("P='%s'; rm -rf $P/* $P; mv $P $P.old; echo 2 >$P/.limit; echo unlimited >$P/.limit" % path)
        result = lockfs(ALICE, "run", "--try", path, "true")
        t.same((result.returncode, "audit" in result.stderr), (75, True), "the user cannot get around the freeze of a " + name)
        waiter = subprocess.Popen(argv(ALICE, "run", *ONCE, path, "echo", "ran"), stdout=subprocess.PIPE,
                                  stderr=subprocess.DEVNULL, text=True)
        t.wait_until(lambda: t.status(node)["waiters"] == "1" or waiter.poll() is not None)
        t.same(lockfs(0, "unlock", path).returncode, 0, "root unlocks a user's " + name)
        t.same((waiter.communicate()[0], job(ALICE, path)), ("ran\n", DONE), "the user's job goes on under the " + name)
    t.same(lockfs(ALICE, "set", directory, "limit=2").returncode, 0, "the user raises the limit after the freeze")
    t.same(freeze(directory), 77, "root's freeze of a user's semaphore is refused, since it would take only one slot")
    t.Agent(ALICE).symlink("frozen.lock", node.path("link"))
    t.ok(freeze(node.path("link")) != 0, "root freezes nothing through a user's symbolic link")
    t.same(lockfs(BOB, "lock", "--reason", "mine", file).returncode, 77, "only root freezes other users' locks")


def groups(node):
    path = node.path("team.lock")
    t.same(lockfs(ALICE, "create", "--group", "users", path).returncode, 77, "only root makes a lock for a group")
    t.same(lockfs(0, "create", "--group", "no such group", path).returncode, 64, "create refuses an unknown group")
    lockfs(ALICE, "run", path, "true")
    t.same(lockfs(0, "create", "--group", "users", path, umask=0o077).returncode, 0, "root makes a lock for a group")
    t.same(job(MALLORY, path, groups=())[0], 77, "a user outside the group cannot use its lock")
    lockfs(ALICE, "run", *ONCE, "--attempts", "1", path, "false", umask=0o077)
    t.same([job(BOB, path, umask=0o077), job(ALICE, path), job(BOB, path)], [RAN, DONE, DONE], "the members share one job")
    t.same(job(0, path), RAN, "the group's success does not count for root's job")
    lockfs(ALICE, "lock", "--reason", "mine", path)
    t.same(lockfs(BOB, "run", "--try", path, "true").returncode, 75, "the members keep each other out")
    claim = [name for name in os.listdir(path) if name.startswith("manual.")][0]
    lockfs(ALICE, "unlock", path)
    t.ok(t.Agent(MALLORY).shell("flock -n '%s/%s' true" % (path, claim)).returncode != 0,
         "a user outside the group cannot flock its lock")

    path = node.path("squatted")
    lockfs(MALLORY, "create", path)
    t.run([*argv(MALLORY)[:-1], "sh", "-c", 'chgrp users "$0" && chmod 3775 "$0"', path]).check_returncode()
    t.same([job(ALICE, path)[0], job(0, path)[0]], [77, 77], "a squatter gains no trust by giving the lock to a group")
    job(MALLORY, path)
    os.rmdir(path)
    lockfs(0, "create", "--group", str(TEAM), path)
    t.same(job(ALICE, path)[0], 77, "a success from before the lock was shared does not count for the group")


def test():
    node = t.Node().start()
    for part in (trial_runs, roots_job, by_hand, reports, alarms, freezes, groups):
        t.note(part.__name__)
        part(node)


t.main(test)
