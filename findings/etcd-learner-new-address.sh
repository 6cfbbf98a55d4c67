#!/bin/bash
# etcd 3.4.23, etcdctl member update, in a cluster of two voters and one learner.
#
# A new member joins as a learner, which does not vote, and is promoted when it has caught up.
# "member update" gives a member another address. One would expect that it changes only that.
#
# Instead a learner is listed as a voter from then on, and its promotion is refused because it is no
# learner. Yet it has no vote. The cluster shows three healthy voters, and stops when one of the two
# real ones is lost:
#
#     promote, then update:  promotion done, 3 voters listed, 3 healthy; one lost: lock granted
#     update, then promote:  promotion refused, 3 voters listed, 3 healthy; one lost: no lock
#
# So a learner with a wrong address must be removed and added again. The line "switched to
# configuration" in the servers' logs names the real voters. This is etcd's issue 21694, for which
# the branches 3.5 and 3.6 got a fix in 2026.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian etcd-server=3.4.23-4+b4 etcd-client=3.4.23-4+b4
cd "$work" || exit 2
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS
declare -A client peer pid

# member NAME OPTION...   starts a member, which also listens on the address peer[NAME-new].
member()
{
    local name=$1
    shift
    start "$name.log" etcd --name "$name" --data-dir "$(mktemp -d -p "$work")" \
        --listen-client-urls "${client[$name]}" --advertise-client-urls "${client[$name]}" \
        --listen-peer-urls "${peer[$name]},${peer[$name-new]}" \
        --initial-advertise-peer-urls "${peer[$name]}" "$@"
    pid[$name]=$!
}

# shellcheck disable=SC2317
update()
{
    until_true etcdctl member update "$learner" --peer-urls "${peer[c-new]}"
}

# A promotion is tried again while the learner has not caught up.
# shellcheck disable=SC2317
promotion_answered()
{
    promotion='done'
    etcdctl member promote "$learner" 2>error && return
    promotion=refused
    grep -q 'can only promote a learner member$' error
}
# shellcheck disable=SC2317
promote()
{
    until_true promotion_answered
}

# try FIRST SECOND   takes the two steps in a new cluster, stops a voter, and sets $result.
try()
{
    local name attempt voters healthy lock='no lock'
    for name in a b c; do
        client[$name]=http://127.0.0.1:$(free_port)
        peer[$name]=http://127.0.0.1:$(free_port)
        peer[$name-new]=http://127.0.0.1:$(free_port)
    done
    local founders=a=${peer[a]},b=${peer[b]}
    ETCDCTL_ENDPOINTS=${client[a]}
    member a --initial-cluster "$founders"
    member b --initial-cluster "$founders"
    until_true etcdctl put ready yes
    until_true etcdctl member add c --learner --peer-urls "${peer[c]}"
    member c --initial-cluster "$founders,c=${peer[c]}" --initial-cluster-state existing
    until_true env ETCDCTL_ENDPOINTS="${client[c]}" etcdctl get --consistency s ready
    learner=$(etcdctl member list | awk -F ', ' '$6 == "true" { print $1 }')

    "$1"
    "$2"
    until_true etcdctl endpoint health --cluster
    healthy=$(grep -c 'is healthy' "$work/try.log")
    voters=$(etcdctl member list | grep -c ', false$')
    kill -KILL "${pid[b]}"
    wait "${pid[b]}" 2>/dev/null
    for attempt in {1..5}; do
        timeout -s KILL 4 etcdctl lock "job$attempt" true && lock='lock granted' && break
        sleep 1
    done >lock.log 2>&1
    result="promotion $promotion, $voters voters listed, $healthy healthy; one lost: $lock"
    echo "$1, then $2:  $result"
}
try promote update
[[ $result == *'lock granted' ]] || cannot_run "three real voters granted no lock"
try update promote
verdict [ "$result" = 'promotion refused, 3 voters listed, 3 healthy; one lost: no lock' ]
