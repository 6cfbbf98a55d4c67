#!/usr/bin/python3 -B
"""Tests what a process can still do after it has lost or closed a lock. Fencing is off, so that the process survives
when another node breaks its lock."""

import fcntl
import os
import sqlite3

import cluster_test as c
import lockfs_test as t
import programs_test as p

TRY = t.EXCLUSIVE | t.NONBLOCK
PLACES = (("the root", "."), ("an unlimited lock", t.UNLIMITED), ("files", "files"))


def _lock_byte(fd, byte, how=TRY):
    fcntl.lockf(fd, how, 1, byte)


def _with_library(name, path):
    """Breaks a lock that the library holds in a `with` block. Returns whether the next block acquires it again."""
    lock = __import__(name).FileLock(path) if name == "filelock" else __import__(name).Lock(path)
    with lock:
        t.force(path)
    with lock:
        return t.run(["flock", "-n", path, "true"]).returncode == 1


_connections = {}


def _sql(path, *statements):
    """Returns the rows of the last statement. An error closes the connection, and returns None."""
    if path not in _connections:
        _connections[path] = sqlite3.connect(path, isolation_level=None, timeout=30 * t.SLOW)
    try:
        return [_connections[path].execute(statement).fetchall() for statement in statements][-1]
    except sqlite3.Error:
        _connections.pop(path).close()
        return None


t.AGENT_CALLS.update(lock_byte=_lock_byte, with_library=_with_library, sql=_sql)
WAYS = (("flock", lambda agent, fd, how: agent.flock(fd, how)),
        ("fcntl", lambda agent, fd, how: agent.lock_byte(fd, 0, how)))


def inside(node, place):
    agent = node.agent()
    agent.chdir(node.path(place))
    return agent


def succeeds(name, call, *args):
    t.same(t.outcome(call, *args), None, name)


def unlocks(one, two):
    for where, place in PLACES:
        a, b = inside(one, place), inside(two, place)
        for way, lock in WAYS:
            fd = a.plain(way)
            lock(a, fd, TRY)
            b.force(way)
            succeeds("%s, %s: unlocking a lost lock succeeds" % (where, way), lock, a, fd, t.UNLOCK)
            t.fails("ESTALE", "%s, %s: locking a lost lock again" % (where, way), lock, a, fd, TRY)
            a.close(fd)
            fd = a.acquire("unlinked")
            lock(a, fd, TRY)
            a.unlink("unlinked")
            succeeds("%s, %s: unlocking an unlinked file succeeds" % (where, way),
                     lock, a, fd, t.UNLOCK)
            a.close(fd)
    a = inside(one, ".")
    a.mkdir("removed")
    fd = a.plain("removed/file")
    a.rmdir("removed")
    succeeds("unlocking in a lock that was removed succeeds", a.flock, fd, t.UNLOCK)


def libraries(one):
    for name in ("filelock", "portalocker"):
        t.same(t.outcome(inside(one, "files").with_library, name, name), True,
               "%s locks again after a loss" % name)


def locks_anew(one, two):
    for where, place in PLACES:
        a, b = inside(one, place), inside(two, place)
        for way, lock in WAYS:
            label, name = "%s, %s: " % (where, way), "anew-" + way
            lost = a.plain(name)
            lock(a, lost, TRY)
            b.force(name)
            lock(a, lost, t.UNLOCK)
            anew, child = a.plain(name), a.child()
            t.fails("ESTALE", label + "after a loss, locking another byte by a new descriptor", a.lock_byte, anew, 1)
            t.fails("ESTALE", label + "after a loss, flock of a new descriptor", a.flock, anew, TRY)
            t.fails("ESTALE", label + "after a loss, a child's lock of another byte",
                    child.lock_byte, child.plain(name), 1)
            child.kill()
            other = inside(one, place)
            succeeds(label + "after a loss, another process of that node can lock the file",
                     lock, other, other.plain(name), TRY)
            other.kill()
            succeeds(label + "after a loss, the process can lock another file", lock, a, a.plain(name + "-other"), TRY)
            a.close(lost)
            succeeds(label + "the process can lock again after it has closed the lost descriptor",
                     lock, a, anew, t.EXCLUSIVE)


