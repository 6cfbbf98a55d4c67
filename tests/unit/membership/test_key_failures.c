/*
 * Tests failures to generate, store or distribute a key, and what a learner does when it suspects
 * that its key is no longer valid.
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static const char *const elsewhere[] = {"10.1.0.1", NULL};

static bool rekey_fails(struct machine *machine)
{
    machine_do_task(machine, (struct node_member_task){.type = MEMBER_TASK_REKEY, .handle = 1});
    return machine->run.task == TASK_FAILED && machine_cluster(machine)->keys.count == 1 &&
           !machine->run.peers.pings[2].offer.number;
}

static void offer(struct machine *machine, uint64_t from, uint64_t number)
{
    membership_ping(machine->run.membership, from,
                    &(struct peer_ping){.key = SITE_FIRST_KEY,
                                        .newest_key = number ? number : SITE_FIRST_KEY,
                                        .offer.number = number});
    machine_finish_writes(machine);
}

static bool has_key(const struct machine *machine, uint64_t number)
{
    return peer_keys_find(&machine->file.keys, number) != NULL;
}

static void test_rekey(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine *machine = site->machines[1];
    machine->random_error = -EIO;
    tap_ok(rekey_fails(machine), "no key is made without random bytes");
    machine->random_error = 0;
    machine->store_error = -ENOSPC;
    tap_ok(rekey_fails(machine), "no key is offered that its creator has not stored");
    machine->store_error = 0;
    const uint64_t missed = 2 * PEER_KEY_STEP_MAX;
    membership_ping(machine->run.membership, 4, &(struct peer_ping){.newest_key = missed});
    tap_ok(!rekey_fails(machine) && peer_keys_newest(&machine->file.keys) > missed,
           "a new key's number is above that of an offer that only a learner has");
    site_close(site);

    site = site_open(3, 1, 0);
    machine_start(site->machines[4]);
    nodes_cut(site->nodes, 4);
    nodes_run(site->nodes, NODES_TTL_MS);
    tap_ok(rekey_fails(site->machines[4]), "a spare that is cut off makes no key");
    site_close(site);

    site = site_open(1, 0, 0);
    machine = site->machines[1];
    machine->file.listen[0] = '\0';
    machine_start(machine);
    tap_ok(!rekey_fails(machine) && !has_key(machine, SITE_FIRST_KEY),
           "a node without a port changes its key");
    site_close(site);
}

static void test_offers(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine *machine = site->machines[1];
    offer(machine, 2, 11);
    const unsigned stores = machine->stores;
    machine->run.peers.has_ping[2] = false;
    offer(machine, 2, 11);
    tap_ok(machine->stores == stores && !machine->run.peers.has_ping[2],
           "an offer that is repeated causes neither a write nor a ping");
    offer(machine, 3, 12);
    offer(machine, 3, 13);
    offer(machine, 4, 12);
    offer(machine, 3, 14);
    tap_ok(has_key(machine, 11) && !has_key(machine, 12) && has_key(machine, 14),
           "a learner cannot make a voter keep a key that was given up");

    machine_start(machine);
    offer(machine, 2, 15);
    tap_ok(!has_key(machine, 15), "keys from before a start stay while a voter has not pinged");
    offer(machine, 3, 0);
    offer(machine, 2, 15);
    tap_ok(has_key(machine, 15), "keys from before a start make room once all voters have pinged");

    machine->store_error = -ENOSPC;
    membership_ping(machine->run.membership, 2, &(struct peer_ping){.key = 15, .newest_key = 15});
    machine_end_turn(machine);
    machine->store_error = 0;
    machine_hear(machine, &site->machines[2]->file);
    tap_ok(!has_key(machine, SITE_FIRST_KEY), "the switch to a key is stored at a second attempt");

    machine = site->machines[2];
    machine_start(machine);
    for (uint64_t number = 11; number <= 16; number++)
        offer(machine, 1, number);
    tap_ok(has_key(machine, 16), "a voter that is away does not block keys from after the start");
    site_close(site);
}

static bool derive_nothing(const struct peer_key *key, uint64_t id, struct peer_key *ret_key)
{
    *ret_key = *key;
    return id == 0;
}

static void test_derivation(void)
{
    struct peer_keys keys;
    tap_ok(!peer_keys_of_learner(&(struct peer_keys){.items = {{.number = 1}}, .count = 1}, 2,
                                 derive_nothing, &keys),
           "a learner gets no keys if they cannot be derived");
    struct site *site = site_open_running(1, 0, 1);
    struct machine *voter = site->machines[1];
    voter->io.derive_learner_key = derive_nothing;
    machine_do_task(voter, (struct node_member_task){.type = MEMBER_TASK_REKEY, .handle = 1});
    tap_ok(voter->file.keys.count == 2 && !voter->run.peers.pings[2].offer.number,
           "a learner whose key cannot be derived is not offered the cluster's key instead");
    site_close(site);
}

static void refuse(struct machine *machine)
{
    membership_refused(machine->run.membership, 1, PEER_REFUSED_KEY, "has another key");
    site_run(machine->site, LIMIT_SILENT_MS + LIMIT_PING_MS);
}

static void test_doubts(void)
{
    struct nodes_file file;
    struct site *site = site_open(3, 0, 1);
    struct machine *learner = site->machines[4];
    machine_start(site->machines[2]);
    refuse(site->machines[2]);
    tap_ok(!membership_doubts_key(site->machines[2]->run.membership),
           "a voter never doubts its key");
    machine_invite(learner, elsewhere);
    machine_start(learner);
    membership_note_drain(learner->run.membership);
    refuse(learner);
    tap_ok(!learner->run.has_stopped, "a learner that drains does not start over for its key");

    machine_start(learner);
    learner->change_error = -EROFS;
    refuse(learner);
    tap_ok(!learner->run.has_stopped && machine_said(learner, "lacks the key"),
           "a learner that cannot mark its data as invited does not start over");
    learner->run.log[0] = '\0';
    refuse(learner);
    tap_ok(!machine_said(learner, "lacks the key"), "a learner reports a missing key once");
    learner->change_error = 0;

    machine_start(learner);
    nodes_mkdir(site->nodes, 4, "l");
    nodes_claim(site->nodes, 4, "l", "f", 100, &file);
    refuse(learner);
    tap_ok(!learner->run.has_stopped, "a learner with a claim does not start over for its key");
    nodes_release(site->nodes, &file);
    site_run(site, 2 * LIMIT_PING_MS);
    tap_ok(membership_starts_over(learner->run.membership),
           "a learner whose key is refused starts over when its last claim has ended");

    if (machine_begin(learner, MEMBERSHIP_SERVE) == MEMBERSHIP_ASKS) {
        membership_welcomed(learner->run.membership, learner->run.peers.first.id,
                            &(struct peer_welcome){.from = 1});
        membership_continue(learner->run.membership);
    }
    membership_refused(learner->run.membership, PEER_ANYONE, PEER_REFUSED_KEY, "has another key");
    tap_ok(!membership_doubts_key(learner->run.membership),
           "a learner whose key a member has just accepted does not start over again");
    site_close(site);
}

int main(void)
{
    test_rekey();
    test_offers();
    test_derivation();
    test_doubts();
    return tap_done();
}
