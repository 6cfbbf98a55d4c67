/*
 * The lock table: deadlocks. The search begins with a request that is about to wait. It closes a
 * cycle if it cannot be granted before its own actor gives something up.
 *
 * Actors. An actor is whoever can give a claim up. For fcntl that is the claim's owner, which is
 * the process in POSIX, whichever of its threads waits. For flock and claims by creating it is the
 * process that asked; a handle belongs to one file and could never close a cycle, so it is the
 * actor only if the process is unknown. A process and its fcntl owner are two actors, so a cycle
 * that needs both is not found. Nor does the table know that a parent waits for its child: the
 * child's node lets it bypass the queue, see pending/queues.c.
 *
 * Stuck. The claims of the request's actor are stuck. From there it follows that these are stuck as
 * well:
 *  - a waiter that conflicts with a stuck claim; where the limit is above 1, a waiter that would
 *    not fit beside the stuck claims alone, even if all others ended (one that has a claim of its
 *    own there counts as not stuck);
 *  - with CYCLE_BY_TURNS only: a waiter behind a stuck one, unless it has a claim of its own there;
 *  - every claim of an actor with a stuck waiter.
 *
 * A waiter that others could let in is not stuck, so no cycle is reported where there is none. The
 * request closes a cycle if it would be stuck itself.
 *
 * A cycle that exists only because waiters keep their order is no deadlock, since nobody needs to
 * wait for the turn of somebody who waits for him. When a request closes such a cycle, it and all
 * stuck waiters whose actors hold something *bypass* the queue from then on: they are granted as
 * soon as nobody holds what they ask for. After that only cycles of claims remain, because every
 * cycle with an order in it has a waiter whose actor is waited for, and who waits for its turn.
 *
 * With CYCLE_BY_FCNTL an actor by flock is never stuck, since somebody who has inherited the
 * descriptor may still unlock it. Only a cycle of this kind is certain, and leads to EDEADLK. All
 * others are only reported.
 *
 * A waiter is in a deadlock if it is stuck by its own actor. This is computed again for each query,
 * while any waiter that has closed a cycle is still waiting.
 *
 * Cycles that no request closes are not detected. A grant can close one if its actor also waits
 * elsewhere, in another thread; so can a lower limit. The next new request in that cycle detects
 * it.
 *
 * Cost. Most requests that wait need one search, and those that close a cycle three or four; none
 * needs more than there are waiters in semaphores. All searches of one request together may take
 * LIMIT_DEADLOCK_STEPS, or no cycle is found, because anybody can make a large graph and ask again
 * and again. The steps depend on the state only, not on the order of the search, so all nodes reach
 * the same result.
 *
 * Each actor, claim and waiter becomes stuck once. Each piece of a stuck claim is then compared
 * with the waiters of its resource, and a stuck waiter with those behind it; if only whole files
 * are locked, the waiters of a queue are visited once. In a semaphore the claims of the lock are
 * counted for each actor that becomes stuck there. Actors that hold nothing, as in the queue of a
 * single lock, cost one step. Nothing is allocated: whatever is stuck is marked with the number of
 * the search.
 */
#include "lock_table_internal.h"

/* The steps for a stuck waiter, compared with one for a claim. */
enum { WAITER_STEPS = 4 };

struct search {
    struct lock_table *table;
    enum cycle cycle;
    uint64_t number;
    uint32_t stuck_first; /* waiters that are stuck, in the order in which they were found */
    uint32_t stuck_last;
    bool assumes;
    bool doubts;      /* there is somebody to be assumed stuck */
    uint32_t assumed; /* the last one that was */
    uint64_t first;   /* number of the search of these that was the first */
    uint64_t steps;   /* taken so far */
    uint64_t steps_max;
};

/* Counts steps. True if there are too many; the search then ends without a result. */
static bool is_too_long(struct search *search, uint64_t steps)
{
    search->steps += steps;
    return search->steps > search->steps_max;
}

static uint32_t limit_of(const struct lock_table *table, const struct claim *claim)
{
    return lock_at(table, file_at(table, claim->file)->lock)->limit;
}

