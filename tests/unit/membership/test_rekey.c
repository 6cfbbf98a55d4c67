/*
 * Tests the rotation of the cluster's key (fs/membership/rekey.c), including members that are down
 * or cannot store the new key.
 */
#include <errno.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { CONFIRM_MS = 2 * LIMIT_SILENT_MS, OFFERS_MAX = PEER_KEYS_MAX - 1 };

static uint64_t key_of(const struct machine *machine)
{
    return machine->file.keys.items[0].number;
}

static uint64_t newest_of(const struct machine *machine)
{
    return peer_keys_newest(&machine->file.keys);
}

/* Returns the number of the key that is offered. */
static uint64_t rekey(struct machine *machine)
{
    machine_do_task(machine, (struct node_member_task){.type = MEMBER_TASK_REKEY, .handle = 1});
    return newest_of(machine);
}

/* The member `from` offers a key in a ping. */
static void offer(struct machine *machine, uint64_t from, uint64_t number)
{
    const struct peer_ping ping = {.key = SITE_FIRST_KEY,
                                   .newest_key = number ? number : SITE_FIRST_KEY,
                                   .offer.number = number};
    membership_ping(machine->run.membership, from, &ping);
    machine_finish_writes(machine);
}

/* A new key must be newer than all that members have, but a learner must not use the numbers up. */
static void test_numbers(void)
{
    const uint64_t far = UINT64_MAX / 2;
    const struct peer_ping ping = {.key = SITE_FIRST_KEY, .newest_key = far};
    for (uint64_t from = 3; from <= 4; from++) {
        struct site *site = site_open_running(3, 0, 1);
        membership_ping(site->machines[2]->run.membership, from, &ping);
        const uint64_t key = rekey(site->machines[2]);
        if (from == 3)
            tap_ok(key > far, "a new key's number is above that of any voter's key");
        else
            tap_ok(key > SITE_FIRST_KEY && key < far, "a learner's absurd number is ignored");
        site_close(site);
    }
}

static void test_change(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    const uint64_t key = rekey(m[2]);
    const struct peer_key *cluster_key = peer_keys_find(&m[2]->file.keys, key);
    const struct peer_key *offers[] = {&m[2]->run.peers.pings[1].offer,
                                       &m[2]->run.peers.pings[4].offer};
    tap_ok(key > SITE_FIRST_KEY && key_of(m[2]) == SITE_FIRST_KEY,
           "a new key is stored beside the one in use");
    tap_ok(memcmp(offers[0]->bytes, cluster_key->bytes, PEER_KEY_BYTES) == 0 &&
               offers[1]->number == key &&
               memcmp(offers[1]->bytes, cluster_key->bytes, PEER_KEY_BYTES) != 0,
           "a voter is offered the cluster's key, and a learner only its own");
    rekey(m[2]);
    tap_ok(m[2]->run.task == TASK_FAILED && newest_of(m[2]) == key,
           "a voter makes one change at a time");
    site_run(site, LIMIT_PING_MS);
    tap_ok(m[2]->run.task == TASK_DONE && !m[2]->run.answer[0] && key_of(m[2]) == key,
           "the key is used once all have confirmed it");
    tap_equal(machine_dial(m[1], m[2]), PEER_REFUSED_KEY, "the old key is void there");
    tap_ok(machine_dial(m[2], m[1]) == PEER_WELCOME && key_of(m[1]) == key &&
               m[1]->file.keys.count == 1,
           "a member that accepts a connection with the new key forgets the old one");
    site_close(site);
}

static void test_member_that_cannot_store(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    m[3]->store_error = -ENOSPC;
    for (int i = 0; i < 2 * OFFERS_MAX; i++) {
        rekey(m[1]);
        site_run(site, CONFIRM_MS + LIMIT_PING_MS);
    }
    tap_ok(
        m[1]->run.task == TASK_FAILED && strstr(m[1]->run.answer, "was not changed") &&
            strstr(m[1]->run.answer, ": 3") && key_of(m[1]) == SITE_FIRST_KEY,
        "the key stays while a member that is up cannot store a new one, and that member is named");
    m[3]->store_error = 0;
    rekey(m[1]);
    site_run(site, LIMIT_PING_MS);
    tap_equal(m[1]->run.task, TASK_DONE, "the offers of failed changes do not prevent a later one");
    site_close(site);
}

/* After a restart the voter would use the old key again, although it has said that this is void. */
static void test_switch_that_cannot_be_stored(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    rekey(m[1]);
    m[1]->store_error = -ENOSPC;
    site_run(site, 2 * LIMIT_PING_MS);
    tap_ok(m[1]->run.task == TASK_FAILED && strstr(m[1]->run.answer, "cannot be written"),
           "a change fails if its voter cannot store the switch to the new key");
    tap_ok(machine_cluster(m[1])->keys.items[0].number == SITE_FIRST_KEY &&
               key_of(m[2]) == SITE_FIRST_KEY,
           "nobody uses the key of that change");
    site_close(site);
}

