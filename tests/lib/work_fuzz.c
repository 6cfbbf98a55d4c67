/*
 * Searches for the most expensive command of the lock table, whose work must be bounded (rule C28).
 * An input is a list of calls. Each is repeated up to 2^15 times with changing arguments, so that a
 * few bytes can fill a table to its limits.
 */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/state/files/lockfile_holders.h"
#include "fuzz.h"
#include "greedy_user.h"

/* An input is cut off after this much total work, to keep the search fast. */
enum { INPUT_WORK = 2 * LIMIT_COMMAND_WORK, LEVELS = 128 };

enum call_type {
    CALL_FLOCK,
    CALL_FCNTL,
    CALL_UNLOCK,
    CALL_CLOSE,
    CALL_CANCEL,
    CALL_FORCE,
    CALL_LIMIT,
    CALL_SUSPECT,
    CALL_END_DELAY,
    CALL_RESTART,
    CALL_MKDIR,
    CALL_CREATE,
    CALL_LINK,
    CALL_RENAME,
    CALL_UNLINK,
    CALL_TRUNCATE,
    CALL_LOCK_FILE,
    CALL_EXPIRE,
    CALL_WRITE,
    CALL_SYMLINK,
    CALL_BREAK,
    CALL_END_HOLDER,
    CALL_TYPES,
};

struct call {
    uint8_t type;
    uint8_t times; /* low four bits: log2 of the repeat count; high bits: the node */
    uint8_t flags;
    uint8_t numbers[5]; /* the call's arguments, decoded by number_at() */
};

/* libFuzzer keeps each input that sets a new byte here, and so climbs towards more work. */
__attribute__((used,
               section("__libfuzzer_extra_counters"))) static uint8_t reached[CALL_TYPES][LEVELS];

/* Returns an argument for repetition `i`. The byte selects its initial value, and how it
 * changes. */
static uint32_t number_at(uint8_t byte, uint32_t i)
{
    const uint32_t changes[] = {0, 0, i, 2 * i, i % 2, i % 64, i / 64, 65536 - 2 * i};
    return (byte & 3U) + (byte >> 2 & 3U) * 32768 + changes[byte >> 5];
}

static void write_number(int64_t inode, uint32_t number, bool is_last_word)
{
    root_write(inode, greedy_path(is_last_word ? "x\npid %1000u" : "%u\n", number));
}

static void make_call(const struct call *call, int64_t lock, uint32_t i)
{
    uint32_t n[sizeof call->numbers];
    for (size_t k = 0; k < sizeof call->numbers; k++)
        n[k] = number_at(call->numbers[k], i);
    struct greedy_request request = {.lock = lock,
                                     .file = n[0],
                                     .handle = 1 + n[1],
                                     .owner = 1 + n[2],
                                     .start = n[3],
                                     .bytes = n[4],
                                     .is_shared = call->flags & 1,
                                     .waits = call->flags & 2};
    const char *path =
        greedy_path(call->flags & 1 ? "files/%u.lock/%u.pid" : "files/%u.lock", n[0], n[1]);
    const char *other =
        greedy_path(call->flags & 2 ? "files/%u.lock/%u.pid" : "files/%u.lock", n[2], n[3]);
    struct delay_view delay;
    root.holder = (struct holder_verdict){.number = call->flags & 8 ? 1 + n[4] : 0,
                                          .processes[0].pid = call->flags & 4 ? 1 + n[4] : 0,
                                          .takes_lockfile = call->flags & 16};
    switch (call->type % CALL_TYPES) {
    case CALL_FLOCK:
        request.owner = 0;
        greedy_lock(request);
        break;
    case CALL_FCNTL:
        greedy_lock(request);
        break;
    case CALL_UNLOCK:
        greedy_unlock(request);
        break;
    case CALL_CLOSE:
        root_close(request.handle);
        break;
    case CALL_CANCEL:
        root_submit(
            (struct command){.type = COMMAND_CANCEL,
                             .handle = request.handle,
                             .cancel.seq = table_fixture_seq(root.fixture, root.node) - n[0]});
        break;
    case CALL_FORCE:
        greedy_force(lock, n[0]);
        break;
    case CALL_LIMIT:
        greedy_set_limit(lock, n[0]);
        break;
    case CALL_SUSPECT:
        greedy_suspect(root.node, call->flags & 1);
        break;
    case CALL_END_DELAY:
        if (lock_table_next_delay_in(root.fixture->table, 0, 0, &delay))
            root_submit((struct command){.type = COMMAND_END_DELAY, .delay.id = delay.id});
        break;
    case CALL_RESTART:
        table_fixture_start(root.fixture, root.node, (uint8_t)root.node);
        break;
    case CALL_MKDIR:
        root_mkdir(path);
        break;
    case CALL_CREATE:
        root_create(path);
        break;
    case CALL_LINK:
        root_link(root_find(path), other);
        break;
    case CALL_RENAME:
        root_rename(path, other);
        break;
    case CALL_UNLINK:
        root_unlink(path);
        break;
    case CALL_TRUNCATE:
        root_truncate(root_find(path), 8 * (uint64_t)n[4]);
        break;
    case CALL_LOCK_FILE:
        root_lock(root_find(path), 1 + n[4], CLAIM_FLOCK, request.waits);
        break;
    case CALL_WRITE:
        write_number(root_find(path), 1 + n[4], call->flags & 2);
        break;
    case CALL_SYMLINK:
        root_symlink(call->flags & 2 ? "/files/0.lock/1" : "1", path);
        break;
    case CALL_BREAK:
        root_break(path);
        break;
    case CALL_END_HOLDER:
        root_submit(
            (struct command){.type = COMMAND_HOLDER_ENDED,
                             .holder_end.id = lock_table_next_holder(root.fixture->table, n[0])});
        break;
    default:
        root_expire(root.node, UINT32_MAX);
    }
}

static void note_work(unsigned type, uint64_t work)
{
    static uint64_t costliest;
    unsigned level = 0;
    for (uint64_t bound = 64; bound < work && level < LEVELS - 1; bound += bound / 4)
        level++;
    reached[type][level] = 1;
    if (work > costliest) {
        costliest = work;
        printf("# the dearest command so far: call %u, work %" PRIu64 "\n", type, work);
    }
    assert(work <= LIMIT_COMMAND_WORK);
}

void fuzz_work(const uint8_t *data, size_t size)
{
    struct call call;
    greedy_begin();
    const int64_t locks[] = {greedy_make_lock(LOCK_TABLE_ROOT, "a"),
                             greedy_make_lock(LOCK_TABLE_ROOT, "b")};
    for (; size >= sizeof call; data += sizeof call, size -= sizeof call) {
        memcpy(&call, data, sizeof call);
        root.node = 1 + (call.times >> 4) % ROOT_NODES;
        root.now_ms += LIMIT_LOCKFILE_EMPTY_MS;
        root.fixture->most_work = 0;
        for (uint32_t i = 0; i < 1U << (call.times & 15) &&
                             (!i || lock_table_work(root.fixture->table) < INPUT_WORK);
             i++)
            make_call(&call, locks[call.flags >> 7], i);
        note_work(call.type % CALL_TYPES, root.fixture->most_work);
    }
    root_end();
}
