/*
 * The worker's part of fencing. It writes the node's fences (one per lock holder) and promises
 * (leases guaranteed through LOCKFS_IOC_LEASE) into the table shared with the fencer process, and
 * has a thread save that table to the file `holders`. A timer wakes the fencer when needed, and
 * delivers its reports to the node.
 */
#include "fencer_link.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "fs/daemon/fencer/fence_file.h"
#include "fs/daemon/fencer/fencer_watch.h"
#include "fs/daemon/supervisor/supervised.h"
#include "fs/io/mount/process.h"
#include "fs/io/os/background.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/mounts.h"

/* Each save scans all rows, so the interval between saves grows by 1 ms for every ROWS_PER_MS
 * rows. */
enum { ROWS_PER_MS = 64 };
/* So many rows can be erased within a millisecond. */
enum { ERASED_AT_A_TIME = 512 };

struct fencer_link {
    struct fencer_watch watch;
    struct fencer_link_handler handler;
    struct node_io_counts *counts;
    void *context;
    uv_timer_t timer;
    int64_t timer_at_ms;   /* when the timer is due, by clock_ms() */
    bool is_watching;      /* the fencer has work, so the timer fires regularly */
    uint64_t ensure_at_ms; /* when to check again that a fencer is running */
    /* The time from which the holders' leases are counted; 0 until the node has reported it. */
    int64_t heard_ms;
    uint32_t outcomes_delivered;

    struct runner *saver; /* saves on a thread, so that a hung disk cannot block the event loop */
    int directory;
    int64_t save_at_ms; /* when the next save is due; 0 if nothing has changed */
    enum { SAVED_NOTHING, SAVED_CLAIMS, SAVED_LOCKFILES } saved;
    bool is_urgent; /* the next save does not wait for `save_at_ms` */
    bool is_saving; /* while this is set, the saving thread owns the next four fields */
    struct fence_file *file;
    uint64_t saves_promises; /* `promises_queued` when the save began */
    int save_error;
    int remove_error;
    bool has_warned;
};

/* Saving the table to the file */

/* Exits because the file `holders` can be neither updated nor deleted. The stale file would lack
 * new promises, so the next daemon could end a claim before its promised lease expires. */
static _Noreturn void exit_for_stale_file(const char *data, int error)
{
    report_error("%s/holders can be neither written nor removed: %s", data, strerror(-error));
    report_finish();
    _exit(EXIT_FAILED);
}

static void save(void *context)
{
    struct fencer_link *self = context;

    self->save_error = fence_file_save(self->directory, self->watch.table, self->file);
    self->remove_error = self->save_error ? fence_file_remove(self->directory) : 0;
}

static void begin_urgent_save(struct fencer_link *self)
{
    if (!self->is_urgent || self->is_saving)
        return;
    self->is_urgent = false;
    self->is_saving = true;
    self->saves_promises = self->counts->promises_queued;
    /* Assume from now on that the file contains fences, because the saving thread may write a fence
     * that begin_save() has not seen yet. */
    if (self->save_at_ms && self->saved == SAVED_NOTHING)
        self->saved = SAVED_CLAIMS;
    runner_begin(self->saver);
}

static void on_saved(void *context)
{
    struct fencer_link *self = context;
    struct fence_table *table = self->watch.table;
    const bool has_new_promises = self->saves_promises != table->promises_written;

    if (self->remove_error && has_new_promises)
        exit_for_stale_file(table->data, self->remove_error);
    if (self->save_error && !self->has_warned)
        report_warning("cannot maintain the file 'holders' in the data directory: %s. If all "
                       "processes of lockfsd are killed, programs may keep running without their "
                       "locks, and a removed lockfile may stay",
                       strerror(-self->save_error));
    self->has_warned |= self->save_error != 0;
    self->is_saving = false;
    self->counts->promises_written = table->promises_written = self->saves_promises;
    begin_urgent_save(self);
    if (has_new_promises)
        self->handler.promises_written(self->context);
}

bool fencer_link_is_saving(const struct fencer_link *self)
{
    return self && self->is_saving;
}

static void want_save(struct fencer_link *self)
{
    const struct fence_table *table = self->watch.table;
    if (!self->save_at_ms)
        self->save_at_ms = (int64_t)clock_ms() + LIMIT_FENCE_SAVE_MS +
                           (table->rows_end + table->files_end) / ROWS_PER_MS;
}

/* Starts a scheduled save. It is skipped if there are no fences now and were none at the last save,
 * so that short-lived locks cause no disk writes. */
static void begin_save(struct fencer_link *self)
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
    self->is_urgent |= had_fences || self->saved != SAVED_NOTHING;
    begin_urgent_save(self);
}

