/* A naive filesystem that runs beside one file directory of a lock table: a flat list of paths. It
 * knows no users and no limits, and takes the ids of new inodes from the table. */
#ifndef TESTS_NAIVE_FILES_H
#define TESTS_NAIVE_FILES_H

#include "fs/state/files/inodes.h"

struct naive_files;

/* `top` is an empty file directory. */
struct naive_files *naive_files_open(uint64_t top);
void naive_files_close(struct naive_files *files); /* NULL is fine */

/* Applies a command that the table has just applied. Commands that the table has ignored because of
 * their session must be left out. Returns NULL, or a static text that says how the two differ. */
const char *naive_files_follow(struct naive_files *files, const struct lock_table *table,
                               const struct command *command, const struct command_result *result);

#endif
