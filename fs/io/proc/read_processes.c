/* A pass of the reader: lists the processes, and chooses which of their facts to read first. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "read_internal.h"

bool read_wants(struct seen_process *process, enum fact fact, uint64_t pass)
{
    if (!process)
        return false;
    process->reading.wanted_pass[fact] = MAX(process->reading.wanted_pass[fact], pass);
    return process->read_pass[fact] < pass;
}

static bool is_wanted(const struct seen_process *process, enum fact fact)
{
    return process->read_pass[fact] < process->reading.wanted_pass[fact];
}

/* Listing the processes */

static struct seen_process *add_process(struct facts *facts, DIR *all, const char *name,
                                        uint32_t pid)
{
    struct seen_process *process = facts_add_process(facts, pid);
    struct stat directory;

    if (!process)
        return NULL;
    /* A search of the mappings that has already begun skips this process. It would otherwise never
     * end on a machine that keeps starting processes. */
    process->read_pass[FACT_MAPPINGS] = facts->pass - 1;
    process->reading.task = pid;
    /* The owner of /proc/PID is a cheap way to learn whose time to spend on reading it. */
    if (fstatat(dirfd(all), name, &directory, 0) == 0)
        process->real = directory.st_uid;
    return process;
}

void read_begin_pass(struct reader *reader)
{
    struct facts *facts = &reader->facts;
    DIR *all = opendir("/proc");
    uint32_t pid;

    facts->pass++;
    facts->user_count = 0;
    facts_add_user(facts, 0);
    reader->is_listed = all != NULL;
    for (const struct dirent *name; all && (name = proc_next(all, &pid));) {
        struct seen_process *process = facts_pid(facts, pid);
        if (process && process->reading.proc_inode != name->d_ino)
            read__status(reader, process);
        if (!process || process->life == LIFE_GONE)
            process = add_process(facts, all, name->d_name, pid);
        if (!process) {
            reader->is_listed = false;
            continue;
        }
        process->reading.proc_inode = name->d_ino;
        process->reading.listed_pass = facts->pass;
        process->group = (uint32_t)getpgid((pid_t)pid);
    }
    for (uint32_t i = 0; reader->is_listed && i < facts->process_count; i++)
        if (facts->processes[i]->reading.listed_pass != facts->pass)
            facts->processes[i]->life = LIFE_GONE;
}

/* Frees the entries that nothing refers to: those of gone processes, or all of them. */
static void sweep(struct facts *facts, bool only_gone)
{
    for (uint32_t i = facts->process_count; i-- > 0;) {
        struct seen_process *process = facts->processes[i];
        bool is_kept = process->stopping.hold || (only_gone && process->life != LIFE_GONE);
        for (enum fence_verdict verdict = FENCE_RUN; verdict <= FENCE_KILL; verdict++)
            is_kept |= process->stopping.trees[verdict] != 0;
        if (!is_kept)
            facts_remove_process(facts, process);
    }
}

void read_forget(struct reader *reader)
{
    assert(!reader->facts.file_count);
    read__mappings(reader, 0);
    sweep(&reader->facts, false);
}

/* Reading their status */

static bool work_on_status(void *context, struct seen_process *process)
{
    read__status(context, process);
    return true;
}

/* Whether the parent that we know of has exited, so that the process must have a new one. */
static bool has_lost_parent(const struct facts *facts, const struct seen_process *process)
{
    const struct seen_process *parent = facts_pid(facts, process->parent);

    return process->parent && (!parent || parent->life == LIFE_ENDED);
}

enum urgency { NEW_AND_WANTED, NEW, OUT_OF_DATE, UP_TO_DATE };

static enum urgency urgency_of_status(const struct facts *facts, const struct seen_process *process)
{
    if (process->life == LIFE_UNREAD)
        return is_wanted(process, FACT_STATUS) ? NEW_AND_WANTED : NEW;
    if (process->life != LIFE_ALIVE)
        return UP_TO_DATE;
    return has_lost_parent(facts, process) || process->is_in_exec || is_wanted(process, FACT_STATUS)
               ? OUT_OF_DATE
               : UP_TO_DATE;
}

static void read_all_status(struct reader *reader, const struct read_needs *needs)
{
    const struct facts *facts = &reader->facts;
    struct fair_queue queue = {.facts = facts};

    for (enum urgency urgency = NEW_AND_WANTED; urgency < UP_TO_DATE; urgency++)
        for (uint32_t i = 0; i < facts->process_count; i++)
            if (urgency_of_status(facts, facts->processes[i]) == urgency)
                fair_queue_add(&queue, facts->processes[i]);
    reader->is_behind |= !fair_queue_run(&queue, needs->status_ms, work_on_status, reader);
}

/* Reading their descriptors */

static bool may_have_file(const struct seen_process *process, const struct read_needs *needs)
{
    return process->process.start >= needs->oldest_start ||
           process->reading.wanted_pass[FACT_DESCRIPTORS];
}

static bool has_old_descriptors(const struct seen_process *process, const struct read_needs *needs)
{
    const uint64_t pass = process->read_pass[FACT_DESCRIPTORS];

    return pass < needs->since_pass[FACT_DESCRIPTORS] ||
           (pass < needs->refresh_pass && !read__is_frozen(process, FACT_DESCRIPTORS));
}

