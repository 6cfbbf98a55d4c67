/*
 * Decides whose quota a request is charged to: the caller's or, for a subordinate uid as in a
 * container, that of the uid's owner. Otherwise a user with the usual 65,536 subordinate uids would
 * count as that many users.
 */
#ifndef FS_MOUNT_ACCOUNTS_H
#define FS_MOUNT_ACCOUNTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include <uv.h>

struct accounts {
    /* subuid(5) and passwd(5). */
    const char *subuid;
    const char *passwd;
    struct accounts_range {
        uint32_t first;
        uint32_t last;
        uint32_t owner;
    } * ranges; /* by their first uids */
    size_t count;
    uint64_t looked_ms;               /* when `subuid` was last checked */
    struct stat seen;                 /* its state when it was last read */
    struct accounts_refresh *refresh; /* NULL: none is running */
};

/* Reads the files for the first time. Blocks. */
void accounts_open(struct accounts *accounts, const char *subuid, const char *passwd);
/* The owner's uid, or `uid` itself. Now and then this has libuv's pool check the files and read
 * them again, so later calls see a change. */
uint32_t accounts_owner(struct accounts *accounts, uv_loop_t *loop, uint32_t uid, uint64_t now_ms);
void accounts_close(struct accounts *accounts);

#endif
