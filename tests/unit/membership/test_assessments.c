/*
 * A node opens each connection with a hello, which the peer answers with a welcome or a refusal.
 * These tests check which of those messages a node takes into account, and how each changes its
 * state (fs/membership/hellos.c).
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static const struct cluster_view of_three = {.term = 1, .voters = 3};
static const struct cluster_view of_nonvoter = {.term = 1};
static struct cluster scratch;

static struct span describe(const struct machine *speaker, uint64_t to)
{
    static char said[LIMIT_PEER_CARRIED_BYTES];
    return (struct span){said, cluster_encode_hello(&scratch, &speaker->file, of_three, to, said)};
}

/* Returns whether a welcome makes the node repeat the messages of its session. */
static bool resends(struct machine *machine, const struct machine *speaker)
{
    machine->run.events = 0;
    membership_welcomed(machine->run.membership, speaker->id,
                        &(struct peer_welcome){.carried = describe(speaker, machine->id)});
    return machine_stepped(machine, NODE_EVENT_CONNECTED);
}

static enum participation_state state_of(const struct machine *machine)
{
    return membership_participation(machine->run.membership);
}

static void test_consent(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[3]);
    machine_start(copy);
    machine_hear(copy, &m[1]->file, of_three);
    machine_hear(copy, &m[2]->file, of_three);
    tap_equal(state_of(copy), PARTICIPATION_CLONE_ASKS, "the hellos of voters are no consent");
    machine_act(copy, (struct node_action){.type = NODE_ACTION_READY});
    tap_ok(copy->data.is_clone && state_of(copy) == PARTICIPATION_CLONE_ASKS,
           "a session does not make an original of a clone without consent");
    machine_hear_welcome(copy, &m[1]->file, of_three);
    machine_hear_welcome(copy, &m[2]->file, of_three);
    machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY);
    machine_hear_welcome(copy, &m[1]->file, of_three);
    machine_hear_welcome(copy, &m[2]->file, of_three);
    tap_equal(state_of(copy), PARTICIPATION_CLONE_ANNOUNCES,
              "a welcome that lacks a clone's new generation does not count as knowing it");
    const unsigned announced = copy->run.peers.reconnects;
    membership_timer(copy->run.membership);
    tap_equal(copy->run.peers.reconnects, announced, "a clone gives the voters time to answer");
    nodes_pass(site->nodes, 4 * LIMIT_SILENT_MS);
    membership_timer(copy->run.membership);
    tap_equal(copy->run.peers.reconnects, announced + 1,
              "a clone whose generation too few voters know connects anew");
    machine_hear_welcome(copy, &m[1]->file, of_three);
    *machine_stored(m[1], 3) = *machine_stored(m[2], 3) = *machine_stored(copy, 3);
    memset(copy->run.peers.is_connected, true, sizeof copy->run.peers.is_connected);
    tap_ok(!resends(copy, m[1]) && resends(copy, m[2]) && !resends(copy, m[1]),
           "a clone repeats the messages of its session at the moment when it may send them");
    const unsigned reconnects = copy->run.peers.reconnects;
    machine_act(copy, (struct node_action){.type = NODE_ACTION_READY});
    tap_equal(copy->run.peers.reconnects, reconnects,
              "a voter that becomes the original keeps its connections");
    site_close(site);
}

static void test_generation_that_is_not_stored(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[3]);
    machine_start(copy);
    machine_hear_welcome(copy, &m[1]->file, of_three);
    machine_hear_welcome(copy, &m[2]->file, of_three);
    copy->random_error = -EIO;
    machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY);
    tap_ok(copy->run.exit_code == EXIT_FAILED && !machine_stored(copy, 3)->generation,
           "a clone that cannot make its new generation stops");
    machine_start(m[1]);
    machine_sends(m[1], 2, RAFT_MESSAGE_VOTE);
    tap_equal(machine_stored(m[1], 1)->generation, 0, "an original keeps its generation");
    site_close(site);
}

