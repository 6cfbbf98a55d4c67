/*
 * What loans (raft/loans.c) promise, checked after every step, in all profiles.
 *
 * A server that would answer a read without asking, by the lease or by a loan, waits for every
 * entry that any server has committed. This holds whether or not somebody reads just then.
 *
 * A leader commits what a majority has, unless it waits for a borrower. It does so for no longer
 * than one loan after it has first sent the entry there, or has removed that member.
 */
#include <inttypes.h>
#include <string.h>

#include "raft/internal.h"
#include "sim.h"

/* Reads */

static void check_read_index(const struct server *server)
{
    struct sim *sim = server->sim;
    uint64_t index;

    if (sim->plan.clocks_beyond || !server_knows_read_index(server, &index))
        return;
    sim->stats->loans_checked += !server_leads(server);
    if (index < sim->oracles.commit_max)
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " would answer a read by %s as of entry %" PRIu64
                 ", but entry %" PRIu64 " is committed",
                 server->id, server_leads(server) ? "its lease" : "a loan", index,
                 sim->oracles.commit_max);
}

/* The price */

/* A probe does not count: a server that is being probed gets no loan. */
void oracle_loans_append(struct server *server, const struct raft_message *append)
{
    struct sim *sim = server->sim;
    const struct server *to = server_by_id(sim, append->to);
    const struct raft__peer *peer = raft__peer(sim->kind->get_raft(server), append->to);

    if (to == NULL || peer == NULL || peer->progress != RAFT__REPLICATE ||
        append->term < sim->oracles.sent[to->slot].term)
        return;
    struct sent_entries *sent = &sim->oracles.sent[to->slot];
    const uint64_t first = append->append.prev_index + 1 - sim->old.index;
    const size_t known = sent->term == append->term ? sent->capacity : 0;

    if (sent->term != append->term || sent->acknowledged < peer->match)
        sent->acknowledged = peer->match;
    sent->term = append->term;
    sent->ms = sim_grow(sent->ms, &sent->capacity, first + append->append.count, sizeof(*sent->ms));
    memset(sent->ms + known, 0, (sent->capacity - known) * sizeof(*sent->ms));
    for (uint64_t at = first; at < first + append->append.count; at++)
        if (sent->ms[at] == 0)
            sent->ms[at] = server_clock_ms(server);
}

static bool may_wait_for(const struct server *leader, const struct raft__peer *peer, uint64_t index)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    const struct server *to = server_by_id(sim, peer->member.id);
    const struct sent_entries *sent = to != NULL ? &sim->oracles.sent[to->slot] : NULL;
    const uint64_t at = index - sim->old.index;
    const bool was_sent =
        sent != NULL && sent->term == raft->term && at < sent->capacity && sent->ms[at] != 0;
    /* A borrower may have got its loan rightly, and its disk may have lost the entry since. */
    const bool was_lost = was_sent && index <= sent->acknowledged;

    return peer->match < index && raft__has_loan(raft, peer) &&
           (!was_sent || was_lost || raft->now_ms < sent->ms[at] + raft__loan_ms(raft));
}

static void check_price(struct server *leader)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    const uint64_t index = raft->commit < raft->noop ? raft->noop : raft->commit + 1;

    if (raft__majority_reached(raft, raft__match_of) < index ||
        raft_get_deadline_ms(raft) <= raft->now_ms)
        return;
    sim->stats->commits_held++;
    if (raft->now_ms < sim->oracles.marks[leader->slot].removed_ms + raft__loan_ms(raft))
        return;
    for (size_t i = 0; i < raft->peers_count; i++)
        if (may_wait_for(leader, &raft->peers[i], index))
            return;
    sim_fail(sim, SIM_SAFETY,
             "server %" PRIu64 " does not commit entry %" PRIu64
             ", although a majority has it, and every borrower has had a whole loan for it",
             leader->id, index);
}

void oracle_loans_after_step(struct server *server)
{
    struct sim *sim = server->sim;
    const struct raft *raft = sim->kind->get_raft(server);
    struct server_marks *marks = &sim->oracles.marks[server->slot];

    if (raft->role == RAFT_LEADER && raft->peers_count < marks->members_count) {
        marks->removed_ms = raft->now_ms;
        /* The server may be added again, and is then sent the same entries anew. */
        for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
            sim->oracles.sent[slot].term = 0;
    }
    marks->members_count = raft->peers_count;
    if (raft->role == RAFT_LEADER)
        check_price(server);
    if (raft->commit <= sim->oracles.commit_max) {
        check_read_index(server);
        return;
    }
    sim->oracles.commit_max = raft->commit;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        check_read_index(&sim->servers[slot]);
}
