/*
 * Tests keyed read leases, which cover only particular keys, so that entries which change other
 * keys need not wait for the leaseholder. It covers rules L10 to L12 of raft/read_leases.c,
 * raft/read_lease_keys.c, and how much these leases may delay commits.
 */
#include "lone_read_leases.h"
#include "tests/lib/tap.h"

/* Tests of the leader, which grants the leases */

enum { KEY = 7, OTHER_KEY = 8 };

static struct lone *new_far_leader(size_t learners)
{
    return new_timed_leader(learners, NEAR_MS, FAR_MS);
}

static struct raft_keys keys_from(uint32_t first, uint32_t count)
{
    struct raft_keys keys = {.count = count};
    for (uint32_t i = 0; i < count; i++)
        keys.items[i] = first + i;
    return keys;
}

/* Requests a lease on `keys` for server `to`. Returns a bit mask of the keys that were granted. */
static uint64_t grant_keys(struct lone *lone, uint64_t to, struct raft_keys keys, bool is_untrusted)
{
    uint64_t leased_keys;
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_GRANT_LEASE,
                                        .grant_lease = {to, is_untrusted, &keys}});
    raft_get_keyed_ms(lone->raft, to, &keys, &leased_keys);
    return leased_keys;
}

static bool grant_key(struct lone *lone, uint64_t to, uint32_t key)
{
    return grant_keys(lone, to, keys_from(key, 1), false) != 0;
}

static struct raft_write_set changes(uint32_t key)
{
    return (struct raft_write_set){.count = 1, .keys = {key}};
}

static const struct raft_write_set unbounded = {.is_unbounded = true};

static enum raft_error report(struct lone *lone, struct raft_write_set write_set)
{
    write_set.index = raft_get_commit(lone->raft) + 1;
    return lone_step(lone,
                     (struct raft_event){.type = RAFT_EVENT_WRITE_SET, .write_set = &write_set});
}

/* Whether a new entry is committed as soon as a majority has it. */
static bool passes(struct lone *lone, struct raft_write_set write_set)
{
    propose(lone);
    report(lone, write_set);
    acknowledge(lone, FOLLOWER);
    return all_is_committed(lone);
}

static void test_keyed_length(void)
{
    const struct raft_keys keys = keys_from(KEY, 2);
    struct lone *lone = new_far_leader(1);
    uint64_t leased_keys;
    grant_keys(lone, LEARNER, keys_from(KEY, 0), false);
    tap_ok(grant_lease(lone, LEARNER) == 0 && passes(lone, unbounded),
           "a far server that names no keys gets no read lease");
    grant_key(lone, LEARNER, OTHER_KEY);
    tap_equal(raft_get_keyed_ms(lone->raft, LEARNER, &keys, &leased_keys), READ_LEASE_MS - 1,
              "a keyed read lease has the maximum length");
    tap_equal(leased_keys, 2, "the answer tells which keys are leased");
    tap_equal(raft_get_leased_ms(lone->raft, LEARNER), 0, "a keyed read lease is no whole one");
    tap_equal(raft_get_keyed_ms(lone->raft, 99, &keys, &leased_keys), 0,
              "a non-member has no keys");
    tap_ok(!grant_key(lone, FOLLOWER, KEY) && raft_get_leased_ms(lone->raft, FOLLOWER) > 0,
           "a near server gets a whole read lease in place of its keys");
    lone_free(lone);

    lone = new_far_leader(1);
    lone->now_ms = raft_get_lease_ms(lone->raft) - 50;
    grant_key(lone, LEARNER, KEY);
    tap_equal(raft_get_keyed_ms(lone->raft, LEARNER, &keys, &leased_keys), 49,
              "L1: a keyed read lease ends with the leader's lease");
    lone_free(lone);
}

