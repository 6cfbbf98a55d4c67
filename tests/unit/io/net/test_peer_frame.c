/*
 * Tests the framing of messages between nodes: a complete frame is read back unchanged, and a
 * damaged or partial one is not delivered.
 */
#include <string.h>

#include "fs/io/net/peer_frame.h"
#include "fs/io/store/disk_format.h"
#include "tests/lib/tap.h"

enum { PAYLOAD_BYTES_MAX = 100 };

static char frame[PEER_FRAME_HEADER_BYTES + LIMIT_PEER_FRAME_BYTES];

static void make(size_t payload_len)
{
    for (size_t i = 0; i < payload_len; i++)
        frame[PEER_FRAME_HEADER_BYTES + i] = (char)(i * 7 + payload_len);
    peer_frame_seal(frame, payload_len);
}

static void test_whole(void)
{
    struct peer_frame read;
    size_t wrong = 0;
    for (size_t len = 1; len <= LIMIT_PEER_FRAME_BYTES; len = len < 300 ? len + 1 : 3 * len - 500) {
        make(len);
        wrong += peer_frame_read(frame, sizeof frame, LIMIT_PEER_FRAME_BYTES, &read) !=
                     PEER_FRAME_WHOLE ||
                 read.bytes != len + PEER_FRAME_HEADER_BYTES || read.payload.len != len ||
                 read.payload.data != frame + PEER_FRAME_HEADER_BYTES;
    }
    make(LIMIT_PEER_FRAME_BYTES);
    wrong +=
        peer_frame_read(frame, sizeof frame, LIMIT_PEER_FRAME_BYTES, &read) != PEER_FRAME_WHOLE;
    tap_equal(wrong, 0, "frames of many lengths are read back, up to the longest");
}

/* The bytes do not hang on the machine. */
static void test_layout(void)
{
    frame[PEER_FRAME_HEADER_BYTES] = 'x';
    peer_frame_seal(frame, 1);
    tap_ok(memcmp(frame, "\1\0\0\0", 4) == 0 && frame[8] == 'x',
           "a frame is length, checksum and payload");
    char bytes[5] = {1, 0, 0, 0, 'x'};
    tap_ok(get32(frame + 4) == crc32c(0, bytes, 5), "the checksum covers the length too");
    tap_ok(crc32c(0, (char[]){"123456789"}, 9) == 0xe3069283, "the checksum is CRC32C");
}

static void test_parts(void)
{
    struct peer_frame read;
    size_t wrong = 0;
    make(PAYLOAD_BYTES_MAX);
    for (size_t len = 0; len < PEER_FRAME_HEADER_BYTES + PAYLOAD_BYTES_MAX; len++) {
        /* Exactly as long, so that a read past the end shows under a sanitizer. */
        char *part = malloc(len + !len);
        memcpy(part, frame, len);
        const size_t awaited = len < PEER_FRAME_HEADER_BYTES
                                   ? PEER_FRAME_HEADER_BYTES
                                   : PEER_FRAME_HEADER_BYTES + PAYLOAD_BYTES_MAX;
        wrong += peer_frame_read(part, len, PAYLOAD_BYTES_MAX, &read) != PEER_FRAME_PART ||
                 read.bytes != awaited;
        free(part);
    }
    tap_equal(wrong, 0, "a partial frame reports how many bytes are needed");
}

static void test_damage(void)
{
    struct peer_frame read;
    size_t taken = 0;
    make(PAYLOAD_BYTES_MAX);
    for (size_t bit = 0; bit < 8 * (PEER_FRAME_HEADER_BYTES + PAYLOAD_BYTES_MAX); bit++) {
        frame[bit / 8] = (char)(frame[bit / 8] ^ 1 << bit % 8);
        taken +=
            peer_frame_read(frame, sizeof frame, LIMIT_PEER_FRAME_BYTES, &read) == PEER_FRAME_WHOLE;
        frame[bit / 8] = (char)(frame[bit / 8] ^ 1 << bit % 8);
    }
    tap_equal(taken, 0, "no frame with a flipped bit is taken");
}

static void test_lengths(void)
{
    struct peer_frame read;
    char header[PEER_FRAME_HEADER_BYTES] = {0};
    enum peer_frame_state state = peer_frame_read(header, sizeof header, 10, &read);
    tap_ok(state == PEER_FRAME_EMPTY, "an empty frame is refused: %s", peer_frame_fault(state));
    make(11);
    state = peer_frame_read(frame, PEER_FRAME_HEADER_BYTES, 10, &read);
    tap_ok(state == PEER_FRAME_TOO_LONG, "an oversized frame is refused by its header: %s",
           peer_frame_fault(state));
    tap_ok(peer_frame_read(frame, PEER_FRAME_HEADER_BYTES, 11, &read) == PEER_FRAME_PART,
           "a frame of the maximum length is awaited");
    put32(header, UINT32_MAX);
    tap_ok(peer_frame_read(header, sizeof header, LIMIT_PEER_FRAME_BYTES, &read) ==
               PEER_FRAME_TOO_LONG,
           "a length of UINT32_MAX is refused");
    make(11);
    frame[12]++;
    state = peer_frame_read(frame, sizeof frame, 11, &read);
    tap_ok(state == PEER_FRAME_DAMAGED, "a damaged frame is refused: %s", peer_frame_fault(state));
}

int main(void)
{
    test_whole();
    test_layout();
    test_parts();
    test_damage();
    test_lengths();
    return tap_done();
}
