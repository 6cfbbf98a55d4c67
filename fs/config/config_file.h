/*
 * Reads a configuration: a file, and then the files in the folder conf.d beside it whose names end
 * in ".conf", in the order of their names. Each line has one long option, as `ttl 20`, `ttl = 20`
 * or `--ttl=20`. Empty lines are ignored. A # at the start of a line or word begins a comment.
 */
#ifndef FS_CONFIG_CONFIG_FILE_H
#define FS_CONFIG_CONFIG_FILE_H

#include <dirent.h>
#include <limits.h>
#include <stdio.h>

struct config_file {
    FILE *file;
    char path[PATH_MAX];       /* of `file`, or of the one that could not be opened */
    unsigned line;             /* the number of the line that was read last; 0: none */
    char text[PATH_MAX + 128]; /* that line, cut into name and value */
    int folder_len;            /* how much of `path` names the first file's folder */
    struct dirent **drop_ins;  /* the files in conf.d */
    int drop_ins_count;
    int drop_ins_opened;
};

/* Returns 0 or a negative errno: EPERM if conf.d belongs neither to root nor to the owner of the
 * file. The configuration must be closed in either case. */
int config_file_open(struct config_file *ret_file, const char *path);
void config_file_close(struct config_file *file);

/* Reads on to the next option. Returns 1 with its name, and its value or NULL, which last until the
 * next call; 0 at the end; or a negative errno, E2BIG if a line is too long. */
int config_file_next(struct config_file *file, const char **ret_name, char **ret_value);

#endif
