/*
 * Applies ACQUIRE: decides whether a request for a claim is granted, queued or refused. A refused
 * O_EXCL request fails with EEXIST, and a refused flock or fcntl request with EWOULDBLOCK.
 */
#include <errno.h>
#include <string.h>

#include "fs/state/lock_table_internal.h"
#include "fs/wire/format.h"

/* Whether a handle has a claim or a waiter on a file other than `file`. */
static bool is_elsewhere(const struct lock_table *table, uint32_t session, uint64_t handle,
                         uint32_t file)
{
    uint32_t claim = lock_table__claim_of(table, session, handle, 0);
    uint32_t waiter = lock_table__waiter_of(table, session, handle, 0);
    return (claim && claim_at(table, claim)->file != file) ||
           (waiter && waiter_at(table, waiter)->file != file);
}

/* Checks the user's quota and the file's limit on ranges. A request that only changes the mode of a
 * claim needs no additional room. */
static bool admit_claim(struct applying *applying, const struct claim *request, uint32_t range_set)
{
    const struct lock_table *table = applying->table;
    const bool converts = range_set &&
                          !lock_table__new_bounds(table, range_set, request->start, request->end) &&
                          lock_table__frees_a_claim(table, range_set, request->start, request->end);
    return (request->kind != CLAIM_FCNTL ||
            lock_table__file_has_room(table, request->file, !converts)) &&
           (converts || lock_table__admit(applying, POOL_CLAIMS, 1));
}

static bool admit_grant(struct applying *applying, const struct claim *request, uint32_t file)
{
    const struct lock_table *table = applying->table;
    uint32_t range_set = request->kind == CLAIM_FCNTL
                             ? lock_table__range_set(table, request->session, request->owner, file)
                             : 0;
    return (table->claims.used < table->limits.claims ||
            lock_table__frees_a_claim(table, range_set, request->start, request->end)) &&
           lock_table__can_cut(table, range_set, request->start, request->end, false) &&
           admit_claim(applying, request, range_set);
}

/* Checks that there is room to queue a request. Quotas are not checked again when a waiter is
 * granted. So the user's quota of claims must have room now for all of that user's waiters, and
 * likewise for a learner's quota. */
static bool admit_wait(struct applying *applying)
{
    const struct lock_table *table = applying->table;
    const uint64_t waiting = lock_table_used_by(table, applying->command->account, POOL_WAITERS);
    return table->waiters.used < table->limits.waiters &&
           table->claims.used + table->waiters.used < table->claims.capacity &&
           lock_table__can_wait_for_range(table) && lock_table__admit(applying, POOL_WAITERS, 1) &&
           lock_table__admit(applying, POOL_CLAIMS, waiting + 1) &&
           (!lock_table__sender(applying).learner ||
            lock_table__admit_for(applying, 0, POOL_CLAIMS,
                                  session_at(table, applying->session)->waiters_count + 1));
}

/* Returns the file of a request, and creates it if `file` is 0. Returns 0 if there is no room for
 * its name. */
static uint32_t make_file_if_new(struct applying *applying, uint32_t lock, uint32_t file)
{
    const struct span name = applying->command->name;
    if (!file && !lock_table__admit(applying, POOL_NAMES, name.len))
        return 0;
    if (!applying->command->claim.by_reader)
        lock_table__lock_requested(applying);
    return file ? file
                : lock_table__make_file(applying->table, lock, name, lock_table__sender(applying));
}

/* Builds the request that the command describes. The caller fills in `comm`. */
static struct claim request_of(const struct applying *applying, uint32_t lock)
{
    const struct command *command = applying->command;
    const uint64_t opened = lock_table__opened_id(applying);
    const bool may_nest = command->claim.kind == CLAIM_FLOCK;
    const uint32_t outer = may_nest && command->claim.outer_token
                               ? lock_table__claim(applying->table, command->claim.outer_token)
                               : 0;
    return (struct claim){
        .outer_token = outer && claim_at(applying->table, outer)->session == applying->session
                           ? command->claim.outer_token
                           : 0,
        .yields = may_nest && command->claim.yields,
        .recreated = opened == inode_of_lock_name(command->name) ? 0 : opened,
        .handle = command->handle,
        .seq = command->seq,
        .owner = command->claim.kind == CLAIM_FCNTL ? command->claim.owner : 0,
        .process_start = command->process.start,
        .opener_start = command->claim.opener.start,
        .pid_namespace = command->pid_namespace,
        .stamp_ms = command->stamp_ms,
        .pid = command->process.pid,
        .opener_pid = command->claim.opener.pid,
        .shows_opener = command->claim.shows_opener,
        .uid = command->uid,
        .real_user = lock_table_has_format(applying->table, FORMAT_REAL_USERS)
                         ? command->claim.real_user
                         : 0,
        .charged_user = lock_table__sender(applying),
        .ttl_ms = command->claim.ttl_ms,
        .ttl_is_chosen =
            command->claim.ttl_is_chosen && is_valid_ttl(applying->table, command->claim.ttl_ms),
        .session = (uint16_t)applying->session,
        .kind = (uint8_t)command->claim.kind,
        .mode = (uint8_t)command->claim.mode,
        .bypasses_queue = lock_table__may_bypass_queue(applying, lock),
        .start = command->claim.kind == CLAIM_FCNTL ? command->claim.range_start : 0,
        .end = command->claim.kind == CLAIM_FCNTL ? command->claim.range_end : UINT64_MAX,
    };
}

