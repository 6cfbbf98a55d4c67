/*
 * Tests which peers a member accepts when they connect, including cloned and removed nodes, and
 * what a refused node does (rule C15).
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static const struct cluster_view of_three = {.term = 1, .voters = 3};
static const struct cluster_view of_nonvoter = {.term = 1};

static bool is_refused_for_good(struct machine *machine)
{
    return machine->run.exit_code == EXIT_UNAVAILABLE && machine_start(machine) == -EBADMSG;
}

static void test_count_of_starts(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    tap_ok(machine_sends(m[1], 2, RAFT_MESSAGE_PRE_VOTE) && machine_stored(m[1], 1)->starts == 1,
           "neither a hello nor a pre-vote counts a start");
    tap_ok(!machine_sends(m[1], 2, RAFT_MESSAGE_VOTE) && machine_stored(m[1], 1)->starts == 2 &&
               m[1]->run.peers.reconnects == 1,
           "a start is counted before the first vote, which waits for a new hello");
    machine_dial(m[1], m[2]);
    tap_ok(m[1]->run.peers.raft_messages == 2 && machine_stored(m[2], 1)->starts == 2,
           "the vote follows that hello, and the other member stores the count");
    tap_ok(machine_sends(m[1], 2, RAFT_MESSAGE_VOTE) && machine_stored(m[1], 1)->starts == 2,
           "a start is counted once");
    m[3]->store_error = -ENOSPC;
    tap_ok(machine_sends(m[3], 2, RAFT_MESSAGE_VOTE) && machine_dial(m[3], m[2]) == PEER_WELCOME &&
               machine_stored(m[2], 3)->starts == 1,
           "a node with a full disk takes part, and announces no start that it has not stored");
    site_close(site);
}

static void test_older_original(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine **m = site->machines;
    machine_stored(m[2], 1)->starts = machine_stored(m[3], 1)->starts = 2;
    for (size_t id = 1; id <= 3; id++)
        machine_start(m[id]);
    tap_ok(machine_dial(m[1], m[2]) == PEER_REFUSED_OUTDATED && machine_said(m[2], "older copy"),
           "a hello from an earlier start is refused, and logged");
    tap_ok(!m[1]->run.has_stopped && machine_said(m[1], "stays out of elections") &&
               !machine_sends(m[1], 3, RAFT_MESSAGE_PRE_VOTE),
           "an original that one voter calls outdated only abstains");
    machine_dial(m[1], m[3]);
    tap_ok(machine_said(m[1], "must not vote again") && is_refused_for_good(m[1]),
           "an original stops for good when two voters know of a later start");
    site_close(site);
}

static void test_forgotten_entries(void)
{
    struct site *site = site_open_running(3, 0, 0);
    machine_act(site->machines[2], (struct node_action){.type = NODE_ACTION_OUTDATED});
    tap_ok(is_refused_for_good(site->machines[2]),
           "a voter that lacks what it has confirmed stops, and starts no more even if it meets "
           "nobody");
    site_close(site);
}

/* One member claims again and again that node 1 has started later. */
static void test_wrong_member(uint64_t liar, const char *what)
{
    struct site *site = site_open_running(3, 1, 1);
    struct machine **m = site->machines;
    machine_stored(m[liar], 1)->starts = 100;
    for (int i = 0; i < 3; i++)
        machine_hear(m[1], &m[liar]->file, of_three);
    tap_ok(machine_said(m[1], "older copy") && !m[1]->run.has_stopped,
           "a voter logs that %s calls its data outdated, and runs on", what);
    tap_equal(machine_sends(m[1], 2, RAFT_MESSAGE_PRE_VOTE), liar > 3,
              "a voter abstains only for a voter, and its accuser is %s", what);
    site_run(site, LIMIT_ABSTAIN_MS);
    tap_ok(machine_sends(m[1], 2, RAFT_MESSAGE_PRE_VOTE) && machine_start(m[1]) == 0,
           "a voter votes and starts again after %s has called its data outdated", what);
    site_close(site);
}

/* A member refuses node 1 for long enough that the other members' pings can answer a question. */
static void refuse_leader(struct site *site, uint64_t id)
{
    machine_hear(site->machines[1], &site->machines[id]->file, of_nonvoter);
    site_run(site, 3 * (uint64_t)LIMIT_PING_MS);
    machine_hear(site->machines[1], &site->machines[id]->file, of_nonvoter);
}

