/* Writes, counts and removes the files of a test. */
#ifndef TESTS_LIB_FILES_H
#define TESTS_LIB_FILES_H

#include <ftw.h>
#include <stddef.h>
#include <stdint.h>

/* Creates or overwrites a file. */
void files_put(const char *path, const char *text);
/* Writes a valid backup that has no locks, with the given time and last token. */
void files_put_backup(const char *path, int64_t time_ms, uint64_t token);

/* Returns how many names in a directory match a glob(3) pattern. */
size_t files_count(const char *directory, const char *pattern);

/* A callback for nftw(3) that removes each file. */
int files_remove_one(const char *path, const struct stat *status, int type, struct FTW *at);

#endif
