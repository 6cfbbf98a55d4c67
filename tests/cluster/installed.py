"""
Machines like those that README and the guide describe, for the tests of these documents.

The machines are called web1, web2 and web3, and have a user alice. Each has a root directory of its own, so that
its /locks, /var/lib/lockfs and /etc are not those of the machine that runs the test. /usr/local has what
`make install` has installed, and a small script stands in for systemd.
"""

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios

import cluster_test as c
from cluster_test import t

import documents

# Builds a root directory at $1 from the host's root and the files that were installed below $2.
NEW_ROOT = r"""
    mkdir -p "$1" && mount -t tmpfs tmpfs "$1" && cd / && for name in *; do
        if [ -L "$name" ] || [ "$name" = etc ]; then cp -a "$name" "$1/"
        elif [ -d "$name" ]; then mkdir "$1/$name" && mount --rbind "/$name" "$1/$name"
        fi || exit 1
    done
    mount -t tmpfs tmpfs "$1/run" && mount -t tmpfs tmpfs "$1/var/lib" && cp -a "$2/etc/lockfs" "$1/etc/" &&
    mount --bind "$2/usr/local" "$1/usr/local" && chmod 755 "$1" && mkdir -p "$1/etc/cron.d" &&
    sed -i '/^alice:\|:1000:/d' "$1/etc/passwd" "$1/etc/group" && echo alice:x:1000: >>"$1/etc/group" &&
    echo alice:x:1000:1000::/run/alice:/bin/bash >>"$1/etc/passwd" &&
    install -d -o 1000 -g 1000 "$1/run/alice" && mkdir "$1/run/root"
"""
# A substitute for systemctl that supports only what the documents use.
SYSTEMCTL = r"""#!/bin/sh
[ "$1 $2" = "enable --now" ] || exit 1
unit=/usr/local/lib/systemd/system/$3.service
eval "$(sed -n '/^ExecStart=/{s///; s/--foreground//; p}' "$unit")"
"""
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
PROMPT = "<ready>"


def _run_script(root, script):
    """Runs a script in a machine's root directory, and returns its status and output. Its daemons keep running."""
    result = subprocess.run(["chroot", root, "bash", "-ec", script], stdin=subprocess.DEVNULL,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return result.returncode, result.stdout


def _open_terminal(root, user):
    """Starts an interactive bash in a pseudoterminal, and returns the master side."""
    pid, master = pty.fork()
    if pid == 0:
        modes = termios.tcgetattr(0)
        modes[3] &= ~termios.ECHO
        termios.tcsetattr(0, termios.TCSANOW, modes)
        fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("4H", 50, 200, 0, 0))
        os.execvp("chroot", ["chroot", "--userspec=%s:%s" % (user, user), root, "env", "-i", "-C", "/run/" + user,
                             "HOME=/run/" + user, "PATH=" + PATH, "TERM=dumb", "TZ=" + t.zone_at_noon(), "PS1=" + PROMPT,
                             "bash", "--norc", "--noediting", "+o", "history"])
    _until_prompt(master)
    return master


def _until_prompt(master):
    printed = b""
    while PROMPT.encode() not in printed:
        if not select.select([master], [], [], 50)[0]:
            raise RuntimeError("no prompt after %r" % printed)
        printed += os.read(master, 65536)
    return printed.decode().replace(PROMPT, "").replace("\r", "")


def _type_line(master, line):
    os.write(master, line.encode() + b"\n")
    return _until_prompt(master)


t.AGENT_CALLS.update(run_script=_run_script, open_terminal=_open_terminal, type_line=_type_line)


class Machine:
    def __init__(self, node, files):
        self.node = node
        self.number = node.number
        self.name = "web%d" % node.number
        self.root = "%s/root%d" % (t.base(), node.number)
        self.agent = node.init
        self.terminals = {}
        node.move("192.0.2.%d" % node.number)
        # PIDs of four digits, as on a machine that has run for a while.
        self.agent.run("sh", "-c", "hostname %s; echo %d000 >/proc/sys/kernel/ns_last_pid" % (self.name, node.number + 1))
        # Unmount the lockfs mounts of other tests, which the new mount namespace has inherited.
        self.agent.run_program(["umount", "--all", "--lazy", "--no-canonicalize", "--types", "fuse.lockfs"])
        self.agent.run("bash", "-c", NEW_ROOT, "bash", self.root, files)
        self.keyboard = self.agent.child()

    def run(self, script, name):
        status, output = self.agent.run_script(self.root, script)
        t.note(output)
        t.same(status, 0, "%s: %s" % (self.name, name))
        return output

    def status(self, script):
        return self.agent.run_script(self.root, script)[0]

    def type(self, line, user="root"):
        """Types a line into the terminal of this user, and returns what appears there before the next prompt."""
        if user not in self.terminals:
            self.terminals[user] = self.keyboard.open_terminal(self.root, user)
        return self.keyboard.type_line(self.terminals[user], line)

    def serves(self):
        return self.status("flock -n /locks/serves%d true && rm /locks/serves%d" % (self.number, self.number)) == 0


def make(command, **variables):
    """Runs a command such as `make demo` in the repository, with the flags of the build under test."""
    flags = [word for word in os.environ.get("MAKEFLAGS", "").split() if "jobserver" not in word]
    result = t.run(["bash", "-ec", command], 300, cwd=t.REPOSITORY,
                   env=dict(os.environ, MAKEFLAGS=" ".join(flags), **variables))
    if not t.same(result.returncode, 0, command.partition("\n")[0]):
        t.note(result.stdout + result.stderr)
    return result.stdout


