/*
 * Tests what a member sends to a node that asks to join the cluster, and when it refuses. The code
 * under test is fs/membership/admit.c.
 */
#include <string.h>

#include "fs/base/report_limit.h"
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { JOIN_TOKEN = 5, NEW_ID = 9 };

static struct cluster given;
static struct cluster scratch;
static bool has_reason; /* the last answer */

/* The node with the identity of the member `id` asks to join. A welcome is decoded into `given`. */
static enum peer_refusal knock(const struct machine *member, uint64_t id, const char *address,
                               bool was_reached)
{
    const struct peer_hello hello = {.from = PEER_JOINING,
                                     .to = PEER_JOINING,
                                     .credential = JOIN_TOKEN,
                                     .identity = 100 + id,
                                     .was_reached = was_reached,
                                     .carried = {address, strlen(address)}};
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    membership_unknown_peer(member->run.membership, "10.0.0.8", &hello, &answer);
    has_reason = answer.reason[0] != '\0';
    if (answer.refusal == PEER_WELCOME && !cluster_decode(answer.welcome.carried, &given))
        return PEER_REFUSED_CLUSTER;
    return answer.refusal;
}

static enum peer_refusal join(const struct machine *member, uint64_t id)
{
    return knock(member, id, "10.0.0.8:7101", true);
}

/* Gives the node `id` the record of one that has joined. */
static struct member_view *admitted(const struct machine *member, uint64_t id)
{
    struct member_view *record = machine_record(member, id);
    record->join_token = JOIN_TOKEN;
    return record;
}

static bool refuse_key(const struct peer_key *key, uint64_t id, struct peer_key *ret_key)
{
    (void)id;
    *ret_key = *key;
    return false;
}

static void test_welcome(void)
{
    struct site *site = site_open_running(3, 2, 0);
    struct machine *spare = site->machines[5];
    struct member_view *record = admitted(spare, NEW_ID);
    tap_ok(join(spare, NEW_ID) == PEER_WELCOME && given.members_count == 5 &&
               given.members[2].id == 3 && given.members[3].id == 5 && given.id == NEW_ID,
           "a welcome lists the voters, its sender and the new member, and no other spare");
    tap_equal(knock(spare, NEW_ID, "10.0.0.8:7101", false), PEER_REFUSED_UNREACHED,
              "a node that has a record gets no key before a probe has reached it");
    strcpy(spare->run.probed, "none");
    tap_ok(knock(spare, NEW_ID, "", true) == PEER_REFUSED_UNREACHED &&
               strcmp(spare->run.probed, "none") == 0,
           "a node that may vote and names no address gets neither a key nor a probe");

    record->learner = true;
    tap_ok(knock(spare, NEW_ID, "10.6.6.6:1", false) == PEER_WELCOME &&
               machine_said(spare, "from 10.0.0.8\n"),
           "a learner is known by the host from which it connects, whatever it says");
    spare->io.derive_learner_key = refuse_key;
    tap_equal(join(spare, NEW_ID), PEER_REFUSED_YET,
              "a learner whose key cannot be derived gets no key");
    site_close(site);
}

/* Node 6 asks again, at a member that has joined after it. */
static void test_later_member(void)
{
    struct site *site = site_open(3, 1, 0);
    struct machine *spare = site->machines[4];
    machine_stored(spare, 4)->id = spare->file.id = 7;
    machine_start(spare);
    admitted(spare, 6);
    tap_ok(join(spare, 6) == PEER_WELCOME && !cluster_member(&given, 7),
           "a welcome is valid even if its sender has joined later");
    site_close(site);
}

static void test_unfit_member(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *member = site->machines[2];
    nodes_event(site->nodes, 3, &(struct node_event){.type = NODE_EVENT_DRAIN});
    admitted(site->machines[3], NEW_ID);
    tap_equal(join(site->machines[3], NEW_ID), PEER_REFUSED_YET,
              "a member whose lock table may be out of date admits nobody");
    admitted(member, NEW_ID);
    membership_note_stop(member->run.membership);
    tap_equal(join(member, NEW_ID), PEER_REFUSED_YET, "a member that stops admits nobody");
    tap_ok(has_reason, "a member that cannot admit says why, so that the node asks another");
    site_close(site);

    site = site_open_running(1, 0, 0);
    const struct command invite = {
        .type = COMMAND_INVITE,
        .invite = {.number = JOIN_TOKEN, .uses = 1, .valid_ms = JOIN_TOKEN_FOR_EVER}};
    nodes_event(site->nodes, 1,
                &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &invite});
    site_run(site, 100);
    tap_equal(join(site->machines[1], NEW_ID), PEER_REFUSED_YET,
              "a first node that has no record of itself yet lets a new node wait");
    site_close(site);
}

