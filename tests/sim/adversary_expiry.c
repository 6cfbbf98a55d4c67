/*
 * Scripted attacks on a leader that logs the expiry of a lease before it has applied its whole log
 * (rules C1, C3). To delay commits, the followers' disks hang for a while, although the followers
 * still answer heartbeats. The victim is the node whose lease expires.
 *
 * - idle: the victim has no claims and is silent, except for one request just before its session
 *   expires.
 * - unlearned: the victim does not learn of a grant until its expiry is logged, and then renews its
 *   lease.
 */
#include <inttypes.h>
#include <stdio.h>

#include "adversary_leases_internal.h"

static const struct lock_table *table_of_leader(const struct sim *sim)
{
    return node_table(node_of(&sim->servers[sim->attack->leader]));
}

/* Makes the victim's callers release their claims. Returns true once they hold none. */
static bool is_release(struct server *victim)
{
    struct session_view session;

    if (lock_table_get_session(table_of_leader(victim->sim), victim->id, &session) &&
        session.claims_count == 0)
        return true;
    callers_wind_down(victim);
    server_post(victim, (struct item){.type = ITEM_NONE});
    return false;
}

static bool can_go_on(const struct sim *sim)
{
    const struct attack *attack = sim->attack;
    const struct server *victim = &sim->servers[attack->slot];

    return victim->state == SERVER_UP && node_kind_can_be_asked(victim) && !victim->in_turn &&
           server_leads(&sim->servers[attack->leader]);
}

/* Isolates the victim until shortly after the attack's next step. */
static void cut_for_now(struct sim *sim)
{
    const struct attack *attack = sim->attack;
    const uint64_t until_us = sim->now_us + attack__election_us(sim) / 3;

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        network_cut(sim, attack->slot, slot, until_us);
        network_cut(sim, slot, attack->slot, until_us);
    }
    network_break(sim, attack->slot, attack->leader);
}

/* Prevents commits until `until_us`, by hanging all disks except those of the leader and the
 * victim. These two are not a quorum. */
static void stick_disks(struct sim *sim, uint64_t until_us)
{
    struct attack *attack = attack__of(sim);

    attack->stuck_until = until_us;
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        if (slot != attack->leader && slot != attack->slot)
            sim->servers[slot].disk.stuck_until_us = until_us;
}

static void go_on_idle(struct sim *sim)
{
    struct attack *attack = attack__of(sim);
    struct server *victim = &sim->servers[attack->slot];
    const uint64_t due_us = attack->from_us + attack__ttl_us(sim);

    switch (attack->step) {
    case 0: /* wait until the victim holds nothing; its next renewal begins step 1 */
        attack->armed = is_release(victim);
        break;
    case 1: /* hold back the victim's requests from now on */
        attack->step = 2;
        for (int i = 0; i < 4; i++)
            callers_claim(victim);
        server_post(victim, (struct item){.type = ITEM_NONE});
        break;
    case 2:
        if (attack->kept_count > 0)
            attack->step = 3;
        break;
    case 3:
        cut_for_now(sim);
        if (sim->now_us + attack__part(sim, attack__election_us(sim), 300, 550) < due_us)
            break;
        attack->step = 4;
        stick_disks(sim, sim->now_us + attack__part(sim, attack__election_us(sim), 700, 1000));
        for (unsigned i = 0; i < attack->kept_count; i++)
            attack__deliver(sim, attack->kept[i], 1);
        attack__drop_kept(attack);
        break;
    default:
        cut_for_now(sim);
        if (sim->now_us > attack->stuck_until)
            attack__end(sim);
        break;
    }
}

/* Looks up a lock directory in the leader's table. */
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

/* Finds a free lock whose TTL is several election timeouts shorter than that of a session. */
static bool find_short(const struct sim *sim, struct place *ret_place, uint64_t *ret_ttl_us)
{
    const struct world *world = sim->world;
    const uint64_t counts_us =
        attack__ttl_us(sim) * 1000 / (1000 + (uint64_t)sim->plan.max_drift_permille);
    struct lock_view lock;

    for (unsigned at = 1; at < WORLD_DIRS; at++) {
        const struct world_dir *dir = &world->dirs[at];
        if (!dir->usable || !get_lock(sim, dir->number, &lock) || lock.ttl_ms == 0 ||
            !is_free(&lock))
            continue;
        *ret_ttl_us = 1000 * (uint64_t)lock.ttl_ms;
        *ret_place = (struct place){.dir = dir->number, .name = world->names_from};
        if (*ret_ttl_us + 4 * attack__election_us(sim) < counts_us)
            return true;
    }
    return false;
}

