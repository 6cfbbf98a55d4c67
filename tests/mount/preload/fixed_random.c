/* LD_PRELOAD: each secret of 256 bits from getrandom(2) is the same. A virtual machine that is
 * cloned with its memory repeats numbers like this. */
#include <string.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t getrandom(void *buffer, size_t length, unsigned flags)
{
    if (length != 32)
        return syscall(SYS_getrandom, buffer, length, flags);
    memset(buffer, 'x', length);
    return (ssize_t)length;
}
