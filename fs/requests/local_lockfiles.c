/*
 * Without a majority, this node answers from its own lock table what a program asks before it
 * removes a lockfile of this node (promise B6).
 *
 * No answer may tell a program that it holds what another machine may have. So the content and the
 * true attributes of a lockfile are shown only while it is protected and cannot have expired.
 * Otherwise the answers say no more than that the name is taken, which is enough for rm(1).
 */
#include "requests_internal.h"

enum shown { SHOWN_NOTHING, SHOWN_NAME, SHOWN_ALL };

/* No file has such an inode number. */
#define MASKED_INO (UINT64_C(1) << 60)

/* The inode or lock that a request asks about; 0: none. */
static uint64_t subject_of(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *known = tree_inode(&requests->tree, request->inode);
    const uint64_t id = known && !known->parent && !tree_control(request->inode)
                            ? known->lock
                            : requests__ordinary_inode(requests, request->inode);
    if (request->op != NODE_OP_LOOKUP)
        return id;
    if (request->name.len > LIMIT_NAME_BYTES ||
        requests__is_removed(requests, lock_table_name_id(requests->table, id, request->name)))
        return 0;
    const uint64_t lock = lock_table_find(requests->table, id, request->name);
    return lock ? lock : lock_table_look_up(requests->table, id, request->name);
}

static enum shown shown_of(const struct requests *requests, const struct own_lockfile *lockfile,
                           uint64_t id)
{
    if (requests__undoes(requests, &lockfile->made_by))
        return SHOWN_NOTHING;
    return lockfile->is_protected && !requests__is_removed(requests, lockfile->name_id) &&
                   !requests__may_have_changed(requests, id) &&
                   session_was_heard_within(requests->session, lockfile->lifetime_ms)
               ? SHOWN_ALL
               : SHOWN_NAME;
}

/* Programs recognize their lockfile by its inode number, its mtime or its link count. The number of
 * a directory stays the same, or rm(1) would not descend into it. */
static void reply_masked(struct requests *requests, const struct node_request *request, uint64_t id)
{
    struct node_reply reply = {.slot = request->slot, .type = NODE_REPLY_ATTR};
    struct node_attr *attr = &reply.attr;
    requests__ordinary_attr(requests, id, attr);
    attr->ino = MASKED_INO | (attr->type == NODE_DIRECTORY ? id : ++requests->reads->masked);
    attr->nlink = 1;
    attr->set_mtime_ns = 0;
    attr->mtime_ms = attr->ctime_ms = requests->step->own_wall_ms;
    requests__reply(requests, &reply);
}

bool requests__serve_own_lockfile(struct requests *requests, const struct target *target)
{
    const struct node_request *request = target->request;
    const enum node_op op = request->op;
    const uint64_t id = subject_of(requests, request);
    struct own_lockfile lockfile;
    bool is_served;
    if (requests__get_own_lockfile(requests, id, &lockfile)) {
        const enum shown shown = shown_of(requests, &lockfile, id);
        /* A name within a directory may identify the holder, so stat(2) does not confirm it. */
        if (shown == SHOWN_NAME && op == NODE_OP_GETATTR && id == lockfile.inode) {
            reply_masked(requests, request, id);
            return true;
        }
        is_served = op == NODE_OP_LOOKUP || op == NODE_OP_READDIR
                        ? shown != SHOWN_NOTHING
                        : shown == SHOWN_ALL && (op == NODE_OP_GETATTR || op == NODE_OP_READ ||
                                                 op == NODE_OP_READLINK);
    } else {
        is_served =
            (op == NODE_OP_LOOKUP || op == NODE_OP_GETATTR) &&
            lock_table_leads_to_own_lockfile(requests->table, requests->step->config.id, id);
    }
    if (is_served)
        requests__serve(requests, target);
    return is_served;
}

/* Many programs remove their lockfile only if it still has their text. If that read failed in a
 * short cut, the lockfile would stay for ever. */
bool requests__read_waits_on(const struct requests *requests, enum node_op op, uint64_t inode)
{
    const uint32_t wait_ms = requests->step->config.op_timeout_ms;
    const uint64_t id = requests__ordinary_inode(requests, inode);
    struct own_lockfile lockfile;
    return (op == NODE_OP_READ || op == NODE_OP_READLINK) &&
           requests__get_own_lockfile(requests, id, &lockfile) &&
           shown_of(requests, &lockfile, id) == SHOWN_NAME && lockfile.lifetime_ms > wait_ms &&
           session_was_heard_within(requests->session, lockfile.lifetime_ms - wait_ms);
}