/* The last voter calls the first `accused` voters outdated, so they all abstain from elections. */
static void test_refused_voters(uint32_t voters, uint32_t accused, bool transfers)
{
    struct site *site = site_open_running(voters, 0, 0);
    struct machine **m = site->machines;
    machine_cut(m[voters]);
    for (uint32_t id = 1; id <= accused; id++)
        machine_stored(m[voters], id)->generation = 5;
    machine_start(m[voters]);
    site_connect(site);
    refuse_leader(site, voters);
    tap_equal(machine_sends(m[2], 1, RAFT_MESSAGE_PRE_VOTE), accused < 2,
              "node 2 campaigns only if it is not among the %u refused of %u voters", accused,
              voters);
    tap_equal(machine_stepped(m[1], NODE_EVENT_TRANSFER), transfers,
              "a leader %s leadership if %u of %u voters abstain",
              transfers ? "transfers" : "keeps", accused, voters);
    site_close(site);
}

/* One member has stored the generation of a clone of the leader, and that clone has failed. */
static void test_refused_leader(uint64_t id, bool transfers, const char *what)
{
    struct site *site = site_open_running(3, 1, 1);
    struct machine **m = site->machines;
    machine_stored(m[id], 1)->generation = 5;
    refuse_leader(site, id);
    tap_equal(machine_stepped(m[1], NODE_EVENT_TRANSFER), transfers,
              "a leader that %s refuses as outdated %s leadership", what,
              transfers ? "transfers" : "keeps");
    m[1]->run.events = 0;
    machine_hear(m[1], &m[id]->file, of_nonvoter);
    tap_ok(!machine_stepped(m[1], NODE_EVENT_TRANSFER), "%s cannot cause a transfer at each hello",
           what);
    site_run(site, LIMIT_OUTDATED_TRANSFER_MS);
    refuse_leader(site, id);
    tap_equal(machine_stepped(m[1], NODE_EVENT_TRANSFER), transfers,
              "a later refusal by %s has the same effect as the first", what);
    site_close(site);
}

static void test_learner_meets_clone(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    struct machine *clone = site_clone(m[3]);
    machine_stored(clone, 3)->generation = 5;
    machine_start(clone);
    machine_cut(m[3]);
    machine_dial(m[4], clone);
    tap_equal(machine_dial(m[4], m[3]), PEER_WELCOME,
              "a learner that has met a failed clone still accepts the original");
    clone->data.is_clone = false;
    machine_start(clone);
    machine_cut(m[3]);
    machine_dial(m[4], clone);
    tap_ok(machine_dial(m[4], clone) == PEER_WELCOME && machine_dial(m[4], m[3]) != PEER_WELCOME,
           "a learner accepts only the clone once that has replaced the original");
    site_close(site);
}

static void test_clone_replaces_original(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[3]);
    machine_start(copy);
    machine_dial(copy, m[1]);
    machine_act(copy, (struct node_action){.type = NODE_ACTION_SEND_SESSION,
                                           .send_session = {1, {"x", 1}}});
    tap_ok(!machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY) &&
               !machine_sends(copy, 1, RAFT_MESSAGE_VOTE_REPLY) &&
               !copy->run.peers.session_messages && machine_stored(copy, 3)->starts == 1,
           "a clone that only one of the other voters knows sends nothing, and counts no start");
    tap_equal(machine_dial(m[3], m[1]), PEER_WELCOME,
              "the original comes back after a clone that was not accepted");
    machine_dial(copy, m[2]);
    tap_ok(!machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY) &&
               machine_stored(copy, 3)->generation,
           "a clone that both have accepted stores a new generation when a leader calls");
    m[1]->store_error = -EIO;
    tap_equal(machine_dial(copy, m[1]), PEER_REFUSED_CLUSTER,
              "a voter that cannot store the generation refuses the clone");
    m[1]->store_error = 0;
    machine_dial(copy, m[1]);
    tap_ok(!machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY),
           "one voter that knows the generation is not enough");
    machine_dial(copy, m[2]);
    tap_ok(machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY) &&
               !machine_sends(copy, 1, RAFT_MESSAGE_VOTE_REPLY),
           "a clone that both know follows the leader, and does not vote");
    membership_message(m[1]->run.membership, 3, (struct span){"x", 1});
    tap_ok(machine_stepped(m[1], NODE_EVENT_CLONED), "the leader's node learns of the clone");
    machine_act(copy, (struct node_action){.type = NODE_ACTION_READY});
    tap_ok(!copy->data.is_clone && machine_sends(copy, 1, RAFT_MESSAGE_VOTE_REPLY),
           "a clone with a session is the original");
    tap_equal(machine_dial(m[3], m[1]), PEER_REFUSED_OUTDATED, "the former original is refused");
    site_close(site);
}

