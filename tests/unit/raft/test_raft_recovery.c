/*
 * Tests, one at a time, the decisions that depend on what a Raft server finds on its disk at
 * startup.
 */
#include "lone_messages.h"

/* Server 1 of `voters`, in term 2, with `count` entries of term 1. It is not started. */
static struct lone *recover(size_t voters, uint64_t count)
{
    struct lone *lone = lone_new_of(voters, voters);
    lone_step(lone, state_event(2, 0));
    for (uint64_t index = 1; index <= count; index++)
        lone_step(lone, entry_event(index, 1));
    return lone;
}

static void recover_change(struct lone *lone, enum raft_change_type type, uint64_t id)
{
    STEP(lone, RECOVERED_ENTRY,
         .recovered_entry = {last_of(lone) + 1, {1, RAFT_ENTRY_CHANGE, 0, {type, id}}});
}

static struct lone *start_with_mark(size_t voters, uint64_t index, uint64_t term)
{
    struct lone *lone = recover(voters, 2);
    STEP(lone, RECOVERED_HIGH_WATER, .recovered_high_water = {index, term});
    lone_start(lone);
    return lone;
}

static struct lone *with_config(struct raft_config config)
{
    struct lone *lone = lone_new_of(1, 1);
    raft_init(lone->memory, &config, &lone->raft);
    return lone;
}

static void test_unsound_disks(void)
{
    static const struct raft_member twice[] = {{1, true}, {2, true}, {2, true}};
    struct lone *lone = recover(3, 0);
    tap_equal(STEP(lone, RECOVERED_SNAPSHOT, .recovered_snapshot = {5, 1, twice, 3}),
              RAFT_ERR_CONFIG, "a snapshot that has a member twice is refused");
    tap_equal(lone_step(lone, entry_event(1, 0)), RAFT_ERR_LOG, "an entry of no term is refused");
    lone_step(lone, entry_event(1, 2));
    tap_equal(lone_step(lone, entry_event(2, 1)), RAFT_ERR_LOG, "a term that falls is refused");
    tap_equal(lone->raft->members.changes_count, 0, "a recovered command changes no members");
    lone_tick(lone, 1000000);
    tap_ok(has_role(lone, RAFT_FOLLOWER), "a server does not campaign before its start");
    lone_free(lone);

    lone = recover(3, 0);
    STEP(lone, RECOVERED_SNAPSHOT, .recovered_snapshot = {1, 1, twice, 2});
    lone_step(lone, entry_event(1, 2));
    lone_step(lone, entry_event(2, 2));
    tap_equal(last_of(lone), 1, "a log that contradicts the last entry of a snapshot is void");
    lone_free(lone);

    lone = recover(3, 0);
    for (int i = 0; i <= RAFT_CHANGES_MAX; i++)
        recover_change(lone, RAFT_CHANGE_ADD_LEARNER, 4 + (uint64_t)i);
    tap_equal(last_of(lone), RAFT_CHANGES_MAX, "no more changes are recovered than there is room");
    tap_equal(raft_count_members(lone->raft), RAFT_MEMBERS_MAX, "a log adds no member too many");
    tap_ok(raft_wants_snapshot(lone->raft), "a log full of changes calls for a snapshot");
    lone_free(lone);

    uint64_t ids[RAFT_VOTERS_MAX];
    lone = recover(RAFT_VOTERS_MAX, 0);
    recover_change(lone, RAFT_CHANGE_ADD_LEARNER, 99);
    recover_change(lone, RAFT_CHANGE_PROMOTE, 99);
    tap_equal(raft_get_voters(lone->raft, ids), RAFT_VOTERS_MAX, "a log adds no voter too many");
    tap_ok(!raft_wants_snapshot(lone->raft), "a few changes call for no snapshot");
    lone_free(lone);
}

/* Lost tails */

static uint64_t lost_entries(size_t voters, uint64_t index, uint64_t term, bool leads)
{
    struct lone *lone = start_with_mark(voters, index, term);
    if (leads)
        lone_lead(lone);
    const uint64_t count = raft_count_lost_entries(lone->raft);
    lone_free(lone);
    return count;
}

static uint64_t lost_term_in_vote(struct lone *lone, uint64_t last_index)
{
    DELIVER(lone, PRE_VOTE, 3, .vote = {3, last_index, 1, false});
    return sent(lone, RAFT_MESSAGE_PRE_VOTE_REPLY, 3).vote_reply.lost_term;
}

static bool reads_by_read_lease(struct lone *lone, uint64_t term)
{
    STEP(lone, ACCEPT_LEASE,
         .accept_lease.read_lease = {
             .term = term, .index = 1, .ms = READ_LEASE_MS, .asked_ms = lone->now_ms});
    return read_index(lone, 0) != 0;
}

