#!/usr/bin/python3 -B
"""Tests what happens to claims and tokens when the daemon stops, crashes or is unresponsive.

The first part causes each kind of outage once. The second kills the daemon repeatedly under load, and then
checks the grants that the clients have recorded.
"""

import os
import random
import subprocess
import time

import lockfs_test as t

TTL = 5

KILLS, WORKERS, GRANTS_PER_ROUND = 50, 16, 20


def make(node, name):
    os.mkdir(node.path(name))
    return node.path(name)


def tokens(path):
    return [int(row.token) for row in t.rows(path + "/holders")]


def check_restart(node, how, name):
    path = make(node, name)
    a, b = t.Agent(), t.Agent()
    token = a.token_of(a.acquire(path + "/x"))
    how()
    node.start()
    t.same(tokens(path), [], name + ": the claim has ended")
    fd = b.acquire(path + "/x")
    t.ok(b.token_of(fd) > token, name + ": the next claim has a larger token")
    t.same(t.outcome(t.cat, path + "/token"), "%d\n" % b.token_of(fd), name + ": a bystander reads the new token")
    for agent in (a, b):
        agent.kill()


def other_time_namespace(node):
    """The daemon identifies a holder by its start time in /proc, and a time namespace shifts those times."""
    argv = node.argv

    def move():
        node.kill()
        node.argv = lambda *options: ["unshare", "--time", "--boottime", "100", *argv(*options)]

    check_restart(node, move, "kill -9, and a start in another time namespace")
    node.argv = argv


@t.without_fencing("with fencing, a holder keeps its lock while the only voter is suspended")
def long_pause(node):
    """Suspends the daemon for longer than its lease."""
    path = make(node, "silent")
    a = t.Agent()
    fd = a.acquire(path + "/x")
    token = a.token_of(fd)
    node.pause()
    time.sleep(TTL + 1)  # let the lease expire
    node.resume()
    t.fails("ESTALE", "the ioctl for the token after the daemon was stopped for longer than its TTL", a.token_of, fd)
    t.fails("ESTALE", "a read of `token` after the daemon was stopped for longer than its TTL", a.cat, path + "/token")
    a.close(fd)
    fd = a.acquire(path + "/x")
    t.ok(a.token_of(fd) > token, "a daemon that was stopped for longer than its TTL grants a larger token")
    a.kill()
    t.wait_until(lambda: not tokens(path), 10)
    os.rmdir(path)


def outages():
    """What a stop, a crash and a long pause of the daemon do to claims (rules C2, C5)."""
    node = t.Node("--ttl", str(TTL), "--drain-timeout", "1").start()
    check_restart(node, node.stop, "a stop")
    check_restart(node, node.kill, "kill -9")
    other_time_namespace(node)
    long_pause(node)


class Grant:
    def __init__(self, line):
        self.token, self.before, self.after, self.end, self.how = map(int, line.split())


def read_journals(paths):
    grants, summaries = [], []
    for path in paths:
        with open(path) as file:
            for line in file:
                if line.startswith("#"):
                    words = line.split()[1:]
                    summaries.append(dict(zip(words[::2], map(int, words[1::2]))))
                else:
                    grants.append(Grant(line))
    return grants, summaries


def out_of_order(grants):
    """Returns the tokens that are not larger than every token granted before they were requested."""
    wrong, latest = [], 0
    answered = sorted(grants, key=lambda grant: grant.after)
    position = 0
    for grant in sorted(grants, key=lambda grant: grant.before):
        while answered[position].after < grant.before:
            latest = max(latest, answered[position].token)
            position += 1
        if grant.token <= latest:
            wrong.append(grant.token)
    return wrong


def overlapping(grants, kills):
    """Returns the pairs of tokens that were held at the same time, with no kill of the daemon between their grants."""
    wrong, open_ones = [], []
    for grant in sorted(grants, key=lambda grant: grant.after):
        open_ones = [other for other in open_ones if other.end > grant.after]
        for other in open_ones:
            if not any(other.before <= kill <= grant.after for kill in kills):
                wrong.append((other.token, grant.token))
        open_ones.append(grant)
    return wrong


def crashes_under_load():
    """
    Kills the daemon 50 times while 16 programs compete for a lock. Tokens must grow, and holders must not
    overlap.
    """
    seed = int(os.environ.get("SEED", random.randrange(1 << 30)))
    t.note("SEED=%d" % seed)
    rng = random.Random(seed)
    node = t.Node().start()
    os.mkdir(node.path("lock"))
    journals = ["%s/journal-%d" % (t.base(), i) for i in range(WORKERS)]
    workers = [subprocess.Popen([t.helper("worker"), node.path("lock"), journal, str(seed + i)])
               for i, journal in enumerate(journals)]
    kills, idle_rounds, started = [], 0, time.monotonic()
    try:
        for _ in range(KILLS):
            first = int(t.cat(node.path("lock", "last")))
            if not t.comes_true(lambda: int(t.cat(node.path("lock", "last"))) >=
                                first + GRANTS_PER_ROUND, 30):
                idle_rounds += 1
            time.sleep(rng.random() * 0.1)  # kill at a random moment
            kills.append(time.monotonic_ns())
            node.kill()
            node.start()
        first = int(t.cat(node.path("lock", "last")))
        t.wait_until(lambda: int(t.cat(node.path("lock", "last"))) >= first + GRANTS_PER_ROUND)
    finally:
        for worker in workers:
            worker.terminate()
        codes = [worker.wait(60 * t.SLOW) for worker in workers]
    t.same(codes, [0] * WORKERS, "all workers exit with 0")
    t.same(idle_rounds, 0, "the daemon grants locks after each of %d restarts" % KILLS)
    grants, summaries = read_journals(journals)
    t.note("%d grants, %d refusals, %d failed calls, %.1f s" % (
        len(grants), sum(one["refusals"] for one in summaries),
        sum(one["failures"] for one in summaries), time.monotonic() - started))
    t.ok(len(grants) >= KILLS * GRANTS_PER_ROUND / 2, "the workers got enough grants for the test to mean something")
    t.same({how: any(grant.how == how for grant in grants) for how in (0, 1, 2)},
           {0: True, 1: True, 2: True}, "the workers got grants in each of the three ways")
    t.same({one["unexpected"] for one in summaries}, {0}, "the workers got no errors but those of a dead daemon")
    t.same(len({grant.token for grant in grants}), len(grants), "no token was given twice")
    t.same(out_of_order(grants)[:5], [], "tokens only grow across crashes")
    t.same(overlapping(grants, kills)[:5], [], "no two workers held the lock at once under one daemon")
    t.same((t.cat(node.path("lock", "holders")), t.cat(node.path("lock", "waiters"))), ("", ""),
           "no holder and no waiter is left after the crashes")


def test():
    t.separately(outages, crashes_under_load)


t.main(test, old=62)
