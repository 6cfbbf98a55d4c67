/* Byte buffers that grow on demand. */
#include <stdlib.h>
#include <string.h>

#include "peer_internal.h"

/* Makes room for `bytes` more bytes. */
static bool reserve(struct peer__buffer *buffer, size_t bytes)
{
    size_t size = buffer->size ? buffer->size : 4096;
    while (size - buffer->len < bytes)
        size *= 2;
    if (size == buffer->size)
        return true;
    char *data = realloc(buffer->data, size);
    if (!data)
        return false;
    buffer->data = data;
    buffer->size = size;
    return true;
}

void peer__buffer_clear(struct peer__buffer *buffer)
{
    buffer->len = 0;
    if (buffer->size > LIMIT_PEER_READ_BYTES) {
        free(buffer->data);
        *buffer = (struct peer__buffer){.data = NULL};
    }
}

bool peer__buffer_add(struct peer__buffer *buffer, struct span bytes)
{
    if (!reserve(buffer, bytes.len))
        return false;
    if (bytes.len)
        memcpy(buffer->data + buffer->len, bytes.data, bytes.len);
    buffer->len += bytes.len;
    return true;
}
