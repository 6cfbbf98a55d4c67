/* The lock table: who holds a resource, who waits for it, and who is next (FIFO order). */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "lock_table_internal.h"

static const size_t in_lock = offsetof(struct claim, in_lock);
static const size_t in_session = offsetof(struct claim, in_session);
static const size_t in_queue = offsetof(struct claim, in_queue);
static const size_t in_file = offsetof(struct claim, in_file);
static const size_t in_unsettled = offsetof(struct file, in_unsettled);

/* Claims and waiters come and go */

/* `name` has LIMIT_NAME_BYTES, and must be valid as long as the effect. */
static struct effect effect_of(const struct lock_table *table, enum effect_type type,
                               enum effect_cause cause, const struct claim *claim, char *name)
{
    const struct file *file = file_at(table, claim->file);
    chunks_read(&table->chunks, file->name, 0, name, file->name_len);
    struct effect effect = {
        .type = type,
        .cause = cause,
        .node = session_at(table, claim->session)->node,
        .incarnation = session_at(table, claim->session)->incarnation,
        .handle = claim->handle,
        .seq = claim->seq,
        .token = type == EFFECT_DROPPED || type == EFFECT_DEADLOCK ? 0 : claim->order,
        .owner = claim->owner,
        .since_ms = claim->stamp_ms,
        .ttl_ms = claim->ttl_ms,
        .lock = lock_at(table, file->lock)->id,
        .name = {name, file->name_len},
        .uid = claim->uid,
        .kind = claim->kind,
        .claim_mode = claim->mode,
        .process = {.pid = claim->pid, .start = claim->process_start},
        .opener = {.pid = claim->opener_pid, .start = claim->opener_start},
    };
    memcpy(effect.process.comm, claim->comm, sizeof effect.process.comm);
    return effect;
}

void lock_table__emit(struct applying *applying, enum effect_type type, enum effect_cause cause,
                      const struct claim *claim)
{
    char name[LIMIT_NAME_BYTES];
    struct effect effect = effect_of(applying->table, type, cause, claim, name);
    applying->sink(applying->context, &effect);
}

/* A waiter turns out to hold what it waits for. */
static void emit_already_held(struct applying *applying, const struct claim *waiter,
                              const struct claim *held)
{
    char name[LIMIT_NAME_BYTES];
    struct effect effect = effect_of(applying->table, EFFECT_GRANTED, CAUSE_NONE, held, name);
    effect.seq = waiter->seq;
    effect.handle = waiter->handle;
    effect.already_held = true;
    applying->sink(applying->context, &effect);
}

static void emit_granted(struct applying *applying, const struct claim *claim, int64_t queued_ms,
                         bool converted)
{
    char name[LIMIT_NAME_BYTES];
    struct effect effect = effect_of(applying->table, EFFECT_GRANTED, CAUSE_NONE, claim, name);
    effect.since_ms = queued_ms;
    effect.converted = converted;
    applying->sink(applying->context, &effect);
}

/* Changes how many claim a lock, or wait there, and how many locks are in each state. */
static void count_in_lock(struct lock_table *table, struct lock *lock, int claims, int waiters)
{
    table->locks_awaited -= lock->waiters_count > 0;
    table->locks_held -= !lock->waiters_count && lock->claims_count;
    lock->claims_count += claims;
    lock->waiters_count += waiters;
    table->locks_awaited += lock->waiters_count > 0;
    table->locks_held += !lock->waiters_count && lock->claims_count;
}

