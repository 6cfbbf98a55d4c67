/*
 * Finds the claims of a handle (an open file), an owner or a process, and decides which claims
 * conflict with a request.
 *
 * The *owner* of a claim is its handle, or for fcntl the kernel's lock owner on one file. Requests
 * compete for a *resource*, which is a whole lock or one file of an unlimited lock. If the limit is
 * above 1, the owners are counted against it; otherwise claims conflict if their bytes overlap and
 * they are not both shared.
 */
#include <assert.h>

#include "fs/state/lock_table_internal.h"

/* Whether flock and fcntl locks on this file never conflict with each other, as on a local disk.
 * This is so for ordinary files outside the root. */
static bool separates_kinds(const struct lock_table *table, const struct file *file)
{
    return file->locks_inode && lock_at(table, file->lock)->parent;
}

/* Finding claims */

uint64_t lock_table__handle_hash(const struct lock_table *table, uint32_t session, uint64_t handle,
                                 uint8_t kind)
{
    return lock_table__owner_hash(table, session, handle) ^ (kind == CLAIM_FCNTL);
}

/* Iterates over a handle's claims or waiters: over the fcntl ones if `fcntl` is set, and otherwise
 * over the rest. */
static uint32_t next_of_kind(const struct lock_table *table, const struct index *index,
                             uint32_t session, uint64_t handle, uint32_t slot, bool fcntl)
{
    const uint8_t kind = fcntl ? CLAIM_FCNTL : CLAIM_FLOCK;
    slot = slot ? index_next(index, slot)
                : index_first(index, lock_table__handle_hash(table, session, handle, kind));
    for (; slot; slot = index_next(index, slot)) {
        const struct claim *claim = slab_at(index->slab, slot);
        if (claim->session == session && claim->handle == handle &&
            (claim->kind == CLAIM_FCNTL) == fcntl)
            return slot;
    }
    return 0;
}

/* Iterates over all claims or waiters of a handle. The fcntl ones come last, since there may be
 * very many. */
static uint32_t next_of_handle(const struct lock_table *table, const struct index *index,
                               uint32_t session, uint64_t handle, uint32_t slot)
{
    const struct claim *claim = slab_at(index->slab, slot);
    if (slot && claim->kind == CLAIM_FCNTL)
        return next_of_kind(table, index, session, handle, slot, true);
    slot = next_of_kind(table, index, session, handle, slot, false);
    return slot ? slot : next_of_kind(table, index, session, handle, 0, true);
}

uint32_t lock_table__claim_of(const struct lock_table *table, uint32_t session, uint64_t handle,
                              uint32_t slot)
{
    if (!table->range_sets.used) /* shortcut: the table has no fcntl claims at all */
        return next_of_kind(table, &table->claims_by_handle, session, handle, slot, false);
    return next_of_handle(table, &table->claims_by_handle, session, handle, slot);
}

/* Iterates over the O_EXCL and flock claims of a handle. It has at most one of each. */
static uint32_t next_but_fcntl(const struct lock_table *table, uint32_t session, uint64_t handle,
                               uint32_t slot)
{
    return next_of_kind(table, &table->claims_by_handle, session, handle, slot, false);
}

uint32_t lock_table__waiter_of(const struct lock_table *table, uint32_t session, uint64_t handle,
                               uint32_t slot)
{
    if (!session_at(table, session)->waiters_count)
        return 0;
    return next_of_handle(table, &table->waiters_by_handle, session, handle, slot);
}

/* Returns the fcntl owner as the kernel knows it. For a file that was recreated under the name of
 * an unlinked one, the stored owner is XORed with a mask, which is removed here. */
static uint64_t kernel_owner(const struct claim *claim)
{
    return claim->owner ^ inode_owner_mask(claim->recreated);
}

uint64_t lock_table__actor_hash(const struct lock_table *table, const struct claim *claim)
{
    if (claim->kind == CLAIM_FCNTL)
        return lock_table__owner_hash(table, claim->session, kernel_owner(claim));
    if (!claim->pid) /* the XOR keeps the handle apart from an fcntl owner with this number */
        return lock_table__owner_hash(table, claim->session, claim->handle) ^ 1;
    return lock_table__owner_hash(table, claim->session,
                                  secret_hash(table, claim->process_start) ^ claim->pid);
}

