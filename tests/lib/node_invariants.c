/*
 * Recounts a node's records, and compares the results with the counters, lists and indexes that the
 * node maintains.
 */
#include "node_invariants.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/fencing/fencing_internal.h"
#include "fs/node/lockfiles/lockfiles_internal.h"
#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "fs/node/session/session_internal.h"
#include "lockfile_invariants.h"
#include "unchecked.h"

/* Calls are skipped as needed to examine at most this many records per call on average. */
enum { RECORDS_PER_CALL = 128 };

/* The references to one inode that were found in other records. */
struct inode_uses {
    uint32_t pins;
    uint32_t opens;
    uint32_t writers;
    uint32_t fcntl_requests;
    uint32_t waits_proposed;
};

struct handle_uses {
    uint32_t commands;
    uint32_t unlocks_pending;
};

struct audit {
    const struct requests *requests;
    const char *broken;
    /* Arrays indexed by slab slot. */
    struct handle_uses *handles;
    struct inode_uses *inodes;
    uint32_t *fence_uses;
    /* Totals for the whole node. */
    uint32_t claims_reported;
    uint32_t acquires;
    uint32_t fcntl_requests;
    uint64_t name_chunks;
};

#define TEXT_OF(line) #line
#define PLACE(line)   __FILE__ ":" TEXT_OF(line) ": "
#define REQUIRE(condition)                                                                         \
    (void)((condition) || audit->broken || (audit->broken = PLACE(__LINE__) #condition))

/* Slabs and lists */

/* Reads an item without side effects. slab_at() would count the visit as work, and mark the item
 * for the next checkpoint. */
static const void *peek(const struct slab *slab, uint32_t slot)
{
    return slab->items + (size_t)slot * slab->item_bytes;
}

static void *zeros_for(const struct slab *slab, size_t bytes)
{
    void *array = calloc((size_t)slab->touched + 1, bytes);
    assert(array);
    return array;
}

/* Whether a free item contains only zeros, as it must for its page to be returned to the kernel. */
static bool is_zeroed(const struct slab *slab, uint32_t slot)
{
    static const char zeros[1024];
    char copy[sizeof zeros];
    assert(slab->item_bytes <= sizeof copy);
    unchecked_copy(copy, peek(slab, slot), slab->item_bytes);
    return memcmp(copy, zeros, slab->item_bytes) == 0;
}

/* Checks a slab's counters and its free slots. */
static void check_slab(struct audit *audit, const struct slab *slab)
{
    uint32_t used = 0;
    for (uint32_t slot = 1; slot <= slab->touched; slot++) {
        if (slab_has(slab, slot))
            used++;
        else
            REQUIRE(slot > slab->full_words * 64 && is_zeroed(slab, slot));
    }
    REQUIRE(used == slab->used);
}

static uint32_t length_of(struct audit *audit, const struct slab *slab, size_t offset,
                          struct list list)
{
    uint32_t length = 0;
    uint32_t before = 0;
    for (uint32_t slot = list.head; slot && !audit->broken; length++) {
        const struct link *link = (const void *)((const char *)peek(slab, slot) + offset);
        REQUIRE(link->prev == before);
        before = slot;
        slot = link->next;
    }
    REQUIRE(list.tail == before);
    return length;
}

#define LENGTH(slab, type, member, list) length_of(audit, slab, offsetof(type, member), list)

static uint64_t chunks_for(size_t bytes)
{
    return (bytes + CHUNK_DATA_BYTES - 1) / CHUNK_DATA_BYTES;
}

/* The next three functions return slot 0 if the record does not exist. */

static uint32_t inode_slot(struct audit *audit, uint32_t slot)
{
    const bool inode_exists = !slot || slab_has(&audit->requests->tree.inodes, slot);
    REQUIRE(inode_exists);
    return inode_exists ? slot : 0;
}

static uint32_t lock_slot(struct audit *audit, uint32_t name)
{
    const struct kernel_inode *inode = peek(&audit->requests->tree.inodes, name);
    return inode_slot(audit, inode->parent);
}

static uint32_t handle_slot(const struct audit *audit, uint64_t number)
{
    const struct slab *handles = &audit->requests->handles;
    const uint32_t slot = (uint32_t)number;
    return slab_has(handles, slot) && ((const struct handle *)peek(handles, slot))->number == number
               ? slot
               : 0;
}

/* Open files and their claims */

static struct handle_summary summary_of(const struct audit *audit, uint32_t slot)
{
    const struct slab *summaries = &audit->requests->summaries;
    return slot <= summaries->used ? ((const struct summary_slot *)peek(summaries, slot))->own
                                   : (struct handle_summary){0};
}

/* Whether reviews skip the handle until the lease is renewed, as if its holders were paused. */
static bool counts_as_paused(const struct audit *audit, const struct handle *handle)
{
    const struct handle_summary summary = summary_of(audit, (uint32_t)handle->number);
    return !(summary.flags & SUMMARY_CHANGED) && summary.due_ms == INT64_MAX;
}

/* Checks that a handle has not changed without a call of local__review_handle(). */
static void check_summary(struct audit *audit, uint32_t slot, const struct handle *handle)
{
    const struct handle_summary summary = summary_of(audit, slot);
    if (summary.flags & SUMMARY_CHANGED)
        return;
    const bool is_free = !slab_has(&audit->requests->handles, slot);
    REQUIRE(summary.ttl_ms == (!is_free && local__handle_holds(handle) ? handle->ttl_ms : 0));
    REQUIRE(summary.covered_ttl_ms == summary.ttl_ms || summary.due_ms);
    if (is_free)
        return;
    REQUIRE(!handle->commands || summary.flags & SUMMARY_BUSY);
    REQUIRE(!handle_is_lost(handle) || summary.flags & SUMMARY_LOST);
    REQUIRE(!handle->withheld_until_ms ||
            (summary.due_ms && summary.due_ms <= handle->withheld_until_ms));
}

static void use_fence(struct audit *audit, const struct handle *handle, uint32_t row)
{
    const struct slab *records = &audit->requests->fencing->records;
    REQUIRE(!row || slab_has(records, row));
    if (!row || audit->broken)
        return;
    const struct fence_record *record = peek(records, row);
    REQUIRE(record->fence.handle == handle->number && record->fence.kind != FENCE_LOCKFILE);
    REQUIRE(record->state == HOLDER_PAUSED || !counts_as_paused(audit, handle));
    audit->fence_uses[row]++;
}

/* Checks the claims of one handle. Returns the number of its fcntl records. */
static uint32_t check_claims(struct audit *audit, const struct handle *handle)
{
    const struct slab *records = &audit->requests->fcntl_records;
    const uint32_t count = LENGTH(records, struct fcntl_record, in_handle, handle->fcntl.records);
    const bool holds = handle->create.token || handle->flock.token || count;
    REQUIRE(!(holds || handle_is_stale(handle)) ||
            (handle_is_open(handle) && handle->type == HANDLE_FILE));
    REQUIRE((holds || handle_is_stale(handle)) == (handle->token != 0));
    REQUIRE(!handle->create.token || handle->create.was_granted);
    REQUIRE(!handle->create.fence || handle->create.token);
    REQUIRE(!handle->flock.fence || handle->flock.token);
    REQUIRE(!handle->withheld_until_ms || (holds && handle_is_lost(handle)));
    REQUIRE(!handle->run.token || handle_is_open(handle));
    bool is_fenced = handle->create.fence || handle->flock.fence;
    use_fence(audit, handle, handle->create.fence);
    use_fence(audit, handle, handle->flock.fence);
    for (uint32_t slot = handle->fcntl.records.head; slot && !audit->broken;) {
        const struct fcntl_record *record = peek(records, slot);
        REQUIRE(record->token && record->handle == handle->number);
        REQUIRE(record->inode == handle->inode);
        use_fence(audit, handle, record->fence);
        is_fenced |= record->fence != 0;
        slot = record->in_handle.next;
    }
    REQUIRE(is_fenced || !counts_as_paused(audit, handle));
    audit->claims_reported += (handle->create.token != 0) + (handle->flock.token != 0) + count;
    audit->acquires += handle->run.token != 0;
    return count;
}

static void check_handle(struct audit *audit, uint32_t slot, const struct handle *handle)
{
    REQUIRE((uint32_t)handle->number == slot && handle->state != HANDLE_FREE);
    REQUIRE((handle->type == HANDLE_CONTROL) == (handle->control.reader != 0));
    REQUIRE(handle->commands == audit->handles[slot].commands);
    REQUIRE(handle->flock.unlocks_pending == audit->handles[slot].unlocks_pending);
    audit->inodes[inode_slot(audit, handle->inode)].pins++;
    if (handle->type == HANDLE_DIRECTORY)
        audit->inodes[inode_slot(audit, handle->inode)].opens += handle_is_open(handle);
    if (handle->file) {
        audit->inodes[inode_slot(audit, handle->file)].pins++;
        audit->inodes[inode_slot(audit, handle->file)].opens += handle_is_open(handle);
        audit->inodes[inode_slot(audit, handle->file)].writers +=
            handle_is_open(handle) && handle->is_writable;
    }
}

/* Returns how many distinct processes count as holders through this handle: its opener and its
 * locker. */
static uint32_t processes_of(const struct handle *handle)
{
    const bool is_same =
        handle->locker.pid == handle->opener.pid && handle->locker.start == handle->opener.start;
    if (!handle->token)
        return 0;
    return (handle->opener.pid != 0) + (handle->locker.pid && !is_same);
}

static void check_claimants(struct audit *audit, uint32_t processes)
{
    const struct requests *requests = audit->requests;
    uint32_t handles = 0;
    uint32_t released = 0;
    check_slab(audit, &requests->claimants);
    EACH_SLOT (slot, &requests->claimants) {
        const struct claimant *claimant = peek(&requests->claimants, slot);
        uint32_t holding = 0;
        for (size_t user = 0; user < HANDLE_USERS; user++) {
            uint64_t token = 0;
            for (uint32_t at = claimant->handles.as[user].head; at && !audit->broken; handles++) {
                const struct handle *handle = peek(&requests->handles, at);
                REQUIRE(handle->token && handle->token >= token && handles < processes);
                token = handle->token;
                holding +=
                    handle->create.token || handle->flock.token || handle->fcntl.records.head;
                at = handle->in_claimant.as[user].next;
            }
        }
        REQUIRE(claimant->pid && claimant->holding == holding && (holding || !claimant->released));
        released += claimant->released != 0;
    }
    REQUIRE(handles == processes);
    REQUIRE(requests->claimants_by_process.count == requests->claimants.used);
    REQUIRE(requests->claimants_by_released.count == released);
}

static void check_handles(struct audit *audit)
{
    const struct requests *requests = audit->requests;
    struct {
        uint32_t open, readers, labels, fcntl, claimants, lost, processes;
    } count = {0};
    for (uint32_t slot = 1; slot <= requests->handles.touched; slot++) {
        const struct handle *handle = peek(&requests->handles, slot);
        check_summary(audit, slot, handle);
        if (!slab_has(&requests->handles, slot))
            continue;
        check_handle(audit, slot, handle);
        count.fcntl += check_claims(audit, handle);
        count.open += handle_is_open(handle);
        count.readers += handle->control.reader != 0;
        count.labels += handle->options.label != 0;
        count.claimants += handle->token != 0;
        count.lost += handle_is_lost(handle);
        count.processes += processes_of(handle);
    }
    REQUIRE(requests->open_files.used == count.open);
    REQUIRE(requests->readers.used == count.readers);
    REQUIRE(requests->control_files.used == count.readers);
    REQUIRE(requests->labels.used == count.labels);
    REQUIRE(requests->fcntl_records.used == count.fcntl);
    REQUIRE(requests->fcntl_by_token.count == count.fcntl);
    REQUIRE(requests->fcntl_by_owner.count == count.fcntl);
    REQUIRE(requests->fcntl_by_process.count == count.fcntl);
    REQUIRE(requests->handles_by_token.count == count.claimants);
    REQUIRE(requests->lost_handles.count == count.lost);
    REQUIRE(requests->lost_by_path.count == count.lost);
    check_claimants(audit, count.processes);
}

/* Commands and requests, and what they reserve (rule C10) */

static void reserve_fcntl(struct audit *audit, const struct handle *handle)
{
    audit->fcntl_requests++;
    audit->inodes[inode_slot(audit, handle->inode)].fcntl_requests++;
}

static void count_command_of_handle(struct audit *audit, const struct command *command)
{
    const uint32_t slot = handle_slot(audit, command->handle);
    const struct handle *handle = peek(&audit->requests->handles, slot);
    const bool acquires = command->type == COMMAND_ACQUIRE;
    REQUIRE(slot && handle->type == HANDLE_FILE);
    audit->handles[slot].commands++;
    audit->handles[slot].unlocks_pending +=
        command->type == COMMAND_UNLOCK && command->claim.kind == CLAIM_FLOCK;
    if (audit->broken || (!acquires && command->type != COMMAND_CANCEL))
        return;
    audit->acquires++;
    if ((acquires ? command->claim.kind : command->cancel.kind) == CLAIM_FCNTL)
        reserve_fcntl(audit, handle);
    if (acquires && command->claim.wait) {
        audit->inodes[inode_slot(audit, handle->inode)].waits_proposed++;
        audit->inodes[lock_slot(audit, handle->inode)].waits_proposed++;
    }
}

static void check_commands(struct audit *audit)
{
    static struct session copy;
    struct command command;
    uint32_t forces = 0;
    const struct session *session = audit->requests->session;
    if (session->seq > session->own.applied) {
        copy = *session;
        copy.outbox_checkpointed = copy.outbox_chunks.checkpointed = NULL;
        copy.outbox_chunks.visits = NULL;
    }
    for (uint64_t seq = session->own.applied + 1; seq <= session->seq; seq++) {
        session_get_command(&copy, seq, &command);
        const enum command_type type = command.type;
        if (command.handle && (type == COMMAND_ACQUIRE || type == COMMAND_RELEASE ||
                               type == COMMAND_CANCEL || type == COMMAND_UNLOCK))
            count_command_of_handle(audit, &command);
        audit->acquires += type == COMMAND_MKDIR || command_can_be_undone(&command);
        forces +=
            type == COMMAND_FORCE || type == COMMAND_DECLARE_DEAD || type == COMMAND_GIVE_BACK;
    }
    REQUIRE(audit->requests->inflight->forces == forces);
}

static void check_request_for_claim(struct audit *audit, const struct request *request)
{
    const uint32_t slot = handle_slot(audit, request->handle);
    const struct handle *handle = peek(&audit->requests->handles, slot);
    REQUIRE(slot && slot == request->handle_slot && handle->type == HANDLE_FILE);
    REQUIRE(request->is_of_owner == (request->kind == KIND_FCNTL));
    REQUIRE(request->state != REQUEST_WAITING || request->blocking);
    REQUIRE(request->state != REQUEST_GRANTED || request->token);
    if (audit->broken || request->state == REQUEST_COMMAND)
        return;
    audit->acquires += request->state == REQUEST_WAITING;
    if (request->kind == KIND_FCNTL)
        reserve_fcntl(audit, handle);
}

/* Checks that something will eventually answer the request: its command, a grant or its
 * deadline. */
static void check_request(struct audit *audit, const struct request *request)
{
    const struct session *session = audit->requests->session;
    const bool is_for_claim =
        request->kind == KIND_CREATE || request->kind == KIND_FLOCK || request->kind == KIND_FCNTL;
    REQUIRE(request->deadline_ms || request->blocking);
    REQUIRE(request->state != REQUEST_WAITING || !request->deadline_ms);
    REQUIRE(request->state != REQUEST_RETRYING);
    REQUIRE(request->state != REQUEST_READING ||
            request->round <= audit->requests->reads->next_round);
    REQUIRE(is_for_claim ||
            (request->state != REQUEST_WAITING && request->state != REQUEST_GRANTED));
    REQUIRE(
        request->state != REQUEST_COMMAND ||
        (request->seq > session->own.applied && request->seq + request->followers <= session->seq));
    if (is_for_claim)
        check_request_for_claim(audit, request);
}

/* Checks the request's successors in the lists `deadlines` and `reading`, which the node processes
 * from their heads. */
static void check_order(struct audit *audit, const struct request *request)
{
    const struct slab *slots = &audit->requests->slots;
    if (request->deadline_ms && request->in_deadlines.next) {
        const struct request *next = peek(slots, request->in_deadlines.next);
        REQUIRE(next->state != REQUEST_FREE && next->deadline_ms);
    }
    if (request->state == REQUEST_READING && request->in_list.next) {
        const struct request *next = peek(slots, request->in_list.next);
        REQUIRE(next->state == REQUEST_READING && next->round >= request->round);
    }
}

static void check_requests(struct audit *audit)
{
    const struct requests *requests = audit->requests;
    const struct inflight_part *inflight = requests->inflight;
    const struct slab *slots = &requests->slots;
    uint32_t in_state[REQUEST_BACKING_UP + 1] = {0};
    struct {
        uint32_t deadlines, waits, of_handles, of_owners;
        uint64_t saved_chunks;
    } count = {0};
    for (uint32_t slot = 1; slot <= slots->capacity; slot++) {
        const struct request *request = peek(slots, slot);
        if (request->state == REQUEST_FREE) {
            REQUIRE(!request->blocking && !request->deadline_ms && !request->saved);
            continue;
        }
        check_request(audit, request);
        check_order(audit, request);
        in_state[request->state]++;
        count.deadlines += request->deadline_ms != 0;
        count.waits += request->blocking;
        count.of_handles += request->handle_slot != 0;
        count.of_owners += request->is_of_owner;
        count.saved_chunks += chunks_for(request->saved_len);
        audit->name_chunks += chunks_for(request->name_len);
    }
    REQUIRE(LENGTH(slots, struct request, in_deadlines, inflight->deadlines) == count.deadlines);
    REQUIRE(LENGTH(slots, struct request, in_waits, requests->waits) == count.waits);
    REQUIRE(LENGTH(slots, struct request, in_list, requests->reading) == in_state[REQUEST_READING]);
    REQUIRE(LENGTH(slots, struct request, in_list, inflight->granted) == in_state[REQUEST_GRANTED]);
    REQUIRE(LENGTH(slots, struct request, in_list, inflight->forcing) == in_state[REQUEST_FORCING]);
    REQUIRE(!inflight->retries.head);
    REQUIRE(inflight->granted_by_token.count == in_state[REQUEST_GRANTED]);
    REQUIRE(inflight->requests_by_seq.count ==
            in_state[REQUEST_COMMAND] + in_state[REQUEST_WAITING] + in_state[REQUEST_GRANTED] +
                in_state[REQUEST_FORCING]);
    REQUIRE(inflight->requests_by_handle.count == count.of_handles);
    REQUIRE(inflight->requests_by_owner.count == count.of_owners);
    REQUIRE(inflight->saved_chunks.used == count.saved_chunks);
}

static void check_reservations(struct audit *audit)
{
    const struct requests *requests = audit->requests;
    REQUIRE(requests->session->claims_reported == audit->claims_reported);
    REQUIRE(requests->session->acquires == audit->acquires);
    REQUIRE(requests->fcntl_requests == audit->fcntl_requests);
}

/* Inodes and fences */

static void check_inodes(struct audit *audit)
{
    const struct tree *tree = &audit->requests->tree;
    audit->inodes[TREE_ROOT].pins++;
    EACH_SLOT (slot, &tree->inodes) {
        const struct kernel_inode *inode = peek(&tree->inodes, slot);
        REQUIRE(!inode->parent || !inode->trusted_name);
        if (inode->parent || inode->trusted_name)
            audit->inodes[inode_slot(audit, inode->parent | inode->trusted_name)].pins++;
        audit->name_chunks += chunks_for(inode->name_len);
    }
    EACH_SLOT (slot, &tree->inodes) {
        const struct kernel_inode *inode = peek(&tree->inodes, slot);
        const struct inode_uses *uses = &audit->inodes[slot];
        REQUIRE(inode->lookups || inode->pins);
        REQUIRE(inode->pins == uses->pins);
        REQUIRE(inode->opens == uses->opens && inode->writers == uses->writers);
        REQUIRE(inode->fcntl_requests == uses->fcntl_requests);
        REQUIRE(inode->waits_proposed == uses->waits_proposed);
    }
    REQUIRE(tree->by_key.count == tree->inodes.used);
    REQUIRE(tree->chunks.used == audit->name_chunks);
}

static void check_fences(struct audit *audit)
{
    const struct fencing *fences = audit->requests->fencing;
    uint32_t killing = 0;
    uint32_t live_lockfiles = 0;
    uint32_t unused = 0;
    check_slab(audit, &fences->records);
    EACH_SLOT (row, &fences->records) {
        const struct fence_record *record = peek(&fences->records, row);
        REQUIRE(record->fence.id);
        if (record->fence.kind == FENCE_LOCKFILE)
            REQUIRE(record->uses <= 1);
        else
            REQUIRE(record->uses == audit->fence_uses[row]);
        live_lockfiles += fencing_is_live_lockfile(record);
        killing += record->state == HOLDER_KILLING;
        unused += !record->uses && record->state != HOLDER_KILLING;
    }
    REQUIRE(fences->killing == killing && fences->live_lockfiles == live_lockfiles);
    REQUIRE(fences->by_key.count == fences->records.used);
    REQUIRE(LENGTH(&fences->records, struct fence_record, in_unused, fences->unused) == unused);
}

/* Records that no other record refers to */

static void check_other_records(struct audit *audit)
{
    const struct requests *requests = audit->requests;
    const struct inflight_part *inflight = requests->inflight;
    const struct lockfiles *lockfiles = requests->lockfiles;
    const struct fence_notes *notes = &requests->fencing->notes;
    const struct announcements *all = &requests->announcements;
    const uint32_t paused = LENGTH(&notes->slots, struct fence_note, in_list, notes->paused);
    const uint32_t due = LENGTH(&notes->slots, struct fence_note, in_list, notes->due);
    const uint32_t logged = LENGTH(&notes->slots, struct fence_note, in_list, notes->logged);
    REQUIRE(notes->paused_count == paused && notes->quota.used == paused + due);
    REQUIRE(notes->slots.used == paused + due + logged);
    REQUIRE(notes->by_fence.count == notes->slots.used);
    REQUIRE(LENGTH(&inflight->undos, struct undo, links, inflight->undos_in_order) ==
            inflight->undos.used);
    REQUIRE(LENGTH(&lockfiles->removals, struct removal, in_order, lockfiles->removals_in_order) ==
            lockfiles->removals.used);
    REQUIRE(lockfiles->removals_by_name.count == lockfiles->removals.used);
    REQUIRE(lockfiles->removal_quota.used == lockfiles->removals.used);
    REQUIRE(LENGTH(&all->files, struct watchable, in_list, all->sent) == all->sent_count);
    REQUIRE(all->by_number.count == all->files.used);
}

static uint64_t credit;

void node_invariants_rewind(void)
{
    credit = 0;
}

static bool is_due(const struct requests *requests)
{
    const uint64_t records = (uint64_t)requests->slots.capacity + requests->handles.touched +
                             requests->tree.inodes.touched + requests->fcntl_records.used +
                             requests->fencing->records.touched +
                             requests->lockfiles->removals.used +
                             (requests->session->seq - requests->session->own.applied);
    credit += RECORDS_PER_CALL;
    if (credit < records)
        return false;
    credit = 0;
    return true;
}

const char *node_broken_invariant(const struct node *node)
{
    const struct requests *requests = node->requests;
    if (node->step.failed || !is_due(requests))
        return NULL;
    struct audit audit = {.requests = requests};
    check_slab(&audit, &requests->handles);
    check_slab(&audit, &requests->tree.inodes);
    audit.handles = zeros_for(&requests->handles, sizeof *audit.handles);
    audit.inodes = zeros_for(&requests->tree.inodes, sizeof *audit.inodes);
    audit.fence_uses = zeros_for(&requests->fencing->records, sizeof *audit.fence_uses);
    /* The order matters: each check counts references that later ones compare. */
    check_commands(&audit);
    check_requests(&audit);
    check_handles(&audit);
    check_reservations(&audit);
    check_inodes(&audit);
    check_fences(&audit);
    check_other_records(&audit);
    free(audit.handles);
    free(audit.inodes);
    free(audit.fence_uses);
    return audit.broken ? audit.broken : lockfile_broken_invariant(requests->table);
}

void node_require_invariants(const struct node *node)
{
    const char *broken = node_broken_invariant(node);
    if (!broken)
        return;
    printf("Bail out! a node has broken an invariant: %s\n", broken);
    fflush(stdout);
    abort();
}
