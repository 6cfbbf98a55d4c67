/*
 * Identifies this machine, to distinguish it from other machines that have access to the same
 * files.
 */
#ifndef FS_IO_OS_MACHINE_H
#define FS_IO_OS_MACHINE_H

#include <stdbool.h>

enum { MACHINE_NAME_BYTES = 65, MACHINE_ID_CHARS = 32, MACHINE_BOOT_BYTES = 64 };

struct machine {
    char name[MACHINE_NAME_BYTES]; /* host name, with unusual characters replaced by '_' */
    char id[MACHINE_ID_CHARS + 1]; /* machine-id(5); empty if there is none */
    /* Whether `id` is permanent. An ID on tmpfs changes at each boot, and a container's ID changes
     * with its image. */
    bool id_lasts;
    /* Identifies the current boot and container, independently of the host name. Empty if
     * unknown. */
    char boot[MACHINE_BOOT_BYTES];
};

struct machine machine_identify(void);

/* Whether `path` is on a type of filesystem that other machines may have mounted too, such as
 * NFS. */
bool machine_may_share(const char *path);

#endif
