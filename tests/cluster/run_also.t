#!/usr/bin/python3 -B
"""Tests `lockfs run --also` on three nodes. It acquires all locks or none, however their paths are ordered or
spelled, and handles their loss."""

import os
import signal

import cluster_test as c
import fenced_test as f
import lockfs_test as t

TTL_S = 5
ALSO_MAX = 16
ROUNDS = 8
# This command writes its PID to $NOTE, and runs until it is killed.
WORK = "-c 'echo $$ >$NOTE; exec sleep 1000'"


def environment(node):
    return {"L": t.BUILD + "/lockfs", "M": node.mount, "D": t.base(), "SHELL": "/bin/sh"}


def sh(node, script):
    words = ["%s=%s" % pair for pair in environment(node).items()]
    return node.shared_agent().result_of(["env", *words, "sh", "-c", "cd $M || exit; " + script])


class Run:
    count = 0

    def __init__(self, node, script):
        Run.count += 1
        self.node, self.note = node, "%s/note%d" % (t.base(), Run.count)
        c.touch(self.note)
        self.process = c.Process(node.init, ["sh", "-c", "cd $M || exit; " + script], self.note + ".log",
                                 dict(environment(node), NOTE=self.note))

    def works(self):
        t.wait_until(lambda: t.cat(self.note).endswith("\n"))
        keeper = t.run(["pgrep", "-P", str(self.process.pid), "lockfs-keeper"]).stdout
        self.command = t.outer_pid(int(keeper), int(t.cat(self.note)))
        return self

    def state(self):
        try:
            return t.cat("/proc/%d/stat" % self.command).rsplit(")")[-1].split()[0].replace("Z", "")
        except OSError:
            return ""

    def end(self):
        self.process.terminate()
        return self.process.wait()


def files(node, name):
    return sorted(row.file for row in node.rows(name))


def tokens(one, two):
    lines = sh(one, "mkdir dir; LOCKFS_TOKEN_3=1 $L run --also dir --also a b -c "
               "'echo $LOCKFS_TOKEN $LOCKFS_LOCK $LOCKFS_TOKEN_1 $LOCKFS_LOCK_1 $LOCKFS_TOKEN_2 $LOCKFS_LOCK_2"
               " $LOCKFS_TOKEN_3; cat holders dir/holders'").stdout.splitlines()
    held = {row.file: row.token for row in map(t.Row, lines[1:])}
    t.same(lines[0].split(), [held.pop("b"), one.path("b"), lines[-1].split()[0], one.path("dir"), held.pop("a"), one.path("a")],
           "the command finds the token and path of each lock, and none of an outer run")
    t.same(files(two, "holders"), [], "all locks are free when the run has ended")
    said = sh(one, "$L run -s --reason why --also b a -- cat holders").stdout.splitlines()
    t.same([(row.mode, row.marks) for row in map(t.Row, said)], [("shared", ["reason=why"])] * 2,
           "--shared and --reason apply to all locks")
    t.same(sh(one, "$L run --slots 3 --also a pool -- cat pool/.limit; test -f a").stdout, "3\n",
           "--slots applies only to the first lock")
    many = " ".join("--also many%d" % i for i in range(ALSO_MAX))
    t.same(sh(one, "$L run %s a -- grep -c . holders" % many).stdout, "%d\n" % (ALSO_MAX + 1), "a run holds 17 locks")
    for what, words, code in (("an 18th lock", many + " --also b a", 64), ("a lock outside a lockfs", "--also $D/x a", 69),
                              ("two slots of one pool", "--also pool/x pool/y", 64)):
        result = sh(one, "$L run %s -- echo ran" % words)
        t.same((result.returncode, result.stdout, bool(result.stderr)), (code, "", True), what + " is refused with a message")


