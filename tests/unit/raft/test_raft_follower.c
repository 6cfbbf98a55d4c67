/*
 * Tests, one at a time, the conditions under which a follower accepts, rejects or ignores a
 * message.
 */
#include "lone_messages.h"

static const struct raft_entry of_term_2 = {.term = 2, .type = RAFT_ENTRY_COMMAND};

static struct raft_message answer(const struct lone *lone)
{
    return sent(lone, RAFT_MESSAGE_APPEND_REPLY, 2);
}

/* A valid append of one entry for new_follower_with(2, ...). */
static struct raft_message next_append(void)
{
    return (struct raft_message){
        .type = RAFT_MESSAGE_APPEND,
        .from = 2,
        .to = 1,
        .term = 2,
        .append = {.prev_index = 2, .prev_term = 1, .round = 7, .count = 1}};
}

static bool is_ignored(struct lone *lone, struct raft_message message,
                       const struct raft_entry *entries)
{
    STEP(lone, MESSAGE, .message = {&message, entries, false});
    return lone->actions.count == 0;
}

static void test_senders(void)
{
    struct lone *lone = new_follower_with(2, 0);
    struct raft_message message = next_append();
    message.to = 3;
    tap_ok(is_ignored(lone, message, &of_term_2), "a message for another server is ignored");
    message = next_append();
    message.from = 3;
    tap_ok(is_ignored(lone, message, &of_term_2), "a second leader of a term is ignored");
    message.term = 3;
    message.from = 1;
    tap_ok(is_ignored(lone, message, &of_term_2), "a message in the server's own name is ignored");
    message.from = 0;
    tap_ok(is_ignored(lone, message, &of_term_2), "a message without a sender is ignored");
    message = next_append();
    message.term = 0;
    tap_ok(is_ignored(lone, message, &of_term_2), "an append without a term is ignored");
    message.term = 1;
    message.confirmed = 9;
    lone_append(lone, message, &of_term_2);
    tap_ok(answer(lone).append_reply.rejected && answer(lone).term == 2 && last_of(lone) == 2,
           "an old leader is told the term, whatever it has confirmed");
    DELIVER(lone, SNAPSHOT, 2, .term = 1, .snapshot = {5, 1, 0, 9, false, 1});
    tap_ok(answer(lone).append_reply.rejected, "an old leader that sends a snapshot is told, too");
    tap_ok(!is_ignored(lone, next_append(), &of_term_2), "a valid append is not ignored");
    lone_free(lone);

    lone = lone_new_of(3, 3);
    tap_ok(is_ignored(lone, next_append(), &of_term_2), "a message before the start is ignored");
    lone_free(lone);

    lone = new_leader(0);
    DELIVER(lone, APPEND, 2, .append.round = 1);
    tap_ok(has_role(lone, RAFT_LEADER), "a leader ignores a second leader of its term");
    lone_free(lone);
}

static void test_unsound_appends(void)
{
    static struct raft_entry many[RAFT_APPEND_ENTRIES_MAX + 1];
    struct lone *lone = new_follower_with(2, 0);
    struct raft_message message = next_append();
    tap_ok(is_ignored(lone, message, &(struct raft_entry){.term = 3}),
           "an entry of a later term than its leader's is ignored");
    tap_ok(is_ignored(lone, message, &(struct raft_entry){.term = 2, .bytes = UINT32_MAX}),
           "too large an entry is ignored");
    for (size_t i = 0; i < sizeof many / sizeof *many; i++)
        many[i] = of_term_2;
    message.append.count = RAFT_APPEND_ENTRIES_MAX + 1;
    tap_ok(is_ignored(lone, message, many), "too many entries are ignored");
    message.append.count = 2;
    many[1].term = 1;
    tap_ok(is_ignored(lone, message, many), "entries whose terms fall are ignored");
    message = next_append();
    message.append.prev_index = RAFT_INDEX_MAX + 1;
    tap_ok(is_ignored(lone, message, &of_term_2), "an index beyond the limit is ignored");
    message.append.prev_index = 1;
    tap_ok(is_ignored(lone, message, &of_term_2), "a leader cannot replace what it has sent");
    lone_free(lone);
}

