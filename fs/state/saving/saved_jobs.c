/* Jobs and their runs in snapshots, digests and backups. All three follow the same lists. */
#include <assert.h>
#include <string.h>

#include "backup.h"
#include "snapshot.h"

/* clang-format off */
/* The members that a backup has, in the order of its lines. */
#define JOB_NUMBERS(X)                                                                             \
    X(uid) X(is_shared) X(first_ms) X(last_success_ms) X(runs) X(failures) X(period_begin_s)       \
    X(period_end_s) X(known_from_s) X(tallies_count)
#define JOB_TEXTS(X) X(period) X(zone)
#define TALLY_NUMBERS(X)                                                                           \
    X(begin_s) X(end_s) X(first_due_s) X(last_due_s) X(success_due_s) X(attempts) X(is_done)       \
    X(by_others)
#define RUN_NUMBERS(X)                                                                             \
    X(token) X(uid) X(due_s) X(period_begin_s) X(period_end_s) X(start_ms) X(stop_ms) X(end)       \
    X(code) X(is_overtime)
#define RUN_TEXTS(X) X(node_name) X(command) X(reason)
/* Release 0.9.0 lacks these, so digests and backups have them only if one of them is not 0. */
#define RUN_MARKS(X) X(identity) X(is_by_hand) X(is_broken)
/* The members that have a meaning only within one cluster, and so are in no backup. */
#define JOB_IDS(X) X(id) X(lock) X(learner)
#define RUN_IDS(X) X(id) X(node) X(incarnation) X(begin_seq)
/* The members that only tell whether a job is overdue. Release 0.9.0 lacks them, so a digest has
 * only those that are not 0, and a backup has none if all are. */
#define JOB_HEALTH(X) X(longest_gap_s) X(attempts_max) X(retry_pause_s) X(paused_ms) X(resumed_ms)
/* clang-format on */

/* Sets a member, and yields whether the number fits into it. */
#define SET(member, number)                                                                        \
    ((member) = (__typeof__(member))(number), (uint64_t)(member) == (number))

static_assert(sizeof(((lockfs_SnapshotJob *)0)->path.bytes) == LIMIT_JOB_PATH_BYTES &&
                  sizeof(((lockfs_SnapshotJob *)0)->tallies) ==
                      LIMIT_JOB_PERIODS * sizeof(lockfs_SnapshotTally),
              "wire/lockfs.options");

/* What the arithmetic of jobs/jobs.c relies on. */
static bool is_time(int64_t time_s)
{
    return time_s >= 0 && time_s <= LIMIT_JOB_TIME_S;
}

static bool is_tally(const struct job_tally *tally)
{
    return tally->attempts && is_time(tally->begin_s) && tally->begin_s <= tally->first_due_s &&
           tally->first_due_s <= tally->last_due_s && tally->last_due_s < tally->end_s &&
           is_time(tally->end_s);
}

static bool is_job(const struct job *job)
{
    bool is_valid = job->path_len && job->path[0] == '/' && is_time(job->period_begin_s) &&
                    is_time(job->period_end_s) && job->tallies_count <= LIMIT_JOB_PERIODS;
    for (uint32_t i = 0; is_valid && i < job->tallies_count; i++)
        is_valid = is_tally(&job->tallies[i]);
    return is_valid;
}

static bool is_run(const struct run *run)
{
    return (unsigned)run->end < RUN_UNDONE && is_time(run->due_s) && is_time(run->period_begin_s) &&
           is_time(run->period_end_s);
}

static bool has_marks(const struct run *run)
{
    return run->identity || run->is_by_hand || run->is_broken;
}

#define OR_IS_SET(name) || job->name

static bool has_health(const struct job *job)
{
    return false JOB_HEALTH(OR_IS_SET);
}

/* Snapshots */

#define SAVE_NUMBER(name) to->name = (__typeof__(to->name))from->name;
#define COPY_TEXT(name)                                                                            \
    static_assert(sizeof to->name == sizeof from->name, "wire/lockfs.options");                    \
    lock_table__set_text(to->name, sizeof to->name, (struct span){from->name, strlen(from->name)});
#define RESTORE_NUMBER(name) fits &= SET(to->name, from->name);

