#!/usr/bin/python3 -B
"""Tests the extended attributes of a claim, and how ordinary programs handle them."""

import ctypes
import errno
import os

import lockfs_test as t

NOBODY = 65534
GROUP = 4242
NAMES = ["user.lockfs.token", "user.lockfs.node", "user.lockfs.mode"]
LIBC = ctypes.CDLL(None, use_errno=True)


def attributes(path, agent=os):
    """Returns the attributes token, node and mode of a path or a descriptor."""
    return tuple(t.outcome(lambda name=name: agent.getxattr(path, name).decode())
                 for name in NAMES)


def listed(path, agent=os):
    return t.outcome(agent.listxattr, path)


def check_no_attributes(path, what):
    t.same((attributes(path), listed(path)), (("ENODATA",) * 3, []), what + ": there are no attributes")


def claims(node):
    os.mkdir(node.path("l"))
    path = node.path("l", "x")
    for what in (node.path(), node.path("l"), node.path(".lockfs"), node.path(".lockfs", "status"),
                 *(node.path("l", name) for name in ("last", "holders", ".limit"))):
        check_no_attributes(what, os.path.relpath(what, node.mount))

    a, b, plain = t.Agent(), t.Agent(), t.plain(path)
    check_no_attributes(plain, "an open file that nobody claims")
    for how in ("acquire", "flock_file"):
        fd = a.acquire(path) if how == "acquire" else a.flock_file(path, t.EXCLUSIVE)
        row = t.rows(node.path("l", "holders"))[0]
        t.same(attributes(path), (str(a.token_of(fd)), row.node, "exclusive"),
               how + ": the attributes show token, node and mode")
        t.same(attributes(path), (row.token, row.node, row.mode), "the attributes of a claim agree with `holders`")
        t.same(attributes(plain), attributes(path), "another descriptor of the file shows the same attributes")
        t.same(sorted(listed(path)), sorted(NAMES), "listxattr lists the attributes of a claim")
        check_no_attributes(node.path("l"), "the lock of a claim")
        a.close(fd)
        check_no_attributes(plain, "a file after its release")
    t.fails("ENOENT", "getxattr by the name of a released file", os.getxattr, path, NAMES[0])

    fa, fb = a.flock_file(path, t.SHARED), b.flock_file(path, t.SHARED)
    t.same(attributes(path)[0], str(b.token_of(fb)), "the attributes show the newest of several shared claims")
    t.same(attributes(path)[2], "shared", "the attribute of the mode says shared")
    t.same(attributes(path, a), attributes(path), "a shared holder sees the same attributes as others")
    b.close(fb)
    t.same(attributes(path)[0], str(a.token_of(fa)), "the attributes show the older claim after the newest has ended")
    a.close(fa)

    os.close(plain)
    fd = a.open(path, t.PLAIN, 0o666)
    a.lock_range(fd, 6, 1)  # F_SETLK, F_WRLCK
    t.same(attributes(path), (str(a.token_of(fd)), row.node, "exclusive"), "the attributes show a claim by fcntl")
    a.close(fd)

    fd = a.acquire(path)
    a.unlink(path)
    t.same(t.outcome(a.getxattr, fd, NAMES[0]), "ENODATA", "an unlinked claim has no attributes")
    fb = b.acquire(path)
    t.same(attributes(path)[0], str(b.token_of(fb)), "the attributes show the claim after an unlinked one")
    a.kill()
    b.kill()
    os.rmdir(node.path("l"))


def sizes(node):
    """
    Calls getxattr and listxattr through the C library, with buffers that are empty, too small and just large
    enough.
    """
    path = node.unlimited("sized").encode()
    fd = t.acquire(node.unlimited("sized"))
    token = b"%d" % t.token_of(fd)
    names = b"".join(name.encode() + b"\0" for name in NAMES)

    def call(function, *args):
        ctypes.set_errno(0)
        result = function(*args)
        return result if result >= 0 else errno.errorcode[ctypes.get_errno()]

    def get(size):
        return call(LIBC.getxattr, path, NAMES[0].encode(), buffer, ctypes.c_size_t(size))

    buffer = ctypes.create_string_buffer(256)
    t.same(get(0), len(token), "getxattr with a size of 0 returns the length")
    t.same(get(len(token)), len(token), "getxattr succeeds with exactly that length")
    t.same(buffer.raw[:len(token)], token, "getxattr returns the token without a terminator")
    t.same(call(LIBC.getxattr, path, NAMES[2].encode(), buffer, ctypes.c_size_t(8)), "ERANGE",
           "getxattr with a byte too few fails with ERANGE")
    t.same(call(LIBC.listxattr, path, buffer, ctypes.c_size_t(0)), len(names),
           "listxattr with a size of 0 returns the length")
    t.same(call(LIBC.listxattr, path, buffer, ctypes.c_size_t(len(names))), len(names),
           "listxattr succeeds with exactly that length")
    t.same(buffer.raw[:len(names)], names, "listxattr returns the names")
    t.same(call(LIBC.listxattr, path, buffer, ctypes.c_size_t(len(names) - 1)), "ERANGE",
           "listxattr with a byte too few fails with ERANGE")
    t.same(call(LIBC.listxattr, node.path().encode(), buffer, ctypes.c_size_t(0)), 0,
           "listxattr of the root returns the length 0")
    os.close(fd)


