#!/bin/bash
# etcd 3.4.23, the server's lock service, /v3/lock/lock.
#
# A client asks for a lock in the name of a lease. The reference of the API counts all calls with
# one lease as one acquisition, and says that a second call does nothing. One would expect that it
# is harmless to ask again, with a timeout, while the first call still waits.
#
# Instead both calls wait by one key, and the call that gives up deletes it. The other one is not
# told. It reports success when the holder is done, with a key that does not exist, and the next
# client gets the lock as well, although the lease is alive:
#
#     one call:                       granted, and the next client is kept waiting
#     and a second one that gave up:  granted, and the next client is granted too
#
# Each call that may be given up needs a lease of its own.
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

# shellcheck disable=SC2317 # until_true calls it.
has_keys()
{
    [ "$(etcdctl get --prefix --keys-only "$1/" | grep -c .)" = "$2" ]
}

# try NAME CALLS   asks for the lock NAME once or twice while another client holds it.
try()
{
    local holder waiter lease request
    etcdctl lock "$1" >held &
    holder=$!
    until_true grep -q "$1" held
    lease=$(etcdctl lease grant 600 | cut -d ' ' -f 2)
    request="{\"name\": \"$(printf %s "$1" | base64)\", \"lease\": $((16#$lease))}"
    curl -s -m 60 "$client/v3/lock/lock" -d "$request" >answer &
    waiter=$!
    until_true has_keys "$1" 2
    if [ "$2" = 2 ]; then
        curl -s -m 2 "$client/v3/lock/lock" -d "$request" >second-answer
        sleep 2
    fi
    kill "$holder"
    wait "$holder" "$waiter"
    if ! grep -q '"key"' answer; then
        echo "not granted"
    elif timeout 3 etcdctl lock "$1" true 2>refused; then
        echo "granted, and the next client is granted too"
    else
        echo "granted, and the next client is kept waiting"
    fi
}
once=$(try once 1)
twice=$(try twice 2)
echo "one call:                       $once"
echo "and a second one that gave up:  $twice"
verdict [ "${once##* } ${twice##* }" = 'waiting too' ]
