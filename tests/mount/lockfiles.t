#!/usr/bin/python3 -B
"""Tests lockfiles on one machine (rule A6), and which process counts as their holder (rule C21).

Shell scripts and dotlockfile create the lockfiles, both on the host and in PID namespaces that stand for
containers.
"""

import os
import select
import subprocess

import lockfs_test as t

AS_USER = "setpriv --reuid=65534 --regid=65534 --clear-groups "
CONTAINER = "unshare -pf "
WITH_PID, PRESUMED, NOBODY = "a lockfile with a PID", "held while its script lives", "ordinary while its script lives"

# Each script creates $F, and then runs until its standard input is closed. Descriptor 3 is a copy of that input.
PID_CASES = [
    (WITH_PID, "(set -C; echo $$ >$F)"),
    (WITH_PID, "set -C; printf '%10d\\nmore\\n' $$ >$F"),
    (WITH_PID, "echo $$ >$F.new; ln $F.new $F"),
    (WITH_PID, "ln -s $$ $F"),
    (WITH_PID, "mkdir $F; echo $$ >$F/pid"),
    (WITH_PID, "mkdir $F; echo $$ >$F.new; mv $F.new $F/pid"),
    (WITH_PID, "timeout 60 ln -s $$ $F"),
    (WITH_PID, "cat <&3 & (set -C; echo $! >$F)"),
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
    (PRESUMED, "mkdir $F.1; cp -r $F.1 $F"),
    (PRESUMED, "echo one >$F.1; cp -l $F.1 $F"),
    (PRESUMED, "ln -s v2 $F; tar cPf $F.tar $F; rm $F; tar xPf $F.tar"),
    (NOBODY, "timeout 60 mkdir $F"),
    (NOBODY, "setsid -w mkdir $F"),
    (NOBODY, "set -C; printf 'two\\nlines\\n' >$F"),
    (NOBODY, "touch $F.1; ln -s $F.1 $F"),
    (NOBODY, "exec script -qc \"dash -ic 'mkdir $F; echo made; cat <&3; true'\" /dev/null"),
]


def make(node, name):
    path = node.path("files", name)
    os.mkdir(path)
    return path


def write(path, text):
    with open(path, "w") as file:
        file.write(text)


def by_liblockfile(node):
    """
    If a lockfile is released while dotlockfile examines it, dotlockfile unlinks the name. By then the name
    may belong to the next holder.
    """
    path = make(node, "liblockfile")
    a, b = t.Agent(), t.Agent()
    a.close(a.acquire(path + "/.lk1"))
    b.close(b.acquire(path + "/f.lock"))
    t.fails("ENOENT", "dotlockfile's unlink of a lockfile that it has not seen", a.unlink, path + "/f.lock")
    t.fails("EEXIST", "dotlockfile's next link to the held lockfile", a.link, path + "/.lk1", path + "/f.lock")
    a.close(a.open(path + "/f.lock", os.O_RDONLY))
    a.unlink(path + "/f.lock")
    b.close(b.acquire(path + "/f.lock"))
    t.fails("ENOENT", "dotlockfile's unlink after the lockfile that it saw was replaced", a.unlink, path + "/f.lock")
    b.unlink(path + "/f.lock")
    a.link(path + "/.lk1", path + "/f.lock")
    a.unlink(path + "/.lk1")
    a.unlink(path + "/f.lock")
    a.close(a.acquire(path + "/lk1"))
    b.close(b.acquire(path + "/f.lock"))
    a.unlink(path + "/f.lock")
    a.unlink(path + "/lk1")
    t.same(os.listdir(path), [], "programs that do not act like dotlockfile can remove any lockfile")
    a.kill()
    b.kill()


def followed(node):
    """tail -F must notice when a lockfile is replaced by another one of the same name."""
    path = make(node, "followed")
    os.close(t.acquire(path + "/f.lock"))
    write(path + "/f.lock", "first\n")
    tail = subprocess.Popen(["tail", "-s", "0.05", "-F", path + "/f.lock"], stdout=subprocess.PIPE,
                            stderr=subprocess.DEVNULL, text=True)
    t.same(tail.stdout.readline(), "first\n", "tail -F shows a lockfile")
    os.unlink(path + "/f.lock")
    os.close(t.acquire(path + "/f.lock"))
    write(path + "/f.lock", "second\n")
    t.ok(select.select([tail.stdout], [], [], 30)[0], "tail -F notices the next lockfile of that name")
    tail.kill()
    t.same(tail.communicate()[0], "second\n", "tail -F shows the content of the next lockfile")
    os.unlink(path + "/f.lock")


