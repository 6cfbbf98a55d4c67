#!/usr/bin/python3 -B
"""A node that is configured through files joins automatically: at its first boot, when the cluster or the join token
appears late, and again after it was removed. Also tests listing and revoking join tokens."""

import glob
import json
import os
import re
import signal
import socket
import subprocess
import tempfile

from cluster_test import t

LOCKFS = t.BUILD + "/lockfs"


def write(path, text):
    with open(path + ".new", "w") as file:
        file.write(text)
    os.rename(path + ".new", path)


class Machine(t.Node):
    """A daemon as lockfsd.service starts it, with a configuration of its own."""

    def __init__(self, *lines, **named):
        super().__init__(**named)
        self.is_new = False  # otherwise OLD would fill its data directory
        self.etc = tempfile.mkdtemp(dir=t.base())
        os.mkdir(self.etc + "/conf.d")
        os.rmdir(self.mount)
        write(self.etc + "/lockfsd.conf", "\n".join(["data " + self.data, "mount " + self.mount, *lines]))

    def argv(self, *options):
        return [t.LOCKFSD, "--config", self.etc + "/lockfsd.conf", "--wait-for-cluster", "--foreground",
                *self.alone, *options]

    def configure(self, line):
        write(self.etc + "/conf.d/join.conf", line + "\n")

    def join(self, *words, **environment):
        return subprocess.Popen([LOCKFS, "join", "--mount", self.mount, *words], stdout=subprocess.DEVNULL,
                                stderr=subprocess.DEVNULL, env=dict(os.environ, **environment))


def name_of(node):
    status = t.outcome(t.status, node)
    return status.get("node") if isinstance(status, dict) else None


def grants(node):
    return t.comes_true(lambda: node.is_up() and t.run([LOCKFS, "run", "-n", node.path("x"), "true"]).returncode == 0,
                        60)


def names(first):
    return [line.split()[0] for line in first.cat(".lockfs", "members").splitlines()]


def shows(pid, join_token):
    """Whether ps could show the secret."""
    return any(join_token[-20:] in t.cat("/proc/%d/%s" % (pid, name)) for name in ("cmdline", "environ"))


def cluster_comes_late(first, join_token):
    first.stop()
    node = Machine("name late")
    node.configure("join " + join_token)
    node.start()
    t.ok(node.wait_for_log("cannot be reached"), "a machine whose cluster is away says so")
    t.fails("ENONET", "open on a machine whose cluster is away", t.plain, node.path("x"))
    code, said = t.code_and_output([LOCKFS, "init", "--mount", node.mount])
    t.same((code, "configured to join" in said), (t.EXIT_REFUSED, True), "lockfs init is refused on a machine that is to join")
    by_hand = node.join(LOCKFS_JOIN_TOKEN=join_token)
    t.ok(t.comes_true(lambda: "LOCKFS_JOIN_TOKEN=xxx" in t.cat("/proc/%d/environ" % by_hand.pid)),
         "lockfs join wipes the join token from its environment")
    first.start()
    t.same(by_hand.wait(), 0, "lockfs join succeeds beside the daemon's own attempts")
    t.ok(grants(node) and t.comes_true(lambda: names(first)[1:] == ["late"]),
         "the machine has joined once, with the name and the mount point of its configuration")
    return node


def join_token_comes_late(first, join_token):
    """Configures a join token while the daemons are already waiting. All nodes have the same host name."""
    by_line, by_file = Machine(), Machine()
    by_file.configure("join-file %s/join-token" % by_file.etc)
    for node in (by_line, by_file):
        t.ok(node.start().wait_for_log("belongs to no cluster"), "a machine without a join token waits")
    by_line.configure("join " + join_token)
    write(by_file.etc + "/join-token", join_token + "\n")
    t.ok(grants(by_line), "a waiting machine joins when conf.d gets a join token")
    t.ok(grants(by_file), "a waiting machine joins when its --join-file appears")
    t.same(by_file.join("--file", by_file.etc + "/join-token").wait(), 0, "lockfs join --file succeeds on a member")
    os.unlink(by_file.etc + "/join-token")
    t.ok(grants(by_file.restart()), "a member starts without its --join-file")
    by_file.stop()
    return by_line


def removed(first, node):
    name = name_of(node)
    t.same((first.member("remove", name)[0], node.wait()), (0, t.EXIT_REMOVED),
           "a running member that is removed stays away, although it has a join token")
    t.ok(grants(node.start()), "a removed member rejoins at its next start")
    for node.alone in ([], t.unsupervised("such a daemon has to start over by itself")):
        t.wait_until(lambda: not name_of(node).isdigit() and name_of(node) in names(first))
        name = name_of(node)
        node.stop()
        t.same(first.member("remove", "--force", name)[0], 0, "a stopped member is removed")
        node.spawn()
        t.ok(grants(node), "a member that was removed while stopped rejoins at its next start: " + str(node.alone))
    t.same(glob.glob(node.data + "/abandoned-*"), [], "old data of the same cluster are not kept")


