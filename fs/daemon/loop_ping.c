/* Pings between members: who is silent, who is behind, and who has moved. */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "fs/net/peer.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

static_assert((int)PEER_PING_CONTACTS == (int)RAFT_VOTERS_MAX, "net/peer_ping.h");

static uint64_t applied_index(const struct daemon *daemon)
{
    uint64_t index;
    uint64_t term;
    node_get_applied(daemon->node, &index, &term);
    return index;
}

/* A member that was removed stays connected for a moment, and must not learn a new key then. */
static bool may_ping(const struct daemon *daemon, uint64_t id)
{
    struct member_view record;
    return id != daemon->cluster.id &&
           !(daemon->rekey.key.number &&
             lock_table_get_member(node_table(daemon->node), id, &record) && record.leaves);
}

void loop__ping(struct daemon *daemon, uint64_t to)
{
    const struct cluster *cluster = &daemon->cluster;
    struct peer_ping ping = {.applied = applied_index(daemon),
                             .newest_key = peer_keys_newest(&cluster->keys),
                             .disk = node_disk_health(daemon->node),
                             .offer = daemon->rekey.key};
    char buffer[PEER_PING_BYTES];
    for (size_t i = 0; i < cluster->members_count; i++)
        if (daemon->edge_peers[i].up && node_has_voter(daemon->node, cluster->members[i].id)) {
            struct peer_contact *contact = &ping.contacts[ping.contacts_count++];
            contact->id = cluster->members[i].id;
            strcpy(contact->address, cluster->members[i].address);
        }
    const struct span bytes = {buffer, peer_encode_ping(&ping, buffer)};
    for (size_t i = 0; i < cluster->members_count; i++)
        if ((!to || cluster->members[i].id == to) && may_ping(daemon, cluster->members[i].id))
            peers_send(daemon->peers, cluster->members[i].id, &bytes, 1);
    daemon->turn_end_wanted = true;
}

/* An election takes two round trips between voters. If that is longer than the election timeout,
 * other voters begin their own meanwhile. The advice is the default settings, scaled. */
static void warn_of_distance(struct daemon *daemon, uint64_t id, uint32_t round_trip_ms)
{
    const uint32_t election_ms = daemon->cluster.settings.election_ms;
    if (daemon->told_of_distance || 2 * round_trip_ms <= election_ms ||
        !node_has_voter(daemon->node, id) || !node_has_voter(daemon->node, daemon->cluster.id))
        return;
    const uint32_t advised_ms = roundup(4 * round_trip_ms, 100);
    daemon->told_of_distance = true;
    report_warning("a round trip to node %s takes %" PRIu32 " ms, more than half of --election-ms "
                   "%" PRIu32 ": when the leader fails, elections may take so long that claims are "
                   "lost. This cluster needs --election-ms %" PRIu32 " --ttl %" PRIu32
                   ", given when it begins or with --restore",
                   cluster_name(&daemon->cluster, id).text, round_trip_ms, election_ms, advised_ms,
                   advised_ms * (CONFIG_TTL_MS_DEFAULT / CONFIG_ELECTION_MS_DEFAULT) / 1000);
}

static void sample_round_trips(struct daemon *daemon)
{
    struct peer_status status;
    for (size_t i = 0; daemon->peers && peers_get_status(daemon->peers, i, &status); i++) {
        if (status.round_trip.smoothed_us)
            histogram_add(&daemon->counts.round_trips, status.round_trip.smoothed_us);
        warn_of_distance(daemon, status.id, status.round_trip.shortest_us / 1000);
    }
}

void loop__on_ping_timer(uv_timer_t *timer)
{
    struct daemon *daemon = timer->data;
    if (daemon->stopping)
        return;
    loop__follow_all_members(daemon);
    loop__rekey_advance(daemon);
    loop__ping(daemon, 0);
    sample_round_trips(daemon);
}

/* What a third member says counts only for a member that is neither reached nor heard. */
static void take_contact(struct daemon *daemon, const struct peer_contact *contact)
{
    const struct cluster *cluster = &daemon->cluster;
    if (contact->id == cluster->id || !cluster_member(cluster, contact->id))
        return;
    const struct node_edge_peer *peer = &daemon->edge_peers[cluster_place(cluster, contact->id)];
    if (!peer->connected && clock_ms() >= peer->heard_ms + LIMIT_SILENT_MS)
        loop__move_member(daemon, contact->id, contact->address);
}

void loop__on_ping(void *context, uint64_t from, const struct peer_ping *ping)
{
    struct daemon *daemon = context;
    const size_t at = cluster_place(&daemon->cluster, from);
    const uint64_t applied = applied_index(daemon);
    struct contact *contact = &daemon->contacts[at];
    if (daemon->stopping)
        return;
    daemon->edge_peers[at].heard_ms = clock_ms();
    daemon->edge_peers[at].behind = applied > ping->applied ? applied - ping->applied : 0;
    daemon->edge_peers[at].disk = ping->disk;
    contact->newest_key = ping->newest_key;
    /* While the member answers at its old address, the new one is that of a copy. */
    if (contact->said_address[0] && !peers_reach(daemon->peers, from)) {
        loop__move_member(daemon, from, contact->said_address);
        contact->said_address[0] = '\0';
    }
    for (size_t i = 0; i < ping->contacts_count; i++)
        take_contact(daemon, &ping->contacts[i]);
    if (ping->offer.number && loop__rekey_take_offer(daemon, &ping->offer))
        loop__ping(daemon, from);
    loop__rekey_advance(daemon);
}
