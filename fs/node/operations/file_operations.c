/*
 * Serves the requests that open a file in a lock directory or use an open file: create, open, read,
 * write, flock, fcntl, ioctl and poll.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "operations.h"

/* Finds or creates the inode of a file name in a lock. Returns its slot, or 0 if there is no
 * room. */
static uint32_t make_file(struct requests *requests, struct requester requester, uint64_t lock,
                          struct span name)
{
    uint32_t parent = tree_make_lock(&requests->tree, requester, lock);
    return parent ? tree_make_name(&requests->tree, requester, parent, name) : 0;
}

static int reply_created(struct requests *requests, uint32_t slot, const struct handle *handle)
{
    assert(handle_is_open(handle) && handle->file);
    uint64_t number = tree_number(handle->file, CONTROL_NONE);
    struct node_reply reply = {
        .slot = slot, .type = NODE_REPLY_CREATED, .inode = number, .handle = handle->number};
    int error = local__attr(requests, number, &reply.attr);
    assert(!error); /* the handle's inode was found in this same step */
    reply.entry_valid_ms = reply.attr_valid_ms = local__cache_name(requests, handle);
    tree_at(&requests->tree, handle->file)->lookups++;
    return local__reply(requests, &reply);
}

/* Checks whether the name can be opened or claimed at all, and returns 0 or a negative errno. The
 * caller's permissions are checked elsewhere. */
static int check_create(const struct requests *requests, const struct node_request *request,
                        const struct kernel_inode *parent, struct lock_view *ret_lock)
{
    if (!parent || !lock_table_get_lock(requests->table, parent->lock, ret_lock))
        return local__error_of_removed(requests, parent);
    /* This is `echo 42 >token` in a free lock. It gets the error for a token that is not valid. */
    if (!request->open.exclusive && local__control_of(requests, request) == CONTROL_TOKEN)
        return -ESTALE;
    int error =
        local__check_name(requests, request, ret_lock->limit != 0 && request->open.exclusive);
    if (error)
        return error;
    if (lock_table_find(requests->table, ret_lock->id, request->name))
        return -EEXIST;
    if (!request->open.exclusive)
        return 0;
    if (local__refuses_claims(requests))
        return -ENOLCK;
    return local__is_taken(requests, ret_lock->id, request->name, CLAIM_EXCLUSIVE) ? -EEXIST : 0;
}

/* Logs a notice if the caller tries to create a second name in a lock that allows only one holder,
 * and that the caller already holds. */
static void notice_second_name(struct requests *requests, const struct node_request *request,
                               const struct lock_view *lock)
{
    const struct node_notice notice = {.type = NODE_NOTICE_SECOND_NAME,
                                       .process = request->process};
    struct claim_view claim;
    if (lock->limit == 1 && lock_table_next_claim(requests->table, lock->id, 0, &claim) &&
        claim.node == requests->step->config.id &&
        local__same_process(&claim.process, &request->process) &&
        local__visible_claim(requests, &claim))
        local__notice(requests, &notice, lock->id, request->name);
}

/* Frees a new handle whose open has failed. Returns `error`. */
static int discard(struct requests *requests, struct handle *handle, int error)
{
    assert(!handle->commands); /* with no commands, the handle is freed at once */
    local__handle_abandon(requests, handle);
    local__handle_drop_unused(requests, handle);
    return error;
}

