#!/usr/bin/python3 -B
"""In an outage every holder is paused, whatever its users are, and one that keeps or releases its lock comes to no harm."""

import fcntl
import os
import shutil

import cluster_test as c
import lockfs_test as t

USER, OTHER_USER = 1, 2
LOCKFS = os.path.join(os.path.dirname(t.LOCKFSD), "lockfs")

CHECKER = """
import fcntl, os, sys, time
path, how, progress = sys.argv[1:]
fd = os.open(path, os.O_RDWR | os.O_CREAT | (os.O_EXCL if how in ("excl", "pid") else 0))
if how == "pid":
    os.write(fd, b"%d\\n" % os.getpid())
if how != "excl":
    (fcntl.lockf if how == "fcntl" else fcntl.flock)(fd, fcntl.LOCK_EX)
first = os.fstat(fd)
with open(progress, "ab", 0) as steps:
    while all((now.st_ino, now.st_ctime_ns, now.st_nlink) == (first.st_ino, first.st_ctime_ns, 1)
              for now in (os.fstat(fd), os.stat(path))):
        steps.write(b".")
        time.sleep(0.05)
"""
CHECKED = [("in-root", "flock"), ("files/a/b/write.lock", "fcntl"), ("files/server.pid", "pid"), ("flocked/f", "flock"),
           ("created/f", "excl"), ("files/relative/x", "flock"), ("absolute", "flock")]


def start_cluster():
    """The short timeout leaves the holders much time between the first failed request and their pause."""
    cluster = c.Cluster("--ttl", "15", always=("--op-timeout", "2")).start()
    return cluster, cluster.followers()[0], cluster.leader()


def steps(number):
    path = "%s/%d.steps" % (t.base(), number)
    return os.path.getsize(path) if os.path.exists(path) else 0


def test_checks():
    cluster, node, other = start_cluster()
    bystander, reference = node.agent(), node.agent()
    for directory in ("files/a", "files/a/b", "files/unrelated", "flocked", "created"):
        bystander.mkdir(node.path(directory))
    bystander.symlink("a/b", node.path("files/relative"))
    bystander.close(bystander.plain(node.path("files/a/linked")))
    bystander.symlink(node.path("files/a/linked"), node.path("absolute"))
    reference.flock_file(node.path("reference"), fcntl.LOCK_EX)
    checkers = [c.Process(node.init, ["setsid", "python3", "-c", CHECKER, node.path(path), how, "%s/%d.steps" % (t.base(), i)],
                          "%s/%d.log" % (t.base(), i), {}) for i, (path, how) in enumerate(CHECKED)]
    t.wait_until(lambda: all(steps(i) for i in range(len(CHECKED))))
    standby = other.agent()
    standby.begin("flock_file", other.path("files/server.pid"), fcntl.LOCK_EX)
    t.wait_until(lambda: "server.pid" in node.cat("files", "waiters"))
    fd = bystander.plain(node.path("files/a/b/write.lock"))

    cluster.cut(*cluster.others(node))
    cluster.isolate_from_reads(node)
    t.fails("ETIMEDOUT", "a directory that leads to no lock cannot be examined", bystander.stat, node.path("files/unrelated"))
    t.fails("ETIMEDOUT", "a locked file cannot be read without a quorum", bystander.read, fd, 1)
    t.wait_until(reference.is_paused)
    t.ok(t.comes_true(lambda: t.outcome(bystander.fstat, fd) == "ETIMEDOUT"),
         "a locked file cannot be examined after the end of its lease")
    before = [steps(i) for i in range(len(CHECKED))]
    cluster.heal()
    for i, (path, how) in enumerate(CHECKED):
        t.comes_true(lambda: steps(i) > before[i] + 2 or checkers[i].poll() is not None, 60)
        t.same((checkers[i].poll(), t.cat("%s/%d.log" % (t.base(), i))), (None, ""),
               "a server that checks %s (%s) survives the loss of the quorum" % (path, how))
        checkers[i].kill()


def lock_bytes(agent, fd, command, start, length):
    agent.lseek(fd, start, os.SEEK_SET)
    return t.outcome(agent.lockf, fd, command, length)


