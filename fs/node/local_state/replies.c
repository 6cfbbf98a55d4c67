/*
 * Builds the replies to FUSE requests, and does the bookkeeping that goes with them: inode
 * references, new handles, and the counts of refusals.
 */
#include <assert.h>
#include <errno.h>

#include "local.h"

static const size_t in_waits = offsetof(struct request, in_waits);

static void count_refusal(struct requests *requests, int error)
{
    static const int errors[REFUSED_OTHER] = {
        [REFUSED_EEXIST] = EEXIST, [REFUSED_EWOULDBLOCK] = EWOULDBLOCK, [REFUSED_ENOLCK] = ENOLCK,
        [REFUSED_ENOSPC] = ENOSPC, [REFUSED_ETIMEDOUT] = ETIMEDOUT,     [REFUSED_EINTR] = EINTR,
        [REFUSED_ESTALE] = ESTALE,
    };
    size_t kind = 0;
    while (kind < REFUSED_OTHER && errors[kind] != -error)
        kind++;
    requests->counts.refusals[kind]++;
}

static uint32_t attr_valid_ms(const struct requests *requests, uint64_t number,
                              enum node_freshness freshness)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, number);
    bool is_lock = inode && !inode->parent && !tree_control(number);
    return is_lock ? local__lock_attr_valid_ms(requests, freshness) : 0;
}

int local__reply_entry(struct requests *requests, uint32_t slot, uint64_t number, uint32_t valid_ms,
                       enum node_freshness freshness)
{
    struct node_reply reply = {.slot = slot,
                               .type = NODE_REPLY_ENTRY,
                               .inode = number,
                               .entry_valid_ms = valid_ms,
                               .attr_valid_ms = attr_valid_ms(requests, number, freshness)};
    /* Count the kernel's new reference first, because local__attr() finds only inodes that have a
     * reference. */
    tree_at(&requests->tree, tree_slot(number))->lookups++;
    int error = local__attr(requests, number, &reply.attr);
    if (error) {
        tree_forget(&requests->tree, number, 1);
        local__reply_error(requests, slot, error);
        return 0;
    }
    if (!tree_is_control(number))
        local__note_found(requests, tree_slot(number), 0);
    return local__reply(requests, &reply);
}

int local__reply_attr(struct requests *requests, uint32_t slot, uint64_t number,
                      enum node_freshness freshness)
{
    struct node_reply reply = {.slot = slot,
                               .type = NODE_REPLY_ATTR,
                               .attr_valid_ms = attr_valid_ms(requests, number, freshness)};
    int error = local__attr(requests, number, &reply.attr);
    if (error)
        local__reply_error(requests, slot, error);
    else
        local__reply(requests, &reply);
    return 0;
}

static int open_handle(struct requests *requests, const struct node_request *request, uint64_t id,
                       uint64_t *ret_handle)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    struct inode_view inode;
    if (!lock_table_get_readable(requests->table, id, &inode))
        return -ESTALE;
    const struct span text = inode_lock_name(inode.lock_number, buffer);
    const bool is_directory = request->op == NODE_OP_OPENDIR;
    if (is_directory && request->open.opener == OPENER_LOCKER)
        return local__refuse_directory_lock(requests, request, inode.lock, text);
    const uint32_t lock = tree_make_lock(&requests->tree, REQUESTER_OF(request), inode.lock);
    const uint32_t name =
        lock ? tree_make_name(&requests->tree, REQUESTER_OF(request), lock, text) : 0;
    struct handle *handle =
        name ? local__handle_open(requests, REQUESTER_OF(request),
                                  is_directory ? HANDLE_DIRECTORY : HANDLE_FILE, name)
             : NULL;
    if (!handle) {
        if (lock)
            tree_drop_unused(&requests->tree, name ? name : lock);
        return -ENOLCK;
    }
    handle->recreated = inode.lock_number == id ? 0 : id;
    local__publish_open_file(requests, handle);
    handle->may_claim = true; /* whoever can open a file can lock it */
    handle->may_write = request->open.write || !request->uid || request->uid == inode.uid;
    *ret_handle = handle->number;
    return 0;
}

