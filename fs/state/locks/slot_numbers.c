/*
 * Slot numbers. In a lock with a limit, each exclusive flock claim gets the lowest number, counting
 * from 1, that no other claim in that lock has (rule C31).
 */
#include "fs/state/lock_table_internal.h"

static const size_t in_numbered = offsetof(struct claim, in_numbered);

static struct lock *lock_of(const struct lock_table *table, const struct claim *claim)
{
    return lock_at(table, file_at(table, claim->file)->lock);
}

/* Only exclusive flock claims get a number. Each of them counts separately against the lock's
 * limit, so there are never more numbers in use than the limit. */
static bool may_have_number(const struct lock_table *table, const struct claim *claim)
{
    return claim->kind == CLAIM_FLOCK && claim->mode == CLAIM_EXCLUSIVE &&
           lock_of(table, claim)->limit;
}

static void link_number(struct lock_table *table, uint32_t slot, uint32_t before, uint32_t number)
{
    struct claim *claim = claim_at(table, slot);
    claim->slot_number = (uint16_t)number;
    list_insert(&table->claims, in_numbered, &lock_of(table, claim)->numbered, before, slot);
}

void lock_table__give_number(struct lock_table *table, uint32_t slot)
{
    const struct claim *claim = claim_at(table, slot);
    if (!may_have_number(table, claim))
        return;
    uint32_t number = 1;
    uint32_t before = 0;
    for (uint32_t next = lock_of(table, claim)->numbered.head;
         next && claim_at(table, next)->slot_number == number; number++) {
        before = next;
        next = claim_at(table, next)->in_numbered.next;
    }
    if (number <= LIMIT_SLOT_NUMBERS)
        link_number(table, slot, before, number);
}

void lock_table__free_number(struct lock_table *table, uint32_t slot)
{
    struct claim *claim = claim_at(table, slot);
    if (claim->slot_number)
        list_remove(&table->claims, in_numbered, &lock_of(table, claim)->numbered, slot);
    claim->slot_number = 0;
}

bool lock_table__restore_number(struct lock_table *table, uint32_t slot, uint32_t number)
{
    const struct claim *claim = claim_at(table, slot);
    if (!number)
        return true;
    uint32_t before = lock_of(table, claim)->numbered.tail;
    while (before && claim_at(table, before)->slot_number > number)
        before = claim_at(table, before)->in_numbered.prev;
    if (!may_have_number(table, claim) || number > LIMIT_SLOT_NUMBERS ||
        claim_at(table, before)->slot_number == number)
        return false;
    link_number(table, slot, before, number);
    return true;
}
