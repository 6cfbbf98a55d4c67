/*
 * A busy leader delays entries to nodes that it does not need for a commit
 * (raft/thrifty_replication.c). These tests check that the delay has no other effect on such a
 * node. They use node N, which has no vote and is therefore never needed.
 */
#include "interleavings.h"

enum { THRIFTY_DELAY_MS = NODES_HEARTBEAT_MS / 10 };

static uint64_t last_of(const struct nodes *nodes, uint32_t at)
{
    return raft_get_last_index(nodes_raft(nodes, at));
}

/* A commits `writes` large commands without time passing, and keeps them back from N. */
static void spare(struct nodes *nodes, uint32_t writes)
{
    static const char content[LIMIT_CONTENT_BYTES];
    struct nodes_file file;
    nodes_end_read_leases(nodes);
    rows_claim(nodes, A, "a", 7, &file);
    const struct node_request write = {.op = NODE_OP_WRITE,
                                       .inode = file.inode,
                                       .handle = file.handle,
                                       .write = {.data = {content, sizeof content}}};
    for (uint32_t i = 0; i < writes; i++)
        nodes_wait(nodes, A, nodes_ask(nodes, A, write, 7), 0);
    tap_equal(nodes_applied(nodes, A) - last_of(nodes, N), writes, "N lacks committed entries");
}

static void test_sent_from_memory(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const struct node *leader = nodes_at(nodes, A)->node;
    char buffer[LIMIT_COMMAND_BYTES];
    size_t len;
    uint64_t term;
    uint32_t type;
    spare(nodes, 3);
    const uint64_t next = last_of(nodes, N) + 1;
    tap_ok(node_copy_entry(leader, next, buffer, &len, &term, &type),
           "the leader keeps withheld entries in memory");
    nodes_run(nodes, THRIFTY_DELAY_MS);
    tap_equal(last_of(nodes, N), last_of(nodes, A), "the leader's timer sends withheld entries");
    nodes_lead(nodes, B);
    tap_ok(!node_copy_entry(leader, next, buffer, &len, &term, &type),
           "a follower keeps no withheld entries in memory");
    nodes_close(nodes);
}

static void test_compaction(uint32_t writes)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    spare(nodes, writes);
    nodes_make_snapshot(nodes, A);
    nodes_run(nodes, NODES_HEARTBEAT_MS);
    tap_equal(nodes_applied(nodes, N), nodes_applied(nodes, A),
              "a spared node gets all %u entries although the leader compacts its log",
              (unsigned)writes);
    tap_equal(nodes_at(nodes, N)->snapshot.index, 0, "a spared node needs no snapshot");
    nodes_close(nodes);
}

static void test_own_command(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    nodes_open_file(nodes, N, "l", "f", 8, &file);
    spare(nodes, 1);
    rows_hold_disks(nodes);
    nodes_ask_flock(nodes, &file, NODE_FLOCK_EXCLUSIVE, false, 8);
    nodes_settle(nodes);
    tap_equal(last_of(nodes, N), nodes_applied(nodes, A) + 1,
              "a spared node writes its own command together with the majority");
    nodes_close(nodes);
}

static void test_read(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, N, "l");
    spare(nodes, 1);
    tap_equal(nodes_wait(nodes, N, nodes_ask_lookup(nodes, N, lock, "a"), 0), 0,
              "a lookup on a spared node waits for no timer");
    nodes_close(nodes);
}

static void test_handover(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    spare(nodes, 3);
    const uint32_t spared = last_of(nodes, B) < last_of(nodes, C) ? B : C;
    tap_ok(last_of(nodes, spared) < last_of(nodes, A), "the leader spares one voter too");
    nodes_transfer(nodes, spared);
    nodes_settle(nodes);
    tap_equal(nodes_leader(nodes), spared, "leadership is handed to a spared voter without delay");
    nodes_close(nodes);
}

int main(void)
{
    test_sent_from_memory();
    test_compaction(3);
    test_compaction(2 * RAFT_APPEND_BYTES_MAX / LIMIT_CONTENT_BYTES);
    test_own_command();
    test_read();
    test_handover();
    return tap_done();
}
