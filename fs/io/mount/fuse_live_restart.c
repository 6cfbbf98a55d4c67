/*
 * Ensures that no FUSE request or reply is lost when the worker process dies (rule C18). All state
 * for this is in the shared file, an in-memory file that the next worker inherits together with the
 * checkpoint in it.
 *
 * Requests are read directly into the shared file. Those that were waiting at the same time form a
 * group, which is stored consecutively and usually committed at once. The checkpoint counts the
 * handled requests, so the next worker knows which of the stored requests it still has to handle.
 * It commits them one at a time, to find out whether one of them crashes workers.
 *
 * Replies, notifications and signals are output, which is held in the shared file until the state
 * that produced it is committed. The checkpoint also counts the outputs. The next worker sends the
 * remainder of a committed output, and ignores an uncommitted one. It may send one item twice. For
 * a reply this is harmless, because the kernel rejects a duplicate with ENOENT and never reuses a
 * request ID.
 */
#include <errno.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "fs/io/os/logging.h"
#include "fuse_internal.h"

static_assert((int)SHARED_REQUEST_BYTES >= FUSE_IO_WRITE_BYTES + 4096, "the longest write fits");

/* The header of a reply, notification or signal that is held in the shared file until the next
 * commit. For a reply or notification, the header is followed by the `len` bytes to write to the
 * kernel. */
struct held {
    uint32_t len;
    uint32_t slot; /* the slot that this reply answers, or FUSE_NO_SLOT */
    int32_t signal;
    uint32_t pid;
    uint64_t start;
    uint32_t sender;
};

void fuse_io__checkpoint(struct fuse_io *io, struct checkpoint *checkpoint)
{
    /* clang-format off */
#define SLOT(member) CHECKPOINT_MEMBER(struct fuse_slot, member)
    static const struct checkpoint_member slot[] = {
        SLOT(unique) SLOT(asked_ns) SLOT(inode) SLOT(handle) SLOT(account) SLOT(size) SLOT(state)
        SLOT(op) SLOT(unlock) SLOT(owner) SLOT(range_start) SLOT(range_end) SLOT(tid)
        SLOT(interrupted) SLOT(open_flags) SLOT(kept_ns) SLOT(uid) SLOT(gid) SLOT(exclusive)
        SLOT(wait) {NULL, 0, 0}};
    /* clang-format on */
    io->slots_checkpointed = checkpoint_add_array(checkpoint, "fuse.slots", io->slots,
                                                  sizeof *io->slots, io->slots_max, slot);
    io->pollers_checkpointed = checkpoint_add_array(
        checkpoint, "fuse.pollers", io->pollers, sizeof *io->pollers, io->handle_slots + 1, NULL);
    io->blocker.checkpointed =
        checkpoint_add_array(checkpoint, "fuse.directories", io->blocker.directories,
                             sizeof *io->blocker.directories, io->handle_slots + 1, NULL);
    CHECKPOINT_VALUE(checkpoint, "fuse.blocker", &io->blocker, directories_end);
    CHECKPOINT_VALUE(checkpoint, "fuse.blocker", &io->blocker, address);
    CHECKPOINT_VALUE(checkpoint, "fuse", io, slots_touched);
    CHECKPOINT_VALUE(checkpoint, "fuse", io, requests_handled);
    CHECKPOINT_VALUE(checkpoint, "fuse", io, outputs);
}

int fuse_io_fd(const struct fuse_io *io)
{
    return fuse_session_fd(io->session);
}

void fuse_io__use_shared(struct fuse_io *io, struct shared_file *shared)
{
    io->shared = shared;
    io->buffer.mem = shared->header->requests;
}

void fuse_io__end_sharing(struct fuse_io *io)
{
    if (!io->shared)
        return;
    fuse_io_commit(io);
    if (!io->catches_up)
        shared_file_invalidate(io->shared);
    io->buffer.mem = io->own_buffer;
    io->shared = NULL;
}

