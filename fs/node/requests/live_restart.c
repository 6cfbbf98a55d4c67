/*
 * Live restart (rule C18): lists the state of open files and requests that goes into the
 * checkpoint, and resumes work from it in the next worker process.
 *
 * The member names below define the checkpoint's format. A member may be added if zero is the right
 * value when an older build wrote the checkpoint. Renaming, removing or resizing a member makes a
 * live upgrade impossible. If a member changes its meaning, increment MEANING.
 */
#include <errno.h>

#include "requests_internal.h"

enum { MEANING = 2 };

/* HANDLE lists the members of nested structs one by one, so that each struct can grow later.
 * CHECKPOINT_MEMBERS checks that list by using it as an initializer, which has no inner braces, so
 * turn off the warning about them. */
#pragma GCC diagnostic ignored "-Wmissing-braces"

/* clang-format off */
#if FORMAT_AHEAD
#define AHEAD(X, T) X(T, ahead)
#else
#define AHEAD(X, T)
#endif
#define HANDLE(X, T) \
    X(T, number) AHEAD(X, T) X(T, state) X(T, claims) X(T, type) X(T, account) X(T, inode) \
    X(T, opener) X(T, commands) X(T, control.file) X(T, control.reader) X(T, listing.end) \
    X(T, listing.era) X(T, create.token) X(T, create.fence) X(T, create.was_granted) \
    X(T, create.granted_ms) X(T, create.mtime_ns) X(T, create.thread) X(T, create.moment) \
    X(T, flock.token) X(T, flock.fence) \
    X(T, flock.unlocks_pending) X(T, flock.unlock_seq) X(T, flock.shared_seq) \
    X(T, flock.give_back_seq) X(T, fcntl.records) X(T, fcntl.flushed_by) X(T, fcntl.shares_with) \
    X(T, options.label) X(T, options.ttl_ms) X(T, options.outer_token) X(T, options.yields) \
    X(T, options.is_standby) X(T, run.token) X(T, run.seq) X(T, on_loss.process) \
    X(T, on_loss.signal) X(T, on_loss.sender) X(T, on_loss.guards_command) X(T, promise.pid) \
    X(T, promise.until_ms) X(T, promise.number) X(T, file) X(T, is_writable) \
    X(T, may_claim) X(T, may_write) \
    X(T, recreated) X(T, ttl_ms) X(T, token) X(T, unlink_seq) X(T, path) X(T, locker) \
    X(T, withheld_until_ms) X(T, breaker) X(T, listed) X(T, in_claimant) X(T, by_token) \
    X(T, by_name) X(T, by_path)
#define REQUEST(X, T) \
    X(T, state) X(T, op) X(T, kind) X(T, seq) X(T, deadline_ms) X(T, inode) X(T, handle) X(T, how) \
    X(T, written) X(T, linked) X(T, target_token) X(T, duration_ms) X(T, owner) X(T, range_start) \
    X(T, range_end) X(T, uid) X(T, account) X(T, bypasses_queue) X(T, acquires) X(T, thread) \
    X(T, real_user) X(T, is_traced) X(T, can_be_undone) X(T, must_not_wait) X(T, process) \
    X(T, parent) X(T, name) X(T, name_len) X(T, round) \
    X(T, saved) X(T, saved_len) X(T, followers) X(T, token) X(T, ttl_ms) X(T, claim_kind) \
    X(T, origin) X(T, handle_slot) X(T, is_of_owner) X(T, keeps_leftover) X(T, by_seq) \
    X(T, by_handle) X(T, by_owner) X(T, by_token) X(T, in_deadlines) X(T, blocking) X(T, asked_ms) \
    X(T, in_waits) X(T, in_list)
#define UNDO(X, T) X(T, incarnation) X(T, seq) X(T, linked) X(T, links)
#define FCNTL_RECORD(X, T) \
    X(T, token) X(T, owner) X(T, handle) X(T, start) X(T, end) X(T, holes) X(T, inode) \
    X(T, is_conversion) X(T, unlocking) \
    X(T, cut_seq) X(T, unlock_seq) X(T, pid) X(T, fence) X(T, process_start) X(T, by_token) \
    X(T, by_owner) X(T, by_process) X(T, in_handle)
