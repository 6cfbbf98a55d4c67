#!/usr/bin/python3 -B
"""Tests permissions with agents of three users: modes, owners, the sticky bit, umask and fs.protected_regular."""

import os
import stat

import lockfs_test as t

NOBODY, DAEMON = 65534, 1
DENIED = ("EACCES", "EPERM")


def mode_of(path):
    return oct(stat.S_IMODE(os.stat(path).st_mode))


def modes(node, root, nobody, other):
    path = node.path("owned")
    root.mkdir(path, 0o755)
    t.fails("EACCES", "a user's O_EXCL in root's lock of mode 0755", nobody.acquire, path + "/x")
    t.fails("EACCES", "a user's flock in root's lock of mode 0755", nobody.flock_file, path + "/x", t.EXCLUSIVE)
    t.fails("EACCES", "a user's mkdir in root's lock of mode 0755", nobody.mkdir, path + "/d")
    result = t.run(["runuser", "-u", "nobody", "--", "flock", path + "/x", "true"])
    t.ok(result.returncode not in (0, None) and "denied" in result.stderr, "flock(1) reports that permission is denied")
    fd = root.acquire(path + "/x")
    t.same(int(nobody.cat(path + "/token")), root.token_of(fd), "a user can read `token` in a lock of mode 0755")
    t.same(nobody.cat(path + "/holders").count("\n"), 1, "a user can read `holders` in a lock of mode 0755")
    t.fails("EACCES", "a user's unlink in root's lock of mode 0755", nobody.unlink, path + "/x")
    root.close(fd)
    t.fails("EPERM", "a user's chmod of root's lock", nobody.chmod, path, 0o777)
    t.fails("EPERM", "a user's chown of root's lock", nobody.chown, path, NOBODY, NOBODY)

    root.chmod(path, 0o777)
    fd = nobody.acquire(path + "/x")
    t.same(os.stat(path + "/x").st_uid, NOBODY, "a user's claim in a lock of mode 0777 belongs to that user")
    t.same(t.rows(path + "/holders")[0].user in ("nobody", str(NOBODY)), True, "`holders` names the user of a claim")
    nobody.write(fd, b"pid\n")
    t.same(other.cat(path + "/x"), "pid\n", "a third user can read a claim of mode 0644")
    t.fails("EACCES", "a third user's open for writing of a claim of mode 0644", other.open, path + "/x", os.O_WRONLY)
    nobody.close(fd)

    root.chmod(path, 0o700)
    t.fails("EACCES", "a user's read of `token` in a lock of mode 0700", nobody.cat, path + "/token")
    t.fails("EACCES", "a user's listing of a lock of mode 0700", nobody.listdir, path)
    root.chown(path, NOBODY, NOBODY)
    t.same(os.stat(path).st_uid, NOBODY, "root can chown a lock")
    fd = nobody.acquire(path + "/x")
    t.same(os.stat(path + "/token").st_uid, NOBODY, "control files show the directory's owner")
    nobody.close(fd)
    nobody.chmod(path, 0o755)
    t.same(mode_of(path), "0o755", "the owner can chmod a lock")
    t.fails("EACCES", "a third user's O_EXCL in a user's lock of mode 0755", other.acquire, path + "/x")

    nobody.chmod(path, 0o733)
    fd = other.acquire(path + "/x")
    t.ok(other.token_of(fd) > 0, "others may claim in a lock of mode 0733")
    t.same([t.outcome(other.cat, path + "/" + name) for name in
            ("token", "last", "holders", "waiters", ".limit")] + [t.outcome(other.listdir, path)],
           ["EACCES"] * 6, "others can read nothing in a lock of mode 0733")
    t.fails("EACCES", "another user's write to `token` in a lock of mode 0733", other.put, path + "/token", "1")
    other.close(fd)
    nobody.chmod(path, 0o755)
    os.rmdir(path)


def shown(node, root, nobody, other):
    """An O_EXCL claim belongs to its creator, and any other file to the owner of its directory."""
    path = node.path("shown")
    root.mkdir(path)
    root.chmod(path, 0o777)
    root.chown(path, DAEMON, DAEMON)

    def look(agent, fd):
        numbers = [agent.fstat(fd)] + ([os.stat(path + "/x")] if os.path.exists(path + "/x") else [])
        return {(status.st_uid, status.st_gid, oct(status.st_mode)) for status in numbers}

    directory = {(DAEMON, DAEMON, "0o100666")}
    fd = nobody.open(path + "/x", os.O_CREAT | os.O_RDWR, 0o600)
    t.same(look(nobody, fd), directory, "a file without a claim has the directory's owner and mode 0666")
    nobody.flock(fd, t.EXCLUSIVE)
    t.same(look(nobody, fd), directory, "a file held by flock has the directory's owner and mode 0666")
    nobody.flock(fd, t.UNLOCK)
    nobody.lockf(fd, os.F_TLOCK, 0)
    t.same(look(nobody, fd), directory, "a file held by fcntl has the directory's owner and mode 0666")
    nobody.close(fd)
    fd = nobody.open(path + "/x", os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600)
    group = nobody.getgid()
    t.same(look(nobody, fd), {(NOBODY, group, "0o100600")}, "an O_EXCL claim has its creator's user and mode")
    nobody.close(fd)

    root.chmod(path, 0o755)
    fd = root.acquire(path + "/x")
    number = root.token_of(fd)
    t.same([t.outcome(nobody.put, path + "/token", str(n)) for n in (number, number + 1)],
           [len(str(number)), "ESTALE"], "`token` may be written by whoever may read it")
    t.same([t.outcome(root.put, path + "/" + name, "1") in ("EACCES", "EPERM")
            for name in ("last", "holders", "waiters")], [True] * 3, "last, holders and waiters are read-only")
    root.close(fd)
    os.rmdir(path)


