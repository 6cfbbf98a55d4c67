#!/usr/bin/python3 -B
"""
`lockfs run` where fencing is on (rule C30). Commands of many kinds run side by side through a break,
an outage, a cut, a frozen daemon and a stop. OUTAGE_S=40 prolongs the outage.
"""

import ctypes
import errno
import os
import signal
import socket
import struct
import time

import cluster_test as c
import fenced_test as f
import lockfs_test as t

TTL_S = 8
OUTAGE_S = int(os.environ.get("OUTAGE_S") or TTL_S + 2)

# This program logs a "beat" ten times a second, and each SIGTERM, to $NOTES, until $NOTES.end exists. With an argument
# n, it exits n beats after SIGTERM.
WORK = """#!/usr/bin/perl
sub note { open my $file, ">>", $ENV{NOTES}; print $file "@_\\n" }
$left = -1;
$SIG{TERM} = sub { note "TERM"; $left = $ARGV[0] // -1 };
until (-e "$ENV{NOTES}.end" or $left-- == 0) { note "beat"; select undef, undef, undef, 0.1 }
note "done";
"""
# This program sends its own status to the service manager, at its start and again on SIGTERM.
NOTIFIER = r"""#!/usr/bin/python3
import os, signal, socket, sys, time
def report(*_):
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"STATUS=serving", "\0" + os.environ["NOTIFY_SOCKET"][1:])
signal.signal(signal.SIGTERM, report)
report()
while not os.path.exists(os.environ["NOTES"] + ".end"):
    with open(os.environ["NOTES"], "a") as notes:
        print("beat", file=notes)
    time.sleep(0.1)
"""
USER = "setpriv --reuid=65534 --regid=65534 --clear-groups "
# Runs the command as another user, as sudo would, so that `lockfs run` is not allowed to signal it.
SUDO = USER + "--inh-caps +setuid --ambient-caps +setuid $RUN %s $L -c 'setpriv --reuid=1 %s'"
DETACHED = "$RUN $L -c '(setsid $WORK &); ($WORK &); $WORK'"


class Run:
    def __init__(self, node, name, script):
        self.name, self.file = name, "".join(filter(str.isalnum, name))
        self.path = "%s/%s.notes" % (t.base(), self.file)
        c.touch(self.path)
        os.chmod(self.path, 0o666)
        self.process = c.Process(node.init, ["setsid", "sh", "-c", "exec " + script], self.path + ".log",
                                 {"RUN": lockfs() + " run", "L": node.path(self.file), "NOTES": self.path,
                                  "WORK": t.base() + "/work", "SHELL": "/bin/sh"})
        t.wait_until(self.notes)

    def notes(self):
        return t.cat(self.path).split()

    def follow(self, node):
        """Starts the next holder."""
        self.next = c.Process(node.init, ["flock", node.path(self.file), "-c", "echo next >>$NOTES; sleep 0.5"],
                              self.path + ".log", {"NOTES": self.path})

    def expect_next(self):
        t.same((self.next.wait(), self.notes()[-1]), (0, "next"), self.name + ": the work ends before the next holder's")

    def expect(self, code, *notes):
        if not t.same((self.process.wait(), set(self.notes()) - {"beat", "next"}), (code, set(notes)),
                      "%s: lockfs run exits with %d, and the command has noted %s" % (self.name, code, list(notes))):
            t.note(t.cat(self.path + ".log"))


class Service(Run):
    """A run with --standby, and the statuses that its service manager gets."""

    def __init__(self, node, name, arguments):
        path = "%s/%d.socket" % (t.base(), id(self))
        self.manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.manager.bind(path)
        self.statuses = []
        super().__init__(node, name, "env NOTIFY_SOCKET=%s $RUN --standby %s" % (path, arguments))

    def last_status(self):
        while isinstance(message := t.outcome(self.manager.recv, 4096), bytes):
            self.statuses += [line[len("STATUS="):] for line in message.decode().splitlines() if line.startswith("STATUS=")]
        return self.statuses[-1]

    def expect_status(self, begin):
        if not t.ok(t.comes_true(lambda: self.last_status().startswith(begin)), "%s: the status says '%s'" % (self.name, begin)):
            t.note(str(self.statuses))


def lockfs():
    return t.for_all_users(t.BUILD + "/lockfs")


