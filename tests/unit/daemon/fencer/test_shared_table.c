/*
 * Tests how the free rows of the fence table are erased: that their pages go back to the kernel and
 * stay there, and that no holder and no report is lost by that.
 */
#include <assert.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/daemon/fencer/fence_file.h"
#include "tests/lib/tap.h"

enum { PEAK = 60000, STEP = 500 };

static struct fence_table *table;
static int table_file;

static void open_table(void)
{
    if (table) {
        munmap(table, sizeof *table);
        close(table_file);
    }
    table_file = memfd_create("table", MFD_CLOEXEC);
    table = fence_table_map(table_file);
    assert(table);
    fence_table_set_worker(table, (struct process_id){10, 1});
}

static size_t count_pages(void)
{
    struct stat status = {0};

    fstat(table_file, &status);
    return (size_t)status.st_blocks * 512 / (size_t)sysconf(_SC_PAGESIZE);
}

/* Writes a fence, an open file and a promise, or frees them if `id` is 0. */
static void put_all(uint32_t row, uint64_t id)
{
    fence_table_put(table, row, &(struct fence){.id = id, .kind = FENCE_LOCKFILE});
    fence_table_put_file(table, row, &(struct fence_open_file){.handle = id});
    fence_table_put_promise(table, row, &(struct lease_promise){.handle = id});
}

static bool has_all(const struct fence_table *in, uint32_t row, uint64_t id)
{
    struct fence fence;
    struct fence_open_file file;
    struct lease_promise promise;

    fence_table_get(in, row, &fence);
    fence_table_get_file(in, row, &file);
    fence_table_get_promise(in, row, &promise);
    return fence.id == id && file.handle == id && promise.handle == id;
}

static void report(uint32_t row, enum fence_outcome outcome, bool is_delivered)
{
    fence_table_put_outcome(
        table, &(struct fence_report){.row = row, .fence.id = 5, .outcome = outcome}, 1);
    if (is_delivered)
        table->rows[row].delivered_version = table->rows[row].outcome_version;
}

static bool erase(void)
{
    bool has_erased = false;

    for (uint32_t row = 0; row < fence_table_end(table); row += STEP)
        has_erased |= fence_table_erase(table, row, MIN(row + STEP, fence_table_end(table)));
    return has_erased;
}

static void test_last_row_stays(int directory)
{
    struct fence_file *file = fence_file_new(directory);

    open_table();
    for (uint32_t row = 1; row <= PEAK; row++) {
        put_all(row, row);
        report(row, FENCE_RESUMED, true);
    }
    const size_t at_peak = count_pages();
    for (uint32_t row = 1; row < PEAK; row++)
        put_all(row, 0);
    tap_ok(erase() && !erase(), "free rows are erased once");
    const size_t left = count_pages();
    tap_ok(left <= 32, "the last row keeps %zu of %zu pages", left, at_peak);

    fence_table_count_idle(table);
    fence_table_has_live_claims(table);
    fence_table_has_exposed_lockfiles(table);
    fence_table_set_worker(table, (struct process_id){11, 1});
    fence_table_begin_rebuild(table);
    put_all(PEAK, PEAK);
    fence_table_end_rebuild(table);
    tap_ok(fence_file_save(directory, table, file) == 0 && count_pages() == left,
           "scans, a save and a new worker allocate none of them again");
    tap_ok(has_all(table, PEAK, PEAK) && has_all(table, PEAK - 1, 0), "the last row is intact");
    free(file);
}

static void test_reports(void)
{
    struct fence_report last;

    open_table();
    for (uint32_t row = 1; row <= 3; row++)
        put_all(row, 0);
    report(1, FENCE_KILLED, false);
    report(2, FENCE_PAUSED, true);
    report(3, FENCE_KILLED, true);
    erase();
    tap_ok(fence_table_get_outcome(table, 1, &last), "a report stays until it is delivered");
    tap_ok(fence_table_get_outcome(table, 2, &last), "the report of a pause stays");
    tap_ok(!fence_table_get_outcome(table, 3, &last), "any other report is erased with its row");
    put_all(3, 6);
    report(3, FENCE_PAUSED, false);
    tap_ok(fence_table_outcome_version(table, 3) != table->rows[3].delivered_version,
           "the next report in that row does not count as delivered");
}

static void test_reuse(void)
{
    open_table();
    put_all(1, 7);
    put_all(1, 8);
    put_all(1, 0);
    const uint32_t version = table->rows[1].version;
    erase();
    tap_ok(!table->rows[1].fence[0].id && !table->rows[1].fence[1].id,
           "release 0.12.0, which reads erased rows too, finds no old fence in them");
    put_all(1, 9);
    tap_ok(has_all(table, 1, 9), "an erased row can be used again");
    tap_ok(table->rows[1].version > version, "the version of an erased row does not start again");
}

/* A periodic job uses the same few rows between any two passes. */
static void test_many_erasures(uint32_t first_version)
{
    const uint32_t rounds = 100;
    unsigned repeats = 0;

    open_table();
    table->erased_version = first_version;
    table->rows[1].version = first_version;
    table->files[1].version = first_version;
    table->promises[1].version = first_version;
    for (uint32_t round = 0; round < rounds; round++) {
        const uint64_t when_erased = fence_table_version(table, 1);
        for (uint64_t id = 4; id-- > 0;) {
            put_all(1, id);
            repeats += fence_table_version(table, 1) == when_erased;
        }
        fence_table_erase(table, 1, 2);
    }
    tap_equal(repeats, 0, "from version %u on, a row in use never seems to be erased",
              first_version);
    const uint32_t advance = table->erased_version - first_version;
    tap_ok(advance >= 4 * rounds && advance <= 8 * rounds,
           "versions grow only as rows are written");
}

/* Release 0.12.0 names its worker and writes its rows without knowing of the bitmaps. */
static void test_older_worker(void)
{
    struct fence fence;

    open_table();
    put_all(1, 0);
    erase();
    table->worker = (struct process_id){12, 1};
    table->rows[1].fence[1].id = 9;
    table->rows[1].version = 1;
    tap_ok(fence_table_get(table, 1, &fence),
           "a fence of an older worker in an erased row is found");
    fence_table_set_worker(table, (struct process_id){13, 1});
    tap_ok(fence_table_get(table, 1, &fence), "such a fence is still found under the next worker");
}

/* The file is updated where the sum of a row's versions has changed. Erasing can undo that. */
static void test_file(int directory)
{
    struct fence_file *file = fence_file_new(directory);
    struct fence_open_file found;

    open_table();
    fence_table_put(table, 1, &(struct fence){0});
    fence_table_put_file(table, 1, &(struct fence_open_file){.handle = 7});
    int error = fence_file_save(directory, table, file);
    erase();
    fence_file_forget(file, 0, 2);
    fence_table_put_file(table, 1, &(struct fence_open_file){.handle = 8});
    error |= fence_file_save(directory, table, file);
    open_table();
    fence_file_load(directory, table);
    tap_ok(!error && fence_table_get_file(table, 1, &found) && found.handle == 8,
           "a change beside an erased row reaches the file");
    free(file);
}

int main(void)
{
    char path[] = "/tmp/lockfs-test-XXXXXX";

    if (!mkdtemp(path))
        return 1;
    const int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    test_last_row_stays(directory);
    test_reports();
    test_reuse();
    test_many_erasures(0);
    test_many_erasures(UINT32_MAX - 302);
    test_older_worker();
    test_file(directory);
    fence_file_remove(directory);
    rmdir(path);
    return tap_done();
}
