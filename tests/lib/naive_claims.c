/*
 * Grants, queues and delays in the naive model, the reference implementation of the lock table. A
 * "resource" is what claims compete for: a whole lock directory, or a single file if the lock is
 * unlimited. `wanted` is a request in the form of a claim.
 */
#include "naive_internal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* Owners and conflicts. */

bool naive__same_owner(const struct naive_claim *a, const struct naive_claim *b)
{
    if ((a->kind == CLAIM_FCNTL) != (b->kind == CLAIM_FCNTL) ||
        !naive__is_of(a, b->node, b->incarnation))
        return false;
    return a->kind == CLAIM_FCNTL ? a->owner == b->owner && naive__same_file(a, b->lock, b->name)
                                  : a->handle == b->handle;
}

/* Whether a claim or waiter competes for the resource of file `name` of `lock`. */
bool naive__competes(const struct naive_model *model, const struct naive_claim *claim,
                     uint64_t lock, const char *name)
{
    if (claim->lock != lock)
        return false;
    return naive_lock(model, lock)->limit != 0 || strcmp(claim->name, name) == 0;
}

/* Returns the claims on a file's resource, ordered by token. The caller frees `items`. */
struct naive_list naive__claims_on(const struct naive_model *model, uint64_t lock, const char *name)
{
    struct naive_list list = {0};
    for (size_t i = 0; i < model->claims.count; i++) {
        if (naive__competes(model, naive_claim_at(model, i), lock, name))
            naive__append(&list, naive_claim_at(model, i));
    }
    return list;
}

/* Returns how many holders each resource of this lock admits. */
static uint32_t limit_of(const struct naive_model *model, uint64_t lock)
{
    uint32_t limit = naive_lock(model, lock)->limit;
    return limit == 0 ? 1 : limit;
}

/* Whether this is the first claim of its owner in the list, so that each owner counts once. */
static bool is_first_of_owner(const struct naive_list *claims, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (naive__same_owner(claims->items[i], claims->items[n]))
            return false;
    }
    return true;
}

static bool is_exclusive_owner(const struct naive_list *claims, const struct naive_claim *one)
{
    for (size_t i = 0; i < claims->count; i++) {
        const struct naive_claim *claim = claims->items[i];
        if (naive__same_owner(claim, one) && claim->claim_mode == CLAIM_EXCLUSIVE)
            return true;
    }
    return false;
}

/* Returns true if the owner of `one` can conflict with a request: it is a different owner, and has
 * a claim that did not come through the request's own handle. */
bool naive__is_other_owner(const struct naive_list *claims, const struct naive_claim *one,
                           const struct naive_claim *wanted)
{
    if (naive__same_owner(one, wanted))
        return false;
    /* Two fcntl owners conflict even on one handle, like a parent and a child that share a
     * descriptor. */
    if (one->kind == CLAIM_FCNTL && wanted->kind == CLAIM_FCNTL)
        return true;
    for (size_t i = 0; i < claims->count; i++) {
        const struct naive_claim *claim = claims->items[i];
        if (naive__same_owner(claim, one) && !naive__same_handle(claim, wanted))
            return true;
    }
    return false;
}

/* Returns the claim that a grant of `wanted` would replace, or that already satisfies it, or
 * NULL. */
static struct naive_claim *replaced_by(const struct naive_model *model,
                                       const struct naive_claim *wanted)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        if (wanted->kind != CLAIM_CREATE && claim->kind == wanted->kind &&
            naive__same_file(claim, wanted->lock, wanted->name) && naive__same_owner(claim, wanted))
            return claim;
    }
    return NULL;
}

struct naive_claim *naive_fcntl_claim(const struct naive_model *model, uint64_t lock,
                                      struct span name, uint64_t node, uint64_t owner)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->kind == CLAIM_FCNTL && claim->lock == lock &&
            naive_same_name(claim->name, name) && claim->node == node && claim->owner == owner &&
            naive_session_of(model, node, claim->incarnation)->current)
            return claim;
    }
    return NULL;
}

uint32_t naive_held(const struct naive_model *model, uint64_t lock, const char *name)
{
    struct naive_list claims = naive__claims_on(model, lock, name);
    uint32_t exclusive = 0;
    bool shared = false;
    for (size_t i = 0; i < claims.count; i++) {
        if (!is_first_of_owner(&claims, i))
            continue;
        if (is_exclusive_owner(&claims, claims.items[i]))
            exclusive++;
        else
            shared = true;
    }
    free(claims.items);
    return exclusive + shared;
}

/* Returns true if a request is compatible with `claims`. With a limit of 1, the byte ranges decide.
 * Otherwise owners are counted, including the requester, who is exclusive if it asks for that or
 * keeps another exclusive claim. */
