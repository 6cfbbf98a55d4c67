/* LD_PRELOAD: makes /proc/locks endless, so that a reader never reaches the end of the file. */
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

FILE *fopen(const char *path, const char *mode)
{
    FILE *(*real)(const char *, const char *);

    *(void **)&real = dlsym(RTLD_NEXT, "fopen");
    return real(strcmp(path, "/proc/locks") == 0 ? "/dev/zero" : path, mode);
}
