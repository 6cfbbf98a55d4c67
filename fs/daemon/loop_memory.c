/*
 * Returns unused memory to the kernel, so that a node shrinks again after a peak (rule C35).
 *
 * A *pass* looks at all of the worker's tables once. It begins a while after the node has done some
 * work, and is divided into short slices, between which the event loop serves everything else.
 */
#include <sys/param.h>

#include "fs/io/os/clock.h"
#include "fs/io/os/lazy_memory.h"
#include "loop_internal.h"

/* The parts of a pass, in their order. */
enum { PART_REQUEST_SLOTS, PART_TABLES, PART_IMAGE, PART_FENCE_TABLE, PARTS };

/* So many request slots can be cleared within a millisecond. */
enum { CLEARED_AT_A_TIME = 256 };

/* Returns a number that changes whenever the node serves a request or applies an entry. */
static uint64_t work_done(const struct daemon *daemon)
{
    uint64_t index;
    uint64_t term;

    node_get_applied(daemon->node, &index, &term);
    return index + daemon->counts.requests;
}

/* Zeroes the next free request slots, and returns false at their end. Unlike other records, they
 * are not zeroed when they become free, because that happens in the middle of a step. */
static bool clear_slots(struct daemon *daemon, size_t *slot)
{
    const size_t end = MIN(*slot + CLEARED_AT_A_TIME, fuse_io_slots_end(daemon->fuse));

    if (*slot >= end)
        return false;
    for (; *slot < end; ++*slot)
        if (fuse_io_clear_slot(daemon->fuse, (uint32_t)*slot))
            node_clear_slot(daemon->node, (uint32_t)*slot);
    fuse_io_commit(daemon->fuse);
    return true;
}

/* Leaves the rest of the current part to the next pass, because another thread or process may be
 * writing to it. */
static bool skip(struct reclaim *reclaim)
{
    reclaim->has_skipped = true;
    return false;
}

/* Does the next step in the current part. Returns false if the pass is finished with that part. */
static bool continue_part(struct daemon *daemon)
{
    struct reclaim *reclaim = &daemon->reclaim;

    switch (reclaim->part) {
    case PART_REQUEST_SLOTS:
        return clear_slots(daemon, &reclaim->position);
    case PART_TABLES:
        if (snapshot_writer_is_restoring(daemon->snapshots))
            return skip(reclaim);
        return lazy_memory_release_zeros(&reclaim->position);
    case PART_IMAGE:
        return shared_file_release_zeros(&daemon->shared, &reclaim->position);
    default:
        if (!fencer_link_may_erase(daemon->fencer_link))
            return skip(reclaim);
        return fencer_link_erase(daemon->fencer_link, &reclaim->position);
    }
}

static void run_slice(uv_timer_t *timer)
{
    struct daemon *daemon = timer->data;
    struct reclaim *reclaim = &daemon->reclaim;
    const uint64_t end_ns = clock_ns() + LIMIT_RECLAIM_SLICE_US * UINT64_C(1000);

    if (daemon->stopping)
        return;
    while (reclaim->part < PARTS && clock_ns() < end_ns) {
        if (continue_part(daemon))
            continue;
        reclaim->part++;
        reclaim->position = 0;
    }
    if (reclaim->part < PARTS)
        uv_timer_start(timer, run_slice, LIMIT_RECLAIM_PAUSE_MS, 0);
}

static void begin_pass(uv_timer_t *timer)
{
    struct daemon *daemon = timer->data;

    daemon->reclaim = (struct reclaim){.work_done = work_done(daemon)};
    run_slice(timer);
}

void loop__plan_reclaim(struct daemon *daemon)
{
    if (daemon->serves && !daemon->stopping &&
        !uv_is_active((const uv_handle_t *)&daemon->reclaim_timer) &&
        (daemon->reclaim.has_skipped || daemon->reclaim.work_done != work_done(daemon)))
        uv_timer_start(&daemon->reclaim_timer, begin_pass, LIMIT_RECLAIM_EVERY_MS, 0);
}
