/*
 * Byte-range locks in the naive model, the reference implementation of the lock table. Each claim
 * simply has an array with the mode of every byte.
 */
#include "naive_internal.h"

#include <stdlib.h>
#include <string.h>

static uint64_t byte_of(uint64_t position)
{
    return position < NAIVE_BYTES ? position : NAIVE_BYTES - 1;
}

static uint64_t last_of(size_t byte)
{
    return byte == NAIVE_BYTES - 1 ? UINT64_MAX : byte;
}

void naive__set_range(struct naive_claim *claim, uint64_t start, uint64_t end, enum claim_mode mode)
{
    memset(claim->bytes, 0, sizeof(claim->bytes));
    for (uint64_t i = byte_of(start); i <= byte_of(end); i++)
        claim->bytes[i].mode = (uint8_t)mode;
}

bool naive__overlap(const struct naive_claim *a, const struct naive_claim *b)
{
    for (size_t i = 0; i < NAIVE_BYTES; i++) {
        if (a->bytes[i].mode && b->bytes[i].mode)
            return true;
    }
    return false;
}

bool naive__meet(const struct naive_claim *a, const struct naive_claim *b)
{
    for (size_t i = 0; i < NAIVE_BYTES; i++) {
        if (a->bytes[i].mode && b->bytes[i].mode &&
            (a->bytes[i].mode == CLAIM_EXCLUSIVE || b->bytes[i].mode == CLAIM_EXCLUSIVE))
            return true;
    }
    return false;
}

bool naive__is_empty(const struct naive_claim *claim)
{
    for (size_t i = 0; i < NAIVE_BYTES; i++) {
        if (claim->bytes[i].mode)
            return false;
    }
    return true;
}

static bool same_byte(const struct naive_byte *a, const struct naive_byte *b)
{
    return a->mode == b->mode && a->open == b->open && (!a->open || a->before == b->before);
}

bool naive_is_partial(const struct naive_claim *claim)
{
    for (size_t i = 0; i < NAIVE_BYTES; i++) {
        if (!claim->bytes[i].mode || !same_byte(&claim->bytes[i], &claim->bytes[0]))
            return true;
    }
    return false;
}

bool naive_range(const struct naive_claim *claim, uint64_t from, struct range_view *ret_view)
{
    uint64_t i = from;
    while (i < NAIVE_BYTES && !claim->bytes[i].mode)
        i++;
    if (i >= NAIVE_BYTES)
        return false;
    *ret_view = (struct range_view){.start = i, .mode = claim->bytes[i].mode};
    while (i + 1 < NAIVE_BYTES && claim->bytes[i + 1].mode == claim->bytes[i].mode)
        i++;
    ret_view->end = last_of(i);
    return true;
}

/* Returns true if both are fcntl claims of the same owner on the same file. */
static bool is_of_owner(const struct naive_claim *claim, const struct naive_claim *wanted)
{
    return claim->kind == CLAIM_FCNTL && wanted->kind == CLAIM_FCNTL &&
           naive__same_file(claim, wanted->lock, wanted->name) && naive__same_owner(claim, wanted);
}

struct naive_claim *naive__held_by_one(const struct naive_model *model,
                                       const struct naive_claim *wanted)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        struct naive_claim *claim = naive_claim_at(model, i);
        bool all = is_of_owner(claim, wanted);
        for (size_t b = 0; b < NAIVE_BYTES; b++)
            all = all && (!wanted->bytes[b].mode || claim->bytes[b].mode == wanted->bytes[b].mode);
        if (all)
            return claim;
    }
    return NULL;
}

void naive__confirm(struct naive_claim *held, const struct naive_claim *wanted)
{
    for (size_t b = 0; b < NAIVE_BYTES; b++) {
        if (wanted->bytes[b].mode)
            held->bytes[b].open = false;
    }
}

/* Sets the claim's overall mode to the strongest mode of its bytes. */
static void judge(struct naive_claim *claim)
{
    enum claim_mode mode = 0;
    for (size_t b = 0; b < NAIVE_BYTES; b++) {
        if (claim->bytes[b].mode > mode)
            mode = claim->bytes[b].mode;
    }
    if (mode)
        claim->claim_mode = mode;
}