static void test_write_sets(void)
{
    const struct {
        struct raft_write_set write_set;
        bool passes;
        const char *what;
    } cases[] = {
        {{.count = 0}, true, "L10: an entry that changes nothing"},
        {{.count = 1, .keys = {OTHER_KEY, KEY}}, true, "L10: an entry that changes another key"},
        {changes(KEY), false, "L10: an entry that changes the key"},
        {{.count = RAFT_WRITE_SET_KEYS_MAX, .keys = {[RAFT_WRITE_SET_KEYS_MAX - 1] = KEY}},
         false,
         "L10: an entry that changes the key last of many"},
        {unbounded, false, "L10: an entry that may change anything"},
        {{.known_to = LEARNER, .count = 1, .keys = {KEY}},
         true,
         "L11: the leaseholder's own entry"},
        {{.known_to = LEARNER, .is_unbounded = true}, true, "L11: its own unbounded entry"},
        {{.known_to = OTHER, .count = 1, .keys = {KEY}}, false, "L11: another server's entry"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct lone *lone = new_far_leader(1);
        grant_key(lone, LEARNER, KEY);
        const bool has_passed = passes(lone, cases[i].write_set);
        acknowledge(lone, LEARNER);
        tap_ok(has_passed == cases[i].passes && all_is_committed(lone), "%s %s a keyed leaseholder",
               cases[i].what, cases[i].passes ? "passes" : "waits for");
        lone_free(lone);
    }
}

static void test_clone(void)
{
    const struct raft_write_set own = {.known_to = LEARNER, .count = 1, .keys = {KEY}};
    struct lone *lone = new_far_leader(1);
    propose(lone);
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_CLONED, .cloned = {LEARNER}});
    grant_key(lone, LEARNER, KEY);
    report(lone, own);
    acknowledge(lone, FOLLOWER);
    tap_ok(!all_is_committed(lone),
           "L11: an entry that its original has proposed waits for a clone");
    lone_free(lone);
}

static void test_one_write_set_at_a_time(void)
{
    struct lone *lone = new_far_leader(2);
    const uint64_t commit = last_of(lone);
    grant_key(lone, LEARNER, KEY);
    grant_key(lone, LEARNER + 1, OTHER_KEY);
    tap_ok(!raft_wants_write_set(lone->raft), "no write set is wanted while all is committed");
    propose(lone);
    propose(lone);
    acknowledge(lone, FOLLOWER);
    tap_ok(raft_wants_write_set(lone->raft) && raft_get_commit(lone->raft) == commit,
           "L10: an entry waits until its write set is known");
    report(lone, changes(0));
    tap_ok(raft_wants_write_set(lone->raft) && raft_get_commit(lone->raft) == commit + 1,
           "L10: a write set lets only its own entry pass");
    report(lone, changes(OTHER_KEY));
    tap_ok(!raft_wants_write_set(lone->raft) && !all_is_committed(lone),
           "a write set is wanted once");
    acknowledge(lone, LEARNER + 1);
    tap_ok(all_is_committed(lone), "L10: an entry waits only for the leaseholder of its key");
    pass(lone, READ_LEASE_MS);
    grant_lease(lone, FOLLOWER);
    propose(lone);
    tap_ok(!raft_wants_write_set(lone->raft),
           "no write set is wanted after the last keyed read lease");
    lone_free(lone);
}

/* Returns by how many entries the leader lets a follower commit ahead of itself. */
static uint64_t tell_follower(struct lone *lone)
{
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_TELL, .tell = {FOLLOWER, true}});
    lone_turn_end(lone);
    return raft_get_read_index(lone->raft) - raft_get_commit(lone->raft);
}

static void test_keyed_early_commit(uint32_t key)
{
    struct lone *lone = new_far_leader(1);
    grant_key(lone, LEARNER, KEY);
    propose(lone);
    propose(lone);
    tap_equal(tell_follower(lone), 0, "L10: nothing is committed early without its write set");
    report(lone, changes(key));
    tap_equal(tell_follower(lone), key != KEY,
              key == KEY ? "L10: an entry that changes a leased key is not committed early"
                         : "L10: one entry that changes another key is committed early");
    lone_free(lone);
}