bool naive__fits_beside(const struct naive_model *model, const struct naive_list *claims,
                        const struct naive_claim *wanted)
{
    if (limit_of(model, wanted->lock) == 1)
        return naive__are_bytes_free(claims, wanted);
    const struct naive_claim *replaced = replaced_by(model, wanted);
    bool is_exclusive = wanted->claim_mode == CLAIM_EXCLUSIVE;
    uint32_t exclusive = 0;
    bool shared = false;
    for (size_t i = 0; i < claims->count; i++) {
        const struct naive_claim *claim = claims->items[i];
        if (naive__same_owner(claim, wanted) && claim != replaced)
            is_exclusive |= claim->claim_mode == CLAIM_EXCLUSIVE;
        if (!is_first_of_owner(claims, i) || !naive__is_other_owner(claims, claim, wanted))
            continue;
        if (is_exclusive_owner(claims, claim))
            exclusive++;
        else
            shared = true;
    }
    if (is_exclusive)
        exclusive++;
    else
        shared = true;
    return exclusive + shared <= limit_of(model, wanted->lock);
}

static bool fits(const struct naive_model *model, const struct naive_claim *wanted)
{
    struct naive_list claims = naive__claims_on(model, wanted->lock, wanted->name);
    bool result = naive__fits_beside(model, &claims, wanted);
    free(claims.items);
    return result;
}

bool naive_is_taken(const struct naive_model *model, uint64_t lock, struct span name,
                    enum claim_mode mode)
{
    if (!naive_lock(model, lock))
        return false;
    struct naive_claim contender = {
        .lock = lock,
        .name = naive__copy_name(name.data, name.len),
        .kind = CLAIM_FLOCK,
        .claim_mode = mode,
    };
    naive__set_range(&contender, 0, UINT64_MAX, mode);
    bool taken = naive_is_delayed(model, lock, contender.name) || !fits(model, &contender);
    free(contender.name);
    return taken;
}

static uint64_t current_incarnation(const struct naive_model *model, uint64_t node)
{
    const struct naive_session *session = naive_session(model, node);
    return session ? session->incarnation : 0;
}

struct naive_claim naive__fcntl_wanted(const struct naive_model *model, uint64_t lock,
                                       struct span name, const struct fcntl_request *request)
{
    struct naive_claim wanted = {
        .lock = lock,
        .name = naive__copy_name(name.data, name.len),
        .node = request->node,
        .incarnation = current_incarnation(model, request->node),
        .handle = request->handle,
        .owner = request->owner,
        .kind = CLAIM_FCNTL,
        .claim_mode = request->mode,
    };
    naive__set_range(&wanted, request->start, request->end, request->mode);
    return wanted;
}

bool naive_fits_beside(const struct naive_model *model, uint64_t lock, struct span name,
                       const struct fcntl_request *request, uint64_t but)
{
    if (!naive_lock(model, lock))
        return true;
    struct naive_claim wanted = naive__fcntl_wanted(model, lock, name, request);
    struct naive_list claims = naive__claims_on(model, lock, wanted.name);
    size_t kept = 0;
    for (size_t i = 0; i < claims.count; i++) {
        const struct naive_claim *claim = claims.items[i];
        if (claim->token % but)
            claims.items[kept++] = claims.items[i];
    }
    claims.count = kept;
    bool result = naive__fits_beside(model, &claims, &wanted);
    free(claims.items);
    free(wanted.name);
    return result;
}

/* Returns true if the request's owner or handle already has a claim on the resource. */
bool naive__holds(const struct naive_model *model, const struct naive_claim *wanted)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (naive__competes(model, claim, wanted->lock, wanted->name) &&
            (naive__same_owner(claim, wanted) ||
             (naive__same_handle(claim, wanted) &&
              !(claim->kind == CLAIM_FCNTL && wanted->kind == CLAIM_FCNTL))))
            return true;
    }
    return false;
}

/* Returns true if the request's owner or handle holds a byte that `waiter` waits for. */
static bool holds_some_of(const struct naive_model *model, const struct naive_claim *wanted,
                          const struct naive_claim *waiter)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (naive__competes(model, claim, wanted->lock, wanted->name) &&
            (naive__same_owner(claim, wanted) ||
             (naive__same_handle(claim, wanted) &&
              !(claim->kind == CLAIM_FCNTL && wanted->kind == CLAIM_FCNTL))) &&
            naive__overlap(claim, waiter))
            return true;
    }
    return false;
}

bool naive__is_behind(const struct naive_model *model, const struct naive_claim *wanted,
                      const struct naive_claim *waiter)
{
    if (limit_of(model, wanted->lock) > 1)
        return !naive__holds(model, wanted);
    return naive__meet(wanted, waiter) && !holds_some_of(model, wanted, waiter);
}

/* Returns true if no earlier waiter has priority over the request. A non-blocking fcntl request
 * conflicts only with holders, so it ignores the queue. */
