"""Simulates what operators do to virtual machines: take snapshots, revert to them, clone and move them."""

import itertools
import os
import shutil
import uuid

import cluster_test as c
import impostor
from cluster_test import t

# Holders must survive a busy machine, and calls without a quorum must fail soon.
OPTIONS = ("--ttl", "10", "--election-ms", "500", "--heartbeat-ms", "100")

_numbers = itertools.count()


def cluster(voters=3, learners=0, unused=0, **named):
    """Starts a cluster, and adds `unused` machines without data. With voters=2, the second node becomes a spare."""
    made = c.Cluster(*OPTIONS, count=voters + learners + unused, always=("--op-timeout", "3"), **named)
    for node in made:
        new_boot_id(node)
    made.start(*made.nodes[:voters])
    for node in made.nodes[voters:voters + learners]:
        made.wait_ready(node.start("--join", made.join_token("--learner")))
    made.leader().make_unlimited()
    return made


def new_boot_id(node):
    path = "%s/%s" % (t.base(), uuid.uuid4())
    t.put(path, os.path.basename(path) + "\n", t.PLAIN)
    node.init.run("mount", "--bind", path, "/proc/sys/kernel/random/boot_id")


def reboot(node):
    """Cuts the power and restores it. The daemon is not started yet."""
    node.die()
    node.boot()
    new_boot_id(node)


def _copy_disk(source, target):
    """Copies a data directory as a disk image would. `identity` keeps its inode and times, which hides the copying."""
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("identity"))
    os.link(source + "/identity", target + "/identity")


def snapshot(node):
    image = "%s/image%d" % (t.base(), next(_numbers))
    node.freeze()
    _copy_disk(node.data, image)
    node.thaw()
    return image


def revert(node, image):
    """Boots the machine from an image, which may be that of another machine."""
    reboot(node)
    _copy_disk(image, node.data)
    node.has_started = True


def copy_files(source, node):
    """Gives the machine a copy of a data directory, as cp(1) or a backup program makes it."""
    shutil.copytree(source, node.data + ".new")
    shutil.rmtree(node.data)
    os.rename(node.data + ".new", node.data)
    node.has_started = True


def member_id(node):
    return dict(impostor.decode(impostor.stored_cluster(node)))[1]


def await_record(node, *peers):
    """Waits until each peer has stored a log position for `node` that covers all entries which `node` has applied."""
    def recorded(peer):
        members = [dict(impostor.decode(value)) for number, value in impostor.decode(impostor.stored_cluster(peer))
                   if number == 7]
        return next(member.get(8, 0) for member in members if member[1] == member_id(node))
    applied = int(node.state()["applied_index"])
    t.wait_until(lambda: all(recorded(peer) >= applied for peer in peers), 60)


def state(node):
    """`.lockfs/status`, or an empty dictionary while nothing is mounted."""
    found = t.outcome(node.state)
    return found if isinstance(found, dict) else {}


def retires(node, cause):
    return t.comes_true(lambda: {"state": "retired", "cause": cause}.items() <= state(node).items(), 60)


def serves(node):
    return t.comes_true(lambda: node.is_up() and t.outcome(node.serves) is True, 60)


def has_members(node, *members):
    """Waits until the cluster consists of these nodes, with an odd number of voters and at most one spare."""
    def is_settled():
        found = t.outcome(node.members)
        if not isinstance(found, dict) or sorted(found) != sorted(member.name for member in members):
            return False
        roles = [row[0] for row in found.values()]
        return roles.count("voter") % 2 == 1 and roles.count("spare") < 2
    return t.comes_true(is_settled, 60)


def lockfs(node, *words):
    """Runs the tool, and returns its exit code and its output on one line."""
    code, said = node.shared_agent().code_and_output(["env", "LOCKFS_MOUNT=" + node.mount, t.BUILD + "/lockfs", *words])
    t.note(said)
    return code, " ".join(said.split())


def recover(node):
    return lockfs(node, "recover", "--mount", node.mount, "--yes", "--others-stopped")
