#!/usr/bin/python3 -B
"""Runs the recipes in examples/ for cron jobs, leaders, pools and fenced writes, with real PostgreSQL and Redis
servers.
"""

import glob
import os
import signal
import subprocess
import time

import lockfs_test as t

EXAMPLES = t.REPOSITORY + "/examples"
LOCKFS = t.BUILD + "/lockfs"


def lines_of(path):
    try:
        with open(path) as file:
            return file.read().split()
    except FileNotFoundError:
        return []


def once_a_day(node):
    marks = t.base() + "/once"
    jobs = [subprocess.Popen([EXAMPLES + "/cron-job.sh", "once", node.mount, "sh", "-c", "echo x >>" + marks])
            for _ in range(4)]
    t.same((sorted(job.wait() for job in jobs), lines_of(marks)), ([0, 75, 75, 75], ["x"]),
           "cron-job.sh once: of four machines one runs it")
    result = t.run([EXAMPLES + "/cron-job.sh", "once", node.mount, "sh", "-c", "echo x >>" + marks])
    t.same((result.returncode, result.stderr, lines_of(marks)), (75, "", ["x"]),
           "cron-job.sh once: a later machine does not run the job again")


def leader(node):
    """Three candidates. The first one hands over, the second is killed, the third loses the lock."""
    lock, log = node.path("leader.lock"), t.base() + "/leaders"
    ending, may_end = t.base() + "/ending", t.base() + "/may-end"
    script = ('trap "echo x >%s; until [ -e %s ]; do sleep 0.05; done; exit" TERM; '
              'echo "$0:$LOCKFS_TOKEN" >>%s; sleep 1000 & wait' % (ending, may_end, log))
    candidates = {}
    for name in "abc":
        candidates[name] = subprocess.Popen([EXAMPLES + "/leader.sh", lock, "sh", "-c", script, name],
                                            stderr=subprocess.DEVNULL, start_new_session=True)
        if name == "a":
            t.wait_until(lambda: lines_of(log))
        t.wait_until(lambda: len(t.rows(node.path("waiters"))) == "abc".index(name))
    holder, = t.pids(node.path("holders"))
    os.kill(holder, signal.SIGTERM)
    t.ok(t.comes_true(lambda: lines_of(ending)), "leader.sh: SIGTERM to the holder reaches the service")
    t.same((t.pids(node.path("holders")), len(lines_of(log))), ([holder], 1),
           "leader.sh: the holder leads until its service has ended")
    open(may_end, "w").close()
    t.ok(t.comes_true(lambda: len(lines_of(log)) == 2), "leader.sh: the next candidate leads after the handover")
    t.ok(t.comes_true(lambda: len(t.rows(node.path("waiters"))) == 2), "leader.sh: the former leader waits again")
    os.killpg(candidates["b"].pid, signal.SIGKILL)
    t.ok(t.comes_true(lambda: len(lines_of(log)) == 3), "leader.sh: a killed leader gets a successor")
    t.run([LOCKFS, "break", lock])
    t.ok(t.comes_true(lambda: len(lines_of(log)) == 4), "leader.sh: a leader whose lock is broken gets a successor")
    seen = [line.split(":") for line in lines_of(log)]
    t.same([name for name, _ in seen], ["a", "b", "c", "a"],
           "leader.sh: candidates lead in the order in which they have waited")
    numbers = [int(number) for _, number in seen]
    t.same(sorted(set(numbers)), numbers, "leader.sh: each leader has a larger token")
    for candidate in candidates.values():
        try:
            os.killpg(candidate.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        candidate.wait()
    t.same(t.run([EXAMPLES + "/leader.sh", lock, "/nonexistent"]).returncode, 127,
           "leader.sh exits if its command does not exist")


def pool(node):
    """Each job records how many jobs are running at that moment."""
    folder = t.base() + "/pool"
    os.mkdir(folder)
    job = t.base() + "/pool-job"
    with open(job, "w") as file:
        file.write('#!/bin/sh\nmkdir %s/${LOCKFS_SLOT:?} || exit; ls %s | wc -l >>%s.counts; sleep 0.2; rmdir %s/$LOCKFS_SLOT\n' %
                   ((folder,) * 4))
    os.chmod(job, 0o755)
    jobs = [subprocess.Popen([EXAMPLES + "/pool.sh", "3", node.path("pool"), job,
                              *("%d-%d" % (i, j) for j in range(5))]) for i in range(2)]
    t.same([process.wait() for process in jobs], [0, 0], "pool.sh runs all jobs successfully")
    counts = [int(count) for count in lines_of(folder + ".counts")]
    t.same((len(counts), max(counts)), (10, 3), "pool.sh: three at a time, and no more")
    t.same(t.run([EXAMPLES + "/pool.sh", "3", node.path("pool"), "false", "x"]).returncode, 1,
           "pool.sh exits with 1 if a job fails")


class Postgres:
    """A private PostgreSQL server, which runs as the user postgres."""

    def __init__(self):
        self.data = t.base() + "/postgres"
        self.bin = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1]
        os.mkdir(self.data)
        t.run(["chown", "postgres", self.data])
        t.run(self.user(self.bin + "/initdb", "-A", "trust", "-N", "-D", self.data))
        self.server = subprocess.Popen(self.user(self.bin + "/postgres", "-D", self.data, "-k", self.data,
                                                 "-c", "listen_addresses="),
                                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.psql = ["psql", "-qAt", "-v", "ON_ERROR_STOP=1", "-h", self.data, "-U", "postgres"]
        t.ok(t.comes_true(lambda: self.ask("SELECT 1").stdout == "1\n"), "PostgreSQL runs")

    @staticmethod
    def user(*command):
        return ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", *command]

    def ask(self, *statements):
        return t.run([*self.psql, *(word for statement in statements for word in ("-c", statement))])

    def stop(self):
        self.server.send_signal(signal.SIGQUIT)
        self.server.wait()


def fenced_postgres(node):
    """A former holder writes with its old token after the next holder has written."""
    server = Postgres()
    t.same(t.run([*server.psql, "-f", EXAMPLES + "/fenced-write/fence.sql"]).returncode, 0,
           "PostgreSQL loads fence.sql")
    server.ask("CREATE TABLE report (writer text)")
    lock = node.path("report.lock")
    write = (" ".join(server.psql) + " -c 'BEGIN' -c \"SELECT fence('report', $LOCKFS_TOKEN)\""
             " -c \"INSERT INTO report VALUES ('$0')\" -c COMMIT")
    holder = subprocess.Popen([LOCKFS, "run", lock, "-c", "echo $LOCKFS_TOKEN; exec sleep 1000"],
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    token = holder.stdout.readline().strip()
    t.run([LOCKFS, "break", lock])
    t.same(t.run([LOCKFS, "run", lock, "--", "sh", "-c", write, "next"]).returncode, 0,
           "fence.sql lets the next holder write")
    # The late write runs outside `lockfs run`, which would have killed it.
    late = t.run(["sh", "-c", write, "late"], env=dict(os.environ, LOCKFS_TOKEN=token))
    t.ok(late.returncode != 0 and "is stale" in late.stderr,
         "fence.sql refuses the paused holder: " + late.stderr.strip())
    t.same(server.ask("SELECT writer FROM report").stdout, "next\n", "the table has only the next holder's row")
    t.same(t.run([LOCKFS, "run", lock, "--", "sh", "-c", write + " && " + write, "more"]).returncode, 0,
           "one holder may write twice")
    holder.wait()
    server.stop()


def from_redis(node):
    """Jobs at the same or at adjacent steps of the migration exclude each other. Steps 1 and 3 never run together."""
    path = t.base() + "/redis"
    server = subprocess.Popen(["redis-server", "--port", "0", "--unixsocket", path, "--save", "", "--dir", t.base()],
                              stdout=subprocess.DEVNULL)
    t.wait_until(lambda: os.path.exists(path))
    environment = dict(os.environ, REDIS_CLI="redis-cli -s " + path)

    def job(step, *command):
        return [EXAMPLES + "/from-redis/job.sh", step, "job", node.path("job.lock"), *command]

    for first, second in (("1", "1"), ("1", "2"), ("2", "1"), ("2", "2"), ("2", "3"), ("3", "2"), ("3", "3")):
        process = subprocess.Popen(job(first, "sh", "-c", "echo begun; read line; exit 4"), env=environment,
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        process.stdout.readline()
        result = t.run(job(second, "echo", "ran"), env=environment)
        t.same((result.returncode, result.stdout), (75, ""),
               "from-redis: a job of step %s is kept out by one of step %s" % (second, first))
        process.communicate("\n")
        t.same(process.returncode, 4, "from-redis: the status of the job is passed on")
    t.same(t.run(job("1", "echo", "ran"), env=environment).stdout, "ran\n", "from-redis: the key is free again")
    t.run(["redis-cli", "-s", path, "CONFIG", "SET", "requirepass", "secret"])
    result = t.run(job("2", "echo", "ran"), env=environment)
    t.ok(result.returncode == 69 and "NOAUTH" in result.stderr, "from-redis: an authentication error is not mistaken for a held lock")
    server.terminate()
    server.wait()
    t.same(t.run(job("2", "echo", "ran"), env=environment).returncode, 69,
           "from-redis: a dead server is not mistaken for a held lock")


def body():
    os.environ["PATH"] = t.BUILD + ":" + os.environ["PATH"]
    node = t.Node().start()
    for part in (once_a_day, leader, pool, from_redis, fenced_postgres):
        t.note(part.__name__)
        started = time.monotonic()
        part(node)
        t.note("%.1f s" % (time.monotonic() - started))


t.main(body)
