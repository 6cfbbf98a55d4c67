#!/bin/bash
# bsdtar 3.6.2, GNU tar 1.34 and libfuse 3.14.0, on Linux 7.3.
#
# A virtual file may deliver fewer bytes than stat(2) has announced. Both tars then fill it up with
# NULs. GNU tar says so and fails, but bsdtar is silent and succeeds. So its status 0 does not show
# that the archive has what the files contained.
#
#     tar: status 1, warns, 8 bytes and 92 NULs
#     bsdtar: status 0, silent, 8 bytes and 92 NULs
# shellcheck source=findings/fuse_server.sh
. "$(dirname "$0")/fuse_server.sh"
debian libarchive-tools=3.6.2-1+deb12u5 libarchive13=3.6.2-1+deb12u5 tar=1.34+dfsg-1.2+deb12u1

cat >handlers.c <<'EOF'
static void size_of(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct stat status = attributes(inode);
    status.st_size = 100;
    status.st_blocks = 1;
    fuse_reply_attr(request, &status, 0);
}
static void open_file(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    file->direct_io = 1;
    fuse_reply_open(request, file);
}
static void read_file(fuse_req_t request, fuse_ino_t inode, size_t size, off_t offset,
                      struct fuse_file_info *file)
{
    fuse_reply_buf(request, "one\ntwo\n", offset ? 0 : 8);
}
#define HANDLERS .getattr = size_of, .open = open_file, .read = read_file
EOF
cat >client.py <<'EOF'
import subprocess
for tar in "tar", "bsdtar":
    made = subprocess.run([tar, "-cf", "archive", "mount/a"], capture_output=True)
    copy = subprocess.check_output([tar, "-xOf", "archive"])
    print("%s: status %d, %s, %d bytes and %d NULs" % (
        tar, made.returncode, "warns" if made.stderr else "silent", len(copy.rstrip(b"\0")), copy.count(0)))
EOF
serve
verdict test "$(grep -c -e '^tar: status 1, warns' -e '^bsdtar: status 0, silent.* 92 NULs' seen)" = 2
