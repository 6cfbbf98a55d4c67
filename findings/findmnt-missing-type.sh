#!/bin/bash
# findmnt of util-linux 2.38.1.
#
# By its manual, findmnt exits with 1 if no filesystem fits the filter. So a script might guard its
# locks by "findmnt -t nfs4 || exit", lest they be taken in the bare directory, where they exclude
# no other machine.
#
# Instead findmnt prints nothing and exits with 0 while no filesystem of that type is mounted. That
# is so in its default format, the tree. As a list, or with a mount point, it exits with 1:
#
#     findmnt -t hfsplus: 0 lines, status 0
#     findmnt --list -t hfsplus: 0 lines, status 1
#     findmnt -t hfsplus --mountpoint /: 0 lines, status 1
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian util-linux=2.38.1-5+deb12u3
cd "$work" || exit 2
grep -q ' hfsplus ' /proc/self/mounts && cannot_run "a filesystem of the type hfsplus is mounted"

try()
{
    findmnt "$@" >printed
    local status=$?
    echo "findmnt $*: $(wc -l <printed) lines, status $status"
}
{
    try -t hfsplus
    try --list -t hfsplus
    try -t hfsplus --mountpoint /
} >seen
cat seen
verdict test "$(awk '{ printf "%s", $NF }' seen)" = 011