def folder_with(name, **scripts):
    """Makes a folder that all machines see, with a script NAME.sh for each keyword."""
    folder = "%s/%s" % (t.base(), name)
    os.mkdir(folder)
    for file, text in scripts.items():
        t.put("%s/%s.sh" % (folder, file), text, t.PLAIN)
        os.chmod("%s/%s.sh" % (folder, file), 0o755)
    return folder


def three_machines():
    """Returns three machines that have lockfs installed, but do not form a cluster yet."""
    files = t.base() + "/installed"
    make("make install", DESTDIR=files)
    t.put(files + "/usr/local/sbin/systemctl", SYSTEMCTL, os.O_CREAT | os.O_WRONLY)
    os.chmod(files + "/usr/local/sbin/systemctl", 0o755)
    return [Machine(node, files) for node in c.Cluster().nodes]


def start_daemons(machines):
    """Starts the daemons, as installing the package would."""
    for machine in machines:
        machine.run("systemctl enable --now lockfsd", "the daemon starts, and waits for a cluster")


def form_cluster(machines):
    start_daemons(machines)
    machines[0].run("lockfs init", "lockfs init")
    join(machines)


def join(machines):
    """Joins the other machines to the cluster of the first one."""
    join_token = machines[0].run("lockfs member add --uses 2 --print-only", "lockfs member add").strip()
    for machine in machines[1:]:
        machine.run("lockfs join " + join_token, "lockfs join")
    t.wait_until(lambda: machines[0].status("[ $(lockfs member | grep -c ' voter ') = 3 ]") == 0)


# ---- Terminal sessions: the blocks of the language "console"

# "web1# " is root's prompt on web1, "web1$ " that of alice, and "all# " stands for root on each machine.
COMMAND = re.compile(r"^(web\d|all)([#$]) (.*)\n((?:(?!(?:web\d|all)[#$] ).*\n)*)", re.M)
# The test types faster than a person, so it retries these commands until the cluster has caught up. For example, other
# nodes see a release by close(2) only a moment later. Retrying is safe, since a failed attempt changes nothing.
REPEATABLE = re.compile(r"(exec 9>/|cat|ls|ps|lockfs (ls|status|jobs|log)|lockfs member$)\b")
JOIN_TOKEN = re.compile(r"(?:(?<=lockfs join )|(?<=--join ))\S+")
# Output that differs between runs is masked. Tokens do not differ, since each test starts a new cluster.
VARIABLE = [
    (re.compile(r"^\[\d\][-+ ] .*\n", re.M), ""),  # bash reports the end of a job at any later prompt
    (JOIN_TOKEN, "JOIN_TOKEN"),
    (re.compile(r"(\d{4}-\d\d-\d\d |[A-Z][a-z]{2} +\d+ )?\d\d:\d\d(:\d\d)?( [A-Z]{3,4}\b)?|\d{4}-\d\d-\d\d"), "TIME"),
    (re.compile(r"\b(\d+(\.\d+)?(ms|[smhd]))+\b"), "DURATION"),
    (re.compile(r"\b\d{10,}\b"), "ID"),
    (re.compile(r"(?<= )\d+\.\d+\.\d+(?= )"), "VERSION"),
    (re.compile(r"(?<![:\d])[2-9]\d{3}\b"), "PID"),
    (re.compile(r"(PID +(?:1000|alice)) +\d+ "), r"\1 SECONDS "),
]


def comparable(output):
    for pattern, name in VARIABLE:
        output = pattern.sub(name, output)
    return [line.split() for line in output.splitlines()]


class Session:
    """
    Types the commands of a page on the machines, and compares what they print with the page.
    With REWRITE=1 in the environment, output that differs is written into the page instead.
    """

    def __init__(self, page, machines):
        self.page = page
        self.machines = machines
        self.join_token = None

    def play_page(self):
        sessions = [block.text for block in documents.blocks(self.page) if block.language == "console"]
        t.ok(sessions, self.page + " has terminal sessions")
        for text in sessions:
            self.play(text)

    def play(self, text):
        t.ok(COMMAND.match(text), "a session of %s begins with a prompt" % self.page)
        real = COMMAND.sub(lambda step: self._step(*step.groups()), text)
        if os.environ.get("REWRITE"):
            path = t.REPOSITORY + "/" + self.page
            t.put(path, t.cat(path).replace("```console\n%s```" % text, "```console\n%s```" % real, 1))

    def _step(self, where, prompt, command, shown):
        line = JOIN_TOKEN.sub(lambda _: self.join_token, command)
        for machine in (machine for machine in self.machines if where in (machine.name, "all")):
            printed = None

            def prints_it():
                nonlocal printed
                printed = machine.type(line, "root" if prompt == "#" else "alice")
                return comparable(printed) == comparable(shown)

            same = t.comes_true(prints_it, 15 if os.environ.get("REWRITE") else 40) if REPEATABLE.match(command) else prints_it()
            if not t.ok(same, "%s: %s on %s prints what the page shows" % (self.page, command.replace("#", ""), machine.name)):
                t.note("shown:\n%sprinted:\n%s" % (shown, printed))
                shown = printed.replace("NOON", "CEST")
            if command.startswith("lockfs member add"):
                self.join_token = JOIN_TOKEN.search(printed)[0]
        return "%s%s %s\n%s" % (where, prompt, command, shown)
