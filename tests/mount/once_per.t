#!/usr/bin/python3 -B
"""Tests `lockfs run --once-per` and `--record`: attempts, outages, time zones, and waiters whose period ends.

A preloaded library shifts the tool's wall clock, so that one node can stand for several machines on different
days.
"""

import calendar
import errno
import itertools
import json
import os
import re
import signal
import subprocess
import time

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
DAILY = ("--attempts", "2", "--once-per", "day")
DAY = ("--pause", "0", *DAILY)
# A command that succeeds only at its second attempt.
SECOND = ("sh", "-c", "echo $LOCKFS_ATTEMPT; [ $LOCKFS_ATTEMPT = 2 ]")
NOON = "2020-06-10 12:00:00"


class Machine:
    """Runs `lockfs run` as if on a machine with its own wall clock and time zone. Times are given in UTC."""

    def __init__(self, now=NOON, zone="UTC", **variables):
        self.clock = "%s/clock%d" % (t.base(), time.monotonic_ns())
        self.env = dict(os.environ, **t.preload("shift_clock"), LOCKFS_TEST_CLOCK=self.clock, TZ=zone, **variables)
        self.set(now)

    def set(self, now):
        with open(self.clock + ".new", "w") as file:
            file.write(str(calendar.timegm(time.strptime(now, "%Y-%m-%d %H:%M:%S")) - int(time.time())))
        os.rename(self.clock + ".new", self.clock)

    def start(self, *words, stdin=subprocess.DEVNULL):
        return subprocess.Popen([LOCKFS, "run", *words], env=self.env, text=True, stdin=stdin,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def hold(self, *words):
        """Starts a run whose command waits until finish() sends it an exit status."""
        process = self.start(*words, "sh", "-c", "trap 'exit 0' TERM; echo; read status; exit $status",
                             stdin=subprocess.PIPE)
        process.stdout.readline()
        return process

    def run(self, *words, **how):
        return finish(self.start(*words, **how))


def finish(process, status=None):
    """Waits for a run, and returns its exit status and output. A run from hold() needs the `status` to exit with."""
    if status is None:
        process.wait(60 * t.SLOW)
    said = process.communicate(status, timeout=60 * t.SLOW)[0]
    return process.returncode, said


def check_result(result, code, words, label):
    t.same((result[0], words if words in result[1] else result[1]), (code, words), label)


def ends(node, name):
    """Returns how each recorded run of the job has ended."""
    found, path = [], None
    for line in t.cat(node.path(".lockfs", "jobs")).splitlines():
        fields = json.loads(line)
        path = fields.get("path", path)
        if fields["kind"] == "run" and path == "/" + name:
            found.append(" ".join(str(fields[key]) for key in ("end", "code", "overtime") if key in fields))
    return found


def await_waiters(node, count, *lock):
    t.wait_until(lambda: len(t.rows(node.path(*lock, "waiters"))) == count)


def expression(node):
    weekdays = "0 3 * jan-dec mon-fri"
    machine = Machine()

    def run(now, period=weekdays):
        machine.set(now)
        return machine.run("--once-per", period, node.path("weekdays.lock"), "true")

    t.same([run("2020-06-%s:00:01" % when) for when in ("11 03", "12 03", "13 03", "15 02", "15 03")],
           [(0, ""), (0, ""), (75, ""), (75, ""), (0, "")], "the period of a weekday job lasts from Friday to Monday")
    t.ok('"period":"%s"' % weekdays.replace(" ", r"\\040") in t.cat(node.path(".lockfs", "jobs")),
         "the job remembers a long expression")
    t.same(run("2020-06-15 04:00:00", "0 3 * * 1-5"), (75, ""), "another spelling is the same schedule")
    t.ok(weekdays in run("2020-06-15 04:00:00", "0 3 * * *")[1], "another schedule on the same lock is reported")
    check_result(Machine().run("--once-per", "30", "3", "*", "*", "*", node.path("bare.lock"), "--", "true"), 69, "needs quotes",
                 "an expression without quotes gets a hint")
    check_result(run(NOON, "0 24 * * *"), 64, "in the hour, '24'", "a wrong expression is refused with its field")
    check_result(Machine(zone="Europe/Berlin").run("--once-per", "* 2 25-31 3 */7", node.path("never.lock"), "true"), 64,
                 "never due", "an hour that summer time always skips is refused")


def once(node):
    machine = Machine()
    os.mkdir(node.path("lock"))
    for name in ("file.lock", "lock", "files/job"):
        job = (*DAY, node.path(name))
        t.same([machine.run(*job, *SECOND) for _ in "12"], [(0, "1\n2\n"), (75, "")],
               name + ": a failure is repeated, and a success is not, silently")
        t.same(ends(node, name), ["exit 1", "exit 0"], name + ": both runs are recorded")
    job = (*DAY, node.path("file.lock"))
    holder = t.flock_file(job[-1], t.EXCLUSIVE)
    check_result(machine.run("--verbose", "-E", "0", *job, *SECOND), 0, "already done",
                 "a job that is done does not wait for a flock on its file")
    os.close(holder)
    os.unlink(job[-1])
    t.same(machine.run(*job, *SECOND), (75, ""), "the record outlasts the file")
    t.same(Machine("2020-06-11 00:00:00").run(*job, *SECOND), (0, "1\n2\n"), "the job runs again on the next day")
    t.same(machine.run(*job, *SECOND), (75, ""), "a machine whose clock is behind still finds its day done")
    crowd = [machine.start(*DAY, node.path("crowd"), "echo", "ran") for _ in range(6)]
    t.same(sorted(map(finish, crowd)), [(0, "ran\n")] + [(75, "")] * 5, "of six simultaneous starts, only one runs the job")


def names(node):
    machine = Machine()
    os.mkdir(node.path("db"))
    holder = t.flock_file(node.path("db", "x"), t.EXCLUSIVE)
    first = machine.start(*DAY, node.path("db", "backup"), "true")
    await_waiters(node, 1, "db")
    second = machine.start(*DAY, node.path("db", "vacuum"), "echo")
    await_waiters(node, 2, "db")
    os.close(holder)
    finish(first)
    for name, result in (("has waited", finish(second)), ("comes later", machine.run(*DAY, node.path("db"), "echo"))):
        check_result(result, 76, "'true'", "another command that %s is not skipped silently" % name)
    machine.run("--once-per", "hour", node.path("rotate"), "true")
    check_result(machine.run(*DAY, node.path("rotate"), "true"), 76, "once per hour",
                 "a job with another period is not skipped silently")

    os.mkdir(node.path("app"))
    machine.run(*DAY, node.path("app", "a.lock"), "true")
    check_result(machine.run("-E", "0", *DAY, node.path("app", "b.lock"), "true"), 76, "are one lock",
                 "the same command under another name in a lock's directory is not skipped silently")
    machine.run(*DAY, node.path("arguments"), "true", "secret")
    result = machine.run(*DAY, node.path("arguments"), "true", "other")
    check_result(result, 76, "--label", "a command with other arguments is not skipped silently")
    t.ok("secret" not in result[1] + node.cat(".lockfs", "jobs"), "the arguments of a job are not shown")
    t.same([machine.run("--label", "x", *DAY, node.path("labelled"), "true", word)[0] for word in "ab"], [0, 75],
           "--label makes one job of commands with different arguments")

    os.link(node.path("rotate"), node.path("alias"))
    check_result(machine.run(*DAY, node.path("alias"), "true"), 66, "hard link", "a hard link does not inherit another job's success")

    if os.geteuid() == 0:
        os.mkdir(t.base() + "/volume")
        result = t.run(["unshare", "--mount", "sh", "-c", 'mount --bind "$1" "$2" && "$0" run --once-per day "$2/backup" true',
                        LOCKFS, node.path("db"), t.base() + "/volume"], env=Machine(zone="Asia/Tokyo").env)
        t.same((result.returncode, result.stderr), (75, ""), "a container that mounts only the lock finds the job's zone")


def unreadable_record(node):
    def machine_that_reads(times):
        machine = Machine(LOCKFS_TEST_XATTR="user.lockfs.own.", LOCKFS_TEST_READS=str(times),
                          LOCKFS_TEST_ERRNO=str(errno.EIO))
        machine.env["LD_PRELOAD"] += " " + t.preload("watch_getxattr")["LD_PRELOAD"]
        return machine
    job = (*DAY, node.path("unreadable"))
    first = Machine().hold(*job)
    check_result(machine_that_reads(1).run("--try", *job, "true"), 69, "record cannot be read",
                 "a start that is refused the lock fails if it cannot read the record")
    second = machine_that_reads(1).start(*job, "true")
    await_waiters(node, 1)
    finish(first, "0")
    check_result(finish(second), 69, "record cannot be read",
                 "a start that has waited does not take another job for its own if it cannot read the record")
    check_result(machine_that_reads(1).run(*job, "true"), 76, "a different command", "one read of the record tells that a job is done")


def early(node):
    result = Machine("2020-06-10 23:59:58").run("--timeout", "1s", *DAY, node.path("early"), "date", "+%d")
    t.same(result, (0, "11\n"), "a start just before the next period waits for it, regardless of --timeout")


def attempts(node):
    machine = Machine()
    job = (*DAY, node.path("failing"))
    crowd = sorted(map(finish, [machine.start(*job, "false") for _ in range(4)]))
    t.same((crowd[0][0], crowd[2][0], ends(node, "failing")), (1, 76, ["exit 1"] * 2), "a failing job gets two attempts")
    check_result(crowd[-1], 76, "all attempts have failed", "later runs say that the attempts are used up")
    t.same(machine.run("-E", "0", *job, "true")[0], 76, "-E does not hide that the attempts are used up")
    t.same(machine.run(*DAY, "--attempts", "3", job[-1], "true"), (0, ""), "--attempts 3 gives a failed job another attempt")

    job = (*DAY, "--attempts", "1", node.path("killed"))
    first = machine.hold(*job)
    first.kill()
    finish(first)
    t.same((machine.run(*job, "true")[0], ends(node, "killed")), (76, ["killed"]), "--attempts 1 is at most once")

    job = (*DAY, node.path("lost"))
    first = machine.hold(*job)
    t.run([LOCKFS, "break", job[-1]])
    status = finish(first)[0]
    t.wait_until(lambda: ends(node, "lost") != ["running"])
    t.same((status, ends(node, "lost")), (70, ["lock_lost"]),
           "a run that loses its lock is no success, whatever its status")

    job = ("--label", "x", *DAY, node.path("removed"))
    first = machine.hold(*job)
    os.unlink(job[-1])
    t.same(machine.run("--try", *job, "true"), (75, ""), "a job whose file is removed does not run beside itself")
    second = machine.start(*job, "echo", "ran")
    finish(first, "1")
    t.same(finish(second), (0, "ran\n"), "a job whose file was removed is taken over when it fails")


def pauses(node):
    machine = Machine()
    first = machine.start("--verbose", *DAILY, node.path("minute"), "false")
    t.ok(any(re.search("attempt 2 of 2 begins in 1m0.s", line) for line in first.stdout),
         "a daily job pauses for a minute, and says so as on a terminal")
    first.terminate()
    t.same((finish(first)[0], ends(node, "minute")), (-signal.SIGTERM, ["exit 1"]), "a signal ends the pause")

    job = ("--label", "x", "--pause", "10m", *DAILY, node.path("pause"))
    first = machine.hold(*job)
    waiter = machine.start("--verbose", *job, "echo", "ran")
    await_waiters(node, 1)
    finish(first, "1")
    t.ok(any("begins in 10m00s" in line for line in waiter.stdout), "a waiter pauses after another machine's failure")
    machine.set("2020-06-10 12:15:00")
    t.same((waiter.stdout.read(), finish(waiter)[0]), ("ran\n", 0), "the waiter runs the job after the pause")

    job = ("--try", "--pause", "1h", "--once-per", "36500d", node.path("tried"), "false")
    t.same(t.run([LOCKFS, "run", *job]).returncode, 1, "--try does not repeat a failure")
    t.ok("--pause" in t.run([LOCKFS, "run", *job]).stderr, "--try within the pause says why it does not run")

    job = ("--label", "x", "--pause", "1s", *DAILY, node.path("yield"))
    first = machine.start(*job, "-c", "echo; until [ -e %s/fail ]; do sleep 0.02; done; exit 3" % t.base())
    first.stdout.readline()
    waiter = machine.start(*job, "printenv", "LOCKFS_ATTEMPT")
    await_waiters(node, 1)
    open(t.base() + "/fail", "w").close()
    t.same([finish(first), finish(waiter)], [(3, ""), (0, "2\n")], "a waiter goes before the machine that has failed")


def catching_up(node):
    for name, status, by_hand_at, day in (("failed", "1", "2020-06-11", "2020-06-10"), ("missed", "0", "2020-06-12", "2020-06-11")):
        job = ("--label", "x", "--pause", "0", "--once-per", "day", node.path(name))
        Machine("2020-06-10 23:00:00").run(*job, "-c", "exit " + status)
        code, said = Machine(by_hand_at + " 09:00:00").run("--by-hand", node.path(name), "-c", "date -ud @$LOCKFS_DUE +%F")
        t.same((code, "counts for the period from " + day in said, said.split()[-1]), (0, True, day),
               "--by-hand counts for the period that has %s, and says so" % name)
        t.same(Machine(by_hand_at + " 23:00:00").run(*job, "echo", "ran"), (0, "ran\n"),
               "the regular run still happens after catching up on a period that has " + name)


def pool(node):
    t.run([LOCKFS, "create", "--limit", "3", node.path("pool")]).check_returncode()
    job = ("--label", "x", *DAY, node.path("pool"))
    first = Machine("2020-06-10 23:00:00").hold(*job)
    tomorrow = Machine("2020-06-11 01:00:00")
    t.same(tomorrow.run("--try", *job, "echo", "ran"), (75, ""), "in a pool, a job does not run beside its run of yesterday")
    second = tomorrow.start(*job, "echo", "ran")
    t.same((finish(first, "0\n")[0], finish(second)), (0, (0, "ran\n")), "in a pool, the next run follows when that has ended")


def no_repeat(node):
    job = ("--pause", "0", "--once-per", "day", node.path("left-to-others"), *SECOND)
    t.same([Machine().run(*job) for _ in range(2)], [(1, "1\n"), (0, "2\n")],
           "without --attempts, a failed run exits, and a later one makes the next attempt")
    machine = Machine()
    job = machine.start(*DAY, node.path("signalled"), "-c", "trap 'exit 3' TERM; echo; while :; do sleep 0.02; done")
    job.stdout.readline()
    job.terminate()
    t.same((finish(job)[0], ends(node, "signalled")), (3, ["exit 3"]), "a run that was told to end is not repeated")
    t.same((machine.run(*DAY, node.path("missing"), "/nowhere")[0], ends(node, "missing")), (127, ["exit 127"]),
           "a command that does not exist is not repeated")
    result = machine.run(*DAY, node.path("left"), "-c", "sleep 1000 >/dev/null 2>&1 & echo $!; exit 1")
    os.kill(int(result[1].split()[0]), signal.SIGKILL)
    check_result(result, 1, "processes of the failed attempt", "a command is not repeated beside what it has left running")

    def run_with_pipe(name, text):
        reader, writer = os.pipe()
        os.write(writer, text)
        os.close(writer)
        with open(reader) as pipe:
            return machine.run(*DAY, node.path(name), "-c", "echo $(cat); false", stdin=pipe)

    t.same(run_with_pipe("cron", b""), (1, "\n\n"), "a command with cron's empty pipe is repeated")
    check_result(run_with_pipe("piped", b"x"), 1, "standard input", "a command that has consumed its input is not repeated")
    with open(machine.clock) as file:
        t.same(machine.run(*DAY, node.path("file"), "-c", "cat; false", stdin=file), (1, t.cat(machine.clock) * 2),
               "a repeated command reads a file from the same place")
    job = (*DAY, "--attempts", "1")
    check_result(machine.run(*job, node.path("own75"), "-c", "exit 75"), 76, "status 75", "a command's 75 is not passed on")
    t.same(machine.run("-E", "0", *job, node.path("free75"), "-c", "exit 75"), (75, ""), "with -E a command may exit with 75")


def operators(node):
    machine = Machine()
    lock = node.path("broken")
    hold = ("-c", "trap 'exit 1' TERM; echo; while :; do sleep 0.02; done")
    first = machine.start(*DAY, lock, *hold)
    first.stdout.readline()
    waiter = machine.start(*DAY, lock, *hold)
    await_waiters(node, 1)
    t.run([LOCKFS, "break", lock])
    check_result(finish(waiter), 76, "lockfs break", "a run that an operator has broken is not taken over")
    t.same((finish(first)[0], ends(node, "broken")), (70, ["lock_lost"]), "a broken run is not repeated on its machine")
    t.same(machine.run("--by-hand", lock, "true"), (0, ""), "--by-hand runs a broken job, in the period of its record")
    t.same(machine.run(*DAY, lock, *hold), (75, ""), "a run by hand counts for its period, and is not taken for another job")
    check_result(machine.run("--by-hand", lock, "true"), 75, "already done", "--by-hand says that the period is done")
    check_result(machine.run("--by-hand", node.path("unknown"), "true"), 66, "--once-per", "--by-hand needs a period for a new job")

    show = ("-c", "echo ${LOCKFS_LAST_SUCCESS-none}")
    t.same(Machine(LOCKFS_LAST_SUCCESS="1").run(*DAY, node.path("latest"), *show), (0, "none\n"),
           "a job's first run finds no last success")
    last = Machine("2020-06-11 12:00:00").run(*DAY, node.path("latest"), *show)[1]
    t.ok(abs(int(last) - time.time()) < 300, "a later run finds the time of the last success")

    lock = node.path("frozen")
    t.run([LOCKFS, "lock", "--reason", "test", lock])
    t.same([machine.run(*words, *DAY, lock, "true") for words in (["--try"], ["-w", "100ms"], ["--try", "-E", "0"])],
           [(80, ""), (80, ""), (0, "")], "a frozen job that does not wait exits silently with 80, or as -E says")
    await_waiters(node, 0)
    waiter = machine.start(*DAY, lock, "true")
    await_waiters(node, 1)
    time.sleep(1.5)  # another waiter would name the holder after a second
    machine.set("2020-06-11 03:00:00")
    t.same(finish(waiter), (80, ""), "a job that is frozen for its whole period exits silently with 80")
    await_waiters(node, 0)
    waiter = machine.start(*DAY, lock, "echo", "ran")
    await_waiters(node, 1)
    t.run([LOCKFS, "unlock", lock])
    t.same(finish(waiter), (0, "ran\n"), "a job runs when its freeze ends within the period")


def other_holders(node):
    machine = Machine()
    job = ("--try", *DAY, node.path("held"))
    holder = t.flock_file(job[-1], t.EXCLUSIVE)
    check_result(machine.run(*job, "true"), 76, "not by a run of this job", "--try does not take any holder for the job")
    os.close(holder)
    first = machine.hold(*job)
    check_result(machine.run(*job, "true"), 76, "is running", "--try does not take another job's run for its own")
    finish(first, "0")
    crowd = [machine.start("--try", *DAY, node.path("racing"), "true") for _ in range(8)]
    t.same(sorted(map(finish, crowd)), [(0, "")] + [(75, "")] * 7, "of eight simultaneous starts with --try, one runs and the others exit silently")


def outages(_):
    machine = Machine()
    node = t.Node("--drain-timeout", "0").start()
    job = ("--label", "x", *DAY, node.path("outage"))
    check_result(machine.run(*DAY, t.base() + "/typo.lock", "true"), 69, "not on a lockfs", "a mistyped path fails at once")
    first = machine.start(*job, "-c", "echo; [ $LOCKFS_ATTEMPT = 2 ] || exec sleep 1000")
    first.stdout.readline()
    node.stop()
    check_result(machine.run("--try", *job, "true"), 69, "not running", "--try does not wait for a daemon")
    waiter = machine.start("--verbose", *DAY, node.path("down"), "echo", "ran")
    typo = machine.start("--verbose", *DAY, node.path("typo", "down"), "true")
    t.ok(all("retrying" in run.stdout.readline() for run in (waiter, typo)), "a start waits while no daemon runs")
    node.start()
    t.same(finish(waiter), (0, "ran\n"), "the job runs when the daemon is back")
    t.same(finish(typo)[0], 66, "a path that was mistyped fails when the daemon is back")
    t.same((finish(first)[0], len(ends(node, "outage"))), (0, 2), "a run that a stopping daemon has ended is repeated")


def outage_at_each_call(node):
    """
    The daemon may exit between any two system calls of `lockfs run`. strace simulates that by failing each
    call in turn.
    """
    node_path = node.path("files", "interrupted")
    paths = [word for path in (node.path(), node.path("files"), node_path) for word in ("-P", path)]
    calls, wrong = 0, []
    for call in ("newfstatat", "statx", "statfs", "openat", "read", "ioctl", "flock"):
        for number in itertools.count(1):
            trace = t.base() + "/trace"
            start = subprocess.Popen(
                ["strace", "-f", "-o", trace, *paths, "-e", "inject=?%s:error=ENOTCONN:when=%d" % (call, number),
                 LOCKFS, "run", "--verbose", *DAY, node_path, "true"],
                env=dict(os.environ, ASAN_OPTIONS="detect_leaks=0"), text=True, stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT, start_new_session=True)
            said = next((line for line in start.stdout if "not running" in line), "")
            if said:
                os.killpg(start.pid, signal.SIGKILL)
            finish(start)
            t.run([LOCKFS, "jobs", "--forget", node_path])
            if not said and "INJECTED" not in t.cat(trace):
                break
            calls += 1
            # Status 70 means that the call came after the grant, so that each attempt lost its lock.
            if "retrying" not in said and start.returncode not in (0, 70):
                wrong.append((call, number, start.returncode, said))
    t.same((calls > 4, wrong), (True, []), "a start goes on whichever of its calls finds the daemon gone")


def record(node):
    machine = Machine()
    job = ("--record", node.path("recorded"))
    t.same([machine.run(*job, "-c", "exit 0")[0], machine.run("--shared", *job, "-c", "kill $$")[0],
            machine.run("--max-time", "100ms", *job, "sleep", "1000")[0], machine.run(job[-1], "true")[0]],
           [0, 143, 124, 0], "--record always runs")
    t.same(ends(node, "recorded"), ["exit 0", "signal 15", "signal 15 1"], "only runs with --record are recorded")


def zones(node):
    # It is the 10th in Los Angeles, and the 11th in Tokyo.
    now = "2020-06-10 20:00:00"
    west, east = Machine(now, "America/Los_Angeles"), Machine(now, "Asia/Tokyo")
    job = (*DAY, node.path("zones"))
    holder = t.flock_file(job[-1], t.EXCLUSIVE)
    first = west.start(*job, "-c", "echo $TZ")
    await_waiters(node, 1)
    second = east.start(*job, "-c", "echo $TZ")
    await_waiters(node, 2)
    os.close(holder)
    t.same([finish(first), finish(second)], [(0, "America/Los_Angeles\n"), (75, "")],
           "two machines whose dates differ run a new job once")
    east.set("2020-06-11 08:00:00")
    t.same(east.run(*job, "-c", "echo $TZ"), (0, "Asia/Tokyo\n"),
           "the next day begins in the job's zone, and the command keeps its own TZ")
    check_result(Machine(now, TZDIR=t.base()).run(*job, "true"), 69, "tzdata", "a machine without the job's zone refuses")
    east.set("2020-06-12 08:00:00")
    east.run("--time-zone", "Europe/Berlin", *job, "true")
    check_result(east.run("--verbose", *job, "true"), 75, "2020-06-12 00:00:00 CEST", "--time-zone replaces the job's zone")
    check_result(Machine(zone="Europe/Berlinn").run(*DAY, node.path("typo"), "true"), 69, "--time-zone",
                 "an unknown TZ is not taken for UTC")


def zone_of_cron(node):
    """Cron follows /etc/localtime, whatever TZ is."""
    noon = "@%d" % calendar.timegm(time.strptime(NOON, "%Y-%m-%d %H:%M:%S"))
    fields = t.run(["env", "-u", "TZ", "date", "-d", noon, "+%M %H * * *"]).stdout.strip()
    machine = Machine(zone="ODD-3:20")
    job = ("--once-per", fields, node.path("elsewhere"), "true")
    for code in (0, 75):
        check_result(machine.run(*job), code, "--time-zone", "a start that is due only in this machine's zone warns, with %d" % code)
    machine.set("2020-06-10 12:30:00")
    t.same(machine.run(*job), (75, ""), "a start that is due in neither zone does not warn")
    t.same(Machine().run("--time-zone", "Asia/Kathmandu", *job[:2], node.path("chosen"), "true"), (0, ""),
           "a zone that was chosen needs no warning")


def periods_end(node):
    machine = Machine()
    job = ("--label", "x", *DAY, node.path("late"))
    first = machine.hold(*job)
    waiter = machine.start(*job, "printenv", "LOCKFS_DUE")
    await_waiters(node, 1)
    machine.set("2020-06-11 00:30:00")
    await_waiters(node, 0)
    finish(first, "1")
    t.same(finish(waiter), (0, "1591747200\n"), "a run that fails after its period is taken over for that period")

    machine.set(NOON)
    job = ("--label", "x", *DAY, node.path("hung"))
    hung = machine.hold(*job)
    waiter = machine.start(*job, "echo", "ran")
    await_waiters(node, 1)
    machine.set("2020-06-11 03:00:00")
    await_waiters(node, 0)
    later = machine.start(*job, "echo", "ran")
    t.same(finish(waiter), (75, ""), "a waiter leaves silently when a start of a later period takes its place")
    machine.set("2020-06-12 00:00:00")
    check_result(finish(later), 76, "was over before the lock was free",
                 "a waiter behind an earlier period's run reports that its period is over")
    await_waiters(node, 0)
    waiter = machine.start(*job, "echo", "ran")
    await_waiters(node, 1)
    machine.set("2020-06-13 00:00:00")
    t.same((finish(hung, "0")[0], finish(waiter)[0], ends(node, "hung")), (0, 76, ["exit 0"]),
           "a waiter that is granted the lock after its period does not run")
    t.same(machine.run(*job, "true"), (0, ""),
           "a success that ends in a later period does not count for the later period")

    os.mkdir(t.base() + "/unmounted")
    waiter = machine.start("--verbose", "--retry-every", "100ms", *DAY, t.base() + "/unmounted/job", "true")
    waiter.stdout.readline()
    machine.set("2020-06-15 00:00:00")
    t.same(finish(waiter)[0], 69, "--retry-every ends with the period, too")


def wrong_clocks(node):
    check_result(Machine("2200-01-01 12:00:00").run(*DAY, node.path("ahead"), "true"), 76, "clock",
                 "a period that has not come is refused")
    Machine("9999-12-31 23:59:60").run("--record", node.path("absurd"), "true")
    # The status of `jobs` is 1, because the jobs of 2020 are overdue.
    t.same([t.run([LOCKFS, command, "--mount", node.mount]).returncode for command in ("jobs", "log")], [1, 0],
           "a run with an absurd clock does not break `jobs` or `log`")

    machine = Machine("2020-06-11 03:00:00")
    alone = t.Node(environment=dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=machine.clock)).start()
    job = (*DAY, alone.path("nightly"), "true")
    machine.run(*job)
    machine.set(NOON)
    machine.run(*job)
    machine.set("2020-06-11 03:00:00")
    check_result(machine.run("-E", "0", *job), 76, "a clock was wrong", "a day that the only voter has run early is not skipped silently")


