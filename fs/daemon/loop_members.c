/*
 * Members of the cluster that come, move and go. The lock table has a record of each. The file
 * `cluster` and the connections follow those records.
 *
 * The address in a record is only the first one that is tried. Later the address in the member's
 * own hellos counts, so a member can move without a majority.
 */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "fs/net/peer.h"
#include "fs/os/report.h"
#include "loop_internal.h"

struct contact *loop__contact_of(struct daemon *daemon, uint64_t member)
{
    return &daemon->contacts[cluster_index(&daemon->cluster, member)];
}

void loop__note_members(struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    daemon->learners_due_ms = 0;
    for (size_t i = 0; i < cluster->members_count; i++) {
        struct node_edge_peer *peer = &daemon->edge_peers[i];
        peer->id = cluster->members[i].id;
        peer->address = cluster->members[i].address;
        peer->identity = cluster->members[i].identity;
        peer->learner = cluster->members[i].learner;
    }
    for (size_t i = cluster->members_count; i < LIMIT_MEMBERS && daemon->edge_peers[i].id; i++)
        daemon->edge_peers[i] = (struct node_edge_peer){.id = 0};
}

#define SHIFT(list, to, from, count) memmove(&(list)[to], &(list)[from], (count) * sizeof *(list))

/* Shifts the members from the index `from` on to the index `to`. */
static void shift(struct daemon *daemon, size_t to, size_t from)
{
    const size_t count = daemon->cluster.members_count - from;
    SHIFT(daemon->cluster.members, to, from, count);
    SHIFT(daemon->edge_peers, to, from, count);
    SHIFT(daemon->contacts, to, from, count);
    daemon->cluster.members_count = to + count;
}

static void forget(struct daemon *daemon, size_t at)
{
    report_info("node %s is no longer a member",
                cluster_name(&daemon->cluster, daemon->cluster.members[at].id).text);
    loop__keep_counts(daemon, daemon->cluster.members[at].id);
    peers_disconnect(daemon->peers, daemon->cluster.members[at].id);
    shift(daemon, at, at + 1);
    loop__note_members(daemon);
    loop__store_cluster_later(daemon);
}

int loop__peer_endpoint(const struct cluster_member *member, struct peer_endpoint *ret_option,
                        char *message, size_t size)
{
    *ret_option = (struct peer_endpoint){.id = member->id, .learner = member->learner};
    if (!member->learner)
        return peer_address_parse(member->address, &ret_option->address, message, size);
    memcpy(ret_option->address.host, member->address, strnlen(member->address, PEER_HOST_BYTES));
    return 0;
}

/* After a failure this is tried again by loop__follow_all_members(). */
void loop__add_member(struct daemon *daemon, const struct cluster_member *member)
{
    struct cluster *cluster = &daemon->cluster;
    struct peer_endpoint option;
    const size_t at = cluster_lower_bound(cluster, member->id);
    if (cluster->members_count == LIMIT_MEMBERS ||
        loop__peer_endpoint(member, &option, NULL, 0) != 0 ||
        peers_connect(daemon->peers, &option) != 0)
        return;
    shift(daemon, at + 1, at);
    cluster->members[at] = *member;
    daemon->edge_peers[at] = (struct node_edge_peer){.id = member->id};
    daemon->contacts[at] = (struct contact){.newest_key = 0};
    loop__note_members(daemon);
    loop__store_cluster_later(daemon);
}

static void note_names(struct daemon *daemon)
{
    for (size_t i = 0; i < daemon->cluster.members_count; i++) {
        struct cluster_member *member = &daemon->cluster.members[i];
        const char *name = lock_table_member_name(node_table(daemon->node), member->id);
        if (!name || strcmp(name, member->name.text) == 0)
            continue;
        strcpy(member->name.text, name);
        if (member->id != daemon->cluster.id)
            peers_set_name(daemon->peers, member->id, name);
    }
}

/* Forgets the members that have left, and connects to those with ids below `below`. */
static void follow(struct daemon *daemon, uint64_t below)
{
    const struct cluster *cluster = &daemon->cluster;
    const bool learns = cluster_is_learner(cluster);
    struct member_view record = {.id = 0};
    if (!daemon->peers || daemon->stopping)
        return;
    for (size_t i = cluster->members_count; i-- > 0;)
        if (cluster->members[i].id != cluster->id &&
            node_member_has_left(daemon->node, cluster->members[i].id))
            forget(daemon, i);
    while (lock_table_next_member(node_table(daemon->node), record.id, &record) &&
           record.id < below) {
        struct cluster_member member = {
            .id = record.id, .identity = record.identity, .learner = record.learner};
        strcpy(member.address, record.address);
        if (!cluster_member(cluster, record.id) && !(learns && record.learner))
            loop__add_member(daemon, &member);
    }
    note_names(daemon);
    loop__choose_connections(daemon);
}

