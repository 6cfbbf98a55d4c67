/*
 * Tests each limit of raft/limits.h at its real value: the last case that is accepted, the first
 * that is refused, and what frees capacity again.
 */
#include <string.h>

#include "tests/lib/raft_lone.h"

/* Without the disk of lone_step(), where more than recovery is done. */
static void test_runs_full(void)
{
    const struct raft_event persisted = persisted_event(1);
    const struct raft_event propose = propose_event(1);
    struct lone *server = lone_new_only_voter();
    bool ok = true;

    lone_step(server, state_event(RAFT_TERM_RUNS_MAX, 1));
    for (uint64_t i = 1; i < RAFT_TERM_RUNS_MAX; i++)
        ok = lone_step(server, entry_event(i, i)) == RAFT_OK && ok;
    tap_ok(ok, "all runs but one are recovered");
    ok = true;
    for (uint64_t i = 1; i < RAFT_TERM_RUNS_MAX; i++)
        ok = raft_get_term_at(server->raft, i) == i && ok;
    tap_ok(ok, "each recovered run has its term");
    check(raft_step(server->raft, &start_event, &server->actions) == RAFT_OK);
    check(raft_step(server->raft, &persisted, &server->actions) == RAFT_OK);
    tap_equal(raft_get_term_at(server->raft, RAFT_TERM_RUNS_MAX), RAFT_TERM_RUNS_MAX + 1,
              "the last run is the no-op's");
    check(raft_step(server->raft, &propose, &server->actions) == RAFT_OK);
    tap_equal(raft_get_last_index(server->raft), RAFT_TERM_RUNS_MAX + 1,
              "the no-op's run may grow");
    lone_free(server);

    server = lone_new_only_voter();
    lone_step(server, state_event(RAFT_TERM_RUNS_MAX, 1));
    for (uint64_t i = 1; i <= RAFT_TERM_RUNS_MAX; i++)
        lone_step(server, entry_event(i, i));
    refuses(server, entry_event(RAFT_TERM_RUNS_MAX + 1, RAFT_TERM_RUNS_MAX + 1), RAFT_ERR_FULL,
            "one run too many");
    tap_equal(lone_step(server, entry_event(RAFT_TERM_RUNS_MAX + 1, RAFT_TERM_RUNS_MAX)), RAFT_OK,
              "the last run may grow");
    refuses(server, start_event, RAFT_ERR_FULL, "a start without room for the no-op's run");
    lone_free(server);

    server = lone_new_only_voter();
    lone_step(server, state_event(UINT64_MAX, 1));
    refuses(server, start_event, RAFT_ERR_FULL, "a start after the last term");
    no_violations("terms full");
    lone_free(server);
}

/* Without the disk of lone_step(), too, which is far smaller. */
static void test_writes_full(void)
{
    struct lone *server = lone_new_only_leader();
    const struct raft_event propose = propose_event(1);
    struct raft_event persisted;
    uint64_t write = 2;
    bool ok = true;

    for (int i = 0; i < RAFT_WRITES_MAX; i++, write++)
        ok = raft_step(server->raft, &propose, &server->actions) == RAFT_OK && ok;
    tap_ok(ok, "as many writes as the limit are outstanding");
    refuses(server, propose, RAFT_ERR_FULL, "one write too many");

    persisted = persisted_event(3);
    raft_step(server->raft, &persisted, &server->actions);
    tap_equal(raft_get_commit(server->raft), 2, "a durable write commits its entry");
    server->commit = 2;
    tap_equal(raft_step(server->raft, &propose, &server->actions), RAFT_OK,
              "a durable write makes room for another");
    write++;
    refuses(server, propose, RAFT_ERR_FULL, "a second write after one became durable");

    /* Write n carries entry n - 1; the ring goes round twice. */
    ok = true;
    for (uint64_t i = 4; i < 4 + 2 * (uint64_t)RAFT_WRITES_MAX; i++) {
        persisted = persisted_event(i);
        raft_step(server->raft, &persisted, &server->actions);
        ok = raft_get_commit(server->raft) == i - 1 && ok;
        ok = raft_step(server->raft, &propose, &server->actions) == RAFT_OK && ok;
        write++;
    }
    tap_ok(ok, "each report commits its own write's entry, round and round");
    persisted = persisted_event(write);
    raft_step(server->raft, &persisted, &server->actions);
    tap_equal(raft_get_commit(server->raft), raft_get_last_index(server->raft),
              "one joined report commits the whole ring");
    no_violations("writes full");
    lone_free(server);
}

