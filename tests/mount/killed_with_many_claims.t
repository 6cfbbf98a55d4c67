#!/usr/bin/python3 -B
"""Rows of tests/unit/node/README.md that need a real mount."""

import os

import lockfs_test as t

CLAIMS = 5000


def claim_many(prefix, count):
    for i in range(count):
        t.acquire("%s%d" % (prefix, i))
    return count


def row_21_killed_with_many_claims(node):
    """The RELEASEs of a killed process must not wait in the kernel while a LOOKUP overtakes them."""
    os.mkdir(node.path("many"))
    t.put(node.path("many", ".limit"), "unlimited\n")
    holder, other = t.Agent(), t.Agent()
    t.same(holder.claim_many(node.path("many", ""), CLAIMS), CLAIMS, "a process takes thousands of claims")
    # While the daemon stands still, all that the kernel has for it queues up.
    node.pause()
    holder.kill()
    other.begin("acquire", node.path("many", str(CLAIMS - 1)))
    other.ready(0.3)
    node.resume()
    fd = t.outcome(other.finish)
    t.ok(isinstance(fd, int), "the last claim of a killed process is free at once: %r" % fd)
    t.same(t.status(node)["claims"], "1", "all claims of the killed process have ended")
    other.kill()


def test():
    t.ACTS.update(claim_many=claim_many)
    node = t.Node().start()
    row_21_killed_with_many_claims(node)


t.main(test)
