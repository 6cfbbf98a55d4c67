/*
 * The keeper is a child process of `lockfs run` that holds the lock and watches its lease.
 *
 * Any call on the mount can block for as long as the daemon hangs, even close(2) and exit(2).
 * `lockfs run` itself therefore has no descriptor in the mount while the user's command (CMD) runs,
 * and the keeper queries the lease in a separate thread.
 *
 * The keeper is the parent of CMD and adopts its orphans, so its descendants are exactly the
 * processes of CMD. It runs in its own session, out of reach of Ctrl-Z and of signals sent to the
 * process group. If `run` dies, the keeper kills those processes, and holds the lock until they are
 * gone. If the keeper dies, `run` adopts and kills them, and the lock lasts until then (see
 * keeper_lock()).
 *
 * With fencing on, lockfsd pauses CMD when the lease runs low (rule C30). The keeper does not rely
 * on that, and lets CMD live only while /proc shows it paused. With `--on-loss stop`, the keeper
 * does not request the pause.
 *
 * One keeper holds all locks, including those of --also. It acts on the shortest lease, and on the
 * loss of any lock.
 *
 * For `lockfs lock`, the keeper converts the claim into a manual one and exits.
 */
#ifndef KEEPER_H
#define KEEPER_H

#include "client-tools/control/new_lock.h"
#include "fs/base/limits.h"
#include "launcher.h"
#include "schedule.h"

/* The maximum number of --also options. */
#define KEEPER_ALSO_MAX (LIMIT_CLAIMS_OF_RUN - 1)

struct keeper {
    pid_t pid;
    int socket;    /* carries the keeper's messages; end of file means that it has exited */
    pid_t command; /* the launcher (the process that will execute CMD), or 0 */
    int launcher;  /* a socket to the launcher */
    void *pins[KEEPER_ALSO_MAX + 1]; /* mappings that keep the locked files open */
    size_t pin_count;
};

/* What happens to CMD when its lease is running out: the option --on-loss. */
enum on_loss {
    ON_LOSS_PAUSE, /* lockfsd pauses CMD; failing that, the keeper kills it just in time */
    ON_LOSS_STOP,  /* the keeper sends SIGTERM early enough for CMD to clean up */
};

enum progress {
    COMMAND_RUNS,  /* CMD is running, or has yet to be executed */
    COMMAND_ENDED, /* CMD has exited, but processes that it started may still run */
    COMMAND_GONE,
};

/* Which processes are known to have received a signal from outside. */
enum signal_reach {
    REACHED_NOBODY, /* the signal comes from lockfs itself */
    REACHED_KEEPER,
    REACHED_RUN,
    REACHED_GROUP, /* the process group of `run` */
    REACHED_ALL,   /* that group, the sentinel and the keeper, and so presumably every process */
};

enum signal_target {
    TARGET_ALL,
    TARGET_MAIN, /* the main process of a service */
    TARGET_REST, /* what that process has left behind, unless it has had SIGTERM already */
};

/* A signal for the processes of CMD. */
struct keeper_signal {
    int number; /* the signal; SIGKILL is repeated until no process is left */
    enum signal_reach reach;
    pid_t sender;          /* who has sent it to `run` */
    bool reached_sentinel; /* see signal_probe.h */
    enum signal_target target;
    bool continues; /* also send SIGCONT, so that stopped processes handle the signal */
};

/* What `lockfs lock` does if the lock is already held under the same holder name. */
enum renewal {
    /* Wait for the lock: the holder may be another CI pipeline on this machine, which has the same
     * default name. */
    RENEWAL_NEVER,
    RENEWAL_ALLOWED, /* renew the existing claim (--holder was given) */
    RENEWAL_ONLY,    /* renew it, and never take a new one (--renew) */
};

struct also_locks {
    const char *paths[KEEPER_ALSO_MAX];
    size_t count;
};

#define KEEPER_HELD_BY_LOCKFILE                                                                    \
    "a lockfile is in the way; use --retry-every to wait for it, or 'lockfs status' to see who "   \
    "created it"

/* The types of messages from the keeper to `run`. A comment lists in parentheses the members of
 * struct keeper_message that are set. The keeper exits after KEEPER_DONE, USED_UP, FAILED, ENDLESS,
 * REPLACED, RENEWED and UNSURE. */
