/*
 * The fencer process. In each round it reads the shared table of fences, one for each lock holder,
 * and computes a verdict for each: run, prepare, pause or kill. The finder (fs/io/proc/finder.h)
 * applies the verdicts to the holders' process trees, and the outcomes are written back to the
 * table.
 */
#include "fencer.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fence_file.h"
#include "fs/io/os/array.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/service.h"
#include "fs/io/proc/ability.h"
#include "fs/io/proc/finder.h"

/* Each round reads all rows, so the interval between rounds grows by 1 ms for every ROWS_PER_MS
 * rows. */
enum { ROWS_PER_MS = 2048 };

/* The fencer's own state for a process tree, in addition to struct finder_tree. */
struct progress {
    uint32_t row;
    /* The most recent FENCE_PAUSED report for this process tree; all zeros while the tree is not
     * paused. */
    struct fence_report paused;
};

struct fencer {
    struct fence_table *table;
    struct finder *finder;
    /* The finder has work left, so the fencer must not exit. A resumed process may still be
     * attached with ptrace(2), and the exit would kill it. */
    bool finder_is_busy;
    /* The process trees that the fencer is working on: those whose verdict in this round or the
     * previous round is not FENCE_RUN. */
    struct finder_tree *trees;
    struct progress *progress;
    size_t count;
    size_t trees_capacity;
    size_t progress_capacity;
    uint64_t now_ms;
    struct fence_times times;
    /* The table's rebuild counter at the start of this round; odd while a new worker rewrites the
     * rows. */
    uint32_t rebuilds;
    /* Value of `rebuilds` in the last earlier round in which no worker was rewriting the rows; used
     * to detect that fences may have moved. */
    uint32_t settled_rebuilds;
    enum fence_cause ended;  /* why the mount has ended; 0 if it has not */
    uint64_t daemon_seen_ms; /* when a worker or supervisor was last seen alive */
    enum {
        DAEMON_ALIVE,
        DAEMON_DEAD,     /* the daemon is dead, so nobody will renew the lease */
        DAEMON_REPLACED, /* a new daemon has taken over the fences of lockfiles */
    } daemon_state;
    uint32_t lines;
    struct report_limit limit;
    bool has_tree[FENCE_TABLE_ROWS];
    /* The list of open files that each round copies from the table for the finder, with room for
     * one item per table row. It is on the heap, because a static array would count against the
     * memory of every lockfsd process. */
    struct fence_open_file *files;
};

/* Reports */

static void log_outcome(struct fencer *self, const struct fence_report *report)
{
    static const char *const verbs[] = {
        [FENCE_PAUSED] = "paused", [FENCE_RESUMED] = "resumed", [FENCE_KILLED] = "killed"};
    char names[(LIMIT_FENCE_NAMED + 1) * (LIMIT_COMM_BYTES + 20)] = "";
    char *end = names;
    struct report_limit unused = {0};

    if (!report->count)
        return;
    for (uint32_t i = 0; i < report->named; i++)
        end += sprintf(end, "%s%u (%s)", i ? ", " : "", report->processes[i].pid,
                       report->processes[i].comm);
    if (report->count > report->named)
        sprintf(end, " and %u more", report->count - report->named);
    report_limited(self->lines++ < LIMIT_FENCER_LINES ? &unused : &self->limit,
                   report->outcome == FENCE_RESUMED ? REPORT_INFO : REPORT_WARNING,
                   "%s/%s: %s process%s %s: %s", self->table->mount_point,
                   report->fence.path + (report->fence.path[0] == '/'), verbs[report->outcome],
                   report->count == 1 ? "" : "es", names,
                   report->outcome == FENCE_KILLED ? fence_cause_text(report->fence.cause)
                   : report->outcome == FENCE_PAUSED
                       ? "the lock is in doubt until this node renews its lease"
                       : "the lock is no longer in doubt");
}

