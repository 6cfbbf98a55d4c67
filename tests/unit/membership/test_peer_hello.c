/*
 * Tests the encoding of the hello, which opens a connection between nodes, and of its answer. It
 * covers round trips, invalid bytes, and hellos from other versions.
 */
#include <string.h>

#include <pb_encode.h>

#include "fs/base/memory.h"
#include "fs/membership/peer_hello.h"
#include "fs/wire/format.h"
#include "lockfs.pb.h"
#include "tests/lib/tap.h"

static struct peer_carried carried;
static char bytes[LIMIT_PEER_HELLO_BYTES];

static struct peer_hello make_hello(struct span what)
{
    struct peer_hello hello = {
        .from = 1, .to = UINT64_MAX, .identity = UINT64_C(0x123456789abcdef0), .carried = what};
    return hello;
}

static bool equal(struct span a, struct span b)
{
    return a.len == b.len && (!a.len || memcmp(a.data, b.data, a.len) == 0);
}

static void test_hello(void)
{
    static const char large[LIMIT_PEER_CARRIED_BYTES] = "large";
    const struct span spans[] = {{NULL, 0}, {"a\0b", 3}, {large, sizeof large}};
    for (size_t i = 0; i < 3; i++) {
        struct peer_hello hello = make_hello(spans[i]);
        struct peer_hello back;
        uint32_t version = 0;
        size_t len = peer_encode_hello(&hello, bytes);
        enum peer_decoded decoded =
            peer_decode_hello((struct span){bytes, len}, FORMAT, &carried, &back, &version);
        tap_ok(decoded == PEER_DECODED && version == FORMAT && back.from == hello.from &&
                   back.to == hello.to && back.identity == hello.identity &&
                   equal(back.carried, spans[i]),
               "a hello that carries %zu bytes is decoded unchanged", spans[i].len);
    }
}

static void test_answers(void)
{
    struct peer_answer welcome = {.welcome = {.from = 5, .carried = {"xyz", 3}}};
    struct peer_answer refusal = {.refusal = PEER_REFUSED_CLUSTER};
    struct peer_answer back;
    welcome.welcome.identity = UINT64_C(0xfedcba9876543210);
    size_t len = peer_encode_answer(&welcome, bytes);
    tap_ok(peer_decode_answer((struct span){bytes, len}, &carried, &back) &&
               back.refusal == PEER_WELCOME && back.welcome.from == 5 &&
               back.welcome.identity == UINT64_C(0xfedcba9876543210) &&
               equal(back.welcome.carried, welcome.welcome.carried),
           "a welcome is decoded unchanged");
    for (size_t length = 0; length <= LIMIT_PEER_REASON_BYTES; length += LIMIT_PEER_REASON_BYTES) {
        memset(refusal.reason, 'a', length);
        len = peer_encode_answer(&refusal, bytes);
        tap_ok(peer_decode_answer((struct span){bytes, len}, &carried, &back) &&
                   back.refusal == PEER_REFUSED_CLUSTER && strcmp(back.reason, refusal.reason) == 0,
               "a refusal with a reason of %zu bytes is decoded unchanged", length);
    }
    tap_ok(!peer_decode_answer((struct span){NULL, 0}, &carried, &back),
           "an empty message is no answer");
    struct peer_hello hello = make_hello((struct span){NULL, 0});
    len = peer_encode_hello(&hello, bytes);
    tap_ok(!peer_decode_answer((struct span){bytes, len}, &carried, &back), "a hello is no answer");
}

static size_t encode_raw(const lockfs_PeerHello *hello)
{
    pb_ostream_t stream = pb_ostream_from_buffer((pb_byte_t *)bytes, sizeof bytes);
    if (!pb_encode(&stream, lockfs_PeerHello_fields, hello))
        abort();
    return stream.bytes_written;
}

static enum peer_decoded decode(size_t len, uint32_t *ret_version)
{
    struct peer_hello back;
    return peer_decode_hello((struct span){bytes, len}, FORMAT, &carried, &back, ret_version);
}

