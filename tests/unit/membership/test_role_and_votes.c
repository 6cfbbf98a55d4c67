/*
 * Tests the messages that report a new member's role and the state of the voters to the operator,
 * and how long a starting daemon waits for them. See fs/membership/report_role.c and
 * fs/membership/report_votes.c.
 */
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { ROLE_WAIT_MS = 5000, CATCH_UP_WAIT_MS = 60000, STEP_MS = 100 };

/* Returns a machine that has just joined as the last member of the site. */
static struct machine *join_last(struct site *site, uint32_t election_ms)
{
    static const char *const hosts[] = {"10.0.0.1", NULL};
    static char carried[LIMIT_PEER_CARRIED_BYTES];
    struct machine *machine = site_add(site);
    struct cluster *offered = &site->machines[site->members_count]->file;
    struct node_config config = {.id = 0};
    machine->id = offered->id;
    machine_invite(machine, hosts);
    machine_begin(machine, MEMBERSHIP_SERVE);
    offered->members[offered->members_count - 1].identity = machine->data.identity;
    offered->settings.election_ms = election_ms;
    const struct peer_welcome welcome = {
        .from = 1, .carried = {carried, cluster_encode(offered, carried, sizeof carried)}};
    membership_welcomed(machine->run.membership, PEER_JOINING, &welcome);
    membership_continue(machine->run.membership);
    membership_configure_node(machine->run.membership, &config);
    membership_attach(machine->run.membership, nodes_at(site->nodes, (uint32_t)machine->id)->node);
    return machine;
}

/* Returns how long the start waits, but twice the longest wait at most. */
static uint64_t wait_for_role(const struct machine *machine)
{
    uint64_t ms = 0;
    for (; ms < 2 * (uint64_t)CATCH_UP_WAIT_MS && membership_awaits_role(machine->run.membership);
         ms += STEP_MS)
        nodes_pass(machine->site->nodes, STEP_MS);
    return ms;
}

static const struct {
    const char *label;
    uint32_t voters;
    uint32_t others;
    struct member_view self;
    struct member_view second; /* the record of node 2, unless that is this node */
    uint64_t waits_ms;
    const char *says;
} roles[] = {
    {"a voter reports its vote at once", 3, 0, .says = "one of 3 voters, of which 1 may fail"},
    {"one of an even number of voters waits for the next", 2, 0, .waits_ms = ROLE_WAIT_MS,
     .says = "one of 2 voters"},
    {"a learner reports at once", 2, 1, {.learner = true}, .says = "does not vote"},
    {"a single spare reports at once", 1, 1, .says = "when one more node joins"},
    {"one of two spares waits for its vote", 1, 2, .waits_ms = ROLE_WAIT_MS, .says = "has joined"},
    {"a spare expects no vote because of a learner", 1, 2, .second.learner = true,
     .says = "has joined"},
    {"a spare expects no vote because of a member that leaves", 1, 2, .second.leaves = true,
     .says = "has joined"},
    {"a spare expects no vote because of a member that stops", 1, 2, .second.stops = true,
     .says = "has joined"},
    {"a spare waits for the vote of a voter that leaves", 3, 2, .second.leaves = true,
     .waits_ms = ROLE_WAIT_MS, .says = "has joined"},
    {"a successor waits for the member that it replaces",
     3,
     1,
     {.replaces = 2},
     {.name = "old"},
     ROLE_WAIT_MS,
     "takes the place of old"},
};

static void test_roles(void)
{
    for (size_t i = 0; i < sizeof roles / sizeof *roles; i++) {
        struct site *site = site_open(roles[i].voters, roles[i].others, 0);
        const struct machine *machine = join_last(site, NODES_ELECTION_MS);
        for (uint64_t id = 1; id <= machine->id; id++) {
            struct member_view *record = machine_record(machine, id);
            if (id == machine->id || id == 2)
                *record = id == machine->id ? roles[i].self : roles[i].second;
            record->id = id;
        }
        strcpy(machine_record(machine, machine->id)->name, "new");
        tap_ok(wait_for_role(machine) == roles[i].waits_ms && machine_said(machine, roles[i].says),
               "%s", roles[i].label);
        site_close(site);
    }
}

/* The nodes of this site have not heard from a leader. */
static struct site *open_leaderless(void)
{
    struct site *site = site_open(1, 1, 0);
    nodes_close(site->nodes);
    site->nodes = nodes_open(1, 1, NODES_TTL_MS);
    return site;
}

