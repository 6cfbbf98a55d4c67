/*
 * The dispatch table for filesystem operations. For each operation it gives the function that
 * serves it, a test for whether it must first wait for a linearizable read, and the facts about the
 * calling process that it may need.
 */
#include <assert.h>
#include <errno.h>

#include "requests_internal.h"

typedef bool request_test(const struct requests *requests, const struct node_request *request);

struct operation {
    /* How the operation is served for a lock directory, a name in one, or a control file. */
    struct {
        operation_in_lock *serve;
        request_test *needs_read;
    } in_lock;
    /* How the operation is served for an ordinary file (rule A6). If this is omitted, `in_lock` is
     * used for all files. */
    struct {
        request_test *applies;
        operation_on_ordinary *serve;
        request_test *needs_read;
    } ordinary;
    unsigned caller; /* bits of enum caller_fact */
};

/* Tests for whether a request concerns an ordinary file */

static bool is_ordinary_inode(const struct requests *requests, const struct node_request *request)
{
    (void)requests;
    return request->inode & TREE_ORDINARY;
}

/* Whether a request in the root concerns lock directories. The root contains both these and
 * ordinary files, and its listing shows both. */
static bool is_about_locks_in_root(const struct requests *requests,
                                   const struct node_request *request)
{
    if (request->inode != NODE_ROOT_INODE)
        return false;
    if (request->op == NODE_OP_LOOKUP || request->op == NODE_OP_RENAME)
        return request->name.len <= LIMIT_NAME_BYTES &&
               lock_table_find(requests->table, LOCK_TABLE_ROOT, request->name);
    return request->op == NODE_OP_MKDIR || request->op == NODE_OP_RMDIR ||
           request->op == NODE_OP_READDIR;
}

static bool is_ordinary_name(const struct requests *requests, const struct node_request *request)
{
    return local__ordinary_inode(requests, request->inode) &&
           !local__is_control_name(requests, request->inode, request->name) &&
           !is_about_locks_in_root(requests, request);
}

/* Whether a SETATTR is served as a change to an ordinary file. A chmod or chown of a top-level
 * directory for files is not, because that directory's mode and owner are stored in its lock. */
static bool is_ordinary_setattr(const struct requests *requests, const struct node_request *request)
{
    return request->inode & TREE_ORDINARY || (!local__attributes_of(request->setattr.valid) &&
                                              local__ordinary_inode(requests, request->inode));
}

static bool is_ordinary_link(const struct requests *requests, const struct node_request *request)
{
    return (request->link.inode & TREE_ORDINARY ||
            local__ordinary_inode(requests, request->inode)) &&
           !local__is_control_name(requests, request->inode, request->name);
}

/* Tests for whether a request needs a linearizable read (rule C12) */

static bool always(const struct requests *requests, const struct node_request *request)
{
    (void)requests;
    (void)request;
    return true;
}

static bool never(const struct requests *requests, const struct node_request *request)
{
    (void)requests;
    (void)request;
    return false;
}

static bool is_own_inode(const struct requests *requests, uint64_t number)
{
    const struct kernel_inode *inode = local__name_inode(requests, number);
    if (!inode || !inode->parent)
        return false;
    return inflight__is_own_file(requests, inode->lock, TREE_NAME(&requests->tree, inode));
}

static bool is_own_name(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    return request->name.len <= LIMIT_NAME_BYTES &&
           inflight__is_own_file(requests, inode->lock, request->name);
}

static bool handle_needs_read(const struct requests *requests, const struct node_request *request)
{
    const struct handle *handle = local__handle(requests, request->handle);
    if (!handle || !handle_is_open(handle) || handle_is_stale(handle))
        return false;
    if (handle->type == HANDLE_FILE)
        return request->op == NODE_OP_READ &&
               (local__may_be_releasing(requests, handle) ||
                (!local__handle_holds(handle) && !is_own_inode(requests, request->inode)));
    if (handle->type != HANDLE_CONTROL || names_is_of_lockfs(handle->control.file))
        return false;
    if (handle->control.file == CONTROL_TOKEN)
        return !control__is_own(requests, request);
    return request->op == NODE_OP_READ;
}

/* Whether a read of a file in `.lockfs` must be linearizable. That applies only to the files that
 * list locks, jobs or history, and for most of them only to the first READ, after which the table
 * has everything that was committed before. The file `locks` is also used to inspect a node in
 * trouble, so its readers wait only if they have written the query "below INODE" to it. */
