/* What `lockfs run --once-per` remembers. See once.h. */
#include "once.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PREFIX "done@"

bool once_is_record(const char *name)
{
    return strncmp(name, PREFIX, sizeof PREFIX - 1) == 0;
}

bool once_path(const struct place *place, const char *period, char *ret_path, size_t size)
{
    char name[NAME_MAX + 1];

    snprintf(name, sizeof name, PREFIX "%s", period);
    return place_join(place, name, ret_path, size);
}

static int is_record(const struct dirent *entry)
{
    return once_is_record(entry->d_name);
}

int once_look(const struct place *place, const char *period)
{
    struct dirent **entries;
    /* The directory is read, and the name not looked up: the kernel may remember that it was
     * missing. */
    int count = scandir(place->directory, &entries, is_record, alphasort);
    int found = 0;

    if (count < 0)
        return -errno;
    for (int i = 0; i < count; i++) {
        found = found || strcmp(entries[i]->d_name + sizeof PREFIX - 1, period) == 0;
        free(entries[i]);
    }
    free(entries);
    return found;
}

void once_remove_old(const struct place *place, const char *period)
{
    struct dirent **entries;
    char path[PATH_MAX];
    int count = scandir(place->directory, &entries, is_record, alphasort);
    int older = 0;

    while (older < count && strcmp(entries[older]->d_name + sizeof PREFIX - 1, period) < 0)
        older++;
    for (int i = 0; i < count; i++) {
        if (i < older - 1 && place_join(place, entries[i]->d_name, path, sizeof path))
            rmdir(path); /* what stays is removed the next time */
        free(entries[i]);
    }
    if (count >= 0)
        free(entries);
}

int once_record(const struct place *place, const char *period)
{
    char path[PATH_MAX];

    if (!once_path(place, period, path, sizeof path))
        return -ENAMETOOLONG;
    return mkdir(path, 0755) == 0 || errno == EEXIST ? 0 : -errno;
}
