/* LD_PRELOAD: pidfd_open(2) refuses PIDFD_THREAD, as Linux before 6.9 does. Each refusal creates
 * the file $LOCKFS_TEST_FLAG. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/pidfd.h>
#include <sys/syscall.h>
#include <unistd.h>

int pidfd_open(pid_t pid, unsigned flags)
{
    const unsigned pidfd_thread = O_EXCL;
    const char *flag = getenv("LOCKFS_TEST_FLAG");
    if (!(flags & pidfd_thread))
        return (int)syscall(SYS_pidfd_open, pid, flags);
    if (flag)
        close(open(flag, O_CREAT | O_WRONLY | O_CLOEXEC, 0666));
    errno = EINVAL;
    return -1;
}
