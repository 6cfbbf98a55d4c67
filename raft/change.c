/*
 * Decides which configuration changes a leader accepts (thesis 4).
 *
 * A change adds or removes at most one voter, so any majority before it overlaps any majority after
 * it. A leader also accepts no change until an entry of its own term is committed. Otherwise two
 * leaders could each make a change that the other does not know about (Ongaro, raft-dev, July
 * 2015).
 */
#include "internal.h"

static bool has_caught_up(const struct raft *raft, const struct raft__peer *peer)
{
    return peer->progress == RAFT__REPLICATE &&
           peer->match + RAFT_PROMOTE_LAG_MAX >= raft->log.last && peer->match >= raft->noop &&
           peer->stored_ms + raft->election_ms >= raft->now_ms;
}

bool raft_has_caught_up(const struct raft *raft, uint64_t id)
{
    const struct raft__peer *peer = raft__find_peer(raft, id);

    return raft->role == RAFT_LEADER && peer != NULL &&
           (id == raft->id || has_caught_up(raft, peer));
}

/* Checks whether a change is valid for the current members. A learner may become a voter only when
 * it has caught up with the log, since commits could otherwise have to wait for it (thesis
 * 4.2.1). */
static enum raft_error check_change(struct raft *raft, const struct raft_change *change)
{
    const struct raft__peer *peer = raft__peer(raft, change->id);
    const size_t voters = raft->voters_count;

    switch (change->type) {
    case RAFT_CHANGE_ADD_LEARNER:
        if (peer != NULL || change->id == 0)
            return RAFT_ERR_MEMBER;
        if (raft->snapshot_index == 0)
            return RAFT_ERR_SNAPSHOT;
        return raft->peers_count < RAFT_MEMBERS_MAX ? RAFT_OK : RAFT_ERR_FULL;
    case RAFT_CHANGE_PROMOTE:
        if (peer == NULL || peer->member.voter)
            return RAFT_ERR_MEMBER;
        if (voters == RAFT_VOTERS_MAX)
            return RAFT_ERR_FULL;
        return has_caught_up(raft, peer) ? RAFT_OK : RAFT_ERR_BEHIND;
    case RAFT_CHANGE_DEMOTE:
        return peer != NULL && peer->member.voter && voters > 1 ? RAFT_OK : RAFT_ERR_MEMBER;
    case RAFT_CHANGE_REMOVE:
        return peer != NULL && (voters > 1 || !peer->member.voter) ? RAFT_OK : RAFT_ERR_MEMBER;
    }
    return RAFT_ERR_MEMBER;
}

/*
 * Turns the removal of one of exactly three voters into a demotion, and returns any other change as
 * it is.
 *
 * To elect a leader, the two remaining voters may need the third's consent, unless they know that
 * the change is committed (lost_tail.c). But a restart makes them forget the commit index, and a
 * removed server may be gone for good. With two steps, the removal is logged only once the demotion
 * is committed, and so is a durable proof of that commit.
 */
static struct raft_change first_step_of(struct raft *raft, const struct raft_change *change)
{
    if (change->type == RAFT_CHANGE_REMOVE && raft->voters_count == 3 &&
        raft__peer(raft, change->id)->member.voter)
        return (struct raft_change){RAFT_CHANGE_DEMOTE, change->id};
    return *change;
}

enum raft_error raft__propose_change(struct raft *raft, const struct raft_change *change,
                                     struct raft_actions *actions)
{
    enum raft_error error;

    if (raft->role != RAFT_LEADER)
        return RAFT_ERR_NOT_LEADER;
    if (raft__change_is_pending(raft) || !raft__knows_commit(raft))
        return RAFT_ERR_BUSY;
    error = check_change(raft, change);
    if (error != RAFT_OK)
        return error;
    if (raft__writes_full(raft) || !raft__members_have_room(raft, 1))
        return RAFT_ERR_FULL;
    const struct raft_entry entry = {
        .term = raft->term, .type = RAFT_ENTRY_CHANGE, .change = first_step_of(raft, change)};
    if (entry.change.type == RAFT_CHANGE_REMOVE)
        raft__remove_leaseholder(raft, raft__peer(raft, change->id));
    raft__members_append(raft, raft->log.last + 1, &entry.change);
    raft__append(raft, 1, &entry, actions);
    if (raft->heartbeat_deadline_ms == UINT64_MAX)
        raft->heartbeat_deadline_ms = raft->now_ms;
    /* With fewer voters the quorum may be smaller, so entries that were waiting may now be
     * committed. */
    raft__advance_commit(raft, actions);
    return RAFT_OK;
}
