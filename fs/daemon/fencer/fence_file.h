/*
 * The file `holders` in the data directory is a copy of the shared-memory table that records this
 * node's lock holders (shared_table.h). A starting daemon reads it if all processes of the previous
 * daemon have exited, and the table is therefore gone.
 *
 * The file is never synced, because nothing in it matters after a reboot. No process is left to
 * stop, no claim is ended before its lease expires, and lockfiles from an earlier boot expire by
 * themselves.
 *
 * A missing or unreadable file cannot break a lease that was promised to a program, because the
 * next daemon then keeps all claims until their leases expire.
 */
#ifndef FS_DAEMON_FENCER_FENCE_FILE_H
#define FS_DAEMON_FENCER_FENCE_FILE_H

#include "shared_table.h"

/* What the writer remembers, so that it writes only the rows that have changed. */
struct fence_file {
    /* Hash of the boot ID, the PID namespace and the data directory for which the saved PIDs are
     * valid. */
    uint64_t place;
    uint64_t versions[FENCE_TABLE_ROWS]; /* version of each row as last written; 0 if unknown */
};

/* Allocates the state that fence_file_save() needs for the data directory `directory`. Returns NULL
 * if out of memory. The caller frees the result with free(). */
struct fence_file *fence_file_new(int directory);
/* Makes the next save write the rows from `first` up to, but not including, `end`. Call this when
 * some of them were erased, because their versions then no longer show whether they have changed.
 * No save may be in progress. */
void fence_file_forget(struct fence_file *file, uint32_t first, uint32_t end);

/* Write the table to the file, or delete the file. Both return 0 or a negative errno. After a
 * failed save the file may be stale, and must be deleted. Other threads and processes may modify
 * the table during a save. */
int fence_file_save(int directory, const struct fence_table *table, struct fence_file *file);
int fence_file_remove(int directory);

/* Loads the file into an empty table. If the file comes from another boot, PID namespace or
 * directory, its PIDs are meaningless, so they and all fences are skipped. */
void fence_file_load(int directory, struct fence_table *table);

/* Whether a newer daemon with its own table has rewritten the file, and has thereby taken over
 * responsibility for this table's fences. */
bool fence_file_is_superseded(const struct fence_table *table);

#endif
