/*
 * How a leader sends its snapshot (thesis 5.3): in chunks, of which a window is under way at a
 * time. The receiver takes them in order, and answers each with the offset that it needs next.
 *
 * All other messages to the receiver wait behind the window, so its size follows the speed of the
 * link and of the receiver: it holds what they take in one round trip and one heartbeat interval.
 */
#include "internal.h"

/* Forgets the chunks that are under way, and what is known of the link. */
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

/* While chunks are under way, a heartbeat is a chunk without bytes. */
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

/* A whole window has arrived in `took_ms`. The window grows by steps, because a link may let a
 * short burst pass faster than a long one. A receiver that has dropped the snapshot repeatedly, as
 * for lack of space, gets it slowly. */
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
    /* The answer to a heartbeat that followed the last chunk shows that no chunk is under way any
     * more. Only such an answer may lower the acknowledged offset, because any other may be
     * outdated. */
    if (message->snapshot_reply.round > outgoing->round && needed < outgoing->next) {
        if (needed < outgoing->offset && outgoing->setbacks < RAFT_SETBACKS_MAX)
            outgoing->setbacks++;
        resume_at(outgoing, needed);
        return;
    }
    if (needed < outgoing->offset)
        return;
    /* All chunks behind a lost one are rejected. After the first rejection the window is 1, so the
     * others cause nothing. */
    if (needed > outgoing->next || (message->snapshot_reply.rejected && outgoing->window > 1)) {
        resume_at(outgoing, needed);
        return;
    }
    outgoing->offset = needed;
    /* A transfer that begins again and again is no progress. */
    if (needed > peer->stored_offset) {
        peer->stored_offset = needed;
        peer->stored_ms = raft->now_ms;
    }
    if (outgoing->timed_end != 0 && needed >= outgoing->timed_end) {
        outgoing->timed_end = 0;
        resize_window(raft, outgoing, raft->now_ms - outgoing->timed_ms);
    }
}
