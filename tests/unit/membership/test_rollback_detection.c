/*
 * Members record each other's log positions in order to detect a disk that was rolled back
 * (fs/membership/rollback_detection.c). These tests check who records whose position, when the
 * record is written to disk, and who retires.
 */
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { VOTER = 2, LEARNER = 4, TERM = 2000000000 /* later than the time of the tests */ };

static void report(struct machine *machine, uint64_t from, uint64_t index, uint64_t term)
{
    const struct peer_ping ping = {
        .key = SITE_FIRST_KEY, .newest_key = SITE_FIRST_KEY, .progress = {index, term}};
    membership_ping(machine->run.membership, from, &ping);
    machine_end_turn(machine);
}

static uint64_t index_known(const struct machine *machine, uint64_t of)
{
    return cluster_member(machine_cluster(machine), of)->progress.index;
}

static void test_pings(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    site_run(site, 2 * LIMIT_PING_MS);
    tap_ok(m[1]->run.peers.pings[VOTER].progress.index &&
               !m[1]->run.peers.pings[LEARNER].progress.index,
           "a voter reports its progress to voters, and not to learners");
    report(m[1], VOTER, 500, TERM);
    report(m[1], VOTER, 900, TERM - 1);
    tap_equal(index_known(m[1], VOTER), 500, "more entries of an older term are no progress");
    report(m[1], VOTER, 400, TERM + 1);
    tap_equal(index_known(m[1], VOTER), 400, "fewer entries of a later term are progress");
    report(m[1], LEARNER, 500, TERM);
    tap_equal(index_known(m[1], LEARNER), 0, "a learner's progress is not kept");
    report(m[LEARNER], 1, 500, TERM);
    tap_equal(index_known(m[LEARNER], 1), 0, "a learner keeps no progress");
    site_run(site, LIMIT_POSITION_STORE_MS + 2 * LIMIT_PING_MS);
    tap_equal(machine_stored(m[1], VOTER)->progress.index, 400, "progress is stored in time");

    report(m[1], VOTER, 401, TERM + 1);
    const unsigned stores = m[1]->stores;
    site_run(site, 2 * LIMIT_PING_MS);
    tap_equal(m[1]->stores, stores, "the progress of a member that is there can wait");
    machine_cut(m[VOTER]);
    site_run(site, LIMIT_SILENT_MS + 2 * LIMIT_PING_MS);
    tap_equal(machine_stored(m[1], VOTER)->progress.index, 401,
              "the progress of a member that is away is stored soon");
    site_close(site);
}

static bool sends_session(struct machine *machine, uint64_t to)
{
    const unsigned before = machine->run.peers.session_messages;
    machine_act(machine, (struct node_action){.type = NODE_ACTION_SEND_SESSION,
                                              .send_session = {to, {"x", 1}}});
    return machine->run.peers.session_messages > before;
}

/* The members 1 to 3 are voters, 4 is a spare, and 5 is a learner. */
static const struct {
    const char *label;
    uint64_t hearer;
    uint64_t recorder;
    uint64_t lacks;
    bool is_welcome;
    bool retires;
} hellos[] = {
    {"a voter that has the recorded entry runs on", 1, 2, 0, false, false},
    {"one voter's hello retires a voter that lacks an entry", 1, 2, 1, false, true},
    {"one voter's welcome retires a voter that lacks an entry", 1, 2, 1, true, true},
    {"a spare retires a voter that lacks an entry", 1, 4, 1, false, true},
    {"a voter retires a spare that lacks an entry", 4, 1, 1, false, true},
    {"a learner cannot make a voter believe that it was rolled back", 1, 5, 1, false, false},
    {"a learner that lacks an entry runs on", 5, 1, 1, true, false},
};

static void test_hellos(void)
{
    for (size_t i = 0; i < sizeof hellos / sizeof *hellos; i++) {
        struct site *site = site_open_running(3, 1, 1);
        struct machine *hearer = site->machines[hellos[i].hearer];
        struct machine *recorder = site->machines[hellos[i].recorder];
        struct log_position *recorded = &machine_stored(recorder, hearer->id)->progress;
        *recorded = node_get_progress(nodes_at(site->nodes, 1)->node);
        recorded->index += hellos[i].lacks;
        if (hellos[i].is_welcome)
            machine_hear_welcome(hearer, &recorder->file);
        else
            machine_hear(hearer, &recorder->file);
        tap_equal(hearer->file.outdated, hellos[i].retires, "%s", hellos[i].label);
        site_close(site);
    }
}

