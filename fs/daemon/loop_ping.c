/* The ping timer, and what this node learns from the pings of other members. */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "fs/net/peer.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

/* Returns when the next ping is due. */
static uint64_t send_due_pings(struct daemon *daemon, uint64_t now_ms)
{
    uint64_t next_ms = daemon->pings_due_ms;
    for (size_t i = 0; i < daemon->cluster.members_count; i++) {
        struct contact *contact = &daemon->contacts[i];
        if (now_ms >= contact->ping_due_ms) {
            loop__ping_at(daemon, i);
            contact->ping_due_ms = daemon->pings_due_ms;
            daemon->turn_end_wanted = true;
        }
        next_ms = MIN(next_ms, contact->ping_due_ms);
    }
    return next_ms;
}

/* An election takes two round trips between voters. If that is longer than the election timeout,
 * other voters begin competing elections meanwhile. The advice is the default settings, scaled. */
static void warn_of_distance(struct daemon *daemon, uint64_t id, uint32_t round_trip_ms)
{
    const uint32_t election_ms = daemon->cluster.settings.election_ms;
    if (daemon->warned_of_distance || 2 * round_trip_ms <= election_ms ||
        !node_has_voter(daemon->node, id) || !node_has_voter(daemon->node, daemon->cluster.id))
        return;
    /* With seven round trips, a loan of the lease also outlasts a commit. */
    const uint32_t advised_ms = roundup(7 * round_trip_ms, 100);
    daemon->warned_of_distance = true;
    report_warning("a round trip to node %s takes %" PRIu32 " ms, more than half of --election-ms "
                   "%" PRIu32 ": when the leader fails, elections may take so long that claims are "
                   "lost. This cluster needs --election-ms %" PRIu32 " --ttl %" PRIu32
                   ", given when it begins or with --restore, and --op-timeout %" PRIu32
                   " on every machine",
                   cluster_name(&daemon->cluster, id).text, round_trip_ms, election_ms, advised_ms,
                   advised_ms * (CONFIG_TTL_MS_DEFAULT / CONFIG_ELECTION_MS_DEFAULT) / 1000,
                   advised_ms * (CONFIG_OP_TIMEOUT_MS_DEFAULT / CONFIG_ELECTION_MS_DEFAULT) / 1000);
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

/* A date must be wrong at two checks in a row, because clocks that are all set at once disagree
 * until their pings have arrived. */
static void warn_of_dates(struct daemon *daemon, uint64_t now_ms)
{
    enum { REPEAT_MS = 3600 * 1000 };
    for (size_t i = 0; i < daemon->cluster.members_count; i++) {
        struct contact *contact = &daemon->contacts[i];
        const uint64_t id = daemon->cluster.members[i].id;
        const int64_t error_s = node_date_error_s(daemon->node, id);
        if (!error_s) {
            contact->date_warning_ms =
                MAX(contact->date_warning_ms, now_ms + 3 * LIMIT_PING_MS / 2);
        } else if (now_ms >= contact->date_warning_ms) {
            contact->date_warning_ms = now_ms + REPEAT_MS;
            report_warning("the clock of node %s is %" PRId64
                           " s %s the voters' median, so that node runs no job with --once-per. "
                           "'lockfs doctor' tells more",
                           cluster_name(&daemon->cluster, id).text, MAX(error_s, -error_s),
                           error_s > 0 ? "ahead of" : "behind");
        }
    }
}

static void collect_digest(struct daemon *daemon)
{
    struct node_event event = {.type = NODE_EVENT_DIGEST, .digest.index = daemon->digester.index};
    if (!digester_take(&daemon->digester, &event.digest.value))
        return;
    loop__step(daemon, &event);
    daemon->turn_end_wanted = true;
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
        loop__search_leader(daemon);
        loop__watch_majority(daemon);
        loop__rekey_advance(daemon);
        sample_round_trips(daemon);
        warn_of_dates(daemon, now_ms);
        collect_digest(daemon);
    }
    const uint64_t pause_ms = send_due_pings(daemon, now_ms) - now_ms;
    uv_timer_start(timer, loop__on_ping_timer, MAX(pause_ms, PING_SLACK_MS), 0);
}

