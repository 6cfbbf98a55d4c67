/*
 * Keeps track of the *reported* claims: those whose grant was reported to a caller, which has
 * neither released nor lost them since. They differ from the claims in the lock table, because a
 * caller learns of a grant after it is applied, and gives a claim up before its release is applied.
 */
#include <assert.h>

#include "local.h"

static const size_t in_handle = offsetof(struct fcntl_record, in_handle);

void local__set_token(struct requests *requests, struct handle *handle, uint64_t *member,
                      uint64_t token)
{
    assert(member == &handle->create.token || member == &handle->flock.token);
    assert(!token || handle_is_open(handle));
    if (!*member != !token)
        session_count_claims(requests->session, handle->account, token ? 1 : -1);
    *member = token;
    uint32_t *fence =
        member == &handle->create.token ? &handle->create.fence : &handle->flock.fence;
    local__leave_fence(requests, handle, fence);
    if (token)
        *fence = local__fence_claim(requests, handle, token);
}

bool local__is_in_doubt(const struct requests *requests, const struct handle *handle)
{
    return local__handle_holds(handle) && session_lease_ran_out(requests->session, handle->ttl_ms);
}

uint64_t local__owner_hash(uint32_t inode, uint64_t owner)
{
    return hash_number(owner ^ (uint64_t)inode << 32);
}

static uint64_t process_hash(uint32_t pid, uint64_t start)
{
    return hash_number(start ^ (uint64_t)pid << 32);
}

uint32_t local__next_fcntl(const struct requests *requests, uint32_t inode, uint64_t owner,
                           uint32_t slot)
{
    slot = slot ? index_next(&requests->fcntl_by_owner, slot)
                : index_first(&requests->fcntl_by_owner, local__owner_hash(inode, owner));
    for (; slot; slot = index_next(&requests->fcntl_by_owner, slot)) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        if (record->inode == inode && record->owner == owner)
            return slot;
    }
    return 0;
}

static uint32_t fcntl_slot(const struct requests *requests, uint32_t inode, uint64_t owner,
                           uint64_t token)
{
    uint32_t slot = index_first(&requests->fcntl_by_token, hash_number(token));
    for (; slot; slot = index_next(&requests->fcntl_by_token, slot)) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        if (record->token == token && record->inode == inode && record->owner == owner)
            return slot;
    }
    return 0;
}

struct fcntl_record *local__find_fcntl(const struct requests *requests, uint32_t inode,
                                       uint64_t owner, uint64_t token)
{
    uint32_t slot = fcntl_slot(requests, inode, owner, token);
    return slot ? slab_at(&requests->fcntl_records, slot) : NULL;
}

bool local__is_reported(const struct requests *requests, const struct handle *handle,
                        const struct effect *claim)
{
    if (claim->kind == CLAIM_CREATE)
        return handle->create.token == claim->token;
    if (claim->kind == CLAIM_FLOCK)
        return handle->flock.token == claim->token;
    return fcntl_slot(requests, handle->inode, claim->owner, claim->token) != 0;
}

bool local__holds_fcntl(const struct requests *requests, uint32_t inode, uint64_t owner)
{
    return local__next_fcntl(requests, inode, owner, 0) != 0;
}

/* A cursor over the bytes that an fcntl owner has locked within a range, according to the lock
 * table. */
struct held_walk {
    uint64_t next; /* the first byte that was not visited yet */
    uint64_t end;
    bool over;
    struct claim_view claim;
};

/* Returns the next reported claim in the range, or NULL at the end. A claim that covers several
 * separate parts of the range is returned once for each part. */
static struct fcntl_record *next_held(const struct requests *requests, uint32_t slot,
                                      uint64_t owner, struct held_walk *walk)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, slot);
    const struct span name = TREE_NAME(&requests->tree, inode);
    struct fcntl_record *record = NULL;
    uint64_t last;
    while (!record && !walk->over &&
           lock_table_next_held(requests->table, requests->step->config.id, owner, inode->lock,
                                name, walk->next, walk->end, &walk->claim, &last)) {
        record = local__find_fcntl(requests, slot, owner, walk->claim.token);
        walk->over = last >= walk->end;
        walk->next = last + 1;
    }
    return record;
}

