#!/usr/bin/python3 -B
"""Tests that a signal reaches the command of `lockfs run` exactly once, whichever processes it was sent to.

The test signals combinations of `lockfs run`, its helper processes (the keeper, the probe and the probe's
child, the sentinel) and a command that logs each signal. tests/system/nginx.t uses a real service and
supervisor.
"""

import itertools
import os
import subprocess
import sys
import time
from signal import SIGABRT, SIGALRM, SIGCONT, SIGKILL, SIGRTMAX, SIGTERM, SIGUSR1, SIGWINCH

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
DELAY_S = 0.1  # SIGNAL_DELAY_MS
# A main process, and a worker in a session of its own. Each notes its PID and then its signals, and exits at SIGRTMAX.
SERVICE = """
import os, signal, sys
wanted = signal.valid_signals() - {signal.SIGCHLD, signal.SIGCONT}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
name = "main" if os.fork() else os.setsid() or "worker"
notes = open(sys.argv[1] + name, "a", buffering=1)
print(os.getpid(), file=notes)
while (number := signal.sigwait(wanted)) != signal.SIGRTMAX:
    print(int(number), file=notes)
"""
FORKS = ("setsid", "--fork")
serial = itertools.count()


def children(pid):
    return [int(child) for child in t.cat("/proc/%d/task/%d/children" % (pid, pid)).split()]


def send(*pids, number=SIGTERM):
    """
    Signals each process in turn. Returns whether that was fast enough for lockfs to treat the signals as one.
    An element of `pids` may be a function that returns the PID.
    """
    pids = [pid() if callable(pid) else pid for pid in pids]
    began_s = time.monotonic()
    for pid in pids:
        os.kill(pid, number)
        time.sleep(0.003)  # lets the process react before the next one has its signal
    return time.monotonic() - began_s < DELAY_S


class Service:
    def __init__(self, node, *options, wrapper=()):
        name = "service%d" % next(serial)
        self.lock, self.path = node.path(name), os.path.join(t.base(), name)
        os.mkdir(self.lock)
        self.process = subprocess.Popen([LOCKFS, "run", *options, self.lock, *wrapper, sys.executable, "-Sc", SERVICE, self.path],
                                        start_new_session=True, stderr=subprocess.DEVNULL)
        self.main, self.worker = (t.wait_until(lambda: self.notes(name))[0] for name in ("main", "worker"))
        self.run = self.process.pid
        self.keeper, self.probe = children(self.run)[:2]
        self.all = self.run, self.keeper, self.probe, self.sentinel, self.main, self.worker
        if wrapper == FORKS:
            t.wait_until(lambda: self.main in children(self.keeper))
        self.forget()

    def sentinel(self):
        """Returns the PID of the probe's current child, which is replaced after each signal."""
        return t.wait_until(lambda: len(pids := children(self.probe)) == 1 and pids[0])

    def notes(self, name):
        return [int(word) for word in t.cat(self.path + name).split()] if os.path.exists(self.path + name) else []

    def forget(self):
        for name in ("main", "worker"):
            os.truncate(self.path + name, 0)

    def received(self, addressed=("main", "worker")):
        """
        Returns the signals that each process got since the last call. Signals are forwarded in order, so
        SIGWINCH marks the end.
        """
        os.kill(self.run, SIGWINCH)
        t.wait_until(lambda: all(SIGWINCH in self.notes(name) for name in addressed))
        result = [[number for number in self.notes(name) if number != SIGWINCH] for name in ("main", "worker")]
        self.forget()
        return result

    def after(self, *pids, number=SIGTERM, addressed=("main", "worker")):
        while not send(*pids, number=number):
            self.received(addressed)
        if pids == (self.keeper,):  # the SIGWINCH could overtake a signal that the keeper has yet to relay
            t.wait_until(lambda: self.notes("main"))
        return self.received(addressed)

    def end(self):
        for pid in (self.worker, self.main):
            t.outcome(os.kill, pid, SIGRTMAX)
        return self.process.wait(60 * t.SLOW)


def helpers_only(node):
    s = Service(node)
    each = [[SIGTERM], [SIGTERM]]
    t.same(s.after(s.run, *children(s.run)), each, "a signal to `run` and its children arrives once")
    family = [s.run, *children(s.run), *children(s.probe)]
    by_file = [pid for pid in family if t.outcome(os.readlink, "/proc/%d/exe" % pid) == os.path.realpath(LOCKFS)]
    t.same(s.after(*by_file), each, "a signal to all that execute lockfs arrives once")
    s.after(*s.all)
    t.same(s.after(s.run, s.keeper, s.probe), each, "an earlier signal to every process does not hide one to lockfs")
    os.kill(s.sentinel(), SIGKILL)
    t.same(s.after(s.run, s.keeper, s.probe), each, "a signal to lockfs arrives if there is no sentinel")
    s.end()