/* Node 1 is given each kind of evidence that a member has run before, one kind at a time. */
static void test_lost_data(void)
{
    struct site *site = site_open(3, 1, 0);
    struct machine *member = site->machines[1];
    struct cluster *file = &member->file;
    nodes_close(site->nodes);
    site->nodes = nodes_open(3, 1, NODES_TTL_MS);
    nodes_crash(site->nodes, 3, true);
    nodes_lead(site->nodes, 1);
    for (uint64_t id = 5; id <= 7; id++)
        file->members[file->members_count++] =
            (struct cluster_member){.id = id, .identity = 100 + id, .address = "10.0.0.9:7101"};
    machine_start(member);
    for (uint64_t id = 3; id <= 7; id++)
        admitted(member, id);
    strcpy(machine_record(member, 6)->name, "web6");
    tap_equal(join(member, 3), PEER_REFUSED_JOIN_TOKEN, "a voter does not join again");
    tap_equal(join(member, 4), PEER_REFUSED_JOIN_TOKEN,
              "a member with a session does not join again");
    tap_equal(join(member, 6), PEER_REFUSED_JOIN_TOKEN, "a member with a name does not join again");
    tap_equal(join(member, 7), PEER_WELCOME, "a known member that has never run may ask again");
    site_close(site);
}

static void test_repeated_requests(void)
{
    struct site *site = site_open_running(1, 0, 0);
    struct machine *member = site->machines[1];
    unsigned messages = 0;
    admitted(member, NEW_ID);
    admitted(member, NEW_ID + 1);
    for (int i = 0; i < 3 * REPORT_LIMIT_BURST; i++) {
        member->run.log[0] = '\0';
        join(member, NEW_ID);
        messages += machine_said(member, "joins the cluster");
    }
    tap_equal(messages, 1 + REPORT_LIMIT_BURST, "a node that asks again cannot flood the journal");
    join(member, NEW_ID + 1);
    tap_ok(machine_said(member, "node 10 joins"), "a flood does not hide the next new member");
    site_close(site);
}

/* A member that `machine` does not know describes itself. Returns what is stored of it. */
static const struct cluster_member *meet(const struct machine *machine, uint64_t id, bool learner,
                                         uint32_t ttl_ms)
{
    static char carried[LIMIT_PEER_CARRIED_BYTES];
    cluster_copy(&given, &machine->file);
    given.id = id;
    given.settings.ttl_ms = ttl_ms;
    strcpy(given.listen, "10.6.6.6:1");
    given.members[given.members_count++] = (struct cluster_member){
        .id = id, .identity = 666, .learner = learner, .address = "10.6.6.6:1"};
    const size_t len =
        cluster_encode_hello(&scratch, &given, 0, 1, (struct log_position){0, 0}, carried);
    const struct peer_hello hello = {
        .from = id, .to = 1, .learner = learner, .carried = {carried, len}};
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    membership_unknown_peer(machine->run.membership, "10.0.0.8", &hello, &answer);
    return cluster_member(machine_cluster(machine), id);
}

static void test_unknown_peers(void)
{
    struct site *site = site_open_running(1, 0, 0);
    const struct machine *member = site->machines[1];
    machine_record(member, NEW_ID);
    const struct cluster_member *stored = meet(member, NEW_ID, true, NODES_TTL_MS);
    tap_ok(stored && stored->identity == 100 + NEW_ID,
           "the identity in a record counts more than what an unknown peer says");
    tap_ok(stored && strcmp(stored->address, "10.0.0.8") == 0,
           "an unknown learner is stored with the host from which it connects");
    stored = meet(member, NEW_ID + 1, false, NODES_TTL_MS);
    tap_ok(stored && stored->identity == 666 && strcmp(stored->address, "10.6.6.6:1") == 0,
           "a member without a record is stored as it describes itself");
    tap_ok(!meet(member, NEW_ID + 2, false, 0),
           "an unknown peer with invalid settings is not stored");
    membership_note_stop(member->run.membership);
    tap_ok(!meet(member, NEW_ID + 3, false, NODES_TTL_MS),
           "a member that stops stores no unknown peer");
    site_close(site);
}

int main(void)
{
    test_welcome();
    test_later_member();
    test_unfit_member();
    test_lost_data();
    test_repeated_requests();
    test_unknown_peers();
    return tap_done();
}
