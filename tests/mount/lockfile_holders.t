#!/usr/bin/python3 -B
"""Which real process holds a lockfile (rule C21): its signer, its script, or only its maker."""

import os
import subprocess

import lockfs_test as t

AS_USER = "setpriv --reuid=65534 --regid=65534 --clear-groups "
CONTAINER = "unshare -pf "
SIGNED, PRESUMED, NOBODY = "signed", "held while its script lives", "ordinary while its script lives"

# Each script makes $F, and lives until its input ends, which is also its descriptor 3.
SIGNATURES = [
    (SIGNED, "(set -C; echo $$ >$F)"),
    (SIGNED, "set -C; printf '%10d\\nmore\\n' $$ >$F"),
    (SIGNED, "echo $$ >$F.new; ln $F.new $F"),
    (SIGNED, "ln -s $$ $F"),
    (SIGNED, "mkdir $F; echo $$ >$F/pid"),
    (SIGNED, "mkdir $F; echo $$ >$F.new; mv $F.new $F/pid"),
    (SIGNED, "timeout 60 ln -s $$ $F"),
    (SIGNED, "cat <&3 & (set -C; echo $! >$F)"),
    (PRESUMED, "(set -C; echo 1 >$F)"),
    (PRESUMED, "(set -C; echo $$ >$F); echo other >$F"),
]
OTHERS = [
    (PRESUMED, "mkdir $F"),
    (PRESUMED, "( ( (mkdir $F; true); true); true)"),
    (PRESUMED, "(set -C; date +%s >$F)"),
    (PRESUMED, "(set -C; echo $TEST >$F)"),
    (PRESUMED, "sh -c 'set -C; exec 9>$F; cat <&3 &'"),
    (PRESUMED, AS_USER + "ln -s $$ $F"),
    (NOBODY, "cp /proc/version $F"),
    (NOBODY, "mkdir $F.1; cp -r $F.1 $F"),
    (NOBODY, "echo one >$F.1; cp -l $F.1 $F"),
    (NOBODY, "ln -s v2 $F; tar cPf $F.tar $F; rm $F; tar xPf $F.tar"),
    (NOBODY, "timeout 60 mkdir $F"),
    (NOBODY, "setsid -w mkdir $F"),
    (NOBODY, "set -C; printf 'two\\nlines\\n' >$F"),
    (NOBODY, "touch $F.1; ln -s $F.1 $F"),
    (NOBODY, "exec script -qc \"dash -ic 'mkdir $F; echo made; cat <&3; true'\" /dev/null"),
]


def listed(node):
    """For each lockfile, whether its holder has ended."""
    lines = [line.split() for line in node.cat("files", "holders").splitlines()]
    return {words[6]: words[-1] == "ended" for words in lines}


def settle(node):
    """Ends are reported in their order, so all earlier ones are known after this one."""
    t.run(["cp", "/dev/null", node.path("files", "last.lock")])
    t.wait_until(lambda: "last.lock" not in listed(node))
    os.unlink(node.path("files", "last.lock"))


def try_all(node, place, prefix, rows, meanwhile=lambda: None):
    scripts = {}
    for number, (kind, text) in enumerate(rows):
        name = "%s-%d.lock" % (place.replace(" ", "-"), number)
        # The outer shell is the process 1 of a container.
        script = subprocess.Popen([*prefix.split(), "sh", "-c", 'exec 3<&0; sh -ec "$0"; true', text + "\necho made; cat; true"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True,
                                  env={**os.environ, "F": node.path("files", name), "TEST": str(os.getpid())})
        script.stdout.readline()
        scripts[name] = (script, kind, text)

    def check(when, wanted):
        settle(node)
        t.comes_true(lambda: all(listed(node).get(name) == wanted[kind] for name, (_, kind, _) in scripts.items()))
        found = listed(node)
        for name, (_, kind, text) in scripts.items():
            t.same((os.path.lexists(node.path("files", name)), found.get(name)), (True, wanted[kind]),
                   "%s, %s: the file of `%s` is %s" % (place, when, text, kind))

    meanwhile()
    check("at work", {SIGNED: False, PRESUMED: False, NOBODY: None})
    for script, _, _ in scripts.values():
        script.communicate(timeout=60)
    check("afterwards", {SIGNED: True, PRESUMED: None, NOBODY: None})


def test():
    node = t.Node().start()
    try_all(node, "as root", "", SIGNATURES + OTHERS)
    try_all(node, "as a user", AS_USER, SIGNATURES)
    try_all(node, "in a container", CONTAINER, SIGNATURES)
    try_all(node, "after a restart", "", SIGNATURES, node.restart)
    older = t.Node(environment=t.preload("no_pid_translation")).start()
    shows_children = os.path.exists("/proc/thread-self/children")
    try_all(older, "on an older kernel", CONTAINER, [row for row in SIGNATURES if shows_children or "$!" not in row[1]])


t.main(test)