/* Whether the log gives the terms of a plain list from `base` on, and none before. */
static bool terms_agree(const struct raft *raft, const uint64_t *terms, uint64_t base,
                        uint64_t last)
{
    bool agree = raft_get_last_index(raft) == last && raft_get_term_at(raft, last + 1) == 0;
    for (uint64_t i = 1; i <= last; i++)
        agree = raft_get_term_at(raft, i) == (i < base ? 0 : terms[i]) && agree;
    return agree;
}

/* Builds logs with random runs of terms after a random snapshot, and compacts them step by step. */
static void test_compaction(void)
{
    enum { LENGTH = 60, ROUNDS = 2000 };
    uint64_t random = 88172645463325252u;
    void *memory = aligned_alloc(16, raft_size());
    const struct raft_config config = only_voter();
    uint64_t terms[LENGTH + 2];
    bool agree = true;
    uint64_t cuts = 0;

    for (int round = 0; round < ROUNDS && agree; round++) {
        struct raft *raft;
        struct raft_actions actions;
        uint64_t last = 1 + random % LENGTH;
        check(raft_init(memory, &config, &raft) == RAFT_OK);
        terms[0] = 1;
        for (uint64_t i = 1; i <= last; i++) {
            random = random * 6364136223846793005u + 1442695040888963407u;
            terms[i] = terms[i - 1] + (random >> 60 < 5);
        }
        uint64_t base = (random >> 33) % (last + 1);
        uint64_t first = base ? 1 + (random >> 20) % (base + 1) : 1;
        struct raft_event event = state_event(terms[last], 1);
        agree = raft_step(raft, &event, &actions) == RAFT_OK;
        event = snapshot_event(base, terms[base]);
        agree = agree && (!base || raft_step(raft, &event, &actions) == RAFT_OK);
        for (uint64_t i = first; i <= last; i++) {
            event = entry_event(i, terms[i]);
            agree = agree && raft_step(raft, &event, &actions) == RAFT_OK;
        }
        agree = agree && terms_agree(raft, terms, base, last);
        event = start_event;
        agree = agree && raft_step(raft, &event, &actions) == RAFT_OK;
        for (uint64_t write = 1; write <= 2; write++) {
            event = persisted_event(write);
            agree = agree && raft_step(raft, &event, &actions) == RAFT_OK;
        }
        terms[last + 1] = terms[last] + 1;
        last++;
        agree = agree && terms_agree(raft, terms, base, last);
        while (agree && base < last) {
            random = random * 6364136223846793005u + 1442695040888963407u;
            base += 1 + (random >> 33) % (last - base);
            event = compacted_event(base);
            agree = raft_step(raft, &event, &actions) == RAFT_OK && actions.count == 0 &&
                    terms_agree(raft, terms, base, last);
            cuts++;
        }
    }
    tap_ok(agree, "%d logs cut off %d times know their terms", ROUNDS, (int)cuts);
    free(memory);
}

/* Runs of terms are given back, so that their number is bounded between two snapshots only. */
static void test_compaction_gives_room(void)
{
    struct lone *server = lone_new_only_voter();
    struct raft_actions actions;
    const struct raft_event start = start_event;
    const struct raft_event vote = persisted_event(1);
    const struct raft_event noop = persisted_event(2);
    const struct raft_event compacted = compacted_event(RAFT_TERM_RUNS_MAX);

    lone_step(server, state_event(RAFT_TERM_RUNS_MAX, 1));
    for (uint64_t i = 1; i < RAFT_TERM_RUNS_MAX; i++)
        lone_step(server, entry_event(i, i));
    check(raft_step(server->raft, &start, &actions) == RAFT_OK);
    check(raft_step(server->raft, &vote, &actions) == RAFT_OK);
    check(raft_step(server->raft, &noop, &actions) == RAFT_OK);
    tap_ok(!raft__log_has_room(&server->raft->log, RAFT_TERM_RUNS_MAX + 2),
           "with all runs in use there is no room for a term more");
    check(raft_step(server->raft, &compacted, &actions) == RAFT_OK);
    tap_ok(raft__log_has_room(&server->raft->log, RAFT_TERM_RUNS_MAX + 2),
           "a snapshot makes room for another term");
    tap_equal(raft_get_term_at(server->raft, RAFT_TERM_RUNS_MAX), RAFT_TERM_RUNS_MAX + 1,
              "the term of the last entry stays known");
    lone_free(server);
}

