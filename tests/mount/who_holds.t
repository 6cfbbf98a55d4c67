#!/usr/bin/python3 -B
"""Tests how the root's file `holders`, `lockfs top` and `lockfs status` show who holds each lock.

Each user must see only the locks that they may read. `lockfs top` is also driven interactively, inside tmux.
"""

import os
import signal
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
NOBODY, GROUP = 65534, 4242
USER = ["setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--clear-groups"]
MEMBER = USER[:-1] + ["--groups", str(GROUP)]
LOCKS = {"db": 0o755, "db/shard": 0o755, "free": 0o755, "free/in": 0o755, "private": 0o700, "private/in": 0o755,
         "group": 0o750, "no_read": 0o711, "no_read/in": 0o755, "no_search": 0o744, "odd name": 0o755}
PUBLIC = ["by-hand", "db/shard/x", "db/x", "files/app/x", "files/app/y.lock", "free/in/x", "job.lock",
          "odd\\040name/x", "report"]
HIDDEN = ["group/x", "no_read/in/x", "no_read/x", "no_search/x", "private/in/x", "private/x"]


def printed(user, *argv):
    result = t.run([*user, *argv])
    t.note(result.stderr)
    return result.stdout


def files(text):
    return sorted(t.Row(line).file for line in text.splitlines())


def hold_all(node):
    holder = t.Agent()
    for name, mode in LOCKS.items():
        os.mkdir(node.path(name))
        os.chmod(node.path(name), mode)
    os.chown(node.path("group"), 0, GROUP)
    os.mkdir(node.path("files/app"))
    t.put(node.path("idle"), "", t.PLAIN)
    t.run([LOCKFS, "lock", "--reason", "test", node.path("by-hand")]).check_returncode()
    for name in PUBLIC[1:] + HIDDEN:
        path = node.path(name.replace("\\040", " "))
        if name.endswith(".lock"):
            holder.acquire(path)
        else:
            holder.flock_file(path, t.EXCLUSIVE)
    t.Agent().begin("flock_file", node.path("db/y"), t.EXCLUSIVE)
    t.wait_until(lambda: t.rows(node.path("db/waiters")))


def by_cat(node):
    path = node.path("holders")
    t.ok("holders" in os.listdir(node.mount), "the root lists `holders`")
    t.same(files(t.cat(path)), sorted(PUBLIC + HIDDEN), "root reads each holder once, with its path")
    t.same(files(printed(USER, "cat", path)), PUBLIC, "a user does not see the holders of inaccessible locks")
    t.same(files(printed(MEMBER, "cat", path)), sorted(PUBLIC + ["group/x"]), "a supplementary group makes a lock visible")
    for program in ('tail -n 99 "$0"', 'busybox cat "$0"', 'while read -r line; do echo "$line"; done <"$0"'):
        t.same(files(printed(MEMBER, "bash", "-c", program, path)), sorted(PUBLIC + ["group/x"]),
               "%s reads the same as cat" % program)
    t.ok(int(printed(USER, "stat", "-Lc", "%s", path)) < os.stat(path).st_size, "the size counts no hidden line")
    t.same(files(node.cat(".lockfs", "holders")), ["by-hand", "job.lock", "report"],
           "`.lockfs/holders` has the root's own holders")
    t.same(printed((), LOCKFS, "ls", node.path("db")).count("held"), 2, "lockfs ls shows each lock once")
    os.chmod(node.mount, 0o1711)
    t.same(t.run([*USER, "cat", path]).returncode, 1, "a user who may not read the root cannot read `holders`")
    t.same(t.run([*USER, t.for_all_users(LOCKFS), "top", "--mount", node.mount]).returncode, 77,
           "top refuses a user who may not read the root")
    os.chmod(node.mount, 0o1777)
    os.chown(node.mount, 1234, 0)
    t.same(os.lstat(path).st_uid, 1234, "the link has the owner of the root, as fs.protected_symlinks demands")
    os.chown(node.mount, 0, 0)


def by_top(node):
    def names(user):
        lines = printed(user, t.for_all_users(LOCKFS), "top", "--mount", node.mount).splitlines()[4:]
        return [line.split()[3] for line in lines]
    all_names = names(())
    t.same(len(all_names), len(PUBLIC + HIDDEN), "top shows root all locks")
    t.same(sorted(names(USER)), sorted(name for name in all_names if not name.startswith(("/private", "/group", "/no_"))),
           "top shows a user the same locks as root, except the inaccessible ones")
    t.ok("9 locks held, 1 waiting" in printed(USER, t.for_all_users(LOCKFS), "top", "--mount", node.mount),
         "top counts only the locks that the user can see")