static bool lockfs_needs_read(const struct requests *requests, const struct node_request *request)
{
    if (local__reads_all_holders(request))
        return true;
    if (!local__reads_many_locks(request))
        return false;
    const struct handle *handle = local__handle(requests, request->handle);
    const struct reader *reader = slab_at(&requests->readers, handle ? handle->control.reader : 0);
    const bool begins = !request->read.offset || !reader->started;
    return begins && (local__reads_records(request) || reader->start);
}

static bool lookup_needs_read(const struct requests *requests, const struct node_request *request)
{
    struct lock_view lock;
    const enum control control = local__control_of(requests, request);
    if (!control)
        return !is_own_name(requests, request);
    if (control == CONTROL_TOKEN)
        return !control__is_own(requests, request);
    /* Any other control file exists as long as its lock does. Its lookup therefore needs a
     * linearizable read only if the lock is missing from this node's table, since the lock may have
     * been recreated. */
    return !lock_table_get_lock(requests->table, tree_inode(&requests->tree, request->inode)->lock,
                                &lock);
}

static bool unless_stale_will_do(const struct requests *requests,
                                 const struct node_request *request)
{
    (void)requests;
    return !request->getattr.may_be_stale;
}

static bool getattr_needs_read(const struct requests *requests, const struct node_request *request)
{
    if (request->getattr.may_be_stale)
        return false;
    /* The size of a control file must be as fresh as its text. */
    if (tree_is_control(request->inode))
        return tree_control(request->inode) != CONTROL_TOKEN || !control__is_own(requests, request);
    return tree_inode(&requests->tree, request->inode)->parent
               ? !is_own_inode(requests, request->inode)
               : !local__lock_attr_valid_ms(requests, NODE_FRESHNESS_DEFAULT);
}

static bool unlink_needs_read(const struct requests *requests, const struct node_request *request)
{
    return !local__is_control_name(requests, request->inode, request->name) &&
           !is_own_name(requests, request);
}

/* A write of more than LIMIT_CONTENT_BYTES never waits for a linearizable read. Its data would be
 * too large to save during the wait, and the write is refused anyway. */
static bool write_needs_read(const struct requests *requests, const struct node_request *request)
{
    return request->write.data.len <= LIMIT_CONTENT_BYTES && handle_needs_read(requests, request);
}

static bool is_being_unlinked(const struct requests *requests, const struct node_request *request)
{
    const struct handle *handle = local__handle(requests, request->handle);
    return handle && local__may_be_releasing(requests, local__holding_handle(requests, handle));
}

static bool is_readable(const struct requests *requests, const struct node_request *request)
{
    return !operations__is_closed_or_lost(requests, request->handle);
}

/* Whether a READLINK needs a linearizable read. A symbolic link never changes, so the answer is as
 * fresh as the preceding LOOKUP. The read is needed only while there is no quorum, because that
 * LOOKUP was then answered from local state. */
static bool if_stalled(const struct requests *requests, const struct node_request *request)
{
    (void)request;
    return session_is_stalled(requests->session);
}

/* Whether a change must first wait for a quorum, as a read does, because it completes a new
 * lockfile and would otherwise fail at once. */
static bool if_new_lockfile_waits(const struct requests *requests,
                                  const struct node_request *request)
{
    return session_is_stalled(requests->session) && lockfiles_completes_new(requests, request) &&
           !lockfiles_must_not_wait(requests, request);
}

static bool unless_for_records(const struct requests *requests, const struct node_request *request)
{
    (void)requests;
    return !operations__asks_for_records(request);
}