static bool clone_of_learner_rolls_back(uint64_t speaker, struct cluster_view view)
{
    struct site *site = site_open(3, 1, 1);
    struct machine *copy = site_clone(site->machines[5]);
    machine_start(copy);
    machine_hear_welcome(copy, &site->machines[speaker]->file, view);
    const bool rolls_back = copy->data.is_rolled_back;
    site_close(site);
    return rolls_back;
}

static void test_learner(void)
{
    tap_ok(!clone_of_learner_rolls_back(1, of_three),
           "the clone of a learner keeps its log if a voter agrees with it");
    tap_ok(!clone_of_learner_rolls_back(4, of_nonvoter),
           "the clone of a learner keeps its log if a spare is still a spare");
    tap_ok(clone_of_learner_rolls_back(4, of_three),
           "the clone of a learner drops its log if a spare has got a vote since");

    struct site *site = site_open(3, 0, 1);
    struct machine *learner = site->machines[4];
    machine_start(learner);
    membership_refused(learner->run.membership, 1, PEER_REFUSED_CLONE, "late");
    tap_ok(!learner->run.has_stopped,
           "a learner that is the original ignores a refusal of a clone");
    membership_refused(learner->run.membership, PEER_ANYONE, PEER_REFUSED_OUTDATED, "says someone");
    tap_ok(!learner->run.has_stopped, "a learner does not roll back for a member without an id");
    membership_refused(learner->run.membership, 1, PEER_REFUSED_OUTDATED, "older");
    tap_ok(learner->data.is_rolled_back && !learner->file.outdated,
           "a learner that rolls back does not give its data directory up");
    machine_start(learner);
    membership_refused(learner->run.membership, 1, PEER_REFUSED_CLONE, "still runs");
    machine_finish_writes(learner);
    tap_ok(learner->file.outdated && machine_said(learner, "machines is a clone"),
           "a rolled-back learner whose original runs stops for good, and calls itself a clone");
    learner->file.outdated = false;
    machine_start(learner);
    membership_refused(learner->run.membership, PEER_ANYONE, PEER_REFUSED_REMOVED, "gone");
    tap_equal(learner->run.exit_code, EXIT_REMOVED, "any member can tell a learner of its removal");
    site_close(site);
}

static void test_only_voter(void)
{
    struct site *site = site_open(1, 1, 0);
    struct machine **m = site->machines;
    machine_start(m[1]);
    machine_sends(m[1], 2, RAFT_MESSAGE_APPEND);
    membership_refused(m[1]->run.membership, 2, PEER_REFUSED_OUTDATED, "older");
    machine_finish_writes(m[1]);
    tap_ok(m[1]->file.outdated && !m[1]->data.is_rolled_back,
           "sending to a spare does not let the only voter ignore that spare's refusal");

    struct site *alone = site;
    site = site_open(3, 0, 0);
    m = site->machines;
    machine_start(m[1]);
    machine_sends(m[1], 2, RAFT_MESSAGE_APPEND);
    membership_attach(m[1]->run.membership, nodes_at(alone->nodes, 1)->node);
    membership_refused(m[1]->run.membership, 2, PEER_REFUSED_OUTDATED, "older");
    tap_ok(!m[1]->run.has_stopped, "the last of several voters runs on when a spare refuses it");
    site_close(alone);

    struct peer_hello hello = {.from = 1, .to = 2};
    m[1]->file.members_count = 1;
    machine_start(m[1]);
    membership_make_hello(m[1]->run.membership, &hello);
    tap_ok(cluster_decode(hello.carried, &scratch) && scratch.view.voters > 1,
           "a voter that lacks the records of the others does not claim to be the only one");
    site_close(site);
}

static bool is_taken_for_clone(struct machine *machine, uint64_t from)
{
    machine->run.events = 0;
    membership_message(machine->run.membership, from, (struct span){"x", 1});
    return machine_stepped(machine, NODE_EVENT_CLONED);
}

