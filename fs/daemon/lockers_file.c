/* See lockers_file.h. */
#include "lockers_file.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/base/hash.h"
#include "fs/mount/process.h"
#include "fs/os/report.h"
#include "fs/os/worker.h"

#define FILE_NAME "lockers"

/* The thread pauses after each write, so that a row that changes often is written seldom. */
enum { BATCH_ROWS = 128, PAUSE_MS = 5 };

struct row {
    uint64_t boot; /* a hash of the id of the boot */
    struct lost_holder loser;
};

struct entry {
    struct lost_holder loser;
    bool is_queued;
    uint32_t next; /* in the queue */
};

struct lockers {
    struct worker *worker;
    int directory;
    uint64_t boot;
    bool is_writing;
    bool has_warned;
    /* The thread owns this while `is_writing`. */
    struct {
        size_t count;
        uint32_t numbers[BATCH_ROWS];
        struct row rows[BATCH_ROWS];
        int error;
    } batch;
    struct entry *entries; /* by row */
    size_t capacity;
    /* The queue of the rows that have changed, the oldest change first. */
    uint32_t first;
    uint32_t last;
    uint32_t count;
};

static void warn_once(struct lockers *lockers, int error)
{
    if (!lockers->has_warned)
        report_warning("cannot maintain the file '" FILE_NAME
                       "' in the data directory: %s. After a restart, a former holder on this node "
                       "might remove the next holder's file",
                       strerror(error));
    lockers->has_warned = true;
}

static bool make_room(struct lockers *lockers, uint32_t row)
{
    assert(row < LIMIT_LOST_HOLDER_ROWS);
    if (row < lockers->capacity)
        return true;
    const size_t capacity = (size_t)row + row / 4 + BATCH_ROWS;
    struct entry *entries = reallocarray(lockers->entries, capacity, sizeof *entries);
    if (!entries) {
        warn_once(lockers, ENOMEM);
        return false;
    }
    memset(entries + lockers->capacity, 0, (capacity - lockers->capacity) * sizeof *entries);
    lockers->entries = entries;
    lockers->capacity = capacity;
    return true;
}

static void enqueue(struct lockers *lockers, uint32_t row)
{
    if (lockers->entries[row].is_queued)
        return;
    if (lockers->count++)
        lockers->entries[lockers->last].next = row;
    else
        lockers->first = row;
    lockers->last = row;
    lockers->entries[row].is_queued = true;
}

static void take_batch(struct lockers *lockers)
{
    size_t i = 0;
    for (; i < BATCH_ROWS && lockers->count; i++, lockers->count--) {
        struct entry *entry = &lockers->entries[lockers->first];
        lockers->batch.numbers[i] = lockers->first;
        lockers->batch.rows[i] = (struct row){lockers->boot, entry->loser};
        lockers->first = entry->next;
        entry->is_queued = false;
    }
    lockers->batch.count = i;
}

