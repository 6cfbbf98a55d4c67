/*
 * Scripted attacks on the lease protocol (rules C1 to C5). Each targets one node, the victim, while
 * callers on other nodes compete for its locks. The attacks only do what a real network, scheduler
 * or operator could do.
 *
 * - leader: isolate the leader, and deliver old acknowledgements of its followers one by one.
 * - resent: delay the answer to a renewal, and isolate the victim in the meantime.
 * - duplicate: restart the daemon, and once it holds a claim, deliver the first message of the
 *   previous daemon again.
 * - stale: restart the daemon with commands in flight, which arrive after the new daemon's first
 *   message.
 * - moved: start a daemon elsewhere from the victim's data directory, while the old one is cut off.
 * - ttl: shorten the TTL of a lock that the victim holds, and isolate the victim.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "adversary_leases.h"
#include "adversary_leases_internal.h"

struct attack *attack__of(struct sim *sim)
{
    if (sim->attack == NULL) {
        sim->attack = sim_alloc(sizeof(*sim->attack));
        memset(sim->attack, 0, sizeof(*sim->attack));
    }
    return sim->attack;
}

void attack__cut_off(struct server *server, uint64_t us)
{
    struct sim *sim = server->sim;

    trace_say(sim, server, "is cut off for %llu us", us, 0, 0);
    sim->stats->long_cuts++;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        network_cut(sim, server->slot, slot, sim->now_us + us);
        network_cut(sim, slot, server->slot, sim->now_us + us);
    }
}

/* Records the files that the victim's callers hold exclusively, so that others can compete for
 * them. */
static void note_places(struct server *victim)
{
    struct attack *attack = attack__of(victim->sim);
    const struct node_callers *callers = callers_of(victim);

    attack->places_count = 0;
    for (int i = 0; i < CALLERS_FILES; i++)
        if (callers->files[i].used && callers->files[i].mode == NODE_FLOCK_EXCLUSIVE &&
            !callers->files[i].ended)
            attack->places[attack->places_count++] = callers->files[i].place;
}

static bool holds_exclusively(const struct server *server)
{
    const struct node_callers *callers = callers_of(server);

    for (int i = 0; i < CALLERS_FILES; i++)
        if (callers->files[i].used && callers->files[i].mode == NODE_FLOCK_EXCLUSIVE &&
            !callers->files[i].ended)
            return true;
    return false;
}

void attack__contend(struct sim *sim)
{
    struct attack *attack = attack__of(sim);

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        if (slot == attack->slot || server->state == SERVER_UNUSED ||
            !node_kind_can_be_asked(server) || server->in_turn)
            continue;
        for (unsigned i = 0; i < attack->places_count; i++)
            callers_contend(server, &attack->places[i]);
        /* Start a turn, which carries out the resulting actions. */
        server_post(server, (struct item){.type = ITEM_NONE});
    }
}

/* Returns a random server that holds an exclusive claim: the leader if `leads`, otherwise another
 * one. Returns NULL if there is none. */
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

void attack__drop_kept(struct attack *attack)
{
    for (unsigned i = 0; i < attack->kept_count; i++)
        message_unref(attack->kept[i]);
    attack->kept_count = 0;
}

void attack__end(struct sim *sim)
{
    struct attack *attack = attack__of(sim);

    attack__drop_kept(attack);
    attack->kind = ATTACK_NONE;
    attack->silent = false;
    attack->withheld_until = 0;
}

void attack__continue_in(struct sim *sim, uint64_t us)
{
    struct attack *attack = attack__of(sim);

    attack->next_us = sim->now_us + us;
    schedule_add(sim, attack->next_us, (struct event){.type = EVENT_ATTACK});
}

/* The individual attacks */

void attack__deliver(struct sim *sim, struct message *message, uint64_t us)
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
    struct attack *attack = attack__of(sim);

    attack->silent = true;
    attack->until_us = sim->now_us + 3 * attack__ttl_us(sim);
    attack__cut_off(victim, attack__part(sim, attack__ttl_us(sim), 180, 260));
}

