/* See removals_file.h. */
#include "removals_file.h"

#include <fcntl.h>
#include <unistd.h>

#define FILE_NAME "removals"

/* A full disk may have left a part of a record at the end. */
static off_t end_of_records(int file)
{
    const off_t size = lseek(file, 0, SEEK_END);

    return size - size % (off_t)sizeof(struct node_removal);
}

void removals_load(int directory, struct node_config *config)
{
    static struct node_removal removals[LIMIT_DEFERRED_REMOVALS];
    const int file = openat(directory, FILE_NAME, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

    if (file < 0)
        return;
    const off_t excess = end_of_records(file) - (off_t)sizeof removals;
    const ssize_t len = pread(file, removals, sizeof removals, excess > 0 ? excess : 0);
    config->removals = removals;
    config->removals_count = len > 0 ? (size_t)len / sizeof *removals : 0;
    close(file);
}

bool removals_note(int directory, const struct node_removal *removal)
{
    const int file =
        openat(directory, FILE_NAME, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);

    if (file < 0)
        return false;
    const ssize_t len = pwrite(file, removal, sizeof *removal, end_of_records(file));
    close(file);
    return len == (ssize_t)sizeof *removal;
}

void removals_forget(int directory)
{
    unlinkat(directory, FILE_NAME, 0);
}