static bool is_same_actor(const struct claim *a, const struct claim *b)
{
    if (a->session != b->session || (a->kind == CLAIM_FCNTL) != (b->kind == CLAIM_FCNTL))
        return false;
    if (a->kind == CLAIM_FCNTL)
        return kernel_owner(a) == kernel_owner(b);
    return a->pid == b->pid &&
           (a->pid ? a->process_start == b->process_start : a->handle == b->handle);
}

uint32_t lock_table__next_of_actor(const struct lock_table *table, const struct index *index,
                                   const struct claim *actor, uint32_t slot)
{
    slot =
        slot ? index_next(index, slot) : index_first(index, lock_table__actor_hash(table, actor));
    while (slot && !is_same_actor(slab_at(index->slab, slot), actor))
        slot = index_next(index, slot);
    return slot;
}

/* The next claim of an fcntl owner on a file. */
static uint32_t fcntl_of(const struct lock_table *table, uint32_t session, uint64_t owner,
                         uint32_t file, uint32_t slot)
{
    const struct index *index = &table->claims_by_owner;
    slot = slot ? index_next(index, slot)
                : index_first(index, lock_table__fcntl_hash(table, session, owner, file));
    for (; slot; slot = index_next(index, slot)) {
        const struct claim *claim = claim_at(table, slot);
        if (claim->session == session && claim->owner == owner && claim->file == file)
            return slot;
    }
    return 0;
}

uint32_t lock_table__flock_of(const struct lock_table *table, uint32_t session, uint64_t handle)
{
    uint32_t slot = next_but_fcntl(table, session, handle, 0);
    while (slot && claim_at(table, slot)->kind != CLAIM_FLOCK)
        slot = next_but_fcntl(table, session, handle, slot);
    return slot;
}

/* Returns the existing claim that a flock or fcntl request would replace or find already held.
 * Returns 0 for an O_EXCL request. */
static uint32_t older_of(const struct lock_table *table, const struct claim *request, uint32_t file)
{
    if (request->kind == CLAIM_FLOCK)
        return lock_table__flock_of(table, request->session, request->handle);
    if (request->kind != CLAIM_FCNTL)
        return 0;
    uint32_t range_set = lock_table__range_set(table, request->session, request->owner, file);
    return lock_table__first_within(table, range_set, request->start, request->end);
}

uint32_t lock_table__claim(const struct lock_table *table, uint64_t token)
{
    return index_find(&table->claims_by_token, offsetof(struct claim, order), token);
}

/* Owners */

struct queue *lock_table__queue_of(const struct lock_table *table, uint32_t file, uint8_t kind)
{
    struct lock *lock = lock_at(table, file_at(table, file)->lock);
    struct file *of = file_at(table, file);
    if (lock->limit)
        return &lock->queue;
    return separates_kinds(table, of) && kind == CLAIM_FCNTL ? &of->fcntl_queue : &of->queue;
}

/* An fcntl owner counts as a separate owner on each file, so that one process cannot exceed a
 * lock's limit by locking several files. */
static bool is_same_owner(const struct claim *a, const struct claim *b)
{
    if (a->session != b->session || (a->kind == CLAIM_FCNTL) != (b->kind == CLAIM_FCNTL))
        return false;
    return a->kind == CLAIM_FCNTL ? a->owner == b->owner && a->file == b->file
                                  : a->handle == b->handle;
}

uint32_t lock_table__next_of_owner(const struct lock_table *table, const struct claim *who,
                                   const struct queue *queue, uint32_t slot)
{
    do
        slot = who->kind == CLAIM_FCNTL ? fcntl_of(table, who->session, who->owner, who->file, slot)
                                        : next_but_fcntl(table, who->session, who->handle, slot);
    while (slot && (!is_same_owner(claim_at(table, slot), who) ||
                    lock_table__queue_of(table, claim_at(table, slot)->file,
                                         claim_at(table, slot)->kind) != queue));
    return slot;
}

/* The strongest mode that an owner holds on a resource, ignoring the claim `without`; 0 if it has
 * no other claim there. */
