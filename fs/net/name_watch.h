/*
 * Moves a listening socket when the host name on which it was opened gets another address.
 *
 * The name is looked up every LIMIT_NAME_WATCH_MS. The socket stays as long as its address belongs
 * both to the name and to this machine, and after that until another such address can be bound. So
 * the name and the machine may change in either order, and a failing resolver takes nothing away.
 *
 * The lookups have a thread of their own, for which nothing ever waits. On libuv's pool, a slow
 * resolver would make them delay the lookups of other nodes, and the end of the daemon.
 */
#ifndef FS_NET_NAME_WATCH_H
#define FS_NET_NAME_WATCH_H

#include <uv.h>

#include "fs/membership/peer_address.h"

struct name_watch;

struct name_watch_options {
    struct peer_address name;
    int listener; /* the present socket, which stays the caller's; -1: there is none yet */
    int backlog;
    const char *purpose; /* static; completes "listening for" in messages */
    /* The loop calls this with the next socket, which the callee owns in any case. It returns 0 if
     * that has replaced the present one, or a negative errno. */
    int (*replace)(void *context, int listener);
    void *context;
};

/* Returns NULL if the host is a numeric address, or after reporting a failure. */
struct name_watch *name_watch_open(uv_loop_t *loop, const struct name_watch_options *options);

/* The loop must run once more, to free the memory. NULL is allowed. */
void name_watch_close(struct name_watch *watch);

#endif
