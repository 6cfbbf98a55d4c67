/*
 * Tests a node whose log runs ahead of its commit index. It takes the leader's commit index even
 * from a message whose entries find no room, and it does not run out of memory for entries that are
 * on its disk.
 */
#include <stdlib.h>

#include "fs/wire/peer_codec.h"
#include "interleavings.h"

enum {
    PENDING = 1024,
    FULL = PENDING - 1, /* as many as a node takes */
};

/* What A, which leads, would send behind the end of B's log. A leader sends what it has not yet
 * written itself. */
static void give_entries(struct nodes *nodes, uint32_t count, uint64_t commit)
{
    struct raft *raft = nodes_raft(nodes, B);
    const uint64_t term = raft_get_term(raft);
    const uint64_t last = raft_get_last_index(raft);
    const struct raft_message message = {.type = RAFT_MESSAGE_APPEND,
                                         .from = A,
                                         .to = B,
                                         .term = term,
                                         .append = {.prev_index = last,
                                                    .prev_term = raft_get_term_at(raft, last),
                                                    .commit = commit,
                                                    .count = count}};
    char *bytes = malloc(CODEC_PEER_HEADER_BYTES + count * (size_t)CODEC_PEER_ENTRY_BYTES);
    size_t len = codec_encode_message(&message, bytes);
    for (uint32_t i = 0; i < count; i++)
        len += codec_encode_entry(term, RAFT_ENTRY_NOOP, 0, bytes + len);
    nodes_event(nodes, B,
                &(struct node_event){.type = NODE_EVENT_MESSAGE, .message = {bytes, len}});
    free(bytes);
}

/* B's memory is full of entries that A has sent, and of which nobody knows that they are committed.
 * Returns the last of them. */
static uint64_t fill(struct nodes *nodes)
{
    const uint64_t begin = nodes_applied(nodes, B);
    nodes_cut(nodes, A);
    for (uint64_t count = FULL; count > 0;) {
        uint64_t part = count < RAFT_APPEND_ENTRIES_MAX ? count : RAFT_APPEND_ENTRIES_MAX;
        give_entries(nodes, (uint32_t)part, 0);
        count -= part;
    }
    tap_equal(raft_get_last_index(nodes_raft(nodes, B)), begin + FULL, "all entries are taken");
    tap_equal(nodes_applied(nodes, B), begin, "no uncommitted entry is applied");
    return begin + FULL;
}

static struct nodes *begin(void)
{
    struct nodes *nodes = nodes_open_small(2, 0, NODES_TTL_MS, PENDING);
    nodes_lead(nodes, A);
    nodes_run(nodes, 300);
    return nodes;
}

/* The commit index rides on entries: where each message has some, there is no other word of it. */
static void test_commit_behind_full_memory(void)
{
    struct nodes *nodes = begin();
    const uint64_t last = fill(nodes);
    give_entries(nodes, 1, last);
    tap_ok(nodes_applied(nodes, B) >= last,
           "committed entries are applied although memory is full");
    give_entries(nodes, 1, last);
    give_entries(nodes, 1, last + 1);
    tap_ok(nodes_applied(nodes, B) >= last + 1, "later entries are taken after the commit");
    nodes_close(nodes);
}

/* Nobody but B has those entries, and they commit with an entry of its own term. */
static void test_leader_with_full_memory(void)
{
    struct nodes *nodes = begin();
    const uint64_t last = fill(nodes);
    nodes_crash(nodes, A, true);
    nodes_heal(nodes, A);
    nodes_start(nodes, A);
    nodes_lose(nodes, A, B, NODES_APPEND_REPLY);
    uint64_t term = raft_get_term(nodes_raft(nodes, B));
    nodes_run(nodes, 12000);
    tap_ok(raft_get_term(nodes_raft(nodes, B)) > term + 2,
           "B is elected several times without committing");
    nodes_let_go_all(nodes);
    nodes_lead(nodes, B);
    tap_ok(nodes_applied(nodes, B) > last, "B applies its entries when they commit at last");
    tap_equal(nodes_mkdir(nodes, A, "m"), 0, "mkdir succeeds after the late commit");
    nodes_run(nodes, 300);
    tap_ok(nodes_lock(nodes, B, "m") != 0, "B sees the new lock");
    nodes_close(nodes);
}

/* Its entries come from a leader that knows less of the commit index than they do, and whose own
 * one finds no room: as after a restart of all. */
