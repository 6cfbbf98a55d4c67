#!/bin/bash
# libfuse 3.14.0, on Linux 7.3.
#
# fuse_lowlevel_notify_delete() is how a server tells inotify that another machine has removed a
# file. But only a watch on the file hears of it, and none on its directory. Even that watch stays
# silent if any process has looked for the name first. And although the call names the inode that it
# means, it also hits a newer file of that name, which then counts as deleted while it is open:
#
#     cached: DELETE_SELF
#     looked for: nothing
#     made again: nothing, and the new file is c (deleted)
#
# A lockfile is looked for and made again all the time, so those who wait for it are not woken.
# shellcheck source=findings/fuse_server.sh
. "$(dirname "$0")/fuse_server.sh"

# Each of the names a, b and c has a first inode. After a lookup of "-a" it has none, after "+a" a
# second one, and "!a" sends the notification for the first. Those lookups are made in the directory
# d, since the notification waits for all lookups in its own.
cat >handlers.c <<'EOF'
static struct fuse_session *the_session;
static struct stat status_of(fuse_ino_t inode)
{
    struct stat status = attributes(inode == 'd' ? 1 : inode);
    status.st_ino = inode;
    return status;
}
static void look(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    static _Atomic char changes[128];
    struct fuse_entry_param entry = {.ino = name[0] + (changes[name[0]] == '+' ? 1000 : 0)};
    if (parent == 'd' && name[0] == '!')
        fuse_lowlevel_notify_delete(the_session, 1, name[1], name + 1, 1);
    else if (parent == 'd')
        changes[name[1]] = name[0];
    entry.attr = status_of(entry.ino);
    if (parent == 'd' || changes[name[0]] == '-')
        fuse_reply_err(request, ENOENT);
    else
        fuse_reply_entry(request, &entry);
}
static void get(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct stat status = status_of(inode);
    fuse_reply_attr(request, &status, 0);
}
#define fuse_session_mount(session, path) fuse_session_mount(the_session = session, path)
#define HANDLERS .lookup = look, .getattr = get
EOF
cat >client.py <<'EOF'
import ctypes
import os
import select
import struct
libc = ctypes.CDLL(None)
NAMES = {0x200: "DELETE", 0x400: "DELETE_SELF"}
for what, name, change in (("cached", "a", "-"), ("looked for", "b", "-"), ("made again", "c", "+")):
    watch = libc.inotify_init()
    for path in ("mount", "mount/" + name):
        assert libc.inotify_add_watch(watch, path.encode(), sum(NAMES)) > 0
    os.path.exists("mount/d/" + change + name)
    if what == "looked for":
        os.path.exists("mount/" + name)
    new = what == "made again" and os.open("mount/" + name, os.O_RDONLY)
    os.path.exists("mount/d/!" + name)
    data = os.read(watch, 4096) if select.select([watch], [], [], 1)[0] else b""
    heard = []
    while data:
        _, mask, _, length = struct.unpack_from("iIII", data)
        heard += [NAMES[mask]] if mask in NAMES else []
        data = data[16 + length:]
    more = ", and the new file is " + os.path.basename(os.readlink("/proc/self/fd/%d" % new)) if new else ""
    print("%s: %s%s" % (what, " ".join(heard) or "nothing", more))
EOF
serve
verdict [ "$(xargs <seen)" = "cached: DELETE_SELF looked for: nothing made again: nothing, and the new file is c (deleted)" ]
