/*
 * What a rule of leases prevents (rules C1 to C5), built on purpose around one node, the victim,
 * while callers of others want what its callers hold. Nothing but what a network, a scheduler or an
 * operator could do:
 *
 *     leader     cut off the leader, and let old acknowledgements of its followers come one by one
 *     resent     let the answer to a renewal come late, and cut the node off meanwhile
 *     copy       restart the daemon, and let a copy of its first words come when it holds something
 *     stale      restart it with commands under way, which come behind the new one's first words
 *     moved      start its data directory elsewhere, while the old daemon is cut off
 *     ttl        make the TTL of a lock that it holds shorter, and cut it off
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "siege.h"
#include "siege_internal.h"

struct siege *siege__of(struct sim *sim)
{
    if (sim->siege == NULL) {
        sim->siege = sim_alloc(sizeof(*sim->siege));
        memset(sim->siege, 0, sizeof(*sim->siege));
    }
    return sim->siege;
}

void siege__cut_off(struct server *server, uint64_t us)
{
    struct sim *sim = server->sim;

    trace_say(sim, server, "is cut off for %llu us", us, 0, 0);
    sim->stats->long_cuts++;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        network_cut(sim, server->slot, slot, sim->now_us + us);
        network_cut(sim, slot, server->slot, sim->now_us + us);
    }
}

/* What the victim's callers hold, which others are to want. */
static void note_places(struct server *victim)
{
    struct siege *siege = siege__of(victim->sim);
    const struct desk *desk = desk_of(victim);

    siege->places_count = 0;
    for (int i = 0; i < DESK_FILES; i++)
        if (desk->files[i].used && desk->files[i].mode == NODE_FLOCK_EXCLUSIVE &&
            !desk->files[i].ended)
            siege->places[siege->places_count++] = desk->files[i].place;
}

static bool holds_exclusively(const struct server *server)
{
    const struct desk *desk = desk_of(server);

    for (int i = 0; i < DESK_FILES; i++)
        if (desk->files[i].used && desk->files[i].mode == NODE_FLOCK_EXCLUSIVE &&
            !desk->files[i].ended)
            return true;
    return false;
}

void siege__contend(struct sim *sim)
{
    struct siege *siege = siege__of(sim);

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        if (slot == siege->slot || server->state == SERVER_UNUSED ||
            !node_kind_can_be_asked(server) || server->in_turn)
            continue;
        for (unsigned i = 0; i < siege->places_count; i++)
            desk_contend(server, &siege->places[i]);
        server_post(server, (struct item){.type = ITEM_NONE}); /* what comes of it is done */
    }
}

/* One that holds something, and leads or not; NULL: none. */
static struct server *choose_victim(struct sim *sim, bool leads)
{
    struct server *leader = sim_leader(sim);
    struct server *found[SIM_SERVERS_MAX];
    size_t count = 0;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        if (server->state == SERVER_UP && node_kind_can_be_asked(server) && !server->in_turn &&
            (server == leader) == leads && holds_exclusively(server))
            found[count++] = server;
    }
    return leader == NULL || count == 0 ? NULL : found[rng_below(&sim->rng, count)];
}

void siege__drop_kept(struct siege *siege)
{
    for (unsigned i = 0; i < siege->kept_count; i++)
        message_unref(siege->kept[i]);
    siege->kept_count = 0;
}

void siege__end(struct sim *sim)
{
    struct siege *siege = siege__of(sim);

    siege__drop_kept(siege);
    siege->kind = SIEGE_NONE;
    siege->silent = false;
    siege->withheld_until = 0;
}

void siege__look_again(struct sim *sim, uint64_t us)
{
    struct siege *siege = siege__of(sim);

    siege->next_us = sim->now_us + us;
    schedule_add(sim, siege->next_us, (struct event){.type = EVENT_SIEGE});
}

/* The kinds */

void siege__deliver(struct sim *sim, struct message *message, uint64_t us)
{
    struct server *to = server_by_id(sim, message->raft.to);

    if (to == NULL)
        return;
    message->refs++;
    schedule_add(sim, sim->now_us + us,
                 (struct event){.type = EVENT_DELIVER, .slot = to->slot, .message = message});
}

