/* See fencing.h. */
#include "fencing.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "fs/fencer/fence_file.h"
#include "fs/fencer/fencer_watch.h"
#include "fs/mount/process.h"
#include "fs/os/clock.h"
#include "fs/os/compat.h"
#include "fs/os/mounts.h"
#include "fs/os/report.h"
#include "fs/os/worker.h"
#include "fs/supervisor/supervised.h"

/* The file is written as a whole, so the time between two writes grows by 1 ms for so many rows. */
enum { ROWS_PER_MS = 64 };

struct fencing {
    struct fencer_watch watch;
    fencing_handler *handler;
    void *context;
    uv_timer_t timer;
    int64_t timer_at_ms; /* by clock_ms() */
    bool is_watching;    /* the timer ticks, because a fencer runs */
    int64_t heard_ms;    /* 0: this server's node has published none */
    uint32_t outcomes_delivered;

    struct worker *saver; /* a disk that hangs must not stop the loop */
    int directory;
    int64_t save_at_ms; /* 0: nothing has changed */
    enum { SAVED_NOTHING, SAVED_CLAIMS, SAVED_LOCKFILES } saved;
    bool is_saving;
    int save_error;
    bool has_warned;
    struct killed_list killed_earlier; /* as the file had them when this server started */
};

/* The file */

static void save(void *context)
{
    struct fencing *self = context;
    struct killed_list killed;

    fence_file_list_killed(self->watch.table, &self->killed_earlier, &killed);
    self->save_error = fence_file_save(self->directory, self->watch.table, &killed);
}

static void on_saved(void *context)
{
    struct fencing *self = context;
    self->is_saving = false;
    if (!self->save_error || self->has_warned)
        return;
    self->has_warned = true;
    report_warning("cannot maintain the file 'fences' in the data directory: %s. If all processes "
                   "of lockfsd are killed, programs may keep running without their locks",
                   strerror(-self->save_error));
}

static void want_save(struct fencing *self)
{
    const struct fence_table *table = self->watch.table;
    if (!self->save_at_ms)
        self->save_at_ms = (int64_t)clock_ms() + LIMIT_FENCE_SAVE_MS +
                           (table->rows_end + table->files_end) / ROWS_PER_MS;
}

/* Locks that have come and gone since the last call cause no write. */
static void begin_save(struct fencing *self)
{
    const struct fence_table *table = self->watch.table;
    const bool had_fences = self->saved != SAVED_NOTHING;
    struct fence fence;

    self->save_at_ms = 0;
    if (self->is_saving) {
        want_save(self);
        return;
    }
    self->saved = SAVED_NOTHING;
    for (uint32_t row = 1; row < table->rows_end && self->saved != SAVED_LOCKFILES; row++)
        if (fence_table_get(table, row, &fence))
            self->saved = fence.kind == FENCE_LOCKFILE ? SAVED_LOCKFILES : SAVED_CLAIMS;
    self->is_saving = had_fences || self->saved != SAVED_NOTHING;
    if (self->is_saving)
        worker_begin(self->saver);
}

/* The timer */

/* A report whose fence has left the table has no row. */
static void deliver(struct fencing *self)
{
    struct fence_table *table = self->watch.table;
    const uint32_t written = table->outcomes_written;
    bool is_complete = true;
    struct fence_report report;
    struct fence fence;

    for (uint32_t row = 1; written != self->outcomes_delivered && row < table->rows_end; row++) {
        const uint32_t version = table->rows[row].outcome_version;
        if (version == table->rows[row].delivered_version ||
            !fence_table_get_outcome(table, row, &report))
            continue;
        if (!fence_table_get(table, row, &fence) || fence.id != report.fence.id)
            report.row = 0;
        if (report.outcome == FENCE_KILLED)
            want_save(self);
        if (self->handler(self->context, &report))
            table->rows[row].delivered_version = version;
        else
            is_complete = false;
    }
    if (is_complete)
        self->outcomes_delivered = written;
}

