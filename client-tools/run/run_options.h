/* The options of `lockfs run`, some of which `lockfs lock` shares. */
#ifndef RUN_OPTIONS_H
#define RUN_OPTIONS_H

#include "fs/lockfs.h"
#include "health_check.h"
#include "keeper.h"
#include "schedule.h"

enum wait_limit {
    WAIT_FOREVER = -1,
    WAIT_NOT = 0,
};

#define GRACE_NOT_GIVEN (-1)
/* The default of --grace, the time from SIGTERM to SIGKILL. If the command is stopped because its
 * lock is lost, this default applies only with `--on-loss stop`. */
#define DEFAULT_GRACE_MS 10000

struct options {
    const char *lock;
    struct also_locks also;
    const char *name; /* the file to create in a lock directory; NULL means HOST.PID */
    char **command;
    struct lockfs_label label;
    bool has_label;  /* label.command comes from --label, not from the program's name */
    int64_t wait_ms; /* how long to wait for the lock (--timeout), or a value of enum wait_limit */
    int held_code;   /* the exit status if somebody else holds the lock */
    bool shared;
    bool verbose;
    bool wait_all;
    bool any_owner;
    bool standby;
    bool repeats; /* --attempts is given, so this process may run a failed command again */
    enum on_loss on_loss;
    /* Delay between retries during an outage or while a lockfile is in the way (--retry-every); 0
     * means no retries. */
    int64_t retry_ms;
    int64_t max_ms;   /* how long the command may run (--max-time); 0 means no limit */
    int64_t grace_ms; /* delay between SIGTERM and SIGKILL, or GRACE_NOT_GIVEN */
    /* The time from SIGTERM to SIGKILL when the lock is lost. It equals `grace_ms`, except that
     * `--on-loss stop` replaces GRACE_NOT_GIVEN by DEFAULT_GRACE_MS. */
    int64_t loss_grace_ms;
    int64_t ttl_ms; /* the TTL to request for the claim (--ttl); 0 means the lock's own TTL */
    /* How many holders the lock must allow at a time (--slots); 0 accepts whatever limit the lock
     * has. */
    uint64_t slots;
    struct schedule_request schedule;
    struct health_request check;
    /* Used only by `lockfs lock`: the manual claim to take, and what to do if the lock is already
     * held under the same holder name. */
    struct lockfs_manual *manual;
    enum renewal renewal;
};

/* Returns the default options. `lockfs lock` uses this and the next two functions, too. */
struct options run_options_default(void);
/* Applies an option such as "--try". Prints a message and returns false if the value is wrong. */
bool run_options_take(const char *option, const char *value, struct options *options);
/* Returns why the options conflict, or NULL. */
const char *run_options_clash(const struct options *options);

/* Parses the command line of `lockfs run`. Returns -1 if the command should be run, and otherwise
 * the code to exit with. */
int run_options_parse(int argc, char *argv[], struct options *ret_options);

/* Returns an exit code if any of the locks is on a read-only mount of a lockfs, else 0. The answer
 * comes from the mount table, so it needs no quorum, and the read-only guard does not count. */
int run_options_check_mounts(const struct options *options, struct failure *ret_failure);

#endif
