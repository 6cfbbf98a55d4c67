#!/usr/bin/python3 -B
"""Reads the table of programs in docs/compatibility.md, and checks each row with the real program on two nodes. The
program must exclude a second instance, even under contention. The table must also be right about what happens to the
lock when a process or machine dies, and about which setting of `fence` stops the program when its node is cut off.

PLACE=files tries all programs in that directory. PROGRAMS="a b" tries only those.
"""

import collections
import os
import re
import time

import cluster_test as c
import known_programs as k
import lockfs_test as t
import programs_test as p

AT_ONCE = 4  # More programs that start together could starve the daemons of a small machine.
HOLDS = 4 if t.FULL else 2  # How often each node must get each program's lock under contention.
LOCKFILE_S = int(p.TTL[1]) + 15  # The time after a cut at which another node can take a lockfile.

# This script takes and releases a lock HOLDS times. Each attempt has its own process group, because some programs kill
# theirs.
CONTENDER = """
for ((tries = 0, holds = 0; holds < HOLDS && SECONDS < 120; tries++)); do
    export SAYS=$COUNTS/$HOSTNAME-$tries
    setsid -w "$WAY_SHELL" -c "$TAKE"
    if [ -e "$SAYS" ]; then
        sh -c "$GIVE" || exit
        holds=$((holds + 1))
    fi
    sleep 0.0$((RANDOM % 5))
done
[ $holds = "$HOLDS" ]
"""

# What a contender does under the lock. $COUNTS is on a disk.
COUNT = """#!/bin/sh
echo held >"$SAYS"
mkdir "$COUNTS/inside" || { echo "$SAYS" >>"$COUNTS/overlaps"; exit 0; }
sleep 0.1
rmdir "$COUNTS/inside"
"""


class Row(collections.namedtuple("Row", "way place process machine fenced fence pattern")):
    """A LockMethod, with its row from the table. Each part of the test locks a different file."""

    def file(self, part):
        return part + "-" + self.way.file

    def path(self, node, part):
        return node.path(self.place, self.file(part))


def read_table():
    text = t.cat(t.REPOSITORY + "/docs/compatibility.md").partition("| What to set |\n")[2].partition("\n\n")[0]
    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines()[1:]]
    names = [cells[0].strip("@ †‡").lower() for cells in lines]
    t.same(names, sorted(names), "the manual lists the programs alphabetically")
    table = {}
    for name, _, _, _, process, machine, fenced, settings in lines:
        if not name.endswith(("†", "‡")):
            table[name] = ("files" if "`/locks/files`" in settings else "", process, machine,
                           fenced == "yes", "all" if "`fence all` to free it" in settings else "on",
                           " ".join(re.findall(r"`lockfiles (.*?)`", settings)))
    t.same(sorted(table), sorted({way.name for way in k.METHODS}), "the manual lists the known programs")
    t.ok(len(table) >= 50, "the manual lists at least 50 programs")
    rows = [Row(way, *table[way.name]) for way in k.METHODS
            if way.name.split()[0] in os.environ.get("PROGRAMS", way.name).split()]
    return [row._replace(place=os.environ.get("PLACE", row.place)) for row in rows]


def side_by_side(rows, start, has_ended):
    """Calls start(row) for AT_ONCE rows at a time. Yields each (row, result) once has_ended(row, result) is true."""
    left, running = list(rows), []
    while left or running:
        while left and len(running) < AT_ONCE:
            row = left.pop(0)
            running.append((row, start(row)))
        ended = t.comes_true(lambda: [pair for pair in running if has_ended(*pair)], 150)
        if not ended:
            raise TimeoutError("these hang: %s" % [row.way.label for row, _ in running])
        for pair in ended:
            running.remove(pair)
            yield pair


def prepare(rows, node, part):
    results = [(row, p.run(node, row.way.prepare, F=row.path(node, part)))
               for row in rows if row.way.prepare]
    t.same([(row.way.label, result.stderr) for row, result in results if result.returncode != 0], [],
           part + ": the files of the programs are prepared")


def set_patterns(rows, node):
    node.put(" ".join(["lockfiles"] + [row.pattern for row in rows if row.pattern]) + "\n", ".lockfs", "settings")


def hold(rows, node, part):
    """Lets all programs take their locks. Those that need no `lockfiles` pattern go first, while none is set."""
    runs = []
    for group in ([row for row in rows if not row.pattern], [row for row in rows if row.pattern]):
        set_patterns(group, node)
        prepare(group, node, part)
        for row, run in side_by_side(group, lambda row: row.way.start(node, row.path(node, part), 1000),
                                     lambda _, run: os.path.exists(run.pid_path) or run.process.poll() is not None):
            if t.ok(run.got(), "%s: %s gets a free lock" % (part, row.way.label)):
                runs.append(run)
            else:
                t.note(run.output())
    return runs


def try_once(rows, node, part):
    """Yields each row with its run, which has ended."""
    return side_by_side(rows, lambda row: row.way.start(node, row.path(node, part)),
                        lambda _, run: run.process.poll() is not None)


