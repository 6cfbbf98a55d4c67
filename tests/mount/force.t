#!/usr/bin/python3 -B
"""Tests LOCKFS_IOC_FORCE, the ioctl that revokes a claim.

Agents of several users hold and revoke claims. The test checks who may revoke, which errors the former holder
gets, and who is granted the lock next.
"""

import fcntl
import os
import select
import signal
import struct

import lockfs_test as t

NOBODY, DAEMON = 65534, 1


class Lock:
    def __init__(self, node, name):
        self.node = node
        self.name = name
        self.path = node.path(name)
        os.mkdir(self.path)
        self.file = self.path + "/x"

    def holders(self):
        return t.pids(self.path + "/holders")

    def waiters(self):
        return t.pids(self.path + "/waiters")

    def enqueue(self, agent, name, *args):
        agent.begin(name, *args)
        if not t.comes_true(lambda: agent.pid in self.waiters()):
            t.ok(False, "an agent gets into the queue")


def check_lost(agent, fd, name):
    t.same([t.outcome(agent.token_of, fd), t.outcome(agent.lease_of, fd),
            t.outcome(agent.read, fd, 1), t.outcome(agent.flock, fd, t.EXCLUSIVE | t.NONBLOCK),
            t.outcome(agent.lock_range, fd, fcntl.F_SETLK, fcntl.F_RDLCK)], ["ESTALE"] * 5,
           name + ": token, lease, read, flock and fcntl through the lost handle give ESTALE")
    t.same(agent.poll_loss(fd, 10000) & select.POLLERR, select.POLLERR,
           name + ": poll of the lost handle reports POLLERR")


def of_all_kinds(node):
    lock = Lock(node, "kinds")
    for name, begin in (("created", lambda agent: agent.acquire_rw(lock.file)),
                        ("flock", lambda agent: agent.flock_file(lock.file, t.EXCLUSIVE)),
                        ("shared flock", lambda agent: agent.flock_file(lock.file, t.SHARED)),
                        ("fcntl", lambda agent: agent.fcntl_file(lock.file, fcntl.F_WRLCK)),
                        ("to read", lambda agent: agent.fcntl_file(lock.file, fcntl.F_RDLCK))):
        a, b = t.Agent(), t.Agent()
        fd = begin(a)
        token = a.token_of(fd)
        a.on_loss(fd, signal.SIGUSR1)
        fb = b.plain(lock.path + "/y")
        lock.enqueue(b, "flock", fb, t.EXCLUSIVE)
        t.force(lock.file)
        b.finish()
        t.same(lock.holders(), [b.pid], name + ": the waiter is granted after a force")
        t.ok(b.token_of(fb) > token, name + ": the holder after a force gets a larger token")
        check_lost(a, fd, name)
        t.ok(t.comes_true(lambda: signal.SIGUSR1 in a.signals_seen()), name + ": the revoked holder gets its signal")
        t.fails("ESTALE", name + ": the revoked holder's read of `token`", a.cat, lock.path + "/token")
        t.same(int(b.cat(lock.path + "/token")), b.token_of(fb),
               name + ": the new holder reads its own token from `token`")
        t.same(t.outcome(t.cat, lock.path + "/token"), "%d\n" % b.token_of(fb),
               name + ": a bystander reads the new token while the lost handle is open")
        t.ok(t.comes_true(lambda: "%s/x: process %d (force.t) revoked the claim %d of process %d"
                          % (lock.name, os.getpid(), token, a.pid) in node.log()),
             name + ": the log names who revoked whose claim")
        a.close(fd)
        t.same(lock.holders(), [b.pid], name + ": the close of the lost handle ends nothing")
        t.same(int(t.cat(lock.path + "/token")), b.token_of(fb),
               name + ": a bystander reads `token` after the lost handle is closed")
        a.kill()
        b.kill()
    t.same(lock.holders(), [], "no holder is left after all forces")


