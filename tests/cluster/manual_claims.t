#!/usr/bin/python3 -B
"""Manual claims survive the exit of their process, the removal of their node, a restart of all daemons, a recovery and
a restore. They expire after their time limit, even if the leader changes (rule C27)."""

import fcntl
import os
import re
import shutil
import time

import cluster_test as c
import lockfs_test as t

# These timeouts are long enough that a busy machine causes neither lost claims nor elections.
OPTIONS = ("--ttl", "10", "--election-ms", "300", "--heartbeat-ms", "50")


def take(node, names, holder, *terms):
    fd = node.shared_agent().flock_file(node.path(*names), t.EXCLUSIVE)
    token = node.shared_agent().keep(fd, holder, *terms)
    node.shared_agent().close(fd)
    return token


def give_back(node, names, holder):
    fd = node.shared_agent().plain(node.path(*names))
    token = t.outcome(node.shared_agent().give_back, fd, holder)
    node.shared_agent().close(fd)
    return token


def tries(node, *names):
    return t.outcome(node.shared_agent().flock_file, node.path(*names), t.EXCLUSIVE | t.NONBLOCK)


def manual(node):
    """The tokens of the manual claims in `db` and in the root."""
    return [int(row.token) for row in node.rows("db", "holders") + node.rows(".lockfs", "holders") if row.mode == "manual"]


def first_look(node, other):
    shared_agent = node.shared_agent()
    fd = shared_agent.flock_file(node.path("db", "a"), t.EXCLUSIVE)
    token = shared_agent.token_of(fd)
    for what, terms in (("an empty holder", (b"",)), ("a control character", (b"ops", b"\033")),
                        ("a time of a thousand years", (b"ops", b"", 1000 * 366 * 86400000))):
        t.fails("EINVAL", what + " is refused", shared_agent.keep, fd, *terms)
    t.same((shared_agent.keep(fd, b"ops", b"new schema", 3600000), c.token_or_errno(shared_agent, fd)), (token, "ENODATA"),
           "KEEP takes the claim from the handle, with its token")
    shared_agent.close(fd)
    row = other.rows("db", "holders")[0]
    t.same((row.mode, row.node, row.pid, row.marks[:2], 3500 < int(row.marks[2][len("left="):]) <= 3600),
           ("manual", node.name, 0, ["reason=new\\040schema", "holder=ops"], True),
           "holders shows a manual claim with its reason, holder and time left")
    t.same((other.cat("db", "token"), t.outcome(other.put, "%d\n" % token, "db", "token") == "ESTALE",
            other.shared_agent().getxattr(other.path("db", "a"), "user.lockfs.mode"), "a" in other.ls("db")),
           ("%d\n" % token, False, b"manual", True), "`token`, the attributes and ls show a manual claim")
    fd = shared_agent.open(node.path("db", "b"), os.O_RDWR | os.O_CREAT)
    t.same((tries(node, "db", "b"), c.try_acquire(shared_agent, node.path("db", "b")),
            t.outcome(shared_agent.lock_range, fd, fcntl.F_SETLK, fcntl.F_WRLCK), t.outcome(shared_agent.unlink, node.path("db", "a"))),
           ("EAGAIN", "EEXIST", "EAGAIN", "EBUSY"),
           "flock, O_EXCL, fcntl and rm of a manual claim fail on its own node too")
    shared_agent.close(fd)
    other.shared_agent().force(other.path("db", "a"))
    t.same(manual(node), [], "force ends a manual claim at once")
    fd = shared_agent.flock_file(node.path("files", "f"), t.EXCLUSIVE)
    t.fails("EOPNOTSUPP", "a directory for files has no manual claims", shared_agent.keep, fd, b"ops")
    shared_agent.close(fd)


def users(node):
    node.shared_agent().chmod(node.path("db"), 0o755)
    token = take(node, ("db", "a"), b"ops")
    user = node.agent()
    user.setuid(1234)
    fd = user.open(node.path("db", "a"), os.O_RDONLY)
    t.same((t.outcome(user.keep, fd, b"ops"), t.outcome(user.give_back, fd, b"ops")), ("EACCES", "EACCES"),
           "a user who may not take the lock can neither take nor release a manual claim")
    node.shared_agent().chmod(node.path("db"), 0o777)
    t.fails("ENODATA", "giving back another user's manual claim", user.give_back, fd, b"ops", token)
    user.kill()
    give_back(node, ("db", "a"), b"ops")