int operations__create(struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *parent = tree_inode(&requests->tree, request->inode);
    struct lock_view lock;
    int error = check_create(requests, request, parent, &lock);
    /* Refuse mv(1) from another filesystem. It removes its source after copying, and the copy would
     * vanish when it is closed. */
    if (!error && request->open.opener == OPENER_MV) {
        local__notice_refused_name(requests, request, request->inode, request->name);
        return -EPERM;
    }
    if (request->open.exclusive && (!error || error == -EEXIST))
        notice_second_name(requests, request, &lock);
    uint32_t inode = error ? 0 : make_file(requests, REQUESTER_OF(request), lock.id, request->name);
    struct handle *handle =
        inode ? local__handle_open(requests, REQUESTER_OF(request), HANDLE_FILE, inode) : NULL;
    if (!handle) {
        if (inode)
            tree_drop_unused(&requests->tree, inode);
        return error ? error : -ENOLCK;
    }
    handle->may_claim = true;
    handle->is_writable = request->open.write;
    local__publish_open_file(requests, handle);
    if (!request->open.exclusive)
        return local__handle_attach_file(requests, handle)
                   ? reply_created(requests, request->slot, handle)
                   : discard(requests, handle, -ENOLCK);

    handle->create.thread = request->process.pid ? request->thread : 0;
    handle->create.moment = request->moment;
    struct command command = {
        .type = COMMAND_ACQUIRE,
        .lock = lock.id,
        .name = request->name,
        .handle = handle->number,
        .claim.kind = CLAIM_CREATE,
        .claim.mode = CLAIM_EXCLUSIVE,
        .claim.ttl_ms = requests->step->config.ttl_ms,
        .process = request->process,
        .pid_namespace = request->pid_namespace,
        .claim.file_mode = request->mode,
        .claim.real_user = request->real_user,
        .uid = request->uid,
        .gid = request->gid,
    };
    error = inflight__submit(requests, request, &command, handle->number, false);
    return error ? discard(requests, handle, error) : 0;
}

int operations__open(struct requests *requests, const struct node_request *request)
{
    struct kernel_inode *file = tree_inode(&requests->tree, request->inode);
    const struct kernel_inode *inode = local__name_inode(requests, request->inode);
    enum control control = tree_control(request->inode);
    bool directory = request->op == NODE_OP_OPENDIR;
    struct lock_view lock;
    if (!inode || !lock_table_get_lock(requests->table, inode->lock, &lock))
        return local__error_of_removed(requests, inode);
    if (local__must_look_up(requests, file, local__may_claim(&lock, request)))
        return -ESTALE;
    if (directory && !control && request->open.opener != OPENER_OTHER &&
        lock.release != RELEASE_NEVER)
        return operations__open_to_flock(requests, request, &lock);
    if (directory && request->open.opener == OPENER_LOCKER)
        return local__refuse_directory_lock(requests, request, inode->lock, (struct span){NULL, 0});
    /* Allow only root and the daemon's user to open `settings` and `members` for writing. The
     * kernel has checked only the file's mode. */
    if (names_is_of_lockfs(control) && names_mode_of_control(control) == 0644 &&
        request->open.write && request->uid != 0 && request->uid != requests->step->config.uid)
        return -EACCES;
    enum handle_type type = directory ? HANDLE_DIRECTORY : control ? HANDLE_CONTROL : HANDLE_FILE;
    struct handle *handle =
        local__handle_open(requests, REQUESTER_OF(request), type,
                           file->is_file ? file->parent : tree_slot(request->inode));
    if (!handle)
        return -ENOLCK;
    local__note_cached_open(requests, file);
    if (file->claim)
        file->stamp_ms = local__claim_mtime_ms(requests, file);
    if (file->is_file) {
        handle->is_writable = request->open.write;
        local__handle_set_file(requests, handle, tree_slot(request->inode));
    }
    local__publish_open_file(requests, handle);
    handle->control.file = control;
    handle->may_claim = type == HANDLE_FILE && local__may_claim(&lock, request);
    return local__reply(requests, &(struct node_reply){.slot = request->slot,
                                                       .type = NODE_REPLY_OPENED,
                                                       .handle = handle->number});
}

/* Whether the handle has locked bytes that its process already held through another handle, and
 * that other handle has lost its claim. */
static bool shares_lost_lock(const struct requests *requests, const struct handle *handle)
{
    return handle->fcntl.shares_with && local__shares_loss(requests, handle);
}

