/* The claims of open files: how callers get them, give them back and lose them. */
#include <assert.h>

#include "fs/base/range_tree.h"
#include "requests_internal.h"

static const size_t in_handle = offsetof(struct fcntl_record, in_handle);

/* A claim that is closed so soon after its grant was probably meant to last, and its caller is
 * warned (rule A3). */
enum { SHORT_CLAIM_MS = 1000 };

/* Among more claims than this, a hidden one is assumed and not searched for. */
enum { SEARCHED_CLAIMS = 32 };

bool requests__outlives_close(enum release_mode release)
{
    return release != RELEASE_CLOSE && release != 0;
}

bool requests__is_hidden(const struct requests *requests, const struct claim_view *claim)
{
    return claim->node == requests->step->config.id &&
           claim->incarnation == session_incarnation(requests->session) &&
           !requests__has_claim(requests, claim);
}

bool requests__may_hide(const struct requests *requests, uint64_t lock, struct span name)
{
    struct claim_view claim = {.token = 0};
    /* Right after a snapshot, callers may have claims that the table lacks, so numbers prove
     * nothing. */
    if (!session_claims_hidden(requests->session) && !replica_is_restoring(requests->replica))
        return false;
    for (uint32_t seen = 0; seen < SEARCHED_CLAIMS; seen++) {
        if (name.len ? !lock_table_prev_claim_on(requests->table, lock, name, claim.token, &claim)
                     : !lock_table_next_claim(requests->table, lock, claim.token, &claim))
            return false;
        if (requests__is_hidden(requests, &claim))
            break;
    }
    return true;
}

/* Sets `create_token` or `flock_token` of a handle. What callers have counts in their user's share.
 */
static void set_token(struct requests *requests, const struct handle *handle, uint64_t *member,
                      uint64_t token)
{
    if (!*member != !token)
        session_count_claims(requests->session, handle->account, token ? 1 : -1);
    *member = token;
}

/* Waiting requests */

void requests__count_wait(struct requests *requests, uint32_t slot, int change)
{
    struct inode *inode = tree_at(&requests->tree, slot);
    inode->waits_proposed += (uint32_t)change;
    tree_at(&requests->tree, inode->parent)->waits_proposed += (uint32_t)change;
}

/* Whether all files of a file's lock are one resource. Each is a resource of its own if the limit
 * is unlimited, which the table has as 0. */
static bool shares_resource(const struct requests *requests, const struct inode *file)
{
    struct lock_view lock;
    return lock_table_get_lock(requests->table, file->lock, &lock) && lock.limit;
}

static bool has_waits_proposed(const struct requests *requests, const struct inode *file)
{
    return file->waits_proposed || (tree_at(&requests->tree, file->parent)->waits_proposed &&
                                    shares_resource(requests, file));
}

static bool has_waiters(const struct requests *requests, const struct inode *file)
{
    char buffer[LIMIT_NAME_BYTES];
    return lock_table_count_waiters(requests->table, file->lock,
                                    tree_name(&requests->tree, file, buffer));
}

bool requests__is_awaited(const struct requests *requests, uint32_t slot)
{
    const struct inode *file = tree_at(&requests->tree, slot);
    return requests->draining || has_waits_proposed(requests, file) || has_waiters(requests, file);
}

bool requests__will_queue(const struct requests *requests, const struct command *command)
{
    const struct handle *handle = requests__handle(requests, command->handle);
    const struct inode *file = tree_at(&requests->tree, handle->inode);
    const struct fcntl_request by = {.node = requests->step->config.id,
                                     .handle = command->handle,
                                     .owner = command->owner,
                                     .mode = command->claim_mode,
                                     .start = command->range_start,
                                     .end = command->range_end};
    const struct span whole_lock = {NULL, 0};
    struct claim_view obstacle;
    if (!lock_table_is_taken(requests->table, command->lock, command->name, command->claim_mode) ||
        (command->kind == CLAIM_FCNTL &&
         !lock_table_get_obstacle(requests->table, command->lock, command->name, &by, NULL,
                                  &obstacle)))
        return false;
    /* A caller's own claims do not conflict with its request, and it may be giving one back. */
    if (handle->commands || requests__holds_in_table(requests, handle) ||
        (command->kind == CLAIM_FCNTL &&
         requests__holds_fcntl(requests, handle->inode, command->owner)))
        return false;
    /* A claim on this resource may be on its way back. It then goes to this request if nobody else
     * waits. So this request must reach the disk soon: no other one would make the release do
     * so. */
    return has_waiters(requests, file) ||
           !requests__may_hide(requests, command->lock,
                               shares_resource(requests, file) ? whole_lock : command->name);
}

