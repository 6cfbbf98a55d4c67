/* Finds the host name that another process sees. A container usually has one of its own. */
#ifndef FS_IO_MOUNT_HOST_NAME_H
#define FS_IO_MOUNT_HOST_NAME_H

#include "fs/node/events/events.h"

/* Returns the host names of the daemon and of the process `pid`. Reading the latter needs
 * CAP_SYS_ADMIN. Without it, that name is empty. */
struct host_names host_names_of(uint32_t pid);

#endif