static void test_noop_behind_full_memory(void)
{
    struct nodes *nodes = begin();
    const uint64_t last = fill(nodes);
    give_entries(nodes, 1, 0);
    tap_equal(raft_get_last_index(nodes_raft(nodes, B)), last + 1,
              "one more entry is taken although memory is full");
    tap_ok(nodes_applied(nodes, B) < last, "nothing is applied before the commit");
    give_entries(nodes, 1, last + 1);
    tap_equal(nodes_applied(nodes, B), last + 1, "all entries are applied after the commit");
    nodes_close(nodes);
}

/* A follower with a full disk takes no entries, but still follows the leader. */
static void test_full_disk_hears_leader(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct raft *raft = nodes_raft(nodes, C);
    const uint64_t term = raft_get_term(raft);
    const uint64_t last = raft_get_last_index(raft);
    /* The disk is full, what was sent before is on it, and its commit index not yet known. */
    nodes_lose(nodes, A, C, NODES_HEARTBEAT);
    tap_equal(nodes_mkdir(nodes, A, "m"), 0, "an entry is committed while C has room");
    tap_ok(raft_get_last_index(raft) > last && nodes_applied(nodes, C) <= last,
           "C has the entry and has not applied it");
    nodes_let_go_all(nodes);
    nodes_at(nodes, C)->log_room = 0;
    tap_equal(nodes_mkdir(nodes, A, "n"), 0, "an entry is committed while C has no room");
    nodes_run(nodes, NODES_HEARTBEAT_MS / 10); /* the leader did not need C */
    tap_ok(nodes_applied(nodes, C) > last, "a full follower applies its earlier entries");
    for (int i = 0; i < 20; i++)
        nodes_run(nodes, NODES_ELECTION_MS);
    tap_equal(raft_get_leader(raft), A, "a full follower still follows the leader");
    tap_equal(raft_get_term(raft), term, "a full follower causes no election");
    nodes_at(nodes, C)->log_room = UINT64_MAX / 2;
    nodes_run(nodes, 1000);
    tap_equal(nodes_applied(nodes, C), nodes_applied(nodes, A),
              "the follower catches up when it has room");
    nodes_close(nodes);
}

/* Entries leave room for what has no other place: terms, votes, a reset, and what a start appends.
 * Else the daemon of a full disk could not be started any more. */
static void test_full_disk_keeps_room_to_start(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct raft *raft = nodes_raft(nodes, C);
    uint64_t last = raft_get_last_index(raft);
    nodes_at(nodes, C)->log_room = LIMIT_LOG_START_BYTES;
    tap_equal(nodes_mkdir(nodes, A, "m"), 0,
              "an entry is committed while C has only the room for a start");
    nodes_run(nodes, 1000);
    tap_equal(raft_get_last_index(raft), last, "C keeps the room for a start free");
    tap_equal(raft_get_leader(raft), A, "C still follows the leader");
    nodes_at(nodes, C)->log_room = LIMIT_LOG_START_BYTES + LIMIT_COMMAND_BYTES;
    nodes_run(nodes, 1000);
    tap_ok(raft_get_last_index(raft) > last, "C takes the entry when it has a little more room");
    nodes_close(nodes);
}

/* Of the entries of one message, all but the last carry the number of the previous write. After a
 * start that number is 0, and the disk may report it if it syncs between two entries. */
static void test_first_write_partly_durable(void)
{
    struct nodes *nodes = begin();
    nodes_cut(nodes, A);
    nodes_crash(nodes, B, false);
    nodes_start(nodes, B);
    struct nodes_server *server = nodes_at(nodes, B);
    const uint64_t last = raft_get_last_index(nodes_raft(nodes, B));
    server->holds_writes = true;
    give_entries(nodes, 2, 0);
    tap_ok(server->writes_count == 2 && server->writes[0].number == 0,
           "the first of two entries after a start belongs to write 0");
    nodes_event(nodes, B, &(struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {0}});
    tap_equal(raft_get_durable(nodes_raft(nodes, B)), last,
              "a report of write 0 makes no entry durable");
    nodes_persist(nodes, B);
    tap_equal(raft_get_durable(nodes_raft(nodes, B)), last + 2,
              "the report of write 1 makes both entries durable");
    nodes_close(nodes);
}

int main(void)
{
    test_commit_behind_full_memory();
    test_noop_behind_full_memory();
    test_full_disk_hears_leader();
    test_full_disk_keeps_room_to_start();
    test_leader_with_full_memory();
    test_first_write_partly_durable();
    return tap_done();
}
