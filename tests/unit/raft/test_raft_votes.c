/* Tests, one at a time, the conditions for granting a vote and for counting one. */
#include "lone_messages.h"

/* A follower with two entries of term 1, in term 2, whose leader has been silent for long. */
static struct lone *new_voter(void)
{
    struct lone *lone = new_follower_with(2, 0);
    lone->now_ms += LONE_ELECTION_MS + 1;
    return lone;
}

static bool grants_pre_vote(struct lone *lone, uint64_t campaign_term, uint64_t last_index)
{
    DELIVER(lone, PRE_VOTE, 3, .vote = {campaign_term, last_index, 1, false});
    return sent(lone, RAFT_MESSAGE_PRE_VOTE_REPLY, 3).vote_reply.granted;
}

static bool grants_vote(struct lone *lone, uint64_t term, bool transfer)
{
    DELIVER(lone, VOTE, 3, .term = term, .vote = {term, 2, 1, transfer});
    if (lone_action(lone, RAFT_ACTION_PERSIST_STATE))
        lone_persisted(lone);
    return sent(lone, RAFT_MESSAGE_VOTE_REPLY, 3).vote_reply.granted;
}

static void test_giving(void)
{
    struct lone *lone = new_voter();
    tap_ok(grants_pre_vote(lone, 3, 2), "a voter without a leader grants a pre-vote");
    tap_ok(!grants_pre_vote(lone, 2, 2), "no pre-vote is granted for the voter's own term");
    tap_ok(!grants_pre_vote(lone, 3, 1), "no pre-vote is granted to a shorter log");
    tap_ok(!grants_vote(lone, 1, false), "no vote is granted for an older term");
    tap_equal(sent(lone, RAFT_MESSAGE_VOTE_REPLY, 3).term, 2, "a refusal tells the voter's term");
    tap_ok(grants_vote(lone, 2, false), "a vote is granted for the voter's own term");
    const uint64_t writes = lone->issued;
    tap_ok(grants_vote(lone, 2, false) && lone->issued == writes,
           "a repeated request gets the vote again, without a write");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    tap_ok(!grants_vote(lone, 2, false), "a voter with a leader grants no vote in its term");
    tap_ok(!grants_vote(lone, 3, false) && raft_get_term(lone->raft) == 2,
           "a voter with a leader ignores a later campaign");
    tap_ok(grants_vote(lone, 3, true), "a voter with a leader votes in a transfer");
    lone_free(lone);

    lone = new_voter();
    time_out(lone);
    tap_ok(!grants_vote(lone, 2, false), "a server that campaigns gives no vote in its term");
    lone_free(lone);
}

static void get_pre_vote(struct lone *lone, uint64_t from, uint64_t lost_term)
{
    DELIVER(lone, PRE_VOTE_REPLY, from,
            .vote_reply = {raft_get_term(lone->raft) + 1, true, lost_term});
}

static void get_vote(struct lone *lone, uint64_t from, uint64_t campaign_term)
{
    DELIVER(lone, VOTE_REPLY, from,
            .vote_reply = {.campaign_term = campaign_term, .granted = true});
}

static void test_counting(void)
{
    struct lone *lone = new_voter();
    time_out(lone);
    DELIVER(lone, PRE_VOTE_REPLY, 2, .vote_reply = {.campaign_term = 2, .granted = true});
    tap_ok(has_role(lone, RAFT_PRE_CANDIDATE), "a pre-vote for an earlier campaign does not count");
    get_pre_vote(lone, 2, 0);
    tap_equal(raft_get_term(lone->raft), 3, "an ordinary campaign is for the next term");
    get_vote(lone, 2, 3);
    get_vote(lone, 3, 3);
    tap_ok(has_role(lone, RAFT_CANDIDATE), "no vote counts before the candidate's own is durable");
    lone_persisted(lone);
    const struct raft_message request = sent(lone, RAFT_MESSAGE_VOTE, 2);
    tap_ok(request.to && !request.vote.transfer, "an ordinary campaign is not called a transfer");
    get_vote(lone, 2, 2);
    tap_ok(has_role(lone, RAFT_CANDIDATE), "a vote for an earlier campaign does not count");
    get_vote(lone, 2, 3);
    tap_ok(has_role(lone, RAFT_LEADER), "two of three votes elect a leader");
    lone_free(lone);

    lone = new_voter();
    time_out(lone);
    get_pre_vote(lone, 2, 0);
    lone_persisted(lone);
    extend_log(lone, 3, NULL, 0);
    tap_ok(has_role(lone, RAFT_FOLLOWER), "a candidate follows the leader of its term");
    lone_free(lone);

    lone = new_voter();
    time_out(lone);
    get_pre_vote(lone, 2, 0);
    DELIVER(lone, APPEND_REPLY, 2, .term = 9);
    tap_ok(raft_get_deadline_ms(lone->raft) != UINT64_MAX,
           "a candidate that is outvoted before its vote is durable will campaign again");
    lone_free(lone);
}

