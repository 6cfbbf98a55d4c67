/*
 * Requests in flight, from the proposal of their command to the reply, and the ways in which claims
 * end.
 *
 * - A *claim* is one holder's hold on a lock, and a *handle* is the open file through which it was
 *   acquired.
 * - A claim is *reported* once its caller has received the grant. A grant that cannot be reported
 *   before the node's lease is renewed is *pending*.
 * - A command is *in flight* from its proposal until this node applies it. Its *seq* is its
 *   sequence number in the session.
 * - An fcntl *conversion* is a request for bytes that its owner already holds in part or in another
 *   mode. It replaces the owner's older claims on those bytes with a new claim.
 * - A *fence* is the record from which the fencer process pauses or kills a holder's process tree.
 * - A *lockfile* is an ordinary file, such as job.lock, that locks by existing.
 */
#ifndef FS_NODE_INFLIGHT_INFLIGHT_H
#define FS_NODE_INFLIGHT_INFLIGHT_H

#include "entry_points.h"
#include "fs/node/local_state/local.h"

/* Identifies a command that may have created an ordinary file's name although its caller got an
 * error. The record is kept until the FILE_UNDO that removes the name is applied. */
struct undo {
    uint64_t incarnation;
    uint64_t seq;
    uint64_t linked; /* for FILE_LINK, the id of the linked inode; otherwise 0 */
    struct link links;
};

/* An END_RUN that was not applied before its session ended. The next session proposes it again. */
struct unapplied_run_end {
    uint64_t token;
    struct run_outcome outcome;
};

/* The state that the code in fs/node/inflight keeps. `requests->inflight` points to it. */
struct inflight_part {
    struct index requests_by_seq;
    struct index requests_by_handle;
    struct index requests_by_owner; /* fcntl requests, by file and owner */
    struct list deadlines;          /* requests that can time out, the earliest first */
    struct list granted;            /* the requests in REQUEST_GRANTED */
    struct index granted_by_token;  /* an index of `granted`; rebuilt after a live restart */
    struct list forcing;            /* the requests in REQUEST_FORCING */
    struct list retries;            /* the requests in REQUEST_RETRYING */
    struct slab undos;
    struct list undos_in_order;
    /* The END_RUN commands that the next session must propose again. They are kept only during the
     * step in which the session changes. */
    struct unapplied_run_end *run_ends;
    uint32_t run_ends_count;
    /* How many FORCE, DECLARE_DEAD and GIVE_BACK commands are in flight. */
    uint32_t forces;
    uint64_t last_unlink_seq; /* unused, but part of the checkpoint of release 0.11.0 */
    struct slab saved_chunks; /* storage for waiting read requests and the data of long writes */
};

/* grants.c */
/* Moves a flock, fcntl or O_EXCL request that has lost its place in the queue to REQUEST_RETRYING.
 * Ignores any other request. */
void inflight__schedule_retry(struct requests *requests, struct request *request);
/* Calls inflight__retry_or_fail() for all requests in REQUEST_RETRYING, in the order in which they
 * were scheduled. */
void inflight__retry_in_order(struct requests *requests);
/* Acts on the result of a request for a claim: granted, already held, or refused with `error`. The
 * reply waits if the lease does not cover the claim yet. `replaced` describes the claims that have
 * just ended to make way for this one. */
void inflight__settle_request(struct requests *requests, struct handle *handle,
                              struct request *request, const struct effect *claim, int error,
                              enum replaced_claims replaced);
/* Retries or fails a request that has lost its place in the queue, or its pending grant. A flock or
 * fcntl request is proposed again if it is blocking, or if its pending result was "already held".
 * Any other request fails, as does every request whose handle has lost a claim. */
void inflight__retry_or_fail(struct requests *requests, struct request *request);
/* Retries or fails the requests for a claim that has ended before its grant was reported. Do not
 * call this for a claim that was converted, or two pending requests would convert each other's
 * claims forever. */
void inflight__end_pending_grants(struct requests *requests, uint64_t token);
/* Fails or retries the requests for a claim that was revoked before its grant was reported. */
void inflight__revoke_pending_grants(struct requests *requests, uint64_t token);
/* Lets fcntl owners keep the bytes that they believe they hold, even if a cancelled conversion has
 * moved those bytes to a new claim (rule C8). Each such claim is recorded as reported. Call this
 * after restoring a snapshot, which may have skipped the grant of the conversion. */
void inflight__keep_conversions(struct requests *requests);

/* releases_and_losses.c */
/* Releases the claims of a handle that its caller has closed. */
void inflight__handle_close(struct requests *requests, struct handle *handle);
/* Updates a handle after the lock table has ended one of its claims. If the claim was reported and
 * its holder did not ask for it to end, further requests through the handle fail with ESTALE.
 * Returns what the next grant inherits from the claim. */
