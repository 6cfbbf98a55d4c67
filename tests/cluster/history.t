#!/usr/bin/python3 -B
"""`.lockfs/history` records grants, losses, breaks and refusals. It is the same on every node, survives reboots, and
shows users only what they may see. Losses and breaks also appear in the daemons' logs."""

import json
import os

import cluster_test as c
import lockfs_test as t
import supervised_test as s

NOBODY, GROUP = 65534, 4242


def _churn(path, count):
    fd = os.open(path, t.PLAIN)
    for _ in range(count):
        t.flock(fd, t.EXCLUSIVE)
        t.flock(fd, t.UNLOCK)
    os.close(fd)


def _rest(fd):
    return b"".join(iter(lambda: os.read(fd, 1000), b"")).decode()


t.AGENT_CALLS.update(churn=_churn, rest=_rest, break_lockfile=t.break_lockfile)


def parse(text):
    return [{key: str(value) for key, value in json.loads(line).items()} for line in text.splitlines()]


def history(node):
    return node.cat(".lockfs", "history")


def has(text, **wanted):
    return any(wanted.items() <= line.items() for line in parse(text))


def hold(node, name, mode=0o755):
    agent = node.agent()
    agent.mkdir(node.path(name))
    agent.chmod(node.path(name), mode)
    return agent, agent.flock_file(node.path(name, "x"), t.EXCLUSIVE)


def as_nobody(node, groups):
    return node.shared_agent().shell("setpriv --reuid=%d --regid=%d %s cat %s" % (
        NOBODY, NOBODY, groups, node.path(".lockfs", "history"))).stdout


def breaks(one, two, three):
    holder, fd = hold(two, "db")
    token, breaker = str(holder.token_of(fd)), one.agent()
    breaker.force(one.path("db", "x"))
    text = history(three)
    t.ok(has(text, event="granted", path="/db", file="x", token=token, node="node2", uid="0",
             pid=str(holder.pid), mode="exclusive"), "another node reports who held the lock")
    t.ok(has(text, event="revoked", token=token, by_node="node1", by_uid="0", by_pid=str(breaker.pid)) and
         has(text, event="lost", token=token, cause="forced"), "another node reports who broke the lock")
    for node in (one, three):
        t.ok(node.wait_for_log("of user 0 on node1 broke it"), "the log of %s has the break" % node.name)
    t.ok(two.wait_for_log("on node1 revoked the claim " + token) and "broke it" not in two.log(),
         "the log of the holder's node has the break once")
    two.agent().put(two.path("a b.pid"), "77", t.CLAIM)
    breaker.break_lockfile(one.mount, one.path("a b.pid"))
    t.ok(has(history(three), event="lockfile_removed", path="/a\\040b.pid", mode="lockfile",
             node="node2", by_node="node1"), "a broken lockfile is reported, with its name escaped")
    t.ok(two.wait_for_log("on node2 loses the lockfile: process %d" % breaker.pid), "the log has the lockfile")
    breaker.put(one.path("db", ".limit"), "2")
    t.ok(has(history(two), event="setting", path="/db", setting=".limit", value="2", by_node="node1",
             by_pid=str(breaker.pid), by_command=t.cat("/proc/self/comm").strip()),
         "a setting is reported with its caller")


def sh(node, script):
    return node.shared_agent().shell(script.replace("lockfs ", t.for_all_users(t.BUILD + "/lockfs") + " "))


def jobs_and_manual_claims(one, two, three):
    sh(two, "lockfs run --record --reason why %s false" % two.path("job"))
    sh(one, "lockfs jobs --mount %s --forget job" % one.mount)
    text = history(three)
    t.ok(has(text, event="ran", path="/job", node="node2", end="exit", code="1", command="false", reason="why"),
         "the end of a run is reported")
    t.ok(has(text, event="forgot", path="/job", by_node="node1", by_uid="0"), "the history names who forgot a job")
    sh(two, "lockfs lock %s --reason freeze --holder ops" % two.path("job"))
    sh(one, "lockfs break " + one.path("job"))
    t.ok(has(history(three), event="lost", mode="manual", holder="ops", node="node2", by_node="node1"),
         "the break of a manual claim is recorded")
    t.ok(three.wait_for_log("ops loses the manual claim"), "the log has the break of a manual claim")


def refusals(one, two, three):
    holder = one.agent()
    for name in "held.pid", "moved.pid":
        holder.put(one.path("files", name), "%d\n" % holder.pid, t.CLAIM)
    for node in two, three, two, three:
        sh(node, "cd %s; dash -c 'echo $$ >held.pid'; echo 7 | tee -a held.pid; : >new; mv new moved.pid" % node.path("files"))
    for node in one, two, three:
        lines = sh(node, "lockfs log --json " + node.path("files")).stdout.splitlines()
        t.same([(event["by_node"], event["by_command"], os.path.basename(event["path"]))
                for event in map(json.loads, lines) if event["event"] == "refused"],
               [(by, *what) for by in ("node2", "node3") for what in (("dash", "held.pid"), ("tee", "held.pid"), ("mv", "moved.pid"))],
               node.name + " shows each refused program once for each node")
    text = sh(one, "lockfs log " + one.path("files", "held.pid")).stdout
    t.ok("REFUSED" in text and "files/held.pid: a write by dash (root on node2, PID " in text, "the log names a refused writer")
    for name in "held.pid", "moved.pid":
        holder.unlink(one.path("files", name))


