#!/usr/bin/python3 -B
"""Scripts take a lockfile in many ways on one node, which is then cut off. lockfs must take a lockfile only from a holder
that it has stopped, and must stop a holder only if its lock can then pass on. The tools must point to the files that stay."""

import os
import re

import cluster_test as c
import lockfs_test as t
import programs_test as p
import virtual_machines as v

LOCKFS = os.path.join(os.path.dirname(t.LOCKFSD), "lockfs")
PASSES_ON, STAYS = "passes on", "stays"

# The interactive shell needs a terminal, which script(1) provides.
AT_PROMPT = """{ echo '%s'; sleep 600; } | script -qc 'bash --norc -i' /dev/null >/dev/null"""

# $L is the lock, $W does the work, and $B is a bystander, which must never be stopped.
IDIOMS = [
    ("noclobber.lock", PASSES_ON, '(set -C; echo $$ >$L) && { $W; rm $L; }'),
    ("plain.lock", PASSES_ON, 'echo $$ >$L; exec $W'),
    ("child.lock", PASSES_ON, '$B & $W & echo $! >$L; wait'),
    ("nohup.lock", PASSES_ON, 'nohup $W >/dev/null 2>&1 & echo $! >$L'),
    ("bashpid.lock", PASSES_ON, 'f() { echo $BASHPID >$L && $W; }; f & $B'),
    ("background.lock", PASSES_ON, '{ (set -C; echo $$ >$L) && $W; } & wait'),
    ("function-in-pipe.lock", PASSES_ON, 'lock() { (set -C; echo $$ >$L); }; lock 2>&1 | cat; $W'),
    ("substitution.lock", PASSES_ON, 'e=$( (set -C; echo $$ >$L) 2>&1); $W'),
    ("sh-c.lock", PASSES_ON, 'sh -c "set -C; echo $$ >$L"; $W'),
    ("pipe-to-cat.lock", PASSES_ON, '(set -C; echo $$ | cat >$L) && $W; true'),
    ("tool-with-link.lock", PASSES_ON, "bash -c 'echo $0 >$L.t; ln $L.t $L; rm $L.t' $$; $W"),
    ("timeout-ln.lock", PASSES_ON, 'echo $$ >$L.t; timeout 60 ln $L.t $L; $W'),
    ("symlink.lock", PASSES_ON, 'ln -s $$ $L; $W'),
    ("mkdir-pid.lock", PASSES_ON, 'mkdir $L && echo $$ >$L/pid; $W'),
    ("ended-helper.lock", PASSES_ON, 'mkdir $L; echo $$ >$L/pid; sleep 1 & echo $! >$L/helper.pid; wait; $W'),
    ("beside-new-directory.lock", PASSES_ON, 'mkdir $L.d; echo $$ >$L; $W'),
    ("once-flocked.lock", PASSES_ON, 'flock $L true; echo $$ >$L; $W'),
    ("container.lock", PASSES_ON, r'''unshare -pf bash -c 'bash -c "echo \$\$ >$L; $W; true"; true' '''),
    ("effective-user.lock", PASSES_ON,
     r"""perl -e '$> = 1; open F, ">$ENV{L}" or die; print F "$$\n"; close F or die; $> = 0; system $ENV{W}' """),
    ("exits-at-failed-touch.lock", PASSES_ON, 'echo $$ >$L; $W & while touch $L; do sleep 1; done'),
    ("guessed/empty.lock", PASSES_ON, '(set -C; : >$L) && $W; true'),
    ("prompt.lock", STAYS, AT_PROMPT % '(set -C; echo $$ >$L) && { $W; rm $L; }'),
    ("script-has-exited.lock", STAYS,
     'f() { while grep -qs ^State:.[RSD] /proc/$$/status; do sleep 0.1; done; (set -C; echo $$ >$L) && $W; }; f &'),
    ("script-exits-later.lock", STAYS, 'echo $$ >$L; $W &'),
    ("empty.lock", STAYS, '(set -C; : >$L) && $W; true'),
    ("mkdir.lock", STAYS, 'mkdir $L && $W; true'),
    ("user-host-pid.lock", STAYS, '(set -C; echo "root@$(hostname):$$" >$L); $W'),
    ("time-pid.lock", STAYS, '(set -C; echo "$(date +%s) $$" >$L); $W'),
    ("other-directory.d", STAYS, 'mkdir $L && echo $$ >$L/pid; $W'),
    ("other-directory-noclobber.d", STAYS, 'mkdir $L && (set -C; echo $$ >$L/pid); $W'),
    ("other-directory-subshell.d", STAYS, 'e=$(mkdir $L && echo $$ >$L/pid) && $W; true'),
    ("other-directory-timeout.d", STAYS, 'timeout 60 mkdir $L && echo $$ >$L/owner.pid; $W'),
    ("other-directory-sh-c.d", STAYS, """mkdir $L && sh -c 'echo $$ >$L/pid; $W'; true"""),
    ("other-directory-child.d", STAYS, 'mkdir $L; $W & echo $! >$L/job.pid; wait'),
]

