/*
 * Finds the directories of this filesystem on which something is mounted, in any mount namespace,
 * as by ReadWritePaths= of systemd. The kernel would detach such a mount if the name of its
 * directory, or of one above, led to a stand-in (rule A7).
 *
 * Every mount counts, whoever has made it. The kernel offers no way to ask about one directory, so
 * the search reads the mount table of each process, and of each namespace that is bound to a file
 * in the daemon's own table. It cannot see outside of the daemon's PID namespace.
 *
 * Usually there is no such mount. If the kernel's own lists of namespaces and mounts prove that, no
 * process is visited. No table is remembered, because it could be polled only through an
 * open file, which would keep the mounts of a dead container alive.
 */
#ifndef FS_MOUNT_SUBMOUNTS_H
#define FS_MOUNT_SUBMOUNTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <uv.h>

/* What a search has found. All zeros at first. */
struct submounts {
    /* The paths below the root, each followed by a slash and a zero byte. */
    char *paths;
    size_t len;
    int error;         /* an errno if the search is incomplete */
    uint64_t began_ns; /* by uv_hrtime() */
    /* A cache of the 64-bit ids of mounts of other filesystems. The kernel never reuses such an id.
     * The cache belongs to the search while one runs. */
    uint64_t *foreign_mounts;
    struct submount_search *running;
};

/* Begins a search on libuv's pool, unless one runs. It updates `known`, and then calls `done` from
 * the loop. `mount_id` is that of the daemon's own mount. Returns false if memory is short. */
bool submounts_search(struct submounts *known, uv_loop_t *loop, int mount_id,
                      void (*done)(void *context), void *context);
/* A search that still runs calls nothing afterwards. */
void submounts_close(struct submounts *known);

#endif
