/*
 * The keeper of `lockfs run` is a separate process that holds the lock and watches its lease.
 *
 * Any call on a mount can hang for as long as the daemon hangs, even close(2) and exit(2). So
 * `lockfs run` itself has no descriptor there while the command (CMD) runs, and the keeper queries
 * the lease in a separate thread.
 *
 * The keeper is the parent of CMD and adopts its orphans, so it knows all processes of CMD, and no
 * others. It has a session of its own, which Ctrl-Z and signals for a process group do not reach.
 * If `run` dies, the keeper kills those processes, and holds the lock until they are gone. If the
 * keeper dies, `run` adopts and kills them, and the lock lasts until then: see keeper_lock().
 *
 * Where fencing is on, lockfsd pauses CMD when the lease runs low (rule C30). The keeper does not
 * rely on that, and spares CMD only while /proc shows it paused. With `--on-loss stop` the keeper
 * does not ask for the pause.
 *
 * One keeper holds all the locks of --also. The shortest lease counts, and so does any loss.
 *
 * For `lockfs lock` the keeper turns the claim into a manual one, and ends.
 */
#ifndef KEEPER_H
#define KEEPER_H

#include "client-tools/control/new_lock.h"
#include "fs/base/limits.h"
#include "launcher.h"
#include "schedule.h"

/* How many locks a run may hold beside its first. */
#define KEEPER_ALSO_MAX (LIMIT_CLAIMS_OF_RUN - 1)

struct keeper {
    pid_t pid;
    int socket;    /* carries its messages; end of file means that it has exited */
    pid_t command; /* the launcher, which becomes CMD; 0: there is none */
    int launcher;  /* a socket to that process */
    void *pins[KEEPER_ALSO_MAX + 1]; /* see keeper_lock() */
    size_t pin_count;
};

/* What happens to CMD when its lease is running out: the option --on-loss. */
enum on_loss {
    ON_LOSS_PAUSE, /* lockfsd pauses it; where that fails, the keeper ends it at the last moment */
    ON_LOSS_STOP,  /* the keeper sends SIGTERM early enough for it to clean up */
};

enum progress {
    COMMAND_RUNS,  /* or its launcher does */
    COMMAND_ENDED, /* but processes that it has started may still run */
    COMMAND_GONE,
};

/* A signal for the processes of CMD. */
struct keeper_signal {
    int number;               /* SIGKILL is repeated until all are gone */
    bool was_for_group;       /* those in the process group of `run` have got it already */
    bool is_for_main_process; /* and not for its descendants */
    bool continues;           /* SIGCONT follows, since a stopped process handles no signal */
};

/* What `lockfs lock` does if its holder has the lock already. */
enum renewal {
    RENEWAL_NEVER,   /* it waits, since two pipelines on one runner have the same default holder */
    RENEWAL_ALLOWED, /* --holder */
    RENEWAL_ONLY,    /* --renew */
};

struct also_locks {
    const char *paths[KEEPER_ALSO_MAX];
    size_t count;
};

#define KEEPER_HELD_BY_LOCKFILE                                                                    \
    "a lockfile is in the way; use --retry-every to wait for it, or 'lockfs status' to see who "   \
    "created it"

/* The messages of the keeper. Each comment begins with the members of keeper_message that are set.
 * KEEPER_DONE, USED_UP, FAILED, ENDLESS, REPLACED, RENEWED and UNSURE are the last before the
 * keeper exits. */
enum keeper_news {
    KEEPER_FOUND = 1, /* `lock_path`, `job`: now call keeper_lock(); once for each lock */
    KEEPER_WAITS,     /* `lock`, and any `failure` to print: the keeper requests it */
    KEEPER_HOLDS, /* `job` of a recorded run, `token` of a manual claim: now call keeper_begin() */
    KEEPER_GRANTED,       /* tokens, `lease_ms`: now call keeper_start_command() */
    KEEPER_DONE,          /* `job`: the period is done */
    KEEPER_USED_UP,       /* `job`: the period has no attempt left */
    KEEPER_FAILED,        /* `failure`, and `job` if its code is 75: the lock is not acquired */
    KEEPER_ENDLESS,       /* `failure`: the lock is held by a caller of `run`, which waits for it */
    KEEPER_REPLACED,      /* ask again: the file was removed or replaced, or `run` was suspended */
    KEEPER_PAUSED,        /* lockfsd pauses CMD */
    KEEPER_RESUMED,       /* the lease is renewed after a pause, so CMD runs again */
    KEEPER_LOST,          /* `failure`: the lock is lost, and CMD gets SIGTERM */
    KEEPER_KILLED,        /* CMD has been killed */
    KEEPER_COMMAND_ENDED, /* `status`, as wait(2) has it */
    KEEPER_COMMAND_GONE,  /* no process of CMD is left */
    KEEPER_UNRECORDED,    /* CMD's success may not be recorded */
    KEEPER_RENEWED,       /* `token`: the holder had a manual claim already */
    KEEPER_UNSURE,        /* `failure`: it is not known whether there is a manual claim */
};

struct keeper_message {
    enum keeper_news news;
    size_t lock; /* 0: the first lock; N: the Nth of --also */
    uint64_t token;
    uint32_t slot; /* with KEEPER_GRANTED; 0: the claim has no slot number */
    uint64_t also_tokens[KEEPER_ALSO_MAX];
    int64_t lease_ms;
    int status;
    struct job_report job;
    struct failure failure;
    struct lock_path lock_path;
    struct lock_summary new_lock; /* in the first message, if the keeper has made the directory */
};

struct keeper_request {
    const struct options *options;
    const struct launch *launch; /* NULL for `lockfs lock` */
    int flock_operation;         /* for flock(2) */
    /* These three differ from the options for a lock of --also. */
    const char *path;
    uint64_t slots; /* 0: any; else the lock is a directory with this limit, made if missing */
    const struct schedule_request *schedule;
};

/* Forks the keeper, which dies with the caller until it has the lock. Returns 0 or a negative
 * errno. */
int keeper_start(struct keeper *ret_keeper, const struct keeper_request *request);
/* Kills the keeper, which cancels its request or releases its lock. CMD must not be running. */
void keeper_stop(struct keeper *keeper);
/* Whether its first thread has begun to exit, or has done so. False if that is not known. */
bool keeper_is_exiting(const struct keeper *keeper);
/* Receives without blocking. Returns 1 for a message, 0 for none, or -EPIPE if the keeper has
 * exited. */
int keeper_receive(const struct keeper *keeper, struct keeper_message *ret_message);
/* Passes the open file to the keeper, which locks it. The caller may then close its descriptor.
 * The file stays pinned by a memory mapping, so that its claim outlasts a keeper that is killed.
 * Unlike a descriptor, a mapping ends without waiting for the daemon. Returns false if the keeper
 * is gone. */
bool keeper_lock(struct keeper *keeper, int fd);
/* Lets the keeper record the beginning of the run, which uses up an attempt, or make the claim a
 * manual one. */
bool keeper_begin(const struct keeper *keeper);
/* `override` is as for launcher_start(). */
void keeper_start_command(const struct keeper *keeper, const char *override);
void keeper_signal(const struct keeper *keeper, struct keeper_signal signal);
/* The keeper records `end`, which is as for LOCKFS_IOC_END_RUN, releases the lock, and exits. */
void keeper_release(struct keeper *keeper, uint32_t end);

#endif
