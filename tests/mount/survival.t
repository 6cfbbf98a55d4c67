#!/usr/bin/python3 -B
"""What a stop, a crash and a long silence of the daemon do to claims (rules C2, C5)."""

import os
import time

import lockfs_test as t

TTL = 5


def make(node, name, release, ttl=None):
    path = node.path(name)
    os.mkdir(path)
    t.put(path + "/.release", release + "\n")
    if ttl:
        t.put(path + "/.ttl", "%d\n" % ttl)
    return path


def claim(agent, path):
    """As a program does that closes at once; its number."""
    fd = agent.acquire(path)
    token = agent.token_of(fd)
    agent.close(fd)
    return token


def tokens(path):
    return [int(row.token) for row in t.rows(path + "/holders")]


def over(node, how, name):
    """Claims of each kind, over a stop or a crash."""
    exits, unlinks, closes = (make(node, name + release, release)
                              for release in ("exit", "unlink", "close"))
    a, b, c = t.Agent(), t.Agent(), t.Agent()
    exit_token, unlink_token = claim(a, exits + "/x"), claim(b, unlinks + "/x")
    if how is node.kill:
        c.acquire(closes + "/x")
    b.kill()
    how()
    node.start()
    t.same((tokens(exits), tokens(unlinks), tokens(closes)), ([exit_token], [unlink_token], []),
           name + ": claims go on that closing does not end, others end")
    d = t.Agent()
    t.fails("EEXIST", name + ": exit: it is held", d.acquire, exits + "/y")
    t.fails("EEXIST", name + ": unlink: it is held", d.acquire, unlinks + "/y")
    t.same(int(a.cat(exits + "/token")), exit_token, name + ": its creator reads its number")
    a.kill()
    t.ok(t.wait_until(lambda: not tokens(exits), 10), name + ": its process ends, and it with it")
    os.unlink(unlinks + "/x")
    t.same(tokens(unlinks), [], name + ": unlink ends the other one")
    fd = d.acquire(unlinks + "/x")
    t.ok(d.token_of(fd) > unlink_token, name + ": the next one has a larger number")
    os.unlink(unlinks + "/x")
    for agent in (c, d):
        agent.kill()
    for path in (exits, unlinks, closes):
        t.wait_until(lambda path=path: not tokens(path), 10)
        os.rmdir(path)


def elsewhere(node):
    """A time namespace shifts the start times in /proc, by which a claim's process is known."""
    argv = node.argv

    def move():
        node.kill()
        node.argv = lambda *options: ["unshare", "--time", "--boottime", "100", *argv(*options)]

    over(node, move, "kill -9, and a start in another time namespace")
    node.argv = argv


def lost_before_a_crash(node):
    """What was called lost does not come back."""
    path = make(node, "lost", "unlink")
    token = claim(t.Agent(), path + "/x")
    a = t.Agent()
    fd = a.plain(path + "/x")
    t.same(tokens(path), [token], "a claim")
    t.force(path + "/x", token)
    t.same(tokens(path), [], "is revoked")
    node.kill()
    node.start()
    t.same(tokens(path), [], "and stays so over a crash")
    a.kill()
    del fd
    t.ok(t.wait_until(lambda: os.path.exists(os.path.join(node.data, "resume")), 10),
         "the next daemon may let claims go on again")
    os.rmdir(path)


def touches(node):
    """A claim that its program touches."""
    path = make(node, "touch", "touch", TTL)
    a = t.Agent()
    token = claim(a, path + "/x")
    began = time.monotonic()
    while time.monotonic() - began < TTL + 2:
        os.utime(path + "/x")
        time.sleep(0.5)
    t.same(tokens(path), [token], "while it is touched it is held, for longer than its TTL")
    node.kill()
    node.start()
    t.same(tokens(path), [token], "a crash of the daemon is no end of it")
    os.utime(path + "/x")
    t.ok(t.wait_until(lambda: not tokens(path), 6 * TTL), "untouched it ends")
    t.ok(t.wait_until(lambda: ('"token":%d,"kind":"create","mode":"exclusive","cause":"untouched"'
                               % token) in t.cat(node.path(".lockfs/events"))),
         "and .lockfs/events says why")
    fd = t.outcome(t.acquire, path + "/x")
    t.ok(isinstance(fd, int), "and the next one gets it")
    os.close(fd)
    os.unlink(path + "/x")
    os.rmdir(path)


def silence(node):
    """The daemon stands still for longer than its lease."""
    path = make(node, "silent", "close")
    a = t.Agent()
    fd = a.acquire(path + "/x")
    token = a.token_of(fd)
    node.pause()
    time.sleep(TTL + 1)  # this is what is tested
    node.resume()
    t.fails("ESTALE", "stopped for longer than its TTL, it calls the claim lost", a.token_of, fd)
    t.fails("ESTALE", "so does `token`", a.cat, path + "/token")
    a.close(fd)
    fd = a.acquire(path + "/x")
    t.ok(a.token_of(fd) > token, "and goes on under a new session")
    a.kill()
    t.wait_until(lambda: not tokens(path), 10)
    os.rmdir(path)


def test():
    node = t.Node("--ttl", str(TTL), "--drain-timeout", "5").start()
    over(node, node.stop, "a stop")
    over(node, node.kill, "kill -9")
    elsewhere(node)
    lost_before_a_crash(node)
    touches(node)
    silence(node)


t.main(test, old=62)
