/*
 * Keeps track of the bytes of an fcntl claim that its owner has not yet asked to unlock.
 *
 * The lock table cannot tell this. Without a quorum it still has the bytes of unlocks that have
 * been answered, and after a snapshot it may lack bytes on which the owner relies.
 *
 * A record has the bytes from `start` to `end`, except for its *holes*. The holes lie strictly
 * inside that range, are sorted, and do not touch each other.
 */
#include "local.h"

static const size_t in_record = offsetof(struct fcntl_hole, in_record);

#define EACH_HOLE(hole, requests, record)                                                          \
    EACH_IN_LIST (struct fcntl_hole, hole, &(requests)->fcntl_holes, (record)->holes, in_record)

static uint32_t account_of(const struct requests *requests, const struct fcntl_record *record)
{
    return local__handle_at(requests, (uint32_t)record->handle)->account;
}

static void remove_hole(struct requests *requests, struct fcntl_record *record, uint32_t slot)
{
    quota_give(&requests->fcntl_hole_quota, account_of(requests, record), 1);
    list_remove(&requests->fcntl_holes, in_record, &record->holes, slot);
    slab_give(&requests->fcntl_holes, slot);
}

void local__set_fcntl_bytes(struct requests *requests, struct fcntl_record *record, uint64_t start,
                            uint64_t end)
{
    while (record->holes.head)
        remove_hole(requests, record, record->holes.head);
    record->start = start;
    record->end = end;
}

void local__clear_fcntl_bytes(struct requests *requests, struct fcntl_record *record)
{
    local__set_fcntl_bytes(requests, record, 1, 0);
}

void local__recount_holes(struct requests *requests, const struct handle *handle)
{
    EACH_FCNTL_RECORD (record, requests, handle) {
        EACH_HOLE (hole, requests, record)
            quota_take(&requests->fcntl_hole_quota, handle->account, 1);
    }
}

bool local__next_fcntl_byte(const struct requests *requests, const struct fcntl_record *record,
                            uint64_t *byte)
{
    if (*byte < record->start)
        *byte = record->start;
    EACH_HOLE (hole, requests, record) {
        if (hole->start > *byte)
            break;
        if (hole->end >= *byte)
            *byte = hole->end + 1;
    }
    return *byte <= record->end;
}

bool local__has_fcntl_bytes(const struct requests *requests, const struct fcntl_record *record,
                            uint64_t start, uint64_t end)
{
    return local__next_fcntl_byte(requests, record, &start) && start <= end;
}

void local__cut_fcntl_bytes(struct requests *requests, struct fcntl_record *record, uint64_t start,
                            uint64_t end)
{
    uint32_t before = 0;
    if (!local__has_fcntl_bytes(requests, record, start, end))
        return;
    for (uint32_t slot = record->holes.head, next; slot; slot = next) {
        const struct fcntl_hole *hole = slab_at(&requests->fcntl_holes, slot);
        next = hole->in_record.next;
        if (hole->start - 1 > end)
            break;
        if (hole->end + 1 < start) {
            before = slot;
            continue;
        }
        start = hole->start < start ? hole->start : start;
        end = hole->end > end ? hole->end : end;
        remove_hole(requests, record, slot);
    }
    if (start <= record->start && record->end <= end) {
        local__clear_fcntl_bytes(requests, record);
    } else if (start <= record->start) {
        record->start = end + 1;
    } else if (record->end <= end) {
        record->end = start - 1;
    } else if (quota_allows(&requests->fcntl_hole_quota, account_of(requests, record), 1)) {
        /* Without the hole, the owner merely stays fenced for these bytes. */
        const uint32_t slot = slab_take(&requests->fcntl_holes);
        if (!slot)
            return;
        quota_take(&requests->fcntl_hole_quota, account_of(requests, record), 1);
        struct fcntl_hole *hole = slab_at(&requests->fcntl_holes, slot);
        *hole = (struct fcntl_hole){.start = start, .end = end};
        list_insert(&requests->fcntl_holes, in_record, &record->holes, before, slot);
    }
}