/* The open file of a request. Returns NULL if it is closed or has lost its claim. */
static struct handle *live_handle(const struct requests *requests,
                                  const struct node_request *request)
{
    struct handle *handle = local__handle(requests, request->handle);
    struct lock_view lock;
    bool stale = !handle || !handle_is_open(handle) || handle_is_stale(handle);
    if (!stale && handle->type == HANDLE_FILE && !local__handle_holds(handle))
        stale = !lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock,
                                     &lock);
    return stale || shares_lost_lock(requests, handle) ? NULL : handle;
}

/* Checks that a reply may tell the caller that the handle still holds its claims. Returns 0 if so,
 * or -ETIMEDOUT if their lease has run out, since only the cluster then knows whether they are
 * lost. The claims are kept, because a paused holder may still resume. */
static int confirm_claims(const struct requests *requests, const struct handle *handle)
{
    return local__is_in_doubt(requests, handle) ? -ETIMEDOUT : 0;
}

int operations__read(struct requests *requests, const struct node_request *request)
{
    struct handle *handle = live_handle(requests, request);
    if (!handle)
        return -ESTALE;
    if (handle->type == HANDLE_CONTROL)
        return control__read(requests, request, handle);
    if (handle->type != HANDLE_FILE)
        return -EISDIR;
    const int error = confirm_claims(requests, handle);
    if (error)
        return error;
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct span name = TREE_NAME(&requests->tree, inode);
    struct file_view view;
    size_t len = 0;
    uint32_t size = request->read.size < NODE_DATA_BYTES ? request->read.size : NODE_DATA_BYTES;
    if (!local__handle_is_replaced(requests, handle) &&
        local__visible_file(requests, inode->lock, name, &view))
        len = lock_table_read(requests->table, inode->lock, name, request->read.offset,
                              requests->data, size);
    return local__reply_data(requests, request->slot, (struct span){requests->data, len});
}

int operations__write(struct requests *requests, const struct node_request *request)
{
    struct handle *handle = live_handle(requests, request);
    if (!handle)
        return -ESTALE;
    if (handle->type == HANDLE_CONTROL)
        return control__write(requests, request, handle);
    uint64_t holder = local__write_holder(requests, handle);
    if (!holder)
        return local__refuse_write(requests, tree_at(&requests->tree, handle->inode),
                                   &handle->opener);
    if (request->write.data.len > LIMIT_CONTENT_BYTES)
        return -EFBIG;
    struct command command = {
        .type = COMMAND_WRITE,
        .handle = holder,
        .write.offset = request->write.offset,
        .write.append = request->write.append,
        .write.data = request->write.data,
    };
    return inflight__submit(requests, request, &command, handle->number, false);
}

/* fsync has nothing to do, because writes are durable before they are answered. */
int operations__fsync(struct requests *requests, const struct node_request *request)
{
    return local__reply_done(requests, request->slot);
}

int operations__release(struct requests *requests, const struct node_request *request)
{
    struct handle *handle = local__handle(requests, request->handle);
    if (handle && handle->control.file == CONTROL_BACKUP)
        control__close_backup(requests, handle);
    if (request->op == NODE_OP_RELEASE)
        local__note_closed(requests, request->inode);
    if (handle && handle_is_open(handle))
        inflight__handle_close(requests, handle);
    return local__reply_done(requests, request->slot);
}

/* The open file of a request to lock or unlock. An unlock is also served if the file has lost its
 * claim: after an error, programs conclude that they still hold the lock (rule C7). */
static struct handle *locking_handle(const struct requests *requests,
                                     const struct node_request *request, bool unlock)
{
    struct handle *handle = local__handle(requests, request->handle);
    if (unlock && handle && handle_is_open(handle))
        return handle;
    if (handle && local__has_lost_lock_of(requests, request, handle))
        return NULL;
    return live_handle(requests, request);
}

static struct lock_request lock_request_of(const struct node_request *request)
{
    if (request->op == NODE_OP_FLOCK)
        return (struct lock_request){.kind = CLAIM_FLOCK,
                                     .how = request->flock.how,
                                     .wait = request->flock.wait,
                                     .end = UINT64_MAX};
    return (struct lock_request){.kind = CLAIM_FCNTL,
                                 .how = request->fcntl.how,
                                 .wait = request->fcntl.wait,
                                 .owner = request->fcntl.owner,
                                 .start = request->fcntl.start,
                                 .end = request->fcntl.end};
}