static void begin_leader(struct server *victim)
{
    struct sim *sim = victim->sim;
    struct siege *siege = siege__of(sim);

    siege->silent = true;
    siege->until_us = sim->now_us + 3 * siege__ttl_us(sim);
    siege__cut_off(victim, siege__part(sim, siege__ttl_us(sim), 180, 260));
}

static void go_on_leader(struct sim *sim)
{
    struct siege *siege = siege__of(sim);

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (siege->acks[slot] != NULL && siege->acks[slot]->raft.to == sim->servers[siege->slot].id)
            siege__deliver(sim, siege->acks[slot], 1);
}

static void restart_daemon(struct server *victim, uint64_t us)
{
    struct sim *sim = victim->sim;

    sim->stats->daemons_restarted++;
    victim->reboots = false;
    server_crash(victim, sim->now_us + us);
}

static void begin_copy(struct server *victim)
{
    struct sim *sim = victim->sim;
    struct siege *siege = siege__of(sim);
    struct message *copy = siege->older[victim->slot];

    if (copy == NULL || copy->raft.to != sim_leader(sim)->id) {
        restart_daemon(victim, siege__part(sim, siege__election_us(sim), 1, 20));
        siege__end(sim);
        return;
    }
    siege->until_us = sim->now_us + 3 * siege__ttl_us(sim);
    trace_say(sim, victim, "a copy of first words comes late", 0, 0, 0);
    siege__cut_off(victim, siege__part(sim, siege__ttl_us(sim), 30, 200));
    siege__deliver(sim, copy, 1);
}

static void begin_stale(struct server *victim)
{
    struct siege *siege = siege__of(victim->sim);

    siege->leader = sim_leader(victim->sim)->slot;
    siege->until_us = victim->sim->now_us + 3 * siege__ttl_us(victim->sim);
    siege->step = 1; /* its commands are kept back */
    for (int i = 0; i < 4; i++)
        desk_claim(victim);
    server_post(victim, (struct item){.type = ITEM_NONE});
}

static void go_on_stale(struct sim *sim)
{
    struct siege *siege = siege__of(sim);
    struct server *victim = &sim->servers[siege->slot];

    if (siege->step == 1 && siege->kept_count > 0) {
        siege->step = 2;
        restart_daemon(victim, siege__part(sim, siege__election_us(sim), 1, 20));
    } else if (siege->step == 1 && victim->state == SERVER_UP && node_kind_can_be_asked(victim) &&
               !victim->in_turn) {
        desk_claim(victim);
        server_post(victim, (struct item){.type = ITEM_NONE});
    } else if (siege->step == 3 && sim->now_us > siege->withheld_until) {
        siege__end(sim);
    }
}

/* Its daemon speaks for the first time: what the one before it said comes behind that. */
static void stale_begins(struct sim *sim)
{
    struct siege *siege = siege__of(sim);
    const uint64_t us = 2 * sim->plan.delay_max_us + 2 * sim->plan.turn_max_us;

    siege->step = 3;
    siege->withheld_until = sim->now_us + us + siege__part(sim, siege__election_us(sim), 20, 200);
    for (unsigned i = 0; i < siege->kept_count; i++)
        siege__deliver(sim, siege->kept[i], us);
    siege__drop_kept(siege);
}

static void begin_moved(struct server *victim)
{
    struct sim *sim = victim->sim;
    struct siege *siege = siege__of(sim);
    struct desk *desk = desk_of(victim);
    struct node_server *own = node_kind_of(victim);
    /* Otherwise the daemon starts again on its machine, and holders count on what it has promised.
     */
    const bool moves = sim->options.takeovers || sim->now_us % 2 == 0;

    siege->until_us = sim->now_us + 2 * siege__ttl_us(sim);
    for (int i = 0; i < DESK_FILES; i++) {
        struct desk_file *file = &desk->files[i];
        bool known;
        uint64_t left_ms;
        if (!file->used || file->mode != NODE_FLOCK_EXCLUSIVE || file->ended || file->unsure ||
            !oracle_ask_held(victim, file, &known) || !known)
            continue;
        left_ms = node_look_held_ms(own->node, file->handle);
        if (left_ms < 2)
            continue;
        if (!moves)
            promised_add(&own->promised, file->handle);
        trace_say(sim, victim, "claim %llu counts for %llu ms elsewhere", file->token, left_ms, 0);
        siege->ghosts[siege->ghosts_next++ % SIEGE_GHOSTS] = (struct ghost){
            file->place, file->token, sim->now_us + (left_ms - 2) * 1000000000 / victim->rate};
    }
    if (moves) {
        own->file_inode++;
        victim->reboots = true; /* it is another machine */
    }
    server_crash(victim, sim->now_us + siege__part(sim, siege__election_us(sim), 1, 50));
}

