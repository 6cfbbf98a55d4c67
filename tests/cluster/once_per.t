#!/usr/bin/python3 -B
"""Tests `lockfs run --once-per` for jobs that start on several nodes, as they would from cron."""

import os
import re
import time

import cluster_test as c
import fenced_test as f
import lockfs_test as t

import documents

TTL_S = 5

LOCKFS = os.path.join(t.BUILD, "lockfs")
ROUND_TRIP_MS = 400
# The kernel creates the files of a directory one at a time, and each takes at least a round trip. With this many jobs,
# the last waits for longer than the tool's 15-second timeout for an unresponsive node.
JOBS = 45


def set_clock(ahead_s):
    """Sets the wall clock of the jobs."""
    with open(t.base() + "/clock.new", "w") as file:
        file.write(str(ahead_s))
    os.rename(t.base() + "/clock.new", t.base() + "/clock")


def start(node, line):
    """Starts a shell command. Returns a function that waits for it, and returns its status and what cron would mail."""
    log = "%s.%d" % (node.log_path, time.monotonic_ns())
    line = "PATH=%s:/usr/bin; %s" % (t.BUILD, line.replace("/locks/", node.mount + "/"))
    process = c.Process(node.init, ["/bin/sh", "-c", "cd %s; %s" % (t.base(), line)], log,
                        dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=t.base() + "/clock", TZ=t.zone_at_noon()))
    return lambda: (process.wait(120 * t.SLOW), t.cat(log))


@t.without_fencing("the job has to end in the last second of its lease, when it would be paused")
def success_in_doubt(cluster, node):
    """The job exits in the last second of its lease, before it would get SIGTERM. The node is cut off, so the unlock
    succeeds without its commit."""
    job = start(node, "%s/lockfs run --once-per day --attempts 1 /locks/doubt -c "
                      "'mkdir begun; until [ -e end ]; do sleep 0.02; done'" % t.BUILD)
    t.wait_until(lambda: os.path.exists(t.base() + "/begun"))
    fd = node.shared_agent().flock_file(node.path("same-lease"), t.EXCLUSIVE)
    cluster.isolate(node)
    time.sleep(max(0, node.shared_agent().lease_of(fd) / 1000 - 0.9))
    c.touch(t.base() + "/end")
    code, said = job()
    t.ok(code == 70 or "may run the command again" in said,
         "lockfs run reports a success that the cluster may not have recorded: " + said)
    node.shared_agent().close(fd)
    cluster.heal()


def dying_machine():
    """Runs README's cron line on three machines, and kills the first during the job. Also tests `lockfs run --ttl`."""
    line = documents.only_block("README.md", "crontab").strip().split(None, 5)[5]
    with open(t.base() + "/nightly.sh", "w") as file:
        file.write("#!/bin/sh\necho >>ran; mkdir first 2>/dev/null && sleep 1000; true\n")
    os.chmod(t.base() + "/nightly.sh", 0o755)
    set_clock(0)
    cluster = c.Cluster("--ttl", "3600").start()
    leader = cluster.leader()
    doomed, other = cluster.followers()
    start(doomed, "%s/lockfs run --ttl %d /locks/short.lock sleep 1000" % (t.BUILD, TTL_S))
    start(doomed, "%s/lockfs run /locks/long.lock sleep 1000" % t.BUILD)
    t.ok(t.comes_true(lambda: len(leader.rows("holders")) == 2), "a machine holds two locks, one with --ttl")
    leader.put("ttl %d" % TTL_S, ".lockfs", "settings")

    start(doomed, line)
    t.ok(t.comes_true(lambda: os.path.exists(t.base() + "/first")), "the first machine begins the job of README's line")
    others = [start(node, line) for node in (leader, other)]
    t.ok(t.comes_true(lambda: len(leader.rows("waiters")) == 2), "the two other machines wait for the job")
    doomed.die()
    t.wait_until(lambda: "nightly" not in leader.cat(".lockfs", "locks"), 60)
    t.same(t.cat(t.base() + "/ran"), "\n", "the others pause before the next attempt")
    set_clock(70)
    t.same(sorted(wait() for wait in others), [(0, ""), (75, "")],
           "one machine takes over from the dead one, and cron has nothing to mail")
    t.same(start(other, line)(), (75, ""), "a machine that comes later has nothing to do")
    t.same(t.cat(t.base() + "/ran"), "\n\n", "the job was started twice")
    t.same(re.findall(r'"end":"(\w+)', leader.cat(".lockfs", "jobs")), ["node_lost", "exit"],
           "`jobs` records a lost machine and then an exit")
    t.same(leader.shared_agent().shell("flock -w 30 %s true" % leader.path("short.lock")).returncode, 0,
           "the claim with --ttl has expired")
    t.same(t.outcome(leader.shared_agent().flock_file, leader.path("long.lock"), t.EXCLUSIVE | t.NONBLOCK), "EAGAIN",
           "a claim without --ttl keeps the TTL that the cluster had at its grant")
    success_in_doubt(cluster, other)


