#!/bin/bash
# libfuse 3.14.0 and coreutils 9.1, on Linux 7.3.
#
# A FUSE server whose files are made while they are read might open them as not seekable, so that
# programs treat them like pipes. But they remain regular files, and head(1) then complains. The
# server can refuse just the seek to the end instead: the kernel asks for the size with the handle,
# which it does not for fstat(2), and hands the error to lseek(2). That has a price too: every
# program that needs this seek gets the error.
#
#     not seekable: fstat 8, SEEK_END ESPIPE, head: mount/a: cannot seek to relative offset -4: Illegal seek
#     GETATTR with a handle fails: fstat 8, SEEK_END ESPIPE, head is quiet
# shellcheck source=findings/fuse_server.sh
. "$(dirname "$0")/fuse_server.sh"
debian coreutils=9.1-1

cat >handlers.c <<'EOF'
static void size_of(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    struct stat status = attributes(inode);
    status.st_size = 8;
    file ? fuse_reply_err(request, ESPIPE) : fuse_reply_attr(request, &status, 0);
}
static void open_file(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    file->direct_io = 1;
    file->nonseekable = inode == 'a';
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
import errno, os, subprocess
for path, way in ("mount/a", "not seekable"), ("mount/b", "GETATTR with a handle fails"):
    fd = os.open(path, os.O_RDONLY)
    try:
        end = os.lseek(fd, 0, os.SEEK_END)
    except OSError as error:
        end = errno.errorcode[error.errno]
    said = subprocess.run(["head", "-n", "1", path], capture_output=True, text=True).stderr.strip()
    print("%s: fstat %d, SEEK_END %s, %s" % (way, os.fstat(fd).st_size, end, said or "head is quiet"))
EOF
LC_ALL=C serve
verdict test "$(grep -c -e '^not.*cannot seek' -e '^GETATTR.*ESPIPE, head is quiet' seen)" = 2
