/*
 * Deadlock detection. A search starts from a request that is about to wait. The request closes a
 * cycle if it cannot be granted until its own actor releases something.
 *
 * Actors. An *actor* is whoever can release a claim. For fcntl this is the claim's owner, which in
 * POSIX is the process, whichever of its threads is waiting. For flock and O_EXCL it is the
 * requesting process. (A handle belongs to one file and could never close a cycle, so it is the
 * actor only if the process is unknown.) A process and its fcntl owner are two actors, so a cycle
 * that involves both is not found. The table also does not know by itself that a parent is waiting
 * for its child. Instead, the child's node lets it bypass the queue
 * (fs/node/inflight/queue_bypass.c).
 *
 * Nesting. A request from a nested `lockfs run` names its *outer* claim, whose holder is waiting
 * for it, and that claim may name another one. Whenever the actor of a request or waiter is stuck,
 * so are the actors of its outer claims. A waiter that *yields* gives up its actor's claims after a
 * while, so it does not make them stuck.
 *
 * The search. It marks everything that is *stuck*, meaning that it cannot proceed while the request
 * waits. This starts with the claims of the request's actor, and spreads to:
 * - a waiter that conflicts with a stuck claim. In a *semaphore*, a lock with a limit above 1, this
 *   means a waiter that would not fit even if only the stuck claims remained, and that has no claim
 *   of its own there;
 * - with CYCLE_BY_TURNS only, a waiter that is queued behind a stuck one, unless it has a claim of
 *   its own there;
 * - every claim of an actor that has a stuck waiter.
 *
 * The request closes a cycle if it would be stuck itself. A waiter is not stuck if a release by an
 * actor that is not stuck would let it proceed, so there are no false reports.
 *
 * A cycle that exists only because of the FIFO order is not a deadlock. For example, A holds X; C
 * holds Y shared and waits for X; B waits for Y exclusively. If A now asks for Y shared, it must
 * not queue behind B. When a request closes such a cycle, it and all stuck waiters whose actors
 * hold something *bypass* the queue from then on: they are granted as soon as nobody holds what
 * they ask for. After that only cycles of claims remain, because every cycle that depends on the
 * order contains a waiter that holds something and is only waiting for its turn.
 *
 * With CYCLE_BY_FCNTL, a flock actor is never stuck, because a process that has inherited the
 * descriptor may still unlock it. Only this kind of cycle is a certain deadlock and leads to
 * EDEADLK. All others are only reported.
 *
 * A queued waiter is in a deadlock if a search from its own actor finds it stuck. Each query
 * computes this afresh, as long as any waiter that has closed a cycle is still waiting.
 *
 * A cycle is detected only when a request closes it. A grant can also close one, if another thread
 * of its actor is waiting elsewhere, and so can lowering a limit. Such a cycle is found by the next
 * new request in it.
 *
 * Cost. Most waiting requests need one pass, and those that close a cycle need three or four. None
 * needs more passes than there are waiters in semaphores. Anybody can build a large graph and send
 * requests repeatedly, so a search gives up and finds no cycle after LIMIT_DEADLOCK_STEPS steps in
 * all its passes. The number of steps depends only on the state, not on the order of the search, so
 * all nodes reach the same result.
 *
 * In one pass, each actor, claim and waiter is marked at most once. Each byte range of a stuck
 * claim is compared with the waiters for the same resource, and each stuck waiter with those behind
 * it. If only whole files are locked, the waiters of a queue are visited once. In a semaphore, the
 * lock's claims are counted for each actor that becomes stuck there. An actor that holds nothing,
 * as is usual in the queue of a single lock, costs one step. Nothing is allocated: stuck records
 * are marked with the number of the pass.
 */
#include "fs/state/lock_table_internal.h"

/* Examining a stuck waiter uses this many steps of the search's budget. A claim uses one. */
enum { WAITER_STEPS = 4 };

struct deadlock_search {
    struct lock_table *table;
    enum cycle cycle;
    uint64_t number;
    uint32_t stuck_first; /* head of the list of stuck waiters, in the order of discovery */
    uint32_t stuck_last;
    bool assumes;
    bool has_candidates; /* some waiter of a semaphore could be assumed to be stuck */
    uint32_t assumed;    /* the last waiter that was assumed to be stuck */
    uint64_t first;      /* the number of this search's first pass */
    uint64_t steps;      /* steps taken so far */
    uint64_t steps_max;
};

static bool is_within_budget(const struct deadlock_search *search)
{
    return search->steps <= search->steps_max;
}

/* Adds `steps` to the work done by the search. Returns false if that exceeds its budget; the search
 * then ends without a result. */
static bool spend_steps(struct deadlock_search *search, uint64_t steps)
{
    search->steps += steps;
    return is_within_budget(search);
}

