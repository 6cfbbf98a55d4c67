"""Jobs that make system calls directly instead of using a shell. `scripts` starts them, and describes the
conventions."""

import fcntl
import os
import sys
import time

LOCK = os.environ["LOCK"]


def work(token="0"):
    if os.spawnlp(os.P_WAIT, "work", "work", token) != 0:
        sys.exit("the work has failed")


def create(path):
    try:
        return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
    except FileExistsError:
        sys.exit(75)


def release(path):
    try:
        os.unlink(path)
    except OSError:
        with open(os.environ["RECORD"], "a") as record:
            record.write("%f %s cannot-release\n" % (time.time(), os.environ["JOB"]))
        raise


def python_excl():
    create(LOCK + "/lock")
    with open(LOCK + "/token") as file:
        token = file.read().strip()
    work(token)
    release(LOCK + "/lock")


def python_lockf():
    with open(LOCK, "a") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        work()


def python_lockfile(after_writing=os.close):
    fd = create(LOCK)
    try:
        os.write(fd, b"%d\n" % os.getpid())
        after_writing(fd)
        work()
    finally:
        release(LOCK)


def python_locked_lockfile():
    python_lockfile(lambda fd: fcntl.flock(fd, fcntl.LOCK_EX))


try:
    globals()[sys.argv[1]]()
except OSError as error:
    sys.exit(str(error))