static bool is_first_in_line(const struct naive_model *model, const struct naive_claim *wanted,
                             bool waits)
{
    if (wanted->bypasses || (wanted->kind == CLAIM_FCNTL && !waits))
        return true;
    for (size_t i = 0; i < model->waiters.count && naive_waiter_at(model, i) != wanted; i++) {
        const struct naive_claim *waiter = naive_waiter_at(model, i);
        if (naive__competes(model, waiter, wanted->lock, wanted->name) &&
            !naive__is_passed_over(model, waiter) && naive__is_behind(model, wanted, waiter))
            return false;
    }
    return true;
}

/* A waiter is skipped for as long as its node is suspected to be down. */
bool naive__is_passed_over(const struct naive_model *model, const struct naive_claim *waiter)
{
    return naive_session_of(model, waiter->node, waiter->incarnation)->suspect;
}

static struct naive_claim *first_waiter(const struct naive_model *model, uint64_t lock,
                                        const char *name)
{
    for (size_t i = 0; i < model->waiters.count; i++) {
        const struct naive_claim *waiter = naive_waiter_at(model, i);
        if (naive__competes(model, waiter, lock, name) && !naive__is_passed_over(model, waiter))
            return naive_waiter_at(model, i);
    }
    return NULL;
}

/* Granting requests and waiters. */

static struct effect effect_of(enum effect_type type, enum effect_cause cause,
                               const struct naive_claim *claim)
{
    return (struct effect){
        .type = type,
        .cause = cause,
        .node = claim->node,
        .incarnation = claim->incarnation,
        .handle = claim->handle,
        .seq = claim->seq,
        .token = claim->token,
        .owner = claim->owner,
        .ttl_ms = claim->ttl_ms,
        .converted = type == EFFECT_GRANTED && claim->converted,
        .lock = claim->lock,
        .name = {claim->name, strlen(claim->name)},
        .uid = claim->uid,
        .kind = claim->kind,
        .claim_mode = claim->claim_mode,
        .process = claim->process,
    };
}

static void emit(struct naive_model *model, enum effect_type type, enum effect_cause cause,
                 const struct naive_claim *claim)
{
    struct effect effect = effect_of(type, cause, claim);
    model->sink(model->context, &effect);
}

void naive__tell(struct naive_model *model, enum effect_type type, const struct naive_claim *claim)
{
    emit(model, type, CAUSE_NONE, claim);
}

static uint32_t free_slot_number(struct naive_model *model, uint64_t lock)
{
    for (uint32_t number = 1;; number++) {
        bool is_taken = false;
        for (size_t i = 0; i < model->claims.count; i++) {
            const struct naive_claim *other = naive_claim_at(model, i);
            is_taken |= other->lock == lock && other->slot_number == number;
        }
        if (!is_taken)
            return number;
    }
}

static void grant(struct naive_model *model, struct naive_claim *claim, int64_t stamp_ms)
{
    struct naive_lock *lock = naive_lock(model, claim->lock);
    naive__need_file(model, claim->lock, claim->name);
    claim->token = ++model->token;
    if (claim->since == 0)
        claim->since = claim->token;
    for (size_t i = 0; claim->kind == CLAIM_FCNTL && i < model->claims.count; i++) {
        const struct naive_claim *other = naive_claim_at(model, i);
        if (naive__same_file(other, claim->lock, claim->name) && naive__same_owner(other, claim))
            claim->since = other->since;
    }
    claim->deadlock = claim->standby = false;
    claim->stamp_ms = stamp_ms;
    claim->ttl_ms = claim->session_ttl_ms;
    if (model->settings.ttl_ms != 0)
        claim->ttl_ms = model->settings.ttl_ms;
    if (claim->chosen_ttl_ms != 0)
        claim->ttl_ms = claim->chosen_ttl_ms;
    if (lock->ttl_ms != 0)
        claim->ttl_ms = lock->ttl_ms;
    if (claim->ttl_ms < claim->replaced_ttl_ms)
        claim->ttl_ms = claim->replaced_ttl_ms;
    if (lock->limit != 0 && claim->kind == CLAIM_FLOCK && claim->claim_mode == CLAIM_EXCLUSIVE)
        claim->slot_number = free_slot_number(model, claim->lock);
    assert(claim->slot_number <= lock->limit);
    lock->last_token = claim->token;
    naive_session_of(model, claim->node, claim->incarnation)->silent_ms = 0;
    lock->stamp_ms = stamp_ms;
    lock->mtime_ns = LOCK_MTIME_IS_STAMP;
    naive__append(&model->claims, claim);
}

