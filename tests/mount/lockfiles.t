#!/usr/bin/python3 -B
"""Directories for old programs: names that are claimed by link, symlink and mkdir (rule A3)."""

import os
import select
import stat
import subprocess
import time

import lockfs_test as t


def make(node, name, release="unlink"):
    path = node.path(name)
    os.mkdir(path)
    os.chmod(path, 0o777)
    t.put(path + "/.limit", "unlimited\n")
    t.put(path + "/.release", release + "\n")
    return path


def ready_made(node):
    path = node.path("lockfiles")
    t.same([t.cat(path + "/" + name) for name in (".limit", ".release", ".delay")],
           ["unlimited\n", "unlink\n", "15\n"], "/lockfiles is there, with its settings")
    t.same(oct(os.stat(path).st_mode & 0o7777), "0o1777", "for everybody")
    os.close(t.acquire(path + "/x"))
    t.fails("EEXIST", "what is closed is held", t.acquire, path + "/x")
    os.unlink(path + "/x")
    node.stop()
    node.start()
    t.ok(os.path.isdir(path), "it stays over a restart")
    os.rmdir(path)
    node.stop()
    node.start()
    t.ok(not os.path.exists(path), "removed, it stays so")


def by_link(node):
    """A file of one's own is linked to the name; stat says whether that went well."""
    path = make(node, "link")
    a, b = t.Agent(), t.Agent()
    fd = a.acquire(path + "/.tmp1")
    a.write(fd, b"1\n")
    a.close(fd)
    b.close(b.acquire(path + "/.tmp2"))
    a.link(path + "/.tmp1", path + "/lock")
    ours, lock = a.stat(path + "/.tmp1"), b.stat(path + "/lock")
    t.same((ours.st_nlink, lock.st_nlink, ours.st_ino == lock.st_ino), (2, 2, True),
           "two links of one file")
    t.fails("EEXIST", "nobody else links to the name", b.link, path + "/.tmp2", path + "/lock")
    t.same(b.stat(path + "/.tmp2").st_nlink, 1, "and has one link still")
    a.unlink(path + "/.tmp1")
    t.same((b.stat(path + "/lock").st_nlink, t.cat(path + "/lock")), (1, "1\n"),
           "the name stays, with what was written")
    a.kill()
    t.same(os.path.exists(path + "/lock"), True, "also behind its process")
    b.unlink(path + "/lock")
    b.link(path + "/.tmp2", path + "/lock")
    t.same(b.stat(path + "/lock").st_nlink, 2, "unlinked, it is the next one's")
    t.fails("EPERM", "no link of a directory", b.link, path, path + "/d")
    other = make(node, "other")
    t.fails("EOPNOTSUPP", "nor into another lock", b.link, path + "/.tmp2", other + "/l")
    b.unlink(path + "/.tmp2")
    b.unlink(path + "/lock")
    b.kill()
    t.same(os.listdir(path), [], "nothing is left")


def by_liblockfile(node):
    """dotlockfile unlinks what was given back while it looked at it, and is another's by then."""
    path = make(node, "liblockfile")
    a, b = t.Agent(), t.Agent()
    a.close(a.acquire(path + "/.lk1"))
    b.close(b.acquire(path + "/f"))
    t.fails("ENOENT", "it has not seen this one", a.unlink, path + "/f")
    t.fails("EEXIST", "and asks again", a.link, path + "/.lk1", path + "/f")
    a.close(a.open(path + "/f", os.O_RDONLY))
    a.unlink(path + "/f")
    b.close(b.acquire(path + "/f"))
    t.fails("ENOENT", "what it has seen is gone", a.unlink, path + "/f")
    b.unlink(path + "/f")
    a.link(path + "/.lk1", path + "/f")
    a.unlink(path + "/.lk1")
    a.unlink(path + "/f")
    a.close(a.acquire(path + "/lk1"))
    b.close(b.acquire(path + "/f"))
    a.unlink(path + "/f")
    a.unlink(path + "/lk1")
    t.same(os.listdir(path), [], "others remove what they like")
    a.kill()
    b.kill()