#define FCNTL_HOLE(X, T) X(T, start) X(T, end) X(T, in_record)
#define CLAIMANT(X, T) \
    X(T, lock) X(T, start) X(T, pid) X(T, holding) X(T, released) X(T, handles) X(T, by_process) \
    X(T, by_released)
#define READER(X, T) \
    X(T, offset) X(T, key) X(T, run) \
    X(T, line_len) X(T, line_used) X(T, started) X(T, has_head) X(T, ended) X(T, answers) \
    X(T, pauses) X(T, steps) X(T, start) X(T, backup) X(T, job_metrics) X(T, tree)
#define INODE(X, T) \
    X(T, account) X(T, lock) X(T, lookups) X(T, pins) X(T, parent) X(T, name) X(T, name_len) \
    X(T, by_key) X(T, ino) X(T, by_ino) X(T, fcntl_requests) X(T, waits_proposed) X(T, claim) \
    X(T, is_file) X(T, stamp_ms) X(T, is_cached) X(T, opens) X(T, writers) X(T, known_ms) \
    X(T, trusted_name)
#define WATCHABLE(X, T) \
    X(T, number) X(T, lookups) X(T, name_id) X(T, size) X(T, state) X(T, due_ms) \
    X(T, cached_until_ms) X(T, by_number) X(T, in_list) X(T, type) X(T, change)
/* clang-format on */

#define SLAB(slab, type, LIST) CHECKPOINT_SLAB(checkpoint, #slab, &requests->slab, type, LIST)
#define BYTES(slab)            checkpoint_add_slab(checkpoint, #slab, &requests->slab, NULL)
#define INDEX(index)           checkpoint_add_index(checkpoint, #index, &requests->index)
#define VALUE(value)           CHECKPOINT_VALUE(checkpoint, "requests", requests, value)

static void checkpoint_slabs(struct requests *requests, struct checkpoint *checkpoint)
{
    SLAB(handles, struct handle, HANDLE);
    SLAB(slots, struct request, REQUEST);
    SLAB(inflight->undos, struct undo, UNDO);
    SLAB(fcntl_records, struct fcntl_record, FCNTL_RECORD);
    SLAB(fcntl_holes, struct fcntl_hole, FCNTL_HOLE);
    SLAB(claimants, struct claimant, CLAIMANT);
    SLAB(readers, struct reader, READER);
    SLAB(tree.inodes, struct kernel_inode, INODE);
    SLAB(announcements.files, struct watchable, WATCHABLE);
    BYTES(tree.chunks);
    BYTES(inflight->saved_chunks);
    BYTES(control->reader_lines);
    BYTES(labels);
}

static void checkpoint_indexes(struct requests *requests, struct checkpoint *checkpoint)
{
    INDEX(tree.by_key);
    INDEX(inflight->requests_by_seq);
    INDEX(inflight->requests_by_handle);
    INDEX(inflight->requests_by_owner);
    INDEX(fcntl_by_token);
    INDEX(fcntl_by_owner);
    INDEX(fcntl_by_process);
    INDEX(claimants_by_process);
    INDEX(claimants_by_released);
    INDEX(handles_by_token);
    INDEX(lost_handles);
    INDEX(lost_by_path);
    INDEX(announcements.by_number);
}

