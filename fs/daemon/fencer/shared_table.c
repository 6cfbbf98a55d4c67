/*
 * Lock-free access to the shared-memory table of lock holders. Each value is double-buffered and
 * has a version counter, so that readers get a consistent copy even if a writer dies.
 */
#include "shared_table.h"

#include <assert.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/io/mount/process.h"

static_assert(3 * LIMIT_HANDLES + LIMIT_LOCKFILE_HOLDERS < FENCE_TABLE_ROWS &&
                  LIMIT_HANDLES + LIMIT_PENDING_ENTRIES < FENCE_TABLE_ROWS,
              "each fence and each handle has a row");

/* Stands for infinity, but is small enough that times can be added to it without overflow. */
static const int64_t for_ever_ms = INT64_MAX / 2;

struct fence_table *fence_table_map(int file)
{
    const size_t size = sizeof(struct fence_table);
    const off_t end = FENCE_TABLE_OFFSET + (off_t)size;
    struct stat status;

    if (fstat(file, &status) < 0 || (status.st_size < end && ftruncate(file, end) < 0))
        return NULL;
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, FENCE_TABLE_OFFSET);
    if (memory == MAP_FAILED)
        return NULL;
    madvise(memory, size, MADV_DONTDUMP); /* a core dump would allocate every row */
    return memory;
}

/* Reading and writing single rows */

static void put(_Atomic uint32_t *version, void *copies, const void *value, size_t size)
{
    const uint32_t next = *version + 1;

    atomic_thread_fence(memory_order_release);
    memcpy((char *)copies + next % 2 * size, value, size);
    atomic_store_explicit(version, next, memory_order_release);
}

static void get(const _Atomic uint32_t *version, const void *copies, void *ret_value, size_t size)
{
    uint32_t before;

    do {
        before = *version;
        memcpy(ret_value, (const char *)copies + before % 2 * size, size);
        atomic_thread_fence(memory_order_acquire);
    } while (*version != before);
}

static int64_t idle_ms_of(const struct fence *fence)
{
    int64_t until_ms;

    return fence_verdict(fence, &(struct fence_times){0}, &until_ms) == FENCE_RUN ? until_ms
                                                                                  : -for_ever_ms;
}

void fence_table_put(struct fence_table *table, uint32_t row, const struct fence *fence)
{
    const int64_t idle_ms = fence->id ? idle_ms_of(fence) : for_ever_ms;

    assert(row < FENCE_TABLE_ROWS);
    if (row >= table->rows_end)
        table->rows_end = row + 1;
    if (idle_ms < table->idle_ms)
        table->idle_ms = idle_ms;
    table->rows[row].rebuild = table->rebuilds;
    put(&table->rows[row].version, table->rows[row].fence, fence, sizeof *fence);
}

void fence_table_put_file(struct fence_table *table, uint32_t row,
                          const struct fence_open_file *file)
{
    assert(row < FENCE_TABLE_ROWS);
    if (row >= table->files_end)
        table->files_end = row + 1;
    table->files[row].rebuild = table->rebuilds;
    put(&table->files[row].version, table->files[row].file, file, sizeof *file);
}

uint32_t fence_table_late_ms(const struct fence_table *table, uint32_t row)
{
    const uint32_t version = table->rows[row].outcome_version;
    const struct fence_lateness *lateness = &table->lateness[row][version % 2];

    return lateness->outcome_version == version ? lateness->ms : 0;
}

/* Whether an earlier report of the same pause has already said that it was late. */
static bool is_known_as_late(const struct fence_table *table, const struct fence_report *report)
{
    struct fence_report last;

    return fence_table_get_outcome(table, report->row, &last) &&
           last.fence.id == report->fence.id && last.outcome != FENCE_RESUMED &&
           fence_table_late_ms(table, report->row);
}

void fence_table_put_outcome(struct fence_table *table, const struct fence_report *report,
                             uint32_t late_ms)
{
    const uint32_t version = table->rows[report->row].outcome_version + 1;

    /* Count here, because the node may get a report twice, or miss one that the next replaces. */
    if (late_ms && !is_known_as_late(table, report))
        table->late_pauses++;
    table->lateness[report->row][version % 2].ms = late_ms;
    table->lateness[report->row][version % 2].outcome_version = version;
    for (uint32_t i = 0; report->outcome == FENCE_KILLED && i < report->named; i++) {
        table->killed[table->killed_end % LIMIT_FENCE_MEMORIES] =
            (struct process_id){report->processes[i].pid, report->processes[i].start};
        table->killed_end++;
    }
    put(&table->rows[report->row].outcome_version, table->outcomes[report->row], report,
        sizeof *report);
    table->outcomes_written++;
}