static void log_spared(struct fencer *self, const struct fence_report *report)
{
    struct report_limit unused = {0};
    char whom[LIMIT_COMM_BYTES + 40] = "stopped nobody";

    if (report->spared.pid)
        snprintf(whom, sizeof whom, "spared process %u (%s)", report->spared.pid,
                 report->spared.comm);
    report_limited(self->lines++ < LIMIT_FENCER_LINES ? &unused : &self->limit, REPORT_WARNING,
                   "%s/%s: %s: %s", self->table->mount_point,
                   report->fence.path + (report->fence.path[0] == '/'), whom,
                   fence_spared_text(report->why_spared));
}

static bool is_known_as_paused(const struct fencer *self, size_t at, struct fence_report *ret_last)
{
    return fence_table_get_outcome(self->table, self->progress[at].row, ret_last) &&
           ret_last->fence.id == self->trees[at].fence.id && ret_last->outcome == FENCE_PAUSED;
}

static void publish(struct fencer *self, size_t at, enum fence_outcome outcome)
{
    const struct finder_tree *tree = &self->trees[at];
    struct progress *progress = &self->progress[at];
    struct fence_report report = progress->paused;

    /* Take the list of processes from the finder, unless the earlier pause report has more. The
     * finder does not know about processes that died together with a previous fencer. */
    if (outcome == FENCE_PAUSED || (outcome == FENCE_KILLED && tree->count >= report.count)) {
        report.count = tree->count;
        report.named = tree->named;
        memcpy(report.processes, tree->processes, sizeof report.processes);
    }
    report.why_spared = tree->why_spared;
    report.spared = tree->spared;
    /* If no process of the holder was found, say so in the report. This is omitted for `lockfs
     * run`, which normally has already terminated its command. */
    if (!report.count && !report.why_spared && tree->fence.kind != FENCE_COMMAND)
        report.why_spared = SPARED_NOT_FOUND;
    report.row = progress->row;
    report.fence = tree->fence;
    report.outcome = outcome;
    report.heard_ms = self->times.heard_ms;
    fence_table_put_outcome(self->table, &report);
    if (outcome != progress->paused.outcome)
        log_outcome(self, &report);
    if (report.why_spared && outcome != FENCE_RESUMED && outcome != progress->paused.outcome)
        log_spared(self, &report);
    memset(&progress->paused, 0, sizeof report);
    if (outcome == FENCE_PAUSED)
        progress->paused = report;
}

/* Publishes the outcome of this round for one process tree. Returns true if the tree needs no
 * further attention. */
static bool conclude(struct fencer *self, size_t at)
{
    struct finder_tree *tree = &self->trees[at];
    struct fence_report last;

    if (tree->verdict < FENCE_PAUSE) {
        if (self->progress[at].paused.outcome)
            publish(self, at, FENCE_RESUMED);
        return tree->verdict == FENCE_RUN;
    }
    if (tree->state == FINDER_KILLED)
        publish(self, at, FENCE_KILLED);
    else if (tree->verdict == FENCE_PAUSE && tree->state == FINDER_UNTRACEABLE)
        tree->fence.cause = FENCE_CANNOT_PAUSE;
    else if (tree->verdict == FENCE_PAUSE && tree->state == FINDER_PAUSED &&
             (!is_known_as_paused(self, at, &last) || last.heard_ms != self->times.heard_ms))
        publish(self, at, FENCE_PAUSED);
    return tree->state == FINDER_KILLED;
}

/* Verdicts */

/* Returns the verdict for a fence. This is fence_verdict(), adjusted for a mount that has ended or
 * a daemon that has died. For FENCE_KILL, `fence->cause` says why. */
static enum fence_verdict judge(const struct fencer *self, struct fence *fence, bool is_paused)
{
    int64_t until_ms;

    if (self->ended && !fence->cause) {
        if (fence->kind != FENCE_LOCKFILE)
            fence->cause = self->ended;
        else if (self->table->alone_ms || (self->daemon_state == DAEMON_REPLACED && !is_paused))
            return FENCE_RUN;
    }
    const enum fence_verdict verdict = fence_verdict(fence, &self->times, &until_ms);
    if (verdict == FENCE_PAUSE && self->daemon_state != DAEMON_ALIVE)
        fence->cause = self->ended;
    return fence->cause ? FENCE_KILL : verdict;
}

