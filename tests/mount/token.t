#!/usr/bin/python3 -B
"""Tests fencing tokens, the control files `token`, `last`, `holders` and `waiters`, and the ioctls of lockfs.h.

The contents of `token` depend on the reader. It is therefore read by holders, their descendants, former
holders, and unrelated processes, which are called bystanders.
"""

import os
import select
import signal

import lockfs_test as t

LOSS = select.POLLERR | select.POLLHUP


class Lock:
    def __init__(self, node, name):
        self.path = node.path(name)
        os.mkdir(self.path)
        self.file = self.path + "/x"
        self.token = self.path + "/token"

    def holders(self):
        return t.rows(self.path + "/holders")

    def waiters(self):
        return t.rows(self.path + "/waiters")


def read_token(agent, lock):
    got = t.outcome(agent.cat, lock.token)
    return int(got) if got.strip().isdigit() else got


def who_reads(node):
    lock = Lock(node, "who")
    a, b, bystander = t.Agent(), t.Agent(), t.Agent()
    t.same(read_token(bystander, lock), "ENOENT", "`token` of a free lock gives ENOENT")
    result = t.run(["cat", lock.token])
    t.ok(result.returncode != 0 and "No such file" in result.stderr, "cat of a free lock's `token` reports \"No such file\"")

    for how in ("acquire", "flock_file"):
        fd = a.acquire(lock.file) if how == "acquire" else a.flock_file(lock.file, t.EXCLUSIVE)
        token = a.token_of(fd)
        t.same(t.cat(lock.token), "%d\n" % token, "%s: `token` has the token and a newline" % how)
        child = a.child()
        child.close(fd)
        t.same([read_token(agent, lock) for agent in (a, child, bystander)], [token] * 3,
               how + ": the holder, its child and a bystander read the same token")
        t.same(int(a.in_thread("cat", [lock.token])), token, how + ": a thread of the holder reads the token")
        t.same(int(t.cat(lock.path + "/last")), token, how + ": `last` has the holder's token")
        child.kill()
        a.close(fd)
        t.same([read_token(agent, lock) for agent in (a, bystander)], ["ENOENT"] * 2,
               how + ": `token` gives ENOENT after the release")
        os.close(t.acquire(node.unlimited("elsewhere")))
        t.same(int(t.cat(lock.path + "/last")), token, how + ": `last` stays, whatever is "
               "granted elsewhere")

    fa = a.flock_file(lock.file, t.SHARED)
    fb = b.flock_file(lock.file, t.SHARED)
    t.same([read_token(agent, lock) for agent in (a, b)], [a.token_of(fa), b.token_of(fb)],
           "of two shared holders each reads its own")
    t.ok(a.token_of(fa) < b.token_of(fb), "two shared holders have different tokens")
    a.close(fa)
    b.close(fb)

    fds = [a.in_thread("acquire", [lock.file])]
    t.same(read_token(a, lock), a.token_of(fds[0]), "a claim that another thread has taken belongs to the process")
    t.same(lock.holders()[0].pid, a.pid, "`holders` names the process, not the thread")
    a.close(fds[0])

    script = 'set -C; command exec 9>"$L/x"; IFS= read -r n < "$L/token"; cat "$L/token"; echo $n'
    for program in ("bash", "dash"):
        result = t.shell(script, program, L=lock.path)
        lines = result.stdout.split()
        t.ok(len(lines) == 2 and lines[0] == lines[1] and lines[0].isdigit(),
             program + ": the shell and its child read the same token")
    for agent in (a, b, bystander):
        agent.kill()


