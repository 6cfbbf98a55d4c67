/*
 * The framing of messages between nodes. A frame consists of the payload's length (4 bytes), a
 * CRC32C of length and payload (4 bytes), and the payload, which must not be empty. This does no
 * I/O.
 */
#ifndef FS_IO_NET_PEER_FRAME_H
#define FS_IO_NET_PEER_FRAME_H

#include "fs/wire/command.h"

enum { PEER_FRAME_HEADER_BYTES = 8 };

/* Writes the header at `frame`. The payload must already be in place after it. */
void peer_frame_seal(char *frame, size_t payload_len);

enum peer_frame_state {
    PEER_FRAME_WHOLE = 1,
    PEER_FRAME_PART,
    PEER_FRAME_EMPTY,
    PEER_FRAME_TOO_LONG,
    PEER_FRAME_DAMAGED,
};

struct peer_frame {
    /* The size of the frame, including its header. If even the header is incomplete, this is the
     * size of the header. */
    size_t bytes;
    struct span payload;
};

/* Parses the frame that begins at `bytes`, and returns whether it is complete, incomplete or
 * invalid. `ret_frame` is filled in only for PEER_FRAME_WHOLE and PEER_FRAME_PART. */
enum peer_frame_state peer_frame_read(char *bytes, size_t len, size_t payload_max,
                                      struct peer_frame *ret_frame);

/* Returns a description of the error, for a state other than WHOLE and PART. */
const char *peer_frame_fault(enum peer_frame_state state);

#endif
