#!/usr/bin/python3 -B
"""
A lockfile that is created with O_EXCL never has two holders, whatever happens to its contenders and their daemons.
open(2) succeeds only after the commit, and once unlink(2) has returned, the name is free on every node.

In a busy directory the kernel restarts these calls (rule C34), so `make check-kernel` runs this on every kernel.
"""

import contextlib
import errno
import itertools
import os
import pathlib
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import cluster_test as c
import supervised_test as s
from cluster_test import t

NAMES = ("job.lock", "files/job.lock")
NOBODY = 65534
FUSE_UNLINK = 10
NEIGHBOURS = 3
FOR_EVER_MS = 1 << 30
IS_EMULATED = bool(os.environ.get("OWN_KERNEL"))
# The unit of all pauses during contention. Under emulation, short pauses would let the losers starve the holder of CPU.
PAUSE_S = 0.5 if IS_EMULATED else 0.01
# How often each lockfile changes hands in each phase of the contention.
GRANTS = 10 if IS_EMULATED else 300 if t.FULL else 30


def local(*words):
    """A file outside lockfs, which all machines share."""
    return "%s/local/%s" % (t.base(), "-".join(map(str, words)).replace("/", "-"))


def tally(*words):
    t.put(local(*words), "x", t.PLAIN | os.O_APPEND)


def total(*words):
    return os.path.getsize(local(*words)) if os.path.exists(local(*words)) else 0


def agent_on(node, uid=0):
    agent = node.agent()
    agent.umask(0)
    agent.setgid(uid)
    agent.setuid(uid)
    return agent


@contextlib.contextmanager
def slow_disks(ms, *nodes):
    for node in nodes:
        with open(local("delay", node.number), "w") as file:
            file.truncate(ms)
    try:
        yield
    finally:
        for node in nodes:
            os.unlink(local("delay", node.number))


@contextlib.contextmanager
def slow_network(cluster, ms, *nodes):
    cluster.set_round_trip(ms, *nodes)
    yield
    cluster.set_round_trip(0)


# ---- what the agents do. A step of contention returns None, or what has gone wrong.


def create(path):
    t.put(path, "%d\n" % os.getpid(), t.CLAIM)


def neighbours(path):
    """Several threads create and remove other lockfiles beside this one, which makes its directory busy."""
    def cycle(number):
        own = "%s-%s-%d.lock" % (path, os.uname().nodename, number)
        created = pool.submit(t.acquire, own)
        while number == 0 and not created.done():  # a name in the kernel's cache changes the requests of open(2)
            os.path.exists(own)
            time.sleep(PAUSE_S / 10)
        os.close(created.result())
        os.unlink(own)
    with ThreadPoolExecutor(2 * NEIGHBOURS) as pool:
        list(pool.map(cycle, range(NEIGHBOURS)))


def keep_busy(path, _):
    if total("busy"):
        neighbours(path)
    time.sleep(min(20 * PAUSE_S, 1))


def contend(path, name):
    try:
        fd = t.acquire(path)
    except FileExistsError:
        return tally("refusals", name)
    # Check for a second holder before any other call on lockfs, which could hide an early open(2) by waiting for the
    # commit.
    if t.outcome(os.mkdir, local("holder", name)):
        return "two holders"
    text = random.choice(("", "%d\n%s\n" % (os.getpid(), os.uname().nodename)))
    if text:
        os.write(fd, text.encode())
    time.sleep(random.choice((0, 0.005)))
    is_own = random.random() < 0.5 or (os.fstat(fd).st_ino, text) == (os.stat(path).st_ino, t.cat(path))
    os.rmdir(local("holder", name))
    for call, argument in random.sample([(os.close, fd), (os.unlink, path)], 2):
        call(argument)
    tally("grants", name)
    tally("grants", name, os.uname().nodename)
    return None if is_own else "the name does not lead to the holder's file"


def cat(path):
    """Reads the file. ESTALE is allowed only if it is empty, because lockfs may undo a killed contender's creation of
    an empty file (rule C19), but never of one with a PID."""
    fd = os.open(path, os.O_RDONLY)
    has_pid = False
    try:
        has_pid = os.fstat(fd).st_size > 0
        os.read(fd, 100)
    except OSError as error:
        if has_pid or error.errno != errno.ESTALE:
            raise
    finally:
        os.close(fd)


def read(path, _):
    with contextlib.suppress(FileNotFoundError):
        random.choice((os.stat, cat))(path)
    return "listed twice" if os.listdir(os.path.dirname(path)).count(os.path.basename(path)) > 1 else None


def kill_contender(path, name):
    """Kills a contender at a random moment. As on a disk, it may leave its lockfile behind, which is then removed."""
    pid = os.fork()
    if pid == 0:
        while t.outcome(t.acquire, path) == "EEXIST":
            pass
        os._exit(0)
    time.sleep(random.uniform(0, 0.02))
    os.kill(pid, signal.SIGKILL)
    if os.waitpid(pid, 0)[1]:
        tally("kills", name)
    remove_own(path)
    time.sleep(5 * PAUSE_S)


