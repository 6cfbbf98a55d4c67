/*
 * A learner whose data directory is older than the cluster remembers, as after a virtual machine
 * was reverted (rule C15). It has no vote to forget, so it drops its log and catches up.
 *
 * Its memory may be as old as its disk, so the daemon ends its claims and starts over. It cannot
 * tell whether it is a clone of a machine that still runs. So it comes back as a copy with a new
 * generation: voters refuse it while the original is connected, and the leader ends the original's
 * loan.
 */
#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

enum { PAUSE_MS = 50 };

static void report_failure(const struct daemon *daemon, int error)
{
    report_answer("%s: the old log cannot be dropped: %s", daemon->config->data, strerror(-error));
}

void loop__roll_back(struct daemon *daemon)
{
    if (daemon->stopping)
        return;
    const int error = data_dir_mark_rolled_back(&daemon->data_dir);
    if (error) {
        report_failure(daemon, error);
        loop__stop(daemon, EXIT_FAILED);
        return;
    }
    report_warning("%s is out of date, as after a virtual machine was reverted or cloned. This "
                   "learner loses its claims, drops its log, and catches up",
                   daemon->config->data);
    daemon->starts_over = true;
    loop__stop(daemon, EXIT_UNAVAILABLE);
}

int loop__drop_old_log(struct daemon *daemon)
{
    struct cluster *cluster = &daemon->cluster;
    struct cluster_member *self = &cluster->members[cluster_index(cluster, cluster->id)];
    const bool has_lost_log = !daemon->data_dir.has_log && !cluster->is_new;
    if (!self->learner || daemon->inherits || !(daemon->data_dir.is_rolled_back || has_lost_log))
        return 0;
    int error = data_dir_mark_rolled_back(&daemon->data_dir);
    if (!error)
        error = data_dir_drop_log(&daemon->data_dir, daemon->config->data);
    if (error) {
        report_failure(daemon, error);
        return error;
    }
    cluster->is_new = true;
    /* If the clock was reverted, too, the voters may know a later generation. The daemon then
     * starts over until its clock has passed that. */
    self->generation = MAX(self->generation + 1, (uint64_t)clock_wall_ms());
    return 0;
}

/* Waits until the voters count this machine's previous run as silent. If this is a clone that has
 * displaced the connections of a running original, the original has reconnected by then. */
int loop__wait_for_original(struct daemon *daemon)
{
    const uint64_t end_ms = clock_ms() + LIMIT_SILENT_MS + LIMIT_PING_MS;
    while (daemon->data_dir.is_rolled_back && !daemon->inherits && !daemon->stopping &&
           clock_ms() < end_ms) {
        uv_sleep(PAUSE_MS);
        uv_run(&daemon->loop, UV_RUN_NOWAIT);
    }
    return daemon->stopping ? -EIO : 0;
}

static bool store_cluster(struct daemon *daemon)
{
    int error = loop__store_cluster(daemon, &daemon->cluster);
    if (!error)
        return true;
    report_error("%s/cluster cannot be written: %s", daemon->config->data, strerror(-error));
    loop__stop(daemon, EXIT_FAILED);
    return false;
}

void loop__refuse_data(struct daemon *daemon)
{
    daemon->cluster.outdated = true;
    if (store_cluster(daemon))
        loop__stop(daemon, EXIT_UNAVAILABLE);
}

void loop__give_up_data(struct daemon *daemon)
{
    if (cluster_is_learner(&daemon->cluster))
        loop__roll_back(daemon);
    else
        loop__refuse_data(daemon);
}
