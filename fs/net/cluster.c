/* The file `cluster`: a head of 20 bytes (what it is, format, length, CRC32C) and a message. */
#include "cluster.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include <pb_decode.h>
#include <pb_encode.h>

#include "fs/store/disk.h"
#include "fs/store/disk_format.h"
#include "fs/wire/flat_codec.h"
#include "fs/wire/format.h"
#include "lockfs.pb.h"

static_assert(lockfs_Cluster_size <= CLUSTER_BYTES, "cluster.h");
static_assert(sizeof((lockfs_Cluster *)0)->members / sizeof(lockfs_ClusterMember) == LIMIT_MEMBERS,
              "wire/lockfs.options");
static_assert(sizeof((lockfs_ClusterMember *)0)->address.bytes == CLUSTER_ADDRESS_BYTES - 1,
              "wire/lockfs.options");
static_assert(sizeof((lockfs_Cluster *)0)->listen.bytes == CLUSTER_ADDRESS_BYTES - 1,
              "wire/lockfs.options");
static_assert(sizeof((lockfs_Cluster *)0)->address.bytes == CLUSTER_ADDRESS_BYTES - 1 &&
                  sizeof((lockfs_Cluster *)0)->keys == PEER_KEYS_MAX * sizeof(lockfs_Key) &&
                  sizeof((lockfs_Key *)0)->bytes == PEER_KEY_BYTES,
              "wire/lockfs.options");

enum { HEAD_BYTES = 20 };

static const char beginning[8] = "lockfscl";

#define PUT_ADDRESS(field, text)                                                                   \
    do {                                                                                           \
        (field).size = (pb_size_t)strlen(text);                                                    \
        memcpy((field).bytes, (text), (field).size);                                               \
    } while (0)

#define GET_ADDRESS(text, field)                                                                   \
    do {                                                                                           \
        memcpy((text), (field).bytes, (field).size);                                               \
        (text)[(field).size] = '\0';                                                               \
    } while (0)

int cluster_begin(struct cluster *cluster, uint64_t identity)
{
    cluster->id = CLUSTER_FIRST_ID;
    cluster->ttl_began_ms = cluster->settings.ttl_ms;
    cluster->members[0] = (struct cluster_member){.id = cluster->id, .identity = identity};
    cluster->members_count = cluster->keys.count = 1;
    cluster->is_new = true;
    while (!cluster->number)
        if (getrandom(&cluster->number, sizeof cluster->number, 0) < 0)
            return -errno;
    return peer_key_draw(0, &cluster->keys.items[0]);
}

size_t cluster_place(const struct cluster *cluster, uint64_t id)
{
    size_t at = 0;
    while (at < cluster->members_count && cluster->members[at].id < id)
        at++;
    return at;
}

const struct cluster_member *cluster_member(const struct cluster *cluster, uint64_t id)
{
    const size_t at = cluster_place(cluster, id);
    return at < cluster->members_count && cluster->members[at].id == id ? &cluster->members[at]
                                                                        : NULL;
}

struct cluster_name cluster_name(const struct cluster *cluster, uint64_t id)
{
    const struct cluster_member *member = cluster_member(cluster, id);
    struct cluster_name name;
    if (member && member->name.text[0])
        return member->name;
    snprintf(name.text, sizeof name.text, "%" PRIu64, id);
    return name;
}

size_t cluster_encode(const struct cluster *cluster, char *buffer, size_t size)
{
    lockfs_Cluster message = {
        .id = cluster->id,
        .ttl_ms = cluster->settings.ttl_ms,
        .election_ms = cluster->settings.election_ms,
        .heartbeat_ms = cluster->settings.heartbeat_ms,
        .max_drift_permille = cluster->settings.max_drift_permille,
        .ttl_began_ms = cluster->ttl_began_ms,
        .members_count = (pb_size_t)cluster->members_count,
        .removed = cluster->removed,
        .is_new = cluster->is_new,
        .outdated = cluster->outdated,
        .is_copy = cluster->is_copy,
        .term = cluster->view.term,
        .voters = cluster->view.voters,
        .number = cluster->number,
        .keys_count = (pb_size_t)cluster->keys.count,
    };
    for (size_t i = 0; i < cluster->keys.count; i++) {
        message.keys[i].number = cluster->keys.items[i].number;
        memcpy(message.keys[i].bytes, cluster->keys.items[i].bytes, PEER_KEY_BYTES);
    }
    PUT_ADDRESS(message.address, cluster->address);
    PUT_ADDRESS(message.listen, cluster->listen);
    for (size_t i = 0; i < cluster->members_count; i++) {
        message.members[i].id = cluster->members[i].id;
        message.members[i].identity = cluster->members[i].identity;
        message.members[i].starts = cluster->members[i].starts;
        message.members[i].last_start = cluster->members[i].last_start;
        message.members[i].generation = cluster->members[i].generation;
        message.members[i].learner = cluster->members[i].learner;
        PUT_ADDRESS(message.members[i].address, cluster->members[i].address);
    }
    pb_ostream_t stream = pb_ostream_from_buffer((pb_byte_t *)buffer, size);
    return pb_encode(&stream, lockfs_Cluster_fields, &message) ? stream.bytes_written : 0;
}

