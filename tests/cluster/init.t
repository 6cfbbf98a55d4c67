#!/usr/bin/python3 -B
"""A daemon that waits for a cluster refuses every lock, also after a join that has failed, until
`lockfs init` or `lockfs join` has succeeded."""

import fcntl
import glob
import os
import select
import shutil
import signal
import socket
import subprocess

from cluster_test import t

LOCKFS = t.BUILD + "/lockfs"


class Service(t.Node):
    """A daemon as lockfsd.service starts it."""

    def __init__(self):
        super().__init__("--wait-for-cluster", "--listen", free_address())
        self.is_new = False  # otherwise OLD would fill its data directory
        t.at_end(self.end)

    def argv_of(self, command, *words):
        return [LOCKFS, command, "--mount", self.mount, *words]

    def lockfs(self, *words):
        code, said = t.code_and_output(self.argv_of(*words))
        t.note(said)
        return code, said

    def end(self):
        """Stops the daemon, even if `lockfs join` has started it."""
        status = t.outcome(t.status, self)
        if isinstance(status, dict):
            worker = os.pidfd_open(int(status["pid"]))
            signal.pidfd_send_signal(worker, signal.SIGTERM)
            select.select([worker], [], [], 60 * t.SLOW)
        self.wait()


ports = iter(range(7110, 7200))


def free_address():
    return "%s:%d" % (t.own_address(), next(ports))


def refuses(node, when):
    t.same([t.outcome(t.acquire, node.path("x")), t.outcome(t.plain, node.path("x")),
            t.outcome(os.mkdir, node.path("d")), t.outcome(os.stat, node.path("files", "x"))],
           ["ENONET"] * 4, when + ": no lock is granted, and none seems free")
    code, said = t.code_and_output([LOCKFS, "run", node.path("x"), "true"])
    t.same((code, "'lockfs init'" in said), (t.EXIT_REFUSED, True), when + ": lockfs run says why")


def token(node):
    node.make_unlimited()
    fd = t.acquire(node.unlimited("x"))
    number = t.token_of(fd)
    os.unlink(node.unlimited("x"))
    os.close(fd)
    return number


def excludes(one, other):
    one.make_unlimited()
    fd = t.acquire(one.unlimited("both"))
    t.fails("EEXIST", "O_EXCL on the new machine of a name that the cluster holds", t.acquire, other.unlimited("both"))
    os.unlink(one.unlimited("both"))
    os.close(fd)


def without_cluster(node):
    refuses(node.start(), "at the first start")
    t.same(os.listdir(node.mount), ["NO-CLUSTER-YET"], "ls shows that there is no cluster")
    reason = node.path("NO-CLUSTER-YET")
    user = t.Agent(uid=65534)
    t.ok("'lockfs join JOIN_TOKEN'" in user.shell("cat " + reason).stdout, "any user can read what to do")
    t.same(user.shell("%s init --mount %s" % (t.for_all_users(LOCKFS), node.mount)).returncode, 77,
           "an ordinary user cannot create the cluster")
    t.ok(node.wait_for_log("belongs to no cluster"), "the log says that the node belongs to no cluster")
    for command in (["status", node.mount], ["ls", node.mount], ["member", "--mount", node.mount]):
        code, said = t.code_and_output([LOCKFS, *command])
        t.same((code, "no cluster" in said), (t.EXIT_REFUSED, True),
               "the missing cluster is named by lockfs " + command[0])
    with open(reason) as file:
        t.fails("ENONET", "flock of the file with the reason", fcntl.flock, file, fcntl.LOCK_EX)
        t.fails("ENONET", "fcntl of the file with the reason", fcntl.lockf, file, fcntl.LOCK_SH)
    t.ok(t.run(["flock", node.mount, "true"]).returncode != 0, "flock of the mount point fails")
    t.same(t.run([t.LOCKFSD, "--reload", str(node.process.pid)]).returncode, 0, "a reload succeeds without a cluster")
    refuses(node, "right after a reload")
    t.same(node.stop(), 0, "SIGTERM ends the daemon with 0")
    t.ok(t.run(["flock", node.path("x"), "true"]).returncode != 0, "a daemon without a cluster leaves the guard")
    node.start().kill()
    refuses(node.start(), "after SIGKILL and a new start")