uint32_t lock_table__put_claim(struct lock_table *table, const struct claim *from, uint64_t since)
{
    struct queue *queue = lock_table__queue_of(table, from->file, from->kind);
    uint8_t before = lock_table__counted(table, from, from->file);
    uint32_t slot = slab_take(&table->claims);
    assert(slot);
    struct claim *claim = claim_at(table, slot);
    *claim = *from;
    claim->in_file = (struct link){0, 0};
    claim->pieces = (struct list){0, 0};
    claim->holding =
        claim->kind == CLAIM_FCNTL ? lock_table__enter_holding(table, claim, since) : 0;

    struct file *file = file_at(table, claim->file);
    struct lock *lock = lock_at(table, file->lock);
    if (claim->kind == CLAIM_CREATE)
        file->create_claim = slot;
    count_in_lock(table, lock, 1, 0);
    file->claims_count++;
    list_append(&table->claims, in_lock, &lock->claims, slot);
    list_append(&table->claims, in_file, &file->claims, slot);
    struct session *session = session_at(table, claim->session);
    session->claims_count++;
    list_append(&table->claims, in_session, &session->claims, slot);
    index_add(&table->claims_by_token, hash_number(claim->order), slot);
    index_add(&table->claims_by_handle,
              lock_table__handle_hash(claim->session, claim->handle, claim->kind), slot);
    if (claim->kind == CLAIM_FCNTL)
        index_add(&table->claims_by_owner,
                  lock_table__fcntl_hash(claim->session, claim->owner, claim->file), slot);
    index_add(&table->claims_by_actor, lock_table__actor_hash(claim), slot);
    lock_table__count_owner(queue, before, lock_table__counted(table, claim, claim->file));
    return slot;
}

void lock_table__unsettle(struct applying *applying, uint32_t slot)
{
    struct file *file = file_at(applying->table, slot);
    if (!file->unsettled)
        list_append(&applying->table->files, in_unsettled, &applying->unsettled, slot);
    file->unsettled = true;
}

static void allow_bypass(struct applying *applying, struct claim *waiter)
{
    lock_table__queue_of(applying->table, waiter->file, waiter->kind)->bypass_count +=
        !waiter->may_bypass_queue;
    waiter->may_bypass_queue = true;
    lock_table__unsettle(applying, waiter->file);
}

void lock_table__bypass(struct applying *applying, uint32_t slot)
{
    allow_bypass(applying, waiter_at(applying->table, slot));
    waiter_at(applying->table, slot)->bypasses_queue = true;
}

/* A waiter that holds something now may bypass the queue. False if it waits for another resource.
 */
static bool mark_holder(struct applying *applying, struct claim *waiter, const struct queue *queue)
{
    if (lock_table__queue_of(applying->table, waiter->file, waiter->kind) != queue)
        return false;
    allow_bypass(applying, waiter);
    return true;
}

/* Returns whether there are any. */
static bool allow_bypasses(struct applying *applying, const struct claim *claim)
{
    struct lock_table *table = applying->table;
    const struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    uint32_t slot = 0;
    bool any = false;
    while ((slot = lock_table__waiter_of(table, claim->session, claim->handle, slot)))
        any |= mark_holder(applying, waiter_at(table, slot), queue);
    slot = 0;
    while (claim->kind == CLAIM_FCNTL &&
           (slot = lock_table__next_of_fcntl(&table->waiters_by_actor, claim->session, claim->owner,
                                             slot)))
        any |= mark_holder(applying, waiter_at(table, slot), queue);
    return any;
}

struct granted lock_table__grant(struct applying *applying, const struct claim *request)
{
    struct lock_table *table = applying->table;
    struct claim claim = *request;
    struct lock *lock = lock_at(table, file_at(table, claim.file)->lock);
    claim.order = ++table->token;
    claim.may_bypass_queue = claim.bypasses_queue = claim.deadlock = false;
    if (lock->ttl_ms || table->settings.ttl_ms)
        claim.ttl_ms = lock->ttl_ms ? lock->ttl_ms : table->settings.ttl_ms;
    lock->last_token = claim.order;
    lock_table__lock_modified(lock, applying->command);

    struct granted granted = {0};
    if (claim.kind == CLAIM_FCNTL) {
        struct list pieces;
        uint32_t holding = lock_table__enter_holding(table, &claim, claim.order);
        /* The node still counts the TTL of the replaced claim until it learns of the new one. */
        uint32_t ttl_ms = lock_table__ttl_within(table, holding, claim.start, claim.end);
        if (ttl_ms > claim.ttl_ms)
            claim.ttl_ms = ttl_ms;
        granted.converted = lock_table__replace(applying, holding, &claim, &pieces);
        granted.slot = lock_table__put_claim(table, &claim, claim.order);
        lock_table__leave_holding(table, holding); /* which has its claim now */
        lock_table__give_pieces(table, granted.slot, pieces);
    } else {
        granted.slot = lock_table__put_claim(table, &claim, 0);
        struct piece piece = {
            .range = {.end = UINT64_MAX, .exclusive = claim.mode == CLAIM_EXCLUSIVE}};
        lock_table__add_piece(table, granted.slot, &piece);
    }
    granted.helps = allow_bypasses(applying, claim_at(table, granted.slot)) || granted.converted;
    return granted;
}

