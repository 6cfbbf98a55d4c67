/*
 * Turns flock and fcntl requests into ACQUIRE and UNLOCK commands, and proposes them, for the first
 * time or as a retry. A non-blocking request that the lock table would refuse is answered without a
 * command (rule C12).
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "inflight.h"

void inflight__watch_locker(struct requests *requests, const struct handle *handle, uint64_t owner,
                            const struct process *process)
{
    if (handle->create.was_granted || handle->fcntl.flushed_by == owner)
        step_emit(requests->step,
                  &(struct node_action){.type = NODE_ACTION_WATCH, .watch = *process});
}

/* Builds the part of a command that says what is locked or unlocked. `name` must outlive the
 * command. */
static struct command command_of(const struct requests *requests, const struct handle *handle,
                                 const struct lock_request *asked, struct span name)
{
    return (struct command){
        .lock = tree_at(&requests->tree, handle->inode)->lock,
        .name = name,
        .handle = handle->number,
        .claim.kind = asked->kind,
        .claim.mode = asked->how == NODE_FLOCK_SHARED ? CLAIM_SHARED : CLAIM_EXCLUSIVE,
        .claim.owner = asked->owner,
        .claim.range_start = asked->start,
        .claim.range_end = asked->end,
        .claim.ttl_ms =
            handle->options.ttl_ms ? handle->options.ttl_ms : requests->step->config.ttl_ms,
        .claim.ttl_is_chosen = handle->options.ttl_ms != 0,
    };
}

bool inflight__table_refuses(const struct requests *requests, const struct handle *handle,
                             const struct lock_request *asked)
{
    /* Refuse nothing locally while the handle has commands in flight, because the request must not
     * overtake them. */
    if (asked->wait || asked->how == NODE_FLOCK_UNLOCK || handle->commands ||
        !local__may_show_table(requests))
        return false;
    const struct span name = TREE_NAME(&requests->tree, tree_at(&requests->tree, handle->inode));
    struct command command = command_of(requests, handle, asked, name);
    command.type = COMMAND_ACQUIRE;
    command.node = requests->step->config.id;
    command.incarnation = session_incarnation(requests->session);
    return lock_table_would_refuse(requests->table, &command) &&
           !local__may_give_back(requests, command.lock, command.name) &&
           !local__may_end_expired(requests, &command);
}

static int submit(struct requests *requests, const struct node_request *request,
                  struct handle *handle, const struct lock_request *asked, struct command *command,
                  bool is_release)
{
    /* A retry is exempt from the quota of commands, which its first attempt has passed. */
    const struct requester requester = asked->allowed ? REQUESTER_NODE : REQUESTER_OF(request);
    const int error =
        inflight__submit_for(requests, requester, request, command, handle->number, is_release);
    if (error)
        return error;
    struct request *submitted = local__request_at(requests, request->slot);
    submitted->how = asked->how;
    submitted->bypasses_queue = command->claim.bypasses_queue;
    if (asked->kind == CLAIM_FCNTL)
        inflight__set_owner(requests, submitted, asked->owner, asked->start, asked->end);
    return 0;
}

/* Fills in the rest of an ACQUIRE. Fails with EACCES if the caller has no permission to lock, and
 * with EWOULDBLOCK if a non-blocking request can be refused without a command. */
static int prepare_acquire(struct requests *requests, const struct node_request *request,
                           struct handle *handle, const struct lock_request *asked,
                           struct command *command)
{
    struct lock_view lock;
    const bool exists = lock_table_get_lock(requests->table, command->lock, &lock);
    if (exists)
        session_note_ttl(requests->session, lock.ttl_ms ? lock.ttl_ms : handle->options.ttl_ms);
    command->type = COMMAND_ACQUIRE;
    /* The claim is charged to the request's user, also if the node proposes it as a retry. */
    command->account = request->account;
    command->process = request->process;
    command->claim.real_user = request->real_user;
    command->claim.wait = asked->wait;
    /* Check for write permission only at the first attempt, because the caller's groups are no
     * longer known during a retry. */
    if (!asked->allowed)
        handle->may_write = local__may_write(requests, request, handle);
    command->claim.by_reader = !handle->may_write;
    command->claim.is_standby = handle->options.is_standby;
    command->claim.recreated = handle->recreated;
    command->claim.label = local__label_of(requests, handle);
    command->claim.bypasses_queue =
        asked->bypasses_queue || inflight__bypasses_queue(requests, request, command);
    if (!local__same_process(&handle->opener, &request->process))
        command->claim.opener = handle->opener;
    local__handle_set_locker(requests, handle, &request->process);
    /* Never refuse a retry here: no linearizable read has shown that the local table is up to
     * date. */
    if (asked->allowed)
        return 0;
    if (!handle->may_claim && exists && !local__holds_in_table(requests, handle) &&
        !local__may_claim(&lock, request))
        return -EACCES;
    return inflight__table_refuses(requests, handle, asked) ? -EWOULDBLOCK : 0;
}