def ticks_of(process):
    return sum(map(int, t.cat("/proc/%d/stat" % process.pid).rsplit(")", 1)[1].split()[11:13]))


def idle(node):
    """cron gives a job /dev/null as its input, which is always readable."""
    started = t.base() + "/idle"
    job = (*DAY, node.path("idle"), "sh", "-c", "touch %s; exec sleep 600" % started)
    runs = [Machine().start(*job)]
    t.wait_until(lambda: os.path.exists(started))
    runs.append(Machine().start(*job))
    t.wait_until(lambda: "idle" in t.cat(node.path("waiters")))
    before = [ticks_of(run) for run in runs]
    time.sleep(1)
    t.same([ticks_of(run) - ticks < 5 for run, ticks in zip(runs, before)], [True, True],
           "neither the run of a job nor its waiter keeps a processor busy")
    for run in reversed(runs):
        run.terminate()
        finish(run)


def usage(node):
    for words in (("--attempts", "2"), ("--pause", "1s"), ("--time-zone", "UTC"), ("--once-per", "fortnight"), ("--shared", *DAY),
                  ("--slots", "2", *DAY), *(("--attempts", number, *DAY) for number in ("0", "-1", "1.5", "4294967297")),
                  *(("--time-zone", zone, *DAY) for zone in ("", "Berlin", "UTC+2", "Europe", "../../../etc/passwd"))):
        check_result(Machine().run(*words, node.path("usage"), "true"), 64, words[0],
                     "wrong usage exits with 64: " + " ".join(words))


def synonyms(node):
    for synonym, word in (("hourly", "hour"), ("daily", "day"), ("weekly", "week"), ("monthly", "month")):
        lock = node.path("per-" + word)
        t.same(Machine().run("--once-per", synonym, lock, "true"), (0, ""), "--once-per accepts " + synonym)
        t.ok('"period": "%s"' % word in t.run([LOCKFS, "jobs", "--json", lock]).stdout, "%s is recorded as %s" % (synonym, word))
        t.same(Machine().run("--once-per", word, lock, "true"), (75, ""), "%s and %s are the same job" % (synonym, word))


def test():
    node = t.Node().start()
    for part in (once, expression, names, unreadable_record, early, attempts, pauses, catching_up, pool, no_repeat, operators,
                 other_holders, outages, outage_at_each_call, record, zones, zone_of_cron, periods_end, wrong_clocks, idle,
                 usage, synonyms):
        t.note(part.__name__)
        part(node)


t.main(test)
