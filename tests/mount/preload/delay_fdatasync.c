/* LD_PRELOAD: fdatasync(2) takes one millisecond longer for each byte of the file
 * $LOCKFS_TEST_DELAY. Truncating the file also ends a long delay that has begun. */
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STEP_MS = 10 };

int fdatasync(int fd)
{
    const char *path = getenv("LOCKFS_TEST_DELAY");
    struct stat file;

    for (off_t ms = 0; path && stat(path, &file) == 0 && ms < file.st_size; ms += STEP_MS)
        usleep(1000 * (useconds_t)(file.st_size - ms < STEP_MS ? file.st_size - ms : STEP_MS));
    return (int)syscall(SYS_fdatasync, fd);
}
