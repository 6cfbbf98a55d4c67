/*
 * A siege of what a leader logs without having applied what is in its log (rules C1, C3):
 * the disks of others are stuck for a while, which answer heartbeats all the same.
 *
 *     idle       a node without claims is not heard, but for a late request right before its end
 *     unlearned  a node does not learn of a grant before its end is logged, and then renews
 */
#include <inttypes.h>
#include <stdio.h>

#include "siege_internal.h"

static const struct lock_table *table_of_leader(const struct sim *sim)
{
    return node_table(node_of(&sim->servers[sim->siege->leader]));
}

/* Gives back what the victim's callers hold; true where they hold nothing. */
static bool is_release(struct server *victim)
{
    struct session_view session;

    if (lock_table_get_session(table_of_leader(victim->sim), victim->id, &session) &&
        session.claims_count == 0)
        return true;
    desk_wind_down(victim);
    server_post(victim, (struct item){.type = ITEM_NONE});
    return false;
}

static bool can_go_on(const struct sim *sim)
{
    const struct siege *siege = sim->siege;
    const struct server *victim = &sim->servers[siege->slot];

    return victim->state == SERVER_UP && node_kind_can_be_asked(victim) && !victim->in_turn &&
           server_leads(&sim->servers[siege->leader]);
}

/* Till somebody looks again, and a little longer. */
static void cut_for_now(struct sim *sim)
{
    const struct siege *siege = sim->siege;
    const uint64_t until_us = sim->now_us + siege__election_us(sim) / 3;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        network_cut(sim, siege->slot, slot, until_us);
        network_cut(sim, slot, siege->slot, until_us);
    }
    network_break(sim, siege->slot, siege->leader);
}

/* Nothing of the leader's is committed before then. What the victim has is not enough for that. */
static void stick_disks(struct sim *sim, uint64_t until_us)
{
    struct siege *siege = siege__of(sim);

    siege->stuck_until = until_us;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (slot != siege->leader && slot != siege->slot)
            sim->servers[slot].disk.stuck_until_us = until_us;
}

static void go_on_idle(struct sim *sim)
{
    struct siege *siege = siege__of(sim);
    struct server *victim = &sim->servers[siege->slot];
    const uint64_t due_us = siege->from_us + siege__ttl_us(sim);

    switch (siege->step) {
    case 0: /* till it holds nothing; the next step is its renewal */
        siege->armed = is_release(victim);
        break;
    case 1: /* its requests are kept back from now on */
        siege->step = 2;
        for (int i = 0; i < 4; i++)
            desk_claim(victim);
        server_post(victim, (struct item){.type = ITEM_NONE});
        break;
    case 2:
        if (siege->kept_count > 0)
            siege->step = 3;
        break;
    case 3:
        cut_for_now(sim);
        if (sim->now_us + siege__part(sim, siege__election_us(sim), 300, 550) < due_us)
            break;
        siege->step = 4;
        stick_disks(sim, sim->now_us + siege__part(sim, siege__election_us(sim), 700, 1000));
        for (unsigned i = 0; i < siege->kept_count; i++)
            siege__deliver(sim, siege->kept[i], 1);
        siege__drop_kept(siege);
        break;
    default:
        cut_for_now(sim);
        if (sim->now_us > siege->stuck_until)
            siege__end(sim);
        break;
    }
}

/* As the leader knows it. */
static bool get_lock(const struct sim *sim, uint64_t number, struct lock_view *ret_lock)
{
    const struct lock_table *table = table_of_leader(sim);
    char name[32];
    int len = snprintf(name, sizeof(name), "d%" PRIu64, number);
    uint64_t id = lock_table_find(table, LOCK_TABLE_ROOT, (struct span){name, (size_t)len});

    return id != 0 && lock_table_get_lock(table, id, ret_lock);
}

static bool is_free(const struct lock_view *lock)
{
    return lock->claims_count == 0 && lock->waiters_count == 0 && lock->delays_count == 0;
}

/* A place that is free, in a lock with a TTL that ends some time before the session's does. */
static bool find_short(const struct sim *sim, struct place *ret_place, uint64_t *ret_ttl_us)
{
    const struct world *world = sim->world;
    const uint64_t counts_us =
        siege__ttl_us(sim) * 1000 / (1000 + (uint64_t)sim->plan.max_drift_permille);
    struct lock_view lock;

    for (unsigned at = 1; at < WORLD_DIRS; at++) {
        const struct world_dir *dir = &world->dirs[at];
        if (!dir->usable || !get_lock(sim, dir->number, &lock) || lock.ttl_ms == 0 ||
            !is_free(&lock))
            continue;
        *ret_ttl_us = 1000 * (uint64_t)lock.ttl_ms;
        *ret_place = (struct place){.dir = dir->number, .name = world->names_from};
        if (*ret_ttl_us + 4 * siege__election_us(sim) < counts_us)
            return true;
    }
    return false;
}

