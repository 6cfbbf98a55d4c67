#!/usr/bin/python3 -B
"""Compares random calls by several processes with a model that is independent of the implementation.

Each call must return what the model predicts. SEED=n repeats a run.
"""

import collections
import os
import random

import lockfs_test as t

AGENTS, STEPS, NAMES, LOCKS = 5, 4000, ("x", "y"), ("", "one", "two", "one/sub")
OPENED_OFTEN = 3  # NODE_OPENED_OFTEN


class Handle:
    def __init__(self, agent, fd, lock, name):
        self.agent, self.fd, self.lock, self.name = agent, fd, lock, name
        self.claims = {}  # "create" or "flock" -> "exclusive" or "shared"
        self.stale = False  # unlinked

    def __repr__(self):
        return "%d:%d %s/%s %s%s" % (self.agent.pid, self.fd, self.lock, self.name, self.claims,
                                     " stale" * self.stale)


class World:
    """The model of the mount's state, and the random steps that change both the model and the mount."""

    def __init__(self, node, rng):
        self.node, self.rng = node, rng
        self.agents = [t.Agent() for _ in range(AGENTS)]
        self.handles = []
        self.closed = set()  # (agent, lock, name) of claims that their holder has closed or unlinked
        self.contents = {}
        self.opens = collections.Counter()
        self.locks = {""}
        self.highest = 0
        self.wrong = []
        self.seen = collections.Counter()

    def expect(self, what, got, wanted):
        self.seen["%s: %s" % (what, wanted if isinstance(wanted, str) else "fine")] += 1
        if got != wanted:
            self.wrong.append("%s: got %r, wanted %r" % (what, got, wanted))

    # The model

    def on_resource(self, lock, name):
        """Returns the handles whose claims compete with a claim on this file."""
        return [handle for handle in self.handles if handle.claims and handle.lock == lock
                and (lock != "" or handle.name == name)]

    def on_file(self, lock, name):
        return [handle for handle in self.handles
                if handle.claims and (handle.lock, handle.name) == (lock, name)]

    def refuses(self, lock, name, mode, but=None):
        others = [handle for handle in self.on_resource(lock, name) if handle is not but]
        return any(mode == "exclusive" or "exclusive" in other.claims.values() for other in others)

    def tidy(self, lock, name):
        """Drops the file's content if its last claim has ended."""
        if not self.on_file(lock, name):
            self.contents.pop((lock, name), None)

    def check_token(self, handle):
        got = t.outcome(handle.agent.token_of, handle.fd)
        if not isinstance(got, int) or got <= self.highest:
            self.wrong.append("token %r after %d" % (got, self.highest))
        else:
            self.highest = got

    # Steps

    def place(self):
        return self.rng.choice(sorted(self.locks)), self.rng.choice(NAMES)

    def path(self, lock, name):
        return self.node.unlimited(lock, name)

    def acquire(self):
        lock, name = self.place()
        agent = self.rng.choice(self.agents)
        wanted = "EEXIST" if self.refuses(lock, name, "exclusive") else 0
        fd = t.outcome(agent.open, self.path(lock, name), t.CLAIM & ~os.O_WRONLY | os.O_RDWR)
        self.expect("acquire", fd if isinstance(fd, str) else 0, wanted)
        if isinstance(fd, int):
            handle = Handle(agent, fd, lock, name)
            handle.claims["create"] = "exclusive"
            self.handles.append(handle)
            self.check_token(handle)

    def open(self):
        lock, name = self.place()
        agent = self.rng.choice(self.agents)
        fd = t.outcome(agent.plain, self.path(lock, name))
        self.opens[lock, name] += 1
        self.expect("open", fd if isinstance(fd, str) else 0, 0)
        if isinstance(fd, int):
            self.handles.append(Handle(agent, fd, lock, name))

    def flock(self):
        if not self.handles:
            return
        handle = self.rng.choice(self.handles)
        mode = self.rng.choice(("exclusive", "shared"))
        wanted = None
        changes = handle.claims.get("flock") != mode
        if handle.stale:
            wanted = "ESTALE"
        elif changes and self.refuses(handle.lock, handle.name, mode, handle):
            wanted = "EAGAIN"
        operation = t.EXCLUSIVE if mode == "exclusive" else t.SHARED
        got = t.outcome(handle.agent.flock, handle.fd, operation | t.NONBLOCK)
        self.expect("flock " + mode, got, wanted)
        if wanted is None and handle.claims.get("flock") == "exclusive":
            handle.claims["flock"] = mode  # a downgrade keeps the token and the content
        elif wanted is None and changes:
            # An upgrade first releases the old lock, which may drop the content.
            handle.claims.pop("flock", None)
            self.tidy(handle.lock, handle.name)
            handle.claims["flock"] = mode
            self.check_token(handle)
        elif wanted == "EAGAIN":
            handle.claims.pop("flock", None)
            self.tidy(handle.lock, handle.name)

    def unlock(self):
        if not self.handles:
            return
        handle = self.rng.choice(self.handles)
        self.expect("unlock", t.outcome(handle.agent.flock, handle.fd, t.UNLOCK), None)
        handle.claims.pop("flock", None)
        self.tidy(handle.lock, handle.name)

    def close(self):
        if not self.handles:
            return
        handle = self.handles.pop(self.rng.randrange(len(self.handles)))
        self.expect("close", t.outcome(handle.agent.close, handle.fd), None)
        if "create" in handle.claims:
            self.closed.add((handle.agent, handle.lock, handle.name))
        self.tidy(handle.lock, handle.name)

    def unlink(self):
        lock, name = self.place()
        holders = self.on_file(lock, name)
        wanted = None if holders else "ENOENT"
        agent = self.rng.choice(self.agents)
        owners = [handle.agent for handle in holders if "create" in handle.claims]
        has_closed = agent not in owners and (agent, lock, name) in self.closed
        if owners and agent not in owners and not has_closed:
            wanted = "EBUSY"
        got = t.outcome(agent.unlink, self.path(lock, name))
        # If the kernel has cached a free name, its lookup does not fail before the unlink.
        if (got, wanted) == (None, "ENOENT") and has_closed and self.opens[lock, name] >= OPENED_OFTEN:
            wanted = None
        self.expect("unlink", got, wanted)
        if wanted == "EBUSY" or has_closed:
            return
        for handle in holders:
            if "create" in handle.claims:
                handle.claims = {}
                handle.stale = True
                self.closed.add((agent, lock, name))
        self.tidy(lock, name)

    def write(self):
        if not self.handles:
            return
        handle = self.rng.choice(self.handles)
        data = b"%d" % self.rng.randrange(100)
        wanted = len(data)
        if handle.stale:
            wanted = "ESTALE"
        elif not handle.claims:
            wanted = "EPERM"
        self.expect("write", t.outcome(handle.agent.pwrite, handle.fd, data, 0), wanted)
        if isinstance(wanted, int):
            old = self.contents.get((handle.lock, handle.name), "")
            self.contents[handle.lock, handle.name] = data.decode() + old[len(data):]

    def cat(self):
        lock, name = self.place()
        wanted = "ENOENT"
        if self.on_file(lock, name):
            wanted = self.contents.get((lock, name), "")
        got = t.outcome(self.rng.choice(self.agents).cat, self.path(lock, name))
        # The kernel may have cached a free name that was opened again and again.
        if (got, wanted) == ("", "ENOENT") and self.opens[lock, name] >= OPENED_OFTEN:
            wanted = ""
        self.expect("cat", got, wanted)

    def holders(self):
        lock = self.rng.choice(sorted(self.locks))
        wanted = sorted((handle.agent.pid, mode, handle.name) for handle in self.handles
                        if handle.lock == lock for mode in handle.claims.values())
        got = sorted((row.pid, row.mode, row.file) for row in t.rows(self.path(lock, "holders")))
        self.expect("holders", got, wanted)

    def token(self):
        lock = self.rng.choice(sorted(self.locks))
        wanted = "a number"
        if not any(handle.claims for handle in self.handles if handle.lock == lock):
            wanted = "ENOENT"
        got = t.outcome(t.cat, self.path(lock, "token"))
        # In the unlimited lock, `token` has a line for each name.
        self.expect("token", got if got.startswith("E") else "a number", wanted)

    def lock(self):
        lock = self.rng.choice(LOCKS[1:])
        parent = os.path.dirname(lock)
        agent = self.rng.choice(self.agents)
        if self.rng.random() < 0.5:
            wanted = "EEXIST" if lock in self.locks else None if parent in self.locks else "ENOENT"
            self.expect("mkdir", t.outcome(agent.mkdir, self.node.unlimited(lock)), wanted)
            self.locks.update([lock] if wanted is None else [])
            return
        busy = any(other.startswith(lock + "/") for other in self.locks) or any(
            handle.claims for handle in self.handles if handle.lock == lock)
        wanted = "ENOENT" if lock not in self.locks else "ENOTEMPTY" if busy else None
        self.expect("rmdir", t.outcome(agent.rmdir, self.node.unlimited(lock)), wanted)
        if wanted is None:
            self.locks.remove(lock)
            self.closed = {closed for closed in self.closed if closed[1] != lock}
            for handle in [handle for handle in self.handles if handle.lock == lock]:
                got = t.outcome(handle.agent.flock, handle.fd, t.SHARED | t.NONBLOCK)
                self.expect("flock in a removed lock", got, "ESTALE")
                self.handles.remove(handle)
                handle.agent.close(handle.fd)

    def die(self):
        """A process ends, and another one takes its place."""
        if self.rng.random() > 0.2:
            return
        victim = self.rng.choice(self.agents)
        self.agents.remove(victim)
        victim.kill()
        for handle in [handle for handle in self.handles if handle.agent is victim]:
            self.handles.remove(handle)
            self.tidy(handle.lock, handle.name)
        self.agents.append(t.Agent())

    def step(self):
        step = self.rng.choice((self.acquire, self.acquire, self.open, self.flock, self.flock,
                                 self.unlock, self.close, self.close, self.unlink, self.write,
                                 self.cat, self.holders, self.token, self.lock, self.die))
        step()
        return step.__name__


