/*
 * Reads a configuration file, followed by the drop-in files in the directory conf.d next to it.
 * Drop-ins must end in ".conf", and are read in alphabetical order.
 *
 * Each line has one long option, written as `ttl 20`, `ttl = 20` or `--ttl=20`. Empty lines are
 * ignored. A # at the start of a line or word begins a comment.
 */
#ifndef FS_DAEMON_CONFIG_CONFIG_FILE_H
#define FS_DAEMON_CONFIG_CONFIG_FILE_H

#include <dirent.h>
#include <limits.h>
#include <stdio.h>

struct config_file {
    FILE *file;
    char path[PATH_MAX];       /* path of `file`, or of the file that could not be opened */
    unsigned line;             /* the number of the line that was read last; 0: none */
    char text[PATH_MAX + 128]; /* the current line, split in place into name and value */
    int folder_len;            /* length of the main file's directory at the start of `path` */
    struct dirent **drop_ins;  /* the files in conf.d */
    int drop_ins_count;
    int drop_ins_opened;
};

/* Opens the main configuration file. Returns 0 or a negative errno, which is -EPERM if conf.d is
 * owned neither by root nor by the main file's owner. Call config_file_close() even after a
 * failure. */
int config_file_open(struct config_file *ret_file, const char *path);
void config_file_close(struct config_file *file);

/* Reads the next option. Returns 1 on success, 0 at the end of the last file, or a negative errno,
 * which is -E2BIG if a line is too long. The value is NULL if the option has none. Name and value
 * are valid until the next call. */
int config_file_next(struct config_file *file, const char **ret_name, char **ret_value);

#endif