def root_directory(node, nobody, other):
    t.same(mode_of(node.mount), "0o1777", "the root of the mount has mode 1777")
    nobody.mkdir(node.path("his"), 0o777)
    t.same((os.stat(node.path("his")).st_uid, mode_of(node.path("his"))), (NOBODY, "0o755"),
           "a user can make a lock in the root, under the umask")
    t.fails(DENIED, "rmdir of another user's lock in the root", other.rmdir, node.path("his"))
    nobody.rmdir(node.path("his"))
    private = t.Agent(uid=NOBODY, umask=0o077)
    private.mkdir(node.path("private"), 0o777)
    fd = private.acquire(node.path("private", "x"))
    t.same((mode_of(node.path("private")), mode_of(node.path("private", "x"))), ("0o700", "0o600"),
           "a umask of 077 applies to locks and claims")
    private.close(fd)
    private.rmdir(node.path("private"))


def sticky(node, root, nobody, other):
    path = node.path("sticky")
    root.mkdir(path, 0o777)
    root.chmod(path, 0o1777)
    for name, where in (("a sticky lock", path), ("an unlimited lock", node.unlimited())):
        fd = nobody.acquire(where + "/x")
        t.fails(DENIED, name + ": unlink of another user's claim", other.unlink, where + "/x")
        t.ok(nobody.token_of(fd) > 0, name + ": a claim outlasts another user's unlink")
        t.same(t.outcome(nobody.unlink, where + "/x"), None, name + ": the owner can unlink a claim")
        nobody.close(fd)
        fd = nobody.acquire(where + "/x")
        t.fails("EBUSY", name + ": root's unlink of a user's claim", root.unlink, where + "/x")
        nobody.close(fd)
    root.chmod(path, 0o777)
    fd = nobody.acquire(path + "/x")
    t.fails("EBUSY", "unlink of another user's claim without the sticky bit", other.unlink, path + "/x")
    t.ok(nobody.token_of(fd) > 0, "a claim outlasts another user's unlink without the sticky bit")
    nobody.close(fd)
    os.rmdir(path)


def protected(node, root, nobody, other):
    """The kernel refuses O_CREAT on another user's file in a sticky directory."""
    for value in (0, 1, 2):
        with t.setting("fs.protected_regular", value):
            fd = nobody.flock_file(node.unlimited("shared.lock"), t.EXCLUSIVE | t.NONBLOCK)
            t.fails("EAGAIN", "protected_regular %d: a second user's flock of a held file" % value,
                    other.flock_file, node.unlimited("shared.lock"), t.EXCLUSIVE | t.NONBLOCK)
            t.fails("EAGAIN", "protected_regular %d: root's flock of a user's held file" % value, root.flock_file,
                    node.unlimited("shared.lock"), t.EXCLUSIVE | t.NONBLOCK)
            plain = other.plain(node.unlimited("shared.lock"))
            nobody.close(fd)
            t.same(t.outcome(other.flock, plain, t.EXCLUSIVE | t.NONBLOCK), None,
                   "protected_regular %d: the second user gets the lock after the release" % value)
            fd = t.outcome(nobody.flock_file, node.unlimited("shared.lock"), t.SHARED | t.NONBLOCK)
            t.same(fd, "EAGAIN", "protected_regular %d: the first user is refused while the second holds" % value)
            other.close(plain)
            for user in ("nobody", "daemon", "root"):
                result = t.run(["runuser", "-u", user, "--", "flock", "-n",
                                node.unlimited("program.lock"), "true"])
                t.same(result.returncode, 0, "protected_regular %d: flock(1) succeeds for %s" % (value, user))
            for agent in (nobody, other, root):
                got = t.outcome(agent.acquire, node.unlimited("created.lock"))
                t.ok(isinstance(got, int), "protected_regular %d: O_EXCL succeeds for uid %d"
                     % (value, agent.getuid()))
                agent.close(got)


def test():
    node = t.Node().start().make_unlimited()
    root, nobody, other = t.Agent(), t.Agent(uid=NOBODY), t.Agent(uid=DAEMON)
    modes(node, root, nobody, other)
    shown(node, root, nobody, other)
    root_directory(node, nobody, other)
    sticky(node, root, nobody, other)
    protected(node, root, nobody, other)


t.main(test)
