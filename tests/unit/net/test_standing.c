/* What follows from the testimonies of voters, for each number of voters and each set of them. */
#include "fs/base/limits.h"
#include "fs/net/standing.h"
#include "tests/lib/tap.h"

static const struct raft_message vote = {.type = RAFT_MESSAGE_VOTE_REPLY, .term = 9};
static const struct raft_message ack = {.type = RAFT_MESSAGE_APPEND_REPLY, .term = 9};

/* The voters with a bit in `set` testify, each in the term of its index. This node is voter 0. */
static struct standing after(enum standing_state state, size_t count, unsigned set,
                             enum testimony_kind kind)
{
    struct standing standing = {.state = state};
    struct testimony voters[RAFT_VOTERS_MAX] = {{.kind = TESTIMONY_NONE}};
    for (size_t i = 0; i < count; i++)
        if (set >> i & 1)
            voters[i] = (struct testimony){kind, {i, (uint32_t)count}, 1000};
    standing_weigh(&standing, voters, count);
    return standing;
}

static bool leaves_a_majority(size_t count, unsigned set)
{
    for (unsigned other = 0; other < 1U << count; other++)
        if (!(other & set) && 2 * (size_t)__builtin_popcount(other) > count)
            return true;
    return false;
}

static void test_copy_needs_a_voter_of_each_majority(void)
{
    unsigned wrong_asks = 0;
    unsigned wrong_announces = 0;
    unsigned without_generation = 0;
    for (size_t count = 1; count <= RAFT_VOTERS_MAX; count++) {
        for (unsigned set = 0; set < 1U << count; set += 2) {
            const bool waits = leaves_a_majority(count, set);
            wrong_asks += after(STANDING_COPY_ASKS, count, set, TESTIMONY_KNOWS).state !=
                          (waits ? STANDING_COPY_ASKS : STANDING_COPY_ACCEPTED);
            wrong_announces += after(STANDING_COPY_ANNOUNCES, count, set, TESTIMONY_KNOWS).state !=
                               (waits ? STANDING_COPY_ANNOUNCES : STANDING_COPY_CATCHES_UP);
            without_generation +=
                after(STANDING_COPY_ANNOUNCES, count, set, TESTIMONY_ACCEPTS).state !=
                STANDING_COPY_ANNOUNCES;
        }
    }
    tap_equal(wrong_asks, 0, "a copy is accepted when a voter of each majority accepts it");
    tap_equal(wrong_announces, 0, "a copy takes part when a voter of each majority knows it");
    tap_equal(without_generation, 0, "voters that have not stored its generation do not count");

    const struct testimony grown[3] = {
        [1] = {TESTIMONY_KNOWS, {1, 5}, 1}, [2] = {TESTIMONY_KNOWS, {1, 5}, 1}};
    struct standing standing = {.state = STANDING_COPY_ANNOUNCES};
    standing_weigh(&standing, grown, 3);
    tap_equal(standing.state, STANDING_COPY_ANNOUNCES,
              "two voters are too few for a copy from before the cluster grew to five");
}

static void test_what_a_copy_sends(void)
{
    const struct raft_message stale = {.type = RAFT_MESSAGE_APPEND_REPLY, .term = 1};
    struct standing standing = after(STANDING_COPY_ASKS, 3, 2, TESTIMONY_KNOWS);
    tap_ok(!standing_begin_announcing(&standing, &ack),
           "a copy that too few voters accept announces nothing");
    standing = after(STANDING_COPY_ASKS, 3, 6, TESTIMONY_KNOWS);
    tap_ok(!standing_begin_announcing(&standing, &vote) &&
               standing_begin_announcing(&standing, &ack),
           "an accepted copy announces itself when it would answer a leader");
    standing = after(STANDING_COPY_ANNOUNCES, 3, 2, TESTIMONY_KNOWS);
    tap_ok(!standing_takes_part(&standing) && !standing_may_send(&standing, &ack, 0),
           "a copy that too few voters know acknowledges nothing");
    standing = after(STANDING_COPY_ANNOUNCES, 3, 6, TESTIMONY_KNOWS);
    tap_ok(standing_takes_part(&standing) && standing_may_send(&standing, &ack, 0),
           "a copy that enough voters know acknowledges entries");
    tap_ok(!standing_may_send(&standing, &vote, 0), "a copy does not vote");
    tap_ok(!standing_may_send(&standing, &stale, 0),
           "a copy does not answer a leader whose term one of those voters has left");
}

static void test_refusals(void)
{
    struct standing standing = after(STANDING_ORIGINAL, 3, 2, TESTIMONY_OUTDATED);
    tap_ok(standing.state == STANDING_ORIGINAL && standing_may_send(&standing, &ack, 1000),
           "one voter's word does not stop an original");
    tap_ok(!standing_may_send(&standing, &vote, 1000 + LIMIT_ABSTAIN_MS - 1),
           "an original abstains after one voter's word");
    tap_ok(standing_may_send(&standing, &vote, 1000 + LIMIT_ABSTAIN_MS),
           "an original votes again when that voter has fallen silent");
    tap_equal(after(STANDING_ORIGINAL, 3, 6, TESTIMONY_OUTDATED).state, STANDING_REFUSED,
              "the word of two voters stops an original");
    tap_equal(after(STANDING_COPY_ASKS, 3, 2, TESTIMONY_OUTDATED).state, STANDING_REFUSED,
              "the word of one voter stops a copy");
    tap_equal(after(STANDING_COPY_ASKS, 3, 2, TESTIMONY_ORIGINAL_RUNS).state, STANDING_REFUSED,
              "a copy stops when a voter hears its original");
    tap_equal(after(STANDING_ORIGINAL, 3, 6, TESTIMONY_ORIGINAL_RUNS).state, STANDING_ORIGINAL,
              "a node that has become the original ignores a late refusal of the copy");

    const struct testimony apart[3] = {[1] = {TESTIMONY_OUTDATED, {0, 0}, 1},
                                       [2] = {TESTIMONY_OUTDATED, {0, 0}, 1 + LIMIT_ABSTAIN_MS}};
    standing = (struct standing){.state = STANDING_ORIGINAL};
    standing_weigh(&standing, apart, 3);
    tap_equal(standing.state, STANDING_ORIGINAL, "a voter's word does not count once it is old");
}

int main(void)
{
    test_copy_needs_a_voter_of_each_majority();
    test_what_a_copy_sends();
    test_refusals();
    return tap_done();
}
