#!/usr/bin/python3 -B
"""Tests `lockfs run` and its options on a single node.

It must pass on the command's exit status, signals and input, stop the command however the lock is lost, and
not hang when the daemon does. Many parts run a command that writes heartbeats to a file, which show when it
stopped.
"""

import ctypes
import os
import select
import signal
import socket
import subprocess
import sys
import time

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
TTL_S = 5

# A command that logs its start, a heartbeat every 20 ms, and each signal that it catches, with
# CLOCK_BOOTTIME. Its arguments are the log file, the signals to catch and survive, and optionally Python code
# to run as a child.
HEARTBEAT_SCRIPT = r"""
import os, signal, subprocess, sys, time
out = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
def say(word):
    os.write(out, ("%s %.3f\n" % (word, time.clock_gettime(time.CLOCK_BOOTTIME))).encode())
for name in sys.argv[2].split():
    signal.signal(getattr(signal, "SIG" + name), lambda number, _: say(signal.Signals(number).name[3:]))
if len(sys.argv) > 3:
    subprocess.Popen([sys.executable, "-c", sys.argv[3], sys.argv[1] + ".2", sys.argv[2]])
# A process with much memory takes longer to exit.
ballast = b"x" * (int(os.environ.get("BALLAST_MIB", "0")) << 20)
say("start")
while True:
    time.sleep(0.02)
    say("beat")
"""

# Leaves a process whose first thread has ended, so that /proc shows a zombie. Its other thread
# prints the file argv[1] a little later.
WITHOUT_FIRST_THREAD = r"""
import ctypes, os, sys, threading, time
def work():
    time.sleep(0.5)
    os.write(1, open(sys.argv[1], "rb").read())
    os._exit(0)
child = os.fork()
if not child:
    threading.Thread(target=work).start()
    ctypes.CDLL(None).pthread_exit(None)
while open("/proc/%d/stat" % child).read().rsplit(")")[-1].split()[0] != "Z":
    time.sleep(0.01)
"""


def now():
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Beats:
    """The log that HEARTBEAT_SCRIPT writes."""

    def __init__(self, name):
        self.path = os.path.join(t.base(), name)

    def read(self):
        try:
            with open(self.path) as file:
                lines = file.read().splitlines()
        except FileNotFoundError:
            return []
        return [(line.split()[0], float(line.split()[1])) for line in lines]

    def words(self):
        return [word for word, _ in self.read()]

    def has(self, word):
        return t.comes_true(lambda: word in self.words())

    def when(self, word):
        return [time_s for got, time_s in self.read() if got == word][0]

    def last(self):
        return self.read()[-1][1]


def lockfs(*args, **named):
    return t.run([LOCKFS, *args], **named)


def start_heartbeat(lock, beats, catches="", options=(), with_child=False, **named):
    """Starts HEARTBEAT_SCRIPT under `lockfs run`, and waits for its first heartbeat."""
    extra = [HEARTBEAT_SCRIPT] if with_child else []
    process = subprocess.Popen([LOCKFS, "run", *options, lock, "--", sys.executable, "-c", HEARTBEAT_SCRIPT,
                                beats.path, catches, *extra],
                               stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                               stderr=subprocess.PIPE, text=True, **named)
    if not beats.has("beat") or (with_child and not Beats(beats.path + ".2").has("beat")):
        raise RuntimeError("the command did not start: %r" % process.poll())
    return process


def code_of(process, timeout_s=30):
    """Waits for the process and prints its stderr as a note. Returns its exit code, or None at the timeout."""
    try:
        t.note(process.communicate(timeout=timeout_s * t.SLOW)[1])
        return process.returncode
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
        return None


def processes():
    """Maps each PID to (name, state, parent PID, process group)."""
    found = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        try:
            with open("/proc/%s/stat" % name) as file:
                text = file.read()
        except OSError:
            continue
        comm = text[text.index("(") + 1:text.rindex(")")]
        state, parent, group = text[text.rindex(")") + 1:].split()[:3]
        found[int(name)] = (comm, state, int(parent), int(group))
    return found


def children(pid):
    return {child: entry for child, entry in processes().items() if entry[2] == pid}


def keeper_of(process):
    """Returns the PID of the keeper, which is the child of `lockfs run` that has its own session."""
    for pid in children(process.pid):
        if os.getsid(pid) == pid:
            return pid
    raise RuntimeError("no keeper")


def command_of(process):
    return [pid for pid in children(keeper_of(process)) if os.getsid(pid) != pid][0]


def own_keepers():
    """The keepers that have inherited this test's environment. Other tests may run beside this one."""
    return [pid for pid, entry in processes().items() if entry[0].startswith("lockfs-keep") and
            "RUN_TEST=%s\0" % t.base() in t.outcome(t.cat, "/proc/%d/environ" % pid)]


def is_alive(pid):
    entry = processes().get(pid)
    return entry is not None and entry[1] not in "ZX"


def free(lock):
    return t.cat(lock + "/holders") == ""


# ---- what the command sees, and what it returns


def plainly(node):
    lock = node.path("plain")
    os.mkdir(lock)
    script = ('echo "$LOCKFS_TOKEN" "$LOCKFS_LOCK"; cat "$LOCKFS_LOCK/token";'
              'cat "$LOCKFS_LOCK/holders"')
    result = lockfs("run", lock, "--", "sh", "-c", script)
    lines = result.stdout.splitlines()
    t.same(result.returncode, 0, "lockfs run exits with 0 when its command does")
    t.same(lines[0].split()[1], os.path.realpath(lock), "LOCKFS_LOCK is the path of the lock")
    t.ok(lines[0].split()[0] == lines[1] == t.cat(lock + "/last").strip(),
         "LOCKFS_TOKEN is the token that `token` shows the command")
    name = socket.gethostname()
    t.ok(t.Row(lines[2]).file.startswith(name + "."), "the claim has the host's name and a pid")
    t.ok(free(lock), "the lock is free when lockfs run has returned")
    result = lockfs("run", "--name", "mine", lock, "cat", lock + "/holders")
    t.same(t.Row(result.stdout.strip()).file, "mine", "--name names the claim, and -- may be missing")

    path = node.path("nightly.lock")
    result = lockfs("run", path, "--", "sh", "-c", 'echo "$LOCKFS_LOCK"; cat "$0/holders"',
                    node.mount)
    lines = result.stdout.splitlines()
    t.same((lines[0], t.Row(lines[1]).file), (os.path.realpath(path), "nightly.lock"),
           "lockfs run locks a file in the root")
    result = lockfs("run", "nightly.lock", "--", "sh", "-c", 'echo "$LOCKFS_LOCK"; pwd',
                    cwd=node.mount)
    t.same(result.stdout.split(), [os.path.realpath(path), os.path.realpath(node.mount)],
           "lockfs run takes a relative path, and keeps the working directory")
    t.same(lockfs("run", lock + "/file", "--", "cat", lock + "/holders").stdout.split()[6], "file",
           "lockfs run takes the path of a claim in a lock")
    order = [lockfs("run", "--try", lock, "--", "true").returncode for _ in range(50)]
    t.same(order, [0] * 50, "50 runs with --try in a row all get the lock")


