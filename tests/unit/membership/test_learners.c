/*
 * Tests which members a learner connects to, and when it discards its log and starts over (rule
 * C15).
 */
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static const char *const elsewhere[] = {"10.1.0.1", NULL};

static void test_connections(void)
{
    struct site *site = site_open_running(3, 1, 1);
    struct machine *learner = site->machines[5];
    const struct peers *peers = &learner->run.peers;
    tap_ok(peers->options.only_dials && peers->is_wanted[1] && peers->is_wanted[2] &&
               peers->is_wanted[3] && !peers->is_wanted[4],
           "a learner has no port, and connects to the voters only");
    membership_ping(learner->run.membership, 1, &(struct peer_ping){.leader = 4});
    site_run(site, LIMIT_SILENT_MS);
    tap_ok(peers->is_wanted[4], "a learner also connects to a leader that a ping names");
    site_run(site, LIMIT_SILENT_MS);
    tap_ok(!peers->is_wanted[4] && !peers->asked[0],
           "a learner gives that connection up later, and asks nobody while a leader pings it");
    site_close(site);
}

static void test_search(void)
{
    struct site *site = site_open(3, 1, 1);
    struct machine *learner = site->machines[5];
    machine_invite(learner, elsewhere);
    machine_start(learner);
    learner->config.joins = false;
    machine_start(learner);
    site_run(site, LIMIT_SILENT_MS + 4 * LIMIT_PING_MS);
    tap_ok(strcmp(learner->run.peers.asked, "10.1.0.1 10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4 ") == 0,
           "a learner without a leader asks at the addresses of its latest join token, and then of "
           "all members");
    site_run(site, LIMIT_PING_MS);
    tap_ok(machine_said(learner, "no member of the cluster answers"),
           "a learner that nobody answers logs that");

    char said[PEER_PING_BYTES];
    const struct peer_ping voters = {.contacts = {{9, 109, "10.0.0.9:7101"}}, .contacts_count = 1};
    membership_welcomed(
        learner->run.membership, PEER_ANYONE,
        &(struct peer_welcome){.from = 9, .carried = {said, peer_encode_ping(&voters, said)}});
    site_run(site, LIMIT_PING_MS);
    tap_ok(learner->run.peers.is_wanted[9] && cluster_member(&learner->file, 9),
           "a learner connects to a new voter that an answer names");
    site_close(site);
}

/* Returns the learner some time after this refusal. */
static struct machine *refuse(struct site *site, enum peer_refusal refusal, bool is_invited)
{
    struct machine *learner = site->machines[2];
    if (is_invited)
        machine_invite(learner, elsewhere);
    machine_start(learner);
    membership_refused(learner->run.membership, 1, refusal, "has another key");
    site_run(site, LIMIT_SILENT_MS + LIMIT_PING_MS);
    return learner;
}

static void test_refused_key(void)
{
    struct site *site = site_open(1, 0, 1);
    const struct machine *learner = refuse(site, PEER_REFUSED_KEY, false);
    tap_ok(!learner->run.has_stopped && machine_said(learner, "lacks the key"),
           "a learner without a join token says that it has missed the key");
    refuse(site, PEER_REFUSED_HANDSHAKE, true);
    tap_ok(!learner->run.has_stopped,
           "another failure of the handshake raises no doubt, whatever its words");
    refuse(site, PEER_REFUSED_KEY, true);
    tap_ok(membership_starts_over(learner->run.membership) && learner->data.is_invited &&
               learner->data.has_log,
           "a learner with a join token starts over, and keeps its data");
    site_close(site);

    site = site_open_running(3, 0, 1);
    learner = site->machines[4];
    site->machines[1]->is_mute = true;
    site_run(site, LIMIT_PING_MS);
    membership_refused(learner->run.membership, 1, PEER_REFUSED_KEY, "has another key");
    site_run(site, 2 * LIMIT_SILENT_MS);
    tap_ok(learner->run.peers.asked[0] && !machine_said(learner, "lacks the key"),
           "a learner that reaches a member does not doubt its key");
    site_close(site);
}

/* The learner is connected to node 3, which has missed the switch to a new key. Node 1 reaches node
 * 3 at another address. */
static void test_member_with_old_key(bool is_clone)
{
    enum { NEW_KEY = SITE_FIRST_KEY + 1 };
    struct site *site = site_open_running(3, 0, 1);
    struct machine *learner = site->machines[4];
    struct membership *membership = learner->run.membership;
    site->machines[3]->data.is_clone = is_clone;
    machine_start(site->machines[3]);
    machine_dial(learner, site->machines[3]);
    membership_ping(membership, 1,
                    &(struct peer_ping){.key = SITE_FIRST_KEY, .offer.number = NEW_KEY});
    machine_finish_writes(learner);
    membership_ping(membership, 1, &(struct peer_ping){.key = NEW_KEY, .applied = 100});
    membership_ping(membership, 3, &(struct peer_ping){.key = SITE_FIRST_KEY});
    learner->run.peers.is_connected[1] = true;
    membership_connected(membership, 1);
    const bool seeks = learner->run.peers.pings[1].seeks;
    membership_ping(membership, 1,
                    &(struct peer_ping){.key = NEW_KEY,
                                        .applied = 100,
                                        .contacts = {{3, 103, "10.0.0.9:7101"}},
                                        .contacts_count = 1});
    const bool has_moved =
        strcmp(cluster_member(machine_cluster(learner), 3)->address, "10.0.0.9:7101") == 0;
    if (is_clone)
        tap_ok(seeks && has_moved, "a learner leaves a clone that has missed a new key");
    else
        tap_ok(!seeks && !has_moved, "a learner stays with an original that has an old key");
    site_close(site);
}