def remove_own(path):
    """Removes the file if this user owns it. If it is replaced in between, the sticky bit protects the new one."""
    with contextlib.suppress(FileNotFoundError):
        if os.stat(path).st_uid == os.getuid():
            t.outcome(os.unlink, path)


def until_stopped(step, path, name):
    while not total("stop"):
        try:
            fault = step(path, name)
        except OSError as error:
            fault = "%s, in line %d" % (error, error.__traceback__.tb_next.tb_lineno)
        if fault:
            return "%s on %s: %s" % (step.__name__, os.uname().nodename, fault)
        time.sleep(random.uniform(0, PAUSE_S))
    return None


NOCLOBBER = """set -C
until [ -e "$STOP" ]; do
    if echo $$ >"$LOCK"; then
        mkdir "$HOLDER" && rmdir "$HOLDER" && rm "$LOCK" && printf x >>"$GRANTS" || exit
    fi
    [ $(((tries += 1) % 4)) != 0 ] || sleep "$PAUSE"
done"""


def noclobber(path, name):
    result = t.shell(NOCLOBBER, "dash", 600, LC_ALL="C", LOCK=path, STOP=local("stop"), HOLDER=local("holder", name),
                     GRANTS=local("grants", name, "shell"), PAUSE=str(3 * PAUSE_S))
    return [line for line in result.stderr.splitlines() if not line.endswith(path + ": File exists")] or result.returncode


def is_found(path):
    return t.outcome(os.lstat, path) != "ENOENT"


def is_opened(path):
    return t.outcome(t.cat, path) != "ENOENT"


def is_listed(path):
    return os.path.basename(path) in os.listdir(os.path.dirname(path))


def refuses_create(path):
    return bool(t.outcome(create, path) or os.unlink(path))


def refuses_symlink(path):
    return bool(t.outcome(os.symlink, str(os.getpid()), path) or os.unlink(path))


LOOKS = (is_found, is_opened, is_listed, refuses_create, refuses_symlink)
t.AGENT_CALLS.update(call=lambda function, *args: function(*args))


# ---- the parts


def make_busy(node, name):
    """Loads the lockfile's directory until the node restarts calls there. It then keeps doing so for a second."""
    def unlinks():
        return pathlib.Path(local("requests", node.number)).read_bytes().count(FUSE_UNLINK)

    def restarts_calls():
        before = unlinks()
        node.shared_agent().call(neighbours, node.path(name))
        return unlinks() - before >= 2 * NEIGHBOURS
    t.wait_until(restarts_calls)


def withheld_commit(cluster, name, event, is_first, is_busy):
    """Two contenders per node call open(2) while only one node can sync. Then `event` happens on that node."""
    node = cluster.followers()[0]
    order = [node, *cluster.others(node)][::1 if is_first else -1]
    contenders = [(agent_on(one, uid), one.path(name)) for uid in (NOBODY, 0) for one in order]
    reader = node.agent()
    starts = s.worker_starts(node)
    for one in [*cluster.others(node), node] if is_busy else []:
        make_busy(one, name)
    with slow_disks(FOR_EVER_MS, *cluster.others(node)):
        for agent, path in contenders:
            agent.begin("acquire", path).ready(0.01)
        reader.begin("call", is_found, node.path(name)).ready(0.05)
        if event == "a killed contender":
            victim, _ = contenders.pop(order.index(node))
            victim.signal(signal.SIGKILL)
        elif event != "no fault":
            s.send(node, node.worker(), signal.SIGUSR2 if event == "a reload" else signal.SIGKILL)
            starts += 1
            t.comes_true(lambda: s.worker_starts(node) >= starts, 1)  # the restart may have to wait for the disks
        time.sleep(0.05 * t.SLOW)
        early = {agent: t.outcome(agent.finish) for agent, _ in contenders if agent.ready()}
        is_seen = reader.ready() and reader.finish()
    results = [early[agent] if agent in early else t.outcome(agent.finish) for agent, _ in contenders]
    t.wait_until(lambda: s.worker_starts(node) >= starts)

    case = "%s in %s directory, %s on the %s node to ask" % (
        name, "a busy" if is_busy else "an idle", event, "first" if is_first else "last")
    t.same(([result for result in early.values() if result != "EEXIST"], is_seen), ([], False),
           case + ": neither open(2) nor stat(2) succeeds before the commit")
    winners = [(*contender, fd) for contender, fd in zip(contenders, results) if fd != "EEXIST"]
    if event == "a killed contender":
        victim.kill()
        if not winners:
            t.outcome(node.shared_agent().unlink, node.path(name))
    if not t.ok([type(fd) for _, _, fd in winners] == [int] or (event == "a killed contender" and not winners),
                case + ": one contender wins, and the others get EEXIST"):
        raise RuntimeError("the results are %r" % results)
    for agent, path, fd in winners:
        agent.write(fd, b"%d\n" % agent.pid)
        t.same({(one.shared_agent().stat(one.path(name)).st_ino, one.cat(name)) for one in cluster},
               {(agent.fstat(fd).st_ino, "%d\n" % agent.pid)}, case + ": all nodes see the winner's file")
        agent.unlink(path)
    for agent in (reader, *dict(contenders)):
        agent.kill()