struct fcntl_record *local__fcntl_within(const struct requests *requests, uint32_t inode,
                                         uint64_t owner, uint64_t start, uint64_t end)
{
    struct held_walk walk = {.next = start, .end = end};
    struct fcntl_record *record;
    while ((record = next_held(requests, inode, owner, &walk)))
        if (!record->unlocking && start <= walk.claim.range_start && walk.claim.range_end <= end)
            return record;
    return NULL;
}

bool local__holds_all_bytes(const struct requests *requests, const struct fcntl_record *record)
{
    struct held_walk walk = {.end = record->end};
    while (!walk.over && local__next_fcntl_byte(requests, record, &walk.next)) {
        struct held_walk first = {.next = walk.next, .end = walk.next};
        if (!next_held(requests, record->inode, record->owner, &first) ||
            !next_held(requests, record->inode, record->owner, &walk))
            return false;
    }
    return true;
}

bool local__holds_fcntl_within(const struct requests *requests, uint32_t inode, uint64_t owner,
                               uint64_t start, uint64_t end)
{
    struct held_walk walk = {.next = start, .end = end};
    const struct fcntl_record *record;
    while ((record = next_held(requests, inode, owner, &walk)))
        if (local__has_fcntl_bytes(requests, record, start, end))
            return true;
    return false;
}

static void cut_record(struct requests *requests, struct fcntl_record *record,
                       const struct command *unlock)
{
    local__cut_fcntl_bytes(requests, record, unlock->claim.range_start, unlock->claim.range_end);
    if (fcntl_record_is_empty(record))
        local__leave_fence(requests, local__handle(requests, record->handle), &record->fence);
}

void local__note_fcntl_unlock(struct requests *requests, uint32_t inode,
                              const struct command *unlock)
{
    assert(unlock->type == COMMAND_UNLOCK && unlock->seq); /* the command has been proposed */
    const uint64_t owner = unlock->claim.owner;
    struct held_walk walk = {.next = unlock->claim.range_start, .end = unlock->claim.range_end};
    struct fcntl_record *record;
    bool was_converted = false;
    while ((record = next_held(requests, inode, owner, &walk))) {
        if (record->cut_seq == unlock->seq)
            continue; /* another byte range of a claim that was already handled */
        const bool ends_all = unlock->claim.range_start <= walk.claim.range_start &&
                              walk.claim.range_end <= unlock->claim.range_end;
        /* Record that this UNLOCK may end the claim if it covers all of the claim's bytes, or if an
         * earlier UNLOCK is still in flight and may cover the rest. */
        if (ends_all || record->cut_seq > session_applied_seq(requests->session))
            record->unlock_seq = unlock->seq;
        if (ends_all)
            local__clear_fcntl_bytes(requests, record);
        cut_record(requests, record, unlock);
        record->cut_seq = unlock->seq;
        was_converted |= record->is_conversion;
    }
    /* The lock table does not lead to the older records that had these bytes before. */
    for (uint32_t slot = 0;
         was_converted && (slot = local__next_fcntl(requests, inode, owner, slot));)
        cut_record(requests, slab_at(&requests->fcntl_records, slot), unlock);
}

static void forget_if_empty(struct requests *requests, const struct fcntl_record *record)
{
    struct handle *handle = local__handle(requests, record->handle);
    if (!fcntl_record_is_empty(record) || handle_is_stale(handle))
        return;
    local__forget_fcntl(requests, handle,
                        fcntl_slot(requests, record->inode, record->owner, record->token));
    local__handle_changed(requests, handle);
}

void local__forget_unlocked_fcntl(struct requests *requests, uint32_t inode, uint64_t owner,
                                  uint64_t start, uint64_t end)
{
    struct held_walk walk = {.next = start, .end = end};
    const struct fcntl_record *record;
    bool was_converted = false;
    while ((record = next_held(requests, inode, owner, &walk))) {
        was_converted |= record->is_conversion;
        forget_if_empty(requests, record);
    }
    for (uint32_t slot = was_converted ? local__next_fcntl(requests, inode, owner, 0) : 0; slot;) {
        record = slab_at(&requests->fcntl_records, slot);
        slot = local__next_fcntl(requests, inode, owner, slot);
        forget_if_empty(requests, record);
    }
}

