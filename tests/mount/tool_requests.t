#!/usr/bin/python3 -B
"""What `lockfs` asks of the daemon. Far from the voters, many a request costs a round trip."""

import fcntl
import itertools
import os
import struct
import subprocess
import time

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
IOC_ROLE = 3 << 30 | 4 << 16 | ord("L") << 8 | 19
O_UNNAMED = os.O_RDONLY | os.O_CREAT | os.O_APPEND | os.O_DSYNC
NUMBERS = itertools.count()


def requests_of(node, call, times=7):
    """Load only adds requests, since what the kernel has cached expires. So the least number counts."""
    metrics = os.open(node.path(".lockfs", "metrics"), os.O_RDONLY)

    def requests():
        return int(os.pread(metrics, 1 << 16, 0).split(b"\nlockfs_requests_total ")[1].split()[0])

    def count():
        before = requests()
        call()
        return requests() - before - 1
    least = min(count() for _ in range(times))
    os.close(metrics)
    t.note("%d requests" % least)
    return least


def attributes_of(*words):
    """The names of the attributes that a command reads."""
    notes = t.base() + "/attributes"
    t.put(notes, "", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    environment = dict(os.environ, **t.preload("watch_getxattr"), LOCKFS_TEST_XATTR="user.", LOCKFS_TEST_NOTES=notes)
    t.run([LOCKFS, *words], env=environment).check_returncode()
    return t.cat(notes).split()


def new_name(node):
    return node.path("new%d" % next(NUMBERS))


def roles(node):
    def role(fd):
        return struct.unpack("I", fcntl.ioctl(fd, IOC_ROLE, bytes(4)))[0]
    os.mkdir(node.path("directory"))
    opened = [os.open(node.path(name), flags) for name, flags in (
        ("plain", os.O_CREAT), ("directory/claim", os.O_CREAT), ("made.lock", os.O_CREAT | os.O_EXCL),
        ("unnamed", O_UNNAMED))]
    t.same(list(map(role, opened)), [0, 0, 1, 2], "LOCKFS_IOC_ROLE tells lockfiles and unnamed files from others")
    fcntl.flock(opened[-1], fcntl.LOCK_EX)
    opened.append(os.open(node.path("unnamed"), os.O_CREAT))
    t.same(role(opened[-2]), 0, "a file is no longer unnamed once its lock has a file with the name")
    opened.append(os.open(node.path("holders"), os.O_RDONLY))
    t.fails("EOPNOTSUPP", "a control file has no role", role, opened[-1])
    for fd in opened:
        os.close(fd)
    os.unlink(node.path("made.lock"))
    os.rmdir(node.path("directory"))


def creating(node):
    opened = []

    def requests_of_40(flags):
        return requests_of(node, lambda: opened.extend(os.open(new_name(node), flags) for _ in range(40)), times=3)
    t.ok(requests_of_40(O_UNNAMED) <= requests_of_40(os.O_CREAT) - 10,
         "the kernel does not ask again for the attributes of a file that was made without a name")
    for fd in opened:
        os.close(fd)


def runs(node):
    t.same([attributes_of("run", node.path("x"), "true") for _ in range(2)], [[], []],
           "a run reads no attribute, whether its file is new or not")
    t.same(attributes_of("run", "--once-per", "day", node.path("job"), "true"), ["user.lockfs.own.job"] * 2,
           "a job reads its record once before the grant, and once after it")
    t.ok(requests_of(node, lambda: t.run([LOCKFS, "run", node.path("x"), "true"]).check_returncode()) <= 35,
         "a run in the root takes at most 35 requests")


def wait_all(node):
    def reads():
        return t.cat("/proc/%d/io" % run.pid).split("syscr:")[1].split()[0]

    def sleeps():
        before = reads()
        time.sleep(0.5)
        return reads() == before
    with subprocess.Popen([LOCKFS, "run", "--wait-all", node.path("x"), "-c", "exec 3<&0; cat <&3 & echo"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as run:
        run.stdout.readline()
        t.ok(t.comes_true(sleeps) and run.poll() is None, "--wait-all does not read /proc while it waits")
    t.same(run.returncode, 0, "--wait-all still ends with the last process")


def test():
    node = t.Node().start()
    for part in (roles, creating, runs, wait_all):
        t.note(part.__name__)
        part(node)


t.main(test)