static bool is_compatible(const struct claim *a, uint8_t mode)
{
    return a->mode == CLAIM_SHARED && mode == CLAIM_SHARED;
}

static void add_waiter(struct deadlock_search *search, uint32_t slot)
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
static bool conflicts(const struct lock_table *table, const struct claim *claim,
                      const struct claim *request)
{
    for (uint32_t slot = claim->ranges.head; slot; slot = range_at(table, slot)->in_claim.next) {
        const struct range *range = &range_at(table, slot)->range;
        if (ranges_overlap(range->start, range->end, request->start, request->end) &&
            (range->exclusive || request->mode == CLAIM_EXCLUSIVE))
            return true;
    }
    return false;
}

/* Whether granting a request would exceed a semaphore's limit even if only the stuck claims
 * remained. `stuck` has the counts of their owners. The requester must hold nothing in the
 * semaphore. */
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

/* Decides whether a waiter in a semaphore is stuck. A waiter that still fits with the claims marked
 * so far is provisionally assumed to be stuck if `search->assumes` is set. */
static bool decide_semaphore_waiter(struct deadlock_search *search, const struct queue *queue,
                                    const struct queue *stuck, uint32_t limit, uint32_t slot)
{
    struct claim *waiter = waiter_at(search->table, slot);
    if (owns_any(search->table, queue, waiter))
        return false;
    if (has_no_place(stuck, limit, waiter))
        return true;
    search->has_candidates = true;
    if (!search->assumes || waiter->excluded == search->first)
        return false;
    waiter->assumed_next = search->assumed;
    search->assumed = slot;
    return true;
}

/* Marks the waiters that a stuck claim blocks. */
static void mark_blocked_waiters(struct deadlock_search *search, const struct claim *claim)
{
    const struct lock_table *table = search->table;
    const struct queue *queue = lock_table__queue_of(table, claim->file, claim->kind);
    uint32_t limit = limit_of_file(table, claim->file);
    const struct file *file = file_at(table, claim->file);
    const struct lock *lock = lock_at(table, file->lock);
    struct queue stuck = {0};
    const uint64_t ranges = claim->ranges_count;
    if (!queue->waiters.head ||
        !spend_steps(search, ranges * (limit ? lock->waiters_count : file->waiters_count) +
                                 (has_bytes(limit) ? 0 : lock->claims_count)))
        return;
    if (!has_bytes(limit))
        stuck = lock_table__count_owners(table, file_at(table, claim->file)->lock, search->number);
    for (uint32_t slot = queue->waiters.head; slot; slot = waiter_at(table, slot)->in_queue.next) {
        const struct claim *waiter = waiter_at(table, slot);
        if (waiter->search == search->number)
            continue;
        if (has_bytes(limit)
                ? conflicts(table, claim, waiter) && lock_table__is_other(table, claim, waiter)
                : decide_semaphore_waiter(search, queue, &stuck, limit, slot))
            add_waiter(search, slot);
    }
}

static uint32_t next_of_actor(const struct lock_table *table, const struct claim *actor,
                              uint32_t slot)
{
    return lock_table__next_of_actor(table, &table->claims_by_actor, actor, slot);
}

/* Marks all claims of an actor as stuck, and the waiters that they block. Returns false if the
 * actor has no claims, or was already stuck. */
static bool add_actor(struct deadlock_search *search, const struct claim *actor)
{
    const struct lock_table *table = search->table;
    uint32_t first = next_of_actor(table, actor, 0);
    if (!first || claim_at(table, first)->search == search->number)
        return false;
    for (uint32_t slot = first; slot && spend_steps(search, 1);
         slot = next_of_actor(table, actor, slot))
        claim_at(table, slot)->search = search->number;
    for (uint32_t slot = first; slot && is_within_budget(search);
         slot = next_of_actor(table, actor, slot))
        mark_blocked_waiters(search, claim_at(table, slot));
    return true;
}

/* Returns the claim of the enclosing `lockfs run` (the outer claim) for a claim or request, or
 * NULL. An outer claim always has a lower token, so following these links cannot loop. */
static const struct claim *outer_of(const struct lock_table *table, const struct claim *inner)
{
    const uint32_t slot = inner->outer_token ? lock_table__claim(table, inner->outer_token) : 0;
    return slot && !claim_at(table, slot)->manual ? claim_at(table, slot) : NULL;
}

/* Marks all claims that will be held for as long as `request` waits. Returns false if it has marked
 * nothing new. */
static bool add_actors(struct deadlock_search *search, const struct claim *request)
{
    bool any = !request->yields && add_actor(search, request);
    for (const struct claim *outer = outer_of(search->table, request);
         outer && spend_steps(search, 1); outer = outer_of(search->table, outer))
        any |= add_actor(search, outer);
    return any;
}

