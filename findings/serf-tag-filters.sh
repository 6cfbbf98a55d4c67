#!/bin/bash
# Serf 0.9.4, four agents with the tags role=db, role=mongodb, role=web and role=webcache.
#
# "serf members -tag" lists the machines whose tag matches a regular expression, and "serf query
# -tag" has such machines run a handler. The help of the first says that the whole value must match;
# that of the second is silent. One would expect that the list shows where the handler will run.
#
# Instead a query is content with a part of the value. And with an alternative the list breaks its
# own rule, since the first word is tied only to the start and the last only to the end:
#
#     role=db          listed: db                        ran on: db mongodb
#     role=web|db      listed: db mongodb web webcache   ran on: db mongodb web webcache
#     role=^(web|db)$  listed: db web                    ran on: db web
#
# So a restart that is meant for one role or zone also reaches others, and a look at the list
# beforehand does not show it. Only the last form means the same whole words to both commands.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian serf=0.9.4~ds1-1+b13
cd "$work" || exit 2

export SERF_RPC_ADDR
join=()
for role in db mongodb web webcache; do
    address=127.0.0.1:$(free_port)
    SERF_RPC_ADDR=127.0.0.1:$(free_port)
    start "$role.log" serf agent -node "$role" -tag "role=$role" -bind "$address" \
        -rpc-addr "$SERF_RPC_ADDR" -event-handler 'query:restart=echo restarted' "${join[@]}"
    until_true serf members
    join+=(-join "$address")
done
# shellcheck disable=SC2317
all_answer()
{
    serf query -timeout 2s restart | grep -qx 'Total Responses: 4'
}
until_true all_answer

seen=
for filter in 'role=db' 'role=web|db' 'role=^(web|db)$'; do
    listed=$(serf members -tag "$filter" | awk '{ print $1 }' | sort | xargs)
    ran=$(serf query -timeout 4s -tag "$filter" restart |
        awk -F "'" '/^Response from/ { print $2 }' | sort | xargs)
    printf '%-16s listed: %-25s ran on: %s\n' "$filter" "$listed" "$ran"
    seen+="$listed/$ran;"
done
all='db mongodb web webcache'
verdict [ "$seen" = "db/db mongodb;$all/$all;db web/db web;" ]
