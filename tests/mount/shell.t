#!/usr/bin/python3 -B
"""Tests the usual locking idioms of shell scripts, by running them with bash, dash and util-linux's flock(1)."""

import os
import signal
import subprocess
import time

import lockfs_test as t

NOCLOBBER = 'set -C; command exec 9> "$LOCK" || exit 75\n'


def noclobber(node, program):
    """With `set -C`, the redirection `exec 9>` uses O_EXCL, and so acquires the lock."""
    os.mkdir(node.path(program))
    lock = node.path(program, "web1")

    def run(script):
        return t.shell(script, program, LOCK=lock, OTHER=node.path(program, "other"),
                       HOLDERS=node.path(program, "holders"))

    t.same(run(NOCLOBBER + "exit 0").returncode, 0, program + ": `set -C; exec 9>` acquires the lock")
    t.same(os.listdir(node.path(program)).count("web1"), 0, program + ": the end of the script releases the lock")

    result = run(NOCLOBBER + program + " -c 'set -C; command exec 8> \"$LOCK\" || exit 75'")
    t.same(result.returncode, 75, program + ": a second script is refused the lock")
    t.ok("exist" in result.stderr or "overwrite" in result.stderr,
         program + ": the refused script says that the file exists")
    result = run(NOCLOBBER + program + " -c 'set -C; command exec 8> \"$OTHER\" || exit 75'")
    t.same(result.returncode, 75, program + ": a second script is refused a mutex under another name")

    result = run(NOCLOBBER + 'exec 9>&-; [ -e "$LOCK" ] && exit 1; ' + NOCLOBBER)
    t.same(result.returncode, 0, program + ": `exec 9>&-` releases the lock, which can be taken again")
    result = run(NOCLOBBER + 'echo "pid $$" >&9; read -r line < "$LOCK"; [ "$line" = "pid $$" ]')
    t.same(result.returncode, 0, program + ": what the holder writes can be read")
    result = run("""
        i=0
        while [ $i -lt 40 ]; do
            %s
            exec 9>&-
            if [ -n "$(cat "$HOLDERS")" ]; then exit 9; fi
            i=$((i + 1))
        done""" % NOCLOBBER)
    t.same(result.returncode, 0, program + ": `exec 9>&-; cat holders` never lists the closed claim")


def inheritance(node):
    """A background child keeps the lock that it inherited, unless it closes the descriptor."""
    os.mkdir(node.path("inherit"))
    lock = node.path("inherit", "x")

    result = t.shell(NOCLOBBER + "sleep 1000 9>&- >&- 2>&- & echo $!", LOCK=lock)
    child = int(result.stdout)
    t.same(t.cat(node.path("inherit", "holders")), "", "a child with `9>&-` does not keep the lock")
    os.kill(child, signal.SIGKILL)

    script = "sleep 1000 >&- 2>&- & echo $!"
    result = t.shell(NOCLOBBER + script, LOCK=lock)
    child = int(result.stdout)
    t.same(t.shell(NOCLOBBER, LOCK=lock).returncode, 75, "a background child keeps the lock")
    os.kill(child, signal.SIGKILL)
    t.ok(t.comes_true(lambda: t.cat(node.path("inherit", "holders")) == ""),
         "the end of the background child releases the lock")


def flock_program(node):
    lock = node.path("job.lock")

    def shell(script, program="bash"):
        return t.shell(script, program, F=lock)

    for program in ("bash", "dash"):
        t.same(shell('( flock -n 9 || exit 1 ) 9>"$F"', program).returncode, 0,
               program + ": `( flock -n 9 ) 9>file` gets the lock")
        result = shell('( flock -n 9 || exit 1; ( flock -n 8 || exit 5 ) 8>"$F" ) 9>"$F"', program)
        t.same(result.returncode, 5, program + ": a nested `flock -n` is refused")
    result = t.shell('( flock -n 9 || exit 1 ) 9>"$F"', F=node.make_unlimited().unlimited("job.lock"))
    t.same((result.returncode, os.listdir(node.unlimited())), (0, []),
           "in a lock the file is gone with the last flock")
    t.same(shell('flock "$F" true').returncode, 0, "`flock FILE true` succeeds")
    t.same(shell('flock "$F" sh -c "exit 9"').returncode, 9, "the exit code passes through")

    result = shell('flock "$F" flock -n "$F" true')
    t.same(result.returncode, 1, "flock -n is refused while another one holds")
    started = time.monotonic()
    result = shell('flock "$F" flock -w 1 "$F" true')
    t.same(result.returncode, 1, "flock -w 1 gives up")
    t.ok(time.monotonic() - started >= 0.9, "flock -w 1 waits for its second")
    t.same(shell('flock -s "$F" flock -s -n "$F" true').returncode, 0, "two of flock -s hold at once")
    t.same(shell('flock -s "$F" flock -n "$F" true').returncode, 1, "flock -s keeps exclusive out")
    t.same(shell('flock "$F" flock -s -n "$F" true').returncode, 1, "an exclusive flock keeps flock -s out")
    result = shell('exec 9>"$F"; flock 9; flock -u 9; flock -n "$F" true')
    t.same(result.returncode, 0, "flock -u releases the lock")
    for program in ("bash", "dash"):
        result = shell('echo $$; exec 9>"$F"; flock 9; grep job.lock "${F%/*}/holders"; :', program)
        pid, line = result.stdout.splitlines()
        t.same((t.Row(line).pid, t.Row(line).command), (int(pid), program), program + ": the script is shown as the holder, not flock")
    result = shell('exec 9>"$F"; flock -n 9 && flock -n 9')
    t.same(result.returncode, 0, "flock succeeds again on a descriptor that already holds the lock")

    result = shell('flock "$F" sh -c "sleep 1000 >&- 2>&- & echo \\$!"')
    child = int(result.stdout)
    t.same(shell('flock -n "$F" true').returncode, 1, "flock: a child that goes on keeps the lock")
    os.kill(child, signal.SIGKILL)
    t.ok(t.comes_true(lambda: shell('flock -n "$F" true').returncode == 0),
         "the end of flock's child releases the lock")
    result = shell('flock -o "$F" sh -c "sleep 1000 >&- 2>&- & echo \\$!"')
    t.same(shell('flock -n "$F" true').returncode, 0, "a child of flock -o does not keep the lock")
    os.kill(int(result.stdout), signal.SIGKILL)


