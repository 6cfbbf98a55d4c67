#!/usr/bin/python3 -B
"""
Lockfiles and removed files differ from a local disk only in the ways that lockfs(5) lists (rules A6, C21, C22).

Root and an ordinary user, on each of three machines, make random calls in the root and in `files`.
Where disk_differences.py predicts a refusal, lockfs must refuse. Each other call is repeated on ext4,
and must have the same result. A run that fails is shortened, and printed.

The seeds are fixed. RUNS=n tries n new ones instead, starting at SEED if that is set. TRACE=file replays the calls that
a failure has printed.
"""

import ast
import collections
import errno
import fcntl
import os
import random
import re
import time

import cluster_test as c
import disk_differences as m
import disk_test as d
import lockfs_test as t

RUNS = int(os.environ.get("RUNS") or 10)
CALLS = 120
SHORTEN_S = 60
REPORT_S = 10  # how long the end of a process may remain unreported

# The machine and the user of each process. A call begins with an index into these.
LEADER, SPARE, LEARNER = range(3)
MACHINES = (LEADER, SPARE, LEARNER) * 2
UIDS = (0,) * 3 + (d.NOBODY,) * 3
FD = d.FDS[0]
TRY = fcntl.LOCK_EX | fcntl.LOCK_NB
APPEND_OFFSET = "Offset after O_APPEND"

# Fixed scenarios, which exercise every difference regardless of the seed.
SCENES = {
    "a holder is killed": [
        (0, "open", FD, "a.lock", t.CLAIM, 0o666), (1, "unlink", "a.lock"), (0, "put", FD, "{own}\n"),
        (1, "unlink", "a.lock"), (0, "kill"), (1, "unlink", "a.lock")],
    "a lockfile is taken from its holder": [
        (0, "noclobber", "one\n", "a.lock"), (1, "unlink", "a.lock"), (1, "noclobber", "two\n", "a.lock"),
        (0, "unlink", "a.lock"), (0, "exit"), (0, "unlink", "a.lock")],
    "a plain PID file is taken over": [
        (0, "open", FD, "a.lock", t.PLAIN, 0o666), (1, "open", FD, "a.lock", t.PLAIN, 0o666), (0, "put", FD, "{own}\n"),
        (1, "put", FD, "{own}\n"), (0, "kill"), (1, "put", FD, "{own}\n"), (0, "unlink", "a.lock"),
        (1, "put", FD, "data\n"), (0, "unlink", "a.lock")],
    "a longer PID is overwritten": [
        (0, "open", FD, "a.lock", t.PLAIN, 0o666), (1, "open", FD, "a.lock", t.PLAIN, 0o666),
        (2, "open", FD, "a.lock", t.PLAIN, 0o666), (2, "put", FD, "{remote:10}\n"), (0, "put", FD, "{own:6}\n"),
        (1, "put", FD, "{own:6}\n"), (0, "ftruncate", FD, 7), (1, "unlink", "a.lock")],
    "a labelled PID is taken over": [
        (0, "noclobber", "two\npid: {own}\n", "lock"), (1, "truncate", "lock", 0), (0, "kill"),
        (1, "open", FD, "lock", t.PLAIN | os.O_TRUNC, 0o666), (1, "put", FD, "{host} {own}\n"), (0, "unlink", "lock")],
    "a PID file is renamed into place, and locked": [
        (0, "noclobber", "{own}\n", "a"), (0, "rename", "a", "a.lock", 0), (1, "noclobber", "{own}\n", "b"),
        (1, "rename", "b", "a.lock", 0), (0, "open", FD, "a.lock", t.PLAIN, 0o666), (0, "flock", FD, TRY),
        (1, "rename", "b", "a.lock", 0), (0, "unlink", "a.lock")],
    "a PID is only information": [
        (0, "open", FD, "a.lock", t.PLAIN | os.O_APPEND, 0o666), (0, "put", FD, "{own}\n"), (1, "unlink", "a.lock"),
        (0, "open", d.FDS[1], "a", t.PLAIN, 0o666), (0, "flock", d.FDS[1], TRY),
        (0, "open", FD, "a.lock", t.PLAIN, 0o666), (0, "put", FD, "{own}\n"), (1, "unlink", "a.lock")],
    "a PID file is removed while it is empty": [
        (0, "open", FD, "a.lock", t.PLAIN, 0o666), (1, "unlink", "a.lock"), (0, "put", FD, "{own}\n"),
        (0, "put", FD, "pid: {own}\n"), (0, "put", FD, "{neighbour}\n")],
    "a locked file is made again": [
        (0, "open", FD, "a", t.PLAIN, 0o666), (0, "put", FD, "old\n"), (0, "flock", FD, TRY),
        (2, "rename", "a", "b", 0), (0, "unlink", "a"),
        (1, "open", FD, "a", t.PLAIN, 0o666), (0, "look"), (1, "flock", FD, TRY), (1, "unlink", "a"),
        (1, "symlink", "b", "a"), (0, "exit"), (1, "symlink", "b", "a"), (1, "flock", FD, TRY)],
    "a file grows": [
        (0, "open", FD, "a", t.PLAIN | os.O_APPEND, 0o666), (1, "truncate", "a", 9), (0, "put", FD, "end\n"),
        (1, "truncate", "a", m.FILE_BYTES + 1), (1, "rename", "a", "files/a", 0)],
    "a file has two names": [(0, "noclobber", "one\n", "a"), (0, "link", "a", "b"), (3, "rename", "a", "b", 0)],
}

