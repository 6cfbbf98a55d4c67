#!/usr/bin/python3 -B
"""Tests that unusual system calls, and programs that know nothing about locks, do no harm.

They run on held locks and control files. Nothing may hang, and no claim may change.
"""

import fcntl
import mmap
import os
import subprocess

import lockfs_test as t

# Commands that only read, with their exit statuses. $M is the mount, $HOME is its parent, and $T is for copies.
READERS = (
    ('ls -laR "$M"', 0), ('stat "$M"/job/x "$M" "$M"/job', 0), ('df "$M"', 0), ('df -i "$M"', 0),
    ('du -a "$M"', 0), ('find "$M" -ls', 0), ('file=$(echo "$M"/*/*) && test -n "$file"', 0),
    ('compgen -f "$M"/job/', 0), ('getfattr -d "$M"/job/x', 0),
    ('rsync -a "$M"/ "$T"/rsync', 0), ('tar -cf "$T"/tar -C "$M" .', 0),
    ('cat "$M"/job/{x,token,last,holders,waiters,.limit}', 0),
    ('cp -r "$M" "$T"/cp', 0), ('grep -r . "$HOME"', 0), ('grep -r . "$M"', 0),
    # Backup commands that stay on one filesystem.
    ('tar --one-file-system -cf "$T"/tar-x -C "$HOME" .', 0),
    ('rsync -ax "$HOME"/ "$T"/rsync-x', 0), ('find "$HOME" -xdev -name x', 0), ('du -x "$HOME"', 0),
)

# Commands that try to change files. None has an effect, because it does not hold the file.
EDITS = (
    ('vim.tiny -es -c "normal ihello" -c "w!" -c "q!" "$M"/job/x; grep -x content "$M"/job/x', 0),
    ('vim.tiny -es -c "normal ihello" -c wq "$M"/unlimited/new', 1),
    ('vim.tiny -es -c "normal ihello" -c wq "$M"/free/new', 1),
    ('vim.tiny -es -c q "$M"/job/holders', 0),
    # Write in place, as nano does.
    ('echo hello 1<>"$M"/free/x', 1), ('touch "$M"/unlimited/new', 1),
    ('truncate -s 0 "$M"/free/x', 1),
    ('mv "$M"/job/x "$M"/job/y', 1), ('ln "$M"/job/x "$M"/unlimited/y', 1),
    ('ln -s x "$M"/unlimited/y', 1), ('rm -f "$M"/free/x', 0),
)


def reading(node):
    """Reads control files in small chunks, and with programs that rely on the file size."""
    os.mkdir(node.path("read"))
    node.make_unlimited()
    a = t.Agent()
    for i in range(300):
        a.acquire(node.unlimited("claim-%03d" % i))
    path, copy = node.unlimited("holders"), t.base() + "/copy"
    text = t.cat(path)
    files = [row.file for row in t.rows(path)]
    t.same(files, ["claim-%03d" % i for i in range(300)], "`holders` lists 300 holders in the order of their grants")
    for argv in (["dd", "if=" + path, "of=" + copy, "bs=7", "status=none"], ["cp", path, copy]):
        result = t.run(argv)
        with open(copy) as file:
            copied = [line.split()[6] for line in file]
        t.same((result.returncode, copied == files), (0, True), argv[0] + " copies all of a long `holders`")
    t.same(t.run(["wc", "-l", path]).stdout.split()[0], "300", "wc -l counts the lines of a long `holders`")
    t.same(t.run(["grep", "-c", "claim-", path]).stdout, "300\n", "grep -c counts the lines of a long `holders`")
    t.same(t.run(["head", "-n", "1", path]).stdout.split()[6], "claim-000",
           "head reads the first line of a long `holders`")
    t.same(t.run(["tail", "-n", "1", path]).stdout.split()[6], "claim-299",
           "tail reads the last line of a long `holders`")
    for tail in (["tail"], ["busybox", "tail"]):
        t.same(t.run([*tail, "-c", "3", node.unlimited(".limit")]).stdout, "ed\n",
               tail[0] + " -c reads the end of a short control file")
        t.ok(t.run([*tail, "-c", "100", node.path(".lockfs", "metrics")]).stdout,
             tail[0] + " -c reads the end of the metrics")
    fd = os.open(path, os.O_RDONLY)
    t.same(os.pread(fd, 10, 5), text.encode()[5:15], "pread reads the middle of `holders`")
    t.same(os.pread(fd, 10, 1 << 40), b"", "pread far behind the end of `holders` reads nothing")
    os.close(fd)
    a.kill()
    t.same(t.cat(path), "", "`holders` is empty after the process with 300 claims is killed")
    a = t.Agent()
    fd = a.open(node.path("read", "x"), os.O_CREAT | os.O_EXCL | os.O_RDWR)
    a.write(fd, b"0123456789" * 100)
    result = t.run(["tail", "-c", "3", node.path("read", "x")])
    t.same(result.stdout, "789", "tail -c reads the end of a claim")
    t.same(t.run(["cp", node.path("read", "x"), copy]).returncode, 0, "cp of a claim succeeds")
    with open(copy) as file:
        t.same(file.read(), "0123456789" * 100, "cp copies the content of a claim")
    a.pwrite(fd, b"abc", 0)
    t.same(t.cat(node.path("read", "x"))[:4], "abc3", "no reader sees an old page")
    a.kill()


