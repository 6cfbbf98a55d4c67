#!/bin/bash
# etcd 3.4.23, etcdctl lock, in a cluster of one voter and one learner.
#
# A learner is a member that does not vote yet, and it refuses all writes. etcdctl takes a list of
# endpoints, so that one that cannot serve does no harm. One would expect that a lock works while a
# voter is in the list, or else that it fails before its command runs.
#
# Instead etcdctl sends its requests to the endpoints in turn, and does not repeat a write that the
# learner has refused. When the voter has granted the lock, the unlock is the learner's turn. The
# command has run, etcdctl reports failure, and the lock stays until its lease ends (the numbers of
# the second line vary):
#
#     voter alone:        of 20 commands, 20 ran, 0 of them reported as failed and left locked
#     voter and learner:  of 20 commands, 14 ran, 13 of them reported as failed and left locked
#
# So a script that tries again after a failure does its work twice. A new member belongs in the
# clients' lists only after its promotion.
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

learner=http://127.0.0.1:$(free_port)
learner_peer=http://127.0.0.1:$(free_port)
until_true etcdctl member add learner --learner --peer-urls "$learner_peer"
start learner.log etcd --name learner --data-dir learner --listen-client-urls "$learner" \
    --advertise-client-urls "$learner" --listen-peer-urls "$learner_peer" \
    --initial-advertise-peer-urls "$learner_peer" --initial-cluster-state existing \
    --initial-cluster "default=$peer,learner=$learner_peer"
until_true env ETCDCTL_ENDPOINTS="$learner" etcdctl get --consistency s ready

# try LABEL ENDPOINTS   runs 20 commands, each under a lock of its own, and sets $left.
try()
{
    local job status ran=0
    left=0
    for job in {1..20}; do
        rm -f ran
        ETCDCTL_ENDPOINTS=$2 etcdctl lock "$1$job" touch ran 2>error
        status=$?
        [ -e ran ] || continue
        ran=$((ran + 1))
        if [ "$status" != 0 ] && grep -q '^Error: .*not supported for learner' error &&
            etcdctl get --prefix "$1$job/" | grep -q .; then
            left=$((left + 1))
        fi
    done
    printf '%-19s of 20 commands, %d ran, %d of them reported as failed and left locked\n' \
        "$1:" "$ran" "$left"
}
try 'voter alone' "$client"
try 'voter and learner' "$client,$learner"
verdict [ "$left" -gt 0 ]