static void test_clone_of_learner(void)
{
    struct site *site = site_open_running(1, 0, 1);
    struct machine **m = site->machines;
    tap_ok(!is_taken_for_clone(m[1], 2) && machine_stepped(m[1], NODE_EVENT_MESSAGE),
           "the message of a learner with one connection just reaches the node");
    machine_dial(m[2], m[1]);
    tap_ok(is_taken_for_clone(m[1], 2) && !is_taken_for_clone(m[1], 2),
           "the node is told once that a learner's second connection may be a clone's");
    tap_ok(!is_taken_for_clone(m[1], 9) && machine_stepped(m[1], NODE_EVENT_MESSAGE),
           "the message of a member that has just been forgotten reaches the node");
    site_close(site);
}

/* Returns whether the member `hearer` stores the new generation that the member `speaker`
 * announces. The members 1 to 3 are voters, 4 is a spare, and 5 is a learner. */
static bool stores_generation(uint64_t hearer, uint64_t speaker, bool is_clone)
{
    struct site *site = site_open(3, 1, 1);
    struct machine **m = site->machines;
    machine_start(m[hearer]);
    m[speaker]->file.is_clone = is_clone;
    machine_stored(m[speaker], speaker)->generation = 7;
    machine_hear(m[hearer], &m[speaker]->file, of_nonvoter);
    machine_finish_writes(m[hearer]);
    const bool stores = machine_stored(m[hearer], speaker)->generation == 7;
    site_close(site);
    return stores;
}

static void test_who_stores_generations(void)
{
    tap_ok(stores_generation(1, 5, true), "a voter stores the generation of a learner's clone");
    tap_ok(stores_generation(1, 2, true), "a voter stores the generation of a voter's clone");
    tap_ok(!stores_generation(4, 5, true), "a spare stores no generation of a learner's clone");
    tap_ok(stores_generation(4, 2, true), "a spare stores the generation of a voter's clone");
    tap_ok(!stores_generation(5, 2, true), "a learner stores no generation of a voter's clone");
    tap_ok(stores_generation(4, 5, false) && stores_generation(5, 2, false),
           "a spare and a learner store the generation once the clone has become the original");
}

/* The log of the moved node 3 lists five voters, and node 1 leads. Two members accept the clone,
 * and report that `voters` are left. Their hellos were sent `terms_ago` terms before. */
static bool is_accepted_by(uint64_t one, uint64_t other, uint32_t voters, uint64_t terms_ago)
{
    struct site *site = site_open(5, 0, 0);
    struct machine *copy = site_clone(site->machines[3]);
    const struct cluster_view view = {.term = node_term(nodes_at(site->nodes, 3)->node) - terms_ago,
                                      .voters = voters};
    machine_start(copy);
    machine_hear_welcome(copy, &site->machines[one]->file, view);
    machine_hear_welcome(copy, &site->machines[other]->file, view);
    const bool is_accepted = state_of(copy) == PARTICIPATION_CLONE_ACCEPTED;
    site_close(site);
    return is_accepted;
}

static void test_removed_voters(void)
{
    tap_ok(is_accepted_by(1, 2, 3, 0), "a clone does not wait for voters that were removed");
    tap_ok(!is_accepted_by(2, 4, 3, 0),
           "only the leader can tell a clone that there are fewer voters");
    tap_ok(!is_accepted_by(1, 2, 3, 1), "what the leader said before its term does not count");
    tap_ok(!is_accepted_by(1, 2, 4, 0),
           "a removal that may be uncommitted does not lower the consent");
}

