#!/usr/bin/python3 -B
"""Runs the commands of README.md and docs/install.md exactly as printed, on machines like those that they describe, and
compares the output with the pages. The test fails if README has a code block that it does not know."""

import re
import shlex

import installed
from installed import documents, t

WORDS_MAX = 1200
# An ordinary user runs the script that follows. Only this machine gets a /dev/fuse that all may open.
AS_USER = """mount -t tmpfs -o mode=755 tmpfs /mnt; mknod -m 666 /mnt/fuse c 10 229; mount --bind /mnt/fuse /dev/fuse
    install -d -o nobody /mnt/home; cd /mnt/home
    setpriv --reuid=65534 --regid=65534 --clear-groups env -u XDG_STATE_HOME HOME=$PWD bash -ec """


def demonstration(command):
    said = installed.make(command)
    t.ok(said.index("web1$ set -C; exec 9>locks/backup/web1") < said.index("t (tracing stop)"),
         "the demo begins with README's example, and later shows a paused holder")


def without_root(machine):
    said = machine.run(AS_USER + shlex.quote(documents.example("Without root", "docs/install.md")), "a user's own cluster")
    t.ok(re.search(r"^\d+ exclusive .* job flock$", said, re.M), "the example without root prints its holder")
    t.same(machine.status("ls -d /locks || ls -d /var/lib/lockfs"), 2, "the example without root leaves nothing in the way of a real cluster")


def install(machines, block):
    """Runs the installation steps without the package and systemd. tests/system/package.t runs them with both."""
    build, package, init, invite, join, doctor = block.splitlines()
    t.ok(build.startswith("make deb") and package.startswith("apt install"), "the package is installed first")
    first, second, third = machines
    second.run("mkdir /locks; systemctl enable --now lockfsd", "the command of the unit")
    third.run("! lockfs join nonsense", "a join with a wrong join token fails")
    t.ok(not any(machine.serves() for machine in machines), "no machine grants a lock by itself")
    first.run("mkdir /var/lib/locks; ln -s /var/lib/locks /locks", "/locks is a symbolic link")
    said = first.run("touch /locks/old; ! lockfs init; rm -r /locks/old /var/lib/lockfs", "/locks has a file")
    t.ok("do not exclude other machines" in said, "lockfs init warns that it has left /locks without a guard")
    first.run(init, "lockfs init")
    join_token = installed.JOIN_TOKEN.search(first.run(invite, "lockfs member add prints a join token"))[0]
    for machine in (second, third):
        machine.run(join.replace("JOIN_TOKEN", join_token), "lockfs join")
    t.same(first.run("lockfs member", "lockfs member succeeds").count("192.0.2."), 3, "lockfs member lists all three nodes")
    # Check only that the doctor runs, since its findings depend on the host.
    t.ok("votes" in first.agent.run_script(first.root, doctor)[1], "lockfs doctor examines the cluster")


def in_a_script(machine, script, is_held):
    home = installed.folder_with("script-%s" % is_held, script=script, backup="#!/bin/sh\necho working\n")
    for shell in ("bash", "dash", "mksh", "zsh", "busybox sh"):
        status, said = machine.agent.run_script(machine.root, "cd %s; %s script.sh" % (home, shell))
        t.same((status != 0, "working" not in said), (is_held, is_held),
               "in %s, README's script %s" % (shell, "stops at a held lock" if is_held else "works under a free lock"))


def one_liners(machine, flock, lockfile):
    holders = "#!/bin/sh\ncat /locks/holders\n"
    home = installed.folder_with("one-liners", report=holders, job=holders)
    t.ok(" report flock" in machine.run("cd %s; %s" % (home, flock), "flock of a file"), "the script runs under flock")
    t.ok(" lockfile " in machine.run("cd %s; %s ! test -e /locks/job.lock" % (home, lockfile), "the lockfile is removed"),
         "the script runs under a lockfile")


def in_sentences(machine):
    for command in re.findall(r"`((?:cat|lockfs (?:ls|log|help|set))\b.*?)`", t.cat(t.REPOSITORY + "/README.md")):
        machine.run(command, command)
    t.ok("fence off" in machine.run("cat /locks/.lockfs/settings", "the settings"), "README's command turns fencing off")


def without_systemd(machines):
    for machine in machines:
        machine.run("kill $(cat /var/lib/lockfs/lock); flock /var/lib/lockfs/lock true; rm -r /var/lib/lockfs;"
                    "lockfsd --remove-guard /locks; rmdir $(realpath /locks); rm -f /locks", "lockfs is taken away")
    begin, join = documents.example("Without systemd", "docs/install.md").splitlines()
    said = machines[0].run("mkdir /locks; " + begin, "a daemon that is started by hand")
    t.ok("starts a single-node cluster" in said, "lockfsd says that it starts a cluster")
    join_token = machines[0].run("lockfs member add --uses 2 --print-only", "lockfs member add prints a join token").strip()
    for machine in machines[1:]:
        said = machine.run("mkdir /locks; " + join.replace("JOIN_TOKEN", join_token), "a daemon joins by hand")
        t.ok("has joined" in said, "lockfsd says that it has joined")
    t.ok(all(t.comes_true(machine.serves) for machine in machines), "all three nodes that were started by hand grant locks")


def test():
    session, script, demo, flock, crontab, lockfile, package, check = (block.text for block in documents.blocks("README.md"))
    t.ok(len(t.cat(t.REPOSITORY + "/README.md").split()) <= WORDS_MAX, "README is short enough to be read whole")
    t.same(check, "make check\n", "README's command for the tests is `make check`")
    t.same(crontab, documents.example("A cron job"), "README's crontab line is that of the recipe, which recipes.t runs")
    demonstration(demo)
    machines = installed.three_machines()
    without_root(machines[0])
    install(machines, package)
    installed.Session("README.md", machines).play(session)
    in_a_script(machines[0], script, is_held=True)
    machines[1].type("exec 9>&-", "alice")
    machines[0].run("lockfs wait /locks/backup", "the lock of the session is released")
    in_a_script(machines[0], script, is_held=False)
    # This takes locks, so it must come after README's session, which expects the first token to be 1.
    t.ok(all(machine.serves() for machine in machines), "each node grants locks after lockfs init or lockfs join")
    one_liners(machines[0], flock, lockfile)
    in_sentences(machines[0])
    without_systemd(machines)


t.main(test)
