#!/usr/bin/python3 -B
"""Tests that the daemon never blocks on another program that hangs.

If nobody reads its log, the daemon still grants locks, counts the messages that it drops, and waits only one
second for the reader when it exits. It does not wait for a name server that hangs.

The test mounts a private /dev and plays the syslog daemon on /dev/log.
"""

import os
import re
import signal
import socket
import subprocess
import tempfile

import lockfs_test as t

DEVICES = "null zero full random urandom fuse tty ptmx".split()


def own_dev():
    """Mounts a minimal /dev, which only this test sees."""
    with tempfile.TemporaryDirectory() as made:
        subprocess.run(["mount", "-t", "tmpfs", "none", made], check=True)
        subprocess.run(["cp", "-a", *("/dev/" + name for name in DEVICES), made], check=True)
        os.mkdir(made + "/shm")
        subprocess.run(["mount", "--move", made, "/dev"], check=True)


class Log:
    """A fake syslog daemon on /dev/log, which reads only when the test tells it to."""

    def __init__(self):
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        if os.path.exists("/dev/log"):
            os.unlink("/dev/log")
        self.socket.bind("/dev/log")
        self.lines = []

    def fill(self):
        """Fills the socket until not even a new sender finds room."""
        while True:
            sender = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            sender.connect("/dev/log")
            sent = 0
            try:
                while True:
                    sender.send(b"<14>filler", socket.MSG_DONTWAIT)
                    sent += 1
            except BlockingIOError:
                if not sent:
                    return

    def read(self):
        """Returns all messages received so far, without their syslog headers and without those of fill()."""
        while True:
            try:
                text = self.socket.recv(65536, socket.MSG_DONTWAIT).decode()
            except BlockingIOError:
                return self.lines
            if "filler" not in text:
                self.lines.append(re.sub(r"^<\d+>.{15} lockfsd\[\d+\]: ", "", text))

    def has(self, word):
        return t.wait_until(lambda: any(word in line for line in self.read()))


def in_background(node, **named):
    """Starts the daemon without -f, and returns the PID of its worker."""
    named = {"stderr": subprocess.DEVNULL, **named}
    subprocess.run([word for word in node.argv() if word != "-f"], check=True, timeout=60 * t.SLOW,
                   stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, **named)
    return node.worker_pid()


def ended(pid, timeout_s=60):
    try:
        pidfd = os.pidfd_open(pid)
    except ProcessLookupError:
        return True
    return bool(t.select.select([pidfd], [], [], timeout_s * t.SLOW)[0])


# The log escapes each control character as four bytes, so a few messages with this name fill a buffer.
LONG = "\x01" * 200


def revoke(node, count):
    """
    Revokes claims, each of which logs a message without a rate limit. Returns whether all calls
    were answered.
    """
    for path in (node.path("long"), node.path("long", LONG), node.path("long", LONG, LONG)):
        if not os.path.exists(path):
            os.mkdir(path)
    agent = t.Agent()
    for n in range(count):
        agent.begin("acquire", node.path("long", LONG, LONG, "claim%d" % n))
        if not agent.ready(20):
            break
        fd = agent.finish()
        agent.on_loss(fd, signal.SIGUSR1)  # get a signal instead of being killed
        agent.begin("force", node.path("long", LONG, LONG, "claim%d" % n))
        if not agent.ready(20):
            break
        agent.finish()
        agent.close(fd)
    else:
        agent.kill()
        return True
    return False


def numbers(lines):
    """Returns the numbers of the claims that the lines name, and the counts of missing messages."""
    logged = [int(found[1]) for line in lines for found in [re.search(r"/claim(\d+): ", line)] if found]
    missing = [int(found[1]) for line in lines
               for found in [re.search(r"(\d+) messages were dropped", line)] if found]
    return logged, missing


def syslog_blocked():
    log = Log()
    node = t.Node()
    pid = in_background(node)
    t.ok(log.has("serves " + node.mount), "syslog gets the message that the daemon is serving")
    log.fill()
    if not t.ok(revoke(node, 150), "locks are granted and revoked while nobody reads the log"):
        os.kill(pid, signal.SIGKILL)
        return
    t.ok(log.has("were dropped"), "syslog reports missing messages once it is read again")
    logged, missing = numbers(log.lines)
    t.same(logged, list(range(len(logged))), "syslog has the messages before the gap, in order")
    t.same(len(logged) + sum(missing), 150, "the count of messages missing from syslog is right")
    t.ok(revoke(node, 1) and log.has("claim0: "), "syslog gets new messages after the gap")

    log.fill()
    revoke(node, 1)
    os.kill(pid, signal.SIGTERM)
    t.ok(ended(pid), "the daemon ends although nobody reads syslog")


def stderr_blocked():
    """The daemon runs in the foreground, and its stderr is a pipe that is almost full."""
    read, write = os.pipe()
    os.set_blocking(write, False)
    node = t.Node()
    with open(node.log_path, "a"):
        node.process = subprocess.Popen(node.argv(), stdin=subprocess.DEVNULL, stderr=write)
    t.wait_until(node.is_up)
    size = 0
    try:
        while True:
            size += os.write(write, b"filler\n" * 512)
    except BlockingIOError:
        pass
    os.set_blocking(write, True)
    os.read(read, 4096)
    if not t.ok(revoke(node, 150), "locks are granted and revoked while nobody reads stderr"):
        node.kill()
        return
    text = b""
    while b"were dropped" not in text and t.select.select([read], [], [], 20 * t.SLOW)[0]:
        text += os.read(read, 65536)
    lines = text.decode(errors="replace").splitlines()
    logged, missing = numbers(lines)
    t.same(logged, list(range(len(logged))), "stderr has the messages before the gap, in order")
    t.same(len(logged) + sum(missing), 150, "the count of messages missing from stderr is right")
    os.set_blocking(write, False)
    try:
        while True:
            os.write(write, b"filler\n" * 512)
    except BlockingIOError:
        pass
    os.set_blocking(write, True)
    node.process.terminate()
    t.same(node.wait(), 0, "the daemon ends although nobody reads stderr")
    os.close(read)
    os.close(write)