/* fcntl claims */

static uint64_t fcntl_hash(uint32_t inode, uint64_t owner)
{
    return hash_number(owner ^ (uint64_t)inode << 32);
}

static uint64_t process_hash(uint32_t pid, uint64_t start)
{
    return hash_number(start ^ (uint64_t)pid << 32);
}

/* The record of an owner that follows `slot`, or the first one if `slot` is 0. Returns 0 at the
 * end. */
static uint32_t next_fcntl(const struct requests *requests, uint32_t inode, uint64_t owner,
                           uint32_t slot)
{
    slot = slot ? index_next(&requests->fcntl_by_owner, slot)
                : index_first(&requests->fcntl_by_owner, fcntl_hash(inode, owner));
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

struct fcntl_record *requests__fcntl(const struct requests *requests, uint32_t inode,
                                     uint64_t owner, uint64_t token)
{
    uint32_t slot = fcntl_slot(requests, inode, owner, token);
    return slot ? slab_at(&requests->fcntl_records, slot) : NULL;
}

bool requests__holds_fcntl(const struct requests *requests, uint32_t inode, uint64_t owner)
{
    return next_fcntl(requests, inode, owner, 0) != 0;
}

struct fcntl_record *requests__fcntl_gone(const struct requests *requests, uint32_t inode,
                                          uint64_t owner, uint64_t start, uint64_t end,
                                          uint64_t since)
{
    for (uint32_t slot = 0; (slot = next_fcntl(requests, inode, owner, slot));) {
        struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        struct claim_view claim;
        if (record->token >= since && ranges_overlap(record->start, record->end, start, end) &&
            !lock_table_find_token(requests->table, record->token, &claim))
            return record;
    }
    return NULL;
}

/* Walks over the bytes that an owner has locked within a range, as the lock table knows them. */
struct held_walk {
    uint64_t next; /* the first byte that was not visited yet */
    uint64_t end;
    bool over;
    struct claim_view claim;
};

/* The next claim in the range that callers were told of, or NULL at the end. A claim that holds
 * several pieces of the range is returned once for each. */
static struct fcntl_record *next_held(const struct requests *requests, uint32_t slot,
                                      uint64_t owner, struct held_walk *walk)
{
    const struct inode *inode = tree_at(&requests->tree, slot);
    char buffer[LIMIT_NAME_BYTES];
    const struct span name = tree_name(&requests->tree, inode, buffer);
    struct fcntl_record *record = NULL;
    uint64_t last;
    while (!record && !walk->over &&
           lock_table_next_held(requests->table, requests->step->config.id, owner, inode->lock,
                                name, walk->next, walk->end, &walk->claim, &last)) {
        record = requests__fcntl(requests, slot, owner, walk->claim.token);
        walk->over = last >= walk->end;
        walk->next = last + 1;
    }
    return record;
}

struct fcntl_record *requests__fcntl_within(const struct requests *requests, uint32_t inode,
                                            uint64_t owner, uint64_t start, uint64_t end)
{
    struct held_walk walk = {.next = start, .end = end};
    struct fcntl_record *record;
    while ((record = next_held(requests, inode, owner, &walk)))
        if (!record->unlocking && start <= walk.claim.range_start && walk.claim.range_end <= end)
            return record;
    return NULL;
}

void requests__fcntl_unlocks(struct requests *requests, uint32_t inode,
                             const struct command *unlock)
{
    struct held_walk walk = {.next = unlock->range_start, .end = unlock->range_end};
    struct fcntl_record *record;
    while ((record = next_held(requests, inode, unlock->owner, &walk))) {
        if (record->cut == unlock->seq)
            continue; /* another piece of a claim that was handled already */
        const bool ends_all = unlock->range_start <= walk.claim.range_start &&
                              walk.claim.range_end <= unlock->range_end;
        if (ends_all ||
            /* An earlier UNLOCK of a part is not applied yet: the two together may end the
             * claim. */
            record->cut > session_applied_seq(requests->session))
            record->unlock = unlock->seq;
        record->cut = unlock->seq;
    }
}

void requests__fcntl_unlock_refused(struct requests *requests, const struct command *unlock)
{
    const struct handle *handle =
        unlock->handle ? requests__handle(requests, unlock->handle) : NULL;
    struct held_walk walk = {.next = unlock->range_start, .end = unlock->range_end};
    struct fcntl_record *record;
    while (handle && (record = next_held(requests, handle->inode, unlock->owner, &walk)))
        record->unlocking = false;
}

static void forget_fcntl(struct requests *requests, struct handle *handle, uint32_t slot)
{
    const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
    index_remove(&requests->fcntl_by_token, hash_number(record->token), slot);
    index_remove(&requests->fcntl_by_process, process_hash(record->pid, record->process_start),
                 slot);
    index_remove(&requests->fcntl_by_owner, fcntl_hash(record->inode, record->owner), slot);
    list_remove(&requests->fcntl_records, in_handle, &handle->fcntl, slot);
    slab_give(&requests->fcntl_records, slot);
    session_count_claims(requests->session, handle->account, -1);
}

bool requests__has_room_for_fcntl(const struct requests *requests)
{
    return requests->fcntl_records.used + requests->fcntl_requests <
           requests->fcntl_records.capacity;
}

static void remember_fcntl(struct requests *requests, struct handle *handle,
                           const struct effect *claim)
{
    struct claim_view view;
    uint32_t slot = slab_take(&requests->fcntl_records);
    assert(slot); /* requests__setlk() has checked that there is room */
    struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
    record->token = claim->token;
    record->owner = claim->owner;
    record->handle = handle->number;
    record->inode = handle->inode;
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
    index_add(&requests->fcntl_by_owner, fcntl_hash(record->inode, record->owner), slot);
    list_append(&requests->fcntl_records, in_handle, &handle->fcntl, slot);
    session_count_claims(requests->session, handle->account, 1);
}

void requests__flush(struct requests *requests, const struct node_request *request)
{
    uint32_t slot = tree_slot(request->inode);
    struct inode *inode = tree_inode(&requests->tree, request->inode);
    if (!inode || !inode->parent) {
        requests__reply_done(requests, request->slot);
        return;
    }
    uint32_t record_slot;
    bool held = false;
    bool reserved = false;
    while ((record_slot = next_fcntl(requests, slot, request->fcntl.owner, 0))) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, record_slot);
        struct handle *handle = requests__handle(requests, record->handle);
        struct handle_role before = requests__handle_role(handle);
        held = true;
        reserved = reserved || !record->unlocking;
        forget_fcntl(requests, handle, record_slot);
        requests__handle_changed(requests, handle, before);
    }
    if (held || inode->fcntl_requests) {
        char buffer[LIMIT_NAME_BYTES];
        struct command command = {
            .type = COMMAND_UNLOCK,
            .kind = CLAIM_FCNTL,
            .lock = inode->lock,
            .name = tree_name(&requests->tree, inode, buffer),
            .owner = request->fcntl.owner,
            .range_end = UINT64_MAX,
        };
        /* The claims that are given back have reserved room for this command. A request that is
         * still under way holds nothing and has reserved none. If there is no room to unlock what
         * it may get, that ends when its handle is closed. */
        bool urgent = requests__is_awaited(requests, slot);
        if (requests__propose_when(requests, &command, reserved, urgent) && reserved)
            step_fail(requests->step, "no room in the log for a release");
    }
    struct handle *closed = requests__handle(requests, request->handle);
    if (closed)
        closed->flushed_by = request->fcntl.owner;
    if (closed && inode->fcntl_requests &&
        (closed->commands || requests__waits_in_table(requests, closed)))
        requests__cancel_closed_waits(requests, slot, request->handle, request->fcntl.owner);
    requests__reply_done(requests, request->slot);
}

