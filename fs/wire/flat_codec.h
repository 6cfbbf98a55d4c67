/*
 * A fast codec for "flat" protobuf messages, whose fields are all single numbers, flags or byte
 * strings. It is used for the messages that are sent for every lock, and writes the same bytes as
 * nanopb.
 *
 * nanopb interprets a table of fields at run time, which takes several times as long as the code
 * that FLAT_MESSAGE() generates for each field (tests/unit/wire/test_codec_flat.c prints both
 * times). The structs and field lists are still those that nanopb generates.
 *
 * The wire format is described at https://protobuf.dev/programming-guides/encoding/
 */
#ifndef FS_WIRE_FLAT_CODEC_H
#define FS_WIRE_FLAT_CODEC_H

#include <assert.h>
#include <endian.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* The codec for one type of message, as FLAT_MESSAGE() generates it. */
struct flat_message {
    size_t bytes_max; /* the largest possible size of an encoded message */
    /* Sets every number and every length to 0. */
    void (*clear)(void *message);
    /* Encodes the message and returns its length. `buffer` must have room for `bytes_max` bytes. */
    size_t (*encode)(const void *message, char *buffer);
    /* Decodes a message, or returns false if `bytes` are invalid. Missing fields become 0. The
     * unused part of a byte array is left uninitialized. */
    bool (*decode)(const char *bytes, size_t len, void *message);
};

/* Encodes a message with a length prefix, and returns the total length. The message must be shorter
 * than 2^14 bytes, and `size` must be at least `bytes_max` + 2. */
size_t flat_encode_delimited(const struct flat_message *type, const void *message, char *buffer,
                             size_t size);
/* Decodes what flat_encode_delimited() wrote, and on success moves `cursor` past it. */
bool flat_decode_delimited(const struct flat_message *type, const char **cursor, const char *end,
                           void *message);

/* Checks that a bytes field decoded by nanopb fits its array. If `max_size` is odd, nanopb 0.4.7
 * accepts one byte too many, because it counts the padding of the struct. */
#define FLAT_BYTES_FIT(member) ((member).size <= sizeof((member).bytes))

/* flat_load() and flat_store() read and write an integer, enum or bool of 1, 2, 4 or 8 bytes. They
 * serve tables that describe struct members by offset and size. */
static inline uint64_t flat_load(const void *member, size_t size)
{
    uint16_t half;
    uint32_t word;
    uint64_t number;
    if (size == sizeof number) {
        memcpy(&number, member, sizeof number);
        return number;
    }
    if (size == sizeof word) {
        memcpy(&word, member, sizeof word);
        return word;
    }
    if (size == sizeof half) {
        memcpy(&half, member, sizeof half);
        return half;
    }
    assert(size == 1);
    return *(const uint8_t *)member;
}

static inline void flat_store(void *member, size_t size, uint64_t number)
{
    if (size == sizeof number) {
        memcpy(member, &number, sizeof number);
    } else if (size == sizeof(uint32_t)) {
        memcpy(member, &(uint32_t){(uint32_t)number}, sizeof(uint32_t));
    } else if (size == sizeof(uint16_t)) {
        memcpy(member, &(uint16_t){(uint16_t)number}, sizeof(uint16_t));
    } else {
        assert(size == 1);
        *(uint8_t *)member = (uint8_t)number;
    }
}

/* Defines the constant `name`, a struct flat_message for the nanopb message `type`. Fails to
 * compile if the message has fields that this codec does not support. */
