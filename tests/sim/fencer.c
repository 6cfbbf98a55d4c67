/*
 * The simulated fencer of a machine, which pauses or kills the simulated lock holders (workers)
 * when their lease runs out. It keeps a row for each fence, that is, for each holder that the node
 * asks it to watch.
 *
 * It reacts late, by up to most of the shortest safety margin, and keeps working when its server
 * hangs. Unlike the real fencer, it also watches lockfiles while no daemon runs.
 */
#include <stdlib.h>
#include <string.h>

#include "pid_files.h"
#include "server_node.h"

static void follow_verdicts(struct server *server);

struct fencer *fencer_of(const struct server *server)
{
    return &node_kind_of(server)->fencer;
}

static uint64_t draw_delay_us(struct server *server)
{
    return 1 + callers_draw(server,
                            callers_draw(server, 2) ? 1000 : 900 * server->sim->plan.election_ms);
}

static void wake_in(struct server *server, uint64_t ms)
{
    struct sim *sim = server->sim;
    struct fencer *fencer = fencer_of(server);
    const uint64_t us = sim->now_us + ms * 1000000000 / sim->plan.rate_max + draw_delay_us(server);

    if (fencer->due_us != 0 && fencer->due_us <= us)
        return;
    fencer->due_us = us;
    schedule_add(sim, us, (struct event){.type = EVENT_FENCER, .slot = server->slot});
}

/* Reports to the node */

static void send_report(struct server *server, const struct fence_report *report)
{
    struct fencer *fencer = fencer_of(server);

    fencer->reports = sim_grow(fencer->reports, &fencer->reports_capacity,
                               fencer->reports_count + 1, sizeof(*report));
    fencer->reports[fencer->reports_count++] = *report;
    schedule_add(server->sim, server->sim->now_us + 3 * draw_delay_us(server),
                 (struct event){.type = EVENT_FENCER_REPORT, .slot = server->slot});
}

static void deliver(struct server *server, struct fence_report report)
{
    struct fencer *fencer = fencer_of(server);
    struct node_event event = {.type = NODE_EVENT_FENCED, .fenced = &report};

    trace_say(server->sim, server, "is told of row %llu: outcome %llu for %llu processes",
              report.row, report.outcome, report.count);
    node_kind_step(server, &event);
    if (report.outcome == FENCE_PAUSED && report.count != 0 &&
        report.heard_ms == fencer->heard_ms && fencer->rows[report.row].fence.id == report.fence.id)
        fencer->rows[report.row].reported_heard_ms = report.heard_ms;
}

void fencer_deliver_reports(struct server *server)
{
    struct fencer *fencer = fencer_of(server);

    if (node_kind_of(server)->live_restart.catches_up)
        return;
    while (fencer->reports_count > 0 && !node_kind_of(server)->failed) {
        const struct fence_report report = fencer->reports[0];
        memmove(fencer->reports, fencer->reports + 1, --fencer->reports_count * sizeof(report));
        if (fencer->old.outcome != 0 && callers_draw(server, 4) == 0)
            deliver(server, fencer->old);
        deliver(server, report);
        if (callers_draw(server, 4) == 0)
            fencer->old = report;
    }
}

/* The table of fences */

bool fencer_takes(struct server *server, const struct node_action *action)
{
    struct fencer *fencer = fencer_of(server);

    if (!server->sim->plan.has_fencers)
        return false;
    if (action->type != NODE_ACTION_FENCE && action->type != NODE_ACTION_FENCE_LEASE &&
        action->type != NODE_ACTION_TOOK_OVER)
        return action->type == NODE_ACTION_OPEN_FILE;
    fencer->staged = sim_grow(fencer->staged, &fencer->staged_capacity, fencer->staged_count + 1,
                              sizeof(*fencer->staged));
    struct staged_action *staged = &fencer->staged[fencer->staged_count++];
    staged->action = *action;
    if (action->type == NODE_ACTION_FENCE)
        staged->fence = *action->fence.fence;
    return action->type != NODE_ACTION_TOOK_OVER;
}

