/*
 * A leader's snapshot is read, received, checked, made durable and restored. A damaged snapshot or
 * a failing disk leads to a refusal and does no harm. If the receiver makes its own snapshot
 * meanwhile, the newer of the two stays.
 *
 * SEED repeats a run.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/io/store/disk_format.h"
#include "fs/io/store/snapshot_file.h"
#include "fs/io/store/snapshot_file_internal.h"
#include "tests/lib/files.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/powerless_disk.h"
#include "tests/lib/tap.h"

#define DIRECTORY "/data"

enum { BYTES_MAX = 16384 };

static uint64_t seed;

/* A leader's snapshot, as it is sent. */
struct sent {
    uint64_t index;
    uint64_t term;
    uint64_t digest;
    char bytes[BYTES_MAX];
    size_t len;
};

static struct sent older, newer; /* of one leader */

/* The sender or receiver of a snapshot. Its node is either a running one or that of a test
 * fixture. */
struct server {
    uv_loop_t loop;
    struct node *node;
    void *memory; /* of a node of its own */
    struct snapshot_writer *writer;
    uint64_t written_bytes;
    uint64_t write; /* the last one that its node has asked for */
    uint32_t passed_ms;
    bool restored;
    unsigned done, failed, received, refused;
    uint64_t done_index;
    struct snapshot_info info;
    struct raft_member members[RAFT_MEMBERS_MAX];
    size_t members_count;
    char why[512];
};

static void sink(void *context, const struct node_action *action)
{
    struct server *server = context;
    server->restored = server->restored || action->type == NODE_ACTION_RESTORED;
    if (action->type == NODE_ACTION_PERSIST_STATE)
        server->write = action->persist_state.write;
    if (action->type == NODE_ACTION_PERSIST_ENTRY)
        server->write = action->persist_entry.write;
}

static void step(struct server *server, struct node_event event)
{
    event.now_ms = event.wall_ms = 1000 + server->passed_ms;
    event.log_room = event.snapshot_room = 1 << 30;
    node_step(server->node, &event, sink, server);
}

static void on_done(void *context, uint64_t index)
{
    struct server *server = context;
    server->done++;
    server->done_index = index;
}

static void on_failed(void *context, const char *why)
{
    struct server *server = context;
    server->failed++;
    snprintf(server->why, sizeof server->why, "%s", why);
}

static void on_received(void *context, const struct snapshot_info *info,
                        const struct raft_member *members, size_t members_count)
{
    struct server *server = context;
    server->received++;
    server->info = *info;
    memcpy(server->members, members, members_count * sizeof *members);
    server->members_count = members_count;
    if (server->memory) /* a fixture's leads */
        step(server, (struct node_event){
                         .type = NODE_EVENT_SNAPSHOT_DURABLE,
                         .snapshot_durable = {info->index, info->term, members, members_count}});
}

static void on_refused(void *context, const char *why)
{
    struct server *server = context;
    server->refused++;
    snprintf(server->why, sizeof server->why, "%s", why);
}

static const struct snapshot_handler handler = {on_done, on_failed, on_received, on_refused};

static void open_writer(struct server *server, const struct disk *disk, const char *directory,
                        const struct snapshot_options *options, const struct snapshot_info *last)
{
    int error = uv_loop_init(&server->loop);
    if (!error)
        error = snapshot_writer_open(&server->loop, disk, directory, options, last, server->node,
                                     &handler, server, &server->writer);
    if (error)
        abort();
}

static void make_node(struct server *server, bool starts)
{
    struct node_config config = {.id = 2,
                                 .incarnation = 77,
                                 .boot_id = {9},
                                 .file_device = 1,
                                 .file_inode = 2,
                                 .ttl_ms = 10000,
                                 .op_timeout_ms = 5000,
                                 .joins = true};
    server->memory = calloc(1, node_size(&fixture_limits));
    server->node = node_init(server->memory, &fixture_limits, &config);
    if (!server->node)
        abort();
    if (!starts)
        return;
    /* A leader's term is known before its snapshot comes. */
    step(server, (struct node_event){.type = NODE_EVENT_RECOVERED_STATE,
                                     .recovered_state = {UINT32_MAX, 0}});
    step(server, (struct node_event){.type = NODE_EVENT_START});
}

