/*
 * Lets programs remove this node's lockfiles and look at the files that they have locked without a
 * quorum, by answering those reads from the local lock table (an exception to promise B6).
 *
 * No answer may make a program believe that it holds a lockfile which another node may have taken.
 * The content and the true attributes are therefore shown only while the lockfile is protected
 * against removal by other nodes and cannot have expired. Otherwise the answers say only that the
 * name exists, which is enough for rm(1).
 */
#include <errno.h>

#include "lockfiles_internal.h"

enum shown { SHOWN_NOTHING, SHOWN_NAME, SHOWN_ALL };

/* Returns the id of the inode or lock that a request asks about, or 0 if there is none. */
static uint64_t subject_of(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *known = tree_inode(&requests->tree, request->inode);
    const uint64_t id = known && !known->parent && !tree_control(request->inode)
                            ? known->lock
                            : local__ordinary_inode(requests, request->inode);
    if (request->op != NODE_OP_LOOKUP)
        return id;
    if (request->name.len > LIMIT_NAME_BYTES ||
        lockfiles_is_removed(requests, lock_table_name_id(requests->table, id, request->name)))
        return 0;
    const uint64_t lock = lock_table_find(requests->table, id, request->name);
    return lock ? lock : lock_table_look_up(requests->table, id, request->name);
}

/* Whether another node may have locked the file after its holder, and so may have written to it. */
static bool may_be_handed_over(const struct requests *requests, const struct own_lockfile *lockfile,
                               uint64_t id)
{
    char name[INODE_LOCK_NAME_BYTES];
    struct inode_view inode;
    if (!lockfile->is_locked || !lock_table_get_inode(requests->table, id, &inode))
        return false;
    return lockfile->is_locked_elsewhere ||
           !inflight__is_own_file(requests, inode.lock, inode_lock_name(inode.lock_number, name));
}

/*
 * Whether a request is a step of stat(2) on a file that a caller on this node has locked. Careful
 * servers check their lock file in this way, and shut down at the first error. `id` is the result
 * of subject_of().
 *
 * The lease must have been valid when the request arrived, unless its caller is being paused. Such
 * a caller sees the answer only if the lock turns out to be still its own.
 */
static bool looks_at_locked_file(const struct requests *requests,
                                 const struct node_request *request, uint64_t id)
{
    const uint64_t at_ms =
        request->is_traced ? 0 : local__request_at(requests, request->slot)->asked_ms;
    const struct kernel_inode *known = local__name_inode(requests, request->inode);
    char name[INODE_LOCK_NAME_BYTES];
    struct inode_view file;
    if ((request->op != NODE_OP_LOOKUP && request->op != NODE_OP_GETATTR) ||
        request->name.len > LIMIT_NAME_BYTES || !local__may_show_table(requests))
        return false;
    if (lock_table_get_inode(requests->table, id, &file))
        return local__held_at(requests, file.lock, inode_lock_name(file.lock_number, name), at_ms);
    if (!known || tree_is_control(request->inode) ||
        local__ordinary_inode(requests, request->inode))
        return false;
    return local__held_at(requests, known->lock,
                          known->parent ? TREE_NAME(&requests->tree, known) : request->name, at_ms);
}

static enum shown shown_of(const struct requests *requests, const struct node_request *request,
                           const struct own_lockfile *lockfile, uint64_t id)
{
    if (inflight__undoes(requests, &lockfile->made_by))
        return SHOWN_NOTHING;
    if (looks_at_locked_file(requests, request, id))
        return SHOWN_ALL;
    return lockfile->is_protected && !lockfiles_is_removed(requests, lockfile->name_id) &&
                   !lockfiles__may_have_changed(requests, id) &&
                   !may_be_handed_over(requests, lockfile, id) &&
                   session_was_heard_within(requests->session, lockfile->lifetime_ms)
               ? SHOWN_ALL
               : SHOWN_NAME;
}

/* Replies with a fake inode number, mtime and link count, because programs recognize their own
 * lockfile by these. A directory always gets the same fake number, or rm(1) would not descend into
 * it. */
static void reply_masked(struct requests *requests, const struct node_request *request, uint64_t id)
{
    struct node_reply reply = {.slot = request->slot, .type = NODE_REPLY_ATTR};
    struct node_attr *attr = &reply.attr;
    local__ordinary_attr(requests, id, attr);
    attr->ino =
        ino_fake(attr->ino, attr->type == NODE_DIRECTORY ? id : ++requests->lockfiles->masked);
    attr->nlink = 1;
    attr->set_mtime_ns = 0;
    attr->mtime_ms = attr->ctime_ms = requests->step->own_wall_ms;
    local__reply(requests, &reply);
}

static bool outlasts_timeout(const struct requests *requests, uint32_t lifetime_ms)
{
    const uint32_t timeout_ms = requests->step->config.op_timeout_ms;
    return lifetime_ms > timeout_ms &&
           session_was_heard_within(requests->session, lifetime_ms - timeout_ms);
}

