#!/usr/bin/python3 -B
"""Tests how the runs of jobs are recorded, and how `lockfs jobs` shows them (rule C25).

The first part records runs directly through the ioctls of lockfs.h. The others use `lockfs run`.
"""

import concurrent.futures
import fcntl
import json
import os
import re
import struct
import subprocess
import time
import urllib.error
import urllib.request

import lockfs_test as t

SETS_ZONE, ANY_OWNER = 1, 2
SIGNAL, OVERTIME, LOST = 0x100, 0x200, 0x400
METRICS_JOBS = 1024
NOW = int(time.time())
ALICE, BOB, TEAM = 1, 65534, 4100

NOBODY = 65534
# The period is so long that it does not end during the test.
ONCE = ("--try", "--pause", "0", "--once-per", "36500d")


def begin(fd, flags=0, zone=b"UTC", due=NOW, period=b"20s"):
    fcntl.ioctl(fd, t.IOC_BEGIN_RUN,
                struct.pack("qqqII16s64s", due, NOW - 10, NOW + 10, 2, flags, period, zone))


def end(fd, how):
    fcntl.ioctl(fd, t.IOC_END_RUN, struct.pack("I", how))


def run(path, how=0, flags=0, zone=b"UTC"):
    """Records one run with the result `how`. If that is None, the lock is released without reporting a result."""
    fd = os.open(path, os.O_RDONLY | (0 if os.path.exists(path) else os.O_CREAT), 0o644)
    try:
        t.label(fd, b"nightly.sh", b"for a test")
        t.flock(fd, fcntl.LOCK_EX)
        begin(fd, flags, zone)
        if how is not None:
            end(fd, how)
        t.flock(fd, fcntl.LOCK_UN)
    finally:
        os.close(fd)


def jobs_in(text):
    jobs = {}
    for line in text.splitlines():
        words = {key: str(value) for key, value in json.loads(line).items()}
        if words["kind"] == "job":
            job = jobs[words["path"]] = dict(words, list=[])
        else:
            job["list"].append(words)
    return jobs


def job_of(node, path):
    return jobs_in(node.cat(".lockfs", "jobs")).get(path)


def ends(node, path):
    return [(one["end"], one.get("code"), one.get("overtime")) for one in job_of(node, path)["list"]]


def periods(node):
    path = node.path("night ly.lock")
    run(path, 3)
    run(path, 0)
    t.fails("EALREADY", "beginning a run after a success", run, path)
    job = job_of(node, r"/night\040ly.lock")
    t.same([job[key] for key in ("period", "zone", "attempts", "done", "runs", "failures")],
           ["20s", "UTC", "2", "1", "2", "1"], "the line of a job counts its runs")
    t.same([(one["code"], one["command"], one["reason"]) for one in job["list"]],
           [(code, "nightly.sh", r"for\040a\040test") for code in "30"],
           "each run has its status and the label of its claim")
    t.same(os.getxattr(node.path(), "user.lockfs.job.night ly.lock").decode().split(',"last_stop":')[0],
           node.cat(".lockfs", "jobs").splitlines()[0][:-1] + ',"attempts_used":2', "the directory has the line of the job")
    t.fails("ENODATA", "reading the job attribute of a name that never ran",
            os.getxattr, node.path(), "user.lockfs.job.x")
    t.fails("EXDEV", "beginning a run in another time zone", run, path, 0, 0, b"Asia/Tokyo")
    t.fails("EALREADY", "repeating a done period by setting a new zone", run, path, 0, SETS_ZONE, b"Asia/Tokyo")
    os.unlink(path)
    t.fails("EALREADY", "repeating a done period after the file was removed", run, path)
    jobs = node.path(".lockfs", "jobs")
    for line in ("forget\n", "forget x\n", "forget /a b\n", "forget /\\9\n", "forget /" + "x" * 5000):
        t.fails("EINVAL", "writing %r to `jobs`" % line[:12], t.put, jobs, line)
    t.fails("ENOENT", "forgetting an unknown job", t.put, jobs, "forget /x\n")
    t.put(jobs, "forget /night\\040ly.lock\n")
    t.same(t.outcome(run, path), None, "a job that is forgotten runs again")


