/* Checks the capabilities and the user namespace of this process. */
#include "privilege.h"

#include <linux/capability.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The fixed inode number that the kernel gives to the initial user namespace. */
#define FIRST_USER_NAMESPACE 0xEFFFFFFDU

bool privilege_has(int capability)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {{.effective = 0}};

    return syscall(SYS_capget, &header, sets) == 0 && (sets[0].effective & 1U << capability);
}

bool privilege_is_in_user_namespace(void)
{
    struct stat users;

    return stat("/proc/self/ns/user", &users) == 0 && users.st_ino != FIRST_USER_NAMESPACE;
}

bool privilege_is_root(void)
{
    struct stat top;

    return geteuid() == 0 &&
           (!privilege_is_in_user_namespace() || stat("/", &top) != 0 || top.st_uid == 0);
}