static void save_tally(const struct job_tally *from, lockfs_SnapshotTally *to)
{
    TALLY_NUMBERS(SAVE_NUMBER)
    to->is_early = from->is_early;
}

bool lock_table__save_job(const struct lock_table *table, struct lock_table_cursor *cursor,
                          lockfs_SnapshotJob *to)
{
    cursor->slot =
        cursor->slot ? job_at(table, cursor->slot)->in_order.next : table->jobs_in_order.head;
    if (!cursor->slot)
        return false;
    const struct job *from = job_at(table, cursor->slot);
    JOB_IDS(SAVE_NUMBER)
    to->account = payer_number(from->payer);
    JOB_NUMBERS(SAVE_NUMBER)
    JOB_HEALTH(SAVE_NUMBER)
    JOB_TEXTS(COPY_TEXT)
    for (uint32_t i = 0; i < from->tallies_count; i++)
        save_tally(&from->tallies[i], &to->tallies[i]);
    to->path.size = (pb_size_t)from->path_len;
    memcpy(to->path.bytes, from->path, from->path_len);
    return true;
}

/* The runs of one job follow those of another. `cursor->lock` is the slot of the job. */
bool lock_table__save_run(const struct lock_table *table, struct lock_table_cursor *cursor,
                          lockfs_SnapshotRun *to)
{
    cursor->slot = cursor->slot ? run_at(table, cursor->slot)->in_job.next : 0;
    while (!cursor->slot) {
        cursor->lock =
            cursor->lock ? job_at(table, cursor->lock)->in_order.next : table->jobs_in_order.head;
        if (!cursor->lock)
            return false;
        cursor->slot = job_at(table, cursor->lock)->kept_runs.head;
    }
    const struct run *from = run_at(table, cursor->slot);
    to->job = job_at(table, from->job)->id;
    RUN_IDS(SAVE_NUMBER)
    to->account = payer_number(from->payer);
    RUN_NUMBERS(SAVE_NUMBER)
    RUN_MARKS(SAVE_NUMBER)
    RUN_TEXTS(COPY_TEXT)
    return true;
}

static bool restore_tally(const lockfs_SnapshotTally *from, struct job_tally *to)
{
    bool fits = true;
    TALLY_NUMBERS(RESTORE_NUMBER)
    to->is_early = from->is_early;
    return fits;
}

bool lock_table__restore_job(struct lock_table *table, const lockfs_SnapshotJob *from)
{
    struct job job = {.path_len = from->path.size};
    struct job *to = &job;
    bool fits = from->path.size <= sizeof job.path;
    JOB_IDS(RESTORE_NUMBER)
    to->payer = payer_from_number(from->account);
    JOB_NUMBERS(RESTORE_NUMBER)
    JOB_HEALTH(RESTORE_NUMBER)
    JOB_TEXTS(COPY_TEXT)
    for (uint32_t i = 0; i < job.tallies_count; i++)
        fits &= restore_tally(&from->tallies[i], &job.tallies[i]);
    if (fits)
        memcpy(job.path, from->path.bytes, job.path_len);
    return fits && is_job(&job) && job.id < table->next_id &&
           !lock_table__job(table, (struct span){job.path, job.path_len}, !job.uid) &&
           lock_table__put_job(table, &job);
}

bool lock_table__restore_run(struct lock_table *table, const lockfs_SnapshotRun *from)
{
    struct run run = {.job = lock_table__job_by_id(table, from->job)};
    struct run *to = &run;
    bool fits = true;
    RUN_IDS(RESTORE_NUMBER)
    to->payer = payer_from_number(from->account);
    RUN_NUMBERS(RESTORE_NUMBER)
    RUN_MARKS(RESTORE_NUMBER)
    RUN_TEXTS(COPY_TEXT)
    if (!fits || !run.job || !is_run(&run) || run.id >= table->next_id ||
        run.id <= run_at(table, job_at(table, run.job)->kept_runs.tail)->id ||
        (run.end == RUN_UNDER_WAY && table->used[POOL_RUNS] == runs_under_way_max(&table->limits)))
        return false;
    lock_table__put_run(table, &run);
    return true;
}

/* Digests */

#define MIX_NUMBER(name) digest = hash_number(digest ^ (uint64_t)from->name) + 1;
#define MIX_IF_SET(name)                                                                           \
    digest = from->name ? hash_number(digest ^ (uint64_t)from->name) + 1 : digest;
