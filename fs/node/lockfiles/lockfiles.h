/*
 * The node's side of lockfiles (rule C21). A lockfile is an ordinary file, directory or link whose
 * existence a program treats as a lock, as in `mkdir job.lock`.
 *
 * The replicated state machine (fs/state/files/) decides which names are lockfiles and when they
 * expire. This module does what only the holder's own node can do:
 * - It finds out which processes hold a lockfile, and keeps a *watch* on them to report their exit.
 * - It describes them in a *fence* to the *fencer*, the process that pauses or kills holders whose
 *   lock is in doubt or lost.
 * - It lets them remove their lockfile while the cluster has no quorum. Such a removal is
 *   *deferred*: it succeeds for the caller, and is committed later.
 *
 * The functions take `struct requests`, because they propose commands and answer requests. Its
 * member `lockfiles` is this module's private state.
 */
#ifndef FS_NODE_LOCKFILES_LOCKFILES_H
#define FS_NODE_LOCKFILES_LOCKFILES_H

#include "fs/base/checkpoint.h"
#include "fs/node/events/events.h"
#include "fs/state/files/own_lockfiles.h"

struct request;
struct requests;

/* Allocates the module from the arena. Returns NULL if the arena only measures the size. */
struct lockfiles *lockfiles_layout(struct arena *arena, const struct node_limits *limits);
/* Registers the state that must survive a live restart with the checkpoint. */
void lockfiles_checkpoint(struct lockfiles *lockfiles, struct checkpoint *checkpoint);

/* holder_detection.c */
/* If a request creates a lockfile or may put a PID under such a name, adds the facts from /proc
 * that lockfiles_judge_holder() needs. */
void lockfiles_add_needs(const struct requests *requests, const struct node_request *request,
                         struct node_needs *needs);
/* Remembers the caller of a WRITE if the data may be a PID, for a later rename of the file. Also
 * remembers the caller of a MKDIR, which may put a PID file there. */
void lockfiles_note_change(struct requests *requests, const struct node_request *request);
/* Whether a request creates a lockfile's name without O_EXCL, or empties such a file, so that its
 * caller may be about to take a new lock by writing its PID. A node that takes no new locks must
 * refuse this request and not the PID, or the empty file would keep the program out for ever. */
bool lockfiles_prepares_pid_file(const struct requests *requests,
                                 const struct node_request *request);
/* Whether a write or rename takes a lockfile that no running process of this node holds. A write
 * into an empty file does not count, because it only completes what the caller has prepared. */
bool lockfiles_adds_holder(const struct requests *requests, const struct node_request *request,
                           const struct holder_verdict *verdict);
/* Decides which processes hold the lockfile that a request creates or writes. The result points
 * into the request. */
struct holder_verdict lockfiles_judge_holder(const struct requests *requests,
                                             const struct node_request *request);
/* Checks whether a request would change, move or remove a file at the path of a lockfile that a
 * process of this node has lost. Returns the LOSS_* bits from lock_table_find_loss(). */
unsigned lockfiles_find_loss(const struct requests *requests, const struct node_request *request);

/* holder_fencing.c */
/* Brings the fences of lockfiles in line with the lock table. Returns the heartbeat time that may
 * now be published to the fencer, or 0 if none may. */
int64_t lockfiles_update_fences(struct requests *requests);
/* Schedules a review of all lockfile fences. Call it when a snapshot has replaced the lock
 * table. */
void lockfiles_sweep_fences(struct requests *requests);
/* Call this when a FILE_WRITE or FILE_RENAME is about to be reported as successful. Returns -ESTALE
 * if it has put a holder's PID into a lockfile that is broken or gone, because its caller may have
 * no fence and must not start to work. Otherwise returns 0, and a holder whose earlier attempt has
 * failed is fenced from then on. */
int lockfiles_confirm_pid_write(struct requests *requests, const struct command *command);
/* Call this when a change to an ordinary file is reported as successful. If it has taken a fenced
 * lockfile, the holder is killed even if the lockfile is lost before its fence exists. */
void lockfiles_note_taken(struct requests *requests, const struct command *command);
/* Updates the fence of a lockfile whose holder has been killed. If another process has written its
 * own PID into the lockfile in the meantime, that process is fenced now. */
void lockfiles_holder_killed(struct requests *requests, uint64_t key);
/* Records whether this node is a new member, meaning that the cluster has no earlier session of it.
 * If so, the lockfiles that the previous daemon has fenced count as lost. Call this before this
 * node's INCARNATION is applied. */
void lockfiles_note_incarnation(struct requests *requests, bool is_new_member);
/* Orders the fencer to kill the holders of all fenced lockfiles, because the daemon is stopping.
 * Does nothing on the only voter, without which no lockfile can expire. */
void lockfiles_kill_holders(struct requests *requests);
/* Returns the number of fenced lockfiles that a graceful shutdown must wait for. */
uint32_t lockfiles_count_fenced(const struct requests *requests);
/* Whether a stopping daemon must still wait, either for fenced holders to finish or for the
 * lockfiles of killed holders to be removed. */
bool lockfiles_delay_drain(struct requests *requests);

