#!/usr/bin/python3 -B
"""A retired node replaces itself, using a join token that it derives from its own key (rule C15). This must survive a
kill at any step, and must not give anybody a membership or rights that they did not have."""

import itertools
import os
import signal

import impostor as i
import virtual_machines as v
from cluster_test import t

REFUSED_YET, REFUSED_CLONE = 9, 10
ports = itertools.count(7101)


def address():
    return "%s:%d" % (t.own_address(), next(ports))


def founder():
    node = t.Node(*v.OPTIONS, "--name", "voter")
    node.address = address()
    return node.start("--listen", node.address)


def names(node):
    return sorted(line.split()[0] for line in node.cat(".lockfs", "members").splitlines())


def grants(node, name="job"):
    return t.comes_true(lambda: node.is_up() and t.run(["flock", "-n", node.path(name), "true"]).returncode == 0, 60)


def key_of(node):
    return i.keys_in(i.stored_cluster(node))[0][1]


def ask(voter, key, member, secret=None):
    """Asks once to replace the member with this id. The result has a `welcome` or a `refusal`, or neither if the
    handshake has failed."""
    name = "lockfs-1 join %d" % (2 * member)
    return i.Connection(voter.address, name, i.derive(key, name)).greet(i.JOINING, i.JOINING, (85, secret or os.urandom(32))).close()


def insist(voter, key, member):
    """Asks until the answer is final."""
    secret = os.urandom(32)
    return t.wait_until(lambda: (answer := ask(voter, key, member, secret)).refusal not in (REFUSED_YET, REFUSED_CLONE) and answer, 60)


def abuse():
    voter = founder()
    spare = t.Node("--name", "spare", "--listen", address()).start("--join", voter.new_join_token())
    learner, other = (t.Node("--name", name).start("--join", voter.new_join_token("add", "--learner")) for name in ("learner", "other"))
    t.wait_until(lambda: names(voter) == ["learner", "other", "spare", "voter"])
    key, own = key_of(learner), v.member_id(learner)
    t.same(ask(voter, key, own).refusal, REFUSED_CLONE, "a learner that is running cannot be replaced, even with its key")
    for node in (spare, learner, other):
        node.kill()
    for who, its_key in (("a learner", key), ("an outsider", os.urandom(32))):
        answers = [ask(voter, its_key, v.member_id(node)) for node in (voter, spare, other)]
        t.same([(answer.welcome, answer.refusal) for answer in answers], [(None, None)] * 3,
               who + " fails the handshake for the place of a voter, a spare or another learner")

    welcome = insist(voter, key, own).welcome
    new_id, new_key = dict(i.decode(welcome))[1], i.keys_in(welcome)[0][1]
    t.same(new_key, i.derive(key_of(voter), "lockfs-1 learner %d" % new_id), "the successor of a learner gets only a learner's key")
    t.same(insist(voter, key, own).refusal, i.REFUSED_REMOVED, "a learner gets no second successor")
    t.ok(t.comes_true(lambda: b"has not left yet" in ask(voter, new_key, new_id).received),
         "a successor gets no successor of its own while its predecessor is a member")
    for name in ("learner", "spare"):
        voter.member("remove", "--force", name)
    t.ok(t.comes_true(lambda: names(voter) == ["other", "voter"]), "a successor in reserve is removed with its learner")
    spare_id = v.member_id(spare)
    removed = ((key, own), (new_key, new_id), (i.derive(key_of(spare), "lockfs-1 learner %d" % spare_id), spare_id))
    t.same([insist(voter, *each).refusal for each in removed], [i.REFUSED_REMOVED] * 3,
           "a removed learner, its successor and a removed spare cannot replace themselves")
    insist(voter, key_of(other), v.member_id(other))
    t.Node().start("--join", voter.new_join_token("replace", "other"))
    t.ok(t.comes_true(lambda: names(voter) == ["other", "voter"]), "a successor in reserve is removed when its learner is replaced")


def confined():
    voter = founder()
    os.mkdir(voter.path("mine"))
    learner = t.Node("--name", "learner").start("--join", voter.new_join_token("add", "--learner", "--only", voter.path("mine")))
    learner.stop()
    v.copy_files(learner.data, learner)
    t.ok(grants(learner.start(), "mine/job"), "a confined learner replaces itself")
    t.fails(("EPERM", "EACCES"), "a mkdir of its successor outside that path", os.mkdir, learner.path("elsewhere"))


def without_the_key():
    voter = founder()
    nodes = [t.Node("--name", name).start("--join", voter.new_join_token("add", "--learner")) for name in ("forced", "plain", "unattended")]
    for node in nodes:
        node.stop()
        v.copy_files(node.data, node)
    t.wait_until(lambda: voter.member("rekey")[0] == 0)
    for node, name, options in ((nodes[0], "forced", ("--force", "--yes")), (nodes[1], "plain", ())):
        node.start()
        t.ok(t.comes_true(lambda: "member replace" in (said := t.run([t.BUILD + "/lockfs", "doctor", node.mount]).stdout) and "could not" in said),
             "the doctor advises a join token for the retired node '%s', which has missed a change of the key" % name)
        code, said = t.code_and_output([t.BUILD + "/lockfs", "join", *options, "--mount", node.mount, voter.new_join_token("replace", name)])
        t.note(said)
        t.ok(code == 0 and grants(node), "a %s 'lockfs join' brings a retired node back" % name)
    t.ok(grants(nodes[2].start("--join", voter.new_join_token("add", "--learner"))), "a retired node without the key uses its configured join token")


class Doomed(t.Node):
    """A daemon in a session of its own, because die_at_step kills the whole process group."""

    alone = t.unsupervised("the worker of a supervisor would be killed alone")

    def argv(self, *options):
        return ["setsid", *super().argv(*options)]


def killed():
    """Kills each node at a different step. They run in parallel, since each must wait until its old ID counts as
    down."""
    voter = founder()
    join_token = voter.new_join_token("add", "--learner", "--uses", "unlimited")
    nodes = [Doomed("--name", "node%d" % number).start("--join", join_token) for number in range(8)]
    wanted = ["node%d" % number for number in range(8)] + ["voter"]
    steps = itertools.count(1)
    is_past_the_end = False
    while not is_past_the_end:
        for node in nodes:
            node.stop()
            v.copy_files(node.data, node)
            node.step, node.former = next(steps), v.member_id(node)
            t.put(node.data + ".points", "x" * node.step, t.PLAIN)
            node.environment = dict(t.preload("die_at_step"), LOCKFS_TEST_POINTS=node.data + ".points")
            node.spawn()
        for node in nodes:
            t.wait_until(lambda: node.process.poll() == -signal.SIGKILL or node.is_up(), 60)
            node.kill()
            is_past_the_end = v.member_id(node) != node.former and not os.path.exists(node.data + "/successor")
            node.environment = {}
            node.spawn()
        for node in nodes:
            t.ok(grants(node), "a node that is killed at step %d of its replacement needs no join token" % node.step)
        t.ok(t.comes_true(lambda: names(voter) == wanted, 60), "kills up to step %d leave no member behind" % node.step)
    t.ok(node.step > 16, "a replacement has more than 16 steps")


t.main(lambda: t.separately(abuse, confined, without_the_key, killed), limit_s=400)