/* The timer */

/* Passes the fencer's new reports to the node. If a report's fence is no longer in the table, its
 * `row` is set to 0. */
static void deliver(struct fencer_link *self)
{
    struct fence_table *table = self->watch.table;
    const uint32_t written = table->outcomes_written;
    bool is_complete = true;
    struct fence_report report;
    struct fence fence;

    self->counts->late_pauses = table->late_pauses;
    for (uint32_t row = 1; written != self->outcomes_delivered && row < table->rows_end; row++) {
        const uint32_t version = fence_table_outcome_version(table, row);
        if (!version || version == table->rows[row].delivered_version ||
            !fence_table_get_outcome(table, row, &report))
            continue;
        if (!fence_table_get(table, row, &fence) || fence.id != report.fence.id)
            report.row = 0;
        if (report.outcome == FENCE_KILLED)
            want_save(self);
        const uint32_t late_ms = fence_table_late_ms(table, row);
        /* If the fencer has written again meanwhile, `late_ms` may belong to another report. */
        if (version == table->rows[row].outcome_version &&
            self->handler.fenced(self->context, &report, late_ms))
            table->rows[row].delivered_version = version;
        else
            is_complete = false;
    }
    if (is_complete)
        self->outcomes_delivered = written;
}

static void on_timer(uv_timer_t *timer);

static void set_timer(struct fencer_link *self, uint64_t now_ms)
{
    const struct fence_table *table = self->watch.table;
    int64_t wait_ms = self->is_watching ? LIMIT_FENCER_TICK_MS : fence_table_idle_ms(table, now_ms);

    if (table->outcomes_written != self->outcomes_delivered)
        wait_ms = MIN(wait_ms, LIMIT_FENCER_TICK_MS);
    if (self->save_at_ms)
        wait_ms = MIN(wait_ms, self->save_at_ms - (int64_t)now_ms);
    /* Leave the timer alone if it will fire soon enough and is not overdue. It can be overdue
     * because libuv's clock stops while the machine is suspended. */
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
    struct fencer_link *self = timer->data;

    self->timer_at_ms = INT64_MAX;
    self->is_watching = fencer_watch_check(&self->watch);
    if (!self->is_watching)
        self->watch.table->idle_ms = fence_table_count_idle(self->watch.table);
    deliver(self);
    const uint64_t now_ms = clock_ms();
    if (self->save_at_ms && (int64_t)now_ms >= self->save_at_ms)
        begin_save(self);
    set_timer(self, now_ms);
}

/* Performing the node's actions */

/* Marks a fence's last outcome as undelivered, so that the node gets it again after a live
 * restart. */
static void repeat_outcome(struct fence_table *table, uint32_t row, const struct fence *fence)
{
    struct fence_report last;

    if (fence_table_get_outcome(table, row, &last) && last.fence.id == fence->id)
        table->rows[row].delivered_version = 0;
}

/* Applies a node action to the fence table, and requests an immediate save of the table. */
static void note_urgently(struct fencer_link *self, const struct node_action *action)
{
    struct fence_table *table = self->watch.table;

    self->is_urgent = true;
    if (action->type == NODE_ACTION_PROMISE) {
        fence_table_put_promise(table, action->promise.handle_slot, &action->promise.what);
        self->counts->promises_queued = ++table->promises_queued;
    } else if (action->type == NODE_ACTION_FORGET_PROMISES) {
        for (uint32_t row = 1; row < table->promises_end; row++)
            fence_table_put_promise(table, row, &(struct lease_promise){0});
        table->has_all_promises = true;
    } else if (action->type == NODE_ACTION_NOTE_REMOVAL) {
        table->removals[table->removals_end % LIMIT_DEFERRED_REMOVALS] = action->removal;
        table->removals_end++;
    } else if (action->type == NODE_ACTION_FORGET_REMOVALS) {
        table->removals_begin = table->removals_end;
    } else {
        /* This worker has taken over in a live restart. The table is saved at once in this case
         * too, because the previous worker may not have finished its last save. */
        assert(action->type == NODE_ACTION_TOOK_OVER);
        fence_table_begin_rebuild(table);
        self->outcomes_delivered = 0;
    }
}

void fencer_link_carry_out(struct fencer_link *self, const struct node_action *action)
{
    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    if (action->type == NODE_ACTION_FENCE) {
        fence_table_put(table, action->fence.row, action->fence.fence);
        if (table->rebuilds % 2)
            repeat_outcome(table, action->fence.row, action->fence.fence);
        /* The save in progress may pick up this fence, so assume that the file contains fences. */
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
        note_urgently(self, action);
    }
}