/* A member that has just joined does not listen yet, and will connect to this node when it does. So
 * a later member is not dialled here, except by a learner, to which nobody connects. */
void loop__follow_members(struct daemon *daemon)
{
    const uint64_t changes = lock_table_member_changes(node_table(daemon->node));
    if (changes != daemon->member_changes)
        follow(daemon, cluster_is_learner(&daemon->cluster) ? UINT64_MAX : daemon->cluster.id);
    daemon->member_changes = changes;
}

void loop__follow_all_members(struct daemon *daemon)
{
    follow(daemon, UINT64_MAX);
}

/* Addresses */

static const char *unmapped(const char *host)
{
    static const char mapped[] = "::ffff:"; /* as an IPv6 socket shows an IPv4 address */
    const bool is_mapped = strncmp(host, mapped, strlen(mapped)) == 0 && strchr(host, '.');
    return is_mapped ? host + strlen(mapped) : host;
}

void loop__host_of(const char *from, char ret_address[CLUSTER_ADDRESS_BYTES])
{
    snprintf(ret_address, CLUSTER_ADDRESS_BYTES, "%s", unmapped(from));
}

bool loop__address_of(const char *said, const char *from, char ret_address[CLUSTER_ADDRESS_BYTES])
{
    struct peer_address address;
    if (peer_address_parse(said, &address, NULL, 0) != 0)
        return false;
    if (peer_address_is_any(&address))
        snprintf(address.host, sizeof address.host, "%s", unmapped(from));
    peer_address_format(&address, ret_address);
    return address.port && peer_address_parse(ret_address, &address, NULL, 0) == 0;
}

void loop__choose_listen_address(const struct peer_address *other, uint16_t port,
                                 char ret_listen[CLUSTER_ADDRESS_BYTES])
{
    struct peer_address address = *other;
    address.port = port;
    if (!peer_address_is_loopback(other))
        strcpy(address.host, strchr(other->host, ':') ? "::" : "0.0.0.0");
    peer_address_format(&address, ret_listen);
}

void loop__move_member(struct daemon *daemon, uint64_t id, const char *address)
{
    struct cluster_member *member = &daemon->cluster.members[cluster_index(&daemon->cluster, id)];
    struct peer_endpoint option = {.id = id};
    assert(id != daemon->cluster.id);
    if (member->learner || strcmp(member->address, address) == 0 ||
        peer_address_parse(address, &option.address, NULL, 0) != 0 || !option.address.port)
        return;
    report_info("node %s has moved from %s to %s", cluster_name(&daemon->cluster, id).text,
                member->address, address);
    peer_address_format(&option.address, member->address);
    peers_move(daemon->peers, &option);
    loop__store_cluster_later(daemon);
}

/* Metrics */

static void add_counts(struct peer_counts *sum, const struct peer_counts *counts)
{
    sum->writes += counts->writes;
    sum->connects += counts->connects;
    sum->messages_dropped += counts->messages_dropped;
    sum->messages_sent += counts->messages_sent;
    sum->messages_received += counts->messages_received;
    sum->bytes_sent += counts->bytes_sent;
    sum->bytes_received += counts->bytes_received;
}

void loop__keep_counts(struct daemon *daemon, uint64_t id)
{
    struct peer_status status;
    for (size_t i = 0; peers_get_status(daemon->peers, i, &status); i++)
        if (status.id == id)
            add_counts(&daemon->former_peers, &status.counts);
}

void loop__count_peers(struct daemon *daemon)
{
    struct peer_counts sum = daemon->former_peers;
    struct peer_status status;
    if (!daemon->peers)
        return;
    for (size_t i = 0; peers_get_status(daemon->peers, i, &status); i++) {
        add_counts(&sum, &status.counts);
        /* A node that has left may still be connected. */
        if (cluster_member(&daemon->cluster, status.id))
            daemon->edge_peers[cluster_index(&daemon->cluster, status.id)].round_trip_us =
                status.round_trip.smoothed_us;
    }
    daemon->counts.peer_writes = sum.writes;
    daemon->counts.peer_connects = sum.connects;
    daemon->counts.peer_messages_dropped = sum.messages_dropped;
    daemon->counts.peer_messages_sent = sum.messages_sent;
    daemon->counts.peer_messages_received = sum.messages_received;
    daemon->counts.peer_bytes_sent = sum.bytes_sent;
    daemon->counts.peer_bytes_received = sum.bytes_received;
}