static uint8_t mode_without(const struct lock_table *table, const struct claim *who,
                            const struct queue *queue, uint32_t without)
{
    uint8_t mode = 0;
    uint32_t slot = 0;
    while (mode != CLAIM_EXCLUSIVE && (slot = lock_table__next_of_owner(table, who, queue, slot)))
        if (slot != without && claim_at(table, slot)->mode > mode)
            mode = claim_at(table, slot)->mode;
    return mode;
}

/* The strongest mode that an owner holds on a resource, or 0 if it has no claim there. */
static uint8_t owner_mode(const struct lock_table *table, const struct claim *who,
                          const struct queue *queue)
{
    return mode_without(table, who, queue, 0);
}

uint8_t lock_table__counted_mode(const struct lock_table *table, const struct claim *who,
                                 uint32_t file)
{
    if (has_bytes(lock_at(table, file_at(table, file)->lock)->limit))
        return 0;
    return mode_without(table, who, lock_table__queue_of(table, file, who->kind), 0);
}

static_assert((int)CLAIM_EXCLUSIVE > (int)CLAIM_SHARED, "an owner's stronger claim counts");

void lock_table__count_owner(struct queue *queue, uint8_t before, uint8_t after)
{
    queue->exclusive_owners += (after == CLAIM_EXCLUSIVE) - (before == CLAIM_EXCLUSIVE);
    queue->shared_owners += (after == CLAIM_SHARED) - (before == CLAIM_SHARED);
}

uint32_t lock_table__places_taken(const struct queue *queue)
{
    return queue->exclusive_owners + (queue->shared_owners != 0);
}

/* Whether a claim belongs to the requester: it has the same owner as the request, or the same
 * handle. The same handle is not enough if both are fcntl locks. */
static bool is_own(const struct claim *claim, const struct claim *request)
{
    bool both_fcntl = claim->kind == CLAIM_FCNTL && request->kind == CLAIM_FCNTL;
    return is_same_owner(claim, request) ||
           (!both_fcntl && claim->session == request->session && claim->handle == request->handle);
}

bool lock_table__is_obstacle(const struct claim *claim, const struct claim *request)
{
    return !is_own(claim, request) &&
           (request->mode == CLAIM_EXCLUSIVE || claim->mode == CLAIM_EXCLUSIVE);
}

/* Whether the owner of the fcntl claim `who` has taken all its claims on the file through the
 * same handle. Local queries cache the answer too, so it must depend on nothing but the table, or
 * nodes would apply later commands differently. */
static bool is_of_handle_only(const struct lock_table *table, const struct claim *who)
{
    struct range_set *range_set = range_set_at(table, who->range_set);
    for (uint32_t slot = 0; range_set->handles == HANDLES_UNKNOWN;) {
        slot = fcntl_of(table, who->session, who->owner, who->file, slot);
        if (!slot || claim_at(table, slot)->handle != who->handle)
            range_set->handles = slot ? HANDLES_SEVERAL : HANDLES_ONE;
    }
    return range_set->handles == HANDLES_ONE;
}

bool lock_table__is_other(const struct lock_table *table, const struct claim *claim,
                          const struct claim *request)
{
    if (!is_own(claim, request))
        return true;
    return claim->kind == CLAIM_FCNTL && !is_same_owner(claim, request) &&
           !is_of_handle_only(table, claim);
}

/* Subtracts from `count` the owners that cannot conflict with a request: the requesting owner, and
 * the owners of other claims taken through the request's handle. Returns whether the requester
 * holds any such claim. */
static bool leave_out_own(const struct lock_table *table, const struct queue *queue,
                          const struct claim *request, struct queue *count)
{
    uint8_t own = owner_mode(table, request, queue);
    bool any = own != 0;
    lock_table__count_owner(count, own, 0);
    uint32_t slot = 0;
    bool handle_counted = request->kind != CLAIM_FCNTL;
    while ((slot = request->kind == CLAIM_FCNTL
                       ? next_but_fcntl(table, request->session, request->handle, slot)
                       : lock_table__claim_of(table, request->session, request->handle, slot))) {
        const struct claim *claim = claim_at(table, slot);
        if (is_same_owner(claim, request) || !is_own(claim, request) ||
            (claim->kind != CLAIM_FCNTL && handle_counted))
            continue;
        /* Subtract each owner only once. An fcntl owner has just one claim on this file, but the
         * handle's O_EXCL and flock claims share an owner. */
        handle_counted = handle_counted || claim->kind != CLAIM_FCNTL;
        any = true;
        if (claim->kind != CLAIM_FCNTL || is_of_handle_only(table, claim))
            lock_table__count_owner(count, owner_mode(table, claim, queue), 0);
    }
    return any;
}

