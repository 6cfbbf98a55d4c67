/*
 * Grants claims, and decides which waiter is next. Waiters are served in FIFO order, except that
 * one whose owner already holds something may bypass the queue. The waiters of a *suspect* session,
 * which the leader has not heard from recently, are skipped.
 *
 * To bound the time that one command takes, the work is counted in steps, which depend only on the
 * replicated state (rule C28). After LIMIT_GRANT_STEPS steps, a command defers its remaining
 * grants. A single pass over a queue also stops after that many steps, and the waiters that it has
 * not reached wait until earlier ones have left.
 */
#include "fs/state/lock_table_internal.h"

static const size_t in_unsettled = offsetof(struct file, in_unsettled);

/* Visiting a waiter costs one step, and a search in a tree or index costs this many. */
enum { SEARCH_STEPS = 16 };

/* Whether more than LIMIT_GRANT_STEPS steps were taken since `grant_steps` had the value `from`. */
static bool is_spent(const struct applying *applying, uint64_t from)
{
    return applying->grant_steps - from > LIMIT_GRANT_STEPS;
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

/* Lets a waiter bypass `queue`, because the waiter's owner now holds a claim on that resource.
 * Returns false, and leaves the waiter unchanged, if it is in another queue. */
static bool mark_holder(struct applying *applying, struct claim *waiter, const struct queue *queue)
{
    applying->grant_steps += SEARCH_STEPS / 4;
    if (lock_table__queue_of(applying->table, waiter->file, waiter->kind) != queue)
        return false;
    allow_bypass(applying, waiter);
    return true;
}

/* Lets the waiters with the same handle or owner as the new `claim` bypass that claim's queue.
 * Returns whether the queue has any such waiter. */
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
           (slot = lock_table__next_of_actor(table, &table->waiters_by_actor, claim, slot)))
        any |= mark_holder(applying, waiter_at(table, slot), queue);
    return any;
}

struct granted lock_table__grant(struct applying *applying, const struct claim *request)
{
    struct lock_table *table = applying->table;
    struct claim claim = *request;
    struct lock *lock = lock_at(table, file_at(table, claim.file)->lock);
    claim.order = ++table->token;
    if (lock->ttl_ms)
        claim.ttl_ms = lock->ttl_ms;
    else if (table->settings.ttl_ms && !claim.ttl_is_chosen)
        claim.ttl_ms = table->settings.ttl_ms;
    claim.may_bypass_queue = claim.bypasses_queue = claim.deadlock = claim.ttl_is_chosen = false;
    claim.is_standby = claim.yields = false;
    session_at(table, claim.session)->silent_ms = 0;
    lock->last_token = claim.order;
    lock_table__touch_lock(lock, applying->command);

    struct granted granted = {0};
    if (claim.kind == CLAIM_FCNTL) {
        struct list ranges;
        uint32_t range_set = lock_table__ref_range_set(table, &claim, claim.order);
        /* Give the new claim at least the TTL of the claims that it replaces on these bytes. The
         * holder's node relies on their TTL until it learns of the new claim. */
        uint32_t ttl_ms = lock_table__ttl_within(table, range_set, claim.start, claim.end);
        if (ttl_ms > claim.ttl_ms)
            claim.ttl_ms = ttl_ms;
        granted.converted = lock_table__replace_range(applying, range_set, &claim, &ranges);
        granted.slot = lock_table__put_claim(table, &claim, claim.order);
        lock_table__unref_range_set(table, range_set); /* the new claim now keeps the set alive */
        lock_table__give_ranges(table, granted.slot, ranges);
    } else {
        granted.slot = lock_table__put_claim(table, &claim, 0);
        struct byte_range byte_range = {
            .range = {.end = UINT64_MAX, .exclusive = claim.mode == CLAIM_EXCLUSIVE}};
        lock_table__add_range(table, granted.slot, &byte_range);
        lock_table__give_number(table, granted.slot);
    }
    granted.may_unblock =
        allow_bypasses(applying, claim_at(table, granted.slot)) || granted.converted;
    return granted;
}

bool lock_table__is_skipped(const struct lock_table *table, const struct claim *waiter)
{
    return session_at(table, waiter->session)->suspect;
}

