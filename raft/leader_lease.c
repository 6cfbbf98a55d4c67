/*
 * Heartbeat rounds and the leader lease. The leader numbers each round of heartbeats. Once a quorum
 * has answered a round, no other server can be elected for a while, so the leader may answer reads
 * locally (thesis 6.4.1).
 */
#include "internal.h"

/* Starts a new heartbeat round, and records its start time before any of its messages is sent. A
 * round that is started to confirm reads goes only to voters (`voters_only`). Replies from learners
 * do not count towards a quorum, and since each learner also causes reads, including them would
 * make the traffic grow with the square of their number. */
void raft__begin_round(struct raft *raft, bool voters_only)
{
    raft->round++;
    raft->round_ms[raft->round % RAFT_ROUNDS_MAX] = raft->now_ms;
    for (size_t i = 0; i < raft->peers_count; i++) {
        struct raft__peer *peer = &raft->peers[i];
        if (voters_only ? peer->member.voter : !raft__skips_heartbeat(raft, peer))
            peer->beat_due = i != raft->self;
    }
}

static uint64_t round_of(const struct raft *raft, size_t at)
{
    return at == raft->self ? raft->round : raft->peers[at].round;
}

uint64_t raft__confirmed_round(const struct raft *raft)
{
    return raft__majority_reached(raft, round_of);
}

/* Whether this leader may rely on a leader lease. It must have committed an entry of its own term,
 * and must not have sent TIMEOUT_NOW in this term. After that message, the target of the leadership
 * transfer can be elected at any time, even by voters that have just heard from this leader. */
static bool leases_are_good(const struct raft *raft)
{
    return raft__knows_commit(raft) && !raft->transfer_sent;
}

/* Returns when the leader lease ends. The lease is measured from the start of the latest heartbeat
 * round that a quorum has answered, a time taken before the round's first message was sent. This is
 * safe because each voter of that quorum has heard from this leader since then, and afterwards
 * votes for nobody until election_ms have passed on its own clock. */
uint64_t raft__lease_until_ms(const struct raft *raft)
{
    uint64_t reached;

    if (!leases_are_good(raft))
        return 0;
    if (raft_is_only_voter(raft))
        return UINT64_MAX;
    reached = raft__confirmed_round(raft);
    if (reached == 0 || raft->round - reached >= RAFT_ROUNDS_MAX)
        return 0;
    return raft->round_ms[reached % RAFT_ROUNDS_MAX] + raft->lease_ms;
}
