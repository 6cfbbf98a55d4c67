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
    test_keys();
    test_join_token();
    return tap_done();
}
