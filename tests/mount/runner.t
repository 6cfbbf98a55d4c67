#!/usr/bin/python3 -B
"""Tests tests/lib/run_test and lockfs_test.py, by running small generated tests that pass, fail or crash.

Only failures that unlucky timing could explain may be retried, and they must still be reported. No wait may
time out unnoticed, and no test may leave anything behind.
"""

import glob
import os
import shutil
import signal
import subprocess
import tempfile

import lockfs_test as t

RUNNER = t.REPOSITORY + "/tests/lib/run_test"

# The template of a generated test. In its body, `run` counts its runs, and `alone` tells whether it runs alone.
SCRIPT = """#!/usr/bin/python3 -B
import os, sys
import lockfs_test as t
alone = t.outcome(t.flock_file, t.BUILD + "/tap/running.lock", t.SHARED | t.NONBLOCK) == "EAGAIN"
t.put(t.BUILD + "/runs", "alone " if alone else "shared ", os.O_WRONLY | os.O_APPEND)
run = len(t.cat(t.BUILD + "/runs").split())
def test():
    %s
t.main(test)
"""
FAILS_FIRST = "t.ok(run > 1, 'the race is won')"


def write_program(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    t.put(path, text, t.PLAIN)
    os.chmod(path, 0o755)


class Tree:
    """A source tree with one test."""

    def __init__(self, body, name="mount/x.t", **variables):
        self.top = tempfile.mkdtemp(dir=t.base())
        self.build, self.argv = self.top + "/build/gcc", [RUNNER, self.top + "/tests/" + name]
        self.environment = dict(PATH=self.top + ":" + os.environ["PATH"], PYTHONPATH=os.path.dirname(t.__file__),
                                BUILD=self.build, LOCKFSD=t.LOCKFSD, TMPDIR=t.base(), TEST_TIMEOUT="600", **variables)
        os.makedirs(self.build + "/tap")
        t.put(self.build + "/runs", "", t.PLAIN)
        write_program(self.argv[1], SCRIPT % body)

    def start(self, *argv):
        # t.run() would report the planted crashes as those of this test.
        self.process = subprocess.Popen(argv or self.argv, env=self.environment, text=True,
                                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return self

    def runs(self):
        return t.cat(self.build + "/runs").split()

    def finish(self):
        """Returns the exit code, the number of runs, and whether the test was called flaky."""
        self.output = self.process.communicate()[0]
        return self.process.returncode, len(self.runs()), "FLAKY" in self.output


def verdict(*args, **variables):
    return Tree(*args, **variables).start().finish()


def repetitions():
    t.same(verdict("t.ok(True, 'x')"), (0, 1, False), "a test that passes runs once")
    t.same(verdict("t.ok(False, 'x')"), (1, 2, False), "a test fails if its first repetition fails")
    t.same(verdict("t.ok(run == 2, 'x')"), (1, 3, False), "a test fails if its second repetition fails")
    t.same(verdict("t.note('SEED=7'); t.ok(run > 1 and os.environ.get('SEED') != '7', 'x')"),
           (1, 2, False), "a repetition has the seed of the failure")
    t.same(verdict("t.skip('x')", CI="true")[0], 1, "a skipped test fails in CI")
    t.same(verdict(FAILS_FIRST, RETRIES="0"), (1, 1, False), "RETRIES=0 repeats nothing")
    for name in ("unit/io/mount/test_x", "sim/x.t", "raft/model.t", "cluster/blackbox.t"):
        t.same(verdict(FAILS_FIRST, name), (1, 1, False), name + " is not repeated")


def crashes():
    logs = "t.put(t.Node().log_path, %r + 100 * '\\nmore', t.PLAIN)"
    assertion = logs % "stopping: a bug in lockfs 1.0, please report it"
    for what, body in {
            "a failed assertion early in a log": assertion,
            "a crash that the supervisor repairs": "node = t.Node().start(); os.kill(node.worker_pid(), t.signal.SIGILL); "
                                                   "node.wait_for_log('takes over'); t.eventually(t.status, node)",
            "a silent crash of a daemon": "node = t.Node(); node.argv = lambda: ['sh', '-c', 'ulimit -c 0; kill -SEGV $$']; "
                                          "node.spawn(); node.wait()",
            "ASan's report in captured output": "t.shell('echo ==7==ERROR: AddressSanitizer: overflow >&2')",
            "UBSan's report on stderr": "print('a.c:1:2: runtime error: overflow', file=sys.stderr)"}.items():
        t.same(verdict(body + "; " + FAILS_FIRST), (1, 1, False), "a test is not repeated after " + what)
    t.same(verdict(assertion + "; t.ok(True, 'x')"), (1, 1, False), "a crash fails a test whose checks all pass")


def leftovers():
    """A generated test starts a daemon and a detached process, and then ends in one of several ways."""
    begin = ("node = t.Node(mount=t.base() + '/srv/locks').start(); t.shell('setsid sleep 987 >/dev/null 2>&1 &'); "
             "t.put(t.BUILD + '/begun', '', t.PLAIN); ")
    for what, end, number in (("has passed", "t.ok(True, 'x')", 0),
                              ("was fenced", "t.flock_file(node.path('x'), t.EXCLUSIVE); t.force(node.path('x')); "
                                             "t.signal.pause()", 0),
                              ("was interrupted", "t.signal.pause()", signal.SIGINT),
                              ("was killed", "t.signal.pause()", signal.SIGKILL)):
        tree = Tree(begin + end)
        tree.start(tree.argv[1])
        t.wait_until(lambda: os.path.exists(tree.build + "/begun"))
        tree.process.send_signal(number)
        t.same(tree.finish()[0] == 0, what == "has passed", "the exit status is right for a test that " + what)
        t.same((t.run(["pgrep", "-f", "sleep 987"]).stdout, t.daemon_pids(t.base()), glob.glob(t.base() + "/lockfs-test.*"),
                t.base() in t.cat("/proc/self/mountinfo")), ("", [], [], False),
               "no process, file or mount is left of a test that " + what)


def turns():
    tree = Tree(FAILS_FIRST, "cluster/x.t")
    other_test = t.flock_file(tree.build + "/tap/running.lock", t.SHARED)
    tree.start()
    t.wait_until(tree.runs)
    t.ok(t.comes_true(lambda: t.run(["flock", "-n", tree.build + "/tap/queue.lock", "true"]).returncode == 1),
         "no test may begin while a repetition waits")
    t.same(tree.runs(), ["shared"], "a repetition waits for the tests that run")
    os.close(other_test)
    t.same(tree.finish(), (0, 3, True), "a test that fails once and passes twice is flaky, and passes")
    t.same(tree.runs(), ["shared", "alone", "alone"], "both repetitions run alone")
    t.ok("not ok 1 - the race is won" in tree.output, "the first failure of a flaky test is printed")

    tree = Tree("t.ok(alone, 'x')  # t.%s()" % t.setting.__name__)
    t.same(tree.start().finish(), (0, 1, False), "a test that changes a sysctl runs alone")


def summary(body):
    """Runs .ci/run on one generated test. Returns its exit code, and the lines of its summary."""
    tree = Tree(body)
    shutil.copytree(t.REPOSITORY + "/.ci", tree.top + "/.ci")
    write_program(tree.top + "/packaging/install_packages", "#!/bin/sh\n")
    write_program(tree.top + "/make", "#!/bin/sh\nexec prove --exec '%s' '%s'\n" % tuple(tree.argv))
    code, _, _ = tree.start(tree.top + "/.ci/run", "long").finish()
    return code, tree.output.rpartition("left behind")[2].splitlines()


def ci():
    code, lines = summary("t.ok(True, 'x'); " + FAILS_FIRST)
    t.same((code, lines[-1]), (0, "2 passed, 0 failed"), "CI passes with a flaky test, and counts it once")
    t.ok("== FLAKY: build/gcc/tap/mount-x.t.flaky" in lines and "    not ok 2 - the race is won" in lines,
         "the summary of CI shows the failure of a flaky test")
    code, lines = summary("t.ok(True, 'x'); t.ok(False, 'y')")
    t.same((code, lines[-1]), (1, "1 passed, 1 failed"), "CI counts a repeated failure once")


def raises(kind, call, *args):
    try:
        call(*args)
    except kind:
        return True
    return False


def waits():
    t.same(t.wait_until(lambda: "Each"), "Each", "wait_until() returns the value of its condition")
    t.same(t.comes_true(list, 0), [], "comes_true() returns the last value at its timeout")
    t.ok(raises(t.WaitTimeout, t.outcome, t.wait_until, list, 0), "wait_until() raises at its timeout, also in outcome()")
    t.ok(raises(t.WaitTimeout, t.Node().wait_for_log, "x", 0), "wait_for_log() raises at its timeout")
    t.ok(raises(t.WaitTimeout, lambda: t.eventually(os.stat, "", timeout_s=0)), "eventually() raises at its timeout")
    for wait in (t.wait_until, t.comes_true):
        t.ok(raises(TypeError, wait, lambda: t.outcome(os.stat, "")), wait.__name__ + "() refuses the name of an errno")
    t.ok(raises(TypeError, t.ok, "ENOENT", "x"), "ok() refuses the name of an errno")


def test():
    for part in (repetitions, crashes, leftovers, turns, ci, waits):
        part()


t.main(test)
