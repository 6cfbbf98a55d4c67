#!/usr/bin/python3 -B
"""Tests deadlocks across three nodes. An fcntl deadlock is broken by failing one request, while deadlocks of flock
and `lockfs run` are only reported."""

import fcntl
import os
import random

import cluster_test as c
import lockfs_test as t

LENGTHS = (2, 3, 4, 5, 6)


def by_fcntl(fd):
    return "lock_range", fd, fcntl.F_SETLKW, fcntl.F_WRLCK


def by_flock(fd):
    return "flock", fd, t.EXCLUSIVE


class Ring:
    """A ring of processes, spread over the nodes. Each locks one file, and later requests the next process's file."""

    def __init__(self, cluster, length, call):
        self.nodes = [cluster.nodes[i % cluster.count] for i in range(length)]
        self.agents = [node.agent() for node in self.nodes]
        self.call = call
        for i, agent in enumerate(self.agents):
            agent.begin(*call(self.open(i, i))).finish()

    def open(self, i, file):
        return self.agents[i].plain(self.nodes[i].path("ring-%d" % (file % len(self.agents))))

    def want(self, i):
        """Makes process `i` request the next process's file. The request may not be queued yet when this returns."""
        self.agents[i].begin(*self.call(self.open(i, i + 1)))

    def ready(self):
        return [i for i, agent in enumerate(self.agents) if agent.busy and agent.ready()]

    def waiters(self):
        return self.nodes[0].rows("waiters")

    def unwind(self, first):
        """Kills process `first`. Its waiter gets the lock and is killed too, and so on."""
        outcomes = []
        self.agents[first].kill()
        for i in range(1, len(self.agents)):
            agent = self.agents[first - i]
            outcomes.append(t.outcome(agent.finish))
            agent.kill()
        return outcomes


def broken(cluster, length, at_once):
    ring = Ring(cluster, length, by_fcntl)
    how = "fcntl, %d processes%s: " % (length, ", at once" if at_once else "")
    for i in range(length):
        if i == length - 1 and not at_once:
            t.ok(t.comes_true(lambda: len(ring.waiters()) == length - 1) and not ring.ready(),
                 how + "all but one process wait before the cycle is closed")
        ring.want(i)
    t.wait_until(ring.ready)
    victims = ring.ready()
    t.same([t.outcome(ring.agents[i].finish) for i in victims], ["EDEADLK"],
           how + "exactly one process gets EDEADLK")
    if not at_once:
        t.same(victims, [length - 1], how + "EDEADLK goes to the process that closed the cycle")
    t.ok(t.comes_true(lambda: len(ring.waiters()) == length - 1) and not ring.ready(),
         how + "the other processes keep waiting after EDEADLK")
    t.same(ring.unwind(victims[0]), [None] * (length - 1),
           how + "the other processes get their locks when the victim ends")


def reported(cluster, length):
    ring = Ring(cluster, length, by_flock)
    how = "flock, %d processes: " % length
    for i in range(length):
        ring.want(i)
    t.ok(t.comes_true(lambda: len(ring.waiters()) == length), how + "all processes of the cycle wait")
    for node in cluster:
        t.same([row.marks for row in node.rows("waiters")], [["deadlock"]] * length,
               how + "node %d marks all waiters as deadlocked" % node.number)
    t.same(ring.ready(), [], how + "no waiter of the cycle gets an error")
    t.same(ring.unwind(0), [None] * (length - 1), how + "the others get their locks when one process is killed")


class Runs:
    """Starts scripts that each take their first locks, and then wait at $GATE until all have done so."""

    def __init__(self, cluster, name, *scripts):
        self.node, self.gate = cluster.nodes[0], "%s/%s" % (t.base(), name)
        variables = {"RUN": t.BUILD + "/lockfs run", "GATE": self.gate + ".sh", "SHELL": "/bin/sh"}
        t.put(variables["GATE"], 'echo >>%s.here; until test -e %s; do sleep 0.05; done; "$@"' % (self.gate, self.gate), t.PLAIN)
        c.touch(self.gate + ".here")
        self.processes = [c.Process(cluster.nodes[i].init, ["sh", "-c", "cd %s; exec %s" % (cluster.nodes[i].mount, script)],
                                    self.gate + ".log", variables) for i, script in scripts]
        t.wait_until(lambda: len(t.cat(self.gate + ".here")) == sum(script.count("GATE") for _, script in scripts))
        c.touch(self.gate)

    def marks(self, count):
        t.wait_until(lambda: len(self.node.rows("waiters")) == count)
        return [row.marks for row in self.node.rows("waiters")]

    def end(self):
        for process in self.processes:
            process.terminate()
        t.wait_until(lambda: not self.node.cat("holders") + self.node.cat("waiters"))


