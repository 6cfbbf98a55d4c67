/*
 * The fencer process. In each round it reads the shared table of fences, one for each lock holder,
 * and computes a verdict for each: run, prepare, pause or kill. The finder
 * (fs/io/proc/pause_and_kill.h) applies the verdicts to the holders' process trees, and the
 * outcomes are written back to the table.
 */
#include "fencer.h"

#include <fcntl.h>
#include <malloc.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "fence_file.h"
#include "fs/base/sorted.h"
#include "fs/io/os/array.h"
#include "fs/io/os/clock.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/service.h"
#include "fs/io/proc/ability.h"
#include "fs/io/proc/pause_and_kill.h"

/* Each round reads all rows, so the interval between rounds grows by 1 ms for every ROWS_PER_MS
 * rows, up to LIMIT_FINDER_WATCH_MS. A round is always due when a lease changes a verdict. */
enum { ROWS_PER_MS = 128 };

/* The fencer's own state for a process tree, in addition to struct finder_tree. */
struct progress {
    uint32_t row;
    bool is_in_table; /* in this round */
    /* The most recent FENCE_PAUSED report for this process tree, or NULL while it is not paused. */
    struct fence_report *paused;
    uint32_t outcome_version; /* of the row, when that report was written */
    /* When the lease ends. Once it has ended for a tree that must be stopped, a renewal no longer
     * moves this. It is 0 if nobody else can get the lock, or if the mount has ended. */
    int64_t lease_end_ms;
    uint32_t late_ms; /* how long after that the last process was stopped; 0 if it was in time */
};

/* An item of the index by which the fencer recognizes a fence that has moved to another row. */
struct tree_by_id {
    uint64_t id;
    size_t at;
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
    struct tree_by_id *by_id; /* sorted; only during a round in which fences may have moved */
    size_t by_id_count;
    uint64_t now_ms;
    int64_t next_verdict_ms; /* when the next verdict changes by itself, on the clock of `times` */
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
    struct report_limit limit, late_limit;
    bool has_tree[FENCE_TABLE_ROWS];
    struct fence_open_file *files; /* copied from the table for the finder in each round */
    size_t files_capacity;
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

/* Whether the last report in a tree's row is still the one that says that it is paused. */
static bool is_known_as_paused(const struct fencer *self, const struct progress *progress)
{
    return progress->paused && progress->paused->row == progress->row &&
           self->table->rows[progress->row].outcome_version == progress->outcome_version;
}

/* Remembers a FENCE_PAUSED report that is in the table, and forgets it after any other report. */
static void remember(const struct fencer *self, struct progress *progress,
                     const struct fence_report *report)
{
    free(progress->paused);
    progress->paused = report->outcome == FENCE_PAUSED ? malloc(sizeof *report) : NULL;
    if (progress->paused)
        *progress->paused = *report;
    progress->outcome_version = self->table->rows[progress->row].outcome_version;
}

/* Notes and logs it if some process of a tree was still running at the end of the lease. */
static void check_punctuality(struct fencer *self, size_t at, uint64_t stopped_ms)
{
    const char *path = self->trees[at].fence.path;
    struct progress *progress = &self->progress[at];
    const int64_t late_ms = (int64_t)stopped_ms - progress->lease_end_ms;

    if (!stopped_ms || !progress->lease_end_ms || late_ms <= 0 || progress->late_ms)
        return;
    progress->late_ms = (uint32_t)MIN(late_ms, UINT32_MAX);
    report_limited(&self->late_limit, REPORT_ERROR,
                   "%s/%s: the holder was stopped %u ms after the end of its lease, and may have "
                   "worked beside the next holder",
                   self->table->mount_point, path + (path[0] == '/'), progress->late_ms);
}

static void publish(struct fencer *self, size_t at, enum fence_outcome outcome)
{
    const struct finder_tree *tree = &self->trees[at];
    const struct finder_result found = finder_result(self->finder, tree);
    struct progress *progress = &self->progress[at];
    struct fence_report report = progress->paused ? *progress->paused : (struct fence_report){0};
    const bool is_news = outcome != report.outcome;

    check_punctuality(self, at, found.stopped_ms);
    /* Take the list of processes from the finder, unless the earlier pause report has more. The
     * finder does not know about processes that died together with a previous fencer. */
    if (outcome == FENCE_PAUSED || (outcome == FENCE_KILLED && found.count >= report.count)) {
        report.count = found.count;
        report.named = found.named;
        memcpy(report.processes, found.processes, sizeof report.processes);
    }
    report.why_spared = found.why_spared;
    report.spared = found.spared;
    /* If no process of the holder was found, say so in the report. This is omitted for `lockfs
     * run`, which normally has already terminated its command. */
    if (!report.count && !report.why_spared && tree->fence.kind != FENCE_COMMAND)
        report.why_spared = SPARED_NOT_FOUND;
    report.row = progress->row;
    report.fence = tree->fence;
    report.outcome = outcome;
    report.heard_ms = self->times.heard_ms;
    fence_table_put_outcome(self->table, &report, progress->late_ms);
    if (is_news)
        log_outcome(self, &report);
    if (is_news && report.why_spared && outcome != FENCE_RESUMED)
        log_spared(self, &report);
    remember(self, progress, &report);
    if (outcome == FENCE_RESUMED)
        progress->late_ms = 0;
}

/* Returns the outcome that is due to be published for a process tree, or 0 if there is none. */
static enum fence_outcome outcome_of(const struct fencer *self, size_t at)
{
    const struct finder_tree *tree = &self->trees[at];
    const struct progress *progress = &self->progress[at];

