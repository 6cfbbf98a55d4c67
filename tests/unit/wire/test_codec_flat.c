/*
 * Compares our codec for flat messages with nanopb. It must write the same bytes, decode the same
 * messages, and accept nothing that nanopb rejects or decodes differently.
 */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <pb_decode.h>
#include <pb_encode.h>

#include "fs/wire/flat_codec.h"
#include "lockfs.pb.h"
#include "tests/lib/random_below.h"
#include "tests/lib/tap.h"

FLAT_MESSAGE(command, lockfs_Command);
FLAT_MESSAGE(peer, lockfs_PeerMessage);
FLAT_MESSAGE(entry, lockfs_Entry);

/* A list of these ends with a size of 0. */
struct field {
    size_t offset;
    size_t size;
    bool is_bytes;
    uint64_t max; /* value, or length of bytes */
};

#define FIELD(message, allocation, rule, type, name, number)                                       \
    {offsetof(message, name), sizeof(((message *)0)->name),                                        \
     FLAT__WIRE_##rule##_##type == FLAT_BYTES, FLAT__MAX_##type(((message *)0)->name)},
#define FIELDS(message)                                                                            \
    ((const struct field[]){message##_FIELDLIST(FIELD, message){0, 0, false, 0}})

static const struct kind {
    const char *name;
    const struct flat_message *flat;
    const pb_msgdesc_t *nanopb;
    const struct field *fields;
} kinds[] = {
    {"Command", &command, lockfs_Command_fields, FIELDS(lockfs_Command)},
    {"PeerMessage", &peer, lockfs_PeerMessage_fields, FIELDS(lockfs_PeerMessage)},
    {"Entry", &entry, lockfs_Entry_fields, FIELDS(lockfs_Entry)},
};

enum { BYTES_MAX = lockfs_Command_size + 16, MESSAGES = 20000, DAMAGES = 20 };

union message {
    lockfs_Command command;
    lockfs_PeerMessage peer;
    lockfs_Entry entry;
};

static uint64_t random_number(void)
{
    return random_below(UINT64_MAX) >> random_below(64);
}

/* Half of the fields are zero, numbers have all lengths. */
static void make_message(const struct kind *kind, union message *ret_message)
{
    memset(ret_message, 0, sizeof *ret_message);
    for (const struct field *field = kind->fields; field->size; field++) {
        char *to = (char *)ret_message + field->offset;
        uint64_t number = random_number();
        if (random_below(2) == 0)
            continue;
        if (!field->is_bytes) {
            number = field->size == 1 ? 1 : number;
            memcpy(to, &number, field->size);
            continue;
        }
        pb_bytes_array_t *bytes = (void *)to;
        bytes->size = (pb_size_t)random_below(field->max + 1);
        if (random_below(4) != 0)
            bytes->size %= 8;
        for (size_t n = 0; n < bytes->size; n++)
            to[offsetof(pb_bytes_array_t, bytes) + n] = (char)random_below(256);
    }
}

static size_t encode_nanopb(const struct kind *kind, const void *message, char *buffer)
{
    pb_ostream_t stream = pb_ostream_from_buffer((pb_byte_t *)buffer, BYTES_MAX);
    return pb_encode(&stream, kind->nanopb, message) ? stream.bytes_written : SIZE_MAX;
}

static bool decode_nanopb(const struct kind *kind, const char *bytes, size_t len, void *message)
{
    pb_istream_t stream = pb_istream_from_buffer((const pb_byte_t *)bytes, len);
    return pb_decode(&stream, kind->nanopb, message);
}

static void damage(char *bytes, size_t *len)
{
    for (uint64_t times = 1 + random_below(3); times > 0 && *len > 0; times--) {
        size_t at = random_below(*len);
        switch (random_below(4)) {
        case 0:
            bytes[at] = (char)random_below(256);
            break;
        case 1:
            bytes[at] = (char)(bytes[at] ^ 1 << random_below(8));
            break;
        case 2: /* a byte more, which makes numbers longer */
            memmove(bytes + at + 1, bytes + at, *len - at);
            bytes[at] = (char)(0x80 | random_below(2));
            ++*len;
            break;
        case 3:
            *len = at;
            break;
        }
    }
}

/* Of what is left behind the length of bytes, both say nothing. */
static bool is_same(const struct kind *kind, const union message *a, const union message *b)
{
    char first[BYTES_MAX];
    char second[BYTES_MAX];
    size_t len = encode_nanopb(kind, a, first);
    return len == encode_nanopb(kind, b, second) && memcmp(first, second, len) == 0;
}

static void test_beside_nanopb(const struct kind *kind)
{
    static union message sent, got, expected;
    char bytes[BYTES_MAX + 8];
    char others[BYTES_MAX];
    size_t different = 0;
    size_t lost = 0;
    size_t overruns = 0;
    size_t taken = 0;
    size_t refused = 0;
    size_t wrong = 0;

    for (int i = 0; i < MESSAGES; i++) {
        make_message(kind, &sent);
        memset(&got, 0xaa, sizeof got);
        size_t len = kind->flat->encode(&sent, bytes);
        different += len != encode_nanopb(kind, &sent, others) || memcmp(bytes, others, len) != 0;
        lost += !kind->flat->decode(bytes, len, &got) || !is_same(kind, &sent, &got);
        overruns += len > kind->flat->bytes_max;
        for (int n = 0; n < DAMAGES; n++) {
            size_t damaged = len;
            memcpy(others, bytes, len);
            damage(others, &damaged);
            if (!kind->flat->decode(others, damaged, &got)) {
                refused++;
                continue;
            }
            taken++;
            wrong +=
                !decode_nanopb(kind, others, damaged, &expected) || !is_same(kind, &got, &expected);
        }
    }
    tap_equal(different, 0, "%s: the bytes are nanopb's", kind->name);
    tap_equal(lost, 0, "messages are decoded unchanged");
    tap_equal(overruns, 0, "no encoding exceeds its maximum size");
    tap_ok(taken > MESSAGES / 10 && refused > MESSAGES / 10 && wrong == 0,
           "damaged: %zu refused; %zu taken, %zu of them not as nanopb does", refused, taken,
           wrong);
}

static void test_delimited(void)
{
    lockfs_Command sent = lockfs_Command_init_zero;
    static lockfs_Command got;
    char bytes[BYTES_MAX];
    size_t wrong = 0;

    for (sent.data.size = 0; sent.data.size < 300; sent.data.size++) {
        size_t len = flat_encode_delimited(&command, &sent, bytes, sizeof bytes);
        const char *cursor = bytes;
        wrong += !flat_decode_delimited(&command, &cursor, bytes + len, &got) ||
                 cursor != bytes + len || got.data.size != sent.data.size;
        cursor = bytes;
        wrong += flat_decode_delimited(&command, &cursor, bytes + len - 1, &got);
    }
    tap_equal(wrong, 0, "delimited messages are decoded, with lengths of one and two bytes");
}

static void test_numbers(void)
{
    lockfs_Entry got;

    tap_ok(entry.decode("\x10\x01", 2, &got) && got.type == 1, "a varint is decoded");
    tap_ok(!entry.decode("\x10\x81\x00", 3, &got), "an overlong varint is refused");
    tap_ok(!entry.decode("\x10\x80\x80\x80\x80\x10", 6, &got),
           "2^32 in a field of 32 bits is refused");
    tap_ok(!entry.decode("\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x03", 11, &got),
           "a varint of more than 64 bits is refused");
    tap_ok(entry.decode("\xfa\x7f\x02xy\x10\x02", 7, &got) && got.type == 2,
           "an unknown field is skipped");
}

/* The structure has a byte of padding behind an array of odd length. */
static void test_longest_name(void)
{
    static lockfs_Command got;
    char bytes[4 + sizeof got.name.bytes] = {lockfs_Command_name_tag << 3 | PB_WT_STRING};

    for (size_t more = 0; more <= 1; more++) {
        const size_t len = sizeof got.name.bytes + more;
        bytes[1] = (char)(len | 0x80);
        bytes[2] = (char)(len >> 7);
        tap_equal(command.decode(bytes, 3 + len, &got), !more, "a name of %zu bytes is %s", len,
                  more ? "refused" : "taken");
    }
}

static double measure(const struct kind *kind, const union message *message, bool flat)
{
    static union message got;
    char bytes[BYTES_MAX];
    const int count = 20000;
    clock_t begin = clock();

    for (int i = 0; i < count; i++) {
        if (flat)
            kind->flat->decode(bytes, kind->flat->encode(message, bytes), &got);
        else
            decode_nanopb(kind, bytes, encode_nanopb(kind, message, bytes), &got);
    }
    return (double)(clock() - begin) / CLOCKS_PER_SEC * 1e9 / count;
}

int main(void)
{
    const char *given = getenv("SEED");
    uint64_t seed = given ? strtoull(given, NULL, 0) : (uint64_t)time(NULL);
    const union message acquire = {.command = {.type = 5,
                                               .node = 2,
                                               .incarnation = 1ULL << 60,
                                               .seq = 1 << 20,
                                               .lock = 1,
                                               .handle = 1 << 20,
                                               .name = {4, "name"},
                                               .comm = {5, "flock"}}};

    tap_note("SEED=%llu", (unsigned long long)seed);
    random_state = seed | 1;
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
        test_beside_nanopb(&kinds[i]);
    test_delimited();
    test_numbers();
    test_longest_name();
    tap_note("a command to bytes and back: %.0f ns, by nanopb %.0f ns",
             measure(&kinds[0], &acquire, true), measure(&kinds[0], &acquire, false));
    return tap_done();
}
