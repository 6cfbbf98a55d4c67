/*
 * Maintains the finder's table of all processes on this machine, and the per-user quotas on search
 * time. The table is kept for as long as any process tree is being fenced, so that each round reads
 * only new processes and those it is about to stop.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/nsfs.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "finder_internal.h"
#include "fs/io/os/clock.h"

void finder__renew_budgets(struct finder *finder)
{
    memset(finder->budgets, 0, sizeof finder->budgets);
    finder->budget_count = 1; /* slot 0 is reserved for root */
    finder->charged_user = NULL;
}

bool finder__may_work(struct finder *finder, uint32_t uid)
{
    const uint64_t now_ns = clock_ns();
    size_t i = 0;

    if (finder->charged_user)
        finder->charged_user->spent_ns += now_ns - finder->charged_ns;
    while (i < finder->budget_count && finder->budgets[i].uid != uid)
        i++;
    if (i == finder->budget_count && i < LIMIT_FINDER_USERS)
        finder->budgets[finder->budget_count++].uid = uid;
    finder->charged_user = &finder->budgets[i];
    finder->charged_ns = now_ns;
    const bool is_spent =
        finder->charged_user->spent_ns >= LIMIT_FINDER_ROUND_MS * UINT64_C(1000000);
    finder->is_behind |= is_spent;
    return !is_spent;
}

struct entry *finder__look_up(const struct finder *finder, uint32_t pid)
{
    struct entry *entry = finder->buckets[pid % FINDER_BUCKETS];

    while (entry && (entry->pid != pid || entry->is_gone))
        entry = entry->next_in_bucket;
    return entry;
}

struct entry *finder__find(struct finder *finder, struct process_id id)
{
    struct entry *entry = finder__look_up(finder, id.pid);

    return entry && finder__refresh(finder, entry) && entry->stat.process.start == id.start ? entry
                                                                                            : NULL;
}

/* Returns the owner of the outermost user namespace that contains the thread and is nested in ours,
 * or 0 if there is none. The loop ends at our own namespace, because the kernel refuses to return
 * its parent. */
static uint32_t read_namespace_owner(uint32_t tid)
{
    char path[PROC_PATH_BYTES];
    uid_t owner = 0;

    proc_path(tid, "ns/user", path);
    for (int inner = open(path, O_RDONLY | O_CLOEXEC); inner >= 0;) {
        const int outer = ioctl(inner, NS_GET_PARENT);
        if (outer >= 0 && ioctl(inner, NS_GET_OWNER_UID, &owner) != 0)
            owner = 0;
        close(inner);
        inner = outer;
    }
    return owner;
}

bool finder__read(const struct finder *finder, struct entry *entry)
{
    struct proc_stat stat = entry->stat;
    const uint64_t start = stat.process.start;

    int error = entry->is_gone ? -ESRCH : proc_read_status(entry->pid, &entry->status);
    if (!error && !entry->status.is_in_exec)
        error = proc_read_stat(entry->pid, &stat);
    entry->is_gone = error == -ESRCH || (start != START_UNKNOWN && start != stat.process.start);
    if (entry->is_gone)
        return false;
    entry->read_round = finder->round;
    entry->stat = stat;
    entry->task = entry->pid;
    if (error)
        entry->stat.state = 'X'; /* treat an unreadable process as dead, so that it is left alone */
    if (error || proc_has_ended(&stat))
        return false;
    if (stat.state == 'Z') {
        DIR *threads = proc_list(entry->pid, "task");
        for (uint32_t tid; proc_next(threads, &tid);)
            if (entry->task == entry->pid)
                entry->task = tid;
    }
    if (!entry->status.is_in_exec)
        entry->namespace_owner = entry->status.real ? read_namespace_owner(entry->task) : 0;
    return true;
}

bool finder__refresh(const struct finder *finder, struct entry *entry)
{
    if (entry->read_round != finder->round)
        return finder__read(finder, entry);
    return !entry->is_gone && !proc_has_ended(&entry->stat);
}

static struct entry *add(struct finder *finder, uint32_t pid)
{
    struct entry **bucket = &finder->buckets[pid % FINDER_BUCKETS];
    struct entry *entry = malloc(sizeof *entry);
    char path[PROC_PATH_BYTES];
    struct stat directory;

