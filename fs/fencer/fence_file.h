/*
 * The file `fences` of the data directory is a copy of the table of fences, for a daemon that
 * starts after all processes of the last one have ended. It is never synced, because no job
 * outlives a reboot.
 */
#ifndef FS_FENCER_FENCE_FILE_H
#define FS_FENCER_FENCE_FILE_H

#include "fence_table.h"

/* The file also lists killed processes, the latest first. Their lockfiles cannot go while there is
 * no majority, so that may be left to a later daemon. */
struct killed_list {
    uint32_t count;
    struct process_id processes[LIMIT_FENCE_MEMORIES];
};

/* Lists those that the outcomes in the table name, and then the `earlier` ones. */
void fence_file_list_killed(const struct fence_table *table, const struct killed_list *earlier,
                            struct killed_list *ret_list);
void fence_file_load_killed(int directory, struct killed_list *ret_list);

/* Returns 0 or a negative errno. Another thread may write the table meanwhile. */
int fence_file_save(int directory, const struct fence_table *table,
                    const struct killed_list *killed);

/* Fills an unused table, unless the file is of another boot, pid namespace or directory. */
void fence_file_load(int directory, struct fence_table *table);

/* Whether a daemon with another table has taken the fences of this one from the file. */
bool fence_file_is_superseded(const struct fence_table *table);

#endif