def spellings(one):
    sh(one, "ln -s $M $D/link; mkdir $D/bound files/sub; mount --bind $M/files/sub $D/bound;"
       "touch files/sub/first; ln files/sub/first files/second")
    for what, words in {"twice": "--also new new", "by a symbolic link": "--also $D/link/a ./a",
                        "by a bind mount": "--also $D/bound/new files/sub/new",
                        "by a hard link": "--also files/second $D/bound/first",
                        "by two names in its directory": "--also dir/x --also dir dir/y"}.items():
        result = sh(one, "$L run -w 20 %s -c 'test $LOCKFS_TOKEN = $LOCKFS_TOKEN_1'" % words)
        t.same((result.returncode, result.stderr), (0, ""), "a lock that is named %s is held once" % what)
    sh(one, "umount $D/bound")


def opposite_orders(cluster):
    """The commands detect an overlap with mkdir, which fails while another holder's directory exists."""
    loop = "for i in $(seq %d); do $L run %%s -c 'cd $D; mkdir %%s && sleep 0.01 && rmdir %%s' || exit 1; done" % ROUNDS
    orders = [("--also a b", "a b"), ("--also $M/b ./a", "a b"), ("--also dir --also b a", "a b d"),
              ("--also a --also b dir/x", "a b d"), ("--also files/second b", "b h"),
              ("--also b files/sub/first", "b h"), ("a", "a"), ("b", "b"), ("--also dir files/second", "d h")]
    before = sum(node.log().count("deadlock") for node in cluster)
    runs = [Run(cluster.nodes[i % 3], loop % (words, marks, marks)) for i, (words, marks) in enumerate(orders)]
    t.same([run.process.wait(120) for run in runs], [0] * len(runs),
           "runs on three nodes name their locks in opposite orders: all end, and no two holds overlap")
    t.same(sum(node.log().count("deadlock") for node in cluster), before, "these runs never close a cycle")


def frozen(one, two):
    sh(two, "$L lock --reason why b")
    job = "--once-per week --attempts 1 --also b a"
    for option in ("--try", "--timeout 0.3"):
        result = sh(one, "$L run --verbose %s %s -- true" % (option, job))
        t.same((result.returncode, result.stderr.split()[1], files(one, "holders")), (80, "b:", ["b"]),
               option + " names the lock that is in the way, and leaves nothing held")
    run = Run(one, "exec $L run %s -- true" % job)
    t.wait_until(lambda: files(two, "waiters") == ["b"])
    t.same((run.end(), files(one, "holders")), (-signal.SIGTERM, ["b"]), "SIGTERM in the wait leaves nothing held")
    run = Run(one, "exec $L run %s %s" % (job, WORK))
    t.wait_until(lambda: files(two, "waiters") == ["b"])
    other = Run(two, "exec $L run a " + WORK).works()
    t.same(files(two, "waiters"), ["b"], "a run that waits for a frozen lock lets others have the rest")
    sh(two, "$L unlock b")
    t.ok(t.comes_true(lambda: (files(two, "holders"), files(two, "waiters")) == (["a"], ["a"])),
         "the run holds nothing while it waits for the other lock again")
    other.end()
    t.ok(run.works(), "the run gets all locks in the end, and has its only attempt left")
    run.end()


def contention(one, two):
    """Both locks always have waiters, and the wait for b is longer than the run's first attempt allows."""
    loop = "until test -e $D/enough; do $L run %s -- sleep %s; done"
    rivals = [Run(two, loop % pair) for pair in (("a", 0.1), ("b", 0.8)) * 3]
    t.wait_until(lambda: files(one, "waiters") == ["a", "a", "b", "b"])
    t.same(sh(one, "$L run -w 50 --also b a -- touch $D/enough").returncode, 0, "a run does not starve at busy locks")
    c.touch(t.base() + "/enough")
    for rival in rivals:
        rival.process.wait()


