/*
 * The network: delays, loses, repeats and reorders messages, and cuts links in one direction.
 *
 * Session messages travel in order over a connection. It breaks if one of them is lost, late or
 * repeated, if its link is cut, or if either node crashes. Messages sent before both nodes have
 * reconnected are lost, but late ones may still arrive.
 */
#include <stdlib.h>
#include <string.h>

#include "members.h"
#include "sim.h"

struct message *message_make(const struct raft_message *raft, size_t entries_count)
{
    struct message *message = sim_alloc(
        sizeof(*message) + entries_count * (sizeof(struct raft_entry) + sizeof(uint64_t)));

    message->refs = 1;
    message->raft = *raft;
    message->snapshot = NULL;
    message->bytes = NULL;
    message->bytes_size = 0;
    message->boot = 0;
    message->session = false;
    message->read_lease = (struct raft_read_lease){0};
    message->first_key = 0;
    message->entries = (const struct raft_entry *)(message + 1);
    message->commands = (const uint64_t *)(message->entries + entries_count);
    return message;
}

bool message_fit_chunk(struct server *server, const struct blob *blob, struct raft_message *chunk)
{
    struct sim *sim = server->sim;
    const uint64_t offset = chunk->snapshot.offset;
    const uint64_t window = (uint64_t)RAFT_CHUNKS_MAX * sim->plan.chunk_bytes;

    if (blob == NULL || blob->index != chunk->snapshot.index ||
        blob->term != chunk->snapshot.index_term ||
        offset >= blob->size + (chunk->snapshot.bytes > 0 ? window : 1)) {
        sim_broken(sim, server, "sends a snapshot that it does not have");
        return false;
    }
    if (chunk->snapshot.bytes == 0)
        return true;
    if (offset > blob->size)
        return false;
    chunk->snapshot.done = blob->size - offset <= chunk->snapshot.bytes;
    if (chunk->snapshot.done)
        chunk->snapshot.bytes = (uint32_t)(blob->size - offset);
    sim->stats->snapshot_chunks++;
    return true;
}

void message_unref(struct message *message)
{
    if (message == NULL || --message->refs > 0)
        return;
    blob_unref(message->snapshot);
    free(message->bytes);
    free(message);
}

static void deliver_at(struct sim *sim, uint64_t us, unsigned slot, struct message *message)
{
    message->refs++;
    schedule_add(sim, us, (struct event){.type = EVENT_DELIVER, .slot = slot, .message = message});
}

static bool is_broken(const struct sim *sim, unsigned a, unsigned b)
{
    return a < b ? sim->network.broken[a][b] : sim->network.broken[b][a];
}

void network_break(struct sim *sim, unsigned a, unsigned b)
{
    bool *broken = a < b ? &sim->network.broken[a][b] : &sim->network.broken[b][a];

    if (sim->kind != &server_node || a == b || *broken)
        return;
    *broken = true;
    schedule_add(sim,
                 sim->now_us +
                     rng_skewed(&sim->rng, 2 * sim->plan.delay_min_us, 500 * sim->plan.election_ms),
                 (struct event){.type = EVENT_CONNECT, .slot = a, .peer = b});
}

/* Returns true if two members of a large cluster have never exchanged a message, and so have no
 * connection. That is the case for most pairs. */
static bool are_unconnected(const struct sim *sim, unsigned a, unsigned b)
{
    return sim->plan.learners != 0 && sim->network.last_us[a][b] == 0 &&
           sim->network.last_us[b][a] == 0;
}

void network_break_all(struct server *server)
{
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (!are_unconnected(server->sim, server->slot, slot))
            network_break(server->sim, server->slot, slot);
}

static bool is_cut(const struct sim *sim, unsigned a, unsigned b)
{
    return sim->now_us < sim->network.cut_until[a][b] || sim->now_us < sim->network.cut_until[b][a];
}

void network_connect(struct sim *sim, const struct event *event)
{
    const unsigned a = event->slot;
    const unsigned b = event->peer;
    struct server *one = &sim->servers[a];
    struct server *other = &sim->servers[b];
    bool *broken = a < b ? &sim->network.broken[a][b] : &sim->network.broken[b][a];

    if (one->state == SERVER_UNUSED || other->state == SERVER_UNUSED) {
        *broken = false; /* stop reconnecting until a new server uses the slot */
        return;
    }
    if (one->state != SERVER_UP || other->state != SERVER_UP || one->paused_until != 0 ||
        other->paused_until != 0 || is_cut(sim, a, b)) {
        schedule_add(sim, sim->now_us + rng_between(&sim->rng, 1, 200 * sim->plan.election_ms),
                     *event);
        return;
    }
    *broken = false;
    sim->stats->connections++;
    server_post(one, (struct item){.type = ITEM_CONNECTED, .write = other->id});
    server_post(other, (struct item){.type = ITEM_CONNECTED, .write = one->id});
}