static bool is_compatible(const struct claim *a, uint8_t mode)
{
    return a->mode == CLAIM_SHARED && mode == CLAIM_SHARED;
}

static void add_waiter(struct search *search, uint32_t slot)
{
    struct claim *waiter = waiter_at(search->table, slot);
    if (waiter->search == search->number)
        return;
    waiter->search = search->number;
    waiter->stuck_next = 0;
    if (search->stuck_last)
        waiter_at(search->table, search->stuck_last)->stuck_next = slot;
    else
        search->stuck_first = slot;
    search->stuck_last = slot;
}

/* Whether a claim has bytes that conflict with a request. */
static bool meets(const struct lock_table *table, const struct claim *claim,
                  const struct claim *request)
{
    for (uint32_t slot = claim->pieces.head; slot; slot = piece_at(table, slot)->in_claim.next) {
        const struct range *range = &piece_at(table, slot)->range;
        if (ranges_overlap(range->start, range->end, request->start, request->end) &&
            (range->exclusive || request->mode == CLAIM_EXCLUSIVE))
            return true;
    }
    return false;
}

/* Whether a request without claims of its own there would not fit beside the stuck claims. */
static bool has_no_place(const struct queue *stuck, uint32_t limit, const struct claim *request)
{
    bool exclusive = request->mode == CLAIM_EXCLUSIVE;
    return stuck->exclusive_owners + 1 + (exclusive && stuck->shared_owners) > limit;
}

static bool owns_any(const struct lock_table *table, const struct queue *queue,
                     const struct claim *request)
{
    return lock_table__owns_within(table, queue, request, 0, UINT64_MAX);
}

/* Whether a waiter is stuck where owners are counted, as far as that is known. */
static bool has_to_wait(struct search *search, const struct queue *queue, const struct queue *stuck,
                        uint32_t limit, uint32_t slot)
{
    struct claim *waiter = waiter_at(search->table, slot);
    if (owns_any(search->table, queue, waiter))
        return false;
    if (has_no_place(stuck, limit, waiter))
        return true;
    search->doubts = true;
    if (!search->assumes || waiter->excluded == search->first)
        return false;
    waiter->assumed_next = search->assumed;
    search->assumed = slot;
    return true;
}

/* A claim is stuck, and so are those who wait for it. */
static void hold_back(struct search *search, const struct claim *claim)
{
    const struct lock_table *table = search->table;
    const struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    uint32_t limit = limit_of(table, claim);
    const struct file *file = file_at(table, claim->file);
    const struct lock *lock = lock_at(table, file->lock);
    struct queue stuck = {0};
    if (!queue->waiters.head ||
        is_too_long(search, (uint64_t)(limit ? lock->waiters_count : file->waiters_count) +
                                (has_bytes(limit) ? 0 : lock->claims_count)))
        return;
    if (!has_bytes(limit))
        stuck = lock_table__count_owners(table, file_at(table, claim->file)->lock, search->number);
    for (uint32_t slot = queue->waiters.head; slot; slot = waiter_at(table, slot)->in_queue.next) {
        const struct claim *waiter = waiter_at(table, slot);
        if (waiter->search == search->number)
            continue;
        if (has_bytes(limit)
                ? meets(table, claim, waiter) && lock_table__is_other(table, queue, claim, waiter)
                : has_to_wait(search, queue, &stuck, limit, slot))
            add_waiter(search, slot);
    }
}

static uint32_t next_of_actor(const struct lock_table *table, const struct claim *actor,
                              uint32_t slot)
{
    const struct index *index = &table->claims_by_actor;
    slot = slot ? index_next(index, slot) : index_first(index, lock_table__actor_hash(actor));
    while (slot && !lock_table__is_same_actor(claim_at(table, slot), actor))
        slot = index_next(index, slot);
    return slot;
}

