/* The lockfsd of a mount point on this machine: its options, and how its data directory is changed.
 */
#ifndef LOCAL_DAEMON_H
#define LOCAL_DAEMON_H

#include "client-tools/base/tool.h"

/* As in fs/daemon/lockfsd.service. */
#define SERVICE_CONFIG "/etc/lockfs/lockfsd.conf"

enum {
    DAEMON_ARGUMENTS_MAX = 128,
    DAEMON_POLL_MS = 50,
    /* How long the daemon may take to find a leader, once the data directory has a cluster. */
    DAEMON_LEADER_MS = 30 * 1000,
    /* How long a member may take to find a leader, to miss one, or to learn that it was removed. */
    DAEMON_MEMBER_MS = 5000,
    /* How long a waiting daemon may take to notice that the data directory has a cluster. */
    DAEMON_NOTICE_MS = 2000,
};

enum daemon_state {
    DAEMON_ABSENT,
    DAEMON_WAITS, /* for a cluster */
    DAEMON_SERVES,
};

struct local_daemon {
    char mount[PATH_MAX]; /* empty with the option no-mount */
    char data[PATH_MAX];  /* known with that option, and after local_daemon_check_data() */
    enum daemon_state
        state; /* when it was found; with no-mount, a waiting daemon counts as absent */
    pid_t pid;
    bool is_service; /* systemd starts it */
    /* Its arguments without --foreground, or those of the service if it is absent. NULL ends them.
     */
    const char *arguments[DAEMON_ARGUMENTS_MAX];
    /* Further options for each step, which the caller sets. NULL ends them. */
    const char *step_options[5];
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

/* Checks that the steps would change the data directory that a serving daemon really uses. Returns
 * false after printing a message. */
bool local_daemon_check_data(struct local_daemon *daemon);

/* Returns the PID of the worker that has locked `daemon->data`, or 0 if there is none. */
pid_t local_daemon_worker(const struct local_daemon *daemon);

/* Runs `lockfsd --prepare STEP` with the daemon's options, and with `input` as its standard input.
 * SIGALRM ends it after `timeout_ms`, unless that is 0. Returns its status as a shell would. */
int local_daemon_prepare(const struct local_daemon *daemon, const char *step, const char *input,
                         int64_t timeout_ms);

/* Starts a daemon that is absent, and returns true on success. It never begins a new cluster. */
bool local_daemon_start(const struct local_daemon *daemon);

/* Makes the daemon wait for a cluster, which frees its data directory and ends the locks of this
 * node. The step "leave" or "mark" must have run. Returns false after printing a message. */
bool local_daemon_make_wait(const struct local_daemon *daemon);

bool local_daemon_reaches_leader(const struct local_daemon *daemon, int64_t timeout_ms);

/* Prints that `what` is so, but the daemon does not serve its mount. Returns the exit code. */
int local_daemon_report_absence(const struct local_daemon *daemon, const char *what);

#endif
