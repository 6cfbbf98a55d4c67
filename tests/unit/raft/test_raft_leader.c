/*
 * Tests, one at a time, the conditions under which a leader accepts a reply, changes the membership
 * or transfers leadership.
 */
#include "lone_messages.h"

static const struct raft__peer *peer_of(const struct lone *lone, uint64_t id)
{
    return raft__find_peer(lone->raft, id);
}

static void commit_all(struct lone *lone)
{
    lone_turn_end(lone);
    lone_all_match(lone, lone->raft->round);
}

/* Answers */

static void test_false_answers(void)
{
    struct lone *lone = new_leader(0);
    propose(lone);
    lone_reply(lone, FOLLOWER, last_of(lone) + 1, 1);
    tap_ok(!all_is_committed(lone), "an answer beyond the end of the log commits nothing");
    lone_reply(lone, FOLLOWER, last_of(lone), lone->raft->round + 1);
    tap_ok(!all_is_committed(lone), "an answer to a round that has not begun commits nothing");
    pass(lone, LONE_HEARTBEAT_MS);
    const uint64_t lease_ms = raft_get_lease_ms(lone->raft);
    lone_reply(lone, FOLLOWER, 1, 1);
    lone_reply(lone, OTHER, 1, 1);
    tap_equal(raft_get_lease_ms(lone->raft), lease_ms, "late answers do not shorten the lease");
    tap_equal(peer_of(lone, OTHER)->match, 2, "a late answer takes no acknowledgement back");
    DELIVER(lone, APPEND_REPLY, OTHER,
            .append_reply = {.match = 1, .rejected = true, .lost = true});
    tap_equal(peer_of(lone, OTHER)->match, 1, "the report of a loss takes an acknowledgement back");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    lone_lead(lone);
    lone_persisted(lone);
    DELIVER(lone, APPEND_REPLY, FOLLOWER, .term = 2, .append_reply = {.round = 1, .match = 3});
    tap_equal(raft_get_commit(lone->raft), 0, "an answer of an older term commits nothing");
    lone_reply(lone, FOLLOWER, 2, 1);
    tap_equal(raft_get_commit(lone->raft), 0, "entries of older terms are not committed alone");
    DELIVER(lone, SNAPSHOT_REPLY, OTHER, .term = 2, .snapshot_reply.round = 1);
    tap_equal(peer_of(lone, OTHER)->round, 0, "a snapshot's answer of an older term is no answer");
    lone_free(lone);
}

static uint64_t next_after_rejection(struct lone *lone, uint64_t rejected, uint64_t hint)
{
    DELIVER(lone, APPEND_REPLY, OTHER,
            .append_reply = {
                .rejected = true, .rejected_index = rejected, .hint_index = hint, .hint_term = 1});
    return peer_of(lone, OTHER)->next;
}

static void test_hints(void)
{
    struct lone *lone = new_leader(0);
    for (int i = 0; i < 5; i++)
        propose(lone);
    lone_reply(lone, OTHER, 3, 1);
    tap_equal(next_after_rejection(lone, 3, 2), 7, "a late rejection is ignored");
    tap_equal(next_after_rejection(lone, 99, 98), 7, "a hint counts up to the end of the log");
    tap_equal(next_after_rejection(lone, 6, 6), 6, "each rejection moves the probe back");
    tap_equal(next_after_rejection(lone, 5, 1), 4, "no probe goes below what is acknowledged");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    extend_log(lone, 2, &(struct raft_entry){.term = 2}, 0);
    extend_log(lone, 2, &(struct raft_entry){.term = 2}, 0);
    lone_lead(lone);
    tap_equal(next_after_rejection(lone, 4, 3), 3, "a hint skips the entries of later terms");
    lone_free(lone);
}

static void test_snapshot_progress(void)
{
    struct lone *lone = new_leader(0);
    propose(lone);
    propose(lone);
    acknowledge(lone, FOLLOWER);
    STEP(lone, COMPACTED, .compacted = {3, 1});
    DELIVER(lone, APPEND_REPLY, OTHER, .append_reply.wants_snapshot = true);
    tap_ok(!raft_is_sending_snapshot(lone->raft), "only a rejection asks for a snapshot");
    const struct raft_message wish = {.type = RAFT_MESSAGE_APPEND_REPLY,
                                      .from = OTHER,
                                      .append_reply = {.rejected = true, .wants_snapshot = true}};
    lone_message(lone, wish);
    lone_reply(lone, OTHER, 1, 1);
    tap_ok(raft_is_sending_snapshot(lone->raft), "a late answer does not prevent a snapshot");
    lone_turn_end(lone);
    lone_message(lone, wish);
    tap_ok(!raft_wants_turn_end(lone->raft), "a repeated wish does not begin the snapshot again");
    next_after_rejection(lone, 3, 2);
    lone_reply(lone, OTHER, 2, 1);
    tap_ok(raft_is_sending_snapshot(lone->raft), "late answers do not end a snapshot");
    lone_reply(lone, OTHER, 3, 1);
    tap_ok(!raft_is_sending_snapshot(lone->raft), "a snapshot ends when it is acknowledged");
    lone_free(lone);
}

