/*
 * Read-only queries that find the claims and byte ranges that conflict with a request, mainly for
 * F_GETLK.
 */
#include "fs/state/lock_table_internal.h"

bool lock_table_next_range(const struct lock_table *table, uint64_t token, uint64_t start,
                           struct range_view *ret_view)
{
    uint32_t claim = lock_table__claim(table, token);
    uint32_t slot = claim ? claim_at(table, claim)->ranges.head : 0;
    while (slot && range_at(table, slot)->range.start < start)
        slot = range_at(table, slot)->in_claim.next;
    if (!slot)
        return false;
    const struct range *range = &range_at(table, slot)->range;
    *ret_view =
        (struct range_view){.start = range->start, .end = range->end, .mode = range_mode(range)};
    while ((slot = range_at(table, slot)->in_claim.next)) {
        range = &range_at(table, slot)->range;
        if (range->start != ret_view->end + 1 || range_mode(range) != ret_view->mode)
            break;
        ret_view->end = range->end;
    }
    return true;
}

/* Returns the range in which an owner holds `byte` in this mode, or NULL. */
static const struct range *held_at(const struct lock_table *table, uint32_t range_set,
                                   uint64_t byte, enum claim_mode mode)
{
    const uint32_t slot = lock_table__next_range(table, range_set, 0, byte, byte);
    const struct range *range = &range_at(table, slot)->range;
    return slot && range_mode(range) == mode ? range : NULL;
}

/* Extends a range over the adjacent bytes that its owner holds in the same mode. */
static void widen(const struct lock_table *table, uint32_t range_set, struct range_view *view)
{
    const struct range *range;
    while (view->start && (range = held_at(table, range_set, view->start - 1, view->mode)))
        view->start = range->start;
    while (view->end < UINT64_MAX && (range = held_at(table, range_set, view->end + 1, view->mode)))
        view->end = range->end;
}

static struct claim request_by(const struct lock_table *table, uint32_t file,
                               const struct fcntl_request *request)
{
    return (struct claim){.session = (uint16_t)lock_table__session(table, request->node),
                          .handle = request->handle,
                          .owner = request->owner,
                          .kind = CLAIM_FCNTL,
                          .mode = (uint8_t)request->mode,
                          .file = file,
                          .start = request->start,
                          .end = request->end};
}

/* Returns the next held range after `slot` that conflicts with a request, or 0. */
static uint32_t next_conflict(const struct lock_table *table, const struct queue *queue,
                              uint32_t slot, const struct claim *request)
{
    while ((slot = ranges_next(&table->ranges, RANGE_OF_QUEUE, queue->ranges, slot, request->start,
                               request->end, request->mode == CLAIM_SHARED)) &&
           !lock_table__is_obstacle(claim_at(table, range_at(table, slot)->claim), request))
        ;
    return slot;
}

/* Whether a range sorts after the position (`since`, `byte`). Ranges are ordered by their owner's
 * first token, and then by their first byte. */
static bool is_behind(const struct lock_table *table, uint32_t slot, uint64_t since, uint64_t byte)
{
    const struct byte_range *byte_range = range_at(table, slot);
    uint64_t own_since = lock_table__since_of(table, claim_at(table, byte_range->claim));
    return own_since > since || (own_since == since && byte_range->range.start > byte);
}

/* Describes a conflicting range as F_GETLK reports it. */
static void view_conflict(const struct lock_table *table, uint32_t slot,
                          struct claim_view *ret_view)
{
    const struct claim *claim = claim_at(table, range_at(table, slot)->claim);
    const struct range *range = &range_at(table, slot)->range;
    struct range_view view = {.start = range->start, .end = range->end, .mode = range_mode(range)};
    widen(table, claim->range_set, &view);
    lock_table__view_claim(table, claim, false, ret_view);
    ret_view->claim_mode = view.mode;
    ret_view->range_start = view.start;
    ret_view->range_end = view.end;
}

/* Converts `by` to a claim in `ret_request`. If existing claims would block the request, returns
 * the queue in which it would wait; otherwise NULL. */
static const struct queue *queue_in_the_way(const struct lock_table *table, uint64_t lock,
                                            struct span name, const struct fcntl_request *by,
                                            struct claim *ret_request)
{
    const uint32_t lock_slot = lock_table__lock(table, lock);
    const uint32_t file = lock_slot ? lock_table__file(table, lock_slot, name) : 0;
    *ret_request = request_by(table, file, by);
    if (!lock_slot || lock_table__fits(table, lock_slot, file, ret_request))
        return NULL;
    return lock_table__queue_for(table, lock_slot, file, CLAIM_FCNTL);
}

bool lock_table_has_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                             const struct fcntl_request *by)
{
    struct claim request;
    const struct queue *queue = queue_in_the_way(table, lock, name, by, &request);
    return queue && next_conflict(table, queue, 0, &request);
}

bool lock_table_get_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                             const struct fcntl_request *by, const struct claim_view *after,
                             struct claim_view *ret_view)
{
    struct claim request;
    const struct queue *queue = queue_in_the_way(table, lock, name, by, &request);
    uint32_t first = 0;
    for (uint32_t slot = 0; queue && (slot = next_conflict(table, queue, slot, &request));) {
        if (after && !is_behind(table, slot, after->since, after->range_end))
            continue;
        if (!first ||
            !is_behind(table, slot,
                       lock_table__since_of(table, claim_at(table, range_at(table, first)->claim)),
                       range_at(table, first)->range.start))
            first = slot;
    }
    if (first)
        view_conflict(table, first, ret_view);
    return first != 0;
}

