/*
 * Tracks each FUSE request in a slot, from its admission to its reply.
 *
 * Two things can produce an extra event for the node at an awkward moment: a reply can fail to
 * reach its caller, and an interrupt can arrive while libfuse holds a lock. Events must not be
 * delivered in the middle of node_step() or of a libfuse call, so the slot is queued, and the queue
 * is processed right afterwards.
 *
 * The kernel reports only the first signal that a caller receives during a request. The request may
 * start waiting for a lock only later, or the caller may be killed later. A timer therefore keeps
 * requeuing interrupted slots until they are answered.
 */
#include <errno.h>
#include <linux/fuse.h>
#include <string.h>

#include "claim_relation.h"
#include "fs/io/os/clock.h"
#include "fs/node/local_state/tree.h"
#include "fuse_internal.h"
#include "host_name.h"
#include "proc_reader.h"

void fuse_io__deliver(struct fuse_io *io, struct node_event *event)
{
    assert(!io->in_step);
    if (io->unmount_wanted)
        return;
    io->in_step = true;
    io->handler->event(io->context, event);
    io->in_step = false;
}

/* Admission */

static bool is_unlock(const struct node_request *asked)
{
    return asked->op == NODE_OP_FLUSH ||
           (asked->op == NODE_OP_FLOCK && asked->flock.how == NODE_FLOCK_UNLOCK) ||
           (asked->op == NODE_OP_SETLK && asked->fcntl.how == NODE_FLOCK_UNLOCK);
}

/* Records the latency of a grant.  */
static void count_grant(const struct fuse_io *io, const struct fuse_slot *slot,
                        const struct node_reply *reply)
{
    if (io->acquire_times && slot->asked_ns && reply->type != NODE_REPLY_ERROR)
        histogram_add(io->acquire_times,
                      (uv_hrtime() - slot->asked_ns) / 1000 + reply->waited_ms * UINT64_C(1000));
}

/* Whether the user's quota allows one more request in flight. If not, reports the refusal to the
 * node. Root is exempt, and so are requests that unlock or remove something. */
static bool is_within_quota(struct fuse_io *io, const struct node_request *asked)
{
    const uint32_t account = asked->account;

    if (account == 0 || is_unlock(asked) || asked->op == NODE_OP_UNLINK ||
        asked->op == NODE_OP_RMDIR || quota_allows(&io->requests, account, 1))
        return true;
    struct node_event event = {.type = NODE_EVENT_REFUSED};
    event.refused.what = NODE_REQUESTS;
    event.refused.account = account;
    event.refused.used = quota_used_by(&io->requests, account);
    event.refused.process = asked->process;
    fuse_io__deliver(io, &event);
    return false;
}

/* Gives the request a slot, or refuses it and returns NULL. */
static struct fuse_slot *admit(struct fuse_io *io, fuse_req_t request,
                               const struct node_request *asked, size_t size)
{
    bool is_flock = asked->op == NODE_OP_FLOCK;
    bool is_fcntl = asked->op == NODE_OP_SETLK;
    bool waits = (is_flock && asked->flock.wait) || (is_fcntl && asked->fcntl.wait);
    /* Refuse a blocking lock request if only a sixteenth of the slots is left. Those slots are
     * reserved for other requests, above all for unlocks. */
    bool full = waits && io->slots_used >= io->slots_max - io->slots_max / 16;
    struct fuse_slot *slot =
        full || !is_within_quota(io, asked) ? NULL : fuse_io__take_slot(io, asked->account);

    fuse_io__forget_size(io, asked->handle);
    if (slot == NULL) {
        fuse_io__send_status(request, fuse_io__errno(asked->op, -ENOLCK));
        return NULL;
    }
    fuse_io__set_state(slot, FUSE_SLOT_ASKED);
    slot->request = request;
    slot->unique = ((const struct fuse_in_header *)io->buffer.mem)->unique;
    slot->tid = asked->thread;
    slot->uid = asked->uid;
    slot->gid = asked->gid;
    slot->inode = asked->inode;
    slot->handle = asked->handle;
    slot->size = (uint32_t)size;
    slot->op = (uint8_t)asked->op;
    slot->unlock = is_unlock(asked);
    slot->asked_ns = node_asks_for_claim(asked) ? uv_hrtime() : 0;
    if (is_fcntl) {
        slot->exclusive = asked->fcntl.how == NODE_FLOCK_EXCLUSIVE;
        slot->wait = asked->fcntl.wait;
        slot->owner = asked->fcntl.owner;
        slot->range_start = asked->fcntl.start;
        slot->range_end = asked->fcntl.end;
    }
    if (asked->op == NODE_OP_OPENDIR)
        memcpy(&slot->open_flags, (const char *)io->buffer.mem + sizeof(struct fuse_in_header),
               sizeof slot->open_flags); /* the first member of struct fuse_open_in */
    slot->interrupted = false;
    return slot;
}