int local__reply_ordinary(struct requests *requests, const struct node_request *request,
                          uint64_t id)
{
    const bool opens = request->op == NODE_OP_OPEN || request->op == NODE_OP_OPENDIR;
    const bool creates = request->op == NODE_OP_CREATE;
    struct node_reply reply = {.slot = request->slot,
                               .type = opens     ? NODE_REPLY_OPENED
                                       : creates ? NODE_REPLY_CREATED
                                                 : NODE_REPLY_ENTRY,
                               .inode = id | TREE_ORDINARY};
    /* An expired lockfile can only be opened for reading, and its creation must not be reported as
     * a success. After ESTALE the kernel looks the name up again. */
    if ((!opens || request->open.write) &&
        !lock_table_get_inode(requests->table, id, &(struct inode_view){.id = 0}))
        return -ESTALE;
    if (request->op == NODE_OP_LOOKUP)
        reply.inode = local__note_lookup(requests, request, id);
    int error = opens ? 0 : local__ordinary_attr(requests, id, &reply.attr);
    /* Let the kernel cache the attributes of a file that was created without a name, since no other
     * node can change that file. Otherwise the kernel would request them again before open(2)
     * returns. */
    if (creates && !reply.attr.nlink)
        reply.attr_valid_ms = NODE_CREATE_ATTR_VALID_MS;
    const struct restarted_call *call = recent_get(&requests->restarts.calls, request->thread);
    if (creates && call)
        reply.waited_ms = (uint32_t)(requests->step->now_ms - call->began_ms);
    if (!error && (opens || creates))
        error = open_handle(requests, request, id, &reply.handle);
    if (!error && !opens)
        local__note_found_ordinary(requests, request, &reply);
    if (!error)
        local__reply(requests, &reply);
    return error;
}

void local__begin_wait(struct requests *requests, uint32_t slot)
{
    struct request *request = local__request_at(requests, slot);
    assert(request->state == REQUEST_FREE && !request->blocking);
    request->blocking = true;
    list_append(&requests->slots, in_waits, &requests->waits, local__link_of(requests, request));
    if (requests->request_timeout_s)
        step_arm_timer(requests->step, requests->step->now_ms + local__wait_max_ms(requests));
}

static void end_wait(struct requests *requests, uint32_t slot)
{
    struct request *request = local__request_at(requests, slot);
    assert(request->state == REQUEST_FREE); /* the I/O layer may reuse the slot after the reply */
    if (request->blocking)
        list_remove(&requests->slots, in_waits, &requests->waits,
                    local__link_of(requests, request));
    request->blocking = false;
}

int local__reply(struct requests *requests, const struct node_reply *reply)
{
    if (reply->slot == NODE_NO_SLOT)
        return 0;
    end_wait(requests, reply->slot);
    struct node_action action = {.type = NODE_ACTION_REPLY, .reply = *reply};
    local__adapt_reply(requests, &action.reply);
    step_emit(requests->step, &action);
    return 0;
}

void local__reply_error(struct requests *requests, uint32_t slot, int error)
{
    if (slot != NODE_NO_SLOT && local__request_at(requests, slot)->acquires)
        count_refusal(requests, error);
    struct node_reply reply = {.slot = slot, .type = NODE_REPLY_ERROR, .error = error};
    local__reply(requests, &reply);
}

int local__reply_done(struct requests *requests, uint32_t slot)
{
    struct node_reply reply = {.slot = slot, .type = NODE_REPLY_DONE};
    return local__reply(requests, &reply);
}

int local__reply_unlocked(struct requests *requests, uint32_t slot)
{
    struct node_reply reply = {.slot = slot, .type = NODE_REPLY_DONE, .uncommitted = true};
    return local__reply(requests, &reply);
}

int local__reply_data(struct requests *requests, uint32_t slot, struct span data)
{
    const struct node_reply reply = {.slot = slot, .type = NODE_REPLY_DATA, .data = data};
    return local__reply(requests, &reply);
}

int local__reply_number(struct requests *requests, uint32_t slot, uint64_t number)
{
    const struct node_reply reply = {.slot = slot, .type = NODE_REPLY_NUMBER, .number = number};
    return local__reply(requests, &reply);
}

int local__reply_written(struct requests *requests, uint32_t slot, uint64_t bytes)
{
    const struct node_reply reply = {.slot = slot, .type = NODE_REPLY_WRITTEN, .number = bytes};
    return local__reply(requests, &reply);
}