static void test_lost_tails(void)
{
    tap_equal(lost_entries(1, 5, 1, true), 3, "the only voter counts the entries that it has lost");
    tap_equal(lost_entries(1, 2, 1, true), 0, "the only voter with its whole log has lost nothing");
    tap_equal(lost_entries(1, 1, 2, true), 0, "entries that were replaced are not counted as lost");
    tap_equal(lost_entries(3, 5, 1, true), 0, "a leader that others have elected has lost nothing");

    struct lone *lone = start_with_mark(3, 5, 1);
    tap_equal(lost_term_in_vote(lone, 4), 1, "a vote for a log below the mark is conditional");
    tap_equal(lost_term_in_vote(lone, 5), 0, "a vote for a log at the mark is unconditional");
    tap_ok(!reads_by_read_lease(lone, 2), "a server that lacks a tail takes no read lease");
    tap_ok(raft_may_have_lost(lone->raft, 5, 1),
           "a lost tail explains a missing entry at the mark");
    tap_ok(!raft_may_have_lost(lone->raft, 6, 1) && !raft_may_have_lost(lone->raft, 4, 2),
           "a lost tail explains no entry beyond the mark");
    lone_free(lone);

    lone = start_with_mark(3, 2, 1);
    tap_ok(!raft_may_have_lost(lone->raft, 2, 1),
           "a mark that the log reaches explains no missing entry");
    lone_free(lone);
}

static void test_read_leases_after_start(void)
{
    struct lone *lone = start_with_mark(3, 2, 1);
    tap_ok(!reads_by_read_lease(lone, 1), "a read lease of an older term is not taken");
    tap_ok(!raft_read_lease_ends_soon(lone->raft, lone->now_ms),
           "without a read lease, none ends soon");
    tap_ok(reads_by_read_lease(lone, 2), "a server with its whole log takes a read lease");
    tap_ok(!raft_read_lease_ends_soon(lone->raft, lone->now_ms) &&
               raft_read_lease_ends_soon(lone->raft, lone->now_ms + READ_LEASE_MS * 3 / 4),
           "a read lease ends soon in its second half");
    tap_ok(reads_by_read_lease(lone, 1),
           "a late read lease of an older term leaves the present one alone");
    STEP(lone, DISCARD, .now_ms = 0);
    tap_ok(!read_index(lone, 0), "a server with a corrupt state does not read by its read lease");
    lone_free(lone);

    lone = start_with_mark(3, 3, 2);
    extend_log(lone, 2, &(struct raft_entry){.term = 2}, 0);
    tap_ok(!reads_by_read_lease(lone, 2),
           "no read lease is taken before the lost tail is durable again");
    lone_persisted(lone);
    tap_ok(reads_by_read_lease(lone, 2),
           "a read lease is taken when the lost tail is durable again");
    lone_free(lone);
}

/* Boots */

static uint64_t term_after_start(uint64_t stored_term, uint64_t wall_s)
{
    struct lone *lone = with_config(only_voter());
    lone_step(lone, state_event(stored_term, 0));
    STEP(lone, START, .wall_s = wall_s);
    const uint64_t term = raft_get_term(lone->raft);
    lone_free(lone);
    return term;
}

static void test_boots(void)
{
    const uint64_t wall_s = 1800000000;
    tap_equal(term_after_start(7, 0), 8, "without a time the term grows by one");
    tap_equal(term_after_start(7, wall_s), wall_s, "a new term is at least the time");
    tap_equal(term_after_start(wall_s, wall_s), wall_s + 1, "two terms in one second differ");
    tap_equal(term_after_start(wall_s, 1000), wall_s + 1, "an early time takes no term back");
}

static bool survives_confirmation(bool never_votes, bool has_members)
{
    static const struct raft_member members[] = {{1, false}, {2, true}};
    struct raft_config config = only_voter();
    config.never_votes = never_votes;
    config.members = members;
    config.members_count = has_members ? 2 : 0;
    struct lone *lone = with_config(config);
    lone_start(lone);
    DELIVER(lone, APPEND, 2, .term = 1, .confirmed = 5, .append = {5, 1, 0, 0, 1, 0});
    const bool survives = !raft_has_forgotten(lone->raft);
    lone_free(lone);
    return survives;
}

static void test_never_votes(void)
{
    tap_ok(survives_confirmation(true, false), "a server that never votes may lose its whole log");
    tap_ok(survives_confirmation(true, true), "a server that never votes may lose entries");
    tap_ok(!survives_confirmation(false, true),
           "a learner that may be promoted fails if it has lost entries");
}

/* Changes in the log */

