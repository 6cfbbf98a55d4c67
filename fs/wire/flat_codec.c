/*
 * Encodes and decodes protobuf messages with a length prefix. The rest of the codec is inline in
 * flat_codec.h.
 */
#include "flat_codec.h"

size_t flat_encode_delimited(const struct flat_message *type, const void *message, char *buffer,
                             size_t size)
{
    assert(size >= type->bytes_max + 2);
    const size_t len = type->encode(message, buffer + 1);
    return (size_t)(flat_put_length(buffer, len) - buffer);
}

bool flat_decode_delimited(const struct flat_message *type, const char **cursor, const char *end,
                           void *message)
{
    uint64_t len;
    if (!flat_codec__take_varint(cursor, end, &len) || len > (size_t)(end - *cursor) ||
        !type->decode(*cursor, len, message))
        return false;
    *cursor += len;
    return true;
}