# ---- what a process does


def _put(fd, text):
    """Writes the text. Returns the byte count and, for an append, the offset's distance from the end, where it then
    seeks."""
    written = os.write(fd, text.encode())
    appends = fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_APPEND
    return written, appends and os.lseek(fd, 0, os.SEEK_CUR) - os.lseek(fd, 0, os.SEEK_END)


def _offset(fd):
    return None if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_APPEND else os.lseek(fd, 0, os.SEEK_CUR)


def _create(text, path):
    os.write(os.open(path, t.CLAIM, 0o666), text.encode())


def _names():
    return sorted(prefix + name for prefix in ("", "files/") for name in os.listdir(prefix or ".")
                  if name not in ("files", "lost+found", "holders"))


def _look():
    """Returns the status and contents of every name and descriptor, including which of them share an inode."""
    seen, inodes = {}, {}
    for one in (*d.FDS, *_names()):
        is_open = one in d.FDS
        content = (t.outcome(os.pread, one, m.FILE_BYTES, 0) if is_open else
                   (t.outcome(os.readlink, one), t.outcome(t.cat, one)))
        found = t.outcome(d.CALL["fstat" if is_open else "stat"], one)
        seen[one] = found if isinstance(found, str) else (inodes.setdefault(found.ino, one), *found[1:], content)
    return seen


d.CALL.update(put=_put, offset=_offset, create=_create, look=_look, names=_names, host=lambda: os.uname().nodename,
              noclobber=lambda *args: ast.literal_eval(d.CALL["fork"]("create", *args)))

# ---- random calls


def draw(seed):
    """Generates the calls of one run. It uses few names and a random mix, so that many calls affect the same file."""
    rng = random.Random(seed)
    pick = rng.choice
    names = pick([["a", "b"], ["a.lock", "a.lock", "b"], ["a.lock", "b.lock"], ["a", "a.lock", "b.lock"],
                  ["a", m.BARE_NAME]])
    places = pick([[""], [""], [""], ["files/"], ["", "", "files/"]])
    processes = pick([[0, 1], [3, 4], [1, 2], [0, 1, 3, 4], [0, 1, 3, 4], range(6)])
    factors = collections.defaultdict(lambda: pick([0.1, 1, 1, 2]))

    def path():
        return pick(places) + pick(names)

    calls = []
    while len(calls) < CALLS:
        who, fd = pick(processes), pick(d.FDS)
        flags = pick([os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR, os.O_RDWR])
        for flag, percent in ((os.O_CREAT, 80), (os.O_EXCL, 25), (os.O_TRUNC, 20), (os.O_APPEND, 20),
                              (os.O_NOFOLLOW, 10)):
            flags |= flag if rng.randrange(100) < percent else 0
        mode = pick([0o666, 0o666, 0o666, 0o644, 0o600])
        text = pick(["{own}\n", "{own}\n", "{own:10}\n", "{own}\nhost\n", "{neighbour}\n", "{remote}\n", "1\n",
                     "host:{own}", "{host} {own}\n", "pid: {own}\n", "one line\n", "two\nlines\n",
                     "{own:<1024}", "{own:<1025}", "{own:x>5000}"])
        size = pick([0, 0, 0, 2, 7, m.LOCKFILE_BYTES + 1, m.FILE_BYTES + 1])
        opens, put = ("open", fd, path(), flags, mode), ("put", fd, text)
        flock = ("flock", fd, pick([TRY, TRY, fcntl.LOCK_SH | fcntl.LOCK_NB, fcntl.LOCK_UN]))
        choices = [
            (8, opens), (5, opens, put), (6, opens, flock), (5, ("open", fd, path(), t.CLAIM, mode), put),
            (4, ("noclobber", text, path())), (7, put), (12, flock), (2, ("close", fd)), (2, ("read", fd, 5)),
            (2, ("ftruncate", fd, size)), (2, ("truncate", path(), size)), (18, ("unlink", path())),
            (5, ("link", path(), path())), (5, ("rename", path(), path(), pick([0, 0, 1]))),
            (3, ("symlink", pick([pick(names), "{own}", "host:{own}"]), path())),
            (4, ("open", fd, path(), t.PLAIN | os.O_TRUNC, mode), ("put", fd, "{own}\n")),
            (2, ("noclobber", text, (new := path())), ("rename", new, path(), 0)),
            (4, ("look",)), (1, ("exit",)), (1, ("kill",))]
        weights = [weight * factors[steps[-1][0]] for weight, *steps in choices]
        calls += [(who, *step) for step in rng.choices(choices, weights)[0][1:]]
    return calls


