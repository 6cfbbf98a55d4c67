/*
 * A simple reference filesystem, stored as a flat list of paths, against which one directory of
 * ordinary files in a lock table is checked. It has no users or limits, and takes the ids of new
 * inodes from the table.
 */
#ifndef TESTS_NAIVE_FILES_H
#define TESTS_NAIVE_FILES_H

#include "fs/state/files/inodes.h"

struct naive_files;

/* Creates a model of the directory with the id `top`, which must be empty. */
struct naive_files *naive_files_open(uint64_t top);
void naive_files_close(struct naive_files *files); /* accepts NULL */

/* Applies a command that the table has just applied. Commands that the table has ignored because of
 * their session must be left out. Returns NULL, or a static text that says how the two differ. */
const char *naive_files_follow(struct naive_files *files, const struct lock_table *table,
                               const struct command *command, const struct command_result *result);

#endif
