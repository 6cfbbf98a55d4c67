#!/usr/bin/python3 -B
"""Tests that real servers survive the outages that their locks survive, and are stopped before their standbys start.

ActiveMQ and Lucene check their locked file while they work, and shut down at the first error. Postfix locks with a
lowered effective user. All three run on one node of a cluster with the default settings, and each has a standby that
keeps trying on another node. Whichever of the two works appends the name of its node to a record outside lockfs.
"""

import glob
import itertools
import os
import re
import signal
import time

import system_test as s
from system_test import c, t

import fenced_test

SHORT_CUT_S = 6
LOST_QUORUM_S = 60
# How long the test waits for something that takes seconds on an idle machine.
PATIENCE_S = 120
# A server has survived if it writes so many more lines. They take longer than a call needs to time out.
PROOF_LINES = 10
COMPLAINT = r".*(?:ERROR|Exception|fatal|warning).*"

JARS = ["activemq-broker", "activemq-client", "activemq-kahadb-store", "activemq-openwire-legacy", "activemq-protobuf",
        "geronimo-j2ee-management-1.1-spec", "geronimo-jms_1.1_spec", "hawtbuf", "slf4j-api", "slf4j-simple",
        "lucene-core-8*"]

# Postfix is not installed, so it borrows a user and a group that every Debian has.
MAIN_CF = """compatibility_level = 3.6
daemon_directory = {root}/usr/lib/postfix/sbin
shlib_directory = {root}/usr/lib/postfix
meta_directory = {root}/etc/postfix
import_environment = MAIL_CONFIG LD_LIBRARY_PATH
data_directory = {locks}
queue_directory = {queue}
mail_owner = mail
setgid_group = daemon
myhostname = mail.example.org
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
smtpd_peername_lookup = no
local_recipient_maps =
alias_maps =
maillog_file = /dev/stdout
"""
MASTER_CF = """25 inet n - n - - smtpd
proxymap unix - - n - - proxymap
postlog unix-dgram n - n - 1 postlogd
"""
# Appends $2 to the file $1 whenever the local Postfix greets it. It holds no lock, and is never fenced.
SMTP_CLIENT = """
import smtplib, sys, time
while True:
    try:
        with smtplib.SMTP("127.0.0.1", local_hostname="client", timeout=5), open(sys.argv[1], "a") as record:
            print(sys.argv[2], file=record)
    except OSError:
        pass
    time.sleep(1)
"""


def local(*names):
    """A path on the disk of each machine. There, `locks` leads to the machine's mount."""
    return os.path.join(t.base(), "local", *names)


def java(*words):
    jars = [path for name in JARS for path in glob.glob("/usr/share/java/%s.jar" % name)]
    return ["java", "-XX:-UsePerfData", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m",
            "-cp", ":".join([t.base(), *jars]), *words]


class Server:
    """One application, with its `active` process on the node `first`, and its `standby` on `second`."""

    def __init__(self, first, second):
        self.first, self.second, self.name = first, second, type(self).__name__
        self.shared = "%s/%s" % (t.base(), self.name)
        self.record = self.shared + ".record"
        self.locks = local("locks", "files", self.name)
        self.active = self.standby = None
        os.mkdir(self.shared)
        first.init.run("mkdir", self.locks)
        self.prepare()
        t.at_end(self.kill)

    def prepare(self):
        pass

    def log_path(self, node):
        return "%s.%s.log" % (self.shared, node.name)

    def spawn(self, node, argv):
        return c.Process(node.init, ["setsid", *argv], self.log_path(node), {})

    def start(self):
        self.kill()
        c.touch(self.record)
        self.active = self.spawn(self.first, self.argv(self.first))
        if not t.comes_true(lambda: self.lines() or self.active.poll() is not None, PATIENCE_S) or not self.lines():
            raise RuntimeError("%s does not start: %s" % (self.name, t.cat(self.log_path(self.first))))
        self.standby = self.spawn(self.second, self.standby_argv(self.second))

    def standby_argv(self, node):
        return self.argv(node)

    def kill(self):
        """Ends both processes with their children, and waits until their lock is free."""
        for node, process in (self.second, self.standby), (self.first, self.active):
            if process:
                node.init.run_program(["pkill", "-KILL", "--session", str(process.number)])
                process.wait()
        t.wait_until(lambda: t.outcome(self.first.cat, ".lockfs", "holders").count(self.name) == 0, PATIENCE_S)

    def lines(self):
        return t.cat(self.record).split()

    def state(self):
        return fenced_test.state(self.first, self.active.number)

    def is_as_started(self):
        return self.state() == "runs" and self.second.name not in self.lines()

    def same(self, got, wanted, name):
        if not t.same(got, wanted, name % self.name):
            t.note("\n".join(re.findall(COMPLAINT, t.cat(self.log_path(self.first)))[-3:]))


