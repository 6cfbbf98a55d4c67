/* Counts and removes the files that a test has created. */
#ifndef TESTS_LIB_FILES_H
#define TESTS_LIB_FILES_H

#include <ftw.h>
#include <stddef.h>

/* Returns how many names in a directory match a glob(3) pattern. */
size_t files_count(const char *directory, const char *pattern);

/* A callback for nftw(3) that removes each file. */
int files_remove_one(const char *path, const struct stat *status, int type, struct FTW *at);

#endif
