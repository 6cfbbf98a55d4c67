/* Checks this machine's wall clock against the cluster's, using `.lockfs/status`. */
#include "cluster_time.h"

#include <stdlib.h>

#include "client-tools/base/display.h"

enum { POLL_MS = 20 };

int64_t cluster_time_ahead_ms(const char *mount)
{
    struct node_status status;

    node_status_read(mount, &status);
    return status.clock_ahead_ms;
}

bool cluster_time_may_be_unknown(const struct lock_path *lock_path)
{
    struct node_status status;

    return lock_path_read_status(lock_path, &status) != 0 ||
           status.wall_clock == NODE_WALL_CLOCK_UNKNOWN;
}

bool cluster_time_check(const struct lock_path *lock_path, const char *path,
                        struct failure *ret_failure)
{
    const int64_t end_ms = now_ms() + 3 * LIMIT_PING_MS / 2;
    struct node_status status;

    do {
        lock_path_read_status(lock_path, &status);
        if (status.wall_clock == NODE_WALL_CLOCK_RIGHT ||
            status.wall_clock == NODE_WALL_CLOCK_NOT_COMPARED)
            return true;
        pause_for(POLL_MS);
    } while (now_ms() < end_ms);
    if (status.wall_clock == NODE_WALL_CLOCK_UNKNOWN)
        return true;
    if (status.wall_clock == NODE_WALL_CLOCK_DISPUTED)
        fail(ret_failure, EXIT_NOT_DONE,
             "%s: not run: the clocks of %s and %s disagree, and too few voters agree on the time "
             "to tell which is right; synchronize the clocks",
             path, status.node, status.wrong_clocks);
    else /* Round the offset, or else one day would be shown as 23h59m. */
        fail(ret_failure, EXIT_NOT_DONE,
             "%s: not run: the clock of this node, %s, is %s %s the voters' median; correct it, "
             "and check with 'lockfs doctor'",
             path, status.node, display_duration(llabs(status.clock_ahead_ms) + 500).text,
             status.clock_ahead_ms > 0 ? "ahead of" : "behind");
    return false;
}