void fuse_io__submit(struct fuse_io *io, fuse_req_t request, struct node_event *event, size_t size)
{
    struct fuse_slot *slot = admit(io, request, &event->request, size);

    if (slot == NULL)
        return;
    event->request.slot = (uint32_t)(slot - io->slots);
    fuse_io__deliver(io, event);

    if (slot->state == FUSE_SLOT_ASKED || slot->state == FUSE_SLOT_KEPT)
        fuse_req_interrupt_func(request, fuse_io__on_interrupt, slot);
}

/* Adds the caller's supplementary groups to `asked`. The kernel does not send them, so libfuse
 * reads them from /proc. */
static void add_groups(fuse_req_t request, struct node_request *asked)
{
    struct fuse_io *io = fuse_req_userdata(request);
    const int count = fuse_req_getgroups(request, FUSE_IO_GROUPS, io->groups);

    if (count <= 0)
        return;
    asked->groups = io->groups;
    asked->groups_count = count < FUSE_IO_GROUPS ? (size_t)count : FUSE_IO_GROUPS;
}

void fuse_io__add_facts(fuse_req_t request, struct node_request *asked,
                        const struct node_needs *needs)
{
    struct fuse_io *io = fuse_req_userdata(request);

    if (needs->groups)
        add_groups(request, asked);
    if (needs->ancestors && asked->process.pid != 0) {
        asked->opener_ended = needs->has_more_openers;
        for (size_t i = 0; i < needs->openers_count && !asked->opener_ended; i++)
            asked->opener_ended = !process_alive(needs->openers[i].pid, needs->openers[i].start);
        asked->ancestors = io->processes.ancestors;
        asked->ancestors_count = process_cache_ancestors(&io->processes, &asked->process,
                                                         needs->may_reuse_ancestors, clock_ms());
    }
    if (needs->creator.pid != 0)
        asked->creator_ended = !process_alive(needs->creator.pid, needs->creator.start);
    if (needs->real_user)
        asked->real_user = process_cache_real_user(&io->processes, asked->thread, asked->uid);
    if (needs->tracer)
        asked->is_traced = process_is_traced(asked->thread);
    if (needs->moment)
        asked->moment = fork_moment_now();
    if (needs->claim.thread != 0 && asked->process.pid != 0) {
        asked->unlink.token = needs->claim.token;
        asked->unlink.relation = claim_relation_of(asked, needs, io->device);
    }
    if (needs->pid_namespace) {
        asked->pid_namespace =
            process_cache_namespace(&io->processes, asked->thread, &asked->process);
        /* Check whether the PID namespace in which the claim was created still exists, by testing
         * whether its init process is alive. Skip the test only for the caller's own namespace. An
         * init with PID 1 is tested too, because the claim may date from an earlier container in
         * which this daemon ran. */
        const struct pid_namespace creators = needs->creators;
        if (creators.pid != 0 && !is_same_namespace(&creators, &asked->pid_namespace) &&
            !process_alive(creators.pid, creators.start))
            asked->ended_namespace = creators;
    }
    proc_reader_set_waiting(asked->op == NODE_OP_CREATE ? asked->thread : 0);
    if (needs->lineage && process_lineage(asked, needs, &io->lineage))
        asked->lineage = &io->lineage;
    if (needs->host_names && io->lineage.may_signal)
        io->lineage.host_names = host_names_of(asked->process.pid);
    asked->lacks_facts = io->shortages != proc_shortages();
    proc_reader_set_waiting(0);
}