static void test_rejections(void)
{
    struct lone *lone = new_follower_with(3, 0);
    DELIVER(lone, APPEND, 2, .confirmed = 2, .append = {.prev_index = 3, .prev_term = 2});
    tap_ok(answer(lone).append_reply.rejected && answer(lone).append_reply.hint_index == 2,
           "the hint of a rejection is the entry before the one that differs");
    tap_ok(!answer(lone).append_reply.lost, "an entry that was never confirmed is not called lost");
    DELIVER(lone, APPEND, 2, .confirmed = 3, .append = {.prev_index = 3, .prev_term = 2});
    tap_ok(answer(lone).append_reply.lost, "a confirmed entry that is missing is called lost");
    STEP(lone, DISCARD, .now_ms = 0);
    DELIVER(lone, APPEND, 2, .confirmed = 3, .append = {.prev_index = 3, .prev_term = 1});
    tap_ok(answer(lone).append_reply.wants_snapshot && !answer(lone).append_reply.lost,
           "a follower with a corrupt state asks for a snapshot, and has lost nothing");
    lone_free(lone);
}

static void test_without_room(void)
{
    struct lone *lone = new_follower_with(2, 0);
    struct raft_message message = next_append();
    STEP(lone, MESSAGE, .message = {&message, &of_term_2, true});
    tap_ok(answer(lone).append_reply.rejected && answer(lone).append_reply.round == 7 &&
               answer(lone).append_reply.rejected_index == 0,
           "a follower without room still answers the round");
    message.term = 3;
    message.append.prev_index = 1;
    message.append.commit = 2;
    STEP(lone, MESSAGE, .message = {&message, &of_term_2, true});
    tap_equal(raft_get_commit(lone->raft), 1,
              "a follower without room does not commit the entry that was to be replaced");
    lone_free(lone);
}

static void test_acknowledgements(void)
{
    const struct raft_entry of_term_1[] = {{.term = 1}, {.term = 1}, {.term = 1}};
    struct lone *lone = new_follower_with(2, 2);
    lone_step(lone, compacted_event(2));
    struct raft_message message = next_append();
    message.append.prev_index = message.append.prev_term = message.append.round = 0;
    lone_append(lone, message, of_term_1);
    tap_ok(answer(lone).append_reply.match == 2 && !answer(lone).append_reply.rejected,
           "entries that a snapshot covers are acknowledged");
    message.append.count = 3;
    lone_append(lone, message, of_term_1);
    tap_equal(last_of(lone), 3, "an append that begins within the snapshot extends the log");
    tap_equal(lone->raft->members.changes_count, 0, "a command is no change of the members");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    DELIVER(lone, APPEND, 2, .term = 3, .append.round = 4);
    tap_ok(!answer(lone).to, "a new leader gets no answer before its term is durable");
    lone_persisted(lone);
    tap_equal(answer(lone).append_reply.round, 4, "the answer follows when the term is durable");
    DELIVER(lone, VOTE, 3, .term = 4, .vote = {4, 0, 0, true});
    lone_persisted(lone);
    tap_equal(lone->actions.count, 0, "a follower without a leader acknowledges nothing");
    lone_free(lone);
}

static void test_replaced_writes(void)
{
    const struct raft_entry of_term_3 = {.term = 3, .type = RAFT_ENTRY_COMMAND};
    struct lone *lone = new_follower_with(1, 0);
    extend_log(lone, 2, &of_term_2, 0);
    const uint64_t second = lone->issued;
    extend_log(lone, 2, &of_term_2, 0);
    extend_log(lone, 2, &of_term_2, 0);
    const uint64_t fourth = lone->issued;
    struct raft_message message = next_append();
    message.term = 3;
    message.append.prev_index = 3;
    message.append.prev_term = 2;
    lone_append(lone, message, &of_term_3);
    tap_equal(raft_get_durable(lone->raft), 1, "a truncation makes nothing durable");
    lone_step(lone, persisted_event(second));
    tap_equal(raft_get_durable(lone->raft), 2,
              "a write before a truncation covers its own entries");
    lone_step(lone, persisted_event(fourth));
    tap_equal(raft_get_durable(lone->raft), 3, "the write of a replaced entry does not count");
    lone_free(lone);
}