static void test_clone_beside_original(uint64_t id, const char *what)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[id]);
    machine_start(copy);
    machine_cut(m[id]);
    site_connect(site);
    tap_ok(machine_dial(copy, m[1]) == PEER_REFUSED_CLONE &&
               machine_said(m[1], "is still running") && is_refused_for_good(copy),
           "a clone of %s that runs is refused, and stops for good", what);
    tap_ok(!m[id]->run.has_stopped && machine_start(m[id]) == 0 &&
               machine_dial(m[id], m[1]) == PEER_WELCOME,
           "the refused clone of %s leaves the original unharmed", what);
    site_close(site);
}

/* According to the clone's log, nodes 1 to 3 are the voters. However, node 1 has since handed its
 * vote to node 4. */
static void test_clone_after_votes_have_moved(void)
{
    struct site *site = site_open(3, 1, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[3]);
    machine_start(copy);
    machine_hear_welcome(copy, &m[1]->file, of_nonvoter);
    machine_hear_welcome(copy, &m[2]->file, of_three);
    tap_equal(membership_participation(copy->run.membership), PARTICIPATION_CLONE_ASKS,
              "a former voter does not count for a clone");
    machine_hear_welcome(copy, &m[4]->file, of_three);
    tap_equal(membership_participation(copy->run.membership), PARTICIPATION_CLONE_ACCEPTED,
              "the voters of today accept a clone that knows only those of its time");
    site_close(site);
}

/* Node 2 says that it is the only voter, or knows of a later start of node 1, which is the only
 * voter by its own log. */
static void test_only_voter(void)
{
    for (int is_rival = 0; is_rival <= 1; is_rival++) {
        struct site *site = site_open_running(1, 1, 0);
        struct machine **m = site->machines;
        machine_stored(m[2], 1)->starts += !is_rival;
        const enum peer_refusal refusal =
            machine_hear(m[1], &m[2]->file, (struct cluster_view){1, (uint32_t)is_rival});
        tap_ok(refusal != PEER_WELCOME && machine_said(m[1], "must not vote again") &&
                   is_refused_for_good(m[1]),
               "the only voter stops for good when a spare %s",
               is_rival ? "is the only voter too" : "knows of a later start");
        site_close(site);
    }
}

static void test_outdated_rival(void)
{
    struct site *site = site_open(1, 1, 0);
    struct machine **m = site->machines;
    machine_stored(m[1], 2)->starts++;
    machine_start(m[1]);
    tap_ok(machine_hear(m[1], &m[2]->file, (struct cluster_view){9, 1}) == PEER_REFUSED_OUTDATED &&
               !m[1]->run.has_stopped,
           "the only voter runs on if the other one that claims the vote has an earlier start");
    site_close(site);
}

static void test_removal(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine *machine = site->machines[2];
    membership_refused(machine->run.membership, 4, PEER_REFUSED_REMOVED, "so it says");
    tap_ok(!machine->run.has_stopped, "a learner cannot tell a voter that it was removed");
    membership_refused(machine->run.membership, 1, PEER_REFUSED_REMOVED, "so it says");
    machine_end_turn(machine);
    tap_ok(machine->run.exit_code == EXIT_REMOVED && machine_stepped(machine, NODE_EVENT_DRAIN),
           "a member that a voter calls removed ends its claims and stops");
    tap_equal(machine_start(machine), -EIDRM, "the next start of a removed member fails");
    site_close(site);
}

static void test_writes_for_learner(void)
{
    struct site *site = site_open_running(1, 0, 1);
    struct machine **m = site->machines;
    const unsigned before = m[1]->stores;
    for (int i = 0; i < 100; i++) {
        machine_stored(m[2], 2)->generation++;
        machine_hear(m[1], &m[2]->file, of_nonvoter);
    }
    tap_ok(m[1]->stores > before && m[1]->stores <= before + 10,
           "a learner cannot make a voter write a new generation at each hello");
    site_close(site);
}

