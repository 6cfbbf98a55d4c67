/*
 * Checks fencing (rule C30). A worker is a simulated program that works under a lock, and a fence
 * is the record by which the fencer watches it.
 *
 * - Two workers never work under one lock, and none works beyond its lease or under an expired
 *   lock. A worker that the fencer cannot stop works only within a lease that the node has
 *   promised, so this also shows that such promises survive a break, a stop and a restart.
 * - lockfs takes a lockfile only from a worker that it has stopped, unless an operator breaks it.
 * - A worker that relies on a claim has a fence, provided that the fencer can find it.
 * - A worker that holds nothing has no fence, and none gets a grace period without being paused.
 * - No worker is killed without a cause. An outage of all servers is not a cause, however long it
 *   lasts.
 * - No fence is left at the end of the run.
 *
 * Valid causes are an expiry, a break, the end of the daemon or its fencer, and a process tree that
 * cannot be paused or whose pause is not reported. A handle loses all its claims together, so a
 * process that shares a handle with the holder of a lost claim is killed too. So is a process that
 * locks one file through two handles, if a cancelled conversion may have moved its byte ranges to
 * the lost one.
 */
#include <inttypes.h>
#include <stdio.h>

#include "fs/node/local_state/tree.h"
#include "server_node.h"

static __attribute__((noreturn)) void fail(struct server *server, const struct worker *worker,
                                           const char *text)
{
    sim_fail(server->sim, SIM_SAFETY, "worker %" PRIu32 " of server %" PRIu64 " %s",
             worker->process.pid, server->id, text);
}

bool oracle_is_working(const struct sim *sim, const struct worker *worker)
{
    return worker->state == WORKER_RUNS &&
           (worker->reach < REACH_HIDDEN || sim->now_us < worker->promised_us ||
            (worker->manner == WORKS_BY_LOCKFILE && !worker->is_broken));
}

static bool are_in_conflict(const struct worker *a, const struct worker *b)
{
    for (unsigned part = 0; part < WORKER_PARTS && a != b && a->file == b->file; part++)
        if (a->modes[part] != 0 && b->modes[part] != 0 &&
            (a->modes[part] == NODE_FLOCK_EXCLUSIVE || b->modes[part] == NODE_FLOCK_EXCLUSIVE))
            return true;
    return false;
}

/* Returns true if the worker's lock has ended, so that somebody else could get it. */
static bool has_lost(struct sim *sim, const struct worker *worker)
{
    if (worker->manner == WORKS_BY_LOCKFILE)
        return worker->inode != (worker_look_up(ledger_table(sim), worker) | TREE_ORDINARY);
    return worker->has_lost;
}

void oracle_stopped_in_time(struct server *server, const struct worker *worker,
                            const struct fence *fence)
{
    if (worker->state == WORKER_RUNS && worker_relies(worker) && fence->kind != FENCE_LOCKFILE &&
        (int64_t)server_clock_ms(server) > fencer_of(server)->heard_ms + fence->lease_ms)
        fail(server, worker, "has run beyond its lease");
}

void oracle_works_alone(struct server *server, const struct worker *worker)
{
    struct sim *sim = server->sim;

    if (worker_relies(worker) && has_lost(sim, worker))
        fail(server, worker, "runs under a lock that it has lost");

    for (unsigned slot = 0; slot < sim->plan.servers; slot++)
        for (unsigned i = 0; i < WORKERS; i++) {
            const struct worker *other = &fencer_of(&sim->servers[slot])->workers[i];
            if (oracle_is_working(sim, other) && are_in_conflict(worker, other))
                sim_fail(sim, SIM_SAFETY,
                         "worker %" PRIu32 " of server %" PRIu64 " and worker %" PRIu32
                         " of server %" PRIu64 " run under one lock",
                         worker->process.pid, server->id, other->process.pid,
                         sim->servers[slot].id);
        }
}

/* Valid causes for a kill */

void oracle_may_kill(struct server *server, uint64_t handle)
{
    for (unsigned i = 0; i < WORKERS; i++) {
        struct worker *worker = &fencer_of(server)->workers[i];
        worker->may_be_killed |= handle == 0 || worker_has_handle(worker, handle);
    }
}

/* A worker whose CREATE is not answered yet does not know its handle, so it is found by its PID. */
static void may_kill_holders(struct server *server, uint64_t handle, uint32_t pid)
{
    oracle_may_kill(server, handle);
    for (unsigned i = 0; i < WORKERS; i++) {
        struct worker *worker = &fencer_of(server)->workers[i];
        worker->may_be_killed |= worker->manner == WORKS_BY_EXCL && worker->process.pid == pid;
    }
}