def others(node):
    """Foreign attributes do not exist and cannot be set. Asking for them adds no entry to the log."""
    path = node.unlimited("others")
    fd = t.acquire(path)
    before = t.status(node)["last_index"]
    for name in ("security.capability", "user.lockfs", "user.lockfs.x", "user.other", "trusted.x"):
        t.fails("ENODATA", "reading " + name, os.getxattr, path, name)
    for name in ("security.selinux", "system.posix_acl_access", "system.posix_acl_default"):
        t.fails("EOPNOTSUPP", "reading " + name, os.getxattr, path, name)
    for _ in range(100):
        attributes(path)
        listed(path)
    for name in NAMES + ["user.lockfs.x"]:
        t.fails("EPERM", "setting " + name, os.setxattr, path, name, b"1")
        t.fails("EPERM", "removing " + name, os.removexattr, path, name)
    for name in ("user.x", "trusted.x", "security.x"):
        t.fails("EOPNOTSUPP", "setting " + name, os.setxattr, path, name, b"1")
        t.fails("EOPNOTSUPP", "removing " + name, os.removexattr, path, name)
    t.fails("EOPNOTSUPP", "setting an attribute on the root", os.setxattr, node.mount, "user.x", b"1")
    t.same(t.status(node)["last_index"], before, "calls for attributes add no entry to the log")
    t.same(attributes(path)[0], str(t.token_of(fd)), "the token's attribute outlasts the refused changes")
    os.close(fd)


def users(node):
    path = node.path("l")
    os.mkdir(path)
    os.chown(path, 0, GROUP)
    nobody, member = t.Agent(uid=NOBODY), t.Agent()
    member.setgroups([GROUP])
    member.setgid(NOBODY)
    member.setuid(NOBODY)
    fd = t.acquire(path + "/x")
    token = str(t.token_of(fd))

    def sees(mode):
        os.chmod(path, mode)
        return [attributes(path + "/x", agent)[0] for agent in (nobody, member)]

    t.same(sees(0o755), [token, token], "everybody may read the attributes in a lock of mode 0755")
    t.same(sees(0o711), ["EACCES", "EACCES"], "others may not read the attributes in a lock of mode 0711")
    t.fails("EACCES", "a user's read of `holders` in a lock of mode 0711", nobody.cat, path + "/holders")
    t.same(listed(path + "/x", nobody), [], "listxattr lists nothing for a user who may not read the attributes")
    result = t.run(["runuser", "-u", "nobody", "--", "ls", "-l", path + "/x"])
    t.same((result.returncode, result.stderr), (0, ""), "ls -l succeeds for a user who may not read the attributes")
    t.same(sees(0o751), ["EACCES", token], "only the group may read the attributes in a lock of mode 0751")
    t.same(sees(0o715), [token, "EACCES"], "only others may read the attributes in a lock of mode 0715")
    os.chmod(path, 0o755)
    os.chmod(path + "/x", 0o600)
    t.same(attributes(path + "/x", nobody)[0], "EACCES", "other users cannot read the attributes of a claim of mode 0600")
    os.chmod(path + "/x", 0o666)
    t.fails("EPERM", "another user's setxattr", nobody.setxattr, path + "/x", NAMES[0], b"1")
    os.close(fd)
    nobody.kill()
    member.kill()
    os.rmdir(path)


def programs(node):
    os.mkdir(node.path("l"))
    path = node.path("l", "x")
    fd = t.acquire(path)
    os.write(fd, b"me\n")
    token = t.token_of(fd)
    result = t.run(["getfattr", "-d", "--absolute-names", path])
    t.same(sorted(result.stdout.split("\n")[1:4]),
           sorted('%s="%s"' % pair for pair in zip(NAMES, attributes(path))),
           "getfattr -d shows the attributes of a claim")
    result = t.run(["getfattr", "--only-values", "-n", "user.lockfs.token", path])
    t.same(result.stdout, str(token), "getfattr --only-values prints the token")
    t.same(t.run(["getfattr", "-d", node.path("l")]).stdout, "", "getfattr -d of a lock prints nothing")
    result = t.run(["setfattr", "-n", "user.lockfs.token", "-v", "1", path])
    t.ok(result.returncode == 1 and "not permitted" in result.stderr, "setfattr is refused")

    copy = t.base() + "/copy"
    outside = t.base() + "/outside"
    with open(outside, "w") as file:
        file.write("me, too\n")
    t.outcome(os.setxattr, outside, "user.x", b"1")
    for argv in (["ls", "-l", path], ["ls", "-la", node.path("l")], ["cp", "-a", path, copy],
                 ["cp", path, copy], ["cp", "--preserve=xattr", path, copy + "2"],
                 ["cp", "-a", outside, node.unlimited("copied")],
                 ["cp", "-a", path, node.unlimited("copied")],
                 ["find", node.path("l"), "-ls"], ["stat", path]):
        result = t.run(argv)
        t.same((result.returncode, result.stderr), (0, ""), " ".join(argv[:2]) + " succeeds silently")
    t.same(t.cat(copy), "me\n", "the copy has the content")
    t.ok(not os.path.exists(node.unlimited("copied")), "a copy into a lock is a claim that ends with cp")
    os.close(fd)
    os.rmdir(node.path("l"))


def test():
    node = t.Node().start().make_unlimited()
    for part in (claims, sizes, others, users, programs):
        t.note(part.__name__)
        part(node)


t.main(test, old=62)
