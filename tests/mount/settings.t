#!/usr/bin/python3 -B
"""Tests `.limit`, `.ttl`, `.release` and `.delay`: their contents, who may change them, and which values are valid."""

import os

import lockfs_test as t

NOBODY, DAEMON = 65534, 1
DEFAULTS = {".limit": "1\n", ".ttl": "10\n", ".release": "close\n", ".delay": "0\n"}


def settings(path):
    return {name: t.cat(path + "/" + name) for name in DEFAULTS}


def put(path, name, value):
    """Writes a setting as `echo VALUE > FILE` does. Returns the number of bytes, or the name of the errno."""
    return t.outcome(t.put, path + "/" + name, value + "\n")


def refused(path, name, errno_name, values):
    """Checks that these values are refused, and leave the settings unchanged."""
    before = settings(path)
    got = {value: put(path, name, value) for value in values}
    t.same(got, dict.fromkeys(values, errno_name), "%s refuses invalid values with %s"
           % (name, errno_name))
    t.same(settings(path), before, "%s is unchanged after refused values" % name)


def values(node):
    path = node.path("values")
    os.mkdir(path)
    t.same(settings(path), DEFAULTS, "a new lock has the defaults")
    for name, texts in ((".limit", ("7", "unlimited", "1", "1000")),
                        (".ttl", ("20", "3600", "5", "7.5")),
                        (".release", ("close",)),
                        (".delay", ("15", "0.25", "86400", "0"))):
        for text in texts:
            written = put(path, name, text)
            shown = text.replace("7.5", "7.500").replace("0.25", "0.250")
            t.same((written, t.cat(path + "/" + name)), (len(text) + 1, shown + "\n"),
                   "%s can be %s" % (name, text))
    t.same(t.shell('echo " 3 " > "$f/.limit" && printf 30 > "$f/.ttl" && echo 4 >> "$f/.delay"',
                   f=path).returncode, 0, "a shell can write settings with echo, printf and >>")
    t.same((t.cat(path + "/.limit"), t.cat(path + "/.ttl"), t.cat(path + "/.delay")),
           ("3\n", "30\n", "4\n"), "the settings have the values that the shell wrote")
    t.same(t.shell(': > "$f/.limit"; true < "$f/.ttl"', f=path).returncode, 0,
           "opening a setting with O_TRUNC succeeds")
    t.same(t.cat(path + "/.limit"), "3\n", "O_TRUNC alone does not change a setting")
    fd = os.open(path + "/.limit", os.O_RDWR)
    t.same(os.read(fd, 100), b"3\n", "a handle reads a setting")
    os.pwrite(fd, b"4\n", 0)
    t.same(os.pread(fd, 100, 0), b"4\n", "a handle reads the setting that was written through it")
    os.close(fd)
    os.mkdir(path + "/child")
    t.same(settings(path + "/child"), DEFAULTS, "a new lock does not inherit the settings of its parent")
    os.rmdir(path + "/child")
    os.rmdir(path)
    os.mkdir(path)
    t.same(settings(path), DEFAULTS, "a lock that is made anew has the defaults")


def bad_values(node):
    path = node.path("values")
    refused(path, ".limit", "EINVAL",
            ("0", "-1", "+1", "1x", "x", "", " ", "1 2", "1.5", "0x10", "Unlimited", "unlimited 1",
             "99999999", "18446744073709551617", "340282366920938463463374607431768211457"))
    refused(path, ".ttl", "EINVAL",
            ("0", "4", "4.999", "3601", "3600.001", "-10", "ten", "", "4s", "2h", "10.", ".5", "10.1234",
             "10.x", "99999999999999999999"))
    refused(path, ".delay", "EINVAL",
            ("-1", "86401", "86400.001", "", "2d", "1.", "1,5", "99999999999999999999"))
    refused(path, ".release", "EINVAL", ("", "x", "Close", "close never", "0", "unlimited",
                                         "exit", "unlink", "touch"))
    t.same(put(path, ".limit", "9" * 5000), "EINVAL", "a value of 5000 digits is refused with EINVAL")
    t.same(put(path, ".delay", " " * 4090 + "1"), 4092, "a value behind 4090 blanks is accepted")
    t.same(put(path, ".delay", "0"), 2, ".delay can be set back to 0")
    got = [t.outcome(t.put, path + "/" + name, "1\n")
           for name in ("holders", "waiters", "last")]
    t.ok(all(value in ("EPERM", "EACCES") for value in got),
         "not even root can write holders, waiters or last")
    t.same(settings(path), DEFAULTS, "the settings are the defaults after all refused writes")
    os.rmdir(path)


