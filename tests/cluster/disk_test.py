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
    # Closing the first descriptor would end the process's fcntl locks each time.
    _close_twin(fd)
    _twins[fd] = opened


_twins = {}


def _close_twin(fd):
    if fd in _twins:
        os.close(_twins.pop(fd))


def _close(fd):
    _close_twin(fd)
    os.close(fd)


def _write(fd, size, salt):
    written = os.write(fd, random.Random(salt).randbytes(size))
    if fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_APPEND:
        os.lseek(fd, 0, os.SEEK_END)
    if os.fstat(fd).st_size > 40000:  # the limit of 64 KiB is not compared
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
    """The child of a fork shares open files, but no fcntl locks."""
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
    """The answer, and for a status which of the process's open files are that inode."""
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
    """Linux does not wait for the release at a close, but any change of that node is ordered behind it."""
    node.shared_agent().utime(node.path("files"))


def shorten(calls, fails):
    """Leaves out ever smaller parts, as long as the rest fails."""
    size = len(calls) // 2
    while size:
        for start in reversed(range(0, len(calls) - 1, size)):
            rest = calls[:start] + calls[min(start + size, len(calls) - 1):]
            if fails(rest):
                calls = rest
        size //= 2
    return calls