static void test_standstill(void)
{
    struct lone *lone = new_leader(0);
    propose(lone);
    propose(lone);
    lone->now_ms += 10;
    lone_reply(lone, OTHER, 1, 1);
    tap_equal(raft_get_standstill_ms(lone->raft, OTHER, lone->now_ms), 10,
              "a member that answers but stores nothing stands still");
    lone_reply(lone, OTHER, 2, 1);
    tap_equal(raft_get_standstill_ms(lone->raft, OTHER, lone->now_ms), 0,
              "a member that stores a part of what it lacks does not stand still");
    acknowledge(lone, OTHER);
    lone->now_ms += 10;
    acknowledge(lone, OTHER);
    tap_equal(raft_get_standstill_ms(lone->raft, OTHER, lone->now_ms), 0,
              "a member that lacks nothing does not stand still");
    tap_equal(raft_get_reply_age_ms(lone->raft, 1, lone->now_ms), 0, "a leader hears itself");
    tap_equal(raft_get_reply_age_ms(lone->raft, 9, lone->now_ms), 0, "a non-member is not silent");
    tap_equal(raft_get_standstill_ms(lone->raft, 9, lone->now_ms), 0,
              "a non-member has no standstill");
    for (int i = 0; i < 2 * LONE_ELECTION_MS / LONE_HEARTBEAT_MS; i++) {
        lone_tick(lone, lone->now_ms + LONE_HEARTBEAT_MS);
        acknowledge(lone, OTHER);
    }
    tap_ok(has_role(lone, RAFT_LEADER), "one of two followers keeps a leader in office");
    lone_free(lone);
}

/* Changes of the members */

static void test_invalid_changes(void)
{
    struct lone *lone = lone_new_of(1, 2);
    lone_start(lone);
    lone_lead(lone);
    lone_persisted(lone);
    lone_tick(lone, lone->now_ms + READ_LEASE_MS);
    lone_step(lone, compacted_event(1));
    tap_equal(lone_change(lone, RAFT_CHANGE_ADD_LEARNER, 0), RAFT_ERR_MEMBER, "no id is 0");
    tap_equal(lone_change(lone, RAFT_CHANGE_PROMOTE, 1), RAFT_ERR_MEMBER, "no voter is promoted");
    tap_equal(lone_change(lone, RAFT_CHANGE_DEMOTE, 1), RAFT_ERR_MEMBER,
              "the last voter is not demoted");
    tap_equal(lone_change(lone, RAFT_CHANGE_REMOVE, 1), RAFT_ERR_MEMBER,
              "the last voter is not removed");
    tap_equal(lone_change(lone, RAFT_CHANGE_REMOVE, 2), RAFT_OK, "the last learner is removed");
    lone_free(lone);

    lone = new_leader(1);
    tap_equal(lone_change(lone, RAFT_CHANGE_DEMOTE, LEARNER), RAFT_ERR_MEMBER,
              "no learner is demoted");
    lone_free(lone);
}

/* Returns the number of members, times ten, plus the number of voters. */
static size_t recover_change(size_t voters, enum raft_change_type type, uint64_t id)
{
    uint64_t ids[RAFT_VOTERS_MAX];
    const struct raft_member members[] = {{1, true}, {3, voters > 1}, {5, false}};
    struct lone *lone = lone_new(members, 3);
    lone_step(lone, state_event(1, 0));
    STEP(lone, RECOVERED_ENTRY, .recovered_entry = {1, {1, RAFT_ENTRY_CHANGE, 0, {type, id}}});
    const size_t result = 10 * raft_count_members(lone->raft) + raft_get_voters(lone->raft, ids);
    lone_free(lone);
    return result;
}

