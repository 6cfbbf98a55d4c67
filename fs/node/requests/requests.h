/*
 * The node's request handling. It implements the filesystem operations on names, open files, locks
 * and control files, and tracks which grants have been reported to callers. It stores only what the
 * log cannot know, and asks the lock table for the rest.
 *
 * fs/node/node.c passes in requests with requests_take(), and the outcomes of applied commands with
 * requests_take_result() and requests_take_effect(). New commands are proposed to fs/node/session/.
 */
#ifndef FS_NODE_REQUESTS_REQUESTS_H
#define FS_NODE_REQUESTS_REQUESTS_H

#include "fs/node/control/entry_points.h"
#include "fs/node/fencing/fencing.h"
#include "fs/node/inflight/entry_points.h"
#include "fs/node/lockfiles/lockfiles.h"
#include "fs/node/session/session.h"

/* Allocates struct requests and its tables from the arena. Returns NULL if the arena has no memory
 * and is only measuring the size. */
struct requests *requests_layout(struct arena *arena, const struct node_limits *limits);
void requests_init(struct requests *requests, struct step *step, struct lock_table *table,
                   struct replica *replica, struct session *session, struct fencing *fencing);
uint32_t requests_handle_slots(const struct node_limits *limits);

/* Events */

/* Each of these functions handles the NODE_EVENT_* of the same name (fs/node/events/events.h). */
void requests_start(struct requests *requests);
void requests_mounted(struct requests *requests, const struct node_event *event);
void requests_interrupt(struct requests *requests, uint32_t slot, bool caller_survives);
void requests_forget(struct requests *requests, uint64_t inode, uint64_t count);
void requests_clear_slot(struct requests *requests, uint32_t slot);
void requests_drain(struct requests *requests);
void requests_hand_over(struct requests *requests);
/* Cleans up after a watched process has exited (NODE_EVENT_PROCESS_ENDED): its lockfiles, restarted
 * system calls and fcntl locks. */
void requests_process_ended(struct requests *requests, const struct process *process);
/* Updates fences and claims after the fencer has reported a pause or a kill (NODE_EVENT_FENCED). */
void requests_fenced(struct requests *requests, const struct fence_report *report,
                     uint32_t late_ms);

/* Serves a request at once, or when a linearizable read is confirmed. */
void requests_take(struct requests *requests, const struct node_request *request);

/* Results and effects of applied commands */

/* Call these before and after each command is applied. The first fills in the context for the
 * command's result and effects. Both the context and the command must stay in place until the
 * second. */
void requests_begin_command(struct requests *requests, const struct command *command,
                            struct command_context *ret_context);
void requests_end_command(struct requests *requests);
/* requests_take_result() handles the result of an applied command, and requests_take_effect()
 * handles one effect of that command on a claim or waiter. `own` is the command as this node's
 * session proposed it, or NULL if it comes from elsewhere. */
void requests_take_result(struct command_context *context, const struct command *own,
                          const struct command_result *result);
void requests_take_effect(struct command_context *context, const struct effect *effect);
/* Answers the requests that were waiting for the log to advance. Call it after entries were
 * applied. */
void requests_advanced(struct requests *requests);
/* Call this after a leader's snapshot has replaced the lock table. It answers the requests whose
 * entries the snapshot has skipped, and notifies holders of lost claims. Returns false if the
 * snapshot shows that this node's session has ended. */
bool requests_reconcile(struct requests *requests);

/* The session and its lease */

/* requests_end_session() marks all claims of the ending session as lost. Call
 * requests_begin_session() after session_next(), to propose the waiting requests again. */
void requests_end_session(struct requests *requests);
void requests_begin_session(struct requests *requests);

/* Linearizable reads */

/* Handles the leader's reply to a ReadIndex request of this session, including any read lease that
 * it grants (rule C12). */
void requests_take_read_index(struct requests *requests, const struct session_message *message);
/* On the leader, serves this node's own reads once Raft has confirmed their read index. */
void requests_take_own_read(struct requests *requests);
/* These deal with a change of leader, after which the ReadIndex request in flight gets no answer.
 * The first function forgets that request. The second also sends a new one if reads are waiting. */
void requests_forget_read_round(struct requests *requests);
void requests_resend_read(struct requests *requests);

/* Timeouts and background work */

/* Handles the requests whose deadline has passed. Most of them fail, but an unlock reports success,
 * and some reads are answered from local state or keep waiting. */
void requests_time_out(struct requests *requests);
/* Does the background work that has become due, such as retries. Call it at the end of each
 * step. */
void requests_tick(struct requests *requests);
/* Emits NODE_ACTION_DRAINED once the node is ready for a graceful shutdown or a live restart. */
void requests_check_drained(struct requests *requests);

/* Returns the facts about the calling process that the I/O layer must read from /proc for this
 * request. */
struct node_needs requests_needs_of(const struct requests *requests,
                                    const struct node_request *request);

void requests_add_directory_path(const struct requests *requests, uint64_t inode,
                                 struct text *path);

/* Live restart: a new worker process continues from this one's checkpoint (rule C18) */

void requests_checkpoint(struct requests *requests, struct checkpoint *checkpoint);
void requests_keep_events(struct requests *requests, struct node_event_lines *lines);
/* Resumes work on the requests and open files that were just loaded from the checkpoint. */
void requests_take_over(struct requests *requests);

#endif