static void test_moves(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    m[3]->config.listen = "10.0.0.50:7101";
    machine_start(m[3]);
    m[1]->run.peers.is_connected[3] = true;
    for (size_t id = 1; id <= 2; id++) {
        machine_dial(m[3], m[id]);
        machine_ping(m[3], m[id]);
    }
    tap_ok(strcmp(machine_stored(m[2], 3)->address, "10.0.0.50:7101") == 0,
           "a member is looked for at the address in its hello");
    tap_ok(strcmp(machine_stored(m[1], 3)->address, "10.0.0.3:7101") == 0,
           "a member that still answers at its old address is not");
    m[3]->is_mute = true;
    machine_cut(m[3]);
    machine_dial(m[2], m[3]);
    for (int ms = 0; ms < 2 * LIMIT_SILENT_MS; ms += LIMIT_PING_MS) {
        membership_ping(m[2]->run.membership, 3, &(struct peer_ping){.key = SITE_FIRST_KEY});
        site_run(site, LIMIT_PING_MS);
    }
    tap_ok(strcmp(machine_stored(m[1], 3)->address, "10.0.0.50:7101") == 0,
           "a member learns the address of a silent voter from another one");
    site_close(site);
}

static void test_original_behind_clone(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[3]);
    machine_cut(m[3]);
    copy->config.listen = "10.0.0.50:7101";
    machine_start(copy);
    machine_dial(copy, m[1]);
    machine_ping(copy, m[1]);
    machine_dial(m[1], copy);
    tap_ok(strcmp(machine_stored(m[1], 3)->address, "10.0.0.50:7101") == 0,
           "a clone is looked for at its own address while its original is away");
    machine_dial(m[3], m[1]);
    machine_ping(m[3], m[1]);
    tap_ok(strcmp(machine_stored(m[1], 3)->address, "10.0.0.3:7101") == 0,
           "an original that comes back is dialled in place of a clone that still waits");
    site_close(site);
}

static void test_generation_of_stranger(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine **m = site->machines;
    struct peer_hello hello = {.from = 3, .to = 1, .credential = SITE_FIRST_KEY};
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    m[1]->file.members_count = 2;
    machine_stored(m[3], 3)->generation = 5;
    machine_start(m[1]);
    machine_start(m[3]);
    membership_make_hello(m[3]->run.membership, &hello);
    membership_stranger(m[1]->run.membership, "10.0.0.3", &hello, &answer);
    membership_hello(m[1]->run.membership, "10.0.0.3", &hello, &answer);
    const enum peer_refusal first = answer.refusal;
    machine_finish_writes(m[1]);
    const struct cluster_member *stored = cluster_member(&m[1]->file, 3);
    membership_hello(m[1]->run.membership, "10.0.0.3", &hello, &answer);
    tap_ok(first == PEER_REFUSED_CLUSTER && stored && stored->generation == 5 &&
               answer.refusal == PEER_WELCOME,
           "the generation of a member that was unknown is stored before its hello is accepted");
    site_close(site);
}

static void test_clone_asks_again(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *copy = site->machines[3];
    copy->data.is_clone = true;
    machine_start(copy);
    site_run(site, 4 * LIMIT_SILENT_MS);
    tap_ok(copy->run.peers.reconnects == 1 && site->machines[1]->run.peers.reconnects == 0,
           "a clone that waits for consent connects anew, to learn who votes now");
    site_close(site);
}

int main(void)
{
    test_count_of_starts();
    test_older_original();
    test_forgotten_entries();
    test_wrong_member(3, "one voter");
    test_wrong_member(4, "a spare");
    test_wrong_member(5, "a learner");
    test_refused_leader(3, true, "a voter");
    test_refused_leader(4, true, "a spare");
    test_refused_leader(5, false, "a learner");
    test_refused_voters(3, 1, true);
    test_refused_voters(3, 2, false);
    test_refused_voters(5, 2, true);
    test_refused_voters(5, 3, false);
    test_learner_meets_clone();
    test_clone_replaces_original();
    test_clone_beside_original(3, "a voter");
    test_clone_beside_original(4, "a learner");
    test_clone_after_votes_have_moved();
    test_only_voter();
    test_outdated_rival();
    test_removal();
    test_writes_for_learner();
    test_moves();
    test_original_behind_clone();
    test_generation_of_stranger();
    test_clone_asks_again();
    return tap_done();
}
