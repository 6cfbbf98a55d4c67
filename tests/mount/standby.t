#!/usr/bin/python3 -B
"""Tests `lockfs run --standby` and `--check`, and how the wait of a standby is shown.

The test plays the service manager and reads NOTIFY_SOCKET. tests/system/singleton.t uses the real systemd.
"""

import fcntl
import json
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import time

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
# A service that logs its start and each SIGHUP in $NOTES. It has a worker, which SIGHUP would kill, and a
# detached child that ignores SIGTERM.
SERVICE = """
    setsid sh -c 'trap "" TERM; echo $$ >$NOTES.detached; exec sleep 1000' &
    sleep 1000 & echo $! >$NOTES.worker
    trap 'echo HUP >>$NOTES' HUP
    until [ -s $NOTES.detached ]; do sleep 0.01; done
    echo start >>$NOTES
    while :; do wait; done
"""
# A service that switches to another user, and then sends the messages of Type=notify.
NOTIFIER = r"""
import os, socket, time
address = os.environ["NOTIFY_SOCKET"]
manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
manager.connect("\0" + address[1:])
print(address[1:], flush=True)
os.setuid(65534)
manager.send(b"MAINPID=%d\nREADY=1\nMAINPIDFD=1" % os.getpid())
socket.send_fds(manager, [b"FDSTORE=1"], [0] * 4)
time.sleep(1000)
"""

IOC_STANDBY = 1 << 30 | 4 << 16 | ord("L") << 8 | 18


def is_alive(pid):
    return t.outcome(t.cat, "/proc/%d/stat" % pid).rpartition(")")[2].split()[0] not in ("ENOENT", "ESRCH", "Z")


class Unit:
    """A `lockfs run`, and the messages that it sends to its service manager. In `exports`, $$ is its PID."""

    def __init__(self, name, *args, exports="A=1"):
        self.path = os.path.join(t.base(), name)
        self.manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.manager.bind(self.path + ".socket")
        self.messages, self.files = [], []
        t.put(self.path, "", t.PLAIN)
        with open(self.path + ".log", "w") as log:
            self.process = subprocess.Popen(
                ["sh", "-c", 'export %s; exec "$@"' % exports, "sh", LOCKFS, "run", *args],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                env=dict(os.environ, NOTIFY_SOCKET=self.path + ".socket", NOTES=self.path, SHELL="/bin/sh"))

    def received(self):
        while isinstance(got := t.outcome(socket.recv_fds, self.manager, 4096, 8), tuple):
            self.messages.append(got[0].decode())
            self.files += got[1]
        return self.messages

    def sends(self, begin):
        return t.comes_true(lambda: any(message.startswith(begin) for message in self.received()))

    def notes(self):
        return t.cat(self.path).split()

    def has_noted(self, word, count=1):
        return t.comes_true(lambda: self.received() is not None and self.notes().count(word) >= count)

    def pid_of(self, name):
        return int(t.cat("%s.%s" % (self.path, name)))

    def log(self):
        return t.cat(self.path + ".log")

    def wait(self):
        return self.process.wait(60 * t.SLOW)

    def stop(self):
        self.process.terminate()
        return self.wait()


def successor(lock, *pids):
    """Queues another run for the lock. Its command succeeds only if none of `pids` exists any more."""
    count = len(t.rows(lock + "/waiters"))
    process = subprocess.Popen([LOCKFS, "run", lock, "sh", "-c", "for p; do ! kill -0 $p 2>&- || exit 1; done",
                                "sh", *map(str, pids)])
    t.ok(t.comes_true(lambda: len(t.rows(lock + "/waiters")) > count), "another run waits for the lock")
    return process


def failover(node):
    lock = node.path("failover")
    os.mkdir(lock)
    first = Unit("first", "--standby", "--grace", "500ms", lock, "-c", SERVICE)
    t.ok(first.has_noted("start") and first.sends("STATUS=active, holds " + lock), "a holder reports that it is active")
    second = Unit("second", "--standby", "--start-up", "1s", lock, "-c",
                  "[ $WATCHDOG_PID.$LISTEN_PID = $$.$$ ] && echo own >>$NOTES; exec sleep 1000",
                  exports="WATCHDOG_USEC=5000000 WATCHDOG_PID=$$ LISTEN_PID=$$")
    t.ok(second.sends("STATUS=standby, held by sh"), "a standby reports who holds the lock")
    t.same([message for message in second.received() if "STATUS" not in message], ["WATCHDOG_USEC=0", "READY=1"],
           "a standby turns the watchdog off, and then reports readiness")
    t.ok(": standby, held by sh" in second.log(), "a standby logs who holds the lock")
    t.same(t.rows(lock + "/waiters")[0].marks, ["standby"], "--standby marks the wait")
    third = Unit("third", "--standby", lock, "true")
    t.same((third.sends("READY=1"), third.stop()), (True, -signal.SIGTERM), "a stop of a standby is clean")

    for unit in (first, second):
        unit.process.send_signal(signal.SIGHUP)
    t.ok(first.has_noted("HUP") and is_alive(first.pid_of("worker")), "SIGHUP reaches only the main process of a service")
    t.same(first.stop(), -signal.SIGTERM, "a stop of a service is clean")
    t.ok(first.sends("STATUS=stopping, then releasing"), "a service that is told to stop reports that")
    t.ok(not is_alive(first.pid_of("detached")) and "left" not in first.log(), "a stop ends all processes of a service")
    t.ok(second.has_noted("own"), "a standby outlasts SIGHUP, takes over, and hands sockets and watchdog to its command")
    t.ok(second.sends("WATCHDOG_USEC=5000000"), "the watchdog is turned on again after --start-up")
    t.ok([message for message in second.received() if "STATUS" in message][-1].startswith("STATUS=active"),
         "a standby that has taken over reports that it is active")
    second.stop()


