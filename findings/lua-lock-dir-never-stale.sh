#!/bin/bash
# lfs.lock_dir of LuaFileSystem 1.8.0, with Lua 5.4.4, on a local disk.
#
# By its manual, the second argument is the number of seconds after which a lock is stale. On Linux that
# argument is ignored. The lock is a symbolic link without a PID, and os.exit() is enough to leave it behind:
#
#     the first program, which ends with os.exit(0): locked
#     3 seconds later, with a stale time of 1 second: File exists
#
# So a program that counts on the stale time never runs again until somebody removes lockfile.lfs.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian lua-filesystem=1.8.0-3 lua5.4=5.4.4-3+deb12u1
cd "$work" || exit 2

export LUA_CPATH="$work/root/usr/lib/x86_64-linux-gnu/lua/5.4/?.so"
cat >take.lua <<'END'
local lock, message = require("lfs").lock_dir(".", 1)
print(lock and "locked" or message)
os.exit(0)
END

first=$(lua5.4 take.lua)
[ "$first" = locked ] || cannot_run "a free lock is refused"
sleep 3
second=$(lua5.4 take.lua)
echo "the first program, which ends with os.exit(0): $first"
echo "3 seconds later, with a stale time of 1 second: $second"
verdict test "$second" = "File exists"