def blocked_at_start():
    """Before the daemon goes to the background, it writes to syslog and to stderr."""
    log = Log()
    log.fill()
    read, write = os.pipe()
    os.set_blocking(write, False)
    try:
        while True:
            os.write(write, b"filler\n")
    except BlockingIOError:
        pass
    os.set_blocking(write, True)
    node = t.Node()
    pid = t.outcome(in_background, node, stderr=write)
    t.ok(t.comes_true(node.is_up), "the daemon starts although nobody reads syslog or stderr")
    t.ok(log.has("serves " + node.mount), "syslog gets the message of the start once it is read")
    t.same([line for line in log.lines if "is new" in line and node.data in line],
           [node.data + " is new: this node starts a single-node cluster, whose tokens begin at 1. "
            "Its locks exclude only the machines that join it"],
           "syslog gets the messages from before the daemon went to the background")
    os.close(write)
    text = b""
    while part := os.read(read, 65536):
        text += part
    t.ok(b" is new" in text, "stderr gets the messages of the start, and is then closed")
    os.kill(pid, signal.SIGTERM)
    t.ok(ended(pid), "a daemon whose log was blocked at its start ends on SIGTERM")


def journal():
    """systemd connects stderr to the journal, and sets JOURNAL_STREAM. syslog leads to the journal too."""
    log = Log()
    node = t.Node()
    path = os.path.join(t.base(), "journal")
    with open(path, "w") as file:
        status = os.fstat(file.fileno())
        stream = "%d:%d" % (status.st_dev, status.st_ino)
        pid = in_background(node, stderr=file, env=dict(os.environ, JOURNAL_STREAM=stream))
    log.has("serves " + node.mount)
    with open(path) as file:
        lines = log.lines + file.read().splitlines()
    t.same(len([line for line in lines if " is new" in line]), 1,
           "under systemd a message of the start is logged once")
    os.kill(pid, signal.SIGTERM)
    ended(pid)
    with open(path, "w") as file:
        status = os.fstat(file.fileno())
        stream = "%d:%d" % (status.st_dev, status.st_ino)
        result = subprocess.run([t.LOCKFSD, "--data", node.data, "--ttl", "7", node.mount],
                                stderr=file, env=dict(os.environ, JOURNAL_STREAM=stream),
                                check=False, timeout=60 * t.SLOW)
    with open(path) as file:
        t.ok(result.returncode == t.EXIT_REFUSED and file.read().count("--ttl") == 1,
             "under systemd the reason for a refused start is on stderr once")
    t.same([line for line in log.read() if "--ttl" in line], [],
           "under systemd the reason for a refused start is not repeated in syslog")
    t.run([t.LOCKFSD, "--data", node.data, "--ttl", "7", node.mount])
    t.ok(log.has("--ttl"), "without systemd the reason for a refused start goes to syslog")


def broken_assertion():
    """A failed assertion is logged and ends the worker, even if nobody reads the log."""
    log = Log()
    for reads in (True, False):
        node = t.Node()
        pid = in_background(node, env=dict(os.environ, **t.preload("break_assertion")))
        if not reads:
            log.fill()
        os.kill(pid, signal.SIGPWR)
        t.ok(ended(pid), "a failed assertion ends the worker, whether or not its log is read")
        if reads:
            t.ok(log.has("please report it: tests/mount/preload/break_assertion.c:"), "a failed assertion is logged")
        t.ok(t.comes_true(lambda: node.worker_pid() != pid and node.is_up()),
             "another worker takes over after a failed assertion")
        os.kill(node.worker_pid(), signal.SIGTERM)
        t.wait_until(lambda: not t.daemon_pids(node.data), 60)


def resolver_hangs():
    """The address of a peer is a host name, and the name server never answers."""
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    address = t.own_address()
    server.bind((address, 53))
    path = os.path.join(t.base(), "resolv.conf")
    with open(path, "w") as file:
        file.write("nameserver %s\noptions timeout:30 attempts:5\n" % address)
    subprocess.run(["mount", "--bind", path, "/etc/resolv.conf"], check=True)
    node = t.Node("--listen", address + ":7101").start()
    other = t.Node("--listen", address + ":7102").start("--join", node.new_join_token())
    name = t.status(other)["node"]
    other.stop()
    node.member("move", name, "node2.lockfs.test:7101")
    node.stop()
    node.spawn()
    t.ok(t.comes_true(node.is_up), "the daemon starts while the name server hangs")
    t.ok(t.select.select([server], [], [], 20 * t.SLOW)[0], "the daemon has asked the name server")
    node.process.terminate()
    t.same(node.wait(20), 0, "the daemon ends while the name server hangs")
    server.close()


def test():
    own_dev()
    syslog_blocked()
    stderr_blocked()
    blocked_at_start()
    journal()
    broken_assertion()
    resolver_hangs()


t.main(test)