bool lock_table_find_obstacle(const struct lock_table *table, uint64_t lock, struct span name,
                              const struct fcntl_request *by, claim_filter *counts,
                              const void *context, struct claim_view *ret_view)
{
    struct claim request;
    const struct queue *queue = queue_in_the_way(table, lock, name, by, &request);
    for (uint32_t slot = 0; queue && (slot = next_conflict(table, queue, slot, &request));) {
        lock_table__view_claim(table, claim_at(table, range_at(table, slot)->claim), false,
                               ret_view);
        if (!counts(context, ret_view))
            continue;
        view_conflict(table, slot, ret_view);
        return true;
    }
    return false;
}

bool lock_table_get_own_range(const struct lock_table *table, uint64_t lock, struct span name,
                              const struct fcntl_request *by, claim_filter *counts,
                              const void *context, struct claim_view *ret_view)
{
    const uint32_t lock_slot = lock_table__lock(table, lock);
    const uint32_t file = lock_slot ? lock_table__file(table, lock_slot, name) : 0;
    const uint32_t range_set =
        file ? lock_table__range_set(table, lock_table__session(table, by->node), by->owner, file)
             : 0;
    for (uint32_t slot = 0;
         (slot = lock_table__next_range(table, range_set, slot, by->start, by->end));) {
        lock_table__view_claim(table, claim_at(table, range_at(table, slot)->claim), false,
                               ret_view);
        if (!counts(context, ret_view))
            continue;
        view_conflict(table, slot, ret_view);
        return true;
    }
    return false;
}

static void mark(const struct lock_table *table, uint32_t slot)
{
    table->marks[slot / 64] |= UINT64_C(1) << slot % 64;
}

static bool is_marked(const struct lock_table *table, uint32_t slot)
{
    return table->marks[slot / 64] >> slot % 64 & 1;
}

/* Returns the strongest mode held by the owner of the claim `of_slot`, ignoring the claims that the
 * filter `counts` rejects. Marks all claims of that owner, so that the caller visits each owner
 * only once. */
static uint8_t accepted_mode(const struct lock_table *table, const struct queue *queue,
                             uint32_t of_slot, claim_filter *counts, const void *context)
{
    const struct claim *who = claim_at(table, of_slot);
    uint8_t mode = 0;
    for (uint32_t slot = 0; (slot = lock_table__next_of_owner(table, who, queue, slot));) {
        const struct claim *claim = claim_at(table, slot);
        struct claim_view view;
        mark(table, slot);
        if (claim->mode <= mode)
            continue;
        lock_table__view_claim(table, claim, false, &view);
        if (counts(context, &view))
            mode = claim->mode;
    }
    return mode;
}

static void clear_marks(const struct lock_table *table, uint32_t lock)
{
    for (uint32_t slot = lock_at(table, lock)->claims.head; slot;
         slot = claim_at(table, slot)->in_lock.next)
        table->marks[slot / 64] = 0;
}

struct queue lock_table__count_owners(const struct lock_table *table, uint32_t lock,
                                      uint64_t search)
{
    const struct queue *queue = &lock_at(table, lock)->queue;
    struct queue count = {0};
    clear_marks(table, lock);
    for (uint32_t of = lock_at(table, lock)->claims.head; of;
         of = claim_at(table, of)->in_lock.next) {
        uint8_t mode = 0;
        if (is_marked(table, of))
            continue;
        for (uint32_t slot = 0;
             (slot = lock_table__next_of_owner(table, claim_at(table, of), queue, slot));) {
            const struct claim *claim = claim_at(table, slot);
            mark(table, slot);
            if ((!search || claim->search == search) && claim->mode > mode)
                mode = claim->mode;
        }
        lock_table__count_owner(&count, 0, mode);
    }
    return count;
}

/* Implements lock_table_fits_beside() for a lock in which conflicts depend on overlapping bytes,
 * not on the number of owners. */
static bool fits_bytes_beside(const struct lock_table *table, const struct queue *queue,
                              const struct claim *request, claim_filter *counts,
                              const void *context)
{
    for (uint32_t slot = 0; (slot = next_conflict(table, queue, slot, request));) {
        struct claim_view view;
        lock_table__view_claim(table, claim_at(table, range_at(table, slot)->claim), false, &view);
        if (counts(context, &view))
            return false;
    }
    return true;
}

bool lock_table_fits_beside(const struct lock_table *table, uint64_t lock, struct span name,
                            const struct fcntl_request *by, claim_filter *counts,
                            const void *context)
{
    uint32_t lock_slot = lock_table__lock(table, lock);
    if (!lock_slot)
        return true;
    uint32_t file = lock_table__file(table, lock_slot, name);
    struct claim request = request_by(table, file, by);
    const struct queue *queue = &lock_at(table, lock_slot)->queue;
    if (has_bytes(lock_at(table, lock_slot)->limit))
        return fits_bytes_beside(table, queue, &request, counts, context);

    struct queue others = {0};
    const bool exclusive = request.mode == CLAIM_EXCLUSIVE;
    /* Pretend that the request is exclusive, so that every claim of another owner is an obstacle
     * and gets counted. */
    request.mode = CLAIM_EXCLUSIVE;
    clear_marks(table, lock_slot);
    for (uint32_t slot = lock_at(table, lock_slot)->claims.head; slot;
         slot = claim_at(table, slot)->in_lock.next) {
        if (is_marked(table, slot))
            continue;
        const struct claim *claim = claim_at(table, slot);
        uint8_t standing = accepted_mode(table, queue, slot, counts, context);
        if (lock_table__is_obstacle(claim, &request))
            lock_table__count_owner(&others, 0, standing);
    }
    uint32_t places = others.exclusive_owners + 1 + (exclusive && others.shared_owners);
    return places <= lock_at(table, lock_slot)->limit;
}
