#!/usr/bin/python3 -B
"""Tests directories for files on several nodes: those statements of lockfs(5) that like_disk.t does not cover."""

import ctypes
import fcntl
import os
import time

import cluster_test as c
import lockfs_test as t
import programs_test as p

ROUNDS = 60
AT_FDCWD, RENAME_NOREPLACE = -100, 1

LOCKFS = os.path.join(os.path.dirname(t.LOCKFSD), "lockfs")
TRY = fcntl.LOCK_EX | fcntl.LOCK_NB
CREATE = os.O_RDWR | os.O_CREAT


def _at(when, name, *args):
    time.sleep(max(0, when - time.time()))
    return t.outcome(t.AGENT_CALLS.get(name) or getattr(os, name), *args)


def _rename_noreplace(old, new):
    t.check_libc(ctypes.CDLL(None, use_errno=True).renameat2(AT_FDCWD, old.encode(), AT_FDCWD,
                                                             new.encode(), RENAME_NOREPLACE))


t.AGENT_CALLS.update(at=_at, rename_noreplace=_rename_noreplace)


def inside(node):
    agent = node.agent()
    agent.chdir(node.path("files"))
    return agent


def race(a, b, what, make, call, remove, errnos=("ENOENT",), rounds=ROUNDS):
    """Lets a and b make the same call at once. `make`, `call` and `remove` each hold a function name and arguments."""
    wrong = []
    for number in range(rounds):
        if make:
            a.begin(*make).finish()
        when = time.time() + 0.003
        a.begin("at", when + number % 10 * 0.0001, *call)
        b.begin("at", when, *call)
        answers = [a.finish(), b.finish()]
        if not any(set(answers) == {None, errno} for errno in errnos):
            wrong.append(answers)
        if remove:
            a.begin(*remove).finish()
    t.same(wrong, [], "%s: one succeeds, the other gets %s" % (what, " or ".join(errnos)))


def races(a, b):
    a.mkdir("done")
    file, directory = ("mknod", "job"), ("mkdir", "job")
    race(a, b, "rename of a file", file, ("rename", "job", "taken"), ("unlink", "taken"))
    race(a, b, "rename of a directory", directory, ("rename", "job", "taken"), ("rmdir", "taken"))
    race(a, b, "rename of a file into another directory", file, ("rename", "job", "done/job"),
         ("unlink", "done/job"))
    race(a, b, "rename of a directory into another one", directory, ("rename", "job", "done/job"),
         ("rmdir", "done/job"))
    race(a, b, "rename over a file", file, ("rename", "job", "taken"), None)
    a.unlink("taken")
    race(a, b, "RENAME_NOREPLACE", file, ("rename_noreplace", "job", "taken"), ("unlink", "taken"),
         ("ENOENT", "EEXIST"), 20)
    race(a, b, "unlink", file, ("unlink", "job"), None, rounds=20)
    race(a, b, "rmdir", directory, ("rmdir", "job"), None, rounds=20)
    a.mknod("job")
    race(a, b, "link", None, ("link", "job", "taken"), ("unlink", "taken"), ("EEXIST",), 20)


def one_file_two_names(a):
    a.link("job", "same")
    t.same((a.rename("job", "same"), a.stat("job").st_ino, a.stat("job").st_nlink),
           (None, a.stat("same").st_ino, 2), "a rename between two links of a file changes nothing")
    a.mkdir("here")
    a.chdir("here")
    a.rename("../here", "../there")
    a.stat("../there")
    t.same(os.path.basename(a.getcwd()), "there", "a working directory follows its rename")


def name_races():
    """Two nodes change one name in a file directory at the same instant. As on a disk, one succeeds."""
    cluster = c.Cluster(*p.TTL).start()
    a, b = inside(cluster.leader()), inside(cluster.followers()[0])
    races(a, b)
    one_file_two_names(b)


def sh(node, script):
    return p.run(node, 'cd "$D" && ' + script, D=node.path("files"), L=LOCKFS)


def _hammer(count):
    """Repeatedly uses a name that other nodes keep creating and removing. Returns the unexpected errnos."""
    errnos = set()
    for _ in range(count):
        fd = t.outcome(os.open, "hammered", CREATE | os.O_TRUNC, 0o666)
        answers = [fd] if isinstance(fd, str) else [
            t.outcome(os.write, fd, b"x"), t.outcome(t.flock, fd, fcntl.LOCK_EX),
            t.outcome(os.fstat, fd), t.outcome(os.close, fd)]
        by_name = [t.outcome(os.stat, "hammered"), t.outcome(os.unlink, "hammered")]
        answers += [answer for answer in by_name if answer != "ENOENT"]
        errnos |= {answer for answer in answers if isinstance(answer, str)}
    return errnos


t.AGENT_CALLS.update(hammer=_hammer)


