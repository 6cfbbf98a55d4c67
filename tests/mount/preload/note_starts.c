/*
 * LD_PRELOAD for cron, used together with still_clock.c: instead of starting a job, appends cron's
 * time and the job's command to the file /run/starts.
 */
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

/* cron calls this with the shell, "-c" and the command. */
int execle(const char *path, const char *shell, ...)
{
    va_list arguments;

    (void)path;
    va_start(arguments, shell);
    (void)va_arg(arguments, const char *);
    const char *command = va_arg(arguments, const char *);
    va_end(arguments);
    dprintf(open("/run/starts", O_WRONLY | O_APPEND | O_CLOEXEC), "%lld %s\n",
            (long long)time(NULL), command);
    _exit(0);
}