def nothing_there(node):
    lock = Lock(node, "nothing")
    t.fails("ENOENT", "force of a free name", t.force, lock.file)
    t.fails("ENODATA", "force of a free name that is opened with O_CREAT", t.force, lock.file, 0, t.PLAIN)
    a, b = t.Agent(), t.Agent()
    fd = a.acquire(lock.file)
    token = a.token_of(fd)
    t.fails("ENODATA", "force through another file of the lock", t.force, lock.path + "/y", 0, t.PLAIN)
    t.fails("ENODATA", "force with a later token", t.force, lock.file, token + 1)
    t.fails("ENODATA", "force with an older token", t.force, lock.file, token - 1)
    t.fails("ENODATA", "force with the largest token", t.force, lock.file, (1 << 64) - 1)
    t.same((lock.holders(), a.token_of(fd)), ([a.pid], token), "a claim outlasts forces with wrong tokens")
    t.fails("ENOTTY", "force of a directory", _force_directory, lock.path)
    t.fails(("EOPNOTSUPP", "ENOTTY", "EINVAL"), "force of a control file", t.force,
            lock.path + "/holders")
    t.fails(("EOPNOTSUPP", "ENOTTY", "EINVAL"), "force by token through `last`", t.force,
            lock.path + "/last", token)
    t.fails("ENODATA", "force with a wrong token through `holders`", t.force, lock.path + "/holders",
            token + 1)
    t.same(a.token_of(fd), token, "a claim outlasts forces through control files")
    t.same(t.outcome(t.force, lock.file, token), None, "force with the right token revokes the claim")
    t.fails("ENOENT", "a second force of a revoked claim", t.force, lock.file, token)
    fb = b.plain(lock.file)
    t.fails("ENODATA", "a second force while another handle has the file open", t.force, lock.file, token,
            t.PLAIN)
    b.close(fb)
    a.kill()
    b.kill()


def _force_directory(path):
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.ioctl(fd, t.IOC_FORCE, struct.pack("Q", 0))
    finally:
        os.close(fd)


@t.without_fencing("the holder of a revoked claim makes further calls")
def who(node):
    lock = Lock(node, "who")
    os.chmod(lock.path, 0o777)
    os.chown(lock.path, NOBODY, NOBODY)
    root, owner, other, holder = (t.Agent(), t.Agent(uid=NOBODY), t.Agent(uid=DAEMON),
                                  t.Agent(uid=DAEMON))
    fd = holder.acquire(lock.file)
    t.fails("EPERM", "force by another user", t.Agent(uid=2).force, lock.file)
    t.fails("EPERM", "force by the holder's own user", other.force, lock.file)
    t.fails("EPERM", "force by the holder through its own handle", holder.ioctl_force, fd)
    t.fails("EPERM", "force by another user with a wrong token", other.force, lock.file, 1)
    t.same((lock.holders(), holder.token_of(fd) > 0), ([holder.pid], True),
           "a claim outlasts forces without permission")
    t.fails("EPERM", "force of another user's claim by the owner of the lock", owner.force, lock.file)
    t.same(t.outcome(root.force, lock.file), None, "root may force")
    t.fails("ESTALE", "the ioctl for the token after root's force", holder.token_of, fd)
    holder.close(fd)
    fd = holder.flock_file(lock.file, t.EXCLUSIVE)
    t.fails("EPERM", "force of a flock by another user", other.force, lock.file)
    t.fails("EPERM", "force of another user's flock by the owner of the lock", owner.force, lock.file)
    holder.close(fd)
    child = t.Agent(uid=NOBODY)
    fd = child.flock_file(lock.file, t.EXCLUSIVE)
    t.same(t.outcome(owner.force, lock.file), None, "the owner of the lock may force a flock of their own")
    t.ok(t.comes_true(lambda: "process %d (force.t) revoked" % owner.pid in node.log()),
         "the log names the owner's process")
    child.close(fd)
    own = child.acquire(lock.file)
    t.same(t.outcome(child.ioctl_force, own), None, "the owner of the lock may force a claim of their own")
    t.fails("ESTALE", "the ioctl for the token after forcing one's own claim", child.token_of, own)
    for agent in (root, owner, other, holder, child):
        agent.kill()


