/* The command line of `lockfs run`. */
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
/* From SIGTERM to SIGKILL without --grace: while the lock is held, and with `--on-loss stop`. */
#define DEFAULT_GRACE_MS 10000

struct options {
    const char *lock;
    struct also_locks also;
    const char *name; /* NULL: HOST.PID */
    char **command;
    struct lockfs_label label;
    bool has_label;  /* label.command is from --label, and not the name of the program */
    int64_t wait_ms; /* or enum wait_limit */
    int held_code;   /* the exit status if somebody else holds the lock */
    bool shared;
    bool verbose;
    bool wait_all;
    bool any_owner;
    bool standby;
    bool repeats; /* --attempts is given, so this process may run a failed command again */
    enum on_loss on_loss;
    int64_t retry_ms;      /* 0: do not retry */
    int64_t max_ms;        /* 0: the command may run for ever */
    int64_t grace_ms;      /* or GRACE_NOT_GIVEN */
    int64_t loss_grace_ms; /* the same for a loss, where only `--on-loss stop` has a default */
    int64_t ttl_ms;        /* 0: that of the lock */
    uint64_t slots;        /* 0: as many as the lock has */
    struct schedule_request schedule;
    struct health_request check;
    /* These two are only for `lockfs lock`. */
    struct lockfs_manual *manual;
    enum renewal renewal;
};

/* `lockfs lock` shares some of the options. */
struct options run_options_default(void);
/* Applies an option such as "--try". Prints a message and returns false if the value is wrong. */
bool run_options_take(const char *option, const char *value, struct options *options);
/* Returns why the options conflict, or NULL. */
const char *run_options_clash(const struct options *options);

/* Returns the exit code, or -1 if the command is to run. */
int run_options_parse(int argc, char *argv[], struct options *ret_options);

#endif
