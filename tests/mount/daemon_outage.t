#!/usr/bin/python3 -B
"""What a stop, a crash and a long silence of the daemon do to claims (rules C2, C5)."""

import os
import time

import lockfs_test as t

TTL = 5


def make(node, name):
    os.mkdir(node.path(name))
    return node.path(name)


def tokens(path):
    return [int(row.token) for row in t.rows(path + "/holders")]


def over(node, how, name):
    path = make(node, name)
    a, b = t.Agent(), t.Agent()
    token = a.token_of(a.acquire(path + "/x"))
    how()
    node.start()
    t.same(tokens(path), [], name + ": the claim has ended")
    fd = b.acquire(path + "/x")
    t.ok(b.token_of(fd) > token, name + ": the next claim has a larger token")
    if how != node.stop:
        t.fails("ESTALE", name + ": the loser's read of `token`", a.cat, path + "/token")
    for agent in (a, b):
        agent.kill()


def elsewhere(node):
    """A time namespace shifts the start times in /proc, by which a claim's process is known."""
    argv = node.argv

    def move():
        node.kill()
        node.argv = lambda *options: ["unshare", "--time", "--boottime", "100", *argv(*options)]

    over(node, move, "kill -9, and a start in another time namespace")
    node.argv = argv


def silence(node):
    """The daemon stands still for longer than its lease."""
    path = make(node, "silent")
    a = t.Agent()
    fd = a.acquire(path + "/x")
    token = a.token_of(fd)
    node.pause()
    time.sleep(TTL + 1)  # this is what is tested
    node.resume()
    t.fails("ESTALE", "the ioctl for the token after the daemon was stopped for longer than its TTL", a.token_of, fd)
    t.fails("ESTALE", "a read of `token` after the daemon was stopped for longer than its TTL", a.cat, path + "/token")
    a.close(fd)
    fd = a.acquire(path + "/x")
    t.ok(a.token_of(fd) > token, "a daemon that was stopped for longer than its TTL grants a larger token")
    a.kill()
    t.wait_until(lambda: not tokens(path), 10)
    os.rmdir(path)


def test():
    node = t.Node("--ttl", str(TTL), "--drain-timeout", "1").start()
    over(node, node.stop, "a stop")
    over(node, node.kill, "kill -9")
    elsewhere(node)
    silence(node)


t.main(test, old=62)