def stays(one, two):
    t.same(one.cat("files", ".release"), "never\n", "a new cluster has a file directory")
    t.same(sh(one, "touch F; exec 9<F; flock -n 9 && flock -u 9").returncode, 0,
           "a file made by touch can be locked by flock")
    t.same(two.ls("files"), ["F"], "a file stays after its flock has ended")
    t.same(sh(one, "set -C; exec 9>G; flock -n G true").returncode, 0, "O_EXCL in a file directory acquires no lock")
    t.same(inside(two).getxattr("F", "user.lockfs.creator"), one.name.encode(),
           "user.lockfs.creator names the node that made a file")
    sh(one, "mkdir d && echo 1 >d/pid && echo 2 >d/new && mv d/new d/pid")
    t.same(two.cat("files", "d", "pid"), "2\n", "a pid file is replaced by rename")


def unlinked(one, two):
    a, b = inside(one), inside(two)
    fd_a, fd_b = a.open("gone", CREATE), b.open("gone", CREATE)
    a.unlink("gone")
    a.flock(fd_a, TRY)
    t.fails("EAGAIN", "an unlinked file is locked across nodes", b.flock, fd_b, TRY)
    t.same([row.file for row in two.rows("files", "holders")], ["#%d" % b.fstat(fd_b).st_ino],
           "holders shows an unlinked file by its inode")
    a.write(fd_a, b"still")
    t.same((b.read(fd_b, 9), b.fstat(fd_b).st_nlink), (b"still", 0),
           "another node reads what is written to an unlinked file")
    b.begin("flock", fd_b, fcntl.LOCK_EX)
    a.kill()
    t.same(t.outcome(b.finish), None, "a waiter gets the lock of an unlinked file")
    b.flock(fd_b, fcntl.LOCK_UN)


def hammering(cluster):
    agents = [inside(node).begin("hammer", 150) for node in cluster]
    t.same([agent.finish() for agent in agents], [set()] * 3, "races for a name cause no errors")


@t.without_fencing("a process writes after its lock was broken")
def control_files(one, two):
    a = inside(one)
    fd = a.open("d/pid", CREATE)
    a.flock(fd, TRY)
    t.same(two.cat("files", "token"), "%d d/pid\n" % a.token_of(fd),
           "`token` of a file directory names the path of each claim")
    t.same(a.getxattr("d/pid", "user.lockfs.node"), one.name.encode(), "attributes tell who holds")
    t.ok('"file":"d/pid"' in two.cat(".lockfs", "events"), "events name the path of a file")
    t.fails("EEXIST", "control files are reserved at the top", a.mkdir, "token")
    t.fails("EBUSY", "rename over a control file", a.rename, "F", "holders")
    t.same(sh(two, "$L run --try d/pid -- true").returncode, 75, "lockfs run --try exits with 75 for a held file")
    t.same(sh(two, "$L ls . >/dev/null && $L break d/pid").returncode, 0,
           "lockfs ls and lockfs break work in a file directory")
    t.fails("ESTALE", "writing after the loss", a.write, fd, b"late")
    t.fails("ESTALE", "ftruncate after the loss", a.ftruncate, fd, 0)
    t.same(sh(two, "$L run d/pid -- cat d/pid").stdout, "2\n", "the former holder's calls have left the file unchanged")
    a.kill()


def kinds(one):
    one.make_unlimited()
    a = inside(one)
    t.same(sh(one, "$L create --files ../more && touch ../more/x").returncode, 0,
           "lockfs create --files makes a file directory")
    t.same(sh(one, "$L create --files --limit 2 ../no").returncode, 64, "lockfs create --files refuses --limit")
    t.same(sh(one, "$L create lock || test -e lock").returncode, 1,
           "lockfs create makes no lock inside a file directory")
    for other in ("../more/y", "../y", "../%s/y" % t.UNLIMITED):
        t.fails("EBUSY", "rename to " + other, a.rename, "F", other)
        t.fails("EBUSY", "link to " + other, a.link, "F", other)
    t.fails("EINVAL", "changing .release of a file directory that has files", one.put, "close", "more", ".release")
    t.fails("EINVAL", "changing .limit of a file directory", one.put, "1", "more", ".limit")
    t.fails("EINVAL", "changing .release of the root", one.put, "close", ".release")
    t.fails("ENOTEMPTY", "rmdir of a file directory that has files", a.rmdir, "../more")
    t.same(sh(one, "! rm -r ../more && $L set ../more release=close && rmdir ../more").returncode, 0,
           "a file directory can be removed only after it has become a lock")
    t.same(sh(one, "! $L create --files --delay 9d ../no && ! test -e ../no").returncode, 0,
           "lockfs create --files leaves nothing if a setting is refused")
    t.fails("EPERM", "mkfifo in a file directory", a.mkfifo, "pipe")
    fd = a.open("d", os.O_RDONLY)
    t.fails("EAGAIN", "flock of a directory", a.flock, fd, t.EXCLUSIVE | fcntl.LOCK_NB)
    a.close(fd)