static bool is_told(const struct server *victim, const struct place *place)
{
    const struct node_callers *callers = callers_of(victim);

    for (int i = 0; i < CALLERS_FILES; i++)
        if (callers->files[i].used && callers->files[i].place.dir == place->dir &&
            callers->files[i].mode != 0)
            return true;
    return false;
}

static void go_on_unlearned(struct sim *sim)
{
    struct attack *attack = attack__of(sim);
    struct server *victim = &sim->servers[attack->slot];
    struct place *place = &attack->places[0];
    const uint64_t rate = sim->servers[attack->leader].rate;
    struct lock_view lock;

    switch (attack->step) {
    case 0:
        if (!find_short(sim, place, &attack->lasts_us)) {
            attack__end(sim);
            break;
        }
        attack->places_count = 1;
        attack->armed =
            is_release(victim) && callers_dir(victim, callers_dir_of(sim->world, place)) != 0;
        break;
    case 1: /* the victim requests the lock, but will get no answer */
        attack->step = 2;
        callers_contend(victim, place);
        server_post(victim, (struct item){.type = ITEM_NONE});
        break;
    case 2: /* wait until the victim has sent its request */
        break;
    case 3:
        cut_for_now(sim);
        if (!get_lock(sim, place->dir, &lock) || lock.claims_count == 0)
            break;
        attack->step = 4;
        attack->from_us = sim->now_us + attack->lasts_us * 1000000 / rate;
        break;
    case 4: /* the leader logs the claim's expiry, but cannot commit it */
        cut_for_now(sim);
        if (sim->now_us + attack__election_us(sim) > attack->from_us)
            stick_disks(sim, attack->from_us + 6 * attack__election_us(sim));
        if (sim->now_us > attack->from_us)
            attack->step = 5;
        break;
    case 5: /* the victim renews its lease after the expiry was logged */
        if (is_told(victim, place)) {
            attack->step = 6;
            attack->until_us = sim->now_us + attack->lasts_us;
            attack__cut_off(victim, attack__part(sim, attack->lasts_us, 50, 100));
            attack__contend(sim);
        } else if (sim->now_us > attack->stuck_until) {
            attack__end(sim);
        }
        break;
    default: /* other nodes compete for the lock */
        break;
    }
}

void attack__continue_expiry(struct sim *sim)
{
    if (!can_go_on(sim)) {
        if (sim->attack->step == 0 || !server_leads(&sim->servers[sim->attack->leader]))
            attack__end(sim);
        return;
    }
    if (sim->attack->kind == ATTACK_IDLE)
        go_on_idle(sim);
    else
        go_on_unlearned(sim);
}

/* Advances the attack when the victim sends a message. Returns true if the message is held back. */
bool attack__victim_sends(struct sim *sim, const struct session_message *words,
                          struct message *message)
{
    struct attack *attack = attack__of(sim);
    const bool asks = words->type == SESSION_COMMAND && words->number != 0;

    if (words->type == SESSION_RENEW && attack->step == 0 && attack->armed)
        attack->step = 1;
    if (words->type == SESSION_RENEW && attack->kind == ATTACK_IDLE && attack->step < 3)
        attack->from_us = sim->now_us;
    if (asks && attack->kind == ATTACK_IDLE && attack->step == 2 &&
        attack->kept_count < ATTACK_KEPT) {
        attack->kept[attack->kept_count++] = message;
        return true;
    }
    if (asks && attack->kind == ATTACK_UNLEARNED && attack->step == 2) {
        attack->step = 3; /* from now on no message reaches the victim */
        for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
            network_cut(sim, slot, attack->slot, sim->now_us + attack__election_us(sim) / 3);
    }
    return false;
}

void attack__begin_expiry(struct sim *sim, enum attack_kind kind)
{
    struct attack *attack = attack__of(sim);
    struct server *leader = sim_leader(sim);
    struct server *victim = &sim->servers[rng_below(&sim->rng, SIM_SERVERS_MAX)];

    if (leader == NULL || victim == leader || victim->state != SERVER_UP ||
        !node_kind_can_be_asked(victim) || victim->in_turn)
        return;
    trace_say(sim, victim, "is attacked (%llu)", (uint64_t)kind, 0, 0);
    attack->kind = kind;
    attack->step = 0;
    attack->armed = false;
    attack->silent = true;
    attack->slot = victim->slot;
    attack->leader = leader->slot;
    attack->places_count = 0;
    attack->until_us = sim->now_us + 3 * attack__ttl_us(sim);
    attack__continue_in(sim, attack__election_us(sim) / 4);
}