static const struct snapshot_options in_process = {.log_bytes = 1000, .in_process = true};

/* One that has just joined. */
static void open_server(struct server *server, struct powerless_disk *disk)
{
    *server = (struct server){0};
    make_node(server, true);
    open_writer(server, powerless_disk_calls(disk), DIRECTORY, &in_process,
                &(struct snapshot_info){0});
}

static void close_server(struct server *server)
{
    snapshot_writer_close(server->writer);
    uv_run(&server->loop, UV_RUN_DEFAULT);
    if (uv_loop_close(&server->loop))
        abort();
    free(server->memory);
}

static void run(struct server *server)
{
    uv_run(&server->loop, UV_RUN_DEFAULT);
}

static void receive(struct server *server, const struct sent *sent, const char *bytes, size_t len,
                    size_t chunk)
{
    size_t at = 0;
    bool done = false;
    while (!done) {
        size_t part = chunk && chunk < len - at ? chunk : len - at;
        done = at + part == len;
        snapshot_receive_chunk(server->writer, sent->index, sent->term, at, bytes + at, part, done);
        at += part;
    }
}

static void receive_all(struct server *server, const struct sent *sent)
{
    receive(server, sent, sent->bytes, sent->len, 1000);
    run(server);
}

/* The leader */

static struct fixture *busy_fixture(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, file, handle;

    fixture_mkdir(fixture, NODE_ROOT_INODE, "lock", &lock);
    fixture_create(fixture, lock, "held", true, 30, &file, &handle);
    fixture_write(fixture, file, handle, "a process id, say");
    return fixture;
}

static int snapshot_read(const struct snapshot_writer *writer, uint64_t index, uint64_t offset,
                         char *buffer, size_t size, size_t *ret_len, bool *ret_done)
{
    struct snapshot_part part;

    if (!snapshot_find_part(writer, index, offset, size, &part))
        return -ESTALE;
    *ret_len = part.len;
    *ret_done = part.done;
    return snapshot_read_part(&part, buffer);
}

static void make_sent(struct fixture *fixture, struct powerless_disk *disk, struct sent *ret_sent)
{
    struct server leader = {.node = fixture->node};
    bool done = false;

    open_writer(&leader, powerless_disk_calls(disk), DIRECTORY, &in_process,
                &(struct snapshot_info){0});
    snapshot_writer_consider(leader.writer, fixture->node, 2000, false);
    run(&leader);
    *ret_sent = (struct sent){.index = leader.done_index,
                              .digest = lock_table_digest(node_table(fixture->node))};
    uint64_t applied;
    node_get_applied(fixture->node, &applied, &ret_sent->term);
    while (!done) {
        size_t len = 0;
        int error = snapshot_read(leader.writer, ret_sent->index, ret_sent->len,
                                  ret_sent->bytes + ret_sent->len, 100, &len, &done);
        if (error || ret_sent->len + len + 100 > BYTES_MAX)
            abort();
        ret_sent->len += len;
    }
    close_server(&leader);
}

static void make_both(void)
{
    struct powerless_disk *disk = powerless_disk_new(1);
    struct fixture *fixture = busy_fixture();
    uint64_t inode;

    make_sent(fixture, disk, &older);
    fixture_mkdir(fixture, NODE_ROOT_INODE, "another", &inode);
    make_sent(fixture, disk, &newer);
    tap_ok(older.len > 300 && newer.len > older.len && newer.index > older.index,
           "snapshots %" PRIu64 " and %" PRIu64 ", %zu and %zu bytes", older.index, newer.index,
           older.len, newer.len);
    fixture_close(fixture);
    powerless_disk_free(disk);
}

