/*
 * Saves the state of a whole test cluster and restores it later, which is much faster than building
 * the cluster again.
 */
#include <assert.h>
#include <stdlib.h>

#include "node_cluster.h"
#include "node_cluster_disk.h"
#include "node_invariants.h"
#include "rewindable.h"

struct saved_server {
    struct rewindable *server;
    struct rewindable *node; /* NULL if the server is down */
    struct nodes_log log;
    struct nodes_log durable;
    char *snapshot;
};

struct nodes_checkpoint {
    struct nodes nodes;
    struct saved_server servers[NODES_MAX + 1];
};

static void forget_texts(struct nodes_server *server)
{
    for (uint32_t slot = 0; server->has_texts && slot < NODES_SLOTS; slot++) {
        free(server->slots[slot].text);
        server->slots[slot].text = NULL;
    }
    server->has_texts = false;
}

void nodes_checkpoint(struct nodes *nodes)
{
    assert(!nodes->checkpoint && !nodes->first);
    nodes->checkpoint = calloc(1, sizeof *nodes->checkpoint);
    assert(nodes->checkpoint);
    nodes->checkpoint->nodes = *nodes;
    for (uint32_t at = 1; at <= nodes->count; at++) {
        struct nodes_server *server = nodes_at(nodes, at);
        struct saved_server *saved = &nodes->checkpoint->servers[at];
        assert(!server->writes_count && !server->received.bytes && !server->checkpoint);
        forget_texts(server);
        nodes__log_copy(&saved->log, &server->log);
        nodes__log_copy(&saved->durable, &server->durable);
        saved->snapshot = nodes__copy_bytes(server->snapshot.bytes, server->snapshot.len);
        saved->server = rewindable_begin(server, sizeof *server);
        if (server->node)
            saved->node = rewindable_begin(server->memory, server->memory_size);
    }
}

/* Restores one server. Its heap pointers must keep their current values, so the data behind them is
 * restored separately. */
static void rewind_server(struct nodes_server *server, const struct saved_server *saved)
{
    assert(!server->node == !saved->node);
    struct nodes_log log = server->log;
    struct nodes_log durable = server->durable;
    nodes__forget_writes(server);
    struct nodes_write *writes = server->writes;
    const size_t writes_capacity = server->writes_capacity;
    forget_texts(server);
    free(server->snapshot.bytes);
    free(server->received.bytes);
    nodes__log_rewind(&log, &saved->log);
    nodes__log_rewind(&durable, &saved->durable);

    rewindable_rewind(saved->server);
    if (saved->node)
        rewindable_rewind(saved->node);
    server->snapshot.bytes = nodes__copy_bytes(saved->snapshot, server->snapshot.len);
    server->log = log;
    server->durable = durable;
    server->writes = writes;
    server->writes_capacity = writes_capacity;
}

void nodes_rewind(struct nodes *nodes)
{
    nodes_drop(nodes, 0, 0, NODES_ALL);
    for (uint32_t at = 1; at <= nodes->count; at++)
        rewind_server(nodes_at(nodes, at), &nodes->checkpoint->servers[at]);
    *nodes = nodes->checkpoint->nodes;
    node_invariants_rewind();
}
