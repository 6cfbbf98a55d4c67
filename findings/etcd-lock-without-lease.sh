#!/bin/bash
# etcd 3.4.23, the server's lock service, /v3/lock/lock.
#
# A request to write a key and a request for a lock both have a field for a lease, and both are
# accepted without it. The key then stays until it is deleted. One would expect that the lock stays
# until it is unlocked.
#
# Instead the server makes up a lease of 60 seconds, which nobody renews. The answer has no field
# for a lease or a time, and the holder is not told of the end:
#
#     the next client got the lock after 60 seconds, without an unlock
#     the key that was written without a lease: still there
#
# So such a lock passes every short test, and lets a second job in when the first takes over a
# minute. Whoever locks should bring a lease and renew it.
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

SECONDS=0
curl -s "$client/v3/lock/lock" -d "{\"name\": \"$(printf job | base64)\"}" | grep -q '"key"' ||
    verdict false
timeout 90 etcdctl lock job true || verdict false
waited=$SECONDS
echo "the next client got the lock after $waited seconds, without an unlock"
key=gone
etcdctl get ready | grep -q yes && key='still there'
echo "the key that was written without a lease: $key"
verdict [ "$((waited >= 59)) $key" = '1 still there' ]
