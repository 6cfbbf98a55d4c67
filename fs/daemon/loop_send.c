/* Everything that this node sends to other members: pings, Raft messages and session messages. */
#include <assert.h>
#include <string.h>

#include "fs/net/peer.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "fs/wire/peer_codec.h"
#include "loop_internal.h"

static_assert((int)PEER_PING_CONTACTS == (int)RAFT_VOTERS_MAX, "membership/peer_ping.h");

/* Pings */

uint64_t loop__applied_index(const struct daemon *daemon)
{
    uint64_t index;
    uint64_t term;
    node_get_applied(daemon->node, &index, &term);
    return index;
}

static bool seeks_member(const struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    for (size_t i = 0; i < cluster->members_count; i++) {
        const struct node_edge_peer *peer = &daemon->edge_peers[i];
        if (peer->learner)
            continue;
        const uint64_t leader = daemon->contacts[i].leader;
        if (peer->up ? leader && !cluster_member(cluster, leader) : peer->heard_ms != 0)
            return true;
    }
    return false;
}

static void add_contacts(const struct daemon *daemon, struct peer_ping *ping)
{
    const struct cluster *cluster = &daemon->cluster;
    for (size_t i = 0; i < cluster->members_count; i++)
        if ((daemon->edge_peers[i].up || cluster->members[i].id == cluster->id) &&
            node_has_voter(daemon->node, cluster->members[i].id)) {
            struct peer_contact *contact = &ping->contacts[ping->contacts_count++];
            contact->id = cluster->members[i].id;
            contact->identity = cluster->members[i].identity;
            strcpy(contact->address, cluster->members[i].address);
        }
}

void loop__ping_at(struct daemon *daemon, size_t at)
{
    const struct cluster *cluster = &daemon->cluster;
    char buffer[PEER_PING_BYTES];
    if (!peers_is_connected(daemon->peers, cluster->members[at].id))
        return;
    struct peer_ping ping = {.applied = loop__applied_index(daemon),
                             .key = cluster->keys.items[0].number,
                             .newest_key = peer_keys_newest(&cluster->keys),
                             .disk = node_disk_health(daemon->node),
                             .date_ms = clock_wall_ms(),
                             .stuck = node_stuck_members(daemon->node),
                             .offer = loop__rekey_offer(daemon, &cluster->members[at]),
                             .seeks = seeks_member(daemon)};
    if (cluster->members[at].learner)
        ping.leader = node_leader(daemon->node);
    if (!cluster_is_learner(cluster) && (daemon->contacts[at].seeks || !daemon->edge_peers[at].up))
        add_contacts(daemon, &ping);
    const struct span bytes = {buffer, peer_encode_ping(&ping, buffer)};
    peers_send(daemon->peers, cluster->members[at].id, &bytes, 1);
}

void loop__ping(struct daemon *daemon, uint64_t to)
{
    for (size_t i = 0; daemon->peers && i < daemon->cluster.members_count; i++)
        if (!to || daemon->cluster.members[i].id == to)
            loop__ping_at(daemon, i);
    daemon->turn_end_wanted = true;
}

/* Nine tenths of a ping's bytes on the wire are packet overhead. So a ping shares the packet of a
 * lease renewal or its answer if it can, and the timer then waits a little longer, for the next
 * such packet. */
void loop__piggyback_ping(struct daemon *daemon, size_t at)
{
    const uint64_t now_ms = uv_now(&daemon->loop);
    struct contact *contact = &daemon->contacts[at];
    if (now_ms < contact->piggybacked_ms + LIMIT_PING_MS - PING_SLACK_MS)
        return;
    loop__ping_at(daemon, at);
    contact->piggybacked_ms = now_ms;
    contact->ping_due_ms = now_ms + LIMIT_PING_MS + PING_SLACK_MS;
}

void loop__answer_with_voters(const struct daemon *daemon, struct peer_answer *answer)
{
    static char said[PEER_PING_BYTES];
    static_assert(sizeof said <= LIMIT_PEER_CARRIED_BYTES, "it fits into an answer");
    struct peer_ping ping = {.applied = 0};
    add_contacts(daemon, &ping);
    answer->refusal = PEER_WELCOME;
    answer->welcome.carried = (struct span){said, peer_encode_ping(&ping, said)};
}

/* Raft and sessions */

/* Counts this start and announces it, before peers get any message that they rely on. Returns
 * false if it could not be stored. */
static bool announce_start(struct daemon *daemon)
{
    if (loop__count_start(daemon) != 0)
        return false;
    peers_reconnect(daemon->peers);
    for (size_t i = 0; i < daemon->cluster.members_count; i++)
        daemon->contacts[i].held_back = (struct raft_message){.to = daemon->edge_peers[i].id};
    return true;
}

static void announce_generation(struct daemon *daemon)
{
    for (size_t i = 0; i < daemon->cluster.members_count; i++)
        daemon->contacts[i].assessment = (struct assessment){.kind = ASSESSMENT_NONE};
    if (!announce_start(daemon))
        loop__stop(daemon, EXIT_FAILED);
}

/* The position while entries are added to a message. */
struct adding {
    struct daemon *daemon;
    uint64_t next;
};

static bool add_entry(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                      size_t len)
{
    struct adding *adding = context;
    char head[CODEC_PEER_ENTRY_BYTES];
    size_t head_len = codec_encode_entry(term, type, (uint32_t)len, head);
    assert(index == adding->next);
    peers_add(adding->daemon->peers, (struct span){head, head_len});
    peers_add(adding->daemon->peers, (struct span){data, len});
    adding->next++;
    return true;
}

