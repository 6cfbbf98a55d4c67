/* The lockfsd of a mount point on this machine: its options, and how it is stopped and started. */
#ifndef LOCAL_DAEMON_H
#define LOCAL_DAEMON_H

#include "client-tools/base/tool.h"

/* As in fs/daemon/lockfsd.service. */
#define SERVICE_CONFIG "/etc/lockfs/lockfsd.conf"

enum { DAEMON_ARGUMENTS_MAX = 128 };

enum daemon_state {
    DAEMON_ABSENT,
    DAEMON_WAITS, /* for a cluster */
    DAEMON_SERVES,
};

struct local_daemon {
    char mount[PATH_MAX]; /* empty with the option no-mount */
    char data[PATH_MAX];  /* known only with that option */
    enum daemon_state
        state; /* when it was found; with no-mount, a waiting daemon counts as absent */
    pid_t pid;
    bool is_service; /* systemd starts it */
    bool has_relative_paths;
    /* Its arguments without --foreground, or those of the service if it is absent. NULL ends them.
     */
    const char *arguments[DAEMON_ARGUMENTS_MAX];
    char command_line[4 * PATH_MAX];
};

struct configured {
    char mount[PATH_MAX]; /* empty with the option no-mount */
    char data[PATH_MAX];
    char invitation[PATH_MAX]; /* empty: none */
};

/* Lets lockfsd parse a configuration file. If the file is invalid, the result has the defaults, and
 * the next run of lockfsd reports the error. */
void local_daemon_configured(const char *config, struct configured *ret_configured);

/* Finds the daemon of `mount`, or that of the service if `mount` is NULL. Also changes to the
 * working directory of the daemon. Returns 0 or an exit code. */
int local_daemon_find(const char *mount, struct local_daemon *daemon, struct failure *ret_failure);

/* For a daemon without a mount: whether a server is using its data directory now. */
bool local_daemon_has_data(const struct local_daemon *daemon);

/* Runs `lockfsd --prepare STEP` with the daemon's options, and with `input` as its standard input.
 * SIGALRM ends it after `timeout_ms`, unless that is 0. Returns its status as a shell would. */
int local_daemon_prepare(const struct local_daemon *daemon, const char *step, const char *input,
                         int64_t timeout_ms);

/* These return true on success. local_daemon_start() never begins a new cluster. */
bool local_daemon_stop(const struct local_daemon *daemon);
bool local_daemon_start(const struct local_daemon *daemon);
bool local_daemon_reload(const struct local_daemon *daemon);

#endif
