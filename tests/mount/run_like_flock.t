#!/usr/bin/python3 -B
"""Tests that `lockfs run` behaves like flock(1) with pipes, job control, terminals and signals.

Each scenario is typed into an interactive bash twice, with $W set to either wrapper, and returns its actual
and its expected result. lockfs(1) lists the intended differences, which run.t tests.
"""

import os
import signal

import lockfs_test as t
from terminal import Terminal

# Appends the name of each signal that it gets to the file argv[1], and ends at SIGRTMAX.
COUNTER = r"""
import os, signal, sys
everything = signal.valid_signals()
signal.pthread_sigmask(signal.SIG_BLOCK, everything)
notes = open(sys.argv[1], "a", buffering=1)
print(os.getpid(), file=notes)
while (number := signal.sigwait(everything)) != signal.SIGRTMAX:
    print(signal.Signals(number).name, file=notes)
"""
SIGNALS = [signal.Signals["SIG" + name] for name in "HUP INT QUIT ABRT USR1 USR2 TERM WINCH TSTP CONT URG".split()]


class Scene:
    def __init__(self, node, name, wrapper):
        self.folder = os.path.join(t.base(), name)
        self.lock = node.path(name)
        os.mkdir(self.folder)
        self.screen = Terminal(self.folder, W="%s %s" % (wrapper, self.lock), LESS="", SHELL="/bin/sh")
        self.type, self.expect = self.screen.type, self.screen.expect

    def path(self, name):
        return os.path.join(self.folder, name)

    def lines(self, name):
        return t.cat(self.path(name)).splitlines() if os.path.exists(self.path(name)) else []

    def pid_in(self, name):
        return int(t.wait_until(lambda: self.lines(name))[0])

    def is_held(self):
        return t.run(["flock", "-n", self.lock, "true"]).returncode != 0

    def becomes_free(self):
        return t.comes_true(lambda: not self.is_held())

    def status(self):
        """Waits for the prompt, and returns the exit status of the last command line."""
        self.expect("ready> ")
        self.type("echo $? >status; echo no''ted\n")
        return int(self.lines("status")[0]) if self.expect("noted") and self.expect("ready> ") else None


def state_of(pid):
    return t.cat("/proc/%d/stat" % pid).rsplit(")", 1)[1].split()[0]


def pipeline(s):
    s.type("printf 'b\\na\\n' | $W sort | $W.2 head -n 1 >out\n")
    return (s.status(), s.lines("out")), (0, ["a"])


def pager(s):
    s.type("$W seq 1000000 | less\n")
    shown = s.expect("12\r\n")
    s.type("q")
    return (shown, s.status(), s.becomes_free()), (True, 0, True)


def background_job(s):
    t.put(s.path("start"), "nohup $W sh -c 'echo $$ >pid; exec sleep 1000' >log 2>&1 &\n", t.PLAIN)
    s.type("sh start\n")
    pid, before = s.pid_in("pid"), s.status()
    os.kill(pid, signal.SIGKILL)
    is_free = s.becomes_free()
    s.type("sh -c 'exit 7'\n")
    return (before, is_free, s.status()), (0, True, 7)


def background_reader(s):
    s.type("set -b; $W sh -c 'read line; echo $line >out' &\n")
    is_stopped = s.expect("Stopped")
    s.type("fg\n")
    s.expect("read line")
    s.type("text\n")
    return (is_stopped, t.comes_true(lambda: s.lines("out")), s.becomes_free()), (True, ["text"], True)


def ctrl_c(s):
    s.type("for i in 1 2 3; do $W sh -c 'echo $$ >>pid; exec sleep 1000'; done\n")
    s.pid_in("pid")
    s.type("\x03")
    return (s.status(), len(s.lines("pid")), s.becomes_free()), (130, 1, True)


def ctrl_c_in_script(s):
    s.type("""bash -c '$W sh -c "echo \\$$ >pid; exec sleep 1000"; echo went on >out'\n""")
    s.pid_in("pid")
    s.type("\x03")
    return (s.status(), s.lines("out"), s.becomes_free()), (130, [], True)


def ctrl_z(s):
    s.type("$W sh -c 'echo $$ >pid; read line; exit $line'\n")
    pid = s.pid_in("pid")
    s.type("\x1a")
    stopped = t.comes_true(lambda: state_of(pid) == "T"), s.status(), s.is_held()
    s.type("fg\n")
    s.expect("read line")
    s.type("5\n")
    return (stopped, s.status(), s.becomes_free()), ((True, 148, True), 5, True)


def ctrl_z_while_waiting(s):
    def waiters():
        return [row for row in t.rows(os.path.dirname(s.lock) + "/waiters") if row.file == os.path.basename(s.lock)]

    holder = t.Agent()
    holder.flock_file(s.lock, t.EXCLUSIVE)
    s.type("$W sh -c 'echo ran >out'\n")
    t.wait_until(waiters)
    s.type("\x1a")
    s.status()
    holder.kill()
    passed_over = t.run(["flock", "-w", "20", s.lock, "true"]).returncode, s.lines("out")
    s.type("fg\n")
    return (passed_over, s.status(), s.lines("out")), ((0, []), 0, ["ran"])