/* Closing. This node stops showing the claims at once, before the release is committed (rule
 * C7). */

static void notice_short_claim(struct requests *requests, const struct handle *handle)
{
    if (!handle->create_token || handle->release != RELEASE_CLOSE ||
        requests->step->now_ms - handle->granted_ms >= SHORT_CLAIM_MS)
        return;
    const struct inode *inode = tree_at(&requests->tree, handle->inode);
    char buffer[LIMIT_NAME_BYTES];
    struct node_notice notice = {.type = NODE_NOTICE_SHORT_CLAIM, .process = handle->opener};
    struct claim_view claim;
    if (lock_table_get_claim(requests->table, inode->lock, handle->create_token, &claim)) {
        notice.token = claim.token;
        notice.uid = claim.uid;
    }
    requests__notice(requests, &notice, inode->lock, tree_name(&requests->tree, inode, buffer));
}

static void propose_release(struct requests *requests, struct handle *handle)
{
    struct command command = {.type = COMMAND_RELEASE, .handle = handle->number};
    if (FS_MUTANT(RELEASE_OVERTAKEN) && !requests->overtaken) {
        requests->overtaken = handle->number;
        handle->commands++;
        return;
    }
    bool urgent = requests__is_awaited(requests, handle->inode);
    if (requests__propose_when(requests, &command, true, urgent) == 0)
        handle->commands++;
    else
        step_fail(requests->step, "no room in the log for a release");
}

