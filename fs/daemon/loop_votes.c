/*
 * Tells the operator where the votes are. They move by themselves (rule C23), so the machines that
 * a cluster needs for its next start may be others than those with which it began.
 */
#include "fs/base/memory.h"
#include "fs/base/text.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

enum { NAMES_BYTES = RAFT_VOTERS_MAX * (LIMIT_MEMBER_NAME_BYTES + CLUSTER_ADDRESS_BYTES + 8) };

struct voters {
    size_t count;
    uint64_t hash; /* of their ids */
    char names[NAMES_BYTES];
};

/* Without a majority the names may not be known yet, so the addresses are given too. */
static void add_voters(const struct daemon *daemon, struct voters *voters)
{
    const struct cluster *cluster = &daemon->cluster;
    struct text text = {.data = voters->names, .size = sizeof voters->names - 1};
    for (size_t i = 0; i < cluster->members_count; i++) {
        if (!node_has_voter(daemon->node, cluster->members[i].id))
            continue;
        voters->hash = hash_number(voters->hash + cluster->members[i].id);
        text_string(&text, voters->count++ ? ", " : "");
        text_string(&text, cluster_name(cluster, cluster->members[i].id).text);
        text_string(&text, " (");
        text_string(&text, cluster->members[i].address);
        text_string(&text, ")");
    }
    voters->names[text.len] = '\0';
}

static void report_moved_votes(struct daemon *daemon)
{
    struct voters voters = {.count = 0};
    add_voters(daemon, &voters);
    if (daemon->voters_hash && voters.hash != daemon->voters_hash)
        report_info("the voters are now %s", voters.names);
    daemon->voters_hash = voters.hash;
}

void loop__watch_majority(struct daemon *daemon)
{
    struct voters voters = {.count = 0};
    if (node_reaches_majority(daemon->node)) {
        daemon->majority_ms = clock_ms();
        daemon->warned_of_majority = false;
        report_moved_votes(daemon);
        return;
    }
    if (!daemon->majority_ms)
        daemon->majority_ms = clock_ms();
    if (daemon->warned_of_majority || clock_ms() < daemon->majority_ms + LIMIT_SILENT_MS)
        return;
    add_voters(daemon, &voters);
    daemon->warned_of_majority = voters.count > 0;
    if (voters.count)
        report_warning("no lock is granted until %zu of these voters run and are reached: %s. If "
                       "votes have moved since this node last heard a leader, the machines that "
                       "were stopped last have them",
                       voters.count / 2 + 1, voters.names);
}

void loop__report_votes_at_stop(const struct daemon *daemon)
{
    struct voters voters = {.count = 0};
    add_voters(daemon, &voters);
    if (daemon->drain == DRAIN_NONE || !daemon->voted_at_stop || daemon->cluster.removed ||
        daemon->cluster.members_count == 1)
        return;
    report_info("this node %s. The cluster works while %zu of these voters run: %s",
                node_has_voter(daemon->node, daemon->cluster.id) ? "keeps its vote"
                                                                 : "has handed its vote over",
                voters.count / 2 + 1, voters.names);
}