def notifications(node):
    lock = node.path("notifications")
    holder = t.flock_file(lock, t.EXCLUSIVE)
    unit = Unit("notifier", "--standby", lock, sys.executable, "-c", NOTIFIER, exports="WATCHDOG_USEC=5000000")
    t.ok(unit.sends("READY=1"), "a standby is ready")
    os.close(holder)
    t.ok(unit.sends("WATCHDOG_USEC=5000000"), "the watchdog is turned on again when the service is ready")
    t.ok("READY=1\n" in unit.received(), "the readiness of a service is passed on without its MAINPID=")
    t.ok(t.comes_true(lambda: unit.received() and len(unit.files) == 4), "the descriptors of a service are passed on")
    for uid, word in ((65534, "unrelated"), (0, "owner")):
        t.run([sys.executable, "-c", "import os, socket; os.setuid(%d); socket.socket(type=socket.SOCK_DGRAM, family=socket.AF_UNIX)"
               ".sendto(b'STATUS=%s', '\\x00%s')" % (uid, word, unit.log().split()[-1])])
    t.same((unit.sends("STATUS=owner"), "STATUS=unrelated" in unit.received()), (True, False),
           "notifications from another user's process are not passed on")
    unit.stop()


def variables(node):
    show = "echo $LISTEN_PID $SYSTEMD_EXEC_PID ${LISTEN_PIDFDID-unset} | sed s/$$/own/g >$NOTES"
    for name, pid, expected, label in (
            ("ours", "$$", ["own", "own", "unset"], "no variable of systemd names `run` in the place of its command"),
            ("theirs", "1", ["1", "1", "1"], "variables of systemd that name another process stay as they are")):
        unit = Unit(name, node.path("variables"), "-c", show,
                    exports="LISTEN_PID=%s SYSTEMD_EXEC_PID=%s LISTEN_PIDFDID=1" % (pid, pid))
        t.same((unit.wait(), unit.notes()), (0, expected), label)


def ends(node):
    lock = node.path("ends")
    os.mkdir(lock)
    for name in ("HUP", "INT", "PIPE", "SEGV"):
        t.same(Unit(name, "--standby", lock, "-c", "ulimit -c 0; kill -%s $$" % name).wait(), -getattr(signal, "SIG" + name),
               "--standby ends by SIG%s if the service has died of it" % name)
    unit = Unit("crash", "--standby", "--grace", "500ms", lock, "-c", "echo $$ >$NOTES.main;" + SERVICE)
    unit.has_noted("start")
    after = successor(lock, unit.pid_of("worker"), unit.pid_of("detached"))
    os.kill(unit.pid_of("main"), signal.SIGKILL)
    t.same((unit.wait(), after.wait()), (-signal.SIGKILL, 0), "the rest of a crashed service ends before the lock is free")

    unit = Unit("deaf", "--standby", "--grace", "300ms", lock, "-c", "trap '' TERM; echo start >>$NOTES; sleep 1000")
    t.same((unit.has_noted("start"), unit.stop()), (True, -signal.SIGKILL), "a stop kills a service after --grace")

    unit = Unit("forking", "--standby", "--wait-all", "--grace", "300ms", lock, "sh", "-c",
                'echo $$ >$NOTES.main; setsid sh -c "$0" &', SERVICE)
    t.ok(unit.has_noted("start") and t.comes_true(lambda: not is_alive(unit.pid_of("main"))), "a service forks")
    t.wait_until(lambda: unit.process.send_signal(signal.SIGHUP) or "HUP" in unit.notes())
    t.ok("HUP" in unit.notes() and is_alive(unit.pid_of("worker")), "SIGHUP reaches only the master of a forking service")
    after = successor(lock, unit.pid_of("worker"), unit.pid_of("detached"))
    t.same((unit.stop(), after.wait()), (-signal.SIGTERM, 0), "a forking service stops cleanly before the lock is free")

    unit = Unit("killed", "--standby", "--wait-all", lock, "sh", "-c", 'setsid sh -c "$0" &', SERVICE)
    unit.has_noted("start")
    waiter = t.Agent().begin("flock_file", lock + "/next", t.EXCLUSIVE)
    unit.process.kill()
    waiter.finish()
    t.same([name for name in ("worker", "detached") if is_alive(unit.pid_of(name))], [],
           "a forking service whose run is killed ends before the lock is free")
    waiter.kill()


