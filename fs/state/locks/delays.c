/*
 * Periods during which nothing is granted. A *delay* blocks one lock or file after an unclean end,
 * in which a holder has lost its claim rather than released it. The *quarantine* blocks the whole
 * cluster after a backup was restored.
 */
#include <assert.h>

#include "fs/state/lock_table_internal.h"

void lock_table__shorten_quarantine(struct applying *applying, uint32_t left_ms)
{
    struct lock_table *table = applying->table;
    if (left_ms >= table->quarantine_ms)
        return;
    table->quarantine_ms = left_ms;
    for (uint32_t slot = table->sessions_in_order.head; slot && !left_ms;
         slot = session_at(table, slot)->in_order.next)
        lock_table__unsettle_waits(applying, slot);
}

uint32_t lock_table_delay_slot(const struct lock_table *table, uint64_t id)
{
    return index_find(&table->delays_by_id, offsetof(struct delay, id), id);
}

uint32_t lock_table__put_delay(struct lock_table *table, const struct delay *from)
{
    uint32_t slot = slab_take(&table->delays);
    if (!slot)
        return 0;
    struct delay *delay = delay_at(table, slot);
    *delay = *from;
    struct lock *lock = lock_at(table, delay->lock);
    list_append(&table->delays, offsetof(struct delay, links), &table->delays_in_order, slot);
    index_add(&table->delays_by_id, hash_number(delay->id), slot);
    (delay->file ? &file_at(table, delay->file)->queue : &lock->queue)->delay = slot;
    if (delay->file) {
        file_at(table, delay->file)->fcntl_queue.delay = slot;
        /* Charge the delay like a claim. It keeps a file record in use, and the table has only
         * enough of these records for all claims and waiters. */
        lock_table__charge(table, file_at(table, delay->file)->charged_user, POOL_CLAIMS, 1);
    }
    lock->delays_count++;
    return slot;
}

struct queue *lock_table__remove_delay(struct lock_table *table, uint32_t slot)
{
    const struct delay *delay = delay_at(table, slot);
    struct lock *lock = lock_at(table, delay->lock);
    struct queue *queue = delay->file ? &file_at(table, delay->file)->queue : &lock->queue;
    assert(queue->delay == slot);
    queue->delay = 0;
    if (delay->file) {
        file_at(table, delay->file)->fcntl_queue.delay = 0;
        lock_table__refund(table, file_at(table, delay->file)->charged_user, POOL_CLAIMS, 1);
    }
    lock->delays_count--;
    list_remove(&table->delays, offsetof(struct delay, links), &table->delays_in_order, slot);
    index_remove(&table->delays_by_id, hash_number(delay->id), slot);
    slab_give(&table->delays, slot);
    return queue;
}

/* Blocks grants on `file`, or on the whole lock if `file` is 0, for `delay_ms`. Fills in the type,
 * delay id and lock id of `effect`, and reports it. */
static void add_delay(struct applying *applying, uint32_t lock, uint32_t file, uint32_t delay_ms,
                      struct effect effect)
{
    struct lock_table *table = applying->table;
    const struct delay delay = {
        .id = table->next_id++,
        .stamp_ms = applying->command->stamp_ms,
        .delay_ms = delay_ms,
        .lock = lock,
        .file = file,
    };
    const uint32_t slot = lock_table__put_delay(table, &delay);
    assert(slot); /* there is a delay record for every possible lock and file */
    effect.type = EFFECT_DELAYED;
    effect.delay = delay.id;
    effect.lock = lock_at(table, lock)->id;
    applying->sink(applying->context, &effect);
}

/* Begins the lock's configured delay after an unclean end, unless this command has already begun
 * one there. */
static void begin_delay(struct applying *applying, const struct claim *claim)
{
    struct lock_table *table = applying->table;
    uint32_t lock_slot = file_at(table, claim->file)->lock;
    struct lock *lock = lock_at(table, lock_slot);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    if (!lock->delay_ms ||
        (queue->delay && delay_at(table, queue->delay)->id >= applying->first_id))
        return;
    /* Every unclean end must be followed by the full delay, so a new delay replaces an older
     * one. */
    if (queue->delay)
        lock_table__remove_delay(table, queue->delay);
    const struct table_session *session = session_at(table, claim->session);
    add_delay(applying, lock_slot, lock->limit ? 0 : claim->file, lock->delay_ms,
              (struct effect){.node = session->node, .incarnation = session->incarnation});
}

void lock_table__defer_grants(struct applying *applying, uint32_t file)
{
    const struct lock_table *table = applying->table;
    const uint32_t lock = file_at(table, file)->lock;
    const struct queue *queue = lock_table__queue_of(table, file, CLAIM_FLOCK);
    if ((queue->waiters.head || file_at(table, file)->waiters_count) &&
        !is_delayed(table, lock, queue))
        add_delay(applying, lock, limit_of_file(table, file) ? 0 : file, 1, (struct effect){0});
}

void lock_table__count_quarantine(struct applying *applying, uint32_t left_ms)
{
    struct lock_table *table = applying->table;
    if (table->quarantine_ms && !left_ms) {
        for (uint32_t slot = lock_table__lock(table, LOCK_TABLE_ROOT); slot;
             slot = lock_table__walk(table, slot))
            if (lock_at(table, slot)->delay_ms && !lock_at(table, slot)->queue.delay)
                add_delay(applying, slot, 0, lock_at(table, slot)->delay_ms, (struct effect){0});
    }
    lock_table__shorten_quarantine(applying, left_ms);
}

void lock_table__end_unclean(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    lock_table__count_loss(applying->table, claim_at(applying->table, slot));
    begin_delay(applying, claim_at(applying->table, slot));
    lock_table__remove_claim(applying, slot, cause, true);
}
