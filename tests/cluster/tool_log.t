#!/usr/bin/python3 -B
"""`lockfs log` tells what has happened on any node, and follows it across takeovers and restarts."""

import json

import cluster_test as c
import lockfs_test as t
import supervised_test as s


def sh(node, script):
    return node.agent().shell(script.replace("lockfs ", "'%s/lockfs' " % t.BUILD))


def log(node, words):
    return sh(node, "lockfs log --mount %s %s" % (node.mount, words))


def story(one, two):
    sh(one, "lockfs create %s" % one.path("db"))
    holder = one.agent()
    holder.flock_file(one.path("db", "x"), t.EXCLUSIVE)
    sh(two, "lockfs break {0} && rmdir {0}; mkdir {0}2".format(two.path("db")))
    said = log(two, "db").stdout
    t.note(said)
    t.same([line.split()[3] for line in said.splitlines()],
           ["created", "granted", "BROKEN", "LOST", "removed"], "a removed lock has its story, and no other")
    t.ok("db by root on %s, " % two.name in said.splitlines()[2],
         "the log says who broke it, and from which machine")
    t.same(log(one, one.path("db")).stdout, said, "another node tells the same, by an absolute path")
    t.ok("%s joined" % two.name in log(one, "--since 1d").stdout, "lockfs log shows changes of members")
    t.same(log(one, "db --since 2999-01-01").stdout, "", "--since leaves out what is older")
    t.same([log(one, words).returncode for words in ("bd", "--since soon", "a b")], [66, 64, 64],
           "an unknown lock gives 66, and wrong usage 64")


def following(cluster, one, two):
    out, err = t.base() + "/followed", t.base() + "/told"
    t.shell("touch %s %s" % (out, err))
    sh(two, "lockfs log -f --json --mount %s f 2>%s | cat >%s 2>&1 &" % (two.mount, err, out))
    made = []

    def make(name):
        t.wait_until(lambda: t.outcome(one.eye().mkdir, one.path(name)) in (None, "EEXIST"))
        made.append("/" + name)

    def arrives(name):
        make(name)
        return t.comes_true(lambda: '"/%s"' % name in t.cat(out))

    t.ok(arrives("f") and arrives("f/1"), "--follow flushes each event into a pipe")
    t.ok(s.reload(two) == 0 and arrives("f/2"), "--follow survives a reload")
    two.stop()
    t.ok(t.comes_true(lambda: "waiting" in t.cat(err)), "--follow says that the daemon is gone")
    make("f/3")
    two.start("--op-timeout", "2")  # so that it is soon stalled in stale()
    t.ok(arrives("f/4"), "--follow survives a restart")
    t.same([json.loads(line)["path"] for line in t.cat(out).splitlines()], made,
           "--follow has missed nothing and repeated nothing")
    cluster.wait_ready(two)
    t.same(sh(two, "lockfs log -f --mount %s f | head -n 1" % two.mount).returncode, 0,
           "--follow ends when its pipe is closed, though nothing happens")


def stale(cluster, two):
    cluster.isolate(two)
    t.wait_until(lambda: t.outcome(lambda: two.state()["state"]) == "stalled")
    result = log(two, two.path("db"))
    t.same((result.returncode, "BROKEN" in result.stdout, "no majority" in result.stderr),
           (69, True, True), "without a majority the log is shown, and said to be stale")
    result = sh(two, "lockfs jobs --mount " + two.mount)
    t.same((result.returncode, "no majority" in result.stderr), (69, True),
           "without a majority lockfs jobs exits with 69, and says why")
    cluster.heal()


def test():
    cluster = c.Cluster()
    one, two = cluster.nodes[:2]
    two.alone = []  # a reload needs the supervisor
    cluster.start()
    story(one, two)
    following(cluster, one, two)
    stale(cluster, two)


t.main(test)
