/*
 * A busy leader sends new entries at once only to the servers that it needs: those that formed the
 * last quorum, and those where a client waits. The others are "spared": they get one batch per
 * `thrifty_delay_ms`, and so sync their disks less often. This is the thrifty mode of Moraru,
 * Andersen and Kaminsky, "There is more consensus in egalitarian parliaments" (2013).
 *
 * Raft tolerates any message delay, so safety does not depend on this file. If a needed server
 * stalls, a spared one completes the quorum `thrifty_delay_ms` later and takes its place.
 */
#include "internal.h"

/* Whether the entries that `peer` lacks may be held back: the caller allowed that for all of them
 * (`quiet`), and they do not yet fill a message. */
static bool can_wait(const struct raft *raft, const struct raft__peer *peer)
{
    return peer->progress == RAFT__REPLICATE && raft->last_not_quiet < peer->next &&
           peer->next <= raft->urgent && raft->log.last - peer->next + 1 < RAFT_APPEND_ENTRIES_MAX;
}

bool raft__is_spared(const struct raft *raft, const struct raft__peer *peer)
{
    return (raft->now_ms < peer->spared_until_ms || raft__may_stay_behind(raft, peer)) &&
           raft->now_ms >= peer->awaited_until_ms && !peer->in_majority &&
           peer->member.id != raft->transfer_to && !raft__has_read_lease(raft, peer) &&
           can_wait(raft, peer);
}

uint64_t raft__thrifty_deadline_ms(const struct raft *raft)
{
    uint64_t deadline_ms = UINT64_MAX;

    for (size_t i = 0; i < raft->peers_count; i++) {
        const struct raft__peer *peer = &raft->peers[i];
        if (peer->spared_until_ms < deadline_ms && raft__is_spared(raft, peer) &&
            !raft__may_stay_behind(raft, peer))
            deadline_ms = peer->spared_until_ms;
    }
    return deadline_ms;
}

void raft__note_majority(struct raft *raft)
{
    for (size_t i = 0; i < raft->peers_count; i++)
        raft->peers[i].in_majority =
            raft->peers[i].member.voter && raft->peers[i].match >= raft->commit;
}
