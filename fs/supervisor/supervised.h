/* The server's side of supervision.h. With --alone there is no supervisor, and these do nothing. */
#ifndef FS_SUPERVISOR_SUPERVISED_H
#define FS_SUPERVISOR_SUPERVISED_H

#include <uv.h>

#include "supervision.h"

struct fence_table;
struct node_action;
struct node_lease;

/* The supervisor calls this in its child. `channel` is a socket to it, `parent` its pidfd. */
void supervised_begin(const struct supervision *inherited, int channel, int parent);
/* This server has chosen to end, so it gets no successor even if it dies before it exits. */
void supervised_end(void);

/* Whether there is a mount to take over. The caller then owns the descriptors. */
bool supervised_inherited(int *ret_fuse, int *ret_shared, int *ret_data_lock);

/* After a new mount: the supervisor gets copies. They must stay open while the loop runs. Without
 * this call the next server starts over. */
void supervised_keep(int fuse, int shared, int data_lock);

/* The listening socket that the last server has left, or -1. The caller does not own it. */
int supervised_listener(void);

/* This server listens for other nodes on `listener` from now on. The supervisor gets a copy, and
 * the socket of supervised_listener() is closed. */
void supervised_keep_listener(int listener);

/* From now on the server replaces a supervisor that dies. A server that inherits a mount must call
 * this before it is ready: it may wait for a leader, and meanwhile only a supervisor signals
 * holders that lose their claims. */
void supervised_watch(uv_loop_t *loop);

/* From now on the server itself signals holders that lose their claims, and watches the
 * supervisor. */
void supervised_ready(uv_loop_t *loop);

/* Tells the supervisor the lease. Call this after each step, before its replies are sent. */
void supervised_lease(const struct node_lease *lease);

/* Promises the next step by this time of clock_ms(); after that the supervisor assumes a hang. 0
 * promises no further step. The node always has a timer, so an idle server need not wake up for
 * this. */
void supervised_next_step(uint64_t due_ms);

/* The value for `applying_index` in struct node_config. */
volatile uint64_t *supervised_applying_index(void);

/* The supervisor's table of fences and its file. Returns false if it has none. */
bool supervised_fences(struct fence_table **ret_table, int *ret_file);

/* The last reading of the RTC, by this server or an earlier one. */
struct rtc_watch *supervised_rtc(void);

/* Records that a request was answered. The supervisor then counts this server as useful, even if it
 * dies soon. */
void supervised_answered(void);

/* Carries out a NODE_ACTION_ON_LOSS. */
void supervised_signal_on_loss(const struct node_action *action);
/* Withdraws the requests for signals that the last server has noted. The node repeats those that
 * still count. */
void supervised_withdraw_signals(void);
/* Whether the supervisor has sent the signal of this handle, because the server was not running. */
bool supervised_has_signalled(uint32_t handle_slot);

/* Call this when all replies and signals so far are sent. Only now does the supervisor learn that a
 * request for a signal was withdrawn, or that the lease was extended. A loss may have caused
 * either, and if the server dies before it has signalled the holder, the supervisor must still do
 * so. */
void supervised_publish(void);

/* Call one of these before an exit, so that a successor takes the mount over, or begins with a new
 * mount. Otherwise the exit is final. */
void supervised_leaves(struct handover handover);
void supervised_starts_over(void);

/* Keeps the supervisor from killing this server for taking long to leave. */
void supervised_waits_for_disk(void);
/* A successor calls this regularly while it waits for entries that its log lacks. */
void supervised_waits_for_leader(void);
/* Returns what the last server has passed to supervised_leaves(), or zeros, and erases it. Call
 * this before anything is written to the data directory. */
struct handover supervised_take_handover(void);

/* Counts a signal to stop, and returns true if it duplicates an earlier one. A SIGTERM that is sent
 * to both processes reaches the server twice, because the supervisor forwards its copy as
 * SIGINT. */
bool supervised_count_signal(int number);

#endif