static bool campaigns_after(enum raft_change_type first, enum raft_change_type second,
                            uint64_t commit)
{
    struct lone *lone = recover(3, 0);
    recover_change(lone, first, 1);
    if (second)
        recover_change(lone, second, 1);
    lone_start(lone);
    STEP(lone, KNOWN_COMMIT, .known_commit = {commit, 1});
    time_out(lone);
    const bool campaigns = has_role(lone, RAFT_PRE_CANDIDATE);
    lone_free(lone);
    return campaigns;
}

static void test_former_voters(void)
{
    tap_ok(campaigns_after(RAFT_CHANGE_REMOVE, 0, 0),
           "a voter campaigns until it is surely removed");
    tap_ok(campaigns_after(RAFT_CHANGE_DEMOTE, 0, 0),
           "a voter campaigns until it is surely demoted");
    tap_ok(!campaigns_after(RAFT_CHANGE_DEMOTE, 0, 1), "a committed demotion ends the campaigns");
    tap_ok(!campaigns_after(RAFT_CHANGE_DEMOTE, RAFT_CHANGE_REMOVE, 0),
           "a learner that is being removed does not campaign");

    struct lone *lone = recover(2, 0);
    recover_change(lone, RAFT_CHANGE_DEMOTE, 1);
    tap_ok(!raft_is_only_voter(lone->raft), "the learner of an only voter is not that voter");
    lone_free(lone);
}

static size_t members_at(const struct lone *lone, uint64_t index)
{
    static struct raft_member members[RAFT_MEMBERS_MAX];
    return raft_get_members_at(lone->raft, index, members);
}

static void test_members_by_index(void)
{
    struct lone *lone = lone_new((struct raft_member[]){{3, true}, {2, true}, {1, true}}, 3);
    tap_ok(raft_get_member(lone->raft, 1) && !raft_get_member(lone->raft, 4),
           "members may be given in any order");
    lone_free(lone);

    lone = recover(3, 0);
    for (uint64_t id = 4; id <= 7; id++)
        recover_change(lone, RAFT_CHANGE_ADD_LEARNER, id);
    lone_start(lone);
    tap_equal(members_at(lone, 2), 5, "the members at an entry include the changes up to it");
    STEP(lone, KNOWN_COMMIT, .known_commit = {1, 1});
    lone_step(lone, compacted_event(1));
    tap_ok(members_at(lone, 1) == 4 && members_at(lone, 3) == 6,
           "a compaction keeps the changes after it");
    lone_append(lone, (struct raft_message){RAFT_MESSAGE_APPEND, 2, .append = {3, 1, 0, 0, 1, 1}},
                &(struct raft_entry){.term = 2, .type = RAFT_ENTRY_NOOP});
    tap_equal(raft_count_members(lone->raft), 6, "a truncation undoes only the changes it removes");
    lone_free(lone);
}

static void test_runs_of_terms(void)
{
    struct lone *lone = recover(3, 2);
    lone_step(lone, entry_event(3, 2));
    lone_step(lone, entry_event(4, 2));
    lone_start(lone);
    tap_equal(lone->raft->log.runs_count, 2, "entries of one term take the room of one");
    DELIVER(lone, APPEND, 2, .append = {.prev_index = 5, .prev_term = 1});
    tap_equal(sent(lone, RAFT_MESSAGE_APPEND_REPLY, 2).append_reply.hint_index, 2,
              "a follower's hint skips its entries of later terms");
    STEP(lone, KNOWN_COMMIT, .known_commit = {4, 2});
    lone_step(lone, compacted_event(2));
    tap_equal(lone->raft->log.runs_count, 1, "a compaction frees the room of a whole term");
    lone_step(lone, compacted_event(4));
    tap_equal(lone->raft->log.runs_count, 0, "a compaction of all entries frees all room");
    lone_step(lone, compacted_event(2));
    tap_equal(lone->raft->snapshot_index, 4, "the report of an older snapshot is ignored");
    DELIVER(lone, PRE_VOTE, 3, .term = 9, .vote = {10, 9, 9, false});
    tap_equal(raft_get_term(lone->raft), 2, "a pre-vote changes no term");
    lone->now_ms += LONE_ELECTION_MS + 1;
    DELIVER(lone, PRE_VOTE, 3, .vote = {3, 4, 1, false});
    tap_ok(!sent(lone, RAFT_MESSAGE_PRE_VOTE_REPLY, 3).vote_reply.granted,
           "the last term of an empty log is that of its snapshot");
    lone_free(lone);
}

int main(void)
{
    test_unsound_disks();
    test_lost_tails();
    test_read_leases_after_start();
    test_boots();
    test_never_votes();
    test_former_voters();
    test_members_by_index();
    test_runs_of_terms();
    return tap_done();
}
