/* Several fcntl requests of one owner are cancelled. Afterwards the owner holds exactly the bytes
 * of its successful requests (rule C8), whether its node applies the log or restores a snapshot. */
#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "interleavings.h"

enum { LATER_MS = 500 };

static const enum node_flock shared = NODE_FLOCK_SHARED;
static const enum node_flock exclusive = NODE_FLOCK_EXCLUSIVE;
static const enum node_flock unlock = NODE_FLOCK_UNLOCK;

static struct nodes *nodes;
static struct nodes_file own;   /* on N */
static struct nodes_file other; /* on C */

static void begin(void)
{
    nodes = rows_begin(NODES_TTL_MS);
    nodes_set(nodes, A, "l", ".limit", "unlimited\n");
    nodes_open_file(nodes, N, "l", "f", 7, &own);
    nodes_open_file(nodes, C, "l", "f", 7, &other);
}

static uint32_t ask(const struct nodes_file *file, enum node_flock how, bool wait, uint64_t start,
                    uint64_t end)
{
    const struct node_request request = {.op = NODE_OP_SETLK,
                                         .inode = file->inode,
                                         .handle = file->handle,
                                         .fcntl = {how, wait, 1, start, end}};
    return nodes_ask(nodes, file->at, request, 7);
}

static int set(const struct nodes_file *file, enum node_flock how, uint64_t start, uint64_t end)
{
    return nodes_wait(nodes, file->at, ask(file, how, false, start, end), LATER_MS);
}

static void fall_behind(void)
{
    nodes_lose(nodes, 0, N, NODES_ENTRIES);
}

static void catch_up(bool by_snapshot)
{
    if (by_snapshot)
        rows_give_snapshot(nodes);
    nodes_let_go_all(nodes);
    nodes_run(nodes, LATER_MS);
}

static void finish(void)
{
    tap_equal(nodes_at(nodes, N)->node->requests->fcntl_requests, 0, "no fcntl request is left");
    nodes_close(nodes);
}

/* The second request converts what the first one was granted, so neither CANCEL ends it. */
static void test_third_request(bool by_snapshot, bool refused)
{
    begin();
    set(&other, exclusive, 20, 20);
    fall_behind();
    const uint32_t first = ask(&own, shared, true, 0, 9);
    const uint32_t second = ask(&own, exclusive, true, 0, 9);
    nodes_interrupt(nodes, N, first);
    nodes_interrupt(nodes, N, second);
    const uint32_t third = ask(&own, exclusive, false, 5, refused ? 20 : 9);
    catch_up(by_snapshot);
    tap_equal(nodes_answer(nodes, N, third), refused ? -EAGAIN : 0,
              "a third request asks for a part of what two have given up, snapshot: %d",
              by_snapshot);
    tap_equal(set(&other, exclusive, 0, 4), 0,
              "the other bytes of the cancelled requests are free");
    tap_equal(set(&other, shared, 5, 9), refused ? 0 : -EAGAIN,
              "the third request holds its bytes only if it succeeded");
    finish();
}

static void check_still_reads(const char *what, bool by_snapshot)
{
    catch_up(by_snapshot);
    tap_equal(rows_token(nodes, &own), 0, "a reader gives up %s, snapshot: %d", what, by_snapshot);
    tap_equal(set(&other, exclusive, 0, 0), -EAGAIN, "the reader's lock still excludes writers");
    tap_equal(set(&other, shared, 0, 9), 0, "the reader's lock still admits readers");
    tap_equal(set(&own, unlock, 0, 9), 0, "the reader unlocks");
    tap_equal(set(&other, exclusive, 0, UINT64_MAX), 0,
              "no byte is locked after the reader's unlock");
    finish();
}

static void test_two_upgrades(bool by_snapshot, bool same_bytes)
{
    begin();
    set(&own, shared, 0, 9);
    fall_behind();
    nodes_interrupt(nodes, N, ask(&own, exclusive, true, same_bytes ? 0 : 20, same_bytes ? 9 : 29));
    nodes_interrupt(nodes, N, ask(&own, exclusive, true, 0, 9));
    check_still_reads(same_bytes ? "two upgrades" : "a lock and an upgrade", by_snapshot);
}

static void test_queued_upgrade(bool by_snapshot, bool in_part)
{
    begin();
    set(&own, shared, 0, 9);
    set(&other, shared, 0, 9);
    const uint32_t upgrade = ask(&own, exclusive, true, 0, in_part ? 4 : 9);
    nodes_run(nodes, LATER_MS);
    fall_behind();
    set(&other, unlock, 0, 9);
    nodes_interrupt(nodes, N, upgrade);
    check_still_reads(in_part ? "a wait for a part" : "a wait", by_snapshot);
}

int main(void)
{
    for (int i = 0; i < 4; i++) {
        test_third_request(i & 1, i & 2);
        test_two_upgrades(i & 1, i & 2);
        test_queued_upgrade(i & 1, i & 2);
    }
    return tap_done();
}