/* A leader of `voters` voters and some learners, whose log is committed and covered by a snapshot.
 */
static struct lone *new_lone_leader(size_t voters, size_t count)
{
    struct lone *lone = lone_new_of(voters, count);

    check(lone_start(lone) == RAFT_OK);
    check(lone_lead(lone));
    lone_turn_end(lone);
    lone_all_match(lone, 1);
    if (voters == 1) /* it waits for learners that may have a read lease from before its start */
        lone_tick(lone, lone->now_ms + LONE_ELECTION_MS * RAFT_READ_LEASE_PERCENT / 100);
    check(raft_get_commit(lone->raft) == 1);
    check(lone_step(lone, compacted_event(1)) == RAFT_OK);
    return lone;
}

static void test_voters_full(void)
{
    struct lone *lone = new_lone_leader(RAFT_VOTERS_MAX, RAFT_VOTERS_MAX + 1);

    lone_reply(lone, RAFT_VOTERS_MAX + 1, raft_get_last_index(lone->raft), 1);
    tap_equal(lone_change(lone, RAFT_CHANGE_PROMOTE, RAFT_VOTERS_MAX + 1), RAFT_ERR_FULL,
              "one voter too many is refused");
    tap_equal(lone_change(lone, RAFT_CHANGE_DEMOTE, 2), RAFT_OK, "a voter is demoted at the limit");
    lone_all_match(lone, 1);
    lone_turn_end(lone);
    lone_reply(lone, RAFT_VOTERS_MAX + 1, raft_get_last_index(lone->raft), 1);
    tap_equal(lone_change(lone, RAFT_CHANGE_PROMOTE, RAFT_VOTERS_MAX + 1), RAFT_OK,
              "the demotion makes room for another voter");
    no_violations("voters full");
    lone_free(lone);
}

static void test_members_full(void)
{
    struct lone *lone = new_lone_leader(3, RAFT_MEMBERS_MAX);
    size_t sent = 0;

    tap_equal(lone_change(lone, RAFT_CHANGE_ADD_LEARNER, RAFT_MEMBERS_MAX + 1), RAFT_ERR_FULL,
              "one member too many is refused");
    lone_propose(lone, 1, 1);
    lone_tick(lone, lone->now_ms + LONE_HEARTBEAT_MS);
    while (raft_wants_turn_end(lone->raft)) {
        lone_turn_end(lone);
        for (size_t i = 0; i < lone->actions.count; i++)
            sent += lone->actions.items[i].type == RAFT_ACTION_SEND;
    }
    tap_equal(sent, RAFT_MEMBERS_MAX - 1, "one turn sends to every other member");
    tap_equal(lone_change(lone, RAFT_CHANGE_REMOVE, RAFT_MEMBERS_MAX), RAFT_OK,
              "a member is removed at the limit");
    lone_all_match(lone, 1);
    tap_equal(lone_change(lone, RAFT_CHANGE_ADD_LEARNER, RAFT_MEMBERS_MAX + 1), RAFT_OK,
              "the removal makes room for another member");
    no_violations("members full");
    lone_free(lone);
}

