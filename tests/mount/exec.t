#!/usr/bin/python3 -B
"""
Tests that the daemon does not hang when a program that holds an fcntl lock calls execve(2).

The kernel closes descriptors with O_CLOEXEC inside that call, and waits for the daemon's answer. Some kernels do not
let anybody read the process's /proc/PID/stat meanwhile. `make check-kernel` runs this file on one of them.
"""

import subprocess
import sys

import lockfs_test as t

USER = 4242

PROGRAM = """
import fcntl, os, sys
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT | os.O_CLOEXEC)
fcntl.lockf(fd, fcntl.LOCK_EX)
os.execv("/bin/echo", ["echo", "executed"])
"""


def test():
    node = t.Node().start().make_unlimited()
    worker = node.worker_pid()
    bystander = subprocess.Popen(["flock", "--no-fork", node.path("other"), "sh", "-c", "echo held; exec cat"],
                                 stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    bystander.stdout.readline()

    for kind, path in (("an ordinary file", node.path("file")), ("a file in a lock", node.unlimited("file"))):
        result = t.run([sys.executable, "-c", PROGRAM, path], user=USER, group=USER, extra_groups=[], cwd="/")
        t.same((result.returncode, result.stdout, result.stderr), (0, "executed\n", ""),
               "a user's program locks %s, and executes another one" % kind)
        t.same(t.outcome(node.worker_pid), worker, "the same worker goes on")
        t.ok("has hung" not in node.log(), "the supervisor has found no worker hung")

    t.same(bystander.poll(), None, "another user's holder lives")
    t.same(t.run(["flock", "-n", node.path("other"), "true"]).returncode, 1, "another user's holder still has its lock")
    bystander.communicate()


t.main(test)
