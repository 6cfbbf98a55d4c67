/*
 * Tests how far a node, especially a clone, may take part in Raft, depending on which voters have
 * accepted or refused it. Every number of voters and every subset of them is tried.
 */
#include "fs/base/limits.h"
#include "fs/membership/participation.h"
#include "tests/lib/tap.h"

static const struct raft_message vote = {.type = RAFT_MESSAGE_VOTE_REPLY, .term = 9};
static const struct raft_message ack = {.type = RAFT_MESSAGE_APPEND_REPLY, .term = 9};

/* The voters with a bit in `set` testify, each in the term of its index. This node is voter 0. */
static struct participation after(enum participation_state state, size_t count, unsigned set,
                                  enum assessment_kind kind)
{
    struct participation participation = {.state = state};
    struct assessment voters[RAFT_VOTERS_MAX] = {{.kind = ASSESSMENT_NONE}};
    for (size_t i = 0; i < count; i++)
        if (set >> i & 1)
            voters[i] = (struct assessment){kind, {i, (uint32_t)count}, 1000};
    participation_update(&participation, voters, count);
    return participation;
}

static bool leaves_a_majority(size_t count, unsigned set)
{
    for (unsigned other = 0; other < 1U << count; other++)
        if (!(other & set) && 2 * (size_t)__builtin_popcount(other) > count)
            return true;
    return false;
}

static void test_clone_needs_a_voter_of_each_quorum(void)
{
    unsigned wrong_asks = 0;
    unsigned wrong_announces = 0;
    unsigned without_generation = 0;
    for (size_t count = 1; count <= RAFT_VOTERS_MAX; count++) {
        for (unsigned set = 0; set < 1U << count; set += 2) {
            const bool waits = leaves_a_majority(count, set);
            wrong_asks += after(PARTICIPATION_CLONE_ASKS, count, set, ASSESSMENT_KNOWS).state !=
                          (waits ? PARTICIPATION_CLONE_ASKS : PARTICIPATION_CLONE_ACCEPTED);
            wrong_announces +=
                after(PARTICIPATION_CLONE_ANNOUNCES, count, set, ASSESSMENT_KNOWS).state !=
                (waits ? PARTICIPATION_CLONE_ANNOUNCES : PARTICIPATION_CLONE_CATCHES_UP);
            without_generation +=
                after(PARTICIPATION_CLONE_ANNOUNCES, count, set, ASSESSMENT_ACCEPTS).state !=
                PARTICIPATION_CLONE_ANNOUNCES;
        }
    }
    tap_equal(wrong_asks, 0, "a clone is accepted when a voter of each majority accepts it");
    tap_equal(wrong_announces, 0,
              "a clone takes part when a voter of each majority has stored its generation");
    tap_equal(without_generation, 0, "voters that have not stored its generation do not count");

    const struct assessment grown[3] = {
        [1] = {ASSESSMENT_KNOWS, {1, 5}, 1}, [2] = {ASSESSMENT_KNOWS, {1, 5}, 1}};
    struct participation participation = {.state = PARTICIPATION_CLONE_ANNOUNCES};
    participation_update(&participation, grown, 3);
    tap_equal(participation.state, PARTICIPATION_CLONE_ANNOUNCES,
              "two voters are too few for a clone from before the cluster grew to five");
}

static void test_what_a_clone_sends(void)
{
    const struct raft_message stale = {.type = RAFT_MESSAGE_APPEND_REPLY, .term = 1};
    struct participation participation = after(PARTICIPATION_CLONE_ASKS, 3, 2, ASSESSMENT_KNOWS);
    tap_ok(!participation_begin_announcing(&participation, &ack),
           "a clone that too few voters accept announces nothing");
    participation = after(PARTICIPATION_CLONE_ASKS, 3, 6, ASSESSMENT_KNOWS);
    tap_ok(!participation_begin_announcing(&participation, &vote) &&
               participation_begin_announcing(&participation, &ack),
           "an accepted clone announces itself when it would answer a leader");
    participation = after(PARTICIPATION_CLONE_ANNOUNCES, 3, 2, ASSESSMENT_KNOWS);
    tap_ok(!participation_is_allowed(&participation) &&
               !participation_may_send(&participation, &ack, 0),
           "a clone that too few voters know acknowledges nothing");
    participation = after(PARTICIPATION_CLONE_ANNOUNCES, 3, 6, ASSESSMENT_KNOWS);
    tap_ok(participation_is_allowed(&participation) &&
               participation_may_send(&participation, &ack, 0),
           "a clone that enough voters know acknowledges entries");
    tap_ok(!participation_may_send(&participation, &vote, 0), "a clone does not vote");
    tap_ok(!participation_may_send(&participation, &stale, 0),
           "a clone does not answer a leader whose term one of those voters has left");
}

