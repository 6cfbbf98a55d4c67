/* Ends the event loop, and records whether this node has left its cluster. */
#include "fs/os/report.h"
#include "fs/supervisor/supervised.h"
#include "loop_internal.h"

const char loop__removed[] =
    "this node was removed from the cluster. To join it again, run 'lockfs "
    "member add' on a member, and 'lockfs join' or 'lockfsd --join' here";

void loop__stop(struct daemon *daemon, enum exit_code exit_code)
{
    if (daemon->exit_code == EXIT_DONE)
        daemon->exit_code = exit_code;
    /* A successor would not know of the failure, and would continue from the step that failed. */
    if (exit_code != EXIT_DONE)
        supervised_end();
    daemon->stopping = true;
    supervised_next_step(0);
    uv_stop(&daemon->loop);
}

void loop__note_leaving(struct daemon *daemon)
{
    struct member_view self;
    if (daemon->drain == DRAIN_NONE || daemon->cluster.removed ||
        !lock_table_get_member(node_table(daemon->node), daemon->cluster.id, &self) ||
        !self.ephemeral)
        return;
    if (!self.leaves) {
        report_info("this ephemeral member is removed when it has been silent for a while, and its "
                    "lockfiles have ended");
        return;
    }
    report_info("this ephemeral member has left the cluster");
    daemon->cluster.removed = true;
    loop__store_cluster_later(daemon);
}
