/*
 * Finds submounts: directories of this filesystem on which something is mounted, in any mount
 * namespace. systemd's ReadWritePaths= creates them, for example. To support flock of a lock
 * directory, lockfs briefly redirects the directory's name to its lock file, and the kernel would
 * then detach all mounts on or below that directory (rule A7).
 *
 * Every mount counts, no matter who created it. The kernel cannot be asked about a single
 * directory, so the search reads the mount table of every process, and of every namespace that is
 * bind-mounted on a file in the daemon's own namespace. It cannot see beyond the daemon's PID
 * namespace.
 *
 * Usually there are no submounts. If the kernel's own lists of namespaces and mounts prove this, no
 * process is examined. Mount tables are not cached, because watching one for changes requires an
 * open file, which would keep the mounts of a dead container alive.
 */
#ifndef FS_IO_MOUNT_SUBMOUNTS_H
#define FS_IO_MOUNT_SUBMOUNTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <uv.h>

/* The result of the last search. Initialize it to zeros. */
struct submounts {
    /* The paths of the submounts relative to the root of lockfs, each followed by a slash and a
     * NUL. */
    char *paths;
    size_t len;
    int error;         /* an errno if the search is incomplete */
    uint64_t began_ns; /* when the search started, by uv_hrtime() */
    /* A cache of the 64-bit IDs of mounts that are known to belong to other filesystems. The kernel
     * never reuses these IDs. While a search is running, only that search may access the cache. */
    uint64_t *foreign_mounts;
    struct submount_search *running;
};

/* Starts a search on libuv's thread pool, unless one is already running. When it finishes, `known`
 * is updated and `done` is called on the event loop. `mount_id` identifies the daemon's own mount.
 * Returns false if memory runs out. */
bool submounts_search(struct submounts *known, uv_loop_t *loop, int mount_id,
                      void (*done)(void *context), void *context);
/* Frees the result. If a search is still running, its `done` callback will not be called. */
void submounts_close(struct submounts *known);

#endif