static void test_replaced(void)
{
    struct lone *lone = new_far_leader(1);
    grant_key(lone, LEARNER, KEY);
    pass(lone, 10);
    grant_key(lone, LEARNER, OTHER_KEY);
    tap_ok(!passes(lone, changes(KEY)), "L12: the leader keeps the keys of a replaced read lease");
    tap_equal(grant_keys(lone, LEARNER, keys_from(KEY, 2), false), 2,
              "L12: a key that is not leased again is not part of the new read lease");
    lone_free(lone);

    lone = new_far_leader(1);
    grant_keys(lone, LEARNER, keys_from(KEY, 2), false);
    pass(lone, 10);
    grant_key(lone, LEARNER, OTHER_KEY);
    pass(lone, READ_LEASE_MS - 10);
    tap_ok(passes(lone, changes(KEY)), "L12: each key has its own end");
    tap_ok(!passes(lone, changes(OTHER_KEY)), "L12: a key that is leased again is extended");
    lone_free(lone);

    lone = new_far_leader(1);
    grant_key(lone, LEARNER, OTHER_KEY);
    propose(lone);
    report(lone, changes(KEY));
    grant_key(lone, LEARNER, KEY);
    acknowledge(lone, FOLLOWER);
    tap_ok(!all_is_committed(lone),
           "L10: a key that is leased after the write set is known counts");
    lone_free(lone);
}

static void test_key_limits(void)
{
    struct lone *lone = new_far_leader(1);
    uint32_t leased = 0;
    while (leased < RAFT_LEASED_KEYS_MAX &&
           grant_keys(lone, LEARNER, keys_from(leased, RAFT_KEYS_MAX), false) == UINT64_MAX)
        leased += RAFT_KEYS_MAX;
    tap_equal(leased, RAFT_LEASED_KEYS_MAX,
              "read leases of the most keys are given until the row is full");
    pass(lone, 10);
    tap_equal(grant_keys(lone, LEARNER, keys_from(leased - 1, 2), false), 1,
              "a full row extends its keys, and takes no new one");
    tap_ok(passes(lone, changes(leased)), "a key that found no room delays nothing");
    pass(lone, READ_LEASE_MS - 10);
    tap_equal(grant_keys(lone, LEARNER, keys_from(leased, RAFT_KEYS_MAX), false), UINT64_MAX,
              "keys that have ended make room");
    tap_ok(!passes(lone, changes(leased - 1)), "the key that was extended stays");
    const struct raft_keys too_many = {.count = RAFT_KEYS_MAX + 1};
    aborts(lone,
           (struct raft_event){.type = RAFT_EVENT_GRANT_LEASE,
                               .grant_lease = {.to = LEARNER, .keys = &too_many}},
           "a request for too many keys");
    lone_free(lone);
}

static void test_bars(void)
{
    struct lone *lone = new_far_leader(2);
    grant_key(lone, LEARNER, KEY);
    grant_key(lone, LEARNER + 1, OTHER_KEY);
    passes(lone, (struct raft_write_set){.known_to = LEARNER, .count = 1, .keys = {KEY}});
    propose(lone);
    acknowledge(lone, FOLLOWER);
    lone->now_ms += FAR_MS;
    acknowledge(lone, LEARNER);
    report(lone, changes(KEY));
    tap_ok(grant_key(lone, LEARNER + 1, KEY),
           "neither its own entry nor one that it already has bars a leaseholder's key");
    lone_free(lone);

    lone = new_far_leader(2);
    grant_key(lone, LEARNER, KEY);
    passes(lone, changes(KEY));
    lone->now_ms += FAR_MS;
    acknowledge(lone, LEARNER);
    acknowledge(lone, LEARNER + 1);
    tap_equal(grant_keys(lone, LEARNER + 1, keys_from(KEY, 2), false), 2,
              "a key that has made a commit wait is barred for all, and others are leased");
    tap_ok(grant_key(lone, LEARNER + 1, KEY + RAFT_BARS_MAX),
           "a bar stops no other key in its place");
    pass(lone, RAFT_BAR_ELECTIONS * LONE_ELECTION_MS - FAR_MS - 1);
    tap_ok(!grant_key(lone, LEARNER, KEY), "a bar lasts for its time");
    pass(lone, 1);
    tap_ok(grant_key(lone, LEARNER, KEY), "the key is leased again after that");
    lone_free(lone);
}