void local__note_unlock_refused(struct requests *requests, const struct command *unlock)
{
    const struct handle *handle = unlock->handle ? local__handle(requests, unlock->handle) : NULL;
    struct held_walk walk = {.next = unlock->claim.range_start, .end = unlock->claim.range_end};
    struct fcntl_record *record;
    while (handle && (record = next_held(requests, handle->inode, unlock->claim.owner, &walk))) {
        record->unlocking = false;
        local__set_fcntl_bytes(requests, record, walk.claim.range_start, walk.claim.range_end);
        if (!record->fence)
            record->fence = local__fence_claim(requests, local__handle(requests, record->handle),
                                               record->token);
    }
}

void local__forget_fcntl(struct requests *requests, struct handle *handle, uint32_t slot)
{
    struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
    assert(record->handle == handle->number);
    assert(record->inode == handle->inode && handle->fcntl.records.head);
    local__leave_fence(requests, handle, &record->fence);
    local__clear_fcntl_bytes(requests, record);
    index_remove(&requests->fcntl_by_token, hash_number(record->token), slot);
    index_remove(&requests->fcntl_by_process, process_hash(record->pid, record->process_start),
                 slot);
    index_remove(&requests->fcntl_by_owner, local__owner_hash(record->inode, record->owner), slot);
    list_remove(&requests->fcntl_records, in_handle, &handle->fcntl.records, slot);
    slab_give(&requests->fcntl_records, slot);
    session_count_claims(requests->session, handle->account, -1);
}

bool local__has_room_for_fcntl(const struct requests *requests)
{
    return requests->fcntl_records.used + requests->fcntl_requests <
           requests->fcntl_records.capacity;
}

static void remember_fcntl(struct requests *requests, struct handle *handle,
                           const struct effect *claim)
{
    struct claim_view view;
    uint32_t slot = slab_take(&requests->fcntl_records);
    assert(slot); /* the request has reserved a record */
    struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
    record->token = claim->token;
    record->owner = claim->owner;
    record->handle = handle->number;
    record->inode = handle->inode;
    record->is_conversion = claim->converted;
    record->fence = local__fence_claim(requests, handle, claim->token);
    record->start = 0;
    record->end = UINT64_MAX;
    if (lock_table_find_token(requests->table, claim->token, &view)) {
        record->start = view.range_start;
        record->end = view.range_end;
        record->pid = view.process.pid;
        record->process_start = view.process.start;
    }
    index_add(&requests->fcntl_by_token, hash_number(record->token), slot);
    index_add(&requests->fcntl_by_process, process_hash(record->pid, record->process_start), slot);
    index_add(&requests->fcntl_by_owner, local__owner_hash(record->inode, record->owner), slot);
    list_append(&requests->fcntl_records, in_handle, &handle->fcntl.records, slot);
    session_count_claims(requests->session, handle->account, 1);
}

/* Whether a close of this handle may fail to release its fcntl locks. The kernel sends no FLUSH for
 * the descriptor of an O_EXCL claim. It also sends no unlock if one thread closes a descriptor
 * while another thread's fcntl request on it is being granted; that thread just gets EBADF. In both
 * cases the node releases the locks when the process exits. */
static bool may_lack_flush(const struct handle *handle)
{
    return handle->type == HANDLE_FILE && (handle->create.was_granted || handle->fcntl.flushed_by);
}

uint32_t local__next_unflushed_of(const struct requests *requests, const struct process *process,
                                  uint32_t after)
{
    const struct fcntl_record *last = after ? slab_at(&requests->fcntl_records, after) : NULL;
    uint32_t slot = after ? after
                          : index_first(&requests->fcntl_by_process,
                                        process_hash(process->pid, process->start));
    for (; slot; slot = index_next(&requests->fcntl_by_process, slot)) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        if (last && record->inode == last->inode && record->owner == last->owner)
            continue;
        if (record->pid == process->pid && record->process_start == process->start &&
            may_lack_flush(local__handle(requests, record->handle)))
            return slot;
    }
    return 0;
}

