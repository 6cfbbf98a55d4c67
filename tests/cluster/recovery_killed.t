#!/usr/bin/python3 -B
"""
`lockfs restore`, `recover` and `join --force` are killed before each of their steps in turn, and running them again
finishes the work. After every second step the daemon is killed too, and with FULL=1 each step is tried both ways.
"""

import fcntl
import glob
import itertools
import os
import shutil
import signal

import impostor
from cluster_test import QUICK, t

LOCKFS = t.BUILD + "/lockfs"


def take_token(node):
    fd = t.flock_file(node.path("job"), t.EXCLUSIVE | t.NONBLOCK)
    try:
        return t.token_of(fd)
    finally:
        fcntl.flock(fd, fcntl.LOCK_UN)
        os.close(fd)


def prepare():
    """Returns a stopped node, whose data are saved beside its directory, and a backup."""
    node = t.Node(*QUICK).start()
    os.mkdir(node.path("in-backup"))
    backup = node.data + ".backup"
    t.run([LOCKFS, "backup", "--mount", node.mount, backup])
    os.mkdir(node.path("in-log"))
    node.stop()
    os.unlink(node.data + "/original")
    os.rename(node.data, node.data + ".saved")
    return node, backup


def is_killed(argv, step):
    points = t.base() + "/points"
    t.put(points, "x" * step, t.PLAIN)
    environment = dict(os.environ, **t.preload("die_at_step"), LOCKFS_TEST_POINTS=points)
    return t.run(argv, env=environment, start_new_session=True).returncode == -signal.SIGKILL


def each_step(node, make_words, wanted):
    newest = 0
    for step in itertools.count(1):
        for kills_daemon in (False, True) if os.environ.get("FULL") else (step % 2,):
            words = make_words()
            argv = [LOCKFS, *words, "--yes", "--mount", node.mount]
            shutil.rmtree(node.data, ignore_errors=True)
            shutil.copytree(node.data + ".saved", node.data)
            tokens = [take_token(node.start())]
            keys = impostor.keys_in(impostor.stored_cluster(node))
            if not is_killed(argv, step):
                t.ok(step > 30, "lockfs %s has more than 30 steps: %d" % (words[0], step - 1))
                return
            if kills_daemon:
                node.kill()
                node.start()
            t.wait_until(node.is_up)
            meanwhile = t.outcome(take_token, node)
            tokens += [meanwhile] if isinstance(meanwhile, int) else []
            code, said = t.code_and_output(argv)
            if code != 0:
                t.note(said)
            tokens.append(take_token(node))
            locks = sorted(name for name in os.listdir(node.mount) if name.startswith("in-"))
            old_files = set(os.listdir(node.data + ".saved")) - {"host", "lock", "reserve", "tags"}
            is_kept = any(old_files <= set(os.listdir(path)) for path in glob.glob(node.data + "/abandoned-*"))
            t.same((code, locks, tokens, tokens[-1] > newest, is_kept), (0, wanted, sorted(set(tokens)), True, True),
                   "lockfs %s, killed at step %d%s: a second run finishes it, tokens grow, and the old data are kept"
                   % (words[0], step, " with the daemon" if kills_daemon else ""))
            if words[0] == "recover":
                t.same(impostor.keys_in(impostor.stored_cluster(node)), keys,
                       "a recovery that is killed at step %d keeps the key, with which it stops old members" % step)
            newest = tokens[-1]
            node.stop()


def restore():
    node, backup = prepare()
    each_step(node, lambda: ["restore", "--others-stopped", backup], ["in-backup"])


def recover():
    each_step(prepare()[0], lambda: ["recover", "--others-stopped"], ["in-backup", "in-log"])


def forced_join():
    """Creates a new join token for each step, since a token works only once."""
    node, backup = prepare()
    restored = t.Node("--restore", backup, "--others-stopped", "--listen", t.own_address() + ":7110")
    restored.is_new = False
    restored.start()
    each_step(node, lambda: ["join", "--force", restored.new_join_token("add", "--learner")], ["in-backup"])


# A restore or recovery derives tokens from the clock, and refuses old tokens near 2^62, which are far ahead of it.
if os.environ.get("OLD") == "62":
    os.environ["OLD"] = "33"
t.main(lambda: t.separately(restore, recover, forced_join), limit_s=480)