/* Ends the claim that a grant replaces. An fcntl conversion keeps the file's content. */
static void convert(struct naive_model *model, struct naive_claim *replaced)
{
    emit(model, EFFECT_ENDED, CAUSE_CONVERTED, replaced);
    naive__remove(&model->claims, replaced);
    if (replaced->kind == CLAIM_FLOCK)
        naive__forget_files(model);
    naive__free_claim(replaced);
}

/* Removes the requested bytes from the owner's earlier fcntl claims, and ends those that become
 * empty. */
static void take_from_own(struct naive_model *model, struct naive_claim *wanted)
{
    wanted->converted = naive__remember(model, wanted);
    for (size_t i = 0; i < model->claims.count;) {
        struct naive_claim *claim = naive_claim_at(model, i);
        i++;
        if (claim->kind != CLAIM_FCNTL || !naive__same_file(claim, wanted->lock, wanted->name) ||
            !naive__same_owner(claim, wanted))
            continue;
        wanted->since = claim->since;
        naive__take(claim, wanted);
        if (!naive__is_empty(claim))
            continue;
        convert(model, claim);
        i--;
    }
}

/* Returns the first waiter that can be granted now, or NULL. That is the head of the queue, or a
 * waiter that may overtake it. */
static struct naive_claim *next_in(struct naive_model *model, uint64_t lock, const char *name)
{
    struct naive_claim *head = first_waiter(model, lock, name);
    if (naive_is_delayed(model, lock, name))
        return NULL;
    for (size_t i = 0; i < model->waiters.count; i++) {
        struct naive_claim *waiter = naive_waiter_at(model, i);
        if (naive__competes(model, waiter, lock, name) && !naive__is_passed_over(model, waiter) &&
            is_first_in_line(model, waiter, true) && fits(model, waiter)) {
            model->passes += waiter != head;
            model->late_bypasses += waiter->bypasses && waiter != head;
            return waiter;
        }
    }
    return NULL;
}

static void find_held(struct naive_model *model, struct naive_claim *held,
                      const struct naive_claim *wanted)
{
    if (held->kind == CLAIM_FCNTL) {
        naive__confirm(held, wanted);
    } else if (held->claim_mode != wanted->claim_mode) {
        held->claim_mode = CLAIM_SHARED;
        held->slot_number = 0;
        naive__set_range(held, 0, UINT64_MAX, CLAIM_SHARED);
        emit(model, EFFECT_DOWNGRADED, CAUSE_NONE, held);
    }
}

/* Completes a waiter whose owner has meanwhile got the lock through another request. Both now
 * depend on that claim, so cancelling the other request no longer ends it. */
static void let_in_again(struct naive_model *model, struct naive_claim *waiter,
                         struct naive_claim *held)
{
    find_held(model, held, waiter);
    struct effect effect = {
        .type = EFFECT_GRANTED,
        .node = waiter->node,
        .incarnation = waiter->incarnation,
        .handle = waiter->handle,
        .seq = waiter->seq,
        .token = held->token,
        .owner = waiter->owner,
        .ttl_ms = held->ttl_ms,
        .already_held = true,
        .lock = waiter->lock,
        .name = {waiter->name, strlen(waiter->name)},
        .uid = waiter->uid,
        .kind = waiter->kind,
        .claim_mode = waiter->claim_mode,
        .process = waiter->process,
    };
    model->sink(model->context, &effect);
    naive__remove(&model->waiters, waiter);
    naive__free_claim(waiter);
}

/* Returns an existing claim that already satisfies the request, or NULL. */
static struct naive_claim *held_already(const struct naive_model *model,
                                        const struct naive_claim *wanted)
{
    if (wanted->kind == CLAIM_FCNTL)
        return naive__held_by_one(model, wanted);
    struct naive_claim *held = replaced_by(model, wanted);
    return held && (held->claim_mode == CLAIM_EXCLUSIVE || wanted->claim_mode == CLAIM_SHARED)
               ? held
               : NULL;
}

/* Ends whatever the grant of `wanted` replaces. Called just before that grant. */
static void make_way(struct naive_model *model, struct naive_claim *wanted)
{
    wanted->since = 0;
    wanted->replaced_ttl_ms = 0;
    if (wanted->kind == CLAIM_FCNTL)
        take_from_own(model, wanted);
    else if (replaced_by(model, wanted))
        convert(model, replaced_by(model, wanted));
}

void naive__let_in(struct naive_model *model, uint64_t lock, const char *name, int64_t stamp_ms)
{
    struct naive_claim *waiter;
    while ((waiter = next_in(model, lock, name)) != NULL) {
        struct naive_claim *held = held_already(model, waiter);
        if (held) {
            let_in_again(model, waiter, held);
            continue;
        }
        make_way(model, waiter);
        naive__remove(&model->waiters, waiter);
        grant(model, waiter, stamp_ms);
        emit(model, EFFECT_GRANTED, CAUSE_NONE, waiter);
    }
}

