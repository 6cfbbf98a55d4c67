#!/usr/bin/python3 -B
"""
README.md: its commands are run as they stand there, on machines like those that it describes, and
what it says that they print is what they print.

Each machine has a root directory of its own, in which README's /locks, /var/lib/lockfs and
/etc are not those of this machine, and /usr/local has what `make install` has
installed. A command that this file does not know fails the test.
"""

import os
import re
import shlex
import subprocess

import cluster_test as c
from cluster_test import t

README = t.REPOSITORY + "/README.md"
LINES_MAX = 150
CLUSTER = "Use it on several machines"
MANUAL = t.REPOSITORY + "/docs/man/lockfs.7"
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
# An ordinary user runs the script that follows. Only this machine gets a /dev/fuse that all may open.
AS_USER = """mount -t tmpfs -o mode=755 tmpfs /mnt; mknod -m 666 /mnt/fuse c 10 229; mount --bind /mnt/fuse /dev/fuse
    install -d -o nobody /mnt/home; cd /mnt/home
    setpriv --reuid=65534 --regid=65534 --clear-groups env -u XDG_STATE_HOME HOME=$PWD bash -ec """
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

    def status(self, script):
        return self.agent.run_script(self.root, script)[0]

    def serves(self):
        return self.status("flock -n /locks/serves%d true" % self.number) == 0


def make(command, **variables):
    """A command of README, for the variant that is tested."""
    flags = [word for word in os.environ.get("MAKEFLAGS", "").split() if "jobserver" not in word]
    result = t.run(["bash", "-ec", command], 300, cwd=t.REPOSITORY,
                   env=dict(os.environ, MAKEFLAGS=" ".join(flags), **variables))
    if not t.same(result.returncode, 0, command.partition("\n")[0]):
        t.note(result.stdout + result.stderr)
    return result.stdout


def demonstration(blocks):
    t.ok("web1$ set -C; exec 9>locks/backup/web1" in make(blocks.take("# lockfs")), "the demonstration locks a directory")


def installed():
    """The folder below which everything is installed."""
    root = t.base() + "/installed"
    make("make install", DESTDIR=root)
    systemctl = root + "/usr/local/sbin/systemctl"
    with open(systemctl, "w") as file:
        file.write(SYSTEMCTL)
    os.chmod(systemctl, 0o755)
    return root


def first_screen(machine, blocks):
    """The build that is tested stands for that of `make demo`."""
    script = blocks.take("# lockfs").replace("build/gcc/", "/usr/local/sbin/")
    said = machine.run(AS_USER + shlex.quote(script), "the first commands")
    t.ok(re.search(r"^(\d+)\nfiles\nholders\njob\n\1 exclusive .* job/flock bash$", said, re.M),
         "the first commands print the token, the names in the root, and the holder")
    t.same(machine.status("ls -d /locks || ls -d /var/lib/lockfs"), 2, "the trial leaves nothing in the way of a cluster")


def as_installed(machines, blocks):
    """The block of the package without systemd. tests/system/package.t runs all of it, with systemd."""
    build, install, init, invite, join, doctor = blocks.take(CLUSTER).splitlines()
    t.ok(build.startswith("make deb") and install.startswith("apt install"), "the package is installed first")
    first, second, third = machines
    second.run("mkdir /locks; systemctl enable --now lockfsd", "the command of the unit")
    third.run("! lockfs join nonsense", "a join with a wrong invitation fails")
    t.ok(not any(machine.serves() for machine in machines), "no machine grants a lock by itself")
    first.run("mkdir /var/lib/locks; ln -s /var/lib/locks /locks", "/locks is a symbolic link")
    said = first.run("touch /locks/old; ! lockfs init; rm -r /locks/old /var/lib/lockfs", "/locks has a file")
    t.ok("exclude no other machine" in said, "lockfs init warns that it has left /locks without a guard")
    first.run(init, "lockfs init")
    t.ok(first.serves(), "the first machine grants a lock after lockfs init")
    invitation = re.search(r"lockfs join (\S+)", first.run(invite, "lockfs member add prints an invitation"))[1]
    for machine in (second, third):
        machine.run(join.replace("INVITATION", invitation), "lockfs join")
        t.ok(machine.serves(), "a machine grants a lock after lockfs join")
    t.same(first.run("lockfs member", "lockfs member succeeds").count("192.0.2."), 3,
           "lockfs member lists all three machines")
    # What it finds depends on the machine that runs this test.
    t.ok("votes" in first.agent.run_script(first.root, doctor)[1], "lockfs doctor examines the cluster")


