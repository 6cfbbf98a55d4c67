/*
 * Decides which members a learner connects to (rule C15). Nobody connects to a learner, so it must
 * find the leader itself.
 *
 * It keeps a connection to each voter in its log. That log may be old, so it also dials the voters
 * that other members name in their pings. While no leader pings it, it asks for the list of voters
 * at one address after another: those in its join token, and those of the members that it cannot
 * reach. Any member may answer there, since the expected one may have been replaced.
 *
 * If its key is refused, the learner may have missed a key change. Such a refusal is not
 * authenticated, so the learner discards nothing yet. It restarts, and tests the key on all members
 * during startup.
 */
#include "membership_internal.h"

/* Starts or stops measuring how long a peer has been silent. The measurement starts when a
 * connection to the peer is first expected, and stops when the peer is neither connected nor
 * expected to be. Learners connect only to voters, so a newly promoted spare would otherwise think
 * that all learners have been down for a long time. */
static void expect(struct node_io_peer *peer, bool is_expected, uint64_t now_ms)
{
    if (is_expected && !peer->heard_ms)
        peer->heard_ms = now_ms;
    else if (!is_expected && !peer->connected)
        peer->heard_ms = 0;
}

void membership__choose_connections(struct membership *membership)
{
    const uint64_t now_ms = read_clock_ms(membership);
    const bool is_learner = cluster_is_learner(&membership->cluster);
    /* A learner that has just joined has no log that lists the voters, so it connects to all
     * members that it knows. */
    const bool wants_all = is_learner && !membership__count_voters(membership);
    const bool votes = is_voter(membership, membership->cluster.id);
    for (const struct member *member = membership->members; member < members_end(membership);
         member++) {
        bool is_expected = votes || !member->stored->learner;
        if (member->id == membership->cluster.id)
            continue;
        if (is_learner) {
            is_expected =
                wants_all || now_ms < member->named_until_ms || is_voter(membership, member->id);
            membership->io->set_wanted(membership->peers, member->id, is_expected);
        }
        expect(member->peer, is_expected, now_ms);
    }
}

void membership__dial_voter(struct membership *membership, uint64_t id)
{
    struct member *member = membership__find(membership, id);
    if (!cluster_is_learner(&membership->cluster) || id == membership->cluster.id || !member)
        return;
    /* Allow time to connect, which takes three round trips, each shorter than an election
     * timeout. */
    member->named_until_ms = read_clock_ms(membership) + LIMIT_SILENT_MS +
                             3 * (uint64_t)membership->cluster.settings.election_ms;
    membership->io->set_wanted(membership->peers, id, true);
}

void membership__postpone_search(struct membership *membership)
{
    membership->search = (struct search){.due_ms = read_clock_ms(membership) + LIMIT_SILENT_MS};
}

/* Returns the address at position `at` in the search order: first the join token's addresses, then
 * the members' addresses. Returns NULL for this node, and for a member that is up, because that
 * member's pings list the voters anyway. */
static const char *address_at(const struct membership *membership, size_t at)
{
    if (at < membership->cluster.invited_at_count)
        return membership->cluster.invited_at[at];
    const struct member *member = &membership->members[at - membership->cluster.invited_at_count];
    return member->id == membership->cluster.id || member->peer->up ? NULL
                                                                    : member->stored->address;
}

static bool reaches_member(const struct membership *membership)
{
    for (const struct member *member = membership->members; member < members_end(membership);
         member++)
        if (member->peer->up)
            return true;
    return false;
}

const char membership__lacks_key[] =
    "this learner lacks the key of its cluster, probably because it was down during 'lockfs member "
    "rekey'. Run 'lockfs member add --learner' on a voter, then 'lockfs join' or 'lockfsd --join' "
    "here";

void membership__note_other_key(struct membership *membership)
{
    if (cluster_is_learner(&membership->cluster) && !membership->has_good_key &&
        membership->search.key == KEY_UNDOUBTED)
        membership->search.key = KEY_REFUSED;
}

bool membership_doubts_key(const struct membership *membership)
{
    return membership->search.key == KEY_REFUSED;
}

/* Restarts the daemon to test a key that a member has refused. The restart is put off while this
 * node holds locks, because it could keep them if a voter came back. Lockfiles do not count, since
 * they survive a restart. */
static void doubt_key(struct membership *membership)
{
    if (reaches_member(membership) || node_claims_held(membership->node) ||
        membership->drain != DRAIN_NOT_BEGUN)
        return;
    membership->search.key = KEY_REPORTED;
    if (!membership->config.join_token->number ||
        change_data(membership, MEMBERSHIP_MARK_INVITED) != 0) {
        membership__report(membership, MEMBERSHIP_ERROR, "%s", membership__lacks_key);
        return;
    }
    membership__report(
        membership, MEMBERSHIP_WARNING,
        "the key of this learner is refused: starting over, to join again if no member accepts it");
    membership__start_over(membership);
}

static void begin_next_round(struct membership *membership)
{
    if (!membership->search.was_answered && !reaches_member(membership) &&
        membership->search.key == KEY_UNDOUBTED)
        membership__report(membership, MEMBERSHIP_WARNING,
                           "no member of the cluster answers at any address that this learner "
                           "knows; still trying. If they have all moved or were replaced, start it "
                           "with a new join token, or use 'lockfs member move' here");
    membership->search.was_answered = true;
    membership->search.next = 0;
}

void membership__search_leader(struct membership *membership)
{
    const struct cluster *cluster = &membership->cluster;
    struct search *search = &membership->search;
    struct peer_address address;
    if (!cluster_is_learner(cluster) || read_clock_ms(membership) < search->due_ms)
        return;
    if (search->key == KEY_REFUSED)
        doubt_key(membership);
    for (; search->next < cluster->invited_at_count + cluster->members_count; search->next++) {
        const char *text = address_at(membership, search->next);
        if (text && peer_address_parse(text, &address, NULL, 0) == 0) {
            search->next += membership->io->ask(membership->peers, &address);
            return;
        }
    }
    begin_next_round(membership);
}