def statuses(node):
    lock = node.path("status.lock")
    for code in (0, 1, 42, 255):
        t.same(lockfs("run", lock, "--", "sh", "-c", "exit %d" % code).returncode, code,
               "lockfs run passes the command's status %d on" % code)
    for number in (signal.SIGTERM, signal.SIGKILL, signal.SIGINT):
        t.same(lockfs("run", lock, "--", "sh", "-c", "kill -%d $$" % number).returncode,
               128 + number, "lockfs run exits with 128 + %d for that signal" % number)
    t.same(lockfs("run", lock, "--", "/nonexistent").returncode, 127, "lockfs run exits with 127 for a missing command")
    t.same(lockfs("run", lock, "--", "/dev").returncode, 126,
           "lockfs run exits with 126 for a command that cannot be executed")
    for argv in ((), (lock,), (lock, "--"), ("--timeout", "x", lock, "true"), ("--bad", lock),
                 (lock, "--shared", "true"), ("--name", "a/b", lock, "true"), ("", "true"),
                 ("--name", "x", lock, "true")):
        result = lockfs("run", *argv)
        t.ok(result.returncode == 64 and result.stderr.startswith("lockfs"),
             "wrong usage exits with 64: run %s" % " ".join(argv))
    t.same(t.rows(node.path("holders")), [], "no lock is held after wrong usage")


def refusals(node):
    """`lockfs run` refuses paths that are outside lockfs, are not locks, or are not accessible."""
    plain = os.path.join(t.base(), "plain-directory")
    os.mkdir(plain)
    for path in (plain, plain + "/x.lock", "/dev/shm/lockfs-test.lock", "/proc/self/status"):
        result = lockfs("run", path, "--", "echo", "ran")
        t.same((result.returncode, result.stdout), (69, ""), "lockfs run exits with 69 outside a lockfs: %s" % path)
    t.same(os.listdir(plain), [], "lockfs run makes no file outside a lockfs")
    t.same(lockfs("run", node.mount, "--", "true").returncode, 66, "the root itself is no lock")
    t.same(lockfs("run", node.path("none", "x"), "--", "true").returncode, 66,
           "lockfs run exits with 66 for a missing lock")
    link = os.path.join(t.base(), "link")
    os.symlink(node.path("linked.lock"), link)
    t.same(lockfs("run", link, "--", "true").returncode, 66, "lockfs run exits with 66 for a symbolic link to a file")
    os.mkdir(node.path("private"), 0o700)
    nobody = t.Agent(uid=65534)
    result = nobody.shell("'%s' run '%s' -- true" % (t.for_all_users(LOCKFS), node.path("private")))
    t.same((result.returncode, "write permission" in result.stderr), (77, True),
           "lockfs run exits with 77 without permission, and says which is missing")
    result = nobody.shell("'%s' run '%s' -- echo yes" %
                          (t.for_all_users(LOCKFS), node.path("public.lock")))
    t.same((result.returncode, result.stdout), (0, "yes\n"), "an ordinary user can run under a file in the root")
    nobody.kill()