/* Only the timer runs, as on a node that is cut off and gets no events. */
static void test_position_without_events(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *machine = site->machines[1];
    site_run(site, 2 * LIMIT_PING_MS);
    report(machine, VOTER, 500, TERM);
    nodes_run(site->nodes, LIMIT_SILENT_MS + LIMIT_PING_MS);
    membership_timer(machine->run.membership);
    machine_finish_writes(machine);
    tap_equal(machine_stored(machine, VOTER)->progress.index, 500,
              "the first timer after a member has gone down stores its position");
    site_close(site);
}

static void test_silence(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    tap_ok(m[LEARNER]->run.node_config.never_votes && !m[VOTER]->run.node_config.never_votes,
           "only a learner's node may lose entries");
    report(m[1], VOTER, 500, TERM);
    m[VOTER]->disk_hangs = true;
    tap_equal(machine_dial(m[1], m[VOTER]), PEER_REFUSED_CLUSTER,
              "a voter refuses the hello that retires it");
    tap_ok(!machine_sends(m[VOTER], 3, RAFT_MESSAGE_VOTE_REPLY) && !sends_session(m[VOTER], 3) &&
               machine_dial(m[3], m[VOTER]) == PEER_REFUSED_CLUSTER,
           "a retired voter sends nothing and accepts nobody, even before that is stored");
    site_close(site);
}

static uint64_t index_in_hello(const struct machine *from, uint64_t to)
{
    static struct cluster said;
    struct peer_hello hello = {.from = from->id, .to = to};
    membership_make_hello(from->run.membership, &hello);
    return cluster_decode(hello.carried, &said) ? cluster_member(&said, to)->progress.index
                                                : UINT64_MAX;
}

static void test_position_of_sole_voter(void)
{
    struct site *site = site_open(1, 2, 0);
    struct machine *spare = site->machines[3];
    machine_start(spare);
    tap_equal(index_in_hello(spare, 1), node_get_progress(nodes_at(site->nodes, 3)->node).index,
              "a spare expects a sole voter to have all committed entries");
    tap_equal(index_in_hello(spare, 2), 0,
              "a spare expects of another spare only what it has reported");
    report(spare, 1, 500, TERM);
    tap_equal(index_in_hello(spare, 1), 500,
              "a spare that lags expects what the sole voter has reported");
    site_close(site);
    site = site_open(2, 1, 0);
    machine_start(site->machines[3]);
    tap_equal(index_in_hello(site->machines[3], 1), 0,
              "a spare expects of one of several voters only what it has reported");
    site_close(site);
}

static bool awaits(const struct machine *machine)
{
    return membership_awaits_peers(machine->run.membership);
}

static void test_wait_for_spares(void)
{
    struct site *site = site_open_running(1, 2, 1);
    struct machine **m = site->machines;
    machine_start(m[1]);
    machine_dial(m[1], m[3]);
    tap_ok(awaits(m[1]) && !machine_sends(m[1], 3, RAFT_MESSAGE_APPEND) && !sends_session(m[1], 3),
           "a sole voter sends nothing while one spare has not answered");
    machine_dial(m[1], m[2]);
    tap_ok(!awaits(m[1]) && machine_sends(m[1], 3, RAFT_MESSAGE_APPEND) && sends_session(m[1], 3),
           "a sole voter serves when its spares have answered, without waiting for learners");
    machine_start(m[1]);
    nodes_pass(site->nodes, 3 * NODES_ELECTION_MS - 1);
    tap_ok(awaits(m[1]), "a sole voter gives its spares three election timeouts");
    nodes_pass(site->nodes, 1);
    tap_ok(!awaits(m[1]), "a sole voter then serves without the spares that are down");
    m[1]->config.takes_over = true;
    machine_start(m[1]);
    tap_ok(!awaits(m[1]), "a live restart waits for no spare");
    machine_start(m[2]);
    tap_ok(!awaits(m[2]), "a node that is not the sole voter waits for nobody");
    site_close(site);
}

int main(void)
{
    test_pings();
    test_hellos();
    test_position_without_events();
    test_silence();
    test_position_of_sole_voter();
    test_wait_for_spares();
    return tap_done();
}