static void begin_ttl(struct server *victim)
{
    struct sim *sim = victim->sim;
    struct siege *siege = siege__of(sim);
    struct server *other = sim_leader(sim);

    siege->until_us = sim->now_us + 3 * siege__ttl_us(sim) + 20000000;
    for (unsigned i = 0; i < siege->places_count; i++)
        if (other != NULL && node_kind_can_be_asked(other) && !other->in_turn)
            desk_shorten(other, &siege->places[i]);
    if (other != NULL)
        server_post(other, (struct item){.type = ITEM_NONE});
}

static void go_on_ttl(struct sim *sim)
{
    struct siege *siege = siege__of(sim);

    if (++siege->step == 4)
        siege__cut_off(&sim->servers[siege->slot],
                       siege__part(sim, siege__ttl_us(sim), 100, 250) + 10000000);
}

void siege_begin(struct sim *sim)
{
    struct siege *siege = siege__of(sim);
    const bool expiry = sim->plan.profile == PROFILE_EXPIRY;
    const enum siege_kind kind = (enum siege_kind)rng_between(
        &sim->rng, expiry ? SIEGE_IDLE : SIEGE_NONE + 1, expiry ? SIEGE_UNLEARNED : SIEGE_TTL);
    struct server *victim;

    if (!sim->options.nodes || siege->kind != SIEGE_NONE)
        return;
    if (expiry) {
        siege__begin_expiry(sim, kind);
        return;
    }
    victim = choose_victim(sim, kind == SIEGE_LEADER);
    if (victim == NULL)
        return;
    trace_say(sim, victim, "is besieged (%llu)", (uint64_t)kind, 0, 0);
    siege->kind = kind;
    siege->step = 0;
    siege->slot = victim->slot;
    siege->until_us = sim->now_us + 2 * siege__ttl_us(sim);
    note_places(victim);
    switch (kind) {
    case SIEGE_LEADER:
        begin_leader(victim);
        break;
    case SIEGE_COPY:
        begin_copy(victim);
        break;
    case SIEGE_STALE:
        begin_stale(victim);
        break;
    case SIEGE_MOVED:
        begin_moved(victim);
        break;
    case SIEGE_TTL:
        begin_ttl(victim);
        break;
    default:
        break;
    }
    siege__look_again(sim, siege__election_us(sim) / 4);
}

void siege_event(struct sim *sim)
{
    struct siege *siege = siege__of(sim);

    if (siege->kind == SIEGE_NONE || sim->now_us != siege->next_us)
        return;
    if (sim->now_us > siege->until_us || sim->recovering) {
        siege__end(sim);
        return;
    }
    switch (siege->kind) {
    case SIEGE_LEADER:
        go_on_leader(sim);
        break;
    case SIEGE_STALE:
        go_on_stale(sim);
        break;
    case SIEGE_TTL:
        go_on_ttl(sim);
        break;
    case SIEGE_IDLE:
    case SIEGE_UNLEARNED:
        siege__go_on_expiry(sim);
        break;
    default:
        break;
    }
    if (siege->kind == SIEGE_NONE)
        return;
    if (rng_below(&sim->rng, 4) == 0)
        siege__contend(sim);
    siege__look_again(sim, siege__election_us(sim) / 4);
}

/* What it sees */

static void keep(struct message **at, struct message *message)
{
    message_unref(*at);
    *at = message;
    message->refs++;
}

