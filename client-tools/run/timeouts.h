/*
 * How long `lockfs run` waits for a call on the mount that does not wait for a lock.
 *
 * The kernel lets one caller at a time create a name in a directory. When hundreds of jobs begin at
 * once, a call can therefore be queued for a long time although the cluster is healthy. So a
 * late call is given up only if the node does not answer a probe either. The probe is a request
 * that needs a leader, and for which the kernel locks no directory.
 */
#ifndef TIMEOUTS_H
#define TIMEOUTS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct timeouts {
    const char *path; /* any path in the mount that is probed */
    int64_t silence_ms;
    int64_t end_ms;
    int64_t answered_ms; /* when the node has last answered */
    int64_t probed_ms;   /* when the last probe began */
    pid_t probe;         /* 0: none is under way */
};

enum timeouts_verdict {
    TIMEOUTS_NOT_REACHED,
    TIMEOUTS_NO_ANSWER, /* the node has answered nothing for `silence_ms`, or for most of it */
    TIMEOUTS_BUSY,      /* `end_ms` has come, and the node has answered not long ago */
};

struct timeouts timeouts_begin(const char *path, int64_t silence_ms, int64_t end_ms);
/* Notes that the node has answered a call. */
void timeouts_renew(struct timeouts *timeouts);
/* Starts a probe if one is due. Until a timeout is reached, the caller calls again at
 * `ret_next_ms`, or after a SIGCHLD. */
enum timeouts_verdict timeouts_check(struct timeouts *timeouts, int64_t *ret_next_ms);
void timeouts_end(struct timeouts *timeouts);

#endif