/* Serves the queue of the waiter that the real table has granted in this effect, so that the model
 * follows the table's order. */
static void serve(struct naive_model *model, const struct effect *granted, int64_t stamp_ms)
{
    for (size_t i = 0; granted->type == EFFECT_GRANTED && i < model->waiters.count; i++) {
        const struct naive_claim *waiter = naive_waiter_at(model, i);
        if (naive__is_of(waiter, granted->node, granted->incarnation) &&
            waiter->handle == granted->handle && waiter->seq == granted->seq) {
            char *name = naive__copy_name(waiter->name, strlen(waiter->name));
            naive__let_in(model, waiter->lock, name, stamp_ms);
            free(name);
            return;
        }
    }
}

/* Ending claims. */

static void move_doomed(struct naive_list *from, struct naive_list *to)
{
    for (size_t i = 0; i < from->count;) {
        struct naive_claim *claim = from->items[i];
        if (claim->doomed) {
            naive__remove(from, claim);
            naive__append(to, claim);
        } else {
            i++;
        }
    }
}

/* Starts a delay on the resource of an ended claim, or restarts the existing delay. */
static void delay(struct naive_model *model, const struct naive_claim *claim, int64_t stamp_ms)
{
    const struct naive_lock *lock = naive_lock(model, claim->lock);
    const char *name = lock->limit == 0 ? claim->name : "";
    for (size_t i = 0; i < model->delays.count; i++) {
        struct naive_delay *old = naive_delay_at(model, i);
        if (old->lock != lock->id || strcmp(old->name, name) != 0)
            continue;
        if (old->id == 0)
            return; /* the current command has already started this delay */
        naive__remove(&model->delays, old);
        naive__free_delay(old);
        break;
    }
    struct naive_delay *begun = naive__allocate(sizeof(*begun));
    begun->lock = lock->id;
    begun->name = naive__copy_name(name, strlen(name));
    begun->delay_ms = lock->delay_ms;
    begun->stamp_ms = stamp_ms;
    naive__append(&model->delays, begun);
    struct effect effect = {.type = EFFECT_DELAYED, .lock = lock->id};
    model->sink(model->context, &effect);
}

void naive__sweep(struct naive_model *model, enum effect_cause cause, bool unclean,
                  int64_t stamp_ms)
{
    struct naive_list ended = {0};
    move_doomed(&model->waiters, &ended);
    move_doomed(&model->claims, &ended);
    for (size_t i = 0; i < ended.count; i++) {
        const struct naive_claim *claim = ended.items[i];
        struct effect effect =
            effect_of(claim->token ? EFFECT_ENDED : EFFECT_DROPPED, cause, claim);
        effect.unclean = claim->token && unclean && !claim->unreported;
        model->sink(model->context, &effect);
        if (claim->token) {
            naive_lock(model, claim->lock)->stamp_ms = stamp_ms;
            naive_lock(model, claim->lock)->mtime_ns = LOCK_MTIME_IS_STAMP;
        }
        if (effect.unclean && naive_lock(model, claim->lock)->delay_ms != 0)
            delay(model, claim, stamp_ms);
    }
    naive__forget_files(model);
    for (size_t i = 0; i < model->order_count; i++)
        serve(model, &model->order[i], stamp_ms);
    for (size_t i = 0; i < ended.count; i++) {
        const struct naive_claim *claim = ended.items[i];
        naive__let_in(model, claim->lock, claim->name, stamp_ms);
    }
    for (size_t i = 0; i < ended.count; i++)
        naive__free_claim(ended.items[i]);
    free(ended.items);
}

static void sweep(struct naive_model *model, enum effect_cause cause, int64_t stamp_ms)
{
    naive__sweep(model, cause, false, stamp_ms);
}

/* Serves the queue of each of these waiters. */
static void let_in_at(struct naive_model *model, const struct naive_list *waiters, int64_t stamp_ms)
{
    struct naive_list places = {0};
    for (size_t i = 0; i < waiters->count; i++) {
        const struct naive_claim *waiter = waiters->items[i];
        struct naive_claim *place = naive__allocate(sizeof(*place));
        place->lock = waiter->lock;
        place->name = naive__copy_name(waiter->name, strlen(waiter->name));
        naive__append(&places, place);
    }
    for (size_t i = 0; i < model->order_count; i++)
        serve(model, &model->order[i], stamp_ms);
    for (size_t i = 0; i < places.count; i++) {
        struct naive_claim *place = places.items[i];
        naive__let_in(model, place->lock, place->name, stamp_ms);
        naive__free_claim(place);
    }
    free(places.items);
}

void naive__let_in_beside(struct naive_model *model, const struct naive_session *session,
                          int64_t stamp_ms)
{
    struct naive_list waiters = {0};
    for (size_t i = 0; i < model->waiters.count; i++) {
        if (naive__is_of(naive_waiter_at(model, i), session->node, session->incarnation))
            naive__append(&waiters, naive_waiter_at(model, i));
    }
    let_in_at(model, &waiters, stamp_ms);
    free(waiters.items);
}

