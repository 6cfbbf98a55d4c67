/*
 * Creates, finds and frees handles, the node's records of open files. A handle outlives its close
 * until no command, claim or waiter refers to it.
 */
#include <assert.h>

#include "local.h"

static const unsigned handle_transitions[] = {
    [HANDLE_FREE] = 1u << HANDLE_OPEN,
    [HANDLE_OPEN] = 1u << HANDLE_CLOSED,
    [HANDLE_CLOSED] = 1u << HANDLE_FREE,
};

/* The allowed changes of a handle's `claims` state. Only closing the handle leads back to
 * CLAIMS_INTACT. CLAIMS_UNLINKED can become CLAIMS_LOST, because a handle whose O_EXCL claim was
 * unlinked may still hold a flock or fcntl claim. */
static const unsigned claims_transitions[] = {
    [CLAIMS_INTACT] = 1u << CLAIMS_UNLINKED | 1u << CLAIMS_LOST,
    [CLAIMS_UNLINKED] = 1u << CLAIMS_INTACT | 1u << CLAIMS_LOST,
    [CLAIMS_LOST] = 1u << CLAIMS_INTACT,
};

static void set_handle_state(struct handle *handle, enum handle_state state)
{
    assert(handle_transitions[handle->state] & 1u << state);
    /* Only an open handle holds claims, or remembers a loss. */
    assert(!local__handle_holds(handle) && !handle_is_stale(handle));
    handle->state = state;
}

void local__set_claims_state(struct handle *handle, enum claims_state state)
{
    assert(handle_is_open(handle));
    assert(claims_transitions[handle->claims] & 1u << state);
    handle->claims = state;
}

struct handle *local__handle(const struct requests *requests, uint64_t number)
{
    struct handle *handle = local__handle_in(requests, (uint32_t)number);
    return handle && handle->number == number ? handle : NULL;
}

static struct handle *make_handle(struct requests *requests, struct requester requester,
                                  enum handle_type type, uint32_t inode)
{
    uint32_t reader = 0;
    if (type == HANDLE_CONTROL && !(reader = slab_take(&requests->readers)))
        return NULL;
    uint32_t slot = slab_take(&requests->handles);
    if (!slot) {
        if (reader)
            slab_give(&requests->readers, reader);
        return NULL;
    }
    struct handle *handle = local__handle_at(requests, slot);
    requests->generation = (requests->generation + 1) & NODE_GENERATIONS;
    handle->number = (uint64_t)requests->generation << 32 | slot;
    set_handle_state(handle, HANDLE_OPEN);
    handle->type = type;
    handle->account = requester.account;
    handle->inode = inode;
    handle->control.reader = reader;
    handle->opener = *requester.process;
    local__review_handle(requests, handle); /* so that the summaries grow one at a time */
    quota_take(&requests->open_files, handle->account, 1);
    quota_take(&requests->control_files, handle->account, reader != 0);
    tree_pin(&requests->tree, inode);
    tree_at(&requests->tree, inode)->opens += type == HANDLE_DIRECTORY;
    return handle;
}

struct handle *local__handle_open(struct requests *requests, struct requester requester,
                                  enum handle_type type, uint32_t inode)
{
    /* Control files have a separate quota, so that a user who has reached the limit of open files
     * can still find out what is wrong. */
    const bool allowed = type == HANDLE_CONTROL
                             ? requests->open_files.used < requests->step->limits.handles &&
                                   local__admit(requests, requester, NODE_CONTROL_FILES, 1)
                             : local__admit(requests, requester, NODE_OPEN_FILES, 1);
    if (!allowed)
        return NULL;
    return make_handle(requests, requester, type, inode);
}

struct requester local__opener_of(const struct handle *handle)
{
    return (struct requester){handle->account, &handle->opener};
}

bool local__file_of_handle(const struct requests *requests, const struct handle *handle,
                           struct inode_view *ret_file)
{
    const struct span name = TREE_NAME(&requests->tree, tree_at(&requests->tree, handle->inode));
    return lock_table_get_inode(requests->table,
                                handle->recreated ? handle->recreated : inode_of_lock_name(name),
                                ret_file) ||
           lock_table_current_inode(requests->table, name, ret_file);
}

void local__wake_pollers(struct requests *requests, const struct handle *handle)
{
    const struct node_action wake = {.type = NODE_ACTION_LOST, .lost = {handle->number}};
    step_emit(requests->step, &wake);
}

bool local__handle_holds(const struct handle *handle)
{
    return handle->create.token || handle->flock.token || handle->fcntl.records.head;
}

static bool holds_other_than(const struct requests *requests, const struct handle *handle,
                             uint64_t token)
{
    return lock_table_handle_holds(requests->table, requests->step->config.id,
                                   session_incarnation(requests->session), handle->number, token);
}

bool local__holds_in_table(const struct requests *requests, const struct handle *handle)
{
    return holds_other_than(requests, handle, 0);
}

bool local__waits_in_table(const struct requests *requests, const struct handle *handle)
{
    return lock_table_handle_waits(requests->table, requests->step->config.id,
                                   session_incarnation(requests->session), handle->number);
}

static bool is_in_use_but_for(const struct requests *requests, const struct handle *handle,
                              uint64_t except)
{
    return handle->commands ||
           (handle->type == HANDLE_FILE && (holds_other_than(requests, handle, except) ||
                                            local__waits_in_table(requests, handle)));
}

bool local__handle_in_use(const struct requests *requests, const struct handle *handle)
{
    return is_in_use_but_for(requests, handle, 0);
}

void local__handle_drop_unused(struct requests *requests, struct handle *handle)
{
    local__handle_drop_ignoring(requests, handle, 0);
}

void local__handle_drop_ignoring(struct requests *requests, struct handle *handle, uint64_t token)
{
    assert(handle->state != HANDLE_FREE);
    if (handle_is_open(handle) || is_in_use_but_for(requests, handle, token))
        return;
    assert(!handle->listed.token && !handle->token); /* no index may still list the handle */
    assert(!handle->run.token && !handle->flock.unlocks_pending && !handle->withheld_until_ms);
    if (handle->control.reader)
        slab_give(&requests->readers, handle->control.reader);
    if (handle->options.label)
        slab_give(&requests->labels, handle->options.label);
    quota_give(&requests->control_files, handle->account, handle->control.reader != 0);
    uint32_t inode = handle->inode;
    uint32_t file = handle->file;
    set_handle_state(handle, HANDLE_FREE);
    slab_give(&requests->handles, local__handle_slot(requests, handle));
    if (file)
        tree_unpin(&requests->tree, file);
    tree_unpin(&requests->tree, inode);
}

void local__handle_set_file(struct requests *requests, struct handle *handle, uint32_t file)
{
    assert(handle_is_open(handle) && !handle->file && file);
    assert(tree_at(&requests->tree, file)->parent == handle->inode);
    handle->file = file;
    tree_pin(&requests->tree, file);
    tree_at(&requests->tree, file)->opens++;
    tree_at(&requests->tree, file)->writers += handle->is_writable;
}

void local__handle_abandon(struct requests *requests, struct handle *handle)
{
    set_handle_state(handle, HANDLE_CLOSED);
    local__publish_open_file(requests, handle);
    quota_give(&requests->open_files, handle->account, 1);
    tree_at(&requests->tree, handle->inode)->opens -= handle->type == HANDLE_DIRECTORY;
    if (handle->file) {
        struct kernel_inode *file = tree_at(&requests->tree, handle->file);
        assert(file->opens);
        file->opens--;
        file->writers -= handle->is_writable;
    }
}