/* A handle loses all its claims together, also those of other processes. */
static void may_kill_sharers(struct server *server, const struct worker *worker)
{
    for (unsigned at = 0; at < WORKER_HANDLES && worker->handles[at] != 0; at++)
        oracle_may_kill(server, worker->handles[at]);
}

void oracle_may_kill_pid_owner(struct sim *sim, uint64_t inode)
{
    for (unsigned slot = 0; slot < sim->plan.servers; slot++)
        for (unsigned i = 0; i < WORKERS; i++) {
            struct worker *worker = &fencer_of(&sim->servers[slot])->workers[i];
            worker->may_be_killed |= worker->inode == (inode | TREE_ORDINARY);
        }
}

static bool has_lockfile_expired(struct sim *sim, const struct worker *worker)
{
    return worker->manner == WORKS_BY_LOCKFILE && worker->step != WORKER_OPENS &&
           !sim->plan.has_only_outages && has_lost(sim, worker);
}

static bool relies_on_all(const struct worker *worker)
{
    return worker->modes[0] != 0 && worker->modes[1] != 0 && worker->modes[2] != 0;
}

static void check_removal(struct server *server, const struct effect *effect)
{
    for (unsigned i = 0; i < WORKERS; i++) {
        struct worker *worker = &fencer_of(server)->workers[i];
        if (worker->manner != WORKS_BY_LOCKFILE || worker->process.pid != effect->process.pid)
            continue;
        worker->is_broken |= effect->cause == CAUSE_FORCED && worker->reach >= REACH_HIDDEN;
        if (worker_relies(worker) && oracle_is_working(server->sim, worker))
            fail(server, worker, "loses its lockfile, although it has not been stopped");
    }
}

void oracle_fences_effect(struct sim *sim, const struct effect *effect)
{
    struct server *server = server_by_id(sim, effect->node);

    if (sim->plan.workload != PROFILE_FENCES || server == NULL)
        return;
    trace_say(sim, server, "the ledger has effect %04llu for claim %llu of handle %llx",
              100 * effect->type + effect->cause, effect->token, effect->handle);
    if (effect->type == EFFECT_LOCKFILE_REMOVED)
        check_removal(server, effect);
    if (effect->type == EFFECT_REVOKED ||
        (effect->type == EFFECT_ENDED && effect->cause == CAUSE_EXPIRED &&
         !sim->plan.has_only_outages))
        may_kill_holders(server, effect->handle, effect->process.pid);
    for (unsigned i = 0;
         i < WORKERS && effect->type == EFFECT_ENDED && effect->cause >= CAUSE_FORCED; i++) {
        struct worker *worker = &fencer_of(server)->workers[i];
        /* Skip an fcntl worker that relies on only part of the file: the claim may be one that it
         * is unlocking. */
        if (worker->process.pid != effect->process.pid || !worker_relies(worker) ||
            (worker->manner == WORKS_BY_FCNTL && !relies_on_all(worker)))
            continue;
        worker->has_lost = true;
        if (oracle_is_working(sim, worker))
            oracle_works_alone(server, worker);
    }
}

void oracle_killed(struct server *server, const struct worker *worker, enum fence_cause cause)
{
    struct sim *sim = server->sim;

    sim->stats->killed_at_loss += cause == FENCE_LOCK_LOST;
    sim->stats->killed_at_break += cause == FENCE_LOCK_BROKEN;
    sim->stats->killed_at_stop += cause == FENCE_DAEMON_STOPS;
    sim->stats->pid_owners_killed +=
        worker->manner == WORKS_BY_LOCKFILE && cause == FENCE_LOCK_LOST;
    if (!worker->may_be_killed && !has_lockfile_expired(sim, worker) &&
        cause != FENCE_DAEMON_DIED && cause != FENCE_CANNOT_PAUSE)
        fail(server, worker, "is killed without a cause");
    may_kill_sharers(server, worker);
}

/* Checks of the published fences */

/* Checks that the node waits only a limited time for the fencer to report a pause. A stall of the
 * node counts for at most a third of that time. This function does not see the steps of a server
 * during a live restart. */
