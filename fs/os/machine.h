/* What tells this machine from others that see the same files. */
#ifndef FS_OS_MACHINE_H
#define FS_OS_MACHINE_H

#include <stdbool.h>

enum { MACHINE_NAME_BYTES = 65, MACHINE_ID_CHARS = 32, MACHINE_BOOT_BYTES = 64 };

struct machine {
    char name[MACHINE_NAME_BYTES]; /* the host name, with '_' for each unusual character */
    char id[MACHINE_ID_CHARS + 1]; /* machine-id(5); empty if there is none */
    /* An ID in memory changes at each boot, and a container's ID changes with its image. */
    bool id_lasts;
    /* Identifies this boot and the container, whatever their host name; empty if unknown. */
    char boot[MACHINE_BOOT_BYTES];
};

struct machine machine_identify(void);

/* Whether `path` is on a kind of filesystem that other machines may have mounted too. */
bool machine_may_share(const char *path);

#endif