@t.without_fencing("the holder of a revoked claim makes further calls")
def own_file(node):
    """Tests which claims a user may break in a directory that belongs to root."""
    user, other = t.Agent(uid=NOBODY), t.Agent(uid=DAEMON)

    def breaks(path):
        return user.shell("'%s' break '%s'" % (t.for_all_users(t.BUILD + "/lockfs"), path)).returncode

    for directory in (node.mount, node.path("files")):
        mine, roots = directory + "/mine", directory + "/roots"
        for path, owner in ((mine, NOBODY), (roots, 0)):
            t.put(path, "", t.PLAIN)
            os.chown(path, owner, owner)
            os.chmod(path, 0o666)
        for holder, path, status, name in ((user, mine, 0, "can break their own claim on their own file"),
                                           (other, mine, 77, "cannot break another user's claim on their file"),
                                           (user, roots, 77, "cannot break their own claim on root's file")):
            fd = holder.flock_file(path, t.EXCLUSIVE)
            t.same((breaks(path), t.outcome(holder.token_of, fd) == "ESTALE"), (status, status == 0), "a user " + name)
            holder.close(fd)
        shared = [(holder, holder.flock_file(mine, t.SHARED)) for holder in (user, other)]
        t.same((breaks(mine), [t.outcome(holder.token_of, fd) == "ESTALE" for holder, fd in shared]), (77, [False, False]),
               "a break that is refused for one holder leaves the user's own claim alone too")
        for holder, fd in shared:
            holder.close(fd)
    for agent in (user, other):
        agent.kill()


@t.without_fencing("the holder of a revoked claim makes further calls")
def several(node):
    """
    The ioctl revokes the claim with a given token, or all claims on a file. Other files of a semaphore are
    not affected.
    """
    lock = Lock(node, "several")
    agents = [t.Agent() for _ in range(3)]
    fds = [agent.flock_file(lock.file, t.SHARED) for agent in agents]
    tokens = [agent.token_of(fd) for agent, fd in zip(agents, fds)]
    t.force(lock.file, tokens[1])
    t.same(lock.holders(), [agents[0].pid, agents[2].pid],
           "force with a token revokes only that one of three shared claims")
    t.same([t.outcome(agent.token_of, fd) for agent, fd in zip(agents, fds)],
           [tokens[0], "ESTALE", tokens[2]], "the other shared holders keep their tokens")
    t.same(t.outcome(agents[0].poll_loss, fds[0], 0), 0, "the other shared holders see no loss")
    waiting = t.Agent()
    fw = waiting.plain(lock.path + "/y")
    lock.enqueue(waiting, "flock", fw, t.EXCLUSIVE)
    t.force(lock.file, tokens[0])
    t.same(waiting.ready(), False, "an exclusive waiter waits on while a shared holder is left")
    t.force(lock.file)
    waiting.finish()
    t.same(lock.holders(), [waiting.pid], "force with token 0 revokes all remaining claims")
    for agent in agents + [waiting]:
        agent.kill()

    t.put(lock.path + "/.limit", "3\n")
    agents = [t.Agent() for _ in range(3)]
    fds = [agent.acquire("%s/%s" % (lock.path, name)) for agent, name in zip(agents, "abc")]
    t.force(lock.path + "/b")
    t.same(lock.holders(), [agents[0].pid, agents[2].pid], "force in a semaphore revokes only the claim on that file")
    fd = agents[0].plain(lock.path + "/d")
    t.same(t.outcome(agents[0].flock, fd, t.EXCLUSIVE | t.NONBLOCK), None, "the slot of a revoked claim is free")
    for agent in agents:
        agent.kill()

    # Revoke both claims of one handle, and then one of two processes' POSIX locks.
    a, b = t.Agent(), t.Agent()
    fd = a.acquire_rw(lock.file)
    a.lock_range(fd, fcntl.F_SETLK, fcntl.F_WRLCK)
    t.force(lock.file)
    t.same(lock.holders(), [], "created and locked: one force ends both")
    check_lost(a, fd, "created and locked")
    a.close(fd)
    fa, fb = (agent.fcntl_file(lock.file, fcntl.F_RDLCK) for agent in (a, b))
    t.force(lock.file, a.token_of(fa))
    t.same((lock.holders(), b.token_of(fb) > 0), ([b.pid], True),
           "force with a token revokes only one of two POSIX readers")
    a.kill()
    b.kill()


