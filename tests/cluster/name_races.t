#!/usr/bin/python3 -B
"""Two nodes change one name in a file directory at the same instant. As on a disk, one succeeds."""

import ctypes
import os
import time

import cluster_test as c
import lockfs_test as t
import programs_test as p

ROUNDS = 60
AT_FDCWD, RENAME_NOREPLACE = -100, 1


def _at(when, name, *args):
    time.sleep(max(0, when - time.time()))
    return t.outcome(t.ACTS.get(name) or getattr(os, name), *args)


def _rename_noreplace(old, new):
    t.check(ctypes.CDLL(None, use_errno=True).renameat2(AT_FDCWD, old.encode(), AT_FDCWD,
                                                        new.encode(), RENAME_NOREPLACE))


t.ACTS.update(at=_at, rename_noreplace=_rename_noreplace)


def inside(node):
    agent = node.agent()
    agent.chdir(node.path("files"))
    return agent


def race(a, b, what, make, call, remove, errnos=("ENOENT",), rounds=ROUNDS):
    """`make`, `call` and `remove` are each the name of a call and its arguments."""
    wrong = []
    for number in range(rounds):
        if make:
            a.begin(*make).finish()
        when = time.time() + 0.003
        a.begin("at", when + number % 10 * 0.0001, *call)
        b.begin("at", when, *call)
        answers = [a.finish(), b.finish()]
        if not any(set(answers) == {None, errno} for errno in errnos):
            wrong.append(answers)
        if remove:
            a.begin(*remove).finish()
    t.same(wrong, [], "%s: one succeeds, the other gets %s" % (what, " or ".join(errnos)))


def races(a, b):
    a.mkdir("done")
    file, directory = ("mknod", "job"), ("mkdir", "job")
    race(a, b, "rename of a file", file, ("rename", "job", "taken"), ("unlink", "taken"))
    race(a, b, "rename of a directory", directory, ("rename", "job", "taken"), ("rmdir", "taken"))
    race(a, b, "rename of a file into another directory", file, ("rename", "job", "done/job"),
         ("unlink", "done/job"))
    race(a, b, "rename of a directory into another one", directory, ("rename", "job", "done/job"),
         ("rmdir", "done/job"))
    race(a, b, "rename over a file", file, ("rename", "job", "taken"), None)
    a.unlink("taken")
    race(a, b, "RENAME_NOREPLACE", file, ("rename_noreplace", "job", "taken"), ("unlink", "taken"),
         ("ENOENT", "EEXIST"), 20)
    race(a, b, "unlink", file, ("unlink", "job"), None, rounds=20)
    race(a, b, "rmdir", directory, ("rmdir", "job"), None, rounds=20)
    a.mknod("job")
    race(a, b, "link", None, ("link", "job", "taken"), ("unlink", "taken"), ("EEXIST",), 20)


def one_file_two_names(a):
    a.link("job", "same")
    t.same((a.rename("job", "same"), a.stat("job").st_ino, a.stat("job").st_nlink),
           (None, a.stat("same").st_ino, 2), "a rename between two links of a file changes nothing")
    a.mkdir("here")
    a.chdir("here")
    a.rename("../here", "../there")
    a.stat("../there")
    t.same(os.path.basename(a.getcwd()), "there", "a working directory follows its rename")


def body():
    cluster = c.Cluster(*p.TTL).start()
    a, b = inside(cluster.leader()), inside(cluster.followers()[0])
    races(a, b)
    one_file_two_names(b)


t.main(body)
