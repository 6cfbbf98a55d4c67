/*
 * The table of fences. Each fence describes the holder of a lock to the fencer, which pauses that
 * holder's process tree shortly before the lease runs out, and kills it if the lock is lost (rule
 * C30, fs/node/events/fence.h).
 *
 * Fences are reference-counted by the claims or lockfiles that use them. An unused fence stays
 * until the end of the step, so that no holder is resumed between the end of an fcntl claim and the
 * grant that replaces it. A fence whose processes must be killed stays until the fencer confirms
 * the kill.
 */
#include <assert.h>

#include "fencing_internal.h"

static const size_t in_unused = offsetof(struct fence_record, in_unused);

/* Returns the process that requested the lock, which is part of the fence's lookup key. For a
 * lockfile the result has PID 0, because such a fence is identified by its `handle` alone. */
static struct process_id locker_of(const struct fence *fence)
{
    if (fence->kind == FENCE_LOCKFILE)
        return (struct process_id){.pid = 0};
    return fence->processes[FENCE_LOCKER_AT];
}

static bool is_same_process(struct process_id a, struct process_id b)
{
    return a.pid == b.pid && a.start == b.start;
}

static uint64_t key_of(const struct fence *fence)
{
    return hash_number(hash_number(fence->handle + fence->kind) ^ locker_of(fence).pid);
}

const struct fence_record *fencing_at(const struct fencing *fencing, uint32_t row)
{
    return slab_has(&fencing->records, row) ? fencing__at(fencing, row) : NULL;
}

uint32_t fencing_next_row(const struct fencing *fencing, uint32_t after)
{
    return slab_next(&fencing->records, after);
}

static void publish(struct fencing *fencing, uint32_t row)
{
    const struct node_action action = {.type = NODE_ACTION_FENCE,
                                       .fence = {row, &fencing__at(fencing, row)->fence}};
    step_emit(fencing->step, &action);
}

static bool is_unused(const struct fence_record *record)
{
    return !record->uses && record->state != HOLDER_KILLING;
}

bool fencing_is_live_lockfile(const struct fence_record *record)
{
    return record->fence.id && record->uses && record->fence.kind == FENCE_LOCKFILE &&
           record->state != HOLDER_KILLED;
}

uint32_t fencing_live_lockfiles(const struct fencing *fencing)
{
    return fencing->live_lockfiles;
}

/* Each change of a fence's `uses` or `state` stands between untrack() and track(), which keep
 * `unused` and `live_lockfiles` up to date. */
static void track(struct fencing *fencing, uint32_t row)
{
    fencing->live_lockfiles += fencing_is_live_lockfile(fencing__at(fencing, row));
    if (is_unused(fencing__at(fencing, row)))
        list_append(&fencing->records, in_unused, &fencing->unused, row);
}

static void untrack(struct fencing *fencing, uint32_t row)
{
    fencing->live_lockfiles -= fencing_is_live_lockfile(fencing__at(fencing, row));
    if (is_unused(fencing__at(fencing, row)))
        list_remove(&fencing->records, in_unused, &fencing->unused, row);
}

uint32_t fencing__find(const struct fencing *fencing, const struct fence *like)
{
    uint32_t row = index_first(&fencing->by_key, key_of(like));
    for (; row; row = index_next(&fencing->by_key, row)) {
        const struct fence *fence = &fencing__at(fencing, row)->fence;
        if (fence->handle == like->handle && fence->kind == like->kind &&
            is_same_process(locker_of(fence), locker_of(like)))
            return row;
    }
    return 0;
}

static uint32_t add(struct fencing *fencing, const struct fence *fence)
{
    const uint32_t row = slab_take(&fencing->records);
    if (!row)
        return 0;
    fencing__at(fencing, row)->fence = *fence;
    fencing__at(fencing, row)->uses = 1;
    index_add(&fencing->by_key, key_of(fence), row);
    return row;
}

static void publish_as_new(struct fencing *fencing, uint32_t row)
{
    struct fence *fence = &fencing__at(fencing, row)->fence;
    while (!fence->id)
        fence->id = fencing->step->config.incarnation + ++fencing->made;
    track(fencing, row);
    publish(fencing, row);
}

uint32_t fencing_use(struct fencing *fencing, const struct fence *wanted)
{
    uint32_t row = fencing__find(fencing, wanted);
    if (row) {
        untrack(fencing, row);
        fencing__at(fencing, row)->uses++;
        track(fencing, row);
        fencing_shorten(fencing, row, wanted->lease_ms, wanted->margin_ms);
        return row;
    }
    row = add(fencing, wanted);
    if (row)
        publish_as_new(fencing, row);
    return row;
}

static void note_closer(struct fencing *fencing, enum fence_kind kind, uint64_t handle,
                        uint32_t pid)
{
    const struct fence like = {
        .kind = kind, .handle = handle, .processes[FENCE_LOCKER_AT].pid = pid};
    uint32_t row = index_first(&fencing->by_key, key_of(&like));
    for (; row; row = index_next(&fencing->by_key, row)) {
        struct fence_record *record = fencing__at(fencing, row);
        struct fence *fence = &record->fence;
        if (fence->handle != handle || fence->kind != kind || locker_of(fence).pid != pid ||
            !record->uses || fence->cause)
            continue;
        fence->processes[FENCE_CLOSER_AT] = locker_of(fence);
        publish(fencing, row);
    }
}

