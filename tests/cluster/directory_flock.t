#!/usr/bin/python3 -B
"""Tests flock on a lock directory across nodes (rule A7): in contention with O_EXCL and with readers of the
directory, during live restarts, after the lock was recreated, and with fencing.

ROUNDS=n kills each worker n times.
"""

import os

import cluster_test as c
import fenced_test as f
import supervised_test as s
from cluster_test import t

ROUNDS = int(os.environ.get("ROUNDS") or 1)

# $D is on the disk that all machines share. A second holder would fail to make its directory there.
INSIDE = 'mkdir "$D/inside" && echo "$0 $(cat "$L/token")" >>"$D/grants" && rmdir "$D/inside"'
# O_EXCL and a non-blocking flock always lose against waiters. So the waiters run in bursts, to give those a chance.
BURST = "[ $(($(wc -l <$D/grants) % 16)) -gt 2 ] || "
WAYS = {
    "command": BURST + 'flock "$L" sh -c "$INSIDE" command',
    "descriptor": BURST + '(exec 9<"$L" && flock 9 && sh -c "$INSIDE" descriptor)',
    "try": 'flock -n -E 0 "$L" sh -c "$INSIDE" try',
    "O_EXCL": '(set -C; if { command exec 9>"$L/mine"; } 2>&-; then sh -c "$INSIDE" O_EXCL; fi)',
    "reader": 'ls "$L" >/dev/null && [ -d "$L" ] && cat "$L/holders" >/dev/null',
}


def contention(cluster):
    shared = t.base() + "/contention"
    os.mkdir(shared)
    t.put(shared + "/grants", "", t.PLAIN)
    cluster.nodes[0].shared_agent().mkdir(cluster.nodes[0].path("job"))

    def begin(way):
        script = 'until [ -e "$D/stop" ]; do %s || exit; sleep 0.02; done' % WAYS[way]
        return [c.Process(node.init, ["sh", "-c", script], "%s/%s.%s" % (shared, way, node.name),
                          {"D": shared, "L": node.path("job"), "INSIDE": INSIDE}) for node in cluster]

    def grants():
        return [line.split() for line in t.cat(shared + "/grants").splitlines()]

    def await_grants(are_enough):
        t.wait_until(lambda: are_enough(grants()) or any(loop.poll() is not None for loop in loops), 120)

    loops = [loop for way in WAYS for loop in begin(way)]
    for node in cluster.nodes * ROUNDS:
        s.crash(node)
        wanted = len(grants()) + 16
        await_grants(lambda granted: len(granted) >= wanted)
    await_grants(lambda granted: len(dict(granted)) == len(WAYS) - 1)
    t.put(shared + "/stop", "", t.PLAIN)
    t.same([loop.wait(120) for loop in loops], [0] * len(loops),
           "no second holder and no error, even across live restarts")
    said = "".join(t.cat(shared + "/" + name) for name in os.listdir(shared) if "." in name)
    t.same(said, "", "no program has complained")
    tokens = [int(token) for _, token in grants()]
    t.ok(tokens == sorted(set(tokens)), "each holder has read a larger token than the one before")
    t.note(", ".join("%s %d" % (way, [way for way, _ in grants()].count(way)) for way in dict(grants())))


def made_again(a, b):
    """Recreates a lock whose name b's kernel has cached. The kernel retries an open only once, so the first flock may
    fail if discovering the stale entry uses up that retry."""
    a.shared_agent().mkdir(a.path("again"))
    t.same(b.shared_agent().shell("flock %s sleep 1.2; ls %s" % (b.path("again"), b.path("again"))).returncode, 0, "a lock is used")
    t.eventually(a.shared_agent().rmdir, a.path("again"))
    a.shared_agent().mkdir(a.path("again"))
    fd = a.shared_agent().acquire(a.path("again", "mine"))
    codes = [b.shared_agent().shell("flock -n -E 75 %s true" % b.path("again")).returncode for _ in range(2)]
    t.note("flock has exited with %s" % codes)
    t.ok(codes in ([75, 75], [66, 75]), "flock is never granted the lock that was removed, and finds the new one")
    a.shared_agent().close(fd)


def fencing():
    cluster = f.cluster(learners=1)
    a, learner = cluster.nodes[0], cluster.nodes[3]
    for name in ("command", "descriptor"):
        a.shared_agent().mkdir(a.path(name))
    jobs = [f.Job(learner, "command"), f.Job(learner, "descriptor", "exec 9<$F; flock 9; $WORK")]
    t.same([a.shared_agent().shell("flock -n %s true" % a.path(job.name)).returncode for job in jobs], [1, 1], "a learner's flock keeps a voter out")
    for job in jobs:
        a.shared_agent().shell("%s/lockfs break %s" % (t.BUILD, a.path(job.name)))
    t.ok(f.reach_state("ended", *jobs), "a holder whose lock is broken is killed")
    t.same([a.shared_agent().shell("flock -w 30 %s true" % a.path(job.name)).returncode for job in jobs], [0, 0], "the broken lock is free")


def test():
    cluster = s.cluster("--ttl", "60s")
    contention(cluster)
    made_again(*cluster.nodes[:2])
    c.check_equal(cluster)
    fencing()


t.main(test, limit_s=300 + 60 * ROUNDS)