int fuse_io_share(struct fuse_io *io, struct shared_file *shared)
{
    const struct fuse_in_header *init = io->buffer.mem;
    struct shared_mount *mount = &shared->header->mount;
    const struct fuse_out_header again = {.len = sizeof again, .unique = init->unique};
    assert(init->opcode == FUSE_INIT);
    if (init->len > sizeof mount->init || write(fuse_io_fd(io), &again, sizeof again) != -1 ||
        errno != ENOENT)
        return -ENOSYS;

    memcpy(mount->init, init, init->len);
    snprintf(mount->point, sizeof mount->point, "%s", io->mount_point);
    mount->id = io->mount_id;
    mount->timeout_s = io->request_timeout.s;
    if (mount->timeout_s)
        snprintf(mount->timeout_sysctl, sizeof mount->timeout_sysctl, "%s",
                 io->request_timeout.sysctl);
    fuse_io__checkpoint(io, shared->checkpoint);
    const int error = shared_file_begin(shared);
    if (error)
        return error;
    fuse_io__use_shared(io, shared);
    fuse_io_commit(io);
    return 0;
}

/* Requests */

static size_t words_of(size_t request_bytes)
{
    return (request_bytes + 7) / 8;
}

void fuse_io__begin_group(struct fuse_io *io)
{
    io->group_words = 0;
    io->group_requests = 0;
}

ssize_t fuse_io__read_shared(struct fuse_io *io, int fd)
{
    struct shared_header *header = io->shared->header;
    io->buffer.mem = &header->requests[io->group_words];
    /* Clear the first word, which will hold the request's length. The next worker can then tell
     * whether the kernel has written a request here. */
    *(volatile uint64_t *)io->buffer.mem = 0;
    header->first_request = io->requests_handled + 1;
    header->last_request = io->requests_handled + 1 + io->group_requests;
    const ssize_t got = read(fd, io->buffer.mem, SHARED_REQUEST_BYTES);
    if (got > 0) {
        io->group_words += words_of((size_t)got);
        io->group_requests++;
    }
    return got;
}

bool fuse_io__group_has_room(const struct fuse_io *io)
{
    return io->shared && io->group_words <= SHARED_GROUP_BYTES / 8;
}

/* Whether a request must be retried even if it has crashed workers, because dropping it would leave
 * a claim or a waiter in place forever. */
static bool must_be_handled(uint32_t opcode)
{
    return opcode == FUSE_RELEASE || opcode == FUSE_FLUSH || opcode == FUSE_INTERRUPT;
}

/* Points `io->buffer` at the first request that the previous worker read but did not handle, and
 * copies its header to `ret_request`. Returns false if there is no such request. */
static bool find_next(struct fuse_io *io, struct fuse_in_header *ret_request)
{
    struct shared_header *header = io->shared->header;
    const uint64_t wanted = io->requests_handled + 1;
    size_t at = 0;
    if (wanted > header->last_request)
        return false;
    for (uint64_t number = header->first_request; number <= wanted; number++) {
        if (at > SHARED_GROUP_BYTES / 8)
            return false;
        io->buffer.mem = &header->requests[at];
        memcpy(ret_request, io->buffer.mem, sizeof *ret_request);
        if (ret_request->len < sizeof *ret_request || ret_request->len > SHARED_REQUEST_BYTES)
            return false;
        io->buffer.size = ret_request->len;
        if (number == wanted)
            return true;
        at += words_of(ret_request->len);
    }
    return false;
}

bool fuse_io__find_unhandled(struct fuse_io *io)
{
    struct shared_header *header = io->shared->header;
    struct fuse_in_header request;
    while (find_next(io, &request)) {
        const bool was_repeated = header->repeated_request == io->requests_handled + 1;
        header->repeated_request = io->requests_handled + 1;
        if (!was_repeated || must_be_handled(request.opcode))
            return true;

        struct fuse_out_header reply = {sizeof reply, -EIO, request.unique};
        report_error("two workers crashed on the same request of process %u (FUSE opcode %u): it "
                     "fails with EIO",
                     request.pid, request.opcode);
        io->requests_handled++;
        fuse_io__write(io, &(struct iovec){&reply, sizeof reply}, 1, FUSE_NO_SLOT);
        fuse_io_commit(io);
    }
    return false;
}

/* Output */

static void write_now(struct fuse_io *io, const struct iovec *parts, int count, uint32_t slot)
{
    const bool arrived = writev(fuse_io_fd(io), parts, count) != -1;
    if (slot != FUSE_NO_SLOT)
        fuse_io__answered(io, &io->slots[slot], arrived);
}

/* Sends the replies, notifications and signals that are held in the shared file. `own` is false if
 * the previous worker produced them, in which case the request slots are not updated. */