/* Records that the command which was just proposed is certain to release the handle's flock claim.
 * Does nothing if an earlier such command is still in flight. */
static void note_given_back(const struct requests *requests, struct handle *handle)
{
    if (handle->flock.give_back_seq <= session_applied_seq(requests->session))
        handle->flock.give_back_seq = session_seq(requests->session);
}

static int acquire_flock(struct requests *requests, const struct node_request *request,
                         struct handle *handle, const struct lock_request *asked,
                         struct command *command)
{
    int error = prepare_acquire(requests, request, handle, asked, command);
    if (error)
        return error;
    /* Decide which process is shown as the holder when the locking process did not open the file.
     * If the two run different programs, as when a script calls `flock 9`, show the opener. If they
     * run the same program, as when a daemon has forked, show the locking process. */
    const char *opener = handle->opener.comm;
    command->claim.shows_opener =
        command->claim.opener.pid && memcmp(opener, request->process.comm, strlen(opener) + 1) != 0;
    if (command->claim.shows_opener)
        memcpy(command->process.comm, opener, sizeof command->process.comm);
    command->claim.outer_token = handle->options.outer_token;
    command->claim.yields = handle->options.yields;
    error = submit(requests, request, handle, asked, command, false);
    if (error)
        return error;
    if (asked->how == NODE_FLOCK_SHARED) {
        handle->flock.shared_seq = session_seq(requests->session);
        return 0;
    }
    /* An exclusive request counts as a possible unlock, because an upgrade ends the handle's shared
     * claim. */
    handle->flock.unlock_seq = session_seq(requests->session);
    struct claim_view held;
    const bool is_downgrading = handle->flock.shared_seq > session_applied_seq(requests->session);
    if (lock_table_find_token(requests->table, handle->flock.token, &held) &&
        (held.claim_mode == CLAIM_SHARED || is_downgrading))
        note_given_back(requests, handle);
    return 0;
}

static int acquire_range(struct requests *requests, const struct node_request *request,
                         struct handle *handle, const struct lock_request *asked,
                         struct command *command)
{
    int error = prepare_acquire(requests, request, handle, asked, command);
    if (!error)
        error = inflight__pass_promise_on(requests, handle, command);
    if (error)
        return error;
    error = submit(requests, request, handle, asked, command, false);
    if (!error)
        inflight__watch_locker(requests, handle, asked->owner, &request->process);
    return error;
}

/*
 * Proposes an UNLOCK command. Each claim has reserved log space for one UNLOCK, and `is_release`
 * says that this command may use that space.
 *
 * A second UNLOCK that is sent before the first is applied has no reserved space, and neither has
 * an UNLOCK of only parts of claims. These may be refused like any new work. If that happens and no
 * caller is waiting for the result, the claim lasts until its handle is closed.
 *
 * While the node is stalled, the caller does not wait for the result, and unlock() answers it.
 * Only the user's quota then limits how many such commands pile up.
 */
static int propose_unlock(struct requests *requests, const struct node_request *request,
                          struct handle *handle, const struct lock_request *asked,
                          struct command *command, bool is_release)
{
    command->type = COMMAND_UNLOCK;
    const bool has_caller = request->slot != NODE_NO_SLOT;
    if (has_caller && !session_is_stalled(requests->session))
        return submit(requests, request, handle, asked, command, is_release);
    if (has_caller && !is_release &&
        !local__admit(requests, REQUESTER_OF(request), NODE_COMMANDS,
                      session_command_cost(requests->session, LIMIT_RELEASE_BYTES)))
        return -ENOLCK;
    const int error =
        inflight__propose_for(requests, REQUESTER_OF(request), command, is_release, true);
    if (error && is_release && !has_caller)
        step_fail(requests->step, "no room in the log for a release");
    return error;
}

/* Stops reporting the claims that an unlock gives up, because it is answered before its commit.
 * They would otherwise count as lost when the lease runs out, and the open file would be stale. */
static void forget_unlocked(struct requests *requests, struct handle *handle,
                            const struct lock_request *asked)
{
    if (asked->kind == CLAIM_FCNTL) {
        local__forget_unlocked_fcntl(requests, handle->inode, asked->owner, asked->start,
                                     asked->end);
    } else if (handle->flock.token && !handle_is_stale(handle)) {
        local__set_token(requests, handle, &handle->flock.token, 0);
        local__handle_changed(requests, handle);
    }
}