static void check_grace(struct server *server, struct fencer_row *row, const struct worker *worker)
{
    const int64_t heard_ms = fencer_of(server)->heard_ms;
    const uint64_t now_ms = node_kind_of(server)->now_ms;

    if (row->doubted_ms != 0 && row->reported_heard_ms != row->doubted_heard_ms) {
        const uint64_t gap_ms = now_ms - row->seen_ms;
        row->waited_ms += gap_ms < LIMIT_FENCE_REPORT_MS / 3 ? gap_ms : LIMIT_FENCE_REPORT_MS / 3;
        if ((server->sim->options.live_restarts ? now_ms - row->doubted_ms : row->waited_ms) >=
            LIMIT_FENCE_REPORT_MS)
            may_kill_holders(server, row->fence.handle, worker->process.pid);
        if (row->waited_ms >= 2 * (uint64_t)LIMIT_FENCE_REPORT_MS &&
            worker->reach == REACH_HIDDEN && row->fence.cause == 0)
            fail(server, worker, "has grace without being paused");
    }
    if ((int64_t)now_ms < heard_ms + row->fence.lease_ms) {
        row->doubted_ms = 0;
    } else if (row->doubted_ms == 0 || row->doubted_heard_ms != heard_ms) {
        row->doubted_ms = now_ms;
        row->waited_ms = 0;
    }
    row->seen_ms = now_ms;
    row->doubted_heard_ms = heard_ms;
}

/* Checks that a lock is granted only while enough of the lease is left to pause its holder. Skipped
 * with live restarts, because the new server's first step is not seen here. */
static void check_new_fence(struct server *server, struct fencer_row *row,
                            const struct worker *worker)
{
    struct claim_view claim; /* the claim's TTL may be longer than that of an inherited handle */

    if (!row->is_checked && worker->step < WORKER_HOLDS && !server->sim->options.live_restarts &&
        lock_table_find_token(node_table(node_of(server)), row->fence.token, &claim) &&
        node_inspect_lease_left_ms(node_of(server), claim.ttl_ms) < row->fence.margin_ms)
        fail(server, worker, "gets its lock when it is too late to pause it");
    row->is_checked = true;
}

static bool holds_nothing(const struct worker *worker)
{
    return worker->step != WORKER_HOLDS && worker->slot == 0 && !worker->is_unsure;
}

static void check_is_fenced(struct server *server, const struct worker *worker)
{
    const struct fencer *fencer = fencer_of(server);

    if (!worker_lives(worker) || !worker_relies(worker) || worker->reach >= REACH_HIDDEN ||
        worker->manner == WORKS_BY_LOCKFILE)
        return;
    for (size_t at = 0; at < fencer->rows_count; at++)
        if (fencer_worker_of(server, &fencer->rows[at].fence) == worker)
            return;
    fail(server, worker, "relies on a lock, and has no fence");
}

void oracle_fences(struct server *server, bool is_followed)
{
    const struct sim *sim = server->sim;
    const struct fencer *fencer = fencer_of(server);

    if (sim->plan.profile != PROFILE_FENCES || node_kind_of(server)->live_restart.catches_up)
        return;
    for (unsigned i = 0; i < WORKERS; i++)
        check_is_fenced(server, &fencer->workers[i]);
    for (size_t at = 0; at < fencer->rows_count; at++) {
        struct fencer_row *row = &fencer->rows[at];
        const struct worker *worker = fencer_worker_of(server, &row->fence);
        if (worker == NULL)
            continue;
        if (!is_followed && row->fence.cause == 0 && holds_nothing(worker))
            fail(server, worker, "holds nothing, and has a fence");
        if (worker->reach == REACH_EXEMPT)
            fail(server, worker, "has asked for a signal, and has a fence");
        /* A cancelled conversion may move the byte ranges to a handle that is lost by then. */
        if (worker->state == WORKER_PAUSED && worker->handles[1] != 0 && worker->is_unsure)
            may_kill_sharers(server, worker);
        if (row->fence.kind == FENCE_LOCKFILE)
            continue;
        check_new_fence(server, row, worker);
        check_grace(server, row, worker);
    }
}

static const char *what_is_left(const struct fencer *fencer)
{
    for (unsigned i = 0; i < WORKERS; i++)
        if (fencer->workers[i].state != WORKER_NONE)
            return "worker";
    for (size_t at = 0; at < fencer->rows_count; at++)
        if (fencer->rows[at].fence.id != 0)
            return "fence";
    return NULL;
}

bool oracle_no_fences_left(struct sim *sim, char *ret_why, size_t why_size)
{
    for (unsigned slot = 0; slot < sim->plan.servers; slot++) {
        const struct server *server = &sim->servers[slot];
        const char *left = server->state == SERVER_UP ? what_is_left(fencer_of(server)) : NULL;
        if (left != NULL) {
            snprintf(ret_why, why_size, "a %s is left on server %" PRIu64, left, server->id);
            return false;
        }
    }
    return true;
}
