/*
 * The keys of the parts of the lock table, and which parts a command may change: its *footprint*. A
 * far node reads these parts by a keyed loan, and a commit waits for that node only if the
 * footprint has one of its keys (rule C12, raft/loans.c).
 *
 * A *name* in a lock or directory has a key. It stands for what has that name: a claimed file with
 * its claims and content; a lock with its owner, mode and settings; or an ordinary file with its
 * attributes and content. An ordinary file with several names has a key of its own. The *entries*
 * of a lock or directory have another key, which stands for its times and its link count, and
 * for the tokens and names of all claims in it.
 *
 * No key stands for a file without a name, for the claims on ordinary files, or for grants to
 * waiters. So a keyed loan must serve no read that depends on those.
 *
 * Keys are sent between nodes, so all daemons that use keyed loans must compute the same ones.
 */
#ifndef FS_STATE_FOOTPRINT_H
#define FS_STATE_FOOTPRINT_H

#include "lock_table.h"

uint32_t key_of_name(uint64_t directory, struct span name);
uint32_t key_of_entries(uint64_t directory);
/* The key of the lock or the ordinary file with this id. It changes with the name. */
uint32_t lock_table_key_of(const struct lock_table *table, uint64_t id);

enum footprint_extent {
    FOOTPRINT_CLAIMS,   /* its keys change only as to claims in locks; it may have none */
    FOOTPRINT_NAMES,    /* its keys may change in any way */
    FOOTPRINT_UNBOUNDED /* any part may change */
};

struct footprint {
    enum footprint_extent extent;
    uint32_t count;
    uint32_t keys[LIMIT_FOOTPRINT_KEYS];
};

/* What a command may change if it is the next one to be applied. The table is left as it is. */
struct footprint lock_table_footprint(struct lock_table *table, const struct command *command);

#endif