static void test_silent_members(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    m[3]->is_mute = true;
    site_run(site, 2 * LIMIT_SILENT_MS);
    rekey(m[1]);
    site_run(site, LIMIT_SILENT_MS - 100);
    tap_equal(m[1]->run.task, TASK_UNANSWERED,
              "a member that seems silent has time to confirm a key");
    site_run(site, 2 * LIMIT_PING_MS);
    tap_ok(m[1]->run.task == TASK_DONE && strcmp(m[1]->run.answer, "3") == 0,
           "the change succeeds without that member, and names it");
    site_close(site);

    site = site_open_running(3, 0, 0);
    m = site->machines;
    m[2]->is_mute = m[3]->is_mute = true;
    rekey(m[1]);
    site_run(site, CONFIRM_MS + LIMIT_PING_MS);
    tap_ok(m[1]->run.task == TASK_FAILED && key_of(m[1]) == SITE_FIRST_KEY,
           "a minority of the voters changes no key");
    site_close(site);
}

static void test_pause(unsigned ms)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    rekey(m[1]);
    machine_ping(m[1], m[2]);
    machine_ping(m[2], m[1]);
    nodes_pass_at(site->nodes, 1, ms);
    membership_timer(m[1]->run.membership);
    tap_equal(m[1]->run.task, TASK_FAILED,
              "a voter that was paused for %u ms does not take the others for silent", ms);
    site_close(site);
}

static void test_lying_learner(void)
{
    struct site *site = site_open_running(1, 0, 1);
    struct machine *voter = site->machines[1];
    site->machines[2]->is_mute = true;
    offer(voter, 2, UINT64_MAX);
    tap_equal(newest_of(voter), SITE_FIRST_KEY, "a key that a learner offers is ignored");
    tap_ok(rekey(voter) > SITE_FIRST_KEY, "a learner cannot exhaust the numbers of keys");
    for (int ms = 0; ms < CONFIRM_MS; ms += 500) {
        offer(voter, 2, UINT64_MAX);
        site_run(site, 500);
    }
    tap_ok(voter->run.task == TASK_DONE && strcmp(voter->run.answer, "2") == 0,
           "a learner that answers without confirming is named, and prevents nothing");
    site_close(site);
}

/* Node 1 begins a change, and all confirm it. Before node 2 learns that the key is in use, three
 * other voters offer theirs. */
static void test_overlapping_changes(bool restarts)
{
    struct site *site = site_open_running(5, 0, 0);
    struct machine **m = site->machines;
    const char *when = restarts ? "after a restart" : "while it runs";
    const uint64_t key = rekey(m[1]);
    for (size_t id = 2; id <= 5; id++) {
        machine_ping(m[1], m[id]);
        machine_ping(m[id], m[1]);
    }
    if (restarts)
        machine_start(m[2]);
    for (uint64_t id = 3; id <= 5; id++)
        offer(m[2], id, key + id);
    tap_ok(key_of(m[1]) == key && peer_keys_find(&m[2]->file.keys, key),
           "a member keeps a key that it has confirmed, however many are offered later: %s", when);
    tap_ok(machine_dial(m[1], m[2]) == PEER_WELCOME && key_of(m[2]) == key,
           "the voter that uses that key is not locked out: %s", when);
    site_close(site);
}

static void test_room_for_offers(void)
{
    struct site *site = site_open_running(5, 0, 1);
    struct machine **m = site->machines;
    const uint64_t own = rekey(m[1]);
    for (uint64_t id = 2; id <= 4; id++)
        offer(m[1], id, own + id);
    tap_ok(peer_keys_find(&m[1]->file.keys, own) && newest_of(m[1]) == own + 3 &&
               machine_said(m[1], "no room"),
           "a voter keeps the key that it offers itself, and says that it has no room for another");
    offer(m[1], 2, 0);
    offer(m[1], 4, own + 4);
    tap_ok(!peer_keys_find(&m[1]->file.keys, own + 2) && newest_of(m[1]) == own + 4,
           "an offer makes room once its voter has given it up");

    for (uint64_t id = 1; id <= 4; id++)
        offer(m[6], id, 10 + id);
    tap_equal(newest_of(m[6]), 14,
              "a learner, for which no change waits, always takes the newest offer");

    for (uint64_t id = 1; id <= 3; id++)
        offer(m[5], id, 10 + id);
    rekey(m[5]);
    tap_ok(m[5]->run.task == TASK_FAILED && strstr(m[5]->run.answer, "earlier key changes"),
           "a voter without room begins no change, and says why");
    membership_ping(m[5]->run.membership, 1,
                    &(struct peer_ping){.key = 11, .newest_key = 20, .offer.number = 20});
    machine_finish_writes(m[5]);
    tap_ok(key_of(m[5]) == 11 && newest_of(m[5]) == 20,
           "a ping may end one change and begin the next");
    site_close(site);
}

static void test_spare(uint32_t learners)
{
    struct site *site = site_open_running(3, 1, learners);
    struct machine *spare = site->machines[4];
    rekey(spare);
    site_run(site, CONFIRM_MS);
    if (learners)
        tap_ok(spare->run.task == TASK_FAILED && strstr(spare->run.answer, "on a voter") &&
                   newest_of(spare) == SITE_FIRST_KEY,
               "a spare refuses a change, since it would lock out the learners");
    else
        tap_ok(spare->run.task == TASK_DONE && key_of(spare) > SITE_FIRST_KEY,
               "a spare changes the key of a cluster without learners");
    site_close(site);
}

int main(void)
{
    test_change();
    test_numbers();
    test_member_that_cannot_store();
    test_switch_that_cannot_be_stored();
    test_silent_members();
    test_pause(CONFIRM_MS);
    test_pause(LIMIT_SILENT_MS);
    test_lying_learner();
    test_overlapping_changes(false);
    test_overlapping_changes(true);
    test_room_for_offers();
    test_spare(0);
    test_spare(1);
    return tap_done();
}