static void test_changes_full(void)
{
    struct lone *lone = new_lone_leader(1, 1);
    struct raft_entry entries[4];
    bool ok = true;
    int early = 0;

    for (int i = 0; i < RAFT_CHANGES_MAX; i++) {
        ok =
            lone_change(lone, i % 2 ? RAFT_CHANGE_REMOVE : RAFT_CHANGE_ADD_LEARNER, 2) == RAFT_OK &&
            ok;
        lone_persisted(lone);
        early += raft_wants_snapshot(lone->raft);
    }
    tap_ok(ok, "the log takes RAFT_CHANGES_MAX changes");
    tap_equal(early, RAFT_CHANGES_MAX / 2 + 1, "a snapshot is wanted from half of the changes on");
    tap_equal(lone_change(lone, RAFT_CHANGE_ADD_LEARNER, 2), RAFT_ERR_FULL,
              "one change too many is refused");
    tap_equal(lone_propose(lone, 1, 1), RAFT_OK, "commands are taken at the limit of changes");
    lone_step(lone, compacted_event(2));
    tap_equal(lone_change(lone, RAFT_CHANGE_ADD_LEARNER, 2), RAFT_OK,
              "a snapshot that covers a change makes room for another");
    lone_persisted(lone);
    lone_step(lone, compacted_event(raft_get_last_index(lone->raft)));
    tap_ok(!raft_wants_snapshot(lone->raft), "no snapshot is wanted when all changes are covered");
    lone_free(lone);

    /* A follower. */
    lone = lone_new_of(3, 3);
    lone_start(lone);
    for (int i = 0; i < 4; i++)
        entries[i] =
            (struct raft_entry){.term = 1,
                                .type = RAFT_ENTRY_CHANGE,
                                .change = {.type = RAFT_CHANGE_ADD_LEARNER, .id = 4 + (unsigned)i}};
    for (uint64_t last = 0; last < RAFT_CHANGES_MAX; last += 4) {
        lone_append(lone,
                    (struct raft_message){.type = RAFT_MESSAGE_APPEND,
                                          .from = 2,
                                          .term = 1,
                                          .append = {.prev_index = last,
                                                     .prev_term = last > 0,
                                                     .count = 4,
                                                     .commit = last,
                                                     .round = 1}},
                    entries);
        lone_persisted(lone);
    }
    tap_equal(raft_get_last_index(lone->raft), RAFT_CHANGES_MAX,
              "a follower takes RAFT_CHANGES_MAX changes");
    tap_ok(raft_wants_snapshot(lone->raft), "a follower with many changes wants a snapshot");
    const struct raft_message more = {.type = RAFT_MESSAGE_APPEND,
                                      .from = 2,
                                      .term = 1,
                                      .append = {.prev_index = RAFT_CHANGES_MAX,
                                                 .prev_term = 1,
                                                 .count = 1,
                                                 .commit = RAFT_CHANGES_MAX,
                                                 .round = 1}};
    lone_append(lone, more, entries);
    tap_equal(raft_get_last_index(lone->raft), RAFT_CHANGES_MAX,
              "a follower takes no change beyond the limit");
    entries[0].type = RAFT_ENTRY_COMMAND;
    lone_append(lone, more, entries);
    tap_equal(raft_get_last_index(lone->raft), RAFT_CHANGES_MAX + 1,
              "a follower takes commands at the limit of changes");
    lone_persisted(lone);
    tap_equal(raft_get_commit(lone->raft), RAFT_CHANGES_MAX,
              "a follower commits at the limit of changes");
    no_violations("changes full");
    lone_free(lone);
}

/* A follower with as many runs of terms as it may have. */
static void test_follower_runs_full(void)
{
    struct lone *lone = lone_new_of(3, 3);
    struct raft_entry entry = {.term = RAFT_TERM_RUNS_MAX, .type = RAFT_ENTRY_COMMAND};
    struct raft_message append = {.type = RAFT_MESSAGE_APPEND,
                                  .from = 2,
                                  .term = RAFT_TERM_RUNS_MAX + 1,
                                  .append = {.count = 1, .round = 1}};

    check(lone_step(lone, state_event(RAFT_TERM_RUNS_MAX, 0)) == RAFT_OK);
    for (uint64_t i = 1; i <= RAFT_TERM_RUNS_MAX; i++)
        check(lone_step(lone, entry_event(i, i)) == RAFT_OK);
    check(lone_start(lone) == RAFT_OK);
    append.append.prev_index = append.append.prev_term = RAFT_TERM_RUNS_MAX;
    entry.term = RAFT_TERM_RUNS_MAX + 1;
    lone_append(lone, append, &entry);
    tap_equal(raft_get_last_index(lone->raft), RAFT_TERM_RUNS_MAX,
              "a follower without room for a term takes no entry of another one");
    /* It has started anew, so without this it would not know what to make a snapshot of. */
    lone_persisted(lone);
    append.append.commit = RAFT_TERM_RUNS_MAX - 1;
    lone_append(lone, append, &entry);
    tap_equal(raft_get_commit(lone->raft), RAFT_TERM_RUNS_MAX - 1,
              "the follower takes the commit index of a message without room");
    entry.term = RAFT_TERM_RUNS_MAX;
    lone_append(lone, append, &entry);
    tap_equal(raft_get_last_index(lone->raft), RAFT_TERM_RUNS_MAX + 1,
              "the follower takes an entry of its last term");
    lone_tick(lone, raft_get_deadline_ms(lone->raft));
    tap_equal(raft_get_role(lone->raft), RAFT_PRE_CANDIDATE,
              "the follower without room becomes a pre-candidate");
    lone_persisted(lone);
    for (uint64_t from = 2; from <= 3; from++)
        lone_message(lone, (struct raft_message){
                               .type = RAFT_MESSAGE_PRE_VOTE_REPLY,
                               .from = from,
                               .vote_reply = {.campaign_term = raft_get_term(lone->raft) + 1,
                                              .granted = true}});
    tap_equal(raft_get_role(lone->raft), RAFT_FOLLOWER,
              "the follower begins no term that it has no room for");
    no_violations("a follower's terms full");
    lone_free(lone);
}

