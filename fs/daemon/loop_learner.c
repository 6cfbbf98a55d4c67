/*
 * Which members a learner connects to (rule C15). Nobody connects to a learner, so it must find the
 * leader by itself. It keeps a connection to each voter of its log. That log may be old, so it also
 * dials the voters that other members name in their pings. While no leader pings the learner, it
 * asks for the voters at one address after another: those of its invitation, and those of the
 * members that it does not reach. Another member than the expected one may answer there, as when
 * all have been replaced.
 *
 * If the learner is refused for its key instead, it may have missed a change of the key. Such a
 * refusal is not authenticated, so the learner discards nothing here. It starts over, and that
 * start tries the key on all members.
 */
#include <string.h>

#include "fs/net/peer.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

/* Silence is measured from the moment when a connection is first expected. Otherwise a spare that
 * becomes a voter would think that all learners have long been silent. */
static void expect(struct node_edge_peer *peer, bool is_expected, uint64_t now_ms)
{
    if (is_expected && !peer->heard_ms)
        peer->heard_ms = now_ms;
    else if (!is_expected && !peer->connected)
        peer->heard_ms = 0;
}

/* A learner that has just joined has no log yet. */
static bool knows_voters(const struct daemon *daemon)
{
    for (size_t i = 0; i < daemon->cluster.members_count; i++)
        if (node_has_voter(daemon->node, daemon->cluster.members[i].id))
            return true;
    return false;
}

void loop__choose_connections(struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    const uint64_t now_ms = clock_ms();
    const bool is_learner = cluster_is_learner(cluster);
    const bool wants_all = is_learner && !knows_voters(daemon);
    const bool votes = node_has_voter(daemon->node, cluster->id);
    for (size_t i = 0; i < cluster->members_count; i++) {
        const struct cluster_member *member = &cluster->members[i];
        bool is_expected = votes || !member->learner;
        if (member->id == cluster->id)
            continue;
        if (is_learner) {
            is_expected = wants_all || now_ms < daemon->contacts[i].named_until_ms ||
                          node_has_voter(daemon->node, member->id);
            peers_set_wanted(daemon->peers, member->id, is_expected);
        }
        expect(&daemon->edge_peers[i], is_expected, now_ms);
    }
}

void loop__dial_voter(struct daemon *daemon, uint64_t id)
{
    const struct cluster *cluster = &daemon->cluster;
    if (!cluster_is_learner(cluster) || id == cluster->id || !cluster_member(cluster, id))
        return;
    /* A connection takes three round trips, of which each is shorter than an election timeout. */
    daemon->contacts[cluster_index(cluster, id)].named_until_ms =
        clock_ms() + LIMIT_SILENT_MS + 3 * (uint64_t)cluster->settings.election_ms;
    peers_set_wanted(daemon->peers, id, true);
}

void loop__note_invitation(struct daemon *daemon)
{
    const struct invitation *invitation = &daemon->config->invitation;
    struct cluster *cluster = &daemon->cluster;
    if (!daemon->config->joins || !invitation->number || !cluster_is_learner(cluster))
        return;
    cluster->invited_at_count = invitation->addresses_count;
    for (size_t i = 0; i < invitation->addresses_count; i++)
        peer_address_format(&invitation->addresses[i], cluster->invited_at[i]);
}

void loop__postpone_search(struct daemon *daemon)
{
    daemon->search = (struct search){.due_ms = clock_ms() + LIMIT_SILENT_MS};
}

/* Returns NULL for this node, and for a member that is up, whose pings name the voters anyway. */
static const char *address_at(const struct daemon *daemon, size_t at)
{
    const struct cluster *cluster = &daemon->cluster;
    if (at < cluster->invited_at_count)
        return cluster->invited_at[at];
    at -= cluster->invited_at_count;
    return cluster->members[at].id == cluster->id || daemon->edge_peers[at].up
               ? NULL
               : cluster->members[at].address;
}

static bool reaches_member(const struct daemon *daemon)
{
    for (size_t i = 0; i < daemon->cluster.members_count; i++)
        if (daemon->edge_peers[i].up)
            return true;
    return false;
}

const char loop__lacks_key[] =
    "this learner lacks the key of its cluster, as after a 'lockfs member rekey' in its absence. "
    "Run 'lockfs member add --learner' on a voter, and 'lockfs join' or 'lockfsd --join' here";

void loop__note_refusal(struct daemon *daemon, enum peer_refusal refusal)
{
    if (refusal == PEER_REFUSED_KEY && cluster_is_learner(&daemon->cluster) &&
        !daemon->has_good_key && daemon->search.key == KEY_UNDOUBTED)
        daemon->search.key = KEY_REFUSED;
}

/* A claim that is still held may yet be saved by a voter that comes back. Lockfiles outlast a
 * restart. */
static void doubt_key(struct daemon *daemon)
{
    if (reaches_member(daemon) || node_claims_held(daemon->node) || daemon->drain != DRAIN_NONE)
        return;
    daemon->search.key = KEY_REPORTED;
    if (!daemon->config->invitation.number ||
        data_dir_set_invited(daemon->data_dir.directory, true) != 0) {
        report_error("%s", loop__lacks_key);
        return;
    }
    report_warning("the key of this learner is refused: starting over, to join again if no member "
                   "accepts it");
    daemon->starts_over = true;
    loop__stop(daemon, EXIT_UNAVAILABLE);
}

static void begin_next_round(struct daemon *daemon)
{
    if (!daemon->search.was_answered && !reaches_member(daemon) &&
        daemon->search.key == KEY_UNDOUBTED)
        report_warning(
            "no member of the cluster answers at any address that this learner knows. It "
            "keeps trying. If they have all moved or were replaced, start it with a "
            "new invitation, or use 'lockfs member move' here");
    daemon->search.was_answered = true;
    daemon->search.next = 0;
}

void loop__search_leader(struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    struct search *search = &daemon->search;
    struct peer_address address;
    if (!cluster_is_learner(cluster) || clock_ms() < search->due_ms)
        return;
    if (search->key == KEY_REFUSED)
        doubt_key(daemon);
    for (; search->next < cluster->invited_at_count + cluster->members_count; search->next++) {
        const char *text = address_at(daemon, search->next);
        if (text && peer_address_parse(text, &address, NULL, 0) == 0) {
            search->next += peers_ask(daemon->peers, &address);
            return;
        }
    }
    begin_next_round(daemon);
}
