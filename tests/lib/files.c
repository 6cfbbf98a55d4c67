/* Writes, counts and removes the files of a test. */
#include "files.h"

#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/hash.h"

void files_put(const char *path, const char *text)
{
    FILE *file = fopen(path, "we");
    if (!file || fputs(text, file) < 0 || fclose(file) != 0)
        abort();
}

void files_put_backup(const char *path, int64_t time_ms, uint64_t token)
{
    char text[256];
    uint64_t sum = 0;
    size_t at = 0;

    snprintf(text, sizeof text,
             "lockfs-backup 1\ntime %" PRId64 "\nsettings 0 0 0 0 0\ntoken %" PRIu64 "\n", time_ms,
             token);
    while (text[at]) {
        const size_t len = strcspn(text + at, "\n") + 1;
        sum = hash_bytes(sum, text + at, len);
        at += len;
    }
    snprintf(text + at, sizeof text - at, "end %016" PRIx64 "\n", sum);
    files_put(path, text);
}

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