void naive__take(struct naive_claim *claim, const struct naive_claim *wanted)
{
    for (size_t b = 0; b < NAIVE_BYTES; b++) {
        if (!wanted->bytes[b].mode || !claim->bytes[b].mode)
            continue;
        memset(&claim->bytes[b], 0, sizeof(claim->bytes[b]));
        judge(claim);
    }
}

bool naive__remember(const struct naive_model *model, struct naive_claim *wanted)
{
    bool any = false;
    for (size_t b = 0; b < NAIVE_BYTES; b++) {
        wanted->bytes[b].open = wanted->bytes[b].mode != 0;
        for (size_t i = 0; wanted->bytes[b].mode && i < model->claims.count; i++) {
            const struct naive_claim *claim = naive_claim_at(model, i);
            if (!is_of_owner(claim, wanted) || !claim->bytes[b].mode)
                continue;
            wanted->bytes[b].before = claim->bytes[b].mode;
            if (claim->ttl_ms > wanted->replaced_ttl_ms)
                wanted->replaced_ttl_ms = claim->ttl_ms;
            any = true;
        }
    }
    return any;
}

void naive__give_up(struct naive_claim *claim)
{
    for (size_t b = 0; b < NAIVE_BYTES; b++) {
        struct naive_byte *byte = &claim->bytes[b];
        if (!byte->mode || !byte->open)
            continue;
        if (byte->before < byte->mode)
            byte->mode = byte->before;
        byte->open = false;
    }
}

bool naive__are_bytes_free(const struct naive_list *claims, const struct naive_claim *wanted)
{
    for (size_t i = 0; i < claims->count; i++) {
        if (naive__is_other_owner(claims, claims->items[i], wanted) &&
            naive__meet(claims->items[i], wanted))
            return false;
    }
    return true;
}

/* The limit on range boundaries. */

/* Returns the claim by which this owner holds a byte, or NULL. */
static const struct naive_claim *holder_of(const struct naive_model *model,
                                           const struct naive_claim *owner, size_t byte)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        if (is_of_owner(naive_claim_at(model, i), owner) &&
            naive_claim_at(model, i)->bytes[byte].mode)
            return naive_claim_at(model, i);
    }
    return NULL;
}

static bool differ_at(const struct naive_claim *left, const struct naive_claim *right, size_t place)
{
    return left != right || (left && !same_byte(&left->bytes[place - 1], &right->bytes[place]));
}

/* Returns true if the owner's ranges have a boundary just before byte number `place`. */
static bool is_boundary(const struct naive_model *model, const struct naive_claim *owner,
                        size_t place)
{
    const struct naive_claim *left = place ? holder_of(model, owner, place - 1) : NULL;
    const struct naive_claim *right = place < NAIVE_BYTES ? holder_of(model, owner, place) : NULL;
    return differ_at(left, right, place);
}

/* Counts the boundaries of an owner's ranges in one pass. Calling is_boundary() for each position
 * would take most of the time of the random tests. */
static uint64_t bounds_of_owner(const struct naive_model *model, const struct naive_claim *owner)
{
    const struct naive_claim *holders[NAIVE_BYTES] = {0};
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (!is_of_owner(claim, owner))
            continue;
        for (size_t b = 0; b < NAIVE_BYTES; b++) {
            if (claim->bytes[b].mode && !holders[b])
                holders[b] = claim;
        }
    }
    uint64_t count = 0;
    for (size_t place = 0; place <= NAIVE_BYTES; place++)
        count += differ_at(place ? holders[place - 1] : NULL,
                           place < NAIVE_BYTES ? holders[place] : NULL, place);
    return count;
}

static bool is_first_of_its_owner(const struct naive_model *model, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (is_of_owner(naive_claim_at(model, i), naive_claim_at(model, n)))
            return false;
    }
    return true;
}

static uint64_t bounds(const struct naive_model *model)
{
    uint64_t count = 0;
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        if (claim->kind != CLAIM_FCNTL) {
            count += 2;
            continue;
        }
        if (is_first_of_its_owner(model, i))
            count += bounds_of_owner(model, claim);
    }
    return count;
}

