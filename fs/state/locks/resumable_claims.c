/*
 * Decides which claims may stay as expired but resumable after their TTL because nobody else wants
 * the lock, and which of them a new request must end (rule C3).
 */
#include "resumable_claims.h"

#include "fs/state/lock_table_internal.h"

/* Whether a claim blocks another session's request for the same file. The claim is treated as
 * holding everything from its first byte to its last, even if there are gaps. */
static bool blocks(const struct lock_table *table, const struct claim *claim,
                   const struct claim *request)
{
    const uint32_t lock = file_at(table, claim->file)->lock;
    return claim->session != request->session &&
           (claim->mode == CLAIM_EXCLUSIVE || request->mode == CLAIM_EXCLUSIVE) &&
           lock_table__queue_for(table, lock, claim->file, claim->kind) ==
               lock_table__queue_for(table, lock, claim->file, request->kind) &&
           ranges_overlap(range_at(table, claim->ranges.head)->range.start,
                          range_at(table, claim->ranges.tail)->range.end, request->start,
                          request->end);
}

static bool blocks_waiter(const struct lock_table *table, const struct claim *claim)
{
    const struct queue *queue =
        lock_table__queue_for(table, file_at(table, claim->file)->lock, claim->file, claim->kind);
    for (uint32_t slot = queue->waiters.head; slot;) {
        const struct claim *waiter = waiter_at(table, slot);
        if (!lock_table__is_skipped(table, waiter) && blocks(table, claim, waiter))
            return true;
        slot = waiter->in_queue.next;
    }
    return false;
}

/* Whether a claim keeps others from using a file name. That is so if its file is unlinked and still
 * reserves its former name (rule C22), or if the claim postpones the removal of a lockfile whose
 * holder has lost it. */
static bool blocks_name(const struct lock_table *table, const struct claim_view *claim)
{
    const uint64_t number = inode_of_lock_name((struct span){claim->name, claim->name_len});
    const struct inode *current = inode_at(table, lock_table__current_inode(table, number));
    const uint32_t name = current->names.head;
    return current->former_name ||
           is_lost_lockfile(table, lock_table__lockfile_of(table, current)) ||
           is_lost_lockfile(table, name_above(table, name));
}

bool lock_table_is_resumable(const struct lock_table *table, const struct claim_view *claim)
{
    const struct claim *record = claim_at(table, lock_table__claim(table, claim->token));
    const struct file *file = file_at(table, record->file);
    if (!file->locks_inode || lock_table_fence_of(table, claim->lock) == FENCE_OFF)
        return false;
    if (claim->revoked || !claim->current || lock_table_member(table, claim->node)->leaves)
        return false;
    if (file->claims_count > LIMIT_RESUMABLE_CLAIMS ||
        file->waiters_count > LIMIT_RESUMABLE_WAITERS)
        return false;
    return !lock_at(table, file->lock)->delay_ms && !blocks_name(table, claim) &&
           !blocks_waiter(table, record);
}

uint32_t lock_table_find_wanted(const struct lock_table *table, const struct command *command,
                                uint64_t ret_tokens[LIMIT_RESUMABLE_CLAIMS])
{
    const uint32_t lock = lock_table__lock(table, command->lock);
    const uint32_t file = lock ? lock_table__file(table, lock, command->name) : 0;
    if (!file || !file_at(table, file)->locks_inode ||
        lock_table_fence_of(table, command->lock) == FENCE_OFF)
        return 0;
    const bool has_range = command->claim.kind == CLAIM_FCNTL;
    struct claim request = {
        .session = (uint16_t)lock_table__session_of(table, command->node, command->incarnation),
        .kind = (uint8_t)command->claim.kind,
        .mode = (uint8_t)command->claim.mode,
        .start = has_range ? command->claim.range_start : 0,
        .end = has_range ? command->claim.range_end : UINT64_MAX};
    uint32_t count = 0;
    /* Examine only the file's oldest claims. A claim stays past its TTL only while its file has at
     * most LIMIT_RESUMABLE_CLAIMS claims, so it is among the oldest, however many were granted
     * since. */
    uint32_t slot = file_at(table, file)->claims.head;
    for (uint32_t seen = 0; slot && seen < LIMIT_RESUMABLE_CLAIMS; seen++) {
        const struct claim *claim = claim_at(table, slot);
        /* Let a TEST_LOCK match both flock and fcntl claims, because flock(2) has no equivalent of
         * F_GETLK. */
        if (command->type == COMMAND_TEST_LOCK)
            request.kind = claim->kind;
        if (session_at(table, claim->session)->suspect &&
            (claim->revoked || (command->type != COMMAND_FORCE && blocks(table, claim, &request))))
            ret_tokens[count++] = claim->order;
        slot = claim->in_file.next;
    }
    return count;
}