static void test_read(void)
{
    struct powerless_disk *disk = powerless_disk_new(1);
    struct fixture *fixture = busy_fixture();
    struct server leader = {.node = fixture->node};
    char buffer[BYTES_MAX];
    uint64_t inode;
    size_t len = 0;
    bool done = false;

    open_writer(&leader, powerless_disk_calls(disk), DIRECTORY, &in_process,
                &(struct snapshot_info){0});
    tap_equal(snapshot_read(leader.writer, older.index, 0, buffer, 10, &len, &done), -ESTALE,
              "without a snapshot there is nothing to send");
    snapshot_writer_consider(leader.writer, fixture->node, 2000, false);
    run(&leader);
    tap_ok(leader.done_index == older.index &&
               snapshot_read(leader.writer, older.index, 0, buffer, sizeof buffer, &len, &done) ==
                   0 &&
               len == older.len && done,
           "the whole snapshot is read at once");
    tap_ok(snapshot_read(leader.writer, older.index, older.len - 7, buffer, 7, &len, &done) == 0 &&
               len == 7 && done,
           "the last bytes are read, and marked as the end");
    tap_ok(snapshot_read(leader.writer, older.index, older.len - 8, buffer, 7, &len, &done) == 0 &&
               len == 7 && !done,
           "bytes just before the end are not marked as the end");
    tap_ok(snapshot_read(leader.writer, older.index, older.len, buffer, 7, &len, &done) == 0 &&
               len == 0 && done,
           "a read at the end returns nothing");
    tap_equal(snapshot_read(leader.writer, older.index, older.len + 1, buffer, 7, &len, &done),
              -ESTALE, "a read past the end is refused");
    tap_equal(snapshot_read(leader.writer, older.index + 1, 0, buffer, 7, &len, &done), -ESTALE,
              "a read of an unknown snapshot gets ESTALE");
    struct snapshot_part part;
    tap_ok(snapshot_find_part(leader.writer, older.index, 5, 50, &part), "a part is found");
    fixture_mkdir(fixture, NODE_ROOT_INODE, "another", &inode);
    snapshot_writer_consider(leader.writer, fixture->node, 9000, false);
    run(&leader);
    tap_equal(snapshot_read_part(&part, buffer), -ENOENT,
              "a part that was found before its snapshot was replaced cannot be read");
    tap_equal(snapshot_read(leader.writer, older.index, 5, buffer, 50, &len, &done), -ESTALE,
              "a read of the replaced snapshot gets ESTALE");
    tap_equal(snapshot_read(leader.writer, newer.index, 0, buffer, sizeof buffer, &len, &done), 0,
              "the newer snapshot is readable");
    powerless_disk_fail(disk, POWERLESS_READ, 1, 1, -EIO);
    tap_equal(snapshot_read(leader.writer, newer.index, 0, buffer, sizeof buffer, &len, &done),
              -EIO, "an error of the disk is returned");
    close_server(&leader);
    fixture_close(fixture);
    powerless_disk_free(disk);
}

/* What a start finds. */
static int load(struct powerless_disk *disk, struct snapshot_info *ret_info, uint64_t *ret_digest)
{
    struct server server = {0};
    char message[512] = "";

    make_node(&server, false);
    int error = snapshot_load(powerless_disk_calls(disk), DIRECTORY, server.node, ret_info, message,
                              sizeof message);
    if (error)
        tap_note("%s", message);
    *ret_digest = lock_table_digest(node_table(server.node));
    free(server.memory);
    return error;
}

static bool has_only(struct powerless_disk *disk, const struct sent *sent)
{
    struct snapshot_info info;
    uint64_t digest, size = 0;
    char byte;

    if (load(disk, &info, &digest))
        return false;
    for (uint64_t bit = 1 << 30; bit; bit /= 2)
        if (powerless_disk_peek(disk, DIRECTORY "/reserve", size + bit - 1, &byte, 1))
            size += bit;
    if (!sent)
        return !info.index && powerless_disk_used(disk) == size;
    return info.index == sent->index && info.term == sent->term && digest == sent->digest &&
           powerless_disk_used(disk) == size + sent->len;
}

