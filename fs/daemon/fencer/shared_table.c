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

/* The bitmaps of erased rows */

static bool knows_erased_rows(const struct fence_table *table)
{
    return table->eraser.pid == table->worker.pid && table->eraser.start == table->worker.start;
}

static uint64_t bit_of(uint32_t row)
{
    return UINT64_C(1) << row % 64;
}

static bool is_erased(const struct fence_table *table, enum fence_array array, uint32_t row)
{
    return table->erased[array][row / 64] & bit_of(row) && knows_erased_rows(table);
}

/* Call this before writing a row. Both copies of an erased row are zero, so any version fits. */
static void revive(struct fence_table *table, enum fence_array array, uint32_t row,
                   _Atomic uint32_t *version)
{
    if (!is_erased(table, array, row))
        return;
    *version = table->erased_version;
    table->erased[array][row / 64] &= ~bit_of(row);
}

void fence_table_set_worker(struct fence_table *table, struct process_id worker)
{
    const uint32_t end = knows_erased_rows(table) ? 0 : fence_table_end(table);

    for (uint32_t row = 0; row < end; row += 64)
        for (enum fence_array array = 0; array < FENCE_ARRAYS; array++)
            table->erased[array][row / 64] = 0;
    table->worker = table->eraser = worker;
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
    revive(table, FENCE_ARRAY_ROWS, row, &table->rows[row].version);
    table->rows[row].rebuild = table->rebuilds;
    put(&table->rows[row].version, table->rows[row].fence, fence, sizeof *fence);
}

void fence_table_put_file(struct fence_table *table, uint32_t row,
                          const struct fence_open_file *file)
{
    assert(row < FENCE_TABLE_ROWS);
    if (row >= table->files_end)
        table->files_end = row + 1;
    revive(table, FENCE_ARRAY_FILES, row, &table->files[row].version);
    table->files[row].rebuild = table->rebuilds;
    put(&table->files[row].version, table->files[row].file, file, sizeof *file);
}

uint32_t fence_table_outcome_version(const struct fence_table *table, uint32_t row)
{
    return is_erased(table, FENCE_ARRAY_ROWS, row) ? 0 : table->rows[row].outcome_version;
}

uint64_t fence_table_version(const struct fence_table *table, uint32_t row)
{
    const uint64_t in_use =
        1; /* distinguishes a version that has wrapped to 0 from an erased row */
    uint64_t version = 0;

    if (row < table->rows_end && !is_erased(table, FENCE_ARRAY_ROWS, row))
        version += in_use + table->rows[row].version + table->rows[row].outcome_version;
    if (row < table->files_end && !is_erased(table, FENCE_ARRAY_FILES, row))
        version += in_use + table->files[row].version;
    if (row < table->promises_end && !is_erased(table, FENCE_ARRAY_PROMISES, row))
        version += in_use + table->promises[row].version;
    return version;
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
    revive(table, FENCE_ARRAY_PROMISES, row, &table->promises[row].version);
    put(&table->promises[row].version, table->promises[row].promise, promise, sizeof *promise);
}

bool fence_table_get(const struct fence_table *table, uint32_t row, struct fence *ret_fence)
{
    if (is_erased(table, FENCE_ARRAY_ROWS, row))
        *ret_fence = (struct fence){0};
    else
        get(&table->rows[row].version, table->rows[row].fence, ret_fence, sizeof *ret_fence);
    return ret_fence->id;
}

bool fence_table_get_file(const struct fence_table *table, uint32_t row,
                          struct fence_open_file *ret_file)
{
    if (is_erased(table, FENCE_ARRAY_FILES, row))
        *ret_file = (struct fence_open_file){0};
    else
        get(&table->files[row].version, table->files[row].file, ret_file, sizeof *ret_file);
    return ret_file->handle;
}

bool fence_table_get_outcome(const struct fence_table *table, uint32_t row,
                             struct fence_report *ret_report)
{
    if (!fence_table_outcome_version(table, row))
        /* No outcome was ever written for this row. Do not read it, because even a read makes the
         * kernel allocate the page of shared memory. */
        return false;
    get(&table->rows[row].outcome_version, table->outcomes[row], ret_report, sizeof *ret_report);
    return ret_report->fence.id;
}

