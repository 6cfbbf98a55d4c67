/* Tests which address a member listens on, and which addresses it dials to reach the others. */
#include <errno.h>
#include <string.h>

#include "fs/membership/membership_internal.h"
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static bool is(const char *text, const char *expected)
{
    if (strcmp(text, expected) != 0)
        tap_note("got '%s', expected '%s'", text, expected);
    return strcmp(text, expected) == 0;
}

/* Returns where node 1 looks for a member after a hello from the host `from`, and a ping. */
static const char *found_at(struct site *site, uint64_t id, const char *said, const char *from)
{
    static struct cluster scratch;
    struct machine *machine = site->machines[1];
    struct cluster *speaker = &site->machines[id]->file;
    char carried[LIMIT_PEER_CARRIED_BYTES];
    struct peer_answer answer = {.refusal = PEER_WELCOME};
    strcpy(speaker->address, said);
    const struct peer_hello hello = {
        .from = id,
        .carried = {carried, cluster_encode_hello(&scratch, speaker, 0, 1,
                                                  (struct log_position){0, 0}, carried)}};
    membership_hello(machine->run.membership, from, &hello, &answer);
    membership_ping(machine->run.membership, id, &(struct peer_ping){.applied = 0});
    return cluster_member(machine_cluster(machine), id)->address;
}

static void test_hellos(void)
{
    struct site *site = site_open(3, 0, 1);
    struct machine **m = site->machines;
    machine_start(m[1]);
    tap_ok(is(found_at(site, 2, "10.0.0.50:1", "10.0.0.60"), "10.0.0.50:1"),
           "a member is looked for at the address that it announces, wherever it connects from");
    tap_ok(is(found_at(site, 2, "0.0.0.0:1", "::ffff:10.0.0.60"), "10.0.0.60:1") &&
               is(found_at(site, 2, "[::]:1", "::ffff:1:2"), "[::ffff:1:2]:1") &&
               is(found_at(site, 2, "0.0.0.0:1", "10.0.0.61"), "10.0.0.61:1"),
           "a member that announces a wildcard is looked for at the host that it connects from");
    tap_ok(is(found_at(site, 2, "10.0.0.50:0", "10.0.0.60"), "10.0.0.61:1") &&
               is(found_at(site, 2, "[:", "10.0.0.60"), "10.0.0.61:1"),
           "an announced address that is not valid is ignored");
    tap_ok(is(found_at(site, 4, "10.0.0.50:1", "10.0.0.60"), "10.0.0.60"),
           "a learner is listed with the host that it connects from");
    site_close(site);
}

/* Returns whether the hello of node 3 makes node 1 give up its connection to that node. */
static bool redials(struct machine *machine, const struct machine *speaker)
{
    const unsigned moves = machine->run.peers.moves;
    machine_hear(machine, &speaker->file);
    return machine->run.peers.moves > moves;
}

static void test_redial(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine **m = site->machines;
    machine_start(m[1]);
    tap_ok(!redials(m[1], m[3]), "a hello does not disturb a connection that is being made");
    machine_hear_welcome(m[1], &m[3]->file);
    tap_ok(!redials(m[1], m[3]), "a hello does not end a connection to a voter");
    site_close(site);
}

static void test_open(void)
{
    struct site *site = site_open(3, 0, 0);
    struct machine **m = site->machines;
    tap_ok(machine_start(m[1]) == 0 && is(m[1]->run.peers.options.listen.host, "10.0.0.1"),
           "a voter listens at its stored address");
    m[1]->open_error = -EADDRINUSE;
    tap_equal(machine_start(m[1]), -EADDRINUSE, "a start fails if the port cannot be opened");
    strcpy(machine_stored(m[2], 1)->address, "[:");
    tap_equal(machine_start(m[2]), -EINVAL, "a start fails if a member's address is not valid");
    strcpy(m[3]->file.listen, "[:");
    tap_equal(machine_start(m[3]), -EINVAL, "a start fails if its own address is not valid");
    strcpy(m[3]->file.listen, "0.0.0.0:1");
    tap_ok(machine_start(m[3]) == 0 && is(machine_peer(m[3], 3)->address, "10.9.9.9:1"),
           "a voter that listens everywhere names one host of its own");
    site_close(site);

    char address[CLUSTER_ADDRESS_BYTES];
    tap_ok(!membership__address_of("10.0.0.1:0", "10.0.0.1", address) &&
               !membership__address_of("0.0.0.0:1", "a b", address),
           "a member's address needs a valid host and a port");
    struct join_token join_token = {.number = 1};
    tap_ok(!join_token_add_address(&join_token, "[:") &&
               !join_token_add_address(&join_token, "10.0.0.1:0"),
           "a join token takes no address that cannot be dialled");
}

int main(void)
{
    test_hellos();
    test_redial();
    test_open();
    return tap_done();
}