static bool takes_over(struct lone *lone, uint64_t from, uint64_t term)
{
    DELIVER(lone, TIMEOUT_NOW, from, .term = term);
    return has_role(lone, RAFT_CANDIDATE);
}

static void test_transfer(void)
{
    struct lone *lone = new_follower_with(2, 0);
    tap_ok(!takes_over(lone, 3, 2), "only the leader can hand over");
    tap_ok(!takes_over(lone, 2, 1), "a transfer of an older term is ignored");
    tap_ok(takes_over(lone, 2, 2), "a follower campaigns at once in a transfer");
    lone_persisted(lone);
    tap_ok(sent(lone, RAFT_MESSAGE_VOTE, 3).vote.transfer,
           "the requests of a transfer say that it is one");
    time_out(lone);
    const struct raft_message request = sent(lone, RAFT_MESSAGE_PRE_VOTE, 3);
    tap_ok(request.to && !request.vote.transfer, "the campaign after a failed transfer is none");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    STEP(lone, DISCARD, .now_ms = 0);
    tap_ok(!takes_over(lone, 2, 2), "a server with a corrupt state does not take over");
    time_out(lone);
    tap_ok(has_role(lone, RAFT_FOLLOWER), "a server with a corrupt state does not campaign");
    lone_free(lone);

    lone = new_follower_with(2, 0);
    extend_log(lone, 2, &(struct raft_entry){2, RAFT_ENTRY_CHANGE, 0, {RAFT_CHANGE_DEMOTE, 1}}, 0);
    tap_ok(!takes_over(lone, 2, 2), "a server that was demoted does not take over");
    lone_free(lone);
}

/* An uncommitted change has left the voters 1 and 2. One of them has lost entries of term 2. */
static struct lone *campaign_of_two(enum raft_change_type type, bool has_lost_tail)
{
    struct lone *lone = lone_new_of(3, 4);
    lone_step(lone, state_event(2, 0));
    STEP(lone, RECOVERED_ENTRY, .recovered_entry = {1, {1, RAFT_ENTRY_CHANGE, 0, {type, 3}}});
    STEP(lone, RECOVERED_HIGH_WATER, .recovered_high_water = {1, 1 + has_lost_tail});
    lone_start(lone);
    time_out(lone);
    get_pre_vote(lone, 2, has_lost_tail ? 0 : 2);
    return lone;
}

static void test_former_voter(enum raft_change_type type, bool has_lost_tail, const char *what)
{
    struct lone *lone = campaign_of_two(type, has_lost_tail);
    tap_ok(has_role(lone, RAFT_PRE_CANDIDATE) && lone_sent(lone, RAFT_MESSAGE_PRE_VOTE, 3),
           "%s: the former voter is asked, too", what);
    get_pre_vote(lone, 4, 0);
    get_pre_vote(lone, 9, 0);
    tap_ok(has_role(lone, RAFT_PRE_CANDIDATE), "%s: no other server can vote in its place", what);
    get_pre_vote(lone, 3, 0);
    tap_ok(has_role(lone, RAFT_CANDIDATE), "%s: the former voter's consent suffices", what);
    lone_free(lone);
}

/* Server 1 has four entries of term 2, of which the second demotes a voter, and the fourth may be
 * another change. A candidate asks it with a log that is behind. */
