#!/usr/bin/python3 -B
"""Runs the crontab line of README.md under Debian's cron on three machines for a simulated week. `lockfs jobs`,
`lockfs log` and the alerts must report what happened, and match the output shown in examples/monitoring/README.md.
"""

import glob
import json
import os
import re
import shutil

import cron_machines as m
from cluster_test import t

import documents

ALERTS = t.REPOSITORY + "/examples/monitoring/alerts.yml"
# When it is time for the job in web3's zone, it is still the previous evening in Berlin.
ZONES = {"web1": "Europe/Berlin", "web2": "Europe/Berlin", "web3": "Asia/Tokyo"}
# These machines have lockfs in /usr/local/bin, and not where the package puts it.
CRONTAB = "PATH=/usr/local/bin:/usr/bin\n" + documents.only_block("README.md", "crontab") + \
    "0 */6 * * *  lockfs run --once-per 6h --time-zone Europe/Berlin /locks/sync.lock -- ./sync.sh\n"
SCRIPTS = {
    "nightly.sh": """#!/bin/sh
        echo "$(date +%s) $(uname -n)" >>/shared/nightly
        mkfifo /run/end && read -r status </run/end && exit "$status"
    """,
    "sync.sh": """#!/bin/sh
        date +%s >>/shared/sync
    """,
}
# The runs of the nightly job, in the time of Berlin: start, machine, stop, end, status.
RUNS = [
    ("Sat 03:00", "web1", "Sat 03:10", "exit", 0),
    ("Sun 03:00", "web1", "Sun 05:30", "exit", 0),
    ("Mon 03:00", "web1", "Mon 03:05", "exit", 1),
    ("Mon 03:06", "web2", "Mon 03:10", "exit", 1),
    ("Tue 03:00", "web1", "Tue 03:05", "node_lost", None),
    ("Tue 03:06", "web2", "Tue 03:20", "exit", 0),
    ("Wed 03:00", "web1", "Wed 17:00", "lock_lost", None),
    ("Wed 17:00", "web2", "Wed 17:10", "exit", 0),
    ("Fri 03:00", "web1", "Fri 03:10", "exit", 0),
]
# The expected alerts: name, label, label value, start and end. Neither the 25 hours between Saturday's and Sunday's
# runs nor Sunday's long run may cause one.
FIRING = [
    ("LockfsJobOverdue", "path", "/nightly.lock", "Mon 03:15", "Tue 03:20"),
    ("LockfsJobOverdue", "path", "/nightly.lock", "Wed 15:10", "Wed 17:00"),
    ("LockfsJobOverdue", "path", "/nightly.lock", "Thu 04:10", "Fri 03:10"),
    ("LockfsJobOverdue", "path", "/sync.lock", "Thu 01:10", "Fri 04:00"),
    ("LockfsClaimsLost", "cause", "lease", "Tue 03:05", "Tue 03:10"),
    ("LockfsDown", "instance", "web1", "Tue 03:10", "Tue 08:00"),
    *(("LockfsDown", "instance", name, "Wed 23:35", "Fri 01:30") for name in ZONES),
]


def finish(world, machine, status, pausing=()):
    """Ends the nightly job that runs on this machine."""
    if world.running() != [machine]:
        raise RuntimeError("on %s the job does not run on %s alone" % (world.text(world.now), machine.name))
    with open(machine.root + "/run/end", "w") as fifo:
        os.unlink(fifo.name)
        fifo.write("%d\n" % status)
    world.settle(pausing)


def report(machine, words):
    status, text = machine.shell("lockfs " + words)
    if status != 0 and not (status == 1 and '"overdue":true' in text.replace(" ", "")):
        raise RuntimeError("lockfs %s: %s" % (words, text))
    return text


def nightly_is(world, wanted, name):
    job = json.loads(report(world.up()[-1], "jobs --json nightly.lock"))
    t.same((job["running"], job["overdue"], job["periods"][-1]["outcome"]), wanted,
           "lockfs jobs on %s: %s" % (world.text(world.now), name))


def live(world):
    web1, web2, web3 = world.machines

    # Summer time ends in the night to Sunday, whose run also takes much longer.
    world.until("Sat 03:10")
    finish(world, web1, 0)
    world.until("Sun 05:30")
    nightly_is(world, (True, False, "running"), "a slow run after a day of 25 hours is not overdue")
    finish(world, web1, 0)

    # The job fails.
    world.until("Mon 03:05")
    finish(world, web1, 1, pausing=(web2,))
    world.until("Mon 03:06")
    world.await_run()
    world.until("Mon 03:10")
    finish(world, web2, 1)
    world.until("Mon 09:00")
    nightly_is(world, (False, True, "failure"), "the job that has failed is overdue")

    # A machine dies in the job.
    world.until("Tue 03:05")
    web1.die()
    os.unlink(web1.root + "/run/end")
    world.settle(pausing=(web2,))
    world.until("Tue 03:06")
    world.await_run()
    world.until("Tue 03:20")
    finish(world, web2, 0)
    world.until("Tue 08:00")
    world.boot(web1)

    # The job hangs, until somebody breaks its lock and runs it by hand.
    world.until("Wed 17:00")
    nightly_is(world, (True, True, "running"), "the job that hangs is overdue")
    report(web3, "break /locks/nightly.lock")
    os.unlink(web1.root + "/run/end")
    world.settle()
    by_hand = web2.begin("cd /root; lockfs run --by-hand /locks/nightly.lock -- ./nightly.sh")
    m.must(world.running, "the run by hand begins")
    world.changed()
    world.until("Wed 17:10")
    finish(world, web2, 0)
    t.same(by_hand.wait(60), 0, "the broken job is run by hand")

    # All machines are down for the whole of Thursday.
    world.until("Wed 23:30")
    for machine in world.machines:
        machine.die()
    world.until("Fri 01:30")
    world.boot(*world.machines)
    nightly_is(world, (False, True, "not_yet"), "after a day without machines the job is overdue")
    world.until("Fri 03:10")
    finish(world, web1, 0)
    world.until("Fri 09:00")
    world.scrape()