static void test_invalid_changes_on_disk(void)
{
    tap_equal(recover_change(2, RAFT_CHANGE_ADD_LEARNER, 3), 32, "a log adds no member twice");
    tap_equal(recover_change(2, RAFT_CHANGE_ADD_LEARNER, 0), 32, "a log adds no member 0");
    tap_equal(recover_change(2, RAFT_CHANGE_PROMOTE, 4), 32, "a log promotes no non-member");
    tap_equal(recover_change(2, RAFT_CHANGE_DEMOTE, 2), 32, "a log demotes no non-member");
    tap_equal(recover_change(2, RAFT_CHANGE_REMOVE, 2), 32, "a log removes no non-member");
    tap_equal(recover_change(1, RAFT_CHANGE_DEMOTE, 1), 31, "a log does not demote the last voter");
    tap_equal(recover_change(1, RAFT_CHANGE_REMOVE, 1), 31, "a log does not remove the last voter");
    tap_equal(recover_change(1, RAFT_CHANGE_REMOVE, 5), 21,
              "a log removes the last voter's learner");
}

static void test_catching_up(void)
{
    struct lone *lone = new_leader(1);
    tap_ok(raft_has_caught_up(lone->raft, LEARNER), "a learner with the whole log has caught up");
    tap_ok(raft_has_caught_up(lone->raft, 1), "a leader has caught up");
    tap_ok(!raft_has_caught_up(lone->raft, 9), "a non-member has not caught up");
    propose(lone);
    DELIVER(lone, APPEND_REPLY, LEARNER, .append_reply = {.rejected = true, .rejected_index = 2});
    tap_ok(!raft_has_caught_up(lone->raft, LEARNER), "a learner that is probed has not caught up");
    tap_equal(grant_lease(lone, LEARNER), 0, "a learner that is probed gets no read lease");
    DELIVER(lone, APPEND, FOLLOWER, .term = 2);
    tap_ok(!raft_has_caught_up(lone->raft, OTHER), "a follower does not judge who has caught up");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    lone_lead(lone);
    lone_reply(lone, OTHER, 2, 1);
    tap_ok(!raft_has_caught_up(lone->raft, OTHER), "catching up needs an entry of this leader");
    lone_free(lone);
}

static void test_own_removal(void)
{
    struct lone *lone = new_leader(0);
    propose(lone);
    lone_change(lone, RAFT_CHANGE_REMOVE, 1);
    lone_turn_end(lone);
    lone_reply(lone, FOLLOWER, 2, 1);
    lone_reply(lone, OTHER, 2, 1);
    tap_ok(raft_get_commit(lone->raft) == 2 && has_role(lone, RAFT_LEADER),
           "a leader leads until its removal is committed");
    STEP(lone, TRANSFER, .transfer.to = OTHER);
    acknowledge(lone, FOLLOWER);
    acknowledge(lone, OTHER);
    tap_ok(has_role(lone, RAFT_FOLLOWER) && !lone_action(lone, RAFT_ACTION_SEND),
           "a leader whose removal is committed steps down, and sends nothing more");
    lone_free(lone);
}

/* Transfers */

static enum raft_error transfer(struct lone *lone, uint64_t to)
{
    return STEP(lone, TRANSFER, .transfer.to = to);
}

static bool hands_over_to(struct lone *lone, uint64_t id)
{
    acknowledge(lone, id);
    return lone_sent(lone, RAFT_MESSAGE_TIMEOUT_NOW, id) != NULL;
}

static void test_transfers(void)
{
    struct lone *lone = new_leader(1);
    tap_equal(transfer(lone, 1), RAFT_ERR_MEMBER, "a leader does not hand over to itself");
    tap_equal(transfer(lone, LEARNER), RAFT_ERR_MEMBER, "a leader does not hand over to a learner");
    tap_equal(transfer(lone, 9), RAFT_ERR_MEMBER, "a leader does not hand over to a non-member");
    propose(lone);
    transfer(lone, OTHER);
    for (int i = 0; i < LONE_ELECTION_MS / LONE_HEARTBEAT_MS; i++) {
        if (i == 1)
            tap_equal(transfer(lone, FOLLOWER), RAFT_ERR_BUSY, "a transfer outlasts a heartbeat");
        lone_tick(lone, lone->now_ms + LONE_HEARTBEAT_MS);
        acknowledge(lone, LEARNER);
    }
    tap_ok(!hands_over_to(lone, OTHER), "a transfer is given up after an election timeout");
    transfer(lone, OTHER);
    lone_change(lone, RAFT_CHANGE_DEMOTE, OTHER);
    tap_ok(!hands_over_to(lone, OTHER), "a leader does not hand over to a voter that it demotes");
    lone_free(lone);

    lone = new_leader(0);
    propose(lone);
    transfer(lone, OTHER);
    lone_reply(lone, OTHER, 1, 1);
    tap_ok(!lone_sent(lone, RAFT_MESSAGE_TIMEOUT_NOW, OTHER),
           "a transfer waits for the last entry");
    tap_ok(hands_over_to(lone, OTHER), "a leader hands over to a voter with the whole log");
    tap_equal(raft_get_lease_ms(lone->raft), 0, "a leader that has handed over has no lease");
    lone_free(lone);
}

