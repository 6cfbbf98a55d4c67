#!/usr/bin/python3 -B
"""The daemon warns of programs that take a lock for a folder, or put a lockfile into one."""

import os
import shutil
import tempfile

import lockfs_test as t

SHELLS = [shell for shell in (["bash"], ["dash"], ["busybox", "sh"], ["mksh"], ["zsh"], ["ksh93"]) if shutil.which(shell[0])]
AS_USER = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
# A close that a busy machine delays looks deliberate, so the script has several tries.
CLOSES = 'for try in 1 2 3; do (set -C; echo $$ >"$1") || exit 75; rm -f "$1"; done; exit 0'
WORK = 'sleep 0.3; test -s "$1"'
KEEPS = '(set -Ce; exec 9>"$1"; echo $$ >&9; %s); a=$?; (set -Ce; { echo $$; %s; } >"$1"); exit $((a + $?))' % (WORK, WORK)


def warnings(node, lock):
    return [line for line in node.log().splitlines()
            if " %s/" % lock in line and "an ordinary directory to %s/files" % node.mount in line]


def warns(node, lock, words, act):
    """Some warnings need a quick close, so `act` is repeated on a busy machine."""
    os.mkdir(node.path(lock))

    def warned():
        act(node.path(lock))
        return any(words in line for line in warnings(node, lock))
    t.ok(t.comes_true(warned), "%s: the log says '%s', and names files" % (lock, words))


def holding(act):
    def held(lock):
        fd = t.acquire(lock + "/x")
        t.outcome(act, lock)
        os.close(fd)
    return held


def session_file(lock):
    fd = t.plain(lock + "/x")
    t.flock(fd, t.EXCLUSIVE)
    os.write(fd, b"data")
    os.close(fd)


def proper_use(node):
    for lock in ("proper", "files/folder"):
        os.mkdir(node.path(lock))
        os.close(t.flock_file(node.path(lock, "x"), t.EXCLUSIVE))
    session_file(node.mount)
    session_file(node.path("files/folder"))
    os.rename(node.path("x"), node.path("y"))
    holder = t.Agent()
    holder.acquire(node.path("proper", "x"))
    t.fails("EEXIST", "another process's O_EXCL in a lock that is used properly", t.acquire, node.path("proper", "y"))
    holder.kill()


def lock_as_folder():
    """A program that takes a lock for a folder: the log says so, and names the directory for files."""
    for lock, words, act in (
            ("written", "discarded its content", lambda lock: t.shell("set -C; echo data >%s/x" % lock)),
            ("flocked", "discarded its content", session_file),
            ("closed", "closed this file at once", lambda lock: os.close(t.acquire(lock + "/x"))),
            ("second", "second file", holding(lambda lock: t.acquire(lock + "/y"))),
            ("unclaimed", "has not locked", lambda lock: t.shell("echo data >%s/x" % lock)),
            ("symlinked", "link or rename", lambda lock: t.outcome(os.symlink, "1", lock + "/x")),
            ("linked", "link or rename", lambda lock: t.outcome(os.link, lock + "/../y", lock + "/x")),
            ("moved", "link or rename", lambda lock: t.outcome(os.rename, lock + "/../y", lock + "/x")),
            ("renamed", "link or rename", holding(lambda lock: os.rename(lock + "/x", lock + "/y")))):
        # Each case has a daemon of its own, since warnings are rate-limited.
        node = t.Node().start()
        proper_use(node)
        warns(node, lock, words, act)
        t.same([line for line in node.log().splitlines()
                if "expect an ordinary directory" in line and line not in warnings(node, lock)], [],
               lock + ": the proper use of other locks has caused no warning")
        node.stop()


def check_moves(node):
    for number, mv in enumerate(["mv"] + ["busybox mv"] * bool(shutil.which("busybox"))):
        for what, move in (("a directory into the root", 'd "$2"'), ("a file into a lock", 'd/data "$2"/')):
            with tempfile.TemporaryDirectory() as source:
                script = 'cd "$1"; mkdir d; echo 1 >d/data; : >"$3"; exec %s %s' % (mv, move)
                done = t.run(["sh", "-c", script, "sh", source, node.path("moved%d" % number), node.path("touched")])
                t.same((done.returncode, os.path.exists(source + "/d/data")), (1, True),
                       "%s of %s fails and keeps its source" % (mv, what))


def lockfile_in_lock():
    """
    In a lock a lockfile ends with its close. The log and `lockfs doctor` name the scripts that do not expect it.
    Only mv(1) is refused.
    """
    node = t.Node().start()
    lockfile = node.path("app", "job.lock")

    def new_lock():
        t.outcome(os.rmdir, node.path("app"))
        os.mkdir(node.path("app"))
        os.chmod(node.path("app"), 0o777)

    def run(command, name, text):
        script = node.path("files", name)
        with open(script, "w") as file:
            file.write("#!/bin/sh\n" + text + "\n")
        os.chmod(script, 0o755)
        return t.run([*command, script, lockfile]).returncode

    def doctor():
        return t.run([t.BUILD + "/lockfs", "doctor", node.mount]).stdout

    def is_named(command, name, text=CLOSES):
        run(command, name, text)
        t.ok(t.comes_true(lambda: name + ") closed this file" in node.log()), "the log names " + name)
        t.ok(any(name in line and lockfile in line and "warning" in line for line in doctor().splitlines()),
             "doctor names " + name)

    for shell in SHELLS:
        new_lock()
        t.same(run(shell, "keeps", KEEPS), 0, shell[0] + ": a subshell that keeps its descriptor writes $$ and holds the lock")
        t.ok(lockfile not in doctor(), shell[0] + ": doctor names neither that script nor those of a removed lock")
        is_named(shell, "script of " + shell[0])
    is_named(["unshare", "-pf"], "script in a container")
    is_named([], "script with nested subshells", "(%s); exit 0" % CLOSES.replace("echo $$", ":"))
    is_named(AS_USER, "script of a user")
    t.same(t.run([*AS_USER, "grep", "-c", "early_close", node.path(".lockfs", "status")]).stdout, "1\n",
           "a user sees only the own scripts")

    for number in range(9):
        run([], "many%d" % number, CLOSES)
    said = doctor()
    t.same((said.count("/many"), "many8" in said, "script of a user" in said), (6, True, True),
           "the scripts of one user displace only each other")

    for _ in range(3):
        os.close(t.acquire(lockfile))
    t.ok(t.cat("/proc/self/comm").strip() + " of user 0" in doctor(), "doctor names a program that is no shell")
    check_moves(node)


def test():
    t.separately(lock_as_folder, lockfile_in_lock)


t.main(test)
