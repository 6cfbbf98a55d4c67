/*
 * LD_PRELOAD: stalls a new worker process of the daemon in setsid(2), its first call. If the file
 * $LOCKFS_TEST_FLAG exists, the worker writes its PID there and waits until the file is removed.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

pid_t setsid(void)
{
    const char *flag = getenv("LOCKFS_TEST_FLAG");
    const int file = flag ? open(flag, O_WRONLY | O_TRUNC | O_CLOEXEC) : -1;

    if (file >= 0) {
        dprintf(file, "%d", (int)getpid());
        close(file);
        while (access(flag, F_OK) == 0)
            usleep(10000);
    }
    return (pid_t)syscall(SYS_setsid);
}
