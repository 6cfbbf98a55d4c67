/*
 * Tests the Raft core in states that random runs rarely reach. Some results are visible only in its
 * internal fields.
 */
#include "lone_messages.h"

static void test_early_acknowledgement(void)
{
    struct lone *lone = new_leader(0);
    lone_propose(lone, 3, 8);
    acknowledge(lone, FOLLOWER);
    lone_turn_end(lone);
    tap_ok(sent(lone, RAFT_MESSAGE_APPEND, OTHER).append.count == 3 &&
               sent(lone, RAFT_MESSAGE_APPEND, FOLLOWER).append.count == 0,
           "entries that a follower has acknowledged are not sent to it");
    lone_free(lone);
}

static void test_answer_behind_snapshot(void)
{
    struct lone *lone = lone_new_of(3, 3);
    lone_start(lone);
    lone_lead(lone);
    lone_turn_end(lone);
    lone_persisted(lone);
    acknowledge(lone, FOLLOWER);
    lone_step(lone, compacted_event(1));
    lone_reply(lone, OTHER, 0, 1);
    tap_ok(raft__peer(lone->raft, OTHER)->progress != RAFT__REPLICATE,
           "a follower whose next entry is deleted does not count as keeping up");
    lone_free(lone);
}

static void test_demotion_behind_read_lease(void)
{
    struct lone *lone = new_leader(1);
    grant_lease(lone, LEARNER);
    lone_change(lone, RAFT_CHANGE_DEMOTE, 1);
    lone_turn_end(lone);
    lone_persisted(lone);
    acknowledge(lone, FOLLOWER);
    acknowledge(lone, OTHER);
    const bool has_waited = has_role(lone, RAFT_LEADER);
    const uint64_t round = lone->raft->round;
    lone_tick(lone, lone->now_ms + READ_LEASE_MS);
    tap_ok(
        has_waited && has_role(lone, RAFT_FOLLOWER) && lone->raft->round == round,
        "a leader whose demotion is committed by the end of a read lease begins no further round");
    lone_free(lone);
}

static void test_read_lease_after_older_mark(void)
{
    struct lone *lone = lone_new_of(3, 3);
    STEP(lone, RECOVERED_HIGH_WATER, .recovered_high_water = {5, 1});
    lone_start(lone);
    extend_log(lone, 2, &(struct raft_entry){.term = 2, .type = RAFT_ENTRY_COMMAND}, 0);
    lone_persisted(lone);
    lone->now_ms += 100;
    STEP(lone, ACCEPT_LEASE,
         .accept_lease.read_lease = {.term = 2, .index = 1, .ms = 400, .asked_ms = lone->now_ms});
    tap_equal(read_index(lone, 0), 1,
              "a tail that was lost in an earlier term prevents no read lease");
    lone_free(lone);
}

static void test_run_across_base(void)
{
    static struct raft__log log;
    raft__log_append(&log, 3, 1);
    raft__log_compact(&log, 2);
    raft__log_truncate(&log, 2);
    tap_equal(log.runs_count, 0, "a run that a snapshot has cut ends with its last entry");
}

static struct lone *start_with_change(enum raft_change_type type, uint64_t id)
{
    struct lone *lone = lone_new_of(3, 3);
    lone_step(lone, state_event(2, 0));
    STEP(lone, RECOVERED_ENTRY, .recovered_entry = {1, {1, RAFT_ENTRY_CHANGE, 0, {type, id}}});
    lone_start(lone);
    return lone;
}

static void test_former_voters(void)
{
    struct lone *lone = start_with_change(RAFT_CHANGE_DEMOTE, 1);
    time_out(lone);
    for (uint64_t from = 2; from <= 3; from++)
        DELIVER(lone, PRE_VOTE_REPLY, from,
                .vote_reply = {.campaign_term = 3, .granted = true, .lost_term = 2});
    tap_ok(has_role(lone, RAFT_CANDIDATE), "a former voter does not wait for its own consent");
    lone_free(lone);

    lone = start_with_change(RAFT_CHANGE_PROMOTE, 3);
    tap_equal(raft__former_voter(lone->raft), 0, "a voter that keeps its vote is no former voter");
    lone_free(lone);
}

static void test_changes_behind_snapshot(void)
{
    struct lone *lone = lone_new_of(3, 3);
    lone_start(lone);
    for (uint64_t i = 0; i < RAFT_CHANGES_MAX / 2; i++) {
        const struct raft_change change = {i % 2 ? RAFT_CHANGE_REMOVE : RAFT_CHANGE_ADD_LEARNER, 4};
        extend_log(lone, 1, &(struct raft_entry){1, RAFT_ENTRY_CHANGE, 0, change}, i + 1);
        lone_persisted(lone);
    }
    const bool was_wanted = raft_wants_snapshot(lone->raft);
    STEP(lone, COMPACTED, .compacted = {.index = last_of(lone) - 1, .log_base = 0});
    tap_ok(was_wanted && !raft_wants_snapshot(lone->raft),
           "changes that stay in the log behind a snapshot call for no further snapshot");
    lone_free(lone);
}

static void test_window_of_moved_peer(void)
{
    struct lone *lone = lone_new_of(3, 5);
    lone_start(lone);
    lone_lead(lone);
    lone_turn_end(lone);
    lone_all_match(lone, 1);
    acknowledge(lone, 5);
    propose(lone);
    const bool was_sent = raft__peer(lone->raft, 5)->sent_bytes != 0;
    lone_change(lone, RAFT_CHANGE_REMOVE, LEARNER);
    acknowledge(lone, 5);
    tap_ok(was_sent && raft__peer(lone->raft, 5)->sent_bytes == 0,
           "messages in flight are accounted for across the removal of another member");
    lone_free(lone);
}

static void test_snapshot_without_entries(void)
{
    struct lone *lone = lone_new_of(1, 1);
    lone_step(lone, state_event(1, 1));
    lone_step(lone, snapshot_event(5, 1));
    tap_equal(lone_start(lone), RAFT_OK, "the only voter starts from a snapshot and an empty log");
    lone_free(lone);
}

static void test_campaign_without_writes(void)
{
    struct lone *lone = new_leader(0);
    while (lone_propose(lone, 1, 1) == RAFT_OK)
        continue;
    tap_equal(raft__become_candidate(lone->raft, RAFT__CAMPAIGN_ORDINARY, &lone->actions),
              RAFT_ERR_FULL, "no term begins while there is no room for its write");
    lone_free(lone);
}

int main(void)
{
    test_early_acknowledgement();
    test_answer_behind_snapshot();
    test_demotion_behind_read_lease();
    test_read_lease_after_older_mark();
    test_run_across_base();
    test_former_voters();
    test_changes_behind_snapshot();
    test_window_of_moved_peer();
    test_snapshot_without_entries();
    test_campaign_without_writes();
    return tap_done();
}