def by_rename(node):
    """git writes NAME.lock, and renames it to NAME."""
    path = make(node, "rename")
    a, b = t.Agent(), t.Agent()
    fd = a.acquire(path + "/f.lock")
    a.write(fd, b"new\n")
    a.rename(path + "/f.lock", path + "/f")
    t.same((os.listdir(path), t.cat(path + "/f")), (["f"], "new\n"), "the name, with what was written")
    b.close(b.acquire(path + "/f.lock"))
    t.same(a.fstat(fd).st_ino == os.stat(path + "/f").st_ino, True,
           "the descriptor is of that file, though another one has the old name")
    a.write(fd, b"more\n")
    a.close(fd)
    t.same(t.cat(path + "/f"), "new\nmore\n", "and is written to")
    t.fails("EBUSY", "nothing is replaced", b.rename, path + "/f.lock", path + "/f")
    t.fails("EBUSY", "nor leaves its lock", b.rename, path + "/f.lock", node.path("f"))
    result = t.run(["mv", "-n", path + "/f.lock", path + "/g"])
    t.same((result.returncode, sorted(os.listdir(path))), (0, ["f", "g"]), "mv -n: RENAME_NOREPLACE")
    result = t.run(["mv", "-f", path + "/g", path + "/f"])
    t.same((result.returncode != 0, t.cat(path + "/f")), (True, "new\nmore\n"), "mv -f does not replace")
    a.unlink(path + "/f")
    b.rename(path + "/g", path + "/f")
    os.mkdir(path + "/d")
    os.rename(path + "/d", path + "/e")
    t.ok(os.path.isdir(path + "/e"), "a directory")
    os.rmdir(path + "/e")
    a.kill()
    b.kill()
    t.same(t.run(["rm", "-rf", path]).returncode, 0, "all can be removed")


def open_directory(node):
    """A claimed directory is renamed or removed, and its name is another one's: who has the first
    open, or works in it, never gets into the second."""
    path = make(node, "opened")
    os.mkdir(path + "/d")
    write(path + "/d/pid", "first")
    fd = os.open(path + "/d", os.O_RDONLY | os.O_DIRECTORY)
    within = os.open(path + "/d/pid", os.O_RDWR)
    a = t.Agent()
    a.chdir(path + "/d")
    os.rename(path + "/d", path + "/e")
    os.mkdir(path + "/d")
    write(path + "/d/other", "second")
    t.same((sorted(os.listdir(fd)), sorted(os.listdir("/proc/self/fd/%d" % fd))),
           (["pid"], ["pid"]), "it lists its own files")
    t.same(os.stat("pid", dir_fd=fd).st_size, 5, "finds them")
    t.fails("ENOENT", "and no others", os.stat, "other", dir_fd=fd)
    t.fails("ENOENT", "removes none of them", os.unlink, "other", dir_fd=fd)
    os.close(os.open("new", os.O_CREAT | os.O_WRONLY, dir_fd=fd))
    a.close(a.acquire("by-agent"))
    t.same((sorted(os.listdir(path + "/e")), os.listdir(path + "/d")),
           (["by-agent", "new", "pid"], ["other"]), "what it makes is in the renamed one")
    os.write(within, b"FIRST")
    t.same(t.cat(path + "/e/pid"), "FIRST", "as is a file that was open")
    t.same(os.fstat(fd).st_ino == os.stat(path + "/e").st_ino, True, "fstat tells that it is e")
    t.same(t.run(["rm", "-r", path + "/e"]).returncode, 0, "removed")
    os.rename(path + "/d", path + "/e")
    for what, call in (
            ("find", lambda: os.stat("other", dir_fd=fd)),
            ("remove", lambda: os.unlink("other", dir_fd=fd)),
            ("make", lambda: os.open("x", os.O_CREAT | os.O_WRONLY, dir_fd=fd)),
            ("chmod", lambda: os.fchmod(fd, 0)), ("touch", lambda: os.utime(fd)),
            ("write", lambda: os.write(within, b"x"))):
        t.fails(("ESTALE", "ENOENT"), "then it cannot " + what, call)
    t.fails(("ESTALE", "ENOENT"), "nor who works in it", a.acquire, "x")
    t.same((os.listdir(fd), os.pread(within, 9, 0)), ([], b""), "it lists and reads nothing")
    t.same((os.listdir(path + "/e"), t.cat(path + "/e/other")), (["other"], "second"),
           "the other one is untouched")
    os.close(fd)
    os.close(within)
    a.kill()
    t.same(t.run(["rm", "-r", path]).returncode, 0, "all can be removed")


