/*
 * A disk that is rolled back as a whole, as with a snapshot of a virtual machine, takes its
 * high-water mark with it. Only another server can tell that entries are missing.
 *
 * With such a witness, the server has lost a tail of unknown length. Its votes are conditional
 * (lost_tail.c) until it has caught up with a leader.
 *
 * Without a witness, a rollback looks like any other boot, and a cluster must survive a boot. So
 * the vote counts, but is marked as doubtful. A candidate that depends on such a vote may lack
 * committed entries, and even whole terms. Its term leaps over all of those: the lost terms are not
 * used twice, and a server that still has the lost entries cannot be elected with them afterwards.
 */
#include "internal.h"

/* Votes that were cast or promised before are void, since they were unconditional. */
static void lose_unknown_tail(struct raft *raft, struct raft_actions *actions)
{
    if (raft->role != RAFT_FOLLOWER)
        raft__become_follower(raft, raft->term, actions);
    raft->owed_vote = 0;
    raft->disk = RAFT__DISK_DOUBTFUL;
    raft->high_water_index = raft->high_water_term = UINT64_MAX;
}

/* A server that loses entries while it runs was rolled back together with its memory. */
void raft__on_witnessed(struct raft *raft, uint64_t index, uint64_t term,
                        struct raft_actions *actions)
{
    if (raft__has_reached(raft, index, term))
        return;
    if (raft->disk == RAFT__DISK_CURRENT || raft->disk == RAFT__DISK_PAUSED)
        raft__become_failed(raft, RAFT__FAILURE_FORGOTTEN, actions);
    else
        lose_unknown_tail(raft, actions);
}

/* Without a boot, the disk has lost acknowledged writes, and may do so again. */
void raft__on_unknown_confirmation(struct raft *raft, struct raft_actions *actions)
{
    if (raft->disk == RAFT__DISK_DOUBTFUL)
        lose_unknown_tail(raft, actions);
    else
        raft__become_failed(raft, RAFT__FAILURE_FORGOTTEN, actions);
}

void raft__on_caught_up(struct raft *raft)
{
    if (raft_is_rolled_back(raft))
        raft->high_water_index = raft->high_water_term = 0;
    raft->disk = RAFT__DISK_CURRENT;
}

/* A machine that is rolled back with its memory does not boot, but its clock has missed time. A
 * leader may have been replaced in that time, and the voters that know it may be rolled back. */
void raft__doubt_after_pause(struct raft *raft, struct raft_actions *actions)
{
    if (raft->role == RAFT_LEADER && !raft__is_only_voter(raft))
        raft__become_follower(raft, raft->term, actions);
    if (raft->disk != RAFT__DISK_DOUBTFUL)
        raft->disk = RAFT__DISK_PAUSED;
}

bool raft__has_doubtful_disk(const struct raft *raft)
{
    return raft->disk == RAFT__DISK_DOUBTFUL || raft->disk == RAFT__DISK_PAUSED;
}

static bool votes_without_doubt(const struct raft *raft, size_t at)
{
    return raft->peers[at].vote == RAFT__VOTE_UNCONDITIONAL && !raft->peers[at].is_doubtful;
}

bool raft__must_leap(const struct raft *raft)
{
    if (raft__has_majority(raft, votes_without_doubt))
        return false;
    for (size_t i = 0; i < raft->voters_count; i++) {
        const struct raft__peer *voter = &raft->peers[raft->voters[i]];
        if (voter->vote != RAFT__VOTE_NONE && voter->is_doubtful)
            return true;
    }
    return false;
}

bool raft_has_leapt(const struct raft *raft)
{
    return raft->role == RAFT_LEADER && raft->campaign == RAFT__CAMPAIGN_LEAP;
}