static void on_timer(uv_timer_t *timer);

static void set_timer(struct fencing *self, uint64_t now_ms)
{
    const struct fence_table *table = self->watch.table;
    int64_t wait_ms = self->is_watching ? LIMIT_FENCER_TICK_MS : fence_table_idle_ms(table, now_ms);

    if (table->outcomes_written != self->outcomes_delivered)
        wait_ms = MIN(wait_ms, LIMIT_FENCER_TICK_MS);
    if (self->save_at_ms)
        wait_ms = MIN(wait_ms, self->save_at_ms - (int64_t)now_ms);
    /* The loop's clock stands still while the machine sleeps, so the timer may be overdue. */
    if ((int64_t)now_ms + wait_ms >= self->timer_at_ms && (int64_t)now_ms <= self->timer_at_ms)
        return;
    self->timer_at_ms = MIN(self->timer_at_ms, (int64_t)now_ms + wait_ms);
    wait_ms = MAX(self->timer_at_ms - (int64_t)now_ms, 1);
    if (!uv_is_active((uv_handle_t *)&self->timer) ||
        (uint64_t)wait_ms < uv_timer_get_due_in(&self->timer))
        uv_timer_start(&self->timer, on_timer, (uint64_t)wait_ms, 0);
}

static void on_timer(uv_timer_t *timer)
{
    struct fencing *self = timer->data;

    self->timer_at_ms = INT64_MAX;
    self->is_watching = fencer_watch_check(&self->watch);
    if (!self->is_watching)
        fence_table_count_idle(self->watch.table);
    deliver(self);
    const uint64_t now_ms = clock_ms();
    if (self->save_at_ms && (int64_t)now_ms >= self->save_at_ms)
        begin_save(self);
    set_timer(self, now_ms);
}

/* Steps */

/* A server that has taken over gets the last outcome of each fence again. */
static void repeat_outcome(struct fence_table *table, uint32_t row, const struct fence *fence)
{
    struct fence_report last;

    if (fence_table_get_outcome(table, row, &last) && last.fence.id == fence->id)
        table->rows[row].delivered_version = 0;
}

void fencing_carry_out(struct fencing *self, const struct node_action *action)
{
    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    if (action->type == NODE_ACTION_FENCE) {
        fence_table_put(table, action->fence.row, action->fence.fence);
        if (table->rebuilds % 2)
            repeat_outcome(table, action->fence.row, action->fence.fence);
        /* The thread may see this fence. */
        if (self->is_saving && self->saved == SAVED_NOTHING)
            self->saved = SAVED_CLAIMS;
        want_save(self);
    } else if (action->type == NODE_ACTION_OPEN_FILE) {
        fence_table_put_file(table, action->open_file.row, &action->open_file.file);
        if (self->saved != SAVED_NOTHING)
            want_save(self);
    } else if (action->type == NODE_ACTION_FENCE_LEASE) {
        self->heard_ms = action->heard_ms;
        if (self->saved == SAVED_LOCKFILES)
            want_save(self);
    } else {
        fence_table_begin_rebuild(table);
        self->outcomes_delivered = 0;
    }
}

void fencing_end_step(struct fencing *self, const struct node_lease *lease, uint64_t now_ms)
{
    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    if (table->rebuilds % 2) {
        fence_table_end_rebuild(table);
        if (table->rows_end) {
            self->saved = SAVED_LOCKFILES;
            want_save(self);
        }
    }
    if (self->heard_ms) {
        atomic_store_explicit(&table->heard_ms, self->heard_ms, memory_order_release);
        atomic_store_explicit(&table->alone_ms, lease->is_alone ? (int64_t)now_ms : 0,
                              memory_order_release);
    }
    if (table->rows_end)
        set_timer(self, now_ms);
}

/* Starting and stopping */

