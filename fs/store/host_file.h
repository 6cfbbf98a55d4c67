/*
 * The file `host` of a data directory names the machine that has opened the directory last. It has
 * two lines: the host name, and `boot` of struct machine. It is not synced, and may be missing.
 */
#ifndef FS_STORE_HOST_FILE_H
#define FS_STORE_HOST_FILE_H

#include "fs/os/machine.h"

struct last_host {
    char name[MACHINE_NAME_BYTES]; /* empty if it is not known */
    bool is_this_boot;
};

/* Names this machine in the file. The caller has locked the directory. Errors are ignored. */
void host_file_write(int directory);

struct last_host host_file_read(int directory);

#endif