/* Has an entry committed, which the learner acknowledges late. */
static void commit_slowly(struct lone *lone, struct raft_write_set write_set)
{
    passes(lone, write_set);
    lone->now_ms += FAR_MS;
    acknowledge(lone, LEARNER);
}

/* Gets a key barred (excluded from leases for a while), and proposes an entry with the write set
 * `second` halfway through that time. Returns whether the key is then leased: after the original
 * bar has ended if `waits_for_end`, otherwise immediately. */
static bool is_leased_after(struct raft_write_set second, bool waits_for_end)
{
    enum { HALF_MS = RAFT_BAR_ELECTIONS * LONE_ELECTION_MS / 2 };
    struct lone *lone = new_far_leader(1);
    grant_key(lone, LEARNER, KEY);
    commit_slowly(lone, changes(KEY));
    pass(lone, HALF_MS);
    grant_key(lone, LEARNER, KEY + RAFT_BARS_MAX);
    commit_slowly(lone, second);
    pass(lone, waits_for_end ? HALF_MS : 0);
    const bool is_leased = grant_key(lone, LEARNER, KEY);
    lone_free(lone);
    return is_leased;
}

static void test_ends_of_bars(void)
{
    const struct raft_write_set own = {.known_to = LEARNER, .count = 1, .keys = {KEY}};
    tap_ok(!is_leased_after(changes(KEY), true), "a change by another server extends a bar");
    tap_ok(is_leased_after(own, true), "a change by the leaseholder extends no bar");
    tap_ok(!is_leased_after(changes(OTHER_KEY), false) && is_leased_after(changes(OTHER_KEY), true),
           "a change of another key leaves a bar as it is");
    tap_ok(is_leased_after(changes(KEY + RAFT_BARS_MAX), false),
           "a new bar ends the one that has its place");
}

/* The learner takes a whole read lease, answers late once, and so gets a keyed read lease beside
 * the first. */
static struct lone *new_leader_of_both_kinds(void)
{
    struct lone *lone = new_leader(1);
    grant_lease(lone, LEARNER);
    propose(lone);
    acknowledge(lone, FOLLOWER);
    lone->now_ms += FAR_MS;
    acknowledge(lone, LEARNER);
    tap_ok(grant_key(lone, LEARNER, KEY),
           "a leaseholder that has become far gets a keyed read lease");
    return lone;
}

static void test_both_kinds(void)
{
    struct lone *lone = new_leader_of_both_kinds();
    tap_ok(!passes(lone, (struct raft_write_set){.known_to = LEARNER}),
           "L2: no entry passes while the whole read lease runs");
    pass(lone, READ_LEASE_MS - FAR_MS - 1);
    tap_ok(!all_is_committed(lone) && raft_get_deadline_ms(lone->raft) == lone->now_ms + 1,
           "a timer is set for the end of the whole read lease");
    lone_tick(lone, lone->now_ms + 1);
    tap_ok(all_is_committed(lone), "the entry passes the keyed read lease at that time");
    passes(lone, changes(KEY));
    tap_equal(raft_get_deadline_ms(lone->raft), lone->now_ms + FAR_MS,
              "the next timer is for the end of the keyed read lease");
    lone_free(lone);

    lone = new_far_leader(1);
    grant_key(lone, LEARNER, KEY);
    passes(lone, changes(OTHER_KEY));
    acknowledge(lone, LEARNER);
    tap_ok(grant_lease(lone, LEARNER) > 0 && !passes(lone, changes(OTHER_KEY)),
           "L2: a leaseholder that has become near gets a whole read lease, which no entry passes");
    lone_free(lone);
}

