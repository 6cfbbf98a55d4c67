/*
 * Fuzzes the lock table with commands that another node could send. In the input, each command is
 * preceded by its length. The session and sequence number are corrected, because the table would
 * otherwise ignore the command at once. After the last command, a snapshot must restore an
 * identical table.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/queries.h"
#include "fs/state/quotas.h"
#include "fs/state/saving/snapshot.h"
#include "fs/state/sessions.h"
#include "fs/wire/command_codec.h"
#include "fs/wire/format.h"
#include "fuzz.h"
#include "lockfile_invariants.h"

enum { NODES = 3 };
/* A command's work must not be controlled by any of its fields, so all commands are cheap in this
 * small table. */
enum { WORK_MAX = 1 << 16 };

static const struct lock_table_limits limits = {
    .locks = 16,
    .claims = 24,
    .waiters = 8,
    .labels = 4,
    .sessions = 8,
    .results = 64,
    .files = 8,
    .file_bytes = 8192,
    .idle_files = 2,
    .jobs = 2,
    .history_pages = 6,
    .names_bytes = 4096,
    .contents_bytes = 16384,
};

static void ignore(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

static void make_next(const struct lock_table *table, struct command *command)
{
    struct session_view session = {.incarnation = 0};
    /* A leader never lowers the format, which would change how the PIDs of holders are read. A
     * table without a format behaves as in the latest one. */
    const uint32_t format = lock_table_get_settings(table).format;
    if (command->type == COMMAND_FORMAT && lock_table_used(table, POOL_HOLDERS) &&
        (uint32_t)command->cluster.format < (format ? format : FORMAT))
        command->cluster.format = format;
    if (command_is_leaders(command->type))
        return;
    command->node = 1 + command->node % NODES;
    lock_table_get_session(table, command->node, &session);
    if (command->type == COMMAND_INCARNATION) {
        command->start.replaces = session.incarnation;
        command->incarnation = session.incarnation + 1;
    } else {
        command->incarnation = session.incarnation;
        command->seq = session.seq + 1;
    }
}

static void check_snapshot(const struct lock_table *table, struct lock_table *other)
{
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    struct lock_table_cursor cursor = {.part = 0};
    struct lock_table_restoring restoring = {.part = 0};
    bool fine = true;
    for (size_t len; (len = lock_table_save(table, &cursor, record));)
        fine = fine && lock_table_restore(other, &restoring, (struct span){record, len});
    assert(fine && restoring.is_complete);
    assert(lock_table_digest(table) == lock_table_digest(other));
    (void)fine;
}

void fuzz_commands(const uint8_t *data, size_t size)
{
    static struct codec_storage storage;
    void *memory[2] = {calloc(1, lock_table_size(&limits)), calloc(1, lock_table_size(&limits))};
    assert(memory[0] && memory[1]);
    struct lock_table *table = lock_table_init(memory[0], &limits);
    struct command command;
    while (size >= 2) {
        const size_t wanted = (size_t)data[0] << 8 | data[1];
        const size_t len = wanted < size - 2 ? wanted : size - 2;
        if (codec_decode_command((struct span){(const char *)data + 2, len}, &storage, &command)) {
            make_next(table, &command);
            const uint64_t before = lock_table_work(table);
            lock_table_apply(table, &command, ignore, NULL);
            assert(lock_table_work(table) - before <= WORK_MAX);
            lockfile_require_invariants(table);
        }
        data += 2 + len;
        size -= 2 + len;
    }
    check_snapshot(table, lock_table_init(memory[1], &limits));
    free(memory[0]);
    free(memory[1]);
}
