/* Lets a preloaded library intercept calls of syscall(2), such as those in fs/io/os/compat.c. */
#ifndef TESTS_MOUNT_PRELOAD_RAW_CALLS_H
#define TESTS_MOUNT_PRELOAD_RAW_CALLS_H

#include <dlfcn.h>
#include <stdarg.h>
#include <stdbool.h>
#include <unistd.h>

/* The including library defines this. To make a call fail, it sets errno and returns true. */
static bool refuses_call(long number, const long *arguments);

long syscall(long number, ...)
{
    static long (*next)(long, ...);
    long arguments[6];
    va_list list;

    if (!next)
        next = (long (*)(long, ...))dlsym(RTLD_NEXT, "syscall");
    va_start(list, number);
    for (int i = 0; i < 6; i++)
        arguments[i] = va_arg(list, long);
    va_end(list);
    if (refuses_call(number, arguments))
        return -1;
    return next(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4],
                arguments[5]);
}

#endif