def who(node):
    path = node.path("who")
    root, owner, other = t.Agent(), t.Agent(uid=NOBODY), t.Agent(uid=DAEMON)
    owner.mkdir(path)
    owner.chmod(path, 0o777)
    t.same([t.outcome(owner.put, path + "/.limit", "2"), t.cat(path + "/.limit")], [1, "2\n"],
           "the owner of a lock can change its settings")
    t.same([t.outcome(root.put, path + "/.limit", "3"), t.cat(path + "/.limit")], [1, "3\n"],
           "root can change the settings of a user's lock")
    for name, value in ((".limit", "4"), (".ttl", "20"), (".release", "never"), (".delay", "1")):
        t.fails(("EACCES", "EPERM"), "another user's write, in a lock of mode 0777, to: " + name,
                other.put, path + "/" + name, value)
        t.same(other.cat(path + "/" + name), t.cat(path + "/" + name), "another user can read: " + name)
    owner.chmod(path, 0o700)
    t.fails("EACCES", "another user's read of a setting in a lock of mode 0700", other.cat, path + "/.limit")
    root.chown(path, DAEMON, DAEMON)
    root.chmod(path, 0o755)
    t.fails(("EACCES", "EPERM"), "the former owner's write to a setting", owner.put, path + "/.limit",
            "5")
    t.same(t.outcome(other.put, path + "/.limit", "6"), 1, "the new owner can change a setting")
    t.same(t.cat(path + "/.limit"), "6\n", "the new owner's setting takes effect")
    group = t.Agent()
    root.chmod(path, 0o775)
    group.setgroups([1])
    group.setgid(NOBODY)
    group.setuid(NOBODY)
    t.fails(("EACCES", "EPERM"), "a write to a setting by a member of the group with g+w", group.put,
            path + "/.limit", "7")
    t.same(t.cat(path + "/.limit"), "6\n", "a group member's refused write changes nothing")
    os.rmdir(path)
    for agent in (root, owner, other, group):
        agent.kill()


def of_the_root(node):
    t.same(settings(node.mount), dict(DEFAULTS, **{".limit": "unlimited\n", ".release": "never\n"}),
           "the root has the settings of a directory for files")
    refused(node.mount, ".release", "EINVAL", ("close",))
    refused(node.mount, ".limit", "EPERM", ("1", "5", "unlimited", "x"))
    nobody = t.Agent(uid=NOBODY)
    for name in DEFAULTS:
        t.fails(("EACCES", "EPERM"), "a user's write to the root's " + name, nobody.put,
                node.path(name), "5")
    t.same([put(node.mount, ".ttl", "30"), put(node.mount, ".delay", "2")], [3, 2],
           "root can set .ttl and .delay of the root")
    t.same(settings(node.mount), {".limit": "unlimited\n", ".ttl": "30\n", ".release": "never\n",
                                  ".delay": "2\n"}, "the root shows its new .ttl and .delay")
    for name in (".ttl", ".delay"):
        put(node.mount, name, DEFAULTS[name].strip())
    nobody.kill()


def while_held(node):
    """The current holders and waiters restrict how the limit can be changed."""
    path = node.path("held")
    os.mkdir(path)
    put(path, ".limit", "3")
    agents = [t.Agent() for _ in range(3)]
    fds = [agent.acquire("%s/x%d" % (path, i)) for i, agent in enumerate(agents)]
    refused(path, ".limit", "EINVAL", ("2", "1", "unlimited"))
    t.same([put(path, ".limit", value) for value in ("3", "9", "4")], [2] * 3,
           "any limit that covers the holders can be set")
    agents[0].close(fds[0])
    t.ok(t.comes_true(lambda: put(path, ".limit", "2") == 2), "the limit can be lowered after a release")
    refused(path, ".limit", "EINVAL", ("1", "unlimited"))
    agents[1].close(fds[1])
    agents[2].close(fds[2])
    t.ok(t.comes_true(lambda: put(path, ".limit", "unlimited") == 10),
         "a lock without holders can become unlimited")
    fd = agents[0].acquire(path + "/x")
    agents[1].acquire(path + "/y")
    refused(path, ".limit", "EINVAL", ("1", "2", "10"))
    t.same(put(path, ".limit", "unlimited"), 10, "`unlimited` to `unlimited` is no change")
    for agent in agents:
        agent.kill()
    t.ok(t.comes_true(lambda: put(path, ".limit", "1") == 2), "an unlimited lock without holders can become a mutex")

    # Now change the settings while a waiter is queued behind two shared holders.
    a, b, c = agents = [t.Agent() for _ in range(3)]
    fa = a.flock_file(path + "/x", t.SHARED)
    fb = b.flock_file(path + "/y", t.SHARED)
    fc = c.plain(path + "/z")
    c.begin("flock", fc, t.EXCLUSIVE)
    t.wait_until(lambda: t.pids(path + "/waiters") == [c.pid])
    refused(path, ".limit", "EINVAL", ("0", "unlimited"))
    t.same(t.pids(path + "/waiters"), [c.pid], "a waiter waits on after refused limits")
    t.same([put(path, ".ttl", "60"), put(path, ".delay", "0"), put(path, ".release", "close")], [3, 2, 6],
           ".ttl, .delay and .release can be set while the lock is held")
    a.flock(fa, t.UNLOCK)
    b.flock(fb, t.UNLOCK)
    c.finish()
    t.same(t.pids(path + "/holders"), [c.pid], "a waiter is granted after changes of the settings")
    for agent in agents:
        agent.kill()
    os.rmdir(path)


