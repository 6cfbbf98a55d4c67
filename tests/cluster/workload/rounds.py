"""Starts and ends the jobs of one round, and reads what they have recorded."""

import collections
import os
import shutil

import cluster_test as c
import lockfs_test as t

# A bystander, which has a locked file open without holding the lock.
READER = 'until [ -e stop ]; do exec 9<"$LOCK"; sleep 3; done'


def install(tool):
    """Copies the scripts and the tool to where every user can run them."""
    shutil.copytree(os.path.dirname(__file__), t.base() + "/bin")
    replace_tool(tool)


def replace_tool(tool):
    """Replaces the tool as a package does, so that running copies are not disturbed."""
    shutil.copy(tool, t.base() + "/bin/lockfs.new")
    t.shell('chmod -R a+rX "$BASE/bin"', BASE=t.base())
    os.rename(t.base() + "/bin/lockfs.new", t.base() + "/bin/lockfs")


class Job:
    """One run of a script. For each verb, `at` holds the time of the latest such line, and `text` the rest of it."""

    def __init__(self, name, script):
        self.name, self.script, self.host = name, script, name.split("-")[0]
        self.at, self.text = {}, {}

    def lifetime(self):
        return self.at["starts"], max(self.at.values())

    def result(self):
        """The exit status and the error output."""
        status, _, errors = self.text["exits"].partition(" ")
        return int(status), errors


class Record:
    """The log of one lock's jobs. It is a file outside lockfs, with lines of the form TIME JOB VERB [TEXT]."""

    def __init__(self, lock, path, file):
        self.lock, self.path, self.file = lock, path, file
        self.machines, self.jobs, self.lines, self.offset = [], {}, [], 0
        self.failures = collections.defaultdict(list)  # for each verb "cannot-...", the time, job and text of its lines

    def read(self):
        text = t.cat(self.file)
        end = text.rfind("\n") + 1
        for line in text[self.offset:end].splitlines():
            at, name, verb, *words = line.split()
            if verb == "starts":
                self.jobs[name] = Job(name, *words)
            job = self.jobs[name]
            job.at[verb], job.text[verb] = float(at), " ".join(words)
            self.lines.append((float(at), job, verb))
            if verb.startswith("cannot-"):
                self.failures[verb].append((float(at), job, job.text[verb]))
        self.offset = end

    def holders(self):
        return [job for _, job, verb in self.lines if verb == "begins"]

    def command(self, machine, *words):
        """The command line that runs `words` as the user of this lock, with its path in $LOCK."""
        return ["setpriv", "--reuid=%d" % self.lock.uid, "--regid=%d" % self.lock.uid, "--clear-groups",
                "env", "-C", os.path.dirname(self.file), "LC_ALL=C", "PATH=%s/bin:/usr/bin:/bin" % t.base(),
                "LOCK=" + machine.node.path(self.path), "RECORD=" + self.file, *words]

    def shell(self, machine, script):
        return machine.run(60, *self.command(machine, "sh", "-c", script))


class Round:
    """The locks and jobs of one round. The locks are new, since an earlier round may legitimately leave lockfiles."""

    def __init__(self, fleet, number, locks):
        self.machines = fleet.machines
        self.directory = "%s/round%d" % (t.base(), number)
        self.bystanders = []  # (machine, PID, lock path) of each process that must never be fenced
        t.shell('mkdir -m 777 "$ROUND"; mkfifo -m 666 "$ROUND/never"', ROUND=self.directory)
        records = {}
        for lock in locks:
            for machine in fleet.machines:
                folder, name = os.path.split(lock.path.format(host=machine))
                if name not in records:
                    records[name] = Record(lock, os.path.join(folder, "%d-%s" % (number, name)),
                                           "%s/%s.record" % (self.directory, name))
                    machine.must(*records[name].command(machine, "sh", "-ec", ': >"$RECORD"; ' + lock.setup))
                records[name].machines.append(machine)
        self.records = list(records.values())

    def start(self, rng, has_long_jobs):
        for record in self.records:
            lock, scripts = record.lock, record.lock.scripts.split()
            for machine in record.machines * lock.callers:
                scripts = scripts[1:] + scripts[:1]
                self._spawn_caller(record, machine, scripts, rng, has_long_jobs)
                if "flock_descriptor" in scripts:
                    self._spawn(record, machine, "bash", "-c", READER)
            if lock.rival:
                neighbour = self.machines[self.machines.index(record.machines[0]) - 1]
                self._spawn_caller(record, neighbour, [lock.rival], rng, has_long_jobs)

    def _spawn_caller(self, record, machine, scripts, rng, has_long_jobs):
        self._spawn(record, machine, "caller", *scripts, SEED=rng.randrange(1 << 15), REST_S=record.lock.rest_s,
                    LONG_PERCENT=record.lock.long_percent if has_long_jobs else 0,
                    PID_FILE="%s.%d.pid" % (machine, len(self.bystanders)))

    def _spawn(self, record, machine, *words, **environment):
        pid = machine.node.init.spawn(record.command(machine, "setsid", *words), self.directory + "/callers.log",
                                      {name: str(value) for name, value in environment.items()})
        self.bystanders.append((machine, pid, record.path))

    def stop(self):
        c.touch(self.directory + "/stop")

    def read(self):
        """Brings the records up to date, and returns all jobs."""
        for record in self.records:
            record.read()
        return [job for record in self.records for job in record.jobs.values()]
