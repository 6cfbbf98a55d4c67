#!/usr/bin/python3 -B
"""Tests that flock of a lock's directory is a claim like any other (rule A7), using flock(1) and real shells.

The daemon redirects the open of the directory to a file in it. Where that is impossible, or would detach a
mount, the attempt must fail.
"""

import os
import shutil
import subprocess

import lockfs_test as t

USER, GROUP = 4101, 4102


def hold(path, *options):
    """Starts flock(1) with a command that runs until its standard input is closed."""
    return subprocess.Popen(["flock", *options, path, "sh", "-c", "echo held; read line"],
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def holding(path, *options):
    process = hold(path, *options)
    process.stdout.readline()
    return process


def end(*processes):
    for process in processes:
        process.communicate()


def try_flock(path, *options, prefix=()):
    return t.run([*prefix, "flock", *(options or ["-n"]), path, "true"]).returncode


def claims(node):
    lock = node.path("job")
    os.mkdir(lock)
    holder = holding(lock)
    row, = t.rows(lock + "/holders")
    t.same((row.pid, row.file, t.cat(lock + "/token")), (holder.pid, "flock", row.token + "\n"),
           "`holders` and `token` show the claim")
    t.ok(os.path.isdir(lock) and "flock" in os.listdir(lock), "for others the lock is a directory, which lists the claim")
    os.mkdir(node.path("free"))
    result = t.run(["grep", "-rlw", row.token, lock, node.path("free")])
    t.ok(result.returncode == 0 and lock + "/token" in result.stdout, "grep -r finds the token, and no error in a free lock")
    t.same([try_flock(lock, *options) for options in (["-n"], ["-w", "0.05"], ["-sn"])], [1, 1, 1], "-n, -w and -s are refused")
    t.fails("EEXIST", "O_EXCL while the directory is flocked", t.acquire, lock + "/mine")
    t.fails("ENOTEMPTY", "rmdir", os.rmdir, lock)
    waiter = hold(lock)
    t.ok(t.comes_true(lambda: t.pids(lock + "/waiters") == [waiter.pid]), "a second flock waits in the queue")
    end(holder)
    waiter.stdout.readline()
    t.ok(int(t.cat(lock + "/token")) > int(row.token), "the waiter is granted with a larger token")
    end(waiter)

    mine = t.eventually(t.acquire, lock + "/mine")
    t.same(try_flock(lock), 1, "a claim by O_EXCL keeps flock out")
    os.close(mine)
    readers = [holding(lock, "-s") for _ in range(2)]
    t.same((len(t.rows(lock + "/holders")), try_flock(lock)), (2, 1), "shared holders admit each other, and nobody else")
    end(*readers)

    t.put(lock + "/.limit", "3")
    holders, mine = [holding(lock) for _ in range(2)], t.acquire(lock + "/mine")
    t.same((try_flock(lock), t.outcome(t.acquire, lock + "/more")), (1, "EEXIST"), "flock and O_EXCL fill a limit together")
    os.close(mine)
    t.same(try_flock(lock), 0, "flock gets the slot that the O_EXCL claim has freed")
    end(*holders)

    t.put(lock + "/.limit", "unlimited")
    holder = holding(lock)
    t.same((try_flock(lock), try_flock(lock + "/x")), (1, 0), "in an unlimited lock, the directory is locked independently of its files")
    end(holder)


def shells(node):
    lock = node.path("outer", "outer")
    os.makedirs(lock)
    script = """tries() { flock -n "$1" true && echo 0 || echo 1; }
        exec 9<"$L"; flock 9; cat "$L/token"; cut -d" " -f1 "$L/holders"; tries "$L"; tries "${L%/*}"
        exec 9<&-; tries "$L"; cd "$L" """
    for shell in (["bash"], ["dash"], ["zsh"], ["busybox", "sh"]):
        result = t.run([*shell, "-ec", script], env=dict(os.environ, L=lock))
        token, *rest = result.stdout.split() or [None]
        t.same((result.returncode, rest), (0, [token, "1", "0", "0"]), shell[0] + ": `exec 9<LOCK; flock 9` holds it until the close")
    t.put(t.base() + "/nightly", '#!/bin/sh\n{ flock -n 9 && cat "$1/holders"; } 9<"$1"\n', t.PLAIN)
    os.chmod(t.base() + "/nightly", 0o755)
    t.ok(" flock " in t.run([t.base() + "/nightly", lock]).stdout, "a script that runs under its own name can lock the directory too")
    os.symlink(lock, t.base() + "/link")
    holder = holding(t.base() + "/link")
    t.same(try_flock(lock), 1, "a symbolic link leads to the same lock")
    end(holder)


def renamed_flock(node):
    lock = node.path("renamed")
    os.mkdir(lock)
    for name in (".flock-wrapped", "..flock-wrapped-wrapped", "flock.util-linux", "util-linux-flock", "gflock"):
        program = shutil.copy(shutil.which("flock"), t.base() + "/" + name)
        t.ok(" flock " in t.run([program, "-n", lock, "cat", lock + "/holders"]).stdout, name + " acquires a lock")


class WithShells(t.Node):
    """A daemon that has an /etc/shells of its own."""

    def argv(self, *options):
        t.put(t.base() + "/shells", "", t.PLAIN | os.O_TRUNC)
        return ["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/shells; exec "$@"', t.base() + "/shells",
                *super().argv(*options)]

    def path(self, *names):
        return "/proc/%d/root%s" % (self.process.pid, super().path(*names))

    def is_up(self):
        return os.path.exists(self.path(".lockfs")) and "state serving" in self.cat(".lockfs", "status")


def listed_shells():
    base = t.base()
    node = WithShells().start()
    lock = node.path("job")
    os.mkdir(lock)
    os.mkdir(base + "/bin")
    for name in ("othersh", "bsd-sh", "upgraded", "tmux", "screen-4.9.0", "unlisted"):
        shutil.copy(shutil.which("dash"), base + "/bin/" + name)
    os.symlink(base + "/bin/bsd-sh", base + "/linked")

    def locks(name, before=""):
        return t.run([base + "/bin/" + name, "-c", before + 'exec 9<"$1"; flock -n 9', base + "/bin/" + name, lock]).returncode == 0
    t.ok(not locks("othersh"), "a shell that is not listed cannot lock the directory")
    listed = (node.mount + "/files/sh", "/elsewhere/othersh", base + "/linked", base + "/bin/upgraded", "/usr/bin/tmux",
              "/usr/bin/screen", shutil.which("fish"))
    t.put(base + "/shells", "# unlisted\n" + "\n".join(listed) + "\n")
    t.ok(locks("othersh"), "a shell can lock the directory once /etc/shells lists its name, under any path")
    t.ok(locks("bsd-sh"), "a shell that is listed through a symbolic link can lock the directory")
    t.ok(locks("upgraded", 'rm "$0"; '), "a shell whose executable was removed can lock the directory")
    t.same([locks(name) for name in ("tmux", "screen-4.9.0", "unlisted")], [False] * 3, "tmux, screen and unlisted programs do not count as shells")
    os.environ.update(HOME=base, TMPDIR=base, XDG_RUNTIME_DIR=base)  # fish leaves files in these
    t.same(t.run(["fish", "-Nc", "flock -n 0 <$argv[1]", lock]).returncode, 0, "fish acquires the lock")
    result = t.run(["fish", "-Nc", "cd $argv[1]; and cd files", node.path()])
    t.same((result.returncode, result.stderr), (0, ""), "fish enters directories that are no locks")
    t.shell('echo "cd $L; and echo >$T/entered; exit" | script -qec "fish -Ni" /dev/null', L=lock, T=base)
    t.ok(os.path.exists(base + "/entered"), "fish enters a lock at its prompt")


def working_directory(node):
    """The redirect must not make the kernel treat the directory as deleted."""
    os.mkdir(node.path("here"))
    result = t.run(["flock", node.path("here"), "readlink", "/proc/self/cwd"], cwd=node.path("here"))
    t.same(result.stdout, node.path("here") + "\n", "a lock stays the working directory of its holder")
    with t.setting("fs.protected_symlinks", 1):
        os.chown(node.path("here"), USER + 1, GROUP)
        t.same(try_flock(node.path("here"), prefix=["setpriv", "--reuid", str(USER + 1)]), 0, "protected_symlinks keeps no user out")


def rights(node):
    lock = node.path("staff")
    os.mkdir(lock)
    os.chown(lock, 0, GROUP)
    os.chmod(lock, 0o775)
    user = ["setpriv", "--reuid", str(USER), "--regid", str(USER)]
    for mode in ("-n", "-sn"):
        result = t.run([*user, "--clear-groups", "flock", mode, lock, "true"])
        t.ok(result.returncode != 0 and "Permission denied" in result.stderr, "flock %s needs write permission" % mode)
    t.same(try_flock(lock, prefix=[*user, "--groups", str(GROUP)]), 0, "write permission through a supplementary group is enough")


def refusals(node):
    """If the open cannot be redirected to a file, no lock is granted."""
    for name in ("slash", "taken", "taken/flock", "files/plain"):
        os.mkdir(node.path(name))
    result = t.shell('{ command exec 9<"$L/"; } && exit 3; cd "$L"; pwd -P', L=node.path("slash"))
    t.same((result.returncode, result.stdout), (0, node.path("slash") + "\n"),
           "a final slash fails, and the shell then finds the directory again")
    t.ok(t.comes_true(lambda: "'%s/' as if to flock it" % node.path("slash") in node.log()) and "and no slash" in node.log(), "the log says why")
    for name in ("slash/", "slash/.", "taken", "files", "files/plain", ".", ".lockfs"):
        result = t.run(["flock", "-n", node.path(name), "echo", "granted"])
        t.ok(result.returncode not in (0, 1, None) and not result.stdout, "flock of %s is an error" % name)
    result = t.run(["flock", "-n", ".", "true"], cwd=node.path("slash"))
    t.ok("not supported" in result.stderr, "flock of the working directory is an error")


def mounts(node):
    """
    When a directory's name resolves to another inode, the kernel detaches all mounts on and below it, in all
    namespaces.
    """
    for name in ("served", "served/inner", "served/other", "bound"):
        os.mkdir(node.path(name))
    inner = node.path("served", "inner")
    service = subprocess.Popen(["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$0" && echo && read line && grep -cF " $0 " /proc/self/mountinfo',
                                inner], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    service.stdout.readline()
    for path in (inner, node.path("served")):
        t.ok("busy" in t.run(["flock", "-n", path, "true"]).stderr, "flock is refused above a mount of another namespace")
    t.ok(t.comes_true(lambda: "would detach" in node.log()), "the log says why")
    t.same(try_flock(node.path("served", "other")), 0, "a sibling lock is not affected")
    t.same(service.communicate("\n")[0], "1\n", "the mount is still there")
    t.ok(t.comes_true(lambda: try_flock(inner) == 0), "flock works when the mount has gone")

    os.mkdir(t.base() + "/elsewhere")
    result = t.run(["unshare", "--mount", "sh", "-ec", 'mount --bind "$0" "$1"; exec 9<"$0"; flock 9; cat "$1/token"; '
                    '! flock -n "$1/x" true; flock -n "$1" true || echo $?', node.path("bound"), t.base() + "/elsewhere"])
    t.ok(len(result.stdout.split()) == 2 and result.stdout.split()[1] != "1",
         "a bind mount of the lock goes on working, and flock of its top is an error")


def mounts_in_containers(node):
    lock = node.path("contained")
    os.makedirs(lock + "/inner")
    os.chmod(t.base(), 0o755)
    as_user = ["setpriv", "--reuid", str(USER), "--regid", str(USER), "--clear-groups"]
    service = subprocess.Popen([*as_user, "unshare", "--map-root-user", "--mount", "sh", "-c",
                                'mount --bind "$0" "$0" && echo && read line && grep -cF " $0 " /proc/self/mountinfo',
                                lock + "/inner"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    service.stdout.readline()
    t.ok("busy" in t.run(["flock", "-n", lock, "true"]).stderr, "flock is refused above a mount of a container with remapped users")
    t.same(service.communicate("\n")[0], "1\n", "the container's mount is still there")


def later_mounts(node):
    """
    A process changes its mounts step by step. The daemon must notice each change, although it has searched
    before.
    """
    lock, spare = node.path("later"), t.base() + "/spare"
    os.mkdir(lock)
    os.mkdir(spare)
    shell = subprocess.Popen(["sh", "-es", lock, spare], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def is_busy_after(command):
        print(command, file=shell.stdin)
        assert shell.stdout.readline()
        return "busy" in t.run(["flock", "-n", lock, "true"]).stderr
    unshare = '''exec unshare --mount sh -c 'echo; exec sh -es "$@"' - "$@" '''
    t.ok(not is_busy_after(unshare) and not is_busy_after('mount -t tmpfs spare "$2"; echo'), "a mount elsewhere is no obstacle")
    t.ok(is_busy_after('mount -n --move "$2" "$1"; echo'), "flock is refused after an old mount has moved onto the lock")
    t.ok(is_busy_after(unshare), "flock is refused after the process has taken the mount to a new namespace")
    t.ok(is_busy_after('mount -n -t tmpfs cover /; echo'), "flock is refused if the root of that namespace is covered")
    shell.communicate()
    t.same(try_flock(lock), 0, "flock works as soon as that namespace has ended")


def many_processes(node):
    """The fast search needs the kernel's list of mount namespaces, which only root outside a container can read."""
    if not t.has_linux(6, 12) or os.readlink("/proc/self/ns/pid") != "pid:[4026531836]" or int(node.status("Seccomp")):
        return
    os.mkdir(node.path("crowded"))
    crowd = [subprocess.Popen(["cat"], stdin=subprocess.PIPE) for _ in range(200)]

    def reads():
        return int(t.cat("/proc/%d/io" % node.worker_pid()).split("syscr:")[1].split()[0])

    def is_cheap():
        before = reads()
        return try_flock(node.path("crowded")) == 0 and reads() - before < len(crowd)
    t.ok(t.comes_true(is_cheap), "the search for mounts does not read the table of each process")
    end(*crowd)


def unseen_mounts():
    """The daemon runs in a mount namespace of its own, which the test may change."""
    node = WithShells().start()
    lock, kept = node.mount + "/job", t.base() + "/namespace"
    os.mkdir(node.path("job"))
    t.put(kept, "", t.PLAIN)

    def inside(script):
        return t.run(["nsenter", "--mount", "--target", str(node.process.pid), "sh", "-ec", script, lock, kept])
    # The kernel bind-mounts a namespace only if its id is higher than the caller's. Ids are allocated per
    # CPU, so try each CPU.
    t.wait_until(lambda: any(inside('taskset -c %d unshare --mount="$1" true' % cpu).returncode == 0 for cpu in os.sched_getaffinity(0)))
    t.same(inside('flock -n "$0" true').returncode, 0, "a namespace without processes is no obstacle by itself")
    inside('nsenter --mount="$1" mount --bind "$0" "$0"')
    t.ok("busy" in inside('flock -n "$0" true').stderr, "flock is refused for a mount in a namespace without processes")
    t.same(inside('nsenter --mount="$1" grep -cF " $0 " /proc/self/mountinfo').stdout, "1\n", "the mount in that namespace is still there")
    t.ok("busy" in inside('mount --bind /dev/null "$1"; flock -n "$0" true').stderr and node.wait_for_log("cannot inspect"),
         "flock is refused while the daemon cannot inspect a namespace, and the log says so")


def on_one_node():
    node = t.Node().start()
    claims(node)
    shells(node)
    renamed_flock(node)
    working_directory(node)
    rights(node)
    refusals(node)
    mounts(node)
    mounts_in_containers(node)
    later_mounts(node)
    many_processes(node)


def test():
    t.separately(on_one_node, listed_shells, unseen_mounts)


t.main(test)
