/*
 * Checks of what a node does to save time: it keeps commands back, leaves work to the end of a
 * turn, and refuses some requests without a log entry.
 *
 * When a turn is over, the timer is set so that no command is kept back for longer than
 * LIMIT_DEFERRED_MS (promise B6).
 *
 * A node refuses flock(2) by itself only if the lock is taken after the last entry that any server
 * has applied (B6). Claims whose descriptors its own callers have closed do not count (rule C7).
 *
 * It refuses a lock for lack of room only if its own disk is full, or if the last answer to a
 * renewal said that the leader's is (C10).
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "fs/wire/session_codec.h"
#include "server_node.h"

/* Commands that are kept back */

void oracle_kept_back(struct server *server)
{
    struct node_server *own = node_kind_of(server);
    const uint64_t seq = node_inspect_kept_back(own->node);

    if (seq != own->kept_seq)
        own->kept_ms = own->now_ms;
    own->kept_seq = seq;
    if (own->failed || node_wants_turn_end(own->node) || seq == 0)
        return;
    server->sim->stats->turns_keeping_back++;
    server->sim->stats->turns_behind_batch += node_inspect_has_batch(own->node);
    if (own->timer_at_ms == 0 || own->timer_at_ms > own->kept_ms + LIMIT_DEFERRED_MS)
        sim_fail(server->sim, SIM_LIVENESS,
                 "server %" PRIu64 " keeps a command back since %" PRIu64
                 " ms, and its timer is set to %" PRIu64 " ms",
                 server->id, own->kept_ms, own->timer_at_ms);
}

/* Refusals without a log entry */

static bool is_closed_here(const struct server *server, const struct claim_view *claim)
{
    const struct node_callers *callers = callers_of(server);

    if (claim->kind != CLAIM_FLOCK || claim->node != server->id ||
        claim->incarnation != node_inspect_incarnation(node_of(server)))
        return false;
    for (int i = 0; i < CALLERS_FILES; i++)
        if (callers->files[i].used && callers->files[i].handle == claim->handle)
            return false;
    for (int i = 0; i < FILES_PROGRAMS; i++)
        if (callers->ordinary.programs[i].handle == claim->handle)
            return false;
    return !workers_have_open(server, claim->handle);
}

/* Counts the claims itself, since the node decides by lock_table_is_taken(). A quarantine, any
 * delay in the lock, and any claim by fcntl are accepted as reasons for a refusal. */
static bool may_be_taken(const struct server *server, const struct lock_table *table,
                         const struct node_request *request)
{
    char buffer[LIMIT_NAME_BYTES];
    struct span name;
    const uint64_t id = node_inspect_file_of(node_of(server), request->handle, buffer, &name);
    struct claim_view claim = {.token = 0};
    struct lock_view lock;
    struct lock_table_counts counts;
    uint32_t count = 0;

    if (!lock_table_get_lock(table, id, &lock))
        return false;
    while (lock_table_next_claim(table, id, claim.token, &claim)) {
        const bool is_on_file =
            claim.name_len == name.len && memcmp(claim.name, name.data, name.len) == 0;
        const bool shares = request->flock.how == NODE_FLOCK_SHARED && claim.kind == CLAIM_FLOCK &&
                            claim.claim_mode == CLAIM_SHARED;
        count += (lock.limit != 0 || is_on_file) && !shares && !is_closed_here(server, &claim);
    }
    lock_table_get_counts(table, &counts);
    return counts.quarantine_ms != 0 || lock.delays_count != 0 ||
           (count != 0 && count >= lock.limit);
}

static void check_taken(struct server *server, const struct node_request *request)
{
    struct sim *sim = server->sim;

    sim->stats->refused_as_taken++;
    if (!sim->plan.clocks_beyond && !may_be_taken(server, ledger_table(sim), request))
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " refuses the flock of slot %" PRIu32
                 " without a log entry, although the lock is free",
                 server->id, request->slot);
}

static void check_full(struct server *server, const struct node_request *request)
{
    struct sim *sim = server->sim;

    sim->stats->refused_as_full++;
    if (sim->now_us >= server->disk.full_until_us && !node_kind_of(server)->leader_was_full)
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " refuses the lock of slot %" PRIu32
                 " for lack of room, although it knows of no full disk",
                 server->id, request->slot);
}

static void note_renewed(struct server *server, struct span bytes)
{
    struct session_message message;

    if (codec_is_session(bytes) && codec_decode_session(bytes, &message) &&
        message.type == SESSION_RENEWED)
        node_kind_of(server)->leader_was_full = message.full;
}

void oracle_refusals(struct server *server, const struct node_event *event, size_t first_action)
{
    const struct node_server *own = node_kind_of(server);
    const struct node_request *request = &event->request;

    if (event->type == NODE_EVENT_MESSAGE)
        note_renewed(server, event->message);
    if (event->type != NODE_EVENT_REQUEST ||
        (request->op != NODE_OP_FLOCK && request->op != NODE_OP_SETLK))
        return;
    /* No command is committed in the step that proposes it, so these answers have no entry. */
    for (size_t i = first_action; i < own->actions_count; i++) {
        const struct node_action *action = &own->actions[i].action;
        if (action->type != NODE_ACTION_REPLY || action->reply.slot != request->slot)
            continue;
        if (callers_error(&action->reply) == -EWOULDBLOCK && request->op == NODE_OP_FLOCK)
            check_taken(server, request);
        if (callers_error(&action->reply) == -ENOSPC)
            check_full(server, request);
    }
}