def late(node):
    def status(options, number):
        with subprocess.Popen([LOCKFS, "run", *options, node.path("late%d" % next(serial)), "-c", "ulimit -c 0; sleep 1000 & echo; read x"],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
            process.stdout.readline()
            send(process.pid, number=number)
            t.outcome(process.stdin.write, b"\n")
            return process.wait()
    for options, number in (((), SIGUSR1), (("--wait-all",), SIGABRT), (("--once-per", "day"), SIGUSR1), (("--standby", "--wait-all"), SIGABRT)):
        t.same(status(options, number), -number,
               "`%s` fails if the command exits while %s is held back, and leaves a worker" % (" ".join(("run", *options)), number.name))


def once(node):
    s = Service(node)
    each = [[SIGTERM], [SIGTERM]]
    for order in itertools.permutations(("run", "keeper", "probe")):
        t.same(s.after(s.main, *(getattr(s, name) for name in order), s.sentinel, s.worker), each,
               "a signal to every process arrives once, in the order " + ", ".join(order))
    for number in (SIGUSR1, SIGALRM):
        t.same(s.after(*s.all, number=number), [[number], [number]], number.name + " to every process arrives once")
    by_name = map(int, t.run(["pgrep", "-s", "%d,%d" % (s.run, s.keeper), "lockfs"]).stdout.split())
    for whom, pids in (("`run`", [s.run]), ("the keeper", [s.keeper]), ("the group", [-s.run]),
                       ("`run` and then its group", [s.run, -s.run]), ("all that is named lockfs", by_name)):
        t.same(s.after(*pids), each, "a signal to %s arrives once" % whom)
    t.run(["sh", "-c", "pkill -P $0; kill $0", str(s.run)])
    t.ok(all(s.received()), "`pkill -P PID; kill PID` reaches the command")
    s.after(s.probe)
    s.received()
    t.same(s.after(s.run), each, "an earlier signal to the probe does not hide one to `run`")

    t.suspend(s.keeper)
    t.suspend(s.run)
    send(*s.all)
    os.kill(s.run, SIGCONT)
    time.sleep(3 * DELAY_S)
    os.kill(s.keeper, SIGCONT)
    t.same((s.received(), s.received()), (each, [[], []]), "a signal to every process arrives once if the keeper is slow")
    s.end()


def cleanup(node):
    script = "trap 'sleep 0.05; timeout 60 sleep 0.3; exit $?' TERM; sh -c 'echo; exec sleep 1000' & wait"

    def status():
        with subprocess.Popen([LOCKFS, "run", node.path("cleanup"), "sh", "-c", script], stdout=subprocess.PIPE,
                              start_new_session=True) as process:
            process.stdout.readline()
            send(-process.pid)
            return process.wait()
    # On a busy machine, the keeper may learn of the signal only after the cleanup has begun.
    t.ok(any(status() == 0 for _ in range(5)), "a signal to the group is not forwarded to the cleanup that it has caused")


def services(node):
    for kind, options, wrapper in (("service", (), ()), ("forking service", ("--wait-all",), FORKS)):
        s = Service(node, "--standby", *options, wrapper=wrapper)
        for pid, number in ((s.run, SIGALRM), (s.keeper, SIGTERM), (s.run, SIGTERM)):
            t.same(s.after(pid, number=number, addressed=["main"]), [[number], []],
                   "%s to %s reaches only the main process of a %s" % (number.name, "`run`" if pid == s.run else "the keeper", kind))
        os.kill(s.main, SIGRTMAX)
        t.same((t.comes_true(lambda: s.notes("worker")), len(t.rows(s.lock + "/holders"))), ([SIGTERM], 1),
               "the worker that a stopped %s leaves gets SIGTERM, and keeps the lock" % kind)
        s.end()

        s = Service(node, "--standby", *options, wrapper=wrapper)
        t.same(s.after(*s.all, addressed=["main"])[0], [SIGTERM], "a signal to every process of a %s arrives once" % kind)
        os.kill(s.main, SIGRTMAX)
        t.wait_until(lambda: s.worker in children(s.keeper))
        t.same([s.received(["worker"])[1] for _ in range(2)], [[], []], "the worker that this %s leaves gets no second SIGTERM" % kind)
        s.end()


def loss(node):
    s = Service(node, "--standby")
    s.after(s.run, addressed=["main"])
    t.run([LOCKFS, "break", s.lock])
    s.process.wait(60 * t.SLOW)
    t.same((s.notes("worker"), t.outcome(os.kill, s.worker, 0), t.outcome(os.kill, s.main, 0)), ([SIGTERM], "ESRCH", "ESRCH"),
           "a service that loses its lock while it stops is terminated and killed, with its workers")


def test():
    node = t.Node().start()
    for part in (late, helpers_only, once, cleanup, services, loss):
        part(node)


t.main(test)
