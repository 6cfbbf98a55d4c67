#!/bin/bash
# SQLite 3.40.1.
#
# After it has stored a transaction, SQLite gives up its locks by three calls of fcntl. On a
# network file system each can fail; here strace makes one return ENOLCK. One would expect the
# statement to succeed, since its row is stored, or at least to fail in the same way each time.
#
# If one of the first two calls fails, the statement reports an I/O error although it is committed,
# so a program that tries again stores its row twice. If the last one fails, nothing is reported,
# and the idle connection keeps all other writers out:
#
#     downgrade fails:      insert: disk I/O error; rows: 1; another writer: ok
#     partial unlock fails: insert: disk I/O error; rows: 1; another writer: ok
#     last unlock fails:    insert: ok; rows: 1; another writer: database is locked
#
# So a file system should let a downgrade and an unlock succeed even if its server is away.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian sqlite3=3.40.1-2+deb12u2 libsqlite3-0=3.40.1-2+deb12u2 strace=6.1-0.1 libunwind8=1.6.2-3
cd "$work" || exit 2

sql() { sqlite3 -init /dev/null "$@"; }
result() { grep -Eo 'disk I/O error|database is locked' "$1" || if [ -s "$1" ]; then cat "$1"; else echo ok; fi; }

sql empty 'create table jobs (name); create table others (name)'
cp empty base
strace -o trace -e fcntl sqlite3 -init /dev/null base "insert into jobs values ('job')" || cannot_run "strace failed"
calls=$(grep -c '^fcntl' trace)

# The other two programs run while the first connection is still open.
cat >session <<'EOF'
insert into jobs values ('job');
.shell sqlite3 -init /dev/null base 'select count(*) from jobs' >rows
.shell sqlite3 -init /dev/null base 'insert into others values (1)' 2>other.log || true
EOF
number=$((calls - 2))
for call in downgrade 'partial unlock' 'last unlock'; do
    cp empty base
    strace -o trace -e fcntl -e inject=fcntl:error=ENOLCK:when=$((number++)) \
        sqlite3 -init /dev/null base <session 2>insert.log
    printf '%-21s insert: %s; rows: %s; another writer: %s\n' "$call fails:" "$(result insert.log)" "$(cat rows)" \
        "$(result other.log)"
done >seen
cat seen
as_described() { [ "$(grep -c 'I/O error; rows: 1;' seen)" = 2 ] && grep -q '^last.*ok; rows: 1;.*is locked' seen; }
verdict as_described
