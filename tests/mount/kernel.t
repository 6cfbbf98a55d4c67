#!/usr/bin/python3 -B
"""Tests the daemon on kernels that lack a FUSE feature, or that limit how long a request may take.

A preloaded library imitates older kernels by removing capabilities from the FUSE_INIT request.
"""

import os

import lockfs_test as t

# FUSE_POSIX_LOCKS and FUSE_FLOCK_LOCKS of linux/fuse.h
MASKS = {"fcntl": 1 << 1, "flock": 1 << 10, "both": 1 << 1 | 1 << 10}

# FUSE_PASSTHROUGH, of Linux 6.9
PASSTHROUGH = 1 << 37


def refused():
    """The daemon refuses to start if the kernel would handle locks locally instead of forwarding them."""
    node = t.Node(environment=dict(t.preload("strip_init"), LOCKFS_TEST_STRIP="0"))
    node.start().make_unlimited()
    os.close(t.acquire(node.unlimited("x")))
    t.same(node.stop(), 0, "the daemon works on a kernel with all capabilities")
    for name, mask in MASKS.items():
        node.environment["LOCKFS_TEST_STRIP"] = str(mask)
        result = t.start_refused(node)
        t.same(result.returncode, t.EXIT_REFUSED, name + " missing: the start is refused")
        t.ok("lock" in result.stderr.replace("lockfs", ""), name + " missing: the message says so")
        t.same(t.mounts(node.mount), [t.GUARD], name + " missing: nothing but the guard is left")
        t.fails("ENOTCONN", name + " missing: create", t.plain, node.path("x"))


def overlay():
    """flock through overlayfs would be local. Either the kernel refuses such a mount, or the daemon warns."""
    node = t.Node(environment=dict(t.preload("strip_init"), LOCKFS_TEST_STRIP="0"))
    for mask in (0, PASSTHROUGH):
        node.environment["LOCKFS_TEST_STRIP"] = str(mask)
        node.start()
        above, other = t.base() + "/above", t.base() + "/other"
        for path in (above, other):
            os.makedirs(path, exist_ok=True)
        before = len(node.log())
        t.put(node.path("job.lock"), "", t.PLAIN)
        script = 'mount -t overlay overlay -o lowerdir="$0" "$1" && test -e "$1/job.lock"'
        result = t.run(["unshare", "-m", "sh", "-c", script, node.mount + ":" + other, above])
        t.note((result.returncode, result.stderr))
        if mask:
            t.same(result.returncode, 0, "a kernel before Linux 6.9 mounts an overlay filesystem")
        if result.returncode == 0:
            t.ok(t.comes_true(lambda: "overlay" in node.log()[before:]),
                 "the log warns that the kernel allows overlay filesystems")
        else:
            t.ok("overlay" not in node.log()[before:],
                 "the log does not warn of overlays on a kernel that refuses them")
        node.stop()


def request_timeout():
    """
    The kernel aborts a mount if a request exceeds its timeout, so the daemon must limit waits. The values
    here are large because they also apply to other FUSE mounts that are created in the meantime.
    """
    node = t.Node()
    for name, value, wait_max_ms in (("default", 60000, 65535 * 500), ("max", 50000, 50000 * 500)):
        name = "fs.fuse.%s_request_timeout" % name
        if not os.path.exists("/proc/sys/" + name.replace(".", "/")):
            t.note("this kernel limits no request: it has no " + name)
            continue
        with t.setting(name, value):
            node.start()
        state = dict(line.split(None, 1) for line in t.cat(node.path(".lockfs/status")).splitlines())
        t.same((state["wait_max_ms"], state["wait_max_ms_follows_from"]), (str(wait_max_ms), name),
               name + " limits how long one may wait, as status says")
        t.ok(t.comes_true(lambda: "because " + name in node.log()),
             "the log names the sysctl that limits waits")
        os.close(t.flock_file(node.path("x"), t.EXCLUSIVE))
        node.stop()
    node.start()
    t.ok("wait_max_ms" not in t.cat(node.path(".lockfs/status")), "waits have no limit without those sysctls")
    node.stop()


def test():
    refused()
    overlay()
    request_timeout()


t.main(test)