/* How many messages and entries leave for server 2 until its window is full. */
static void fill_window(struct lone *lone, size_t *ret_messages, uint64_t *ret_entries,
                        uint32_t *ret_largest)
{
    *ret_messages = 0;
    *ret_entries = 0;
    *ret_largest = 0;
    while (raft_wants_turn_end(lone->raft)) {
        lone_turn_end(lone);
        const struct raft_message *append = lone_sent(lone, RAFT_MESSAGE_APPEND, 2);
        if (append == NULL)
            break;
        (*ret_messages)++;
        *ret_entries += append->append.count;
        if (append->append.count > *ret_largest)
            *ret_largest = append->append.count;
    }
}

static void test_windows(void)
{
    struct lone *lone = new_lone_leader(2, 2);
    size_t messages;
    uint64_t entries;
    uint32_t largest;

    lone_turn_end(lone);
    lone_propose(lone, 3 * RAFT_APPEND_ENTRIES_MAX, 1);
    fill_window(lone, &messages, &entries, &largest);
    tap_equal(largest, RAFT_APPEND_ENTRIES_MAX,
              "a message has at most RAFT_APPEND_ENTRIES_MAX entries");
    tap_equal(entries, 3 * RAFT_APPEND_ENTRIES_MAX, "all entries are sent in several messages");
    lone_all_match(lone, 1);
    lone_turn_end(lone);

    lone_propose(lone, 1000, RAFT_ENTRY_BYTES_MAX);
    fill_window(lone, &messages, &entries, &largest);
    tap_equal(largest, RAFT_APPEND_BYTES_MAX / RAFT_ENTRY_BYTES_MAX,
              "a message has at most RAFT_APPEND_BYTES_MAX bytes");
    tap_equal(entries, RAFT_INFLIGHT_BYTES_MAX / RAFT_ENTRY_BYTES_MAX,
              "the bytes in flight reach their limit");
    lone_all_match(lone, 1);
    lone_turn_end(lone);

    /* 3 of them fill no message to the byte, nor the window. */
    lone_propose(lone, 1000, RAFT_ENTRY_BYTES_MAX - 1);
    fill_window(lone, &messages, &entries, &largest);
    tap_ok(entries * (RAFT_ENTRY_BYTES_MAX - 1) <= RAFT_INFLIGHT_BYTES_MAX,
           "the bytes in flight never exceed their limit");
    lone_all_match(lone, 1);
    lone_turn_end(lone);

    messages = 0;
    for (int i = 0; i < 2 * RAFT_INFLIGHT_MAX; i++) {
        lone_propose(lone, 1, 1);
        lone_turn_end(lone);
        messages += lone_sent(lone, RAFT_MESSAGE_APPEND, 2) != NULL;
    }
    tap_equal(messages, RAFT_INFLIGHT_MAX, "the messages in flight stop at their limit");
    lone_reply(lone, 2, raft_get_last_index(lone->raft) - 2 * RAFT_INFLIGHT_MAX + 1, 1);
    fill_window(lone, &messages, &entries, &largest);
    tap_ok(messages == 1 && largest == RAFT_INFLIGHT_MAX,
           "an answer lets one more message leave, with all waiting entries");
    no_violations("windows");
    lone_free(lone);
}

/* The follower answers each heartbeat, and acknowledges nothing. */
static void test_backlog(uint32_t bytes, uint64_t wanted)
{
    enum { PROPOSED = 8 };
    struct lone *lone = new_lone_leader(2, 2);
    const uint64_t match = raft_get_last_index(lone->raft);
    uint64_t entries = 0;

    for (int i = 0; i < 2 * RAFT_INFLIGHT_ENTRIES_MAX / PROPOSED; i++) {
        lone_propose(lone, PROPOSED, bytes);
        lone_turn_end(lone);
        const struct raft_message *append = lone_sent(lone, RAFT_MESSAGE_APPEND, 2);
        entries += append != NULL ? append->append.count : 0;
        lone_reply(lone, 2, match, 1);
    }
    tap_ok(entries <= wanted && entries + RAFT_APPEND_ENTRIES_MAX > wanted,
           "a follower whose disk hangs gets entries of %u bytes up to the limit of its backlog",
           (unsigned)bytes);
    lone_free(lone);
}

