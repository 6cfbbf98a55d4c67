/*
 * Decides which members vote, by choosing the next configuration change from the current list of
 * members (rules C15 and C23). A spare is a member that may vote but currently does not. A member
 * is ready if it answers and has caught up, and unstable if it has recently gone down or come back.
 * Voters are spread over zones, so that the cluster survives the loss of any one zone if there are
 * enough zones.
 *
 * The number of voters is kept odd, because one more would enlarge the quorum without tolerating
 * another failure. Moving a vote takes two changes. The number is even in between, from which any
 * leader can tell that the second change is due.
 */
#include "members.h"

/* Counts members by zone. More zones than RAFT_VOTERS_MAX would change no decision, and are
 * ignored. */
struct zones {
    size_t count;
    uint64_t names[RAFT_VOTERS_MAX];
    size_t members[RAFT_VOTERS_MAX];
};

struct census {
    size_t voters;
    size_t ready;    /* voters that are ready */
    size_t stay;     /* voters that are not to leave the cluster */
    size_t yielding; /* voters that are stopping or down */
    size_t well;     /* voters that are ready and MEMBER_STAYS */
    size_t spares;   /* spares that could be promoted now */
    /* Three counts of members per zone. `keeping` counts the voters that keep their votes.
     * `present` also counts the spares that are ready, and `expected` also the members that may be
     * back soon. */
    struct zones keeping;
    struct zones present;
    struct zones expected;
};

static bool yields(const struct member *member)
{
    return member->wanted == MEMBER_STOPS || member->wanted == MEMBER_IS_DOWN;
}

static bool may_promote(const struct member *member)
{
    return member->role == MEMBER_NONVOTER && member->ready && member->wanted == MEMBER_STAYS;
}

static bool keeps_vote(const struct member *member)
{
    return member->role == MEMBER_VOTER && member->wanted != MEMBER_LEAVES && !yields(member);
}

/* Whether a voter or spare can be expected to be available, now or after a reboot. */
static bool is_expected(const struct member *member)
{
    return member->wanted == MEMBER_STAYS || member->wanted == MEMBER_STOPS ||
           (member->wanted == MEMBER_IS_DOWN && member->unstable);
}

/* Zones */

static size_t place_of(const struct zones *zones, uint64_t zone)
{
    size_t at = 0;
    while (at < zones->count && zones->names[at] != zone)
        at++;
    return at;
}

static void add_to_zone(struct zones *zones, uint64_t zone)
{
    const size_t at = place_of(zones, zone);
    if (at == RAFT_VOTERS_MAX)
        return;
    zones->count += at == zones->count;
    zones->names[at] = zone;
    zones->members[at]++;
}

static size_t voters_beside(const struct census *census, const struct member *member)
{
    const size_t at = place_of(&census->keeping, member->zone);
    return at < census->keeping.count ? census->keeping.members[at] : 0;
}

/* Returns the largest odd number of voters that can be chosen from these members so that a quorum
 * survives the loss of any zone; 0 if there is none. */
static size_t most_that_survive(const struct zones *zones)
{
    for (size_t voters = RAFT_VOTERS_MAX; voters > 1; voters -= 2) {
        size_t usable = 0;
        for (size_t at = 0; at < zones->count; at++)
            usable += zones->members[at] < voters / 2 ? zones->members[at] : voters / 2;
        if (usable >= voters)
            return voters;
    }
    return 0;
}

/* Returns the largest number of voters with which the cluster survives the loss of any zone, or
 * RAFT_VOTERS_MAX if no number achieves that. If the members that are up do not suffice, those that
 * are expected back count too. Otherwise the reboot of a zone's only node would cause promotions
 * that its return would undo. */
static size_t voters_max(const struct census *census)
{
    size_t most = most_that_survive(&census->present);
    if (!most)
        most = most_that_survive(&census->expected);
    return most ? most : RAFT_VOTERS_MAX;
}

/* Candidates for a change */

