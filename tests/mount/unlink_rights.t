#!/usr/bin/python3 -B
"""Tests that the holder of an O_EXCL claim, and nobody else, can release it by unlinking its file (rule A3).

The unlink comes from threads, parents, older and newer children, and processes that have inherited the
descriptor.
"""

import concurrent.futures
import os
import subprocess

import lockfs_test as t

NOBODY = 65534
ROUNDS = 50
OPENERS_MAX = 32  # LIMIT_LOST_OPENERS


def is_held(path):
    return bool(t.cat(os.path.dirname(path) + "/holders"))


def rm(path, **options):
    return subprocess.run(["rm", path], stderr=subprocess.DEVNULL, check=False, **options).returncode


def other_processes(node, path):
    holder, other = t.Agent(uid=NOBODY), t.Agent(uid=NOBODY)
    older_child = holder.child()
    fd = holder.acquire(path)
    t.fails("EBUSY", "unlink by another process of the same user", other.unlink, path)
    t.ok(t.comes_true(lambda: "'lockfs break'" in node.log()), "the log points to lockfs break")
    t.fails("EBUSY", "unlink by the holder's parent, which is root", os.unlink, path)
    t.fails("EBUSY", "unlink by a child that is older than the claim", older_child.unlink, path)
    t.fails("EBUSY", "unlink by a new child of that older child", older_child.child().unlink, path)
    for flags in ("O_PATH", "O_RDONLY", "O_RDWR"):
        opened = os.open(path, getattr(os, flags))
        t.fails("EBUSY", "unlink by a process that has opened the file itself with " + flags, os.unlink, path)
        os.close(opened)
    t.ok(holder.token_of(fd) > 0, "the holder keeps its claim")

    child = holder.child()
    child.close(fd)
    child.child().unlink(path)
    t.ok(not is_held(path), "a grandchild that was started under the claim releases it without the descriptor")
    t.ok(" lost " not in node.cat(".lockfs", "events"), "a release by a grandchild is not a loss")
    other.acquire(path)
    t.same((t.outcome(holder.unlink, path), t.outcome(child.unlink, path), is_held(path)), (None, None, True),
           "a second unlink by the former holder or its child succeeds and does nothing")


def orphan_with_claim(path):
    """Returns an agent that has inherited the descriptor of a claim from a process that has exited."""
    creator = t.Agent(uid=NOBODY)
    creator.acquire(path)
    orphan = creator.child()
    creator.kill()
    return orphan


def inherited_descriptor(_, path):
    first = orphan_with_claim(path)
    t.Agent().open(path, os.O_RDONLY)
    standby = t.Agent()
    fd = standby.open(path, os.O_RDWR)
    child = standby.child()
    t.fails("EBUSY", "unlink by a process that has inherited a standby's descriptor", child.unlink, path)
    standby.close(fd)
    t.fails("EBUSY", "unlink with a standby's descriptor that the standby has closed", child.unlink, path)
    child.kill()
    standby.open(path, os.O_RDWR)
    first.unlink(path)
    t.ok(not is_held(path), "a process that has inherited the descriptor releases, although others have the file open")
    second = orphan_with_claim(path)
    t.fails("EBUSY", "unlink by a process with the descriptor of an earlier claim", first.unlink, path)
    second.unlink(path)
    t.ok(not is_held(path), "the descriptor of an earlier claim does not keep the holder from releasing")


def similar_descriptors(node, path):
    holder, other = t.Agent(), t.Agent()
    holder.acquire(path)
    os.mkdir(node.path("second"))
    other.acquire(node.path("second", "lock"))
    t.fails("EBUSY", "unlink by the holder of the same name in another lock", other.unlink, path)
    for _ in range(OPENERS_MAX + 1):
        other.open(path, os.O_RDWR)
    t.fails("EBUSY", "unlink by a process that has opened the file more often than the daemon compares", other.unlink, path)


def same_clock_tick(_, path):
    """Start times in /proc are too coarse to tell whether a child was forked just before or just after a claim."""
    kept = released = 0
    for _ in range(ROUNDS):
        with subprocess.Popen(["sh", "-c", 'read line; rm "$0" 2>&-', path], stdin=subprocess.PIPE) as older:
            fd = t.acquire(path)
            with subprocess.Popen(["sh", "-c", 'read line; rm "$0"', path], stdin=subprocess.PIPE):
                older.communicate()
                kept += is_held(path)
        released += not is_held(path)
        os.close(fd)
    t.same(kept, ROUNDS, "a child that was started just before the claim never releases it")
    t.same(released, ROUNDS, "a child that was started just after the claim always releases it")


def shells(_, path):
    script = """set -Ce
        for round in $(seq $ROUNDS); do
            exec 9>"$F"; exec 9>&-
            exec 9>"$F"; rm "$F"; test ! -e "$F"; exec 9>&-
            exec 9>"$F"; (rm "$F"; :) 9>&-; test ! -e "$F"; exec 9>&-
        done"""
    for program in ("bash", "dash"):
        result = t.shell(script, program, F=path, ROUNDS=str(ROUNDS))
        t.same((result.returncode, result.stderr), (0, ""), program + " releases by closing and by rm in turn")


def threads(_, path):
    with concurrent.futures.ThreadPoolExecutor(1) as a, concurrent.futures.ThreadPoolExecutor(1) as b:
        def releases(acquirer, remover, remove):
            fd = acquirer.submit(t.acquire, path).result()
            assert not remover.submit(remove, path).result()
            is_free = not is_held(path)
            os.close(fd)
            return is_free

        t.ok(all(releases(a, b, remove) and releases(b, a, remove) for remove in (os.unlink, rm)),
             "another thread releases if the process has never closed a claim of that name")
        t.ok(releases(a, a, os.unlink) and not releases(b, a, os.unlink),
             "a thread that has released by unlink cannot release the next thread's claim")
        for remove in (os.unlink, rm):
            outcomes = {(releases(a, b, remove), releases(a, a, remove)) for _ in range(ROUNDS)}
            t.same(outcomes, {(False, True)},
                   "after a close, %s releases only if it comes from the thread that acquired" % remove.__name__)


def live_restart(node, path):
    holder = t.Agent()
    holder.acquire(path)
    worker = node.worker_pid()
    t.run([t.LOCKFSD, "--reload", str(worker)])
    t.wait_until(lambda: t.outcome(node.worker_pid) != worker and node.is_up())
    t.fails("EBUSY", "unlink by another process after a reload", os.unlink, path)
    t.same((t.outcome(holder.child().unlink, path), is_held(path)), (None, False), "a child releases after a reload")


def body():
    node = t.Node().start()
    for part in (other_processes, inherited_descriptor, similar_descriptors, same_clock_tick, shells, threads, live_restart):
        lock = node.path(part.__name__)
        os.mkdir(lock)
        os.chmod(lock, 0o777)
        part(node, lock + "/lock")


t.main(body)