/* Reads and read leases */

static void test_reads(void)
{
    struct lone *lone = new_leader(0);
    STEP(lone, READ, .read = {1, true});
    tap_ok(!lone_action(lone, RAFT_ACTION_READ_READY), "a read by round does not use the lease");
    lone_read(lone, 2);
    tap_ok(!lone_action(lone, RAFT_ACTION_READ_READY), "no read overtakes one that awaits a round");
    lone_turn_end(lone);
    lone_read(lone, 3);
    tap_ok(!lone_action(lone, RAFT_ACTION_READ_READY), "no read overtakes one whose round is sent");
    lone_turn_end(lone);
    DELIVER(lone, APPEND, FOLLOWER, .term = 2);
    tap_ok(lone_action(lone, RAFT_ACTION_READ_FAILED), "reads in a round fail with their leader");
    lone_free(lone);

    lone = new_leader(0);
    STEP(lone, READ, .read = {1, true});
    DELIVER(lone, APPEND, FOLLOWER, .term = 2);
    tap_ok(lone_action(lone, RAFT_ACTION_READ_FAILED),
           "reads before a round fail with their leader");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    lone_lead(lone);
    lone_read(lone, 1);
    lone_turn_end(lone);
    lone_reply(lone, FOLLOWER, 2, lone->raft->round);
    tap_ok(!lone_action(lone, RAFT_ACTION_READ_READY) && !raft_get_lease_ms(lone->raft),
           "a leader answers no read before an entry of its term is committed");
    lone_free(lone);
}

static uint64_t read_ready_by(struct lone *lone, uint64_t round)
{
    lone_reply(lone, FOLLOWER, last_of(lone), round);
    const struct raft_action *ready = lone_action(lone, RAFT_ACTION_READ_READY);
    return ready ? ready->read_ready.id : 0;
}

static void test_rounds_of_reads(void)
{
    struct lone *lone = new_leader(0);
    const uint64_t before = lone->raft->round;
    for (uint64_t id = 1; id <= 2; id++) {
        STEP(lone, READ, .read = {id, true});
        tap_ok(raft_wants_turn_end(lone->raft), "read %d asks for its round to be sent", (int)id);
        lone_turn_end(lone);
        tap_ok(!lone_action(lone, RAFT_ACTION_READ_READY), "read %d waits for an answer", (int)id);
    }
    lone_reply(lone, FOLLOWER, last_of(lone), before);
    tap_ok(!lone_action(lone, RAFT_ACTION_READ_READY), "an earlier round confirms no read");
    tap_equal(read_ready_by(lone, before + 1), 1, "a round confirms only the reads before it");
    tap_equal(read_ready_by(lone, before + 2), 2, "the next round confirms the next read");
    lone->now_ms += 5 * LONE_ELECTION_MS;
    DELIVER(lone, VOTE_REPLY, FOLLOWER, .term = 2);
    tap_ok(raft_get_deadline_ms(lone->raft) > lone->now_ms + LONE_ELECTION_MS &&
               raft_get_deadline_ms(lone->raft) != UINT64_MAX,
           "a deposed leader campaigns after a whole election timeout");
    lone_free(lone);

    lone = lone_new_of(3, 3);
    lone_start(lone);
    lone_lead(lone);
    lone_all_match(lone, 0);
    tap_ok(all_is_committed(lone) && !raft_get_lease_ms(lone->raft), "a lease needs a round");
    lone_free(lone);
}

static void test_only_voter(void)
{
    struct lone *lone = lone_new_of(1, 1);
    lone_start(lone);
    lone_lead(lone);
    lone_persisted(lone);
    lone->now_ms += 5 * LONE_ELECTION_MS;
    tap_equal(raft_get_lease_ms(lone->raft), UINT64_MAX, "the lease of the only voter has no end");
    STEP(lone, READ, .read = {1, true});
    tap_ok(lone_action(lone, RAFT_ACTION_READ_READY), "the only voter completes a round at once");
    lone_free(lone);
}

