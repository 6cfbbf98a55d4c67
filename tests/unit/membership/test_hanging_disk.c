/*
 * Tests that a change which must first be stored in the file `cluster` takes no effect while the
 * write of that file hangs.
 */
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static void let_disk_go(struct machine *machine)
{
    machine->disk_hangs = false;
    machine_finish_writes(machine);
}

static void test_start(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    m[1]->disk_hangs = true;
    tap_ok(!machine_sends(m[1], 2, RAFT_MESSAGE_VOTE) && machine_dial(m[1], m[2]) == PEER_WELCOME &&
               m[1]->run.peers.raft_messages == 0 && machine_stored(m[2], 1)->starts == 1,
           "a node neither votes nor announces its start before the count is durable");
    let_disk_go(m[1]);
    machine_dial(m[1], m[2]);
    tap_ok(m[1]->run.peers.raft_messages == 1 && machine_stored(m[2], 1)->starts == 2,
           "the vote follows the hello with the durable count");
    site_close(site);
}

static void test_stop_during_start(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine *machine = site->machines[1];
    machine->disk_hangs = true;
    machine_sends(machine, 2, RAFT_MESSAGE_VOTE);
    membership_note_stop(machine->run.membership);
    let_disk_go(machine);
    tap_ok(!machine_sends(machine, 2, RAFT_MESSAGE_VOTE),
           "a daemon that stops sends no vote to a member that does not know of its start");
    site_close(site);
}

static void test_generation(void)
{
    struct site *site = site_open_running(3, 0, 0);
    struct machine **m = site->machines;
    struct machine *copy = site_clone(m[3]);
    machine_start(copy);
    machine_dial(copy, m[1]);
    machine_dial(copy, m[2]);
    copy->disk_hangs = true;
    machine_sends(copy, 1, RAFT_MESSAGE_APPEND_REPLY);
    machine_dial(copy, m[1]);
    machine_dial(copy, m[2]);
    tap_equal(membership_participation(copy->run.membership), PARTICIPATION_CLONE_ANNOUNCES,
              "voters that know the old generation of a clone do not count for its new one");
    let_disk_go(copy);
    m[1]->disk_hangs = true;
    tap_ok(machine_dial(copy, m[1]) == PEER_REFUSED_CLUSTER &&
               machine_dial(m[3], m[1]) == PEER_REFUSED_CLUSTER,
           "a voter that is storing a generation accepts neither the clone nor its original");
    let_disk_go(m[1]);
    tap_ok(machine_dial(copy, m[1]) == PEER_WELCOME &&
               machine_dial(m[3], m[1]) == PEER_REFUSED_OUTDATED,
           "a voter that has stored the generation accepts the clone");
    site_close(site);
}

static void test_keys(void)
{
    struct site *site = site_open_running(2, 0, 0);
    struct machine **m = site->machines;
    m[1]->disk_hangs = m[2]->disk_hangs = true;
    machine_do_task(m[1], (struct node_member_task){.type = MEMBER_TASK_REKEY, .handle = 1});
    site_run(site, LIMIT_PING_MS);
    tap_equal(m[1]->run.peers.pings[2].offer.number, 0,
              "a key is not offered before it is durable");
    let_disk_go(m[1]);
    m[1]->disk_hangs = true;
    site_run(site, LIMIT_PING_MS);
    tap_equal(m[2]->run.peers.pings[1].newest_key, SITE_FIRST_KEY,
              "a key is not confirmed before it is durable");
    let_disk_go(m[2]);
    site_run(site, LIMIT_PING_MS);
    tap_ok(m[1]->run.task == TASK_UNANSWERED && m[1]->run.peers.pings[2].key == SITE_FIRST_KEY &&
               m[1]->run.peers.pings[2].offer.number,
           "a confirmed key stays an offer until the switch to it is durable");
    let_disk_go(m[1]);
    tap_ok(m[1]->run.task == TASK_DONE && m[1]->file.keys.items[0].number != SITE_FIRST_KEY,
           "the change of the key ends when the disk answers");
    site_close(site);
}

static void test_join_token(void)
{
    const struct node_member_task task = {.type = MEMBER_TASK_INVITE, .handle = 1, .number = 1};
    struct site *site = site_open_running(1, 0, 0);
    struct machine *machine = site->machines[1];
    machine->disk_hangs = true;
    for (int i = 0; i < LIMIT_JOIN_TOKENS; i++)
        machine_do_task(machine, task);
    tap_equal(machine->run.task, TASK_UNANSWERED, "a join token waits until the port is durable");
    machine_do_task(machine, task);
    tap_equal(machine->run.task, TASK_FAILED, "the number of join tokens that wait is limited");
    let_disk_go(machine);
    tap_equal(machine->run.task, TASK_DONE, "the join tokens are made when the disk answers");
    site_close(site);
}

int main(void)
{
    test_start();
    test_stop_during_start();
    test_generation();
    test_keys();
    test_join_token();
    return tap_done();
}