/* The snapshot of the only voter of so many members. */
static void make_sent_of_members(size_t count, struct sent *ret_sent)
{
    static struct raft_member members[RAFT_MEMBERS_MAX];
    static struct fixture fixture;
    struct powerless_disk *disk = powerless_disk_new(1);
    for (size_t i = 0; i < count; i++)
        members[i] = (struct raft_member){.id = i + 1, .voter = i == 0};
    const struct node_config config = {.id = 1,
                                       .incarnation = 77,
                                       .ttl_ms = 10000,
                                       .op_timeout_ms = 5000,
                                       .members = members,
                                       .members_count = count};
    struct server leader = {.memory = calloc(1, node_size(&fixture_limits))};
    fixture.node = leader.node = node_init(leader.memory, &fixture_limits, &config);
    step(&leader, (struct node_event){.type = NODE_EVENT_START});
    for (int i = 0; i < 3; i++)
        step(&leader,
             (struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {leader.write}});
    leader.passed_ms = 1000; /* it commits when the read leases are over that it may have given */
    step(&leader, (struct node_event){.type = NODE_EVENT_TIMER});
    make_sent(&fixture, disk, ret_sent);
    free(leader.memory);
    powerless_disk_free(disk);
}

/* A record has room for 128 members. */
static void test_many_members(void)
{
    static const size_t counts[] = {127, 128, 129, RAFT_MEMBERS_MAX};
    static struct sent sent;
    for (size_t i = 0; i < sizeof counts / sizeof *counts; i++) {
        struct powerless_disk *disk = powerless_disk_new(1);
        struct server server;
        size_t same = 0;
        make_sent_of_members(counts[i], &sent);
        open_server(&server, disk);
        receive_all(&server, &sent);
        for (size_t at = 0; at < server.members_count; at++)
            same += server.members[at].id == at + 1 && server.members[at].voter == (at == 0);
        tap_ok(server.restored && same == counts[i] && server.members_count == same,
               "a snapshot brings all of %zu members", counts[i]);
        close_server(&server);

        char message[512];
        struct snapshot_info info;
        server = (struct server){0};
        make_node(&server, false);
        tap_equal(snapshot_load(powerless_disk_calls(disk), DIRECTORY, server.node, &info, message,
                                sizeof message),
                  0, "the next start loads the snapshot with many members");
        step(&server, (struct node_event){.type = NODE_EVENT_RECOVERED_SNAPSHOT,
                                          .recovered_snapshot = {info.index, info.term}});
        tap_ok(node_has_voter(server.node, 1) && !node_has_voter(server.node, 2),
               "the loaded snapshot has the voter of its first record");
        free(server.memory);
        powerless_disk_free(disk);
    }
}

static void test_receive(void)
{
    static const size_t chunks[] = {0, 1, 7, 48, 100, 4096};

    for (size_t i = 0; i < sizeof chunks / sizeof *chunks; i++) {
        struct powerless_disk *disk = powerless_disk_new(seed + i);
        struct snapshot_info info;
        struct server server;
        uint64_t digest, room;

        open_server(&server, disk);
        room = snapshot_writer_room(server.writer);
        receive(&server, &older, older.bytes, older.len, chunks[i]);
        tap_ok(!server.received && !server.refused, "nothing is reported before the loop runs");
        run(&server);
        tap_ok(server.received == 1 && server.info.index == older.index &&
                   server.info.term == older.term && server.info.received &&
                   server.info.bytes == older.len,
               "a snapshot is received in chunks of %zu: %s", chunks[i], server.why);
        tap_ok(server.members_count == 1 && server.members[0].id == 1 && server.members[0].voter,
               "a received snapshot has the leader's members");
        tap_equal(snapshot_writer_room(server.writer), room, "the reserve is as it was");
        powerless_disk_cut(disk, seed);
        tap_ok(load(disk, &info, &digest) == 0 && info.index == older.index && info.received &&
                   digest == older.digest,
               "a received snapshot survives a loss of power, marked as received");
        tap_ok(server.restored && lock_table_digest(node_table(server.node)) == older.digest,
               "the node's state is the same");

        receive_all(&server, &newer);
        tap_ok(server.received == 2 && has_only(disk, &newer),
               "a newer snapshot replaces the received one");
        receive_all(&server, &older);
        tap_ok(server.refused == 1 && strstr(server.why, "is there"),
               "an older snapshot is refused: %s", server.why);
        size_t len = 0;
        bool done;
        char buffer[BYTES_MAX];
        tap_ok(snapshot_read(server.writer, newer.index, 0, buffer, sizeof buffer, &len, &done) ==
                       0 &&
                   len == newer.len && memcmp(buffer, newer.bytes, len) == 0,
               "what was received can be sent on");
        close_server(&server);
        powerless_disk_free(disk);
    }
}

