#!/bin/sh
# Shows the life of a cluster, on one machine: one node grows to three, one of them dies for good and
# is replaced, all of them are lost, and the cluster is restored from a backup. After each step a job
# takes a lock, and its token must be larger than the one before.
#
#   life.sh
#
# A "machine" here is a mount point and a data directory in a temporary folder, and a port on a loopback
# address. On real machines the commands are the ones that this script prints. Nothing is left behind.
# Members are named after their host, so here they are HOST, HOST-2 and HOST-3.
#
# Exit status: 0 the tokens have only grown, 1 something has failed, 64 wrong usage.
set -u

fail()
{
    echo "life: $*" >&2
    tail -n 5 "$dir"/*.log >&2
    exit 1
}

# Asks for a condition until it holds, for two minutes at least.
await()
{
    for _ in $(seq 1200); do
        "$@" && return
        sleep 0.1
    done
    fail "this has not come true: $*"
}

# Whether the cluster has given machine $1 a name, which it records together with its version.
is_named()
{
    awk '$4 == "self" && $8 != "-" { named = 1 } END { exit !named }' "$dir/$1/.lockfs/members"
}

# Prints the name that machine $1 has in the cluster now.
name()
{
    sed -n 's/^node //p' "$dir/$1/.lockfs/status"
}

# Starts the daemon of machine $1, with further options.
start()
{
    machine=$1
    shift
    echo "(new machine)# lockfsd" "$@" /locks
    mkdir "$dir/$machine" || exit 1
    lockfsd -f --alone --unguarded --data "$dir/$machine.data" --listen "$address:710$machine" "$@" \
        "$dir/$machine" </dev/null >"$dir/$machine.log" 2>&1 &
    echo $! >"$dir/$machine.pid"
    await grep -qs '^lockfs_serving 1' "$dir/$machine/.lockfs/metrics"
    await is_named "$machine"
}

# Machine $2 joins, with a join token that machine $1 prints for the remaining words.
join()
{
    member=$1 newcomer=$2
    shift 2
    echo "$(name "$member")# lockfs member $*"
    join_token=$(lockfs member --mount "$dir/$member" --print-only "$@") || fail "no join token"
    start "$newcomer" --join "$join_token"
}

# These machines are gone, and so are their disks.
lose()
{
    for machine; do
        read -r pid 2>/dev/null <"$dir/$machine.pid" || continue
        kill -9 "$pid" 2>/dev/null
        wait "$pid" 2>/dev/null
        umount -l "$dir/$machine" 2>/dev/null || fusermount3 -uqz "$dir/$machine"
        rm -rf "$dir/$machine.data" "$dir/$machine.pid"
    done
}

# Whether machine $1 knows of three members, which all vote and answer.
is_complete()
{
    [ "$(wc -l <"$dir/$1/.lockfs/members")" = 3 ] &&
        grep -q '^lockfs_failures_tolerated 1' "$dir/$1/.lockfs/metrics"
}

take_token()
{
    token=$(lockfs run "$dir/$1/nightly" -- printenv LOCKFS_TOKEN 2>>"$dir/job.log")
}

# The job runs on machine $1. During an election it may have to try again.
job()
{
    before=$token
    await take_token "$1"
    echo "the job on $(name "$1") has token $token"
    [ "$token" -gt "$before" ] || fail "that is not above $before"
}

[ $# = 0 ] || { echo "usage: life.sh" >&2 && exit 64; }
command -v lockfsd >/dev/null || { echo "life: there is no lockfsd in PATH" >&2 && exit 1; }
dir=$(mktemp -d) || exit 1
trap 'lose 1 2 3 4 5 6 7; rm -rf "$dir"' EXIT
trap 'exit 1' HUP INT TERM PIPE
address=127.$(od -An -N3 -tu1 /dev/urandom | awk '{ print $1 "." $2 "." $3 % 254 + 1 }')
token=0

echo "== One node"
start 1
mkdir "$dir/1/nightly" || fail "no lock can be made"
job 1

echo "== It grows to three"
join 1 2 add
join 1 3 add
await is_complete 1
lockfs member --mount "$dir/1"
job 3

echo "== The first machine dies for good, and is replaced"
dead=$(name 1)
lose 1
job 2
join 2 4 replace "$dead"
await is_complete 2
lockfs member --mount "$dir/2"
job 4

echo "== A backup, which does not have the token that comes next"
echo "$(name 3)# lockfs backup $dir/backup"
lockfs backup --mount "$dir/3" "$dir/backup" || fail "no backup"
job 2

echo "== All machines are lost, and new ones take over"
lose 2 3 4
start 5 --restore "$dir/backup" --others-stopped
[ -d "$dir/5/nightly" ] || fail "the lock is not restored"
job 5
join 5 6 add
join 5 7 add
await is_complete 5
lockfs member --mount "$dir/5"
job 7

echo "The tokens have only grown."
