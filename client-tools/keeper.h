/*
 * The keeper of `lockfs run` is a separate process that holds the lock and watches its lease.
 *
 * Any call on a mount can hang for as long as the daemon hangs, even close(2) and exit(2). So
 * `lockfs run` itself has no descriptor there while the command (CMD) runs, and the keeper queries
 * the lease in a separate thread. If `run` dies, the keeper kills CMD's process group, and holds
 * the lock until the group is gone. If the keeper dies, the lock is gone, and `run` kills the
 * group.
 */
#ifndef KEEPER_H
#define KEEPER_H

#include "tool.h"

struct keeper {
    pid_t pid;
    int socket; /* carries its messages; end of file means that it has exited */
};

#define KEEPER_HELD_BY_LOCKFILE "held by a lockfile, for which only --retry-every waits"

enum keeper_news {
    KEEPER_FOUND = 1, /* `place`: now open the file, and call keeper_lock() */
    KEEPER_WAITS,     /* it asks for the lock */
    KEEPER_GRANTED,   /* `token`, `lease_ms`: now start CMD, and call keeper_watch() */
    KEEPER_DONE,      /* `failure`: the command has succeeded in this period; it ends */
    KEEPER_FAILED,    /* `failure`: the lock is not acquired; it ends */
    KEEPER_REPLACED,  /* the file has lost its name, so the name is not locked; it ends */
    KEEPER_LOST,      /* `failure`: CMD has been told to end, by SIGTERM */
    KEEPER_KILLED,    /* CMD has been killed */
    KEEPER_FORGETS,   /* `failure`: CMD's success could not be recorded */
};

struct keeper_message {
    enum keeper_news news;
    uint64_t token;
    int64_t lease_ms;
    struct failure failure;
    struct place place;
};

struct keeper_request {
    const char *path;
    int flock_operation; /* for flock(2) */
    uint64_t slots;      /* 0: any; else the lock is a directory with this limit, made if missing */
    const char *period;  /* NULL: any; else fails if the command has succeeded in it: see once.h */
    bool any_owner;      /* the lock may belong to another user: see trust.h */
};

/* Forks the keeper, which first resolves the path. Returns 0 or a negative errno. */
int keeper_start(struct keeper *ret_keeper, const struct keeper_request *request);
/* Receives without blocking. Returns 1 for a message, 0 for none, or -EPIPE if the keeper has
 * exited. */
int keeper_receive(const struct keeper *keeper, struct keeper_message *ret_message);
/* Passes the open file to the keeper, which locks it. The caller may then close its descriptor.
 * Returns false if the keeper is gone. */
bool keeper_lock(const struct keeper *keeper, int fd);
/* Tells the keeper CMD's process group, which it ends if the lock is lost. */
bool keeper_watch(const struct keeper *keeper, pid_t group);
/* Tells the keeper that CMD has ended, so the id of its group may be reused. The keeper records the
 * period as done if CMD has `succeeded`, releases the lock, and exits. */
void keeper_release(const struct keeper *keeper, bool succeeded);

#endif