bool cluster_can_be_left(const struct cluster *cluster)
{
    return cluster->removed || cluster->members_count == 1;
}

bool cluster_equal(const struct cluster *a, const struct cluster *b)
{
    char bytes[2][CLUSTER_BYTES];
    size_t len = cluster_encode(a, bytes[0], CLUSTER_BYTES);
    return cluster_encode(b, bytes[1], CLUSTER_BYTES) == len &&
           memcmp(bytes[0], bytes[1], len) == 0;
}

static bool makes_sense(const struct cluster *cluster)
{
    const struct cluster_settings *settings = &cluster->settings;
    for (size_t i = 0; i < cluster->members_count; i++) {
        const struct cluster_member *member = &cluster->members[i];
        if (!member->id || (i > 0 && member->id <= member[-1].id) || !member->identity)
            return false;
    }
    return cluster_member(cluster, cluster->id) && cluster->number && settings->ttl_ms > 0 &&
           settings->ttl_ms <= LIMIT_TTL_MS && settings->election_ms > 0 &&
           settings->election_ms <= LIMIT_TTL_MS && settings->heartbeat_ms > 0 &&
           settings->heartbeat_ms < settings->election_ms && settings->max_drift_permille <= 1000;
}

static bool addresses_fit(const lockfs_Cluster *message)
{
    for (size_t i = 0; i < message->members_count; i++)
        if (!FLAT_BYTES_FIT(message->members[i].address))
            return false;
    return FLAT_BYTES_FIT(message->address) && FLAT_BYTES_FIT(message->listen);
}

bool cluster_decode(struct span bytes, struct cluster *ret_cluster)
{
    lockfs_Cluster message;
    pb_istream_t stream = pb_istream_from_buffer((const pb_byte_t *)bytes.data, bytes.len);
    if (!pb_decode(&stream, lockfs_Cluster_fields, &message) || !addresses_fit(&message))
        return false;
    struct cluster cluster = {
        .id = message.id,
        .settings = {message.ttl_ms, message.election_ms, message.heartbeat_ms,
                     message.max_drift_permille},
        .ttl_began_ms = message.ttl_began_ms,
        .members_count = message.members_count,
        .removed = message.removed,
        .is_new = message.is_new,
        .outdated = message.outdated,
        .is_copy = message.is_copy,
        .view = {message.term, message.voters},
        .number = message.number,
        .keys.count = message.keys_count,
    };
    for (size_t i = 0; i < cluster.keys.count; i++) {
        cluster.keys.items[i].number = message.keys[i].number;
        memcpy(cluster.keys.items[i].bytes, message.keys[i].bytes, PEER_KEY_BYTES);
    }
    GET_ADDRESS(cluster.address, message.address);
    GET_ADDRESS(cluster.listen, message.listen);
    for (size_t i = 0; i < cluster.members_count; i++) {
        cluster.members[i].id = message.members[i].id;
        cluster.members[i].identity = message.members[i].identity;
        cluster.members[i].starts = message.members[i].starts;
        cluster.members[i].last_start = message.members[i].last_start;
        cluster.members[i].generation = message.members[i].generation;
        cluster.members[i].learner = message.members[i].learner;
        GET_ADDRESS(cluster.members[i].address, message.members[i].address);
    }
    if (!makes_sense(&cluster))
        return false;
    *ret_cluster = cluster;
    return true;
}

int cluster_load(int directory, struct cluster *ret_cluster)
{
    char bytes[HEAD_BYTES + CLUSTER_BYTES + 1];
    int file = openat(directory, "cluster", O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (file < 0)
        return -errno;
    ssize_t len = read(file, bytes, sizeof bytes);
    int error = len < 0 ? -errno : 0;
    close(file);
    if (error)
        return error;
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
    /* A name that is there after a kill may be on no disk yet. */
    return fsync(directory) < 0 ? -errno : 0;
}

int cluster_store(int directory, const struct cluster *cluster)
{
    char bytes[HEAD_BYTES + CLUSTER_BYTES];
    size_t body = cluster_encode(cluster, bytes + HEAD_BYTES, CLUSTER_BYTES);
    assert(body);
    memcpy(bytes, beginning, sizeof beginning);
    put32(bytes + 8, cluster->format ? cluster->format : format_oldest);
    put32(bytes + 12, (uint32_t)body);
    put32(bytes + 16, crc32c(0, bytes + HEAD_BYTES, body));
    return disk_replace_file(directory, "cluster", "cluster.new", bytes, HEAD_BYTES + body);
}
