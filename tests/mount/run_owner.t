#!/usr/bin/python3 -B
"""Tests that `lockfs run` refuses a lock that another ordinary user could change, unless it has --any-owner.

That user owns the lock, a parent directory or a symbolic link on the path, or takes it over during the wait.
"""

import os
import subprocess

import lockfs_test as t

NOBODY, DAEMON = 65534, 1
LOCKFS = t.BUILD + "/lockfs"


def run(*words, **named):
    return t.run([LOCKFS, "run", *words, "echo", "ran"], **named)


def runs(name, result):
    t.same((result.returncode, result.stdout, result.stderr), (0, "ran\n", ""), name)


def refused(name, result, culprit):
    t.same((result.returncode, result.stdout, culprit + " belongs to " in result.stderr,
            "--any-owner" in result.stderr), (77, "", True, True), "run refuses " + name)


def run_as(agent, *words):
    return agent.shell("'%s' run %s echo ran" % (t.for_all_users(LOCKFS), " ".join(words)))


def locks(node, user):
    lock = node.path("nightly.lock")
    user.mkdir(lock)
    user.put(lock + "/.limit", "9")
    user.chmod(lock, 0o777)
    for options in ((), ("--try",), ("--slots", "9"), ("--retry-every", "1s"), ("--shared",)):
        refused("a user's lock with the options %s" % list(options), run(*options, lock), lock)
    refused("a file in a user's lock", run(lock + "/x"), lock)
    refused("a user's lock as the working directory", run(".", cwd=lock), lock)
    refused("a user's lock for another user", run_as(t.Agent(uid=DAEMON), lock), lock)
    runs("the owner can run under their own lock", run_as(user, lock))
    runs("--any-owner shares a user's lock", run("--any-owner", lock))
    refused("to make a lock in a user's lock", run("--slots", "2", lock + "/new"), lock)
    t.ok(not os.path.exists(lock + "/new"), "the refused --slots has made no lock")
    os.mkdir(lock + "/roots")
    refused("root's lock in a user's lock", run(lock + "/roots"), lock)
    os.mkdir(node.path("roots"))
    os.chmod(node.path("roots"), 0o1777)
    runs("a user runs under root's lock", run_as(user, node.path("roots")))


def held_is_not_owned(node, user):
    for name in (t.UNLIMITED + "/plain.lock", "plain.lock", "files/plain.lock"):
        fd = user.acquire(node.path(name))
        t.same(run("--try", node.path(name)).returncode, 75, "a user's claim or lockfile %s counts as held, not as owned by that user" % name)
        user.unlink(node.path(name))
        user.close(fd)


def links_and_files(node, user):
    os.mkdir(node.path("target"))
    for link in (node.path("files", "link"), t.base() + "/link"):
        os.symlink(os.path.relpath(node.path("target"), os.path.dirname(link)), link)
        runs("run follows root's symbolic link " + link, run(link + "/"))
        os.lchown(link, NOBODY, NOBODY)
        result = run(link + "/")
        if t.outcome(os.stat, link) == "EACCES":
            t.same((result.returncode, result.stdout, "Permission denied" in result.stderr), (77, "", True),
                   "run says that fs.protected_symlinks forbids a user's symbolic link: " + link)
        else:
            refused("a user's symbolic link to root's lock: " + link, result, link)
        refused("a file behind a user's symbolic link: " + link, run(link + "/x"), link)
    os.symlink(node.path("nightly.lock"), t.base() + "/roots-link")
    refused("root's symbolic link to a user's lock", run(t.base() + "/roots-link"), node.path("nightly.lock"))
    file = node.path("files", "job")
    user.close(user.plain(file))
    refused("an ordinary file that a user can replace", run(file), file)
    runs("run makes an ordinary file of its own", run(node.path("files", "own")))


def files_in_root(node, user):
    users_file, roots = node.path("his"), node.path("roots-file")
    runs("a user makes a file in the root", run_as(user, users_file))
    refused("a file in the root that a user can rename", run(users_file), users_file)
    runs("root makes a file in the root", run(roots))
    traced = t.run(["strace", "-o", t.base() + "/trace", "-P", users_file, LOCKFS, "run", "--any-owner", users_file, "true"],
                   env=dict(os.environ, ASAN_OPTIONS="detect_leaks=0"))
    opens = [line for line in t.cat(t.base() + "/trace").splitlines() if line.startswith("open")]
    t.same((traced.returncode, ["O_CREAT" in line for line in opens]), (0, [False]),
           "--any-owner opens a user's file without O_CREAT, which fs.protected_regular refuses")
    runs("--any-owner runs under a file that may only be read", run_as(t.Agent(uid=DAEMON), "--any-owner", users_file))
    runs("a user runs under root's file", run_as(user, roots))
    os.chmod(roots, 0o600)
    result = run_as(user, roots)
    t.same((result.returncode, "read permission" in result.stderr), (77, True),
           "run exits with 77 for a file that the user cannot read")
    runs("root's --slots replaces a user's idle file", run("--slots", "2", users_file))


def records(node, user):
    once = ("--try", "--pause", "0", "--label", "job", "--once-per", "3650d")
    for name, is_first in (("his-job", True), ("open-job", False)):
        lock = node.path(name)
        os.mkdir(lock)
        os.chmod(lock, 0o1777)
        if not is_first:
            t.run([LOCKFS, "run", "--any-owner", *once, lock, "false"])
        runs("a user does the job " + name, run_as(user, "--any-owner", *once, lock))
        t.same(run("--any-owner", *once, lock).returncode, 75, "--any-owner accepts a user's success in " + name)
        result = run(*once, lock)
        t.same((result.returncode, result.stdout, "--any-owner" in result.stderr),
               (0, "ran\n", False) if is_first else (77, "", True), "root does not accept a user's success in " + name)


def while_waiting(node, path, change):
    """Calls change() while a run waits for the lock, after it has checked the owner. Returns the run's result."""
    fd = t.flock_file(path, t.EXCLUSIVE)
    job = subprocess.Popen([LOCKFS, "run", path, "echo", "ran"], text=True, stdout=subprocess.PIPE,
                           stderr=subprocess.PIPE)
    t.wait_until(lambda: t.status(node)["waiters"] == "1")
    change()
    os.close(fd)
    out, err = job.communicate()
    return subprocess.CompletedProcess(job.args, job.returncode, out, err)


def races(node, user):
    lock, file = node.path("changes"), node.path("files", "replaced")
    os.mkdir(lock)
    refused("a lock that has become a user's while it waited",
            while_waiting(node, lock + "/x", lambda: os.chown(lock, NOBODY, NOBODY)), lock)
    for path in (file, node.path("replaced")):
        runs("run begins again if %s is removed while it waits" % os.path.relpath(path, node.mount),
             while_waiting(node, path, lambda: os.unlink(path)))
        t.ok(os.path.exists(path), "run has locked the file that now has the name")

    def replace():
        os.rename(path, path + "-old")
        user.close(user.plain(path))
    refused("a user's file that has got the name while it waited", while_waiting(node, path, replace), path)


def test():
    node = t.Node().start().make_unlimited()
    user = t.Agent(uid=NOBODY)
    for part in (locks, held_is_not_owned, links_and_files, files_in_root, records, races):
        t.note(part.__name__)
        part(node, user)


t.main(test)
