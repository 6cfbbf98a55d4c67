"""
Three machines with Debian's cron, whose wall clock stands still until the test moves it. Leases run
on real time. Each machine has a root directory of its own, with its time zone, its crontab and
/locks. Before the clock moves, the metrics of all machines are scraped.
"""

import datetime
import os
import re
import subprocess
import time
import urllib.request
import zoneinfo

import cluster_test as c
from cluster_test import t

METRICS_PORT = 7102
SCRAPE_S = 300
# lockfsd caches its metrics for this long.
METRICS_FRESH_S = 0.1
HOUR_S = 3600

# Bind-mounts the host's system directories into the root directory $1, which has its own sendmail and lockfs.
MOUNTS = r"""
    cd "$1" && for name in usr dev proc sys; do mount --rbind /$name $name; done
    mount --bind "$2" shared && mount --bind own/sbin usr/sbin && mount --bind own/bin usr/local/bin
"""
# Makes the root directory $1 for the time zone $2, with the programs in $3.
FILES = r"""
    cd "$1" && mkdir -p usr dev proc sys shared run tmp root own/sbin own/bin var/spool/cron/crontabs etc/default
    cp -P /bin /lib* . && ln -s ../run var/run && cp /usr/sbin/cron own/sbin && cp "$3/lockfs" own/bin
    cp -r /etc/passwd /etc/group /etc/pam.d /etc/security /etc/ld.so.cache etc
    sed -i 's/^root:[^:]*:/root:*:/' etc/passwd && sed -i /pam_loginuid/d etc/pam.d/cron
    ln -s "/usr/share/zoneinfo/$2" etc/localtime && echo "$2" >etc/timezone
    printf '#!/bin/sh\n{ uname -n; sed 1,/^$/d; } >"/shared/mail/$(date +%%s).$(uname -n)"\n' >own/sbin/sendmail
    chmod +x own/sbin/sendmail
"""


def _scrape():
    with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % METRICS_PORT, timeout=30) as answer:
        return answer.read().decode()


t.AGENT_CALLS.update(scrape=_scrape)


def write(path, text, mode=0o644):
    with open(path + ".new", "w") as file:
        file.write(text)
    os.chmod(path + ".new", mode)
    os.rename(path + ".new", path)


def must(condition, what):
    found = t.comes_true(condition, 60)
    if not found:
        raise RuntimeError("timed out waiting until " + what)
    return found


class Machine:
    def __init__(self, world, node, name, zone):
        self.world = world
        self.node = node
        self.name = node.name = name
        self.root = "%s/%s" % (t.base(), name)
        self.cron = None
        node.mount = self.root + "/locks"
        os.makedirs(node.mount)
        subprocess.run(["sh", "-ec", FILES, "sh", self.root, zone, t.BUILD], check=True)
        write(self.root + "/etc/environment", "".join("%s=%s\n" % pair for pair in world.environment.items()))
        self._mount()

    def _mount(self):
        self.node.init.run("hostname", self.name)
        self.node.init.run("sh", "-ec", MOUNTS, "sh", self.root, self.world.shared)

    def install(self, crontab, scripts):
        write(self.root + "/var/spool/cron/crontabs/root", crontab, 0o600)
        for name, text in scripts.items():
            write("%s/root/%s" % (self.root, name), text, 0o755)

    def start_cron(self):
        write(self.root + "/run/clock", "%d\n" % self.world.now)
        write(self.root + "/run/alarm", "")
        clock = dict(self.world.environment, LOCKFS_TEST_CLOCK="/run/clock", LOCKFS_TEST_ALARM="/run/alarm")
        self.cron = c.Process(self.node.init, self._argv(clock, "/usr/sbin/cron", "-f"), self.root + "/cron.log", {})
        must(lambda: t.cat(self.root + "/run/alarm"), "cron starts on " + self.name)

    def wake_cron(self):
        """Advances cron's clock to one second after the minute, and waits until cron has started all due jobs."""
        write(self.root + "/run/clock", "%d\n" % (self.world.now + 1))
        must(lambda: int(t.cat(self.root + "/run/alarm") or 0) > self.world.now + 1, "cron wakes on " + self.name)

    def last_pid(self):
        return self.node.shared_agent().cat("/proc/loadavg").split()[-1]

    def cron_jobs(self):
        return len(t.cat("/proc/%d/task/%d/children" % (self.cron.pid, self.cron.pid)).split())

    def _argv(self, environment, *argv):
        return ["env", "-u", "LD_PRELOAD", "chroot", self.root, "env", "-i", "PATH=/usr/local/bin:/usr/bin", "LANG=C.UTF-8",
                *("%s=%s" % pair for pair in environment.items()), *argv]

    def shell(self, command):
        """The status and the output of a command."""
        return tuple(self.node.shared_agent().code_and_output(self._argv(self.world.environment, "sh", "-c", command)))

    def begin(self, command):
        return c.Process(self.node.init, self._argv(self.world.environment, "sh", "-c", command), self.root + "/shell.log", {})

    def die(self):
        self.node.die()
        self.cron = None

    def boot(self):
        self.node.boot()
        self._mount()
        self.node.start()


