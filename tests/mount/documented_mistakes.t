#!/usr/bin/python3 -B
"""Makes the mistakes that lockfs(5) and the guide warn of. The consequences must be as documented, and the
recommended alternatives must work.
"""

import os
import subprocess

import lockfs_test as t

SHELLS = ("bash", "dash")


def lock(node, name):
    """Creates a lock. Returns the variables for scripts: $D is the lock, and $F is a file in it."""
    os.mkdir(node.path(name))
    return {"F": node.path(name, "x"), "D": node.path(name)}


def held(names):
    return t.cat(names["D"] + "/holders") != ""


def without_noclobber(node):
    names = lock(node, "noclobber")
    print_if_held = 'grep -q . "$D"/holders && echo held'
    for program in SHELLS:
        def runs(script):
            result = t.shell(script, program, **names)
            return result.returncode, result.stdout.strip()

        t.same(runs('exec 9>"$F"; ' + print_if_held), (1, ""), program + ": `exec 9>` alone holds nothing")
        t.same(runs('set -C; exec 9>>"$F"; ' + print_if_held), (1, ""), program + ": `>>` holds nothing, even with noclobber")
        t.same(runs('exec 9>"$F"; echo $$ >&9')[0] != 0, True, program + ": writing to a file that is not held fails")
        t.same(runs('set -C; exec 9>"$F"; echo $$ >&9; ' + print_if_held), (0, "held"),
               program + ": `set -C; exec 9>` holds the lock")
        t.same(runs('exec 9>>"$F"; flock -n 9; ' + print_if_held), (0, "held"),
               program + ": `exec 9>>` with flock holds the lock")


def refused(node):
    """dash exits when a redirection of exec fails, and never runs the command after ||."""
    names = lock(node, "refused")
    fd = t.acquire(names["F"])
    for program, code in (("bash", 75), ("dash", 2)):
        result = t.shell('set -C; exec 9>"$F" || exit 75', program, **names)
        t.same(result.returncode, code, program + ": a refused exec ends with %d" % code)
        result = t.shell('set -C; command exec 9>"$F" || exit 75', program, **names)
        t.same(result.returncode, 75, program + ": a refused `command exec` reaches its `exit 75`")
    # mktemp interprets EEXIST as a name collision, and tries 238,328 other names.
    result = t.run(["timeout", "0.3", "mktemp", names["D"] + "/XXXXXX"])
    t.same(result.returncode, 124, "mktemp in a held lock keeps trying, and can be terminated")
    os.close(fd)


def closed_at_once(node):
    names = lock(node, "closed")
    for program in SHELLS:
        for script in (': >"$F"', 'echo $$ >"$F"', 'cp /etc/hostname "$F"'):
            result = t.shell("set -C; " + script, program, **names)
            t.same((result.returncode, held(names)), (0, False),
                   "%s, noclobber: `%s` succeeds, and holds nothing" % (program, script))
        for script in ('touch "$F"', 'echo $$ >"$F"'):
            result = t.shell(script, program, **names)
            t.same((result.returncode != 0, held(names)), (True, False),
                   "%s: `%s` fails, and holds nothing" % (program, script))


def trap_rm(node):
    """A script's exit trap removes the lock file, although the script never got the lock."""
    names = lock(node, "trap")
    holder = t.Agent()
    fd = holder.acquire(names["F"])
    take = 'set -C; command exec 9>"$F" || exit 75; '
    t.same(t.shell(take, **names).returncode, 75, "a script is refused a held lock with 75")
    t.ok(holder.token_of(fd) > 0, "a refused script without a trap leaves the holder its claim")
    result = t.shell("trap 'rm -f \"$F\"' EXIT; " + take, **names)
    t.ok(result.returncode == 75 and "busy" in result.stderr and holder.token_of(fd) > 0,
         "the rm in a refused script's trap fails, and leaves the holder its claim")
    holder.kill()