static void test_many_learners(void)
{
    struct raft_member members[2 * RAFT_SENDS_MAX];
    const uint64_t last = sizeof members / sizeof *members;
    for (uint64_t id = 1; id <= last; id++)
        members[id - 1] = (struct raft_member){id, id == 1 || id == last};
    struct lone *lone = lone_new(members, last);
    lone_start(lone);
    lone_lead(lone);
    lone_turn_end(lone);
    tap_ok(lone_sent(lone, RAFT_MESSAGE_APPEND, last), "no voter's message waits behind learners");
    lone_free(lone);
}

static void test_read_leases(void)
{
    struct lone *lone = new_leader(1);
    tap_equal(STEP(lone, GRANT_LEASE, .grant_lease.to = 1), RAFT_ERR_MEMBER,
              "a leader does not grant itself a read lease");
    STEP(lone, CLONED, .cloned.to = 9);
    transfer(lone, OTHER);
    tap_equal(grant_lease(lone, FOLLOWER), 0, "no read lease is granted during a transfer");
    lone_free(lone);

    lone = new_leader(1);
    grant_lease(lone, LEARNER);
    lone_change(lone, RAFT_CHANGE_PROMOTE, LEARNER);
    commit_all(lone);
    tap_ok(all_is_committed(lone),
           "the promotion of a leaseholder does not wait for its read lease to end");
    DELIVER(lone, APPEND, FOLLOWER, .term = 2);
    tap_equal(raft_get_leased_ms(lone->raft, LEARNER), 0, "a former leader reports no read lease");
    tap_equal(raft_get_lease_ms(lone->raft), 0, "a former leader reports no lease");
    tap_equal(STEP(lone, GRANT_LEASE, .grant_lease.to = OTHER), RAFT_ERR_NOT_LEADER,
              "only a leader grants read leases");
    lone_free(lone);

    lone = lone_new_of(1, 2);
    lone_start(lone);
    lone_lead(lone);
    lone_persisted(lone);
    tap_ok(
        !all_is_committed(lone) && !raft_get_leased_ms(lone->raft, 2),
        "the only voter assumes after a start that it has granted read leases, but reports none");
    lone_tick(lone, lone->now_ms + READ_LEASE_MS);
    tap_ok(all_is_committed(lone), "the read leases that the only voter has assumed end in time");
    lone_free(lone);
}

static void test_corrupt_states(void)
{
    struct lone *lone = new_leader(0);
    lone_step(lone, compacted_event(1));
    tap_ok(!raft_wants_snapshot(lone->raft), "a leader needs no snapshot that nobody asks for");
    DELIVER(lone, APPEND_REPLY, OTHER,
            .append_reply = {.match = 1, .rejected = true, .wants_snapshot = true});
    tap_ok(raft_wants_snapshot(lone->raft), "a follower's wish needs a snapshot beyond its log");
    propose(lone);
    acknowledge(lone, FOLLOWER);
    lone_step(lone, compacted_event(2));
    tap_ok(!raft_wants_snapshot(lone->raft), "one such snapshot is enough");
    STEP(lone, DISCARD, .now_ms = 0);
    tap_ok(has_role(lone, RAFT_FOLLOWER), "a leader with a corrupt state steps down");
    tap_equal(transfer(lone, OTHER), RAFT_ERR_NOT_LEADER, "only a leader hands over");
    lone_free(lone);
}

static void test_time(void)
{
    uint64_t index;
    struct lone *lone = new_leader(0);
    tap_ok(raft_knows_read_index(lone->raft, lone->now_ms, &index), "a leader reads by its lease");
    const uint64_t began_ms = lone->now_ms;
    lone->now_ms += LONE_ELECTION_MS;
    lone_turn_end(lone);
    lone->now_ms = began_ms;
    lone_read(lone, 1);
    tap_ok(!lone_action(lone, RAFT_ACTION_READ_READY), "an earlier time brings no lease back");
    lone_step(lone, failed_event);
    tap_equal(raft_get_deadline_ms(lone->raft), UINT64_MAX, "a failed server wants no tick");
    lone_free(lone);
}

int main(void)
{
    test_false_answers();
    test_hints();
    test_snapshot_progress();
    test_standstill();
    test_invalid_changes();
    test_invalid_changes_on_disk();
    test_catching_up();
    test_own_removal();
    test_transfers();
    test_reads();
    test_only_voter();
    test_many_learners();
    test_rounds_of_reads();
    test_read_leases();
    test_corrupt_states();
    test_time();
    return tap_done();
}
