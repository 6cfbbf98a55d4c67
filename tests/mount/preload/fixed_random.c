/*
 * LD_PRELOAD: getrandom(2) returns the same bytes for every 256-bit secret. This imitates a virtual
 * machine that repeats random numbers because it was cloned with its memory.
 */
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