/* Drops a message. The connection breaks too if this is a session message, or if the link is
 * cut. */
static void lose(struct server *server, const struct server *to, struct message *message)
{
    struct sim *sim = server->sim;

    sim->stats->messages_lost++;
    if (message->session)
        trace_say(sim, server, "words of a session to %llu are lost", message->raft.to, 0, 0);
    else
        trace_drop(sim, &message->raft);
    if (to != NULL && (message->session || is_cut(sim, server->slot, to->slot)))
        network_break(sim, server->slot, to->slot);
    message_unref(message);
}

/* Returns true if the server has a long network delay. This applies to the last initial voter,
 * unless a quorum needs it, and to two thirds of the servers that join later. */
bool network_is_far(const struct server *server)
{
    const unsigned voters = server->sim->plan.servers;

    if (server->sim->plan.far_us == 0)
        return false;
    return server->starts_cluster ? voters >= 3 && server->slot == voters - 1 : server->id % 3 != 0;
}

void network_send(struct server *server, struct message *message)
{
    struct sim *sim = server->sim;
    struct network *network = &sim->network;
    const struct plan *plan = &sim->plan;
    struct server *to = server_by_id(sim, message->raft.to);
    uint64_t us = sim->now_us;
    bool lost;

    sim->stats->messages_sent++;
    if (message->raft.type == RAFT_MESSAGE_SNAPSHOT_REPLY && message->raft.snapshot_reply.rejected)
        sim->stats->chunks_rejected++;
    if (!message->session && adversary_sends(server, message))
        return;
    if (attack_sends(server, message))
        return;
    lost = to == NULL || sim->now_us < network->cut_until[server->slot][to->slot] ||
           (message->session && is_broken(sim, server->slot, to->slot)) ||
           (to->state != SERVER_UP && are_unconnected(sim, server->slot, to->slot)) ||
           !members_connect(server, to);
    if (!sim->recovering) {
        lost = lost || rng_chance(&sim->rng, plan->loss) ||
               (us < network->lossy_until && rng_chance(&sim->rng, 400000));
    }
    if (lost) {
        lose(server, to, message);
        return;
    }

    us += rng_skewed(&sim->rng, plan->delay_min_us, plan->delay_max_us);
    if (network_is_far(server) || network_is_far(to))
        us += plan->far_us;
    if (message->session && sim->now_us < network->session_delay_until[to->slot])
        us += network->session_delay_us[to->slot];
    if (!sim->recovering &&
        (rng_chance(&sim->rng, plan->late) ||
         (sim->now_us < network->slow_until && message->raft.type == network->slow_type))) {
        us += rng_skewed(&sim->rng, 0, plan->late_max_us);
        sim->stats->messages_late++;
        if (message->session)
            network_break(sim, server->slot, to->slot);
    } else if (plan->in_order || message->session) {
        uint64_t *last_us = &network->last_us[server->slot][to->slot];
        if (us < *last_us)
            us = *last_us;
        *last_us = us;
    }
    deliver_at(sim, us, to->slot, message);
    if (!sim->recovering && rng_chance(&sim->rng, plan->repeat)) {
        deliver_at(sim, us + rng_skewed(&sim->rng, 0, plan->late_max_us), to->slot, message);
        sim->stats->messages_repeated++;
        if (message->session)
            network_break(sim, server->slot, to->slot);
    }
    message_unref(message);
}

void network_deliver_soon(struct sim *sim, struct message *message)
{
    const struct server *to = server_by_id(sim, message->raft.to);

    if (to != NULL)
        deliver_at(sim, sim->now_us + sim->plan.delay_min_us, to->slot, message);
    message_unref(message);
}

void network_deliver(struct sim *sim, unsigned slot, struct message *message)
{
    struct server *server = &sim->servers[slot];

    /* The slot may have been given to another server. */
    if (server->state != SERVER_UP || server->id != message->raft.to) {
        message_unref(message);
        return;
    }
    server_post(server, (struct item){.type = ITEM_MESSAGE, .message = message});
}

void network_cut(struct sim *sim, unsigned from, unsigned to, uint64_t until_us)
{
    if (from != to && sim->network.cut_until[from][to] < until_us)
        sim->network.cut_until[from][to] = until_us;
}

void network_heal(struct sim *sim)
{
    memset(&sim->network.cut_until, 0, sizeof(sim->network.cut_until));
    memset(&sim->network.session_delay_until, 0, sizeof(sim->network.session_delay_until));
    sim->network.lossy_until = 0;
    sim->network.slow_until = 0;
}
