/*
 * Sends the leader's snapshot to a peer (thesis 5.3), with a sliding window of chunks. The receiver
 * accepts chunks in order, and answers each with the offset that it needs next.
 *
 * All other messages to the receiver queue up behind the chunks in flight. So the window adapts to
 * the link and the receiver: it holds as much as they can handle in one round trip plus one
 * heartbeat interval.
 */
#include "internal.h"

/* Restarts the transfer at `offset`, forgetting the chunks in flight and the measured speed of the
 * link. */
static void resume_at(struct raft__outgoing *outgoing, uint64_t offset)
{
    outgoing->offset = outgoing->next = offset;
    outgoing->window = 1;
    outgoing->timed_end = 0;
    outgoing->fastest_ms = UINT64_MAX;
}

void raft__begin_snapshot(struct raft__peer *peer)
{
    peer->progress = RAFT__SNAPSHOT;
    peer->outgoing = (struct raft__outgoing){.index = 0};
    resume_at(&peer->outgoing, 0);
}

void raft__resend_chunks(struct raft__peer *peer)
{
    resume_at(&peer->outgoing, peer->outgoing.offset);
}

bool raft__has_room_for_chunk(const struct raft *raft, const struct raft__peer *peer)
{
    const struct raft__outgoing *outgoing = &peer->outgoing;

    return outgoing->next - outgoing->offset < (uint64_t)outgoing->window * raft->chunk_bytes;
}

/* While chunks are in flight, an empty chunk serves as the heartbeat. */
void raft__send_chunk(struct raft *raft, struct raft__peer *peer, struct raft_actions *actions)
{
    struct raft__outgoing *outgoing = &peer->outgoing;
    struct raft_message *message =
        raft__send(raft, RAFT_MESSAGE_SNAPSHOT, peer->member.id, actions);

    if (outgoing->index != raft->snapshot_index) {
        raft__begin_snapshot(peer);
        outgoing->index = raft->snapshot_index;
    }
    message->confirmed = peer->match;
    message->snapshot.index = raft->snapshot_index;
    message->snapshot.index_term = raft->snapshot_term;
    message->snapshot.round = raft->round;
    if (peer->beat_due && outgoing->next != outgoing->offset) {
        message->snapshot.offset = outgoing->offset;
        return;
    }
    assert(raft__has_room_for_chunk(raft, peer));
    message->snapshot.offset = outgoing->next;
    message->snapshot.bytes = raft->chunk_bytes;
    outgoing->next += raft->chunk_bytes;
    outgoing->round = raft->round;
    if (outgoing->timed_end == 0 && !raft__has_room_for_chunk(raft, peer)) {
        outgoing->timed_end = outgoing->next;
        outgoing->timed_ms = raft->now_ms;
    }
}

/* Adjusts the window size after a full window of chunks was acknowledged in `took_ms`. The window
 * grows gradually, because a link may carry a short burst faster than a long one. A receiver that
 * keeps discarding the snapshot, perhaps for lack of space, gets one chunk at a time. */
static void resize_window(const struct raft *raft, struct raft__outgoing *outgoing,
                          uint64_t took_ms)
{
    uint64_t window = (uint64_t)outgoing->window * RAFT_CHUNKS_GROWTH;

    if (outgoing->fastest_ms > took_ms)
        outgoing->fastest_ms = took_ms;
    if (took_ms > 0) {
        const uint64_t allowed_ms = outgoing->fastest_ms + raft->heartbeat_ms;
        const uint64_t fitting = (outgoing->window * allowed_ms + took_ms - 1) / took_ms;
        if (window > fitting)
            window = fitting;
    }
    if (outgoing->setbacks >= RAFT_SETBACKS_MAX)
        window = 1;
    outgoing->window = window < RAFT_CHUNKS_MAX ? (uint32_t)window : RAFT_CHUNKS_MAX;
}

void raft__on_chunk_answered(const struct raft *raft, struct raft__peer *peer,
                             const struct raft_message *message)
{
    struct raft__outgoing *outgoing = &peer->outgoing;
    const uint64_t needed = message->snapshot_reply.offset;

    if (outgoing->index != message->snapshot_reply.index)
        return;
    /* If this reply answers a heartbeat that was sent after the last chunk, no chunk is in flight
     * any more, so resend whatever the receiver still lacks. Only such a reply may lower the
     * acknowledged offset, because any other may be outdated. */
    if (message->snapshot_reply.round > outgoing->round && needed < outgoing->next) {
        if (needed < outgoing->offset && outgoing->setbacks < RAFT_SETBACKS_MAX)
            outgoing->setbacks++;
        resume_at(outgoing, needed);
        return;
    }
    if (needed < outgoing->offset)
        return;
    /* Continue from the receiver's offset if the receiver is ahead or has rejected a chunk. After a
     * chunk is lost, the receiver rejects all later chunks. Only the first of these rejections
     * causes a resend, because resume_at() shrinks the window to 1. */
    if (needed > outgoing->next || (message->snapshot_reply.rejected && outgoing->window > 1)) {
        resume_at(outgoing, needed);
        return;
    }
    outgoing->offset = needed;
    /* Only a new highest offset counts as progress, so that a transfer that keeps restarting is
     * seen as stuck. */
    if (needed > peer->stored_offset) {
        peer->stored_offset = needed;
        peer->stored_ms = raft->now_ms;
    }
    if (outgoing->timed_end != 0 && needed >= outgoing->timed_end) {
        outgoing->timed_end = 0;
        resize_window(raft, outgoing, raft->now_ms - outgoing->timed_ms);
    }
}
