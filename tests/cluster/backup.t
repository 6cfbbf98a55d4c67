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
    """Runs `lockfs backup`. Returns None, or its error message."""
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
    t.same(stat.S_IMODE(os.stat(path).st_mode), 0o600, "only root may read a backup")
    lines = read(path)
    t.same([line for line in lines if line.startswith("token ")], ["token %d" % number],
           "a backup has the last token that was granted")
    t.ok("lock /db 755 0 0 3 0 close 0" in lines and
         "lock /db/shard\\0401 755 0 0 1 0 close 0" in lines, "a backup has all locks, with their settings")
    t.same([line for line in lines if "held" in line], [], "a backup does not name the holders")
    t.ok(t.comes_true(lambda: "lockfs_backup_time_seconds 0" not in one.cat(".lockfs", "metrics")),
         "a metric on another node has the time of the backup")
    t.ok("backup_age_s" in one.state(), "the status on another node has the age of the backup")

    cluster.isolate_from_reads(three)
    t.ok("no majority" in backup(three, path), "a backup fails on a node that is cut off")
    t.same((read(path), os.listdir(directory)), (lines, ["backup"]), "a failed backup leaves the last one unchanged")
    cluster.heal()
    cluster.wait_ready(three)
    holder.kill()


def test():
    directory = tempfile.mkdtemp(dir=t.base())
    cluster = c.Cluster(*c.QUICK).start()
    test_backup(cluster, directory)


t.main(test)