def bystanders(node):
    """A process is a bystander if it has no descriptor of a claim, and none of its ancestors is a holder."""
    lock = Lock(node, "bystanders")
    t.put(lock.path + "/.limit", "2\n")
    a, b, bystander = t.Agent(), t.Agent(), t.Agent()
    fd = a.acquire(lock.file)
    fb = b.acquire(lock.path + "/y")
    lines = "%d x\n%d y\n" % (a.token_of(fd), b.token_of(fb))
    child = a.child()
    orphan = child.child()
    t.same(read_token(orphan, lock), a.token_of(fd), "a grandchild reads the holder's token")
    orphan.close(fd)
    t.same(read_token(orphan, lock), a.token_of(fd), "a grandchild without the handle reads the holder's token")
    a.kill()
    t.same(lock.holders()[0].pid, a.pid, "a claim outlives its process while a child has the handle")
    child.kill()
    t.ok(t.comes_true(lambda: len(lock.holders()) == 1), "the claim ends when the last child with the handle dies")
    lines = lines.splitlines()[1] + "\n"
    t.same((t.outcome(orphan.cat, lock.token), bystander.cat(lock.token)), (lines, lines),
           "a descendant that outlives the holder is a bystander")
    fb2 = b.acquire(lock.file)
    lines = ["%d y" % b.token_of(fb), "%d x" % b.token_of(fb2)]
    t.same(bystander.cat(lock.token).splitlines(), lines, "a bystander reads a line for each claim of a semaphore")
    b.close(fb2)
    a = t.Agent()
    fd = a.plain(lock.file)
    child = a.child()
    child.flock(fd, t.EXCLUSIVE)
    a.kill()
    t.same(read_token(child, lock), child.token_of(fd),
           "a process that has locked an inherited descriptor reads its token")
    child.kill()
    fd = b.acquire(node.unlimited("name"))
    t.same(bystander.cat(node.unlimited("token")), "%d name\n" % b.token_of(fd),
           "a bystander reads token and name in an unlimited lock")
    b.close(fd)
    fd = b.flock_file(node.path("in-the-root"), t.EXCLUSIVE)
    t.same(bystander.cat(node.path("token")), "%d in-the-root\n" % b.token_of(fd),
           "a bystander reads token and name in the root")
    b.close(fd)
    for agent in (orphan, b, bystander):
        agent.kill()


def largest(node):
    """
    While a process holds any claim in a lock, it reads the largest token that it has got there, so its token
    never decreases.
    """
    lock = Lock(node, "largest")
    t.put(lock.path + "/.limit", "2")
    a, b = t.Agent(), t.Agent()
    fx = a.plain(lock.file)
    fy = a.plain(lock.path + "/y")
    a.lockf(fx, os.F_TLOCK, 0)
    first = read_token(a, lock)
    a.lockf(fy, os.F_TLOCK, 0)
    second = read_token(a, lock)
    t.ok(second > first, "a process reads a larger token after locking a second file of a lock")
    t.same((a.token_of(fx), a.token_of(fy)), (first, second), "each handle has its own token")
    a.close(fy)
    t.same((read_token(a, lock), a.token_of(fx)), (second, first),
           "a process keeps its largest token after closing the newer claim")
    a.close(fx)
    t.same(read_token(a, lock), "ENOENT", "a process reads ENOENT when it holds nothing any more")
    fx = a.plain(lock.file)
    a.lockf(fx, os.F_TLOCK, 0)
    t.same(read_token(a, lock), a.token_of(fx), "a process reads the new token when it locks again")
    a.close(fx)

    t.put(lock.path + "/.limit", "2\n")
    fx, fy = a.acquire(lock.file), a.acquire(lock.path + "/y")
    tokens = [a.token_of(fx), a.token_of(fy)]
    child = a.child()
    child.close(fx)
    child.close(fy)
    a.close(fy)
    t.same([read_token(agent, lock) for agent in (a, child)], [tokens[1]] * 2,
           "a process and its child keep the largest token in a semaphore")
    t.same(t.cat(lock.token), "%d x\n" % tokens[0], "a bystander reads what is held")
    t.same([isinstance(t.outcome(t.put, lock.token, str(token)), int) for token in tokens],
           [True] * 2, "both tokens of the process can be written to `token`")
    fb = b.acquire(lock.path + "/y")
    t.same(read_token(b, lock), b.token_of(fb), "the next holder reads its own token")
    a.unlink(lock.file)
    t.same(read_token(a, lock), "ESTALE", "a process reads ESTALE after unlinking its last claim")
    a.close(fx)
    for agent in (child, a, b):
        agent.kill()


@t.without_fencing("a former holder reads `token`")
def after_loss(node, how):
    lock = Lock(node, "loss-" + how)
    a, b, bystander = t.Agent(), t.Agent(), t.Agent()
    fd = a.acquire(lock.file)
    token = a.token_of(fd)
    transferee, child = a.child(), a.child()
    child.close(fd)
    t.force(lock.file)
    t.same([read_token(agent, lock) for agent in (a, transferee, child)], ["ESTALE"] * 3,
           "the loser and its children read ESTALE")
    t.same(read_token(bystander, lock), "ENOENT", "a bystander sees a free lock while the lost handle is open")
    t.fails("ESTALE", "the ioctl for the token of a lost handle", a.token_of, fd)

    fb = b.acquire(lock.file) if how == "acquire" else b.flock_file(lock.file, t.EXCLUSIVE)
    second = b.token_of(fb)
    t.ok(second > token, "the holder after a loss has a larger token")
    t.same(read_token(b, lock), second, "the holder after a loss reads its own token")
    t.same([read_token(agent, lock) for agent in (a, transferee, child)], ["ESTALE"] * 3,
           "the losers go on reading ESTALE")
    t.same(read_token(bystander, lock), second, "a bystander reads the next holder's token")
    a.kill()
    t.same(read_token(transferee, lock), "ESTALE", "an orphan that has inherited the lost descriptor reads ESTALE")
    transferee.close(fd)
    t.same(read_token(bystander, lock), second, "a bystander reads the present token after the lost handle is closed")
    b.close(fb)
    t.same(read_token(bystander, lock), "ENOENT", "a bystander reads ENOENT when the lock is free after a loss")
    for agent in (transferee, child, b, bystander):
        agent.kill()


