"""Lets a node hold many locks for a moment, and counts the pages that its daemon owns."""

import collections
import fcntl
import itertools
import os
import re
import resource
import signal
import threading

import fenced_test as f
import supervised_test as s
from cluster_test import t

HOLDERS = 20
Pages = collections.namedtuple("Pages", "private shared")
# What may stay of the pages that a peak has taken. The private ones include the heap and the rings of log entries, which
# fill with any traffic.
PARTS_LEFT = Pages(private=0.4, shared=0.02)
# A node's first peak also fills the ring of `.lockfs/events`, and the locks that stay need some pages.
SPARE_PAGES = 450

_numbers = itertools.count()


def pages(node):
    """Counts the private pages of the worker, and all pages of the in-memory files that it has open. A page of such a
    file takes memory even if no process has it mapped."""
    proc = f.proc(node, node.worker())
    private_kib = int(re.search(r"^RssAnon:\s*(\d+)", t.cat(proc + "/status"), re.M)[1])
    paths = ["%s/fd/%s" % (proc, name) for name in os.listdir(proc + "/fd")]
    files = [os.stat(path) for path in paths if t.outcome(os.readlink, path).startswith("/memfd:")]
    shared_bytes = sum({file.st_ino: file.st_blocks * 512 for file in files}.values())
    return Pages(private_kib * 1024 // os.sysconf("SC_PAGESIZE"), shared_bytes // os.sysconf("SC_PAGESIZE"))


class Peak:
    """Processes that hold `locks` locks on a node, until end(). `kind` is as for tests/mount/helpers/holders.c."""

    def __init__(self, node, locks, kind="excl"):
        self.node = node
        name = "peak%d" % next(_numbers)
        folder, output = node.path(name if kind == "excl" else "files/" + name), "%s.%s" % (node.data, name)
        node.shared_agent().mkdir(folder)
        self.holders = node.init.spawn(["setsid", t.helper("holders"), kind, folder, str(HOLDERS), str(locks // HOLDERS)],
                                       output, {})
        t.wait_until(lambda: t.cat(output).count("\n") >= HOLDERS, 240)
        if sum(int(line.split()[3]) for line in t.cat(output).splitlines()) != locks:
            raise RuntimeError("the node has refused a lock: " + t.cat(output))

    def end(self):
        s.send(self.node, -self.holders, signal.SIGKILL)
        t.wait_until(lambda: "/peak" not in "/" + self.node.cat("holders").replace(" ", "/"), 120)


def _wait_in_threads(path, count):
    """Lets that many threads of this agent wait for the lock on a file."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (count + 100,) * 2)
    threading.stack_size(1 << 16)
    for _ in range(count):
        threading.Thread(target=fcntl.flock, args=(t.plain(path), fcntl.LOCK_EX), daemon=True).start()


t.AGENT_CALLS.update(wait_in_threads=_wait_in_threads)


def check_shrinks(node, before, peak, label, parts_left=PARTS_LEFT, spare=SPARE_PAGES):
    """Checks that the node returns most of the pages by which it has grown from `before` to `peak`."""
    limits = [first + part * max(most - first, 0) + spare for first, most, part in zip(before, peak, parts_left)]

    def is_within_limits():
        now = t.outcome(pages, node)
        return isinstance(now, Pages) and all(count <= limit for count, limit in zip(now, limits))
    has_shrunk = t.comes_true(is_within_limits, 90)
    t.note("%s: %s before the peak, %s at the peak, %s now" % (node.name, before, peak, t.outcome(pages, node)))
    t.ok(has_shrunk, label)