/* A change of the members moves the last learner to another place among the peers. */
static void test_moved(enum raft_change_type type, const char *what)
{
    const uint64_t leaseholder = LEARNER + 1;
    struct lone *lone = new_far_leader(2);
    if (type == RAFT_CHANGE_ADD_LEARNER) {
        lone_free(lone);
        lone = lone_new((const struct raft_member[]){{.id = 1, .voter = true},
                                                     {.id = FOLLOWER, .voter = true},
                                                     {.id = leaseholder}},
                        3);
        lone_start(lone);
        lone_lead(lone);
        lone_turn_end(lone);
        lone_all_match(lone, 1);
        acknowledge(lone, leaseholder);
        passes(lone, changes(0));
        lone->now_ms += FAR_MS;
        acknowledge(lone, leaseholder);
        lone_step(lone, compacted_event(last_of(lone)));
    }
    grant_key(lone, leaseholder, KEY);
    tap_equal(lone_change(lone, type, LEARNER), RAFT_OK, "a member is %s", what);
    lone_persisted(lone);
    report(lone, changes(OTHER_KEY));
    acknowledge(lone, FOLLOWER);
    tap_ok(all_is_committed(lone) && !passes(lone, changes(KEY)),
           "a leaseholder keeps its keys when a member is %s", what);
    lone_free(lone);
}

static void test_keyed_removal(void)
{
    struct lone *lone = new_far_leader(1);
    grant_key(lone, LEARNER, KEY);
    lone_change(lone, RAFT_CHANGE_REMOVE, LEARNER);
    lone_persisted(lone);
    report(lone, changes(OTHER_KEY));
    pass(lone, READ_LEASE_MS - 1);
    tap_ok(!all_is_committed(lone), "L9: nothing passes the keyed read lease of a removed server");
    pass(lone, 1);
    tap_ok(all_is_committed(lone), "entries are committed when that read lease has ended");
    lone_free(lone);
}

static void test_keyed_new_term(void)
{
    struct lone *lone = new_far_leader(1);
    grant_key(lone, LEARNER, KEY);
    propose(lone);
    report(lone, changes(OTHER_KEY));
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND_REPLY,
                                             .from = OTHER,
                                             .term = raft_get_term(lone->raft) + 1});
    lone_persisted(lone);
    tap_equal(report(lone, changes(KEY)), RAFT_ERR_NOT_LEADER, "only a leader takes a write set");
    tap_ok(!votes(lone), "L7: a deposed leader does not vote while its keyed read lease runs");
    tap_ok(lone_lead(lone) && lone->raft->leases.write_set.index == 0,
           "L10: a write set does not outlast its term");
    lone_turn_end(lone);
    acknowledge(lone, LEARNER);
    tap_ok(!grant_key(lone, LEARNER, KEY), "no key is leased before the new term's first commit");
    lone_free(lone);
}

/* The price */

/* Advances the clock until everything is committed, while the leaseholder requests new keys every
 * millisecond. Returns the elapsed time. */
static uint64_t wait_for_commit(struct lone *lone, struct raft_write_set write_set)
{
    uint64_t ms = 0;
    for (; !all_is_committed(lone) && ms < 3 * (uint64_t)READ_LEASE_MS; ms++) {
        grant_keys(lone, LEARNER, keys_from(KEY, 2), false);
        pass(lone, 1);
        while (raft_wants_write_set(lone->raft))
            report(lone, write_set);
    }
    return ms;
}

static void test_far_hung_disk(struct raft_write_set write_set, const char *what)
{
    struct lone *lone = new_far_leader(1);
    grant_key(lone, LEARNER, KEY);
    passes(lone, changes(0));
    pass(lone, READ_LEASE_MS / 2);
    tap_ok(grant_key(lone, LEARNER, KEY), "a far server gets a read lease while it owes an answer");
    passes(lone, write_set);
    propose(lone);
    tap_equal(wait_for_commit(lone, write_set), READ_LEASE_MS,
              "a far leaseholder whose disk hangs delays entries that change %s by one read lease",
              what);
    tap_ok(!grant_key(lone, LEARNER, KEY + 2) && passes(lone, write_set),
           "a far leaseholder whose disk hangs gets no further read lease, and delays no later "
           "commit");
    lone_free(lone);
}

