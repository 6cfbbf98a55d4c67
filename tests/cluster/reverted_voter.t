#!/usr/bin/python3 -B
"""In a cluster of two nodes, only one votes. This tests what happens if a disk is rolled back to before the vote was
handed over, so that each node believes that it is the only voter."""

import os
import shutil

from cluster_test import t

ports = iter(range(7101, 7200))


def voters(node):
    return [line.split()[0] for line in node.cat(".lockfs", "members").splitlines() if " voter " in line]


def hand_over():
    """Returns the machine that has stopped, with a snapshot from before, and the one that votes."""
    old, new = (t.Node("--listen", "%s:%d" % (t.own_address(), next(ports)), "--name", name) for name in ("old", "new"))
    new.start("--join", old.start().invite())
    t.wait_until(lambda: t.run(["flock", "-n", new.path("x"), "true"]).returncode == 0, 60)
    old.pause()
    shutil.copytree(old.data, old.data + ".saved")
    old.resume()
    old.stop()
    t.ok(t.comes_true(lambda: voters(new) == ["new"]), "the only voter stops, and hands its vote over")
    return old, new


def is_refused(old, new):
    """The snapshot of a disk keeps the inode and the times of the file `identity`."""
    for name in set(os.listdir(old.data)) - {"identity"}:
        os.unlink(os.path.join(old.data, name))
    shutil.copytree(old.data + ".saved", old.data, ignore=shutil.ignore_patterns("identity"), dirs_exist_ok=True)
    new.make_unlimited()
    holder = t.Agent()
    fd = holder.acquire(new.unlimited("held"))
    token = holder.token_of(fd)
    new.pause()  # meanwhile the log of the other one gets longer than it has ever been
    old.start()
    for number in range(100):
        os.mkdir(old.path("d%d" % number))
    new.resume()
    stops = t.ok((old.wait(10), "must not vote again" in old.log()) == (t.EXIT_REFUSED, True),
                 "the reverted machine stops, and says why")
    t.same(t.outcome(holder.token_of, fd), token, "the other one keeps its lock")
    holder.close(fd)
    t.ok(stops and t.attempt(old).returncode == t.EXIT_REFUSED, "the reverted machine does not start again")


def test():
    is_refused(*hand_over())


t.main(test)