bool lock_table__has_active_waiters(const struct lock_table *table, const struct queue *queue)
{
    uint32_t slot = queue->waiters.head;
    while (slot && lock_table__is_skipped(table, waiter_at(table, slot)))
        slot = waiter_at(table, slot)->in_queue.next;
    return slot != 0;
}

/* Checks whether a waiter conflicts with existing claims, and adds the cost of the check to
 * `grant_steps`. The cost grows with the byte ranges that the waiter's owner already holds, because
 * the check has to skip them. */
static struct grant_check check_waiter(struct applying *applying, const struct queue *queue,
                                       const struct claim *waiter)
{
    const struct lock_table *table = applying->table;
    const uint32_t fcntl_ranges = file_at(table, waiter->file)->fcntl_ranges;
    uint64_t ranges = 1;
    if (waiter->kind == CLAIM_FCNTL) {
        const uint32_t range_set =
            lock_table__range_set(table, waiter->session, waiter->owner, waiter->file);
        for (uint32_t slot = 0;
             (slot = lock_table__next_range(table, range_set, slot, waiter->start, waiter->end));)
            ranges += 2;
    } else if (fcntl_ranges && lock_table__claim_of(table, waiter->session, waiter->handle, 0)) {
        ranges += fcntl_ranges;
    }
    applying->grant_steps += SEARCH_STEPS * ranges;
    return lock_table__check_grant(table, queue, limit_of_file(table, waiter->file), waiter);
}

/* Returns the first waiter that can be granted now, or 0. If the head of the queue must wait, only
 * waiters that may bypass it are considered. Waiters of suspect sessions are skipped. */