class World:
    def __init__(self, begin, zone, zones):
        """Sets the clock to `begin`. The test gives all times in `zone`. `zones` maps machine names to time zones."""
        self.zone = zoneinfo.ZoneInfo(zone)
        self.first_day = datetime.datetime.fromisoformat(begin).replace(tzinfo=self.zone)
        self.begin = self.now = int(self.first_day.timestamp())
        self.shared = t.base() + "/shared"
        os.makedirs(self.shared + "/mail")
        preload = t.preload("still_clock")
        subprocess.run(["cp", preload["LD_PRELOAD"], self.shared], check=True)
        self.environment = dict(preload, LD_PRELOAD="/shared/still_clock.so", LOCKFS_TEST_CLOCK="/shared/clock")
        write(self.shared + "/clock", "%d\n" % self.now)
        self.cluster = c.Cluster(always=("--metrics-listen", str(METRICS_PORT)),
                                 environment=lambda _: dict(preload, LOCKFS_TEST_CLOCK=self.shared + "/clock"))
        self.machines = [Machine(self, node, *pair) for node, pair in zip(self.cluster, zones.items())]
        self.scrapes = {}
        self.changed_s = 0

    def start(self, crontab, scripts):
        for machine in self.machines:
            machine.node.start()
        must(lambda: all(len(node.voters()) == 3 for node in self.cluster), "all three vote")
        for machine in self.machines:
            machine.install(crontab, scripts)
            machine.start_cron()
        self.settle()

    def boot(self, *machines):
        for machine in machines:
            machine.boot()
            machine.start_cron()
        self.settle()

    def up(self):
        return [machine for machine in self.machines if machine.cron]

    def time(self, text):
        """The Unix time of, for example, "Sun 03:00" in the first seven days."""
        days = (self.first_day + datetime.timedelta(days=number) for number in range(7))
        day = next(day for day in days if day.strftime("%a") == text[:3])
        return int(day.replace(hour=int(text[4:6]), minute=int(text[7:])).timestamp())

    def text(self, unix_s):
        return datetime.datetime.fromtimestamp(unix_s, self.zone).strftime("%a %H:%M")

    def until(self, text):
        """Moves the clock, with a stop at each full hour. The crons wake in the order of the machines."""
        end = self.time(text)
        while self.now < end:
            self.scrape()
            self.now = min(end, self.now - self.now % HOUR_S + HOUR_S)
            write(self.shared + "/clock", "%d\n" % self.now)
            must(lambda: all(machine.node.state()["date_ahead_ms"] == "0" for machine in self.up()), "the clocks agree")
            for machine in self.up():
                before = machine.last_pid()
                machine.wake_cron()
                if machine.last_pid() != before:
                    self.settle()

    def running(self):
        """Returns the machines on which a script is running and waiting for the test to end it."""
        return [machine for machine in self.up() if os.path.exists(machine.root + "/run/end")]

    def await_run(self):
        must(self.running, "a script begins at " + self.text(self.now))
        self.settle()

    def settle(self, pausing=()):
        """Waits until all machines serve requests, and every cron job has exited, is waiting for a lock, or is running
        its script. On each machine in `pausing`, one job is expected to sleep between two attempts."""
        def is_settled(machine):
            lines = [line.split() for line in machine.node.cat(".lockfs", "locks").splitlines()]
            holds, waits = (sum(line[0] == what and machine.name in line for line in lines)
                            for what in ("holder", "waiter"))
            return (holds == (machine in self.running()) and
                    machine.cron_jobs() == holds + waits + (machine in pausing) and
                    (not waits or self.running()) and "\nlockfs_serving 1\n" in machine.node.cat(".lockfs", "metrics"))

        def agree():
            return len({machine.node.state()["applied_index"] for machine in self.up()}) <= 1

        must(lambda: all(map(is_settled, self.up())) and agree(), "the machines come to rest at " + self.text(self.now))
        self.changed()

    def changed(self):
        self.changed_s = time.monotonic()

    def scrape(self):
        time.sleep(max(0, self.changed_s + METRICS_FRESH_S - time.monotonic()))

        def of(machine):
            # A scrape may time out on a busy machine, or happen during an election.
            text = t.outcome(machine.node.shared_agent().scrape)
            return "\nlockfs_serving 1\n" in text and text

        self.scrapes[self.now] = {machine.name: must(lambda: of(machine), "a scrape succeeds") for machine in self.up()}

    def series(self, names):
        """Returns the scraped metrics that match `names`, as input series for promtool, whose clock starts at 0.
        Nothing happens between two stops of the clock, so each scrape is repeated until the next one."""
        found = {}
        slots = range(self.begin, self.now + 1, SCRAPE_S)
        for slot, unix_s in enumerate(slots):
            if unix_s in self.scrapes:
                samples = dict(self._samples(self.scrapes[unix_s], names))
            for key, value in samples.items():
                found.setdefault(key, ["stale"] * len(slots))[slot] = value
        return [{"series": key, "values": " ".join(values)} for key, values in found.items()]

    def _samples(self, scrapes, names):
        for machine in self.machines:
            text = "up %d\n%s" % (machine.name in scrapes, scrapes.get(machine.name, ""))
            for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text, re.M):
                if name.endswith("_time_seconds") and float(value):
                    value = str(float(value) - self.begin)
                if re.fullmatch(names, name):
                    yield '%s{job="lockfs",instance="%s",%s}' % (name, machine.name, labels), value
