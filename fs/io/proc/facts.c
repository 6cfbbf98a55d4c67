/* The hash tables of the processes and files that the finder knows. */
#include "facts.h"

#include <stdlib.h>

#include "fs/io/os/array.h"

struct seen_process *facts_add_process(struct facts *facts, uint32_t pid)
{
    struct seen_process **bucket = &facts->by_pid[pid % FACTS_BUCKETS];
    struct seen_process **all =
        array_grow(facts->processes, facts->process_count, sizeof(struct seen_process *));

    if (!all)
        return NULL;
    facts->processes = all;
    struct seen_process *process = malloc(sizeof *process);
    if (!process)
        return NULL;
    *process = (struct seen_process){.next_in_bucket = *bucket,
                                     .index = facts->process_count++,
                                     .process = {.pid = pid, .start = START_UNKNOWN}};
    all[process->index] = *bucket = process;
    return process;
}

struct seen_file *facts_add_file(struct facts *facts, uint64_t inode)
{
    struct seen_file **bucket = &facts->by_inode[inode % FACTS_BUCKETS];
    struct seen_file **all =
        array_grow(facts->files, facts->file_count, sizeof(struct seen_file *));

    if (!all)
        return NULL;
    facts->files = all;
    struct seen_file *file = malloc(sizeof *file);
    if (!file)
        return NULL;
    *file =
        (struct seen_file){.next_in_bucket = *bucket, .index = facts->file_count++, .inode = inode};
    all[file->index] = *bucket = file;
    return file;
}

bool facts_add_descriptor(struct seen_file *file, struct seen_descriptor descriptor)
{
    struct seen_descriptor *all = array_grow(file->descriptors, file->count, sizeof *all);

    if (!all)
        return false;
    file->descriptors = all;
    all[file->count++] = descriptor;
    file->has_changed = true;
    return true;
}

void facts_remove_process(struct facts *facts, struct seen_process *process)
{
    struct seen_process **link = &facts->by_pid[process->process.pid % FACTS_BUCKETS];

    while (*link != process)
        link = &(*link)->next_in_bucket;
    *link = process->next_in_bucket;
    facts->processes[process->index] = facts->processes[--facts->process_count];
    facts->processes[process->index]->index = process->index;
    free(process);
}

void facts_remove_file(struct facts *facts, struct seen_file *file)
{
    struct seen_file **link = &facts->by_inode[file->inode % FACTS_BUCKETS];

    while (*link != file)
        link = &(*link)->next_in_bucket;
    *link = file->next_in_bucket;
    facts->files[file->index] = facts->files[--facts->file_count];
    facts->files[file->index]->index = file->index;
    free(file->descriptors);
    free(file);
}

void facts_clear(struct facts *facts)
{
    for (uint32_t i = facts->file_count; i-- > 0;)
        facts_remove_file(facts, facts->files[i]);
    for (uint32_t i = facts->process_count; i-- > 0;)
        facts_remove_process(facts, facts->processes[i]);
    free(facts->files);
    free(facts->processes);
    facts->files = NULL;
    facts->processes = NULL;
}

struct seen_process *facts_pid(const struct facts *facts, uint32_t pid)
{
    struct seen_process *process = facts->by_pid[pid % FACTS_BUCKETS];

    while (process && (process->process.pid != pid || process->life == LIFE_GONE))
        process = process->next_in_bucket;
    return process;
}

struct seen_process *facts_process(const struct facts *facts, struct process_id id)
{
    struct seen_process *process = facts_pid(facts, id.pid);

    return process && process->life == LIFE_ALIVE && process->process.start == id.start ? process
                                                                                        : NULL;
}

struct seen_file *facts_file(const struct facts *facts, uint64_t inode)
{
    struct seen_file *file = facts->by_inode[inode % FACTS_BUCKETS];

    while (file && file->inode != inode)
        file = file->next_in_bucket;
    return file;
}

size_t facts_quota_of(const struct facts *facts, uint32_t uid)
{
    size_t i = 0;

    while (i < facts->user_count && facts->users[i] != uid)
        i++;
    return i;
}

void facts_add_user(struct facts *facts, uint32_t uid)
{
    if (facts_quota_of(facts, uid) == facts->user_count &&
        facts->user_count < LIMIT_FINDER_USERS - 1)
        facts->users[facts->user_count++] = uid;
}

static bool may_signal(uint32_t uid, const struct seen_process *process)
{
    return !uid || uid == process->real || uid == process->saved || uid == process->namespace_owner;
}

bool facts_users_may_signal(const struct fence *fence, const struct seen_process *process)
{
    return may_signal(fence->users.effective, process) ||
           may_signal(fence_real_uid(fence), process);
}

bool facts_may_stop(const struct fence *fence, const struct seen_process *process)
{
    const struct process_id taker =
        fence->processes[fence->kind == FENCE_LOCKFILE ? 0 : FENCE_LOCKER_AT];

    return may_signal(fence->users.breaker, process) &&
           ((taker.pid == process->process.pid && taker.start == process->process.start) ||
            facts_users_may_signal(fence, process));
}