static void go_on_leader(struct sim *sim)
{
    struct attack *attack = attack__of(sim);

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (attack->acks[slot] != NULL &&
            attack->acks[slot]->raft.to == sim->servers[attack->slot].id)
            attack__deliver(sim, attack->acks[slot], 1);
}

static void restart_daemon(struct server *victim, uint64_t us)
{
    struct sim *sim = victim->sim;

    sim->stats->daemons_restarted++;
    victim->reboots = false;
    server_crash(victim, sim->now_us + us);
}

static void begin_duplicate(struct server *victim)
{
    struct sim *sim = victim->sim;
    struct attack *attack = attack__of(sim);
    struct message *copy = attack->older[victim->slot];

    if (copy == NULL || copy->raft.to != sim_leader(sim)->id) {
        restart_daemon(victim, attack__part(sim, attack__election_us(sim), 1, 20));
        attack__end(sim);
        return;
    }
    attack->until_us = sim->now_us + 3 * attack__ttl_us(sim);
    trace_say(sim, victim, "a copy of first words comes late", 0, 0, 0);
    attack__cut_off(victim, attack__part(sim, attack__ttl_us(sim), 30, 200));
    attack__deliver(sim, copy, 1);
}

static void begin_stale(struct server *victim)
{
    struct attack *attack = attack__of(victim->sim);

    attack->leader = sim_leader(victim->sim)->slot;
    attack->until_us = victim->sim->now_us + 3 * attack__ttl_us(victim->sim);
    attack->step = 1; /* hold back the victim's commands */
    for (int i = 0; i < 4; i++)
        callers_claim(victim);
    server_post(victim, (struct item){.type = ITEM_NONE});
}

static void go_on_stale(struct sim *sim)
{
    struct attack *attack = attack__of(sim);
    struct server *victim = &sim->servers[attack->slot];

    if (attack->step == 1 && attack->kept_count > 0) {
        attack->step = 2;
        restart_daemon(victim, attack__part(sim, attack__election_us(sim), 1, 20));
    } else if (attack->step == 1 && victim->state == SERVER_UP && node_kind_can_be_asked(victim) &&
               !victim->in_turn) {
        callers_claim(victim);
        server_post(victim, (struct item){.type = ITEM_NONE});
    } else if (attack->step == 3 && sim->now_us > attack->withheld_until) {
        attack__end(sim);
    }
}

/* Called when the victim's new daemon sends its first message. Delivers the previous daemon's
 * commands just after it. */
static void stale_begins(struct sim *sim)
{
    struct attack *attack = attack__of(sim);
    const uint64_t us = 2 * sim->plan.delay_max_us + 2 * sim->plan.turn_max_us;

    attack->step = 3;
    attack->withheld_until =
        sim->now_us + us + attack__part(sim, attack__election_us(sim), 20, 200);
    for (unsigned i = 0; i < attack->kept_count; i++)
        attack__deliver(sim, attack->kept[i], us);
    attack__drop_kept(attack);
}

static void begin_moved(struct server *victim)
{
    struct sim *sim = victim->sim;
    struct attack *attack = attack__of(sim);
    struct node_callers *callers = callers_of(victim);
    struct node_server *own = node_kind_of(victim);
    /* If the data directory does not move, the daemon restarts on the same machine, where holders
     * still rely on the leases that it has promised. */
    const bool moves = sim->options.live_restarts || sim->now_us % 2 == 0;

    attack->until_us = sim->now_us + 2 * attack__ttl_us(sim);
    for (int i = 0; i < CALLERS_FILES; i++) {
        struct caller_file *file = &callers->files[i];
        bool known;
        uint64_t left_ms;
        if (!file->used || file->mode != NODE_FLOCK_EXCLUSIVE || file->ended || file->unsure ||
            !oracle_ask_held(victim, file, &known) || !known)
            continue;
        left_ms = node_inspect_held_ms(own->node, file->handle);
        if (left_ms < 2)
            continue;
        if (!moves)
            promised_add(&own->promised, file->handle);
        trace_say(sim, victim, "claim %llu counts for %llu ms elsewhere", file->token, left_ms, 0);
        attack->ghosts[attack->ghosts_next++ % ATTACK_GHOSTS] = (struct ghost){
            file->place, file->token, sim->now_us + (left_ms - 2) * 1000000000 / victim->rate};
    }
    if (moves) {
        own->file_inode++;
        victim->reboots = true; /* another machine has another boot id */
    }
    server_crash(victim, sim->now_us + attack__part(sim, attack__election_us(sim), 1, 50));
}