static void write_batch(struct lockers *lockers)
{
    const int file =
        openat(lockers->directory, FILE_NAME, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    lockers->batch.error = file < 0 ? errno : 0;
    if (file < 0)
        return;
    for (size_t i = 0; i < lockers->batch.count; i++)
        if (pwrite(file, &lockers->batch.rows[i], sizeof(struct row),
                   (off_t)(lockers->batch.numbers[i] * sizeof(struct row))) < 0)
            lockers->batch.error = errno;
    close(file);
}

static void work(void *context)
{
    struct lockers *lockers = context;
    write_batch(lockers);
    if (lockers->batch.count < BATCH_ROWS)
        uv_sleep(PAUSE_MS);
}

static void done(void *context)
{
    struct lockers *lockers = context;
    if (lockers->batch.error)
        warn_once(lockers, lockers->batch.error);
    lockers->is_writing = false;
    lockers_write(lockers);
}

int lockers_open(uv_loop_t *loop, int directory, struct lockers **ret_lockers)
{
    uint8_t boot_id[BOOT_ID_BYTES];
    struct lockers *lockers = calloc(1, sizeof *lockers);
    if (!lockers)
        return -ENOMEM;
    int error = process_boot_id(boot_id);
    if (!error)
        error = worker_open(loop, work, done, lockers, &lockers->worker);
    if (error) {
        free(lockers);
        return error;
    }
    lockers->directory = directory;
    lockers->boot = hash_bytes(0, boot_id, sizeof boot_id);
    *ret_lockers = lockers;
    return 0;
}

/* The rows of openers that have ended. Another process may have inherited the descriptor, as when a
 * service locks its pidfile and then forks. */
struct ended_openers {
    struct node *node;
    struct lost_holder *rows;
    size_t count;
};

static int compare_inodes(const void *one, const void *other)
{
    const uint64_t a = ((const struct lost_holder *)one)->open_inode;
    const uint64_t b = ((const struct lost_holder *)other)->open_inode;
    return (a > b) - (a < b);
}

/* Makes a process a lost holder if it has the file of an ended opener open. A file of another
 * filesystem may have the same inode number, and its process then becomes a lost holder needlessly.
 */
static void add_if_heir(void *context, const struct process *process,
                        const struct process_file *file)
{
    const struct ended_openers *ended = context;
    const struct lost_holder *opener =
        bsearch(&(struct lost_holder){.open_inode = file->inode}, ended->rows, ended->count,
                sizeof *opener, compare_inodes);
    if (!opener || process->pid == 1)
        return;
    struct lost_holder heir = *opener;
    heir.pid = process->pid;
    heir.start = process->start;
    node_add_lost_holder(ended->node, &heir);
}

static void load_row(struct lockers *lockers, struct ended_openers *ended,
                     const struct lost_holder *loser)
{
    if (loser->pid == LOST_HOLDER_WHOLE_USER || process_alive(loser->pid, loser->start)) {
        node_add_lost_holder(ended->node, loser);
        return;
    }
    if (!loser->open_inode)
        return;
    if (ended->count % BATCH_ROWS == 0) {
        struct lost_holder *rows =
            reallocarray(ended->rows, ended->count + BATCH_ROWS, sizeof *rows);
        if (!rows) {
            warn_once(lockers, ENOMEM);
            return;
        }
        ended->rows = rows;
    }
    ended->rows[ended->count++] = *loser;
}

void lockers_load(struct lockers *lockers, struct node *node)
{
    const int file = openat(lockers->directory, FILE_NAME, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    struct row rows[BATCH_ROWS];
    struct ended_openers ended = {.node = node};
    uint32_t row = 0;
    if (file < 0)
        return;
    for (ssize_t len; row < LIMIT_LOST_HOLDER_ROWS && (len = read(file, rows, sizeof rows)) > 0;) {
        for (size_t i = 0; i < (size_t)len / sizeof *rows && row < LIMIT_LOST_HOLDER_ROWS;
             i++, row++) {
            if (rows[i].loser.pid && make_room(lockers, row))
                enqueue(lockers, row);
            if (node && rows[i].loser.pid && rows[i].boot == lockers->boot)
                load_row(lockers, &ended, &rows[i].loser);
        }
    }
    close(file);
    if (ended.rows) {
        qsort(ended.rows, ended.count, sizeof *ended.rows, compare_inodes);
        process_list_open_files(add_if_heir, &ended);
    }
    free(ended.rows);
}

void lockers_note(struct lockers *lockers, uint32_t row, const struct lost_holder *loser)
{
    if (!make_room(lockers, row) || memcmp(&lockers->entries[row].loser, loser, sizeof *loser) == 0)
        return;
    lockers->entries[row].loser = *loser;
    enqueue(lockers, row);
}

void lockers_write(struct lockers *lockers)
{
    if (!lockers || lockers->is_writing || !lockers->count)
        return;
    take_batch(lockers);
    lockers->is_writing = true;
    worker_begin(lockers->worker);
}

void lockers_close(struct lockers *lockers)
{
    if (!lockers)
        return;
    worker_close(lockers->worker);
    if (lockers->is_writing) /* the thread may not have begun it */
        write_batch(lockers);
    while (lockers->count) {
        take_batch(lockers);
        write_batch(lockers);
    }
    free(lockers->entries);
    free(lockers);
}