def stopped_command(s):
    s.type("$W sh -c 'echo $$ >pid; kill -STOP $$; exit 4'\n")
    pid = s.pid_in("pid")
    t.wait_until(lambda: state_of(pid) == "T")
    os.kill(pid, signal.SIGCONT)
    return (s.status(), s.becomes_free()), (4, True)


def editor(s):
    t.put(s.path("text"), "first\n", t.PLAIN)
    s.type("$W busybox vi text\n")
    s.expect("first")
    s.type("Athing\x1b")
    s.expect("thing")
    s.type(":wq\r")
    return (s.status(), s.lines("text")), (0, ["firstthing"])


def password(s):
    s.type("""$W python3 -c 'import getpass; print(getpass.getpass("Pass" "word:"))' </dev/null >out\n""")
    s.expect("Password:")
    s.type("secret\n")
    return (s.status(), s.lines("out")), (0, ["secret"])


def parallel_make(s):
    """The inner make can run two jobs at once only if it has inherited the descriptors of the jobserver."""
    t.put(s.path("Makefile"), "all:\n\t@$W $(MAKE) -s a b\na b:\n\t@touch $@; until [ -e a -a -e b ]; do sleep 0.1; done\n",
          t.PLAIN)
    s.type("env -u MAKEFLAGS -u MAKELEVEL make -j3 >out 2>&1\n")
    return (s.status(), s.lines("out")), (0, [])


def xargs(s):
    s.type("seq 6 | xargs -P 3 -n 1 $W sh -c 'mkdir busy && echo $0 >>out && rmdir busy'\n")
    return (s.status(), sorted(s.lines("out"))), (0, list("123456"))


def setsid(s):
    s.type("$W setsid sh -c 'exit 3'\n")
    return s.status(), 3


def logger(s):
    s.type("($W echo hello > >(cat >out)) 2>errors\n")
    return (s.status(), t.comes_true(lambda: s.lines("out")), s.lines("errors")), (0, ["hello"], [])


def inheritance(s):
    show = "sh -c 'umask; grep -E \"^(SigBlk|SigIgn|NSpgid|NSsid)\" /proc/self/status; ls /proc/self/fd/7'"
    t.put(s.path("script"), "umask 077; trap '' USR1; exec 7</dev/null; %s >plain; $W %s >out\n" % (show, show), t.PLAIN)
    s.type("bash script\n")
    return (s.status(), s.lines("out")), (0, s.lines("plain"))


def hangup(s):
    s.type("$W sh -c 'echo $$ >pid; sleep 1000; :'\n")
    pid = s.pid_in("pid")
    s.screen.hang_up()
    return (s.becomes_free(), t.comes_true(lambda: t.outcome(state_of, pid) in ("ENOENT", "Z"))), (True, True)


def signals_for_the_group(s):
    """Each signal arrives exactly once. The test waits briefly after each, to catch a duplicate."""
    t.put(s.path("counter"), COUNTER, t.PLAIN)
    s.type("$W python3 counter notes\n")
    pid = s.pid_in("notes")
    group = os.getpgid(pid)
    for count, number in enumerate(SIGNALS, 2):
        os.killpg(group, number)
        t.comes_true(lambda: len(s.lines("notes")) >= count)
        t.comes_true(lambda: len(s.lines("notes")) > count, 0.1)
    os.kill(pid, signal.SIGRTMAX)
    return (s.lines("notes")[1:], s.becomes_free()), ([number.name for number in SIGNALS], True)


def deadly_signals_for_the_group(s):
    """A fatal signal to the process group gives the usual exit status, whether or not `lockfs run` catches it."""
    numbers = [signal.Signals["SIG" + name] for name in "HUP INT QUIT ABRT USR1 USR2 TERM KILL ALRM PIPE".split()]
    outcomes = []
    for number in numbers:
        s.type("ulimit -c 0; $W sh -c 'echo $$ >%s; exec sleep 1000'\n" % number.name)
        os.killpg(os.getpgid(s.pid_in(number.name)), number)
        outcomes.append((s.status(), s.becomes_free()))
    return outcomes, [(128 + number, True) for number in numbers]


def test():
    node = t.Node().start()
    for play in (pipeline, pager, background_job, background_reader, ctrl_c, ctrl_c_in_script, ctrl_z, ctrl_z_while_waiting,
                 stopped_command, editor, password, parallel_make, xargs, setsid, logger, inheritance, hangup,
                 signals_for_the_group, deadly_signals_for_the_group):
        for name, wrapper in (("flock", "flock"), ("lockfs", t.BUILD + "/lockfs run")):
            scene = Scene(node, play.__name__ + "-" + name, wrapper)
            t.same(*play(scene), "%s under %s" % (play.__name__.replace("_", " "), name))
            scene.screen.close()


t.main(test)
