/*
 * The table of fences, which tells the fencer whom to stop (rule C30): see step/fence.h.
 *
 * A fence counts the claims or lockfiles that use it. An unused one stays until the end of the
 * step, so that no job is resumed between the end of an fcntl claim and the grant that replaces it.
 * One whose job is to be killed stays until the fencer has reported that.
 */
#include <assert.h>

#include "fs/view/view.h"

static const size_t in_unused = offsetof(struct fence_record, in_unused);

/* The fence of a lockfile is found by its `handle` alone. */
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

static void publish(struct requests *requests, uint32_t row)
{
    const struct node_action action = {.type = NODE_ACTION_FENCE,
                                       .fence = {row, &view__fence_at(requests, row)->fence}};
    step_emit(requests->step, &action);
}

static bool is_unused(const struct fence_record *record)
{
    return !record->uses && record->job != JOB_BEING_KILLED;
}

static void list_if_unused(struct requests *requests, uint32_t row)
{
    if (is_unused(view__fence_at(requests, row)))
        list_append(&requests->fences.records, in_unused, &requests->fences.unused, row);
}

static void unlist_if_unused(struct requests *requests, uint32_t row)
{
    if (is_unused(view__fence_at(requests, row)))
        list_remove(&requests->fences.records, in_unused, &requests->fences.unused, row);
}

uint32_t view__find_fence(const struct requests *requests, const struct fence *like)
{
    uint32_t row = index_first(&requests->fences.by_key, key_of(like));
    for (; row; row = index_next(&requests->fences.by_key, row)) {
        const struct fence *fence = &view__fence_at(requests, row)->fence;
        if (fence->handle == like->handle && fence->kind == like->kind &&
            is_same_process(locker_of(fence), locker_of(like)))
            return row;
    }
    return 0;
}

static uint32_t add(struct requests *requests, const struct fence *fence)
{
    const uint32_t row = slab_take(&requests->fences.records);
    if (!row)
        return 0;
    view__fence_at(requests, row)->fence = *fence;
    view__fence_at(requests, row)->uses = 1;
    index_add(&requests->fences.by_key, key_of(fence), row);
    return row;
}

static void publish_as_new(struct requests *requests, uint32_t row)
{
    struct fence *fence = &view__fence_at(requests, row)->fence;
    while (!fence->id)
        fence->id = requests->step->config.incarnation + ++requests->fences.made;
    publish(requests, row);
}

uint32_t view__use_fence(struct requests *requests, const struct fence *wanted)
{
    uint32_t row = view__find_fence(requests, wanted);
    if (row) {
        unlist_if_unused(requests, row);
        view__fence_at(requests, row)->uses++;
        view__shorten_fence(requests, row, wanted->lease_ms, wanted->margin_ms);
        return row;
    }
    row = add(requests, wanted);
    if (row)
        publish_as_new(requests, row);
    return row;
}

static void note_closer(struct requests *requests, enum fence_kind kind, uint64_t handle,
                        uint32_t pid)
{
    const struct fence like = {
        .kind = kind, .handle = handle, .processes[FENCE_LOCKER_AT].pid = pid};
    uint32_t row = index_first(&requests->fences.by_key, key_of(&like));
    for (; row; row = index_next(&requests->fences.by_key, row)) {
        struct fence_record *record = view__fence_at(requests, row);
        struct fence *fence = &record->fence;
        if (fence->handle != handle || fence->kind != kind || locker_of(fence).pid != pid ||
            !record->uses || fence->cause)
            continue;
        fence->processes[FENCE_CLOSER_AT] = locker_of(fence);
        publish(requests, row);
    }
}

void view__note_closer(struct requests *requests, uint64_t handle, uint32_t pid)
{
    note_closer(requests, FENCE_OPEN_FILE, handle, pid);
    note_closer(requests, FENCE_LOCKER, handle, pid);
}

uint32_t view__lockfile_fence(const struct requests *requests, uint64_t key)
{
    const uint32_t row =
        view__find_fence(requests, &(struct fence){.kind = FENCE_LOCKFILE, .handle = key});
    return row && view__fence_at(requests, row)->uses ? row : 0;
}