static const struct operation operations[] = {
    [NODE_OP_LOOKUP] = {.in_lock = {operations__lookup, lookup_needs_read},
                        .ordinary = {is_ordinary_name, operations__lookup_ordinary, always}},
    [NODE_OP_GETATTR] = {.in_lock = {operations__getattr, getattr_needs_read},
                         .ordinary = {is_ordinary_inode, operations__getattr_ordinary,
                                      unless_stale_will_do},
                         .caller = CALLER_GROUPS},
    [NODE_OP_SETATTR] = {.in_lock = {operations__setattr, never},
                         .ordinary = {is_ordinary_setattr, operations__change_ordinary,
                                      if_new_lockfile_waits},
                         .caller = CALLER_NAMESPACE},
    [NODE_OP_MKDIR] = {.in_lock = {operations__mkdir, never},
                       .ordinary = {is_ordinary_name, operations__change_ordinary, never},
                       .caller = CALLER_NAMESPACE},
    [NODE_OP_RMDIR] = {.in_lock = {operations__rmdir, never},
                       .ordinary = {is_ordinary_name, operations__change_ordinary, never},
                       .caller = CALLER_NAMESPACE},
    [NODE_OP_UNLINK] = {.in_lock = {operations__unlink, unlink_needs_read},
                        .ordinary = {is_ordinary_name, operations__change_ordinary, never},
                        .caller = CALLER_NAMESPACE},
    [NODE_OP_RENAME] = {.in_lock = {operations__rename, never},
                        .ordinary = {is_ordinary_name, operations__rename_ordinary, never},
                        .caller = CALLER_NAMESPACE},
    [NODE_OP_LINK] = {.in_lock = {operations__make_other, never},
                      .ordinary = {is_ordinary_link, operations__change_ordinary, never},
                      .caller = CALLER_NAMESPACE},
    [NODE_OP_SYMLINK] = {.in_lock = {operations__make_other, never},
                         .ordinary = {is_ordinary_name, operations__change_ordinary, never},
                         .caller = CALLER_NAMESPACE},
    [NODE_OP_READLINK] = {.in_lock = {operations__readlink, never},
                          .ordinary = {is_ordinary_inode, operations__readlink_ordinary,
                                       if_stalled}},
    [NODE_OP_MKNOD] = {.in_lock = {operations__make_other, never},
                       .ordinary = {is_ordinary_name, operations__change_ordinary, never},
                       .caller = CALLER_NAMESPACE},
    [NODE_OP_CREATE] = {.in_lock = {operations__create, never},
                        .ordinary = {is_ordinary_name, operations__change_ordinary,
                                     if_new_lockfile_waits},
                        .caller = CALLER_NAMESPACE},
    [NODE_OP_OPEN] = {.in_lock = {operations__open, never},
                      .ordinary = {is_ordinary_inode, operations__open_ordinary,
                                   if_new_lockfile_waits},
                      .caller = CALLER_GROUPS | CALLER_NAMESPACE},
    [NODE_OP_READ] = {.in_lock = {operations__read, handle_needs_read},
                      .ordinary = {is_ordinary_inode, operations__read_ordinary, is_readable},
                      .caller = CALLER_GROUPS},
    [NODE_OP_WRITE] = {.in_lock = {operations__write, write_needs_read},
                       .ordinary = {is_ordinary_inode, operations__change_ordinary,
                                    if_new_lockfile_waits},
                       .caller = CALLER_NAMESPACE},
    [NODE_OP_FLUSH] = {.in_lock = {inflight__flush, never}},
    [NODE_OP_FSYNC] = {.in_lock = {operations__fsync, never}},
    [NODE_OP_RELEASE] = {.in_lock = {operations__release, never}},
    [NODE_OP_OPENDIR] = {.in_lock = {operations__open, never},
                         .ordinary = {is_ordinary_inode, operations__open_ordinary, never},
                         .caller = CALLER_GROUPS},
    [NODE_OP_READDIR] = {.in_lock = {operations__readdir, always},
                         .ordinary = {is_ordinary_name, operations__readdir_ordinary, always}},
    [NODE_OP_RELEASEDIR] = {.in_lock = {operations__release, never}},
    [NODE_OP_GETXATTR] = {.in_lock = {operations__getxattr, unless_for_records},
                          .ordinary = {is_ordinary_inode, operations__getxattr_ordinary,
                                       unless_for_records},
                          .caller = CALLER_GROUPS},
    [NODE_OP_LISTXATTR] = {.in_lock = {operations__listxattr, always},
                           .ordinary = {is_ordinary_inode, operations__listxattr_ordinary, never},
                           .caller = CALLER_GROUPS},
    [NODE_OP_STATFS] = {.in_lock = {operations__statfs, never}},
    [NODE_OP_FLOCK] = {.in_lock = {operations__flock, operations__is_futile_try},
                       .caller = CALLER_GROUPS},
    [NODE_OP_SETLK] = {.in_lock = {operations__setlk, operations__is_futile_try},
                       .caller = CALLER_GROUPS},
    [NODE_OP_GETLK] = {.in_lock = {operations__getlk, always}},
    [NODE_OP_IOC_TOKEN] = {.in_lock = {operations__get_token, is_being_unlinked}},
    [NODE_OP_IOC_SLOT] = {.in_lock = {operations__get_slot, never}},
    [NODE_OP_IOC_LEASE] = {.in_lock = {operations__get_lease, is_being_unlinked}},
    [NODE_OP_IOC_ON_LOSS] = {.in_lock = {operations__choose_signal, never}},
    [NODE_OP_IOC_FORCE] = {.in_lock = {operations__force, always}},
    [NODE_OP_IOC_REVOKE] = {.in_lock = {operations__force, always}},
    [NODE_OP_IOC_DEAD] = {.in_lock = {operations__force, always}},
    [NODE_OP_IOC_LABEL] = {.in_lock = {operations__label, never}},
    [NODE_OP_IOC_TTL] = {.in_lock = {operations__choose_ttl, never}, .caller = CALLER_GROUPS},
    [NODE_OP_IOC_NESTING] = {.in_lock = {operations__nesting, never}},
    [NODE_OP_IOC_BEGIN_RUN] = {.in_lock = {operations__begin_run, never}, .caller = CALLER_GROUPS},
    [NODE_OP_IOC_END_RUN] = {.in_lock = {operations__end_run, never}},
    [NODE_OP_IOC_KEEP] = {.in_lock = {operations__manual, never}, .caller = CALLER_GROUPS},
    [NODE_OP_IOC_GIVE_BACK] = {.in_lock = {operations__manual, never}},
    [NODE_OP_POLL] = {.in_lock = {operations__poll, never}},
    [NODE_OP_IOC_STANDBY] = {.in_lock = {operations__stand_by, never}},
    [NODE_OP_IOC_ROLE] = {.in_lock = {operations__get_role, never}},
};