def expect(rows, node, part, when, wanted):
    """Checks that each lock is "free" or "stays", as wanted(row) says. It waits for the free ones first, so that the
    others have had just as long to be released by mistake."""
    refused = {row: None for row in rows if wanted(row) == "free"}

    def all_are_free():
        for row, run in try_once(list(refused), node, part):
            refused[row] = run
            if run.got():
                del refused[row]
        return not refused
    t.comes_true(all_are_free, 60)
    for row in rows:
        if wanted(row) == "free" and not t.ok(row not in refused, "%s is free %s" % (row.way.label, when)):
            t.note(refused[row].output())
    for row, run in try_once([row for row in rows if wanted(row) == "stays"], node, part):
        if not t.ok(not run.got(), "%s keeps another node out %s" % (row.way.label, when)):
            t.note(run.output())


def contend(rows, nodes):
    """Lets both nodes contend for each lock. Both must get it, which also proves that the earlier refusals were caused
    by the lock and not by some error."""
    count = t.base() + "/count"
    with open(count, "w") as file:
        file.write(COUNT)
    os.chmod(count, 0o755)

    def counts(row):
        return t.base() + "/" + row.file("counts")

    def start(row):
        os.mkdir(counts(row))
        return [c.Process(node.init, ["bash", "-c", CONTENDER], counts(row) + "/log",
                          {"F": row.path(node, "contention"), "HOLD": count, "HOLDS": str(HOLDS),
                           "COUNTS": counts(row), "WAY_SHELL": row.way.shell, "TAKE": row.way.take,
                           "GIVE": row.way.give}) for node in nodes]

    prepare(rows, nodes[0], "contention")
    for row, contenders in side_by_side(rows, start,
                                        lambda _, contenders: None not in [one.poll() for one in contenders]):
        if not t.same(([one.returncode for one in contenders], os.path.exists(counts(row) + "/overlaps")),
                      ([0, 0], False),
                      row.way.label + " under contention: both nodes get the lock, but never at the same time"):
            t.note(t.cat(counts(row) + "/log")[-1000:])


def cut_off(cluster, node, rows, runs, setting):
    """Cuts off the node, and checks which programs keep running. A program counts if any of its variants does."""
    t.same([run.way.label for run in runs if not run.works()], [], "all programs work before the cut")
    cluster.isolate(node)
    time.sleep(LOCKFILE_S)
    ways = [run.way for run in runs if run.works()]
    names = {way.name for way in ways}
    t.note("with fence %s, %d of %d programs run on, in %d of %d ways: %s" %
           (setting, len(names), len({row.way.name for row in rows}), len(ways), len(runs),
            ", ".join(way.label for way in ways)))
    t.same(sorted(names), sorted({row.way.name for row in rows if not row.fenced and (row.fence, setting) != ("all", "all")}),
           "with fence %s, a cut stops the programs for which the manual says so" % setting)
    t.same([way.label for way in ways if re.search(r"(echo|ln -s) \$\$", way.take)], [],
           "with fence %s, no script that writes its PID into its lockfile runs on" % setting)
    node.die()
    return ways


def separate_pids(cluster):
    """Gives each machine its own range of PIDs, so that a remote holder's PID never matches a local process."""
    step = int(t.cat("/proc/sys/kernel/pid_max")) // 4
    for node in cluster:
        node.shared_agent().put("/proc/sys/kernel/ns_last_pid", str(node.number * step))


def body():
    rows = read_table()
    cluster = c.Cluster(*p.TTL)
    cluster.start()
    (one, victim), two = cluster.followers(), cluster.leader()
    separate_pids(cluster)
    k.make_package()

    # The machine dies first, so that its locks expire during the other parts.
    runs = hold(rows, victim, "machine")
    expect(rows, two, "machine", "while it holds", lambda row: "stays")
    running_on = cut_off(cluster, victim, rows, runs, "on")

    for run in hold(rows, one, "process"):
        run.kill()
    expect(rows, two, "process", "after its process was killed", lambda row: row.process)
    contend([row for row in rows if row.way.atomic], (one, two))
    # No program may run on beside a lock that was freed. Of a program's variants, those with a PID are stopped.
    t.same([row.way.label for row in rows if row.way in running_on and row.machine != "stays"], [],
           "the manual says that the lock stays wherever its program runs on")
    expect(rows, two, "machine", "after its machine has died",
           lambda row: row.machine if row.fenced or row.way in running_on else "free")

    # The dead machine returns, so that there is still a quorum after the next cut.
    cluster.heal()
    victim.boot()
    cluster.start(victim)
    one.put("fence all\n", ".lockfs", "settings")
    cut_off(cluster, one, rows, hold(rows, one, "cut"), "all")
    expect([row for row in rows if row.fence == "all"], two, "cut", "after its machine has died under fence all",
           lambda row: "free")


t.main(body, limit_s=480)