/* holder_exits.c */
/* Call this for a FENCE_KILLED report. It schedules an immediate check for holders that have ended,
 * and makes a graceful shutdown allow time for the killed processes to exit. */
void lockfiles_note_killed(struct requests *requests, const struct fence_report *report);
/* Starts watching new holders of lockfiles, and proposes HOLDER_ENDED for those that have ended.
 * Call it at the end of each step. */
void lockfiles_holders_tick(struct requests *requests);
/* Handles the exit of a watched process. For each lockfile that it held, the node will go on to
 * watch the holder's next process, if there is one. */
void lockfiles_holder_ended(struct requests *requests, const struct process *process);
/* Whether this node has reported the end of a lockfile's holder in a HOLDER_ENDED command that is
 * not applied yet. */
bool lockfiles_is_reporting_holders(const struct requests *requests);
/* Drops all watches, so that they are rebuilt from the lock table. Call it for a new session, and
 * when a snapshot has replaced the table. */
void lockfiles_watch_holders_again(struct requests *requests);

/* deferred_removals.c */
/* Finds the lockfile of this node that is, or contains, the inode `id`. Returns false unless there
 * is one that can be removed without a quorum. */
bool lockfiles_get_own(const struct requests *requests, uint64_t id,
                       struct own_lockfile *ret_lockfile);
/* If a FILE_UNLINK removes one of this node's lockfiles, or a name in such a lockfile, this *pins*
 * the command: it adds the current inode and, if known, a hash of the content. The command then
 * cannot remove another file, however late it is applied. */
void lockfiles_pin_unlink(struct requests *requests, struct command *command);
/* Keeps retrying a pinned FILE_UNLINK in the background if it has failed for lack of a quorum or of
 * space, and returns true. Returns false for other commands and errors, if the lock table would
 * refuse the removal, or if too many are already deferred. */
bool lockfiles_defer_removal(struct requests *requests, const struct command *command, int error);
/* Handles a change to one of this node's lockfiles when the node stops waiting for its result. If
 * the change is a removal that can be deferred, the requesting process will see success. Any other
 * change is recorded as having an unknown outcome. Call this before inflight__give_up(). */
void lockfiles_abandon_change(struct requests *requests, struct request *request);
/* Whether a name must be hidden because its removal has been reported to the caller but is not
 * committed yet. */
bool lockfiles_is_removed(const struct requests *requests, uint64_t name_id);
/* Whether the inode `id` is part of a lockfile whose removal is deferred. */
bool lockfiles_is_inode_removed(const struct requests *requests, uint64_t id);
bool lockfiles_has_removals(const struct requests *requests);
/* Proposes the deferred removals that have no command in flight. */
void lockfiles_repeat_removals(struct requests *requests, bool is_new_session);
/* Call this before proposing a command. It first proposes any deferred removal of the command's
 * name, so that the command does not overtake it. */
void lockfiles_repeat_removal_of(struct requests *requests, const struct command *command);
/* Completes or reschedules deferred removals. Call it for each applied command of this node that
 * concerns ordinary files. */
void lockfiles_removals_applied(struct requests *requests, const struct command *command,
                                int error);
/* Retries the deferred removals that are due. Call it at the end of each step. */
void lockfiles_removals_tick(struct requests *requests);

/* new_lockfiles.c */
/* Whether a request is a step between creating one of this node's lockfiles and writing the PID
 * into it, and so must wait for a quorum instead of timing out. */
bool lockfiles_completes_new(const struct requests *requests, const struct node_request *request);
/* Whether a request that arrives must not wait even if it looks like such a step, because it is a
 * contender's or only writes a PID again. It needs the facts that the second function asks for. */
bool lockfiles_must_not_wait(const struct requests *requests, const struct node_request *request);
void lockfiles_add_needs_to_wait(const struct requests *requests,
                                 const struct node_request *request, struct node_needs *needs);

/* reads_without_quorum.c */
/* Whether a read that cannot reach a quorum should wait for another --op-timeout instead of
 * failing. */
bool lockfiles_keep_waiting(struct requests *requests, const struct node_request *request,
                            uint64_t waited_ms);
/* Checks whether a read that no quorum has confirmed may be served from the local lock table, and
 * returns true if so. Otherwise this function replies to the request itself, with ETIMEDOUT or with
 * attributes that show only that the name is taken. */
bool lockfiles_screen_read(struct requests *requests, const struct node_request *request);

/* liblockfile.c */
/* Tracks which processes use liblockfile, and what they open. Call it for each request on the
 * ordinary file or directory `id`. */
void lockfiles_watch_liblockfile(struct requests *requests, const struct node_request *request,
                                 uint64_t id);
/* If a process is locking with liblockfile in this directory, returns the only inode that it may
 * unlink there. Returns 0 if it is not restricted. */
uint64_t lockfiles_only_inode_to_unlink(struct requests *requests, const struct process *process,
                                        uint64_t directory);
/* If a program that uses liblockfile cannot remove a lockfile that it takes for stale, it exits and
 * leaves its temporary file behind. This function removes the temporary file. */
void lockfiles_clean_up_for_liblockfile(struct requests *requests, const struct request *refused);

#endif