bool operations__is_futile_try(const struct requests *requests, const struct node_request *request)
{
    const struct lock_request asked = lock_request_of(request);
    const struct handle *handle = locking_handle(requests, request, false);
    return handle && handle->type == HANDLE_FILE && !local__refuses_claims(requests) &&
           inflight__table_refuses(requests, handle, &asked);
}

int operations__flock(struct requests *requests, const struct node_request *request)
{
    bool unlock = request->flock.how == NODE_FLOCK_UNLOCK;
    struct handle *handle = locking_handle(requests, request, unlock);
    if (!handle)
        return -ESTALE;
    const struct lock_request asked = lock_request_of(request);
    if (handle->type != HANDLE_FILE)
        return -EOPNOTSUPP;
    if (unlock && handle->withheld_until_ms && !handle->create.token &&
        !handle->fcntl.records.head) {
        local__leave_fences_of(requests, handle);
        inflight__handle_lose(requests, handle);
    }
    if (unlock && handle_is_stale(handle) && !handle->flock.token)
        return local__reply_unlocked(requests, request->slot);
    if (unlock && !handle->flock.token && !handle->commands)
        return local__reply_done(requests, request->slot);
    if (!unlock && local__refuses_claims(requests))
        return -ENOLCK;
    return inflight__lock_file(requests, request, handle, &asked);
}

int operations__setlk(struct requests *requests, const struct node_request *request)
{
    bool unlock = request->fcntl.how == NODE_FLOCK_UNLOCK;
    struct handle *handle = locking_handle(requests, request, unlock);
    if (!handle)
        return -ESTALE;
    bool holds = local__holds_fcntl(requests, handle->inode, request->fcntl.owner) ||
                 tree_at(&requests->tree, handle->inode)->fcntl_requests;
    const struct lock_request asked = lock_request_of(request);
    if (handle->type != HANDLE_FILE)
        return -EOPNOTSUPP;
    if (unlock && handle_is_stale(handle) &&
        !local__holds_fcntl(requests, handle->inode, request->fcntl.owner))
        return local__reply_unlocked(requests, request->slot);
    if (unlock && !holds)
        return local__reply_done(requests, request->slot);
    if (!unlock && (local__refuses_claims(requests) || !local__has_room_for_fcntl(requests)))
        return -ENOLCK;
    return inflight__lock_file(requests, request, handle, &asked);
}

static bool is_visible(const void *context, const struct claim_view *claim)
{
    return local__visible_claim(context, claim);
}

/* Whether a lock for several holders (a semaphore) has a free place that the lock table does not
 * show yet, because a caller on this node has just released a claim. */
static bool has_place_by_release(const struct requests *requests, uint64_t lock, struct span name,
                                 const struct fcntl_request *by)
{
    struct lock_view view;
    return lock_table_get_lock(requests->table, lock, &view) && view.limit > 1 &&
           local__may_hide(requests, lock, (struct span){0}) &&
           lock_table_fits_beside(requests->table, lock, name, by, is_visible, requests);
}

static void describe_obstacle(const struct requests *requests, const struct claim_view *claim,
                              struct node_reply *reply)
{
    reply->number = claim->claim_mode == CLAIM_SHARED ? NODE_FLOCK_SHARED : NODE_FLOCK_EXCLUSIVE;
    reply->pid = claim->node == requests->step->config.id ? claim->process.pid : 0;
    reply->range_start = claim->range_start;
    reply->range_end = claim->range_end;
}

/* F_GETLK reports the first conflicting lock, as Linux does. If a lock has more claims than this,
 * finding the first one would take too long, and F_GETLK reports any conflicting lock. */
enum { GETLK_CLAIMS_MAX = 500 };

