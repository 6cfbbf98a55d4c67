#!/bin/bash
# lslocks of util-linux 2.42.2.
#
# A program holds 200 flocks and sleeps. One would expect that a listing may or may not show a lock
# that comes or goes meanwhile, but that it shows all of these.
#
# Instead some are missing as soon as one script locks and unlocks an unrelated file. lslocks reads
# /proc/locks in pieces, and the kernel continues each piece at a position in a list that has
# shifted since. There is no warning:
#
#     alone:                 0 of 40 listings lack a held lock
#     beside a flock script: 40 of 40 listings lack a held lock
#
# So a lock that lslocks does not list need not be free. Whoever looks for all holders should read
# /proc/PID/fdinfo.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda util-linux=2.42.2=py311hc705ad6_0
cd "$work" || exit 2

# The kernel keeps a list of locks for each processor. Both programs use the same one.
cpu=$(python3 -c 'import os; print(min(os.sched_getaffinity(0)))')
start holder.log taskset -c "$cpu" python3 -c 'import fcntl, signal
files = [open("held-%d" % number, "w") for number in range(200)]
for file in files:
    fcntl.flock(file, fcntl.LOCK_EX)
open("ready", "w")
signal.pause()'
holder=$!
until_true test -e ready

# Prints how many of 40 listings lack one of the holder's locks.
incomplete()
{
    for _ in {1..40}; do
        lslocks --noheadings --output INODE --pid "$holder" | sort -u | wc -l
    done | grep -cvx 200
}
quiet=$(incomplete)
start other.log taskset -c "$cpu" sh -c 'while flock other sleep 0.01; do sleep 0.01; done'
busy=$(incomplete)
echo "alone:                 $quiet of 40 listings lack a held lock"
echo "beside a flock script: $busy of 40 listings lack a held lock"
verdict [ $((busy >= quiet + 5)) = 1 ]
