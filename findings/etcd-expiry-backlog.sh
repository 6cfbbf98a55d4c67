#!/bin/bash
# etcd 3.4.23.
#
# A client dies while it holds a lock with a lease of 10 seconds. One would expect that the lock
# passes on after that time, and that a lease which has run out is good for nothing.
#
# Instead expired leases wait in one queue, from which etcd revokes about 1,000 in a second. Until
# its turn comes, a lease keeps its locks, shows a negative time to live, and even gets new locks:
#
#     alone:                      the lock passed on after 10 seconds
#     behind 20,000 other leases: the lock passed on after 27 seconds
#     a lease in that queue:      remaining(-4s) and a new lock is granted on it
#
# So the time of a failover depends on how many unrelated clients have died, and a grant does not
# show that the lease has any time left.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian etcd-server=3.4.23-4+b4 etcd-client=3.4.23-4+b4
cd "$work" || exit 2

client=http://127.0.0.1:$(free_port)
peer=http://127.0.0.1:$(free_port)
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=$client
start log etcd --data-dir data --listen-client-urls "$client" --advertise-client-urls "$client" \
    --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
    --initial-cluster "default=$peer"
until_true etcdctl put ready yes

# lock NAME LEASE
lock()
{
    curl -sf -o answer "$client/v3/lock/lock" -d "{\"name\": \"$(printf %s "$1" | base64)\", \"lease\": \"$((16#$2))\"}"
}

# Takes a lock with a lease of 10 seconds that nobody renews, and prints when the next client gets it.
passes_on()
{
    local lease began=$SECONDS
    lease=$(etcdctl lease grant 10 | cut -d ' ' -f 2)
    lock job "$lease" && timeout 120 etcdctl lock job true && echo $((SECONDS - began))
}
alone=$(passes_on) || cannot_run "the lock did not pass on"

# These leases end within a few seconds of each other, like those of a rack that has lost its power.
end=$((SECONDS + 90))
for _ in {1..40}; do
    ((SECONDS < end - 10)) || cannot_run "this machine is too slow"
    curl -sf --parallel -d "{\"TTL\": $((end - SECONDS))}" "$client/v3/lease/grant?[1-500]" >granted 2>&1 ||
        cannot_run "a lease was refused"
done
sleep $((end - SECONDS - 7))
{
    expired=$(etcdctl lease grant 10 | cut -d ' ' -f 2)
    sleep 14
    etcdctl lease timetolive "$expired" | grep -o 'remaining.*'
    lock other "$expired" && echo "and a new lock is granted on it"
} | paste -sd ' ' >late &
behind=$(passes_on) || cannot_run "the lock did not pass on"
echo "alone:                      the lock passed on after $alone seconds"
echo "behind 20,000 other leases: the lock passed on after $behind seconds"
wait $!
echo "a lease in that queue:      $(<late)"
verdict [ "$((alone <= 13 && behind >= 20)) $(grep -c '(-.*granted' late)" = '1 1' ]