/* Called when a new waiter completes a cycle, possibly just through queue order. Stuck waiters that
 * hold a claim may now skip the queue, because their turn would only come after they release it. */
static void end_turns(struct naive_model *model, const struct naive_claim *wanted, int64_t stamp_ms)
{
    struct naive_list waiters = {0};
    naive__closes_cycle(model, wanted, NAIVE_TURNS);
    for (size_t i = 0; i < model->waiters.count; i++) {
        struct naive_claim *waiter = naive_waiter_at(model, i);
        if (!waiter->stuck ||
            (!naive__has_claims(model, waiter) && !naive__outer_of(model, waiter)))
            continue;
        waiter->bypasses = true;
        naive__append(&waiters, waiter);
    }
    let_in_at(model, &waiters, stamp_ms);
    free(waiters.items);
}

/* Marks all claims and waiters of the command's handle to be ended. */
static void doom_handle(struct naive_model *model, const struct command *command)
{
    for (size_t i = 0; i < model->claims.count; i++)
        naive_claim_at(model, i)->doomed |= naive__is_of_handle(naive_claim_at(model, i), command);
    for (size_t i = 0; i < model->waiters.count; i++)
        naive_waiter_at(model, i)->doomed |=
            naive__is_of_handle(naive_waiter_at(model, i), command);
}

void naive__release(struct naive_model *model, const struct command *command)
{
    doom_handle(model, command);
    sweep(model, CAUSE_RELEASED, command->stamp_ms);
}

static int unlock_range(struct naive_model *model, const struct command *command)
{
    struct fcntl_request range = {.node = command->node,
                                  .owner = command->claim.owner,
                                  .mode = CLAIM_EXCLUSIVE,
                                  .start = command->claim.range_start,
                                  .end = command->claim.range_end};
    if (!naive_lock(model, command->lock))
        return 0;
    struct naive_claim wanted = naive__fcntl_wanted(model, command->lock, command->name, &range);
    int error = limit_of(model, command->lock) > 1 && naive_is_partial(&wanted) ? -EINVAL : 0;
    bool any = false;
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        any |= claim->kind == CLAIM_FCNTL && naive__same_owner(claim, &wanted) &&
               naive__same_file(claim, wanted.lock, wanted.name) && naive__overlap(claim, &wanted);
    }
    if (!error && any && !naive__has_bounds(model, &wanted, false, true))
        error = -ENOLCK;
    for (size_t i = 0; !error && i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        claim->doomed = false;
        if (claim->kind != CLAIM_FCNTL || !naive__same_owner(claim, &wanted) ||
            !naive__same_file(claim, wanted.lock, wanted.name))
            continue;
        naive__take(claim, &wanted);
        claim->doomed = naive__is_empty(claim);
    }
    if (!error) {
        sweep(model, CAUSE_RELEASED, command->stamp_ms);
        naive__let_in(model, wanted.lock, wanted.name, command->stamp_ms);
    }
    free(wanted.name);
    return error;
}

int naive__unlock(struct naive_model *model, const struct command *command)
{
    if (command->claim.kind == CLAIM_FCNTL)
        return unlock_range(model, command);
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->kind == CLAIM_FLOCK)
            claim->doomed = naive__is_of_handle(claim, command);
    }
    sweep(model, CAUSE_RELEASED, command->stamp_ms);
    return 0;
}

int naive__unlink(struct naive_model *model, const struct command *command)
{
    const struct naive_claim *claim = naive__named_creator(model, command);
    if (!claim)
        return -ENOENT;
    if (!naive__is_of(claim, command->node, command->incarnation))
        return -EBUSY;
    struct command closing = *command;
    closing.handle = claim->handle;
    doom_handle(model, &closing);
    sweep(model, CAUSE_UNLINKED, command->stamp_ms);
    return 0;
}

void naive__cancel_claims(struct naive_model *model, const struct command *command)
{
    if (command->cancel.seq == 0)
        return; /* no command has this number */
    struct naive_claim *weakened = NULL;
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        bool gained = naive__is_of_handle(claim, command) && claim->seq == command->cancel.seq;
        claim->doomed = gained;
        if (!gained || claim->kind != CLAIM_FCNTL)
            continue;
        struct naive_claim left = *claim;
        naive__give_up(&left);
        claim->doomed = naive__is_empty(&left);
        if (!claim->doomed)
            weakened = claim;
    }
    for (size_t i = 0; i < model->waiters.count; i++) {
        struct naive_claim *waiter = naive_waiter_at(model, i);
        waiter->doomed = naive__is_of_handle(waiter, command) && waiter->seq == command->cancel.seq;
    }
    if (weakened) {
        naive__give_up(weakened);
        enum claim_mode mode = CLAIM_SHARED;
        for (size_t i = 0; i < NAIVE_BYTES; i++) {
            if (weakened->bytes[i].mode == CLAIM_EXCLUSIVE)
                mode = CLAIM_EXCLUSIVE;
        }
        weakened->claim_mode = mode;
        naive__let_in(model, weakened->lock, weakened->name, command->stamp_ms);
    }
    sweep(model, CAUSE_CANCELLED, command->stamp_ms);
}