def waiting(node):
    lock = node.path("waiting")
    os.mkdir(lock)
    a = t.Agent()
    fd = a.flock_file(lock + "/x", t.EXCLUSIVE)
    for options in (("--try",), ("--timeout", "0"), ("-n",), ("-w", "0"), ("-w", "0.1")):
        result = lockfs("run", *options, lock, "--", "echo", "ran")
        t.same((result.returncode, result.stdout, result.stderr), (75, "", ""),
               "a held lock gives 75 and no output: " + " ".join(options))
    for status in (0, 9, 255):
        result = lockfs("run", "-n", "-E", str(status), lock, "-c", "echo ran")
        t.same((result.returncode, result.stdout, result.stderr), (status, "", ""),
               "-E %d sets the status for a held lock" % status)
    started = time.monotonic()
    result = lockfs("run", "--timeout", "0.7", lock, "--", "echo", "ran")
    spent_s = time.monotonic() - started
    t.same((result.returncode, result.stdout), (75, ""), "lockfs run exits with 75 after --timeout")
    t.ok(0.7 <= spent_s < 0.7 + 3 * t.SLOW, "--timeout 0.7 ends the wait in time: %.2f s" % spent_s)
    t.ok(t.comes_true(lambda: t.cat(lock + "/waiters") == ""), "a run that has timed out leaves the queue")

    second, third = (subprocess.Popen([LOCKFS, "run", "--timeout", "60", lock, "--", "true"])
                     for _ in range(2))
    t.ok(t.comes_true(lambda: len(t.rows(lock + "/waiters")) == 2), "two runs wait for the held lock")
    second.terminate()
    t.same(second.wait(), -signal.SIGTERM, "SIGTERM ends a run that waits")
    t.ok(t.comes_true(lambda: len(t.rows(lock + "/waiters")) == 1), "a run that SIGTERM has ended leaves the queue")
    os.kill(third.pid, signal.SIGKILL)
    third.wait()
    t.ok(t.comes_true(lambda: t.cat(lock + "/waiters") == ""), "a run that SIGKILL has ended leaves the queue")

    beats = Beats("waiting")
    process = subprocess.Popen([LOCKFS, "run", lock, "--", sys.executable, "-c", HEARTBEAT_SCRIPT,
                                beats.path, ""], stderr=subprocess.DEVNULL)
    t.wait_until(lambda: t.cat(lock + "/waiters"))
    t.same(beats.read(), [], "a waiting run has not started its command")
    a.close(fd)
    t.ok(beats.has("start"), "a waiting run starts its command when it gets the lock")
    process.terminate()
    t.same(process.wait(), -signal.SIGTERM, "SIGTERM goes to the command once it runs, and then ends lockfs run")

    first = start_heartbeat(lock, Beats("shared-1"), options=("--shared",))
    other = start_heartbeat(lock, Beats("shared-2"), options=("--shared",))
    t.same(sorted(row.mode for row in t.rows(lock + "/holders")), ["shared"] * 2,
           "two runs with --shared hold the lock together")
    for process in (first, other):
        process.terminate()
        t.same(code_of(process), -signal.SIGTERM, "SIGTERM ends a run with --shared")
    fd = a.flock_file(lock + "/x", t.SHARED)
    t.same(lockfs("run", "--try", "--shared", lock, "--", "true").returncode, 0,
           "--try --shared succeeds beside a shared holder")
    t.same(lockfs("run", "--try", lock, "--", "true").returncode, 75, "--try exits with 75 beside a shared holder")
    result = lockfs("run", "-n", "-s", lock, "-c", 'echo "$LOCKFS_TOKEN"; exit 4')
    t.same((result.returncode, result.stdout.strip().isdigit()), (4, True), "-s and -c work as in flock(1)")
    t.same(lockfs("run", "-s", lock, "--command", "exit 4").returncode, 4, "--command works as in flock(1)")
    for options in (("-xn",), ("-on", "-s", "-x"), ("-se", "--nb"), ("--wait", "0"),
                    ("--close", "--exclusive", "--nonblock", "--conflict-exit-code", "75")):
        result = lockfs("run", *options, lock, "true")
        t.same((result.returncode, result.stderr), (75, ""),
               "the options of flock(1) are understood: " + " ".join(options))
    for usage in (("-E", "256", lock, "true"), ("-E", "x", lock, "true"), ("-c", "true"), (lock, "-c"),
                  (lock, "-c", "true", "more")):
        t.same(lockfs("run", *usage).returncode, 64,
               "wrong usage exits with 64: run " + " ".join(usage).replace(lock, "LOCK"))
    a.kill()

    # Race the timeout against the grant. Neither outcome may leave the lock held.
    counts = {0: 0, 75: 0}
    for i in range(40):
        fd = a_hold = os.open(lock + "/x", t.PLAIN)
        t.flock(fd, t.EXCLUSIVE)
        process = subprocess.Popen([LOCKFS, "run", "--timeout", "0.0%02d" % (10 + i), lock, "--",
                                    "true"], stderr=subprocess.DEVNULL)
        time.sleep((10 + i) / 1000)
        os.close(a_hold)
        counts[process.wait()] += 1
        if not t.comes_true(lambda: free(lock)):
            break
    t.note("acquired: %d, timed out: %d" % (counts[0], counts[75]))
    t.ok(free(lock) and sum(counts.values()) == 40, "a timeout that races with the grant never leaves the lock held")


def signals(node):
    lock = node.path("signals.lock")
    names = ["TERM", "INT", "HUP", "QUIT", "USR1", "USR2", "WINCH"]
    beats = Beats("signals")
    process = start_heartbeat(lock, beats, " ".join(names))
    for name in names:
        process.send_signal(getattr(signal, "SIG" + name))
        t.ok(beats.has(name), "SIG%s is passed on" % name)
    t.same(process.poll(), None, "lockfs run goes on while its command catches the signals")
    child = command_of(process)
    t.same(sorted(word for word in beats.words() if word in names), sorted(names), "each signal is passed on once")
    os.kill(child, signal.SIGKILL)
    t.same(code_of(process), 128 + 9, "lockfs run exits with 137 when its command is killed")

    result = t.shell("nohup '%s' run '%s' -- sh -c 'kill -HUP $PPID; kill -HUP $$; sleep 0.2;"
                     "echo on'" % (LOCKFS, lock))
    t.same((result.returncode, result.stdout), (0, "on\n"), "a signal that the caller ignores stays ignored")
    script = "import signal; print([s.name for s in signal.pthread_sigmask(signal.SIG_BLOCK, [])])"
    t.same(lockfs("run", lock, "--", sys.executable, "-c", script).stdout, "[]\n",
           "no signal is blocked in the command")


def signal_by_pid(node):
    """A signal to a pid from `holders` or `waiters` ends the command or the wait."""
    lock = node.path("number")
    os.mkdir(lock)
    for name in ("TERM", "INT", "HUP", "USR1"):
        number = getattr(signal, "SIG" + name)
        beats = Beats("number-" + name)
        process = start_heartbeat(lock, beats)
        os.kill(t.pids(lock + "/holders")[0], number)
        t.same(code_of(process), -number, "SIG%s for the holder's pid ends the command" % name)
        t.ok(free(lock), "the lock is free after a signal to the holder's pid")
    beats = Beats("number-caught")
    process = start_heartbeat(lock, beats, "TERM")
    os.kill(t.pids(lock + "/holders")[0], signal.SIGTERM)
    t.ok(beats.has("TERM") and process.poll() is None and not free(lock),
         "a command that catches SIGTERM for the holder's pid goes on, and keeps the lock")
    waits = subprocess.Popen([LOCKFS, "run", lock, "--", "true"])
    t.wait_until(lambda: t.cat(lock + "/waiters"))
    os.kill(t.pids(lock + "/waiters")[0], signal.SIGTERM)
    t.same(waits.wait(20 * t.SLOW), -signal.SIGTERM, "SIGTERM for a waiter's pid ends its waiting")
    os.kill(command_of(process), signal.SIGKILL)
    code_of(process)


