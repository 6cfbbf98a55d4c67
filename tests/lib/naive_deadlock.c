/*
 * Deadlock detection in the naive model, the reference implementation of the lock table. It
 * repeatedly marks the claims and waiters that cannot make progress as `stuck`, until nothing
 * changes.
 */
#include "naive_internal.h"

#include <stdlib.h>

/* Returns true if two claims or waiters belong to the same actor: the same fcntl owner, process or,
 * without a PID, handle. */
static bool same_actor(const struct naive_claim *a, const struct naive_claim *b)
{
    if (!naive__is_of(a, b->node, b->incarnation))
        return false;
    if (a->kind == CLAIM_FCNTL || b->kind == CLAIM_FCNTL)
        return a->kind == b->kind && a->owner == b->owner;
    if (a->process.pid == 0 && b->process.pid == 0)
        return a->handle == b->handle;
    return a->process.pid == b->process.pid && a->process.start == b->process.start;
}

static bool add_actor(const struct naive_model *model, const struct naive_claim *actor)
{
    bool any = false;
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->stuck || !same_actor(claim, actor))
            continue;
        claim->stuck = true;
        any = true;
    }
    return any;
}

const struct naive_claim *naive__outer_of(const struct naive_model *model,
                                          const struct naive_claim *inner)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->token == inner->outer_token &&
            naive__is_of(claim, inner->node, inner->incarnation))
            return claim;
    }
    return NULL;
}

static void add_actors(const struct naive_model *model, const struct naive_claim *waiter)
{
    if (!waiter->yields)
        add_actor(model, waiter);
    while ((waiter = naive__outer_of(model, waiter)))
        add_actor(model, waiter);
}

bool naive__has_claims(const struct naive_model *model, const struct naive_claim *waiter)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        if (same_actor(naive_claim_at(model, i), waiter))
            return true;
    }
    return false;
}

/* Returns true if the stuck claims alone leave no room for the request. */
static bool is_short_of_places(const struct naive_model *model, const struct naive_claim *wanted)
{
    struct naive_list stuck = {0};
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->stuck && naive__competes(model, claim, wanted->lock, wanted->name))
            naive__append(&stuck, claim);
    }
    bool fits = naive__fits_beside(model, &stuck, wanted);
    free(stuck.items);
    return !fits;
}

/* Returns true if a request cannot be granted until a stuck claim or waiter goes away. */
static bool is_held_back(const struct naive_model *model, const struct naive_claim *wanted,
                         enum naive_cycle cycle)
{
    struct naive_list claims = naive__claims_on(model, wanted->lock, wanted->name);
    bool held_back = false;
    if (naive_lock(model, wanted->lock)->limit <= 1) {
        for (size_t i = 0; i < claims.count; i++) {
            const struct naive_claim *claim = claims.items[i];
            held_back |= claim->stuck && naive__is_other_owner(&claims, claim, wanted) &&
                         naive__meet(claim, wanted);
        }
    } else {
        held_back = !naive__holds(model, wanted) && is_short_of_places(model, wanted);
    }
    free(claims.items);
    for (size_t i = 0; cycle == NAIVE_TURNS && i < model->waiters.count; i++) {
        const struct naive_claim *waiter = naive_waiter_at(model, i);
        if (waiter == wanted)
            break;
        held_back |= waiter->stuck && naive__competes(model, waiter, wanted->lock, wanted->name) &&
                     naive__is_behind(model, wanted, waiter);
    }
    return held_back;
}

/* Returns true if a waiter for a pool may be assumed to be stuck, because one of the pool's claims
 * is. */
static bool may_be_stuck(const struct naive_model *model, const struct naive_claim *waiter)
{
    if (naive_lock(model, waiter->lock)->limit <= 1 || waiter->excluded ||
        naive__holds(model, waiter))
        return false;
    for (size_t i = 0; i < model->claims.count; i++) {
        if (naive_claim_at(model, i)->stuck && naive_claim_at(model, i)->lock == waiter->lock)
            return true;
    }
    return false;
}

static void find_stuck(const struct naive_model *model, const struct naive_claim *wanted,
                       enum naive_cycle cycle, bool assume)
{
    for (size_t i = 0; i < model->claims.count; i++)
        naive_claim_at(model, i)->stuck = false;
    for (size_t i = 0; i < model->waiters.count; i++)
        naive_waiter_at(model, i)->stuck = naive_waiter_at(model, i)->assumed = false;
    add_actors(model, wanted);
    bool changed = true;
    while (changed) {
        changed = false;
        for (size_t i = 0; i < model->waiters.count; i++) {
            struct naive_claim *waiter = naive_waiter_at(model, i);
            if (waiter->stuck)
                continue;
            waiter->stuck = is_held_back(model, waiter, cycle);
            waiter->assumed = !waiter->stuck && assume && may_be_stuck(model, waiter);
            waiter->stuck |= waiter->assumed;
            changed |= waiter->stuck;
            if (waiter->stuck && (cycle != NAIVE_FCNTL || waiter->kind == CLAIM_FCNTL))
                add_actors(model, waiter);
        }
    }
}

/* Returns true if all waiters that were assumed to be stuck really are. Marks the others as
 * `excluded`. */
static bool is_confirmed(const struct naive_model *model)
{
    bool confirmed = true;
    for (size_t i = 0; i < model->waiters.count; i++) {
        struct naive_claim *waiter = naive_waiter_at(model, i);
        if (!waiter->assumed || is_short_of_places(model, waiter))
            continue;
        waiter->excluded = true;
        confirmed = false;
    }
    return confirmed;
}

bool naive__closes_cycle(const struct naive_model *model, const struct naive_claim *wanted,
                         enum naive_cycle cycle)
{
    find_stuck(model, wanted, cycle, false);
    if (is_held_back(model, wanted, cycle))
        return true;
    for (size_t i = 0; i < model->waiters.count; i++)
        naive_waiter_at(model, i)->excluded = false;
    do
        find_stuck(model, wanted, cycle, true);
    while (!is_confirmed(model));
    return is_held_back(model, wanted, cycle);
}
