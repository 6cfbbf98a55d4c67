#!/bin/sh
# Runs a service on one machine of several: the leader. The same line runs on each of them. When the
# service, its machine or its network fails, the machine that has waited longest starts it.
#
#   leader.sh LOCK COMMAND [ARGUMENT...]       such as: leader.sh /locks/scheduler.lock ./scheduler
#
# To hand over, `kill` the process that `lockfs ls LOCK` names, on its machine. COMMAND gets SIGTERM
# and leads until it has ended. Then the next machine starts its own, and the old leader waits behind
# the others. `lockfs break LOCK` works from any machine, but leaves the old COMMAND only a second
# to end.
#
# COMMAND finds a token in LOCKFS_TOKEN, which is larger with each leader. Whatever it writes to
# should refuse smaller ones: see fenced-write/.
#
# Exit status: 64, 66, 77, 126 or 127 as lockfs(1) lists them, since those do not pass by themselves.
set -u

[ $# -ge 2 ] || {
    echo "usage: leader.sh LOCK COMMAND [ARGUMENT...]" >&2
    exit 64
}
lock=$1
shift
while :; do
    lockfs run --retry-every 5s "$lock" -- "$@"
    status=$?
    case $status in 64 | 66 | 77 | 126 | 127) exit "$status" ;; esac
    echo "leader.sh: the service has ended here with status $status; waiting to lead again" >&2
    sleep 1 # where it fails at once on every machine
done