void fencer_link_ensure_fencer(struct fencer_link *self, uint64_t now_ms)
{
    if (!self || now_ms < self->ensure_at_ms || self->watch.table->ended)
        return;
    self->ensure_at_ms = now_ms + LIMIT_FENCER_TICK_MS;
    self->counts->lacks_fencer = !fencer_watch_ensure(&self->watch);
}

void fencer_link_end_step(struct fencer_link *self, const struct node_lease *lease, uint64_t now_ms)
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
    begin_urgent_save(self);
    fencer_link_ensure_fencer(self, now_ms);
    if (table->rows_end)
        set_timer(self, now_ms);
}

/* Returning the memory of free rows */

bool fencer_link_may_erase(struct fencer_link *self)
{
    return !self || (!self->is_saving && fencer_watch_is_idle(&self->watch));
}

bool fencer_link_erase(struct fencer_link *self, size_t *row)
{
    const uint32_t first = (uint32_t)*row;
    const uint32_t end =
        self ? MIN(first + ERASED_AT_A_TIME, fence_table_end(self->watch.table)) : 0;

    if (first >= end)
        return false;
    if (fence_table_erase(self->watch.table, first, end))
        fence_file_forget(self->file, first, end);
    *row = end;
    return true;
}

/* Starting and stopping */

static int open_table(struct fencer_link *self, const struct config *config)
{
    struct process worker;

    if (!supervised_fences(&self->watch.table, &self->watch.file)) {
        self->watch.file = memfd_create("lockfs-fences", MFD_CLOEXEC);
        self->watch.table = fence_table_map(self->watch.file);
    }
    struct fence_table *table = self->watch.table;
    if (!table)
        return -errno;
    const int error = process_identify((uint32_t)getpid(), &worker);
    fence_table_set_worker(table, (struct process_id){worker.pid, worker.start});
    strcpy(table->mount_point, config->mount_point);
    strcpy(table->data, config->data);
    return error;
}

struct fencer_link *fencer_link_open(uv_loop_t *loop, const struct config *config, int directory,
                                     struct node_io_counts *counts,
                                     struct fencer_link_handler handler, void *context)
{
    static struct fencer_link self;

    self = (struct fencer_link){.handler = handler,
                                .counts = counts,
                                .context = context,
                                .directory = directory,
                                .timer_at_ms = INT64_MAX,
                                .ensure_at_ms = UINT64_MAX,
                                .file = fence_file_new(directory)};
    int error = open_table(&self, config);
    if (!error)
        error = self.file ? runner_open(loop, save, on_saved, &self, &self.saver) : -ENOMEM;
    if (error) {
        report_warning("cannot set up fencing, so only locks with fencing off are granted: %s",
                       error == -EFBIG ? "the file size limit is too low (ulimit -f)"
                                       : strerror(-error));
        free(self.file);
        /* Mark the table's promises as incomplete. This worker will record none, and the next
         * worker inherits the table. */
        if (self.watch.table)
            self.watch.table->has_all_promises = false;
        /* Delete the file `holders`. Without it, the next daemon keeps all claims until their
         * leases expire, so requests need not wait for promises to be saved. */
        if ((error = fence_file_remove(directory)))
            exit_for_stale_file(config->data, error);
        counts->promises_written = UINT64_MAX;
        counts->lacks_fencer = true;
        return NULL;
    }
    /* In a new table, initialize the promise counter from the clock. The counter is then higher
     * than any value that the previous worker used, even if that worker's table was not
     * inherited. */
    if (!self.watch.table->id)
        self.watch.table->promises_queued = clock_ns();
    counts->promises_queued = self.watch.table->promises_queued;
    counts->promises_written = self.watch.table->promises_written;
    counts->late_pauses = self.watch.table->late_pauses;
    uv_timer_init(loop, &self.timer);
    self.timer.data = &self;
    return &self;
}

/* Gives the table its ID, which allows a fencer to be started for it. */
static void name_table(struct fence_table *table)
{
    if (!table->id)
        table->id = clock_ns();
}

void fencer_link_end_last_mount(struct fencer_link *self)
{
    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    if (!table->id)
        fence_file_load(self->directory, table);
    else if (fence_file_is_superseded(table))
        table->has_all_promises = false;
    name_table(table);
    if (table->rows_end)
        /* Write this table's ID to the file `holders`. When the previous daemon's fencer sees the
         * new ID, it knows that this daemon has taken over the fencing of lockfile holders. */
        save(self);
    fencer_watch_end_mount(&self->watch, FENCE_DAEMON_DIED);
}