def cloned(node):
    """A clone of the whole disk differs in its machine-id only."""
    node.stop()
    original = t.cat(node.data + "/original")
    if "machine " not in original:
        t.note("this machine has no lasting machine-id")
        return
    write(node.data + "/original", re.sub("machine .*", "machine " + "0" * 32, original))
    t.ok(node.start().wait_for_log("comes from another machine") and grants(node) and t.comes_true(lambda: name_of(node) == "late"),
         "an image that has the data of a stopped member takes its place")
    node.stop()


def cut_off(first):
    """The join token comes from the environment, and outlasts a reload."""
    join_token = first.new_join_token("add", "--ephemeral", "--uses", "2")
    node = Machine("name brief", environment={"LOCKFS_JOIN_TOKEN": join_token}).start()
    t.ok(grants(node) and t.comes_true(lambda: "brief" in names(first)), "LOCKFS_JOIN_TOKEN lets a machine join")
    t.same(t.run([t.LOCKFSD, "--reload", str(node.process.pid)]).returncode, 0,
           "a machine that has joined by LOCKFS_JOIN_TOKEN can be reloaded")
    pids = [node.process.pid, node.worker_pid()]
    t.ok(not any(shows(pid, join_token) for pid in pids), "ps does not show the join token")
    for pid in pids:
        t.suspend(pid)
    first.restart()  # closes the connection, so the paused node misses what follows
    first.member("remove", "--force", "brief")
    for pid in reversed(pids):
        os.kill(pid, signal.SIGCONT)
    t.ok(node.wait_for_log("starting over, to join again") and grants(node),
         "an ephemeral machine that was removed in its absence joins again by itself")
    node.stop()


def systemd_waits(join_token):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(t.base() + "/notify")
        manager.settimeout(60 * t.SLOW)
        node = Machine("join " + join_token, environment={"NOTIFY_SOCKET": manager.getsockname()})
        node.spawn()
        while not (said := manager.recv(4096).decode()).startswith("READY=1"):
            pass
        t.ok(said == "READY=1" or "Not admitted" in said, "systemd is told when the start is over")
        manager.close()
        t.ok(grants(node), "a machine with a join token joins at its first boot")
        node.stop()


def listed(first):
    return [line.split() for line in first.member("join-tokens")[1].splitlines()[1:]]


def wrong_terms(first):
    for option, value, reason in (("--valid", "400d", "365d"), ("--valid", "0", "365d"),
                                  ("--uses", "99999999999", "number of nodes"), ("--only", "/ci/../x", "'..'"),
                                  ("--only", "/", "restrict nothing"), ("--only", first.mount, "restrict nothing"),
                                  ("--only", first.mount + "//", "restrict nothing")):
        code, said = first.member("add", option, value)
        t.same((code, reason in said), (64, True), "add %s %s is refused, with the reason" % (option, value))


def revoked(first, lasting):
    first.new_join_token("add", "--valid", "1ms")
    said = t.run(first.member_argv("add", "--uses", "3", "--valid", "3d", "--only", "/ci")).stdout.split()
    join_token, number = said[said.index("join") + 1], said[-1]
    t.wait_until(lambda: len(listed(first)) == 2)
    t.same([row[1:] for row in listed(first)],
           [["learner", "unlimited", "unlimited", "-", "-"], ["learner", "3", "2d23h", "-", "/ci"]],
           "open join tokens are listed, and those that are used up or expired are not")
    t.same(listed(first)[1][0], number, "a join token is listed under the ID that lockfs member add has printed")
    code, said = first.member("join-tokens", "--json")
    rows = json.loads(said) if code == 0 else []
    t.same([(row["role"], row["uses"], row["valid_s"] and row["valid_s"] > 86400, row["only"]) for row in rows],
           [("learner", None, None, None), ("learner", 3, True, "/ci")],
           "--json lists the join tokens, with null for no limit")
    t.ok(number in [row["id"] for row in rows],
         "the ID of a join token is a string in JSON, since a double cannot hold it")
    user = t.Agent(uid=65534)
    t.same([user.shell("%s member --mount %s %s" % (t.for_all_users(LOCKFS), first.mount, words)).returncode
            for words in ("join-tokens", "revoke --all")], [77, 77], "an ordinary user neither lists nor revokes")
    t.same([first.member("revoke", *words)[0] for words in ([], ["--all", number], ["0"], ["all"], ["2"])],
           [64, 64, 64, 64, 66], "wrong arguments of revoke are refused")
    t.same((first.member("revoke", "2", number)[0], len(listed(first))), (66, 1),
           "an unknown ID does not keep another one from being revoked")
    first.restart()
    t.ok("revoked" in t.start_refused(t.Node(), "--join", join_token).stderr, "a revoked join token admits nobody")
    first.new_join_token()
    t.same((first.member("revoke", lasting)[0], [row[1] for row in listed(first)]), (0, ["voter"]),
           "revoke accepts a whole join token in place of its ID")
    t.same((first.member("revoke", "--all")[0], listed(first)), (0, []), "revoke --all leaves no join token")


def test():
    first = t.Node("--listen", t.own_address() + ":7101").start()
    join_token = first.new_join_token("add", "--learner", "--uses", "unlimited", "--valid", "unlimited")
    cloned(cluster_comes_late(first, join_token))
    node = join_token_comes_late(first, join_token)
    removed(first, node)
    node.stop()
    cut_off(first)
    systemd_waits(join_token)
    wrong_terms(first)
    revoked(first, join_token)


t.main(test)