/* An actor is stuck, with all its claims. False if it has none, or was stuck before. */
static bool add_actor(struct search *search, const struct claim *actor)
{
    const struct lock_table *table = search->table;
    uint32_t first = next_of_actor(table, actor, 0);
    if (!first || claim_at(table, first)->search == search->number)
        return false;
    for (uint32_t slot = first; slot && !is_too_long(search, 1);
         slot = next_of_actor(table, actor, slot))
        claim_at(table, slot)->search = search->number;
    for (uint32_t slot = first; slot && !is_too_long(search, 0);
         slot = next_of_actor(table, actor, slot))
        hold_back(search, claim_at(table, slot));
    return true;
}

/* Whether a request is behind an earlier waiter and must keep that order. */
static bool is_behind(const struct lock_table *table, const struct queue *queue, uint32_t limit,
                      const struct claim *request, const struct claim *before)
{
    if (!has_ranges(queue, limit, request))
        return !owns_any(table, queue, request);
    return ranges_overlap(request->start, request->end, before->start, before->end) &&
           !is_compatible(before, request->mode) &&
           !lock_table__owns_within(table, queue, request, before->start, before->end);
}

/* A waiter is stuck, and so are those behind it. This includes waiters of suspect sessions, which
 * may become valid again. */
static void hold_back_behind(struct search *search, const struct claim *stuck)
{
    const struct lock_table *table = search->table;
    struct queue *queue = lock_table__queue_of(table, stuck->file, stuck->kind);
    uint32_t limit = limit_of(table, stuck);
    bool in_line = !has_ranges(queue, limit, stuck);
    if (queue->search != search->number) {
        queue->search = search->number;
        queue->stuck_from = UINT64_MAX;
    }
    /* In a line, those behind one that was gone on from are stuck already. */
    uint64_t end = in_line ? queue->stuck_from : UINT64_MAX;
    if (!in_line && is_too_long(search, file_at(table, stuck->file)->waiters_count))
        return;
    for (uint32_t slot = stuck->in_queue.next; slot && waiter_at(table, slot)->order <= end;
         slot = waiter_at(table, slot)->in_queue.next)
        if (waiter_at(table, slot)->search != search->number &&
            is_behind(table, queue, limit, waiter_at(table, slot), stuck))
            add_waiter(search, slot);
    if (stuck->order < queue->stuck_from)
        queue->stuck_from = stuck->order;
}

static bool is_stuck(struct search *search, const struct queue *queue, uint32_t lock,
                     const struct claim *request)
{
    const struct lock_table *table = search->table;
    uint32_t limit = lock_at(table, lock)->limit;
    uint32_t slot = 0;
    const struct file *file = file_at(table, request->file);
    if (is_too_long(search, limit ? (uint64_t)lock_at(table, lock)->claims_count +
                                        lock_at(table, lock)->waiters_count
                                  : (uint64_t)file->claims_count + file->waiters_count))
        return false;
    while (has_bytes(limit) &&
           (slot = ranges_next(&table->pieces, RANGE_OF_QUEUE, queue->pieces, slot, request->start,
                               request->end, request->mode == CLAIM_SHARED))) {
        const struct claim *claim = claim_at(table, piece_at(table, slot)->claim);
        if (claim->search == search->number && lock_table__is_other(table, queue, claim, request))
            return true;
    }
    if (!has_bytes(limit)) {
        struct queue stuck = lock_table__count_owners(table, lock, search->number);
        if (has_no_place(&stuck, limit, request) && !owns_any(table, queue, request))
            return true;
    }
    slot = search->cycle == CYCLE_BY_TURNS ? queue->waiters.head : 0;
    for (; slot; slot = waiter_at(table, slot)->in_queue.next) {
        const struct claim *waiter = waiter_at(table, slot);
        if (waiter->search == search->number && is_behind(table, queue, limit, request, waiter))
            return true;
    }
    return false;
}