def second_descriptor(one, two):
    for where, place in PLACES:
        a = inside(one, place)
        first, second = a.plain("second"), a.plain("second")
        a.lock_byte(first, 0)
        a.lock_byte(second, 0)
        label = where + ": a second descriptor that has locked the same byte "
        t.same(t.outcome(a.token_of, second), a.token_of(first), label + "has the token")
        t.same(t.outcome(a.write, second, b"x"), 1, label + "writes")
        inside(two, place).force("second")
        t.fails("ESTALE", label + "has no token after the loss", a.token_of, second)
        t.fails("ESTALE", label + "does not write after the loss", a.write, second, b"x")
        t.fails("ESTALE", label + "does not truncate after the loss", a.ftruncate, second, 0)
        t.ok(a.poll_loss(second, 0), label + "shows the loss to poll")


def changes(one, two):
    a, b = inside(one, "files"), inside(two, "files")
    lost = a.plain("lease")
    a.mknod("spare")
    a.lock_byte(lost, 0)
    b.force("lease")
    for whose in ("the file that it had locked", "a new file of that name"):
        held = b.plain("lease")
        b.lock_byte(held, 0)
        b.write(held, b"next")
        child = a.child()
        for who, agent in (("a process that has lost its lock", a), ("its child", child)):
            label = "%s, %s: " % (who, whose)
            t.fails("ESTALE", label + "unlink", agent.unlink, "lease")
            t.fails("ESTALE", label + "rename", agent.rename, "lease", "moved")
            t.fails("ESTALE", label + "rename over the file", agent.rename, "spare", "lease")
            t.fails("ESTALE", label + "O_TRUNC", agent.open, "lease", t.PLAIN | os.O_TRUNC)
            t.fails("ESTALE", label + "truncate", agent.truncate, "lease", 0)
            t.fails("ESTALE", label + "chmod", agent.chmod, "lease", 0)
            t.fails("ESTALE", label + "write", agent.put, "lease", "late", os.O_WRONLY)
            t.same(t.outcome(agent.cat, "lease"), "next", label + "reading shows the holder's text")
        child.kill()
        succeeds("the holder removes " + whose, b.unlink, "lease")
    b.mknod("lease")
    a.close(lost)
    succeeds("unlink works again after the close", a.unlink, "lease")


def script(one):
    result = p.run(one, 'cd "$D"; exec 9>>s; flock 9; $L break s; rm s; echo $?; flock -n s true; '
                   '[ $? -gt 1 ]; echo $?; exec 9>&-; rm s; echo $?',
                   D=one.path("files"), L=os.path.join(os.path.dirname(t.LOCKFSD), "lockfs"))
    t.same(result.stdout.split()[-3:], ["1", "0", "0"],
           "a script's rm and flock fail after a loss, until it closes the descriptor")
    result = p.run(one, 'cd "$D"; mkdir job; for f in files/t job/t; do exec 9>>$f; flock 9; $L break $f >&2; '
                   'flock 9 || echo flock; (echo late >$f) || echo write; done; cat job/token 2>&1',
                   D=one.path(), L=os.path.join(os.path.dirname(t.LOCKFSD), "lockfs"))
    t.same((result.stdout.split()[:4], "Stale file handle" in result.stdout), (["flock", "write"] * 2, True),
           "after a loss, a script's children can neither lock nor write the file, nor read `token`")


def after_close(one, two):
    for place, name in (".", "late"), ("files", "sub/late"):
        parent, b = inside(one, place), inside(two, place)
        if "/" in name:
            parent.mkdir("sub")
        lost = parent.plain(name)
        parent.flock(lost, TRY)
        a = parent.child()
        parent.kill()
        b.force(name)
        b.unlink(name)
        held = b.plain(name)
        b.flock(held, t.EXCLUSIVE)
        a.close(lost)
        label = "%s: a process that has inherited, lost and closed a lock: " % name
        t.fails("EAGAIN", label + "a try at the next holder's new file", a.flock, a.plain(name), TRY)
        succeeds(label + "unlink works as for any other process", a.unlink, name)


def inherited_lock(one, two):
    """A program locks a file and goes to the background, as daemons do with their pidfile."""
    parent, b, bystander = inside(one, "files"), inside(two, "files"), inside(one, "files")
    lost = parent.plain("pidfile")
    parent.flock(lost, TRY)
    daemon = parent.child()
    b.force("pidfile")
    succeeds("another process renames a file while its former holder is alive", bystander.rename, "pidfile", "moved")
    bystander.rename("moved", "pidfile")
    parent.kill()
    b.flock(b.plain("pidfile"), TRY)
    label = "a process that has lost a lock which it inherited from a parent that has ended: "
    t.fails("ESTALE", label + "rename", daemon.rename, "pidfile", "moved")
    t.fails("ESTALE", label + "unlink", daemon.unlink, "pidfile")
    b.kill()
    bystander.flock(bystander.plain("pidfile"), t.EXCLUSIVE)
    succeeds("a new holder on the same node removes the file", bystander.unlink, "pidfile")
    bystander.mknod("pidfile")
    daemon.close(lost)
    succeeds(label + "unlink works again after the close", daemon.unlink, "pidfile")