static void test_begun_anew(void)
{
    struct powerless_disk *disk = powerless_disk_new(seed);
    struct server server;

    open_server(&server, disk);
    for (unsigned i = 0; i < 3; i++)
        snapshot_receive_chunk(server.writer, newer.index, newer.term, (uint64_t)100 * i,
                               newer.bytes + 100 * i, 100, false);
    receive_all(&server, &older);
    tap_ok(server.received == 1 && has_only(disk, &older),
           "a new transfer replaces an unfinished one");
    snapshot_receive_chunk(server.writer, newer.index, newer.term, 0, newer.bytes, 100, false);
    receive_all(&server, &newer);
    tap_ok(server.received == 2 && has_only(disk, &newer),
           "a restarted transfer replaces its unfinished self");
    snapshot_receive_chunk(server.writer, newer.index + 1, newer.term, 0, newer.bytes, 100, false);
    close_server(&server);
    tap_ok(has_only(disk, &newer), "closing removes an unfinished transfer");
    powerless_disk_free(disk);
}

/* What comes of these bytes; afterwards the right ones must be taken. */
static void expect_refusal(struct server *server, struct powerless_disk *disk,
                           const struct sent *announced, const char *bytes, size_t len,
                           unsigned *ret_wrong)
{
    unsigned refused = server->refused;
    receive(server, announced, bytes, len, 0);
    run(server);
    *ret_wrong += server->refused != refused + 1 || server->received != 1 ||
                  !strstr(server->why, DIRECTORY "/snapshot-");
    *ret_wrong += powerless_disk_used(disk) != snapshot_writer_room(server->writer) + older.len;
}

static void test_damage(void)
{
    struct powerless_disk *disk = powerless_disk_new(seed);
    struct server server;
    unsigned wrong = 0;
    char bytes[BYTES_MAX + 1];

    open_server(&server, disk);
    receive_all(&server, &older);
    memcpy(bytes, newer.bytes, newer.len);
    bytes[newer.len] = 0;
    for (size_t at = 0; at < newer.len; at++)
        for (unsigned bit = 0; bit < 8; bit += 3) {
            bytes[at] = (char)(newer.bytes[at] ^ (1u << bit));
            expect_refusal(&server, disk, &newer, bytes, newer.len, &wrong);
            bytes[at] = newer.bytes[at];
        }
    tap_equal(wrong, 0, "a snapshot with any byte damaged is refused and removed: %s", server.why);
    for (size_t len = 0; len < newer.len; len++)
        expect_refusal(&server, disk, &newer, bytes, len, &wrong);
    tap_equal(wrong, 0, "a snapshot that is truncated anywhere is refused: %s", server.why);
    expect_refusal(&server, disk, &newer, bytes, newer.len + 1, &wrong);
    tap_equal(wrong, 0, "a snapshot with an extra byte is refused: %s", server.why);
    struct sent other = newer;
    other.index++;
    expect_refusal(&server, disk, &other, bytes, newer.len, &wrong);
    tap_equal(wrong, 0, "a snapshot announced with another index is refused: %s", server.why);
    other = newer;
    other.term++;
    expect_refusal(&server, disk, &other, bytes, newer.len, &wrong);
    tap_equal(wrong, 0, "a snapshot announced with another term is refused: %s", server.why);
    receive_all(&server, &newer);
    tap_ok(server.received == 2 && has_only(disk, &newer), "the undamaged snapshot is taken");
    close_server(&server);
    powerless_disk_free(disk);
}

