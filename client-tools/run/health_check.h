/*
 * `lockfs run --check`: a process of its own, the checker, runs a shell command again and again,
 * and exits when that has failed HEALTH_FAILURES times in a row.
 *
 * It adopts and kills what a check leaves behind. There is no checker while the command is paused,
 * since all checks would fail.
 */
#ifndef HEALTH_CHECK_H
#define HEALTH_CHECK_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define HEALTH_FAILURES     3
#define HEALTH_EVERY_MS     10000
#define HEALTH_EVERY_MS_MIN 100
/* That of systemd's TimeoutStartSec=. */
#define HEALTH_START_UP_MS 90000

struct health_request {
    const char *command; /* NULL: there are no checks */
    int64_t every_ms;    /* the time between two checks, and the most that one may take */
    int64_t start_up_ms; /* failures count after this time, or after the first success */
};

enum health_state {
    HEALTH_CHECKED,
    HEALTH_STOPPED,
    HEALTH_SICK,
};

/* The caller fills in `request`. */
struct health_check {
    const struct health_request *request;
    enum health_state state;
    pid_t checker; /* 0: there is none */
    int status;    /* for HEALTH_SICK: that of the last check, or EXIT_OVERTIME */
};

/* Call this after each SIGCHLD, which must be blocked, and when `is_paused` changes. It starts a
 * checker if none runs. */
bool health_check_finds_sick(struct health_check *check, bool is_paused);
/* Ends the checks without waiting, since a command that is being ended would fail them. */
void health_check_stop(struct health_check *check);
/* Ends the checks, and waits until their processes are gone. */
void health_check_end(struct health_check *check);

#endif
