/*
 * Reads and writes the file `cluster` in the data directory. It consists of a 20-byte header
 * (magic, format version, payload length, CRC32C) and the encoded struct cluster.
 */
#include "cluster_file.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "disk.h"
#include "disk_format.h"

enum { HEAD_BYTES = 20 };

static const char beginning[] = {'l', 'o', 'c', 'k', 'f', 's', 'c', 'l'};

int cluster_load(int directory, struct cluster *ret_cluster)
{
    return cluster_load_from(directory, "cluster", ret_cluster);
}

int cluster_store(int directory, const struct cluster *cluster)
{
    return cluster_store_as(directory, "cluster", cluster);
}

int cluster_load_from(int directory, const char *name, struct cluster *ret_cluster)
{
    static char bytes[HEAD_BYTES + CLUSTER_BYTES + 2];
    const int len = disk_read_file(directory, name, bytes, sizeof bytes);
    if (len < 0)
        return len;
    if (len < HEAD_BYTES || memcmp(bytes, beginning, sizeof beginning) != 0)
        return -EBADMSG;
    const uint32_t format = get32(bytes + 8);
    if (format < format_oldest || format > format_latest) {
        ret_cluster->format = format;
        return -EPROTO;
    }
    size_t body = (size_t)len - HEAD_BYTES;
    if (get32(bytes + 12) != body || get32(bytes + 16) != crc32c(0, bytes + HEAD_BYTES, body) ||
        !cluster_decode((struct span){bytes + HEAD_BYTES, body}, ret_cluster) ||
        !ret_cluster->keys.count)
        return -EBADMSG;
    ret_cluster->format = format;
    return 0;
}

int cluster_store_as(int directory, const char *name, const struct cluster *cluster)
{
    /* The buffer cannot be static, because any thread may call this function. */
    char *bytes = malloc(HEAD_BYTES + CLUSTER_BYTES);
    if (!bytes)
        return -ENOMEM;
    size_t body = cluster_encode(cluster, bytes + HEAD_BYTES, CLUSTER_BYTES);
    assert(body);
    memcpy(bytes, beginning, sizeof beginning);
    put32(bytes + 8, cluster->format ? cluster->format : format_oldest);
    put32(bytes + 12, (uint32_t)body);
    put32(bytes + 16, crc32c(0, bytes + HEAD_BYTES, body));
    const int error = disk_replace_file(directory, name, "cluster.new", bytes, HEAD_BYTES + body);
    free(bytes);
    return error;
}
