#!/usr/bin/python3 -B
"""Tests that the lock of `lockfs run` stays held while the child of a killed script is still running.

The script is killed by PID, by name and by process group, under each form of `lockfs run`. A second run then
checks whether it can get the lock while the child exists.
"""

import itertools
import os
import select
import signal
import subprocess

import lockfs_test as t

NOBODY = 65534
# The script's child prints both PIDs, survives SIGTERM, and works until its standard input is closed.
SCRIPT = """#!/bin/sh
sh -c 'trap "" TERM; echo $PPID $$; exec cat'
echo finished
"""
# The arguments of `lockfs run`. OTHER is a second lock.
FORMS = {
    "a plain run": "LOCK SCRIPT",
    "an ordinary user's run": "LOCK SCRIPT",
    "-c": "-xn LOCK -c SCRIPT;exit",
    "--shared": "--shared LOCK SCRIPT",
    "--slots": "--slots 1 LOCK SCRIPT",
    "--once-per": "--once-per 3650d LOCK SCRIPT",
    "--also": "--also OTHER LOCK SCRIPT",
    "--wait-all": "--wait-all LOCK SCRIPT",
    "--max-time": "--max-time 1h LOCK SCRIPT",
    "--check": "--check true LOCK SCRIPT",
    "--standby": "--standby --grace 1h LOCK SCRIPT",
    "a nested run": "OTHER LOCKFS run LOCK SCRIPT",
}
numbers = itertools.count()


def is_alive(pid):
    stat = t.outcome(t.cat, "/proc/%d/stat" % pid)
    return ") " in stat and ") Z" not in stat


class Job:
    """A run of a script. The names of the script and the lock match no other process of the machine."""

    def __init__(self, node, form="a plain run", words=None, script=SCRIPT, stdin=subprocess.PIPE):
        self.form, self.name = form, "j%d-%03d.sh" % (os.getpid(), next(numbers))
        self.lock = node.path(self.name[:-3] + ".lock")
        values = dict(LOCKFS=LOCKFS, LOCK=self.lock, OTHER=self.lock + "2", SCRIPT=os.path.join(t.base(), self.name))
        t.put(values["SCRIPT"], script, t.PLAIN)
        os.chmod(values["SCRIPT"], 0o755)
        words = (words or FORMS[form]).split()
        self.locks = [values[word] for word in words if word in ("LOCK", "OTHER")]
        self.run = subprocess.Popen([LOCKFS, "run", *(values.get(word, word.replace("SCRIPT", values["SCRIPT"])) for word in words)],
                                    stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0, cwd="/",
                                    env=dict(os.environ, SHELL="/bin/sh"), user=NOBODY if "user" in form else None,
                                    start_new_session=True)
        self.script, self.child = map(int, self.run.stdout.readline().split())
        self.said = b""

    def names_child(self):
        """Waits for the first message of `lockfs run`, and returns whether it says that it waits for the child."""
        def has_spoken():
            if select.select([self.run.stderr], [], [], 0)[0]:
                self.said += self.run.stderr.read(4096)
            return b"lockfs" in self.said and self.said.endswith(b"\n")
        return t.comes_true(has_spoken) and b"stays held" in self.said and b"(%d)" % self.child in self.said

    def next_holders(self, *options):
        """
        Tries another run on each lock, and returns the set of exit statuses: 75 if the lock is held, 0 if it
        was granted while the child still runs, and 1 if it was granted after the child's exit.
        """
        return {t.run([LOCKFS, "run", "--any-owner", *options, lock, "test", "-e", "/proc/%d/fd/0" % self.child]).returncode
                for lock in self.locks}

    def finish(self):
        """Lets the child exit, and returns the status of `lockfs run`."""
        self.run.communicate(timeout=30 * t.SLOW)
        return self.run.returncode


def killed_script(node):
    for number in (signal.SIGTERM, signal.SIGKILL):
        jobs = [Job(node, form) for form in FORMS]
        for job in jobs:
            os.kill(job.script, number)
        for job in jobs:
            # A service's remaining processes are terminated, so there is no wait to report.
            is_service = job.form == "--standby"
            t.same((is_service or job.names_child(), is_alive(job.child), job.next_holders("--try")), (True, True, {75}),
                   "%s: the lock stays held for the child of a script that died of %s" % (job.form, number.name))
            t.same((job.finish(), job.next_holders("--try")), (-number if is_service else 128 + number, {1}),
                   "%s: the run ends with the child, and reports %s" % (job.form, number.name))


def statuses(node):
    jobs = {code: Job(node, script="#!/bin/sh\nexec 3<&0; cat <&3 & echo $$ $!; exit %d\n" % code)
            for code in (0, 1, 128, 129, 192, 193, 255)}
    for code, job in jobs.items():
        keeps = code in (129, 192)
        t.same((job.names_child(), job.next_holders("--try"), job.finish()), (keeps, {75 if keeps else 0}, code),
               "the status %d %s" % (code, "keeps the lock for a child" if keeps else "releases the lock at once"))