static bool is_on_path(const struct requests *requests, uint64_t id)
{
    return lock_table_leads_to_own_lockfile(requests->table, requests->step->config.id, id) ||
           (local__may_show_table(requests) && local__leads_to_claim(requests, id));
}

/* Whether a request follows a symbolic link towards a locked file or one of this node's lockfiles.
 */
static bool follows_link(const struct requests *requests, const struct node_request *request,
                         uint64_t id)
{
    const struct node_request of_target = {
        .slot = request->slot, .op = NODE_OP_GETATTR, .is_traced = request->is_traced};
    const enum node_op op = request->op;
    const uint64_t target = lock_table_link_target(requests->table, id);
    return target && (op == NODE_OP_LOOKUP || op == NODE_OP_GETATTR || op == NODE_OP_READLINK) &&
           !lock_table_is_lockfile(requests->table, id) &&
           (is_on_path(requests, target) || looks_at_locked_file(requests, &of_target, target));
}

bool lockfiles_screen_read(struct requests *requests, const struct node_request *request)
{
    const enum node_op op = request->op;
    const uint64_t id = subject_of(requests, request);
    struct own_lockfile lockfile;
    bool is_served;
    if (lockfiles_get_own(requests, id, &lockfile)) {
        const enum shown shown = shown_of(requests, request, &lockfile, id);
        /* Give fake attributes only for the lockfile itself. A name inside a lockfile directory may
         * identify the holder, so stat(2) must not confirm that the name exists. */
        if (shown == SHOWN_NAME && op == NODE_OP_GETATTR && id == lockfile.inode) {
            reply_masked(requests, request, id);
            return false;
        }
        is_served = op == NODE_OP_LOOKUP || op == NODE_OP_READDIR
                        ? shown != SHOWN_NOTHING
                        : shown == SHOWN_ALL && (op == NODE_OP_GETATTR || op == NODE_OP_READ ||
                                                 op == NODE_OP_READLINK);
        /* The kernel locks an inode while a change to it waits. An rm(1) that found it would wait
         * too, with the directory locked, and no other lockfile there could be removed. */
        if (op == NODE_OP_LOOKUP && lockfiles__is_being_completed(requests, &lockfile, id))
            is_served = false;
    } else {
        is_served = lockfiles__misses_in_new(requests, request) ||
                    looks_at_locked_file(requests, request, id) ||
                    follows_link(requests, request, id) ||
                    ((op == NODE_OP_LOOKUP || op == NODE_OP_GETATTR) && is_on_path(requests, id));
    }
    if (!is_served)
        local__reply_error(requests, request->slot, -ETIMEDOUT);
    return is_served;
}

/* Whether a file has several hard links. A program that locks with link(2) recognizes its lockfile
 * by comparing stat(2) of both names. */
static bool has_links(const struct requests *requests, uint64_t id)
{
    struct node_attr attr = {.nlink = 0};
    local__ordinary_attr(requests, id, &attr);
    return attr.type != NODE_DIRECTORY && attr.nlink > 1;
}

/* If a program may need this read to recognize its lockfile, and it cannot be answered locally,
 * returns how long that lockfile survives without a heartbeat. Otherwise returns 0. */
static uint32_t lifetime_at_stake(const struct requests *requests,
                                  const struct node_request *request)
{
    const uint64_t id = subject_of(requests, request);
    const enum node_op op = request->op;
    struct own_lockfile lockfile;
    if (!lockfiles_get_own(requests, id, &lockfile) ||
        lockfiles_is_removed(requests, lockfile.name_id) ||
        shown_of(requests, request, &lockfile, id) != SHOWN_NAME)
        return 0;
    if (op != NODE_OP_READ && op != NODE_OP_READLINK &&
        !(op == NODE_OP_GETATTR && (id != lockfile.inode || has_links(requests, id))))
        return 0;
    /* A fenced holder keeps running until shortly before its lockfile expires. Add time so that a
     * request made at that moment may still wait for the full period. */
    const uint64_t key = lock_table_fence_of_name(requests->table, lockfile.name_id);
    const bool is_fenced = lockfile.is_protected && fencing_lockfile_row(requests->fencing, key);
    return lockfile.lifetime_ms + (is_fenced ? LIMIT_LOCKFILE_WAIT_MS : 0);
}

/* Lets a request wait beyond its timeout if the removal of a lockfile may depend on it. Many
 * programs compare their lockfile before they remove it. If that step failed during a short network
 * partition, the lockfile would stay forever. A touch or a rename must not wait in this way,
 * because the kernel would hold up the removals of other programs behind it. */
bool lockfiles_keep_waiting(struct requests *requests, const struct node_request *request,
                            uint64_t waited_ms)
{
    const uint64_t total_ms = waited_ms + requests->step->config.op_timeout_ms;
    const uint32_t kernel_ms = local__wait_max_ms(requests);
    if (kernel_ms && total_ms > kernel_ms)
        return false;
    return lockfiles_completes_new(requests, request) ||
           (total_ms < LIMIT_LOCKFILE_WAIT_MS &&
            outlasts_timeout(requests, lifetime_at_stake(requests, request)));
}