def broken(node, other):
    runs = slow, detached, *stopped = [
        Run(node, "a break with --grace", "$RUN --ttl 300 --grace 100 $L $WORK 20"),
        Run(node, "a break of detached processes", DETACHED),
        Run(node, "a break of a stopped run", DETACHED),
        Run(node, "a break of a stopped run with --grace", DETACHED.replace("$L", "--ttl 300 --grace 1 $L"))]
    dead = Run(node, "break --dead", "$RUN --ttl 300 --grace 100 $L $WORK")
    patient = Run(node, "a break with a long --grace", "$RUN --ttl 300 --grace 1h $L $WORK 20")
    runs.append(patient)
    survivor = Run(node, "a break under sudo", SUDO % ("--ttl 300", "$WORK"))
    for run in stopped:
        run.process.send_signal(signal.SIGSTOP)
    for run in (*runs, survivor):
        run.follow(other)
        other.init.spawn([lockfs(), "break", other.path(run.file)], run.path + ".log", {})
    for run in runs:
        run.expect_next()
        run.process.send_signal(signal.SIGCONT)
    for run in (slow, patient):
        run.expect(70, "TERM", "done")
    for run in (detached, *stopped):
        run.expect(70, "TERM")
    other.init.run(lockfs(), "break", "--dead", other.path(dead.file))
    dead.expect(70, "TERM")
    survivor.expect(70)
    c.touch(survivor.path + ".end")
    survivor.expect_next()


def outage(cluster, node):
    lasting = [Run(node, "an outage " + name, script) for name, script in {
        "of a job": "$RUN --slots 1 --record $L -c '$WORK; test $(cat $L/token) = $LOCKFS_TOKEN'",
        "of detached processes": DETACHED,
        "with a long --grace": "$RUN --max-time 1h --grace 10s $L $WORK",
        "with a short --grace": "$RUN --grace 1 $L $WORK",
        "with --on-loss pause": "$RUN --on-loss pause --grace 0 $L $WORK",
        "with --check": "$RUN --standby --start-up 0 --check-every 1 --check "
                        "'n=$(wc -l <$NOTES); until [ $(wc -l <$NOTES) -gt $n ]; do sleep 0.1; done' $L $WORK",
        "of an ordinary user": USER + "$RUN $L $WORK",
        "in a container": "unshare -mpf --mount-proc $RUN $L $WORK",
        "of nested runs": "$RUN $L.outer -- $RUN $L $WORK",
        "under flock": "flock $L.outer $RUN $L $WORK"}.items()]
    ended = [Run(node, "an outage " + name, script) for name, script in {
        "with --on-loss stop": "$RUN --on-loss stop $L $WORK 0",
        "under sudo": SUDO % ("", "sleep 1000 & $WORK 0"),
        "under strace": "strace -fo /dev/null $RUN $L $WORK 0"}.items()]
    early, signalled = (Run(node, name, "$RUN $L $WORK 0") for name in ("an end in an outage", "a signal in a pause"))
    shell = Run(node, "an outage of an interactive shell", """script -qec "$RUN $L -- bash --norc -ic '$WORK; :'" /dev/null""")
    plain = Service(node, "an outage of a service", "$L $WORK")
    notifier = Service(node, "an outage of a service with its own status", "$L $WORK.notifier")
    stopping = Service(node, "an outage of a service with --on-loss stop", "--on-loss stop $L $WORK.notifier")
    late = Run(node, "--max-time in a pause", "$RUN --max-time %d $L $WORK" % TTL_S)
    for each in cluster:
        cluster.isolate(each)
    c.touch(early.path + ".end")
    time.sleep(TTL_S)
    before = [run.notes() for run in (*lasting, signalled)]
    signalled.process.terminate()
    for run in lasting[::2]:
        c.touch(run.path + ".end")
    time.sleep(OUTAGE_S - TTL_S)
    t.ok([run.notes() for run in (*lasting, signalled)] == before, "no command works after the end of its lease")
    plain.expect_status("paused")
    notifier.expect_status("paused")
    stopping.expect(70)
    stopping.expect_status("stopping, because")
    cluster.heal()
    cluster.wait_ready()
    plain.expect_status("active, holds")
    notifier.expect_status("serving")
    for run in (plain, notifier):
        c.touch(run.path + ".end")
    time.sleep(TTL_S / 4)
    for run in (*lasting, shell):
        c.touch(run.path + ".end")
    for run in (*lasting, shell, early):
        run.expect(0, "done")
    t.same(late.process.wait(), 124, "--max-time ends a command that was paused")
    signalled.expect(0, "TERM", "done")
    for run in ended:
        run.expect(70, "TERM", "done")


