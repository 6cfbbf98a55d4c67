#!/usr/bin/python3 -B
"""A learner has its own key and never sees the cluster's. With that key, a modified daemon cannot impersonate
another node, choose or block a new key, or exhaust a voter's resources (rule C24)."""
import os
import struct
import threading
import time

import impostor as i
from cluster_test import t

# Use long timeouts, because the daemons share this machine's CPUs with a flood of messages.
SETTINGS = ("--ttl", "60", "--election-ms", "1500", "--heartbeat-ms", "200")
GROWTH_MAX_KIB = 32 << 10


def address(number):
    return "%s:%d" % (t.own_address(), 7100 + number)


def key_of(node):
    return i.keys_in(i.stored_cluster(node))[0][1]


def id_and_identity(node):
    cluster = i.decode(i.stored_cluster(node))
    members = [dict(i.decode(value)) for number, value in cluster if number == 7]
    return next((member[1], member[2]) for member in members if member[1] == dict(cluster)[1])


def files_with(node, key):
    def has(name):
        with open(os.path.join(node.data, name), "rb") as file:
            return key in file.read()
    return [name for name in os.listdir(node.data) if name != "reserve" and t.outcome(has, name) is True]


def serves(node):
    fd = t.outcome(t.flock_file, node.path("serves"), t.EXCLUSIVE)
    return isinstance(fd, int) and not os.close(fd)


def joining(voter, learner, join_token):
    first = i.Impostor(join_token, address(1), 1)
    t.same(first.key, i.derive(key_of(voter), "lockfs-1 learner %d" % first.id),
           "the welcome of a learner has its own key")
    t.ok(key_of(voter) not in first.welcome, "the welcome of a learner lacks the key of the cluster")
    t.same((files_with(voter, key_of(voter)), files_with(learner, key_of(voter))), (["cluster"], []),
           "the key of the cluster is in one file of a voter, and in none of a learner")
    backup = os.path.join(t.base(), "backup")
    t.run([t.BUILD + "/lockfs", "backup", "--mount", voter.mount, backup])
    with open(backup, "rb") as file:
        t.ok(key_of(voter) not in file.read(), "the key of the cluster is not in a backup")
    second = i.Impostor(join_token, address(1), 1, (6, first.identity), (7, b"127.0.0.1:9"))
    t.ok(second.id != first.id and first.key not in second.welcome,
         "joining with the identity of a member that has never run does not yield that member's key")
    t.ok(key_of(voter) not in second.welcome,
         "a learner's join token makes a learner, even of a machine that names a port")
    return first, second


def posing(impostor, voter, learner):
    t.ok(impostor.connect().close().welcome, "a learner is accepted as itself")
    for role, victim in (("a voter", id_and_identity(voter)), ("another learner", id_and_identity(learner)),
                         ("a member that is not known yet", (999, impostor.identity))):
        answers = [impostor.connect(say=victim, **how).close().received
                   for how in ({}, {"prove": victim[0]}, {"prove": victim[0], "as_learner": False})]
        t.same(answers, [b""] * 3, "a learner gets no answer when it poses as " + role)


def wearing_out(impostor, voter, learner):
    before_kib, before_log = voter.rss_kib(), len(voter.log().splitlines())
    connection = impostor.connect()
    connection.send(struct.pack("<II", 100000, 0))
    t.ok(voter.wait_for_log("a frame is too long"), "a learner cannot make a voter wait for a long frame")
    connection.close()

    def flood():
        while not done.is_set() and connection.send(pings):
            sent.append(len(pings))
    connection, done, pings = impostor.connect(), threading.Event(), i.ping((6, 1)) * 4096
    sent, thread = [], threading.Thread(target=flood)
    thread.start()
    t.wait_until(lambda: sum(sent) > 1 << 20 or not thread.is_alive())
    began = time.monotonic()
    t.ok(connection.welcome and all(serves(node) for node in (voter, learner) * 3),
         "locks are granted while a learner floods the leader and reads nothing")
    t.note("each has taken %.0f ms" % ((time.monotonic() - began) * 1000 / 6))
    done.set()
    connection.process.kill()
    thread.join()
    connection.close()
    if not os.environ.get("SANITIZE"):  # ASan does not reuse freed memory at once
        t.ok(voter.rss_kib() - before_kib < GROWTH_MAX_KIB, "the memory of the leader is bounded")
    t.ok(len(voter.log().splitlines()) - before_log < 30, "the log of the leader stays short under a learner's flood")