# ---- the comparison


class Differs(Exception):
    pass


Twins = collections.namedtuple("Twins", "process on_lockfs on_disk")


def is_error(answer):
    return isinstance(answer, str) and hasattr(errno, answer)


class Comparison:
    def __init__(self, top, nodes):
        self.nodes = nodes
        self.model = m.Model(top)
        self.twins = []
        self.met = collections.Counter()

    def start(self, who):
        """Starts a process on lockfs and its twin on the disk. Each has its own session, so that lockfs does not treat
        two processes as parts of one script."""
        node = self.nodes[MACHINES[who]]
        agents = node.agent(), t.Agent()
        for agent, top in zip(agents, (node.mount, self.model.top)):
            agent.setsid()
            agent.umask(0)
            agent.chdir(top)
            if UIDS[who]:
                d.become_nobody(agent)
        host = agents[0].call("host", ())
        return Twins(m.Process(agents[0].pid, UIDS[who], MACHINES[who], MACHINES[who] == LEARNER, host), *agents)

    def end(self, who, how):
        process, *agents = self.twins[who]
        for agent in agents:
            if how == "exit":
                agent.begin("_exit", 0).ready(60)
            agent.kill()
        process.is_alive = False

    def step(self, who, name, *args):
        twins, node = self.twins[who], self.nodes[MACHINES[who]]
        # Both sides must write the same bytes, so both use the PIDs of the processes on lockfs.
        numbers = {word: self.twins[who - back].process.pid
                   for word, back in (("own", 0), ("remote", 1), ("neighbour", 3))}
        args = [arg.format(host=twins.process.host, **numbers) if isinstance(arg, str) else arg for arg in args]
        offset = twins.on_disk.call("offset", args[:1]) if name == "put" else None
        call = m.Call(self.model, twins.process, name, args, offset)
        if name in ("exit", "kill"):
            self.end(who, name)
            self.twins[who] = self.start(who)
            self.model.apply(call)
        elif not is_error(self.call_both(twins, call)):
            self.model.apply(call)
        elif call.locks:
            # A failed conversion of a flock releases the old lock.
            twins.on_disk.flock(args[0], fcntl.LOCK_UN)
            self.model.flocks.pop(call.descriptor, None)
        if name in ("exit", "kill", "open", "close"):
            d.await_releases(node)
        if self.model.forget_ended():
            self.await_reports(node)
        if call.made or self.model.was_exclusive or name == "look":
            self.compare_lockfiles(node)

    def call_both(self, twins, call):
        verdicts = {refusal: verdict for refusal in m.REFUSALS if (verdict := refusal.applies(self.model, call))}
        lasting = [refusal for refusal, verdict in verdicts.items() if verdict != m.NOT_FOR_LONG]
        passing = {one.errno for one in verdicts} - {one.errno for one in lasting}
        answer = None

        def has_last_answer():
            nonlocal answer
            answer = twins.on_lockfs.call(call.name, call.args)
            return not is_error(answer) or answer not in passing
        t.comes_true(has_last_answer, REPORT_S)

        if reasons := [one.title for one in lasting if one.errno == answer]:
            self.met.update(reasons)
            return answer
        if m.MUST in verdicts.values() and not is_error(answer):
            raise Differs("lockfs does not refuse: %s" % [one.title for one in lasting])
        wanted = twins.on_disk.call(call.name, call.args)
        if call.name == "put" and not is_error(answer) and answer[1] and \
                call.file.changed_by - {call.process.machine}:
            self.met[APPEND_OFFSET] += 1
            answer = (answer[0], 0)
        if answer != wanted:
            if isinstance(answer, dict):
                answer, wanted = answer.items() - wanted.items(), wanted.items() - answer.items()
            raise Differs("ext4: %.300r\nlockfs: %.300r" % (wanted, answer))
        return answer

    def await_reports(self, node):
        """Waits until lockfs knows of the holders' exits. Until then, opening a lockfile could make a process a
        holder."""
        def count():
            return int(re.search(r'_used\{what="lockfile_holders"\} (\d+)', node.cat(".lockfs", "metrics"))[1])
        if not t.comes_true(lambda: count() <= self.model.count_holders(), REPORT_S):
            raise Differs("lockfs remembers %d holders instead of %d" % (count(), self.model.count_holders()))

    def compare_lockfiles(self, node):
        """Checks which names lockfs lists as lockfiles, and would therefore remove if their node died."""
        def listed():
            return sorted(row.file for row in node.rows("holders") if row.mode == "lockfile")
        if not t.comes_true(lambda: listed() == self.model.lockfiles(), REPORT_S):
            raise Differs("the lockfiles are %s instead of %s" % (listed(), self.model.lockfiles()))

    def remove_all(self):
        """Removes all files. Once the processes have exited, each can be removed on at least one of the nodes."""
        for node in self.nodes:
            d.await_releases(node)

        def is_empty():
            for node in self.nodes:
                node.shared_agent().chdir(node.mount)
                for name in (names := node.shared_agent().call("names", ())):
                    node.shared_agent().call("unlink", (name,))
            return not names
        t.wait_until(is_empty)
        t.run(["find", self.model.top, "!", "-type", "d", "-delete"])
        self.model.clear()

    def run(self, calls):
        """Makes the calls. Returns None if all results agree, or else the calls so far and the first difference."""
        self.remove_all()
        # Give each machine a fixed, separate range of PIDs, so that a replay writes the same ones.
        for node in self.nodes:
            node.shared_agent().put("/proc/sys/kernel/ns_last_pid", str(5000 + 5000 * node.number))
        self.twins = [self.start(who) for who in range(len(UIDS))]
        done = []
        try:
            for call in calls + [(who, "look") for who in range(len(UIDS))]:
                done.append(call)
                self.step(*call)
            return None
        except Differs as how:
            return done, str(how)
        finally:
            for who in range(len(UIDS)):
                self.end(who, "kill")

    def check(self, calls, label, shorten_s=0):
        failure = self.run(calls)
        if t.ok(not failure, label + ": lockfs differs from ext4 only as the manual says"):
            return True
        end_s = time.monotonic() + shorten_s

        def fails(rest):
            nonlocal failure
            shorter = time.monotonic() < end_s and self.run(rest)
            failure = shorter or failure
            return shorter
        d.shorten(failure[0], fails)
        t.note("\n".join([*map(repr, failure[0]), failure[1]]))
        return False