struct far_case {
    size_t learners;
    bool is_untrusted;
    bool is_unbounded;
    uint64_t stall_ms; /* after which the learners acknowledge one more entry */
    uint32_t entries;  /* that are proposed together */
    uint64_t percent_max;
};

/* Each learner in turn leases a key that is still available, and the next entries change that key.
 * Returns how long those entries wait. */
static uint64_t stall_far(struct lone *lone, const struct far_case *test, uint32_t turn)
{
    const uint64_t id = LEARNER + turn % test->learners;
    const struct raft_write_set write_set = test->is_unbounded ? unbounded : changes(turn);
    const uint64_t began_ms = lone->now_ms;
    grant_keys(lone, id, keys_from(turn, 1), test->is_untrusted);
    lone_propose(lone, test->entries, 8);
    lone_turn_end(lone);
    lone_persisted(lone);
    acknowledge(lone, FOLLOWER);
    while (!all_is_committed(lone)) {
        if (raft_wants_write_set(lone->raft)) {
            report(lone, write_set);
            continue;
        }
        pass(lone, test->stall_ms < NEAR_MS ? test->stall_ms : NEAR_MS);
        if ((lone->now_ms - began_ms) % test->stall_ms == 0)
            lone_reply(lone, id, raft_get_commit(lone->raft) + 1, lone->raft->round);
    }
    return lone->now_ms - began_ms;
}

/* Measures after the buckets, which are full at first, have had time to drain. */
static void test_far_price(struct far_case test, const char *what)
{
    enum { DRAIN_MS = 60 * 1000, ALL_MS = 90 * 1000 };
    struct lone *lone = new_far_leader(test.learners);
    const uint64_t from_ms = lone->now_ms + DRAIN_MS;
    uint64_t held_ms = 0;
    for (uint32_t turn = 0; lone->now_ms < from_ms + ALL_MS; turn++) {
        const uint64_t ms = stall_far(lone, &test, turn);
        held_ms += lone->now_ms > from_ms ? ms : 0;
        pass(lone, FAR_MS);
        for (uint64_t id = LEARNER; id < LEARNER + test.learners; id++)
            acknowledge(lone, id);
        lone_step(lone, compacted_event(last_of(lone)));
    }
    tap_ok(held_ms * 100 >= ALL_MS && held_ms * 100 <= test.percent_max * ALL_MS,
           "far and %s, %s, %s: commits are held for %u permille of the time",
           test.is_untrusted ? "untrusted" : "trusted",
           test.is_unbounded ? "unbounded entries" : "ever new keys", what,
           (unsigned)(held_ms * 1000 / ALL_MS));
    lone_free(lone);
}

/* The bounds are those of raft/README.md, and room for one stall of each server. */
static void test_far_prices(bool is_unbounded)
{
    enum { NEVER_MS = 2 * READ_LEASE_MS };
    test_far_price((struct far_case){1, false, is_unbounded, FAR_MS, 1, 11}, "one answers late");
    test_far_price((struct far_case){1, false, is_unbounded, NEVER_MS, 1, 11}, "one is silent");
    test_far_price((struct far_case){3, false, is_unbounded, NEVER_MS, 1, 32}, "three are silent");
    test_far_price((struct far_case){1, true, is_unbounded, FAR_MS, 1, 12}, "one answers late");
    test_far_price((struct far_case){1, true, is_unbounded, NEVER_MS, 1, 3}, "one is silent");
    test_far_price((struct far_case){20, true, is_unbounded, FAR_MS, 1, 24}, "twenty answer late");
    test_far_price((struct far_case){20, true, is_unbounded, NEVER_MS, 1, 5}, "twenty are silent");
    test_far_price((struct far_case){1, false, is_unbounded, 1, 200, 11}, "one answers bit by bit");
    test_far_price((struct far_case){1, true, is_unbounded, 1, 200, 11}, "one answers bit by bit");
}

