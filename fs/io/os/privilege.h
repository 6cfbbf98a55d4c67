/* Determines which of root's privileges this process has. */
#ifndef FS_IO_OS_PRIVILEGE_H
#define FS_IO_OS_PRIVILEGE_H

#include <stdbool.h>

/* Whether a capability such as CAP_KILL is in the effective set. Works only for the first 32
 * capabilities. */
bool privilege_has(int capability);

/* Whether this process is in a user namespace other than the initial one. Its capabilities then do
 * not apply to the whole machine. */
bool privilege_is_in_user_namespace(void);

/* Whether this process runs as root. The root of a container, who owns the container's files,
 * counts. An ordinary user who has become UID 0 through `unshare -r` does not. */
bool privilege_is_root(void);

#endif
