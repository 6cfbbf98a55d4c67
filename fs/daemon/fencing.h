/* The server's side of fencing: it keeps the table of fences and its copy in the data directory,
 * and passes the fencer's reports on. All functions but the first do nothing for NULL. */
#ifndef FS_DAEMON_FENCING_H
#define FS_DAEMON_FENCING_H

#include <uv.h>

#include "fs/config/config.h"
#include "fs/node.h"

struct fencing;

/* Returns false if the node cannot take the report yet. It is offered again. */
typedef bool fencing_handler(void *context, const struct fence_report *report);

/* Returns NULL, with a warning, if this server cannot fence. */
struct fencing *fencing_open(uv_loop_t *loop, const struct config *config, int directory,
                             fencing_handler *handler, void *context);

/* For a server that takes no mount over. The first kills the jobs of the last mount's claims. The
 * second passes the fences of lockfiles to the node, whose next step must be its start. */
void fencing_end_last_mount(struct fencing *self);
void fencing_pass_lockfiles(struct fencing *self, struct node *node);

/* Call this when the mount is made or inherited. */
void fencing_note_mount(struct fencing *self, bool is_new);

/* Carries out the actions for the fencer, and its part of NODE_ACTION_TOOK_OVER. */
void fencing_carry_out(struct fencing *self, const struct node_action *action);
/* Call this after each step, before its replies are sent. */
void fencing_end_step(struct fencing *self, const struct node_lease *lease, uint64_t now_ms);

/* Kills the jobs of all claims. For FENCE_LOCK_LOST it also kills those of lockfiles. */
void fencing_end_mount(struct fencing *self, enum fence_cause cause);
void fencing_close(struct fencing *self);

#endif