def ends_of_the_wait(node):
    script = SCRIPT.replace('trap "" TERM; echo $PPID $$', "echo $PPID $$; kill -KILL $PPID")
    ends = (("SIGTERM to lockfs run", lambda job: job.run.terminate(), 137),
            ("SIGKILL to lockfs run", lambda job: job.run.kill(), -signal.SIGKILL),
            ("SIGKILL to the keeper", lambda job: t.run(["pkill", "-KILL", "-P", str(job.run.pid), "lockfs-keeper"]), 70),
            ("lockfs break", lambda job: t.run([LOCKFS, "break", job.lock]), 70))
    limited = Job(node, words="--max-time %ds LOCK SCRIPT" % (3 * t.SLOW), script=script)
    for job, (name, end, code) in [(Job(node, script=script), each) for each in ends]:
        waits = job.names_child()
        end(job)
        t.same((waits, job.next_holders(), job.finish()), (True, {1}, code),
               name + " ends the child of a killed script before the lock is free")
    t.same((limited.next_holders(), limited.finish()), ({1}, 124), "--max-time ends the child of a killed script")


def attempts(node):
    for name, crash in (("a crash", "kill -SEGV $$"), ("a crash that a shell reports", "exit 139")):
        job = Job(node, words="--once-per 3650d --attempts 2 --pause 0 LOCK SCRIPT", stdin=subprocess.DEVNULL,
                  script="#!/bin/sh\n[ $LOCKFS_ATTEMPT = 2 ] && exit\nulimit -c 0; sleep 100 & echo $$ $!; %s\n" % crash)
        waits = job.names_child()
        os.kill(job.child, signal.SIGKILL)
        t.same((waits, job.finish()), (True, 0), "--attempts waits for the child after %s, and then retries" % name)


def pgrep(*words):
    return [int(pid) for pid in t.run(["pgrep", *words]).stdout.split()]


def family(pid):
    return [pid] + [each for child in pgrep("-P", str(pid)) for each in family(child)]


def kill_at_once(pids):
    """Stops all the processes before it kills them, so that none can react to the death of another."""
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            t.outcome(os.kill, pid, number)


def killed_with_run(node):
    for name, find in (("the script's name", lambda job: pgrep("-f", job.name)),
                       ("the lock's name", lambda job: pgrep("-f", job.lock)),
                       ("the exact name lockfs", lambda job: set(pgrep("-x", "lockfs")) & set(family(job.run.pid))),
                       ("process group", lambda job: [-job.run.pid])):
        for form in FORMS:
            job = Job(node, form, script=SCRIPT.replace("sh -c", "setsid sh -c"))
            kill_at_once(find(job))
            t.same((job.next_holders(), job.finish()), ({1}, -signal.SIGKILL),
                   "%s: after SIGKILL by %s, the child is gone before the lock is free" % (form, name))


def terminated_by_name(node):
    """If the signal probe got the signal too, `lockfs run` would assume that the child already has it."""
    for form in FORMS:
        job = Job(node, form, script=SCRIPT.replace('trap "" TERM; ', ""))
        t.wait_until(lambda: len(pgrep("-s", str(job.run.pid), "lockfs-probe")) == 1 + (form == "a nested run"))
        for pid in reversed(pgrep("-f", job.name)):
            t.outcome(os.kill, pid, signal.SIGTERM)
        t.same(job.next_holders("--timeout", "20"), {1}, form + ": SIGTERM by the script's name ends the child, and frees the lock")
        job.finish()


def running_check(node):
    check = t.base() + "/check"
    t.put(check, "#!/bin/sh\necho $$ >&2; exec sleep 100\n", t.PLAIN)
    os.chmod(check, 0o755)
    job = Job(node, words="--check %s --check-every 1s LOCK SCRIPT" % check)
    pid = int(job.run.stderr.readline())
    kill_at_once(pgrep("-f", job.name))
    if not t.ok(t.comes_true(lambda: not is_alive(pid)), "SIGKILL by the script's name leaves no health check running"):
        os.kill(pid, signal.SIGKILL)
    job.finish()


def suspended_run(node):
    job = Job(node)
    t.suspend(job.run.pid)
    kill_at_once(pgrep("-P", str(job.run.pid), "lockfs-keeper"))
    t.wait_until(lambda: not is_alive(job.script))
    t.same(job.next_holders("--timeout", "0.5"), {75}, "a suspended run keeps the lock when its keeper is killed")
    job.run.send_signal(signal.SIGCONT)
    t.same((job.next_holders(), job.finish()), ({1}, 70), "the continued run kills the child before the lock is free")


def test():
    global LOCKFS
    LOCKFS = t.for_all_users(t.BUILD + "/lockfs")
    node = t.Node().start()
    for part in (killed_script, statuses, ends_of_the_wait, attempts, killed_with_run, terminated_by_name, running_check,
                 suspended_run):
        t.note(part.__name__)
        part(node)


t.main(test)