def ends(one, two):
    """Whatever ends the run, the next holder of a lock finds the command gone."""
    def keeper(run):
        return int(t.run(["pgrep", "-P", str(run.process.pid), "lockfs-keeper"]).stdout)

    def kill_keeper(run):
        t.suspend(run.process.pid)
        pid = keeper(run)
        os.kill(pid, signal.SIGKILL)
        t.wait_until(lambda: t.cat("/proc/%d/stat" % pid).split()[2] == "Z")
        t.same(sh(two, "$L wait -w 0.3 b; echo $?; $L wait -w 0 a; echo $?").stdout.split(), ["75", "75"],
               "the locks outlast a killed keeper while the command lives")
        run.process.send_signal(signal.SIGCONT)

    for what, act, code in (("a break of the second lock", lambda _: sh(two, "$L break b"), 70),
                            ("a killed run", lambda run: run.process.kill(), -signal.SIGKILL),
                            ("a killed keeper", kill_keeper, 70)):
        run = Run(one, "exec $L run --record --also b a -c 'trap \"\" TERM; echo $$ >$NOTE; exec sleep 1000'").works()
        followers = [follow(two, name) for name in "ab"]
        t.wait_until(lambda: files(two, "waiters") == ["a", "b"])
        act(run)
        t.same((first_grant(followers, run), run.process.wait()), ("", code), what + ": the command ends before a lock is free")
        for agent in followers:
            agent.kill()


def broken_job(one, two):
    job = "$L run --once-per week --pause 0 --also b broken -c 'test -s $NOTE && exit; echo $$ >$NOTE; exec sleep 1000'"
    run = Run(one, "exec " + job).works()
    sh(two, "$L break b")
    t.same(run.process.wait(), 70, "a job is not repeated after a break of its second lock")


def follow(node, name):
    agent = node.agent()
    agent.begin("flock_file", node.path(name), t.EXCLUSIVE)
    return agent


def first_grant(agents, run):
    """The state of the command when the first of the agents gets its lock."""
    t.wait_until(lambda: any(agent.ready(0.002) for agent in agents))
    state = run.state()
    for agent in agents:
        agent.finish()
    return state


def cut(cluster, one, two):
    sh(two, "mkdir long1 long2 long3 unfenced; for l in long?; do $L set $l ttl=300; done; $L set unfenced fence=off")
    first, second, unfenced = runs = [Run(one, "exec $L run %s %s" % (words, WORK)).works() for words in (
        "--also long1 a", "--record --also b long2", "--also unfenced --also long3 c")]
    followers = [follow(two, name) for name in "ab"]
    cluster.isolate(one)
    t.ok(t.comes_true(lambda: not unfenced.state()), "a cut ends a command of which one lock has no fencing")
    t.same([first_grant([agent], run) in ("t", "") for agent, run in zip(followers, runs)], [True, True],
           "a cut pauses a command before others get its lock with the shorter TTL, first or not")
    cluster.heal()
    t.same([run.process.wait() for run in runs], [70] * 3, "each run that has lost one lock exits with 70")
    t.same(sh(two, "for l in long?; do $L wait -w 30 $l; echo $?; done").stdout.split(), ["0"] * 3,
           "the locks that were not lost are released")
    t.ok("lost" in sh(two, "$L jobs long2").stdout, "the run of a job that has lost another lock is recorded as lost")
    for agent in followers:
        agent.kill()


def outage(cluster, node):
    run = Run(node, "exec $L run --also b --also long1 a " + WORK).works()
    for each in cluster:
        cluster.isolate(each)
    t.ok(t.comes_true(lambda: run.state() == "t"), "an outage pauses the command of several locks")
    cluster.heal()
    t.same((t.comes_true(lambda: run.state() == "S"), run.end()), (True, -signal.SIGTERM),
           "the command goes on after the outage")


def test():
    t.AGENT_CALLS["result_of"] = t.run
    cluster = f.cluster("--ttl", str(TTL_S))
    one, two = cluster.followers()
    tokens(one, two)
    spellings(one)
    opposite_orders(cluster)
    frozen(one, two)
    contention(one, two)
    ends(one, two)
    broken_job(one, two)
    cut(cluster, one, two)
    cluster.wait_ready()
    outage(cluster, one)


t.main(test)
