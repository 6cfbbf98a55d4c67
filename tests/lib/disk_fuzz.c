/*
 * Fuzzes the files that a daemon reads at startup: a log with one segment, and a snapshot, which
 * could also come from a leader. The input is the file's content after its header. Checksums are
 * disabled, so that the input reaches the parsers.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "fs/base/memory.h"
#include "fs/io/store/disk_format.h"
#include "fs/io/store/snapshot_file_internal.h"
#include "fs/io/store/wal_internal.h"
#include "fs/wire/command_codec.h"
#include "fuzz.h"
#include "node_fixture.h"

enum { INPUT_BYTES_MAX = 32 << 10, ZEROS_BYTES = 128 };

static char message[512];

/* A disk with a single file */

static struct {
    const char *name;
    size_t size;
    char bytes[WAL__SEGMENT_HEADER_BYTES + INPUT_BYTES_MAX + ZEROS_BYTES];
} only;

static int open_file(void *context, const char *path, int flags)
{
    (void)context, (void)path, (void)flags;
    return 0;
}

static void close_file(void *context, int file)
{
    (void)context, (void)file;
}

static int get_size(void *context, int file, uint64_t *ret_size)
{
    (void)context, (void)file;
    *ret_size = only.size;
    return 0;
}

static int read_file(void *context, int file, void *buffer, size_t len, uint64_t offset)
{
    (void)context, (void)file;
    assert(offset + len <= only.size);
    memcpy(buffer, only.bytes + offset, len);
    return 0;
}

static int write_file(void *context, int file, const void *data, size_t len, uint64_t offset)
{
    (void)context, (void)file;
    assert(offset + len <= only.size);
    memcpy(only.bytes + offset, data, len);
    return 0;
}

static int sync_file(void *context, int file)
{
    (void)context, (void)file;
    return 0;
}

static int sync_directory(void *context, const char *path)
{
    (void)context, (void)path;
    return 0;
}

static int list(void *context, const char *path, disk_visitor *visitor, void *visitor_context)
{
    (void)context, (void)path;
    visitor(visitor_context, only.name);
    return 0;
}

static const struct disk disk = {.open = open_file,
                                 .close = close_file,
                                 .size = get_size,
                                 .read = read_file,
                                 .write = write_file,
                                 .sync = sync_file,
                                 .sync_directory = sync_directory,
                                 .list = list};

/* The log */

static void on_state(void *context, uint64_t term, uint64_t vote)
{
    (void)context;
    (void)term;
    (void)vote;
}

static void on_entry(void *context, uint64_t index, uint64_t term, uint32_t type, const char *data,
                     size_t len)
{
    static struct codec_storage storage;
    struct command command;
    (void)context;
    (void)index;
    (void)term;
    if (type == RAFT_ENTRY_COMMAND)
        (void)codec_decode_command((struct span){data, len}, &storage, &command);
}

/* Runs the recovery part of wal_open(), without starting the writer thread. */
void fuzz_log(const uint8_t *data, size_t size)
{
    static const struct wal_handler handler = {.state = on_state, .entry = on_entry};
    fuzz_ignore_checksums();
    if (size > INPUT_BYTES_MAX)
        return;
    only.name = "log-0000000000000001";
    only.size = WAL__SEGMENT_HEADER_BYTES + size - size % WAL__ALIGNMENT + ZEROS_BYTES;
    memset(only.bytes, 0, only.size);
    wal__write_header(&disk, 0, &(struct wal__segment){.number = 1, .size = only.size, .mark = 1});
    memcpy(only.bytes + WAL__SEGMENT_HEADER_BYTES, data, size);
    struct wal *wal = malloc(sizeof *wal);
    assert(wal);
    *wal = (struct wal){.disk = &disk,
                        .handler = &handler,
                        .directory = strdup(""),
                        .offset = WAL__SEGMENT_HEADER_BYTES,
                        .number = 1};
    message[0] = '\0';
    const int error = wal__recover(wal, message, sizeof message);
    assert(!error || message[0]);
    wal_close(wal);
}

/* Snapshots */

static void ignore(void *context, const struct node_action *action)
{
    (void)context;
    (void)action;
}

static struct node_limits limits;

static struct node *make_node(void)
{
    static const struct raft_member members[] = {{1, true}, {2, true}, {3, true}};
    static const struct node_config config = {
        .id = 1, .incarnation = 1, .ttl_ms = 10000, .members = members, .members_count = 3};
    limits = fixture_limits;
    limits.table.results = 64;
    return node_init(fixture_memory(node_size(&limits)), &limits, &config);
}

static void start(struct node *node)
{
    node_step(node, &(struct node_event){.type = NODE_EVENT_START, .now_ms = 1000}, ignore, NULL);
}

static void start_from_snapshot(void)
{
    struct snapshot_info info;
    struct node *node = make_node();
    if (!snapshot_load(&disk, "", node, &info, message, sizeof message)) {
        const struct node_event event = {.type = NODE_EVENT_RECOVERED_SNAPSHOT,
                                         .now_ms = 1000,
                                         .recovered_snapshot = {info.index, info.term}};
        node_step(node, &event, ignore, NULL);
        start(node);
    }
    munmap(node, node_size(&limits));
}

static struct node *follower;

static bool take_record(void *restoring, struct span record)
{
    return node_restore(follower, restoring, record);
}

/* Lets a running node restore the input as if it came from a leader. Starting a node from a
 * snapshot is much slower, so only some of the valid inputs are also used for that. */
void fuzz_snapshot(const uint8_t *data, size_t size)
{
    enum { STARTS_WITH_ONE_OF = 32 };
    struct node_restoring restoring = {.has_node = false};
    struct snapshot_info info;
    char header[SNAPSHOT__HEADER_BYTES] = "lockfs\nS";
    fuzz_ignore_checksums();
    if (size > INPUT_BYTES_MAX)
        return;
    if (!follower) {
        follower = make_node();
        start(follower);
    }
    put32(header + 12, SNAPSHOT__VERSION);
    put64(header + 16, 1);
    put64(header + 24, 1);
    only.name = "snapshot-0000000000000001";
    only.size = sizeof header + size;
    memcpy(only.bytes, header, sizeof header);
    memcpy(only.bytes + sizeof header, data, size);
    node_begin_restore(follower);
    message[0] = '\0';
    const int error = snapshot_file__read(&disk, only.name, 1, take_record, &restoring, &info,
                                          message, sizeof message);
    assert(!error || message[0]);
    if (!error && node_is_restored(follower, &restoring) &&
        hash_bytes(0, data, size) % STARTS_WITH_ONE_OF == 0)
        start_from_snapshot();
}