void naive__end_delay(struct naive_model *model, const struct command *command)
{
    for (size_t i = 0; i < model->delays.count; i++) {
        struct naive_delay *ended = naive_delay_at(model, i);
        if (ended->id != command->delay.id)
            continue;
        naive__remove(&model->delays, ended);
        naive__let_in(model, ended->lock, ended->name, command->stamp_ms);
        naive__free_delay(ended);
        naive__forget_files(model);
        return;
    }
}

/* Acquiring. */

/* Returns true if the table's limits allow one more claim or waiter on this file. A waiter that
 * becomes a claim needs no extra room, and neither does a claim that replaces another. */
static bool has_room(const struct naive_model *model, const struct naive_claim *wanted, bool waits)
{
    struct span name = naive__span(wanted->name);
    uint64_t more = naive__find_file(model, wanted->lock, name) ? 0 : name.len;
    if (!naive__has_bounds(model, wanted, waits, false))
        return false;
    if (!waits && naive__frees_a_claim(model, wanted))
        return true;
    if (naive__names_bytes(model) + more > model->limits.names_bytes)
        return false;
    if (model->claims.count + model->waiters.count >=
        (size_t)model->limits.claims + model->limits.waiters)
        return false;
    return waits ? model->waiters.count < model->limits.waiters
                 : model->claims.count < model->limits.claims;
}

/* Returns true if no waiter has priority over the request. An O_EXCL request must also be the first
 * claim of its handle. */
static bool is_its_turn(const struct naive_model *model, const struct naive_claim *wanted,
                        bool waits)
{
    /* A claimed file exists, so O_EXCL cannot create it. */
    for (size_t i = 0; wanted->kind == CLAIM_CREATE && i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->lock == wanted->lock && strcmp(claim->name, wanted->name) == 0)
            return false;
    }
    if (wanted->kind == CLAIM_CREATE)
        return !naive__holds(model, wanted) &&
               first_waiter(model, wanted->lock, wanted->name) == NULL;
    return is_first_in_line(model, wanted, waits);
}

static bool is_free(const struct naive_model *model, const struct naive_claim *wanted, bool waits)
{
    return !naive_is_delayed(model, wanted->lock, wanted->name) && fits(model, wanted) &&
           is_its_turn(model, wanted, waits);
}

/* Returns true if a request is granted now. It may skip the queue if its turn would only come after
 * its own owner has released something. */
static bool is_granted(struct naive_model *model, const struct naive_claim *wanted, bool waits)
{
    if (is_free(model, wanted, waits)) {
        model->free_bytes += !waits && !is_free(model, wanted, true);
        return true;
    }
    bool granted = wanted->kind != CLAIM_CREATE && fits(model, wanted) &&
                   !naive_is_delayed(model, wanted->lock, wanted->name) &&
                   naive__closes_cycle(model, wanted, NAIVE_TURNS);
    model->bypasses += granted;
    return granted;
}

