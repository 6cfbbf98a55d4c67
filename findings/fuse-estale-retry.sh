#!/bin/bash
# libfuse 3.14.0, on Linux 7.3.
#
# A server whose directory has gone stale answers ESTALE, and expects the kernel to walk the path
# once more. The kernel does so for a name that is opened or removed, but not for one that is made
# by another call than open(2). Here the first LOOKUP of each name gets ESTALE, and every later one
# ENOENT, which shows whether the kernel has asked again:
#
#     stat: asked again
#     open: asked again
#     open with O_EXCL: asked again
#     unlink: asked again
#     rename onto it: asked again
#     mkdir: ESTALE
#     symlink: ESTALE
#     link: ESTALE
#     mknod: ESTALE
#
# mkdir, symlink and link are the calls by which programs take locks on a network filesystem.
# shellcheck source=findings/fuse_server.sh
. "$(dirname "$0")/fuse_server.sh"

cat >handlers.c <<'EOF'
static void stale_once(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    static _Atomic int lookups[128];
    if (name[0] == 'x')
        lookup(request, parent, name);
    else
        fuse_reply_err(request, lookups[name[0]]++ ? ENOENT : ESTALE);
}
#define HANDLERS .lookup = stale_once
EOF
cat >client.py <<'EOF'
import errno
import os
calls = {
    "stat": os.stat,
    "open": lambda path: os.open(path, os.O_RDONLY),
    "open with O_EXCL": lambda path: os.open(path, os.O_CREAT | os.O_EXCL),
    "unlink": os.unlink,
    "rename onto it": lambda path: os.rename("mount/x", path),
    "mkdir": os.mkdir,
    "symlink": lambda path: os.symlink("x", path),
    "link": lambda path: os.link("mount/x", path),
    "mknod": os.mknod,
}
for name, (what, call) in zip("abcdefghi", calls.items()):
    try:
        call("mount/" + name)
    except OSError as error:
        print("%s: %s" % (what, "ESTALE" if error.errno == errno.ESTALE else "asked again"))
EOF
serve
verdict [ "$(sed -n 's/: ESTALE$//p' seen | xargs)/$(grep -c again seen)" = "mkdir symlink link mknod/5" ]
