#!/usr/bin/python3 -B
"""
README.md: its commands are run as they stand there, on machines like those that it describes, and
what it says that they print is what they print.

Each machine has a root directory of its own, in which README's /locks, /var/lib/lockfs and
/etc are not those of this machine, and /usr/local has what README's `make install` has
installed. A command that this file does not know fails the test.
"""

import os
import re
import subprocess

import cluster_test as c
from cluster_test import t

README = t.REPOSITORY + "/README.md"
# Makes a root directory at $1 out of this one, with what was installed below $2.
NEW_ROOT = r"""
    mkdir -p "$1" && mount -t tmpfs tmpfs "$1" && cd / && for name in *; do
        if [ -L "$name" ] || [ "$name" = etc ]; then cp -a "$name" "$1/"
        elif [ -d "$name" ]; then mkdir "$1/$name" && mount --rbind "/$name" "$1/$name"
        fi || exit 1
    done
    mount -t tmpfs tmpfs "$1/run" && mount -t tmpfs tmpfs "$1/var/lib" && cp -a "$2/etc/lockfs" "$1/etc/" &&
    mount --bind "$2/usr/local" "$1/usr/local"
"""
# What systemd would do, as far as README asks for it.
SYSTEMCTL = r"""#!/bin/sh
[ "$1 $2" = "enable --now" ] || exit 1
unit=/usr/local/lib/systemd/system/$3.service
eval "$(sed -n '/^ExecStart=/{s///; s/--foreground//; p}' "$unit")"
"""




class Blocks:
    """The code blocks of README, each of which must be taken once."""

    def __init__(self):
        with open(README) as file:
            text = file.read()
        self.left = []
        for section in re.split(r"^## ", text, flags=re.M):
            heading = section.partition("\n")[0]
            self.left += [(heading, *block) for block in
                          re.findall(r"^```(\w*)\n(.*?)^```$", section, flags=re.M | re.S)]

    def take(self, heading, language="sh"):
        """The next block of this language below that heading."""
        for block in self.left:
            if block[:2] == (heading, language):
                self.left.remove(block)
                return block[2]
        t.ok(False, "README has a block of %s below '%s'" % (language, heading))
        return ""


def inline(beginning):
    """A command that stands within a sentence."""
    return re.search("`(%s.*?)`" % beginning, t.cat(README))[1]


