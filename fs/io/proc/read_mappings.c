/*
 * Searches the memory mappings of processes for the files whose lock holders are being fenced. A
 * mapping keeps a file open, and therefore locked, even after its last descriptor is closed.
 *
 * Reading /proc/PID/maps waits for a kernel lock that the target process can hold indefinitely, and
 * only a fatal signal interrupts the wait. A child process, the scanner, therefore does the reading
 * with a timer set, and reports through a pipe. If the timer kills the scanner, a new one continues
 * with the remaining processes.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "finder_internal.h"
#include "fs/base/inode_numbers.h"

struct finding {
    uint64_t pid;
    uint64_t inode; /* a mapped file, or 0 to announce that the scanner is starting on `pid` */
};

/* Code that runs in the scanner process */

static void report(int pipe, uint32_t pid, uint64_t inode)
{
    const struct finding finding = {pid, inode};

    if (write(pipe, &finding, sizeof finding) != sizeof finding)
        _exit(1);
}

/* Returns the inode in a line of /proc/PID/maps, or 0 if the file is on another device. A line
 * begins with "ADDRESSES PERMISSIONS OFFSET MAJOR:MINOR INODE". */
static uint64_t inode_in(const char *line, uint64_t device)
{
    char *end;

    for (int i = 0; i < 3 && line; i++)
        line = strchr(line + 1, ' ');
    if (!line)
        return 0;
    const unsigned high = (unsigned)strtoul(line, &end, 16);
    const unsigned low = *end == ':' ? (unsigned)strtoul(end + 1, &end, 16) : 0;
    return makedev(high, low) == device ? ino_true(strtoull(end, NULL, 10)) : 0;
}

static void scan_process(const struct finder *finder, const struct entry *entry, int pipe)
{
    const struct itimerval timer = {.it_value.tv_usec = 1000L * LIMIT_FINDER_MAPS_MS};
    char path[PROC_PATH_BYTES];
    char *line = NULL;
    size_t size = 0;
    uint64_t last = 0;

    setitimer(ITIMER_REAL, &timer, NULL);
    report(pipe, entry->pid, 0);
    proc_path(entry->task, "maps", path);
    FILE *maps = fopen(path, "re");
    if (!maps)
        return;
    while (getline(&line, &size, maps) > 0) {
        const uint64_t inode = inode_in(line, finder->device);
        if (inode && inode != last && finder__is_wanted(finder, inode))
            report(pipe, entry->pid, last = inode);
    }
    free(line);
    fclose(maps);
}

static bool is_due(const struct entry *entry, uint64_t wanted_round)
{
    return entry->mapped_round < wanted_round && entry->read_round && !entry->is_gone;
}

static _Noreturn void scan(const struct finder *finder, uint64_t wanted_round, int pipe)
{
    sigset_t none;

    signal(SIGALRM, SIG_DFL);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    for (const struct entry *entry = finder->entries; entry; entry = entry->next)
        if (is_due(entry, wanted_round))
            scan_process(finder, entry, pipe);
    _exit(0);
}

/* Code that runs in the parent */

static void start_scanner(struct finder *finder, uint64_t wanted_round)
{
    const struct entry *entry = finder->entries;
    int ends[2];

    while (entry && !is_due(entry, wanted_round))
        entry = entry->next;
    if (!entry || pipe2(ends, O_CLOEXEC) != 0)
        return;
    const pid_t child = fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0 ? fork() : -1;
    if (child == 0)
        scan(finder, wanted_round, ends[1]);
    close(ends[1]);
    if (child > 0)
        finder->scanner = (struct scanner){.pid = child, .pipe = ends[0], .round = finder->round};
    else
        close(ends[0]);
}

void finder__stop_scanner(struct finder *finder)
{
    const pid_t pid = finder->scanner.pid;

    if (!pid)
        return;
    /* Kill the scanner only if it is still our child. finder_round() may already have reaped it,
     * and its PID may have been reused. */
    if (waitpid(pid, NULL, WNOHANG) == 0 && kill(pid, SIGKILL) == 0)
        waitpid(pid, NULL, 0);
    close(finder->scanner.pipe);
    finder->scanner = (struct scanner){.pid = 0};
}

static void add_mapper(struct proc_tree *tree, const struct entry *entry)
{
    if (tree->mapper_count && tree->mappers[tree->mapper_count - 1].pid == entry->pid)
        return;
    struct process_id *mappers = array_grow(tree->mappers, tree->mapper_count, sizeof *mappers);
    if (!mappers)
        return;
    tree->mappers = mappers;
    mappers[tree->mapper_count++] = (struct process_id){entry->pid, entry->stat.process.start};
}

static void take_finding(struct finder *finder, const struct finding *finding)
{
    struct entry *entry = finder__look_up(finder, (uint32_t)finding->pid);

    finder->scanner.reads = (uint32_t)finding->pid;
    if (!entry)
        return;
    entry->mapped_round = MAX(entry->mapped_round, finder->scanner.round);
    for (size_t i = 0; finding->inode && i < finder->tree_count; i++) {
        struct proc_tree *tree = &finder->trees[i];
        if (tree->shown.fence.inode == finding->inode && tree->wide_round &&
            tree->wide_round <= finder->scanner.round)
            add_mapper(tree, entry);
    }
}

void finder__search_mappings(struct finder *finder)
{
    uint64_t wanted_round = 0;
    struct finding findings[LIMIT_FINDER_FINDINGS];

    for (size_t i = 0; i < finder->tree_count; i++)
        if (finder->trees[i].due_ms != UINT64_MAX)
            wanted_round = MAX(wanted_round, finder->trees[i].wide_round);
    if (finder->scanner.pid) {
        const ssize_t len = read(finder->scanner.pipe, findings, sizeof findings);
        for (ssize_t i = 0; i < len / (ssize_t)sizeof *findings; i++)
            take_finding(finder, &findings[i]);
        if (len == 0 || !wanted_round)
            finder__stop_scanner(finder);
    }
    if (!finder->scanner.pid && wanted_round)
        start_scanner(finder, wanted_round);
}