@t.without_fencing("the test tries to end a run whose lock it has lost")
def ways_to_end(node):
    os.mkdir(node.path("db"))
    run(node.path("db", "one"), None)
    run(node.path("db", "two"), SIGNAL | OVERTIME | 15)
    t.same(ends(node, "/db"), [("killed", None, None), ("signal", "15", "1")],
           "all names of a lock are one job, with the end of each run")
    t.fails("ECANCELED", "beginning a third attempt", run, node.path("db", "one"))
    os.mkdir(node.path("files", "deep"))
    run(node.path("files", "deep", "a"), LOST)
    t.ok(b'"failures":1,' in os.getxattr(node.path("files", "deep"), "user.lockfs.job.a"),
         "an ordinary directory has the jobs of its files")
    fd = t.plain(node.path("files", "deep", "a"))
    t.fails("ENODATA", "beginning a run without a claim", begin, fd)
    t.flock(fd, fcntl.LOCK_EX)
    t.fails("ENODATA", "ending a run that has not begun", end, fd, 0)
    t.fails("EINVAL", "beginning a run that is due outside its period", begin, fd, 0, b"UTC", NOW + 10)
    t.fails("EINVAL", "beginning a run with a control character in its zone", begin, fd, 0, b"a\n")
    begin(fd)
    t.fails("EBUSY", "beginning a second run on one claim", begin, fd)
    t.fails("EBUSY", "forgetting a running job", t.put, node.path(".lockfs", "jobs"),
            "forget /files/deep/a\n")
    t.force(node.path("files", "deep", "a"))
    t.fails("ESTALE", "ending a run as a success after the loss of its lock", end, fd, 0)
    os.close(fd)
    t.same(ends(node, "/files/deep/a"), [("lock_lost", None, None)] * 2,
           "a run that has lost its lock is recorded as lock_lost")


def users(node):
    t.AGENT_CALLS["run"] = run
    alice, bob = t.Agent(ALICE), t.Agent(BOB)
    path = node.path("alice.lock")
    alice.close(alice.open(path, os.O_CREAT, 0o644))
    t.fails("EACCES", "beginning a run on a file that the user may only read", bob.run, path, 0, ANY_OWNER)
    alice.chmod(path, 0o666)
    t.fails("EPERM", "running another user's job without ANY_OWNER", bob.run, path)
    bob.run(path, 0, ANY_OWNER)
    t.fails("EPERM", "the owner's run of a period that another user has run", alice.run, path)
    t.fails("EALREADY", "the owner's run with ANY_OWNER of a period that another user has run",
            alice.run, path, 0, ANY_OWNER)
    t.fails("EPERM", "forgetting another user's job", bob.put, node.path(".lockfs", "jobs"),
            "forget /alice.lock\n")
    alice.put(node.path(".lockfs", "jobs"), "forget /alice.lock\n")

    os.mkdir(node.path("team"), 0o750)
    os.chown(node.path("team"), 0, TEAM)
    run(node.path("team", "a"))
    seen = jobs_in(bob.cat(node.path(".lockfs", "jobs")))
    t.same(("/db" in seen, "/team" in seen), (True, False), "a user sees only the jobs of readable locks")
    member = t.run(["setpriv", "--reuid=%d" % BOB, "--regid=%d" % BOB, "--groups=%d" % TEAM,
                    "cat", node.path(".lockfs", "jobs")])
    t.ok("/team" in jobs_in(member.stdout), "a user sees the jobs of locks that a supplementary group may read")
    t.fails("ENODATA", "reading the job attribute of an unreadable lock",
            bob.getxattr, node.path(), "user.lockfs.job.team")


def restart(node):
    fd = t.flock_file(node.path("cut.lock"), fcntl.LOCK_EX)
    begin(fd)
    before = job_of(node, "/db")
    node.kill()
    t.outcome(os.close, fd)
    node.start()
    t.same(job_of(node, "/db"), before, "records outlast a crash of the daemon")
    t.same(ends(node, "/cut.lock"), [("lock_lost", None, None)], "a crash of the daemon ends a run as lock_lost")


def job_samples(text):
    """Returns the metrics of jobs as {escaped path: {name without "lockfs_job_": value}}."""
    found = {}
    for name, path, value in re.findall(r'^lockfs_job_(\w+)\{path="(.*)"\} (\S+)$', text, re.M):
        found.setdefault(path, {})[name] = float(value)
    return found