static void test_waits(void)
{
    static const uint32_t elections_ms[] = {NODES_ELECTION_MS, 4000, 40000};
    static const uint64_t waits_ms[] = {ROLE_WAIT_MS, 8000, CATCH_UP_WAIT_MS};
    for (size_t i = 0; i < sizeof waits_ms / sizeof *waits_ms; i++) {
        const struct machine *machine = join_last(open_leaderless(), elections_ms[i]);
        tap_ok(wait_for_role(machine) == waits_ms[i] && machine_said(machine, "not heard from a"),
               "without a leader, a start waits for %u ms if elections take %u ms",
               (unsigned)waits_ms[i], (unsigned)elections_ms[i]);
        site_close(machine->site);
    }

    struct machine *machine = join_last(site_open(1, 1, 0), NODES_ELECTION_MS);
    machine_record(machine, 1);
    tap_ok(wait_for_role(machine) == CATCH_UP_WAIT_MS && machine_said(machine, "still catching up"),
           "a start waits a minute for a leader that brings it up to date");
    machine->run.log[0] = '\0';
    tap_ok(wait_for_role(machine) == 0 && !machine->run.log[0], "a role is reported once");
    machine_start(machine);
    tap_ok(wait_for_role(machine) == 0 && !machine->run.log[0], "a later start reports no role");
    site_close(machine->site);

    machine = join_last(site_open(2, 0, 0), NODES_ELECTION_MS);
    membership_awaits_role(machine->run.membership);
    nodes_pass(machine->site->nodes, 2 * (uint64_t)ROLE_WAIT_MS);
    strcpy(machine_record(machine, 2)->name, "new");
    machine_record(machine, 1);
    tap_equal(wait_for_role(machine), ROLE_WAIT_MS, "the wait for a vote begins with the name");
    site_close(machine->site);

    machine = join_last(site_open(1, 1, 0), NODES_ELECTION_MS);
    membership_note_stop(machine->run.membership);
    tap_ok(wait_for_role(machine) == 0 && !machine->run.log[0],
           "a daemon that stops neither waits for its role nor reports it");
    site_close(machine->site);
}

static const char voters[] = "1 (10.0.0.1:7101), 2 (10.0.0.2:7101), 3 (10.0.0.3:7101)";

static bool says_within(struct machine *machine, const char *words, uint64_t ms)
{
    machine->run.log[0] = '\0';
    site_run(machine->site, ms);
    return machine_said(machine, words);
}

static void test_majority(void)
{
    static const char warning[] = "no lock is granted until 2 of these voters are up";
    struct site *site = site_open_running(3, 1, 0);
    struct machine *machine = site->machines[3];
    site_run(site, 2 * (uint64_t)LIMIT_SILENT_MS);
    tap_ok(!machine_said(machine, "voters"), "a healthy cluster says nothing of its voters");
    nodes_cut(site->nodes, 3);
    for (size_t i = 0; i < NODES_MAX; i++)
        nodes_at(site->nodes, 3)->peers[i].up = false;
    tap_ok(!says_within(machine, warning, LIMIT_SILENT_MS - LIMIT_PING_MS),
           "a short loss of the majority is not reported");
    tap_ok(says_within(machine, warning, LIMIT_SILENT_MS) && machine_said(machine, voters) &&
               !machine_said(machine, "10.0.0.4"),
           "a node without a majority names the voters");
    tap_ok(!says_within(machine, warning, 2 * (uint64_t)LIMIT_SILENT_MS),
           "the loss of the majority is reported once");
    machine_start(machine);
    tap_ok(!says_within(machine, warning, LIMIT_SILENT_MS) &&
               says_within(machine, warning, LIMIT_SILENT_MS),
           "a node that starts without a majority gives the voters some time");
    site_close(site);
}

static bool reports_votes(struct machine *machine)
{
    machine->run.log[0] = '\0';
    membership_note_drain(machine->run.membership);
    membership_report_votes(machine->run.membership);
    return machine->run.log[0] != '\0';
}

/* The member leaves, and the spare gets its vote. */
static void remove_vote(struct site *site, uint64_t id)
{
    const struct command leave = {.type = COMMAND_LEAVE, .member.id = id};
    site->machines[id]->is_mute = true;
    for (size_t i = 0; i < site->members_count; i++) {
        struct node_io_peer *peer = &nodes_at(site->nodes, 1)->peers[i];
        peer->identity = 100 + peer->id;
        peer->address = site->machines[peer->id]->file.listen;
    }
    site_run(site, LIMIT_PING_MS);
    nodes_event(site->nodes, 1,
                &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &leave});
    site_run(site, 2 * (uint64_t)LIMIT_SILENT_MS);
}

static void test_votes(void)
{
    struct site *site = site_open_running(3, 1, 0);
    struct machine *machine = site->machines[2];
    tap_ok(reports_votes(machine) && machine_said(machine, "keeps its vote") &&
               machine_said(machine, voters),
           "a voter that stops says where the votes are");
    tap_ok(!reports_votes(site->machines[4]), "a spare that stops says nothing of votes");
    membership_refused(site->machines[3]->run.membership, 1, PEER_REFUSED_REMOVED, "");
    tap_ok(!reports_votes(site->machines[3]), "a removed voter says nothing of votes");
    site_close(site);

    site = site_open_running(3, 1, 0);
    machine = site->machines[2];
    membership_note_drain(machine->run.membership);
    remove_vote(site, 2);
    tap_ok(machine_said(site->machines[1], "the voters are now 1 (10.0.0.1:7101), 3 (10.0.0.3:"),
           "a change of the voters is reported");
    /* A node that leaves need not get the last entry, so the leader stands in for it. */
    membership_attach(machine->run.membership, nodes_at(site->nodes, 1)->node);
    tap_ok(reports_votes(machine) && machine_said(machine, "has handed its vote over"),
           "a voter that has given its vote away during its drain says so");
    site_close(site);

    site = site_open_running(1, 0, 0);
    tap_ok(!reports_votes(site->machines[1]), "a node that is alone says nothing of votes");
    site_close(site);
}

int main(void)
{
    test_roles();
    test_waits();
    test_majority();
    test_votes();
    return tap_done();
}
