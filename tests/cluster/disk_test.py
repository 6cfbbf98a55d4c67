"""Shared code of the tests that make the same system calls on a local disk and on lockfs."""

import collections
import ctypes
import fcntl
import os
import random
import stat
import struct

import lockfs_test as t

NOBODY = 65534
FDS = (100, 101, 102)
RANGE = "hhqqi4x"
LONG_AGO_NS = 10 ** 15

_libc = ctypes.CDLL(None, use_errno=True)

# ---- what a process does

Status = collections.namedtuple("Status", "ino mode links uid gid size mtime")


def _status(found):
    return Status(found.st_ino, oct(found.st_mode), found.st_nlink, found.st_uid, found.st_gid,
                  0 if stat.S_ISDIR(found.st_mode) else found.st_size,
                  found.st_mtime_ns if found.st_mtime_ns < LONG_AGO_NS else "recent")


def _is_directory(fd):
    return stat.S_ISDIR(os.fstat(fd).st_mode)


def _open(fd, path, flags, mode):
    opened = os.open(path, flags, mode)
    os.dup2(opened, fd)
    # Keep the original descriptor open too, because closing it would release the process's fcntl locks.
    _close_original(fd)
    _originals[fd] = opened


_originals = {}


def _close_original(fd):
    if fd in _originals:
        os.close(_originals.pop(fd))


def _close(fd):
    _close_original(fd)
    os.close(fd)


def _write(fd, size, salt):
    written = os.write(fd, random.Random(salt).randbytes(size))
    if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_APPEND:
        os.lseek(fd, 0, os.SEEK_END)
    if os.fstat(fd).st_size > 40000:  # stay below 64 KiB, so that no size limit is reached
        os.ftruncate(fd, 10)
        os.lseek(fd, 0, os.SEEK_SET)
    return written


def _fcntl(fd, command, kind, start, length):
    if _is_directory(fd):
        return None
    asked = ctypes.create_string_buffer(struct.pack(RANGE, kind, os.SEEK_SET, start, length, 0))
    t.check_libc(_libc.fcntl(fd, command, asked))
    return struct.unpack_from(RANGE, asked)[0] == fcntl.F_UNLCK


def _in_child(name, *args):
    """Makes the call in a forked child, which shares the open files but not the fcntl locks."""
    read_end, write_end = os.pipe()
    pid = os.fork()
    if pid == 0:
        os.write(write_end, repr(t.outcome(CALL[name], *args)).encode())
        os._exit(0)
    os.close(write_end)
    os.waitpid(pid, 0)
    with os.fdopen(read_end) as file:
        return file.read()


CALL = {
    "open": _open, "close": _close, "dup2": os.dup2, "write": _write, "read": os.read,
    "pread": os.pread, "ftruncate": os.ftruncate, "truncate": os.truncate,
    "lseek": lambda fd, *to: None if _is_directory(fd) else os.lseek(fd, *to),
    "link": lambda old, new: os.link(old, new, follow_symlinks=False),
    "symlink": os.symlink, "readlink": os.readlink, "unlink": os.unlink, "mknod": os.mknod,
    "rename": lambda old, new, flags: t.check_libc(
        _libc.renameat2(-100, old.encode(), -100, new.encode(), flags)),
    "mkdir": os.mkdir, "rmdir": os.rmdir, "chmod": os.chmod, "chown": os.lchown,
    "mkdirat": lambda fd, name: os.mkdir(name, dir_fd=fd),
    "utime": lambda path, ns: os.utime(path, ns=(ns, ns)) if ns >= 0 else os.utime(path),
    "stat": lambda path: _status(os.lstat(path)), "fstat": lambda fd: _status(os.fstat(fd)),
    "list": lambda path: sorted((one.name, one.is_dir(follow_symlinks=False), one.is_symlink())
                                for one in os.scandir(path)),
    "flock": lambda fd, how: None if _is_directory(fd) else t.flock(fd, how),
    "fcntl": _fcntl, "fork": _in_child,
}


def _call(name, args):
    """Makes a call and returns its result. Inode numbers differ between file systems, so the number in a stat result is
    replaced by the list of open descriptors that refer to that inode."""
    answer = t.outcome(CALL[name], *args)
    if isinstance(answer, Status):
        same = [fd for fd in FDS if t.outcome(lambda: os.fstat(fd).st_ino) == answer.ino]
        return (*answer[1:], same)
    return answer


t.AGENT_CALLS["call"] = _call

# ---- what the test does


def mount_ext4(size_mib):
    top = t.base() + "/ext4"
    device = t.loop_device(top + ".image", size_mib)
    os.mkdir(top)
    t.same(t.shell('mkfs.ext4 -q "$D" && mount "$D" "$M"', D=device, M=top).returncode, 0,
           "ext4 is made and mounted for the comparison")
    return top


def become_nobody(agent):
    agent.setgroups([])
    agent.setgid(NOBODY)
    agent.setuid(NOBODY)


def await_releases(node):
    """Waits for the releases of closed files. close(2) does not, but the node's next change is ordered after them."""
    node.shared_agent().utime(node.path("files"))


def shorten(calls, fails):
    """Minimizes a failing sequence of calls, by removing ever smaller chunks while it still fails."""
    size = len(calls) // 2
    while size:
        for start in reversed(range(0, len(calls) - 1, size)):
            rest = calls[:start] + calls[min(start + size, len(calls) - 1):]
            if fails(rest):
                calls = rest
        size //= 2
    return calls
