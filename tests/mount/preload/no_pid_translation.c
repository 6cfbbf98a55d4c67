/*
 * LD_PRELOAD: makes namespace ioctls fail, so that PIDs cannot be translated between namespaces, as
 * on Linux before 6.11.
 */
#include <errno.h>
#include <linux/nsfs.h>
#include <stdarg.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

int ioctl(int fd, unsigned long request, ...)
{
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    if (_IOC_TYPE(request) != NSIO)
        return (int)syscall(SYS_ioctl, fd, request, argument);
    errno = ENOTTY;
    return -1;
}
