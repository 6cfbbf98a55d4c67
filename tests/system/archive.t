#!/usr/bin/python3 -B
"""Tests the release archive for amd64 in chroots that contain nothing else: no shell, libraries, terminfo or
time zones.
"""

import os
import re
import shutil
import subprocess

import system_test as s
from system_test import c, t

# This lists neither `files` nor `dns`. The static programs must work regardless.
NSSWITCH = "hosts: myhostname resolve [!UNAVAIL=return] sss\npasswd: sss\ngroup: sss\n"
SERVER = "first.lockfs.test"


class Machine:
    def __init__(self, node, dns):
        self.node = node
        self.root = s.archive("amd64", "%s/%s.root" % (t.base(), node.name))
        for name in ("proc", "dev"):
            os.mkdir("%s/%s" % (self.root, name))
        t.put(self.root + "/etc/nsswitch.conf", NSSWITCH, t.PLAIN)
        t.put(self.root + "/etc/resolv.conf", "nameserver %s\n" % dns, t.PLAIN)
        # A program that tries to load a shared library would block on this FIFO.
        os.mkfifo(self.root + "/etc/ld.so.cache")
        node.init.run("sh", "-ec", 'mount --bind "$0" "$0"; mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"',
                      self.root)
        t.at_end(self.end)

    def end(self):
        self.node.die()
        t.run(["chattr", "-i", self.root + "/locks"])

    def argv(self, *words):
        return ["env", "-i", "LANG=en_US.UTF-8", "TERM=xterm", shutil.which("chroot"), self.root, *words]

    def outside(self, *argv):
        return tuple(self.node.shared_agent().code_and_output(list(argv)))

    def lockfs(self, *words):
        return self.outside(*self.argv("/bin/lockfs", *words))

    def spawn(self, *argv):
        return c.Process(self.node.init, list(argv), self.node.log_path, {})

    def succeeds(self, label, *words):
        code, said = self.lockfs(*words)
        if not t.same(code, 0, label):
            t.note(said)
        return said

    def worker(self):
        return int(t.cat(self.root + "/var/lib/lockfs/lock"))

    def is_excluded(self):
        return self.lockfs("run", "--try", "/locks/job", "--", "/bin/lockfs", "--version")[0] == 75


def make_cluster(first, second):
    first.spawn("dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file",
                "--host-record=%s,%s" % (SERVER, first.node.host))
    t.wait_until(lambda: second.outside("busybox", "nslookup", "-type=a", SERVER, first.node.host)[0] == 0)
    t.put(first.root + "/etc/lockfs/conf.d/test.conf", "address %s:7101\nmetrics-listen 7102\n" % SERVER, t.PLAIN)
    first.succeeds("lockfs init starts a daemon", "init")
    join_token = first.lockfs("member", "add", "--print-only")[1].strip()
    t.ok(join_token.startswith(SERVER + ":7101/"), "the join token has only a name that the DNS server knows")
    second.succeeds("a machine joins by that name", "join", join_token)


def lock_and_live_restart(first, second):
    """`lockfs web` serves as the long-running command, since the chroot has no other programs."""
    holder = first.spawn(*first.argv("/bin/lockfs", "run", "/locks/job", "--", "/bin/lockfs", "web"))
    first.node.wait_for_log("http://")
    t.ok(second.is_excluded(), "lockfs run excludes the other machine")
    before = first.worker()
    first.node.init.run("kill", "-KILL", str(before))
    t.wait_until(lambda: t.outcome(first.worker) != before and first.lockfs("ls")[0] == 0)
    t.ok(second.is_excluded() and holder.poll() is None, "the lock survives a live restart")
    t.same(first.outside(*first.argv("/sbin/lockfsd", "--reload", str(first.worker())))[0], 0, "a reload succeeds")
    t.ok(second.is_excluded() and holder.poll() is None, "the lock survives the reload")
    return holder


