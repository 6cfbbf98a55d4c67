/*
 * Tests the file `holders`, which records the processes to be fenced: what a daemon reads back from
 * it, and when it refuses to trust the file.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/base/inode_numbers.h"
#include "fs/daemon/fencer/fence_file.h"
#include "fs/io/mount/process.h"
#include "fs/io/os/compat.h"
#include "fs/io/proc/proc.h"
#include "tests/lib/tap.h"

enum { ROW = 3, FAR_ROW = 500 };

static struct fence_file *writer;
static struct fence_table *table;
static struct fence_table *loaded;
static int directory;
static uint8_t boot;
static uint64_t pid_namespace;

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker calls these instead of the real ones */
__typeof__(process_boot_id) __wrap_process_boot_id;
__typeof__(process_namespace_inode) __wrap_process_namespace_inode;

int __wrap_process_boot_id(uint8_t ret_id[BOOT_ID_BYTES])
{
    memset(ret_id, boot, BOOT_ID_BYTES);
    return 0;
}

uint64_t __wrap_process_namespace_inode(uint32_t pid)
{
    (void)pid;
    return pid_namespace;
}
/* NOLINTEND(bugprone-reserved-identifier) */

static void must(bool is_done)
{
    assert(is_done);
}

static struct fence_table *new_table(void)
{
    const int file = memfd_create("table", MFD_CLOEXEC);
    struct fence_table *result = fence_table_map(file);

    must(result != NULL && close(file) == 0);
    return result;
}

static void load_from(int from)
{
    if (loaded)
        munmap(loaded, sizeof *loaded);
    loaded = new_table();
    fence_file_load(from, loaded);
}

static void save_and_load(void)
{
    must(fence_file_save(directory, table, writer) == 0);
    load_from(directory);
}

static uint64_t loaded_fence(void)
{
    struct fence fence;

    return fence_table_get(loaded, ROW, &fence) ? fence.id : 0;
}

static struct lease_promise loaded_promise(uint32_t row)
{
    struct lease_promise promise;

    fence_table_get_promise(loaded, row, &promise);
    return promise;
}

static void put_fence(uint64_t id)
{
    fence_table_put(table, ROW, &(struct fence){.id = id, .kind = FENCE_LOCKFILE});
}

static void put_promise(uint32_t row, uint64_t handle)
{
    fence_table_put_promise(table, row, &(struct lease_promise){handle, {{11, 1}, {12, 1}}});
}

static void test_changes(void)
{
    load_from(directory);
    tap_ok(!loaded->has_all_promises, "without a file, any lease may have been promised");
    table->has_all_promises = true;
    put_fence(7);
    put_promise(ROW, 8);
    save_and_load();
    tap_ok(loaded_fence() == 7 && loaded_promise(ROW).handle == 8 && loaded->has_all_promises,
           "a fence and a promise are read back");
    put_promise(ROW, 9);
    save_and_load();
    tap_equal(loaded_promise(ROW).handle, 9, "a changed promise is written again");
    fence_table_put_outcome(
        table,
        &(struct fence_report){
            .row = ROW, .fence.id = 7, .outcome = FENCE_KILLED, .named = 1, .processes[0].pid = 13},
        0);
    save_and_load();
    tap_ok(!loaded_fence() && loaded->killed_end == 1 && loaded->killed[0].pid == 13,
           "a killed job leaves its processes in the file, but not its fence");
}

static void put_outcome(enum fence_outcome outcome, uint32_t late_ms)
{
    const struct fence_report report = {.row = ROW, .fence.id = 99, .outcome = outcome};

    fence_table_put_outcome(table, &report, late_ms);
}

static void test_late_pauses(void)
{
    put_outcome(FENCE_PAUSED, 0);
    tap_equal(table->late_pauses, 0, "a pause that is in time does not count as late");
    put_outcome(FENCE_PAUSED, 30);
    put_outcome(FENCE_PAUSED, 30);
    put_outcome(FENCE_RESUMED, 30);
    tap_equal(table->late_pauses, 1, "all reports of a late pause count once");
    put_outcome(FENCE_KILLED, 40);
    tap_equal(table->late_pauses, 2, "a late kill without a pause counts too");
    tap_equal(fence_table_late_ms(table, ROW), 40, "the table says how late the last outcome was");
    table->rows[ROW].outcome_version += 2;
    tap_equal(fence_table_late_ms(table, ROW), 0, "the outcome of an older fencer is never late");
}