static void send_output(struct fuse_io *io, bool own)
{
    struct shared_header *header = io->shared->header;
    const uint64_t end = header->output_len <= sizeof header->output ? header->output_len : 0;
    struct held held;
    for (uint64_t at = header->output_sent; at < end && end - at >= sizeof held;
         header->output_sent = at) {
        memcpy(&held, header->output + at, sizeof held);
        const struct iovec bytes = {header->output + at + sizeof held, held.len};
        at += sizeof held + held.len;
        if (held.signal) {
            process_signal(&(struct process){.pid = held.pid, .start = held.start}, held.signal,
                           held.sender);
            continue;
        }
        write_now(io, &bytes, 1, own ? held.slot : FUSE_NO_SLOT);
    }
    io->holds_output = false;
}

static void hold(struct fuse_io *io, const struct held *held, const struct iovec *parts, int count)
{
    struct shared_header *header = io->shared->header;
    if (io->holds_output && header->output_len + sizeof *held + held->len > sizeof header->output) {
        shared_file_invalidate(io->shared);
        send_output(io, true);
    }
    if (!io->holds_output) {
        header->output_len = 0;
        header->output_sent = 0;
        header->output_number = ++io->outputs;
        io->holds_output = true;
    }
    char *at = mempcpy(header->output + header->output_len, held, sizeof *held);
    for (int i = 0; i < count; i++)
        if (parts[i].iov_len)
            at = mempcpy(at, parts[i].iov_base, parts[i].iov_len);
    header->output_len = (uint64_t)(at - header->output);
}

void fuse_io__write(struct fuse_io *io, const struct iovec *parts, int count, uint32_t slot)
{
    struct held held = {.slot = slot};
    if (!io->shared) {
        write_now(io, parts, count, slot);
        return;
    }
    for (int i = 0; i < count; i++)
        held.len += (uint32_t)parts[i].iov_len;
    /* Until this worker has taken over, the output area belongs to the previous worker and must not
     * be overwritten. */
    if (!io->catches_up)
        hold(io, &held, parts, count);
}

void fuse_io_signal(struct fuse_io *io, const struct process *process, int number, uint32_t sender)
{
    const struct held held = {
        .signal = number, .pid = process->pid, .start = process->start, .sender = sender};
    if (io && io->shared)
        hold(io, &held, NULL, 0);
    else
        process_signal(process, number, sender);
}

void fuse_io_commit(struct fuse_io *io)
{
    if (!io || !io->shared || io->catches_up || io->in_group)
        return;
    shared_file_commit(io->shared);
    if (io->holds_output)
        send_output(io, true);
}

/* Taking over */

/* Only the request ID and the thread ID matter, so this feeds libfuse a fake STATFS with the slot's
 * two IDs. op_statfs() stores the new object in the slot. */
void fuse_io__make_request(struct fuse_io *io, struct fuse_slot *slot)
{
    struct fuse_in_header request = {
        .len = sizeof request, .opcode = FUSE_STATFS, .unique = slot->unique, .pid = slot->tid};
    io->reviving = slot;
    fuse_session_process_buf(io->session,
                             &(struct fuse_buf){.mem = &request, .size = sizeof request});
    io->reviving = NULL;
}

/* Recreates libfuse's object for a request that the previous worker left unanswered, since libfuse
 * reports interrupts only for requests that it has seen. */
static void revive(struct fuse_io *io, struct fuse_slot *slot)
{
    fuse_io__make_request(io, slot);
    assert(slot->request);
    fuse_req_interrupt_func(slot->request, fuse_io__on_interrupt, slot);
    io->slots_used++;
    quota_take(&io->requests, slot->account, 1);
}

void fuse_io_took_over(struct fuse_io *io)
{
    if (io->shared->header->output_number == io->outputs)
        send_output(io, false);
    for (uint32_t i = io->slots_touched, free_count = 0; i-- > 0;) {
        struct fuse_slot *slot = &io->slots[i];
        if (fuse_io__is_unanswered(slot)) {
            revive(io, slot);
        } else {
            /* By `unique`, fuse_io_clear_slot() sees that the slot has been used. */
            *slot = (struct fuse_slot){.unique = slot->unique};
            io->free_slots[free_count++] = i;
        }
    }
    io->catches_up = false;
    io->mounted = true;
}