/* Tests of the leaseholder */

static void accept_keys(struct lone *lone, uint64_t index, struct raft_keys keys,
                        uint64_t leased_keys)
{
    const struct raft_read_lease read_lease = {
        .term = 1, .index = index, .ms = 400, .asked_ms = lone->now_ms, .leased_keys = leased_keys};
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_ACCEPT_LEASE,
                                        .accept_lease = {read_lease, &keys}});
}

/* 0: it must ask the leader. */
static uint64_t keyed_index(const struct lone *lone, struct raft_keys keys, uint64_t in_ms)
{
    uint64_t index;
    return raft_knows_keyed_index(lone->raft, lone->now_ms + in_ms, keys.items, keys.count, &index)
               ? index
               : 0;
}

static void test_keyed_reads(void)
{
    const struct raft_keys key = keys_from(KEY, 1);
    const struct raft_keys most = keys_from(100, RAFT_KEYS_MAX);
    struct lone *lone = new_follower();
    accept_keys(lone, 2, keys_from(KEY, 2), 1);
    tap_equal(keyed_index(lone, key, 0), 2,
              "L4: a read of a leased key waits for the read lease's index");
    tap_equal(keyed_index(lone, keys_from(KEY, 2), 0), 0, "a read of a refused key must ask");
    tap_equal(read_index(lone, 0), 0, "a read of the whole state must ask");
    tap_ok(keyed_index(lone, key, 370) && !keyed_index(lone, key, 380),
           "L1: a keyed read lease allows for a slow clock");
    tap_ok(!raft_read_lease_ends_soon(lone->raft, lone->now_ms) &&
               raft_read_lease_ends_soon(lone->raft, lone->now_ms + 100),
           "the next read lease is wanted towards the end of a keyed one");
    take_entries(lone, 2);
    lone_persisted(lone);
    tap_equal(keyed_index(lone, key, 0), 3, "L5: a read of a key waits for acknowledged entries");
    accept_keys(lone, 9, most, UINT64_MAX);
    tap_equal(keyed_index(lone, most, 0), 9, "L12: the next keyed read lease has its own index");
    tap_equal(keyed_index(lone, key, 0), 0, "L12: it replaces the keys of the last one");
    accept_lease(lone, 11, 400, 0);
    tap_equal(read_index(lone, 0), 11, "L12: a whole read lease does not extend a keyed one");
    accept_keys(lone, 12, key, 1);
    tap_ok(read_index(lone, 0) == 11 && keyed_index(lone, key, 0) == 12,
           "a keyed read lease runs beside a whole one");
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_PAUSED});
    accept_keys(lone, 12, key, 1);
    tap_equal(keyed_index(lone, key, 0), 0, "L1: a pause of the clock voids keyed read leases");
    lone->now_ms++;
    accept_keys(lone, 12, key, 1);
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND, .from = 3, .term = 2});
    tap_equal(keyed_index(lone, key, 0), 0, "L8: a new term ends a keyed read lease");
    lone_free(lone);
}

int main(void)
{
    test_keyed_length();
    test_write_sets();
    test_clone();
    test_one_write_set_at_a_time();
    test_keyed_early_commit(KEY);
    test_keyed_early_commit(OTHER_KEY);
    test_replaced();
    test_key_limits();
    test_bars();
    test_ends_of_bars();
    test_both_kinds();
    test_moved(RAFT_CHANGE_REMOVE, "removed");
    test_moved(RAFT_CHANGE_ADD_LEARNER, "added");
    test_keyed_removal();
    test_keyed_new_term();
    test_far_hung_disk(changes(KEY), "its key");
    test_far_hung_disk(unbounded, "anything");
    test_keyed_reads();
    test_far_prices(false);
    test_far_prices(true);
    return tap_done();
}