#define FLAT_MESSAGE(name, type)                                                                   \
    static void name##_clear(void *fields)                                                         \
    {                                                                                              \
        type(*message) = fields;                                                                   \
        type##_FIELDLIST(FLAT__CLEAR, message);                                                    \
    }                                                                                              \
    static size_t name##_encode(const void *fields, char *buffer)                                  \
    {                                                                                              \
        const type *message = fields;                                                              \
        char *at = buffer;                                                                         \
        type##_FIELDLIST(FLAT__PUT, message);                                                      \
        return (size_t)(at - buffer);                                                              \
    }                                                                                              \
    static bool name##_decode(const char *bytes, size_t len, void *fields)                         \
    {                                                                                              \
        type(*message) = fields;                                                                   \
        struct flat_field field;                                                                   \
        name##_clear(message);                                                                     \
        for (const char *const end = bytes + len; bytes < end;) {                                  \
            bool fits = flat_take_field(&bytes, end, &field);                                      \
            switch (fits ? field.number : 0) {                                                     \
                type##_FIELDLIST(FLAT__TAKE, message);                                             \
            default: /* skip a field that only later versions know */                              \
                break;                                                                             \
            }                                                                                      \
            if (!fits)                                                                             \
                return false;                                                                      \
        }                                                                                          \
        return true;                                                                               \
    }                                                                                              \
    static const struct flat_message name = {type##_size, name##_clear, name##_encode,             \
                                             name##_decode}

/* The building blocks of FLAT_MESSAGE(). The snapshot code uses the same functions. */

enum flat_wire { FLAT_VARINT = 0, FLAT_FIXED64 = 1, FLAT_BYTES = 2, FLAT_FIXED32 = 5 };

/* For each protobuf field type: its wire type, and its largest value or length. */
#define FLAT__WIRE_SINGULAR_BOOL    FLAT_VARINT
#define FLAT__WIRE_SINGULAR_UINT32  FLAT_VARINT
#define FLAT__WIRE_SINGULAR_UINT64  FLAT_VARINT
#define FLAT__WIRE_SINGULAR_FIXED64 FLAT_FIXED64
#define FLAT__WIRE_SINGULAR_BYTES   FLAT_BYTES
#define FLAT__MAX_BOOL(member)      1
#define FLAT__MAX_UINT32(member)    UINT32_MAX
#define FLAT__MAX_UINT64(member)    UINT64_MAX
#define FLAT__MAX_FIXED64(member)   UINT64_MAX
#define FLAT__MAX_BYTES(member)     sizeof((member).bytes)

/* FLAT__VALUE is a field's numeric value, or its length if it holds bytes. FLAT__DATA points to
 * those bytes. */
#define FLAT__VALUE_BOOL(member)    (member)
#define FLAT__VALUE_UINT32(member)  (member)
#define FLAT__VALUE_UINT64(member)  (member)
#define FLAT__VALUE_FIXED64(member) (member)
#define FLAT__VALUE_BYTES(member)   (member).size
#define FLAT__DATA_BOOL(member)     NULL
#define FLAT__DATA_UINT32(member)   NULL
#define FLAT__DATA_UINT64(member)   NULL
#define FLAT__DATA_FIXED64(member)  NULL
#define FLAT__DATA_BYTES(member)    (member).bytes

#define FLAT__CLEAR(message, allocation, rule, type, name, number)                                 \
    FLAT__VALUE_##type((message)->name) = 0;
#define FLAT__PUT(message, allocation, rule, type, name, number)                                   \
    at = flat_put_field(at, number, FLAT__WIRE_##rule##_##type,                                    \
                        FLAT__VALUE_##type((message)->name), FLAT__DATA_##type((message)->name));
#define FLAT__TAKE(message, allocation, rule, type, name, number)                                  \
    case number:                                                                                   \
        fits = flat_codec__accept(&field, FLAT__WIRE_##rule##_##type,                              \
                                  FLAT__MAX_##type((message)->name),                               \
                                  FLAT__DATA_##type((message)->name));                             \
        FLAT__VALUE_##type((message)->name) =                                                      \
            (__typeof__(FLAT__VALUE_##type((message)->name)))field.value;                          \
        break;

/* Most arguments of these functions are constants, so inlining removes most of their code. */
#define FLAT__INLINE static inline __attribute__((always_inline))

FLAT__INLINE char *flat_put_varint(char *at, uint64_t number)
{
    while (number >= 0x80) {
        *at++ = (char)(number | 0x80);
        number >>= 7;
    }
    *at++ = (char)number;
    return at;
}

/* Writes the length prefix of a message that has already been encoded at `at + 1` and is shorter
 * than 2^14 bytes. If the prefix needs two bytes, the message is moved. Returns the end of the
 * message. */
FLAT__INLINE char *flat_put_length(char *at, size_t len)
{
    assert(len < 1 << 14);
    if (len >= 0x80)
        memmove(at + 2, at + 1, len);
    return flat_put_varint(at, len) + len;
}

/* Writes one field and returns the position after it. A field that is 0 or empty is omitted. */
FLAT__INLINE char *flat_put_field(char *at, uint32_t number, enum flat_wire wire, uint64_t value,
                                  const void *data)
{
    if (!value)
        return at;
    at = flat_put_varint(at, number << 3 | wire);
    if (wire == FLAT_FIXED64) {
        value = htole64(value);
        memcpy(at, &value, sizeof value);
        return at + sizeof value;
    }
    at = flat_put_varint(at, value);
    if (wire != FLAT_BYTES)
        return at;
    memcpy(at, data, value);
    return at + value;
}

/* Reads a varint and advances `cursor`. Rejects encodings that are longer than necessary, so that
 * each value has exactly one encoding. */
FLAT__INLINE bool flat_codec__take_varint(const char **cursor, const char *end,
                                          uint64_t *ret_number)
{
    /* Fast path: most tags and numbers take a single byte. */
    if (*cursor < end && !(**cursor & 0x80)) {
        *ret_number = (uint8_t) * (*cursor)++;
        return true;
    }
    uint64_t number = 0;
    for (unsigned shift = 0; *cursor < end && shift < 64; shift += 7) {
        const uint8_t byte = (uint8_t) * (*cursor)++;
        number |= (uint64_t)(byte & 0x7f) << shift;
        if (!(byte & 0x80)) {
            *ret_number = number;
            return byte != 0 && (shift < 63 || byte == 1);
        }
    }
    return false;
}

struct flat_field {
    uint32_t number;
    unsigned wire;
    uint64_t value; /* the field's value, or for FLAT_BYTES the length of `data` */
    const char *data;
};

/* Reads the next field and advances `cursor`. Returns false if it is malformed or truncated. */
FLAT__INLINE bool flat_take_field(const char **cursor, const char *end,
                                  struct flat_field *ret_field)
{
    uint64_t tag;
    uint64_t value = 0;
    if (!flat_codec__take_varint(cursor, end, &tag) || tag > UINT32_MAX || tag >> 3 == 0)
        return false;
    const unsigned wire = tag & 7;
    size_t len = 0;
    if (wire == FLAT_VARINT || wire == FLAT_BYTES) {
        if (!flat_codec__take_varint(cursor, end, &value))
            return false;
        if (wire == FLAT_BYTES && value > (size_t)(end - *cursor))
            return false;
        len = wire == FLAT_BYTES ? value : 0;
    } else if (wire == FLAT_FIXED64 && (size_t)(end - *cursor) >= sizeof value) {
        memcpy(&value, *cursor, len = sizeof value);
        value = le64toh(value);
    } else if (wire == FLAT_FIXED32 && (size_t)(end - *cursor) >= sizeof(uint32_t)) {
        len = sizeof(uint32_t);
    } else {
        return false;
    }
    *ret_field = (struct flat_field){(uint32_t)(tag >> 3), wire, value, *cursor};
    *cursor += len;
    return true;
}

/* Checks that a decoded field has the expected wire type and does not exceed `max`. If it is a
 * valid bytes field, its content is copied to `ret_data`. */
FLAT__INLINE bool flat_codec__accept(const struct flat_field *field, enum flat_wire wire,
                                     uint64_t max, void *ret_data)
{
    if (field->wire != wire || field->value > max)
        return false;
    if (wire == FLAT_BYTES)
        memcpy(ret_data, field->data, field->value);
    return true;
}

#endif
