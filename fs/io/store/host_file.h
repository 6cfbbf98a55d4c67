/*
 * The file `host` records which machine last opened the data directory. It has two lines: the host
 * name, and an identifier of the boot (`boot` in struct machine). The file is not synced, and may
 * be missing.
 */
#ifndef FS_IO_STORE_HOST_FILE_H
#define FS_IO_STORE_HOST_FILE_H

#include "fs/io/os/machine.h"

struct last_host {
    char name[MACHINE_NAME_BYTES]; /* host name; empty if unknown */
    bool is_this_boot;
};

/* Records this machine in the file. The caller must have locked the directory. Errors are
 * ignored. */
void host_file_write(int directory);

struct last_host host_file_read(int directory);

#endif
