#!/bin/sh
# Shows three nodes as one cluster, on one machine, to play with: kill some, and see what happens.
#
#   three-nodes.sh DIR          starts them, mounted on DIR/1, DIR/2 and DIR/3. DIR is made, or empty,
#                               or has such nodes, of which those are started that do not run
#   three-nodes.sh DIR stop     stops them, and removes DIR
#
# The data of node N are in DIR/N.data, its messages in DIR/N.log. The nodes speak to each other on a
# loopback address that is drawn at random. Without root there is no guard, see lockfsd(8).
#
# Exit status: 0 done, 1 not, 64 wrong usage.
set -u

say()
{
    echo "three-nodes: $*" >&2
}

# The process of node $1's daemon; none: it does not run.
daemon()
{
    read -r pid 2>/dev/null <"$dir/$1.data/lock" &&
        tr '\0' '\n' 2>/dev/null <"/proc/$pid/cmdline" | grep -qxF "$dir/$1.data" && echo "$pid"
}

# Asks for a condition until it holds, for some 40 seconds.
until_true()
{
    for _ in $(seq 400); do
        "$@" && return 0
        sleep 0.1
    done
    return 1
}

stopped()
{
    ! daemon "$1" >/dev/null
}

# Node $1 knows of a leader.
serves()
{
    grep -q '^leader [^-]' "$dir/$1/.lockfs/status" 2>/dev/null
}

# Process $2 uses the data of node $1, or has ended.
begun()
{
    daemon "$1" >/dev/null || ! kill -0 "$2" 2>/dev/null
}

started()
{
    serves "$1" || stopped "$1"
}

start()
{
    for program in lockfsd lockfs; do
        command -v $program >/dev/null || { say "there is no $program in PATH" && return 1; }
    done
    guard=
    [ "$(id -u)" = 0 ] || guard=--unguarded
    new=
    if [ ! -e "$dir/address" ]; then
        new=yes
        mkdir "$dir/1" "$dir/2" "$dir/3" || exit 1
        od -An -N3 -tu1 /dev/urandom | awk '{ print "127." $1 "." $2 "." $3 % 254 + 1 }' >"$dir/address"
    fi
    address=$(cat "$dir/address") || exit 1
    for node in 1 2 3; do
        stopped $node || continue
        # Node 1 creates the cluster, and the others join it. Later starts know all from their data.
        join=
        if [ "$new" ] && [ $node != 1 ]; then
            until_true started $((node - 1))
            join="--join $(lockfs member --mount "$dir/1" add --print-only)" || break
        elif [ ! "$new" ] && [ ! -e "$dir/$node.data/cluster" ]; then
            say "node $node has lost its data, and would begin another cluster"
            return 1
        fi
        # shellcheck disable=SC2086  # each word is an option
        setsid lockfsd -f --alone --listen "$address:710$node" $join --ttl 5 $guard --drain-timeout 2 \
            --data "$dir/$node.data" "$dir/$node" </dev/null >>"$dir/$node.log" 2>&1 &
        until_true begun $node $!
    done
    for node in 1 2 3; do
        if ! until_true started $node || ! serves $node ||
            ! until_true grep -qx "lockfs_voters 3" "$dir/$node/.lockfs/metrics"; then
            say "node $node does not serve:"
            tail -n 3 "$dir/$node.log" >&2
            return 1
        fi
    done
    print_suggestions
}

print_suggestions()
{
    cat <<END
Three nodes serve locks: $dir/1, $dir/2, $dir/3. Try, in several terminals:

  cd $dir
  lockfs member --mount 1                         # who leads
  mkdir 1/backup; ls 2 3                          # one tree
  flock 1/backup/web1 sleep 1000                  # is held on node 1,
  flock -n 2/backup/web2 echo                     # and so refused on node 2;
  flock 2/backup/web2 cat 2/backup/token          # waits
  kill -9 \$(cat 1.data/lock)                      # 5 seconds later node 2 has it
  $self $dir        # starts node 1 again
  kill -9 \$(cat 2.data/lock) \$(cat 3.data/lock)   # no quorum:
  flock 1/x echo                                  # "Connection timed out"
  tail -f ?.log

  $self $dir stop
END
}

stop()
{
    for node in 1 2 3; do
        pid=$(daemon $node) && kill "$pid"
    done
    for node in 1 2 3; do
        if ! until_true stopped $node; then
            say "node $node does not stop"
            return 1
        fi
        # What a killed daemon has left.
        if grep -F " $dir/$node " /proc/self/mountinfo | grep -qF ' fuse.lockfs '; then
            umount -l "$dir/$node" 2>/dev/null || fusermount3 -uqz "$dir/$node" || return 1
        fi
        if [ "$(id -u)" = 0 ]; then
            lockfsd --remove-guard "$dir/$node" >>"$dir/$node.log" 2>&1 || return 1
        fi
        rmdir "$dir/$node" && rm -rf "$dir/$node.data" "$dir/$node.log" || return 1
    done
    rm "$dir/address" && rmdir "$dir"
}

usage()
{
    echo "usage: three-nodes.sh DIR [stop]" >&2
    exit 64
}

[ $# = 1 ] || [ $# = 2 ] || usage
case $1 in
"" | -*) usage ;;
esac
case ${2-} in
"") mkdir -p "$1" || exit 1 ;;
stop) ;;
*) usage ;;
esac
dir=$(cd "$1" && pwd -P) || exit 1
self=$(cd "$(dirname "$0")" && pwd)/three-nodes.sh
if [ ! -e "$dir/address" ] && { [ $# = 2 ] || [ "$(ls -A "$dir")" ]; }; then
    say "$dir has something else in it"
    exit 1
fi
"${2-start}"
