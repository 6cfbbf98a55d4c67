#!/bin/bash
# libfuse 3.14.0, on Linux 7.3.
#
# A network filesystem answers a LOOKUP with attributes that may be cached, and invalidates them when
# another machine changes the file. Suppose that the change comes while the answer is on its way.
# The kernel then discards the attributes of the answer, but only if it had that inode already.
# Otherwise the invalidation fails with ENOENT, which looks as if nothing needed to be done:
#
#     known inode: invalidation returns 0
#     fstat sees the new size
#     new inode: invalidation returns -2
#     fstat sees the old size
#
# So a server that gives its lease back after such an invalidation leaves stale attributes behind.
# shellcheck source=findings/fuse_server.sh
. "$(dirname "$0")/fuse_server.sh"

sed -i 's/^    struct fuse_session \*session =/    session =/' server.c
cat >handlers.c <<'EOF'
static struct fuse_session *session;

/* GETATTR always reports the new size, 0. The first lookup of "k" only makes the inode known. */
static void overtaken(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    static _Atomic int lookups;
    struct fuse_entry_param entry = {.ino = name[0], .attr = attributes(name[0])};
    if (lookups++) {
        entry.attr.st_size = 1;
        entry.attr_timeout = 60;
        printf("%s inode: invalidation returns %d\n", name[0] == 'k' ? "known" : "new",
               fuse_lowlevel_notify_inval_inode(session, entry.ino, -1, 0));
    }
    fuse_reply_entry(request, &entry);
}
#define HANDLERS .lookup = overtaken
EOF
cat >client.py <<'EOF'
import os
os.open("mount/k", os.O_PATH)
for name in "kn":
    size = os.fstat(os.open("mount/" + name, os.O_PATH)).st_size
    print("fstat sees the %s size" % ("old" if size else "new"))
EOF
serve
verdict [ "$(sed -n 's/fstat sees the //p' seen | xargs)" = "new size old size" ]
