/*
 * The worker process's interface to its supervisor. The supervisor keeps the mount open between two
 * workers, and replaces a worker that crashes or hangs. Holders can request a signal for the loss
 * of a lock (LOCKFS_IOC_ON_LOSS), and the supervisor sends these "loss signals" when the worker
 * cannot. With --alone there is no supervisor, and these functions do nothing.
 */
#ifndef FS_DAEMON_SUPERVISOR_SUPERVISED_H
#define FS_DAEMON_SUPERVISOR_SUPERVISED_H

#include <uv.h>

#include "supervision.h"

struct fence_table;
struct node_action;
struct node_lease;

/* Initializes this module in a newly forked worker. `channel` is a socket to the supervisor, and
 * `parent` is the supervisor's pidfd. */
void supervised_begin(const struct supervision *inherited, int channel, int parent);
/* Records that this worker is exiting on purpose, so that it is not replaced even if it crashes on
 * the way out. */
void supervised_end(void);

/* Returns true if this worker has inherited a mount from the previous worker. It then also stores
 * the descriptors of /dev/fuse, of the file with the checkpoint, and of the data directory's lock.
 * The caller owns all three. */
bool supervised_inherited(int *ret_fuse, int *ret_shared, int *ret_data_lock);

/* Sends the supervisor duplicates of the descriptors that a live restart needs. Call this after
 * mounting, and keep the descriptors open while the event loop runs. Without this call, the next
 * worker starts with a new mount. */
void supervised_keep(int fuse, int shared, int data_lock);

/* Returns the listening socket inherited from the previous worker, or -1. The caller must not close
 * it. */
int supervised_listener(void);

/* Gives the supervisor a duplicate of the socket on which this worker now listens for other nodes.
 * Closes the socket that supervised_listener() returned before. */
void supervised_keep_listener(int listener);

/* Starts watching the supervisor, so that a dead supervisor is replaced. A worker that inherits a
 * mount must call this before it is ready: while the worker waits for a leader, only a supervisor
 * can signal holders that lose their claims. */
void supervised_watch(uv_loop_t *loop);

/* Tells the supervisor that this worker is serving. From now on the worker itself signals holders
 * that lose their claims, and watches the supervisor. */
void supervised_ready(uv_loop_t *loop);

/* Publishes the node's current lease to the supervisor. Call this after each node_step(), before
 * its replies are sent. */
void supervised_lease(const struct node_lease *lease);

/* Sets the watchdog deadline: the worker will run its next step by `due_ms`, a value of clock_ms(),
 * or else the supervisor assumes that it hangs. 0 disables the watchdog. The node always has a
 * timer running, so an idle worker needs no extra wakeups for this. */
void supervised_next_step(uint64_t due_ms);

/* Returns the shared variable in which the node shows the supervisor which log entry it is applying
 * (`applying_index` in struct node_config), or NULL. */
volatile uint64_t *supervised_applying_index(void);

/* Gets the supervisor's shared table of lock holders for fencing, and the file that contains the
 * table. Returns false if there is no such table. */
bool supervised_fences(struct fence_table **ret_table, int *ret_file);

/* Returns the last reading of the hardware clock, which is preserved from one worker to the
 * next. */
struct rtc_watch *supervised_rtc(void);

/* Records that a request has been answered. If this worker then dies soon, the supervisor still
 * counts it as having made progress. */
void supervised_answered(void);

/* Registers or withdraws a holder's request for a signal when its lock is lost
 * (NODE_ACTION_ON_LOSS). */
void supervised_signal_on_loss(const struct node_action *action);
/* Withdraws all requests for loss signals that the previous worker registered. Afterwards the node
 * re-registers the requests that are still valid. */
void supervised_withdraw_signals(void);
/* Whether the supervisor has already sent the loss signal for this open file, because the worker
 * did not do so in time. */
bool supervised_has_signalled(uint32_t handle_slot);

/* Makes two kinds of deferred changes visible to the supervisor: withdrawn requests for loss
 * signals, and a lease end that has moved later. Call this only after all pending replies and
 * signals have been sent. Either change may result from a lost lock, and if the worker dies before
 * signaling that lock's holder, the supervisor needs the old values to send the signal. */
void supervised_publish(void);

/* These ask the supervisor to start another worker when this worker exits. After
 * supervised_leaves() the next worker takes over the existing mount, and after
 * supervised_starts_over() it creates a new mount. If the worker exits without calling either, the
 * whole daemon exits. */
void supervised_leaves(struct handover handover);
void supervised_starts_over(void);

/* Tells the supervisor that this departing worker is still flushing to disk, so that it is not
 * killed for being slow to exit. */
void supervised_waits_for_disk(void);
/* Tells the supervisor that this new worker is still waiting for a leader to send missing log
 * entries, so that the supervisor can keep waiting too. Call this regularly during the wait. */
void supervised_waits_for_leader(void);
/* Returns which disk work the previous worker has already done, as passed to supervised_leaves(),
 * and clears that record. The result is all zeros if nothing was passed. Call this before writing
 * anything to the data directory. */
struct handover supervised_take_handover(void);

/* Counts a stop signal, and returns true if it merely duplicates an earlier one. A SIGTERM that is
 * sent to both processes reaches the worker twice: once directly, and once forwarded by the
 * supervisor as SIGINT. */
bool supervised_count_signal(int number);

#endif