/* Deferred requests, which are kept in their slots and submitted later */

static uint32_t stop_keeping(struct fuse_io *io, struct fuse_slot *slot)
{
    const uint32_t index = (uint32_t)(slot - io->slots);

    checkpoint_mark(io->slots_checkpointed, index);
    fuse_io__set_state(slot, FUSE_SLOT_ASKED);
    return index;
}

static void refuse_kept(struct fuse_io *io, struct fuse_slot *slot, int error)
{
    const struct node_reply reply = {
        .slot = stop_keeping(io, slot), .type = NODE_REPLY_ERROR, .error = error};

    fuse_io_reply(io, &reply);
    fuse_io_commit(io);
}

/* Rebuilds the event for a deferred request from its slot. The caller adds the fields that are
 * specific to the operation, and delivers the event. */
static void resume_kept(struct fuse_io *io, struct fuse_slot *slot, struct node_event *ret_event)
{
    memset(ret_event, 0, sizeof *ret_event);
    ret_event->type = NODE_EVENT_REQUEST;
    ret_event->request.slot = stop_keeping(io, slot);
    ret_event->request.op = (enum node_op)slot->op;
    ret_event->request.thread = slot->tid;
    ret_event->request.uid = slot->uid;
    ret_event->request.gid = slot->gid;
    ret_event->request.account = slot->account;
    ret_event->request.inode = slot->inode;
    ret_event->request.handle = slot->handle;
}

/* Decides whether to serve a READ that fills the page cache. splice(2) and similar calls would keep
 * using the cached pages while the file is open, whatever other nodes write, so they get EINVAL,
 * and programs fall back to read(2). Page faults are served, because mmap(2) has no such fallback
 * and the kernel empties the cache for each new mapping. */
static void decide_cached_read(struct fuse_io *io, struct fuse_slot *slot)
{
    const enum process_call call = process_call_of(slot->tid);
    struct node_event event;

    if (call == PROCESS_CALL_HIDDEN) {
        fuse_io__recheck_in(io, LIMIT_RECHECK_AWAKE_MS);
        return;
    }
    if (call == PROCESS_CALL_SPLICES) {
        refuse_kept(io, slot, -EINVAL);
        return;
    }
    resume_kept(io, slot, &event);
    event.request.read.offset = slot->range_start;
    event.request.read.size = slot->size;
    fuse_io__deliver(io, &event);
    if (slot->state == FUSE_SLOT_ASKED && slot->interrupted)
        fuse_io__recheck_in(io, LIMIT_RECHECK_MS);
}

void fuse_io__submit_cached_read(struct fuse_io *io, fuse_req_t request, struct node_event *event)
{
    const struct node_request *asked = &event->request;

    /* The text of a control file depends on the moment and on the caller, so it is never cached. */
    if (tree_is_control(asked->inode)) {
        fuse_io__send_status(request, EINVAL);
        return;
    }
    struct fuse_slot *slot = admit(io, request, asked, asked->read.size);
    if (slot == NULL)
        return;
    fuse_io__set_state(slot, FUSE_SLOT_KEPT);
    slot->range_start = asked->read.offset;
    decide_cached_read(io, slot);
    if (fuse_io__is_unanswered(slot))
        fuse_req_interrupt_func(request, fuse_io__on_interrupt, slot);
}

static void on_submounts_found(void *context);

/* Whether the list of mounts on top of lockfs directories is recent enough for this OPENDIR,
 * meaning that it comes from a search that began after the node deferred the request. If not,
 * starts a new search. If there is no memory for the search, a timer retries later. */
