/*
 * Saves the shared table of lock holders to the file `holders`, and loads it again, so that a new
 * daemon can deal with the holders that a killed daemon left behind. Besides fences, the table
 * records promises, which are leases guaranteed to programs through LOCKFS_IOC_LEASE.
 */
#include "fence_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "fs/base/hash.h"
#include "fs/base/inode_numbers.h"
#include "fs/io/mount/process.h"
#include "fs/io/os/compat.h"

#define FILE_NAME "holders"

/* Disk space is preallocated for this many rows beyond those in use. Every newly opened file may
 * need a row, and if a save failed on a full disk, the whole file `holders` would have to be
 * discarded. */
enum { SPARE_ROWS = 256 };
/* Up to this many adjacent rows are written by one system call. */
enum { BATCH_ROWS = 32 };

struct header {
    uint64_t place; /* hash of the boot ID, the PID namespace and the directory */
    uint64_t table;
    uint64_t device;
    int64_t heard_ms;
    uint64_t removals_begin;
    uint64_t removals_end;
    uint64_t killed_end;
    uint32_t rows_end;
    uint16_t is_alone;
    uint16_t has_all_promises;
};

/* Row N of the file holds item N of each array in the table, or zeros. The header comes before the
 * rows. No row crosses a page boundary, which is where SIGKILL or a full disk could cut a write
 * short. */
struct row {
    _Alignas(512) struct fence fence;
    struct fence_open_file file;
    struct lease_promise promise;
    struct node_removal removal;
    struct process_id killed;
};

_Static_assert(sizeof(struct row) == 512, "a page holds whole rows");

/* Returns a hash of the boot ID, the PID namespace and the identity of the data directory. The PIDs
 * in a saved file are meaningful only as long as this hash is unchanged. */
static uint64_t place_of(int directory)
{
    uint8_t boot_id[BOOT_ID_BYTES] = {0};
    struct stat status = {0};

    process_boot_id(boot_id);
    fstat(directory, &status);
    const uint64_t parts[] = {process_namespace_inode((uint32_t)getpid()), status.st_dev,
                              status.st_ino};
    return hash_bytes(hash_bytes(0, boot_id, sizeof boot_id), parts, sizeof parts);
}

/* Writing */

struct fence_file *fence_file_new(int directory)
{
    struct fence_file *file = calloc(1, sizeof *file);

    if (file)
        file->place = place_of(directory);
    return file;
}

void fence_file_forget(struct fence_file *file, uint32_t first, uint32_t end)
{
    memset(&file->versions[first], 0, (end - first) * sizeof *file->versions);
}

static struct header header_of(uint64_t place, const struct fence_table *table)
{
    struct header header = {.place = place,
                            .table = table->id,
                            .device = table->device,
                            .heard_ms = table->heard_ms,
                            .is_alone = table->alone_ms != 0,
                            .has_all_promises = table->has_all_promises != 0,
                            .removals_begin = table->removals_begin,
                            .removals_end = table->removals_end,
                            .killed_end = table->killed_end};
    const uint32_t ends[] = {fence_table_end(table),
                             1 + (uint32_t)MIN(header.removals_end, LIMIT_DEFERRED_REMOVALS),
                             1 + (uint32_t)MIN(header.killed_end, LIMIT_FENCE_MEMORIES)};

    for (size_t i = 0; i < sizeof ends / sizeof *ends; i++)
        header.rows_end = MAX(header.rows_end, ends[i]);
    return header;
}

/* Returns how many times the ring buffer slot stored in `row` has been written, given that the
 * buffer has `size` slots and has received `end` items in total. */
static uint32_t laps(uint64_t end, uint32_t size, uint32_t row)
{
    return row <= size ? (uint32_t)((end + size - row) / size) : 0;
}

/* Returns a number that increases whenever anything in the row changes, until it is erased. */
static uint64_t version_of(const struct fence_table *table, const struct header *header,
                           uint32_t row)
{
    return 1 + fence_table_version(table, row) +
           laps(header->removals_end, LIMIT_DEFERRED_REMOVALS, row) +
           laps(header->killed_end, LIMIT_FENCE_MEMORIES, row);
}

static int write_at(int file, size_t offset, const void *data, size_t size)
{
    const ssize_t len = pwrite(file, data, size, (off_t)offset);

    return len < 0 ? -errno : (size_t)len < size ? -ENOSPC : 0;
}

static void get_row(const struct fence_table *table, uint32_t number, struct row *ret_row)
{
    memset(ret_row, 0, sizeof *ret_row);
    if (number < table->rows_end && !fence_table_get_live(table, number, &ret_row->fence))
        ret_row->fence.id = 0;
    if (number < table->files_end)
        fence_table_get_file(table, number, &ret_row->file);
    if (number < table->promises_end)
        fence_table_get_promise(table, number, &ret_row->promise);
    if (laps(table->removals_end, LIMIT_DEFERRED_REMOVALS, number))
        ret_row->removal = table->removals[number - 1];
    if (laps(table->killed_end, LIMIT_FENCE_MEMORIES, number))
        ret_row->killed = table->killed[number - 1];
}

/* The daemon may be killed after any write, and the next daemon must still find the holders. The
 * header is therefore written last, and each row is either completely old or completely new. As an
 * exception, a false `has_all_promises` is written first, because the rows of an incomplete table
 * may overwrite promises in the file. */