static struct census take_census(const struct member *members, size_t count)
{
    struct census census = {.voters = 0};
    for (const struct member *member = members; member < members + count; member++) {
        const bool votes = member->role == MEMBER_VOTER;
        census.voters += votes;
        census.ready += votes && member->ready;
        census.stay += votes && member->wanted != MEMBER_LEAVES;
        census.yielding += votes && yields(member);
        census.well += votes && member->ready && member->wanted == MEMBER_STAYS;
        census.spares += may_promote(member);
        if (keeps_vote(member))
            add_to_zone(&census.keeping, member->zone);
        if (keeps_vote(member) || may_promote(member))
            add_to_zone(&census.present, member->zone);
        if (keeps_vote(member) || is_expected(member))
            add_to_zone(&census.expected, member->zone);
    }
    return census;
}

/* Whether the remaining voters would have a quorum of ready members without this one. */
static bool is_dispensable(const struct census *census, const struct member *voter)
{
    return census->ready - voter->ready > (census->voters - 1) / 2;
}

/* The best candidate for each kind of change, or NULL. */
struct choice {
    /* A leaving non-voter, or a leaving voter that is not ready and is safe to remove. */
    const struct member *unused;
    const struct member *leaving; /* a live voter that is leaving, and safe to remove */
    const struct member *added;   /* a new member that is not in the Raft configuration yet */
    /* The spare to promote: from the zone with the fewest voters, preferably one that replaces a
     * member. */
    const struct member *spare;
    /* A voter that is stopping or down: preferably an unresponsive one, and the leader only as a
     * last resort. */
    const struct member *yielding;
    const struct member *silent;  /* any voter that is not ready */
    const struct member *crowded; /* a follower from the zone with the most voters */
};

static bool is_better_spare(const struct census *census, const struct member *member,
                            const struct member *than)
{
    if (voters_beside(census, member) != voters_beside(census, than))
        return voters_beside(census, member) < voters_beside(census, than);
    if (member->succeeds != than->succeeds)
        return member->succeeds;
    return than->unstable && !member->unstable;
}

static void consider_voter(const struct census *census, const struct member *member,
                           struct choice *choice)
{
    const struct member *yielding = choice->yielding;
    if (member->wanted == MEMBER_LEAVES && is_dispensable(census, member)) {
        const struct member **kind = member->ready ? &choice->leaving : &choice->unused;
        *kind = *kind ? *kind : member;
    }
    if (yields(member) && (!yielding || yielding->leads || (yielding->ready && !member->ready)))
        choice->yielding = member;
    if (!member->ready)
        choice->silent = member;
    if (keeps_vote(member) && !member->leads &&
        (!choice->crowded ||
         voters_beside(census, member) >= voters_beside(census, choice->crowded)))
        choice->crowded = member;
}

static struct choice choose(const struct census *census, const struct member *members, size_t count)
{
    struct choice choice = {.unused = NULL};
    for (const struct member *member = members; member < members + count; member++) {
        const bool is_wanted = member->wanted != MEMBER_UNKNOWN && member->wanted != MEMBER_LEAVES;
        if (member->role == MEMBER_VOTER)
            consider_voter(census, member, &choice);
        else if (member->role == MEMBER_NONVOTER && member->wanted == MEMBER_LEAVES)
            choice.unused = choice.unused ? choice.unused : member;
        else if (member->role == MEMBER_ABSENT && is_wanted)
            choice.added = choice.added ? choice.added : member;
        else if (may_promote(member) &&
                 (!choice.spare || is_better_spare(census, member, choice.spare)))
            choice.spare = member;
    }
    return choice;
}

/* Choosing the next change */

/* Whether voters may now be exchanged with spares to balance the zones. That requires every voter
 * to be ready and MEMBER_STAYS. No exchange begins while the best spare is unstable, because it
 * might have to be undone. An even number of voters means that an exchange is half done, and it is
 * then finished even with an unstable spare. */