enum keeper_event {
    /* A lock's path is resolved (`lock_path`, `job`). Reply with keeper_lock(). Sent once per
     * lock. */
    KEEPER_FOUND = 1,
    KEEPER_WAITS, /* The keeper is requesting a lock (`lock`, and possibly a `failure` to print). */
    /* The lock is held, but the job's run (`job`) or the manual claim (`token`) is not recorded
     * yet. Reply with keeper_begin(). */
    KEEPER_HOLDS,
    /* All locks are held (the tokens, `lease_ms`). Reply with keeper_start_command(). */
    KEEPER_GRANTED,
    KEEPER_DONE,          /* the job has already succeeded in this period (`job`) */
    KEEPER_USED_UP,       /* the job has no attempts left in this period (`job`) */
    KEEPER_FAILED,        /* not acquired (`failure`, and `job` if the exit code is 75) */
    KEEPER_ENDLESS,       /* an ancestor holds the lock and waits for `run` (`failure`) */
    KEEPER_REPLACED,      /* retry: the file was removed or replaced, or `run` was suspended */
    KEEPER_PAUSED,        /* lockfsd pauses CMD */
    KEEPER_RESUMED,       /* the lease is renewed after a pause, so CMD runs again */
    KEEPER_LOST,          /* the lock is lost, and CMD gets SIGTERM (`failure`) */
    KEEPER_KILLED,        /* CMD has been killed */
    KEEPER_COMMAND_ENDED, /* CMD has exited (`status`, encoded as by wait(2)) */
    KEEPER_DAEMON_ENDED,  /* the main process of a forking service has exited after a stop signal */
    KEEPER_COMMAND_GONE,  /* no process of CMD is left */
    KEEPER_UNRECORDED,    /* the cluster may not have recorded CMD's success */
    KEEPER_RENEWED,       /* the holder's existing manual claim was renewed (`token`) */
    KEEPER_UNSURE,        /* a manual claim may or may not have been created (`failure`) */
};

struct keeper_message {
    enum keeper_event type;
    size_t lock; /* the lock being requested: 0 for the main lock, N for the Nth --also */
    uint64_t token;
    uint32_t slot; /* with KEEPER_GRANTED: the claim's slot number, or 0 */
    uint64_t also_tokens[KEEPER_ALSO_MAX];
    int64_t lease_ms;
    int status;
    struct job_report job;
    struct failure failure;
    struct lock_path lock_path;
    struct lock_summary new_lock; /* set in the first message if the keeper created the lock */
};

struct keeper_request {
    const struct options *options;
    const struct launch *launch; /* the command to run; NULL for `lockfs lock` */
    int flock_operation;         /* LOCK_EX or LOCK_SH, possibly with LOCK_NB */
    /* The next three members describe one lock. For the main lock they are copied from `options`,
     * and for each --also lock they are set separately. */
    const char *path;
    uint64_t slots; /* if not 0, the lock is a directory with this limit, created if missing */
    const struct schedule_request *schedule;
};

/* Forks the keeper. Until it has the lock, it is killed if the caller dies. Returns 0 or a negative
 * errno. */
int keeper_start(struct keeper *ret_keeper, const struct keeper_request *request);
/* Kills the keeper, which cancels its request or releases its lock. CMD must not be running. */
void keeper_stop(struct keeper *keeper);
/* Whether the keeper's main thread is exiting or has exited. Returns false if that is unknown. */
bool keeper_is_exiting(const struct keeper *keeper);
/* Receives without blocking. Returns 1 for a message, 0 for none, or -EPIPE if the keeper has
 * exited. */
int keeper_receive(const struct keeper *keeper, struct keeper_message *ret_message);
/* Passes an open file to the keeper, which locks it. The caller may then close its descriptor. A
 * memory mapping in the caller keeps the file open ("pinned"), so that the claim survives if the
 * keeper is killed. Unlike a descriptor, a mapping can be dropped without waiting for the daemon.
 * Returns false if the keeper is gone. */
bool keeper_lock(struct keeper *keeper, int fd);
/* Tells the keeper to record the start of the job's run, which uses up an attempt, or to convert
 * the claim into a manual one. */
bool keeper_begin(const struct keeper *keeper);
/* Starts CMD with our environment, plus the assignment `override` ("NAME=value") unless that is
 * empty. */
void keeper_start_command(const struct keeper *keeper, const char *override);
/* Tells the keeper that a signal has just arrived, for which keeper_signal() will follow. */
void keeper_expect_signal(const struct keeper *keeper);
void keeper_signal(const struct keeper *keeper, struct keeper_signal signal);
/* Tells the keeper to record how the run ended, release the lock and exit. `end` is encoded as for
 * LOCKFS_IOC_END_RUN. */
void keeper_release(struct keeper *keeper, uint32_t end);

#endif
