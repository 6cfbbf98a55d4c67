/*
 * Parses the daemon's options from the command line and from configuration files. These functions
 * never print or exit. To add an option, add a member to struct config and a row to the table in
 * config.c.
 */
#ifndef FS_DAEMON_CONFIG_CONFIG_H
#define FS_DAEMON_CONFIG_CONFIG_H

#include <limits.h>

#include "fs/base/defaults.h"
#include "fs/base/exit_codes.h"
#include "fs/base/version.h"
#include "fs/io/net/join_token.h"
#include "fs/io/os/logging.h"
#include "fs/membership/cluster.h"
#include "fs/wire/command.h"
#include "user_data.h"

/* Bits that record which cluster-wide settings were given explicitly as options. Once the cluster
 * exists, the options may repeat these settings but not change them. */
enum config_named {
    CONFIG_NAMED_TTL = 1,
    CONFIG_NAMED_ELECTION = 2,
    CONFIG_NAMED_HEARTBEAT = 4,
    CONFIG_NAMED_MAX_DRIFT = 8,
};

/* The values of --prepare. The commands `lockfs init`, `join`, `restore` and `recover` run `lockfsd
 * --prepare STEP` to work on the data directory. */
enum config_step {
    CONFIG_STEP_NONE,
    CONFIG_STEP_INIT, /* create a cluster, or cancel an earlier LEAVE or MARK */
    /* Prepare for a join: from its next start, the daemon grants no locks until INIT or JOIN has
     * succeeded. */
    CONFIG_STEP_LEAVE,
    CONFIG_STEP_JOIN,
    CONFIG_STEP_SHOW, /* print the mount point, the data directory and any join token */
    /* Test whether JOIN has succeeded. The exit status is EXIT_REMOVED if the node has joined, but
     * its key is no longer valid. */
    CONFIG_STEP_CHECK,
    /* A dry run: check that the data can be replaced, and print what would be lost. Without
     * --restore or --recover, the replacement is a forced join. */
    CONFIG_STEP_PLAN,
    /* Mark the data directory so that, from its next start, the daemon waits until the data has
     * been replaced. */
    CONFIG_STEP_MARK,
    CONFIG_STEP_REPLACE, /* carry out --restore or --recover */
    /* Like JOIN, but gives up if no member answers. Used by a daemon that is waiting for a
     * cluster. */
    CONFIG_STEP_TRY,
};

/* The options that are saved in the data directory. Each corresponds to the field of the same name
 * in struct cluster. */
struct config_cluster {
    struct cluster_settings settings;
    char listen[CLUSTER_ADDRESS_BYTES];
    char address[CLUSTER_ADDRESS_BYTES];
};

struct config {
    /* Both paths are absolute and free of symlinks. If a directory does not exist yet, its name is
     * appended to the resolved path of its parent. */
    char mount_point[PATH_MAX];
    char data[PATH_MAX];
    struct other_data other_data;
    /* Whether to create the mount point if it is missing. False if the daemon runs as root and the
     * mount point was given as the positional argument MOUNT. */
    bool makes_mount_point;
    char name[LIMIT_MEMBER_NAME_BYTES + 1]; /* the node's name; empty to use the host name */
    struct config_cluster cluster;
    uint32_t named; /* which of `cluster.settings` were given (enum config_named) */
    bool joins;     /* with a new data directory, join a cluster instead of creating one */
    /* The join token. If its `number` is 0, it has yet to be read from standard input. */
    struct join_token join_token;
    /* Whether config_handover() must pass the join token on when the daemon re-executes itself,
     * because the token cannot be read from its source again. */
    bool hands_join_token_over;
    char join_file[PATH_MAX];
    char restore[PATH_MAX]; /* backup file to create a new cluster from; empty if none */
    bool recover;
    /* Never create a cluster; refuse locks until `lockfs init` or `lockfs join`. */
    bool waits_for_cluster;
    enum config_step prepare;
    bool others_stopped;
    bool ignores_clock;
    enum fence_mode fence; /* the fencing setting, used only if this daemon creates the cluster */
    bool names_fence;
    uint32_t op_timeout_ms;
    uint32_t drain_timeout_ms;
    uint32_t snapshot_log_bytes;
    char metrics_listen[CLUSTER_ADDRESS_BYTES]; /* address for HTTP metrics; empty if disabled */
    enum report_format log_format;
    uint32_t reload_pid;
    bool removes_guard;
    bool alone;
    bool foreground;
    bool unguarded;
    bool no_mount; /* run without a mount; `unguarded` is then set, and `mount_point` is empty */
    char zone[LIMIT_ZONE_BYTES + 1];
};

enum config_action {
    CONFIG_RUN = 1,
    /* Remove the guard, which makes locking fail while lockfsd is not running, and exit; only
     * `mount_point` is used. */
    CONFIG_REMOVE_GUARD,
    CONFIG_RELOAD, /* ask a running daemon to do a live restart; only `reload_pid` is set */
    CONFIG_HELP,
    CONFIG_VERSION,
    CONFIG_USAGE_ERROR, /* `message` says what is wrong, without a newline */
};

/*
 * Reads the command line, the files named by --config and --join-file, and the environment. Fills
 * in `ret_config` for CONFIG_RUN and CONFIG_REMOVE_GUARD, and `message` for CONFIG_USAGE_ERROR.
 *
 * As side effects, it reorders argv so that options come first, overwrites the secret of a join
 * token in argv, and removes a join token from the environment.
 */
enum config_action config_parse(int argc, char *argv[], struct config *ret_config, char *message,
                                size_t message_size);

/* Returns the NAME=VALUE that the daemon must add to its environment to keep its join token when it
 * re-executes itself, or NULL if nothing is needed. */
char *config_handover(const struct config *config);

/* Checks the options against `known`, the cluster stored in the data directory. Addresses may
 * change, and are copied into `known`. Returns false, with the reason in `message`, if any other
 * option conflicts with it. */
bool config_merge(const struct config *config, struct cluster *known, char *message,
                  size_t message_size);

/* Whether the TTL, the election timeout and the heartbeat interval are consistent with each other.
 * If not, the reason is in `message`. */
bool config_check_settings(const struct cluster_settings *settings, char *message,
                           size_t message_size);

/* Overwrites each field of `settings` for which an option was given explicitly. */
void config_override_settings(const struct config *config, struct cluster_settings *settings);

/* The output of --help and --version, with newlines. */
const char *config_help(void);
const char *config_version(void);

/* Initializes a struct cluster that is empty except for the settings and addresses from the
 * options. */
void config_get_cluster(const struct config *config, struct cluster *ret_cluster);

#endif