static int compare_by_last_scan(const void *left, const void *right)
{
    const struct seen_process *a = *(struct seen_process *const *)left;
    const struct seen_process *b = *(struct seen_process *const *)right;

    if (a->read_pass[FACT_DESCRIPTORS] != b->read_pass[FACT_DESCRIPTORS])
        return a->read_pass[FACT_DESCRIPTORS] < b->read_pass[FACT_DESCRIPTORS] ? -1 : 1;
    /* The first look at one process goes before the rest of the first scan of another. */
    if (!a->read_pass[FACT_DESCRIPTORS] && !a->reading.scan_pass != !b->reading.scan_pass)
        return a->reading.scan_pass ? 1 : -1;
    return (a->process.pid > b->process.pid) - (a->process.pid < b->process.pid);
}

/* The wanted processes and the others each get their own time, and the process that has waited
 * longest goes first. New fences therefore cannot keep any process from being read. */
static void read_all_descriptors(struct reader *reader, const struct read_needs *needs)
{
    const struct facts *facts = &reader->facts;
    struct fair_queue wanted = {.facts = facts};
    struct fair_queue others = {.facts = facts};

    for (uint32_t i = 0; i < facts->file_count; i++) {
        struct seen_file *file = facts->files[i];
        for (uint32_t k = 0; file->needs_rereading && k < file->count; k++)
            if (!read__is_frozen(file->descriptors[k].process, FACT_DESCRIPTORS))
                read_wants(file->descriptors[k].process, FACT_DESCRIPTORS, facts->pass);
        file->needs_rereading = false;
    }
    if (facts->process_count)
        qsort(facts->processes, facts->process_count, sizeof(struct seen_process *),
              compare_by_last_scan);
    for (uint32_t i = 0; i < facts->process_count; i++) {
        struct seen_process *process = facts->processes[i];
        process->index = i;
        if (process->life != LIFE_ALIVE)
            continue;
        if (is_wanted(process, FACT_DESCRIPTORS))
            fair_queue_add(&wanted, process);
        else if (may_have_file(process, needs) && has_old_descriptors(process, needs))
            fair_queue_add(&others, process);
    }
    reader->is_behind |= !fair_queue_run(&wanted, needs->descriptors_ms, read__descriptors, reader);
    reader->is_behind |= !fair_queue_run(&others, needs->descriptors_ms, read__descriptors, reader);
}

/* What is still missing */

/* Whether a process may belong to the tree of another ordinary user, or may wait for its lock. */
static bool matters_to_others(const struct seen_process *process)
{
    return process->life == LIFE_UNREAD || process->is_in_exec || process->namespace_owner ||
           process->saved != process->real || process->reading.wanted_pass[FACT_DESCRIPTORS];
}

/* A status from an earlier pass is good enough, unless the process has got a new parent since. */
static bool lacks_status(const struct facts *facts, const struct seen_process *process)
{
    return process->process.start == START_UNKNOWN ||
           (process->read_pass[FACT_STATUS] < facts->pass && has_lost_parent(facts, process));
}

/* Notes the age of the oldest facts, so that read_lack() need not visit any process. */
static void summarize(struct reader *reader, const struct read_needs *needs)
{
    const struct facts *facts = &reader->facts;

    memset(reader->oldest, 0xff, sizeof reader->oldest);
    memset(reader->oldest_common, 0xff, sizeof reader->oldest_common);
    memset(reader->oldest_of_user, 0xff, sizeof reader->oldest_of_user);
    for (uint32_t i = 0; i < facts->process_count; i++) {
        const struct seen_process *process = facts->processes[i];
        uint64_t *of_user = reader->oldest_of_user[facts_quota_of(facts, process->real)];
        const uint64_t passes[FACT_KINDS] = {
            [FACT_STATUS] = lacks_status(facts, process) ? 0 : facts->pass,
            [FACT_DESCRIPTORS] =
                may_have_file(process, needs) ? process->read_pass[FACT_DESCRIPTORS] : facts->pass,
            [FACT_MAPPINGS] = process->read_pass[FACT_MAPPINGS]};
        for (enum fact fact = 0; fact < FACT_KINDS && process->life <= LIFE_ALIVE; fact++) {
            reader->oldest[fact] = MIN(reader->oldest[fact], passes[fact]);
            if (matters_to_others(process))
                reader->oldest_common[fact] = MIN(reader->oldest_common[fact], passes[fact]);
            if (!process->is_in_exec)
                of_user[fact] = MIN(of_user[fact], passes[fact]);
        }
    }
}

enum lack read_lack(const struct reader *reader, uint32_t uid,
                    const uint64_t since_pass[FACT_KINDS])
{
    const uint64_t *of_user = reader->oldest_of_user[facts_quota_of(&reader->facts, uid)];
    enum lack lack = LACKS_NOTHING;

    for (enum fact fact = 0; fact < FACT_KINDS; fact++) {
        if (!reader->is_listed || MIN(reader->facts.pass, of_user[fact]) < since_pass[fact])
            return LACKS_OWN;
        if ((uid ? reader->oldest_common : reader->oldest)[fact] < since_pass[fact])
            lack = LACKS_OTHERS;
    }
    return lack;
}

void read_finish_pass(struct reader *reader, const struct read_needs *needs)
{
    reader->is_behind = false;
    for (uint32_t i = 0; i < reader->facts.process_count; i++)
        facts_add_user(&reader->facts, reader->facts.processes[i]->real);
    read_all_status(reader, needs);
    read_all_descriptors(reader, needs);
    read__mappings(reader, needs->since_pass[FACT_MAPPINGS]);
    read__drop_old_descriptors(reader);
    sweep(&reader->facts, true); /* no descriptor refers to a gone process now */
    read__number_descriptions(reader);
    summarize(reader, needs);
}
