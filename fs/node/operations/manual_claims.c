/*
 * Serves LOCKFS_IOC_KEEP and LOCKFS_IOC_GIVE_BACK, which acquire and release manual claims. These
 * are the claims of `lockfs lock`, which need no process and survive the failure of their node
 * (rule C27).
 */
#include <assert.h>
#include <errno.h>

#include "operations.h"

static_assert(sizeof((struct lockfs_manual *)0)->holder == LIMIT_HOLDER_BYTES + 1 &&
                  sizeof((struct lockfs_manual *)0)->reason == LIMIT_REASON_BYTES + 1,
              "lockfs.h");

/* Whether the caller may acquire a manual claim on the file, which normally requires write
 * permission on it. For an empty file with the sticky bit, permission to create files is enough.
 * Such a file exists only as long as its claims, so the user could just as well recreate it
 * afterwards. */
static bool may_keep(const struct requests *requests, const struct node_request *request,
                     const struct handle *handle, const struct lock_view *lock)
{
    struct inode_view file;
    return local__may_write(requests, request, handle) ||
           (local__file_of_handle(requests, handle, &file) && file.is_for_manual_claim &&
            local__may_claim(lock, request));
}

static int check(const struct requests *requests, const struct node_request *request,
                 const struct handle *handle, const struct lockfs_manual *asked,
                 struct manual_terms *ret_terms)
{
    struct lock_view lock;
    ret_terms->duration_ms = asked->duration_ms;
    if (!text_from_array(asked->holder, sizeof asked->holder, &ret_terms->holder) ||
        !text_from_array(asked->reason, sizeof asked->reason, &ret_terms->reason) ||
        !ret_terms->holder.len || asked->duration_ms > LIMIT_MANUAL_MS)
        return -EINVAL;
    if (!lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock, &lock))
        return -ESTALE;
    if (lock.release == RELEASE_NEVER && lock.parent)
        return -EOPNOTSUPP;
    if (request->op == NODE_OP_IOC_KEEP && !may_keep(requests, request, handle, &lock))
        return -EACCES;
    return handle->may_claim || local__may_claim(&lock, request) ? 0 : -EACCES;
}

/* Takes the flock claim away from a handle when the KEEP command that turns it into a manual claim
 * is proposed. From then on the claim can end and pass to others regardless of this node's lease,
 * so the handle must not rely on it, even if the KEEP later times out. An UNLOCK follows, which
 * ends the claim if the KEEP fails. */
static void give_up_flock(struct requests *requests, const struct node_request *request,
                          struct handle *handle)
{
    struct node_request unlock = *request;
    const struct effect ended = {.type = EFFECT_ENDED,
                                 .cause = CAUSE_RELEASED,
                                 .kind = CLAIM_FLOCK,
                                 .token = handle->flock.token};
    unlock.slot = NODE_NO_SLOT;
    inflight__claim_ended(requests, handle, &ended, INITIATOR_UNKNOWN);
    assert(!handle->flock.token && !handle->flock.fence);
    inflight__lock_file(
        requests, &unlock, handle,
        &(struct lock_request){.kind = CLAIM_FLOCK, .how = NODE_FLOCK_UNLOCK, .end = UINT64_MAX});
}

/* Whether a GIVE_BACK of the claim `token` may use the log space reserved for releases. Each claim
 * has reserved space for only one release (rule C10), so every FORCE or GIVE_BACK in flight on this
 * node must be known to end a different claim. If any is in flight, the session must also have
 * spare memory, since memory is reserved for only one such command. */
static bool may_use_reserve(const struct requests *requests, uint64_t token)
{
    uint32_t others = 0;
    for (uint32_t at = requests->inflight->forces ? requests->inflight->deadlines.head : 0; at;) {
        const struct request *request = local__linked(requests, at);
        others += request->op == NODE_OP_IOC_GIVE_BACK && request->target_token != token;
        at = request->in_deadlines.next;
    }
    return others == requests->inflight->forces &&
           (!others || session_has_spare_room(requests->session));
}

int operations__manual(struct requests *requests, const struct node_request *request)
{
    struct lockfs_manual asked;
    struct handle *handle;
    int error = operations__take_structure(requests, request, &asked, sizeof asked, &handle);
    if (error)
        return error;
    const bool keeps = request->op == NODE_OP_IOC_KEEP;
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct command command = {
        .type = keeps ? COMMAND_KEEP : COMMAND_GIVE_BACK,
        .lock = inode->lock,
        .name = TREE_NAME(&requests->tree, inode),
        .handle = keeps && handle->flock.token ? handle->number : 0,
        .token = keeps && handle->flock.token ? handle->flock.token : asked.token,
        .uid = request->uid,
        .process = request->process,
    };
    error = check(requests, request, handle, &asked, &command.manual);
    if (error)
        return error;
    command.manual.prefers_held = !asked.token;
    if (!keeps)
        command.manual = (struct manual_terms){.holder = command.manual.holder};
    const struct manual_view *ending =
        keeps ? NULL : lock_table_manual_for(requests->table, &command);
    const uint64_t token = ending ? ending->token : 0;
    const bool is_release = token && may_use_reserve(requests, token);
    error = inflight__submit(requests, request, &command, 0, is_release);
    if (!error) {
        struct request *submitted = local__request_at(requests, request->slot);
        submitted->duration_ms = keeps ? asked.duration_ms : 0;
        submitted->target_token = token;
    } else {
        local__reply_error(requests, request->slot, error);
    }
    if (keeps && handle->flock.token)
        give_up_flock(requests, request, handle);
    return 0;
}