@t.without_fencing("the holder of a revoked claim makes further calls")
def revoked_while_waiting(node):
    """A process that waits through a handle which loses its claim gets ESTALE."""
    lock = Lock(node, "lostwait")
    a, b = t.Agent(), t.Agent()
    fa, fb = (agent.fcntl_file(lock.file, fcntl.F_RDLCK) for agent in (a, b))
    lock.enqueue(a, "lock_range", fa, fcntl.F_SETLKW, fcntl.F_WRLCK)
    t.force(lock.file, int(t.rows(lock.path + "/holders")[0].token))
    t.same(t.outcome(a.finish), "ESTALE", "a waiting upgrade gets ESTALE when its lock is revoked")
    t.same((lock.holders(), lock.waiters()), ([b.pid], []), "the upgrade of a revoked lock leaves the queue")
    t.ok(b.token_of(fb) > 0, "the other reader keeps its lock when an upgrade is revoked")
    a.kill()
    b.kill()


@t.without_fencing("the holder of a revoked claim makes further calls")
def of_token(node):
    """What `token` says after a claim was revoked."""
    lock = Lock(node, "numbers")
    a, b = t.Agent(), t.Agent()
    a.acquire(lock.file)
    token = int(a.cat(lock.path + "/token"))
    fb = b.plain(lock.path + "/y")
    lock.enqueue(b, "flock", fb, t.EXCLUSIVE)
    t.force(lock.file, token)
    b.finish()
    t.same(lock.holders(), [b.pid], "the waiter is granted after a force by token")
    t.fails("ESTALE", "the revoked process's read of `token`", a.cat, lock.path + "/token")
    t.same(int(b.cat(lock.path + "/token")), b.token_of(fb), "the new holder reads its own token")
    t.ok(t.comes_true(lambda: "revoked the claim %d of process %d" % (token, a.pid) in node.log()),
         "the log names the revoked claim")
    a.kill()
    t.same(lock.holders(), [b.pid], "the death of the revoked process leaves the new holder alone")
    t.ok(t.comes_true(lambda: t.outcome(t.cat, lock.path + "/token") == "%d\n" % b.token_of(fb)),
         "a bystander reads `token` again after the revoked process has died")
    b.kill()

    t.put(lock.path + "/.limit", "2\n")
    a = t.Agent()
    a.acquire(lock.file)
    a.acquire(lock.path + "/y")
    tokens = [int(row.token) for row in t.rows(lock.path + "/holders")]
    t.same(int(a.cat(lock.path + "/token")), tokens[1], "a process with two claims reads the larger token")
    t.force(lock.path + "/y")
    t.same(lock.holders(), [a.pid], "force revokes one of a process's two claims")
    t.fails("ESTALE", "a read of `token` by a process that has lost one of two claims", a.cat, lock.path + "/token")
    a.kill()
    wanted = {"claims": "0", "claims_of_this_node": "0", "waiters": "0"}
    t.ok(t.comes_true(lambda: wanted.items() <= t.status(node).items()),
         "no claim and no waiter is left after the forces")


def acquire_rw(path):
    return os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o666)


def fcntl_file(path, kind):
    fd = t.plain(path)
    t.lock_range(fd, fcntl.F_SETLK, kind)
    return fd


def ioctl_force(fd):
    fcntl.ioctl(fd, t.IOC_FORCE, struct.pack("Q", 0))


def test():
    t.AGENT_CALLS.update(acquire_rw=acquire_rw, fcntl_file=fcntl_file, ioctl_force=ioctl_force)
    node = t.Node("--drain-timeout", "5").start()
    for part in (of_all_kinds, of_token, who, own_file, nothing_there, several, revoked_while_waiting):
        t.note(part.__name__)
        part(node)


t.main(test)