bool fence_table_get_promise(const struct fence_table *table, uint32_t row,
                             struct lease_promise *ret_promise)
{
    if (is_erased(table, FENCE_ARRAY_PROMISES, row))
        *ret_promise = (struct lease_promise){0};
    else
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

/* Erasing free rows */

uint32_t fence_table_end(const struct fence_table *table)
{
    return MAX(table->rows_end, MAX(table->files_end, table->promises_end));
}

static bool is_free(const struct fence_table *table, enum fence_array array, uint32_t row)
{
    struct fence_report last;

    if (array == FENCE_ARRAY_FILES)
        return row < table->files_end &&
               !fence_table_get_file(table, row, &(struct fence_open_file){0});
    if (array == FENCE_ARRAY_PROMISES)
        return row < table->promises_end &&
               !fence_table_get_promise(table, row, &(struct lease_promise){0});
    if (row >= table->rows_end || fence_table_get(table, row, &(struct fence){0}))
        return false;
    /* The next fencer needs the report of a pause if the fencer that wrote it dies. */
    return !fence_table_get_outcome(table, row, &last) ||
           (last.outcome != FENCE_PAUSED &&
            table->rows[row].delivered_version == table->rows[row].outcome_version);
}

/* Zeroes a free value and its version. The older copy may be of a row that was in use, so both
 * copies are overwritten before the version changes which of them is valid. */
static void zero(struct fence_table *table, _Atomic uint32_t *version, void *copies, size_t size)
{
    static const union {
        struct fence fence;
        struct fence_open_file file;
        struct lease_promise promise;
    } zeros;

    put(version, copies, &zeros, size);
    put(version, copies, &zeros, size);
    if ((int32_t)(*version - table->erased_version) > 0) /* versions wrap around */
        table->erased_version = *version;
    *version = 0;
}

static void erase_row(struct fence_table *table, enum fence_array array, uint32_t row)
{
    if (array == FENCE_ARRAY_FILES) {
        zero(table, &table->files[row].version, table->files[row].file,
             sizeof(struct fence_open_file));
    } else if (array == FENCE_ARRAY_PROMISES) {
        zero(table, &table->promises[row].version, table->promises[row].promise,
             sizeof(struct lease_promise));
    } else {
        /* A worker that is killed between these two writes leaves the outcome undelivered, which
         * is harmless. In the other order, a later outcome could seem to be delivered. */
        table->rows[row].delivered_version = 0;
        atomic_thread_fence(memory_order_release);
        table->rows[row].outcome_version = 0;
        zero(table, &table->rows[row].version, table->rows[row].fence, sizeof(struct fence));
    }
    table->erased[array][row / 64] |= bit_of(row);
}

/* Releases the pages that lie within runs of erased rows. A run may begin before `first`, so that
 * a page across that boundary is released too. */
static void release_pages(struct fence_table *table, enum fence_array array, void *rows,
                          size_t row_bytes, uint32_t first, uint32_t end)
{
    const size_t page = (size_t)sysconf(_SC_PAGESIZE);
    uint32_t begin = first - (uint32_t)MIN(first, page / row_bytes + 1);

    for (uint32_t row = begin; begin < end; begin = ++row) {
        while (row < end && is_erased(table, array, row))
            row++;
        char *from = (char *)rows + begin * row_bytes;
        char *to = (char *)rows + row * row_bytes;
        from += -(uintptr_t)from % page;
        to -= (uintptr_t)to % page;
        if (from < to)
            madvise(from, (size_t)(to - from), MADV_REMOVE);
    }
}

bool fence_table_erase(struct fence_table *table, uint32_t first, uint32_t end)
{
    bool has_erased = false;

    assert(knows_erased_rows(table) && end <= FENCE_TABLE_ROWS);
    for (enum fence_array array = 0; array < FENCE_ARRAYS; array++) {
        for (uint32_t row = first; row < end; row++) {
            if (is_erased(table, array, row) || !is_free(table, array, row))
                continue;
            erase_row(table, array, row);
            has_erased = true;
        }
    }
    release_pages(table, FENCE_ARRAY_ROWS, table->rows, sizeof *table->rows, first, end);
    release_pages(table, FENCE_ARRAY_ROWS, table->outcomes, sizeof *table->outcomes, first, end);
    release_pages(table, FENCE_ARRAY_ROWS, table->lateness, sizeof *table->lateness, first, end);
    release_pages(table, FENCE_ARRAY_FILES, table->files, sizeof *table->files, first, end);
    release_pages(table, FENCE_ARRAY_PROMISES, table->promises, sizeof *table->promises, first,
                  end);
    return has_erased;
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
        if (!is_erased(table, FENCE_ARRAY_ROWS, row) && table->rows[row].rebuild != table->rebuilds)
            fence_table_put(table, row, &(struct fence){0});
    for (uint32_t row = 1; row < table->files_end; row++)
        if (!is_erased(table, FENCE_ARRAY_FILES, row) &&
            table->files[row].rebuild != table->rebuilds)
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