def removal(impostor, voter):
    key = key_of(voter)
    t.same(voter.member("remove", "--force", str(impostor.id))[0], 0, "a learner is removed")
    t.ok(t.comes_true(lambda: impostor.connect().close().refusal == i.REFUSED_REMOVED) and key_of(voter) == key,
         "the key of a removed learner gets only the refusal, though the cluster has no new key")


def new_key(impostor, voters, learner):
    old, own = key_of(voters[0]), key_of(learner)
    chosen = b"a key that a learner has chosen."
    largest = 2**64 - 1
    connection, done = impostor.connect(), threading.Event()

    def lie():
        while not done.is_set() and connection.read(0.2):
            connection.send(i.ping((2, largest), (3, i.encode((1, largest), (2, chosen))), (85, largest)))
            time.sleep(0.05)
    thread = threading.Thread(target=lie)
    thread.start()
    t.wait_until(lambda: connection.received.count(i.PING_MARK) >= 3)
    t.same(files_with(voters[0], chosen), [], "a key that a learner offers is ignored")
    for _ in range(3):  # an attempt can fail if the daemon stalls on a busy machine
        code, said = voters[0].member("rekey")
        if code == 0:
            break
    done.set()
    thread.join()
    connection.close()
    t.same((code, "connect: %d\n" % impostor.id in said), (0, True),
           "a learner that answers and does not confirm a new key is named, and does not prevent it")
    new = key_of(voters[0])
    t.ok(new != old and t.comes_true(lambda: all(key_of(node) == new for node in voters)),
         "all voters have the new key")
    t.ok(i.derive(new, "lockfs-1 learner %d" % impostor.id) in connection.received and
         new not in connection.received and old not in connection.received,
         "a learner is sent its own next key, and no key of the cluster")
    t.ok(t.comes_true(lambda: not files_with(learner, own)) and not files_with(learner, new),
         "an honest learner has forgotten its old key, and lacks the new one of the cluster")
    t.same(impostor.connect().close().received, b"", "the old key of a learner is void")


def new_key_while_leaving(voter, learner):
    held = t.acquire(learner.unlimited("keeps it"))
    t.put(voter.path(".lockfs", "members"), "remove %s\n" % t.status(learner)["node"])
    t.ok(any(voter.member("rekey")[0] == 0 for _ in range(3)) and " leaving " in voter.cat(".lockfs", "members"),
         "a learner that takes long to leave does not prevent a new key")
    os.close(held)
    t.ok(learner.wait() is not None, "a learner that is being removed leaves when its claim has ended")


def test():
    *voters, learner = [t.Node("--unguarded", "--listen", address(n)) for n in range(1, 5)]
    first = voters[0].start(*SETTINGS).make_unlimited()
    for node in voters[1:]:
        node.start("--join", first.new_join_token())
    join_token = first.new_join_token("add", "--learner", "--uses", "9")
    learner.start("--join", join_token)
    t.wait_until(lambda: first.cat(".lockfs", "members").count(" voter ") == 3, 60)
    held = t.eventually(t.acquire, learner.unlimited("held"))
    one, two = joining(first, learner, join_token)
    posing(one, voters[1], learner)
    wearing_out(one, first, learner)
    removal(one, first)
    new_key(two, voters, learner)
    t.ok(isinstance(t.outcome(t.token_of, held), int), "the claim of the honest learner has lasted")
    os.close(held)
    learner.kill()
    t.ok(t.comes_true(lambda node=learner.start(): serves(node), 60),
         "a learner connects with its new key after a restart")
    t.ok(all(node.process.poll() is None and " error: " not in node.log() for node in voters), "no voter has failed")
    new_key_while_leaving(first, learner)
    for node in voters:
        node.process.terminate()
    t.same([node.wait() for node in voters], [0] * 3, "all voters exit with 0")


t.main(test)