/* Excludes those that were assumed to be stuck, and are not. True where there are any. */
static bool find_out(struct search *search)
{
    const struct lock_table *table = search->table;
    bool any = false;
    for (uint32_t slot = search->assumed; slot; slot = waiter_at(table, slot)->assumed_next) {
        struct claim *waiter = waiter_at(table, slot);
        uint32_t lock = file_at(table, waiter->file)->lock;
        struct queue stuck = lock_table__count_owners(table, lock, search->number);
        if (has_no_place(&stuck, lock_at(table, lock)->limit, waiter))
            continue;
        waiter->excluded = search->first;
        any = true;
    }
    return any;
}

/* For a waiter that is stuck. Whether it is so by an assumption, which find_out() looks into, hangs
 * on the order of the search, and so counts for all. */
static uint64_t steps_of(const struct search *search, uint32_t slot)
{
    const struct lock_table *table = search->table;
    const struct lock *lock = lock_at(table, file_at(table, waiter_at(table, slot)->file)->lock);
    return WAITER_STEPS + (search->assumes && !has_bytes(lock->limit) ? lock->claims_count : 0);
}

/* Finds who is stuck by a request's actor. False where that holds nothing. */
static bool run(struct search *search, const struct claim *request)
{
    const struct lock_table *table = search->table;
    search->number = ++search->table->searches;
    search->assumed = search->stuck_first = search->stuck_last = 0;
    if (!add_actor(search, request))
        return false;
    for (uint32_t slot = search->stuck_first; slot && !is_too_long(search, steps_of(search, slot));
         slot = waiter_at(table, slot)->stuck_next) {
        const struct claim *waiter = waiter_at(table, slot);
        if (search->cycle == CYCLE_BY_TURNS)
            hold_back_behind(search, waiter);
        if (search->cycle != CYCLE_BY_FCNTL || waiter->kind == CLAIM_FCNTL)
            add_actor(search, waiter);
    }
    return !is_too_long(search, 0);
}

/* The same, with those stuck that have places to hope for, but only from each other. */
static void run_with_doubts(struct search *search, const struct claim *request)
{
    search->assumes = true;
    while (run(search, request) && find_out(search))
        ;
}

bool lock_table__closes_cycle(struct lock_table *table, const struct queue *queue, uint32_t lock,
                              const struct claim *request, enum cycle cycle)
{
    struct search search = {.table = table,
                            .cycle = cycle,
                            .first = table->searches + 1,
                            .steps_max = LIMIT_DEADLOCK_STEPS};
    if (!run(&search, request))
        return false;
    if (is_stuck(&search, queue, lock, request))
        return true;
    if (!search.doubts)
        return false;
    run_with_doubts(&search, request);
    return is_stuck(&search, queue, lock, request);
}

/* Finds who is stuck by a waiter's own actor. False where the waiter itself is not. */
static bool is_stuck_by_itself(struct search *search, uint32_t slot)
{
    const struct claim *waiter = waiter_at(search->table, slot);
    search->first = search->table->searches + 1;
    if (!run(search, waiter))
        return false;
    if (waiter->search != search->number && search->doubts)
        run_with_doubts(search, waiter);
    return !is_too_long(search, 0) && waiter->search == search->number;
}

void lock_table__end_turns(struct applying *applying, uint32_t waiter)
{
    struct lock_table *table = applying->table;
    struct search search = {
        .table = table, .cycle = CYCLE_BY_TURNS, .steps_max = LIMIT_DEADLOCK_STEPS};
    if (!is_stuck_by_itself(&search, waiter))
        return;
    for (uint32_t slot = search.stuck_first; slot; slot = waiter_at(table, slot)->stuck_next)
        if (next_of_actor(table, waiter_at(table, slot), 0))
            lock_table__bypass(applying, slot);
}

bool lock_table_is_in_deadlock(struct lock_table *table, uint64_t position)
{
    struct search search = {
        .table = table, .cycle = CYCLE_BY_CLAIMS, .steps_max = LIMIT_DEADLOCK_LOOK_STEPS};
    uint32_t slot = table->closers ? index_find(&table->waiters_by_position,
                                                offsetof(struct claim, order), position)
                                   : 0;
    return slot && is_stuck_by_itself(&search, slot);
}