@t.without_fencing("a former holder reads `token`")
def several_losses(node):
    """Two shared holders lose their locks. One of them has left its descriptor to an orphan."""
    for ends in (0, 1):
        lock = Lock(node, "several-%d" % ends)
        plain = node.path("several-%d.db" % ends)
        losers, successor, bystander = [t.Agent(), t.Agent()], t.Agent(), t.Agent()
        for path in (lock.file, plain):
            for agent in losers:
                agent.flock_file(path, t.SHARED)
            t.force(path)
            successor.flock_file(path, t.EXCLUSIVE)
        orphan = losers[ends].child()
        t.same(read_token(bystander, lock), read_token(successor, lock), "a bystander reads the token after two losses")
        losers[ends].kill()
        t.same([read_token(orphan, lock), t.outcome(orphan.unlink, plain)], ["ESTALE"] * 2,
               "the orphan of former holder %d of two can neither read the token nor remove the file" % (ends + 1))
        for agent in (losers[1 - ends], orphan, successor, bystander):
            agent.kill()


@t.without_fencing("the former holders must live on")
def many_losses(node):
    """The daemon examines only LIMIT_LOST_OPENERS former holders, so it must assume that a further one has an orphan."""
    for ends in (0, 32):
        lock = Lock(node, "many-%d" % ends)
        losers, successor = [t.Agent() for _ in range(33)], t.Agent()
        for agent in losers:
            agent.flock_file(lock.file, t.SHARED)
        t.force(lock.file)
        successor.flock_file(lock.file, t.EXCLUSIVE)
        orphan = losers[ends].child()
        losers.pop(ends).kill()
        t.same(read_token(orphan, lock), "ESTALE", "the orphan of former holder %d of 33 cannot read the token" % (ends + 1))
        for agent in (*losers, orphan, successor):
            agent.kill()


def check_by_write(node):
    lock = Lock(node, "check")
    a, b = t.Agent(), t.Agent()

    def check(token):
        return t.outcome(t.put, lock.token, "%s\n" % token)

    fd = a.flock_file(lock.file, t.SHARED)
    fb = b.flock_file(lock.file, t.SHARED)
    first, second = a.token_of(fd), b.token_of(fb)
    t.ok(isinstance(check(first), int) and isinstance(check(second), int),
         "writing the token of any claim to `token` succeeds")
    a.close(fd)
    t.same(check(first), "ESTALE", "writing the token of an ended claim gives ESTALE")
    t.same([check(second + 1000), check(0)], ["ESTALE"] * 2, "writing a token that was never granted gives ESTALE")
    for nonsense in ("", "x", "-1", "12x", "1 2", "99999999999999999999999"):
        t.same(check(nonsense), "EINVAL", "writing %r to `token` gives EINVAL" % nonsense)
    t.ok(isinstance(t.outcome(t.put, lock.token, str(second)), int), "a token can be written without a newline")
    for program in ("bash", "dash"):
        result = t.shell('set -C; echo %d >| "$F"' % second, program, F=lock.token)
        t.same(result.returncode, 0, program + ": `echo N >| token` succeeds for a held claim")
        result = t.shell('set -C; echo %d >| "$F"' % first, program, F=lock.token)
        t.ok(result.returncode not in (0, None) and result.stderr.strip() != "",
             program + ": `echo N >| token` fails for an ended claim")
    b.close(fb)
    t.same(check(second), "ENOENT", "writing a token after its release gives ENOENT")
    t.fails(("EACCES", "EPERM"), "a user's write to `holders`",
            t.Agent(uid=65534).put, lock.path + "/holders", "x\n")
    a.kill()
    b.kill()