def replaced(node):
    """A claim has ended, and its name is another one's, which the descriptor does not reach."""
    for release in ("unlink", "touch"):
        for renames in (False, True):
            path = make(node, "replaced", release)
            a, b = t.Agent(), t.Agent()
            fd = a.acquire(path + "/f")
            name = path + ("/g" if renames else "/f")
            if renames:
                a.rename(path + "/f", name)
            b.unlink(name)
            b.close(b.acquire(name))
            write(name, "second")
            os.utime(name, ns=(0, 10**18))
            os.chmod(name, 0o640)
            t.same(a.fstat(fd).st_nlink, 0, "%s, %s: fstat tells that it is gone" %
                   (release, "renamed" if renames else "as it was"))
            t.ok(a.fstat(fd).st_ino != os.stat(name).st_ino, "and is not what has its name")
            t.fails("ESTALE", "write", a.write, fd, b"x")
            t.fails("ESTALE", "utimens", a.utime, fd)
            t.fails("ESTALE", "also by path, which the others may", a.utime, name)
            t.fails("ESTALE", "who has lost the name cannot unlink it", a.unlink, name)
            t.fails("ESTALE", "chmod", a.chmod, fd, 0o777)
            status = os.stat(name)
            t.same((t.cat(name), status.st_mtime_ns, oct(status.st_mode & 0o777)),
                   ("second", 10**18, "0o640"), "the other one is untouched")
            a.kill()
            b.kill()
            t.same(t.run(["rm", "-r", path]).returncode, 0, "all can be removed")