static void test_disk_errors(void)
{
    static const struct {
        enum powerless_call call;
        int error;
        const char *name;
    } faults[] = {
        {POWERLESS_CREATE, -ENOSPC, "create"},
        {POWERLESS_WRITE, -ENOSPC, "write"},
        {POWERLESS_OPEN, -EMFILE, "open"},
        {POWERLESS_READ, -EIO, "read"},
        {POWERLESS_SYNC, -EIO, "sync"},
        {POWERLESS_RENAME, -EIO, "rename"},
        {POWERLESS_SYNC_DIRECTORY, -EIO, "names"},
    };

    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) {
        struct powerless_disk *disk = powerless_disk_new(seed + i);
        struct server server;

        open_server(&server, disk);
        receive_all(&server, &older);
        powerless_disk_fail(disk, faults[i].call, 1, 1, faults[i].error);
        receive_all(&server, &newer);
        tap_ok(server.refused == 1 && server.received == 1, "%s fails: %s", faults[i].name,
               server.why);
        tap_ok(has_only(disk, &older), "%s: only the older snapshot is left", faults[i].name);
        receive_all(&server, &newer);
        tap_ok(server.received == 2 && has_only(disk, &newer), "%s: the next try is taken",
               faults[i].name);
        close_server(&server);
        powerless_disk_free(disk);
    }
}

static void test_full_disk(void)
{
    struct powerless_disk *disk = powerless_disk_new(seed);
    struct server server;
    uint64_t used;
    unsigned wrong = 0;

    open_server(&server, disk);
    used = powerless_disk_used(disk);
    for (size_t room = 0; room < older.len; room += 97) {
        powerless_disk_set_capacity(disk, used + room);
        receive_all(&server, &older);
        wrong += server.received || server.failed || powerless_disk_used(disk) != used;
    }
    tap_equal(wrong, 0, "a full disk refuses a received snapshot: %s", server.why);
    tap_equal(snapshot_writer_room(server.writer), used,
              "a refused snapshot does not touch the reserve");
    powerless_disk_set_capacity(disk, used + older.len);
    receive_all(&server, &older);
    tap_ok(server.received == 1 && has_only(disk, &older),
           "the snapshot is taken when there is room");
    close_server(&server);
    powerless_disk_free(disk);
}

/* An invalid snapshot that is so large that parts of it are synced before its end. */
static void test_parts(void)
{
    enum { CHUNK = 1 << 20, CHUNKS = 20 };
    struct powerless_disk *disk = powerless_disk_new(seed);
    char *chunk = calloc(1, CHUNK);
    struct server server;

    open_server(&server, disk);
    for (unsigned fails = 0; fails < 2; fails++) {
        uint64_t syncs = powerless_disk_count(disk, POWERLESS_SYNC);
        const uint64_t used = powerless_disk_used(disk);
        if (fails == 1)
            powerless_disk_fail(disk, POWERLESS_SYNC, 1, 1, -EIO);
        for (unsigned i = 0; i < CHUNKS; i++) {
            if (i == CHUNKS - 1)
                tap_equal(powerless_disk_used(disk), used, "the loop writes no chunk");
            snapshot_receive_chunk(server.writer, 50, 3, (uint64_t)i * CHUNK, chunk, CHUNK,
                                   i == CHUNKS - 1);
        }
        run(&server);
        syncs = powerless_disk_count(disk, POWERLESS_SYNC) - syncs;
        tap_ok(server.refused == fails + 1 && syncs == (fails == 0 ? 3 : 1),
               "a large invalid snapshot is refused after %d syncs: %s", (int)syncs, server.why);
    }
    tap_ok(has_only(disk, NULL), "nothing is left of the large invalid snapshot");
    close_server(&server);
    powerless_disk_free(disk);
    free(chunk);
}

