#!/bin/bash
# lockfile 0.12.2 for Python, on a local disk.
#
# A program that has waited too long calls break_lock() and takes the lock. If the first holder was
# only slow, it calls release() later. One would expect NotMyLock, and three of the four classes
# tried here raise it. LinkLockFile, which is what lockfile.LockFile stands for, removes the lock of
# the second holder without an error, although its own i_am_locking() is false. It only checks that
# its private file still exists, and break_lock() leaves that. A third program then gets the lock:
#
#     LinkLockFile: i_am_locking False, release succeeds, a third program gets the lock
#     MkdirLockFile: i_am_locking False, release raises NotMyLock, a third program is refused
#     SymlinkLockFile: i_am_locking False, release raises NotMyLock, a third program is refused
#     PIDLockFile: i_am_locking False, release raises NotMyLock, a third program is refused
#
# So one broken lock lets in two more holders, of which neither was slow.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian python3-lockfile=1:0.12.2-2.2
cd "$work" || exit 2

cat >release.py <<'PYTHON'
import importlib, os, lockfile

def other_gets(kind, breaks):
    """Whether another process gets the lock, which it never releases."""
    if os.fork():
        return os.wait()[1] == 0
    lock = kind(kind.__name__)
    if breaks:
        lock.break_lock()
    try:
        lock.acquire(0)
    except lockfile.AlreadyLocked:
        os._exit(1)
    os._exit(0)

for name in ("LinkLockFile", "MkdirLockFile", "SymlinkLockFile", "PIDLockFile"):
    kind = getattr(importlib.import_module("lockfile." + name.lower()), name)
    assert (kind is lockfile.LockFile) == (name == "LinkLockFile")
    first = kind(name)
    first.acquire(0)
    assert other_gets(kind, True) and not other_gets(kind, False)
    holds = first.i_am_locking()
    try:
        first.release()
        result = "succeeds"
    except lockfile.NotMyLock:
        result = "raises NotMyLock"
    third = "gets the lock" if other_gets(kind, False) else "is refused"
    print(f"{name}: i_am_locking {holds}, release {result}, a third program {third}")
PYTHON
PYTHONPATH=$work/root/usr/lib/python3/dist-packages python3 release.py >seen || cannot_run "release.py has failed"
cat seen
verdict grep -q '^LinkLockFile: i_am_locking False, release succeeds, a third program gets' seen
