/*
 * Gives the test harnesses access to a node's private members. They cannot include its internal
 * headers, because the names would clash with their own.
 */
#include "node_inspect.h"

#include <string.h>

#include "fs/node/fencing/fencing_internal.h"
#include "fs/node/lockfiles/lockfiles_internal.h"
#include "fs/node/node_internal.h"
#include "fs/node/replicated_log/replica_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "fs/node/session/session_internal.h"

struct raft *node_inspect_raft(const struct node *node)
{
    return node->replica->raft;
}

bool node_inspect_keeps_entries(const struct node *node)
{
    const struct slab *chunks = &node->replica->pending_chunks;
    const uint32_t for_others = node_is_leader(node) ? chunks->capacity / 16 : 0;

    return chunks->used > for_others || node->replica->pending_growth != 0;
}

uint64_t node_inspect_held_ms(const struct node *node, uint64_t handle)
{
    const struct handle *held = local__handle(node->requests, handle);

    if (held == NULL || !local__handle_holds(held))
        return 0;
    return session_lease_left_ms(node->session, held->ttl_ms);
}

uint64_t node_inspect_lease_left_ms(const struct node *node, uint32_t ttl_ms)
{
    return session_lease_left_ms(node->session, ttl_ms);
}

/* Counts the locks whose `trusted_name` refers to the inode `name`. */
static uint32_t locks_named(const struct node *node, uint32_t name)
{
    uint32_t count = 0;

    EACH_SLOT (slot, &node->requests->tree.inodes) {
        const struct kernel_inode *lock = tree_inode(&node->requests->tree, slot);
        count += lock != NULL && lock->trusted_name == name;
    }
    return count;
}

uint32_t node_inspect_files(const struct node *node)
{
    uint32_t count = 0;

    EACH_SLOT (slot, &node->requests->handles) {
        const struct handle *handle = local__handle_at(node->requests, slot);
        count += handle->type == HANDLE_FILE;
    }
    EACH_SLOT (slot, &node->requests->tree.inodes) {
        const struct kernel_inode *inode = tree_at(&node->requests->tree, slot);
        count +=
            inode->parent != 0 && (inode->lookups != 0 || inode->pins > locks_named(node, slot));
    }
    return count;
}

bool node_inspect_adds_up(const struct node *node)
{
    const struct requests *requests = node->requests;
    uint64_t commands = 0;
    EACH_REQUEST (request, requests, requests->reading, in_list)
        commands += session_command_cost(requests->session, request->saved_len);
    return session_room_is_sound(requests->session, commands) &&
           quota_is_sound(&requests->open_files) && quota_is_sound(&requests->control_files) &&
           requests->control_files.used == requests->readers.used &&
           quota_is_sound(&requests->tree.quota);
}

bool node_inspect_was_paused(const struct node *node)
{
    return session_was_paused(node->session);
}

static uint64_t number_if_known(const struct tree *tree, uint32_t slot)
{
    return slot == TREE_ROOT || (slot != 0 && tree_at(tree, slot)->lookups != 0)
               ? tree_number(slot, CONTROL_NONE)
               : 0;
}

uint64_t node_inspect_lock_inode(const struct node *node, uint64_t lock)
{
    const struct tree *tree = &node->requests->tree;

    return number_if_known(tree, tree_find_lock(tree, lock));
}

uint64_t node_inspect_file_inode(const struct node *node, uint64_t lock, struct span name,
                                 uint64_t claim)
{
    const struct tree *tree = &node->requests->tree;
    const uint32_t slot = tree_find_name(tree, lock, name);

    return slot == 0 ? 0 : number_if_known(tree, tree_find_file(tree, slot, claim));
}

bool node_inspect_caches_locks(const struct node *node)
{
    return node->step.now_ms < node->requests->seen_ms + NODE_LOCK_ATTR_VALID_MS;
}

uint64_t node_inspect_read_round(const struct node *node)
{
    return node->requests->reads->sent_round;
}

bool node_inspect_has_keyed_read_lease(const struct node *node, uint64_t now_ms)
{
    uint64_t index;

    return raft_knows_keyed_index(node->replica->raft, now_ms, NULL, 0, &index);
}

bool node_inspect_is_stalled(const struct node *node)
{
    return session_is_stalled(node->session);
}

uint64_t node_inspect_incarnation(const struct node *node)
{
    return session_incarnation(node->session);
}

uint64_t node_inspect_seq(const struct node *node)
{
    return session_seq(node->session);
}

bool node_inspect_has_deferred_removals(const struct node *node)
{
    return node->requests->lockfiles->removals.used != 0;
}

void node_inspect_make_busy(struct node *node, uint64_t inode, uint64_t queued)
{
    struct restarts *restarts = &node->requests->restarts;
    const uint64_t directory = local__ordinary_inode(node->requests, inode);
    struct directory_use *use = recent_put(&restarts->directories, ino_of_id(directory));

    use->busy_until_ms = node->step.now_ms + LIMIT_BUSY_MS;
    for (; queued && restarts->calls.items.used < restarts->calls.items.capacity; queued--) {
        struct restarted_call *call = recent_put(&restarts->calls, UINT32_MAX - queued);
        call->state = RESTART_PREPARED;
        call->directory = directory;
        call->due_ms = node->step.now_ms + LIMIT_RESTART_MS;
    }
}

unsigned node_inspect_restarted_calls(const struct node *node, uint64_t directory)
{
    const struct recent_table *calls = &node->requests->restarts.calls;
    const struct restarted_call *slots = (const void *)calls->items.items;
    unsigned count = 0;

    for (uint32_t slot = calls->in_order.head; slot; slot = slots[slot].recent.in_order.next)
        count += !directory || slots[slot].directory == directory;
    return count;
}

uint64_t node_inspect_lockfile_directory(const struct node *node, uint64_t seq, bool has_applied)
{
    struct inode_view file;
    struct command command;

    session_get_command(node->session, seq, &command);
    if (command.type == COMMAND_FILE_WRITE && has_applied)
        return node->requests->restarts.collecting;
    if (command.type == COMMAND_FILE_WRITE &&
        lock_table_get_inode(node->requests->table, command.inode, &file))
        return file.size ? 0 : file.parent;
    return lock_table_may_make_lockfile(node->requests->table, &command) ||
                   (command.type == COMMAND_FILE_UNLINK && command.file.name_id)
               ? command.inode
               : 0;
}

void node_inspect_count_visits(struct node *node, uint64_t *visits)
{
    node->requests->handles.visits = visits;
    node->requests->summaries.visits = visits;
    node->fencing->records.visits = visits;
}

uint64_t node_inspect_kept_back(const struct node *node)
{
    const struct session *session = node->session;
    const struct own_session *own = &session->own;
    const uint64_t seq = 1 + (own->due > own->applied ? own->due : own->applied);

    return seq <= session->seq ? seq : 0;
}

bool node_inspect_has_batch(const struct node *node)
{
    return node->session->batch.last > node->session->own.applied;
}

uint64_t node_inspect_file_of(const struct node *node, uint64_t handle, char *buffer,
                              struct span *ret_name)
{
    const struct tree *tree = &node->requests->tree;
    const struct kernel_inode *inode = tree_at(tree, local__handle(node->requests, handle)->inode);

    const struct span copy = TREE_NAME(tree, inode);
    *ret_name = (struct span){memcpy(buffer, copy.data, copy.len), copy.len};
    return inode->lock;
}

unsigned node_inspect_tracked_sessions(const struct node *node)
{
    return node->session->leader.tracked_count;
}
