/*
 * Tests read leases, with which a leader lets other servers answer reads locally. It covers rules
 * L1 to L9 of raft/read_leases.c, and the limit that raft/read_lease_policy.c puts on the delay of
 * commits.
 */
#include "lone_read_leases.h"
#include "tests/lib/tap.h"

/* Tests of the leader, which grants the leases */

static void test_length(void)
{
    struct lone *lone = new_leader(1);
    tap_equal(grant_lease(lone, LEARNER), READ_LEASE_MS - 1, "a read lease has the maximum length");
    lone->now_ms = raft_get_lease_ms(lone->raft) - 50;
    tap_equal(grant_lease(lone, LEARNER), 49, "L1: a read lease ends with the leader's lease");
    lone->now_ms += 50;
    tap_equal(grant_lease(lone, LEARNER), 0, "L1: there is no read lease without a lease");
    lone_free(lone);
}

static void test_commit_waits(void)
{
    struct lone *lone = new_leader(1);
    grant_lease(lone, LEARNER);
    propose(lone);
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_TELL, .tell = {FOLLOWER, true}});
    lone_turn_end(lone);
    tap_equal(raft_get_read_index(lone->raft), 1,
              "L3: nobody commits early what a leaseholder lacks");
    acknowledge(lone, FOLLOWER);
    tap_ok(!all_is_committed(lone),
           "L2: the leader does not commit what a leaseholder lacks, despite a majority");
    acknowledge(lone, LEARNER);
    tap_ok(all_is_committed(lone), "the leaseholder's acknowledgement commits the entry");
    lone_turn_end(lone);
    const struct raft_message *told = lone_sent(lone, RAFT_MESSAGE_APPEND, LEARNER);
    tap_ok(told && told->append.commit == last_of(lone),
           "the leaseholder gets the commit index at once");
    lone_free(lone);
}

/* The leaseholder acknowledges no entries but keeps requesting leases, as if its disk hung. */
static void test_silent_leaseholder(void)
{
    struct lone *lone = new_leader(1);
    pass(lone, 7);
    grant_lease(lone, LEARNER);
    propose(lone);
    for (int i = 0; i < READ_LEASE_MS - 1; i++) {
        pass(lone, 1);
        grant_lease(lone, LEARNER);
    }
    tap_ok(!all_is_committed(lone), "a commit waits for a silent leaseholder");
    tap_equal(raft_get_deadline_ms(lone->raft), lone->now_ms + 1,
              "a timer is set for the end of the silent leaseholder's read lease");
    lone->now_ms++;
    tap_equal(grant_lease(lone, LEARNER), 0, "a silent leaseholder gets no further read lease");
    tap_ok(raft_get_deadline_ms(lone->raft) <= lone->now_ms, "the timer outlasts other events");
    lone_tick(lone, lone->now_ms);
    tap_ok(all_is_committed(lone), "a silent leaseholder delays a commit by one read lease only");
    propose(lone);
    acknowledge(lone, FOLLOWER);
    tap_ok(all_is_committed(lone), "a silent leaseholder delays no later commit");
    lone_free(lone);
}

/* The leaseholder's disk hangs, and a lost message makes the leader probe it and resend the entry.
 * The entry then looks as if it had only just been sent. */
static void test_resent_entries(void)
{
    struct lone *lone = new_leader(1);
    const uint64_t match = last_of(lone);
    const struct raft_message rejection = {
        .type = RAFT_MESSAGE_APPEND_REPLY,
        .from = LEARNER,
        .append_reply = {.rejected = true,
                         .rejected_index = match + 1,
                         .hint_index = match,
                         .hint_term = raft_get_term(lone->raft)}};
    grant_lease(lone, LEARNER);
    propose(lone);
    pass(lone, READ_LEASE_MS / 2);
    lone_message(lone, rejection);
    lone_reply(lone, LEARNER, match, lone->raft->round);
    lone_turn_end(lone);
    const struct raft_message *resent = lone_sent(lone, RAFT_MESSAGE_APPEND, LEARNER);
    tap_ok(resent && resent->append.count == 1 && !all_is_committed(lone),
           "the leader resends the entry whose commit waits for a leaseholder");
    grant_lease(lone, LEARNER);
    pass(lone, READ_LEASE_MS / 2 + 1);
    tap_ok(all_is_committed(lone),
           "a resent entry does not extend the read lease that delays its commit");
    lone_free(lone);
}

static void test_behind(void)
{
    struct lone *lone = new_leader(1);
    lone_propose(lone, RAFT_APPEND_ENTRIES_MAX + 1, 8);
    tap_equal(grant_lease(lone, LEARNER), 0,
              "a server that lacks more than one message gets no read lease");
    lone_free(lone);
}

