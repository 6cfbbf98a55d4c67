#!/usr/bin/python3 -B
"""Tests the release archive for arm64 under qemu-user, as the leader of two nodes from the amd64 archive. All
three must reach the same state digest.
"""

import glob
import os
import re
import signal
import sys

import system_test as s
from system_test import c, t

# The daemon re-executes itself, so the emulator must be registered in binfmt_misc. Since Linux 6.7 a user
# namespace can have its own binfmt_misc, which leaves the host unchanged.
ENTER = r"""mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc &&
    printf %s ':arm64:M:18:\xb7\x00::/usr/bin/qemu-aarch64:' >/proc/sys/fs/binfmt_misc/register && exec "$0" inside"""
# Matches a COMMAND_DIGEST in the Raft log, and captures its sender and its value.
DIGEST = re.compile(rb"\x08\x2d\x10(.)\x19.{8}.{2,40}?\xf1\x01(.{8})", re.S)
# Long timeouts prevent elections. Digests are compared a minute into a term, so an election would delay that.
PATIENT = ("--ttl", "60", "--election-ms", "6000")
# A non-ASCII name, because `char` is signed on amd64 and unsigned on arm64.
NAME = "größe"


def digests(node):
    """Returns the first digest of each member in this node's Raft log."""
    found = {}
    for path in sorted(glob.glob(node.data + "/**", recursive=True)):
        if os.path.isfile(path):
            with open(path, "rb") as file:
                for sender, value in DIGEST.findall(file.read()):
                    found.setdefault(sender, value.hex())
    return found


def test():
    folders = {name: s.archive(name, t.base() + "/" + name) for name in ("arm64", "amd64")}
    s.check_lto(folders["arm64"] + "/sbin/lockfsd", "the daemon for arm64")
    cluster = c.Cluster(*PATIENT, always=["--unguarded"])
    arm, first, second = cluster
    for node in cluster:
        node.program = folders["arm64" if node is arm else "amd64"] + "/sbin/lockfsd"
    cluster.start()
    t.ok(cluster.leader() is arm and "qemu" in os.readlink("/proc/%d/exe" % arm.worker_pid()), "the emulated node leads")

    # Take the locks with the amd64 tool, because the emulator refuses the ioctls of lockfs.
    tool = folders["amd64"] + "/bin/lockfs"
    arm.init.run(tool, "run", "--once-per", "day", arm.path(NAME + ".job"), "--", "true")
    arm.init.run(tool, "lock", "--reason", NAME, arm.path("by-hand"))
    said = arm.init.code_and_output([folders["arm64"] + "/bin/lockfs", "ls", arm.path("by-hand")])[1]
    if not t.ok("reason: " + NAME in said, "the tool for arm64 lists a lock"):
        t.note(said)
    first.shared_agent().put(first.path("files", NAME), NAME, t.PLAIN)
    t.same(arm.cat("files", NAME), NAME, "arm64 reads a file that amd64 has written")
    for holder, other in ((arm, first), (second, arm)):
        name = NAME + holder.name
        holder.agent().flock_file(holder.path(name), t.EXCLUSIVE)
        t.same(t.outcome(other.shared_agent().flock_file, other.path(name), t.EXCLUSIVE | t.NONBLOCK), "EAGAIN",
               "a lock of %s excludes %s" % (holder.name, other.name))

    t.wait_until(lambda: len(digests(first)) == 3, 180)
    t.ok(len(set(digests(first).values())) == 1 and cluster.leader() is arm,
         "all three have equal digests while arm64 leads")
    t.note(repr(digests(first)))

    before = arm.worker()
    os.kill(arm.worker_pid(), signal.SIGKILL)
    t.wait_until(lambda: t.outcome(arm.worker) != before and arm.serves(), 120)
    t.same(t.outcome(first.shared_agent().flock_file, first.path(NAME + arm.name), t.EXCLUSIVE | t.NONBLOCK), "EAGAIN",
           "a lock on arm64 survives a live restart")


if sys.argv[1:] != ["inside"]:
    os.execvp("unshare", ["unshare", "--map-root-user", "--mount", "--net", "sh", "-c", ENTER, sys.argv[0]])
os.environ["OLD"] = "0"
t.main(test, limit_s=900)
