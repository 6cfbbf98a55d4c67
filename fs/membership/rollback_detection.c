/*
 * Detects the rollback of a whole disk, for example to a snapshot of a virtual machine (rule C33).
 * Nothing on such a disk shows the loss, so voters and spares record each other's log positions.
 * Each reports its position in its pings, and its peers store that in their file `cluster`. On each
 * new connection, their hello reports the position back. If the node's log no longer reaches it,
 * the disk was rolled back.
 */
#include "fs/base/hash.h"
#include "membership_internal.h"

/* Whether this node and `member` record each other's log positions. Learners do not: they are not
 * trusted, and have no vote that a rollback could make unsafe. */
static bool records_position(const struct membership *membership, const struct member *member)
{
    return !member->stored->learner && !cluster_is_learner(&membership->cluster);
}

/* A cloned node reports no position. It stores entries before the voters accept it, and if they
 * never do, its original would appear to have lost those entries. */
struct log_position membership__progress_for(const struct membership *membership,
                                             const struct member *to)
{
    return records_position(membership, to) && !membership->cluster.is_clone
               ? node_get_progress(membership->node)
               : (struct log_position){0, 0};
}

/* Keep the highest position, because a node that has just restarted knows of fewer commits than
 * before. */
void membership__record_position(const struct membership *membership, struct member *member,
                                 struct log_position progress)
{
    if (!records_position(membership, member) ||
        !log_position_is_later(progress, member->stored->progress))
        return;
    member->stored->progress = progress;
    member->progress_is_unstored = true;
}

/* Writes the recorded log positions to disk periodically, and at once if a member has stopped
 * responding. That member's machine may be down, and its disk may be rolled back before it
 * returns. */
void membership__store_progress(struct membership *membership, uint64_t now_ms, bool is_last_chance)
{
    bool is_due = false;
    /* `up` is refreshed only when this node handles an event, which a node that is cut off seldom
     * does. So also check how long ago the member was last heard from. */
    for (struct member *member = membership->members; member < members_end(membership); member++)
        is_due |= member->progress_is_unstored &&
                  (is_last_chance || !member->peer->up || !is_alive(member, now_ms) ||
                   now_ms >= membership->progress_due_ms);
    if (!is_due || membership->writer.has_failed)
        return;
    for (struct member *member = membership->members; member < members_end(membership); member++)
        member->progress_is_unstored = false;
    if (membership->progress_due_ms != UINT64_MAX)
        membership->progress_due_ms = now_ms + LIMIT_POSITION_STORE_MS;
    membership__store_later(membership);
}

void membership_end_periodic_stores(struct membership *membership)
{
    membership->progress_due_ms = UINT64_MAX;
}

void membership__check_position(const struct membership *membership, const struct member *from,
                                struct log_position progress)
{
    if (records_position(membership, from) && !is_stopping(membership))
        step_node(membership,
                  (struct node_event){.type = NODE_EVENT_RECORDED_POSITION, .recorded = progress});
}

bool membership__note_boot(struct membership *membership, const uint8_t boot_id[BOOT_ID_BYTES])
{
    struct cluster *cluster = &membership->cluster;
    membership->boot = hash_bytes(0, boot_id, BOOT_ID_BYTES) | 1;
    if (cluster->is_new)
        cluster->session_boot = membership->boot;
    return cluster->session_boot != membership->boot;
}

void membership__store_boot(struct membership *membership)
{
    if (membership->cluster.session_boot == membership->boot)
        return;
    membership->cluster.session_boot = membership->boot;
    membership__store_later(membership);
}
