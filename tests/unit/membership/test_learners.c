/*
 * Tests which members a learner connects to, and when it starts over (rule C15).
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

int main(void)
{
    test_connections();
    test_search();
    test_refused_key();
    return tap_done();
}
