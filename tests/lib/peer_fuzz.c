/*
 * Fuzzes the bytes that arrive on a connection between nodes. Every input must be either decoded or
 * cleanly refused.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fs/io/net/peer_frame.h"
#include "fs/io/net/peer_internal.h"
#include "fs/membership/cluster.h"
#include "fs/wire/peer_codec.h"
#include "fs/wire/session_codec.h"
#include "fuzz.h"

static void try_payload(struct span payload)
{
    static struct codec_peer_message message;
    static struct session_message session;
    static struct peer_ping ping;
    struct raft_change change;
    char again[PEER_PING_BYTES];
    if (peer_decode_ping(payload, &ping))
        (void)peer_encode_ping(&ping, again);
    (void)codec_sender(payload);
    if (codec_decode_message(payload, &message) && message.message.type == RAFT_MESSAGE_APPEND)
        for (uint32_t i = 0; i < message.message.append.count; i++)
            (void)codec_decode_change(message.data[i], &change);
    if (codec_is_session(payload))
        (void)codec_decode_session(payload, &session);
}

void fuzz_join_token(const uint8_t *data, size_t size)
{
    struct join_token first;
    struct join_token second;
    char again[JOIN_TOKEN_BYTES];
    char *text = calloc(1, size + 1);
    assert(text);
    memcpy(text, data, size);
    if (join_token_parse(text, &first)) {
        join_token_format(&first, again);
        join_token_wipe(text);
        const bool parses = join_token_parse(text, &second) && join_token_parse(again, &second);
        assert(parses && first.number == second.number &&
               memcmp(first.secret, second.secret, sizeof first.secret) == 0);
    }
    free(text);
}

static void judge(const struct peer_hello *hello)
{
    static const struct cluster cluster = {
        .id = 1,
        .number = 1,
        .members = {{.id = 1, .identity = 1}, {.id = 2, .identity = 2}},
        .members_count = 2};
    static struct cluster scratch;
    struct cluster_sender speaker;
    const struct cluster_member *member = &speaker.member;
    char reason[LIMIT_PEER_REASON_BYTES + 1];
    if (cluster_check_hello(&scratch, &cluster, hello->from, hello->carried, &speaker, reason,
                            sizeof reason))
        assert(member->id == hello->from && (member->id != 2 || member->identity == 2));
}

void fuzz_hello(const uint8_t *data, size_t size)
{
    const struct span payload = {(const char *)data, size};
    static struct peer_carried carried;
    static struct peer_answer answer;
    struct peer_hello hello;
    char buffer[LIMIT_PEER_HELLO_BYTES];
    uint32_t version;
    /* Anything that decodes must also be safe to encode again. */
    if (peer_decode_hello(payload, FORMAT, &carried, &hello, &version) == PEER_DECODED) {
        (void)peer_encode_hello(&hello, buffer);
        judge(&hello);
    }
    if (peer_decode_answer(payload, &carried, &answer))
        (void)peer_encode_answer(&answer, buffer);
}

static void try_frames(char *bytes, size_t len)
{
    struct peer_frame frame;
    /* Fuzzed frames rarely have a correct checksum, so also pass the payload to the decoders
     * directly. */
    if (len > PEER_FRAME_HEADER_BYTES)
        try_payload((struct span){bytes + PEER_FRAME_HEADER_BYTES, len - PEER_FRAME_HEADER_BYTES});
    while (len && peer_frame_read(bytes, len, LIMIT_PEER_FRAME_BYTES, &frame) == PEER_FRAME_WHOLE) {
        assert(frame.bytes <= len && frame.payload.len < frame.bytes);
        try_payload(frame.payload);
        bytes += frame.bytes;
        len -= frame.bytes;
    }
}

static void try_handshake(struct span bytes, uint64_t dialled)
{
    static const struct peer_keys key = {{{"the key that all nodes have here", 1}}, 1, 0};
    static struct peer__tls_context *context;
    struct peer__buffer out = {.data = NULL};
    char plain[1024];
    size_t len = 0;
    if (!context)
        context = peer__tls_context_new(1, &key, NULL);
    struct peer__tls *tls = peer__tls_new(context, dialled, &out);
    assert(context && tls);
    if (dialled)
        (void)peer__tls_put(tls, (struct span){NULL, 0}, &len);
    peer__tls_take(tls, bytes);
    if (!peer__tls_read(tls, plain, sizeof plain, &len))
        assert(peer__tls_fault(tls)[0]);
    assert(len == 0 && !peer__tls_is_ready(tls));
    peer__tls_free(tls);
    free(out.data);
}

/* Fuzzes the TLS handshake. The first byte selects whether this node is the client or the
 * server. */
void fuzz_handshake(const uint8_t *data, size_t size)
{
    if (size >= 2)
        try_handshake((struct span){(const char *)data + 1, size - 1}, data[0] ? 2 : 0);
}

void fuzz_frames(const uint8_t *data, size_t size)
{
    if (!size)
        return;
    char *bytes = malloc(size);
    assert(bytes);
    memcpy(bytes, data, size);
    fuzz_ignore_checksums();
    try_frames(bytes, size);
    free(bytes);
}
