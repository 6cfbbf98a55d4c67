/* Byte buffers that grow on demand. */
#include <stdlib.h>
#include <string.h>

#include "fs/io/os/array.h"
#include "peer_internal.h"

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
    if (!array_reserve(&buffer->data, &buffer->size, buffer->len + bytes.len, 1))
        return false;
    if (bytes.len)
        memcpy(buffer->data + buffer->len, bytes.data, bytes.len);
    buffer->len += bytes.len;
    return true;
}