static void test_transfer(void)
{
    struct lone *lone = new_leader(1);
    pass(lone, 7);
    grant_lease(lone, LEARNER);
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_TRANSFER, .transfer = {FOLLOWER}});
    pass(lone, READ_LEASE_MS - 1);
    tap_ok(raft_get_lease_ms(lone->raft) > 0, "L6: a transfer waits for the end of a read lease");
    tap_equal(grant_lease(lone, OTHER), 0, "no read lease begins during a transfer");
    lone_tick(lone, raft_get_deadline_ms(lone->raft));
    lone_turn_end(lone);
    tap_ok(lone_sent(lone, RAFT_MESSAGE_APPEND, FOLLOWER),
           "the successor is contacted as soon as the read lease ends");
    acknowledge(lone, FOLLOWER);
    tap_ok(lone_sent(lone, RAFT_MESSAGE_TIMEOUT_NOW, FOLLOWER), "the successor gets TimeoutNow");
    tap_equal(grant_lease(lone, LEARNER), 0, "no read lease is granted after TimeoutNow");
    lone_free(lone);
}

static void test_deposed(void)
{
    struct lone *lone = new_leader(1);
    grant_lease(lone, LEARNER);
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND_REPLY,
                                             .from = OTHER,
                                             .term = raft_get_term(lone->raft) + 1});
    lone_persisted(lone);
    lone->now_ms += READ_LEASE_MS - 1;
    tap_ok(!votes(lone), "L7: a deposed leader does not vote while its read lease runs");
    lone->now_ms++;
    tap_ok(votes(lone), "a deposed leader votes when its read lease has ended");
    lone_free(lone);
}

static void test_removal(void)
{
    struct lone *lone = new_leader(1);
    grant_lease(lone, LEARNER);
    tap_equal(lone_change(lone, RAFT_CHANGE_REMOVE, LEARNER), RAFT_OK, "a leaseholder is removed");
    lone_persisted(lone);
    pass(lone, READ_LEASE_MS - 1);
    tap_ok(!all_is_committed(lone),
           "L9: nothing is committed while a removed leaseholder's read lease runs");
    pass(lone, 1);
    tap_ok(all_is_committed(lone),
           "entries are committed when the removed leaseholder's read lease has ended");
    lone_free(lone);
}

/* A member goes by its removal, or because a clone takes its place. */
static void make_go(struct lone *lone, uint64_t id, bool is_cloned)
{
    if (is_cloned)
        lone_step(lone, (struct raft_event){.type = RAFT_EVENT_CLONED, .cloned = {id}});
    else
        lone_change(lone, RAFT_CHANGE_REMOVE, id);
}

/* The first member that goes has a read lease, and the second has none. */
static void test_second_removal(bool is_first_cloned, bool is_second_cloned, const char *what)
{
    struct lone *lone = new_leader(2);
    grant_lease(lone, LEARNER);
    make_go(lone, LEARNER, is_first_cloned);
    make_go(lone, LEARNER + 1, is_second_cloned);
    propose(lone);
    if (is_first_cloned)
        acknowledge(lone, LEARNER);
    pass(lone, READ_LEASE_MS - 1);
    tap_equal(raft_get_commit(lone->raft), 1,
              "L9, %s: nothing is committed while the first member's read lease runs", what);
    pass(lone, 1);
    tap_ok(all_is_committed(lone), "%s: entries are committed when that read lease has ended",
           what);
    lone_free(lone);
}

static void test_only_voter(bool learner_answers)
{
    struct lone *lone = lone_new_of(1, 2);
    lone_start(lone);
    lone_lead(lone);
    lone_turn_end(lone);
    lone_persisted(lone);
    lone_tick(lone, lone->now_ms + READ_LEASE_MS - 1);
    tap_ok(!all_is_committed(lone), "L9: after a start, the only voter waits for its learner");
    if (learner_answers)
        acknowledge(lone, 2);
    else
        lone_tick(lone, lone->now_ms + 1);
    tap_ok(all_is_committed(lone), learner_answers ? "until that answers" : "for one read lease");
    lone_free(lone);
}

/* The price */

/* The learner asks for a read lease every 10 ms. Returns in how many thousandths of the time it has
 * one.
 */
static uint64_t permille_leased(struct lone *lone)
{
    enum { TURNS = 100000, TURN_MS = 10 };
    uint64_t leased = 0;
    for (uint64_t turn = 0; turn < TURNS; turn++) {
        leased += grant_lease(lone, LEARNER) > 0;
        pass(lone, TURN_MS);
    }
    return leased * 1000 / TURNS;
}

