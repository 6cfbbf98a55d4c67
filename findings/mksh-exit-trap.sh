#!/bin/bash
# mksh 59c, the EXIT trap.
#
# A script removes its lockfile with `trap 'rm -f job.lock' EXIT`, and gets SIGTERM halfway through.
# One would expect a status that reports the signal, since such a trap does not change the status
# of `exit 3` either.
#
# Instead the script skips the rest of its work and exits with 0:
#
#     SIGTERM without the trap: 143
#     exit 3 with the trap: 3
#     SIGTERM with the trap: 0
#
# So a scheduler records the killed job as a success, and does not retry it.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian mksh=59c-28+deb12u1
cd "$work" || exit 2

try()
{
    printf '%s\n' "${@:2}" 'touch finished' >job
    "$work/root/bin/mksh" job
    echo "$1: $?" | tee -a seen
}

clean_up="trap 'rm -f job.lock' EXIT"
signal="sh -c 'kill -TERM \$PPID; sleep 1'"
try 'SIGTERM without the trap' "$signal"
try 'exit 3 with the trap' "$clean_up" 'exit 3'
try 'SIGTERM with the trap' "$clean_up" "$signal"
[ ! -e finished ] || verdict false
verdict [ "$(cut -d : -f 2 seen | xargs)" = '143 3 0' ]
