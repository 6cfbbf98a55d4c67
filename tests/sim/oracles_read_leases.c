/*
 * Checks the guarantees of read leases (raft/read_leases.c) after every step, in all profiles. A
 * read lease lets a follower answer reads locally; a keyed one covers only certain keys.
 *
 * - A server that would answer a read under the leader lease or a read lease first waits for every
 *   entry that any server has committed. This is checked whether or not anybody reads. For a keyed
 *   lease it applies to each key, and to the entries of other servers that write it.
 * - A read that the leader confirms waits for every entry that was committed when the read began.
 * - A leader commits what a majority has stored, unless it waits for a leaseholder. It waits for at
 *   most one lease period after it first sent the entry there, or after it removed or replaced a
 *   member.
 * - A keyed lease delays only entries that may write one of its keys. The delay ends one lease
 *   period after the commit began to wait, and at most two periods after the entry was sent.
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
    sim->stats->read_leases_checked += !server_leads(server);
    if (index < sim->oracles.commit_max)
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " would answer a read by %s as of entry %" PRIu64
                 ", but entry %" PRIu64 " is committed",
                 server->id, server_leads(server) ? "its lease" : "a read lease", index,
                 sim->oracles.commit_max);
}

void oracle_read_confirmed(const struct server *server, const struct call *read, uint64_t index)
{
    if (index < read->committed && !server->sim->plan.clocks_beyond)
        sim_fail(server->sim, SIM_SAFETY,
                 "server %" PRIu64 " confirms a read as of entry %" PRIu64 ", but entry %" PRIu64
                 " was committed before the read began",
                 server->id, index, read->committed);
}

static bool would_read_change(const struct server *server, const struct raft_write_set *write_set)
{
    bool would = write_set->is_unbounded;
    uint64_t index;

    for (uint32_t i = 0; i < write_set->count; i++)
        would = would || server_knows_keyed_index(server, &write_set->keys[i], 1, &index);
    return would && write_set->known_to != server->id;
}

static void check_keyed_index(const struct server *server)
{
    struct sim *sim = server->sim;
    uint64_t index;

    if (!server_knows_keyed_index(server, NULL, 0, &index) || sim->plan.clocks_beyond)
        return;
    sim->stats->leaseholders_passed += index < sim->oracles.committed_count;
    for (uint64_t missed = index + 1; missed <= sim->oracles.committed_count; missed++) {
        const struct raft_write_set write_set =
            write_set_of(missed, sim->oracles.committed[missed - sim->old.index - 1].command);
        if (would_read_change(server, &write_set))
            sim_fail(sim, SIM_SAFETY,
                     "server %" PRIu64
                     " would answer a read by a keyed read lease as of entry %" PRIu64
                     ", but the committed entry %" PRIu64 " changes that key",
                     server->id, index, missed);
    }
}

void oracle_read_leases_committed(struct sim *sim)
{
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        check_keyed_index(&sim->servers[slot]);
}

/* How long read leases delay commits */

/* Records when a leader first sends each entry to a peer. Probes for the end of the peer's log do
 * not count, because a peer gets no read lease in that state. */
void oracle_read_leases_append(struct server *server, const struct raft_message *append)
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

/* Returns true if a leaseholder lacks the entry, and has had less than the given number of lease
 * periods to acknowledge it. */
static bool is_in_time(const struct server *leader, const struct raft__peer *peer, uint64_t index,
                       uint64_t read_leases)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    const struct server *to = server_by_id(sim, peer->member.id);
    const struct sent_entries *sent = to != NULL ? &sim->oracles.sent[to->slot] : NULL;
    const uint64_t at = index - sim->old.index;
    const bool was_sent =
        sent != NULL && sent->term == raft->term && at < sent->capacity && sent->ms[at] != 0;
    /* A leaseholder may have got its lease legitimately, and then lost the entry through disk
     * damage. */
    const bool was_lost = was_sent && index <= sent->acknowledged;

    return peer->match < index && raft__has_read_lease(raft, peer) &&
           (!was_sent || was_lost ||
            raft->now_ms < sent->ms[at] + read_leases * raft__read_lease_ms(raft));
}

/* Returns true if the latest write set has overlapped the peer's leased keys at any step since the
 * core received it. */
static bool has_met(const struct server *leader, const struct raft__peer *peer)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    const struct raft_write_set *write_set = &raft->leases.write_set;
    const struct server *to = server_by_id(sim, peer->member.id);
    bool meets = write_set->is_unbounded;

    if (to == NULL)
        return true;
    for (uint32_t i = 0; i < write_set->count; i++)
        meets = meets || raft->now_ms < raft__key_lease_end_ms(raft, peer, write_set->keys[i]);
    if (meets && (write_set->known_to != peer->member.id ||
                  write_set->index <= peer->read_lease.cloned_index))
        sim->oracles.sent[to->slot].met_index = write_set->index;
    return sim->oracles.sent[to->slot].met_index == write_set->index;
}

/* Returns true if the leader is still allowed to delay the commit of an entry. */
static bool may_wait(struct server *leader, uint64_t index, bool has_majority)
{
    const struct raft *raft = leader->sim->kind->get_raft(leader);
    struct server_marks *marks = &leader->sim->oracles.marks[leader->slot];
    const bool is_examined = raft->leases.write_set.index == index;
    bool may = !has_majority || raft->now_ms < marks->removed_ms + raft__read_lease_ms(raft);
    uint64_t holders = 0;

    for (size_t i = 0; i < raft->peers_count; i++) {
        const struct raft__peer *peer = &raft->peers[i];
        const bool is_met = is_examined && has_met(leader, peer);
        if (raft__has_whole_read_lease(raft, peer))
            may = may || is_in_time(leader, peer, index, 1);
        else if (!is_examined)
            may = may || is_in_time(leader, peer, index, 2);
        else if (is_met && is_in_time(leader, peer, index, 2))
            holders += rng_mix(peer->member.id);
    }
    if (may || marks->held_index != index || marks->holders != holders)
        marks->held_ms = raft->now_ms;
    marks->held_index = may ? 0 : index;
    marks->holders = holders;
    return may || (holders != 0 && raft->now_ms < marks->held_ms + raft__read_lease_ms(raft));
}

static void check_price(struct server *leader)
{
    struct sim *sim = leader->sim;
    const struct raft *raft = sim->kind->get_raft(leader);
    const uint64_t index = raft->commit < raft->noop ? raft->noop : raft->commit + 1;
    const bool has_majority = raft__majority_reached(raft, raft__match_of) >= index;

    if (!has_majority && raft->leases.write_set.index != index)
        return;
    sim->stats->commits_held += has_majority;
    if (!may_wait(leader, index, has_majority) && raft_get_deadline_ms(raft) > raft->now_ms)
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " does not commit entry %" PRIu64
                 ", although a majority has it, and each borrower has had its time or needs none",
                 leader->id, index);
}

void oracle_leaseholder_cloned(const struct server *server)
{
    server->sim->oracles.marks[server->slot].removed_ms = server->now_ms;
}

void oracle_read_leases_after_step(struct server *server)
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
    check_keyed_index(server);
    if (raft->commit <= sim->oracles.commit_max) {
        check_read_index(server);
        return;
    }
    sim->oracles.commit_max = raft->commit;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        check_read_index(&sim->servers[slot]);
}
