/*
 * Reads the control files in the directory `.lockfs`. In all functions, `mount` is a mount point of
 * the whole tree, and `name` is a file name such as "status".
 */
#ifndef CONTROL_FILE_H
#define CONTROL_FILE_H

#include <limits.h>
#include <stdint.h>

struct control_path {
    char text[PATH_MAX + NAME_MAX];
};

struct control_path control_file_path(const char *mount, const char *name);
/* Reads the whole file into a string that the caller must free. Returns 0 or a negative errno. */
int control_file_read(const char *mount, const char *name, char **ret_text);
/* Like control_file_read(), but first selects a part of the file by writing `word` and `start` to
 * it, as in "after 7". If `start` is 0, the whole file is read. */
int control_file_read_from(const char *mount, const char *name, const char *word, uint64_t start,
                           char **ret_text);

#endif
