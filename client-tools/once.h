/*
 * What `lockfs run --once-per` remembers: a directory in the lock for the period in which its
 * command has succeeded, such as `done@2026-12-23`.
 *
 * A directory outlives the machine that has made it, and is on the disks of a majority when mkdir
 * returns. It belongs to one period and is never taken back, so even a holder that has lost its
 * lock without noticing can only write what is true.
 */
#ifndef ONCE_H
#define ONCE_H

#include <dirent.h>
#include <stdbool.h>

#include "tool.h"

/* Whether a directory has the name of such a record. */
bool once_is_record(const char *name);
/* Writes the path of the record for a period. Returns false if it is too long. */
bool once_path(const struct place *place, const char *period, char *ret_path, size_t size);
/* Returns 1 if the command has succeeded in this period, 0 if not, or a negative errno. The caller
 * holds the lock, so the answer stays valid. */
int once_look(const struct place *place, const char *period);
/* Records success in this period. Returns 0 or a negative errno. */
int once_record(const struct place *place, const char *period);
/* Removes old records, but keeps the last one before `period` for machines whose clock is behind.
 * The caller need not hold the lock. */
void once_remove_old(const struct place *place, const char *period);

#endif
