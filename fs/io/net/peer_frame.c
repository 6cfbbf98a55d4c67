/*
 * Writes and checks the header of a frame, which holds the length and checksum of a message between
 * nodes.
 */
#include "peer_frame.h"

#include <assert.h>

#include "fs/io/store/disk_format.h"
#include "fs/membership/peer_ping.h"
#include "fs/wire/peer_codec.h"
#include "fs/wire/session_codec.h"

static_assert(LIMIT_PEER_FRAME_BYTES >= CODEC_PEER_HEADER_BYTES +
                                            RAFT_APPEND_ENTRIES_MAX * CODEC_PEER_ENTRY_BYTES +
                                            RAFT_ENTRY_BYTES_MAX + RAFT_APPEND_BYTES_MAX,
              "a frame has room for a full append");
static_assert(LIMIT_PEER_FRAME_BYTES >= CODEC_PEER_HEADER_BYTES + RAFT_CHUNK_BYTES_MAX,
              "a frame has room for a chunk of a snapshot");
static_assert((int)LIMIT_PEER_FRAME_BYTES >= (int)CODEC_SESSION_BYTES,
              "a frame has room for what a session says");
static_assert((int)LIMIT_LEARNER_FRAME_BYTES >= (int)CODEC_SESSION_BYTES &&
                  (int)LIMIT_LEARNER_FRAME_BYTES >= (int)PEER_PING_BYTES,
              "and so has the frame of a learner, and for a ping");
static_assert(LIMIT_PEER_QUEUE_BYTES >=
                  LIMIT_WINDOW * (PEER_FRAME_HEADER_BYTES + CODEC_SESSION_BYTES) +
                      2 * RAFT_INFLIGHT_BYTES_MAX + RAFT_CHUNKS_MAX * RAFT_CHUNK_BYTES_MAX +
                      LIMIT_PEER_FRAME_BYTES,
              "a window of commands, what the core has in flight, and a message can wait");
static_assert(LIMIT_PEERS == RAFT_MEMBERS_MAX - 1, "each node knows all others");

static uint32_t checksum(char *frame, size_t payload_len)
{
    uint32_t crc = crc32c(0, frame, 4);
    return crc32c(crc, frame + PEER_FRAME_HEADER_BYTES, payload_len);
}

void peer_frame_seal(char *frame, size_t payload_len)
{
    assert(payload_len > 0 && payload_len <= LIMIT_PEER_FRAME_BYTES);
    put32(frame, (uint32_t)payload_len);
    put32(frame + 4, checksum(frame, payload_len));
}

enum peer_frame_state peer_frame_read(char *bytes, size_t len, size_t payload_max,
                                      struct peer_frame *ret_frame)
{
    if (len < PEER_FRAME_HEADER_BYTES) {
        *ret_frame = (struct peer_frame){.bytes = PEER_FRAME_HEADER_BYTES};
        return PEER_FRAME_PART;
    }
    const size_t payload_len = get32(bytes);
    if (payload_len == 0)
        return PEER_FRAME_EMPTY;
    if (payload_len > payload_max)
        return PEER_FRAME_TOO_LONG;
    const size_t whole = PEER_FRAME_HEADER_BYTES + payload_len;
    if (len < whole) {
        *ret_frame = (struct peer_frame){.bytes = whole};
        return PEER_FRAME_PART;
    }
    if (get32(bytes + 4) != checksum(bytes, payload_len))
        return PEER_FRAME_DAMAGED;
    *ret_frame = (struct peer_frame){whole, {bytes + PEER_FRAME_HEADER_BYTES, payload_len}};
    return PEER_FRAME_WHOLE;
}

const char *peer_frame_fault(enum peer_frame_state state)
{
    switch (state) {
    case PEER_FRAME_EMPTY:
        return "a frame is empty";
    case PEER_FRAME_TOO_LONG:
        return "a frame is too long";
    case PEER_FRAME_DAMAGED:
        return "the checksum of a frame is wrong";
    case PEER_FRAME_WHOLE:
    case PEER_FRAME_PART:
        break;
    }
    assert(false);
    return "";
}
