/*
 * Reports to the operator which members are the voters. Votes move automatically (rule C23), so the
 * nodes that a cluster needs for its next start may differ from those that it began with.
 */
#include "fs/base/memory.h"
#include "fs/base/text.h"
#include "membership_internal.h"

enum { NAMES_BYTES = RAFT_VOTERS_MAX * (LIMIT_MEMBER_NAME_BYTES + CLUSTER_ADDRESS_BYTES + 8) };

struct voters {
    size_t count;
    uint64_t hash; /* hash of the voters' ids */
    char names[NAMES_BYTES];
};

/* Lists the voters with their addresses, because without a quorum their names may not be known
 * yet. */
static void add_voters(const struct membership *membership, struct voters *voters)
{
    struct text text = {.data = voters->names, .size = sizeof voters->names - 1};
    for (const struct member *member = membership->members; member < members_end(membership);
         member++) {
        if (!is_voter(membership, member->id))
            continue;
        voters->hash = hash_number(voters->hash + member->id);
        text_string(&text, voters->count++ ? ", " : "");
        text_string(&text, cluster_name(&membership->cluster, member->id).text);
        text_string(&text, " (");
        text_string(&text, member->stored->address);
        text_string(&text, ")");
    }
    voters->names[text.len] = '\0';
}

void membership__watch_quorum(struct membership *membership)
{
    struct quorum_watch *watch = &membership->quorum;
    const uint64_t now_ms = read_clock_ms(membership);
    struct voters voters = {.count = 0};
    add_voters(membership, &voters);
    if (node_reaches_quorum(membership->node)) {
        if (watch->voters_hash && voters.hash != watch->voters_hash)
            membership__report(membership, MEMBERSHIP_INFO, "the voters are now %s", voters.names);
        *watch = (struct quorum_watch){.reached_ms = now_ms, .voters_hash = voters.hash};
        return;
    }
    if (!watch->reached_ms)
        watch->reached_ms = now_ms;
    if (watch->has_warned || now_ms < watch->reached_ms + LIMIT_SILENT_MS || !voters.count)
        return;
    watch->has_warned = true;
    membership__report(
        membership, MEMBERSHIP_WARNING,
        "no lock is granted until %zu of these voters are up and reachable: %s. If the voters have "
        "changed since this node last heard from a leader, start the nodes that were stopped last",
        voters.count / 2 + 1, voters.names);
}

void membership_report_votes(struct membership *membership)
{
    struct voters voters = {.count = 0};
    if (membership->drain != DRAIN_OF_VOTER || membership->cluster.removed ||
        membership->cluster.members_count == 1)
        return;
    add_voters(membership, &voters);
    membership__report(membership, MEMBERSHIP_INFO,
                       "this node %s. The cluster works while %zu of these voters are up: %s",
                       is_voter(membership, membership->cluster.id) ? "keeps its vote"
                                                                    : "has handed its vote over",
                       voters.count / 2 + 1, voters.names);
}