enum replaced_claims inflight__claim_ended(struct requests *requests, struct handle *handle,
                                           const struct effect *effect, const struct initiator *by);
/* Notifies the users of a handle that its claims are lost, but does not yet end the claims in the
 * lock table. */
void inflight__announce_loss(struct requests *requests, struct handle *handle,
                             enum node_notice_type why, const struct initiator *by);
/* Reports success for the UNLINK of an O_EXCL claim that is still in flight. On this node the
 * handle's claims end now, as they would at a close. */
void inflight__abandon_unlink(struct requests *requests, struct request *request);
/* Takes all claims away from a handle. It orders the fencer to kill the holders, notifies them
 * unless inflight__announce_loss() has done so, and then proposes a LOSE for each claim. */
void inflight__handle_lose_because(struct requests *requests, struct handle *handle,
                                   enum node_notice_type why, const struct initiator *by);
/* Like inflight__handle_lose_because(), for a handle whose lease has run out. */
void inflight__handle_lose(struct requests *requests, struct handle *handle);
/* Marks the claims of all handles as lost, because the session has ended. */
void inflight__lose_all(struct requests *requests);
/* Forgets all commands in flight and their reservations, because their session has ended. */
void inflight__forget_commands(struct requests *requests);
/* Serves FLUSH. As POSIX requires, closing any descriptor of a file releases all fcntl locks that
 * the closing process has on it. */
int inflight__flush(struct requests *requests, const struct node_request *request);
/* Releases those fcntl locks of an exited process for which the kernel may never send a FLUSH. */
void inflight__flush_all_of(struct requests *requests, const struct process *process);

/* grace.c */
/* Ends all claims of a handle after the fencer has killed a process tree that held one of them. The
 * claims end at once, or as soon as no other process can rely on them. */
void inflight__holder_killed(struct requests *requests, const struct fence_report *report);
/* Takes away the claims of a handle although its lease may still be valid, as `lockfs break` or a
 * shutdown does. The claims are withheld from others until the holders are killed and any promised
 * lease is over, or until the holders release them. */
void inflight__take_claims(struct requests *requests, struct handle *handle,
                           enum node_notice_type why, const struct initiator *by);
/* Keeps other requesters from getting a new fcntl claim's bytes while the holder may still rely on
 * them, and orders the kill of any fenced holders. Call this when a conversion gives a new claim to
 * a handle that has already lost its claims. */
void inflight__withhold_replacement(struct requests *requests, struct handle *handle);

/* lock_requests.c */
/* What a caller asks for by flock or fcntl. */
struct lock_request {
    enum claim_kind kind;
    enum node_flock how;
    bool wait;
    bool allowed;        /* this is a retry, so the permission to lock was already checked */
    bool bypasses_queue; /* this is a retry whose first attempt was allowed to overtake waiters */
    uint64_t owner;
    uint64_t start;
    uint64_t end;
};
/* Whether a non-blocking request would be refused according to this node's copy of the lock table.
 * inflight__lock_file() then fails with EWOULDBLOCK without a command, so a linearizable read must
 * first show that the copy is up to date. */
bool inflight__table_refuses(const struct requests *requests, const struct handle *handle,
                             const struct lock_request *asked);
/* Proposes a flock or fcntl request again. The new command is ordered after every CANCEL in
 * flight. */
void inflight__retry(struct requests *requests, struct request *retried);
/* Reports success for a flock or fcntl unlock whose UNLOCK is still in flight. On this node the
 * claims end now, as they would at a close. */
void inflight__abandon_unlock(struct requests *requests, struct request *request);
/* Asks the I/O layer to report the exit of `process` if the kernel may never send a FLUSH for this
 * owner's fcntl locks. requests_process_ended() then releases them. */
void inflight__watch_locker(struct requests *requests, const struct handle *handle, uint64_t owner,
                            const struct process *process);
/* Proposes the ACQUIRE or UNLOCK of a flock or fcntl request. Returns a negative errno if it is
 * refused at once. */
int inflight__lock_file(struct requests *requests, const struct node_request *request,
                        struct handle *handle, const struct lock_request *asked);

/* promised_leases.c */
/* Returns how much longer a caller may rely on the lease that LOCKFS_IOC_LEASE has reported for the
 * handle. */
uint64_t inflight__promised_ms(const struct requests *requests, const struct handle *handle);
/* Records that `asker` may rely on the handle's remaining lease. Call it before reporting that
 * lease. This function and the next return 0, or -ERESTART until the record has been written to its
 * file. */
