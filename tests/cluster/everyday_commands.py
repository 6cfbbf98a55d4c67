"""
Commands that users run, and the locks that they expect to find. round_trips.t counts the round trips
of these commands, and tests/bench/bench_distance and bench_far time them.

Each is a line for bash, in which $M is the mount, $LOCKFS is the program, and $PLACE is "follower" or
"learner". A release takes effect shortly after its command has exited, so commands that would fail on a held lock use a
separate lock for each $PLACE.
"""

FLOCK = "flock a/b/x true"
FLOCK_IN_ROOT = "flock x true"
NOCLOBBER = "set -C; exec 9>dir/x"
RUN = "lockfs run x"
ONCE_PER = "lockfs run --once-per"
RECORD = "lockfs run --record"
CAT_TOKEN = "cat token"
LS = "ls -l of 100 names"
LOCKFS_LS = "lockfs ls"

LINES = {
    FLOCK: "flock $M/a/b/x true",
    FLOCK_IN_ROOT: "flock $M/x true",
    NOCLOBBER: "set -C; exec 9>$M/dir-$PLACE/x",
    RUN: "$LOCKFS run $M/x -- true",
    ONCE_PER: "$LOCKFS run --once-per month $M/once-$PLACE -- true",
    RECORD: "$LOCKFS run --record $M/x -- true",
    CAT_TOKEN: "cat $M/held/token",
    LS: "ls -l $M/many",
    LOCKFS_LS: "$LOCKFS ls $M/ten",
}

# These lines run before each run of a command, on another node, but with the same $PLACE.
RESETS = {ONCE_PER: "echo forget /once-$PLACE >$M/.lockfs/jobs"}

# This line runs once. After it, another node holds the files of HELD by flock(2).
PREPARE = " && ".join(["mkdir -p $M/{a/b,dir-follower,dir-learner,held,many,ten/{0..9}}",
                       "echo unlimited >$M/many/.limit", LINES[RUN],
                       "for PLACE in follower learner; do %s || exit; done" % LINES[ONCE_PER]])
HELD = ["held/x", *("many/%d" % number for number in range(100))]

# The kernel caches a name for one second, and a read lease is shorter. After this pause, a command finds nothing
# cached, just as a cron job would.
PAUSE_S = 1.2
