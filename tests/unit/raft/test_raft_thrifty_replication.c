/*
 * Tests to which servers a busy leader delays entries because it does not need them for a commit,
 * and when it stops doing so (raft/thrifty_replication.c).
 */
#include "tests/lib/raft_lone.h"
#include "tests/lib/tap.h"

enum { NEEDED = 2, SPARED = 3, LEARNER = 4 };

static void propose(struct lone *lone, uint32_t count)
{
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_PROPOSE,
                                        .propose = {.count = count, .bytes = 8, .quiet = true}});
    lone_persisted(lone);
    lone_turn_end(lone);
}

static uint32_t entries_to(const struct lone *lone, uint64_t to)
{
    const struct raft_message *message = lone_sent(lone, RAFT_MESSAGE_APPEND, to);
    return message ? message->append.count : 0;
}

static void confirm(struct lone *lone, uint64_t from)
{
    lone_reply(lone, from, raft_get_last_index(lone->raft), 1);
}

/* A leader that has just committed a command, which NEEDED was the first voter to confirm. */
static struct lone *busy_leader(void)
{
    struct lone *lone = lone_new_of(3, 4);
    lone_start(lone);
    lone_lead(lone);
    lone_turn_end(lone);
    lone_all_match(lone, 1);
    confirm(lone, LEARNER);
    propose(lone, 1);
    confirm(lone, LEARNER);
    confirm(lone, NEEDED);
    confirm(lone, SPARED);
    return lone;
}

static void test_stalled_server(void)
{
    struct lone *lone = busy_leader();
    const uint64_t due_ms = lone->now_ms + LONE_THRIFTY_DELAY_MS;
    propose(lone, 1);
    propose(lone, 1);
    tap_ok(entries_to(lone, NEEDED) == 1 && !entries_to(lone, SPARED) && !entries_to(lone, LEARNER),
           "commands go only to the last majority");
    tap_equal(raft_get_deadline_ms(lone->raft), due_ms, "the timer is set for the spared servers");
    lone_tick(lone, due_ms - 1);
    tap_ok(!raft_wants_turn_end(lone->raft), "spared servers get nothing before the timer");
    lone_tick(lone, due_ms);
    lone_turn_end(lone);
    tap_ok(entries_to(lone, SPARED) == 2 && entries_to(lone, LEARNER) == 2,
           "spared servers get all entries at the timer");
    confirm(lone, SPARED);
    propose(lone, 1);
    tap_ok(entries_to(lone, SPARED) == 1 && !entries_to(lone, LEARNER),
           "a voter that has stood in for a stalled one is not spared any more");
    lone_free(lone);
}

static void test_exceptions(void)
{
    static const struct {
        const char *what;
        struct raft_event event;
        uint32_t pause_ms;
        uint32_t count;
    } cases[] = {
        {"after a pause", {.type = RAFT_EVENT_TICK}, LONE_THRIFTY_DELAY_MS, 1},
        {"while a caller waits there", {.type = RAFT_EVENT_TELL, .tell = {.to = SPARED}}, 0, 1},
        {"when it is to lead", {.type = RAFT_EVENT_TRANSFER, .transfer = {SPARED}}, 0, 1},
        {"if they fill a message", {.type = RAFT_EVENT_TICK}, 0, RAFT_APPEND_ENTRIES_MAX},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct lone *lone = busy_leader();
        lone->now_ms += cases[i].pause_ms;
        lone_step(lone, cases[i].event);
        lone_turn_end(lone);
        propose(lone, cases[i].count);
        tap_equal(entries_to(lone, SPARED), cases[i].count, "a server gets commands at once %s",
                  cases[i].what);
        lone_free(lone);
    }
    struct lone *lone = busy_leader();
    lone_propose(lone, 1, 8);
    lone_turn_end(lone);
    tap_equal(entries_to(lone, SPARED), 1, "a server gets commands at once if they are not quiet");
    lone_free(lone);
}

int main(void)
{
    test_stalled_server();
    test_exceptions();
    return tap_done();
}
