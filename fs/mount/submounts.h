/*
 * Finds the directories of this filesystem on which something is mounted, in any mount namespace,
 * as by ReadWritePaths= of systemd. The kernel would detach such a mount if the name of its
 * directory, or of one above, led to a stand-in (rule A7).
 */
#ifndef FS_MOUNT_SUBMOUNTS_H
#define FS_MOUNT_SUBMOUNTS_H

#include <stdint.h>
#include <sys/types.h>

#include "fs/base/span.h"

/* All zeros at first. */
struct submounts {
    dev_t device; /* of this filesystem */
    char *paths;
    size_t len;
    uint64_t valid_until_ns;
};

/* Returns the paths below the root, each followed by a slash and a zero byte. They are valid until
 * the next call. `mount_id` is that of the daemon's own mount. A search is reused for a moment, and
 * has a limit of time: see LIMIT_SUBMOUNT_SEARCH_MS. */
struct span submounts_find(struct submounts *known, int mount_id);
void submounts_close(struct submounts *known);

#endif