def listed_and_changed(node):
    """A directory listing terminates even if each entry is renamed or recreated as soon as it is read."""
    path = make(node, "changed")
    names = ["%s%d.lock" % (name, i) for name in "ab" for i in range(7)]
    for name in names:
        os.close(t.acquire(path + "/" + name))
    read = []
    for entry in os.scandir(path):
        read.append(entry.name)
        if len(read) > 1000:
            break
        if entry.name[0] == "a":
            os.rename(entry.path, entry.path + "x")
        else:
            os.unlink(entry.path)
            os.close(t.acquire(entry.path))
    t.same(sorted(set(read)), names, "a listing has each entry although all are changed meanwhile")
    t.ok(len(read) <= 2 * len(names), "a listing does not repeat changed entries without end: %d" % len(read))
    t.same(len(os.listdir(path)), len(names), "the directory has as many entries after the changes")
    t.same(t.run(["rm", "-r", path]).returncode, 0, "rm -r removes the changed lockfiles")


class Container:
    """A shell that is PID 1 of a new PID namespace, with its own /proc."""

    def __init__(self):
        self.process = subprocess.Popen(["unshare", "-pf", "--kill-child", "--mount-proc", "sh"],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True,
                                        env=os.environ | {"LC_ALL": "C"})
        self.runs(":")  # wait until the shell is ready

    def runs(self, command):
        """Runs the command, and returns the last line that it has printed."""
        self.process.stdin.write("(%s) 2>&1; echo; echo =$?\n" % command)
        self.process.stdin.flush()
        said = ""
        for line in self.process.stdout:
            if line.startswith("="):
                return said
            said = line.strip() or said

    def does(self, command):
        """Runs the command, and returns whether it succeeded."""
        return self.runs(command + " && echo did || echo did not") == "did"

    def holds(self, command):
        """Like does(), but the script that runs the command stays alive as long as the container."""
        return self.runs("{ sh -c '%s && echo did && exec sleep 1000' & } | head -1" % command) == "did"

    def first(self):
        """Returns the PID of the container's shell, as the test sees it."""
        with open("/proc/%d/task/%d/children" % ((self.process.pid,) * 2)) as file:
            return file.read().split()[0]

    def end(self):
        self.process.stdin.close()
        self.process.wait()


def start_holder(take, *wrapper):
    """A script that prints "got" if it gets its lockfile, and ends when it reads a line."""
    return subprocess.Popen([*wrapper, "sh", "-c", take + " && echo got && read x"], stdin=subprocess.PIPE,
                            stdout=subprocess.PIPE, text=True)


