/*
 * Rebinds a listening socket when the host name on which it was opened gets a new address.
 *
 * The name is looked up every LIMIT_NAME_WATCH_MS. The socket is kept while its address belongs to
 * both the name and this machine, and after that until another such address can be bound. So DNS
 * and the network interface may change in either order, and a failing resolver never closes the
 * socket.
 *
 * The lookups run on their own thread, which nothing ever waits for. On libuv's thread pool, a slow
 * resolver would delay the lookups of other nodes' names, and the daemon's exit.
 */
#ifndef FS_IO_NET_NAME_WATCH_H
#define FS_IO_NET_NAME_WATCH_H

#include <uv.h>

#include "fs/membership/peer_address.h"

struct name_watch;

struct name_watch_options {
    struct peer_address name;
    int listener; /* the current socket, still owned by the caller; -1 if there is none yet */
    int backlog;
    const char *purpose; /* a static string that follows "listening for" in messages */
    /* Called from the event loop with a new socket, which the callee owns even if it fails. Returns
     * 0 if the socket has replaced the current one, or a negative errno. */
    int (*replace)(void *context, int listener);
    void *context;
};

/* Starts watching. Returns NULL if the host is a numeric address, or after reporting a failure. */
struct name_watch *name_watch_open(uv_loop_t *loop, const struct name_watch_options *options);

/* Stops watching. The event loop must run once more to free the memory. `watch` may be NULL. */
void name_watch_close(struct name_watch *watch);

#endif
