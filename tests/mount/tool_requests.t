#!/usr/bin/python3 -B
"""Tests that `lockfs` makes few FUSE requests, by counting them in the daemon's metrics.

On a node far from the voters, many requests cost a network round trip. The test also checks that the tool's
shortcuts give the same results as the slow way, and reveal no private locks.
"""

import fcntl
import itertools
import os
import re
import struct
import subprocess
import time

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
IOC_ROLE = 3 << 30 | 4 << 16 | ord("L") << 8 | 19
O_UNNAMED = os.O_RDONLY | os.O_CREAT | os.O_APPEND | os.O_DSYNC
NOBODY, GROUP = 65534, 4242
NUMBERS = itertools.count()


def requests_of(node, call, times=7):
    """
    Returns the fewest requests that call() needs in several tries. A busy machine adds some, because kernel
    caches expire.
    """
    metrics = os.open(node.path(".lockfs", "metrics"), os.O_RDONLY)

    def requests():
        return int(os.pread(metrics, 1 << 16, 0).split(b"\nlockfs_requests_total ")[1].split()[0])

    def count():
        before = requests()
        call()
        return requests() - before - 1
    least = min(count() for _ in range(times))
    os.close(metrics)
    t.note("%d requests" % least)
    return least


def attributes_of(*words):
    """Runs the tool, and returns the names of the extended attributes that it read."""
    notes = t.base() + "/attributes"
    t.put(notes, "", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    environment = dict(os.environ, **t.preload("watch_getxattr"), LOCKFS_TEST_XATTR="user.", LOCKFS_TEST_NOTES=notes)
    t.run([LOCKFS, *words], env=environment).check_returncode()
    return t.cat(notes).split()


def new_name(node):
    return node.path("new%d" % next(NUMBERS))


def roles(node):
    def role(fd):
        return struct.unpack("I", fcntl.ioctl(fd, IOC_ROLE, bytes(4)))[0]
    os.mkdir(node.path("directory"))
    opened = [os.open(node.path(name), flags) for name, flags in (
        ("plain", os.O_CREAT), ("directory/claim", os.O_CREAT), ("made.lock", os.O_CREAT | os.O_EXCL),
        ("unnamed", O_UNNAMED))]
    t.same(list(map(role, opened)), [0, 0, 1, 2], "LOCKFS_IOC_ROLE tells lockfiles and unnamed files from others")
    fcntl.flock(opened[-1], fcntl.LOCK_EX)
    opened.append(os.open(node.path("unnamed"), os.O_CREAT))
    t.same(role(opened[-2]), 0, "a file is no longer unnamed once its lock has a file with the name")
    opened.append(os.open(node.path("holders"), os.O_RDONLY))
    t.fails("EOPNOTSUPP", "a control file has no role", role, opened[-1])
    for fd in opened:
        os.close(fd)
    os.unlink(node.path("made.lock"))
    os.rmdir(node.path("directory"))


def creating(node):
    opened = []

    def requests_of_40(flags):
        return requests_of(node, lambda: opened.extend(os.open(new_name(node), flags) for _ in range(40)), times=3)
    t.ok(requests_of_40(O_UNNAMED) <= requests_of_40(os.O_CREAT) - 10,
         "the kernel does not ask again for the attributes of a file that was made without a name")
    for fd in opened:
        os.close(fd)


def runs(node):
    t.same([attributes_of("run", node.path("x"), "true") for _ in range(2)], [[], []],
           "a run reads no attribute, whether its file is new or not")
    t.same(attributes_of("run", "--once-per", "day", node.path("job"), "true"), ["user.lockfs.own.job"] * 2,
           "a job reads its record once before the grant, and once after it")
    t.ok(requests_of(node, lambda: t.run([LOCKFS, "run", node.path("x"), "true"]).check_returncode()) <= 35,
         "a run in the root takes at most 35 requests")


def wait_all(node):
    def reads():
        return int(t.cat("/proc/%d/io" % run.pid).split("syscr:")[1].split()[0])

    def sleeps():
        before = reads()
        time.sleep(0.5)
        return reads() - before <= 4  # it checks twice a second that its keeper lives
    with subprocess.Popen([LOCKFS, "run", "--wait-all", node.path("x"), "-c", "exec 3<&0; cat <&3 & echo"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as run:
        run.stdout.readline()
        t.ok(t.comes_true(sleeps) and run.poll() is None, "--wait-all does not search /proc while it waits")
    t.same(run.returncode, 0, "--wait-all still ends with the last process")


def ls(*words, user=()):
    """Runs `lockfs ls`. Returns its exit status, stdout without the ages of claims, and stderr."""
    result = t.run([*user, t.for_all_users(LOCKFS), "ls", *words])
    return result.returncode, re.sub(r'(for |"seconds": )\w+', r"\1", result.stdout), result.stderr


def as_user(*options):
    return ["setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--groups", str(GROUP), *options]


def without_locks(node):
    """A prefix for a command that finds `.lockfs/locks` empty, so that `ls` must read the control files of each lock."""
    return ["unshare", "--mount", "sh", "-c", 'mount --bind /dev/null "$0" && test -c "$0" && exec "$@"',
            node.path(".lockfs", "locks")]


def listing(node):
    modes = {"a": 0o755, "a/b": 0o755, "a/b/c": 0o755, "a-b": 0o755, "odd \\\n\xe4": 0o755, "private": 0o700,
             "private/in": 0o755, "group": 0o750, "group/in": 0o755, "no_search": 0o744, "no_search/in": 0o755,
             "no_read": 0o711, "no_read/in": 0o755}
    for name, mode in modes.items():
        os.mkdir(node.path(name))
        os.chmod(node.path(name), mode)
    os.chown(node.path("group"), 0, GROUP)
    t.make_unlimited(node.path("a/many"))
    held = [t.flock_file(node.path(name), t.EXCLUSIVE)
            for name in ("x", "a/b/x", "a/many/2", "a/many/1", "private/secret", "group/in/x", "files/x")]
    t.put(node.path("files/y.lock"), "", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    waiter = subprocess.Popen(["flock", node.path("a/b/y"), "true"])
    t.wait_until(lambda: t.rows(node.path("a/b/waiters")))

    capable = as_user("--inh-caps", "+dac_read_search", "--ambient-caps", "+dac_read_search")
    for who, user in (("root", ()), ("a user", as_user()), ("a user who may read everything", capable)):
        asked = [(node.mount,), ("--json", node.mount), (node.path("a"),), (node.path("private"),)]
        t.same([ls(*words, user=user) for words in asked], [ls(*words, user=[*without_locks(node), *user]) for words in asked],
               "ls shows %s the same by `locks` as by the control files of each lock" % who)
    code, out, said = ls(node.mount, user=as_user())
    t.same((code, "group/in: held" in out, "private/" in out + said, said.count("/private:")), (77, True, False, 1),
           "ls shows a user the locks of a group, and names a private lock once")

    def below(inode):
        script = 'exec 3<>"$0" && echo below %d >&3 && cat <&3' % inode
        return t.run([*as_user(), "sh", "-c", script, node.path(".lockfs", "locks")]).stdout.splitlines()[1:]
    t.same([line.split()[:2] for line in below(os.stat(node.path("a/b")).st_ino)],
           [["lock", "/a/b"], ["holder", "/a/b"], ["waiter", "/a/b"], ["lock", "/a/b/c"]],
           "after `below`, `locks` has that lock and those in it, and no other")
    closed = [os.stat(node.path(name)).st_ino for name in ("private", "private/in", "no_search", "no_search/in", "no_read")]
    t.same([below(inode) for inode in (*closed, 2**64 - 1)], [[]] * 6, "`below` leads a user into no private lock")
    os.mkdir(node.path("no_read/unlisted"))
    os.mkdir(node.path("no_read/unlisted/deeper"))
    t.same([below(os.stat(node.path("no_read", name)).st_ino) for name in ("unlisted", "unlisted/deeper")], [[], []],
           "a guessed inode number reveals no name in a lock that the user may only search")
    t.ok("unlisted/deeper: free" in ls(node.path("no_read/unlisted"), user=as_user())[1], "ls lists such a lock by its name")
    plain = t.run([*as_user(), "cat", node.path(".lockfs", "locks")]).stdout
    t.same(("holder /group/in " in plain, "private" in plain), (True, False), "the plain `locks` hides private locks from a user")
    for fd in held:
        os.close(fd)
    waiter.wait()
    os.unlink(node.path("files/y.lock"))


def many_locks(node):
    count = 150
    names = ["%s/%03d%s" % (kind, number, "n" * 250) for kind in ("held", "closed") for number in range(count)]
    for name in ("held", "closed", *names):
        os.mkdir(node.path(name), 0o700 if "closed/" in name else 0o755)
    holder = t.Agent()  # each child of this process would close the files, which counts as requests
    for name in names[:count]:
        holder.flock_file(node.path(name, "x"), t.EXCLUSIVE)
    t.ok(len(node.cat(".lockfs", "locks")) > 1 << 15, "the locks of this test take several reads")
    whole = ls(node.path("held"))
    t.same([line.split(" by ")[0] for line in whole[1].splitlines()[1:]],
           [node.path(name) + ": held" for name in names[:count]], "ls lists each lock and holder once, although that takes several reads")
    for who, call in (("ls", lambda: ls(node.mount)), ("ls --json of a user", lambda: ls("--json", node.mount, user=as_user())),
                      ("top", lambda: t.run([LOCKFS, "top", "--mount", node.mount]).check_returncode())):
        t.ok(requests_of(node, call, times=2) < len(names), "%s takes less than one request for each lock" % who)
    holder.kill()


def test():
    node = t.Node().start()
    for part in (roles, creating, runs, wait_all, listing, many_locks):
        t.note(part.__name__)
        part(node)


t.main(test)
