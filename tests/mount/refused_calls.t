#!/usr/bin/python3 -B
"""Tests lockfs when a system call is unavailable, as on an old kernel or under a container's seccomp profile.

helpers/refuse.c makes chosen calls fail. lockfs must either use a fallback or name the call in its error
message.
"""

import errno
import os

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
WITH_FALLBACK = "close_range,faccessat2,fsopen,fspick,open_tree"


def refusing(calls, error):
    return [t.helper("refuse"), calls, str(error)]


class Confined(t.Node):
    wrapper = []

    def argv(self, *options):
        return self.wrapper + super().argv(*options)

    def spawn(self, *options):
        self.is_new = False
        super().spawn(*options)


def fallbacks():
    node = Confined()
    node.wrapper = refusing(WITH_FALLBACK, errno.EPERM)
    node.start()
    for error in (errno.ENOSYS, errno.EPERM):
        result = t.run(refusing(WITH_FALLBACK, error) + [LOCKFS, "run", node.path("job"), "echo", "ran"])
        t.same((result.returncode, result.stdout, result.stderr), (0, "ran\n", ""),
               "lockfs run works if close_range fails with " + errno.errorcode[error])

    # The descriptor lies above the soft limit, where a loop up to that limit would miss it.
    script = """exec 900</etc/passwd; ulimit -Sn 100
        exec "$0" run "$1" sh -c 'ls /proc/$PPID/fd'"""
    listed = t.run(node.wrapper + ["bash", "-c", script, LOCKFS, node.path("job")]).stdout.split()
    t.ok("0" in listed and "900" not in listed, "the keeper of a job closes inherited descriptors without close_range")

    held = t.flock_file(node.path("held"), t.EXCLUSIVE)
    worker = node.worker_pid()
    os.kill(worker, t.signal.SIGKILL)
    t.same(t.run(["flock", "-n", node.path("held"), "true"]).returncode, 1,
           "a lock survives a live restart under the filter")
    os.close(held)
    t.same(node.stop(), 0, "the daemon stops cleanly under the filter")
    t.ok(t.run(["flock", "-n", node.path("held"), "true"]).returncode != 0,
         "the guard refuses locks without fsopen and open_tree")
    t.ok(node.start().is_up(), "the daemon finds its data again without faccessat2")
    t.same(node.stop(), 0, "the restarted daemon stops cleanly")


def needed_calls():
    node = Confined()
    for call in ("statx", "getrandom", "memfd_create", "pidfd_open", "pidfd_send_signal"):
        for error in (errno.ENOSYS, errno.EPERM):
            node.wrapper = refusing(call, error)
            result = t.start_refused(node)
            t.ok(result.returncode == 69 and call + "(2) is refused" in result.stderr,
                 "the daemon names %s if that fails with %s" % (call, errno.errorcode[error]))
    t.same(os.listdir(node.data), [], "a daemon that lacks a call writes no data")

    result = t.run(refusing("statx", errno.EPERM) + [LOCKFS, "run", node.path("job"), "true"])
    t.ok(result.returncode == 71 and "statx(2) is refused" in result.stderr, "the tool names statx if that is refused")

    # statx(2) succeeds without a mount id, as it does on Linux 4.18.
    node.wrapper = ["setarch", "--uname-2.6", *refusing("statx", 0)]
    result = t.start_refused(node)
    t.ok(result.returncode == 69 and "is too old" in result.stderr and "needs Linux 5.8" in result.stderr,
         "the daemon says that a kernel without mount ids is too old")

    node.wrapper = refusing("pidfd_open", errno.ENOSYS)
    t.ok("pidfd_open(2) is refused" in node.start(*t.unsupervised("the supervisor needs that call")).log(),
         "a daemon without a supervisor warns of pidfd_open")
    node.stop()


def without_ioctl():
    """qemu-user fails unknown ioctls with ENOSYS, and may use ENOTTY too."""
    node = t.Node().start()
    file, lock = node.path("job.lock"), node.path("job")
    os.mkdir(lock)
    commands = [["run", *options, file, "true"]
                for options in ([], ["--once-per", "day"], ["--standby"], ["--retry-every", "1s"])]
    commands += [["run", lock, "true"], ["run", "--slots", "2", node.path("pool"), "true"], ["token", "0"],
                 ["lock", "--reason", "test", file], ["unlock", file], ["break", file]]
    reports = [["status", lock], ["ls", node.mount]]
    for error in (errno.ENOSYS, errno.ENOTTY, errno.EPERM):
        # `status` and `ls` work despite EPERM.
        tried = commands + ([] if error == errno.EPERM else reports)
        results = [t.run(["timeout", str(5 * t.SLOW), *refusing("ioctl", error), LOCKFS, *words]) for words in tried]
        t.same([(words, result.returncode, result.stderr) for words, result in zip(tried, results)
                if result.returncode != 71 or "ioctl(2) is refused" not in result.stderr], [],
               "the tool names ioctl, and does not retry, if that fails with " + errno.errorcode[error])
    t.same(sorted(os.listdir(node.mount)), ["files", "holders", "job"],
           "the tool without ioctl leaves nothing behind")


t.main(lambda: t.separately(fallbacks, needed_calls, without_ioctl))