static const struct operation *operation_of(enum node_op op)
{
    assert(op < sizeof operations / sizeof *operations && operations[op].in_lock.serve);
    return &operations[op];
}

unsigned requests__caller_facts(enum node_op op)
{
    return operation_of(op)->caller;
}

void requests__find_target(const struct requests *requests, const struct node_request *request,
                           struct target *ret_target)
{
    request_test *is_ordinary = operation_of(request->op)->ordinary.applies;
    ret_target->request = request;
    ret_target->error = 0;
    if (is_ordinary && is_ordinary(requests, request)) {
        ret_target->type = TARGET_ORDINARY;
        return;
    }
    ret_target->error = local__find_names(requests, request, &ret_target->named);
    const uint64_t inode = ret_target->named.inode;
    if (ret_target->error || !tree_inode(&requests->tree, inode))
        ret_target->type = TARGET_GONE;
    else
        ret_target->type = names_is_of_lockfs(tree_control(inode)) ? TARGET_LOCKFS : TARGET_IN_LOCK;
}

bool requests__needs_read(const struct requests *requests, const struct target *target)
{
    const struct operation *operation = operation_of(target->request->op);
    switch (target->type) {
    case TARGET_IN_LOCK:
        return operation->in_lock.needs_read(requests, &target->named);
    case TARGET_ORDINARY:
        return operation->ordinary.needs_read(requests, target->request);
    case TARGET_LOCKFS:
        return lockfs_needs_read(requests, target->request);
    case TARGET_GONE:
        break;
    }
    return false;
}

static int serve_ordinary(struct requests *requests, const struct node_request *request)
{
    const uint64_t id = local__ordinary_inode(requests, request->inode);
    if (request->name.len > LIMIT_NAME_BYTES)
        return -ENAMETOOLONG;
    lockfiles_watch_liblockfile(requests, request, id);
    return operation_of(request->op)->ordinary.serve(requests, request, id);
}

bool requests__serve(struct requests *requests, struct target *target,
                     enum node_freshness freshness)
{
    const struct node_request *request = target->request;
    int error = local__forget_cached_name(requests, request) ? -ESTALE : target->error;
    target->named.freshness = freshness;
    if (target->type == TARGET_ORDINARY)
        error = serve_ordinary(requests, request);
    else if (!error)
        error = operation_of(request->op)->in_lock.serve(requests, &target->named);
    assert(error <= 0);
    if (error == -EINPROGRESS && (request->op == NODE_OP_READ || request->op == NODE_OP_GETATTR) &&
        names_lists_claims(local__control_of(requests, request)))
        return false;
    if (error)
        local__reply_error(requests, request->slot, error);
    return true;
}
