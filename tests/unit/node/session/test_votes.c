/*
 * Tests which members the leader chooses as voters (rule C23). Every cluster of up to nine members
 * of the kinds below is run until it is stable, with and without zones.
 */
#include <string.h>

#include "fs/node/session/members.h"
#include "tests/lib/tap.h"

enum { MEMBERS = 9, ZONES = 3, STEPS_MAX = 4 * MEMBERS, KINDS_MAX = 16 };

struct cluster {
    struct member members[MEMBERS + 1];
    size_t count;
    char changes[2 * STEPS_MAX + 1]; /* as letters and ids: p (promote), d (demote), r (remove) */
};

/* A member is written as a letter. Capitals vote: V is well, U does not answer, S stops, T has
 * stopped, A is down, L is to leave, Q answers and may or may not have stopped. n is a learner.
 * Two kinds are unstable: B has just gone down, and R has just returned. */
static struct member member_of(char letter, uint64_t zone)
{
    const bool votes = letter < 'a';
    const char kind = (char)(letter | ' ');
    return (struct member){.role = votes ? MEMBER_VOTER : MEMBER_NONVOTER,
                           .wanted = kind == 's' || kind == 't'   ? MEMBER_STOPS
                                     : kind == 'a' || kind == 'b' ? MEMBER_IS_DOWN
                                     : kind == 'l'                ? MEMBER_LEAVES
                                     : kind == 'q'                ? MEMBER_UNKNOWN
                                     : kind == 'n'                ? MEMBER_LEARNS
                                                                  : MEMBER_STAYS,
                           .ready = strchr("vslqnr", kind) != NULL,
                           .unstable = kind == 'b' || kind == 'r',
                           .zone = zone};
}

static void add(struct cluster *cluster, struct member member)
{
    member.id = cluster->count + 1;
    cluster->members[cluster->count++] = member;
}

struct tally {
    size_t voters, ready, yielding, well, spares;
    size_t voters_in[ZONES], usable_in[ZONES];
};

static struct tally count(const struct cluster *cluster)
{
    struct tally tally = {.voters = 0};
    for (size_t i = 0; i < cluster->count; i++) {
        const struct member *member = &cluster->members[i];
        const bool votes = member->role == MEMBER_VOTER;
        const bool is_well = member->ready && member->wanted == MEMBER_STAYS;
        tally.voters += votes;
        tally.ready += votes && member->ready;
        tally.well += votes && is_well;
        tally.yielding +=
            votes && (member->wanted == MEMBER_STOPS || member->wanted == MEMBER_IS_DOWN);
        tally.spares += !votes && is_well;
        tally.voters_in[member->zone] += votes;
        tally.usable_in[member->zone] += is_well;
    }
    return tally;
}

/* The first voter that is ready leads, but not `but`. Returns false if there is none. */
static bool elect(struct cluster *cluster, const struct member *but)
{
    bool has_leader = false;
    for (struct member *member = cluster->members; member < cluster->members + cluster->count;
         member++) {
        member->leads =
            !has_leader && member != but && member->role == MEMBER_VOTER && member->ready;
        has_leader = has_leader || member->leads;
    }
    return has_leader;
}

/* Returns what is wrong with a change, or NULL. */
static const char *apply(struct cluster *cluster, const struct raft_change *change)
{
    struct member *member = &cluster->members[change->id - 1];
    const bool promotes = change->type == RAFT_CHANGE_PROMOTE;
    if (promotes &&
        (member->role != MEMBER_NONVOTER || !member->ready || member->wanted != MEMBER_STAYS))
        return "a member gets a vote that is no spare, or is not ready";
    if (change->type == RAFT_CHANGE_DEMOTE && member->role != MEMBER_VOTER)
        return "a member loses a vote that it does not have";
    if (member->leads && !elect(cluster, member))
        return "the leader loses its vote, and nobody else can lead";
    member->role = promotes                             ? MEMBER_VOTER
                   : change->type == RAFT_CHANGE_DEMOTE ? MEMBER_NONVOTER
                                                        : MEMBER_ABSENT;
    const struct tally tally = count(cluster);
    if (tally.voters > RAFT_VOTERS_MAX)
        return "there are too many voters";
    return tally.ready > tally.voters / 2 ? NULL : "the majority is lost";
}

static const char *settle(struct cluster *cluster)
{
    struct raft_change change;
    memset(cluster->changes, 0, sizeof cluster->changes);
    elect(cluster, NULL);
    for (size_t step = 0; step < STEPS_MAX; step++) {
        if (!members_next_change(cluster->members, cluster->count, &change))
            return NULL;
        cluster->changes[2 * step] = "?apdr"[change.type];
        cluster->changes[2 * step + 1] = (char)('0' + change.id % 10);
        const char *fault = apply(cluster, &change);
        if (fault)
            return fault;
    }
    return "the changes have no end";
}

static bool survives(const size_t voters_in[ZONES])
{
    const size_t voters = voters_in[0] + voters_in[1] + voters_in[2];
    return 2 * voters_in[0] < voters && 2 * voters_in[1] < voters && 2 * voters_in[2] < voters;
}

/* Once all that had stopped are back, nobody loses a vote. */
static const char *come_back(struct cluster *cluster)
{
    for (size_t i = 0; i < cluster->count; i++) {
        struct member *member = &cluster->members[i];
        member->ready = true;
        if (member->wanted == MEMBER_STOPS || member->wanted == MEMBER_IS_DOWN)
            member->wanted = MEMBER_STAYS;
    }
    const char *fault = settle(cluster);
    return !fault && strchr(cluster->changes, 'd') ? "a vote moves back" : fault;
}

