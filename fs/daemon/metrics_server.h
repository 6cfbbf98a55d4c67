/*
 * Serves /metrics and /healthz over HTTP, using libmicrohttpd on a separate thread.
 *
 * That thread never accesses the node, and shares no lock with the event loop. If its cached report
 * is older than METRICS_SERVER_FRESH_MS when a client asks, it requests a new one from the event
 * loop and waits. The most that clients can cost the event loop is therefore ten reports per
 * second. The number of connections and the memory for each are limited.
 */
#ifndef FS_DAEMON_METRICS_SERVER_H
#define FS_DAEMON_METRICS_SERVER_H

#include <uv.h>

#include "fs/node/node.h"

enum {
    METRICS_SERVER_BACKLOG = 16,
    METRICS_SERVER_FRESH_MS = 100,
    /* If the event loop does not answer within this time, it cannot be granting locks, and clients
     * get an error. */
    METRICS_SERVER_WAIT_MS = 1000,
};

struct metrics_report {
    char metrics[NODE_METRICS_BYTES];
    size_t metrics_len;
    /* Static text that says why this node cannot grant locks; NULL if it can. */
    const char *problem;
};

struct metrics_server;

/* Serves on a listening socket, which it owns from now on. The loop calls `report` when a client
 * needs fresh values. Returns 0, or -ENOMEM if memory, threads or descriptors have run out. */
int metrics_server_open(uv_loop_t *loop, int listener,
                        void (*report)(void *context, struct metrics_report *ret_report),
                        void *context, struct metrics_server **ret_server);

/* Ends all connections and the thread. The loop must run once more, to free the memory. NULL is
 * allowed. */
void metrics_server_close(struct metrics_server *server);

#endif