def differences_in_manual():
    """The title and the errno of each item in the first list of the section."""
    section = t.cat(t.REPOSITORY + "/docs/man/lockfs.5").split(".Ss Differences from a local disk\n")[1]
    return re.findall(r"^\.It (.*?)(?: Pq Er (\w+))?$", section.split("\n.El\n")[0], re.M)


def body():
    differences = [(one.title, one.errno) for one in m.REFUSALS] + [(APPEND_OFFSET, "")]
    t.same(differences_in_manual(), differences, "lockfs(5) lists the differences that this test allows")
    top = d.mount_ext4(32)
    os.mkdir(top + "/files")
    for path in (top, top + "/files"):
        os.chmod(path, 0o1777)
    cluster = c.Cluster("--ttl", "30")
    *members, learner = cluster
    cluster.start(*members)
    cluster.wait_ready(learner.start("--join", cluster.join_token("--learner")))
    comparison = Comparison(top, cluster.nodes)
    if "TRACE" in os.environ:
        lines = re.findall(r"^[# ]*(\(\d, .*\))$", t.cat(os.environ["TRACE"]), re.M)
        comparison.check([ast.literal_eval(line) for line in lines], "the trace")
        return
    for label, calls in SCENES.items():
        comparison.check(calls, label)
    first = c.seed() if "RUNS" in os.environ else 1
    for seed in range(first, first + RUNS):
        if not comparison.check(draw(seed), "seed %d" % seed, SHORTEN_S):
            break
    t.note(repr(dict(comparison.met)))
    t.same(set(comparison.met), {title for title, _ in differences}, "each difference has occurred")
    c.check_equal(cluster)


t.main(body, limit_s=240 + 2 * RUNS)