void fence_table_put_promise(struct fence_table *table, uint32_t row,
                             const struct lease_promise *promise)
{
    assert(row > 0 && row < FENCE_TABLE_ROWS);
    if (row >= table->promises_end)
        table->promises_end = row + 1;
    put(&table->promises[row].version, table->promises[row].promise, promise, sizeof *promise);
}

bool fence_table_get(const struct fence_table *table, uint32_t row, struct fence *ret_fence)
{
    get(&table->rows[row].version, table->rows[row].fence, ret_fence, sizeof *ret_fence);
    return ret_fence->id;
}

bool fence_table_get_file(const struct fence_table *table, uint32_t row,
                          struct fence_open_file *ret_file)
{
    get(&table->files[row].version, table->files[row].file, ret_file, sizeof *ret_file);
    return ret_file->handle;
}

bool fence_table_get_outcome(const struct fence_table *table, uint32_t row,
                             struct fence_report *ret_report)
{
    if (!table->rows[row].outcome_version)
        /* No outcome was ever written for this row. Do not read it, because even a read makes the
         * kernel allocate the page of shared memory. */
        return false;
    get(&table->rows[row].outcome_version, table->outcomes[row], ret_report, sizeof *ret_report);
    return ret_report->fence.id;
}

bool fence_table_get_promise(const struct fence_table *table, uint32_t row,
                             struct lease_promise *ret_promise)
{
    get(&table->promises[row].version, table->promises[row].promise, ret_promise,
        sizeof *ret_promise);
    return ret_promise->handle;
}

bool fence_table_get_live(const struct fence_table *table, uint32_t row, struct fence *ret_fence)
{
    struct fence_report last;

    return fence_table_get(table, row, ret_fence) &&
           !(fence_table_get_outcome(table, row, &last) && last.fence.id == ret_fence->id &&
             last.outcome == FENCE_KILLED);
}

/* The whole table */

void fence_table_begin_rebuild(struct fence_table *table)
{
    table->rebuilds = (table->rebuilds + 1) | 1;
}

void fence_table_end_rebuild(struct fence_table *table)
{
    if (table->rebuilds % 2 == 0)
        return;
    for (uint32_t row = 1; row < table->rows_end; row++)
        if (table->rows[row].rebuild != table->rebuilds)
            fence_table_put(table, row, &(struct fence){0});
    for (uint32_t row = 1; row < table->files_end; row++)
        if (table->files[row].rebuild != table->rebuilds)
            fence_table_put_file(table, row, &(struct fence_open_file){0});
    table->rebuilds++;
}

int64_t fence_table_count_idle(const struct fence_table *table)
{
    int64_t idle_ms = for_ever_ms;
    struct fence fence;
    struct fence_report last;

    for (uint32_t row = 1; row < table->rows_end; row++) {
        if (fence_table_get_live(table, row, &fence))
            idle_ms = MIN(idle_ms, idle_ms_of(&fence));
        if (fence_table_get_outcome(table, row, &last) && last.outcome == FENCE_PAUSED)
            idle_ms = -for_ever_ms;
    }
    return idle_ms;
}

struct fence_times fence_table_times(const struct fence_table *table, uint64_t now_ms)
{
    const int64_t alone_ms = table->alone_ms;

    return (struct fence_times){.now_ms = alone_ms ? alone_ms : (int64_t)now_ms,
                                .heard_ms = table->heard_ms};
}

int64_t fence_table_idle_ms(const struct fence_table *table, uint64_t now_ms)
{
    const struct fence_times times = fence_table_times(table, now_ms);

    return table->rows_end ? times.heard_ms + table->idle_ms - times.now_ms : for_ever_ms;
}

bool fence_table_has_live_claims(const struct fence_table *table)
{
    struct fence fence;

    for (uint32_t row = 1; row < table->rows_end; row++)
        if (fence_table_get_live(table, row, &fence) && fence.kind != FENCE_LOCKFILE)
            return true;
    return false;
}

bool fence_table_has_exposed_lockfiles(const struct fence_table *table)
{
    struct fence fence;

    for (uint32_t row = 1; !table->alone_ms && row < table->rows_end; row++) {
        if (!fence_table_get_live(table, row, &fence) || fence.kind != FENCE_LOCKFILE)
            continue;
        for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++)
            if (process_alive(fence.processes[i].pid, fence.processes[i].start))
                return true;
    }
    return false;
}