def streams(node):
    lock = node.path("streams.lock")
    t.same(t.shell("printf 'a\\nb\\n' | '%s' run '%s' -- cat" % (LOCKFS, lock)).stdout, "a\nb\n",
           "the command reads the standard input")
    result = t.shell("printf 'a\\nb\\n' | { '%s' run '%s' -- true; cat; }" % (LOCKFS, lock))
    t.same(result.stdout, "a\nb\n", "lockfs run consumes nothing of the standard input")
    listing = "import os; print([n for n in os.listdir('/proc/self/fd')])"
    t.same(lockfs("run", lock, "--", sys.executable, "-c", listing).stdout,
           t.run([sys.executable, "-c", listing]).stdout, "the command inherits no descriptor of lockfs run")
    read, write = os.pipe()
    result = subprocess.run([LOCKFS, "run", lock, "--", sys.executable, "-c", "import os;"
                             "os.write(%d, b'through')" % write], pass_fds=[write], check=False)
    t.same(os.read(read, 10), b"through", "the command inherits the caller's descriptors")
    os.close(read)
    os.close(write)


def no_zombies(node):
    lock = node.path("zombies.lock")
    process = start_heartbeat(lock, Beats("zombies"))
    mine = set(children(process.pid)) | {process.pid}
    t.same([entry[1] for entry in children(process.pid).values() if entry[1] == "Z"], [],
           "lockfs run has no zombie while its command runs")
    process.terminate()
    code_of(process)
    t.same([pid for pid in mine if pid in processes()], [], "lockfs run leaves no process behind")
    # Run as PID 1 of a new PID namespace.
    result = t.run(["unshare", "--pid", "--fork", "--mount-proc", LOCKFS, "run", lock, "--", "sh",
                    "-c", "echo $$; exit 5"])
    t.same((result.returncode, result.stdout != ""), (5, True), "lockfs run works as process 1")


# ---- losing the lock


def check_end(process, beats, limit_s, name):
    """Checks that `lockfs run` exits with 70, and that its command wrote no heartbeat after the time `limit_s`."""
    t.same(code_of(process), 70, name + ": lockfs run exits with 70")
    for each in (beats, Beats(beats.path + ".2")):
        if each.read():
            t.ok(each.last() <= limit_s, "%s: the command ends in time (%.2f s to spare)" %
                 (name, limit_s - each.last()))


def killed_daemon(node):
    lock = node.path("killed.lock")
    polite, stubborn = Beats("killed-polite"), Beats("killed-stubborn")
    first = start_heartbeat(lock, polite)
    second = start_heartbeat(node.path("killed-2.lock"), stubborn, "TERM", with_child=True)
    killed_s = now()
    node.kill()
    check_end(first, polite, killed_s + 1 * t.SLOW, "kill -9 of the daemon")
    check_end(second, stubborn, killed_s + 1 + 0.5 * t.SLOW,
              "kill -9 of the daemon, SIGTERM ignored")
    t.ok("TERM" in stubborn.words(), "the command gets SIGTERM before SIGKILL")
    started = time.monotonic()
    result = lockfs("run", lock, "--", "echo", "ran")
    t.same((result.returncode, result.stdout), (69, ""), "lockfs run exits with 69 when the daemon is dead")
    t.ok(time.monotonic() - started < 5 * t.SLOW, "lockfs run fails at once when the daemon is dead")
    node.start()
    t.same(lockfs("run", "--try", lock, "--", "true").returncode, 0, "lockfs run works with the next daemon")


def stopped_daemon(node):
    """While the daemon hangs, `lockfs run` enforces the end of the lease by itself."""
    lock = node.path("stopped.lock")
    free_lock = node.path("free.lock")
    polite, stubborn = Beats("stopped-polite"), Beats("stopped-stubborn")

    patient = start_heartbeat(lock, Beats("stopped-shortly"), "TERM")
    for _ in range(3):
        node.pause()
        time.sleep(TTL_S * 0.45)
        node.resume()
        time.sleep(TTL_S / 8)
    t.same((patient.poll(), "TERM" in Beats("stopped-shortly").words()), (None, False),
           "a daemon that is stopped for less than half the TTL does not harm")
    os.kill(command_of(patient), signal.SIGKILL)
    t.same(code_of(patient), 137, "lockfs run passes the command's status on after short stops")

    first = start_heartbeat(lock, polite)
    second = start_heartbeat(node.path("stopped-2.lock"), stubborn, "TERM", with_child=True)
    dying = start_heartbeat(node.path("stopped-3.lock"), Beats("stopped-dying"))
    t.wait_until(lambda: keeper_of(dying) in own_keepers())
    node.pause()
    stopped_s = now()
    try:
        os.kill(command_of(dying), signal.SIGUSR1)
        started = time.monotonic()
        t.same(code_of(dying), 128 + signal.SIGUSR1,
               "the status of a command that ends while the daemon hangs is passed on")
        t.ok(time.monotonic() - started < TTL_S + 2 * t.SLOW,
             "the status comes by the end of the lease while the daemon hangs")
        started = time.monotonic()
        result = lockfs("run", "--timeout", "1", free_lock, "--", "true")
        t.ok(result.returncode in (69, 75), "--timeout gives 69 or 75 while the daemon hangs: %r" %
             result.returncode)
        t.ok(time.monotonic() - started < 2 + 3 * t.SLOW, "--timeout ends in time while the daemon hangs")
        waits = subprocess.Popen([LOCKFS, "run", free_lock, "--", "true"],
                                 stderr=subprocess.DEVNULL)
        time.sleep(0.2)
        waits.terminate()
        t.same(waits.wait(10 * t.SLOW), -signal.SIGTERM, "SIGTERM ends a waiting run while the daemon hangs")
        check_end(first, polite, stopped_s + TTL_S, "a daemon that hangs")
        check_end(second, stubborn, stopped_s + TTL_S, "a daemon that hangs, SIGTERM ignored")
        t.ok(stubborn.when("TERM") - stopped_s > TTL_S / 2,
             "SIGTERM comes when more than half the TTL is over (after %.2f s)" %
             (stubborn.when("TERM") - stopped_s))
        t.same(node.process.poll(), None, "the daemon still hangs when the commands have ended")
    finally:
        node.resume()
    t.ok(t.comes_true(lambda: t.rows(node.path("holders")) == []), "all locks are free when the daemon resumes")
    t.same(lockfs("run", "--try", lock, "--", "true").returncode, 0, "lockfs run works when the daemon has resumed")
    t.ok(t.comes_true(lambda: not own_keepers()), "no keeper is left")