static void begin_ttl(struct server *victim)
{
    struct sim *sim = victim->sim;
    struct attack *attack = attack__of(sim);
    struct server *other = sim_leader(sim);

    attack->until_us = sim->now_us + 3 * attack__ttl_us(sim) + 20000000;
    for (unsigned i = 0; i < attack->places_count; i++)
        if (other != NULL && node_kind_can_be_asked(other) && !other->in_turn)
            callers_shorten(other, &attack->places[i]);
    if (other != NULL)
        server_post(other, (struct item){.type = ITEM_NONE});
}

static void go_on_ttl(struct sim *sim)
{
    struct attack *attack = attack__of(sim);

    if (++attack->step == 4)
        attack__cut_off(&sim->servers[attack->slot],
                        attack__part(sim, attack__ttl_us(sim), 100, 250) + 10000000);
}

void attack_begin(struct sim *sim)
{
    struct attack *attack = attack__of(sim);
    const bool expiry = sim->plan.profile == PROFILE_EXPIRY;
    const enum attack_kind kind = (enum attack_kind)rng_between(
        &sim->rng, expiry ? ATTACK_IDLE : ATTACK_NONE + 1, expiry ? ATTACK_UNLEARNED : ATTACK_TTL);
    struct server *victim;

    if (!sim->options.nodes || attack->kind != ATTACK_NONE)
        return;
    if (expiry) {
        attack__begin_expiry(sim, kind);
        return;
    }
    victim = choose_victim(sim, kind == ATTACK_LEADER);
    if (victim == NULL)
        return;
    trace_say(sim, victim, "is attacked (%llu)", (uint64_t)kind, 0, 0);
    attack->kind = kind;
    attack->step = 0;
    attack->slot = victim->slot;
    attack->until_us = sim->now_us + 2 * attack__ttl_us(sim);
    note_places(victim);
    switch (kind) {
    case ATTACK_LEADER:
        begin_leader(victim);
        break;
    case ATTACK_DUPLICATE:
        begin_duplicate(victim);
        break;
    case ATTACK_STALE:
        begin_stale(victim);
        break;
    case ATTACK_MOVED:
        begin_moved(victim);
        break;
    case ATTACK_TTL:
        begin_ttl(victim);
        break;
    default:
        break;
    }
    attack__continue_in(sim, attack__election_us(sim) / 4);
}

void attack_event(struct sim *sim)
{
    struct attack *attack = attack__of(sim);

    if (attack->kind == ATTACK_NONE || sim->now_us != attack->next_us)
        return;
    if (sim->now_us > attack->until_us || sim->recovering) {
        attack__end(sim);
        return;
    }
    switch (attack->kind) {
    case ATTACK_LEADER:
        go_on_leader(sim);
        break;
    case ATTACK_STALE:
        go_on_stale(sim);
        break;
    case ATTACK_TTL:
        go_on_ttl(sim);
        break;
    case ATTACK_IDLE:
    case ATTACK_UNLEARNED:
        attack__continue_expiry(sim);
        break;
    default:
        break;
    }
    if (attack->kind == ATTACK_NONE)
        return;
    if (rng_below(&sim->rng, 4) == 0)
        attack__contend(sim);
    attack__continue_in(sim, attack__election_us(sim) / 4);
}

/* Reactions to messages */

static void keep(struct message **at, struct message *message)
{
    message_unref(*at);
    *at = message;
    message->refs++;
}