static bool find_obstacle(struct requests *requests, uint64_t lock, struct span name,
                          const struct fcntl_request *by, struct claim_view *ret_claim)
{
    struct lock_view view;
    *ret_claim = (struct claim_view){0};
    if (has_place_by_release(requests, lock, name, by))
        return false;
    const bool has_few =
        lock_table_get_lock(requests->table, lock, &view) && view.claims_count <= GETLK_CLAIMS_MAX;
    for (int skipped = 0; has_few && skipped <= LIMIT_GETLK_SKIPPED; skipped++) {
        if (!lock_table_get_obstacle(requests->table, lock, name, by, ret_claim, ret_claim))
            return false;
        if (local__visible_claim(requests, ret_claim))
            return true;
    }
    return lock_table_find_obstacle(requests->table, lock, name, by, is_visible, requests,
                                    ret_claim);
}

int operations__answer_test(struct requests *requests, uint32_t slot, const struct command *test)
{
    struct node_reply reply = {.slot = slot, .type = NODE_REPLY_LOCK, .number = NODE_FLOCK_UNLOCK};
    const struct fcntl_request by = {.node = requests->step->config.id,
                                     .handle = test->handle,
                                     .owner = test->claim.owner,
                                     .mode = test->claim.mode,
                                     .start = test->claim.range_start,
                                     .end = test->claim.range_end};
    struct claim_view claim;
    if (find_obstacle(requests, test->lock, test->name, &by, &claim))
        describe_obstacle(requests, &claim, &reply);
    return local__reply(requests, &reply);
}

/* Answers F_OFD_GETLK with F_UNLCK, which asks which of the given bytes the open file has locked
 * itself. */
static int answer_own_range(struct requests *requests, const struct node_request *request,
                            uint64_t lock, struct span name)
{
    struct node_reply reply = {
        .slot = request->slot, .type = NODE_REPLY_LOCK, .number = NODE_FLOCK_UNLOCK};
    const struct fcntl_request by = {.node = requests->step->config.id,
                                     .owner = request->fcntl.owner,
                                     .start = request->fcntl.start,
                                     .end = request->fcntl.end};
    struct claim_view claim;
    if (lock_table_get_own_range(requests->table, lock, name, &by, is_visible, requests, &claim))
        describe_obstacle(requests, &claim, &reply);
    return local__reply(requests, &reply);
}

int operations__getlk(struct requests *requests, const struct node_request *request)
{
    struct handle *handle = live_handle(requests, request);
    if (!handle)
        return -ESTALE;
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct lock_view lock;
    bool whole = request->fcntl.start == 0 && request->fcntl.end == UINT64_MAX;
    if (handle->type != HANDLE_FILE)
        return -EOPNOTSUPP;
    if (!whole && lock_table_get_lock(requests->table, inode->lock, &lock) && lock.limit > 1)
        return -EINVAL; /* a lock for several holders cannot be locked in parts */
    struct span name = TREE_NAME(&requests->tree, inode);
    if (request->fcntl.how == NODE_FLOCK_UNLOCK)
        return answer_own_range(requests, request, inode->lock, name);
    enum claim_mode mode = request->fcntl.how == NODE_FLOCK_SHARED ? CLAIM_SHARED : CLAIM_EXCLUSIVE;
    struct command test = {.type = COMMAND_TEST_LOCK,
                           .lock = inode->lock,
                           .name = name,
                           .handle = handle->number,
                           .claim.kind = CLAIM_FCNTL,
                           .claim.mode = mode,
                           .claim.owner = request->fcntl.owner,
                           .claim.range_start = request->fcntl.start,
                           .claim.range_end = request->fcntl.end};
    if (local__may_end_expired(requests, &test) &&
        !inflight__submit(requests, request, &test, handle->number, false))
        return 0;
    return operations__answer_test(requests, request->slot, &test);
}

/* Whether there is a claim for FORCE to end: the one with `token`, or any claim on the open file if
 * `token` is 0. */