void requests__handle_close(struct requests *requests, struct handle *handle)
{
    notice_short_claim(requests, handle);
    struct handle_role before = requests__handle_role(handle);
    set_token(requests, handle, &handle->flock_token, 0);
    while (handle->fcntl.head)
        forget_fcntl(requests, handle, handle->fcntl.head);
    if (!requests__outlives_close(handle->release))
        set_token(requests, handle, &handle->create_token, 0);
    const uint64_t stays =
        handle->create_token ? handle->create_token : requests__pending_rename(requests, handle);
    if (stays) {
        handle->detached = true;
        if (requests__handle_in_use(requests, handle, stays))
            propose_release(requests, handle);
        return;
    }
    handle->lost = handle->unlinked = handle->loss_acknowledged = false;
    requests__handle_changed(requests, handle, before);
    requests__handle_abandon(requests, handle);
    if (before.holds || requests__handle_in_use(requests, handle, 0))
        propose_release(requests, handle);
    requests__handle_drop_unused(requests, handle);
}

/* Ends a claim whose maker has ended. This is no loss. If the daemon restarts before the END is
 * committed, the claim survives, and the next daemon is also told that the process has ended. */
static void end_with_process(struct requests *requests, struct handle *handle)
{
    struct command command = {.type = COMMAND_END, .token = handle->create_token};
    struct handle_role before = requests__handle_role(handle);
    set_token(requests, handle, &handle->create_token, 0);
    bool idle = !requests__handle_holds(handle);
    if (idle)
        handle->token = 0;
    if (idle && !handle->detached) {
        /* A child that inherited the descriptor must be told that it has no claim. */
        handle->unlinked = true;
        requests__wake_pollers(requests, handle);
    }
    requests__handle_changed(requests, handle, before);
    if (requests__propose_when(requests, &command, true,
                               requests__is_awaited(requests, handle->inode)))
        step_fail(requests->step, "no room in the log for a release");
    if (handle->detached)
        requests__handle_abandon(requests, handle);
}

/* The kernel sends no FLUSH for a descriptor of a claim by creating that ends with its last close.
 * Nor does it tell of the end of an fcntl lock whose descriptor another thread closed while it was
 * requested: that request got EBADF. In both cases the fcntl locks of a process end when the
 * process ends. */
static bool is_close_unseen(const struct handle *handle)
{
    return handle->type == HANDLE_FILE && (handle->release == RELEASE_CLOSE || handle->flushed_by);
}

/* An fcntl claim that a process asked for and whose close the kernel may not report. Returns 0 if
 * there is none. */
static uint32_t next_unseen_of(const struct requests *requests, const struct process *process)
{
    uint32_t slot =
        index_first(&requests->fcntl_by_process, process_hash(process->pid, process->start));
    for (; slot; slot = index_next(&requests->fcntl_by_process, slot)) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        if (record->pid == process->pid && record->process_start == process->start &&
            is_close_unseen(requests__handle(requests, record->handle)))
            return slot;
    }
    return 0;
}