#define MIX_TEXT(name) digest = hash_bytes(digest, from->name, strlen(from->name)) + 1;

static uint64_t mix_tally(uint64_t digest, const struct job_tally *from)
{
    TALLY_NUMBERS(MIX_NUMBER)
    return digest + from->is_early;
}

static uint64_t mix_run(uint64_t digest, const struct run *from)
{
    RUN_IDS(MIX_NUMBER)
    digest = hash_number(digest ^ payer_number(from->payer)) + 1;
    RUN_NUMBERS(MIX_NUMBER)
    RUN_TEXTS(MIX_TEXT)
    if (has_marks(from)) {
        RUN_MARKS(MIX_NUMBER)
    }
    return digest;
}

uint64_t lock_table__mix_jobs(const struct lock_table *table, uint64_t digest)
{
    digest ^= (uint64_t)table->jobs_dropped_s;
    for (const struct job *from = lock_table_next_job(table, 0); from;
         from = lock_table_next_job(table, from->id)) {
        JOB_IDS(MIX_NUMBER)
        digest = hash_number(digest ^ payer_number(from->payer)) + 1;
        JOB_NUMBERS(MIX_NUMBER)
        JOB_HEALTH(MIX_IF_SET)
        JOB_TEXTS(MIX_TEXT)
        digest = hash_bytes(digest, from->path, from->path_len);
        for (uint32_t i = 0; i < from->tallies_count; i++)
            digest = mix_tally(digest, &from->tallies[i]);
        for (uint32_t slot = from->kept_runs.head; slot; slot = run_at(table, slot)->in_job.next)
            digest = mix_run(digest, run_at(table, slot));
    }
    return digest;
}

/* Writing a backup */

/* A text may be empty, so a colon precedes it. */
static void add_text(struct text *line, const char *text)
{
    text_string(line, " :");
    text_field(line, (struct span){text, strlen(text)});
}

#define ADD_NUMBER(name) text_next_number(line, (uint64_t)from->name);
#define ADD_TEXT(name)   add_text(line, from->name);

static void add_tally(const struct job_tally *from, struct text *line)
{
    TALLY_NUMBERS(ADD_NUMBER)
}

static void add_job(const struct lock_table *table, const struct job *from, struct text *line)
{
    text_string(line, "job ");
    text_field(line, (struct span){from->path, from->path_len});
    text_next_number(line, lock_table__lock(table, from->lock) != 0);
    JOB_NUMBERS(ADD_NUMBER)
    JOB_TEXTS(ADD_TEXT)
    for (uint32_t i = 0; i < from->tallies_count; i++)
        add_tally(&from->tallies[i], line);
    if (has_health(from)) {
        JOB_HEALTH(ADD_NUMBER)
    }
}

static void add_run(const struct run *from, struct text *line)
{
    text_string(line, "run");
    RUN_NUMBERS(ADD_NUMBER)
    RUN_TEXTS(ADD_TEXT)
    if (has_marks(from)) {
        RUN_MARKS(ADD_NUMBER)
    }
}

bool lock_table__back_up_jobs(const struct lock_table *table, struct backup_cursor *cursor,
                              struct text *line)
{
    const struct job *job = lock_table_get_job(table, cursor->job);
    const struct run *run = job ? lock_table_next_run(table, job, cursor->run) : NULL;
    if (run) {
        cursor->run = run->id;
        add_run(run, line);
    } else if ((job = lock_table_next_job(table, cursor->job))) {
        cursor->job = job->id;
        cursor->run = 0;
        add_job(table, job, line);
    } else if (table->jobs_dropped_s && cursor->job != UINT64_MAX) {
        cursor->job = UINT64_MAX;
        text_string(line, "dropped");
        text_next_number(line, (uint64_t)table->jobs_dropped_s);
    } else {
        return false;
    }
    return true;
}

/* Reading a backup */

/* Takes a word and the space after it. */
static struct span take_word(struct span *line)
{
    const char *blank = memchr(line->data, ' ', line->len);
    const struct span word = {line->data, blank ? (size_t)(blank - line->data) : line->len};
    line->data += word.len + (blank != NULL);
    line->len -= word.len + (blank != NULL);
    return word;
}

