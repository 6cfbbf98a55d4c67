#!/usr/bin/python3 -B
"""`lockfs backup` on any node saves all locks and the counter of numbers, and never half a file
(rule C14)."""

import os
import stat
import tempfile

import cluster_test as c
import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"


def backup(node, path):
    """Runs `lockfs backup`; None, or what it complains of."""
    return node.eye().run_program([LOCKFS, "backup", "--mount", node.mount, path])


def read(path):
    with open(path) as file:
        return file.read().splitlines()


def locks_of(path):
    return sorted(line for line in read(path) if line.startswith("lock "))


def test_backup(cluster, directory):
    one, two, three = cluster
    path = os.path.join(directory, "backup")
    one.eye().mkdir(one.path("db"))
    one.eye().mkdir(one.path("db", "shard 1"))
    one.put("3\n", "db", ".limit")
    holder = two.agent()
    number = holder.token_of(holder.acquire(two.path("db", "held")))

    t.ok(backup(three, directory + "/no/file") and "backup_age_s" not in three.state(),
         "a backup that cannot be written does not count as one")
    os.symlink("/proc/self/fd/1", path)
    t.ok(backup(three, path) and os.path.islink(path), "a link like /dev/stdout is not replaced")
    os.unlink(path)
    t.same(backup(three, path), None, "any node writes a backup")
    t.same(stat.S_IMODE(os.stat(path).st_mode), 0o600, "which only root may read")
    lines = read(path)
    t.same([line for line in lines if line.startswith("token ")], ["token %d" % number],
           "it has the last number that was granted")
    t.ok("lock /db 755 0 0 3 0 close 0" in lines and
         "lock /db/shard\\0401 755 0 0 1 0 close 0" in lines, "and all locks, with their settings")
    t.same([line for line in lines if "held" in line], [], "but not who holds them")
    t.ok(t.wait_until(lambda: "lockfs_backup_time_seconds 0" not in one.cat(".lockfs", "metrics")),
         "a metric tells on every node when it was made")
    t.ok("backup_age_s" in one.state(), "and so does the status")

    cluster.isolate_from_reads(three)
    t.ok("no majority" in backup(three, path), "a node that is cut off makes none")
    t.same((read(path), os.listdir(directory)), (lines, ["backup"]), "and leaves the last one")
    cluster.heal()
    cluster.wait_ready(three)
    holder.kill()


def test():
    directory = tempfile.mkdtemp(dir=t.base())
    cluster = c.Cluster(*c.QUICK).start()
    test_backup(cluster, directory)


t.main(test)
