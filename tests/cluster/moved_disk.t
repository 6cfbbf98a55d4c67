#!/usr/bin/python3 -B
"""The data of a dead voter are copied to a new disk, and votes have moved before it starts there."""

import os
import shutil

from cluster_test import t


def vote(observer, *names):
    def voters():
        return [line.split()[0] for line in observer.cat(".lockfs", "members").splitlines() if " voter " in line]
    return t.comes_true(lambda: voters() == list(names), 30)


def grants(node):
    return t.wait_until(lambda: t.run(["flock", "-n", node.path("x"), "true"]).returncode == 0, 60)


def test():
    a, b, c, d = [t.Node("--listen", "%s:%d" % (t.own_address(), 7101 + n), "--name", name, "--op-timeout", "1")
                  for n, name in enumerate("abcd")]
    invitation = a.start().invite("add", "--uses", "3")
    for node in (b, c):
        node.start("--join", invitation)
    t.ok(vote(c, "a", "b", "c") and grants(d.start("--join", invitation)), "three of four machines vote")
    c.kill()
    os.rename(c.data, c.data + ".old")
    shutil.copytree(c.data + ".old", c.data)
    a.stop()
    t.ok(vote(b, "b", "c", "d"), "a stopping voter hands its vote to the spare while another is dead")
    grants(a.start())
    t.ok(grants(c.start()), "the voters of today accept a copy that knows only those of its time")


t.main(test)