/* Delays the answer to the victim's renewal, and then isolates the victim. */
static void answer_comes_late(struct sim *sim)
{
    struct attack *attack = attack__of(sim);
    struct server *victim = &sim->servers[attack->slot];

    attack->step = 1;
    attack->until_us = sim->now_us + 3 * attack__ttl_us(sim);
    sim->network.session_delay_us[victim->slot] = attack__part(sim, attack__ttl_us(sim), 20, 55);
    sim->network.session_delay_until[victim->slot] = sim->now_us + 1;
    schedule_add(sim, sim->now_us,
                 (struct event){.type = EVENT_STRIKE,
                                .slot = victim->slot,
                                .boot = victim->boot,
                                .strike = STRIKE_SILENCE});
}

static bool sees_words(struct server *server, struct message *message)
{
    struct sim *sim = server->sim;
    struct attack *attack = attack__of(sim);
    const struct server *to = server_by_id(sim, message->raft.to);
    const bool of_victim = server->slot == attack->slot;
    struct session_message words;

    if (!codec_decode_session((struct span){message->bytes, message->bytes_size}, &words))
        return false;
    if (words.type == SESSION_COMMAND && words.number == 0) {
        struct message **begins = &attack->begins[server->slot];
        if (*begins == NULL || (*begins)->boot != server->boot) {
            if (*begins != NULL)
                keep(&attack->older[server->slot], *begins);
            keep(begins, message);
            message->boot = server->boot;
        }
        if (attack->kind == ATTACK_STALE && attack->step == 2 && of_victim)
            stale_begins(sim);
    } else if (words.type == SESSION_COMMAND && attack->kind == ATTACK_STALE && attack->step == 1 &&
               of_victim && attack->kept_count < ATTACK_KEPT) {
        attack->kept[attack->kept_count++] = message;
        return true;
    } else if (words.type == SESSION_RENEWED && attack->kind == ATTACK_RESENT &&
               attack->step == 0 && to != NULL && to->slot == attack->slot) {
        answer_comes_late(sim);
    }
    return attack->kind >= ATTACK_IDLE && of_victim && attack__victim_sends(sim, &words, message);
}

bool attack_sends(struct server *server, struct message *message)
{
    struct sim *sim = server->sim;
    struct attack *attack;

    if (sim->recovering || !sim->options.nodes ||
        (sim->plan.profile != PROFILE_ATTACK && sim->plan.profile != PROFILE_EXPIRY))
        return false;
    attack = attack__of(sim);
    if (message->session)
        return sees_words(server, message);
    if (message->raft.type == RAFT_MESSAGE_APPEND_REPLY && !message->raft.append_reply.rejected &&
        attack->kind != ATTACK_LEADER)
        keep(&attack->acks[server->slot], message);
    if (message->raft.type == RAFT_MESSAGE_APPEND && message->raft.append.count > 0 &&
        sim->now_us < attack->withheld_until && server->slot == attack->leader) {
        message_unref(message);
        return true;
    }
    return false;
}

bool attack_silences(const struct server *server)
{
    const struct attack *attack = server->sim->attack;

    return attack != NULL && attack->kind != ATTACK_NONE && attack->silent &&
           server->slot == attack->slot;
}

uint32_t attack_count_ghosts(const struct sim *sim, const struct place *place)
{
    const struct attack *attack = sim->attack;
    uint32_t count = 0;

    for (unsigned i = 0; attack != NULL && i < ATTACK_GHOSTS; i++)
        count += attack->ghosts[i].token != 0 && sim->now_us < attack->ghosts[i].until_us &&
                 place_is_same_resource(sim, &attack->ghosts[i].place, place);
    return count;
}

void attack_end(struct sim *sim)
{
    if (sim->attack != NULL)
        attack__end(sim);
}

void attack_destroy(struct sim *sim)
{
    struct attack *attack = sim->attack;

    if (attack == NULL)
        return;
    attack__drop_kept(attack);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        message_unref(attack->acks[slot]);
        message_unref(attack->begins[slot]);
        message_unref(attack->older[slot]);
    }
    free(attack);
    sim->attack = NULL;
}