static int open_table(struct fencing *self, const struct config *config)
{
    struct process server;

    if (!supervised_fences(&self->watch.table, &self->watch.file)) {
        self->watch.file = memfd_create("lockfs-fences", MFD_CLOEXEC);
        self->watch.table = fence_table_map(self->watch.file);
    }
    struct fence_table *table = self->watch.table;
    if (!table)
        return -errno;
    const int error = process_identify((uint32_t)getpid(), &server);
    table->server = (struct process_id){server.pid, server.start};
    strcpy(table->mount_point, config->mount_point);
    strcpy(table->data, config->data);
    return error;
}

struct fencing *fencing_open(uv_loop_t *loop, const struct config *config, int directory,
                             fencing_handler *handler, void *context)
{
    static struct fencing self;

    self = (struct fencing){
        .handler = handler, .context = context, .directory = directory, .timer_at_ms = INT64_MAX};
    int error = open_table(&self, config);
    if (!error)
        error = worker_open(loop, save, on_saved, &self, &self.saver);
    if (error) {
        report_warning("programs of this machine are not fenced: %s",
                       error == -EFBIG ? "the file size limit is too low (ulimit -f)"
                                       : strerror(-error));
        return NULL;
    }
    fence_file_load_killed(directory, &self.killed_earlier);
    uv_timer_init(loop, &self.timer);
    self.timer.data = &self;
    return &self;
}

/* From now on a fencer may be started. */
static void name_table(struct fence_table *table)
{
    if (!table->id)
        table->id = clock_ns();
}

void fencing_end_last_mount(struct fencing *self)
{
    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    if (!table->id)
        fence_file_load(self->directory, table);
    name_table(table);
    if (table->rows_end)
        save(self); /* a fencer of the last daemon leaves the lockfiles to this one */
    fencer_watch_end_mount(&self->watch, FENCE_DAEMON_DIED);
}

void fencing_pass_lockfiles(struct fencing *self, struct node *node)
{
    struct killed_list killed;
    struct fence fence;

    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    for (uint32_t row = 1; row < table->rows_end; row++)
        if (fence_table_get_live(table, row, &fence) && fence.kind == FENCE_LOCKFILE)
            node_add_fence(node, &fence);
    fence_file_list_killed(table, &self->killed_earlier, &killed);
    while (killed.count)
        node_add_killed(node, killed.processes[--killed.count]);
    fence_table_begin_rebuild(table);
}

/* The kernel answers this statx(2) without a request. */
void fencing_note_mount(struct fencing *self, bool is_new)
{
    struct mount_stack stack;
    struct sys_statx status;

    if (!self || (!is_new && self->watch.table->device))
        return;
    struct fence_table *table = self->watch.table;
    const bool is_on_top = is_new || (mounts_on(table->mount_point, &stack) == 0 && stack.count &&
                                      strcmp(mounts_top(&stack)->type, "fuse.lockfs") == 0);
    table->device = 0;
    if (is_on_top && sys_statx(AT_FDCWD, table->mount_point, AT_STATX_DONT_SYNC, 0, &status) == 0)
        table->device = makedev(status.stx_dev_major, status.stx_dev_minor);
    else
        report_warning("programs of this machine are not fenced: the mount is hidden");
    table->ended = FENCE_NO_CAUSE;
    name_table(table);
}

void fencing_end_mount(struct fencing *self, enum fence_cause cause)
{
    struct fence fence;

    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    for (uint32_t row = 1; cause == FENCE_LOCK_LOST && row < table->rows_end; row++) {
        if (!fence_table_get(table, row, &fence) || fence.cause)
            continue;
        fence.cause = cause;
        fence_table_put(table, row, &fence);
    }
    fencer_watch_end_mount(&self->watch, cause);
}

void fencing_close(struct fencing *self)
{
    if (!self)
        return;
    uv_close((uv_handle_t *)&self->timer, NULL);
    worker_close(self->saver);
    if (self->watch.table->rows_end)
        save(self);
}
