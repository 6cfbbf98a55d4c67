#!/bin/bash
# etcd 3.4.23, three members with default timeouts.
#
# The leader is killed, and the others elect a new one within about two seconds. One would expect
# that a client which asks a follower for a free lock in that time gets it right after the election.
#
# Instead its request is lost, and the follower neither repeats nor refuses it when there is a new
# leader. The client waits for the server's request timeout of 7 seconds before it tries again. A
# second client, which asks the same follower for the same lock, is served long before:
#
#     asked at once:         granted 7118 ms after the leader's death
#     asked 3 seconds later: granted 3076 ms after the leader's death
#
# So a client sees a stall of several times the election, unless it gives up early and asks again.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian etcd-server=3.4.23-4+b4 etcd-client=3.4.23-4+b4
cd "$work" || exit 2

export ETCDCTL_API=3
clients=() peers=()
for member in 0 1 2; do
    clients+=("http://127.0.0.1:$(free_port)")
    peers+=("http://127.0.0.1:$(free_port)")
done
for member in 0 1 2; do
    start "$member.log" etcd --name "$member" --initial-cluster "0=${peers[0]},1=${peers[1]},2=${peers[2]}" \
        --listen-client-urls "${clients[member]}" --advertise-client-urls "${clients[member]}" \
        --listen-peer-urls "${peers[member]}" --initial-advertise-peer-urls "${peers[member]}"
done
leader=
for member in 0 1 2; do
    until_true etcdctl --endpoints "${clients[member]}" put ready yes
    etcdctl --endpoints "${clients[member]}" endpoint status | grep -q true && leader=$member
done
[ -n "$leader" ] || cannot_run "no leader"
export ETCDCTL_ENDPOINTS=${clients[(leader + 1) % 3]}

{ kill -KILL "${started[leader]}" && wait "${started[leader]}"; } 2>/dev/null
killed=$(date +%s%3N)
timeout 30 etcdctl lock job date +%s%3N >early 2>early.log &
sleep 3
timeout 30 etcdctl lock job date +%s%3N >late || cannot_run "the second client got no lock"
wait $! || verdict false
early=$(($(<early) - killed)) late=$(($(<late) - killed))
echo "asked at once:         granted $early ms after the leader's death"
echo "asked 3 seconds later: granted $late ms after the leader's death"
verdict [ $((early >= 7000 && late < 6000)) = 1 ]
