/*
 * The metrics about lock holders that fencing has paused or killed (rule C30). Every node counts
 * them for the whole cluster.
 */
#include "control.h"

/* Formats the labels of a kill. Everybody can read the metrics, so the path and the processes come
 * last, where they can be cut off unless every user may see the lock. */
static void describe_kill(const struct requests *requests, const struct command *command,
                          struct recent_kill *kill)
{
    *kill = (struct recent_kill){.lock = command->lock, .time_ms = command->fenced.time_ms};
    struct text labels = {.data = kill->labels, .size = sizeof kill->labels - 1};
    text_string(&labels, "index=\"");
    text_number(&labels, replica_applied(requests->replica));
    text_string(&labels, "\",node=\"");
    control__add_node(requests, &labels, command->node);
    text_string(&labels, "\",cause=\"");
    text_string(&labels, fence_cause_name(command->fenced.cause));
    text_string(&labels, "\"");
    kill->public_len = labels.len;
    text_string(&labels, ",path=\"");
    control__add_label_value(&labels, command->fenced.path, LIMIT_METRICS_PATH_BYTES);
    text_string(&labels, "\",processes=\"");
    control__add_label_value(&labels, command->fenced.processes, LIMIT_FENCE_PROCESSES_BYTES);
    text_string(&labels, "\"");
}

void control__count_fenced(struct requests *requests, const struct command *command)
{
    struct fence_counts *counts = &requests->control->fenced;
    if (!command->fenced.is_killed) {
        counts->resumes++;
        return;
    }
    counts->kills[command->fenced.cause < FENCE_CAUSES ? command->fenced.cause : FENCE_NO_CAUSE]++;
    describe_kill(requests, command, &counts->recent[counts->all_kills++ % LIMIT_METRICS_KILLS]);
}

static void add_recent_kills(const struct requests *requests, struct text *text)
{
    static const struct node_request any_user = {.uid = UINT32_MAX, .gid = UINT32_MAX};
    const struct fence_counts *counts = &requests->control->fenced;
    for (size_t i = 0; i < LIMIT_METRICS_KILLS && i < counts->all_kills; i++) {
        struct recent_kill kill = counts->recent[i];
        if (!control__may_read_holders(requests, &any_user, kill.lock))
            kill.labels[kill.public_len] = '\0';
        control__add_sample(text, "gauge", "lockfs_fence_kill_time_seconds",
                            i ? NULL
                              : "Unix time of the latest kills; with path and processes if "
                                "everybody may see the lock.",
                            kill.labels, kill.time_ms > 0 ? (uint64_t)kill.time_ms / 1000 : 0);
    }
}

void control__add_fence_metrics(const struct requests *requests, struct text *text)
{
    const struct fence_counts *counts = &requests->control->fenced;
    const struct fencing_counts local = fencing_counts(requests->fencing);
    control__add_sample(text, "gauge", "lockfs_fence_mode",
                        "The setting fence; 0: off, 1: on, 2: all.", NULL,
                        session_settings(requests->session).fence);
    control__add_sample(text, "gauge", "lockfs_fence_paused",
                        "Holders that are paused on this node.", NULL, local.paused);
    control__add_sample(text, "counter", "lockfs_fence_resumes_total",
                        "Holders that resumed after a pause, in the whole cluster.", NULL,
                        counts->resumes);
    for (uint32_t cause = 0; cause < FENCE_CAUSES; cause++) {
        char buffer[32] = "";
        struct text label = {.data = buffer, .size = sizeof buffer - 1};
        text_string(&label, "cause=\"");
        text_string(&label, fence_cause_name(cause));
        text_string(&label, "\"");
        control__add_sample(text, "counter", "lockfs_fence_kills_total",
                            cause ? NULL : "Holders that were killed, in the whole cluster.",
                            buffer, counts->kills[cause]);
    }
    control__add_sample(text, "counter", "lockfs_fence_unrecorded_total",
                        "Reports of pauses and kills that this node had to drop.", NULL,
                        local.dropped);
    const struct node_io_counts *io = requests->step->config.io_counts;
    control__add_sample(text, "counter", "lockfs_fence_late_total",
                        "Holders on this node that were stopped only after their lease had ended.",
                        NULL, io ? io->late_pauses : 0);
    add_recent_kills(requests, text);
}