def checks(node):
    def checked(name, check, *options, service="exec sleep 1000"):
        os.mkdir(node.path(name))
        return Unit(name, "--check", "echo check >>$NOTES; " + check, "--check-every", "%dms" % (300 * t.SLOW),
                    *options, node.path(name), "-c", service)

    unhealthy = checked("unhealthy", "[ ! -e $NOTES.unhealthy ] || { echo failed >>$NOTES; exit 7; }", "--grace", "500ms", "--record",
                   service=SERVICE)
    hanging = checked("hanging", "setsid sleep 1000 & echo $! >$NOTES.left; wait", "--start-up", "0",
                      service="trap 'exit 0' TERM; sleep 1000 & wait")
    starting = checked("starting", "false")
    flaky = checked("flaky", "[ $(($(wc -l <$NOTES) % 2)) = 0 ]", "--start-up", "0")
    ending = checked("ending", "sleep 1000", "--wait-all", service="until [ -s $NOTES ]; do sleep 0.01; done; exit 3")
    # The child reports the start. If it were forked just as SIGTERM arrives, it would survive and keep the lock.
    stopping = checked("stopping", "[ ! -e $NOTES.stops ]", "--start-up", "0",
                       service="trap ': >$NOTES.stops; sleep %d; exit 0' TERM; "
                               "sh -c 'echo start >>$NOTES; exec sleep 1000' & wait" % (2 * t.SLOW))
    stopping.has_noted("start")
    stopping.process.terminate()

    t.ok(unhealthy.has_noted("start") and unhealthy.has_noted("check", 2), "--check runs again and again")
    after = successor(node.path("unhealthy"), unhealthy.pid_of("worker"), unhealthy.pid_of("detached"))
    t.put(unhealthy.path + ".unhealthy", "", t.PLAIN)
    t.same((unhealthy.wait(), after.wait()), (79, 0), "an unhealthy service is ended before the lock is free, with the status 79")
    t.same(unhealthy.received(), [], "a run without --standby reports no status")
    t.ok(unhealthy.notes().count("failed") >= 3 and "failed 3 times in a row; the last check exited with status 7" in unhealthy.log(),
         "three failed checks make a service unhealthy, and the message says so")
    t.same((hanging.wait(), "the last check timed out" in hanging.log()), (79, True),
           "checks that hang make a service unhealthy, even if it then exits with 0")
    t.ok(not is_alive(hanging.pid_of("left")), "what a check has started is killed")
    t.same((ending.wait(), ending.log()), (3, ""), "a running check does not count as a process of the command")
    t.same(stopping.wait(), 0, "a service that is stopping is not checked")
    t.same((starting.has_noted("check", 6), starting.stop()), (True, -signal.SIGTERM), "failures do not count during start-up")
    t.same((flaky.has_noted("check", 8), flaky.stop()), (True, -signal.SIGTERM), "only failures in a row count")


def killed_checker(node):
    """Kills the process that runs the checks. cluster/run_fenced.t tests checks while the command is paused."""
    check = "echo $PPID >$NOTES.new; mv $NOTES.new $NOTES.checker; echo check >>$NOTES"
    unit = Unit("killed-checker", "--check", check, "--check-every", "300ms", node.path("checker"), "sleep", "1000")
    unit.has_noted("check", 1)
    os.kill(unit.pid_of("checker"), signal.SIGKILL)
    t.ok(unit.has_noted("check", len(unit.notes()) + 2), "the checks go on if their process is killed")
    unit.stop()


def usage(node):
    for options in (("--standby", "--try"), ("--standby", "--once-per", "day"), ("--check", ""), ("--check-every", "1s"),
                    ("--start-up", "1s"), ("--check", "true", "--check-every", "1ms")):
        result = t.run([LOCKFS, "run", *options, node.path("usage"), "true"])
        t.same((result.returncode, options[-2] in result.stderr), (64, True), "wrong usage exits with 64: " + " ".join(options))


def without_daemon(node):
    node.stop()
    unit = Unit("early", "--standby", node.path("early"), "-c", "echo start >>$NOTES")
    t.ok(unit.sends("READY=1") and unit.sends("STATUS=standby, "), "a standby is ready although no daemon runs")
    t.note(str(unit.received()))
    node.start()
    t.same((unit.has_noted("start"), unit.wait()), (True, 0), "a standby starts its service when the daemon is back")


def units():
    """Runs the parts that play the service manager."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job of a shell ignores it
    node = t.Node().start()
    for part in (failover, notifications, variables, ends, checks, killed_checker, usage, without_daemon):
        t.note(part.__name__)
        part(node)


def longest_wait_s(node):
    return float(re.search(r"^lockfs_longest_wait_seconds (\S+)", t.cat(node.path(".lockfs", "metrics")), re.M)[1])


def wait_in_top(node):
    lines = t.run([LOCKFS, "top", "--mount", node.mount]).stdout.splitlines()
    return next(line.split()[:2] for line in lines if "nightly" in line)


def shown_waits():
    """The wait of a standby is shown as such, and does not count as a long wait."""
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


def test():
    t.separately(units, shown_waits)


t.main(test)