def cut(cluster, node, other):
    runs = [Run(node, "a cut", "$RUN --record $L $WORK"),
            Run(node, "a cut with --wait-all", "$RUN --record --wait-all $L -c 'setsid $WORK &'"),
            Run(node, "a cut after the script was killed", "$RUN --record $L -c '$WORK & kill $$'"),
            Run(node, "a cut with a long --grace", "$RUN --record --max-time 1h --grace 10s $L $WORK")]
    piped = Run(node, "a cut of the leader of a pipeline", """bash -mc '$RUN $L $WORK | (cat; echo reader >>$NOTES.pipe)'""")
    ending = Run(node, "a cut during a long --grace", "$RUN --max-time 2s --grace 1h $L $WORK")
    t.ok(t.comes_true(lambda: "TERM" in ending.notes()), "--max-time begins a long --grace")
    cleaning = [Run(node, "a cut with --on-loss stop", "$RUN --on-loss stop $L $WORK 3"),
                Run(node, "a cut of a standby with --on-loss stop and two locks",
                    "$RUN --standby --on-loss stop --grace 1h --also $L.also $L $WORK 3")]
    deaf = Run(node, "a cut with --on-loss stop and no end at SIGTERM", DETACHED.replace("$L", "--on-loss stop --grace 1h $L"))
    began = time.monotonic()
    cluster.isolate(node)
    everything = (*runs, piped, ending, *cleaning, deaf)
    for run in everything:
        run.follow(other)
    t.wait_until(lambda: any("TERM" in run.notes() for run in (*cleaning, deaf)))
    # Half the TTL is expected. Allow a tenth less, since the last renewal may have been late on a busy machine.
    t.ok(time.monotonic() - began > TTL_S * 0.4, "--on-loss stop sends no SIGTERM early in an outage")
    for run in everything:
        run.next.wait()
    cluster.heal()
    for run in cleaning:
        run.expect(70, "TERM", "done")
        run.expect_next()
    t.same((piped.process.wait(), t.cat(piped.path + ".pipe")), (0, "reader\n"), "the caller and the rest of its pipeline are spared")
    piped.expect_next()
    deaf.expect(70, "TERM")
    deaf.expect_next()
    ending.expect(70, "TERM")
    ending.expect_next()
    for run in runs:
        run.expect(70)
        run.expect_next()
        said = other.shared_agent().code_and_output([lockfs(), "jobs", other.path(run.file)])[1]
        if not t.ok("lost" in said, run.name + ": the run is recorded as lost"):
            t.note(said)
    cluster.wait_ready()


def frozen(cluster, node, other):
    runs = [Run(node, "a frozen daemon", DETACHED),
            Run(node, "a frozen daemon and strace", "strace -fo /dev/null $RUN $L $WORK")]
    pids = [*t.daemon_pids(node.data), *(t.outer_pid(node.worker_pid(), pid) for pid in f.fencers(node))]
    for pid in pids:
        t.suspend(pid)
    try:
        for run in runs:
            run.follow(other)
        for run in runs:
            run.expect_next()
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
    for run in runs:
        run.expect(70, "TERM")
    cluster.wait_ready()


def stop(node, other):
    slow, deaf = runs = [Run(node, "a stop with --grace", "$RUN --ttl 300 --grace 100 $L $WORK 20"),
                         Run(node, "a stop", DETACHED)]
    for run in runs:
        run.follow(other)
    node.process.terminate()
    for run in runs:
        run.expect_next()
    slow.expect(70, "TERM", "done")
    deaf.expect(70, "TERM")


def forbid_ptrace():
    """Installs a seccomp filter for this process and its later children."""
    load, jump_if_equal, answer, fail, allow, pr_set_seccomp = 0x20, 0x15, 0x06, 0x50000, 0x7fff0000, 22
    ptrace = {"x86_64": 101, "aarch64": 117, "riscv64": 117}.get(os.uname().machine, 26)
    code = ctypes.create_string_buffer(struct.pack("HBBI" * 4, load, 0, 0, 0, jump_if_equal, 0, 1, ptrace,
                                                   answer, 0, 0, fail | errno.EPERM, answer, 0, 0, allow))
    t.check_libc(ctypes.CDLL(None, use_errno=True).prctl(pr_set_seccomp, 2, struct.pack("HP", 4, ctypes.addressof(code))))


def without_ptrace(cluster, node):
    node.wait()
    node.init.forbid_ptrace()
    cluster.start(node)
    run = Run(node, "a cut of a daemon without ptrace", "$RUN $L $WORK 0")
    cluster.isolate(node)
    run.expect(70, "TERM", "done")


def test():
    t.AGENT_CALLS["forbid_ptrace"] = forbid_ptrace
    t.put(t.base() + "/work", WORK, t.PLAIN)
    t.put(t.base() + "/work.notifier", NOTIFIER, t.PLAIN)
    cluster = f.cluster("--ttl", str(TTL_S))
    broken(*cluster.followers())
    outage(cluster, cluster.followers()[0])
    cut(cluster, *cluster.followers())
    frozen(cluster, *cluster.followers())
    node, other = cluster.followers()
    stop(node, other)
    without_ptrace(cluster, node)


t.main(test)