static bool is_calm(const struct census *census, const struct choice *choice)
{
    const bool spare_is_unstable = choice->spare && choice->spare->unstable;
    return census->well == census->voters && (!spare_is_unstable || census->voters % 2 == 0);
}

static bool would_spread(const struct census *census, const struct choice *choice)
{
    return is_calm(census, choice) && choice->spare && choice->crowded &&
           voters_beside(census, choice->crowded) >= voters_beside(census, choice->spare) + 2;
}

/* Returns the voter to demote in order to balance the zones, or NULL. */
static const struct member *crowded_out(const struct census *census, const struct choice *choice)
{
    if (!is_calm(census, choice) || !choice->crowded)
        return NULL;
    const size_t beside = voters_beside(census, choice->crowded);
    /* Count the members that are expected back, so that the set of voters does not shrink and grow
     * again for a reboot. */
    const size_t most =
        most_that_survive(&census->present) ? most_that_survive(&census->expected) : 0;
    bool is_uneven = false;
    for (size_t at = 0; at < census->keeping.count; at++)
        is_uneven = is_uneven || beside >= census->keeping.members[at] + 2;
    const bool are_too_many = most && census->voters > most && beside > 1;
    const bool ends_move = census->voters % 2 == 0 && !choice->spare && is_uneven;
    const bool makes_room = census->voters == RAFT_VOTERS_MAX && would_spread(census, choice);
    return are_too_many || ends_move || makes_room ? choice->crowded : NULL;
}

/* Returns the voter to demote because a voter is stopping or down, or NULL. An unresponsive voter
 * is demoted before a spare is promoted, because it could not contribute to the larger quorum. A
 * voter that still answers is demoted after the promotion if RAFT_VOTERS_MAX allows, so that the
 * cluster tolerates just as many failures meanwhile. */
static const struct member *giving_way(const struct census *census, const struct choice *choice)
{
    const struct member *voter = choice->yielding;
    if (!voter)
        return NULL;
    if (choice->spare && census->voters == RAFT_VOTERS_MAX)
        return is_dispensable(census, voter) ? voter : choice->silent;
    if (!is_dispensable(census, voter))
        return NULL;
    if (census->stay % 2 == 1)
        return choice->spare && !voter->ready ? voter : NULL;
    const bool ends_move =
        choice->spare ? census->stay > voters_max(census) : census->stay > census->yielding;
    return ends_move ? voter : NULL;
}

static bool takes_another_voter(const struct census *census, const struct choice *choice)
{
    if (!choice->spare || census->voters == RAFT_VOTERS_MAX)
        return false;
    return census->stay % 2 == 0 || choice->yielding || would_spread(census, choice) ||
           (census->spares >= 2 && census->stay < voters_max(census));
}

bool members_next_change(const struct member *members, size_t count, struct raft_change *ret_change)
{
    const struct census census = take_census(members, count);
    const struct choice choice = choose(&census, members, count);
    const bool promotes = takes_another_voter(&census, &choice);
    const struct member *demoted =
        choice.yielding ? giving_way(&census, &choice) : crowded_out(&census, &choice);
    /* Removals follow the same order as demotions: a dead voter goes before a spare is promoted,
     * and a live one afterwards. */
    if (choice.unused)
        *ret_change = (struct raft_change){RAFT_CHANGE_REMOVE, choice.unused->id};
    else if (choice.added)
        *ret_change = (struct raft_change){RAFT_CHANGE_ADD_LEARNER, choice.added->id};
    else if (demoted)
        *ret_change = (struct raft_change){RAFT_CHANGE_DEMOTE, demoted->id};
    else if (promotes)
        *ret_change = (struct raft_change){RAFT_CHANGE_PROMOTE, choice.spare->id};
    else if (choice.leaving)
        *ret_change = (struct raft_change){RAFT_CHANGE_REMOVE, choice.leaving->id};
    else
        return false;
    return true;
}
