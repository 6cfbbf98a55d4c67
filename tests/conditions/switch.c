/*
 * Configures the mutation of conditions from the environment, before a test begins:
 *
 *   CONDITIONS_SEEN=FILE  count in FILE how often each condition is false and true
 *   CONDITION="N F T MS"  condition N yields F instead of false and T instead of true,
 *                         and each process is killed after MS milliseconds of CPU time
 */
#include "switch.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <unistd.h>

int condition_mutated = -1;
int condition_results[2];
unsigned (*condition_seen)[2];

static long limit_ms;

static void limit_time(void)
{
    const struct itimerval limit = {.it_value = {limit_ms / 1000, limit_ms % 1000 * 1000}};
    setitimer(ITIMER_PROF, &limit, NULL);
}

/* Maps the file of counters. The mapping is shared, so a test's child processes are counted too. */
static void count_in(const char *path)
{
    const int fd = open(path, O_RDWR);
    if (fd < 0)
        abort();
    void *counts =
        mmap(NULL, (size_t)lseek(fd, 0, SEEK_END), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (counts == MAP_FAILED)
        abort();
    condition_seen = counts;
    close(fd);
}

__attribute__((constructor)) static void set_switch(void)
{
    const char *path = getenv("CONDITIONS_SEEN");
    char *next = getenv("CONDITION");
    if (path)
        count_in(path);
    if (!next)
        return;
    condition_mutated = (int)strtol(next, &next, 10);
    condition_results[0] = (int)strtol(next, &next, 10);
    condition_results[1] = (int)strtol(next, &next, 10);
    limit_ms = strtol(next, &next, 10);
    limit_time();
    pthread_atfork(NULL, NULL, limit_time);
}