static bool is_there_to_force(const struct requests *requests, const struct handle *handle,
                              uint64_t lock, struct span name, uint64_t token)
{
    struct file_view file;
    struct claim_view claim;
    if (!token)
        return !local__handle_is_replaced(requests, handle) &&
               local__visible_file(requests, lock, name, &file);
    return lock_table_get_claim(requests->table, lock, token, &claim) &&
           claim.name_len == name.len && memcmp(claim.name, name.data, name.len) == 0 &&
           local__visible_claim(requests, &claim);
}

/* Finds the name whose claim FORCE must end. That is the name of the open file or, if the control
 * file `holders` is open, the name of the claim with `token`. Returns false for any other
 * handle. */
static bool name_to_force(struct requests *requests, const struct handle *handle, uint64_t token,
                          struct copied_name *ret_name)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct claim_view claim = {.name_len = 0};
    if (handle->type == HANDLE_FILE) {
        tree_copy_name(&requests->tree, inode, ret_name);
        return true;
    }
    if (handle->type != HANDLE_CONTROL || !names_is_holders(handle->control.file) || !token)
        return false;
    if (lock_table_get_claim(requests->table, inode->lock, token, &claim))
        memcpy(ret_name->bytes, claim.name, claim.name_len);
    ret_name->len = claim.name_len;
    return true;
}

/* Whether the caller's user owns both the claim to revoke and the ordinary file that it locks.
 * Owning the file is not enough, because revoking kills the holder, and anybody can create a file
 * for others to lock. */
static bool is_own_claim_on_own_file(const struct requests *requests,
                                     const struct node_request *request,
                                     const struct lock_view *lock)
{
    struct claim_view claim;
    struct inode_view file;
    return lock->release == RELEASE_NEVER &&
           lock_table_get_claim(requests->table, lock->id, request->force.token, &claim) &&
           real_uid_or(claim.real_user, claim.uid) == request->uid &&
           lock_table_current_inode(requests->table, (struct span){claim.name, claim.name_len},
                                    &file) &&
           file.uid == request->uid;
}

/* Whether the caller may break a claim. Root, the daemon's user and the owner of a directory may
 * ask for any claim in it, though the lock table refuses those of another user to all but root.
 * LOCKFS_IOC_DEAD, which declares a node dead, can give a lock two holders, so it is limited to
 * users who may change the cluster's membership. */
static bool may_force(const struct requests *requests, const struct node_request *request,
                      const struct lock_view *lock)
{
    const struct node_config *config = &requests->step->config;
    const bool is_operator = request->uid == 0 || request->uid == config->uid;

    if (request->op != NODE_OP_IOC_DEAD)
        return is_operator || request->uid == lock->uid ||
               is_own_claim_on_own_file(requests, request, lock);
    return is_operator && session_may_vote(requests->session, config->id);
}

static bool is_revoked(const struct requests *requests, uint64_t token)
{
    struct claim_view claim;
    return lock_table_find_token(requests->table, token, &claim) && claim.revoked;
}

/* Revokes the claims on a file or, for LOCKFS_IOC_DEAD, ends a claim that is already revoked. */
static int force(struct requests *requests, const struct node_request *request,
                 const struct handle *handle)
{
    const struct kernel_inode *inode = tree_at(&requests->tree, handle->inode);
    struct copied_name copy;
    struct lock_view lock;
    if (!name_to_force(requests, handle, request->force.token, &copy))
        return -EOPNOTSUPP;
    const struct span name = span_of_name(&copy);
    if (!lock_table_get_lock(requests->table, inode->lock, &lock))
        return -ESTALE;
    if (!may_force(requests, request, &lock))
        return -EPERM;
    if (request->op != NODE_OP_IOC_FORCE && !request->force.token)
        return -EINVAL;
    if (!is_there_to_force(requests, handle, lock.id, name, request->force.token))
        return -ENODATA;
    if (request->op == NODE_OP_IOC_DEAD && !is_revoked(requests, request->force.token))
        return -EBUSY;
    struct command command = {
        .type = request->op == NODE_OP_IOC_DEAD ? COMMAND_DECLARE_DEAD : COMMAND_FORCE,
        .process = request->process,
        .uid = request->uid,
        .lock = lock.id,
        .name = name,
        .token = request->force.token,
    };
    /* Only one FORCE at a time may use the log space reserved for releases, so that the space for
     * one claim is not used twice. */
    const int error = inflight__submit(requests, request, &command, 0,
                                       request->uid == 0 && !requests->inflight->forces);
    if (!error)
        local__request_at(requests, request->slot)->target_token = request->force.token;
    return error;
}