static void set_row(struct server *server, uint32_t at, const struct fence *fence)
{
    struct fencer *fencer = fencer_of(server);

    trace_say(server->sim, server, "publishes row %llu: process %llu, cause %llu", at,
              fence->id ? fence->processes[fence->kind != FENCE_LOCKFILE].pid : 0, fence->cause);
    fencer->rows = sim_grow(fencer->rows, &fencer->rows_capacity, at + 1, sizeof(*fencer->rows));
    while (fencer->rows_count <= at)
        fencer->rows[fencer->rows_count++] = (struct fencer_row){.is_paused = false};
    if (fencer->rows[at].last.fence.id != fence->id && fencer->rows[at].fence.id != fence->id)
        fencer->rows[at] = (struct fencer_row){.is_paused = false};
    fencer->rows[at].fence = *fence;
}

static void server_took_over(struct server *server)
{
    struct fencer *fencer = fencer_of(server);

    fencer->reports_count = 0;
    for (size_t at = 0; at < fencer->rows_count; at++) {
        struct fencer_row *row = &fencer->rows[at];
        if (row->fence.id != 0 && row->last.outcome != 0)
            send_report(server, &row->last);
        row->last.fence.id = row->fence.id;
        row->fence.id = 0;
    }
}

void fencer_step_committed(struct server *server)
{
    struct fencer *fencer = fencer_of(server);

    if (fencer->staged_count == 0)
        return;
    for (size_t i = 0; i < fencer->staged_count; i++) {
        const struct staged_action *staged = &fencer->staged[i];
        if (staged->action.type == NODE_ACTION_FENCE)
            set_row(server, staged->action.fence.row, &staged->fence);
        else if (staged->action.type == NODE_ACTION_FENCE_LEASE)
            fencer->heard_ms = staged->action.heard_ms;
        else
            server_took_over(server);
    }
    fencer->staged_count = 0;
    wake_in(server, 0);
    /* A server that stalled after reading its clock may report a grant whose lease has run out
     * since (promise B3). React at once, so that the oracles do not count the fencer's short delay
     * as a violation. */
    if (node_kind_of(server)->now_ms < server_clock_ms(server))
        follow_verdicts(server);
}

/* Pausing and killing */

struct worker *fencer_worker_of(const struct server *server, const struct fence *fence)
{
    const uint32_t pid = fence->processes[fence->kind == FENCE_LOCKFILE ? 0 : FENCE_LOCKER_AT].pid;

    for (unsigned i = 0; i < WORKERS && fence->id != 0; i++) {
        struct worker *worker = &fencer_of(server)->workers[i];
        if (worker_lives(worker) && worker->process.pid == pid)
            return worker;
    }
    return NULL;
}

static struct worker *find_tree(const struct server *server, const struct fence *fence)
{
    struct worker *worker = fencer_worker_of(server, fence);

    return worker != NULL && worker->reach != REACH_HIDDEN ? worker : NULL;
}

static void kill_tree(struct server *server, struct worker *worker, enum fence_cause cause)
{
    if (worker == NULL)
        return;
    trace_say(server->sim, server, "kills worker %llu, cause %llu", worker->process.pid, cause, 0);
    oracle_killed(server, worker, cause);
    worker->state = WORKER_ENDED;
}

static void report_outcome(struct server *server, struct fencer_row *row,
                           enum fence_outcome outcome, enum fence_cause cause)
{
    const struct fencer *fencer = fencer_of(server);
    const struct worker *worker = find_tree(server, &row->fence);

    row->last = (struct fence_report){.row = (uint32_t)(row - fencer->rows),
                                      .fence = row->fence,
                                      .outcome = outcome,
                                      .heard_ms = fencer->heard_ms};
    row->last.fence.cause = cause;
    if (worker != NULL) {
        row->last.count = row->last.named = 1;
        row->last.processes[0] = worker->process;
    } else if (server->sim->plan.workload != PROFILE_FENCES) {
        row->last.count = row->fence.id % 8 != 0;
    }
    send_report(server, &row->last);
}

/* Pauses, resumes or kills as the row's fence requires now. Returns the worker that the row keeps
 * paused, or NULL. */
static struct worker *follow_verdict(struct server *server, struct fencer_row *row)
{
    const struct fence_times times = {(int64_t)server_clock_ms(server),
                                      fencer_of(server)->heard_ms};
    struct worker *worker = find_tree(server, &row->fence);
    int64_t until_ms;
    const enum fence_verdict verdict = fence_verdict(&row->fence, &times, &until_ms);