static bool add_tree(struct fencer *self, uint32_t row, const struct fence *fence)
{
    if (!array_reserve(&self->trees, &self->trees_capacity, self->count + 1, sizeof *self->trees) ||
        !array_reserve(&self->progress, &self->progress_capacity, self->count + 1,
                       sizeof *self->progress))
        return false;
    self->trees[self->count] = (struct finder_tree){.fence = *fence};
    self->progress[self->count++] = (struct progress){.row = row};
    return true;
}

static void decide(struct fencer *self, size_t at)
{
    struct finder_tree *tree = &self->trees[at];

    tree->verdict = judge(self, &tree->fence, tree->verdict >= FENCE_PAUSE);
}

static bool may_have_moved(const struct fencer *self, const struct fence *fence)
{
    return fence->kind == FENCE_LOCKFILE && self->table->rebuilds != self->settled_rebuilds;
}

/* Returns the table row in which a tree's fence is now, or 0 if the fence is gone. */
static uint32_t find_row(const struct fencer *self, size_t at, struct fence *ret_fence)
{
    const struct fence *known = &self->trees[at].fence;

    if (fence_table_get(self->table, self->progress[at].row, ret_fence) &&
        ret_fence->id == known->id)
        return self->progress[at].row;
    for (uint32_t row = 1; may_have_moved(self, known) && row < self->table->rows_end; row++)
        if (fence_table_get(self->table, row, ret_fence) && ret_fence->id == known->id)
            return row;
    return 0;
}

/* Updates the verdict for a known process tree. A kill that has begun is completed even if the
 * fence has left the table, for example because the holder died first. */
static void review_tree(struct fencer *self, size_t at)
{
    struct finder_tree *tree = &self->trees[at];
    struct progress *progress = &self->progress[at];
    struct fence fence;
    struct fence_report last;
    const uint32_t row = find_row(self, at, &fence);

    if (row) {
        if (row != progress->row && is_known_as_paused(self, at, &last))
            fence_table_put_outcome(self->table, &(struct fence_report){.row = progress->row});
        progress->row = row;
        self->has_tree[row] = true;
        if (!tree->fence.cause)
            tree->fence = fence;
    }
    if (row || tree->fence.cause || self->rebuilds % 2 || self->rebuilds != self->table->rebuilds)
        decide(self, at);
    else
        tree->verdict = FENCE_RUN;
}

static bool has_tree_elsewhere(const struct fencer *self, const struct fence *fence)
{
    for (size_t at = 0; may_have_moved(self, fence) && at < self->count; at++)
        if (self->trees[at].fence.id == fence->id)
            return true;
    return false;
}

static void read_table(struct fencer *self)
{
    const struct fence_table *table = self->table;
    struct fence fence;

    self->rebuilds = table->rebuilds;
    self->times = fence_table_times(table, self->now_ms);
    memset(self->has_tree, 0, table->rows_end);
    for (size_t at = 0; at < self->count; at++)
        review_tree(self, at);
    for (uint32_t row = 1; row < table->rows_end; row++) {
        if (self->has_tree[row] || !fence_table_get_live(table, row, &fence))
            continue;
        if (self->daemon_state == DAEMON_ALIVE && !table->ended)
            /* Forget that an earlier mount has ended. The daemon has mounted again, and this claim
             * may belong to the new mount. */
            self->ended = FENCE_NO_CAUSE;
        if (judge(self, &fence, false) != FENCE_RUN && !has_tree_elsewhere(self, &fence) &&
            add_tree(self, row, &fence))
            decide(self, self->count - 1);
    }
    if (self->rebuilds % 2 == 0)
        self->settled_rebuilds = self->rebuilds;
}

/* The main loop */

static void check_daemon(struct fencer *self)
{
    const struct fence_table *table = self->table;
    const uint64_t timeout_ms =
        table->is_stored && !table->ended ? LIMIT_LIVE_RESTART_MS : LIMIT_FENCER_TIMEOUT_MS;

    if (process_alive(table->worker.pid, table->worker.start) ||
        process_alive(table->supervisor.pid, table->supervisor.start)) {
        self->daemon_seen_ms = self->now_ms;
        self->daemon_state = DAEMON_ALIVE;
    } else if (self->daemon_state == DAEMON_REPLACED || fence_file_is_superseded(table)) {
        self->daemon_state = DAEMON_REPLACED;
    } else if (self->now_ms - self->daemon_seen_ms > timeout_ms) {
        self->daemon_state = DAEMON_DEAD;
    }
    self->ended = table->ended;
    if (!self->ended && self->daemon_state != DAEMON_ALIVE)
        self->ended = FENCE_DAEMON_DIED;
}

