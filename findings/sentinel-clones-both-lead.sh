#!/bin/bash
# Redis 7.0.15, three Sentinels with a quorum of two.
#
# Sentinels elect one leader for each epoch, and only that one carries out the failover. Each writes
# its ID into its own configuration file, so a Sentinel that is set up from a copy of another one's
# file or machine has the same ID. One would expect that the copy is refused, or just adds no vote.
#
# Instead the third Sentinel's single vote counts for both the original and the copy. Both win the
# election of the same epoch, and each promotes a replica on its own. Beforehand, SENTINEL CKQUORUM
# says OK on all three, although it counts only two of them:
#
#     own files:    OK 3 usable Sentinels; leaders in epoch 1: 1
#     copied file:  OK 2 usable Sentinels; leaders in epoch 1: 2
#
# The two must notice the failure at about the same time, so the script tries up to five times. It
# has only one replica, so they promote the same one. Remove the line "sentinel myid" from a copy,
# and compare the number that CKQUORUM prints with the number of Sentinels that you run.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian redis-server=5:7.0.15-1~deb12u10 redis-tools=5:7.0.15-1~deb12u10 libjemalloc2=5.3.0-1 \
    liblzf1=3.6-3 libatomic1=12.2.0-14+deb12u1

# says PORT PATTERN COMMAND...
# shellcheck disable=SC2317
says()
{
    redis-cli -p "$1" "${@:3}" | grep "$2"
}

# try LABEL USABLE   stops the master of a new group once each Sentinel counts USABLE, and sets $leaders.
try()
{
    local master replica name first=${#started[@]}
    local -A port
    cd "$(mktemp -d -p "$work")" || exit 2
    master=$(free_port) replica=$(free_port)
    start master.log redis-server --bind 127.0.0.1 --port "$master" --repl-diskless-sync-delay 0
    start replica.log redis-server --bind 127.0.0.1 --port "$replica" --replicaof 127.0.0.1 "$master"
    until_true says "$replica" master_link_status:up info
    for name in a b c; do
        port[$name]=$(free_port)
        printf 'sentinel %s\n' "monitor m 127.0.0.1 $master 2" 'down-after-milliseconds m 1000' \
            'failover-timeout m 10000' >$name.conf
        [ "$name $1" != 'b copied file' ] || cp a.conf b.conf
        start $name.log redis-server $name.conf --sentinel --bind 127.0.0.1 --port "${port[$name]}"
        until_true grep 'sentinel myid' $name.conf
    done
    for name in a b c; do
        until_true says "${port[$name]}" "^OK $2 usable" sentinel ckquorum m
    done
    kill "${started[first]}"
    for name in a b c; do
        until_true grep +switch-master $name.log
    done
    leaders=$(awk '/\+new-epoch/ { epoch = $NF } /\+elected-leader/ && epoch == 1' ./?.log | wc -l)
    printf '%-13s OK %s usable Sentinels; leaders in epoch 1: %s\n' "$1:" "$2" "$leaders"
    kill "${started[@]:first+1}"
    wait
    started=()
}
try 'own files' 3
((leaders <= 1)) || cannot_run "Sentinels with their own IDs elected two leaders"
for _ in {1..5}; do
    try 'copied file' 2
    ((leaders < 2)) || break
done
verdict [ "$leaders" = 2 ]