@t.without_fencing("a script goes on after it has lost its lock")
def after_a_loss(node):
    """rm is refused to a process that has lost a claim or a lockfile."""
    script = '%s; echo; read line; rm -r "$F" 2>/dev/null; echo $?; read line'
    claim, lockfile = node.make_unlimited().unlimited("x"), node.path("files", "x.lock")
    for take, name in (('set -C; exec 9>"$F"', claim), ('(set -C; : >"$F")', lockfile),
                       ('mkdir "$F"', lockfile), ('dotlockfile -l "$F"', lockfile)):
        loser = subprocess.Popen(["bash", "-c", script % take], stdin=subprocess.PIPE,
                                 stdout=subprocess.PIPE, text=True, env=dict(os.environ, F=name))
        loser.stdout.readline()
        if name == claim:
            t.force(name)
        else:
            t.break_lockfile(node.path("files"), name)
        fd = t.acquire(name)
        loser.stdin.write("\n")
        loser.stdin.flush()
        t.same((loser.stdout.readline() == "0\n", os.path.exists(name)), (False, True),
               "%s: the former holder's rm cannot remove the next holder's lock" % take)
        os.unlink(name)
        loser.communicate("\n")
        os.close(fd)


def by_ssh(node):
    """A process that does not descend from the holder reads the token of the present holder."""
    names = lock(node, "ssh")
    holder, remote, other = t.Agent(), t.Agent(), t.Agent()
    fd = holder.acquire(names["F"])
    number = holder.token_of(fd)
    read = 'cat "$D"/token'
    t.same(remote.shell('D="%s"; %s' % (names["D"], read)).stdout, "%d\n" % number,
           "an unrelated process reads the holder's token")
    t.force(names["F"])
    holder.kill()
    next_fd = other.acquire(names["F"])
    t.same(remote.cat(names["D"] + "/token"), "%d\n" % other.token_of(next_fd),
           "an unrelated process reads the next holder's token after a loss")
    t.fails("ESTALE", "writing the token of a lost claim to `token`", remote.put,
            names["D"] + "/token", "%d\n" % number)
    for agent in (holder, remote, other):
        agent.kill()


def services(node):
    """Imitates a service under systemd's ProtectSystem=strict, and one that writes its PID file into a lock."""
    names = dict(lock(node, "service"), M=node.mount)
    for what, sealed, code in (("all", "/ \"$M\"", 73), ("all but the tree", "/", 0)):
        script = 'for m in %s; do mount -o remount,bind,ro "$m" || exit 1; done' % sealed
        result = t.run(["unshare", "--mount", "sh", "-c", script + '; flock -n "$F" true'],
                       env=dict(os.environ, **names))
        t.same(result.returncode, code, "flock where %s is read-only exits with %d" % (what, code))
    t.fails("EPERM", "writing a pid file into a lock without claiming it", lambda: os.write(
        os.open(names["F"], os.O_CREAT | os.O_WRONLY | os.O_TRUNC, 0o644), b"1\n"))


def containers(node):
    """
    A bind mount of the mount point is dead after a restart of lockfsd. A bind mount of its parent gets the
    new mount.
    """
    names = lock(node, "container")
    above = os.path.dirname(node.mount)
    script = 'mount --rbind "$1" "$2" && echo bound && read line && exec flock -n "$2$3" true'
    inside = []
    for number, source in enumerate((node.mount, above)):
        target = "%s/container%d" % (t.base(), number)
        os.mkdir(target)
        inside.append(subprocess.Popen(
            ["unshare", "--mount", "--propagation", "slave", "sh", "-c", script, "sh", source,
             target, names["F"][len(source):]],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        t.same(inside[-1].stdout.readline(), "bound\n",
               "a container has " + os.path.basename(source))
    node.restart()
    said = [process.communicate("go\n", timeout=60)[1] for process in inside]
    t.ok("not connected" in said[0], "a bind mount of the mount itself is dead after a restart")
    t.same((said[1], inside[1].returncode), ("", 0), "a bind mount of the parent directory works after a restart")


def test():
    # Make the parent a shared mount, as systemd does, so that new mounts propagate to containers.
    above = t.base() + "/srv"
    os.mkdir(above)
    for options in (["--bind", above, above], ["--make-shared", above]):
        t.run(["mount", *options])
    node = t.Node(mount=above + "/locks").start()
    for part in (without_noclobber, refused, closed_at_once, trap_rm, after_a_loss, by_ssh,
                 services, containers):
        t.note(part.__name__)
        part(node)


t.main(test)
