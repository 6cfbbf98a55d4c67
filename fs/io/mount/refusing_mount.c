/*
 * A minimal FUSE filesystem that is mounted while the machine is not in a cluster. It shows two
 * informational files, and refuses every attempt to lock.
 */
#include "refusing_mount.h"

#define FUSE_USE_VERSION 314
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#include "closed_directory.h"
#include "fs/base/defaults.h"
#include "fs/base/no_cluster.h"
#include "fs/base/version.h"
#include "fs/io/os/mounts.h"

enum { ROOT = FUSE_ROOT_ID, REASON, NODE, STATUS, INODES_END };

static char status_text[128];
static char reason_text[512];
static time_t mounted_at;

static struct {
    fuse_ino_t parent;
    const char *name;
    const char *text; /* file content; NULL for a directory */
} inodes[INODES_END] = {
    [REASON] = {ROOT, NULL, reason_text},
    [NODE] = {ROOT, ".lockfs", NULL},
    [STATUS] = {NODE, "status", status_text},
};

static struct stat attributes(fuse_ino_t inode)
{
    const char *text = inodes[inode].text;

    return (struct stat){.st_ino = inode,
                         .st_mode = text ? S_IFREG | 0444 : S_IFDIR | 0555,
                         .st_nlink = 1,
                         .st_uid = geteuid(),
                         .st_gid = getegid(),
                         .st_mtim.tv_sec = mounted_at,
                         .st_size = text ? (off_t)strlen(text) : 0};
}

/* Unknown names fail with NO_CLUSTER_ERROR, because ENOENT would suggest that a lock is free. The
 * kernel looks up a name before creating it, so this also blocks every way of creating a file. */
static void op_lookup(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    for (fuse_ino_t inode = ROOT; inode < INODES_END; inode++) {
        if (inodes[inode].parent == parent && strcmp(inodes[inode].name, name) == 0) {
            fuse_reply_entry(request,
                             &(struct fuse_entry_param){.ino = inode, .attr = attributes(inode)});
            return;
        }
    }
    fuse_reply_err(request, NO_CLUSTER_ERROR);
}

static void op_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    const struct stat status = attributes(inode);

    (void)file;
    fuse_reply_attr(request, &status, 0);
}

/* Allows only opens for reading. A caller could try to lock the open file, but the kernel passes
 * that request to op_flock(), which refuses it. */
static void op_open(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    (void)inode;
    if ((file->flags & O_ACCMODE) == O_RDONLY)
        fuse_reply_open(request, file);
    else
        fuse_reply_err(request, NO_CLUSTER_ERROR);
}

static void op_read(fuse_req_t request, fuse_ino_t inode, size_t size, off_t offset,
                    struct fuse_file_info *file)
{
    const size_t len = strlen(inodes[inode].text);
    const size_t from = MIN((size_t)offset, len);

    (void)file;
    fuse_reply_buf(request, inodes[inode].text + from, MIN(size, len - from));
}

/* The kernel grants flock on a directory without asking, so refuse opens that may be for that
 * purpose. They have neither O_DIRECTORY nor O_NOFOLLOW. */
static void op_opendir(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file)
{
    (void)inode;
    if (file->flags & (O_DIRECTORY | O_NOFOLLOW))
        fuse_reply_open(request, file);
    else
        fuse_reply_err(request, NO_CLUSTER_ERROR);
}

/* Lists a directory, with one entry per reply. `offset` is the inode number of the previous
 * entry. `.lockfs` is left out, as it is in a working mount. */
static void op_readdir(fuse_req_t request, fuse_ino_t parent, size_t size, off_t offset,
                       struct fuse_file_info *file)
{
    char entry[64];
    size_t len = 0;

    (void)file;
    for (fuse_ino_t inode = (fuse_ino_t)offset + 1; inode < INODES_END && !len; inode++) {
        const struct stat status = attributes(inode);
        if (inodes[inode].parent == parent && inode != NODE)
            len = fuse_add_direntry(request, entry, sizeof entry, inodes[inode].name, &status,
                                    (off_t)inode);
    }
    fuse_reply_buf(request, entry, len <= size ? len : 0);
}

