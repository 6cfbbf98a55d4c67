/*
 * After a join, waits briefly until the node has its name and role (voter, spare or learner), and
 * reports them to the operator.
 */
#include <inttypes.h>
#include <stdio.h>

#include "membership_internal.h"

/* How long a node that has joined normally waits for its name and role. */
enum { ROLE_WAIT_MS = 5000 };
/* The time to wait while the node is catching up with a leader. A service manager allows 90 s for
 * the start. */
enum { CATCH_UP_WAIT_MS = 60000 };

/* Describes the role of this node. Returns false if that is still about to change. */
static bool describe_role(const struct membership *membership, const struct member_view *self,
                          char *text, size_t size)
{
    const struct lock_table *table = node_table(membership->node);
    struct member_view record = {.id = 0};
    size_t voters = 0;
    size_t servers = 0;
    while (lock_table_next_member(table, record.id, &record)) {
        voters += is_voter(membership, record.id);
        servers +=
            is_voter(membership, record.id) || (!record.learner && !record.leaves && !record.stops);
    }
    if (lock_table_get_member(table, self->replaces, &record)) {
        snprintf(text, size, "It takes the place of %s once the claims there have ended.",
                 record.name);
        return false;
    }
    if (self->learner)
        snprintf(text, size, "It uses locks, and does not vote.");
    else if (is_voter(membership, self->id))
        snprintf(text, size, "It is one of %zu voters, of which %zu may fail.", voters,
                 (voters - 1) / 2);
    else if (voters == RAFT_VOTERS_MAX)
        snprintf(text, size, "It is a spare, and takes over if one of the %zu voters is lost.",
                 voters);
    else
        snprintf(text, size,
                 "It becomes a voter when one more node joins: %zu voters would survive no more "
                 "failures than %zu.",
                 voters + 1, voters);
    return self->learner || voters == RAFT_VOTERS_MAX || (voters % 2 == 1 && servers <= voters + 1);
}

/* Whether this newly joined node has heard from a leader. Its term is 0 until then. */
static bool has_heard_leader(const struct membership *membership)
{
    return node_term(membership->node) != 0;
}

/* Returns how long to wait for this node's name or role. The wait grows with the election timeout,
 * because a long timeout suggests a slow network, and the members need several round trips to
 * connect. */
static uint64_t join_wait_ms(const struct membership *membership, const struct member_view *self)
{
    const uint64_t wait_ms = !self->name[0] && has_heard_leader(membership)
                                 ? CATCH_UP_WAIT_MS
                                 : 2 * (uint64_t)membership->cluster.settings.election_ms;
    return wait_ms < ROLE_WAIT_MS       ? ROLE_WAIT_MS
           : wait_ms < CATCH_UP_WAIT_MS ? wait_ms
                                        : CATCH_UP_WAIT_MS;
}

static void report_role(const struct membership *membership, const char *name, const char *role)
{
    if (name[0])
        membership__report(membership, MEMBERSHIP_INFO, "%s has joined. %s", name, role);
    else if (!is_stopping(membership) && has_heard_leader(membership))
        membership__report(membership, MEMBERSHIP_WARNING,
                           "this machine has joined as node %" PRIu64
                           ", and is still catching up. It grants no locks until then",
                           membership->cluster.id);
    else if (!is_stopping(membership))
        membership__report(membership, MEMBERSHIP_WARNING,
                           "this machine has joined as node %" PRIu64
                           ", but has not heard from a leader yet. It grants no locks until then; "
                           "'lockfs member' shows which nodes it can reach",
                           membership->cluster.id);
}

bool membership_awaits_role(struct membership *membership)
{
    struct role_wait *wait = &membership->role_wait;
    const uint64_t now_ms = read_clock_ms(membership);
    struct member_view self = {.id = 0};
    char role[256] = "";
    if (!membership->start.has_joined || wait->state == ROLE_REPORTED)
        return false;
    lock_table_get_member(node_table(membership->node), membership->cluster.id, &self);
    if (wait->state == ROLE_UNASKED)
        *wait = (struct role_wait){ROLE_AWAITS_NAME, now_ms};
    if (wait->state == ROLE_AWAITS_NAME && self.name[0])
        *wait = (struct role_wait){ROLE_AWAITS_VOTE, now_ms};
    const bool is_settled = self.name[0] && describe_role(membership, &self, role, sizeof role);
    if (!is_settled && !is_stopping(membership) &&
        now_ms < wait->since_ms + join_wait_ms(membership, &self))
        return true;
    wait->state = ROLE_REPORTED;
    report_role(membership, self.name, role);
    return false;
}
