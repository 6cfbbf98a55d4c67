/*
 * Splits and merges the byte ranges of fcntl claims when bytes are locked again or unlocked, or
 * when a request is cancelled. A *range set* is all that one owner holds on one file. The callers
 * have checked that there are enough free records (fs/state/locks/range_storage.c).
 */
#include "fs/state/lock_table_internal.h"

static const size_t in_claim = offsetof(struct byte_range, in_claim);

/* Splits a range just before `byte`, and returns the second part. */
static uint32_t part(struct lock_table *table, uint32_t slot, uint64_t byte)
{
    struct byte_range *byte_range = range_at(table, slot);
    uint32_t right = lock_table__new_range(table, byte_range);
    lock_table__unlink_range(table, slot);
    byte_range->range.end = byte - 1;
    range_at(table, right)->range.start = byte;
    list_insert(&table->ranges, in_claim, &claim_at(table, byte_range->claim)->ranges, slot, right);
    lock_table__link_range(table, slot);
    lock_table__link_range(table, right);
    return right;
}

/* Splits a range so that one part lies entirely within `start` to `end`, and returns that part. */
static uint32_t isolate(struct lock_table *table, uint32_t slot, uint64_t start, uint64_t end)
{
    if (range_at(table, slot)->range.end > end)
        part(table, slot, end + 1);
    return range_at(table, slot)->range.start < start ? part(table, slot, start) : slot;
}

/* Merges adjacent ranges of a claim if they have the same mode, and if cancelling the claim's
 * request would treat them alike. */
static void merge_ranges(struct lock_table *table, const struct claim *claim)
{
    uint32_t slot = claim->ranges.head;
    while (slot) {
        struct byte_range *byte_range = range_at(table, slot);
        uint32_t next = byte_range->in_claim.next;
        const struct byte_range *other = range_at(table, next);
        if (!next || other->range.start != byte_range->range.end + 1 ||
            other->range.exclusive != byte_range->range.exclusive ||
            other->before != byte_range->before || other->open != byte_range->open) {
            slot = next;
            continue;
        }
        uint64_t end = other->range.end;
        lock_table__remove_range(table, next);
        lock_table__unlink_range(table, slot);
        byte_range->range.end = end;
        lock_table__link_range(table, slot);
    }
}

/* Granting, unlocking and cancelling */

void lock_table__confirm_range(struct lock_table *table, uint32_t range_set, uint64_t start,
                               uint64_t end)
{
    uint32_t slot = lock_table__next_range(table, range_set, 0, start, end);
    uint32_t claim = range_at(table, slot)->claim;
    uint64_t bounds = lock_table__bounds_within(table, range_set, start, end);
    for (; slot; slot = lock_table__next_range(table, range_set, slot, start, end)) {
        if (!range_at(table, slot)->open)
            continue;
        slot = isolate(table, slot, start, end);
        range_at(table, slot)->open = false;
        range_at(table, slot)->before = 0;
    }
    merge_ranges(table, claim_at(table, claim));
    table->bounds += lock_table__bounds_within(table, range_set, start, end) - bounds;
}

/* Removes the bytes from `start` to `end` from a range that contains them. The claim ends if this
 * was its last range. */
static void cut(struct applying *applying, uint32_t slot, uint64_t start, uint64_t end,
                enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    slot = isolate(table, slot, start, end);
    uint32_t claim_slot = range_at(table, slot)->claim;
    struct claim *claim = claim_at(table, claim_slot);
    lock_table__remove_range(table, slot);
    lock_table__unsettle(applying, claim->file);
    if (!claim->ranges.head)
        lock_table__end_claim(applying, claim_slot, cause);
    else
        lock_table__update_mode(claim);
}

/* Appends bytes to the list of ranges for a new grant, which are not in any tree yet. `before` is
 * the mode in which the owner held these bytes, or 0. */
static void collect(struct lock_table *table, struct list *ranges, uint64_t start, uint64_t end,
                    uint8_t before)
{
    struct byte_range *last = ranges->tail ? range_at(table, ranges->tail) : NULL;
    if (last && last->before == before) {
        last->range.end = end;
        return;
    }
    uint32_t slot = lock_table__new_range(
        table, &(struct byte_range){
                   .range = {.start = start, .end = end}, .before = before, .open = true});
    list_append(&table->ranges, in_claim, ranges, slot);
}

/* Removes the bytes from `start` to `end` from a range set. If `ret_ranges` is not NULL, it
 * receives the ranges for a new grant of those bytes. */