/* Own and received, by turns at random. */
static void test_both_on_pool(void)
{
    unsigned wrong = 0, overtaken = 0, refused = 0, both = 0;

    for (uint64_t round = 0; round < 400; round++) {
        struct powerless_disk *disk = powerless_disk_new(seed + round);
        struct fixture *fixture = busy_fixture();
        struct server server = {.node = fixture->node};
        const struct sent *sent = round & 1 ? &newer : &older;
        uint64_t inode;

        if (round & 2)
            fixture_mkdir(fixture, NODE_ROOT_INODE, "another", &inode);
        uint64_t own_index = round & 2 ? newer.index : older.index;
        open_writer(&server, powerless_disk_calls(disk), DIRECTORY, &in_process,
                    &(struct snapshot_info){0});
        if (round & 4)
            snapshot_writer_consider(server.writer, fixture->node, 2000, false);
        for (uint64_t i = 0; i < (round >> 3) % 5; i++)
            uv_run(&server.loop, i & 1 ? UV_RUN_NOWAIT : UV_RUN_ONCE);
        receive(&server, sent, sent->bytes, sent->len, 0);
        for (uint64_t i = 0; i < (round >> 5) % 4; i++)
            uv_run(&server.loop, UV_RUN_ONCE);
        snapshot_writer_consider(server.writer, fixture->node, 2000, false);
        run(&server);
        wrong += server.failed || server.received + server.refused != 1;
        wrong += server.received && server.done && own_index == sent->index;
        wrong +=
            !has_only(disk, sent->index > own_index || own_index == older.index ? sent : &newer);
        overtaken += server.received && !server.done;
        refused += server.refused;
        both += server.received && server.done;
        close_server(&server);
        fixture_close(fixture);
        powerless_disk_free(disk);
    }
    tap_equal(wrong, 0, "only the newer snapshot stays");
    tap_ok(overtaken && refused && both,
           "%u of its own overtaken, %u received refused, %u times both", overtaken, refused, both);
}

static pid_t fork_slow(void)
{
    pid_t pid = fork();
    if (pid == 0)
        usleep(150000);
    return pid;
}

/* A child that takes its time. */
static void test_slow_child(bool own_is_newer)
{
    const struct snapshot_options options = {.log_bytes = 1000, .fork = fork_slow};
    char directory[] = "/tmp/lockfs-receive-XXXXXX";
    struct fixture *fixture = busy_fixture();
    struct server server = {.node = fixture->node};
    const struct sent *sent = own_is_newer ? &older : &newer;
    uint64_t inode;

    if (!mkdtemp(directory))
        abort();
    if (own_is_newer)
        fixture_mkdir(fixture, NODE_ROOT_INODE, "another", &inode);
    open_writer(&server, &disk_real, directory, &options, &(struct snapshot_info){0});
    snapshot_writer_consider(server.writer, fixture->node, 2000, false);
    receive(&server, sent, sent->bytes, sent->len, 100);
    while (!server.received && !server.refused)
        uv_run(&server.loop, UV_RUN_ONCE);
    tap_ok(server.received == 1 && !server.done, "a snapshot is received while a child writes: %s",
           server.why);
    run(&server);
    if (own_is_newer)
        tap_ok(server.done == 1 && server.done_index == newer.index && !server.failed,
               "the child's snapshot is kept if it is newer");
    else
        tap_ok(!server.done && !server.failed,
               "the child's snapshot is silently dropped if it is older");
    tap_ok(files_count(directory, "snapshot-*") == 1 &&
               files_count(directory, "*.received") == (own_is_newer ? 0 : 1),
           "one snapshot file is left");
    close_server(&server);
    fixture_close(fixture);
    if (nftw(directory, files_remove_one, 8, FTW_DEPTH | FTW_PHYS))
        abort();
}

/* At the n-th change of the disk the power fails. There is one snapshot afterwards, all of it: the
 * new one where it was reported. */
static void test_power_loss(void)
{
    unsigned wrong = 0, cuts = 0, older_left = 0, newer_left = 0, unreported = 0;

    for (uint64_t round = 0; round < 12; round++) {
        bool stopped = true;
        for (uint64_t n = 1; stopped; n++) {
            struct powerless_disk *disk = powerless_disk_new(seed + round);
            struct snapshot_info info = {0};
            struct server server;
            uint64_t digest = 0;

            open_server(&server, disk);
            receive_all(&server, &older);
            powerless_disk_stop_at(disk, n);
            receive(&server, &newer, newer.bytes, newer.len, 200);
            run(&server);
            stopped = powerless_disk_stopped(disk);
            bool reported = server.received == 2;
            wrong += !stopped && !reported;
            close_server(&server);
            if (round & 1)
                powerless_disk_kill(disk);
            powerless_disk_cut(disk, seed + 100 * round + n);
            powerless_disk_stop_at(disk, 0);
            wrong += load(disk, &info, &digest) != 0 || !info.received;
            bool is_newer = info.index == newer.index && digest == newer.digest;
            bool is_older = info.index == older.index && digest == older.digest;
            wrong += reported ? !is_newer : !is_newer && !is_older;
            older_left += is_older;
            newer_left += is_newer;
            unreported += is_newer && !reported;
            wrong += !has_only(disk, is_newer ? &newer : &older);
            powerless_disk_free(disk);
            cuts++;
        }
    }
    tap_equal(wrong, 0, "after each of %u losses of power there is a whole snapshot", cuts);
    tap_ok(older_left > 12 && newer_left > 12 && unreported,
           "%u times the older one, %u times the newer one, %u times before it was reported",
           older_left, newer_left, unreported);
}

