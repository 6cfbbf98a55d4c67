#!/bin/bash
# Consul 1.7.3, consul lock.
#
# "consul lock NAME COMMAND" waits for a lock, with -timeout for a limited time. One would expect
# that SIGTERM ends the wait at once, as it does for flock and etcdctl lock, and that a limit can
# only make a wait shorter.
#
# Instead the signal is put aside until the server answers the pending query. That query lasts 15
# seconds, or as long as -timeout says, so a generous limit makes the command slower to stop. With
# SIGTERM after 2 seconds, while the lock stays with its holder:
#
#     without -timeout:  ended after 16 seconds
#     -timeout=40s:      ended after 41 seconds
#
# The server adds a little at random to each query. So "timeout 2 consul lock ..." is no limit of
# 2 seconds, and whoever stops a service that waits for its lock waits with it.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda consul=1.7.3=h375a9b1_0
cd "$work" || exit 2

http=$(free_port)
export CONSUL_HTTP_ADDR=127.0.0.1:$http
start log consul agent -dev -bind 127.0.0.1 -client 127.0.0.1 -http-port "$http" -dns-port -1 \
    -grpc-port -1 -server-port "$(free_port)" -serf-lan-port "$(free_port)" -serf-wan-port -1
until_true curl -sf -X PUT "http://$CONSUL_HTTP_ADDR/v1/session/create"
start holder.log consul lock job 'touch held; exec sleep 300'
until_true test -e held

# stopped OPTION...   prints for how many seconds a waiter runs that gets SIGTERM after 2.
stopped()
{
    local began=$SECONDS
    timeout 2 consul lock "$@" job true >waiter.log 2>&1
    echo $((SECONDS - began))
}
plain=$(stopped)
limited=$(stopped -timeout=40s)
echo "without -timeout:  ended after $plain seconds"
echo "-timeout=40s:      ended after $limited seconds"
verdict [ $((plain >= 14 && limited >= 39)) = 1 ]
