/*
 * Tests when a leader may send a follower a commit index that is ahead of its own, which saves the
 * follower a round trip (raft/early_commit.c).
 */
#include "tests/lib/raft_lone.h"
#include "tests/lib/tap.h"

enum { WAITING = 2, OTHER = 3 };

/* Its no-op, entry 1, is committed. */
static struct lone *new_leader(size_t voters, size_t count)
{
    struct lone *lone = lone_new_of(voters, count);
    lone_start(lone);
    lone_lead(lone);
    lone_turn_end(lone);
    lone_all_match(lone, 1);
    for (uint64_t id = voters + 1; id <= count; id++)
        lone_reply(lone, id, 1, 1);
    lone_turn_end(lone);
    return lone;
}

static void propose_for(struct lone *lone, uint64_t waiting)
{
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_PROPOSE,
                                        .propose = {.count = 1, .bytes = 8, .quiet = true}});
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_TELL, .tell = {waiting, true}});
}

/* Ends the turn. Returns the commit index that goes to a server, or 0 if nothing does. */
static uint64_t commit_sent(struct lone *lone, uint64_t to)
{
    lone_turn_end(lone);
    const struct raft_message *message = lone_sent(lone, RAFT_MESSAGE_APPEND, to);
    return message ? message->append.commit : 0;
}

static uint64_t read_index(struct lone *lone, uint64_t id)
{
    lone_read(lone, id);
    const struct raft_action *action = lone_action(lone, RAFT_ACTION_READ_READY);
    return action ? action->read_ready.index : 0;
}

static void test_three_voters(void)
{
    struct lone *lone = new_leader(3, 3);
    propose_for(lone, WAITING);
    tap_equal(commit_sent(lone, WAITING), 1,
              "no commit index is sent early before the leader's write is durable");
    tap_equal(read_index(lone, 1), 1, "reads do not wait for an entry that is not durable");
    lone_persisted(lone);
    tap_equal(commit_sent(lone, WAITING), 2,
              "the commit index is sent early when the follower's disk makes the majority");
    tap_ok(!lone_sent(lone, RAFT_MESSAGE_APPEND, OTHER),
           "no other follower gets the early commit index");
    tap_equal(raft_get_commit(lone->raft), 1, "the leader has not committed");
    tap_equal(read_index(lone, 2), 2, "reads wait for the entry that was committed early");
    lone_reply(lone, WAITING, 2, 1);
    tap_equal(commit_sent(lone, WAITING), 0, "an early commit needs no further message");
    lone_free(lone);
}

/* The other follower completes the quorum at once. Returns whether the waiting one is told that. */
static bool is_told_of_quorum(struct lone *lone)
{
    propose_for(lone, WAITING);
    lone_turn_end(lone);
    lone_persisted(lone);
    lone_turn_end(lone);
    lone_reply(lone, OTHER, lone->raft->log.last, 1);
    lone_turn_end(lone);
    const struct raft_message *message = lone_sent(lone, RAFT_MESSAGE_APPEND, WAITING);
    return message && message->append.committed == lone->raft->log.last;
}

static void acknowledge_after(struct lone *lone, uint64_t ms)
{
    lone->now_ms += ms;
    lone_reply(lone, WAITING, lone->raft->log.last, 1);
}

static void test_slow_disk(void)
{
    struct lone *lone = new_leader(3, 3);
    tap_ok(!is_told_of_quorum(lone), "a follower that merely comes second gets no further message");
    acknowledge_after(lone, 10);
    tap_ok(is_told_of_quorum(lone), "a slow follower is told that its disk is not needed");
    tap_equal(commit_sent(lone, WAITING), 0, "a slow follower is told only once");
    acknowledge_after(lone, 1);
    tap_ok(!is_told_of_quorum(lone), "a follower that is fast again gets no further message");
    lone->now_ms += 10;
    tap_ok(is_told_of_quorum(lone), "a follower whose disk hangs is told that it is not needed");
    lone_free(lone);
}

/* The follower that may have committed the entry stays silent, and the other one answers the round
 * before it has the entry. */
static void test_read_by_round(void)
{
    struct lone *lone = new_leader(3, 3);
    propose_for(lone, WAITING);
    lone_persisted(lone);
    tap_equal(commit_sent(lone, WAITING), 2, "a follower may commit early before a read arrives");
    lone_step(lone,
              (struct raft_event){.type = RAFT_EVENT_READ, .read = {.id = 1, .by_round = true}});
    lone_turn_end(lone);
    lone_reply(lone, OTHER, 1, lone->raft->round);
    const struct raft_action *action = lone_action(lone, RAFT_ACTION_READ_READY);
    tap_ok(action && raft_get_commit(lone->raft) == 1,
           "a round confirms the read before the leader has committed");
    tap_equal(action ? action->read_ready.index : 0, 2,
              "a read that a round confirms waits for the entry that was committed early");
    lone_free(lone);
}

static void test_five_voters(void)
{
    struct lone *lone = new_leader(5, 5);
    propose_for(lone, WAITING);
    lone_persisted(lone);
    tap_equal(commit_sent(lone, WAITING), 1, "two of five disks are not enough");
    lone_reply(lone, WAITING, 2, 1);
    tap_equal(commit_sent(lone, WAITING), 0, "the follower's own disk does not count twice");
    propose_for(lone, WAITING);
    lone_persisted(lone);
    lone_turn_end(lone);
    lone_reply(lone, OTHER, 3, 1);
    tap_equal(commit_sent(lone, WAITING), 3, "three of five disks allow an early commit");
    lone_free(lone);
}

static void test_learner(void)
{
    struct lone *lone = new_leader(3, 4);
    propose_for(lone, 4);
    lone_persisted(lone);
    tap_equal(commit_sent(lone, 4), 1, "the disk of a learner makes no majority");
    lone_free(lone);
}

static void test_new_term(void)
{
    struct lone *lone = lone_new_of(3, 3);
    lone_start(lone);
    lone_lead(lone);
    propose_for(lone, WAITING);
    lone_persisted(lone);
    lone_turn_end(lone);
    const struct raft_message *message = lone_sent(lone, RAFT_MESSAGE_APPEND, WAITING);
    tap_ok(message && message->append.commit == 0,
           "nothing is early before the no-op is committed");
    lone_free(lone);
}

static void test_change(void)
{
    struct lone *lone = new_leader(2, 2);
    tap_equal(lone_change(lone, RAFT_CHANGE_REMOVE, 1), RAFT_OK, "the leader removes itself");
    propose_for(lone, WAITING);
    lone_persisted(lone);
    tap_equal(commit_sent(lone, WAITING), 1, "no follower commits the leader's removal early");
    lone_free(lone);
}

int main(void)
{
    test_three_voters();
    test_slow_disk();
    test_read_by_round();
    test_five_voters();
    test_learner();
    test_new_term();
    test_change();
    return tap_done();
}