/* The log of the moved node 3 lists the voters 1 to 3. Now only node 1 votes, and 2 is a spare. */
static void test_former_voter_is_spare(void)
{
    struct site *earlier = site_open(3, 0, 0);
    struct site *site = site_open(1, 2, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(earlier->machines[3]);
    machine_start(m[1]);
    machine_start(m[2]);
    machine_start(copy);
    machine_dial(copy, m[1]);
    machine_dial(copy, m[2]);
    tap_equal(state_of(copy), PARTICIPATION_CLONE_ACCEPTED, "the only voter accepts a moved node");
    machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY);
    for (int i = 0; i < 10; i++) {
        machine_dial(copy, m[1]);
        machine_dial(copy, m[2]);
        machine_dial(m[1], copy);
        machine_dial(m[2], copy);
    }
    tap_ok(machine_stored(m[1], 3)->generation, "the only voter stores the new generation");
    tap_equal(state_of(copy), PARTICIPATION_CLONE_CATCHES_UP,
              "a clone does not wait for a spare that its log lists as a voter");
    site_close(site);
    site_close(earlier);
}

/* The original comes back after the voters have stored its clone's generation. */
static void test_original_returns_to_spare(void)
{
    struct site *site = site_open(3, 1, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[3]);
    struct machine *others[] = {m[1], m[2], m[4]};
    machine_start(copy);
    for (size_t i = 0; i < 3; i++) {
        machine_start(others[i]);
        machine_dial(copy, others[i]);
    }
    machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY);
    for (size_t i = 0; i < 3; i++)
        machine_dial(copy, others[i]);
    tap_equal(state_of(copy), PARTICIPATION_CLONE_CATCHES_UP, "the voters accept the clone");
    machine_start(m[3]);
    machine_dial(m[4], m[3]);
    machine_dial(copy, m[4]);
    machine_dial(m[3], m[1]);
    machine_dial(m[3], m[2]);
    tap_ok(m[3]->file.outdated, "the replaced original stops");
    tap_ok(!copy->file.outdated, "a spare does not stop the clone that the voters have accepted");
    site_close(site);
}

static void test_writes(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    const unsigned before = m[1]->stores;
    machine_hear(m[1], &m[2]->file, of_three);
    tap_equal(m[1]->stores, before, "a hello from the same start causes no write");
    for (int i = 0; i < 100; i++) {
        machine_stored(m[4], 4)->last_start = ++machine_stored(m[4], 4)->starts;
        machine_hear(m[1], &m[4]->file, of_nonvoter);
    }
    tap_ok(m[1]->stores <= before + 10, "a learner cannot cause a write by each start it claims");
    for (int i = 0; i < 100; i++) {
        machine_stored(m[3], 3)->generation++;
        machine_hear(m[1], &m[3]->file, of_three);
    }
    tap_equal(machine_stored(m[1], 3)->generation, 100, "each generation of a voter is stored");

    tap_ok(!machine_said(m[1], "cannot be written"), "a good write is not reported");
    m[1]->store_error = -ENOSPC;
    machine_stored(m[2], 2)->last_start = machine_stored(m[2], 2)->starts = 5;
    machine_hear(m[1], &m[2]->file, of_three);
    tap_ok(machine_said(m[1], "cannot be written") && !membership_is_stored(m[1]->run.membership),
           "a failed write in the background is reported");
    m[1]->store_error = 0;
    machine_hear(m[1], &m[2]->file, of_three);
    tap_equal(machine_stored(m[1], 2)->starts, 5, "the next hello repeats a failed write");
    site_close(site);
}

static uint64_t key_after_hello(struct machine *machine, const struct machine *speaker)
{
    const struct peer_hello hello = {.from = speaker->id,
                                     .credential = 9,
                                     .learner = cluster_is_learner(&speaker->file),
                                     .carried = describe(speaker, machine->id)};
    struct peer_answer answer = {.refusal = PEER_WELCOME};
    membership_hello(machine->run.membership, "10.0.0.8", &hello, &answer);
    machine_finish_writes(machine);
    return machine->file.keys.items[0].number;
}

