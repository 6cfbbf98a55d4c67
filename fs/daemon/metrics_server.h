/*
 * Serves /metrics and /healthz over HTTP, in a thread of its own (libmicrohttpd).
 *
 * The thread never accesses the node, and shares no lock with the event loop. When a client wants
 * numbers that are older than METRICS_SERVER_FRESH_MS, the thread asks the loop for a report and
 * waits. So clients can make the loop write ten reports a second, and nothing else. Connections,
 * and the memory of each, are limited.
 */
#ifndef FS_DAEMON_METRICS_SERVER_H
#define FS_DAEMON_METRICS_SERVER_H

#include <uv.h>

#include "fs/node.h"

enum {
    METRICS_SERVER_BACKLOG = 16,
    METRICS_SERVER_FRESH_MS = 100,
    /* A loop that does not answer within this time grants no locks. */
    METRICS_SERVER_WAIT_MS = 1000,
};

struct metrics_report {
    char metrics[NODE_METRICS_BYTES];
    size_t metrics_len;
    const char *problem; /* a static sentence: why no locks are granted here; NULL: they are */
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