def journal(one, two):
    """SQLite opens and removes its journal by name, under the lock of the database."""
    a, b, here, there = one.agent(), two.agent(), one.path("files", "lost.db"), two.path("files", "lost.db")
    label = "SQLite after a loss: "
    a.sql(here, "CREATE TABLE t (v)", "INSERT INTO t VALUES (0)", "BEGIN IMMEDIATE", "SELECT v FROM t")
    b.force(there)
    b.sql(there, "BEGIN IMMEDIATE", "UPDATE t SET v = v + 10")
    checksum = "cksum %s-journal" % there
    before = b.shell(checksum).stdout
    t.fails("ESTALE", label + "creating the write-ahead log", a.plain, here + "-wal")
    t.fails("ESTALE", label + "removing the journal", a.unlink, here + "-journal")
    t.same(a.sql(here, "UPDATE t SET v = v + 1", "COMMIT"), None, label + "the former holder's transaction fails")
    t.ok(before and b.shell(checksum).stdout == before, label + "the next holder's journal is unchanged")
    t.same(b.sql(there, "COMMIT", "SELECT v FROM t"), [(10,)], label + "the next holder commits")
    t.same(a.sql(here, "UPDATE t SET v = v + 1", "SELECT v FROM t"), [(11,)], label + "a new connection commits")


def close_then_unlink(one, two):
    a = inside(one, t.UNLIMITED)
    a.close(a.acquire("closed"))
    for where, node in (("the same node", one), ("another node", two)):
        b = inside(node, t.UNLIMITED)
        held = t.eventually(b.acquire, "closed")
        succeeds("next holder on %s: an unlink after one's close succeeds" % where, a.unlink, "closed")
        t.same(a.shell("rm closed").returncode, 0, "next holder on %s: a child's rm after the close succeeds" % where)
        t.ok(isinstance(t.outcome(b.token_of, held), int), "the holder on %s keeps its claim" % where)
        b.close(held)
        t.eventually(b.acquire, "closed")
        t.same((t.outcome(b.unlink, "closed"), t.outcome(b.stat, "closed")), (None, "ENOENT"),
               "a holder on %s that has closed an earlier claim releases by unlink" % where)
    child = a.child()
    child.acquire("closed")
    t.same((t.outcome(child.unlink, "closed"), t.outcome(a.stat, "closed")), (None, "ENOENT"),
           "a holder whose parent has closed a claim releases by unlink")
    a, b = inside(one, t.UNLIMITED), inside(one, t.UNLIMITED)
    lost = a.acquire("broken")
    b.force("broken")
    held = b.acquire("broken")
    a.close(lost)
    a.unlink("broken")
    t.ok(isinstance(t.outcome(b.token_of, held), int),
         "close and unlink after a loss leave the next holder its claim")


def cut_off(cluster):
    victim, other = cluster.followers()
    a, b = inside(victim, "."), inside(other, ".")
    held = [(way, lock, a.plain("cut-" + way)) for way, lock in WAYS]
    for _, lock, fd in held:
        lock(a, fd, TRY)
    cluster.isolate(victim)
    for way, lock, fd in held:
        succeeds(way + ": unlocking without a quorum succeeds", lock, a, fd, t.UNLOCK)
    cluster.heal()
    for way, lock, _ in held:
        succeeds(way + ": another node gets that lock", lock, b, b.plain("cut-" + way), t.EXCLUSIVE)
    cluster.wait_ready(victim)


def body():
    cluster = c.Cluster(*p.TTL, *t.unfenced("these processes go on after they have lost their locks")).start()
    one, two = cluster.followers()[0], cluster.leader()
    two.make_unlimited()
    unlocks(one, two)
    libraries(one)
    locks_anew(one, two)
    second_descriptor(one, two)
    changes(one, two)
    script(one)
    after_close(one, two)
    inherited_lock(one, two)
    close_then_unlink(one, two)
    journal(one, two)
    cut_off(cluster)


t.main(body)
