/*
 * The options of the command line and of the configuration file. Nothing here exits or prints.
 */
#ifndef FS_DAEMON_CONFIG_H
#define FS_DAEMON_CONFIG_H

#include <assert.h>
#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "fs/base/exit_codes.h"
#include "fs/base/version.h"
#include "fs/net/cluster.h"
#include "fs/net/invitation.h"
#include "fs/os/report.h"

enum {
    CONFIG_PORT_DEFAULT = 7101,

    CONFIG_ELECTION_MS_DEFAULT = 500,
    CONFIG_ELECTION_MS_MIN = 20,
    CONFIG_ELECTION_MS_MAX = LIMIT_TTL_MS / 10,

    /* A TTL is at least this many election timeouts (rule B4). */
    CONFIG_TTL_ELECTIONS = 10,
    CONFIG_TTL_MS_DEFAULT = 10 * 1000,
    CONFIG_TTL_MS_MIN = CONFIG_TTL_ELECTIONS * CONFIG_ELECTION_MS_MIN,
    CONFIG_TTL_MS_MAX = LIMIT_TTL_MS,

    CONFIG_HEARTBEAT_MS_DEFAULT = 100,
    CONFIG_HEARTBEAT_MS_MIN = 5,
    /* An election timeout is longer than this many heartbeats (raft/raft.h). */
    CONFIG_ELECTION_HEARTBEATS = 2,

    CONFIG_MAX_DRIFT_PERMILLE_DEFAULT = 50,
    CONFIG_MAX_DRIFT_PERMILLE_MAX = 1000,

    CONFIG_OP_TIMEOUT_MS_DEFAULT = 5 * 1000,
    CONFIG_OP_TIMEOUT_MS_MIN = 100,
    CONFIG_OP_TIMEOUT_MS_MAX = 3600 * 1000,

    CONFIG_DRAIN_TIMEOUT_MS_DEFAULT = 30 * 1000,
    CONFIG_DRAIN_TIMEOUT_MS_MIN = 0,
    CONFIG_DRAIN_TIMEOUT_MS_MAX = 24 * 3600 * 1000,

    CONFIG_SNAPSHOT_LOG_BYTES_MIN = 1 << 10,
    CONFIG_SNAPSHOT_LOG_BYTES_MAX = 1 << 30,
};

static_assert(CONFIG_TTL_ELECTIONS * CONFIG_ELECTION_MS_DEFAULT <= CONFIG_TTL_MS_DEFAULT,
              "the defaults go together");

/* Which of the options that a cluster begins with were given. A later start may repeat them, but
 * not change them. */
enum config_named {
    CONFIG_NAMED_TTL = 1,
    CONFIG_NAMED_ELECTION = 2,
    CONFIG_NAMED_HEARTBEAT = 4,
    CONFIG_NAMED_MAX_DRIFT = 8,
};

/* The steps of `lockfs init` and `lockfs join`. */
enum config_step {
    CONFIG_STEP_NONE,
    CONFIG_STEP_INIT,  /* begin a cluster, or go on with the one that was to be left */
    CONFIG_STEP_LEAVE, /* grant nothing from the next start on, until INIT or JOIN has succeeded */
    CONFIG_STEP_JOIN,
};

struct config {
    /* Real paths. If a directory does not exist yet, its name follows the real path of its parent.
     */
    char mount_point[PATH_MAX];
    char data[PATH_MAX];
    struct cluster cluster;       /* only `settings`, `listen` and `address` are set */
    uint32_t named;               /* enum config_named, of cluster.settings */
    bool joins;                   /* a new data directory joins a cluster, and does not begin one */
    struct invitation invitation; /* if its number is 0, it is to be read from standard input */
    char restore[PATH_MAX];       /* the backup that a new cluster begins with; "": none */
    bool recover;
    bool waits_for_cluster; /* see waiting.h */
    enum config_step prepare;
    bool others_stopped;
    bool ignores_clock;
    uint32_t op_timeout_ms;
    uint32_t drain_timeout_ms;
    uint32_t snapshot_log_bytes;
    char metrics_listen[CLUSTER_ADDRESS_BYTES]; /* empty: metrics are not served over HTTP */
    enum report_format log_format;
    uint32_t reload_pid;
    bool alone;
    bool foreground;
    bool unguarded;
};

enum config_action {
    CONFIG_RUN = 1,
    CONFIG_REMOVE_GUARD, /* only mount_point is used */
    CONFIG_RELOAD,       /* only reload_pid is written */
    CONFIG_HELP,
    CONFIG_VERSION,
    CONFIG_USAGE_ERROR, /* `message` says what is wrong, without a newline */
};

/* Reads the command line, the file of --config, HOME and XDG_STATE_HOME. Reorders argv, so that
 * options come first, and overwrites the secret of an invitation in it. Writes `ret_config` for RUN
 * and REMOVE_GUARD, and `message` for USAGE_ERROR. */
enum config_action config_parse(int argc, char *argv[], struct config *ret_config, char *message,
                                size_t message_size);

/* Whether the command line agrees with what the data directory knows of its cluster. Addresses may
 * have changed; those of the command line are copied to `known`. False with a sentence in
 * `message`. */
bool config_fits(const struct config *config, struct cluster *known, char *message,
                 size_t message_size);

/* Whether these settings fit together. False with a sentence in `message`. */
bool config_agrees(const struct cluster_settings *settings, char *message, size_t message_size);

/* The output of --help and --version, with newlines. */
const char *config_help(void);
const char *config_version(void);

#endif