static void test_known_commit(void)
{
    struct lone *lone = new_follower_with(2, 1);
    extend_log(lone, 2, &of_term_2, 0);
    STEP(lone, KNOWN_COMMIT, .known_commit = {1, 1});
    STEP(lone, KNOWN_COMMIT, .known_commit = {2, 2});
    STEP(lone, KNOWN_COMMIT, .known_commit = {3, 2});
    tap_equal(raft_get_commit(lone->raft), 1, "a known commit needs a durable entry of its term");
    STEP(lone, KNOWN_COMMIT, .known_commit = {2, 1});
    tap_equal(raft_get_commit(lone->raft), 2, "an entry that was applied before is committed");
    lone_free(lone);
}

static bool diverges(struct raft_message message, const struct raft_entry *entries)
{
    struct lone *lone = new_follower_with(3, 3);
    lone_step(lone, compacted_event(2));
    message.from = 3;
    lone_append(lone, message, entries);
    const bool has_diverged = raft_has_diverged(lone->raft);
    lone_free(lone);
    return has_diverged;
}

#define APPEND(in_term, ...)                                                                       \
    (struct raft_message)                                                                          \
    {                                                                                              \
        .type = RAFT_MESSAGE_APPEND, .term = in_term, .append = { __VA_ARGS__ }                    \
    }
#define SNAPSHOT(...)                                                                              \
    (struct raft_message)                                                                          \
    {                                                                                              \
        .type = RAFT_MESSAGE_SNAPSHOT, .term = 3, .snapshot = { __VA_ARGS__ }                      \
    }

/* The follower's second entry is from an earlier leader, and may differ from the committed one. */
static void test_commit_of_unverified_entry(void)
{
    struct lone *lone = new_follower_with(2, 0);
    DELIVER(lone, APPEND, 3, .term = 3,
            .append = {.prev_index = 1, .prev_term = 1, .commit = 2, .committed = 2, .round = 1});
    tap_equal(raft_get_commit(lone->raft), 1,
              "a follower commits only the entries that are known to match the leader's");
    lone_free(lone);
}

static void test_divergence(void)
{
    tap_ok(diverges(APPEND(3, 3, 2, 0, 0, 1, 0), NULL), "another committed entry stops a follower");
    tap_ok(diverges(APPEND(3, 2, 1, 0, 0, 1, 1), &of_term_2),
           "an entry in place of a committed one stops a follower");
    tap_ok(diverges(APPEND(3, 1, 2, 0, 0, 1, 0), NULL),
           "another entry in the snapshot stops it, too");
    tap_ok(diverges(SNAPSHOT(3, 2, 0, 9, false, 1), NULL), "another snapshot stops a follower");
    tap_ok(!diverges(SNAPSHOT(3, 1, 0, 9, false, 1), NULL), "the same snapshot stops nobody");
    tap_ok(!diverges(APPEND(3, 1, 1, 0, 0, 1, 0), NULL),
           "the same entry in a snapshot stops nobody");
    tap_ok(!diverges(APPEND(3, 4, 2, 0, 0, 1, 0), NULL), "an entry after the commit stops nobody");
    tap_ok(!diverges(APPEND(1, 3, 2, 0, 0, 1, 0), NULL), "an old leader's entries stop nobody");

    struct lone *lone = new_follower_with(1, 0);
    extend_log(lone, 2, &of_term_2, 2);
    lone_persisted(lone);
    lone_step(lone, persisted_event(1));
    tap_equal(raft_get_durable(lone->raft), 2, "the late report of a write takes nothing back");
    DELIVER(lone, APPEND, 3, .term = 3, .append = {2, 1, 0, 0, 1, 0});
    tap_ok(raft_has_diverged(lone->raft), "an older entry in place of a committed one stops it");
    lone_free(lone);
}

/* Snapshots */

static struct raft_message chunk(uint64_t offset, uint32_t bytes, bool done)
{
    struct raft_message message = SNAPSHOT(5, 1, offset, bytes, done, 1);
    message.from = 2;
    message.to = 1;
    message.term = 2;
    return message;
}

static bool is_written(struct lone *lone, struct raft_message message)
{
    lone_message(lone, message);
    return lone_action(lone, RAFT_ACTION_SNAPSHOT_CHUNK) != NULL;
}