/* A session that is not current exists only while it has claims. */
static void leave_session(struct applying *applying, const struct session *session)
{
    if (!session->current && !session->claims_count && !session->waiters_count)
        applying->session_emptied = true;
}

static void end_claim(struct applying *applying, uint32_t slot, enum effect_cause cause,
                      bool unclean, bool same_boot)
{
    struct lock_table *table = applying->table;
    struct claim *claim = claim_at(table, slot);
    struct claim gone = *claim;
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    uint8_t before = lock_table__counted(table, claim, claim->file);
    char name[LIMIT_NAME_BYTES];
    struct effect effect = effect_of(table, EFFECT_ENDED, cause, claim, name);
    effect.unclean = unclean;
    effect.same_boot = same_boot;
    applying->sink(applying->context, &effect);
    lock_table__unsettle(applying, claim->file);

    lock_table__remove_pieces(table, claim);
    if (claim->holding)
        lock_table__leave_holding(table, claim->holding);
    struct file *file = file_at(table, claim->file);
    struct lock *lock = lock_at(table, file->lock);
    count_in_lock(table, lock, -1, 0);
    lock_table__lock_modified(lock, applying->command);
    file->claims_count--;
    if (file->create_claim == slot)
        file->create_claim = 0;
    list_remove(&table->claims, in_lock, &lock->claims, slot);
    list_remove(&table->claims, in_file, &file->claims, slot);
    struct session *session = session_at(table, claim->session);
    session->claims_count--;
    list_remove(&table->claims, in_session, &session->claims, slot);
    leave_session(applying, session);
    index_remove(&table->claims_by_token, hash_number(claim->order), slot);
    index_remove(&table->claims_by_handle,
                 lock_table__handle_hash(claim->session, claim->handle, claim->kind), slot);
    if (claim->kind == CLAIM_FCNTL)
        index_remove(&table->claims_by_owner,
                     lock_table__fcntl_hash(claim->session, claim->owner, claim->file), slot);
    index_remove(&table->claims_by_actor, lock_table__actor_hash(claim), slot);
    claim->kind = 0;
    slab_give(&table->claims, slot);
    lock_table__count_owner(queue, before, lock_table__counted(table, &gone, gone.file));
}

static void remove_waiter(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    struct claim *waiter = waiter_at(table, slot);
    struct file *file = file_at(table, waiter->file);
    struct lock *lock = lock_at(table, file->lock);
    struct queue *queue = lock_table__queue_of(table, waiter->file, waiter->kind);
    lock_table__unsettle(applying, waiter->file);
    count_in_lock(table, lock, 0, -1);
    file->waiters_count--;
    queue->bypass_count -= waiter->may_bypass_queue;
    list_remove(&table->waiters, in_queue, &queue->waiters, slot);
    list_remove(&table->waiters, in_lock, &lock->waiters, slot);
    struct session *session = session_at(table, waiter->session);
    session->waiters_count--;
    list_remove(&table->waiters, in_session, &session->waiters, slot);
    leave_session(applying, session);
    index_remove(&table->waiters_by_position, hash_number(waiter->order), slot);
    index_remove(&table->waiters_by_handle,
                 lock_table__handle_hash(waiter->session, waiter->handle, waiter->kind), slot);
    index_remove(&table->waiters_by_actor, lock_table__actor_hash(waiter), slot);
    lock_table__remove_waiting_piece(table, waiter);
    lock_table__refund(table, waiter->account, POOL_WAITERS, 1);
    table->closers -= waiter->deadlock;
    waiter->kind = 0;
    slab_give(&table->waiters, slot);
}

static void drop_waiter(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    lock_table__emit(applying, EFFECT_DROPPED, cause, waiter_at(applying->table, slot));
    remove_waiter(applying, slot);
}

