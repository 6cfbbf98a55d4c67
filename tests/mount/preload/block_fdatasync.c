/* LD_PRELOAD: fdatasync(2) does not return as long as the file $LOCKFS_TEST_FLAG exists. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd)
{
    const char *flag = getenv("LOCKFS_TEST_FLAG");
    while (flag && access(flag, F_OK) == 0)
        usleep(10000);
    return (int)syscall(SYS_fdatasync, fd);
}
