/*
 * Times out the calls that `lockfs run` makes on the mount. While a call is slow, a child process
 * probes the node, to distinguish a busy node from one that does not answer.
 */
#include "timeouts.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "client-tools/base/mount_table.h"
#include "client-tools/base/processes.h"
#include "client-tools/base/tool.h"
#include "fs/io/os/compat.h"

/* A probe starts when the node has not answered for 1/PROBE_PARTS of `timeout_ms`. That leaves the
 * rest of the timeout for the probe to get a reply. */
enum { PROBE_PARTS = 3 };

/* Tests whether the node is responsive, by sending a cheap request to the top directory of the
 * mount that contains `path`. The path is resolved only as far as the mount, because a lookup
 * inside the mount may be queued behind other processes. */
static bool node_answers(const char *path)
{
    char begun[PATH_MAX];
    char real[PATH_MAX];
    struct location location;
    size_t length = 0;

    for (;;) {
        snprintf(begun, sizeof begun, "%s%.*s", path[0] == '/' ? "/" : "./", (int)length, path);
        if (realpath(begun, real) == NULL)
            return false;
        if (location_find(real, &location))
            return listxattr(location_top(&location), NULL, 0) >= 0;
        if (path[length] == '\0')
            return false;
        length += strspn(path + length, "/");
        length += strcspn(path + length, "/");
    }
}

/* Forks the probe, and returns its PID, or 0 on failure. It must be a process, because a call to a
 * hung daemon cannot be interrupted. */
static pid_t start_probe(const char *path)
{
    const pid_t pid = child_fork_tied(SIGKILL);

    if (pid != 0)
        return pid > 0 ? pid : 0;
    close_from(0); /* if our output is a pipe, a hung probe must not keep it open */
    _exit(node_answers(path) ? 0 : EXIT_UNAVAILABLE);
}

struct timeouts timeouts_begin(const char *path, int64_t timeout_ms, int64_t end_ms)
{
    return (struct timeouts){
        .path = path, .timeout_ms = timeout_ms, .end_ms = end_ms, .answered_ms = now_ms()};
}

void timeouts_renew(struct timeouts *timeouts)
{
    timeouts->answered_ms = now_ms();
}

static int64_t next_probe_ms(const struct timeouts *timeouts)
{
    const int64_t last_ms = MAX(timeouts->answered_ms, timeouts->probed_ms);

    return timeouts->probe != 0 ? INT64_MAX : last_ms + timeouts->timeout_ms / PROBE_PARTS;
}

enum timeouts_verdict timeouts_check(struct timeouts *timeouts, int64_t *ret_next_ms)
{
    const int64_t time_ms = now_ms();
    int status;

    if (timeouts->probe != 0 && waitpid(timeouts->probe, &status, WNOHANG) > 0) {
        timeouts->probe = 0;
        if (status == 0)
            timeouts->answered_ms = time_ms;
    }
    const int64_t expiry_ms = timeouts->answered_ms + timeouts->timeout_ms;
    if (time_ms >= expiry_ms)
        return TIMEOUTS_NO_ANSWER;
    if (time_ms >= timeouts->end_ms)
        return expiry_ms - time_ms > timeouts->timeout_ms / PROBE_PARTS ? TIMEOUTS_BUSY
                                                                        : TIMEOUTS_NO_ANSWER;
    if (time_ms >= next_probe_ms(timeouts)) {
        timeouts->probed_ms = time_ms;
        timeouts->probe = start_probe(timeouts->path);
    }
    *ret_next_ms = MIN(next_probe_ms(timeouts), MIN(expiry_ms, timeouts->end_ms));
    return TIMEOUTS_NOT_REACHED;
}

void timeouts_end(struct timeouts *timeouts)
{
    child_discard(&timeouts->probe);
}
