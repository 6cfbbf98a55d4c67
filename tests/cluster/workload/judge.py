"""Decides whether lockfs has kept its promises in one round. Each check yields a sentence for every violation."""

import re
import signal
import time

import lockfs_test as t
from blackbox.machines import patiently

from .locks import TTL_S

# A daemon that was dead or frozen as a whole has this long to stop its jobs.
CATCH_UP_S = 2
# After a fault, a node has this long to reconnect and catch up.
RECOVERY_S = 1.5 * TTL_S
# After the last job, all locks must become free within this time. A manual lock may take 30 s to expire.
FREE_S = 60
# A holder that begins to release this soon after its node has last reached a quorum must be done before its pause.
IN_TIME_S = 0.4 * TTL_S
KILLED = 128 + signal.SIGKILL

# The error messages that are allowed with status 75. The scripts cannot tell a busy lock from an error themselves.
REFUSAL = re.compile(r"^$|cannot overwrite existing file|File exists|held |: free$")
PID_FILE_REFUSAL = re.compile(r"^$|Device or resource busy|write error: Stale file handle")
FCNTL_PROBE = """python3 -IS -c 'import fcntl; fcntl.lockf(1, fcntl.LOCK_EX | fcntl.LOCK_NB)' >>"$LOCK" """
READ_DATA = {"append": 'cat "$LOCK"', "increment": 'cat "$LOCK"',
             "insert": """sqlite3 -init /dev/null "$LOCK" 'select * from jobs' \
                          "select * from pragma_integrity_check where integrity_check != 'ok'" """}
READ_DATA["python_sqlite"] = READ_DATA["insert"]


def clock(at):
    return time.strftime("%T", time.localtime(at))


def describe(job, at):
    return "%s %s (%s)" % (clock(at), job.script, job.name)