static void note_path(const struct requests *requests, struct handle *handle)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    if (handle_is_lost(handle)) /* a lost handle's path is a key in an index, and must not change */
        return;
    handle->path = local__path_hash(requests, inode->lock, TREE_NAME(&requests->tree, inode));
}

void local__note_reported(struct requests *requests, struct handle *handle,
                          const struct effect *claim)
{
    assert(handle_is_open(handle)); /* nobody would release the claim of a closed handle */
    assert(handle->type == HANDLE_FILE);
    assert(claim->token && (claim->kind != CLAIM_CREATE || !handle->create.was_granted));
    if (!local__handle_holds(handle) || claim->ttl_ms < handle->ttl_ms) {
        handle->ttl_ms = claim->ttl_ms;
        local__shorten_fences_of(requests, handle);
    }
    if (claim->kind == CLAIM_FCNTL)
        remember_fcntl(requests, handle, claim);
    else
        local__set_token(requests, handle,
                         claim->kind == CLAIM_CREATE ? &handle->create.token : &handle->flock.token,
                         claim->token);
    handle->token = claim->token;
    note_path(requests, handle);
    session_note_reported(requests->session, claim->token);
    if (claim->kind == CLAIM_CREATE) {
        handle->create.was_granted = true;
        handle->create.granted_ms = requests->step->now_ms;
    }
    session_note_held(requests->session, handle->ttl_ms);
    assert(local__handle_holds(handle));
    local__handle_changed(requests, handle);
}

bool local__knew_replaced(const struct requests *requests, const struct handle *handle,
                          uint64_t owner, uint64_t token)
{
    struct claim_view view;
    if (!lock_table_find_token(requests->table, token, &view))
        return false;
    for (uint32_t slot = 0; (slot = local__next_fcntl(requests, handle->inode, owner, slot));) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        if (record->token >= view.since &&
            local__has_fcntl_bytes(requests, record, view.range_start, view.range_end))
            return true;
    }
    return false;
}

bool local__forget_claim(struct requests *requests, struct handle *handle,
                         const struct effect *effect)
{
    if (effect->kind == CLAIM_FCNTL) {
        uint32_t slot = fcntl_slot(requests, handle->inode, effect->owner, effect->token);
        if (slot)
            local__forget_fcntl(requests, handle, slot);
        return slot != 0;
    }
    uint64_t *token = effect->kind == CLAIM_CREATE ? &handle->create.token : &handle->flock.token;
    if (*token != effect->token)
        return false;
    local__set_token(requests, handle, token, 0);
    return true;
}

static void check_claim(const struct requests *requests, uint64_t token, struct losses *losses)
{
    struct claim_view view;
    if (token && !lock_table_find_token(requests->table, token, &view))
        losses->ended = true;
    else if (token && view.revoked)
        losses->revoked = true;
}

struct losses local__losses_of(const struct requests *requests, const struct handle *handle)
{
    struct losses losses = {false, false};
    if (handle->type == HANDLE_FILE && handle_is_open(handle)) {
        check_claim(requests, handle->create.token, &losses);
        check_claim(requests, handle->flock.token, &losses);
        EACH_FCNTL_RECORD (record, requests, handle)
            check_claim(requests, record->token, &losses);
    }
    return losses;
}

bool local__has_unreported_loss(const struct requests *requests, const struct handle *handle)
{
    const struct losses losses = local__losses_of(requests, handle);
    return losses.ended || losses.revoked;
}

struct handle *local__holding_handle(const struct requests *requests, const struct handle *handle)
{
    const uint32_t slot =
        handle->fcntl.shares_with && !local__handle_holds(handle)
            ? local__next_fcntl(requests, handle->inode, handle->fcntl.shares_with, 0)
            : 0;
    const struct fcntl_record *record = slot ? slab_at(&requests->fcntl_records, slot) : NULL;
    return local__handle(requests, record ? record->handle : handle->number);
}

uint64_t local__write_holder(const struct requests *requests, const struct handle *handle)
{
    if (handle->type != HANDLE_FILE)
        return 0;
    const struct handle *holder = local__holding_handle(requests, handle);
    return local__handle_holds(holder) ? holder->number : 0;
}