/* For `ms`, node 3 sends this ping, and the other voters name the leader 2 and have applied 100
 * entries. Then `informer` names another address of node 3 than the learner has. */
static bool leaves_member(struct peer_ping of_3, uint64_t ms, uint64_t informer)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine *learner = site->machines[4];
    struct peer_ping of_others = {.key = SITE_FIRST_KEY, .applied = 100, .leader = 2};
    of_3.key = SITE_FIRST_KEY;
    for (size_t id = 1; id <= 3; id++)
        site->machines[id]->is_mute = true;
    for (uint64_t passed_ms = 0; passed_ms <= ms; passed_ms += LIMIT_PING_MS) {
        site_run(site, LIMIT_PING_MS);
        for (uint64_t id = 1; id <= 3; id++)
            membership_ping(learner->run.membership, id, id == 3 ? &of_3 : &of_others);
    }
    struct peer_ping *ping = informer == 3 ? &of_3 : &of_others;
    ping->contacts[ping->contacts_count++] = (struct peer_contact){3, 103, "10.0.0.9:7101"};
    membership_ping(learner->run.membership, informer, ping);
    const bool has_moved =
        strcmp(cluster_member(machine_cluster(learner), 3)->address, "10.0.0.9:7101") == 0;
    site_close(site);
    return has_moved;
}

static void test_member_without_leader(void)
{
    enum { LONG_MS = 4 * LIMIT_SILENT_MS };
    tap_ok(leaves_member((struct peer_ping){.leader = 0}, LONG_MS, 1),
           "a learner leaves a machine that alone knows of no leader");
    tap_ok(leaves_member((struct peer_ping){.leader = 1}, LONG_MS, 1),
           "a learner leaves a machine that names a former leader");
    tap_ok(!leaves_member((struct peer_ping){.leader = 2}, LONG_MS, 1),
           "a learner stays with a machine that is behind, and knows of the leader");
    tap_ok(!leaves_member((struct peer_ping){.leader = 1, .applied = 101}, LONG_MS, 1),
           "a learner stays with a machine that is ahead of those that contradict it");
    tap_ok(!leaves_member((struct peer_ping){.leader = 0}, LIMIT_SILENT_MS, 1),
           "a learner stays with a machine during an election");
    tap_ok(!leaves_member((struct peer_ping){.leader = 0}, LONG_MS, 3),
           "a learner stays with a voter that is cut off, and names only itself");
}

static void test_rollback(void)
{
    struct site *site = site_open(3, 0, 1);
    struct machine **m = site->machines;
    machine_stored(m[1], 4)->starts = 7;
    machine_start(m[1]);
    machine_start(m[4]);
    machine_dial(m[4], m[1]);
    tap_ok(membership_starts_over(m[4]->run.membership) && m[4]->data.is_rolled_back,
           "a learner starts over if one voter knows of a later start");
    struct node_config config = {.file_inode = 5};
    machine_begin(m[4], MEMBERSHIP_SERVE);
    membership_configure_node(m[4]->run.membership, &config);
    tap_ok(!m[4]->data.has_log && config.dropped_log && !config.file_inode &&
               membership_open_delay_ms(m[4]->run.membership) > LIMIT_SILENT_MS,
           "a rolled-back learner drops its log, and behaves as if its original may still run");
    machine_start(m[4]);
    tap_ok(machine_dial(m[4], m[1]) == PEER_WELCOME && machine_stored(m[1], 4)->generation,
           "a rolled-back learner comes back with a new generation");
    machine_act(m[4], (struct node_action){.type = NODE_ACTION_READY});
    tap_ok(!m[4]->data.is_rolled_back && m[4]->run.peers.reconnects,
           "a rolled-back learner with a session is an original, and tells the voters");
    machine_act(m[4], (struct node_action){.type = NODE_ACTION_FAILED,
                                           .failed = {.reason = "", .fenced = true}});
    tap_ok(membership_starts_over(m[4]->run.membership), "a learner that is fenced starts over");

    struct machine *copy = site_clone(m[4]);
    copy->data.is_rolled_back = false;
    machine_start(copy);
    machine_hear_welcome(copy, &m[1]->file, (struct cluster_view){.term = 9, .voters = 1});
    tap_ok(membership_starts_over(copy->run.membership),
           "the clone of a learner drops its log if the voters of that log are gone");
    site_close(site);
}

int main(void)
{
    test_connections();
    test_search();
    test_refused_key();
    test_member_with_old_key(true);
    test_member_with_old_key(false);
    test_member_without_leader();
    test_rollback();
    return tap_done();
}
