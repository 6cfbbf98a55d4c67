"""The locks of the workload, and the functions of `scripts` and programs.py that contend for each."""

import dataclasses

# How long an unreachable node keeps, by default, a lock, a lockfile, and a file lock that nobody else wants.
TTL_S = 10
LOCKFILE_S = TTL_S + 15
AWAY_S = 300

NOBODY = 65534
MKDIR = 'mkdir "$LOCK"'
CREATE_TABLE = 'sqlite3 "$LOCK" "create table jobs (name)"'


@dataclasses.dataclass(frozen=True)
class Lock:
    path: str  # below the mount; with {host}, each machine has a lock of its own
    scripts: str
    setup: str = ""  # a shell command that creates $LOCK
    uid: int = NOBODY
    callers: int = 1  # on each machine
    rest_s: int = 5  # the longest time between two jobs of a caller
    long_percent: int = 0  # the share of jobs that work for most of a minute instead of a second or two
    survives_s: int = TTL_S  # a holder must not be killed unless its node is silent for about this long
    rival: str = ""  # with {host}, a script by which another machine waits for the lock

    def is_lockfile(self):
        return self.path.endswith((".lock", ".pid"))


# Root's paths lead through a directory, so that root cannot lock anything while the mount is missing.
LOCKS = [
    Lock("excl", "excl_close excl_rm python_excl", MKDIR, callers=2, long_percent=5),
    Lock("mixed", "excl_close flock_directory run run_try", MKDIR, long_percent=10),
    Lock("file", "flock_file flock_descriptor run run_on_loss_stop python_lockf", long_percent=10),
    Lock("service", "run_standby flock_file", long_percent=100),
    Lock("own-{host}", "flock_file run python_lockf", long_percent=100, survives_s=AWAY_S),
    Lock("deploy", "manual"),
    Lock("burst.lock", "lockfile", rest_s=1, survives_s=LOCKFILE_S),
    Lock("job.lock", "lockfile python_lockfile", long_percent=50, survives_s=LOCKFILE_S),
    Lock("plain.pid", "plain_pid_file", rest_s=2, long_percent=30, survives_s=LOCKFILE_S),
    Lock("locked.lock", "python_locked_lockfile", long_percent=10),
    Lock("container.lock", "lockfile_in_container"),
    Lock("files/directory.lock", "lockfile_by_mkdir", long_percent=10, survives_s=LOCKFILE_S),
    Lock("unlimited/root-excl", "excl_by_name", uid=0, long_percent=30),
    Lock("files/root-file", "flock_file flock_descriptor run", uid=0, long_percent=30),
    Lock("files/root.pid", "lockfile", uid=0, long_percent=30, survives_s=LOCKFILE_S),

    # Careful holders
    Lock("files/checked-flock", "python_checked_flock", long_percent=50),
    Lock("files/checked-lockf", "python_checked_lockf", long_percent=50),
    Lock("checked-{host}", "python_checked_flock python_checked_lockf", long_percent=100, survives_s=AWAY_S),
    Lock("several", "several_flocks", long_percent=10),
    Lock("files/ranges", "python_ranges", long_percent=10),
    Lock("files/touched.lock", "touched_lockfile", long_percent=30, survives_s=LOCKFILE_S),

    # Data
    Lock("files/lines", "append", 'touch "$LOCK"'),
    Lock("files/counter", "increment", 'echo 0 >"$LOCK"', rest_s=8),
    Lock("files/database", "insert", CREATE_TABLE, rest_s=8),
    Lock("files/transactions", "python_sqlite", CREATE_TABLE, rest_s=8, long_percent=10),

    # Careless users
    Lock("early-trap", "trap_after_refusal", MKDIR, callers=2, rest_s=2),
    Lock("late-rm", "late_rm", MKDIR, callers=3, rest_s=1),
    Lock("killed-flock", "flock_killed_by_pid flock_killed_by_name"),
    Lock("killed-by-pid", "run_killed_by_pid run_killed_below_shell", rest_s=2),
    Lock("killed-by-name", "run_killed_by_name", rest_s=2),
    Lock("timed-out", "run_timed_out run_timed_out_hard", long_percent=50),

    # Unlucky users
    Lock("cut-rm-{host}", "cut_before_rm", MKDIR),
    Lock("cut-rm-{host}.lock", "cut_before_lockfile_rm"),
    Lock("cut-locked-{host}.lock", "cut_before_locked_rm"),
    Lock("cut-pid-{host}.lock", "cut_before_pid"),
    Lock("cut-several-{host}", "cut_before_unlocks", rival="flock_file"),
    Lock("files/cut-ranges-{host}", "cut_python_ranges", rival="python_lockf"),
    Lock("files/cut-database-{host}", "cut_python_sqlite", CREATE_TABLE, rival="python_lockf"),
    Lock("files/cut-touch-{host}.lock", "cut_before_touch", survives_s=LOCKFILE_S),
]

# Release 0.11.0 gives these locks to two holders even without a fault, so they are used only after the upgrade.
UNSAFE_IN_LAST_RELEASE = {"plain.pid", "early-trap", "late-rm", "killed-by-pid", "killed-by-name"}