static bool is_searched(struct fuse_io *io, const struct fuse_slot *slot)
{
    if (io->submounts.began_ns >= slot->kept_ns)
        return true;
    if (!submounts_search(&io->submounts, io->readable.loop, io->mount_id, on_submounts_found, io))
        fuse_io__recheck_in(io, LIMIT_RECHECK_MS);
    return false;
}

/* Resubmits a request that the node has deferred. The node defers a request until the lease
 * promised to the caller is recorded on disk (rule C5), or until the search for mounts on top of
 * lockfs directories is done. As with a disk write, only a fatal signal interrupts this wait. */
static void repeat_deferred(struct fuse_io *io, struct fuse_slot *slot)
{
    struct node_event event;
    struct node_request *asked = &event.request;

    if (slot->interrupted && process_is_being_killed(slot->tid)) {
        refuse_kept(io, slot, -EINTR);
        return;
    }
    if (slot->op == NODE_OP_OPENDIR && !is_searched(io, slot))
        return;
    if (slot->op == NODE_OP_OPENDIR && io->submounts.error) {
        refuse_kept(io, slot, -EBUSY);
        return;
    }
    resume_kept(io, slot, &event);
    if (slot->op == NODE_OP_OPENDIR) {
        asked->open.opener = OPENER_LOCKER;
        asked->open.submounts = (struct span){io->submounts.paths, io->submounts.len};
    } else if (slot->op == NODE_OP_SETLK) {
        asked->fcntl.how = slot->exclusive ? NODE_FLOCK_EXCLUSIVE : NODE_FLOCK_SHARED;
        asked->fcntl.wait = slot->wait;
        asked->fcntl.owner = slot->owner;
        asked->fcntl.start = slot->range_start;
        asked->fcntl.end = slot->range_end;
    }
    io->shortages = proc_shortages();
    process_cache_identify(&io->processes, slot->tid, uv_now(io->readable.loop), &asked->process);
    const struct node_needs needs = io->handler->needs(io->context, asked);
    fuse_io__add_facts(slot->request, asked, &needs);
    fuse_io__deliver(io, &event);
    if (fuse_io__is_unanswered(slot) && slot->interrupted)
        fuse_io__recheck_in(io, LIMIT_RECHECK_MS);
}

/* The queue of slots with an interrupt to report, a request to retry, or a grant to undo */

static void give_back(struct fuse_io *io, struct fuse_slot *slot);

void fuse_io__serve_due_slots(struct fuse_io *io)
{
    while (io->due_head != FUSE_NO_SLOT && !io->unmount_wanted) {
        struct fuse_slot *slot = &io->slots[io->due_head];

        io->due_head = slot->next_due;
        slot->due = false;
        if (slot->state == FUSE_SLOT_ASKED) {
            struct node_event event = {.type = NODE_EVENT_INTERRUPT};

            event.interrupt.slot = (uint32_t)(slot - io->slots);
            event.interrupt.caller_survives = !process_is_being_killed(slot->tid);
            fuse_io__deliver(io, &event);
            if (slot->state == FUSE_SLOT_ASKED)
                fuse_io__recheck_in(io, LIMIT_RECHECK_MS);
        } else if (slot->state == FUSE_SLOT_KEPT && slot->op == NODE_OP_READ) {
            decide_cached_read(io, slot);
        } else if (slot->state == FUSE_SLOT_KEPT) {
            repeat_deferred(io, slot);
        } else if (slot->state == FUSE_SLOT_REFUSED) {
            give_back(io, slot);
            fuse_io__free_slot(io, slot);
        }
    }
}

/* Processes the queued slots when no kernel request is being handled, and then calls `turn_end` so
 * that any new log entries are flushed. */
static void serve_due_slots_now(struct fuse_io *io)
{
    io->working = true;
    fuse_io__serve_due_slots(io);
    if (!io->unmount_wanted)
        io->handler->turn_end(io->context);
    io->working = false;
    if (io->unmount_wanted)
        fuse_io__unmount_now(io);
}

