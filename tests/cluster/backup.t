#!/usr/bin/python3 -B
"""`lockfs backup` on any node saves all locks and the token counter, and never leaves a partial file (rule C14)."""

import os
import stat
import tempfile

import cluster_test as c
import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
LIMIT_BACKUPS = 16


def backup(node, path):
    """Runs `lockfs backup`. Returns None, or its error message."""
    return node.shared_agent().run_program([LOCKFS, "backup", "--mount", node.mount, path])


def read(path):
    with open(path) as file:
        return file.read().splitlines()


def locks_of(path):
    return sorted(line for line in read(path) if line.startswith("lock "))


def test_backup(cluster, directory):
    one, two, three = cluster
    path = os.path.join(directory, "backup")
    one.shared_agent().mkdir(one.path("db"))
    one.shared_agent().mkdir(one.path("db", "shard 1"))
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
    t.ok("no quorum" in backup(three, path), "a backup fails on a node that is cut off")
    t.same((read(path), os.listdir(directory)), (lines, ["backup"]), "a failed backup leaves the last one unchanged")
    cluster.heal()
    cluster.wait_ready(three)
    holder.kill()


def test_syncs(node):
    """strace fails the first or the second fsync(2) of the command."""
    path = t.base() + "/synced"
    for number, what in enumerate(("its contents before", "its name after"), 1):
        error = node.shared_agent().run_program([
            "strace", "-o", "/dev/null", "-E", "ASAN_OPTIONS=detect_leaks=0", "-e",
            "inject=fsync:error=EIO:when=%d" % number, LOCKFS, "backup", "--mount", node.mount, path])
        t.same(("cannot write the backup" in (error or ""), os.path.exists(path)), (True, number == 2),
               "a backup fails unless it can sync %s the rename" % what)


def rest_of(agent, fd):
    return b"".join(iter(lambda: agent.read(fd, 65536), b""))


def frozen_copies(node):
    """Returns the PIDs of the worker's children that produce backups. It skips the fencer, and the announcer, which a
    late FORGET from the kernel can start (rule C32)."""
    children = node.shared_agent().cat("/proc/{0}/task/{0}/children".format(node.state()["pid"])).split()
    return [pid for pid in children if t.outcome(node.shared_agent().cat, "/proc/%s/comm" % pid) != "lockfs-announce\n"
            and t.outcome(node.shared_agent().cat, "/proc/%s/cmdline" % pid) != "lockfsd: fencer\0"]


def test_one_moment(cluster):
    node, other = cluster.followers()
    reader, path = node.agent(), node.path(".lockfs", "backup")
    begun = []
    for letter in "AB":
        other.shared_agent().put(other.path("files", "new"), letter * 100000, t.PLAIN)
        other.shared_agent().rename(other.path("files", "new"), other.path("files", "state"))
        node.shared_agent().mkdir(node.path("with" + letter))
        fd = reader.open(path, os.O_RDONLY)
        begun.append((fd, reader.read(fd, 30000), node.cat(".lockfs", "backup")))
    node.shared_agent().unlink(node.path("files", "state"))
    for letter, (fd, head, whole) in zip("AB", begun):
        lines = (head + rest_of(reader, fd)).decode().splitlines()
        t.ok(lines[2:-1] == whole.splitlines()[2:-1] and whole.count(letter) > 100000,
             "a reader that pauses gets the state from when it began: " + letter)
        reader.close(fd)

    stalled = [reader.open(path, os.O_RDONLY) for _ in range(LIMIT_BACKUPS + 1)]
    for fd in stalled:
        reader.read(fd, 10)
    t.fails("ESTALE", "the oldest of too many backups", reader.read, stalled[0], 10)
    t.ok(all(b"\nend " in rest_of(reader, fd) for fd in stalled[1:]), "the other backups are complete")
    t.ok(frozen_copies(node), "backups that are being read have processes")
    reader.kill()
    t.ok(t.comes_true(lambda: not frozen_copies(node)), "no process is left when the readers have ended")


def test_up_to_date(directory):
    """A spare that reads has a read lease, and learns of a commit later than the writer does (rule C12)."""
    cluster = c.Cluster("--election-ms", "2000", "--ttl", "60", "--op-timeout", "60", count=4, slow=True).start()
    leader = cluster.leader()
    spare, = (node for node in cluster if node.name not in leader.voters())
    path, fd = directory + "/latest", leader.shared_agent().plain(leader.path("files", "state"))
    cluster.set_round_trip(200)
    for _ in range(5):
        spare.ls()
    leader.shared_agent().write(fd, b"latest")
    t.ok(backup(spare, path) is None and "data latest" in read(path), "a backup has a write that has just ended")


def test():
    directory = tempfile.mkdtemp(dir=t.base())
    cluster = c.Cluster(*c.QUICK).start()
    test_backup(cluster, directory)
    test_syncs(cluster.leader())
    test_one_moment(cluster)
    test_up_to_date(directory)


t.main(test)