def lockfs(node, name, *words, uid=0):
    return tuple(node.shared_agent().code_and_output(["setpriv", "--reuid", str(uid), t.for_all_users(t.BUILD + "/lockfs"),
                                                      *words, node.path(name)]))


def renew(node, name, token, uid=0):
    return lockfs(node, name, "lock", "--renew", "--token", str(token), "--reason", "renewed", "--any-owner", uid=uid)[0]


def renewal_by_token(node, other):
    for name, holders in (("db", "db/holders"), ("pipeline", ".lockfs/holders")):
        token = int(lockfs(node, name, "lock", "--reason", "taken", "--for", "1h", uid=1234)[1])
        holder = node.rows(holders)[0].marks[1]
        t.same([renew(other, name, token, uid) for uid in (1234, 0, 1235)], [0, 0, 77],
               name + ": the token renews a lock on another node for its user and root, but not for another user")
        t.same([row.marks[:2] for row in node.rows(holders)], [["reason=renewed", holder]],
               name + ": the renewed lock has the new reason and the old holder")
        t.same(lockfs(node, name, "unlock", uid=1234)[0], 0, name + ": the first holder can still unlock a renewed lock")
        t.same(renew(other, name, token, 1234), 70, name + ": a renewal after the unlock reports the lock as lost")


def learner(cluster, node, voter):
    def join_anew():
        shutil.rmtree(node.data)
        node.start("--join", cluster.join_token("--ephemeral"))
        cluster.wait_ready(node)

    join_anew()
    t.same(give_back(node, ("db", "a"), b"ops"), "EPERM", "a learner cannot release a voter's manual claim")
    t.same(renew(node, "db", manual(voter)[0]), 77, "a learner does not renew a voter's lock by its token")
    token = take(node, ("reboot",), b"web3")
    node.stop()
    t.ok(t.comes_true(lambda: node.name not in voter.members(), 60), "an ephemeral member with a manual claim leaves")
    join_anew()
    t.same(renew(node, "reboot", token), 0, "a learner renews the lock of a former learner by its token")
    t.same(give_back(node, ("reboot",), b"web3"), token,
           "a machine gives its manual claim back after it has rejoined")
    node.kill()


def namesakes(cluster, node, voter):
    """Simulates several machines with the same name, by starting one node with different data directories."""
    def boot(data):
        os.rename(data, node.data)
        node.start("--name", "app", "--join", cluster.join_token("--ephemeral"))
        cluster.wait_ready(node)

    def halt(data):
        node.stop()
        t.wait_until(lambda: "app" not in voter.members(), 60)
        os.rename(node.data, data)

    def tool(*words):
        return node.shared_agent().code_and_output([t.BUILD + "/lockfs", *words, node.path("slot")])

    node.name = "app"
    lock = ("lock", "--try", "--reason", "reboots")
    first, fresh, clone = (node.data + suffix for suffix in (".first", ".fresh", ".clone"))
    shutil.rmtree(node.data)
    os.mkdir(first, 0o700)
    os.mkdir(fresh, 0o700)
    boot(first)
    taken = tool(*lock)
    halt(first)
    shutil.copytree(first, clone)
    for data, what in ((fresh, "a new machine"), (clone, "a clone")):
        boot(data)
        t.same((tool(*lock, "--renew")[0], tool("unlock")[0]), (70, 75), what + " with the holder's name neither renews nor ends its lock")
        halt(data)
    boot(first)
    t.same((tool(*lock, "--renew"), tool("unlock")[0]), (taken, 0),
           "a machine that has rejoined renews its lock and gives it back")
    taken = tool(*lock, "--holder", "root@app")
    halt(first)
    os.unlink(first + "/tags")
    boot(first)
    t.same((tool(*lock, "--renew"), tool("unlock")[0]), (taken, 0),
           "a node without the file `tags` renews and releases its lock")
    node.kill()


