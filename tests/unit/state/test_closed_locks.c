/*
 * Tests that no kind of request can acquire a lock during the delay after an unclean release (rule
 * C11), or during the quarantine after a restore or recovery (rule C14).
 */
#include <errno.h>
#include <stdio.h>

#include "fs/state/queries.h"
#include "fs/state/saving/backup.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

enum { TIME_MS = 1700000000 };

enum closed_by { BY_DELAY, BY_QUARANTINE };

static const struct way {
    const char *name;
    enum claim_kind kind;
    enum claim_mode mode;
    bool bypasses_queue;
} ways[] = {
    {"O_EXCL", CLAIM_CREATE, CLAIM_EXCLUSIVE, false},
    {"an exclusive flock", CLAIM_FLOCK, CLAIM_EXCLUSIVE, false},
    {"a shared flock", CLAIM_FLOCK, CLAIM_SHARED, false},
    {"a flock that bypasses the queue", CLAIM_FLOCK, CLAIM_SHARED, true},
    {"a write lock", CLAIM_FCNTL, CLAIM_EXCLUSIVE, false},
    {"a read lock", CLAIM_FCNTL, CLAIM_SHARED, false},
    {"a read lock that bypasses the queue", CLAIM_FCNTL, CLAIM_SHARED, true},
};
static const struct way *const exclusive = &ways[1];
static const struct way *const shared = &ways[2];

static struct table_fixture *fixture;
static uint64_t lock;

static void begin(uint32_t limit, uint32_t delay_ms)
{
    fixture = table_fixture_open();
    for (uint8_t node = 1; node <= 3; node++)
        table_fixture_start(fixture, node, node);
    lock = table_fixture_mkdir(fixture, "l");
    table_fixture_submit(fixture, 1,
                         (struct command){.type = COMMAND_SET_LOCK,
                                          .lock = lock,
                                          .set.attributes = ATTRIBUTE_LIMIT | ATTRIBUTE_DELAY,
                                          .set.limit = limit,
                                          .set.delay_ms = delay_ms});
}

/* Each request has a new handle, whose number is that of its command. */
static struct command_result ask(uint64_t node, const struct way *way, bool wait)
{
    const uint64_t handle = table_fixture_seq(fixture, node) + 1;
    struct command command = table_fixture_acquire(lock, "a", handle, way->kind, way->mode, wait);
    command.claim.owner = handle;
    command.claim.range_end = UINT64_MAX;
    command.claim.bypasses_queue = way->bypasses_queue;
    return table_fixture_submit(fixture, node, command);
}

/* Node 3 loses its claim. Returns the command that ends the delay. */
static struct command lose(uint64_t token)
{
    struct delay_view delay = {.id = 0};
    table_fixture_submit(fixture, 3, (struct command){.type = COMMAND_LOSE, .token = token});
    lock_table_next_delay_in(fixture->table, 0, 0, &delay);
    return (struct command){.type = COMMAND_END_DELAY, .delay.id = delay.id};
}

/* Returns the leader's command that opens the lock again. */
static struct command close_lock(enum closed_by closed_by)
{
    if (closed_by == BY_DELAY)
        return lose(ask(3, exclusive, false).token);
    backup_begin_cluster(fixture->table, &(struct backup_restoring){.time_ms = TIME_MS}, TIME_MS,
                         false, LIMIT_TTL_MS);
    return (struct command){.type = COMMAND_QUARANTINE_LEFT};
}

static bool grants(uint64_t node, struct command command)
{
    table_fixture_submit(fixture, node, command);
    return table_fixture_effect(fixture, EFFECT_GRANTED) != NULL;
}

static void test_closed(enum closed_by closed_by, uint32_t limit, const struct way *way)
{
    char what[100];
    snprintf(what, sizeof what, "%s, limit %u, %s", closed_by == BY_DELAY ? "delay" : "quarantine",
             limit, way->name);
    begin(limit, closed_by == BY_DELAY ? LIMIT_DELAY_MS : 0);
    const struct command end = close_lock(closed_by);
    tap_equal(ask(1, way, false).error, way->kind == CLAIM_CREATE ? -EEXIST : -EWOULDBLOCK,
              "%s: the request is refused", what);
    if (way->kind == CLAIM_CREATE) {
        table_fixture_submit(fixture, 0, end);
        tap_equal(ask(1, way, false).error, 0, "%s: the request succeeds afterwards", what);
        table_fixture_close(fixture);
        return;
    }
    tap_ok(ask(2, exclusive, true).queued && ask(1, way, true).queued, "%s: the request waits",
           what);
    const uint64_t first = table_fixture_seq(fixture, 2);
    tap_ok(
        !grants(2, (struct command){.type = COMMAND_CANCEL, .cancel.seq = first, .handle = first}),
        "%s: the request still waits when the waiter before it gives up", what);
    tap_ok(
        !grants(0, (struct command){.type = COMMAND_QUARANTINE_LEFT, .cluster.quarantine_ms = 1}),
        "%s: the request still waits when a quarantine is nearly over", what);
    tap_ok(table_fixture_restore(fixture) && ask(2, way, false).error,
           "%s: the request is refused after a snapshot", what);
    tap_ok(grants(0, end), "%s: the request is granted afterwards", what);
    table_fixture_close(fixture);
}

/* A request passes waiters who wait for its own process, but it passes no delay. */
static void test_cycle(uint32_t limit)
{
    begin(limit, LIMIT_DELAY_MS);
    ask(1, shared, false);
    const uint64_t token = ask(3, shared, false).token;
    ask(2, exclusive, true);
    const struct command end = lose(token);
    tap_equal(ask(1, shared, false).error, -EWOULDBLOCK,
              "limit %u: a delay refuses a request that could bypass the queue", limit);
    table_fixture_submit(fixture, 0, end);
    tap_equal(ask(1, shared, false).error, 0,
              "limit %u: the request bypasses the queue after the delay", limit);
    table_fixture_close(fixture);
}

int main(void)
{
    for (uint32_t limit = 0; limit <= 2; limit++)
        for (const struct way *way = ways; way < ways + sizeof ways / sizeof *ways; way++) {
            test_closed(BY_DELAY, limit, way);
            test_closed(BY_QUARANTINE, limit, way);
        }
    test_cycle(0);
    test_cycle(1);
    return tap_done();
}