static uint32_t next_in_turn(struct applying *applying, const struct queue *queue)
{
    const struct lock_table *table = applying->table;
    const uint64_t from = applying->grant_steps;
    bool head = true;
    for (uint32_t slot = queue->waiters.head;
         slot && (head || queue->bypass_count) && !is_spent(applying, from);
         slot = waiter_at(table, slot)->in_queue.next) {
        const struct claim *waiter = waiter_at(table, slot);
        applying->grant_steps++;
        if (lock_table__is_skipped(table, waiter))
            continue;
        if (head || waiter->may_bypass_queue) {
            struct grant_check check = check_waiter(applying, queue, waiter);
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
            table, lock_table__range_set(table, request->session, request->owner, file), request);
    if (request->kind != CLAIM_FLOCK)
        return 0;
    uint32_t slot = lock_table__flock_of(table, request->session, request->handle);
    return slot && claim_at(table, slot)->mode >= request->mode ? slot : 0;
}

/* Changes an exclusive flock claim to shared. It keeps its token, lease and content, so nothing can
 * fail, and a CANCEL has nothing to undo. */
static void downgrade(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    struct claim *claim = claim_at(table, slot);
    const uint8_t before = lock_table__counted_mode(table, claim, claim->file);
    lock_table__free_number(table, slot);
    lock_table__share_range(table, claim->ranges.head);
    lock_table__update_mode(claim);
    lock_table__count_owner(lock_table__queue_of(table, claim->file, claim->kind), before,
                            lock_table__counted_mode(table, claim, claim->file));
    lock_table__unsettle(applying, claim->file);
    lock_table__emit(applying, EFFECT_DOWNGRADED, CAUSE_NONE, claim);
}

bool lock_table__confirm_held(struct applying *applying, uint32_t held, const struct claim *request)
{
    const struct claim *claim = claim_at(applying->table, held);
    const bool downgrades = request->kind == CLAIM_FLOCK && claim->mode != request->mode;
    if (downgrades)
        downgrade(applying, held);
    else if (request->kind == CLAIM_FCNTL)
        lock_table__confirm_range(applying->table, claim->range_set, request->start, request->end);
    return downgrades;
}

static void drop_ownerless_content(struct lock_table *table, uint32_t file)
{
    if (!file_at(table, file)->claims_count)
        lock_table__resize_content(table, file, 0);
}

/* Reports the grant of a waiter whose owner already holds the lock. */
static void emit_already_held(struct applying *applying, const struct claim *waiter,
                              const struct claim *held)
{
    char name[LIMIT_NAME_BYTES];
    struct effect effect;
    lock_table__effect_of(applying->table, EFFECT_GRANTED, CAUSE_NONE, held, name, &effect);
    effect.seq = waiter->seq;
    effect.handle = waiter->handle;
    effect.already_held = true;
    applying->sink(applying->context, &effect);
}

static void emit_granted(struct applying *applying, const struct claim *claim, int64_t queued_ms,
                         bool converted)
{
    char name[LIMIT_NAME_BYTES];
    struct effect effect;
    lock_table__effect_of(applying->table, EFFECT_GRANTED, CAUSE_NONE, claim, name, &effect);
    effect.since_ms = queued_ms;
    effect.converted = converted;
    applying->sink(applying->context, &effect);
}

/* Grants a waiter. Returns whether that may allow others to be granted. */
static bool grant_waiter(struct applying *applying, uint32_t slot)
{
    struct lock_table *table = applying->table;
    struct claim request = *waiter_at(table, slot);
    bool replaces_flock = false;
    const uint64_t steps = LIMIT_GRANT_STEPS / lock_table_batch(table);
    applying->grant_steps += steps;
    lock_table__remove_waiter(applying, slot);
    uint32_t held = lock_table__held_already(table, &request, request.file);
    if (held) {
        lock_table__drop_label(table, request.label);
        const bool downgraded = lock_table__confirm_held(applying, held, &request);
        emit_already_held(applying, &request, claim_at(table, held));
        return downgraded;
    }
    /* For a flock upgrade, end the handle's shared claim first. Unlike an fcntl upgrade, it is a
     * release followed by a new request. */
    if (request.kind == CLAIM_FLOCK) {
        uint32_t older = lock_table__flock_of(table, request.session, request.handle);
        replaces_flock = older != 0;
        if (older)
            lock_table__end_claim(applying, older, CAUSE_CONVERTED);
        drop_ownerless_content(table, request.file);
    }
    const int64_t queued_ms = request.stamp_ms;
    request.stamp_ms = applying->command->stamp_ms;
    const uint32_t claims = table->claims.used + 1;
    struct granted granted = lock_table__grant(applying, &request);
    /* Count the steps of a grant again for each claim that this grant has replaced. */
    applying->grant_steps += steps * (claims - table->claims.used);
    emit_granted(applying, claim_at(table, granted.slot), queued_ms, granted.converted);
    return granted.may_unblock || replaces_flock;
}

bool lock_table__is_behind(struct applying *applying, const struct queue *queue,
                           const struct claim *request, uint32_t own_slot)
{
    const struct lock_table *table = applying->table;
    for (uint32_t slot = queue->waiters.head; slot != own_slot;) {
        const struct claim *earlier = waiter_at(table, slot);
        slot = earlier->in_queue.next;
        applying->grant_steps++;
        if (!ranges_overlap(earlier->start, earlier->end, request->start, request->end) ||
            (request->mode == CLAIM_SHARED && earlier->mode == CLAIM_SHARED) ||
            lock_table__is_skipped(table, earlier))
            continue;
        applying->grant_steps += SEARCH_STEPS;
        if (!lock_table__owns_within(table, queue, request, earlier->start, earlier->end))
            return true;
    }
    return false;
}

/* Grants waiters for ranges of bytes, in order. Returns true if it must be called again, because a
 * grant may have unblocked earlier waiters, or because the steps ran out after a grant. */
static bool advance_ranges(struct applying *applying, const struct queue *queue)
{
    const struct lock_table *table = applying->table;
    const uint64_t from = applying->grant_steps;
    bool has_granted = false;
    uint32_t next;
    for (uint32_t slot = queue->waiters.head; slot; slot = next) {
        const struct claim *waiter = waiter_at(table, slot);
        next = waiter->in_queue.next;
        if (is_spent(applying, has_granted ? 0 : from))
            return has_granted;
        applying->grant_steps++;
        if (lock_table__is_skipped(table, waiter) ||
            !check_waiter(applying, queue, waiter).compatible ||
            (!waiter->bypasses_queue && lock_table__is_behind(applying, queue, waiter, slot)))
            continue;
        if (grant_waiter(applying, slot))
            return true;
        has_granted = true;
    }
    return false;
}

/* Grants the waiters of one queue in order, until no more can be granted. If the steps run out, the
 * rest is deferred, but only after at least one grant, so that each later batch makes progress. */
static void grant_waiters(struct applying *applying, struct queue *queue)
{
    struct lock_table *table = applying->table;
    while (queue->waiters.head) {
        const struct claim *head = waiter_at(table, queue->waiters.head);
        const uint32_t file = head->file;
        if (is_delayed(table, file_at(table, file)->lock, queue))
            return;
        if (has_ranges(queue, limit_of_file(table, file), head)) {
            if (!advance_ranges(applying, queue))
                return;
        } else {
            const uint32_t slot = next_in_turn(applying, queue);
            if (!slot)
                return;
            grant_waiter(applying, slot);
        }
        if (is_spent(applying, 0))
            lock_table__defer_grants(applying, file);
    }
}

/* For each file that the command has marked with lock_table__unsettle(): discards its content if no
 * claim is left, grants the next waiters, and deletes the file if it is now unused. */
void lock_table__settle(struct applying *applying)
{
    struct lock_table *table = applying->table;
    uint32_t slot;
    for (slot = applying->unsettled.head; slot; slot = file_at(table, slot)->in_unsettled.next)
        drop_ownerless_content(table, slot);
    while ((slot = applying->unsettled.head)) {
        if (is_spent(applying, 0))
            lock_table__defer_grants(applying, slot);
        grant_waiters(applying, lock_table__queue_of(table, slot, CLAIM_FLOCK));
        grant_waiters(applying, &file_at(table, slot)->fcntl_queue);
        list_remove(&table->files, in_unsettled, &applying->unsettled, slot);
        file_at(table, slot)->unsettled = false;
        lock_table__unlink_after_waiters(applying, slot);
        lock_table__drop_file_if_unused(table, slot);
    }
}

void lock_table__limit_raised(struct applying *applying, uint32_t lock)
{
    /* Skip an unlimited lock: each of its files has its own queue, which the limit does not
     * affect. */
    if (lock_at(applying->table, lock)->limit)
        grant_waiters(applying, &lock_at(applying->table, lock)->queue);
}

void lock_table__end_delay(struct applying *applying, uint64_t id)
{
    struct lock_table *table = applying->table;
    uint32_t slot = lock_table_delay_slot(table, id);
    if (!slot)
        return;
    struct delay delay = *delay_at(table, slot);
    struct queue *queue = lock_table__remove_delay(table, slot);
    const struct lock *lock = lock_at(table, delay.lock);
    if (delay.file) {
        lock_table__unsettle(applying, delay.file);
    } else if (lock->limit) {
        grant_waiters(applying, queue);
    } else {
        for (slot = lock->waiters.head; slot; slot = waiter_at(table, slot)->in_lock.next)
            lock_table__unsettle(applying, waiter_at(table, slot)->file);
    }
}

/* Whether a lock or file has so many byte ranges or waiters that commands on it are expensive. If
 * only whole files are locked and no waiter may bypass the queue, the queue is cheap however long
 * it is, because only its head is examined. */
static bool is_crowded(const struct lock_table *table, uint32_t lock, uint32_t file)
{
    const struct lock *of = lock_at(table, lock);
    const struct queue *queue = lock_table__queue_for(table, lock, file, CLAIM_FLOCK);
    const uint32_t waiters = of->limit ? of->waiters_count : file_at(table, file)->waiters_count;
    return file_at(table, file)->fcntl_ranges > LIMIT_CROWD || queue->partial > LIMIT_CROWD ||
           (waiters > LIMIT_CROWD && (queue->partial || queue->bypass_count));
}

bool lock_table_may_be_expensive(const struct lock_table *table, const struct command *command)
{
    const uint32_t lock = lock_table__lock(table, command->lock);
    if (lock && command->type == COMMAND_SET_LOCK)
        return lock_at(table, lock)->claims_count > LIMIT_BATCH || is_crowded(table, lock, 0);
    if (lock && command->name.len)
        return is_crowded(table, lock, lock_table__file(table, lock, command->name));
    const uint32_t session = command->handle ? lock_table__session(table, command->node) : 0;
    if (!session)
        return false;
    uint32_t file = claim_at(table, lock_table__claim_of(table, session, command->handle, 0))->file;
    if (!file)
        file = waiter_at(table, lock_table__waiter_of(table, session, command->handle, 0))->file;
    return file && is_crowded(table, file_at(table, file)->lock, file);
}