uint32_t lock_table__put_waiter(struct lock_table *table, const struct claim *from)
{
    struct queue *queue = lock_table__queue_of(table, from->file, from->kind);
    uint32_t slot = slab_take(&table->waiters);
    assert(slot);
    struct claim *waiter = waiter_at(table, slot);
    *waiter = *from;
    struct file *file = file_at(table, waiter->file);
    struct lock *lock = lock_at(table, file->lock);
    count_in_lock(table, lock, 0, 1);
    file->waiters_count++;
    queue->bypass_count += waiter->may_bypass_queue;
    list_append(&table->waiters, in_queue, &queue->waiters, slot);
    list_append(&table->waiters, in_lock, &lock->waiters, slot);
    struct session *session = session_at(table, waiter->session);
    session->waiters_count++;
    list_append(&table->waiters, in_session, &session->waiters, slot);
    index_add(&table->waiters_by_position, hash_number(waiter->order), slot);
    index_add(&table->waiters_by_handle,
              lock_table__handle_hash(waiter->session, waiter->handle, waiter->kind), slot);
    index_add(&table->waiters_by_actor, lock_table__actor_hash(waiter), slot);
    lock_table__add_waiting_piece(table, slot);
    lock_table__charge(table, waiter->account, POOL_WAITERS, 1);
    table->closers += waiter->deadlock;
    return slot;
}

uint32_t lock_table__enqueue(struct applying *applying, const struct claim *request)
{
    struct claim waiter = *request;
    waiter.order = applying->table->next_id++;
    uint32_t slot = lock_table__put_waiter(applying->table, &waiter);
    if (waiter.deadlock)
        lock_table__emit(applying, EFFECT_DEADLOCK, CAUSE_NONE, waiter_at(applying->table, slot));
    return slot;
}

/* Who is next */

static uint32_t limit_of(const struct lock_table *table, uint32_t file)
{
    return lock_at(table, file_at(table, file)->lock)->limit;
}

bool lock_table__is_passed_over(const struct lock_table *table, const struct claim *waiter)
{
    return session_at(table, waiter->session)->suspect;
}

bool lock_table__is_waited_for(const struct lock_table *table, const struct queue *queue)
{
    uint32_t slot = queue->waiters.head;
    while (slot && lock_table__is_passed_over(table, waiter_at(table, slot)) &&
           !FS_MUTANT(SUSPECT_BLOCKS))
        slot = waiter_at(table, slot)->in_queue.next;
    return slot != 0;
}

/* FIFO order among waiters: the first one that can be granted now, or 0. If the head of the queue
 * must wait, only waiters that may bypass it are considered. Waiters of suspect sessions are
 * skipped. */
static uint32_t next_in_turn(const struct lock_table *table, const struct queue *queue)
{
    bool head = true;
    for (uint32_t slot = queue->waiters.head; slot && (head || queue->bypass_count);
         slot = waiter_at(table, slot)->in_queue.next) {
        const struct claim *waiter = waiter_at(table, slot);
        if (lock_table__is_passed_over(table, waiter) && !FS_MUTANT(SUSPECT_GRANTED)) {
            head = head && !FS_MUTANT(SUSPECT_BLOCKS);
            continue;
        }
        if (head || waiter->may_bypass_queue) {
            struct grant_check check =
                lock_table__check_grant(table, queue, limit_of(table, waiter->file), waiter);
            if (check.compatible && (head || check.may_bypass_queue || waiter->bypasses_queue))
                return slot;
        }
        head = false;
    }
    return 0;
}

uint32_t lock_table__held_already(const struct lock_table *table, const struct claim *request,
                                  uint32_t file)
{
    if (request->kind == CLAIM_FCNTL)
        return lock_table__held_by_one(
            table, lock_table__holding(table, request->session, request->owner, file), request);
    if (request->kind != CLAIM_FLOCK)
        return 0;
    uint32_t slot = lock_table__flock_of(table, request->session, request->handle);
    if (FS_MUTANT(DOWNGRADE_RELEASES) && slot && claim_at(table, slot)->mode != request->mode)
        return 0;
    return slot && claim_at(table, slot)->mode >= request->mode ? slot : 0;
}

/* The claim keeps its token, its lease and its content, so there is nothing that could fail or that
 * a CANCEL would have to undo. */