/* Runs one round, and returns the milliseconds until the next. */
static int run_round(struct fencer *self)
{
    struct finder_mount mount = {.files = self->files};
    const int tick_ms = LIMIT_FENCER_TICK_MS + (int)(self->table->rows_end / ROWS_PER_MS);

    self->table->rounds++;
    self->now_ms = clock_ms();
    check_daemon(self);
    read_table(self);
    mount.device = self->table->device;
    mount.has_ended = self->ended != FENCE_NO_CAUSE;
    for (uint32_t row = 1; row < self->table->files_end; row++)
        mount.file_count += fence_table_get_file(self->table, row, &self->files[mount.file_count]);
    const int due_ms = finder_round(self->finder, &mount, self->trees, self->count);
    self->finder_is_busy = due_ms >= 0;
    for (size_t at = self->count; at--;) {
        if (!conclude(self, at) || at == --self->count)
            continue;
        self->trees[at] = self->trees[self->count];
        self->progress[at] = self->progress[self->count];
    }
    return due_ms >= 0 && due_ms < tick_ms ? due_ms : tick_ms;
}

/* Takes over the trees that a previous fencer had paused. The kernel killed those processes when
 * their tracer died, so they must be reported as killed. */
static void succeed_dead_fencer(struct fencer *self)
{
    struct fence_report last;

    for (uint32_t row = 1; row < self->table->rows_end; row++) {
        if (!fence_table_get_outcome(self->table, row, &last) || last.outcome != FENCE_PAUSED)
            continue;
        if (last.count)
            last.fence.cause = FENCE_FENCER_DIED;
        if (add_tree(self, row, &last.fence))
            self->progress[self->count - 1].paused = last;
    }
}

/* Whether the fencer must keep running. After the mount has ended, the fencer stays as long as
 * lockfile holders run, because no daemon may be left to start a new fencer when their lease
 * expires. */
static bool has_work(const struct fencer *self)
{
    return self->count || self->finder_is_busy ||
           (self->ended && self->daemon_state != DAEMON_REPLACED &&
            fence_table_has_exposed_lockfiles(self->table));
}

enum exit_code fencer_run(const char *variable)
{
    static struct fencer self;
    char *format;
    const long target = strtol(variable, &format, 10);

    close_from(STDERR_FILENO + 1);
    service_name_survivor("lockfsd");
    ability_raise_priority();
    signal(SIGCHLD, SIG_DFL);
    if (fcntl(STDIN_FILENO, F_SETLK, &(struct flock){.l_type = F_WRLCK}) < 0)
        return EXIT_DONE;
    if (report_open((enum report_target)target, (enum report_format)strtol(format, NULL, 10)))
        report_by_children((enum report_target)target, REPORT_TEXT);
    process_correct_start_times();
    self.table = fence_table_map(STDIN_FILENO);
    self.finder = finder_new();
    self.files = calloc(FENCE_TABLE_ROWS, sizeof *self.files);
    if (!self.table || !self.finder || !self.files) {
        report_error("programs may keep running without their locks: the fencer is out of memory");
        /* Wait before exiting to avoid a tight restart loop: the daemon starts a new fencer as soon
         * as this process exits. */
        poll(NULL, 0, LIMIT_FENCER_TIMEOUT_MS / 2);
        return EXIT_UNAVAILABLE;
    }
    self.daemon_seen_ms = clock_ms();
    self.settled_rebuilds = self.table->rebuilds & ~1U;
    succeed_dead_fencer(&self);
    for (int wait_ms = run_round(&self); has_work(&self); wait_ms = run_round(&self))
        poll(NULL, 0, wait_ms);
    /* Release the fcntl lock on the table's file, which allows only one fencer at a time. The next
     * fencer then need not wait while our log messages are flushed. */
    close(STDIN_FILENO);
    report_finish();
    return EXIT_DONE;
}
