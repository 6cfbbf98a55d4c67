#!/usr/bin/python3 -B
"""The periods of `--once-per EXPRESSION` begin exactly when Debian's cron starts a job with that expression. cron
runs through several days on a fake clock, in its own root directory. DAYS=n extends each simulated interval to n
days, and RANDOM_LINES=n adds n random expressions, chosen by SEED.
"""

import datetime
import os
import random
import subprocess

import cron_machines as m
from cluster_test import t

# Expressions for the days on which daylight saving time begins or ends. cron spends ten seconds on each skipped minute
# that has jobs, so with six such minutes it would start the last job a minute late.
TIMES = ["0 3 * * *", "30 2 * * *", "0 2 * * *", "59 1 * * *", "15,45 1-3 * * *", "0 0-23/2 * * *", "0 */2 * * *",
         "*/20 2 * * *", "30 * * * *", "15-45/15 2 * * 7", "*/90 0-3 * * *", "@hourly", "@daily", "30 0,23 * * *"]
# Expressions for the days around the end of a month.
DATES = ["0 3 * * 1-5", "0 4 13 * 5", "0 4 1,15 * mon", "0 4 */2 * 1", "0 4 1-31/2 * 1", "0 4 1 * */2", "0 4 1-31 * 1",
         "0 4 *,1 * 1", "0 4 1,* * 1", "0 4 * * 7", "0 4 * * 5-7", "0 4 * * 1-7/3", "0 4 * FEB Mon-Wed,sat", "0 4 29 2 *",
         "0 4 31 2 fri", "0 4 */10 */2 *", "05 04 * jan-feb *", "@weekly", "@monthly", "@midnight"]
# Zone, first day in UTC, days, expressions. Lord Howe changes by half an hour, and Havana at midnight.
STRETCHES = [
    ("Europe/Berlin", "2026-03-28", 2, TIMES), ("Europe/Berlin", "2026-10-24", 2, TIMES),
    ("Australia/Lord_Howe", "2026-10-03", 1, TIMES), ("Australia/Lord_Howe", "2026-04-04", 1, TIMES),
    ("America/Havana", "2026-03-08", 1, TIMES), ("America/Havana", "2026-11-01", 1, TIMES),
    ("Europe/Berlin", "2028-02-20", 16, DATES), ("Europe/Berlin", "2026-12-31", 1, ["@yearly", "@annually"]),
]


def random_line(chance):
    def field(first, last, star_share):
        low, high = sorted(chance.randint(first, last) for _ in range(2))
        step = chance.randint(max(2, last // 3), last)
        if chance.random() < star_share:
            return "*"
        return chance.choice(["%d" % low, "%d,%d" % (low, high), "%d-%d/%d" % (low, high, step), "*/%d" % step])

    return " ".join((field(0, 59, 0), field(0, chance.choice((4, 23)), 0), field(1, 28, .6), field(1, 12, .8), field(0, 7, .6)))


def starts_of_cron(zone, begin, end, lines):
    """For each line, the minutes in which cron has started its job."""
    root = "%s/%d" % (t.base(), len(os.listdir(t.base())))
    os.mkdir(root)
    subprocess.run(["sh", "-ec", m.FILES, "sh", root, zone, t.BUILD], check=True)
    subprocess.run(["cp", *(t.preload(name)["LD_PRELOAD"] for name in ("still_clock", "note_starts")), root], check=True)
    m.write(root + "/etc/pam.d/cron", "".join(kind + " required pam_permit.so\n" for kind in ("auth", "account", "session")))
    m.write(root + "/etc/pam.d/other", "")
    m.write(root + "/var/spool/cron/crontabs/root", "".join("%s %d\n" % (line, i) for i, line in enumerate(lines)), 0o600)
    for name, text in (("starts", ""), ("alarm", ""), ("clock", "%d\n" % begin)):
        m.write(root + "/run/" + name, text)
    cron = subprocess.Popen(["unshare", "--mount", "sh", "-ec", """
        cd "$1" && mount --rbind /usr usr && mount --rbind /dev dev
        exec chroot . env -i LD_PRELOAD=/still_clock.so:/note_starts.so LOCKFS_TEST_CLOCK=/run/clock \\
            LOCKFS_TEST_ALARM=/run/alarm /usr/sbin/cron -f""", "sh", root])

    def has_lived_until(now):
        return int(t.cat(root + "/run/alarm") or 0) > now and not t.cat("/proc/%d/task/%d/children" % (cron.pid, cron.pid))

    # A day at a time, so that the jobs do not pile up.
    for now in range(begin, end + 1, 86400):
        m.write(root + "/run/clock", "%d\n" % now)
        t.wait_until(lambda: has_lived_until(now), 120)
    cron.terminate()
    cron.wait()
    starts = [set() for _ in lines]
    for line in t.cat(root + "/run/starts").splitlines():
        unix_s, number = map(int, line.split())
        starts[number].add(unix_s - unix_s % 60)
    return starts


def compare(zone, day, days, lines):
    begin = int(datetime.datetime.fromisoformat(day + "T00:00Z").timestamp())
    end = begin + days * 86400
    printed = subprocess.check_output([t.BUILD + "/tests/cluster/due_times", str(begin), str(end), *lines],
                                      env=dict(os.environ, TZ=zone), text=True)
    ours = [set(map(int, line.split())) for line in printed.splitlines()]
    crons = starts_of_cron(zone, begin, end, lines)
    t.same({line: (sorted(own - other), sorted(other - own)) for line, own, other in zip(lines, ours, crons, strict=True)
            if own != other}, {},
           "%d expressions have cron's %d due times in %s from %s on" % (len(lines), sum(map(len, crons)), zone, day))


def test():
    if not os.path.exists("/usr/sbin/cron"):
        t.skip("cron is not installed")
        return
    chance = random.Random(os.environ.get("SEED", "1"))
    for zone, day, days, lines in STRETCHES:
        more = [random_line(chance) for _ in range(int(os.environ.get("RANDOM_LINES", 0)))]
        compare(zone, day, int(os.environ.get("DAYS", days)), lines + more)


t.main(test, limit_s=1200 if "DAYS" in os.environ else 240)
