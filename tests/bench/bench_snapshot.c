/*
 * Prepares a large lock table for benchmarks.
 *
 *   bench_snapshot CLAIMS VERSION TERM DIRECTORY...
 *
 * Writes a snapshot in which node 100 holds CLAIMS claims, each with a TTL of one hour. Nodes 1, 2
 * and 3 of a new cluster load it as if a leader had sent it. VERSION is the snapshot format that
 * the daemon reads; versions 1 and 2 differ in the records of waiters, and there are none here.
 * TERM must be a term that the nodes have seen, and the last one in all their logs.
 */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "fs/io/store/disk_format.h"
#include "fs/io/store/snapshot_file_internal.h"
#include "fs/node/node.h"

/* INDEX is higher than that of any entry in a new cluster. */
enum { HOLDER = 100, INCARNATION = 1, INDEX = 1000000 };

static void *take_memory(size_t bytes)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    assert(memory != MAP_FAILED);
    return memory;
}

static void on_effect(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

static void apply(struct lock_table *table, struct command command, uint64_t seq)
{
    command.node = HOLDER;
    command.incarnation = INCARNATION;
    command.seq = seq;
    struct command_result result = lock_table_apply(table, &command, on_effect, NULL);
    assert(!result.error);
    (void)result;
}

static struct lock_table *make_table(uint32_t claims)
{
    const struct lock_table_limits *limits = &node_limits_default.table;
    struct lock_table *table = lock_table_init(take_memory(lock_table_size(limits)), limits);
    char name[16];
    apply(table, (struct command){.type = COMMAND_INCARNATION}, 0);
    for (uint32_t i = 1; i <= claims; i++) {
        int len = snprintf(name, sizeof name, "%08x", (unsigned)i);
        apply(table,
              (struct command){.type = COMMAND_ACQUIRE,
                               .lock = LOCK_TABLE_ROOT,
                               .name = {name, (size_t)len},
                               .handle = i,
                               .claim.kind = CLAIM_CREATE,
                               .claim.mode = CLAIM_EXCLUSIVE,
                               .claim.ttl_ms = LIMIT_TTL_MS,
                               .process = {.pid = 1, .start = 1, .comm = "bench"},
                               .claim.file_mode = 0644},
              i);
    }
    return table;
}

static struct node *make_node(void)
{
    static const struct raft_member members[] = {{1, true}, {2, true}, {3, true}};
    const struct node_config config = {.id = 1,
                                       .incarnation = 1,
                                       .ttl_ms = 10000,
                                       .op_timeout_ms = 5000,
                                       .members = members,
                                       .members_count = 3};
    return node_init(take_memory(node_size(&node_limits_default)), &node_limits_default, &config);
}

/* Returns a new node that has a copy of this lock table, and no other state. */
static struct node *node_with(const struct lock_table *table)
{
    struct node *node = make_node();
    const struct node *other = make_node();
    struct lock_table_cursor of_table = {0};
    struct node_cursor of_other = {.part = 0};
    struct node_restoring restoring = {.has_node = false};
    char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    bool sound = true;
    for (size_t len; (len = lock_table_save(table, &of_table, record));)
        sound = sound && node_restore(node, &restoring, (struct span){record, len});
    for (size_t len; (len = node_save(other, &of_other, record));)
        if (of_other.part)
            sound = sound && node_restore(node, &restoring, (struct span){record, len});
    assert(sound && node_is_restored(node, &restoring));
    (void)sound;
    return node;
}

/* Changes the version in a snapshot file. All checksums must be recomputed, because they are
 * chained and the first one covers the version. */
static void set_version(const char *path, uint32_t version)
{
    FILE *file = fopen(path, "r+b");
    assert(file);
    fseek(file, 0, SEEK_END);
    const size_t size = (size_t)ftell(file);
    char *bytes = malloc(size);
    rewind(file);
    bool whole = bytes && fread(bytes, 1, size, file) == size;
    assert(whole);
    put32(bytes + 12, version);
    uint32_t crc = crc32c(0, bytes + 12, SNAPSHOT__HEADER_BYTES - 12);
    put32(bytes + 8, crc);
    for (size_t at = SNAPSHOT__HEADER_BYTES; at < size;) {
        const uint32_t length = get32(bytes + at + 4);
        const size_t payload = length == SNAPSHOT__END ? SNAPSHOT__COUNT_BYTES : length;
        crc = crc32c(crc, bytes + at + 4, 4 + payload);
        put32(bytes + at, crc);
        at += SNAPSHOT__FRAME_BYTES + payload;
    }
    rewind(file);
    whole = fwrite(bytes, 1, size, file) == size && fclose(file) == 0;
    assert(whole);
    free(bytes);
}

int main(int argc, char **argv)
{
    static struct snapshot_file__output output;
    if (argc < 5) {
        fprintf(stderr, "Usage: bench_snapshot CLAIMS VERSION TERM DIRECTORY...\n");
        return 2;
    }
    const uint32_t version = (uint32_t)strtoul(argv[2], NULL, 10);
    const uint64_t term = strtoull(argv[3], NULL, 10);
    const struct node *node = node_with(make_table((uint32_t)strtoul(argv[1], NULL, 10)));
    for (int i = 4; i < argc; i++) {
        const struct snapshot_file__path path =
            snapshot_file__path(argv[i], INDEX, SNAPSHOT__RECEIVED);
        int error = snapshot_file__write(&output, &disk_real, path.text, node, INDEX, term);
        if (error) {
            fprintf(stderr, "bench_snapshot: %s: %s\n", path.text, strerror(-error));
            return 1;
        }
        if (version != SNAPSHOT__VERSION)
            set_version(path.text, version);
    }
    printf("index=%d\n", INDEX);
    return 0;
}