static void test_price(void)
{
    struct lone *lone = new_timed_leader(1, FAR_MS - 5, FAR_MS);
    tap_equal(permille_leased(lone), 1000,
              "a server as far as the majority always has a read lease");
    lone_free(lone);

    lone = new_timed_leader(1, NEAR_MS, FAR_MS);
    tap_equal(permille_leased(lone), 0, "a far server never has a read lease of the whole state");
    lone_free(lone);
}

/* Between its stalls the learner is quick, so it never counts as far when it asks. */
static void test_repeated_stalls(uint64_t stall_ms)
{
    enum { TURNS = 1000, QUICK_MS = 10 };
    struct lone *lone = new_leader(1);
    uint64_t held_ms = 0;
    for (int turn = 0; turn < TURNS; turn++) {
        grant_lease(lone, LEARNER);
        propose(lone);
        acknowledge(lone, FOLLOWER);
        for (uint64_t ms = 0; ms < stall_ms; ms += QUICK_MS) {
            held_ms += all_is_committed(lone) ? 0 : QUICK_MS;
            pass(lone, QUICK_MS);
        }
        acknowledge(lone, LEARNER);
        propose(lone);
        acknowledge(lone, LEARNER);
        pass(lone, 1);
    }
    const uint64_t percent = held_ms * 100 / (TURNS * stall_ms);
    tap_ok(percent <= 15,
           "a leaseholder that stalls for %u ms again and again holds commits for %u %%",
           (unsigned)stall_ms, (unsigned)percent);
    pass(lone, 20 * (uint64_t)READ_LEASE_MS);
    acknowledge(lone, LEARNER);
    tap_ok(grant_lease(lone, LEARNER) > 0,
           "a leaseholder soon gets read leases again when its stalls are over");
    lone_free(lone);
}

enum trick { RUNS_OUT, SEEMS_FAR, STALLS_BRIEFLY, TAKES_BACK, IS_CLONED };

static void play(struct lone *lone, uint64_t id, enum trick trick)
{
    lone_step(lone,
              (struct raft_event){.type = RAFT_EVENT_GRANT_LEASE, .grant_lease = {id, true, NULL}});
    if (trick == IS_CLONED)
        lone_step(lone, (struct raft_event){.type = RAFT_EVENT_CLONED, .cloned = {id}});
    propose(lone);
    if (trick != TAKES_BACK)
        return;
    acknowledge(lone, id);
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND_REPLY,
                                             .from = id,
                                             .term = raft_get_term(lone->raft),
                                             .append_reply = {.lost = true}});
}

/* Untrusted learners take turns for five minutes. After each trick, all answer as it suits them. */
static void test_untrusted(enum trick trick, size_t learners, uint64_t percent_max,
                           const char *what)
{
    enum { ALL_MS = 300 * 1000, TURN_MS = 5 };
    const uint64_t stall_ms = trick == STALLS_BRIEFLY ? READ_LEASE_MS / 7 : 2 * READ_LEASE_MS;
    struct lone *lone = new_leader(learners);
    const uint64_t end_ms = lone->now_ms + ALL_MS;
    uint64_t held_ms = 0;
    uint64_t longest_ms = 0;
    for (uint64_t turn = 0; lone->now_ms < end_ms; turn++) {
        const uint64_t id = LEARNER + turn % learners;
        uint64_t ms = 0;
        play(lone, id, trick);
        acknowledge(lone, FOLLOWER);
        for (; ms < stall_ms && !all_is_committed(lone); ms += TURN_MS) {
            if (trick == IS_CLONED)
                acknowledge(lone, id);
            pass(lone, TURN_MS);
            if (trick == TAKES_BACK)
                lone_step(lone, (struct raft_event){.type = RAFT_EVENT_GRANT_LEASE,
                                                    .grant_lease = {id, true, NULL}});
        }
        held_ms += ms;
        longest_ms = ms > longest_ms ? ms : longest_ms;
        propose(lone);
        acknowledge(lone, FOLLOWER);
        pass(lone, trick == SEEMS_FAR ? 2 : 0);
        for (uint64_t other = LEARNER; other < LEARNER + learners; other++)
            acknowledge(lone, other);
        pass(lone, TURN_MS);
    }
    tap_ok(held_ms > 0 && held_ms * 100 <= percent_max * ALL_MS &&
               longest_ms <= READ_LEASE_MS + TURN_MS,
           "untrusted, %s: commits are held for %u permille of the time, and %u ms at most", what,
           (unsigned)(held_ms * 1000 / ALL_MS), (unsigned)longest_ms);
    lone_free(lone);
}