/* Whatever is in flight. */
static void test_close(void)
{
    unsigned turns = 0;
    bool ended = false;

    for (; !ended; turns++) {
        struct powerless_disk *disk = powerless_disk_new(seed);
        struct server server;

        open_server(&server, disk);
        receive(&server, &older, older.bytes, older.len, 0);
        for (unsigned i = 0; i < turns; i++)
            uv_run(&server.loop, UV_RUN_ONCE);
        ended = server.received;
        close_server(&server);
        if (!has_only(disk, ended ? &older : NULL) && !has_only(disk, &older))
            tap_ok(false, "closing after %u turns leaves no stray file", turns);
        powerless_disk_free(disk);
    }
    tap_ok(turns > 2, "closing after up to %u turns of the loop leaves one file or none", turns);
}

/* Returns a snapshot with valid checksums that lacks the record before Raft's members. */
static struct sent without_end_of_table(struct sent sent)
{
    size_t frames[3] = {0}; /* the offsets of the last three */
    for (size_t at = SNAPSHOT__HEADER_BYTES; get32(sent.bytes + at + 4) != SNAPSHOT__END;
         at += SNAPSHOT__FRAME_BYTES + get32(sent.bytes + at + 4)) {
        memmove(frames, frames + 1, 2 * sizeof *frames);
        frames[2] = at;
    }
    char *members = memmove(sent.bytes + frames[1], sent.bytes + frames[2], sent.len - frames[2]);
    char *end = members + SNAPSHOT__FRAME_BYTES + get32(members + 4);
    sent.len -= frames[2] - frames[1];
    put64(end + SNAPSHOT__FRAME_BYTES, get64(end + SNAPSHOT__FRAME_BYTES) - 1);
    put32(members, crc32c(get32(sent.bytes + frames[0]), members + 4, 4 + get32(members + 4)));
    put32(end, crc32c(get32(members), end + 4, 4 + SNAPSHOT__COUNT_BYTES));
    return sent;
}

/* These must not replace the node's own snapshot, since the next start could not use them. */
static void test_incomplete(void)
{
    static struct snapshot_file__output output;
    struct powerless_disk *disk = powerless_disk_new(1);
    struct sent sent = without_end_of_table(older);
    struct server server;

    open_server(&server, disk);
    receive_all(&server, &sent);
    tap_ok(!server.received && strstr(server.why, "missing"),
           "a snapshot with a part of the table is refused: %s", server.why);
    snapshot_file__write(&output, powerless_disk_calls(disk), "/sent", server.node, sent.index,
                         sent.term);
    sent.len = output.offset;
    powerless_disk_peek(disk, "/sent", 0, sent.bytes, sent.len);
    receive_all(&server, &sent);
    tap_ok(!server.received && strstr(server.why, "no members"),
           "a snapshot without members is refused: %s", server.why);
    close_server(&server);
    powerless_disk_free(disk);
}

int main(void)
{
    const char *seed_text = getenv("SEED");

    seed = seed_text ? strtoull(seed_text, NULL, 0) : uv_hrtime();
    tap_note("SEED=%" PRIu64, seed);
    setenv("UV_THREADPOOL_SIZE", "1", 1);
    make_both();
    test_read();
    test_many_members();
    test_receive();
    test_incomplete();
    test_begun_anew();
    test_damage();
    test_disk_errors();
    test_full_disk();
    test_parts();
    test_both_on_pool();
    test_slow_child(false);
    test_slow_child(true);
    test_power_loss();
    test_close();
    return tap_done();
}
