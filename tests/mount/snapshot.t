#!/usr/bin/python3 -B
"""Tests that snapshots let the daemon truncate its log without losing any state.

A low --snapshot-log-bytes causes frequent snapshots under load. The daemon is then restarted, killed at
random moments, and given damaged snapshots.
"""

import os
import random
import re
import subprocess
import time

import lockfs_test as t

SEGMENT = 4 << 20
CYCLES, PROCESSES = 6000, 8
KILLS, WORKERS = 25, 8


def files(node, pattern):
    return sorted(name for name in os.listdir(node.data) if re.fullmatch(pattern, name))


def snapshots(node):
    return files(node, r"snapshot-\d+")


def logs(node):
    return files(node, r"log-\d+")


def used(node):
    total = 0
    for name in os.listdir(node.data):
        size = t.outcome(lambda name=name: os.stat(os.path.join(node.data, name)).st_size)
        total += size if isinstance(size, int) else 0
    return total


def last_token(node):
    return int(re.search(r"^token (\d+)$", t.cat(node.path(".lockfs", "status")), re.MULTILINE)[1])


def new_token(node):
    """
    Takes one more claim and returns its token. The holder is killed, so that no restart can make it lose the
    claim.
    """
    agent = t.Agent()
    token = agent.token_of(agent.acquire(node.path("kept", "x")))
    agent.kill()
    return token


def churn(node):
    result = t.run([t.helper("churn"), node.path("all"), str(PROCESSES), str(CYCLES)], 200)
    if result.returncode != 0:
        t.note(result.stderr)
    return result.returncode == 0


def bounded():
    node = t.Node("--snapshot-log-bytes", "65536").start()
    os.mkdir(node.path("all"))
    os.mkdir(node.path("kept"), 0o750)
    os.mkdir(node.path("kept", "inner"))
    os.chown(node.path("kept", "inner"), 1, 2)
    token = new_token(node)
    seen, most = set(), 0
    for _ in range(6):
        if not t.ok(churn(node), "%d cycles by %d processes succeed" % (CYCLES, PROCESSES)):
            break
        seen.update(snapshots(node))
        most = max(most, used(node))
    t.note("log files %s, %d bytes at most; last token %d" % (
        logs(node), most, last_token(node)))
    t.ok(len(seen) >= 5, "there were many snapshots")
    t.ok(logs(node)[0] != "log-0000000000000001", "the oldest log segment was removed")
    t.ok(most < 6 * SEGMENT, "the data directory stays below six segments")
    t.ok(t.comes_true(lambda: len(snapshots(node)) == 1), "one snapshot is kept")
    last = last_token(node)
    for how in ("stop", "kill"):
        getattr(node, how)()
        node.start()
        t.same(last_token(node), last, how + ": the last token is known after the restart")
        t.same(int(t.cat(node.path("kept", "last"))), token,
               how + ": the last token of a long unused lock is known after the restart")
        one, two = os.stat(node.path("kept")), os.stat(node.path("kept", "inner"))
        t.same((one.st_mode & 0o777, two.st_uid, two.st_gid), (0o750, 1, 2),
               how + ": modes and owners are known after the restart")
        token = new_token(node)
        t.ok(token > last, how + ": tokens grow after the restart")
        last = last_token(node)
    return node


def refusals(node):
    """The daemon refuses to start if its snapshot is damaged or missing."""
    last = last_token(node)
    node.stop()
    name = os.path.join(node.data, snapshots(node)[0])
    with open(name, "rb") as file:
        good = file.read()
    at = len(good) // 2
    with open(name, "r+b") as file:
        file.seek(at)
        file.write(bytes([good[at] ^ 4]))
    result = t.start_refused(node)
    t.same(result.returncode, t.EXIT_REFUSED, "a start with a damaged snapshot is refused")
    t.ok(name in result.stderr and "byte " in result.stderr, "the refusal names the damaged snapshot and the byte")
    os.rename(name, name + "-away")
    result = t.start_refused(node)
    t.same(result.returncode, t.EXIT_REFUSED, "a start without its snapshot is refused")
    t.ok(node.data + "/log-" in result.stderr, "the refusal names the missing part of the log")
    with open(name, "wb") as file:
        file.write(good)
    os.unlink(name + "-away")
    unfinished = name[:-2] + "99.new"
    with open(unfinished, "wb") as file:
        file.write(good[:100])
    node.start()
    # Check only this name, since the daemon may already be writing a new snapshot.
    t.ok(not os.path.exists(unfinished), "an unfinished snapshot is removed at the start")
    t.ok(last_token(node) >= last, "the daemon starts from the finished snapshot")
    node.stop()


def killed():
    """Kills the daemon repeatedly while it takes one snapshot after another."""
    seed = int(os.environ.get("SEED", random.randrange(1 << 30)))
    t.note("SEED=%d" % seed)
    rng = random.Random(seed)
    node = t.Node("--snapshot-log-bytes", "1024").start()
    os.mkdir(node.path("lock"))
    journals = ["%s/snapshot-journal-%d" % (t.base(), i) for i in range(WORKERS)]
    workers = [subprocess.Popen([t.helper("worker"), node.path("lock"), journal, str(seed + i)])
               for i, journal in enumerate(journals)]
    unfinished, starts = 0, set()
    try:
        for _ in range(KILLS):
            first = int(t.cat(node.path("lock", "last")))
            t.wait_until(lambda: int(t.cat(node.path("lock", "last"))) >= first + 20)
            time.sleep(rng.random() * 0.05)  # kill at a random moment
            node.kill()
            unfinished += len(files(node, r"snapshot-\d+\.new"))
            starts.update(snapshots(node))
            node.start()
    finally:
        for worker in workers:
            worker.terminate()
        codes = [worker.wait(60 * t.SLOW) for worker in workers]
    t.same(codes, [0] * WORKERS, "all workers exit with 0")
    tokens = []
    for path in journals:
        with open(path) as file:
            tokens += [int(line.split()[0]) for line in file if not line.startswith("#")]
    t.note("%d grants; %d kills, %d of them during a snapshot, %d snapshots to start from" % (
        len(tokens), KILLS, unfinished, len(starts)))
    t.ok(len(starts) > KILLS / 2, "the daemon starts from snapshots")
    t.same(len(set(tokens)), len(tokens), "no token was given twice")
    t.ok(max(tokens) <= int(t.cat(node.path("lock", "last"))), "no token is forgotten across kills during snapshots")
    t.same((t.cat(node.path("lock", "holders")), t.cat(node.path("lock", "waiters"))), ("", ""),
           "no holder and no waiter is left after the kills")
    node.stop()


def test():
    node = bounded()
    refusals(node)
    killed()


t.main(test, 500, old=33)
