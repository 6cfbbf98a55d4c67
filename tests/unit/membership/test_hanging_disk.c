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

/* Completes the write that hangs, but not the next one. */
static void finish_one_write(struct machine *machine)
{
    cluster_copy(&machine->file, machine->run.storing);
    machine->run.storing = NULL;
    membership_stored(machine->run.membership, 0);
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
    finish_one_write(m[1]);
    tap_ok(m[1]->file.keys.items[0].number != SITE_FIRST_KEY,
           "the write that the switch waits for has the new key");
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

static void test_earlier_write(void)
{
    const struct node_member_task task = {.type = MEMBER_TASK_INVITE, .handle = 1, .number = 1};
    struct site *site = site_open_running(2, 0, 0);
    struct machine **m = site->machines;
    m[2]->disk_hangs = true;
    machine_do_task(m[2], task);
    machine_do_task(m[2], task);
    machine_do_task(m[1], (struct node_member_task){.type = MEMBER_TASK_REKEY, .handle = 1});
    site_run(site, LIMIT_PING_MS);
    finish_one_write(m[2]);
    tap_equal(machine_cluster(m[2])->keys.count, 1,
              "a write that began before an offer does not confirm it");
    m[2]->run.task = TASK_UNANSWERED;
    finish_one_write(m[2]);
    tap_equal(machine_cluster(m[2])->keys.count, 2, "the next write confirms the offer");
    tap_equal(m[2]->run.task, TASK_DONE,
              "a join token waits for a write that began after its request");
    let_disk_go(m[2]);
    site_close(site);
}

static void test_rival_offer(void)
{
    const struct node_member_task task = {.type = MEMBER_TASK_REKEY, .handle = 1};
    struct site *site = site_open_running(2, 0, 0);
    struct machine **m = site->machines;
    m[2]->disk_hangs = true;
    machine_do_task(m[2], task);
    const uint64_t own = peer_keys_newest(&m[2]->run.storing->keys);
    machine_do_task(m[1], task);
    machine_ping(m[1], m[2]);
    let_disk_go(m[2]);
    tap_ok(peer_keys_find(&m[2]->file.keys, own),
           "another voter's offer does not displace a key that is being stored");
    site_close(site);
}

int main(void)
{
    test_keys();
    test_join_token();
    test_earlier_write();
    test_rival_offer();
    return tap_done();
}
