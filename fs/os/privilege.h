/* Which of the privileges of root this process has. */
#ifndef FS_OS_PRIVILEGE_H
#define FS_OS_PRIVILEGE_H

#include <stdbool.h>

/* Whether one of the first 32 capabilities, such as CAP_KILL, is in effect. */
bool privilege_has(int capability);

/* In a user namespace, capabilities do not apply to the whole machine. */
bool privilege_is_in_user_namespace(void);

/* False for an ordinary user, even as user 0 of a user namespace that `unshare -r` has made. True
 * for root of a container, who owns its files. */
bool privilege_is_root(void);

#endif
