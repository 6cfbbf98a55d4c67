/*
 * Encodes and decodes the pings by which members show that they are alive and exchange their
 * status.
 */
#include "peer_ping.h"

#include <assert.h>
#include <string.h>

#include <pb_decode.h>
#include <pb_encode.h>

#include "lockfs.pb.h"

/* The prefix of every ping. It cannot be confused with a session message, where it would mean an
 * empty header, which is invalid. */
static const char mark[] = {0, 0, 'P'};

static_assert(sizeof mark + lockfs_Ping_size <= PEER_PING_BYTES, "peer_ping.h");
static_assert(sizeof((lockfs_Ping *)0)->contacts ==
                      PEER_PING_CONTACTS * sizeof(lockfs_PingContact) &&
                  sizeof((lockfs_PingContact *)0)->address == LIMIT_ADDRESS_BYTES + 1,
              "wire/lockfs.options");
static_assert(sizeof((lockfs_Ping *)0)->stuck == LIMIT_STUCK_MEMBERS * sizeof(uint64_t),
              "wire/lockfs.options");

size_t peer_encode_ping(const struct peer_ping *ping, char buffer[PEER_PING_BYTES])
{
    lockfs_Ping out = {.applied = ping->applied,
                       .progress_index = ping->progress.index,
                       .progress_term = ping->progress.term,
                       .key = ping->key,
                       .newest_key = ping->newest_key,
                       .disk = ping->disk,
                       .seeks = ping->seeks,
                       .wall_s = (uint64_t)ping->wall_ms / 1000,
                       .wall_fraction = (uint32_t)((uint64_t)ping->wall_ms % 1000 + 1),
                       .leader = ping->leader,
                       .has_offer = ping->offer.number != 0,
                       .offer.number = ping->offer.number,
                       .stuck_count = (pb_size_t)ping->stuck.count,
                       .contacts_count = (pb_size_t)ping->contacts_count};
    memcpy(out.stuck, ping->stuck.ids, sizeof out.stuck);
    memcpy(out.offer.bytes, ping->offer.bytes, PEER_KEY_BYTES);
    for (size_t i = 0; i < ping->contacts_count; i++) {
        out.contacts[i].id = ping->contacts[i].id;
        out.contacts[i].identity = ping->contacts[i].identity;
        strcpy(out.contacts[i].address, ping->contacts[i].address);
    }
    memcpy(buffer, mark, sizeof mark);
    pb_ostream_t stream =
        pb_ostream_from_buffer((pb_byte_t *)buffer + sizeof mark, PEER_PING_BYTES - sizeof mark);
    const bool fits = pb_encode(&stream, lockfs_Ping_fields, &out);
    assert(fits);
    return sizeof mark + stream.bytes_written;
}

/* Returns the sender's wall clock in milliseconds, or 0 if the ping has none. The value is capped,
 * so that arithmetic on it cannot overflow. */
static int64_t wall_ms_of(const lockfs_Ping *ping)
{
    const int64_t wall_s =
        ping->wall_s < LIMIT_JOB_TIME_S ? (int64_t)ping->wall_s : LIMIT_JOB_TIME_S;
    return wall_s ? wall_s * 1000 + (ping->wall_fraction ? ping->wall_fraction - 1 : 500) : 0;
}

bool peer_decode_ping(struct span bytes, struct peer_ping *ret_ping)
{
    lockfs_Ping in;
    if (bytes.len < sizeof mark || memcmp(bytes.data, mark, sizeof mark) != 0)
        return false;
    pb_istream_t stream = pb_istream_from_buffer((const pb_byte_t *)bytes.data + sizeof mark,
                                                 bytes.len - sizeof mark);
    if (!pb_decode(&stream, lockfs_Ping_fields, &in) || in.disk > DISK_HANGS)
        return false;
    *ret_ping = (struct peer_ping){.applied = in.applied,
                                   .progress = {in.progress_index, in.progress_term},
                                   .key = in.key,
                                   .newest_key = in.newest_key,
                                   .disk = (enum disk_health)in.disk,
                                   .seeks = in.seeks,
                                   .wall_ms = wall_ms_of(&in),
                                   .leader = in.leader,
                                   .offer.number = in.offer.number,
                                   .stuck.count = in.stuck_count,
                                   .contacts_count = in.contacts_count};
    memcpy(ret_ping->stuck.ids, in.stuck, in.stuck_count * sizeof *in.stuck);
    memcpy(ret_ping->offer.bytes, in.offer.bytes, PEER_KEY_BYTES);
    for (size_t i = 0; i < in.contacts_count; i++) {
        ret_ping->contacts[i].id = in.contacts[i].id;
        ret_ping->contacts[i].identity = in.contacts[i].identity;
        strcpy(ret_ping->contacts[i].address, in.contacts[i].address);
    }
    return true;
}