int inflight__promise_lease(struct requests *requests, struct handle *handle,
                            const struct process *asker);
/* Call this before an fcntl ACQUIRE is proposed. If the ACQUIRE may replace claims for which
 * LOCKFS_IOC_LEASE has promised a lease, this records the same promise for `handle`. */
int inflight__pass_promise_on(struct requests *requests, struct handle *handle,
                              const struct command *acquire);

/* cancel.c */
/* Fails a handle's unanswered requests for claims or for a job run with ESTALE. Call it when the
 * handle has lost a claim. */
void inflight__cancel_all_of(struct requests *requests, const struct handle *handle);
/* Fails an owner's blocking fcntl requests on a handle with EBADF. Call it when another thread of
 * that owner has closed the descriptor. If such a request were granted later, the kernel would
 * return EBADF as well, but would never unlock the bytes. */
void inflight__cancel_closed_waits(struct requests *requests, uint32_t inode, uint64_t handle,
                                   uint64_t owner);
/* Cancels a request for a claim, and replies with `error`. A CANCEL command undoes whatever the
 * request has been or will be granted (rule C8). */
void inflight__cancel(struct requests *requests, struct request *request, int error);

/* undo_create.c */
/* Proposes to remove the name that a request's command may have created. Call it when the request
 * is about to fail. */
void inflight__undo(struct requests *requests, struct request *request);
/* Like inflight__undo(), for the lockfile that a restarted open(2) has created, if any. No log
 * space is reserved for this undo, so the lockfile stays if there is no room for the command. */
void inflight__undo_restarted(struct requests *requests, const struct restarted_call *call);
/* Undoes and forgets the restarted system calls of a process that has exited. */
void inflight__end_restarts_of(struct requests *requests, const struct process *process);
/* Records that the name which a request may have created must be removed, but proposes nothing.
 * Returns the slot of the record, or 0 if there is nothing to undo or no room. */
uint32_t inflight__remember_undo(struct requests *requests, struct request *request);
/* When the next session begins, proposes all undos that are not applied yet. */
void inflight__repeat_undos(struct requests *requests);
/* Whether a hard link to the inode `id` is being removed again, because the request to create the
 * link has failed. */
bool inflight__undoes_link_to(const struct requests *requests, uint64_t id);
/* Whether the name that the command `made_by` has created is being removed by an undo. */
bool inflight__undoes(const struct requests *requests, const struct undo_command *made_by);
void inflight__forget_undo(struct requests *requests, uint32_t slot);

/* job_runs.c */
/* Sets the token of the job run that is in progress under a handle, or 0 for none. While it is set,
 * log space is reserved for the END_RUN (rule C10). */
void inflight__set_run(struct requests *requests, struct handle *handle, uint64_t token);
/* Proposes the END_RUN of a handle's run, if it has one. */
void inflight__propose_run_end(struct requests *requests, struct handle *handle,
                               struct run_outcome outcome);
/* Saves the unapplied END_RUN commands of a session that is ending, so that the next session can
 * propose them again. For each unapplied BEGIN_RUN, it saves an END_RUN with RUN_UNDONE. */
void inflight__remember_run_ends(struct requests *requests);
/* When the next session begins, proposes the commands that inflight__remember_run_ends() has
 * saved. */
void inflight__repeat_run_ends(struct requests *requests);

/* submit.c */
/* Copies the caller's identity into a command. inflight__submit() does this itself for the commands
 * for which command_names_caller() returns true. */
void inflight__name_caller(const struct node_request *from, struct command *command);
/* Proposes `command` on behalf of the request `from`, and records the request as waiting for the
 * result. Returns 0 or a negative errno. After an error, no reply has been sent yet, and the
 * request must be answered with that errno. */
int inflight__submit(struct requests *requests, const struct node_request *from,
                     struct command *command, uint64_t handle, bool is_release);
/* Like inflight__submit(), but charges the command to `requester` instead of the request's caller.
 * It keeps no copy of `command->name`, so it is not for MKDIR, FORCE or DECLARE_DEAD. */
int inflight__submit_for(struct requests *requests, struct requester requester,
                         const struct node_request *from, struct command *command, uint64_t handle,
                         bool is_release);
/* Moves a request to REQUEST_FREE, and frees its resources. A reply must be sent next. */
void inflight__finish(struct requests *requests, struct request *request);
/* Finishes a request, and answers it with a negative errno or, for 0, with NODE_REPLY_DONE. */
void inflight__conclude(struct requests *requests, struct request *request, int error);
/* Finishes and answers a request whose command was not applied before its deadline, or before its
 * session ended. */
