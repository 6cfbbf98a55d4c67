/*
 * LD_PRELOAD: a process that compares the name $SLOW_NAME spins while the file $SLOW_WHILE exists.
 * This lets a test make one log entry arbitrarily slow for every daemon that applies it.
 */
#include <stdlib.h>
#include <unistd.h>

int memcmp(const void *one, const void *other, size_t len);

static const char *slow_name = "";

__attribute__((constructor)) static void prepare(void)
{
    const char *name = getenv("SLOW_NAME");
    slow_name = name ? name : "";
}

static int compare(const unsigned char *one, const unsigned char *other, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (one[i] != other[i])
            return one[i] - other[i];
    return 0;
}

int memcmp(const void *one, const void *other, size_t len)
{
    size_t same = 0;
    while (same < len && slow_name[same] && slow_name[same] == ((const char *)one)[same])
        same++;
    const char *path = same && same == len && !slow_name[same] ? getenv("SLOW_WHILE") : NULL;
    while (path && access(path, F_OK) == 0)
        ;
    return compare(one, other, len);
}