static void test_sizes(void)
{
    enum { LARGE = 100 };
    struct lone *lone = new_lone_leader(2, 2);
    const struct raft_message *append;
    size_t messages;
    uint64_t entries;
    uint32_t largest;

    lone_propose(lone, 1, RAFT_ENTRY_BYTES_MAX);
    lone_propose(lone, 3 * RAFT_SIZES_MAX, 50);
    fill_window(lone, &messages, &entries, &largest);
    tap_equal(
        entries, RAFT_INFLIGHT_MAX * RAFT_APPEND_ENTRIES_MAX,
        "small entries far from the end of the log fill all messages, beside a large one too");
    lone_free(lone);

    for (int large_first = 0; large_first < 2; large_first++) {
        lone = new_lone_leader(2, 2);
        lone_propose(lone, LARGE, large_first ? RAFT_ENTRY_BYTES_MAX : 1);
        lone_propose(lone, RAFT_SIZES_MAX - LARGE, 1);
        lone_propose(lone, LARGE, large_first ? 1 : RAFT_ENTRY_BYTES_MAX);
        lone_turn_end(lone);
        append = lone_sent(lone, RAFT_MESSAGE_APPEND, 2);
        tap_ok(append != NULL &&
                   append->append.count == RAFT_APPEND_BYTES_MAX / RAFT_ENTRY_BYTES_MAX,
               "entries that share a size count as the larger one, which is the %s",
               large_first ? "older" : "newer");
        lone_free(lone);
    }

    lone = new_lone_leader(2, 2);
    lone_propose(lone, LARGE, RAFT_ENTRY_BYTES_MAX);
    lone_propose(lone, RAFT_SIZES_MAX - LARGE, 1);
    lone_all_match(lone, 1);
    check(lone_step(lone, compacted_event(1 + LARGE)) == RAFT_OK);
    lone_propose(lone, RAFT_APPEND_ENTRIES_MAX, 1);
    fill_window(lone, &messages, &entries, &largest);
    tap_equal(largest, RAFT_APPEND_ENTRIES_MAX, "the sizes of deleted entries do not count");
    no_violations("sizes");
    lone_free(lone);
}

static void test_entry_bytes(void)
{
    struct lone *lone = lone_new_of(3, 3);
    struct raft_entry entry = {
        .term = 1, .type = RAFT_ENTRY_COMMAND, .bytes = RAFT_ENTRY_BYTES_MAX + 1};
    const struct raft_message append = {
        .type = RAFT_MESSAGE_APPEND, .from = 2, .term = 1, .append = {.count = 1, .round = 1}};
    struct raft_event recovered = {.type = RAFT_EVENT_RECOVERED_ENTRY,
                                   .recovered_entry = {.index = 1, .entry = entry}};
    struct lone *server = lone_new_only_leader();

    tap_equal(lone_step(lone, recovered), RAFT_ERR_LOG, "an oversized entry on disk is refused");
    lone_start(lone);
    lone_append(lone, append, &entry);
    tap_equal(raft_get_last_index(lone->raft), 0, "an oversized entry from a leader is not taken");
    entry.bytes--;
    lone_append(lone, append, &entry);
    tap_equal(raft_get_last_index(lone->raft), 1,
              "an entry of the largest size from a leader is taken");
    lone_free(lone);

    recovered.type = RAFT_EVENT_PROPOSE;
    recovered.propose.count = 1;
    recovered.propose.bytes = RAFT_ENTRY_BYTES_MAX + 1;
    aborts(server, recovered, "a proposal that is too large");
    recovered.propose.bytes--;
    tap_equal(lone_step(server, recovered), RAFT_OK, "a proposal of the largest size is taken");
    no_violations("bytes of an entry");
    lone_free(server);
}

static void test_promote_lag(void)
{
    struct lone *lone = new_lone_leader(1, 2);

    lone_propose(lone, RAFT_PROMOTE_LAG_MAX + 1, 1);
    lone_persisted(lone);
    lone_reply(lone, 2, 1, 1);
    tap_equal(lone_change(lone, RAFT_CHANGE_PROMOTE, 2), RAFT_ERR_BEHIND,
              "a learner that lags by one entry too many is not promoted");
    lone_reply(lone, 2, 2, 1);
    lone->now_ms += LONE_ELECTION_MS + 1;
    tap_equal(lone_change(lone, RAFT_CHANGE_PROMOTE, 2), RAFT_ERR_BEHIND,
              "a learner that was silent for an election timeout is not promoted");
    lone_reply(lone, 2, 2, 1);
    tap_equal(lone_change(lone, RAFT_CHANGE_PROMOTE, 2), RAFT_ERR_BEHIND,
              "a learner that answers but stores nothing is not promoted");
    lone_propose(lone, 1, 1);
    lone_persisted(lone);
    lone_reply(lone, 2, 3, 1);
    tap_equal(lone_change(lone, RAFT_CHANGE_PROMOTE, 2), RAFT_OK,
              "a learner that has caught up is promoted");
    no_violations("lag of a learner");
    lone_free(lone);
}