static int force_lockfile(struct requests *requests, const struct node_request *request,
                          uint64_t id)
{
    struct lock_view lock;
    if (request->op != NODE_OP_IOC_DEAD)
        return operations__break_lockfile(requests, request, id);
    if (!lock_table_get_lock(requests->table, id, &lock) || !may_force(requests, request, &lock))
        return -EPERM;
    const uint64_t inode = request->force.token & ~NODE_LOCKFILE;
    if (!lock_table_revoked_lifetime_ms(requests->table, inode))
        return lock_table_is_lockfile(requests->table, inode) ? -EBUSY : -ENODATA;
    return operations__break_lockfile(requests, request, id);
}

int operations__force(struct requests *requests, const struct node_request *request)
{
    const struct handle *handle = live_handle(requests, request);
    if (!handle)
        return -ESTALE;
    if (!(request->force.token & NODE_LOCKFILE) || !names_is_holders(handle->control.file))
        return force(requests, request, handle);
    struct node_request by_id = *request;
    by_id.force.token =
        (request->force.token & NODE_IDLE_FILE) |
        lock_table_id_of_ino(requests->table, request->force.token & ~NODE_IDLE_FILE);
    return force_lockfile(requests, &by_id, tree_at(&requests->tree, handle->inode)->lock);
}

/* Finds the handle with the claims on which a request's open file relies. Returns 0, or a negative
 * errno if they are lost or their lease has run out. */
static int find_holder(struct requests *requests, const struct node_request *request,
                       struct handle **ret_holder)
{
    const struct handle *handle = live_handle(requests, request);
    if (!handle)
        return -ESTALE;
    *ret_holder = local__holding_handle(requests, handle);
    return (*ret_holder)->withheld_until_ms ? -ESTALE : confirm_claims(requests, *ret_holder);
}

int operations__choose_signal(struct requests *requests, const struct node_request *request)
{
    const bool guards = request->signal.number > LOCKFS_ON_LOSS_PAUSE;
    const int32_t signal = request->signal.number - (guards ? LOCKFS_ON_LOSS_PAUSE : 0);
    struct handle *handle = local__handle(requests, request->handle);
    if (guards && handle && handle->withheld_until_ms && handle->promise.pid)
        return -EBUSY;
    const int error = find_holder(requests, request, &handle);
    if (error)
        return error;
    if (signal < 0 || signal > 64)
        return -EINVAL;
    /* Refuse to register a signal for a process outside the daemon's PID namespace. Such a process
     * appears with PID 0, and the daemon cannot signal it. */
    if (signal && !request->process.pid)
        return -EOPNOTSUPP;
    const enum fence_exemption exemption = local__fence_exemption(requests, handle);
    if (guards &&
        (requests->step->config.fencer_only_kills || (exemption && exemption != EXEMPT_ON_LOSS)))
        return -EOPNOTSUPP;
    handle->on_loss.guards_command = guards;
    handle->on_loss.signal = signal;
    handle->on_loss.process = request->process;
    handle->on_loss.sender = request->signal.sender;
    local__emit_on_loss(requests, handle);
    local__renew_fences(requests, handle);
    return local__reply_done(requests, request->slot);
}

int operations__get_token(struct requests *requests, const struct node_request *request)
{
    struct handle *handle;
    const int error = find_holder(requests, request, &handle);
    if (error)
        return error;
    return handle->token ? local__reply_number(requests, request->slot, handle->token) : -ENODATA;
}