def _run_script(root, script):
    """Runs in the shell of a machine; its status and output. Daemons that it starts live on."""
    result = subprocess.run(["chroot", root, "bash", "-ec", script], stdin=subprocess.DEVNULL,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return result.returncode, result.stdout


t.ACTS.update(run_script=_run_script)


class Machine:
    def __init__(self, node, files):
        self.number = node.number
        self.root = "%s/root%d" % (t.base(), node.number)
        self.agent = node.init
        node.move("192.0.2.%d" % node.number)
        # The mounts of other tests are not this machine's. It has copies of them.
        self.agent.run_program(["umount", "--all", "--lazy", "--no-canonicalize", "--types", "fuse.lockfs"])
        self.agent.run("bash", "-c", NEW_ROOT, "bash", self.root, files)

    def run(self, script, name):
        status, output = self.agent.run_script(self.root, script)
        t.note(output)
        t.same(status, 0, "machine %d: %s" % (self.number, name))
        return output

    def forget(self):
        """Makes it a machine on which lockfsd has never run."""
        self.run("kill $(cat /var/lib/lockfs/lock); flock /var/lib/lockfs/lock true; rm -r /var/lib/lockfs;"
                 "lockfsd --remove-guard /locks; rmdir $(realpath /locks); rm -f /locks", "lockfs is taken away")

    def serves(self):
        return self.agent.run_script(self.root, "flock -n /locks/serves%d true" % self.number)[0] == 0


def make(command, **variables):
    """A command of README, for the variant that is tested."""
    flags = [word for word in os.environ.get("MAKEFLAGS", "").split() if "jobserver" not in word]
    result = t.run(["bash", "-ec", command], 300, cwd=t.REPOSITORY,
                   env=dict(os.environ, MAKEFLAGS=" ".join(flags), **variables))
    if not t.same(result.returncode, 0, command.partition("\n")[0]):
        t.note(result.stdout + result.stderr)
    return result.stdout


def demonstration(blocks):
    printed = make(blocks.take("Try it"))
    shown = blocks.take("Try it", "text")
    t.ok(re.sub(r"\d+", "N", shown) in re.sub(r"\d+", "N", printed), "it prints what README shows")


def installed():
    """The folder below which everything is installed."""
    root = t.base() + "/installed"
    make(inline("make install"), DESTDIR=root)
    systemctl = root + "/usr/local/sbin/systemctl"
    with open(systemctl, "w") as file:
        file.write(SYSTEMCTL)
    os.chmod(systemctl, 0o755)
    return root


def as_installed(machines, blocks):
    """The block of the package without systemd. tests/system/package.t runs all of it, with systemd."""
    build, install, init, first_lock, invite, join = blocks.take("Install").splitlines()
    t.ok(build.startswith("make deb") and install.startswith("apt install"), "the package is installed first")
    first, second, third = machines
    second.run("mkdir /locks; systemctl enable --now lockfsd", "the command of the unit")
    third.run("! lockfs join nonsense", "a join with a wrong invitation fails")
    t.ok(not any(machine.serves() for machine in machines), "no machine grants a lock by itself")
    first.run("mkdir /var/lib/locks; ln -s /var/lib/locks /locks", "/locks is a symbolic link")
    said = first.run("touch /locks/old; ! lockfs init; rm -r /locks/old /var/lib/lockfs", "/locks has a file")
    t.ok("exclude no other machine" in said, "lockfs init warns that it has left /locks without a guard")
    first.run(init, "lockfs init")
    t.same(first.run(first_lock, "the first lock"), "I have the lock\n", "is granted")
    invitation = re.search(r"lockfs join (\S+)", first.run(invite, "an invitation"))[1]
    for machine in (second, third):
        machine.run(join.replace("INVITATION", invitation) + "\n" + first_lock, "it joins, and gets a lock")
    t.same(first.run("lockfs member", "the members").count("192.0.2."), 3, "all three are one cluster")
    for machine in machines:
        machine.forget()


def one_machine(machine, blocks):
    output = machine.run(blocks.take("Quick start"), "one machine alone")
    t.same(output.splitlines()[-2:], ["I have the lock", "My number is 2"], "both commands run")
    t.ok("begins a cluster of its own" in output, "lockfsd says that it begins a cluster")


def three_machines(machines, blocks):
    invitation = re.compile(r"(?<=--join )\S+")
    printed = invitation.search(machines[0].run(inline("lockfs member add"), "the first of three"))
    script = invitation.sub(printed[0], blocks.take("Quick start"))
    for machine in machines[1:]:
        t.ok("has joined" in machine.run(script, "one of three"), "it says that it has joined")
    t.ok(all(t.wait_until(machine.serves) for machine in machines), "all three serve")


def operate(machines, blocks):
    script = blocks.take("Operate")
    for machine in machines:
        output = machine.run(script, "the commands of an operator")
        t.same(output.count("192.0.2."), 3, "which show the members")
        t.ok(t.wait_until(machine.serves), "and start the daemon again")


def two_sentences(machines, blocks):
    """The first screen: three lines for files, and three for a lock."""
    first, second = machines[:2]
    lock, make_lockfile, remove_lockfile = blocks.take("# lockfs").splitlines()
    t.same(first.run(lock, "flock of a file"), "one machine at a time\n", "runs its command")
    first.run(make_lockfile, "a lockfile is made")
    t.same(second.agent.run_script(second.root, make_lockfile)[0], 75, "and keeps another machine out")
    first.run(remove_lockfile, "the lockfile is removed")
    second.run(make_lockfile + "\n" + remove_lockfile, "the other machine makes the lockfile")

    script = blocks.take("# lockfs")
    tokens = []
    for machine in (first, second):
        tokens.append(int(machine.run(script, "a directory is a lock")))
        # Other machines see a close a moment later.
        second.run("lockfs wait /locks/db", "the lock ends with the script")
    t.ok(tokens[0] < tokens[1], "the token grows with each holder")


def crontab(machines, blocks):
    """The same line on all of them: one runs the job, and the others have given up when it ends.
    PATH is that of cron."""
    line = blocks.take("# lockfs", "crontab")
    command = line.split(None, 5)[5]
    home = t.base() + "/home"
    os.mkdir(home)
    with open(home + "/nightly.sh", "w") as file:
        file.write("#!/bin/sh\necho >>ran; until [ -e end ]; do sleep 0.05; done\n")
    os.chmod(home + "/nightly.sh", 0o755)
    for machine in machines:
        machine.agent.begin("run_script", machine.root,
                            "PATH=/usr/bin:/bin; cd %s; %s" % (home, command))
    t.wait_until(lambda: sum(machine.agent.ready() for machine in machines) == 2)
    with open(home + "/end", "w"):
        pass
    statuses = sorted(machine.agent.finish()[0] for machine in machines)
    t.same(statuses, [0, 75, 75], "the crontab's line: one machine runs the job")
    with open(home + "/ran") as file:
        t.same(file.read(), "\n", "once")


def test():
    blocks = Blocks()
    demonstration(blocks)
    files = installed()
    machines = [Machine(node, files) for node in c.Cluster().nodes]
    as_installed(machines, blocks)
    one_machine(machines[0], blocks)
    three_machines(machines, blocks)
    two_sentences(machines, blocks)
    crontab(machines, blocks)
    operate(machines, blocks)
    blocks.take("How it works", "text")
    # This test is a part of it.
    t.same(blocks.take("Contribute").split()[:2], ["make", "check"], "make check")
    t.same(blocks.left, [], "every block of README was tried")


t.main(test)