def metrics(node):
    def samples():
        return job_samples(node.cat(".lockfs", "metrics"))

    run(node.path("seen"), 1)
    run(node.path("seen"), 0)
    job = job_of(node, "/seen")
    start, stop = (int(job["list"][-1][key]) for key in ("start", "stop"))
    t.same(samples()["/seen"],
           {"last_start_time_seconds": start / 1000, "last_success_time_seconds": stop / 1000,
            "last_duration_seconds": (stop - start) / 1000, "running": 0, "runs_total": 2,
            "failures_total": 1, "period_seconds": 20, "paused": 0, "deadline_time_seconds": int(job["deadline"])}, "the metrics of a job say what its record says")
    for period, seconds in (("day", 86400), ("week", 7 * 86400), ("month", 31 * 86400)):
        fd = t.flock_file(node.path(period), fcntl.LOCK_EX)
        begin(fd, period=period.encode())
        got = samples()["/" + period]
        t.same([got.get(name) for name in ("period_seconds", "running", "last_success_time_seconds", "last_duration_seconds")],
               [seconds, 1, 0, None], "the metrics show a first run that is in progress, once per " + period)
        os.close(fd)

    run(os.fsencode(node.path()) + b'/a "b"\\\n\xff\xc3\xa4')
    t.ok(r'/a \"b\"\\134\\012\\377ä' in samples(), "a path is escaped, and valid UTF-8")
    for ending in "12":
        run(node.path("x" * 250 + ending))
    t.same(len([path for path in samples() if re.fullmatch(r"/x{150,200}\\\\\.\.\.#\d+", path)]), 2,
           "long paths are truncated, but remain distinct")
    os.mkdir(node.path("secret"), 0o700)
    run(node.path("secret", "lock"))
    t.ok("secret" not in node.cat(".lockfs", "metrics") and "#" + job_of(node, "/secret")["id"] in samples(),
         "a private job has its id in the place of its path")


def scrape(address):
    """Returns None if the event loop has not answered within a second, as on a slow machine."""
    try:
        with urllib.request.urlopen("http://%s/metrics" % address) as answer:
            return answer.read().decode()
    except urllib.error.HTTPError as error:
        if error.code != 503:
            raise
        return None


def too_many_for_metrics():
    address = "%s:7102" % t.own_address()
    node = t.Node("--metrics-listen", address).start()
    run(node.path("oldest"))
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        list(pool.map(run, [node.path("%04d" % number + "\\" * 250) for number in range(METRICS_JOBS + 1)]))
    texts = {"/metrics": t.wait_until(lambda: scrape(address)), ".lockfs/metrics": node.cat(".lockfs", "metrics")}
    for name, text in texts.items():
        samples = job_samples(text)
        t.same((len(samples), {len(one) for one in samples.values()}, "/oldest" in samples,
                "\nlockfs_jobs_left_out 2\n" in text), (METRICS_JOBS, {9}, True, True),
               name + " has the oldest jobs in full, and counts those that it leaves out")


def backup(node):
    os.mkdir(node.path("removed"), 0o700)
    run(node.path("removed", "a"))
    os.rmdir(node.path("removed"))
    fd = t.flock_file(node.path("cut.lock"), fcntl.LOCK_EX)
    begin(fd)
    saved, damaged = t.base() + "/saved", t.base() + "/damaged"
    text = node.cat(".lockfs", "backup")
    before = job_of(node, "/db")
    os.close(fd)
    t.put(saved, text, os.O_WRONLY | os.O_CREAT)
    t.put(damaged, text.replace(":UTC", ":UTC x", 1), os.O_WRONLY | os.O_CREAT)
    line = 1 + text[:text.index(":UTC")].count("\n")
    refused = t.start_refused(t.Node(), "--restore", damaged, "--others-stopped")
    t.ok(refused.returncode and "is damaged or truncated, at or before line %d;" % line in refused.stderr,
         "a backup with a damaged record is refused, by its line")
    restored = t.Node().start("--restore", saved, "--others-stopped")
    t.same(dict(job_of(restored, "/db"), id=None, deadline=None), dict(before, id=None, deadline=None),
           "a restored cluster has the records")
    t.same(ends(restored, "/cut.lock")[-1][0], "node_lost",
           "a restored cluster records a run that was in progress as node_lost")
    t.put(restored.path(".lockfs", "jobs"), "forget /removed\n")
    if os.geteuid() == 0:
        history = restored.path(".lockfs", "history")
        t.same(["/removed" in text for text in (t.cat(history), t.Agent(BOB).cat(history))], [True, False],
               "the history hides from users a job whose lock was removed before the backup")