def restarts(node):
    path = node.path("kept")
    os.mkdir(path)
    wanted = {".limit": "5\n", ".ttl": "77.500\n", ".release": "close\n", ".delay": "3\n"}
    for name, value in wanted.items():
        put(path, name, value.strip())
    os.mkdir(node.path("free"))
    put(node.path("free"), ".limit", "unlimited")
    node.kill()
    node.start()
    t.same(settings(path), wanted, "settings survive kill -9 of the daemon")
    t.same(t.cat(node.path("free", ".limit")), "unlimited\n", "an unlimited lock stays so after kill -9 of the daemon")
    node.restart()
    t.same(settings(path), wanted, "settings survive a stop of the daemon")
    put(path, ".limit", "6")
    node.restart()
    t.same(t.cat(path + "/.limit"), "6\n", "a changed setting survives the next restart")
    agents = [t.Agent() for _ in range(6)]
    got = [t.outcome(agent.acquire, path + "/x%d" % i) for i, agent in enumerate(agents)]
    t.ok(all(isinstance(fd, int) for fd in got), "a limit of 6 admits six claims after a restart")
    t.fails("EEXIST", "a seventh claim under a limit of 6", t.acquire, path + "/y")
    for agent in agents:
        agent.kill()
    t.ok(t.comes_true(lambda: t.outcome(os.rmdir, path) is None),
         "rmdir succeeds after the holders of the semaphore are killed")
    os.rmdir(node.path("free"))


# The fraction of a TTL that a node relies on, after allowing for --max-drift.
USABLE_FRACTION = 1 / 1.05


def is_lease(left_ms, ttl):
    """Returns a condition that is true just after a lease with this TTL has been renewed."""
    return lambda: 0.85 * ttl * USABLE_FRACTION < left_ms() / 1000 <= ttl * USABLE_FRACTION


def lease(node):
    """The lease that LOCKFS_IOC_LEASE reports follows the `.ttl` that applied at the grant."""
    path = node.path("lease")
    os.mkdir(path)

    def lasts(fd, ttl, name, agent=t):
        t.ok(t.comes_true(is_lease(lambda: agent.lease_of(fd), ttl), 30), name)

    first = t.acquire(path + "/x")
    lasts(first, 10, "the lease of a new lock is that of --ttl")
    put(path, ".ttl", "3600")
    lasts(first, 10, "a new `.ttl` does not change the lease of a held claim")
    os.close(first)
    for ttl in (3600, 20, 5, 7.5):
        put(path, ".ttl", str(ttl))
        fd = t.acquire(path + "/x")
        lasts(fd, ttl, "an O_EXCL claim gets a lease of %s seconds" % ttl)
        put(path, ".ttl", "20")
        t.flock(fd, t.EXCLUSIVE | t.NONBLOCK)
        lasts(fd, min(ttl, 20), "a handle with two claims has the shorter lease")
        os.close(fd)
    put(path, ".ttl", "60")
    fd = t.flock_file(path + "/x", t.EXCLUSIVE)
    lasts(fd, 60, "a flock gets the lease of `.ttl`")
    os.close(fd)
    fd = t.plain(path + "/x")
    os.lockf(fd, os.F_TLOCK, 0)
    lasts(fd, 60, "an fcntl lock gets the lease of `.ttl`")
    put(path, ".ttl", "3600")
    a = t.Agent()
    fa = a.plain(path + "/y")
    a.begin("flock", fa, t.EXCLUSIVE)
    t.wait_until(lambda: t.cat(path + "/waiters"))
    put(path, ".ttl", "20")
    os.close(fd)
    a.finish()
    lasts(fa, 20, "a waiter gets the `.ttl` of the time of its grant", a)
    a.kill()
    os.rmdir(path)


def names(node):
    """`.limit` determines whether dot files can be claimed, and whether control files are listed."""
    path = node.path("names")
    os.mkdir(path)
    put(path, ".limit", "unlimited")
    t.same(os.listdir(path), [], "where the limit is unlimited, control files are not listed")
    fd = t.acquire(path + "/.foo.swp")
    t.same(os.listdir(path), [".foo.swp"], "a name may begin with a dot in an unlimited lock")
    t.fails("EEXIST", "O_EXCL of a control file in an unlimited lock", t.acquire, path + "/.limit")
    t.fails("EEXIST", "O_EXCL of a held dot file in an unlimited lock", t.acquire,
            path + "/.foo.swp")
    other = t.outcome(t.acquire, path + "/other")
    t.ok(isinstance(other, int), "another name is free in an unlimited lock")
    os.close(other)
    t.same(t.cat(path + "/.limit"), "unlimited\n", "control files can be opened in an unlimited lock")
    os.close(fd)
    put(path, ".limit", "2")
    t.fails("EPERM", "O_EXCL of a dot file after the limit became a number", t.acquire, path + "/.foo.swp")
    t.ok(".limit" in os.listdir(path), "control files are listed after the limit became a number")
    os.rmdir(path)


def test():
    node = t.Node("--drain-timeout", "5").start()
    for part in (values, bad_values, who, of_the_root, while_held, restarts, lease, names):
        t.note(part.__name__)
        part(node)


t.main(test)