def test():
    seed = int(os.environ.get("SEED", random.randrange(1 << 30)))
    t.note("SEED=%d" % seed)
    node = t.Node().start().make_unlimited()
    world = World(node, random.Random(seed))
    trace = collections.deque(maxlen=12)
    for step in range(STEPS):
        trace.append(world.step())
        if world.wrong:
            t.note("step %d, after %s" % (step, " ".join(trace)))
            t.note("\n".join(map(repr, world.handles)))
            break
    t.same(world.wrong, [], "%d random calls get the answers of the model" % STEPS)
    for what, count in sorted(world.seen.items()):
        t.note("%6d %s" % (count, what))
    t.ok(len(world.seen) >= 25, "the random calls reach at least 25 kinds of outcome")

    for agent in world.agents:
        agent.kill()
    t.same([t.cat(node.unlimited(lock, "holders")) for lock in sorted(world.locks)],
           [""] * len(world.locks), "all locks are free after all processes have exited")
    result = t.run(["sh", "-c", 'rm -rf "$1"/*', "sh", node.path()])
    left = set(os.listdir(node.mount)) - {".lockfs", "holders"}
    t.same((result.returncode, left), (1, {"files"}), "rm -rf removes all locks after the random calls")
    wanted = {"locks": "1", "claims": "0", "waiters": "0", "claims_of_this_node": "0"}
    # Reading the status takes one handle itself.
    t.ok(t.comes_true(lambda: wanted.items() <= t.status(node).items()
                      and int(t.status(node)["open_handles"]) <= 1),
         "the daemon has no lock but `files`, and no claim, waiter or handle left")
    t.note(t.status(node))


t.main(test, old=33)
