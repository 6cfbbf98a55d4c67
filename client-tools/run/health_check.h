/*
 * Implements `lockfs run --check`. A separate process, the checker, runs a shell command
 * periodically, and exits when that has failed HEALTH_FAILURES times in a row.
 *
 * The checker adopts and kills any processes that a check leaves behind. No checker runs while
 * lockfsd has paused the main command, since all checks would fail.
 */
#ifndef HEALTH_CHECK_H
#define HEALTH_CHECK_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define HEALTH_FAILURES     3
#define HEALTH_EVERY_MS     10000
#define HEALTH_EVERY_MS_MIN 100
/* The default of --start-up, which equals that of systemd's TimeoutStartSec=. */
#define HEALTH_START_UP_MS 90000

struct health_request {
    const char *command; /* the shell command; NULL disables checks */
    int64_t every_ms;    /* the interval between checks, and also the timeout of each */
    int64_t start_up_ms; /* failures are ignored for this long, unless a check has passed */
};

enum health_state {
    HEALTH_CHECKED,
    HEALTH_STOPPED,
    HEALTH_UNHEALTHY,
};

/* The state of the health checks for one command. The caller fills in `request`. */
struct health_check {
    const struct health_request *request;
    enum health_state state;
    pid_t checker; /* the checker's PID, or 0 */
    int status;    /* if HEALTH_UNHEALTHY: the last check's exit status, or EXIT_OVERTIME */
};

/* Returns whether the command has been found unhealthy, and starts a checker if none is running.
 * Call this after each SIGCHLD, which must be blocked, and when `is_paused` changes. */
bool health_check_finds_unhealthy(struct health_check *check, bool is_paused);
/* Stops the checks without waiting. Call this when terminating the main command, since the checks
 * would otherwise start to fail. */
void health_check_stop(struct health_check *check);
/* Ends the checks, and waits until their processes are gone. */
void health_check_end(struct health_check *check);

#endif