def by_hand(machines):
    """The recipe "Without the package" of lockfs(7)."""
    begin, join = re.findall(r"^\.Ql (lockfsd (?:--join INVITATION )?/locks)$", t.cat(MANUAL), re.M)
    said = machines[0].run("mkdir /locks; " + begin, "a daemon that is started by hand")
    t.ok("begins a cluster of its own" in said, "lockfsd says that it begins a cluster")
    invitation = machines[0].run("lockfs member add --uses 2 --print-only",
                                 "lockfs member add prints an invitation").strip()
    for machine in machines[1:]:
        said = machine.run("mkdir /locks; " + join.replace("INVITATION", invitation), "a daemon joins by hand")
        t.ok("has joined" in said, "lockfsd says that it has joined")
    t.ok(all(t.comes_true(machine.serves) for machine in machines),
         "all three machines that were started by hand grant locks")


def operate(machines, blocks):
    script = blocks.take("Operate")
    for machine in machines:
        output = machine.run(script, "the commands of an operator")
        t.same(output.count("192.0.2."), 3, "lockfs member shows three machines")


def recipe(title):
    block = re.search(r"^\.Ss %s\n.*?^\.Bd .*?\n(.*?)^\.Ed" % title, t.cat(MANUAL), re.M | re.S)[1]
    return block.replace("\\&", "")


def same_as_recipe(block, title):
    def words(text):
        return re.sub(r"  #.*", "", text).split()

    t.same(words(recipe(title)), words(block), "the recipe '%s' of lockfs(7) is that of README" % title)


def home_with(name, **scripts):
    home = "%s/%s" % (t.base(), name)
    os.mkdir(home)
    for file, text in scripts.items():
        t.put("%s/%s.sh" % (home, file), text, t.PLAIN)
        os.chmod("%s/%s.sh" % (home, file), 0o755)
    return home


def lockfile_script(machines, blocks):
    script = blocks.take(CLUSTER)
    same_as_recipe(script, "Use a lockfile")
    first, second = machines[:2]

    def is_there(machine):
        return machine.status("test -e /locks/job.lock") == 0

    for shell in ("dash", "bash"):
        home = home_with(shell, script="#!/bin/%s\n%s" % (shell, script),
                         job='#!/bin/sh\necho >>ran; until [ -e end ]; do sleep 0.05; done; eval "$THEN"\n')
        start = "cd %s; ./script.sh" % home
        first.agent.begin("run_script", first.root, start)
        t.wait_until(lambda: os.path.exists(home + "/ran"))
        t.same([machine.status(start) for machine in machines[1:]], [75, 75],
               shell + ": the script exits with 75 while another machine has the lockfile")
        t.same((is_there(second), t.cat(home + "/ran")), (True, "\n"),
               shell + ": a refused script neither removes the lockfile nor runs the job")
        c.touch(home + "/end")
        t.same((first.agent.finish()[0], is_there(second)), (0, False), shell + ": a success removes the lockfile")
        for then, status in (("exit 3", 3), ("kill $PPID", 1)):
            t.same((second.status("export THEN='%s'; %s" % (then, start)), is_there(first)), (status, False),
                   "%s: after '%s' in the job, the script fails and removes the lockfile" % (shell, then))
    second.status("export THEN='kill -9 $PPID'; " + start)
    t.ok(is_there(first), "the lockfile stays after kill -9")
    first.run(re.search("lockfs break .*", script)[0] + "; " + start, "lockfs break lets the script run again")