static void test_read_rounds(void)
{
    struct lone *lone = new_lone_leader(3, 3);
    const struct raft_action *ready;
    uint64_t id = 0;
    uint64_t round = 0;

    lone->now_ms += LONE_ELECTION_MS; /* no lease */
    for (int i = 0; i < RAFT_READ_ROUNDS_MAX; i++) {
        check(lone_read(lone, ++id) == RAFT_OK);
        lone_turn_end(lone);
        check(lone_sent(lone, RAFT_MESSAGE_APPEND, 2) != NULL);
        round = lone_sent(lone, RAFT_MESSAGE_APPEND, 2)->append.round;
    }
    tap_equal(lone_read(lone, ++id), RAFT_OK, "a read beyond all rounds is taken");
    check(lone_read(lone, ++id) == RAFT_OK);
    tap_ok(!raft_wants_turn_end(lone->raft), "a read beyond all rounds waits for a free round");
    lone_reply(lone, 2, 1, round - 1);
    ready = lone_action(lone, RAFT_ACTION_READ_READY);
    tap_ok(ready != NULL && ready->read_ready.id == RAFT_READ_ROUNDS_MAX - 1,
           "an answer is good for its round and those before");
    tap_ok(raft_wants_turn_end(lone->raft), "waiting reads get a round when one is free");
    lone_turn_end(lone);
    lone_reply(lone, 2, 1, round + 1);
    ready = lone_action(lone, RAFT_ACTION_READ_READY);
    tap_ok(ready != NULL && ready->read_ready.id == id,
           "the waiting reads are answered by their shared round");
    lone_free(lone);

    /* The only voter asks nobody, but its own disk first. */
    lone = lone_new_of(1, 1);
    lone_start(lone);
    lone_persisted(lone);
    for (id = 1; id <= 3 * RAFT_READ_ROUNDS_MAX; id++)
        check(lone_read(lone, id) == RAFT_OK && lone->actions.count == 0);
    lone_persisted(lone);
    ready = lone_action(lone, RAFT_ACTION_READ_READY);
    for (int i = 0; raft_wants_turn_end(lone->raft) && i < 10; i++) {
        lone_turn_end(lone);
        if (lone_action(lone, RAFT_ACTION_READ_READY) != NULL)
            ready = lone_action(lone, RAFT_ACTION_READ_READY);
    }
    tap_ok(ready != NULL && ready->read_ready.id == 3 * RAFT_READ_ROUNDS_MAX,
           "an only voter answers all that waited for its no-op");
    no_violations("rounds of reads");
    lone_free(lone);
}

/* An answer to a round whose time is forgotten gives no lease. */
static void test_rounds(void)
{
    struct lone *lone = new_lone_leader(3, 3);
    uint64_t first;

    lone_turn_end(lone);
    lone->now_ms += LONE_HEARTBEAT_MS;
    lone_tick(lone, lone->now_ms);
    lone_turn_end(lone);
    check(lone_sent(lone, RAFT_MESSAGE_APPEND, 2) != NULL);
    first = lone_sent(lone, RAFT_MESSAGE_APPEND, 2)->append.round;
    const uint64_t then_ms = lone->now_ms;
    lone->now_ms += 10;
    lone_reply(lone, 2, 1, first);
    tap_equal(raft_get_lease_ms(lone->raft), then_ms + lone->raft->lease_ms,
              "a lease counts from its round's beginning");
    while (lone->raft->round < first + RAFT_ROUNDS_MAX - 1)
        raft__begin_round(lone->raft, false);
    tap_ok(raft_get_lease_ms(lone->raft) > 0, "the last %d rounds can give a lease",
           RAFT_ROUNDS_MAX);
    raft__begin_round(lone->raft, false);
    tap_equal(raft_get_lease_ms(lone->raft), 0, "an older round gives no lease");
    no_violations("rounds of heartbeats");
    lone_free(lone);
}

