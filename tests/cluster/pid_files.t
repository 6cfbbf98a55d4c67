#!/usr/bin/python3 -B
"""Scripts put their PID into a lockfile in many different ways. In each case, other nodes must be refused, and the
script must be paused before they can take over. Files with data, copies or merely informational PIDs must not expire,
and their writers must keep running."""

import fenced_test as f
import programs_test as p
from cluster_test import t

# These scripts take the lockfile $F. Those named "stale..." find a stale lockfile from another node there.
HOLDERS = {
    "plain.pid": "echo $$ >$F",
    "pid": "printf '%10d' $$ >$F",
    "subshell.lock": "(echo $$ >$F)",
    "nested.lock": "( (echo $$ >$F); :)",
    "background.lock": "bash -c '(set -C; cat >$F <<<$$); $WORK; :' & wait; exit",
    "moved.lock": "echo $$ >$F.new; mv $F.new $F",
    "moved-in-subshell.lock": "(echo $$ >$F.new; mv $F.new $F; :)",
    "moved-from-disk.lock": "echo $$ >$N.new; mv $N.new $F",
    "tee.lock": "mkdir $F; echo $$ | tee $F/pid",
    "refreshed.lock": "set -C; echo pid=$$ >$F; echo pid=$$ again >$F.new; mv $F.new $F",
    "LCK..moved-first": "exec 9>$F.new; mv $F.new $F; echo $$ >&9",
    "child.pid": "$WORK & echo $! >$F; wait; exit",
    "moved-child.pid": "$WORK & echo $! >$F.new; mv $F.new $F; wait; exit",
    "stale.pid": "echo $$ >$F",
    "stale-label.pid": "echo pid=$$ >$F",
    "json.lock": """set -C; printf '{"note": "%100s", "pid": %d}' x $$ >$F""",
    "lines.lock": "set -C; { echo a: b; echo c: d; echo pid: $$; } >$F",
    "cat.lock": "(set -C; echo pid: $$ | cat >$F; :)",
    "host.lock": "set -C; echo $(uname -n) $$ >$F",
    "host-link.lock": "ln -s $(uname -n).example.org:$$ $F",
    "in-pool.pid": "exec $LOCKFS run --slots 4 ${F%/files/*}/pool -c 'echo $$ >$F && $WORK'",
    "under-shared.pid": "exec 9>$F.x; flock -s 9; echo $$ >$F; exec 9>&-",
    "once-locked.pid": "flock $F true; echo $$ >$F",
    "container.lock": "exec unshare -u sh -Cec 'hostname box; echo box $$ >$F; $WORK'",
}
# These write to $F without taking it.
OTHERS = {
    "Cargo.lock": "printf '%d\\nversion = 3\\n' $$ >$F",
    "composer.lock": """printf '{"pid": %d}' $$ >$F.new; mv $F.new $F""",
    "one.lock": "unshare -pf sh -c 'echo $$ >$F'",
    "list.pid": "echo $$ >>$F",
    "copy.pid": "echo $$ | cat >$F",
    "moved-copy.pid": "$WORK & echo $! | cat >$F.new; mv $F.new $F; wait; exit",
    "other-host.lock": "set -C; printf 'version %d\\nmore\\n' $$ >$F",
    "other-pid.lock": "set -C; printf 'name: init\\npid: 1\\n' >$F",
    "locked.pid": "exec 9>$F; echo $$ >&9; flock 9; exec 9>&-",
    "under-flock.pid": "exec 9>$F.x; flock 9; echo $$ >$F; exec 9>&-",
    "under-run.pid": "$LOCKFS run $F.x -c 'echo $$ >$F'",
}
IN_DIRECTORY = "mkdir $F && echo $$ >$F/pid && $WORK"


def take(node, name):
    return p.run(node, "echo $$ >$F", F=node.path("files", name))


def start(node, scripts):
    jobs = {name: f.Job(node, "files/" + name, "set -e; %s; $WORK" % script) for name, script in scripts.items()}
    t.wait_until(lambda: set(scripts) <= set(node.ls("files")) and node.cat("files", "child.pid"))
    return jobs


