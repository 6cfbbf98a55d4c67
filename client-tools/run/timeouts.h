/*
 * Timeouts for the calls that `lockfs run` makes on the mount, other than waiting for a lock.
 *
 * The kernel lets only one caller at a time create a name in a directory. When hundreds of jobs
 * start at once, a call can therefore be queued for a long time although the cluster is healthy. A
 * slow call is abandoned only if the node does not answer a probe either. The probe is a request
 * that needs a leader, but for which the kernel locks no directory.
 */
#ifndef TIMEOUTS_H
#define TIMEOUTS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct timeouts {
    /* A path that identifies the mount to probe; it can be anywhere in that mount. */
    const char *path;
    int64_t timeout_ms;
    int64_t end_ms;
    int64_t answered_ms; /* when the node last answered */
    int64_t probed_ms;   /* when the last probe began */
    pid_t probe;         /* the PID of the running probe, or 0 */
};

enum timeouts_verdict {
    TIMEOUTS_NOT_REACHED,
    TIMEOUTS_NO_ANSWER, /* the node has not answered for all or most of `timeout_ms` */
    TIMEOUTS_BUSY,      /* the deadline `end_ms` has passed, although the node is responsive */
};

/* Starts timing a call. It times out when the node has not answered for `timeout_ms`, and at
 * `end_ms` at the latest. */
struct timeouts timeouts_begin(const char *path, int64_t timeout_ms, int64_t end_ms);
/* Notes that the node has answered a call. */
void timeouts_renew(struct timeouts *timeouts);
/* Checks the timeouts, and starts a probe if one is due. After TIMEOUTS_NOT_REACHED, call this
 * again at `*ret_next_ms` or after a SIGCHLD. */
enum timeouts_verdict timeouts_check(struct timeouts *timeouts, int64_t *ret_next_ms);
void timeouts_end(struct timeouts *timeouts);

#endif
