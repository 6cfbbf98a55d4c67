/*
 * Members record each other's log positions in order to detect a disk that was rolled back
 * (fs/membership/rollback_detection.c). These tests check who records whose position, and when the
 * record is written to disk.
 */
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

enum { VOTER = 2, LEARNER = 4, TERM = 2000000000 /* later than the date of the tests */ };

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

static void test_clone(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *copy = site->machines[VOTER];
    machine_cut(copy);
    copy->data.is_clone = true;
    machine_start(copy);
    const bool is_welcome = machine_dial(copy, site->machines[1]) == PEER_WELCOME;
    site_run(site, 2 * LIMIT_PING_MS);
    tap_ok(is_welcome && copy->run.peers.pings[1].applied &&
               !copy->run.peers.pings[1].progress.index,
           "a clone reports no progress, which its original would be thought to have lost");
    site_close(site);
}

static bool is_believed(uint64_t recorder)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine **m = site->machines;
    machine_cut(m[recorder]);
    m[1]->run.events = 0;
    const bool believed = machine_dial(m[recorder], m[1]) == PEER_WELCOME &&
                          machine_stepped(m[1], NODE_EVENT_RECORDED_POSITION);
    site_close(site);
    return believed;
}

static void test_hellos(void)
{
    tap_ok(is_believed(VOTER), "a voter's hello tells the node how far it had come");
    tap_ok(!is_believed(LEARNER), "a learner cannot make a voter believe that it was rolled back");
}

int main(void)
{
    test_pings();
    test_clone();
    test_hellos();
    return tap_done();
}
