#!/usr/bin/python3 -B
"""`lockfs top` on a terminal of 80x24 and of 200x50, and in a pipe; also while the daemon hangs."""

import os
import signal
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"


class Screen:
    """A terminal of this size, in tmux, on which `lockfs top` runs."""

    def __init__(self, node, width, height):
        self.socket = "%s/tmux-%d" % (t.base(), width)
        self.tmux("-f", "/dev/null", "new-session", "-d", "-x", str(width), "-y", str(height),
                  "TERM=screen exec '%s' top --mount '%s'" % (LOCKFS, node.mount))
        t.list_process(int(self.tmux("display-message", "-p", "#{pid}")))

    def tmux(self, *args):
        return subprocess.run(["tmux", "-S", self.socket, *args], stdout=subprocess.PIPE, encoding="utf-8",
                              env=dict(os.environ, LC_ALL="C.UTF-8"), check=False).stdout

    def lines(self):
        return self.tmux("capture-pane", "-p").split("\n")[:-1]

    def shows(self, *texts):
        """Whether all of them come."""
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
    """The lock changes hands after the screen was drawn for the last time, and then comes the y."""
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
    t.ok(screen.shows("nothing was taken away"), "top breaks nothing if the holder that it asked about has left")
    t.ok(isinstance(t.outcome(second.token_of, fd), int), "the next holder keeps the lock after a stale confirmation")
    os.kill(reader, signal.SIGCONT)


def test():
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
        t.ok(screen.shows("No answer for", "lockfsd hangs"), "top reports a daemon that hangs")
        screen.type("q")
        t.ok(t.comes_true(lambda: screen.lines() == []), "q ends top while the daemon hangs")
    finally:
        node.resume()
    t.same(t.run([LOCKFS, "top", "--mount", t.base()]).returncode, 69, "top exits with 69 outside a lockfs")


t.main(test)