bool naive__has_bounds(const struct naive_model *model, const struct naive_claim *wanted,
                       bool waits, bool is_release)
{
    uint64_t more = 2;
    if (wanted->kind == CLAIM_FCNTL && !waits) {
        size_t first = 0;
        size_t last = NAIVE_BYTES - 1;
        while (!wanted->bytes[first].mode)
            first++;
        while (!wanted->bytes[last].mode)
            last--;
        more = !is_boundary(model, wanted, first) + !is_boundary(model, wanted, last + 1);
    }
    uint64_t places = (uint64_t)model->limits.claims + model->limits.waiters;
    return more == 0 ||
           bounds(model) + 2 * model->waiters.count + more <= (is_release ? 3 : 2) * places;
}

bool naive__frees_a_claim(const struct naive_model *model, const struct naive_claim *wanted)
{
    for (size_t i = 0; i < model->claims.count; i++) {
        const struct naive_claim *claim = naive_claim_at(model, i);
        bool inside = is_of_owner(claim, wanted);
        for (size_t b = 0; b < NAIVE_BYTES; b++)
            inside = inside && (!claim->bytes[b].mode || wanted->bytes[b].mode);
        if (inside)
            return true;
    }
    return false;
}

/* F_GETLK. */

/* Returns the claim that determines the owner's mode for a byte, or NULL. */
static const struct naive_claim *byte_of_owner(const struct naive_model *model,
                                               const struct naive_claim *owner, size_t byte)
{
    return owner->kind == CLAIM_FCNTL ? holder_of(model, owner, byte) : owner;
}

/* Visits the owner's ranges that conflict with `wanted`, and decrements `*n` for each. Returns
 * true, with the range, at the one for which `*n` is 0. */
static bool find_run(const struct naive_model *model, const struct naive_claim *owner,
                     const struct naive_claim *wanted, size_t *n,
                     struct naive_obstacle *ret_obstacle)
{
    size_t start = 0;
    while (start < NAIVE_BYTES) {
        const struct naive_claim *claim = byte_of_owner(model, owner, start);
        size_t end = start;
        size_t met = NAIVE_BYTES;
        uint8_t mode = claim ? claim->bytes[start].mode : 0;
        for (; end < NAIVE_BYTES; end++) {
            claim = byte_of_owner(model, owner, end);
            if ((claim ? claim->bytes[end].mode : 0) != mode)
                break;
            if (met == NAIVE_BYTES && mode && wanted->bytes[end].mode &&
                (mode == CLAIM_EXCLUSIVE || wanted->bytes[end].mode == CLAIM_EXCLUSIVE))
                met = end;
        }
        if (met < NAIVE_BYTES && (*n)-- == 0) {
            *ret_obstacle = (struct naive_obstacle){.claim = byte_of_owner(model, owner, met),
                                                    .start = start,
                                                    .end = last_of(end - 1),
                                                    .mode = mode};
            return true;
        }
        start = end;
    }
    return false;
}

bool naive_obstacle(const struct naive_model *model, uint64_t lock, struct span name,
                    const struct fcntl_request *request, size_t n,
                    struct naive_obstacle *ret_obstacle)
{
    if (!naive_lock(model, lock))
        return false;
    struct naive_claim wanted = naive__fcntl_wanted(model, lock, name, request);
    struct naive_list claims = naive__claims_on(model, lock, wanted.name);
    bool found = false;
    bool fits = naive__fits_beside(model, &claims, &wanted);
    uint64_t since = 0;
    while (!fits && !found) {
        /* Find the next owner, in the order in which they first locked the file. */
        const struct naive_claim *owner = NULL;
        for (size_t i = 0; i < claims.count; i++) {
            const struct naive_claim *claim = claims.items[i];
            if (claim->since > since && (!owner || claim->since < owner->since))
                owner = claim;
        }
        if (!owner)
            break;
        since = owner->since;
        if (!naive__same_owner(owner, &wanted) &&
            (owner->kind == CLAIM_FCNTL || !naive__same_handle(owner, &wanted)))
            found = find_run(model, owner, &wanted, &n, ret_obstacle);
    }
    free(claims.items);
    free(wanted.name);
    return found;
}
