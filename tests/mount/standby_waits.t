#!/usr/bin/python3 -B
"""The wait of a standby is shown as such, and does not count as a long wait."""

import fcntl
import json
import os
import re
import struct
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
IOC_STANDBY = 1 << 30 | 4 << 16 | ord("L") << 8 | 18


def longest_wait_s(node):
    return float(re.search(r"^lockfs_longest_wait_seconds (\S+)", t.cat(node.path(".lockfs", "metrics")), re.M)[1])


def wait_in_top(node):
    lines = t.run([LOCKFS, "top", "--mount", node.mount]).stdout.splitlines()
    return next(line.split()[:2] for line in lines if "nightly" in line)


def test():
    node = t.Node().start()
    lock = node.path("nightly")
    os.mkdir(lock)
    fd = t.flock_file(lock + "/holder", t.EXCLUSIVE)
    t.same(t.outcome(fcntl.ioctl, fd, IOC_STANDBY, struct.pack("I", 2)), "EINVAL",
           "LOCKFS_IOC_STANDBY refuses a value other than 0 and 1")

    job = subprocess.Popen([LOCKFS, "run", "--once-per", "3650d", lock, "cat", lock + "/holders"],
                           stdout=subprocess.PIPE, text=True)
    t.ok(t.comes_true(lambda: [row for row in t.rows(lock + "/waiters") if int(row.seconds) >= 2]), "a job waits")
    t.same(t.rows(lock + "/waiters")[0].marks, ["standby"], "`waiters` shows a job that waits as a standby")
    t.same(longest_wait_s(node), 0, "the wait of a standby does not count as the longest")
    t.same(wait_in_top(node), ["-", "1"], "lockfs top counts a standby, but shows no time for its wait")
    t.ok("standby" in t.run([LOCKFS, "status", lock]).stdout, "lockfs status marks a standby")
    t.ok('"standby": true' in json.dumps(json.loads(t.run([LOCKFS, "status", "--json", lock]).stdout)),
         "lockfs status --json marks a standby")

    other = subprocess.Popen([LOCKFS, "run", lock, "true"])
    t.ok(t.comes_true(lambda: longest_wait_s(node) > 0), "a wait behind a standby counts as the longest")
    t.ok(longest_wait_s(node) < int(t.rows(lock + "/waiters")[0].seconds),
         "the longest wait is not that of the standby before it")
    os.close(fd)
    t.same((t.Row(job.communicate()[0]).marks, other.wait()), ([], 0), "a standby that holds the lock is no longer marked")


t.main(test)
