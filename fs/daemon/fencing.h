/*
 * The server's side of fencing and of the record of holders (fs/fencer/fence_table.h). It keeps
 * that table, has a thread copy it to the data directory, and passes the fencer's reports on. All
 * functions but the first accept NULL.
 *
 * A promise must be in the file before anybody relies on it. So this counts the promises in
 * `struct node_edge_counts`, and the node defers a request until its promise is written. Nothing
 * waits for the note of a removal: if it is lost in a crash, the lockfile only stays longer.
 */
#ifndef FS_DAEMON_FENCING_H
#define FS_DAEMON_FENCING_H

#include <uv.h>

#include "fs/config/config.h"
#include "fs/node.h"

struct fencing;

struct fencing_handler {
    /* Returns false if the node cannot take the report yet. It is offered again. */
    bool (*fenced)(void *context, const struct fence_report *report);
    void (*promises_written)(void *context); /* that count has grown */
};

/* Returns NULL, with a warning, if this server cannot have the table. */
struct fencing *fencing_open(uv_loop_t *loop, const struct config *config, int directory,
                             struct node_edge_counts *counts, struct fencing_handler handler,
                             void *context);

/* For a server that takes no mount over. The first kills the jobs of the last mount's claims. The
 * second passes the fences of lockfiles to the node, whose next step must be its start. */
void fencing_end_last_mount(struct fencing *self);
void fencing_pass_lockfiles(struct fencing *self, struct node *node);
/* Sets `promised` and `removals`. The latter are valid until the next call. */
void fencing_configure_node(const struct fencing *self, struct node_config *config);

/* Call this when the mount is made or inherited. */
void fencing_note_mount(struct fencing *self, bool is_new);

/* Carries out the actions that change the table, and its part of NODE_ACTION_TOOK_OVER. */
void fencing_carry_out(struct fencing *self, const struct node_action *action);
/* Call this after each step, before its replies are sent. */
void fencing_end_step(struct fencing *self, const struct node_lease *lease, uint64_t now_ms);

bool fencing_is_saving(const struct fencing *self);

/* Kills the jobs of all claims. For FENCE_LOCK_LOST it also kills those of lockfiles. */
void fencing_end_mount(struct fencing *self, enum fence_cause cause);
void fencing_close(struct fencing *self);

/* Kills the holders that a crashed daemon has left running, according to the file `holders` in the
 * locked data directory. Call it before the data are set aside: the new cluster knows nothing of
 * their locks, and would grant them to others. */
void fencing_end_old_cluster(const struct config *config, int directory);

#endif