void requests_process_ended(struct requests *requests, const struct process *process)
{
    uint32_t slot;
    while ((slot = lost_processes_next_of(requests->lost, process, 0)))
        lost_processes_forget(requests->lost, slot);
    while ((slot = next_unseen_of(requests, process))) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        const struct node_request flush = {.slot = NODE_NO_SLOT,
                                           .inode = tree_number(record->inode, CONTROL_NONE),
                                           .fcntl = {.owner = record->owner}};
        requests__flush(requests, &flush); /* removes all records of this owner, so the loop ends */
    }
    while ((slot = requests__next_made_by(requests, process, 0)))
        end_with_process(requests, requests__handle_at(requests, slot));
}

void requests__give_back(struct requests *requests, const struct node_request *request)
{
    struct handle *handle = requests__handle(requests, request->handle);
    if (handle && handle->create_token)
        end_with_process(requests, handle);
    requests__reply_done(requests, request->slot);
}

/* The lease */

uint64_t requests__touch_due_ms(const struct requests *requests, const struct handle *handle)
{
    bool touches = handle->create_token && handle->release == RELEASE_TOUCH;
    return touches && !FS_MUTANT(TOUCH_NOT_COUNTED)
               ? session_touch_end_ms(requests->session, handle->touched_ms, handle->ttl_ms)
               : 0;
}

uint64_t requests__valid_ms(const struct requests *requests, const struct handle *handle)
{
    const uint64_t now_ms = requests->step->now_ms;
    const uint64_t left_ms = session_lease_left_ms(requests->session, handle->ttl_ms);
    const uint64_t due_ms = requests__touch_due_ms(requests, handle);
    if (!due_ms || due_ms >= now_ms + left_ms)
        return left_ms;
    return due_ms > now_ms ? due_ms - now_ms : 0;
}

static void note_held(struct requests *requests, const struct handle *handle)
{
    session_note_held(requests->session, handle->ttl_ms, requests__touch_due_ms(requests, handle),
                      !handle->detached);
}

void requests_note_ttls(struct requests *requests)
{
    struct lock_view lock;
    session_forget_ttls(requests->session);
    for (uint32_t slot = 1; slot <= requests->handles.touched; slot++) {
        const struct handle *handle = requests__handle_at(requests, slot);
        if (handle->type != HANDLE_FILE)
            continue;
        if (requests__handle_holds(handle))
            note_held(requests, handle);
        if ((handle->commands || requests__waits_in_table(requests, handle)) &&
            lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock,
                                &lock))
            session_note_ttl(requests->session, lock.ttl_ms);
    }
}

/* Grants and losses */

void requests__handle_note_told(struct requests *requests, struct handle *handle,
                                const struct effect *claim)
{
    assert(!handle->closed); /* nobody would give back a claim of a closed handle */
    struct handle_role before = requests__handle_role(handle);
    if (!requests__handle_holds(handle) || claim->ttl_ms < handle->ttl_ms)
        handle->ttl_ms = claim->ttl_ms;
    if (claim->kind == CLAIM_FCNTL)
        remember_fcntl(requests, handle, claim);
    else
        set_token(requests, handle,
                  claim->kind == CLAIM_CREATE ? &handle->create_token : &handle->flock_token,
                  claim->token);
    handle->token = claim->token;
    session_note_told(requests->session, claim->token);
    if (claim->kind == CLAIM_CREATE) {
        handle->release = claim->release;
        handle->granted_ms = requests->step->now_ms;
        if (claim->release == RELEASE_EXIT) {
            struct node_action watch = {.type = NODE_ACTION_WATCH, .watch = handle->opener};
            step_emit(requests->step, &watch);
        }
    }
    note_held(requests, handle);
    requests__handle_changed(requests, handle, before);
}

bool requests__knew_replaced(const struct requests *requests, const struct handle *handle,
                             uint64_t owner, uint64_t token)
{
    struct claim_view view;
    if (requests->replaced_known || !lock_table_find_token(requests->table, token, &view))
        return requests->replaced_known;
    for (uint32_t slot = 0; (slot = next_fcntl(requests, handle->inode, owner, slot));) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, slot);
        if (ranges_overlap(record->start, record->end, view.range_start, view.range_end))
            return true;
    }
    return false;
}

