#!/usr/bin/python3 -B
"""No other program can take the daemon's cluster port during a live restart (rule C18)."""

import ctypes
import os
import re
import signal
import socket
import time

import cluster_test as c
import supervised_test as s
from cluster_test import t

SYS_PIDFD_GETFD = 438


def stop_listening(pid):
    """Shuts down the listening sockets of another process, which frees their ports."""
    process = os.pidfd_open(pid)
    for name in os.listdir("/proc/%d/fd" % pid):
        if t.outcome(os.readlink, "/proc/%d/fd/%s" % (pid, name)).startswith("socket:"):
            with socket.socket(fileno=ctypes.CDLL(None).syscall(SYS_PIDFD_GETFD, process, int(name), 0)) as copy:
                if copy.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                    copy.shutdown(socket.SHUT_RDWR)


t.AGENT_CALLS.update(listen=lambda host, port: socket.create_server((host, port)).detach(), stop_listening=stop_listening)


def go_on(node):
    """Lets a stalled worker run. Returns whether it serves."""
    before = s.worker_starts(node)
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    return t.comes_true(lambda: s.worker_starts(node) > before)


class Holder:
    def __init__(self, node):
        node.make_unlimited()
        self.agent = node.agent()
        self.fd = self.agent.acquire(node.unlimited("held"))
        self.token = self.agent.token_of(self.fd)

    def holds(self):
        return c.token_or_errno(self.agent, self.fd) == self.token


def check_port_is_kept(node, holder, when, begin_gap=None, gap_s=0):
    intruder = node.agent()
    intruder.setuid(65534)
    worker = str(node.worker())
    kill = s.stall(node)
    (begin_gap or kill)()
    t.wait_until(lambda: t.cat(node.environment["LOCKFS_TEST_FLAG"]) not in ("", worker))
    t.fails("EADDRINUSE", "%s, another program cannot take the port" % when, intruder.listen, "0.0.0.0", c.PORT)
    time.sleep(gap_s)
    t.ok(go_on(node) and holder.holds(),
         "the next worker keeps the lock after another program has tried to take its port")
    intruder.kill()


def replace_supervisor(node):
    """Kills the supervisor, and waits until its replacement has entered its event loop."""
    node.process.kill()
    node.wait_for_log("the supervisor has died")
    new = re.search(r"process (\d+) takes its place", node.log())[1]
    proc = "/proc/%d/root/proc/%s/" % (node.init.outer_pid, new)
    t.wait_until(lambda: any("signalfd" in t.outcome(os.readlink, proc + "fd/" + name)
                             for name in os.listdir(proc + "fd")) and "(sleeping)" in t.cat(proc + "status"))


def crashes_and_reloads():
    node = s.SingleNode("--listen", "0.0.0.0:%d" % c.PORT, environment=s.stallable("crashes")).start()
    holder = Holder(node)
    check_port_is_kept(node, holder, "after a crash")
    check_port_is_kept(node, holder, "in a reload", lambda: node.process.send_signal(signal.SIGUSR2))
    replace_supervisor(node)
    check_port_is_kept(node, holder, "with another supervisor")
    node.die()


def listens_later():
    for name in ("first", "second"):
        node = s.SingleNode(environment=s.stallable(name)).start()
        holder = Holder(node)
        if name == "second":
            replace_supervisor(node)
        node.member("add", "--print-only")
        check_port_is_kept(node, holder, "after a join token under the %s supervisor" % name)
        node.die()


def name_has_another_address():
    node = s.SingleNode("--listen", "moving:%d" % c.PORT)
    hosts = node.home + "/hosts"
    t.put(hosts, "127.0.0.2 moving\n", t.PLAIN)
    node.init.run("mount", "--bind", hosts, "/etc/hosts")
    holder = Holder(node.start())
    for host in ("0.0.0.0", "127.0.0.3"):
        t.put(hosts, host + " moving\n", t.PLAIN | os.O_TRUNC)
        t.ok(s.crash(node) and holder.holds(), "the name in --listen now stands for " + host)
    node.wait_for_log("on 127.0.0.3:%d" % c.PORT)
    t.fails("EADDRINUSE", "listening on the worker's new address", holder.agent.listen, "127.0.0.3", c.PORT)
    t.ok(t.comes_true(lambda: isinstance(t.outcome(holder.agent.listen, "127.0.0.2", c.PORT), int)),
         "the worker has freed its first address")
    node.die()


def ports_in_use():
    node = s.SingleNode("--listen", "127.0.0.1:7199", "--metrics-listen", "7198", environment=s.stallable("use")).start()
    holder = Holder(node)
    intruder = node.agent()
    s.stall(node)()
    intruder.listen("127.0.0.1", 7198)
    t.ok(go_on(node) and holder.holds(), "no lock is lost if another program takes the metrics port")
    s.stall(node)()
    intruder.stop_listening(node.process.number)
    listener = intruder.listen("127.0.0.1", 7199)
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    node.wait_for_log("cannot listen")
    intruder.close(listener)
    t.ok(holder.holds(), "a worker waits for a port that was not kept")
    node.die()


def peers_wait():
    """No worker runs for three seconds, so the other nodes time out and close some of their connections to it."""
    cluster = s.cluster("--ttl", "120s", "--election-ms", "200", "--heartbeat-ms", "40", environment=s.stallable)
    node = cluster.followers()[0]
    check_port_is_kept(node, Holder(node), "on a node that has joined", gap_s=3)
    t.ok(t.comes_true(node.serves), "the other nodes reach the next worker after a long gap")
    c.check_equal(cluster)


def test():
    for part in (crashes_and_reloads, listens_later, name_has_another_address, ports_in_use, peers_wait):
        t.note(part.__name__)
        part()


t.main(test)
