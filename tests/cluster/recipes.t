#!/usr/bin/python3 -B
"""Runs the terminal sessions of docs/concepts.md, and those recipes of docs/recipes.md that do not need systemd.
tests/mount/tool_lock.t runs the recipes for CI, and tests/system/ those for systemd and containers."""

import os
import re

import installed
from installed import c, documents, t


def crontab(machines):
    """Runs the same crontab line on all machines. The first run is killed, a second machine takes over, and the third
    silently skips the job. PATH is cron's, plus /usr/local/bin. once_per.t kills a whole machine instead."""
    line = documents.example("A cron job")
    command = line.split(None, 5)[5].replace(" run ", " run --pause 1s ")
    home = installed.folder_with("cron", nightly="#!/bin/sh\necho >>ran; until [ -e end ]; do sleep 0.05; done\n"
                                                 "[ -e killed ] || { touch killed; kill -9 $PPID; sleep 1000; }\n")
    for machine in machines:
        machine.agent.begin("run_script", machine.root,
                            "export TZ=%s; PATH=/usr/bin:/bin:/usr/local/bin; cd %s; %s" %
                            (t.zone_at_noon(), home, command))
    t.wait_until(lambda: os.path.exists(home + "/ran"))
    with open(home + "/end", "w"):
        pass
    results = [machine.agent.finish() for machine in machines]
    t.ok((0, "") in results and (75, "") in results, "the crontab's line: one succeeds, one is silent: %s" % results)
    t.same(t.cat(home + "/ran"), "\n\n", "the job has had two attempts")


def care_of_a_job(machine):
    _, weekdays, commands = documents.examples("A cron job")
    home = installed.folder_with("care", bills="#!/bin/sh\necho billed\n", nightly="#!/bin/sh\necho caught up\n")
    t.same(machine.run("cd %s; %s" % (home, weekdays.split(None, 5)[5]), "the job for weekdays"), "billed\n", "the job for weekdays runs")
    jobs, pause, resume, end, by_hand = commands.splitlines()
    machine.run("lockfs jobs --forget nightly.lock; lockfs run --once-per day /locks/nightly.lock -- sleep 600 >/dev/null 2>&1 &\n"
                "until lockfs jobs | grep -q running; do sleep 0.05; done\n" + "\n".join((jobs, end, pause, resume)),
                "a run that hangs is shown and ended, and its job is paused and resumed")
    t.ok("caught up" in machine.run("cd %s; %s" % (home, by_hand), "--by-hand"), "--by-hand makes up for the run")


def pipeline(machines):
    """The first machine's dump fails halfway, the second does the job, and the third skips it."""
    line = documents.example("A job with a pipe or a redirection").split(None, 5)[5].replace(" run ", " run --pause 0 ")
    home = installed.folder_with("pipeline", dump="#!/bin/sh\necho dump $STATUS; exit $STATUS\n",
                                 upload='#!/bin/sh\necho "uploaded $(zcat "$@")"\n')
    for name in ("dump", "upload"):
        os.rename("%s/%s.sh" % (home, name), "%s/%s" % (home, name))
    start = "cd %s; export TZ=%s SHELL=/bin/sh PATH=$PWD:$PATH" % (home, t.zone_at_noon())
    t.same([machine.agent.run_script(machine.root, "%s STATUS=%d; %s" % (start, status, line))
            for machine, status in zip(machines, (3, 0, 0))], [(3, ""), (0, "uploaded dump 0\n"), (75, "")],
           "the pipeline uploads neither a failed dump nor a skipped one")


def cron_daily(machines):
    first, second, third = machines
    home = installed.folder_with("daily", nightly="#!/bin/sh\necho ran; exit $STATUS\n")
    script = documents.example("A job in cron.daily").replace("/usr/local/bin", home).replace("nightly.lock", "daily.lock")
    t.put(home + "/zz-nightly", script.replace(" run ", " run --pause 0 "), t.PLAIN)
    os.chmod(home + "/zz-nightly", 0o755)

    def run(machine, command, status=0):
        return machine.agent.run_script(machine.root, "cd %s; TZ=%s STATUS=%d %s" % (home, t.zone_at_noon(), status, command))

    t.ok("return code 75" in run(first, "run-parts --report .", 75)[1], "run-parts reports a job that itself fails with 75")
    t.same(run(second, "run-parts ."), (0, "ran\n"), "run-parts runs the job on the next machine")
    for command in ("run-parts --report .", "cronic ./zz-nightly"):
        t.same(run(third, command), (0, ""), "'%s' is silent about a skipped job" % command)


def timer():
    """Checks that the recipe matches the units in examples/, which tests/system/package.t runs under systemd."""
    for name, text in zip(("nightly.service", "nightly.timer"), documents.examples("A job with a systemd timer"), strict=True):
        printed, tested = (re.findall(r"^(?!Description)\w+=.*", unit, re.M)
                           for unit in (text, t.cat(t.REPOSITORY + "/examples/" + name)))
        t.same(printed, tested, "the recipe has the settings of examples/" + name)


def disk_free(machine):
    command = re.search(r"`(df -x .*?)`", t.cat(t.REPOSITORY + "/docs/faq.md"))[1]
    calls = machine.agent.run_script(machine.root, "strace -e trace=%file " + command)[1]
    t.same(('statfs("/' in calls, '"/locks"' in calls), (True, False), "the FAQ's df does not touch the mount")


