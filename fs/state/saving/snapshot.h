/* Saves the lock table as a snapshot, restores it from one, and computes its digest. The caller
 * does the I/O, one record at a time. */
#ifndef FS_STATE_SAVING_SNAPSHOT_H
#define FS_STATE_SAVING_SNAPSHOT_H

#include "fs/state/lock_table.h"

/* Snapshots: the whole table as a sequence of records, which are the same for equal states. */

/* The position in the sequence of records. All zeros at first. */
struct lock_table_cursor {
    uint32_t part;
    uint32_t lock;
    uint32_t slot;
    uint32_t piece;
    uint32_t offset; /* in the content of an ordinary file */
    uint64_t seq;
    uint64_t records;                   /* so far */
    uint32_t heads[1 + LIMIT_SESSIONS]; /* of the manual claims, and of each session */
};

/* Encodes the next record into `buffer`, which has LIMIT_SNAPSHOT_RECORD_BYTES, and returns its
 * length; 0 at the end. The table must not change between the calls. */
size_t lock_table_save(const struct lock_table *table, struct lock_table_cursor *cursor,
                       char *buffer);

/* The largest size that the records can have in a file. */
uint64_t lock_table_snapshot_bytes(const struct lock_table *table);
/* The most that a command can add to that size. A command that only ends something adds nothing,
 * even if grants or a delay follow from it. */
uint64_t lock_table_snapshot_growth(const struct command *command);

/* The progress of a restoration. All zeros at first. */
struct lock_table_restoring {
    uint32_t part;
    uint64_t last;    /* the last id or token in this part, or a count of its records */
    uint64_t records; /* so far */
    uint32_t offset;  /* in the content of the last ordinary file; 0: it is complete */
    bool is_complete; /* the last record was read, and the table is valid */
};

/* Reads the next record into a table that is as lock_table_init() made it. False if the record is
 * not valid or there is no room for it; the table cannot be used then. */
bool lock_table_restore(struct lock_table *table, struct lock_table_restoring *restoring,
                        struct span record);

/* A hash of the records, by which members compare their tables (rule C16). */
uint64_t lock_table_digest(const struct lock_table *table);
/* Like lock_table_digest(), with another hash function. The simulator
 * compares tables after each entry, and needs a faster one than the format prescribes. */
typedef uint64_t bytes_hash(uint64_t seed, const void *data, size_t len);
uint64_t lock_table_digest_by(const struct lock_table *table, bytes_hash *hash);

#endif
