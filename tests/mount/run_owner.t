#!/usr/bin/python3 -B
"""`lockfs run` does not rely on a lock that another ordinary user can change."""

import os
import subprocess
import time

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
    runs("the owner runs under his own lock", run_as(user, lock))
    runs("--any-owner shares a user's lock", run("--any-owner", lock))
    refused("to make a lock in a user's lock", run("--slots", "2", lock + "/new"), lock)
    t.ok(not os.path.exists(lock + "/new"), "the refused --slots has made no lock")
    os.mkdir(lock + "/roots")
    refused("root's lock in a user's lock", run(lock + "/roots"), lock)
    os.mkdir(node.path("roots"))
    os.chmod(node.path("roots"), 0o1777)
    runs("a user runs under root's lock", run_as(user, node.path("roots")))


def held_is_not_owned(node, user):
    for name in ("plain.lock", "lockfiles/plain.lock"):
        fd = user.acquire(node.path(name))
        t.same(run("--try", node.path(name)).returncode, 75, "a user's claim on %s only holds it" % name)
        user.unlink(node.path(name))
        user.close(fd)


def links_and_files(node, user):
    os.mkdir(node.path("target"))
    for link in (node.path("files", "link"), t.base() + "/link"):
        os.symlink(os.path.relpath(node.path("target"), os.path.dirname(link)), link)
        runs("run follows root's symbolic link " + link, run(link + "/"))
        os.lchown(link, NOBODY, NOBODY)
        refused("a user's symbolic link to root's lock: " + link, run(link + "/"), link)
        refused("a file behind a user's symbolic link: " + link, run(link + "/x"), link)
    os.symlink(node.path("nightly.lock"), t.base() + "/roots-link")
    refused("root's symbolic link to a user's lock", run(t.base() + "/roots-link"), node.path("nightly.lock"))
    file = node.path("files", "job")
    user.close(user.plain(file))
    refused("a user's ordinary file, which he can replace", run(file), file)
    runs("run makes an ordinary file of its own", run(node.path("files", "own")))


def records(node, user):
    record = "/done@" + time.strftime("%Y-%m")
    for name, owner in (("his-job", NOBODY), ("open-job", 0)):
        lock = node.path(name)
        os.mkdir(lock)
        os.chmod(lock, 0o1777)
        os.chown(lock, owner, owner)
        user.mkdir(lock + record)
        refused("a user's record of success in a lock of uid %d" % owner, run("--once-per", "month", lock),
                lock if owner else lock + record)
        t.same(run("--any-owner", "--once-per", "month", lock).returncode, 75,
               "--any-owner believes a user's record in a lock of uid %d" % owner)


def while_waiting(node, path, change):
    """The result of a run whose lock is changed between its first check and its grant."""
    fd = t.flock_file(path, t.EXCLUSIVE)
    job = subprocess.Popen([LOCKFS, "run", path, "echo", "ran"], text=True, stdout=subprocess.PIPE,
                           stderr=subprocess.PIPE)
    t.wait_until(lambda: t.status(node)["waiters"] == "1")
    change()
    os.close(fd)
    out, err = job.communicate()
    return subprocess.CompletedProcess(job.args, job.returncode, out, err)


def races(node, _):
    lock, file = node.path("changes"), node.path("files", "replaced")
    os.mkdir(lock)
    refused("a lock that has become a user's while it waited",
            while_waiting(node, lock + "/x", lambda: os.chown(lock, NOBODY, NOBODY)), lock)
    result = while_waiting(node, file, lambda: os.unlink(file))
    t.same((result.returncode, result.stdout), (69, ""), "run refuses a file that has lost its name while it waited")


def test():
    node = t.Node().start()
    user = t.Agent(uid=NOBODY)
    for part in (locks, held_is_not_owned, links_and_files, records, races):
        t.note(part.__name__)
        part(node, user)


t.main(test)