/* Whether the request's handle already has a claim on the requested resource, not counting the
 * claims of other owners. */
static bool owns_by_handle(const struct lock_table *table, const struct claim *request,
                           uint64_t start, uint64_t end)
{
    uint32_t slot = 0;
    uint32_t ranges = 0;
    if (request->file && separates_kinds(table, file_at(table, request->file)))
        return false; /* flock and fcntl are independent of each other on this file */
    if (next_but_fcntl(table, request->session, request->handle, 0))
        return true;
    if (request->kind == CLAIM_FCNTL)
        return false; /* the caller looks up the owner's fcntl claims by byte range */
    while ((slot = lock_table__claim_of(table, request->session, request->handle, slot))) {
        const struct claim *claim = claim_at(table, slot);
        ranges += claim->ranges_count;
        /* Give up on a long search and answer yes. The answer affects only the order of waiters, so
         * a wrong yes is safe. */
        if (is_whole(start, end) || ranges > LIMIT_RANGES_BESIDE_FLOCK)
            return true;
        for (uint32_t byte_range = claim->ranges.head; byte_range;
             byte_range = range_at(table, byte_range)->in_claim.next)
            if (ranges_overlap(range_at(table, byte_range)->range.start,
                               range_at(table, byte_range)->range.end, start, end))
                return true;
    }
    return false;
}

bool lock_table__owns_within(const struct lock_table *table, const struct queue *queue,
                             const struct claim *request, uint64_t start, uint64_t end)
{
    if (owns_by_handle(table, request, start, end))
        return true;
    if (request->kind != CLAIM_FCNTL)
        return lock_table__next_of_owner(table, request, queue, 0) != 0;
    return lock_table__holds_some(
        table, lock_table__range_set(table, request->session, request->owner, request->file), start,
        end);
}

/* Whether no other owner holds any of the requested bytes in a conflicting mode. */
static bool are_bytes_free(const struct lock_table *table, const struct queue *queue,
                           const struct claim *request)
{
    uint32_t slot = 0;
    while ((slot = ranges_next(&table->ranges, RANGE_OF_QUEUE, queue->ranges, slot, request->start,
                               request->end, request->mode == CLAIM_SHARED)))
        if (lock_table__is_other(table, claim_at(table, range_at(table, slot)->claim), request))
            return false;
    return true;
}

struct grant_check lock_table__check_grant(const struct lock_table *table,
                                           const struct queue *queue, uint32_t limit,
                                           const struct claim *request)
{
    struct grant_check check;
    if (has_bytes(limit)) {
        check.may_bypass_queue = lock_table__owns_within(table, queue, request, 0, UINT64_MAX);
        check.compatible = are_bytes_free(table, queue, request);
        return check;
    }
    struct queue others = *queue;
    /* Find the mode in which the owner holds the lock, ignoring the claim that the request would
     * replace. */
    uint32_t older = older_of(table, request, request->file);
    uint8_t own = mode_without(table, request, queue, older);
    check.may_bypass_queue = leave_out_own(table, queue, request, &others);
    bool exclusive = request->mode == CLAIM_EXCLUSIVE || own == CLAIM_EXCLUSIVE;
    uint32_t places = others.exclusive_owners + 1 + (exclusive && others.shared_owners);
    check.compatible = places <= limit;
    return check;
}

const struct queue *lock_table__queue_for(const struct lock_table *table, uint32_t lock,
                                          uint32_t file, uint8_t kind)
{
    static const struct queue empty;
    if (lock_at(table, lock)->limit)
        return &lock_at(table, lock)->queue;
    return file ? lock_table__queue_of(table, file, kind) : &empty;
}

bool lock_table__fits(const struct lock_table *table, uint32_t lock, uint32_t file,
                      const struct claim *request)
{
    const struct queue *queue = lock_table__queue_for(table, lock, file, request->kind);
    return lock_table__check_grant(table, queue, lock_at(table, lock)->limit, request).compatible;
}