static bool is_told(const struct server *victim, const struct place *place)
{
    const struct desk *desk = desk_of(victim);

    for (int i = 0; i < DESK_FILES; i++)
        if (desk->files[i].used && desk->files[i].place.dir == place->dir &&
            desk->files[i].mode != 0)
            return true;
    return false;
}

static void go_on_unlearned(struct sim *sim)
{
    struct siege *siege = siege__of(sim);
    struct server *victim = &sim->servers[siege->slot];
    struct place *place = &siege->places[0];
    const uint64_t rate = sim->servers[siege->leader].rate;
    struct lock_view lock;

    switch (siege->step) {
    case 0:
        if (!find_short(sim, place, &siege->lasts_us)) {
            siege__end(sim);
            break;
        }
        siege->places_count = 1;
        siege->armed = is_release(victim) && desk_dir(victim, desk_dir_of(sim->world, place)) != 0;
        break;
    case 1: /* it asks, and is not answered */
        siege->step = 2;
        desk_contend(victim, place);
        server_post(victim, (struct item){.type = ITEM_NONE});
        break;
    case 2: /* its request is to come */
        break;
    case 3:
        cut_for_now(sim);
        if (!get_lock(sim, place->dir, &lock) || lock.claims_count == 0)
            break;
        siege->step = 4;
        siege->from_us = sim->now_us + siege->lasts_us * 1000000 / rate;
        break;
    case 4: /* its end is logged, and goes nowhere */
        cut_for_now(sim);
        if (sim->now_us + siege__election_us(sim) > siege->from_us)
            stick_disks(sim, siege->from_us + 6 * siege__election_us(sim));
        if (sim->now_us > siege->from_us)
            siege->step = 5;
        break;
    case 5: /* it renews behind that */
        if (is_told(victim, place)) {
            siege->step = 6;
            siege->until_us = sim->now_us + siege->lasts_us;
            siege__cut_off(victim, siege__part(sim, siege->lasts_us, 50, 100));
            siege__contend(sim);
        } else if (sim->now_us > siege->stuck_until) {
            siege__end(sim);
        }
        break;
    default: /* others want it */
        break;
    }
}

void siege__go_on_expiry(struct sim *sim)
{
    if (!can_go_on(sim)) {
        if (sim->siege->step == 0 || !server_leads(&sim->servers[sim->siege->leader]))
            siege__end(sim);
        return;
    }
    if (sim->siege->kind == SIEGE_IDLE)
        go_on_idle(sim);
    else
        go_on_unlearned(sim);
}

/* True where the message is kept. */
bool siege__victim_says(struct sim *sim, const struct session_message *words,
                        struct message *message)
{
    struct siege *siege = siege__of(sim);
    const bool asks = words->type == SESSION_COMMAND && words->number != 0;

    if (words->type == SESSION_RENEW && siege->step == 0 && siege->armed)
        siege->step = 1;
    if (words->type == SESSION_RENEW && siege->kind == SIEGE_IDLE && siege->step < 3)
        siege->from_us = sim->now_us;
    if (asks && siege->kind == SIEGE_IDLE && siege->step == 2 && siege->kept_count < SIEGE_KEPT) {
        siege->kept[siege->kept_count++] = message;
        return true;
    }
    if (asks && siege->kind == SIEGE_UNLEARNED && siege->step == 2) {
        siege->step = 3; /* nothing reaches it any more */
        for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
            network_cut(sim, slot, siege->slot, sim->now_us + siege__election_us(sim) / 3);
    }
    return false;
}

void siege__begin_expiry(struct sim *sim, enum siege_kind kind)
{
    struct siege *siege = siege__of(sim);
    struct server *leader = sim_leader(sim);
    struct server *victim = &sim->servers[rng_below(&sim->rng, SIM_SERVERS_MAX)];

    if (leader == NULL || victim == leader || victim->state != SERVER_UP ||
        !node_kind_can_be_asked(victim) || victim->in_turn)
        return;
    trace_say(sim, victim, "is besieged (%llu)", (uint64_t)kind, 0, 0);
    siege->kind = kind;
    siege->step = 0;
    siege->armed = false;
    siege->silent = true;
    siege->slot = victim->slot;
    siege->leader = leader->slot;
    siege->places_count = 0;
    siege->until_us = sim->now_us + 3 * siege__ttl_us(sim);
    siege__look_again(sim, siege__election_us(sim) / 4);
}