static struct command_result request(struct naive_model *model, struct naive_claim *wanted,
                                     bool wait, int64_t stamp_ms)
{
    struct command_result result = {0};
    struct naive_claim *held;
    /* A flock upgrade first ends the old claim. Repeat, because that may grant another waiter of
     * the same handle. */
    while ((held = held_already(model, wanted)) == NULL && wanted->kind == CLAIM_FLOCK &&
           (held = replaced_by(model, wanted)) != NULL) {
        held->doomed = true;
        sweep(model, CAUSE_CONVERTED, stamp_ms);
    }
    if (held) {
        if (held->kind == CLAIM_FCNTL && !naive__has_bounds(model, wanted, false, false)) {
            result.error = -ENOLCK;
        } else {
            find_held(model, held, wanted);
            result.token = held->token;
            result.ttl_ms = held->ttl_ms;
            result.already_held = true;
            naive__let_in(model, wanted->lock, wanted->name, stamp_ms);
        }
        naive__free_claim(wanted);
        return result;
    }
    if (is_granted(model, wanted, wait)) {
        if (has_room(model, wanted, false)) {
            make_way(model, wanted);
            grant(model, wanted, stamp_ms);
            result.token = wanted->token;
            result.ttl_ms = wanted->ttl_ms;
            result.converted = wanted->converted;
            /* Waiters with the same handle or owner may now be grantable. */
            uint64_t lock = wanted->lock;
            char *name = naive__copy_name(wanted->name, strlen(wanted->name));
            naive__let_in(model, lock, name, stamp_ms);
            free(name);
            return result;
        }
        result.error = -ENOLCK;
    } else if (wanted->kind == CLAIM_CREATE) {
        result.error = -EEXIST;
    } else if (!wait) {
        result.error = -EWOULDBLOCK;
    } else if (wanted->kind == CLAIM_FCNTL && naive__closes_cycle(model, wanted, NAIVE_FCNTL)) {
        result.error = -EDEADLK;
    } else if (has_room(model, wanted, true)) {
        wanted->deadlock = naive__closes_cycle(model, wanted, NAIVE_CLAIMS);
        bool in_cycle = naive__closes_cycle(model, wanted, NAIVE_TURNS);
        wanted->stamp_ms = stamp_ms;
        naive__need_file(model, wanted->lock, wanted->name);
        naive__append(&model->waiters, wanted);
        if (wanted->deadlock)
            emit(model, EFFECT_DEADLOCK, CAUSE_NONE, wanted);
        if (in_cycle)
            end_turns(model, wanted, stamp_ms);
        result.queued = true;
        return result;
    } else {
        result.error = -ENOLCK;
    }
    naive__free_claim(wanted);
    return result;
}

/* Returns true if the command's handle holds or waits for a different file. A handle belongs to
 * only one file. */
static bool is_elsewhere(const struct naive_model *model, const struct command *command)
{
    for (size_t i = 0; i < model->claims.count + model->waiters.count; i++) {
        const struct naive_claim *claim = i < model->claims.count
                                              ? naive_claim_at(model, i)
                                              : naive_waiter_at(model, i - model->claims.count);
        if (naive__is_of_handle(claim, command) &&
            !(claim->lock == command->lock && naive_same_name(claim->name, command->name)))
            return true;
    }
    return false;
}

static struct naive_claim *new_claim(const struct command *command, struct span name,
                                     enum claim_kind kind)
{
    struct naive_claim *claim = naive__allocate(sizeof(*claim));
    claim->lock = command->lock;
    claim->name = naive__copy_name(name.data, name.len);
    claim->node = command->node;
    claim->incarnation = command->incarnation;
    claim->handle = command->handle;
    claim->seq = command->seq;
    claim->kind = kind;
    claim->claim_mode = CLAIM_EXCLUSIVE;
    claim->owner = kind == CLAIM_FCNTL ? command->claim.owner : 0;
    claim->session_ttl_ms = command->claim.ttl_ms;
    claim->process = command->process;
    claim->pid_namespace = command->pid_namespace;
    claim->uid = command->uid;
    naive__set_range(claim, 0, UINT64_MAX, CLAIM_EXCLUSIVE);
    return claim;
}

struct command_result naive__acquire(struct naive_model *model, const struct command *command)
{
    struct command_result refused = {.error = -ESTALE};
    if (!naive_lock(model, command->lock) || naive_child(model, command->lock, command->name))
        return refused;
    if (is_elsewhere(model, command)) {
        refused.error = -EINVAL;
        return refused;
    }
    struct naive_claim *wanted = new_claim(command, command->name, command->claim.kind);
    wanted->claim_mode = command->claim.mode;
    wanted->bypasses = command->claim.bypasses_queue;
    wanted->standby = command->claim.is_standby;
    if (command->claim.kind == CLAIM_FLOCK) {
        wanted->yields = command->claim.yields;
        wanted->outer_token = command->claim.outer_token;
        if (!naive__outer_of(model, wanted))
            wanted->outer_token = 0;
    }
    if (command->claim.ttl_is_chosen && command->claim.ttl_ms <= LIMIT_TTL_MS &&
        command->claim.ttl_ms / LIMIT_TTL_ELECTIONS >= model->settings.election_ms)
        wanted->chosen_ttl_ms = command->claim.ttl_ms;
    bool fcntl = command->claim.kind == CLAIM_FCNTL;
    naive__set_range(wanted, fcntl ? command->claim.range_start : 0,
                     fcntl ? command->claim.range_end : UINT64_MAX, command->claim.mode);
    if (limit_of(model, command->lock) > 1 && naive_is_partial(wanted)) {
        naive__free_claim(wanted);
        refused.error = -EINVAL;
        return refused;
    }
    struct command_result result = request(model, wanted, command->claim.wait, command->stamp_ms);
    if (result.error == 0 && command->claim.kind == CLAIM_CREATE) {
        struct naive_file *file = naive_file(model, command->lock, command->name);
        file->mode = command->claim.file_mode;
        file->uid = command->uid;
        file->gid = command->gid;
        file->stamp_ms = command->stamp_ms;
    }
    return result;
}