static bool may_be_counted_on(const struct lease_promise *promise)
{
    for (size_t i = 0; i < sizeof promise->holders / sizeof *promise->holders; i++)
        if (!promise->holders[i].pid ||
            process_alive(promise->holders[i].pid, promise->holders[i].start))
            return true;
    return false;
}

/* Returns the number of the oldest item that is still in a ring buffer. */
static uint64_t ring_begin(uint64_t end, uint64_t size)
{
    return end > size ? end - size : 0;
}

void fencer_link_configure_node(const struct fencer_link *self, struct node_config *config)
{
    static struct node_removal removals[LIMIT_DEFERRED_REMOVALS];
    struct lease_promise promise;

    if (!self || !self->watch.table->has_all_promises)
        promised_add(&config->promised, PROMISED_ALL);
    if (!self)
        return;
    const struct fence_table *table = self->watch.table;
    for (uint32_t row = 1; row < table->promises_end; row++)
        if (fence_table_get_promise(table, row, &promise) && may_be_counted_on(&promise))
            promised_add(&config->promised, promise.handle);
    const uint64_t oldest = ring_begin(table->removals_end, LIMIT_DEFERRED_REMOVALS);
    config->removals = removals;
    for (uint64_t i = MAX(table->removals_begin, oldest); i < table->removals_end; i++)
        removals[config->removals_count++] = table->removals[i % LIMIT_DEFERRED_REMOVALS];
}

void fencer_link_pass_lockfiles(struct fencer_link *self, struct node *node)
{
    struct fence fence;

    if (!self)
        return;
    struct fence_table *table = self->watch.table;
    for (uint32_t row = 1; row < table->rows_end; row++)
        if (fence_table_get_live(table, row, &fence) && fence.kind == FENCE_LOCKFILE)
            node_add_fence(node, &fence);
    const uint64_t end = table->killed_end;
    for (uint64_t i = ring_begin(end, LIMIT_FENCE_MEMORIES); i < end; i++)
        node_add_killed(node, table->killed[i % LIMIT_FENCE_MEMORIES]);
    fence_table_begin_rebuild(table);
}

/* The worker can safely stat its own mount here, because with AT_STATX_DONT_SYNC the kernel sends
 * no FUSE request. */
static void note_device(struct fence_table *table, bool is_new)
{
    struct sys_statx status;
    const bool is_on_top =
        is_new || strcmp(mounts_find_top(table->mount_point).type, "fuse.lockfs") == 0;
    table->device = 0;
    if (is_on_top && sys_statx(AT_FDCWD, table->mount_point, AT_STATX_DONT_SYNC, 0, &status) == 0)
        table->device = makedev(status.stx_dev_major, status.stx_dev_minor);
    else
        report_warning("programs on this node are not fenced: the mount is hidden");
    table->ended = FENCE_NO_CAUSE;
    name_table(table);
}

void fencer_link_note_mount(struct fencer_link *self, bool is_new)
{
    if (!self)
        return;
    if (is_new || !self->watch.table->device)
        note_device(self->watch.table, is_new);
    fencer_watch_start(&self->watch);
    self->ensure_at_ms = 0;
}

void fencer_link_end_mount(struct fencer_link *self, enum fence_cause cause)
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

/* Waits for the processes that were promised a lease to exit. `lockfs run` needs a moment to
 * terminate a command that is not fenced. Other programs may never exit, so the wait has a
 * timeout. */
static void await_promised_holders(const struct fence_table *table)
{
    const uint64_t end_ms = clock_ms() + DEFAULT_TTL_MS;
    struct lease_promise promise;

    for (uint32_t row = 1; row < table->promises_end; row++)
        while (fence_table_get_promise(table, row, &promise) && may_be_counted_on(&promise) &&
               clock_ms() < end_ms)
            uv_sleep(LIMIT_FENCER_TICK_MS);
}

void fencer_link_end_old_cluster(const struct config *config, int directory)
{
    struct fencer_link self = {.directory = directory};

    process_correct_start_times();
    const int error = open_table(&self, config);
    if (error) {
        report_answer("programs may keep running without their locks: %s", strerror(-error));
        return;
    }
    fence_file_load(directory, self.watch.table);
    name_table(self.watch.table);
    fencer_link_end_mount(&self, FENCE_LOCK_LOST);
    await_promised_holders(self.watch.table);
    close(self.watch.file);
}

void fencer_link_close(struct fencer_link *self)
{
    if (!self)
        return;
    uv_close((uv_handle_t *)&self->timer, NULL);
    runner_close(self->saver);
    if (self->watch.table->rows_end || self->is_saving || self->is_urgent)
        save(self);
    free(self->file);
}
