/* Saves the lock table as a snapshot, restores it from one, and computes its digest. The caller
 * does the I/O, one record at a time. */
#ifndef FS_STATE_SAVING_SNAPSHOT_H
#define FS_STATE_SAVING_SNAPSHOT_H

#include "fs/state/lock_table.h"

/* Snapshots store the whole table as a sequence of records. Equal states produce identical
 * records. */

/* The position of lock_table_save() in the sequence of records. Zero it before the first call. */
struct lock_table_cursor {
    uint32_t part;
    uint32_t lock;
    uint32_t slot;
    uint32_t byte_range;
    uint32_t offset; /* position in the content of the ordinary file being saved */
    uint64_t seq;
    uint64_t records; /* number of records written so far */
    /* Claims and waiters are saved in sorted order by merging several lists. This array holds the
     * slot of the next item of each list: index 0 is for the manual claims, and every other index
     * is for the session in that slot. */
    uint32_t heads[1 + LIMIT_SESSIONS];
};

/* Encodes the next record into `buffer`, which has LIMIT_SNAPSHOT_RECORD_BYTES, and returns its
 * length; 0 at the end. The table must not change between the calls. */
size_t lock_table_save(const struct lock_table *table, struct lock_table_cursor *cursor,
                       char *buffer);

/* Returns an upper bound for the size of the table's records in a snapshot file. */
uint64_t lock_table_snapshot_bytes(const struct lock_table *table);
/* Returns the most that a command can add to lock_table_snapshot_bytes(). A command that only ends
 * something adds nothing, even if it leads to grants or a delay. */
uint64_t lock_table_snapshot_growth(const struct command *command);

/* The progress of lock_table_restore(). Zero it before the first call. */
struct lock_table_restoring {
    uint32_t part;
    /* The id or token of the previous record of the current kind. While locks are being loaded,
     * this is instead the number of locks read so far. */
    uint64_t last;
    uint64_t records; /* number of records read so far */
    uint32_t offset;  /* bytes read of the last ordinary file's content; 0 if it is complete */
    bool is_complete; /* the last record was read, and the table is valid */
};

/* Loads the next snapshot record into a table, which must be empty before the first record. Returns
 * false if the record is invalid or there is no room for it; the table is then unusable. */
bool lock_table_restore(struct lock_table *table, struct lock_table_restoring *restoring,
                        struct span record);

/* Returns a hash of all snapshot records. Members compare it to detect diverging tables (rule
 * C16). */
uint64_t lock_table_digest(const struct lock_table *table);
/* lock_table_digest_by() is like lock_table_digest() with a different hash function. The simulator
 * compares tables after every entry, and needs a faster hash than the format prescribes. */
typedef uint64_t bytes_hash(uint64_t seed, const void *data, size_t len);
uint64_t lock_table_digest_by(const struct lock_table *table, bytes_hash *hash);

#endif
