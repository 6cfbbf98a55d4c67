/*
 * Tests that a leader changes the Raft configuration until it matches the member records in the
 * lock table. Every case with up to five members is run to completion.
 */
#include <string.h>

#include "fs/node/session/members.h"
#include "tests/lib/tap.h"

enum { MEMBERS = 5, CASES_OF_ONE = 18, STEPS_MAX = 4 * MEMBERS };

static size_t count_voters(const struct member *members, bool ready_only)
{
    size_t count = 0;
    for (size_t i = 0; i < MEMBERS; i++)
        count += members[i].role == MEMBER_VOTER && (members[i].ready || !ready_only);
    return count;
}

static bool has_majority(const struct member *members)
{
    return count_voters(members, true) > count_voters(members, false) / 2;
}

/* False: the core would refuse it. */
static bool apply(struct member *members, const struct raft_change *change)
{
    struct member *member = &members[change->id - 1];
    const enum member_role before = member->role;
    switch (change->type) {
    case RAFT_CHANGE_ADD_LEARNER:
        member->role = MEMBER_NONVOTER;
        return before == MEMBER_ABSENT;
    case RAFT_CHANGE_PROMOTE:
        member->role = MEMBER_VOTER;
        return before == MEMBER_NONVOTER && member->ready;
    case RAFT_CHANGE_REMOVE:
        member->role = MEMBER_ABSENT;
        return before != MEMBER_ABSENT && member->wanted == MEMBER_LEAVES;
    default:
        return false;
    }
}

/* What is wrong with a configuration that nothing is to change any more; NULL: nothing. */
static const char *fault(const struct member *members)
{
    size_t waiting = 0;
    size_t staying = 0;
    for (size_t i = 0; i < MEMBERS; i++) {
        const struct member *member = &members[i];
        staying += member->role == MEMBER_VOTER && member->wanted != MEMBER_LEAVES;
        waiting +=
            member->role == MEMBER_NONVOTER && member->wanted == MEMBER_STAYS && member->ready;
        if (member->role == MEMBER_ABSENT && member->wanted == MEMBER_STAYS)
            return "a member was not added";
        if (member->role == MEMBER_NONVOTER && member->wanted == MEMBER_LEAVES)
            return "a learner was not removed";
        if (member->role != MEMBER_VOTER || member->wanted != MEMBER_LEAVES)
            continue;
        struct member without[MEMBERS];
        memcpy(without, members, sizeof without);
        without[i].role = MEMBER_ABSENT;
        if (has_majority(without))
            return "a voter was not removed, though the others could go on without it";
    }
    return waiting > 1 || (waiting == 1 && staying % 2 == 0) ? "a learner could vote" : NULL;
}

/* NULL: all is well. */
static const char *run(struct member *members)
{
    struct raft_change change;
    for (int i = 0; i < STEPS_MAX; i++) {
        if (!members_next_change(members, MEMBERS, &change))
            return fault(members);
        if (!apply(members, &change))
            return "a change that cannot be made";
        if (!has_majority(members))
            return "the majority is lost";
    }
    return "the changes have no end";
}

/* Returns a member in one of its CASES_OF_ONE states. Its other fields are zero. */
static struct member member_in_case(uint64_t id, uint32_t number)
{
    return (struct member){
        .id = id, .wanted = number % 3, .role = number / 3 % 3, .ready = number / 9 % 2};
}

static void test_all(void)
{
    uint32_t cases = 1;
    uint32_t tried = 0;
    uint32_t failed = 0;
    for (int i = 0; i < MEMBERS; i++)
        cases *= CASES_OF_ONE;
    for (uint32_t number = 0; number < cases; number++) {
        struct member members[MEMBERS];
        uint32_t rest = number;
        for (size_t i = 0; i < MEMBERS; i++, rest /= CASES_OF_ONE)
            members[i] = member_in_case(i + 1, rest % CASES_OF_ONE);
        if (!has_majority(members))
            continue; /* nobody would lead */
        tried++;
        const char *what = run(members);
        if (what && failed++ < 5)
            tap_note("case %u: %s", (unsigned)number, what);
    }
    tap_ok(tried > 0 && !failed, "%u configurations come to match the records, by safe steps",
           (unsigned)tried);
}

/* The order of the changes, as letters and ids: a (add), p (promote), r (remove). */
static void expect(const char *story, struct member members[MEMBERS], const char *expected)
{
    char changes[64] = "";
    size_t len = 0;
    struct raft_change change;
    while (len + 3 < sizeof changes && members_next_change(members, MEMBERS, &change) &&
           apply(members, &change)) {
        changes[len++] = "?apdr"[change.type];
        changes[len++] = (char)('0' + change.id);
        changes[len] = '\0';
    }
    if (!tap_ok(strcmp(changes, expected) == 0, "%s: %s", story, expected))
        tap_note("got %s", changes);
}

#define VOTER(n)                                                                                   \
    {                                                                                              \
        n, MEMBER_STAYS, MEMBER_VOTER, true, false, false, false, 0                                \
    }
#define LEARNER(n)                                                                                 \
    {                                                                                              \
        n, MEMBER_STAYS, MEMBER_NONVOTER, true, false, false, false, 0                             \
    }
#define NEW(n)                                                                                     \
    {                                                                                              \
        n, MEMBER_STAYS, MEMBER_ABSENT, true, false, false, false, 0                               \
    }
#define NONE(n)                                                                                    \
    {                                                                                              \
        n, MEMBER_UNKNOWN, MEMBER_ABSENT, false, false, false, false, 0                            \
    }

int main(void)
{
    expect("a second node does not vote",
           (struct member[]){VOTER(1), NEW(2), NONE(3), NONE(4), NONE(5)}, "a2");
    expect("a third node makes both learners voters",
           (struct member[]){VOTER(1), LEARNER(2), NEW(3), NONE(4), NONE(5)}, "a3p2p3");
    expect("a dead voter goes first, and a learner votes in its place",
           (struct member[]){VOTER(1),
                             VOTER(2),
                             {3, MEMBER_LEAVES, MEMBER_VOTER, false, false, false, false, 0},
                             LEARNER(4),
                             NONE(5)},
           "r3p4");
    expect("a living voter goes last",
           (struct member[]){VOTER(1),
                             VOTER(2),
                             {3, MEMBER_LEAVES, MEMBER_VOTER, true, false, false, false, 0},
                             NEW(4),
                             NONE(5)},
           "a4p4r3");
    expect("a voter without which there would be no majority stays",
           (struct member[]){VOTER(1),
                             {2, MEMBER_LEAVES, MEMBER_VOTER, true, false, false, false, 0},
                             {3, MEMBER_STAYS, MEMBER_VOTER, false, false, false, false, 0},
                             NONE(4),
                             NONE(5)},
           "");
    expect("a successor gets the vote before another learner",
           (struct member[]){VOTER(1),
                             VOTER(2),
                             {3, MEMBER_LEAVES, MEMBER_VOTER, false, false, false, false, 0},
                             LEARNER(4),
                             {5, MEMBER_STAYS, MEMBER_NONVOTER, true, false, true, false, 0}},
           "r3p5");
    expect("a member that was invited as a learner gets no vote",
           (struct member[]){VOTER(1),
                             VOTER(2),
                             {3, MEMBER_LEARNS, MEMBER_ABSENT, true, false, false, false, 0},
                             NONE(4),
                             NONE(5)},
           "a3");
    test_all();
    return tap_done();
}