void fuse_io_retry_kept(struct fuse_io *io)
{
    for (uint32_t i = 0; i < io->slots_touched; i++)
        if (io->slots[i].state == FUSE_SLOT_KEPT)
            fuse_io__queue_slot(io, &io->slots[i]);
    serve_due_slots_now(io);
}

static void on_submounts_found(void *context)
{
    fuse_io_retry_kept(context);
}

void fuse_io__on_giving_back(uv_idle_t *giving_back)
{
    uv_idle_stop(giving_back);
    serve_due_slots_now(giving_back->data);
}

static void on_rechecking(uv_timer_t *rechecking)
{
    struct fuse_io *io = rechecking->data;
    uint32_t found = 0;

    for (uint32_t i = 0; i < io->slots_touched && found < LIMIT_RECHECK_CALLERS; i++) {
        io->rechecked = (io->rechecked + 1) % io->slots_touched;
        struct fuse_slot *slot = &io->slots[io->rechecked];
        if (slot->state == FUSE_SLOT_KEPT ||
            (slot->state == FUSE_SLOT_ASKED && slot->interrupted)) {
            fuse_io__queue_slot(io, slot);
            found++;
        }
    }
    if (found == 0)
        return;
    fuse_io__recheck_in(io, LIMIT_RECHECK_MS);
    serve_due_slots_now(io);
}

void fuse_io__recheck_in(struct fuse_io *io, uint64_t ms)
{
    if (!uv_is_active((uv_handle_t *)&io->rechecking) || uv_timer_get_due_in(&io->rechecking) > ms)
        uv_timer_start(&io->rechecking, on_rechecking, ms, 0);
}

static bool has_something_to_give_back(const struct fuse_slot *slot)
{
    switch (slot->op) {
    case NODE_OP_LOOKUP:
    case NODE_OP_MKDIR:
    case NODE_OP_LINK:
    case NODE_OP_SYMLINK:
    case NODE_OP_MKNOD:
    case NODE_OP_CREATE:
    case NODE_OP_OPEN:
    case NODE_OP_OPENDIR:
        return true;
    case NODE_OP_FLOCK:
    case NODE_OP_SETLK:
        return !slot->unlock;
    default:
        return false;
    }
}

/* Releases the lock, handle or inode reference that was granted by a reply that could not be
 * delivered. As the kernel would, it releases the handle before the inode. */
static void give_back(struct fuse_io *io, struct fuse_slot *slot)
{
    struct node_event event;

    memset(&event, 0, sizeof event);
    event.type = NODE_EVENT_REQUEST;
    event.request.slot = NODE_NO_SLOT;
    event.request.inode = slot->inode;
    event.request.handle = slot->handle;
    switch (slot->op) {
    case NODE_OP_CREATE:
    case NODE_OP_OPEN:
        event.request.op = NODE_OP_RELEASE;
        fuse_io__deliver(io, &event);
        break;
    case NODE_OP_OPENDIR:
        event.request.op = NODE_OP_RELEASEDIR;
        fuse_io__unblock_flock(io, slot->handle);
        fuse_io__deliver(io, &event);
        break;
    case NODE_OP_FLOCK:
        event.request.op = NODE_OP_FLOCK;
        event.request.flock.how = NODE_FLOCK_UNLOCK;
        fuse_io__deliver(io, &event);
        break;
    case NODE_OP_SETLK:
        event.request.op = NODE_OP_SETLK;
        event.request.fcntl.how = NODE_FLOCK_UNLOCK;
        event.request.fcntl.owner = slot->owner;
        event.request.fcntl.start = slot->range_start;
        event.request.fcntl.end = slot->range_end;
        fuse_io__deliver(io, &event);
        break;
    default:
        break;
    }
    if (slot->op == NODE_OP_OPEN || slot->op == NODE_OP_OPENDIR || slot->op == NODE_OP_FLOCK ||
        slot->op == NODE_OP_SETLK)
        return;
    event = (struct node_event){.type = NODE_EVENT_FORGET};
    event.forget.inode = slot->inode;
    event.forget.count = 1;
    fuse_io__deliver(io, &event);
}

/* Replies */

