/* Parses the mount table in /proc/PID/mountinfo. Used by both the daemon and the `lockfs` tool. */
#ifndef FS_IO_OS_MOUNTINFO_H
#define FS_IO_OS_MOUNTINFO_H

#include <stddef.h>
#include <stdio.h>

#define MOUNTINFO_OWN "/proc/self/mountinfo"

/* One line of the mount table; proc(5) describes the fields. The strings are unescaped and never
 * NULL. */
struct mount_line {
    int id;
    int parent;
    int peer_group;     /* group of mounts that propagate to each other; 0 if not shared */
    int master;         /* peer group whose mounts propagate to this one; 0 if none */
    const char *device; /* "major:minor"; the same for all mounts of one filesystem */
    const char *root;   /* which directory of the filesystem appears at the mount point */
    const char *point;
    const char *flags;
    const char *type;
    const char *source;
    const char *options;
};

struct mount_table {
    char *text;
    struct mount_line *lines;
    size_t count;
};

/* Reads a mount table from a file such as MOUNTINFO_OWN. Returns 0, or a negative errno and an
 * empty table. Free the table with mountinfo_free(). */
int mountinfo_read(const char *path, struct mount_table *ret_table);
/* Like mountinfo_read(), but reads an open file from its current position. */
int mountinfo_parse(FILE *file, struct mount_table *ret_table);
void mountinfo_free(struct mount_table *table);
/* Returns the mount with this ID, or NULL if there is none. */
const struct mount_line *mountinfo_find(const struct mount_table *table, int id);

#endif
