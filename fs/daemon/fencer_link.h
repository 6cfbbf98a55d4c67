/*
 * The worker's part of fencing, in which the fencer process pauses or kills lock holders whose
 * locks are in doubt. This module maintains the shared table with one "fence" per holder
 * (fs/daemon/fencer/shared_table.h), saves it to the file `holders` on a background thread, and
 * passes the fencer's reports to the node. Every function that takes a struct fencer_link accepts
 * NULL.
 *
 * The table also records promises, which are leases guaranteed to programs through
 * LOCKFS_IOC_LEASE. A promise must be in the file before anybody relies on it. This module
 * therefore counts the queued and the written promises in struct node_io_counts, and the node
 * defers a request until its promise is written. Nothing waits for the record of a deferred
 * lockfile removal, because losing that record in a crash only makes the lockfile stay longer.
 */
#ifndef FS_DAEMON_FENCER_LINK_H
#define FS_DAEMON_FENCER_LINK_H

#include <uv.h>

#include "fs/daemon/config/config.h"
#include "fs/node/node.h"

struct fencer_link;

struct fencer_link_handler {
    /* Delivers a report from the fencer to the node. Returns false if the node cannot accept the
     * report yet, in which case the report is offered again later. */
    bool (*fenced)(void *context, const struct fence_report *report, uint32_t late_ms);
    void (*promises_written)(void *context); /* more promises have been saved to the file */
};

/* Maps the table and starts the thread that saves it. On failure, logs a warning, sets
 * `lacks_fencer` in `counts`, and returns NULL. */
struct fencer_link *fencer_link_open(uv_loop_t *loop, const struct config *config, int directory,
                                     struct node_io_counts *counts,
                                     struct fencer_link_handler handler, void *context);

/* For a worker that starts with a new mount. fencer_link_end_last_mount() kills the processes that
 * held claims on the previous mount. fencer_link_pass_lockfiles() hands the surviving lockfile
 * fences to the node, and must directly precede NODE_EVENT_START. */
void fencer_link_end_last_mount(struct fencer_link *self);
void fencer_link_pass_lockfiles(struct fencer_link *self, struct node *node);
/* Fills in `config->promised` and `config->removals` with the promises and deferred removals of the
 * previous daemon. The removals are valid until the next call. */
void fencer_link_configure_node(const struct fencer_link *self, struct node_config *config);

/* Records the mount's device number, and starts this worker's fencer. Call this after creating or
 * inheriting the mount. */
void fencer_link_note_mount(struct fencer_link *self, bool is_new);

/* Performs a node action that changes the table. Must also be called for NODE_ACTION_TOOK_OVER. */
void fencer_link_carry_out(struct fencer_link *self, const struct node_action *action);
/* Starts a fencer if none is running, and updates `lacks_fencer`. Every step does this too. */
void fencer_link_ensure_fencer(struct fencer_link *self, uint64_t now_ms);
/* Publishes the current lease to the fencer, and starts any urgent save. Call this after each
 * node_step(), before its replies are sent. */
void fencer_link_end_step(struct fencer_link *self, const struct node_lease *lease,
                          uint64_t now_ms);

bool fencer_link_is_saving(const struct fencer_link *self);

/* fencer_link_erase() returns the memory of some free rows of the table to the kernel. It begins at
 * `*row`, which it advances, and returns false at the end of the table. Call it only directly after
 * fencer_link_may_erase() has returned true, which means that the table is neither being saved nor
 * being worked on by the fencer. */
bool fencer_link_may_erase(struct fencer_link *self);
bool fencer_link_erase(struct fencer_link *self, size_t *row);

/* Kills the process trees that hold claims. If `cause` is FENCE_LOCK_LOST, also kills those that
 * hold lockfiles. Holders that are not subject to fencing keep running. */
void fencer_link_end_mount(struct fencer_link *self, enum fence_cause cause);
void fencer_link_close(struct fencer_link *self);

/* Kills the lock holders that a crashed daemon has left running. They are listed in the file
 * `holders` in the data directory, which must be locked. Call this before the old cluster's data is
 * replaced: the new cluster knows nothing of these holders' locks, and would grant them to
 * others. */
void fencer_link_end_old_cluster(const struct config *config, int directory);

#endif