void fencing_note_closer(struct fencing *fencing, uint64_t handle, uint32_t pid)
{
    note_closer(fencing, FENCE_OPEN_FILE, handle, pid);
    note_closer(fencing, FENCE_LOCKER, handle, pid);
}

uint32_t fencing_lockfile_row(const struct fencing *fencing, uint64_t key)
{
    const uint32_t row =
        fencing__find(fencing, &(struct fence){.kind = FENCE_LOCKFILE, .handle = key});
    return row && fencing__at(fencing, row)->uses ? row : 0;
}

void fencing_inherit(struct fencing *fencing, const struct fence *fence)
{
    if (!fence->id || fence->kind != FENCE_LOCKFILE || fencing__find(fencing, fence))
        return;
    const uint32_t row = add(fencing, fence);
    if (!row)
        return;
    track(fencing, row);
    if (fence->cause)
        fencing__set_state(fencing, row, HOLDER_KILLING);
}

void fencing_pass_on(struct fencing *fencing, uint32_t row, const struct fence *wanted)
{
    struct fence_record *record = fencing__at(fencing, row);
    assert(record->uses && key_of(wanted) == key_of(&record->fence));
    size_t same = 0;
    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++)
        same += is_same_process(record->fence.processes[i], wanted->processes[i]);
    if (same == LIMIT_HOLDER_PROCESSES || record->state == HOLDER_KILLING)
        return;
    untrack(fencing, row);
    record->fence = *wanted;
    record->state = HOLDER_RUNNING;
    publish_as_new(fencing, row);
}

void fencing_shorten(struct fencing *fencing, uint32_t row, uint32_t lease_ms, uint32_t margin_ms)
{
    struct fence *fence = &fencing__at(fencing, row)->fence;
    if (lease_ms >= fence->lease_ms)
        return;
    fence->lease_ms = lease_ms;
    fence->margin_ms = margin_ms;
    publish(fencing, row);
}

void fencing_leave(struct fencing *fencing, uint32_t *row)
{
    if (!*row)
        return;
    assert(slab_has(&fencing->records, *row));
    struct fence_record *record = fencing__at(fencing, *row);
    assert(record->uses);
    untrack(fencing, *row);
    record->uses--;
    track(fencing, *row);
    *row = 0;
}

void fencing__set_state(struct fencing *fencing, uint32_t row, enum fence_state state)
{
    struct fence_record *record = fencing__at(fencing, row);
    assert(record->fence.id); /* the row is in use */
    assert(record->state < HOLDER_KILLING ||
           (state == HOLDER_KILLED && record->state != HOLDER_KILLED));
    assert(record->state != HOLDER_KILLING || fencing->killing);
    untrack(fencing, row);
    fencing->killing -= record->state == HOLDER_KILLING;
    record->state = state;
    record->heard_ms = session_heard_ms(fencing->session);
    fencing->killing += state == HOLDER_KILLING;
    track(fencing, row);
}

void fencing_kill(struct fencing *fencing, uint32_t row, enum fence_cause cause, uint32_t breaker)
{
    struct fence_record *record = fencing__at(fencing, row);
    if (record->state >= HOLDER_KILLING)
        return;
    record->fence.users.breaker = breaker;
    record->fence.cause = cause;
    fencing__set_state(fencing, row, HOLDER_KILLING);
    publish(fencing, row);
}

void fencing_publish(struct fencing *fencing, int64_t heard_ms)
{
    for (uint32_t row; (row = fencing->unused.head);) {
        struct fence_record *record = fencing__at(fencing, row);
        assert(is_unused(record));
        list_remove(&fencing->records, in_unused, &fencing->unused, row);
        index_remove(&fencing->by_key, key_of(&record->fence), row);
        record->fence.id = 0;
        publish(fencing, row);
        slab_give(&fencing->records, row);
    }
    if (!heard_ms || heard_ms == fencing->published_ms)
        return;
    fencing->published_ms = heard_ms;
    step_emit(fencing->step,
              &(struct node_action){.type = NODE_ACTION_FENCE_LEASE, .heard_ms = heard_ms});
}

void fencing_republish(struct fencing *fencing)
{
    fencing->live_lockfiles = 0;
    EACH_SLOT (row, &fencing->records) {
        struct fence *fence = &fencing__at(fencing, row)->fence;
        if (!fence->cause) /* release 0.12.0 has put the owner of the lock there */
            fence->users.breaker = 0;
        fencing->live_lockfiles += fencing_is_live_lockfile(fencing__at(fencing, row));
        publish(fencing, row);
    }
}

void fencing_add_killed(struct fencing *fencing, struct process_id process)
{
    recent_put(&fencing->killed_processes, process_id_hash(process));
}

bool fencing_was_killed(const struct fencing *fencing, const struct process_id *holders)
{
    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++)
        if (recent_has(&fencing->killed_processes, process_id_hash(holders[i])))
            return true;
    return false;
}
