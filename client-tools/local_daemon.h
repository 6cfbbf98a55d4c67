/* The lockfsd of a mount point on this machine: its options, and how it is stopped and started. */
#ifndef LOCAL_DAEMON_H
#define LOCAL_DAEMON_H

#include "tool.h"

/* As in examples/lockfsd.service. */
#define SERVICE_MOUNT  "/locks"
#define SERVICE_CONFIG "/etc/lockfs/lockfsd.conf"

enum { DAEMON_ARGUMENTS_MAX = 128 };

enum daemon_state {
    DAEMON_ABSENT,
    DAEMON_WAITS, /* for a cluster */
    DAEMON_SERVES,
};

struct local_daemon {
    char mount[PATH_MAX];
    enum daemon_state state; /* when it was found */
    pid_t pid;
    bool is_service; /* systemd starts it */
    bool has_relative_paths;
    /* Its arguments without --foreground, or those of the service if it is absent. NULL ends them.
     */
    const char *arguments[DAEMON_ARGUMENTS_MAX];
    char command_line[4 * PATH_MAX];
};

/* Also changes to the working directory of the daemon. Returns 0 or an exit code. */
int local_daemon_find(const char *mount, struct local_daemon *daemon, struct failure *ret_failure);

/* The present value of `key` in .lockfs/status; "-" if there is none. */
void local_daemon_status(const struct local_daemon *daemon, const char *key, char *ret_value,
                         size_t size);

/* Runs `lockfsd --prepare STEP` with the daemon's options, and with `input` as its standard input.
 * SIGALRM ends it after `timeout_ms`, unless that is 0. Returns its status as a shell would. */
int local_daemon_prepare(const struct local_daemon *daemon, const char *step, const char *input,
                         int64_t timeout_ms);

/* These return whether they have succeeded. A daemon that is started begins no cluster. */
bool local_daemon_stop(const struct local_daemon *daemon);
bool local_daemon_start(const struct local_daemon *daemon);
bool local_daemon_reload(const struct local_daemon *daemon);

#endif