def waiting(node):
    """A waiting flock(1) can be interrupted, killed or granted the lock."""
    os.mkdir(node.path("wait"))
    lock, waiters = node.path("wait", "x"), node.path("wait", "waiters")
    holder = t.Agent()
    fd = holder.flock_file(lock, t.EXCLUSIVE)

    def wait_for_it():
        process = subprocess.Popen(["flock", lock, "true"], process_group=0)
        if not t.comes_true(lambda: process.pid in t.pids(waiters)):
            t.note("no such waiter: " + t.cat(waiters))
        return process

    process = wait_for_it()
    t.ok(process.poll() is None, "flock waits, and `waiters` names it")
    os.killpg(process.pid, signal.SIGINT)
    t.same(process.wait(30), -signal.SIGINT, "ctrl-C ends a waiting flock")
    t.ok(t.comes_true(lambda: t.cat(waiters) == ""), "a flock that ctrl-C has ended leaves the queue")

    process = wait_for_it()
    process.kill()
    t.same(process.wait(30), -signal.SIGKILL, "kill -9 ends a waiting flock")
    t.ok(t.comes_true(lambda: t.cat(waiters) == ""), "a flock that kill -9 has ended leaves the queue")

    process = wait_for_it()
    holder.close(fd)
    t.same(process.wait(30), 0, "a waiting flock is granted after the release")

    fd = holder.flock_file(lock, t.EXCLUSIVE)
    process = wait_for_it()
    holder.kill()
    t.same(process.wait(30), 0, "a waiting flock is granted after kill -9 of the holder")


def makes_directories(node):
    """These programs open the working directory in order to return to it."""
    os.mkdir(node.path("files", "made"))
    result = t.shell('cd "$F" && mkdir -p a/b c/d && install -d e/f g && install -D /dev/null h/i && find * | sort',
                     "dash", F=node.path("files", "made"))
    t.same((result.returncode, result.stdout.split()), (0, "a a/b c c/d e e/f g h h/i".split()),
           "mkdir -p and install make each relative path below the working directory")


def refusals(node):
    """Writing to a file in a lock without claiming it fails with a visible error."""
    os.mkdir(node.path("dir"))

    for program in ("bash", "dash"):
        result = t.shell('echo 42 > "$F"', program, F=node.path("dir", "pidfile"))
        t.ok(result.returncode not in (0, None), program + ": `echo >file` without a claim fails")
        # dash does not say which error it was.
        t.ok("permitted" in result.stderr or program == "dash" and "error" in result.stderr,
             program + ": `echo >file` without a claim prints the error")
    t.ok("pidfile" not in os.listdir(node.path("dir")), "`echo >file` without a claim leaves no file")


def loops(node):
    """After a close, any process on the same node can acquire the lock at once."""
    os.mkdir(node.path("loop"))
    path = node.path("loop", "x")
    refused = 0
    for _ in range(100):
        fd = t.outcome(t.acquire, path)
        if isinstance(fd, int):
            os.close(fd)
        else:
            refused += 1
    t.same(refused, 0, "one process acquires and closes 100 times without a refusal")

    first, second = t.Agent(), t.Agent()
    refused = 0
    for _ in range(100):
        for agent in (first, second):
            fd = t.outcome(agent.acquire, path)
            if isinstance(fd, int):
                agent.close(fd)
            else:
                refused += 1
    t.same(refused, 0, "two processes acquire in turn 100 times without a refusal")
    refused = 0
    for _ in range(50):
        for agent in (first, second):
            fd = t.outcome(agent.flock_file, path, t.EXCLUSIVE | t.NONBLOCK)
            if isinstance(fd, int):
                agent.close(fd)
            else:
                refused += 1
            fd = t.outcome(agent.acquire, path)
            if isinstance(fd, int):
                agent.close(fd)
            else:
                refused += 1
    t.same(refused, 0, "two processes flock and create in turn without a refusal")
    script = """
        set -C
        i=0
        while [ $i -lt 100 ]; do
            exec 9>"$F" || exit 1
            exec 9>&-
            i=$((i + 1))
        done"""
    for program in ("bash", "dash"):
        result = t.shell(script, program, F=path)
        t.same(result.returncode, 0, "a lock is taken and released 100 times in one " + program)


def test():
    node = t.Node().start()
    noclobber(node, "bash")
    noclobber(node, "dash")
    inheritance(node)
    flock_program(node)
    waiting(node)
    makes_directories(node)
    refusals(node)
    loops(node)


t.main(test)