static void test_no_hello(void)
{
    lockfs_PeerHello hello = {.magic = UINT32_C(0x506b636c), .version = FORMAT, .from = 1, .to = 2};
    lockfs_PeerHello other = hello;
    uint32_t version = 0;
    tap_ok(decode(encode_raw(&other), &version) == PEER_DECODED, "a minimal hello is decoded");
    other.magic++;
    tap_ok(decode(encode_raw(&other), &version) == PEER_NO_HELLO,
           "a hello with another magic number is refused");
    other = hello;
    other.from = 0;
    tap_ok(decode(encode_raw(&other), &version) == PEER_NO_HELLO,
           "a hello without a sender is refused");
    other = hello;
    other.to = 0;
    tap_ok(decode(encode_raw(&other), &version) == PEER_NO_HELLO,
           "a hello without a receiver is refused");
    other = hello;
    other = hello;
    other.version = FORMAT + 1;
    tap_ok(decode(encode_raw(&other), &version) == PEER_OTHER_FORMAT && version == FORMAT + 1,
           "a hello of another format reports its version");
    other.oldest = FORMAT;
    tap_ok(decode(encode_raw(&other), &version) == PEER_DECODED,
           "a newer hello that also knows this format is decoded");
    other.oldest = 0;
    /* What that version has in its other fields is its own business. */
    static const char others[] = {0x1a, 2, 'h', 'i', '\xfa', 0x7f, 1, 'x'};
    memcpy(bytes + 7, others, sizeof others);
    tap_ok(decode(7 + sizeof others, &version) == PEER_OTHER_FORMAT,
           "a hello of another format may have other fields");
    other.version = 0;
    tap_ok(decode(encode_raw(&other), &version) == PEER_OTHER_FORMAT && version == 0,
           "a hello without a version counts as another format");
}

static bool carries_secret(uint64_t from)
{
    const struct peer_hello hello = {.from = from, .to = PEER_JOINING, .secret = "secret"};
    const size_t len = peer_encode_hello(&hello, bytes);
    struct peer_hello back;
    uint32_t version;
    return peer_decode_hello((struct span){bytes, len}, FORMAT, &carried, &back, &version) ==
               PEER_DECODED &&
           memcmp(back.secret, hello.secret, PEER_KEY_BYTES) == 0;
}

static void test_secret(void)
{
    tap_ok(carries_secret(PEER_JOINING), "the hello of a node that joins carries its secret");
    tap_ok(!carries_secret(1), "the hello of a member carries no secret");
}

static bool is_answer(const char *text, size_t len)
{
    struct peer_answer answer;
    return peer_decode_answer((struct span){text, len}, &carried, &answer);
}

/* The first fields of each message are valid. */
static void test_broken_ends(void)
{
    struct peer_hello hello = make_hello((struct span){NULL, 0});
    uint32_t version;
    const size_t len = peer_encode_hello(&hello, bytes);
    /* A secret of 64 bytes, in field 85. */
    static const char long_secret[3 + 64] = {'\xaa', 0x05, 64};
    memcpy(bytes + len, long_secret, sizeof long_secret);
    tap_ok(decode(len + sizeof long_secret, &version) == PEER_NO_HELLO,
           "a hello with too long a field is refused");
    const lockfs_PeerHello later = {.magic = UINT32_C(0x506b636c), .version = FORMAT + 1, .to = 2};
    tap_ok(decode(encode_raw(&later) - 1, &version) == PEER_NO_HELLO,
           "a hello that is cut short does not count as one of another format");

    tap_ok(is_answer("\x12\x02\x08\x05", 4), "a welcome needs only its sender");
    tap_ok(!is_answer("\x12\x02\x08\x05\xff", 5), "a welcome with a broken end is no answer");
    tap_ok(!is_answer("\x12\x00", 2), "a welcome without a sender is no answer");
    tap_ok(!is_answer("\x0a\x00", 2), "a refusal without a code is no welcome");
}

/* Whatever comes: under a sanitizer, nothing breaks. */
static void test_garbage(void)
{
    struct peer_hello hello = make_hello((struct span){"carried", 7});
    struct peer_answer answer;
    uint32_t version = 0;
    uint64_t random = 0;
    size_t taken = 0;
    for (int n = 0; n < 20000; n++) {
        size_t len = peer_encode_hello(&hello, bytes);
        for (int flips = 0; flips < 3; flips++) {
            uint64_t bit = hash_number(++random) % (8 * len);
            bytes[bit / 8] = (char)(bytes[bit / 8] ^ 1 << bit % 8);
        }
        taken += decode(len, &version) == PEER_DECODED;
        peer_decode_answer((struct span){bytes, len}, &carried, &answer);
    }
    tap_ok(taken > 0, "damaged hellos are decoded or not (%zu of 20000)", taken);
}

int main(void)
{
    test_hello();
    test_answers();
    test_no_hello();
    test_secret();
    test_broken_ends();
    test_garbage();
    return tap_done();
}