def killed_runner(node):
    """After kill -9 of `lockfs run`, the lock stays held until all processes of the command are gone."""
    lock = node.path("runner")
    os.mkdir(lock)
    early = 0
    for i in range(5):
        beats = Beats("runner-%d" % i)
        process = start_heartbeat(lock, beats, "TERM HUP", with_child=True,
                                  env=dict(os.environ, BALLAST_MIB="100"))
        child = command_of(process)
        grandchild = [pid for pid in children(child)][0]
        waiter = t.Agent()
        fd = waiter.plain(lock + "/next")
        waiter.begin("flock", fd, t.EXCLUSIVE)
        t.wait_until(lambda: t.cat(lock + "/waiters"))
        process.kill()
        waiter.finish()
        early += is_alive(child) or is_alive(grandchild)
        process.communicate()
        waiter.kill()
    t.same(early, 0, "after kill -9, the lock is not released before the command and its child are dead")

    script = "setsid sh -c 'echo $$; exec sleep 1000' & exec sleep 1000"
    for victim, kill in (("lockfs run", lambda run: run.kill()), ("its group", lambda run: os.killpg(run.pid, signal.SIGKILL)),
                         ("the keeper", lambda run: os.kill(keeper_of(run), signal.SIGKILL))):
        process = subprocess.Popen([LOCKFS, "run", lock, "-c", script], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                                   start_new_session=True)
        pid = int(process.stdout.readline())
        kill(process)
        t.same(lockfs("run", lock, "test", "-e", "/proc/%d" % pid).returncode, 1,
               "kill -9 of %s: a process in another session ends before the next holder begins" % victim)
        process.communicate()

    beats = Beats("keeper")
    process = start_heartbeat(lock, beats, "TERM")
    os.kill(keeper_of(process), signal.SIGKILL)
    killed_s = now()
    check_end(process, beats, killed_s + 1 * t.SLOW, "kill -9 of the keeper")
    process = start_heartbeat(lock, Beats("both"), "TERM")
    both, child = (process.pid, keeper_of(process)), command_of(process)
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in both:
            os.kill(pid, number)
    t.ok(t.comes_true(lambda: not is_alive(child)), "kill -9 of lockfs and its keeper at once ends the command")
    process.communicate()
    process = start_heartbeat(lock, Beats("terminated"))
    os.kill(keeper_of(process), signal.SIGTERM)
    process.terminate()
    t.same(code_of(process), -signal.SIGTERM, "the keeper outlasts the command when it gets SIGTERM together with lockfs run")


