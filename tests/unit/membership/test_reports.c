/* Tests when a member logs a message about refused connections or distant peers. */
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

/* Counts these words in the log. */
static size_t times_said(const struct machine *machine, const char *words)
{
    size_t count = 0;
    for (const char *at = machine->run.log; (at = strstr(at, words)); at++)
        count++;
    return count;
}

static void test_refusals(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine **m = site->machines;
    machine_start(m[1]);
    m[2]->file.number++;
    machine_hear(m[1], &m[2]->file);
    machine_hear(m[1], &m[2]->file);
    machine_hear_welcome(m[1], &m[2]->file);
    tap_ok(times_said(m[1], "another cluster") == 1 &&
               machine_said(m[1], "node 2 belongs to another cluster (it connects from 10.0.0.2)"),
           "a refusal is logged once, with the address of the refused node");
    tap_ok(strstr(machine_peer(m[1], 2)->refusal, "another cluster"),
           "the node is told why it refuses a member");
    membership_refused(m[1]->run.membership, 3, PEER_REFUSED_KEY, "has another key");
    membership_refused(m[1]->run.membership, 3, PEER_REFUSED_VERSION, "too old");
    machine_end_turn(m[1]);
    tap_ok(machine_said(m[1], "node 3 (10.0.0.3:7101) has another key\n") &&
               !strcmp(machine_peer(m[1], 3)->refusal, "node 3 refuses this one: too old"),
           "a failed handshake is not reported as the refusal of a member");
    machine_stored(m[3], 1)->identity++;
    machine_hear(m[1], &m[3]->file);
    tap_ok(machine_said(m[1], "node 1 has a different data directory"),
           "a node that is taken for another one names itself");
    machine_stored(m[3], 1)->identity--;
    machine_stored(m[3], 3)->identity++;
    machine_hear(m[1], &m[3]->file);
    tap_ok(machine_said(m[1], "node 3 has a different data directory"),
           "a member with another data directory is named");
    site_close(site);
}

static void test_distance(void)
{
    enum { FAR_US = 1000 * NODES_ELECTION_MS, NEAR_US = FAR_US / 2 };
    struct site *site = site_open_running(3, 1, 0);
    struct machine **m = site->machines;
    membership_note_round_trip(m[1]->run.membership, 2, FAR_US, NEAR_US);
    membership_note_round_trip(m[1]->run.membership, 4, FAR_US, FAR_US);
    membership_note_round_trip(m[1]->run.membership, 9, 1, FAR_US);
    membership_note_round_trip(m[4]->run.membership, 1, FAR_US, FAR_US);
    tap_ok(!machine_said(m[1], "round trip") && !machine_said(m[4], "round trip"),
           "neither a near voter nor a far spare causes a warning");
    tap_equal(machine_peer(m[1], 4)->round_trip_us, FAR_US, "the node is told of a round trip");
    membership_note_round_trip(m[1]->run.membership, 2, FAR_US, FAR_US);
    membership_note_round_trip(m[1]->run.membership, 3, FAR_US, FAR_US);
    tap_equal(times_said(m[1], "a round trip to"), 1, "voters that are too far apart warn once");
    site_close(site);
}

int main(void)
{
    test_refusals();
    test_distance();
    return tap_done();
}