static void test_refusals(void)
{
    struct participation participation = after(PARTICIPATION_ORIGINAL, 3, 2, ASSESSMENT_OUTDATED);
    tap_ok(participation.state == PARTICIPATION_ORIGINAL &&
               participation_may_send(&participation, &ack, 1000),
           "one voter's refusal does not stop an original");
    tap_ok(!participation_may_send(&participation, &vote, 1000 + LIMIT_ABSTAIN_MS - 1),
           "an original abstains after one voter's refusal");
    tap_ok(participation_may_send(&participation, &vote, 1000 + LIMIT_ABSTAIN_MS),
           "an original votes again when that voter has fallen silent");
    tap_equal(after(PARTICIPATION_ORIGINAL, 3, 6, ASSESSMENT_OUTDATED).state, PARTICIPATION_REFUSED,
              "refusals by two voters stop an original");
    tap_equal(after(PARTICIPATION_CLONE_ASKS, 3, 2, ASSESSMENT_OUTDATED).state,
              PARTICIPATION_REFUSED, "a refusal by one voter stops a clone");
    tap_equal(after(PARTICIPATION_CLONE_ASKS, 3, 2, ASSESSMENT_ORIGINAL_RUNS).state,
              PARTICIPATION_REFUSED, "a clone stops when a voter is connected to its original");
    tap_equal(after(PARTICIPATION_ORIGINAL, 3, 6, ASSESSMENT_ORIGINAL_RUNS).state,
              PARTICIPATION_ORIGINAL,
              "a node that has become the original ignores a late refusal of the clone");

    const struct assessment apart[3] = {[1] = {ASSESSMENT_OUTDATED, {0, 0}, 1},
                                        [2] = {ASSESSMENT_OUTDATED, {0, 0}, 1 + LIMIT_ABSTAIN_MS}};
    participation = (struct participation){.state = PARTICIPATION_ORIGINAL};
    participation_update(&participation, apart, 3);
    tap_equal(participation.state, PARTICIPATION_ORIGINAL,
              "a voter's refusal does not count once it is old");
}

static void test_mixed_assessments(void)
{
    const struct assessment mixed[5] = {[1] = {ASSESSMENT_KNOWS, {8, 5}, 1},
                                        [2] = {ASSESSMENT_KNOWS, {7, 5}, 1},
                                        [3] = {ASSESSMENT_KNOWS, {7, 5}, 1},
                                        [4] = {ASSESSMENT_ACCEPTS, {9, 5}, 1}};
    struct participation participation = {.state = PARTICIPATION_CLONE_ANNOUNCES};
    participation_update(&participation, mixed, 5);
    tap_equal(participation.term_min, 8, "a clone keeps to the highest term of those that know it");
    tap_ok(!participation_may_send(&participation,
                                   &(struct raft_message){.type = RAFT_MESSAGE_VOTE, .term = 9}, 0),
           "a clone asks for no votes");
    tap_equal(after(PARTICIPATION_CLONE_ASKS, 3, 6, ASSESSMENT_ACCEPTS).state,
              PARTICIPATION_CLONE_ACCEPTED, "voters can accept a clone without its generation");

    const struct assessment apart[3] = {[1] = {ASSESSMENT_OUTDATED, {0, 0}, 1 + LIMIT_ABSTAIN_MS},
                                        [2] = {ASSESSMENT_OUTDATED, {0, 0}, 1}};
    participation = (struct participation){.state = PARTICIPATION_ORIGINAL};
    participation_update(&participation, apart, 3);
    tap_equal(participation.state, PARTICIPATION_ORIGINAL,
              "an old refusal does not count, whichever voter has made it");
    participation_update(&participation, apart, 1);
    tap_ok(participation_may_send(&participation, &vote, 0), "an original without accusers votes");
    participation = (struct participation){.state = PARTICIPATION_CLONE_ASKS};
    participation_update(&participation, apart, 0);
    tap_equal(participation.state, PARTICIPATION_CLONE_ASKS, "a clone that knows no voter waits");
}

static void test_only_voter(void)
{
    for (unsigned i = 0; i < 4; i++) {
        struct participation participation = {.had_other_voters = i & 1};
        participation_doubt_only_voter(&participation, i & 2);
        tap_equal(participation.state, i == 1 ? PARTICIPATION_ORIGINAL : PARTICIPATION_REFUSED,
                  "a doubted only voter goes on only if it has got its vote, in no earlier term");
    }
}

static void test_who_counts(void)
{
    const struct participation copy = {.state = PARTICIPATION_CLONE_ASKS};
    const struct participation original = {.state = PARTICIPATION_ORIGINAL};
    const struct assessment silent = {.kind = ASSESSMENT_NONE};
    const struct assessment spare = {.kind = ASSESSMENT_KNOWS};
    const struct assessment voter = {.kind = ASSESSMENT_KNOWS, .view.voters = 3};
    const struct assessment refusal = {.kind = ASSESSMENT_ORIGINAL_RUNS};
    tap_ok(!participation_counts_as_voter(&copy, &spare, true),
           "a former voter cannot accept a clone");
    tap_ok(participation_counts_as_voter(&copy, &voter, false),
           "a voter that the clone's log does not name can accept it");
    tap_ok(participation_counts_as_voter(&copy, &refusal, false),
           "a voter that the clone's log does not name can refuse it");
    tap_ok(participation_counts_as_voter(&copy, &silent, true) &&
               !participation_counts_as_voter(&copy, &silent, false),
           "for a member that has not answered, a clone goes by its log");
    tap_ok(participation_counts_as_voter(&original, &spare, true) &&
               !participation_counts_as_voter(&original, &voter, false),
           "an original always goes by its log");
}

int main(void)
{
    test_clone_needs_a_voter_of_each_quorum();
    test_only_voter();
    test_who_counts();
    test_what_a_clone_sends();
    test_refusals();
    test_mixed_assessments();
    return tap_done();
}