def refusal_after_removal(one, two):
    writer = one.agent()
    for name, shown in ("gone.pid", "/gone.pid"), ("files/gone.pid", "/files"):
        fd = writer.open(one.path(name), os.O_WRONLY | os.O_CREAT)
        two.shared_agent().unlink(two.path(name))
        t.fails("ESTALE", "writing one's PID into the removed " + name, writer.write, fd, b"%d\n" % writer.pid)
        t.ok(has(history(two), event="refused", cause="unlinked", path=shown, by_pid=str(writer.pid)),
             "the history has the refused write to the removed " + name)
    writer.kill()


def flood(one, three):
    """A user floods the log by breaking many of their own lockfiles."""
    def broken_by(uid):
        return three.log().count("of user %d on node1 broke it" % uid)
    before, user = broken_by(0), one.agent()
    user.setuid(NOBODY)
    for agent in [user] * 60 + [one.shared_agent()]:
        agent.put(one.path("flood.pid"), "77", t.CLAIM)
        agent.break_lockfile(one.mount, one.path("flood.pid"))
    t.ok(t.comes_true(lambda: broken_by(0) > before), "a user's flood does not keep root's break from the log")
    t.ok(0 < broken_by(NOBODY) < 60, "the log has only a part of the flood")


def permissions(one, two):
    agent, fd = hold(one, "private", 0o750)
    agent.chown(one.path("private"), 0, GROUP)
    agent.close(fd)
    text = as_nobody(two, "--clear-groups")
    t.ok(has(text, event="granted", path="/db") and has(text, event="member", member="node3"),
         "an ordinary user sees the claims of a public lock, and the members")
    t.ok(not has(text, event="granted", path="/private"), "an ordinary user does not see the claims of a private lock")
    t.ok(has(as_nobody(two, "--groups=%d" % GROUP), event="granted", path="/private"),
         "a member of the group of a lock sees its claims")
    agent.churn(one.path("private", "x"), 1100)
    agent.mkdir(one.path("later"))
    t.ok(has(as_nobody(two, "--clear-groups"), event="mkdir", path="/later"),
         "a long run of hidden events does not end the history early")


def reading(one, two):
    whole, reader, path = history(two), two.agent(), two.path(".lockfs", "history")
    fd = reader.open(path, os.O_RDONLY)
    first = reader.read(fd, 777).decode()
    t.ok(s.crash(two), "another worker takes over in the middle of a line")
    t.ok(first + reader.rest(fd) == whole, "a reader of the history goes on at its place after a live restart")
    fd = reader.open(path, os.O_RDWR)
    reader.write(fd, b"after %s\n" % parse(whole)[-1]["seq"].encode())
    t.same(reader.pread(fd, 4096, 0), b"", "a read after the last event returns nothing")
    one.shared_agent().rmdir(one.path("later"))
    t.same([line["event"] for line in parse(reader.pread(fd, 4096, 0).decode())], ["rmdir"],
           "the next read has what another node has done since")
    t.fails("EINVAL", "writing a malformed `after` line to the history", reader.write, fd, b"after x\n")
    t.same(reader.pread(fd, 10, 5), reader.pread(fd, 15, 0)[5:], "a read at another offset has the text that is there")
    reader.kill()


def reboot(cluster, *nodes):
    """Restarts the daemons as after a reboot: they cannot prove that the previous ones are dead."""
    for node in nodes:
        node.kill()
    for node in nodes:
        lock = node.data + "/lock"
        os.link(lock, "%s/lock.%d" % (t.base(), os.stat(lock).st_ino))  # the new one has another inode
        os.unlink(lock)
        node.unmount()
        node.spawn()
    cluster.wait_ready(*cluster.nodes[:3])


def reboots(cluster, one, two, three):
    hold(three, "held")
    before = history(one)
    for node in (one, two, three):
        reboot(cluster, node)
    t.ok(t.comes_true(lambda: has(history(one), event="lost", path="/held", node="node3", cause="lease")),
         "the claim of a machine that has booted again is reported as lost")
    for node in (one, three):
        t.ok(node.wait_for_log("on node3 loses the claim"), "the log of %s has that loss" % node.name)
    for node in (one, two, three):
        t.ok(history(node).startswith(before), node.name + " has the history after a rolling reboot")
    before = history(one)
    reboot(cluster, one, two, three)
    t.ok(history(two).startswith(before), "the history outlasts the reboot of all")


def test():
    cluster = c.Cluster(*c.QUICK, count=4, always=("--op-timeout", "60"))
    one, two, three, learner = cluster
    cluster.start(one, two, three)
    breaks(one, two, three)
    jobs_and_manual_claims(one, two, three)
    refusals(one, two, three)
    refusal_after_removal(one, two)
    flood(one, three)
    permissions(one, two)
    reading(one, two)
    reboots(cluster, one, two, three)
    cluster.always = ("--op-timeout", "2")
    learner.start("--join", one.member("add", "--learner", "--print-only")[1].strip())
    cluster.wait_ready(learner)
    t.ok(t.comes_true(lambda: len({history(node) for node in cluster}) == 1) and
         has(history(learner), event="revoked", path="/db"),
         "all nodes have the same history, also one that has joined later")
    cluster.isolate(learner)
    t.ok(t.comes_true(lambda: history(learner).startswith('{"kind":"stale","age_ms":')) and
         has(history(learner), event="revoked", path="/db"),
         "a node without a quorum reports what it knows, and that this may be old")


t.main(test)
