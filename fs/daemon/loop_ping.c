/* Pings between members: who is silent, who is behind, and who has moved. */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "fs/net/peer.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

static_assert((int)PEER_PING_CONTACTS == (int)RAFT_VOTERS_MAX, "net/peer_ping.h");

/* By so much a ping may be early or late, to share a packet or a turn of the timer. */
enum { SLACK_MS = LIMIT_PING_MS / 5 };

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

static bool seeks_member(const struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    for (size_t i = 0; i < cluster->members_count; i++)
        if (cluster->members[i].id != cluster->id && !cluster->members[i].learner &&
            !daemon->edge_peers[i].up)
            return true;
    return false;
}

static void add_contacts(const struct daemon *daemon, struct peer_ping *ping)
{
    const struct cluster *cluster = &daemon->cluster;
    for (size_t i = 0; i < cluster->members_count; i++)
        if (daemon->edge_peers[i].up && node_has_voter(daemon->node, cluster->members[i].id)) {
            struct peer_contact *contact = &ping->contacts[ping->contacts_count++];
            contact->id = cluster->members[i].id;
            strcpy(contact->address, cluster->members[i].address);
        }
}

static void ping_at(struct daemon *daemon, size_t at)
{
    const struct cluster *cluster = &daemon->cluster;
    char buffer[PEER_PING_BYTES];
    if (!may_ping(daemon, cluster->members[at].id))
        return;
    struct peer_ping ping = {.applied = applied_index(daemon),
                             .newest_key = peer_keys_newest(&cluster->keys),
                             .disk = node_disk_health(daemon->node),
                             .offer = daemon->rekey.key,
                             .seeks = seeks_member(daemon)};
    if (daemon->contacts[at].seeks || !daemon->edge_peers[at].up)
        add_contacts(daemon, &ping);
    const struct span bytes = {buffer, peer_encode_ping(&ping, buffer)};
    peers_send(daemon->peers, cluster->members[at].id, &bytes, 1);
}

void loop__ping(struct daemon *daemon, uint64_t to)
{
    for (size_t i = 0; i < daemon->cluster.members_count; i++)
        if (!to || daemon->cluster.members[i].id == to)
            ping_at(daemon, i);
    daemon->turn_end_wanted = true;
}

/* Nine tenths of a ping's bytes on the wire are those of its packet. So it goes with a renewal or
 * its answer if it can, and the timer leaves time for the next of those. */
void loop__join_pings(struct daemon *daemon)
{
    const uint64_t now_ms = uv_now(&daemon->loop);
    for (size_t i = 0; i < daemon->cluster.members_count; i++) {
        struct contact *contact = &daemon->contacts[i];
        if (contact->gets_message && now_ms >= contact->ping_joined_ms + LIMIT_PING_MS - SLACK_MS) {
            ping_at(daemon, i);
            contact->ping_joined_ms = now_ms;
            contact->ping_due_ms = now_ms + LIMIT_PING_MS + SLACK_MS;
        }
        contact->gets_message = false;
    }
}

/* Returns when the next ping is due. */
static uint64_t send_due_pings(struct daemon *daemon, uint64_t now_ms)
{
    uint64_t next_ms = daemon->pings_due_ms;
    for (size_t i = 0; i < daemon->cluster.members_count; i++) {
        struct contact *contact = &daemon->contacts[i];
        if (now_ms >= contact->ping_due_ms) {
            ping_at(daemon, i);
            contact->ping_due_ms = daemon->pings_due_ms;
            daemon->turn_end_wanted = true;
        }
        next_ms = MIN(next_ms, contact->ping_due_ms);
    }
    return next_ms;
}

/* An election takes two round trips between voters. If that is longer than the election timeout,
 * other voters begin their own meanwhile. The advice is the default settings, scaled. */
static void warn_of_distance(struct daemon *daemon, uint64_t id, uint32_t round_trip_ms)
{
    const uint32_t election_ms = daemon->cluster.settings.election_ms;
    if (daemon->told_of_distance || 2 * round_trip_ms <= election_ms ||
        !node_has_voter(daemon->node, id) || !node_has_voter(daemon->node, daemon->cluster.id))
        return;
    /* With seven round trips, a loan of the lease also outlasts a commit. */
    const uint32_t advised_ms = roundup(7 * round_trip_ms, 100);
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
    const uint64_t now_ms = uv_now(&daemon->loop);
    if (daemon->stopping)
        return;
    if (now_ms >= daemon->pings_due_ms) {
        daemon->pings_due_ms = now_ms + LIMIT_PING_MS;
        loop__follow_all_members(daemon);
        loop__rekey_advance(daemon);
        sample_round_trips(daemon);
    }
    const uint64_t pause_ms = send_due_pings(daemon, now_ms) - now_ms;
    uv_timer_start(timer, loop__on_ping_timer, MAX(pause_ms, SLACK_MS), 0);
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
    contact->seeks = ping->seeks;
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
