#!/usr/bin/python3 -B
"""Tests that directories can be opened, but that the kernel never grants flock on one.

FUSE does not forward flock on a directory, so such a lock would hold on one machine only. A process called
the flock blocker prevents that by holding its own flock on each open directory. The test kills each process
of lockfs in turn, and checks that flock is still refused.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess

import lockfs_test as t

DIRECTORY = os.O_RDONLY | os.O_DIRECTORY
NOBODY = 65534


def blockers(node):
    """Returns the PIDs of the active flock blocker and its standby, in that order."""
    parents = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        if t.outcome(t.cat, "/proc/%s/cmdline" % name) == "lockfs-block\0" and \
                " %s\0" % node.mount in t.outcome(t.cat, "/proc/%s/environ" % name):
            parents[int(name)] = t.outcome(t.cat, "/proc/%s/stat" % name).split()[3:4]
    return sorted(parents, key=lambda pid: any(parents[pid] == [str(other)] for other in parents))


def both_blockers(node, without=None):
    return t.wait_until(lambda: len(found := blockers(node)) == 2 and without not in found and found)


@contextlib.contextmanager
def suspended_blocker(node):
    pid = both_blockers(node)[0]
    t.suspend(pid)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def kernel_locks(device):
    """Returns the lines of /proc/locks that belong to the mount with this device number."""
    return [line for line in t.cat("/proc/locks").splitlines()
            if " %02x:%02x:" % (os.major(device), os.minor(device)) in line]


def try_flock(path, flags=DIRECTORY, how=fcntl.LOCK_EX):
    fd = os.open(path, flags)
    try:
        return t.outcome(t.flock, fd, how | fcntl.LOCK_NB) or "granted"
    finally:
        os.close(fd)


def waiter_at(path):
    agent = t.Agent(NOBODY)
    agent.fd = agent.open(path, DIRECTORY)
    agent.device = agent.fstat(agent.fd).st_dev
    agent.begin("flock", agent.fd, fcntl.LOCK_EX)
    t.wait_until(lambda: waits(agent))
    return agent


def waits(agent):
    return any("->" in line and " %d " % agent.pid in line for line in kernel_locks(agent.device))


def doctor(node):
    return t.run([t.BUILD + "/lockfs", "doctor", node.mount]).stdout


def programs(node):
    top = node.path("files", "tree")
    for script in ('cd "$M"/files && mkdir -p tree/a/b tree/c && echo needle >tree/a/b/f',
                   'cd "$T" && install -D a/b/f c/d/e/f && test -f c/d/e/f',
                   'test "$(grep -r needle "$T" | wc -l)" = 2', 'sync "$T" "$M"', 'df "$T"'):
        result = t.shell(script, M=node.mount, T=top)
        t.same((result.returncode, result.stderr), (0, ""), "this works: " + script)
    shutil.rmtree(top)
    t.ok(not os.path.exists(top), "shutil.rmtree removes a tree")


def refusals(node):
    os.makedirs(node.path("job", "inner"))
    os.makedirs(node.path("files", "a", "b"))
    for name in ("", "job", "job/inner", "files", "files/a/b", ".lockfs"):
        t.same({try_flock(node.path(name), flags, how) for how in (fcntl.LOCK_EX, fcntl.LOCK_SH)
                for flags in (os.O_RDONLY, DIRECTORY, os.O_NOFOLLOW, os.O_NONBLOCK)}, {"EAGAIN"},
               "flock of '/%s' is refused, however it was opened" % name)
    first, second = (os.open(node.path("job"), DIRECTORY) for _ in range(2))
    os.close(first)
    os.listdir(node.mount)  # the flock blocker has handled the close before this open
    t.fails("EAGAIN", "flock after the first opener has left", t.flock, second, t.EXCLUSIVE | fcntl.LOCK_NB)
    os.close(second)
    racers = [subprocess.Popen(["python3", "-c", """if True:
        import fcntl, os, sys
        for _ in range(300):
            fd = os.open(sys.argv[1], os.O_DIRECTORY)
            try:
                sys.exit(fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB) or 1)
            except BlockingIOError:
                os.close(fd)""", node.path("job")]) for _ in range(3)]
    t.same([racer.wait() for racer in racers], [0] * 3, "nobody slips through while a blocking flock comes and goes")
    device = os.stat(node.mount).st_dev
    t.ok(t.comes_true(lambda: not kernel_locks(device)), "no blocking flock stays when all directories are closed")


def deaths(node):
    waiter = waiter_at(node.path("job"))
    t.ok(node.wait_for_log("process %d (" % waiter.pid) and node.wait_for_log("waits for flock of a directory"),
         "the log names who waits")
    t.ok("(%d) waits for flock of a directory" % waiter.pid in doctor(node), "the doctor names who waits")

    def survives(what):
        t.same((try_flock(node.path("files")), try_flock(node.path("job")), waits(waiter)),
               ("EAGAIN", "EAGAIN", True), "old and new blocking flocks are in place after " + what)

    for which, name in ((0, "the flock blocker"), (0, "its successor"), (1, "the standby"), (0, "the third one")):
        victim = both_blockers(node)[which]
        os.kill(victim, signal.SIGKILL)
        both_blockers(node, without=victim)
        survives("the death of " + name)
    before = both_blockers(node)
    for pid in before:
        os.kill(pid, signal.SIGTERM)
    with suspended_blocker(node):
        opener = t.Agent().begin("open", node.path("files", "a"), DIRECTORY)
        t.ok(not opener.ready(0.2), "a directory does not open before its blocking flock is in place")
        os.kill(node.worker_pid(), signal.SIGKILL)
        t.wait_until(lambda: node.log().count(" serves ") == 2)
    t.fails("EAGAIN", "flock after an open that a live restart has interrupted", opener.flock, opener.finish(),
            t.EXCLUSIVE | fcntl.LOCK_NB)
    survives("the death of the worker")
    t.same(blockers(node), before, "the flock blocker outlives the worker, and SIGTERM")
    opener.kill()
    t.ok(t.comes_true(lambda: len(kernel_locks(waiter.device)) == 2), "the next worker drops an old blocking flock")
    node.process.kill()
    t.wait_until(lambda: node.log().count("takes its place"))
    survives("the death of the supervisor")
    os.kill(node.worker_pid(), signal.SIGTERM)
    t.wait_until(lambda: not t.daemon_pids(node.data))
    outlives(node, waiter, "an orderly stop")


def outlives(node, waiter, what):
    victim = both_blockers(node)[0]
    os.kill(victim, signal.SIGKILL)
    t.ok(both_blockers(node, without=victim) and not waiter.ready(0.5),
         "flock still waits after %s and the death of a flock blocker" % what)
    waiter.kill()
    t.ok(t.comes_true(lambda: not blockers(node)), "after %s, the flock blocker ends with the last waiter" % what)


def ends():
    node = t.Node().start()
    waiter = waiter_at(node.mount)
    node.kill()
    outlives(node, waiter, "the death of the whole daemon")

    node = t.Node().start()
    fd = os.open(node.mount, DIRECTORY)
    pids = both_blockers(node)
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in reversed(pids):
            os.kill(pid, number)
    t.ok(node.wait_for_log("the flock blocker exited while directories were open"), "the log reports the loss of both flock blockers")
    os.listdir(node.path("files"))
    t.fails("EAGAIN", "flock of a directory that was open when both flock blockers died", t.flock, fd, t.EXCLUSIVE | fcntl.LOCK_NB)
    with suspended_blocker(node):
        os.close(fd)
        t.same(t.run(["umount", node.mount]).returncode, 0, "a blocking flock does not make the mount busy")
    t.ok(node.wait() is not None and t.comes_true(lambda: not blockers(node)), "all processes end after umount")


class Restricted(t.Node):
    def __init__(self, *prefix):
        super().__init__()
        self.prefix = prefix

    def argv(self, *options):
        return [*self.prefix, *super().argv(*options)]


def without_blocker():
    node = Restricted("setpriv", "--bounding-set", "-dac_read_search").start()
    t.fails("EACCES", "without the capability, an open that may be meant for flock", os.open, node.mount, 0)
    t.ok("files" in os.listdir(node.mount), "without the capability, directories can be listed")
    t.ok(node.wait_for_log("cannot block it: lockfsd lacks CAP_DAC_READ_SEARCH"), "the log says what is missing")
    t.ok("flock of a directory is granted locally" in doctor(node), "the doctor warns that there are no blocking flocks")
    t.same(t.shell('cd "$M"/files && mkdir -p a/b c/d && test -d c/d', M=node.mount).returncode, 0,
           "without blocking flocks, mkdir -p can return to its working directory")

    node = Restricted(t.BUILD + "/tests/mount/helpers/refuse", "open_by_handle_at", "1").start()
    said = doctor(node)
    t.ok("granted locally" in said and "privileges" not in said, "under a container's filter, the doctor blames no privilege")
    t.ok(node.wait_for_log("cannot block it: a system call filter"), "the log names the filter as the cause")

    limit = 256
    node = Restricted("prlimit", "--nofile=%d" % limit, "setpriv", "--bounding-set", "-sys_resource").start()
    fds = []
    for number in range(limit):
        os.mkdir(node.path("files", str(number)))
        fds.append(t.outcome(os.open, node.path("files", str(number)), DIRECTORY))
    t.same(fds[-1], "ENOLCK", "without descriptors for its blocking flock, no directory opens")
    fds = [fd for fd in fds if fd != "ENOLCK"]
    t.ok(node.wait_for_log("cannot block flock on them: Too many open files"), "the log says that descriptors are short")
    for fd in fds:
        os.close(fd)
    t.same(try_flock(node.mount, os.O_RDONLY), "EAGAIN", "flock is blocked again once descriptors are available")


def many_locks():
    node = t.Node(environment=t.preload("endless_locks")).start()
    fd = os.open(node.mount, DIRECTORY)
    blocker, _ = both_blockers(node)
    t.wait_until(lambda: int(t.cat("/proc/%d/io" % blocker).split()[1]) > 1 << 19)  # it is reading /proc/locks
    t.same(t.outcome(try_flock, node.path("files")), "EAGAIN", "a long /proc/locks does not keep directories from opening")
    os.close(fd)


def main():
    t.expected_crashes.append("has died (Killed)")
    silent = t.Node().start()
    os.listdir(silent.mount)
    with suspended_blocker(silent):
        opener = t.Agent().begin("open", silent.mount, DIRECTORY)
        node = t.Node().start()
        programs(node)
        refusals(node)
        deaths(node)
        ends()
        without_blocker()
        many_locks()
        t.fails("ETIMEDOUT", "an open while the flock blocker is stopped", opener.finish)
    t.same(try_flock(silent.mount), "EAGAIN", "directories open again when the flock blocker resumes")


t.main(main)