STEPS = '#!/bin/bash\nexec 7<> <(:)\nwhile :; do echo >>"$0.steps"; read -rt 0.2 -u 7; done\n'


def program(name, role):
    return "%s/%s.%s" % (t.base(), name.replace("/", "-"), role)


def start(node, name, script):
    for role in "WB":
        t.put(program(name, role), STEPS, t.PLAIN)
        os.chmod(program(name, role), 0o755)
    top = node.path() if "/" in name else node.path("files")
    c.Process(node.init, ["setsid", "bash", "-c", script], program(name, "log"),
              {"L": top + "/" + name, "W": program(name, "W"), "B": program(name, "B")})


def exists(node, name):
    return os.path.basename(name) in node.ls(os.path.dirname(name) or "files")


def is_listed(node, name):
    """Returns the line of `holders` for a lockfile in `files`, or for the one in that directory."""
    return "".join(re.findall(r".* %s[ /].*" % re.escape(name), node.cat("files", "holders")))


def steps(name, role):
    path = program(name, role) + ".steps"
    return os.path.getsize(path) if os.path.exists(path) else 0


def working(expected):
    """Returns the (name, role) of the programs that work. Waits until the expected ones have made several steps."""
    before = {(name, role): steps(name, role) for name, _, _ in IDIOMS for role in "WB"}
    t.comes_true(lambda: all(steps(*key) > before[key] + 5 for key in expected), 30)
    return {key for key, count in before.items() if steps(*key) > count}


def lockfs(node, *words):
    result = p.run(node, '"$TOOL" %s 2>&1' % " ".join(words), TOOL=LOCKFS)
    return result.stdout


def check_reports(node):
    empty = node.path("files", "empty.lock")
    for words in (["ls", node.path()], ["status", empty]):
        t.ok(re.search(r"node is down, and the lockfile will stay.*lockfs break", lockfs(node, *words)),
             "`lockfs %s` says that a lockfile stays" % words[0])
    t.ok(re.search(r"will stay although that node is down\n.*lockfs break", lockfs(node, "doctor", node.path())),
         "`lockfs doctor` points to the lockfiles that stay")
    count = sum(fate == STAYS for _, fate, _ in IDIOMS)
    t.ok("whose node is down, and which may stay: %d " % count in lockfs(node, "status", node.path()), "`lockfs status` counts them")
    t.same(node.cat("files", "holders").count(" stranded"), count, "`holders` marks each lockfile that stays")
    t.ok("\nlockfs_lockfiles_of_down_nodes %d\n" % count in node.cat(".lockfs", "metrics"), "a metric counts them")