/* Tests of the leaseholder */

static void test_count(void)
{
    struct lone *lone = new_follower();
    tap_equal(read_index(lone, 0), 0, "a follower without a read lease must ask");
    accept_lease(lone, 1, 420, 50);
    tap_ok(read_index(lone, 345) && !read_index(lone, 349),
           "L1: a read lease counts from its request, and allows for a slow clock");
    tap_ok(!raft_read_lease_ends_soon(lone->raft, lone->now_ms) &&
               raft_read_lease_ends_soon(lone->raft, lone->now_ms + 100) &&
               !raft_read_lease_ends_soon(lone->raft, lone->now_ms + 349),
           "the next read lease is wanted towards the end of the current one");
    accept_lease(lone, 1, UINT32_MAX, 0);
    tap_equal(read_index(lone, READ_LEASE_MS), 0,
              "no answer makes a read lease longer than it may be");
    lone_free(lone);
}

static void test_index(void)
{
    struct lone *lone = new_follower();
    accept_lease(lone, 2, 300, 0);
    tap_equal(read_index(lone, 0), 2, "L4: reads wait for the leader's read index");
    take_entries(lone, 2);
    tap_equal(read_index(lone, 0), 2, "reads do not wait for entries that are still being written");
    lone_persisted(lone);
    tap_equal(read_index(lone, 0), 3, "L5: reads wait for all acknowledged entries");
    accept_lease(lone, 9, 400, 0);
    tap_equal(read_index(lone, 350), 3, "a read lease that is extended keeps its index");
    lone->now_ms += 400;
    accept_lease(lone, 9, 400, 0);
    tap_equal(read_index(lone, 0), 9, "a read lease after a gap takes the new index");
    lone_free(lone);
}

static void test_void(void)
{
    struct lone *lone = new_follower();
    accept_lease(lone, 1, 400, 0);
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_PAUSED});
    tap_equal(read_index(lone, 0), 0, "L1: a pause of the clock ends a read lease");
    lone->now_ms += 10;
    accept_lease(lone, 1, 400, 10);
    tap_equal(read_index(lone, 0), 0, "a read lease requested before a pause is void");
    accept_lease(lone, 1, 400, 9);
    tap_equal(read_index(lone, 0), 1, "a read lease requested after a pause is valid");
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND, .from = 3, .term = 2});
    tap_equal(read_index(lone, 0), 0, "L8: a new term ends a read lease");
    accept_lease(lone, 1, 400, 0);
    tap_equal(read_index(lone, 0), 0, "a read lease of the old term is not taken");
    lone_free(lone);

    lone = lone_new_of(3, 3);
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_RECOVERED_HIGH_WATER,
                                        .recovered_high_water = {5, 1}});
    lone_start(lone);
    take_entries(lone, 1);
    lone_persisted(lone);
    accept_lease(lone, 1, 400, 0);
    tap_equal(read_index(lone, 0), 0, "L5: a server that has lost a tail takes no read lease");
    take_entries(lone, 2);
    take_entries(lone, 2);
    accept_lease(lone, 1, 400, 0);
    tap_equal(read_index(lone, 0), 0,
              "L5: no read lease is taken while a lost tail is being written again");
    lone_persisted(lone);
    accept_lease(lone, 1, 400, 0);
    tap_equal(read_index(lone, 0), 5, "a read lease is taken when the lost tail is durable again");
    lone_free(lone);
}

int main(void)
{
    test_length();
    test_commit_waits();
    test_silent_leaseholder();
    test_resent_entries();
    test_behind();
    test_transfer();
    test_deposed();
    test_removal();
    test_second_removal(false, false, "two removals");
    test_second_removal(false, true, "a removal and a clone");
    test_second_removal(true, false, "a clone and a removal");
    test_second_removal(true, true, "two clones");
    test_only_voter(true);
    test_only_voter(false);
    test_count();
    test_index();
    test_void();
    test_price();
    test_repeated_stalls(READ_LEASE_MS / 2);
    test_repeated_stalls(READ_LEASE_MS + 100);
    test_untrusted(RUNS_OUT, 1, 3, "lets its read leases run out");
    test_untrusted(RUNS_OUT, 20, 6, "twenty let their read leases run out");
    test_untrusted(SEEMS_FAR, 1, 3, "seems far, and lets its read leases run out");
    test_untrusted(STALLS_BRIEFLY, 1, 14, "stalls briefly");
    test_untrusted(TAKES_BACK, 1, 3, "takes acknowledgements back");
    test_untrusted(IS_CLONED, 1, 3, "claims to be a clone");
    return tap_done();
}
