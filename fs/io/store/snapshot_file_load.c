/* Finds the newest snapshot in a directory, and restores a node from it. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/io/os/array.h"
#include "fs/io/os/logging.h"
#include "snapshot_file_internal.h"

/* The kinds of snapshot files, which differ in their suffix. */
enum kind {
    OWN,
    RECEIVED,
    OWN_UNFINISHED,
    RECEIVED_UNFINISHED,
    KINDS,
};

static const char *const suffixes[KINDS] = {
    [OWN] = "",
    [RECEIVED] = SNAPSHOT__RECEIVED,
    [OWN_UNFINISHED] = SNAPSHOT__UNFINISHED,
    [RECEIVED_UNFINISHED] = SNAPSHOT__RECEIVED SNAPSHOT__UNFINISHED,
};

struct found {
    uint64_t index;
    enum kind kind;
};

struct listing {
    struct found newest;  /* the newest complete snapshot; its index is 0 if there is none */
    struct found *others; /* older and unfinished snapshots, which are to be removed */
    size_t others_count;
    size_t capacity;
    int error;
};

static void note(struct listing *listing, struct found found)
{
    if (array_reserve(&listing->others, &listing->capacity, listing->others_count + 1,
                      sizeof found))
        listing->others[listing->others_count++] = found;
    else
        listing->error = -ENOMEM;
}

/* Parses a file name. The index is 0 if it is not that of a snapshot. */
static struct found parse(const char *name)
{
    static const char prefix[] = "snapshot-";
    static const char digits[] = "0123456789";

    if (strncmp(name, prefix, strlen(prefix)) != 0)
        return (struct found){0};
    name += strlen(prefix);
    size_t len = strspn(name, digits);
    if (len < 16 || len > 20)
        return (struct found){0};
    for (enum kind kind = OWN; kind < KINDS; kind++)
        if (strcmp(name + len, suffixes[kind]) == 0)
            return (struct found){strtoull(name, NULL, 10), kind};
    return (struct found){0};
}

static void note_name(void *context, const char *name)
{
    struct listing *listing = context;
    struct found found = parse(name);
    if (!found.index)
        return;
    if (found.kind == OWN_UNFINISHED || found.kind == RECEIVED_UNFINISHED ||
        found.index < listing->newest.index) {
        note(listing, found);
    } else {
        if (listing->newest.index)
            note(listing, listing->newest);
        listing->newest = found;
    }
}

static bool has_older_snapshot(const struct listing *listing)
{
    for (size_t i = 0; i < listing->others_count; i++)
        if (listing->others[i].kind != OWN_UNFINISHED &&
            listing->others[i].kind != RECEIVED_UNFINISHED)
            return true;
    return false;
}

/* Removes all but the newest snapshot. An unfinished local snapshot was written into the
 * preallocated file "reserve", so it is renamed back to keep that disk space. */
static int remove_others(const struct disk *disk, const char *directory,
                         const struct listing *listing, char *message, size_t message_size)
{
    for (size_t i = 0; i < listing->others_count; i++) {
        const struct found *other = &listing->others[i];
        struct snapshot_file__path path =
            snapshot_file__path(directory, other->index, suffixes[other->kind]);
        struct snapshot_file__path reserve = snapshot_file__reserve_path(directory);
        int error = other->kind == OWN_UNFINISHED
                        ? disk->rename(disk->context, path.text, reserve.text)
                        : disk->unlink(disk->context, path.text);
        if (error && error != -ENOENT)
            return describe_error(message, message_size, error, "%s: cannot remove this file: %s",
                                  path.text, strerror(-error));
    }
    return 0;
}

/* Restoring */

struct restoration {
    struct node *node;
    struct node_restoring restoring;
};

static bool take_record(void *context, struct span record)
{
    struct restoration *restoration = context;
    return node_restore(restoration->node, &restoration->restoring, record);
}

static int restore(const struct disk *disk, const char *path, uint64_t index, struct node *node,
                   struct snapshot_info *ret_info, char *message, size_t message_size)
{
    struct restoration restoration = {.node = node};
    struct snapshot_info info;

    int error = snapshot_file__read(disk, path, index, take_record, &restoration, &info, message,
                                    message_size);
    if (error)
        return error;
    if (!node_is_restored(node, &restoration.restoring))
        return describe_error(message, message_size, -EBADMSG,
                              "%s, byte %llu: records of the snapshot are missing", path,
                              (unsigned long long)info.bytes);
    *ret_info = info;
    return 0;
}

static int load(const struct disk *disk, const char *directory, bool tidies, struct node *node,
                struct snapshot_info *ret_info, char *message, size_t message_size)
{
    struct listing listing = {0};
    struct snapshot_info info = {0};

    int error = disk->list(disk->context, directory, note_name, &listing);
    if (error && error != -ENOMEM)
        snprintf(message, message_size, "%s: cannot list this directory: %s", directory,
                 strerror(-error));
    if (!error)
        error = listing.error;
    if (!error && listing.newest.index) {
        struct snapshot_file__path path =
            snapshot_file__path(directory, listing.newest.index, suffixes[listing.newest.kind]);
        error = restore(disk, path.text, listing.newest.index, node, &info, message, message_size);
        info.received = listing.newest.kind == RECEIVED;
    }
    /* A killed daemon may have renamed the newest snapshot without syncing the directory. The
     * rename must be durable before an older snapshot is deleted. */
    if (!error && tidies && has_older_snapshot(&listing)) {
        error = disk->sync_directory(disk->context, directory);
        if (error)
            snprintf(message, message_size, "%s: cannot sync this directory: %s", directory,
                     strerror(-error));
    }
    if (!error && tidies)
        error = remove_others(disk, directory, &listing, message, message_size);
    free(listing.others);
    if (error == -ENOMEM)
        snprintf(message, message_size, "%s: out of memory", directory);
    if (!error)
        *ret_info = info;
    return error;
}

int snapshot_load(const struct disk *disk, const char *directory, struct node *node,
                  struct snapshot_info *ret_info, char *message, size_t message_size)
{
    return load(disk, directory, true, node, ret_info, message, message_size);
}

int snapshot_peek(const struct disk *disk, const char *directory, struct node *node,
                  struct snapshot_info *ret_info, char *message, size_t message_size)
{
    return load(disk, directory, false, node, ret_info, message, message_size);
}