def reports(first, second):
    page = re.search(r"http://\S+", first.node.log())[0]
    t.ok("<title>" in first.outside("curl", "-fsS", "--compressed", page)[1], "lockfs web serves its page")
    t.ok(t.comes_true(lambda: "lockfs_failures_tolerated" in
                      first.outside("curl", "-fsS", "http://127.0.0.1:7102/metrics")[1]), "the daemon serves metrics")
    t.ok(re.search(r'"user": ?"0"', second.lockfs("ls", "--json")[1]), "a user who is not in /etc/passwd is shown by number")
    said = second.lockfs("doctor")[1]
    t.ok("vote" in said, "lockfs doctor examines the cluster")
    t.note(said)

    tmux = ["tmux", "-S", t.base() + "/tmux", "-f", "/dev/null"]
    second.node.init.run(*tmux, "new-session", "-d", *second.argv("/bin/lockfs", "top"))
    for keys, text, label in (([], "/job", "lockfs top shows the lock without terminfo"),
                              (["/", "nothing", "Enter"], "nothing", "lockfs top reads keys without terminfo")):
        second.node.init.run(*tmux, "send-keys", *keys)
        t.ok(t.comes_true(lambda text=text: text in second.outside(*tmux, "capture-pane", "-p")[1]), label)
    second.node.init.run(*tmux, "kill-server")


def what_is_missing(machine):
    version = ("--", "/bin/lockfs", "--version")
    machine.succeeds("a job runs once a day without time zones", "run", "--once-per", "day", "/locks/daily", *version)
    for words, text in ((("run", "--once-per", "day", "--time-zone", "Europe/Berlin", "/locks/b", *version), "tzdata"),
                        (("run", "/locks/c", "-c", "true"), "/bin/sh"),
                        (("create", "--group", "of-ldap", "/locks/d"), "GID")):
        code, said = machine.lockfs(*words)
        if not t.ok(code != 0 and text in said, "lockfs %s fails, and names %s" % (" ".join(words[:3]), text)):
            t.note(said)
    machine.succeeds("a group can be given by its number", "create", "--group", "4711", "/locks/d")


def installation(machine):
    """Runs the install script with only BusyBox, as on Alpine."""
    def shell(script):
        code, said = machine.outside(*machine.argv("/busybox/sh", "-ec", "export PATH=/usr/local/bin:/usr/local/sbin:"
                                                   "/busybox:/sbin; " + script))
        t.note(said)
        return code, said

    os.mkdir(machine.root + "/busybox")
    shutil.copy("/bin/busybox", machine.root + "/busybox")
    for name in subprocess.check_output(["/bin/busybox", "--list"], text=True).split():
        if name != "busybox":
            os.symlink("busybox", machine.root + "/busybox/" + name)
    os.symlink("/busybox/busybox", machine.root + "/bin/sh")
    s.archive("amd64", machine.root + "/new")
    t.same(shell("/new/install; lockfs init; lockfs lock --reason test /locks/kept")[0], 0, "the archive is installed with BusyBox")
    t.same(shell("/new/install; lockfsd --reload $(cat /var/lib/lockfs/lock); lockfs ls | grep kept")[0], 0,
           "an upgrade without systemd keeps a lock")
    t.ok("stop lockfsd first" in shell("/new/install --remove")[1], "nothing is removed under a running daemon")
    shell("kill $(cat /var/lib/lockfs/lock)")
    t.wait_until(lambda: shell("/usr/local/libexec/lockfs/install --remove")[0] == 0)
    t.same(shell("test ! -e /locks -a -e /var/lib/lockfs/cluster; ! find /usr/local -type f | grep .")[0], 0,
           "uninstalling removes the guard and all files, and keeps the data")


def test():
    nodes = list(c.Cluster())
    first, second, third = (Machine(node, nodes[0].host) for node in nodes)
    s.check_lto(first.root + "/sbin/lockfsd", "the daemon of the archive")
    make_cluster(first, second)
    holder = lock_and_live_restart(first, second)
    reports(first, second)
    holder.terminate()
    t.ok(t.comes_true(lambda: not second.is_excluded()), "the lock is free after its command")
    what_is_missing(second)
    installation(third)


t.main(test, limit_s=600)
