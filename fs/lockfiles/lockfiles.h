/*
 * The node's side of lockfiles (rule C21). A lockfile is an ordinary file, directory or link whose
 * existence a program treats as a lock, as in `mkdir job.lock`.
 *
 * The replicated state machine (fs/state/files/) decides which names are lockfiles and when they
 * expire. This module does what only the holder's own node can do. It finds out which processes
 * hold a lockfile, has them fenced, and reports when they exit. It also lets them remove their
 * lockfile while the cluster has no quorum.
 *
 * The functions take `struct requests`, because they propose commands and answer requests. The
 * module's own state is the member `lockfiles` of it, which no other module can look into.
 */
#ifndef FS_LOCKFILES_H
#define FS_LOCKFILES_H

#include "fs/base/mirror.h"
#include "fs/state/files/own_lockfiles.h"
#include "fs/step/events.h"

struct request;
struct requests;

/* Allocates the module from the arena. Returns NULL if the arena only measures the size. */
struct lockfiles *lockfiles_layout(struct arena *arena, const struct node_limits *limits);
/* Registers the state that must survive a live restart with the checkpoint. */
void lockfiles_mirror(struct lockfiles *lockfiles, struct mirror *mirror);

/* holder_detection.c */
/* Whether a request makes a lockfile, or may sign one by `ret_number`: see node_needs. */
bool lockfiles_needs_lineage(const struct requests *requests, const struct node_request *request,
                             uint32_t *ret_number);
/* The verdict points into the request. */
struct holder_verdict lockfiles_judge_holder(const struct requests *requests,
                                             const struct node_request *request);
/* lock_table_find_loss() for the files that a request would change, move or remove. */
unsigned lockfiles_find_loss(const struct requests *requests, const struct node_request *request);

/* holder_fencing.c */
/* Makes the fences follow the lock table. Returns the lease that may be published; 0: none. */
int64_t lockfiles_update_fences(struct requests *requests);
/* Call this when a snapshot has replaced the lock table. */
void lockfiles_sweep_fences(struct requests *requests);
/* Call this for an applied FILE_WRITE. A signature whose caller is not told of
 * success makes no fence. */
void lockfiles_note_signature(struct requests *requests, const struct command *command,
                              bool is_told);
/* Gives the fence to a process that has signed the lockfile while the last job was being killed. */
void lockfiles_holder_killed(struct requests *requests, uint64_t key);
/* Call this before this node's INCARNATION is applied. If the cluster has no earlier session of the
 * node (`is_new_member`), the lockfiles that the previous daemon has fenced count as lost. */
void lockfiles_note_incarnation(struct requests *requests, bool is_new_member);
/* Has the jobs of all fenced lockfiles killed, unless nothing can expire without this node. */
void lockfiles_kill_holders(struct requests *requests);
/* Counts up to `most` of the fenced lockfiles for which a drain waits. */
uint32_t lockfiles_count_fenced(const struct requests *requests, uint32_t most);
/* Whether a stopping daemon must still wait, either for fenced holders to finish or for the
 * lockfiles of killed holders to be removed. */
bool lockfiles_delay_drain(struct requests *requests);

/* holder_exits.c */
/* The lockfiles of the processes in a report of FENCE_KILLED go when those have ended. */
void lockfiles_note_killed(struct requests *requests, const struct fence_report *report);
/* Call this at the end of each step. */
void lockfiles_holders_tick(struct requests *requests);
void lockfiles_holder_ended(struct requests *requests, const struct process *process);
/* Whether the report of an end is under way. */
bool lockfiles_is_reporting_holders(const struct requests *requests);
/* Call this for a new session, and when a snapshot has replaced the lock table. */
void lockfiles_watch_holders_anew(struct requests *requests);

/* deferred_removals.c */
/* Finds the lockfile of this node of which an inode is a part, if its removal can be deferred. */
bool lockfiles_get_own(const struct requests *requests, uint64_t id,
                       struct own_lockfile *ret_lockfile);
/* Pins a FILE_UNLINK if it removes a part of such a lockfile. */
void lockfiles_pin_unlink(struct requests *requests, struct command *command);
/* Defers a pinned FILE_UNLINK that has failed for lack of a majority or of room. Returns false for
 * other commands and errors, if the lock table would refuse it, or if too many are deferred. */
bool lockfiles_defer_removal(struct requests *requests, const struct command *command, int error);
/* Call this before pending__give_up(), which then reports success for a deferred removal. */
void lockfiles_abandon_change(struct requests *requests, struct request *request);
/* Whether the removal of a name is deferred. */
bool lockfiles_is_removed(const struct requests *requests, uint64_t name_id);
/* Whether the inode `id` is part of a lockfile whose removal is deferred. */
bool lockfiles_is_inode_removed(const struct requests *requests, uint64_t id);
/* Proposes the deferred removals that are not under way. */
void lockfiles_repeat_removals(struct requests *requests, bool is_new_session);
/* Call this before a command is proposed, so that it does not overtake the removal of its name. */
void lockfiles_repeat_removal_of(struct requests *requests, const struct command *command);
/* Call this for each applied command of this node that concerns ordinary files. */
void lockfiles_removals_applied(struct requests *requests, const struct command *command,
                                int error);
void lockfiles_removals_tick(struct requests *requests);

/* reads_without_quorum.c */
/* Whether a request that no majority confirms waits for one more timeout instead of failing. */
bool lockfiles_keep_waiting(struct requests *requests, const struct node_request *request,
                            uint64_t waited_ms);
/* Decides about a read that no quorum has confirmed. Returns true if the caller may serve it from
 * the local lock table. Otherwise this function has replied, with ETIMEDOUT or with attributes that
 * show only that the name is taken. */
bool lockfiles_screen_read(struct requests *requests, const struct node_request *request);
/* The row of the fence of a protected lockfile; 0: it has none, or is not protected. */
uint32_t lockfiles_protected_fence(const struct requests *requests,
                                   const struct own_lockfile *lockfile);

/* liblockfile.c */
/* Is called for each request on the ordinary file or directory `id`. */
void lockfiles_watch_liblockfile(struct requests *requests, const struct node_request *request,
                                 uint64_t id);
/* The only inode that a process may unlink in a directory; 0: any. */
uint64_t lockfiles_only_inode_to_unlink(struct requests *requests, const struct process *process,
                                        uint64_t directory);
/* If a program that uses liblockfile cannot remove a lockfile that it takes for stale, it exits and
 * leaves its temporary file behind. This function removes the temporary file. */
void lockfiles_clean_up_for_liblockfile(struct requests *requests, const struct request *refused);

#endif