static void test_keys(void)
{
    struct site *site = site_open(3, 0, 1);
    struct machine **m = site->machines;
    peer_keys_offer(&m[1]->file.keys, &(struct peer_key){.number = 9});
    machine_start(m[1]);
    tap_equal(key_after_hello(m[1], m[4]), SITE_FIRST_KEY,
              "a learner's hello with an offered key does not put that key into use");
    m[3]->file.number++;
    tap_equal(key_after_hello(m[1], m[3]), SITE_FIRST_KEY,
              "a refused hello with an offered key does not put that key into use");
    tap_equal(key_after_hello(m[1], m[2]), 9, "a voter's hello puts an offered key into use");
    site_close(site);
}

static void test_stopping(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    struct machine *machine = m[1];
    machine_dial(m[4], machine);
    membership_note_stop(machine->run.membership);
    machine->run.events = 0;
    membership_message(machine->run.membership, 4, (struct span){"x", 1});
    machine_hear(machine, &m[2]->file, of_three);
    tap_equal(machine->run.events, 0, "the node of a daemon that stops gets no further message");
    membership_refused(machine->run.membership, 2, PEER_REFUSED_REMOVED, "gone");
    machine_stored(m[2], 1)->starts = machine_stored(m[3], 1)->starts = 9;
    machine_hear(machine, &m[2]->file, of_three);
    machine_hear(machine, &m[3]->file, of_three);
    tap_ok(!machine->file.removed && !machine->file.outdated,
           "a daemon that stops acts on no refusal");
    machine->run.peers.has_ping[2] = false;
    membership_connected(machine->run.membership, 2);
    membership_before_step(machine->run.membership, &(struct node_event){.wall_ms = 99999});
    nodes_pass(site->nodes, 2 * LIMIT_PING_MS);
    tap_ok(!membership_timer(machine->run.membership) && !machine->run.peers.has_ping[2],
           "a daemon that stops sends no ping");
    membership_ping(machine->run.membership, 2, &(struct peer_ping){.offer.number = 9});
    tap_equal(machine->file.keys.count, 1, "a daemon that stops takes no key");
    site_close(site);
}

static void fail(struct machine *machine, bool fenced)
{
    machine_start(machine);
    machine_act(machine, (struct node_action){.type = NODE_ACTION_FAILED,
                                              .failed = {.reason = "broken", .fenced = fenced}});
}

static void test_failures(void)
{
    struct site *site = site_open(3, 0, 1);
    struct machine **m = site->machines;
    fail(m[1], true);
    tap_ok(m[1]->run.exit_code == EXIT_REMOVED && !m[1]->data.is_rolled_back,
           "a voter that is fenced stops, and keeps its log");
    fail(m[4], false);
    tap_ok(m[4]->run.exit_code == EXIT_FAILED && !m[4]->data.is_rolled_back,
           "a learner that fails for another reason stops, and keeps its log");
    machine_start(m[4]);
    machine_act(m[4], (struct node_action){.type = NODE_ACTION_OUTDATED});
    tap_ok(m[4]->data.is_rolled_back && !m[4]->file.outdated,
           "a learner that lacks what it has confirmed rolls back");
    fail(m[4], true);
    tap_ok(!machine_said(m[4], "stopping"), "a fenced learner that starts over reports no failure");
    m[4]->config.takes_over = true;
    machine_start(m[4]);
    tap_equal(membership_open_delay_ms(m[4]->run.membership), 0,
              "a worker that takes over from a rolled-back one connects at once");

    struct node_config config = {.file_inode = 5};
    machine_begin(m[2], MEMBERSHIP_SERVE);
    membership_configure_node(m[2]->run.membership, &config);
    tap_ok(config.file_inode == 5 && membership_open_delay_ms(m[2]->run.membership) == 0,
           "an ordinary start trusts its lock file, and connects at once");
    site_close(site);
}

int main(void)
{
    test_consent();
    test_generation_that_is_not_stored();
    test_learner();
    test_only_voter();
    test_clone_of_learner();
    test_who_stores_generations();
    test_removed_voters();
    test_former_voter_is_spare();
    test_original_returns_to_spare();
    test_writes();
    test_keys();
    test_stopping();
    test_failures();
    return tap_done();
}