class Judge:
    def __init__(self, troubles, probers, counts):
        """`counts` receives statistics, including the cases that a fault has excused."""
        self.troubles, self.probers, self.counts = troubles, probers, counts
        self.free_by = time.monotonic() + FREE_S

    # ---- excuses

    def is_unfenced(self, job, at):
        """Whether nothing could have stopped the job at that time. Only `lockfs run` needs no daemon for that."""
        return (not job.script.startswith("run") and
                self.troubles.had(job.host, "daemon_down", at - CATCH_UP_S * t.SLOW, at + 0.5))

    def has_lost_daemon(self, job):
        return self.troubles.had(job.host, "ended daemon_down", *job.lifetime())

    def is_disturbed(self, host, since, until):
        """Whether a fault has affected this machine, or so many others that no quorum was left."""
        affected = [each for each in self.probers if self.troubles.had(each, "cut stalled ended", since - RECOVERY_S, until)]
        return host in affected or len(affected) > len(self.probers) // 2

    def has_found_no_room(self, job, at, error):
        """Whether this is the error of a change during a fault that may have filled the disks."""
        return "No space left on device" in error and self.troubles.had(job.host, "stalled", at - RECOVERY_S, at)

    def has_crashed_twice(self, job, at, error):
        """Whether this is the error of a call during which several workers were killed."""
        return "Input/output error" in error and self.troubles.had(job.host, "stalled", at - RECOVERY_S, at)

    def reason_for_kill(self, lock, job, last_work):
        """Returns a legitimate reason for killing the job, or None. Only faults during the period in which its machine
        could not reach a quorum, around the job's last work, are considered. A slow or hanging disk, an outage of the
        whole cluster and the reboot of other machines do not justify a kill."""
        own = self.probers[job.host].answers
        since = max((began for began, end in own if end < last_work - 0.5), default=job.at["starts"])
        until = min((end for began, end in own if began > last_work + 0.5), default=time.time())
        had = lambda kinds: self.troubles.had(job.host, kinds, since - 1, until + 1)
        if "cancels" in job.at:
            return "its user cancelled it"
        if had("ended"):
            return "its daemon ended"
        if job.script == "run_on_loss_stop" and self.is_disturbed(job.host, since, until):
            return "it asked not to be paused"
        if until - since < 0.7 * TTL_S:
            return None
        if had("daemon_down"):
            return "it could not be paused"
        quorum_worked = any(since < began and end < until + 1 for other in self.probers if other != job.host
                            for began, end in self.probers[other].answers)
        if quorum_worked and had("cut worker_down") and until - since >= 0.8 * lock.survives_s:
            return "its node was silent while a quorum worked"
        return None

    # ---- checks

    def overlaps(self, record):
        """Finds jobs that worked after a later holder had begun. This uses the order of the lines, not timestamps."""
        holder, overlapping, excused = None, set(), set()
        for at, job, verb in record.lines:
            if verb == "begins":
                holder = job
            elif verb in ("works", "ends") and job is not holder and job not in overlapping:
                if self.is_unfenced(job, at) or self.is_unfenced(holder, holder.at["begins"]):
                    excused.add(job)
                else:
                    overlapping.add(job)
                    yield "%s works beside %s" % (describe(job, at), holder.name)
        self.counts["overlaps while a whole daemon was dead or frozen"] += len(excused)

    def old_tokens(self, record):
        largest = 0
        for job in record.holders():
            token, at = int(job.text["begins"]), job.at["begins"]
            if 0 < token <= largest and not self.is_unfenced(job, at):
                yield "%s has the token %d after %d" % (describe(job, at), token, largest)
            largest = max(largest, token)

    def needless_kills(self, record):
        for job in record.holders():
            if "ends" not in job.at:
                last_work = job.at.get("works", job.at["begins"])
                reason = self.reason_for_kill(record.lock, job, last_work)
                self.counts["kills because " + reason if reason else "kills without a reason"] += 1
                if not reason:
                    yield "%s exits with %s" % (describe(job, last_work), job.text["exits"])

    def kills_after_release(self, record):
        """Finds jobs that were killed although they had released their locks, or had begun to do so in time."""
        for job in record.holders():
            if "releases" not in job.at or "cannot-unlock-part" in job.at or self.has_lost_daemon(job):
                continue
            began = job.at["releases"]
            self.counts["releases on a node that was cut off"] += self.troubles.had(job.host, "cut", began, began)
            if job.result()[0] != KILLED:
                continue
            quorum_at = max((at for at, end in self.probers[job.host].answers if end < began), default=0)
            if "released" in job.at:
                yield "%s is killed after its release" % describe(job, job.at["released"])
            elif began - quorum_at > IN_TIME_S or self.troubles.had(job.host, "worker_down", began, began + TTL_S):
                self.counts["kills during a release that began late or had no worker"] += 1
            else:
                yield "%s is killed during a release that began %.1f s after the last quorum" % (
                    describe(job, began), began - quorum_at)

    def failed_checks(self, record):
        """Finds holders whose stat or fstat failed. A job that could note this was not paused, so it had its lock."""
        for at, job, error in record.failures["cannot-check"]:
            if not self.has_lost_daemon(job) and not self.has_crashed_twice(job, at, error):
                yield "%s: %s" % (describe(job, at), error)

    def failed_touches(self, record):
        """A touch is a change, so it may time out or find no room during a fault. No other error is allowed."""
        for at, job, error in record.failures["cannot-touch"]:
            if "Connection timed out" in error and self.is_disturbed(job.host, job.at["starts"], at):
                self.counts["touches that timed out"] += 1
            elif self.has_found_no_room(job, at, error):
                self.counts["touches on full disks"] += 1
            elif not self.has_lost_daemon(job) and not self.has_crashed_twice(job, at, error):
                yield "%s: %s" % (describe(job, at), error)

    def needless_pauses(self, pauses):
        self.counts["pauses"] += len(pauses)
        for host, since, until in pauses:
            if not self.is_disturbed(host, since, until):
                yield "%s a job on %s is paused for %.1f s" % (clock(since), host, until - since)

    def needless_errors(self, record):
        refusal = PID_FILE_REFUSAL if record.lock.scripts == "plain_pid_file" else REFUSAL
        for job in record.jobs.values():
            status, errors = job.result()
            if status == 0 or (status == 75 and refusal.search(errors)) or "cancels" in job.at:
                continue
            self.counts["errors"] += 1
            if not self.is_disturbed(job.host, *job.lifetime()):
                yield "%s exits with %s" % (describe(job, job.at["exits"]), job.text["exits"])

    def failed_releases(self, record):
        """Finds releases that failed although the node's daemon was running. A release does not need a quorum.
        Only the unlock of a part of a range needs room, as lockfs(5) says under LIMITS."""
        for at, job, error in record.failures["cannot-unlock-part"]:
            if self.has_found_no_room(job, at, error):
                self.counts["partial unlocks on full disks"] += 1
            elif not self.has_lost_daemon(job):
                yield "%s: %s" % (describe(job, at), error)
        for job in record.holders():
            if "cannot-release" in job.at and not self.has_lost_daemon(job):
                yield "%s: %s" % (describe(job, job.at["cannot-release"]), job.result()[1])

    def stuck_locks(self, record):
        """Finds a lock that is still held after the round. As on a disk, a lockfile may remain if its creator was
        killed or could not reach the file system. That can be the last holder, or a later job that never began to
        work."""
        machine = record.machines[0]
        probe = 'stat "$LOCK" 2>&1 | grep -q "No such file"' if record.lock.is_lockfile() else 'flock -n "$LOCK" true'
        if record.lock.scripts == "plain_pid_file":  # A refused job may leave a file, which the next one overwrites.
            probe = 'echo $$ >"$LOCK" && rm "$LOCK"'
        elif record.path.startswith("files/") and "python_" in record.lock.scripts:  # There flock ignores fcntl locks.
            probe += " && " + FCNTL_PROBE
        is_free = lambda: record.shell(machine, probe)[0] == 0
        if is_free():
            return
        last_grant = max((job.at["begins"] for job in record.holders()), default=0)
        if record.lock.is_lockfile() and any(job.at["exits"] > last_grant and self.has_lost_daemon(job)
                                             for job in record.jobs.values()):
            self.counts["lockfiles left behind while a daemon was dead or frozen"] += 1
        elif not patiently(is_free, max(1, self.free_by - time.monotonic())):
            yield " ".join(record.shell(machine, 'lockfs status "$LOCK"')[1].split())

    def wrong_data(self, record):
        """Checks that each confirmed change was applied exactly once, and each failed change at most once."""
        script, tried = record.lock.scripts, set(record.jobs)
        if script not in READ_DATA:
            return
        confirmed = {name for name in tried if record.jobs[name].result()[0] == 0}
        self.counts["confirmed changes of data"] += len(confirmed)
        for machine in record.machines:
            status, text = record.shell(machine, READ_DATA[script])
            found = text.split()
            if script == "increment":
                is_right = text.isdigit() and len(confirmed) <= int(text) <= len(tried)
            else:
                is_right = confirmed <= set(found) <= tried and len(found) == len(set(found))
            if status != 0 or not is_right:
                yield "%s reads %r after %d confirmed changes" % (machine, text, len(confirmed))