static void downgrade(struct applying *applying, struct claim *claim)
{
    struct lock_table *table = applying->table;
    const uint8_t before = lock_table__counted(table, claim, claim->file);
    lock_table__share_piece(table, claim->pieces.head);
    lock_table__judge_mode(table, claim);
    lock_table__count_owner(lock_table__queue_of(table, claim->file, claim->kind), before,
                            lock_table__counted(table, claim, claim->file));
    lock_table__unsettle(applying, claim->file);
    lock_table__emit(applying, EFFECT_DOWNGRADED, CAUSE_NONE, claim);
}

bool lock_table__confirm_held(struct applying *applying, uint32_t held, const struct claim *request)
{
    struct claim *claim = claim_at(applying->table, held);
    const bool downgrades = request->kind == CLAIM_FLOCK && claim->mode != request->mode;
    if (downgrades)
        downgrade(applying, claim);
    else if (request->kind == CLAIM_FCNTL)
        lock_table__confirm(applying->table, claim->holding, request->start, request->end);
    return downgrades;
}

static void drop_ownerless_content(struct lock_table *table, uint32_t file)
{
    if (!file_at(table, file)->claims_count)
        lock_table__content_resize(table, file, 0);
}

/* Grants a waiter. Returns whether that may allow others to be granted. */
static bool grant_waiter(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    struct claim request = *waiter_at(table, slot);
    bool replaces_flock = false;
    remove_waiter(applying, slot);
    uint32_t held = lock_table__held_already(table, &request, request.file);
    if (held) {
        const bool downgraded = lock_table__confirm_held(applying, held, &request);
        emit_already_held(applying, &request, claim_at(table, held));
        return downgraded;
    }
    /* An upgrade by flock is a release and a new request. One by fcntl is not. */
    if (request.kind == CLAIM_FLOCK) {
        uint32_t older = lock_table__flock_of(table, request.session, request.handle);
        replaces_flock = older != 0;
        if (older)
            lock_table__end_claim(applying, older, CAUSE_CONVERTED);
        drop_ownerless_content(table, request.file);
    }
    const int64_t queued_ms = request.stamp_ms;
    request.stamp_ms = applying->command->stamp_ms;
    struct granted granted = lock_table__grant(applying, &request);
    emit_granted(applying, claim_at(table, granted.slot), queued_ms, granted.converted);
    return granted.helps || replaces_flock;
}

/* Whether a waiter is behind one of the earlier waiters in a tree, which stay in the queue. */
static bool is_behind(const struct lock_table *table, const struct queue *queue, uint32_t tree,
                      const struct claim *waiter)
{
    uint32_t slot = 0;
    while (!waiter->bypasses_queue &&
           (slot = ranges_next(&table->pieces, RANGE_OF_QUEUE, tree, slot, waiter->start,
                               waiter->end, waiter->mode == CLAIM_SHARED))) {
        const struct range *range = &piece_at(table, slot)->range;
        if (!lock_table__owns_within(table, queue, waiter, range->start, range->end))
            return true;
    }
    return false;
}

/* Grants waiters for ranges of bytes, in order. Returns true if it must be called again, because a
 * grant may help waiters before it. */
static bool advance_ranges(struct applying *applying, const struct queue *queue, uint32_t limit)
{
    struct lock_table *table = applying->table;
    uint32_t tree = 0;
    uint32_t next;
    for (uint32_t slot = queue->waiters.head; slot; slot = next) {
        const struct claim *waiter = waiter_at(table, slot);
        next = waiter->in_queue.next;
        bool passed_over = lock_table__is_passed_over(table, waiter);
        if (passed_over && !FS_MUTANT(SUSPECT_GRANTED)) {
            if (FS_MUTANT(SUSPECT_BLOCKS))
                ranges_insert(&table->pieces, RANGE_OF_QUEUE, &tree, waiter->pieces.head);
            continue;
        }
        if (lock_table__check_grant(table, queue, limit, waiter).compatible &&
            !is_behind(table, queue, tree, waiter)) {
            if (grant_waiter(applying, slot))
                return true;
            continue;
        }
        ranges_insert(&table->pieces, RANGE_OF_QUEUE, &tree, waiter->pieces.head);
    }
    return false;
}