    if (!entry)
        return NULL;
    *entry = (struct entry){.next = finder->entries,
                            .next_in_bucket = *bucket,
                            .pid = pid,
                            .mapped_round = finder->round - 1,
                            .stat.process = {.pid = pid, .start = START_UNKNOWN}};
    /* The owner of /proc/PID is a cheap way to learn whose quota to charge for reading the
     * process. */
    proc_path(pid, "", path);
    if (stat(path, &directory) == 0)
        entry->status.real = directory.st_uid;
    finder->entries = *bucket = entry;
    return entry;
}

static void list_processes(struct finder *finder)
{
    DIR *processes = opendir("/proc");
    uint32_t pid;

    finder->is_listed = processes != NULL;
    for (const struct dirent *name; (name = proc_next(processes, &pid));) {
        struct entry *entry = finder__look_up(finder, pid);
        if (entry && entry->proc_inode != name->d_ino)
            finder__read(finder, entry);
        if (!entry || entry->is_gone)
            entry = add(finder, pid);
        if (!entry) {
            finder->is_listed = false;
            continue;
        }
        entry->proc_inode = name->d_ino;
        entry->listed_round = finder->round;
    }
}

static struct entry *parent_of(const struct finder *finder, const struct entry *entry)
{
    struct entry *parent = finder__look_up(finder, entry->status.parent);

    return parent && !proc_has_ended(&parent->stat) ? parent : NULL;
}

void finder__scan_processes(struct finder *finder)
{
    list_processes(finder);
    for (struct entry *entry = finder->entries; entry; entry = entry->next) {
        entry->children = entry->followers = NULL;
        if (entry->listed_round != finder->round && finder->is_listed)
            entry->is_gone = true;
    }
    finder__renew_budgets(finder);
    for (struct entry *entry = finder->entries; entry; entry = entry->next) {
        const bool is_orphan = entry->status.parent && !parent_of(finder, entry);
        if ((!entry->read_round || entry->status.is_in_exec || is_orphan) &&
            finder__may_work(finder, entry->status.real))
            finder__refresh(finder, entry);
        if (entry->is_gone)
            continue;
        struct entry *parent = parent_of(finder, entry);
        if (parent) {
            entry->next_child = parent->children;
            parent->children = entry;
        }
        entry->stat.group = (uint32_t)getpgid((pid_t)entry->pid);
        struct entry *leader = finder__look_up(finder, entry->stat.group);
        if (leader) {
            entry->next_follower = leader->followers;
            leader->followers = entry;
        }
    }
}

void finder__sweep(struct finder *finder, bool all)
{
    size_t kept = 0;

    for (size_t i = 0; i < finder->descriptor_count && !all; i++)
        if (!finder->descriptors[i].entry->is_gone)
            finder->descriptors[kept++] = finder->descriptors[i];
    finder->descriptor_count = kept;
    for (struct entry **link = &finder->entries, *entry; (entry = *link);) {
        struct entry **bucket = &finder->buckets[entry->pid % FINDER_BUCKETS];
        const struct entry *reuser = entry->is_gone ? finder__look_up(finder, entry->pid) : NULL;
        /* If another traced process has reused this dead process's PID, forget that the dead
         * process was paused. Resuming works by PID, and would resume the new process instead. */
        if (reuser && reuser->hold)
            entry->hold = HOLD_NONE;
        if (entry->pauses || entry->hold || !(all || entry->is_gone)) {
            link = &entry->next;
            continue;
        }
        while (*bucket != entry)
            bucket = &(*bucket)->next_in_bucket;
        *bucket = entry->next_in_bucket;
        *link = entry->next;
        free(entry);
    }
}

bool finder__is_older(const struct entry *entry, struct process_id than)
{
    /* Start times have a resolution of 10 ms. Within one tick the lower PID is older, unless the
     * PIDs have wrapped around. */
    const int64_t half_of_least_pid_max = 16384;
    const int64_t ahead = (int64_t)than.pid - entry->pid;

    if (entry->stat.process.start != than.start)
        return entry->stat.process.start < than.start;
    return ahead > 0 ? ahead < half_of_least_pid_max : ahead < -half_of_least_pid_max;
}

bool finder__users_may_signal(const struct fence *fence, const struct entry *entry)
{
    for (size_t i = 0; i < FENCE_USERS; i++) {
        const uint32_t user = fence->users[i];
        if (user && user != entry->status.real && user != entry->status.saved &&
            user != entry->namespace_owner)
            return false;
    }
    return true;
}
