#!/bin/sh
# Works on many files, on any number of machines, with no more than N of them at a time in the whole
# cluster: for a licence with N seats, or a server that bears N clients. COMMAND finds a number from 1
# to N in LOCKFS_SLOT, which no other holder has, and can choose its GPU, port or database by it:
#
#   CUDA_VISIBLE_DEVICES=$((${LOCKFS_SLOT:?} - 1)) ffmpeg -i "$1" ...
#
#   pool.sh N LOCK COMMAND FILE...       such as: pool.sh 3 /locks/converter ./convert *.mov
#
# Exit status: 0 when COMMAND has succeeded for each FILE, else 1.
set -u

[ $# -ge 4 ] || {
    echo "usage: pool.sh N LOCK COMMAND FILE..." >&2
    exit 64
}
slots=$1 lock=$2 command=$3
shift 3
pids=
for file; do
    lockfs run --slots "$slots" "$lock" -- "$command" "$file" &
    pids="$pids $!"
done
failed=0
for pid in $pids; do
    wait "$pid" || failed=1
done
exit "$failed"