/* Ten minutes later, nobody is unstable, and those that did not answer are down. */
static const char *settle_later(struct cluster *cluster)
{
    for (size_t i = 0; i < cluster->count; i++) {
        struct member *member = &cluster->members[i];
        member->unstable = false;
        if (member->wanted == MEMBER_STOPS || !member->ready) {
            member->wanted = MEMBER_IS_DOWN;
            member->ready = false;
        }
    }
    const char *fault = settle(cluster);
    return fault || survives(count(cluster).voters_in)
               ? fault
               : "the loss of a zone could be survived, and is not";
}

static const char *judge(struct cluster cluster)
{
    const struct tally before = count(&cluster);
    if (before.voters > RAFT_VOTERS_MAX || before.ready <= before.voters / 2)
        return NULL; /* nobody would lead */
    const char *fault = settle(&cluster);
    const struct tally after = count(&cluster);
    const bool has_zones = cluster.members[cluster.count - 1].zone != 0;
    const bool has_left = strchr(cluster.changes, 'r') != NULL;
    if (fault)
        return fault;
    if (after.yielding && after.spares)
        return "a voter that stops or is down keeps its vote, though there is a spare";
    if (after.spares && after.voters % 2 == 0 && after.voters == after.well)
        return "the number of voters stays even, though there is a spare";
    if (has_zones)
        return after.well == after.voters && after.usable_in[0] && after.usable_in[1] &&
                       after.usable_in[2] && !survives(after.voters_in)
                   ? settle_later(&cluster)
                   : NULL;
    if (!has_left && after.voters < before.voters - (before.voters % 2 == 0))
        return "a vote is taken that nobody gets";
    return come_back(&cluster);
}

struct search {
    struct member kinds[KINDS_MAX];
    size_t kinds_count;
    unsigned tried, failed;
};

/* Tries the cluster, and all that have further members of the kinds from `first` on. */
static void try_all(struct search *search, struct cluster *cluster, size_t first)
{
    const char *fault = cluster->count ? judge(*cluster) : NULL;
    search->tried++;
    if (fault && search->failed++ < 3) {
        tap_note("%s:", fault);
        for (const struct member *at = cluster->members; at < cluster->members + cluster->count;
             at++)
            tap_note("  role %d, wanted %d, ready %d, zone %d", (int)at->role, (int)at->wanted,
                     at->ready, (int)at->zone);
    }
    for (size_t kind = first; cluster->count < MEMBERS && kind < search->kinds_count; kind++) {
        add(cluster, search->kinds[kind]);
        try_all(search, cluster, kind);
        cluster->count--;
    }
}

static void test_all(const char *letters, uint64_t zones)
{
    struct search search = {.kinds_count = 0};
    struct cluster cluster = {.count = 0};
    for (uint64_t zone = 0; zone < zones; zone++)
        for (const char *letter = letters; *letter; letter++)
            search.kinds[search.kinds_count++] = member_of(*letter, zone);
    try_all(&search, &cluster, 0);
    tap_ok(!search.failed, "%u clusters of the kinds %s in %u zones settle by safe steps",
           search.tried, letters, (unsigned)zones);
}

/* `zones` has a letter from a to c for each member, or is empty. */
static void expect(const char *story, const char *letters, const char *zones, const char *changes)
{
    struct cluster cluster = {.count = 0};
    for (size_t i = 0; letters[i]; i++)
        add(&cluster, member_of(letters[i], *zones ? (uint64_t)(zones[i] - 'a') : 0));
    const char *fault = settle(&cluster);
    if (!tap_ok(!fault && strcmp(cluster.changes, changes) == 0, "%s: %s", story, changes))
        tap_note("got %s, %s", cluster.changes, fault ? fault : "without a fault");
}

int main(void)
{
    expect("a voter that stops keeps its vote until a spare has one", "VVSv", "", "p4d3");
    expect("a voter that is down loses its vote first", "VVAv", "", "d3p4");
    expect("a voter that is only silent keeps its vote", "VVUv", "", "");
    expect("a voter that stops keeps its vote without a spare", "VVSsun", "", "");
    expect("the only voter hands its vote over too", "Sv", "", "p2d1");
    expect("with seven voters a demotion comes first, and the leader's last", "SSSSVVVvvv", "",
           "d2p8d3p9d4p0");
    expect("a silent voter makes room for the spare that the majority needs", "VVVSUUUv", "",
           "d7p8");
    expect("five voters become three, so that the loss of a zone is survived", "VVVVV", "aaabc",
           "d3d2");
    expect("a vote moves to a zone without one", "VVVv", "aabc", "p4d2");
    expect("no vote moves between zones while a voter is silent", "VUVv", "aabc", "");
    expect("no vote moves between zones while a voter may have stopped", "VQVv", "aabc", "");
    expect("a spare of the same zone is preferred", "VVSvv", "abcac", "p5d3");
    expect("the reboot of a zone's only machine adds no voters", "VVSvvvv", "abcaaaa", "p4d3");
    expect("the crash of a zone's only machine adds no voters", "VVBvvvv", "abcaaaa", "d3p4");
    expect("a crash does not make five voters three", "VVVVBv", "aabcba", "d5p6");
    expect("a stop does not make five voters three", "VVVVSv", "aabcba", "p6d5");
    expect("no vote moves to a zone whose spare has just returned", "VVVr", "aabc", "");
    expect("a stable spare of that zone gets a vote", "VVVrv", "aabcc", "p5p4");
    expect("a spare that has just returned replaces a dead voter", "VVBr", "abca", "d3p4");
    test_all("VBvbr", ZONES);
    test_all("SVUTALvustan", 1);
    test_all("VUSvt", ZONES);
    return tap_done();
}