/* A drift beyond all sense leaves no lease, rather than one that is too long. */
static void test_drift_max(void)
{
    struct raft_member members[] = {{.id = 1, .voter = true}};
    struct raft_config config = {.id = 1,
                                 .members = members,
                                 .members_count = 1,
                                 .election_ms = LONE_ELECTION_MS,
                                 .heartbeat_ms = LONE_HEARTBEAT_MS};
    void *memory = aligned_alloc(16, raft_size());
    struct raft *raft;

    for (uint32_t less = 0; less < 2000; less += 999) {
        config.max_drift_permille = UINT32_MAX - less;
        check(raft_init(memory, &config, &raft) == RAFT_OK);
        check(raft->lease_ms == 0);
    }
    no_violations("the largest clock drift");
    free(memory);
}

/* Whoever makes snapshots can wait for one that is being sent. */
static void test_sending_snapshot(void)
{
    struct lone *lone = new_lone_leader(3, 3);
    const uint64_t last = 6;
    struct raft_message reply = {.type = RAFT_MESSAGE_APPEND_REPLY, .from = 3};

    check(lone_propose(lone, 5, 1) == RAFT_OK);
    lone_turn_end(lone);
    lone_persisted(lone);
    lone_reply(lone, 2, last, 1);
    check(lone_step(lone, compacted_event(last)) == RAFT_OK);
    tap_ok(!raft_is_sending_snapshot(lone->raft), "no snapshot is being sent");
    reply.append_reply.round = 1;
    reply.append_reply.rejected = true;
    reply.append_reply.rejected_index = last;
    reply.append_reply.hint_index = 1;
    reply.append_reply.hint_term = 1;
    lone_message(lone, reply);
    lone_turn_end(lone);
    tap_ok(lone_sent(lone, RAFT_MESSAGE_SNAPSHOT, 3) != NULL &&
               raft_is_sending_snapshot(lone->raft),
           "a snapshot is being sent to a follower that needs it");
    lone_tick(lone, lone->now_ms + LONE_ELECTION_MS);
    tap_ok(raft_is_sending_snapshot(lone->raft),
           "the snapshot counts as being sent for an election timeout");
    lone_reply(lone, 2, last, 1);
    lone_tick(lone, lone->now_ms + 1);
    tap_ok(!raft_is_sending_snapshot(lone->raft),
           "a snapshot to a silent follower no longer counts as being sent");
    lone_reply(lone, 3, last, 1);
    tap_ok(!raft_is_sending_snapshot(lone->raft),
           "no snapshot is being sent when the follower has it");
    lone_free(lone);
}

/* A server whose writes are nearly all outstanding takes no messages, rather than more writes. */
static void test_messages_without_writes(void)
{
    struct lone *lone = new_lone_leader(3, 3);
    bool ok = true;

    for (int i = 0; i < RAFT_WRITES_MAX; i++)
        ok = lone_propose(lone, 1, 1) == RAFT_OK && ok;
    tap_ok(ok && lone_propose(lone, 1, 1) == RAFT_ERR_FULL, "a leader's writes are full");
    tap_equal(lone_change(lone, RAFT_CHANGE_REMOVE, 3), RAFT_ERR_FULL,
              "a change is refused while the writes are full");
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND_REPLY,
                                             .from = 2,
                                             .term = raft_get_term(lone->raft) + 1});
    tap_equal(raft_get_role(lone->raft), RAFT_LEADER, "a message that needs a write is dropped");
    lone_persisted(lone);
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND_REPLY,
                                             .from = 2,
                                             .term = raft_get_term(lone->raft) + 1});
    tap_equal(raft_get_role(lone->raft), RAFT_FOLLOWER,
              "the message is taken when there is room for its write");
    no_violations("messages without room for writes");
    lone_free(lone);
}

int main(void)
{
    test_runs_full();
    test_writes_full();
    test_compaction();
    test_compaction_gives_room();
    test_drift_max();
    test_sending_snapshot();
    test_voters_full();
    test_members_full();
    test_changes_full();
    test_follower_runs_full();
    test_windows();
    test_backlog(1, RAFT_INFLIGHT_ENTRIES_MAX);
    test_backlog(512, RAFT_INFLIGHT_BYTES_MAX / 512);
    test_sizes();
    test_entry_bytes();
    test_promote_lag();
    test_read_rounds();
    test_rounds();
    test_messages_without_writes();
    return tap_done();
}