    if (tree->verdict < FENCE_PAUSE)
        return progress->paused ? FENCE_RESUMED : 0;
    if (tree->state == FINDER_KILLED)
        return FENCE_KILLED;
    const bool is_known =
        is_known_as_paused(self, progress) && progress->paused->heard_ms == self->times.heard_ms;
    return tree->state == FINDER_PAUSED && !is_known ? FENCE_PAUSED : 0;
}

/* Publishes the outcomes of this round, and forgets the trees that need no further attention.
 * Returns whether the next round is due at once. Reports of pauses can wait for that round, so that
 * thousands of them do not keep the fencer from pausing somebody else. */
static bool conclude(struct fencer *self)
{
    const uint64_t end_ms = clock_ms() + LIMIT_FINDER_WATCH_MS;
    bool is_urgent = false;

    for (size_t at = self->count; at--;) {
        struct finder_tree *tree = &self->trees[at];
        const enum fence_outcome outcome = outcome_of(self, at);
        if (outcome == FENCE_PAUSED && clock_ms() >= end_ms)
            is_urgent = true;
        else if (outcome)
            publish(self, at, outcome);
        if (tree->state == FINDER_UNTRACEABLE) {
            tree->fence.cause = FENCE_CANNOT_PAUSE;
            is_urgent = true;
        }
        if (tree->verdict != FENCE_RUN && tree->state != FINDER_KILLED)
            continue;
        self->trees[at] = self->trees[--self->count];
        self->progress[at] = self->progress[self->count];
        is_urgent |= self->count == 0; /* the finder frees a tree when a round no longer has it */
    }
    return is_urgent;
}

/* Verdicts */

/* Returns the verdict for a fence. This is fence_verdict(), adjusted for a mount that has ended or
 * a daemon that has died. For FENCE_KILL, `fence->cause` says why. */
static enum fence_verdict judge(struct fencer *self, struct fence *fence, bool is_paused)
{
    int64_t until_ms;

