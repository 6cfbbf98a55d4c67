/*
 * The options of the command line and of the configuration file. Nothing here exits or prints.
 * An option is a member of struct config and a row of the table in config.c.
 */
#ifndef FS_CONFIG_CONFIG_H
#define FS_CONFIG_CONFIG_H

#include <limits.h>

#include "fs/base/defaults.h"
#include "fs/base/exit_codes.h"
#include "fs/base/version.h"
#include "fs/membership/cluster.h"
#include "fs/net/invitation.h"
#include "fs/os/report.h"
#include "fs/wire/command.h"
#include "user_data.h"

/* Flags for the cluster settings that were given as options. A later start may repeat these
 * settings, but not change them. */
enum config_named {
    CONFIG_NAMED_TTL = 1,
    CONFIG_NAMED_ELECTION = 2,
    CONFIG_NAMED_HEARTBEAT = 4,
    CONFIG_NAMED_MAX_DRIFT = 8,
};

/* The steps of `lockfs init`, `join`, `restore` and `recover`. */
enum config_step {
    CONFIG_STEP_NONE,
    CONFIG_STEP_INIT,  /* begin a cluster, or cancel an earlier LEAVE or MARK */
    CONFIG_STEP_LEAVE, /* grant nothing from the next start on, until INIT or JOIN has succeeded */
    CONFIG_STEP_JOIN,
    CONFIG_STEP_SHOW,  /* print the mount point, and the invitation if there is one */
    CONFIG_STEP_CHECK, /* has JOIN succeeded? EXIT_REMOVED: yes, but the key is void */
    /* Check that the data can be replaced, print what would be lost, and change nothing. With
     * neither --restore nor --recover, they would be replaced by a JOIN. */
    CONFIG_STEP_PLAN,
    CONFIG_STEP_MARK,    /* from the next start on, wait until the data have been replaced */
    CONFIG_STEP_REPLACE, /* carry out --restore or --recover */
    CONFIG_STEP_TRY,     /* JOIN for a daemon that waits: it gives up if no member answers */
};

/* The options that correspond to the fields of struct cluster with the same names. */
struct config_cluster {
    struct cluster_settings settings;
    char listen[CLUSTER_ADDRESS_BYTES];
    char address[CLUSTER_ADDRESS_BYTES];
};

struct config {
    /* Real paths. If a directory does not exist yet, its name follows the real path of its parent.
     */
    char mount_point[PATH_MAX];
    char data[PATH_MAX];
    struct other_data other_data;
    bool makes_mount_point;                 /* create it if missing; false for root's MOUNT */
    char name[LIMIT_MEMBER_NAME_BYTES + 1]; /* empty: that of the host */
    struct config_cluster cluster;
    uint32_t named;               /* enum config_named, of cluster.settings */
    bool joins;                   /* a new data directory joins a cluster, and does not begin one */
    struct invitation invitation; /* if its number is 0, it is to be read from standard input */
    /* The invitation came from a source that cannot be read again after an exec: see
     * config_handover(). */
    bool hands_invitation_over;
    char join_file[PATH_MAX];
    char restore[PATH_MAX]; /* the backup that a new cluster begins with; "": none */
    bool recover;
    bool waits_for_cluster; /* see supervisor/wait_for_cluster.h */
    enum config_step prepare;
    bool others_stopped;
    bool ignores_clock;
    enum fence_mode fence; /* of a cluster that this daemon begins */
    bool names_fence;
    uint32_t op_timeout_ms;
    uint32_t drain_timeout_ms;
    uint32_t snapshot_log_bytes;
    char metrics_listen[CLUSTER_ADDRESS_BYTES]; /* empty: metrics are not served over HTTP */
    enum report_format log_format;
    uint32_t reload_pid;
    bool removes_guard;
    bool alone;
    bool foreground;
    bool unguarded;
    bool no_mount; /* then `mount_point` is empty, and `unguarded` is set */
    char zone[LIMIT_ZONE_BYTES + 1];
};

enum config_action {
    CONFIG_RUN = 1,
    CONFIG_REMOVE_GUARD, /* only mount_point is used */
    CONFIG_RELOAD,       /* only reload_pid is written */
    CONFIG_HELP,
    CONFIG_VERSION,
    CONFIG_USAGE_ERROR, /* `message` says what is wrong, without a newline */
};

/* Reads the command line, the files of --config and --join-file, and the environment. Reorders
 * argv, so that options come first. Overwrites the secret of an invitation in argv, and removes one
 * from the environment. Writes `ret_config` for RUN and REMOVE_GUARD, and `message` for
 * USAGE_ERROR. */
enum config_action config_parse(int argc, char *argv[], struct config *ret_config, char *message,
                                size_t message_size);

/* What the daemon must add to the environment when it executes itself, as NAME=VALUE; or NULL. */
char *config_handover(const struct config *config);

/* Checks the options against the stored cluster `known`, and copies their addresses into it, since
 * those may change. Returns false with the reason in `message` if they contradict it. */
bool config_merge(const struct config *config, struct cluster *known, char *message,
                  size_t message_size);

/* Whether these settings fit together. If not, the reason is in `message`. */
bool config_check_settings(const struct cluster_settings *settings, char *message,
                           size_t message_size);

/* Replaces those of `settings` for which an option was given. */
void config_override_settings(const struct config *config, struct cluster_settings *settings);

/* The output of --help and --version, with newlines. */
const char *config_help(void);
const char *config_version(void);

/* Makes a cluster that has only these settings and addresses. */
void config_get_cluster(const struct config *config, struct cluster *ret_cluster);

#endif
