#!/bin/bash
# lslocks and flock of util-linux 2.42.2.
#
# Three scripts each open a file and take a shared lock of their own, by "exec 9>FILE; flock -s 9".
# The manual says that lslocks names one of the processes that have the description of a lock. Each
# description is in one process here, so one would expect one lock for each script.
#
# Instead all three locks are put down to one script, and the two others seem to hold nothing. This
# happens only if the process that made the call has ended, as the flock command has here:
#
#     lines of "lslocks -p" for three of "flock -s 9":               0 0 3
#     lines of "lslocks -p" for three of "flock -s -F FILE COMMAND": 1 1 1
#
# Whoever ends the process that is named for all three locks frees one of them. The column HOLDERS
# has all three processes, in each line. Needs the machine's first PID namespace.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda util-linux=2.42.2=py311hc705ad6_0
cd "$work" || exit 2

# lines COMMAND   starts it three times, and prints how many locks lslocks lists for each.
lines()
{
    local pid
    for _ in 1 2 3; do
        start log bash -c "$1"
        until_true grep -qx sleep "/proc/$!/comm"
    done
    for pid in "${started[@]: -3}"; do
        lslocks -n -o PID -p "$pid" | wc -l
    done | sort | xargs
}
lines 'exec 9>one; flock -s 9 && exec sleep 300' >ended
lines 'exec flock -s -F two sleep 300' >living
echo "lines of \"lslocks -p\" for three of \"flock -s 9\":               $(<ended)"
echo "lines of \"lslocks -p\" for three of \"flock -s -F FILE COMMAND\": $(<living)"
verdict [ "$(<ended), $(<living)" = '0 0 3, 1 1 1' ]
