/* Parses `.lockfs/status`, `settings` and `metrics`, which consist of "KEY VALUE" lines. */
#include "node_status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client-tools/base/fields.h"
#include "control_file.h"
#include "fs/base/no_cluster.h"

/* Returns a pointer to the value of `key`, which extends to the end of its line, or NULL. */
static const char *find_value(const char *text, const char *key)
{
    const size_t length = strlen(key);

    for (const char *line = text; line != NULL; line = strchr(line, '\n')) {
        line += *line == '\n';
        if (strncmp(line, key, length) == 0 && line[length] == ' ')
            return line + length + 1;
    }
    return NULL;
}

/* Copies the value of `key`. A missing key and the daemon's placeholder "-" both yield "". */
static void copy_value(const char *text, const char *key, char *ret_value, size_t size)
{
    const char *value = find_value(text, key);

    if (value != NULL)
        snprintf(ret_value, size, "%.*s", (int)strcspn(value, "\n"), value);
    if (value == NULL || strcmp(ret_value, "-") == 0)
        ret_value[0] = '\0';
}

static int64_t number_of(const char *text, const char *key)
{
    const char *value = find_value(text, key);

    return value != NULL ? strtoll(value, NULL, 10) : 0;
}

/* Returns the position of the key's value in the space-separated `words`, counted from 1, or 0. */
static int choice_of(const char *text, const char *key, const char *words)
{
    char value[32];

    copy_value(text, key, value, sizeof value);
    return word_position(value, words);
}

static enum retirement retirement_of(const char *text)
{
    for (enum retirement cause = RETIREMENT_NONE + 1; cause < RETIREMENTS; cause++)
        if (choice_of(text, "cause", retirement_text(cause)->name))
            return cause;
    return RETIREMENT_NONE;
}

void node_status_parse(const char *text, struct node_status *ret_status)
{
    *ret_status = (struct node_status){
        .state = choice_of(text, "state",
                           "serving stalled full disk_full voters_full quarantined "
                           "no_descriptors no_fencer draining failed " NO_CLUSTER_STATE
                           " " RETIRED_STATE),
        .join = choice_of(text, "join",
                          JOIN_TRYING " " JOIN_REFUSED " " JOIN_UNFINISHED " " JOIN_REPLACING),
        .retirement = retirement_of(text),
        .wall_clock = choice_of(text, "date", "unknown right wrong disputed"),
        .zone_loss = choice_of(text, "zone_loss", "survived fatal"),
        .leads = choice_of(text, "role", "leader") != 0,
        .is_unnamed = number_of(text, "unnamed") != 0,
        .is_stuck = number_of(text, "stuck") != 0,
        .files_is_lock = number_of(text, "files_is_lock") != 0,
        .claims = number_of(text, "claims"),
        .waiters = number_of(text, "waiters"),
        .set_aside = number_of(text, "set_aside"),
        .quarantine_ms = number_of(text, "quarantine_ms"),
        .op_timeout_ms = number_of(text, "op_timeout_ms"),
        .wait_max_ms = number_of(text, "wait_max_ms"),
        .pid = number_of(text, "pid"),
        .pid_namespace = number_of(text, "pid_namespace"),
        .log_room_bytes = number_of(text, "log_room_bytes"),
        .log_reserve_bytes = number_of(text, "log_reserve_bytes"),
        .snapshot_bytes_max = number_of(text, "snapshot_bytes_max"),
        .clock_ahead_ms = number_of(text, "date_ahead_ms"),
    };
    copy_value(text, "state", ret_status->state_name, sizeof ret_status->state_name);
    copy_value(text, "version", ret_status->version, sizeof ret_status->version);
    copy_value(text, "node", ret_status->node, sizeof ret_status->node);
    copy_value(text, "leader", ret_status->leader, sizeof ret_status->leader);
    copy_value(text, "wait_max_ms_follows_from", ret_status->wait_max_cause,
               sizeof ret_status->wait_max_cause);
    copy_value(text, "fencer", ret_status->fencer, sizeof ret_status->fencer);
    copy_value(text, "machine_tags", ret_status->machine_tags, sizeof ret_status->machine_tags);
    copy_value(text, "wrong_dates", ret_status->wrong_clocks, sizeof ret_status->wrong_clocks);
    copy_value(text, "critical_zone", ret_status->critical_zone, sizeof ret_status->critical_zone);
    if (ret_status->state == NODE_UNREAD && ret_status->state_name[0] != '\0')
        ret_status->state = NODE_OTHER;
}

int node_status_read(const char *mount, struct node_status *ret_status)
{
    char *text = NULL;
    const int error = control_file_read(mount, "status", &text);

    node_status_parse(error == 0 ? text : "", ret_status);
    free(text);
    return error;
}

const char *explain_state(enum node_state state)
{
    static const char *const texts[NODE_OTHER + 1] = {
        [NODE_STALLED] = "no quorum, or a disk does not answer: run 'lockfs doctor'",
        [NODE_LEADER_FULL] = "the leader's disk is full: free up space there",
        [NODE_DISK_FULL] = "this node's disk is full: free up space there",
        [NODE_VOTERS_FULL] = "the disks of too many voters are full: see 'lockfs member'",
        [NODE_QUARANTINED] = "the cluster was restored, and is in quarantine for now",
        [NODE_NO_DESCRIPTORS] = "lockfsd is out of descriptors or memory: check its 'ulimit -n'",
        [NODE_NO_FENCER] = "lockfsd cannot start its fencer: check its memory, limits and log",
        [NODE_DRAINING] = "this node is being stopped or removed, and waits for holders",
        [NODE_FAILED] = "lockfsd has failed: see its log",
        [NODE_NO_CLUSTER] = "there is no cluster yet: run 'lockfs init' or 'lockfs join'",
        [NODE_RETIRED] = "this node is retired, and waits to rejoin: run 'lockfs doctor'",
    };

    return texts[state];
}

void node_settings_parse(const char *text, struct node_settings *ret_settings)
{
    *ret_settings = (struct node_settings){.fence = choice_of(text, "fence", "off on all"),
                                           .election_ms = number_of(text, "election_ms")};
}

int node_settings_read(const char *mount, struct node_settings *ret_settings)
{
    char *text = NULL;
    const int error = control_file_read(mount, "settings", &text);

    node_settings_parse(error == 0 ? text : "", ret_settings);
    free(text);
    return error;
}

double metric_value(const char *metrics, const char *sample, double absent)
{
    const char *value = find_value(metrics, sample);

    return value != NULL ? strtod(value, NULL) : absent;
}

uint64_t metric_sum(const char *metrics, const char *name)
{
    size_t length = strlen(name);
    uint64_t sum = 0;

    for (const char *line = metrics; line != NULL; line = strchr(line, '\n')) {
        line += *line == '\n';
        if (strncmp(line, name, length) != 0 || (line[length] != ' ' && line[length] != '{'))
            continue;
        const char *end = line + strcspn(line, "\n");
        while (end > line && end[-1] != ' ')
            end--;
        sum += strtoull(end, NULL, 10);
    }
    return sum;
}