void inflight__give_up(struct requests *requests, struct request *request, int error);
void inflight__stop_deadline(struct requests *requests, struct request *request);
/* Makes the request time out after --op-timeout, counted from now. */
void inflight__start_deadline(struct requests *requests, struct request *request);

/* leftover_fcntl_claims.c */
/* Releases an owner's fcntl claims on a file that were never reported and that no request is
 * waiting for. Call it when a CANCEL is applied, and when a request with `keeps_leftover` finishes.
 */
void inflight__end_leftovers(struct requests *requests, uint32_t file, uint64_t owner);
/*
 * Call this when a request with a pending grant is cancelled. If the grant was a conversion, this
 * releases the unreported new claim if that claim is revoked, or if the handle is closed or has
 * lost a claim. Otherwise the claim is left to another request for its bytes, or to
 * inflight__end_leftovers().
 *
 * The lease did not cover the replaced claims either, so those were never reported or have been
 * lost.
 */
void inflight__end_converted(struct requests *requests, const struct handle *handle,
                             const struct request *request);
/* Proposes to end a claim that was never reported. `clean` means that no caller loses anything as a
 * result. */
void inflight__end_unreported(struct requests *requests, uint64_t token, bool clean);

/* queue_bypass.c */
/* Whether a flock or fcntl request bypasses the queue (rule A2). It does if the caller or one of
 * its ancestors holds a compatible claim on the same resource. Otherwise there could be a deadlock:
 * a queued request waits for that claim, its holder waits for the caller, and the caller would be
 * queued after that request. */
bool inflight__bypasses_queue(const struct requests *requests, const struct node_request *request,
                              const struct command *acquire);
/* Whether inflight__bypasses_queue() needs the ancestors of the caller. If not, the request does
 * not bypass the queue. */
bool inflight__may_bypass_queue(const struct requests *requests,
                                const struct node_request *request);
/* Whether a request is queued for the file, or a blocking ACQUIRE for it is in flight. A release
 * must then be flushed at once. A wrong answer delays a waiter by at most LIMIT_DEFERRED_MS. */
bool inflight__is_awaited(const struct requests *requests, uint32_t inode);
/* Whether a blocking ACQUIRE is expected to be queued, and so is not urgent. A wrong answer delays
 * it by at most LIMIT_DEFERRED_MS. */
bool inflight__will_queue(const struct requests *requests, const struct command *acquire);

/* request_states.c */
/* Proposes a command, and charges it to the requester. session_propose() describes `is_release` and
 * `urgent`. Returns 0 or a negative errno. If the requester's quota of commands is used up, it logs
 * the refusal and returns -ENOLCK. */
int inflight__propose_for(struct requests *requests, struct requester requester,
                          struct command *command, bool is_release, bool urgent);
/* Proposes an urgent command on behalf of the node itself. */
int inflight__propose(struct requests *requests, struct command *command, bool is_release);
/* Changes the state of a request, along with its list and its reservations. Asserts that the
 * transition is allowed. */
void inflight__set_state(struct requests *requests, struct request *request,
                         enum request_state state);
/* Reserves the resources that a command may need when it is proposed (`change` is 1), or frees them
 * when it is applied (-1). Returns the handle that must not be freed while the command is in
 * flight, or NULL. */
struct handle *inflight__count_command(struct requests *requests, const struct command *command,
                                       int change);

/* own_claims.c */
/* Whether a caller on this node is certain to hold a claim on the name: its lease is valid, and no
 * command in flight may have ended it. */
bool inflight__is_own_file(const struct requests *requests, uint64_t lock, struct span name);

/* request_lookup.c */
/* Gets the command in flight for which a request of KIND_OTHER is waiting, or returns false. Its
 * spans are valid until the next call of session_get_command(). */
bool inflight__get_change(struct requests *requests, const struct request *request,
                          struct command *ret_command);
/* The request whose command has this number, or NULL if none waits for it. */
struct request *inflight__find_by_seq(const struct requests *requests, uint64_t seq);
/* Whether a request creates a claim or a lock directory if it succeeds, so that giving it up
 * requires a CANCEL. */
bool inflight__may_become_claim(const struct request *request);
/* Sets the owner and the bytes of an fcntl request, and adds it to `requests_by_owner`. */
void inflight__set_owner(struct requests *requests, struct request *request, uint64_t owner,
                         uint64_t start, uint64_t end);
/* The fcntl request of an owner on a file that follows `after`, or the first one if `after` is
 * NULL. Returns NULL at the end. */
struct request *inflight__next_of_owner(const struct requests *requests, uint32_t inode,
                                        uint64_t owner, const struct request *after);

#endif