def tells_systemd():
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(t.base() + "/notify")
        manager.settimeout(30 * t.SLOW)
        node = Service()
        node.environment = {"NOTIFY_SOCKET": manager.getsockname()}
        node.start()
        said = manager.recv(4096).decode()
        t.ok(said.startswith("READY=1\nSTATUS=") and "lockfs init" in said,
             "systemd is told that the start is over, and why no lock is granted")
        node.stop()


def init(node):
    t.run([t.LOCKFSD, "--reload", str(node.process.pid)])
    both = [subprocess.Popen(node.argv_of("init"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            for _ in range(2)]
    t.same(sorted(process.wait() for process in both), [0, t.EXIT_REFUSED],
           "right after a reload, one of two lockfs init succeeds")
    t.same((token(node), node.process.poll()), (1, None), "the same daemon grants the first lock")
    code, said = node.lockfs("init")
    t.same((code, "already" in said), (t.EXIT_REFUSED, True), "a later lockfs init is refused")
    code, said = node.lockfs("join", node.new_join_token())
    t.same((code, "already" in said), (0, True), "joining with the node's own join token changes nothing")
    t.same(token(node.restart()), 2, "a restart goes on with the cluster")


def mistyped(join_token):
    """Changes the first character of the join token's code, which belongs to the cluster ID."""
    address, code = join_token.split("/", 1)
    return "%s/%s%s" % (address, "B" if code[0] == "A" else "A", code[1:])


def failed_joins(first, node):
    node.start()
    for name, join_token in (("an empty", ""), ("a malformed", "nonsense"),
                             ("a mistyped", mistyped(first.new_join_token("add", "--learner"))),
                             ("an expired", first.new_join_token("add", "--valid", "1ms"))):
        t.same(node.lockfs("join", join_token)[0], t.EXIT_REFUSED, "a join with %s join token fails" % name)
        refuses(node, "after %s join token" % name)
        t.same(t.cat(node.data + "/lock"), "", "after %s join token: the file 'lock' names no process" % name)

    join_token = first.new_join_token("add", "--learner")
    first.stop()
    code, said = node.lockfs("join", "--timeout", "200ms", join_token)
    t.same((code, "in time" in said), (t.EXIT_REFUSED, True), "a join that nobody answers gives up")
    t.ok("allow TCP" in said, "a join that nobody answers says what to do")
    for number in (signal.SIGINT, signal.SIGKILL):
        join = subprocess.Popen(node.argv_of("join", join_token), stderr=subprocess.PIPE, text=True)
        t.note(join.stderr.readline())
        t.ok(join_token not in t.cat("/proc/%d/cmdline" % join.pid), "ps does not show the join token")
        refuses(node, "during a join")
        join.send_signal(number)
        join.communicate(timeout=60 * t.SLOW)
        refuses(node, "after " + number.name)
        t.same(t.cat(node.data + "/lock"), "", "after %s: the file 'lock' names no process" % number.name)
    refuses(node.restart(), "after a failed join and a restart")

    first.start()
    result = subprocess.run(node.argv_of("join", "-"), input=join_token + "\n", text=True, capture_output=True)
    t.same(result.returncode, 0, "the join succeeds when the cluster is back")
    excludes(first, node)
    for one in (node, first):
        pid = t.status(one)["pid"]
        t.same((one.lockfs("join", join_token)[0], t.status(one)["pid"]), (0, pid),
               "a member that joins again succeeds, and keeps its daemon")
        code, said = one.lockfs("join", mistyped(join_token))
        t.same((code, "member of a cluster" in said), (t.EXIT_REFUSED, True), "a member joins no other cluster")
    node.stop()


def own_cluster(first, node):
    """Joins a node that already is a single-node cluster, as it would be after an upgrade from an earlier package."""
    node.options.remove("--wait-for-cluster")
    node.start()
    t.ok(node.wait_for_log("starts a single-node cluster"), "lockfsd by hand creates a cluster, and says so")
    join_token = first.new_join_token("add", "--learner")
    os.mkdir(node.path("mine"))
    node.make_unlimited()
    fd = t.acquire(node.unlimited("x"))
    t.same((node.lockfs("join", join_token)[0], t.token_of(fd)), (t.EXIT_REFUSED, 1),
           "a machine on which a lock is held does not join, and keeps the lock")
    os.unlink(node.unlimited("x"))
    os.close(fd)
    os.close(t.acquire(node.path("job.lock")))
    t.same((node.lockfs("join", join_token)[0], os.path.exists(node.path("job.lock"))), (t.EXIT_REFUSED, True),
           "a machine with a lockfile does not join, and keeps the lockfile")
    os.unlink(node.path("job.lock"))
    pid = t.status(node)["pid"]
    code, said = node.lockfs("join", "nonsense")
    t.same((code, "not a complete join token" in said, t.status(node)["pid"], os.path.exists(node.data + "/joining")),
           (t.EXIT_REFUSED, True, pid, False), "a malformed join token leaves a cluster of one as it was")
    t.same(node.lockfs("join", mistyped(join_token))[0], t.EXIT_REFUSED,
           "a cluster of one cannot join with a mistyped join token")
    refuses(node, "after the failed join of a cluster of one")
    t.same(node.lockfs("init")[0], 0, "lockfs init succeeds after a failed join")
    t.same((os.path.isdir(node.path("mine")), token(node)), (True, 2),
           "lockfs init after a failed join keeps the old locks and tokens")
    code, said = node.lockfs("join", join_token)
    t.same((code, "lockfs init" in said), (0, False), "a cluster of one joins, and is not told to create a cluster")
    excludes(first, node)
    t.same((os.path.isdir(node.path("mine")), len(glob.glob(node.data + "/abandoned-*/cluster"))), (False, 1),
           "the old data of a cluster of one are set aside when it joins")
    node.end()
    excludes(first, node.start())


def removed(first, node):
    name = t.status(node)["node"]
    t.same((first.member("remove", name)[0], node.wait()), (0, t.EXIT_REMOVED), "a member is removed")
    result = t.start_refused(node, "--prepare", "init")
    t.same((result.returncode, "--remove-guard" in result.stderr), (t.EXIT_REFUSED, True),
           "a removed member creates no cluster, and says how it could")
    t.start_refused(node, "--prepare", "leave")  # as `lockfs join` does where the service has ended
    refuses(node.start("--wait-for-cluster"), "before it joins again")
    t.same(node.lockfs("join", first.new_join_token("add", "--learner"))[0], 0, "a removed member joins again")
    excludes(first, node)
    node.stop()


def by_hand(first):
    node = t.Node("--listen", free_address())
    t.start_refused(node, "--join", first.new_join_token("add", "--valid", "1ms"))
    t.ok(t.run(["flock", node.path("x"), "true"]).returncode != 0, "a failed lockfsd --join leaves the guard")

    node = Service().start()
    node.stop()
    node.options.remove("--wait-for-cluster")
    t.same(token(node.start()), 1, "lockfsd by hand creates a cluster where the service has only waited")
    node.stop()
    shutil.rmtree(node.data)
    for options in (["--wait-for-cluster"], ["--prepare", "init"]):
        result = t.start_refused(node, *options)
        t.same((result.returncode, "disk may be lost" in result.stderr), (t.EXIT_REFUSED, True),
               "%s creates no cluster where data were lost" % options[0])


def test():
    first = Service()
    without_cluster(first)
    tells_systemd()
    init(first)
    failed_joins(first, Service())
    node = Service()
    own_cluster(first, node)
    removed(first, node)
    by_hand(first)


t.main(test)
