#!/usr/bin/python3 -B
"""Tests that a 32-bit program without large-file support can list, stat and lock files.

The program is old_program.c. Its results are compared with those of the 64-bit test process, in a cluster
whose ids have outgrown 32 bits.
"""

import fcntl
import os
import platform
import signal
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
FILES = 400  # more than one call of getdents(2) returns, with names of this length
NAME = "%0100d"


def build():
    program = t.base() + "/old_program"
    subprocess.run(["gcc", "-m32", "-static", "-I", t.REPOSITORY, "-idirafter", "/usr/include/x86_64-linux-gnu",
                    "-o", program, t.REPOSITORY + "/tests/mount/old_program.c"], check=True)
    return program


def trees(node, old):
    holder = t.Agent()
    os.makedirs(node.path("files", "deep", "many"))
    os.makedirs(node.path("job", "inner"))
    for i in range(FILES):
        t.put(node.path("files", "deep", "many", NAME % i), "", t.PLAIN)
    for i in range(40):
        holder.acquire(node.unlimited("claim-%d" % i))
    holder.acquire(node.path("job", "mine"))
    holder.flock_file(node.path("flock.lock"), t.EXCLUSIVE)
    holder.put(node.path("signed.lock"), "%d\n" % holder.pid, t.CLAIM)
    holder.mkdir(node.path("files", "directory.lock"))
    os.symlink("me@host.1", node.path("link.lock"))

    code, said = old("walk", node.mount)
    t.same((code, said[-200:] if code else ""), (0, ""), "every directory can be listed, and every file examined")
    seen = {line.split(" ", 1)[1]: int(line.split()[0]) for line in said.splitlines() if code == 0}
    paths = [os.path.join(top, name) for top, folders, files in os.walk(node.mount) for name in folders + files]
    t.ok(seen == {path: os.lstat(path).st_ino for path in paths}, "a 64-bit program sees the same files and numbers")
    t.same(len(set(seen.values())), len(paths), "no two files have the same inode number")
    t.same(old("empty", node.path("files", "deep", "many")), (0, "%d\n" % FILES),
           "a program that removes each entry as it reads it misses none")
    os.kill(node.worker_pid(), signal.SIGKILL)
    t.same([t.eventually(os.lstat, path).st_ino for path in paths if "many" not in path],
           [seen.get(path) for path in paths if "many" not in path], "the inode numbers survive a live restart")
    holder.kill()


def locks(node, old, program):
    for path in (node.path("range"), node.path("job", "range")):
        place = path[len(node.mount):] + ": "
        holder = subprocess.Popen([program, "hold", path], stdout=subprocess.PIPE, text=True)
        token = holder.stdout.readline().strip()
        t.same([str(row.token) for row in t.rows(os.path.dirname(path) + "/holders") if row.pid == holder.pid], [token],
               place + "a 32-bit program locks, and gets all 64 bits of its token")
        t.same(old("test", path), (0, "5 10\n"), place + "F_GETLK reports a range")
        t.run([LOCKFS, "break", path])
        t.same(holder.wait(60), -signal.SIGKILL, place + "fencing finds and kills a 32-bit holder")
        other = t.Agent()
        other.lock_range(other.plain(path), fcntl.F_SETLKW, fcntl.F_WRLCK)
        t.same(old("test", path), (0, "0 0\n"), place + "F_GETLK reports a whole file")
        other.kill()


def sendfile(node, program):
    """lockfs refuses sendfile(2) on kernels that would serve it from their cache. See tests/cluster/splice.t."""
    path = node.path("files", "text")
    t.put(path, "content", t.PLAIN)
    with open(path) as source, open(t.base() + "/copy", "w") as copy:
        is_refused = t.outcome(os.sendfile, copy.fileno(), source.fileno(), 0, 100) == "EINVAL"
    with open(t.base() + "/copy", "w") as copy:
        result = subprocess.run([program, "send", path], stdout=copy, stderr=subprocess.PIPE, text=True)
    t.same(("Invalid argument" in result.stderr, t.cat(copy.name)), (is_refused, "" if is_refused else "content"),
           "sendfile %s, as for a 64-bit program" % ("is refused" if is_refused else "copies the file"))


def test():
    if platform.machine() != "x86_64":
        t.skip("only x86_64 is sure to run 32-bit programs")
        return
    program = build()

    def old(*arguments):
        return t.code_and_output([program, *arguments])

    node = t.Node().start().make_unlimited()
    trees(node, old)
    locks(node, old, program)
    sendfile(node, program)


t.main(test, old=33)
