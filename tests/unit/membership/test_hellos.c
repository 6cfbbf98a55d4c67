/*
 * Tests which peers a member accepts when they connect, including cloned and removed nodes, and
 * what a refused node does (rule C15).
 */
#include <errno.h>
#include <string.h>

#include "fs/node/node_internal.h"
#include "fs/state/saving/backup.h"
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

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
    machine = site->machines[4];
    membership_refused(machine->run.membership, PEER_ANYONE, PEER_REFUSED_OUTDATED, "older");
    tap_ok(!machine->run.has_stopped, "a learner does not retire for a member without an id");
    membership_refused(machine->run.membership, PEER_ANYONE, PEER_REFUSED_REMOVED, "gone");
    tap_equal(machine->run.exit_code, EXIT_REMOVED, "any member can tell a learner of its removal");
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

static struct cluster scratch;

static struct span describe(const struct machine *speaker, uint64_t to)
{
    static char said[LIMIT_PEER_CARRIED_BYTES];
    return (struct span){said, cluster_encode_hello(&scratch, &speaker->file, 0, to,
                                                    (struct log_position){0, 0}, said)};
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

static void test_disconnected(void)
{
    struct site *site = site_open_running(3, 0, 0);
    membership_disconnected(site->machines[1]->run.membership, 2);
    tap_ok(machine_stepped(site->machines[1], NODE_EVENT_DISCONNECTED),
           "the node is told when a peer's connection ends");
    site_close(site);
}

static void test_writes(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    const unsigned before = m[1]->stores;
    machine_hear(m[1], &m[2]->file);
    tap_equal(m[1]->stores, before, "a hello causes no write");
    tap_ok(!machine_said(m[1], "cannot be written"), "a good write is not reported");
    m[1]->store_error = -ENOSPC;
    membership_ping(
        m[1]->run.membership, 2,
        &(struct peer_ping){.contacts = {{9, 109, "10.0.0.9:7101"}}, .contacts_count = 1});
    machine_end_turn(m[1]);
    tap_ok(machine_said(m[1], "cannot be written") && !membership_is_stored(m[1]->run.membership),
           "a failed write in the background is reported");
    m[1]->store_error = 0;
    machine_hear(m[1], &m[4]->file);
    tap_ok(!cluster_member(&m[1]->file, 9), "a learner's hello does not repeat a failed write");
    machine_hear(m[1], &m[2]->file);
    tap_ok(cluster_member(&m[1]->file, 9), "a voter's hello repeats a failed write");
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
    machine_hear(machine, &m[2]->file);
    tap_equal(machine->run.events, 0, "the node of a daemon that stops gets no further message");
    membership_refused(machine->run.membership, 2, PEER_REFUSED_REMOVED, "gone");
    membership_refused(machine->run.membership, 2, PEER_REFUSED_OUTDATED, "older");
    machine_finish_writes(machine);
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

/* Starts a copy of a whole machine, which cannot tell that it is one. The original keeps running.
 */
static struct machine *start_twin(struct site *site, uint64_t id)
{
    struct machine *twin = site_clone(site->machines[id]);
    twin->data.is_clone = false;
    machine_start(twin);
    machine_cut(site->machines[id]);
    site_connect(site);
    return twin;
}

static int count_refusals(struct machine *from, struct machine *to, int hellos)
{
    int refusals = 0;
    for (int i = 0; i < hellos; i++)
        refusals += machine_dial(from, to) == PEER_REFUSED_CLONE;
    return refusals;
}

static void test_twin_beside_original(uint64_t id, const char *what)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    struct machine *twin = start_twin(site, id);
    tap_ok(count_refusals(twin, m[1], LIMIT_CLONE_REFUSALS - 1) == LIMIT_CLONE_REFUSALS - 1 &&
               !twin->run.has_stopped,
           "the twin of a connected %s is refused, and keeps trying", what);
    tap_ok(!machine_sends(twin, 2, RAFT_MESSAGE_APPEND_REPLY),
           "the refused twin of a %s sends nothing to other members", what);
    machine_dial(twin, m[1]);
    tap_ok(twin->file.outdated && membership_starts_over(twin->run.membership),
           "the twin of a %s retires at the last refusal", what);
    tap_equal(machine_dial(m[id], m[1]), PEER_WELCOME, "the original %s may connect a second time",
              what);
    site_close(site);
}

static void test_twin_during_stop(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    struct machine *twin = start_twin(site, 3);
    const struct peer_ping ping = {.key = SITE_FIRST_KEY, .newest_key = SITE_FIRST_KEY};
    membership_note_stop(m[1]->run.membership);
    nodes_run(site->nodes, 2 * LIMIT_SILENT_MS);
    membership_ping(m[1]->run.membership, 3, &ping);
    tap_equal(machine_dial(twin, m[1]), PEER_REFUSED_CLONE,
              "a daemon that is slow to stop still refuses the twin of a running member");
    site_close(site);
}

static void test_quick_reboot(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    struct machine *rebooted = start_twin(site, 3);
    tap_ok(!is_taken_for_clone(m[1], 3), "a voter that reconnects in the same boot is no clone");
    count_refusals(rebooted, m[1], 1);
    m[3]->is_mute = true;
    site_run(site, LIMIT_SILENT_MS + LIMIT_PING_MS);
    tap_ok(machine_sends(rebooted, 2, RAFT_MESSAGE_VOTE),
           "one refusal silences a node only for a while");
    tap_equal(machine_dial(rebooted, m[1]), PEER_WELCOME,
              "another boot is accepted once the old connection is silent");
    tap_ok(is_taken_for_clone(m[1], 3), "the node is told that another boot may be a clone");

    count_refusals(m[3], m[1], LIMIT_CLONE_REFUSALS - 1);
    machine_cut(rebooted);
    tap_ok(machine_dial(m[3], m[1]) == PEER_WELCOME && machine_sends(m[3], 2, RAFT_MESSAGE_VOTE),
           "another boot takes part at once when the old connection is closed");
    membership_refused(m[3]->run.membership, 1, PEER_REFUSED_CLONE, "still runs");
    tap_ok(!m[3]->run.has_stopped, "a welcome resets the count of refusals");
    site_close(site);
}

static void test_harmless_refusals(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine *voter = site->machines[1];
    for (int i = 0; i < LIMIT_CLONE_REFUSALS; i++)
        membership_refused(voter->run.membership, 4, PEER_REFUSED_CLONE, "so it says");
    membership_refused(voter->run.membership, 4, PEER_REFUSED_OUTDATED, "so it says");
    tap_ok(machine_sends(voter, 2, RAFT_MESSAGE_VOTE),
           "a learner can neither retire nor silence a voter");
    membership_refused(voter->run.membership, 3, PEER_REFUSED_VERSION, "too old");
    tap_ok(machine_sends(voter, 2, RAFT_MESSAGE_VOTE),
           "a refusal for another reason silences no voter");
    site_close(site);
}

/* Release 0.11.0 sends no boot, and has given copies a higher generation than their originals. */
static void test_older_release(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    tap_ok(machine_hear(m[1], &m[2]->file) == PEER_WELCOME &&
               machine_dial(m[2], m[1]) == PEER_WELCOME,
           "a connected member may change to a release that names no boot, and back");
    machine_stored(m[3], 3)->generation = 5;
    machine_hear(m[1], &m[3]->file);
    tap_ok(machine_dial(m[3], m[1]) == PEER_REFUSED_OUTDATED && m[3]->file.outdated,
           "an original retires if its copy has a higher generation");
    site_close(site);
}

/* Node 1 has been recovered, and its log counts the ids up to 9 as used. */
static void test_after_recovery(void)
{
    struct site *former = site_open_running(3, 0, 0);
    struct site *site = site_open(1, 0, 0);
    struct machine *survivor = site->machines[1];
    struct peer_hello hello = {.from = 2, .to = 1};
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    survivor->file.number++;
    machine_start(survivor);
    membership_make_hello(former->machines[2]->run.membership, &hello);
    membership_unknown_peer(survivor->run.membership, "10.0.0.2", &hello, &answer);
    tap_equal(answer.refusal, PEER_REFUSED_UNKNOWN,
              "a node of another cluster with an unused id is only refused");
    backup_skip_members(nodes_at(site->nodes, 1)->node->table, 9);
    membership_unknown_peer(survivor->run.membership, "10.0.0.2", &hello, &answer);
    tap_equal(answer.refusal, PEER_REFUSED_REMOVED,
              "a member from before a recovery is told of its removal");
    site_close(site);
    site_close(former);
}

static enum peer_refusal dial_with(struct machine *from, struct node_config config)
{
    config.boot_id[0] = from->boot;
    membership_configure_node(from->run.membership, &config);
    return machine_dial(from, from->site->machines[1]);
}

static void test_containers(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *twin = start_twin(site, 3);
    twin->boot = site->machines[3]->boot;
    tap_equal(dial_with(twin, (struct node_config){.pid_namespace = 5}), PEER_REFUSED_CLONE,
              "a twin in another container of the same host is refused");
    tap_equal(dial_with(twin, (struct node_config){.file_device = 5}), PEER_REFUSED_CLONE,
              "a twin on another volume of the same host is refused");
    tap_equal(dial_with(twin, (struct node_config){.id = 0}), PEER_WELCOME,
              "a daemon that restarts in the same place is accepted");
    site_close(site);
}

static void refuse_as_clone(struct machine *machine, int times)
{
    for (int i = 0; i < times; i++)
        membership_refused(machine->run.membership, 2, PEER_REFUSED_CLONE, "still runs");
}

/* The twin has reached one peer first. The original may have holders, so it must give way last. */
static void test_refused_original(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *original = site->machines[1];
    machine_act(original, (struct node_action){.type = NODE_ACTION_READY});
    refuse_as_clone(original, LIMIT_CLONE_REFUSALS);
    tap_ok(machine_sends(original, 3, RAFT_MESSAGE_VOTE),
           "a voter with a session outlasts the refusals that retire its twin");
    refuse_as_clone(original, LIMIT_CLONE_REFUSALS);
    tap_ok(membership_starts_over(original->run.membership),
           "a voter with a session retires after twice as many refusals");
    site_close(site);
}

static void test_refused_sole_voter(void)
{
    struct site *site = site_open_running(1, 1, 0);
    struct machine *voter = site->machines[1];
    machine_start(voter);
    refuse_as_clone(voter, 1);
    nodes_pass(site->nodes, LIMIT_SILENT_MS + 3 * NODES_ELECTION_MS);
    tap_ok(membership_awaits_peers(voter->run.membership),
           "a sole voter that its spare has refused as a clone does not serve after a timeout");
    site_close(site);
}

int main(void)
{
    test_removal();
    test_moves();
    test_clone_of_learner();
    test_disconnected();
    test_writes();
    test_keys();
    test_stopping();
    test_twin_beside_original(3, "voter");
    test_twin_beside_original(4, "learner");
    test_twin_during_stop();
    test_quick_reboot();
    test_harmless_refusals();
    test_older_release();
    test_after_recovery();
    test_containers();
    test_refused_original();
    test_refused_sole_voter();
    return tap_done();
}