def in_containers(node):
    """A program cannot see the PIDs of another container, so it considers that container's lockfiles stale."""
    path = make(node, "contained")
    lock = path + "/x.lock"
    take = "dotlockfile -p -r 0 -l " + lock
    holder = start_holder(take)
    t.same(holder.stdout.readline(), "got\n", "dotlockfile -p takes a free lockfile")
    written = t.cat(lock)
    one, two = Container(), Container()
    t.ok(not one.does(take), "dotlockfile -p in a container does not get the host's lockfile")
    t.same(t.cat(lock), written, "the host's lockfile is unchanged after a container's attempt")
    t.ok(t.comes_true(lambda: os.listdir(path) == ["x.lock"]), "dotlockfile's temporary file is gone after its attempt")
    t.ok(node.wait_for_log("(dotlockfile) was kept from removing a lockfile") and "files/contained/x.lock: " in node.log(),
         "the log names the lockfile that a container was kept from removing")
    busy = "Device or resource busy"
    for command, why in (("rm -f L", busy), ("mv L L2", busy), ("echo 1 >>L", "I/O error"),
                         ("touch L", busy), ("chmod 0 L", busy), ("ln L L2 && truncate -s0 L2", busy)):
        t.ok(why in one.runs(command.replace("L", lock)),
             "in a container `%s` of the host's lockfile fails: %s" % (command, why))
    t.same(t.cat(lock), written, "the host's lockfile is unchanged after a container's commands")
    os.unlink(lock + "2")
    holder.communicate("\n")
    t.same(t.run(["sh", "-c", take]).returncode, 0,
           "dotlockfile -p on the host takes over the lockfile of a dead process")
    t.ok(t.comes_true(lambda: one.does(take)), "a container gets the host's lockfile after its holder has ended")
    one.runs("rm " + lock)

    t.ok(one.does("mkdir %s && echo 1 >%s/pid" % (lock, lock)), "a container takes a lockfile by mkdir")
    for command in ("rmdir L", "rm L/pid", "echo 2 >L/pid", "mv L L2"):
        t.ok(busy in two.runs(command.replace("L", lock)), "another container is refused with EBUSY: " + command)
    t.fails("EBUSY", "the host's unlink in a container's lockfile", os.unlink, lock + "/pid")
    node.kill()
    node.start()
    for container in (one, two):
        container.end()
    two, three = Container(), Container()
    t.ok(t.comes_true(lambda: not os.path.exists(lock) or three.does("rm -r " + lock)),
         "the lockfile of a container that has ended is no obstacle, also after a restart")

    holder = start_holder(take, "nsenter", "-t", two.first(), "-p", "-m")
    t.same(holder.stdout.readline(), "got\n", "a process that has entered a container takes a lockfile")
    t.ok(busy in three.runs("rm -f " + lock),
         "the lockfile of a process that has entered a container is protected from others")
    t.ok(two.does("dotlockfile -u " + lock), "a container's own processes may remove its lockfile")
    holder.communicate("\n")
    # Use up the low PIDs, so that the holder's PID does not happen to exist in the other container.
    two.runs("for i in $(seq 50); do /bin/true; done")
    t.ok(two.holds(take), "the container takes the lockfile again")
    two.end()
    t.ok(three.holds(take), "dotlockfile -p takes over the lockfile of a container that has ended")
    t.fails("EBUSY", "the host's unlink of a living container's lockfile", os.unlink, lock)
    t.break_lockfile(node.path("files"), lock)
    t.ok(not os.path.exists(lock), "a protected lockfile is removed by force")
    three.end()
    t.same(t.run(["rm", "-rf", path]).returncode, 0, "rm -rf removes the directory of the containers' lockfiles")


def with_container(node):
    """A lockfile with a PID is removed when its PID namespace ends, and not earlier."""
    path = make(node, "ends")
    outer = Container()
    outer.runs("cd %s; sh -Cc 'echo $$ >ended.pid; echo data >data.lock'; unshare -pf sh -Cc 'echo $$ >nested.pid'" % path)
    t.run(["unshare", "-m", "sh", "-Cc", "echo $$ >%s/host.pid" % path])
    t.ok(t.comes_true(lambda: "nested.pid" not in os.listdir(path)), "a lockfile is removed when its nested container ends")
    node.restart()
    settle(node)
    t.same(sorted(os.listdir(path)), ["data.lock", "ended.pid", "host.pid"],
           "the lockfile of a process that has ended stays while its container runs")
    outer.end()
    t.ok(t.comes_true(lambda: sorted(os.listdir(path)) == ["data.lock", "host.pid"]),
         "the end of a container removes only its lockfile with a PID, even after a restart of the daemon")
    t.ok("its container has ended" in t.run([t.BUILD + "/lockfs", "log", path + "/ended.pid"]).stdout,
         "lockfs log says why the lockfile has gone")
    t.run(["rm", "-r", path])


def daemon_in_container(_):
    """lockfsd itself runs in a container. When the container is restarted, the same PIDs are used again."""
    node = t.Node()
    script = 'cd /; "$@" & i=0; until [ -d "$L" ] || [ $i = 300 ]; do sleep 0.1; i=$((i+1)); done; '
    for does, name in (("mkdir", "made in one run"), ("rmdir", "removed in the next one")):
        result = t.run(["unshare", "-pf", "--kill-child", "--mount-proc", "sh", "-c",
                        script + does + ' "$L/x.lock"; said=$?; kill $!; wait $!; exit $said', "sh",
                        *node.argv()], env=os.environ | {"L": node.path("files")})
        t.same(result.returncode, 0, "lockfsd in a container: a lockfile is " + name)


