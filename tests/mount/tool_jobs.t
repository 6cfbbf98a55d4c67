#!/usr/bin/python3 -B
"""`lockfs jobs` shows what `lockfs run` has recorded, by any name of a job, and forgets it."""

import json
import os
import re
import subprocess

import lockfs_test as t

NOBODY = 65534
# No test sees this period end.
ONCE = ("--try", "--pause", "0", "--once-per", "36500d")


def lockfs(*args, **named):
    return t.run([t.for_all_users(t.BUILD + "/lockfs"), *args], **named)


def jobs(node, *args, **named):
    return lockfs("jobs", "--mount", node.mount, *args, **named)


def line_of(node, name):
    return next((line for line in jobs(node).stdout.splitlines() if line.startswith(name + " ")), "")


def listing(node):
    t.ok("--record" in jobs(node).stdout, "lockfs jobs without jobs says how one is recorded")
    t.same(json.loads(jobs(node, "--json").stdout), [], "lockfs jobs --json without jobs prints an empty array")
    lockfs("run", *ONCE, node.path("nightly"), "-c", "exit 3")
    t.ok(" exit 3  never" in line_of(node, "nightly"), "a failed job has its status, and no success")
    lockfs("run", *ONCE, node.path("nightly"), "--", "true")
    t.ok(" ok " in line_of(node, "nightly"), "the second attempt has succeeded")
    t.ok("  +  " in jobs(node, "nightly").stdout, "the strip marks a success at a later attempt")
    job = json.loads(jobs(node, "--json", "nightly").stdout)
    t.same(([run["code"] for run in job["last_runs"]], job["periods"][0]["outcome"], job["user"]),
           ([3, 0], "later_success", "root"), "--json has the runs, the periods and the user")

    busy = subprocess.Popen([t.BUILD + "/lockfs", "run", "--record", node.path("a b"), "--", "cat"],
                            stdin=subprocess.PIPE)
    t.list_process(busy.pid)
    t.ok(t.comes_true(lambda: " running " in line_of(node, "a b")), "a job is shown while it runs")
    t.same(jobs(node, "--forget", "a b").returncode, 75, "--forget of a running job exits with 75")
    busy.communicate()
    t.same(jobs(node, "--forget", "a b").returncode, 0, "--forget succeeds after the run")


def health(node):
    def state(name):
        result = jobs(node, "--json", name)
        return result.returncode, json.loads(result.stdout)["state"]

    os.mkdir(node.path("directory"))
    for name in ("file", "directory"):
        lockfs("run", *ONCE, "--attempts", "1", node.path(name), "--", "false")
        t.same(state(name), (1, "overdue"), "a job whose attempts have failed is overdue at once: " + name)
        lockfs("lock", "--reason", "freeze", node.path(name))
        t.same(state(name), (0, "paused"), "a job whose lock is held by hand is paused: " + name)
        t.ok(line_of(node, name).endswith(" paused"), "the list shows the pause: " + name)
        lockfs("unlock", node.path(name))
        t.same(state(name), (1, "overdue"), "a pause does not excuse a failure before it: " + name)
    for command, wanted in (("false", (1, "failed")), ("true", (0, "well"))):
        lockfs("run", "--record", node.path("recorded"), "--", command)
        t.same(state("recorded"), wanted, "a job without a period is judged by its last run: " + command)
    lockfs("run", "--once-per", "0 0 29 2 *", "--time-zone", "UTC", node.path("leap"), "--", "true")
    shown = jobs(node, "leap")
    t.ok(shown.returncode == 0 and "at '0 0 29 2 *' in UTC" in shown.stdout and
         re.search(r"Next due: \d+-02-29 00:00 UTC", shown.stdout), "a job with an expression shows its next due time")


def old_daemon(_):
    t.put(t.base() + "/.lockfs/jobs", "kind=job path=/a period=day\nkind=run start=1 end=exit code=0\n")
    result = lockfs("jobs", "--mount", t.base(), "a")
    t.same((result.returncode, "upgrade" in result.stderr), (69, True), "a job without a deadline is not called well")


def names(node):
    os.mkdir(node.path("sub"))
    os.symlink(node.mount, t.base() + "/link")
    t.outcome(os.unlink, node.path("nightly"))
    for name, cwd in ((node.path("nightly"), "/"), ("link/nightly", t.base()), ("./nightly", node.mount),
                      ("../nightly", node.path("sub")), ("nightly", node.path("sub"))):
        t.same(lockfs("jobs", name, cwd=cwd).returncode, 0,
               "a job without a file is found as " + name.replace(node.mount, "MOUNT"))
    t.same(jobs(node, "--forget", "nightly", cwd=node.path("sub")).returncode, 66,
           "--forget does not guess at another directory")
    t.same(jobs(node, "night").returncode, 66, "an unknown job gives 66")
    t.same(lockfs("jobs", node.mount).stdout[:3], "JOB", "the mount point as a name lists all jobs")
    other = t.Node().start()
    t.same([lockfs("jobs", cwd=one.mount).stdout[:3] for one in (node, other)], ["JOB", "No "],
           "of several mounts, that of the working directory is meant")
    for args in (("a", "b"), ("--forget", "a", "b"), ("--forget",), ("",), ("x" * 5000,)):
        t.same(jobs(node, *args).returncode, 64, "wrong usage exits with 64: lockfs jobs %.20s" % " ".join(args))
    t.same(lockfs("jobs", "--mount", t.base()).returncode, 69, "lockfs jobs exits with 69 outside a lockfs")


def forgetting(node):
    t.same(jobs(node, "--forget", "nightly", user=NOBODY).returncode, 77, "a stranger forgets nothing")
    t.same(jobs(node, "nightly", "--forget").returncode, 0, "the owner forgets a job, with the option last")
    t.same(lockfs("run", *ONCE, node.path("nightly"), "--", "true").returncode, 0, "a forgotten job runs again")


def damaged(_):
    os.mkdir(t.base() + "/.lockfs")
    with open(t.base() + "/.lockfs/jobs", "w") as file:
        file.write("kind=job path=/a\0\033c\nkind=job path=/b\\302\\233\nkind=later\n")
    result = lockfs("jobs", "--json", "--mount", t.base())
    t.same((result.returncode, [job["path"] for job in json.loads(result.stdout)]), (65, ["/b\x9b"]),
           "a damaged line gives 65, and loses no other")
    t.ok("line 1" in result.stderr and "not know" in result.stderr, "the message names what is left out")
    t.ok(result.stdout.isascii(), "JSON escapes what could command a terminal")


def unknown_zone(_):
    t.put(t.base() + "/.lockfs/jobs", "kind=job path=/a period=day zone=Mars/Olympus runs=1 deadline=99999999999\n"
          "kind=run start=86400000 period_begin=82800 period_end=169200 end=exit code=0\n")
    result = lockfs("jobs", "--mount", t.base(), "a", env=dict(os.environ, TZ="UTC0"))
    t.same((result.returncode, "tzdata" in result.stderr), (0, True), "a zone that this machine lacks is reported")
    t.ok("1970-01-02 00:00:00 UTC" in result.stdout and "for each run" in result.stdout,
         "runs in an unknown zone are shown in local time, and no periods are guessed")


def test():
    node = t.Node().start()
    for part in (listing, health, names, forgetting, damaged, unknown_zone, old_daemon):
        t.note(part.__name__)
        part(node)


t.main(test)