/* Takes in a voter that another member has named. Its address is used only if that voter is neither
 * connected nor has sent anything lately. */
static void take_contact(struct daemon *daemon, const struct peer_contact *contact)
{
    const struct cluster *cluster = &daemon->cluster;
    if (cluster_is_learner(cluster) && contact->id && contact->identity &&
        !cluster_member(cluster, contact->id) && !node_member_has_left(daemon->node, contact->id)) {
        struct cluster_member member = {.id = contact->id, .identity = contact->identity};
        strcpy(member.address, contact->address);
        loop__add_member(daemon, &member);
    }
    if (contact->id == cluster->id || !cluster_member(cluster, contact->id))
        return;
    const struct node_edge_peer *peer = &daemon->edge_peers[cluster_index(cluster, contact->id)];
    if (!peer->connected && clock_ms() >= peer->heard_ms + LIMIT_SILENT_MS)
        loop__move_member(daemon, contact->id, contact->address);
    loop__dial_voter(daemon, contact->id);
}

void loop__take_voters(struct daemon *daemon, struct span said)
{
    struct peer_ping ping;
    if (daemon->stopping || !peer_decode_ping(said, &ping) || !ping.contacts_count)
        return;
    for (size_t i = 0; i < ping.contacts_count; i++)
        take_contact(daemon, &ping.contacts[i]);
    daemon->search.due_ms = clock_ms() + LIMIT_SILENT_MS;
    daemon->search.was_answered = true;
}

/* Takes in the keys and voters that a ping names. Pings of learners are not trusted with these. */
static void take_advice(struct daemon *daemon, uint64_t from, const struct peer_ping *ping)
{
    for (size_t i = 0; i < ping->contacts_count; i++)
        take_contact(daemon, &ping->contacts[i]);
    loop__dial_voter(daemon, ping->leader);
    if (ping->leader == from)
        loop__postpone_search(daemon);
    if (ping->offer.number && loop__rekey_take_offer(daemon, &ping->offer))
        loop__ping(daemon, from);
    loop__rekey_adopt(daemon, ping->key);
}

void loop__on_ping(void *context, uint64_t from, const struct peer_ping *ping)
{
    struct daemon *daemon = context;
    const size_t at = cluster_index(&daemon->cluster, from);
    const uint64_t applied = loop__applied_index(daemon);
    struct contact *contact = &daemon->contacts[at];
    if (daemon->stopping)
        return;
    daemon->edge_peers[at].heard_ms = clock_ms();
    daemon->edge_peers[at].behind = applied > ping->applied ? applied - ping->applied : 0;
    daemon->edge_peers[at].disk = ping->disk;
    daemon->edge_peers[at].date_ms = ping->date_ms;
    daemon->edge_peers[at].dated_ms = ping->date_ms ? daemon->edge_peers[at].heard_ms : 0;
    const bool has_new_key = ping->newest_key > contact->newest_key;
    contact->newest_key = ping->newest_key;
    contact->seeks = ping->seeks;
    contact->leader = cluster_is_learner(&daemon->cluster) ? ping->leader : 0;
    /* While the member answers at its old address, the new one is that of a copy. */
    if (contact->announced_address[0] && !peers_is_connected(daemon->peers, from)) {
        loop__move_member(daemon, from, contact->announced_address);
        contact->announced_address[0] = '\0';
    }
    node_note_stuck(daemon->node, from, &ping->stuck, clock_ms());
    if (!daemon->cluster.members[at].learner)
        take_advice(daemon, from, ping);
    if (has_new_key)
        loop__rekey_advance(daemon);
}