static void test_consent_of_former_voter(void)
{
    static const struct {
        uint64_t demoted;
        struct raft_change later;
        uint64_t commit, last_index, last_term;
        bool consents;
        const char *what;
    } cases[] = {
        {1, {0}, 2, 2, 2, true, "a former voter whose demotion is committed"},
        {1,
         {RAFT_CHANGE_REMOVE, 4},
         0,
         2,
         2,
         true,
         "a former voter with a later change of learners"},
        {3, {0}, 2, 2, 2, false, "a voter"},
        {1,
         {RAFT_CHANGE_REMOVE, 3},
         2,
         2,
         2,
         false,
         "a former voter that knows of a removed voter"},
        {1, {0}, 1, 2, 2, false, "a former voter whose demotion may be undone"},
        {1, {0}, 3, 2, 2, false, "a former voter that has committed more"},
        {1, {RAFT_CHANGE_REMOVE, 4}, 0, 1, 2, false, "a former voter that still votes there"},
        {1, {RAFT_CHANGE_PROMOTE, 1}, 2, 2, 2, false, "a former voter that was promoted again"},
        {1, {RAFT_CHANGE_PROMOTE, 4}, 2, 2, 2, false, "a former voter that knows of a new voter"},
        {1, {0}, 2, 3, 1, false, "a former voter with other entries"},
        {1, {0}, 2, 5, 0, false, "a former voter that is told no term"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct raft_entry command = {.term = 2, .type = RAFT_ENTRY_COMMAND};
        const struct raft_entry later = {2, RAFT_ENTRY_CHANGE, 0, cases[i].later};
        const struct raft_entry demotion = {
            2, RAFT_ENTRY_CHANGE, 0, {RAFT_CHANGE_DEMOTE, cases[i].demoted}};
        struct lone *lone = lone_new_of(3, 4);
        lone_start(lone);
        extend_log(lone, 2, &command, cases[i].commit);
        extend_log(lone, 2, &demotion, cases[i].commit);
        extend_log(lone, 2, &command, cases[i].commit);
        extend_log(lone, 2, later.change.id ? &later : &command, cases[i].commit);
        lone_persisted(lone);
        lone->now_ms += LONE_ELECTION_MS + 1;
        DELIVER(lone, PRE_VOTE, 2, .vote = {3, cases[i].last_index, cases[i].last_term, false});
        tap_ok(sent(lone, RAFT_MESSAGE_PRE_VOTE_REPLY, 2).vote_reply.granted == cases[i].consents,
               "%s %s a log that is behind", cases[i].what,
               cases[i].consents ? "consents to" : "refuses");
        lone_free(lone);
    }
}

static void test_conditional_votes(void)
{
    struct lone *lone = new_follower_with(2, 0);
    extend_log(lone, 2, &(struct raft_entry){2, RAFT_ENTRY_CHANGE, 0, {RAFT_CHANGE_REMOVE, 3}}, 0);
    time_out(lone);
    get_pre_vote(lone, 2, 2);
    tap_ok(has_role(lone, RAFT_CANDIDATE), "no former voter is needed if no later term was lost");
    lone_free(lone);

    lone = lone_new_of(4, 4);
    lone_start(lone);
    extend_log(lone, 2, &(struct raft_entry){1, RAFT_ENTRY_CHANGE, 0, {RAFT_CHANGE_REMOVE, 4}}, 0);
    lone_persisted(lone);
    time_out(lone);
    get_pre_vote(lone, 2, 2);
    get_pre_vote(lone, 3, 2);
    tap_ok(has_role(lone, RAFT_CANDIDATE), "three voters need no former voter");
    lone_free(lone);

    lone = new_voter();
    time_out(lone);
    get_pre_vote(lone, 2, 2);
    tap_ok(has_role(lone, RAFT_PRE_CANDIDATE), "a conditional vote completes no majority");
    get_pre_vote(lone, 3, 2);
    tap_ok(has_role(lone, RAFT_CANDIDATE), "conditional votes count if every voter has voted");
    lone_free(lone);
}

static void test_last_term(void)
{
    struct lone *lone = lone_new_of(3, 3);
    lone_step(lone, state_event(UINT64_MAX, 0));
    lone_start(lone);
    time_out(lone);
    get_pre_vote(lone, 2, 0);
    tap_ok(has_role(lone, RAFT_FOLLOWER) && raft_get_term(lone->raft) == UINT64_MAX,
           "a server gives its campaign up if the term would wrap");
    lone_free(lone);
}

int main(void)
{
    test_giving();
    test_counting();
    test_transfer();
    test_former_voter(RAFT_CHANGE_REMOVE, false, "removed, and the other's tail is lost");
    test_former_voter(RAFT_CHANGE_DEMOTE, false, "demoted, and the other's tail is lost");
    test_former_voter(RAFT_CHANGE_REMOVE, true, "removed, and the candidate's tail is lost");
    test_consent_of_former_voter();
    test_conditional_votes();
    test_last_term();
    return tap_done();
}