def what_happened(world):
    """Checks what really ran, using the scripts' own records and cron's mail."""
    began = [line.split() for line in t.cat(world.shared + "/nightly").splitlines()]
    t.same([(world.text(int(unix_s)), name) for unix_s, name in began], [run[:2] for run in RUNS],
           "the nightly job ran once a day or twice after a failure, and never for the date of Tokyo")
    mails = sorted(glob.glob(world.shared + "/mail/*"))
    t.same([(world.text(int(os.path.basename(name).split(".")[0])), t.cat(name).split()[0]) for name in mails],
           [("Mon 19:00", "web3"), ("Wed 17:00", "web1"), ("Wed 17:00", "web2")], "cron mailed only of used-up attempts and of the broken lock")


def reported_run(world, run, start, stop):
    return world.text(run[start] // 1000), run["node"], world.text(run[stop] // 1000), run["end"], run.get("code")


def jobs(world):
    texts = {report(machine, "jobs --json nightly.lock") for machine in world.machines}
    t.same(len(texts), 1, "lockfs jobs reports the same on all machines, whatever their zone")
    job = json.loads(texts.pop())
    t.same([reported_run(world, run, "start", "stop") for run in job["last_runs"]], RUNS,
           "lockfs jobs reports each run")
    t.same([(period["outcome"], (period["period_end"] - period["period_begin"]) / 3600) for period in job["periods"]],
           [("success", 24), ("success", 25), ("failure", 24), ("later_success", 24), ("later_success", 24),
            ("gap", 24), ("success", 24)], "lockfs jobs has a mark for each day, of which one has 25 hours")
    job = json.loads(report(world.machines[0], "jobs --json sync.lock"))
    t.same([run["start"] // 1000 for run in job["last_runs"]], list(map(int, t.cat(world.shared + "/sync").split())),
           "lockfs jobs reports each run of the job of six hours")
    t.same([period["outcome"] for period in job["periods"]], ["success"] * 20 + ["gap"] * 4 + ["success"] * 2,
           "the job of six hours ran once in each period in which a machine was up")


def log(world):
    texts = {report(machine, "log --json") for machine in world.machines}
    t.same(len(texts), 1, "lockfs log reports the same on all machines, although all were down")
    events = [json.loads(line) for line in texts.pop().splitlines()]
    t.same(sorted((event["time"] // 1000, event["node"]) for event in events if event["event"] == "restart"),
           [(world.time("Tue 08:00"), "web1"), *((world.time("Fri 01:30"), name) for name in ZONES)],
           "lockfs log reports when the machines came back")
    events = [event for event in events if event.get("path") == "/nightly.lock"]
    t.same([reported_run(world, event, "since", "time") for event in events if event["event"] == "ran"], RUNS,
           "lockfs log reports each run")
    t.same([(world.text(event["time"] // 1000), event["event"], event["node"], event.get("cause"), event.get("by_node"))
            for event in events if event["event"] in ("lost", "revoked")],
           [("Tue 03:05", "lost", "web1", "lease", None), ("Wed 17:00", "revoked", "web1", None, "web3"),
            ("Wed 17:00", "lost", "web1", "forced", None)], "lockfs log reports both losses, and who broke the lock")


def alerts(world):
    """Has promtool evaluate the alert rules on the scraped metrics, and checks which alerts fire at each scrape."""
    names = "|".join({alert[0] for alert in FIRING})
    checks = [{"eval_time": "%ds" % (now - world.begin),
               "expr": 'count without (job, severity, alertstate) (ALERTS{alertname=~"%s", alertstate="firing"})' % names,
               "exp_samples": [{"labels": '{alertname="%s", %s="%s"}' % (name, label, value), "value": 1}
                               for name, label, value, begin, end in FIRING if world.time(begin) <= now < world.time(end)]}
              for now in range(world.begin, world.now + 1, m.SCRAPE_S)]
    interval = "%ds" % m.SCRAPE_S
    series = world.series(r"up|lockfs_(job_\w+|serving|applied_index|losses_total)")
    m.write(t.base() + "/alerts_test.yml", json.dumps({
        "rule_files": [ALERTS], "evaluation_interval": interval,
        "tests": [{"interval": interval, "input_series": series, "promql_expr_test": checks}]}))
    result = t.run(["promtool", "test", "rules", t.base() + "/alerts_test.yml"], 180)
    if not t.same(result.returncode, 0, "the alerts fire when they should, and at no other time"):
        t.note("The clock of promtool begins on %s." % world.text(world.begin))
        t.note(result.stderr[:4000])


def screen(world):
    def without_ids(text):
        return re.sub(r"(PID|token) \d+", r"\1 N", text)

    shown = documents.only_block("examples/monitoring/README.md", "console")
    printed = "".join("$ lockfs %s\n%s" % (words, report(world.machines[0], words))
                      for words in re.findall(r"^\$ lockfs (.*)", shown, re.M))
    if not t.ok(without_ids(printed) == without_ids(shown), "the example shows what the commands print on Friday"):
        t.note(printed)


def test():
    if not os.path.exists("/usr/sbin/cron") or not shutil.which("promtool"):
        t.skip("cron or Prometheus is not installed")
        return
    world = m.World("2026-10-24 00:30", "Europe/Berlin", ZONES)
    world.start(CRONTAB, SCRIPTS)
    live(world)
    for part in (what_happened, jobs, log, screen, alerts):
        part(world)


t.main(test, limit_s=400)
