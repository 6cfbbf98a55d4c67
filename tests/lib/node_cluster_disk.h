/*
 * The simulated disks of node_cluster.h. Each server has a log as written, a durable log, and a
 * queue of writes that are not durable yet.
 */
#ifndef TESTS_NODE_CLUSTER_DISK_H
#define TESTS_NODE_CLUSTER_DISK_H

#include "node_cluster.h"

void *nodes__copy_bytes(const void *data, size_t len);
struct nodes_entry nodes__copy_entry(const struct nodes_entry *entry);

/* Returns NULL if the log does not have the entry. */
struct nodes_entry *nodes__log_at(const struct nodes_log *log, uint64_t index);
void nodes__log_reset(struct nodes_log *log, uint64_t base);
/* Replaces the entries from `index` on. The log then owns the entry's bytes. */
void nodes__log_put(struct nodes_log *log, uint64_t index, struct nodes_entry entry);
void nodes__log_drop(struct nodes_log *log, uint64_t base);
void nodes__log_copy(struct nodes_log *to, const struct nodes_log *from);
/* Like nodes__log_copy(), but quick if `log` has only grown since it was equal to `earlier`. */
void nodes__log_rewind(struct nodes_log *log, const struct nodes_log *earlier);
void nodes__log_free(struct nodes_log *log);

/* Queues a write, which then owns the bytes of its entry. */
void nodes__note_write(struct nodes_server *server, struct nodes_write write);
/* Makes all queued writes durable. */
void nodes__make_durable(struct nodes_server *server);
void nodes__forget_writes(struct nodes_server *server);

#endif
