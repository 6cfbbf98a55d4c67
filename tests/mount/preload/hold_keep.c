/*
 * LD_PRELOAD: delays the request that turns a flock claim into a manual one while the file
 * $LOCKFS_TEST_FLAG exists. Writes a line into that file when the wait begins.
 */
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "fs/lockfs.h"

static void wait_while_exists(const char *path)
{
    const int fd = open(path, O_WRONLY | O_CLOEXEC);

    if (fd < 0)
        return;
    if (write(fd, "held\n", 5) != 5)
        abort();
    close(fd);
    while (access(path, F_OK) == 0)
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
}

int ioctl(int fd, unsigned long request, ...)
{
    const char *flag = getenv("LOCKFS_TEST_FLAG");
    uint64_t token;
    va_list args;

    va_start(args, request);
    void *argument = va_arg(args, void *);
    va_end(args);
    if (flag != NULL && request == LOCKFS_IOC_KEEP &&
        syscall(SYS_ioctl, fd, LOCKFS_IOC_TOKEN, &token) == 0)
        wait_while_exists(flag);
    return (int)syscall(SYS_ioctl, fd, request, argument);
}
