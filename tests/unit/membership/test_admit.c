/*
 * Tests, one at a time, the conditions under which a member refuses an unknown node, a hello (the
 * first message on a connection) or a repeated request to join.
 */
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { JOIN_TOKEN = 5, IDENTITY = 999, NEW_ID = 9 };

static struct cluster speaker;
static struct cluster scratch;
static char carried[LIMIT_PEER_CARRIED_BYTES];

static void invite(struct site *site, uint64_t number)
{
    const struct command command = {
        .type = COMMAND_INVITE,
        .invite = {.number = number, .uses = 1, .valid_ms = JOIN_TOKEN_FOR_EVER}};
    nodes_event(
        site->nodes, 1,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    site_run(site, 100);
}

static struct site *open_site(void)
{
    struct site *site = site_open_running(1, 0, 0);
    nodes_at(site->nodes, 1)->peers[0] =
        (struct node_io_peer){.id = 1, .up = true, .identity = 101, .address = "10.0.0.1:7101"};
    site_run(site, LIMIT_PING_MS);
    invite(site, JOIN_TOKEN);
    invite(site, JOIN_TOKEN + 2);
    return site;
}

static enum peer_refusal hear(struct site *site, struct peer_hello hello)
{
    struct peer_answer answer = {.refusal = PEER_REFUSED_UNKNOWN};
    membership_unknown_peer(site->machines[1]->run.membership, "10.0.0.8", &hello, &answer);
    site_run(site, 100);
    return answer.refusal;
}

static enum peer_refusal join(struct site *site, uint64_t join_token, uint64_t identity,
                              const char *address)
{
    return hear(site, (struct peer_hello){.from = PEER_JOINING,
                                          .to = PEER_JOINING,
                                          .credential = join_token,
                                          .identity = identity,
                                          .was_reached = true,
                                          .carried = {address, strlen(address)}});
}

static void test_joins(void)
{
    const char *const address = "10.0.0.8:7101";
    struct site *site = open_site();
    tap_equal(join(site, JOIN_TOKEN, 0, address), PEER_REFUSED_JOIN_TOKEN,
              "a node without an identity does not join");
    tap_equal(join(site, JOIN_TOKEN, IDENTITY, "[:"), PEER_REFUSED_JOIN_TOKEN,
              "a node without a valid address does not join");
    join(site, JOIN_TOKEN, IDENTITY, address);
    tap_equal(join(site, JOIN_TOKEN, IDENTITY, address), PEER_WELCOME,
              "a node that has never run is welcomed when it asks again");
    tap_equal(join(site, JOIN_TOKEN + 2, IDENTITY, address), PEER_REFUSED_JOIN_TOKEN,
              "a member's identity gets no keys by another join token");
    site_close(site);
}

/* A node of the cluster that node 1 does not know describes itself. */
static bool becomes_known(uint64_t from, uint64_t number, size_t missing_bytes)
{
    struct site *site = open_site();
    const struct cluster *cluster = machine_cluster(site->machines[1]);
    speaker = *cluster;
    speaker.id = NEW_ID;
    speaker.number = number;
    speaker.members[speaker.members_count++] =
        (struct cluster_member){.id = NEW_ID, .identity = IDENTITY};
    const size_t len =
        cluster_encode_hello(&scratch, &speaker, 0, 1, (struct log_position){0, 0}, carried);
    hear(site,
         (struct peer_hello){.from = from, .to = 1, .carried = {carried, len - missing_bytes}});
    const bool is_known = cluster_member(cluster, NEW_ID) != NULL;
    site_close(site);
    return is_known;
}

static void test_unknown_peers(void)
{
    tap_ok(becomes_known(NEW_ID, SITE_CLUSTER, 0), "a later member of the cluster gets a record");
    tap_ok(!becomes_known(NEW_ID, SITE_CLUSTER + 1, 0), "a node of another cluster gets none");
    tap_ok(!becomes_known(NEW_ID + 1, SITE_CLUSTER, 0), "no node gets a record for another id");
    tap_ok(!becomes_known(NEW_ID, SITE_CLUSTER, 1), "a broken description gets no record");
}

static void test_hellos(void)
{
    char message[256];
    struct cluster_sender sender;
    struct site *site = site_open_running(3, 0, 0);
    const struct cluster *own = machine_cluster(site->machines[1]);
    const size_t len = cluster_encode_hello(&scratch, machine_cluster(site->machines[2]), 0, 1,
                                            (struct log_position){0, 0}, carried);
    tap_equal(cluster_check_hello(&scratch, own, 2, (struct span){carried, len}, &sender, message,
                                  sizeof message),
              true, "a member's description of itself is accepted");
    tap_equal(cluster_check_hello(&scratch, own, 3, (struct span){carried, len}, &sender, message,
                                  sizeof message),
              false, "no member may describe itself as another");
    tap_equal(cluster_check_hello(&scratch, own, 2, (struct span){carried, len - 1}, &sender,
                                  message, sizeof message),
              false, "a broken description is refused");
    site_close(site);
}

static bool is_decoded(void)
{
    const size_t len = cluster_encode(&speaker, carried, sizeof carried);
    return cluster_decode((struct span){carried, len}, &scratch);
}

#define REFUSES(change, what)                                                                      \
    tap_ok((speaker = *valid, change, !is_decoded()), "a description is refused with " what)

static void test_descriptions(void)
{
    struct site *site = site_open_running(3, 0, 0);
    const struct cluster *valid = machine_cluster(site->machines[2]);
    speaker = *valid;
    tap_ok(is_decoded(), "a member's own description is valid");
    REFUSES(speaker.members[0].id = 0, "a member 0");
    REFUSES(speaker.members[0].id = 2, "one member twice");
    REFUSES(speaker.members[0].identity = 0, "a member without an identity");
    REFUSES(speaker.id = NEW_ID, "no record of its sender");
    REFUSES(speaker.number = 0, "no number of the cluster");
    REFUSES(speaker.settings.ttl_ms = 0, "no TTL");
    REFUSES(speaker.settings.ttl_ms = LIMIT_TTL_MS + 1, "too long a TTL");
    REFUSES(speaker.settings.election_ms = LIMIT_TTL_MS + 1, "too long an election timeout");
    REFUSES(speaker.settings.heartbeat_ms = 0, "no heartbeat");
    REFUSES(speaker.settings.heartbeat_ms = speaker.settings.election_ms, "too slow a heartbeat");
    REFUSES(speaker.settings.max_drift_permille = 1001, "too large a drift");
    site_close(site);
}

int main(void)
{
    test_descriptions();
    test_joins();
    test_unknown_peers();
    test_hellos();
    return tap_done();
}