/* Whether the queue order forces a request to wait for the earlier waiter `before`. */
static bool is_behind(const struct lock_table *table, const struct queue *queue, uint32_t limit,
                      const struct claim *request, const struct claim *before)
{
    if (!has_ranges(queue, limit, request))
        return !owns_any(table, queue, request);
    return ranges_overlap(request->start, request->end, before->start, before->end) &&
           !is_compatible(before, request->mode) &&
           !lock_table__owns_within(table, queue, request, before->start, before->end);
}

/* Marks the waiters that must wait for their turn after a stuck waiter. This includes the waiters
 * of sessions that the leader has lost contact with, since those sessions may come back. */
static void mark_waiters_behind(struct deadlock_search *search, const struct claim *stuck)
{
    const struct lock_table *table = search->table;
    struct queue *queue = lock_table__queue_of(table, stuck->file, stuck->kind);
    uint32_t limit = limit_of_file(table, stuck->file);
    bool in_line = !has_ranges(queue, limit, stuck);
    if (queue->search != search->number) {
        queue->search = search->number;
        queue->stuck_from = UINT64_MAX;
    }
    /* If byte ranges play no part in this queue, stop at `stuck_from`: an earlier call has already
     * marked the waiters after that position. */
    uint64_t end = in_line ? queue->stuck_from : UINT64_MAX;
    const struct file *file = file_at(table, stuck->file);
    if (!in_line && !spend_steps(search, limit ? lock_at(table, file->lock)->waiters_count
                                               : file->waiters_count))
        return;
    for (uint32_t slot = stuck->in_queue.next; slot && waiter_at(table, slot)->order <= end;
         slot = waiter_at(table, slot)->in_queue.next)
        if (waiter_at(table, slot)->search != search->number &&
            is_behind(table, queue, limit, waiter_at(table, slot), stuck))
            add_waiter(search, slot);
    if (stuck->order < queue->stuck_from)
        queue->stuck_from = stuck->order;
}