def expired_claims():
    """A dead node's claim stays until somebody asks for the lock (rule C3), so every way of waiting has to ask."""
    job = "lockfs run --once-per 100s --time-zone UTC "
    # The holder, the waiter, and the waiter's status.
    cases = {"a job whose period has ended": (job + "$L $WORK", job + "$L $WORK", 0),
             "a late job with --also": (job + "--also $L.2 $L $WORK", job + "--also $L.2 $L $WORK", 0),
             "a late job with --timeout": (job + "$L $WORK", job + "--timeout 1h $L $WORK", 0),
             "a late job without another attempt": (job + "--attempts 1 $L $WORK", job + "--attempts 1 $L $WORK", 76),
             "a job that is run by hand": (job + "$L $WORK", job + "--by-hand $L $WORK", 0),
             "a standby": ("flock $L $WORK", "lockfs run --standby $L true", 0),
             "lockfs lock --holder": ("flock $L $WORK", "lockfs lock --holder me --reason test $L", 0),
             "lockfs wait": ("flock $L $WORK", "lockfs wait $L", 0),
             "lockfs wait for a lockfile": ("set -C; echo $$ >$L; $WORK", "lockfs wait $L", 0),
             "--retry-every for a lockfile": ("set -C; echo $$ >$L; $WORK", "lockfs run --retry-every 1s $L true", 0)}
    t.put(t.base() + "/work", "mkdir began$N 2>/dev/null && sleep 1000; true\n", t.PLAIN)
    cluster = f.cluster("--ttl", str(TTL_S), learners=1)
    leader, learner = cluster.leader(), list(cluster)[-1]
    doomed = next(node for node in cluster.followers() if node is not learner)
    to_begin_s = -(int(time.time()) % 100)
    set_clock(to_begin_s)
    waiters = []
    for number, (holder, waiter, _) in enumerate(cases.values()):
        variables = "export N=%d; L=/locks/$N.lock WORK='sh work'; " % number
        start(doomed, variables + holder)
        t.wait_until(lambda: os.path.exists("%s/began%d" % (t.base(), number)))
        waiters.append(start(learner, variables + "timeout %d " % (60 * t.SLOW) + waiter))
    t.wait_until(lambda: len(leader.rows("waiters")) == 7)
    set_clock(to_begin_s + 100)
    t.wait_until(lambda: len(leader.rows("waiters")) == 3)  # the four late jobs poll from now on
    doomed.die()
    for (name, (_, _, wanted)), wait in zip(cases.items(), waiters):
        code, said = wait()
        if not t.same(code, wanted, name + " stops waiting when the dead holder's lock has expired"):
            t.note(said)


def start_run(node, *words):
    """Starts `lockfs run`, and returns a function that waits for its status and its output."""
    log = "%s.%d" % (node.log_path, time.monotonic_ns())
    process = c.Process(node.init, [LOCKFS, "run", *words, "--", "true"], log, {})
    return lambda: (process.wait(240), t.cat(log))


def other_processes(node):
    trace = node.log_path + ".strace"
    node.init.run("strace", "-o", trace, "-e", "trace=openat",
                  LOCKFS, "run", node.path("x"), "true")
    t.ok("openat(" in t.cat(trace) and '"/proc"' not in t.cat(trace),
         "a job that leaves no process behind does not look at all processes of the machine")


def first_entries(node):
    def count():
        before = int(node.state()["applied_index"])
        start_run(node, "--once-per", "month", node.path("first%d" % before))()
        return int(node.state()["applied_index"]) - before

    # Retry, because the cluster may add unrelated log entries meanwhile.
    t.ok(t.comes_true(lambda: count() == 6, 20),
         "a first job logs its file, the grant, the run's beginning, the file's name, the run's end and the release")


def crowd(node):
    began = time.monotonic()
    jobs = [start_run(node, "--try", "--once-per", "month", node.path("job%d" % number))
            for number in range(JOBS)]
    late = start_run(node, "--timeout", "15", "--once-per", "month", node.path("late"))
    t.same({job() for job in jobs}, {(0, "")}, "all jobs run, although their locks are new")
    t.ok(time.monotonic() - began > 15, "the last job has been queued for more than 15 seconds")
    t.ok("no answer" not in late()[1], "a job whose --timeout expires in the queue does not blame the daemon")


def simultaneous_jobs():
    """Jobs that cron starts at once on a distant machine all run, however long they are queued."""
    cluster = c.Cluster("--election-ms", "5000", "--ttl", "120", slow=True,
                        always=("--op-timeout", "60")).start()
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    other_processes(leader)
    first_entries(leader)
    cluster.set_round_trip(ROUND_TRIP_MS)
    crowd(follower)


def test():
    t.separately(dying_machine, expired_claims, simultaneous_jobs)


t.main(test)
