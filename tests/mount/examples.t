#!/usr/bin/python3 -B
"""Runs the programs of examples/ on a real mount, and checks that they behave as their comments describe."""

import http.server
import json
import os
import re
import signal
import sqlite3
import subprocess
import threading

import lockfs_test as t

EXAMPLES = t.REPOSITORY + "/examples"
CRON_JOB = EXAMPLES + "/cron-job.sh"
FENCED = EXAMPLES + "/fenced-write/"
THREE_NODES = EXAMPLES + "/three-nodes.sh"

WRITTEN, USAGE, STALE = 0, 2, 3

TRACE = EXAMPLES + "/lockfs-trace"
SPAN_FIELDS = {"traceId", "spanId", "name", "kind", "startTimeUnixNano", "endTimeUnixNano", "attributes"}


def cron_once(node, methods):
    """Starts cron-job.sh twice at once. The winner's job keeps running until the loser has exited."""
    title = "cron-job.sh, %s beside %s: " % methods
    ran, end = t.base() + "/ran", t.base() + "/end"
    script = 'echo >>"$0"; until [ -e "$1" ]; do sleep 0.05; done; exit 9'
    jobs = [subprocess.Popen([CRON_JOB, method, node.mount, "sh", "-c", script, ran, end],
                             stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
            for method in methods]
    try:
        first = t.wait_until(lambda: [job for job in jobs if job.poll() is not None])
        t.same([job.returncode for job in first], [75], title + "one of the two jobs ends with 75")
        t.same([job.stderr.read() for job in first], [""], title + "the refused job prints nothing for cron to mail")
        t.ok(t.comes_true(lambda: os.path.exists(ran)), title + "the other runs the job")
    finally:
        open(end, "w").close()
    codes = sorted(job.wait(60) for job in jobs)
    t.same(codes, [9, 75], title + "the running job's status is passed on")
    with open(ran) as file:
        t.same(file.read(), "\n", title + "the job ran once")
    for path in (ran, end):
        os.unlink(path)
    for job in jobs:
        job.stderr.close()


def cron_codes(node):
    for method in ("flock", "run"):
        for code in (0, 9):
            result = t.run([CRON_JOB, method, node.mount, "sh", "-c", "exit %d" % code])
            t.same(result.returncode, code, "cron-job.sh %s passes the job's status %d on" % (method, code))
    result = t.run([CRON_JOB, "run", t.base(), "echo", "ran"])
    t.same((result.returncode, result.stdout), (69, ""),
           "cron-job.sh run: 69 in a plain directory, and the job does not run")
    t.same(t.run([CRON_JOB]).returncode, 64, "cron-job.sh: 64 without arguments")

    revoke = 'lockfs release --force "$LOCKFS_LOCK" || exit 1; sleep 1000'
    result = t.run([CRON_JOB, "run", node.mount, "sh", "-c", revoke])
    t.same(result.returncode, 70, "cron-job.sh run: 70 when the lock is lost")
    t.ok("lost" in result.stderr, "cron-job.sh run says that the lock was lost")


def cron_without_daemon(node):
    for method in ("flock", "run"):
        result = t.run([CRON_JOB, method, node.mount, "echo", "ran"])
        t.same((result.returncode, result.stdout), (69, ""),
               "cron-job.sh %s: 69 without a daemon, and the job does not run" % method)
        t.ok(result.stderr != "", "cron-job.sh says why it fails without a daemon")


def unit():
    """Checks lockfsd.service. systemd-analyze verifies a copy that points to the daemon under test."""
    with open(t.REPOSITORY + "/packaging/systemd/lockfsd.service") as file:
        text = file.read()
    t.same(text.count("ExecStart=lockfsd "), 1, "lockfsd.service starts lockfsd")
    copy = t.base() + "/lockfsd.service"
    with open(copy, "w") as file:
        file.write(text.replace("=lockfsd ", "=%s " % t.LOCKFSD))
    result = t.run(["systemd-analyze", "verify", "--man=no", copy])
    t.same((result.returncode, result.stderr), (0, ""), "systemd finds no fault with lockfsd.service")
    command = text.partition("ExecStart=lockfsd ")[2].split("\n")[0].split()
    t.same(command, ["--config", "/etc/lockfs/lockfsd.conf", "--wait-for-cluster", "--foreground"],
           "lockfsd.service begins no cluster, and takes its options from /etc/lockfs/lockfsd.conf")
    lines = text.splitlines()
    t.ok("Restart=on-failure" in lines and "StartLimitIntervalSec=0" in lines,
         "lockfsd.service restarts after each failure, and never gives up")
    t.ok("RestartSec=2" in lines, "lockfsd.service waits two seconds before a restart")


def timer(node):
    """Verifies the units of the nightly job with systemd-analyze, and runs the service's command."""
    job = t.base() + "/nightly.sh"
    with open(job, "w") as file:
        file.write('#!/bin/sh\nexit "$STATUS"\n')
    os.chmod(job, 0o755)
    for name in ("nightly.timer", "nightly.service"):
        text = t.cat(EXAMPLES + "/" + name).replace("=lockfs ", "=%s/lockfs " % t.BUILD)
        text = text.replace("/usr/local/bin/nightly.sh", job).replace("/locks/", node.mount + "/")
        with open(t.base() + "/" + name, "w") as file:
            file.write(text)
    result = t.run(["systemd-analyze", "verify", "--man=no", t.base() + "/nightly.timer", t.base() + "/nightly.service"])
    t.same((result.returncode, result.stderr), (0, ""), "systemd finds no fault with nightly.timer and its service")
    event = t.cat(EXAMPLES + "/nightly.timer").partition("OnCalendar=")[2].split("\n")[0]
    for zone in ("Atlantic/Azores", "Europe/London", "Europe/Berlin", "Europe/Helsinki", "America/Nuuk"):
        result = t.run(["systemd-analyze", "calendar", "--iterations=3", "--base-time=2025-03-29 00:00", event],
                       env=dict(os.environ, TZ=zone))
        t.ok("Sun 2025-03-30" in re.sub(r".*in UTC.*", "", result.stdout),
             "nightly.timer does not leave out the day on which summer time begins in " + zone)
    program, run, *words = text.partition("ExecStart=")[2].split("\n")[0].split()

    def status_of(status):
        return t.run([program, run, "--pause", "0", "--try", *words],
                     env=dict(os.environ, STATUS=status, TZ=t.zone_at_noon())).returncode

    t.run([program, "lock", "--reason", "test", node.path("nightly.lock")])
    t.same(status_of("1"), 0, "nightly.service: a job that a manual claim keeps out does not count as failed")
    t.run([program, "unlock", node.path("nightly.lock")])
    t.same([status_of(status) for status in ("75", "0", "1")], [75, 0, 0],
           "nightly.service: fails if the job itself exits with 75, but not if the job has already run today")


def rows(db):
    connection = sqlite3.connect(db)
    try:
        return connection.execute("SELECT token, text FROM entry ORDER BY rowid").fetchall()
    finally:
        connection.close()


def fence():
    """Tests how write.py checks tokens, without taking any lock."""
    db = t.base() + "/fence.db"

    def write(token, text, *more):
        return t.run([FENCED + "write.py", "--db", db, "--token", str(token), *more, text])

    t.same([write(5, "a").returncode, write(5, "b").returncode, write(7, "c").returncode],
           [WRITTEN] * 3, "write.py: the same token, and a larger one, may write")
    result = write(6, "late")
    t.same(result.returncode, STALE, "write.py refuses a smaller token")
    t.ok("stale" in result.stderr and "7" in result.stderr, "write.py names the highest token when it refuses one")
    t.same(write(1, "d", "--resource", "other").returncode, WRITTEN,
           "write.py: another resource has a highest token of its own")
    t.same(write(2**63 - 1, "e").returncode, WRITTEN, "write.py accepts the largest token")
    t.same(write(8, "late").returncode, STALE, "write.py has stored the largest token")
    t.same([write(token, "x").returncode for token in (0, -1, 2**63, "", "x")], [USAGE] * 5,
           "write.py refuses invalid tokens")
    t.same(t.run([FENCED + "write.py", "--db", t.base(), "--token", "1", "x"]).returncode, 1,
           "write.py exits with 1 if it cannot open the database")
    t.same([text for _, text in rows(db)], ["a", "b", "c", "d", "e"],
           "write.py: the database has what was accepted, and nothing else")


@t.without_fencing("the example shows how a token protects against a holder that nobody has stopped")
def paused_holder(node, title, break_lock):
    lock, db = node.path("paused"), t.base() + "/paused.db"
    os.mkdir(lock)
    holder = subprocess.Popen([FENCED + "holder.sh", lock, "A", db, "late"],
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE, env=dict(os.environ, PAUSE="1"), text=True)
    try:
        # WNOWAIT leaves the process for communicate() to reap.
        flags = os.WSTOPPED | os.WEXITED | os.WNOWAIT
        stopped = os.waitid(os.P_PID, holder.pid, flags)
        t.same(stopped.si_status, signal.SIGSTOP, title + "A stops before its write")
        first = int(t.cat(lock + "/token"))
        second = [FENCED + "holder.sh", lock, "B", db, "B's line"]
        t.same(t.run(second).returncode, 75, title + "while A has the lock, B is refused")
        t.ok(not os.path.exists(db), title + "the refused B has written nothing")
        t.same(t.run(break_lock + [lock + "/A"]).returncode, 0, title + "A's lock is broken")
        t.same(t.run(second).returncode, WRITTEN, title + "B acquires and writes")
    finally:
        holder.send_signal(signal.SIGCONT)
        out, err = holder.communicate(timeout=60)
    t.same(holder.returncode, STALE, title + "A's late write is refused")
    t.ok("token %d is stale" % first in err, title + "the refusal names A's token")
    last = int(t.cat(lock + "/last"))
    t.ok(last > first, title + "B's token is larger")
    t.same(rows(db), [(last, "B's line")], title + "the database has only B's line")
    os.unlink(db)
    os.rmdir(lock)


def demo(node):
    directory = t.base() + "/tmp"
    os.mkdir(directory)
    before = os.listdir(node.mount)
    result = t.run([FENCED + "demo.sh", node.mount], env=dict(os.environ, TMPDIR=directory))
    t.note(result.stdout + result.stderr)
    t.same(result.returncode, 0, "demo.sh exits with 0")
    lines = result.stdout.splitlines()
    t.ok(lines and lines[-1].endswith(" B's line"), "demo.sh: B's line is in the database")
    t.ok("is stale" in result.stderr, "demo.sh: A's late write was refused")
    t.same(os.listdir(node.mount), before, "demo.sh: no lock is left")
    t.same(os.listdir(directory), [], "demo.sh: no database is left")
    result = t.run([FENCED + "demo.sh", t.base()])
    t.same((result.returncode, result.stdout), (1, ""), "demo.sh exits with 1 outside lockfs")


def members(mount):
    """Returns the names of the leaders, and those of the members that are up, as this node knows them."""
    lines = [line.split() for line in t.cat(mount + "/.lockfs/members").splitlines()]
    return ([line[0] for line in lines if line[2] == "leader"],
            [line[0] for line in lines if line[3] in ("self", "up")])


def pids_of_cluster(directory):
    """Returns the pids of the daemons."""
    pids = []
    for number in "123":
        with open("%s/%s.data/lock" % (directory, number)) as file:
            pids.append(int(file.read()))
    return pids


def three_nodes():
    directory = t.base() + "/cluster"
    start, stop = [THREE_NODES, directory], [THREE_NODES, directory, "stop"]
    t.same([t.run([THREE_NODES]).returncode, t.run([THREE_NODES, directory, "x"]).returncode,
            t.run(stop).returncode, os.path.exists(directory)], [64, 64, 1, False],
           "three-nodes.sh exits with 64 for wrong usage, and with 1 if there is nothing to stop")
    t.same((t.run([THREE_NODES, t.base()]).returncode, t.run([THREE_NODES, t.base(), "stop"])
            .returncode), (1, 1), "three-nodes.sh exits with 1 for a directory that has other contents")

    result = t.run(start)
    t.note(result.stdout + result.stderr)
    t.same(result.returncode, 0, "three-nodes.sh starts three nodes")
    pids = pids_of_cluster(directory)
    mounts = ["%s/%d" % (directory, number) for number in (1, 2, 3)]
    t.ok(t.comes_true(lambda: all(len(members(mount)[0]) == 1 and len(members(mount)[1]) == 3
                                  for mount in mounts)), "three-nodes.sh: each node knows one leader and all members")
    # Follow the steps that the script suggests.
    os.mkdir(mounts[0] + "/backup")
    t.same([os.listdir(mount) for mount in mounts[1:]], [["holders", "files", "backup"]] * 2,
           "three-nodes.sh: all nodes show one tree")
    locks = [mount + "/backup" for mount in mounts]
    holder = subprocess.Popen(["flock", locks[0] + "/web1", "sleep", "1000"],
                              stdout=subprocess.DEVNULL, start_new_session=True)
    try:
        t.ok(t.comes_true(lambda: t.rows(locks[1] + "/holders")), "three-nodes.sh: node 2 lists the holder on node 1")
        t.same(t.run(["flock", "-n", locks[1] + "/web2", "echo"]).returncode, 1,
               "three-nodes.sh: node 2 is refused the lock that node 1 holds")
        os.kill(pids[0], signal.SIGKILL)
        result = t.run(["flock", "-w", "60", locks[1] + "/web2", "cat", locks[1] + "/token"])
        t.same((result.returncode, result.stdout), (0, "2\n"),
               "three-nodes.sh: node 2 gets the lock after node 1 is killed")
    finally:
        os.killpg(holder.pid, signal.SIGKILL)
        holder.wait()
    t.same(t.run(start).returncode, 0, "three-nodes.sh: starts node 1 again")
    again = pids_of_cluster(directory)
    t.same((again[0] != pids[0], again[1:]), (True, pids[1:]), "three-nodes.sh leaves the running nodes alone")
    t.same(t.cat(locks[0] + "/last"), "2\n", "three-nodes.sh: the restarted node knows the grant that it has missed")
    for pid in again[1:]:
        os.kill(pid, signal.SIGKILL)
    t.same(t.run(["flock", mounts[0] + "/x", "echo"]).stdout, "",
           "three-nodes.sh: no lock is granted without a majority")

    t.same(t.run(stop).returncode, 0, "three-nodes.sh stops the nodes")
    t.same(([kind for mount in mounts for kind in t.mounts(mount)], os.path.exists(directory)),
           ([], False), "three-nodes.sh leaves no mount and no directory")
    # Ignore zombies, which have an empty command line.
    t.same([pid for pid in again if os.path.exists("/proc/%d" % pid)
            and t.cat("/proc/%d/cmdline" % pid)], [], "three-nodes.sh leaves no process")


def jobs_and_fencing():
    os.environ["PATH"] = t.BUILD + ":" + os.environ["PATH"]
    unit()
    node = t.Node().start()
    for methods in (("flock", "flock"), ("run", "run"), ("flock", "run")):
        cron_once(node, methods)
    cron_codes(node)
    timer(node)
    fence()
    paused_holder(node, "lockfs break: ", ["lockfs", "break"])
    paused_holder(node, "lockfs release --force: ", ["lockfs", "release", "--force"])
    demo(node)
    t.same(node.stop(), 0, "the daemon stops")
    cron_without_daemon(node)
    three_nodes()


def lifecycle():
    """examples/life.sh: a cluster grows, loses a node, loses all, and is restored; its tokens only grow."""
    directory = t.base() + "/life"
    os.mkdir(directory)
    result = subprocess.run([EXAMPLES + "/life.sh"], capture_output=True, text=True, check=False,
                            env=dict(os.environ, TMPDIR=directory))
    t.note(result.stdout + result.stderr)
    t.same((result.returncode, result.stderr), (0, ""), "life.sh runs to its end")
    numbers = [int(number) for number in re.findall(r"has token (\d+)", result.stdout)]
    t.same((len(numbers), numbers), (7, sorted(set(numbers))), "each job of life.sh has a larger token than the last")
    listed = set(re.findall(r"^(\S+) +voter ", result.stdout, re.M))
    narrated = set(re.findall(r"^(?:the job on )?(\S+)(?:# | has token)", result.stdout, re.M))
    t.same((len(narrated) >= 3, narrated - listed), (True, set()), "machines have the names that lockfs member lists")
    t.same((os.listdir(directory), directory in t.cat("/proc/self/mountinfo")), ([], False),
           "life.sh leaves no file and no mount")


class Collector(http.server.BaseHTTPRequestHandler):
    """A fake OTLP collector, which records the requests that it accepts."""
    requests = []
    status = 200
    refused = 0

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = self.status
        if status == 200:
            self.requests.append((self.path, self.headers["Content-Type"], body))
        else:
            Collector.refused += 1
        if status is None:
            self.wfile.write(b"what the port for gRPC answers is no HTTP/1\n")
            return
        self.send_response(status)
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass


def spans():
    found = {}
    for path, kind, body in Collector.requests:
        t.same((path, kind), ("/v1/traces", "application/json"), "spans are sent to /v1/traces as JSON")
        resource, = body["resourceSpans"]
        t.same(resource["resource"]["attributes"],
               [{"key": "service.name", "value": {"stringValue": "lockfs"}}], "spans have the service name lockfs")
        found.update((span["spanId"], span) for span in resource["scopeSpans"][0]["spans"])
    return list(found.values())


def work(node):
    """
    Produces events to trace: an immediate grant, a grant after a wait, a wait that times out, and a revoked
    claim.
    """
    a, b = t.Agent(), t.Agent()
    fd = a.flock_file(node.path("a.lock"), t.EXCLUSIVE)
    b.begin("flock_file", node.path("a.lock"), t.EXCLUSIVE)
    t.ok(t.comes_true(lambda: t.rows(node.path("waiters"))), "a waiter is queued for the trace")
    t.run(["flock", "-w", "0.1", node.path("a.lock"), "true"])
    a.close(fd)
    b.finish()
    b.kill()
    a.flock_file(node.path("odd \u4e2d\n"), t.EXCLUSIVE)
    t.force(node.path("odd \u4e2d\n"))
    t.ok(t.comes_true(lambda: t.rows(node.path("holders")) == []), "all traced locks are free")
    a.kill()


def check(found):
    names = sorted(span["name"] for span in found)
    t.same(names, ["hold /a.lock", "hold /a.lock", "hold /odd \u4e2d\n", "wait /a.lock", "wait /a.lock"],
           "the trace has a span for each wait and each hold")
    for span in found:
        t.ok(SPAN_FIELDS <= set(span) <= SPAN_FIELDS | {"status"}
             and re.fullmatch("[0-9a-f]{32}", span["traceId"]) and re.fullmatch("[0-9a-f]{16}", span["spanId"])
             and 0 < int(span["startTimeUnixNano"]) <= int(span["endTimeUnixNano"]),
             "%r has the fields of a span" % span["name"])
    t.same(len({span["traceId"] for span in found}), 4, "a wait and its hold are one trace")
    t.same(sorted(span["status"]["message"] for span in found if "status" in span), ["cancelled", "forced"],
           "the spans of a cancelled wait and a revoked claim have an error status")


def shown(node):
    """Sends the spans to a real collector, and checks that it displays them."""
    socket = t.base() + "/tmux"

    def tmux(*args):
        return t.run(["tmux", "-S", socket, *args], env=dict(os.environ, LC_ALL="C.UTF-8")).stdout
    tmux("-f", "/dev/null", "new-session", "-d", "-x", "150", "-y", "50",
         "exec %s --host 127.0.0.1 --http 14318 --grpc 14317" % os.environ["OTEL_TUI"])
    command = [TRACE, "--once", "--to", "http://127.0.0.1:14318", node.mount]
    t.ok(t.comes_true(lambda: t.run(command).returncode == 0), "a real collector accepts the spans")
    t.ok(t.comes_true(lambda: "hold /a.lock" in tmux("capture-pane", "-p")), "a real collector shows the spans")
    for line in tmux("capture-pane", "-p").splitlines()[:12]:
        t.note(line)


def tracing():
    """
    Checks that examples/lockfs-trace sends a span for each wait and each hold, as OTLP/HTTP JSON. With
    OTEL_TUI=program, the spans are also sent to that collector.
    """
    node = t.Node().start()
    work(node)
    server = http.server.HTTPServer(("127.0.0.1", 0), Collector)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    command = [TRACE, "--to", "http://127.0.0.1:%d" % server.server_port, node.mount]
    Collector.status = 503
    result = t.run([*command, "--once"])
    t.ok(result.returncode == 1 and "503" in result.stderr, "lockfs-trace reports a collector that refuses")
    t.same(t.run([TRACE, "--once", "--to", "collector", node.mount]).returncode, 2,
           "lockfs-trace refuses an address that is no URL")
    Collector.status, Collector.refused = None, 0
    follower = subprocess.Popen(command, stderr=subprocess.DEVNULL)
    t.wait_until(lambda: Collector.refused)
    Collector.status = 200
    t.ok(t.comes_true(lambda: Collector.requests), "lockfs-trace retries a collector that answers nonsense")
    follower.kill()
    follower.wait()
    t.same(t.run([*command, "--once"]).returncode, 0, "--once ends when all is sent")
    check(spans())
    if "OTEL_TUI" in os.environ:
        shown(node)


def test():
    t.separately(jobs_and_fencing, lifecycle, tracing)


t.main(test, limit_s=400)
