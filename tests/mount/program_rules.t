#!/usr/bin/python3 -B
"""
Tests the special rules of lockfs(5) for particular programs, each with a real program that fails without its rule.
tests/mount/README.md lists the rules whose tests are in other files.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time

import lockfs_test as t

# A script that pauses between the library's close and its unlink, until it reads a line.
SOFT_FILE_LOCK = """
import filelock, sys
lock = filelock.SoftFileLock(sys.argv[1])
lock.acquire(0)
sys.addaudithook(lambda event, _: event == "os.remove" and input("closed\\n"))
lock.release()
"""


def new_lock(node, name):
    os.mkdir(node.path(name))
    return node.path(name)


def is_free(lock):
    return t.run(["flock", "-n", lock, "true"]).returncode == 0


def editor(node):
    lock = new_lock(node, "edited")
    result = t.run(["vim.tiny", "-es", "--cmd", "set directory=.," + t.base(),
                    "-c", "!flock -n %s echo free" % lock, "-c", "q", lock + "/.limit"])
    t.ok("free" in result.stdout, "a lock stays free while vim edits its setting")


def cleaner(node):
    lock = new_lock(node, "cleaned")
    fd = t.acquire(lock + "/job.lock")
    time.sleep(4)
    t.run(["find", lock, "-name", "*.lock", "-mmin", "+0.05", "-delete"])
    t.ok(not is_free(lock), "find does not delete a held claim as too old")
    os.close(fd)


def late_unlink(node):
    path = new_lock(node, "soft") + "/job.lock"
    library = subprocess.Popen([sys.executable, "-c", SOFT_FILE_LOCK, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    t.same(library.stdout.readline(), b"closed\n", "SoftFileLock is about to unlink its lockfile")
    fd = t.eventually(t.acquire, path)
    library.communicate(b"\n")
    t.ok(not is_free(os.path.dirname(path)), "SoftFileLock does not end the next holder's claim")
    os.close(fd)


def dotlockfile(node):
    """strace delays dotlockfile after each stat(2), so that the lockfile can get a new holder while it is examined."""
    path, trace = node.path("mail.lock"), t.base() + "/trace"
    t.put(trace, "", t.PLAIN)
    t.put(path, "0\n", t.CLAIM)
    slow = subprocess.Popen(["strace", "-o", trace, "-P", "mail.lock", "-e", "inject=%%stat:delay_exit=1s",
                             "dotlockfile", "-r", "0", "-l", "mail.lock"], cwd=node.mount)
    t.wait_until(lambda: "DELAYED" in t.cat(trace))
    os.unlink(path)
    t.wait_until(lambda: "ENOENT" in t.cat(trace) or slow.poll() is not None)
    is_mine = t.outcome(t.put, path, "mine\n", t.CLAIM) != "EEXIST"
    slow.wait()
    t.ok(not is_mine or t.outcome(t.cat, path) == "mine\n", "dotlockfile does not remove the next holder's lockfile")


def dotlockfile_in_container(node):
    folder = new_lock(node, "files/spool")
    t.put(folder + "/mail.lock", "%d\n" % os.getpid(), t.CLAIM)
    result = t.run(["unshare", "--pid", "--fork", "dotlockfile", "-p", "-r", "0", "-l", folder + "/mail.lock"])
    t.ok(result.returncode != 0 and t.comes_true(lambda: os.listdir(folder) == ["mail.lock"], 10),
         "dotlockfile leaves no temporary file when it may not remove a lockfile")


def moves(node):
    for name in ("gmv", "gnumv", "mv.coreutils", ".mv-wrapped", "uu-mv"):
        shutil.copy(shutil.which("mv"), t.base() + "/" + name)
    for number, mv in enumerate(["mv", "busybox mv", "$T/gmv", "$T/gnumv", "$T/mv.coreutils", "$T/.mv-wrapped", "$T/uu-mv"]):
        for what, move in (("a directory into the root", 'd "$L"'), ("a file into a lock", 'd/data "$L"/')):
            with tempfile.TemporaryDirectory() as source:
                done = t.shell('cd "$S"; mkdir d; echo 1 >d/data; : >"$F"; exec %s %s' % (mv, move), "sh",
                               S=source, L=node.path("moved%d" % number), F=node.path("touched"), T=t.base())
                t.same((done.returncode, os.path.exists(source + "/d/data")), (1, True),
                       "%s of %s fails and keeps its source" % (mv, what))
    script = t.base() + "/mv-logs.sh"
    t.put(script, '#!/bin/sh\nset -C; exec 9>"$1"\n', t.PLAIN)
    os.chmod(script, 0o755)
    t.same(t.run([script, new_lock(node, "logs") + "/x"]).returncode, 0, "a script with a name like mv acquires a lock")


def test():
    node = t.Node().start()
    for part in (editor, cleaner, late_unlink, dotlockfile, dotlockfile_in_container, moves):
        part(node)


t.main(test)
