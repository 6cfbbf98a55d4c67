#!/usr/bin/python3 -B
"""A stress test with many concurrent processes, which must exclude each other and leave no state behind.

In the first part they increment a counter under a lock. In the second they make random calls, and some are
killed.
"""

import collections
import os
import random
import signal
import time

import lockfs_test as t

PROCESSES, ROUNDS = 200, 10

AGENTS, SECONDS, KILLS = 12, 6, 30
LOCKS, NAMES = ("a", "b", "a/c"), ("x", "y")
# The errors that a call may return while other processes remove files and locks.
EXPECTED = {"EBUSY", "EEXIST", "ENOENT", "EAGAIN", "EINTR", "ESTALE", "EPERM", "ENOTEMPTY", "ENODATA"}


def count(lock, name):
    counter = t.base() + "/counter"
    with open(counter, "w") as file:
        file.write("0\n")
    result = t.run([t.helper("counter"), lock, counter, str(PROCESSES), str(ROUNDS)], timeout_s=120)
    t.note(result.stdout + result.stderr)
    words = result.stdout.split()
    numbers = dict(zip(words[::2], map(int, words[1::2])))
    t.same((result.returncode, numbers.get("failures")), (0, 0),
           name + ": all contending processes end without a failure")
    with open(counter) as file:
        t.same(int(file.read()), PROCESSES * ROUNDS, name + ": no update is lost")
    t.same(numbers.get("overlaps"), 0, name + ": no two processes hold the lock at once")
    t.ok(numbers.get("waits", 0) > 0, name + ": some processes had to wait")


def contention():
    """200 processes increment a counter that only the lock protects."""
    node = t.Node().start().make_unlimited()
    os.mkdir(node.path("lock"))
    count(node.path("lock", "x"), "in a lock")
    t.same((t.cat(node.path("lock", "holders")), t.cat(node.path("lock", "waiters"))), ("", ""),
           "no holder and no waiter is left after the contention")
    for where, path in (("in the root", node.path), ("in an unlimited lock", node.unlimited)):
        count(path("x"), where)
        t.same((t.cat(path("holders")), t.cat(path("waiters"))), ("", ""),
               where + ": no holder and no waiter is left after the contention")


def storm(directory, seed, seconds):
    """Makes random calls for this many seconds. Returns how often each errno occurred."""
    rng, handles, seen = random.Random(seed), [], collections.Counter()
    end = time.monotonic() + seconds
    signal.signal(signal.SIGALRM, lambda *_: None)

    def path():
        return os.path.join(directory, rng.choice(LOCKS), rng.choice(NAMES))

    def attempt(call, *args):
        got = t.outcome(call, *args)
        seen[got if isinstance(got, str) and got.startswith("E") else "fine"] += 1
        return got

    def wait():
        """Calls a blocking flock that a timer soon interrupts, perhaps just as it is granted."""
        signal.setitimer(signal.ITIMER_REAL, rng.random() * 0.02 + 0.0001, 0.05)
        attempt(t.flock, rng.choice(handles), rng.choice((t.EXCLUSIVE, t.SHARED)))
        signal.setitimer(signal.ITIMER_REAL, 0)

    while time.monotonic() < end:
        choice = rng.randrange(14)
        if choice < 3 or not handles:
            fd = attempt(t.acquire if choice == 0 else t.plain, path())
            handles += [fd] if isinstance(fd, int) else []
        elif choice < 6:
            wait()
        elif choice < 8:
            attempt(t.flock, rng.choice(handles), t.UNLOCK)
        elif choice < 9:
            attempt(t.flock, rng.choice(handles), t.SHARED | t.NONBLOCK)
        elif choice < 12 or len(handles) > 5:
            os.close(handles.pop(rng.randrange(len(handles))))
        elif choice < 13 and rng.random() < 0.5:
            attempt(os.write, rng.choice(handles), b"x" * rng.randrange(100))
        elif choice < 13:
            attempt(os.unlink, path())
        else:
            lock = os.path.join(directory, rng.choice(LOCKS))
            attempt(t.cat, lock + "/" + rng.choice(("holders", "waiters", "token")))
            attempt(os.rmdir if rng.random() < 0.3 else os.mkdir, lock)
    for fd in handles:
        os.close(fd)
    return seen


def random_calls():
    """Many processes lock, wait, give up, unlink and die. In the end nothing is left of them."""
    t.AGENT_CALLS["storm"] = storm
    seed = int(os.environ.get("SEED", random.randrange(1 << 30)))
    t.note("SEED=%d" % seed)
    rng = random.Random(seed)
    node = t.Node("--drain-timeout", "5").start()
    for lock in LOCKS:
        os.mkdir(node.path(lock))
    end = time.monotonic() + SECONDS

    def begin():
        left = max(0.0, end - time.monotonic())
        return t.Agent().begin("storm", node.mount, rng.randrange(1 << 30), left)

    agents = [begin() for _ in range(AGENTS)]
    for _ in range(KILLS):
        time.sleep(SECONDS / KILLS / 2)  # spreads the kills
        agents.pop(rng.randrange(len(agents))).kill()
        agents.append(begin())
    total = sum((agent.finish(120) for agent in agents), collections.Counter())
    t.note(dict(total))
    t.same(set(total) - EXPECTED - {"fine"}, set(), "the storm causes only expected errors")
    t.ok(total["fine"] > 1000 and total["EINTR"] > 20 and total["EAGAIN"] > 0,
         "the storm has had enough successes, interruptions and refusals")
    wanted = {"claims": "0", "waiters": "0", "claims_of_this_node": "0"}
    t.ok(t.comes_true(lambda: wanted.items() <= t.status(node).items()),
         "no claim and no waiter is left")
    t.ok(t.comes_true(lambda: int(t.status(node)["open_handles"]) <= 1), "no handle is left after the storm")
    t.note(t.status(node))
    for agent in agents:
        agent.kill()
    result = t.run(["sh", "-c", 'rm -rf "$1"/*', "sh", node.path()])
    t.same((result.returncode, set(os.listdir(node.mount)) - {"holders"}), (1, {"files"}),
           "rm -rf removes all locks after the storm")


def test():
    t.separately(contention, random_calls)


t.main(test)
