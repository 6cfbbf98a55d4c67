/*
 * LD_PRELOAD: open(2) and openat(2) of a path block while the file $LOCKFS_TEST_FLAG contains that
 * path. If $LOCKFS_TEST_STALLED is set, a call that blocks creates that directory.
 */
#undef _FORTIFY_SOURCE
#include <fcntl.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool is_stalled(const char *path)
{
    const char *flag = getenv("LOCKFS_TEST_FLAG");
    const int file = flag ? (int)syscall(SYS_openat, AT_FDCWD, flag, O_RDONLY | O_CLOEXEC) : -1;
    char text[256] = "";

    if (file < 0)
        return false;
    const bool is_named = read(file, text, sizeof text - 1) > 0 && strcmp(text, path) == 0;
    close(file);
    return is_named;
}

static int open_later(int directory, const char *path, int flags, va_list list)
{
    const int mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(list, int) : 0;
    const char *stalled = getenv("LOCKFS_TEST_STALLED");

    while (is_stalled(path)) {
        if (stalled)
            mkdir(stalled, 0700);
        usleep(10000);
    }
    return (int)syscall(SYS_openat, directory, path, flags, mode);
}

int open(const char *path, int flags, ...)
{
    va_list list;

    va_start(list, flags);
    const int file = open_later(AT_FDCWD, path, flags, list);
    va_end(list);
    return file;
}

int openat(int directory, const char *path, int flags, ...)
{
    va_list list;

    va_start(list, flags);
    const int file = open_later(directory, path, flags, list);
    va_end(list);
    return file;
}