def columns(node):
    lock = Lock(node, "columns")
    t.same((t.cat(lock.path + "/holders"), t.cat(lock.path + "/waiters")), ("", ""),
           "free: `holders` and `waiters` are empty")
    a, b = t.Agent(), t.Agent(uid=65534)
    os.chmod(lock.path, 0o777)
    fd = a.acquire(lock.file)
    fb = b.plain(lock.path + "/y")
    b.begin("flock", fb, t.SHARED)
    t.wait_until(lambda: t.cat(lock.path + "/waiters"))
    with open("/proc/%d/comm" % a.pid) as file:
        command = file.read().strip()
    t.note(t.cat(lock.path + "/holders") + t.cat(lock.path + "/waiters"))
    holder, waiter = lock.holders()[0], lock.waiters()[0]
    t.same((holder.token, holder.pid, holder.user in ("root", "0"), holder.file, holder.command),
           (str(a.token_of(fd)), a.pid, True, "x", command),
           "a line of `holders` has token, pid, user, file and command")
    t.ok(float(holder.seconds.rstrip("s")) < 60, "a line of `holders` has the seconds held")
    t.same((waiter.pid, waiter.user in ("nobody", "65534"), waiter.file, waiter.command),
           (b.pid, True, "y", command), "a line of `waiters` has pid, user, file and command")
    t.ok(holder.mode != waiter.mode, "the modes of an exclusive holder and a shared waiter differ")
    t.same((holder.node, waiter.node), (t.status(node)["node"],) * 2, "`holders` and `waiters` name the node")
    t.ok(t.comes_true(lambda: int(lock.holders()[0].seconds) >= 1), "the seconds in `holders` grow")
    named = t.Agent()
    named.put("/proc/self/comm", "its own name")
    fn = named.flock_file(node.path("named"), t.EXCLUSIVE)
    command = next(row.command for row in t.rows(node.path("holders")) if row.pid == named.pid)
    t.ok(command.startswith("its") and command.endswith("name"), "the command is that of "
         "/proc/PID/comm, as it is now: %s" % command)
    named.close(fn)
    named.kill()
    with open(t.LOCKFSD, "rb") as file:
        # clang links its sanitizer runtime into the program, and that contains these two strings.
        program = file.read().replace(b"/proc/self/cmdline", b"").replace(b"print_cmdline", b"")
        t.same(program.count(b"cmdline"), 0, "a command line is never read: it might be mapped "
               "from a file of this very mount")
    a.close(fd)
    b.finish()
    holder = lock.holders()[0]
    t.same((holder.pid, holder.mode, holder.file), (b.pid, waiter.mode, "y"),
           "the waiter moves from `waiters` to `holders`")
    t.same(t.cat(lock.path + "/waiters"), "", "`waiters` is empty after the grant")
    a.kill()
    b.kill()
    for name, value in ((".limit", "1\n"), (".release", "close\n"), (".delay", "0\n")):
        t.same(t.outcome(t.cat, lock.path + "/" + name), value, "`%s` has its default" % name)
    t.ok(t.outcome(t.cat, lock.path + "/.ttl").strip().isdigit(), "`.ttl` is a number")
    t.same(t.outcome(t.cat, node.path(".limit")), "unlimited\n", "`.limit` of the root is unlimited")
    t.ok(t.outcome(t.cat, node.path(".lockfs", "status")).strip() != "", "`.lockfs/status` is not empty")
    t.note(t.outcome(t.cat, node.path(".lockfs", "status")))


