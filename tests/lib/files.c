/* Counts and removes the files that a test has created. */
#include "files.h"

#include <glob.h>
#include <stdio.h>
#include <stdlib.h>

size_t files_count(const char *directory, const char *pattern)
{
    char path[600];
    glob_t found;
    snprintf(path, sizeof path, "%s/%s", directory, pattern);
    int error = glob(path, 0, NULL, &found);
    if (error && error != GLOB_NOMATCH)
        abort();
    size_t count = error ? 0 : found.gl_pathc;
    globfree(&found);
    return count;
}

int files_remove_one(const char *path, const struct stat *status, int type, struct FTW *at)
{
    (void)status;
    (void)type;
    (void)at;
    return remove(path);
}