def python_program(machines):
    program = recipe("Lock in Python")
    home = home_with("python")
    waits = "    import os, time\n    os.mkdir('begun')\n    while not os.path.exists('end'): time.sleep(0.05)\n"
    for name, text in (("plain", program), ("slow", program + waits), ("hasty", program.replace("=60", "=0.2"))):
        t.put("%s/%s.py" % (home, name), text, t.PLAIN)
    start = "cd %s; /usr/bin/python3 %%s.py" % home
    first, second, third = machines
    first.agent.begin("run_script", first.root, start % "slow")
    t.wait_until(lambda: os.path.exists(home + "/begun"))
    second.agent.begin("run_script", second.root, start % "plain")
    status, said = third.agent.run_script(third.root, start % "hasty")
    t.ok(status == 1 and "Timeout" in said, "FileLock raises Timeout while another machine has the lock")
    c.touch(home + "/end")
    t.same([machine.agent.finish() for machine in (first, second)], [(0, "one machine at a time\n")] * 2,
           "two machines get the FileLock, one after the other")


def more_ways(machines, blocks):
    first = machines[0]
    first.run(inline("flock /locks/report").replace("COMMAND", "true"), "flock of a file")
    home = home_with("ways", job='#!/bin/sh\necho "ran $LOCKFS_DUE/$LOCKFS_SLOT/$LOCKFS_TOKEN_1"\n', healthy="#!/bin/sh\n")
    said = first.run("cd %s\n%s" % (home, blocks.take(CLUSTER)), "the options of lockfs run")
    t.same(re.sub(r"\d+", "N", said), "ran N//\nran /N/\nran //N\nran //\n",
           "a schedule, a pool, several locks and a service each run the job, with their variables")
    home = home_with("recipes", job="#!/bin/sh\n")
    for title in ("Lock in a script", "See who holds what"):
        first.run("cd %s\n%s" % (home, recipe(title)), "the recipe '%s' of lockfs(7)" % title)


def crontab(machines, blocks):
    """The same line on all of them: one runs the job and is killed, another takes over, and the third
    has nothing to do or to say. PATH is that of cron, and the place of `make install`.
    once_per.t lets a whole machine die under this line."""
    line = blocks.take(CLUSTER, "crontab")
    same_as_recipe(line, "Run a cron job on one machine")
    command = line.split(None, 5)[5].replace(" run ", " run --pause 1s ")
    home = home_with("cron", nightly="#!/bin/sh\necho >>ran; until [ -e end ]; do sleep 0.05; done\n"
                                     "[ -e killed ] || { touch killed; kill -9 $PPID; sleep 1000; }\n")
    for machine in machines:
        machine.agent.begin("run_script", machine.root,
                            "export TZ=%s; PATH=/usr/bin:/bin:/usr/local/bin; cd %s; %s" %
                            (t.zone_at_noon(), home, command))
    t.wait_until(lambda: os.path.exists(home + "/ran"))
    with open(home + "/end", "w"):
        pass
    results = [machine.agent.finish() for machine in machines]
    t.ok((0, "") in results and (75, "") in results, "the crontab's line: one succeeds, one is silent: %s" % results)
    t.same(t.cat(home + "/ran"), "\n\n", "the job has had two attempts")


def test():
    blocks = Blocks()
    demonstration(blocks)
    files = installed()
    machines = [Machine(node, files) for node in c.Cluster().nodes]
    first_screen(machines[0], blocks)
    as_installed(machines, blocks)
    crontab(machines, blocks)
    lockfile_script(machines, blocks)
    python_program(machines)
    more_ways(machines, blocks)
    operate(machines, blocks)
    for machine in machines:
        machine.forget()
    by_hand(machines)
    # This test is a part of it.
    t.same(blocks.take("Contribute").split()[:2], ["make", "check"], "README's command for the tests is `make check`")
    t.same(blocks.left, [], "every block of README was tried")
    t.ok(t.cat(README).count("\n") <= LINES_MAX, "README is short enough to be read whole")


t.main(test)