void requests__path_add(const struct requests *requests, uint64_t lock, struct text *path)
{
    struct lock_view view;
    if (lock == LOCK_TABLE_ROOT || !lock_table_get_lock(requests->table, lock, &view))
        return;
    requests__path_add(requests, view.parent, path); /* recurses at most LIMIT_DEPTH times */
    text_add(path, (struct span){view.name, view.name_len});
    text_string(path, "/");
}

void requests__notice(struct requests *requests, const struct node_notice *notice, uint64_t lock,
                      struct span name)
{
    struct text path = {.data = requests->data, .size = NODE_DATA_BYTES};
    char shown[LIMIT_PATH_BYTES];
    requests__path_add(requests, lock, &path);
    text_add(&path, lock_table_shown_name(requests->table, name, shown));
    if (name.len && notice->type == NODE_NOTICE_DIRECTORY_LOCK)
        text_string(&path, "/");
    struct node_action action = {.type = NODE_ACTION_NOTICE, .notice = *notice};
    action.notice.path = (struct span){path.data, path.len};
    step_emit(requests->step, &action);
}

/* Tells the callers of a handle, and the operator, that one of its claims is lost. */
static void tell_lost(struct requests *requests, struct handle *handle, enum node_notice_type why,
                      uint64_t token, const struct process *holder)
{
    if (why != NODE_NOTICE_UNLINKED)
        /* The next daemon must not let a claim survive whose loss was announced (rule C5). Claims
         * that were unlinked have left the lock table already. */
        session_remove_resume(requests->session);
    requests__wake_pollers(requests, handle);
    handle->lost = true;
    const struct inode *inode = tree_at(&requests->tree, handle->inode);
    bool by_somebody = why == NODE_NOTICE_UNLINKED || why == NODE_NOTICE_FORCED;
    char buffer[LIMIT_NAME_BYTES];
    struct node_notice notice = {.type = why, .token = token, .holder = *holder};
    if (by_somebody)
        notice.process = requests->ender;
    if (why == NODE_NOTICE_FORCED && requests->ender_node != requests->step->config.id)
        notice.node = requests->ender_node;
    requests__notice(requests, &notice, inode->lock, tree_name(&requests->tree, inode, buffer));
    if (handle->on_loss_signal) {
        struct node_action signal = {
            .type = NODE_ACTION_SIGNAL,
            .signal = {.process = handle->on_loss,
                       .number = handle->on_loss_signal,
                       .handle_slot = requests__handle_slot(requests, handle)}};
        step_emit(requests->step, &signal);
    }
}

/* The lock table has ended a claim that callers had. */
static void handle_lost(struct requests *requests, struct handle *handle,
                        const struct effect *effect)
{
    if (effect->cause == CAUSE_UNLINKED &&
        requests__same_process(&handle->opener, &requests->ender)) {
        handle->unlinked = true;
        requests__wake_pollers(requests, handle);
        return;
    }
    enum node_notice_type why = effect->cause == CAUSE_UNLINKED    ? NODE_NOTICE_UNLINKED
                                : effect->cause == CAUSE_FORCED    ? NODE_NOTICE_FORCED
                                : effect->cause == CAUSE_UNTOUCHED ? NODE_NOTICE_UNTOUCHED
                                                                   : NODE_NOTICE_LEASE_RAN_OUT;
    tell_lost(requests, handle, why, effect->token, &effect->process);
}

/* A handle without a descriptor is freed with its claim. If the claim was lost, its maker is
 * remembered as long as it lives, so that `token` can tell it (rule A4). */
static void forget_detached(struct requests *requests, struct handle *handle, uint64_t token)
{
    const struct inode *inode = tree_at(&requests->tree, handle->inode);
    char buffer[LIMIT_NAME_BYTES];
    const uint64_t name = requests__hash_name(tree_name(&requests->tree, inode, buffer));
    if (handle->lost)
        lost_processes_add(requests->lost, inode->lock, name, token, &handle->opener);
    if (handle->lost || handle->unlinked)
        handle->token = 0;
    handle->lost = handle->unlinked = false;
}

