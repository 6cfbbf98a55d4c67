/*
 * Divides the lock table into parts, each with a 32-bit key, and computes a command's *write set*:
 * the keys of the parts that it may change. A node far from the leader can hold a read lease on
 * just a few keys, and then reads those parts locally. A commit has to wait for that node only if
 * the command's write set contains one of its keys (rule C12, raft/read_leases.c).
 *
 * Each *name* in a lock or directory has a key, which covers whatever has that name: a claimed file
 * with its claims and content; a lock with its owner, mode and settings; or an ordinary file with
 * its attributes and content. An ordinary file with several names has a key of its own. The
 * *entries* of a lock or directory have another key, which covers its timestamps, its link count,
 * and the tokens and names of all claims in it.
 *
 * No key covers a file without a name, the claims on ordinary files, or grants to waiters. A read
 * that depends on any of these must not be served from a keyed read lease.
 *
 * Keys are sent between nodes, so all daemons must compute them in the same way.
 */
#ifndef FS_STATE_WRITE_SET_H
#define FS_STATE_WRITE_SET_H

#include "lock_table.h"

uint32_t key_of_name(uint64_t directory, struct span name);
uint32_t key_of_entries(uint64_t directory);
/* Returns the key of the lock or ordinary file with this id. Renaming the file changes its key. */
uint32_t lock_table_key_of(const struct lock_table *table, uint64_t id);

enum write_set_extent {
    /* Within the parts of the table that the keys name, only the claims in lock directories may
     * change. The write set may have no keys at all. */
    WRITE_SET_CLAIMS,
    WRITE_SET_NAMES,    /* anything that the keys cover may change */
    WRITE_SET_UNBOUNDED /* any part of the table may change */
};

struct write_set {
    enum write_set_extent extent;
    uint32_t count;
    uint32_t keys[LIMIT_WRITE_SET_KEYS];
};

/* Returns the write set that `command` would have if it were applied next. The table is not
 * changed. */
struct write_set lock_table_write_set(struct lock_table *table, const struct command *command);

#endif