void fuse_io_reply(struct fuse_io *io, const struct node_reply *reply)
{
    assert(reply->slot < io->slots_touched);
    struct fuse_slot *slot = &io->slots[reply->slot];
    assert(slot->state == FUSE_SLOT_ASKED);

    checkpoint_mark(io->slots_checkpointed, reply->slot);
    if (reply->type == NODE_REPLY_ERROR && reply->error == -ERESTART) {
        assert(slot->op == NODE_OP_IOC_LEASE || slot->op == NODE_OP_OPENDIR ||
               (slot->op == NODE_OP_SETLK && !slot->unlock));
        fuse_io__set_state(slot, FUSE_SLOT_KEPT);
        slot->kept_ns = uv_hrtime();
        if (slot->op == NODE_OP_OPENDIR)
            fuse_io__queue_slot(io, slot);
        return;
    }
    count_grant(io, slot, reply);
    io->late_replies += !io->working;
    if (slot->op == NODE_OP_OPENDIR && reply->type == NODE_REPLY_OPENED && io->blocker.is_enabled) {
        fuse_io__block_flock(io, slot, reply->handle);
        return;
    }
    fuse_io__set_state(slot, FUSE_SLOT_ANSWERED);
    slot->gives = reply->type != NODE_REPLY_ERROR && has_something_to_give_back(slot);
    if (reply->type == NODE_REPLY_ENTRY || reply->type == NODE_REPLY_CREATED)
        slot->inode = reply->inode;
    if (slot->op != NODE_OP_FLOCK && slot->op != NODE_OP_SETLK)
        slot->handle = reply->handle;
    fuse_io__send(io, slot, reply);
}

/* Polling */

static struct fuse_poller *poller_of(struct fuse_io *io, uint64_t handle)
{
    assert(fuse_io__is_handle(io, handle));
    checkpoint_mark(io->pollers_checkpointed, (uint32_t)handle);
    return &io->pollers[(uint32_t)handle];
}

/*
 * Invalidates the kernel's cached size and times of a file, and nothing else, by sending an empty
 * FUSE_NOTIFY_STORE beyond the end of the file.
 *
 * This is needed when the kernel caches a name in a lock directory although nobody has claimed that
 * name. open(2) can keep using the cached mode and owner, but stat(2) has to ask the daemon, and so
 * learns whether the file exists.
 */
void fuse_io__forget_size(struct fuse_io *io, uint64_t handle)
{
    struct fuse_poller *poller;

    if (!fuse_io__is_handle(io, handle) || !(poller = poller_of(io, handle))->cached)
        return;
    struct fuse_notify_store_out nothing = {.nodeid = poller->cached, .offset = UINT64_C(1) << 40};
    fuse_io__notify(io, FUSE_NOTIFY_STORE, &nothing, sizeof nothing);
    poller->cached = 0;
}

void fuse_io__set_poller(struct fuse_io *io, uint64_t handle, struct fuse_pollhandle *pollhandle)
{
    struct fuse_poller *poller = poller_of(io, handle);

    struct fuse_poll_in asked = {.kh = 0};

    /* Take the kernel's poll ID from the raw request. libfuse's poll handle is opaque, and the next
     * worker needs the ID after a live restart. */
    if (pollhandle != NULL) {
        memcpy(&asked, (const char *)io->buffer.mem + sizeof(struct fuse_in_header), sizeof asked);
        fuse_pollhandle_destroy(pollhandle);
    }
    poller->handle = pollhandle != NULL ? handle : 0;
    poller->kernel_handle = asked.kh;
}

/* Wakes the processes that poll this handle. They poll again, and NODE_OP_POLL then reports that
 * the lock is lost. */
void fuse_io_lost(struct fuse_io *io, uint64_t handle)
{
    struct fuse_poller *poller = poller_of(io, handle);

    struct fuse_notify_poll_wakeup_out wakeup = {.kh = poller->kernel_handle};

    if (poller->handle == handle)
        fuse_io__notify(io, FUSE_NOTIFY_POLL, &wakeup, sizeof wakeup);
}