def withheld_commits(cluster):
    for is_busy, event in itertools.product((False, True), ("no fault", "a killed contender", "a reload", "a killed worker")):
        for name, is_first in zip(random.sample(NAMES, 2), (True, False)):
            withheld_commit(cluster, name, event, is_first, is_busy)


def handovers(cluster):
    """A script removes its lockfile, and then starts another script on a second node."""
    agents = {node: agent_on(node, uid) for node, uid in zip(cluster, (0, NOBODY, 0))}

    def wrong_answers(here, there):
        busy = random.choice(NAMES)
        for look in LOOKS:
            name = random.choice(NAMES)
            if name == busy:
                agents[here].call(neighbours, here.path(name))
            agents[here].call(create, here.path(name))
            # A look at the held lockfile fills the other node's caches, and may bring that node a read lease.
            if random.random() < 0.5 and not agents[there].call(look, there.path(name)):
                yield "%s: not %s(%s) after the creation on %s" % (there.name, look.__name__, name, here.name)
            agents[here].unlink(here.path(name))
            if agents[there].call(look, there.path(name)):
                yield "%s: %s(%s) after the removal on %s" % (there.name, look.__name__, name, here.name)

    for case, setting in (("without a delay", contextlib.nullcontext),
                          ("if the remover is far away", lambda here: slow_network(cluster, 30, here)),
                          ("if the remover's disk is slow", lambda here: slow_disks(20, here)),
                          ("if all disks are slow", lambda _: slow_disks(20, *cluster))):
        wrong = []
        leader = cluster.leader()
        follower, other = cluster.others(leader)
        for here, there in ((leader, follower), (follower, leader), (follower, other)):
            with setting(here):
                wrong += wrong_answers(here, there)
        t.same(wrong, [], "a removed lockfile is at once absent and free on another node, " + case)


def contention(cluster):
    workers = []
    for node, name in itertools.product(cluster, NAMES):
        for step, uid in ((contend, 0), (contend, NOBODY), (noclobber, NOBODY * (node.number % 2)), (read, 0),
                          (kill_contender, 2000 + node.number), (keep_busy, 0)):
            workers.append((agent_on(node, uid), step, node.path(name), name))
    for agent, *arguments in workers:
        agent.begin("call", until_stopped, *arguments)

    def has_failed():
        return any(agent.ready() for agent, *_ in workers)

    def wait_for(more):
        wanted = {name: total("grants", name) + more for name in NAMES}
        t.wait_until(lambda: has_failed() or all(total("grants", name) >= wanted[name] for name in NAMES), 90)

    def restarts():
        for restart, node in itertools.product((s.reload, s.crash), cluster):
            before = s.worker_starts(node)
            restart(node)
            t.wait_until(lambda: s.worker_starts(node) > before)
            wait_for(GRANTS // 10)

    for phase, setting, action in (
            ("in idle directories", contextlib.nullcontext(), lambda: wait_for(GRANTS)),
            ("in busy directories", contextlib.nullcontext(), lambda: wait_for(GRANTS)),
            ("on a slow network", slow_network(cluster, 10), lambda: wait_for(GRANTS // 3)),
            ("on slow disks, across reloads and killed workers", slow_disks(10, *cluster), restarts)):
        with setting:
            action()
        if not t.ok(not has_failed(), "lockfiles change hands and never overlap " + phase):
            break
        tally("busy")  # for all later phases
    counted = [(what, name, *who) for name in NAMES for what, *who in (
        ("refusals",), ("kills",), ("grants", "shell"), *(("grants", node.name) for node in cluster))]
    t.ok(t.comes_true(lambda: has_failed() or all(total(*words) for words in counted), 90),
         "every node and a shell have won each lockfile, and contenders were refused and killed")
    t.note(", ".join("%s: %d" % (" ".join(words), total(*words)) for words in counted))
    tally("stop")
    t.same(list(filter(None, [agent.finish() for agent, *_ in workers])), [],
           "no contender or reader has met a second holder or an unexpected error")
    for agent, step, path, _ in workers:
        if step is kill_contender:
            agent.call(remove_own, path)
    t.same([(node.name, name) for node in cluster for name in NAMES if node.shared_agent().call(refuses_create, node.path(name))],
           [], "every node can create the lockfiles after the contention")


def test():
    random.seed(c.seed())
    os.mkdir(local())
    os.chmod(local(), 0o777)
    delay = t.preload("delay_fdatasync")
    delay["LD_PRELOAD"] += " %s %s" % (os.environ.get("LD_PRELOAD", ""), t.preload("note_costs")["LD_PRELOAD"])
    cluster = s.cluster("--ttl", "60", slow=True, environment=lambda number: dict(
        delay, LOCKFS_TEST_DELAY=local("delay", number), LOCKFS_TEST_NOTES=local("requests", number)))
    leader = cluster.leader()
    agent_on(leader).chmod(leader.path("files"), 0o1777)
    for part in (withheld_commits, handovers, contention):
        t.note(part.__name__)
        part(cluster)
    c.check_equal(cluster)


t.main(test, limit_s=400)