def left_behind(node):
    lock = node.path("behind")
    os.mkdir(lock)
    result = lockfs("run", lock, "--", "sh", "-c", "sleep 1000 >/dev/null 2>&1 & echo $!")
    pid = int(result.stdout)
    t.ok(result.returncode == 0 and free(lock), "a process that the command leaves running does not keep the lock")
    t.ok(is_alive(pid), "a process that the command leaves running is not killed")
    t.ok("left running without the lock: 1 process, sleep (%d)" % pid in result.stderr,
         "lockfs run reports a process that is left running")
    os.kill(pid, signal.SIGKILL)

    held = t.base() + "/left-held"
    result = lockfs("run", "--wait-all", lock, "--", "sh", "-c",
                    "setsid sh -c 'sleep 0.5; cat %s/holders >%s' >/dev/null 2>&1 & exit 3" % (lock, held))
    with open(held) as file:
        t.same((result.returncode, result.stderr, len(file.readlines())), (3, "", 1),
               "--wait-all keeps the lock for a process that has left the group")
    result = lockfs("run", "--wait-all", lock, "--", sys.executable, "-c", WITHOUT_FIRST_THREAD,
                    lock + "/holders")
    t.same((result.returncode, len(result.stdout.splitlines())), (0, 1),
           "--wait-all keeps the lock for a process whose first thread has ended")
    process = subprocess.Popen([LOCKFS, "run", "--wait-all", lock, "--", "sh", "-c",
                                "setsid sleep 1000 & echo $!"], stdout=subprocess.PIPE,
                               stderr=subprocess.DEVNULL, text=True)
    pid = int(process.stdout.readline())
    t.wait_until(lambda: command_of(process) and processes()[command_of(process)][1] == "Z")
    lockfs("break", lock)
    t.same((process.wait(20 * t.SLOW), is_alive(pid)), (70, False),
           "--wait-all ends a remaining process when the lock is lost")

    script = "trap '' TERM; setsid sh -c 'echo $$; exec sleep 100' & exec sleep 100"
    process = subprocess.Popen([LOCKFS, "run", "--wait-all", lock, "--", "sh", "-c", script],
                               stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    pid = int(process.stdout.readline())
    lockfs("break", lock)
    t.same((process.wait(20 * t.SLOW), is_alive(pid)), (70, False),
           "--wait-all ends command and child at a loss, although both ignore SIGTERM")

    for name, prefix in (("in its group", ""), ("in another group", "setsid")):
        script = prefix + " sh -c 'trap \"\" TERM; echo $$; exec sleep 100' & wait"
        process = subprocess.Popen([LOCKFS, "run", lock, "-c", script], stdout=subprocess.PIPE,
                                   stderr=subprocess.DEVNULL, text=True)
        pid = int(process.stdout.readline())
        lockfs("break", lock)
        t.same((process.wait(20 * t.SLOW), is_alive(pid)), (70, False),
               "a script that ends at the loss of its lock leaves no child that ignores SIGTERM " + name)


def interrupted(node):
    """A signal ends a script at once, while the script's child is still cleaning up."""
    lock = node.path("interrupted")
    os.mkdir(lock)
    worker = ("import os, signal, sys; signal.signal(%d, lambda *_: os.write(1, b'got\\n')); %s;"
              "os.write(1, b'ready\\n'); sys.stdin.read()")
    for number, send, prepare in ((signal.SIGTERM, os.kill, "0"), (signal.SIGTERM, os.killpg, "0"), (signal.SIGUSR1, os.kill, "0"),
                                  (signal.SIGHUP, os.kill, "os.setsid()"), (signal.SIGHUP, os.killpg, "os.setsid()")):
        name = "%s by %s%s" % (number.name, send.__name__, ", with a worker in another session" * (prepare != "0"))
        process = subprocess.Popen([LOCKFS, "run", lock, "sh", "-c", '"$@"; :', "sh", sys.executable, "-c", worker % (number, prepare)],
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                                   start_new_session=True, preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL))
        process.stdout.readline()
        send(process.pid, number)
        t.same((process.stdout.readline(), "stays held" in process.stderr.readline(), free(lock)), ("got\n", True, False),
               name + ": the worker gets the signal, the lock stays held for it, and the user is told")
        t.same((process.communicate("")[0], process.returncode, free(lock)), ("", -number, True),
               name + ": the signal comes once, and the run ends with the worker")

    process = subprocess.Popen([LOCKFS, "run", lock, "sh", "-c", '"$@"; :', "sh", sys.executable, "-c", worker % (signal.SIGTERM, "0")],
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    process.stdout.readline()
    process.stderr.close()
    process.terminate()
    time.sleep(2.5)  # until the run has tried to say that it waits
    t.same((process.poll(), free(lock)), (None, False), "a worker can finish its clean-up although nobody reads the run's messages")
    process.stdin.close()
    process.wait()


def earlier_children(node):
    """A script starts a background process, and then replaces itself with `lockfs run`."""
    lock = node.path("earlier")
    os.mkdir(lock)
    for name, act, code in (("--wait-all", lambda run: None, 0), ("a loss", lambda run: lockfs("break", lock), 70),
                            ("kill -9 of the keeper", lambda run: os.kill(keeper_of(run), signal.SIGKILL), 70)):
        process = subprocess.Popen(["sh", "-c", 'sleep 1000 >&- 2>&- & echo $!; exec "$@"', "sh", LOCKFS, "run", "--wait-all", lock,
                                    "-c", "echo; exec cat" if code else "echo"],
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        pid = int(process.stdout.readline())
        process.stdout.readline()
        act(process)
        t.same((process.wait(20 * t.SLOW), is_alive(pid)), (code, True), name + " does not affect an earlier child")
        os.kill(pid, signal.SIGKILL)
        process.communicate()


def suspended(node):
    for name, argv in (("standby", ("run", "--standby", "LOCK", "true")), ("job", ("run", "--once-per", "3650d", "LOCK", "true")),
                       ("also", ("run", "--also", node.path("beside"), "LOCK", "true")), ("lock", ("lock", "--reason", "test", "LOCK"))):
        lock = node.path("suspended-" + name)
        os.mkdir(lock)
        holder = t.flock_file(lock + "/x", t.EXCLUSIVE)
        process = subprocess.Popen([LOCKFS, *(lock if word == "LOCK" else word for word in argv)],
                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        t.wait_until(lambda: t.cat(lock + "/waiters"))
        t.suspend(process.pid)
        os.close(holder)
        t.same(lockfs("run", "-w", "20", "--also", node.path("beside"), lock, "true").returncode, 0,
               name + ": a suspended waiter is passed over")
        process.send_signal(signal.SIGCONT)
        t.same(process.wait(20 * t.SLOW), 0, name + ": the waiter gets the lock when it is continued")
    lockfs("unlock", lock).check_returncode()

    holder = t.flock_file(lock + "/x", t.EXCLUSIVE)
    process = subprocess.Popen(["unshare", "--pid", "--fork", LOCKFS, "run", lock, "true"], stderr=subprocess.DEVNULL)
    t.wait_until(lambda: t.cat(lock + "/waiters"))
    (run,) = children(process.pid)
    t.suspend(run)
    os.close(holder)
    t.same(lockfs("run", "-w", "20", lock, "true").returncode, 0, "a suspended waiter is passed over under the /proc of another namespace")
    os.kill(run, signal.SIGCONT)
    process.wait()


def stopped_group(node):
    def start(*words):
        return subprocess.Popen([LOCKFS, "run", *words], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True)

    def stop(process):
        os.killpg(process.pid, signal.SIGSTOP)
        t.suspend(process.pid)

    lock = node.path("stopped-group")
    os.mkdir(lock)
    holder = t.flock_file(lock + "/x", t.EXCLUSIVE)
    process = start(lock, "true")
    t.wait_until(lambda: t.cat(lock + "/waiters"))
    stop(process)
    process.send_signal(signal.SIGCONT)
    os.close(holder)
    t.same(process.wait(20 * t.SLOW), 0, "a waiter runs its command if its group was stopped, and only it is continued")

    process = start("--max-time", "1s", lock, "-c", "echo; exec sleep 1000")
    process.stdout.readline()
    stop(process)
    t.same(process.wait(20 * t.SLOW), 124, "--max-time ends a suspended run")

    process = start(lock, LOCKFS, "run", node.path("inner"), "-c", "echo; exec sleep 1000")
    process.stdout.readline()
    stop(process)
    process.kill()
    t.same(lockfs("run", "-w", "20", lock, "true").returncode, 0, "kill -9 frees the lock of suspended runs that are nested")
    process.communicate()


def hanging_keeper(node):
    process = subprocess.Popen([LOCKFS, "run", node.path("hanging"), "-c", "sleep 1000 & echo $!; wait"],
                               stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    pid, keeper = int(process.stdout.readline()), keeper_of(process)
    node.pause()
    try:
        time.sleep(TTL_S / 10)  # until the keeper has asked for the lease
        os.kill(keeper, signal.SIGKILL)
        t.ok(t.comes_true(lambda: not is_alive(pid)), "kill -9 of the keeper ends the command's children while the daemon hangs")
    finally:
        node.resume()
    process.communicate()


def lingering_keeper(node):
    """A killed keeper keeps its children while one of its threads cannot exit. A tracer holds that thread here."""
    def ptrace(request, data):
        assert ctypes.CDLL(None).ptrace(request, thread, None, ctypes.c_long(data)) == 0

    seize, detach, trace_exit, all_threads = 0x4206, 17, 0x40, 0x40000000
    process = subprocess.Popen([LOCKFS, "run", node.path("lingering"), "-c", "sleep 1000 & echo $!; wait"],
                               stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    pid, keeper = int(process.stdout.readline()), keeper_of(process)
    thread = next(int(name) for name in os.listdir("/proc/%d/task" % keeper) if int(name) != keeper)
    ptrace(seize, trace_exit)
    os.kill(keeper, signal.SIGKILL)
    is_held = os.WIFSTOPPED(os.waitpid(thread, all_threads)[1])
    t.ok(t.comes_true(lambda: not is_alive(pid)), "kill -9 of the keeper ends the command's children before the keeper is gone")
    if is_held:
        ptrace(detach, 0)
    process.communicate()


def cut_short(node):
    once = ("--wait-all", "--pause", "0", "--once-per", "day", node.path("cut"), "--")
    # SIGUSR1 reaches a process outside of the group only after `run` has seen the command end.
    child = ("import os, signal, time; os.setsid();"
             "signal.signal(signal.SIGUSR1, lambda *_: os.write(1, b'got'));"
             "os.write(1, b'r'); time.sleep(100)")
    process = subprocess.Popen([LOCKFS, "run", *once, "sh", "-c",
                                "trap '' USR1; /usr/bin/python3 -c \"$0\" &", child],
                               stdout=subprocess.PIPE, bufsize=0)
    process.stdout.read(1)

    def is_passed_on():
        process.send_signal(signal.SIGUSR1)
        return select.select([process.stdout], [], [], 0.2)[0]
    t.ok(t.comes_true(is_passed_on), "--wait-all passes signals on")
    process.terminate()
    t.same((process.wait(20 * t.SLOW), lockfs("run", *once, "true").returncode),
           (-signal.SIGTERM, 0), "background work that SIGTERM has ended does not count as done")


def max_time(node):
    lock = node.path("overtime")
    t.same(lockfs("run", "--max-time", "1h", lock, "-c", "exit 3").returncode, 3,
           "--max-time passes on the status of a command that ends in time")
    result = lockfs("run", "--max-time", "100ms", lock, "sleep", "1000")
    t.same((result.returncode, "--max-time" in result.stderr), (124, True), "--max-time: 124, and a message")
    # Ignore SIGTERM before the command starts, so that the signal cannot arrive too early.
    deaf = dict(preexec_fn=lambda: signal.signal(signal.SIGTERM, signal.SIG_IGN))
    for name, options, script in (("a command that ignores SIGTERM", (), "echo $$; exec sleep 1000"),
                                  ("a process in another session", (), "setsid sleep 1000 & echo $!; wait"),
                                  ("the worker of a script that exits with 0 at SIGTERM", (),
                                   "sleep 1000 >&- 2>&- & echo $!; "
                                   "exec env --default-signal=TERM sh -c 'trap : TERM; sleep 1000; exit 0'"),
                                  ("what --wait-all waits for", ("--wait-all",), "sleep 1000 & echo $!")):
        began = now()
        result = lockfs("run", *options, "--max-time", "500ms", "--grace", "300ms", lock, "-c", script, **deaf)
        t.same((result.returncode, now() - began >= 0.8, [pid for pid in result.stdout.split() if is_alive(int(pid))]),
               (124, True, []), "--max-time kills, after --grace, " + name)
    for option, value in (("--max-time", "0"), ("--max-time", "soon"), ("--grace", "-1"), ("--on-loss", "kill")):
        result = lockfs("run", option, value, lock, "true")
        t.same((result.returncode, option in result.stderr), (64, True),
               "wrong usage exits with 64: %s %s" % (option, value))


def own_ttl(node):
    """The command finds out the TTL of its own claim from the result of LOCKFS_IOC_REVOKE."""
    def ttl_of(lock, *options):
        script = ("import fcntl, os, signal, struct; signal.signal(signal.SIGTERM, signal.SIG_IGN);"
                  "lock = os.environ['LOCKFS_LOCK'];"
                  "fd = os.open(lock + '/holders' if os.path.isdir(lock) else lock, os.O_RDONLY);"
                  "token = struct.pack('Q', int(os.environ['LOCKFS_TOKEN']));"
                  "print(struct.unpack('Q', fcntl.ioctl(fd, 0xc0084c05, token))[0], flush=True)")
        return lockfs("run", *options, lock, sys.executable, "-c", script).stdout.strip()

    file, lock = node.path("own-ttl.lock"), node.path("own-ttl")
    os.mkdir(lock)
    for name, path in (("a file in the root", file), ("a lock", lock)):
        t.same([ttl_of(path, "--ttl", "90s", "--grace", "30s"), ttl_of(path)], ["90000", str(TTL_S * 1000)],
               "--ttl applies to one claim on " + name)
    for value in ("0", "1ms", "2h", "long"):
        result = lockfs("run", "--ttl", value, file, "true")
        t.same((result.returncode, "--ttl" in result.stderr), (64, True), "wrong usage exits with 64: --ttl " + value)
    lockfs("set", lock, "ttl=20")
    result = lockfs("run", "--ttl", "90s", lock, "true")
    t.same((result.returncode, "lockfs set" in result.stderr), (77, True), "--ttl is refused for a lock that has its own TTL")


def grace(node):
    lock = node.path("grace")
    long_beats = Beats("long-grace")
    overtime = start_heartbeat(lock + "-long", long_beats, "TERM", ("--max-time", "2s", "--grace", "1h"))
    t.ok(long_beats.has("TERM") and t.comes_true(lambda: long_beats.last() > long_beats.when("TERM") + TTL_S / 2),
         "a long --grace applies while the lease is being renewed")
    beats = Beats("grace")
    process = start_heartbeat(lock, beats, "TERM", ("--on-loss", "stop", "--grace", "1h"))
    job = subprocess.Popen([LOCKFS, "run", "--once-per", "3650d", node.path("doubt"), "-c", "echo; read line; true"],
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    job.stdout.readline()
    node.pause()
    stopped = now()
    said = job.communicate("")[1]
    code = code_of(process)
    t.same((code_of(overtime), long_beats.last() < stopped + TTL_S), (70, True),
           "a loss during a long --grace ends the command within the TTL")
    node.resume()
    t.ok("may run the command again" in said or job.returncode == 70,
         "a job whose success cannot be recorded says so: " + said)
    t.same(code, 70, "with --on-loss stop, a command whose daemon hangs is ended")
    # Without that option there are 0.45 seconds between the signals.
    t.ok(beats.last() - beats.when("TERM") > 0.6, "--on-loss stop leaves time to clean up")
    t.ok(beats.last() < stopped + TTL_S, "with --on-loss stop and a long --grace the command does not outlive the TTL")
    t.ok(t.comes_true(lambda: lockfs("run", "-n", lock, "true").returncode == 0),
         "the lock is free again after a run with --on-loss stop")


def slots(node):
    lock = node.path("pool")
    crowd = [subprocess.Popen([LOCKFS, "run", "--slots", "3", lock, "--", "sleep", "1000"])
             for _ in range(3)]
    t.ok(t.comes_true(lambda: os.path.isdir(lock) and len(t.rows(lock + "/holders")) == 3),
         "three runs with --slots 3 that begin at once have a slot each")
    t.same(lockfs("run", "-n", "--slots", "3", lock, "true").returncode, 75,
           "a fourth run with --slots 3 exits with 75")
    said = lockfs("run", "-n", "--verbose", "--slots", "3", lock, "true").stderr
    t.ok("held by sleep" in said and "and 2 more" in said, "--verbose tells who has the slots: " + said)
    for process in crowd:
        process.terminate()
        process.wait()
    result = lockfs("run", "--slots", "4", lock, "true")
    t.ok(result.returncode == 64 and "lockfs set" in result.stderr,
         "--slots with another number exits with 64, and says what to do")
    t.same(lockfs("run", "--slots", "1", node.mount, "true").returncode, 66, "--slots on the root exits with 66")


def left_files(node):
    """--slots must create a directory where an earlier run has left a file."""
    lock = node.path("left--slots")
    holder = t.flock_file(lock, t.EXCLUSIVE)
    result = lockfs("run", "--slots", "8", lock, "true")
    t.same((result.returncode, "a file has this name" in result.stderr, os.fstat(holder).st_nlink),
           (66, True, 1), "--slots leaves a file that is locked, and says so")
    os.close(holder)
    crowd = [subprocess.Popen([LOCKFS, "run", "--slots", "8", lock, "true"]) for _ in range(4)]
    t.same(([process.wait() for process in crowd], os.path.isdir(lock)), ([0] * 4, True),
           "--slots replaces an idle file, also if four do so at once")


def directory_goes(node):
    """A lockfile that is a directory may be removed at any point while `lockfs run` examines it."""
    claimed = node.path("files", "fleeting.lock")
    script = ("import os, sys\n"
              "while True:\n"
              "    try: os.mkdir(sys.argv[1]); os.rmdir(sys.argv[1])\n"
              "    except FileExistsError: os.unlink(sys.argv[1])\n")
    creator = subprocess.Popen([sys.executable, "-c", script, claimed])
    results = [lockfs("run", "-n", claimed, "true") for _ in range(200 // t.SLOW)]
    creator.kill()
    creator.wait()
    t.outcome(os.rmdir, claimed)
    t.same({result.stderr for result in results if result.returncode not in (0, 75)}, set(),
           "a name whose directory comes and goes is free or held, and nothing else")


def retries(node):
    """--retry-every outlives a restart of the daemon, and waits for lockfiles, which have no queue."""
    claimed = node.path("files", "claimed.lock")
    os.mkdir(claimed)
    process = subprocess.Popen([LOCKFS, "run", "--retry-every", "200ms", claimed, "--", "echo", "ran"],
                               stdout=subprocess.PIPE, text=True)
    result = lockfs("run", "--retry-every", "100ms", "-w", "500ms", claimed, "true")
    t.same(result.returncode, 75, "--timeout ends --retry-every")
    t.same(process.poll(), None, "--retry-every keeps trying while a lockfile holds the name")
    os.rmdir(claimed)
    t.same((process.communicate()[0], process.returncode), ("ran\n", 0),
           "--retry-every runs the command when the lockfile is gone")
    node.kill()
    process = subprocess.Popen([LOCKFS, "run", "--retry-every", "200ms", node.path("again"), "--",
                                "echo", "ran"], stdout=subprocess.PIPE, text=True)
    time.sleep(0.5)
    t.same(process.poll(), None, "--retry-every keeps trying without a daemon")
    node.start()
    t.same((process.communicate()[0], process.returncode), ("ran\n", 0),
           "--retry-every runs the command when a daemon is back")
    t.same(lockfs("run", "-n", "--retry-every", "1s", node.path("again"), "true").returncode, 64,
           "--retry-every with --try exits with 64")


def stopped_service(node):
    """The daemon is stopped while a command holds a lock."""
    lock = node.path("service.lock")
    beats = Beats("service")
    process = start_heartbeat(lock, beats, "TERM")
    node.begin_drain()
    t.same(lockfs("run", node.path("other.lock"), "--", "true").returncode, 69,
           "lockfs run exits with 69 while the daemon drains")
    time.sleep(0.2)
    t.ok(process.poll() is None and "TERM" not in beats.words(), "a running command goes on while the daemon drains")
    node.process.terminate()
    ended_s = now()
    t.same(node.wait(), 0, "a second SIGTERM ends the daemon under a running command")
    check_end(process, beats, ended_s + 1 + 1 * t.SLOW, "a second SIGTERM to the daemon")
    result = lockfs("run", lock, "--", "echo", "ran")
    t.same((result.returncode, result.stdout), (69, ""), "lockfs run exits with 69 on the guard")
    node.start()


def test():
    os.environ["RUN_TEST"] = t.base()
    node = t.Node("--ttl", str(TTL_S)).start()
    for part in (plainly, statuses, refusals, waiting, signals, signal_by_pid, streams, no_zombies,
                 left_behind, interrupted, earlier_children, suspended, stopped_group, hanging_keeper, cut_short,
                 lingering_keeper, max_time, own_ttl, slots, left_files, directory_goes, retries,
                 killed_runner, grace, killed_daemon, stopped_daemon, stopped_service):
        t.note(part.__name__)
        part(node)


t.main(test)