static void test_foreign_file(void)
{
    char path[] = "/tmp/lockfs-test-XXXXXX";

    put_fence(17);
    save_and_load();
    must(mkdtemp(path) != NULL);
    const int other = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    must(linkat(directory, "holders", other, "holders", 0) == 0);
    load_from(other);
    tap_ok(!loaded_fence() && !loaded->killed_end, "the file of another place stops nobody");
    tap_ok(loaded_promise(ROW).handle == 9 && !loaded_promise(ROW).holders[0].pid,
           "the promises in the file of another place count whichever processes live");
    must(fence_file_remove(other) == 0 && close(other) == 0 && rmdir(path) == 0);
}

/* Leaves the file as a daemon would that is killed before it has written FAR_ROW. */
static void save_in_part_and_load(void)
{
    struct rlimit before;

    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &before);
    put_promise(FAR_ROW, 10);
    setrlimit(RLIMIT_FSIZE, &(struct rlimit){8192, before.rlim_max});
    const int error = fence_file_save(directory, table, writer);
    setrlimit(RLIMIT_FSIZE, &before);
    must(error == -EFBIG || error == -ENOSPC); /* the second after a short write */
    load_from(directory);
}

static void test_failures(void)
{
    save_in_part_and_load();
    tap_equal(loaded_fence(), 17, "a save that is cut short leaves the earlier fences");
    tap_ok(loaded_promise(ROW).handle == 9 && loaded->has_all_promises,
           "a save that is cut short leaves the earlier promises");
    table->has_all_promises = false;
    save_in_part_and_load();
    tap_ok(loaded_fence() == 17 && !loaded->has_all_promises,
           "if the table may lack promises, so may the file from the start of the save");
    table->has_all_promises = true;
    must(fence_file_remove(directory) == 0);
    save_and_load();
    tap_ok(loaded_fence() == 17 && loaded_promise(FAR_ROW).handle == 10,
           "the next save writes everything again");

    const int file = openat(directory, "holders", O_WRONLY | O_CLOEXEC);
    must(ftruncate(file, 8192) == 0 && close(file) == 0);
    load_from(directory);
    tap_ok(!loaded->has_all_promises, "with a short file, any lease may have been promised");
}

static void test_ring(void)
{
    for (int lap = 1; lap <= 2; lap++) {
        for (int i = 0; i < LIMIT_DEFERRED_REMOVALS; i++) {
            const uint64_t number = table->removals_end++;
            table->removals[number % LIMIT_DEFERRED_REMOVALS].inode = number;
        }
        save_and_load();
    }
    tap_ok(loaded->removals[0].inode == LIMIT_DEFERRED_REMOVALS &&
               loaded->removals[LIMIT_DEFERRED_REMOVALS - 1].inode == loaded->removals_end - 1,
           "the latest removals replace the oldest");
}

/* Returns a counter of /proc/self/io, or 0 if the kernel has none. */
static uint64_t io_counter(const char *name)
{
    char text[512];

    if (proc_read_file("/proc/self/io", text, sizeof text) != 0)
        return 0;
    return strtoull(strstr(text, name) + strlen(name), NULL, 10);
}

/* Gives every `step`th row below `end` a new fence. Returns what their save adds to a counter. */
static uint64_t cost_of_change(uint32_t step, uint32_t end, const char *counter)
{
    static uint64_t id = 101;

    for (uint32_t row = step; row < end; row += step, id++)
        fence_table_put(table, row, &(struct fence){.id = id, .kind = FENCE_LOCKFILE});
    const uint64_t before = io_counter(counter);
    save_and_load();
    return io_counter(counter) - before;
}

static void test_cost(void)
{
    enum { HELD = 10000 };
    struct fence ours;
    struct fence theirs;
    uint32_t equal = 0;

    const uint64_t writes = cost_of_change(1, HELD + 1, "syscw:");
    const uint64_t bytes = cost_of_change(HELD / 2, HELD, "wchar:");
    if (io_counter("wchar:")) {
        tap_ok(writes > 0 && writes < HELD / 16, "adjacent rows are written together");
        tap_ok(bytes > 0 && bytes <= 1024, "one change among 10,000 fences writes at most 1 KiB");
    } else {
        tap_ok(true, "# SKIP the kernel does not count the writes of a process");
    }
    cost_of_change(3, HELD, "wchar:");
    cost_of_change(1, 50, "wchar:");
    for (uint32_t row = 1; row <= HELD; row++)
        equal += fence_table_get(table, row, &ours) && fence_table_get(loaded, row, &theirs) &&
                 ours.id == theirs.id;
    tap_equal(equal, HELD, "adjacent and scattered changes are read back in their rows");
}

