/*
 * Shared code for the tests that send random requests to one node: seeding, failure reports, and
 * random progress of the disk and the clock.
 */
#include "random_node.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

#include "fs/node/node_internal.h"
#include "fs/node/replicated_log/replica_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "fs/node/session/session_internal.h"
#include "node_inspect.h"
#include "run_length.h"
#include "tap.h"

enum { USERS = 4 };

void random_node_begin(struct random_node *run, uint64_t steps_max)
{
    uint32_t drawn;
    if (getrandom(&drawn, sizeof drawn, 0) != sizeof drawn)
        drawn = 1;
    run->seed = from_environment("SEED", drawn);
    run->steps_max = from_environment("STEPS", steps_max);
    run->rng_state = (run->seed + 1) * UINT64_C(0x9e3779b97f4a7c15);
    run->what = "";
    tap_note("SEED=%" PRIu64 " STEPS=%" PRIu64, run->seed, run->steps_max);
}

uint64_t random_node_draw(struct random_node *run)
{
    run->rng_state ^= run->rng_state << 13;
    run->rng_state ^= run->rng_state >> 7;
    run->rng_state ^= run->rng_state << 17;
    return run->rng_state * UINT64_C(0x2545f4914f6cdd1d) >> 16;
}

uint32_t random_node_below(struct random_node *run, uint32_t bound)
{
    return (uint32_t)(random_node_draw(run) % bound);
}

bool random_node_one_in(struct random_node *run, uint32_t n)
{
    return random_node_below(run, n) == 0;
}

void random_node_fail(const struct random_node *run, const char *format, ...)
{
    va_list arguments;
    printf("# SEED=%" PRIu64 " STEPS=%" PRIu64 ", step %" PRIu64 " (%s): ", run->seed,
           run->steps_max, run->step_number, run->what);
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n");
    tap_ok(false, "random requests keep the invariants");
    exit(tap_done());
}

void random_node_step(struct random_node *run, struct node_event event)
{
    if (event.type == NODE_EVENT_REQUEST)
        event.request.account = event.request.process.pid % USERS; /* account 0 is root */
    fixture_step(run->fixture, &event);
    if (!node_inspect_adds_up(run->fixture->node))
        random_node_fail(run, "what users have does not add up to what there is");
    run->stepped();
}

uint64_t random_node_unwritten(const struct random_node *run)
{
    return run->fixture->write - run->fixture->durable;
}

void random_node_persist(struct random_node *run, uint64_t count)
{
    struct fixture *fixture = run->fixture;
    fixture->durable += count;
    fixture->entries_durable = fixture->entries_count - (size_t)(fixture->write - fixture->durable);
    random_node_step(
        run, (struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {fixture->durable}});
    run->collect();
}

void random_node_let_time_pass(struct random_node *run, uint32_t ms)
{
    struct fixture *fixture = run->fixture;
    fixture->now_ms += ms;
    fixture->wall_ms += ms;
    if (fixture->timer_at_ms && fixture->now_ms >= fixture->timer_at_ms)
        random_node_step(run, (struct node_event){.type = NODE_EVENT_TIMER});
    run->collect();
}

void random_node_interrupt(struct random_node *run, bool (*is_used)(uint32_t slot))
{
    uint32_t slot = 1 + random_node_below(run, FIXTURE_SLOTS - 1);
    for (int tries = 0; tries < 8 && !is_used(slot); tries++)
        slot = 1 + random_node_below(run, FIXTURE_SLOTS - 1);
    random_node_step(
        run, (struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = slot}});
    run->collect();
}

void random_node_check_quiet(const struct random_node *run, uint32_t inodes)
{
    const struct node *node = run->fixture->node;
    const struct lock_table_counts counts = lock_table_get_counts(node->table);
    if (counts.claims || counts.waiters || counts.contents_bytes)
        random_node_fail(run, "%u claims, %u waiters, %" PRIu64 " bytes are left", counts.claims,
                         counts.waiters, counts.contents_bytes);
    if (node->session->claims_reported || node->session->acquires ||
        node->requests->fcntl_requests || node->requests->inflight->forces)
        random_node_fail(run, "claims held %u, acquires %u, fcntl requests %u, forces %u",
                         node->session->claims_reported, node->session->acquires,
                         node->requests->fcntl_requests, node->requests->inflight->forces);
    if (node->requests->handles.used || node->requests->open_files.used ||
        node->requests->readers.used)
        random_node_fail(run, "handles %u, open %u, readers %u", node->requests->handles.used,
                         node->requests->open_files.used, node->requests->readers.used);
    if (node->session->commands.used || node->requests->control_files.used)
        random_node_fail(run, "commands %u, control files %u are counted",
                         node->session->commands.used, node->requests->control_files.used);
    if (node->requests->fcntl_records.used || node->requests->fcntl_by_owner.count || counts.delays)
        random_node_fail(run, "fcntl records %u, delays %u", node->requests->fcntl_records.used,
                         counts.delays);
    if (node->requests->claimants.used || node->requests->claimants_by_process.count)
        random_node_fail(run, "numbers of %u processes are left", node->requests->claimants.used);
    if (node->requests->inflight->requests_by_seq.count || node->requests->inflight->deadlines.head)
        random_node_fail(run, "%u requests are left",
                         node->requests->inflight->requests_by_seq.count);
    if (node->replica->pending_chunks.used)
        random_node_fail(run, "%u chunks of entries are left", node->replica->pending_chunks.used);
    if (node->requests->tree.inodes.used != inodes)
        random_node_fail(run, "%u inodes are left", node->requests->tree.inodes.used);
}