def pid_file(node, name):
    agent = node.agent()
    fd = agent.acquire(node.path("files", name))
    agent.write(fd, b"%d\n" % agent.pid)
    agent.close(fd)
    return agent


def test_releases():
    cluster, node, other = start_cluster()
    several, piecewise, partly, contender = (node.agent() for _ in range(4))
    flocked = [several.flock_file(node.path("lock%d" % i), fcntl.LOCK_EX) for i in range(3)]
    pieces, parts = piecewise.plain(node.path("files/pieces")), partly.plain(node.path("files/parts"))
    lock_bytes(piecewise, pieces, os.F_LOCK, 0, 50)
    lock_bytes(partly, parts, os.F_LOCK, 0, 50)
    toucher, reference, empty = pid_file(node, "touched.lock"), pid_file(node, "reference.lock"), node.agent()
    rewritten = toucher.plain(node.path("files/touched.lock"))
    empty.close(empty.acquire(node.path("files/empty.lock")))

    cluster.isolate_from_reads(node)
    t.same([t.outcome(several.flock, fd, fcntl.LOCK_UN) for fd in flocked], [None] * 3, "three flocks are unlocked")
    t.same([lock_bytes(piecewise, pieces, os.F_ULOCK, start, 10) for start in (10, 30, 0, 40, 20)], [None] * 5,
           "an fcntl lock is unlocked in five pieces")
    t.same([lock_bytes(partly, parts, os.F_ULOCK, start, 20) for start in (0, 10, 31)], [None] * 3,
           "all but one byte of an fcntl lock are unlocked")
    touched = node.path("files/touched.lock")
    t.fails("ETIMEDOUT", "a touch of a lockfile fails like any other change", toucher.utime, touched)
    t.fails("ETIMEDOUT", "a second write of the PID fails like any other change",
            toucher.pwrite, rewritten, b"%d\n" % toucher.pid, 0)
    t.fails("ETIMEDOUT", "a rename of a lockfile fails like any other change", toucher.rename, touched, touched + ".old")
    t.fails("ETIMEDOUT", "a contender's truncation of a new lockfile fails like any other change",
            contender.open, node.path("files/empty.lock"), os.O_WRONLY | os.O_TRUNC)
    t.ok(not partly.is_paused(), "none of these calls has waited until the pause")
    t.same([t.outcome(toucher.unlink, touched), t.outcome(empty.unlink, node.path("files/empty.lock"))], [None] * 2,
           "the holders remove those lockfiles")

    successor = other.agent()
    t.eventually(successor.flock_file, other.path("lock0"), fcntl.LOCK_EX | fcntl.LOCK_NB, timeout_s=60)
    taken = [successor.plain(other.path("files", name)) for name in ("pieces", "parts")]
    for fd in taken:
        lock_bytes(successor, fd, os.F_LOCK, 0, 50)
    t.ok(partly.is_paused(), "a holder of one remaining byte is paused")
    t.wait_until(reference.is_paused, 60)
    t.same([agent.is_paused() for agent in (several, piecewise, toucher)], [False] * 3, "no holder that has released is paused")
    cluster.heal()
    cluster.wait_ready(node)
    t.ok(partly.is_killed(), "the holder of the remaining byte is killed")
    successor.close(taken[0])
    t.same(t.outcome(several.flock, flocked[1], fcntl.LOCK_EX), None, "a descriptor that was unlocked in a cut takes a flock again")
    t.same(lock_bytes(piecewise, pieces, os.F_LOCK, 0, 50), None, "a descriptor that was unlocked in pieces takes a lock again")


def as_users(node, real, effective):
    agent = node.agent()
    agent.setresuid(real, effective, 0)
    return agent


def child_of(agent, uid):
    """Returns a child that has only this user."""
    child = agent.child()
    child.seteuid(0)
    child.setresuid(uid, uid, uid)
    return child


def take(agent, path, how):
    if how == "excl":
        return agent.acquire(path)
    fd = agent.plain(path)
    if how == "pid":
        agent.write(fd, b"%d\n" % agent.pid)
        return agent.close(fd)
    return agent.flock(fd, fcntl.LOCK_EX) if how == "flock" else agent.lockf(fd, os.F_LOCK, 0)


