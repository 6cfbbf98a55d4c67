#!/bin/bash
# Consul 1.7.3, consul lock.
#
# 130 jobs on one machine each run under a lock of their own. The agent accepts 200 connections from
# one address by default. One would expect that this is enough, or else that the jobs beyond the
# limit get no lock and do not begin.
#
# Instead all of them begin. A holder watches its lock on one connection, and needs a second one
# only later, to renew its session. So the limit hits jobs that are already running, and nearly
# half are terminated, although nothing has failed and nobody wants their locks:
#
#     default limit: 130 jobs began, 61 were terminated
#     raised limit: 130 jobs began, 0 were terminated
#
# Whoever locks should allow two connections for each holder in http_max_conns_per_client. A lock
# service should refuse a lock that it has no room to keep.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda consul=1.7.3=h375a9b1_0
cd "$work" || exit 2

# run_jobs FOLDER OPTION...   starts an agent and 130 jobs, and sets $ended to the number of jobs that do not last.
run_jobs()
{
    local folder=$1 http job
    shift
    mkdir "$folder"
    http=$(free_port)
    export CONSUL_HTTP_ADDR=127.0.0.1:$http
    start "$folder/agent" consul agent -dev -bind 127.0.0.1 -client 127.0.0.1 -http-port "$http" -dns-port -1 \
        -grpc-port -1 -server-port "$(free_port)" -serf-lan-port "$(free_port)" -serf-wan-port -1 "$@"
    until_true curl -sf -X PUT "http://$CONSUL_HTTP_ADDR/v1/session/create"
    for job in {1..130}; do
        start "$folder/$job.log" consul lock "job$job" "touch $folder/$job.began; exec sleep 300"
    done
    sleep 60
    ended=$(grep -l 'signal: terminated' "$folder"/*.log | wc -l)
    echo "$folder limit: $(find "$folder" -name '*.began' | wc -l) jobs began, $ended were terminated"
}
run_jobs default
by_default=$ended
run_jobs raised -hcl 'limits { http_max_conns_per_client = 1000 }'
verdict [ $((by_default > 0 && ended == 0)) = 1 ]