def by_status(node):
    def summary(user):
        lines = printed(user, t.for_all_users(LOCKFS), "status", node.mount).splitlines()
        return [" ".join(line.split()) for line in lines[1:6]]
    t.same(summary(())[4], "jobs none", "status says that there is no job")
    for name, command in (("good", "true"), ("bad", "false")):
        t.run([LOCKFS, "run", "--once-per", "day", "--attempts", "1", node.path(name), command])
    t.wait_until(lambda: len(t.rows(node.path("holders"))) == len(PUBLIC + HIDDEN))
    locking, nodes, held, waiting, jobs = summary(())
    t.same((locking, nodes, held, waiting.split(",")[0], jobs),
           ("locking works", "nodes 1 voter", "held 15 (see lockfs ls)", "waiting 1",
            "jobs 1 of 2 failing or overdue (see lockfs jobs)"), "status begins with a summary of locking, nodes, locks and jobs")
    t.same(summary(USER)[2], "held 9 that you may see (see lockfs ls)", "status counts only the locks that the user can see")


def while_it_changes(node):
    """A lock is removed or made private while a reader of `holders` is in the middle of its lines."""
    for name in ("z1", "z1/a", "z1/b", "z2"):
        os.mkdir(node.path(name))
    holder = t.Agent()
    first, *_ = [holder.flock_file(node.path(name, "x"), t.EXCLUSIVE) for name in ("z1/a", "z1/b", "z2")]

    def rest_after(change):
        reader, text = t.Agent(NOBODY), b""
        fd = reader.open(node.path("holders"), os.O_RDONLY)
        while b" z1/a/" not in text:
            text += reader.read(fd, 5)
        change()
        return files(reader.read(fd, 1 << 16).decode().partition("\n")[2])
    t.same(rest_after(lambda: os.chmod(node.path("z1"), 0o700)), ["z2/x"], "a reader skips the rest of a lock that has become private")
    os.chmod(node.path("z1"), 0o755)
    t.same(rest_after(lambda: (holder.close(first), t.eventually(os.rmdir, node.path("z1/a")))), ["z1/b/x", "z2/x"],
           "a reader continues with the next lock after one is removed")


def walkers():
    node = t.Node().start()
    t.Agent().flock_file(node.path("files", "x"), t.EXCLUSIVE)
    for script in ('tar -cf "$T/tar" -C "$M" .', 'rsync -a "$M/" "$T/copy"',
                   'rsync -a --delete "$T/copy/" "$M"', '[ "$(find "$M" -maxdepth 1 -type f)" = "" ]',
                   'find "$M" -maxdepth 1 ! -type d -delete', 'rm -rf "$M"/h*'):
        result = t.shell(script, M=node.mount, T=t.base())
        t.same((result.returncode, result.stderr, files(node.cat("holders"))), (0, "", ["files/x"]),
               "%s succeeds, and `holders` stays" % script)


def for_each_user():
    """`holders` in the root, `lockfs top` and `lockfs status` show each user only the locks that they may read."""
    node = t.Node().start()
    hold_all(node)
    for part in (by_cat, by_top, by_status, while_it_changes):
        part(node)
    walkers()


class Screen:
    """A terminal of this size, in tmux, on which `lockfs top` runs."""

    def __init__(self, node, width, height):
        self.socket = "%s/tmux-%d" % (t.base(), width)
        self.tmux("-f", "/dev/null", "new-session", "-d", "-x", str(width), "-y", str(height),
                  "TERM=screen exec '%s' top --mount '%s'" % (LOCKFS, node.mount))

    def tmux(self, *args):
        return subprocess.run(["tmux", "-S", self.socket, *args], stdout=subprocess.PIPE, encoding="utf-8",
                              env=dict(os.environ, LC_ALL="C.UTF-8"), check=False).stdout

    def lines(self):
        return self.tmux("capture-pane", "-p").split("\n")[:-1]

    def shows(self, *texts):
        """Waits until all these texts are on the screen, and returns whether they appeared."""
        def there():
            shown = "\n".join(self.lines())
            return all(text in shown for text in texts)
        come = t.comes_true(there)
        if not come:
            for line in self.lines():
                t.note("| " + line)
        return come

    def type(self, *keys):
        self.tmux("send-keys", *keys)


