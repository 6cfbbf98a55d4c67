"""Jobs that make system calls directly instead of using a shell. `scripts` starts them, and describes the
conventions."""

import fcntl
import os
import sys
import time

LOCK = os.environ["LOCK"]


def note(text):
    with open(os.environ["RECORD"], "a") as record:
        record.write("%f %s %s\n" % (time.time(), os.environ["JOB"], text))


def call(*argv):
    if os.spawnlp(os.P_WAIT, argv[0], *argv) != 0:
        sys.exit("%s has failed" % " ".join(argv))


def work(token="0"):
    call("work", token)


def create(path):
    try:
        return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
    except FileExistsError:
        sys.exit(75)


def release(path):
    try:
        os.unlink(path)
    except OSError:
        note("cannot-release")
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


# ---- holders that check their file


def work_and_check(lock):
    """Makes sure during the work that the path still leads to the locked file, as Lucene and ActiveMQ do."""
    def identity(status):
        return status.st_ino, status.st_size, status.st_mtime_ns

    with open(LOCK, "a") as file:
        lock(file, fcntl.LOCK_EX)
        child, seen = os.spawnlp(os.P_NOWAIT, "work", "work"), set()
        while not (ended := os.waitpid(child, os.WNOHANG))[0]:
            for name, target in ("fstat", file.fileno()), ("stat", LOCK):
                try:
                    seen.add(identity(os.stat(target)))
                except OSError as error:
                    note("cannot-check %s: %s" % (name, error.strerror))
            if len(seen) > 1:
                note("cannot-check the file has changed: %s" % seen)
                seen.clear()
            time.sleep(0.3)
        if ended[1] != 0:
            sys.exit("the work has failed")


def python_checked_flock():
    work_and_check(fcntl.flock)


def python_checked_lockf():
    work_and_check(fcntl.lockf)


# ---- holders that go on after their release


def await_cut():
    call("scripts", "await_cut")


def python_ranges(before_release=lambda: None):
    """Locks three records with one call, and unlocks each by itself. The first unlock splits the range."""
    with open(LOCK, "a") as file:
        fcntl.lockf(file, fcntl.LOCK_EX, 300, 0)
        work()
        before_release()
        note("releases")
        for start in 100, 0, 200:
            try:
                fcntl.lockf(file, fcntl.LOCK_UN, 100, start)
            except OSError as error:
                note("cannot-unlock-part %s" % error.strerror)
        call("scripts", "other_work")


def insert(database):
    database.execute("insert into jobs values (?)", [os.environ["JOB"]])
    database.execute("commit")


def python_sqlite(before_release=insert):
    """Works in a transaction that keeps other writers out. Closing the connection takes several calls of fcntl."""
    import sqlite3  # here, since it would slow down the start of all other jobs

    database = sqlite3.connect(LOCK, timeout=5, isolation_level=None)
    try:
        database.execute("begin immediate")
        work()
        before_release(database)
    except sqlite3.Error as error:
        sys.exit(75 if str(error) == "database is locked" else str(error))
    note("releases")
    database.close()
    call("scripts", "other_work")


def cut_python_ranges():
    python_ranges(await_cut)


def cut_python_sqlite():
    python_sqlite(lambda _: await_cut())


try:
    globals()[sys.argv[1]]()
except OSError as error:
    sys.exit(str(error))
