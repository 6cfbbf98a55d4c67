#!/usr/bin/python3
"""A malicious learner can affect only its own claims (rule C24). First, root on the learner tries forbidden
operations. Then the learner runs a modified daemon, which sends forged messages with its real key. ENTRIES=n
continues until that has added n log entries, and FORGED_PER_MS=n sets the rate of messages.
"""
import os

import cluster_test as c
import lockfs_test as t

HOSTILE = t.LOCKFSD + "-hostile"
ENTRIES = int(os.environ.get("ENTRIES") or 3000)
# A busy machine must cause neither an election nor a loss.
SETTINGS = ("--ttl", "60", "--election-ms", "3000", "--heartbeat-ms", "100")
GROWTH_KIB = 256 << 10


def sh(node, line):
    return node.shared_agent().shell("PATH=%s:$PATH; cd %s && %s" % (os.path.dirname(t.LOCKFSD), node.mount, line))


def refused(node, line, code, what):
    result = sh(node, line)
    t.same((result.returncode, "a learner may not" in result.stderr), (code, True),
           "%s is refused on a learner, with the reason: %s" % (what, result.stderr.strip()))


def honest(voter, learner):
    t.same(sh(learner, "lockfs run --slots 2 ci/job -- true").returncode, 0, "a learner locks below its path")
    t.same(sh(learner, "lockfs set ci/held limit=1").returncode, 0, "a setting that changes nothing succeeds")
    refused(learner, "lockfs run other/x -- true", 77, "a lock outside its path")
    refused(learner, "lockfs break ci/held", 77, "lockfs break of a voter's claim")
    refused(learner, "lockfs set ci/held limit=2", 77, "a new limit of a voter's lock")
    refused(learner, "lockfs set ci/daily limit=2", 77, "a new limit of a voter's idle lock")
    result = sh(learner, "lockfs set --cluster && lockfs set --cluster fence=off")
    t.same((result.returncode, "ttl=60\n" in result.stdout, "root on a voter" in result.stderr), (77, True, True),
           "a learner sees the settings of the cluster, and is told who may change them")
    t.same(sh(learner, "lockfs run --once-per day ci/daily -- true").returncode, 0, "a learner runs a daily job")
    result = sh(learner, "lockfs create --limit 3 --ttl 40s --delay 1s --mode 755 ci/own && lockfs set ci/own limit=2"
                " && rmdir ci/own")
    t.same((result.returncode, result.stderr), (0, ""), "a learner makes, changes and removes a lock")
    t.fails("EPERM", "a learner cannot change the cluster's TTL", learner.put, "ttl 90", ".lockfs", "settings")
    for order in ("add", "replace 1", "remove 1", "lead 1", "rekey", "join-tokens", "revoke all"):
        t.fails("EPERM", "a learner cannot give the order '%s'" % order, learner.put, order, ".lockfs", "members")
    t.ok(learner.wait_for_log("gets EPERM: a learner may not"), "the learner's log says why")
    t.same(learner.cat("files", "data"), "precious\n", "a learner reads outside its path")
    t.ok("  only /ci\n" in voter.member()[1] and '"/ci"' in voter.member("--json")[1], "lockfs member shows the path")
    t.same(voter.member("add", "--only", "/" + "x" * 127)[0], 64, "--only takes no path of 128 bytes")
    t.same(voter.member("add", "--only", "ci")[0], 64, "--only takes no relative path")
    t.ok(voter.member("add", "--only", "/ci/../other")[0] != 0, "--only takes no path with '..'")


def guarded(voter):
    return (voter.cat("ci", "held", "holders").split()[0], voter.cat("ci", "held", ".limit"),
            voter.cat("ci", "files", "job.pid"), voter.cat("files", "data"), voter.ls("other"),
            voter.cat(".lockfs", "settings"), voter.voters(), voter.state()["term"])


def resident_kib(node):
    return int(t.cat("/proc/%d/status" % node.worker_pid()).split("VmRSS:")[1].split()[0])


def hostile(voters, learner, holder, fds):
    def applied():
        return int(voters[0].state()["applied_index"])

    learner.process.terminate()
    learner.wait()
    before, tokens = guarded(voters[1]), [c.token_or_errno(holder, fd) for fd in fds]
    memory, first = [resident_kib(node) for node in voters], applied()
    learner.program = HOSTILE
    learner.environment = {"SEED": str(c.seed()), "FORGED_PER_MS": os.environ.get("FORGED_PER_MS", "2")}
    learner.spawn()
    t.ok(t.comes_true(lambda: applied() >= first + ENTRIES, 120 + ENTRIES / 1000),
         "the modified daemon gets %d commands into the log" % ENTRIES)
    t.same(sh(voters[2], "lockfs run fresh -- true").returncode, 0,
           "a voter takes a lock while the modified daemon runs")
    learner.kill()
    learner.process = None
    t.same([node.is_alive() for node in voters], [True] * len(voters), "no voter has stopped")
    t.same([c.token_or_errno(holder, fd) for fd in fds], tokens, "no claim of a voter has ended")
    t.same(guarded(voters[1]), before, "lockfile, settings, members, term and all outside its path are as before")
    growth = max(resident_kib(node) - kib for node, kib in zip(voters, memory))
    t.ok(growth < GROWTH_KIB, "the memory of a voter has grown by %d KiB at most" % growth)
    line = "ls -lR . && lockfs backup --mount %s -" % voters[1].mount
    t.comes_true(lambda: sh(voters[1], line).returncode == 0, 10)
    result = sh(voters[1], line)
    t.same((result.returncode, result.stderr), (0, ""), "a voter lists all names, and makes a backup")


def test():
    cluster = c.Cluster(*SETTINGS, count=4)
    *voters, learner = cluster
    cluster.start(*voters)
    sh(voters[1], "mkdir -p ci/held ci/files ci/daily other && echo never >ci/files/.release"
       " && echo precious >files/data")
    pid_writer = voters[1].agent()
    pid_writer.put(voters[1].path("ci", "files", "job.pid"), "%d\n" % pid_writer.pid, t.CLAIM)
    holder = voters[1].agent()
    fds = [holder.flock_file(voters[1].path("ci", name, "x"), t.EXCLUSIVE) for name in ("held", "files")]
    learner.start("--join", cluster.join_token("--learner", "--only", cluster.leader().path("ci") + "/"))
    honest(voters[0], learner)
    hostile(voters, learner, holder, fds)


t.main(test)