static void test_unsound_chunks(void)
{
    struct lone *lone = new_follower_with(2, 1);
    struct raft_message message = chunk(0, 9, false);
    message.snapshot.index = 0;
    tap_ok(is_ignored(lone, message, NULL), "a snapshot of no entry is ignored");
    message.snapshot.index = RAFT_INDEX_MAX + 1;
    tap_ok(is_ignored(lone, message, NULL), "a snapshot beyond the limit is ignored");
    message.snapshot.index = 1;
    tap_ok(!is_written(lone, message) && answer(lone).append_reply.match == 2,
           "a snapshot of committed entries is answered with the end of the log");
    message = chunk(0, 9, false);
    message.snapshot.index_term = 0;
    tap_ok(is_ignored(lone, message, NULL), "a snapshot of no term is ignored");
    message.snapshot.index_term = 3;
    tap_ok(is_ignored(lone, message, NULL), "a snapshot of a term after its leader's is ignored");
    message = chunk(0, 9, false);
    message.from = 3;
    tap_ok(is_ignored(lone, message, NULL), "the snapshot of a second leader is ignored");
    lone_free(lone);
}

static void test_order_of_chunks(void)
{
    struct lone *lone = new_follower_with(2, 0);
    tap_ok(!is_written(lone, chunk(0, 0, false)), "a heartbeat in a transfer writes nothing");
    tap_ok(is_written(lone, chunk(0, 9, false)), "the first chunk is written");
    struct raft_message other = chunk(9, 9, false);
    other.snapshot.index_term = 2;
    tap_ok(!is_written(lone, other), "a chunk of another term's snapshot continues no file");
    is_written(lone, chunk(0, 9, false));
    other = chunk(9, 9, false);
    other.term = 3;
    lone_message(lone, other);
    lone_persisted(lone);
    tap_ok(!is_written(lone, other), "a chunk from the leader's next term continues no file");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    is_written(lone, chunk(0, 9, false));
    tap_ok(is_written(lone, chunk(9, 0, true)), "an empty last chunk completes the file");
    other = chunk(0, 9, false);
    other.snapshot.index = 6;
    tap_ok(!is_written(lone, other), "no chunk is written while a snapshot is made durable");
    tap_equal(sent(lone, RAFT_MESSAGE_SNAPSHOT_REPLY, 2).snapshot_reply.offset, 0,
              "nothing of the next snapshot is acknowledged meanwhile");
    lone_free(lone);
}

static bool is_restored(struct lone *lone, uint64_t index, uint64_t term, size_t members)
{
    static const struct raft_member twice[] = {{1, true}, {2, true}, {3, true}, {3, true}};
    STEP(lone, SNAPSHOT_DURABLE, .snapshot_durable = {index, term, twice, members});
    return lone_action(lone, RAFT_ACTION_RESTORE) != NULL;
}

static void test_durable_snapshots(void)
{
    struct lone *lone = new_follower_with(4, 2);
    tap_ok(!is_restored(lone, 3, 1, 4), "a snapshot that has a member twice is not restored");
    tap_ok(!is_restored(lone, 3, 2, 3), "a snapshot against the leader's entries is not restored");
    tap_ok(!is_restored(lone, 2, 2, 3) && lone->raft->snapshot_index == 0,
           "a snapshot against committed entries is not kept");
    tap_ok(!is_restored(lone, 2, 1, 3) && !is_restored(lone, 1, 1, 3) &&
               lone->raft->snapshot_index == 2,
           "of the snapshots that appends have overtaken, the latest is kept");
    tap_ok(is_restored(lone, 3, 1, 3) && last_of(lone) == 4,
           "the entries after a snapshot stay if the log has its last entry");
    lone_free(lone);

    lone = new_follower_with(1, 0);
    extend_log(lone, 2, &of_term_2, 0);
    const uint64_t earlier = lone->issued;
    is_restored(lone, 5, 2, 3);
    lone_step(lone, persisted_event(earlier));
    tap_equal(raft_get_durable(lone->raft), 5, "a write before a snapshot takes nothing back");
    DELIVER(lone, VOTE, 3, .term = 3, .vote = {3, 0, 0, true});
    lone_persisted(lone);
    tap_ok(is_restored(lone, 6, 2, 3) && !lone_action(lone, RAFT_ACTION_SEND),
           "a follower that has lost its leader restores a snapshot, and tells nobody");
    lone_free(lone);
}

int main(void)
{
    test_senders();
    test_unsound_appends();
    test_rejections();
    test_without_room();
    test_acknowledgements();
    test_replaced_writes();
    test_known_commit();
    test_commit_of_unverified_entry();
    test_divergence();
    test_unsound_chunks();
    test_order_of_chunks();
    test_durable_snapshots();
    return tap_done();
}