def by_requests():
    """Records of jobs, through the requests of lockfs.h and `.lockfs/jobs` (rule C25)."""
    node = t.Node().start()
    periods(node)
    ways_to_end(node)
    if os.geteuid() == 0:
        users(node)
    metrics(node)
    restart(node)
    too_many_for_metrics()
    backup(node)


def lockfs(*args, **named):
    return t.run([t.for_all_users(t.BUILD + "/lockfs"), *args], **named)


def jobs(node, *args, **named):
    return lockfs("jobs", "--mount", node.mount, *args, **named)


def line_of(node, name):
    return next((line for line in jobs(node).stdout.splitlines() if line.startswith(name + " ")), "")


def listing(node):
    t.ok("--record" in jobs(node).stdout, "lockfs jobs without jobs says how one is recorded")
    t.same(json.loads(jobs(node, "--json").stdout), [], "lockfs jobs --json without jobs prints an empty array")
    lockfs("run", *ONCE, node.path("nightly"), "-c", "exit 3")
    t.ok(" exit 3  never" in line_of(node, "nightly"), "a failed job has its status, and no success")
    lockfs("run", *ONCE, node.path("nightly"), "--", "true")
    t.ok(" ok " in line_of(node, "nightly"), "the second attempt has succeeded")
    t.ok("  +  " in jobs(node, "nightly").stdout, "the strip marks a success at a later attempt")
    job = json.loads(jobs(node, "--json", "nightly").stdout)
    t.same(([run["code"] for run in job["last_runs"]], job["periods"][0]["outcome"], job["user"]),
           ([3, 0], "later_success", "root"), "--json has the runs, the periods and the user")

    busy = subprocess.Popen([t.BUILD + "/lockfs", "run", "--record", node.path("a b"), "--", "cat"],
                            stdin=subprocess.PIPE)
    t.ok(t.comes_true(lambda: " running " in line_of(node, "a b")), "a job is shown while it runs")
    t.same(jobs(node, "--forget", "a b").returncode, 75, "--forget of a running job exits with 75")
    busy.communicate()
    t.same(jobs(node, "--forget", "a b").returncode, 0, "--forget succeeds after the run")


def health(node):
    def state(name):
        result = jobs(node, "--json", name)
        return result.returncode, json.loads(result.stdout)["state"]

    os.mkdir(node.path("directory"))
    for name in ("file", "directory"):
        lockfs("run", *ONCE, "--attempts", "1", node.path(name), "--", "false")
        t.same(state(name), (1, "overdue"), "a job whose attempts have failed is overdue at once: " + name)
        lockfs("lock", "--reason", "freeze", node.path(name))
        t.same(state(name), (0, "paused"), "a job whose lock is held by hand is paused: " + name)
        t.ok(line_of(node, name).endswith(" paused"), "the list shows the pause: " + name)
        lockfs("unlock", node.path(name))
        t.same(state(name), (1, "overdue"), "a pause does not excuse a failure before it: " + name)
    for command, wanted in (("false", (1, "failed")), ("true", (0, "ok"))):
        lockfs("run", "--record", node.path("recorded"), "--", command)
        t.same(state("recorded"), wanted, "a job without a period is judged by its last run: " + command)
    lockfs("run", "--once-per", "0 0 29 2 *", "--time-zone", "UTC", node.path("leap"), "--", "true")
    shown = jobs(node, "leap")
    t.ok(shown.returncode == 0 and "at '0 0 29 2 *' in UTC" in shown.stdout and
         re.search(r"Next due: \d+-02-29 00:00 UTC", shown.stdout), "a job with an expression shows its next due time")