/* Adds entries to the message, from memory or else from disk. Returns false if one cannot be
 * read. */
static bool add_entries(struct daemon *daemon, uint64_t first, uint32_t count)
{
    struct adding adding = {.daemon = daemon, .next = first};
    char buffer[LIMIT_COMMAND_BYTES];
    while (adding.next < first + count) {
        size_t len;
        uint64_t term;
        uint32_t type;
        uint64_t from = adding.next;
        if (node_copy_entry(daemon->node, from, buffer, &len, &term, &type)) {
            add_entry(&adding, from, term, type, buffer, len);
            continue;
        }
        uint64_t last = from;
        while (last + 1 < first + count &&
               !node_copy_entry(daemon->node, last + 1, buffer, &len, &term, &type))
            last++;
        int error = wal_read(daemon->wal, from, last, add_entry, &adding, daemon->message,
                             sizeof daemon->message);
        if (error || adding.next != last + 1) {
            report_error("%s", error ? daemon->message : "the log lacks an entry");
            return false;
        }
    }
    return true;
}

static void send_append(struct daemon *daemon, const struct raft_message *message)
{
    char head[CODEC_PEER_HEADER_BYTES];
    size_t len = codec_encode_message(message, head);
    if (!peers_begin(daemon->peers, message->to))
        return;
    peers_add(daemon->peers, (struct span){head, len});
    if (add_entries(daemon, message->append.prev_index + 1, message->append.count))
        peers_commit(daemon->peers);
    else
        peers_cancel(daemon->peers);
}

/* Sends nothing beyond the end of the snapshot, or if a newer one has replaced it. The node will
 * then ask to send the newer one. */
static void send_chunk(struct daemon *daemon, const struct raft_message *message)
{
    static char chunk[RAFT_CHUNK_BYTES_MAX];
    char head[CODEC_PEER_HEADER_BYTES];
    struct raft_message filled = *message;
    size_t len;
    bool done;
    if (!daemon->snapshots ||
        snapshot_read(daemon->snapshots, message->snapshot.index, message->snapshot.offset, chunk,
                      message->snapshot.bytes, &len, &done) != 0)
        return;
    filled.snapshot.bytes = (uint32_t)len;
    filled.snapshot.done = done;
    const struct span parts[] = {{head, codec_encode_message(&filled, head)}, {chunk, len}};
    peers_send(daemon->peers, message->to, parts, 2);
}

void loop__send(struct daemon *daemon, const struct raft_message *message)
{
    char head[CODEC_PEER_HEADER_BYTES];
    /* The member may have left before this node's Raft core has learned that. */
    if (!daemon->peers || !cluster_member(&daemon->cluster, message->to))
        return;
    if (!node_is_only_voter(daemon->node))
        daemon->participation.had_other_voters = true;
    if (participation_begin_announcing(&daemon->participation, message))
        announce_generation(daemon);
    if (!participation_may_send(&daemon->participation, message, daemon->step_ns / 1000000))
        return;
    const bool is_pre_vote =
        message->type == RAFT_MESSAGE_PRE_VOTE || message->type == RAFT_MESSAGE_PRE_VOTE_REPLY;
    /* A pre-vote promises nothing. */
    if (!daemon->start_is_counted && !is_pre_vote)
        announce_start(daemon);
    if (message->type == RAFT_MESSAGE_APPEND && message->append.count > 0) {
        send_append(daemon, message);
        return;
    }
    if (message->type == RAFT_MESSAGE_SNAPSHOT && message->snapshot.bytes > 0) {
        send_chunk(daemon, message);
        return;
    }
    struct raft_message *held_back = &loop__contact_of(daemon, message->to)->held_back;
    if (held_back->to) {
        *held_back = *message;
        return;
    }
    const struct span part = {head, codec_encode_message(message, head)};
    peers_send(daemon->peers, message->to, &part, 1);
}

void loop__send_session(struct daemon *daemon, uint64_t to, struct span bytes)
{
    if (!daemon->peers || !participation_is_allowed(&daemon->participation))
        return;
    peers_send(daemon->peers, to, &bytes, 1);
    if (cluster_member(&daemon->cluster, to))
        loop__piggyback_ping(daemon, cluster_index(&daemon->cluster, to));
}

bool loop__is_alive(const struct node_edge_peer *peer, uint64_t now_ms)
{
    return now_ms < peer->heard_ms + LIMIT_SILENT_MS;
}

/* There may be a thousand learners, so their status is not updated in every turn. */
void loop__peers_flush(struct daemon *daemon)
{
    const uint64_t now_ms = daemon->step_ns / 1000000;
    const bool are_learners_due = now_ms >= daemon->learners_due_ms;
    if (!daemon->peers)
        return;
    peers_flush(daemon->peers);
    if (are_learners_due)
        daemon->learners_due_ms = now_ms + LIMIT_LEARNERS_STALE_MS;
    for (size_t i = 0; i < daemon->cluster.members_count; i++) {
        struct node_edge_peer *peer = &daemon->edge_peers[i];
        const struct contact *contact = &daemon->contacts[i];
        if (peer->learner && !are_learners_due)
            continue;
        peer->connected = peers_is_connected(daemon->peers, peer->id);
        peer->up = peer->connected && loop__is_alive(peer, now_ms);
        peer->refusal =
            contact->refused_by_us[0] ? contact->refused_by_us : contact->refused_by_them;
    }
}