static int report_claim(struct applying *applying, const struct claim *claim)
{
    applying->result.token = claim->order;
    applying->result.ttl_ms = claim->ttl_ms;
    return 0;
}

/* Completes a request for a lock that the requester already holds through the claim `held`. The
 * result has that claim's token. */
static int find_held(struct applying *applying, uint32_t held, const struct claim *request)
{
    struct lock_table *table = applying->table;
    const struct claim *claim = claim_at(table, held);
    if (request->kind == CLAIM_FCNTL &&
        (!lock_table__can_cut(table, claim->range_set, request->start, request->end, false) ||
         (lock_table__new_bounds(table, claim->range_set, request->start, request->end) &&
          (!lock_table__file_has_room(table, claim->file, 1) ||
           !lock_table__admit(applying, POOL_CLAIMS, 1)))))
        return -ENOLCK;
    lock_table__confirm_held(applying, held, request);
    applying->result.already_held = true;
    return report_claim(applying, claim);
}

/* Whether the FIFO order allows a new request to be granted: no waiter is ahead of it, except
 * waiters that are blocked by the requester's own claims. next_in_turn() in grants.c keeps the
 * order among requests that are already queued. */
static bool is_in_turn(struct applying *applying, const struct queue *queue, uint32_t limit,
                       const struct claim *request, bool may_bypass, bool waits)
{
    const struct lock_table *table = applying->table;
    if (request->kind == CLAIM_CREATE)
        return !may_bypass && !lock_table__has_active_waiters(table, queue);
    if (request->bypasses_queue)
        return true;
    /* POSIX allows F_SETLK to fail only because of a held lock, never because of a waiter. */
    if (request->kind == CLAIM_FCNTL && !waits)
        return true;
    if (!has_ranges(queue, limit, request))
        return may_bypass || !lock_table__has_active_waiters(table, queue);
    return !lock_table__is_behind(applying, queue, request, 0);
}

/* Queues a request, unless it would certainly deadlock or there is no room. `in_cycle` means that
 * the request closes a cycle of waits, though perhaps only because of the FIFO order. */
static int wait_in_line(struct applying *applying, struct claim *request, uint32_t lock,
                        const struct queue *queue, bool in_cycle)
{
    struct lock_table *table = applying->table;
    const uint32_t limit = lock_at(table, lock)->limit;
    const uint32_t waiting = limit           ? lock_at(table, lock)->waiters_count
                             : request->file ? file_at(table, request->file)->waiters_count
                                             : 0;
    if ((waiting >= LIMIT_RANGE_WAITERS && has_ranges(queue, limit, request)) ||
        (request->kind == CLAIM_FCNTL && !lock_table__file_has_room(table, request->file, 1)))
        return -ENOLCK;
    if (in_cycle && request->kind == CLAIM_FCNTL &&
        lock_table__closes_cycle(table, queue, lock, request, CYCLE_BY_FCNTL))
        return -EDEADLK;
    request->deadlock =
        in_cycle && lock_table__closes_cycle(table, queue, lock, request, CYCLE_BY_CLAIMS);
    if (!admit_wait(applying) || !(request->file = make_file_if_new(applying, lock, request->file)))
        return -ENOLCK;
    request->is_standby = applying->command->claim.is_standby;
    request->label = lock_table__take_label(applying);
    uint32_t waiter = lock_table__enqueue(applying, request);
    if (in_cycle)
        lock_table__bypass_cycle(applying, waiter);
    applying->result.queued = true;
    return 0;
}

/* Whether a request can be granted now. `check` is the result of lock_table__check_grant(). */
static bool is_free(struct applying *applying, const struct queue *queue, uint32_t lock,
                    const struct claim *request, struct grant_check check, bool waits)
{
    const struct lock_table *table = applying->table;
    const uint32_t limit = lock_at(table, lock)->limit;
    bool creates = request->kind == CLAIM_CREATE;
    /* Refuse O_EXCL for a file that has a claim, because such a file already exists. */
    bool exists = creates && request->file && file_at(table, request->file)->claims_count;
    return check.compatible && !exists && !is_delayed(table, lock, queue) &&
           is_in_turn(applying, queue, limit, request, check.may_bypass_queue, waits);
}