class ActiveMQ(Server):
    def argv(self, node):
        return java("Broker", self.shared, self.locks, local("activemq"), self.record, node.name)


class Lucene(Server):
    def prepare(self):
        self.first.init.run("touch", self.locks + "/write.lock")
        os.symlink(self.locks + "/write.lock", self.shared + "/write.lock")

    def argv(self, node):
        return java("Indexer", self.shared, self.record, node.name)


class Postfix(Server):
    def prepare(self):
        self.root = self.shared + "/root"
        s.unpack("bookworm", s.must("dpkg", "--print-architecture").strip(), self.root, "postfix")
        t.put(self.shared + "/main.cf", MAIN_CF.format(root=self.root, locks=self.locks, queue=local("queue")), t.PLAIN)
        t.put(self.shared + "/master.cf", MASTER_CF, t.PLAIN)
        # The file exists after any earlier start. If the master created it, it would also count as a lockfile.
        self.first.init.run("touch", self.locks + "/master.lock")
        self.first.init.run("chown", "-R", "mail", self.locks)
        for node in self.first, self.second:
            node.init.run("install", "-d", "-o", "mail", *(local("queue", name) for name in ("pid", "private", "public")))
            self.spawn(node, ["python3", "-c", SMTP_CLIENT, self.record, node.name])

    def argv(self, _):
        return ["env", "LD_LIBRARY_PATH=%s/usr/lib/postfix" % self.root, self.root + "/usr/lib/postfix/sbin/master",
                "-c", self.shared, "-d"]

    def standby_argv(self, node):
        return ["sh", "-c", 'until "$@"; do sleep 1; done', "-", *self.argv(node)]


def check_survival(cluster, servers, outage):
    cluster.heal()
    cluster.wait_ready()
    goals = {server: len(server.lines()) + PROOF_LINES for server in servers}
    for server, goal in goals.items():
        t.comes_true(lambda: len(server.lines()) >= goal or server.state() == "ended", PATIENCE_S)
        server.same((server.state(), len(server.lines()) >= goal, set(server.lines())), ("runs", True, {server.first.name}),
                    "%s goes on working after " + outage + ", and its standby has not started")


def short_cut(cluster, first, servers):
    cluster.isolate(first)
    time.sleep(SHORT_CUT_S)
    check_survival(cluster, servers, "a cut of %d s" % SHORT_CUT_S)


def lost_quorum(cluster, _, servers):
    cluster.drop([(node, other) for node in cluster for other in cluster.others(node)])
    time.sleep(LOST_QUORUM_S)
    for server in servers:
        server.same(server.state(), "paused", "%s is paused while the quorum is lost")
    check_survival(cluster, servers, "%d s without a quorum" % LOST_QUORUM_S)


def long_cut(cluster, first, servers):
    states = {}

    def all_have_moved():
        for server in servers:
            if server not in states and server.second.name in server.lines():
                states[server] = server.state()
        return len(states) == len(servers)

    cluster.isolate(first)
    t.comes_true(all_have_moved, PATIENCE_S)
    for server in servers:
        server.same(states.get(server, "the standby has not started"), "paused",
                    "%s is paused when its standby starts in a long cut")
    cluster.heal()
    cluster.wait_ready()
    goals = {server: server.lines().count(server.second.name) + PROOF_LINES for server in servers}
    for server, goal in goals.items():
        t.ok(t.comes_true(lambda: server.lines().count(server.second.name) >= goal, PATIENCE_S),
             "the standby of %s goes on working after the cut" % server.name)
        t.comes_true(lambda: server.active.poll() is not None)
        server.same(server.active.poll(), -signal.SIGKILL, "the former %s is killed after the cut")
        server.same([name for name, _ in itertools.groupby(server.lines())], [first.name, server.second.name],
                    "the former %s has never worked after the start of its standby")


def test():
    s.must("javac", "-d", t.base(), *java()[-2:], *glob.glob(t.REPOSITORY + "/tests/system/servers/*.java"))
    cluster = c.Cluster().start()
    first, second = cluster.followers()
    os.mkdir(local())
    for node in first, second:
        node.init.run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", local())
        node.init.run("ln", "-s", node.mount, local("locks"))
    servers = [kind(first, second) for kind in (ActiveMQ, Lucene, Postfix)]
    for outage in short_cut, lost_quorum, long_cut:
        # The same processes meet all outages. One that has failed is replaced, so that the later checks still count.
        for server in servers:
            if not server.active or not server.is_as_started():
                server.start()
        outage(cluster, first, servers)


t.main(test, limit_s=1200)