def lockfs(node, *words, uid=0):
    return node.shared_agent().shell("setpriv --reuid %d --regid %d --clear-groups %s %s" %
                                     (uid, uid, t.for_all_users(LOCKFS), " ".join(words)))


def is_paused(node, process):
    return "(tracing stop)" in node.shared_agent().shell("cat /proc/%s/status" % process).stdout


def test_users():
    cluster, node, other = start_cluster()
    root = node.agent()
    for name in ("owned", "owned-flock", "owned-excl"):
        lockfs(node, "create", "--files" * (name == "owned"), node.path(name))
        root.chmod(node.path(name), 0o777)
        root.chown(node.path(name), USER, USER)
    ways = [("owned-flock/f", "flock"), ("owned-excl/f", "excl"), ("owned/f", "fcntl"), ("owned/job.pid", "pid")]

    def take_all(real, effective):
        holders = [as_users(node, real, effective) for _ in ways]
        for holder, (path, how) in zip(holders, ways):
            take(holder, node.path(path), how)
        return holders

    def break_all(uid):
        return [lockfs(other, "break", other.path(name), uid=uid).returncode
                for name in ("owned-flock", "owned-excl", "owned/f", "owned/job.pid")]

    for real, effective in ((0, USER), (OTHER_USER, OTHER_USER)):
        holders = take_all(real, effective)
        who = "real user %d and effective user %d" % (real, effective)
        t.same((break_all(USER), [holder.is_dead() for holder in holders]), ([77] * 4, [False] * 4),
               "the owner of a lock may not break a holder with the " + who)
        t.same((break_all(0), [holder.is_killed() for holder in holders]), ([0] * 4, [True] * 4),
               "root's break kills a holder with the " + who)
        t.outcome(root.unlink, node.path("owned/f"))
    holders = take_all(USER, OTHER_USER)
    children = [child_of(holder, OTHER_USER) for holder in holders]
    t.same((break_all(USER), [holder.is_killed() for holder in holders]), ([0] * 4, [True] * 4),
           "the owner of a lock breaks a holder with that real user")
    t.same([child.is_dead() for child in children], [False] * 4, "an ordinary user's break kills no process of another user")
    for agent in holders + children:
        agent.kill()
    t.outcome(root.unlink, node.path("owned/f"))

    holders = take_all(0, USER)
    children = [child_of(holder, 0) for holder in holders]
    mixed, changed = as_users(node, USER, OTHER_USER), as_users(node, USER, USER)
    take(mixed, node.path("mixed"), "flock")
    family = [child_of(mixed, uid) for uid in (USER, OTHER_USER, 0)]
    take(changed, node.path("changed"), "flock")
    changed.setresuid(0, 0, 0)
    # The real daemon waits for its configuration.
    os.mkfifo(t.base() + "/config")
    script = '"$0" --config "$1" & echo $$ $! >"$1.pids"; exec "$2" 600'
    c.Process(node.init, ["setsid", "flock", "-F", node.path("named"), "sh", "-c", script, t.LOCKFSD, t.base() + "/config",
                          shutil.copy("/bin/sleep", t.base() + "/lockfsd")], t.base() + "/impostor.log", {})
    impostor, daemon = t.wait_until(lambda: os.path.exists(t.base() + "/config.pids") and t.cat(t.base() + "/config.pids").split())
    t.ok(t.comes_true(lambda: "would stop lockfsd (%s); it spares lockfsd (%s)" % (impostor, daemon) in
                      lockfs(node, "status", node.path("named")).stdout),
         "`lockfs status` tells the daemon from a program that is only named like it")

    cluster.isolate(node)
    t.ok(t.comes_true(lambda: all(agent.is_paused() for agent in holders + children), 60),
         "holders that had lowered their effective user are paused, with their children")
    t.ok(changed.is_paused(), "a holder that has become another user is paused")
    t.same([agent.is_paused() for agent in [mixed] + family], [True, True, True, False],
           "a descendant is paused if the holder's real or effective user may signal it")
    t.same([is_paused(node, pid) for pid in (impostor, daemon)], [True, False],
           "a program that is only named like the daemon is paused, and the daemon is not")
    for agent in holders + [mixed]:  # A paused parent could not wait for its children.
        agent.kill()


t.main(lambda: t.separately(test_checks, test_releases, test_users), limit_s=300)
