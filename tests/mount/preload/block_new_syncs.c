/*
 * LD_PRELOAD: while the file $LOCKFS_TEST_FLAG exists, fsync(2) and fdatasync(2) block in every
 * process except the one whose PID is in that file.
 */
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool is_blocked(void)
{
    const char *flag = getenv("LOCKFS_TEST_FLAG");
    char pid[16] = "";
    const int file = flag ? open(flag, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return false;
    const ssize_t len = read(file, pid, sizeof pid - 1);
    close(file);
    return len > 0 && strtol(pid, NULL, 10) != getpid();
}

static int sync_later(long call, int fd)
{
    while (is_blocked())
        usleep(10000);
    return (int)syscall(call, fd);
}

int fsync(int fd)
{
    return sync_later(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    return sync_later(SYS_fdatasync, fd);
}