def calls(node):
    """Each odd call gets an answer, perhaps an error, and never a grant."""
    os.mkdir(node.path("odd"))
    path = node.path("odd", "x")
    a = t.Agent()
    fd = a.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR)
    a.write(fd, b"content")
    reader = os.open(path, os.O_RDONLY)
    directory = os.open(node.path("odd"), os.O_RDONLY | os.O_DIRECTORY)
    empty = t.base() + "/empty"
    with open(empty, "w"):
        pass
    source = os.open(empty, os.O_RDONLY)
    tries = {
        "getxattr": lambda: os.getxattr(path, "user.nothing"),
        "getxattr of a lock": lambda: os.getxattr(node.path("odd"), "security.selinux"),
        "setxattr": lambda: os.setxattr(path, "user.nothing", b"x"),
        "listxattr": lambda: os.listxattr(path),
        "fallocate": lambda: os.posix_fallocate(reader, 0, 10),
        "lseek SEEK_DATA": lambda: os.lseek(reader, 0, os.SEEK_DATA),
        "sendfile": lambda: os.sendfile(1, reader, 0, 0),
        "copy_file_range": lambda: os.copy_file_range(source, reader, 10),
        "mmap": lambda: mmap.mmap(reader, 7, prot=mmap.PROT_READ).close(),
        "O_DIRECT": lambda: os.close(os.open(path, os.O_RDONLY | os.O_DIRECT)),
        "O_PATH": lambda: os.close(os.open(path, os.O_PATH)),
        "O_TMPFILE": lambda: os.close(os.open(node.path("odd"), os.O_TMPFILE | os.O_RDWR)),
        "fsync of a lock": lambda: os.fsync(directory),
        "readlink": lambda: os.readlink(path),
        "access": lambda: os.access(path, os.W_OK),
        "utimes of a lock": lambda: os.utime(node.path("odd")),
        "truncate of a control file": lambda: os.truncate(node.path("odd", "token"), 0),
        "truncate of `holders`": lambda: os.truncate(node.path("odd", "holders"), 5),
        "chmod of a control file": lambda: os.chmod(node.path("odd", "token"), 0o777),
        "chown of a control file": lambda: os.chown(node.path("odd", "token"), 1, 1),
        "rename of a control file": lambda: os.rename(node.path("odd", "token"),
                                                      node.path("odd", "y")),
        "rename over a control file": lambda: os.rename(path, node.path("odd", "token")),
        "link of a control file": lambda: os.link(node.path("odd", "token"), node.path("odd", "y")),
        "flock of a control file": lambda: os.close(
            t.flock_file(node.path("odd", "token"), t.EXCLUSIVE | t.NONBLOCK)),
        "write of a setting": lambda: t.put(node.path("odd", ".limit"), "nonsense\n"),
        "rmdir of .lockfs": lambda: os.rmdir(node.path(".lockfs")),
        "create in .lockfs": lambda: os.close(t.acquire(node.path(".lockfs", "x"))),
        "mkdir in .lockfs": lambda: os.mkdir(node.path(".lockfs", "x")),
        "unlink in .lockfs": lambda: os.unlink(node.path(".lockfs", "status")),
        "lease": lambda: fcntl.fcntl(reader, fcntl.F_SETLEASE, fcntl.F_RDLCK),
        "dnotify": lambda: fcntl.fcntl(directory, fcntl.F_NOTIFY, 0),
        "chroot to it": lambda: subprocess.run(["chroot", node.path("odd"), "/x"],
                                               stderr=subprocess.DEVNULL, check=False),
        "run a claim": lambda: os.execv(path, [path]),
        "mount on a lock": lambda: subprocess.run(
            ["unshare", "-m", "mount", "-t", "tmpfs", "none", node.path("odd")], check=True),
    }
    answers = {name: t.outcome(call) for name, call in tries.items()}
    for name, answer in answers.items():
        t.note("%s: %s" % (name, answer))
    refused = ("setxattr", "O_TMPFILE", "rename of a control file", "rename over a control file",
               "link of a control file", "rmdir of .lockfs", "flock of a control file",
               "create in .lockfs", "mkdir in .lockfs", "write of a setting", "readlink",
               "run a claim")
    t.same([name for name in refused if not isinstance(answers[name], str)], [],
           "calls that make no sense in a lock are refused")
    t.same(t.cat(path), "content", "odd calls leave the content of a claim unchanged")
    t.same(t.pids(node.path("odd", "holders")), [a.pid], "a claim outlasts the odd calls")
    a.close(fd)
    for other in (reader, directory, source):
        os.close(other)
    t.same(t.cat(node.path("odd", "holders")), "", "a claim can be released after the odd calls")
    os.rmdir(node.path("odd"))
    t.ok(node.is_up(), "the daemon survives the odd calls")
    a.kill()