/* After a pass: decides whether the request itself would be stuck. */
static bool decide_request(struct deadlock_search *search, const struct queue *queue, uint32_t lock,
                           const struct claim *request)
{
    const struct lock_table *table = search->table;
    uint32_t limit = lock_at(table, lock)->limit;
    uint32_t slot = 0;
    const struct file *file = file_at(table, request->file);
    spend_steps(search, queue->partial);
    if (!spend_steps(search, limit ? (uint64_t)lock_at(table, lock)->claims_count +
                                         lock_at(table, lock)->waiters_count
                                   : (uint64_t)file->claims_count + file->waiters_count))
        return false;
    while (has_bytes(limit) &&
           (slot = ranges_next(&table->ranges, RANGE_OF_QUEUE, queue->ranges, slot, request->start,
                               request->end, request->mode == CLAIM_SHARED))) {
        const struct claim *claim = claim_at(table, range_at(table, slot)->claim);
        if (claim->search == search->number && lock_table__is_other(table, claim, request))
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

/* Finds the waiters that were assumed to be stuck, but for which the stuck claims leave room under
 * the lock's limit, and excludes them from further passes. Returns whether there were any. */
static bool exclude_wrong_assumptions(struct deadlock_search *search)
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

/* Returns how many steps of the search's budget a stuck waiter uses. If a waiter in a semaphore was
 * only assumed to be stuck, verifying that costs one step for each claim of the lock. Which waiters
 * are assumed to be stuck depends on the order of the search, which may differ between nodes, so
 * all waiters in semaphores are charged that cost. */
static uint64_t steps_of(const struct deadlock_search *search, uint32_t slot)
{
    const struct lock_table *table = search->table;
    const struct lock *lock = lock_at(table, file_at(table, waiter_at(table, slot)->file)->lock);
    return WAITER_STEPS + (search->assumes && !has_bytes(lock->limit) ? lock->claims_count : 0);
}

/* One pass: marks everything that is stuck because of the request's actor. Returns false if that
 * actor holds nothing, or if the steps run out. */
static bool run(struct deadlock_search *search, const struct claim *request)
{
    const struct lock_table *table = search->table;
    search->number = ++search->table->searches;
    search->assumed = search->stuck_first = search->stuck_last = 0;
    if (!add_actors(search, request))
        return false;
    for (uint32_t slot = search->stuck_first; slot && spend_steps(search, steps_of(search, slot));
         slot = waiter_at(table, slot)->stuck_next) {
        const struct claim *waiter = waiter_at(table, slot);
        if (search->cycle == CYCLE_BY_TURNS)
            mark_waiters_behind(search, waiter);
        if (search->cycle != CYCLE_BY_FCNTL || waiter->kind == CLAIM_FCNTL)
            add_actors(search, waiter);
    }
    return is_within_budget(search);
}

/* Extends the search to waiters in semaphores that could be granted only if another such waiter
 * released a claim. It first assumes that all of them are stuck, and repeats the pass without the
 * wrong assumptions until none is left. */
static void run_with_assumptions(struct deadlock_search *search, const struct claim *request)
{
    search->assumes = true;
    while (run(search, request) && exclude_wrong_assumptions(search))
        ;
}

bool lock_table__closes_cycle(struct lock_table *table, const struct queue *queue, uint32_t lock,
                              const struct claim *request, enum cycle cycle)
{
    struct deadlock_search search = {.table = table,
                                     .cycle = cycle,
                                     .first = table->searches + 1,
                                     .steps_max = LIMIT_DEADLOCK_STEPS};
    if (!run(&search, request))
        return false;
    if (decide_request(&search, queue, lock, request))
        return true;
    if (!search.has_candidates)
        return false;
    run_with_assumptions(&search, request);
    return decide_request(&search, queue, lock, request);
}

/* Marks everything that is stuck because of a waiter's own actor. Returns whether that includes the
 * waiter. */
static bool search_from_waiter(struct deadlock_search *search, uint32_t slot)
{
    const struct claim *waiter = waiter_at(search->table, slot);
    search->first = search->table->searches + 1;
    if (!run(search, waiter))
        return false;
    if (waiter->search != search->number && search->has_candidates)
        run_with_assumptions(search, waiter);
    return is_within_budget(search) && waiter->search == search->number;
}

void lock_table__bypass_cycle(struct applying *applying, uint32_t waiter)
{
    struct lock_table *table = applying->table;
    struct deadlock_search search = {
        .table = table, .cycle = CYCLE_BY_TURNS, .steps_max = LIMIT_DEADLOCK_STEPS};
    if (!search_from_waiter(&search, waiter))
        return;
    for (uint32_t slot = search.stuck_first; slot; slot = waiter_at(table, slot)->stuck_next)
        if (next_of_actor(table, waiter_at(table, slot), 0) ||
            outer_of(table, waiter_at(table, slot)))
            lock_table__bypass(applying, slot);
}

bool lock_table_is_in_deadlock(struct lock_table *table, uint64_t position)
{
    struct deadlock_search search = {
        .table = table, .cycle = CYCLE_BY_CLAIMS, .steps_max = LIMIT_DEADLOCK_LOOK_STEPS};
    uint32_t slot = table->closers ? index_find(&table->waiters_by_position,
                                                offsetof(struct claim, order), position)
                                   : 0;
    return slot && search_from_waiter(&search, slot);
}

static bool is_process(const struct process *process, uint32_t pid, uint64_t start)
{
    return process->pid == pid && process->start == start;
}

uint64_t lock_table_token_of_nearest(const struct lock_table *table, uint64_t node,
                                     const struct process *processes, size_t count)
{
    const uint32_t session = lock_table__session(table, node);
    uint32_t slot = session ? session_at(table, session)->claims.tail : 0;
    uint64_t token = 0;
    for (size_t seen = 0; slot && count && seen < LIMIT_OUTER_CLAIMS; seen++) {
        const struct claim *claim = claim_at(table, slot);
        const uint32_t pid = claim->opener_pid ? claim->opener_pid : claim->pid;
        const uint64_t start = claim->opener_pid ? claim->opener_start : claim->process_start;
        const bool is_own = is_process(processes, claim->pid, claim->process_start);
        for (size_t i = 0; i < count && !is_own; i++) {
            if (is_process(&processes[i], pid, start)) {
                token = claim->order;
                count = i; /* from now on, consider only earlier entries of `processes` */
            }
        }
        slot = claim->in_session.prev;
    }
    return token;
}

bool lock_table_has_mutex_of(const struct lock_table *table, uint64_t node,
                             const struct process *processes, size_t count)
{
    uint32_t slot = session_at(table, lock_table__session(table, node))->claims.tail;
    for (size_t seen = 0; slot && count && seen < LIMIT_OUTER_CLAIMS; seen++) {
        const struct claim *claim = claim_at(table, slot);
        const bool is_mutex = claim->mode == CLAIM_EXCLUSIVE &&
                              lock_at(table, file_at(table, claim->file)->lock)->limit <= 1;
        for (size_t i = 0; i < count && is_mutex; i++)
            if (is_process(&processes[i], claim->pid, claim->process_start) ||
                is_process(&processes[i], claim->opener_pid, claim->opener_start))
                return true;
        slot = claim->in_session.prev;
    }
    return false;
}