def lockfile_script(machines):
    script = documents.example("A lockfile")
    first, second = machines[:2]

    def is_there(machine):
        return machine.status("test -e /locks/job.lock") == 0

    for shell in ("dash", "bash"):
        home = installed.folder_with(shell, script="#!/bin/%s\n%s" % (shell, script),
                         job='#!/bin/sh\necho >>ran; until [ -e end ]; do sleep 0.05; done; eval "$THEN"\n')
        start = "cd %s; ./script.sh" % home
        first.agent.begin("run_script", first.root, start)
        t.wait_until(lambda: os.path.exists(home + "/ran"))
        t.same([machine.status(start) for machine in machines[1:]], [75, 75],
               shell + ": the script exits with 75 while another machine has the lockfile")
        t.same((is_there(second), t.cat(home + "/ran")), (True, "\n"),
               shell + ": a refused script neither removes the lockfile nor runs the job")
        c.touch(home + "/end")
        t.same((first.agent.finish()[0], is_there(second)), (0, False), shell + ": a success removes the lockfile")
        for then, status in (("exit 3", 3), ("kill $PPID", 1)):
            t.same((second.status("export THEN='%s'; %s" % (then, start)), is_there(first)), (status, False),
                   "%s: after '%s' in the job, the script fails and removes the lockfile" % (shell, then))
    second.status("export THEN='kill -9 $PPID'; " + start)
    t.ok(is_there(first), "the lockfile stays after kill -9")
    first.run("lockfs break /locks/job.lock; " + start, "lockfs break lets the script run again")


def existing_script(machines):
    script, wrappers = documents.examples("An existing script")
    flock, run, wait_all = wrappers.splitlines()
    first, second = machines[:2]
    careful = re.sub(r"(?m)^echo .*", r"\g<0> || exit", script)
    daemon = 'start-stop-daemon --start --background --chdir "$PWD" --make-pidfile --pidfile "$PIDFILE" --startas "$PWD/job.sh"\n'
    shared, local = "/locks/files/old.pid", "$PWD/$HOSTNAME.pid"
    cases = (("the old script with its file in lockfs", script, shared, "./old.sh", 1, 2),
             ("the old script with '|| exit'", careful, shared, "./old.sh", 1, 1),
             ("the old script behind flock", script, local, flock, 1, 1),
             ("the old script behind lockfs run", script, local, run, 75, 1),
             ("a daemon behind --wait-all", daemon, local, wait_all, 75, 1))
    for number, (label, text, file, line, status, jobs) in enumerate(cases):
        home = installed.folder_with("existing%d" % number, old="#!/bin/bash\n" + text,
                                     job='#!/bin/sh\necho >>ran; until [ -e "$END" ]; do sleep 0.05; done\n')
        start = "cd %s; PIDFILE=%s END=%%s %s" % (home, file, line)
        first.agent.begin("run_script", first.root, start % "end")
        t.wait_until(lambda: os.path.exists(home + "/ran"))
        t.same((second.status(start % "ran"), t.cat(home + "/ran").count("\n")), (status, jobs),
               "%s runs on %d of two machines, and exits with %d on the second" % (label, jobs, status))
        c.touch(home + "/end")
        t.same(first.agent.finish()[0], 0, label + " succeeds on the first machine")
        t.ok(t.comes_true(lambda: second.status(start % "ran") == 0), label + " succeeds on the second machine afterwards")


def python_program(machines):
    program = documents.example("A lock in Python")
    home = installed.folder_with("python")
    waits = "    import os, time\n    os.mkdir('begun')\n    while not os.path.exists('end'): time.sleep(0.05)\n"
    for name, text in (("plain", program), ("slow", program + waits), ("hasty", program.replace("=60", "=0.2"))):
        t.put("%s/%s.py" % (home, name), text, t.PLAIN)
    start = "cd %s; /usr/bin/python3 %%s.py" % home
    first, second, third = machines
    first.agent.begin("run_script", first.root, start % "slow")
    t.wait_until(lambda: os.path.exists(home + "/begun"))
    second.agent.begin("run_script", second.root, start % "plain")
    status, said = third.agent.run_script(third.root, start % "hasty")
    t.ok(status == 1 and "Timeout" in said, "FileLock raises Timeout while another machine has the lock")
    c.touch(home + "/end")
    t.same([machine.agent.finish() for machine in (first, second)], [(0, "one machine at a time\n")] * 2,
           "two machines get the FileLock, one after the other")


def short_recipes(machine):
    script = '#!/bin/sh\necho "ran $LOCKFS_SLOT/$LOCKFS_TOKEN_1"\n'
    home = installed.folder_with("short", job=script, deploy=script)
    for heading, printed in (("A lock in a script", r"ran /\nran /\nran /\d+\n"), ("A pool", r"ran 1/\n"),
                             ("A lock for several users", ""),
                             ("A deployment freeze", r"\d+\n.*no releases during the sale\nnot deployed\n")):
        said = machine.run("cd %s\n%s" % (home, documents.example(heading)), heading)
        t.ok(re.fullmatch(printed, said), "the recipe '%s' does what it says" % heading)


def test():
    machines = installed.three_machines()
    installed.form_cluster(machines)
    installed.Session("docs/concepts.md", machines).play_page()
    crontab(machines)
    care_of_a_job(machines[0])
    pipeline(machines)
    cron_daily(machines)
    timer()
    disk_free(machines[0])
    existing_script(machines)
    lockfile_script(machines)
    python_program(machines)
    short_recipes(machines[0])


t.main(test)