static void replace(struct applying *applying, uint32_t range_set, uint64_t start, uint64_t end,
                    enum effect_cause cause, struct list *ret_ranges)
{
    struct lock_table *table = applying->table;
    uint32_t slot;
    while ((slot = lock_table__next_range(table, range_set, 0, start, end))) {
        const struct byte_range *byte_range = range_at(table, slot);
        const uint8_t mode = (uint8_t)range_mode(&byte_range->range);
        uint64_t from = byte_range->range.start > start ? byte_range->range.start : start;
        uint64_t to = byte_range->range.end < end ? byte_range->range.end : end;
        cut(applying, slot, from, to, cause);
        if (ret_ranges && from > start)
            collect(table, ret_ranges, start, from - 1, 0);
        if (ret_ranges)
            collect(table, ret_ranges, from, to, mode);
        if (to == end)
            return;
        start = to + 1;
    }
    if (ret_ranges)
        collect(table, ret_ranges, start, end, 0);
}

bool lock_table__replace_range(struct applying *applying, uint32_t range_set,
                               const struct claim *request, struct list *ret_ranges)
{
    bool replaces =
        lock_table__holds_some(applying->table, range_set, request->start, request->end);
    uint64_t bounds =
        lock_table__bounds_within(applying->table, range_set, request->start, request->end);
    *ret_ranges = (struct list){0, 0};
    replace(applying, range_set, request->start, request->end, CAUSE_CONVERTED, ret_ranges);
    applying->table->bounds +=
        lock_table__bounds_within(applying->table, range_set, request->start, request->end) -
        bounds;
    return replaces;
}

void lock_table__give_ranges(struct lock_table *table, uint32_t claim_slot, struct list ranges)
{
    struct claim *claim = claim_at(table, claim_slot);
    uint64_t bounds = lock_table__bounds_within(table, claim->range_set, claim->start, claim->end);
    claim->ranges = ranges;
    for (uint32_t slot = ranges.head; slot; slot = range_at(table, slot)->in_claim.next) {
        range_at(table, slot)->claim = claim_slot;
        range_at(table, slot)->range.exclusive = claim->mode == CLAIM_EXCLUSIVE;
        lock_table__link_range(table, slot);
    }
    table->bounds +=
        lock_table__bounds_within(table, claim->range_set, claim->start, claim->end) - bounds;
}

void lock_table__cut_out(struct applying *applying, uint32_t range_set, uint64_t start,
                         uint64_t end)
{
    struct lock_table *table = applying->table;
    range_set_at(table, range_set)->claims_count++; /* keep the set alive if its last claim ends */
    uint64_t bounds = lock_table__bounds_within(table, range_set, start, end);
    replace(applying, range_set, start, end, CAUSE_RELEASED, NULL);
    table->bounds += lock_table__bounds_within(table, range_set, start, end) - bounds;
    lock_table__unref_range_set(table, range_set);
}

/* Returns the mode that a range has after its request is cancelled, or 0 if it is then unlocked. */
static uint8_t mode_after_cancel(const struct byte_range *byte_range)
{
    const uint8_t mode = (uint8_t)range_mode(&byte_range->range);
    if (!byte_range->open)
        return mode;
    return byte_range->before < mode ? byte_range->before : mode;
}

/* Whether a CANCEL would take back all bytes of a claim. */
static bool gives_up_all(const struct lock_table *table, const struct claim *claim)
{
    for (uint32_t slot = claim->ranges.head; slot; slot = range_at(table, slot)->in_claim.next)
        if (mode_after_cancel(range_at(table, slot)))
            return false;
    return true;
}

void lock_table__cancel_range(struct applying *applying, uint32_t claim_slot)
{
    struct lock_table *table = applying->table;
    struct claim *claim = claim_at(table, claim_slot);
    if (gives_up_all(table, claim)) {
        lock_table__end_claim(applying, claim_slot, CAUSE_CANCELLED);
        return;
    }

    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    uint8_t counted = lock_table__counted_mode(table, claim, claim->file);
    uint64_t start = range_at(table, claim->ranges.head)->range.start;
    uint64_t end = range_at(table, claim->ranges.tail)->range.end;
    uint64_t bounds = lock_table__bounds_within(table, claim->range_set, start, end);
    uint32_t next;
    for (uint32_t slot = claim->ranges.head; slot; slot = next) {
        struct byte_range *byte_range = range_at(table, slot);
        uint8_t mode = mode_after_cancel(byte_range);
        next = byte_range->in_claim.next;
        if (!mode) {
            lock_table__remove_range(table, slot);
            continue;
        }
        lock_table__unlink_range(table, slot);
        byte_range->range.exclusive = mode == CLAIM_EXCLUSIVE;
        byte_range->before = 0;
        byte_range->open = false;
        lock_table__link_range(table, slot);
    }
    merge_ranges(table, claim);
    table->bounds += lock_table__bounds_within(table, claim->range_set, start, end) - bounds;
    lock_table__update_mode(claim);
    lock_table__count_owner(queue, counted, lock_table__counted_mode(table, claim, claim->file));
    lock_table__unsettle(applying, claim->file);
}