def look(node, width, height):
    screen = Screen(node, width, height)
    name = "%dx%d: " % (width, height)
    t.ok(screen.shows("LOCK", "/a.lock", "q quit"), name + "top shows the locks")
    lines = screen.lines()
    t.same((len(lines), ", serving; leader" in lines[0], lines[-1].startswith("q quit")),
           (height, True, True), name + "the first and the last line are where they belong")
    t.ok("/a.lock" in lines[4] and " 1 " in lines[4], name + "a lock with waiters comes first")
    odd = [line for line in lines if "odd" in line]
    t.ok(len(odd) == 1 and "\\033" in odd[0], name + "an odd name harms nothing: %s" % ascii(odd))
    t.ok("job (root): f\u00fcr" in odd[0], name + "a reason in UTF-8 is readable")
    screen.type("/", "o", "d", "d", "Enter")
    t.ok(screen.shows("filter: odd") and not any("/a.lock" in line for line in screen.lines()),
         name + "a filter hides the other locks")
    screen.type("/", "Escape")
    return screen


def stale_answer(node, screen):
    """The lock gets a new holder after top has asked for confirmation, but before the user answers."""
    first, second = t.Agent(), t.Agent()
    fd = first.flock_file(node.path("b.lock"), t.EXCLUSIVE)
    screen.type("/", "b", ".", "Enter")
    t.ok(screen.shows("/b.lock"), "top shows a second lock under its filter")
    screen.type("b")
    t.ok(screen.shows("Take /b.lock away"), "b asks before it breaks the second lock")
    top = screen.tmux("display-message", "-p", "#{pane_pid}").strip()
    reader = int(t.cat("/proc/%s/task/%s/children" % (top, top)))
    os.kill(reader, signal.SIGSTOP)
    first.close(fd)
    fd = second.flock_file(node.path("b.lock"), t.EXCLUSIVE)
    screen.type("y")
    t.ok(screen.shows("nothing was broken"), "top breaks nothing if the holder that it asked about has left")
    t.ok(isinstance(t.outcome(second.token_of, fd), int), "the next holder keeps the lock after a stale confirmation")
    os.kill(reader, signal.SIGCONT)


def on_terminals():
    """`lockfs top` on a terminal of 80x24 and of 200x50, and in a pipe; also while the daemon hangs."""
    node = t.Node().start()
    agent, waiter = t.Agent(), t.Agent()
    agent.flock_file(node.path("a.lock"), t.EXCLUSIVE)
    odd = agent.plain(node.path("odd \033[2J\u4e2d\u6587\n"))
    agent.label(odd, b"job", "f\u00fcr".encode())
    agent.flock(odd, t.EXCLUSIVE)
    waiter.begin("flock_file", node.path("a.lock"), t.EXCLUSIVE)
    t.wait_until(lambda: t.rows(node.path("waiters")))
    result = t.run([LOCKFS, "top", "--mount", node.mount])
    lines = result.stdout.splitlines()
    t.ok(result.returncode == 0 and len(lines) == 6 and "/a.lock" in lines[4],
         "top in a pipe prints once: %d lines" % len(lines))
    look(node, 200, 50).type("q")
    screen = look(node, 80, 24)
    t.ok(screen.shows("/a.lock"), "top shows all locks again without the filter")
    screen.type("k", "k", "Enter")
    t.ok(screen.shows("holds", "waits", "TOKEN"), "Enter shows a queue")
    screen.type("Enter", "b")
    t.ok(screen.shows("Take /a.lock away from its holders?"), "b asks before it breaks a lock")
    screen.type("y")
    granted = waiter.finish()
    t.ok(screen.shows("taken away"), "y breaks the lock")
    t.same(waiter.poll_loss(granted, 1500), 0, "top breaks a lock only once: the next holder keeps it")
    stale_answer(node, screen)
    node.pause()
    try:
        t.ok(screen.shows("No answer for", "a hung lockfsd"), "top reports a daemon that hangs")
        screen.type("q")
        t.ok(t.comes_true(lambda: screen.lines() == []), "q ends top while the daemon hangs")
    finally:
        node.resume()
    t.same(t.run([LOCKFS, "top", "--mount", t.base()]).returncode, 69, "top exits with 69 outside a lockfs")


def test():
    t.separately(for_each_user, on_terminals)


t.main(test)
