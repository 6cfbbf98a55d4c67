#!/usr/bin/python3 -B
"""Tests the guard, a mount below lockfs that keeps programs from taking local locks while no daemon runs.

The test stops or kills the daemon, and then tries to create files. It also checks that a start is refused
with a bad command line, mount point or data directory.
"""

import os
import shutil
import signal
import subprocess

import lockfs_test as t


def cannot_create(node, when, errnos):
    t.fails(errnos, when + ": create", t.plain, node.path("x"))
    t.fails(errnos, when + ": create with O_EXCL", t.acquire, node.path("x"))
    t.fails(errnos, when + ": mkdir", os.mkdir, node.path("d"))
    t.fails(errnos, when + ": symlink", os.symlink, "x", node.path("s"))
    for argv in (["touch", node.path("x")], ["flock", node.path("x"), "true"],
                 ["bash", "-c", 'set -C; exec 9> "$1"', "bash", node.path("x")]):
        result = t.run(argv)
        t.ok(result.returncode not in (0, None), "%s: %s fails" % (when, argv[0]))


def nothing_looks_free(node):
    """No call may fail with ENOENT, which programs interpret as a free lock."""
    for who, agent in (("root", t.Agent()), ("a user", t.Agent(65534))):
        for path in (node.path("x"), node.path("files", "x")):
            for call, *more in (["stat"], ["readlink"], ["unlink"], ["rmdir"], ["cat"],
                                ["rename", path + "2"]):
                t.fails(("ENOTCONN", "EROFS"), "stopped: %s of %s by %s" % (call, path[len(node.mount):], who),
                        getattr(agent, call), path, *more)
        t.fails("ENOTCONN", "stopped: a listing by " + who, agent.listdir, node.mount)
    t.ok(os.path.isdir(node.mount), "stopped: the mount point is still a directory")


def guard(node):
    t.same(t.mounts(node.mount), [], "before the first start nothing is mounted")
    node.start()
    t.same(len(t.mounts(node.mount)), 2, "a start mounts the guard, and lockfs above it")
    t.same(t.mounts(node.mount)[0], t.GUARD, "the guard lies below the mount")
    result = t.run([t.LOCKFSD, "--remove-guard", node.mount])
    t.ok(result.returncode not in (0, None) and result.stderr.strip() != "",
         "--remove-guard is refused while lockfs is mounted")
    t.note("it says: " + result.stderr.strip())
    t.same(len(t.mounts(node.mount)), 2, "a refused --remove-guard changes nothing")
    os.mkdir(node.path("lock"))

    t.same(node.stop(), 0, "SIGTERM ends the daemon with 0")
    t.same(t.mounts(node.mount), [t.GUARD], "the guard stays after a stop")
    t.ok("--remove-guard" in node.log(), "a stopping daemon says how to remove the guard")
    cannot_create(node, "stopped", "ENOTCONN")
    nothing_looks_free(node)

    node.start()
    t.ok(os.path.isdir(node.path("lock")), "a lock outlasts a stop")
    node.kill()
    cannot_create(node, "killed", "ENOTCONN")
    node.start()
    t.same(len(t.mounts(node.mount)), 2, "a start takes the dead mount away")
    t.ok(os.path.isdir(node.path("lock")), "a lock outlasts a kill")
    for _ in range(5):
        node.kill()
        node.start()
        node.stop()
        node.start()
    t.same(len(t.mounts(node.mount)), 2, "guards do not stack over ten restarts")
    node.process.send_signal(signal.SIGINT)
    t.same(node.wait(), 0, "SIGINT ends the daemon with 0")

    subprocess.run(["umount", node.mount], check=True)
    t.same(t.mounts(node.mount), [], "umount removes the guard")
    if _immutable_works():
        cannot_create(node, "below the guard", ("EPERM", "EACCES"))
    else:
        t.note("this filesystem has no immutable directories")
    node.start()
    node.stop()
    result = t.run([t.LOCKFSD, "--remove-guard", node.mount])
    t.same((result.returncode, t.mounts(node.mount)), (0, []), "--remove-guard removes the guard")
    os.mkdir(node.path("d"))
    os.rmdir(node.path("d"))
    t.ok(True, "the mount point is an ordinary directory after --remove-guard")
    result = t.run([t.LOCKFSD, "--remove-guard", node.mount])
    t.same((result.returncode, t.mounts(node.mount)), (0, []), "a second --remove-guard succeeds")


def _immutable_works():
    probe = t.base() + "/probe"
    os.mkdir(probe)
    works = t.run(["chattr", "+i", probe]).returncode == 0
    t.run(["chattr", "-i", probe])
    return works