int fence_file_save(int directory, const struct fence_table *table, struct fence_file *file)
{
    const int fd = openat(directory, FILE_NAME, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    int error = fd < 0 ? -errno : 0;
    const struct header header = header_of(file->place, table);
    struct row batch[BATCH_ROWS];
    struct stat status;

    /* If the file has been removed, all rows must be written again. */
    const bool is_new = error || fstat(fd, &status) < 0 || status.st_size == 0;
    if (!error && !header.has_all_promises)
        error = write_at(fd, offsetof(struct header, has_all_promises), &header.has_all_promises,
                         sizeof header.has_all_promises);
    for (uint32_t row = 1, count = 0; row < header.rows_end && !error; row++) {
        const uint64_t version = version_of(table, &header, row);
        const bool has_changed = is_new || version != file->versions[row];
        file->versions[row] = version;
        if (has_changed)
            get_row(table, row, &batch[count++]);
        if (count && (!has_changed || count == BATCH_ROWS || row + 1 == header.rows_end)) {
            const uint32_t first = row + has_changed - count;
            error = write_at(fd, first * sizeof *batch, batch, count * sizeof *batch);
            count = 0;
        }
    }
    if (!error)
        error = write_at(fd, 0, &header, sizeof header);
    const off_t room = (off_t)((header.rows_end + SPARE_ROWS) * sizeof(struct row));
    if (!error && (is_new || status.st_blocks * 512 < room))
        /* A failure is ignored, since not every filesystem can preallocate. */
        fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, room);
    if (error)
        fence_file_forget(file, 0, header.rows_end);
    if (fd >= 0)
        close(fd);
    return error;
}

int fence_file_remove(int directory)
{
    return unlinkat(directory, FILE_NAME, 0) == 0 || errno == ENOENT ? 0 : -errno;
}

/* Reading */

/* Opens the file and reads its header. Returns the descriptor, or -1 if the file is missing or
 * invalid. */
static int read_header(int directory, struct header *ret_header)
{
    const int file = openat(directory, FILE_NAME, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);

    if (file < 0 || (read(file, ret_header, sizeof *ret_header) == sizeof *ret_header &&
                     ret_header->rows_end <= FENCE_TABLE_ROWS))
        return file;
    close(file);
    return -1;
}

/* Drops saved claims that would make the fencer kill an unrelated process. This is called for each
 * descriptor of a process. If the descriptor has the device and inode number of a saved claim but
 * is on a working filesystem, then the kernel has reused the dead mount's device number. That
 * happens only after all files of the dead mount are closed, so the claim has no holders left. */
static bool drop_claims_if_reused(void *context, uint32_t pid, const char *name)
{
    struct fence_table *table = context;
    struct fence fence;
    struct sys_statx file;
    struct statfs status;
    char path[PROC_PATH_BYTES];

    proc_path(pid, name, path);
    if (sys_statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO, &file) != 0 ||
        !S_ISREG(file.stx_mode) || makedev(file.stx_dev_major, file.stx_dev_minor) != table->device)
        return false;
    for (uint32_t row = 1; row < table->rows_end; row++)
        if (fence_table_get(table, row, &fence) && fence.kind != FENCE_LOCKFILE &&
            fence.inode == ino_true(file.stx_ino) && statfs(path, &status) == 0)
            fence_table_put(table, row, &(struct fence){0});
    return false; /* continue with the next descriptor */
}

static void load_row(struct fence_table *table, uint32_t number, struct row *row, bool knows_pids)
{
    if (row->fence.id && knows_pids)
        fence_table_put(table, number, &row->fence);
    if (row->file.handle && knows_pids)
        fence_table_put_file(table, number, &row->file);
    if (!knows_pids)
        row->promise.holders[0].pid = 0;
    if (row->promise.handle)
        fence_table_put_promise(table, number, &row->promise);
    if (laps(table->removals_end, LIMIT_DEFERRED_REMOVALS, number))
        table->removals[number - 1] = row->removal;
    if (laps(table->killed_end, LIMIT_FENCE_MEMORIES, number))
        table->killed[number - 1] = row->killed;
}

void fence_file_load(int directory, struct fence_table *table)
{
    struct header header;
    struct row row;
    uint32_t number = 1;
    const int file = read_header(directory, &header);

    if (file < 0)
        return;
    const bool knows_pids = header.place == place_of(directory);
    if (knows_pids) {
        table->device = header.device;
        table->heard_ms = header.heard_ms;
        table->alone_ms = header.is_alone ? header.heard_ms : 0;
        table->killed_end = header.killed_end;
    }
    table->removals_begin = header.removals_begin;
    table->removals_end = header.removals_end;
    while (number < header.rows_end &&
           pread(file, &row, sizeof row, (off_t)(number * sizeof row)) == sizeof row)
        load_row(table, number++, &row, knows_pids);
    close(file);
    table->has_all_promises = header.has_all_promises && number == header.rows_end;
    DIR *processes = fence_table_has_live_claims(table) ? opendir("/proc") : NULL;
    for (uint32_t pid; proc_next(processes, &pid);)
        proc_has_descriptor(pid, LIMIT_INHERITED_DESCRIPTORS, drop_claims_if_reused, table);
}

bool fence_file_is_superseded(const struct fence_table *table)
{
    const int directory = open(table->data, O_PATH | O_DIRECTORY | O_CLOEXEC);
    struct header header;

    if (directory < 0)
        return false;
    const int file = read_header(directory, &header);
    const bool is_superseded =
        file >= 0 && header.place == place_of(directory) && header.table != table->id;
    if (file >= 0)
        close(file);
    close(directory);
    return is_superseded;
}
