/*
 * A test fixture that applies commands directly to a lock table, without a node or a log, and
 * records their effects.
 */
#include "table_fixture.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/saving/snapshot.h"
#include "fs/state/sessions.h"
#include "lockfile_invariants.h"
#include "span_of.h"
#include "write_set_check.h"

const struct lock_table_limits table_fixture_limits = {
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

static void begin_table(struct table_fixture *fixture)
{
    fixture->memory = calloc(1, lock_table_size(&fixture->limits));
    assert(fixture->memory);
    fixture->table = lock_table_init(fixture->memory, &fixture->limits);
}

struct table_fixture *table_fixture_open_with(const struct lock_table_limits *limits)
{
    struct table_fixture *fixture = calloc(1, sizeof *fixture);
    assert(fixture);
    fixture->limits = *limits;
    begin_table(fixture);
    return fixture;
}

struct table_fixture *table_fixture_open(void)
{
    return table_fixture_open_with(&table_fixture_limits);
}

void table_fixture_close(struct table_fixture *fixture)
{
    free(fixture->memory);
    free(fixture);
}

static void on_effect(void *context, const struct effect *effect)
{
    struct table_fixture *fixture = context;
    if (fixture->drops_effects && fixture->effects_count == TABLE_FIXTURE_EFFECTS)
        return;
    assert(fixture->effects_count < TABLE_FIXTURE_EFFECTS);
    fixture->effects[fixture->effects_count] = *effect;
    fixture->effects[fixture->effects_count++].name = (struct span){0};
}

struct command_result table_fixture_apply(struct table_fixture *fixture,
                                          const struct command *command)
{
    fixture->effects_count = 0;
    write_set_check_begin(fixture->table, command);
    const uint64_t before = lock_table_work(fixture->table);
    const struct command_result result =
        lock_table_apply(fixture->table, command, on_effect, fixture);
    const uint64_t work = lock_table_work(fixture->table) - before;
    fixture->was_distrusted = result.distrusted;
    if (work > fixture->most_work)
        fixture->most_work = work;
    const char *changed = write_set_check_end(fixture->table);
    if (changed) {
        printf("Bail out! a command of type %d changes %s outside of its write set\n",
               (int)command->type, changed);
        exit(1);
    }
    lockfile_require_invariants(fixture->table);
    return result;
}

struct command_result table_fixture_submit(struct table_fixture *fixture, uint64_t node,
                                           struct command command)
{
    if (node) {
        command.node = node;
        command.incarnation = fixture->incarnations[node];
        command.seq = ++fixture->seqs[node];
    }
    return table_fixture_apply(fixture, &command);
}

uint64_t table_fixture_seq(const struct table_fixture *fixture, uint64_t node)
{
    return fixture->seqs[node];
}

int table_fixture_start(struct table_fixture *fixture, uint64_t node, uint8_t host)
{
    struct session_view session = {0};
    lock_table_get_session(fixture->table, node, &session);
    struct command command = {.type = COMMAND_INCARNATION,
                              .node = node,
                              .incarnation = session.incarnation + 1000 + node,
                              .start.replaces = session.incarnation,
                              .start.boot_id = {host, 1},
                              .start.file_device = 8,
                              .start.file_inode = 100 + host};
    struct command_result result = table_fixture_apply(fixture, &command);
    if (!result.error) {
        fixture->incarnations[node] = command.incarnation;
        fixture->seqs[node] = 0;
    }
    return result.error;
}

uint64_t table_fixture_mkdir(struct table_fixture *fixture, const char *name)
{
    struct command command = {
        .type = COMMAND_MKDIR, .lock = LOCK_TABLE_ROOT, .name = span_of(name), .mkdir.mode = 0755};
    struct command_result result = table_fixture_submit(fixture, 1, command);
    assert(!result.error);
    return result.lock;
}

struct command table_fixture_acquire(uint64_t lock, const char *name, uint64_t handle,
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

struct command table_fixture_fcntl(uint64_t lock, const char *name, uint64_t handle, uint64_t owner,
                                   enum claim_mode mode, bool wait)
{
    struct command command = table_fixture_acquire(lock, name, handle, CLAIM_FCNTL, mode, wait);
    command.claim.owner = owner;
    return command;
}

const struct effect *table_fixture_effect(const struct table_fixture *fixture,
                                          enum effect_type type)
{
    for (uint32_t i = 0; i < fixture->effects_count; i++)
        if (fixture->effects[i].type == type)
            return &fixture->effects[i];
    return NULL;
}

bool table_fixture_restore(struct table_fixture *fixture)
{
    void *old_memory = fixture->memory;
    struct lock_table *old = fixture->table;
    struct lock_table_cursor cursor;
    struct lock_table_restoring restoring;
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    bool restored = true;
    memset(&cursor, 0, sizeof cursor);
    memset(&restoring, 0, sizeof restoring);
    begin_table(fixture);
    for (size_t len; restored && (len = lock_table_save(old, &cursor, record)) > 0;)
        restored = lock_table_restore(fixture->table, &restoring, (struct span){record, len});
    restored = restored && restoring.is_complete &&
               lock_table_digest(fixture->table) == lock_table_digest(old);
    free(old_memory);
    return restored;
}
