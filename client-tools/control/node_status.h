/*
 * Parses what a node reports about itself and its cluster in `.lockfs/status`, `settings` and
 * `metrics`. These files consist of "KEY VALUE" lines, and lockfs(5) describes the keys.
 */
#ifndef NODE_STATUS_H
#define NODE_STATUS_H

#include <stdbool.h>

#include "fs/base/limits.h"
#include "fs/base/machine_tags.h"
#include "fs/base/retirement.h"

/* The order of the enums in this file must match the lists of words in node_status.c. */
enum node_state {
    NODE_UNREAD, /* the status could not be read */
    NODE_SERVING,
    NODE_STALLED,
    NODE_LEADER_FULL,
    NODE_DISK_FULL,
    NODE_VOTERS_FULL,
    NODE_QUARANTINED,
    NODE_NO_DESCRIPTORS,
    NODE_NO_FENCER,
    NODE_DRAINING,
    NODE_FAILED,
    NODE_NO_CLUSTER,
    NODE_RETIRED,
    NODE_OTHER, /* a state that this version of the tool does not know */
};

enum node_join {
    NODE_JOIN_NONE,
    NODE_JOIN_TRYING,
    NODE_JOIN_REFUSED,
    NODE_JOIN_UNFINISHED,
    NODE_JOIN_REPLACING
};
enum zone_loss { ZONE_LOSS_NO_ZONES, ZONE_LOSS_SURVIVED, ZONE_LOSS_FATAL };

/* How this machine's clock compares with the voters' (rule C29). */
enum node_wall_clock {
    NODE_WALL_CLOCK_NOT_COMPARED,
    NODE_WALL_CLOCK_UNKNOWN,
    NODE_WALL_CLOCK_RIGHT,
    NODE_WALL_CLOCK_WRONG,
    NODE_WALL_CLOCK_DISPUTED,
};

/* The parsed `.lockfs/status`. Values that the node does not report are zero, false or empty. */
struct node_status {
    enum node_state state;
    char state_name[16];
    enum node_join join;
    enum retirement retirement; /* why the state is NODE_RETIRED */
    char version[64];
    char node[LIMIT_MEMBER_NAME_BYTES + 1];
    char leader[LIMIT_MEMBER_NAME_BYTES + 1];
    bool leads;
    bool is_unnamed; /* the node has no name yet, so `node` contains its ID */
    bool is_stuck;
    bool files_is_lock;
    int64_t claims;
    int64_t waiters;
    int64_t set_aside;
    int64_t quarantine_ms;
    int64_t op_timeout_ms;
    int64_t wait_max_ms;
    char wait_max_cause[64];

    int64_t pid;
    int64_t pid_namespace;
    char fencer[128];
    char machine_tags[MACHINE_TAGS_BYTES];

    int64_t log_room_bytes;
    int64_t log_reserve_bytes;
    int64_t snapshot_bytes_max;

    enum node_wall_clock wall_clock;
    int64_t clock_ahead_ms;
    char wrong_clocks[LIMIT_WRONG_CLOCKS_SHOWN * (LIMIT_MEMBER_NAME_BYTES + 1)];

    enum zone_loss zone_loss;
    /* With ZONE_LOSS_FATAL: the zone whose failure would stop all locking, or "" for the nodes
     * without a zone. */
    char critical_zone[128];
};

void node_status_parse(const char *text, struct node_status *ret_status);
/* Reads and parses `.lockfs/status`. `mount` must be a mount of the whole lockfs, not of a
 * subdirectory. Returns 0 or a negative errno. On failure, the status is zeroed. */
int node_status_read(const char *mount, struct node_status *ret_status);
/* Why a node in this state grants no locks, and what to do. Returns NULL if it grants them. */
const char *explain_state(enum node_state state);

/* Whether the daemon serves only its placeholder mount, and waits to become a member. */
static inline bool is_placeholder(enum node_state state)
{
    return state == NODE_NO_CLUSTER || state == NODE_RETIRED;
}

enum fence_setting { FENCE_SETTING_NONE, FENCE_SETTING_OFF, FENCE_SETTING_ON, FENCE_SETTING_ALL };

struct node_settings {
    enum fence_setting fence;
    int64_t election_ms;
};

void node_settings_parse(const char *text, struct node_settings *ret_settings);
/* Reads `.lockfs/settings`. Returns 0 or a negative errno. On failure, the settings are zeroed. */
int node_settings_read(const char *mount, struct node_settings *ret_settings);

/* The value of a sample such as `name{label="x"}` in the text of `metrics`, or `absent`. */
double metric_value(const char *metrics, const char *sample, double absent);
/* The sum of a counter over all its labels. */
uint64_t metric_sum(const char *metrics, const char *name);

#endif
