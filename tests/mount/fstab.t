#!/usr/bin/python3 -B
"""Tests that mount(8) starts lockfsd, both with `-t fuse.lockfs` and from fstab, and that umount(8) stops it."""

import os
import select
import signal

import lockfs_test as t


def install_helper():
    """Installs mount.fuse.lockfs in a private /sbin, which only this test sees."""
    sbin = t.base() + "/sbin"
    os.mkdir(sbin)
    script = t.cat(t.REPOSITORY + "/client-tools/mount.fuse.lockfs")
    t.put(sbin + "/mount.fuse.lockfs", script.replace("/usr/local/sbin", os.path.dirname(t.LOCKFSD)), t.PLAIN)
    os.chmod(sbin + "/mount.fuse.lockfs", 0o755)
    t.run(["mount", "--bind", sbin, "/sbin"]).check_returncode()


def mount(*arguments):
    result = t.run(["mount", *arguments])
    t.note(result.stderr)
    return result.returncode


def use_and_unmount(node):
    pid = int(t.cat(node.data + "/lock"))
    daemon = os.pidfd_open(pid)
    # Use SIGTERM, because the supervisor would replace a killed worker.
    t.at_end(lambda: t.outcome(signal.pidfd_send_signal, daemon, signal.SIGTERM))
    t.same(t.mounts(node.mount), [t.GUARD, "fuse.lockfs"], "lockfs is mounted once, on top of the guard")
    t.ok("ttl 20" in t.cat(node.path(".lockfs", "settings")), "the daemon has got the options")
    held = t.acquire(node.make_unlimited().unlimited("a"))
    t.same(t.run(["umount", node.mount]).returncode, 32, "umount fails while a lock is held")
    os.close(held)
    t.ok(t.comes_true(lambda: t.run(["umount", node.mount]).returncode == 0), "umount succeeds after the release")
    t.ok(select.select([daemon], [], [], 60)[0], "umount ends the daemon")
    t.same(t.mounts(node.mount), [t.GUARD], "the guard stays after umount")


def test():
    install_helper()
    node = t.Node()
    by_hand = ["-t", "fuse.lockfs", node.data, node.mount]
    for option in ("nonsense", "ro", "recover"):
        t.same(mount("-o", option, *by_hand), 1, "-o %s is wrong usage" % option)
    t.same(mount("-t", "fuse.lockfs", node.data, t.base() + "/sbin"), 32,
           "mount exits with 32 if the daemon cannot start")
    t.same((mount("--fake", *by_hand), t.mounts(node.mount)), (0, []), "--fake mounts nothing")
    t.same(mount("-o", "ttl=20s", *by_hand), 0, "mount -t fuse.lockfs succeeds")
    t.fails("ENONET", "O_EXCL on a new mount that has no cluster yet", t.acquire, node.path("a"))
    waiting = os.pidfd_open(int(t.status(node)["pid"]))
    t.ok(t.comes_true(lambda: t.run(["umount", node.mount]).returncode == 0), "umount succeeds without a cluster")
    t.ok(select.select([waiting], [], [], 60)[0], "umount ends a daemon that waits for a cluster")
    t.same(mount("-o", "ttl=20s", *by_hand), 0, "mount succeeds again after umount")
    t.same(t.run([t.BUILD + "/lockfs", "init", "--mount", node.mount]).returncode, 0, "lockfs init --mount succeeds")
    use_and_unmount(node)

    fstab = t.base() + "/fstab"
    t.put(fstab, "%s %s fuse.lockfs defaults,_netdev,nofail,ttl=20s 0 0\n" % (node.data, node.mount), t.PLAIN)
    t.same([mount("--fstab", fstab, "-a") for _ in range(2)], [0, 0], "mount -a succeeds twice")
    use_and_unmount(node)


t.main(test)