/* The answer to a renewal is on its way, and takes long; no more is said. */
static void answer_comes_late(struct sim *sim)
{
    struct siege *siege = siege__of(sim);
    struct server *victim = &sim->servers[siege->slot];

    siege->step = 1;
    siege->until_us = sim->now_us + 3 * siege__ttl_us(sim);
    sim->network.word_us[victim->slot] = siege__part(sim, siege__ttl_us(sim), 20, 55);
    sim->network.word_until[victim->slot] = sim->now_us + 1;
    schedule_add(sim, sim->now_us,
                 (struct event){.type = EVENT_STRIKE,
                                .slot = victim->slot,
                                .boot = victim->boot,
                                .strike = STRIKE_SILENCE});
}

static bool sees_words(struct server *server, struct message *message)
{
    struct sim *sim = server->sim;
    struct siege *siege = siege__of(sim);
    const struct server *to = server_by_id(sim, message->raft.to);
    const bool of_victim = server->slot == siege->slot;
    struct session_message words;

    if (!codec_decode_session((struct span){message->bytes, message->bytes_size}, &words))
        return false;
    if (words.type == SESSION_COMMAND && words.number == 0) {
        struct message **begins = &siege->begins[server->slot];
        if (*begins == NULL || (*begins)->boot != server->boot) {
            if (*begins != NULL)
                keep(&siege->older[server->slot], *begins);
            keep(begins, message);
            message->boot = server->boot;
        }
        if (siege->kind == SIEGE_STALE && siege->step == 2 && of_victim)
            stale_begins(sim);
    } else if (words.type == SESSION_COMMAND && siege->kind == SIEGE_STALE && siege->step == 1 &&
               of_victim && siege->kept_count < SIEGE_KEPT) {
        siege->kept[siege->kept_count++] = message;
        return true;
    } else if (words.type == SESSION_RENEWED && siege->kind == SIEGE_RESENT && siege->step == 0 &&
               to != NULL && to->slot == siege->slot) {
        answer_comes_late(sim);
    }
    return siege->kind >= SIEGE_IDLE && of_victim && siege__victim_says(sim, &words, message);
}

bool siege_sends(struct server *server, struct message *message)
{
    struct sim *sim = server->sim;
    struct siege *siege;

    if (sim->recovering || !sim->options.nodes ||
        (sim->plan.profile != PROFILE_SIEGE && sim->plan.profile != PROFILE_EXPIRY))
        return false;
    siege = siege__of(sim);
    if (message->session)
        return sees_words(server, message);
    if (message->raft.type == RAFT_MESSAGE_APPEND_REPLY && !message->raft.append_reply.rejected &&
        siege->kind != SIEGE_LEADER)
        keep(&siege->acks[server->slot], message);
    if (message->raft.type == RAFT_MESSAGE_APPEND && message->raft.append.count > 0 &&
        sim->now_us < siege->withheld_until && server->slot == siege->leader) {
        message_unref(message);
        return true;
    }
    return false;
}

bool siege_silences(const struct server *server)
{
    const struct siege *siege = server->sim->siege;

    return siege != NULL && siege->kind != SIEGE_NONE && siege->silent &&
           server->slot == siege->slot;
}

uint32_t siege_count_ghosts(const struct sim *sim, const struct place *place)
{
    const struct siege *siege = sim->siege;
    uint32_t count = 0;

    for (unsigned i = 0; siege != NULL && i < SIEGE_GHOSTS; i++)
        count += siege->ghosts[i].token != 0 && sim->now_us < siege->ghosts[i].until_us &&
                 place_is_same_resource(sim, &siege->ghosts[i].place, place);
    return count;
}

void siege_end(struct sim *sim)
{
    if (sim->siege != NULL)
        siege__end(sim);
}

void siege_destroy(struct sim *sim)
{
    struct siege *siege = sim->siege;

    if (siege == NULL)
        return;
    siege__drop_kept(siege);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        message_unref(siege->acks[slot]);
        message_unref(siege->begins[slot]);
        message_unref(siege->older[slot]);
    }
    free(siege);
    sim->siege = NULL;
}
