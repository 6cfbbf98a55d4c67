/* Encodes and decodes the hello that opens a connection between two nodes, and the answer to it. */
#include "peer_hello.h"

#include <assert.h>
#include <string.h>

#include <pb_decode.h>
#include <pb_encode.h>

#include "fs/wire/format.h"
#include "lockfs.pb.h"

/* The bytes "lckP" as a little-endian number. */
#define MAGIC UINT32_C(0x506b636c)

static_assert(lockfs_PeerHello_size <= LIMIT_PEER_HELLO_BYTES, "base/limits.h");
static_assert(lockfs_PeerAnswer_size <= LIMIT_PEER_HELLO_BYTES, "base/limits.h");
static_assert(sizeof((lockfs_PeerHello *)0)->carried.bytes == LIMIT_PEER_CARRIED_BYTES,
              "wire/lockfs.options");
static_assert(sizeof((lockfs_PeerHello *)0)->secret.bytes == PEER_KEY_BYTES, "wire/lockfs.options");
static_assert(sizeof((lockfs_PeerWelcome *)0)->carried.bytes == LIMIT_PEER_CARRIED_BYTES,
              "wire/lockfs.options");
static_assert(sizeof((lockfs_PeerRefusal *)0)->reason == LIMIT_PEER_REASON_BYTES + 1,
              "wire/lockfs.options");

static size_t encode(const pb_msgdesc_t *fields, const void *message, char *buffer)
{
    pb_ostream_t stream = pb_ostream_from_buffer((pb_byte_t *)buffer, LIMIT_PEER_HELLO_BYTES);
    bool fits = pb_encode(&stream, fields, message);
    assert(fits);
    return stream.bytes_written;
}

static bool decode(const pb_msgdesc_t *fields, struct span bytes, void *ret_message)
{
    pb_istream_t stream = pb_istream_from_buffer((const pb_byte_t *)bytes.data, bytes.len);
    return pb_decode(&stream, fields, ret_message);
}

/* Copies the payload to `to`, which must have room for LIMIT_PEER_CARRIED_BYTES. */
static pb_size_t put_carried(pb_byte_t *to, struct span carried)
{
    assert(carried.len <= LIMIT_PEER_CARRIED_BYTES);
    if (carried.len)
        memcpy(to, carried.data, carried.len);
    return (pb_size_t)carried.len;
}

static struct span take_carried(const pb_byte_t *from, pb_size_t len, struct peer_carried *storage)
{
    memcpy(storage->bytes, from, len);
    return (struct span){storage->bytes, len};
}

size_t peer_encode_hello(const struct peer_hello *hello, char buffer[LIMIT_PEER_HELLO_BYTES])
{
    lockfs_PeerHello out = {
        .magic = MAGIC,
        .version = format_latest,
        .oldest = format_oldest,
        .from = hello->from,
        .to = hello->to,
        .identity = hello->identity,
        .was_reached = hello->was_reached,
    };
    out.carried.size = put_carried(out.carried.bytes, hello->carried);
    if (hello->from == PEER_JOINING) {
        out.secret.size = PEER_KEY_BYTES;
        memcpy(out.secret.bytes, hello->secret, PEER_KEY_BYTES);
    }
    return encode(lockfs_PeerHello_fields, &out, buffer);
}

enum peer_decoded peer_decode_hello(struct span bytes, uint32_t format,
                                    struct peer_carried *storage, struct peer_hello *ret_hello,
                                    uint32_t *ret_latest)
{
    lockfs_PeerVersion version = lockfs_PeerVersion_init_zero;
    lockfs_PeerHello in = lockfs_PeerHello_init_zero;

    if (!decode(lockfs_PeerVersion_fields, bytes, &version) || version.magic != MAGIC)
        return PEER_NO_HELLO;
    *ret_latest = version.version;
    if (version.version < format || (version.oldest ? version.oldest : version.version) > format)
        return PEER_OTHER_FORMAT;
    if (!decode(lockfs_PeerHello_fields, bytes, &in) || !in.from || !in.to)
        return PEER_NO_HELLO;
    *ret_hello = (struct peer_hello){
        .from = in.from,
        .to = in.to,
        .identity = in.identity,
        .was_reached = in.was_reached,
        .carried = take_carried(in.carried.bytes, in.carried.size, storage),
    };
    memcpy(ret_hello->secret, in.secret.bytes, PEER_KEY_BYTES);
    return PEER_DECODED;
}

size_t peer_encode_answer(const struct peer_answer *answer, char buffer[LIMIT_PEER_HELLO_BYTES])
{
    lockfs_PeerAnswer out = lockfs_PeerAnswer_init_zero;
    if (answer->refusal != PEER_WELCOME) {
        lockfs_PeerRefusal *refusal = &out.answer.refusal;
        out.which_answer = lockfs_PeerAnswer_refusal_tag;
        refusal->code = answer->refusal;
        memcpy(refusal->reason, answer->reason, strnlen(answer->reason, LIMIT_PEER_REASON_BYTES));
    } else {
        lockfs_PeerWelcome *welcome = &out.answer.welcome;
        out.which_answer = lockfs_PeerAnswer_welcome_tag;
        welcome->from = answer->welcome.from;
        welcome->identity = answer->welcome.identity;
        welcome->carried.size = put_carried(welcome->carried.bytes, answer->welcome.carried);
    }
    return encode(lockfs_PeerAnswer_fields, &out, buffer);
}

bool peer_decode_answer(struct span bytes, struct peer_carried *storage,
                        struct peer_answer *ret_answer)
{
    lockfs_PeerAnswer in = lockfs_PeerAnswer_init_zero;
    if (!decode(lockfs_PeerAnswer_fields, bytes, &in))
        return false;
    if (in.which_answer == lockfs_PeerAnswer_refusal_tag) {
        if (in.answer.refusal.code == PEER_WELCOME)
            return false;
        *ret_answer = (struct peer_answer){.refusal = in.answer.refusal.code};
        memcpy(ret_answer->reason, in.answer.refusal.reason,
               strnlen(in.answer.refusal.reason, LIMIT_PEER_REASON_BYTES));
        return true;
    }
    const lockfs_PeerWelcome *welcome = &in.answer.welcome;
    if (in.which_answer != lockfs_PeerAnswer_welcome_tag || !welcome->from)
        return false;
    *ret_answer = (struct peer_answer){
        .welcome = {.from = welcome->from,
                    .identity = welcome->identity,
                    .carried =
                        take_carried(welcome->carried.bytes, welcome->carried.size, storage)},
    };
    return true;
}