def strange_paths():
    """Mount points with strange names, and relative ones."""
    for name in ("with blank", "new\nline", "\u00fcml\u00e4ut", 'quote"and\\backslash'):
        node = t.Node(mount="%s/%s.mnt" % (t.base(), name)).start()
        os.close(t.acquire(node.make_unlimited().unlimited("x")))
        node.kill()
        node.start()
        node.stop()
        node.start()
        t.same(len(t.mounts(node.mount)), 2, "guards do not stack on the mount point %r" % name)
    node = t.Node()
    os.symlink(node.mount, t.base() + "/link")
    real, node.argv = node.argv, lambda *options: [
        t.LOCKFSD, "-f", "--data", "relative.data", "link"]
    os.chdir(t.base())
    node.start()
    t.ok(node.is_up(), "the mount point may be a relative path through a symbolic link")
    t.ok(os.path.isdir(t.base() + "/relative.data"), "the data directory may be a relative path")
    node.argv = real


def rare_calls():
    """Unusual calls neither hang nor crash the daemon."""
    node = t.Node().start()
    reading(node)
    calls(node)
    strange_paths()


def read_only_tools():
    """Programs such as ls, tar and rsync work on the mount, without breaking or acquiring any lock."""
    home, copies = t.base() + "/home", t.base() + "/copies"
    os.mkdir(home)
    os.mkdir(copies)
    node = t.Node(mount=home + "/locks").start().make_unlimited()
    holder, waiter = t.Agent(), t.Agent()
    for name in ("job", "nightly", "free", "job/inner"):
        os.mkdir(node.path(name))
    fd = holder.acquire(node.path("job", "x"))
    holder.write(fd, b"content\n")
    holder.flock_file(node.path("nightly", "x"), t.EXCLUSIVE)
    holder.flock_file(node.path("script.lock"), t.SHARED)
    holder.mkdir(node.path("files", "directory.lock"))
    holder.symlink("me@host.1", node.path("link.lock"))
    waiter.begin("flock_file", node.path("nightly", "x"), t.EXCLUSIVE)
    t.wait_until(lambda: t.rows(node.path("nightly", "waiters")))

    def held():
        return [(names, row.token, row.file)
                for names in (("job", "holders"), ("nightly", "holders"), ("nightly", "waiters"),
                              ("free", "holders"), ("files", "holders"), (t.UNLIMITED, "holders"),
                              ("holders",))
                for row in t.rows(node.path(*names))]

    def run(scripts):
        for script, code in scripts:
            result = t.shell(script, M=node.mount, T=copies, HOME=home)
            if not t.same((result.returncode, held()), (code, before),
                          "%s: ends with %d, and changes no claim" % (script, code)):
                t.note(result.stdout[-500:] + result.stderr[-500:])

    before = held()
    number = t.status(node)["token"]
    run(READERS)
    t.same(t.status(node)["token"], number, "no reading program has acquired a lock, even for a moment")
    with open(copies + "/cp/job/x") as file:
        t.same(file.read(), "content\n", "a copy has what the holder wrote")
    t.same(os.listdir(copies + "/rsync-x/locks"), [], "rsync -x copies no lock")
    run(EDITS)
    for agent in (holder, waiter):
        agent.kill()


def test():
    t.separately(rare_calls, read_only_tools)


t.main(test)