def limits(one, two):
    a, b = inside(one), inside(two)
    data = os.urandom(1 << 20)
    fd = a.open("large", CREATE)
    a.write(fd, data[:600000])
    t.fails("EFBIG", "a write that does not fit as a whole", a.write, fd, data[:600000])
    t.same(a.fstat(fd).st_size, 600000, "a write that does not fit changes nothing")
    t.same(a.write(fd, data[600000:]), len(data) - 600000, "a file has up to 1 MiB")
    t.fails("EFBIG", "a write beyond 1 MiB", a.write, fd, b"x")
    t.ok(b.read(b.open("large", os.O_RDONLY), 2 << 20) == data, "another node reads a file of 1 MiB")
    t.same(sh(one, "for i in $(seq 12); do cp large copy$i & done; wait;"
                   "for i in $(seq 12); do cmp large copy$i || exit; done; rm copy*").returncode, 0,
           "twelve files of 1 MiB are written at once")
    a.makedirs("x/" * 15)
    t.fails("ENAMETOOLONG", "mkdir at depth 17", a.mkdir, "x/" * 16)
    t.fails("ENAMETOOLONG", "a rename that would reach depth 17", a.rename, "x", "d/x")
    t.fails("ENAMETOOLONG", "mkdir of a name of 256 bytes", a.mkdir, "n" * 256)
    t.same(a.statvfs(".").f_files, 262144, "df shows the room for files")
    sh(one, "mkdir many && cd many && touch $(seq 200)")
    t.same(len(two.ls("files", "many")), 200, "another node lists a directory of 200 files")


def lock_times(one, two):
    root, user, other = one.agent(), one.agent(), two.agent()
    user.setuid(65534)
    root.mkdir(one.path("timed"))
    for ns in (0, 1234567890123456789, -5000000000):
        sh(one, "touch -d @%d.%09d ../timed" % divmod(ns, 10**9))
        t.ok(t.comes_true(lambda: other.stat(two.path("timed")).st_mtime_ns == ns),
             "a lock keeps the modification time %d ns, also on another node" % ns)
    root.chmod(one.path("timed"), 0o755)
    t.fails("EACCES", "touching a lock without the right to write", user.utime, one.path("timed"))
    root.chmod(one.path("timed"), 0o777)
    t.fails("EPERM", "choosing the time of another's lock", user.utime, one.path("timed"), (1, 1))
    user.utime(one.path("timed"))
    t.ok(root.stat(one.path("timed")).st_mtime > 1 << 30, "whoever may write to a lock may touch it")


def attributes(one, two):
    root, user = inside(one), inside(two)
    user.setuid(65534)
    fd = root.open("program", CREATE)
    for what, change, mode in (
            ("root's write keeps", lambda: root.write(fd, b"x"), 0o6777),
            ("a user's write clears", lambda: user.write(user.open("program", os.O_RDWR), b"x"), 0o777),
            ("O_TRUNC clears", lambda: user.open("program", os.O_RDWR | os.O_TRUNC), 0o777)):
        root.chmod("program", 0o6777)
        change()
        t.same(root.fstat(fd).st_mode & 0o7777, mode, what + " setuid and setgid")
    mine = user.open("given", CREATE)
    root.chown("given", 0, 0)
    t.fails("EPERM", "the former owner's fchmod, on another node", user.fchmod, mine, 0o666)
    root.chown("given", 65534, -1)
    t.same(t.outcome(user.chmod, "given", 0o600), None, "the new owner of a file may chmod it")
    root.chmod("program", 0o6777)
    user.truncate("program", 0)
    t.same(root.fstat(fd).st_mode & 0o7777, 0o777, "truncate(2) clears setuid and setgid")
    root.utime("program", (1 << 40, 1 << 40))
    t.ok(user.stat("program").st_mtime > 1 << 32, "a time far ahead stays in the future")


def moved_cwd(one, two):
    a, b = inside(one), inside(two)
    a.mkdir("here")
    a.chdir("here")
    b.rename("here", "d/there")
    a.mkdir("made")
    t.same(b.listdir("d/there"), ["made"], "mkdir works in a working directory that another node has moved")
    b.removedirs("d/there/made")
    t.fails("ENOENT", "mkdir in a working directory that another node has removed", a.mkdir, "again")


@t.without_fencing("a process writes after it has lost its lock")
def cut_off(cluster):
    victim, other = cluster.followers()
    a, b = inside(victim), inside(other)
    fd = a.open("held", CREATE)
    a.flock(fd, TRY)
    a.write(fd, b"mine")
    idle = a.open("held", CREATE)
    cluster.isolate(victim)
    b.flock_file("held", fcntl.LOCK_EX)
    t.same(b.cat("held"), "mine", "the lock of an unreachable node ends, and its file stays")
    t.fails("ESTALE", "a write by a holder whose node is cut off", a.write, fd, b"late")
    cluster.heal()
    cluster.wait_ready(victim)
    t.same(a.read(idle, 9), b"mine", "a descriptor without a lock works again")


def two_views():
    cluster = c.Cluster(*p.TTL).start()
    one, two = cluster.followers()[0], cluster.leader()
    stays(one, two)
    unlinked(one, two)
    control_files(one, two)
    hammering(cluster)
    kinds(one)
    limits(one, two)
    lock_times(one, two)
    attributes(one, two)
    moved_cwd(one, two)
    cut_off(cluster)


def test():
    t.separately(name_races, two_views)


t.main(test)
