/* Encoding helpers shared by all on-disk formats: little-endian integers and CRC32C. */
#ifndef FS_IO_STORE_DISK_FORMAT_H
#define FS_IO_STORE_DISK_FORMAT_H

#include <endian.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <isa-l/crc.h>

static inline void put32(char *bytes, uint32_t value)
{
    value = htole32(value);
    memcpy(bytes, &value, sizeof value);
}

static inline void put64(char *bytes, uint64_t value)
{
    value = htole64(value);
    memcpy(bytes, &value, sizeof value);
}

static inline uint32_t get32(const char *bytes)
{
    uint32_t value;
    memcpy(&value, bytes, sizeof value);
    return le32toh(value);
}

static inline uint64_t get64(const char *bytes)
{
    uint64_t value;
    memcpy(&value, bytes, sizeof value);
    return le64toh(value);
}

/* Extends the checksum `before` over `len` more bytes. Pass 0 to start a new checksum. `bytes` is
 * not modified, but the library's prototype lacks the const. */
static inline uint32_t crc32c(uint32_t before, char *bytes, size_t len)
{
    return ~crc32_iscsi((unsigned char *)bytes, (int)len, ~before);
}

#endif