static void advance(struct applying *applying, struct queue *queue)
{
    struct lock_table *table = applying->table;
    while (queue->waiters.head) {
        const struct claim *head = waiter_at(table, queue->waiters.head);
        if (is_delayed(table, file_at(table, head->file)->lock, queue))
            return;
        uint32_t limit = limit_of(table, head->file);
        if (has_ranges(queue, limit, head)) {
            if (!advance_ranges(applying, queue, limit))
                return;
            continue;
        }
        uint32_t slot = next_in_turn(table, queue);
        if (!slot)
            return;
        grant_waiter(applying, slot);
    }
}

/* For each file that somebody has left: first its content ends if nobody holds it, then the next
 * waiters are granted, then the file itself ends if nobody needs it. */
void lock_table__settle(struct applying *applying)
{
    struct lock_table *table = applying->table;
    uint32_t slot;
    for (slot = applying->unsettled.head; slot; slot = file_at(table, slot)->in_unsettled.next)
        drop_ownerless_content(table, slot);
    while ((slot = applying->unsettled.head)) {
        advance(applying, lock_table__queue_of(table, slot, CLAIM_FLOCK));
        advance(applying, &file_at(table, slot)->fcntl_queue);
        list_remove(&table->files, in_unsettled, &applying->unsettled, slot);
        file_at(table, slot)->unsettled = false;
        lock_table__file_drop_unused(table, slot);
    }
}

void lock_table__limit_raised(struct applying *applying, uint32_t lock)
{
    /* A resource that is a file has no limit to raise. */
    if (lock_at(applying->table, lock)->limit)
        advance(applying, &lock_at(applying->table, lock)->queue);
}

void lock_table__unsettle_waits(struct applying *applying, uint32_t session)
{
    struct lock_table *table = applying->table;
    uint32_t slot = session_at(table, session)->waiters.head;
    for (; slot; slot = waiter_at(table, slot)->in_session.next)
        lock_table__unsettle(applying, waiter_at(table, slot)->file);
}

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

/* Ending */

void lock_table__end_claim(struct applying *applying, uint32_t slot, enum effect_cause cause)
{
    end_claim(applying, slot, cause, false, false);
}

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
    uint32_t holding = lock_table__holding(table, applying->session, owner, file);
    if (!lock_table__holds_some(table, holding, start, end))
        return 0;
    if (!lock_table__can_cut(table, holding, start, end, true) ||
        (lock_table__leaves_hole(table, holding, start, end) &&
         !lock_table__may_use(applying, POOL_CLAIMS, 1)))
        return -ENOLCK;
    lock_table__cut_out(applying, holding, start, end);
    return 0;
}

void lock_table__drop_waits(struct applying *applying, uint32_t session, enum effect_cause cause)
{
    const struct session *waiting = session_at(applying->table, session);
    while (waiting->waiters.head)
        drop_waiter(applying, waiting->waiters.head, cause);
}

void lock_table__drop_waits_of(struct applying *applying, uint32_t session, uint64_t handle,
                               enum effect_cause cause)
{
    uint32_t slot;
    while ((slot = lock_table__waiter_of(applying->table, session, handle, 0)))
        drop_waiter(applying, slot, cause);
}

void lock_table__end_handle(struct applying *applying, uint32_t session, uint64_t handle,
                            enum effect_cause cause)
{
    struct lock_table *table = applying->table;
    lock_table__drop_waits_of(applying, session, handle, cause);
    uint32_t slot;
    while ((slot = lock_table__claim_of(table, session, handle, 0)))
        lock_table__end_claim(applying, slot, cause);
}

bool lock_table__end_seq(struct applying *applying, uint64_t handle, uint64_t seq)
{
    struct lock_table *table = applying->table;
    if (!seq)
        return false; /* no command has this number */
    uint32_t slot = 0;
    while ((slot = lock_table__waiter_of(table, applying->session, handle, slot)))
        if (waiter_at(table, slot)->seq == seq) {
            drop_waiter(applying, slot, CAUSE_CANCELLED);
            return true;
        }
    while ((slot = lock_table__claim_of(table, applying->session, handle, slot)))
        if (claim_at(table, slot)->seq == seq) {
            if (claim_at(table, slot)->kind == CLAIM_FCNTL)
                lock_table__give_up(applying, slot);
            else
                lock_table__end_claim(applying, slot, CAUSE_CANCELLED);
            return true;
        }
    return false;
}