bool lock_table_would_refuse(const struct lock_table *table, const struct command *acquire)
{
    const uint32_t lock = lock_table__lock(table, acquire->lock);
    if (!lock || lock_table__child(table, lock, acquire->name))
        return false;
    const bool by_fcntl = acquire->claim.kind == CLAIM_FCNTL;
    const struct claim request = {
        .session = (uint16_t)lock_table__session_of(table, acquire->node, acquire->incarnation),
        .handle = acquire->handle,
        .owner = by_fcntl ? acquire->claim.owner : 0,
        .kind = (uint8_t)acquire->claim.kind,
        .mode = (uint8_t)acquire->claim.mode,
        .file = lock_table__file(table, lock, acquire->name),
        .start = by_fcntl ? acquire->claim.range_start : 0,
        .end = by_fcntl ? acquire->claim.range_end : UINT64_MAX};
    if (!has_bytes(lock_at(table, lock)->limit) && !is_whole(request.start, request.end))
        return false;
    /* Return false if an fcntl owner already holds what it requests, or if the handle of a flock
     * request already has a flock claim. In the second case the command must be applied, because
     * even a refused upgrade ends the shared claim. */
    if (by_fcntl ? lock_table__held_already(table, &request, request.file)
                 : lock_table__flock_of(table, request.session, request.handle))
        return false;
    return !lock_table__fits(table, lock, request.file, &request) ||
           is_delayed(table, lock, lock_table__queue_for(table, lock, request.file, request.kind));
}

int lock_table__acquire(struct applying *applying)
{
    struct lock_table *table = applying->table;
    const struct command *command = applying->command;
    uint32_t lock = lock_table__lock(table, command->lock);
    if (!lock || lock_table__child(table, lock, command->name))
        return -ESTALE;
    const int unlockable = lock_table__check_lockable(applying, lock_at(table, lock));
    if (unlockable)
        return unlockable;
    uint32_t file = lock_table__file(table, lock, command->name);
    uint32_t limit = lock_at(table, lock)->limit;
    struct claim request = request_of(applying, lock);
    memcpy(request.comm, command->process.comm, sizeof request.comm);
    if (is_elsewhere(table, applying->session, command->handle, file) ||
        (!has_bytes(limit) && !is_whole(request.start, request.end)))
        return -EINVAL;

    uint32_t older;
    uint32_t held;
    /* A flock upgrade first ends the handle's shared claim. Check again afterwards, because ending
     * the claim may grant a waiter that another thread has queued through the same handle. */
    while (!(held = lock_table__held_already(table, &request, file)) &&
           request.kind == CLAIM_FLOCK &&
           (older = lock_table__flock_of(table, request.session, request.handle))) {
        lock_table__end_claim(applying, older, CAUSE_CONVERTED);
        lock_table__settle(applying);
        file = lock_table__file(table, lock, command->name);
    }
    if (held)
        return find_held(applying, held, &request);

    const struct queue *queue = lock_table__queue_for(table, lock, file, request.kind);
    request.file = file;
    struct grant_check check = lock_table__check_grant(table, queue, limit, &request);
    bool free = is_free(applying, queue, lock, &request, check, command->claim.wait);
    /* If only the FIFO order blocks the request, and the waiters ahead are themselves waiting for
     * the requester, grant it at once. */
    bool in_cycle = !free && request.kind != CLAIM_CREATE &&
                    (command->claim.wait || check.compatible) &&
                    lock_table__closes_cycle(table, queue, lock, &request, CYCLE_BY_TURNS);
    free = free || (in_cycle && check.compatible && !is_delayed(table, lock, queue));
    request.may_bypass_queue = check.may_bypass_queue || request.bypasses_queue;
    if (!free && command->claim.wait && request.kind != CLAIM_CREATE)
        return wait_in_line(applying, &request, lock, queue, in_cycle);
    if (!free)
        return request.kind == CLAIM_CREATE ? -EEXIST : -EWOULDBLOCK;
    if (!admit_grant(applying, &request, file) ||
        !(request.file = make_file_if_new(applying, lock, file)))
        return -ENOLCK;

    request.label = lock_table__take_label(applying);
    struct granted granted = lock_table__grant(applying, &request);
    if (request.kind == CLAIM_CREATE) {
        struct file *made = file_at(table, request.file);
        made->permissions =
            (struct permissions){command->claim.file_mode & 07777, command->uid, command->gid};
        made->stamp_ms = command->stamp_ms;
    }
    applying->result.converted = granted.converted;
    return report_claim(applying, claim_at(table, granted.slot));
}