void requests_add_fence(struct requests *requests, const struct fence *fence)
{
    if (!fence->id || fence->kind != FENCE_LOCKFILE || view__find_fence(requests, fence))
        return;
    const uint32_t row = add(requests, fence);
    if (row && fence->cause)
        view__set_job_state(requests, row, JOB_BEING_KILLED);
}

void view__pass_fence_on(struct requests *requests, uint32_t row, const struct fence *wanted)
{
    struct fence_record *record = view__fence_at(requests, row);
    assert(record->uses && key_of(wanted) == key_of(&record->fence));
    size_t same = 0;
    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++)
        same += is_same_process(record->fence.processes[i], wanted->processes[i]);
    if (same == LIMIT_HOLDER_PROCESSES || record->job == JOB_BEING_KILLED)
        return;
    record->fence = *wanted;
    record->job = JOB_RUNS;
    publish_as_new(requests, row);
}

void view__give_up_fence(struct requests *requests, uint64_t key)
{
    uint32_t row = view__lockfile_fence(requests, key);
    if (key)
        recent_put(&requests->fences.given_up, key);
    view__leave_fence(requests, &row);
}

void view__shorten_fence(struct requests *requests, uint32_t row, uint32_t lease_ms,
                         uint32_t margin_ms)
{
    struct fence *fence = &view__fence_at(requests, row)->fence;
    if (lease_ms >= fence->lease_ms)
        return;
    fence->lease_ms = lease_ms;
    fence->margin_ms = margin_ms;
    publish(requests, row);
}

void view__leave_fence(struct requests *requests, uint32_t *row)
{
    if (!*row)
        return;
    assert(*row <= requests->fences.records.touched);
    struct fence_record *record = view__fence_at(requests, *row);
    assert(record->uses);
    record->uses--;
    list_if_unused(requests, *row);
    *row = 0;
    session_review_claims(requests->session);
}

void view__set_job_state(struct requests *requests, uint32_t row, enum job_state state)
{
    struct fence_record *record = view__fence_at(requests, row);
    assert(record->fence.id); /* the row is in use */
    assert(record->job < JOB_BEING_KILLED || (state == JOB_KILLED && record->job != JOB_KILLED));
    assert(record->job != JOB_BEING_KILLED || requests->fences.killing);
    unlist_if_unused(requests, row);
    requests->fences.killing -= record->job == JOB_BEING_KILLED;
    record->job = state;
    record->heard_ms = session_heard_ms(requests->session);
    requests->fences.killing += state == JOB_BEING_KILLED;
    list_if_unused(requests, row);
}

void view__kill_job(struct requests *requests, uint32_t row, enum fence_cause cause)
{
    struct fence_record *record = view__fence_at(requests, row);
    struct lock_view lock;
    if (record->job >= JOB_BEING_KILLED)
        return;
    /* The lock may have got another owner, who can have caused this. */
    if (lock_table_get_lock(requests->table, record->fence.lock, &lock) && lock.uid)
        record->fence.users[FENCE_LOCK_OWNER_AT] = lock.uid;
    record->fence.cause = cause;
    view__set_job_state(requests, row, JOB_BEING_KILLED);
    publish(requests, row);
}

void view__publish_fences(struct requests *requests, int64_t heard_ms)
{
    struct fences *fences = &requests->fences;
    for (uint32_t row; (row = fences->unused.head);) {
        struct fence_record *record = view__fence_at(requests, row);
        assert(is_unused(record));
        list_remove(&fences->records, in_unused, &fences->unused, row);
        index_remove(&fences->by_key, key_of(&record->fence), row);
        record->fence.id = 0;
        publish(requests, row);
        slab_give(&fences->records, row);
    }
    if (!heard_ms || heard_ms == fences->published_ms)
        return;
    fences->published_ms = heard_ms;
    step_emit(requests->step,
              &(struct node_action){.type = NODE_ACTION_FENCE_LEASE, .heard_ms = heard_ms});
}

void view__repeat_fences(struct requests *requests)
{
    for (uint32_t row = 1; row <= requests->fences.records.touched; row++)
        if (view__fence_at(requests, row)->fence.id)
            publish(requests, row);
}