static bool take_text(struct span *line, char *array, size_t size)
{
    const struct span word = take_word(line);
    struct text text = {.data = array, .size = size - 1};
    return word.len && word.data[0] == ':' &&
           text_parse_field((struct span){word.data + 1, word.len - 1}, &text);
}

static uint64_t take_number(struct span *line, bool *fits)
{
    uint64_t number = 0;
    *fits &= text_parse_number(take_word(line), &number);
    return number;
}

#define TAKE_NUMBER(name)                                                                          \
    number = take_number(line, &fits);                                                             \
    fits &= SET(to->name, number);
#define TAKE_TEXT(name) fits &= take_text(line, to->name, sizeof to->name);

static bool take_tally(struct span *line, struct job_tally *to)
{
    bool fits = true;
    uint64_t number;
    TALLY_NUMBERS(TAKE_NUMBER)
    return fits;
}

/* The lock that has a path, or the last one on the way to it. */
static uint64_t lock_on(const struct lock_table *table, struct span path)
{
    uint64_t lock = LOCK_TABLE_ROOT;
    for (size_t at = 1, len; at < path.len; at += len + 1) {
        const char *slash = memchr(path.data + at, '/', path.len - at);
        len = slash ? (size_t)(slash - path.data) - at : path.len - at;
        const uint64_t child = lock_table_find(table, lock, (struct span){path.data + at, len});
        if (!child)
            break;
        lock = child;
    }
    return lock;
}

static bool take_job(struct lock_table *table, struct backup_cursor *cursor, struct span *line)
{
    struct job job = {.id = table->next_id++};
    struct job *to = &job;
    struct text path = {.data = job.path, .size = sizeof job.path};
    bool fits = text_parse_field(take_word(line), &path);
    uint64_t number;
    job.path_len = (uint32_t)path.len;
    if (take_number(line, &fits))
        job.lock = lock_on(table, (struct span){job.path, job.path_len});
    JOB_NUMBERS(TAKE_NUMBER)
    JOB_TEXTS(TAKE_TEXT)
    for (uint32_t i = 0; i < job.tallies_count && i < LIMIT_JOB_PERIODS; i++)
        fits &= take_tally(line, &job.tallies[i]);
    if (line->len) {
        JOB_HEALTH(TAKE_NUMBER)
    }
    job.payer.account = job.uid;
    cursor->job = job.id;
    return fits && is_job(&job) &&
           !lock_table__job(table, (struct span){job.path, job.path_len}, !job.uid) &&
           lock_table__put_job(table, &job);
}

static bool take_run(struct lock_table *table, const struct backup_restoring *restoring,
                     struct span *line)
{
    struct run run = {.id = table->next_id++,
                      .job = lock_table__job_by_id(table, restoring->cursor.job)};
    struct run *to = &run;
    bool fits = true;
    uint64_t number;
    RUN_NUMBERS(TAKE_NUMBER)
    RUN_TEXTS(TAKE_TEXT)
    if (line->len) {
        RUN_MARKS(TAKE_NUMBER)
    }
    if (!fits || !run.job || !is_run(&run))
        return false;
    if (run.end == RUN_UNDER_WAY) {
        run.end = RUN_MACHINE_LOST;
        run.stop_ms = restoring->time_ms > run.start_ms ? restoring->time_ms : run.start_ms;
        job_at(table, run.job)->failures++;
    }
    lock_table__put_run(table, &run);
    return true;
}

bool lock_table__is_about_jobs(struct span line)
{
    const struct span word = take_word(&line);
    return text_equals(word, "job") || text_equals(word, "run") || text_equals(word, "dropped");
}

bool lock_table__restore_jobs(struct lock_table *table, struct backup_restoring *restoring,
                              struct span line)
{
    bool fits = line.data[--line.len] == '\n';
    const struct span word = take_word(&line);
    if (text_equals(word, "job")) {
        fits &= take_job(table, &restoring->cursor, &line);
    } else if (text_equals(word, "run")) {
        fits &= take_run(table, restoring, &line);
    } else {
        const uint64_t number = take_number(&line, &fits);
        fits &= SET(table->jobs_dropped_s, number) && is_time(table->jobs_dropped_s);
    }
    return fits && !line.len;
}