def unguarded():
    node = t.Node("--unguarded")
    node.start()
    t.same(len(t.mounts(node.mount)), 1, "--unguarded mounts no guard")
    node.stop()
    t.same(t.mounts(node.mount), [], "a daemon with --unguarded leaves nothing mounted")
    os.mkdir(node.path("d"))
    os.rmdir(node.path("d"))


def refused(node, name, *words, code=t.EXIT_REFUSED):
    """Checks that a start fails with this exit code, and with a message that contains one of these words."""
    before = t.mounts(node.mount)
    result = t.start_refused(node)
    t.same(result.returncode, code, name + ": the start is refused")
    t.ok(any(word in result.stderr for word in words), name + ": the message says why")
    t.ok(t.mounts(node.mount) in (before, before + [t.GUARD]), name + ": nothing is mounted")


def refusals():
    node = t.Node().start().make_unlimited()
    fd = t.acquire(node.unlimited("x"))
    refused(t.Node(data=node.data), "a second daemon on the same data", node.data)
    refused(t.Node(mount=node.mount), "a second daemon on the same mount", node.mount)
    t.same(t.token_of(fd) > 0, True, "the first daemon keeps its claim when a second one is refused")
    os.close(fd)
    node.stop()

    full = t.Node()
    with open(full.path("file"), "w"):
        pass
    refused(full, "a mount point that is not empty", "empty")
    os.unlink(full.path("file"))

    below = t.Node()
    below.data = below.path("data")
    refused(below, "data below the mount point", "below", code=t.EXIT_USAGE)
    t.ok(not os.path.exists(below.path("data")), "a start with data below the mount point makes nothing there")

    readonly = t.Node()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "ro", "none", readonly.data], check=True)
    refused(readonly, "a data directory that cannot be written", readonly.data)
    subprocess.run(["umount", readonly.data], check=True)

    absent = t.Node()
    os.rmdir(absent.mount)
    refused(absent, "no mount point", absent.mount)
    t.ok(not os.path.exists(absent.mount), "a start does not make a missing mount point")

    file = t.Node()
    os.rmdir(file.data)
    with open(file.data, "w"):
        pass
    refused(file, "data that is a file", file.data)

    fresh = t.Node()
    os.rmdir(fresh.data)
    fresh.start()
    t.ok(os.path.isdir(fresh.data), "a data directory that does not exist is made")
    t.same(os.stat(fresh.data).st_mode & 0o077, 0, "a new data directory is for its owner only")


def command_line():
    result = t.run([t.LOCKFSD, "--help"])
    t.same(result.returncode, 0, "lockfsd --help exits with 0")
    t.ok(all(option in result.stdout for option in
             ("--data", "--ttl", "--op-timeout", "--drain-timeout", "--remove-guard", "--unguarded",
              "--version", "-f")), "lockfsd --help names the options")
    result = t.run([t.LOCKFSD, "--version"])
    t.ok(result.returncode == 0 and result.stdout.startswith("lockfsd"), "lockfsd --version prints the version")
    for argv in ([], ["--nonsense", "/nowhere"], ["--ttl", "x", "/nowhere"], ["--data"],
                 ["--ttl", "0", "/nowhere"], ["--drain-timeout", "-1", "/nowhere"]):
        result = t.run([t.LOCKFSD] + argv)
        t.ok(result.returncode not in (0, None) and result.stderr.strip() != "",
             "refused with a message: lockfsd " + " ".join(argv))


def background():
    """Without -f, lockfsd returns once the filesystem is mounted, and keeps running in the background."""
    node = t.Node()
    argv = [argument for argument in node.argv() if argument != "-f"]
    with open(node.log_path, "a") as log:
        code = subprocess.run(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=False,
                              timeout=60 * t.SLOW).returncode
    t.same(code, 0, "in the background: the command returns 0")
    t.ok(node.is_up(), "lockfs is mounted when a start without -f returns")
    os.close(t.acquire(node.make_unlimited().unlimited("x")))
    t.ok(t.comes_true(lambda: len(t.daemon_pids(node.mount)) == 2), "one supervisor and one worker run")
    os.kill(node.worker_pid(), signal.SIGTERM)
    t.ok(t.comes_true(lambda: not t.daemon_pids(node.mount), 60), "SIGTERM ends supervisor and worker")
    t.same(t.mounts(node.mount), [t.GUARD], "SIGTERM unmounts a daemon in the background")


def moved_data():
    """A copy of a data directory is retired, and may never get to serve on its new machine."""
    old, new = t.Node().start(), t.Node()
    old.stop()
    shutil.copytree(old.data, new.data, dirs_exist_ok=True)
    t.ok("is a copy" in t.run(new.argv()).stderr, "a daemon refuses to serve from a copy")
    t.same(t.mounts(new.mount), [t.GUARD], "the mount point of a retired node is guarded")


def test():
    command_line()
    guard(t.Node())
    unguarded()
    refusals()
    moved_data()
    background()


t.main(test)