@t.without_fencing("a holder that has cancelled ON_LOSS polls for its loss")
def ioctls(node):
    lock = Lock(node, "ioctls")
    a, b = t.Agent(), t.Agent()
    fd = a.plain(lock.file)
    t.fails("ENODATA", "TOKEN without a claim", a.token_of, fd)
    t.fails("ENODATA", "LEASE without a claim", a.lease_of, fd)
    a.flock(fd, t.EXCLUSIVE)
    t.ok(0 < a.lease_of(fd) <= 10000, "LEASE is more than 0, and at most the TTL")
    a.flock(fd, t.UNLOCK)
    t.fails("ENODATA", "TOKEN after the release", a.token_of, fd)
    a.close(fd)
    fd = a.acquire(lock.file)
    t.ok(a.token_of(fd) > 0, "TOKEN gives the token of an O_EXCL claim")
    fb = b.open(lock.file, os.O_RDONLY)
    t.fails("ENODATA", "TOKEN on another's handle of the same file", b.token_of, fb)
    t.fails("ENOTTY", "an ioctl that does not exist", a.unknown_ioctl, fd)
    t.fails("EINVAL", "ON_LOSS with an invalid signal number", a.on_loss, fd, 1000)
    a.on_loss(fd, signal.SIGUSR1)
    t.same(a.poll_loss(fd, 0), 0, "poll sees no loss")
    t.force(lock.file)
    t.ok(t.comes_true(lambda: a.signals_seen() == [signal.SIGUSR1]), "ON_LOSS: the signal comes")
    t.fails("ESTALE", "TOKEN after the loss", a.token_of, fd)
    t.fails("ESTALE", "LEASE after the loss", a.lease_of, fd)
    t.same(a.poll_loss(fd, 20000) & LOSS, LOSS, "poll sees POLLERR and POLLHUP")
    a.close(fd)
    fd = a.acquire(lock.file)
    a.on_loss(fd, signal.SIGUSR1)
    a.on_loss(fd, 0)
    t.force(lock.file)
    t.same(a.poll_loss(fd, 20000) & LOSS, LOSS, "poll reports the loss after ON_LOSS was cancelled")
    t.same(a.signals_seen(), [signal.SIGUSR1], "no signal is sent after ON_LOSS was cancelled")
    a.close(fd)
    fd = a.acquire(lock.file)
    a.on_loss(fd, signal.SIGUSR1)
    a.close(fd)
    t.same(t.cat(lock.path + "/holders"), "", "a close releases a claim with ON_LOSS")
    t.same(a.signals_seen(), [signal.SIGUSR1], "no signal for one's own release")
    a.kill()
    b.kill()


def increase(node):
    """Tokens keep growing when locks are removed and when the daemon restarts."""
    tokens = []

    def take(path):
        fd = t.acquire(path)
        tokens.append(t.token_of(fd))
        os.close(fd)

    for _ in range(3):
        os.mkdir(node.path("again"))
        take(node.path("again", "x"))
        take(node.unlimited("name"))
        os.rmdir(node.path("again"))
        node.restart()
        take(node.unlimited("after-stop"))
        node.kill()
        node.start()
        take(node.unlimited("after-kill"))
    t.same(tokens, sorted(set(tokens)), "tokens increase over rmdir, mkdir and restarts")


@t.without_fencing("a holder uses its descriptor after the daemon has ended")
def outlive(node):
    """A holder that outlives its daemon."""
    lock = Lock(node, "outlive")
    for end in ("kill -9", "SIGTERM"):
        a, bystander = t.Agent(), t.Agent()
        fd = a.acquire(lock.file)
        token = a.token_of(fd)
        if end == "kill -9":
            node.kill()
        else:
            node.begin_drain()
            node.process.terminate()
            node.wait()
        node.start()
        t.fails("ENOTCONN", end + ": a write through a handle of the old daemon", a.write, fd, b"x")
        t.same(t.cat(lock.path + "/holders"), "", end + ": the claim has ended")
        t.same(read_token(bystander, lock), "ENOENT", end + ": a bystander sees a free lock")
        t.outcome(a.close, fd)
        fd = a.acquire(lock.file)
        second = a.token_of(fd)
        t.ok(second > token, end + ": the former holder locks again, with a larger token")
        t.same([read_token(agent, lock) for agent in (a, bystander)], [second] * 2,
               end + ": the holder and a bystander read the new token")
        a.close(fd)
        t.same(read_token(bystander, lock), "ENOENT", end + ": a bystander reads ENOENT after the release")
        a.kill()
        bystander.kill()


@t.without_fencing("a former holder reads `token`")
def locked_by_child(node):
    """`exec 9>>FILE; flock 9`: one process has the file open, and another one locks it."""
    lock = Lock(node, "script")
    a, b, bystander = t.Agent(), t.Agent(), t.Agent()
    fd = a.plain(lock.file)
    child = a.child()
    child.flock(fd, t.EXCLUSIVE)
    token = a.token_of(fd)
    child.kill()
    t.same(read_token(a, lock), token, "a child has locked, and ended: its parent holds")
    t.force(lock.file)
    fb = b.acquire(lock.file)
    t.same([read_token(agent, lock) for agent in (b, a, bystander)],
           [b.token_of(fb), "ESTALE", b.token_of(fb)],
           "after a loss, only the parent of the locking child reads ESTALE")
    a.kill()
    b.kill()
    bystander.kill()


def test():
    node = t.Node().start().make_unlimited()
    who_reads(node)
    bystanders(node)
    largest(node)
    after_loss(node, "acquire")
    after_loss(node, "flock")
    several_losses(node)
    many_losses(node)
    check_by_write(node)
    columns(node)
    ioctls(node)
    increase(node)
    outlive(node)
    locked_by_child(node)


t.main(test, old=33)