void inflight__abandon_unlock(struct requests *requests, struct request *request)
{
    const struct lock_request asked = {.kind =
                                           request->op == NODE_OP_FLOCK ? CLAIM_FLOCK : CLAIM_FCNTL,
                                       .owner = request->owner,
                                       .start = request->range_start,
                                       .end = request->range_end};
    forget_unlocked(requests, local__handle(requests, request->handle), &asked);
    inflight__give_up(requests, request, 0);
}

static int unlock_flock(struct requests *requests, const struct node_request *request,
                        struct handle *handle, const struct lock_request *asked,
                        struct command *command)
{
    const int error =
        propose_unlock(requests, request, handle, asked, command, !handle->flock.unlocks_pending);
    if (error)
        return error;
    handle->flock.unlock_seq = session_seq(requests->session);
    note_given_back(requests, handle);
    local__leave_fence(requests, handle, &handle->flock.fence);
    return 0;
}

static int unlock_range(struct requests *requests, const struct node_request *request,
                        struct handle *handle, const struct lock_request *asked,
                        struct command *command)
{
    struct fcntl_record *ended =
        local__fcntl_within(requests, handle->inode, asked->owner, asked->start, asked->end);
    const int error = propose_unlock(requests, request, handle, asked, command, ended != NULL);
    if (error)
        return error;
    local__note_fcntl_unlock(requests, handle->inode, command);
    if (ended)
        ended->unlocking = true;
    return 0;
}

/* Whether an unlock gives up anything that was reported and not unlocked before. A program that
 * keeps trying to lock and unlock during an outage must not fill the node with commands. A request
 * for the lock that is still unanswered counts as coming after the unlock. */
static bool gives_up_claim(const struct requests *requests, const struct handle *handle,
                           const struct lock_request *asked)
{
    if (asked->kind == CLAIM_FLOCK)
        return handle->flock.token;
    return local__holds_fcntl_within(requests, handle->inode, asked->owner, asked->start,
                                     asked->end);
}

static int unlock(struct requests *requests, const struct node_request *request,
                  struct handle *handle, const struct lock_request *asked, struct command *command)
{
    const bool is_stalled = session_is_stalled(requests->session);
    int error = 0;
    if (!is_stalled || gives_up_claim(requests, handle, asked))
        error = asked->kind == CLAIM_FLOCK
                    ? unlock_flock(requests, request, handle, asked, command)
                    : unlock_range(requests, request, handle, asked, command);
    if (error || !is_stalled)
        return error;
    forget_unlocked(requests, handle, asked);
    return local__reply_unlocked(requests, request->slot);
}

int inflight__lock_file(struct requests *requests, const struct node_request *request,
                        struct handle *handle, const struct lock_request *asked)
{
    assert(handle->type == HANDLE_FILE && asked->kind != CLAIM_CREATE);
    const struct span name = TREE_NAME(&requests->tree, tree_at(&requests->tree, handle->inode));
    struct command command = command_of(requests, handle, asked, name);
    command.uid = request->uid;
    if (asked->how == NODE_FLOCK_UNLOCK)
        return unlock(requests, request, handle, asked, &command);
    return asked->kind == CLAIM_FLOCK ? acquire_flock(requests, request, handle, asked, &command)
                                      : acquire_range(requests, request, handle, asked, &command);
}

void inflight__retry(struct requests *requests, struct request *retried)
{
    const struct request given_up = *retried;
    const uint32_t slot = local__slot_of(requests, retried);
    struct handle *handle = local__handle(requests, given_up.handle);
    assert(given_up.kind == KIND_FLOCK || given_up.kind == KIND_FCNTL);
    inflight__finish(requests, retried);
    if (!handle_is_open(handle)) { /* nobody would release a claim of a closed handle */
        local__reply_error(requests, slot, -EBADF);
        return;
    }
    struct node_request request = {.slot = slot,
                                   .op = given_up.op,
                                   .process = given_up.process,
                                   .uid = given_up.uid,
                                   .real_user = given_up.real_user,
                                   .account = given_up.account,
                                   .inode = given_up.inode,
                                   .handle = given_up.handle};
    struct lock_request asked = {.kind = given_up.kind == KIND_FLOCK ? CLAIM_FLOCK : CLAIM_FCNTL,
                                 .how = given_up.how,
                                 .wait = given_up.blocking,
                                 .allowed = true,
                                 .bypasses_queue = given_up.bypasses_queue,
                                 .owner = given_up.owner,
                                 .start = given_up.range_start,
                                 .end = given_up.range_end};
    const int error = inflight__lock_file(requests, &request, handle, &asked);
    if (error)
        local__reply_error(requests, slot, error);
}