/* The file with the number `real_ino` shows `shown_ino` instead. See tests/tests.mk. */
static uint64_t real_ino, shown_ino;
int __real_sys_statx(int at, const char *path, int flags, unsigned mask, struct sys_statx *status);
int __wrap_sys_statx(int at, const char *path, int flags, unsigned mask, struct sys_statx *status);

int __wrap_sys_statx(int at, const char *path, int flags, unsigned mask, struct sys_statx *status)
{
    const int result = __real_sys_statx(at, path, flags, mask, status);

    if (result == 0 && S_ISREG(status->stx_mode) && status->stx_ino == real_ino)
        status->stx_ino = shown_ino;
    return result;
}

/* A working filesystem has the device number of the dead mount. The fencer would kill a process
 * that has a file with the inode number of a saved claim open there. */
static void test_reused_device(void)
{
    const int file = memfd_create("unrelated", MFD_CLOEXEC);
    const uint64_t inode = UINT32_MAX;
    struct stat status;

    must(fstat(file, &status) == 0);
    real_ino = status.st_ino;
    table->device = status.st_dev;
    fence_table_put(table, ROW, &(struct fence){.id = 55, .kind = FENCE_OPEN_FILE, .inode = inode});
    shown_ino = inode - 1;
    save_and_load();
    tap_equal(loaded_fence(), 55, "a saved claim is kept beside a file with another number");
    shown_ino = inode;
    load_from(directory);
    tap_equal(loaded_fence(), 0, "a saved claim is dropped if a working file has its number");
    shown_ino = ino_fake(inode, 1);
    load_from(directory);
    tap_equal(loaded_fence(), 0, "a saved claim is dropped if that file shows a fake number");
    table->device = UINT64_MAX;
    save_and_load();
    tap_equal(loaded_fence(), 55, "a saved claim on another device is kept");
    table->device = status.st_dev;
    fence_table_put(table, ROW, &(struct fence){.id = 56, .kind = FENCE_LOCKFILE, .inode = inode});
    fence_table_put(table, ROW + 1, &(struct fence){.id = 57, .kind = FENCE_OPEN_FILE});
    save_and_load();
    tap_equal(loaded_fence(), 56, "a saved lockfile with those numbers is kept");
    close(file);
}

static void test_other_boot(void)
{
    put_fence(17);
    fence_table_put_file(table, ROW, &(struct fence_open_file){.handle = 1});
    save_and_load();
    must(loaded_fence() && loaded->files_end > ROW);
    boot++;
    load_from(directory);
    tap_ok(!loaded_fence() && loaded->files_end <= ROW, "the file of an earlier boot stops nobody");
    boot--;
    pid_namespace++;
    load_from(directory);
    tap_ok(!loaded_fence(), "the file of another PID namespace stops nobody");
    pid_namespace--;
}

static void test_damaged_header(void)
{
    enum { ROWS_END_AT = 56 };
    const uint32_t too_many = FENCE_TABLE_ROWS + 1;
    const int file = openat(directory, "holders", O_WRONLY | O_CLOEXEC);

    table->device = 1;
    save_and_load();
    must(pwrite(file, &too_many, sizeof too_many, ROWS_END_AT) == sizeof too_many);
    load_from(directory);
    tap_ok(!loaded->device, "a file with more rows than the table is ignored");
    save_and_load();
    must(loaded->device && ftruncate(file, ROWS_END_AT + sizeof too_many) == 0 && close(file) == 0);
    load_from(directory);
    tap_ok(!loaded->device, "a file with a part of its header is ignored");
    must(fence_file_remove(directory) == 0);
}

int main(void)
{
    char path[] = "/tmp/lockfs-test-XXXXXX";

    must(mkdtemp(path) != NULL);
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    table = new_table();
    writer = fence_file_new(directory);
    test_changes();
    test_late_pauses();
    test_foreign_file();
    test_failures();
    test_damaged_header();
    test_other_boot();
    test_ring();
    test_cost();
    test_reused_device();
    must(fence_file_remove(directory) == 0 && rmdir(path) == 0);
    return tap_done();
}
