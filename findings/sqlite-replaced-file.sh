#!/bin/bash
# SQLite 3.40.1.
#
# When a database file is replaced, as by a restore with `mv`, an open connection locks a file
# that nobody else sees. SQLite checks for that, and refuses to write. One would expect this
# protection whatever the connection's settings are.
#
# Two settings that are chosen for speed turn it off. The insert succeeds, and its row is lost:
#
#     journal_mode=delete:    insert: attempt to write a readonly database; rows: 0
#     journal_mode=truncate:  insert: attempt to write a readonly database; rows: 0
#     journal_mode=memory:    insert: ok; rows: 0
#     locking_mode=exclusive: insert: ok; rows: 0
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian sqlite3=3.40.1-2+deb12u2 libsqlite3-0=3.40.1-2+deb12u2
cd "$work" || exit 2

for setting in journal_mode={delete,truncate,memory} locking_mode=exclusive; do
    rm -f base*
    sqlite3 -init /dev/null base >/dev/null 2>errors <<EOF
pragma $setting;
create table jobs (name);
.shell cp base copy && mv copy base
insert into jobs values ('job');
EOF
    result=$(sed 's/.*: //; s/ (.*//' errors)
    printf '%-23s insert: %s; rows: %s\n' "$setting:" "${result:-ok}" \
        "$(sqlite3 -init /dev/null base 'select count(*) from jobs')"
done >seen
cat seen
as_described() { [ "$(grep -c 'readonly database; rows: 0' seen) $(grep -Ec '(memory|exclusive):.*ok; rows: 0' seen)" = '2 2' ]; }
verdict as_described