def expiry(cluster):
    leader = cluster.leader()
    node = cluster.others(leader)[0]
    node.shared_agent().mkdir(node.path("timed"))
    began = time.monotonic()
    take(node, ("timed", "a"), b"ops", b"", 3000)
    leader.kill()
    waiter = node.agent()
    got = t.comes_true(lambda: isinstance(t.outcome(waiter.flock_file, node.path("timed", "b"), t.EXCLUSIVE), int), 60)
    t.ok(got and time.monotonic() - began > 2.9, "a claim ends under the next leader, and not before its time")
    waiter.kill()
    cluster.start(leader)


def unnamed(node):
    """A new member gets its name just after it starts to serve. `lockfs lock` must not use its ID as the holder."""
    status, early = node.path(".lockfs", "status"), t.base() + "/status"
    t.put(early, "node 7\nunnamed 1\n", t.PLAIN)
    node.init.run("mount", "--bind", early, status)
    pid = node.init.spawn([t.BUILD + "/lockfs", "lock", "--reason", "x", node.path("new")], t.base() + "/said", {})
    t.comes_true(lambda: node.init.poll_child(pid) is not None, 0.5)  # times out unless the tool is wrong
    node.init.run("umount", "--lazy", status)
    t.wait_until(lambda: node.init.poll_child(pid) is not None)
    t.same(node.rows("holders")[0].marks[-1], "holder=root@" + node.name, "lockfs lock waits for the name of its node")
    give_back(node, ("new",), b"root@" + node.name.encode())


def recovery(node, tokens):
    said = node.start_refused("--recover")[1]
    t.ok("Kept: 2 manual locks" in said, "--recover says that it keeps the manual claims")
    node.answer_prompt_with(re.search(r"abandon-\w+", said)[0])
    node.start("--recover", "--others-stopped")
    t.same((t.eventually(manual, node), tries(node, "db", "b"), tries(node, "deploy")), (tokens, "EAGAIN", "EAGAIN"),
           "manual claims keep others out of the recovered cluster")
    t.ok(give_back(node, ("deploy",), b"ops") == tokens[1] < take(node, ("deploy",), b"ops"),
         "the next manual claim in a recovered cluster gets a larger token")
    node.kill()


def test():
    cluster = c.Cluster(*OPTIONS, always=("--snapshot-log-bytes", "1024")).start()
    one, two, three = cluster
    one.shared_agent().mkdir(one.path("db"))
    first_look(cluster.followers()[0], cluster.leader())
    users(one)
    renewal_by_token(*cluster.followers())
    unnamed(one)
    expiry(cluster)

    tokens = [take(three, ("db", "a"), b"ops", b"freeze", 3600000), take(three, ("deploy",), b"ops")]
    for node in cluster:
        node.kill()
    cluster.start()
    t.same(manual(one), tokens, "manual claims outlive the end of all daemons")
    t.same((three.member("leave")[0], three.wait()), (0, t.EXIT_REMOVED), "a member with manual claims can leave")
    cluster.wait_ready(one, two)
    t.same((manual(two), two.rows("db", "holders")[0].node), (tokens, three.name), "manual claims outlive their member")
    learner(cluster, three, one)
    namesakes(cluster, three, one)

    backup = t.base() + "/backup"
    one.init.run(t.BUILD + "/lockfs", "backup", "--mount", one.mount, backup)
    one.kill()
    two.kill()
    recovery(two, tokens)
    shutil.rmtree(one.data)
    one.start("--restore", backup)
    t.same(t.eventually(manual, one), tokens, "a restored cluster has the manual claims during its quarantine")
    one.put("quarantine 0\n", ".lockfs", "settings")
    t.same((tries(one, "db", "b"), tries(one, "deploy"), t.outcome(one.shared_agent().unlink, one.path("deploy"))),
           ("EAGAIN", "EAGAIN", "EBUSY"), "restored manual claims keep others out after the quarantine")
    t.same((give_back(one, ("db", "x"), b"ops"), give_back(one, ("deploy",), b"ops"), give_back(one, ("deploy",), b"ops")),
           (*tokens, "ENODATA"), "the holder gives restored manual claims back")


t.main(test)