    if (self->ended && !fence->cause) {
        if (fence->kind != FENCE_LOCKFILE)
            fence->cause = self->ended;
        else if (self->table->alone_ms || (self->daemon_state == DAEMON_REPLACED && !is_paused))
            return FENCE_RUN;
    }
    const enum fence_verdict verdict = fence_verdict(fence, &self->times, &until_ms);
    self->next_verdict_ms = MIN(self->next_verdict_ms, until_ms);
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
    self->progress[self->count++] = (struct progress){.row = row, .is_in_table = true};
    return true;
}

static int compare_ids(const void *left, const void *right)
{
    const struct tree_by_id *a = left;
    const struct tree_by_id *b = right;

    return (a->id > b->id) - (a->id < b->id);
}

/* A new worker may put the fence of a lockfile into another row. Returns the index of the tree that
 * such a fence already has, or SIZE_MAX. */
static size_t find_moved_tree(struct fencer *self, const struct fence *fence)
{
    if (fence->kind != FENCE_LOCKFILE || self->table->rebuilds == self->settled_rebuilds)
        return SIZE_MAX;
    if (!self->by_id) {
        if (!(self->by_id = calloc(self->count + 1, sizeof *self->by_id)))
            return SIZE_MAX;
        self->by_id_count = self->count;
        for (size_t at = 0; at < self->count; at++)
            self->by_id[at] = (struct tree_by_id){self->trees[at].fence.id, at};
        qsort(self->by_id, self->count, sizeof *self->by_id, compare_ids);
    }
    const size_t i =
        sorted_lower_bound(self->by_id, self->by_id_count, sizeof *self->by_id, fence->id);
    return i < self->by_id_count && self->by_id[i].id == fence->id ? self->by_id[i].at : SIZE_MAX;
}

/* Notes that the fence of a tree is in `row`. */
static void take_row(struct fencer *self, size_t at, uint32_t row, const struct fence *fence)
{
    struct progress *progress = &self->progress[at];

    if (row != progress->row && is_known_as_paused(self, progress))
        fence_table_put_outcome(self->table, &(struct fence_report){.row = progress->row}, 0);
    progress->row = row;
    progress->is_in_table = self->has_tree[row] = true;
    if (!self->trees[at].fence.cause)
        self->trees[at].fence = *fence;
}

static void take_new_row(struct fencer *self, uint32_t row, struct fence *fence)
{
    const size_t moved = find_moved_tree(self, fence);

    if (self->daemon_state == DAEMON_ALIVE && !self->table->ended)
        /* Forget that an earlier mount has ended. The daemon has mounted again, and this claim may
         * belong to the new mount. */
        self->ended = FENCE_NO_CAUSE;
    if (moved == SIZE_MAX && judge(self, fence, false) != FENCE_RUN)
        add_tree(self, row, fence);
    else if (moved != SIZE_MAX && !self->progress[moved].is_in_table)
        take_row(self, moved, row, fence);
}

static void note_lease_end(struct fencer *self, size_t at)
{
    const struct finder_tree *tree = &self->trees[at];
    int64_t *end_ms = &self->progress[at].lease_end_ms;

    if (self->table->alone_ms || self->ended)
        *end_ms = 0;
    else if (!*end_ms || tree->verdict < FENCE_PAUSE || self->times.now_ms < *end_ms)
        *end_ms = self->times.heard_ms + tree->fence.lease_ms;
}

/* Gives each tree its verdict, and adds trees for the fences that may no longer simply run. */
static void read_table(struct fencer *self)
{
    const struct fence_table *table = self->table;
    struct fence fence;

    self->rebuilds = table->rebuilds;
    self->times = fence_table_times(table, self->now_ms);
    self->next_verdict_ms = self->times.now_ms + LIMIT_TTL_MS;
    memset(self->has_tree, 0, table->rows_end);
    for (size_t at = 0; at < self->count; at++) {
        struct progress *progress = &self->progress[at];
        progress->is_in_table = false;
        if (fence_table_get(table, progress->row, &fence) && fence.id == self->trees[at].fence.id)
            take_row(self, at, progress->row, &fence);
    }
    for (uint32_t row = 1; row < table->rows_end; row++)
        if (!self->has_tree[row] && fence_table_get_live(table, row, &fence))
            take_new_row(self, row, &fence);
    free(self->by_id);
    self->by_id = NULL;
    /* A kill that has begun is completed even if the fence has left the table, for example because
     * the holder died first. */
    const bool is_rebuilding = self->rebuilds % 2 || self->rebuilds != table->rebuilds;
    for (size_t at = 0; at < self->count; at++) {
        struct finder_tree *tree = &self->trees[at];
        if (self->progress[at].is_in_table || tree->fence.cause || is_rebuilding)
            tree->verdict = judge(self, &tree->fence, tree->verdict >= FENCE_PAUSE);
        else
            tree->verdict = FENCE_RUN;
        note_lease_end(self, at);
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

/* Copies the open files from the table. Returns false if memory runs out. */
static bool read_mount(struct fencer *self, struct fenced_mount *ret_mount)
{
    const uint32_t end = self->count ? self->table->files_end : 0;
    size_t count = 0;

    if (!array_reserve(&self->files, &self->files_capacity, end, sizeof *self->files))
        return false;
    for (uint32_t row = 1; row < end; row++)
        count += fence_table_get_file(self->table, row, &self->files[count]);
    *ret_mount = (struct fenced_mount){.device = self->table->device,
                                       .files = self->files,
                                       .file_count = count,
                                       .has_ended = self->ended != FENCE_NO_CAUSE};
    return true;
}

/* Runs one round, and returns the milliseconds until the next. */
static int run_round(struct fencer *self)
{
    const int64_t tick_ms =
        MIN(LIMIT_FENCER_TICK_MS + self->table->rows_end / ROWS_PER_MS, LIMIT_FINDER_WATCH_MS);
    struct fenced_mount mount;

    self->table->rounds++;
    self->now_ms = clock_ms();
    check_daemon(self);
    read_table(self);
    if (!read_mount(self, &mount))
        return LIMIT_FENCER_TICK_MS;
    const uint64_t verdict_ms =
        self->now_ms + (uint64_t)(self->next_verdict_ms - self->times.now_ms);
    const int due_ms = finder_round(self->finder, &mount, self->trees, self->count, verdict_ms);
    const bool is_urgent = conclude(self);
    self->finder_is_busy = due_ms >= 0 || is_urgent;
    const int64_t left_ms = (int64_t)verdict_ms - (int64_t)clock_ms();
    if (is_urgent || left_ms <= 0)
        return 0;
    return (int)MIN(MIN(tick_ms, left_ms), due_ms >= 0 ? due_ms : tick_ms);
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
        if (!add_tree(self, row, &last.fence))
            continue;
        remember(self, &self->progress[self->count - 1], &last);
        self->progress[self->count - 1].late_ms = fence_table_late_ms(self->table, row);
    }
}

/* Whether another round is needed. After the mount has ended, the fencer stays as long as
 * lockfile holders run, because no daemon may be left to start a new fencer when their lease
 * expires. */
static bool has_work(const struct fencer *self)
{
    return self->count || self->finder_is_busy ||
           (self->ended && self->daemon_state != DAEMON_REPLACED &&
            fence_table_has_exposed_lockfiles(self->table));
}

/* Runs rounds until no fence needs attention, and then gives back their memory. */
static void work(struct fencer *self)
{
    for (int wait_ms = run_round(self); has_work(self); wait_ms = run_round(self))
        poll(NULL, 0, wait_ms);
    free(self->trees);
    free(self->progress);
    free(self->files);
    self->trees = NULL;
    self->progress = NULL;
    self->files = NULL;
    self->trees_capacity = self->progress_capacity = self->files_capacity = self->lines = 0;
#ifdef __GLIBC__
    malloc_trim(0);
#endif
}

/* Whether a fencer without work should exit. Each worker starts its own fencer, which has its
 * version, its options and its privileges. */
static bool is_superfluous(const struct fencer *self)
{
    const struct fence_table *table = self->table;
    const uint32_t newest = table->newest_fencer;

    if (newest != (uint32_t)getpid() && proc_runs(newest))
        return true;
    return self->daemon_seen_ms != self->now_ms && !fence_table_has_live_claims(table) &&
           !fence_table_has_exposed_lockfiles(table);
}

/* Sleeps until some fence may need attention. Returns false if the fencer should exit instead. The
 * daemon wakes the fencer, but that may be dead or hung, so the fencer also checks by itself. */
static bool await_work(struct fencer *self)
{
    struct fence_table *table = self->table;
    sigset_t wake;

    sigemptyset(&wake);
    sigaddset(&wake, FENCER_WAKE_SIGNAL);
    table->idle_fencer = (uint32_t)getpid();
    do {
        if (is_superfluous(self))
            return false;
        const int64_t idle_ms = MAX(fence_table_idle_ms(table, clock_ms()), LIMIT_FENCER_TICK_MS);
        const struct timespec timeout = {.tv_nsec = MIN(idle_ms, LIMIT_FENCER_IDLE_MS) * 1000000};
        sigtimedwait(&wake, NULL, &timeout);
        table->rounds++;
        self->now_ms = clock_ms();
        check_daemon(self);
    } while (!self->ended && fence_table_idle_ms(table, self->now_ms) > 0);
    table->idle_fencer = 0;
    return true;
}

/* Takes the fcntl lock on the table's file, as soon as the previous fencer has no more work.
 * Returns false if an even newer fencer has been started meanwhile. */
static bool await_turn(struct fence_table *table)
{
    const uint32_t own_pid = (uint32_t)getpid();

    table->newest_fencer = own_pid;
    while (fcntl(STDIN_FILENO, F_SETLK, &(struct flock){.l_type = F_WRLCK}) < 0) {
        if (table->newest_fencer != own_pid)
            return false;
        poll(NULL, 0, LIMIT_FENCER_TICK_MS);
    }
    return true;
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
    if (report_open((enum report_target)target, (enum report_format)strtol(format, NULL, 10)))
        report_by_children((enum report_target)target, REPORT_TEXT);
    process_correct_start_times();
    self.table = fence_table_map(STDIN_FILENO);
    self.finder = finder_new(RIGHTS_OURS, (uint32_t)getpid());
    if (!self.table || !self.finder) {
        report_error("programs may keep running without their locks: the fencer is out of memory");
        report_finish();
        return EXIT_UNAVAILABLE;
    }
    if (!await_turn(self.table))
        return EXIT_DONE;
    self.daemon_seen_ms = clock_ms();
    self.settled_rebuilds = self.table->rebuilds & ~1U;
    succeed_dead_fencer(&self);
    do
        work(&self);
    while (!self.ended && await_work(&self));
    /* Release the fcntl lock on the table's file, which allows only one fencer at a time. The next
     * fencer then need not wait while our log messages are flushed. */
    close(STDIN_FILENO);
    report_finish();
    return EXIT_DONE;
}
