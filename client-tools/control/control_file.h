/* The files in `.lockfs`. `mount` is a mount point of the whole tree, and `name` is "status", say.
 */
#ifndef CONTROL_FILE_H
#define CONTROL_FILE_H

#include <limits.h>

struct control_path {
    char text[PATH_MAX + NAME_MAX];
};

struct control_path control_file_path(const char *mount, const char *name);
/* Reads the whole file into a text that the caller frees. Returns 0 or a negative errno. */
int control_file_read(const char *mount, const char *name, char **ret_text);

#endif