/* Logs the loss of a claim whose callers have been told. If the whole session has ended, the lock
 * table ends all its claims, and needs no command for each. */
static void lose_token(struct requests *requests, uint64_t token, enum node_notice_type why)
{
    struct command command = {
        .type = COMMAND_LOSE, .token = token, .untouched = why == NODE_NOTICE_UNTOUCHED};
    struct claim_view claim;
    if (!lock_table_find_token(requests->table, token, &claim))
        return; /* a snapshot has shown that the claim is gone */
    if (!session_has_begun(requests->session))
        return;
    if (requests__propose(requests, &command, true))
        step_fail(requests->step, "no room in the log for a loss");
}

void requests__handle_lose(struct requests *requests, struct handle *handle,
                           enum node_notice_type why)
{
    struct handle_role before = requests__handle_role(handle);
    struct process holder = handle->create_token ? handle->opener : handle->locker;
    uint64_t create_token = handle->create_token;
    uint64_t flock_token = handle->flock_token;
    tell_lost(requests, handle, why, handle->token, &holder);
    set_token(requests, handle, &handle->create_token, 0);
    set_token(requests, handle, &handle->flock_token, 0);
    if (create_token)
        lose_token(requests, create_token, why);
    if (flock_token)
        lose_token(requests, flock_token, why);
    while (handle->fcntl.head) {
        const struct fcntl_record *record = slab_at(&requests->fcntl_records, handle->fcntl.head);
        uint64_t token = record->token;
        forget_fcntl(requests, handle, handle->fcntl.head);
        lose_token(requests, token, why);
    }
    const bool detached = handle->detached;
    if (detached)
        forget_detached(requests, handle, create_token);
    requests__handle_changed(requests, handle, before);
    if (detached) {
        requests__handle_abandon(requests, handle);
        if (handle->moves_to)
            requests__cancel_all_of(requests, handle);
        return; /* it is freed when its LOSE is applied, or with its session */
    }
    requests__cancel_all_of(requests, handle);
}

uint32_t requests_lose_uncovered(struct requests *requests)
{
    uint32_t holding = 0;
    session_forget_held(requests->session);
    for (uint32_t slot = 1; slot <= requests->handles.touched; slot++) {
        struct handle *handle = requests__handle_at(requests, slot);
        if (handle->type != HANDLE_FILE || handle->closed || !requests__handle_holds(handle))
            continue;
        if (session_lease_ran_out(requests->session, handle->ttl_ms)) {
            requests__handle_lose(requests, handle, NODE_NOTICE_LEASE_RAN_OUT);
        } else if (requests__touch_due_ms(requests, handle) &&
                   requests->step->now_ms >= requests__touch_due_ms(requests, handle)) {
            requests__handle_lose(requests, handle, NODE_NOTICE_UNTOUCHED);
        } else {
            holding++;
            note_held(requests, handle);
        }
    }
    return holding;
}

void requests__lose_all(struct requests *requests)
{
    for (uint32_t slot = 1; slot <= requests->handles.touched; slot++) {
        struct handle *handle = requests__handle_at(requests, slot);
        if (handle->type == HANDLE_FILE && requests__handle_holds(handle))
            requests__handle_lose(requests, handle, NODE_NOTICE_LEASE_RAN_OUT);
    }
}

/* The process that made the claim is known, and has no descriptor for it. */
void requests__adopt(struct requests *requests, const struct effect *effect)
{
    uint32_t parent = tree_make_lock(&requests->tree, effect->lock);
    uint32_t inode = parent ? tree_make_name(&requests->tree, parent, effect->name) : 0;
    requests->step->account = effect->uid;
    /* This ignores the limit of open files, which callers may have reached before the session
     * began. */
    struct handle *handle =
        inode ? requests__handle_make(requests, HANDLE_FILE, inode, &effect->process) : NULL;
    if (!handle) {
        step_fail(requests->step, "no room for the claims that survive this start");
        return;
    }
    struct handle_role before = requests__handle_role(handle);
    requests__handle_rename(requests, handle, effect->handle);
    set_token(requests, handle, &handle->create_token, effect->token);
    handle->token = effect->token;
    session_note_told(requests->session, effect->token);
    handle->release = effect->release;
    handle->ttl_ms = effect->ttl_ms;
    handle->granted_ms = requests->step->now_ms;
    /* a restart counts as a touch (rule C11) */
    handle->touched_ms = session_begun_ms(requests->session);
    handle->detached = true;
    requests__handle_changed(requests, handle, before);
    note_held(requests, handle);
    struct node_action watch = {.type = NODE_ACTION_WATCH, .watch = handle->opener};
    if (handle->release == RELEASE_EXIT)
        step_emit(requests->step, &watch);
    const struct node_notice notice = {.type = NODE_NOTICE_SURVIVED,
                                       .token = effect->token,
                                       .unanswered = effect->unanswered,
                                       .holder = effect->process};
    requests__notice(requests, &notice, effect->lock, effect->name);
}