def test_cut(cluster, node, other):
    lockfs(other, "create --files", other.path("guessed"))
    other.put("all\n", "guessed", ".fence")
    for name, _, script in IDIOMS:
        start(node, name, script)

    def failing():
        return [(name, t.cat(program(name, "log"))) for name, _, _ in IDIOMS if not (steps(name, "W") and exists(other, name))]
    t.comes_true(lambda: not failing(), 30)
    t.same(failing(), [], "each script takes its lock and works")
    # Some scripts begin their work before they write the PID.
    t.wait_until(lambda: all(is_listed(other, name) and "unfenced" not in is_listed(other, name)
                             for name, fate, _ in IDIOMS if fate == PASSES_ON and "/" not in name))
    t.wait_until(lambda: all(is_listed(other, name) for name, fate, _ in IDIOMS if fate == STAYS) and
                 "ended" in is_listed(other, "script-exits-later.lock"))
    bystanders = {(name, "B") for name, _, script in IDIOMS if "$B" in script}
    running = bystanders | {(name, "W") for name, fate, _ in IDIOMS if fate == STAYS}

    cluster.isolate(node)
    t.comes_true(lambda: not any(exists(other, name) for name, fate, _ in IDIOMS if fate == PASSES_ON), 90)
    during = working(running)
    is_there = {name: exists(other, name) for name, _, _ in IDIOMS}
    check_reports(other)
    cluster.heal()
    cluster.wait_ready(node)
    t.wait_until(lambda: "killed" in other.cat(".lockfs", "history"), 60)
    after = working(running)
    for name, fate, _ in IDIOMS:
        t.same((is_there[name], (name, "W") in during, (name, "W") in after), (fate == STAYS,) * 3,
               "%s %s" % (name, "stays, and its work goes on" if fate == STAYS else "is freed, and its work is stopped"))
    t.same(bystanders - (during & after), set(), "no bystander is stopped")


def test_ways_out(cluster, node, other):
    start(node, "victim.lock", "echo $$ >$L; $W")
    t.wait_until(lambda: steps("victim.lock", "W"))
    t.ok(re.match(r".*will kill bash \(user root, PID \d+ on node", lockfs(other, "break", other.path("files", "victim.lock"))),
         "`lockfs break` says first whom it will kill")
    node.die()
    lockfs(other, "break", other.path("files", "empty.lock"))
    t.ok(not exists(other, "empty.lock"), "`lockfs break` frees a lockfile that stays")
    t.ok("no longer protected, but stays" in lockfs(other, "break", other.path("files", "other-directory.d", "pid")),
         "`lockfs break` says when it leaves a PID file in the directory that is the lock")
    node.boot()
    v.new_boot_id(node)
    cluster.start(node)
    t.ok(t.comes_true(lambda: not other.cat("files", "holders"), 90), "a reboot ends all lockfiles of the node")

    start(node, "last.lock", "(set -C; : >$L) && $W; true")
    t.wait_until(lambda: steps("last.lock", "W"))
    node.die()
    output = lockfs(other, "member --mount", other.path(), "remove", node.name)
    t.ok("is removed" in output and exists(other, "last.lock"), "a lockfile that stays does not delay the removal of its member")
    t.ok(re.search(r"frees these lockfiles.*\n.*/last.lock", output), "`lockfs member remove` names that lockfile")
    t.ok(t.comes_true(lambda: not exists(other, "last.lock"), 90), "the removal frees that lockfile")


def test_self_replacement():
    """The machine has only moved its data, so its programs run on."""
    cluster = v.cluster(voters=1, learners=1)
    other, node = cluster
    start(node, "moved.lock", "(set -C; : >$L) && $W; true")
    t.wait_until(lambda: steps("moved.lock", "W") and is_listed(other, "moved.lock"))
    node.stop()
    v.copy_files(node.data, node)
    node.start()
    t.ok(t.comes_true(lambda: not is_listed(other, "moved.lock"), 120) and exists(other, "moved.lock"),
         "a self-replacement leaves a lockfile that stays as an ordinary file")


def test_lost_node():
    cluster = c.Cluster(*p.TTL).start()
    node, other = cluster.followers()[0], cluster.leader()
    test_cut(cluster, node, other)
    test_ways_out(cluster, node, other)


t.main(lambda: t.separately(test_lost_node, test_self_replacement), limit_s=300)