def over_restart(node):
    """A lockfile belongs to its machine, and outlives a daemon."""
    path = make(node, "restart")
    os.symlink("target", path + "/s.lock")
    os.mkdir(path + "/d.lock")
    write(path + "/d.lock/pid", "4711")
    for how in (node.stop, node.kill):
        how()
        node.start()
        when = "after a %s: " % how.__name__
        t.same((os.readlink(path + "/s.lock"), t.cat(path + "/d.lock/pid")), ("target", "4711"),
               when + "a symbolic link and a directory are as they were")
        t.same(sorted((row.mode, row.file) for row in t.rows(node.path("files", "holders"))),
               [("lockfile", "restart/d.lock"), ("lockfile", "restart/s.lock")],
               when + "the link and the directory are still lockfiles")
        t.fails("EEXIST", when + "symlink onto a lockfile", os.symlink, "x", path + "/s.lock")
        t.fails("EEXIST", when + "mkdir onto a lockfile", os.mkdir, path + "/d.lock")
    t.same((t.run(["rm", "-r", path]).returncode, t.cat(node.path("files", "holders"))), (0, ""),
           "rm -r ends the lockfiles of an earlier daemon")


def lives_of_lockfiles():
    """Lockfiles on one machine: over restarts, by liblockfile, and between containers (rule A6)."""
    node = t.Node().start()
    for part in (over_restart, by_liblockfile, followed, listed_and_changed, in_containers, with_container,
                 daemon_in_container):
        t.note(part.__name__)
        part(node)


def listed(node):
    """Maps the name of each listed lockfile to whether its holder has exited."""
    lines = [line.split() for line in node.cat("files", "holders").splitlines()]
    return {words[6]: words[-1] == "ended" for words in lines}


def settle(node):
    """
    Waits until the daemon has handled all earlier process exits. It handles them in order, so this waits for
    a new one.
    """
    t.run(["cp", "/dev/null", node.path("files", "last.lock")])
    t.wait_until(lambda: "last.lock" not in listed(node))
    os.unlink(node.path("files", "last.lock"))


def try_all(node, place, prefix, rows, meanwhile=lambda: None):
    scripts = {}
    for number, (kind, text) in enumerate(rows):
        name = "%s-%d.lock" % (place.replace(" ", "-"), number)
        # In a container, the outer shell is PID 1.
        script = subprocess.Popen([*prefix.split(), "sh", "-c", 'exec 3<&0; sh -ec "$0"; true', text + "\necho made; cat; true"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True,
                                  env={**os.environ, "F": node.path("files", name), "TEST": str(os.getpid())})
        script.stdout.readline()
        scripts[name] = (script, kind, text)

    def check(when, wanted):
        settle(node)
        t.comes_true(lambda: all(listed(node).get(name) == wanted.get(kind) for name, (_, kind, _) in scripts.items()))
        found = listed(node)
        for name, (_, kind, text) in scripts.items():
            t.same((os.path.lexists(node.path("files", name)), found.get(name)), (kind in wanted, wanted.get(kind)),
                   "%s, %s: the file of `%s` is %s" % (place, when, text, kind))

    meanwhile()
    check("at work", {WITH_PID: False, PRESUMED: False, NOBODY: None})
    for script, _, _ in scripts.values():
        script.communicate(timeout=60)
    # A lockfile with a PID is removed when its container ends.
    check("afterwards", {PRESUMED: None, NOBODY: None} | ({} if prefix == CONTAINER else {WITH_PID: True}))


def holders_of_lockfiles():
    """Which real process holds a lockfile (rule C21): the one whose PID it contains, its script, or only its creator."""
    node = t.Node().start()
    try_all(node, "as root", "", PID_CASES + OTHERS)
    try_all(node, "as a user", AS_USER, PID_CASES)
    try_all(node, "in a container", CONTAINER, PID_CASES)
    try_all(node, "after a restart", "", PID_CASES, node.restart)
    older = t.Node(environment=t.preload("no_pid_translation")).start()
    shows_children = os.path.exists("/proc/thread-self/children")
    try_all(older, "on an older kernel", CONTAINER, [row for row in PID_CASES if shows_children or "$!" not in row[1]])


def test():
    t.separately(lives_of_lockfiles, holders_of_lockfiles)


t.main(test, old=62)
