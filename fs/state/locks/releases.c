/*
 * Ends claims and waiting requests when a caller unlocks or closes its file, or cancels a request.
 */
#include <errno.h>

#include "fs/state/lock_table_internal.h"

void lock_table__end_flock(struct applying *applying, uint64_t handle)
{
    uint32_t slot = lock_table__flock_of(applying->table, applying->session, handle);
    if (slot)
        lock_table__end_claim(applying, slot, CAUSE_RELEASED);
}

int lock_table__unlock_range(struct applying *applying, uint64_t owner, uint32_t file,
                             uint64_t start, uint64_t end)
{
    struct lock_table *table = applying->table;
    uint32_t range_set = lock_table__range_set(table, applying->session, owner, file);
    if (!lock_table__holds_some(table, range_set, start, end))
        return 0;
    const bool leaves_hole = lock_table__leaves_hole(table, range_set, start, end);
    /* Check the file's limit on ranges even if the unlock only shortens a range. The freed bytes
     * become an additional range if they are granted to a waiter. */
    if (!lock_table__can_cut(table, range_set, start, end, true) ||
        (!lock_table__file_has_room(table, file, leaves_hole) &&
         lock_table__cuts_range(table, range_set, start, end)) ||
        (leaves_hole && !lock_table__admit(applying, POOL_CLAIMS, 1)))
        return -ENOLCK;
    lock_table__cut_out(applying, range_set, start, end);
    return 0;
}

void lock_table__drop_waits(struct applying *applying, uint32_t session, enum effect_cause cause)
{
    const struct table_session *waiting = session_at(applying->table, session);
    while (waiting->waiters.head)
        lock_table__drop_waiter(applying, waiting->waiters.head, cause);
}

void lock_table__drop_waits_of(struct applying *applying, uint32_t session, uint64_t handle,
                               enum effect_cause cause)
{
    /* Continue from `next` instead of restarting, because the hash bucket may contain very many
     * waiters of another handle. */
    for (uint32_t slot = lock_table__waiter_of(applying->table, session, handle, 0), next; slot;
         slot = next) {
        next = lock_table__waiter_of(applying->table, session, handle, slot);
        lock_table__drop_waiter(applying, slot, cause);
    }
}

void lock_table__end_handle(struct applying *applying, uint32_t session, uint64_t handle,
                            enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    lock_table__drop_waits_of(applying, session, handle, cause);
    for (uint32_t slot = lock_table__claim_of(table, session, handle, 0), next; slot; slot = next) {
        next = lock_table__claim_of(table, session, handle, slot);
        lock_table__end_claim(applying, slot, cause);
    }
}

bool lock_table__end_seq(struct applying *applying, uint64_t handle, uint64_t seq)
{
    struct lock_table *table = applying->table;
    if (!seq)
        return false; /* no request has the sequence number 0 */
    uint32_t slot = 0;
    while ((slot = lock_table__waiter_of(table, applying->session, handle, slot)))
        if (waiter_at(table, slot)->seq == seq) {
            lock_table__drop_waiter(applying, slot, CAUSE_CANCELLED);
            return true;
        }
    while ((slot = lock_table__claim_of(table, applying->session, handle, slot)))
        if (claim_at(table, slot)->seq == seq) {
            if (claim_at(table, slot)->kind == CLAIM_FCNTL)
                lock_table__cancel_range(applying, slot);
            else
                lock_table__end_claim(applying, slot, CAUSE_CANCELLED);
            return true;
        }
    return false;
}
