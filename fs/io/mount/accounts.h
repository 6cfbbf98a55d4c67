/*
 * Decides whose quota a request is charged to. Normally that is the caller's UID. A subordinate
 * UID, as used in containers, is charged to the user who owns it. Otherwise a user with the usual
 * 65,536 subordinate UIDs would get that many quotas.
 */
#ifndef FS_IO_MOUNT_ACCOUNTS_H
#define FS_IO_MOUNT_ACCOUNTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include <uv.h>

struct accounts {
    /* The paths of the subuid(5) and passwd(5) files. */
    const char *subuid;
    const char *passwd;
    struct accounts_range {
        uint32_t first;
        uint32_t last;
        uint32_t owner;
    } * ranges; /* sorted by `first` */
    size_t count;
    uint64_t looked_ms;               /* when `subuid` was last checked */
    struct stat seen;                 /* attributes of `subuid` when it was last read */
    struct accounts_refresh *refresh; /* the background reload in progress, or NULL */
};

/* Reads the files for the first time. Blocks. */
void accounts_open(struct accounts *accounts, const char *subuid, const char *passwd);
/* Returns the owner of a subordinate UID, or else `uid` itself. Every few seconds this also starts
 * a background check that reloads the files if necessary, so later calls see changes. */
uint32_t accounts_owner(struct accounts *accounts, uv_loop_t *loop, uint32_t uid, uint64_t now_ms);
void accounts_close(struct accounts *accounts);

#endif