def between_runs(cluster):
    def logged():
        return sum(node.log().count("a deadlock") for node in cluster)

    opposite = "$RUN b -- sh $GATE $RUN a true"
    for number, (what, node, script) in enumerate((
            ("on one node", 0, "$RUN a -- sh $GATE $RUN b true"),
            ("on two nodes", 1, "$RUN a -- sh $GATE env -i $RUN b true"),
            ("through a third run", 1, "$RUN a -- $RUN c -- sh $GATE $RUN b true"),
            ("through --also", 1, "$RUN --also a c -- sh $GATE $RUN b true"),
            ("under flock", 1, "flock -F a sh $GATE $RUN b true"))):
        before = logged()
        runs = Runs(cluster, "cycle%d" % number, (0, opposite), (node, script))
        t.same(runs.marks(2), [["deadlock"]] * 2, "nested runs in opposite orders %s are marked as deadlocked" % what)
        t.ok(t.comes_true(lambda: logged() > before), "the deadlock of runs %s is logged" % what)
        runs.processes[0].terminate()
        t.same(runs.processes[1].wait(), 0, "the other run %s goes on when one is ended" % what)
        runs.end()
    before = logged()
    for number, (what, script) in enumerate((
            ("a run in the background", "$RUN a -- sh $GATE sh -c '$RUN b true & sleep 1000'"),
            ("a run beside the holder", "$RUN c -- sh -c '$RUN a sh $GATE sleep 1000 & sh $GATE $RUN b true'"))):
        runs = Runs(cluster, "none%d" % number, (0, opposite), (1, script))
        t.same(runs.marks(2), [[], []], what + " closes no cycle")
        runs.end()
    runs = Runs(cluster, "also", (0, "$RUN b -- sh $GATE sh -c 'until grep -q . waiters; do sleep 0.02; done; $RUN a true'"))
    node = cluster.nodes[1]
    t.same(node.shared_agent().code_and_output([t.BUILD + "/lockfs", "run", "--also", node.path("b"), node.path("a"), "true"])[0],
           0, "a run with --also gives way to a nested run in the opposite order")
    runs.end()
    t.same(logged(), before, "no deadlock is logged where a run can go on")


def _in_order(paths, rounds, seed):
    """Repeatedly locks a random subset of the files, always in the same order. Returns the errors that occurred."""
    chosen, errors = random.Random(seed), []
    fds = [os.open(path, t.PLAIN, 0o666) for path in paths]
    for _ in range(rounds):
        for fd in fds:
            if chosen.random() < 0.6:
                kind = chosen.choice((fcntl.F_RDLCK, fcntl.F_WRLCK))
                error = t.outcome(t.lock_range, fd, fcntl.F_SETLKW, kind)
                errors += [error] if error else []
        for fd in fds:
            t.lock_range(fd, fcntl.F_SETLK, fcntl.F_UNLCK)
    return errors


t.AGENT_CALLS["in_order"] = _in_order


def no_false_deadlocks(cluster, seed):
    """Processes that lock in one order never get EDEADLK."""
    agents = [node.agent() for node in cluster for _ in range(3)]
    for i, agent in enumerate(agents):
        node = cluster.nodes[i // 3]
        agent.begin("in_order", [node.path("ordered-%d" % n) for n in range(4)], 40, seed + i)
    t.same([agent.finish(120) for agent in agents], [[]] * len(agents),
           "nine processes lock four files in one order: no error at all")
    for agent in agents:
        agent.kill()


def test():
    seed = c.seed()
    cluster = c.Cluster().start()
    for length in LENGTHS:
        broken(cluster, length, at_once=False)
        broken(cluster, length, at_once=True)
        reported(cluster, length)
    between_runs(cluster)
    no_false_deadlocks(cluster, seed)
    t.same((cluster.nodes[0].cat("holders"), cluster.nodes[0].cat("waiters")), ("", ""),
           "no holder and no waiter is left after the deadlocks")


t.main(test)
