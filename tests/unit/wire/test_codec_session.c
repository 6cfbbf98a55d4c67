/*
 * Tests the encoding of session messages: each must survive a round trip, and invalid ones must be
 * rejected.
 */
#include <string.h>

#include "fs/wire/peer_codec.h"
#include "fs/wire/session_codec.h"
#include "tests/lib/tap.h"

static bool is_same(const struct session_message *a, const struct session_message *b)
{
    return a->type == b->type && a->from == b->from && a->incarnation == b->incarnation &&
           a->number == b->number && a->index == b->index && a->flags == b->flags &&
           a->clock_ms == b->clock_ms && a->has_room == b->has_room && a->full == b->full &&
           a->refuses == b->refuses && a->format == b->format && a->command.len == b->command.len &&
           a->keyed_ms == b->keyed_ms && a->leased_keys == b->leased_keys &&
           memcmp(&a->keys, &b->keys, sizeof a->keys) == 0 &&
           (!a->command.len || memcmp(a->command.data, b->command.data, a->command.len) == 0);
}

static struct session_message example(enum session_message_type type)
{
    static char command[LIMIT_COMMAND_BYTES];
    memset(command, 7, sizeof command);
    struct session_message message = {
        .type = type, .from = UINT64_MAX, .incarnation = 5, .number = UINT64_MAX};
    message.index = type == SESSION_RENEWED || type == SESSION_READ_INDEX ? 9 : 0;
    message.flags = type == SESSION_COMMAND ? SESSION_IS_RELEASE | SESSION_DEFERRED : 0;
    message.clock_ms = type == SESSION_RENEW ? 123456 : 0;
    message.format = type == SESSION_RENEW ? 14 : 0;
    message.has_room = type == SESSION_RENEW;
    message.full = message.refuses = type == SESSION_RENEWED;
    message.keyed_ms = type == SESSION_READ_INDEX ? 299 : 0;
    message.leased_keys = type == SESSION_READ_INDEX ? UINT64_MAX - 1 : 0;
    for (; type == SESSION_READ && message.keys.count < RAFT_KEYS_MAX; message.keys.count++)
        message.keys.items[message.keys.count] = 0xfedcba00 + message.keys.count;
    if (type == SESSION_COMMAND)
        message.command = (struct span){command, sizeof command};
    return message;
}

static void test_round_trip(void)
{
    char bytes[CODEC_SESSION_BYTES];
    for (int type = SESSION_RENEW; type <= SESSION_READ_INDEX; type++) {
        struct session_message message = example((enum session_message_type)type);
        struct session_message back;
        size_t len = codec_encode_session(&message, bytes);
        tap_ok(codec_is_session((struct span){bytes, len}), "type %d is a session's", type);
        tap_ok(codec_decode_session((struct span){bytes, len}, &back) && is_same(&message, &back),
               "a session message is decoded unchanged");
        static struct codec_peer_message peer;
        tap_ok(!codec_decode_message((struct span){bytes, len}, &peer),
               "a session message is no Raft message");
        bool shorter = false;
        for (size_t cut = 0; cut < len && cut < 64; cut++)
            shorter = shorter || (codec_decode_session((struct span){bytes, cut}, &back) &&
                                  type != SESSION_COMMAND);
        tap_ok(!shorter, "a truncated session message is refused");
    }
}

static void refused(struct session_message message, const char *what)
{
    char bytes[CODEC_SESSION_BYTES];
    struct session_message back;
    size_t len = codec_encode_session(&message, bytes);
    tap_ok(!codec_decode_session((struct span){bytes, len}, &back), "refused: %s", what);
}

static void test_refused(void)
{
    struct session_message message = example(SESSION_RENEW);
    message.type = 0;
    refused(message, "no type");
    message.type = SESSION_READ_INDEX + 1;
    refused(message, "an unknown type");
    message = example(SESSION_RENEW);
    message.from = 0;
    refused(message, "from nobody");
    message = example(SESSION_RENEW);
    message.incarnation = 0;
    refused(message, "of no incarnation");
    message = example(SESSION_RENEW);
    message.command = (struct span){"x", 1};
    refused(message, "a renewal with a command");
    message = example(SESSION_COMMAND);
    message.command.len = 0;
    refused(message, "a command message without a command");

    char bytes[64];
    const struct raft_message raft = {.type = RAFT_MESSAGE_TIMEOUT_NOW, .from = 1, .to = 2};
    char head[CODEC_PEER_HEADER_BYTES];
    size_t len = codec_encode_message(&raft, head);
    struct session_message back;
    tap_ok(!codec_is_session((struct span){head, len}) &&
               !codec_decode_session((struct span){head, len}, &back),
           "a Raft message is no session message");
    memset(bytes, 0xff, sizeof bytes);
    bytes[0] = 0;
    tap_ok(!codec_decode_session((struct span){bytes, sizeof bytes}, &back),
           "noise is no session message");
    tap_ok(!codec_is_session((struct span){bytes, 0}), "empty bytes are no session message");
}

int main(void)
{
    test_round_trip();
    test_refused();
    return tap_done();
}
