/*
 * LD_PRELOAD: simulates a hardware clock while the file $LOCKFS_TEST_RTC exists. The file contains
 * the number of seconds by which that clock is ahead of the real time.
 */
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int open_rtc(void)
{
    char text[32] = "";
    const int ahead =
        (int)syscall(SYS_openat, AT_FDCWD, getenv("LOCKFS_TEST_RTC"), O_RDONLY | O_CLOEXEC);

    if (ahead < 0)
        return -1;
    const ssize_t len = read(ahead, text, sizeof text - 1);
    close(ahead);
    const int file = memfd_create("rtc", MFD_CLOEXEC);
    dprintf(file, "%lld\n", (long long)time(NULL) + (len > 0 ? strtoll(text, NULL, 10) : 0));
    lseek(file, 0, SEEK_SET);
    return file;
}

int open(const char *path, int flags, ...)
{
    va_list arguments;

    if (strcmp(path, "/sys/class/rtc/rtc0/since_epoch") == 0)
        return open_rtc();
    va_start(arguments, flags);
    const int mode =
        (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(arguments, int) : 0;
    va_end(arguments);
    return (int)syscall(SYS_openat, AT_FDCWD, path, flags | O_LARGEFILE, mode);
}

int open64(const char *path, int flags, ...) __attribute__((alias("open")));