uint32_t lock_table__delay_by_id(const struct lock_table *table, uint64_t id)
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
        /* It keeps the file, and there are only as many of these as claims and waiters. */
        lock_table__charge(table, file_at(table, delay->file)->account, POOL_CLAIMS, 1);
    }
    lock->delays_count++;
    return slot;
}

/* Returns whose it was. */
static struct queue *remove_delay(struct lock_table *table, uint32_t slot)
{
    const struct delay *delay = delay_at(table, slot);
    struct lock *lock = lock_at(table, delay->lock);
    struct queue *queue = delay->file ? &file_at(table, delay->file)->queue : &lock->queue;
    assert(queue->delay == slot);
    queue->delay = 0;
    if (delay->file) {
        file_at(table, delay->file)->fcntl_queue.delay = 0;
        lock_table__refund(table, file_at(table, delay->file)->account, POOL_CLAIMS, 1);
    }
    lock->delays_count--;
    list_remove(&table->delays, offsetof(struct delay, links), &table->delays_in_order, slot);
    index_remove(&table->delays_by_id, hash_number(delay->id), slot);
    slab_give(&table->delays, slot);
    return queue;
}

/* Delays a file of a lock, or the whole lock if `file` is 0. Completes and reports `effect`. */
static void add_delay(struct applying *applying, uint32_t lock, uint32_t file, struct effect effect)
{
    struct lock_table *table = applying->table;
    const struct delay delay = {
        .id = table->next_id++,
        .stamp_ms = applying->command->stamp_ms,
        .delay_ms = lock_at(table, lock)->delay_ms,
        .lock = lock,
        .file = file,
    };
    const uint32_t slot = lock_table__put_delay(table, &delay);
    assert(slot); /* as many as resources */
    effect.type = EFFECT_DELAYED;
    effect.token = delay.id;
    effect.lock = lock_at(table, lock)->id;
    applying->sink(applying->context, &effect);
}

/* Begins the delay of a resource after a claim has ended unclean. */
static void begin_delay(struct applying *applying, const struct claim *claim)
{
    struct lock_table *table = applying->table;
    uint32_t lock_slot = file_at(table, claim->file)->lock;
    struct lock *lock = lock_at(table, lock_slot);
    struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    if (!lock->delay_ms ||
        (queue->delay && delay_at(table, queue->delay)->id >= applying->first_id))
        return;
    /* Each unclean end counts in full, so a new delay replaces an older one. */
    const uint64_t gives_way = queue->delay ? delay_at(table, queue->delay)->id : 0;
    if (queue->delay)
        remove_delay(table, queue->delay);
    const struct session *session = session_at(table, claim->session);
    add_delay(applying, lock_slot, lock->limit ? 0 : claim->file,
              (struct effect){
                  .node = session->node, .incarnation = session->incarnation, .target = gives_way});
}

void lock_table__count_quarantine(struct applying *applying, uint32_t left_ms)
{
    struct lock_table *table = applying->table;
    if (table->quarantine_ms && !left_ms) {
        for (uint32_t slot = lock_table__lock(table, LOCK_TABLE_ROOT); slot;
             slot = lock_table__walk(table, slot))
            if (lock_at(table, slot)->delay_ms && !lock_at(table, slot)->queue.delay)
                add_delay(applying, slot, 0, (struct effect){0});
    }
    lock_table__shorten_quarantine(applying, left_ms);
}

void lock_table__end_unclean(struct applying *applying, uint32_t slot, enum effect_cause cause,
                             bool same_boot)
{
    lock_table__count_loss(applying->table, claim_at(applying->table, slot));
    begin_delay(applying, claim_at(applying->table, slot));
    end_claim(applying, slot, cause, true, same_boot);
}

void lock_table__end_delay(struct applying *applying, uint64_t id)
{
    struct lock_table *table = applying->table;
    uint32_t slot = lock_table__delay_by_id(table, id);
    if (!slot)
        return;
    struct delay delay = *delay_at(table, slot);
    struct queue *queue = remove_delay(table, slot);
    const struct lock *lock = lock_at(table, delay.lock);
    if (delay.file) {
        lock_table__unsettle(applying, delay.file);
    } else if (lock->limit) {
        advance(applying, queue);
    } else {
        for (slot = lock->waiters.head; slot; slot = waiter_at(table, slot)->in_lock.next)
            lock_table__unsettle(applying, waiter_at(table, slot)->file);
    }
}