    if (worker != NULL)
        oracle_stopped_in_time(server, worker, &row->fence);
    if (until_ms != INT64_MAX)
        wake_in(server, (uint64_t)(until_ms - times.now_ms));
    if (verdict < FENCE_PAUSE) {
        if (row->is_paused)
            report_outcome(server, row, FENCE_RESUMED, FENCE_NO_CAUSE);
        row->is_paused = false;
        return NULL;
    }
    if (worker != NULL && worker->script != 0 && row->fence.kind == FENCE_LOCKFILE)
        oracle_stopped_for_lockfile(server, worker);
    if (verdict == FENCE_KILL || (worker != NULL && worker->reach == REACH_UNTRACEABLE)) {
        report_outcome(server, row, FENCE_KILLED,
                       row->fence.cause ? row->fence.cause : FENCE_CANNOT_PAUSE);
        kill_tree(server, worker, row->last.fence.cause);
        return NULL;
    }
    if (!row->is_paused || row->last.heard_ms != times.heard_ms)
        report_outcome(server, row, FENCE_PAUSED, FENCE_NO_CAUSE);
    row->is_paused = true;
    return worker;
}

static void set_paused(struct server *server, struct worker *worker, bool is_paused)
{
    struct sim *sim = server->sim;

    if (is_paused && worker->state == WORKER_RUNS) {
        trace_say(sim, server, "pauses worker %llu", worker->process.pid, 0, 0);
        worker->state = WORKER_PAUSED;
    } else if (!is_paused && worker->state == WORKER_PAUSED) {
        trace_say(sim, server, "resumes worker %llu", worker->process.pid, 0, 0);
        sim->stats->workers_resumed++;
        worker->state = WORKER_RUNS;
        if (oracle_is_working(sim, worker))
            oracle_works_alone(server, worker);
    }
}

static void follow_verdicts(struct server *server)
{
    struct fencer *fencer = fencer_of(server);
    bool is_paused[WORKERS] = {false};

    for (size_t at = 0; at < fencer->rows_count; at++) {
        struct fencer_row *row = &fencer->rows[at];
        if (row->fence.id == 0 || row->last.outcome == FENCE_KILLED)
            continue;
        const struct worker *worker = follow_verdict(server, row);
        if (worker != NULL)
            is_paused[worker - fencer->workers] = true;
    }
    for (unsigned i = 0; i < WORKERS; i++)
        set_paused(server, &fencer->workers[i], is_paused[i]);
}

void fencer_event(struct server *server, const struct event *event)
{
    if (server->state == SERVER_UNUSED)
        return;
    if (event->type == EVENT_FENCER_REPORT) {
        server_post(server, (struct item){.type = ITEM_FENCED});
    } else if (event->us == fencer_of(server)->due_us) {
        fencer_of(server)->due_us = 0;
        if (server->reboots)
            fencer_mount_ended(server);
        follow_verdicts(server);
    }
}

/* Simulates a crash of the fencer. The kernel kills the paused workers, because the fencer was
 * their tracer. The next fencer knows only the published fences. */
void fencer_dies(struct server *server)
{
    struct fencer *fencer = fencer_of(server);

    trace_say(server->sim, server, "its fencer dies", 0, 0, 0);
    for (unsigned i = 0; i < WORKERS; i++)
        if (fencer->workers[i].state == WORKER_PAUSED)
            kill_tree(server, &fencer->workers[i], FENCE_DAEMON_DIED);
    for (size_t at = 0; at < fencer->rows_count; at++) {
        fencer->rows[at].is_paused = false;
        fencer->rows[at].last.outcome = 0;
    }
    fencer->reports_count = 0;
    wake_in(server, 0);
}

void fencer_mount_ended(struct server *server)
{
    struct fencer *fencer = fencer_of(server);

    for (size_t at = 0; at < fencer->rows_count; at++) {
        struct fence *fence = &fencer->rows[at].fence;
        if (fence->kind == FENCE_LOCKFILE && !server->reboots)
            continue;
        kill_tree(server, find_tree(server, fence), FENCE_DAEMON_DIED);
        fence->id = 0;
    }
}

void fencer_daemon_starts(struct server *server)
{
    struct fencer *fencer = fencer_of(server);

    if (fencer->rows_count == 0)
        return;
    fencer_dies(server);
    for (size_t at = 0; at < fencer->rows_count; at++)
        if (fencer->rows[at].fence.id != 0)
            node_add_fence(node_of(server), &fencer->rows[at].fence);
    fencer->rows_count = 0;
    fencer->old.outcome = 0;
}

void fencer_destroy(struct server *server)
{
    free(fencer_of(server)->rows);
    free(fencer_of(server)->staged);
    free(fencer_of(server)->reports);
}