void requests_checkpoint(struct requests *requests, struct checkpoint *checkpoint)
{
    /* These constants must be the same in both workers, because enum values are stored as numbers,
     * and waiting reads as raw bytes. */
    static const uint64_t constants[] = {
        MEANING,       NODE_OP_POLL, CONTROL_BACKUP,  HANDLE_DIRECTORY,
        HANDLE_CLOSED, CLAIMS_LOST,  REQUEST_READING, NODE_REQUEST_SAVED_BYTES};
    for (size_t i = 0; i < sizeof constants / sizeof *constants; i++)
        checkpoint_add_constant(checkpoint, constants[i]);
    checkpoint_slabs(requests, checkpoint);
    checkpoint_indexes(requests, checkpoint);
    QUOTA_CHECKPOINT(&requests->open_files, checkpoint, "open_files");
    QUOTA_CHECKPOINT(&requests->control_files, checkpoint, "control_files");
    QUOTA_CHECKPOINT(&requests->tree.quota, checkpoint, "tree.quota");
    RECENT_CHECKPOINT(&requests->lookup_sequences, checkpoint, "lookup_sequences");
    RECENT_CHECKPOINT(&requests->closed_claims, checkpoint, "closed_claims");
    RECENT_CHECKPOINT(&requests->operations->redirects, checkpoint, "redirects");
    RECENT_CHECKPOINT(&requests->restarts.calls, checkpoint, "restarted_calls");
    RECENT_CHECKPOINT(&requests->restarts.threads, checkpoint, "restarted_threads");
    lockfiles_checkpoint(requests->lockfiles, checkpoint);
    event_ring_checkpoint(&requests->events, checkpoint);
    VALUE(inflight->deadlines);
    VALUE(waits);
    VALUE(inflight->granted);
    VALUE(inflight->forcing);
    VALUE(inflight->undos_in_order);
    VALUE(reading);
    VALUE(fcntl_requests);
    VALUE(inflight->forces);
    VALUE(inflight->last_unlink_seq);
    VALUE(generation);
    VALUE(tree.secret);
    VALUE(announcements.due);
    VALUE(announcements.sent);
    VALUE(announcements.sent_count);
    VALUE(announcements.unchecked);
    VALUE(reads->next_round);
}

void requests_keep_events(struct requests *requests, struct node_event_lines *lines)
{
    requests->events.lines = lines;
}

/* Asks the new worker's I/O layer to watch each process whose exit must release an fcntl lock of
 * the handle. */
static void watch_again(struct requests *requests, const struct handle *handle)
{
    const struct index *by_handle = &requests->inflight->requests_by_handle;
    EACH_FCNTL_RECORD (record, requests, handle) {
        const struct process locker = {.pid = record->pid, .start = record->process_start};
        inflight__watch_locker(requests, handle, record->owner, &locker);
    }
    uint32_t at = index_first(by_handle, hash_number(local__handle_slot(requests, handle)));
    for (; at; at = index_next(by_handle, at)) {
        const struct request *request = local__linked(requests, at);
        if (request->handle == handle->number && request->is_of_owner &&
            inflight__may_become_claim(request))
            inflight__watch_locker(requests, handle, request->owner, &request->process);
    }
}

void requests_take_over(struct requests *requests)
{
    const uint64_t now_ms = requests->step->now_ms;
    requests->control->took_over = true;
    /* The previous worker may have ended before the kernel had forgotten the inodes of a peak. */
    requests->peak_handles = requests->handles.touched;
    tree_take_over(&requests->tree);
    event_ring_take_over(&requests->events);
    for (uint32_t at = requests->inflight->granted.head; at;) {
        const struct request *request = local__linked(requests, at);
        index_add(&requests->inflight->granted_by_token, hash_number(request->token), at);
        at = request->in_list.next;
    }
    EACH_SLOT (slot, &requests->handles) {
        struct handle *handle = local__handle_at(requests, slot);
        if (handle->type == HANDLE_CONTROL && handle->control.file == CONTROL_MEMBERS)
            control__fail_member_task(requests, handle);
        if (handle->type != HANDLE_FILE)
            continue;
        if (handle->on_loss.signal)
            local__emit_on_loss(requests, handle);
        local__recount_holes(requests, handle);
        watch_again(requests, handle);
        local__review_handle(requests, handle);
        local__publish_open_file(requests, handle);
    }
    fencing_republish(requests->fencing);
    operations__resume_redirects(requests);
    /* Restart all deadlines, because the time without a worker is no sign of a stalled cluster. */
    EACH_REQUEST (request, requests, requests->inflight->deadlines, in_deadlines) {
        request->deadline_ms = now_ms + requests->step->config.op_timeout_ms;
        /* Fail a waiting read of a backup, because its copy of the lock table was lost with the old
         * worker. */
        if (request->state == REQUEST_BACKING_UP)
            control__end_backup_read(requests, request, -ESTALE, (struct span){NULL, 0});
    }
    /* Request an immediate timer event, whose step arms the timer for the deadlines and waits. */
    step_arm_timer(requests->step, now_ms);
}