def check_break(node, other):
    p.run(node, "umask 0; : >$F", F=node.path("files", "prepared.pid"))
    job = f.Job(node, "files/prepared.pid", "echo $$ >$F && $WORK", uid=65534)
    result = p.run(other, t.BUILD + "/lockfs break $F", F=other.path(job.name))
    t.note(result.stderr)
    t.same((result.returncode, f.reach_state("ended", job), "prepared.pid" in other.ls("files")), (0, True, True),
           "lockfs break kills a user's process, and leaves the PID file that root has created for it")


def check_break_with_waiter(node, other):
    """Without its name, the file would be locked by the waiter, and a new file by the next script."""
    script = "(set -C; echo $$ >$F); flock $F $WORK"
    job = f.Job(node, "files/flocked.lock", script)
    inode = other.shared_agent().shell("stat -c %i " + other.path(job.name)).stdout
    waiter = other.agent()
    waiter.begin("flock_file", other.path(job.name), t.EXCLUSIVE)
    t.wait_until(lambda: other.rows("files", "waiters"))
    result = p.run(other, t.BUILD + "/lockfs break $F", F=other.path(job.name))
    t.note(result.stderr)
    t.same((result.returncode, f.reach_state("ended", job), other.shared_agent().shell("stat -c %i " + other.path(job.name)).stdout),
           (0, True, inode), "lockfs break kills the holder, and keeps a lockfile for which somebody waits")
    t.ok(p.run(node, "flock -n $F true", F=node.path(job.name)).returncode, "the waiter then keeps a third script out")
    waiter.kill()
    t.wait_until(lambda: p.run(other, "flock -n $F rm $F", F=other.path(job.name)).returncode == 0)


def check_drain(node):
    f.Job(node, "draining.pid", "echo $$ >$F && $WORK")
    node.begin_drain()
    t.ok("No locks available" in take(node, "late.pid").stderr and "late.pid" not in node.ls("files"),
         "a draining node refuses a new holder, and leaves no empty file")
    t.ok("No locks available" in take(node, "copy.pid").stderr and node.cat("files", "copy.pid"),
         "a draining node does not empty a stale PID file for a new holder")
    t.same(p.run(node, "echo 4000000 1<>$F", F=node.path("files", "copy.pid")).returncode, 0, "a draining node stores other numbers")


def body():
    cluster = f.cluster("--ttl", "5")
    node, other = cluster.followers()[0], cluster.leader()
    p.run(other, "cd $D; set -C; echo $$ >stale.pid; echo pid=$$ >stale-label.pid", D=other.path("files"))
    t.wait_until(lambda: other.cat("files", "holders").count("ended") == 2)
    holders, others = start(node, HOLDERS), start(node, OTHERS)
    t.same(sorted(row.file for row in other.rows("files", "holders")), sorted(HOLDERS), "exactly the lockfiles are listed")
    t.same([name for name in HOLDERS if "busy" not in p.run(other, "rm -r $F", F=other.path("files", name)).stderr], [],
           "another node can remove none of them")
    t.ok("busy" in take(other, "plain.pid").stderr, "another node cannot write its own PID")
    check_break(node, other)
    check_break_with_waiter(node, other)
    in_directory = f.Job(node, "files/running", IN_DIRECTORY)

    cluster.isolate_from_reads(node)
    t.ok(p.run(node, "rm $F/pid", F=node.path(in_directory.name)).returncode,
         "without a quorum, a PID file is not removed from a directory that would have to stay")
    t.ok(t.comes_true(lambda: not set(HOLDERS) & set(other.ls("files")), 90), "the lockfiles expire in a cut")
    for name, job in holders.items():
        t.same(job.state(), "paused", "by then, the holder of %s is paused" % name)
    t.same((in_directory.state(), other.ls("files", "running")), ("runs", ["pid"]),
           "a script that locks with mkdir runs on, because its directory stays")
    t.ok("busy" in p.run(other, "rm -r $F", F=other.path(in_directory.name)).stderr, "the PID file of that script stays protected")
    cluster.heal()
    t.ok(f.reach_state("ended", *holders.values()), "the holders are killed after the cut")
    for name, job in others.items():
        t.same((name in other.ls("files"), job.state()), (True, "runs"), name + " stays, and its writer runs")
    check_drain(node)


t.main(body)