int operations__get_slot(struct requests *requests, const struct node_request *request)
{
    struct handle *handle;
    struct claim_view claim;
    const int error = find_holder(requests, request, &handle);
    if (error)
        return error;
    if (!handle->flock.token)
        return -ENODATA;
    if (!lock_table_find_token(requests->table, handle->flock.token, &claim))
        return -ESTALE;
    memcpy(requests->data, &claim.slot_number, sizeof claim.slot_number);
    return local__reply_data(requests, request->slot,
                             (struct span){requests->data, sizeof claim.slot_number});
}

int operations__get_lease(struct requests *requests, const struct node_request *request)
{
    struct handle *handle;
    const int error = find_holder(requests, request, &handle);
    if (error)
        return error;
    if (!handle->token)
        return -ENODATA;
    const int unwritten = inflight__promise_lease(requests, handle, &request->process);
    if (unwritten)
        return unwritten;
    return local__reply_number(requests, request->slot,
                               session_lease_left_ms(requests->session, handle->ttl_ms));
}

int operations__take_structure(struct requests *requests, const struct node_request *request,
                               void *ret_structure, size_t size, struct handle **ret_handle)
{
    struct handle *handle = live_handle(requests, request);
    if (!handle)
        return -ESTALE;
    if (handle->type != HANDLE_FILE)
        return -EOPNOTSUPP;
    if (request->structure.len != size)
        return -EINVAL;
    memcpy(ret_structure, request->structure.data, size);
    *ret_handle = handle;
    return 0;
}

int operations__choose_ttl(struct requests *requests, const struct node_request *request)
{
    struct lock_view lock = {.ttl_ms = 0};
    uint32_t ttl_ms;
    struct handle *handle;
    int error = operations__take_structure(requests, request, &ttl_ms, sizeof ttl_ms, &handle);
    if (error)
        return error;
    lock_table_get_lock(requests->table, tree_at(&requests->tree, handle->inode)->lock, &lock);
    if (ttl_ms && (ttl_ms < requests->step->config.ttl_min_ms || ttl_ms > LIMIT_TTL_MS))
        return -EINVAL;
    if (ttl_ms && lock.ttl_ms && ttl_ms != lock.ttl_ms)
        return -EPERM;
    /* Read permission is not enough to choose a TTL. A long TTL would block the file long after the
     * caller's machine has died, and a short one could cause losses that trigger the lock's
     * delay. */
    if (ttl_ms && !lock.ttl_ms && !local__may_write(requests, request, handle))
        return -EACCES;
    handle->options.ttl_ms = ttl_ms;
    return local__reply_done(requests, request->slot);
}

int operations__label(struct requests *requests, const struct node_request *request)
{
    struct lockfs_label asked;
    struct label label;
    struct handle *handle;
    int error = operations__take_structure(requests, request, &asked, sizeof asked, &handle);
    if (error)
        return error;
    if (!text_from_array(asked.command, sizeof asked.command, &label.command) ||
        !text_from_array(asked.reason, sizeof asked.reason, &label.reason))
        return -EINVAL;
    if (!handle->options.label)
        handle->options.label = slab_take(&requests->labels);
    assert(handle->options.label); /* the slab has a label for every handle */
    *(struct lockfs_label *)slab_at(&requests->labels, handle->options.label) = asked;
    return local__reply_done(requests, request->slot);
}

int operations__stand_by(struct requests *requests, const struct node_request *request)
{
    uint32_t value;
    struct handle *handle;
    int error = operations__take_structure(requests, request, &value, sizeof value, &handle);
    if (error)
        return error;
    if (value > 1)
        return -EINVAL;
    handle->options.is_standby = value == 1;
    return local__reply_done(requests, request->slot);
}

int operations__poll(struct requests *requests, const struct node_request *request)
{
    const struct handle *handle = local__handle(requests, request->handle);
    uint64_t lost = !handle || handle_is_stale(handle) || shares_lost_lock(requests, handle);
    return local__reply_number(requests, request->slot, lost);
}
