#!/usr/bin/python3 -B
"""A backup that an earlier release has written restores with all that it contains (rule C14).

old_backups/0.10.0 is the unchanged output of `lockfs backup` of that release. The node and the tool run with a clock that
is set back to two minutes after the backup, so that the periods of its jobs have not ended yet.
"""

import os
import re
import stat
import subprocess
import time

import cluster_test  # noqa: F401, it makes lockfs_test importable
import lockfs_test as t

BACKUP = os.path.join(os.path.dirname(os.path.abspath(__file__)), "old_backups", "0.10.0")
MADE_S = 1798693425
HIGHEST_TOKEN = 7


def tool(node, *words):
    """Runs lockfs with the node's clock. Returns its exit status and its output."""
    result = subprocess.run([t.BUILD + "/lockfs", *words], env=dict(os.environ, **node.environment), text=True, timeout=60,
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return result.returncode, result.stdout


def owner_and_mode(path):
    status = os.lstat(path)
    return status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)


def lasting_lines(text):
    """Returns the lines of a backup that a restore must preserve: all but the time, the token counter, the checksum and
    the manual locks, whose remaining time changes. Trailing zero fields are optional, and are removed."""
    return [re.sub("( 0)+$", "", line) for line in text.splitlines()
            if line.split()[0] not in ("time", "token", "end", "manual")]


def locks(node):
    settings = node.cat(".lockfs", "settings").splitlines()
    wanted = ["ttl 20", "election_ms 600", "heartbeat_ms 120", "max_drift 4", "away 120", "fence all"]
    t.same([line for line in wanted if line not in settings], [], "the cluster has the settings of the backup")
    t.same([node.cat("db", "shard", name).strip() for name in (".limit", ".ttl", ".delay", ".fence")],
           ["3", "60", "1.500", "off"], "a nested lock has all its settings")
    t.same(owner_and_mode(node.path("db", "shard")), (1500, 1600, 0o1770), "a lock has its owner and mode")
    t.same((node.cat("pool", ".limit"), node.cat("odd name", ".limit")), ("unlimited\n", "1\n"),
           "an unlimited lock and one with a blank in its name are restored")


def files(node):
    text = node.path("data", "sub", "text")
    t.same((t.cat(text), owner_and_mode(text), os.stat(text).st_mtime_ns),
           ("a b\\\n\0z", (1500, 1600, 0o640), 1700000000500000000), "a file has its content, owner, mode and time")
    t.same(owner_and_mode(node.path("data", "sub")), (0, 0, 0o750), "a directory has its mode")
    t.ok(os.path.samefile(text, node.path("data", "hard")), "a hard link leads to the same file")
    t.same(os.readlink(node.path("data", "soft")), "sub/text", "a symbolic link has its target")
    t.same((node.cat("files", "long"), node.cat("counter")), ("x" * 4100, "42\n"),
           "a long file and a file in the top directory are restored")
    t.ok(not os.path.lexists(node.path("files", "app.lock")), "the lockfile of the old cluster is gone")


def manual_locks(node):
    for name, reason in (("deploy", "release freeze"), ("paused.lock", "new disks")):
        code, said = tool(node, "run", "--try", node.path(name), "true")
        t.same((code, reason in said), (75, True), "the manual lock %s is held, with its reason" % name)
    t.same((tool(node, "run", "--try", node.path("slots"), "true")[0], "one slot" in tool(node, "ls", node.mount)[1]),
           (0, True), "a manual lock has one of two slots")
    t.same(tool(node, "unlock", "--holder", "ops", node.path("deploy"))[0], 0, "the holder of a manual lock can release it")


def jobs(node):
    def run(name, command, *options):
        """The command and the options are those with which the job has run before the backup."""
        return tool(node, "run", *options, node.path(name), "--", command)[0]

    def runs():
        return node.cat(".lockfs", "backup").count("\nrun ")

    before = runs()
    t.same(run("daily.lock", "true", "--once-per", "day", "--time-zone", "UTC"), 75, "a job is done for its period")
    run("cron.lock", "true", "--once-per", "0 3 * * *", "--time-zone", "Europe/Berlin", "--by-hand")
    t.same(run("failing.lock", "false", "--once-per", "week", "--time-zone", "UTC", "--attempts", "1"), 76,
           "a job has used up the attempts of its period")
    t.same(runs(), before, "neither of them runs again, nor does a job with the schedule of a crontab")
    t.same((run("new.lock", "true", "--once-per", "day", "--time-zone", "UTC"), runs()), (0, before + 1), "a new job runs")
    t.ok("recorded.lock" in tool(node, "jobs", "--mount", node.mount)[1], "a job without a period is listed")


def test():
    clock = t.base() + "/clock"
    with open(clock, "w") as file:
        file.write("%d" % (MADE_S + 120 - time.time()))
    node = t.Node(environment=dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=clock))
    node.start("--restore", BACKUP, "--others-stopped")
    t.same(lasting_lines(node.cat(".lockfs", "backup")), lasting_lines(t.cat(BACKUP)),
           "a backup of the restored cluster has the same settings, locks, files, jobs and runs")
    locks(node)
    files(node)
    manual_locks(node)
    jobs(node)
    fd = t.flock_file(node.path("db", "shard", "next"), t.EXCLUSIVE)
    t.ok(t.token_of(fd) > max(HIGHEST_TOKEN, MADE_S * 10**6), "new tokens are above all that the old cluster can have granted")
    os.close(fd)


t.main(test)
