/* A lock table on a workbench. */
#include "table_bench.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "footprint_check.h"
#include "span_of.h"

const struct lock_table_limits table_bench_limits = {
    .locks = 16,
    .claims = 64,
    .waiters = 32,
    .labels = 8,
    .sessions = 16,
    .results = 64,
    .names_bytes = 4096,
    .contents_bytes = 65536,
    .files = 32,
    .file_bytes = 96 << 10,
    .idle_files = 4,
    .jobs = 8,
    .history_pages = 6,
};

static void begin_table(struct table_bench *bench)
{
    bench->memory = calloc(1, lock_table_size(&bench->limits));
    assert(bench->memory);
    bench->table = lock_table_init(bench->memory, &bench->limits);
}

struct table_bench *table_bench_open_with(const struct lock_table_limits *limits)
{
    struct table_bench *bench = calloc(1, sizeof *bench);
    assert(bench);
    bench->limits = *limits;
    begin_table(bench);
    return bench;
}

struct table_bench *table_bench_open(void)
{
    return table_bench_open_with(&table_bench_limits);
}

void table_bench_close(struct table_bench *bench)
{
    free(bench->memory);
    free(bench);
}

static void on_effect(void *context, const struct effect *effect)
{
    struct table_bench *bench = context;
    if (bench->drops_effects && bench->effects_count == TABLE_BENCH_EFFECTS)
        return;
    assert(bench->effects_count < TABLE_BENCH_EFFECTS);
    bench->effects[bench->effects_count] = *effect;
    bench->effects[bench->effects_count++].name = (struct span){0};
}

struct command_result table_bench_apply(struct table_bench *bench, const struct command *command)
{
    bench->effects_count = 0;
    footprint_check_begin(bench->table, command);
    const uint64_t before = lock_table_work(bench->table);
    const struct command_result result = lock_table_apply(bench->table, command, on_effect, bench);
    const uint64_t work = lock_table_work(bench->table) - before;
    if (work > bench->most_work)
        bench->most_work = work;
    const char *changed = footprint_check_end(bench->table);
    if (changed) {
        printf("Bail out! a command of type %d changes %s outside of its footprint\n",
               (int)command->type, changed);
        exit(1);
    }
    return result;
}

struct command_result table_bench_submit(struct table_bench *bench, uint64_t node,
                                         struct command command)
{
    if (node) {
        command.node = node;
        command.incarnation = bench->incarnations[node];
        command.seq = ++bench->seqs[node];
    }
    return table_bench_apply(bench, &command);
}

uint64_t table_bench_seq(const struct table_bench *bench, uint64_t node)
{
    return bench->seqs[node];
}

int table_bench_start(struct table_bench *bench, uint64_t node, uint8_t host)
{
    struct session_view session = {0};
    lock_table_get_session(bench->table, node, &session);
    struct command command = {.type = COMMAND_INCARNATION,
                              .node = node,
                              .incarnation = session.incarnation + 1000 + node,
                              .start.replaces = session.incarnation,
                              .start.boot_id = {host, 1},
                              .start.file_device = 8,
                              .start.file_inode = 100 + host};
    struct command_result result = table_bench_apply(bench, &command);
    if (!result.error) {
        bench->incarnations[node] = command.incarnation;
        bench->seqs[node] = 0;
    }
    return result.error;
}

uint64_t table_bench_mkdir(struct table_bench *bench, const char *name)
{
    struct command command = {
        .type = COMMAND_MKDIR, .lock = LOCK_TABLE_ROOT, .name = span_of(name), .mkdir.mode = 0755};
    struct command_result result = table_bench_submit(bench, 1, command);
    assert(!result.error);
    return result.lock;
}

struct command table_bench_acquire(uint64_t lock, const char *name, uint64_t handle,
                                   enum claim_kind kind, enum claim_mode mode, bool wait)
{
    return (struct command){.type = COMMAND_ACQUIRE,
                            .lock = lock,
                            .name = span_of(name),
                            .handle = handle,
                            .claim.kind = kind,
                            .claim.mode = mode,
                            .claim.wait = wait,
                            .claim.ttl_ms = 10000,
                            .process = {.pid = 7, .start = 70, .comm = "test"},
                            .claim.file_mode = 0644};
}

struct command table_bench_fcntl(uint64_t lock, const char *name, uint64_t handle, uint64_t owner,
                                 enum claim_mode mode, bool wait)
{
    struct command command = table_bench_acquire(lock, name, handle, CLAIM_FCNTL, mode, wait);
    command.claim.owner = owner;
    return command;
}

const struct effect *table_bench_effect(const struct table_bench *bench, enum effect_type type)
{
    for (uint32_t i = 0; i < bench->effects_count; i++)
        if (bench->effects[i].type == type)
            return &bench->effects[i];
    return NULL;
}

bool table_bench_restore(struct table_bench *bench)
{
    void *old_memory = bench->memory;
    struct lock_table *old = bench->table;
    struct lock_table_cursor cursor;
    struct lock_table_restoring restoring;
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    bool restored = true;
    memset(&cursor, 0, sizeof cursor);
    memset(&restoring, 0, sizeof restoring);
    begin_table(bench);
    for (size_t len; restored && (len = lock_table_save(old, &cursor, record)) > 0;)
        restored = lock_table_restore(bench->table, &restoring, (struct span){record, len});
    restored = restored && lock_table_is_restored(bench->table, &restoring) &&
               lock_table_digest(bench->table) == lock_table_digest(old);
    free(old_memory);
    return restored;
}