void requests__handles_begin_anew(struct requests *requests)
{
    for (uint32_t slot = 1; slot <= requests->tree.inodes.touched; slot++) {
        struct inode *inode = tree_at(&requests->tree, slot);
        inode->fcntl_requests = inode->waits_proposed = 0;
    }
    for (uint32_t slot = 1; slot <= requests->handles.touched; slot++) {
        struct handle *handle = requests__handle_at(requests, slot);
        if (!handle->type)
            continue;
        handle->commands = handle->unlocks = 0;
        handle->unlink = handle->unlock = 0;
        requests__rename_over(requests, handle);
        requests__handle_drop_unused(requests, handle);
    }
    requests->fcntl_requests = requests->forces = 0;
    requests->last_unlink = requests->link_given_up = 0;
    requests__count_commands_anew(requests);
}

/* Forgets that callers have a claim. Returns false if they were never told of it, or have given it
 * back. */
static bool forget_claim(struct requests *requests, struct handle *handle,
                         const struct effect *effect)
{
    if (effect->kind == CLAIM_FCNTL) {
        uint32_t slot = fcntl_slot(requests, handle->inode, effect->owner, effect->token);
        if (slot)
            forget_fcntl(requests, handle, slot);
        return slot != 0;
    }
    uint64_t *token = effect->kind == CLAIM_CREATE ? &handle->create_token : &handle->flock_token;
    if (*token != effect->token)
        return false;
    set_token(requests, handle, token, 0);
    return true;
}

void requests__handle_ended(struct requests *requests, struct handle *handle,
                            const struct effect *effect)
{
    struct handle_role before = requests__handle_role(handle);
    if (!forget_claim(requests, handle, effect)) {
        requests__handle_drop_with(requests, handle, effect->token);
        return;
    }
    if (effect->kind == CLAIM_FCNTL && effect->cause == CAUSE_CONVERTED)
        requests->replaced_known = true;
    bool given = effect->cause == CAUSE_RELEASED || effect->cause == CAUSE_CONVERTED ||
                 effect->cause == CAUSE_CANCELLED || effect->cause == CAUSE_EXITED ||
                 effect->cause == CAUSE_RENAMED ||
                 (effect->cause == CAUSE_UNLINKED && effect->kind != CLAIM_CREATE);
    if (!given && !handle->lost && !handle->unlinked)
        handle_lost(requests, handle, effect);
    /* A renamed claim is not over: requests__renamed() grants it anew. */
    bool over = handle->detached && !handle->create_token && effect->cause != CAUSE_RENAMED;
    if (over)
        forget_detached(requests, handle, effect->token);
    requests__handle_changed(requests, handle, before);
    if (over) {
        requests__handle_abandon(requests, handle);
        requests__handle_drop_with(requests, handle, effect->token);
    }
}

bool requests__is_taken(const struct requests *requests, uint64_t lock, struct span name,
                        enum claim_mode mode)
{
    /* The command has to decide if the lock table may be out of date, or may still have claims that
     * callers of this node have given back. */
    return (requests__is_fresh(requests) || FS_MUTANT(REFUSED_FROM_OLD_TABLE)) &&
           lock_table_is_taken(requests->table, lock, name, mode) &&
           (!requests__may_hide(requests, lock, (struct span){0}) ||
            FS_MUTANT(REFUSED_FOR_OWN_RELEASE));
}
