#!/usr/bin/python3
"""Tests what a voter has stored when it votes, and what happens if that data is lost or its disk is full."""
import os
import re
import socket
import subprocess
import sys

from cluster_test import t

VOTERS = 3
LOG_BYTES = 1 << 20


def voters():
    return [t.Node("--listen", "%s:%d" % (t.own_address(), 7101 + n)) for n in range(VOTERS)]


def begin(nodes):
    join_token = nodes[0].start().new_join_token("add", "--uses", "9")
    for node in nodes[1:]:
        node.start("--join", join_token)
    t.ok(t.comes_true(lambda: all(t.cat(node.path(".lockfs", "members")).count(" voter ") == VOTERS
                                  for node in nodes)), "all three nodes become voters")
    return join_token


def stop_all(nodes):
    for node in nodes:
        node.process.terminate()
    for node in nodes:
        node.wait()


def remove_log(node):
    for name in os.listdir(node.data):
        if name.startswith(("log-", "snapshot-")):
            os.remove(os.path.join(node.data, name))


def refused(node, what, words, *options):
    result = t.start_refused(node, *options)
    t.same((result.returncode, words in result.stderr), (t.EXIT_REFUSED, True),
           "a voter %s does not start, and says why" % what)


def emptied():
    """An operator deletes a voter's files. It must not vote again under the same identity."""
    nodes = voters()
    node = nodes[1]
    node.environment = t.preload("fixed_random")
    join_token = begin(nodes)
    path = os.path.join(node.data, "cluster")
    node.kill()
    os.rename(path, t.base() + "/cluster")
    refused(node, "without the file 'cluster'", "'cluster' is gone")
    os.rename(t.base() + "/cluster", path)
    remove_log(node)
    result = t.start_refused(node)
    t.same((result.returncode, "must not vote" in result.stderr), (t.EXIT_REMOVED, True),
           "a voter without its log cannot replace itself under the identity with which it has voted")
    os.remove(path)
    os.remove(os.path.join(node.data, "reserve"))
    refused(node, "that asks to join under the identity with which it has voted", "must not vote",
            "--join", join_token)
    stop_all(nodes)


def is_connected_to(port):
    peer = "%08X:%04X" % (int.from_bytes(socket.inet_aton(t.own_address()), sys.byteorder), port)
    return any(line.split()[2:4] == [peer, "01"] for line in t.cat("/proc/net/tcp").splitlines())


def not_on_the_disk():
    """A node that cannot store the reply to its join has used up its join token, and is told what to do."""
    one, two, three = voters()
    join_token = one.start().new_join_token()
    one.pause()
    two.spawn("--join", join_token)
    t.wait_until(lambda: is_connected_to(7101))  # by now it has checked that it can write the file `cluster`
    os.mkdir(os.path.join(two.data, "cluster.new"))  # keeps the daemon from creating this file
    one.resume()
    t.same(two.wait(), t.EXIT_REFUSED, "a node that cannot store its key does not start")
    advice = re.search(r"cannot be written.*'lockfs member (remove \S+)'", two.log())
    t.ok(advice, "a node that cannot store its key says why, and how to remove its member")
    refused(three, "with the join token that the failed node has used", "used up", "--join", join_token)
    os.rmdir(os.path.join(two.data, "cluster.new"))
    t.same(one.member(*advice[1].split())[0], 0, "the advised lockfs member remove succeeds")
    two.start("--join", one.new_join_token())
    t.same(len(t.cat(one.path(".lockfs", "members")).splitlines()), 2,
           "the node joins once its disk works, as one member")
    stop_all([one, two])


def not_removed():
    """A removal that would leave no majority is refused, with advice that can be followed."""
    def refusal(name):
        code, said = nodes[0].member("remove", "--force", name)
        return said if code == t.EXIT_REFUSED else ""

    def names():
        return [line.split()[0] for line in t.cat(nodes[0].path(".lockfs", "members")).splitlines()]

    nodes = voters()
    nodes[0].start()
    t.ok(t.comes_true(lambda: "the only member" in refusal(names()[0])), "the only member is not removed")
    stop_all(nodes[:1])
    begin(nodes)
    nodes[2].kill()
    t.wait_until(lambda: "One more failure" in nodes[0].member()[1])
    t.ok(t.comes_true(lambda: "first remove or replace" in refusal(names()[0])),
         "one of the last two living voters is not removed")
    nodes[1].kill()
    t.wait_until(lambda: "no quorum" in nodes[0].member()[1])
    t.ok("Recover from a lost quorum" in refusal(names()[1]), "without a quorum, the advice is to recover")
    nodes[0].kill()


def removal_not_stored():
    """A node that cannot write its file `cluster` must still remember that it has lost its id."""
    first, node = voters()[:2]
    node.start("--name", "gone", "--join", first.start().new_join_token())
    t.wait_until(lambda: t.outcome(os.mkdir, node.data + "/cluster.new") is None)
    t.wait_until(lambda: first.member("remove", "--force", "gone")[0] == 0)
    node.wait()
    t.same(t.cat(node.data + "/original"), "", "a node that cannot record its removal marks its data as a copy")
    first.stop()


def fill(directory):
    fd = os.open(os.path.join(directory, "junk"), os.O_CREAT | os.O_WRONLY)
    t.outcome(lambda: [os.write(fd, b"x" * 4096) for _ in range(1 << 20)])
    os.close(fd)


def grow_log(path):
    """Writes enough to make the nodes compact their logs."""
    fd = t.acquire(path)
    for _ in range(3 * LOG_BYTES // 4096):
        os.pwrite(fd, b"x" * 4096, 0)
    os.close(fd)


def refusals(node):
    return node.log().count("cannot use a snapshot from the leader")


def tries_again():
    """A voter with a full disk is so far behind that it needs a snapshot."""
    nodes = voters()
    for node in nodes:
        node.options += ["--snapshot-log-bytes", str(LOG_BYTES)]
    full = nodes[2]
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=18m,mode=700", "none", full.data],
                   check=True)
    try:
        begin(nodes)
        full.kill()
        t.wait_until(lambda: t.outcome(os.mkdir, nodes[0].path("a")) in (None, "EEXIST"))
        grow_log(nodes[0].path("a", "x"))
        fill(full.data)
        before = len(full.log())
        full.spawn()
        t.ok(t.comes_true(lambda: refusals(full) > 0), "the leader's snapshot finds no room")
        t.time.sleep(3)
        t.ok(refusals(full) <= 3, "a snapshot that found no room is not sent again without a pause")
        os.remove(os.path.join(full.data, "junk"))
        t.ok(t.comes_true(lambda: "received a snapshot" in full.log()[before:]),
             "the leader's snapshot arrives once there is room")
        stop_all(nodes)
    finally:
        subprocess.run(["umount", "-l", full.data], check=True)


def test():
    emptied()
    not_on_the_disk()
    tries_again()
    removal_not_stored()
    not_removed()


t.main(test)