def names(node):
    os.mkdir(node.path("sub"))
    os.symlink(node.mount, t.base() + "/link")
    t.outcome(os.unlink, node.path("nightly"))
    for name, cwd in ((node.path("nightly"), "/"), ("link/nightly", t.base()), ("./nightly", node.mount),
                      ("../nightly", node.path("sub")), ("nightly", node.path("sub"))):
        t.same(lockfs("jobs", name, cwd=cwd).returncode, 0,
               "a job without a file is found as " + name.replace(node.mount, "MOUNT"))
    t.same(jobs(node, "--forget", "nightly", cwd=node.path("sub")).returncode, 66,
           "--forget does not guess at another directory")
    t.same(jobs(node, "night").returncode, 66, "an unknown job gives 66")
    t.same(lockfs("jobs", node.mount).stdout[:3], "JOB", "the mount point as a name lists all jobs")
    other = t.Node().start()
    t.same([lockfs("jobs", cwd=one.mount).stdout[:3] for one in (node, other)], ["JOB", "No "],
           "of several mounts, that of the working directory is meant")
    for args in (("a", "b"), ("--forget", "a", "b"), ("--forget",), ("",), ("x" * 5000,)):
        t.same(jobs(node, *args).returncode, 64, "wrong usage exits with 64: lockfs jobs %.20s" % " ".join(args))
    t.same(lockfs("jobs", "--mount", t.base()).returncode, 69, "lockfs jobs exits with 69 outside a lockfs")


def forgetting(node):
    t.same(jobs(node, "--forget", "nightly", user=NOBODY).returncode, 77, "another user cannot forget a job")
    t.same(jobs(node, "nightly", "--forget").returncode, 0, "the owner forgets a job, with the option last")
    t.same(lockfs("run", *ONCE, node.path("nightly"), "--", "true").returncode, 0, "a forgotten job runs again")


def damaged(_):
    os.mkdir(t.base() + "/.lockfs")
    with open(t.base() + "/.lockfs/jobs", "w") as file:
        file.write('{"kind":"job","path":"/a\033c\n' + r'{"kind":"job","path":"/b\\302\\233"}' + '\n{"kind":"later"}\n')
    result = lockfs("jobs", "--json", "--mount", t.base())
    t.same((result.returncode, [job["path"] for job in json.loads(result.stdout)]), (65, ["/b\x9b"]),
           "a damaged line gives 65, and the other lines are still shown")
    t.ok("line 1" in result.stderr and "not know" in result.stderr, "the message names what is left out")
    t.ok(result.stdout.isascii(), "JSON escapes terminal control characters")


def unknown_zone(_):
    t.put(t.base() + "/.lockfs/jobs",
          '{"kind":"job","path":"/a","period":"day","zone":"Mars/Olympus","runs":1,"deadline":99999999999}\n'
          '{"kind":"run","start":86400000,"period_begin":82800,"period_end":169200,"end":"exit","code":0}\n')
    result = lockfs("jobs", "--mount", t.base(), "a", env=dict(os.environ, TZ="UTC0"))
    t.same((result.returncode, "tzdata" in result.stderr), (0, True), "a zone that this machine lacks is reported")
    t.ok("1970-01-02 00:00:00 UTC" in result.stdout and "for each run" in result.stdout,
         "runs in an unknown zone are shown in local time, and no periods are guessed")


def by_tool():
    """Tests how `lockfs jobs` lists, finds and forgets the jobs that `lockfs run` has recorded."""
    node = t.Node().start()
    for part in (listing, health, names, forgetting, damaged, unknown_zone):
        t.note(part.__name__)
        part(node)


def monitoring():
    """`lockfs jobs` and `lockfs doctor` watch all jobs at once."""
    def check(code, messages, when):
        t.same([jobs(node, *form).returncode for form in ((), ("--json",), (node.mount,), ("good",))], [code, code, code, 0],
               "the list exits with %d, and a healthy job with 0, %s" % (code, when))
        found = json.loads(lockfs("doctor", "--json", node.mount).stdout)
        t.same([one["message"] for one in found if one["area"] == "jobs" and one["severity"] != "ok"], messages,
               "the doctor names exactly the failing jobs " + when)

    node = t.Node().start()
    lockfs("run", *ONCE, node.path("good"), "true")
    lockfs("run", *ONCE, "--attempts", "1", node.path("late"), "false")
    check(1, ["the job late is overdue"], "while a job is overdue")
    lockfs("lock", "--reason", "repair", node.path("late"))
    check(0, [], "while that job is paused")
    for number in range(6):
        lockfs("run", "--record", node.path("%d\nadvice" % number), "false")
    check(1, ["the job %d has failed" % number for number in range(5)] + ["in total, 6 jobs are overdue or have failed"],
          "after six jobs have failed")


def test():
    t.separately(by_requests, by_tool, monitoring)


t.main(test)
