#!/usr/bin/python3
"""Tests unusual starts of the daemon, and SIGHUP.

Examples are two starts at once, closed standard descriptors, a port in use, and wrong or lost data. A start
that is refused must say why, and must not get in the way of the next one.
"""
import os
import shutil
import signal
import socket
import subprocess
import sys

import lockfs_test as t


def end(node):
    """Stops a daemon that runs in the background, and may already be exiting."""
    t.outcome(os.kill, node.worker_pid(), signal.SIGTERM)
    t.wait_until(lambda: not t.daemon_pids(node.data), 60)


def two_at_once():
    """The second daemon is refused, and only one mount is ever served."""
    one = t.Node()
    other = t.Node(mount=one.mount)
    for n in range(5):
        both = [subprocess.Popen([a for a in node.argv() if a != "-f"], stdin=subprocess.DEVNULL,
                                 stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                for node in (one, other)]
        codes = sorted(process.wait(60 * t.SLOW) for process in both)
        t.same(codes, [0, t.EXIT_REFUSED], "of two daemons that start at once exactly one succeeds, round %d" % n)
        t.same(t.mounts(one.mount), [t.GUARD, "fuse.lockfs"], "there is one mount above one guard")
        # The loser may have been refused before it wrote anything into its data directory.
        for node in (one, other):
            if os.listdir(node.data):
                end(node)
        t.same(t.mounts(one.mount), [t.GUARD], "only the guard is left when both daemons have ended")


def restarted_by_hand():
    """A daemon can be started right after SIGTERM to the last one."""
    node = t.Node()
    argv = [a for a in node.argv() if a != "-f"]
    codes = []
    for _ in range(5):
        codes.append(t.run(argv).returncode)
        os.kill(node.worker_pid(), signal.SIGTERM)
    t.same(codes, [0] * 5, "a daemon is started while the last one ends")
    end(node)


def without_standard_files():
    node = t.Node()
    argv = [a for a in node.argv() if a != "-f"]
    for closed in ("<&-", ">&-", "2>&-", "<&- >&- 2>&-"):
        result = subprocess.run(["sh", "-c", '"$@" ' + closed, "sh"] + argv, check=False,
                                stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                stderr=subprocess.DEVNULL, timeout=60 * t.SLOW)
        t.same(result.returncode, 0, "the daemon starts with " + closed)
        t.ok(node.is_up(), "a daemon that started without standard files serves")
        node.make_unlimited()
        os.close(t.acquire(node.unlimited("x")))
        end(node)


def hang_up():
    node = t.Node()
    subprocess.run([a for a in node.argv() if a != "-f"], check=True, stdin=subprocess.DEVNULL,
                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=60 * t.SLOW)
    node.make_unlimited()
    fd = t.acquire(node.unlimited("x"))
    os.kill(node.worker_pid(), signal.SIGHUP)
    os.close(t.acquire(node.unlimited("y")))
    t.ok(t.token_of(fd) > 0, "in the background SIGHUP does nothing")
    os.close(fd)
    end(node)

    front = t.Node().start()
    front.process.send_signal(signal.SIGHUP)
    t.same(front.wait(), 0, "in the foreground SIGHUP stops the daemon cleanly")
    t.same(t.mounts(front.mount), [t.GUARD], "SIGHUP in the foreground leaves no dead mount")


def wrong_directory():
    node = t.Node()
    with open(os.path.join(node.data, "important"), "w"):
        pass
    result = t.start_refused(node)
    t.same(result.returncode, t.EXIT_REFUSED, "a directory with somebody else's files is refused as data")
    t.ok("important" in result.stderr, "the refusal names a foreign file in the data directory")
    t.same(os.listdir(node.data), ["important"], "nothing is written to a foreign directory")
    t.same(t.mounts(node.mount), [], "nothing is mounted when the data directory is refused")

    absent = t.Node()
    os.rmdir(absent.mount)
    t.same(t.start_refused(absent).returncode, t.EXIT_REFUSED, "a start without a mount point is refused")
    t.same(os.listdir(absent.data), [], "a start without a mount point leaves nothing in the data directory")


def refused(node, what, *words, options=()):
    result = t.start_refused(node, *options)
    t.same(result.returncode, t.EXIT_REFUSED, what + ": the start is refused")
    t.ok(all(word in result.stderr for word in words), "a refused start says why")


def empty(directory, *kept):
    for name in os.listdir(directory):
        if name not in kept:
            os.remove(os.path.join(directory, name))


def port_in_use():
    """If a port cannot be opened, the join token is not used up, and the address is not saved."""
    node, other = t.Node(), t.Node()
    with socket.create_server(("0.0.0.0", 0)) as taken:
        address = "127.0.0.1:%d" % taken.getsockname()[1]
        refused(node, "a port that is in use", "cannot listen", options=["--listen", address])
        code, said = node.start().member("add", "--address", address)
        t.same((code, "cannot listen" in said), (t.EXIT_REFUSED, True),
               "lockfs member add refuses an address that is in use")
        node.stop()
        join = ["--join", node.start("--listen", t.own_address() + ":7101").new_join_token()]
        refused(other, "a join with a port that is in use", "cannot listen", options=[*join, "--listen", address])
    t.same(other.start(*join, "--listen", t.own_address() + ":7102").stop(), 0,
           "the join token still works with another port")
    node.stop()


def killed_first_start():
    """Returns a node whose first start was killed just after it had created its log."""
    flag = t.base() + "/disk hangs"
    t.put(flag, "", t.PLAIN)
    node = t.Node(environment=dict(t.preload("block_fdatasync"), LOCKFS_TEST_FLAG=flag))
    node.is_new = False
    node.spawn()
    t.wait_until(lambda: any(name.startswith("log-") for name in os.listdir(node.data)), 60)
    node.kill()
    os.unlink(flag)
    return node


def failed_first_start():
    """A failed first start leaves nothing that would prevent a start with other settings or with a join token."""
    first = t.Node("--listen", t.own_address() + ":7105").start()
    join = ["--join", first.new_join_token("add", "--learner", "--uses", "2")]
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = "127.0.0.1:%d" % taken.getsockname()[1]
        for option, then in (("--listen", join), ("--metrics-listen", ["--ttl", "20"])):
            node = t.Node()
            node.is_new = False  # keeps spawn() from creating aged data
            refused(node, "a first start with %s on a port in use" % option, "in use",
                    options=[option, address])
            t.same(os.listdir(node.data), [], "a failed first start leaves no data")
            t.same(node.start(*then).stop(), 0, "the next start succeeds with " + then[0])
        refused(node, "a later start on a port in use", "in use", options=["--metrics-listen", address])
        t.ok("cluster" in os.listdir(node.data), "a failed later start leaves the data alone")
    for then in (join, ["--ttl", "20"]):
        node = killed_first_start()
        node.spawn(*then)
        t.wait_until(lambda: node.is_up() or node.process.poll() is not None, 60)
        t.ok(node.is_up(), "after a killed first start the next one succeeds with " + then[0])
        node.stop()
    first.stop()


def listens_on(port):
    rows = [line.split() for line in t.cat("/proc/net/tcp").splitlines()]
    return [socket.inet_ntoa(int(row[1][:8], 16).to_bytes(4, sys.byteorder))
            for row in rows if row[3] == "0A" and row[1].endswith(":%04X" % port)]


def failed_join():
    """A node's data directory is cloned after its join has failed. All nodes use the loopback interface."""
    node, other, clone = t.Node().start(), t.Node(), t.Node()
    host = t.own_address()
    expired = node.new_join_token("add", "--address", host + ":7103", "--valid", "1ms")
    t.ok(host in listens_on(7103), "a join token to a loopback address opens no port to the network")
    refused(other, "an expired join token", "expired", options=["--join", expired, "--listen", host + ":7104"])
    shutil.copytree(other.data, clone.data, ignore=shutil.ignore_patterns("original"), dirs_exist_ok=True)
    refused(other, "a cluster of its own after a failed join", "has not finished joining")
    join = ["--join", node.new_join_token()]
    other.start(*join)
    t.ok(host in listens_on(7101), "a node that joins by loopback opens no port to the network")
    clone.start("--join", node.new_join_token("add", "--learner"), "--listen", host + ":7104")
    t.ok(host not in listens_on(7104), "a learner opens no port, even with --listen")
    t.same(len(t.cat(node.path(".lockfs", "members")).splitlines()), 3, "the clone is a member of its own")
    t.same([one.stop() for one in (clone, other, node)], [0, 0, 0], "all three daemons stop with 0")
    empty(other.data, "identity", "joining", "reserve")
    refused(other, "a join with the rest of a member's data", "'cluster' is missing", options=join)


def data_lost():
    """Tokens must not restart at 1 just because the data disk is lost or not yet mounted."""
    node = t.Node().start()
    node.stop()
    for name in os.listdir(node.data):
        if name.startswith("log-"):
            os.remove(os.path.join(node.data, name))
    refused(node, "the log of an only node is gone before its first snapshot", "log is gone")
    empty(node.data, "identity")
    refused(node, "all data of an only node but its identity are gone", "has run on this mount point before",
            "--remove-guard")
    empty(node.data)
    refused(node, "all data of an only node are gone",
            "has run on this mount point before", "A node has lost its data", "--remove-guard")
    t.same(os.listdir(node.data), [], "a refused start after a loss of data leaves the directory empty")
    t.run([t.LOCKFSD, "--remove-guard", node.mount])
    node.start()
    node.make_unlimited()
    fd = t.acquire(node.unlimited("x"))
    t.ok(t.token_of(fd) > 0, "without the guard a new cluster begins")
    os.close(fd)
    node.stop()
    t.same(node.start().stop(), 0, "the new cluster starts again")


def mount_point_in_use():
    """A second daemon on the same mount point is refused, and explains how to find and stop the first."""
    node = t.Node().start()
    refused(t.Node(mount=node.mount), "a mount point that is served", "the file 'lock'", "stop", "--drain-timeout")
    t.ok(t.comes_true(lambda: set(t.daemon_pids(node.data)) == {node.process.pid, node.worker_pid()}),
         "the file 'lock' has the pid of the worker")
    node.stop()


def data_inside_lockfs():
    """The data directory must not be inside another lockfs mount."""
    node = t.Node().start()
    other = t.Node()
    other.data = node.path("data", "other")
    refused(other, "--data in another mount", "inside another lockfs mount")
    t.same(os.path.exists(node.path("data")), False, "a refused --data makes no lock in the other mount")
    node.stop()


def children_ignored():
    """The daemon may inherit an ignored SIGCHLD from its parent."""
    node = t.Node("--snapshot-log-bytes", "4096")
    argv = [a for a in node.argv() if a != "-f"]
    subprocess.run(argv, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                   stderr=subprocess.DEVNULL, timeout=60 * t.SLOW,
                   preexec_fn=lambda: signal.signal(signal.SIGCHLD, signal.SIG_IGN))
    node.make_unlimited()

    def has_snapshot():
        os.close(t.acquire(node.unlimited("x")))
        return any(name.startswith("snapshot-") and not name.endswith(".new")
                   for name in os.listdir(node.data))

    t.ok(t.comes_true(has_snapshot), "SIGCHLD ignored by the starter: a snapshot is written")
    os.close(t.acquire(node.unlimited("x")))
    t.ok(node.is_up(), "the daemon goes on after a snapshot with SIGCHLD ignored")
    end(node)


def foreign_proc():
    """With the /proc of another PID namespace, the daemon would attribute claims to the wrong processes."""
    node = t.Node()
    argv = node.argv()
    # LeakSanitizer needs the right /proc too.
    node.argv = lambda: ["env", "LSAN_OPTIONS=detect_leaks=0", "unshare", "--pid", "--fork", "--kill-child", *argv]
    result = t.start_refused(node)
    t.same(result.returncode, t.EXIT_REFUSED, "in a pid namespace without a /proc of its own: refused")
    t.ok("--mount-proc" in result.stderr, "the refusal of a foreign /proc names --mount-proc")
    t.same(os.listdir(node.data), [], "a start with a foreign /proc makes no data")


def foreign_snapshot():
    """The daemon detects that its log and its snapshot come from different clusters."""
    node = t.Node(data=t.base() + "/young.data").start()
    node.stop()
    other = t.base() + "/old.data"
    t.make_old(["lockfsd", "--data", other, node.mount], 33)
    for name in os.listdir(other):
        if name.startswith("snapshot-"):
            os.rename(os.path.join(other, name), os.path.join(node.data, name))
    result = t.start_refused(node)
    t.same(result.returncode, t.EXIT_REFUSED, "a snapshot of another cluster: refused")
    t.ok("what was recovered from disk is not a log" in result.stderr,
         "the refusal says that snapshot and log do not fit")


def private_unit():
    """The outer shell is pid 1, and starts the daemon as systemd does. PrivateTmp= makes a mount
    namespace whose mounts are slaves, and then shares them again."""
    private = "unshare --mount --propagation slave sh -c 'mount --make-rshared /; %s' sh"
    of_systemd = 'SYSTEMD_EXEC_PID=$$ exec "$@"'
    for what, command, is_refused in (
            ("a service with a private mount namespace", private % of_systemd, True),
            ("a service without a mount namespace", "sh -c '%s' sh" % of_systemd, False),
            ("a service whose mounts propagate", "unshare --mount --propagation unchanged sh -c '%s' sh" % of_systemd,
             False),
            ("a container that a service has started", private % 'SYSTEMD_EXEC_PID=1 exec "$@"', False)):
        node = t.Node("--wait-for-cluster", "--unguarded")
        script = """mount --make-rshared /; %s "$@" &
            while kill -0 $! 2>/dev/null && [ ! -e $0/NO-CLUSTER-YET ] && [ ! -e /proc/$!/root$0/NO-CLUSTER-YET ]
            do sleep 0.05; done; kill $! 2>/dev/null; wait $!""" % command
        result = t.run(["unshare", "--pid", "--kill-child", "--mount-proc", "bash", "-c", script, node.mount,
                        *node.argv()], 60)
        t.note(result.stderr)
        t.same((result.returncode, "PrivateTmp=" in result.stderr), (64 if is_refused else 0, is_refused),
               what + (" is refused, with the reason" if is_refused else " starts"))


def test():
    private_unit()
    foreign_proc()
    foreign_snapshot()
    data_lost()
    port_in_use()
    failed_first_start()
    failed_join()
    mount_point_in_use()
    data_inside_lockfs()
    children_ignored()
    two_at_once()
    restarted_by_hand()
    without_standard_files()
    hang_up()
    wrong_directory()


t.main(test)