def by_shell(node):
    """Shells make lockfiles themselves, and remove them by rm(1), which is a child."""
    path = make(node, "shell")
    shell = subprocess.Popen(["sh", "-C"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, cwd=path, env={"LC_ALL": "C"})

    def say(line):
        shell.stdin.write(line + "; echo $?\n")
        shell.stdin.flush()
        return shell.stdout.readline()

    t.same((say(": >f"), say("rm f")), ("0\n", "0\n"), "made, and removed")
    t.same(t.outcome(t.cat, path + "/token"), "ENODATA", "nothing was lost")
    t.same(say(": >f"), "0\n", "made again")
    os.unlink(path + "/f")
    os.mkdir(path + "/f")
    t.same(say("cat token 2>/dev/null"), "1\n", "somebody has removed it")
    t.same((say("rmdir f 2>/dev/null"), os.path.isdir(path + "/f")), ("1\n", True),
           "the shell cannot remove the next one's")
    t.ok(t.wait_until(lambda: "(rmdir) was kept from removing" in node.log()), "the log says why")
    t.same(node.log().count("(rmdir) was kept from removing"), 1, "once")
    os.rmdir(path + "/f")
    os.close(t.acquire(path + "/f"))
    write(path + "/f", "42")
    for command in ("echo $$ >>f", "echo $$ >|f", "truncate -s0 f", "chmod 0 f", "touch f"):
        t.same(say("(%s) 2>/dev/null" % command), "1\n", "nor change it: " + command)
    t.same((t.cat(path + "/f"), oct(os.stat(path + "/f").st_mode & 0o777)), ("42", "0o644"),
           "it is as it was")
    t.same(say("flock -n f true"), "1\n", "but it may ask for it by flock")
    os.unlink(path + "/f")
    t.same((say("mkdir f"), say("rmdir f")), ("0\n", "0\n"), "when it has got it anew, it may")
    shell.communicate()
    t.ok("(rm) unlinked" not in node.log(), "the log names no child for its parent's claims")


def followed(node):
    """tail -F looks for the name anew when nothing changes about what it has open."""
    path = make(node, "followed")
    os.close(t.acquire(path + "/f"))
    write(path + "/f", "first\n")
    tail = subprocess.Popen(["tail", "-s", "0.05", "-F", path + "/f"], stdout=subprocess.PIPE,
                            stderr=subprocess.DEVNULL, text=True)
    t.same(tail.stdout.readline(), "first\n", "tail -F shows a claim")
    os.unlink(path + "/f")
    os.close(t.acquire(path + "/f"))
    write(path + "/f", "second\n")
    t.ok(select.select([tail.stdout], [], [], 30)[0], "and the next one by its name")
    tail.kill()
    t.same(tail.communicate()[0], "second\n", "as it is")
    os.unlink(path + "/f")


def by_symlink(node):
    path = make(node, "symlink")
    a, b = t.Agent(), t.Agent()
    a.symlink("me@host.1:2", path + "/.#file")
    t.fails("EEXIST", "held", b.symlink, "you@host.3:4", path + "/.#file")
    t.fails("EEXIST", "for O_EXCL, too", b.acquire, path + "/.#file")
    t.same((os.readlink(path + "/.#file"), stat.S_ISLNK(os.lstat(path + "/.#file").st_mode)),
           ("me@host.1:2", True), "who holds it is read")
    t.same(os.lstat(path + "/.#file").st_size, len("me@host.1:2"), "its size is that of its target")
    t.same(len(t.rows(path + "/holders")), 1, "a line in holders")
    with os.scandir(path) as entries:
        t.same([(entry.name, entry.is_symlink()) for entry in entries], [(".#file", True)], "listed")
    a.unlink(path + "/.#file")
    a.symlink("x" * 4095, path + "/long")
    t.same(len(os.readlink(path + "/long")), 4095, "a long target")
    a.unlink(path + "/long")
    t.fails("EINVAL", "a directory is no symbolic link", os.readlink, path)
    a.kill()
    b.kill()


def by_mkdir(node):
    path = make(node, "mkdir")
    a, b = t.Agent(), t.Agent()
    a.mkdir(path + "/lock", 0o700)
    t.fails("EEXIST", "held", b.mkdir, path + "/lock")
    status = os.stat(path + "/lock")
    t.same((stat.S_ISDIR(status.st_mode), oct(status.st_mode & 0o777), status.st_nlink),
           (True, "0o700", 2), "a directory")
    t.same(os.listdir(path + "/lock"), [], "nothing is in it")
    t.fails("ENOENT", "nor is found", os.stat, path + "/lock/x")
    t.fails("EPERM", "no fifo in it", os.mkfifo, path + "/lock/x")
    t.fails("EISDIR", "unlink", a.unlink, path + "/lock")
    a.rmdir(path + "/lock")
    t.same(os.path.exists(path + "/lock"), False, "rmdir ends it")
    for _ in range(20):
        b.mkdir(path + "/lock")
        b.rmdir(path + "/lock")
        b.symlink("t", path + "/lock")
        b.unlink(path + "/lock")
        b.close(b.acquire(path + "/lock"))
        b.unlink(path + "/lock")
    t.same(os.listdir(path), [], "one name, claimed in each way, again and again")
    a.kill()
    b.kill()


def renewed(node):
    """A program that gives its claim a time finds that time again; else a claim is always fresh."""
    path = make(node, "renewed")
    given_ns = 1_000_000_000_123_456_789
    for make_one, remove in ((os.mkdir, os.rmdir),
                             (lambda name: os.close(t.acquire(name)), os.unlink)):
        make_one(path + "/x")
        t.ok(abs(os.stat(path + "/x").st_mtime - time.time()) < 30, "fresh by itself")
        os.utime(path + "/x", ns=(0, given_ns))
        t.same(os.stat(path + "/x").st_mtime_ns, given_ns, "utimens: the time is the one given")
        os.utime(path + "/x", (1 << 40, 1 << 40))
        os.utime(path + "/x")
        t.ok(abs(os.stat(path + "/x").st_mtime - time.time()) < 30, "touched: fresh again")
        os.utime(path + "/x", ns=(0, given_ns))
        remove(path + "/x")
        make_one(path + "/x")
        t.ok(os.stat(path + "/x").st_mtime_ns != given_ns, "and so is the next claim")
        remove(path + "/x")


def listed_and_changed(node):
    """A listing ends, although each entry is renamed, or made anew, as soon as it is read."""
    path = make(node, "changed")
    os.mkdir(path + "/d")
    for where in (path, path + "/d"):
        names = ["%s%d" % (name, i) for name in "ab" for i in range(7)]
        for name in names:
            os.close(os.open(where + "/" + name, os.O_CREAT | os.O_EXCL | os.O_WRONLY))
        read = []
        for entry in os.scandir(where):
            read.append(entry.name)
            if len(read) > 1000:
                break
            if entry.name[0] == "a":
                os.rename(entry.path, where + "/" + entry.name + "x")
            elif entry.name != "d":
                os.unlink(entry.path)
                os.close(t.acquire(entry.path))
        t.same(sorted(set(read) - {"d"}), names, "each entry is read")
        t.ok(len(read) <= 2 * len(names), "not again and again: %d" % len(read))
        t.same(len(set(os.listdir(where)) - {"d"}), len(names), "and then all that there is")
    t.same(t.run(["rm", "-r", path]).returncode, 0, "all can be removed")


def counted(node):
    """A directory says by its times and links that something has come or gone, as on a disk."""
    path = make(node, "counted")
    before = os.stat(path)
    os.mkdir(path + "/d")
    made = os.stat(path)
    t.same((before.st_nlink, made.st_nlink), (2, 3), "a directory that is a claim counts as a link")
    os.rename(path + "/d", path + "/e")
    t.same(os.stat(path).st_nlink, 3, "also renamed")
    os.rmdir(path + "/e")
    t.same(os.stat(path).st_nlink, 2, "until it is removed")
    for what, call in (("a claim", lambda: os.close(t.acquire(path + "/f"))),
                       ("its end", lambda: os.unlink(path + "/f"))):
        first = os.stat(path).st_mtime_ns
        time.sleep(0.02)  # the kernel keeps its attributes for 10 ms
        call()
        t.ok(t.wait_until(lambda: os.stat(path).st_mtime_ns > first), what + " changes its mtime")
    os.rmdir(path)


def times(node):
    """When a claim was made is its ctime; a file that flock holds alone was changed when it was locked."""
    path = make(node, "times")
    fd = t.acquire(path + "/x")
    other = t.flock_file(path + "/y", t.EXCLUSIVE)
    first = os.stat(path + "/x"), os.stat(path + "/y"), os.fstat(other)
    t.ok(t.wait_until(lambda: os.stat(path + "/x").st_mtime > first[0].st_mtime + 1),
         "a claim looks fresh")
    t.same(os.stat(path + "/x").st_ctime_ns, first[0].st_ctime_ns, "its ctime stands still")
    t.ok(abs(first[0].st_ctime - time.time()) < 3600, "at when it was made")
    again = os.stat(path + "/y"), os.fstat(other)
    t.same([(one.st_mtime_ns, one.st_ctime_ns) for one in again],
           [(first[1].st_mtime_ns, first[1].st_ctime_ns)] * 2,
           "what flock holds alone has one time, which stands still")
    t.same([os.fstat(one).st_nlink for one in (fd, other)], [1, 1], "both have a name")
    os.unlink(path + "/x")
    os.unlink(path + "/y")
    t.same([os.fstat(one).st_nlink for one in (fd, other)], [0, 1],
           "which unlink takes from the first alone, since the other is still locked")
    os.close(fd)
    os.close(other)
    os.rmdir(path)


def write(path, text):
    with open(path, "w") as file:
        file.write(text)


def within_mkdir(node):
    """Small files in a directory that is a claim, as `echo $$ >lock/pid` makes them."""
    path = make(node, "within")
    d = path + "/lock"
    os.mkdir(d)
    t.same(t.run(["sh", "-c", 'echo 12345 >"$1/pid"; echo 678 >"$1/pid"; echo 9 >>"$1/pid"', "sh", d]).returncode,
           0, "a shell writes, again, and appends")
    t.same(t.cat(d + "/pid"), "678\n9\n", "what it wrote")
    t.same((os.listdir(d), os.stat(d + "/pid").st_size), (["pid"], 6), "listed, with its size")
    t.fails("EEXIST", "O_EXCL", t.acquire, d + "/pid")
    fd = t.acquire(d + "/tmp")
    os.write(fd, b"whole")
    os.replace(d + "/tmp", d + "/pid")
    os.write(fd, b" still")
    os.close(fd)
    t.same((os.listdir(d), t.cat(d + "/pid")), (["pid"], "whole still"), "replaced at once")
    t.fails("EBUSY", "it does not leave", os.rename, d + "/pid", path + "/pid")
    for n in range(15):
        write(d + "/f%d" % n, "x")
    t.fails("EFBIG", "a content above 1 MiB", os.truncate, d + "/f1", (1 << 20) + 1)
    t.same(sorted(os.listdir(d)), sorted(["pid"] + ["f%d" % n for n in range(15)]), "all are listed")
    t.fails("ENOTEMPTY", "rmdir", os.rmdir, d)
    node.stop()
    node.start()
    t.same(t.cat(d + "/pid"), "whole still", "they survive a restart")
    t.same(t.run(["rm", "-r", d]).returncode, 0, "rm -r")
    t.same(os.listdir(path), [], "ends the claim")


class Container:
    """A shell that is the first process of a pid namespace, with /proc of its own."""

    def __init__(self):
        self.process = subprocess.Popen(["unshare", "-pf", "--kill-child", "--mount-proc", "sh"],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True,
                                        env=os.environ | {"LC_ALL": "C"})
        self.runs(":")  # it is there

    def runs(self, command):
        """Its exit status, and the last thing that it said."""
        self.process.stdin.write("(%s) 2>&1; echo; echo =$?\n" % command)
        self.process.stdin.flush()
        said = ""
        for line in self.process.stdout:
            if line.startswith("="):
                return said
            said = line.strip() or said

    def does(self, command):
        """Whether it succeeds."""
        return self.runs(command + " && echo did || echo did not") == "did"

    def first(self):
        """Its first process, as we see it."""
        with open("/proc/%d/task/%d/children" % ((self.process.pid,) * 2)) as file:
            return file.read().split()[0]

    def end(self):
        self.process.stdin.close()
        self.process.wait()


def in_containers(node):
    """Who looks by its number whether a process lives finds none of another container."""
    path = make(node, "contained")
    lock = path + "/lock"
    take = "dotlockfile -p -r 0 -l " + lock
    holder = subprocess.Popen(["sh", "-c", take + " && echo got && read x"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True)
    t.same(holder.stdout.readline(), "got\n", "dotlockfile -p: taken")
    written = t.cat(lock)
    one, two = Container(), Container()
    t.ok(not one.does(take), "in a container it finds the process dead, and does not get the lock")
    t.same(t.cat(lock), written, "which is as it was")
    t.ok(t.wait_until(lambda: os.listdir(path) == ["lock"]), "its temporary file goes with it")
    t.ok(t.wait_until(lambda: "was made in another pid namespace" in node.log()), "the log says why")
    busy = "Device or resource busy"
    for command, why in (("rm -f L", busy), ("mv L L2", busy), ("ln L L2", busy),
                         ("echo 1 >>L", "I/O error"), ("touch L", "not permitted")):
        t.ok(why in one.runs(command.replace("L", lock)), "%s: %s" % (command, why))
    t.same(t.cat(lock), written, "nothing has changed")
    holder.communicate("\n")
    t.ok(not one.does(take), "nor when that process has ended: who knows that there")
    t.same(t.run(["sh", "-c", take]).returncode, 0, "but here it is known")
    os.unlink(lock)

    t.ok(one.does("mkdir %s && echo 1 >%s/pid" % (lock, lock)), "a container takes it by mkdir")
    for command in ("rmdir L", "rm L/pid", "echo 2 >L/pid", "echo 2 >L/new"):
        t.ok(busy in two.runs(command.replace("L", lock)), "another one: " + command)
    t.fails("EBUSY", "and we ourselves", os.unlink, lock + "/pid")
    node.kill()
    node.start()
    for container in (one, two):
        container.end()
    two, three = Container(), Container()
    t.ok(three.does("rm -r " + lock),
         "when the container has ended, the next one may, over a restart, too")

    joined = ["nsenter", "-t", two.first(), "-p", "-m"]
    t.same(t.run(joined + ["sh", "-c", take + "; exit $?"]).returncode, 0, "who has entered a container takes it")
    t.ok(busy in three.runs("rm -f " + lock), "for that container")
    t.ok(two.does("dotlockfile -u " + lock), "whose own processes may remove it")
    # Numbers are small in containers: this one must not be somebody else's in the next.
    two.runs("for i in $(seq 50); do /bin/true; done")
    t.ok(two.does(take), "taken again")
    two.end()
    t.ok(three.does(take), "the container has ended: dotlockfile -p finds so, and takes it")
    t.fails("EBUSY", "out of reach", os.unlink, lock)
    t.same(t.run([t.BUILD + "/lockfs", "release", "--force", lock]).returncode, 0,
           "but not for lockfs release --force")
    three.end()
    t.same(t.run(["rm", "-rf", path]).returncode, 0, "all can be removed")


def daemon_in_container(_):
    """The next run of a container that has lockfsd in it begins with process 1, too."""
    node = t.Node()
    script = 'cd /; "$@" & i=0; until [ -d "$L" ] || [ $i = 300 ]; do sleep 0.1; i=$((i+1)); done; '
    for does, name in (("mkdir", "made in one run"), ("rmdir", "removed in the next one")):
        result = t.run(["unshare", "-pf", "--kill-child", "--mount-proc", "sh", "-c",
                        script + does + ' "$L/x"; said=$?; kill $!; wait $!; exit $said', "sh",
                        *node.argv()], env=os.environ | {"L": node.path("lockfiles")})
        t.same(result.returncode, 0, "lockfsd in a container: " + name)


def elsewhere(node):
    path = make(node, "elsewhere", "close")
    fd = t.acquire(path + "/x")
    t.fails("EOPNOTSUPP", "close: link", os.link, path + "/x", path + "/y")
    t.fails("EOPNOTSUPP", "symlink", os.symlink, "t", path + "/y")
    os.mkdir(path + "/y")
    t.same(t.cat(path + "/y/.limit"), "1\n", "mkdir makes a lock")
    os.close(fd)


def over_restart(node):
    path = make(node, "restart")
    os.symlink("target", path + "/s")
    os.mkdir(path + "/d")
    for how in (node.stop, node.kill):
        how()
        node.start()
        t.same((sorted(os.listdir(path)), os.readlink(path + "/s"), os.path.isdir(path + "/d")),
               (["d", "s"], "target", True), "both go on")
        t.fails("EEXIST", "held", os.symlink, "x", path + "/s")
        t.fails("EEXIST", "held", os.mkdir, path + "/d")
    os.unlink(path + "/s")
    os.rmdir(path + "/d")
    t.same(os.listdir(path), [], "and end")


def test():
    node = t.Node().start()
    for part in (ready_made, by_link, by_liblockfile, by_rename, open_directory, replaced, by_shell,
                 followed, by_symlink, by_mkdir, within_mkdir, in_containers,
                 daemon_in_container, renewed,
                 listed_and_changed, counted, times, elsewhere, over_restart):
        t.note(part.__name__)
        part(node)


t.main(test, old=62)