static void op_flock(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file,
                     int operation)
{
    (void)inode;
    (void)file;
    (void)operation;
    fuse_reply_err(request, NO_CLUSTER_ERROR);
}

static void op_getlk(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file,
                     struct flock *lock)
{
    (void)lock;
    op_flock(request, inode, file, 0);
}

static void op_setlk(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file,
                     struct flock *lock, int waits)
{
    (void)waits;
    op_getlk(request, inode, file, lock);
}

void refusing_mount_set_status(const char *join, enum retirement cause)
{
    const struct retirement_text *retired = cause ? retirement_text(cause) : NULL;

    snprintf(status_text, sizeof status_text,
             "version " LOCKFS_VERSION "\nstate %s%s\npid %d\n%s%s%s",
             retired ? RETIRED_STATE "\ncause " : NO_CLUSTER_STATE, retired ? retired->name : "",
             (int)getpid(), join ? "join " : "", join ? join : "", join ? "\n" : "");
    inodes[REASON].name = retired ? "RETIRED" : "NO-CLUSTER-YET";
    if (retired)
        snprintf(reason_text, sizeof reason_text, "lockfs: " RETIRED_FORMAT "\n", retired->reason,
                 retired->advice);
    else
        strcpy(reason_text, "lockfs: " NO_CLUSTER_REASON "\n");
}

/* The mount's source name in /proc/self/mountinfo. */
static char source[32];

struct fuse_session *refusing_mount_open(const char *mount_point, char *message,
                                         size_t message_size)
{
    static const struct fuse_lowlevel_ops ops = {.lookup = op_lookup,
                                                 .getattr = op_getattr,
                                                 .open = op_open,
                                                 .read = op_read,
                                                 .opendir = op_opendir,
                                                 .readdir = op_readdir,
                                                 .flock = op_flock,
                                                 .getlk = op_getlk,
                                                 .setlk = op_setlk};
    char program[] = "lockfsd";
    char settings[128];
    char *argv[] = {program, settings, NULL};
    struct fuse_args args = FUSE_ARGS_INIT(2, argv);

    mounted_at = time(NULL);
    refusing_mount_set_status(NULL, RETIREMENT_NONE);
    snprintf(message, message_size, "see above");
    snprintf(source, sizeof source, "lockfs:%d%s", (int)getpid(),
             directory_is_closed(mount_point) ? CLOSED_SOURCE_SUFFIX : "");
    snprintf(settings, sizeof settings, "-ofsname=%s,subtype=lockfs,nosuid,nodev%s", source,
             geteuid() == 0 ? ",allow_other" : "");
    struct fuse_session *session = fuse_session_new(&args, &ops, sizeof ops, NULL);
    fuse_opt_free_args(&args);
    if (!session)
        return NULL;
    if (closed_directory_mount(session, mount_point, message, message_size) != 0) {
        fuse_session_destroy(session);
        return NULL;
    }
    /* Reads must not block, because the kernel can withdraw a request between poll(2) and
     * read(2). */
    fcntl(fuse_session_fd(session), F_SETFL, O_NONBLOCK);
    return session;
}

int refusing_mount_fd(struct fuse_session *session)
{
    return fuse_session_fd(session);
}

bool refusing_mount_answer(struct fuse_session *session)
{
    static struct fuse_buf buffer; /* static, so that libfuse allocates the memory only once */
    const int len = fuse_session_receive_buf(session, &buffer);

    if (len > 0)
        fuse_session_process_buf(session, &buffer);
    return len > 0 || len == -EAGAIN || len == -EINTR;
}

void refusing_mount_close(struct fuse_session *session, const char *mount_point)
{

    fuse_session_unmount(session);
    fuse_session_destroy(session);
    if (strcmp(mounts_find_top(mount_point).source, source) == 0)
        mounts_detach(mount_point);
}
