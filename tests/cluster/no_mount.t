#!/usr/bin/python3 -B
"""When `no-mount` is added to its configuration, the daemon gives up its mount point and waits for `lockfs join`.
Two concurrent join commands both succeed."""

import os
import select
import shutil
import signal
import socket
import subprocess
import tempfile

from cluster_test import t

LOCKFS = t.BUILD + "/lockfs"


class Machine:
    """Runs commands with a private /etc for their configuration, and with systemd hidden."""

    def __init__(self, port):
        self.root = tempfile.mkdtemp(dir=t.base())
        self.mount, self.data = self.root + "/locks", self.root + "/data"
        self.conf = self.root + "/etc/lockfs/conf.d/vote.conf"
        os.makedirs(os.path.dirname(self.conf))
        for name in ("hosts", "ld.so.cache", "machine-id"):
            if os.path.exists("/etc/" + name):
                shutil.copy("/etc/" + name, self.root + "/etc")
        with open(self.root + "/etc/lockfs/lockfsd.conf", "w") as file:
            file.write("data %s\nlisten %s:%d\n" % (self.data, t.own_address(), port))
        t.at_end(self.end)

    def configure(self, line):
        with open(self.root + "/new", "w") as file:
            file.write(line + "\n")
        os.rename(self.root + "/new", self.conf)

    def lockfs(self, *words):
        return self.run(LOCKFS, *words)

    def run(self, *argv):
        script = 'mount -n -t tmpfs tmpfs /run && mount -n --bind "$0/etc" /etc && exec "$@"'
        code, said = t.code_and_output(["unshare", "--mount", "sh", "-c", script, self.root, *argv])
        t.note(said)
        return code, said

    def start_service(self, **environment):
        with open(self.root + "/log", "w") as log:
            service = subprocess.Popen([t.LOCKFSD, "--config", self.root + "/etc/lockfs/lockfsd.conf",
                                        "--wait-for-cluster", "--foreground"],
                                       stderr=log, env=dict(os.environ, **environment))
        t.at_end(lambda: t.note(t.cat(log.name)))
        t.at_end(lambda: stop(service))
        return service

    def worker(self):
        return int(t.cat(self.data + "/lock") or 0) if os.path.exists(self.data + "/lock") else 0

    def end(self):
        """Stops the daemon, if `lockfs join` has started one."""
        if self.worker() and os.path.exists("/proc/%d" % self.worker()):
            worker = os.pidfd_open(self.worker())
            signal.pidfd_send_signal(worker, signal.SIGTERM)
            select.select([worker], [], [], 60 * t.SLOW)


def stop(service):
    service.terminate()
    return service.wait()


def is_ready(manager):
    while not manager.recv(4096).startswith(b"READY=1"):
        pass
    return True


def reloads(service):
    return t.comes_true(lambda: t.run([t.LOCKFSD, "--reload", str(service.pid)]).returncode == 0)


def while_it_waits(first, manager):
    tiny = Machine(7111)
    tiny.configure("mount " + tiny.mount)
    service = tiny.start_service(NOTIFY_SOCKET=manager.getsockname())
    t.ok(is_ready(manager) and os.path.exists(tiny.mount + "/NO-CLUSTER-YET"), "the service waits on its mount point")
    tiny.configure("no-mount")
    t.ok(is_ready(manager), "the service tells systemd again that it is ready after the line no-mount")
    t.same((tiny.mount in t.cat("/proc/self/mountinfo"), os.path.exists(tiny.mount)), (False, False),
           "no-mount leaves neither a guard nor a plain directory")
    t.ok(reloads(service), "the service can be reloaded while it waits without a mount")
    code, said = tiny.lockfs("init")
    t.same((code, "cannot start a cluster" in said), (t.EXIT_REFUSED, True), "lockfs init is refused without a mount")
    t.same(tiny.lockfs("join", first.new_join_token("add", "--valid", "1ms"))[0], t.EXIT_REFUSED,
           "a join with an expired join token fails")
    join_token = first.new_join_token()
    code, said = tiny.lockfs("join", join_token)
    t.same((code, "has joined" in said), (0, True), "lockfs join succeeds without a mount")
    t.ok("PPid:\t%d\n" % service.pid in t.cat("/proc/%d/status" % tiny.worker()),
         "the waiting service itself has become the member")
    t.ok(reloads(service), "a member without a mount can be reloaded")
    code, said = tiny.lockfs("join", join_token)
    t.same((code, "already" in said), (0, True), "a second join changes nothing")
    code, said = tiny.lockfs("join", "nonsense")
    t.same((code, "nothing has changed" in said), (t.EXIT_REFUSED, True),
           "a join with another join token leaves a member as it was")


def without_daemon(first):
    tiny = Machine(7112)
    tiny.configure("no-mount")
    t.same(tiny.lockfs("join", first.new_join_token())[0], 0, "lockfs join starts a daemon without a mount if none waits")
    t.ok(t.comes_true(lambda: first.member()[1].count("voter") == 3, 60), "both machines get votes")


def twice_at_once(first):
    machine = Machine(7119)
    machine.configure("unguarded\nmount " + machine.mount)
    join_token = first.new_join_token("add", "--learner")
    code, _ = machine.run("sh", "-c", '"$@" & "$@" && wait $!', "sh", LOCKFS, "join", join_token)
    t.same(code, 0, "of two joins at once on one machine, neither fails")


def test():
    first = t.Node("--listen", t.own_address() + ":7101").start()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(t.base() + "/notify")
        manager.settimeout(60 * t.SLOW)
        while_it_waits(first, manager)
    without_daemon(first)
    twice_at_once(first)


t.main(test)
