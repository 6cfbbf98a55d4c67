#!/usr/bin/python3 -B
"""`lockfs run --once-per` and `--record`: attempts, time zones, and waiters whose period ends."""

import calendar
import os
import subprocess
import time

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
DAY = ("--once-per", "day")
NOON = "2020-06-10 12:00:00"


class Machine:
    """The environment of a machine with a wall clock, in UTC, and a time zone of its own."""

    def __init__(self, now=NOON, zone="UTC", **variables):
        self.clock = "%s/clock%d" % (t.base(), time.monotonic_ns())
        self.env = dict(os.environ, **t.preload("shift_clock"), LOCKFS_TEST_CLOCK=self.clock, TZ=zone, **variables)
        self.set(now)

    def set(self, now):
        with open(self.clock + ".new", "w") as file:
            file.write(str(calendar.timegm(time.strptime(now, "%Y-%m-%d %H:%M:%S")) - int(time.time())))
        os.rename(self.clock + ".new", self.clock)

    def start(self, *words):
        return subprocess.Popen([LOCKFS, "run", *words], env=self.env, text=True, stdin=subprocess.PIPE,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def hold(self, *words):
        """A run that lasts until finish() gives it its exit status."""
        process = self.start(*words, "sh", "-c", "trap 'exit 0' TERM; echo; read status; exit $status")
        process.stdout.readline()
        return process

    def run(self, *words):
        return finish(self.start(*words))


def finish(process, status=None):
    """The exit status and the output."""
    if status is None:
        process.wait(60 * t.SLOW)
    said = process.communicate(status, timeout=60 * t.SLOW)[0]
    return process.returncode, said


def says(result, code, words, label):
    t.same((result[0], words if words in result[1] else result[1]), (code, words), label)


def ends(node, name):
    """How the recorded runs of a job have ended."""
    found, path = [], None
    for line in t.cat(node.path(".lockfs", "jobs")).splitlines():
        fields = dict(word.split("=", 1) for word in line.split())
        path = fields.get("path", path)
        if fields["kind"] == "run" and path == "/" + name:
            found.append(" ".join(fields[key] for key in ("end", "code", "overtime") if key in fields))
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
    t.ok(" period=%s " % weekdays.replace(" ", r"\040") in t.cat(node.path(".lockfs", "jobs")),
         "the job remembers a long expression")
    t.same(run("2020-06-15 04:00:00", "0 3 * * 1-5"), (75, ""), "another spelling is the same schedule")
    t.ok(weekdays in run("2020-06-15 04:00:00", "0 3 * * *")[1], "another schedule on the same lock is reported")
    says(Machine().run("--once-per", "30", "3", "*", "*", "*", node.path("bare.lock"), "--", "true"), 69, "need quotes",
         "an expression without quotes gets a hint")
    says(run(NOON, "0 24 * * *"), 64, "in the hour, '24'", "a wrong expression is refused with its field")
    says(Machine(zone="Europe/Berlin").run("--once-per", "* 2 25-31 3 */7", node.path("never.lock"), "true"), 64,
         "never due", "an hour that summer time always skips is refused")


def once(node):
    machine = Machine()
    os.mkdir(node.path("lock"))
    for name in ("file.lock", "lock", "files/job"):
        job = (*DAY, node.path(name))
        t.same([machine.run(*job, "test", word) for word in ("", "x", "")], [(1, ""), (0, ""), (75, "")],
               name + ": a failure is repeated, and a success is not, silently")
        t.same(ends(node, name), ["exit 1", "exit 0"], name + ": both runs are recorded")
    job = (*DAY, node.path("file.lock"))
    holder = t.flock_file(job[-1], t.EXCLUSIVE)
    says(machine.run("--verbose", "-E", "0", *job, "test"), 0, "done already",
         "the name is a file for flock, and a job that is done does not wait for it")
    os.close(holder)
    os.unlink(job[-1])
    t.same(machine.run(*job, "test"), (75, ""), "the record outlasts the file")
    t.same(Machine("2020-06-11 00:00:00").run(*job, "test", "x"), (0, ""), "the job runs again on the next day")
    t.same(machine.run(*job, "test"), (75, ""), "a machine whose clock is behind still finds its day done")
    crowd = [machine.start(*DAY, node.path("crowd"), "echo", "ran") for _ in range(6)]
    t.same(sorted(map(finish, crowd)), [(0, "ran\n")] + [(75, "")] * 5, "of six at once, one runs")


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
        says(result, 75, "'true'", "another command that %s is not skipped silently" % name)
    machine.run("--once-per", "hour", node.path("rotate"), "true")
    says(machine.run(*DAY, node.path("rotate"), "true"), 75, "once per hour",
         "a job with another period is not skipped silently")

    os.link(node.path("rotate"), node.path("alias"))
    says(machine.run(*DAY, node.path("alias"), "true"), 66, "hard link", "a hard link does not borrow another job's success")

    if os.geteuid() == 0:
        os.mkdir(t.base() + "/volume")
        result = t.run(["unshare", "--mount", "sh", "-c", 'mount --bind "$1" "$2" && "$0" run --once-per day "$2" true',
                        LOCKFS, node.path("db"), t.base() + "/volume"], env=Machine(zone="Asia/Tokyo").env)
        t.same((result.returncode, result.stderr), (75, ""), "a container that mounts only the lock finds the job's zone")


def early(node):
    result = Machine("2020-06-10 23:59:58").run("--timeout", "1s", *DAY, node.path("early"), "date", "+%d")
    t.same(result, (0, "11\n"), "a start that counts for the next period waits for it, apart from --timeout")


def attempts(node):
    machine = Machine()
    job = (*DAY, node.path("failing"))
    crowd = sorted(map(finish, [machine.start(*job, "false") for _ in range(4)]))
    t.same([code for code, _ in crowd], [1, 1, 76, 76], "a failing job gets two attempts")
    says(crowd[-1], 76, "used up", "later runs say that the attempts are used up")
    t.same(machine.run("-E", "0", *job, "true")[0], 76, "-E does not hide that the attempts are used up")
    t.same(machine.run("--attempts", "3", *job, "true"), (0, ""), "--attempts 3 gives a failed job another attempt")

    job = ("--attempts", "1", *DAY, node.path("killed"))
    first = machine.hold(*job)
    first.kill()
    finish(first)
    t.same((machine.run(*job, "true")[0], ends(node, "killed")), (76, ["killed"]), "--attempts 1 is at most once")

    job = (*DAY, node.path("lost"))
    first = machine.hold(*job)
    t.run([LOCKFS, "break", job[-1]])
    t.same((finish(first)[0], machine.run(*job, "true")[0], ends(node, "lost")), (70, 0, ["lock_lost", "exit 0"]),
           "a run that loses its lock is no success, whatever its status")

    job = (*DAY, node.path("removed"))
    first = machine.hold(*job)
    os.unlink(job[-1])
    t.same(machine.run("--try", *job, "true"), (75, ""), "a job whose file is removed does not run beside itself")
    second = machine.start(*job, "echo", "ran")
    finish(first, "1")
    t.same(finish(second), (0, "ran\n"), "a job whose file was removed is taken over when it fails")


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
    says(Machine(now, TZDIR=t.base()).run(*job, "true"), 69, "tzdata", "a machine without the job's zone refuses")
    east.set("2020-06-12 08:00:00")
    east.run("--time-zone", "Europe/Berlin", *job, "true")
    says(east.run("--verbose", *job, "true"), 75, "2020-06-12 00:00:00 CEST", "--time-zone replaces the job's zone")
    says(Machine(zone="Europe/Berlinn").run(*DAY, node.path("typo"), "true"), 69, "--time-zone",
         "an unknown TZ is not taken for UTC")


def periods_end(node):
    machine = Machine()
    job = (*DAY, node.path("hung"))
    hung = machine.hold(*job)
    for day, code, words, label in (
            ("11", 75, "", "a waiter gives up silently while the run of its own period goes on"),
            ("12", 76, "was over before the lock was free",
             "a waiter behind an earlier period's run reports that its period is over")):
        waiter = machine.start(*job, "echo", "ran")
        await_waiters(node, 1)
        machine.set("2020-06-%s 00:00:00" % day)
        result = finish(waiter)
        says(result, code, words or result[1] and "nothing", label)
        await_waiters(node, 0)
    waiter = machine.start(*job, "echo", "ran")
    await_waiters(node, 1)
    machine.set("2020-06-13 00:00:00")
    t.same((finish(hung, "0")[0], finish(waiter)[0], ends(node, "hung")), (0, 76, ["exit 0"]),
           "a waiter that is granted the lock after its period does not run")
    t.same(machine.run(*job, "true"), (0, ""),
           "a success that ends in a later period does not count for the later period")

    waiter = machine.start("--verbose", "--retry-every", "100ms", *DAY, t.base() + "/nowhere", "true")
    waiter.stdout.readline()
    machine.set("2020-06-15 00:00:00")
    t.same(finish(waiter)[0], 69, "--retry-every ends with the period, too")


def wrong_dates(node):
    says(Machine("2200-01-01 12:00:00").run(*DAY, node.path("ahead"), "true"), 76, "clock",
         "a period that has not come is refused")
    Machine("9999-12-31 23:59:60").run("--record", node.path("absurd"), "true")
    t.same([t.run([LOCKFS, command, "--mount", node.mount]).returncode for command in ("jobs", "log")], [0, 0],
           "a run with an absurd date spoils no report")

    machine = Machine("2020-06-11 03:00:00")
    alone = t.Node(environment=dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=machine.clock)).start()
    job = (*DAY, alone.path("nightly"), "true")
    machine.run(*job)
    machine.set(NOON)
    machine.run(*job)
    machine.set("2020-06-11 03:00:00")
    says(machine.run("-E", "0", *job), 76, "a clock was wrong", "a day that the only voter has run early is not skipped silently")


def usage(node):
    for words in (("--attempts", "2"), ("--time-zone", "UTC"), ("--once-per", "fortnight"), ("--shared", *DAY),
                  ("--slots", "2", *DAY), *(("--attempts", number, *DAY) for number in ("0", "-1", "1.5", "4294967297")),
                  *(("--time-zone", zone, *DAY) for zone in ("", "Berlin", "UTC+2", "Europe", "../../../etc/passwd"))):
        says(Machine().run(*words, node.path("usage"), "true"), 64, words[0],
             "wrong usage exits with 64: " + " ".join(words))


def test():
    node = t.Node().start()
    for part in (once, expression, names, early, attempts, record, zones, periods_end, wrong_dates, usage):
        t.note(part.__name__)
        part(node)


t.main(test)
