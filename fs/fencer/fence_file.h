/*
 * The file `holders` of the data directory is a copy of the table in fence_table.h. A daemon reads
 * it if it starts after all processes of the last one have ended.
 *
 * The file is never synced, because nothing in it matters after a reboot: no job is left to stop,
 * no claim ends before its lease, and the lockfiles of an earlier boot expire by themselves.
 *
 * A missing or unreadable file is safe for promises, since the next daemon then leaves all claims
 * alone until their leases run out.
 */
#ifndef FS_FENCER_FENCE_FILE_H
#define FS_FENCER_FENCE_FILE_H

#include "fence_table.h"

/* What the writer remembers, so that it writes only the rows that have changed. */
struct fence_file {
    uint64_t place; /* identifies the boot, the PID namespace and the directory */
    uint32_t versions[FENCE_TABLE_ROWS]; /* of the rows in the file; 0: unknown */
};

/* Returns NULL if memory is short. The caller frees the result with free(). */
struct fence_file *fence_file_new(int directory);

/* Both return 0 or a negative errno. After a failed save the file may be out of date, and must be
 * removed. Other threads and processes may write the table during a save. */
int fence_file_save(int directory, const struct fence_table *table, struct fence_file *file);
int fence_file_remove(int directory);

/* Fills an unused table. It takes no PIDs from a file of another boot, PID namespace or directory,
 * and so no fences either. */
void fence_file_load(int directory, struct fence_table *table);

/* Whether a daemon with another table has written the file, and so has taken the fences of this
 * one. */
bool fence_file_is_superseded(const struct fence_table *table);

#endif
