/*
 * Tests which messages a leader holds back from an idle ("quiet") learner, and what makes it send
 * them (raft/quiet.c).
 */
#include "tests/lib/raft_lone.h"
#include "tests/lib/tap.h"

enum { VOTER = 2, LEARNER = 4, ENTRY_BYTES = 100 };

static enum raft_error set_quiet(struct lone *lone, uint64_t id, bool quiet)
{
    return lone_step(lone, (struct raft_event){.type = RAFT_EVENT_QUIET, .quiet = {id, quiet}});
}

static const struct raft_message *sent_to(const struct lone *lone, uint64_t to)
{
    return lone_sent(lone, RAFT_MESSAGE_APPEND, to);
}

static uint32_t entries_to(const struct lone *lone, uint64_t to)
{
    return sent_to(lone, to) ? sent_to(lone, to)->append.count : 0;
}

/* Ends a turn, and lets the voters confirm all. Returns whether the learner was sent a message,
 * which it confirms if it `answers`. */
static bool exchange(struct lone *lone, bool answers)
{
    lone_turn_end(lone);
    const bool is_sent = sent_to(lone, LEARNER);
    lone_all_match(lone, lone->raft->round);
    if (is_sent && answers)
        lone_reply(lone, LEARNER, raft_get_last_index(lone->raft), lone->raft->round);
    return is_sent;
}

static void propose(struct lone *lone, uint32_t count)
{
    lone_step(lone, (struct raft_event){
                        .type = RAFT_EVENT_PROPOSE,
                        .propose = {.count = count, .bytes = ENTRY_BYTES, .quiet = true}});
    lone_persisted(lone);
}

static struct lone *quiet_leader(void)
{
    struct lone *lone = lone_new_of(3, 4);
    lone_start(lone);
    lone_lead(lone);
    for (int i = 0; i < 3; i++)
        exchange(lone, true);
    set_quiet(lone, LEARNER, true);
    lone->now_ms += LONE_THRIFTY_DELAY_MS;
    return lone;
}

/* How many messages the learner gets during so many heartbeats, with `commands` before each. */
static uint32_t count_messages(struct lone *lone, uint32_t beats, uint32_t commands, bool answers)
{
    uint32_t messages = 0;
    for (uint32_t i = 0; i < beats; i++) {
        if (commands) {
            propose(lone, commands);
            messages += exchange(lone, answers);
        }
        lone_tick(lone, raft_get_heartbeat_ms(lone->raft));
        messages += exchange(lone, answers);
    }
    return messages;
}

static void test_counts(void)
{
    struct lone *lone = quiet_leader();
    tap_equal(count_messages(lone, 100, 0, true), 2,
              "an idle leader sends a quiet learner 2 of 100 heartbeats");
    tap_equal(count_messages(lone, 100, 1, true), 10,
              "a quiet learner gets 100 commands in 10 messages");
    count_messages(lone, RAFT_QUIET_IDLE_BEATS, 0, false);
    tap_equal(count_messages(lone, 5, 0, false), 5, "a heartbeat without an answer is repeated");
    set_quiet(lone, LEARNER, false);
    tap_equal(count_messages(lone, 5, 0, true), 5,
              "a learner that is not quiet gets each heartbeat");
    lone_free(lone);
}

static void test_at_once(void)
{
    static const struct {
        const char *what;
        struct raft_event event;
        uint32_t entries;
    } cases[] = {
        {"when a caller waits on the learner",
         {.type = RAFT_EVENT_TELL, .tell = {.to = LEARNER}},
         3},
        {"when TELL goes to all", {.type = RAFT_EVENT_TELL}, 3},
        {"when the learner is no longer quiet",
         {.type = RAFT_EVENT_QUIET, .quiet = {LEARNER, false}},
         3},
        {"when the learner gets a read lease",
         {.type = RAFT_EVENT_GRANT_LEASE, .grant_lease = {.to = LEARNER}},
         3},
        {"on a new connection", {.type = RAFT_EVENT_CONNECTED, .connected = {LEARNER}}, 3},
        {"with an entry for which all wait",
         {.type = RAFT_EVENT_PROPOSE, .propose = {.count = 1, .bytes = 8}},
         4},
        {"before they need a second round trip",
         {.type = RAFT_EVENT_PROPOSE,
          .propose = {.count = 1, .bytes = RAFT_QUIET_BYTES_MAX, .quiet = true}},
         4},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct lone *lone = quiet_leader();
        propose(lone, 3);
        const bool is_kept =
            !exchange(lone, true) && raft_get_deadline_ms(lone->raft) > lone->now_ms;
        lone_step(lone, cases[i].event);
        lone_turn_end(lone);
        tap_equal(is_kept ? entries_to(lone, LEARNER) : 0, cases[i].entries,
                  "entries that were kept back go out %s", cases[i].what);
        lone_free(lone);
    }
}

static void test_lost_messages(void)
{
    const struct raft_event tell = {.type = RAFT_EVENT_TELL, .tell = {.to = LEARNER}};
    struct lone *lone = quiet_leader();
    lone_step(lone, tell);
    lone_turn_end(lone);
    tap_ok(sent_to(lone, LEARNER) && !sent_to(lone, LEARNER)->append.round,
           "TELL repeats the commit index, and asks for no answer");
    propose(lone, 1);
    exchange(lone, false);
    lone_step(lone, tell);
    exchange(lone, false);
    tap_equal(count_messages(lone, 3, 0, false), 3,
              "no heartbeat is left out while the learner lacks what a caller waits for");
    lone_free(lone);
}

static void test_busy_leader(void)
{
    struct lone *lone = quiet_leader();
    propose(lone, RAFT_BUSY_ENTRIES);
    lone_turn_end(lone);
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_TELL, .tell = {.to = LEARNER}});
    lone_turn_end(lone);
    tap_ok(sent_to(lone, LEARNER), "a busy leader does not leave TELL to its next append");
    propose(lone, 1);
    tap_ok(!exchange(lone, true), "a busy leader keeps commands after TELL back");
    lone_free(lone);
}

static void test_who(void)
{
    struct lone *lone = quiet_leader();
    set_quiet(lone, VOTER, true);
    tap_ok(raft_is_quiet(lone->raft, LEARNER) && !raft_is_quiet(lone->raft, VOTER),
           "a voter is never quiet");
    tap_equal(set_quiet(lone, 9, true), RAFT_ERR_MEMBER, "a non-member cannot be made quiet");
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND_REPLY,
                                             .from = VOTER,
                                             .term = raft_get_term(lone->raft) + 1});
    lone_persisted(lone);
    tap_equal(set_quiet(lone, LEARNER, true), RAFT_ERR_NOT_LEADER,
              "only a leader can make a learner quiet");
    tap_ok(lone_lead(lone) && !raft_is_quiet(lone->raft, LEARNER),
           "a learner is no longer quiet in the next term");
    lone_free(lone);
}

int main(void)
{
    test_counts();
    test_at_once();
    test_lost_messages();
    test_busy_leader();
    test_who();
    return tap_done();
}
