/*
 * Finds and controls the lockfsd on this machine, for `lockfs init`, `join`, `restore` and
 * `recover`.
 *
 * The tool does not change the data directory itself. It runs `lockfsd --prepare STEP` with the
 * same options as the daemon. "The service" is the system-wide daemon that is configured in
 * SERVICE_CONFIG. With the option no-mount, a daemon only votes and has no mount to query.
 */
#ifndef LOCAL_DAEMON_H
#define LOCAL_DAEMON_H

#include "client-tools/base/tool.h"

/* The service's configuration file. This must match packaging/systemd/lockfsd.service. */
#define SERVICE_CONFIG "/etc/lockfs/lockfsd.conf"

enum {
    DAEMON_ARGUMENTS_MAX = 128,
    DAEMON_POLL_MS = 50,
    /* How long the daemon may take to find a leader, once the data directory has a cluster. */
    DAEMON_LEADER_MS = 30 * 1000,
    /* How long a member may take to find a leader, to notice that it has none, or to learn that it
     * was removed. */
    DAEMON_MEMBER_MS = 5000,
    /* How long a waiting daemon may take to notice that the data directory has a cluster. */
    DAEMON_NOTICE_MS = 2000,
};

enum daemon_state {
    DAEMON_ABSENT,
    DAEMON_WAITS, /* it runs, but is waiting to be given a cluster */
    DAEMON_SERVES,
};

struct local_daemon {
    char mount[PATH_MAX]; /* the mount point; empty with the option no-mount */
    /* The data directory. It is only known with no-mount, or after local_daemon_check_data(). */
    char data[PATH_MAX];
    /* The state at the time of local_daemon_find(). With no-mount, a waiting daemon counts as
     * absent. */
    enum daemon_state state;
    pid_t pid;
    bool is_service; /* systemd manages the daemon */
    /* The daemon's arguments without --foreground, or those of the service if no daemon runs.
     * NULL-terminated. */
    const char *arguments[DAEMON_ARGUMENTS_MAX];
    /* Extra options that the caller wants passed to every `lockfsd --prepare`. NULL-terminated. */
    const char *step_options[5];
    char command_line[4 * PATH_MAX];
};

/* The settings that lockfsd derives from a configuration file or a command line. */
struct configured {
    char mount[PATH_MAX]; /* the mount point; empty with the option no-mount */
    char data[PATH_MAX];
    char join_token[PATH_MAX]; /* the configured join token, or "" */
};

/* Runs lockfsd to parse the configuration file `config`. If the file is invalid, the result has the
 * defaults, and the next run of lockfsd reports the error. */
void local_daemon_configured(const char *config, struct configured *ret_configured);

/* Finds the daemon of `mount`, or that of the service if `mount` is NULL. Also changes to the
 * working directory of the daemon. Returns 0 or an exit code. */
int local_daemon_find(const char *mount, struct local_daemon *daemon, struct failure *ret_failure);

/* Checks that `lockfsd --prepare` would change the same data directory that the serving daemon
 * really uses. If not, prints a message and returns false. */
bool local_daemon_check_data(struct local_daemon *daemon);

/* Returns the PID of the lockfsd process (the worker) that has locked the data directory
 * `daemon->data`, or 0 if there is none. */
pid_t local_daemon_worker(const struct local_daemon *daemon);

/* Runs `lockfsd --prepare STEP` with the daemon's options, and with `input` as its standard input.
 * SIGALRM ends it after `timeout_ms`, unless that is 0. Returns its status as a shell would. */
int local_daemon_prepare(const struct local_daemon *daemon, const char *step, const char *input,
                         int64_t timeout_ms);

/* Starts the daemon, which must not be running, and returns true on success. This never creates a
 * new cluster. */
bool local_daemon_start(const struct local_daemon *daemon);

/* Makes the daemon stop serving and wait for a cluster, which unlocks its data directory and ends
 * this node's locks. The --prepare step "leave" or "mark" must have run first. On failure, prints a
 * message and returns false. */
bool local_daemon_make_wait(const struct local_daemon *daemon);

/* Waits up to `timeout_ms` for the daemon to report a leader, and returns whether it did. */
bool local_daemon_reaches_leader(const struct local_daemon *daemon, int64_t timeout_ms);

/* Prints "WHAT, but lockfsd does not serve MOUNT", and returns the exit code. */
int local_daemon_report_absence(const struct local_daemon *daemon, const char *what);

#endif
